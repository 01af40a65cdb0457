//! The schema of `scm.db` (`SCMDBDefinition`).

use std::borrow::Cow;

use hdds_proto::hdds::{ContainerInfoProto, DeletedBlocksTransaction, Pipeline};
use hdds_types::PipelineId;
use ozone_db::codec::{BYTES, Codec, CodecError, I64, STRING, proto};
use ozone_db::{Batch, Edit, Store, TableDef};
use prost::Message;
use uuid::Uuid;

/// Pipelines are keyed by the sixteen bytes of their UUID.
const PIPELINE_ID: Codec<PipelineId> = Codec {
    encode: |id| Cow::Owned(id.0.as_bytes().to_vec()),
    decode: |bytes| Uuid::from_slice(bytes).map(PipelineId).map_err(|e| CodecError(e.to_string())),
};

/// The table of container records, by container id.
pub const CONTAINERS: TableDef<i64, ContainerInfoProto> = TableDef::new("containers", I64, proto());
/// The table of pipeline records, by pipeline id.
pub const PIPELINES: TableDef<PipelineId, Pipeline> =
    TableDef::new("pipelines", PIPELINE_ID, proto());
/// The table of block deletion transactions, by transaction id.
pub const DELETED_BLOCKS: TableDef<i64, DeletedBlocksTransaction> =
    TableDef::new("deletedBlocks", I64, proto());
/// The table of the last reserved id of each sequence, by sequence name.
pub const SEQUENCE_IDS: TableDef<String, i64> = TableDef::new("sequenceId", STRING, I64);
/// The table with the term and index of the last Raft log entry that the other tables contain.
pub const TRANSACTION_INFO: TableDef<String, String> =
    TableDef::new("scmTransactionInfos", STRING, STRING);
/// The table with the layout version and the finalization mark.
pub const META: TableDef<String, String> = TableDef::new("meta", STRING, STRING);
/// The table of stored service configurations, by service name.
pub const SERVICE_SETTINGS: TableDef<String, Vec<u8>> =
    TableDef::new("statefulServiceConfig", STRING, BYTES);
/// The table of issued certificates by serial number, both encoded as in Java Ozone.
pub const VALID_CERTIFICATES: TableDef<Vec<u8>, Vec<u8>> =
    TableDef::new("validCerts", BYTES, BYTES);
/// The table of the certificates issued to SCMs, by serial number.
pub const SCM_CERTIFICATES: TableDef<Vec<u8>, Vec<u8>> =
    TableDef::new("validSCMCerts", BYTES, BYTES);

/// Every column family that the Java side expects.
pub const ALL: [&str; 10] = [
    CONTAINERS.name,
    PIPELINES.name,
    DELETED_BLOCKS.name,
    SEQUENCE_IDS.name,
    TRANSACTION_INFO.name,
    META.name,
    SERVICE_SETTINGS.name,
    "move",
    VALID_CERTIFICATES.name,
    SCM_CERTIFICATES.name,
];

/// The only key of [`TRANSACTION_INFO`].
pub const TRANSACTION_INFO_KEY: &str = "#TRANSACTIONINFO";
/// The key of the metadata layout version in [`META`].
pub const LAYOUT_VERSION_KEY: &str = "#LAYOUTVERSION";
/// The key in [`META`] that exists while an upgrade is being finalized.
pub const FINALIZING_KEY: &str = "#FINALIZING";
/// The key in [`META`] of the digests over all applied changes.
pub const DIGESTS_KEY: &str = "#DIGESTS";
/// Key in [`SERVICE_SETTINGS`] of the totals over [`DELETED_BLOCKS`].
pub const DELETED_BLOCKS_SUMMARY_KEY: &str = "DeletedBlockLogStateManager";

/// Returns a table edit without the fields that each SCM fills from its own clock and from datanode
/// reports, so that it is the same on all SCMs.
pub fn agreed(edit: &Edit) -> Cow<'_, Edit> {
    let Edit::Put { table, key, value } = edit else { return Cow::Borrowed(edit) };
    let value = if *table == CONTAINERS.name {
        ContainerInfoProto::decode(value.as_ref()).map(|container| {
            let observed = ContainerInfoProto::default();
            ContainerInfoProto {
                state_enter_time: None,
                used_bytes: observed.used_bytes,
                number_of_keys: observed.number_of_keys,
                sequence_id: None,
                reported: None,
                ..container
            }
            .encode_to_vec()
        })
    } else if *table == PIPELINES.name {
        Pipeline::decode(value.as_ref()).map(|pipeline| {
            let led = Pipeline { leader_id: None, leader_id128: None, ..pipeline };
            Pipeline { leader_datanode_id: None, ..led }.encode_to_vec()
        })
    } else {
        return Cow::Borrowed(edit);
    };
    match value {
        Ok(value) => Cow::Owned(Edit::Put { table, key: key.clone(), value: value.into() }),
        Err(_) => Cow::Borrowed(edit),
    }
}

/// Adds the transaction info to `batch`: the tables contain all Raft log entries up to (`term`,
/// `index`).
pub fn put_transaction_info(batch: &mut Batch, term: u64, index: u64) {
    TRANSACTION_INFO.put(batch, &TRANSACTION_INFO_KEY.to_owned(), &format!("{term}#{index}"));
}

/// The last (term, index) that the tables contain; `None` for a new database.
///
/// # Errors
/// The row is not of the form `term#index`, or the engine failed.
pub fn transaction_info(store: &dyn Store) -> Result<Option<(u64, u64)>, ozone_db::DbError> {
    let Some(text) = TRANSACTION_INFO.get(store, &TRANSACTION_INFO_KEY.to_owned())? else {
        return Ok(None);
    };
    let parsed = text.split_once('#').and_then(|(term, index)| {
        // Java writes -1 for "nothing applied yet".
        let (term, index) = (term.parse::<i64>().ok()?, index.parse::<i64>().ok()?);
        Some(u64::try_from(term).ok().zip(u64::try_from(index).ok()))
    });
    parsed.ok_or_else(|| ozone_db::DbError::Codec {
        table: TRANSACTION_INFO.name,
        key: TRANSACTION_INFO_KEY.to_owned(),
        source: CodecError(format!("{text:?} is not term#index")),
    })
}

#[cfg(test)]
mod tests {
    use hdds_proto::hdds::container_replica_proto::State;

    use super::*;
    use crate::test_world::{World, replica};

    #[test]
    fn reports_that_only_one_scm_got_do_not_change_the_digest() {
        let mut world = World::ready(3);
        let id = world.allocate(1)[0].container;
        let row = |world: &World| {
            let container = world.core.ledger.container(id).unwrap();
            let value = container.to_proto().encode_to_vec().into();
            agreed(&Edit::Put { table: CONTAINERS.name, key: "row".into(), value }).into_owned()
        };
        let before = row(&world);
        for (sequence, used) in [(0, 0), (7, 100)] {
            world.report(1, replica(id.0, State::Open, sequence, used));
            assert_eq!(row(&world), before);
        }
    }
}

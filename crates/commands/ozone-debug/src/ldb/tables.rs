//! The keys and values of every table. No two kinds of database share the name of a table.

use super::keys::KeyType;
use super::snapshots::Kind;
use super::values::ValueType;

/// A table and how to decode it.
#[derive(Clone, Copy)]
pub(super) struct Table {
    pub name: &'static str,
    pub key: KeyType,
    pub value: ValueType,
}

pub(super) const BLOCK_DATA: &str = "hadoop.hdds.datanode.BlockData";
pub(super) const KEY_INFO: &str = "hadoop.ozone.KeyInfo";
const DELETED_BLOCKS: &str = "hadoop.hdds.DeletedBlocksTransaction";

impl Table {
    /// A table that this version does not know is shown as bytes.
    pub fn named(name: &str) -> Self {
        let (key, value) = of_om(name)
            .or_else(|| of_scm(name))
            .or_else(|| of_datanode(name))
            .unwrap_or((KeyType::Bytes, ValueType::Bytes));
        // The store names tables by constants; a command reads one table.
        Self { name: name.to_owned().leak(), key, value }
    }
}

fn of_om(name: &str) -> Option<(KeyType, ValueType)> {
    let message = match name {
        "userTable" => "hadoop.ozone.PersistedUserVolumeInfo",
        "volumeTable" => "hadoop.ozone.VolumeInfo",
        "bucketTable" => "hadoop.ozone.BucketInfo",
        "keyTable" | "openKeyTable" | "fileTable" | "openFileTable" => KEY_INFO,
        "deletedDirectoryTable" | "s3VersionTable" => KEY_INFO,
        "directoryTable" => "hadoop.ozone.DirectoryInfo",
        "deletedTable" => "hadoop.ozone.RepeatedKeyInfo",
        "multipartInfoTable" => "hadoop.ozone.MultipartKeyInfo",
        "multipartPartsTable" => "hadoop.ozone.MultipartPartInfo",
        "s3PartTable" => "hadoop.ozone.PartKeyInfo",
        "prefixTable" => "hadoop.ozone.PersistedPrefixInfo",
        "s3SecretTable" => "hadoop.ozone.S3Secret",
        "s3UserPolicyTable" => "hadoop.ozone.UserPolicies",
        "s3IdentityTable" => "ozonide.identity.Record",
        "tenantStateTable" => "hadoop.ozone.TenantState",
        "tenantAccessIdTable" => "hadoop.ozone.ExtendedUserAccessIdInfo",
        "principalToAccessIdsTable" => "hadoop.ozone.TenantUserPrincipalInfo",
        "snapshotInfoTable" => "hadoop.ozone.SnapshotInfo",
        "compactionLogTable" => "hadoop.hdds.CompactionLogEntryProto",
        "transactionInfoTable" => return Some((KeyType::Text, ValueType::TransactionInfo)),
        "metaTable" | "snapshotRenamedTable" => return Some((KeyType::Text, ValueType::Text)),
        "dTokenTable" => return Some((KeyType::Bytes, ValueType::Long)),
        "snapshotRowTable" => return Some((KeyType::Bytes, ValueType::Snapshot(Kind::Row))),
        "snapshotChangeTable" => return Some((KeyType::Bytes, ValueType::Snapshot(Kind::Change))),
        "snapshotBlockTable" => return Some((KeyType::Bytes, ValueType::Snapshot(Kind::Block))),
        "snapshotBucketTable" => return Some((KeyType::Text, ValueType::Snapshot(Kind::Bucket))),
        "reservedBlockTable" => return Some((KeyType::Text, ValueType::Reservation)),
        _ => return None,
    };
    Some((KeyType::Text, ValueType::Message(message)))
}

fn of_scm(name: &str) -> Option<(KeyType, ValueType)> {
    Some(match name {
        "containers" => (KeyType::Long, ValueType::Message("hadoop.hdds.ContainerInfoProto")),
        "pipelines" => (KeyType::Uuid, ValueType::Message("hadoop.hdds.Pipeline")),
        "deletedBlocks" => (KeyType::Long, ValueType::Message(DELETED_BLOCKS)),
        "move" => (KeyType::Long, ValueType::Message("hadoop.hdds.MoveDataNodePairProto")),
        "sequenceId" => (KeyType::Text, ValueType::Long),
        "scmTransactionInfos" => (KeyType::Text, ValueType::TransactionInfo),
        "meta" => (KeyType::Text, ValueType::Text),
        "statefulServiceConfig" => (KeyType::Text, ValueType::Bytes),
        "validCerts" | "validSCMCerts" => (KeyType::Bytes, ValueType::Text),
        _ => return None,
    })
}

fn of_datanode(name: &str) -> Option<(KeyType, ValueType)> {
    Some(match name {
        "block_data" | "last_chunk_info" => (KeyType::InContainer, ValueType::Message(BLOCK_DATA)),
        "metadata" | "finalize_blocks" => (KeyType::InContainer, ValueType::Long),
        "delete_txns" => (KeyType::Transaction, ValueType::Message(DELETED_BLOCKS)),
        "default" => (KeyType::SchemaOne, ValueType::SchemaOne),
        "ContainerCreateInfoTable" => {
            (KeyType::Long, ValueType::Message("hadoop.hdds.datanode.ContainerCreateInfo"))
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ldb::schema;

    #[test]
    fn every_table_of_the_daemons_is_decoded() {
        let scm = ["containers", "pipelines", "deletedBlocks", "move", "sequenceId", "meta"];
        let datanode = container_store::tables::ALL.iter().chain(container_store::tables::WITNESS);
        for name in om_core::tables::ALL.iter().chain(&scm).chain(datanode) {
            let value = Table::named(name).value;
            assert!(!matches!(value, ValueType::Bytes), "{name}");
            assert!(!schema::of(value).is_null(), "{name}");
        }
    }
}

//! `PurgeKeys`: removes keys from the deleted table once SCM has accepted their blocks for
//! deletion, and releases their pending usage.

use om_proto::{PurgeKeysRequest, PurgeKeysResponse, RepeatedKeyInfo, Status};

use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::quota::Amount;
use crate::rules::reclaim;
use crate::rules::snapshots::checkpoints;

impl Write for PurgeKeysRequest {
    fn prepare(
        &mut self,
        _: &Namespace<'_>,
        _: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        checkpoints::reject_inside(self.snapshot_table_key.as_deref())?;
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let inside = self.snapshot_table_key.as_deref();
        checkpoints::check_previous(tx.ns, inside, self.expected_previous_snapshot_id.as_ref())?;
        let rows: Vec<String> = self.deleted_keys.into_iter().flat_map(|keys| keys.keys).collect();
        if rows.is_empty() && self.renamed_keys.is_empty() {
            return Err(Failure::new(
                Status::KeyDeletionError,
                "No keys found to be purged or renamed in the request.",
            ));
        }
        for purged in self.bucket_purge_keys_size {
            let amount = Amount::new(purged.purged_bytes(), purged.purged_namespace());
            let Some(name) = purged.bucket_name_info else { continue };
            let (Some(volume), Some(bucket)) = (&name.volume_name, &name.bucket_name) else {
                continue;
            };
            match tx.ns.bucket(volume, bucket) {
                Ok(bucket) if bucket.info.object_id == name.bucket_id => {
                    reclaim::dequeued(tx.ns, &bucket, amount);
                }
                // A bucket that was recreated under the same name was never charged for these keys.
                Ok(_) | Err(Failure::Rejected(_)) => {}
                Err(failure) => return Err(failure),
            }
        }
        for row in rows {
            tx.ns.remove(&tables::DELETED, row.into_bytes());
        }
        for kept in self.keys_to_update {
            let row = kept.key.unwrap_or_default().into_bytes();
            let left = RepeatedKeyInfo { key_info: kept.key_infos, bucket_id: kept.bucket_id };
            tx.ns.put(&tables::DELETED, row, &left);
        }
        for note in self.renamed_keys {
            tx.ns.put_bytes(tables::SNAPSHOT_RENAMED_SLOT, note, None);
        }
        tx.reply.purge_keys_response = Some(Box::new(PurgeKeysResponse::default()));
        checkpoints::redirect(tx, inside)
    }
}

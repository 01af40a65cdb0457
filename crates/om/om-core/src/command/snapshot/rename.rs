//! `RenameSnapshot`: moves the snapshot's row to the new name. Its id and epoch do not change.

use om_proto::{RenameSnapshotRequest, RenameSnapshotResponse, Status};

use super::{bucket_to_manage, real_names};
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::snapshots;

impl Write for RenameSnapshotRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        if !caller.rules.snapshot_rename_allowed {
            let message =
                "Ozone snapshot rename feature is not allowed per Ozone Manager server config";
            return Err(Failure::new(Status::FeatureNotEnabled, message));
        }
        let bucket =
            bucket_to_manage((self.volume_name(), self.bucket_name()), "rename", ns, caller)?;
        (self.volume_name, self.bucket_name) = real_names(&bucket);
        self.rename_time = Some(caller.now);
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let bucket = tx.ns.bucket(self.volume_name(), self.bucket_name())?;
        let (old, new) = (self.snapshot_old_name(), self.snapshot_new_name());
        if tx.ns.has(&tables::SNAPSHOT, &bucket.flat_row(new))? {
            return Err(Failure::new(
                Status::FileAlreadyExists,
                format!("Snapshot with name {new} already exist"),
            ));
        }
        let Some(mut info) = tx.ns.get(&tables::SNAPSHOT, &bucket.flat_row(old))? else {
            return Err(Failure::new(
                Status::FileNotFound,
                format!("Snapshot with name {old} does not exist"),
            ));
        };
        if !snapshots::is_active(&info) {
            return Err(Failure::new(
                Status::FileNotFound,
                "Snapshot is already deleted. Pending reclamation.",
            ));
        }
        snapshots::pins::check_unpinned(tx.ns, &bucket, &info, ("rename", self.rename_time()))?;
        info.name = Some(new.to_owned());
        // The removal must come first, because the catalog holds each snapshot id once.
        tx.ns.remove(&tables::SNAPSHOT, bucket.flat_row(old));
        tx.ns.put(&tables::SNAPSHOT, bucket.flat_row(new), &info);
        tx.reply.rename_snapshot_response =
            Some(Box::new(RenameSnapshotResponse { snapshot_info: Some(info) }));
        Ok(())
    }
}

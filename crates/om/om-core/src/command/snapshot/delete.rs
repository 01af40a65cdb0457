//! `DeleteSnapshot`: marks a snapshot as deleted. [`crate::rules::snapshots::purge`] reclaims it later.

use om_proto::{DeleteSnapshotRequest, SnapshotStatusProto, Status};

use super::{bucket_to_manage, real_names};
use crate::FeatureLevel;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::{names, tables};
use crate::rules::snapshots::{self, migration, pins};

impl Write for DeleteSnapshotRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        // HDFS clients give names that Ozone's rules do not allow.
        if ns
            .resolve(self.volume_name(), self.bucket_name())
            .and_then(|it| snapshots::find(ns, &it, self.snapshot_name()))
            .is_err()
        {
            names::check_snapshot(self.snapshot_name())?;
        }
        let bucket =
            bucket_to_manage((self.volume_name(), self.bucket_name()), "delete", ns, caller)?;
        (self.volume_name, self.bucket_name) = real_names(&bucket);
        self.deletion_time = Some(caller.now);
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let bucket = tx.ns.bucket(self.volume_name(), self.bucket_name())?;
        if tx.ns.has_level(FeatureLevel::SNAPSHOTS) {
            // A rejection below discards the edits that begin the migration.
            migration::begin(tx, &bucket)?;
        }
        let row = bucket.flat_row(self.snapshot_name());
        let Some(mut info) = tx.ns.get(&tables::SNAPSHOT, &row)? else {
            return Err(Failure::new(Status::FileNotFound, "Snapshot does not exist"));
        };
        if !snapshots::is_active(&info) {
            return Err(Failure::new(
                Status::FileNotFound,
                "Snapshot is already deleted. Pending reclamation.",
            ));
        }
        pins::check_unpinned(tx.ns, &bucket, &info, ("delete", self.deletion_time()))?;
        info.set_snapshot_status(SnapshotStatusProto::SnapshotDeleted);
        info.deletion_time = self.deletion_time;
        tx.ns.put(&tables::SNAPSHOT, row, &info);
        tx.reply.delete_snapshot_response = Some(Box::default());
        Ok(())
    }
}

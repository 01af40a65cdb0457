//! `PurgeDirectories`: the directory deleting service dismantles deleted directory trees, level by
//! level.
//!
//! The files of a deleted directory move to the deleted table, and its subdirectories to the
//! deleted directory table. The directory's own row is removed once it has no children.

use om_proto::{PurgeDirectoriesRequest, PurgeDirectoriesResponse};

use crate::FeatureLevel;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::{names, tables};
use crate::rules::quota::Amount;
use crate::rules::snapshots::checkpoints;
use crate::rules::{key_table, reclaim};

impl Write for PurgeDirectoriesRequest {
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
        for mut path in self.deleted_path {
            let named =
                self.bucket_name_infos.iter().find(|info| info.bucket_id == Some(path.bucket_id));
            let (volume, name) = match named {
                Some(info) => (info.volume_name.as_deref(), info.bucket_name.as_deref()),
                None => (None, None),
            };
            let bucket = match tx.ns.bucket(volume.unwrap_or(""), name.unwrap_or("")) {
                Ok(bucket) if bucket.id() == path.bucket_id => Some(bucket),
                Ok(_) | Err(Failure::Rejected(_)) => None,
                Err(failure) => return Err(failure),
            };
            let ids = (path.volume_id, path.bucket_id);
            let is_recorded = crate::rules::snapshots::is_recorded(tx.ns, ids)?;
            for child in path.mark_deleted_sub_dirs.iter_mut().chain(&mut path.deleted_sub_files) {
                if is_recorded {
                    note_orphan(tx, ids, child);
                }
            }
            let directories =
                path.mark_deleted_sub_dirs.into_iter().map(|it| (tables::DIRECTORY.slot, it));
            let files = path.deleted_sub_files.into_iter().map(|it| (tables::FILE.slot, it));
            for entry in directories.chain(files) {
                key_table::purge_entry(tx.ns, bucket.as_ref(), ids, entry, tx.at)?;
            }
            if let Some(row) = path.deleted_dir {
                let is_repeated = tx.ns.has_level(FeatureLevel::INTEGRITY)
                    && !tx.ns.has(&tables::DELETED_DIRECTORY, row.as_bytes())?;
                if let Some(bucket) = bucket.filter(|_| !is_repeated) {
                    reclaim::dequeued(tx.ns, &bucket, Amount::NAME);
                }
                tx.ns.remove(&tables::DELETED_DIRECTORY, row.into_bytes());
            }
        }
        tx.reply.purge_directories_response = Some(Box::new(PurgeDirectoriesResponse::default()));
        checkpoints::redirect(tx, inside)
    }
}

/// In a bucket with snapshots, [`crate::rules::deletion::TreeWalk`] sends the log index of the tree's deletion as the update id of each child.
/// A Java leader does not, and then the child counts as deleted now.
fn note_orphan(
    tx: &mut Transaction<'_, '_>,
    (volume, bucket): (u64, u64),
    child: &mut om_proto::KeyInfo,
) {
    if !tx.ns.has_level(FeatureLevel::SNAPSHOTS) {
        child.update_id = Some(tx.at.index);
    }
    let row = tables::path_key(volume, bucket, child.parent_id(), names::leaf(&child.key_name));
    if let Some(journal) = &mut tx.ns.journal {
        journal.orphans.insert(row.into(), child.update_id());
    }
}

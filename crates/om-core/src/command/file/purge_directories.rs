//! `PurgeDirectories`: the directory deleting service dismantles deleted directory trees, level by
//! level.
//!
//! The files of a deleted directory move to the deleted table, and its subdirectories to the
//! deleted directory table. The directory's own row is removed once it has no children.

use om_proto::{PurgeDirectoriesRequest, PurgeDirectoriesResponse};

use crate::FeatureLevel;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::key;
use crate::key_table::remove_key;
use crate::layout::Bucket;
use crate::names;
use crate::namespace::{At, Namespace};
use crate::quota;
use crate::reclaim::{self, DeletedRow, ReclaimReason};
use crate::snapshots::checkpoints;
use crate::tables;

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
            let mut bucket = match tx.ns.bucket(volume.unwrap_or(""), name.unwrap_or("")) {
                Ok(bucket) if bucket.id() == path.bucket_id => Some(bucket),
                Ok(_) | Err(Failure::Rejected(_)) => None,
                Err(failure) => return Err(failure),
            };
            let ids = (path.volume_id, path.bucket_id);
            let is_recorded = crate::snapshots::is_recorded(tx.ns, ids)?;
            for child in path.mark_deleted_sub_dirs.iter_mut().chain(&mut path.deleted_sub_files) {
                if is_recorded {
                    note_orphan(tx, ids, child);
                }
            }
            for folder in path.mark_deleted_sub_dirs {
                let parent = folder.parent_id.unwrap_or(0);
                let row = tables::path_key(ids.0, ids.1, parent, names::leaf(&folder.key_name));
                let deleted = tables::with_id(&row, folder.object_id.unwrap_or(0));
                if let Some(bucket) = &mut bucket {
                    quota::release(bucket.info_mut(), 0, 1, true);
                }
                tx.ns.remove(&tables::DIRECTORY, row);
                tx.ns.put(&tables::DELETED_DIRECTORY, deleted, &folder);
            }
            for file in path.deleted_sub_files {
                delete_sub_file(tx.ns, bucket.as_mut(), ids, file, tx.at)?;
            }
            if let Some(row) = path.deleted_dir {
                if let Some(bucket) = &mut bucket {
                    quota::purge(bucket.info_mut(), 0, 1);
                }
                tx.ns.remove(&tables::DELETED_DIRECTORY, row.into_bytes());
            }
            if let Some(bucket) = &bucket {
                tx.ns.put_bucket(&bucket.info);
            }
        }
        tx.reply.purge_directories_response = Some(Box::new(PurgeDirectoriesResponse::default()));
        checkpoints::redirect(tx, inside)
    }
}

/// In a bucket with snapshots, [`crate::deletion::TreeWalk`] sends the log index of the tree's deletion as the update id of each child.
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
    if let Some(notes) = &mut tx.ns.notes {
        notes.orphan(row.into(), child.update_id());
    }
}

fn delete_sub_file(
    ns: &mut Namespace<'_>,
    bucket: Option<&mut Bucket>,
    (volume_id, bucket_id): (u64, u64),
    file: om_proto::KeyInfo,
    at: At,
) -> Result<(), Failure> {
    if let Some(bucket) = bucket {
        return remove_key(ns, bucket, file, (0, at)).map(drop);
    }
    // The bucket has been deleted, so there is no usage to update.
    let parent = file.parent_id.unwrap_or(0);
    let row = tables::path_key(volume_id, bucket_id, parent, names::leaf(&file.key_name));
    ns.remove(&tables::FILE, row);
    if !key::is_empty(&file) {
        let name = tables::flat_key(&file.volume_name, &file.bucket_name, &file.key_name);
        let row = DeletedRow { name, bucket_id, id: file.object_id.unwrap_or(0) };
        reclaim::retire(ns, &row, vec![file], ReclaimReason::Deleted, at)?;
    }
    Ok(())
}

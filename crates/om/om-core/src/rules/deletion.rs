//! Plans the requests of the background deleting services. The plans are pure functions of the
//! tables, computed on the leader.
//!
//! A deleted directory is one row, and its tree is dismantled level by level. Each plan is bounded,
//! and a directory's own row is removed only with its last children.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;

use om_proto::{
    BucketLayoutProto, BucketNameInfo, DeleteOpenKeysRequest, ExpiredMultipartUploadInfo,
    ExpiredMultipartUploadsBucket, KeyInfo, MultipartKeyInfo, MultipartUploadsExpiredAbortRequest,
    OpenKey, OpenKeyBucket, PurgeDirectoriesRequest, PurgePathRequest,
};
use ozone_db::DbError;

use crate::namespace::layout::folder_as_key;
use crate::namespace::{Namespace, each_row};
use crate::rows::tables::{self, Table};
use crate::rules::snapshots::checkpoints::Needed;
use crate::rules::{lease, lifecycle, parts, snapshots};

/// The directory deleting service's position in the deleted directory trees.
///
/// Removed rows leave tombstones until the database is compacted, and each scan from the start of a
/// large directory would step over them again. So a step resumes where the last one ended, and
/// rescans from the start once before it considers a directory empty.
#[derive(Clone, Default, Debug)]
pub struct TreeWalk {
    /// The last finished row of [`tables::DELETED_DIRECTORY`]; empty at the start.
    after_folder: String,
    /// The row of the directory in progress; empty if there is none.
    folder: String,
    /// The last subdirectory row and the last file row taken from that directory; empty at the
    /// start.
    after: [Vec<u8>; 2],
}

impl TreeWalk {
    /// Plans the next step, which moves at most `limit` rows; `None` if no directory is deleted.
    /// Each step must be applied before the next call; if one was not, a new walk is needed.
    ///
    /// # Errors
    /// The store failed.
    pub fn next(
        &mut self,
        ns: &Namespace<'_>,
        limit: usize,
    ) -> Result<Option<PurgeDirectoriesRequest>, DbError> {
        let mut request = PurgeDirectoriesRequest::default();
        let (mut left, mut finished, mut may_restart) = (limit, true, true);
        let mut needed = Needed::default();
        while left > 0 && finished {
            let Some((row, folder)) = self.next_folder(ns, &mut needed)? else {
                // Directories deleted meanwhile may sort before the finished ones, so restart once.
                may_restart &= !self.after_folder.is_empty() && request.deleted_path.is_empty();
                if !may_restart {
                    break;
                }
                may_restart = false;
                self.after_folder.clear();
                continue;
            };
            let Some((volume_id, bucket_id)) = ids_of(&row) else {
                self.after_folder = row;
                continue;
            };
            let mut path = PurgePathRequest { volume_id, bucket_id, ..PurgePathRequest::default() };
            finished = self.take_children(ns, &folder, &mut path, &mut left)?;
            if snapshots::is_recorded(ns, (volume_id, bucket_id))? {
                // Children get the log index of the directory's deletion, so that later snapshots
                // do not retain them.
                let children =
                    path.mark_deleted_sub_dirs.iter_mut().chain(&mut path.deleted_sub_files);
                children.for_each(|child| child.update_id = folder.update_id);
            }
            if finished {
                left = left.saturating_sub(1);
                self.folder.clear();
                self.after = Default::default();
                self.after_folder.clone_from(&row);
                path.deleted_dir = Some(row);
            } else {
                self.folder = row;
            }
            let known =
                request.bucket_name_infos.iter().any(|info| info.bucket_id == Some(bucket_id));
            if !known {
                request.bucket_name_infos.push(BucketNameInfo {
                    volume_id: Some(volume_id),
                    bucket_id: Some(bucket_id),
                    volume_name: Some(folder.volume_name.clone()),
                    bucket_name: Some(folder.bucket_name.clone()),
                });
            }
            request.deleted_path.push(path);
        }
        Ok((!request.deleted_path.is_empty()).then_some(request))
    }

    /// The deleted directory in progress, or else the next one that no snapshot needs.
    fn next_folder(
        &mut self,
        ns: &Namespace<'_>,
        needed: &mut Needed,
    ) -> Result<Option<(String, KeyInfo)>, DbError> {
        if !self.folder.is_empty() {
            if let Some(folder) = ns.get(&tables::DELETED_DIRECTORY, self.folder.as_bytes())? {
                return Ok(Some((self.folder.clone(), folder)));
            }
            self.folder.clear();
            self.after = Default::default();
        }
        let (mut found, mut failed) = (None, Ok(()));
        let after = self.after_folder.as_bytes();
        each_row(ns, &tables::DELETED_DIRECTORY, b"/", after, |row, folder| {
            match needed.has(ns, &folder) {
                Ok(true) => return ControlFlow::Continue(()),
                Ok(false) => found = Some((row, folder)),
                Err(error) => failed = Err(error),
            }
            ControlFlow::Break(())
        })?;
        failed.map(|()| found)
    }

    /// Adds up to `left` children of a deleted directory to `path`. Returns true if none remains.
    fn take_children(
        &mut self,
        ns: &Namespace<'_>,
        folder: &KeyInfo,
        path: &mut PurgePathRequest,
        left: &mut usize,
    ) -> Result<bool, DbError> {
        let (volume, bucket) = (path.volume_id, path.bucket_id);
        let below = tables::path_key(volume, bucket, folder.object_id.unwrap_or(0), "");
        let full = |name: &str| format!("{}/{name}", folder.key_name);
        let names = (folder.volume_name.as_str(), folder.bucket_name.as_str());
        loop {
            let from_the_begin = self.after.iter().all(Vec::is_empty);
            let taken = path.mark_deleted_sub_dirs.len() + path.deleted_sub_files.len();
            let mut more = false;
            let [after_folder, after_file] = &mut self.after;
            take(ns, &tables::DIRECTORY, &below, after_folder, left, &mut more, |child| {
                let name = full(&child.name);
                path.mark_deleted_sub_dirs.push(folder_as_key(names, child, &name, ns.agreed));
            })?;
            take(ns, &tables::FILE, &below, after_file, left, &mut more, |mut child: KeyInfo| {
                child.key_name = full(&child.key_name);
                path.deleted_sub_files.push(child);
            })?;
            if more {
                return Ok(false);
            }
            let now = path.mark_deleted_sub_dirs.len() + path.deleted_sub_files.len();
            if from_the_begin {
                return Ok(true);
            }
            if now > taken {
                // A rescan would find the rows just taken, since this step is not applied yet.
                return Ok(false);
            }
            self.after = Default::default();
        }
    }
}

/// Takes up to `left` rows after the row `after`, and sets `more` if further rows remain.
fn take<V: prost::Message + Default>(
    ns: &Namespace<'_>,
    table: &Table<V>,
    below: &[u8],
    after: &mut Vec<u8>,
    left: &mut usize,
    more: &mut bool,
    mut took: impl FnMut(V),
) -> Result<(), DbError> {
    let mut last = None;
    each_row(ns, table, below, after, |row, child| {
        if *left == 0 {
            *more = true;
            return ControlFlow::Break(());
        }
        *left -= 1;
        took(child);
        last = Some(row);
        ControlFlow::Continue(())
    })?;
    if let Some(row) = last {
        *after = row.into_bytes();
    }
    Ok(())
}

/// Plans the deletion of open keys that were last modified before `before` (ms since 1970) or have
/// no bucket. Returns at most one request for flat layouts and one for FSO, each with up to `limit`
/// keys.
///
/// # Errors
/// The store failed.
pub fn expired_open_keys(
    ns: &Namespace<'_>,
    before: u64,
    limit: usize,
) -> Result<Vec<DeleteOpenKeysRequest>, DbError> {
    let mut requests = Vec::new();
    for (table, layout) in [
        (&tables::OPEN_KEY, BucketLayoutProto::Legacy),
        (&tables::OPEN_FILE, BucketLayoutProto::FileSystemOptimized),
    ] {
        let mut expired: BTreeMap<(String, String), Vec<OpenKey>> = BTreeMap::new();
        let is_tree = layout == BucketLayoutProto::FileSystemOptimized;
        let (mut count, mut failed, mut snapshots) = (0, Ok(()), Needed::default());
        each_row(ns, table, b"/", b"", |row, key: KeyInfo| {
            match is_expired(ns, is_tree, (&row, &key), before, &mut snapshots) {
                Ok(false) => {}
                Ok(true) => {
                    count += 1;
                    let open = OpenKey { name: row, ..OpenKey::default() };
                    expired.entry((key.volume_name, key.bucket_name)).or_default().push(open);
                }
                Err(error) => failed = Err(error),
            }
            let is_done = failed.is_err() || count >= limit;
            if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        failed?;
        if !expired.is_empty() {
            requests.push(DeleteOpenKeysRequest {
                open_keys_per_bucket: expired
                    .into_iter()
                    .map(|((volume_name, bucket_name), keys)| OpenKeyBucket {
                        volume_name,
                        bucket_name,
                        keys,
                    })
                    .collect(),
                bucket_layout: Some(layout.into()),
            });
        }
    }
    Ok(requests)
}

/// Whether an open key will never be committed, or has waited too long for that.
fn is_expired(
    ns: &Namespace<'_>,
    is_tree: bool,
    (row, open): (&str, &KeyInfo),
    before: u64,
    snapshots: &mut Needed,
) -> Result<bool, DbError> {
    if (lease::OpenKey { is_tree, row, info: open }).is_visible(ns)? {
        return Ok(false);
    }
    if lease::is_hsynced(row, open) {
        // The visible key has been deleted or replaced, but a snapshot may still refer to its
        // blocks.
        return Ok(!snapshots.has(ns, open)?);
    }
    // This follows the hsync, since an append to a completed upload looks like an upload too.
    if is_upload(open) {
        return Ok(false);
    }
    // Overwriting keeps the creation time of the old key; opening and every new block set the modification time.
    let bucket = tables::bucket_key(&open.volume_name, &open.bucket_name);
    Ok(open.modification_time < before || !ns.has(&tables::BUCKET, &bucket)?)
}

/// Removes the open keys that would expire, and leaves their blocks: in a restored database they may have been committed since.
///
/// # Errors
/// The store failed.
pub fn forget_open_keys(
    store: &dyn ozone_db::Store,
    batch: &mut ozone_db::Batch,
) -> Result<(), DbError> {
    for table in [&tables::OPEN_KEY, &tables::OPEN_FILE] {
        store.visit(table.def.name, ozone_db::Range::ALL, &mut |row, value| {
            let open = table.decode(row, bytes::Bytes::copy_from_slice(value));
            let name = String::from_utf8_lossy(row);
            if open.is_ok_and(|open| !is_upload(&open) && !lease::is_hsynced(&name, &open)) {
                batch.delete(table.def.name, row.to_vec());
            }
            ControlFlow::Continue(())
        })?;
    }
    Ok(())
}

/// Whether an open key belongs to a multipart upload, and so expires only with that upload.
fn is_upload(key: &KeyInfo) -> bool {
    key.key_location_list.last().is_some_and(|list| list.is_multipart_key.unwrap_or(false))
}

/// A request that aborts expired multipart uploads, with their counts.
pub struct ExpiredUploads {
    /// The request to submit.
    pub request: MultipartUploadsExpiredAbortRequest,
    /// The number of uploads in the request.
    pub uploads: usize,
    /// The total number of parts of these uploads.
    pub parts: usize,
}

/// Multipart uploads begun before `before` (ms since 1970) with about `parts_limit` parts; `None` when
/// there are none. An upload that a lifecycle rule aborts is left to that rule, which may give it longer.
///
/// # Errors
/// The store failed.
#[expect(deprecated, reason = "the field of the parts is where 2.2.0 keeps them")]
pub fn expired_uploads(
    ns: &Namespace<'_>,
    before: u64,
    parts_limit: usize,
) -> Result<Option<ExpiredUploads>, DbError> {
    let mut expired: BTreeMap<(String, String), Vec<ExpiredMultipartUploadInfo>> = BTreeMap::new();
    let (mut uploads, mut parts, mut places) = (0, 0, 0);
    let mut rules = HashMap::new();
    each_row(ns, &tables::MULTIPART_INFO, b"/", b"", |row, upload: MultipartKeyInfo| {
        let mut names = row.splitn(4, '/').skip(1);
        if upload.creation_time <= before
            && let (Some(volume), Some(bucket)) = (names.next(), names.next())
            && let Some((name, _)) = names.next().and_then(|rest| rest.rsplit_once('/'))
            && rules
                .entry((volume.to_owned(), bucket.to_owned()))
                .or_insert_with(|| lifecycle::rules_in_force(ns, volume, bucket))
                .upload_end(name, upload.creation_time)
                .is_none()
        {
            // A read error is ignored here; apply reads the rows again and fails.
            let separate = parts::separate(ns, row.as_bytes(), &upload, 0, usize::MAX);
            let count = upload.part_key_info_list.len() + separate.map_or(0, |parts| parts.len());
            uploads += 1;
            parts += count;
            // An upload without parts counts as one part towards the limit.
            places += count.max(1);
            let bucket = (volume.to_owned(), bucket.to_owned());
            expired.entry(bucket).or_default().push(ExpiredMultipartUploadInfo { name: row });
        }
        if places >= parts_limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    let groups = expired.into_iter().map(|((volume_name, bucket_name), multipart_uploads)| {
        ExpiredMultipartUploadsBucket { volume_name, bucket_name, multipart_uploads }
    });
    let expired_multipart_uploads_per_bucket = groups.collect();
    let request = MultipartUploadsExpiredAbortRequest { expired_multipart_uploads_per_bucket };
    Ok((uploads > 0).then_some(ExpiredUploads { request, uploads, parts }))
}

/// Ids of volume and bucket at the front of a row's key.
fn ids_of(row: &str) -> Option<(u64, u64)> {
    let mut parts = row.strip_prefix('/')?.split('/');
    let mut id = || parts.next()?.parse::<i64>().ok().map(i64::cast_unsigned);
    Some((id()?, id()?))
}

//! A writer aborts its open key. The leader finds the row and logs a `DeleteOpenKeys`, which every member knows.

use om_proto::abort::OpenKeyId;
use om_proto::{BucketLayoutProto, DeleteOpenKeysRequest, OpenKey, OpenKeyBucket, Status};

use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::{names, tables};
use crate::rules::lease;

/// The entry that aborts an open key for `user`; `None` if there is nothing to do. `opened_by` is the user who opened
/// it, if the leader knows; otherwise the key's owner counts as its writer.
///
/// # Errors
/// PERMISSION_DENIED for another user, INVALID_REQUEST after an hsync. The store failed.
pub fn plan(
    ns: &Namespace<'_>,
    id: &OpenKeyId,
    user: &str,
    opened_by: Option<&str>,
) -> Result<Option<DeleteOpenKeysRequest>, Failure> {
    let (is_tree, row) = match ns.bucket(&id.volume, &id.bucket) {
        Ok(bucket) if bucket.layout.is_tree() => {
            let leaf = names::leaf(&id.key);
            (true, tables::path_key(bucket.volume_id, bucket.id(), id.parent_id, leaf))
        }
        Ok(bucket) => (false, bucket.flat_row(&id.key)),
        // FSO rows cannot be located without their bucket; the open key cleanup service deletes
        // them.
        Err(Failure::Rejected(_)) => (false, tables::flat_key(&id.volume, &id.bucket, &id.key)),
        Err(failure) => return Err(failure),
    };
    let (table, layout) = match is_tree {
        true => (&tables::OPEN_FILE, BucketLayoutProto::FileSystemOptimized),
        false => (&tables::OPEN_KEY, BucketLayoutProto::Legacy),
    };
    let row = tables::with_id(&row, id.client_id);
    let Some(open) = ns.get(table, &row)? else { return Ok(None) };
    let row = String::from_utf8_lossy(&row).into_owned();
    if opened_by.or(open.owner_name.as_deref()) != Some(user) {
        let message = format!("Failed to abort key {}: user {user} did not open it", id.key);
        return Err(Failure::new(Status::PermissionDenied, message));
    }
    if lease::is_hsynced(&row, &open) {
        let message = format!("Failed to abort key {}: an hsync has made it visible", id.key);
        return Err(Failure::new(Status::InvalidRequest, message));
    }
    // With `isVersionEnabled`, the open key also lists the blocks of the key that it replaces.
    // Members that run Java Ozone or an earlier release would delete those too, so the open key is
    // left to expire.
    if open.key_location_list.len() > 1 {
        return Ok(None);
    }
    let group = OpenKeyBucket {
        volume_name: open.volume_name,
        bucket_name: open.bucket_name,
        keys: vec![OpenKey { name: row, ..OpenKey::default() }],
    };
    let bucket_layout = Some(layout.into());
    Ok(Some(DeleteOpenKeysRequest { open_keys_per_bucket: vec![group], bucket_layout }))
}

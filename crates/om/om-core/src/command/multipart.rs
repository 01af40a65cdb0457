//! Multipart uploads: parts are written separately, and become one key on completion.
//!
//! ```text
//!  initiate   openKeyTable …/<upload id> (what the key will be)   multipartInfoTable (its parts)
//!  part       CreateKey with the upload's id, then commit: open key ─► a part (see `crate::rules::parts`)
//!  complete   named parts ─► key; unnamed parts and the replaced key ─► deletedTable
//!  abort      all parts ─► deletedTable
//! ```
//! A bucket is charged for a part from its commit on. `multipartInfoTable` is keyed by names in all
//! layouts; in an FSO bucket the upload records the parent directory of its open key.

pub mod abort;
pub mod abort_expired;
pub mod commit_part;
pub mod complete;
pub mod initiate;
pub mod list_parts;
pub mod list_uploads;

use om_proto::object::ETAG;
use om_proto::{KeyArgs, KeyInfo, MultipartKeyInfo};

use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::layout::Bucket;
use crate::namespace::uploads::{no_such_upload, open_row, row_of};
use crate::namespace::{At, Namespace};
use crate::rows::key;
use crate::rules::implicit_directories::{self, Scope};
use crate::rules::parts;
use crate::rules::reclaim::{self, DeletedRow, ReclaimReason};

/// Follows links, normalises the name and stamps the time.
fn prepare(args: &mut KeyArgs, ns: &Namespace<'_>, caller: &Caller<'_>) -> Result<Bucket, Failure> {
    let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
    args.key_name = bucket.new_key_name(&args.key_name)?;
    super::key::stamp(args, &bucket, caller);
    Ok(bucket)
}

/// The replicated size in bytes of the existing part with the request's part number; 0 if there is
/// none.
///
/// # Errors
/// The store failed.
pub(crate) fn replaced_size(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    args: &KeyArgs,
    upload: &MultipartKeyInfo,
) -> Result<i64, Failure> {
    let row = row_of(bucket, &args.key_name, &upload.upload_id);
    let part = parts::find(ns, &row, upload, args.multipart_number.unwrap_or(0))?;
    Ok(part.map_or(0, |part| key::replicated_size(&part.part_key_info)).cast_signed())
}

/// The ETag of a part.
fn etag(part: &KeyInfo) -> Option<&str> {
    key::metadata(part, ETAG)
}

/// Moves the blocks of a part to the deleted table. They do not count as pending usage.
fn give_up(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    name: &str,
    upload_id: &str,
    part: KeyInfo,
    at: At,
) -> Result<(), Failure> {
    let id = part.object_id.unwrap_or(0);
    let part = KeyInfo { object_id: Some(key::RECLAIM_BLOCKS), ..part };
    let row = DeletedRow::new(bucket, &format!("{name}/{upload_id}"), id);
    reclaim::retire(ns, &row, vec![part], ReclaimReason::PartDiscarded, at)
}

/// Removes an upload; its parts go to the deleted table.
fn abort_upload(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    name: &str,
    mut upload: MultipartKeyInfo,
    at: At,
) -> Result<(), Failure> {
    ns.remove(bucket.layout.open_keys(), open_row(bucket, name, &upload));
    for part in parts::remove_upload(ns, row_of(bucket, name, &upload.upload_id), &mut upload)? {
        give_up(ns, bucket, name, &upload.upload_id, part.part_key_info, at)?;
    }
    implicit_directories::prune(ns, bucket, name, Scope::CreatedByS3, (upload.creation_time, at))
}

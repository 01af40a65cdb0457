//! Finds the rows of a multipart upload.

use om_proto::{KeyInfo, MultipartKeyInfo, Status};

use crate::error::{Failure, OmError};
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rows::{names, tables};

/// The row of an upload, which is also the prefix of its discarded parts in the deleted table.
pub(crate) fn row_of(bucket: &Bucket, name: &str, upload: &str) -> Vec<u8> {
    tables::with_text(&bucket.flat_row(name), upload)
}

/// Rejects an id with a slash, whose [row](row_of) would be that of an upload of another key.
pub(crate) fn check_id(upload: &str) -> Result<(), OmError> {
    if upload.contains('/') { Err(no_such_upload(upload)) } else { Ok(()) }
}

/// The row of an upload's open key.
pub(crate) fn open_row(bucket: &Bucket, name: &str, upload: &MultipartKeyInfo) -> Vec<u8> {
    if bucket.layout.is_tree() {
        let parent = upload.parent_id.unwrap_or(0);
        let row = tables::path_key(bucket.volume_id, bucket.id(), parent, names::leaf(name));
        tables::with_text(&row, &upload.upload_id)
    } else {
        row_of(bucket, name, &upload.upload_id)
    }
}

/// The open key of an upload, which holds the replication config and encryption of its parts.
///
/// # Errors
/// NO_SUCH_MULTIPART_UPLOAD_ERROR.
pub(crate) fn open_key(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    name: &str,
    upload_id: &str,
) -> Result<KeyInfo, Failure> {
    Ok(open_upload(ns, bucket, name, upload_id)?.0)
}

/// Returns the [`open_key`] of an upload together with the upload's row.
///
/// # Errors
/// NO_SUCH_MULTIPART_UPLOAD_ERROR.
pub(crate) fn open_upload(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    name: &str,
    upload_id: &str,
) -> Result<(KeyInfo, MultipartKeyInfo), Failure> {
    let upload = ns.get(&tables::MULTIPART_INFO, &row_of(bucket, name, upload_id))?;
    if let Some(upload) = upload
        && let Some(open) = ns.get(bucket.layout.open_keys(), &open_row(bucket, name, &upload))?
    {
        return Ok((open, upload));
    }
    Err(no_such_upload(upload_id).into())
}

pub(crate) fn no_such_upload(upload_id: &str) -> OmError {
    OmError::new(
        Status::NoSuchMultipartUploadError,
        format!("No such Multipart upload is with specified uploadId {upload_id}"),
    )
}

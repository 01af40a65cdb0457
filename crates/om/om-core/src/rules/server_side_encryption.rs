//! Keeps encryption intact for every interface, although only some clients apply it.
//!
//! Only the S3 gateway encrypts and decrypts with SSE-S3, SSE-KMS and SSE-C. Any other client would take the ciphertext for the data, and
//! would store plaintext. A client that ignores the IVs of parts would decrypt them to wrong bytes. Only `ozone sh key put` encrypts for GDPR.

use hdds_proto::hdds::KeyValue;
use om_proto::rejections::{ENCRYPTED, ENCRYPTION_REQUIRED};
use om_proto::{BucketInfo, KeyArgs, KeyInfo, OmRequest, Status, object, s3};

use crate::error::{Failure, OmError};
use crate::namespace::layout::Bucket;
use crate::namespace::{Namespace, uploads};
use crate::rows::{attributes, key};

/// The `ClientVersion` from which Java's client uses the IVs of parts.
const VERSION_WITH_PART_IVS: u32 = 4;

pub(crate) fn is_encrypted(metadata: &[KeyValue]) -> bool {
    object::is_encrypted(metadata.iter().map(|pair| &pair.key))
}

/// Whether new data of a bucket need server-side encryption. With a KMS key, every client encrypts them anyway.
pub(crate) fn is_required(bucket: &BucketInfo) -> bool {
    bucket.beinfo.is_none()
        && attributes::get(&bucket.metadata, s3::ENCRYPTION).is_some_and(|it| !it.is_empty())
}

/// Clients take `NOT_SUPPORTED_OPERATION` for a property of the Ozone Manager, and fall back to other requests for all buckets.
fn rejection(verb: &str, name: &str, reason: &str) -> OmError {
    OmError::new(Status::InvalidRequest, format!("Failed to {verb} {name}: {reason}"))
}

fn has_gdpr(metadata: &[KeyValue]) -> bool {
    attributes::get(metadata, "gdprEnabled").is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

/// Rejects a new key, an upload or an append that would store plaintext against the bucket's default encryption or its GDPR flag.
pub(crate) fn check_write(
    bucket: &Bucket,
    name: &str,
    metadata: &[KeyValue],
) -> Result<(), OmError> {
    let info = &bucket.info;
    if is_encrypted(metadata) || info.beinfo.is_some() {
        Ok(())
    } else if is_required(info) {
        Err(rejection("write", name, ENCRYPTION_REQUIRED))
    } else if has_gdpr(&info.metadata) && !has_gdpr(metadata) {
        Err(rejection(
            "write",
            name,
            "its bucket enforces GDPR, so write it with `ozone sh key put`",
        ))
    } else {
        Ok(())
    }
}

/// Rejects a part of an encrypted upload from a client that does not ask for the upload's properties, and so cannot encrypt it.
pub(crate) fn check_part(
    args: &KeyArgs,
    bucket: &Bucket,
    ns: &Namespace<'_>,
) -> Result<(), Failure> {
    if args.tell_upload() {
        return Ok(());
    }
    match uploads::open_key(ns, bucket, &args.key_name, args.multipart_upload_id()) {
        Ok(upload) if is_encrypted(&upload.metadata) => {
            let reason = "its upload has S3 server-side encryption, which this client cannot apply";
            Err(rejection("write a part of", &args.key_name, reason).into())
        }
        Ok(_) | Err(Failure::Rejected(_)) => Ok(()),
        Err(failure) => Err(failure),
    }
}

/// Rejects a lookup of a key's blocks by a client that would return wrong bytes for them.
pub(crate) fn check_read(
    request: &OmRequest,
    args: &KeyArgs,
    found: &KeyInfo,
) -> Result<(), OmError> {
    if args.head_op() || args.knows_encryption() {
        return Ok(());
    }
    // The gateway of 0.6.0, which decrypts, is the only S3 client that names a version.
    let decrypts = request.s3_authentication.is_some() && args.version_id.is_some();
    if is_encrypted(&found.metadata) && !decrypts {
        return Err(rejection("read", &args.key_name, ENCRYPTED));
    }
    if request.version() < VERSION_WITH_PART_IVS
        && key::blocks(found).any(|it| it.part_iv.is_some())
    {
        let reason = "its parts are encrypted with IVs of their own, which needs Ozonide's client or that of Java Ozone 2.3";
        return Err(rejection("read", &args.key_name, reason));
    }
    Ok(())
}

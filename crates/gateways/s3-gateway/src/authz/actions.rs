//! Maps S3 operations to the policy actions that they require.

use http::HeaderMap;
use s3_authz::Action;

use crate::http::operation::Operation;

/// Returns the policy action of an operation. For a request with a version id,
/// [`Action::for_version`] refines it.
pub fn of_operation(operation: Operation) -> Action {
    match operation {
        Operation::ListBuckets => Action::ListAllMyBuckets,
        Operation::CreateBucket => Action::CreateBucket,
        Operation::HeadBucket | Operation::ListObjects | Operation::ListObjectsV2 => {
            Action::ListBucket
        }
        Operation::ListObjectVersions => Action::ListBucketVersions,
        Operation::ListMultipartUploads => Action::ListBucketMultipartUploads,
        Operation::GetBucketLocation => Action::GetBucketLocation,
        Operation::GetBucketAcl => Action::GetBucketAcl,
        Operation::PutBucketAcl => Action::PutBucketAcl,
        Operation::DeleteBucket => Action::DeleteBucket,
        Operation::GetBucketVersioning => Action::GetBucketVersioning,
        Operation::PutBucketVersioning => Action::PutBucketVersioning,
        Operation::GetObjectLockConfiguration => Action::GetBucketObjectLockConfiguration,
        Operation::PutObjectLockConfiguration => Action::PutBucketObjectLockConfiguration,
        Operation::GetBucketPolicy => Action::GetBucketPolicy,
        Operation::GetBucketPolicyStatus => Action::GetBucketPolicyStatus,
        Operation::PutBucketPolicy => Action::PutBucketPolicy,
        Operation::DeleteBucketPolicy => Action::DeleteBucketPolicy,
        Operation::GetBucketLifecycleConfiguration => Action::GetLifecycleConfiguration,
        Operation::PutBucketLifecycleConfiguration | Operation::DeleteBucketLifecycle => {
            Action::PutLifecycleConfiguration
        }
        Operation::PutBucketNotificationConfiguration => Action::PutBucketNotification,
        Operation::GetBucketWebsite => Action::GetBucketWebsite,
        Operation::PutBucketWebsite => Action::PutBucketWebsite,
        Operation::DeleteBucketWebsite => Action::DeleteBucketWebsite,
        Operation::GetBucketCors => Action::GetBucketCORS,
        Operation::PutBucketCors | Operation::DeleteBucketCors => Action::PutBucketCORS,
        Operation::GetBucketTagging => Action::GetBucketTagging,
        Operation::PutBucketTagging | Operation::DeleteBucketTagging => Action::PutBucketTagging,
        Operation::GetPublicAccessBlock => Action::GetBucketPublicAccessBlock,
        Operation::PutPublicAccessBlock | Operation::DeletePublicAccessBlock => {
            Action::PutBucketPublicAccessBlock
        }
        Operation::GetBucketOwnershipControls => Action::GetBucketOwnershipControls,
        Operation::PutBucketOwnershipControls | Operation::DeleteBucketOwnershipControls => {
            Action::PutBucketOwnershipControls
        }
        Operation::GetBucketEncryption => Action::GetEncryptionConfiguration,
        Operation::PutBucketEncryption | Operation::DeleteBucketEncryption => {
            Action::PutEncryptionConfiguration
        }
        Operation::GetObject | Operation::HeadObject => Action::GetObject,
        Operation::GetObjectAttributes => Action::GetObjectAttributes,
        Operation::GetObjectTagging => Action::GetObjectTagging,
        Operation::PutObjectTagging => Action::PutObjectTagging,
        Operation::DeleteObjectTagging => Action::DeleteObjectTagging,
        Operation::GetObjectAcl => Action::GetObjectAcl,
        Operation::PutObjectAcl => Action::PutObjectAcl,
        Operation::GetObjectRetention => Action::GetObjectRetention,
        Operation::PutObjectRetention => Action::PutObjectRetention,
        Operation::GetObjectLegalHold => Action::GetObjectLegalHold,
        Operation::PutObjectLegalHold => Action::PutObjectLegalHold,
        Operation::PutObject
        | Operation::CopyObject
        | Operation::CreateMultipartUpload
        | Operation::UploadPart
        | Operation::UploadPartCopy
        | Operation::CompleteMultipartUpload => Action::PutObject,
        Operation::AbortMultipartUpload => Action::AbortMultipartUpload,
        Operation::ListParts => Action::ListMultipartUploadParts,
        Operation::DeleteObject | Operation::DeleteObjects => Action::DeleteObject,
        Operation::GetBucketNotificationConfiguration => Action::GetBucketNotification,
    }
}

/// Whether the operation creates an object, with the ACL, tags and lock of its headers.
pub fn creates_object(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::PutObject | Operation::CopyObject | Operation::CreateMultipartUpload
    )
}

/// Whether a write depends on the ETag of the object that it replaces, and so can test a guess of its content.
pub fn compares_etag(operation: Operation, headers: &HeaderMap) -> bool {
    let names_etag = |name: &str| headers.get_all(name).iter().any(|value| value != "*");
    matches!(
        operation,
        Operation::PutObject | Operation::CopyObject | Operation::CompleteMultipartUpload
    ) && (names_etag("if-match") || names_etag("if-none-match"))
}

/// Whether an action applies to the object version that the request's `versionId` names.
pub fn takes_version(action: Action) -> bool {
    action.for_version(Some("any")) != action
        || matches!(
            action,
            Action::GetObjectRetention
                | Action::PutObjectRetention
                | Action::GetObjectLegalHold
                | Action::PutObjectLegalHold
        )
}

/// A policy action that is authorized for a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Required {
    pub action: Action,
    /// Whether the action must be explicitly granted. If false, it is enough that no policy denies
    /// it.
    pub needs_grant: bool,
}

/// Returns all actions that a request requires, beginning with the operation's own. `has_tags` is
/// true if the request sets tags on the object or the new bucket.
pub fn required(
    operation: Operation,
    action: Action,
    headers: &HeaderMap,
    has_tags: bool,
) -> Vec<Required> {
    let has = |name: &str| headers.contains_key(name);
    let is_set = |name: &str| {
        headers.get(name).is_some_and(|value| !value.as_bytes().eq_ignore_ascii_case(b"false"))
    };
    let mut wanted = vec![(action, true)];
    let mut acl_action = None;
    if creates_object(operation) {
        let has_retention =
            has("x-amz-object-lock-mode") || has("x-amz-object-lock-retain-until-date");
        wanted.extend([
            (Action::PutObjectTagging, has_tags),
            (Action::PutObjectRetention, has_retention),
            (Action::PutObjectLegalHold, has("x-amz-object-lock-legal-hold")),
        ]);
        acl_action = Some(Action::PutObjectAcl);
    } else if action == Action::CreateBucket {
        let has_lock = is_set("x-amz-bucket-object-lock-enabled");
        wanted.extend([
            (Action::PutBucketObjectLockConfiguration, has_lock),
            (Action::PutBucketVersioning, has_lock),
            (Action::PutBucketTagging, has_tags),
            (Action::PutBucketOwnershipControls, has("x-amz-object-ownership")),
        ]);
        acl_action = Some(Action::PutBucketAcl);
    }
    wanted.extend([
        (Action::GetObject, action == Action::GetObjectAttributes),
        (Action::BypassGovernanceRetention, is_set("x-amz-bypass-governance-retention")),
    ]);
    let wanted = wanted.into_iter().filter(|(_, is_wanted)| *is_wanted);
    let wanted = wanted.map(|(action, _)| Required { action, needs_grant: true });
    wanted.chain(acl_action.and_then(|action| for_acl(action, headers))).collect()
}

/// Returns the action that the ACL headers of a request require. `private` requires none, and
/// `bucket-owner-full-control` needs no grant: many clients always send the first, many policies
/// demand the second, and neither gives access to a third party.
fn for_acl(action: Action, headers: &HeaderMap) -> Option<Required> {
    let has_grants = headers.keys().any(|name| name.as_str().starts_with("x-amz-grant-"));
    let needs_grant = match headers.get("x-amz-acl").map(http::HeaderValue::as_bytes) {
        _ if has_grants => true,
        None | Some(b"private") => return None,
        Some(canned) => canned != b"bucket-owner-full-control",
    };
    Some(Required { action, needs_grant })
}

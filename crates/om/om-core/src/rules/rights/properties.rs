//! The permissions that a request needs for the S3 properties that it sets. An ACL, a lock or a bucket policy requires more than write access.

use hdds_proto::hdds::KeyValue;
use om_proto::s3::{LEGAL_HOLD, LOCK_MODE, LOCK_UNTIL, OBJECT_LOCK, VERSIONING};
use om_proto::{BucketArgs, BucketInfo, KeyArgs, OmRequest, SetKeyPropertiesRequest, Type};
use s3_authz::{Action, BUCKET_ACL, OBJECT_ACL, OWNERSHIP_CONTROLS, POLICY, PUBLIC_ACCESS_BLOCK};

use super::Right;
use super::needs::{Effect, Need, Purpose, on_bucket, on_key};

pub(super) fn needs(kind: Type, request: &OmRequest) -> Vec<Need<'_>> {
    let r = request;
    macro_rules! new_key {
        ($field:ident) => {
            r.$field.as_ref().map(|body| of_new_key(&body.key_args))
        };
    }
    let needs = match kind {
        Type::CreateKey => new_key!(create_key_request),
        Type::CreateFile => new_key!(create_file_request),
        Type::CreateDirectory => new_key!(create_directory_request),
        Type::CommitKey => new_key!(commit_key_request),
        Type::InitiateMultiPartUpload => new_key!(initiate_multi_part_upload_request),
        Type::CompleteMultiPartUpload => new_key!(complete_multi_part_upload_request),
        Type::PutObjectTagging => r.put_object_tagging_request.as_ref().map(|body| {
            let need = on_key(&body.key_args, Right::Write).not_denied(Action::PutObjectTagging);
            vec![Need { written: (None, &body.key_args.tags), ..need }]
        }),
        Type::SetKeyProperties => r.set_key_properties_request.as_deref().map(of_change),
        Type::CreateBucket => {
            r.create_bucket_request.as_ref().map(|it| of_new_bucket(&it.bucket_info))
        }
        Type::SetBucketProperty => r
            .set_bucket_property_request
            .as_ref()
            .and_then(|it| it.bucket_args.as_ref())
            .map(of_bucket),
        _ => None,
    };
    needs.unwrap_or_default()
}

/// WRITE_ACL on the bucket, if the property is part of a lock.
fn of_lock<'a>(args: &'a KeyArgs, property: &KeyValue) -> Option<Need<'a>> {
    let action = match property.key.as_str() {
        LOCK_MODE | LOCK_UNTIL => Action::PutObjectRetention,
        LEGAL_HOLD => Action::PutObjectLegalHold,
        _ => return None,
    };
    Some(Need { purpose: Purpose::Locking, ..on_key(args, Right::WriteAcl).with_action(action) })
}

/// The extra permissions for the ACL, lock and tags of a new key. The writer may set the ACL and
/// tags unless a policy denies that.
pub(super) fn of_new_key(args: &KeyArgs) -> Vec<Need<'_>> {
    let not_denied = |action, acl| Need {
        written: (acl, &args.tags),
        ..on_key(args, Right::Create).not_denied(action)
    };
    let mut needs: Vec<_> = args.metadata.iter().filter_map(|it| of_lock(args, it)).collect();
    let mut acl = None;
    for property in args.metadata.iter().filter(|it| it.key == OBJECT_ACL) {
        acl = Some(property.value());
        needs.extend([Action::PutObjectAcl, Action::PutObject].map(|it| not_denied(it, acl)));
    }
    if !args.tags.is_empty() {
        needs.extend([Action::PutObjectTagging, Action::PutObject].map(|it| not_denied(it, acl)));
    }
    needs
}

fn of_change<'a>(request: &'a SetKeyPropertiesRequest) -> Vec<Need<'a>> {
    let args = &request.key_args;
    let write = on_key(args, Right::Write);
    let of_property = |property: &'a KeyValue| match property.key.as_str() {
        OBJECT_ACL => {
            Need { written: (property.value.as_deref(), &[]), ..on_key(args, Right::WriteAcl) }
        }
        _ => of_lock(args, property).unwrap_or_else(|| write.clone()),
    };
    let mut needs: Vec<_> = request.properties.iter().map(of_property).collect();
    if request.replaces_tags() {
        let action = if args.tags.is_empty() {
            Action::DeleteObjectTagging
        } else {
            Action::PutObjectTagging
        };
        needs.push(Need { written: (None, &args.tags), ..write.clone().with_action(action) });
    }
    if needs.is_empty() {
        needs.push(write.clone());
    }
    if request.bypass_governance() {
        needs.push(write.not_denied(Action::BypassGovernanceRetention));
    }
    needs.into_iter().map(|need| need.of_version(args)).collect()
}

/// The policy checks for the S3 properties of a bucket. Only the owner sets them
/// (`check_reserved`), but a Deny binds the owner too.
fn of_bucket(args: &BucketArgs) -> Vec<Need<'_>> {
    let need = on_bucket(&args.volume_name, &args.bucket_name, Right::Write);
    let of_property = |property| {
        Some(Need { effect: effect_of(property), ..need.not_denied(bucket_action(property)?) })
    };
    args.metadata.iter().filter_map(of_property).collect()
}

/// A user who may create a bucket by an ACL may give it properties, but a policy has to allow each of them.
fn of_new_bucket(info: &BucketInfo) -> Vec<Need<'_>> {
    let need = on_bucket(&info.volume_name, &info.bucket_name, Right::Create);
    let of_property = |property| {
        let need = need.clone().with_action(bucket_action(property)?);
        Some(Need { effect: effect_of(property), ..need })
    };
    info.metadata.iter().filter_map(of_property).collect()
}

/// A lifecycle configuration deletes keys later on the caller's behalf. An empty value only removes the property.
fn effect_of(property: &KeyValue) -> Effect {
    let has_rules = property.key == s3_lifecycle::PROPERTY && !property.value().is_empty();
    if has_rules { Effect::Delegates(Right::Delete) } else { Effect::Immediate }
}

/// The action that sets a property of a bucket through S3.
fn bucket_action(property: &KeyValue) -> Option<Action> {
    Some(match property.key.as_str() {
        POLICY if property.value().is_empty() => Action::DeleteBucketPolicy,
        POLICY => Action::PutBucketPolicy,
        BUCKET_ACL => Action::PutBucketAcl,
        PUBLIC_ACCESS_BLOCK => Action::PutBucketPublicAccessBlock,
        OWNERSHIP_CONTROLS => Action::PutBucketOwnershipControls,
        VERSIONING => Action::PutBucketVersioning,
        OBJECT_LOCK => Action::PutBucketObjectLockConfiguration,
        s3_lifecycle::PROPERTY => Action::PutLifecycleConfiguration,
        _ => return None,
    })
}

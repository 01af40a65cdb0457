//! Builds the audit log entry of a request (`OMAction`, `Auditable.toAuditMap`).

use hadoop_rpc::server::{CallContext, RpcError};
use om_core::Operation;
use om_proto::extended::Extended;
use om_proto::{KeyArgs, OmRequest, OmResponse, Type};
use ozone_daemon::audit::{self, Entry};

/// Request types whose action name in the audit log differs from the type's name.
const ACTIONS: [(Type, &str); 20] = [
    (Type::InfoVolume, "READ_VOLUME"),
    (Type::InfoBucket, "READ_BUCKET"),
    (Type::SetVolumeProperty, "UPDATE_VOLUME"),
    (Type::SetBucketProperty, "UPDATE_BUCKET"),
    (Type::ListVolume, "LIST_VOLUMES"),
    (Type::CreateKey, "ALLOCATE_KEY"),
    (Type::LookupKey, "READ_KEY"),
    (Type::GetKeyInfo, "READ_KEY"),
    (Type::ListKeysLight, "LIST_KEYS"),
    (Type::ListStatusLight, "LIST_STATUS"),
    (Type::ServiceList, "GET_SERVICE_LIST"),
    (Type::InitiateMultiPartUpload, "INITIATE_MULTIPART_UPLOAD"),
    (Type::CommitMultiPartUpload, "COMMIT_MULTIPART_UPLOAD_PARTKEY"),
    (Type::CompleteMultiPartUpload, "COMPLETE_MULTIPART_UPLOAD"),
    (Type::AbortMultiPartUpload, "ABORT_MULTIPART_UPLOAD"),
    (Type::ListMultiPartUploadParts, "LIST_MULTIPART_UPLOAD_PARTS"),
    (Type::CheckVolumeAccess, "CHECK_VOLUME_ACCESS"),
    (Type::Prepare, "UPGRADE_PREPARE"),
    (Type::CancelPrepare, "UPGRADE_CANCEL"),
    (Type::FinalizeUpgrade, "UPGRADE_FINALIZE"),
];

/// Starts the audit entry of a request, before its outcome is known.
pub(crate) fn begin(context: &CallContext, operation: &Operation, request: &OmRequest) -> Entry {
    Entry {
        user: context.user.clone(),
        ip: context.remote.ip().to_canonical().to_string(),
        operation: operation
            .extended()
            .map_or_else(|| action(request.cmd_type), |it| it.operation().to_owned()),
        parameters: operation.extended().map_or_else(|| parameters(request), Extended::parameters),
        failure: None,
    }
}

/// Completes an audit entry with the request's failure, if any.
pub(crate) fn end(mut entry: Entry, answer: &Result<bytes::Bytes, RpcError>) -> Entry {
    entry.failure = match answer {
        Err(error) => Some(error.to_string()),
        Ok(reply) if om_proto::partial::is_rejection(reply) => {
            let reply = OmResponse::decoded(reply.clone()).unwrap_or_default();
            let message = reply.message.as_deref().unwrap_or_default();
            Some(format!("{} {message}", reply.status().as_str_name()))
        }
        Ok(_) => None,
    };
    entry
}

/// Returns the audit action of a request type, such as `CREATE_VOLUME`, unless [`ACTIONS`]
/// overrides it.
fn action(kind: i32) -> String {
    let Ok(kind) = Type::try_from(kind) else { return format!("TYPE_{kind}") };
    if let Some((_, action)) = ACTIONS.iter().find(|(other, _)| *other == kind) {
        return (*action).to_owned();
    }
    audit::operation(kind.as_str_name())
}

fn parameters(request: &OmRequest) -> String {
    let volume = |name: &str| format!("volume={name}");
    let bucket = |volume: &str, bucket: &str| format!("volume={volume}, bucket={bucket}");
    if let Some(args) = key_args(request) {
        let mut text = bucket(&args.volume_name, &args.bucket_name);
        text.push_str(&format!(", key={}", args.key_name));
        if let Some(size) = args.data_size {
            text.push_str(&format!(", dataSize={size}"));
        }
        if let Some(rename) = &request.rename_key_request {
            text.push_str(&format!(", toKeyName={}", rename.to_key_name));
        }
        return text;
    }
    let r = request;
    if let Some(q) = &r.recover_lease_request {
        return format!("{}, key={}", bucket(q.volume_name(), q.bucket_name()), q.key_name());
    }
    if let Some(args) = r.delete_keys_request.as_ref().and_then(|q| q.delete_keys.as_ref()) {
        let bucket = bucket(&args.volume_name, &args.bucket_name);
        return format!("{bucket}, deletedKeysList={}", args.keys.join(","));
    }
    if let Some(args) = r.rename_keys_request.as_ref().map(|q| &q.rename_keys_args) {
        let pairs = args.rename_keys_map.iter();
        let pairs: Vec<_> =
            pairs.map(|it| format!("{}={}", it.from_key_name, it.to_key_name)).collect();
        let bucket = bucket(&args.volume_name, &args.bucket_name);
        return format!("{bucket}, renamedKeysMap={{{}}}", pairs.join(", "));
    }
    if let Some(text) = snapshot_parameters(r).or_else(|| identity_parameters(r)) {
        return text;
    }
    let buckets = [
        r.create_bucket_request
            .as_ref()
            .map(|q| (q.bucket_info.volume_name.as_str(), q.bucket_info.bucket_name.as_str())),
        r.info_bucket_request.as_ref().map(|q| (q.volume_name.as_str(), q.bucket_name.as_str())),
        r.delete_bucket_request.as_ref().map(|q| (q.volume_name.as_str(), q.bucket_name.as_str())),
        r.list_keys_request.as_ref().map(|q| (q.volume_name.as_str(), q.bucket_name.as_str())),
        r.set_bucket_property_request.as_ref().and_then(|q| {
            let args = q.bucket_args.as_ref()?;
            Some((args.volume_name.as_str(), args.bucket_name.as_str()))
        }),
    ];
    if let Some((volume, name)) = buckets.into_iter().flatten().next() {
        return bucket(volume, name);
    }
    let volumes = [
        r.create_volume_request.as_ref().map(|q| q.volume_info.volume.as_str()),
        r.info_volume_request.as_ref().map(|q| q.volume_name.as_str()),
        r.delete_volume_request.as_ref().map(|q| q.volume_name.as_str()),
        r.set_volume_property_request.as_ref().map(|q| q.volume_name.as_str()),
        r.list_buckets_request.as_ref().map(|q| q.volume_name.as_str()),
    ];
    volumes.into_iter().flatten().next().map(volume).unwrap_or_default()
}

fn snapshot_parameters(r: &OmRequest) -> Option<String> {
    macro_rules! of {
        ($field:ident $(, $name:literal $value:ident)*) => {
            r.$field.as_ref().map(|q| {
                let names: [String; _] = [$(format!(concat!(", ", $name, "={}"), q.$value())),*];
                format!("volume={}, bucket={}{}", q.volume_name(), q.bucket_name(), names.concat())
            })
        };
    }
    of!(create_snapshot_request, "snapshotName" snapshot_name)
        .or(of!(delete_snapshot_request, "snapshotName" snapshot_name))
        .or(of!(snapshot_info_request, "snapshotName" snapshot_name))
        .or(of!(rename_snapshot_request, "snapshotOldName" snapshot_old_name, "snapshotNewName" snapshot_new_name))
        .or(of!(snapshot_diff_request, "fromSnapshot" from_snapshot, "toSnapshot" to_snapshot))
        .or(of!(submit_snapshot_diff_request, "fromSnapshot" from_snapshot, "toSnapshot" to_snapshot))
        .or(of!(cancel_snapshot_diff_request, "fromSnapshot" from_snapshot, "toSnapshot" to_snapshot))
        .or(of!(list_snapshot_request))
}

/// Formats the audit parameters of a request about an S3 secret, policy, group or tenant. Secrets
/// and policy documents are omitted.
fn identity_parameters(r: &OmRequest) -> Option<String> {
    if let Some(q) = &r.set_user_policy_request {
        let (whose, name) = (&q.access_id, &q.name);
        let kind = if q.of_group() { "group" } else { "accessId" };
        let change = if q.document.is_some() { "set" } else { "remove" };
        return Some(match q.joins {
            Some(true) => format!("accessId={whose}, group={name}, change=join"),
            Some(false) => format!("accessId={whose}, group={name}, change=leave"),
            None => format!("{kind}={whose}, policy={name}, change={change}"),
        });
    }
    macro_rules! of {
        ($field:ident $(, $name:literal $value:ident)+) => {
            r.$field.as_ref().map(|q| [$(format!(concat!($name, "={}"), q.$value())),+].join(", "))
        };
    }
    let get = r.get_s3_secret_request.as_ref().map(|q| &q.kerberos_id);
    let revoke = r.revoke_s3_secret_request.as_ref().map(|q| &q.kerberos_id);
    get.or(revoke)
        .map(|id| format!("accessId={id}"))
        .or(of!(set_s3_secret_request, "accessId" access_id))
        .or(of!(create_tenant_request, "tenant" tenant_id))
        .or(of!(delete_tenant_request, "tenant" tenant_id))
        .or(of!(tenant_assign_user_access_id_request, "tenant" tenant_id, "user" user_principal, "accessId" access_id))
        .or(of!(tenant_revoke_user_access_id_request, "tenant" tenant_id, "accessId" access_id))
        .or(of!(tenant_assign_admin_request, "tenant" tenant_id, "accessId" access_id))
        .or(of!(tenant_revoke_admin_request, "tenant" tenant_id, "accessId" access_id))
}

pub(crate) fn key_args(request: &OmRequest) -> Option<&KeyArgs> {
    let r = request;
    let found = [
        r.create_key_request.as_ref().map(|q| &q.key_args),
        r.commit_key_request.as_ref().map(|q| &q.key_args),
        r.lookup_key_request.as_ref().map(|q| &q.key_args),
        r.get_key_info_request.as_ref().map(|q| &q.key_args),
        r.delete_key_request.as_ref().map(|q| &q.key_args),
        r.rename_key_request.as_ref().map(|q| &q.key_args),
        r.allocate_block_request.as_ref().map(|q| &q.key_args),
        r.create_file_request.as_ref().map(|q| &q.key_args),
        r.create_directory_request.as_ref().map(|q| &q.key_args),
        r.get_file_status_request.as_ref().map(|q| &q.key_args),
        r.lookup_file_request.as_ref().map(|q| &q.key_args),
        r.initiate_multi_part_upload_request.as_ref().map(|q| &q.key_args),
        r.commit_multi_part_upload_request.as_ref().map(|q| &q.key_args),
        r.complete_multi_part_upload_request.as_ref().map(|q| &q.key_args),
        r.abort_multi_part_upload_request.as_ref().map(|q| &q.key_args),
        r.list_status_request.as_ref().map(|q| &q.key_args),
    ];
    found.into_iter().flatten().next()
}

#[cfg(test)]
mod tests {
    use om_proto::InfoBucketRequest;
    use om_proto::inode::{Action, Change, Create, Creation, Query, Question, Quota};

    use super::*;

    #[test]
    fn operations_have_the_names_of_ozones_audit_log() {
        assert_eq!(action(Type::CreateVolume.into()), "CREATE_VOLUME");
        assert_eq!(action(Type::CreateKey.into()), "ALLOCATE_KEY");
        assert_eq!(action(Type::CommitKey.into()), "COMMIT_KEY");
        assert_eq!(action(-7), "TYPE_-7");
    }

    #[test]
    fn a_batch_deletion_lists_its_keys() {
        let mut request = OmRequest::default();
        let args =
            request.delete_keys_request.get_or_insert_default().delete_keys.get_or_insert_default();
        args.keys = vec!["a".to_owned(), "d/b".to_owned()];
        assert!(parameters(&request).ends_with(", deletedKeysList=a,d/b"));
    }

    #[test]
    fn a_lease_recovery_names_its_file() {
        let mut request = OmRequest::default();
        request.recover_lease_request.get_or_insert_default().key_name = Some("log".to_owned());
        assert!(parameters(&request).ends_with(", key=log"));
    }

    #[test]
    fn a_call_of_an_hdfs_client_is_logged_with_its_arguments() {
        let change = |action| Extended::ChangeInode(Change::new("v", "b", "k", action));
        let creation = Some(Creation::standard(false));
        let create = Create { creation, overwrites: true, ..Create::default() };
        for (call, expected) in [
            (change(Action::Create(create)), "key=k, mode=644, overwrite=true"),
            (
                change(Action::SetQuota(Quota { names: Some(5), bytes: None })),
                "key=k, names=5, bytes=unchanged",
            ),
            (Extended::ReadInode(Query::new("v", "b", "", Question::Locate(7))), "objectId=7"),
        ] {
            assert_eq!(call.parameters(), format!("volume=v, bucket=b, {expected}"));
        }
    }

    #[test]
    fn a_new_secret_is_logged_with_its_user_only() {
        let mut request = OmRequest::default();
        let set = request.set_s3_secret_request.get_or_insert_default();
        set.access_id = Some("bob".to_owned());
        set.secret_key = Some("hidden".to_owned());
        assert_eq!(parameters(&request), "accessId=bob");
    }

    #[test]
    fn a_request_reports_what_it_is_about() {
        let request = OmRequest {
            cmd_type: Type::InfoBucket.into(),
            info_bucket_request: Some(Box::new(InfoBucketRequest {
                volume_name: "v".to_owned(),
                bucket_name: "b".to_owned(),
            })),
            ..OmRequest::default()
        };
        assert_eq!(parameters(&request), "volume=v, bucket=b");
    }
}

//! How each type of request is served. The match is exhaustive: a new type does not compile until it has its row.
//!
//! The permissions that a type needs are in [`crate::rules::rights`].

use om_proto::{KeyArgs, OmRequest, Type as T};

/// Types from this number on are Ozonide's own.
const OWN_TYPES_FROM: i32 = 1000;

/// How the OM serves a type of request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    /// Answered without the log, also by a follower if the client allows it.
    Read,
    /// Answered by the leader from the state of the server.
    Administration,
    /// Answered by the leader from its snapshot diff jobs.
    SnapshotDiff,
    /// Prepared, logged and applied by the [`crate::command::Write`] of its body: the rows of `writes!`.
    Write,
    /// Prepared, logged and applied by [`crate::command::tenant`], since the entry may have two
    /// bodies.
    TenantWrite,
    /// `GetS3Secret`, whose entry also carries the secret that the leader generated.
    SecretWrite,
    /// Rejected. Java Ozone logs it, and a member that meets such an entry stops.
    JavaOnly,
    /// Rejected as not supported.
    Unsupported,
    /// Rejected as unknown, by Java Ozone too.
    Unknown,
}

/// What the leader must know of the other members before it logs an entry. Java Ozone stops at a type that it lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Members {
    /// No restriction: Java Ozone applies the entry too.
    Any,
    /// Each member must have been seen running Ozonide, but may be down now.
    OzonideSeen,
    /// Each member must be reachable now and run Ozonide.
    OzonideNow,
}

/// The layout features that restrict requests until an upgrade is finalized (`OMLayoutFeature`), by layout version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LayoutFeature {
    /// `INITIAL_VERSION`.
    Initial = 0,
    /// `ERASURE_CODED_STORAGE_SUPPORT`.
    ErasureCoding = 1,
    /// `BUCKET_LAYOUT_SUPPORT`.
    BucketLayouts = 2,
    /// `MULTITENANCY_SCHEMA`.
    MultiTenancy = 3,
    /// `FILESYSTEM_SNAPSHOT`.
    Snapshots = 5,
    /// `HBASE_SUPPORT`: hsync and lease recovery.
    HBase = 7,
}

/// The properties of a type of request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestType {
    /// How the OM serves the request.
    pub route: Route,
    /// The request reads many rows before it is answered or logged, and so must not block its
    /// connection.
    pub is_slow: bool,
    /// What the other members must run before the leader logs the request.
    pub members: Members,
    /// The layout feature that introduced the request type.
    pub since: LayoutFeature,
}

const fn quick(route: Route) -> RequestType {
    RequestType { route, is_slow: false, members: Members::Any, since: LayoutFeature::Initial }
}

const fn slow(route: Route) -> RequestType {
    RequestType { is_slow: true, ..quick(route) }
}

/// The table of writes, from which [`of`] and the dispatch in [`crate::command`] are generated. A row has the type, the
/// field of its body, the field in that which may name the replication config of a key, and the properties that differ
/// from those of a quick write.
macro_rules! writes {
    ($with:ident) => {
        $with! {
            // Volumes and buckets.
            CreateVolume create_volume_request,
            SetVolumeProperty set_volume_property_request,
            DeleteVolume delete_volume_request,
            CreateBucket create_bucket_request,
            SetBucketProperty set_bucket_property_request,
            DeleteBucket delete_bucket_request [is_slow: true],
            AddAcl add_acl_request,
            RemoveAcl remove_acl_request,
            SetAcl set_acl_request,
            QuotaRepair quota_repair_request,
            // Keys and files.
            CreateKey create_key_request.key_args,
            CreateFile create_file_request.key_args,
            CreateDirectory create_directory_request.key_args,
            AllocateBlock allocate_block_request.key_args,
            CommitKey commit_key_request.key_args,
            RenameKey rename_key_request,
            RenameKeys rename_keys_request [is_slow: true],
            DeleteKey delete_key_request,
            DeleteKeys delete_keys_request [is_slow: true],
            SetTimes set_times_request,
            RecoverLease recover_lease_request [since: LayoutFeature::HBase],
            PutObjectTagging put_object_tagging_request,
            DeleteObjectTagging delete_object_tagging_request,
            DeleteVersions delete_versions_request [is_slow: true, members: Members::OzonideSeen],
            SetKeyProperties set_key_properties_request [members: Members::OzonideSeen],
            // Multipart uploads.
            InitiateMultiPartUpload initiate_multi_part_upload_request.key_args,
            CommitMultiPartUpload commit_multi_part_upload_request.key_args,
            CompleteMultiPartUpload complete_multi_part_upload_request.key_args,
            AbortMultiPartUpload abort_multi_part_upload_request,
            // Snapshots.
            CreateSnapshot create_snapshot_request [since: LayoutFeature::Snapshots],
            DeleteSnapshot delete_snapshot_request [since: LayoutFeature::Snapshots],
            RenameSnapshot rename_snapshot_request [since: LayoutFeature::Snapshots],
            // Background services.
            PurgeKeys purge_keys_request,
            PurgeDirectories purge_directories_request,
            DeleteOpenKeys delete_open_keys_request,
            AbortExpiredMultiPartUploads multipart_uploads_expired_abort_request,
            // Users.
            SetS3Secret set_s3_secret_request,
            RevokeS3Secret revoke_s3_secret_request,
            SetUserPolicy set_user_policy_request [members: Members::OzonideNow],
            // The server itself. `EchoRpc` is a write only if it asks to be one.
            EchoRpc echo_rpc_request [route: Route::Read],
            Prepare prepare_request,
            CancelPrepare cancel_prepare_request,
            FinalizeUpgrade finalize_upgrade_request,
        }
    };
}
pub(crate) use writes;

/// The properties of a type: the table of writes, and that of all other types.
pub const fn of(kind: T) -> RequestType {
    use Route::{Administration, JavaOnly, Read, SecretWrite, TenantWrite, Unknown, Unsupported};
    macro_rules! table {
        ($($kind:ident $field:ident $(.$args:ident)? $([$($name:ident: $value:expr),+])?,)*) => {
            match kind {
                $(T::$kind => RequestType { $($($name: $value,)+)? ..quick(Route::Write) },)*
                // Volumes and buckets.
                T::InfoVolume | T::InfoBucket | T::CheckVolumeAccess | T::GetS3VolumeContext
                | T::GetAcl => quick(Read),
                T::ListVolume | T::ListBuckets => slow(Read),
                // Keys, files and uploads.
                T::LookupKey | T::GetKeyInfo | T::GetFileStatus | T::LookupFile | T::GetObjectTagging
                | T::ListMultiPartUploadParts | T::ListTrash => quick(Read),
                T::ListKeys | T::ListKeysLight | T::ListVersions | T::ListStatus | T::ListStatusLight
                | T::ListMultipartUploads | T::ListOpenFiles => slow(Read),
                // Users and tenants. In a secure cluster the server logs the requests about delegation
                // tokens.
                T::SignForS3 | T::ListS3Users | T::ListTenant | T::TenantGetUserInfo | T::TenantListUser
                | T::RangerBgSync | T::SetRangerServiceVersion | T::GetDelegationToken
                | T::RenewDelegationToken | T::CancelDelegationToken => quick(Read),
                T::GetS3Secret => quick(SecretWrite),
                T::CreateTenant | T::DeleteTenant | T::TenantAssignUserAccessId
                | T::TenantRevokeUserAccessId | T::TenantAssignAdmin | T::TenantRevokeAdmin
                => RequestType { since: LayoutFeature::MultiTenancy, ..quick(TenantWrite) },
                // The server itself.
                T::ServiceList | T::PrepareStatus => quick(Read),
                T::RefetchSecretKey | T::TransferLeadership | T::SetSafeMode | T::GetQuotaRepairStatus
                | T::StartQuotaRepair | T::FinalizeUpgradeProgress | T::DbUpdates => quick(Administration),
                // Snapshots.
                T::ListSnapshot | T::GetSnapshotInfo => slow(Read),
                T::SnapshotDiff | T::SubmitSnapshotDiff | T::CancelSnapshotDiff | T::ListSnapshotDiffJobs
                => slow(Route::SnapshotDiff),
                // Only Java Ozone releases before 2.2.0 log this type.
                T::SnapshotMoveDeletedKeys => quick(JavaOnly),
                // Clients cannot send these, but the first three are applied if a Java Ozone leader
                // logs them.
                T::SetSnapshotProperty | T::SnapshotMoveTableKeys | T::SnapshotPurge
                | T::PrintCompactionLogDag => quick(Unsupported),
                T::UnknownCommand | T::RecoverTrash | T::PurgePaths => quick(Unknown),
            }
        };
    }
    writes!(table)
}

/// A write that Java Ozone lacks does not compile unless its row restricts the members.
const _: () = {
    macro_rules! assert_members {
        ($($kind:ident $field:ident $(.$args:ident)? $([$($property:tt)*])?,)*) => {
            $(assert!(matches!(of(T::$kind).members, Members::Any) == ((T::$kind as i32) < OWN_TYPES_FROM));)*
        };
    }
    writes!(assert_members);
};

/// The arguments of a request that may name the replication config of a key.
pub fn replicated_keys(request: &OmRequest) -> impl Iterator<Item = &KeyArgs> {
    macro_rules! key_args {
        ($($kind:ident $field:ident $(.$args:ident)? $([$($property:tt)*])?,)*) => {
            [$($(request.$field.as_ref().map(|body| &body.$args),)?)*]
        };
    }
    writes!(key_args).into_iter().flatten()
}

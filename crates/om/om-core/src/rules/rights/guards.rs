//! How each request type is authorized. There is no default: a new type does not compile until it
//! is listed here.

use om_proto::Type;

/// Who decides whether a caller may make a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Guard {
    /// ACLs or Ranger must grant the rights that `needs.rs` lists.
    Acls,
    /// Only administrators may send the request; most of these come from the OM's own services.
    Administrators,
    /// The handler authorizes the request, key by key or with Java Ozone's error messages.
    Handler,
    /// Every authenticated user may send the request.
    Open,
    /// The request is rejected for every caller.
    Unserved,
}

pub(super) fn guard(kind: Type) -> Guard {
    use Type::*;
    match kind {
        CreateVolume
        | SetVolumeProperty
        | InfoVolume
        | DeleteVolume
        | CreateBucket
        | InfoBucket
        | SetBucketProperty
        | DeleteBucket
        | ListBuckets
        | CreateKey
        | LookupKey
        | GetKeyInfo
        | RenameKey
        | DeleteKey
        | ListKeys
        | ListKeysLight
        | ListVersions
        | CommitKey
        | AllocateBlock
        | InitiateMultiPartUpload
        | CommitMultiPartUpload
        | CompleteMultiPartUpload
        | AbortMultiPartUpload
        | ListMultiPartUploadParts
        | ListMultipartUploads
        | GetFileStatus
        | CreateDirectory
        | CreateFile
        | LookupFile
        | ListStatus
        | ListStatusLight
        | RecoverLease
        | SetTimes
        | SetKeyProperties
        | AddAcl
        | RemoveAcl
        | SetAcl
        | GetAcl
        | PutObjectTagging
        | GetObjectTagging
        | DeleteObjectTagging => Guard::Acls,

        PurgeKeys
        | PurgeDirectories
        | DeleteOpenKeys
        | AbortExpiredMultiPartUploads
        | QuotaRepair
        | DbUpdates => Guard::Administrators,

        ListVolume
        | DeleteKeys
        | RenameKeys
        | DeleteVersions
        | ListOpenFiles
        | ListSnapshot
        | GetSnapshotInfo
        | CreateSnapshot
        | DeleteSnapshot
        | RenameSnapshot
        | SnapshotDiff
        | SubmitSnapshotDiff
        | CancelSnapshotDiff
        | ListSnapshotDiffJobs
        | GetS3Secret
        | SetS3Secret
        | RevokeS3Secret
        | SignForS3
        | SetUserPolicy
        | ListS3Users
        | GetDelegationToken
        | RenewDelegationToken
        | CancelDelegationToken
        | FinalizeUpgrade
        | Prepare
        | CancelPrepare
        | TransferLeadership
        | SetSafeMode
        | GetQuotaRepairStatus
        | StartQuotaRepair
        | CreateTenant
        | DeleteTenant
        | ListTenant
        | TenantListUser
        | TenantAssignUserAccessId
        | TenantRevokeUserAccessId
        | TenantAssignAdmin
        | TenantRevokeAdmin => Guard::Handler,

        ServiceList
        | EchoRpc
        | PrepareStatus
        | FinalizeUpgradeProgress
        | RefetchSecretKey
        | GetS3VolumeContext
        | TenantGetUserInfo => Guard::Open,

        UnknownCommand
        | CheckVolumeAccess
        | ListTrash
        | RecoverTrash
        | PurgePaths
        | SetRangerServiceVersion
        | RangerBgSync
        | SetSnapshotProperty
        | SnapshotMoveDeletedKeys
        | SnapshotMoveTableKeys
        | SnapshotPurge
        | PrintCompactionLogDag => Guard::Unserved,
    }
}

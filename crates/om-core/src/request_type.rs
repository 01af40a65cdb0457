//! How each type of request is served. The match is exhaustive: a new type does not compile until it has its row.
//!
//! The permissions that a type needs are in [`crate::rights`].

use om_proto::Type as T;

/// The way of a request through the OM.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    /// Answered without the log, also by a follower if the client allows it.
    Read,
    /// Answered by the leader from the state of the server.
    Administration,
    /// Prepared, logged and applied.
    Write,
    /// The same by [`crate::command::tenant`], since its entry may have two bodies.
    TenantWrite,
    /// Rejected. Java Ozone logs it, and a member that meets such an entry stops.
    JavaOnly,
    /// Rejected as not supported.
    Unsupported,
    /// Rejected as unknown, by Java Ozone too.
    Unknown,
}

/// The properties of a type of request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestType {
    /// Where it goes.
    pub route: Route,
    /// It reads many rows before it is answered or logged, and so must not hold up its connection.
    pub is_slow: bool,
}

/// The table.
pub fn of(kind: T) -> RequestType {
    use Route::{Administration, JavaOnly, Read, TenantWrite, Unknown, Unsupported, Write};
    let quick = |route| RequestType { route, is_slow: false };
    let slow = |route| RequestType { route, is_slow: true };
    #[expect(clippy::match_same_arms, reason = "the rows are grouped by subject")]
    #[rustfmt::skip]
    let row = match kind {
        // Volumes and buckets.
        T::InfoVolume | T::InfoBucket | T::CheckVolumeAccess | T::GetS3VolumeContext
        | T::GetAcl => quick(Read),
        T::ListVolume | T::ListBuckets => slow(Read),
        T::CreateVolume | T::SetVolumeProperty | T::DeleteVolume | T::CreateBucket
        | T::SetBucketProperty | T::AddAcl | T::RemoveAcl | T::SetAcl
        | T::QuotaRepair => quick(Write),
        T::DeleteBucket => slow(Write),
        // Keys, files and uploads.
        T::LookupKey | T::GetKeyInfo | T::GetFileStatus | T::LookupFile | T::GetObjectTagging
        | T::ListMultiPartUploadParts | T::ListTrash => quick(Read),
        T::ListKeys | T::ListKeysLight | T::ListVersions | T::ListStatus | T::ListStatusLight
        | T::ListMultipartUploads | T::ListOpenFiles => slow(Read),
        T::CreateKey | T::AllocateBlock | T::CommitKey | T::RenameKey | T::DeleteKey | T::CreateFile
        | T::CreateDirectory | T::SetTimes | T::RecoverLease | T::PutObjectTagging
        | T::DeleteObjectTagging | T::SetKeyProperties | T::InitiateMultiPartUpload
        | T::CommitMultiPartUpload | T::CompleteMultiPartUpload
        | T::AbortMultiPartUpload => quick(Write),
        T::DeleteKeys | T::RenameKeys | T::DeleteVersions => slow(Write),
        // Background services.
        T::PurgeKeys | T::PurgeDirectories | T::DeleteOpenKeys
        | T::AbortExpiredMultiPartUploads => quick(Write),
        // Users and tenants. In a secure cluster the server logs the requests about delegation
        // tokens.
        T::SignForS3 | T::ListS3Users | T::ListTenant | T::TenantGetUserInfo | T::TenantListUser
        | T::RangerBgSync | T::SetRangerServiceVersion | T::GetDelegationToken
        | T::RenewDelegationToken | T::CancelDelegationToken => quick(Read),
        T::GetS3Secret | T::SetS3Secret | T::RevokeS3Secret | T::SetUserPolicy => quick(Write),
        T::CreateTenant | T::DeleteTenant | T::TenantAssignUserAccessId
        | T::TenantRevokeUserAccessId | T::TenantAssignAdmin
        | T::TenantRevokeAdmin => quick(TenantWrite),
        // The server itself. `EchoRpc` can ask to be a write.
        T::ServiceList | T::PrepareStatus | T::EchoRpc => quick(Read),
        T::Prepare | T::CancelPrepare | T::FinalizeUpgrade => quick(Write),
        T::RefetchSecretKey | T::TransferLeadership | T::SetSafeMode | T::GetQuotaRepairStatus
        | T::StartQuotaRepair | T::FinalizeUpgradeProgress | T::DbUpdates => quick(Administration),
        // Snapshots.
        T::ListSnapshot | T::GetSnapshotInfo => quick(Read),
        T::CreateSnapshot | T::DeleteSnapshot | T::RenameSnapshot | T::SnapshotMoveDeletedKeys
        | T::SnapshotMoveTableKeys | T::SnapshotPurge => quick(JavaOnly),
        T::SetSnapshotProperty | T::SnapshotDiff | T::SubmitSnapshotDiff | T::CancelSnapshotDiff
        | T::ListSnapshotDiffJobs | T::PrintCompactionLogDag => quick(Unsupported),
        T::UnknownCommand | T::RecoverTrash | T::PurgePaths => quick(Unknown),
    };
    row
}

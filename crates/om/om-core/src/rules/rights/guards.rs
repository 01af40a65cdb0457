//! The table of who may send which request to the OM. There is no default: a new request does not compile until it has a row.
//!
//! A request passes two steps. [`admit`] compares its sender with the row's [`Callers`], before anything else looks at the request.
//! Then the row's [`Guard`] decides about the objects that the request names.

use om_proto::extended::Extended;
use om_proto::{OmRequest, Status, Type};

use super::lacks_admin_rights;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rules::caller::Caller;
use crate::rules::operation::Operation;

/// Who may send a request. Each variant is narrower than the one before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Callers {
    /// Also a client that has not authenticated.
    Anybody,
    /// Users, and gateways that forward a user's S3 signature.
    S3Clients,
    /// Users, and gateways that have verified a user's S3 signature and policies.
    VerifiedS3Clients,
    /// Users with a login or a delegation token of their own.
    Users,
    /// Administrators with such a login or token.
    Administrators,
    /// No client. The OM's own services log these requests.
    Services,
}

/// What shows that a request comes from its [`Caller`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Evidence {
    /// Nothing: the port does not authenticate its clients.
    None,
    /// A gateway has forwarded the user's S3 signature. The OM cannot tell for which S3 request that was made.
    Signature,
    /// A gateway says that it has verified the user's S3 signature.
    Gateway,
    /// The user's login or delegation token. In a cluster without security, the name that the client claims.
    Login,
}

/// Who decides whether an admitted caller may act on the objects of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Guard {
    /// ACLs or Ranger must grant the rights that `needs.rs` lists.
    Acls,
    /// The handler authorizes the request, key by key or with Java Ozone's error messages.
    Handler,
    /// Nobody: the request names no object.
    Open,
    /// The request is rejected for every caller.
    Unserved,
}

fn row(kind: Type) -> (Callers, Guard) {
    use Type::*;
    match kind {
        ServiceList => (Callers::Anybody, Guard::Open),

        GetS3VolumeContext => (Callers::S3Clients, Guard::Open),
        InfoVolume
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
        | SetKeyProperties
        | AddAcl
        | RemoveAcl
        | SetAcl
        | GetAcl
        | PutObjectTagging
        | GetObjectTagging
        | DeleteObjectTagging => (Callers::S3Clients, Guard::Acls),
        DeleteKeys | DeleteVersions | ListSnapshot => (Callers::S3Clients, Guard::Handler),

        CreateVolume | RecoverLease | SetTimes => (Callers::VerifiedS3Clients, Guard::Acls),
        GetS3Secret | SetS3Secret | RevokeS3Secret | SignForS3 | SetUserPolicy | ListS3Users
        | RenameKeys | GetSnapshotInfo => (Callers::VerifiedS3Clients, Guard::Handler),
        TenantGetUserInfo => (Callers::VerifiedS3Clients, Guard::Open),

        SetVolumeProperty | DeleteVolume => (Callers::Users, Guard::Acls),
        ListVolume
        | CreateSnapshot
        | DeleteSnapshot
        | RenameSnapshot
        | SnapshotDiff
        | SubmitSnapshotDiff
        | CancelSnapshotDiff
        | ListSnapshotDiffJobs
        | GetDelegationToken
        | RenewDelegationToken
        | CancelDelegationToken
        | SetSafeMode
        | CreateTenant
        | DeleteTenant
        | ListTenant
        | TenantListUser
        | TenantAssignUserAccessId
        | TenantRevokeUserAccessId
        | TenantAssignAdmin
        | TenantRevokeAdmin => (Callers::Users, Guard::Handler),
        PrepareStatus | FinalizeUpgradeProgress => (Callers::Users, Guard::Open),

        // The caller of an echo chooses the size of its response.
        EchoRpc | RefetchSecretKey | DbUpdates | ListOpenFiles | FinalizeUpgrade | Prepare
        | CancelPrepare | TransferLeadership | GetQuotaRepairStatus | StartQuotaRepair => {
            (Callers::Administrators, Guard::Handler)
        }

        PurgeKeys
        | PurgeDirectories
        | DeleteOpenKeys
        | AbortExpiredMultiPartUploads
        | QuotaRepair => (Callers::Services, Guard::Handler),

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
        | PrintCompactionLogDag => (Callers::Users, Guard::Unserved),
    }
}

pub(super) fn guard(kind: Type) -> Guard {
    row(kind).1
}

impl Callers {
    /// The callers of an operation. The handlers of the extended ones authorize their objects.
    pub fn of(operation: &Operation) -> Self {
        use Extended::*;
        match operation {
            Operation::Ozone(kind) => row(*kind).0,
            Operation::Abort(_) => Self::S3Clients,
            Operation::ConversionStep(_) | Operation::SnapshotStep(_) => Self::Services,
            Operation::Extended(extended) => match **extended {
                Append(_) | Move(_) | ChangeInode(_) | ReadInode(_) | Usage(_) | CheckAccess(_)
                | ReadGuards(_) => Self::S3Clients,
                ChangeIdentity(_) | ReadIdentity(_) | Capacity(_) => Self::VerifiedS3Clients,
                Restore(_) | PlanRestore(_) | CancelToken(_) | ChangeGuards(_) => Self::Users,
                ContainerKeys(_) => Self::Administrators,
            },
        }
    }

    /// Checks the sender of a request that these callers may send. `name` is that of the request.
    ///
    /// # Errors
    /// PERMISSION_DENIED, or the store failed.
    pub fn admit(
        self,
        name: &str,
        evidence: Evidence,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<(), Failure> {
        let (narrowest, needed) = match evidence {
            Evidence::None => (Self::Anybody, "requires authentication"),
            Evidence::Signature => (Self::S3Clients, "cannot be sent with an S3 signature"),
            Evidence::Gateway => (Self::VerifiedS3Clients, "cannot be sent for an S3 user"),
            Evidence::Login => (Self::Administrators, "requests are not accepted from clients."),
        };
        if self > narrowest {
            return super::denied(format!("{name} {needed}"));
        }
        // A gateway has checked the signer, and may act as a bucket's owner who has left.
        if self != Self::Anybody && !caller.policies_evaluated {
            super::users::check_admitted(ns, caller)?;
        }
        if self == Self::Administrators && lacks_admin_rights(ns, caller)? {
            return super::denied(format!("Only Ozone admins are allowed to send {name}"));
        }
        Ok(())
    }
}

/// Rejects a request whose sender is not among its [`Callers`].
///
/// # Errors
/// PERMISSION_DENIED or ACCESS_DENIED, as Java Ozone has it; or the store failed.
pub fn admit(
    operation: &Operation,
    request: &OmRequest,
    evidence: Evidence,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let callers = match Callers::of(operation) {
        Callers::Administrators if evidence == Evidence::Login => {
            check_administrator(operation, request, ns, caller)?;
            Callers::Users
        }
        callers => callers,
    };
    callers.admit(operation.name(), evidence, ns, caller)
}

/// Rejects a request for administrators or services whose caller is neither, in the words of Java Ozone.
pub(super) fn check_administrator(
    operation: &Operation,
    request: &OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let (kind, user) = (request.cmd_type(), caller.user);
    if Callers::of(operation) < Callers::Administrators
        || kind == Type::DbUpdates && caller.rules.recon.as_deref() == Some(user)
        || !lacks_admin_rights(ns, caller)?
    {
        return Ok(());
    }
    let for_superusers = |purpose: &str| {
        let message = format!(
            "Access denied for user {user} (auth:SIMPLE). Superuser privilege is required {purpose}."
        );
        Err(Failure::new(Status::AccessDenied, message))
    };
    let purpose = match (kind, operation.extended()) {
        (_, Some(Extended::ContainerKeys(_))) => "list the keys of a container",
        (Type::Prepare, _) => return for_superusers("to prepare upgrade/downgrade"),
        (Type::CancelPrepare, _) => return for_superusers("to cancel ozone manager preparation"),
        (Type::FinalizeUpgrade, _) => return for_superusers("to finalize upgrade"),
        (Type::EchoRpc, _) => return for_superusers("for EchoRPC"),
        (Type::ListOpenFiles, _) => "list open files.",
        (Type::RefetchSecretKey, _) => "refetch secret key.",
        (Type::TransferLeadership, _) => "transfer leadership",
        (Type::GetQuotaRepairStatus, _) => "quota repair status",
        (Type::StartQuotaRepair, _) => "start quota repair",
        _ => &format!("send {}", operation.name()),
    };
    super::denied(format!("Only Ozone admins are allowed to {purpose}"))
}

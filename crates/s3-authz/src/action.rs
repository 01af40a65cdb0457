//! The `s3:` actions of policies, and what else grants each of them.

use crate::Permission;

macro_rules! actions {
    ($($action:ident,)*) => {
        /// An action, under its name in policies.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Action {
            $(#[doc = concat!("`s3:", stringify!($action), "`.")] $action,)*
        }

        impl Action {
            const ALL: &[Self] = &[$(Self::$action),*];

            /// Its name in policies: `s3:GetObject`.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$action => concat!("s3:", stringify!($action)),)*
                }
            }
        }
    };
}

actions! {
    ListAllMyBuckets,
    CreateBucket,
    DeleteBucket,
    ListBucket,
    ListBucketVersions,
    ListBucketMultipartUploads,
    GetBucketLocation,
    GetBucketAcl,
    PutBucketAcl,
    GetBucketVersioning,
    PutBucketVersioning,
    GetBucketObjectLockConfiguration,
    PutBucketObjectLockConfiguration,
    GetBucketPolicy,
    GetBucketPolicyStatus,
    PutBucketPolicy,
    DeleteBucketPolicy,
    GetLifecycleConfiguration,
    PutLifecycleConfiguration,
    GetBucketNotification,
    PutBucketNotification,
    GetBucketWebsite,
    PutBucketWebsite,
    DeleteBucketWebsite,
    GetBucketCORS,
    PutBucketCORS,
    GetBucketTagging,
    PutBucketTagging,
    GetBucketPublicAccessBlock,
    PutBucketPublicAccessBlock,
    GetBucketOwnershipControls,
    PutBucketOwnershipControls,
    GetEncryptionConfiguration,
    PutEncryptionConfiguration,
    GetObject,
    GetObjectVersion,
    GetObjectAttributes,
    GetObjectVersionAttributes,
    PutObject,
    DeleteObject,
    DeleteObjectVersion,
    GetObjectAcl,
    GetObjectVersionAcl,
    PutObjectAcl,
    PutObjectVersionAcl,
    GetObjectTagging,
    GetObjectVersionTagging,
    PutObjectTagging,
    PutObjectVersionTagging,
    DeleteObjectTagging,
    DeleteObjectVersionTagging,
    GetObjectRetention,
    PutObjectRetention,
    GetObjectLegalHold,
    PutObjectLegalHold,
    BypassGovernanceRetention,
    AbortMultipartUpload,
    ListMultipartUploadParts,
}

impl Action {
    /// The action of this name, with or without `s3:`, in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|action| {
            let full = action.name();
            full.eq_ignore_ascii_case(name) || full["s3:".len()..].eq_ignore_ascii_case(name)
        })
    }

    /// The action that a request needs instead if it names a version.
    #[must_use]
    pub fn for_version(self, version: Option<&str>) -> Self {
        if version.is_none_or(str::is_empty) {
            return self;
        }
        match self {
            Self::GetObject => Self::GetObjectVersion,
            Self::GetObjectAttributes => Self::GetObjectVersionAttributes,
            Self::DeleteObject => Self::DeleteObjectVersion,
            Self::GetObjectAcl => Self::GetObjectVersionAcl,
            Self::PutObjectAcl => Self::PutObjectVersionAcl,
            Self::GetObjectTagging => Self::GetObjectVersionTagging,
            Self::PutObjectTagging => Self::PutObjectVersionTagging,
            Self::DeleteObjectTagging => Self::DeleteObjectVersionTagging,
            other => other,
        }
    }

    /// Whether it returns the data of an object.
    pub fn reads_data(self) -> bool {
        matches!(self, Self::GetObject | Self::GetObjectVersion)
    }

    /// Whether it is permitted to the initiator of a multipart upload.
    pub fn is_for_initiator(self) -> bool {
        matches!(self, Self::AbortMultipartUpload | Self::ListMultipartUploadParts)
    }

    /// Whether the bucket policy cannot deny it to the bucket owner, who could otherwise never repair that policy.
    pub fn manages_policy(self) -> bool {
        matches!(self, Self::GetBucketPolicy | Self::PutBucketPolicy | Self::DeleteBucketPolicy)
    }

    /// Whether anonymous requests are denied it whatever the policy allows: it shows or changes who has access, or lifts a lock.
    pub(crate) fn needs_signature(self) -> bool {
        self.manages_policy()
            || matches!(
                self,
                Self::GetBucketPolicyStatus
                    | Self::GetBucketPublicAccessBlock
                    | Self::PutBucketPublicAccessBlock
                    | Self::GetBucketOwnershipControls
                    | Self::PutBucketOwnershipControls
                    | Self::BypassGovernanceRetention
            )
    }

    /// The permission in a bucket's ACL that grants it. `WRITE` does not grant `DeleteObjectVersion`: versions guard against
    /// those who may write.
    pub(crate) fn bucket_permission(self) -> Option<Permission> {
        match self {
            Self::ListBucket
            | Self::ListBucketVersions
            | Self::ListBucketMultipartUploads
            | Self::GetBucketLocation => Some(Permission::Read),
            Self::PutObject | Self::DeleteObject => Some(Permission::Write),
            Self::GetBucketAcl => Some(Permission::ReadAcp),
            Self::PutBucketAcl => Some(Permission::WriteAcp),
            _ => None,
        }
    }

    /// The permission in an object's ACL that grants it.
    pub fn object_permission(self) -> Option<Permission> {
        match self {
            Self::GetObject
            | Self::GetObjectVersion
            | Self::GetObjectAttributes
            | Self::GetObjectVersionAttributes => Some(Permission::Read),
            Self::GetObjectAcl | Self::GetObjectVersionAcl => Some(Permission::ReadAcp),
            Self::PutObjectAcl | Self::PutObjectVersionAcl => Some(Permission::WriteAcp),
            _ => None,
        }
    }
}

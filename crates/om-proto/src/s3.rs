//! The bucket and key properties in which the Ozone Manager and the S3 gateway store S3 state.
//!
//! Java Ozone stores them like any other metadata. The names of user-defined properties are
//! lowercase.

/// The bucket property that holds the S3 versioning state. It is absent if versioning was never
/// enabled.
pub const VERSIONING: &str = "s3.versioning";
/// The value of [`VERSIONING`] for enabled versioning.
pub const VERSIONS_ON: &str = "Enabled";
/// The value of [`VERSIONING`] for suspended versioning: writes replace the version `null`, and
/// older versions are kept.
pub const VERSIONS_SUSPENDED: &str = "Suspended";

/// The key property that holds the version id, as 16 hexadecimal digits. A key without it is the
/// version `null`.
pub const VERSION_ID: &str = "Version-Id";
/// The version id of keys that were written while versioning was not enabled.
pub const NULL_VERSION: &str = "null";
/// The key property that holds the position of a version `null` among the other versions of its
/// key.
pub const VERSION_POSITION: &str = "Version-Place";
/// The key property that identifies a delete marker.
pub const DELETE_MARKER: &str = "Delete-Marker";
/// The key property that preserves the commit time when the modification time is changed, in
/// milliseconds since 1970.
pub const COMMIT_TIME: &str = "Commit-Time";
/// The property of a multipart upload that names its initiator, if another user will own the
/// object.
pub const INITIATOR: &str = "s3.Initiator";
/// The key property in which `ozone import` records what the object is a copy of.
pub const COPY_OF: &str = "s3.Copy-Of";
/// The property of a part that was copied from the key that its upload replaces: the generation of that key.
pub const SOURCE_GENERATION: &str = "s3.Source-Generation";

/// The bucket property that holds the default server-side encryption. An empty value means none.
pub const ENCRYPTION: &str = "s3.encryption";

/// The bucket property that enables Object Lock. See [`crate::object_lock::Configuration`].
pub const OBJECT_LOCK: &str = "s3.object-lock";
/// The key property that holds a version's retention mode: `GOVERNANCE` or `COMPLIANCE`.
pub const LOCK_MODE: &str = "Lock-Mode";
/// The key property that holds a version's retain-until date, in milliseconds since 1970.
pub const LOCK_UNTIL: &str = "Lock-Until";
/// The key property that holds a version's legal hold. While it is `ON`, the version cannot be
/// deleted.
pub const LEGAL_HOLD: &str = "Legal-Hold";
/// The retention mode that a user with permission can bypass.
pub const GOVERNANCE: &str = "GOVERNANCE";
/// The retention mode that no user can bypass.
pub const COMPLIANCE: &str = "COMPLIANCE";

/// The name prefix of the checksum properties of objects and parts, and of the corresponding S3
/// headers.
pub const CHECKSUM: &str = "x-amz-checksum-";

/// When an object was committed, which is what lifecycle rules count from. `recorded` is its [`COMMIT_TIME`].
pub fn commit_time(recorded: Option<&str>, creation_time: u64, modification_time: u64) -> u64 {
    recorded.and_then(|time| time.parse().ok()).unwrap_or(creation_time.max(modification_time))
}

/// A kind of object property, which an overwrite or copy either keeps or drops.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Property {
    /// The field `ownerName` of the key.
    Owner,
    /// The Ozone ACL, in the key's field `acls`.
    OzoneAcl,
    /// The S3 ACL, in the key's metadata.
    S3Acl,
    /// The object tags, in the key's field `tags`.
    Tags,
    /// The retention and legal hold, in the key's metadata.
    Lock,
    /// The ETag and checksums, in the key's metadata.
    Checksums,
    /// The sizes and checksums of the parts, in the key's metadata.
    Parts,
    /// The parameters of server-side encryption, in the key's metadata.
    Encryption,
    /// The key's field `creationTime`.
    CreationTime,
}

impl Property {
    /// Whether `ozone sh key cp` gives this property to the copy.
    pub fn is_copied(self) -> bool {
        matches!(self, Self::Tags | Self::Checksums | Self::Parts | Self::Encryption)
    }

    /// The property that an entry of a key's metadata belongs to.
    pub fn of_metadata(name: &str) -> Option<Self> {
        let begins = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
        match name {
            "Canned-ACL" => Some(Self::S3Acl),
            LOCK_MODE | LOCK_UNTIL | LEGAL_HOLD => Some(Self::Lock),
            _ if begins(&["x-amz-checksum-parts", "x-amz-checksum-Part-"]) => Some(Self::Parts),
            _ if name == crate::object::ETAG || name.starts_with(CHECKSUM) => Some(Self::Checksums),
            _ if begins(&["Server-Side-Encryption", "Encryption-", "Customer-Key-"]) => {
                Some(Self::Encryption)
            }
            _ => None,
        }
    }
}

/// Whether an entry of a bucket's or key's metadata holds state of S3, and none of the user's metadata.
pub fn is_gateway_property(name: &str) -> bool {
    name.starts_with("s3.")
        || [VERSION_ID, VERSION_POSITION, DELETE_MARKER, COMMIT_TIME].contains(&name)
        || Property::of_metadata(name).is_some()
}

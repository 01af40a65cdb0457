//! Properties of buckets and keys by which Ozone Manager and S3 gateway understand each other.
//!
//! Java Ozone keeps them as any other. Properties that users give are in small letters.

/// Of a bucket: whether it keeps versions of its keys.
pub const VERSIONING: &str = "s3.versioning";
/// Its values; a bucket without it never kept any.
pub const VERSIONS_ON: &str = "Enabled";
/// New versions replace each other, and the older ones stay.
pub const VERSIONS_SUSPENDED: &str = "Suspended";

/// Of a key: which version it is, in 16 hexadecimal digits. One without it is the version `null`.
pub const VERSION_ID: &str = "Version-Id";
/// The version that keys have where none are kept.
pub const NULL_VERSION: &str = "null";
/// Of a version `null` in a bucket that kept others before: its place among them.
pub const VERSION_POSITION: &str = "Version-Place";
/// Of a mark that says when a key was deleted.
pub const DELETE_MARKER: &str = "Delete-Marker";
/// Of a key whose modification time was set: when it was committed, in milliseconds since 1970.
pub const COMMIT_TIME: &str = "Commit-Time";
/// Of a multipart upload: the user who initiated it, if another one will own the object.
pub const INITIATOR: &str = "s3.Initiator";

/// Of a bucket: its versions can be locked. See [`crate::object_lock::Configuration`].
pub const OBJECT_LOCK: &str = "s3.object-lock";
/// Of a version: `GOVERNANCE` or `COMPLIANCE`.
pub const LOCK_MODE: &str = "Lock-Mode";
/// Until when that holds, in milliseconds since 1970.
pub const LOCK_UNTIL: &str = "Lock-Until";
/// `ON` as long as nobody may delete the version.
pub const LEGAL_HOLD: &str = "Legal-Hold";
/// The mode that an administrator can end.
pub const GOVERNANCE: &str = "GOVERNANCE";
/// The mode that nobody can end.
pub const COMPLIANCE: &str = "COMPLIANCE";

/// What begins the names of checksums of objects and parts, as of the headers that tell them.
pub const CHECKSUM: &str = "x-amz-checksum-";

/// When an object was committed, which is what lifecycle rules count from. `recorded` is its [`COMMIT_TIME`].
pub fn commit_time(recorded: Option<&str>, creation_time: u64, modification_time: u64) -> u64 {
    recorded.and_then(|time| time.parse().ok()).unwrap_or(creation_time.max(modification_time))
}

/// What an object has beside its data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Property {
    /// The field `ownerName` of the key.
    Owner,
    /// Its field `acls`.
    OzoneAcl,
    /// The S3 ACL, in its metadata.
    S3Acl,
    /// Its field `tags`.
    Tags,
    /// Retention and legal hold, in its metadata.
    Lock,
    /// ETag and checksums, in its metadata.
    Checksums,
    /// Sizes and checksums of the parts, in its metadata.
    Parts,
    /// What decryption needs, in its metadata.
    Encryption,
    /// Its field `creationTime`.
    CreationTime,
}

impl Property {
    /// Whether `ozone sh key cp` keeps it.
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

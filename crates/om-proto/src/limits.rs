//! Size limits for names, ACLs, metadata and tags. The Ozone Manager rejects requests that exceed
//! them, and a client may check them before sending.
//!
//! Java Ozone has no such limits. Longer names that it has stored can still be read, renamed and
//! deleted.

/// The longest full name of a key, file or directory, in bytes.
pub const KEY_NAME_BYTES_MAX: usize = 64 << 10;
/// The longest bucket name in bytes where names need not follow S3. Otherwise bucket and volume
/// names have at most 63 characters.
pub const BUCKET_NAME_BYTES_MAX: usize = 1 << 10;
/// The longest name of an owner, or of a user or group in an ACL, in bytes.
pub const USER_NAME_BYTES_MAX: usize = 1 << 10;
/// The most ACL entries of a volume, bucket, key, directory or prefix.
pub const ACL_ENTRIES_MAX: usize = 4 << 10;
/// The size limit in bytes for the names and values in the metadata of a bucket or key.
pub const METADATA_BYTES_MAX: usize = 64 << 10;
/// The size limit in bytes for a bucket's S3 configuration (lifecycle rules, policy, CORS and so
/// on), which is counted separately from its metadata.
pub const BUCKET_CONFIGURATION_BYTES_MAX: usize = 4 << 20;
/// The size limit in bytes for a key's S3 properties (ACL, part checksums and so on), which are
/// counted separately from its metadata.
pub const OBJECT_PROPERTIES_BYTES_MAX: usize = 2 << 20;
/// The size limit in bytes for the names and values of a key's tags.
pub const TAG_BYTES_MAX: usize = 64 << 10;
/// Highest number of a part of a multipart upload.
pub const PART_NUMBER_MAX: u32 = 10_000;

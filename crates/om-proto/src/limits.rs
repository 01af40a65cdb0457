//! What names and lists may be at most. The Ozone Manager refuses more, and a client may do so before it asks.
//!
//! Java sets no such limits: its rows may have longer names, which are read, renamed and deleted as others.

/// Full name of a key, file or folder, in bytes.
pub const KEY_NAME_BYTES_MAX: usize = 64 << 10;
/// Name of a bucket where names need not follow S3, in bytes; others have 63 characters at most, as volumes.
pub const BUCKET_NAME_BYTES_MAX: usize = 1 << 10;
/// Name of an owner, or of a user or group in an ACL, in bytes.
pub const USER_NAME_BYTES_MAX: usize = 1 << 10;
/// ACL entries of a volume, bucket, key, folder or prefix.
pub const ACL_ENTRIES_MAX: usize = 4 << 10;
/// Names and values of the metadata of a bucket or key, in bytes.
pub const METADATA_BYTES_MAX: usize = 64 << 10;
/// The S3 configuration of a bucket (lifecycle rules, policy, CORS and so on), beside its metadata, in bytes.
pub const BUCKET_CONFIGURATION_BYTES_MAX: usize = 4 << 20;
/// The S3 properties of a key (ACL, checksums of its parts and so on), beside its metadata, in bytes.
pub const OBJECT_PROPERTIES_BYTES_MAX: usize = 2 << 20;
/// Names and values of the tags of a key, in bytes.
pub const TAG_BYTES_MAX: usize = 64 << 10;
/// Highest number of a part of a multipart upload.
pub const PART_NUMBER_MAX: u32 = 10_000;

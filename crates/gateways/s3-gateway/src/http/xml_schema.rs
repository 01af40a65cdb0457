//! The XML documents of requests, as the S3 API defines them.
//!
//! A shape says which elements and values may appear. `s3s` checks which are required and which may repeat.

use Shape::{Boolean, Elements, Integer, OneOf, Text, Unsupported};

/// The content that the schema allows in an XML element.
#[derive(Clone, Copy, Debug)]
pub enum Shape {
    Text,
    Integer,
    Boolean,
    OneOf(&'static [&'static str]),
    Elements(&'static [(&'static str, Shape)]),
    /// The API has the element, and the gateway does not implement it.
    Unsupported,
}

pub const OBJECT_OWNERSHIPS: &[&str] =
    &["BucketOwnerPreferred", "ObjectWriter", "BucketOwnerEnforced"];
pub const LOCK_MODES: &[&str] = &["GOVERNANCE", "COMPLIANCE"];
pub const LEGAL_HOLD_STATES: &[&str] = &["ON", "OFF"];

const TAG: Shape = Elements(&[("Key", Text), ("Value", Text)]);
const TAGS: Shape = Elements(&[("Tag", TAG)]);
pub const TAGGING: Shape = Elements(&[("TagSet", TAGS)]);

pub const CREATE_BUCKET: Shape = Elements(&[
    ("LocationConstraint", Text),
    ("Tags", TAGS),
    ("Location", Unsupported),
    ("Bucket", Unsupported),
]);

const OBJECT_IDENTIFIER: Shape = Elements(&[
    ("Key", Text),
    ("VersionId", Text),
    ("ETag", Text),
    ("LastModifiedTime", Text),
    ("Size", Integer),
]);
pub const DELETE: Shape = Elements(&[("Object", OBJECT_IDENTIFIER), ("Quiet", Boolean)]);

const COMPLETED_PART: Shape = Elements(&[
    ("PartNumber", Integer),
    ("ETag", Text),
    ("ChecksumCRC32", Text),
    ("ChecksumCRC32C", Text),
    ("ChecksumCRC64NVME", Text),
    ("ChecksumSHA1", Text),
    ("ChecksumSHA256", Text),
    ("ChecksumSHA512", Text),
    ("ChecksumMD5", Text),
    ("ChecksumXXHASH64", Text),
    ("ChecksumXXHASH3", Text),
    ("ChecksumXXHASH128", Text),
]);
pub const COMPLETE_MULTIPART_UPLOAD: Shape = Elements(&[("Part", COMPLETED_PART)]);

const GRANTEE: Shape =
    Elements(&[("ID", Text), ("DisplayName", Text), ("EmailAddress", Text), ("URI", Text)]);
const GRANT: Shape = Elements(&[
    ("Grantee", GRANTEE),
    ("Permission", OneOf(&["FULL_CONTROL", "WRITE", "WRITE_ACP", "READ", "READ_ACP"])),
]);
pub const ACCESS_CONTROL_POLICY: Shape = Elements(&[
    ("Owner", Elements(&[("ID", Text), ("DisplayName", Text)])),
    ("AccessControlList", Elements(&[("Grant", GRANT)])),
]);

const CORS_RULE: Shape = Elements(&[
    ("ID", Text),
    ("AllowedHeader", Text),
    ("AllowedMethod", Text),
    ("AllowedOrigin", Text),
    ("ExposeHeader", Text),
    ("MaxAgeSeconds", Integer),
]);
pub const CORS: Shape = Elements(&[("CORSRule", CORS_RULE)]);

const DEFAULT_ENCRYPTION: Shape = Elements(&[
    ("SSEAlgorithm", OneOf(&["AES256", "aws:kms", "aws:kms:dsse", "aws:fsx", "aws:backup"])),
    ("KMSMasterKeyID", Text),
]);
const ENCRYPTION_RULE: Shape = Elements(&[
    ("ApplyServerSideEncryptionByDefault", DEFAULT_ENCRYPTION),
    ("BucketKeyEnabled", Boolean),
    ("BlockedEncryptionTypes", Unsupported),
]);
pub const ENCRYPTION: Shape = Elements(&[("Rule", ENCRYPTION_RULE)]);

const LIFECYCLE_AND: Shape = Elements(&[
    ("Prefix", Text),
    ("Tag", TAG),
    ("ObjectSizeGreaterThan", Integer),
    ("ObjectSizeLessThan", Integer),
]);
const LIFECYCLE_FILTER: Shape = Elements(&[
    ("Prefix", Text),
    ("Tag", TAG),
    ("ObjectSizeGreaterThan", Integer),
    ("ObjectSizeLessThan", Integer),
    ("And", LIFECYCLE_AND),
]);
const EXPIRATION: Shape =
    Elements(&[("Date", Text), ("Days", Integer), ("ExpiredObjectDeleteMarker", Boolean)]);
const NONCURRENT_EXPIRATION: Shape =
    Elements(&[("NoncurrentDays", Integer), ("NewerNoncurrentVersions", Integer)]);
const NONCURRENT_TRANSITION: Shape = Elements(&[
    ("NoncurrentDays", Integer),
    ("NewerNoncurrentVersions", Integer),
    ("StorageClass", Text),
]);
const LIFECYCLE_RULE: Shape = Elements(&[
    ("ID", Text),
    ("Status", OneOf(&["Enabled", "Disabled"])),
    ("Prefix", Text),
    ("Filter", LIFECYCLE_FILTER),
    ("Expiration", EXPIRATION),
    ("NoncurrentVersionExpiration", NONCURRENT_EXPIRATION),
    ("AbortIncompleteMultipartUpload", Elements(&[("DaysAfterInitiation", Integer)])),
    ("Transition", Elements(&[("Date", Text), ("Days", Integer), ("StorageClass", Text)])),
    ("NoncurrentVersionTransition", NONCURRENT_TRANSITION),
]);
pub const LIFECYCLE: Shape = Elements(&[("Rule", LIFECYCLE_RULE)]);

const FILTER_RULE: Shape = Elements(&[
    // AWS returns these names capitalized, and clients send back what they received.
    ("Name", OneOf(&["prefix", "suffix", "Prefix", "Suffix"])),
    ("Value", Text),
]);
const QUEUE_CONFIGURATION: Shape = Elements(&[
    ("Id", Text),
    ("Queue", Text),
    ("Event", Text),
    ("Filter", Elements(&[("S3Key", Elements(&[("FilterRule", FILTER_RULE)]))])),
]);
pub const NOTIFICATION: Shape = Elements(&[
    ("QueueConfiguration", QUEUE_CONFIGURATION),
    ("TopicConfiguration", Unsupported),
    ("CloudFunctionConfiguration", Unsupported),
    ("EventBridgeConfiguration", Unsupported),
]);

pub const OWNERSHIP_CONTROLS: Shape =
    Elements(&[("Rule", Elements(&[("ObjectOwnership", OneOf(OBJECT_OWNERSHIPS))]))]);

pub const VERSIONING: Shape = Elements(&[
    ("Status", OneOf(&["Enabled", "Suspended"])),
    ("MfaDelete", OneOf(&["Enabled", "Disabled"])),
]);

const PROTOCOL: Shape = OneOf(&["http", "https"]);
const REDIRECT: Shape = Elements(&[
    ("HostName", Text),
    ("HttpRedirectCode", Text),
    ("Protocol", PROTOCOL),
    ("ReplaceKeyPrefixWith", Text),
    ("ReplaceKeyWith", Text),
]);
const ROUTING_RULE: Shape = Elements(&[
    ("Condition", Elements(&[("HttpErrorCodeReturnedEquals", Text), ("KeyPrefixEquals", Text)])),
    ("Redirect", REDIRECT),
]);
pub const WEBSITE: Shape = Elements(&[
    ("IndexDocument", Elements(&[("Suffix", Text)])),
    ("ErrorDocument", Elements(&[("Key", Text)])),
    ("RedirectAllRequestsTo", Elements(&[("HostName", Text), ("Protocol", PROTOCOL)])),
    ("RoutingRules", Elements(&[("RoutingRule", ROUTING_RULE)])),
]);

pub const PUBLIC_ACCESS_BLOCK: Shape = Elements(&[
    ("BlockPublicAcls", Boolean),
    ("IgnorePublicAcls", Boolean),
    ("BlockPublicPolicy", Boolean),
    ("RestrictPublicBuckets", Boolean),
]);

const DEFAULT_RETENTION: Shape = Elements(&[
    ("Mode", OneOf(LOCK_MODES)),
    ("Days", Integer),
    ("Years", Integer),
    ("DefaultEventHold", Unsupported),
]);
pub const OBJECT_LOCK: Shape = Elements(&[
    ("ObjectLockEnabled", OneOf(&["Enabled"])),
    ("Rule", Elements(&[("DefaultRetention", DEFAULT_RETENTION)])),
]);
pub const RETENTION: Shape = Elements(&[
    ("Mode", OneOf(LOCK_MODES)),
    ("RetainUntilDate", Text),
    ("EventHold", Unsupported),
    ("EventHoldDuration", Unsupported),
]);
pub const LEGAL_HOLD: Shape = Elements(&[("Status", OneOf(LEGAL_HOLD_STATES))]);

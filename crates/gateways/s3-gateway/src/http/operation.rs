//! The S3 operations that the gateway serves, and the routing of a request to one of them.

use http::Method;
use s3s::path::S3Path;

use crate::http::xml_schema::{self as schema, Shape};

/// The kind of resource that the path of a request names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    Service,
    Bucket,
    Object,
}

impl From<&S3Path> for Target {
    fn from(path: &S3Path) -> Self {
        match path {
            S3Path::Root => Self::Service,
            S3Path::Bucket { .. } => Self::Bucket,
            S3Path::Object { .. } => Self::Object,
        }
    }
}

/// The kind of body that an operation's request has.
#[derive(Clone, Copy)]
pub enum Payload {
    None,
    /// Object data, which the handler streams and verifies.
    Data,
    Json,
    Xml(Shape),
}

struct Route {
    operation: Operation,
    name: &'static str,
    method: &'static str,
    target: Target,
    /// The query parameter that selects the operation; empty for the default of method and target.
    selector: &'static str,
}

macro_rules! operations {
    ($($variant:ident $name:ident $method:ident $target:ident $selector:literal;)*) => {
        /// An operation of the S3 API that the gateway serves.
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
        pub enum Operation {
            $($variant),*
        }

        impl Operation {
            pub const ALL: &[Self] = &[$(Self::$variant),*];
        }

        /// The route of each operation, indexed by the operation's discriminant.
        static ROUTES: &[Route] = &[$(Route {
            operation: Operation::$variant,
            name: stringify!($name),
            method: stringify!($method),
            target: Target::$target,
            selector: $selector,
        }),*];
    };
}

operations! {
    ListBuckets list_buckets GET Service "";
    CreateBucket create_bucket PUT Bucket "";
    HeadBucket head_bucket HEAD Bucket "";
    DeleteBucket delete_bucket DELETE Bucket "";
    GetBucketLocation get_bucket_location GET Bucket "location";
    GetBucketVersioning get_bucket_versioning GET Bucket "versioning";
    PutBucketVersioning put_bucket_versioning PUT Bucket "versioning";
    ListObjectVersions list_object_versions GET Bucket "versions";
    PutObjectLockConfiguration put_object_lock_configuration PUT Bucket "object-lock";
    GetObjectLockConfiguration get_object_lock_configuration GET Bucket "object-lock";
    PutObjectRetention put_object_retention PUT Object "retention";
    GetObjectRetention get_object_retention GET Object "retention";
    PutObjectLegalHold put_object_legal_hold PUT Object "legal-hold";
    GetObjectLegalHold get_object_legal_hold GET Object "legal-hold";
    PutBucketPolicy put_bucket_policy PUT Bucket "policy";
    GetBucketPolicy get_bucket_policy GET Bucket "policy";
    GetBucketPolicyStatus get_bucket_policy_status GET Bucket "policyStatus";
    DeleteBucketPolicy delete_bucket_policy DELETE Bucket "policy";
    PutBucketLifecycleConfiguration put_bucket_lifecycle_configuration PUT Bucket "lifecycle";
    GetBucketLifecycleConfiguration get_bucket_lifecycle_configuration GET Bucket "lifecycle";
    DeleteBucketLifecycle delete_bucket_lifecycle DELETE Bucket "lifecycle";
    PutBucketNotificationConfiguration put_bucket_notification_configuration PUT Bucket "notification";
    GetBucketNotificationConfiguration get_bucket_notification_configuration GET Bucket "notification";
    PutBucketWebsite put_bucket_website PUT Bucket "website";
    GetBucketWebsite get_bucket_website GET Bucket "website";
    DeleteBucketWebsite delete_bucket_website DELETE Bucket "website";
    PutBucketCors put_bucket_cors PUT Bucket "cors";
    GetBucketCors get_bucket_cors GET Bucket "cors";
    DeleteBucketCors delete_bucket_cors DELETE Bucket "cors";
    PutBucketTagging put_bucket_tagging PUT Bucket "tagging";
    GetBucketTagging get_bucket_tagging GET Bucket "tagging";
    DeleteBucketTagging delete_bucket_tagging DELETE Bucket "tagging";
    PutPublicAccessBlock put_public_access_block PUT Bucket "publicAccessBlock";
    GetPublicAccessBlock get_public_access_block GET Bucket "publicAccessBlock";
    DeletePublicAccessBlock delete_public_access_block DELETE Bucket "publicAccessBlock";
    PutBucketOwnershipControls put_bucket_ownership_controls PUT Bucket "ownershipControls";
    GetBucketOwnershipControls get_bucket_ownership_controls GET Bucket "ownershipControls";
    DeleteBucketOwnershipControls delete_bucket_ownership_controls DELETE Bucket "ownershipControls";
    PutBucketEncryption put_bucket_encryption PUT Bucket "encryption";
    GetBucketEncryption get_bucket_encryption GET Bucket "encryption";
    DeleteBucketEncryption delete_bucket_encryption DELETE Bucket "encryption";
    PutBucketAcl put_bucket_acl PUT Bucket "acl";
    GetBucketAcl get_bucket_acl GET Bucket "acl";
    ListObjects list_objects GET Bucket "";
    ListObjectsV2 list_objects_v2 GET Bucket "list-type";
    PutObject put_object PUT Object "";
    GetObject get_object GET Object "";
    HeadObject head_object HEAD Object "";
    DeleteObject delete_object DELETE Object "";
    DeleteObjects delete_objects POST Bucket "delete";
    CopyObject copy_object PUT Object "";
    GetObjectAttributes get_object_attributes GET Object "attributes";
    PutObjectAcl put_object_acl PUT Object "acl";
    GetObjectAcl get_object_acl GET Object "acl";
    GetObjectTagging get_object_tagging GET Object "tagging";
    PutObjectTagging put_object_tagging PUT Object "tagging";
    DeleteObjectTagging delete_object_tagging DELETE Object "tagging";
    CreateMultipartUpload create_multipart_upload POST Object "uploads";
    UploadPart upload_part PUT Object "uploadId";
    UploadPartCopy upload_part_copy PUT Object "uploadId";
    CompleteMultipartUpload complete_multipart_upload POST Object "uploadId";
    AbortMultipartUpload abort_multipart_upload DELETE Object "uploadId";
    ListParts list_parts GET Object "uploadId";
    ListMultipartUploads list_multipart_uploads GET Bucket "uploads";
}

/// Sub-resources of the S3 API that no served operation selects.
const UNSERVED_SUBRESOURCES: [&str; 23] = [
    "abac",
    "accelerate",
    "analytics",
    "annotation",
    "default-storage-class",
    "events",
    "intelligent-tiering",
    "inventory",
    "logging",
    "metadataAnnotationTable",
    "metadataConfiguration",
    "metadataInventoryTable",
    "metadataJournalTable",
    "metadataTable",
    "metrics",
    "part",
    "renameObject",
    "replication",
    "requestPayment",
    "restore",
    "select",
    "session",
    "torrent",
];

/// Whether a query parameter selects an operation of the S3 API, in any letter case.
pub fn is_subresource(name: &str) -> bool {
    let served = ROUTES.iter().map(|route| route.selector).filter(|known| !known.is_empty());
    served.chain(UNSERVED_SUBRESOURCES).any(|known| known.eq_ignore_ascii_case(name))
}

/// Whether the gateway serves every S3 operation that this query parameter selects. `encryption` is
/// excluded because `UpdateObjectEncryption` is not served.
pub fn is_served_subresource(name: &str) -> bool {
    !matches!(name, "" | "encryption") && ROUTES.iter().any(|route| route.selector == name)
}

impl Operation {
    /// Returns the operation that a request selects, if the gateway serves it. `has` checks whether
    /// the query has a parameter.
    pub fn select(
        method: &Method,
        target: Target,
        has: impl Fn(&str) -> bool,
        has_copy_source: bool,
    ) -> Option<Self> {
        let routes =
            || ROUTES.iter().filter(|route| route.target == target && *method == route.method);
        let selected = routes().find(|route| !route.selector.is_empty() && has(route.selector));
        let route = selected.or_else(|| routes().find(|route| route.selector.is_empty()))?;
        Some(match route.operation {
            Self::PutObject if has_copy_source => Self::CopyObject,
            Self::UploadPart if has_copy_source => Self::UploadPartCopy,
            operation => operation,
        })
    }

    fn route(self) -> &'static Route {
        &ROUTES[self as usize]
    }

    /// The operation's name in snake case, such as `get_object`.
    pub fn name(self) -> &'static str {
        self.route().name
    }

    /// Whether the operation changes nothing.
    pub fn is_read(self) -> bool {
        matches!(self.route().method, "GET" | "HEAD")
    }

    /// Whether the operation copies from `x-amz-copy-source`.
    pub fn is_copy(self) -> bool {
        matches!(self, Self::CopyObject | Self::UploadPartCopy)
    }

    /// Whether the XML response of the operation can contain checksums.
    pub fn returns_checksums(self) -> bool {
        self.is_copy()
            || matches!(
                self,
                Self::CompleteMultipartUpload | Self::GetObjectAttributes | Self::ListParts
            )
    }

    /// The query parameters that the API defines for the operation.
    pub fn parameters(self) -> impl Iterator<Item = &'static str> {
        let others: &[&str] = match self {
            Self::ListBuckets => &["max-buckets", "continuation-token", "prefix", "bucket-region"],
            Self::ListObjects => &["delimiter", "encoding-type", "prefix", "max-keys", "marker"],
            Self::ListObjectsV2 => &[
                "delimiter",
                "encoding-type",
                "prefix",
                "max-keys",
                "continuation-token",
                "fetch-owner",
                "start-after",
            ],
            Self::ListObjectVersions => &[
                "delimiter",
                "encoding-type",
                "prefix",
                "max-keys",
                "key-marker",
                "version-id-marker",
            ],
            Self::ListMultipartUploads => &[
                "delimiter",
                "encoding-type",
                "prefix",
                "max-uploads",
                "key-marker",
                "upload-id-marker",
            ],
            Self::ListParts => &["max-parts", "part-number-marker"],
            Self::UploadPart | Self::UploadPartCopy => &["partNumber"],
            Self::GetObject | Self::HeadObject => &[
                "versionId",
                "partNumber",
                "response-cache-control",
                "response-content-disposition",
                "response-content-encoding",
                "response-content-language",
                "response-content-type",
                "response-expires",
            ],
            Self::DeleteObject
            | Self::GetObjectAttributes
            | Self::GetObjectAcl
            | Self::PutObjectAcl
            | Self::GetObjectTagging
            | Self::PutObjectTagging
            | Self::DeleteObjectTagging
            | Self::GetObjectRetention
            | Self::PutObjectRetention
            | Self::GetObjectLegalHold
            | Self::PutObjectLegalHold => &["versionId"],
            _ => &[],
        };
        let selector = Some(self.route().selector).filter(|name| !name.is_empty());
        others.iter().copied().chain(selector)
    }

    /// The kind of request body that the operation takes, with its schema if it is XML.
    pub fn payload(self) -> Payload {
        Payload::Xml(match self {
            Self::PutObject | Self::UploadPart => return Payload::Data,
            Self::PutBucketPolicy => return Payload::Json,
            Self::CreateBucket => schema::CREATE_BUCKET,
            Self::DeleteObjects => schema::DELETE,
            Self::CompleteMultipartUpload => schema::COMPLETE_MULTIPART_UPLOAD,
            Self::PutBucketAcl | Self::PutObjectAcl => schema::ACCESS_CONTROL_POLICY,
            Self::PutBucketTagging | Self::PutObjectTagging => schema::TAGGING,
            Self::PutBucketCors => schema::CORS,
            Self::PutBucketEncryption => schema::ENCRYPTION,
            Self::PutBucketLifecycleConfiguration => schema::LIFECYCLE,
            Self::PutBucketNotificationConfiguration => schema::NOTIFICATION,
            Self::PutBucketOwnershipControls => schema::OWNERSHIP_CONTROLS,
            Self::PutBucketVersioning => schema::VERSIONING,
            Self::PutBucketWebsite => schema::WEBSITE,
            Self::PutPublicAccessBlock => schema::PUBLIC_ACCESS_BLOCK,
            Self::PutObjectLockConfiguration => schema::OBJECT_LOCK,
            Self::PutObjectRetention => schema::RETENTION,
            Self::PutObjectLegalHold => schema::LEGAL_HOLD,
            _ => return Payload::None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_exactly_the_supported_operations_with_their_actions() {
        let manual = include_str!("../../../../../docs/s3/operations.md");
        let (supported, others) = manual.split_once("\n## Other requests\n").unwrap();
        for &operation in Operation::ALL {
            let action = crate::authz::actions::of_operation(operation).name();
            let row = format!("\n| `{operation:?}` | `{action}` |");
            assert!(supported.contains(&row), "missing row: {row}");
            assert!(!others.contains(&format!("\n| `{operation:?}` |")), "{operation:?}");
        }
        assert_eq!(supported.matches("\n| `").count(), Operation::ALL.len());
    }

    #[test]
    fn every_operation_is_selected_by_its_own_route() {
        for &operation in Operation::ALL {
            let Route { method, target, selector, .. } = *operation.route();
            let method = method.parse().unwrap();
            let has = |name: &str| name == selector;
            let selected = Operation::select(&method, target, has, operation.is_copy());
            assert_eq!(selected, Some(operation));
        }
    }
}

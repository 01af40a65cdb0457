//! Implements the `S3` trait of `s3s` by dispatching each served operation to its handler.
//! `http/adapter.rs` rejects all other operations.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use chrono::{DateTime, FixedOffset};
use hash_lanes::{Lanes, Md5State};
use ozone_client::OzoneClient;
use ozone_daemon::audit::AuditLog;
use ozone_gateway::GuardWatch;
use s3s::dto::*;
use s3s::{S3, S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::authn::caller::Caller;
use crate::authz::cache::KnownBuckets;
use crate::http::context::RequestContext;
use crate::http::memory_budget::Budgets;
use crate::http::operation::Operation;
use crate::invocation;
use crate::metrics::Metrics;
use crate::notify::events::Events;
use crate::notify::webhooks::Webhooks;
use crate::resource::Resource;
use crate::settings::Settings;
use crate::sse::master_keys::KeyProvider;

/// Serves the S3 operations for the buckets of one volume.
#[derive(Clone)]
pub struct Service {
    client: OzoneClient,
    pub settings: Arc<Settings>,
    pub guards: GuardWatch,
    pub buckets: KnownBuckets,
    pub key_provider: Arc<KeyProvider>,
    pub audit: Option<Arc<AuditLog>>,
    pub metrics: Arc<Metrics>,
    pub webhooks: Arc<Webhooks>,
    pub budgets: Budgets,
    pub md5_lanes: Lanes<Md5State>,
}

impl Service {
    /// Creates the service for the configured S3 volume of the cluster that `client` connects to.
    pub fn new(
        client: OzoneClient,
        settings: Settings,
        guards: GuardWatch,
        key_provider: KeyProvider,
        audit: Option<Arc<AuditLog>>,
        metrics: Arc<Metrics>,
        webhooks: Webhooks,
    ) -> Self {
        let (buckets, budgets) =
            (KnownBuckets::new(&settings.volume), Budgets::new(settings.memory_bytes));
        let (settings, key_provider, webhooks) =
            (settings.into(), key_provider.into(), webhooks.into());
        let md5_lanes = Lanes::with_backlog(budgets.hash_backlog_bytes);
        Self {
            client,
            settings,
            guards,
            buckets,
            key_provider,
            audit,
            metrics,
            webhooks,
            budgets,
            md5_lanes,
        }
    }

    /// The Ozone volume that holds the buckets of this service.
    pub fn volume(&self) -> &str {
        &self.buckets.volume
    }

    /// Returns a service for the buckets of another volume, sharing all other state.
    pub fn in_volume(&self, volume: &str) -> Self {
        let mut other = self.clone();
        other.buckets.volume = volume.into();
        other
    }

    /// The Ozone client that acts with the gateway's own identity.
    pub fn own_client(&self) -> &OzoneClient {
        &self.client
    }

    /// Returns an Ozone client that acts on behalf of `caller`.
    pub fn client_of(&self, caller: &Caller) -> OzoneClient {
        let client = caller.client(&self.client);
        match &caller.writer {
            Some(writer) => client.writing_for(writer),
            None => client,
        }
    }

    /// Returns an Ozone client that acts on behalf of the request's caller, or `AccessDenied` if
    /// there is no caller. A change is one job: across a restore of the OM, it fails with a status
    /// that makes the S3 client repeat all of it.
    pub fn client<T>(&self, request: &S3Request<T>) -> S3Result<OzoneClient> {
        let context = RequestContext::of(&request.extensions);
        let caller =
            context.caller.as_ref().ok_or_else(|| S3Error::new(S3ErrorCode::AccessDenied))?;
        let client = self.client_of(caller).for_client_at(context.client_address());
        let client = Events::of(&request.extensions).observe(client);
        Ok(if request.method.is_safe() { client } else { client.for_job() })
    }
}

/// Builds the S3 `Owner` element for a user, whose name is both ID and display name.
pub fn owner(name: &str) -> Owner {
    Owner { id: Some(name.to_owned()), display_name: Some(name.to_owned()) }
}

/// Converts milliseconds since 1970 to a timestamp in whole seconds, the precision of HTTP dates.
pub fn time(milliseconds: i64) -> Timestamp {
    let seconds = u64::try_from(milliseconds / 1000).unwrap_or(0);
    Timestamp::from(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
}

/// Converts an `s3s` timestamp from a request to a `chrono` date.
pub fn date(time: &Timestamp) -> S3Result<DateTime<FixedOffset>> {
    let mut text = Vec::new();
    let written = time.format(TimestampFormat::DateTime, &mut text);
    written.map_err(|_| S3Error::new(S3ErrorCode::InvalidArgument))?;
    let text = String::from_utf8_lossy(&text);
    DateTime::parse_from_rfc3339(&text).map_err(|_| S3Error::new(S3ErrorCode::InvalidArgument))
}

/// Generates the `S3` methods, each of which authorizes the request and calls its handler. The
/// brackets list the input fields that name the resources. They come from the input that `s3s`
/// parsed, so that a request cannot be authorized for one bucket and executed on another.
macro_rules! serve {
    (@resources $input:ident) => {
        Vec::new()
    };
    (@resources $input:ident [bucket]) => {
        vec![Resource { bucket: $input.bucket.clone(), key: String::new() }]
    };
    (@resources $input:ident [bucket, key]) => {
        vec![Resource { bucket: $input.bucket.clone(), key: $input.key.clone() }]
    };
    (@resources $input:ident [bucket, keys]) => {{
        let objects = $input.delete.objects.iter();
        let resource = |key: &String| Resource { bucket: $input.bucket.clone(), key: key.clone() };
        objects.map(|object| resource(&object.key)).collect()
    }};
    ($($operation:ident: $name:ident($input:ty) -> $output:ty $([$($part:ident),*])?;)*) => {
        #[async_trait]
        impl S3 for Service {
            $(
                async fn $name(
                    &self,
                    request: S3Request<$input>,
                ) -> S3Result<S3Response<$output>> {
                    let (mut head, input) = invocation::split(request);
                    let resources = serve!(@resources input $([$($part),*])?);
                    let invocation =
                        self.before_handler(Operation::$operation, &mut head, &input, resources).await?;
                    let mut result = self.$name(head.map_input(|()| input)).await;
                    self.after_handler(invocation, result.as_mut().err()).await;
                    result
                }
            )*
        }
    };
}

serve! {
    ListBuckets: list_buckets(ListBucketsInput) -> ListBucketsOutput;
    CreateBucket: create_bucket(CreateBucketInput) -> CreateBucketOutput;
    HeadBucket: head_bucket(HeadBucketInput) -> HeadBucketOutput [bucket];
    DeleteBucket: delete_bucket(DeleteBucketInput) -> DeleteBucketOutput [bucket];
    GetBucketLocation: get_bucket_location(GetBucketLocationInput) -> GetBucketLocationOutput [bucket];
    GetBucketVersioning: get_bucket_versioning(GetBucketVersioningInput) -> GetBucketVersioningOutput [bucket];
    PutBucketVersioning: put_bucket_versioning(PutBucketVersioningInput) -> PutBucketVersioningOutput [bucket];
    ListObjectVersions: list_object_versions(ListObjectVersionsInput) -> ListObjectVersionsOutput [bucket];
    PutObjectLockConfiguration: put_object_lock_configuration(PutObjectLockConfigurationInput) -> PutObjectLockConfigurationOutput [bucket];
    GetObjectLockConfiguration: get_object_lock_configuration(GetObjectLockConfigurationInput) -> GetObjectLockConfigurationOutput [bucket];
    PutObjectRetention: put_object_retention(PutObjectRetentionInput) -> PutObjectRetentionOutput [bucket, key];
    GetObjectRetention: get_object_retention(GetObjectRetentionInput) -> GetObjectRetentionOutput [bucket, key];
    PutObjectLegalHold: put_object_legal_hold(PutObjectLegalHoldInput) -> PutObjectLegalHoldOutput [bucket, key];
    GetObjectLegalHold: get_object_legal_hold(GetObjectLegalHoldInput) -> GetObjectLegalHoldOutput [bucket, key];
    PutBucketPolicy: put_bucket_policy(PutBucketPolicyInput) -> PutBucketPolicyOutput [bucket];
    GetBucketPolicy: get_bucket_policy(GetBucketPolicyInput) -> GetBucketPolicyOutput [bucket];
    GetBucketPolicyStatus: get_bucket_policy_status(GetBucketPolicyStatusInput) -> GetBucketPolicyStatusOutput [bucket];
    DeleteBucketPolicy: delete_bucket_policy(DeleteBucketPolicyInput) -> DeleteBucketPolicyOutput [bucket];
    PutBucketLifecycleConfiguration: put_bucket_lifecycle_configuration(PutBucketLifecycleConfigurationInput) -> PutBucketLifecycleConfigurationOutput [bucket];
    GetBucketLifecycleConfiguration: get_bucket_lifecycle_configuration(GetBucketLifecycleConfigurationInput) -> GetBucketLifecycleConfigurationOutput [bucket];
    DeleteBucketLifecycle: delete_bucket_lifecycle(DeleteBucketLifecycleInput) -> DeleteBucketLifecycleOutput [bucket];
    PutBucketNotificationConfiguration: put_bucket_notification_configuration(PutBucketNotificationConfigurationInput) -> PutBucketNotificationConfigurationOutput [bucket];
    GetBucketNotificationConfiguration: get_bucket_notification_configuration(GetBucketNotificationConfigurationInput) -> GetBucketNotificationConfigurationOutput [bucket];
    PutBucketWebsite: put_bucket_website(PutBucketWebsiteInput) -> PutBucketWebsiteOutput [bucket];
    GetBucketWebsite: get_bucket_website(GetBucketWebsiteInput) -> GetBucketWebsiteOutput [bucket];
    DeleteBucketWebsite: delete_bucket_website(DeleteBucketWebsiteInput) -> DeleteBucketWebsiteOutput [bucket];
    PutBucketCors: put_bucket_cors(PutBucketCorsInput) -> PutBucketCorsOutput [bucket];
    GetBucketCors: get_bucket_cors(GetBucketCorsInput) -> GetBucketCorsOutput [bucket];
    DeleteBucketCors: delete_bucket_cors(DeleteBucketCorsInput) -> DeleteBucketCorsOutput [bucket];
    PutBucketTagging: put_bucket_tagging(PutBucketTaggingInput) -> PutBucketTaggingOutput [bucket];
    GetBucketTagging: get_bucket_tagging(GetBucketTaggingInput) -> GetBucketTaggingOutput [bucket];
    DeleteBucketTagging: delete_bucket_tagging(DeleteBucketTaggingInput) -> DeleteBucketTaggingOutput [bucket];
    PutPublicAccessBlock: put_public_access_block(PutPublicAccessBlockInput) -> PutPublicAccessBlockOutput [bucket];
    GetPublicAccessBlock: get_public_access_block(GetPublicAccessBlockInput) -> GetPublicAccessBlockOutput [bucket];
    DeletePublicAccessBlock: delete_public_access_block(DeletePublicAccessBlockInput) -> DeletePublicAccessBlockOutput [bucket];
    PutBucketOwnershipControls: put_bucket_ownership_controls(PutBucketOwnershipControlsInput) -> PutBucketOwnershipControlsOutput [bucket];
    GetBucketOwnershipControls: get_bucket_ownership_controls(GetBucketOwnershipControlsInput) -> GetBucketOwnershipControlsOutput [bucket];
    DeleteBucketOwnershipControls: delete_bucket_ownership_controls(DeleteBucketOwnershipControlsInput) -> DeleteBucketOwnershipControlsOutput [bucket];
    PutBucketEncryption: put_bucket_encryption(PutBucketEncryptionInput) -> PutBucketEncryptionOutput [bucket];
    GetBucketEncryption: get_bucket_encryption(GetBucketEncryptionInput) -> GetBucketEncryptionOutput [bucket];
    DeleteBucketEncryption: delete_bucket_encryption(DeleteBucketEncryptionInput) -> DeleteBucketEncryptionOutput [bucket];
    PutBucketAcl: put_bucket_acl(PutBucketAclInput) -> PutBucketAclOutput [bucket];
    GetBucketAcl: get_bucket_acl(GetBucketAclInput) -> GetBucketAclOutput [bucket];
    ListObjects: list_objects(ListObjectsInput) -> ListObjectsOutput [bucket];
    ListObjectsV2: list_objects_v2(ListObjectsV2Input) -> ListObjectsV2Output [bucket];
    PutObject: put_object(PutObjectInput) -> PutObjectOutput [bucket, key];
    GetObject: get_object(GetObjectInput) -> GetObjectOutput [bucket, key];
    HeadObject: head_object(HeadObjectInput) -> HeadObjectOutput [bucket, key];
    DeleteObject: delete_object(DeleteObjectInput) -> DeleteObjectOutput [bucket, key];
    DeleteObjects: delete_objects(DeleteObjectsInput) -> DeleteObjectsOutput [bucket, keys];
    CopyObject: copy_object(CopyObjectInput) -> CopyObjectOutput [bucket, key];
    GetObjectAttributes: get_object_attributes(GetObjectAttributesInput) -> GetObjectAttributesOutput [bucket, key];
    PutObjectAcl: put_object_acl(PutObjectAclInput) -> PutObjectAclOutput [bucket, key];
    GetObjectAcl: get_object_acl(GetObjectAclInput) -> GetObjectAclOutput [bucket, key];
    GetObjectTagging: get_object_tagging(GetObjectTaggingInput) -> GetObjectTaggingOutput [bucket, key];
    PutObjectTagging: put_object_tagging(PutObjectTaggingInput) -> PutObjectTaggingOutput [bucket, key];
    DeleteObjectTagging: delete_object_tagging(DeleteObjectTaggingInput) -> DeleteObjectTaggingOutput [bucket, key];
    CreateMultipartUpload: create_multipart_upload(CreateMultipartUploadInput) -> CreateMultipartUploadOutput [bucket, key];
    UploadPart: upload_part(UploadPartInput) -> UploadPartOutput [bucket, key];
    UploadPartCopy: upload_part_copy(UploadPartCopyInput) -> UploadPartCopyOutput [bucket, key];
    CompleteMultipartUpload: complete_multipart_upload(CompleteMultipartUploadInput) -> CompleteMultipartUploadOutput [bucket, key];
    AbortMultipartUpload: abort_multipart_upload(AbortMultipartUploadInput) -> AbortMultipartUploadOutput [bucket, key];
    ListParts: list_parts(ListPartsInput) -> ListPartsOutput [bucket, key];
    ListMultipartUploads: list_multipart_uploads(ListMultipartUploadsInput) -> ListMultipartUploadsOutput [bucket];
}

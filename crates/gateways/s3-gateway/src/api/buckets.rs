//! Bucket operations: `ListBuckets`, `CreateBucket`, `HeadBucket`, `DeleteBucket` and
//! `GetBucketLocation`.

use om_proto::Status;
use ozone_client::OzoneClient;
use ozone_client::bucket::NewBucket;
use ozone_client::key::upload::PartOf;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::bucket_overview::{SHARED, USAGE, is_requested};
use crate::api::configuration;
use crate::api::folders;
use crate::api::lock;
use crate::authz::acl;
use crate::authz::admission::ACL;
use crate::http::context::RequestContext;
use crate::http::errors;
use crate::service::{Service, owner, time};

/// The end of the error message with which an OM, also that of Java Ozone, reports that only
/// multipart uploads prevent the deletion of a bucket.
const ONLY_UPLOADS: &str = "incomplete multipart uploads";
/// The largest `max-buckets` value that `ListBuckets` accepts, as at AWS.
const PAGE_BUCKETS_MAX: i32 = 10_000;
/// The minimum number of buckets to request from the OM per page. The page is large because the
/// caller may own only a few of its buckets.
const SCAN_BUCKETS_MIN: usize = 1000;
/// The region of a bucket that was created without one.
const DEFAULT_REGION: &str = "us-east-1";

fn region(bucket: &ozone_client::Bucket) -> &str {
    match bucket.metadata.get(configuration::LOCATION).map(String::as_str) {
        None | Some("") => DEFAULT_REGION,
        // `EU` is the only location constraint that differs from the name of its region.
        Some("EU") => "eu-west-1",
        Some(region) => region,
    }
}

impl Service {
    pub(crate) async fn list_buckets(
        &self,
        request: S3Request<ListBucketsInput>,
    ) -> S3Result<S3Response<ListBucketsOutput>> {
        if let Some(bucket) = folders::requested(&request.uri) {
            return Box::pin(self.list_folders(&request, &bucket)).await;
        }
        let client = self.client(&request)?;
        let ListBucketsInput { prefix, max_buckets, continuation_token, bucket_region } =
            request.input.clone();
        let is_by_policies =
            self.is_account() || self.requester(RequestContext::of(&request.extensions)).is_role();
        let with_shared =
            is_by_policies || self.has_access_control() && is_requested(&request.uri, SHARED);
        let lister =
            if is_by_policies && !self.guards.uses_ranger() { self.own_client() } else { &client };
        let only_own = self.has_access_control() && !with_shared;
        if let Some(count) = max_buckets.filter(|count| !(1..=PAGE_BUCKETS_MAX).contains(count)) {
            let text = format!("max-buckets must be from 1 to {PAGE_BUCKETS_MAX}, got {count}");
            return Err(errors::invalid_argument(text));
        }
        let most = max_buckets.and_then(|most| usize::try_from(most).ok()).unwrap_or(usize::MAX);
        let requester = self.requester(RequestContext::of(&request.extensions));
        let user = requester.user.as_deref();
        let key_policy = requester.credential.principal(user).key_policy;
        let key_policy = key_policy.filter(|_| is_requested(&request.uri, SHARED));
        let is_shown = |bucket: &ozone_client::Bucket| {
            (!only_own || bucket.owner.as_deref() == Some(client.user()))
                && key_policy.is_none_or(|it| it.opens(Some(&bucket.name), user))
                && bucket_region.as_ref().is_none_or(|wanted| wanted == region(bucket))
        };
        // Fetching one bucket more than the response holds shows whether the listing is truncated.
        let limit = most.saturating_add(1).max(SCAN_BUCKETS_MIN);
        let (mut buckets, mut after) = (Vec::new(), continuation_token);
        while buckets.len() <= most {
            let (prefix, start) = (prefix.as_deref(), after.as_deref());
            let page = lister.all_buckets(self.volume(), prefix, start, limit, false).await;
            let mut page = page.map_err(errors::of)?;
            let is_last = page.len() < limit;
            after = page.last().map(|bucket| bucket.name.clone());
            if with_shared {
                page = Box::pin(self.usable_buckets(&request, page)).await?;
            }
            buckets.extend(page.into_iter().filter(is_shown));
            if is_last {
                break;
            }
        }
        let more = buckets.len() > most;
        buckets.truncate(most);
        let next = buckets.last().filter(|_| more).map(|bucket| bucket.name.clone());
        let shown = buckets.into_iter().map(|bucket| Bucket {
            creation_date: Some(time(bucket.creation_time)),
            bucket_region: Some(region(&bucket).to_owned()),
            name: Some(bucket.name),
        });
        Ok(S3Response::new(ListBucketsOutput {
            buckets: Some(shown.collect()),
            owner: Some(owner(client.user())),
            continuation_token: next,
            prefix,
        }))
    }

    pub(crate) async fn create_bucket(
        &self,
        request: S3Request<CreateBucketInput>,
    ) -> S3Result<S3Response<CreateBucketOutput>> {
        let client = self.client(&request)?;
        let bucket = &request.input.bucket;
        ozone_client::names::check_bucket(bucket)
            .map_err(|_| S3Error::new(S3ErrorCode::InvalidBucketName))?;
        let mut metadata = configuration::of_new_bucket(&request)?;
        metadata.extend(acl::of_new_bucket(&request.headers)?);
        self.access_of(&metadata)?.check_new()?;
        let has_locks = request.input.object_lock_enabled_for_bucket == Some(true);
        if has_locks {
            metadata.extend(lock::of_new_bucket());
        }
        let asked = metadata.clone();
        let new =
            NewBucket { layout: Some(self.settings.layout), metadata, ..NewBucket::default() };
        let made = client.create_bucket(self.volume(), bucket, new).await;
        if has_locks && made.is_ok() && !client.knows_versions(self.volume(), bucket).await {
            client.delete_bucket(self.volume(), bucket).await.map_err(errors::of)?;
            let text = "Object Lock requires versioning, which the Ozone Manager of this cluster does not support";
            return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
        }
        if let Err(error) = made {
            if error.status() == Some(Status::BucketAlreadyExists) {
                let found = client.bucket(self.volume(), bucket).await.map_err(errors::of)?;
                let same = |(name, value)| found.metadata.get(name) == Some(value);
                let is_same = asked.iter().all(same) && asked.get(ACL) == found.metadata.get(ACL);
                // As in AWS's us-east-1, the owner can create a bucket again with the same
                // settings.
                if (self.is_account() || found.owner.as_deref() == Some(client.user())) && is_same {
                    return Ok(S3Response::new(CreateBucketOutput {
                        location: Some(format!("/{bucket}")),
                    }));
                }
                if self.is_account() {
                    let text = "the account already has a bucket of this name, with other settings";
                    return Err(S3Error::with_message(S3ErrorCode::BucketAlreadyOwnedByYou, text));
                }
            }
            return Err(errors::of(error));
        }
        Ok(S3Response::new(CreateBucketOutput { location: Some(format!("/{bucket}")) }))
    }

    pub(crate) async fn head_bucket(
        &self,
        request: S3Request<HeadBucketInput>,
    ) -> S3Result<S3Response<HeadBucketOutput>> {
        let found = self.find_bucket(&request, &request.input.bucket).await?;
        // Earlier releases stored any text as the region, which may be invalid in a header.
        let is_name = |region: &&str| region.bytes().all(|byte| byte.is_ascii_graphic());
        let output = HeadBucketOutput {
            bucket_region: Some(region(&found)).filter(is_name).map(str::to_owned),
            access_point_alias: Some(false),
            ..HeadBucketOutput::default()
        };
        let mut response = S3Response::new(output);
        if is_requested(&request.uri, USAGE) {
            let (client, bucket) = (self.client(&request)?, &request.input.bucket);
            response.headers = Box::pin(self.usage_headers(&client, bucket)).await;
        }
        Ok(response)
    }

    pub(crate) async fn delete_bucket(
        &self,
        request: S3Request<DeleteBucketInput>,
    ) -> S3Result<S3Response<DeleteBucketOutput>> {
        let client = self.client(&request)?;
        let name = &request.input.bucket;
        let mut deleted = client.delete_bucket(self.volume(), name).await;
        if let Err(error) = &deleted
            && error.status() == Some(Status::BucketNotEmpty)
        {
            let directories = match error.to_string().ends_with(ONLY_UPLOADS) {
                true => Some(Vec::new()),
                false => Box::pin(self.leftover_directories(&client, name)).await,
            };
            if let Some(directories) = directories {
                Box::pin(self.remove_leftovers(&client, name, &directories)).await?;
                deleted = client.delete_bucket(self.volume(), name).await;
            }
        }
        self.buckets.invalidate();
        deleted.map_err(errors::of)?;
        Ok(S3Response::with_status(DeleteBucketOutput {}, http::StatusCode::NO_CONTENT))
    }

    /// Removes what S3 does not count as content, unless the deletion would be rejected anyway. The OM reports only its first objection.
    async fn remove_leftovers(
        &self,
        client: &OzoneClient,
        bucket: &str,
        directories: &[String],
    ) -> S3Result<()> {
        let snapshots = client.list_snapshots(self.volume(), bucket, "", None, 1).await;
        if !snapshots.map_err(errors::of)?.is_empty() {
            let text = format!("Bucket {bucket} can't be deleted when it has snapshots");
            return Err(S3Error::with_message(S3ErrorCode::BucketNotEmpty, text));
        }
        self.abort_all_uploads(client, bucket).await?;
        let outcomes = Box::pin(self.delete_paths(client, bucket, directories)).await;
        outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))
    }

    /// Aborts all multipart uploads of a bucket before its deletion. In S3, a bucket that holds
    /// only incomplete uploads counts as empty.
    async fn abort_all_uploads(&self, client: &OzoneClient, bucket: &str) -> S3Result<()> {
        let (mut key, mut id) = (String::new(), String::new());
        loop {
            let found = client.list_uploads(self.volume(), bucket, "", (&key, &id), 1000).await;
            let (uploads, more) = found.map_err(errors::of)?;
            for upload in &uploads {
                let part =
                    PartOf { volume: self.volume(), bucket, key: &upload.key, id: &upload.id };
                client.abort_upload(part).await.map_err(errors::of)?;
            }
            match uploads.into_iter().last().filter(|_| more) {
                Some(last) => (key, id) = (last.key, last.id),
                None => return Ok(()),
            }
        }
    }

    pub(crate) async fn get_bucket_location(
        &self,
        request: S3Request<GetBucketLocationInput>,
    ) -> S3Result<S3Response<GetBucketLocationOutput>> {
        let mut found = self.find_bucket(&request, &request.input.bucket).await?;
        let location_constraint =
            found.metadata.remove(configuration::LOCATION).map(BucketLocationConstraint::from);
        Ok(S3Response::new(GetBucketLocationOutput { location_constraint }))
    }

    pub(crate) async fn find_bucket<T>(
        &self,
        request: &S3Request<T>,
        name: &str,
    ) -> S3Result<ozone_client::Bucket> {
        let client = self.client(request)?;
        client.bucket(self.volume(), name).await.map_err(errors::of)
    }
}

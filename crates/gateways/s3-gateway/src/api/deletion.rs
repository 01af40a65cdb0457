//! DeleteObject and DeleteObjects: of objects or versions, with or without a condition.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use http::StatusCode;
use om_proto::Status;
use om_proto::s3::{NULL_VERSION, VERSIONING};
use ozone_client::{Bucket, ClientError, OzoneClient};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::object_names::has_name;
use crate::api::summary;
use crate::api::versions::check_version_id;
use crate::authn::caller::Caller;
use crate::http::conditions;
use crate::http::context::RequestContext;
use crate::http::errors;
use crate::notify::events::{self, Events};
use crate::service::Service;

/// The maximum number of entries in one `DeleteObjects` request, as at AWS.
const KEYS_MAX: usize = 1000;
/// The maximum number of single-key OM requests that one `DeleteObjects` has in flight.
pub(crate) const DELETIONS_AT_ONCE: usize = 128;

/// How the entries of a DeleteObjects were authorized, by position in the request.
#[derive(Clone, Default)]
pub(crate) struct BatchAccess {
    /// The positions of the denied entries, each with the reason for the denial.
    pub denied: BTreeMap<usize, String>,
    /// The positions of the entries that S3 access control grants. Entries that are neither granted
    /// nor denied are left to Ozone's ACLs.
    pub granted: BTreeSet<usize>,
    /// The bucket owner, as whom the granted entries are deleted when the rest of the request runs
    /// as the requester.
    pub bucket_owner: Option<Caller>,
}

/// The entries of a `DeleteObjects` request that are deleted on behalf of one user.
#[derive(Default)]
struct Entries {
    names: Vec<String>,
    conditional: Vec<(String, ETag)>,
    versions: Vec<(String, String)>,
}

/// The outcome of deleting an object by name, without a version id.
pub(crate) enum Deleted {
    /// The object did not exist.
    Nothing,
    /// The object was deleted, or did not exist.
    Object,
    /// The deletion added a delete marker with this version id.
    Marker(String),
}

impl Deleted {
    fn new(marker: Option<String>) -> Self {
        marker.map_or(Self::Object, Self::Marker)
    }

    fn record(&self, events: &Events, key: &str) {
        match self {
            Self::Nothing => {}
            Self::Object => events.changed(events::DELETE, key, None),
            Self::Marker(id) => events.changed(events::DELETE_MARKER, key, Some(id)),
        }
    }

    fn into_marker(self) -> Option<String> {
        match self {
            Self::Marker(id) => Some(id),
            Self::Nothing | Self::Object => None,
        }
    }
}

/// The response to a DeleteObjects, entry by entry.
#[derive(Default)]
struct Report {
    deleted: Vec<DeletedObject>,
    errors: Vec<Error>,
    events: Events,
}

impl Report {
    fn failed(&mut self, key: String, version_id: Option<String>, error: &S3Error) {
        self.errors.push(Error {
            code: Some(error.code().as_str().to_owned()),
            key: Some(key),
            message: error.message().map(str::to_owned),
            version_id,
        });
    }

    fn object(&mut self, key: String, outcome: S3Result<Deleted>) {
        match outcome.inspect(|it| it.record(&self.events, &key)).map(Deleted::into_marker) {
            Ok(marker) => self.deleted.push(DeletedObject {
                key: Some(key),
                delete_marker: marker.is_some().then_some(true),
                delete_marker_version_id: marker,
                version_id: None,
            }),
            Err(error) => self.failed(key, None, &error),
        }
    }

    fn version(&mut self, (key, id): (String, String), outcome: S3Result<bool>) {
        match outcome.inspect(|_| self.events.changed(events::DELETE, &key, Some(&id))) {
            Ok(is_marker) => self.deleted.push(DeletedObject {
                key: Some(key),
                delete_marker: is_marker.then_some(true),
                delete_marker_version_id: is_marker.then(|| id.clone()),
                version_id: Some(id),
            }),
            Err(error) => self.failed(key, Some(id), &error),
        }
    }
}

/// Rejects unsupported conditions on a delete. As in AWS's general purpose buckets, the only
/// supported condition is the ETag of the current version.
fn check_condition(has_etag: bool, has_version: bool, has_other: bool) -> S3Result<()> {
    if has_other || has_etag && has_version {
        let text = "a conditional delete supports only If-Match on the ETag of the current version";
        return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
    }
    Ok(())
}

fn check_entries(objects: &[ObjectIdentifier]) -> S3Result<()> {
    if !(1..=KEYS_MAX).contains(&objects.len()) {
        let text = format!("DeleteObjects takes 1 to {KEYS_MAX} keys, got {}", objects.len());
        return Err(S3Error::with_message(S3ErrorCode::MalformedXML, text));
    }
    objects.iter().try_for_each(|object| {
        let has_other = object.size.is_some() || object.last_modified_time.is_some();
        check_condition(object.e_tag.is_some(), object.version_id.is_some(), has_other)
    })
}

impl Service {
    pub(crate) async fn delete_object(
        &self,
        request: S3Request<DeleteObjectInput>,
    ) -> S3Result<S3Response<DeleteObjectOutput>> {
        let client = self.client(&request)?;
        let input = &request.input;
        let has_other =
            input.if_match_size.is_some() || input.if_match_last_modified_time.is_some();
        check_condition(input.if_match.is_some(), input.version_id.is_some(), has_other)?;
        let mut output = DeleteObjectOutput::default();
        if let Some(id) = &input.version_id {
            check_version_id(id)?;
            let bypass = input.bypass_governance_retention == Some(true);
            let versions = [(input.key.clone(), id.clone())];
            let bucket = match id.as_str() {
                NULL_VERSION => self.current_bucket(&request, &input.bucket).await?,
                _ => self.bucket_of_request(&request, &input.bucket).await?,
            };
            let deleted = Box::pin(self.delete_versions(&client, &bucket, &versions, bypass));
            output.delete_marker = deleted.await?.pop().transpose()?.filter(|is_marker| *is_marker);
            output.version_id = Some(id.clone());
            Events::of(&request.extensions).changed(events::DELETE, &input.key, Some(id));
        } else {
            let (bucket, key) = (&*input.bucket, &input.key);
            let deleted = if let Some(wanted) = &input.if_match {
                Box::pin(self.delete_if(&request, &client, (bucket, key), wanted)).await?
            } else if self.has_directories(&*self.bucket_of_request(&request, bucket).await?) {
                let deleted = self.delete_paths(&client, bucket, std::slice::from_ref(key));
                Box::pin(deleted).await.pop().unwrap_or(Ok(Deleted::Nothing))?
            } else {
                self.delete_key(&client, bucket, key).await?
            };
            deleted.record(Events::of(&request.extensions), key);
            output.version_id = deleted.into_marker();
            output.delete_marker = output.version_id.is_some().then_some(true);
        }
        Ok(S3Response::with_status(output, StatusCode::NO_CONTENT))
    }

    pub(crate) async fn delete_objects(
        &self,
        mut request: S3Request<DeleteObjectsInput>,
    ) -> S3Result<S3Response<DeleteObjectsOutput>> {
        let objects = std::mem::take(&mut request.input.delete.objects);
        check_entries(&objects)?;
        let BatchAccess { mut denied, granted, bucket_owner } =
            std::mem::take(&mut RequestContext::of_mut(&mut request.extensions).batch_access);
        let client = self.client(&request)?;
        let bucket = self.current_bucket(&request, &request.input.bucket).await?;
        let mut report =
            Report { events: Events::of(&request.extensions).clone(), ..Report::default() };
        let (mut of_caller, mut of_owner) = (Entries::default(), Entries::default());
        for (position, object) in objects.into_iter().enumerate() {
            let ObjectIdentifier { key, version_id, e_tag, .. } = object;
            let checked = match denied.remove(&position) {
                Some(reason) => Err(S3Error::with_message(S3ErrorCode::AccessDenied, reason)),
                None => version_id.as_deref().map_or(Ok(()), check_version_id),
            };
            let is_of_owner = bucket_owner.is_some() && granted.contains(&position);
            let entries = if is_of_owner { &mut of_owner } else { &mut of_caller };
            match (checked, version_id, e_tag) {
                (Err(error), version_id, _) => report.failed(key, version_id, &error),
                (Ok(()), Some(id), _) => entries.versions.push((key, id)),
                (Ok(()), None, Some(etag)) => entries.conditional.push((key, etag)),
                (Ok(()), None, None) => entries.names.push(key),
            }
        }
        if let Some(owner) = bucket_owner {
            let client = report.events.observe(self.client_of(&owner).for_job());
            Box::pin(self.delete_entries(&request, &client, &bucket, of_owner, &mut report))
                .await?;
        }
        Box::pin(self.delete_entries(&request, &client, &bucket, of_caller, &mut report)).await?;
        if request.input.delete.quiet == Some(true) {
            report.deleted.clear();
        }
        Ok(S3Response::new(DeleteObjectsOutput {
            deleted: Some(report.deleted),
            errors: Some(report.errors),
            ..DeleteObjectsOutput::default()
        }))
    }

    async fn delete_entries(
        &self,
        request: &S3Request<DeleteObjectsInput>,
        client: &OzoneClient,
        bucket: &Bucket,
        Entries { names, conditional, versions }: Entries,
        report: &mut Report,
    ) -> S3Result<()> {
        for (key, etag) in conditional {
            let is_any = etag.value() == "*";
            let wanted = if is_any { ETagCondition::Any } else { ETagCondition::ETag(etag) };
            let outcome = self.delete_if(request, client, (&bucket.name, &key), &wanted);
            let outcome = Box::pin(outcome).await;
            report.object(key, outcome);
        }
        // Delete versions first: a directory among the names may be empty only once they are gone.
        let bypass = request.input.bypass_governance_retention == Some(true);
        match Box::pin(self.delete_versions(client, bucket, &versions, bypass)).await {
            Ok(outcomes) => {
                versions.into_iter().zip(outcomes).for_each(|(id, it)| report.version(id, it));
            }
            // Report the denial per entry: other entries may already be deleted, and the response
            // must list them.
            Err(error) if *error.code() == S3ErrorCode::AccessDenied => {
                for (key, id) in versions {
                    report.failed(key, Some(id), &error);
                }
            }
            Err(error) => return Err(error),
        }
        let outcomes = Box::pin(self.delete_names(client, bucket, &names)).await?;
        names.into_iter().zip(outcomes).for_each(|(key, outcome)| report.object(key, outcome));
        Ok(())
    }

    /// Looks up a bucket, bypassing the cache: deleting with a stale layout or versioning state
    /// could lose data.
    async fn current_bucket<T>(
        &self,
        request: &S3Request<T>,
        name: &str,
    ) -> S3Result<std::sync::Arc<Bucket>> {
        self.buckets.forget(name);
        Box::pin(self.bucket_of_request(request, name)).await
    }

    /// Deletes one key or empty directory. A missing key or a non-empty directory is not an error.
    pub(crate) async fn delete_key(
        &self,
        client: &OzoneClient,
        bucket: &str,
        key: &str,
    ) -> S3Result<Deleted> {
        match client.delete_object(self.volume(), bucket, key).await {
            Ok(marker) => Ok(Deleted::new(marker)),
            Err(error) => match error.status() {
                Some(Status::KeyNotFound | Status::FileNotFound | Status::DirectoryNotEmpty) => {
                    Ok(Deleted::Nothing)
                }
                _ => Err(errors::of(error)),
            },
        }
    }

    /// Deletes the objects in `names`, and returns the outcomes in the order of `names`.
    async fn delete_names(
        &self,
        client: &OzoneClient,
        bucket: &Bucket,
        names: &[String],
    ) -> S3Result<Vec<S3Result<Deleted>>> {
        if names.is_empty() || self.has_directories(bucket) {
            return Ok(self.delete_paths(client, &bucket.name, names).await);
        }
        // Older Java OMs report the layout of a bucket link itself, although its source may have
        // directories. So links never use a batch delete.
        let batch = match bucket.is_link() {
            true => None,
            false => match client.delete_batch(self.volume(), &bucket.name, names.to_vec()).await {
                Err(ClientError::Om(_)) => None,
                batch => Some(batch.map_err(errors::of)?),
            },
        };
        let (batch, mut outcomes) = (batch.as_ref(), Vec::with_capacity(names.len()));
        for names in names.chunks(DELETIONS_AT_ONCE) {
            let mut deletions = Vec::with_capacity(names.len());
            for name in names {
                deletions.push(async move {
                    match batch.filter(|batch| !batch.failed.contains(name)) {
                        Some(batch) => Ok(Deleted::new(batch.markers.get(name).cloned())),
                        // Only a single-key request returns the reason why a key was not deleted.
                        None => Box::pin(self.delete_key(client, &bucket.name, name)).await,
                    }
                });
            }
            outcomes.extend(join_all(deletions).await);
        }
        Ok(outcomes)
    }

    /// Deletes an object if it exists and satisfies the `If-Match` condition `wanted`, which is an
    /// ETag or `*`.
    async fn delete_if<T>(
        &self,
        request: &S3Request<T>,
        client: &OzoneClient,
        (bucket, key): (&str, &str),
        wanted: &ETagCondition,
    ) -> S3Result<Deleted> {
        let reader = match wanted {
            ETagCondition::Any => client.clone(),
            // Comparing an ETag reveals the object's content, so it requires read permission.
            ETagCondition::ETag(_) => {
                let source =
                    CopySource::Bucket { bucket: bucket.into(), key: key.into(), version_id: None };
                self.admit_source(request, &source).await?
            }
        };
        // Check the condition here first: Java OMs do not compare ETags, and Ozonide's OMs do not
        // distinguish a delete marker from a missing key.
        let found = reader.key_version(self.volume(), bucket, key, "").await;
        if found.as_ref().is_ok_and(|(v, _)| v.is_marker && has_name(&v.key.summary, key)) {
            return Err(S3Error::new(S3ErrorCode::PreconditionFailed));
        }
        let (newest, _) = self.existing(&reader, (bucket, key), None, found).await?;
        if !conditions::matches(wanted, &summary::of_key(&newest.key).etag.unwrap_or_default()) {
            return Err(S3Error::new(S3ErrorCode::PreconditionFailed));
        }
        // The OM can compare only a stored ETag, not one that the gateway derived.
        let etag = newest.key.summary.etag.as_deref().filter(|_| !wanted.is_any());
        let deleted = client.delete_object_if(self.volume(), bucket, key, etag).await;
        deleted.map(Deleted::new).map_err(errors::of)
    }

    /// Deletes versions permanently. Returns for each whether it was a delete marker, in the same order.
    async fn delete_versions(
        &self,
        client: &OzoneClient,
        bucket: &Bucket,
        versions: &[(String, String)],
        bypass: bool,
    ) -> S3Result<Vec<S3Result<bool>>> {
        // Without versioning, the version `null` is the object itself. It is deleted by name, which
        // Java OMs support too.
        let is_versioned = bucket.metadata.contains_key(VERSIONING);
        let is_object = |id: &str| !is_versioned && id == NULL_VERSION;
        let (objects, kept): (Vec<_>, Vec<_>) =
            versions.iter().cloned().partition(|(_, id)| is_object(id));
        let names: Vec<String> = objects.into_iter().map(|(name, _)| name).collect();
        let mut of_objects = self.delete_names(client, bucket, &names).await?.into_iter();
        let mut of_kept = Vec::new().into_iter();
        if !kept.is_empty() {
            let deleted = client.delete_versions(self.volume(), &bucket.name, kept, bypass).await;
            of_kept = deleted.map_err(errors::of)?.into_iter();
        }
        let outcomes = versions.iter().map_while(|(_, id)| match is_object(id) {
            true => of_objects.next().map(|outcome| outcome.map(|_| false)),
            false => of_kept.next().map(|outcome| outcome.map_err(|e| errors::of(e.into()))),
        });
        Ok(outcomes.collect())
    }
}

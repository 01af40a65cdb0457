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
use crate::service::Service;

/// Entries of one DeleteObjects, as at AWS.
const KEYS_MAX: usize = 1000;
/// Requests for single keys that one DeleteObjects has in flight.
pub(crate) const DELETIONS_AT_ONCE: usize = 128;

/// How the entries of a DeleteObjects were authorized, by position in the request.
#[derive(Clone, Default)]
pub(crate) struct BatchAccess {
    /// With the reason.
    pub denied: BTreeMap<usize, String>,
    /// What S3 grants. The others are left to Ozone's ACLs.
    pub granted: BTreeSet<usize>,
    /// In whose name the granted entries are deleted, if the request runs in the requester's.
    pub bucket_owner: Option<Caller>,
}

/// The entries of a DeleteObjects that are deleted in the name of one user.
#[derive(Default)]
struct Entries {
    names: Vec<String>,
    conditional: Vec<(String, ETag)>,
    versions: Vec<(String, String)>,
}

/// What the deletion of a name did.
pub(crate) enum Deleted {
    /// There was no such object.
    Nothing,
    /// The object is gone, if there was one.
    Object,
    /// It added the delete marker with this version id.
    Marker(String),
}

impl Deleted {
    fn new(marker: Option<String>) -> Self {
        marker.map_or(Self::Object, Self::Marker)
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
        match outcome.map(Deleted::into_marker) {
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
        match outcome {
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

/// As in general purpose buckets of AWS, the only condition is the ETag of the newest version.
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
        let mut report = Report::default();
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
            let client = self.client_of(&owner);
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
        // Versions first: a directory among the names may be empty only without them.
        let bypass = request.input.bypass_governance_retention == Some(true);
        match Box::pin(self.delete_versions(client, bucket, &versions, bypass)).await {
            Ok(outcomes) => {
                versions.into_iter().zip(outcomes).for_each(|(id, it)| report.version(id, it));
            }
            // Other entries may be deleted already, and the response has to report them.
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

    /// Not from the cache: the layout or versioning of a second ago could cost data.
    async fn current_bucket<T>(
        &self,
        request: &S3Request<T>,
        name: &str,
    ) -> S3Result<std::sync::Arc<Bucket>> {
        self.buckets.forget(name);
        Box::pin(self.bucket_of_request(request, name)).await
    }

    /// Deletes one key or empty directory. A missing one is no error.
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

    /// Deletes the objects of these names, and returns the outcomes in the same order.
    async fn delete_names(
        &self,
        client: &OzoneClient,
        bucket: &Bucket,
        names: &[String],
    ) -> S3Result<Vec<S3Result<Deleted>>> {
        if names.is_empty() || self.has_directories(bucket) {
            return Ok(self.delete_paths(client, &bucket.name, names).await);
        }
        // Older Ozone Managers of Java report the layout of a link itself, so its source may have directories.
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
                        // Only a request of its own returns the reason.
                        None => Box::pin(self.delete_key(client, &bucket.name, name)).await,
                    }
                });
            }
            outcomes.extend(join_all(deletions).await);
        }
        Ok(outcomes)
    }

    /// Deletes the object if it exists and, unless any will do, has this ETag.
    async fn delete_if<T>(
        &self,
        request: &S3Request<T>,
        client: &OzoneClient,
        (bucket, key): (&str, &str),
        wanted: &ETagCondition,
    ) -> S3Result<Deleted> {
        let reader = match wanted {
            ETagCondition::Any => client.clone(),
            // The response reveals what the object holds.
            ETagCondition::ETag(_) => {
                let source =
                    CopySource::Bucket { bucket: bucket.into(), key: key.into(), version_id: None };
                self.admit_source(request, &source).await?
            }
        };
        // Java's Ozone Managers do not compare, and Ozonide's do not distinguish a delete marker from no key.
        let found = reader.key_version(self.volume(), bucket, key, "").await;
        if found.as_ref().is_ok_and(|(v, _)| v.is_marker && has_name(&v.key.summary, key)) {
            return Err(S3Error::new(S3ErrorCode::PreconditionFailed));
        }
        let (newest, _) = self.existing(&reader, (bucket, key), None, found).await?;
        if !conditions::matches(wanted, &summary::of_key(&newest.key).etag.unwrap_or_default()) {
            return Err(S3Error::new(S3ErrorCode::PreconditionFailed));
        }
        // The Ozone Manager can compare only a stored ETag.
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
        // Without versioning the version `null` is the object itself, which Java's Ozone Managers can delete, too.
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

//! `CopyObject` and `UploadPartCopy`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use http::header::{IF_MATCH, IF_NONE_MATCH};
use http::{Extensions, HeaderMap, HeaderValue};
use om_proto::BucketLayoutProto;
use om_proto::object::ETAG;
use om_proto::s3::{CHECKSUM, SOURCE_GENERATION, VERSIONING};
use ozone_client::OzoneClient;
use ozone_client::key::{Condition, Key, KeySummary, NewKey, gdpr};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::data::{Object, Written};
use crate::api::properties;
use crate::api::tags::tags_of;
use crate::api::{storage, uploads, versions};
use crate::authz::admission::OBJECT_ACL;
use crate::http::checksum_elements;
use crate::http::checksums::{self, Checksums, Summed, Sums};
use crate::http::conditions::{Conditions, in_header};
use crate::http::errors;
use crate::http::keep_alive::{self, KeepAlive};
use crate::http::part_checksums::{self, Wanted};
use crate::notify::events::{self, Events};
use crate::service::Service;
use crate::sse::customer_keys::{self, CustomerKey};
use crate::sse::encryption;
use crate::sse::secret::Secret;

/// The largest copy, in bytes, whose response waits until the copy is done, so that a failure gets
/// its own HTTP status. Larger copies may send 200 early to keep the connection alive.
const SHORT_COPY_BYTES_MAX: u64 = 8 << 20;
/// How long a copy into a versioned bucket delays its response, so that the new version id can
/// still be sent as a header. SDKs time out after 30 to 60 s.
const VERSION_ID_WAIT: Duration = Duration::from_secs(20);

/// How often a copy onto itself begins if its object keeps changing. Then it fails with an error that SDKs retry.
const ATTEMPTS_MAX: u32 = 5;
const CHANGED_MEANWHILE: &str = "the object has changed while it was copied to itself";

/// The source object of a copy.
struct Source {
    object: Object,
    /// A client that is authorized to read the source object.
    client: OzoneClient,
    version_id: Option<String>,
    customer: Option<CustomerKey>,
}

impl Source {
    /// Returns the response headers of a copy: the encryption of the target, whose properties are
    /// `target`, and the version id of the source.
    fn headers(
        &self,
        target: &BTreeMap<String, String>,
        customer: Option<&CustomerKey>,
    ) -> HeaderMap {
        let mut headers = encryption::headers(target);
        headers.extend(customer.map(CustomerKey::headers).unwrap_or_default());
        if let Some(Ok(id)) = self.version_id.as_ref().map(HeaderValue::try_from) {
            headers.insert("x-amz-copy-source-version-id", id);
        }
        headers
    }
}

/// The object that a `CopyObject` creates.
struct Target {
    new: NewKey,
    tags: BTreeMap<String, String>,
    condition: Condition,
    secret: Option<Secret>,
    customer: Option<CustomerKey>,
    /// The header name of the checksum that the request selects for the new object.
    checksum: Option<&'static str>,
}

fn keep_alive(extensions: &Extensions, bytes: u64, delay: Duration, headers: &HeaderMap) {
    if let Some(keep_alive) = extensions.get::<KeepAlive>().filter(|_| bytes > SHORT_COPY_BYTES_MAX)
    {
        keep_alive.start(delay, headers.clone());
    }
}

/// Whether a property describes the stored data (ETag, checksums, encryption), and so must be kept
/// exactly as long as that data.
fn describes_data(name: &str) -> bool {
    let is_of_encryption =
        encryption::PROPERTIES.contains(&name) || customer_keys::PROPERTIES.contains(&name);
    name == ETAG || name.starts_with(CHECKSUM) || is_of_encryption
}

/// The metadata that a copy takes from its source.
fn inherited(source: &Key) -> BTreeMap<String, String> {
    let mut metadata = source.metadata.clone();
    metadata.retain(|name, _| !gdpr::INTERNAL.contains(&name.as_str()));
    metadata.remove(properties::REDIRECT);
    metadata.retain(|name, _| {
        !describes_data(name) && name != OBJECT_ACL && !properties::OF_VERSION.contains(&&**name)
    });
    metadata
}

/// Rejects a copy of an object onto itself if it would change nothing.
fn check_self_copy(input: &CopyObjectInput, target: &Target) -> S3Result<()> {
    if matches!(&input.copy_source, CopySource::Bucket { version_id: Some(_), .. }) {
        return Ok(());
    }
    let changes = replaces_metadata(input)
        || input.storage_class.is_some()
        || input.website_redirect_location.is_some()
        || input.acl.is_some()
        || target.secret.is_some()
        || target.checksum.is_some();
    if changes {
        return Ok(());
    }
    let text = "copying an object to itself must change its metadata (x-amz-metadata-directive: REPLACE), storage class or encryption";
    Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text))
}

/// Turns the failure of a condition that the client has not set into an error after which it repeats the copy.
fn changed_meanwhile(error: S3Error) -> S3Error {
    if !matches!(error.code(), S3ErrorCode::NoSuchKey | S3ErrorCode::PreconditionFailed) {
        return error;
    }
    S3Error::with_message(S3ErrorCode::ServiceUnavailable, CHANGED_MEANWHILE)
}

fn replaces_metadata(input: &CopyObjectInput) -> bool {
    input.metadata_directive.as_ref().is_some_and(|how| how.as_str() == MetadataDirective::REPLACE)
}

/// Whether a copy of an object onto itself can keep the stored data and replace only the metadata.
fn keeps_data(source: &Source, target: &Target, client: &OzoneClient) -> bool {
    let (key, new) = (&source.object.key, &target.new);
    source.version_id.is_none()
        && target.condition == Condition::None
        && key.summary.owner == Some(client.writer())
        && key.metadata.contains_key(ETAG)
        && !gdpr::is_on(&key.metadata)
        && new.replication.is_none_or(|wanted| Some(wanted) == key.summary.replication)
        && target.checksum.is_none_or(|name| key.metadata.contains_key(name))
        && source.customer == target.customer
        && encryption::has_same_master_key(&key.metadata, &new.metadata)
}

/// Replaces an object's metadata and tags in place, for a copy onto itself. Returns `None` if the
/// data must be copied after all: the OM is an older one, the bucket has versioning, or the object
/// has changed.
async fn replace_metadata(client: &OzoneClient, key: &Key, target: &Target) -> Option<Written> {
    let removed = key.metadata.keys().map(|name| (name.clone(), None));
    let set = target.new.metadata.iter().map(|(name, value)| (name.clone(), Some(value.clone())));
    let changes = removed.chain(set).filter(|(name, _)| !describes_data(name)).collect();
    if let Err(error) = client.replace_properties(key, changes, target.tags.clone()).await {
        tracing::debug!(%error, "failed to replace metadata in place; copying the data");
        return None;
    }
    let mut checksums = key.metadata.clone();
    checksums.retain(|name, _| name == part_checksums::TYPE || checksums::named(name).is_some());
    Some((Summed { etag: key.summary.etag.clone().unwrap_or_default(), checksums }, None))
}

fn copy_response(
    (summed, version_id): Written,
    headers: HeaderMap,
) -> S3Response<CopyObjectOutput> {
    let [checksum_crc32, checksum_crc32c, checksum_crc64nvme, checksum_sha1, checksum_sha256] =
        checksum_elements::to_fields(&summed.checksums);
    let has_checksum = part_checksums::algorithm_of(&summed.checksums).is_some();
    let result = CopyObjectResult {
        checksum_type: has_checksum.then(|| part_checksums::kind(&summed.checksums)),
        e_tag: Some(ETag::Strong(summed.etag)),
        last_modified: Some(Timestamp::from(SystemTime::now())),
        checksum_crc32,
        checksum_crc32c,
        checksum_crc64nvme,
        checksum_sha1,
        checksum_sha256,
    };
    let output = CopyObjectOutput {
        copy_object_result: Some(result),
        version_id,
        ..CopyObjectOutput::default()
    };
    S3Response::with_headers(output, headers)
}

impl Service {
    /// Looks up the source of a copy, authorizes the caller to read it, and checks the
    /// `x-amz-copy-source-if-*` conditions.
    async fn find_source<T>(
        &self,
        request: &S3Request<T>,
        source: &CopySource,
        conditions: Conditions,
    ) -> S3Result<Source> {
        let customer = CustomerKey::of(&request.headers, customer_keys::OF_SOURCE)?;
        let client = self.admit_source(request, source).await?;
        let CopySource::Bucket { bucket, key, version_id } = source else {
            return Err(S3Error::new(S3ErrorCode::NotImplemented));
        };
        let found = self.find_version(&client, (bucket, key), version_id.as_deref()).await?;
        let (version, parts) = found;
        let version_id = versions::shown(&version, None);
        let object = self.object(version.key, parts, customer.as_ref()).await?;
        conditions.check(&object.key).map_err(|error| match error.code() {
            S3ErrorCode::NotModified => S3Error::new(S3ErrorCode::PreconditionFailed),
            _ => error,
        })?;
        Ok(Source { object, client, version_id, customer })
    }

    /// Whether a copy replaces the current version of its source, perhaps through a bucket link.
    ///
    /// # Errors
    /// It does, and the source is open, so that the copy would lose what its writer adds.
    async fn replaces_source<T>(
        &self,
        request: &S3Request<T>,
        (named, source): (&CopySource, &Key),
        (bucket, name): (&str, &str),
    ) -> S3Result<bool> {
        let is_same = match named {
            CopySource::Bucket { bucket: from, key, version_id: None } if **key == *name => {
                let stored = (source.summary.volume.clone(), source.summary.bucket.clone());
                **from == *bucket
                    || (&*stored.0, &*stored.1) == (self.volume(), bucket)
                    || Box::pin(self.bucket_of_request(request, bucket))
                        .await
                        .is_ok_and(|it| it.source.as_ref() == Some(&stored))
            }
            _ => false,
        };
        if is_same && source.is_hsynced() {
            let text = "an object that is open for writing cannot be copied to itself";
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
        }
        Ok(is_same)
    }

    async fn copy_target(
        &self,
        request: &S3Request<CopyObjectInput>,
        client: &OzoneClient,
        source: &Object,
    ) -> S3Result<Target> {
        let (input, headers) = (&request.input, &request.headers);
        let given = properties::of_request(headers)?;
        let mut metadata = if replaces_metadata(input) { given } else { inherited(&source.key) };
        if let Some(location) = &input.website_redirect_location {
            metadata.insert(properties::REDIRECT.to_owned(), location.clone());
        }
        self.open_object(request, &input.bucket, &mut metadata).await?;
        self.lock_of(request, &input.bucket, &mut metadata).await?;
        let secret = self.encrypt(request, &input.bucket, &mut metadata).await?;
        let tags = match input.tagging_directive.as_ref().map(TaggingDirective::as_str) {
            Some(TaggingDirective::REPLACE) => tags_of(input.tagging.as_deref())?,
            _ => {
                if !source.key.tags.is_empty() {
                    Box::pin(self.admit_source_tags(request, &input.copy_source)).await?;
                }
                source.key.tags.clone()
            }
        };
        let replication = self.replication_of(request, &input.bucket).await?;
        let if_match = in_header(headers, &IF_MATCH)?;
        let if_none_match = in_header(headers, &IF_NONE_MATCH)?;
        let object_path = (&*input.bucket, &*input.key);
        let size = secret.as_ref().map_or(source.size, |secret| secret.stored_size(source.size));
        Ok(Target {
            new: NewKey { size, metadata, replication, ..NewKey::default() },
            tags,
            secret,
            customer: CustomerKey::of(headers, customer_keys::OWN)?,
            checksum: Wanted::of_request(headers)?.map(|wanted| wanted.name),
            condition: self.write_condition(client, object_path, if_match, if_none_match).await?,
        })
    }

    pub(crate) async fn copy_object(
        &self,
        request: S3Request<CopyObjectInput>,
    ) -> S3Result<S3Response<CopyObjectOutput>> {
        let mut attempts = 1;
        loop {
            match self.try_copy(&request).await {
                Err(error)
                    if error.message() == Some(CHANGED_MEANWHILE) && attempts < ATTEMPTS_MAX =>
                {
                    attempts += 1;
                }
                result => return result,
            }
        }
    }

    async fn try_copy(
        &self,
        request: &S3Request<CopyObjectInput>,
    ) -> S3Result<S3Response<CopyObjectOutput>> {
        let (client, input) = (self.client(request)?, &request.input);
        let conditions = Conditions {
            if_match: input.copy_source_if_match.clone(),
            if_none_match: input.copy_source_if_none_match.clone(),
            if_modified_since: input.copy_source_if_modified_since.clone(),
            if_unmodified_since: input.copy_source_if_unmodified_since.clone(),
        };
        let source = self.find_source(request, &input.copy_source, conditions).await?;
        let target = self.copy_target(request, &client, &source.object).await?;
        let headers = source.headers(&target.new.metadata, target.customer.as_ref());
        let (key, size) = (&source.object.key, source.object.size);
        let (from, to) = ((&input.copy_source, key), (&*input.bucket, &*input.key));
        let replaces_source = self.replaces_source(request, from, to).await?;
        let committed = |written: Written, headers| {
            let (etag, version) = (&written.0.etag, written.1.as_deref());
            Events::of(&request.extensions).created(
                events::COPY,
                &input.key,
                Some(size),
                etag,
                version,
            );
            copy_response(written, headers)
        };
        // Compare the volume too: behind a bucket link, the source may be in a bucket of the same
        // name in another volume.
        let KeySummary { volume, bucket, name, .. } = &key.summary;
        if volume == self.volume() && *bucket == input.bucket && *name == input.key {
            check_self_copy(input, &target)?;
            // `STANDARD` may resolve to no explicit replication config and still change the storage
            // class.
            let class = storage::class(key.summary.replication);
            let changes_class = target.new.replication.is_none()
                && input.storage_class.as_ref().is_some_and(|wanted| wanted.as_str() != class);
            if !changes_class
                && keeps_data(&source, &target, &client)
                && let Some(written) = replace_metadata(&client, key, &target).await
            {
                return Ok(committed(written, headers));
            }
        }
        if self.is_directory_name(&client, &input.bucket, &input.key).await? {
            let Target { new, tags, condition, .. } = &target;
            let object_path = (&*input.bucket, &*input.key);
            let etag =
                Box::pin(self.put_directory(&client, object_path, new, tags, condition)).await?;
            let summed = Summed { etag, checksums: Checksums::new() };
            return Ok(committed((summed, None), HeaderMap::new()));
        }
        let checksum = target.checksum.or_else(|| part_checksums::algorithm_of(&key.metadata));
        let sums = Sums::of(checksum.unwrap_or(checksums::DEFAULT));
        let stored_size = target.new.size;
        let Target { new, tags, condition, secret, .. } = target;
        let bucket = self.bucket_of_request(request, &input.bucket).await.ok();
        // The copy must not undo an append that begins while it runs.
        let guards_source = replaces_source
            && condition == Condition::None
            && bucket
                .as_ref()
                .is_some_and(|it| it.layout == BucketLayoutProto::FileSystemOptimized);
        let condition =
            if guards_source { Condition::Generation(key.generation) } else { condition };
        let failed = |error| if guards_source { changed_meanwhile(error) } else { error };
        let start = Instant::now();
        let opened =
            client.create_key_if(self.volume(), &input.bucket, &input.key, new, tags, condition);
        let writer = opened.await.map_err(errors::of).map_err(failed)?;
        self.metrics.copies.metadata.took(start.elapsed());
        let mut writer = self.object_writer(writer, stored_size, sums, secret, 0)?;
        let share = writer.reserve_for_copy().await?;
        let reader = source.object.read(&source.client.verifying(), 0..size, share).await?;
        let is_unversioned = bucket.is_some_and(|bucket| !bucket.metadata.contains_key(VERSIONING));
        let delay = if is_unversioned { keep_alive::INTERVAL } else { VERSION_ID_WAIT };
        keep_alive(&request.extensions, size, delay, &headers);
        let written = Box::pin(writer.copy(reader)).await.map_err(failed)?;
        self.metrics.copies.bytes.add(size);
        Ok(committed(written, headers))
    }

    pub(crate) async fn upload_part_copy(
        &self,
        request: S3Request<UploadPartCopyInput>,
    ) -> S3Result<S3Response<UploadPartCopyOutput>> {
        let (client, input) = (self.client(&request)?, &request.input);
        let number = uploads::number(input.part_number)?;
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let conditions = Conditions {
            if_match: input.copy_source_if_match.clone(),
            if_none_match: input.copy_source_if_none_match.clone(),
            if_modified_since: input.copy_source_if_modified_since.clone(),
            if_unmodified_since: input.copy_source_if_unmodified_since.clone(),
        };
        let source = self.find_source(&request, &input.copy_source, conditions).await?;
        let (from, to) = ((&input.copy_source, &source.object.key), (&*input.bucket, &*input.key));
        let replaces_source = self.replaces_source(&request, from, to).await?;
        let size = source.object.size;
        let range = match input.copy_source_range.as_deref() {
            None => 0..size,
            Some(text) => {
                let range = Range::parse(text);
                let range = range.map_err(|_| S3Error::new(S3ErrorCode::InvalidArgument))?;
                if matches!(range, Range::Int { last: Some(last), .. } if last >= size) {
                    return Err(S3Error::new(S3ErrorCode::InvalidRange));
                }
                range.check(size)?
            }
        };
        let upload = self.upload(&input.bucket, &input.key, &input.upload_id);
        let length = range.end - range.start;
        let start = Instant::now();
        let mut writer = client.create_part(upload, number, length).await.map_err(errors::of)?;
        if replaces_source {
            writer.set_property(SOURCE_GENERATION, source.object.key.generation.to_string());
        }
        self.metrics.copies.metadata.took(start.elapsed());
        let secret = self.secret(writer.upload_properties(), customer.as_ref()).await?;
        let headers = source.headers(writer.upload_properties(), customer.as_ref());
        let wanted = Wanted::of_upload(writer.upload_properties());
        let sums =
            uploads::checksum_of_part(wanted, customer.as_ref()).map(Sums::of).unwrap_or_default();
        let mut writer = self.object_writer(writer, length, sums, secret, number)?;
        let share = writer.reserve_for_copy().await?;
        let reader = source.object.read(&source.client.verifying(), range, share).await?;
        keep_alive(&request.extensions, length, keep_alive::INTERVAL, &headers);
        let (mut summed, _) = Box::pin(writer.copy(reader)).await?;
        summed.checksums.retain(|_, _| wanted.is_some());
        self.metrics.copies.bytes.add(length);
        let [checksum_crc32, checksum_crc32c, checksum_crc64nvme, checksum_sha1, checksum_sha256] =
            checksum_elements::to_fields(&summed.checksums);
        let result = CopyPartResult {
            e_tag: Some(ETag::Strong(summed.etag)),
            last_modified: Some(Timestamp::from(SystemTime::now())),
            checksum_crc32,
            checksum_crc32c,
            checksum_crc64nvme,
            checksum_sha1,
            checksum_sha256,
        };
        let output = UploadPartCopyOutput {
            copy_part_result: Some(result),
            ..UploadPartCopyOutput::default()
        };
        Ok(S3Response::with_headers(output, headers))
    }
}

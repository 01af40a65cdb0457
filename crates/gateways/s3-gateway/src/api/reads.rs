//! `GetObject` and `HeadObject`.

use std::ops;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::DateTime;
use futures_util::stream;
use http::header::IF_RANGE;
use http::{HeaderMap, HeaderValue};
use http_body_util::StreamBody;
use hyper::body::Frame;
use ozone_client::OzoneClient;
use ozone_client::key::{Extent, KeyPart, KeySummary};
use s3s::dto::*;
use s3s::{Body, S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::attributes::{self, PartOfObject};
use crate::api::data::{Object, ObjectReader};
use crate::api::{properties, storage, versions};
use crate::http::checksums;
use crate::http::conditions::Conditions;
use crate::http::{errors, part_checksums};
use crate::metrics::Metrics;
use crate::service::{Service, time};
use crate::sse::customer_keys::{self, CustomerKey};
use crate::sse::encryption;

/// Builds a streaming response body that reads the object only as fast as the client consumes it.
fn body(reader: ObjectReader, metrics: Arc<Metrics>) -> StreamingBlob {
    let state = (Box::new(reader), metrics);
    let pieces = stream::try_unfold(state, |(mut reader, metrics)| async move {
        let Some(data) = reader.next().await? else { return Ok::<_, S3Error>(None) };
        metrics.gets.bytes.add(data.len() as u64);
        let piece = reader.stored.attach(data);
        Ok(Some((Frame::data(piece), (reader, metrics))))
    });
    Body::http_body_unsync(StreamBody::new(pieces)).into()
}

/// Whether `Range` applies: `If-Range` is absent, or is the object's strong ETag or exact date (RFC 9110, 13.1.5).
fn if_range_holds(headers: &HeaderMap, object: &KeySummary) -> bool {
    let Some(value) = headers.get(IF_RANGE) else { return true };
    let value = value.to_str().unwrap_or_default().trim();
    match DateTime::parse_from_rfc2822(value) {
        Ok(date) => date.timestamp() == object.modification_time / 1000,
        Err(_) => object.etag.as_deref() == Some(value.trim_matches('"')),
    }
}

/// Returns the byte range that a `GetObject` will read, as far as it is known before the key is
/// looked up.
fn extent(range: Option<Range>, headers: &HeaderMap) -> Extent {
    match range.filter(|_| !headers.contains_key(IF_RANGE)) {
        None => Extent::Whole,
        Some(Range::Int { first, last }) => {
            let length = last.unwrap_or(u64::MAX).saturating_sub(first).saturating_add(1);
            Extent::Range { offset: first, length }
        }
        Some(Range::Suffix { length }) => Extent::Suffix(length),
    }
}

/// Rejects a `partNumber` that the object does not have. This error takes precedence over that for
/// a missing encryption key.
fn check_part_number(parts: &[KeyPart], number: Option<i32>) -> S3Result<()> {
    if number.is_some_and(|number| attributes::part(parts, 0, number).is_none()) {
        return Err(S3Error::new(S3ErrorCode::InvalidPart));
    }
    Ok(())
}

/// The bytes of an object that a request selects with `Range` or `partNumber`.
struct Selection {
    bytes: ops::Range<u64>,
    /// The value of `Content-Range`, if the response is partial.
    content_range: Option<String>,
    part: Option<PartOfObject>,
}

impl Selection {
    fn new(
        object: &Object,
        headers: &HeaderMap,
        range: Option<Range>,
        part_number: Option<i32>,
    ) -> S3Result<Self> {
        if range.is_some() && part_number.is_some() {
            let text = "Cannot specify both Range header and partNumber query parameter";
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
        }
        let size = object.size;
        let part = part_number.map(|number| {
            let part = attributes::part(&object.parts, size, number);
            part.ok_or_else(|| S3Error::new(S3ErrorCode::InvalidPart))
        });
        let part = part.transpose()?;
        let bytes = match range.filter(|_| if_range_holds(headers, &object.key.summary)) {
            Some(range) => Some(range.check(size)?),
            None => part.as_ref().map(|part| part.bytes.clone()),
        };
        let content_range = bytes.as_ref().filter(|bytes| !bytes.is_empty());
        let content_range =
            content_range.map(|bytes| format!("bytes {}-{}/{size}", bytes.start, bytes.end - 1));
        Ok(Self { bytes: bytes.unwrap_or(0..size), content_range, part })
    }

    fn length(&self) -> i64 {
        (self.bytes.end - self.bytes.start).cast_signed()
    }

    /// Returns the response headers for the object's properties. A byte range gets no checksum, and
    /// a part gets the checksum of that part.
    fn headers(
        &self,
        object: &Object,
        checksum_mode: Option<&ChecksumMode>,
        customer: Option<&CustomerKey>,
    ) -> HeaderMap {
        let (key, is_range) = (&object.key, self.content_range.is_some() && self.part.is_none());
        let wants_sums =
            !is_range && checksum_mode.is_some_and(|mode| mode.as_str() == ChecksumMode::ENABLED);
        let mut headers = properties::headers(&key.metadata, wants_sums);
        if let Some(part) = self.part.as_ref().filter(|part| wants_sums && part.count.is_some()) {
            checksums::NAMES.iter().for_each(|name| drop(headers.remove(*name)));
            if let Some((name, mut sums)) = part_checksums::of_parts(&key.metadata)
                && let Some(Ok(sum)) = sums.nth(part.position).map(HeaderValue::try_from)
            {
                headers.insert(name, sum);
            }
        }
        if checksums::NAMES.iter().any(|name| headers.contains_key(*name))
            && let Ok(kind) = HeaderValue::try_from(part_checksums::kind(&key.metadata).as_str())
        {
            headers.insert(part_checksums::TYPE, kind);
        }
        if !key.tags.is_empty() {
            headers.insert("x-amz-tagging-count", key.tags.len().into());
        }
        headers.extend(customer.map(CustomerKey::headers).unwrap_or_default());
        headers
    }
}

fn commit_time(Object { key, .. }: &Object) -> u64 {
    om_proto::s3::commit_time(
        key.metadata.get(om_proto::s3::COMMIT_TIME).map(String::as_str),
        key.summary.creation_time.cast_unsigned(),
        key.summary.modification_time.cast_unsigned(),
    )
}

/// The parameters that `GetObject` and `HeadObject` share.
struct ReadRequest {
    headers: HeaderMap,
    bucket: String,
    key: String,
    version_id: Option<String>,
    conditions: Conditions,
    range: Option<Range>,
    part_number: Option<i32>,
    checksum_mode: Option<ChecksumMode>,
}

/// Builds a [`ReadRequest`] from either request: their inputs are distinct types with the same fields.
macro_rules! read_request {
    ($request:ident) => {
        ReadRequest {
            headers: $request.headers,
            bucket: $request.input.bucket,
            key: $request.input.key,
            version_id: $request.input.version_id,
            conditions: Conditions {
                if_match: $request.input.if_match,
                if_none_match: $request.input.if_none_match,
                if_modified_since: $request.input.if_modified_since,
                if_unmodified_since: $request.input.if_unmodified_since,
            },
            range: $request.input.range,
            part_number: $request.input.part_number,
            checksum_mode: $request.input.checksum_mode,
        }
    };
}

/// An object that meets the conditions of a [`ReadRequest`], with what both responses report.
struct Found {
    object: Object,
    selected: Selection,
    headers: HeaderMap,
    version_id: Option<String>,
    expiration: Option<String>,
}

impl Service {
    /// Looks up the object and evaluates conditions and range. `on_lookup` receives the lookup's latency.
    async fn find_for_read(
        &self,
        client: &OzoneClient,
        request: &ReadRequest,
        on_lookup: impl FnOnce(Duration),
    ) -> S3Result<Found> {
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let (bucket, name) = (&*request.bucket, &*request.key);
        let asked = request.version_id.as_deref();
        let start = Instant::now();
        let (version, parts) = self.find_version(client, (bucket, name), asked).await?;
        on_lookup(start.elapsed());
        let version_id = versions::shown(&version, asked);
        check_part_number(&parts, request.part_number)?;
        let object = self.object(version.key, parts, customer.as_ref()).await?;
        request.conditions.check(&object.key)?;
        let selected =
            Selection::new(&object, &request.headers, request.range, request.part_number)?;
        let headers = selected.headers(&object, request.checksum_mode.as_ref(), customer.as_ref());
        let committed = commit_time(&object).cast_signed();
        let expiration =
            self.expiration(bucket, (name, object.size, &object.key.tags), committed).await;
        Ok(Found { object, selected, headers, version_id, expiration })
    }

    pub(crate) async fn get_object(
        &self,
        request: S3Request<GetObjectInput>,
    ) -> S3Result<S3Response<GetObjectOutput>> {
        encryption::check_read(&request.headers)?;
        let client =
            self.client(&request)?.for_extent(extent(request.input.range, &request.headers));
        let request = read_request!(request);
        let on_lookup = |latency| self.metrics.gets.metadata.took(latency);
        let Found { object, selected, headers, version_id, expiration } =
            self.find_for_read(&client, &request, on_lookup).await?;
        object.key.check_size_is_exact().map_err(errors::of)?;
        let summary = &object.key.summary;
        let storage_class = storage::response_header(summary.replication);
        let (etag, modified) = (summary.etag.clone(), summary.modification_time);
        let reader =
            object.read(&client, selected.bytes.clone(), self.budgets.data.share()).await?;
        let output = GetObjectOutput {
            accept_ranges: Some("bytes".to_owned()),
            expiration,
            storage_class,
            body: Some(body(reader.prefetched().await?, Arc::clone(&self.metrics))),
            content_length: Some(selected.length()),
            content_range: selected.content_range,
            e_tag: etag.map(ETag::Strong),
            last_modified: Some(time(modified)),
            parts_count: selected.part.and_then(|part| part.count),
            version_id,
            ..GetObjectOutput::default()
        };
        Ok(S3Response::with_headers(output, headers))
    }

    pub(crate) async fn head_object(
        &self,
        request: S3Request<HeadObjectInput>,
    ) -> S3Result<S3Response<HeadObjectOutput>> {
        encryption::check_read(&request.headers)?;
        let client = self.client(&request)?.for_extent(Extent::Nothing);
        let request = read_request!(request);
        let Found { object, selected, headers, version_id, expiration } =
            self.find_for_read(&client, &request, drop).await?;
        let summary = object.key.summary;
        let output = HeadObjectOutput {
            accept_ranges: Some("bytes".to_owned()),
            expiration,
            storage_class: storage::response_header(summary.replication),
            content_length: Some(selected.length()),
            content_range: selected.content_range,
            e_tag: summary.etag.map(ETag::Strong),
            last_modified: Some(time(summary.modification_time)),
            parts_count: selected.part.and_then(|part| part.count),
            version_id,
            ..HeadObjectOutput::default()
        };
        Ok(S3Response::with_headers(output, headers))
    }
}

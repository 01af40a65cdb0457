//! Objects: their data, what is said of them, and their tags.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use chrono::Utc;
use futures_util::{StreamExt, stream};
use http::header::{IF_MATCH, IF_NONE_MATCH};
use http::{HeaderMap, HeaderValue};
use http_body_util::StreamBody;
use hyper::body::Frame;
use om_proto::s3::NULL_VERSION;
use ozone_client::key::versions::Version;
use ozone_client::key::{Key, KeyPart, KeyReader, KeyWriter, NewKey};
use ozone_client::{ClientError, OzoneClient};
use s3s::dto::*;
use s3s::{Body, S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::attributes::PartOfObject;
use crate::api::properties::{self, ETAG};
use crate::api::storage;
use crate::api::tags::tags_of;
use crate::api::versions;
use crate::authz::admission::OBJECT_ACL;
use crate::http::checksums::{self, Summed, Sums};
use crate::http::chunked::Trailers;
use crate::http::conditions::{Conditions, in_header};
use crate::http::errors;
use crate::http::memory_budget::Share;
use crate::http::part_checksums;
use crate::http::unsupported::refuse_subresources;
use crate::service::{Service, time};
use crate::sse::cipher::Cipher;
use crate::sse::customer_keys::{self, ALGORITHM, CustomerKey};
use crate::sse::encryption;

/// Writes a body, and holds it against what the client says of it before the key appears. Says which version that is,
/// where the bucket keeps them.
pub(crate) async fn write(
    mut writer: KeyWriter,
    mut cipher: Option<Cipher>,
    body: Option<StreamingBlob>,
    length: Option<i64>,
    mut sums: Sums,
) -> S3Result<(Summed, Option<String>)> {
    let mut written = 0;
    if let Some(mut body) = body {
        while let Some(piece) = body.next().await {
            let piece = piece.map_err(|error| {
                S3Error::with_message(S3ErrorCode::IncompleteBody, error.to_string())
            })?;
            written += piece.len() as u64;
            // Its share of the memory follows from its length.
            if let Some(length) = length.filter(|length| length.cast_unsigned() < written) {
                let text =
                    format!("the body is longer than the {length} bytes that its headers name");
                return Err(S3Error::with_message(S3ErrorCode::IncompleteBody, text));
            }
            sums.update(&piece);
            let piece = through(&mut cipher, piece);
            writer.write(piece).await.map_err(errors::of)?;
        }
    }
    if length.is_some_and(|length| length.cast_unsigned() != written) {
        return Err(S3Error::new(S3ErrorCode::IncompleteBody));
    }
    finish(writer, sums).await
}

/// Makes the key, with its sums.
async fn finish(mut writer: KeyWriter, sums: Sums) -> S3Result<(Summed, Option<String>)> {
    let summed = sums.finish()?;
    writer.set_property(ETAG, summed.etag.clone());
    for (name, sum) in checksums::NAMES.iter().zip(checksums::values(&summed.checksums)) {
        if let Some(sum) = sum {
            writer.set_property(name, sum.clone());
        }
    }
    let version = writer.close_version().await.map_err(errors::of)?;
    Ok((summed, version.filter(|id| id != NULL_VERSION)))
}

fn through(cipher: &mut Option<Cipher>, data: Bytes) -> Bytes {
    match cipher {
        Some(cipher) => cipher.apply(data),
        None => data,
    }
}

/// A piece on its way to a client; the last one outlives its reader.
struct Sent {
    data: Bytes,
    _share: Arc<Share>,
}

impl AsRef<[u8]> for Sent {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// Data that are read as fast as the client takes them.
fn data(reader: KeyReader, cipher: Option<Cipher>, share: Share) -> StreamingBlob {
    let state = (Box::new(reader), cipher, Arc::new(share));
    let pieces = stream::try_unfold(state, |(mut reader, mut cipher, share)| async move {
        let Some(piece) = reader.next().await? else { return Ok::<_, ClientError>(None) };
        let piece = Bytes::from_owner(Sent {
            data: through(&mut cipher, piece),
            _share: Arc::clone(&share),
        });
        Ok(Some((Frame::data(piece), (reader, cipher, share))))
    });
    Body::http_body_unsync(StreamBody::new(pieces)).into()
}

/// What an answer about an object has in its head.
fn head(key: &Key, checksum_mode: Option<&ChecksumMode>, part: Option<&PartOfObject>) -> HeaderMap {
    let wants_sums = checksum_mode.is_some_and(|mode| mode.as_str() == ChecksumMode::ENABLED);
    let mut headers = properties::headers(&key.metadata, wants_sums);
    if let Some(part) = part.filter(|part| wants_sums && part.count.is_some()) {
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
    headers
}

impl Service {
    /// The newest version of an object.
    pub(crate) async fn find(
        &self,
        client: &OzoneClient,
        bucket: &str,
        name: &str,
    ) -> S3Result<Key> {
        Ok(self.find_version(client, (bucket, name), None).await?.0.key)
    }

    pub(crate) async fn put_object(
        &self,
        request: S3Request<PutObjectInput>,
    ) -> S3Result<S3Response<PutObjectOutput>> {
        refuse_subresources(&request.uri, &[])?;
        let client = self.client(&request)?;
        let key = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let sums = Sums::new(&request.headers, request.extensions.get::<Trailers>().cloned());
        let mut metadata = properties::of_request(&request.headers)?;
        self.open_object(&request, &request.input.bucket, &mut metadata).await?;
        self.lock_of(&request, &request.input.bucket, &mut metadata).await?;
        let secret = self.encrypt(&request, &request.input.bucket, &mut metadata).await?;
        let cipher = secret.map(|secret| secret.cipher(&[], 0));
        let (server_side_encryption, ssekms_key_id) = encryption::told(&metadata);
        let new = NewKey {
            size: request.input.content_length.and_then(|l| u64::try_from(l).ok()).unwrap_or(0),
            metadata,
            replication: storage::of_request(&request.headers, self.settings.replication)?,
            ..NewKey::default()
        };
        let input = request.input;
        let tags = tags_of(input.tagging.as_deref())?;
        let place = (&*input.bucket, &*input.key);
        let condition =
            self.write_condition(&client, place, input.if_match, input.if_none_match).await?;
        if self.is_directory_name(&client, &input.bucket, &input.key).await? {
            let etag =
                Box::pin(self.put_directory(&client, place, &new, &tags, &condition)).await?;
            let e_tag = Some(ETag::Strong(etag));
            return Ok(S3Response::new(PutObjectOutput { e_tag, ..PutObjectOutput::default() }));
        }
        let _share = self.room.for_writing(&client.settings().blocks, input.content_length).await?;
        let object = (&*input.key, new.size, &tags);
        let expiration =
            self.expiration(&input.bucket, object, Utc::now().timestamp_millis()).await;
        let opened =
            client.create_key_if(self.volume(), &input.bucket, &input.key, new, tags, condition);
        let writer = opened.await.map_err(errors::of)?;
        let written = write(writer, cipher, input.body, input.content_length, sums).await?;
        let (summed, version_id) = written;
        let sums = summed.checksums;
        Ok(S3Response::new(PutObjectOutput {
            e_tag: Some(ETag::Strong(summed.etag)),
            checksum_crc32: sums.checksum_crc32,
            checksum_crc32c: sums.checksum_crc32c,
            checksum_crc64nvme: sums.checksum_crc64nvme,
            checksum_sha1: sums.checksum_sha1,
            checksum_sha256: sums.checksum_sha256,
            sse_customer_algorithm: key.as_ref().map(|_| ALGORITHM.to_owned()),
            sse_customer_key_md5: key.map(|key| key.md5),
            version_id,
            server_side_encryption,
            ssekms_key_id,
            expiration,
            ..PutObjectOutput::default()
        }))
    }

    pub(crate) async fn get_object(
        &self,
        request: S3Request<GetObjectInput>,
    ) -> S3Result<S3Response<GetObjectOutput>> {
        encryption::check_read(&request.headers)?;
        let client = self.client(&request)?;
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let input = request.input;
        let (place, asked) = ((&*input.bucket, &*input.key), input.version_id.as_deref());
        let found = self.find_part(&client, place, asked, input.part_number).await?;
        let (version, parts, part) = found;
        let version_id = versions::shown(&version, asked);
        let key = version.key;
        let conditions = Conditions {
            if_match: input.if_match,
            if_none_match: input.if_none_match,
            if_modified_since: input.if_modified_since,
            if_unmodified_since: input.if_unmodified_since,
        };
        conditions.check(&key)?;
        let size = key.summary.data_size;
        let range = match (input.range, &part) {
            (None, part) => part.as_ref().map(|part| part.bytes.clone()),
            (Some(range), None) => Some(range.check(size)?),
            (Some(_), Some(_)) => return Err(S3Error::new(S3ErrorCode::InvalidRequest)),
        };
        let content_range = range.as_ref().filter(|range| !range.is_empty());
        let content_range =
            content_range.map(|range| format!("bytes {}-{}/{size}", range.start, range.end - 1));
        let (offset, length) =
            range.map_or((0, size), |range| (range.start, range.end - range.start));
        let is_range = content_range.is_some() && part.is_none();
        let mode = input.checksum_mode.as_ref().filter(|_| !is_range);
        let mut headers = head(&key, mode, part.as_ref());
        let overridden = [
            ("content-type", input.response_content_type.is_some()),
            ("cache-control", input.response_cache_control.is_some()),
            ("content-disposition", input.response_content_disposition.is_some()),
            ("content-encoding", input.response_content_encoding.is_some()),
            ("content-language", input.response_content_language.is_some()),
            ("expires", input.response_expires.is_some()),
        ];
        for (name, _) in overridden.iter().filter(|(_, is_overridden)| *is_overridden) {
            headers.remove(*name);
        }
        let storage_class = storage::told(key.summary.replication);
        let (etag, modified) = (key.summary.etag.clone(), key.summary.modification_time);
        let expiration =
            self.expiration(&input.bucket, (&input.key, size, &key.tags), modified).await;
        let cipher = self.decrypt(&key.metadata, customer.as_ref(), (&parts, offset)).await?;
        let mut body = client.read(key, offset, length).await.map_err(errors::of)?;
        let share = self.room.for_reading(&client.settings().blocks, &mut body).await?;
        // A small object goes in one packet with its head, or is an error with a status.
        let body = body.prefetched().await.map_err(errors::of)?;
        let output = GetObjectOutput {
            accept_ranges: Some("bytes".to_owned()),
            expiration,
            storage_class,
            body: Some(data(body, cipher, share)),
            content_length: Some(length.cast_signed()),
            content_range,
            e_tag: etag.map(ETag::Strong),
            last_modified: Some(time(modified)),
            parts_count: part.and_then(|part| part.count),
            version_id,
            sse_customer_algorithm: customer.as_ref().map(|_| ALGORITHM.to_owned()),
            sse_customer_key_md5: customer.map(|customer| customer.md5),
            ..GetObjectOutput::default()
        };
        Ok(S3Response::with_headers(output, headers))
    }

    pub(crate) async fn head_object(
        &self,
        request: S3Request<HeadObjectInput>,
    ) -> S3Result<S3Response<HeadObjectOutput>> {
        encryption::check_read(&request.headers)?;
        let client = self.client(&request)?;
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let input = request.input;
        let (place, asked) = ((&*input.bucket, &*input.key), input.version_id.as_deref());
        let found = self.find_part(&client, place, asked, input.part_number).await?;
        let (version, _, part) = found;
        let version_id = versions::shown(&version, asked);
        let key = version.key;
        let conditions = Conditions {
            if_match: input.if_match,
            if_none_match: input.if_none_match,
            if_modified_since: input.if_modified_since,
            if_unmodified_since: input.if_unmodified_since,
        };
        self.secret(&key.metadata, customer.as_ref()).await?;
        conditions.check(&key)?;
        let headers = head(&key, input.checksum_mode.as_ref(), part.as_ref());
        let object = (&*input.key, key.summary.data_size, &key.tags);
        let expiration =
            self.expiration(&input.bucket, object, key.summary.modification_time).await;
        let length =
            part.as_ref().map_or(key.summary.data_size, |part| part.bytes.end - part.bytes.start);
        let output = HeadObjectOutput {
            accept_ranges: Some("bytes".to_owned()),
            expiration,
            storage_class: storage::told(key.summary.replication),
            content_length: Some(length.cast_signed()),
            e_tag: key.summary.etag.map(ETag::Strong),
            last_modified: Some(time(key.summary.modification_time)),
            parts_count: part.and_then(|part| part.count),
            version_id,
            sse_customer_algorithm: customer.as_ref().map(|_| ALGORITHM.to_owned()),
            sse_customer_key_md5: customer.map(|customer| customer.md5),
            ..HeadObjectOutput::default()
        };
        Ok(S3Response::with_headers(output, headers))
    }

    /// The source of a copy, if the conditions hold.
    pub(crate) async fn find_source(
        &self,
        client: &OzoneClient,
        source: &CopySource,
        conditions: Conditions,
    ) -> S3Result<(Version, Vec<KeyPart>)> {
        let CopySource::Bucket { bucket, key, version_id } = source else {
            return Err(S3Error::new(S3ErrorCode::NotImplemented));
        };
        let found = self.find_version(client, (bucket, key), version_id.as_deref()).await?;
        let (version, parts) = found;
        conditions.check(&version.key).map_err(|error| match error.code() {
            S3ErrorCode::NotModified => S3Error::new(S3ErrorCode::PreconditionFailed),
            _ => error,
        })?;
        Ok((version, parts))
    }

    pub(crate) async fn copy_object(
        &self,
        request: S3Request<CopyObjectInput>,
    ) -> S3Result<S3Response<CopyObjectOutput>> {
        refuse_subresources(&request.uri, &[])?;
        let client = self.client(&request)?;
        let key = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let key_of_source = CustomerKey::of(&request.headers, customer_keys::OF_SOURCE)?;
        let given = properties::of_request(&request.headers)?;
        let mut opened_to = BTreeMap::new();
        self.open_object(&request, &request.input.bucket, &mut opened_to).await?;
        let reader = self.admit_source(&request, &request.input.copy_source).await?;
        self.lock_of(&request, &request.input.bucket, &mut opened_to).await?;
        let encrypted = self.encrypt(&request, &request.input.bucket, &mut opened_to).await?;
        let replication = storage::of_request(&request.headers, self.settings.replication)?;
        let request_sum = part_checksums::Wanted::of_request(&request.headers)?.map(|sum| sum.name);
        let if_match = in_header(&request.headers, &IF_MATCH)?;
        let if_none_match = in_header(&request.headers, &IF_NONE_MATCH)?;
        let input = request.input;
        let place = (&*input.bucket, &*input.key);
        let condition = self.write_condition(&client, place, if_match, if_none_match).await?;
        let conditions = Conditions {
            if_match: input.copy_source_if_match,
            if_none_match: input.copy_source_if_none_match,
            if_modified_since: input.copy_source_if_modified_since,
            if_unmodified_since: input.copy_source_if_unmodified_since,
        };
        let (source, parts) = self.find_source(&reader, &input.copy_source, conditions).await?;
        let copy_source_version_id = versions::shown(&source, None);
        let names_version =
            matches!(&input.copy_source, CopySource::Bucket { version_id: Some(_), .. });
        let source = source.key;
        let replaces = |directive: Option<&str>| directive == Some(MetadataDirective::REPLACE);
        let is_other = replaces(input.metadata_directive.as_ref().map(|d| d.as_str()));
        let is_same = source.summary.bucket == input.bucket && source.summary.name == input.key;
        let changes = is_other
            || input.storage_class.is_some()
            || names_version
            || encrypted.is_some()
            || input.acl.is_some();
        if is_same && !changes {
            let text = "an object can be copied to itself only with other properties (x-amz-metadata-directive: REPLACE)";
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
        }
        if is_same && source.is_hsynced() && !names_version {
            let text = "an object that is open for writing cannot be copied to itself";
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
        }
        let mut metadata = if is_other { given } else { source.metadata.clone() };
        metadata.remove(ETAG);
        ozone_client::key::gdpr::forget_secret(&mut metadata);
        let of_others =
            [&customer_keys::PROPERTIES[..], &properties::OF_VERSION, &encryption::PROPERTIES]
                .concat();
        metadata.retain(|name, _| !of_others.contains(&name.as_str()));
        metadata.remove(OBJECT_ACL);
        let mut sums = Sums::new(&HeaderMap::new(), None);
        let chosen = request_sum.or(part_checksums::forget(&mut metadata));
        chosen.iter().for_each(|name| sums.want(name));
        let open = self.decrypt(&source.metadata, key_of_source.as_ref(), (&parts, 0)).await?;
        let close = encrypted.map(|secret| secret.cipher(&[], 0));
        let (server_side_encryption, ssekms_key_id) = encryption::told(&opened_to);
        metadata.append(&mut opened_to);
        let tags = match replaces(input.tagging_directive.as_ref().map(|d| d.as_str())) {
            true => tags_of(input.tagging.as_deref())?,
            false => source.tags.clone(),
        };
        let size = source.summary.data_size;
        let _share = self.room.for_copying(&client.settings().blocks, size).await?;
        let new = NewKey { size, metadata, replication, ..NewKey::default() };
        let opened =
            client.create_key_if(self.volume(), &input.bucket, &input.key, new, tags, condition);
        let writer = opened.await.map_err(errors::of)?;
        let reader = reader.read(source, 0, size).await.map_err(errors::of)?;
        let (summed, version_id) = Box::pin(copy((reader, open), (writer, close), sums)).await?;
        let sums = summed.checksums;
        let result = CopyObjectResult {
            e_tag: Some(ETag::Strong(summed.etag)),
            last_modified: Some(Timestamp::from(SystemTime::now())),
            checksum_crc32: sums.checksum_crc32,
            checksum_crc32c: sums.checksum_crc32c,
            checksum_crc64nvme: sums.checksum_crc64nvme,
            checksum_sha1: sums.checksum_sha1,
            checksum_sha256: sums.checksum_sha256,
            ..CopyObjectResult::default()
        };
        Ok(S3Response::new(CopyObjectOutput {
            copy_object_result: Some(result),
            sse_customer_algorithm: key.as_ref().map(|_| ALGORITHM.to_owned()),
            sse_customer_key_md5: key.map(|key| key.md5),
            version_id,
            copy_source_version_id,
            server_side_encryption,
            ssekms_key_id,
            ..CopyObjectOutput::default()
        }))
    }
}

/// From one key to another.
pub(crate) async fn copy(
    (mut reader, mut open): (KeyReader, Option<Cipher>),
    (mut writer, mut close): (KeyWriter, Option<Cipher>),
    mut sums: Sums,
) -> S3Result<(Summed, Option<String>)> {
    while let Some(piece) = reader.next().await.map_err(errors::of)? {
        let piece = through(&mut open, piece);
        sums.update(&piece);
        let piece = through(&mut close, piece);
        writer.write(piece).await.map_err(errors::of)?;
    }
    finish(writer, sums).await
}

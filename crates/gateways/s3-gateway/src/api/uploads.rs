//! Multipart uploads: `CreateMultipartUpload`, `UploadPart`, `ListParts` and
//! `AbortMultipartUpload`.

use std::collections::BTreeMap;
use std::time::Instant;

use http::{HeaderMap, StatusCode};
use om_proto::object::{self, ENCRYPTION_FORMAT};
use om_proto::s3::{CHECKSUM, INITIATOR};
use ozone_client::key::NewKey;
use ozone_client::key::upload::PartOf;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::properties;
use crate::api::storage;
use crate::api::tags::tags_of;
use crate::http::checksum_elements;
use crate::http::checksums::{self, Sums};
use crate::http::context::RequestContext;
use crate::http::errors;
use crate::http::part_checksums::{self, Wanted};
use crate::service::{Service, owner, time};
use crate::sse::customer_keys::{self, ALGORITHM, CustomerKey};
use crate::sse::encryption;
use crate::sse::secret::decrypt_checksums;

/// The request header that selects the checksum algorithm of a multipart upload.
pub(crate) const ALGORITHM_HEADER: &str = "x-amz-checksum-algorithm";
/// The maximum number of parts in a multipart upload, as at AWS.
const PARTS_MAX: i32 = 10_000;

pub(crate) fn number(part: i32) -> S3Result<u32> {
    let number = u32::try_from(part).ok().filter(|_| (1..=PARTS_MAX).contains(&part));
    number.ok_or_else(|| {
        let text = "the part number must be from 1 to 10000";
        S3Error::with_message(S3ErrorCode::InvalidArgument, text)
    })
}

fn initiator(name: &str) -> Initiator {
    Initiator { id: Some(name.to_owned()), display_name: Some(name.to_owned()) }
}

/// Returns the page size of `ListParts`: the value of `max-parts`, with 1000 as default and limit.
fn most(asked: Option<i32>) -> S3Result<u32> {
    let count = u32::try_from(asked.unwrap_or(1000));
    let count = count.map_err(|_| S3Error::new(S3ErrorCode::InvalidArgument))?;
    Ok(count.min(1000))
}

/// The size that S3 reports for a part of an upload with these properties.
pub(crate) fn plaintext_size(upload: &BTreeMap<String, String>, stored: u64) -> u64 {
    let is_segmented = upload.contains_key(ENCRYPTION_FORMAT);
    object::plaintext_size(stored).filter(|_| is_segmented).unwrap_or(stored)
}

/// Returns the checksum to compute for each part of an upload. SSE-C uploads get none by default,
/// because the completion would then need the customer key.
pub(crate) fn checksum_of_part(
    wanted: Option<Wanted>,
    customer: Option<&CustomerKey>,
) -> Option<&'static str> {
    wanted.map(|wanted| wanted.name).or(customer.is_none().then_some(checksums::DEFAULT))
}

fn mismatch(wanted: Wanted, sent: &str) -> S3Error {
    let text = format!(
        "Checksum Type mismatch occurred, expected checksum Type: {}, actual checksum Type: {}",
        &wanted.name[CHECKSUM.len()..],
        sent.to_ascii_lowercase()
    );
    S3Error::with_message(S3ErrorCode::InvalidRequest, text)
}

/// Rejects a request that sends or announces a checksum of another algorithm than its upload's.
pub(crate) fn check_algorithm(headers: &HeaderMap, wanted: Wanted) -> S3Result<()> {
    let expected = &wanted.name[CHECKSUM.len()..];
    for (name, value) in headers {
        let value = value.to_str().unwrap_or_default();
        let sent: Vec<&str> = match name.as_str() {
            part_checksums::TYPE => continue,
            ALGORITHM_HEADER | "x-amz-sdk-checksum-algorithm" => vec![value],
            "x-amz-trailer" => {
                value.split(',').filter_map(|name| name.trim().strip_prefix(CHECKSUM)).collect()
            }
            name => name.strip_prefix(CHECKSUM).into_iter().collect(),
        };
        if let Some(sent) = sent.iter().find(|sent| !sent.eq_ignore_ascii_case(expected)) {
            return Err(mismatch(wanted, sent));
        }
    }
    Ok(())
}

impl Service {
    pub(crate) fn upload<'a>(&'a self, bucket: &'a str, key: &'a str, id: &'a str) -> PartOf<'a> {
        PartOf { volume: self.volume(), bucket, key, id }
    }

    pub(crate) async fn create_multipart_upload(
        &self,
        request: S3Request<CreateMultipartUploadInput>,
    ) -> S3Result<S3Response<CreateMultipartUploadOutput>> {
        let client = self.client(&request)?;
        let mut metadata = properties::of_request(&request.headers)?;
        self.lock_of(&request, &request.input.bucket, &mut metadata).await?;
        self.open_object(&request, &request.input.bucket, &mut metadata).await?;
        let secret = self.encrypt(&request, &request.input.bucket, &mut metadata).await?;
        if secret.is_some() {
            // Only an OM with versioning support returns the upload properties that are needed to
            // encrypt each part.
            self.check_versions(&client, &request.input.bucket).await?;
        }
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let (server_side_encryption, ssekms_key_id) = encryption::response_headers(&metadata);
        let bucket_key_enabled = encryption::bucket_key_enabled(&metadata);
        let sum = Wanted::of_request(&request.headers)?;
        if let Some(sum) = sum {
            sum.keep(&mut metadata);
        }
        let requester = RequestContext::of(&request.extensions).requester.as_ref();
        if let Some(user) = requester.and_then(|it| it.user.as_ref())
            && *user != client.writer()
        {
            metadata.insert(INITIATOR.to_owned(), user.clone());
        }
        let replication = self.replication_of(&request, &request.input.bucket).await?;
        let CreateMultipartUploadInput { bucket, key, tagging, .. } = request.input;
        let tags = tags_of(tagging.as_deref())?;
        let new = NewKey { metadata, replication, ..NewKey::default() };
        let id = client.begin_upload(self.volume(), &bucket, &key, new, tags).await;
        let id = id.map_err(errors::of)?;
        let (abort_date, abort_rule_id) = self.abort_rule(&bucket, &key, &id).await.unzip();
        Ok(S3Response::new(CreateMultipartUploadOutput {
            abort_date,
            abort_rule_id,
            upload_id: Some(id),
            bucket: Some(bucket),
            key: Some(key),
            checksum_algorithm: sum.map(Wanted::algorithm),
            checksum_type: sum.map(Wanted::kind),
            server_side_encryption,
            ssekms_key_id,
            bucket_key_enabled,
            sse_customer_algorithm: customer.as_ref().map(|_| ALGORITHM.to_owned()),
            sse_customer_key_md5: customer.map(|customer| customer.md5),
            ..CreateMultipartUploadOutput::default()
        }))
    }

    pub(crate) async fn upload_part(
        &self,
        request: S3Request<UploadPartInput>,
    ) -> S3Result<S3Response<UploadPartOutput>> {
        let client = self.client(&request)?;
        let mut sums = Sums::of_request(&request);
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let input = request.input;
        let number = number(input.part_number)?;
        let size = input.content_length.and_then(|l| u64::try_from(l).ok()).unwrap_or(0);
        let part = self.upload(&input.bucket, &input.key, &input.upload_id);
        let start = Instant::now();
        let writer = client.create_part(part, number, size).await.map_err(errors::of)?;
        self.metrics.puts.metadata.took(start.elapsed());
        let secret = self.secret(writer.upload_properties(), customer.as_ref()).await?;
        let (wanted, sent) = (
            Wanted::of_upload(writer.upload_properties()),
            checksums::of_request(&request.headers),
        );
        if let Some(wanted) = wanted {
            check_algorithm(&request.headers, wanted)?;
            if wanted.is_composite && sent.is_empty() {
                return Err(mismatch(wanted, "null"));
            }
        }
        if let Some(name) = checksum_of_part(wanted, customer.as_ref()) {
            sums.want(name);
        }
        let (server_side_encryption, ssekms_key_id) =
            encryption::response_headers(writer.upload_properties());
        let bucket_key_enabled = encryption::bucket_key_enabled(writer.upload_properties());
        let writer = self.object_writer(writer, size, sums, secret, number)?;
        let ((mut summed, _), _) =
            writer.upload(input.body, input.content_length, &self.metrics.puts.bytes).await?;
        summed.checksums.retain(|name, _| wanted.is_some() || sent.contains(&name.as_str()));
        let output = UploadPartOutput {
            e_tag: Some(ETag::Strong(summed.etag)),
            server_side_encryption,
            ssekms_key_id,
            bucket_key_enabled,
            sse_customer_algorithm: customer.as_ref().map(|_| ALGORITHM.to_owned()),
            sse_customer_key_md5: customer.map(|customer| customer.md5),
            ..UploadPartOutput::default()
        };
        Ok(S3Response::with_headers(output, checksums::headers(&summed.checksums)))
    }

    pub(crate) async fn abort_multipart_upload(
        &self,
        request: S3Request<AbortMultipartUploadInput>,
    ) -> S3Result<S3Response<AbortMultipartUploadOutput>> {
        let client = self.client(&request)?;
        let AbortMultipartUploadInput { bucket, key, upload_id, .. } = request.input;
        let upload = self.upload(&bucket, &key, &upload_id);
        client.abort_upload(upload).await.map_err(errors::of)?;
        let output = AbortMultipartUploadOutput::default();
        Ok(S3Response::with_status(output, StatusCode::NO_CONTENT))
    }

    pub(crate) async fn list_parts(
        &self,
        request: S3Request<ListPartsInput>,
    ) -> S3Result<S3Response<ListPartsOutput>> {
        let client = self.client(&request)?;
        let ListPartsInput { bucket, key, upload_id, max_parts, part_number_marker, .. } =
            request.input;
        let after = u32::try_from(part_number_marker.unwrap_or(0));
        let after = after.map_err(|_| S3Error::new(S3ErrorCode::InvalidArgument))?;
        let upload = self.upload(&bucket, &key, &upload_id);
        let found = client.list_parts_with_replication(upload, after, most(max_parts)?).await;
        let (found, replication) = found.map_err(errors::of)?;
        let signed = |number: u32| i32::try_from(number).ok();
        let next = found.parts.last().filter(|_| found.has_more);
        let next = next.and_then(|part| signed(part.number));
        let wanted = Wanted::of_upload(&found.properties);
        // If the encryption key is unavailable, the parts are listed without their encrypted
        // checksums.
        let secret = match CustomerKey::of(&request.headers, customer_keys::OWN)? {
            Some(customer) => self.secret(&found.properties, Some(&customer)).await?,
            None => self.secret(&found.properties, None).await.ok().flatten(),
        };
        let shown = found.parts.into_iter().map(|mut part| {
            decrypt_checksums(secret.as_ref(), &mut part.checksums);
            // If the client sent its own checksum, hide the default one, which only the completion
            // uses.
            if part.checksums.len() > 1 {
                part.checksums.remove(checksums::DEFAULT);
            }
            let [crc32, crc32c, crc64nvme, sha1, sha256] =
                checksum_elements::to_fields(&part.checksums);
            Part {
                e_tag: Some(ETag::Strong(part.etag)),
                last_modified: Some(time(part.modification_time)),
                part_number: signed(part.number),
                size: Some(plaintext_size(&found.properties, part.size).cast_signed()),
                checksum_crc32: crc32,
                checksum_crc32c: crc32c,
                checksum_crc64nvme: crc64nvme,
                checksum_sha1: sha1,
                checksum_sha256: sha256,
            }
        });
        let name = found.owner.unwrap_or_else(|| client.writer());
        let (abort_date, abort_rule_id) = self.abort_rule(&bucket, &key, &upload_id).await.unzip();
        Ok(S3Response::new(ListPartsOutput {
            abort_date,
            abort_rule_id,
            parts: Some(shown.collect()),
            is_truncated: Some(found.has_more),
            checksum_algorithm: wanted.map(Wanted::algorithm),
            checksum_type: wanted.map(Wanted::kind),
            next_part_number_marker: next,
            part_number_marker: signed(after),
            max_parts: signed(most(max_parts)?),
            initiator: Some(initiator(found.properties.get(INITIATOR).unwrap_or(&name))),
            owner: Some(owner(&name)),
            storage_class: Some(StorageClass::from_static(storage::class(replication))),
            bucket: Some(bucket),
            key: Some(key),
            upload_id: Some(upload_id),
            ..ListPartsOutput::default()
        }))
    }
}

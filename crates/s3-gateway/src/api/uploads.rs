//! Multipart uploads.

use std::collections::BTreeMap;
use std::time::SystemTime;

use http::{HeaderMap, StatusCode};
use md5::{Digest, Md5};
use om_proto::Status;
use om_proto::s3::NULL_VERSION;
use ozone_client::OzoneClient;
use ozone_client::key::NewKey;
use ozone_client::key::upload::{PartOf, UploadedPart};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::objects::{copy, write};
use crate::api::properties;
use crate::api::storage;
use crate::api::tags::tags_of;
use crate::api::versions;
use crate::http::checksums::{self, Sums};
use crate::http::chunked::Trailers;
use crate::http::conditions::Conditions;
use crate::http::errors;
use crate::http::part_checksums::{self, Wanted};
use crate::service::{Service, owner, time};
use crate::sse::cipher::Cipher;
use crate::sse::customer_keys::{self, ALGORITHM, CustomerKey};
use crate::sse::encryption;

/// Parts of an upload, as at AWS.
const PARTS_MAX: i32 = 10_000;

fn number(part: i32) -> S3Result<u32> {
    let number = u32::try_from(part).ok().filter(|_| (1..=PARTS_MAX).contains(&part));
    number.ok_or_else(|| {
        let text = "part numbers go from 1 to 10000";
        S3Error::with_message(S3ErrorCode::InvalidArgument, text)
    })
}

/// A client that sent a part again may name both: the later one counts, as with Java's gateway.
fn last_of_each(parts: Vec<CompletedPart>) -> Vec<CompletedPart> {
    let mut kept: Vec<CompletedPart> = Vec::with_capacity(parts.len());
    for part in parts {
        if kept.last().is_some_and(|before| before.part_number == part.part_number) {
            kept.pop();
        }
        kept.push(part);
    }
    kept
}

fn initiator(name: &str) -> Initiator {
    Initiator { id: Some(name.to_owned()), display_name: Some(name.to_owned()) }
}

/// How many an answer may have.
fn most(asked: Option<i32>) -> S3Result<u32> {
    let count = u32::try_from(asked.unwrap_or(1000));
    let count = count.map_err(|_| S3Error::new(S3ErrorCode::InvalidArgument))?;
    Ok(count.min(1000))
}

/// The ETag of an object that is made of these parts.
fn etag_of(parts: &[(u32, String)]) -> String {
    let mut sum = Md5::new();
    for (_, etag) in parts {
        sum.update(hex::decode(etag).unwrap_or_default());
    }
    format!("{}-{}", hex::encode(sum.finalize()), parts.len())
}

/// What a client says of an upload that it completes: checksums in the order of [`checksums::NAMES`].
struct Claimed {
    of_parts: Vec<[Option<String>; 5]>,
    whole: [Option<String>; 5],
    size: Option<i64>,
}

fn sums_of_part(part: &CompletedPart) -> [Option<String>; 5] {
    [
        part.checksum_crc32.clone(),
        part.checksum_crc32c.clone(),
        part.checksum_crc64nvme.clone(),
        part.checksum_sha1.clone(),
        part.checksum_sha256.clone(),
    ]
}

impl Service {
    /// What encrypts a part, as its upload was begun.
    async fn cipher_of_part(
        &self,
        upload: &BTreeMap<String, String>,
        customer: Option<&CustomerKey>,
        number: u32,
    ) -> S3Result<Option<Cipher>> {
        let secret = self.secret(upload, customer).await?;
        Ok(secret.map(|secret| secret.cipher_of_part(number)))
    }

    fn upload<'a>(&'a self, bucket: &'a str, key: &'a str, id: &'a str) -> PartOf<'a> {
        PartOf { volume: self.volume(), bucket, key, id }
    }

    /// Holds what a client says of an upload that it completes against its parts. Returns the checksums that the
    /// object keeps, and what the upload has kept.
    async fn check_sums(
        &self,
        client: &OzoneClient,
        upload: PartOf<'_>,
        named: &[(u32, String)],
        (claimed, customer): (Claimed, Option<&CustomerKey>),
    ) -> S3Result<(BTreeMap<String, String>, BTreeMap<String, String>)> {
        let (mut known, mut properties, mut wanted) = (BTreeMap::new(), BTreeMap::new(), None);
        let mut after = 0;
        loop {
            // What is wrong with the upload itself is said when it is completed.
            let Ok(page) = client.list_parts(upload, after, 1000).await else { break };
            wanted = Wanted::of_upload(&page.properties);
            properties = page.properties;
            after = page.parts.last().map_or(0, |part| part.number);
            known.extend(page.parts.into_iter().map(|part| (part.number, part)));
            if !page.has_more || wanted.is_none() && claimed.size.is_none() {
                break;
            }
        }
        let parts = named.iter().map(|(number, etag)| {
            known.get(number).filter(|part| part.etag == *etag.trim_matches('"'))
        });
        let Some(parts) = parts.collect::<Option<Vec<&UploadedPart>>>() else {
            return Ok((BTreeMap::new(), properties));
        };
        if customer.is_some() || parts.iter().any(|part| !part.checksums.is_empty()) {
            // What is known of data in clear is for those who have the key.
            self.secret(&properties, customer).await?;
        }
        for (part, claimed) in parts.iter().zip(&claimed.of_parts) {
            for (name, claimed) in checksums::NAMES.iter().zip(claimed) {
                let is_other =
                    |sum: &String| claimed.as_ref().is_some_and(|claimed| claimed != sum);
                if part.checksums.get(*name).is_some_and(is_other) {
                    let text = format!("part {} has another {name}", part.number);
                    return Err(S3Error::with_message(S3ErrorCode::InvalidPart, text));
                }
            }
        }
        let size: u64 = parts.iter().map(|part| part.size).sum();
        if let Some(claimed) = claimed.size.filter(|claimed| u64::try_from(*claimed) != Ok(size)) {
            let text = format!("the object would have {size} bytes, not {claimed}");
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
        }
        let Some(wanted) = wanted else { return Ok((BTreeMap::new(), properties)) };
        let of_wanted =
            checksums::NAMES.iter().zip(&claimed.whole).find(|(name, _)| **name == wanted.name);
        let sums =
            wanted.complete(&parts, of_wanted.and_then(|(_, claimed)| claimed.as_deref()))?;
        Ok((sums, properties))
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
            // Only it tells with what the parts have to be encrypted.
            self.check_versions(&client, &request.input.bucket).await?;
        }
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let (server_side_encryption, ssekms_key_id) = encryption::told(&metadata);
        let sum = Wanted::of_request(&request.headers)?;
        if let Some(sum) = sum {
            sum.keep(&mut metadata);
        }
        let replication = storage::of_request(&request.headers, self.settings.replication)?;
        let CreateMultipartUploadInput { bucket, key, tagging, .. } = request.input;
        let tags = tags_of(tagging.as_deref())?;
        let new = NewKey { metadata, replication, ..NewKey::default() };
        let id = client.begin_upload(self.volume(), &bucket, &key, new, tags).await;
        Ok(S3Response::new(CreateMultipartUploadOutput {
            upload_id: Some(id.map_err(errors::of)?),
            bucket: Some(bucket),
            key: Some(key),
            checksum_algorithm: sum.map(Wanted::algorithm),
            checksum_type: sum.map(Wanted::kind),
            server_side_encryption,
            ssekms_key_id,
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
        let mut sums = Sums::new(&request.headers, request.extensions.get::<Trailers>().cloned());
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let input = request.input;
        let number = number(input.part_number)?;
        let size = input.content_length.and_then(|l| u64::try_from(l).ok()).unwrap_or(0);
        let part = self.upload(&input.bucket, &input.key, &input.upload_id);
        let _share = self.room.for_writing(&client.settings().blocks, input.content_length).await?;
        let writer = client.create_part(part, number, size).await.map_err(errors::of)?;
        let cipher =
            self.cipher_of_part(writer.upload_properties(), customer.as_ref(), number).await?;
        if let Some(wanted) = Wanted::of_upload(writer.upload_properties()) {
            sums.want(wanted.name);
        }
        let (server_side_encryption, ssekms_key_id) = encryption::told(writer.upload_properties());
        let (summed, _) = write(writer, cipher, input.body, input.content_length, sums).await?;
        let sums = summed.checksums;
        Ok(S3Response::new(UploadPartOutput {
            e_tag: Some(ETag::Strong(summed.etag)),
            checksum_crc32: sums.checksum_crc32,
            checksum_crc32c: sums.checksum_crc32c,
            checksum_crc64nvme: sums.checksum_crc64nvme,
            checksum_sha1: sums.checksum_sha1,
            checksum_sha256: sums.checksum_sha256,
            server_side_encryption,
            ssekms_key_id,
            sse_customer_algorithm: customer.as_ref().map(|_| ALGORITHM.to_owned()),
            sse_customer_key_md5: customer.map(|customer| customer.md5),
            ..UploadPartOutput::default()
        }))
    }

    pub(crate) async fn upload_part_copy(
        &self,
        request: S3Request<UploadPartCopyInput>,
    ) -> S3Result<S3Response<UploadPartCopyOutput>> {
        let client = self.client(&request)?;
        let reader = self.admit_source(&request, &request.input.copy_source).await?;
        let input = request.input;
        let number = number(input.part_number)?;
        let conditions = Conditions {
            if_match: input.copy_source_if_match,
            if_none_match: input.copy_source_if_none_match,
            if_modified_since: input.copy_source_if_modified_since,
            if_unmodified_since: input.copy_source_if_unmodified_since,
        };
        let found = self.find_source(&reader, &input.copy_source, conditions).await?;
        let (source, parts) = found;
        let copy_source_version_id = versions::shown(&source, None);
        let source = source.key;
        let key = CustomerKey::of(&request.headers, customer_keys::OF_SOURCE)?;
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let size = source.summary.data_size;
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
        let part = self.upload(&input.bucket, &input.key, &input.upload_id);
        let length = range.end - range.start;
        let _share = self.room.for_copying(&client.settings().blocks, length).await?;
        let writer = client.create_part(part, number, length).await.map_err(errors::of)?;
        let place = (parts.as_slice(), range.start);
        let open = self.decrypt(&source.metadata, key.as_ref(), place).await?;
        let close =
            self.cipher_of_part(writer.upload_properties(), customer.as_ref(), number).await?;
        let reader = reader.read(source, range.start, length).await.map_err(errors::of)?;
        let (server_side_encryption, ssekms_key_id) = encryption::told(writer.upload_properties());
        let mut sums = Sums::new(&HeaderMap::new(), None);
        if let Some(wanted) = Wanted::of_upload(writer.upload_properties()) {
            sums.want(wanted.name);
        }
        let (summed, _) = Box::pin(copy((reader, open), (writer, close), sums)).await?;
        let sums = summed.checksums;
        let result = CopyPartResult {
            e_tag: Some(ETag::Strong(summed.etag)),
            last_modified: Some(Timestamp::from(SystemTime::now())),
            checksum_crc32: sums.checksum_crc32,
            checksum_crc32c: sums.checksum_crc32c,
            checksum_crc64nvme: sums.checksum_crc64nvme,
            checksum_sha1: sums.checksum_sha1,
            checksum_sha256: sums.checksum_sha256,
        };
        Ok(S3Response::new(UploadPartCopyOutput {
            copy_part_result: Some(result),
            copy_source_version_id,
            server_side_encryption,
            ssekms_key_id,
            sse_customer_algorithm: customer.as_ref().map(|_| ALGORITHM.to_owned()),
            sse_customer_key_md5: customer.map(|customer| customer.md5),
            ..UploadPartCopyOutput::default()
        }))
    }

    pub(crate) async fn complete_multipart_upload(
        &self,
        request: S3Request<CompleteMultipartUploadInput>,
    ) -> S3Result<S3Response<CompleteMultipartUploadOutput>> {
        let client = self.client(&request)?;
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let input = request.input;
        let parts = input.multipart_upload.and_then(|upload| upload.parts).unwrap_or_default();
        if parts.is_empty() {
            return Err(S3Error::new(S3ErrorCode::MalformedXML));
        }
        let parts = last_of_each(parts);
        let claimed = Claimed {
            of_parts: parts.iter().map(sums_of_part).collect(),
            whole: [
                input.checksum_crc32,
                input.checksum_crc32c,
                input.checksum_crc64nvme,
                input.checksum_sha1,
                input.checksum_sha256,
            ],
            size: input.mpu_object_size,
        };
        let part = |part: CompletedPart| -> S3Result<(u32, String)> {
            let etag = part.e_tag.map(ETag::into_value).unwrap_or_default();
            Ok((number(part.part_number.unwrap_or(0))?, etag))
        };
        let parts = parts.into_iter().map(part).collect::<S3Result<Vec<_>>>()?;
        let place = (&*input.bucket, &*input.key);
        let condition =
            self.write_condition(&client, place, input.if_match, input.if_none_match).await?;
        let upload = self.upload(&input.bucket, &input.key, &input.upload_id);
        let whole = etag_of(&parts);
        let (sums, properties) =
            self.check_sums(&client, upload, &parts, (claimed, customer.as_ref())).await?;
        let (server_side_encryption, ssekms_key_id) = encryption::told(&properties);
        let done = client.complete_upload_version(upload, parts, condition, sums.clone()).await;
        let (done, version_id, sums) = match done {
            Ok((etag, version)) => (etag, version, sums),
            Err(error) if error.status() == Some(Status::NoSuchMultipartUploadError) => {
                // The answer to the first time may have been lost.
                let found = self.find(&client, &input.bucket, &input.key).await.ok();
                let found = found.filter(|key| key.summary.etag.as_deref() == Some(&*whole));
                (whole, None, found.ok_or_else(|| errors::of(error))?.metadata)
            }
            Err(error) => return Err(errors::of(error)),
        };
        let [crc32, crc32c, crc64nvme, sha1, sha256] =
            checksums::NAMES.map(|name| sums.get(name).cloned());
        let has_sum = checksums::NAMES.iter().any(|name| sums.contains_key(*name));
        let output = CompleteMultipartUploadOutput {
            e_tag: Some(ETag::Strong(done)),
            checksum_crc32: crc32,
            checksum_crc32c: crc32c,
            checksum_crc64nvme: crc64nvme,
            checksum_sha1: sha1,
            checksum_sha256: sha256,
            checksum_type: has_sum.then(|| part_checksums::kind(&sums)),
            server_side_encryption,
            ssekms_key_id,
            location: Some(format!("/{}/{}", input.bucket, input.key)),
            version_id: version_id.filter(|id| id != NULL_VERSION),
            bucket: Some(input.bucket),
            key: Some(input.key),
            ..CompleteMultipartUploadOutput::default()
        };
        let headers = customer.as_ref().map(CustomerKey::told).unwrap_or_default();
        Ok(S3Response::with_headers(output, headers))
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
        let found = client.list_parts(upload, after, most(max_parts)?).await;
        let found = found.map_err(errors::of)?;
        let signed = |number: u32| i32::try_from(number).ok();
        let next = found.parts.last().filter(|_| found.has_more);
        let next = next.and_then(|part| signed(part.number));
        let wanted = Wanted::of_upload(&found.properties);
        let shown = found.parts.into_iter().map(|part| {
            let [crc32, crc32c, crc64nvme, sha1, sha256] =
                checksums::NAMES.map(|name| part.checksums.get(name).cloned());
            Part {
                e_tag: Some(ETag::Strong(part.etag)),
                last_modified: Some(time(part.modification_time)),
                part_number: signed(part.number),
                size: Some(part.size.cast_signed()),
                checksum_crc32: crc32,
                checksum_crc32c: crc32c,
                checksum_crc64nvme: crc64nvme,
                checksum_sha1: sha1,
                checksum_sha256: sha256,
            }
        });
        let name = found.owner.unwrap_or_else(|| client.writer());
        Ok(S3Response::new(ListPartsOutput {
            parts: Some(shown.collect()),
            is_truncated: Some(found.has_more),
            checksum_algorithm: wanted.map(Wanted::algorithm),
            checksum_type: wanted.map(Wanted::kind),
            next_part_number_marker: next,
            part_number_marker: signed(after),
            max_parts: Some(max_parts.unwrap_or(1000)),
            initiator: Some(initiator(&name)),
            owner: Some(owner(&name)),
            storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
            bucket: Some(bucket),
            key: Some(key),
            upload_id: Some(upload_id),
            ..ListPartsOutput::default()
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_that_is_named_twice_is_the_later_one() {
        let part = |(number, etag): (i32, &str)| CompletedPart {
            part_number: Some(number),
            e_tag: Some(ETag::Strong(etag.to_owned())),
            ..CompletedPart::default()
        };
        let parts = last_of_each([(1, "a"), (1, "b"), (2, "c")].map(part).to_vec());
        let kept: Vec<_> = parts.iter().map(|part| part.e_tag.as_ref().unwrap().value()).collect();
        assert_eq!(kept, ["b", "c"]);
    }
}

//! `CompleteMultipartUpload`: verifies the listed parts and their checksums, and commits them as
//! one object.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderValue};
use md5::{Digest, Md5};
use om_proto::Status;
use om_proto::object::{self, ENCRYPTION_FORMAT, PART_SIZES, UPLOAD_ID};
use om_proto::s3::{CHECKSUM, NULL_VERSION, VERSION_ID};
use ozone_client::OzoneClient;
use ozone_client::key::upload::{PartOf, UploadedPart, UploadedParts};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::summary;
use crate::api::uploads::{ALGORITHM_HEADER, check_algorithm, number, plaintext_size};
use crate::authn::caller::Caller;
use crate::http::checksum_elements;
use crate::http::checksums::Checksums;
use crate::http::errors;
use crate::http::location;
use crate::http::part_checksums::{self, Wanted};
use crate::notify::events::{self, Events};
use crate::service::Service;
use crate::sse::customer_keys::{self, CustomerKey};
use crate::sse::encryption;
use crate::sse::secret::decrypt_checksums;

/// The minimum plaintext size in bytes of every part except the last.
const PART_BYTES_MIN: u64 = 5 << 20;

type Properties = BTreeMap<String, String>;

/// A part as listed in a `CompleteMultipartUpload` request.
struct NamedPart {
    number: u32,
    etag: String,
    checksums: Checksums,
}

/// The object that a completed multipart upload created.
struct Completed {
    etag: String,
    version_id: Option<String>,
    /// The object's properties, with checksums decrypted.
    properties: Properties,
    /// The generation of the object, if an earlier request has completed it.
    repeats: Option<u64>,
}

/// Parses the parts that the request lists. A client that retried a part may list its number twice
/// in a row; the later entry wins, as in Java Ozone's gateway.
fn named_parts(parts: Vec<CompletedPart>) -> S3Result<Vec<NamedPart>> {
    let mut named: Vec<NamedPart> = Vec::with_capacity(parts.len());
    for part in parts {
        let (Some(part_number), Some(etag)) = (part.part_number, part.e_tag) else {
            let text = "a Part must have a PartNumber and an ETag";
            return Err(S3Error::with_message(S3ErrorCode::MalformedXML, text));
        };
        let (number, etag) = (number(part_number)?, etag.into_value());
        named.pop_if(|before| before.number == number);
        let checksums = checksum_elements::from_fields([
            part.checksum_crc32,
            part.checksum_crc32c,
            part.checksum_crc64nvme,
            part.checksum_sha1,
            part.checksum_sha256,
        ]);
        named.push(NamedPart { number, etag, checksums });
    }
    Ok(named)
}

/// Computes the ETag of a multipart object: the MD5 of the parts' ETags, followed by the number of
/// parts.
fn etag_of(parts: &[NamedPart]) -> String {
    let mut sum = Md5::new();
    for part in parts {
        sum.update(hex::decode(&part.etag).unwrap_or_default());
    }
    format!("{}-{}", hex::encode(sum.finalize()), parts.len())
}

fn invalid(text: String) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidRequest, text)
}

/// Lists all parts of a multipart upload. Returns `None` if the upload does not exist or the caller
/// may not list its parts; the completion itself then reports any error.
async fn list_all(client: &OzoneClient, upload: PartOf<'_>) -> S3Result<Option<UploadedParts>> {
    let mut all = UploadedParts { has_more: true, ..UploadedParts::default() };
    while all.has_more {
        let after = all.parts.last().map_or(0, |part| part.number);
        let mut page = match client.list_parts(upload, after, 1000).await {
            Ok(page) => page,
            Err(error) => match error.status() {
                Some(Status::NoSuchMultipartUploadError | Status::PermissionDenied) => {
                    return Ok(None);
                }
                _ => return Err(errors::of(error)),
            },
        };
        page.has_more &= !page.parts.is_empty();
        all.parts.append(&mut page.parts);
        all = UploadedParts { parts: all.parts, ..page };
    }
    Ok(Some(all))
}

/// Returns the uploaded parts that the request lists, or `None` if one of them is missing or has a
/// different ETag.
fn select(named: &[NamedPart], uploaded: &[UploadedPart]) -> Option<Vec<UploadedPart>> {
    let parts = named.iter().map(|named| {
        let at = uploaded.binary_search_by_key(&named.number, |part| part.number).ok()?;
        Some(uploaded[at].clone()).filter(|part| part.etag == named.etag.trim_matches('"'))
    });
    parts.collect()
}

/// The plaintext size of the object that the listed parts make.
fn object_size(named: &[NamedPart], uploaded: &UploadedParts) -> Option<u64> {
    let parts = select(named, &uploaded.parts)?;
    Some(parts.iter().map(|part| plaintext_size(&uploaded.properties, part.size)).sum())
}

fn check_sizes(parts: &[UploadedPart], expected: Option<i64>) -> S3Result<()> {
    let size: u64 = parts.iter().map(|part| part.size).sum();
    match expected.filter(|expected| u64::try_from(*expected) != Ok(size)) {
        Some(expected) => {
            Err(invalid(format!("the object would have {size} bytes, not {expected}")))
        }
        None => Ok(()),
    }
}

/// Verifies every checksum in the request, and returns the checksums to store with the object.
fn verify_checksums(
    headers: &HeaderMap,
    mut wanted: Option<Wanted>,
    named: &[NamedPart],
    parts: &[UploadedPart],
) -> S3Result<Properties> {
    let header = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
    let sent = headers.keys().map(http::HeaderName::as_str).filter(|name| {
        name.starts_with(CHECKSUM) && ![part_checksums::TYPE, ALGORITHM_HEADER].contains(name)
    });
    let declared = wanted;
    if let Some(name) = sent.min().filter(|_| wanted.is_none()) {
        // An upload that was created without a checksum algorithm can still be verified if all its
        // parts were sent with the algorithm of this header.
        let is_composite = header(name).is_some_and(|sum| sum.contains('-'));
        let kind = if is_composite { ChecksumType::COMPOSITE } else { ChecksumType::FULL_OBJECT };
        let algorithm =
            HeaderValue::try_from(&name[CHECKSUM.len()..]).map_err(S3Error::internal_error)?;
        let mut implied = HeaderMap::new();
        implied.insert(ALGORITHM_HEADER, algorithm);
        implied.insert(part_checksums::TYPE, HeaderValue::from_static(kind));
        wanted = Wanted::of_request(&implied)?;
    }
    for (part, named) in parts.iter().zip(named) {
        for (name, sent) in &named.checksums {
            if part.checksums.get(name) != Some(sent) {
                let text = format!("part {} was not uploaded with this {name}", part.number);
                return Err(S3Error::with_message(S3ErrorCode::InvalidPart, text));
            }
        }
    }
    let parts: Vec<_> = parts.iter().collect();
    let Some(wanted) = wanted else { return Ok(part_checksums::by_default(&parts)) };
    check_algorithm(headers, wanted)?;
    let kind = wanted.kind();
    if let Some(sent) =
        header(part_checksums::TYPE).filter(|sent| !sent.eq_ignore_ascii_case(kind.as_str()))
    {
        let kind = kind.as_str();
        return Err(invalid(format!("the upload has the checksum type {kind}, got {sent}")));
    }
    let properties = wanted.complete(&parts, header(wanted.name))?;
    let lacks_checksum =
        |(_, named): &(_, &NamedPart)| !named.checksums.iter().any(|(name, _)| name == wanted.name);
    match parts
        .iter()
        .zip(named)
        .find(lacks_checksum)
        .filter(|_| declared.is_some() && wanted.is_composite)
    {
        Some((part, _)) => Err(invalid(format!(
            "the upload has a composite checksum, but the request lacks the {} of part {}",
            wanted.name, part.number
        ))),
        None => Ok(properties),
    }
}

impl Service {
    /// Returns the uploaded parts against which a completion is verified. Falls back to listing
    /// them as the bucket owner, because Ozone's ACLs let a user overwrite a key that they cannot
    /// read, but then deny them the listing of their own parts.
    async fn uploaded_parts<T>(
        &self,
        request: &S3Request<T>,
        client: &OzoneClient,
        upload: PartOf<'_>,
    ) -> S3Result<Option<UploadedParts>> {
        if let Some(parts) = list_all(client, upload).await? {
            return Ok(Some(parts));
        }
        let bucket = Box::pin(self.bucket_of_request(request, upload.bucket)).await.ok();
        let Some(owner) = bucket.as_ref().and_then(|bucket| bucket.owner.as_deref()) else {
            return Ok(None);
        };
        match Box::pin(list_all(&self.client_of(&Caller::new(owner)), upload)).await {
            // A secure Java OM rejects a request on behalf of a user without that user's signature.
            Err(error) if error.status_code().is_some_and(|it| it.is_client_error()) => Ok(None),
            listed => listed,
        }
    }

    /// Verifies the request against the uploaded parts. Returns the properties that the completion adds, as they
    /// are stored, and those that the response shows.
    async fn verify_upload(
        &self,
        request: &S3Request<CompleteMultipartUploadInput>,
        named: &[NamedPart],
        uploaded: UploadedParts,
        customer: Option<&CustomerKey>,
    ) -> S3Result<(Properties, Properties)> {
        let mut shown = uploaded.properties;
        let Some(mut parts) = select(named, &uploaded.parts) else {
            return Ok((Properties::new(), shown));
        };
        let stored: Vec<_> = parts.iter().map(|part| (part.number, part.size)).collect();
        // An SSE-C upload needs its key at completion only to decrypt checksums.
        let needs_key = customer.is_some() || parts.iter().any(|part| !part.checksums.is_empty());
        let secret = if needs_key { self.secret(&shown, customer).await? } else { None };
        for part in &mut parts {
            part.size = plaintext_size(&shown, part.size);
            decrypt_checksums(secret.as_ref(), &mut part.checksums);
        }
        // The OM sees only ciphertext sizes, so the gateway enforces the minimum plaintext size.
        let is_short = |part: &UploadedPart| part.size < PART_BYTES_MIN;
        if shown.contains_key(ENCRYPTION_FORMAT) && parts.iter().rev().skip(1).any(is_short) {
            return Err(S3Error::new(S3ErrorCode::EntityTooSmall));
        }
        check_sizes(&parts, request.input.mpu_object_size)?;
        if uploaded.owner.is_none() && shown.is_empty() {
            // A Java OM returns no part checksums, and stores no properties at completion.
            return Ok((Properties::new(), shown));
        }
        let mut added =
            verify_checksums(&request.headers, Wanted::of_upload(&shown), named, &parts)?;
        shown.extend(added.clone());
        if let Some(secret) = secret {
            secret.encrypt_checksums(&mut added)?;
        }
        added.insert(PART_SIZES.to_owned(), object::encode_parts(&stored));
        Ok((added, shown))
    }

    /// Returns the object that this upload has already created, if any. A client retries the
    /// completion if the first response was lost.
    async fn completed_before(
        &self,
        client: &OzoneClient,
        upload: PartOf<'_>,
        named: &[NamedPart],
        customer: Option<&CustomerKey>,
    ) -> Option<Completed> {
        let etag = etag_of(named);
        let key = self.find(client, upload.bucket, upload.key).await.ok();
        let key = key.filter(|key| key.summary.etag.as_ref() == Some(&etag))?;
        let (mut properties, repeats) = (key.metadata, Some(key.generation));
        let is_of_upload = match properties.get(UPLOAD_ID) {
            Some(id) => id == upload.id,
            // A Java OM does not store the upload id, so the matching ETag has to suffice.
            None => !client.knows_versions(upload.volume, upload.bucket).await,
        };
        if !is_of_upload {
            return None;
        }
        let secret = self.secret(&properties, customer).await.ok().flatten();
        decrypt_checksums(secret.as_ref(), &mut properties);
        Some(Completed {
            etag,
            version_id: properties.get(VERSION_ID).cloned(),
            properties,
            repeats,
        })
    }

    pub(crate) async fn complete_multipart_upload(
        &self,
        mut request: S3Request<CompleteMultipartUploadInput>,
    ) -> S3Result<S3Response<CompleteMultipartUploadOutput>> {
        let client = self.client(&request)?;
        let customer = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let parts = request.input.multipart_upload.take().and_then(|upload| upload.parts);
        let named = named_parts(parts.unwrap_or_default())?;
        if named.is_empty() {
            return Err(S3Error::new(S3ErrorCode::MalformedXML));
        }
        let input = &request.input;
        let (if_match, if_none_match) = (input.if_match.clone(), input.if_none_match.clone());
        let object_path = (&*input.bucket, &*input.key);
        let condition = self.write_condition(&client, object_path, if_match, if_none_match).await?;
        let upload = self.upload(&input.bucket, &input.key, &input.upload_id);
        let uploaded = self.uploaded_parts(&request, &client, upload).await?;
        let mut size = uploaded.as_ref().and_then(|uploaded| object_size(&named, uploaded));
        let (mut added, properties) = match uploaded {
            Some(found) => self.verify_upload(&request, &named, found, customer.as_ref()).await?,
            None => Default::default(),
        };
        added.insert(UPLOAD_ID.to_owned(), input.upload_id.clone());
        let parts = named.iter().map(|part| (part.number, part.etag.clone())).collect();
        let done = match client.complete_upload_version(upload, parts, condition, added).await {
            Ok((etag, version_id)) => Completed { etag, version_id, properties, repeats: None },
            Err(error) if error.status() == Some(Status::NoSuchMultipartUploadError) => {
                let before = self.completed_before(&client, upload, &named, customer.as_ref());
                before.await.ok_or_else(|| errors::of(error))?
            }
            Err(error) => return Err(errors::of(error)),
        };
        let version_id = done.version_id.filter(|id| id != NULL_VERSION);
        let events = Events::of(&request.extensions);
        if size.is_none() && events.is_recording() {
            // A repeated completion finds no parts.
            let key = Box::pin(self.find(&client, &input.bucket, &input.key)).await.ok();
            let key = key.filter(|key| key.summary.etag.as_ref() == Some(&done.etag));
            size = key.map(|key| summary::of_key(&key).data_size);
        }
        if let Some(generation) = done.repeats {
            events.repeats(generation);
        }
        events.created(
            events::COMPLETE_UPLOAD,
            &input.key,
            size,
            &done.etag,
            version_id.as_deref(),
        );
        let sums = checksum_elements::to_fields(&done.properties);
        let origin = location::origin(&request.uri, &request.headers, &request.extensions);
        let has_sum = sums.iter().any(Option::is_some);
        let [checksum_crc32, checksum_crc32c, checksum_crc64nvme, checksum_sha1, checksum_sha256] =
            sums;
        let output = CompleteMultipartUploadOutput {
            e_tag: Some(ETag::Strong(done.etag)),
            checksum_crc32,
            checksum_crc32c,
            checksum_crc64nvme,
            checksum_sha1,
            checksum_sha256,
            checksum_type: has_sum.then(|| part_checksums::kind(&done.properties)),
            location: Some(origin + request.uri.path()),
            version_id,
            bucket: Some(input.bucket.clone()),
            key: Some(input.key.clone()),
            ..CompleteMultipartUploadOutput::default()
        };
        let mut headers = encryption::headers(&done.properties);
        headers.extend(customer.as_ref().map(CustomerKey::headers).unwrap_or_default());
        Ok(S3Response::with_headers(output, headers))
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
        let parts = named_parts([(1, "a"), (1, "b"), (2, "c")].map(part).to_vec()).unwrap();
        assert_eq!(parts.iter().map(|part| &*part.etag).collect::<Vec<_>>(), ["b", "c"]);
    }
}

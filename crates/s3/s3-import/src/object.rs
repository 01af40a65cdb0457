//! The transfer of one version, streamed from store to store.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::{Context, ensure};
use http::header::{IF_MATCH, IF_NONE_MATCH, RANGE};
use http::{HeaderMap, Method, StatusCode};
use http_body_util::BodyExt;
use md5::{Digest, Md5};
use parking_lot::Mutex;
use roxmltree::Document;

use crate::directories::has_user_metadata;
use crate::history::SOURCE_ETAG;
use crate::listing::Version;
use crate::origin::{self, Origin};
use crate::properties::{ENCRYPTION, Properties, is_java_ozone};
use crate::store::{Payload, Rejected, S3Request, field, header, status_of};
use crate::verify::digest;
use crate::{Run, retry};

/// S3's limits: of every part but the last, and of the parts of an upload.
const PART_BYTES_MIN: u64 = 5 << 20;
const PARTS_MAX: u16 = 10_000;
/// An object without usable parts is copied in ranges of at least this size, if it is larger and has no digest.
const RANGE_BYTES: u64 = 64 << 20;
/// S3's limit of a single upload.
const PUT_BYTES_MAX: u64 = 5 << 30;

/// The source does not serve an object in parts that an upload could have, as when their numbers have gaps.
#[derive(Debug, thiserror::Error)]
#[error("the source does not support reading by part number")]
struct NoParts;

const NO_MASTER_KEYS: &str =
    "it is encrypted, and the target has no master keys; configure them, or add --allow-plaintext";
/// Keys that are named because their data do not match their ETag. At a store that computes no digests, none match.
const MISMATCHES_NAMED_MAX: usize = 10;

/// How the data of a version are read.
#[derive(Clone, Copy)]
enum Split {
    /// By part number, from 1 to this.
    Parts(u16),
    /// In ranges of this many bytes.
    Ranges(u64),
}

/// One version on its way.
struct Transfer<'a> {
    run: &'a Run<'a>,
    version: &'a Version,
    properties: &'a Properties,
    /// The source's ETag, if it has the form of a digest. S3 does not promise that it is one.
    md5: Option<[u8; 16]>,
    /// Lets the write fail if another client has written the key since it was looked up.
    precondition: HeaderMap,
}

/// The digest of an ETag, and the count of parts that follows it.
fn parse_etag(etag: &str) -> (Option<[u8; 16]>, Option<u16>) {
    let (digest, suffix) = etag.split_once('-').map_or((etag, None), |(it, n)| (it, Some(n)));
    let count = suffix.and_then(|it| it.parse().ok()).filter(|it| (1..=PARTS_MAX).contains(it));
    let md5 = hex::decode(digest).ok().and_then(|bytes| bytes.try_into().ok());
    (md5.filter(|_| suffix.is_some() == count.is_some()), count)
}

fn xml_field(text: &str, name: &str) -> anyhow::Result<String> {
    let document = Document::parse(text)?;
    let value = field(document.root_element(), name);
    Ok(value.with_context(|| format!("the target's response has no {name}"))?.to_owned())
}

impl Run<'_> {
    pub(crate) async fn copy_delete_marker(
        &self,
        version: &Version,
        current: Option<&str>,
    ) -> anyhow::Result<()> {
        let mut call = S3Request::new(Method::DELETE, &version.key);
        if let Some(etag) = current.filter(|etag| !etag.is_empty()) {
            call.headers.insert(IF_MATCH, format!("\"{etag}\"").parse()?);
        }
        self.import.target.text(&call).await.map(drop)
    }

    /// Copies a version over the one with the ETag `current`, if any. Returns the ETag of the copy.
    pub(crate) async fn copy_object(
        &self,
        version: &Version,
        properties: &Properties,
        current: Option<&str>,
    ) -> anyhow::Result<String> {
        let mut precondition = HeaderMap::new();
        match current {
            // A directory also comes into being with its first entry.
            _ if version.is_directory() => None,
            Some("") => None,
            Some(etag) => precondition.insert(IF_MATCH, format!("\"{etag}\"").parse()?),
            None => precondition.insert(IF_NONE_MATCH, "*".parse()?),
        };
        let (md5, parts) = parse_etag(version.etag.as_deref().unwrap_or_default());
        // With SSE-S3 the ETag is a digest of the plaintext; with SSE-KMS it is not.
        let md5 =
            md5.filter(|_| header(&properties.head, ENCRYPTION).is_none_or(|it| it == "AES256"));
        let mut transfer = Transfer { run: self, version, properties, md5, precondition };
        if let Some(count) = parts {
            match transfer.in_parts(Split::Parts(count)).await {
                Err(error) if error.is::<NoParts>() => transfer.md5 = None,
                result => return result,
            }
        }
        if transfer.md5.is_none() && version.size > 0 {
            self.warn("the ETags of some objects cannot be checked against their data; --verify compares the data".to_owned());
        }
        if version.size <= if transfer.md5.is_some() { PUT_BYTES_MAX } else { RANGE_BYTES } {
            return transfer.whole().await;
        }
        let bytes = RANGE_BYTES.max(version.size.div_ceil(PARTS_MAX.into()));
        transfer.in_parts(Split::Ranges(bytes)).await
    }

    /// Whether the target has keys for SSE-S3. It is asked once, with an upload that is aborted.
    async fn target_can_encrypt(&self, key: &str) -> anyhow::Result<bool> {
        let target = &self.import.target;
        let probe = self.target_can_encrypt.get_or_try_init(|| async {
            let mut create = S3Request::new(Method::POST, key).with("uploads", "");
            create.headers.insert(ENCRYPTION, "AES256".parse()?);
            match target.text(&create).await {
                Ok(response) => {
                    let id = xml_field(&response, "UploadId")?;
                    target
                        .text(&S3Request::new(Method::DELETE, key).with("uploadId", &*id))
                        .await?;
                    Ok(true)
                }
                Err(error) if status_of(&error) == Some(StatusCode::NOT_IMPLEMENTED) => Ok(false),
                Err(error) => Err(error.context("failed to encrypt it in the target")),
            }
        });
        probe.await.copied()
    }
}

impl Transfer<'_> {
    /// The request that creates the copy. `keeps_etag` is whether it will have the source's ETag by its data alone.
    async fn create(&self, method: Method, keeps_etag: bool) -> anyhow::Result<S3Request> {
        let mut call = S3Request::new(method, &self.version.key);
        call.headers = self.properties.request_headers()?;
        let default_encryption = self.run.buckets.target_encryption.as_deref();
        let keeps_etag = keeps_etag && !default_encryption.is_some_and(|it| it.contains("aws:kms"));
        let (head, is_directory) = (&self.properties.head, self.version.is_directory());
        if !is_directory || has_user_metadata(head) {
            let origin = Origin::for_copy_of(&self.run.buckets.source_id, self.version, head);
            call.headers.insert(origin::HEADER, origin.header_value()?);
        }
        if is_directory {
            return Ok(call);
        }
        if let Some(identity) = self.version.identity().filter(|_| !keeps_etag) {
            call.headers.insert(SOURCE_ETAG, identity.parse()?);
        }
        if self.properties.head.contains_key(ENCRYPTION) && default_encryption.is_none() {
            // The ids of the source's KMS keys mean nothing to the target.
            if self.run.target_can_encrypt(&self.version.key).await? {
                call.headers.insert(ENCRYPTION, "AES256".parse()?);
            } else {
                ensure!(self.run.import.allows_plaintext, retry::Permanent(NO_MASTER_KEYS));
            }
        }
        Ok(call)
    }

    /// Copies the object with one PUT. If its data do not match its ETag, they must match a second read instead.
    async fn whole(&self) -> anyhow::Result<String> {
        let Some(claimed) = self.md5 else { return self.put(None).await };
        if !self.run.has_other_etags.load(Ordering::Relaxed) {
            match self.put(Some(&claimed)).await {
                Err(error) if error.downcast_ref().is_some_and(Rejected::is_bad_digest) => {}
                put => return put,
            }
        }
        let get = self.version.call_unchanged(Method::GET)?;
        let md5 = digest::<Md5>(&self.run.import.source, &get).await?;
        let etag = self.put(Some(&md5)).await?;
        if md5 != claimed {
            self.report_mismatch();
        }
        Ok(etag)
    }

    fn report_mismatch(&self) {
        self.run.has_other_etags.store(true, Ordering::Relaxed);
        let count = self.run.mismatches.fetch_add(1, Ordering::Relaxed);
        self.run.warn(match count < MISMATCHES_NAMED_MAX {
            true => format!(
                "{}: copied as two reads returned it, although it does not match its ETag; either that is no digest, or the \
                 object is corrupt in the source",
                self.version.key.escape_debug()
            ),
            false => "further objects do not match their ETags; --verify compares the data".to_owned(),
        });
    }

    /// Uploads the object, which the target rejects unless it has this MD5.
    async fn put(&self, md5: Option<&[u8]>) -> anyhow::Result<String> {
        let keeps_etag = md5.zip(self.md5).is_some_and(|(actual, claimed)| actual == claimed);
        let mut put = self.create(Method::PUT, keeps_etag).await?;
        put.headers.extend(self.precondition.clone());
        if let Some(md5) = md5 {
            put = put.content_md5(md5)?;
        }
        let get = self.version.call_unchanged(Method::GET)?;
        let check = |length: u64| {
            ensure!(length == self.version.size, "the object's size differs from the listing");
            Ok(())
        };
        Ok(self.pipe(&get, &put, check).await?.etag)
    }

    async fn in_parts(&self, split: Split) -> anyhow::Result<String> {
        let target = &self.run.import.target;
        let has_other_etag = is_java_ozone(&self.properties.head)
            || self.run.has_other_etags.load(Ordering::Relaxed);
        let keeps_etag = self.md5.is_some() && matches!(split, Split::Parts(_)) && !has_other_etag;
        let create = self.create(Method::POST, keeps_etag).await?.with("uploads", "");
        let id = xml_field(&target.text(&create).await?, "UploadId")?;
        let upload = |method| S3Request::new(method, &self.version.key).with("uploadId", &*id);
        let result = async {
            let parts = self.copy_parts(split, &upload(Method::PUT)).await?;
            if let Split::Parts(_) = split {
                self.check_digest(&parts, keeps_etag).await?;
            }
            let parts = parts.iter().zip(1..).map(|(Piped { etag, .. }, number): (_, u16)| {
                format!("<Part><PartNumber>{number}</PartNumber><ETag>\"{etag}\"</ETag></Part>")
            });
            let parts = parts.collect::<Vec<_>>().concat();
            let mut complete = upload(Method::POST)
                .xml(format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>"))?;
            complete.headers.extend(self.precondition.clone());
            anyhow::Ok(
                xml_field(&target.text(&complete).await?, "ETag")?.trim_matches('"').to_owned(),
            )
        };
        let result = result.await;
        if result.is_err() {
            // An upload that stays is cleaned up with other old ones.
            let _ = target.text(&upload(Method::DELETE)).await;
        }
        result
    }

    async fn copy_parts(&self, split: Split, upload: &S3Request) -> anyhow::Result<Vec<Piped>> {
        let size = self.version.size;
        let count = match split {
            Split::Parts(count) => count.into(),
            Split::Ranges(bytes) => size.div_ceil(bytes),
        };
        let (mut parts, mut offset) = (Vec::new(), 0);
        for number in 1..=count {
            let (text, rest) = (number.to_string(), size - offset);
            let put = upload.clone().with("partNumber", &*text);
            let mut get = self.version.call_unchanged(Method::GET)?;
            let part = match split {
                Split::Ranges(bytes) => {
                    let bytes = bytes.min(rest);
                    get.headers
                        .insert(RANGE, format!("bytes={offset}-{}", offset + bytes - 1).parse()?);
                    let check = |length: u64| {
                        ensure!(length == bytes, "the source does not support range requests");
                        Ok(())
                    };
                    self.pipe(&get, &put, check).await?
                }
                Split::Parts(_) => {
                    let check = |length: u64| {
                        let is_inner = (PART_BYTES_MIN..rest).contains(&length);
                        ensure!(if number == count { length == rest } else { is_inner }, NoParts);
                        Ok(())
                    };
                    self.pipe(&get.with("partNumber", &*text), &put, check).await?
                }
            };
            offset += part.length;
            parts.push(part);
        }
        Ok(parts)
    }

    /// S3 takes the digest of a multipart object over the digests of its parts, Java Ozone over their hexadecimal text. Parts that
    /// match neither must match a second read.
    async fn check_digest(&self, parts: &[Piped], keeps_etag: bool) -> anyhow::Result<()> {
        let Some(md5) = self.md5 else { return Ok(()) };
        let digests: Vec<u8> = parts.iter().flat_map(|part| part.md5).collect();
        if Md5::digest(&digests)[..] == md5 {
            return Ok(());
        }
        // The copy will have another ETag, and must name the source's from its start: the next attempt does.
        self.run.has_other_etags.store(true, Ordering::Relaxed);
        ensure!(!keeps_etag, "its parts do not match the ETag of the source");
        if Md5::digest(hex::encode(digests))[..] == md5 {
            return Ok(());
        }
        for (part, number) in parts.iter().zip(1_u16..) {
            let get =
                self.version.call_unchanged(Method::GET)?.with("partNumber", &*number.to_string());
            let again = digest::<Md5>(&self.run.import.source, &get).await?;
            ensure!(again == part.md5, "the source returned different data in two reads");
        }
        self.report_mismatch();
        Ok(())
    }

    /// Uploads what the source returns, if `check` accepts its length.
    async fn pipe(
        &self,
        get: &S3Request,
        put: &S3Request,
        check: impl Fn(u64) -> anyhow::Result<()>,
    ) -> anyhow::Result<Piped> {
        retry::while_throttled(async || {
            let response = self.run.import.source.attempt(get, None).await.map_err(|error| {
                let is_unknown =
                    matches!(status_of(&error).map(|it| it.as_u16()), Some(400 | 404 | 416 | 501));
                if is_unknown && get.has("partNumber") { error.context(NoParts) } else { error }
            })?;
            let length =
                header(response.headers(), "content-length").and_then(|it| it.parse().ok());
            let length = length.context("the source's response has no Content-Length")?;
            check(length)?;
            // Without an ETag there is no If-Match.
            let [before, now] =
                [&self.properties.head, response.headers()].map(|it| header(it, "last-modified"));
            ensure!(
                before == now || self.version.is_directory(),
                "the source object changed during the copy"
            );
            let md5 = Arc::new(Mutex::new(Md5::new()));
            let adding = Arc::clone(&md5);
            let body = response.into_body().map_frame(move |frame| {
                adding.lock().update(frame.data_ref().map_or(&[][..], |data| data));
                frame
            });
            let payload = Payload { body: body.map_err(Into::into).boxed_unsync(), length };
            let stored = self.run.import.target.attempt(put, Some(payload)).await?;
            let md5: [u8; 16] = md5.lock().finalize_reset().into();
            let etag = header(stored.headers(), "etag").unwrap_or_default().trim_matches('"');
            ensure!(
                length == 0
                    || etag == hex::encode(md5)
                    || stored.headers().contains_key(ENCRYPTION),
                "checksum mismatch: the target stored different data than were sent"
            );
            Ok(Piped { length, md5, etag: etag.to_owned() })
        })
        .await
    }
}

/// An object or part that was uploaded.
struct Piped {
    length: u64,
    md5: [u8; 16],
    /// In the target.
    etag: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_md5_with_or_without_a_count_of_parts_is_a_digest() {
        let of = |suffix: &str| parse_etag(&("ab".repeat(16) + suffix));
        assert_eq!(of(""), (Some([0xab; 16]), None));
        assert_eq!(of("-3"), (Some([0xab; 16]), Some(3)));
        for suffix in ["-key", "-0", "-", "ab"] {
            assert_eq!(of(suffix), (None, None), "{suffix}");
        }
    }
}

//! One version on its way, streamed from store to store.

use std::sync::Arc;

use anyhow::{Context, ensure};
use http::header::{CONTENT_LENGTH, ETAG, IF_MATCH};
use http::{HeaderMap, Method, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use md5::{Digest, Md5};
use parking_lot::Mutex;
use roxmltree::Document;

use crate::Import;
use crate::listing::Version;
use crate::store::{Call, field, pair};

/// Names the ETag of the source where that is no MD5 of the data, as with encrypted objects.
const SOURCE_ETAG: &str = "x-amz-meta-source-etag";
/// What the names of the headers begin with that belong to an object.
const KEPT: [&str; 9] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    "x-amz-meta-",
    "x-amz-object-lock-",
    "x-amz-website-redirect-location",
];
const RETAIN_UNTIL: &str = "x-amz-object-lock-retain-until-date";
const ENCRYPTION: &str = "x-amz-server-side-encryption";

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn length(answer: &Response<Incoming>) -> anyhow::Result<u64> {
    header(answer.headers(), CONTENT_LENGTH.as_str())
        .and_then(|text| text.parse().ok())
        .context("the source tells no length")
}

fn about(method: Method, version: &Version) -> Call {
    Call::new(method, &version.key).with("versionId", version.id.as_deref())
}

impl Import {
    /// Whether a version of the target is the copy of one of the source.
    pub(crate) async fn is_copy(
        &self,
        wanted: &Version,
        present: &Version,
    ) -> anyhow::Result<bool> {
        if wanted.size != present.size || wanted.etag.is_some() != present.etag.is_some() {
            return Ok(false);
        }
        if wanted.etag == present.etag {
            return Ok(true);
        }
        let found = self.target.send(about(Method::HEAD, present)).await?;
        Ok(header(found.headers(), SOURCE_ETAG) == wanted.etag.as_deref())
    }

    pub(crate) async fn copy(&self, version: &Version) -> anyhow::Result<()> {
        let Some(etag) = &version.etag else {
            return self.target.text(Call::new(Method::DELETE, &version.key)).await.map(drop);
        };
        let (sum, count) = etag.split_once('-').unwrap_or((etag, ""));
        let count = count.parse::<u16>().ok().filter(|count| *count > 0);
        let first = self.fetch(version, count.map(|_| 1)).await?;
        // A store that does not know its parts any more sends all at once.
        let is_whole = length(&first)? == version.size;
        let parts = count.filter(|count| *count == 1 || !is_whole);
        let md5 = hex::decode(sum).ok().filter(|md5| {
            md5.len() == 16 && parts == count && !first.headers().contains_key(ENCRYPTION)
        });
        let mut call =
            Call::new(if parts.is_some() { Method::POST } else { Method::PUT }, &version.key);
        call.headers = self.properties(version, first.headers()).await?;
        if md5.is_none() {
            call.headers.insert(SOURCE_ETAG, etag.parse()?);
        }
        let Some(parts) = parts else {
            ensure!(is_whole, "it has another size than the listing said");
            return self.pass(first, call, md5.as_deref()).await.map(drop);
        };
        let begun = self.target.text(call.with("uploads", "")).await?;
        let begun = Document::parse(&begun)?;
        let id = field(begun.root_element(), "UploadId").context("the target names no upload")?;
        let upload = |method| Call::new(method, &version.key).with("uploadId", id);
        let done = self.copy_parts(version, first, parts, md5.as_deref(), upload).await;
        if done.is_err() {
            // One that stays is cleaned up with other old uploads.
            let _ = self.target.text(upload(Method::DELETE)).await;
        }
        done
    }

    async fn copy_parts(
        &self,
        version: &Version,
        first: Response<Incoming>,
        count: u16,
        md5: Option<&[u8]>,
        upload: impl Fn(Method) -> Call,
    ) -> anyhow::Result<()> {
        let (mut first, mut sums, mut size, mut list) =
            (Some(first), Md5::new(), 0_u64, String::new());
        for number in 1..=count {
            let part = match first.take() {
                Some(part) => part,
                None => self.fetch(version, Some(number)).await?,
            };
            size = size.saturating_add(length(&part)?);
            let (sum, etag) = self
                .pass(part, upload(Method::PUT).with("partNumber", &*number.to_string()), None)
                .await?;
            sums.update(sum);
            list +=
                &format!("<Part><PartNumber>{number}</PartNumber><ETag>\"{etag}\"</ETag></Part>");
        }
        ensure!(
            size == version.size && md5.is_none_or(|md5| *md5 == sums.finalize()[..]),
            "its parts do not have the size and ETag that the source lists"
        );
        let complete = upload(Method::POST)
            .xml(format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>"))?;
        self.target.text(complete).await.map(drop)
    }

    async fn fetch(
        &self,
        version: &Version,
        part: Option<u16>,
    ) -> anyhow::Result<Response<Incoming>> {
        let mut call = about(Method::GET, version)
            .with("partNumber", part.map(|number| number.to_string()).as_deref());
        if let Some(etag) = version.etag.as_ref().filter(|etag| !etag.is_empty()) {
            call.headers.insert(IF_MATCH, format!("\"{etag}\"").parse()?);
        }
        self.source.send(call).await
    }

    /// Sends what the source answers; returns its MD5, and the ETag that the target gives it.
    async fn pass(
        &self,
        from: Response<Incoming>,
        to: Call,
        md5: Option<&[u8]>,
    ) -> anyhow::Result<([u8; 16], String)> {
        let (length, sum) = (length(&from)?, Arc::new(Mutex::new(Md5::new())));
        let adding = Arc::clone(&sum);
        let body = from.into_body().map_frame(move |frame| {
            adding.lock().update(frame.data_ref().map_or(&[][..], |data| data));
            frame
        });
        let stored = self
            .target
            .send(to.body(body.map_err(Into::into).boxed_unsync(), length, md5)?)
            .await?;
        let sum: [u8; 16] = sum.lock().finalize_reset().into();
        let etag = header(stored.headers(), ETAG.as_str()).unwrap_or_default().trim_matches('"');
        ensure!(
            length == 0 || etag == hex::encode(sum) || stored.headers().contains_key(ENCRYPTION),
            "the target has stored other data than were sent"
        );
        Ok((sum, etag.to_owned()))
    }

    /// The headers that give a copy the metadata, lock and tags of a version.
    async fn properties(&self, version: &Version, found: &HeaderMap) -> anyhow::Result<HeaderMap> {
        let kept = found
            .iter()
            .filter(|(name, _)| KEPT.iter().any(|begin| name.as_str().starts_with(begin)));
        let mut headers: HeaderMap =
            kept.map(|(name, value)| (name.clone(), value.clone())).collect();
        let until = header(found, RETAIN_UNTIL)
            .and_then(|text| chrono::DateTime::parse_from_rfc3339(text).ok());
        if until.is_some_and(|until| until < chrono::Utc::now()) {
            headers.remove(RETAIN_UNTIL);
            headers.remove("x-amz-object-lock-mode");
        }
        if header(found, "x-amz-tagging-count").is_some_and(|count| count != "0") {
            let text = self.source.text(about(Method::GET, version).with("tagging", "")).await?;
            let document = Document::parse(&text)?;
            let tags = document.descendants().filter_map(|tag| {
                Some(pair(field(tag, "Key")?, field(tag, "Value").unwrap_or_default()))
            });
            headers.insert("x-amz-tagging", tags.collect::<Vec<_>>().join("&").parse()?);
        }
        Ok(headers)
    }
}

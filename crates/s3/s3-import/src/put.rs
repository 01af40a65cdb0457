//! Writes of data that are in memory, each sent once: for load generators.

use anyhow::{Context, bail};
use bytes::Bytes;
use http::Method;
use http_body_util::{BodyExt, Full};
use roxmltree::Document;

use crate::store::{Payload, S3Request, Store, body_text, error_in, field, header};

fn payload(data: Bytes) -> Payload {
    let length = data.len() as u64;
    Payload { body: Full::new(data).map_err(Into::into).boxed_unsync(), length }
}

impl Store {
    /// Sends a PUT for `path` below the address of the store.
    ///
    /// # Errors
    /// The request failed or was rejected.
    pub async fn put(&self, path: &str, data: Bytes) -> anyhow::Result<()> {
        let response =
            self.attempt(&S3Request::new(Method::PUT, path), Some(payload(data))).await?;
        body_text(response).await.map(drop)
    }

    /// Writes an object by a multipart upload, which is aborted if it fails.
    ///
    /// # Errors
    /// A request failed or was rejected.
    pub async fn put_parts(&self, path: &str, parts: &[Bytes]) -> anyhow::Result<()> {
        let create = S3Request::new(Method::POST, path).with("uploads", "");
        let text = body_text(self.attempt(&create, None).await?).await?;
        let id = field(Document::parse(&text)?.root_element(), "UploadId").map(str::to_owned);
        let id = id.context("the response has no UploadId")?;
        let outcome = self.send_parts(path, &id, parts).await;
        if outcome.is_err() {
            // The first error is the one to report; the upload expires if this fails too.
            let abort = S3Request::new(Method::DELETE, path).with("uploadId", id.as_str());
            drop(self.attempt(&abort, None).await);
        }
        outcome
    }

    async fn send_parts(&self, path: &str, id: &str, parts: &[Bytes]) -> anyhow::Result<()> {
        let mut listed = Vec::new();
        for (data, number) in parts.iter().zip(1_u32..) {
            let number = number.to_string();
            let call = S3Request::new(Method::PUT, path)
                .with("partNumber", number.as_str())
                .with("uploadId", id);
            let response = self.attempt(&call, Some(payload(data.clone()))).await?;
            let etag = header(response.headers(), "etag").context("the part has no ETag")?;
            listed
                .push(format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"));
        }
        let document =
            format!("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", listed.concat());
        let complete = S3Request::new(Method::POST, path).with("uploadId", id).xml(document)?;
        let text = body_text(self.attempt(&complete, None).await?).await?;
        match error_in(&text) {
            Some(reason) => bail!("failed to complete the upload: {reason}"),
            None => Ok(()),
        }
    }
}

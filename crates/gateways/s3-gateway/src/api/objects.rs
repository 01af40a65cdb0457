//! `PutObject`, and the lookup of an object's current version.

use std::time::Instant;

use chrono::Utc;
use futures_util::StreamExt;
use ozone_client::OzoneClient;
use ozone_client::key::{Key, NewKey};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::properties;
use crate::api::tags::tags_of;
use crate::http::checksums::{self, Sums};
use crate::http::context::RequestContext;
use crate::http::errors;
use crate::http::part_checksums;
use crate::notify::events;
use crate::service::Service;
use crate::sse::customer_keys::{self, ALGORITHM, CustomerKey};
use crate::sse::encryption;

/// Checks that the body of a `PutObject` that creates a directory is empty, and verifies its
/// checksums. The body is read to its end, where a checksum trailer may follow.
async fn verify_empty(mut body: Option<StreamingBlob>, sums: Sums) -> S3Result<()> {
    while let Some(body) = &mut body
        && let Some(piece) = body.next().await
    {
        if !piece.is_ok_and(|piece| piece.is_empty()) {
            let text = "a trailing slash names a directory, whose body must be empty";
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
        }
    }
    sums.finish().map(drop)
}

impl Service {
    /// Looks up the current version of an object.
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
        let client = self.client(&request)?;
        let key = CustomerKey::of(&request.headers, customer_keys::OWN)?;
        let sums = Sums::of_request(&request).or_default();
        let mut metadata = properties::of_request(&request.headers)?;
        self.open_object(&request, &request.input.bucket, &mut metadata).await?;
        self.lock_of(&request, &request.input.bucket, &mut metadata).await?;
        let secret = self.encrypt(&request, &request.input.bucket, &mut metadata).await?;
        let (server_side_encryption, ssekms_key_id) = encryption::response_headers(&metadata);
        let bucket_key_enabled = encryption::bucket_key_enabled(&metadata);
        let new = NewKey {
            size: request.input.content_length.and_then(|l| u64::try_from(l).ok()).unwrap_or(0),
            metadata,
            replication: self.replication_of(&request, &request.input.bucket).await?,
            ..NewKey::default()
        };
        let (input, context) = (request.input, RequestContext::of(&request.extensions));
        let event = if context.is_form { events::POST } else { events::PUT };
        let tags = tags_of(input.tagging.as_deref())?;
        let object_path = (&*input.bucket, &*input.key);
        let condition =
            self.write_condition(&client, object_path, input.if_match, input.if_none_match).await?;
        if self.is_directory_name(&client, &input.bucket, &input.key).await? {
            if new.size == 0 {
                verify_empty(input.body, sums).await?;
            }
            let etag =
                Box::pin(self.put_directory(&client, object_path, &new, &tags, &condition)).await?;
            context.events.created(event, &input.key, Some(0), &etag, None);
            let e_tag = Some(ETag::Strong(etag));
            return Ok(S3Response::new(PutObjectOutput { e_tag, ..PutObjectOutput::default() }));
        }
        let object = (&*input.key, new.size, &tags);
        let expiration =
            self.expiration(&input.bucket, object, Utc::now().timestamp_millis()).await;
        let size = secret.as_ref().map_or(new.size, |secret| secret.stored_size(new.size));
        let new = NewKey { size, ..new };
        let start = Instant::now();
        let opened =
            client.create_key_if(self.volume(), &input.bucket, &input.key, new, tags, condition);
        let writer = opened.await.map_err(errors::of)?;
        self.metrics.puts.metadata.took(start.elapsed());
        let writer = self.object_writer(writer, size, sums, secret, 0)?;
        let ((summed, version_id), size) =
            writer.upload(input.body, input.content_length, &self.metrics.puts.bytes).await?;
        context.events.created(event, &input.key, Some(size), &summed.etag, version_id.as_deref());
        let output = PutObjectOutput {
            checksum_type: Some(part_checksums::kind(&summed.checksums)),
            e_tag: Some(ETag::Strong(summed.etag)),
            sse_customer_algorithm: key.as_ref().map(|_| ALGORITHM.to_owned()),
            sse_customer_key_md5: key.map(|key| key.md5),
            version_id,
            server_side_encryption,
            ssekms_key_id,
            bucket_key_enabled,
            expiration,
            ..PutObjectOutput::default()
        };
        Ok(S3Response::with_headers(output, checksums::headers(&summed.checksums)))
    }
}

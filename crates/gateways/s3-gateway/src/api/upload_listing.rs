//! `ListMultipartUploads`: lists the incomplete multipart uploads of a bucket.

use futures_util::{StreamExt, stream};
use ozone_client::key::listing::Query;
use s3s::dto::*;
use s3s::{S3Request, S3Response, S3Result};

use crate::api::listing::{NameEncoding, page_size};
use crate::api::storage;
use crate::http::errors;
use crate::http::part_checksums::Wanted;
use crate::service::{Service, owner, time};

const LOOKUPS_AT_ONCE: usize = 16;

impl Service {
    pub(crate) async fn list_multipart_uploads(
        &self,
        request: S3Request<ListMultipartUploadsInput>,
    ) -> S3Result<S3Response<ListMultipartUploadsOutput>> {
        let client = self.client(&request)?;
        let input = request.input;
        let encoding = NameEncoding::new(input.encoding_type.as_ref())?;
        let (_, count) = page_size("max-uploads", input.max_uploads, 1000)?;
        let [prefix, delimiter, marker, id_marker] =
            [&input.prefix, &input.delimiter, &input.key_marker, &input.upload_id_marker]
                .map(|text| text.as_deref().unwrap_or_default());
        // As at AWS, an upload id marker is ignored without a key marker.
        let id_marker = if marker.is_empty() { "" } else { id_marker };
        let query = Query::new(prefix, delimiter, count).after(marker, id_marker);
        let page =
            client.upload_listing_with_replication(self.volume(), &input.bucket, query).await;
        let page = page.map_err(errors::of)?;
        let last = page.items.last().map(|(upload, _)| upload);
        let last = last.filter(|last| page.next_marker.as_ref() == Some(&last.key));
        let mut next_upload_id_marker = last.map(|last| last.id.clone());
        if let Some(group) = page.next_marker.as_ref().filter(|_| last.is_none()) {
            // The page ends with a common prefix. Use the id of the first upload under it as the
            // marker.
            let first =
                client.upload_listing(self.volume(), &input.bucket, Query::new(group, "", 1));
            next_upload_id_marker = first.await.map_err(errors::of)?.items.pop().map(|it| it.id);
        }
        let mut lookups = Vec::new();
        for (upload, _) in &page.items {
            let parts =
                client.list_parts(self.upload(&input.bucket, &upload.key, &upload.id), 0, 1);
            // Java Ozone's OM reports neither owners nor checksums. An upload that has ended meanwhile is listed without one.
            lookups.push(async move {
                upload.owner.as_ref()?;
                Wanted::of_upload(&parts.await.ok()?.properties)
            });
        }
        let checksums: Vec<_> = stream::iter(lookups).buffered(LOOKUPS_AT_ONCE).collect().await;
        let uploads =
            page.items.into_iter().zip(checksums).map(|((upload, replication), wanted)| {
                let name = upload.owner.unwrap_or_else(|| client.writer());
                MultipartUpload {
                    initiated: Some(time(upload.begun)),
                    key: Some(encoding.encode(&upload.key)),
                    upload_id: Some(upload.id),
                    owner: Some(owner(&name)),
                    initiator: Some(Initiator { id: Some(name.clone()), display_name: Some(name) }),
                    storage_class: Some(StorageClass::from_static(storage::class(replication))),
                    checksum_algorithm: wanted.map(Wanted::algorithm),
                    checksum_type: wanted.map(Wanted::kind),
                }
            });
        Ok(S3Response::new(ListMultipartUploadsOutput {
            uploads: Some(uploads.collect()),
            common_prefixes: Some(encoding.common_prefixes(&page.common_prefixes)),
            is_truncated: Some(page.next_marker.is_some()),
            next_key_marker: page.next_marker.map(|name| encoding.encode(&name)),
            next_upload_id_marker,
            key_marker: input.key_marker.map(|name| encoding.encode(&name)),
            upload_id_marker: input.upload_id_marker,
            max_uploads: Some(count.cast_signed()),
            prefix: input.prefix.map(|name| encoding.encode(&name)),
            delimiter: encoding.delimiter(input.delimiter),
            encoding_type: input.encoding_type,
            bucket: Some(input.bucket),
            request_charged: None,
        }))
    }
}

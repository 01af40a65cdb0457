//! Bucket links.

use om_proto::Status;

use crate::{Bucket, ClientError, OmError, OzoneClient};

/// Links that are followed before they are taken for a loop.
const LINKS_MAX: usize = 64;

impl OzoneClient {
    /// A link with the layout of the bucket that holds its keys. A list of buckets shows the layout that the link
    /// itself was created with, which says nothing about them. Other buckets and dangling links stay as they are.
    ///
    /// # Errors
    /// `DETECTED_LOOP_IN_BUCKET_LINKS`, or see [`ClientError`].
    pub async fn with_source_layout(&self, bucket: Bucket) -> Result<Bucket, ClientError> {
        let (mut source, mut layout) = (bucket.source.clone(), bucket.layout);
        for _ in 0..LINKS_MAX {
            let Some((volume, name)) = source else { return Ok(Bucket { layout, ..bucket }) };
            match self.bucket(&volume, &name).await {
                Ok(next) => (source, layout) = (next.source, next.layout),
                Err(error) => {
                    let status = error.status();
                    let is_gone =
                        matches!(status, Some(Status::BucketNotFound | Status::VolumeNotFound));
                    return if is_gone { Ok(bucket) } else { Err(error) };
                }
            }
        }
        let text = format!(
            "Detected loop in bucket links. Bucket name: {}, Volume name: {}",
            bucket.name, bucket.volume
        );
        Err(OmError::new(Status::DetectedLoopInBucketLinks, text).into())
    }
}

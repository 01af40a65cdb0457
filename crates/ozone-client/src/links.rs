//! Resolves bucket links to the layout of their source bucket.

use om_proto::Status;

use crate::{Bucket, ClientError, OmError, OzoneClient};

/// The longest chain of bucket links that is followed before a loop is assumed.
const LINKS_MAX: usize = 64;

impl OzoneClient {
    /// Returns a bucket link with the layout of its source bucket. Bucket listings show the layout
    /// that the link was created with, which is unrelated to its keys. Ordinary buckets and
    /// dangling links are returned unchanged.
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

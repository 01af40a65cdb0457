//! `AbortExpiredMultiPartUploads`: aborts uploads that were not completed in time.

use om_proto::{MultipartUploadsExpiredAbortRequest, MultipartUploadsExpiredAbortResponse};

use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;

impl Write for MultipartUploadsExpiredAbortRequest {
    fn prepare(
        &mut self,
        _: &Namespace<'_>,
        _: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        for group in self.expired_multipart_uploads_per_bucket {
            let bucket = match tx.ns.bucket(&group.volume_name, &group.bucket_name) {
                Ok(bucket) => bucket,
                // The bucket was deleted after the leader selected the uploads, so nothing is left
                // to abort.
                Err(Failure::Rejected(_)) => continue,
                Err(failure) => return Err(failure),
            };
            let front = String::from_utf8_lossy(&bucket.flat_row("")).into_owned();
            for expired in group.multipart_uploads {
                let name = expired.name.strip_prefix(&front).and_then(|key| key.rsplit_once('/'));
                let Some((name, _)) = name else { continue };
                let row = expired.name.as_bytes();
                let Some(upload) = tx.ns.get(&tables::MULTIPART_INFO, row)? else { continue };
                super::abort_upload(tx.ns, &bucket, name, upload, tx.at)?;
            }
        }
        tx.reply.multipart_uploads_expired_abort_response =
            Some(Box::new(MultipartUploadsExpiredAbortResponse::default()));
        Ok(())
    }
}

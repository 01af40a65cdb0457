//! `DeleteBucket`: deletes a bucket if it is empty.

use std::sync::Arc;

use om_proto::{DeleteBucketRequest, DeleteBucketResponse, Status};

use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rows::tables;

impl Write for DeleteBucketRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        _: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        match ns.bucket(&self.volume_name, &self.bucket_name) {
            Ok(bucket) => {
                for (slot, prefix) in contents(&bucket) {
                    ns.foresee_prefix(slot, &prefix)?;
                }
            }
            // Apply reports the missing bucket, with its own message.
            Err(Failure::Rejected(_)) => {}
            Err(failure) => return Err(failure),
        }
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let (volume_name, bucket_name) = (&self.volume_name, &self.bucket_name);
        let row = tables::bucket_key(volume_name, bucket_name);
        if !tx.ns.has(&tables::BUCKET, &row)? {
            return Err(Failure::new(Status::BucketNotFound, "Bucket not found"));
        }
        let bucket = tx.ns.bucket(volume_name, bucket_name)?;
        if !is_empty(tx.ns, &bucket)? {
            return Err(Failure::new(Status::BucketNotEmpty, "Bucket is not empty"));
        }
        let below = bucket.flat_row("");
        if tx.ns.has_prefix(tables::MULTIPART_INFO.slot, &below)? {
            return Err(Failure::new(
                Status::BucketNotEmpty,
                format!(
                    "Volume {volume_name}, Bucket {bucket_name} can't be deleted when it has \
                     incomplete multipart uploads"
                ),
            ));
        }
        if tx.ns.has_prefix(tables::SNAPSHOT_INFO_SLOT, &below)? {
            let message = format!("Bucket {bucket_name} can't be deleted when it has snapshots");
            return Err(Failure::new(Status::ContainsSnapshot, message));
        }
        let mut volume = Arc::unwrap_or_clone(tx.ns.volume(volume_name)?);

        volume.used_namespace = Some(volume.used_namespace.unwrap_or(0).saturating_sub(1));
        tx.ns.remove(&tables::BUCKET, row);
        tx.ns.put_volume(&volume);
        tx.reply.delete_bucket_response = Some(Box::new(DeleteBucketResponse::default()));
        Ok(())
    }
}

fn is_empty(ns: &Namespace<'_>, bucket: &Bucket) -> Result<bool, Failure> {
    for (slot, prefix) in contents(bucket) {
        if ns.has_prefix(slot, &prefix)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The tables and row prefixes that must have no rows for the bucket to be empty.
fn contents(bucket: &Bucket) -> Vec<(usize, Vec<u8>)> {
    if bucket.info.source_bucket.is_some() {
        return Vec::new();
    }
    if !bucket.layout.is_tree() {
        let below = bucket.flat_row("");
        return vec![(tables::KEY.slot, below.clone()), (tables::VERSION.slot, below)];
    }
    // Only the root is checked: rows below deleted directories wait for the directory deleting
    // service, and no longer belong to the bucket.
    let top = tables::path_key(bucket.volume_id, bucket.id(), bucket.id(), "");
    vec![(tables::FILE.slot, top.clone()), (tables::DIRECTORY.slot, top)]
}

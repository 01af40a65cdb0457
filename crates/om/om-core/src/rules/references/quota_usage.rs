//! Counts the rows that a scan passes, as the quota repair does, and compares them with the usage of their buckets.

use om_proto::KeyInfo;
use om_proto::fsck::{Inconsistency, InconsistencyKind};
use rustc_hash::FxHashMap;

use crate::namespace::history::bucket_rows;
use crate::namespace::layout::Bucket;
use crate::rows::key;

#[derive(Default)]
struct Count {
    names: u64,
    /// The replicated size of the blocks, which the quota repair would set.
    bytes: u64,
    /// The lowest and the highest usage that count as right. Java Ozone counts a key by its size, which differs from the sum of its blocks for
    /// the parts of an erasure-coded key.
    bytes_min: u64,
    bytes_max: u64,
    /// With block versioning, Java Ozone charges a name for each overwrite, so no number is the right one.
    has_block_versions: bool,
}

/// The contents of buckets, by `/<volume>/<bucket>/`.
#[derive(Default)]
pub(super) struct QuotaUsage(FxHashMap<Vec<u8>, Count>);

impl QuotaUsage {
    /// Counts a key, version or part in the bucket of `path`.
    pub fn add_key(&mut self, path: &str, key: &KeyInfo, is_part: bool) {
        let Some(bucket) = bucket_rows(path.as_bytes()) else { return };
        let count = self.0.entry(bucket.to_vec()).or_default();
        let (size, blocks) = (key::replicated_size(key), key::replicated_blocks(key));
        count.names += u64::from(!is_part);
        count.bytes = count.bytes.saturating_add(blocks);
        // Java Ozone's quota repair, which also runs when it finalizes an upgrade, leaves out unfinished uploads.
        if !is_part {
            count.bytes_min = count.bytes_min.saturating_add(size.min(blocks));
        }
        count.bytes_max = count.bytes_max.saturating_add(size.max(blocks));
        count.has_block_versions |= key.key_location_list.len() > 1;
    }

    pub fn add_directories(&mut self, bucket: &Bucket, count: u64) {
        self.0.entry(bucket.flat_row("")).or_default().names += count;
    }

    /// Ends the count of a bucket. Returns a finding if its recorded usage differs.
    pub fn compare(&mut self, bucket: &Bucket) -> Option<Inconsistency> {
        let count = self.0.remove(&bucket.flat_row("")).unwrap_or_default();
        let (bytes, names) = (bucket.info.used_bytes(), bucket.info.used_namespace());
        let is_right = names == count.names && (count.bytes_min..=count.bytes_max).contains(&bytes);
        if is_right || count.has_block_versions || bucket.info.is_version_enabled {
            return None;
        }
        let detail = format!(
            "usedBytes is {} and usedNamespace {}, but its contents amount to {} and {}",
            bytes.cast_signed(),
            names.cast_signed(),
            count.bytes,
            count.names
        );
        let (volume, name) = bucket.names();
        Some(Inconsistency::new(
            InconsistencyKind::WrongQuotaUsage,
            format!("/{volume}/{name}"),
            detail,
        ))
    }
}

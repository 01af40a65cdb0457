//! Checks the space and namespace quotas of buckets, and tracks their usage.

use om_proto::{BucketInfo, Status};

use crate::error::Failure;
use crate::namespace::Namespace;
use crate::tables;

/// The quota value that means no limit.
pub const UNLIMITED: i64 = -1;

/// An amount of quota usage: space and namespace.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Amount {
    /// Bytes, including replicas and parity.
    pub bytes: i64,
    /// The number of keys and directories.
    pub names: i64,
}

/// Rejects a write if the bucket's usage plus `more`, minus `freed`, would exceed a quota. A write
/// that does not increase the usage is always accepted.
///
/// Deleted blocks that wait to be reclaimed count only where a snapshot may hold them.
///
/// # Errors
/// QUOTA_EXCEEDED; the store failed.
pub fn check(
    ns: &Namespace<'_>,
    bucket: &BucketInfo,
    more: Amount,
    freed: Amount,
) -> Result<(), Failure> {
    let quota = Amount {
        bytes: bucket.quota_in_bytes.unwrap_or(UNLIMITED),
        names: bucket.quota_in_namespace.unwrap_or(UNLIMITED),
    };
    if quota.bytes <= UNLIMITED && quota.names <= UNLIMITED {
        return Ok(());
    }
    let used = used(ns, bucket)?;
    let more = if has_snapshots(ns, bucket)? {
        more
    } else {
        Amount { bytes: more.bytes - freed.bytes, names: more.names - freed.names }
    };
    let exceeds = |quota: i64, used: i64, more: i64| {
        quota > UNLIMITED && more > 0 && used.saturating_add(more) > quota
    };
    if exceeds(quota.bytes, used.bytes, more.bytes) {
        return Err(Failure::new(
            Status::QuotaExceeded,
            format!(
                "The DiskSpace quota of bucket:{} exceeded quotaInBytes: {} Bytes but diskspace \
                 consumed: {} Bytes.",
                bucket.bucket_name,
                quota.bytes,
                used.bytes.saturating_add(more.bytes)
            ),
        ));
    }
    if exceeds(quota.names, used.names, more.names) {
        return Err(Failure::new(
            Status::QuotaExceeded,
            format!(
                "The namespace quota of Bucket:{} exceeded: quotaInNamespace: {} but namespace \
                 consumed: {}.",
                bucket.bucket_name,
                quota.names,
                used.names + more.names
            ),
        ));
    }
    Ok(())
}

/// What counts towards the quotas of a bucket.
///
/// # Errors
/// The store failed.
pub fn used(ns: &Namespace<'_>, bucket: &BucketInfo) -> Result<Amount, Failure> {
    let used = Amount { bytes: signed(bucket.used_bytes), names: signed(bucket.used_namespace) };
    let deleted = Amount {
        bytes: signed(bucket.snapshot_used_bytes),
        names: signed(bucket.snapshot_used_namespace),
    };
    if deleted == Amount::default() || !has_snapshots(ns, bucket)? {
        return Ok(used);
    }
    Ok(Amount {
        bytes: used.bytes.saturating_add(deleted.bytes),
        names: used.names.saturating_add(deleted.names),
    })
}

fn has_snapshots(ns: &Namespace<'_>, bucket: &BucketInfo) -> Result<bool, Failure> {
    let below = tables::flat_key(&bucket.volume_name, &bucket.bucket_name, "");
    Ok(ns.has_snapshots() && ns.cache().snapshots.read()?.chain(&below).next().is_some())
}

/// Adds to a bucket's usage; `bytes` may be negative.
pub fn charge(bucket: &mut BucketInfo, bytes: i64, names: usize) {
    bucket.used_bytes = Some(add(bucket.used_bytes, bytes));
    bucket.used_namespace = Some(add(bucket.used_namespace, names as i64));
}

/// Subtracts from a bucket's usage. With `pending`, the amount counts as pending deletion until it
/// is purged.
pub fn release(bucket: &mut BucketInfo, bytes: u64, names: usize, pending: bool) {
    bucket.used_bytes = Some(add(bucket.used_bytes, -bytes.cast_signed()));
    bucket.used_namespace = Some(add(bucket.used_namespace, -(names as i64)));
    if pending {
        bucket.snapshot_used_bytes = Some(add(bucket.snapshot_used_bytes, bytes.cast_signed()));
        bucket.snapshot_used_namespace = Some(add(bucket.snapshot_used_namespace, names as i64));
    }
}

/// Subtracts purged keys from a bucket's pending-deletion usage.
pub fn purge(bucket: &mut BucketInfo, bytes: u64, names: u64) {
    bucket.snapshot_used_bytes = Some(add(bucket.snapshot_used_bytes, -bytes.cast_signed()));
    bucket.snapshot_used_namespace =
        Some(add(bucket.snapshot_used_namespace, -names.cast_signed()));
}

fn signed(number: Option<u64>) -> i64 {
    number.unwrap_or(0).cast_signed()
}

/// Adds to a usage counter, clamping at zero unless Java Ozone left it negative, as keys that
/// predate usage tracking can. `QuotaRepair` corrects such counters.
fn add(number: Option<u64>, by: i64) -> u64 {
    let before = signed(number);
    let after = before.saturating_add(by);
    if before < 0 { after.cast_unsigned() } else { after.max(0).cast_unsigned() }
}

//! What holds for every transaction, whatever the request and the stored rows are. [`crate::command::apply`] checks it if
//! invariants are enabled.
//!
//! Two things do not hold, and are not checked. A bucket's usage may be negative already, since Java Ozone can leave it so.
//! And the size of a key is what its client stated, which may differ from the sum of its blocks.

use bytes::Bytes;
use invariant::{invariant, is_checked};
use om_proto::BucketInfo;
use prost::Message;

use crate::namespace::{At, Namespace};
use crate::tables;

/// Log entries are applied in order, and each once.
pub(crate) fn check_order(ns: &Namespace<'_>, at: At) {
    let last = ns.cache().last_index();
    invariant!(last == 0 || last < at.index, "log entry {} is applied after {last}", at.index);
}

/// A transaction that charges or releases quota does not make a bucket's usage negative.
pub(crate) fn check_usage(ns: &Namespace<'_>) {
    if !is_checked!() {
        return;
    }
    for edit in ns.edits() {
        // Rows without a decoded form include those whose numbers come from the request: new buckets and quota repairs.
        let Some(bucket) = edit.decoded.as_deref().filter(|it| has_negative_usage(it)) else {
            continue;
        };
        let stored: Option<Bytes> = ns.cache().get(tables::BUCKET.slot, &edit.key).ok().flatten();
        let before = stored.and_then(|row| BucketInfo::decode(row).ok());
        invariant!(
            before.as_ref().is_none_or(has_negative_usage),
            "the usage of bucket {}/{} became negative",
            bucket.volume_name,
            bucket.bucket_name
        );
    }
}

fn has_negative_usage(bucket: &BucketInfo) -> bool {
    let live = [bucket.used_bytes, bucket.used_namespace];
    let deleted = [bucket.snapshot_used_bytes, bucket.snapshot_used_namespace];
    live.into_iter().chain(deleted).flatten().any(|used| used.cast_signed() < 0)
}

//! How far a snapshot restore may exceed quotas temporarily, provided that its final usage fits.
//!
//! A plan that has passed its checks allows the peak usage that its additions reach before anything is freed. Only the leader knows the peaks,
//! so after a failover a batch that does not fit is rejected, and its client plans again. Apply must not read them.

use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use crate::rows::amount::Amount;

/// The peaks in one bucket, by the id of a directory; `None` stands for the quotas of the bucket itself.
type OfBucket = FxHashMap<Option<u64>, Amount>;

/// The allowed peaks, by the id of the bucket.
#[derive(Default)]
pub(crate) struct RestorePeaks(Mutex<FxHashMap<u64, OfBucket>>);

impl RestorePeaks {
    pub fn allow(&self, bucket: u64, directory: Option<u64>, peak: Amount) {
        let mut buckets = self.0.lock();
        let known = buckets.entry(bucket).or_default().entry(directory).or_default();
        *known = Amount { bytes: known.bytes.max(peak.bytes), names: known.names.max(peak.names) };
    }

    /// The limits in bytes and names that these quotas set for a batch.
    pub fn limits(
        &self,
        bucket: u64,
        directory: Option<u64>,
        (bytes, names): (Option<i64>, Option<i64>),
    ) -> (Option<i64>, Option<i64>) {
        let peak = self.0.lock().get(&bucket).and_then(|it| it.get(&directory)).copied();
        let peak = peak.unwrap_or_default();
        let limit = |quota: Option<i64>, peak: i64| Some(quota.filter(|it| *it >= 0)?.max(peak));
        (limit(bytes, peak.bytes), limit(names, peak.names))
    }

    pub fn forget(&self, bucket: u64) {
        self.0.lock().remove(&bucket);
    }
}

//! Reads, writes, flushes and compactions of one database, under the names of RocksDB's statistics.
//!
//! RocksDB's own statistics are too expensive to be always on. Here a read costs a few relaxed
//! adds, and only a sample of the reads is timed.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use ozone_metrics::{Counter, Timer};
use rust_rocksdb::event_listener::{CompactionJobInfo, EventListener, FlushJobInfo};

/// One in this many reads is timed. A prime, so that the sample does not always hit the same read of a request.
const SAMPLE_INTERVAL: u64 = 61;

/// Counts all calls and times a sample of them.
#[derive(Default)]
pub(crate) struct SampledTimer {
    calls: AtomicU64,
    latency: Timer,
}

impl SampledTimer {
    pub(crate) fn measure<T>(&self, call: impl FnOnce() -> T) -> T {
        let is_sampled = self.calls.fetch_add(1, Relaxed).is_multiple_of(SAMPLE_INTERVAL);
        let start = is_sampled.then(Instant::now);
        let result = call();
        if let Some(start) = start {
            self.latency.took(start.elapsed());
        }
        result
    }
}

#[derive(Default)]
pub(crate) struct Statistics {
    pub gets: SampledTimer,
    pub seeks: SampledTimer,
    pub nexts: Counter,
    /// The bytes read by point lookups. As in RocksDB, scans are not counted.
    pub bytes_read: Counter,
    pub keys_written: Counter,
    pub bytes_written: Counter,
    flushes: Timer,
    flush_write_bytes: Counter,
    compactions: Timer,
    compact_read_bytes: Counter,
    compact_write_bytes: Counter,
}

impl Statistics {
    /// All values by name. Times are in microseconds.
    pub(crate) fn values(&self) -> Vec<(String, u64)> {
        let counts = [
            ("number_keys_read", self.gets.calls.load(Relaxed)),
            ("number_db_seek", self.seeks.calls.load(Relaxed)),
            ("number_db_next", self.nexts.get()),
            ("bytes_read", self.bytes_read.get()),
            ("number_keys_written", self.keys_written.get()),
            ("bytes_written", self.bytes_written.get()),
            ("flush_write_bytes", self.flush_write_bytes.get()),
            ("compact_read_bytes", self.compact_read_bytes.get()),
            ("compact_write_bytes", self.compact_write_bytes.get()),
        ];
        let mut values = Vec::from(counts.map(|(name, count)| (name.to_owned(), count)));
        for (name, timer) in [
            ("db_get", &self.gets.latency),
            ("db_seek", &self.seeks.latency),
            ("flush_time", &self.flushes),
            ("compaction_time", &self.compactions),
        ] {
            let summary = timer.summary();
            let [median, _, _, p95, p99] = summary.percentiles;
            for (statistic, time) in [
                ("average", summary.average),
                ("median", median),
                ("percentile95", p95),
                ("percentile99", p99),
            ] {
                let micros = u64::try_from((time.as_nanos() + 500) / 1000).unwrap_or(u64::MAX);
                values.push((format!("{name}_{statistic}"), micros));
            }
        }
        values
    }
}

thread_local! {
    /// When this background thread of RocksDB began its latest flush.
    static FLUSH_START: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Records the background jobs of a database.
pub(crate) struct JobListener(pub Arc<Statistics>);

impl EventListener for JobListener {
    fn on_flush_begin(&self, _: &FlushJobInfo) {
        FLUSH_START.set(Some(Instant::now()));
    }

    fn on_flush_completed(&self, job: &FlushJobInfo) {
        let file = job.table_properties();
        self.0.flush_write_bytes.add(file.data_size() + file.index_size() + file.filter_size());
        if let Some(start) = FLUSH_START.take() {
            self.0.flushes.took(start.elapsed());
        }
    }

    fn on_compaction_completed(&self, job: &CompactionJobInfo) {
        self.0.compactions.took(Duration::from_micros(job.elapsed_micros()));
        self.0.compact_read_bytes.add(job.total_input_bytes());
        self.0.compact_write_bytes.add(job.total_output_bytes());
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ops::ControlFlow;

    use ozone_db::{Batch, Durability, Range, Store};

    use crate::{RocksSettings, RocksStore};

    #[test]
    fn reads_writes_flushes_and_compactions_are_counted() {
        let dir = tempfile::tempdir().unwrap();
        let store = RocksStore::open(dir.path(), &["a"], &RocksSettings::default()).unwrap();
        for _ in 0..2 {
            let mut batch = Batch::default();
            batch.put("a", "k1", "value");
            batch.put("a", "k2", "value");
            store.write(batch, Durability::Logged).unwrap();
            store.flush().unwrap();
        }
        store.get("a", b"k1").unwrap();
        store.get("a", b"absent").unwrap();
        store.visit("a", Range::after(b"k"), &mut |_, _| ControlFlow::Continue(())).unwrap();
        let values: BTreeMap<_, _> = store.gauges().into_iter().collect();
        for (name, expected) in [
            ("number_keys_written", 4),
            ("number_keys_read", 2),
            ("bytes_read", 5),
            ("number_db_seek", 1),
            ("number_db_next", 2),
            ("a_num_files_at_level0", 2),
        ] {
            assert_eq!(values[name], expected, "{name}");
        }

        store.compact("a").unwrap();
        let statistics = store.statistics.clone();
        // Closing waits for the background jobs and their listeners.
        drop(store);
        let values: BTreeMap<_, _> = statistics.values().into_iter().collect();
        for name in [
            "bytes_written",
            "db_get_median",
            "flush_write_bytes",
            "flush_time_average",
            "compact_read_bytes",
            "compact_write_bytes",
        ] {
            assert!(values[name] > 0, "{name}");
        }
    }
}

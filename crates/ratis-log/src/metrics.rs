//! What the writer of a disk counts.

use std::time::{Duration, Instant};

use ozone_metrics::{Counter, Rate, Record, Timer};
use parking_lot::Mutex;

/// Counts of one disk; all its groups share them, as they share its rounds and syncs.
#[derive(Debug, Default)]
pub struct DiskMetrics {
    /// One sync of one file.
    sync: Timer,
    /// A round: writes, syncs, reports.
    round: Timer,
    /// Operations of a round.
    operations: Rate,
    /// Bytes of entries of a round.
    bytes: Rate,
    appends: Counter,
    failures: Counter,
    /// For how long entries were held back until their bulk bytes were written, in microseconds.
    held: Counter,
    /// When the round under way began.
    begun: Mutex<Option<Instant>>,
}

/// How busy the writer of a disk is.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Workload {
    /// For how long it has worked since its start, or could not because entries waited for their bulk bytes.
    pub worked: Duration,
    /// How long a write waits: as long as rounds took lately, or longer if the one under way does.
    pub delay: Duration,
    /// Since when the round under way goes on; zero without one.
    pub under_way: Duration,
}

impl DiskMetrics {
    pub(crate) fn synced(&self, took: Duration) {
        self.sync.took(took);
    }

    pub(crate) fn failed(&self) {
        self.failures.inc();
    }

    pub(crate) fn held(&self, time: Duration) {
        self.held.add(u64::try_from(time.as_micros()).unwrap_or(0));
    }

    pub(crate) fn begin_round(&self) {
        *self.begun.lock() = Some(Instant::now());
    }

    /// Ends the round that was begun.
    pub(crate) fn round(&self, operations: usize, appends: usize, bytes: usize) {
        let begun = self.begun.lock().take();
        self.round.took(begun.map_or(Duration::ZERO, |begun| begun.elapsed()));
        self.operations.record(operations as u64);
        self.bytes.record(bytes as u64);
        self.appends.add(appends as u64);
    }

    pub(crate) fn workload(&self) -> Workload {
        let begun = *self.begun.lock();
        let under_way = begun.map_or(Duration::ZERO, |begun| begun.elapsed());
        let rounds = self.round.summary();
        let delay = rounds.average.max(under_way);
        let held = Duration::from_micros(self.held.get());
        Workload { worked: rounds.sum + under_way + held, delay, under_way }
    }

    /// Ratis' names where it has them.
    pub(crate) fn collect(&self, worker: &mut Record<'_>, queued: usize) {
        worker.summary("syncTime", &self.sync).summary("flushTime", &self.round);
        worker.gauge("flushCount", self.operations.count());
        worker.gauge("syncBatchSize", self.operations.average());
        worker.gauge("syncBatchBytes", self.bytes.average());
        worker.gauge("appendEntryCount", self.appends.get());
        worker.gauge("appendBytes", self.bytes.sum());
        worker.gauge("failureCount", self.failures.get());
        worker.gauge("workerQueueSize", queued).gauge("dataQueueSize", queued);
    }
}

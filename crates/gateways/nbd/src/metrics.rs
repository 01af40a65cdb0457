//! What the server counts.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use block_volume::DiskMetrics;
use ozone_metrics::{Counter, Gauge, Records, Timer};

use crate::wire::{Command, Request};

#[derive(Default)]
pub struct Metrics {
    pub connections: Gauge,
    pub disks: Arc<DiskMetrics>,
    reads: Timer,
    writes: Timer,
    flushes: Timer,
    trims: Timer,
    read_bytes: Counter,
    written_bytes: Counter,
    failures: Counter,
}

impl Metrics {
    pub fn record(&self, request: &Request, latency: Duration, has_failed: bool) {
        match request.command {
            _ if has_failed => self.failures.inc(),
            Command::Read => {
                self.reads.took(latency);
                self.read_bytes.add(request.length.into());
            }
            Command::Write => {
                self.writes.took(latency);
                self.written_bytes.add(request.length.into());
            }
            Command::Flush => self.flushes.took(latency),
            Command::Trim | Command::WriteZeroes => self.trims.took(latency),
            _ => {}
        }
    }

    pub fn collect(&self, records: &mut Records, open_disks: usize) {
        let disks = &self.disks;
        records
            .record("NbdMetrics")
            .gauge("Connections", self.connections.get())
            .gauge("OpenDisks", open_disks as u64)
            .timer_ms("ReadLatencyMs", &self.reads)
            .timer_ms("WriteLatencyMs", &self.writes)
            .timer_ms("FlushLatencyMs", &self.flushes)
            .timer_ms("TrimLatencyMs", &self.trims)
            .counter("ReadBytes", self.read_bytes.get())
            .counter("WrittenBytes", self.written_bytes.get())
            .counter("FailedRequests", self.failures.get())
            .counter("StoredBatches", disks.batches.load(Relaxed))
            .counter("StoredBytes", disks.batch_bytes.load(Relaxed))
            .counter("FailedBatches", disks.batch_failures.load(Relaxed))
            .counter("CompactedBytes", disks.compacted_bytes.load(Relaxed))
            .counter("Checkpoints", disks.checkpoints.load(Relaxed))
            .counter("FailedCompactions", disks.maintenance_failures.load(Relaxed))
            .counter("ThrottledRounds", disks.throttled_rounds.load(Relaxed))
            .counter("UnjournaledWrites", disks.unjournaled_writes.load(Relaxed))
            .counter("FencedDisks", disks.fenced.load(Relaxed));
    }
}

//! The datanode's metrics, under Java Ozone's names.

mod sources;

use std::time::Duration;

use container_store::DeletionBacklog;
use hdds_proto::datanode::{ContainerCommandRequestProto as Request, Type};
use ozone_metrics::{Counter, Kind, Rate, Records, Timer};

pub use sources::register;

/// The number of metric slots for command types. Higher type numbers share the last slot.
const TYPES: usize = 32;

/// Metrics of container commands by type, and of block deletion.
#[derive(Debug, Default)]
pub struct CommandMetrics {
    slots: [Slot; TYPES],
    blocks_deleted: Counter,
    bytes_deleted: Counter,
    blocks_received: Counter,
    transactions_recorded: Counter,
    transactions_failed: Counter,
}

#[derive(Debug, Default)]
struct Slot {
    latency: Rate,
    bytes: Counter,
    failures: Counter,
}

impl CommandMetrics {
    /// Records the duration, bytes and outcome of an executed command.
    pub fn done(&self, kind: Type, took: Duration, bytes: u64, failed: bool) {
        let number = usize::try_from(i32::from(kind)).unwrap_or(usize::MAX).min(TYPES - 1);
        let Some(slot) = self.slots.get(number) else { return };
        slot.latency.took(took);
        if bytes > 0 {
            slot.bytes.add(bytes);
        }
        if failed {
            slot.failures.inc();
        }
    }

    /// Counts blocks and bytes that were removed from disk.
    pub fn deleted(&self, blocks: u64, bytes: u64) {
        self.blocks_deleted.add(blocks);
        self.bytes_deleted.add(bytes);
    }

    /// Counts a delete transaction from SCM, its blocks, and whether it was recorded.
    pub fn deletion_received(&self, blocks: usize, is_recorded: bool) {
        self.blocks_received.add(blocks as u64);
        let outcome =
            if is_recorded { &self.transactions_recorded } else { &self.transactions_failed };
        outcome.inc();
    }

    fn collect(&self, records: &mut Records, backlog: DeletionBacklog, failures: u64) {
        let named = || {
            let slots = self.slots.iter().enumerate();
            slots.filter_map(|(number, slot)| {
                let kind = Type::try_from(i32::try_from(number).ok()?).ok()?;
                Some((kind.as_str_name(), slot))
            })
        };
        let mut record = records.record("StorageContainerMetrics");
        record.context("dfs");
        record.counter("numOps", self.slots.iter().map(|slot| slot.latency.count()).sum());
        for (name, slot) in named() {
            record.counter(&format!("num{name}"), slot.latency.count());
            record.counter(&format!("bytes{name}"), slot.bytes.get());
            record.counter(&format!("num{name}Fails"), slot.failures.get());
            record.rate_ns(&format!("latencyNs{name}"), &slot.latency);
            // Ozone's dashboards still query the names of its older releases.
            if matches!(name, "GetBlock" | "PutBlock" | "ReadChunk" | "WriteChunk") {
                record.rate_ms(&format!("latency{name}"), &slot.latency);
            }
        }
        let mut dispatcher = records.record("HddsDispatcher");
        for (name, slot) in named() {
            let label = ("type", name);
            let count = slot.latency.count() as f64;
            dispatcher.labelled("counter", Kind::Counter, label, count);
            let millis = (slot.latency.sum() / 1_000_000) as f64;
            dispatcher.labelled("time", Kind::Counter, label, millis);
        }
        let mut deleting = records.record("BlockDeletingServiceMetrics");
        deleting.context("dfs");
        deleting.counter("SuccessCount", self.blocks_deleted.get());
        deleting.counter("SuccessBytes", self.bytes_deleted.get());
        deleting.counter("FailureCount", failures);
        let (recorded, failed) = (self.transactions_recorded.get(), self.transactions_failed.get());
        deleting.counter("ReceivedBlockCount", self.blocks_received.get());
        deleting.counter("ReceivedTransactionCount", recorded + failed);
        deleting.counter("ProcessedTransactionSuccessCount", recorded);
        deleting.counter("ProcessedTransactionFailCount", failed);
        deleting.gauge("TotalPendingBlockCount", backlog.blocks);
        deleting.gauge("TotalPendingBlockBytes", backlog.bytes);
    }
}

/// Bytes of a block that a command carries or asks for.
pub fn bytes_of(request: &Request) -> u64 {
    let write = request.write_chunk.as_ref().and_then(|write| Some(write.chunk_data.as_ref()?.len));
    // The range of a `GetBlock` asks for data only together with `readBlock`.
    let has_data = request.get_block.is_none() || request.read_block.is_some();
    let read = request.read_chunk.as_ref().filter(|_| has_data);
    let read = || read.map(|read| read.chunk_data.len);
    let small = || request.put_small_file.as_ref().map(|put| put.data.len() as u64);
    write.or_else(read).or_else(small).unwrap_or(0)
}

/// The latency and failures of heartbeats to SCM and Recon.
#[derive(Debug, Default)]
pub struct HeartbeatMetrics {
    took: Timer,
    failures: Counter,
    succeeded: parking_lot::Mutex<Option<std::time::Instant>>,
    first_succeeded: std::sync::OnceLock<std::time::Instant>,
}

impl HeartbeatMetrics {
    /// Records the duration and outcome of a heartbeat.
    pub fn done(&self, took: Duration, failed: bool) {
        self.took.took(took);
        if failed {
            self.failures.inc();
        }
    }

    /// Records that an SCM has just accepted a registration or a heartbeat.
    pub fn reached_scm(&self) {
        let now = std::time::Instant::now();
        self.first_succeeded.get_or_init(|| now);
        *self.succeeded.lock() = Some(now);
    }

    /// Returns the time since an SCM first accepted a registration; `None` if none has.
    pub fn since_first_success(&self) -> Option<Duration> {
        self.first_succeeded.get().map(std::time::Instant::elapsed)
    }

    /// Returns the time since an SCM last accepted a registration or a heartbeat; `None` if none
    /// has.
    pub fn since_success(&self) -> Option<Duration> {
        self.succeeded.lock().map(|at| at.elapsed())
    }
}

//! Block deletion: the requests of Ozone Managers, and `SCMBlockDeletingService`.

use std::time::Duration;

use ozone_metrics::{Counter, Kind, Rate, Record, Records};
use scm_core::block::{DatanodeDeletionStats, DeletionStats};

type Field = fn(&DatanodeDeletionStats) -> u64;

const TOTALS: [(&str, Field); 7] = [
    ("NumBlockDeletionCommandSent", |it| it.commands_sent),
    ("NumBlockDeletionCommandSuccess", |it| it.commands_succeeded),
    ("NumBlockDeletionCommandFailure", |it| it.commands_failed),
    ("NumBlockDeletionTransactionsOnDatanodes", |it| it.transactions_sent),
    ("NumBlockDeletionTransactionSuccessOnDatanodes", |it| it.transactions_succeeded),
    ("NumBlockDeletionTransactionFailureOnDatanodes", |it| it.transactions_failed),
    ("NumBlockAddedForDeletionToDN", |it| it.blocks_sent),
];
const BY_DATANODE: [(&str, Field); 2] =
    [("BlocksSent", |it| it.blocks_sent), ("CommandsTimeout", |it| it.commands_timed_out)];

pub fn collect(stats: &DeletionStats, records: &mut Records) {
    let mut record = records.record("SCMBlockDeletingService");
    record.counter("NumBlockDeletionTransactionCreated", stats.created);
    record.counter("NumBlockDeletionTransactionCompleted", stats.completed);
    record.counter("NumSkippedTransactions", stats.skipped);
    for (name, field) in TOTALS {
        record.counter(name, stats.datanodes.values().map(field).sum());
    }
    for (id, counts) in &stats.datanodes {
        let id = id.to_string();
        for (name, field) in BY_DATANODE {
            record.labelled(name, Kind::Counter, ("datanode", &id), field(counts) as f64);
        }
    }
}

/// The metrics of either the successful or the failed `DeleteScmKeyBlocks` requests.
#[derive(Debug, Default)]
pub struct KeyDeletions {
    keys: Counter,
    blocks: Counter,
    latency: Rate,
}

impl KeyDeletions {
    /// Records one deletion request with its number of keys and blocks, and its latency.
    pub fn add(&self, keys: usize, blocks: usize, took: Duration) {
        self.keys.add(keys as u64);
        self.blocks.add(blocks as u64);
        self.latency.took(took);
    }

    pub(super) fn collect(&self, outcome: &str, record: &mut Record<'_>) {
        record.counter(&format!("DeleteKey{outcome}"), self.keys.get());
        record.counter(&format!("DeleteKeyBlocks{outcome}"), self.blocks.get());
        record.rate_ns(&format!("DeleteKey{outcome}LatencyNs"), &self.latency);
    }
}

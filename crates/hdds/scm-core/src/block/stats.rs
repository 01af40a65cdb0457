//! Counters of the block deleting service, since the start of this SCM. Only a leader counts.

use std::collections::BTreeMap;

use hdds_types::DatanodeId;

/// Counters of block deletion transactions.
#[derive(Clone, Default, Debug)]
pub struct DeletionStats {
    /// Transactions proposed for the deleted block log.
    pub created: u64,
    /// Transactions proposed for removal from the deleted block log.
    pub completed: u64,
    /// Times that a round skipped a transaction, because its container was open or lacked replicas.
    pub skipped: u64,
    /// The deletion counters of each datanode.
    pub datanodes: BTreeMap<DatanodeId, DatanodeDeletionStats>,
}

/// Counters of the deleteBlocks commands of one datanode.
#[derive(Clone, Copy, Default, Debug)]
pub struct DatanodeDeletionStats {
    /// The number of deleteBlocks commands queued for the datanode.
    pub commands_sent: u64,
    /// The number of deleteBlocks commands that the datanode has executed.
    pub commands_succeeded: u64,
    /// The number of deleteBlocks commands that the datanode has reported as failed.
    pub commands_failed: u64,
    /// Commands that repeat a transaction whose acknowledgement timed out.
    pub commands_timed_out: u64,
    /// Transactions in the commands sent.
    pub transactions_sent: u64,
    /// The number of deletion transactions that the datanode has recorded.
    pub transactions_succeeded: u64,
    /// The number of deletion transactions that the datanode has failed to record.
    pub transactions_failed: u64,
    /// Blocks in the commands sent.
    pub blocks_sent: u64,
}

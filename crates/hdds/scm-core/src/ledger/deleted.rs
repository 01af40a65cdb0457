//! The deleted block log: transactions that list the blocks which datanodes must delete.

use std::collections::BTreeMap;

use hdds_proto::hdds::{DeletedBlocksTransaction, DeletedBlocksTransactionSummary};

/// The pending block deletion transactions by id, and their totals.
#[derive(Default)]
pub struct DeletedBlocks {
    pub(super) transactions: BTreeMap<i64, DeletedBlocksTransaction>,
    pub(super) summary: DeletedBlocksTransactionSummary,
}

impl DeletedBlocks {
    /// Returns the pending deletion transaction with this id.
    pub fn get(&self, id: i64) -> Option<&DeletedBlocksTransaction> {
        self.transactions.get(&id)
    }

    /// Returns the deletion transactions with ids above `id`, in ascending order.
    pub fn after(&self, id: i64) -> impl Iterator<Item = &DeletedBlocksTransaction> {
        use std::ops::Bound::{Excluded, Unbounded};
        self.transactions.range((Excluded(id), Unbounded)).map(|(_, transaction)| transaction)
    }

    /// Returns the highest id of a pending deletion transaction.
    pub fn last_id(&self) -> Option<i64> {
        self.transactions.last_key_value().map(|(id, _)| *id)
    }

    /// Returns the number of pending deletion transactions.
    pub fn len(&self) -> usize {
        self.transactions.len()
    }

    /// Whether no deletion transaction is pending.
    pub fn is_empty(&self) -> bool {
        self.transactions.is_empty()
    }

    /// Totals over all transactions.
    pub fn summary(&self) -> &DeletedBlocksTransactionSummary {
        &self.summary
    }

    /// Returns `totals` plus the counts and sizes of the `added` transactions.
    pub fn with<'a>(
        totals: &DeletedBlocksTransactionSummary,
        added: impl IntoIterator<Item = &'a DeletedBlocksTransaction>,
    ) -> DeletedBlocksTransactionSummary {
        changed(totals, added, u64::saturating_add)
    }

    /// Returns `totals` minus the counts and sizes of the `removed` transactions.
    pub fn without<'a>(
        totals: &DeletedBlocksTransactionSummary,
        removed: impl IntoIterator<Item = &'a DeletedBlocksTransaction>,
    ) -> DeletedBlocksTransactionSummary {
        changed(totals, removed, u64::saturating_sub)
    }
}

/// Adds transactions to `totals` or subtracts them, depending on `step`. Transactions without block
/// sizes are not counted.
fn changed<'a>(
    totals: &DeletedBlocksTransactionSummary,
    transactions: impl IntoIterator<Item = &'a DeletedBlocksTransaction>,
    step: fn(u64, u64) -> u64,
) -> DeletedBlocksTransactionSummary {
    let mut summary = *totals;
    let change = |total: &mut Option<u64>, part: u64| *total = Some(step(total.unwrap_or(0), part));
    for transaction in transactions {
        let Some(size) = transaction.total_block_size else { continue };
        change(&mut summary.total_transaction_count, 1);
        change(&mut summary.total_block_count, transaction.local_id.len() as u64);
        change(&mut summary.total_block_size, size);
        let replicated = transaction.total_block_replicated_size.unwrap_or(0);
        change(&mut summary.total_block_replicated_size, replicated);
    }
    summary
}

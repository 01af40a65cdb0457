//! Deleting blocks: SCM's transactions are noted first, carried out later.
//!
//! ```text
//!  deleteBlocks ─► delete_txns row, #delTX, pending counters      (DeleteBlocksCommandHandler)
//!                  schema 1: the blocks' rows move behind #deleting#
//!  every minute ─► closed containers, most pending first:         (BlockDeletingService)
//!                  block files, then rows and counters in one batch
//! ```

use std::ops::AddAssign;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use hdds_proto::hdds::DeletedBlocksTransaction;
use hdds_types::ContainerId;
use ozone_db::{Batch, Durability};

use crate::care::tree;
use crate::rows::{Deletion, Rows};
use crate::tables::{self, DELETE_TXNS};
use crate::{ChunkLayout, Code, Container, ContainerStore, StoreError, block};

/// Transactions of one container (in schema 1: blocks) that one round takes on.
const TRANSACTIONS_PER_ROUND_MAX: usize = 1000;

/// What became of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeleteOutcome {
    /// Noted now, or before.
    Accepted,
    /// The container is not here.
    NoContainer,
}

/// What a round of removals did.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct DeletionRound {
    /// Blocks removed.
    pub blocks: usize,
    /// Those of them that had files, and count towards the limit of a round: a packed one costs only its row.
    pub files: usize,
    /// Bytes given back.
    pub bytes: u64,
}

impl AddAssign for DeletionRound {
    fn add_assign(&mut self, more: Self) {
        self.blocks += more.blocks;
        self.files += more.files;
        self.bytes += more.bytes;
    }
}

impl ContainerStore {
    /// Notes a transaction. Repeating the newest one changes nothing; an older one is applied but
    /// does not lower `#delTX`.
    ///
    /// # Errors
    /// The disk's.
    pub fn accept_deletion(
        &self,
        transaction: &DeletedBlocksTransaction,
    ) -> Result<DeleteOutcome, StoreError> {
        let id = ContainerId(transaction.container_id.cast_unsigned());
        let Some(container) = self.get(id) else { return Ok(DeleteOutcome::NoContainer) };
        if let Some(reason) = container.doubt() {
            return Err(StoreError::new(Code::ContainerUnhealthy, reason));
        }
        let counters = &container.counters;
        let rows = container.rows()?;
        let _commit = container.volume().commit.lock();
        let newest = counters.delete_transaction.load(Ordering::Acquire);
        let tx = transaction.tx_id;
        if tx == newest || rows.has(DELETE_TXNS, tx)? {
            return Ok(DeleteOutcome::Accepted);
        }
        let mut batch = Batch::default();
        let mut unreferenced = Vec::new();
        let noted = rows.note_deletion(&mut batch, transaction, |id| unreferenced.push(id))?;
        // What was written but never committed.
        for local_id in unreferenced {
            self.remove_block_files(&container, local_id, None)?;
        }
        let bytes = match noted {
            0 => 0,
            _ => transaction.total_size_per_replica.unwrap_or(0).cast_signed(),
        };
        let pending = counters.pending_deletes.load(Ordering::Acquire)
            + i64::try_from(noted).unwrap_or(i64::MAX);
        let pending_bytes = counters.pending_delete_bytes.load(Ordering::Acquire) + bytes;
        rows.put_counter(&mut batch, tables::DELETE_TRANSACTION, newest.max(tx));
        rows.put_counter(&mut batch, tables::PENDING_DELETE_COUNT, pending);
        rows.put_counter(&mut batch, tables::PENDING_DELETE_BYTES, pending_bytes);
        rows.database.write(batch, Durability::Logged)?;
        counters.delete_transaction.fetch_max(tx, Ordering::AcqRel);
        counters.pending_deletes.store(pending, Ordering::Release);
        counters.pending_delete_bytes.store(pending_bytes, Ordering::Release);
        Ok(DeleteOutcome::Accepted)
    }

    /// Removes what was noted, in closed containers that `may_delete` allows, up to the round's
    /// limit. Blocks on the disks; run it on a thread of its own.
    pub fn delete_blocks(&self, may_delete: &dyn Fn(&Container) -> bool) -> DeletionRound {
        let pending = |c: &Container| c.counters.pending_deletes.load(Ordering::Acquire);
        let mut candidates: Vec<Arc<Container>> = self
            .containers()
            .into_iter()
            .filter(|c| c.state().is_closed() && pending(c) > 0 && may_delete(c))
            .collect();
        candidates.sort_by_key(|container| std::cmp::Reverse(pending(container)));
        let mut round = DeletionRound::default();
        for container in candidates {
            let left = self.settings.deletions_per_round_max.saturating_sub(round.files);
            if left == 0 {
                break;
            }
            match self.delete_blocks_of(&container, left) {
                Ok(done) => {
                    round += done;
                    if done.blocks > 0 {
                        self.changed(&container);
                    }
                }
                Err(error) => {
                    tracing::warn!(container = %container.id(), %error, "blocks not removed");
                }
            }
        }
        round
    }

    fn delete_blocks_of(
        &self,
        container: &Container,
        blocks_max: usize,
    ) -> Result<DeletionRound, StoreError> {
        let mut round = DeletionRound::default();
        // Somebody copies it: the next round.
        let Some(_content) = container.content.try_write() else { return Ok(round) };
        let rows = container.rows()?;
        let deletions = rows.deletions(TRANSACTIONS_PER_ROUND_MAX)?;
        if deletions.is_empty() {
            // Nothing waits after all: the counters were wrong.
            container.counters.pending_deletes.store(0, Ordering::Release);
            container.counters.pending_delete_bytes.store(0, Ordering::Release);
        }
        let mut buried = Vec::new();
        for deletion in deletions {
            // A transaction is one step; at least one goes ahead however large it is.
            if round.files > 0 && round.files + deletion.blocks.len() > blocks_max {
                break;
            }
            round += self.carry_out(container, &rows, &deletion, &mut buried)?;
        }
        if round.blocks > 0 {
            self.repack(container, &rows)?;
        }
        if !buried.is_empty() && container.data_checksum().is_some() {
            self.bury(container, &buried)?;
        }
        Ok(round)
    }

    /// Files first: a crash in between leaves rows without files, which the repetition removes.
    fn carry_out(
        &self,
        container: &Container,
        rows: &Rows<'_>,
        deletion: &Deletion,
        buried: &mut Vec<(i64, i64)>,
    ) -> Result<DeletionRound, StoreError> {
        let (mut removed, mut bytes, mut packed) = (0_i64, 0_i64, 0_i64);
        let mut files = 0;
        for local_id in &deletion.blocks {
            let block = rows.doomed_block(*local_id)?;
            let place = match container.layout() {
                ChunkLayout::Packed => rows.place(*local_id)?,
                _ => None,
            };
            files += usize::from(place.is_none());
            let last = if place.is_some() { None } else { rows.last_chunk(*local_id)? };
            match place {
                Some(place) => packed += place.record_bytes(),
                None => self.remove_block_files(container, *local_id, block.as_ref())?,
            }
            if let Some(found) = &block {
                removed += 1;
                buried.push((*local_id, tree::sum_of(found)));
                let of_both = block.iter().chain(&last).map(|data| block::sum(&data.chunks));
                bytes = bytes.saturating_add(of_both.sum::<i64>().max(0));
            }
        }
        let _commit = container.volume().commit.lock();
        self.settle_deletion(container, rows, deletion, removed, bytes, packed)?;
        Ok(DeletionRound { blocks: deletion.blocks.len(), files, bytes: bytes.cast_unsigned() })
    }

    fn settle_deletion(
        &self,
        container: &Container,
        rows: &Rows<'_>,
        deletion: &Deletion,
        removed: i64,
        bytes: i64,
        packed: i64,
    ) -> Result<(), StoreError> {
        let counters = &container.counters;
        let listed = i64::try_from(deletion.blocks.len()).unwrap_or(i64::MAX);
        let listed_bytes = deletion.bytes.unwrap_or(bytes);
        let blocks = (container.blocks() - removed).max(0);
        let pending = (counters.pending_deletes.load(Ordering::Acquire) - listed).max(0);
        let pending_bytes =
            (counters.pending_delete_bytes.load(Ordering::Acquire) - listed_bytes).max(0);
        let used = container.bytes_used().saturating_sub(bytes.cast_unsigned());
        let mut batch = Batch::default();
        rows.forget(&mut batch, deletion);
        rows.put_counter(&mut batch, tables::BLOCK_COUNT, blocks);
        rows.put_counter(&mut batch, tables::BYTES_USED, used.cast_signed());
        rows.put_counter(&mut batch, tables::PENDING_DELETE_COUNT, pending);
        rows.put_counter(&mut batch, tables::PENDING_DELETE_BYTES, pending_bytes);
        let left = counters.packed_bytes.load(Ordering::Acquire) - packed;
        if packed != 0 {
            rows.put_counter(&mut batch, tables::PACKED_BYTES, left);
        }
        rows.database.write(batch, Durability::Logged)?;
        counters.packed_bytes.store(left, Ordering::Release);
        counters.blocks.store(blocks, Ordering::Release);
        counters.pending_deletes.store(pending, Ordering::Release);
        counters.pending_delete_bytes.store(pending_bytes, Ordering::Release);
        container.add_bytes(-bytes);
        Ok(())
    }
}

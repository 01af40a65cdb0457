//! The repair of an erasure-coded replica in place: its corrupt and missing cells are overwritten with decoded ones.
//!
//! ```text
//!  corrupt_cells ─► write_cell, for each ─► commit_cells: read back, then the row ─► … ─► finish_rebuild: CLOSED or UNHEALTHY
//! ```
//! No intact cell is overwritten, and a row names only cells that are on the disk. So an interrupted repair loses nothing.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use hdds_proto::datanode::{BlockData, DatanodeBlockId};
use ozone_db::{Batch, Durability};

use crate::chunk::SyncPoint;
use crate::descriptor::{UNDECODABLE_COUNT, UNDECODABLE_IDS};
use crate::destroy;
use crate::{
    ChunkLayout, ChunkWrite, Code, Container, ContainerStore, ReplicaEvent, ReplicaState,
    StoreError, block, is_corruption, tables,
};

/// A descriptor names at most this many undecodable blocks.
const UNDECODABLE_IDS_MAX: usize = 100;

/// Describes a block that holds the cells of another replica index.
pub(super) fn index_fault(container: &Container, block: &BlockData) -> Option<String> {
    let (index, own) = (container.foreign_index(&block.block_id)?, container.replica_index());
    let local_id = block.block_id.local_id;
    Some(format!("block {local_id} has the cells of replica index {index} instead of {own}"))
}

fn check_repairable(container: &Container) -> Result<(), StoreError> {
    let (id, state) = (container.id(), container.state());
    if let Some(reason) = container.doubt() {
        return Err(StoreError::new(Code::ContainerUnhealthy, reason));
    }
    let is_settled = matches!(state, ReplicaState::Closed | ReplicaState::Unhealthy);
    if is_settled && container.replica_index() > 0 && container.is_on_disk() {
        return Ok(());
    }
    let message = format!("container {id} is {state}, or not erasure coded; it cannot be repaired");
    Err(StoreError::new(Code::InvalidContainerState, message))
}

impl ContainerStore {
    /// Cells are served only under the replica index that they were written for.
    pub(crate) fn check_index(
        &self,
        container: &Container,
        asked: &DatanodeBlockId,
        stored: Option<&BlockData>,
    ) -> Result<(), StoreError> {
        let fault = stored
            .filter(|_| !planted!(RejectedWriteReserves))
            .and_then(|block| Some((block.block_id, index_fault(container, block)?)));
        match fault {
            None => container.check_replica_index(asked.replica_index),
            Some((stored, _)) if stored.replica_index == asked.replica_index => Ok(()),
            Some((_, fault)) => {
                self.suspect(container);
                Err(StoreError::new(Code::ContainerNotFound, fault))
            }
        }
    }

    /// Whether a chunk may be read under the replica index that is asked for. Looks at its row only where there is reason to.
    ///
    /// # Errors
    /// `CONTAINER_NOT_FOUND` for another replica index.
    pub fn check_chunk_index(
        &self,
        container: &Container,
        asked: &DatanodeBlockId,
    ) -> Result<(), StoreError> {
        let is_usual = container.state() != ReplicaState::Unhealthy
            && container.check_replica_index(asked.replica_index).is_ok();
        if is_usual || container.replica_index() == 0 {
            return Ok(());
        }
        let stored = container.rows_without_waiting()?.block(asked.local_id)?;
        self.check_index(container, asked, stored.as_ref())
    }

    /// Marks an erasure-coded replica UNHEALTHY whose first block was written for another replica index. A scan looks at all blocks.
    ///
    /// # Errors
    /// I/O failed.
    pub fn verify_replica_index(&self, container: &Container) -> Result<(), StoreError> {
        if container.replica_index() == 0 || !container.state().is_closed() {
            return Ok(());
        }
        let mut fault = None;
        container.rows()?.visit_blocks(None, |_, block| {
            fault = block.ok().and_then(|block| index_fault(container, &block));
            ControlFlow::Break(())
        })?;
        fault.map_or(Ok(()), |fault| self.mark_unhealthy(container, &fault))
    }

    /// The offsets of the chunks of a block that are unreadable or do not match their checksums. Blocks on the disk.
    ///
    /// # Errors
    /// The volume has failed.
    pub fn corrupt_cells(
        &self,
        container: &Container,
        block: &BlockData,
    ) -> Result<Vec<u64>, StoreError> {
        let mut corrupt = Vec::new();
        for info in &block.chunks {
            let (local_id, info) = (block.block_id.local_id, info.clone());
            let cell = ChunkWrite { local_id, info, data: Bytes::new() };
            match self.read_chunk_verified(container, &cell) {
                Ok(_) => {}
                // A bad sector is remapped when it is written.
                Err(error) if is_corruption(&error) || !container.volume().is_failed() => {
                    corrupt.push(cell.info.offset);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(corrupt)
    }

    /// Writes and syncs a decoded cell. Runs on the write lane of the container.
    ///
    /// # Errors
    /// The replica takes writes or is deleted; `CHUNK_FILE_INCONSISTENCY` if earlier cells are missing; I/O failed.
    pub fn write_cell(
        &self,
        container: &Arc<Container>,
        cell: &ChunkWrite,
    ) -> Result<(), StoreError> {
        let _content = container.content.read_recursive();
        self.prepare_repair(container, cell.local_id)?;
        let put = self.put_bytes(container, cell.local_id, &cell.info, &cell.data, SyncPoint::Now);
        container.volume().open_blocks.close(container.id(), cell.local_id);
        put.map(drop)
    }

    /// A packed block gets a file of its own.
    fn prepare_repair(&self, container: &Arc<Container>, local_id: i64) -> Result<(), StoreError> {
        check_repairable(container)?;
        let rows = container.rows()?;
        if container.layout() == ChunkLayout::Packed
            && rows.location(local_id)?.is_some()
            && let Some(block) = rows.block(local_id)?
        {
            self.repair_block(container, &block, &[])?;
        }
        Ok(())
    }

    /// Replaces the row of a block whose cells are on the disk. Runs on the write lane of the container.
    ///
    /// # Errors
    /// As [`Self::write_cell`]; `CHECKSUM_MISMATCH` if a cell does not read back.
    pub fn commit_cells(
        &self,
        container: &Arc<Container>,
        mut block: BlockData,
    ) -> Result<(), StoreError> {
        let (_content, local_id) = (container.content.read_recursive(), block.block_id.local_id);
        self.prepare_repair(container, local_id)?;
        if let Some(offset) = self.corrupt_cells(container, &block)?.first() {
            let message = format!("the repaired cell at {offset} of block {local_id} is corrupt");
            return Err(StoreError::new(Code::ChecksumMismatch, message));
        }
        let _commit = container.volume().commit.lock();
        let (rows, mut batch) = (container.rows()?, Batch::default());
        let (before, size) = (rows.block(local_id)?, block::sum(&block.chunks));
        let blocks = container.blocks() + i64::from(before.is_none());
        let growth = size - before.map_or(0, |before| block::sum(&before.chunks));
        let used = container.bytes_used().saturating_add_signed(growth);
        block.size = Some(size);
        rows.put_block(&mut batch, local_id, &block, None);
        rows.put_counter(&mut batch, tables::BYTES_USED, used.cast_signed());
        rows.put_counter(&mut batch, tables::BLOCK_COUNT, blocks);
        rows.database.write(batch, Durability::Synced)?;
        container.counters.blocks.store(blocks, Ordering::Release);
        container.add_bytes(growth);
        Ok(())
    }

    /// Removes the cells that were written for a block which cannot be completed, unless the block has a row. No deletion would
    /// find them, and they would keep the replica from being deleted. Runs on the write lane of the container.
    ///
    /// # Errors
    /// I/O failed.
    pub fn discard_cells(&self, container: &Container, local_id: i64) -> Result<(), StoreError> {
        destroy::uncommitted_cells(container, local_id)
    }

    /// Ends a repair, or a reconstruction that was not complete. With `undecodable` blocks the replica is UNHEALTHY, and records
    /// them. Without, an UNHEALTHY one is CLOSED again if all its cells were `verified`. Runs on the write lane of the container.
    ///
    /// # Errors
    /// The replica is deleted; I/O failed.
    pub fn finish_rebuild(
        &self,
        container: &Arc<Container>,
        undecodable: &[i64],
        verified: bool,
    ) -> Result<(), StoreError> {
        if container.state() == ReplicaState::Recovering {
            undecodable.iter().try_for_each(|id| self.discard_cells(container, *id))?;
        } else {
            check_repairable(container)?;
        }
        self.record_undecodable(container, undecodable)?;
        if !undecodable.is_empty() {
            let reason = format!("failed to decode {} of its blocks", undecodable.len());
            self.mark_unhealthy(container, &reason)?;
        } else if verified && container.state() == ReplicaState::Unhealthy {
            self.sync_data(container)?;
            self.sync_rows(container)?;
            self.step(container, ReplicaEvent::Repaired, Some("Repaired from the other replicas"))?;
        }
        self.correct_bytes_used(container)?;
        self.plant_tree(container).map(drop)
    }

    fn record_undecodable(&self, container: &Container, ids: &[i64]) -> Result<(), StoreError> {
        let mut descriptor = container.descriptor.lock();
        let mut changed = descriptor.clone();
        changed.metadata.retain(|key, _| key != UNDECODABLE_COUNT && key != UNDECODABLE_IDS);
        if !ids.is_empty() {
            let named: Vec<_> = ids.iter().take(UNDECODABLE_IDS_MAX).map(i64::to_string).collect();
            changed.metadata.insert(UNDECODABLE_COUNT.to_owned(), ids.len().to_string());
            changed.metadata.insert(UNDECODABLE_IDS.to_owned(), named.join(","));
        }
        if changed.metadata != descriptor.metadata {
            container.write_descriptor(&changed)?;
            *descriptor = changed;
        }
        container.counters.undecodable_blocks.store(ids.len() as u64, Ordering::Relaxed);
        Ok(())
    }
}

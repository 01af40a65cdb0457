//! Reconciliation: repairs a replica with blocks and chunks from a peer.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use hdds_proto::datanode::{BlockData, ChunkInfo, ContainerMerkleTree, DatanodeBlockId};
use ozone_db::{Batch, Durability};

use super::tree::{self, Tree};
use crate::chunk::SyncPoint;
use crate::pack::PackLocation;
use crate::packing::read_location;
use crate::tables;
use crate::{ChunkLayout, Code, Container, ContainerStore, StoreError, block};

impl ContainerStore {
    /// Returns the checksum tree of a closed replica, building it from the rows if there is none
    /// yet.
    ///
    /// # Errors
    /// `UNCLOSED_CONTAINER_IO` while the replica accepts writes; I/O failed.
    pub fn tree(&self, container: &Arc<Container>) -> Result<ContainerMerkleTree, StoreError> {
        let state = container.state();
        if container.accepts_writes() {
            let id = container.id();
            let message =
                format!("Checksum information is not available for {state} container {id}");
            return Err(StoreError::new(Code::UnclosedContainerIo, message));
        }
        match tree::read(container).filter(|tree| tree.data_checksum.is_some()) {
            Some(tree) => Ok(tree),
            None => self.plant_tree(container),
        }
    }

    /// Returns the serialized checksum tree that is sent to other datanodes.
    ///
    /// # Errors
    /// As [`Self::tree`]; `UNCLOSED_CONTAINER_IO` also for a replica in doubt, whose blocks a peer
    /// would treat as committed.
    pub fn tree_file(&self, container: &Arc<Container>) -> Result<Bytes, StoreError> {
        if container.tail_bcsid().is_some() {
            let message =
                format!("container {} has blocks that may not be committed", container.id());
            return Err(StoreError::new(Code::UnclosedContainerIo, message));
        }
        self.tree(container)?;
        tree::read_file(container).map_err(|error| {
            StoreError::io(
                format!("failed to read the checksum tree of container {}", container.id()),
                &error,
            )
        })
    }

    /// Overwrites chunks of a block with a peer's, and updates the block's row. `block` is the
    /// peer's row, and `chunks` are in offset order. The replica's BCSID is unchanged until
    /// [`Self::finish_repair`]. Blocks on the disk.
    ///
    /// # Errors
    /// A checksum mismatch; a gap before a chunk; the FILE_PER_CHUNK layout; I/O failed.
    pub fn repair_block(
        &self,
        container: &Arc<Container>,
        block: &BlockData,
        chunks: &[(ChunkInfo, Bytes)],
    ) -> Result<(), StoreError> {
        let (id, local_id) = (container.id(), block.block_id.local_id);
        if container.layout() == ChunkLayout::FilePerChunk {
            let message = format!(
                "container {id} has the FILE_PER_CHUNK layout and cannot be reconciled: let SCM replace the replica"
            );
            return Err(StoreError::new(Code::UnsupportedRequest, message));
        }
        // A sweep would take the new file for one that a crash left.
        let _content = container.content.read_recursive();
        let volume = container.volume();
        let location = match container.layout() {
            ChunkLayout::Packed => container.rows()?.location(local_id)?,
            _ => None,
        };
        // Copy a packed block to its own file first, so that the repaired chunks can overwrite it
        // there.
        if let Some(location) = location {
            let data = read_location(container, location).unwrap_or_default();
            let whole = ChunkInfo { len: data.len() as u64, ..ChunkInfo::default() };
            self.put_bytes(container, local_id, &whole, &data, SyncPoint::Now)?;
        }
        for (info, data) in chunks {
            chunk_checksum::verify(&info.checksum_data, 0, data).map_err(|error| {
                let message = format!("block {local_id} of container {id} from a peer: {error}");
                StoreError::new(Code::ChecksumMismatch, message)
            })?;
            self.put_bytes(container, local_id, info, data, SyncPoint::Now)?;
        }
        // Close the file at once, since a closed container gets no further writes.
        volume.open_blocks.close(id, local_id);
        let commit = volume.commit.lock();
        let rows = container.rows()?;
        let before = rows.block(local_id)?;
        let (is_new, counted) =
            (before.is_none(), before.as_ref().map_or(0, |block| block::sum(&block.chunks)));
        let mut whole = before.unwrap_or_else(|| {
            let block_id = DatanodeBlockId { block_commit_sequence_id: Some(0), ..block.block_id };
            BlockData { block_id, chunks: Vec::new(), ..block.clone() }
        });
        for (info, _) in chunks {
            match whole.chunks.iter_mut().find(|known| known.offset == info.offset) {
                Some(known) => known.clone_from(info),
                None => whole.chunks.push(info.clone()),
            }
        }
        whole.chunks.sort_by_key(|chunk| chunk.offset);
        whole.size = Some(block::sum(&whole.chunks));
        // Readers treat a block with the full BCSID as complete, so adopt the peer's only then.
        let is_complete = whole.size >= Some(block::sum(&block.chunks));
        let theirs = block.block_id.block_commit_sequence_id.filter(|_| is_complete);
        let bcsid = whole.block_id.block_commit_sequence_id.max(theirs);
        whole.block_id.block_commit_sequence_id = bcsid;
        // The bytes of what its row had were counted when they came, whether or not they are still there.
        container.add_bytes(whole.size.unwrap_or(0) - counted);
        let mut batch = Batch::default();
        rows.put_block(&mut batch, local_id, &whole, None);
        let packed = location.map_or(0, PackLocation::record_bytes);
        let packed = container.counters.packed_bytes.load(Ordering::Acquire) - packed;
        if location.is_some() {
            rows.put_counter(&mut batch, tables::PACKED_BYTES, packed);
        }

        let blocks = container.blocks() + i64::from(is_new);
        rows.put_counter(&mut batch, tables::BYTES_USED, container.bytes_used().cast_signed());
        rows.put_counter(&mut batch, tables::BLOCK_COUNT, blocks);
        rows.database.write(batch, Durability::Synced)?;
        container.counters.packed_bytes.store(packed, Ordering::Release);
        container.counters.blocks.store(blocks, Ordering::Release);
        drop(commit);
        if planted!(RepairRaisesBcsid) {
            self.finish_repair(container, block.block_id.block_commit_sequence_id())?;
        }
        Ok(())
    }

    /// Raises the replica's committed BCSID to a peer's, `bcsid`, once it has every block of that
    /// peer.
    ///
    /// # Errors
    /// I/O failed.
    pub fn finish_repair(&self, container: &Container, bcsid: u64) -> Result<(), StoreError> {
        let _commit = container.volume().commit.lock();
        if bcsid <= container.committed_bcsid() {
            return Ok(());
        }
        let (rows, mut batch) = (container.rows()?, Batch::default());
        rows.put_counter(&mut batch, tables::BCSID, container.bcsid().max(bcsid).cast_signed());
        let is_in_doubt = container.log_end.lock().committed_bcsid.is_some();
        if is_in_doubt {
            rows.put_counter(&mut batch, tables::COMMITTED_BCSID, bcsid.cast_signed());
        }
        rows.database.write(batch, Durability::Synced)?;
        container.counters.bcsid.fetch_max(bcsid, Ordering::AcqRel);
        container.log_end.lock().committed_bcsid = is_in_doubt.then_some(bcsid);
        self.changed(container);
        Ok(())
    }

    /// Marks the blocks that a peer has deleted in this replica's checksum tree, so that the trees
    /// agree. Each pair is a local id and its checksum. The data is not removed here.
    ///
    /// # Errors
    /// I/O failed.
    pub fn note_removed_elsewhere(
        &self,
        container: &Arc<Container>,
        blocks: &[(i64, i64)],
    ) -> Result<(), StoreError> {
        let planted = self.tree(container)?;
        let _update = container.tree_update.lock();
        let mut tree = Tree::of(&tree::read(container).unwrap_or(planted));
        blocks.iter().for_each(|(local_id, sum)| tree.bury(*local_id, *sum));
        self.save_tree(container, tree.finish())
    }
}

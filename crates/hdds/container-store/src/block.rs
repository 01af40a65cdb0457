//! The block table: PutBlock, GetBlock, ListBlock.
//!
//! ```text
//!  puts of many containers ─► per database, under its disk's commit lock: rows of all puts in one
//!                             batch ─► one database write ─► counters in memory follow
//! ```
//! A put with an index not above its container's BCSID is a replay and writes nothing. The write is
//! logged but not synced: what a power cut loses, the Raft log repeats. A put outside Raft is synced.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use hdds_proto::datanode::{BlockData, ChunkInfo, DatanodeBlockId};
use hdds_types::ContainerId;
use invariant::invariant;
use ozone_db::{Batch, Durability};
use prost::Message;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::block_range;
use crate::chunk::SyncPoint;
use crate::pack::PackLocation;
use crate::rows::{Database, Rows, decode};
use crate::tables::{self, BLOCK_DATA, FINALIZE_BLOCKS, LAST_CHUNK_INFO};
use crate::{ChunkLayout, Code, Container, ContainerStore, Schema, StoreError, is_shared};

/// Maximum number of blocks in a ListBlock response (ten times
/// `OZONE_SCM_CONTAINER_LIST_MAX_COUNT`).
const LIST_BLOCKS_MAX: usize = 10_000;
/// Block metadata key that marks a chunk list as containing only the new chunks.
const INCREMENTAL: &str = "incremental";
/// Chunk metadata key: this chunk is full and will not be written again.
const FULL_CHUNK: &str = "full";

/// Layout version from which chunk lists may be incremental (`HBASE_SUPPORT`).
const LAYOUT_OF_INCREMENTAL: u32 = 8;

/// A block to be committed.
#[derive(Clone, Debug)]
pub struct PutBlock {
    /// Chunk list and metadata.
    pub data: BlockData,
    /// Nothing more will be written to the block.
    pub eof: bool,
    /// Raft index of the entry, which becomes the BCSID; 0 outside Raft.
    pub index: u64,
}

/// The result of a successful PutBlock.
#[derive(Clone, PartialEq, Debug)]
pub struct CommittedBlock {
    /// The block's id, including its BCSID.
    pub block_id: DatanodeBlockId,
    /// Total length of the block's chunks, in bytes.
    pub length: i64,
}

/// A PutBlock with its container and its position in the list of results.
type Placed = (usize, Arc<Container>, PutBlock);

/// Collects the PutBlocks of one database into a single write.
struct PutBatch<'a> {
    store: &'a ContainerStore,
    database: Database<'a>,
    batch: Batch,
    /// Blocks that are new in this batch.
    fresh: FxHashSet<(ContainerId, i64)>,
    effects: FxHashMap<ContainerId, Effect>,
    /// Containers with a PutBlock that failed only on this datanode. Later PutBlocks must fail too,
    /// or they would raise the BCSID past the gap.
    failed: FxHashMap<ContainerId, StoreError>,
}

/// What a batch changes in a container's counters.
struct Effect {
    container: Arc<Container>,
    bcsid: u64,
    new_blocks: i64,
    /// The change in the bytes of live pack records.
    packed: i64,
}

/// A block's pack location before and after a PutBlock; `None` means not packed.
#[derive(Clone, Copy, Default)]
struct Packed {
    before: Option<PackLocation>,
    now: Option<PackLocation>,
}

impl Packed {
    fn growth(self) -> i64 {
        let bytes = |location: Option<PackLocation>| location.map_or(0, PackLocation::record_bytes);
        bytes(self.now) - bytes(self.before)
    }
}

impl ContainerStore {
    /// Commits blocks, batching the writes for each database. Returns one result per PutBlock, in
    /// order.
    pub fn put_blocks(
        &self,
        puts: Vec<(Arc<Container>, PutBlock)>,
    ) -> Vec<Result<CommittedBlock, StoreError>> {
        let mut results: Vec<Option<Result<CommittedBlock, StoreError>>> = Vec::new();
        results.resize_with(puts.len(), || None);
        let mut together: Vec<Vec<Placed>> = Vec::new();
        for (at, (container, put)) in puts.into_iter().enumerate() {
            let shares = |puts: &&mut Vec<Placed>| {
                puts.first().is_some_and(|(_, first, _)| first.shares_rows_with(&container))
            };
            match together.iter_mut().find(shares) {
                Some(puts) => puts.push((at, container, put)),
                None => together.push(vec![(at, container, put)]),
            }
        }
        for puts in together {
            for (at, result) in self.put_together(puts) {
                if let Some(slot) = results.get_mut(at) {
                    *slot = Some(result);
                }
            }
        }
        let lost = || StoreError::new(Code::ContainerInternalError, "a PutBlock got no result");
        results.into_iter().map(|result| result.unwrap_or_else(|| Err(lost()))).collect()
    }

    /// Commits PutBlocks whose containers share a database.
    fn put_together(&self, puts: Vec<Placed>) -> Vec<(usize, Result<CommittedBlock, StoreError>)> {
        let Some((_, first, _)) = puts.first() else { return Vec::new() };
        let first = first.clone();
        let locations = self.pack_fresh(
            puts.iter().map(|(_, container, put)| (&**container, put.data.block_id.local_id)),
        );
        let database = match self.database_for_puts(&first) {
            Ok(database) => database,
            Err(error) => return puts.iter().map(|(at, ..)| (*at, Err(error.clone()))).collect(),
        };
        let _commit = first.volume().commit.lock();
        let mut results = Vec::with_capacity(puts.len());
        let mut batch = PutBatch::new(self, database);
        let mut batch_begins = 0;
        for ((at, container, put), location) in puts.into_iter().zip(locations) {
            if is_incremental(&put.data) {
                // An incremental PutBlock reads rows that this batch may hold, so write the batch
                // first.
                commit(&mut batch, &mut results, batch_begins);
                batch_begins = results.len();
            }
            let result = location.and_then(|location| batch.add(&container, put, location));
            if let Err(error) = &result
                && !is_shared(error.code)
            {
                batch.failed.insert(container.id(), error.clone());
            }
            results.push((at, result));
        }
        commit(&mut batch, &mut results, batch_begins);
        results
    }

    /// Returns the container's database. A container with its own database is first created on
    /// disk.
    fn database_for_puts<'a>(&self, container: &'a Container) -> Result<Database<'a>, StoreError> {
        if container.own_database().is_some() {
            container.check_writable()?;
            self.ensure_on_disk(container)?;
        }
        Ok(container.rows()?.database)
    }

    /// Commits one block.
    ///
    /// # Errors
    /// See [`Self::put_blocks`].
    pub fn put_block(
        &self,
        container: &Arc<Container>,
        put: PutBlock,
    ) -> Result<CommittedBlock, StoreError> {
        let lost = || StoreError::new(Code::ContainerInternalError, "a PutBlock got no result");
        let is_unlogged = put.index == 0;
        let block = self.put_blocks(vec![(container.clone(), put)]).pop().ok_or_else(lost)??;
        if is_unlogged && self.chunk_sync_point(container) == SyncPoint::Now {
            self.sync_data(container)?;
            self.sync_rows(container)?;
        }
        Ok(block)
    }

    /// Returns a committed block, checked against the requested BCSID and replica index.
    ///
    /// # Errors
    /// `UNKNOWN_BCSID` if the container's BCSID is below the requested one; `BCSID_MISMATCH` if the
    /// block's is; `NO_SUCH_BLOCK`; `CONTAINER_NOT_FOUND` for another replica index.
    pub fn get_block(
        &self,
        container: &Container,
        id: &DatanodeBlockId,
    ) -> Result<BlockData, StoreError> {
        self.checked_block(container, id, || {
            stored_block(&container.rows_without_waiting()?, id.local_id)
        })
    }

    /// Like [`Self::get_block`], but returns only the chunks that overlap a byte range of the
    /// block.
    ///
    /// # Errors
    /// See [`Self::get_block`].
    pub fn get_block_range(
        &self,
        container: &Container,
        id: &DatanodeBlockId,
        range: &Range<u64>,
    ) -> Result<BlockData, StoreError> {
        let mut block = self.checked_block(container, id, || {
            let rows = container.rows_without_waiting()?;
            let row = rows.raw(BLOCK_DATA, id.local_id)?;
            match row.and_then(|row| block_range::decode(row, range).ok()) {
                Some(block) => with_last_chunk(&rows, id.local_id, block).map(Some),
                // This also reports a malformed row.
                None => stored_block(&rows, id.local_id),
            }
        })?;
        block.chunks.retain(|chunk| block_range::overlaps(chunk, range));
        Ok(block)
    }

    fn checked_block(
        &self,
        container: &Container,
        id: &DatanodeBlockId,
        find: impl FnOnce() -> Result<Option<BlockData>, StoreError>,
    ) -> Result<BlockData, StoreError> {
        let asked = id.block_commit_sequence_id.unwrap_or(0);
        let known = container.bcsid();
        if known < asked {
            if let Some(reason) = container.doubt() {
                return Err(StoreError::new(Code::ContainerUnhealthy, reason));
            }
            return Err(StoreError::new(
                Code::UnknownBcsid,
                format!(
                    "Unable to find the block with bcsID {asked}. Container {} bcsId is {known}.",
                    container.id()
                ),
            ));
        }
        let block = find()?;
        self.check_index(container, id, block.as_ref())?;
        let block = block.ok_or_else(|| {
            if let Some(reason) = container.doubt() {
                return StoreError::new(Code::ContainerUnhealthy, reason);
            }
            StoreError::new(
                Code::NoSuchBlock,
                format!(
                    "Unable to find the block. conID: {} locID: {}",
                    container.id(),
                    id.local_id
                ),
            )
        })?;
        let stored = block.block_id.block_commit_sequence_id.unwrap_or(0);
        if stored < asked {
            return Err(StoreError::new(
                Code::BcsidMismatch,
                format!(
                    "bcsId {stored} mismatches with existing block Id {asked} for block conID: {} \
                     locID: {}.",
                    container.id(),
                    id.local_id
                ),
            ));
        }
        Ok(block)
    }

    /// Lists up to `count` blocks in key order, from local id `start` on.
    ///
    /// # Errors
    /// A row does not decode; I/O failed.
    pub fn list_blocks(
        &self,
        container: &Container,
        start: Option<i64>,
        count: usize,
    ) -> Result<Vec<BlockData>, StoreError> {
        if let Some(reason) = container.doubt() {
            return Err(StoreError::new(Code::ContainerUnhealthy, reason));
        }
        let limit = count.min(LIST_BLOCKS_MAX);
        let rows = container.rows_without_waiting()?;
        let mut blocks = Vec::new();
        rows.visit_blocks(start, |local_id, block| {
            if blocks.len() == limit {
                return ControlFlow::Break(());
            }
            blocks.push((local_id, block));
            ControlFlow::Continue(())
        })?;
        let complete = |(local_id, block)| with_last_chunk(&rows, local_id, block?);
        blocks.into_iter().map(complete).collect()
    }

    /// Finalizes a block, so that further writes to it are rejected (`FinalizeBlock`).
    ///
    /// # Errors
    /// `NO_SUCH_BLOCK`; I/O failed.
    pub fn finalize_block(
        &self,
        container: &Container,
        id: &DatanodeBlockId,
    ) -> Result<BlockData, StoreError> {
        let block =
            self.checked_block(container, id, || stored_block(&container.rows()?, id.local_id))?;
        // The command may follow the container's close in the Raft log.
        if container.state() == crate::ReplicaState::Closed {
            return Ok(block);
        }
        let mut batch = Batch::default();
        let rows = container.rows()?;
        rows.put(&mut batch, FINALIZE_BLOCKS, id.local_id, tables::counter(id.local_id));
        rows.database.write(batch, Durability::Logged)?;
        container.finalized.write().insert(id.local_id);
        container.volume().open_blocks.close(container.id(), id.local_id);
        Ok(block)
    }

    /// Rejects a chunk that is a whole block, if that block is committed with other data. Its writer has used the block before, as a gateway
    /// does that resumes from a snapshot of its memory. Containers from before the start are not checked, since every write would wait for a lookup.
    ///
    /// # Errors
    /// `BLOCK_ALREADY_FINALIZED`; I/O failed.
    pub fn check_not_reused(
        &self,
        container: &Container,
        local_id: i64,
        chunk: &ChunkInfo,
    ) -> Result<(), StoreError> {
        if !container.committed.lock().may_have_seen(local_id) {
            return Ok(());
        }
        let stored = stored_block(&container.rows_without_waiting()?, local_id)?;
        let is_same = |it: &ChunkInfo| {
            (it.offset, it.len, &it.checksum_data) == (0, chunk.len, &chunk.checksum_data)
        };
        if stored.is_none_or(|block| block.chunks.iter().all(is_same)) {
            return Ok(());
        }
        let message = format!(
            "block {local_id} of container {} is committed with other data",
            container.id()
        );
        Err(StoreError::new(Code::BlockAlreadyFinalized, message))
    }

    /// Rejects a write to a finalized block.
    ///
    /// # Errors
    /// `BLOCK_ALREADY_FINALIZED`.
    pub fn check_not_finalized(
        &self,
        container: &Container,
        local_id: i64,
    ) -> Result<(), StoreError> {
        if !container.finalized.read().contains(&local_id) {
            return Ok(());
        }
        Err(StoreError::new(
            Code::BlockAlreadyFinalized,
            format!("Block already finalized: conID: {} locID: {local_id}", container.id()),
        ))
    }
}

/// Writes the batch; if that fails, so do all puts in it.
fn commit(
    batch: &mut PutBatch<'_>,
    results: &mut [(usize, Result<CommittedBlock, StoreError>)],
    batch_begins: usize,
) {
    let effects = std::mem::take(&mut batch.effects);
    let Err(error) = batch.write(&effects) else { return };
    batch.failed.extend(effects.into_keys().map(|id| (id, error.clone())));
    for (_, result) in results.iter_mut().skip(batch_begins) {
        if result.is_ok() {
            *result = Err(error.clone());
        }
    }
}

impl<'a> PutBatch<'a> {
    fn new(store: &'a ContainerStore, database: Database<'a>) -> Self {
        Self {
            store,
            database,
            batch: Batch::default(),
            fresh: FxHashSet::default(),
            effects: FxHashMap::default(),
            failed: FxHashMap::default(),
        }
    }

    fn add(
        &mut self,
        container: &Arc<Container>,
        put: PutBlock,
        fresh: Option<PackLocation>,
    ) -> Result<CommittedBlock, StoreError> {
        container.check_writable()?;
        if let Some(error) = self.failed.get(&container.id()) {
            return Err(error.clone());
        }
        let PutBlock { mut data, eof, index } = put;
        let local_id = data.block_id.local_id;
        check_block(container, &data)?;
        let length = data.chunks.iter().map(|chunk| chunk.len.cast_signed()).sum::<i64>();
        if data.size.is_some_and(|size| size != length) {
            return Err(StoreError::malformed(format!(
                "Size mismatch: size in BlockData is {}, the chunks add up to {length}",
                data.size.unwrap_or(0)
            )));
        }
        data.size = Some(length);
        if index > 0 {
            data.block_id.block_commit_sequence_id = Some(index);
        }
        let block_id = data.block_id;
        let known = self.effects.get(&container.id()).map_or(container.bcsid(), |e| e.bcsid);
        if index > 0 && index <= known {
            return Ok(CommittedBlock { block_id, length });
        }
        self.store.check_not_finalized(container, local_id)?;
        self.store.ensure_on_disk(container)?;
        let rows = container.rows()?;
        let is_first = container.committed.lock().insert(local_id);
        invariant!(
            !is_first || !was_committed(&rows, local_id, container.bcsid()),
            "a block that is counted as new has no row"
        );
        let stored = if is_first { None } else { rows.raw(BLOCK_DATA, local_id)? };
        let mut packed = Packed::default();
        if container.layout() == ChunkLayout::Packed {
            packed.before = stored.as_deref().and_then(PackLocation::of_row);
            if let Some(row) = stored.as_deref().filter(|_| packed.before.is_some())
                && is_incremental(&data)
            {
                // The row of a packed block lists all its chunks.
                let mut chunks = decode(BLOCK_DATA, row)?.chunks;
                append(&mut chunks, std::mem::take(&mut data.chunks))?;
                (data.size, data.chunks) = (Some(sum(&chunks)), chunks);
            }
            // Chunks written after the block was packed are in the block's own file.
            let has_file = |location: &PackLocation| {
                let file = container.host().metadata(&container.block_path(local_id));
                file.is_ok_and(|file| file.len >= location.size.unsigned_abs())
            };
            let location = fresh.or(packed.before.filter(|location| !has_file(location)));
            packed.now = location.filter(|location| Some(location.size) == data.size);
        }
        if !data.chunks.is_empty() && packed.now.is_none() {
            self.store.finish_block(container, &data, eof)?;
        }
        let is_new =
            self.put_rows(&rows, &data, stored.as_deref(), eof, packed)? && stored.is_none();
        self.count(container, index, is_new, packed.growth());
        Ok(CommittedBlock { block_id, length })
    }

    /// Adds a block's rows to the batch. Returns whether the block is new to this batch.
    fn put_rows(
        &mut self,
        rows: &Rows<'_>,
        data: &BlockData,
        stored: Option<&[u8]>,
        eof: bool,
        packed: Packed,
    ) -> Result<bool, StoreError> {
        let local_id = data.block_id.local_id;
        let in_batch = !self.fresh.insert((rows.keys.container, local_id));
        // A block that is or was packed has a complete chunk list here, even if the PutBlock was
        // incremental.
        let is_whole = packed.now.or(packed.before).is_some();
        if is_incremental(data) && !is_whole {
            let stored = stored.map(|row| decode(BLOCK_DATA, row)).transpose()?;
            self.put_incremental(rows, data, stored, eof)?;
        } else {
            rows.put_block(&mut self.batch, local_id, data, packed.now);
        }
        Ok(!in_batch)
    }

    /// An incremental chunk list (`DatanodeStoreWithIncrementalChunkList`): full chunks are appended
    /// to the row, the partial one has a table of its own. Schema 1 has none: there it stands at the end of the row
    /// until a longer one replaces it.
    fn put_incremental(
        &mut self,
        rows: &Rows<'_>,
        data: &BlockData,
        stored: Option<BlockData>,
        eof: bool,
    ) -> Result<(), StoreError> {
        if self.store.layout() < LAYOUT_OF_INCREMENTAL {
            return Err(StoreError::new(
                Code::UnsupportedRequest,
                "the datanode's upgrade is not finalized: send whole chunk lists",
            ));
        }
        let local_id = data.block_id.local_id;
        let mut block = stored.unwrap_or_else(|| BlockData { chunks: Vec::new(), ..data.clone() });
        block.block_id = data.block_id;
        let mut chunks = data.chunks.clone();
        let last_is_full = chunks.last().is_none_or(|chunk| has(&chunk.metadata, FULL_CHUNK));
        if eof || last_is_full {
            if chunks.is_empty() {
                let last = rows.last_chunk(local_id)?;
                chunks.extend(last.into_iter().flat_map(|last| last.chunks));
            }
            rows.delete(&mut self.batch, LAST_CHUNK_INFO, local_id);
        } else if rows.keys.schema != Schema::One {
            let partial: Vec<ChunkInfo> = chunks.pop().into_iter().collect();
            let mut last = BlockData { chunks: partial, ..data.clone() };
            last.size = Some(sum(&last.chunks));
            rows.put(&mut self.batch, LAST_CHUNK_INFO, local_id, last.encode_to_vec());
        }
        append(&mut block.chunks, chunks)?;
        block.size = Some(sum(&block.chunks));
        rows.put(&mut self.batch, BLOCK_DATA, local_id, block.encode_to_vec());
        Ok(())
    }

    fn count(&mut self, container: &Arc<Container>, index: u64, is_new: bool, packed: i64) {
        let id = container.id();
        let effect = self.effects.entry(id).or_insert_with(|| Effect {
            container: container.clone(),
            bcsid: container.bcsid(),
            new_blocks: 0,
            packed: 0,
        });
        effect.bcsid = effect.bcsid.max(index);
        effect.new_blocks += i64::from(is_new);
        effect.packed += packed;
    }

    /// Adds the counters of every affected container to the batch, writes it, and updates the
    /// counters in memory.
    fn write(&mut self, effects: &FxHashMap<ContainerId, Effect>) -> Result<(), StoreError> {
        self.fresh.clear();
        let mut batch = std::mem::take(&mut self.batch);
        if batch.is_empty() {
            return Ok(());
        }
        for Effect { container, bcsid, new_blocks, packed } in effects.values() {
            invariant!(*bcsid >= container.bcsid(), "the BCSID of a replica never decreases");
            let rows = container.rows()?;
            if *bcsid > 0 {
                rows.put_counter(&mut batch, tables::BCSID, bcsid.cast_signed());
            }
            let used = container.bytes_used().cast_signed();
            rows.put_counter(&mut batch, tables::BYTES_USED, used);
            if *new_blocks > 0 {
                let blocks = container.blocks() + new_blocks;
                rows.put_counter(&mut batch, tables::BLOCK_COUNT, blocks);
            }
            if *packed != 0 {
                let packed = container.counters.packed_bytes.load(Ordering::Acquire) + packed;
                rows.put_counter(&mut batch, tables::PACKED_BYTES, packed);
            }
        }
        self.database.write(batch, Durability::Logged)?;
        for Effect { container, bcsid, new_blocks, packed } in effects.values() {
            container.counters.packed_bytes.fetch_add(*packed, Ordering::AcqRel);
            container.counters.bcsid.fetch_max(*bcsid, Ordering::AcqRel);
            container.counters.blocks.fetch_add(*new_blocks, Ordering::AcqRel);
        }
        Ok(())
    }
}

fn check_block(container: &Container, data: &BlockData) -> Result<(), StoreError> {
    if data.block_id.container_id.cast_unsigned() != container.id().0 {
        return Err(StoreError::malformed(format!(
            "block {} is not in container {}",
            data.block_id.container_id,
            container.id()
        )));
    }
    let mut keys = FxHashSet::default();
    match data.metadata.iter().find(|pair| !keys.insert(pair.key.as_str())) {
        None => Ok(()),
        Some(pair) => Err(StoreError::new(
            Code::IoException,
            format!("This key already exists. Key {}", pair.key),
        )),
    }
}

/// Chunks must follow each other without a gap; a repeated chunk replaces what it overlaps.
fn append(chunks: &mut Vec<ChunkInfo>, new: Vec<ChunkInfo>) -> Result<(), StoreError> {
    let Some(first) = new.first() else { return Ok(()) };
    chunks.retain(|chunk| chunk.offset < first.offset);
    let end = chunks.last().map_or(0, |chunk| chunk.offset.saturating_add(chunk.len));
    if first.offset != end {
        return Err(StoreError::new(
            Code::ChunkFileInconsistency,
            format!(
                "incremental chunk list begins at {} but the stored list ends at {end}; send the \
                 whole list",
                first.offset
            ),
        ));
    }
    chunks.extend(new);
    Ok(())
}

/// The row of a block with its partial last chunk, if any.
pub(crate) fn stored_block(
    rows: &Rows<'_>,
    local_id: i64,
) -> Result<Option<BlockData>, StoreError> {
    match rows.block(local_id)? {
        Some(block) => with_last_chunk(rows, local_id, block).map(Some),
        // Java before 2.1 gave a block no row until its first chunk was full.
        None => rows.last_chunk(local_id),
    }
}

fn with_last_chunk(
    rows: &Rows<'_>,
    local_id: i64,
    mut block: BlockData,
) -> Result<BlockData, StoreError> {
    if is_incremental(&block)
        && let Some(last) = rows.last_chunk(local_id)?
    {
        append(&mut block.chunks, last.chunks)?;
        block.block_id = last.block_id;
        block.size = Some(sum(&block.chunks));
    }
    Ok(block)
}

/// Whether a chunk list continues the stored one, instead of replacing it.
pub fn is_incremental(data: &BlockData) -> bool {
    has(&data.metadata, INCREMENTAL)
}

fn has(metadata: &[hdds_proto::datanode::KeyValue], key: &str) -> bool {
    metadata.iter().any(|pair| pair.key == key)
}

pub(crate) fn sum(chunks: &[ChunkInfo]) -> i64 {
    chunks.iter().map(|chunk| chunk.len.cast_signed()).sum()
}

/// Whether the block has a row from a log entry up to `bcsid`. Other rows may be left from an earlier replica of the container.
fn was_committed(rows: &Rows<'_>, local_id: i64, bcsid: u64) -> bool {
    let row = rows.raw(BLOCK_DATA, local_id).ok().flatten();
    let block = row.and_then(|row| decode(BLOCK_DATA, &row).ok());
    block.is_some_and(|block| (1..=bcsid).contains(&block.block_id.block_commit_sequence_id()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::committed::Committed;
    use crate::fixture::open_container;

    fn put(index: u64) -> PutBlock {
        let mut data = BlockData::default();
        (data.block_id.container_id, data.block_id.local_id) = (1, 7);
        PutBlock { data, eof: true, index }
    }

    #[test]
    #[should_panic(expected = "counted as new has no row")]
    fn counting_a_block_twice_breaks_an_invariant() {
        let (_dir, store, container) = open_container();
        store.put_block(&container, put(1)).unwrap();
        *container.committed.lock() = Committed::NONE;
        let _ = store.put_block(&container, put(2));
    }

    #[test]
    #[should_panic(expected = "BCSID of a replica never decreases")]
    fn writing_a_batch_after_a_later_one_breaks_an_invariant() {
        let (_dir, store, container) = open_container();
        let mut batch = PutBatch::new(&store, store.database_for_puts(&container).unwrap());
        batch.add(&container, put(1), None).unwrap();
        store.put_block(&container, put(2)).unwrap();
        let effects = std::mem::take(&mut batch.effects);
        let _ = batch.write(&effects);
    }
}

//! Small blocks that came with a file each go into the pack of their container once it is closed: those that were
//! hsynced or streamed, those of a copy from another datanode, and those from before packs were turned on.
//!
//! ```text
//!  files of a closed container ─► held against their checksums ─► pack, synced ─► rows, synced ─► read back ─► files removed
//! ```
//! Nothing notes how far a sweep is. Each process looks at each container once, and goes on where a crash left it.

use std::cmp::Reverse;
use std::io;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use hdds_proto::datanode::BlockData;
use hdds_types::SMALL_BLOCK_BYTES_MAX;
use ozone_db::Batch;

use crate::compaction::write_locations;
use crate::destroy::{self, BlockFileRemoval};
use crate::pack;
use crate::pack_verify::verify_record;
use crate::rows::Rows;
use crate::{ChunkLayout, Container, ContainerStore, ReplicaState, StoreError, tables};

/// Files packed per sync. Deletions and exports of the container wait for one such step.
const STEP_FILES: usize = 1024;
/// Containers that a round looks at.
const ROUND_CONTAINERS_MAX: usize = 16;

impl ContainerStore {
    /// Packs the small blocks of some closed containers, as long as `goes_on`; returns how many files are gone. Blocks on
    /// the disks.
    pub fn sweep(&self, goes_on: &dyn Fn() -> bool) -> usize {
        let mut containers = self.containers();
        containers.retain(|container| self.wants_sweep(container));
        containers.sort_by_cached_key(|container| Reverse(container.blocks()));
        let swept = containers.iter().take(ROUND_CONTAINERS_MAX).map(|container| {
            container.swept.store(true, Ordering::Relaxed);
            self.sweep_container(container, goes_on).unwrap_or_else(|error| {
                tracing::warn!(container = %container.id(), %error, "failed to pack small blocks; they stay in separate files");
                container.repack_due.store(true, Ordering::Release);
                0
            })
        });
        swept.sum()
    }

    fn wants_sweep(&self, container: &Container) -> bool {
        !container.swept.load(Ordering::Relaxed)
            && container.state() == ReplicaState::Closed
            && container.replica_index() == 0
            && container.blocks().unsigned_abs() >= self.settings.sweep_files_min as u64
            && self.packs_into(container)
            && has_room_for_step(container)
    }

    fn sweep_container(
        &self,
        container: &Container,
        goes_on: &dyn Fn() -> bool,
    ) -> Result<usize, StoreError> {
        let small = small_files(container)
            .map_err(|error| StoreError::io("failed to list its blocks", &error))?;
        if small.len() < self.settings.sweep_files_min && container.layout() != ChunkLayout::Packed
        {
            return Ok(0);
        }
        let mut gone = 0;
        for step in small.chunks(STEP_FILES).take_while(|_| goes_on()) {
            let Some(_content) = container.content.try_write() else {
                // An export or a scan is using the replica; retry in the next round.
                container.swept.store(false, Ordering::Relaxed);
                break;
            };
            // The replica may have been deleted, or moved to another volume.
            if !self.get(container.id()).is_some_and(|served| std::ptr::eq(&*served, container)) {
                break;
            }
            gone += self.pack_files(container, step)?;
        }
        // Releases up to data format 2 removed files whose rows only had the pack offsets of another datanode.
        if goes_on()
            && let Some(_content) = container.content.try_read()
            && container.packs_are_truncated()?
            && let Some(local_id) = container.recount()?.and_then(|recount| recount.truncated)
            && !container.host().exists(&container.block_path(local_id))
        {
            self.mark_unhealthy(container, &format!("block {local_id} is missing in its pack"))?;
        }
        Ok(gone)
    }

    fn pack_files(&self, container: &Container, blocks: &[i64]) -> Result<usize, StoreError> {
        let (rows, chunks) = (container.rows()?, container.chunks_dir());
        let fail = |error: io::Error| self.write_failed(container, &chunks, &error);
        if container.layout() != ChunkLayout::Packed {
            if !planted!(PackOffsetsTravel) {
                self.remove_foreign_locations(container, &rows)?;
            }
            container.set_packed(true).map_err(fail)?;
        }
        let mut pack = pack::open_newest(&container.pack_dir()).map_err(fail)?;
        let mut bytes = container.counters.packed_bytes.load(Ordering::Acquire);
        let (mut batch, mut packed) = (Batch::default(), Vec::new());
        for &local_id in blocks {
            let before = rows.location(local_id)?;
            let is_trusted = before.is_some() && planted!(PackOffsetsTravel);
            if !is_trusted && !verify_record(container, &rows, local_id)? {
                let Some((block, data)) = sound_block(container, &rows, local_id)? else {
                    continue;
                };
                let location = pack.append(local_id, &data).map_err(fail)?;
                bytes += location.record_bytes() - before.map_or(0, |it| it.record_bytes());
                rows.put_block(&mut batch, local_id, &block, Some(location));
            }
            packed.push(local_id);
        }
        pack.sync().map_err(fail)?;
        rows.put_counter(&mut batch, tables::PACKED_BYTES, bytes);
        write_locations(container, &rows, batch)?;
        container.counters.packed_bytes.store(bytes, Ordering::Release);
        for &local_id in &packed {
            let reason = BlockFileRemoval::Packed(&rows, local_id);
            destroy::block_file(container, &container.block_path(local_id), reason)?;
        }
        container.sync_chunks_dir()?;
        Ok(packed.len())
    }
}

/// A step copies its files before it removes them, and must not take the last free space.
fn has_room_for_step(container: &Container) -> bool {
    let step = container.bytes_used().min((STEP_FILES * SMALL_BLOCK_BYTES_MAX) as u64);
    container.volume().usage().is_some_and(|usage| usage.fs_available / 2 > step)
}

/// Returns the local ids of the blocks with small files, in ascending order.
fn small_files(container: &Container) -> io::Result<Vec<i64>> {
    let mut blocks = Vec::new();
    let host = container.host();
    for entry in host.read_dir(&container.chunks_dir())? {
        if host.metadata(&entry.path).is_ok_and(|file| file.len <= SMALL_BLOCK_BYTES_MAX as u64) {
            blocks.extend(crate::scanner::block_of(&entry));
        }
    }
    blocks.sort_unstable();
    Ok(blocks)
}

/// A block of one chunk whose file holds what its row says, and nothing else. Any other is left to the scanner.
fn sound_block(
    container: &Container,
    rows: &Rows<'_>,
    local_id: i64,
) -> Result<Option<(BlockData, Bytes)>, StoreError> {
    let Some(block) = rows.block(local_id)? else { return Ok(None) };
    let [chunk] = block.chunks.as_slice() else { return Ok(None) };
    let Ok(data) = container.host().read(&container.block_path(local_id)) else { return Ok(None) };
    let is_sound = (chunk.offset, chunk.len) == (0, data.len() as u64)
        && chunk_checksum::verify(&chunk.checksum_data, 0, &data).is_ok()
        && rows.last_chunk(local_id)?.is_none();
    Ok(is_sound.then(|| (block, data.into())))
}

//! Frees the space of deleted blocks in the packs of a closed container. It works in steps, so that it needs very little free space.
//!
//! ```text
//!  0.pack  │ a · b · · c │ · d · e │      1. the live records of the tail are appended to the newest pack, and synced
//!  1.pack  │ f g │ d e │ ◄────┘           2. their rows are updated, and synced
//!                                         3. the old pack is truncated
//! ```
//! A step returns at least the space that it took. The rows are the only state: what a crash leaves at the end of either pack is
//! dead, and is truncated first. A reader that overlaps with step 3 looks its block up again.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use ozone_db::{Batch, Durability};
use ozone_host::OpenMode;

use crate::pack::{self, Pack, PackLocation};
use crate::pack_usage::{PackUsage, pack_sizes};
use crate::packing::{Moving, read_location};
use crate::rows::Rows;
use crate::{ChunkLayout, Code, Container, ContainerStore, StoreError, destroy, tables};

/// A step copies at most the free space divided by this. The rest is left for the database and for open containers.
const STEP_DIVISOR: u64 = 4;
/// Packs of this age are compacted for a single dead record. That limits both how long deleted data stay and how often live data
/// are copied for them, also across restarts. A wrong clock costs only a compaction.
const PACK_AGE_MAX_MS: u64 = 7 * 24 * 3_600_000;
/// The pause after a compaction for age has failed, in which the other containers get their turn.
const RETRY_PAUSE_MS: u64 = 3_600_000;

/// Whether freeing `dead` bytes is worth copying `live` bytes.
fn is_worthwhile(dead: u64, live: u64, is_short_of_space: bool) -> bool {
    let (dead_bytes_min, live_per_dead_max) =
        if is_short_of_space { (64 << 10, 32) } else { (1 << 20, 4) };
    dead >= (live / live_per_dead_max).max(dead_bytes_min)
}

impl ContainerStore {
    /// Compacts the packs of a closed container, if that is worthwhile. The caller holds the `content` lock.
    pub(crate) fn repack(&self, container: &Container, rows: &Rows<'_>) -> Result<(), StoreError> {
        if container.layout() != ChunkLayout::Packed {
            return Ok(());
        }
        let sizes = pack_sizes(container)?;
        let live = container.counters.packed_bytes.load(Ordering::Acquire).max(0).cast_unsigned();
        let dead = sizes.values().sum::<u64>().saturating_sub(live);
        let is_due = live == 0
            || container.blocks() == 0
            || sizes.values().any(|len| *len == 0)
            || is_worthwhile(dead, live, self.is_short_of_space(container.volume()));
        let is_deferred = !is_due && is_worthwhile(dead, live, true);
        container.repack_deferred.store(is_deferred, Ordering::Release);
        if is_due {
            return self.compact(container, rows);
        }
        if let Some(newest) = sizes.keys().next_back().filter(|_| dead > 0) {
            let deadline_ms = written_ms(container, *newest).saturating_add(PACK_AGE_MAX_MS);
            container.repack_deadline_ms.fetch_min(deadline_ms, Ordering::AcqRel);
        }
        Ok(())
    }

    /// Compacts the container that is furthest past its deadline. Each call compacts only one, so that deletions do not wait for long.
    pub(crate) fn repack_overdue(&self, is_allowed: &dyn Fn(&Container) -> bool) {
        let deadline_ms = |it: &Container| it.repack_deadline_ms.load(Ordering::Acquire);
        let (now_ms, mut overdue) = (self.host().wall_millis(), self.containers());
        overdue.retain(|container| deadline_ms(container) <= now_ms);
        overdue.sort_by_cached_key(|container| deadline_ms(container));
        for container in &overdue {
            let Some(_content) = container.content.try_write() else { continue };
            if container.layout() != ChunkLayout::Packed || !is_allowed(container) {
                continue;
            }
            if let Err(error) = container.rows().and_then(|rows| self.compact(container, &rows)) {
                tracing::warn!(container = %container.id(), %error, "failed to compact packs");
                container.repack_deadline_ms.store(now_ms + RETRY_PAUSE_MS, Ordering::Release);
            }
            return container.volume().space.forget_measurement();
        }
    }

    fn compact(&self, container: &Container, rows: &Rows<'_>) -> Result<(), StoreError> {
        sync_locations(container, rows)?;
        let mut packs = destroy::pack_tails(container, rows)?;
        // A resumed compaction goes on with the newest pack, which then has no dead record.
        let target = packs.last_key_value().map_or(0, |(number, newest)| {
            number.saturating_add(u32::from(newest.len != newest.live))
        });
        while let Some((source, usage)) = emptiest(&packs, target) {
            let from = usage.tail_with(container.volume().free_bytes() / STEP_DIVISOR);
            let is_in_tail = |it: PackLocation| it.pack == source && it.record_offset() >= from;
            self.move_records(container, rows, &is_in_tail, target)?;
            packs = destroy::pack_tails(container, rows)?;
        }
        let left = packs.values().map(|it| it.live).fold(0, u64::saturating_add);
        container.counters.packed_bytes.store(left.cast_signed(), Ordering::Release);
        container.repack_deferred.store(false, Ordering::Release);
        container.repack_deadline_ms.store(u64::MAX, Ordering::Release);
        tracing::debug!(container = %container.id(), left, "pack files compacted");
        sync_locations(container, rows)
    }

    fn move_records(
        &self,
        container: &Container,
        rows: &Rows<'_>,
        is_moved: &dyn Fn(PackLocation) -> bool,
        target: u32,
    ) -> Result<(), StoreError> {
        let chunks = container.chunks_dir();
        let fail = |error: io::Error| self.write_failed(container, &chunks, &error);
        let mut pack = Pack::open(container.host(), &chunks, target).map_err(fail)?;
        self.each_packed_where(container, rows, is_moved, |moving| {
            let mut batch = Batch::default();
            for Moving { local_id, block, location } in moving {
                let data = read_location(container, location).map_err(|error| {
                    self.suspect(container);
                    StoreError::io(format!("failed to read packed block {local_id}"), &error)
                })?;
                let location = pack.append(local_id, &data).map_err(fail)?;
                rows.put_block(&mut batch, local_id, &block, Some(location));
            }
            pack.sync().map_err(fail)?;
            write_locations(container, rows, batch)
        })
    }

    /// Frees what can be freed without writing anything, after a deletion has run out of space. The caller holds the `content`
    /// lock.
    pub(crate) fn free_in_place(&self, container: &Container) -> Result<(), StoreError> {
        destroy::unfinished_tree(container)?;
        if container.layout() != ChunkLayout::Packed {
            return Ok(());
        }
        let rows = container.rows()?;
        match sync_locations(container, &rows) {
            // The database takes no writes, but the rows that it has can still be made durable.
            Err(error) if error.code == Code::DiskOutOfSpace && container.state().is_closed() => {
                let database = container.host().open(container.database_path(), OpenMode::Read);
                database.and_then(|it| it.sync_file_system()).map_err(|_| error)?;
            }
            synced => synced?,
        }
        destroy::pack_tails(container, &rows)?;
        destroy::pack_pages(container, &rows)
    }
}

/// When a pack was last written, in milliseconds since 1970. An unknown or future time counts as now.
fn written_ms(container: &Container, number: u32) -> u64 {
    let (host, path) = (container.host(), pack::path(&container.chunks_dir(), number));
    let written =
        host.metadata(&path).ok().and_then(|it| it.modified?.duration_since(UNIX_EPOCH).ok());
    written.map_or(u64::MAX, |it| it.as_millis() as u64).min(host.wall_millis())
}

/// The pack below `target` with the greatest share of dead bytes; `None` if no such pack has dead bytes.
fn emptiest(packs: &BTreeMap<u32, PackUsage>, target: u32) -> Option<(u32, &PackUsage)> {
    let candidates = packs.range(..target).filter(|(_, it)| it.dead() > 0);
    let best = candidates.min_by_key(|(_, it)| it.live.saturating_mul(100) / it.len);
    best.map(|(number, usage)| (*number, usage))
}

/// Writes rows that point into the newest pack. If that fails, they may still appear when the database is reopened.
pub(crate) fn write_locations(
    container: &Container,
    rows: &Rows<'_>,
    batch: Batch,
) -> Result<(), StoreError> {
    let written = rows.database.write(batch, Durability::Synced);
    container.newest_pack_in_doubt.store(written.is_err(), Ordering::Release);
    written
}

/// Makes the rows durable as they are now, so that no crash revives a dead record.
fn sync_locations(container: &Container, rows: &Rows<'_>) -> Result<(), StoreError> {
    let (mut batch, live) = (Batch::default(), &container.counters.packed_bytes);
    rows.put_counter(&mut batch, tables::PACKED_BYTES, live.load(Ordering::Acquire));
    rows.database.write(batch, Durability::Synced)?;
    container.newest_pack_in_doubt.store(false, Ordering::Release);
    Ok(())
}

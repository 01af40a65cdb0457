//! Returns space: compacts log keys that are mostly overwritten, stores checkpoints, and collects garbage.
//!
//! Compaction appends the live data of a key to the log like any other write, so it needs no recovery of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep};

use super::log::{Log, State};
use crate::error::{DiskError, Result};
use crate::image::{Image, Location, SegmentId, Usage};
use crate::pins::PinCache;
use crate::store::Condition;
use crate::{format, garbage, reading};

/// Compaction begins when the log takes this many percent of its live data, and goes on to the second figure.
const START_PERCENT: u64 = 135;
const GOAL_PERCENT: u64 = 125;
/// Garbage that is not worth any work.
const SLACK_BYTES: u64 = if cfg!(test) { 64 << 10 } else { 4 << 20 };
/// What a key counts for beside its bytes, so that the small keys of frequent flushes are merged.
const KEY_OVERHEAD_BYTES: u64 = if cfg!(test) { 4 << 10 } else { 32 << 10 };
/// One round moves at most this, or an eighth of the live data, before a checkpoint returns the space.
const ROUND_BYTES: u64 = 256 << 20;
const READS_IN_FLIGHT: usize = 4;
/// A checkpoint is due after this many records, or after one for each [`EXTENTS_PER_RECORD`] extents if that is more.
/// So the time to open a disk follows its extents, and checkpoints cost a constant per record.
const RECORDS_MIN: u64 = if cfg!(test) { 24 } else { 512 };
const EXTENTS_PER_RECORD: u64 = 256;
const INTERVAL: Duration = Duration::from_millis(500);
const FAILURE_PAUSE: Duration = Duration::from_secs(10);
/// How soon compaction notices that a snapshot is gone, or that a key is readable again.
const EXCLUSIONS_LIFETIME: Duration = Duration::from_secs(30);

/// Works until it is cancelled.
pub async fn run(log: Arc<Log>) {
    let mut maintenance = Maintenance::new(&log);
    loop {
        match maintenance.round(false).await {
            Ok(true) => {}
            Ok(false) => sleep(INTERVAL).await,
            Err(error) => {
                maintenance.report(&error);
                sleep(FAILURE_PAUSE).await;
            }
        }
    }
}

/// Works until nothing is left to do, on a disk without clients.
pub async fn finish(log: &Arc<Log>) {
    let mut maintenance = Maintenance::new(log);
    loop {
        match maintenance.round(true).await {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => return maintenance.report(&error),
        }
    }
}

struct Maintenance<'a> {
    log: &'a Arc<Log>,
    pins: PinCache,
    /// Moving the data of these keys would free nothing.
    pinned: BTreeSet<u64>,
    unreadable: BTreeSet<u64>,
    /// When both sets are cleared.
    exclusions_expire: Instant,
    /// The image's `next` when nothing was left to compact.
    compacted_at: Option<u64>,
    /// A checkpoint may be stored whose garbage is not collected.
    must_collect: bool,
}

fn cost(usage: &Usage) -> u64 {
    usage.stored + KEY_OVERHEAD_BYTES
}

/// The own log keys to compact now, emptiest first.
fn choose_victims(image: &Image, is_excluded: impl Fn(u64) -> bool) -> Vec<SegmentId> {
    let own = image.segments.iter().filter(|(id, _)| id.origin == 0 && !is_excluded(id.sequence));
    let (mut total, live) = own
        .clone()
        .fold((0, 0), |(total, live), (_, usage)| (total + cost(usage), live + usage.live));
    if total <= live / 100 * START_PERCENT + SLACK_BYTES {
        return Vec::new();
    }
    let mut candidates: Vec<_> = own.collect();
    candidates.sort_by_key(|(_, usage)| usage.live * 1_000 / cost(usage));
    let (mut victims, mut moved) = (Vec::new(), 0);
    for (id, usage) in candidates {
        if total <= live / 100 * GOAL_PERCENT || moved >= ROUND_BYTES.max(live / 8) {
            break;
        }
        (total, moved) = (total - cost(usage).saturating_sub(usage.live), moved + usage.live);
        victims.push(*id);
    }
    victims
}

/// Appends those parts of a victim's data that no write has replaced since they were read.
fn append_live(state: &mut State, victim: SegmentId, offset: u64, data: &Bytes) -> u64 {
    let range = offset..offset + data.len() as u64;
    let current = reading::locate(state.pending(), &state.image, range).stored;
    let mut moved = 0;
    for (Range { start, end }, _) in current.into_iter().filter(|(_, at)| at.segment == victim) {
        // A copy, so that the batch does not hold the victim's dead bytes in memory.
        let part = &data[(start - offset) as usize..(end - offset) as usize];
        state.open.write(start, Bytes::copy_from_slice(part));
        moved += end - start;
    }
    moved
}

impl<'a> Maintenance<'a> {
    fn new(log: &'a Arc<Log>) -> Self {
        Self {
            log,
            pins: PinCache::default(),
            pinned: BTreeSet::new(),
            exclusions_expire: Instant::now() + EXCLUSIONS_LIFETIME,
            unreadable: BTreeSet::new(),
            compacted_at: None,
            must_collect: false,
        }
    }

    fn report(&self, error: &DiskError) {
        if self.log.lock().is_ok() {
            self.log.metrics.maintenance_failures.fetch_add(1, Relaxed);
            tracing::warn!(disk = self.log.directory.name, %error, "failed to compact a disk");
        }
    }

    /// Returns whether it has compacted anything. `is_last` asks for all space that a checkpoint can return.
    async fn round(&mut self, is_last: bool) -> Result<bool> {
        let compacted = self.compact().await;
        if self.must_collect || compacted == Ok(true) || self.is_checkpoint_due(is_last)? {
            self.checkpoint().await?;
        }
        compacted
    }

    fn is_checkpoint_due(&self, is_last: bool) -> Result<bool> {
        let state = self.log.lock()?;
        let (image, (next, released_bytes)) = (&state.image, state.checkpointed);
        let (extents, released) =
            (image.extents.len() as u64, image.released_bytes - released_bytes);
        let is_worth_it = || released > SLACK_BYTES + image.allocated_bytes() / 16;
        Ok(image.next - next >= RECORDS_MIN.max(extents / EXTENTS_PER_RECORD)
            || released > SLACK_BYTES && (is_last || is_worth_it()))
    }

    fn victims(&self) -> Result<Vec<SegmentId>> {
        let is_excluded = |it| self.pinned.contains(&it) || self.unreadable.contains(&it);
        Ok(choose_victims(&self.log.lock()?.image, is_excluded))
    }

    async fn compact(&mut self) -> Result<bool> {
        if Instant::now() > self.exclusions_expire {
            (self.pinned, self.unreadable, self.compacted_at) = Default::default();
            self.exclusions_expire = Instant::now() + EXCLUSIONS_LIFETIME;
        }
        let next = Some(self.log.lock()?.image.next);
        if self.compacted_at == next || self.victims()?.is_empty() {
            self.compacted_at = next;
            return Ok(false);
        }
        self.pinned = self.pins.pinned(&self.log.directory).await?;
        let victims = self.victims()?;
        if victims.is_empty() {
            return Ok(false);
        }
        self.move_live_data(victims).await?;
        self.log.flush().await?;
        Ok(true)
    }

    async fn move_live_data(&mut self, victims: Vec<SegmentId>) -> Result<()> {
        let log = self.log;
        let mut extents: BTreeMap<SegmentId, Vec<(Range<u64>, Location)>> =
            victims.into_iter().map(|victim| (victim, Vec::new())).collect();
        for (range, location) in log.lock()?.image.extents.iter() {
            if let Some(of_victim) = extents.get_mut(&location.segment) {
                of_victim.push((range.clone(), *location));
            }
        }
        let read = |(victim, extents)| async move {
            (victim, reading::read_segment(&log.directory, extents).await)
        };
        let mut reads = stream::iter(extents).map(read).buffered(READS_IN_FLIGHT);
        while let Some((victim, pieces)) = reads.next().await {
            let victim: SegmentId = victim;
            let pieces = pieces.unwrap_or_else(|error| {
                // The others are compacted all the same. A read of its extents fails as it would have.
                self.report(&error);
                self.unreadable.insert(victim.sequence);
                Vec::new()
            });
            for (offset, data) in pieces {
                let mut moved = 0;
                log.append(|state| moved = append_live(state, victim, offset, &data)).await?;
                log.metrics.compacted_bytes.fetch_add(moved, Relaxed);
            }
        }
        Ok(())
    }

    async fn checkpoint(&mut self) -> Result<()> {
        let (checkpoint, released_bytes, readers) = {
            let mut state = self.log.lock()?;
            (state.image.to_checkpoint(), state.image.released_bytes, state.replace_readers())
        };
        // Once the checkpoint is stored, any process may delete the keys that these reads use.
        drop(readers.write().await);
        let directory = &self.log.directory;
        let key = directory.checkpoint_key(checkpoint.next);
        self.must_collect = true;
        directory.store.put(&key, vec![format::encode(&checkpoint)], Condition::None).await?;
        self.log.metrics.checkpoints.fetch_add(1, Relaxed);
        garbage::collect(directory, &checkpoint, &mut self.pins).await?;
        self.must_collect = false;
        self.log.lock()?.checkpointed = (checkpoint.next, released_bytes);
        Ok(())
    }
}

//! Frees space: compacts log keys that are mostly overwritten, stores checkpoints, and collects garbage.
//!
//! Compaction appends the live data of a key to the log like any other write, so it needs no recovery of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hdds_client::reserve::Reserve;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};

use super::log::Log;
use super::retention::Retention;
use super::space::{Space, Urgency, earned_credit};
use super::state::State;
use crate::batch::Change;
use crate::error::{DiskError, Result};
use crate::garbage::Collector;
use crate::image::{SCAN_EXTENTS_MAX, SegmentId, Usage, intersect};
use crate::layout::{PROBE, checkpoint_put};
use crate::off_runtime;
use crate::reading::{self, StoredExtent};
use crate::store::{Condition, Put};

const INTERVAL: Duration = Duration::from_millis(500);
const FAILURE_PAUSE: Duration = Duration::from_secs(10);
/// How soon compaction notices that a snapshot is gone, or that a key is readable again.
const EXCLUSIONS_LIFETIME: Duration = Duration::from_secs(30);

/// Runs the maintenance of a disk until the task is cancelled.
pub async fn run(log: Arc<Log>) -> Result<()> {
    let mut maintenance = Maintenance::new(&log);
    loop {
        let is_over_quota = log.lock()?.quota.is_exceeded;
        let worked = if is_over_quota {
            maintenance.relieve_quota().await
        } else {
            maintenance.routine().await
        };
        let pause = match worked {
            Ok(true) => continue,
            Ok(false) | Err(DiskError::QuotaExceeded(_)) => INTERVAL,
            Err(DiskError::OutOfSpace(_)) => {
                // This sleep cannot be interrupted. Waiting clients would end the pause below at once.
                sleep(INTERVAL).await;
                INTERVAL
            }
            Err(error) => {
                maintenance.report(&error);
                // Clients must not wait for a compaction that fails.
                log.update(|state| state.credit = u64::MAX)?;
                sleep(INTERVAL).await;
                if error.is_transient() { INTERVAL } else { FAILURE_PAUSE }
            }
        };
        let _ = timeout(pause, log.pressure.notified()).await;
    }
}

/// Runs the maintenance of a disk without clients, until nothing is left to do.
pub async fn finish(log: &Arc<Log>) {
    let mut maintenance = Maintenance::new(log);
    loop {
        let worked = if log.lock().is_ok_and(|state| state.quota.is_exceeded) {
            maintenance.relieve_quota().await
        } else {
            maintenance.round(Urgency::Closing).await
        };
        match worked {
            Ok(true) => {}
            Ok(false) | Err(DiskError::OutOfSpace(_)) => return,
            Err(error) => return maintenance.report(&error),
        }
    }
}

struct Maintenance<'a> {
    log: &'a Arc<Log>,
    collector: Collector,
    /// Whether the collector knows of the keys that flattening has added.
    is_flat: bool,
    retention: Retention,
    unreadable: BTreeSet<SegmentId>,
    /// When `retention` and `unreadable` are renewed.
    exclusions_expire: Instant,
    /// The image's `next` when nothing was left to do.
    idle_at: Option<u64>,
    /// Whether a checkpoint may have been stored whose garbage is not collected yet.
    must_collect: bool,
    /// Whether the last probe has found the datanodes full.
    is_out_of_space: bool,
    /// Until this time, the reserve of the datanodes counts as too low for compaction.
    reserve_low_until: Instant,
}

/// Appends the parts of a victim's data that no write has replaced since they were read. Returns their size.
fn append_live(
    state: &mut State,
    retention: &Retention,
    victim: SegmentId,
    offset: u64,
    data: &Bytes,
) -> u64 {
    let range = offset..offset + data.len() as u64;
    let current = reading::locate(state.pending(), &state.image, range).stored;
    let mut moved = 0;
    for StoredExtent { range, at, .. } in current.into_iter().filter(|it| it.at.segment == victim) {
        let (Range { start, end }, age) = (range, retention.age(at, state.open_sequence()));
        // The part is copied, so that the batch does not keep the victim's dead bytes in memory.
        let part = &data[(start - offset) as usize..(end - offset) as usize];
        state.open.add_with_age(Change::Write(start, Bytes::copy_from_slice(part)), age);
        moved += end - start;
    }
    moved
}

impl<'a> Maintenance<'a> {
    fn new(log: &'a Arc<Log>) -> Self {
        Self {
            log,
            collector: Collector::default(),
            is_flat: false,
            retention: Retention::default(),
            unreadable: BTreeSet::new(),
            exclusions_expire: Instant::now() + EXCLUSIONS_LIFETIME,
            idle_at: None,
            must_collect: false,
            is_out_of_space: false,
            reserve_low_until: Instant::now(),
        }
    }

    fn report(&self, error: &DiskError) {
        if self.log.lock().is_ok() {
            self.log.metrics.maintenance_failures.fetch_add(1, Relaxed);
            tracing::warn!(disk = self.log.directory.name, %error, "failed to compact a disk");
        }
    }

    fn space(&self) -> Result<Space> {
        let mut space = Space::of(&*self.log.lock()?);
        space.exclude(&self.unreadable);
        space.separate_pinned(&self.retention);
        Ok(space)
    }

    async fn read_pins(&mut self) -> Result<()> {
        let horizon = self.log.lock().map(|mut state| {
            state.overwritten_bytes = 0;
            state.image.head.next
        })?;
        self.collector.pins.pinned(&self.log.directory, 0).await?;
        self.retention = Retention::new(&self.collector.pins, horizon);
        Ok(())
    }

    async fn renew_exclusions(&mut self, is_urgent: bool) -> Result<()> {
        let is_due = Instant::now() > self.exclusions_expire;
        if is_due {
            (self.unreadable, self.idle_at) = Default::default();
            self.exclusions_expire = Instant::now() + EXCLUSIONS_LIFETIME;
        }
        if (is_due || is_urgent) && !self.retention.is_empty() {
            self.read_pins().await
        } else {
            Ok(())
        }
    }

    /// Sets the credit of the clients, and runs a round. Returns whether another one should follow at once.
    async fn routine(&mut self) -> Result<bool> {
        self.renew_exclusions(false).await?;
        let (next, is_throttled) = self
            .log
            .lock()
            .map(|mut it| (it.image.head.next, std::mem::take(&mut it.is_throttled)))?;
        if self.idle_at == Some(next) && !is_throttled {
            return Ok(false);
        }
        let (credit, slack) = self.space().map(|space| (space.credit(), space.slack))?;
        self.log.update(|state| state.credit = credit)?;
        if credit > 0 || !is_throttled {
            let has_worked = self.round(Urgency::Routine).await?;
            self.idle_at = (!has_worked).then_some(next);
            return Ok(has_worked);
        }
        self.log.metrics.throttled_rounds.fetch_add(1, Relaxed);
        self.log.settle().await?;
        let worked = self.round(Urgency::Throttled).await;
        if worked != Ok(true) {
            // Clients continue if nothing can be freed, also if a full quota prevents the checkpoint.
            self.log.update(|state| (state.credit, state.is_throttled) = (slack, false))?;
            yield_now().await;
        }
        worked
    }

    /// Frees space while a quota is exceeded. If there is nothing to free, it fails the waiting writes and returns false.
    async fn relieve_quota(&mut self) -> Result<bool> {
        let round = self.log.update(|state| {
            state.quota.rounds += 1;
            self.log.retry_over_quota(state);
            state.quota.rounds
        })?;
        let rejection = match self.probe_quota().await {
            Ok(()) => {
                self.is_out_of_space = false;
                self.log.update(|state| {
                    (state.quota.is_exceeded, state.quota.rejection) =
                        (state.over_quota().is_some(), None)
                })?;
                return Ok(true);
            }
            Err(error @ DiskError::OutOfSpace(_)) => return self.relieve_datanodes(error).await,
            Err(error) if error.is_transient() => return Err(error),
            Err(error) => error,
        };
        let urgency = if rejection.is_namespace_quota() {
            Urgency::NamespaceQuota
        } else {
            Urgency::SpaceQuota
        };
        let worked =
            async { self.renew_exclusions(true).await.and(self.round(urgency).await) }.await;
        if worked.as_ref().map_or_else(|error| !error.is_transient(), |has_worked| !has_worked)
            && self
                .log
                .update(|state| state.quota.rejection.replace((round, rejection.clone())))?
                .is_none()
        {
            tracing::warn!(disk = self.log.directory.name, error = %rejection, "failed to free space; rejecting writes");
        }
        worked
    }

    /// Frees space on full datanodes. Fails with `shortage` if there is nothing to free.
    async fn relieve_datanodes(&mut self, shortage: DiskError) -> Result<bool> {
        if !std::mem::replace(&mut self.is_out_of_space, true) {
            tracing::warn!(disk = self.log.directory.name, error = %shortage, "the datanodes are full; writes wait");
        }
        self.renew_exclusions(false).await?;
        if self.round(Urgency::OutOfSpace).await? { Ok(true) } else { Err(shortage) }
    }

    /// Fails unless the pending batches and one more key fit.
    async fn probe_quota(&self) -> Result<()> {
        self.log.settle().await?;
        self.probe(None).await
    }

    /// Whether full datanodes have enough reserve left for compaction. A batch that they rejected would block all later trims.
    async fn has_ample_reserve(&mut self) -> bool {
        if Instant::now() < self.reserve_low_until {
            return false;
        }
        let is_ample = self.probe(Some(Reserve::Half)).await.is_ok();
        if !is_ample {
            self.reserve_low_until = Instant::now() + EXCLUSIONS_LIFETIME;
        }
        is_ample
    }

    async fn probe(&self, reserve: Option<Reserve>) -> Result<()> {
        let (store, key) = (&self.log.directory.store, self.log.directory.key(PROBE));
        let put = Put { reserve, ..Put::new(Bytes::from_static(b"\n"), Condition::None) };
        store.put(&key, put).await?;
        store.delete(vec![key]).await
    }

    /// Runs one round, and returns whether it may have freed anything. A due checkpoint comes first, since it frees space without taking any.
    async fn round(&mut self, urgency: Urgency) -> Result<bool> {
        let space = self.space()?;
        if !self.must_collect && !space.is_checkpoint_due(urgency) {
            if !space.are_pins_due() && space.victims(urgency).is_empty() {
                return Ok(false);
            }
            self.read_pins().await?;
            let victims = self.space()?.victims(urgency);
            if victims.is_empty()
                || urgency == Urgency::OutOfSpace && !self.has_ample_reserve().await
            {
                return Ok(false);
            }
            self.move_live_data(victims, urgency).await?;
            self.log.update(|state| self.log.allow_reserve(state))?;
            self.log.settle().await?;
        }
        self.checkpoint().await.map(|()| true)
    }

    /// Finds the extents of log keys, without holding the lock for long.
    async fn extents_of(
        &self,
        victims: Vec<(SegmentId, Usage)>,
    ) -> Result<BTreeMap<SegmentId, (Usage, Vec<StoredExtent>)>> {
        let mut found: BTreeMap<_, _> =
            victims.into_iter().map(|(id, usage)| (id, (usage, Vec::new()))).collect();
        let mut rest = 0..u64::MAX;
        loop {
            let start = rest.start;
            for (range, at) in
                self.log.lock()?.image.extents.overlapping(rest.clone()).take(SCAN_EXTENTS_MAX)
            {
                if let Some((usage, extents)) = found.get_mut(&at.segment) {
                    extents.push(StoredExtent {
                        range: intersect(range, &rest),
                        at: *at,
                        identity: usage.identity,
                    });
                }
                rest.start = range.end;
            }
            if rest.start == start {
                return Ok(found);
            }
            yield_now().await;
        }
    }

    async fn move_live_data(
        &mut self,
        victims: Vec<(SegmentId, Usage)>,
        urgency: Urgency,
    ) -> Result<()> {
        let log = self.log;
        let read = |(victim, (usage, extents))| async move {
            (victim, usage, reading::read_segment(&log.directory, extents).await)
        };
        let (in_flight, _memory) = log.lock()?.reserve_reads();
        let mut reads = stream::iter(self.extents_of(victims).await?).map(read).buffered(in_flight);
        while let Some((victim, usage, pieces)) = reads.next().await {
            let pieces = match pieces {
                Err(error @ (DiskError::Corrupt(_) | DiskError::Unavailable(_))) => {
                    // The other victims are still compacted. Reads of this key's extents fail as they would have anyway.
                    self.report(&error);
                    self.unreadable.insert(victim);
                    Vec::new()
                }
                pieces => pieces?,
            };
            for (offset, data) in pieces {
                let mut moved = 0;
                log.append(data.len() as u64, |state| {
                    moved = append_live(state, &self.retention, victim, offset, &data)
                })
                .await?;
                log.metrics.compacted_bytes.fetch_add(moved, Relaxed);
            }
            log.update(|state| state.credit = state.credit.saturating_add(earned_credit(&usage)))?;
            // These victims were chosen before the quota was exceeded, and may not be worth using the reserve.
            if !urgency.is_shortage() && log.lock()?.quota.is_exceeded {
                break;
            }
        }
        Ok(())
    }

    async fn checkpoint(&mut self) -> Result<()> {
        let (released_bytes, is_flat) = self.log.lock().map(|mut state| {
            state.image.begin_capture();
            (state.image.released_bytes, state.is_flat)
        })?;
        let capture = loop {
            if let Some(capture) = self.log.lock()?.image.continue_capture() {
                break capture;
            }
            yield_now().await;
        };
        let encode = off_runtime(capture.extent_count(), || {
            let checkpoint = capture.into_checkpoint();
            (checkpoint_put(&checkpoint), checkpoint)
        });
        let ((put, checkpoint), directory) = (encode.await?, &self.log.directory);
        self.must_collect = true;
        directory.store.put(&directory.checkpoint_key(checkpoint.next), put).await?;
        self.log.metrics.checkpoints.fetch_add(1, Relaxed);
        self.log.confirm(None).await?;
        if std::mem::replace(&mut self.is_flat, is_flat) != is_flat {
            self.collector = Collector::default();
        }
        self.collector.collect(directory, &checkpoint).await?;
        self.must_collect = false;
        self.log.lock()?.checkpointed = (checkpoint.next, released_bytes);
        Ok(())
    }
}

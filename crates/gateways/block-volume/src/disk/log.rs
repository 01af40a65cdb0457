//! The writer's end of the log: admits writes, seals batches, stores them concurrently, and commits them in order.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::retry::Retry;
use super::state::{JournalUse, Progress, Role, State};
use super::{DiskMetrics, Durability};
use crate::batch::{self, Change};
use crate::error::{DiskError, Result};
use crate::format::{self, RecordId};
use crate::journal::Journal;
use crate::layout::Directory;
use crate::store::Put;
use crate::takeover::put_log_key;
use crate::{WINDOW, control, replay};

/// Writes that no flush asks for are stored after this time.
const SEAL_INTERVAL: Duration = Duration::from_secs(1);
/// The journal of a disk returns its memory after so many intervals without a write.
const IDLE_INTERVALS: u32 = 30;
/// How long a check of the log stays valid. This is less than it takes to stop, restore and start an OM.
const CONFIRMATION_LIFETIME: Duration = Duration::from_millis(100);
/// The bytes that a client may still write after the datanodes have become full: one window of batches.
/// A later trim takes these writes into the reserve, so the allowance is given only once per shortage.
const GRACE_BYTES: u64 = WINDOW * batch::BYTES_MAX as u64;

pub struct Log {
    pub directory: Directory,
    pub writer: u64,
    pub metrics: Arc<DiskMetrics>,
    /// Notified when a client waits for maintenance.
    pub pressure: Notify,
    /// Notified when a write finds the journal suspended.
    pub journal_demand: Notify,
    state: Mutex<State>,
    /// Notified when something has changed that a request may wait for.
    changed: Notify,
    /// Cancelled when the disk fails.
    tasks: CancellationToken,
}

impl Log {
    pub fn new(directory: Directory, state: State, metrics: Arc<DiskMetrics>) -> Arc<Self> {
        let (writer, state) = (format::random_number(), Mutex::new(state));
        let (pressure, journal_demand, changed, tasks) = Default::default();
        Arc::new(Self {
            directory,
            writer,
            metrics,
            pressure,
            journal_demand,
            state,
            changed,
            tasks,
        })
    }

    /// Locks the state, or returns the error with which the disk has failed.
    pub fn lock(&self) -> Result<MutexGuard<'_, State>> {
        let state = self.state.lock();
        state.failure.clone().map_or(Ok(state), Err)
    }

    pub fn size(&self) -> u64 {
        self.state.lock().size
    }

    /// Changes the state, and wakes the requests that wait for a change.
    pub fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> Result<T> {
        let value = change(&mut *self.lock()?);
        self.changed.notify_waiters();
        Ok(value)
    }

    /// Runs a task until the disk fails.
    pub fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<Option<T>> {
        let (failed, task) = (self.tasks.clone(), Box::pin(task));
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = failed.cancelled() => None,
                value = task => Some(value),
            }
        })
    }

    /// Ends all work on the disk. The first reason is the one that requests get.
    pub fn fail(&self, reason: DiskError) {
        let Ok(mut state) = self.lock() else { return };
        let is_fenced = reason == DiskError::Fenced;
        if reason != DiskError::Closed && !(is_fenced && state.role == Role::Released) {
            self.metrics.fenced.fetch_add(u64::from(is_fenced), Relaxed);
            tracing::warn!(disk = self.directory.name, %reason, "stopped serving a disk");
        }
        if let Some(journal) = state.journal.take().filter(|_| is_fenced) {
            journal.remove();
        }
        state.failure = Some(reason);
        self.tasks.cancel();
        self.changed.notify_waiters();
    }

    async fn wait_until<T>(&self, mut attempt: impl FnMut(&mut State) -> Option<T>) -> Result<T> {
        loop {
            let changed = pin!(self.changed.notified());
            if let Some(value) = attempt(&mut *self.lock()?) {
                return Ok(value);
            }
            changed.await;
        }
    }

    /// Waits until `attempt` returns a result. Fails instead of waiting while a batch is stalled.
    async fn request<T>(
        &self,
        mut attempt: impl FnMut(&mut State) -> Option<Result<T>>,
    ) -> Result<T> {
        self.wait_until(|state| attempt(state).or_else(|| state.stall().map(Err))).await?
    }

    /// Adds a client's change to the journal and to the open batch.
    pub async fn write(self: &Arc<Self>, change: Change) -> Result<Durability> {
        let (mut rounds, mut change) = (None, Some(change));
        self.request(|state| {
            let rounds = *rounds.get_or_insert(state.quota.rounds);
            let mut overwritten = 0;
            match change.as_ref()? {
                Change::Trim(_) => self.allow_reserve(state),
                _ if state.quota.is_exceeded && state.quota.grace_bytes == 0 => {
                    return self.await_space(state, rounds);
                }
                write => overwritten = state.image.allocated_in(&write.range()),
            }
            if overwritten > 0 && state.credit == 0 && !state.quota.is_exceeded {
                state.is_throttled = true;
                self.pressure.notify_one();
                return None;
            }
            let change = change.take_if(|change| self.make_room(state, change))?;
            if let Change::Write(_, data) = &change {
                state.quota.grace_bytes = state.quota.grace_bytes.saturating_sub(data.len() as u64);
            }
            state.last_write = Some(Instant::now());
            if state.journal_use == JournalUse::Suspended {
                self.journal_demand.notify_one();
            }
            let journal =
                state.journal.as_mut().filter(|_| state.journal_use == JournalUse::Active);
            let journaled = journal.and_then(|journal| journal.append(&change).ok());
            self.metrics.unjournaled_writes.fetch_add(u64::from(journaled.is_none()), Relaxed);
            state.journaled = journaled.or(state.journaled);
            state.credit = state.credit.saturating_sub(overwritten);
            state.overwritten_bytes += overwritten;
            state.open.overwritten_bytes += overwritten;
            state.open.add(change);
            self.seal_if_due(state);
            Some(Ok(journaled.map_or(Durability::NeedsFlush, |_| Durability::Journaled)))
        })
        .await
    }

    /// Whether the open batch can take a client's change. If not, another batch is in flight, and its commit wakes the client.
    fn make_room(self: &Arc<Self>, state: &mut State, change: &Change) -> bool {
        let fits = !state.open.is_full()
            && match change {
                Change::Write(_, data) => state.reserve_write(data.len() as u64),
                Change::Trim(_) => true,
            };
        if !fits && state.sealed.is_empty() {
            self.seal_soon(state);
        }
        fits
    }

    fn await_space<T>(&self, state: &State, rounds: u64) -> Option<Result<T>> {
        let rejection = state.quota.rejection_after(rounds);
        if rejection.is_none() {
            self.pressure.notify_one();
        }
        rejection.map(Err)
    }

    /// Lets `change` add to the open batch, once the batch has space and there is memory for `moved_bytes`.
    /// Unlike a client's write, it waits neither for compaction nor for a quota.
    pub async fn append(
        self: &Arc<Self>,
        moved_bytes: u64,
        change: impl FnOnce(&mut State),
    ) -> Result<()> {
        let mut change = Some(change);
        self.request(|state| {
            self.allow_reserve(state);
            let fits =
                !state.open.is_full() && (moved_bytes == 0 || state.reserve_move(moved_bytes));
            change.take_if(|_| fits)?(state);
            self.seal_if_due(state);
            Some(Ok(()))
        })
        .await
    }

    /// Lets all pending batches exceed the quota.
    pub fn allow_reserve(&self, state: &mut State) {
        state.quota.reserve_end = state.open_sequence() + 1;
        self.retry_over_quota(state);
    }

    pub fn retry_over_quota(&self, state: &mut State) {
        for sealed in
            state.sealed.iter_mut().filter(|it| matches!(it.progress, Progress::OverQuota(_)))
        {
            sealed.progress = Progress::Storing;
            self.changed.notify_waiters();
        }
    }

    /// Waits until everything that was appended is committed.
    pub async fn flush(self: &Arc<Self>) -> Result<()> {
        let rounds = self.lock()?.quota.rounds;
        self.commit_pending(|state| {
            state.over_quota().and_then(|_| self.await_space(state, rounds))
        })
        .await
    }

    /// As [`Self::flush`], for maintenance, which must not wait for itself: it fails as soon as a quota rejects a batch.
    pub async fn settle(self: &Arc<Self>) -> Result<()> {
        self.commit_pending(|state| state.over_quota().map(Err)).await
    }

    async fn commit_pending(
        self: &Arc<Self>,
        obstacle: impl Fn(&State) -> Option<Result<()>>,
    ) -> Result<()> {
        let end = {
            let mut state = self.lock()?;
            let end = state.open_sequence() + u64::from(!state.open.is_empty());
            self.seal_soon(&mut state);
            end
        };
        self.request(
            |state| if state.image.head.next >= end { Some(Ok(())) } else { obstacle(state) },
        )
        .await
    }

    pub async fn seal_periodically(self: Arc<Self>) -> Result<()> {
        let (mut journaled, mut idle) = (None, 0_u32);
        loop {
            sleep(SEAL_INTERVAL).await;
            let mut state = self.lock()?;
            self.seal_soon(&mut state);
            let is_idle = std::mem::replace(&mut journaled, state.journaled) == state.journaled;
            idle = if is_idle && state.sealed.is_empty() { idle.saturating_add(1) } else { 0 };
            state.journal.iter_mut().filter(|_| idle == IDLE_INTERVALS).for_each(Journal::shrink);
            state.release_memory();
        }
    }

    fn seal_soon(self: &Arc<Self>, state: &mut State) {
        state.must_seal = !state.open.is_empty();
        self.seal_if_due(state);
    }

    fn seal_if_due(self: &Arc<Self>, state: &mut State) {
        let Some((sequence, pieces)) = state.seal(self.writer) else { return };
        let log = Arc::clone(self);
        self.spawn(async move {
            log.store(sequence, pieces).await.unwrap_or_else(|error| log.fail(error))
        });
    }

    /// Stores a batch, and retries until that succeeds or the disk fails. If the batch were dropped, a later flush would report it as durable.
    async fn store(self: &Arc<Self>, sequence: u64, pieces: Vec<Bytes>) -> Result<()> {
        let (id, bytes) = (
            RecordId { writer: self.writer, sequence },
            pieces.iter().map(Bytes::len).sum::<usize>(),
        );
        let (mut put, mut retry) = (Put::log_key(Some(self.writer), pieces), Retry::default());
        loop {
            let stored = put_log_key(&self.directory, id, put.clone()).await;
            let Err(error) = (if stored.is_ok() { self.confirm(Some(id)).await } else { stored })
            else {
                break;
            };
            self.metrics.batch_failures.fetch_add(1, Relaxed);
            let progress = match error {
                DiskError::Fenced | DiskError::Corrupt(_) => return Err(error),
                _ if error.is_shortage() && put.reserve.is_none() => {
                    if self.await_quota(sequence, error).await? {
                        put = put.with_reserve();
                    }
                    continue;
                }
                DiskError::QuotaExceeded(_) | DiskError::Denied(_) => {
                    Progress::Stalled(error.clone())
                }
                _ => Progress::Storing,
            };
            self.update(|state| state.progress(sequence).map(|it| *it = progress))?;
            retry.pause(&self.directory, "store a batch of writes", &error).await;
        }
        self.metrics.batches.fetch_add(1, Relaxed);
        self.metrics.batch_bytes.fetch_add(bytes as u64, Relaxed);
        self.update(|state| {
            state.progress(sequence).into_iter().for_each(|it| *it = Progress::Stored);
            state.commit().map(|()| self.seal_if_due(state))
        })?
    }

    /// Waits until a batch that a quota has rejected is worth another attempt. Returns whether it may use the reserve.
    async fn await_quota(&self, sequence: u64, error: DiskError) -> Result<bool> {
        self.update(|state| {
            if !std::mem::replace(&mut state.quota.is_exceeded, true) {
                let is_outage = matches!(error, DiskError::OutOfSpace(_));
                state.quota.grace_bytes = if is_outage { GRACE_BYTES } else { 0 };
                self.pressure.notify_one();
            }
            let progress = if sequence < state.quota.reserve_end {
                Progress::Storing
            } else {
                Progress::OverQuota(error)
            };
            state.progress(sequence).map(|it| *it = progress)
        })?;
        self.wait_until(|state| {
            (*state.progress(sequence)? == Progress::Storing)
                .then_some(sequence < state.quota.reserve_end)
        })
        .await
    }

    /// Runs [`Self::check_records`], unless that has just been done. A successful put is not proof enough: it also succeeds after a gap in
    /// the log, if the disk was deleted, or if an OM that ignores epochs was restored.
    pub async fn confirm(&self, stored: Option<RecordId>) -> Result<()> {
        let confirmed = self.lock()?.confirmed;
        if confirmed.is_some_and(|time| time.elapsed() < CONFIRMATION_LIFETIME) {
            return Ok(());
        }
        self.check_records(stored).await
    }

    /// Fails the disk unless the log still has this writer's newest records.
    pub async fn check_records(&self, stored: Option<RecordId>) -> Result<()> {
        loop {
            let (began, last, known, records) = {
                let state = self.lock()?;
                (
                    Instant::now(),
                    state.image.head.last,
                    state.control_generation,
                    Vec::from_iter(state.newest_records().chain(stored)),
                )
            };
            let found =
                try_join_all(records.into_iter().map(|id| replay::has_record(&self.directory, id)))
                    .await?;
            if !found.contains(&false) {
                self.lock()?.confirmed = Some(began);
                return Ok(());
            }
            // If the log has advanced, garbage collection may have deleted the records meanwhile, and the check is repeated.
            if self.lock()?.image.head.last == last {
                let key = control::read(&self.directory).await?;
                let observed = self.lock()?.observe(&key, known);
                let reason = observed
                    .and(key.of_writer(self.writer))
                    .err()
                    .unwrap_or_else(replay::log_went_back);
                self.fail(reason.clone());
                return Err(reason);
            }
        }
    }
}

//! The writer's end of the log: seals batches, stores them concurrently, and commits them in order.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, OwnedRwLockReadGuard, RwLock};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::DiskMetrics;
use crate::batch::Batch;
use crate::error::{DiskError, Result};
use crate::format::{self, Event, Record};
use crate::image::Image;
use crate::layout::Directory;
use crate::store::Condition;
use crate::{WINDOW, replay};

/// Writes that no flush asks for are stored after this time.
const SEAL_INTERVAL: Duration = Duration::from_secs(1);
/// Requests wait this long for a batch that the cluster fails to store. Then they fail until it is stored.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);

pub struct Log {
    pub directory: Directory,
    pub writer: u64,
    pub metrics: Arc<DiskMetrics>,
    state: Mutex<State>,
    /// Notified when a batch is committed or stalls, and when the disk fails.
    changed: Notify,
    /// Cancelled when the disk fails.
    tasks: CancellationToken,
}

pub struct State {
    pub image: Image,
    pub open: Batch,
    /// The image's `next` and `released_bytes` at the last checkpoint.
    pub checkpointed: (u64, u64),
    /// In the order of their sequence numbers, from the image's `next` on.
    sealed: VecDeque<Sealed>,
    /// The open batch is to be sealed as soon as the window has space.
    must_seal: bool,
    failure: Option<DiskError>,
    /// Held by the reads that began since the last checkpoint.
    readers: Arc<RwLock<()>>,
}

struct Sealed {
    batch: Batch,
    record: Record,
    data_position: u64,
    is_stored: bool,
    /// Why it cannot be stored at present.
    stall: Option<DiskError>,
}

impl State {
    /// The batches that are not committed, newest first.
    pub fn pending(&self) -> impl Iterator<Item = &Batch> {
        std::iter::once(&self.open).chain(self.sealed.iter().rev().map(|sealed| &sealed.batch))
    }

    /// Keeps the log keys of the current image from being deleted.
    pub fn begin_read(&self) -> Option<OwnedRwLockReadGuard<()>> {
        Arc::clone(&self.readers).try_read_owned().ok()
    }

    /// Returns what the reads so far hold. Its write lock is free when they have ended.
    pub fn replace_readers(&mut self) -> Arc<RwLock<()>> {
        std::mem::take(&mut self.readers)
    }

    fn open_sequence(&self) -> u64 {
        self.image.next + self.sealed.len() as u64
    }

    fn sealed_mut(&mut self, sequence: u64) -> Option<&mut Sealed> {
        self.sealed.iter_mut().find(|sealed| sealed.record.sequence == sequence)
    }
}

/// Creates a log key unless another writer has. Safe to repeat after a failure that may have taken effect.
pub async fn put_record(directory: &Directory, record: &Record, pieces: Vec<Bytes>) -> Result<()> {
    match directory.store.put(&directory.log_key(record.sequence), pieces, Condition::Absent).await
    {
        Err(DiskError::AlreadyExists(_)) => {
            let (stored, _) = replay::read_record(directory, record.sequence).await?;
            if stored.writer == record.writer { Ok(()) } else { Err(DiskError::Fenced) }
        }
        stored => stored,
    }
}

impl Log {
    pub fn new(
        directory: Directory,
        writer: u64,
        image: Image,
        checkpoint: u64,
        metrics: Arc<DiskMetrics>,
    ) -> Arc<Self> {
        let state = Mutex::new(State {
            image,
            open: Batch::default(),
            checkpointed: (checkpoint, 0),
            sealed: VecDeque::new(),
            must_seal: false,
            failure: None,
            readers: Arc::default(),
        });
        let (changed, tasks) = (Notify::new(), CancellationToken::new());
        Arc::new(Self { directory, writer, metrics, state, changed, tasks })
    }

    /// The state, unless the disk has failed.
    pub fn lock(&self) -> Result<MutexGuard<'_, State>> {
        let state = self.state.lock();
        state.failure.clone().map_or(Ok(state), Err)
    }

    /// Runs a task until the disk fails.
    pub fn spawn(&self, task: impl Future<Output: Send> + Send + 'static) {
        tokio::spawn(self.tasks.clone().run_until_cancelled_owned(task));
    }

    /// Ends all work on the disk. The first reason is the one that requests get.
    pub fn fail(&self, reason: DiskError) {
        let Ok(mut state) = self.lock() else { return };
        if reason != DiskError::Closed {
            self.metrics.fenced.fetch_add(u64::from(reason == DiskError::Fenced), Relaxed);
            tracing::warn!(disk = self.directory.name, %reason, "stopped serving a disk");
        }
        state.failure = Some(reason);
        self.tasks.cancel();
        self.changed.notify_waiters();
    }

    /// Waits until `attempt` returns a value. Fails while a batch is stalled.
    async fn wait_for<T>(&self, mut attempt: impl FnMut(&mut State) -> Option<T>) -> Result<T> {
        loop {
            let changed = pin!(self.changed.notified());
            {
                let mut state = self.lock()?;
                if let Some(value) = attempt(&mut state) {
                    return Ok(value);
                }
                if let Some(stall) = state.sealed.iter().find_map(|sealed| sealed.stall.clone()) {
                    return Err(stall);
                }
            }
            changed.await;
        }
    }

    /// Lets `change` add to the open batch, once that has space.
    pub async fn append(self: &Arc<Self>, change: impl FnOnce(&mut State)) -> Result<()> {
        let mut change = Some(change);
        self.wait_for(|state| {
            change.take_if(|_| !state.open.is_full())?(state);
            self.seal_if_due(state);
            Some(())
        })
        .await
    }

    /// Waits until everything that was appended is committed.
    pub async fn flush(self: &Arc<Self>) -> Result<()> {
        let end = {
            let mut state = self.lock()?;
            let end = state.open_sequence() + u64::from(!state.open.is_empty());
            self.seal_soon(&mut state);
            end
        };
        self.wait_for(|state| (state.image.next >= end).then_some(())).await
    }

    pub async fn commit_event(self: &Arc<Self>, event: Event) -> Result<()> {
        self.append(|state| state.open.event = Some(event)).await?;
        self.flush().await
    }

    pub async fn seal_periodically(self: Arc<Self>) -> Result<()> {
        loop {
            sleep(SEAL_INTERVAL).await;
            self.seal_soon(&mut *self.lock()?);
        }
    }

    fn seal_soon(self: &Arc<Self>, state: &mut State) {
        state.must_seal = !state.open.is_empty();
        self.seal_if_due(state);
    }

    fn seal_if_due(self: &Arc<Self>, state: &mut State) {
        if !(state.must_seal || state.open.is_full()) || state.sealed.len() as u64 >= WINDOW {
            return;
        }
        state.must_seal = false;
        let batch = std::mem::take(&mut state.open);
        let (record, mut pieces) = batch.to_record();
        let (sequence, committed) = (state.open_sequence(), state.image.next);
        let record = Record { writer: self.writer, sequence, committed, ..record };
        pieces.insert(0, format::encode(&record));
        let data_position = pieces[0].len() as u64;
        let identity = Record { writer: self.writer, sequence, ..Record::default() };
        state.sealed.push_back(Sealed {
            batch,
            record,
            data_position,
            is_stored: false,
            stall: None,
        });
        self.spawn(Arc::clone(self).store(identity, pieces));
    }

    /// Retries until the batch is stored or the disk fails: dropping it would let a later flush lie.
    async fn store(self: Arc<Self>, record: Record, pieces: Vec<Bytes>) {
        let (started, mut pause) = (Instant::now(), RETRY_PAUSE_MIN);
        let outcome = loop {
            match put_record(&self.directory, &record, pieces.clone()).await {
                Ok(()) => break self.commit(record.sequence),
                Err(DiskError::Fenced) => break Err(DiskError::Fenced),
                Err(error) => self.note_failure(record.sequence, error, started),
            }
            sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        };
        match outcome {
            Ok(()) => {
                let bytes = pieces.iter().map(|piece| piece.len() as u64).sum();
                self.metrics.batches.fetch_add(1, Relaxed);
                self.metrics.batch_bytes.fetch_add(bytes, Relaxed);
            }
            Err(error) => self.fail(error),
        }
    }

    fn note_failure(&self, sequence: u64, error: DiskError, since: Instant) {
        self.metrics.batch_failures.fetch_add(1, Relaxed);
        let is_lasting = matches!(error, DiskError::QuotaExceeded(_) | DiskError::Denied(_));
        let mut state = self.state.lock();
        let Some(sealed) = state.sealed_mut(sequence) else { return };
        if sealed.stall.is_none() {
            let disk = &self.directory.name;
            tracing::warn!(disk, sequence, %error, "failed to store a batch of writes; retrying");
        }
        if is_lasting || since.elapsed() >= STALL_TIMEOUT {
            sealed.stall = Some(error);
            self.changed.notify_waiters();
        }
    }

    /// A batch is stored: commits it and its stored successors, if all before it are committed.
    fn commit(self: &Arc<Self>, sequence: u64) -> Result<()> {
        let mut state = self.lock()?;
        if let Some(sealed) = state.sealed_mut(sequence) {
            (sealed.is_stored, sealed.stall) = (true, None);
        }
        while let Some(sealed) = state.sealed.pop_front_if(|sealed| sealed.is_stored) {
            state.image.apply(&sealed.record, sealed.data_position)?;
        }
        self.seal_if_due(&mut state);
        self.changed.notify_waiters();
        Ok(())
    }
}

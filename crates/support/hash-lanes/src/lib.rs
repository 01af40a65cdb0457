//! MD5 and SHA-256 of concurrent streams, computed together in the lanes of vector instructions.
//!
//! ```text
//!  Hasher::update ─► backlog of its stream ─┐
//!  Hasher::update ─► backlog of its stream ─┼─► worker task: one piece of each, in lanes ─► Hasher::finish
//! ```
//! One stream cannot use more than a part of a core, since each step of a hash needs the one before. So work is put off until the
//! lanes are full, every stream has a backlog, or a stream waits: for room in its backlog, or for its digest. A stream that is
//! alone is hashed at once, beside the task that feeds it.

mod md5;
mod round;
mod sha;
mod streams;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::num::NonZero;
use std::sync::Arc;
use std::task::{Poll, Waker};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

pub use self::md5::Md5State;
pub use sha::{Sha1State, Sha256State};
use streams::{Id, Streams};

/// The same for all hashes here, in bytes.
const BLOCK_BYTES: usize = 64;
/// A stream is hashed by its own task up to this length, in bytes.
const INLINE_BYTES_MAX: u64 = 128 << 10;
/// A shorter piece is hashed by its own task if nothing waits before it, in bytes.
const PIECE_BYTES_MIN: usize = 16 << 10;

/// A hash of some data; the default is that of none.
pub trait State: Clone + Default + Send + Sync + 'static {
    /// The result.
    type Digest;

    /// How many streams this processor hashes together. With 1, nothing is deferred.
    fn lanes(&self) -> usize;

    /// The length of the data so far.
    fn bytes_hashed(&self) -> u64;

    /// Appends data.
    fn update(&mut self, data: &[u8]);

    /// Appends an input to each of two to [`Self::lanes`] states. All are at the end of a block, and all inputs have the same
    /// number of whole blocks.
    fn update_many(states: &mut [&mut Self], inputs: &[&[u8]]);

    /// The digest of the data so far.
    fn finalize(&self) -> Self::Digest;
}

/// The workers for the streams of a process; clones share them.
#[derive(Clone)]
pub struct Lanes<S> {
    empty: S,
    streams: Arc<Mutex<Streams<S>>>,
}

impl<S: State> Default for Lanes<S> {
    fn default() -> Self {
        Self::new(S::default())
    }
}

impl<S: State> Lanes<S> {
    fn new(empty: S) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let streams = Arc::new(Mutex::new(Streams::new(empty.lanes(), cores)));
        Self { empty, streams }
    }

    /// Lanes whose streams divide a backlog of at most `total_bytes`, if that is less than the default. Each can still queue a piece.
    pub fn with_backlog(total_bytes: u64) -> Self {
        let lanes = Self::default();
        lanes.streams.lock().limit_backlog(total_bytes);
        lanes
    }

    /// A new stream, to be used within a Tokio runtime.
    pub fn hasher(&self) -> Hasher<S> {
        Hasher { lanes: self.clone(), inline: self.empty.clone(), id: None }
    }

    fn start_worker_if_due(&self, mut streams: MutexGuard<'_, Streams<S>>) {
        if streams.add_worker() {
            drop(streams);
            tokio::spawn(self.clone().work());
        }
    }

    async fn work(self) {
        loop {
            // The tasks that feed the streams go first, and fill the lanes.
            tokio::task::yield_now().await;
            let Some(mut batch) = self.streams.lock().take_batch() else { return };
            round::hash(&mut batch);
            let wakers = self.streams.lock().put_back(batch);
            wakers.into_iter().for_each(Waker::wake);
        }
    }

    /// Waits for a condition of a stream, which makes its backlog urgent.
    async fn until<T>(&self, id: Id, found: impl Fn(&Streams<S>) -> Option<T>) -> T {
        poll_fn(|context| {
            let mut streams = self.streams.lock();
            let found = found(&streams);
            streams.set_waker(id, found.is_none().then(|| context.waker().clone()));
            self.start_worker_if_due(streams);
            found.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Computes the digest of one stream.
pub struct Hasher<S: State> {
    lanes: Lanes<S>,
    /// The state until the stream has an id.
    inline: S,
    id: Option<Id>,
}

impl<S: State> Hasher<S> {
    /// Appends data, and waits while the backlog of the stream is full.
    pub async fn update(&mut self, data: Bytes) {
        let inline = &mut self.inline;
        let is_small = inline.bytes_hashed() + data.len() as u64 <= INLINE_BYTES_MAX;
        if self.id.is_none() && (is_small || inline.lanes() == 1) {
            return inline.update(&data);
        }
        let id = *self.id.get_or_insert_with(|| self.lanes.streams.lock().insert(inline.clone()));
        let is_short = data.len() < PIECE_BYTES_MIN;
        if let Some(mut state) =
            is_short.then(|| self.lanes.streams.lock().final_state(id)).flatten()
        {
            // Outside the lock, which all streams share.
            state.update(&data);
            return self.lanes.streams.lock().set_state(id, state);
        }
        self.lanes.streams.lock().push(id, data);
        self.lanes.until(id, |streams| streams.has_capacity(id).then_some(())).await;
    }

    /// Whether [`Self::finish`] may have to wait. The later that is called, the more other streams share the work.
    pub fn is_deferred(&self) -> bool {
        self.id.is_some()
    }

    /// The digest of all data.
    pub async fn finish(self) -> S::Digest {
        match self.id {
            Some(id) => self.lanes.until(id, |streams| streams.final_state(id)).await.finalize(),
            None => self.inline.finalize(),
        }
    }
}

impl<S: State> Drop for Hasher<S> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.lanes.streams.lock().remove(id);
        }
    }
}

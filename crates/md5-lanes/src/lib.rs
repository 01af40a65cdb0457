//! MD5 of concurrent streams, computed together in the lanes of vector instructions.
//!
//! ```text
//!  Hasher::update ─► backlog of its stream ─┐
//!  Hasher::update ─► backlog of its stream ─┼─► worker task: one piece of each, in lanes ─► Hasher::finish
//! ```
//! One stream cannot use more than a part of a core, since each step of MD5 needs the one before. So work is put off until the
//! lanes are full, every stream has a backlog, or a stream waits: for room in its backlog, or for its digest. A stream that is
//! alone is hashed at once, beside the task that feeds it.

mod kernel;
mod state;
mod streams;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::num::NonZero;
use std::sync::Arc;
use std::task::{Poll, Waker};

use bytes::Bytes;
use md5_many::Md5Many;
use parking_lot::{Mutex, MutexGuard};

use state::Implementation;
pub use state::Md5State;
use streams::{Id, Streams};

/// A stream is hashed by its own task up to this length, in bytes.
const INLINE_BYTES_MAX: u64 = 128 << 10;
/// A shorter piece is hashed by its own task if nothing waits before it, in bytes.
const PIECE_BYTES_MIN: usize = 16 << 10;

/// The workers for the streams of a process; clones share them.
#[derive(Clone)]
pub struct Lanes {
    engine: Md5Many,
    empty: Md5State,
    streams: Arc<Mutex<Streams>>,
}

impl Default for Lanes {
    fn default() -> Self {
        let engine = Md5Many::new();
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let streams = Arc::new(Mutex::new(Streams::new(engine.lanes(), cores)));
        Self { engine, empty: Md5State::default(), streams }
    }
}

impl Lanes {
    /// A new stream, to be used within a Tokio runtime.
    pub fn hasher(&self) -> Hasher {
        Hasher { lanes: self.clone(), inline: self.empty.clone(), id: None }
    }

    fn start_worker_if_due(&self, mut streams: MutexGuard<'_, Streams>) {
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
            kernel::hash(self.engine, &mut batch);
            let wakers = self.streams.lock().put_back(batch);
            wakers.into_iter().for_each(Waker::wake);
        }
    }

    /// Waits for a condition of a stream, which makes its backlog urgent.
    async fn until<T>(&self, id: Id, found: impl Fn(&Streams) -> Option<T>) -> T {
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

/// Computes the MD5 of one stream.
pub struct Hasher {
    lanes: Lanes,
    /// The state until the stream has an id.
    inline: Md5State,
    id: Option<Id>,
}

impl Hasher {
    /// Appends data, and waits while the backlog of the stream is full.
    pub async fn update(&mut self, data: Bytes) {
        let Implementation::Fast(inline) = &mut self.inline.0 else {
            return self.inline.update(&data);
        };
        if self.id.is_none() && inline.bytes_hashed() + data.len() as u64 <= INLINE_BYTES_MAX {
            return inline.update(&data);
        }
        let id = *self.id.get_or_insert_with(|| self.lanes.streams.lock().insert(*inline));
        let is_short = data.len() < PIECE_BYTES_MIN;
        if let Some(mut state) =
            is_short.then(|| self.lanes.streams.lock().final_state(id)).flatten()
        {
            // Outside the lock, which all streams share.
            state.update(&data);
            return self.lanes.streams.lock().set_state(id, state);
        }
        self.lanes.streams.lock().push(id, data);
        self.lanes.until(id, |streams| streams.has_room(id).then_some(())).await;
    }

    /// Whether [`Self::finish`] may have to wait. The later that is called, the more other streams share the work.
    pub fn is_deferred(&self) -> bool {
        self.id.is_some()
    }

    /// The digest of all data.
    pub async fn finish(self) -> [u8; 16] {
        match self.id {
            Some(id) => self.lanes.until(id, |streams| streams.final_state(id)).await.finalize(),
            None => self.inline.finalize(),
        }
    }
}

impl Drop for Hasher {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.lanes.streams.lock().remove(id);
        }
    }
}

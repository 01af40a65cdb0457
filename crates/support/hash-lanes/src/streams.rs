//! The backlogs of all streams, and when they are hashed.

use std::collections::VecDeque;
use std::task::Waker;

use bytes::Bytes;
use rustc_hash::FxHashMap;

use crate::round::Lane;

/// The backlog of one stream is full at its share of the total, within these bounds, in bytes.
const BACKLOG_BYTES_MIN: usize = 128 << 10;
pub(crate) const BACKLOG_BYTES_MAX: usize = 4 << 20;
const TOTAL_BACKLOG_BYTES_MAX: usize = 64 << 20;
/// A piece may hold on to much more memory than its length.
const BACKLOG_PIECES_MAX: usize = 64;

pub(crate) type Id = u64;

struct Stream<S> {
    /// `None` while a worker has it.
    state: Option<S>,
    backlog: VecDeque<Bytes>,
    backlog_bytes: usize,
    /// Set while its task waits.
    waker: Option<Waker>,
}

pub(crate) struct Streams<S> {
    all: FxHashMap<Id, Stream<S>>,
    /// The streams that have a backlog and no worker, oldest first.
    ready: VecDeque<Id>,
    next_id: Id,
    lanes: usize,
    workers: usize,
    workers_max: usize,
    total_backlog_bytes: usize,
}

impl<S: Clone> Streams<S> {
    pub fn new(lanes: usize, workers_max: usize) -> Self {
        let (all, ready) = Default::default();
        let total_backlog_bytes = TOTAL_BACKLOG_BYTES_MAX;
        Self { all, ready, next_id: 0, lanes, workers: 0, workers_max, total_backlog_bytes }
    }

    pub fn limit_backlog(&mut self, total_bytes: u64) {
        self.total_backlog_bytes = total_bytes.min(TOTAL_BACKLOG_BYTES_MAX as u64) as usize;
    }

    pub fn insert(&mut self, state: S) -> Id {
        self.next_id += 1;
        let backlog = VecDeque::new();
        let stream = Stream { state: Some(state), backlog, backlog_bytes: 0, waker: None };
        self.all.insert(self.next_id, stream);
        self.next_id
    }

    pub fn remove(&mut self, id: Id) {
        self.all.remove(&id);
        self.ready.retain(|ready| *ready != id);
    }

    pub fn push(&mut self, id: Id, piece: Bytes) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        if stream.state.is_some() && stream.backlog.is_empty() {
            self.ready.push_back(id);
        }
        stream.backlog_bytes += piece.len();
        stream.backlog.push_back(piece);
    }

    pub fn has_capacity(&self, id: Id) -> bool {
        let share = self.total_backlog_bytes / self.all.len().max(1);
        self.all.get(&id).is_none_or(|stream| {
            stream.backlog_bytes < share.clamp(BACKLOG_BYTES_MIN, BACKLOG_BYTES_MAX)
                && stream.backlog.len() < BACKLOG_PIECES_MAX
        })
    }

    /// The state after all data, once they are hashed.
    pub fn final_state(&self, id: Id) -> Option<S> {
        self.all.get(&id).filter(|stream| stream.backlog.is_empty())?.state.clone()
    }

    /// Replaces a [`Self::final_state`] that the stream's own task has advanced. No worker takes a stream without a backlog.
    pub fn set_state(&mut self, id: Id, state: S) {
        if let Some(stream) = self.all.get_mut(&id) {
            stream.state = Some(state);
        }
    }

    pub fn set_waker(&mut self, id: Id, waker: Option<Waker>) {
        if let Some(stream) = self.all.get_mut(&id) {
            stream.waker = waker;
        }
    }

    fn is_due(&self) -> bool {
        let is_awaited = |id| self.all.get(id).is_some_and(|stream| stream.waker.is_some());
        self.ready.len() >= self.all.len().clamp(1, self.lanes) || self.ready.iter().any(is_awaited)
    }

    /// Counts a further worker, if one is needed.
    pub fn add_worker(&mut self) -> bool {
        let wanted = self.all.len().div_ceil(self.lanes).min(self.workers_max);
        let is_needed = self.workers < wanted && self.is_due();
        self.workers += usize::from(is_needed);
        is_needed
    }

    /// The next piece of as many streams as there are lanes; `None` ends the worker.
    pub fn take_batch(&mut self) -> Option<Vec<Lane<S>>> {
        if !self.is_due() {
            self.workers -= 1;
            return None;
        }
        let ids = self.ready.drain(..self.ready.len().min(self.lanes));
        let lanes = ids.filter_map(|id| {
            let stream = self.all.get_mut(&id)?;
            let piece = stream.backlog.pop_front()?;
            stream.backlog_bytes -= piece.len();
            Some(Lane { id, state: stream.state.take()?, piece })
        });
        Some(lanes.collect())
    }

    /// Takes back the states and what is left of the pieces; returns the tasks that can go on.
    pub fn put_back(&mut self, batch: Vec<Lane<S>>) -> Vec<Waker> {
        let mut wakers = Vec::new();
        for Lane { id, state, piece } in batch {
            let Some(stream) = self.all.get_mut(&id) else { continue };
            stream.state = Some(state);
            if !piece.is_empty() {
                stream.backlog_bytes += piece.len();
                stream.backlog.push_front(piece);
            }
            self.ready.extend((!stream.backlog.is_empty()).then_some(id));
            // It stays urgent until its task has run.
            wakers.extend(stream.waker.clone());
        }
        wakers
    }
}

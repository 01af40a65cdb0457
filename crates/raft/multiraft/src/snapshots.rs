//! Decides when a group takes a Raft snapshot, and tracks the one in progress.
//!
//! If the state machine allows it (`StateMachine::snapshots_beside_apply`), the snapshot runs on
//! another thread while entries are applied, so that writes do not wait for it. Otherwise it runs
//! between two batches. At most one snapshot is in progress.

use parking_lot::{Condvar, Mutex};
use ratis_core::TermIndex;
use tokio::sync::oneshot;

use crate::state_machine::StateMachineError;

/// The result of a snapshot request: the last entry that the snapshot includes, if any.
pub(crate) type SnapshotResult = Result<Option<TermIndex>, StateMachineError>;

/// The channel that receives the result of a snapshot request.
pub(crate) type SnapshotWaiter = oneshot::Sender<SnapshotResult>;

/// A snapshot request that arrived during another snapshot, with its minimum gap in entries.
pub(crate) type Postponed = (u64, SnapshotWaiter);

/// The snapshot thresholds and snapshot state of one Raft group.
pub(crate) struct Snapshots {
    /// The number of applied entries that triggers a snapshot.
    after: Option<u64>,
    /// The bytes of applied entries that trigger a snapshot.
    after_bytes: Option<u64>,
    /// Whether snapshots run concurrently with `apply`.
    pub beside: bool,
    state: Mutex<State>,
    ended: Condvar,
}

struct State {
    /// The last entry that was applied when the latest successful snapshot began.
    last: Option<TermIndex>,
    running: bool,
    /// Set when the group closes; no further snapshot is taken.
    closed: bool,
    postponed: Vec<Postponed>,
}

/// The decision on a snapshot request.
pub(crate) enum Begin {
    /// The caller must take a snapshot, then call [`Snapshots::end`].
    Take,
    /// The previous snapshot, which ends at this entry, is recent enough.
    Known(Option<TermIndex>),
    /// The request is queued behind a running snapshot, or dropped because the group is closed.
    Later,
}

impl Snapshots {
    pub fn new(
        after: Option<u64>,
        after_bytes: Option<u64>,
        beside: bool,
        durable: Option<TermIndex>,
    ) -> Self {
        let state = State { last: durable, running: false, closed: false, postponed: Vec::new() };
        Self { after, after_bytes, beside, state: Mutex::new(state), ended: Condvar::new() }
    }

    /// If a snapshot is due, returns its minimum gap in entries. `bytes` is the size of the entries
    /// applied since the last one.
    pub fn due(&self, applied: Option<TermIndex>, bytes: u64) -> Option<u64> {
        let state = self.state.lock();
        if state.running {
            return None;
        }
        if self.after_bytes.is_some_and(|after| bytes >= after) {
            return Some(1);
        }
        self.after.filter(|after| state.since(applied) >= (*after).max(1))
    }

    /// Marks a snapshot as started if none is running and at least `gap` entries were applied since
    /// the last one.
    pub fn begin(
        &self,
        applied: Option<TermIndex>,
        gap: u64,
        waiter: &mut Option<SnapshotWaiter>,
    ) -> Begin {
        let mut state = self.state.lock();
        if state.closed {
            // Dropping the waiter fails its request.
            *waiter = None;
            return Begin::Later;
        }
        if state.running {
            state.postponed.extend(waiter.take().map(|waiter| (gap, waiter)));
            return Begin::Later;
        }
        if state.since(applied) < gap {
            return Begin::Known(state.last);
        }
        state.running = true;
        Begin::Take
    }

    /// Records the end of the running snapshot, which began when `applied` was the last applied
    /// entry. Returns the requests that arrived meanwhile.
    pub fn end(&self, applied: Option<TermIndex>, result: &SnapshotResult) -> Vec<Postponed> {
        let mut state = self.state.lock();
        if result.is_ok() {
            // Count from the applied entry, not the flushed one, so that a state machine whose
            // flushes lag is not asked again at once.
            state.last = state.last.max(applied);
        }
        state.running = false;
        self.ended.notify_all();
        std::mem::take(&mut state.postponed)
    }

    /// Records that a snapshot up to entry `at` was installed from the leader.
    pub fn reset(&self, at: TermIndex) {
        self.state.lock().last = Some(at);
    }

    /// Drops the queued snapshot requests and rejects further ones.
    pub fn close(&self) {
        let mut state = self.state.lock();
        state.closed = true;
        state.postponed.clear();
    }

    /// Blocks until no snapshot is in progress.
    pub fn await_end(&self) {
        let mut state = self.state.lock();
        while state.running {
            self.ended.wait(&mut state);
        }
    }
}

impl State {
    fn since(&self, applied: Option<TermIndex>) -> u64 {
        let next = |at: Option<TermIndex>| at.map_or(0, |at| at.index + 1);
        next(applied).saturating_sub(next(self.last))
    }
}

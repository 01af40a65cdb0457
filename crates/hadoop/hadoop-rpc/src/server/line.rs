//! Tracks the activity of server connections and signals them to drain or close.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU32, AtomicU64, Ordering::Relaxed};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use std::task::Context;
use std::time::Duration;

use super::{SWEEP_PERIOD, ServerSettings};

/// An instruction from the server to a connection's task.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub enum Signal {
    /// Continue serving calls.
    Serve = 0,
    /// Stop reading, finish the calls in progress, then close.
    Drain = 1,
    /// Close now.
    Kill = 2,
}

/// State flag: the connection is in the middle of its handshake or of a frame.
pub const UNFINISHED: u8 = 1;
/// State flag: responses are queued but not yet written.
pub const UNSENT: u8 = 2;
/// State flag: calls are in progress or waiting for permits.
pub const BUSY: u8 = 4;

/// The state that a connection's task shares with the server and its sweeper.
#[derive(Debug, Default)]
pub struct ConnectionControl {
    waker: AtomicWaker,
    signal: AtomicU8,
    state: AtomicU8,
    /// The sweeper's tick count when the connection last read or wrote a byte.
    moved: AtomicU32,
    now: Arc<AtomicU32>,
}

impl ConnectionControl {
    /// Registers the connection's task to be woken by a signal.
    pub fn register(&self, cx: &Context<'_>) {
        self.waker.register(cx.waker());
    }

    /// Returns the strongest signal sent to the connection so far.
    pub fn signal(&self) -> Signal {
        match self.signal.load(Relaxed) {
            0 => Signal::Serve,
            1 => Signal::Drain,
            _ => Signal::Kill,
        }
    }

    /// Records read or write activity, which resets the idle time.
    pub fn moved(&self) {
        self.moved.store(self.now.load(Relaxed), Relaxed);
    }

    /// Publishes the connection's [`UNFINISHED`], [`UNSENT`] and [`BUSY`] flags.
    pub fn set_state(&self, state: u8) {
        self.state.store(state, Relaxed);
    }

    fn give(&self, signal: Signal) {
        self.signal.fetch_max(signal as u8, Relaxed);
        self.waker.wake();
    }
}

/// All connections of a server.
#[derive(Default)]
pub struct OpenConnections {
    open: Mutex<HashMap<u64, Arc<ConnectionControl>>>,
    next: AtomicU64,
    now: Arc<AtomicU32>,
}

impl OpenConnections {
    /// Registers a new connection and returns its id and shared state.
    pub fn open(&self) -> (u64, Arc<ConnectionControl>) {
        let id = self.next.fetch_add(1, Relaxed);
        let control =
            Arc::new(ConnectionControl { now: self.now.clone(), ..ConnectionControl::default() });
        control.moved();
        self.open.lock().insert(id, control.clone());
        (id, control)
    }

    /// Unregisters a connection that has ended.
    pub fn close(&self, id: u64) {
        self.open.lock().remove(&id);
    }

    /// Open connections.
    pub fn count(&self) -> usize {
        self.open.lock().len()
    }

    /// Sends `signal` to every open connection.
    pub fn signal_all(&self, signal: Signal) {
        for control in self.open.lock().values() {
            control.give(signal);
        }
    }

    /// Closes stalled connections, and idle ones while the count exceeds `idle_threshold`.
    pub fn sweep(&self, settings: &ServerSettings) {
        let now = self.now.fetch_add(1, Relaxed) + 1;
        let open = self.open.lock();
        // Under a low limit on open files, idle connections would keep new ones waiting for ever.
        let many = open.len() > settings.idle_threshold.min(ozone_transport::connections_max() / 4);
        for control in open.values() {
            let idle = now.saturating_sub(control.moved.load(Relaxed));
            let past = |limit: Duration| SWEEP_PERIOD * idle > limit;
            let state = control.state.load(Relaxed);
            let end = if state & UNSENT != 0 {
                past(settings.unread_timeout)
            } else if state & BUSY != 0 {
                false
            } else if state & UNFINISHED != 0 {
                past(settings.stall_timeout)
            } else {
                many && past(settings.idle_timeout)
            };
            if end {
                control.give(Signal::Kill);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sweeper_ends_what_stalls_and_idles_only_in_a_crowd() {
        let settings = ServerSettings {
            idle_threshold: 4,
            idle_timeout: Duration::from_secs(20),
            stall_timeout: Duration::from_secs(120),
            unread_timeout: Duration::from_secs(300),
            ..Default::default()
        };
        let connections = OpenConnections::default();
        let open = |state| {
            let (_, control) = connections.open();
            control.set_state(state);
            control
        };
        let [idle, busy, stalled, unread] = [0, BUSY, UNFINISHED, UNSENT | BUSY].map(open);
        let sweep = |count| (0..count).for_each(|_| connections.sweep(&settings));
        let killed = |control: &ConnectionControl| control.signal() == Signal::Kill;
        sweep(120);
        assert!(!killed(&idle) && !killed(&stalled));
        sweep(1);
        assert!(!killed(&idle) && killed(&stalled) && !killed(&unread));
        sweep(200);
        assert!(killed(&unread) && !killed(&busy) && !killed(&idle));
        let fifth = open(0);
        sweep(20);
        assert!(killed(&idle) && !killed(&fifth) && !killed(&busy));
        sweep(1);
        assert!(killed(&fifth));
    }
}

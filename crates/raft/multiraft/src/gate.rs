//! Group commit: batches the writes of several clients, so that they share a sync, an apply and a
//! packet.
//!
//! While several clients write, a group whose loop has its own thread syncs at most once per
//! [`RaftSettings::gather_max`]: a write that arrives within that time of the last batch waits for
//! more. The wait ends early once the batch is as large as recent ones, because all clients are
//! then likely to be waiting. A single client never waits.
//!
//! Every batch costs each member a sync and two packets. So writes also wait, for a limited time,
//! while the previous batch is being replicated.
//!
//! [`RaftSettings::gather_max`]: crate::RaftSettings::gather_max

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicIsize, Ordering};
use std::thread::Thread;
use std::time::{Duration, Instant};

/// The value of `Gate::wanted` while the event loop is not waiting for writes.
const CLOSED: isize = isize::MAX;

/// Counts the writes in a group's mailbox, and wakes the parked event loop when a batch is large
/// enough.
pub(crate) struct Gate {
    /// The number of writes in the mailbox. It can be briefly negative, because writes are counted
    /// after they are sent.
    waiting: AtomicIsize,
    wanted: AtomicIsize,
    /// Set when an event other than a write has arrived.
    knocked: AtomicBool,
    thread: OnceLock<Thread>,
}

impl Default for Gate {
    fn default() -> Self {
        Self {
            waiting: AtomicIsize::new(0),
            wanted: AtomicIsize::new(CLOSED),
            knocked: AtomicBool::new(false),
            thread: OnceLock::new(),
        }
    }
}

impl Gate {
    /// Counts a write that was put into the mailbox, and wakes the loop if the batch is complete.
    pub fn arrived(&self) {
        let waiting = self.waiting.fetch_add(1, Ordering::SeqCst) + 1;
        if waiting >= self.wanted.load(Ordering::SeqCst) {
            self.wake();
        }
    }

    /// Wakes the event loop for an event that must not be delayed.
    pub fn knock(&self) {
        self.knocked.store(true, Ordering::SeqCst);
        self.wake();
    }

    fn wake(&self) {
        if self.wanted.swap(CLOSED, Ordering::SeqCst) != CLOSED
            && let Some(thread) = self.thread.get()
        {
            thread.unpark();
        }
    }

    /// Records that the event loop has taken a write out of the mailbox.
    pub fn taken(&self) {
        self.waiting.fetch_sub(1, Ordering::SeqCst);
    }

    /// Blocks until `wanted` writes are queued or `until` has passed. Returns false if another kind
    /// of event arrives first.
    fn wait(&self, wanted: usize, until: Instant) -> bool {
        let wanted = isize::try_from(wanted).unwrap_or(CLOSED - 1);
        self.thread.get_or_init(std::thread::current);
        let is_over = loop {
            self.wanted.store(wanted, Ordering::SeqCst);
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() || self.waiting.load(Ordering::SeqCst) >= wanted {
                break true;
            }
            if self.knocked.swap(false, Ordering::SeqCst) {
                break false;
            }
            std::thread::park_timeout(left);
        };
        self.wanted.store(CLOSED, Ordering::SeqCst);
        is_over
    }
}

/// Statistics of recent write batches, from which the event loop decides how long to wait for more
/// writes.
pub(crate) struct Gathering {
    gather_max: Duration,
    last: Option<Instant>,
    /// Moving average of the batch size, in eighths of a write.
    average: usize,
    /// Decaying maximum of the batch size, in eighths of a write.
    largest: usize,
}

/// The fixed-point scale of the batch statistics. Each update keeps seven eighths of the old value.
const SHARE: usize = 8;
/// The average batch size, in eighths of a write, from which several clients are assumed to be
/// writing.
const CONCURRENT_AVERAGE_MIN: usize = 11;
/// While the previous batch is pending, writes wait up to this multiple of `gather_max`.
const BEHIND: u32 = 4;

impl Gathering {
    pub fn new(gather_max: Duration) -> Self {
        Self { gather_max, last: None, average: SHARE, largest: SHARE }
    }

    /// Waits for more writes if they are likely to arrive. `is_behind` means that the last batch is
    /// not committed yet. Returns false if another event must be handled first.
    pub fn wait(&self, gate: &Gate, is_behind: bool) -> bool {
        match self.last.filter(|_| self.average >= CONCURRENT_AVERAGE_MIN) {
            None => true,
            Some(last) if is_behind => gate.wait(usize::MAX, last + self.gather_max * BEHIND),
            Some(last) => gate.wait(self.largest.div_ceil(SHARE), last + self.gather_max),
        }
    }

    /// Updates the statistics for a batch of `writes` writes that is about to be appended.
    pub fn begin(&mut self, writes: usize) {
        self.last = Some(Instant::now());
        let eighths = writes.saturating_mul(SHARE);
        self.average = (self.average * (SHARE - 1) + eighths) / SHARE;
        self.largest = eighths.max(self.largest * (SHARE - 1) / SHARE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_alone_never_waits_and_several_do() {
        let mut gathering = Gathering::new(Duration::from_secs(3600));
        for _ in 0..100 {
            gathering.begin(1);
            assert!(gathering.average < CONCURRENT_AVERAGE_MIN);
        }
        gathering.wait(&Gate::default(), true); // returns at once, or the test hangs
        for _ in 0..10 {
            gathering.begin(3);
        }
        assert!(gathering.average >= CONCURRENT_AVERAGE_MIN);
        assert_eq!(gathering.largest.div_ceil(SHARE), 3);
        for _ in 0..100 {
            gathering.begin(1);
        }
        assert!(gathering.average < CONCURRENT_AVERAGE_MIN);
    }

    #[test]
    fn the_wait_ends_when_the_company_is_complete() {
        let mut gathering = Gathering::new(Duration::from_secs(3600));
        (0..20).for_each(|_| gathering.begin(3));
        let gate = Gate::default();
        std::thread::scope(|scope| {
            scope.spawn(|| (0..3).for_each(|_| gate.arrived()));
            gathering.wait(&gate, false); // or the test hangs
        });
        assert_eq!(gate.waiting.load(Ordering::SeqCst), 3);
    }

    #[test]
    fn writes_wait_for_the_batch_before_them_and_the_answer_of_a_follower_does_not() {
        let mut gathering = Gathering::new(Duration::from_secs(3600));
        (0..20).for_each(|_| gathering.begin(3));
        let gate = Gate::default();
        (0..3).for_each(|_| gate.arrived());
        std::thread::scope(|scope| {
            scope.spawn(|| gate.knock());
            assert!(!gathering.wait(&gate, true));
        });
        assert!(gathering.wait(&gate, false));
    }
}

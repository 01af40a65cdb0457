//! The leader's replication state for one follower.

use std::collections::VecDeque;

use crate::lease::Grant;
use crate::pacing::Pacing;
use crate::rejoin::Rejoin;
use crate::slow_members::WriteLatency;
use crate::types::{Millis, after};

/// An append request with entries that is not answered yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct InFlight {
    pub(crate) call: u64,
    /// Index of the request's first entry.
    pub(crate) first: u64,
    /// One past the index of the request's last entry.
    pub(crate) end: u64,
    pub(crate) sent_at: Millis,
}

/// The last heartbeat that is not answered yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Heartbeat {
    pub(crate) call: u64,
    /// The index that follows the heartbeat's previous entry.
    pub(crate) first: Option<u64>,
    pub(crate) sent_at: Millis,
    /// How many heartbeats in a row before it were replaced while they were unanswered.
    pub(crate) overlaps: u8,
}

/// The leader's replication state for one follower.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Progress {
    /// Index of the next entry to send to the follower.
    pub(crate) next: u64,
    /// The highest index that the follower has confirmed as durable in this term.
    pub(crate) matched: Option<u64>,
    /// The commit index that the follower has reported.
    pub(crate) commit: Option<u64>,
    /// The commit index last sent to the follower.
    pub(crate) commit_sent: Option<u64>,
    /// The snapshot index that the follower has reported.
    pub(crate) snapshot: Option<u64>,
    /// False while a newly added peer is still catching up with the log.
    pub(crate) caught_up: bool,
    pub(crate) in_flight: VecDeque<InFlight>,
    pub(crate) heartbeat: Option<Heartbeat>,
    /// Whether the follower has accepted entries on the current stream, which enables pipelining.
    pub(crate) established: bool,
    /// Ticket and first index of the disk read in progress for this follower.
    pub(crate) loading: Option<(u64, u64)>,
    /// When the last snapshot notification was sent to the follower.
    pub(crate) notified_at: Option<Millis>,
    /// Whether the follower may have installed a snapshot without receiving the configuration
    /// afterwards, which keeps it from campaigning.
    pub(crate) may_lack_members: bool,
    /// When the last append request or heartbeat was sent to the follower.
    pub(crate) sent_at: Millis,
    pub(crate) last_reply: Millis,
    pub(crate) last_heartbeat: Option<Millis>,
    /// After a heartbeat was sent early, no periodic one is due before this time.
    pub(crate) heartbeat_not_before: Millis,
    pub(crate) gossiped_at: Option<Millis>,
    /// The latest call id sent to the follower; `acked_call` is the latest it answered as a
    /// follower of this leader.
    pub(crate) sent_call: u64,
    pub(crate) acked_call: u64,
    pub(crate) grant: Grant,
    /// End of the back-off after a failure; nothing is sent to the follower before this time.
    pub(crate) retry_at: Millis,
    pub(crate) slow_reported: bool,
    /// Since when the leader has been waiting for a reply from the follower.
    pub(crate) silent_since: Option<Millis>,
    /// Whether the follower's process is believed to be down.
    pub(crate) gone: bool,
    /// The follower's commit index, if its log up to there contradicts the leader's.
    pub(crate) diverged_at: Option<u64>,
    pub(crate) pacing: Pacing,
    pub(crate) rejoin: Rejoin,
    pub(crate) write_latency: WriteLatency,
}

impl Progress {
    pub(crate) fn new(next: u64, caught_up: bool, last_reply: Millis) -> Self {
        Self {
            next,
            matched: None,
            commit: None,
            commit_sent: None,
            snapshot: None,
            caught_up,
            in_flight: VecDeque::new(),
            heartbeat: None,
            established: false,
            loading: None,
            notified_at: None,
            may_lack_members: false,
            sent_at: 0,
            last_reply,
            last_heartbeat: None,
            heartbeat_not_before: 0,
            gossiped_at: None,
            sent_call: 0,
            acked_call: 0,
            grant: Grant::default(),
            retry_at: 0,
            slow_reported: false,
            silent_since: None,
            gone: false,
            diverged_at: None,
            pacing: Pacing::default(),
            rejoin: Rejoin::default(),
            write_latency: WriteLatency::default(),
        }
    }

    /// The last index that the follower is known to have; below `matched` if it has lost its log.
    pub(crate) fn held(&self) -> Option<u64> {
        self.matched.min(self.next.checked_sub(1))
    }

    /// Whether another request with entries may go out: one until the first success on a fresh
    /// stream, then as many as allowed.
    pub(crate) fn window_is_open(&self, outstanding_max: usize) -> bool {
        self.in_flight.is_empty() || (self.established && self.in_flight.len() < outstanding_max)
    }

    /// Everything in flight counts as lost: start again at the first entry that is not confirmed.
    pub(crate) fn rewind(&mut self) {
        if let Some(first) = self.in_flight.front() {
            self.next = first.first.max(after(self.matched));
        }
        self.in_flight.clear();
        self.heartbeat = None;
        self.heartbeat_not_before = 0;
        self.loading = None;
        self.notified_at = None;
        self.established = false;
        // The commit index that was sent may have been lost too.
        self.commit_sent = self.commit;
    }

    /// Records that a request was sent to the follower.
    pub(crate) fn asked(&mut self, now: Millis) {
        self.sent_at = now;
        self.silent_since.get_or_insert(now);
    }

    /// Records a reply from the follower, and restarts the wait for requests still in flight.
    /// A reply to a heartbeat does not restart that for entries: it needs no working disk.
    pub(crate) fn spoke(&mut self, now: Millis, is_heartbeat: bool) {
        self.last_reply = now;
        self.slow_reported = false;
        self.gone = false;
        let waits = !self.in_flight.is_empty() || self.heartbeat.is_some();
        self.silent_since = match self.in_flight.front() {
            Some(oldest) if is_heartbeat => self.silent_since.max(Some(oldest.sent_at)),
            _ => waits.then_some(now),
        };
    }

    /// Whether the follower is down, or has left a request unanswered for `silence_timeout`
    /// milliseconds.
    pub(crate) fn is_silent(&self, now: Millis, silence_timeout: Millis) -> bool {
        self.gone
            || self.silent_since.is_some_and(|since| now.saturating_sub(since) >= silence_timeout)
    }

    /// Removes and returns the in-flight request with this call id, if any.
    pub(crate) fn answered(&mut self, call: u64) -> Option<InFlight> {
        let at = self.in_flight.iter().position(|request| request.call == call)?;
        self.in_flight.remove(at)
    }

    /// Records that the follower has all entries up to `index`. Returns whether its match index
    /// advanced.
    pub(crate) fn confirm(&mut self, index: u64) -> bool {
        while self.in_flight.front().is_some_and(|request| request.end <= index.saturating_add(1)) {
            self.in_flight.pop_front();
        }
        let news = self.matched < Some(index);
        if news {
            self.matched = Some(index);
            self.next = self.next.max(index.saturating_add(1));
        }
        news
    }

    /// The next index to send after an INCONSISTENCY reply to a request that began at `first`.
    pub(crate) fn next_after_inconsistency(
        &self,
        first: Option<u64>,
        wanted: u64,
        log_start: u64,
        log_next: u64,
    ) -> u64 {
        let mut next = wanted.min(log_next);
        let confirmed = after(self.matched);
        // Do not go back past the match index, unless the follower rejected the entry after it and
        // so has lost its log.
        if confirmed > next && first != Some(confirmed) {
            next = confirmed;
        }
        if first == Some(next) && next > log_start {
            next -= 1;
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(progress: &mut Progress, call: u64, first: u64, end: u64) {
        progress.in_flight.push_back(InFlight { call, first, end, sent_at: 0 });
        progress.next = end;
    }

    #[test]
    fn a_fresh_stream_carries_one_request_until_its_first_reply() {
        let mut progress = Progress::new(0, true, 0);
        assert!(progress.window_is_open(8));
        sent(&mut progress, 1, 0, 4);
        assert!(!progress.window_is_open(8));
        progress.established = true;
        assert!(progress.window_is_open(8));
        assert!(!progress.window_is_open(1));
    }

    #[test]
    fn rewinding_starts_at_the_first_unconfirmed_entry() {
        let mut progress = Progress::new(0, true, 0);
        sent(&mut progress, 1, 0, 4);
        sent(&mut progress, 2, 4, 8);
        assert!(progress.confirm(3));
        progress.rewind();
        assert_eq!((progress.next, progress.in_flight.len()), (4, 0));
    }

    #[test]
    fn an_inconsistency_never_asks_for_the_same_entry_again() {
        let mut progress = Progress::new(9, true, 0);
        assert_eq!(progress.next_after_inconsistency(Some(9), 9, 0, 20), 8);
        assert_eq!(progress.next_after_inconsistency(Some(9), 3, 0, 20), 3);
        progress.confirm(5);
        assert_eq!(progress.next_after_inconsistency(Some(9), 3, 0, 20), 6);
        assert_eq!(progress.next_after_inconsistency(Some(6), 3, 0, 20), 3, "its log is lost");
        assert_eq!(progress.next_after_inconsistency(Some(6), 99, 0, 20), 20);
    }
}

//! Keeps the leadership away from a member whose disk is far slower than those of all others.
//!
//! Clients wait for everything that the leader writes and applies, but only for the log of a follower. So the leader times one entry at a
//! time on each member, from its proposal until it is durable there.

use crate::core::Core;
use crate::types::{Millis, PeerId};

/// A write is slow only if it takes this many times as long as the last one of each other member.
const SLOW_FACTOR: Millis = 10;
/// The leader hands over once it has had this many more slow writes than fast ones.
const SLOW_WRITES_MAX: u8 = 3;
/// How long slow writes count if no further write follows.
const MEMORY: Millis = 60_000;

/// What the leader knows about the latency of one member's writes.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct WriteLatency {
    /// The index of the entry that is being timed, and when it was proposed.
    timed: Option<(u64, Millis)>,
    /// The latency of the last timed entry, and when that became durable.
    last: Option<(Millis, Millis)>,
    slow_writes: u8,
}

impl WriteLatency {
    pub(crate) fn is_slow(&self, now: Millis) -> bool {
        self.slow_writes > 0 && self.last.is_some_and(|(_, at)| now.saturating_sub(at) < MEMORY)
    }

    pub(crate) fn cancel_timing(&mut self) {
        self.timed = None;
    }

    /// Ends the timing if the entry is durable, and returns when it began.
    fn take_if_durable(&mut self, durable: Option<u64>) -> Option<Millis> {
        self.timed.take_if(|(index, _)| Some(*index) <= durable).map(|(_, since)| since)
    }

    fn record(&mut self, latency: Millis, is_slow: bool, now: Millis) {
        let before = if self.is_slow(now) { self.slow_writes } else { 0 };
        self.slow_writes =
            if is_slow { (before + 1).min(SLOW_WRITES_MAX) } else { before.saturating_sub(1) };
        self.last = Some((latency, now));
    }
}

impl Core {
    /// Times a new entry on each member that has no timed one.
    pub(crate) fn time_write(&mut self, index: u64) {
        let (now, is_enabled) = (self.now, self.settings.slow_write.is_some());
        let Some(leading) = self.leading_mut().filter(|_| is_enabled) else { return };
        let peers = leading.progress.values_mut().map(|peer| &mut peer.write_latency);
        for latency in peers.chain([&mut leading.write_latency]) {
            latency.timed.get_or_insert((index, now));
        }
    }

    /// Notes that the leader's own log has become durable, and hands over if that keeps being slow.
    pub(crate) fn note_own_write(&mut self) {
        let (now, durable) = (self.now, self.durable);
        let Some(since) =
            self.leading_mut().and_then(|it| it.write_latency.take_if_durable(durable))
        else {
            return;
        };
        let is_slow = self.is_slow_write(None, now - since);
        let Some(leading) = self.leading_mut() else { return };
        leading.write_latency.record(now - since, is_slow, now);
        if leading.write_latency.slow_writes == SLOW_WRITES_MAX {
            self.transfer_off_disk();
        }
    }

    /// Notes a follower's reply. If its write was slow, the leader stops yielding to it.
    pub(crate) fn note_write_of(&mut self, id: &PeerId) {
        let now = self.now;
        let Some(peer) = self.settings.slow_write.and_then(|_| self.peer_mut(id)) else { return };
        let Some(since) = peer.write_latency.take_if_durable(peer.held()) else { return };
        let is_slow = self.is_slow_write(Some(id), now - since);
        self.peer_mut(id)
            .into_iter()
            .for_each(|it| it.write_latency.record(now - since, is_slow, now));
        if is_slow && self.leading().is_some_and(|leading| leading.transfers_to(id)) {
            self.stop_yielding();
        }
    }

    /// Judges a write of a follower, or with `None` one of the leader.
    fn is_slow_write(&self, member: Option<&PeerId>, latency: Millis) -> bool {
        let Some(leading) = self.leading() else { return false };
        let peers = leading.progress.iter().filter(|(id, _)| Some(*id) != member);
        let own = member.map(|_| &leading.write_latency);
        let mut others = peers.map(|(_, peer)| &peer.write_latency).chain(own);
        self.settings.slow_write.is_some_and(|least| latency >= least)
            && others.all(|it| it.last.is_some_and(|(theirs, _)| theirs <= latency / SLOW_FACTOR))
    }
}

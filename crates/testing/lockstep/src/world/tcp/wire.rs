//! Delivery, retransmission, keepalive and resets, with the default timers of tcp(7).
//!
//! A transmission moves the bytes and brings their acknowledgment in one step, after the latency of the link.

use std::collections::BTreeSet;

use libc::{ECONNREFUSED, ECONNRESET, EHOSTUNREACH, EPIPE, ETIMEDOUT};

use super::{BUFFER_BYTES, Network, SocketId, State};
use crate::world::MachineId;
use crate::world::clocks::{MICROSECOND, MILLISECOND, Nanos, SECOND};

const LOOPBACK_LATENCY: Nanos = 20 * MICROSECOND;
/// The first retransmission timeouts. Each further one is twice as long.
const SYN_TIMEOUT: Nanos = SECOND;
const DATA_TIMEOUT: Nanos = 200 * MILLISECOND;
const TIMEOUT_MAX: Nanos = 120 * SECOND;
/// The total timeouts that result from the defaults of `tcp_syn_retries` and `tcp_retries2`.
const CONNECT_DURATION_MAX: Nanos = 127 * SECOND;
const STALL_DURATION_MAX: Nanos = 924_600 * MILLISECOND;
/// How long ARP takes to fail: three requests, a second apart.
const ARP_DURATION_MAX: Nanos = 3 * SECOND;
/// How many transmissions a second a link's bandwidth is divided into.
const TRANSMISSIONS_PER_SECOND: u64 = 50;
/// The shortest segment in which a bit is flipped, and the bytes on each side of it that must look random.
const BULK_BYTES_MIN: usize = 1024;
const SAMPLE_BYTES: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// Packets are dropped without an error, as by a firewall or a distant router.
    Silent,
    /// Packets are dropped and ARP fails too, as for a neighbor that is switched off.
    Unreachable,
}

/// One direction between two machines.
#[derive(Clone, Copy)]
pub struct Link {
    pub loss: Option<Loss>,
    /// The mean latency of each transmission. Bytes that are sent while it is pending travel with it.
    pub latency: Nanos,
    /// An additional fixed delay of every byte, with which a test can count round trips.
    pub delay: Nanos,
    /// The bandwidth of each connection.
    pub bytes_per_second: u64,
    /// In how many of the next segments with bulk data, from or to the port, a bit is flipped.
    pub flips: (u32, u16),
}

impl Default for Link {
    fn default() -> Self {
        Self {
            loss: None,
            latency: 200 * MICROSECOND,
            delay: 0,
            bytes_per_second: 1_000_000_000,
            flips: (0, 0),
        }
    }
}

impl Link {
    fn bytes_per_transmission(&self) -> usize {
        (self.bytes_per_second / TRANSMISSIONS_PER_SECOND).max(1) as usize
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    Transmission,
    Keepalive,
}

/// What becomes of a packet of a socket.
struct Route {
    link: Link,
    /// The machine at which the packet arrives, or `None` if it is lost.
    receiver: Option<MachineId>,
    /// The socket at the other end, if that machine still has it.
    peer: Option<SocketId>,
    /// Whether the response arrives too.
    is_answered: bool,
}

impl Network {
    pub fn next_due(&self) -> Option<Nanos> {
        self.timers.first().map(|(due, ..)| *due)
    }

    pub fn fire_next_timer(&mut self) {
        let Some(&(_, id, timer)) = self.timers.first() else { return };
        self.cancel(id, timer);
        let route = self.route(id);
        match timer {
            Timer::Keepalive => self.probe(id, &route),
            Timer::Transmission if self.socket(id).state == State::Connecting => {
                self.shake_hands(id, &route)
            }
            Timer::Transmission => self.transmit(id, &route),
        }
    }

    /// Schedules a transmission unless one is pending.
    /// New data waits for a pending retransmission, so a connection stays silent for a while after its link has healed.
    pub(super) fn start_transmission(&mut self, id: SocketId) {
        if self.socket(id).timers[Timer::Transmission as usize].is_none() {
            let link = self.route(id).link;
            let socket = &self.sockets[&id];
            let bytes = socket.unsent_bytes.min(link.bytes_per_transmission()) as u64;
            let delayed = match socket.unsent.front() {
                Some((arrival, _)) => self.now.max(*arrival),
                None if socket.state == State::Connecting => self.now + 2 * link.delay,
                None => self.now + link.delay,
            };
            let duration =
                self.random.around(link.latency) + bytes * SECOND / link.bytes_per_second;
            self.arm(id, Timer::Transmission, delayed + duration);
        }
    }

    /// When bytes that are sent now can arrive.
    pub(super) fn arrival(&self, id: SocketId) -> Nanos {
        self.now + self.route(id).link.delay
    }

    /// Tells a waiting peer that the receive buffer has free space again.
    pub(super) fn announce_window(&mut self, id: SocketId) {
        if let State::Connected(peer) = self.socket(id).state
            && self.sockets.get(&peer).is_some_and(|peer| peer.awaits_window)
            && self.route(id).peer.is_some()
        {
            self.restart_transmission(peer);
        }
    }

    pub(super) fn arm_keepalive(&mut self, id: SocketId) {
        let socket = &self.sockets[&id];
        if socket.options.keepalive && matches!(socket.state, State::Connected(_)) {
            self.arm(id, Timer::Keepalive, socket.last_heard + socket.options.keepalive_idle);
        } else {
            self.cancel(id, Timer::Keepalive);
        }
    }

    pub(super) fn cancel(&mut self, id: SocketId, timer: Timer) {
        if let Some(due) = self.socket(id).timers[timer as usize].take() {
            self.timers.remove(&(due, id, timer));
        }
    }

    pub(super) fn cancel_timers(&mut self, id: SocketId) {
        self.cancel(id, Timer::Transmission);
        self.cancel(id, Timer::Keepalive);
    }

    fn arm(&mut self, id: SocketId, timer: Timer, due: Nanos) {
        self.cancel(id, timer);
        self.socket(id).timers[timer as usize] = Some(due);
        self.timers.insert((due, id, timer));
    }

    fn restart_transmission(&mut self, id: SocketId) {
        let socket = self.socket(id);
        (socket.stall, socket.awaits_window) = (None, false);
        self.cancel(id, Timer::Transmission);
        self.start_transmission(id);
    }

    fn link(&self, sender: MachineId, receiver: MachineId) -> Link {
        if sender == receiver {
            return Link { latency: LOOPBACK_LATENCY, ..Link::default() };
        }
        self.links.get(&(sender, receiver)).copied().unwrap_or_default()
    }

    fn route(&self, id: SocketId) -> Route {
        let socket = &self.sockets[&id];
        let sender = socket.machine;
        // A socket sends nothing once its machine has another address.
        let has_source = self.owner(sender, *self.local_address(id).ip()) == Some(sender);
        let owner =
            socket.remote.filter(|_| has_source).and_then(|to| self.owner(sender, *to.ip()));
        let nowhere = Link { loss: Some(Loss::Unreachable), ..Link::default() };
        let link = owner.map_or(nowhere, |owner| self.link(sender, owner));
        let receiver = owner.filter(|_| link.loss.is_none());
        let is_there = |peer| {
            self.sockets.get(&peer).is_some_and(|peer| {
                Some(peer.machine) == receiver && peer.state == State::Connected(id)
            })
        };
        let peer = match socket.state {
            State::Connected(peer) if is_there(peer) => Some(peer),
            _ => None,
        };
        let is_answered =
            receiver.is_some_and(|receiver| self.link(receiver, sender).loss.is_none());
        Route { link, receiver, peer, is_answered }
    }

    fn shake_hands(&mut self, id: SocketId, route: &Route) {
        let (local, remote) = (self.socket(id).local, self.socket(id).remote);
        let (Some(machine), Some(address), true) = (route.receiver, remote, route.is_answered)
        else {
            let user_timeout = self.socket(id).options.user_timeout.unwrap_or(Nanos::MAX);
            let (limit, error) = match route.link.loss {
                Some(Loss::Unreachable) if user_timeout > ARP_DURATION_MAX => {
                    (ARP_DURATION_MAX, EHOSTUNREACH)
                }
                _ => (user_timeout.min(CONNECT_DURATION_MAX), ETIMEDOUT),
            };
            return self.back_off(id, SYN_TIMEOUT, limit, error);
        };
        let listener = self
            .bound_to(machine, address.port(), *address.ip())
            .find(|id| self.sockets[id].state == State::Listening);
        let Some(listener) = listener else {
            return self.fail(id, ECONNREFUSED);
        };
        let (accepted, options) = (self.create(machine), self.socket(listener).options);
        let socket = self.socket(accepted);
        (socket.local, socket.remote, socket.options) = (remote, local, options);
        for (end, other) in [(id, accepted), (accepted, id)] {
            let socket = self.socket(end);
            (socket.state, socket.stall) = (State::Connected(other), None);
            self.hear(end);
            self.arm_keepalive(end);
        }
        self.socket(listener).unaccepted.push_back(accepted);
        self.changed.extend([id, listener]);
    }

    fn transmit(&mut self, id: SocketId, route: &Route) {
        let socket = &self.sockets[&id];
        let user_timeout = socket.options.user_timeout;
        let is_reset = socket.is_orphan && socket.options.resets_on_close;
        // Without acknowledgments, a retransmission repeats what has already arrived.
        let carries_data = route.is_answered || socket.stall.is_none();
        let receiver = route.peer.filter(|_| carries_data);
        let delivered = receiver.map_or(0, |peer| self.deliver(id, peer, &route.link, !is_reset));
        if is_reset {
            route.peer.into_iter().for_each(|peer| self.reset(peer));
            return self.remove(id);
        }
        if !route.is_answered {
            return self.back_off(
                id,
                DATA_TIMEOUT,
                user_timeout.unwrap_or(STALL_DURATION_MAX),
                ETIMEDOUT,
            );
        }
        let socket = &self.sockets[&id];
        // A peer that has closed its end still acknowledges this socket's FIN.
        let is_orderly_end = socket.is_read_shut && socket.unsent_bytes == 0;
        if route.peer.is_none() && !is_orderly_end {
            return self.reset(id);
        }
        self.hear(id);
        let socket = self.socket(id);
        if socket.unsent_bytes == 0 {
            (socket.stall, socket.awaits_window) = (None, false);
            if socket.is_orphan {
                self.remove(id);
            }
        } else if delivered > 0 {
            self.restart_transmission(id);
        } else {
            socket.awaits_window = true;
            self.back_off(id, DATA_TIMEOUT, user_timeout.unwrap_or(Nanos::MAX), ETIMEDOUT);
        }
    }

    /// Corrupts a segment if its link is to, as a faulty device does behind TCP's checksum. Only bytes that look random count as bulk data.
    fn flip_bit(&mut self, id: SocketId, peer: SocketId, segment: &mut [u8]) {
        let (sender, receiver) = (&self.sockets[&id], &self.sockets[&peer]);
        let Some(Link { flips: (count @ 1.., port), .. }) =
            self.links.get_mut(&(sender.machine, receiver.machine))
        else {
            return;
        };
        if segment.len() < BULK_BYTES_MIN
            || ![sender, receiver].iter().any(|it| it.local.is_some_and(|at| at.port() == *port))
        {
            return;
        }
        let at =
            SAMPLE_BYTES + self.random.below((segment.len() - 2 * SAMPLE_BYTES) as u64) as usize;
        let is_random =
            |sample: &[u8]| sample.iter().collect::<BTreeSet<_>>().len() > SAMPLE_BYTES * 3 / 4;
        if is_random(&segment[at - SAMPLE_BYTES..at]) && is_random(&segment[at..][..SAMPLE_BYTES]) {
            segment[at] ^= 1 << self.random.below(8);
            *count -= 1;
        }
    }

    /// Moves bytes from a socket's send buffer to its peer, and returns their number.
    fn deliver(&mut self, id: SocketId, peer: SocketId, link: &Link, may_end: bool) -> usize {
        let room = link.bytes_per_transmission().min(BUFFER_BYTES - self.socket(peer).unread.len());
        let (mut delivered, now) = (0, self.now);
        while delivered < room
            && let Some((arrival, mut segment)) =
                self.socket(id).unsent.pop_front_if(|(arrival, _)| *arrival <= now)
        {
            if segment.len() > room - delivered {
                self.socket(id).unsent.push_front((arrival, segment.split_off(room - delivered)));
            }
            delivered += segment.len();
            self.flip_bit(id, peer, &mut segment);
            self.socket(peer).unread.extend(&segment);
        }
        let socket = self.socket(id);
        let was_full = socket.unsent_bytes == BUFFER_BYTES;
        socket.unsent_bytes -= delivered;
        let has_ended = may_end && socket.is_write_shut && socket.unsent_bytes == 0;
        let receiver = self.socket(peer);
        receiver.is_read_shut |= has_ended;
        receiver.options.resets_on_close |= receiver.is_orphan && delivered > 0;
        self.hear(peer);
        self.changed.extend((was_full && delivered > 0).then_some(id));
        self.changed.extend((has_ended || delivered > 0).then_some(peer));
        delivered
    }

    fn back_off(&mut self, id: SocketId, first_timeout: Nanos, duration_max: Nanos, error: i32) {
        let now = self.now;
        let (since, attempts) = self.socket(id).stall.get_or_insert((now, 0));
        let end = since.saturating_add(duration_max);
        if now >= end {
            return self.fail(id, error);
        }
        let timeout = first_timeout.saturating_mul(2u64.saturating_pow(*attempts)).min(TIMEOUT_MAX);
        *attempts += 1;
        self.arm(id, Timer::Transmission, end.min(now + timeout));
    }

    fn probe(&mut self, id: SocketId, route: &Route) {
        let now = self.now;
        let socket = self.socket(id);
        let (options, silence) = (socket.options, now - socket.last_heard);
        if socket.stall.is_some() {
            return self.arm(id, Timer::Keepalive, now + options.keepalive_idle);
        }
        if silence < options.keepalive_idle {
            return self.arm_keepalive(id);
        }
        let has_expired = match options.user_timeout {
            Some(timeout) => socket.failed_probes > 0 && silence >= timeout,
            None => socket.failed_probes >= options.keepalive_probes,
        };
        if has_expired {
            self.fail(id, ETIMEDOUT);
        } else if !route.is_answered {
            socket.failed_probes += 1;
            self.arm(id, Timer::Keepalive, now + options.keepalive_interval);
        } else if route.peer.is_none() {
            self.reset(id);
        } else {
            self.hear(id);
            self.arm_keepalive(id);
        }
    }

    fn hear(&mut self, id: SocketId) {
        let now = self.now;
        let socket = self.socket(id);
        (socket.last_heard, socket.failed_probes) = (now, 0);
    }

    fn reset(&mut self, id: SocketId) {
        let error = if self.socket(id).is_read_shut { EPIPE } else { ECONNRESET };
        self.fail(id, error);
    }
}

//! TCP over IPv4 as programs see it. `wire` has what the kernels do in the background.

mod wire;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::Range;

use libc::{
    EADDRINUSE, EADDRNOTAVAIL, EAGAIN, EALREADY, EINPROGRESS, EINVAL, EISCONN, ENETUNREACH,
    ENOTCONN, EPIPE,
};
use libc::{EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP};
use wire::Timer;
pub use wire::{Link, Loss};

use super::clocks::{Nanos, SECOND};
use super::random::{Digest, Random};
use super::{Errno, MachineId};

/// The id of a virtual socket. Ids are never reused.
pub type SocketId = u64;

/// The size of each send buffer and each receive buffer.
const BUFFER_BYTES: usize = 1 << 20;
const EPHEMERAL_PORTS: Range<u16> = 32768..61000;
const UNBOUND: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);

/// The options of tcp(7) and socket(7) that decide when a connection or a `bind` fails.
#[derive(Clone, Copy)]
pub struct Options {
    pub keepalive: bool,
    pub keepalive_idle: Nanos,
    pub keepalive_interval: Nanos,
    pub keepalive_probes: u64,
    pub user_timeout: Option<Nanos>,
    pub resets_on_close: bool,
    pub reuses_address: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            keepalive: false,
            keepalive_idle: 7200 * SECOND,
            keepalive_interval: 75 * SECOND,
            keepalive_probes: 9,
            user_timeout: None,
            resets_on_close: false,
            reuses_address: false,
        }
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    New,
    Listening,
    Connecting,
    Connected(SocketId),
    Failed,
}

#[derive(Default)]
struct Socket {
    machine: MachineId,
    local: Option<SocketAddrV4>,
    remote: Option<SocketAddrV4>,
    state: State,
    options: Options,
    /// The pending error, which is reported only once.
    error: Option<Errno>,
    unaccepted: VecDeque<SocketId>,
    /// The segments in the send buffer, each with the earliest time of its arrival.
    unsent: VecDeque<(Nanos, Vec<u8>)>,
    unsent_bytes: usize,
    unread: VecDeque<u8>,
    is_write_shut: bool,
    is_read_shut: bool,
    /// Whether the program has closed the socket, while the kernel still sends the remaining bytes.
    is_orphan: bool,
    /// Since when, and how many times, a transmission has made no progress.
    stall: Option<(Nanos, u32)>,
    /// Whether the socket has more to send than the peer's receive buffer has free space for.
    awaits_window: bool,
    last_heard: Nanos,
    failed_probes: u64,
    /// When each kind of [`Timer`] is due.
    timers: [Option<Nanos>; 2],
}

pub struct Network {
    pub now: Nanos,
    /// Sockets whose readiness may have changed.
    pub changed: Vec<SocketId>,
    pub addresses: BTreeMap<MachineId, Ipv4Addr>,
    /// The links by sender and receiver. A missing link is healthy.
    pub links: BTreeMap<(MachineId, MachineId), Link>,
    /// A digest of every byte that was sent.
    pub digest: Digest,
    sockets: BTreeMap<SocketId, Box<Socket>>,
    bound: BTreeMap<(MachineId, u16, SocketId), Ipv4Addr>,
    timers: BTreeSet<(Nanos, SocketId, Timer)>,
    last_id: SocketId,
    random: Random,
}

impl Network {
    /// Describes each connection with bytes that have not arrived, or that its program has not read.
    pub fn backlogs(&self) -> impl Iterator<Item = String> {
        self.sockets.values().filter_map(|socket| {
            let (local, remote) = (socket.local?, socket.remote?);
            let (unsent, unread) = (socket.unsent_bytes, socket.unread.len());
            let timeouts = socket.stall.map_or(0, |(_, attempts)| attempts);
            let describe = || {
                format!(
                    "{local} to {remote}: {unsent} unsent, {unread} unread, {timeouts} timeouts"
                )
            };
            (unsent + unread > 0 || timeouts > 0).then(describe)
        })
    }

    pub fn new(random: Random) -> Self {
        Self {
            now: 0,
            changed: Vec::new(),
            addresses: BTreeMap::new(),
            links: BTreeMap::new(),
            digest: Digest::default(),
            sockets: BTreeMap::new(),
            bound: BTreeMap::new(),
            timers: BTreeSet::new(),
            last_id: 0,
            random,
        }
    }

    pub fn create(&mut self, machine: MachineId) -> SocketId {
        self.last_id += 1;
        self.sockets.insert(self.last_id, Box::new(Socket { machine, ..Socket::default() }));
        self.last_id
    }

    pub fn bind(&mut self, id: SocketId, mut address: SocketAddrV4) -> Result<(), Errno> {
        let (machine, ip) = (self.sockets[&id].machine, *address.ip());
        if self.sockets[&id].local.is_some() {
            return Err(EINVAL);
        }
        if !ip.is_unspecified() && self.owner(machine, ip) != Some(machine) {
            return Err(EADDRNOTAVAIL);
        }
        let port = if address.port() == 0 {
            let first =
                EPHEMERAL_PORTS.start + self.random.below(EPHEMERAL_PORTS.len() as u64) as u16;
            (first..EPHEMERAL_PORTS.end)
                .chain(EPHEMERAL_PORTS)
                .find(|port| self.bound_to(machine, *port, ip).next().is_none())
        } else {
            Some(address.port()).filter(|port| self.may_share(id, *port, ip))
        };
        address.set_port(port.ok_or(EADDRINUSE)?);
        self.bound.insert((machine, address.port(), id), ip);
        self.socket(id).local = Some(address);
        Ok(())
    }

    fn bound_to(
        &self,
        machine: MachineId,
        port: u16,
        ip: Ipv4Addr,
    ) -> impl Iterator<Item = SocketId> {
        let on_port = self.bound.range((machine, port, 0)..=(machine, port, SocketId::MAX));
        on_port
            .filter(move |(_, used)| **used == ip || used.is_unspecified() || ip.is_unspecified())
            .map(|((.., id), _)| *id)
    }

    /// Whether a socket may use an address. Sockets with `SO_REUSEADDR` share an address until one of them listens.
    fn may_share(&self, id: SocketId, port: u16, ip: Ipv4Addr) -> bool {
        let socket = &self.sockets[&id];
        self.bound_to(socket.machine, port, ip).filter(|other| *other != id).all(|other| {
            let other = &self.sockets[&other];
            socket.options.reuses_address
                && other.options.reuses_address
                && other.state != State::Listening
        })
    }

    pub fn listen(&mut self, id: SocketId) -> Result<(), Errno> {
        if !matches!(self.socket(id).state, State::New | State::Listening) {
            return Err(EINVAL);
        }
        if self.socket(id).local.is_none() {
            self.bind(id, UNBOUND)?;
        }
        let local = self.local_address(id);
        if !self.may_share(id, local.port(), *local.ip()) {
            return Err(EADDRINUSE);
        }
        self.socket(id).state = State::Listening;
        Ok(())
    }

    pub fn accept(&mut self, id: SocketId) -> Result<(SocketId, SocketAddrV4), Errno> {
        if self.socket(id).state != State::Listening {
            return Err(EINVAL);
        }
        let accepted = self.socket(id).unaccepted.pop_front().ok_or(EAGAIN)?;
        Ok((accepted, self.socket(accepted).remote.unwrap_or(UNBOUND)))
    }

    /// Starts or polls a connection. Returns the error of a non-blocking `connect`, which is `EISCONN` once the connection is established.
    pub fn connect(&mut self, id: SocketId, mut remote: SocketAddrV4) -> Errno {
        match self.socket(id).state {
            State::New => {}
            State::Connecting => return EALREADY,
            State::Connected(_) | State::Listening => return EISCONN,
            State::Failed => return self.take_error(id).unwrap_or(libc::ECONNABORTED),
        }
        if remote.ip().is_unspecified() {
            remote.set_ip(Ipv4Addr::LOCALHOST);
        }
        let own = self.addresses.get(&self.sockets[&id].machine).copied();
        let Some(source) = remote.ip().is_loopback().then_some(Ipv4Addr::LOCALHOST).or(own) else {
            return ENETUNREACH;
        };
        if self.socket(id).local.is_none() && self.bind(id, UNBOUND).is_err() {
            return EADDRNOTAVAIL;
        }
        let socket = self.socket(id);
        if let Some(local) = socket.local.as_mut().filter(|local| local.ip().is_unspecified()) {
            local.set_ip(source);
        }
        (socket.remote, socket.state) = (Some(remote), State::Connecting);
        self.start_transmission(id);
        EINPROGRESS
    }

    /// Takes as much of the parts as the send buffer has free space for.
    pub fn send(&mut self, id: SocketId, parts: &[&[u8]]) -> Result<usize, Errno> {
        let socket = self.socket(id);
        match socket.state {
            State::Connected(_) if !socket.is_write_shut => {}
            State::Connecting => return Err(EAGAIN),
            _ => return Err(socket.error.take().unwrap_or(EPIPE)),
        }
        let room = BUFFER_BYTES - socket.unsent_bytes;
        if room == 0 {
            return Err(EAGAIN);
        }
        let length = room.min(parts.iter().map(|part| part.len()).sum());
        let mut segment = Vec::with_capacity(length);
        for part in parts {
            segment.extend(&part[..part.len().min(length - segment.len())]);
        }
        socket.unsent_bytes += length;
        self.digest.add_bytes(&segment);
        let arrival = self.arrival(id);
        self.socket(id).unsent.push_back((arrival, segment));
        self.start_transmission(id);
        Ok(length)
    }

    pub fn peek(&mut self, id: SocketId, buffer: &mut [u8]) -> Result<usize, Errno> {
        let socket = self.socket(id);
        if socket.unread.is_empty() && !socket.is_read_shut && !buffer.is_empty() {
            return match socket.state {
                State::Connecting | State::Connected(_) => Err(EAGAIN),
                State::New | State::Listening => Err(ENOTCONN),
                State::Failed => socket.error.take().map_or(Ok(0), Err),
            };
        }
        let mut length = 0;
        for part in <[_; 2]>::from(socket.unread.as_slices()) {
            let count = part.len().min(buffer.len() - length);
            buffer[length..][..count].copy_from_slice(&part[..count]);
            length += count;
        }
        Ok(length)
    }

    pub fn receive(&mut self, id: SocketId, buffer: &mut [u8]) -> Result<usize, Errno> {
        let length = self.peek(id, buffer)?;
        self.socket(id).unread.drain(..length);
        self.announce_window(id);
        Ok(length)
    }

    pub fn shutdown(&mut self, id: SocketId, reads: bool, writes: bool) -> Result<(), Errno> {
        let socket = self.socket(id);
        match socket.state {
            State::New | State::Failed => return Err(ENOTCONN),
            State::Listening | State::Connecting => self.fail(id, libc::ECONNRESET),
            State::Connected(_) => {
                socket.is_read_shut |= reads;
                if writes && !std::mem::replace(&mut socket.is_write_shut, true) {
                    self.start_transmission(id);
                }
                self.changed.push(id);
            }
        }
        Ok(())
    }

    pub fn close(&mut self, id: SocketId) {
        for unaccepted in std::mem::take(&mut self.socket(id).unaccepted) {
            self.socket(unaccepted).options.resets_on_close = true;
            self.close(unaccepted);
        }
        let socket = self.socket(id);
        if !matches!(socket.state, State::Connected(_)) {
            return self.remove(id);
        }
        socket.options.resets_on_close |= !socket.unread.is_empty();
        (socket.is_orphan, socket.is_write_shut) = (true, true);
        if socket.options.resets_on_close {
            self.cancel(id, Timer::Transmission);
        }
        self.start_transmission(id);
    }

    /// Drops all connections of a machine, without sending any reset.
    pub fn cut_power(&mut self, machine: MachineId) {
        let on_machine = self.sockets.iter().filter(|(_, socket)| socket.machine == machine);
        for id in on_machine.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.fail(id, libc::ECONNABORTED);
        }
    }

    pub fn configure(&mut self, id: SocketId, change: impl FnOnce(&mut Options)) {
        change(&mut self.socket(id).options);
        self.arm_keepalive(id);
    }

    pub fn take_error(&mut self, id: SocketId) -> Option<Errno> {
        self.socket(id).error.take()
    }

    pub fn local_address(&self, id: SocketId) -> SocketAddrV4 {
        self.sockets[&id].local.unwrap_or(UNBOUND)
    }

    pub fn remote_address(&self, id: SocketId) -> Result<SocketAddrV4, Errno> {
        let socket = &self.sockets[&id];
        socket.remote.filter(|_| matches!(socket.state, State::Connected(_))).ok_or(ENOTCONN)
    }

    pub fn unread_bytes(&self, id: SocketId) -> usize {
        self.sockets[&id].unread.len()
    }

    pub fn is_open(&self, id: SocketId) -> bool {
        self.sockets.get(&id).is_some_and(|socket| !socket.is_orphan)
    }

    /// Returns a socket's epoll events, which have the same values as those of `poll`.
    pub fn readiness(&self, id: SocketId) -> i32 {
        let socket = &self.sockets[&id];
        let when = |holds: bool, events: i32| if holds { events } else { 0 };
        match socket.state {
            State::New => EPOLLOUT | EPOLLHUP,
            State::Listening => when(!socket.unaccepted.is_empty(), EPOLLIN),
            State::Connecting => 0,
            State::Connected(_) => {
                when(!socket.unread.is_empty(), EPOLLIN)
                    | when(socket.unsent_bytes < BUFFER_BYTES || socket.is_write_shut, EPOLLOUT)
                    | when(socket.is_read_shut, EPOLLIN | EPOLLRDHUP)
                    | when(socket.is_read_shut && socket.is_write_shut, EPOLLHUP)
            }
            State::Failed => {
                EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLHUP | when(socket.error.is_some(), EPOLLERR)
            }
        }
    }

    fn socket(&mut self, id: SocketId) -> &mut Socket {
        self.sockets.get_mut(&id).expect("a socket outlives its descriptors and timers")
    }

    /// The machine that gets what `sender` sends to `ip`.
    fn owner(&self, sender: MachineId, ip: Ipv4Addr) -> Option<MachineId> {
        if ip.is_loopback() || self.addresses.get(&sender) == Some(&ip) {
            return Some(sender);
        }
        self.addresses.iter().rfind(|(_, own)| **own == ip).map(|(machine, _)| *machine)
    }

    fn fail(&mut self, id: SocketId, error: Errno) {
        let socket = self.socket(id);
        if socket.is_orphan {
            return self.remove(id);
        }
        (socket.state, socket.error) = (State::Failed, Some(error));
        self.cancel_timers(id);
        self.changed.push(id);
    }

    fn remove(&mut self, id: SocketId) {
        self.cancel_timers(id);
        let (machine, local) = (self.socket(id).machine, self.local_address(id));
        self.bound.remove(&(machine, local.port(), id));
        self.sockets.remove(&id);
    }
}

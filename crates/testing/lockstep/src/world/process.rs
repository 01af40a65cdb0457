//! What the library knows of a process.

use std::collections::BTreeMap;
use std::os::fd::RawFd;

use super::{disk::FileId, epoll::EpollId, random::Random, scheduler::Channel, tcp::SocketId};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Descriptor {
    /// A virtual TCP socket. The kernel has an unconnected socket in its place, which keeps the flags and options.
    Socket(SocketId),
    Epoll(EpollId),
    /// A pipe, an eventfd or another socket, which the kernel implements and on which a call can block.
    Stream(Channel),
    File(FileId),
    Directory(FileId),
    RandomDevice,
    Other,
}

/// What a breakpoint counts.
#[derive(PartialEq, Eq)]
pub enum Event {
    /// The process is about to send on a TCP connection.
    Send,
    /// The process is about to sync a file or directory.
    Sync,
    /// The process has written this text to its standard output or error.
    Output(String),
}

/// Stops a process at an event, so that a fault can be aimed there.
pub struct Breakpoint {
    pub event: Event,
    pub events_left: u64,
}

pub struct Process {
    /// A descriptor that is missing here is classified at its first use.
    pub descriptors: BTreeMap<RawFd, Descriptor>,
    pub random: Random,
    pub breakpoint: Option<Breakpoint>,
    pub parent: super::Pid,
}

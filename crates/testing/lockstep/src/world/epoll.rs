//! The part of an epoll instance that watches TCP sockets. The kernel watches all other descriptors.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::RawFd;

use libc::{EPOLLERR, EPOLLET, EPOLLHUP, EPOLLONESHOT, epoll_event};

use super::scheduler::Channel;
use super::tcp::{Network, SocketId};

pub type EpollId = u64;

#[derive(Default)]
pub struct Epoll {
    /// For each descriptor that the kernel watches, the channel on which its events are announced.
    pub channels: BTreeMap<RawFd, Channel>,
    pub interests: BTreeMap<SocketId, epoll_event>,
    /// Sockets that may be ready.
    pub candidates: BTreeSet<SocketId>,
}

impl Epoll {
    pub fn take_events(&mut self, network: &Network, count_max: usize) -> Vec<epoll_event> {
        let mut found = Vec::new();
        self.candidates.retain(|socket| {
            let Some(interest) = self.interests.get_mut(socket) else { return false };
            if found.len() == count_max {
                return true;
            }
            let wanted = interest.events.cast_signed();
            let events = network.readiness(*socket) & (wanted | EPOLLERR | EPOLLHUP);
            if events == 0 || wanted == EPOLLONESHOT {
                return false;
            }
            found.push(epoll_event { events: events.cast_unsigned(), ..*interest });
            if wanted & EPOLLONESHOT != 0 {
                interest.events = EPOLLONESHOT.cast_unsigned();
            }
            wanted & EPOLLET == 0
        });
        found
    }
}

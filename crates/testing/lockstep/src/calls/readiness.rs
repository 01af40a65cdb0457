//! `epoll`, `poll` and `select`. Each asks the network and the kernel without waiting, and then waits in virtual time.

use std::os::fd::RawFd;

use libc::{
    EPOLL_CTL_ADD, EPOLL_CTL_DEL, POLLERR, POLLHUP, POLLIN, POLLOUT, POLLPRI, epoll_event, pollfd,
};

use super::descriptors::classify;
use super::time;
use crate::trap::call::{Call, Outcome};
use crate::trap::kernel;
use crate::trap::shared::world;
use crate::turn::{self, Deadline};
use crate::world::Errno;
use crate::world::clocks::MILLISECOND;
use crate::world::epoll::{Epoll, EpollId};
use crate::world::process::Descriptor;
use crate::world::scheduler::Channel;

/// For each set of `select`: the `poll` events that it requests, and those that make a descriptor ready.
const SELECT_SETS: [(i16, i16); 3] =
    [(POLLIN, POLLIN | POLLHUP | POLLERR), (POLLOUT, POLLOUT | POLLERR), (POLLPRI, POLLPRI)];

fn after_milliseconds(timeout: i32) -> Deadline {
    u64::try_from(timeout).map_or(Deadline::NEVER, |timeout| Deadline::after(timeout * MILLISECOND))
}

/// Waits until a descriptor is ready or the deadline passes. `count_ready` returns how many are ready, and adds the channels on which that can change.
fn until_ready(
    call: &Call,
    deadline: Deadline,
    mut count_ready: impl FnMut(&mut Vec<Channel>) -> Outcome,
) -> Outcome {
    loop {
        let mut channels = Vec::new();
        if let count @ 1.. = count_ready(&mut channels)? {
            return Ok(count);
        }
        match turn::wait(call, &channels, deadline) {
            Err(libc::ETIMEDOUT) => return Ok(0),
            result => result?,
        }
    }
}

fn epoll_of(call: &Call) -> Result<EpollId, Errno> {
    match classify(call, call.fd())? {
        Descriptor::Epoll(id) => Ok(id),
        _ => Err(libc::EINVAL),
    }
}

pub fn create_epoll(call: &Call) -> Outcome {
    let fd = call.forward()?;
    let mut world = world();
    let id = world.new_id();
    world.epolls.insert(id, Epoll::default());
    world.open(fd as RawFd, Descriptor::Epoll(id));
    Ok(fd)
}

pub fn control_epoll(call: &Call) -> Outcome {
    let (id, operation, fd) = (epoll_of(call)?, call.int(1), call.int(2));
    let descriptor = classify(call, fd)?;
    let world = &mut *world();
    let epoll = world.epolls.get_mut(&id).ok_or(libc::EBADF)?;
    let may_be_ready = match descriptor {
        Descriptor::Socket(socket) => match (operation, epoll.interests.contains_key(&socket)) {
            (EPOLL_CTL_ADD, true) => return Err(libc::EEXIST),
            (EPOLL_CTL_DEL, true) => {
                epoll.interests.remove(&socket);
                world.watchers.remove(&(socket, id));
                false
            }
            (EPOLL_CTL_ADD, false) | (_, true) => {
                epoll.interests.insert(socket, call.pointer(3).read()?);
                epoll.candidates.insert(socket);
                world.watchers.insert((socket, id));
                world.network.readiness(socket) != 0
            }
            _ => return Err(libc::ENOENT),
        },
        Descriptor::Stream(channel) => {
            call.forward()?;
            if operation == EPOLL_CTL_DEL {
                epoll.channels.remove(&fd);
            } else {
                epoll.channels.insert(fd, channel);
            }
            true
        }
        Descriptor::Epoll(_) => panic!("nested epoll instances are not implemented"),
        _ => return call.forward(),
    };
    if may_be_ready {
        world.scheduler.wake_all(Channel::Epoll(id));
    }
    Ok(0)
}

pub fn wait_for_epoll(call: &Call) -> Outcome {
    let id = epoll_of(call)?;
    until_ready(call, after_milliseconds(call.int(3)), |channels| {
        let from_kernel = call.forward_with(3, 0)?;
        let world = &mut *world();
        let epoll = world.epolls.get_mut(&id).ok_or(libc::EBADF)?;
        let events = epoll.take_events(&world.network, call.int(2) as usize - from_kernel);
        call.pointer(1).element::<epoll_event>(from_kernel).write_array(&events);
        channels.extend(epoll.channels.values().chain([&Channel::Epoll(id)]));
        Ok(from_kernel + events.len())
    })
}

fn poll_entries(call: &Call, entries: &mut [pollfd], deadline: Deadline) -> Outcome {
    until_ready(call, deadline, |channels| {
        kernel::poll(entries, 0)?;
        for entry in entries.iter_mut() {
            match classify(call, entry.fd) {
                Ok(Descriptor::Socket(socket)) => {
                    entry.revents = world().network.readiness(socket) as i16
                        & (entry.events | POLLERR | POLLHUP);
                    channels.push(Channel::Socket(socket));
                }
                Ok(Descriptor::Stream(channel)) => channels.push(channel),
                _ => {}
            }
        }
        Ok(entries.iter().filter(|entry| entry.revents != 0).count())
    })
}

pub fn poll(call: &Call) -> Outcome {
    let deadline = if call.number() == libc::SYS_poll {
        after_milliseconds(call.int(2))
    } else {
        time::timeout(call.pointer(2))
    };
    let mut entries = call.pointer(0).read_array(call.int(1) as usize)?;
    poll_entries(call, &mut entries, deadline).inspect(|_| call.pointer(0).write_array(&entries))
}

pub fn select(call: &Call) -> Outcome {
    let deadline = match call.number() {
        libc::SYS_select => {
            call.pointer(4).read().map(time::from_timeval).map_or(Deadline::NEVER, Deadline::after)
        }
        _ => time::timeout(call.pointer(4)),
    };
    let count = usize::try_from(call.int(0)).map_err(|_| libc::EINVAL)?;
    let mut sets = [1, 2, 3].map(|index| call.pointer(index).bytes_mut(count.div_ceil(8)));
    let mut entries = Vec::new();
    for (set, (events, _)) in sets.iter().zip(SELECT_SETS) {
        let members =
            (0..count).filter(|fd| set.get(fd / 8).is_some_and(|byte| byte & (1 << (fd % 8)) != 0));
        entries.extend(members.map(|fd| pollfd { fd: fd as RawFd, events, revents: 0 }));
    }
    poll_entries(call, &mut entries, deadline)?;
    let mut ready = 0;
    for (set, (events, ready_events)) in sets.iter_mut().zip(SELECT_SETS) {
        set.fill(0);
        for entry in entries
            .iter()
            .filter(|entry| entry.events == events && entry.revents & ready_events != 0)
        {
            set[entry.fd as usize / 8] |= 1 << (entry.fd % 8);
            ready += 1;
        }
    }
    Ok(ready)
}

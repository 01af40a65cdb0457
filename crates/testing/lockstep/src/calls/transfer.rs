//! Reads and writes, on any kind of descriptor.

use std::io::Write;

use libc::*;

use super::descriptors::classify;
use super::{breakpoints, errno, files, machine, time};
use crate::trap::call::{Call, Outcome};
use crate::trap::kernel;
use crate::trap::memory::{Message, Vector};
use crate::trap::shared::world;
use crate::turn::{self, Deadline};
use crate::world::Errno;
use crate::world::disk::Access;
use crate::world::process::{Descriptor, Event};
use crate::world::scheduler::Channel;
use crate::world::tcp::SocketId;

fn vectors(call: &Call) -> Result<Vec<Vector>, Errno> {
    match call.number() {
        SYS_readv | SYS_preadv | SYS_preadv2 | SYS_writev | SYS_pwritev | SYS_pwritev2 => {
            call.pointer(1).read_array(call.size(2))
        }
        SYS_recvmsg | SYS_sendmsg => {
            let message: Message = call.pointer(1).read()?;
            message.vectors.read_array(message.vector_count)
        }
        _ => Ok(vec![Vector { start: call.pointer(1), length: call.size(2) }]),
    }
}

/// Which argument has the `MSG_` flags.
fn flags_index(call: &Call) -> Option<usize> {
    match call.number() {
        SYS_recvfrom | SYS_sendto => Some(3),
        SYS_recvmsg | SYS_sendmsg => Some(2),
        _ => None,
    }
}

fn has_flag(call: &Call, flag: i32) -> bool {
    flags_index(call).is_some_and(|index| call.int(index) & flag != 0)
}

pub fn is_blocking(call: &Call) -> bool {
    !has_flag(call, MSG_DONTWAIT)
        && kernel::status_flags(call.fd()).is_ok_and(|flags| flags & O_NONBLOCK == 0)
}

/// Calls `attempt`. For a blocking descriptor, this waits and repeats it while it fails with `EAGAIN`, at most until the socket's timeout.
pub fn retry<T>(
    call: &Call,
    channel: Channel,
    timeout_option: i32,
    mut attempt: impl FnMut() -> Result<T, Errno>,
) -> Result<T, Errno> {
    let mut deadline = None;
    loop {
        match attempt() {
            Err(EAGAIN) if is_blocking(call) => {}
            result => return result,
        }
        let deadline = deadline.get_or_insert_with(|| {
            match time::from_timeval(kernel::socket_timeout(call.fd(), timeout_option)) {
                0 => Deadline::NEVER,
                timeout => Deadline::after(timeout),
            }
        });
        turn::wait(call, &[channel], *deadline)
            .map_err(|error| if error == ETIMEDOUT { EAGAIN } else { error })?;
        if matches!(channel, Channel::Socket(socket) if !world().network.is_open(socket)) {
            return Err(EBADF);
        }
    }
}

/// Waits until a descriptor that the kernel implements is ready, calls `act`, and wakes the threads that wait on the other end.
pub fn when_ready(
    call: &Call,
    channel: Channel,
    events: i16,
    mut act: impl FnMut() -> Outcome,
) -> Outcome {
    let is_ready = || kernel::poll(&mut [pollfd { fd: call.fd(), events, revents: 0 }], 0) != Ok(0);
    let timeout_option = if events == POLLIN { SO_RCVTIMEO } else { SO_SNDTIMEO };
    let result =
        retry(call, channel, timeout_option, || if is_ready() { act() } else { Err(EAGAIN) })?;
    world().scheduler.wake_all(channel);
    Ok(result)
}

pub fn read(call: &Call) -> Outcome {
    match classify(call, call.fd())? {
        Descriptor::Socket(socket) => receive(call, socket),
        Descriptor::Stream(channel) => when_ready(call, channel, POLLIN, || call.forward()),
        Descriptor::File(file) | Descriptor::Directory(file) => {
            files::admit(file.device, Access::Read)?;
            call.forward()
        }
        Descriptor::RandomDevice => Ok(vectors(call)?
            .iter()
            .map(|vector| machine::fill_randomly(vector.start.bytes_mut(vector.length)))
            .sum()),
        Descriptor::Epoll(_) | Descriptor::Other => call.forward(),
    }
}

pub fn write(call: &Call) -> Outcome {
    let parts: Vec<&[u8]> =
        vectors(call)?.iter().map(|vector| vector.start.bytes(vector.length)).collect();
    let written = match classify(call, call.fd())? {
        Descriptor::Socket(socket) => send(call, socket, &parts),
        // A write to an eventfd never blocks, because its counter never fills.
        Descriptor::Stream(channel @ Channel::EventFd(_)) => {
            call.forward().inspect(|_| world().scheduler.wake_all(channel))
        }
        Descriptor::Stream(channel) => write_to_stream(call, channel, &parts),
        Descriptor::File(file) => files::write(call, file, &parts),
        _ => call.forward(),
    }?;
    if matches!(call.fd(), STDOUT_FILENO | STDERR_FILENO) {
        time::excuse_timestamp();
        breakpoints::count(
            |event| matches!(event, Event::Output(text) if String::from_utf8_lossy(&parts.concat()).contains(text)),
        );
    }
    Ok(written)
}

/// Repeats `write` with the remaining bytes until all are written, as a blocking descriptor requires.
fn write_all(call: &Call, parts: &[&[u8]], mut write: impl FnMut(&[&[u8]]) -> Outcome) -> Outcome {
    let mut written = write(parts)?;
    if written < parts.iter().map(|part| part.len()).sum() && is_blocking(call) {
        let bytes = parts.concat();
        while written < bytes.len()
            && let Ok(count) = write(&[&bytes[written..]])
        {
            written += count;
        }
    }
    Ok(written)
}

fn write_to_stream(call: &Call, channel: Channel, parts: &[&[u8]]) -> Outcome {
    if let Some(index) = flags_index(call) {
        return when_ready(call, channel, POLLOUT, || {
            call.forward_with(index, call.int(index) | MSG_DONTWAIT)
        });
    }
    if !is_blocking(call) {
        return when_ready(call, channel, POLLOUT, || call.forward());
    }
    // A writable pipe has free space for at least `PIPE_BUF` bytes.
    write_all(call, parts, |rest| {
        let piece: Vec<u8> = rest.iter().copied().flatten().take(PIPE_BUF).copied().collect();
        when_ready(call, channel, POLLOUT, || call.file(call.fd())?.write(&piece).map_err(errno))
    })
}

fn send(call: &Call, socket: SocketId, parts: &[&[u8]]) -> Outcome {
    breakpoints::count(|event| *event == Event::Send);
    if !world().network.is_open(socket) {
        return Err(EBADF);
    }
    write_all(call, parts, |rest| {
        retry(call, Channel::Socket(socket), SO_SNDTIMEO, || {
            world().with_network(|network| network.send(socket, rest))
        })
    })
}

fn receive(call: &Call, socket: SocketId) -> Outcome {
    let is_peek = has_flag(call, MSG_PEEK);
    let mut received = 0;
    for vector in vectors(call)? {
        let mut buffer = vector.start.bytes_mut(vector.length);
        while !buffer.is_empty() {
            let wants_more =
                has_flag(call, MSG_WAITALL) || world().network.unread_bytes(socket) > 0;
            if received > 0 && (is_peek || !wants_more) {
                break;
            }
            let attempt = || {
                world().with_network(|network| {
                    if is_peek {
                        network.peek(socket, buffer)
                    } else {
                        network.receive(socket, buffer)
                    }
                })
            };
            match retry(call, Channel::Socket(socket), SO_RCVTIMEO, attempt) {
                Ok(count @ 1..) => (buffer, received) = (&mut buffer[count..], received + count),
                Err(error) if received == 0 => return Err(error),
                _ => break,
            }
        }
    }
    match call.number() {
        SYS_recvfrom if call.size(4) != 0 => call.pointer(5).write(0u32),
        SYS_recvmsg => call.pointer(1).update(|message: &mut Message| {
            (message.name_length, message.control_length, message.flags) = (0, 0, 0)
        })?,
        _ => {}
    }
    Ok(received)
}

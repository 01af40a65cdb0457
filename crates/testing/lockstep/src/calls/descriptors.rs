//! Keeps track of what each descriptor is.

use std::os::fd::RawFd;
use std::os::unix::fs::MetadataExt;

use super::errno;
use crate::trap::call::{Call, Outcome};
use crate::trap::kernel;
use crate::trap::memory::Pointer;
use crate::trap::shared::world;
use crate::turn;
use crate::world::Errno;
use crate::world::clocks::{MILLISECOND, Nanos};
use crate::world::process::Descriptor;
use crate::world::scheduler::Channel;

const LOCK_POLL_INTERVAL: Nanos = 10 * MILLISECOND;
/// `/dev/random` and `/dev/urandom`.
const RANDOM_DEVICES: [libc::dev_t; 2] = [libc::makedev(1, 8), libc::makedev(1, 9)];

pub fn classify(call: &Call, fd: RawFd) -> Result<Descriptor, Errno> {
    if let Some(known) = world().process().descriptors.get(&fd) {
        return Ok(*known);
    }
    let metadata = call.file(fd)?.metadata().map_err(errno)?;
    let descriptor = match metadata.mode() & libc::S_IFMT {
        libc::S_IFREG => Descriptor::File((&metadata).into()),
        libc::S_IFDIR => Descriptor::Directory((&metadata).into()),
        libc::S_IFIFO => Descriptor::Stream(Channel::Pipe(metadata.ino())),
        libc::S_IFSOCK => Descriptor::Stream(Channel::Kernel),
        libc::S_IFCHR if RANDOM_DEVICES.contains(&metadata.rdev()) => Descriptor::RandomDevice,
        _ => Descriptor::Other,
    };
    world().open(fd, descriptor);
    Ok(descriptor)
}

/// Serves `pipe` and `socketpair`. Both ends are classified at once, so that closing one wakes a thread that waits on the other.
pub fn create_pair(call: &Call, ends: Pointer) -> Outcome {
    call.forward()?;
    for fd in ends.read_array(2)? {
        classify(call, fd)?;
    }
    Ok(0)
}

pub fn create_eventfd(call: &Call) -> Outcome {
    let fd = call.forward()?;
    let channel = Channel::EventFd(world().new_id());
    world().open(fd as RawFd, Descriptor::Stream(channel));
    Ok(fd)
}

pub fn close(call: &Call) -> Outcome {
    world().close(call.fd());
    call.forward()
}

pub fn close_range(call: &Call) -> Outcome {
    call.forward().inspect(|_| forget_closed())
}

/// Forgets the descriptors that the kernel has closed, after a call that closes many at once.
pub fn forget_closed() {
    let mut world = world();
    let known = world.process().descriptors.keys().copied();
    for fd in known.filter(|fd| kernel::status_flags(*fd).is_err()).collect::<Vec<_>>() {
        world.close(fd);
    }
}

pub fn duplicate(call: &Call) -> Outcome {
    let descriptor = classify(call, call.fd())?;
    call.forward().inspect(|copy| world().open(*copy as RawFd, descriptor))
}

pub fn control(call: &Call) -> Outcome {
    match call.int(1) {
        libc::F_DUPFD | libc::F_DUPFD_CLOEXEC => duplicate(call),
        libc::F_SETLKW => poll_lock(call, libc::F_SETLK),
        libc::F_OFD_SETLKW => poll_lock(call, libc::F_OFD_SETLK),
        _ => call.forward(),
    }
}

pub fn control_device(call: &Call) -> Outcome {
    match classify(call, call.fd())? {
        Descriptor::Socket(socket) if call.size(1) as u64 == libc::FIONREAD => {
            call.pointer(2).write(world().network.unread_bytes(socket) as i32);
            Ok(0)
        }
        _ => call.forward(),
    }
}

pub fn lock(call: &Call) -> Outcome {
    if call.int(1) & libc::LOCK_NB == 0 {
        poll_lock(call, call.int(1) | libc::LOCK_NB)
    } else {
        call.forward()
    }
}

fn poll_lock(call: &Call, command: i32) -> Outcome {
    loop {
        match call.forward_with(1, command) {
            Err(libc::EAGAIN) => turn::sleep(LOCK_POLL_INTERVAL),
            outcome => return outcome,
        }
    }
}

//! The system calls that change a file's content or sync it.

use std::fs::File;
use std::io::{Seek, Write};
use std::os::unix::fs::FileExt;

use super::descriptors::classify;
use super::{breakpoints, errno};
use crate::trap::call::{Call, Outcome};
use crate::trap::kernel;
use crate::trap::shared::world;
use crate::turn;
use crate::world::Errno;
use crate::world::disk::{Access, DEFAULT_SYNC_LATENCY, Device, Disk, Fault, FileId, length_of};
use crate::world::process::{Descriptor, Event};
use crate::world::scheduler::Channel;

/// Calls `act` with the simulated disk of a device. Returns `None` if the device is another file system.
pub fn on_disk<T>(device: Device, act: impl FnOnce(&mut Disk) -> T) -> Option<T> {
    world().disks.get_mut(&device).map(act)
}

/// Applies a disk's injected fault to an access: waits while the disk hangs, and returns the injected error, if any.
pub fn admit(device: Device, access: Access) -> Result<(), Errno> {
    loop {
        match on_disk(device, |disk| disk.faults[access as usize]).flatten() {
            None => return Ok(()),
            Some(Fault::Error(errno)) => return Err(errno),
            Some(Fault::Hang) => turn::pass(&[Channel::Disk(device)], None),
        };
    }
}

/// Like [`admit`] for a write, but may first let other threads run, so that they can come between two changes of a disk.
/// Writes elsewhere, such as log output, do not alter the schedule.
pub fn admit_change(device: Device) -> Result<(), Errno> {
    if on_disk(device, |disk| disk.has_cache) == Some(true) {
        turn::preempt_sometimes();
    }
    admit(device, Access::Write)
}

pub fn write(call: &Call, id: FileId, parts: &[&[u8]]) -> Outcome {
    admit_change(id.device)?;
    world().touch(id);
    let (mut file, flags) = (call.file(call.fd())?, kernel::status_flags(call.fd())?);
    if !world().disks.contains_key(&id.device) || flags & libc::O_ACCMODE == libc::O_RDONLY {
        return call.forward();
    }
    let has_offset = !matches!(call.number(), libc::SYS_write | libc::SYS_writev)
        && call.size(3).cast_signed() >= 0;
    let offset = match (flags & libc::O_APPEND, has_offset) {
        (0, true) => call.size(3) as u64,
        (0, false) => file.stream_position().map_err(errno)?,
        _ => length_of(&file),
    };
    let length = parts.iter().map(|part| part.len() as u64).sum();
    let room =
        on_disk(id.device, |disk| disk.prepare_write(&file, id.inode, offset..offset + length))
            .unwrap_or(Ok(length))?;
    let written = if room == length {
        call.forward()?
    } else {
        let bytes = &parts.concat()[..room as usize];
        if has_offset { file.write_at(bytes, offset) } else { file.write(bytes) }.map_err(errno)?
    };
    let asks_for_sync = call.number() == libc::SYS_pwritev2
        && call.int(5) & (libc::RWF_DSYNC | libc::RWF_SYNC) != 0;
    if flags & libc::O_DSYNC != 0 || asks_for_sync {
        sync_file(&file, id, false)?;
    }
    Ok(written)
}

pub fn truncate(call: &Call) -> Outcome {
    let length = call.size(1) as u64;
    if call.number() == libc::SYS_ftruncate {
        return set_length(&*call.file(call.fd())?, length);
    }
    set_length(
        &File::options().read(true).write(true).open(call.pointer(0).path()).map_err(errno)?,
        length,
    )
}

pub fn set_length(file: &File, length: u64) -> Outcome {
    let id = FileId::from(&file.metadata().map_err(errno)?);
    admit_change(id.device)?;
    let first_discarded = if length > length_of(file) { u64::MAX } else { length };
    on_disk(id.device, |disk| disk.prepare_discard(file, id.inode, first_discarded..u64::MAX));
    world().touch(id);
    file.set_len(length).map(|()| 0).map_err(errno)
}

pub fn allocate(call: &Call) -> Outcome {
    let Descriptor::File(id) = classify(call, call.fd())? else { return call.forward() };
    admit_change(id.device)?;
    let (file, mode) = (call.file(call.fd())?, call.int(1));
    let bytes = call.size(2) as u64..call.size(2).saturating_add(call.size(3)) as u64;
    if bytes.is_empty() || i64::try_from(bytes.end).is_err() {
        return Err(libc::EINVAL);
    }
    let outcome = on_disk(id.device, |disk| match mode & !libc::FALLOC_FL_KEEP_SIZE {
        0 => {
            disk.preallocate(&file, id.inode, &bytes)?;
            if mode == 0 && bytes.end > length_of(&file) {
                file.set_len(bytes.end).map_err(errno)?;
            }
            Ok(0)
        }
        libc::FALLOC_FL_PUNCH_HOLE => {
            disk.prepare_discard(&file, id.inode, bytes);
            call.forward()
        }
        _ => Err(libc::EOPNOTSUPP),
    });
    outcome.unwrap_or_else(|| call.forward())
}

/// Serves `fadvise`. Evicting a file from the page cache reveals what a failed sync has left on the device.
pub fn advise(call: &Call) -> Outcome {
    if call.int(3) == libc::POSIX_FADV_DONTNEED
        && let Descriptor::File(id) = classify(call, call.fd())?
    {
        let (start, length) = (call.size(1) as u64, call.size(2) as u64);
        let end = if length == 0 { u64::MAX } else { start.saturating_add(length) };
        // The file is opened again by its path, because the descriptor may be read-only.
        let path = format!("/proc/thread-self/fd/{}", call.fd());
        on_disk(id.device, |disk| disk.evict(path.as_ref(), id.inode, &(start..end)))
            .transpose()
            .map_err(errno)?;
    }
    call.forward()
}

pub fn sync(call: &Call) -> Outcome {
    if let Descriptor::File(id) | Descriptor::Directory(id) = classify(call, call.fd())? {
        sync_file(&*call.file(call.fd())?, id, call.number() == libc::SYS_syncfs)?;
    }
    call.forward()
}

pub fn sync_all_disks() -> Outcome {
    world().disks.values_mut().for_each(Disk::sync_all);
    Ok(0)
}

/// A sync takes effect at one moment between its call and its return.
fn sync_file(file: &File, id: FileId, is_whole_disk: bool) -> Result<(), Errno> {
    breakpoints::count(|event| *event == Event::Sync);
    let mean = on_disk(id.device, |disk| disk.sync_latency).unwrap_or(DEFAULT_SYNC_LATENCY);
    let latency = world().random.around(mean);
    let before = world().random.below(latency);
    turn::sleep(before);
    let admitted = admit(id.device, Access::Sync);
    on_disk(id.device, |disk| match admitted {
        Err(_) => disk.fail_sync(id.inode),
        Ok(()) if is_whole_disk => disk.sync_all(),
        Ok(()) => disk.sync(id.inode, length_of(file)),
    });
    turn::sleep(latency - before);
    admitted
}

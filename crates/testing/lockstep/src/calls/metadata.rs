//! The times, device numbers and sizes that programs see of files and file systems.

use super::errno;
use super::files::on_disk;
use super::names::path_argument;
use super::time::{from_timespec, to_timespec};
use crate::trap::call::{Call, Outcome};
use crate::trap::memory::Pointer;
use crate::trap::shared::world;
use crate::world::clocks::START_OF_RUN;
use crate::world::disk::{FileId, ranges::PAGE_BYTES};

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Returns a file's virtual modification time, which also stands for its other times.
/// It is `None` for a file from outside the run, which keeps its real times.
fn modification_time(file: FileId) -> Option<libc::timespec> {
    let world = world();
    let default = world.disks.contains_key(&file.device).then_some(START_OF_RUN);
    world.modified.get(&file).copied().or(default).map(to_timespec)
}

pub fn stat(call: &Call, result: Pointer) -> Outcome {
    call.forward()?;
    result.update(|stat: &mut libc::stat| {
        let file = FileId { device: stat.st_dev, inode: stat.st_ino };
        if let Some(time) = modification_time(file) {
            [stat.st_atime, stat.st_mtime, stat.st_ctime] = [time.tv_sec; 3];
            [stat.st_atime_nsec, stat.st_mtime_nsec, stat.st_ctime_nsec] = [time.tv_nsec; 3];
        }
        on_disk(file.device, |disk| {
            stat.st_dev = libc::makedev(0, disk.minor);
            stat.st_blocks += (disk.preallocated_bytes(file.inode) / BLOCK_BYTES).cast_signed();
        });
    })?;
    Ok(0)
}

pub fn statx(call: &Call) -> Outcome {
    call.forward()?;
    call.pointer(4).update(|stat: &mut libc::statx| {
        let file = FileId {
            device: libc::makedev(stat.stx_dev_major, stat.stx_dev_minor),
            inode: stat.stx_ino,
        };
        if let Some(time) = modification_time(file) {
            for field in
                [&mut stat.stx_atime, &mut stat.stx_btime, &mut stat.stx_ctime, &mut stat.stx_mtime]
            {
                (field.tv_sec, field.tv_nsec) = (time.tv_sec, time.tv_nsec as u32);
            }
        }
        on_disk(file.device, |disk| {
            stat.stx_dev_minor = disk.minor;
            stat.stx_blocks += disk.preallocated_bytes(file.inode) / BLOCK_BYTES;
        });
    })?;
    Ok(0)
}

pub fn statfs(call: &Call) -> Outcome {
    call.forward()?;
    let metadata = if call.number() == libc::SYS_statfs {
        call.pointer(0).path().metadata()
    } else {
        call.file(call.fd())?.metadata()
    };
    let (device, result) = (FileId::from(&metadata.map_err(errno)?).device, call.pointer(1));
    let mut stat: libc::statfs = result.read()?;
    on_disk(device, |disk| {
        [stat.f_bfree, stat.f_bavail] = [disk.free_bytes(&stat) / PAGE_BYTES; 2];
        stat.f_blocks = disk.capacity_bytes / PAGE_BYTES;
        result.write(stat);
        result
            .element::<u8>(std::mem::offset_of!(libc::statfs, f_fsid))
            .write(u64::from(disk.minor));
    });
    Ok(0)
}

pub fn set_times(call: &Call) -> Outcome {
    call.forward()?;
    let path = path_argument(call, 1, true);
    let metadata = if call.int(3) & libc::AT_SYMLINK_NOFOLLOW == 0 {
        path.metadata()
    } else {
        path.symlink_metadata()
    };
    let file = FileId::from(&metadata.map_err(errno)?);
    match call.pointer(2).read_array::<libc::timespec>(2).map(|times| times[1]) {
        Ok(time) if time.tv_nsec == libc::UTIME_OMIT => {}
        Ok(time) if time.tv_nsec != libc::UTIME_NOW => {
            world().modified.insert(file, from_timespec(time));
        }
        _ => world().touch(file),
    }
    Ok(0)
}

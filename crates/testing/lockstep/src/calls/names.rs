//! The calls that create, remove and rename directory entries.

use std::fs::{File, Metadata};
use std::os::fd::{IntoRawFd, RawFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use libc::*;

use super::files::{self, admit_change, on_disk};
use super::{errno, machine};
use crate::trap::call::{Call, Outcome};
use crate::trap::kernel;
use crate::trap::shared::world;
use crate::world::Errno;
use crate::world::disk::FileId;
use crate::world::disk::names::{Change, Removed};

/// Returns the path in argument `index`. If `is_relative_to_descriptor`, the preceding argument is the descriptor of its base directory.
pub fn path_argument(call: &Call, index: usize, is_relative_to_descriptor: bool) -> PathBuf {
    let base = match is_relative_to_descriptor.then(|| call.int(index - 1)) {
        None | Some(AT_FDCWD) => PathBuf::from("."),
        Some(fd) => PathBuf::from(format!("/proc/thread-self/fd/{fd}")),
    };
    let path = call.pointer(index).path();
    if path == Path::new("") { base } else { base.join(path) }
}

/// A name that a call is about to change.
struct Entry {
    directory: FileId,
    path: PathBuf,
    /// The file that has this name before the call, if any.
    old: Option<Metadata>,
}

impl Entry {
    fn find(path: &Path) -> Option<Self> {
        let mut parent = path.parent()?.to_owned();
        let directory = FileId::from(&parent.metadata().ok()?);
        if on_disk(directory.device, |disk| disk.has_cache) == Some(true) {
            parent = parent.canonicalize().ok()?;
        }
        let path = parent.join(path.file_name()?);
        Some(Self { directory, old: path.symlink_metadata().ok(), path })
    }

    /// Waits until the disk admits a change, and looks the name up. For an invalid path this returns `None`, so that the kernel rejects it.
    fn admit(path: &Path) -> Result<Option<Self>, Errno> {
        if let Some(Ok(directory)) = path.parent().map(Path::metadata) {
            admit_change(directory.dev())?;
        }
        Ok(Self::find(path))
    }

    fn copy_old(&self) -> Option<Removed> {
        let old = self.old.as_ref()?;
        on_disk(self.directory.device, |disk| {
            disk.has_cache.then(|| disk.copy_before_removal(&self.path, old).ok())
        })??
    }

    /// Records a change in the disk's journal. `source` is the directory from which a rename has moved the entry, and otherwise the entry's own.
    fn record(&self, source: FileId, change: Option<Change>) {
        on_disk(source.device, |disk| disk.record([source.inode, self.directory.inode], change));
        if let Some(old) = self.old.as_ref().filter(|old| old.is_dir() || old.nlink() == 1) {
            on_disk(source.device, |disk| disk.forget(old.ino()));
            world().modified.remove(&old.into());
        }
        world().touch(source);
        world().touch(self.directory);
    }

    fn record_creation(&self) {
        if let (None, Ok(new)) = (&self.old, self.path.symlink_metadata()) {
            self.record(self.directory, Some(Change::Created(self.path.clone())));
            if new.is_dir() || new.nlink() == 1 {
                world().touch((&new).into());
            }
        }
    }
}

pub fn open(call: &Call) -> Outcome {
    let index = usize::from(call.number() == SYS_openat);
    let flags = call.int(index + 1);
    if let Some(text) = machine::substitute(call.pointer(index).path()) {
        let file = kernel::memory_file()?;
        file.write_all_at(text.as_bytes(), 0).map_err(errno)?;
        return Ok(file.into_raw_fd() as usize);
    }
    // `O_DIRECT` is always removed, because tmpfs rejects it before Linux 6.6.
    if flags & (O_ACCMODE | O_CREAT) == O_RDONLY {
        return call.forward_with(index + 1, flags & !O_DIRECT);
    }
    let path = path_argument(call, index, index == 1);
    let entry = if flags & O_CREAT != 0 && !path.exists() { Entry::admit(&path)? } else { None };
    let existing = path.metadata().ok();
    let device = match &existing {
        Some(existing) => existing.is_file().then(|| existing.dev()),
        None => entry.as_ref().map(|entry| entry.directory.device),
    };
    // The file is opened for reading too, and without `O_TRUNC`: the library saves what a write replaces, and truncates the file itself.
    let has_cache = device.and_then(|device| on_disk(device, |disk| disk.has_cache)) == Some(true);
    let access =
        if has_cache && flags & O_ACCMODE == O_WRONLY { O_RDWR } else { flags & O_ACCMODE };
    let truncates = flags & O_TRUNC != 0
        && existing.is_some()
        && device.is_some_and(|device| world().disks.contains_key(&device));
    let dropped = O_ACCMODE | O_DIRECT | if truncates { O_TRUNC } else { 0 };
    let fd = call.forward_with(index + 1, flags & !dropped | access)? as RawFd;
    entry.iter().for_each(Entry::record_creation);
    if truncates {
        files::set_length(&*call.file(fd)?, 0).inspect_err(|_| kernel::close(fd))?;
    }
    Ok(fd as usize)
}

pub fn create(call: &Call) -> Outcome {
    let path = match call.number() {
        SYS_mkdir | SYS_creat => path_argument(call, 0, false),
        SYS_link | SYS_symlink => path_argument(call, 1, false),
        SYS_mkdirat | SYS_mknodat => path_argument(call, 1, true),
        SYS_symlinkat => path_argument(call, 2, true),
        _ => path_argument(call, 3, true),
    };
    let entry = if path.exists() { None } else { Entry::admit(&path)? };
    if matches!(call.number(), SYS_mkdir | SYS_mkdirat)
        && entry.as_ref().is_some_and(is_on_full_disk)
    {
        return Err(ENOSPC);
    }
    call.forward().inspect(|_| entry.iter().for_each(Entry::record_creation))
}

/// Whether a new directory has no space. As on ext4, a directory needs one block.
fn is_on_full_disk(entry: &Entry) -> bool {
    let Some(Ok(directory)) = entry.path.parent().map(File::open) else { return false };
    on_disk(entry.directory.device, |disk| disk.free_bytes(&kernel::file_system(&directory)))
        == Some(0)
}

pub fn remove(call: &Call) -> Outcome {
    let is_at = call.number() == SYS_unlinkat;
    let Some(entry) = Entry::admit(&path_argument(call, is_at.into(), is_at))? else {
        return call.forward();
    };
    let removed = entry.copy_old();
    call.forward().inspect(|_| entry.record(entry.directory, removed.map(Change::Removed)))
}

pub fn rename(call: &Call) -> Outcome {
    let is_at = call.number() != SYS_rename;
    if call.number() == SYS_renameat2 && call.int(4).cast_unsigned() & !RENAME_NOREPLACE != 0 {
        return Err(EINVAL);
    }
    let [from, to] =
        if is_at { [1, 3] } else { [0, 1] }.map(|index| path_argument(call, index, is_at));
    let (Some(from), Some(to)) = (Entry::admit(&from)?, Entry::find(&to)) else {
        return call.forward();
    };
    // Between two names of one file, a rename does nothing.
    if from.old.as_ref().map(FileId::from) == to.old.as_ref().map(FileId::from) {
        return call.forward();
    }
    let replaced = to.copy_old();
    call.forward()?;
    let can_be_undone = replaced.is_some() == to.old.is_some();
    to.record(
        from.directory,
        can_be_undone.then(|| Change::Renamed { from: from.path, to: to.path.clone(), replaced }),
    );
    Ok(0)
}

//! A new file that gets its name only when it is complete.

use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

/// How much of a file's name is used in its temporary name, so that the latter stays within the file system's limit.
const NAME_BYTES_MAX: usize = 240;

/// A file that is written as `.NAME.partial`. The name is fixed, so that the next attempt finds and replaces what a killed process has left.
pub struct PartialFile {
    pub file: File,
    temporary: PathBuf,
    path: PathBuf,
}

fn check_absent(path: &Path) -> io::Result<()> {
    if path.symlink_metadata().is_ok() { Err(rustix::io::Errno::EXIST.into()) } else { Ok(()) }
}

fn lock(file: &File) -> io::Result<()> {
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(io::Error::other("another process is writing it")),
        // Some network file systems have no locks.
        _ => Ok(()),
    }
}

impl PartialFile {
    pub fn create(path: &Path) -> io::Result<Self> {
        let path = std::path::absolute(path)?;
        check_absent(&path)?;
        let name = path.file_name().unwrap_or_default().as_bytes();
        let name = [b".", &name[..name.len().min(NAME_BYTES_MAX)], b".partial"].concat();
        let temporary = path.with_file_name(OsString::from_vec(name));
        if let Ok(left) = File::options().read(true).write(true).open(&temporary) {
            lock(&left)?;
            fs::remove_file(&temporary)?;
        }
        let file = File::create_new(&temporary)?;
        lock(&file)?;
        Ok(Self { file, temporary, path })
    }

    /// Syncs the file and renames it to its final name.
    pub fn finish(self) -> io::Result<()> {
        self.file.sync_all()?;
        check_absent(&self.path)?;
        fs::rename(&self.temporary, &self.path)?;
        // A directory without read permission cannot be opened, and so cannot be synced.
        let directory = self.path.parent().and_then(|parent| File::open(parent).ok());
        directory.map_or(Ok(()), |directory| directory.sync_all())
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // After `finish` the temporary name does not exist, so this removes only an incomplete file.
        let _ = fs::remove_file(&self.temporary);
    }
}

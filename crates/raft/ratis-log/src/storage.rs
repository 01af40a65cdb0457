//! A group's directory and its lock.

#![expect(unsafe_code, reason = "rustix lacks open file description locks")]

use std::path::{Path, PathBuf};

use ozone_host::{File, Host, OpenMode};
use prost::Message;
use ratis_proto::common::LogEntryProto;
use uuid::Uuid;

use crate::error::LogError;
use crate::folder::{HostFolder, LogDir};
use crate::meta::{self, Metadata};

/// An empty file in the directory of a group whose removal has begun.
const REMOVAL_MARKER: &str = "removing";
/// Extension of a group's directory while it is deleted.
const DELETED_EXTENSION: &str = "deleted";

/// The paths of one Raft group's directory and its subdirectories.
#[derive(Clone, Debug)]
pub(crate) struct GroupPaths {
    host: Host,
    pub root: PathBuf,
    pub current: PathBuf,
    pub state_machine: PathBuf,
}

impl GroupPaths {
    pub fn new(host: &Host, storage: &Path, group: Uuid) -> Self {
        let (host, root) = (host.clone(), storage.join(group.to_string()));
        Self { host, current: root.join("current"), state_machine: root.join("sm"), root }
    }

    /// The directory with the segments.
    pub fn folder(&self) -> HostFolder {
        HostFolder { host: self.host.clone(), path: self.current.clone() }
    }

    /// Creates the directories, then `raft-meta.conf` if `members` is given, and last an initial
    /// `raft-meta`, so that a group with that file knows its members. Returns true if the group is
    /// new.
    pub fn create(&self, members: Option<&LogEntryProto>) -> Result<bool, LogError> {
        for folder in [&self.current, &self.state_machine] {
            self.host.create_dir_all(folder).map_err(LogError::io("create", folder))?;
        }
        let metadata = self.current.join(meta::META);
        let is_new = !self.host.try_exists(&metadata).map_err(LogError::io("read", &metadata))?;
        if is_new {
            let current = LogDir::new(Box::new(self.folder()));
            if let Some(members) = members {
                current.replace(meta::CONFIGURATION, &members.encode_to_vec())?;
            }
            current.replace(meta::META, Metadata::default().to_properties().as_bytes())?;
        }
        // Sync for an existing group too: the process that created it may have been killed before
        // syncing.
        self.sync(&self.root)?;
        self.sync(ozone_host::parent(&self.root))?;
        Ok(is_new)
    }

    fn sync(&self, folder: &Path) -> Result<(), LogError> {
        self.host.sync_dir(folder).map_err(LogError::io("sync", folder))
    }

    /// Takes `in_use.lock`; held until the file is dropped.
    pub fn lock(&self) -> Result<File, LogError> {
        let path = self.root.join("in_use.lock");
        let file = self.host.open(&path, OpenMode::Create).map_err(LogError::io("open", &path))?;
        if !file.descriptor().map_or(Ok(true), try_lock).map_err(LogError::io("lock", &path))? {
            return Err(LogError::InUse { path });
        }
        // The text only informs operators; a log on a full disk must still open.
        let text = format!("{}@ozonide", std::process::id());
        if let Err(error) = file.set_len(0).and_then(|()| file.write_all_at(text.as_bytes(), 0)) {
            tracing::warn!(path = %path.display(), %error, "failed to write the lock file");
        }
        Ok(file)
    }

    /// Records durably that the removal of the group has begun.
    pub fn mark_removed(&self) -> Result<(), LogError> {
        let path = self.root.join(REMOVAL_MARKER);
        self.host.open(&path, OpenMode::Create).map_err(LogError::io("create", &path))?;
        self.sync(&self.root)
    }

    /// Whether the removal of the group has begun.
    pub fn is_marked_removed(&self) -> Result<bool, LogError> {
        let path = self.root.join(REMOVAL_MARKER);
        self.host.try_exists(&path).map_err(LogError::io("read", &path))
    }

    /// Moves the directory below `folder`.
    pub fn move_to(&self, folder: &Path) -> Result<(), LogError> {
        self.host.create_dir_durably(folder).map_err(LogError::io("create", folder))?;
        self.rename(&folder.join(self.root.file_name().unwrap_or_default()))
    }

    /// Deletes the directory. The rename is the atomic step; [`groups`] finishes what a crash interrupts.
    pub fn delete(&self) -> Result<(), LogError> {
        let deleted = self.root.with_extension(DELETED_EXTENSION);
        self.rename(&deleted)?;
        finish_deletion(&self.host, &deleted);
        Ok(())
    }

    /// Completes a [`Self::delete`] or [`Self::move_to`] that failed after its rename. Returns false if there was none.
    pub fn finish_removal(&self, folder: &Path) -> Result<bool, LogError> {
        let exists = |path: &Path| self.host.try_exists(path).map_err(LogError::io("read", path));
        // A missing directory alone proves nothing, since the disk may be unmounted.
        if exists(&self.root)? {
            return Ok(false);
        }
        let deleted = self.root.with_extension(DELETED_EXTENSION);
        let is_deleted = exists(&deleted)?;
        if !is_deleted && !exists(&folder.join(self.root.file_name().unwrap_or_default()))? {
            return Ok(false);
        }
        self.sync(ozone_host::parent(&self.root))?;
        if is_deleted {
            finish_deletion(&self.host, &deleted);
        }
        Ok(true)
    }

    fn rename(&self, target: &Path) -> Result<(), LogError> {
        self.host.rename(&self.root, target).map_err(LogError::io("rename", &self.root))?;
        self.sync(ozone_host::parent(&self.root))
    }
}

fn finish_deletion(host: &Host, directory: &Path) {
    if let Err(error) = host.remove_dir_all(directory) {
        let path = directory.display();
        tracing::warn!(%path, %error, "failed to delete a removed raft log; the next start retries");
    }
}

/// Tries to take a record lock on the whole file. It conflicts with Java's `FileChannel.tryLock` (a
/// POSIX record lock) and, being bound to the open file, also with other users in this process.
fn try_lock(file: &std::fs::File) -> std::io::Result<bool> {
    use std::os::fd::AsRawFd;
    // SAFETY: flock is plain data for which all zeros is a valid value.
    let mut lock: libc::flock = unsafe { std::mem::zeroed() };
    lock.l_type = libc::F_WRLCK as libc::c_short;
    lock.l_whence = libc::SEEK_SET as libc::c_short;
    // SAFETY: the descriptor is open for as long as `file` lives, and `lock` outlives the call.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &lock) };
    if result == 0 {
        return Ok(true);
    }
    let error = std::io::Error::last_os_error();
    match error.raw_os_error() {
        Some(libc::EACCES | libc::EAGAIN) => Ok(false),
        _ => Err(error),
    }
}

/// Groups that have a directory in a storage directory.
pub(crate) fn groups(host: &Host, storage: &Path) -> Result<Vec<Uuid>, LogError> {
    let mut groups = Vec::new();
    for entry in host.read_dir(storage).map_err(LogError::io("list", storage))? {
        let (name, extension) = entry.name().split_once('.').unwrap_or((entry.name(), ""));
        let Ok(group) = Uuid::try_parse(name) else { continue };
        if extension == DELETED_EXTENSION {
            finish_deletion(host, &entry.path);
        } else if !extension.is_empty() {
            continue;
        } else if host.try_exists(&entry.path.join("current").join(meta::META)).unwrap_or(true) {
            groups.push(group);
        } else {
            tracing::warn!(path = %entry.path.display(), "raft group directory without raft-meta is ignored");
        }
    }
    groups.sort_unstable();
    Ok(groups)
}

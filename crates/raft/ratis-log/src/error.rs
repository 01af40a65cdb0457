//! The errors of the Raft log.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

/// A log cannot be opened, written or read.
#[derive(Debug, Error)]
pub enum LogError {
    /// A file system operation failed.
    #[error("failed to {action} {path}: {source}")]
    Io {
        /// The operation that failed, as a verb for the message.
        action: &'static str,
        /// The file or directory on which the operation failed.
        path: PathBuf,
        /// The error that the operating system returned.
        source: io::Error,
    },
    /// A log segment or metadata file is corrupt.
    #[error(
        "{path} is corrupt at byte {offset}: {reason}; restore the file, or remove this member from the group, delete its directory and add it again so that it copies the log from its peers"
    )]
    Corrupt {
        /// The corrupt file.
        path: PathBuf,
        /// The byte offset at which the corruption starts.
        offset: u64,
        /// A description of the corruption.
        reason: String,
    },
    /// Another process has the group open.
    #[error("{path} is locked: another process uses this raft storage; stop it first")]
    InUse {
        /// The path of the group's `in_use.lock` file.
        path: PathBuf,
    },
    /// An appended entry does not directly follow the last entry of the log.
    #[error("entry {got} does not follow the log, which continues at {want}")]
    Gap {
        /// The next index of the log.
        want: u64,
        /// The index of the rejected entry.
        got: u64,
    },
    /// The entry was purged or is not written yet.
    #[error("entry {index} is not in the log, which holds {first}..{next}")]
    NotFound {
        /// The index of the requested entry.
        index: u64,
        /// Index of the first entry in the log.
        first: u64,
        /// The index after the last entry in the log.
        next: u64,
    },
    /// The disk's writer has stopped.
    #[error("the raft log is closed")]
    Closed,
}

impl LogError {
    /// Returns a `map_err` closure that adds the action and path to an I/O error.
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { action, path, source }
    }
}

//! Errors of `ozone fs` commands, and whether each one ends the command or affects only one path.

use std::io;

use ozone_client::fs::FsError;
use ozone_client::fs::glob::PatternError;
use ozone_config::ConfigError;

/// Why a command, or its work on one path, did not succeed.
#[derive(Debug)]
pub enum CommandError {
    /// The path does not exist. Holds the error message.
    NotFound(String),
    /// The destination path already exists. Holds the error message.
    AlreadyExists(String),
    /// An error to report, after which the command continues with the next path.
    Message(String),
    /// Invalid arguments. The error is reported with the usage text, and the command ends.
    Illegal(String),
    /// An error that is reported and ends the command.
    Fatal(String),
    /// The reader closed the output pipe, so the command ends silently.
    BrokenPipe,
}

impl CommandError {
    /// Returns the error message.
    pub fn text(&self) -> &str {
        match self {
            Self::NotFound(text)
            | Self::AlreadyExists(text)
            | Self::Message(text)
            | Self::Illegal(text)
            | Self::Fatal(text) => text,
            Self::BrokenPipe => "Broken pipe",
        }
    }

    /// Creates an error in Hadoop's `` `path': what `` format (`PathIOException`).
    pub fn path(path: &str, what: &str) -> Self {
        Self::Message(format!("`{path}': {what}"))
    }

    /// There is no such path.
    pub fn missing(path: &str) -> Self {
        Self::NotFound(format!("`{path}': No such file or directory"))
    }

    /// Like [`Self::missing`], but appends the full path if it differs from the path as given.
    pub fn missing_in_full(path: &str, full: &str) -> Self {
        let more =
            if full == path.trim_end_matches('/') { String::new() } else { format!(": `{full}'") };
        Self::NotFound(format!("`{path}': No such file or directory{more}"))
    }

    /// A directory is where a file should be.
    pub fn is_directory(path: &str) -> Self {
        Self::path(path, "Is a directory")
    }

    /// A file is where a directory should be.
    pub fn is_not_directory(path: &str) -> Self {
        Self::path(path, "Is not a directory")
    }

    /// Creates the error for a destination that already exists.
    pub fn exists(path: &str) -> Self {
        Self::path(path, "File exists")
    }

    /// Creates a generic I/O error for an operation that failed without giving a reason.
    pub fn failed(path: &str) -> Self {
        Self::path(path, "Input/output error")
    }

    /// Like [`Self::failed`], but names the operation and, if given, its target.
    pub fn failed_to(operation: &str, path: &str, target: Option<&str>) -> Self {
        let target = target.map(|target| format!(" to `{target}'")).unwrap_or_default();
        Self::Message(format!("{operation} `{path}'{target}: Input/output error"))
    }
}

impl From<FsError> for CommandError {
    fn from(error: FsError) -> Self {
        let text = error.to_string();
        match error {
            FsError::NotFound(_) => Self::NotFound(text),
            FsError::AlreadyExists(_) => Self::AlreadyExists(text),
            FsError::Illegal(_) => Self::Illegal(text),
            FsError::Unsupported(_) => Self::Fatal(text),
            _ => Self::Message(text),
        }
    }
}

impl From<PatternError> for CommandError {
    fn from(error: PatternError) -> Self {
        Self::Message(error.to_string())
    }
}

impl From<io::Error> for CommandError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::BrokenPipe,
            io::ErrorKind::NotFound => Self::NotFound(error.to_string()),
            // File errors carry their file name, so a bare disk-full error comes from stdout.
            io::ErrorKind::StorageFull => Self::Message(format!("standard output: {error}")),
            _ => Self::Message(error.to_string()),
        }
    }
}

impl From<ConfigError> for CommandError {
    fn from(error: ConfigError) -> Self {
        Self::Fatal(error.to_string())
    }
}

impl From<ozone_client::ClientError> for CommandError {
    fn from(error: ozone_client::ClientError) -> Self {
        FsError::from(error).into()
    }
}

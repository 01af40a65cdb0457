//! Error messages and exit codes of failed commands.

use std::fmt;
use std::io;
use std::path::Path;
use std::process::ExitCode;

use crate::output::stderr_line;
use ozone_client::ClientError;
use ozone_config::ConfigError;

/// Exit code of a wrong command line (picocli's).
pub const EXIT_USAGE: u8 = 2;
/// Exit code of a command that failed (-1 in Java).
pub const EXIT_FAILED: u8 = 255;

/// Exit code after Ctrl-C (128 and the signal's number).
pub const EXIT_INTERRUPTED: u8 = 130;

/// A command that did not succeed.
#[derive(Debug)]
pub enum Failure {
    /// The command line is invalid.
    Usage {
        /// The first line of the error message.
        line: String,
        /// A usage hint printed after the first line; may be empty.
        hint: String,
    },
    /// The command failed.
    Failed {
        /// The error message. Only its first line is printed without `--verbose`.
        line: String,
        /// Chain of causes.
        causes: Vec<String>,
    },
    /// The command failed and has already printed its errors; only the exit code remains to be set.
    Said,
    /// The command has printed its result and exits with this code.
    Status(u8),
    /// The reader closed the output pipe. The command exits silently with success.
    BrokenPipe,
}

impl Failure {
    /// Creates a failure with a message and no causes.
    pub fn new(line: impl Into<String>) -> Self {
        Self::Failed { line: line.into(), causes: Vec::new() }
    }

    /// Creates a usage error without a hint.
    pub fn usage(line: impl Into<String>) -> Self {
        Self::Usage { line: line.into(), hint: String::new() }
    }

    /// Creates a failure for an I/O error on a local file (`GenericCli.handleFileSystemException`).
    pub fn file(path: &Path, error: &io::Error) -> Self {
        let what = match error.kind() {
            io::ErrorKind::NotFound => "File not found",
            io::ErrorKind::PermissionDenied => "Access denied",
            io::ErrorKind::AlreadyExists => "File already exists",
            io::ErrorKind::BrokenPipe => return Self::BrokenPipe,
            kind => {
                let more = what_to_do(kind).map(|text| format!("; {text}")).unwrap_or_default();
                return Self::new(format!("Error: {}: {error}{more}", path.display()));
            }
        };
        Self::new(format!("Error: {what}: {}", path.display()))
    }

    /// Converts a client error, prefixing block read and write errors with the key name. Other
    /// errors already name their subject.
    pub fn about(key: &str, error: ClientError) -> Self {
        let is_about_data = matches!(error, ClientError::Block(_));
        match Self::from(error) {
            Self::Failed { line, causes } if is_about_data => {
                Self::Failed { line: format!("{key}: {line}"), causes }
            }
            other => other,
        }
    }

    /// Prints the failure on stderr and returns the exit code.
    pub fn report(&self, verbose: bool) -> ExitCode {
        match self {
            Self::BrokenPipe => ExitCode::SUCCESS,
            Self::Said => ExitCode::from(EXIT_FAILED),
            Self::Status(code) => ExitCode::from(*code),
            Self::Usage { line, hint } => {
                stderr_line!("{line}");
                if !hint.is_empty() {
                    stderr_line!("{hint}");
                }
                ExitCode::from(EXIT_USAGE)
            }
            Self::Failed { line, causes } => {
                let shown = if verbose { line } else { line.lines().next().unwrap_or_default() };
                stderr_line!("{shown}");
                if verbose {
                    for cause in causes {
                        stderr_line!("Caused by: {cause}");
                    }
                }
                ExitCode::from(EXIT_FAILED)
            }
        }
    }
}

/// Returns a suggested fix for I/O errors whose system message offers none.
fn what_to_do(kind: io::ErrorKind) -> Option<&'static str> {
    Some(match kind {
        io::ErrorKind::IsADirectory => "specify a file",
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "free some space, or choose a path on another disk"
        }
        io::ErrorKind::ReadOnlyFilesystem => "choose a writable path",
        io::ErrorKind::InvalidFilename => "choose a shorter name",
        _ => return None,
    })
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Usage { line, .. } | Self::Failed { line, .. } => f.write_str(line),
            Self::Said => f.write_str("failed; see the errors above"),
            Self::Status(code) => write!(f, "exit code {code}"),
            Self::BrokenPipe => f.write_str("broken pipe"),
        }
    }
}

impl std::error::Error for Failure {}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        with_causes(&error)
    }
}

/// A failure that shows the error's causes with `--verbose`.
pub fn with_causes(error: &dyn std::error::Error) -> Failure {
    let mut causes = Vec::new();
    let mut cause = error.source();
    while let Some(error) = cause {
        causes.push(error.to_string());
        cause = error.source();
    }
    Failure::Failed { line: error.to_string(), causes }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self::new(format!("{error:#}"))
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        Self::new(error.to_string())
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self::BrokenPipe;
        }
        Self::new(error.to_string())
    }
}

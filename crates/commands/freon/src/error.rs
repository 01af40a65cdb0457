//! Errors of Freon load tests.

use hdds_client::BlockError;
use hdds_client::addresses::AddressError;
use hdds_client::raft_group::RaftGroupError;
use hdds_client::scm::ScmError;
use ozone_client::ClientError;
use ozone_client::fs::FsError;
use ozone_config::ConfigError;
use thiserror::Error;

/// Why an operation, or a whole run, failed.
#[derive(Debug, Error)]
pub enum FreonError {
    /// A volume, bucket or key operation failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A file system operation failed.
    #[error(transparent)]
    Fs(#[from] FsError),
    /// A request to an S3 endpoint failed.
    #[error("{0}")]
    S3(String),
    /// A request to a datanode failed.
    #[error(transparent)]
    Block(#[from] BlockError),
    /// A request to a pipeline's Raft group failed.
    #[error(transparent)]
    RaftGroup(#[from] RaftGroupError),
    /// A request to SCM failed.
    #[error(transparent)]
    Scm(#[from] ScmError),
    /// A setting is missing or malformed.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The addresses of the cluster are not configured.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// A local I/O operation failed, such as on a socket or the terminal.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// A command-line option has an invalid value.
    #[error("{0}")]
    Usage(String),
    /// Validation failed: a result differs from what was expected.
    #[error("{0}")]
    Wrong(String),
    /// The run finished with failures, which are listed in the printed report.
    #[error("One or more freon test is failed.")]
    TestsFailed,
    /// Ctrl-C; the report was printed.
    #[error("interrupted")]
    Interrupted,
}

impl FreonError {
    /// Returns the category under which this failure is counted: the server's status code, if there
    /// is one.
    pub fn kind(&self) -> String {
        match self {
            Self::Client(ClientError::Om(error)) => error.status.as_str_name().to_owned(),
            Self::Client(ClientError::Block(error)) | Self::Block(error) => block_kind(error),
            Self::Client(ClientError::Rpc(..)) => "RPC".to_owned(),
            Self::RaftGroup(RaftGroupError::StateMachine { class, .. }) => {
                class.rsplit('.').next().unwrap_or(class).to_owned()
            }
            Self::RaftGroup(_) => "PIPELINE".to_owned(),
            Self::Fs(error) => error.status().map_or("OTHER", |it| it.as_str_name()).to_owned(),
            Self::S3(_) => "S3".to_owned(),
            Self::Scm(_) => "SCM".to_owned(),
            Self::Wrong(_) => "WRONG_DATA".to_owned(),
            _ => "OTHER".to_owned(),
        }
    }
}

fn block_kind(error: &BlockError) -> String {
    match error {
        BlockError::Refused { code, .. } => code.as_str_name().to_owned(),
        BlockError::Unreachable { .. } => "UNREACHABLE".to_owned(),
        _ => "BLOCK".to_owned(),
    }
}

//! The state of this gateway's writer for an open file.

use ozone_gateway::Upload;

use crate::exception::Exception;

#[derive(Default)]
pub enum Stream {
    /// This gateway has no writer. The next request resumes the file, if that is possible.
    #[default]
    Detached,
    Writing(Upload),
    /// The client cannot continue. The writer is kept if it can still close the file with the data that have arrived.
    Failed(Exception, Option<Upload>),
    /// This gateway has closed the file.
    Closed,
}

impl Stream {
    pub fn writer(&self) -> Option<&Upload> {
        match self {
            Self::Writing(writer) | Self::Failed(_, Some(writer)) => Some(writer),
            Self::Detached | Self::Failed(_, None) | Self::Closed => None,
        }
    }

    /// Takes the writer for one call. If it is not put back, as after an error or a cancellation, the stream stays detached.
    pub fn take(&mut self) -> Option<Upload> {
        match std::mem::take(self) {
            Self::Writing(writer) => Some(writer),
            other => {
                *self = other;
                None
            }
        }
    }

    /// Marks the stream as failed, unless it has already failed or is closed.
    pub fn fail(&mut self, cause: &Exception) {
        if matches!(self, Self::Detached | Self::Writing(_)) {
            *self = Self::Failed(cause.clone(), self.take());
        }
    }

    /// Ends the stream without its client, and returns the writer that can close the file.
    pub fn revoke(&mut self) -> Option<Upload> {
        match std::mem::replace(self, Self::Closed) {
            Self::Writing(writer) | Self::Failed(_, Some(writer)) => Some(writer),
            Self::Detached | Self::Failed(_, None) | Self::Closed => None,
        }
    }
}

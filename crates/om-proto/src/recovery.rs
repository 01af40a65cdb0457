//! Messages with which administrators query and release the hold after a restore, and with which a job carries its epoch.
//! Java Ozone has none of them.

use bytes::Bytes;
use prost::Message;

pub use crate::schemas::epoch::{
    EpochNotice, EpochRequest, EpochResponse, JobStep, ProtectionRecord,
};

/// The RPC method of `OMAdminProtocol` that queries the epoch and releases the hold.
pub const METHOD: &str = "getEpoch";
/// The RPC method of `OMAdminProtocol` with which any member updates its [`ProtectionRecord`], and returns it.
pub const RECORD_METHOD: &str = "recordProtections";

impl JobStep {
    /// A step of a job that has this epoch, or none yet.
    pub fn new(epoch: Option<u64>) -> Self {
        Self { is_of_job: true, epoch }
    }

    /// Finds it in an encoded `OMRequest`.
    pub fn of(request: &[u8]) -> Option<Self> {
        Self::decode(request).ok().filter(|step| step.is_of_job)
    }
}

impl EpochNotice {
    /// Says that a step was rejected.
    pub const REJECTION: Self = Self { epoch: None, is_rejected: true };

    /// Names the current epoch.
    pub fn new(epoch: u64) -> Self {
        Self { epoch: Some(epoch), is_rejected: false }
    }

    /// Merges those of an encoded `OMResponse`.
    pub fn of(response: &[u8]) -> Self {
        Self::decode(response).unwrap_or_default()
    }

    /// Returns an encoded `OMResponse` with this notice.
    pub fn append_to(self, response: &[u8]) -> Bytes {
        [response, &self.encode_to_vec()].concat().into()
    }
}

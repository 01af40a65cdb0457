//! Messages with which administrators query and release the hold after a restore. Java Ozone has none of them.

pub use crate::schemas::epoch::{EpochRequest, EpochResponse};

/// The RPC method of `OMAdminProtocol` that queries the epoch and releases the hold.
pub const METHOD: &str = "getEpoch";

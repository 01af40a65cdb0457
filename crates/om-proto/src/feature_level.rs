//! Messages about the feature level of the Ozone Managers. Java Ozone has none of them.

pub use crate::schemas::feature_level::{LowerRequest, LowerResponse, Newcomer};

/// The RPC method of `OMAdminProtocol` that lowers the level.
pub const LOWER_METHOD: &str = "lowerFeatureLevel";

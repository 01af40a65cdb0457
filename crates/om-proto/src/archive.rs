//! Messages with which administrators examine the archive of an OM service. Java Ozone has none of them.

pub use crate::schemas::archive_admin::{Action, History, Request, Response, Span, Stream};

/// The RPC method of `OMAdminProtocol`.
pub const METHOD: &str = "archive";

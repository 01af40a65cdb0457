//! Messages with which SCM says where the archives of OM services may be. Java Ozone has none of them.

pub use crate::schemas::archive_locations::{Container, Datanode, Request, Response};

/// The method of `StorageContainerLocationProtocol`.
pub const METHOD: &str = "locateArchives";

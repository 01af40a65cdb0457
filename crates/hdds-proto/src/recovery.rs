//! Messages with which SCM coordinates backups and recoveries. Java Ozone has none of them.
//!
//! They travel in the method [`METHOD`] of the container location protocol. `docs/adr` explains epochs, holds and protections.

pub use crate::schemas::recovery::{
    Backup, BeginBackup, Cancel, Cause, Describe, Description, EndBackup, Epoch, Hold, KeptBlocks,
    Protection, Request, Response, Retain, Sender, Service, Standing, State, Unprotect,
    request::Command,
};

/// The method of `StorageContainerLocationProtocol`.
pub const METHOD: &str = "recovery";

impl From<Command> for Request {
    fn from(command: Command) -> Self {
        Self { command: Some(command) }
    }
}

impl State {
    /// The record of a service.
    pub fn service(&self, id: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.id == id)
    }
}

//! Messages with which SCM coordinates backups and recoveries. Java Ozone has none of them.
//!
//! They travel in the method [`METHOD`] of the container location protocol. `docs/adr` explains epochs, holds and protections.

pub use crate::schemas::recovery::{
    Backup, BeginBackup, Cancel, Cause, Describe, Description, EndBackup, Epoch, Expire, Hold,
    Keep, Kept, KeptBlocks, KeptSpan, Protection, Request, RequestHold, Response, Retain, Sender,
    Service, Standing, State, Unprotect, request::Command,
};

/// For how long a history stays after a restore has replaced it.
pub const ABANDONED_HISTORY_MS: u64 = 7 * 86_400_000;

/// The method of `StorageContainerLocationProtocol`.
pub const METHOD: &str = "recovery";

impl From<Command> for Request {
    fn from(command: Command) -> Self {
        Self { command: Some(command) }
    }
}

impl From<Unprotect> for Expire {
    fn from(Unprotect { protection }: Unprotect) -> Self {
        Self { before_ms: u64::MAX, includes_backups: true, protection }
    }
}

impl Protection {
    /// Whether it is for a backup.
    pub fn is_backup(&self) -> bool {
        !self.is_window && self.from_ms.is_none()
    }
}

impl Hold {
    /// Whether SCM has lost a part of its history.
    pub fn is_for_lost_history(&self) -> bool {
        self.epoch.is_none() && !self.is_requested
    }
}

impl Kept {
    /// Whether the keys of a past time have all their blocks.
    pub fn contains(&self, time_ms: u64) -> bool {
        let covers = |it: &KeptSpan| (it.from_ms..=it.to_ms.unwrap_or(u64::MAX)).contains(&time_ms);
        self.since_ms <= time_ms || self.spans.iter().any(covers)
    }
}

impl State {
    /// The record of a service.
    pub fn service(&self, id: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.id == id)
    }
}

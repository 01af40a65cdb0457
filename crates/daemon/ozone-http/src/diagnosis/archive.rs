//! What an Ozone Manager reports of its archive.

use serde::{Deserialize, Serialize};

/// The archive of an Ozone Manager.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct ArchiveState {
    /// It has a checkpoint and all changes since, up to the lag.
    pub restorable: bool,
    /// Blocks are freed without waiting for it.
    pub suspended: bool,
    /// The age of the oldest change that it lacks.
    pub lag_seconds: u64,
    /// The retention time.
    pub window_seconds: u64,
    /// The first and the last time of each span that can be restored with all its data, in seconds since 1970; the oldest first.
    pub restorable_spans: Vec<(u64, u64)>,
    /// What can be restored, or why nothing can, for an operator. Earlier releases do not report it.
    pub summary: Option<String>,
    /// The number of blocks that it keeps but cannot read.
    pub unreadable_blocks: u64,
    /// Why the first of them cannot be read.
    pub unreadable_cause: Option<String>,
    /// Its size on one replica.
    pub bytes: u64,
    /// The current failure.
    pub error: Option<String>,
    /// For how long its blocks could not be listed.
    pub unchecked_seconds: u64,
}

/// Why an Ozone Manager has no archive.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct NoArchive {
    /// The cause.
    pub cause: String,
    /// How to get one; `None` if the operator wants none.
    pub advice: Option<String>,
    /// Whether a retention time is set, for which the operator expects an archive.
    pub has_retention: bool,
    /// If it waits for datanodes, how many it needs.
    pub needed_datanodes: Option<usize>,
}

impl NoArchive {
    /// See [`ArchiveState::summary`].
    pub fn summary(&self) -> String {
        format!("cannot restore from the datanodes: {}", self.cause)
    }
}

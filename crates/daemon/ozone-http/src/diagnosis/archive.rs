//! What an Ozone Manager reports of its archive.

use serde::{Deserialize, Serialize};

/// The archive of an Ozone Manager.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct ArchiveState {
    /// Whether the archive has a checkpoint and all changes since, up to the lag.
    pub restorable: bool,
    /// Whether blocks are freed without waiting for the archive.
    pub suspended: bool,
    /// The age of the oldest change that the archive lacks.
    pub lag_seconds: u64,
    /// The retention time.
    pub window_seconds: u64,
    /// The first and the last time of each span that can be restored with all its data, in seconds since 1970; the oldest first.
    pub restorable_spans: Vec<(u64, u64)>,
    /// What can be restored, or why nothing can, for an operator. Earlier releases do not report it.
    pub summary: Option<String>,
    /// The number of blocks that the Ozone Manager keeps but cannot read.
    pub unreadable_blocks: u64,
    /// Why the first of those blocks cannot be read.
    pub unreadable_cause: Option<String>,
    /// The size of the archive on one replica.
    pub bytes: u64,
    /// The current failure.
    pub error: Option<String>,
    /// For how long the archive's blocks could not be listed.
    pub unchecked_seconds: u64,
}

/// Why an Ozone Manager has no archive.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct NoArchive {
    /// The cause.
    pub cause: String,
    /// How to get an archive; `None` if the operator wants none.
    pub advice: Option<String>,
    /// Whether a retention time is set, for which the operator expects an archive.
    pub has_retention: bool,
    /// If the archive waits for datanodes, how many it needs.
    pub needed_datanodes: Option<usize>,
}

impl NoArchive {
    /// See [`ArchiveState::summary`].
    pub fn summary(&self) -> String {
        format!("cannot restore from the datanodes: {}", self.cause)
    }
}

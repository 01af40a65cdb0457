//! The release that this process runs. The program declares it at its start, so that a new commit recompiles no library.

use std::fmt;
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

static RUNNING: OnceLock<Release> = OnceLock::new();

/// What identifies a build of Ozonide.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Release {
    /// The version, such as `0.1.0`.
    pub version: String,
    /// The abbreviated hash of the commit, or `unknown`.
    pub commit: String,
    /// The data format that the build writes.
    pub data_format: u32,
    /// The highest feature level that the build's Ozone Manager applies.
    pub feature_level: u32,
}

impl Release {
    /// Describes a build.
    pub fn new(version: &str, commit: &str, data_format: u32, feature_level: u32) -> Self {
        Self { version: version.to_owned(), commit: commit.to_owned(), data_format, feature_level }
    }

    /// Declares that this process runs this release. Only the first call counts.
    pub fn declare(self) {
        RUNNING.get_or_init(|| self);
    }

    /// The release of this process; `None` in a program that has declared none, such as a test.
    pub fn running() -> Option<&'static Self> {
        RUNNING.get()
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { version, commit, data_format, feature_level } = self;
        write!(
            f,
            "{version}, commit {commit}, data format {data_format}, feature level {feature_level}"
        )
    }
}

//! What Ozonide adds to Ozone's snapshots: restore and schedules.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::disks::RestorePhase;
use crate::extended::{Extended, read_result, write_result};
pub use crate::schemas::extended::{PlanRestore, Restore, RestorePlan, RestoreStep, Restored};
use crate::{OmRequest, OmResponse};

/// The name under which a bucket's snapshots appear at its root.
pub const DIRECTORY: &str = ".snapshot";
/// The message of a successful `GetSnapshotInfo` whose exclusive size is the one last stored in the background.
pub const SIZE_OUTDATED: &str = "The exclusive size may be outdated";
/// The property of a bucket that holds its [`Schedule`], as JSON; empty for none.
pub const SCHEDULE_PROPERTY: &str = "Snapshot-Schedule";
/// The most names in one [`Restore`] request.
pub const RESTORE_NAMES_MAX: usize = 1000;
/// How long a snapshot stays pinned after the last request of a restore that has not ended.
pub const PIN_TIMEOUT: Duration = Duration::from_secs(300);

/// A path that a user typed, such as `/dir`, `./dir` or `.`, relative to its bucket.
pub fn relative_path(typed: &str) -> &str {
    let relative = typed.strip_prefix("./").unwrap_or(typed).trim_start_matches('/');
    if relative == "." { "" } else { relative }
}

/// Splits `.snapshot/<snapshot>/<key>`; the key may be empty.
pub fn split(name: &str) -> Option<(&str, &str)> {
    let rest = name.strip_prefix(DIRECTORY)?.strip_prefix('/')?;
    let (snapshot, key) = rest.split_once('/').unwrap_or((rest, ""));
    (!snapshot.is_empty()).then_some((snapshot, key))
}

/// How often the Ozone Manager takes a snapshot of a bucket, and how many of those it retains.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Schedule {
    /// The interval between scheduled snapshots, in seconds.
    pub every_seconds: u64,
    /// The number of scheduled snapshots to retain; older ones are deleted.
    pub keep: u32,
}

impl Schedule {
    /// A schedule that retains `keep` snapshots. The interval `every` is rounded down to seconds.
    pub fn new(every: Duration, keep: u32) -> Self {
        Self { every_seconds: every.as_secs(), keep }
    }

    /// Parses the JSON value of [`SCHEDULE_PROPERTY`]; `None` unless both numbers are at least 1.
    pub fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok().filter(|it: &Self| it.every_seconds > 0 && it.keep > 0)
    }

    /// Serializes the schedule as the JSON value of [`SCHEDULE_PROPERTY`].
    pub fn to_text(self) -> String {
        serde_json::to_string(&self).unwrap_or_default()
    }
}

impl Restore {
    /// A restore request with an empty list of names.
    pub fn new(volume: &str, bucket: &str, snapshot: &str) -> Self {
        let (volume, bucket, snapshot) = (volume.into(), bucket.into(), snapshot.into());
        Self { volume, bucket, snapshot, ..Self::default() }
    }

    /// Wraps the restore in an extended `OMRequest`.
    pub fn into_request(self) -> OmRequest {
        Extended::Restore(self).into_request()
    }
}

impl Restored {
    /// Stores the result in an `OMResponse`, as its echo payload.
    pub fn write_to(self, response: &mut OmResponse) {
        write_result(&self, response);
    }

    /// The inverse of [`Self::write_to`].
    pub fn from_response(response: &OmResponse) -> Option<Self> {
        read_result(response)
    }
}

impl PlanRestore {
    /// The request for the first page of a restore that deletes nothing.
    pub fn new(volume: &str, bucket: &str, snapshot: &str, path: &str) -> Self {
        let (volume, bucket, snapshot) = (volume.into(), bucket.into(), snapshot.into());
        Self { volume, bucket, snapshot, path: path.into(), ..Self::default() }
    }

    /// Turns the request into that for the page after `plan`. Returns false if there is none.
    pub fn advance(&mut self, mut plan: RestorePlan) -> bool {
        (self.path, self.is_literal, self.after) = (plan.path, true, plan.steps.pop());
        plan.has_more && self.after.is_some()
    }
}

impl Ord for RestoreStep {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        let [one, other] =
            [self, other].map(|it| (it.deletes, RestorePhase::of(&it.name), &it.name));
        one.cmp(&other)
    }
}

impl PartialOrd for RestoreStep {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl RestoreStep {
    /// The step that deletes or restores a name.
    pub fn new(deletes: bool, name: String) -> Self {
        Self { deletes, name }
    }
}

impl RestorePlan {
    /// Stores the plan in an `OMResponse`, as its echo payload.
    pub fn write_to(&self, response: &mut OmResponse) {
        write_result(self, response);
    }

    /// The inverse of [`Self::write_to`].
    pub fn from_response(response: &OmResponse) -> Option<Self> {
        read_result(response)
    }
}

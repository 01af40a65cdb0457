//! What Ozonide adds to Ozone's snapshots: restore and schedules.

use std::time::Duration;

use prost::Message;
use serde::{Deserialize, Serialize};

use crate::disks::RestorePhase;
use crate::extended::{Extended, read_result, write_result};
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

/// Restores keys and directories to their state in a snapshot. It is sent as an [`Extended`]
/// request.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Restore {
    #[prost(string, tag = "1")]
    pub volume: String,
    #[prost(string, tag = "2")]
    pub bucket: String,
    #[prost(string, tag = "3")]
    pub snapshot: String,
    /// Full names of keys and directories.
    #[prost(string, repeated, tag = "4")]
    pub names: Vec<String>,
    /// Instead of restoring the names, deletes those that the snapshot lacks.
    #[prost(bool, tag = "5")]
    pub deletes: bool,
    /// In log entries only: the leader's time, in milliseconds since 1970.
    #[prost(uint64, tag = "6")]
    pub now: u64,
    /// Begins a session, which pins the snapshot.
    #[prost(bool, tag = "7")]
    pub begins: bool,
    /// The session whose [`RestorePlan`] has the names; 0 for none. The plan has checked the quotas for the restore as a whole.
    #[prost(uint64, tag = "8")]
    pub session: u64,
    /// Ends the session.
    #[prost(bool, tag = "9")]
    pub ends: bool,
    /// A name is restored although a file has replaced its directory, or a directory its file.
    #[prost(bool, tag = "10")]
    pub replaces: bool,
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

/// The response to a [`Restore`], as the payload of an `EchoRPCResponse`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Restored {
    /// The number of leading names that were processed; the client sends the rest again.
    #[prost(uint32, tag = "1")]
    pub processed: u32,
    /// The number of keys and directories that were restored or deleted.
    #[prost(uint32, tag = "2")]
    pub changed: u32,
    /// The total size of the restored keys, in bytes.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// Nothing was done yet: the bucket's snapshots are being migrated from Java Ozone's format.
    #[prost(bool, tag = "4")]
    pub is_migrating: bool,
    /// The session that has begun; 0 if the Ozone Managers do not support sessions.
    #[prost(uint64, tag = "5")]
    pub session: u64,
    /// The number of files and directories that were deleted for [`Restore::replaces`].
    #[prost(uint32, tag = "6")]
    pub replaced: u32,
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

/// Asks what a restore has to change, and whether all of that is allowed. It is sent as an [`Extended`] request.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct PlanRestore {
    #[prost(string, tag = "1")]
    pub volume: String,
    #[prost(string, tag = "2")]
    pub bucket: String,
    #[prost(string, tag = "3")]
    pub snapshot: String,
    /// A key or directory; empty for the whole bucket.
    #[prost(string, tag = "4")]
    pub path: String,
    /// The path is a name from a listing, so no other spelling of it may be tried.
    #[prost(bool, tag = "5")]
    pub is_literal: bool,
    /// What the snapshot lacks is to be deleted.
    #[prost(bool, tag = "6")]
    pub deletes: bool,
    /// The last step of the previous page.
    #[prost(message, optional, tag = "7")]
    pub after: Option<RestoreStep>,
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

/// One name of a [`RestorePlan`]. Steps sort in the order of execution: by [`RestorePhase`], a directory before its content,
/// and deletions last.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct RestoreStep {
    /// The name is deleted instead of restored.
    #[prost(bool, tag = "1")]
    pub deletes: bool,
    #[prost(string, tag = "2")]
    pub name: String,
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

/// The response to a [`PlanRestore`], as the payload of an `EchoRPCResponse`.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct RestorePlan {
    /// The path as the snapshot spells it.
    #[prost(string, tag = "1")]
    pub path: String,
    #[prost(message, repeated, tag = "2")]
    pub steps: Vec<RestoreStep>,
    /// Another page follows.
    #[prost(bool, tag = "3")]
    pub has_more: bool,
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

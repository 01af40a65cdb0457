//! Holds and backups, as the leading SCM knows them, and what the archive can restore.

use hdds_proto::recovery::{Cause, Hold, Protection, Response, State};
use ozone_http::diagnosis::{ArchiveState, NoArchive};
use serde::Serialize;

use crate::Member;

/// SCM dates a backup and its protection in one call, at most this far apart.
const BEGIN_MS_MAX: u64 = 1_000;

/// The cluster's holds and backups.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Recovery {
    /// Why deletions are on hold, each with its duration in seconds.
    #[serde(skip)]
    pub(crate) holds: Vec<(String, u64)>,
    /// Whether one of the holds is for a lost part of SCM's history.
    #[serde(skip)]
    pub(crate) has_lost_history: bool,
    /// Whether no restore has followed a requested hold.
    #[serde(skip)]
    pub(crate) awaits_restore: bool,
    /// Nothing is deleted until an administrator releases the hold.
    pub on_hold: bool,
    /// The age of the newest backup. With several OM services, this is the greatest of their ages.
    pub newest_backup_age_seconds: Option<u64>,
    /// Whether a service's newest backup is neither protected nor within the retention time, so that deletions may have freed its blocks.
    pub newest_backup_may_lack_data: bool,
    /// The number of backups whose blocks are kept.
    pub protected_backups: usize,
    /// The size of the deleted blocks that are kept for those backups and for the retention time, on all replicas.
    pub protected_bytes: u64,
}

/// Returns the leader's reason for having no archive. If the leader reports none, returns that of another member.
pub(crate) fn absence(members: &[Member]) -> Option<&NoArchive> {
    let reported =
        members.iter().filter_map(|it| Some((it.role, it.findings.diagnosis.no_archive.as_ref()?)));
    reported.min_by_key(|(role, _)| *role).map(|(_, absence)| absence)
}

pub(crate) fn summary(archive: Option<&ArchiveState>, members: &[Member]) -> String {
    let reported = match archive {
        Some(archive) => archive.summary.clone(),
        None => absence(members).map(NoArchive::summary),
    };
    reported.unwrap_or_else(|| "unknown: the Ozone Managers do not report it".to_owned())
}

/// Returns the cause and the start time of each hold.
///
/// An SCM that has lost its history treats every epoch as new, so only the hold for that loss is listed.
/// A requested hold is omitted once the restore that it prepared has added its own.
pub fn hold_causes(state: &State) -> Vec<(String, u64)> {
    let own = state.holds.iter().find(|hold| hold.is_for_lost_history());
    let holds = own.map_or(&state.holds[..], std::slice::from_ref);
    let named = holds.iter().filter(|hold| !hold.is_requested || holds.len() == 1);
    let mut causes: Vec<_> = named.map(|hold| (cause(hold), hold.since_ms)).collect();
    causes.dedup_by(|later, earlier| later.0 == earlier.0);
    causes
}

fn cause(hold: &Hold) -> String {
    match &hold.epoch {
        Some(epoch) if epoch.cause() == Cause::Recover => {
            format!("the OM service {} was recovered from a survivor", epoch.service)
        }
        Some(epoch) => {
            format!("the OM service {} was restored from a backup or its archive", epoch.service)
        }
        None if hold.is_requested => {
            "an administrator has requested it, or has begun a restore".to_owned()
        }
        None => "SCM was restored, recovered or rebuilt".to_owned(),
    }
}

impl From<Response> for Recovery {
    fn from(Response { state, now_ms, protected_bytes, .. }: Response) -> Self {
        let seconds = |since_ms: u64| now_ms.saturating_sub(since_ms) / 1_000;
        let backups = state.services.iter().filter_map(|it| it.newest_backup.as_ref());
        let complete = backups.filter(|backup| backup.taken_ms > 0);
        let may_lack_data = state.services.iter().any(|service| {
            let Some(backup) = service.newest_backup.as_ref().filter(|it| it.taken_ms > 0) else {
                return false;
            };
            let protects = |it: &Protection| {
                it.is_backup()
                    && it.until_ms > now_ms
                    && it.since_ms.abs_diff(backup.taken_ms) <= BEGIN_MS_MAX
            };
            backup.taken_ms.saturating_add(service.window_ms) <= now_ms
                && !state.protections.iter().any(protects)
        });
        Self {
            newest_backup_may_lack_data: may_lack_data,
            holds: hold_causes(&state)
                .into_iter()
                .map(|(it, since)| (it, seconds(since)))
                .collect(),
            has_lost_history: state.holds.iter().any(Hold::is_for_lost_history),
            awaits_restore: matches!(&state.holds[..], [hold] if hold.is_requested),
            on_hold: !state.holds.is_empty(),
            newest_backup_age_seconds: complete.map(|backup| seconds(backup.taken_ms)).max(),
            protected_backups: state.protections.iter().filter(|it| it.is_backup()).count(),
            protected_bytes,
        }
    }
}

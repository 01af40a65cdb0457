//! Holds and backups, as the leading SCM knows them.

use hdds_proto::recovery::{Cause, Hold, Response, State};
use serde::Serialize;

/// Holds and backups.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Recovery {
    /// Why deletions are on hold, each with its duration in seconds.
    #[serde(skip)]
    pub(crate) holds: Vec<(String, u64)>,
    /// Nothing is deleted until an administrator releases the hold.
    pub on_hold: bool,
    /// Of several OM services, the oldest.
    pub newest_backup_age_seconds: Option<u64>,
    /// Backups whose blocks are kept.
    pub protected_backups: usize,
    /// Deleted blocks that are kept for them and for the window of an archive, on all replicas.
    pub protected_bytes: u64,
}

/// What has caused each hold, and since when. An SCM that has lost its history takes every epoch for a new one, so its own hold
/// stands for all.
pub fn hold_causes(state: &State) -> Vec<(String, u64)> {
    let own = state.holds.iter().find(|hold| hold.epoch.is_none());
    let holds = own.map_or(&state.holds[..], std::slice::from_ref);
    let mut causes: Vec<_> = holds.iter().map(|hold| (cause(hold), hold.since_ms)).collect();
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
        None => "SCM was restored, recovered or rebuilt".to_owned(),
    }
}

impl From<Response> for Recovery {
    fn from(Response { state, now_ms, protected_bytes, .. }: Response) -> Self {
        let seconds = |since_ms: u64| now_ms.saturating_sub(since_ms) / 1_000;
        let backups = state.services.iter().filter_map(|it| it.newest_backup.as_ref());
        let complete = backups.filter(|backup| backup.taken_ms > 0);
        Self {
            holds: hold_causes(&state)
                .into_iter()
                .map(|(it, since)| (it, seconds(since)))
                .collect(),
            on_hold: !state.holds.is_empty(),
            newest_backup_age_seconds: complete.map(|backup| seconds(backup.taken_ms)).max(),
            protected_backups: state.protections.iter().filter(|it| !it.is_window).count(),
            protected_bytes,
        }
    }
}

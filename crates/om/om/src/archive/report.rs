//! What `status`, the console and the metrics show of the archive.

use std::fmt;
use std::time::Duration;

use om_archive::{History, Keys, Member, Status};
use ozone_http::diagnosis::{ArchiveState, NoArchive};
use ozone_metrics::Records;

use super::Archive;
use super::settings::ENABLED;

/// The archive does not count as current if it lags this much, or could not be listed for this long.
const STALE: Duration = Duration::from_secs(30);

/// What an operator can restore. Times are in seconds since 1970.
pub(super) enum Offer {
    /// The first and the last time of each span; never empty.
    Spans {
        spans: Vec<(u64, u64)>,
        adds_latest: bool,
    },
    Latest,
    Only(u64),
    Nothing(&'static str),
    Unknown(String),
}

fn utc(seconds: u64) -> impl fmt::Display {
    chrono::DateTime::from_timestamp(seconds.cast_signed(), 0).unwrap_or_default()
}

impl fmt::Display for Offer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Spans { spans, adds_latest } => {
                let (first, last) = (spans[0].0, spans[spans.len() - 1].1);
                write!(f, "can restore from {} to {}", utc(first), utc(last))?;
                match spans[..] {
                    [_] => Ok(()),
                    [(_, end), (start, _)] => {
                        write!(f, ", except between {} and {}", utc(end), utc(start))
                    }
                    _ => write!(
                        f,
                        ", with {} gaps that `ozone admin recovery status` shows",
                        spans.len() - 1
                    ),
                }?;
                f.write_str(if *adds_latest { ", and the latest state" } else { "" })
            }
            Self::Latest => write!(f, "can restore only the latest state"),
            Self::Only(seconds) => write!(f, "can restore only the state of {}", utc(*seconds)),
            Self::Nothing(cause) => write!(f, "cannot restore from the datanodes: {cause}"),
            Self::Unknown(error) => write!(f, "cannot check the archive: {error}"),
        }
    }
}

impl Archive {
    pub(super) fn now_ms(&self) -> u64 {
        self.member.settings.clock.now().recorded_ms()
    }

    pub(super) fn offer(&self, status: &Status) -> Offer {
        let now_ms = self.now_ms();
        let spans = status.points.spans(status.epoch, now_ms).into_iter();
        let spans = spans.map(|span| (span.start().div_ceil(1_000), span.end() / 1_000));
        let mut spans: Vec<_> = spans.filter(|(first, last)| first <= last).collect();
        // The first checkpoint after a restore often leaves a gap that has no whole second.
        spans.dedup_by(|later, earlier| {
            let follows = later.0 <= earlier.1 + 1;
            earlier.1 = if follows { later.1 } else { earlier.1 };
            follows
        });
        spans.retain(|(first, last)| first < last);
        let newest =
            status.points.histories(now_ms).into_iter().find(|it| it.writer.epoch <= status.epoch);
        let is_current = status.is_restorable && status.lag < STALE;
        let adds_latest =
            is_current && spans.iter().all(|(_, last)| last + STALE.as_secs() < now_ms / 1_000);
        match newest {
            _ if status.unchecked >= STALE => {
                Offer::Unknown(status.error.clone().unwrap_or_default())
            }
            _ if !spans.is_empty() => Offer::Spans { spans, adds_latest },
            _ if status.is_suspended => Offer::Nothing("the archive is suspended"),
            _ if is_current => Offer::Latest,
            _ if status.is_restorable => {
                Offer::Only((now_ms / 1_000).saturating_sub(status.lag.as_secs()))
            }
            Some(history) => Offer::Only(history.end.time_ms / 1_000),
            // A member that is not ready does not list the archive.
            None if !self.member.role().is_ready => {
                Offer::Unknown("this Ozone Manager is not ready".to_owned())
            }
            None => Offer::Nothing("no complete checkpoint was found yet"),
        }
    }

    /// Whether a history has changes that a restore has left out of this OM's own history.
    pub(super) fn is_abandoned(&self, history: &History) -> bool {
        self.member.history.origin().has_abandoned(history.end.index)
    }

    /// The state of the archive for `ozone admin status`; `None` if this OM does not archive.
    pub fn state(&self) -> Option<ArchiveState> {
        let (status, mut state) = (self.status()?, ArchiveState::default());
        let offer = self.offer(&status);
        let histories = status.points.histories(self.now_ms());
        state.summary = Some(match histories.iter().find(|it| self.is_abandoned(it)) {
            Some(it) => format!(
                "{offer}; a restore has abandoned the changes up to {}",
                utc(it.end.time_ms / 1_000)
            ),
            None => offer.to_string(),
        });
        if let Offer::Spans { spans, .. } = offer {
            state.restorable_spans = spans;
        }
        (state.restorable, state.suspended) = (status.is_restorable, status.is_suspended);
        (state.lag_seconds, state.unchecked_seconds) =
            (status.lag.as_secs(), status.unchecked.as_secs());
        (state.bytes, state.error) = (status.bytes, status.error);
        state.window_seconds = self.member.settings.archive.policy.window.as_secs();
        if let Some(unreadable) = status.unreadable {
            (state.unreadable_blocks, state.unreadable_cause) =
                (unreadable.count, Some(unreadable.cause));
        }
        Some(state)
    }

    /// Why this OM does not archive, with advice for the operator; `None` if it does archive.
    pub fn absence(&self) -> Option<NoArchive> {
        if self.is_enabled() {
            return None;
        }
        let (settings, mut absence) = (&self.member.settings.archive, NoArchive::default());
        let restart = "on all Ozone Managers, and restart them one by one";
        let (cause, remedy) = if self.member.history.is_read_only {
            ("this Ozone Manager was restored for inspection".to_owned(), None)
        } else if settings.is_decided {
            (format!("{ENABLED} is false"), None)
        } else if settings.lacks_keys {
            let remedy = format!("set {} and {ENABLED}=true {restart}", Keys::SETTING);
            ("the archive of a secure cluster needs a key file".to_owned(), Some(remedy))
        } else if let Some(needed) = settings.policy.optional_below {
            absence.needed_datanodes = Some(needed);
            (format!("the archive needs {needed} datanodes"), Some("add datanodes".to_owned()))
        } else {
            let remedy = format!("once all daemons run this release, set {ENABLED}=true {restart}");
            ("the archive is off after an upgrade or a migration".to_owned(), Some(remedy))
        };
        // An operator who keeps one replica of each key has decided against surviving the loss of a disk.
        let remedy = remedy.filter(|_| !settings.is_unreplicated || settings.has_retention);
        absence.advice = remedy.map(|remedy| {
            format!("{remedy} (docs/recover/archive.md). To do without, set {ENABLED}=false")
        });
        (absence.cause, absence.has_retention) = (cause, settings.has_retention);
        Some(absence)
    }

    /// Adds the metrics `archive_metrics_*`.
    pub fn collect(&self, records: &mut Records) {
        let status = self.status().unwrap_or_default();
        let (cannot_restore, oldest_seconds) = match (self.absence(), self.offer(&status)) {
            (Some(absence), _) => (absence.advice.is_some(), None),
            (None, Offer::Spans { spans, .. }) => (false, Some(spans[0].0)),
            (None, offer) => (matches!(offer, Offer::Nothing(_) | Offer::Unknown(_)), None),
        };
        let age_seconds = oldest_seconds.map_or(0, |it| (self.now_ms() / 1_000).saturating_sub(it));
        (records.record("ArchiveMetrics"))
            .gauge("Enabled", u64::from(self.is_enabled()))
            .gauge("Restorable", u64::from(status.is_restorable))
            .gauge("CannotRestore", u64::from(cannot_restore))
            .gauge("OldestStateAgeSeconds", age_seconds)
            .gauge("Suspended", u64::from(status.is_suspended))
            .gauge("LagSeconds", status.lag.as_secs_f64())
            .gauge("StoredBytes", status.bytes)
            .gauge("UnreadableBlocks", status.unreadable.map_or(0, |it| it.count))
            .counter("WrittenBytes", status.written_bytes)
            .counter("Appends", status.appends)
            .counter("Checkpoints", status.checkpoints);
    }
}

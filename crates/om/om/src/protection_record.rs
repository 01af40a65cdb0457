//! This member's copy of the time until which SCM protects backups. An SCM that has lost its history has forgotten its protections, and
//! the release of its hold takes that time from here and from the archive.

use std::path::{Path, PathBuf};

use hdds_proto::recovery::{Hold, State};
use ozone_daemon::{durable, tasks};
use parking_lot::Mutex;

/// The file beside `om.db`. Its content is `TIME ID`.
const FILE: &str = "om-protected-until";

/// The protection of a backup that expires last. Both fields are 0 if there is none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Longest {
    until_ms: u64,
    id: u64,
}

impl Longest {
    fn parse(text: &str) -> Option<Self> {
        let (until_ms, id) = text.trim().split_once(' ')?;
        Some(Self { until_ms: until_ms.parse().ok()?, id: id.parse().ok()? })
    }

    /// Returns what is known after a response of SCM. Only an SCM that has known a protection can have ended it.
    fn after(known: Option<Self>, state: &State) -> Option<Self> {
        let backups = state.protections.iter().filter(|it| it.is_backup());
        let reported = (backups.max_by_key(|it| it.until_ms))
            .map_or_else(Self::default, |it| Self { until_ms: it.until_ms, id: it.id });
        let has_lost_history = state.holds.iter().any(Hold::is_for_lost_history);
        let Some(known) = known else { return (!has_lost_history).then_some(reported) };
        // An SCM on an empty or outdated disk notices its loss only later, but its ids show it at once.
        let has_forgotten = has_lost_history || state.last_protection < known.id;
        Some(if has_forgotten && reported.until_ms < known.until_ms { known } else { reported })
    }
}

pub(crate) struct ProtectionRecord {
    path: PathBuf,
    known: Mutex<Option<Longest>>,
    /// The content of the file. The lock is held during a write.
    saved: tokio::sync::Mutex<Option<Longest>>,
}

impl ProtectionRecord {
    /// Reads the record. An unreadable one counts as unknown, which keeps more data.
    pub fn read(directory: &Path) -> Self {
        let path = directory.join(FILE);
        let saved = std::fs::read_to_string(&path).ok().and_then(|text| Longest::parse(&text));
        Self { path, known: Mutex::new(saved), saved: saved.into() }
    }

    /// When the last protection expires; 0 if there is none, and `None` if this member has never heard from an SCM that knew it.
    pub fn until_ms(&self) -> Option<u64> {
        self.known.lock().map(|it| it.until_ms)
    }

    /// As [`Self::until_ms`], but `None` unless the file has the same. It waits for a write that is in progress.
    pub async fn saved_until_ms(&self) -> Option<u64> {
        let saved = *self.saved.lock().await;
        saved.filter(|_| saved == *self.known.lock()).map(|it| it.until_ms)
    }

    /// Updates the record from a response of SCM. The next call repeats a failed write.
    pub async fn update(&self, state: &State) {
        let has_changed = {
            let mut known = self.known.lock();
            let next = Longest::after(*known, state);
            std::mem::replace(&mut *known, next) != next
        };
        // Callers do not queue behind a slow disk.
        let Ok(mut saved) = self.saved.try_lock() else { return };
        let Some(known) = self.known.lock().filter(|it| *saved != Some(*it)) else { return };
        let (path, text) = (self.path.clone(), format!("{} {}\n", known.until_ms, known.id));
        match tasks::spawn_blocking(move || durable::replace(&path, text.as_bytes())).await {
            Ok(Ok(())) => *saved = Some(known),
            Ok(Err(error)) if has_changed => {
                tracing::warn!(%error, "failed to write {FILE}; will retry");
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use hdds_proto::recovery::Protection;

    use super::*;

    const KNOWN: Option<Longest> = Some(Longest { until_ms: 30, id: 2 });

    fn state(last_protection: u64, until_ms: Option<u64>, has_lost_history: bool) -> State {
        let protection =
            |until_ms| Protection { id: last_protection, until_ms, ..Protection::default() };
        State {
            last_protection,
            protections: Vec::from_iter(until_ms.map(protection)),
            holds: Vec::from_iter(has_lost_history.then(Hold::default)),
            ..State::default()
        }
    }

    #[test]
    fn only_an_scm_that_has_known_a_protection_ends_it() {
        assert_eq!(Longest::after(KNOWN, &state(2, None, false)), Some(Longest::default()));
        assert_eq!(Longest::after(KNOWN, &state(0, None, false)), KNOWN);
        assert_eq!(Longest::after(KNOWN, &state(3, Some(7), true)), KNOWN);
        let renewed = Some(Longest { until_ms: 30, id: 1 });
        assert_eq!(Longest::after(KNOWN, &state(1, Some(30), false)), renewed);
    }

    #[test]
    fn a_new_member_learns_nothing_from_an_scm_that_has_lost_its_history() {
        assert_eq!(Longest::after(None, &state(0, None, true)), None);
        assert_eq!(Longest::after(None, &state(2, Some(30), false)), KNOWN);
    }
}

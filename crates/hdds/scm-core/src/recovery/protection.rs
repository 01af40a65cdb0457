//! Protections, which keep deleted blocks for a backup or for the retention time. A deletion waits until its protections have expired.
//!
//! A protection needs no list of blocks. A backup's protection is added before the checkpoint of `om.db`, so every block
//! of the backup is either live then or deleted by a later transaction. The protection ends at the last local id that
//! was allocated when the backup was complete.
//!
//! The *window* is the retention time before now. It has a series of protections without a last local id, which deletions renew. Shortening
//! the retention time, or abandoning a history, leaves protections with a last local id, each of which keeps a span of past times.

use hdds_proto::hdds::DeletedBlocksTransaction;
use hdds_proto::recovery::{
    Backup, BeginBackup, Command, EndBackup, Hold, Keep, Protection, Retain, State,
};
use hdds_types::ContainerId;

use super::kept::{held_since, retained_since};
use super::{RECORDS_MAX, rejected, service_mut};
use crate::ledger::{Container, sequence};
use crate::{Core, Millis, ScmError};

/// A window is covered by about this many protections, so blocks stay for this fraction of it longer than they must.
const PROTECTIONS_PER_WINDOW: u64 = 24;
const WINDOW_STEP_MIN_MS: u64 = 2_000;
/// The assumed bound on the difference between the cluster times of two leaders.
const SKEW_MS_MAX: u64 = 60_000;

pub(super) fn longest_window(state: &State) -> u64 {
    state.services.iter().map(|service| service.window_ms).max().unwrap_or(0)
}

/// For how long one protection of a window lasts.
fn protection_ms(window_ms: u64) -> u64 {
    window_ms.saturating_add((window_ms / PROTECTIONS_PER_WINDOW).max(WINDOW_STEP_MIN_MS))
}

fn check_count(state: &State) -> Result<(), ScmError> {
    if state.protections.len() < RECORDS_MAX {
        return Ok(());
    }
    Err(rejected(format!(
        "there are {RECORDS_MAX} protections already; see `ozone admin recovery status`"
    )))
}

impl Core {
    pub(crate) fn is_protected(
        &self,
        state: &State,
        transaction: &DeletedBlocksTransaction,
    ) -> bool {
        let covering =
            state.protections.iter().filter(|it| transaction.tx_id > it.after_transaction);
        let last = covering.map(|protection| protection.last_local_id).max();
        let container = ContainerId(transaction.container_id.cast_unsigned());
        last.is_some_and(|last| transaction.local_id.iter().any(|id| *id <= last))
            && !self.ledger.container(container).is_some_and(Container::is_archive)
    }

    /// The command that must precede a deletion, so that its blocks stay for the longest window of an archive.
    pub fn window_renewal(&self, now: Millis) -> Option<Command> {
        let state = self.ledger.recovery(now);
        let is_due = self.uncovered_window(&state, now).is_some()
            || state.protections.iter().any(|it| self.is_postdated(it, now));
        is_due.then(|| Command::Retain(Retain::default()))
    }

    /// Whether a clock that was ahead has dated a window's protection in the future. Such a protection would keep all deleted blocks until that date.
    fn is_postdated(&self, protection: &Protection, now: Millis) -> bool {
        protection.is_window
            && protection.since_ms > self.ledger.wall(now).saturating_add(SKEW_MS_MAX)
    }

    fn uncovered_window(&self, state: &State, now: Millis) -> Option<u64> {
        let window_ms = longest_window(state);
        let needed_until = self.ledger.wall(now).saturating_add(window_ms);
        let is_covered =
            state.protections.iter().any(|it| it.is_window && it.until_ms >= needed_until);
        (window_ms > 0 && !is_covered).then_some(window_ms)
    }

    pub(super) fn retain(
        &mut self,
        state: &mut State,
        retain: &Retain,
        now: Millis,
    ) -> Result<(), ScmError> {
        let shortest_ms = longest_window(state);
        for it in state.protections.iter_mut().filter(|it| self.is_postdated(it, now)) {
            let duration_ms = it.until_ms.saturating_sub(it.since_ms).max(shortest_ms);
            it.since_ms = self.ledger.wall(now);
            it.until_ms = it.since_ms.saturating_add(duration_ms);
        }
        if state.kept_since_ms.is_none() || retain.service.is_some() {
            state.kept_since_ms = Some(retained_since(state, self.ledger.wall(now)));
        }
        self.cover_window(state, now);
        let Some(service) = &retain.service else { return Ok(()) };
        let before = longest_window(state);
        service_mut(state, service)?.window_ms = retain.window_ms;
        let after = longest_window(state);
        if after < before {
            self.keep_window(state, before, now)?;
        }
        // A longer window also applies to what is still kept.
        let latest = self.ledger.wall(now).saturating_add(protection_ms(after));
        for it in state.protections.iter_mut().filter(|it| it.is_window && after != before) {
            it.until_ms = it.until_ms.saturating_add(after).saturating_sub(before).min(latest);
        }
        self.cover_window(state, now);
        Ok(())
    }

    fn cover_window(&self, state: &mut State, now: Millis) {
        if let Some(window_ms) = self.uncovered_window(state, now) {
            let protection = self.new_protection(state, protection_ms(window_ms), now);
            state.protections.push(Protection { is_window: true, ..protection });
        }
    }

    /// Before the window shrinks, adds protections that keep the past times for `window_ms`, the retention time that applied to them.
    fn keep_window(
        &mut self,
        state: &mut State,
        window_ms: u64,
        now: Millis,
    ) -> Result<(), ScmError> {
        check_count(state)?;
        let (since_ms, last_local_id) = (self.ledger.wall(now), self.end_local_ids());
        let mut from_ms = state.kept_since_ms.unwrap_or(since_ms);
        for it in state.protections.clone().into_iter().filter(|it| it.is_window) {
            state.last_protection += 1;
            state.protections.push(Protection {
                id: state.last_protection,
                directory: "a former retention time".to_owned(),
                from_ms: Some(from_ms),
                since_ms,
                last_local_id,
                is_window: false,
                ..it
            });
            // The next protection was added before the first deletion after this time.
            from_ms = from_ms.max(it.until_ms.saturating_sub(window_ms));
        }
        Ok(())
    }

    /// Adds a protection for the past times that the holds cover, so that those times outlast the holds.
    pub(super) fn keep_held(
        &mut self,
        state: &mut State,
        keep: Keep,
        now: Millis,
    ) -> Result<(), ScmError> {
        if state.holds.iter().any(Hold::is_for_lost_history) {
            state.kept_since_ms = keep.kept_since_ms.or(state.kept_since_ms);
            // The blocks of the forgotten backups are unknown, so this covers all that exist.
            let left_ms = keep.protected_until_ms.saturating_sub(self.ledger.wall(now));
            if left_ms > 0 {
                check_count(state)?;
                let protection = Protection {
                    directory: "any directory, from before the loss of SCM".to_owned(),
                    last_local_id: self.end_local_ids(),
                    ..self.new_protection(state, left_ms, now)
                };
                state.protections.push(protection);
            }
        }
        if let Some(held_ms) = held_since(state).filter(|_| keep.duration_ms > 0) {
            check_count(state)?;
            let protection = Protection {
                directory: "an abandoned history".to_owned(),
                from_ms: Some(held_ms.min(retained_since(state, self.ledger.wall(now)))),
                last_local_id: self.end_local_ids(),
                ..self.new_protection(state, keep.duration_ms, now)
            };
            state.protections.push(protection);
        }
        Ok(())
    }

    /// Returns the last local id so far. Later blocks get ids of a new batch, so that they are not protected.
    fn end_local_ids(&mut self) -> i64 {
        self.ids.discard(sequence::LOCAL_ID);
        self.ledger.last_id(sequence::LOCAL_ID)
    }

    /// A protection of all blocks that are deleted from now on.
    fn new_protection(&self, state: &mut State, duration_ms: u64, now: Millis) -> Protection {
        // During a hold, the deletion queue may have blocks that the namespace refers to again, so
        // the protection covers the whole queue.
        let queued = self.ledger.deleted.last_id().filter(|_| state.holds.is_empty());
        let since_ms = self.ledger.wall(now);
        state.last_protection += 1;
        Protection {
            id: state.last_protection,
            since_ms,
            until_ms: since_ms.saturating_add(duration_ms),
            after_transaction: queued.unwrap_or(0),
            last_local_id: i64::MAX,
            ..Protection::default()
        }
    }

    pub(super) fn begin_backup(
        &self,
        state: &mut State,
        begin: &BeginBackup,
        now: Millis,
    ) -> Result<Option<u64>, ScmError> {
        service_mut(state, &begin.service)?.newest_backup.get_or_insert_default();
        if begin.protect_ms == 0 {
            return Ok(None);
        }
        check_count(state)?;
        let protection = self.new_protection(state, begin.protect_ms, now);
        state.protections.push(Protection { directory: begin.directory.clone(), ..protection });
        Ok(Some(state.last_protection))
    }

    pub(super) fn end_backup(
        &mut self,
        state: &mut State,
        end: &EndBackup,
    ) -> Result<(), ScmError> {
        let newest = &mut service_mut(state, &end.service)?.newest_backup;
        let Some(backup) = &end.backup else {
            newest.take_if(|newest| *newest == Backup::default());
            state.protections.retain(|protection| Some(protection.id) != end.protection);
            return Ok(());
        };
        if newest.as_ref().is_none_or(|newest| newest.taken_ms <= backup.taken_ms) {
            *newest = Some(backup.clone());
        }
        if let Some(own) = state.protections.iter_mut().find(|it| Some(it.id) == end.protection) {
            own.last_local_id = own.last_local_id.min(self.end_local_ids());
        }
        Ok(())
    }

    /// Returns the number of deleted blocks that backup protections retain, and their bytes on all
    /// replicas.
    pub fn protected_space(&self, state: &State) -> (u64, u64) {
        let Some(first) = state.protections.iter().map(|it| it.after_transaction).min() else {
            return (0, 0);
        };
        let protected = self.ledger.deleted.after(first).filter(|it| self.is_protected(state, it));
        protected.fold((0, 0), |(blocks, bytes), transaction| {
            let size = transaction.total_block_replicated_size.unwrap_or(0);
            (blocks + transaction.local_id.len() as u64, size.saturating_add(bytes))
        })
    }
}

//! Backups, and the deletions that wait for their protection to expire.
//!
//! A protection needs no list of blocks. It is added before the checkpoint of `om.db`, so every block of the backup is either
//! live then or deleted by a later transaction; and it ends at the last local id that was allocated when the backup was complete.
//! The window of an archive is a series of protections without such an end, which deletions renew.

use hdds_proto::hdds::DeletedBlocksTransaction;
use hdds_proto::recovery::{Backup, BeginBackup, Command, EndBackup, Protection, Retain, State};
use hdds_types::ContainerId;

use super::{RECORDS_MAX, rejected, service_mut};
use crate::ledger::{Container, sequence};
use crate::{Core, Millis, ScmError};

/// A window is covered by about this many protections, so blocks stay for this fraction of it longer than they must.
const PROTECTIONS_PER_WINDOW: u64 = 24;
const WINDOW_STEP_MIN_MS: u64 = 2_000;
/// The cluster times of two leaders differ by less.
const SKEW_MS_MAX: u64 = 60_000;

fn longest_window(state: &State) -> u64 {
    state.services.iter().map(|service| service.window_ms).max().unwrap_or(0)
}

/// For how long one protection of a window lasts.
fn protection_ms(window_ms: u64) -> u64 {
    window_ms.saturating_add((window_ms / PROTECTIONS_PER_WINDOW).max(WINDOW_STEP_MIN_MS))
}

pub(super) fn unprotect(state: &mut State, id: Option<u64>) -> Result<(), ScmError> {
    let Some(id) = id else {
        state.protections.clear();
        state
            .services
            .iter_mut()
            .for_each(|service| (service.newest_backup, service.window_ms) = (None, 0));
        return Ok(());
    };
    if id == 0 || id > state.last_protection {
        return Err(rejected(format!("there is no protection {id}")));
    }
    state.protections.retain(|protection| protection.id != id);
    Ok(())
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

    /// Whether a clock that was ahead has dated the protection of a window. It would keep all deleted blocks until that date.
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
        &self,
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
        if let Some(service) = &retain.service {
            let before = longest_window(state);
            service_mut(state, service)?.window_ms = retain.window_ms;
            let after = longest_window(state);
            // A longer window also applies to what is still kept. A shorter one begins now, and none lets the old one run out.
            let latest = self.ledger.wall(now).saturating_add(protection_ms(after));
            for it in state.protections.iter_mut().filter(|it| it.is_window && after > 0) {
                it.until_ms = it.until_ms.saturating_add(after.saturating_sub(before)).min(latest);
            }
        }
        if let Some(window_ms) = self.uncovered_window(state, now) {
            let protection = self.new_protection(state, protection_ms(window_ms), now);
            state.protections.push(Protection { is_window: true, ..protection });
        }
        Ok(())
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
        if state.protections.len() >= RECORDS_MAX {
            return Err(rejected(format!(
                "{RECORDS_MAX} backups are protected already; see `ozone admin recovery status`"
            )));
        }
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
            // Later blocks get ids of a new batch, so that they are not protected.
            self.ids.discard(sequence::LOCAL_ID);
            own.last_local_id = own.last_local_id.min(self.ledger.last_id(sequence::LOCAL_ID));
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

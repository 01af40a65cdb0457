//! Backups, and the deletions that wait for their protection to expire.
//!
//! A protection needs no list of blocks. It is added before the checkpoint of `om.db`, so every block of the backup is either
//! live then or deleted by a later transaction; and it ends at the last local id that was allocated when the backup was complete.

use hdds_proto::hdds::DeletedBlocksTransaction;
use hdds_proto::recovery::{Backup, BeginBackup, EndBackup, Protection, State};

use super::{RECORDS_MAX, rejected, service_mut};
use crate::ledger::sequence;
use crate::{Core, Millis, ScmError};

pub fn is_protected(state: &State, transaction: &DeletedBlocksTransaction) -> bool {
    let covering = state.protections.iter().filter(|it| transaction.tx_id > it.after_transaction);
    let last = covering.map(|protection| protection.last_local_id).max();
    last.is_some_and(|last| transaction.local_id.iter().any(|id| *id <= last))
}

pub(super) fn unprotect(state: &mut State, id: Option<u64>) -> Result<(), ScmError> {
    let Some(id) = id else {
        state.protections.clear();
        state.services.iter_mut().for_each(|service| service.newest_backup = None);
        return Ok(());
    };
    if id == 0 || id > state.last_protection {
        return Err(rejected(format!("there is no protection {id}")));
    }
    state.protections.retain(|protection| protection.id != id);
    Ok(())
}

impl Core {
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
        // During a hold, the deletion queue may have blocks that the namespace refers to again, so
        // the protection covers the whole queue.
        let queued = self.ledger.deleted.last_id().filter(|_| state.holds.is_empty());
        let since_ms = self.ledger.wall(now);
        state.last_protection += 1;
        state.protections.push(Protection {
            id: state.last_protection,
            directory: begin.directory.clone(),
            since_ms,
            until_ms: since_ms.saturating_add(begin.protect_ms),
            after_transaction: queued.unwrap_or(0),
            last_local_id: i64::MAX,
        });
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
        let protected = self.ledger.deleted.after(first).filter(|it| is_protected(state, it));
        protected.fold((0, 0), |(blocks, bytes), transaction| {
            let size = transaction.total_block_replicated_size.unwrap_or(0);
            (blocks + transaction.local_id.len() as u64, size.saturating_add(bytes))
        })
    }
}

//! Replicas whose pipeline ends before they were closed through it.
//!
//! Before a Raft log is deleted, all of it is applied, including a tail that is not known to be committed. Such a tail may hold
//! acknowledged blocks, or entries of a deposed leader in place of acknowledged ones. A replica therefore records:
//!
//! ```text
//!  #COMMITTEDBCSID   its BCSID before the first uncommitted entry; while present, the replica is *in doubt*
//!  #LASTLOGTERM      the term of the log's last entry, once the whole log is applied and synced; the replica is *sealed*
//! ```
//! SCM orders sealed replicas as Raft orders logs in an election, and closes the most recent of a majority. That ends the doubt.

use std::sync::atomic::Ordering;

use ozone_db::{Batch, Durability};

use crate::container::LogEnd;
use crate::rows::Rows;
use crate::tables::{self, METADATA};
use crate::{Container, ContainerStore, ReplicaEvent, ReplicaState, StoreError};

impl Container {
    /// The highest BCSID that is known to be committed.
    pub fn committed_bcsid(&self) -> u64 {
        let bcsid = self.bcsid();
        self.log_end.lock().committed_bcsid.map_or(bcsid, |committed| committed.min(bcsid))
    }

    /// The highest BCSID, if the replica is in doubt.
    pub fn tail_bcsid(&self) -> Option<u64> {
        Some(self.bcsid()).filter(|bcsid| *bcsid > self.committed_bcsid())
    }

    /// The term of the last entry of its Raft log, if the replica is sealed.
    pub fn last_log_term(&self) -> Option<u64> {
        self.log_end.lock().last_term
    }

    pub(crate) fn load_log_end(&self, rows: &Rows<'_>) -> Result<(), StoreError> {
        if self.state() != ReplicaState::Closed {
            let read = |name| Ok::<_, StoreError>(rows.counter(name)?.map(i64::cast_unsigned));
            let committed_bcsid = read(tables::COMMITTED_BCSID)?;
            *self.log_end.lock() =
                LogEnd { committed_bcsid, last_term: read(tables::LAST_LOG_TERM)? };
        }
        Ok(())
    }

    /// Clears the record of the Raft log's end when the replica becomes CLOSED. Rows that remain
    /// are ignored in that state.
    pub(crate) fn clear_log_end(&self) {
        let LogEnd { committed_bcsid, last_term } = std::mem::take(&mut *self.log_end.lock());
        if committed_bcsid.or(last_term).is_some()
            && let Err(error) =
                self.delete_counters(&[tables::COMMITTED_BCSID, tables::LAST_LOG_TERM])
        {
            tracing::warn!(container = %self.id(), %error, "failed to clear the end of the raft log");
        }
    }

    fn discard_data_checksum(&self) -> Result<(), StoreError> {
        self.delete_counters(&[tables::DATA_CHECKSUM])?;
        self.clear_data_checksum();
        Ok(())
    }

    fn delete_counters(&self, names: &[&'static str]) -> Result<(), StoreError> {
        let (rows, mut batch) = (self.rows()?, Batch::default());
        if let Some(table) = rows.keys.table(METADATA) {
            names.iter().for_each(|name| batch.delete(table, rows.keys.counter(name)));
        }
        rows.database.write(batch, Durability::Logged)
    }

    fn put_counter(&self, name: &'static str, value: u64) -> Result<(), StoreError> {
        let (rows, mut batch) = (self.rows()?, Batch::default());
        rows.put_counter(&mut batch, name, value.cast_signed());
        rows.database.write(batch, Durability::Logged)
    }
}

impl ContainerStore {
    /// Lets a replica take the entries of its Raft log until [`Self::end_replay`]: also one that was quasi-closed while the
    /// log could not be read, and one that became UNHEALTHY while it was open, whose blocks may be the last that are left.
    ///
    /// # Errors
    /// I/O failed.
    pub fn begin_replay(&self, container: &Container) -> Result<(), StoreError> {
        container.volume().make_room();
        let is_sealed = container.last_log_term().is_some();
        match container.state() {
            ReplicaState::QuasiClosed if !is_sealed => {
                // Wait for a running export or block deletion.
                let _content = container.content.write();
                container.discard_data_checksum()?;
                self.step(container, ReplicaEvent::Reopen, Some("Reopened to replay the Raft log"))
            }
            // One with a data checksum has probably closed, and may have deleted blocks since.
            ReplicaState::Unhealthy if container.data_checksum().is_none() => {
                self.begin_salvage(container)
            }
            _ => Ok(()),
        }
    }

    /// Lets an UNHEALTHY replica take entries until [`Self::end_replay`], unless it is sealed or its rows are missing.
    ///
    /// # Errors
    /// I/O failed.
    pub fn begin_salvage(&self, container: &Container) -> Result<(), StoreError> {
        if container.state() != ReplicaState::Unhealthy
            || container.accepts_writes()
            || container.last_log_term().is_some()
            || container.doubt().is_some()
        {
            return Ok(());
        }
        let _content = container.content.write();
        container.discard_data_checksum()?;
        container.forget_failed_sync();
        container.salvaging.store(true, Ordering::Release);
        Ok(())
    }

    /// Records the committed BCSID. Call it before applying a Raft entry that is not known to be
    /// committed.
    ///
    /// # Errors
    /// I/O failed.
    pub fn mark_in_doubt(&self, container: &Container) -> Result<(), StoreError> {
        if container.accepts_writes() && container.log_end.lock().committed_bcsid.is_none() {
            self.ensure_on_disk(container)?;
            // The database's log keeps the order of writes.
            container.put_counter(tables::COMMITTED_BCSID, container.bcsid())?;
            container.log_end.lock().committed_bcsid = Some(container.bcsid());
        }
        Ok(())
    }

    /// An UNHEALTHY replica passes over a commit whose chunks it lacks. Its tail still shows how far its log went.
    ///
    /// # Errors
    /// I/O failed.
    pub fn skip_commit(&self, container: &Container, index: u64) -> Result<(), StoreError> {
        self.begin_salvage(container)?;
        container.check_writable()?;
        // A full disk may have left the state in memory only. After a restart, the replica would close without the block.
        container.write_descriptor(&container.descriptor.lock())?;
        self.mark_in_doubt(container)?;
        // A put outside Raft must not write the earlier BCSID behind this one.
        let _commit = container.volume().commit.lock();
        container.put_counter(tables::BCSID, container.bcsid().max(index))?;
        container.counters.bcsid.fetch_max(index, Ordering::AcqRel);
        Ok(())
    }

    /// Makes a replica durable and quasi-closes it. `last_term` is given if it has taken every entry of the log.
    ///
    /// # Errors
    /// I/O failed; the log must be kept.
    pub fn end_replay(
        &self,
        container: &Container,
        last_term: Option<u64>,
    ) -> Result<(), StoreError> {
        let is_salvaged = container.salvaging.swap(false, Ordering::AcqRel);
        if !is_salvaged {
            if !container.state().takes_writes() || !container.is_on_disk() {
                return Ok(());
            }
            self.mark_closing(container)?;
        }
        // The seal must not reach the disk before the data.
        self.sync_data(container)?;
        if let Some(term) = last_term {
            container.put_counter(tables::LAST_LOG_TERM, term)?;
        }
        self.sync_rows(container)?;
        container.log_end.lock().last_term = last_term;
        if is_salvaged {
            self.changed(container);
            return Ok(());
        }
        self.quasi_close(container)
    }
}

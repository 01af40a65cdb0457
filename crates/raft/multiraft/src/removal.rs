//! The only way in which a group's log is deleted.
//!
//! ```text
//!  marker, synced ─► StateMachines::drain with the whole log ─► directory deleted
//!                    └─ fails ─► the log is kept and the removal retried
//! ```
//! The log may hold the only durable form of acknowledged writes, and a member that starts without a leader cannot know which of
//! its entries are committed. So the state machine gets all of them. Once it may have applied an uncommitted entry, the member
//! must never take part in Raft again; the marker guarantees that across restarts.

use std::sync::Arc;

use ratis_core::TermIndex;
use ratis_log::{Disk, LogError, LogListener, LogReader, LogSettings, Recovered, Ticket};
use ratis_proto::common::log_entry_proto::LogEntryBody;

use crate::{Committed, GroupId, RaftError, StateMachines};

/// The subdirectory of a storage directory that holds groups that were removed but not deleted.
const REMOVED_GROUPS: &str = "removed-groups";
/// The maximum number of entries read from the log in one replay batch.
const BATCH_ENTRIES_MAX: usize = 1_024;
/// The maximum bytes read from the log in one replay batch.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// Read access to the log of a group that is being removed.
pub struct FinalLog {
    reader: LogReader,
    term: u64,
    committed: Option<u64>,
}

impl FinalLog {
    fn new(reader: LogReader, found: &Recovered) -> Self {
        let configuration = found.configurations.last().or(found.stored_configuration.as_ref());
        let is_only_voter = matches!(
            configuration.and_then(|entry| entry.log_entry_body.as_ref()),
            Some(LogEntryBody::ConfigurationEntry(it)) if it.peers.len() == 1 && it.old_peers.is_empty()
        );
        let (term, last) = found.last().unzip();
        let committed = if is_only_voter { last } else { found.noted_commit };
        Self { reader, term: term.unwrap_or(0), committed }
    }

    /// Term of the last entry; 0 if there is none.
    pub fn last_term(&self) -> u64 {
        self.term
    }

    /// The index after the last entry.
    pub fn next(&self) -> u64 {
        self.reader.next()
    }

    /// The highest index that the log itself proves to be committed.
    pub fn committed(&self) -> Option<u64> {
        self.committed
    }

    /// Passes the transactions from index `from` on to `visit`, in order and in batches.
    ///
    /// # Errors
    /// The log cannot be read, or starts after `from`.
    pub fn replay(&self, from: u64, visit: impl FnMut(Vec<Committed>)) -> Result<(), LogError> {
        read_transactions(&self.reader, from, visit)
    }
}

/// Passes the transactions of a log from index `from` on to `visit`, in order and in batches.
pub(crate) fn read_transactions(
    reader: &LogReader,
    from: u64,
    mut visit: impl FnMut(Vec<Committed>),
) -> Result<(), LogError> {
    let (mut next, end) = (from, reader.next());
    while next < end {
        let entries = reader.read(next, end, BATCH_ENTRIES_MAX, BATCH_BYTES_MAX)?;
        next += entries.len() as u64;
        let transactions = entries.into_iter().filter_map(|entry| {
            let at = TermIndex::new(entry.term, entry.index);
            match entry.log_entry_body? {
                LogEntryBody::StateMachineLogEntry(entry) => {
                    Some(Committed { at, entry, context: None })
                }
                _ => None,
            }
        });
        visit(transactions.collect());
    }
    Ok(())
}

/// A log listener that ignores all reports, since nothing is written to the log of a removed group.
struct NoListener;

impl LogListener for NoListener {
    fn durable(&self, _: Ticket) {}

    fn failed(&self, _: Ticket, _: Arc<LogError>) {}
}

/// Removes a group that does not run. Without `delete`, and where its log is corrupt, the directory is moved to
/// `removed-groups` instead. Blocks on the disk.
///
/// # Errors
/// The log is kept; the call may be repeated.
pub fn remove(
    disk: &Disk,
    group: GroupId,
    machines: &dyn StateMachines,
    delete: bool,
) -> Result<(), RaftError> {
    let folder = disk.path().join(REMOVED_GROUPS);
    let removed = match disk.finish_removal(group, &folder) {
        Ok(true) => Ok(()),
        // If the disk fails, the state machine must still learn that it gets no log.
        Ok(false) | Err(_) => drain(disk, group, machines).and_then(|is_drained| {
            let keep_in = (!delete || !is_drained).then_some(&*folder);
            disk.remove_group(group, keep_in).map_err(|error| failed(group, &error))
        }),
    };
    match &removed {
        Ok(()) => machines.removed(group),
        Err(error) => {
            tracing::error!(%group, %error, "failed to remove a raft group; its log is kept")
        }
    }
    removed
}

/// Marks the group as removed and passes its log to the state machine. Returns `Ok(false)` if the
/// log is corrupt, so that no retry can succeed.
fn drain(disk: &Disk, group: GroupId, machines: &dyn StateMachines) -> Result<bool, RaftError> {
    let directory = disk.state_machine_directory(group);
    let opened = disk
        .mark_removed(group)
        .and_then(|()| disk.open_group(group, LogSettings::default(), Arc::new(NoListener), None));
    let error = match opened {
        Ok((log, found)) => {
            let final_log = FinalLog::new(log.reader().clone(), &found);
            let drained = machines.drain(group, &directory, Some(&final_log));
            log.close();
            return drained.map(|()| true).map_err(RaftError::from);
        }
        Err(error) => error,
    };
    machines.drain(group, &directory, None)?;
    if !matches!(error, LogError::Corrupt { .. }) {
        return Err(failed(group, &error));
    }
    tracing::error!(%group, %error, "corrupt raft log not replayed; it is moved to {REMOVED_GROUPS}");
    Ok(false)
}

fn failed(group: GroupId, error: &LogError) -> RaftError {
    RaftError::Log { group, message: error.to_string() }
}

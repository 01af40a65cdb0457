//! Changes the members of a stopped group without a quorum.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use ratis_core::TermIndex;
use ratis_log::{Disk, LogError, LogListener, LogSettings, Metadata, Ticket};
use ratis_proto::common::{LogEntryProto, RaftPeerProto};

use crate::error::RaftError;
use crate::open::first_configuration;
use crate::types::GroupId;

/// How far a forced membership change raises the term, so that a returning former leader is
/// rejected and steps down.
const TERMS_SKIPPED: u64 = 1_000;

/// A log listener that records the first disk error.
#[derive(Default)]
struct Failure(Mutex<Option<Arc<LogError>>>);

impl LogListener for Failure {
    fn durable(&self, _: Ticket) {}

    fn failed(&self, _: Ticket, error: Arc<LogError>) {
        self.0.lock().get_or_insert(error);
    }
}

/// Makes `own` the only member of `group`, whose log is under `directory` or is created there. At
/// its next start the member becomes the leader and commits its whole log. `applied` is the last
/// entry that its state machine applied. Returns the last log index before the change.
///
/// Entries that only other members have are lost, and those members must never return with their
/// state.
///
/// # Errors
/// The log is corrupt, in use, or leaves a gap after `applied`; or the disk failed.
pub fn force_sole_member(
    directory: &Path,
    group: GroupId,
    own: RaftPeerProto,
    applied: Option<TermIndex>,
) -> Result<Option<u64>, RaftError> {
    let failed =
        |error: &dyn std::fmt::Display| RaftError::Log { group, message: error.to_string() };
    let disk = Disk::open_without_thread(directory).map_err(|error| failed(&error))?;
    let failure = Arc::new(Failure::default());
    let opened = disk.open_group(group, LogSettings::default(), failure.clone(), None);
    let (mut log, found) = opened.map_err(|error| failed(&error))?;
    let wanted = applied.map_or(0, |at| at.index + 1);
    if wanted < found.first {
        log.close();
        return Err(failed(&format!(
            "the log starts at {}, the database needs {wanted}",
            found.first
        )));
    }
    if wanted > found.next {
        log.reset(wanted);
    }
    let term = found.metadata.term.max(applied.map_or(0, |at| at.term)) + TERMS_SKIPPED;
    let entry = LogEntryProto { term, index: log.next(), ..first_configuration(&[own]) };
    log.save_metadata(Metadata { term, ..Metadata::default() });
    log.work();
    let appended = log.append(std::slice::from_ref(&entry));
    log.work();
    log.save_configuration(&entry);
    log.work();
    log.close();
    appended.map_err(|error| failed(&error))?;
    let failure = failure.0.lock().take();
    failure.map_or(Ok(entry.index.checked_sub(1)), |error| Err(failed(&error)))
}

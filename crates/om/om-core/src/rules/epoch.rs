//! What may continue after a restore or recovery of the OM, which begins a new epoch and may have lost acknowledged writes.
//!
//! | Work | Where it has its epoch | In a new epoch |
//! |---|---|---|
//! | A job of our clients | A [`JobStep`] in each request | [`admit`] rejects its writes. |
//! | The restore of a snapshot | Its session, a log index | `check_restore` rejects its batches. |
//! | An hsynced file of any client | Log indexes in its open key | It goes on, since each commit lists all its blocks. |
//!
//! An epoch's number is the log index at which it began, so every log index names its epoch. That serves the clients that send
//! none, as those of Java Ozone. Background services need no epoch, because a restore stops their process.

use bytes::Bytes;
use om_proto::extended::Extended;
use om_proto::recovery::{EpochNotice, JobStep};
use om_proto::snapshot::Restore;
use om_proto::{KeyInfo, OmRequest, Status};
use ozone_db::DbError;

use crate::error::Failure;
use crate::namespace::{At, Namespace};
pub use crate::rows::epoch::{put, read};
use crate::rows::key::{self, mark};
use crate::rows::{self, attributes, tables};
use crate::{Operation, command};

const RESTORED: &str = "the Ozone Manager was restored or recovered";

/// The number of the current epoch. That of the original history is 0.
fn current(ns: &Namespace<'_>) -> Result<u64, DbError> {
    let row = ns.get_bytes(tables::META_SLOT, tables::EPOCH_KEY)?.unwrap_or_default();
    Ok(rows::epoch::parse(&row).map_or(0, |epoch| epoch.number))
}

/// Whether a log index is of an earlier epoch, so that acknowledged entries after it may be lost.
fn has_ended(ns: &Namespace<'_>, index: u64) -> Result<bool, DbError> {
    current(ns).map(|epoch| epoch != 0 && index <= epoch)
}

/// Lets the leader prepare a job's write, unless the job is of another epoch. That may also be a later one, if former members lead.
///
/// # Errors
/// The encoded response that rejects the write.
pub fn admit(
    ns: &Namespace<'_>,
    step: JobStep,
    operation: &Operation,
    request: &OmRequest,
) -> Result<(), Bytes> {
    // A rejected job must still be able to free its blocks, and to unpin its snapshot.
    let is_exempt = matches!(operation, Operation::Abort(_))
        || matches!(operation.extended(), Some(Extended::Restore(it)) if it.session != 0);
    let Some(own) = step.epoch.filter(|_| !is_exempt) else { return Ok(()) };
    let failure = match current(ns) {
        Ok(epoch) if epoch == own => return Ok(()),
        Ok(_) => Failure::new(
            Status::InternalError,
            format!(
                "{} failed: {RESTORED} since this operation began, and its earlier steps may be lost. Run it again",
                operation.name()
            ),
        ),
        Err(error) => error.into(),
    };
    let mut reply = command::reply_to(request);
    command::set_error(&mut reply, failure.into_error());
    Err(EpochNotice::REJECTION.append_to(&reply.encoded()))
}

/// Adds the current epoch to the response to a job that does not have it.
pub fn announce(ns: &Namespace<'_>, step: JobStep, response: Bytes) -> Bytes {
    match current(ns) {
        Ok(epoch) if step.epoch != Some(epoch) => EpochNotice::new(epoch).append_to(&response),
        // After a failed read, the job learns the epoch from its next response.
        _ => response,
    }
}

/// Rejects a batch of a snapshot's restore, whose plan would go on to the deletions without the batches that were lost.
pub(crate) fn check_restore(
    ns: &Namespace<'_>,
    restore: &Restore,
    session: u64,
) -> Result<(), Failure> {
    if session == 0 || restore.ends || !has_ended(ns, session)? {
        return Ok(());
    }
    let message = format!(
        "Failed to restore snapshot {}: {RESTORED} since this restore began. Run it again",
        restore.snapshot
    );
    Err(Failure::new(Status::InvalidSnapshotError, message))
}

/// Whether the writer of an open key may have got further blocks in an earlier epoch.
pub(crate) fn may_lack_blocks(ns: &Namespace<'_>, open: &KeyInfo) -> Result<bool, DbError> {
    has_ended(ns, open.update_id())
}

/// Whether the holder of a lease has neither allocated a block nor reported an hsync in this epoch. The file's close may be among
/// the lost entries, and a client renews all its leases at once, so it would keep the file open without knowing.
pub(crate) fn is_lease_unconfirmed(ns: &Namespace<'_>, open: &KeyInfo) -> Result<bool, DbError> {
    // An erasure-coded file has no hsync with which to confirm, and loses its data with its lease.
    if open.ec_replication_config.is_some() {
        return Ok(false);
    }
    let confirmed =
        key::metadata(open, mark::CONFIRMED).and_then(|index| index.parse::<u64>().ok());
    has_ended(ns, open.update_id.max(confirmed).unwrap_or(0))
}

/// Notes an hsync. The update id stays, since the next block may still follow one that the restore has lost.
pub(crate) fn confirm_lease(
    ns: &mut Namespace<'_>,
    row: &[u8],
    open: &KeyInfo,
    at: At,
) -> Result<(), DbError> {
    let is_new = open.update_id == Some(at.index);
    if !is_new && attributes::holder(open).is_some() && is_lease_unconfirmed(ns, open)? {
        let mut open = open.clone();
        key::set_metadata(&mut open, mark::CONFIRMED, &at.index.to_string());
        ns.put(&tables::OPEN_FILE, row.to_vec(), &open);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use om_proto::Type;
    use om_proto::abort::{Abort, OpenKeyId};
    use ozone_db::MemoryStore;

    use super::*;
    use crate::{Agreed, TableCache};

    /// What an OM in epoch 500 adds to its response to a job's write.
    fn notice(own: Option<u64>, request: &OmRequest) -> EpochNotice {
        let (cache, agreed) =
            (TableCache::new(Arc::new(MemoryStore::default())), Agreed::default());
        let (mut ns, step) = (Namespace::new(&cache, &agreed), JobStep::new(own));
        ns.put_bytes(tables::META_SLOT, tables::EPOCH_KEY, Some("500 1 om".into()));
        let rejection = admit(&ns, step, &Operation::of_request(request), request).err();
        EpochNotice::of(&announce(&ns, step, rejection.unwrap_or_default()))
    }

    #[test]
    fn a_job_writes_only_in_its_own_epoch_and_learns_of_any_other() {
        let delete = OmRequest { cmd_type: Type::DeleteKey.into(), ..OmRequest::default() };
        assert_eq!(notice(None, &delete), EpochNotice::new(500));
        assert_eq!(notice(Some(500), &delete), EpochNotice::default());
        for other in [0, 499, 501] {
            let notice = notice(Some(other), &delete);
            assert_eq!((notice.is_rejected, notice.epoch), (true, Some(500)), "{other}");
        }
    }

    #[test]
    fn a_job_of_a_former_epoch_may_abort_its_key_and_unpin_its_snapshot() {
        let mut restore = Restore::new("vol1", "bucket1", "monday");
        (restore.session, restore.ends) = (7, true);
        let abort = Abort::Key(OpenKeyId::new(&KeyInfo::default(), 7));
        for request in [restore.into_request(), abort.into_request()] {
            assert_eq!(notice(Some(0), &request), EpochNotice::new(500));
        }
    }
}

//! What may continue after a restore or recovery of the OM, which begins a new epoch and may have lost acknowledged writes.
//!
//! | Work | Where it has its epoch | In a new epoch |
//! |---|---|---|
//! | A job of Ozonide's clients | A `JobStep` in each request | `check_job` rejects its writes. |
//! | The restore of a snapshot | Its session, a log index | `check_restore` rejects its batches. |
//! | An hsynced file of any client | Log indexes in its open key | It goes on, since each commit lists all its blocks. |
//! | An HDFS stream before its first block | The log index in its lease | `check_first_block` rejects it. |
//!
//! An epoch's number is the log index at which it began, so every log index names its epoch. That serves the clients that send
//! none, as those of Java Ozone. Background services need no epoch, because a restore stops their process.

use om_proto::open_file::{self, Holder};
use om_proto::snapshot::Restore;
use om_proto::{KeyInfo, Status};
use ozone_db::DbError;

use crate::error::Failure;
use crate::namespace::inodes::InodePath;
use crate::namespace::{At, Namespace};
pub use crate::rows::epoch::{put, read};
use crate::rows::{self, attributes, tables};

const RESTORED: &str = "the Ozone Manager was restored or recovered";

/// The number of the current epoch. That of the original history is 0.
pub(crate) fn current(ns: &Namespace<'_>) -> Result<u64, DbError> {
    let row = ns.get_bytes(tables::META_SLOT, tables::EPOCH_KEY)?.unwrap_or_default();
    Ok(rows::epoch::parse(&row).map_or(0, |epoch| epoch.number))
}

/// Whether a log index is of an earlier epoch, so that acknowledged entries after it may be lost.
fn has_ended(ns: &Namespace<'_>, index: u64) -> Result<bool, DbError> {
    current(ns).map(|epoch| epoch != 0 && index <= epoch)
}

/// Rejects a write of a job that began in another epoch. That epoch may also be a later one, if members from before the restore are leading.
pub(crate) fn check_job(ns: &Namespace<'_>, own: u64, operation: &str) -> Result<(), Failure> {
    if current(ns)? == own {
        return Ok(());
    }
    let message = format!(
        "{operation} failed: {RESTORED} since this operation began, and its earlier steps may be lost. Run it again"
    );
    Err(Failure::new(Status::InternalError, message))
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

/// Rejects the first block of an HDFS stream whose lease is of an earlier epoch. That request names only its client, which may have
/// taken a later lease that is lost, and would continue the file without the bytes in between.
pub(crate) fn check_first_block(
    ns: &Namespace<'_>,
    holder: &Holder<'_>,
    path: &InodePath,
) -> Result<(), Failure> {
    if !has_ended(ns, holder.epoch)? {
        return Ok(());
    }
    let message = format!("No lease on {path}: {RESTORED} since the file was opened");
    Err(Failure::new(Status::KeyAlreadyClosed, message))
}

/// Whether the writer of an open key may have got further blocks in an earlier epoch.
pub(crate) fn may_lack_blocks(ns: &Namespace<'_>, open: &KeyInfo) -> Result<bool, DbError> {
    has_ended(ns, open.update_id())
}

/// Whether a file's growth began in the current epoch. In an earlier epoch, readers may have seen other bytes beyond the file's present end.
pub(crate) fn has_grown_in_this(ns: &Namespace<'_>, file: &KeyInfo) -> Result<bool, DbError> {
    attributes::growth(file).map_or(Ok(false), |growth| has_ended(ns, growth.since).map(|it| !it))
}

/// Whether the holder of a lease has neither allocated a block nor reported an hsync in this epoch. The file's close may be among
/// the lost entries, and a client renews all its leases at once, so it would keep the file open without knowing.
pub(crate) fn is_lease_unconfirmed(ns: &Namespace<'_>, open: &KeyInfo) -> Result<bool, DbError> {
    // A new erasure-coded file has no hsync with which to confirm, and loses its data with its lease.
    if attributes::lacks_hsync(open) {
        return Ok(false);
    }
    has_ended(ns, open.update_id.max(open_file::confirmed_at(open)).unwrap_or(0))
}

/// Records that an hsync has confirmed a lease in this epoch. The update id is kept, since the next block may still follow one that the restore
/// has lost.
pub(crate) fn confirm_lease(
    ns: &mut Namespace<'_>,
    row: &[u8],
    open: &KeyInfo,
    at: At,
) -> Result<(), DbError> {
    let is_new = open.update_id == Some(at.index);
    if !is_new && Holder::of(open).is_some() && is_lease_unconfirmed(ns, open)? {
        let mut open = open.clone();
        open_file::confirm(&mut open, at.index);
        ns.put(&tables::OPEN_FILE, row.to_vec(), &open);
    }
    Ok(())
}

//! What the live tables owe to Ozone snapshots.
//!
//! ```text
//!  om.db ────────────── keyTable ─► blocks ◄─ keyTable ─ db.snapshots/checkpointState/om.db-<id>
//!    ├ snapshotInfoTable      which snapshots there are
//!    ├ snapshotRenamedTable   what a key was called in the newest snapshot of its bucket
//!    └ deletedTable           blocks to be reclaimed, unless a snapshot still has them
//! ```
//! This Ozone Manager makes no snapshots. Those that it finds are whole when it leaves: nothing that one of
//! them may refer to is reclaimed, and renames are noted as Java Ozone notes them.

use std::collections::HashMap;
use std::ops::ControlFlow;

use hdds_proto::hdds::Uuid;
use om_proto::{KeyInfo, NullableUuid, SnapshotInfo, Status};
use ozone_db::DbError;

use crate::cache::Applied;
use crate::error::Failure;
use crate::key;
use crate::namespace::{At, Namespace};
use crate::tables;

/// Which deleted keys and folders snapshots may still need.
///
/// A snapshot has what was there when it was made, so a key that was created later is in none. All
/// others count as needed, also those that were deleted before: the files of the snapshots are not opened for it.
#[derive(Clone, Default, Debug)]
pub struct Needed {
    /// By volume and bucket: where in the log its newest snapshot was made, if it has any.
    newest: HashMap<(String, String), Option<u64>>,
}

impl Needed {
    /// Whether a snapshot may need the blocks of a deleted key, or what is below a deleted folder.
    ///
    /// # Errors
    /// The store failed.
    pub fn has(&mut self, ns: &Namespace<'_>, deleted: &KeyInfo) -> Result<bool, DbError> {
        // Blocks that were never part of a finished key.
        if !ns.has_snapshots() || deleted.object_id == Some(key::RECLAIM_BLOCKS) {
            return Ok(false);
        }
        let bucket = (deleted.volume_name.clone(), deleted.bucket_name.clone());
        let newest = match self.newest.get(&bucket) {
            Some(newest) => *newest,
            None => {
                let newest = newest(ns, &bucket.0, &bucket.1)?;
                self.newest.insert(bucket, newest);
                newest
            }
        };
        let created = deleted.object_id.and_then(At::index_of);
        Ok(newest.is_some_and(|made| created.is_none_or(|created| created <= made)))
    }
}

/// Where the newest snapshot of a bucket was made; the end of all logs where its row does not tell.
fn newest(ns: &Namespace<'_>, volume: &str, bucket: &str) -> Result<Option<u64>, DbError> {
    let mut newest = None;
    each(ns, &tables::flat_key(volume, bucket, ""), |_, snapshot| {
        let made = snapshot.create_transaction_info.as_deref().and_then(Applied::from_row);
        newest = newest.max(Some(made.map_or(u64::MAX, |at| at.index)));
    })?;
    Ok(newest)
}

/// Shows the snapshots whose rows begin with `prefix`.
///
/// # Errors
/// The store failed.
pub fn each(
    ns: &Namespace<'_>,
    prefix: &[u8],
    mut visit: impl FnMut(&[u8], SnapshotInfo),
) -> Result<(), DbError> {
    let mut broken = None;
    ns.scan_prefix(tables::SNAPSHOT.slot, prefix, None, &mut |row, value| {
        match tables::SNAPSHOT.decode(row, value.to_vec().into()) {
            Ok(snapshot) => visit(row, snapshot),
            Err(error) => {
                broken = Some(error);
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    })?;
    broken.map_or(Ok(()), Err)
}

/// A purge was planned beside the newest snapshot of all; if another one came between, it is void
/// (`SnapshotUtils.validatePreviousSnapshotId`).
///
/// # Errors
/// INVALID_REQUEST.
pub(crate) fn check_newest(
    ns: &Namespace<'_>,
    expected: Option<&NullableUuid>,
) -> Result<(), Failure> {
    let Some(expected) = expected else { return Ok(()) };
    let newest = newest_of_all(ns)?;
    if newest == expected.uuid {
        return Ok(());
    }
    let text = |id: Option<Uuid>| id.map_or_else(|| "null".to_owned(), text);
    Err(Failure::new(
        Status::InvalidRequest,
        format!(
            "Snapshot validation failed. Expected previous snapshotId : {} but was {}",
            text(expected.uuid),
            text(newest)
        ),
    ))
}

/// Clients may not purge inside of a snapshot, which this Ozone Manager does not open for writing.
pub(crate) fn refuse_inside(snapshot: Option<&str>) -> Result<(), Failure> {
    let Some(snapshot) = snapshot else { return Ok(()) };
    let message = format!("Modifying snapshot {snapshot} is not supported by this Ozone Manager");
    Err(Failure::new(Status::NotSupportedOperation, message))
}

/// The end of the chain of all snapshots.
fn newest_of_all(ns: &Namespace<'_>) -> Result<Option<Uuid>, DbError> {
    if !ns.has_snapshots() {
        return Ok(None);
    }
    let (mut all, mut followed) = (Vec::new(), Vec::new());
    each(ns, b"/", |_, snapshot| {
        followed.extend(snapshot.global_previous_snapshot_id);
        all.extend(snapshot.snapshot_id.map(|id| (snapshot.creation_time, id)));
    })?;
    all.retain(|(_, id)| !followed.contains(id));
    Ok(all.into_iter().max_by_key(|(created, _)| *created).map(|(_, id)| id))
}

/// As Java prints it.
pub fn text(id: Uuid) -> String {
    let (most, least) = (id.most_sig_bits.cast_unsigned(), id.least_sig_bits.cast_unsigned());
    let text = format!("{most:016x}{least:016x}");
    let [a, b, c, d, e] = [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &text[part]);
    format!("{a}-{b}-{c}-{d}-{e}")
}

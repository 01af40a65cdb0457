//! Blocks that a client holds for its next small key, before any open key refers to them.
//!
//! ```text
//!  CommitKey + reserve(b) ─► row of b ─► CreateKey with b + release(b) ─► no row: the open key has b
//!                                    └─► b stays unused ─► the leader has SCM delete it ─► release(b)
//! ```
//! A [`ReservationChange`] rides in an entry that is logged anyway, behind the leader's settings, where Java Ozone and
//! earlier versions ignore it. They would also leave the row of a block that becomes part of a key. So a row proves
//! that its block is unused only if this member has tracked every entry since: see `tracking.rs`.

use std::ops::ControlFlow;

use bytes::Bytes;
use ozone_db::DbError;
use prost::Message;

use crate::namespace::{At, Namespace};
pub use crate::rows::records::Reservation;
pub use crate::rows::schemas::om_log::ReservationChange;
use crate::rows::tables::RESERVED_BLOCK;

impl ReservationChange {
    /// Encodes the change for the field `agreed` of a request. The leader's settings are prepended
    /// when the entry is proposed.
    pub fn encoded(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Decodes the change from the field `agreed` of a log entry.
    pub(crate) fn of(agreed: &[u8]) -> Self {
        Self::decode(agreed).unwrap_or_default()
    }

    /// Applies the change without reading any row, so that members with different rows make the
    /// same edits.
    pub(crate) fn apply(self, ns: &mut Namespace<'_>, at: At) {
        if let Some(block) = self.reserve {
            let reservation = Reservation { block, index: at.index };
            ns.put_new(&RESERVED_BLOCK, row(block.local_id), &reservation);
        }
        for local_id in self.release {
            ns.remove(&RESERVED_BLOCK, row(local_id));
        }
    }
}

fn row(local_id: i64) -> Vec<u8> {
    [b"/".as_slice(), itoa::Buffer::new().format(local_id).as_bytes()].concat()
}

/// Returns up to `limit` reservations that no client still holds. `is_held` checks a block's local
/// id.
///
/// # Errors
/// The store failed.
pub fn abandoned(
    ns: &Namespace<'_>,
    is_held: impl Fn(i64) -> bool,
    limit: usize,
) -> Result<Vec<Reservation>, DbError> {
    let (mut found, mut failed) = (Vec::new(), Ok(()));
    ns.scan_prefix(RESERVED_BLOCK.slot, b"/", None, &mut |row, value| {
        match RESERVED_BLOCK.decode(row, Bytes::copy_from_slice(value)) {
            Ok(reservation) if is_held(reservation.block.local_id) => {}
            Ok(reservation) => found.push(reservation),
            Err(error) => failed = Err(error),
        }
        let is_done = failed.is_err() || found.len() >= limit;
        if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    failed.map(|()| found)
}

/// Whether it is certain that no entry that was applied so far made the block part of a key.
///
/// # Errors
/// The store failed.
pub fn is_unused(ns: &Namespace<'_>, reservation: &Reservation) -> Result<bool, DbError> {
    Ok(reservation.index > ns.cache().reservations_tracked.after
        && ns.has(&RESERVED_BLOCK, &row(reservation.block.local_id))?)
}

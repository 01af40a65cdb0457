//! Blocks that a client holds for its next small key, before any open key refers to them.
//!
//! ```text
//!  CommitKey + reserve(b) ─► row of b ─► CreateKey with b + release(b) ─► no row: the open key has b
//!                                    └─► b stays unused ─► the leader has SCM delete it ─► release(b)
//! ```
//! A [`ReservationChange`] rides in an entry that is logged anyway, behind the leader's settings, where Java Ozone and
//! earlier versions ignore it. They would also leave the row of a block that becomes part of a key. So a row proves
//! that its block is unused only if this member has tracked every entry since: see [`Tracking`].

use std::ops::ControlFlow;

use bytes::Bytes;
use hdds_proto::hdds::ContainerBlockId;
use ozone_db::{Batch, DbError, Store};
use prost::Message;

use crate::namespace::{At, Namespace};
use crate::tables::RESERVED_BLOCK;

/// The row of [`Tracking`]; those of blocks begin with `/`.
const TRACKING_KEY: &[u8] = b"#TRACKING";

/// A row of [`RESERVED_BLOCK`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Reservation {
    /// The block.
    #[prost(message, required, tag = "1")]
    pub block: ContainerBlockId,
    /// Index of the entry that reserved it.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// What an entry does to reservations, unless it is rejected. Its field numbers follow those of the settings.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ReservationChange {
    /// The block that is handed out with the reply.
    #[prost(message, optional, tag = "100")]
    pub reserve: Option<ContainerBlockId>,
    /// Local ids of blocks that are not reserved any more.
    #[prost(int64, repeated, tag = "101")]
    pub release: Vec<i64>,
}

impl ReservationChange {
    /// For the field `agreed` of a request. The leader's settings are put in front when it is proposed.
    pub fn encoded(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// From the field `agreed` of an entry.
    pub(crate) fn of(agreed: &[u8]) -> Self {
        Self::decode(agreed).unwrap_or_default()
    }

    /// Reads nothing, so that members with different rows make the same changes.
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

/// The entries that were applied to a database by a version that tracks reservations. It is written with every flush,
/// so a flush by any other version shows as a gap.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Tracking {
    /// Those after this index…
    #[prost(uint64, tag = "1")]
    after: u64,
    /// …up to this one.
    #[prost(uint64, tag = "2")]
    up_to: u64,
}

impl Tracking {
    /// Of a store that has the entries up to `flushed`.
    pub fn restore(store: &dyn Store, flushed: u64) -> Self {
        let row = store.get(RESERVED_BLOCK.def.name, TRACKING_KEY).ok().flatten();
        let stored = row.and_then(|row| Self::decode(&row[..]).ok());
        let unbroken = stored.filter(|stored| stored.up_to == flushed);
        unbroken.unwrap_or(Self { after: flushed, up_to: flushed })
    }

    /// Adds the row to a flush of the entries up to `up_to`.
    pub fn store(self, up_to: u64, batch: &mut Batch) {
        batch.put(RESERVED_BLOCK.def.name, TRACKING_KEY, Self { up_to, ..self }.encode_to_vec());
    }
}

/// Up to `limit` reservations that no client `is_held` to come back with, by their local id.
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
    Ok(reservation.index > ns.tracking().after
        && ns.has(&RESERVED_BLOCK, &row(reservation.block.local_id))?)
}

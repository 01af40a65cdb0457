//! The archive: each Ozone Manager keeps checkpoints of its `om.db`, and every later change, in HDDS blocks.
//!
//! ```text
//!  om.db ─► Recorder: frames ─► log block ◄─ log block ◄─ log block    each label names the block before it
//!    │                                                        │        and the newest complete checkpoint
//!    └────► checkpoint ─► pieces ◄─ manifest ◄────────────────┘
//! ```
//! There is no root: a reader lists the labels of the blocks, and takes the complete chain that reaches furthest.
//!
//! | term | meaning |
//! |---|---|
//! | frame | the rows of one write batch of `om.db` |
//! | state | the database after a frame; a [`Point`] names it |
//! | stream | the consecutive frames of one member. A new stream begins when the database is replaced or a batch was not recorded |
//! | label | the metadata of a block, which a listing returns without reading the block |
//! | chain | log blocks whose labels name each other, without a gap |
//! | base | a complete checkpoint, on which the log is replayed |
//! | piece | a block with a part of a checkpoint's file or of its manifest |
//! | epoch | one history of the OM service. Each restore or recovery begins a new epoch |
//! | window | the retention time before now, whose states must stay restorable |
//!
//! Invariants
//! * A chain has the batches of one database, without a gap. Members never share a block, so a failover needs no hand-over.
//! * Blocks refer to each other by id, and ids never recur. A member that continues from an old state forks its chain.
//! * A change is in the chain of one member within 2 s; the others may collect theirs for longer.
//! * No write to `om.db` waits for a datanode. Only the freeing of blocks waits: [`Archiver::await_archived`].
//! * A member frees blocks of the archive only after it has found its own chain complete. What it cannot read stays until
//!   that chain alone covers the window, and the history that a restore has replaced stays for a week.
//! * [`RecoveryPoints`] alone tells what can be restored, and `write/garbage.rs` alone frees a part of it.
//!
//! Start reading at `format.rs`, then [`Archiver`] and [`Reader`].

mod blocks;
mod catalog;
mod format;
mod hdds;
mod kept;
mod manifests;
mod read;
mod recovery_points;
pub mod rows;
mod seal;
#[cfg(test)]
mod tests;
mod write;

mod schemas {
    include!(concat!(env!("OUT_DIR"), "/schemas.rs"));
}

pub use blocks::{Blocks, Listing, NewBlock, Stored, Unsupported};
pub use format::{BlockRef, Extent, Notes, Point};
pub use hdds::{Hdds, HddsSettings, Tokens};
pub use read::{Coverage, Fetched, Furthest, Progress, Reader, StreamSummary, Target, Wanted};
pub use recovery_points::{History, RecoveryPoints};
pub use seal::Keys;
pub use write::{
    Archiver, Checkpoint, Identity, Member, Opened, Policy, Recorder, Role, Schema, Status,
    UnreadableBlocks,
};

/// Formats milliseconds since 1970 for an operator.
pub fn utc(time_ms: u64) -> String {
    let time = chrono::DateTime::from_timestamp_millis(time_ms.cast_signed()).unwrap_or_default();
    time.format("%Y-%m-%d %H:%M:%S%.3f UTC").to_string()
}

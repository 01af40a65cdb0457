//! The Raft log on disk in Ratis' segment format, one writer per disk.
//!
//! ```text
//!  group loop ──append──► GroupLog ──frames──► queue of the disk ──► writer thread: write, write, …
//!      ▲                     │ recent entries                          one fdatasync per touched file
//!      │                     ▼                                                   │
//!      │                  EntryCache          LogReader ◄── segment index ◄──────┤
//!      └──────────────── LogListener::durable(ticket) ◄──────────────────────────┘
//! ```
//!
//! In each round the writer takes the queued operations of all groups on the disk, writes them,
//! syncs each modified file once and reports once per group. Callers wait for a round, never for a
//! lock.
//!
//! On disk, as Ratis lays it out (`RaftStorageDirectoryImpl`, `SegmentedRaftLogFormat`):
//! ```text
//! <storage>/<group uuid>/in_use.lock
//!                        current/raft-meta            term and vote, Java properties
//!                        current/raft-meta.conf       the latest applied configuration entry
//!                        current/log_<first>-<last>   closed segments
//!                        current/log_inprogress_<first>
//!                        removing                     present once the group's removal has begun
//!                        sm/                          the state machine's own
//! segment = "RaftLog1" { varint32 N, N bytes LogEntryProto, CRC32C big endian of both }* 0x00*
//! ```
//!
//! Invariants:
//! - An entry that was reported durable is read back after a restart, or opening the group fails.
//! - A torn tail that was never reported durable is truncated, with a warning, when the group is
//!   opened. A log that is corrupt elsewhere is rejected.
//! - State machine data (`stateMachineData`, "bulk" in identifiers) are not stored in the log
//!   unless the caller asks to keep them; the size of the full entry is stored.
//! - A disk error fails all later operations of its group. It never causes a panic.
//!
//! Start reading at [`Disk`], then [`GroupLog`]. [`files`] modifies the files through the traits of
//! [`folder`], and [`format`] defines the encoding.

mod cache;
mod disk;
mod error;
pub mod files;
pub mod folder;
pub mod format;
mod group;
mod meta;
mod metrics;
mod overlap;
mod queue;
mod reader;
mod recovery;
mod segment;
mod space;
mod storage;
mod writer;

pub use cache::EntryCache;
pub use disk::{Disk, LogSettings};
pub use error::LogError;
pub use group::{GroupLog, LogListener, Ticket};
pub use meta::Metadata;
pub use metrics::Workload;
pub use reader::LogReader;
pub use recovery::Recovered;
pub use segment::parse_name as parse_segment_name;
pub use space::LogSpace;

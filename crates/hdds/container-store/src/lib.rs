//! Containers on the disks of a datanode.
//!
//! ```text
//!  ContainerStore ── id ─► Container ─┬─► .container     YAML descriptor with its own checksum
//!   │                                 ├─► chunks/<localID>.block     data, chunk offset = file offset
//!   ├── WitnessedContainers           └─► Volume ─┬─► container.db   block table of all its containers
//!   └── Volume … one per disk                     ├─► Space          what may still be put here
//!                                                 └─► DiskThreads    writes in lanes, reads beside
//! ```
//! The layout on disk is Ozone's, so that either side opens the other's directories. New containers have one file per
//! block and their rows in the disk's database. Those of older versions stay as they are: [`Schema`] says where the rows
//! of a container live, [`ChunkLayout`] where its bytes do, and nothing else has to know. Invariants:
//! - writes of one block run on one lane, in the order in which they were handed in;
//! - a PutBlock, its container's counters and its BCSID are one database write; a repeated one
//!   (index not above the container's BCSID) changes nothing;
//! - a container that was ever here and is gone is *missing*: it is not created a second time;
//! - a closed replica is durable, and so is a chunk when its write returns (`sync`);
//! - whatever is removed passes a check (`destroy`);
//! - files, clocks and randomness come from a [`ozone_host::Host`], which may be simulated;
//! - calls block on the disk: run them on [`DiskThreads`], never on the async runtime.
//!
//! Start reading at [`ContainerStore`], then [`container`], [`block`] and [`chunk`].

/// Whether a bug is planted on purpose; `false` without the feature `planted-bugs`.
#[cfg(feature = "planted-bugs")]
#[macro_export]
macro_rules! planted {
    ($bug:ident) => {
        $crate::bugs::PLANTED.get() == Some($crate::bugs::Bug::$bug)
    };
}

/// Whether a bug is planted on purpose; `false` without the feature `planted-bugs`.
#[cfg(not(feature = "planted-bugs"))]
#[macro_export]
macro_rules! planted {
    ($bug:ident) => {
        ::std::convert::identity(false)
    };
}

mod archive;
pub mod block;
mod block_file;
mod block_range;
#[cfg(feature = "planted-bugs")]
pub mod bugs;
pub mod chunk;
mod chunk_files;
mod chunk_layout;
mod committed;
mod compaction;
pub mod container;
mod create;
mod delete;
mod deletion_failures;
pub mod descriptor;
mod destroy;
pub mod disk;
mod error;
mod file_ages;
#[cfg(test)]
mod fixture;
mod history;
mod inventory;
mod life;
mod open_blocks;
mod own_database;
mod pack;
mod pack_usage;
mod pack_verify;
mod packing;
pub mod report;
mod rows;
mod scan;
mod scanner;
mod schema;
mod seal;
pub mod settings;
mod shadowed;
mod shared_sync;
mod state;
mod storage_type;
mod store;
mod stream;
mod sweep;
mod sync;
pub mod tables;
mod upgrade;
pub mod volume;
mod witness;

mod schemas {
    include!(concat!(env!("OUT_DIR"), "/schemas.rs"));
}

pub use archive::{ArchiveWriter, Archived};
pub use block::{CommittedBlock, PutBlock, is_incremental};
pub use chunk::ChunkWrite;
pub use chunk_layout::ChunkLayout;
pub use container::Container;
pub use create::{NewContainer, is_bare};
pub use delete::{DeleteOutcome, DeletionBacklog, DeletionRound};
pub use destroy::ReplicaDeletion;
pub use disk::DiskThreads;
pub use error::{Code, StoreError, is_shared};
pub use hdds_types::SMALL_BLOCK_BYTES_MAX as PACKED_BYTES_MAX;
pub use inventory::InventoryBlock;
pub use pack::{PackLocation, path as pack_path};
pub use scanner::{BlockDiff, Missing, Scanned, is_corruption};
pub use schema::Schema;
pub use settings::{OpenDatabase, StoreSettings, VolumeSettings};
pub use state::{ReplicaEvent, ReplicaState};
pub use store::{ContainerLog, ContainerStore, StateChanges};
pub use volume::{
    QueuedWrite, StorageType, Usage, Volume, WritePriority, WriteProgress, WriteStage,
};

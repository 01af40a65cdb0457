//! Block volumes: thin virtual disks whose data are ordinary keys of a bucket.
//!
//! ```text
//!  write ─► journal, open batch ─► sealed batches, up to WINDOW in flight ─► log/SEQUENCE, created only if absent
//!                                              │ the prefix without gaps is committed
//!  read ◄─ pending batches, then ◄─ image: the extent map ─► checkpoints/SEQUENCE ─► older keys are deleted
//! ```
//! Invariants:
//! * The content of a disk is its newest checkpoint and the log behind it, up to the first gap. A batch is atomic.
//! * A flush returns when all earlier batches are committed. Until then, a local journal has the acknowledged writes.
//! * A writer claims the control key, and begins with a fence at the first free sequence number, which its predecessor can never pass.
//! * Keys are deleted only in `garbage.rs`, and by deleting the disk. Missing or replaced data are an error, never zeroes.
//!
//! Start reading at [`Disks`], then `disk.rs`, `disk/session.rs` and `replay.rs`. `layout.rs` lists the keys.

mod batch;
mod catalog;
mod control;
mod disk;
mod error;
mod format;
mod garbage;
mod image;
mod journal;
mod layout;
mod pins;
mod reading;
mod replay;
mod store;
mod takeover;
#[cfg(test)]
mod tests;

mod schemas {
    include!(concat!(env!("OUT_DIR"), "/schemas.rs"));
}

pub use catalog::{
    ChangedExtent, DiskInfo, Disks, Problem, Repair, RepairOptions, ResizeOptions, SnapshotInfo,
    Volume,
};
pub use control::Token;
pub use disk::{Allocation, Disk, DiskMetrics, Durability, OpenOptions};
pub use error::DiskError;
pub use journal::{JournalFile, JournalOwner};
pub use layout::VolumeName;
pub use store::{BucketStore, Condition, Identity, KeyStatus, Listing, Object, Put, Store};

/// The size of a disk is a multiple of this, and an aligned write of this size is atomic.
pub const SECTOR_BYTES: u64 = 512;
/// The largest disk.
pub const DISK_BYTES_MAX: u64 = 1 << 50;

/// Batches that a writer may have in flight. This is part of the format: the log continues this far behind a fence,
/// so that the batches which the fenced writer still stores are never replayed.
const WINDOW: u64 = 8;

/// Runs work on an extent map. For a large one it takes a thread of its own, so that no request waits behind it.
async fn off_runtime<T: Send + 'static>(
    extents: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> error::Result<T> {
    if extents < 10_000 {
        return Ok(work());
    }
    tokio::task::spawn_blocking(work).await.map_err(|error| DiskError::Store(error.to_string()))
}

/// Decodes any bytes as each kind of key that a disk has, for fuzzing.
#[doc(hidden)]
pub fn decode_anything(bytes: &[u8]) {
    use prost::Message;
    let _ = format::decode::<format::Header>("", bytes);
    // Without their frames, whose checksum a fuzzer would not meet.
    let checkpoint = format::Checkpoint::decode(bytes).unwrap_or_default();
    if let Ok(image) = image::Image::from_checkpoint("", &checkpoint, 1) {
        let again = image::Image::from_checkpoint("", &image.to_checkpoint(), 1);
        assert_eq!(again.map(|it| it.to_checkpoint()), Ok(image.to_checkpoint()));
    }
    if let Ok(record) = format::Record::decode(bytes) {
        let _ = image::Image::new(DISK_BYTES_MAX).apply(&record, 0);
    }
}

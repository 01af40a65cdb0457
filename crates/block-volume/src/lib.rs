//! Block volumes: thin virtual disks whose data are ordinary keys of a bucket.
//!
//! ```text
//!  write ─► open batch ─► sealed batches, up to WINDOW in flight ─► log/SEQUENCE, created only if absent
//!                                     │ the prefix without gaps is committed
//!  read ◄─ pending batches, then ◄─ image: the extent map ─► checkpoints/SEQUENCE ─► older keys are deleted
//! ```
//! Invariants:
//! * The content of a disk is its newest checkpoint and the log behind it, up to the first gap. A batch is atomic.
//! * A flush returns when all earlier batches are committed. Nothing is kept on the writer's machine.
//! * A writer begins with a fence at the first free sequence number, which its predecessor can never pass.
//! * Keys are deleted only in `garbage.rs`, and by deleting the disk. Missing data are an error, never zeroes.
//!
//! Start reading at [`Disks`], then `disk.rs` and `replay.rs`. `layout.rs` lists the keys.

mod batch;
mod catalog;
mod disk;
mod error;
mod format;
mod garbage;
mod image;
mod layout;
mod pins;
mod reading;
mod replay;
mod store;
#[cfg(test)]
mod tests;

pub use catalog::{DiskInfo, Disks, SnapshotInfo};
pub use disk::{Allocation, Disk, DiskMetrics};
pub use error::DiskError;
pub use layout::VolumeName;
pub use store::{BucketStore, Condition, Listing, Object, Store};

/// The size of a disk is a multiple of this, and an aligned write of this size is atomic.
pub const SECTOR_BYTES: u64 = 512;
/// The largest disk.
pub const DISK_BYTES_MAX: u64 = 1 << 50;

/// Batches that a writer may have in flight. This is part of the format: the log continues this far behind a fence,
/// so that the batches which the fenced writer still stores are never replayed.
const WINDOW: u64 = 8;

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

//! A file that holds space back for the time when other software has taken all the rest of the disk.
//!
//! Closing a container, recording or archiving a deletion and compacting a pack all write before they free anything. The
//! reserve is released only for these writes, since whatever has filled the disk would take it too. The reserve is smaller
//! than the free space at which ordinary writes are rejected.

use std::io;
use std::path::Path;

use ozone_host::{Capacity, Host, OpenMode};
use rustix::fs::{FallocateFlags, fallocate};

use super::{SPACE_RESERVE, Volume};
use crate::destroy;

/// The size of the reserve in bytes, but at most 1% of the disk.
const RESERVE_BYTES: u64 = 16 << 20;
/// The size of the reserve once the disk is 90% full, but at most 0.25% of the disk. It holds a large checksum tree and a database flush.
const LARGE_RESERVE_BYTES: u64 = 256 << 20;

pub(super) fn small_bytes(fs: Capacity) -> u64 {
    RESERVE_BYTES.min(fs.capacity / 100)
}

fn wanted_bytes(fs: Capacity) -> u64 {
    let large = if fs.available < fs.capacity / 10 { fs.capacity / 400 } else { 0 };
    small_bytes(fs).max(large.min(LARGE_RESERVE_BYTES))
}

impl Volume {
    /// Creates the reserve if there is space for it. This does blocking I/O.
    pub fn fill_space_reserve(&self) {
        let Ok(fs) = self.host.capacity(&self.root) else { return };
        let wanted = wanted_bytes(fs);
        if self.is_failed() || self.reserve_bytes() >= wanted || fs.available < 3 * wanted {
            return;
        }
        if let Err(error) = allocate(&self.host, &self.cluster_dir.join(SPACE_RESERVE), wanted) {
            tracing::debug!(volume = %self.root.display(), %error, "failed to reserve space");
        }
    }

    /// Releases the reserve if the disk is nearly out of space. Call it before a write that leads to free space.
    pub(crate) fn make_room(&self) {
        release_if_exhausted(&self.host, &self.cluster_dir);
    }

    /// The free bytes of the file system, measured now; 0 if that fails.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.host.capacity(&self.root).map_or(0, |fs| fs.available)
    }

    pub(super) fn reserve_bytes(&self) -> u64 {
        self.host.metadata(&self.cluster_dir.join(SPACE_RESERVE)).map_or(0, |file| file.len)
    }
}

pub(super) fn release_if_exhausted(host: &Host, cluster_dir: &Path) {
    let is_exhausted = host.capacity(cluster_dir).is_ok_and(|fs| fs.available < wanted_bytes(fs));
    if is_exhausted && destroy::space_reserve(host, cluster_dir).is_ok() {
        tracing::warn!(path = %cluster_dir.display(), "the file system is out of space; released the reserve");
    }
}

fn allocate(host: &Host, path: &Path, bytes: u64) -> io::Result<()> {
    let file = host.open(path, OpenMode::Create)?;
    if file.descriptor().is_some_and(|it| fallocate(it, FallocateFlags::empty(), 0, bytes).is_ok())
    {
        return Ok(());
    }
    // The file gets random bytes, since zeros would take no space on a compressing file system.
    let noise: Vec<u8> = (0..1 << 16).flat_map(|_| host.random_bytes()).collect();
    (file.size()?..bytes).step_by(noise.len()).try_for_each(|offset| {
        file.write_all_at(&noise[..noise.len().min((bytes - offset) as usize)], offset)
    })
}

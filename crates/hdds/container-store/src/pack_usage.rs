//! Which parts of a container's packs are live, according to its rows.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;

use crate::pack::{self, PackLocation};
use crate::rows::Rows;
use crate::{Container, StoreError};

/// Live records are counted per slice of this size. One slice is the smallest step of a compaction.
const SLICE_BYTES: u64 = 32 << 10;

/// The live records of one pack.
#[derive(Default)]
pub(crate) struct PackUsage {
    /// The size of the file in bytes; 0 if it is missing.
    pub len: u64,
    /// Bytes in live records.
    pub live: u64,
    /// The offset just past the last live record.
    pub live_end: u64,
    /// For the offset of each slice, the bytes of the live records that begin in the slice.
    slices: BTreeMap<u64, u64>,
}

impl PackUsage {
    /// Reads all rows of a container, and returns the usage of each pack by its number.
    pub fn of(container: &Container, rows: &Rows<'_>) -> Result<BTreeMap<u32, Self>, StoreError> {
        let sizes = pack_sizes(container)?.into_iter();
        let mut packs: BTreeMap<u32, Self> =
            sizes.map(|(number, len)| (number, Self { len, ..Self::default() })).collect();
        rows.visit_rows(None, |_, row| {
            if let Some(location) = PackLocation::of_row(row) {
                packs.entry(location.pack).or_default().add(location);
            }
            ControlFlow::Continue(())
        })?;
        Ok(packs)
    }

    fn add(&mut self, location: PackLocation) {
        let (offset, bytes) = (location.record_offset(), location.record_bytes().unsigned_abs());
        self.live = self.live.saturating_add(bytes);
        self.live_end = self.live_end.max(location.end());
        let slice = self.slices.entry(offset - offset % SLICE_BYTES).or_default();
        *slice = slice.saturating_add(bytes);
    }

    /// Bytes that no row refers to.
    pub fn dead(&self) -> u64 {
        self.len.saturating_sub(self.live)
    }

    /// The offset of the longest tail of the pack that holds at most `bytes` of live records. The tail includes at least one slice with live records.
    pub fn tail_with(&self, bytes: u64) -> u64 {
        let mut sum = 0_u64;
        let fitting = self.slices.iter().rev().take_while(|(_, live)| {
            let is_first = sum == 0;
            sum = sum.saturating_add(**live);
            is_first || sum <= bytes
        });
        fitting.last().map_or(0, |(offset, _)| *offset)
    }
}

/// The size of each pack in bytes, by its number.
pub(crate) fn pack_sizes(container: &Container) -> Result<BTreeMap<u32, u64>, StoreError> {
    let dir = container.pack_dir();
    let size = |number| Ok((number, dir.host.metadata(&pack::path(&dir.chunks, number))?.len));
    let sizes: io::Result<_> =
        pack::numbers(&dir).and_then(|all| all.into_iter().map(size).collect());
    sizes
        .map_err(|error| StoreError::io(format!("failed to list {}", dir.chunks.display()), &error))
}

//! The memory of buffers, in huge pages.
//!
//! A huge page takes one fault instead of 512, and is pinned at once for direct I/O. The smallest buffers would fill only half of
//! one, so they are cut from a slab.

#![expect(unsafe_code, reason = "slices of a memory mapping")]

use std::io;
use std::sync::Arc;

use memmap2::{MmapMut, MmapRaw, UncheckedAdvice};

use crate::{HEADROOM_BYTES, STEP_BYTES};

pub(crate) const HUGE_PAGE_BYTES: usize = 2 << 20;
const SLAB_BYTES: usize = 8 * HUGE_PAGE_BYTES;

/// [`HEADROOM_BYTES`] and then `size` bytes, from `offset` of a mapping. No other map has any of them.
pub(crate) struct Map {
    mapping: Arc<MmapRaw>,
    offset: usize,
    size: usize,
}

/// A mapping, and the offset in it of `size` bytes in huge pages, which have `before` bytes before them.
fn huge_pages(before: usize, size: usize) -> io::Result<(Arc<MmapRaw>, usize)> {
    let padded = size.checked_add(before + HUGE_PAGE_BYTES).ok_or(io::ErrorKind::OutOfMemory)?;
    let mapping = MmapRaw::from(MmapMut::map_anon(padded)?);
    let base = mapping.as_ptr().addr();
    let start = (base + before).next_multiple_of(HUGE_PAGE_BYTES) - base;
    // Where the system has none to give, small pages do.
    #[cfg(target_os = "linux")]
    let _ = mapping.advise_range(memmap2::Advice::HugePage, start, size);
    Ok((Arc::new(mapping), start))
}

impl Map {
    /// With a mapping of its own.
    pub fn new(size: usize) -> io::Result<Self> {
        let (mapping, start) = huge_pages(HEADROOM_BYTES, size)?;
        Ok(Self { mapping, offset: start - HEADROOM_BYTES, size })
    }

    /// Maps of [`STEP_BYTES`] that share a mapping, the one at the lowest address last.
    pub fn slab() -> io::Result<Vec<Self>> {
        let (mapping, start) = huge_pages(0, SLAB_BYTES)?;
        let stride = HEADROOM_BYTES + STEP_BYTES;
        let offsets = (0..SLAB_BYTES / stride).rev().map(|number| start + number * stride);
        let map = |offset| Self { mapping: Arc::clone(&mapping), offset, size: STEP_BYTES };
        Ok(offsets.map(map).collect())
    }

    pub fn size(&self) -> usize {
        self.size
    }

    fn len(&self) -> usize {
        HEADROOM_BYTES + self.size
    }

    /// With the headroom.
    pub fn bytes(&self) -> &[u8] {
        // SAFETY: the range lies within an anonymous mapping that `self` keeps, and only `self` gives access to it.
        unsafe { std::slice::from_raw_parts(self.mapping.as_ptr().add(self.offset), self.len()) }
    }

    pub fn bytes_mut(&mut self) -> &mut [u8] {
        let first = self.mapping.as_mut_ptr();
        // SAFETY: as in `bytes`, and `self` is borrowed exclusively.
        unsafe { std::slice::from_raw_parts_mut(first.add(self.offset), self.len()) }
    }
}

impl Drop for Map {
    /// A slab stays mapped until all its maps are gone, but each returns its own memory at once.
    fn drop(&mut self) {
        if Arc::strong_count(&self.mapping) > 1 {
            let advice = UncheckedAdvice::DontNeed;
            // SAFETY: no reference to the range is left. Its ends are multiples of 64 KiB, so no page is shared with a neighbor.
            let _ = unsafe { self.mapping.unchecked_advise_range(advice, self.offset, self.len()) };
        }
    }
}

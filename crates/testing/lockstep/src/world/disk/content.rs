//! Tracks the unsynced content of one file, which a power cut can lose.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::ranges::PAGE_BYTES;
use crate::world::random::Random;

/// A write of a sector is atomic.
const SECTOR_BYTES: usize = 512;

#[derive(Clone)]
struct DirtyPage {
    /// The content of the page on the device. An empty vector stands for zeros.
    stored: Vec<u8>,
    /// Whether a failed sync has marked the page clean. Only another write then gets it to the device.
    is_dropped: bool,
}

/// How a file's content on the device differs from that in the page cache.
#[derive(Clone)]
pub struct Unsynced {
    stored_length: u64,
    pages: BTreeMap<u64, DirtyPage>,
}

impl Unsynced {
    pub fn new(stored_length: u64) -> Self {
        Self { stored_length, pages: BTreeMap::new() }
    }

    /// Saves what the device has of these pages. Call this before the pages change.
    pub fn save(&mut self, file: &File, pages: Range<u64>) {
        for number in pages {
            let page = self.pages.entry(number).or_insert_with(|| {
                let mut stored = Vec::new();
                if number * PAGE_BYTES < self.stored_length {
                    stored.resize(PAGE_BYTES as usize, 0);
                    file.read_at(&mut stored, number * PAGE_BYTES)
                        .expect("files on disks are opened for reading too");
                }
                DirtyPage { stored, is_dropped: false }
            });
            page.is_dropped = false;
        }
    }

    /// Marks the dirty pages as written. Returns whether the device still differs, because of pages that a failed sync has dropped.
    pub fn sync(&mut self, length: Option<u64>) -> bool {
        self.stored_length = length.unwrap_or(self.stored_length);
        self.pages.retain(|_, page| page.is_dropped);
        !self.pages.is_empty()
    }

    pub fn fail_sync(&mut self) {
        self.pages.values_mut().for_each(|page| page.is_dropped = true);
    }

    /// Evicts pages from the cache: those that a failed sync has dropped revert to the device's content. Dirty pages stay in the cache.
    pub fn evict(&mut self, path: &Path, pages: &Range<u64>) -> io::Result<()> {
        let is_lost =
            |number: &u64, page: &mut DirtyPage| page.is_dropped && pages.contains(number);
        for (number, DirtyPage { mut stored, .. }) in self.pages.extract_if(.., is_lost) {
            let (file, offset) = (File::options().write(true).open(path)?, number * PAGE_BYTES);
            stored
                .resize(file.metadata()?.len().saturating_sub(offset).min(PAGE_BYTES) as usize, 0);
            file.write_all_at(&stored, offset)?;
        }
        Ok(())
    }

    /// Applies a power cut to the file. At random, it keeps none of the unsynced changes, all, those before some sector, or scattered sectors.
    pub fn cut_power(&self, file: &File, random: &mut Random) -> io::Result<()> {
        let cached_length = file.metadata()?.len();
        let first_dirty = self.pages.keys().next().map_or(cached_length, |page| page * PAGE_BYTES);
        let (kept_end, is_scattered) = match random.below(6) {
            0 => (u64::MAX, false),
            1 => (u64::MAX, true),
            2 => (first_dirty + random.below(cached_length.saturating_sub(first_dirty)), false),
            _ => (0, false),
        };
        let length = match kept_end.checked_next_multiple_of(SECTOR_BYTES as u64) {
            Some(end) => end.min(cached_length).max(self.stored_length),
            None => cached_length,
        };
        for (number, page) in self.pages.range(..length.div_ceil(PAGE_BYTES)) {
            for start in (0..PAGE_BYTES as usize).step_by(SECTOR_BYTES) {
                let offset = number * PAGE_BYTES + start as u64;
                if page.is_dropped || offset >= kept_end || is_scattered && random.one_in(2) {
                    let stored = page.stored.get(start..start + SECTOR_BYTES);
                    file.write_all_at(stored.unwrap_or(&[0; SECTOR_BYTES]), offset)?;
                }
            }
        }
        file.set_len(length)
    }
}

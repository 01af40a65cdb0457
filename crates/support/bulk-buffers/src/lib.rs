//! Page-aligned memory for bulk bytes, used again and again.
//!
//! ```text
//!  take(len) ─► │ …unused… │ len bytes │     the end is on a page boundary: bulk that follows a header
//!                                      │     is aligned as well if its length is a multiple of a page
//!  freeze ─► Bytes ─► last clone dropped ─► back into the stock, or to the system when that is full
//! ```
//! Fresh memory costs a page fault and its clearing for every 4 KiB, more than copying into it; and a
//! disk reads and writes past the page cache only from aligned memory. Invariant: the stock keeps at
//! most `kept_bytes_max`, and nothing that is not needed for some seconds. What is in use is bounded by the users.

mod map;

use std::fmt;
use std::io;
use std::ops::{Deref, DerefMut, Range};
use std::sync::{Arc, LazyLock, Weak};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::map::Map;

/// Alignment of the end of every buffer, in bytes.
pub const PAGE_BYTES: usize = 4 << 10;
/// Buffers are made in multiples of this, so that similar lengths share them, in bytes.
const STEP_BYTES: usize = 1 << 20;
/// What a buffer has beyond such a multiple, so that a chunk with a header shares it with one without, in bytes.
const HEADROOM_BYTES: usize = 64 << 10;
/// The most that the stock of a process keeps: what some large transfers have in flight, in bytes.
const SHARED_KEPT_BYTES_MAX: usize = 256 << 20;

/// A stock that was not used for so long is emptied.
const IDLE_INTERVAL: Duration = Duration::from_millis(300);
/// A busy stock returns the buffers to the system that it has not needed for this many idle intervals.
const INTERVALS_PER_TRIM: u32 = 8;

/// A stock of buffers; clones share it.
#[derive(Clone)]
pub struct Buffers {
    stock: Arc<Stock>,
}

struct Stock {
    free: Mutex<Free>,
    kept_bytes_max: usize,
}

/// What is not in use, the one used last at the end.
#[derive(Default)]
struct Free {
    maps: Vec<Map>,
    bytes: usize,
    /// The rest of the last slab. It takes no memory, except for the end of a huge page.
    untouched: Vec<Map>,
    /// Least `bytes` since the last trim: that much was not needed.
    spare_bytes: usize,
    /// A buffer was asked for in this [`IDLE_INTERVAL`].
    is_busy: bool,
    /// A thread trims the stock until it is empty.
    is_tended: bool,
}

impl Buffers {
    /// A stock that keeps up to `kept_bytes_max` bytes while they are not in use.
    pub fn new(kept_bytes_max: usize) -> Self {
        Self { stock: Arc::new(Stock { free: Mutex::default(), kept_bytes_max }) }
    }

    /// The stock of this process.
    pub fn shared() -> &'static Self {
        static SHARED: LazyLock<Buffers> = LazyLock::new(|| Buffers::new(SHARED_KEPT_BYTES_MAX));
        &SHARED
    }

    /// A buffer of `len` bytes with any content. Its end is on a page boundary.
    ///
    /// # Errors
    /// The system gives no memory.
    pub fn take(&self, len: usize) -> io::Result<Buffer> {
        let size = len.saturating_sub(HEADROOM_BYTES).max(1).checked_next_multiple_of(STEP_BYTES);
        let size = size.ok_or(io::ErrorKind::OutOfMemory)?;
        let kept = self.stock.free.lock().take(size);
        let map = kept.map_or_else(|| self.stock.map(size), Ok)?;
        let end = HEADROOM_BYTES + len.next_multiple_of(PAGE_BYTES).min(size);
        Ok(Buffer { map: Some(map), range: end - len..end, stock: self.stock.clone() })
    }

    /// Gives back to the system what was not needed since the last call.
    fn trim(&self) {
        let spare = self.stock.free.lock().cut_spare();
        // Outside the lock: the system takes its time.
        drop(spare);
    }

    /// Bytes that are kept and not in use.
    pub fn kept_bytes(&self) -> usize {
        self.stock.free.lock().bytes
    }
}

fn tend(stock: &Weak<Stock>) {
    for interval in (1..=INTERVALS_PER_TRIM).cycle() {
        thread::sleep(IDLE_INTERVAL);
        let Some(buffers) = stock.upgrade().map(|stock| Buffers { stock }) else { return };
        let mut free = buffers.stock.free.lock();
        if !std::mem::take(&mut free.is_busy) {
            let _unneeded = std::mem::take(&mut *free);
            // Before they are unmapped.
            return drop(free);
        }
        drop(free);
        if interval == INTERVALS_PER_TRIM {
            buffers.trim();
        }
    }
}

impl fmt::Debug for Buffers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Buffers").field("kept_bytes", &self.kept_bytes()).finish()
    }
}

impl Free {
    fn take(&mut self, size: usize) -> Option<Map> {
        self.is_busy = true;
        let at = self.maps.iter().rposition(|map| map.size() == size)?;
        let map = self.maps.remove(at);
        self.bytes -= size;
        self.spare_bytes = self.spare_bytes.min(self.bytes);
        Some(map)
    }

    fn cut_spare(&mut self) -> Vec<Map> {
        let mut left = self.spare_bytes;
        let mut count = 0;
        for map in &self.maps {
            match left.checked_sub(map.size()) {
                Some(rest) => left = rest,
                None => break,
            }
            count += 1;
        }
        let spare: Vec<_> = self.maps.drain(..count).collect();
        self.bytes -= spare.iter().map(|map| map.size()).sum::<usize>();
        self.spare_bytes = self.bytes;
        spare
    }
}

impl Stock {
    /// Memory that was never used.
    fn map(&self, size: usize) -> io::Result<Map> {
        if size > STEP_BYTES {
            return Map::new(size);
        }
        let mut free = self.free.lock();
        if free.untouched.is_empty() {
            free.untouched = Map::slab()?;
        }
        free.untouched.pop().ok_or_else(|| io::ErrorKind::OutOfMemory.into())
    }

    fn put_back(self: &Arc<Self>, map: Map) {
        let mut free = self.free.lock();
        if free.bytes + map.size() <= self.kept_bytes_max {
            free.bytes += map.size();
            free.maps.push(map);
            if !free.is_tended {
                let (stock, thread) = (Arc::downgrade(self), thread::Builder::new());
                free.is_tended =
                    thread.name("buffers".to_owned()).spawn(move || tend(&stock)).is_ok();
            }
            return;
        }
        drop(free);
        drop(map);
    }
}

/// A buffer in use.
pub struct Buffer {
    /// Always there until it is dropped.
    map: Option<Map>,
    range: Range<usize>,
    stock: Arc<Stock>,
}

impl Buffer {
    /// As shared bytes; the memory goes back when the last of them is gone.
    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.map.as_ref().and_then(|map| map.bytes().get(self.range.clone())).unwrap_or_default()
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        let range = self.range.clone();
        self.map.as_mut().and_then(|map| map.bytes_mut().get_mut(range)).unwrap_or_default()
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Some(map) = self.map.take() {
            self.stock.put_back(map);
        }
    }
}

/// Whether memory begins on a page boundary.
pub fn is_aligned(data: &[u8]) -> bool {
    data.as_ptr().addr().is_multiple_of(PAGE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::HUGE_PAGE_BYTES;

    #[test]
    fn an_unused_pool_empties_itself() {
        let buffers = Buffers::new(8 << 20);
        drop(buffers.take(1).unwrap());
        let is_empty = |_| {
            thread::sleep(IDLE_INTERVAL);
            buffers.kept_bytes() == 0
        };
        assert!((0..100).any(is_empty));
    }

    #[test]
    fn bulk_behind_a_header_is_aligned_when_it_fills_whole_pages() {
        let buffers = Buffers::new(64 << 20);
        for header in [0, 1, 300, 4095, 4096] {
            for bulk in [PAGE_BYTES, 1 << 20, 4 << 20] {
                let buffer = buffers.take(header + bulk).unwrap();
                assert_eq!(buffer.len(), header + bulk);
                assert!(is_aligned(&buffer[header..]), "{header} {bulk}");
            }
        }
        assert_eq!(buffers.take(0).unwrap().len(), 0);
        assert!(buffers.take(usize::MAX).is_err());
    }

    #[test]
    fn memory_comes_back_when_the_last_clone_is_gone() {
        let buffers = Buffers::new(8 << 20);
        let mut buffer = buffers.take(4 << 20).unwrap();
        buffer.fill(7);
        let place = buffer.as_ptr();
        let bytes = buffer.freeze();
        let part = bytes.slice(100..200);
        drop(bytes);
        assert_eq!(buffers.kept_bytes(), 0);
        assert!(part.iter().all(|byte| *byte == 7));
        drop(part);
        assert_eq!(buffers.kept_bytes(), 4 << 20);
        assert_eq!(buffers.take((4 << 20) - PAGE_BYTES).unwrap().as_ptr(), place);
    }

    #[test]
    fn a_chunk_with_a_header_reuses_the_memory_of_one_without() {
        let buffers = Buffers::new(8 << 20);
        let place = buffers.take(4 << 20).unwrap().as_ptr();
        assert!(place.addr().is_multiple_of(HUGE_PAGE_BYTES));
        assert_eq!(buffers.take((4 << 20) + 300).unwrap()[300..].as_ptr(), place);
    }

    #[test]
    fn neighbors_in_a_slab_keep_their_bytes_when_others_are_written_or_given_back() {
        let buffers = Buffers::new(0);
        let filled = |number| {
            let mut buffer = buffers.take(STEP_BYTES + HEADROOM_BYTES).unwrap();
            buffer.fill(number);
            (number, buffer)
        };
        let mut taken: Vec<_> = (1..=20).map(filled).collect();
        assert!(taken[0].1.as_ptr().addr().is_multiple_of(HUGE_PAGE_BYTES));
        assert_eq!(taken[0].1.as_ptr_range().end, taken[1].1.as_ptr());
        taken.retain(|(number, _)| number % 2 == 0);
        for (number, buffer) in taken {
            assert!(buffer[..] == vec![number; STEP_BYTES + HEADROOM_BYTES], "{number}");
        }
    }

    #[test]
    fn the_stock_is_bounded_and_shrinks_when_it_is_not_used() {
        let buffers = Buffers::new(3 << 20);
        let taken: Vec<_> = (0..5).map(|_| buffers.take(1 << 20).unwrap()).collect();
        drop(taken);
        assert_eq!(buffers.kept_bytes(), 3 << 20);
        buffers.trim();
        assert_eq!(buffers.kept_bytes(), 3 << 20, "all of it was in use just now");
        drop(buffers.take(1 << 20).unwrap());
        buffers.trim();
        assert_eq!(buffers.kept_bytes(), 1 << 20);
        buffers.trim();
        assert_eq!(buffers.kept_bytes(), 0);
    }
}

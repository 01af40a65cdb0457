//! Where the versions of a key begin, behind the tombstones of those that were deleted.
//!
//! The newest version of a key is the first row of its prefix. A scan for it steps over the tombstone of every newer
//! version until the database is compacted, so deleting the versions newest first would take quadratic time. A *floor* is
//! a row before which its prefix has none; scans begin there. Floors change what a scan costs and never what it finds, so
//! members need not agree on them.

use parking_lot::Mutex;
use rustc_hash::FxHashMap;

/// The most keys with a floor. At this limit all floors are dropped, which costs each key one more
/// scan from the start of its prefix.
const FLOORS_MAX: usize = 4096;

/// The floors of the version table. A prefix ends with a NUL.
#[derive(Default)]
pub(crate) struct VersionFloors(Mutex<State>);

#[derive(Default)]
struct State {
    floors: FxHashMap<Box<[u8]>, Vec<u8>>,
    /// The number of writes to the version table, by which a concurrent write is detected.
    puts: u64,
}

/// The row at which a scan for a key's versions may begin.
pub(crate) struct Floor {
    /// The row key; empty if no floor is known.
    pub row: Vec<u8>,
    puts: u64,
}

impl VersionFloors {
    /// Returns the floor of a prefix. Must be called before the scan of that prefix begins.
    pub(crate) fn get(&self, prefix: &[u8]) -> Floor {
        let state = self.0.lock();
        Floor { row: state.floors.get(prefix).cloned().unwrap_or_default(), puts: state.puts }
    }

    /// Raises the floor to `row` after a scan from `floor` found no earlier row. Does nothing if a
    /// row was written meanwhile.
    pub(crate) fn raise(&self, prefix: &[u8], floor: &Floor, row: Vec<u8>) {
        let mut state = self.0.lock();
        if state.puts != floor.puts {
            return;
        }
        if state.floors.len() >= FLOORS_MAX {
            state.floors.clear();
        }
        state.floors.insert(prefix.into(), row);
    }

    /// Lowers the floors that lie after a written row. Must be called while the table lock blocks
    /// scans.
    pub(crate) fn put(&self, row: &[u8]) {
        let mut state = self.0.lock();
        state.puts += 1;
        // A key from before versioning was enabled may have NULs in its name.
        for end in memchr::memchr_iter(0, row) {
            if let Some(floor) = state.floors.get_mut(&row[..=end])
                && row < floor.as_slice()
            {
                row.clone_into(floor);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn raise(floors: &VersionFloors, prefix: &[u8], row: &[u8]) {
        floors.raise(prefix, &floors.get(prefix), row.to_vec());
    }

    #[test]
    fn a_floor_is_never_above_a_row_that_is_put_during_or_after_its_scan() {
        let floors = VersionFloors::default();
        let before = floors.get(b"a\0");
        floors.put(b"a\x003");
        floors.raise(b"a\0", &before, b"a\x007".to_vec());
        assert_eq!(floors.get(b"a\0").row, b"");

        raise(&floors, b"a\0", b"a\x005");
        floors.put(b"a\x006");
        floors.put(b"A\x001");
        assert_eq!(floors.get(b"a\0").row, b"a\x005");
        for lower in [&b"a\x004"[..], b"a\x002\x009"] {
            floors.put(lower);
            assert_eq!(floors.get(b"a\0").row, lower);
        }
    }

    #[test]
    fn the_number_of_floors_is_bounded() {
        let floors = VersionFloors::default();
        for key in 0..3 * FLOORS_MAX {
            raise(&floors, format!("{key}\0").as_bytes(), b"row");
        }
        assert!(floors.0.lock().floors.len() <= FLOORS_MAX);
    }
}

//! Sizes of directories and keys of containers, in two tables that each member derives from its own flushes.
//!
//! ```text
//!  usageTable         t <bucket id> <directory id>       sums below a directory of a tree, with its parent and name
//!                     p <depth> /volume/bucket/prefix/   sums below a prefix of a flat bucket
//!                     f <object id>                      the row of a file that has inode attributes
//!  containerKeyTable  <container id> <table> <row key>   that row has a block in the container
//!  metaTable          #USAGE                             the stamp
//! ```
//! Invariants: the rows are a function of the flushed source rows up to the stamp's cursor, and change in the same batch as
//! those. They are outside the digests, so no apply or deletion may read them.

mod derivation;
pub(crate) mod locations;
pub(crate) mod rows;
mod stamp;

use std::ops::ControlFlow;

use ozone_db::{Batch, DbError, Range, Store};

pub(crate) use self::derivation::Derivation;
use self::stamp::{Cursor, Stamp};
use crate::rows::tables;

/// The sums of directories and prefixes.
pub const USAGE_TABLE: &str = "usageTable";
/// The index from containers to keys.
pub const CONTAINER_TABLE: &str = "containerKeyTable";
/// The column families, which `om.db` has beside [`tables::ALL`].
pub const TABLES: [&str; 2] = [USAGE_TABLE, CONTAINER_TABLE];

/// Slots of the tables that are derived from, in the order of a rebuild. Files come before directories, so that a sum is
/// carried up once per directory.
pub(crate) const SOURCES: [usize; 6] = [
    tables::VOLUME.slot,
    tables::BUCKET.slot,
    tables::KEY.slot,
    tables::FILE.slot,
    tables::DIRECTORY.slot,
    tables::VERSION.slot,
];

/// The most bytes of source rows that one step of a rebuild reads.
const STEP_BYTES_MAX: usize = 16 << 20;

/// The next step of a rebuild, over at most `rows_max` rows; `None` if the tables are complete.
pub(crate) fn rebuild_step(store: &dyn Store, rows_max: usize) -> Result<Option<Batch>, DbError> {
    let mut derivation = Derivation::begin(store)?;
    let Some(mut cursor) = derivation.stamp.cursor.take() else { return Ok(None) };
    let (mut rows, mut bytes) = (0, 0);
    while let Some(&slot) = SOURCES.get(cursor.source) {
        let mut last = None;
        store.visit(tables::ALL[slot], Range::after(&cursor.after), &mut |key, value| {
            derivation.change(slot, key, None, Some(value));
            (rows, bytes) = (rows + 1, bytes + value.len());
            if rows < rows_max && bytes < STEP_BYTES_MAX {
                return ControlFlow::Continue(());
            }
            last = Some(key.to_vec());
            ControlFlow::Break(())
        })?;
        if let Some(after) = last {
            derivation.stamp.cursor = Some(Cursor { after, ..cursor });
            break;
        }
        cursor = Cursor { source: cursor.source + 1, after: Vec::new() };
    }
    derivation.finish().map(Some)
}

/// Causes a rebuild. Code that changes volumes, buckets or keys outside a flush must add this to its batch.
pub fn invalidate(batch: &mut Batch) {
    batch.delete(tables::ALL[tables::META_SLOT], stamp::KEY);
}

/// Whether a row is derived again after [`invalidate`].
pub fn is_derived(table: &str, key: &[u8]) -> bool {
    TABLES.contains(&table) || key == stamp::KEY && table == tables::ALL[tables::META_SLOT]
}

/// The exact number of flushed rows of a table, unless it is not counted or the rebuild has not passed it.
///
/// # Errors
/// The store failed.
pub fn row_count(store: &dyn Store, slot: usize) -> Result<Option<u64>, DbError> {
    let source = SOURCES.iter().position(|source| *source == slot);
    Ok(Stamp::read(store)?.zip(source).and_then(|(stamp, source)| {
        stamp.cursor.is_none_or(|cursor| source < cursor.source).then_some(stamp.rows[source])
    }))
}

/// Whether the derived tables are complete, with no rebuild pending.
///
/// # Errors
/// The store failed.
pub fn is_ready(store: &dyn Store) -> Result<bool, DbError> {
    Ok(Stamp::read(store)?.is_some_and(|stamp| stamp.cursor.is_none()))
}

//! The stamp: a row that records which database state the derived tables reflect, and the progress
//! of their rebuild.

use ozone_db::{Batch, DbError, Store};

use super::SOURCES;
use crate::namespace::cache::Applied;
use crate::rows::tables;

pub(super) const KEY: &[u8] = b"#USAGE";
/// The format version of the derived rows. A release that changes them changes this, so that an
/// upgrade or downgrade rebuilds them.
const FORMAT: &str = "1";

/// The source rows that a rebuild has read: all tables before `source`, and that one up to `after`.
#[derive(Default)]
pub(super) struct Cursor {
    /// Position in [`SOURCES`].
    pub source: usize,
    pub after: Vec<u8>,
}

/// The state of the derived tables. It is stored as text, as Java Ozone expects of `metaTable`:
/// `<format> <term>#<index> <row counts> [<source> <key in hex>]`.
pub(super) struct Stamp {
    /// The last entry that the derived tables reflect. It differs from the transaction info after a
    /// flush by another implementation.
    pub applied: Applied,
    /// The row count of each table in [`SOURCES`].
    pub rows: [u64; SOURCES.len()],
    /// The progress of the rebuild; `None` once the tables are complete.
    pub cursor: Option<Cursor>,
}

impl Stamp {
    /// The stamp of empty derived tables, whose rebuild starts from the beginning.
    pub fn initial(store: &dyn Store) -> Result<Self, DbError> {
        let applied = Applied::in_store(store)?.unwrap_or_default();
        Ok(Self { applied, rows: [0; SOURCES.len()], cursor: Some(Cursor::default()) })
    }

    /// Reads the stamp; `None` if it is missing or does not match the database's transaction info.
    pub fn read(store: &dyn Store) -> Result<Option<Self>, DbError> {
        loop {
            let applied = Applied::in_store(store)?;
            let row = store.get(tables::ALL[tables::META_SLOT], KEY)?;
            let stamp = row.and_then(|row| Self::parse(std::str::from_utf8(&row).ok()?));
            let stamp = stamp.filter(|stamp| stamp.applied == applied.unwrap_or_default());
            // A flush between the two reads looks like a mismatch.
            if stamp.is_some() || Applied::in_store(store)? == applied {
                return Ok(stamp);
            }
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut words = text.strip_prefix(FORMAT)?.strip_prefix(' ')?.split(' ');
        let applied = Applied::from_row(words.next()?.as_bytes())?;
        let rows: Option<Vec<u64>> = words.next()?.split(',').map(|it| it.parse().ok()).collect();
        let cursor = match words.next() {
            Some(source) => Some(Cursor {
                source: source.parse().ok()?,
                after: hex::decode(words.next()?).ok()?,
            }),
            None => None,
        };
        Some(Self { applied, rows: rows?.try_into().ok()?, cursor })
    }

    pub fn put(&self, batch: &mut Batch) {
        let rows = self.rows.map(|rows| rows.to_string()).join(",");
        let cursor =
            self.cursor.as_ref().map(|it| format!(" {} {}", it.source, hex::encode(&it.after)));
        let (applied, cursor) = (self.applied.to_row(), cursor.unwrap_or_default());
        batch.put(
            tables::ALL[tables::META_SLOT],
            KEY,
            format!("{FORMAT} {applied} {rows}{cursor}"),
        );
    }
}

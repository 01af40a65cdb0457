//! The row that says for which state of the database the derived tables hold, and how far their rebuild is.

use ozone_db::{Batch, DbError, Store};

use super::SOURCES;
use super::rows::{from_hex, to_hex};
use crate::cache::Applied;
use crate::tables;

pub(super) const KEY: &[u8] = b"#USAGE";
/// A release that changes the derived rows changes this, and both it and its predecessor then rebuild them.
const FORMAT: &str = "1";

/// The source rows that a rebuild has read: all tables before `source`, and that one up to `after`.
#[derive(Default)]
pub(super) struct Cursor {
    /// Position in [`SOURCES`].
    pub source: usize,
    pub after: Vec<u8>,
}

/// It is text, as Java Ozone expects of `metaTable`: `<format> <term>#<index> <row counts> [<source> <key in hex>]`.
pub(super) struct Stamp {
    /// Another implementation's flush moves the transaction info away from this.
    pub applied: Applied,
    /// Rows of each of [`SOURCES`].
    pub rows: [u64; SOURCES.len()],
    /// `None` once the tables are complete.
    pub cursor: Option<Cursor>,
}

impl Stamp {
    /// Of empty tables.
    pub fn initial(store: &dyn Store) -> Result<Self, DbError> {
        let applied = Applied::in_store(store)?.unwrap_or_default();
        Ok(Self { applied, rows: [0; SOURCES.len()], cursor: Some(Cursor::default()) })
    }

    /// `None` if the tables do not hold for the rest of the database.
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
            Some(source) => {
                Some(Cursor { source: source.parse().ok()?, after: from_hex(words.next()?)? })
            }
            None => None,
        };
        Some(Self { applied, rows: rows?.try_into().ok()?, cursor })
    }

    pub fn put(&self, batch: &mut Batch) {
        let rows = self.rows.map(|rows| rows.to_string()).join(",");
        let cursor = self.cursor.as_ref().map(|it| format!(" {} {}", it.source, to_hex(&it.after)));
        let (applied, cursor) = (self.applied.to_row(), cursor.unwrap_or_default());
        batch.put(
            tables::ALL[tables::META_SLOT],
            KEY,
            format!("{FORMAT} {applied} {rows}{cursor}"),
        );
    }
}

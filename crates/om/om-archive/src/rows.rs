//! Encodes the edits of one write batch for the archive. The archive stores rows, not commands, because rows replay in any later release,
//! whereas commands would need the rules of the release that applied them.

use anyhow::Context;
use bytes::Bytes;
use ozone_db::{Batch, Edit};

use crate::format::{compress, decompress};
use crate::schemas::archive::{Row, Rows, Run};

/// Compresses the edits whose table and key `is_archived` accepts; `None` if there are none.
pub fn encode(batch: &Batch, is_archived: fn(&str, &[u8]) -> bool) -> Option<Bytes> {
    let mut runs = Vec::<Run>::new();
    for edit in &batch.edits {
        let (table, key, value, end) = match edit {
            Edit::Put { table, key, value } => (*table, key, Some(value), None),
            Edit::Delete { table, key } => (*table, key, None, None),
            Edit::DeleteRange { table, from, to } => (*table, from, None, Some(to)),
        };
        if !is_archived(table, key) {
            continue;
        }
        let row = Row { key: key.clone(), value: value.cloned(), end: end.cloned() };
        match runs.last_mut().filter(|run| run.table == table) {
            Some(run) => run.rows.push(row),
            None => runs.push(Run { table: table.to_owned(), rows: vec![row] }),
        }
    }
    (!runs.is_empty()).then(|| compress(&Rows { runs }))
}

/// Decodes the output of [`encode`] into a batch.
///
/// # Errors
/// The bytes are corrupt, or name a table that is not among `tables`.
pub fn decode(encoded: &[u8], tables: &[&'static str]) -> anyhow::Result<Batch> {
    let mut batch = Batch::default();
    for Run { table, rows } in decompress::<Rows>(encoded)?.runs {
        let known = tables.iter().find(|known| **known == table);
        let table = *known.with_context(|| format!("the table {table:?} is of a newer release"))?;
        for Row { key, value, end } in rows {
            match (value, end) {
                (Some(value), _) => batch.put(table, key, value),
                (None, Some(end)) => batch.delete_range(table, key, end),
                (None, None) => batch.delete(table, key),
            }
        }
    }
    Ok(batch)
}

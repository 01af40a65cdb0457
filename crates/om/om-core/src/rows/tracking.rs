//! Detects that another program has applied log entries to `om.db`, and so has not maintained one of Ozonide's tables.

use ozone_db::{Batch, Store};
use prost::Message;

pub(crate) use crate::rows::schemas::om_rows::Tracking;

/// The row of a table that holds its [`Tracking`]; the others begin with `/`.
const KEY: &[u8] = b"#TRACKING";

impl Tracking {
    /// Loads the tracking of a store that is flushed up to the index `flushed`. After a gap,
    /// tracking restarts at that index.
    pub fn restore(store: &dyn Store, table: &'static str, flushed: u64) -> Self {
        let row = store.get(table, KEY).ok().flatten();
        let stored = row.and_then(|row| Self::decode(&row[..]).ok());
        let unbroken = stored.filter(|stored| stored.up_to == flushed);
        unbroken.unwrap_or(Self { after: flushed, up_to: flushed })
    }

    /// Adds the row to a flush of the entries up to `up_to`.
    pub fn store(self, table: &'static str, up_to: u64, batch: &mut Batch) {
        batch.put(table, KEY, Self { up_to, ..self }.encode_to_vec());
    }
}

//! `ozone repair om snapshot export`: puts the snapshots into Java Ozone's format.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use om_core::snapshots::export::{self, Export};
use om_core::{TableCache, snapshots, usage};
use ozone_db::{Batch, Durability, MemoryStore, Store};

use super::Servers;

impl Servers {
    /// Stops the OMs, exports, and starts them again.
    pub fn export_snapshots(&mut self) -> Result<()> {
        let (mut database, ns) = (self.om.checkpoint(), self.ns());
        let state = snapshots::buckets(&ns)?.pop().context("there are no snapshots")?;
        let export = Export::new(&ns, &state)?.context("the bucket is gone")?;
        ensure!(export.restored_keys()?.is_empty(), "keys have blocks from a restore");
        let mut placed = BTreeSet::new();
        let mut waiting_before = |position: usize| match position.checked_sub(1) {
            Some(previous) => export.waiting_rows(previous, &mut placed),
            None => Ok(Batch::default()),
        };
        let mut live = waiting_before(export.snapshots.len())?;
        export.reset_properties(&mut live);
        for (position, info) in export.snapshots.iter().enumerate().rev() {
            let store = MemoryStore::default();
            export.write_rows(info, &store)?;
            store.write(waiting_before(position)?, Durability::Memory)?;
            database
                .snapshots
                .insert(snapshots::id_of(info), Arc::new(TableCache::new(Arc::new(store))));
        }
        export::clear(&mut live);
        usage::invalidate(&mut live);
        self.om.restart(&database, live);
        Ok(())
    }
}

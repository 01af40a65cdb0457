//! Compacts tables of `om.db` when an administrator asks for it (`ozone repair om compact`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context;
use om_core::tables;
use parking_lot::Mutex;

use crate::current::CurrentTables;

/// Runs one compaction at a time.
pub(crate) struct Compactions {
    tables: CurrentTables,
    /// Tables whose compaction has not begun; a further request for one of them adds nothing.
    queued: Mutex<BTreeSet<&'static str>>,
    running: Mutex<()>,
}

impl Compactions {
    pub fn new(tables: CurrentTables) -> Arc<Self> {
        Arc::new(Self { tables, queued: Mutex::default(), running: Mutex::default() })
    }

    /// Starts the compaction of a table; its outcome is logged.
    pub fn start(self: &Arc<Self>, name: &str) -> anyhow::Result<()> {
        let table =
            tables::ALL.into_iter().chain(om_core::usage::TABLES).find(|table| *table == name);
        let table = table.with_context(|| format!("om.db has no column family {name}"))?;
        let mut queued = self.queued.lock();
        if !queued.contains(table) {
            // Use a detached thread, so that a shutdown does not wait for the compaction.
            let this = self.clone();
            std::thread::Builder::new()
                .name("compaction".to_owned())
                .spawn(move || this.run(table))?;
            queued.insert(table);
        }
        Ok(())
    }

    fn run(&self, table: &'static str) {
        let _running = self.running.lock();
        self.queued.lock().remove(table);
        let begun = Instant::now();
        let tables =
            self.tables.open().context("a Raft snapshot from the leader is being installed");
        match tables.and_then(|tables| Ok(tables.store().compact(table)?)) {
            Ok(()) => tracing::info!(table, elapsed = ?begun.elapsed(), "compaction completed"),
            Err(error) => tracing::error!(table, %error, "compaction failed"),
        }
    }
}

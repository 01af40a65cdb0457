//! The tables of the namespace as their readers see them.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context;
use om_core::{Agreed, Namespace};
use ozone_daemon::archive::Copy;
use ozone_daemon::tasks;
use ozone_db::DbError;

use crate::current::CurrentTables;
use crate::database;
use crate::double_buffer::DoubleBuffer;
use crate::ha::feature_level::FeatureLevels;
use crate::service::Stopped;
use crate::snapshots::SnapshotCheckpoints;

/// Read access to `om.db` and to the rows that are applied but not flushed yet.
pub(crate) struct Tables {
    pub current: CurrentTables,
    pub buffer: Arc<DoubleBuffer>,
    pub checkpoints: Arc<SnapshotCheckpoints>,
    pub levels: Arc<FeatureLevels>,
    /// The directory that contains `om.db`.
    pub directory: PathBuf,
}

impl Tables {
    /// The settings and the feature level by which the tables are read.
    pub fn agreed(&self) -> Agreed {
        self.levels.agreed()
    }

    /// Reads the namespace as it is now.
    pub fn look<T>(&self, look: impl FnOnce(&Namespace<'_>) -> T) -> T {
        look(&Namespace::new(&self.current.get(), &self.agreed()))
    }

    /// As [`Self::look`] for a scan, which must not block the async runtime.
    pub async fn plan<T: Send + 'static>(
        self: &Arc<Self>,
        look: impl FnOnce(&Namespace<'_>) -> Result<T, DbError> + Send + 'static,
    ) -> Result<T, Stopped> {
        let tables = self.clone();
        Ok(tasks::spawn_blocking(move || tables.look(look)).await??)
    }

    /// A checkpoint of `om.db` with every write that was acknowledged before the call. Blocks on the disk.
    pub fn checkpoint(&self) -> anyhow::Result<Copy> {
        // RocksDB flushes the memtables for the checkpoint.
        self.buffer.write_applied()?;
        let tables =
            self.current.open().context("a Raft snapshot from the leader is being installed")?;
        Copy::make(&database::path(&self.directory), |path| Ok(tables.store().checkpoint(path)?))
    }
}

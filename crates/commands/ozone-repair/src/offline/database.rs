//! A RocksDB database under repair.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use ozone_daemon::exchange::sync_directory;
use ozone_daemon::recovery::Repair;
use ozone_db::{DbError, Store};
use ozone_db_rocks::{RocksSettings, RocksStore};

use crate::Mode;

/// Opens a database read-only, if it exists and has the column family `required`. Of `optional`, missing ones count as empty.
pub(super) fn inspect(
    path: &Path,
    required: &'static str,
    optional: &[&'static str],
) -> anyhow::Result<RocksStore> {
    let path =
        fs::canonicalize(path).with_context(|| format!("failed to open {}", path.display()))?;
    let optional: Vec<_> = optional.iter().copied().filter(|name| *name != required).collect();
    let store = RocksStore::open_read_only(&path, &optional, &RocksSettings::default())?;
    ensure!(
        !matches!(store.estimated_rows(required), Err(DbError::NoTable(_))),
        "{required} is not in a column family in DB for the given path."
    );
    Ok(store)
}

/// As [`inspect`] in a dry run; otherwise opens it for writing, which keeps `daemon` from starting.
pub(super) fn open(
    mode: Mode,
    daemon: &str,
    path: &Path,
    required: &'static str,
    optional: &[&'static str],
) -> anyhow::Result<RocksStore> {
    // RocksDB takes this lock itself, but only after it has rotated the running daemon's info log.
    drop(mode.lock(&path.join("LOCK"), daemon)?);
    let read_only = inspect(path, required, optional)?;
    if mode.dry_run {
        return Ok(read_only);
    }
    Ok(RocksStore::open(read_only.path(), optional, &RocksSettings::default())?)
}

/// Keeps the present state as a checkpoint beside the database.
pub(super) fn keep(store: &RocksStore, repair: &mut Repair<'_>) -> anyhow::Result<()> {
    let (path, kept) = (store.path(), repair.kept_path(store.path()));
    repair.step(&format!("Keeping {} as {}", path.display(), kept.display()), || {
        store.checkpoint(&kept)?;
        fs::set_permissions(&kept, path.metadata()?.permissions())?;
        Ok(sync_directory(kept.parent().unwrap_or(path))?)
    })
}

//! Opens `scm.db`.

use std::path::Path;
use std::sync::Arc;

use ozone_daemon::archive::Copy;
use ozone_daemon::exchange;
use ozone_db::{DbError, Store};
use ozone_db_rocks::{RocksSettings, RocksStore, recover_manifest};
use scm_core::tables;

/// Opens `scm.db` for reading and writing.
pub fn open(path: &Path) -> Result<Arc<dyn Store>, DbError> {
    let settings = RocksSettings {
        progress: Some((tables::TRANSACTION_INFO.name, tables::TRANSACTION_INFO_KEY.as_bytes())),
        ..RocksSettings::default()
    };
    Ok(Arc::new(RocksStore::open(path, &tables::ALL, &settings)?))
}

/// Completes a snapshot installation that a crash interrupted, repairs a torn manifest, and removes leftover checkpoints.
pub fn recover(path: &Path) -> anyhow::Result<()> {
    exchange::recover(path, || Ok(look(path)?))?;
    recover_manifest(path)?;
    Copy::clean(path);
    Ok(())
}

/// Opens `scm.db` read-only.
pub fn look(path: &Path) -> Result<RocksStore, DbError> {
    RocksStore::open_read_only(path, &tables::ALL, &RocksSettings::default())
}

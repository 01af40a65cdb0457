//! Opens `om.db`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use om_core::{TableCache, tables};
use ozone_db::DbError;
use ozone_db_rocks::{RocksSettings, RocksStore};

/// Where it is in the directory of an Ozone Manager.
pub(crate) fn path(directory: &Path) -> PathBuf {
    directory.join("om.db")
}

/// Opens it to read and write.
pub(crate) fn open(directory: &Path) -> Result<TableCache, DbError> {
    let settings = RocksSettings {
        progress: Some((tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY)),
        often_absent: const {
            &[tables::KEY.def.name, tables::FILE.def.name, tables::DIRECTORY.def.name]
        },
        ..RocksSettings::default()
    };
    let store = RocksStore::open(&path(directory), &tables::ALL, &settings)?;
    Ok(TableCache::new(Arc::new(store)))
}

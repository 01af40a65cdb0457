//! Opens `om.db`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use om_core::{Applied, TableCache, parts, tables, usage};
use ozone_daemon::archive::Copy;
use ozone_daemon::exchange;
use ozone_db::DbError;
use ozone_db_rocks::{RocksSettings, RocksStore, recover_manifest};

use crate::archive::Recording;

/// The block cache of a command, and of an OM that cannot tell how much memory it has.
pub(crate) const CACHE_BYTES_SMALL: usize = 64 << 20;

/// The flushed write-ahead logs that are kept for `DBUpdates`. Without them, Java Ozone's Recon downloads all of `om.db` after each flush.
const RETAINED_WAL_BYTES_MAX: u64 = 256 << 20;

/// Returns the path of `om.db` in an OM's database directory.
pub(crate) fn path(directory: &Path) -> PathBuf {
    directory.join("om.db")
}

/// Opens the database at `path` read-only.
pub(crate) fn look(path: &Path) -> Result<RocksStore, DbError> {
    RocksStore::open_read_only(path, &tables::ALL, &RocksSettings::default())
}

/// Opens the `om.db` in `directory` read-only, if there is one.
pub(crate) fn look_in(directory: &Path) -> Result<Option<RocksStore>, DbError> {
    let path = path(directory);
    path.join("CURRENT").exists().then(|| look(&path)).transpose()
}

/// Returns the last log entry flushed to `om.db`, or `None` if the database is absent or new.
pub(crate) fn applied(directory: &Path) -> Result<Option<Applied>, DbError> {
    look_in(directory)?.map_or(Ok(None), |store| Applied::in_store(&store))
}

/// Completes a snapshot installation that a crash interrupted, repairs a torn manifest, and removes leftover checkpoints.
pub(crate) fn recover(directory: &Path) -> anyhow::Result<()> {
    let own = path(directory);
    exchange::recover(&own, || Ok(look(&own)?))?;
    recover_manifest(&own)?;
    Copy::clean(&own);
    Ok(())
}

/// Opens `om.db` for reading and writing, behind a table cache.
pub(crate) fn open(
    directory: &Path,
    block_cache_bytes: usize,
    recording: Option<&Recording>,
) -> Result<TableCache, DbError> {
    let limits = RocksSettings {
        block_cache_bytes,
        retained_wal_bytes_max: RETAINED_WAL_BYTES_MAX,
        ..RocksSettings::default()
    };
    let mut store = open_store(directory, limits)?;
    recording.map(|it| it.attach(&mut store)).transpose()?;
    parts::import(&store)?;
    Ok(TableCache::new(Arc::new(store)))
}

/// Opens `om.db` for reading and writing with the memory limits of `limits`, and changes no row.
pub(crate) fn open_store(directory: &Path, limits: RocksSettings) -> Result<RocksStore, DbError> {
    let settings = RocksSettings {
        progress: Some((tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY)),
        often_absent: const {
            &[
                tables::KEY.def.name,
                tables::FILE.def.name,
                tables::DIRECTORY.def.name,
                tables::SNAPSHOT_CHANGE.def.name,
                tables::SNAPSHOT_BLOCK.def.name,
            ]
        },
        ..limits
    };
    let names = [&tables::ALL[..], &usage::TABLES].concat();
    RocksStore::open(&path(directory), &names, &settings)
}

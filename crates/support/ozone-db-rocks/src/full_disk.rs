//! Opens a database on a disk that may be full, since its owner needs the rows to free space.
//!
//! | attempt | needs space for |
//! |---|---|
//! | as usual, but without the text logs if space is short | the rows of the write-ahead log, as SST files |
//! | without flushing the write-ahead log | a manifest and an options file |
//! | read-only, until a write finds space and reopens it | nothing |

use std::path::Path;
use std::sync::Arc;

use ozone_db::DbError;
use ozone_host::{Host, OpenMode};
use rust_rocksdb::{DB, LogLevel};

use crate::statistics::{JobListener, Statistics};
use crate::{
    RocksSettings, error, families, family_names, options, recover_manifest, retained_logs,
};

/// With fewer free bytes, RocksDB's text logs are emptied, no new one is written, and nothing is preallocated.
const AMPLE_FREE_BYTES_MIN: u64 = 64 << 20;

/// An open database.
pub(crate) struct Handle {
    pub db: DB,
    /// Why the database is read-only for now; `None` if it is writable.
    pub no_space: Option<DbError>,
}

/// Opens a database with `tables` and all others that it has.
pub(crate) fn open(
    path: &Path,
    tables: &[&'static str],
    settings: &RocksSettings,
    statistics: &Arc<Statistics>,
) -> Result<Handle, DbError> {
    let (host, mut options) = (Host::default(), options(settings));
    options.add_event_listener(JobListener(Arc::clone(statistics)));
    if host.capacity(path).is_ok_and(|fs| fs.available < AMPLE_FREE_BYTES_MIN) {
        options.set_callback_logger(LogLevel::Fatal, |_, _| ());
        options.set_allow_fallocate(false);
        empty_text_logs(path);
        retained_logs::remove_all(path, settings);
    }
    recover_manifest(path)?;
    let names = family_names(path, tables, &options)?;
    let families = || families(names.clone(), settings);
    let writable = |options: &_| match DB::open_cf_descriptors(options, path, families()) {
        Ok(db) => {
            retained_logs::remove_all(path, settings);
            Ok(Handle { db, no_space: None })
        }
        Err(cause) => Err(error(path, cause.to_string())),
    };
    match writable(&options) {
        Err(cause) if is_full_disk(&cause) => {}
        opened => return opened,
    }
    // Sync the write-ahead logs, since the flush that would have made their rows durable is skipped.
    for log in host.entries(path).iter().filter(|entry| entry.name().ends_with(".log")) {
        let synced = host.open(&log.path, OpenMode::Read).and_then(|file| file.sync_data());
        synced.map_err(|cause| error(&log.path, format!("IO error: failed to sync: {cause}")))?;
    }
    options.set_avoid_flush_during_recovery(true);
    let cause = match writable(&options) {
        Err(cause) if is_full_disk(&cause) => cause,
        opened => return opened,
    };
    options.create_if_missing(false);
    options.create_missing_column_families(false);
    let db = DB::open_cf_descriptors_read_only(&options, path, families(), false);
    let db = db.map_err(|_| cause.clone())?;
    tracing::warn!(path = %path.display(), %cause, "the disk is full; the database is read-only until space is freed");
    Ok(Handle { db, no_space: Some(cause) })
}

/// Frees the space of `LOG` and `LOG.old.*`, which only describe RocksDB's activity.
fn empty_text_logs(path: &Path) {
    let host = Host::default();
    for entry in host.entries(path) {
        if entry.name() == "LOG" || entry.name().starts_with("LOG.old.") {
            // A failure only leaves less space.
            let _ = host.open(&entry.path, OpenMode::Truncate).and_then(|file| file.sync_all());
        }
    }
}

pub(crate) fn is_full_disk(error: &DbError) -> bool {
    matches!(error, DbError::Engine { message, .. } if message.contains("No space left"))
}

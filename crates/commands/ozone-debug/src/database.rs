//! A RocksDB database that is only read, also while its daemon writes to it.

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use ozone_cli::Failure;
use ozone_cli::output::stderr_line;
use ozone_db::{DbError, Range, Store};
use ozone_db_rocks::{RocksSettings, RocksStore};
use prost::Message;

/// How often a database is opened whose daemon flushes or compacts meanwhile.
const OPEN_ATTEMPTS_MAX: usize = 10;

/// The rows of a database at the time when it was opened.
pub(crate) struct Database {
    store: RocksStore,
}

impl Database {
    /// A flush between the reading of the manifest and of the write-ahead log would hide rows, and a compaction
    /// removes files. So all files are held open, and an attempt counts only if the manifest did not change.
    pub fn open(path: &Path, tables: &[&'static str]) -> Result<Self, Failure> {
        require_database(path)?;
        // If the limit stays too low, opening fails and says so.
        let _ = ozone_daemon::limits::raise_open_files();
        let settings = RocksSettings { open_files_max: -1, ..RocksSettings::default() };
        let mut attempts = 0;
        loop {
            let before = manifest(path);
            let opened = RocksStore::open_read_only(path, tables, &settings);
            let is_stable = manifest(path) == before;
            attempts += 1;
            if is_stable || attempts == OPEN_ATTEMPTS_MAX {
                let store = opened.map_err(failed)?;
                if !is_stable {
                    stderr_line!(
                        "Warning: {} keeps changing; recent rows may be missing",
                        path.display()
                    );
                }
                return Ok(Self { store });
            }
        }
    }

    pub fn store(&self) -> &dyn Store {
        &self.store
    }

    /// Visits rows in the order of their keys, one in memory at a time.
    pub fn visit(
        &self,
        table: &'static str,
        range: Range<'_>,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, Failure>,
    ) -> Result<(), Failure> {
        let mut failure = None;
        let visited = self.store.visit(table, range, &mut |key, value| {
            visit(key, value).unwrap_or_else(|error| {
                failure = Some(error);
                ControlFlow::Break(())
            })
        });
        failure.map_or_else(|| visited.map_err(failed), Err)
    }

    /// Visits all rows of a range whose values are messages.
    pub fn each<M: Message + Default>(
        &self,
        table: &'static str,
        range: Range<'_>,
        mut visit: impl FnMut(&[u8], M) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.visit(table, range, |key, value| {
            visit(key, decode(table, key, value)?).map(ControlFlow::Continue)
        })
    }

    pub fn get<M: Message + Default>(
        &self,
        table: &'static str,
        key: &[u8],
    ) -> Result<Option<M>, Failure> {
        let value = self.store.get(table, key).map_err(failed)?;
        value.map(|value| decode(table, key, &value)).transpose()
    }
}

/// The names of the tables of the database at `path`.
pub(crate) fn column_families(path: &Path) -> Result<Vec<String>, Failure> {
    require_database(path)?;
    // A daemon that starts replaces the manifest.
    ozone_db_rocks::column_families(path)
        .or_else(|_| ozone_db_rocks::column_families(path))
        .map_err(failed)
}

/// The value of `--db`, which may stand before or behind the subcommand.
pub(crate) fn required(path: Option<&Path>) -> Result<&Path, Failure> {
    path.ok_or_else(|| Failure::usage("Missing required option: '--db=<dbPath>'"))
}

pub(crate) fn decode<M: Message + Default>(
    table: &str,
    key: &[u8],
    value: &[u8],
) -> Result<M, Failure> {
    M::decode(value).map_err(|error| {
        Failure::new(format!("Error: row {} of {table} is corrupt: {error}", key.escape_ascii()))
    })
}

pub(crate) fn failed(error: DbError) -> Failure {
    Failure::new(format!("Error: {error}"))
}

fn require_database(path: &Path) -> Result<(), Failure> {
    fs::metadata(path).map_err(|error| Failure::file(path, &error))?;
    match fs::metadata(path.join("CURRENT")) {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
            Err(Failure::file(path, &error))
        }
        Err(_) => Err(Failure::new(format!(
            "Error: Incorrect DB Path: {} is not a RocksDB directory",
            path.display()
        ))),
    }
}

/// Name and size of the current manifest.
fn manifest(path: &Path) -> Option<(PathBuf, u64)> {
    let file = path.join(fs::read_to_string(path.join("CURRENT")).ok()?.trim());
    let size = fs::metadata(&file).ok()?.len();
    Some((file, size))
}

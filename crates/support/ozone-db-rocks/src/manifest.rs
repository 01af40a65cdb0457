//! Recovers from a torn append to RocksDB's manifest.
//!
//! After a power cut, a file can have its new length while any of its new sectors still read as zeros.
//! RocksDB ignores a last record that is cut short, but takes one with such a gap for corruption.
//!
//! A disk that has lost synced sectors leaves the same zeros. Without those records, RocksDB would serve older rows and delete the SST files
//! of the newer ones. So the manifest is truncated only if the other files show that RocksDB has never acted on the missing records.

mod edits;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use ozone_db::DbError;
use tempfile::TempDir;

use crate::error;
use edits::Edits;

const SECTOR_BYTES: usize = 512;

/// Removes a torn record from the end of the manifest of `database`.
///
/// # Errors
/// The manifest has lost synced records, or cannot be repaired. Other damage is left for the opening to report.
pub fn recover_manifest(database: &Path) -> Result<(), DbError> {
    let Some((manifest, length)) = Manifest::torn(database)? else { return Ok(()) };
    manifest.truncate(length).map_err(|cause| manifest.failure(&cause))?;
    tracing::warn!(path = %manifest.path.display(), length, "truncated a torn record at the end of the manifest");
    Ok(())
}

/// The directory in which RocksDB can read a database that must not be changed.
pub(crate) enum Readable {
    Itself(PathBuf),
    /// A temporary directory with links to the database's files, and the manifest without its torn record.
    Repaired(TempDir),
}

impl Readable {
    pub fn of(database: &Path) -> Result<Self, DbError> {
        let Some((manifest, length)) = Manifest::torn(database)? else {
            return Ok(Self::Itself(database.to_owned()));
        };
        let link = || -> io::Result<_> {
            let (links, database) = (tempfile::tempdir()?, std::path::absolute(database)?);
            for entry in fs::read_dir(&database)? {
                let name = entry?.file_name();
                if manifest.path.ends_with(&name) {
                    fs::write(links.path().join(&name), &manifest.bytes[..length])?;
                } else {
                    std::os::unix::fs::symlink(database.join(&name), links.path().join(&name))?;
                }
            }
            Ok(links)
        };
        link().map(Self::Repaired).map_err(|cause| manifest.failure(&cause))
    }

    pub fn path(&self) -> &Path {
        match self {
            Self::Itself(path) => path,
            Self::Repaired(links) => links.path(),
        }
    }
}

struct Manifest {
    path: PathBuf,
    /// The manifest's file number. RocksDB numbers all its files in the order of their creation.
    number: u64,
    bytes: Vec<u8>,
}

impl Manifest {
    fn current(database: &Path) -> Option<Self> {
        let current = fs::read_to_string(database.join("CURRENT")).ok()?;
        let number = current.trim_end().strip_prefix("MANIFEST-")?.parse().ok()?;
        let path = database.join(format!("MANIFEST-{number:06}"));
        Some(Self { bytes: fs::read(&path).ok()?, path, number })
    }

    /// The current manifest if it is torn, and the length at which RocksDB can read it.
    fn torn(database: &Path) -> Result<Option<(Self, usize)>, DbError> {
        let Some(manifest) = Self::current(database) else { return Ok(None) };
        let Some(length) = edits::start_of_gap(&manifest.bytes) else { return Ok(None) };
        let evidence =
            manifest.evidence_of_loss(database, Edits::decode(&manifest.bytes[..length]));
        let Some(evidence) = evidence.map_err(|cause| manifest.failure(&cause))? else {
            return Ok(Some((manifest, length)));
        };
        let message = format!(
            "Corruption: MANIFEST-{:06} has zeros at byte {length}, and has lost synced records: {evidence}",
            manifest.number
        );
        Err(error(database, message))
    }

    /// Truncates the manifest. A copy is kept if more than zeros are removed, since nothing can tell what those bytes were.
    fn truncate(&self, length: usize) -> io::Result<()> {
        if self.bytes[length..].iter().any(|&byte| byte != 0) {
            let mut copy = File::create(self.path.with_extension("torn"))?;
            copy.write_all(&self.bytes)?;
            copy.sync_all()?;
        }
        File::options().write(true).open(&self.path)?.set_len(length as u64)
    }

    fn failure(&self, cause: &io::Error) -> DbError {
        error(&self.path, format!("IO error: {cause}"))
    }

    /// Describes the evidence, if there is any, that records after `edits` were synced and then lost.
    fn evidence_of_loss(
        &self,
        database: &Path,
        edits: Option<Edits>,
    ) -> io::Result<Option<String>> {
        let Some(Edits { tables, live_tables, oldest_log, families }) = edits else {
            return Ok(Some("the others cannot be decoded".to_owned()));
        };
        // The inputs of a compaction are deleted after its record. RocksDB opens only some tables before it would delete the output.
        let present = numbers(database, "", ".sst")?;
        if let Some(table) = live_tables.keys().find(|it| !present.contains(it)) {
            return Ok(Some(format!("{table:06}.sst, which it lists, has been deleted")));
        }
        // A manifest becomes the current one only after it has been synced with all files that are older.
        if let Some(table) = present.range(..self.number).find(|it| !tables.contains(it)) {
            return Ok(Some(format!("it does not list {table:06}.sst")));
        }
        // The options are written after the column families, and the rows of an unknown one would be skipped in the log.
        if let Some(number) = numbers(database, "OPTIONS-", "")?.last() {
            let options = fs::read_to_string(database.join(format!("OPTIONS-{number:06}")))?;
            if options.matches("[CFOptions ").count() > families + 1 {
                return Ok(Some(format!("it lacks a column family of OPTIONS-{number:06}")));
            }
        }
        // A log is deleted only after its flush has been synced. Until the first flush, `oldest_log` is merely a lower bound.
        let needed = oldest_log..=oldest_log.max(self.number);
        let has_log = numbers(database, "", ".log")?.range(needed).next().is_some();
        Ok((!has_log).then(|| "the write-ahead log that it needs has been deleted".to_owned()))
    }
}

fn numbers(database: &Path, prefix: &str, suffix: &str) -> io::Result<BTreeSet<u64>> {
    let mut numbers = BTreeSet::new();
    for entry in fs::read_dir(database)? {
        let name = entry?.file_name();
        let digits = name.to_str().and_then(|it| it.strip_prefix(prefix)?.strip_suffix(suffix));
        numbers.extend(digits.and_then(|it| it.parse::<u64>().ok()));
    }
    Ok(numbers)
}

#[cfg(test)]
mod tests {
    use ozone_db::{Batch, Durability, Store};

    use super::*;
    use crate::{RocksSettings, RocksStore};

    const SECTOR: usize = SECTOR_BYTES;
    const TABLES: [&str; 4] = ["a", "b", "c", "d"];

    fn open(database: &Path) -> Result<RocksStore, DbError> {
        RocksStore::open(database, &TABLES, &RocksSettings::default())
    }

    fn put(store: &RocksStore, key: &str) {
        let mut batch = Batch::default();
        for table in TABLES {
            batch.put(table, key.to_owned(), "value");
        }
        store.write(batch, Durability::Synced).unwrap();
    }

    fn has(store: &RocksStore, key: &str) -> bool {
        TABLES.iter().all(|table| store.get(table, key.as_bytes()).unwrap().is_some())
    }

    fn manifest(database: &Path) -> (PathBuf, Vec<u8>) {
        let path = Manifest::current(database).unwrap().path;
        (path.clone(), fs::read(path).unwrap())
    }

    /// Copies the files that `to` lacks.
    fn copy(from: &Path, to: &Path) {
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            if !to.join(entry.file_name()).exists() {
                fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
            }
        }
    }

    /// Opens a copy of `database` whose manifest has zeros from `offset` to beyond the next sector. Returns whether it has the row.
    fn open_zeroed(database: &Path, offset: usize, key: &str) -> Result<bool, DbError> {
        let dir = tempfile::tempdir().unwrap();
        copy(database, dir.path());
        let (path, mut bytes) = manifest(dir.path());
        let length = bytes.len().max(offset + 2 * SECTOR);
        bytes.truncate(offset);
        bytes.resize(length, 0);
        fs::write(&path, &bytes).unwrap();
        let opened = open(dir.path()).map(|store| has(&store, key));
        if opened.is_err() {
            assert_eq!(
                numbers(dir.path(), "", ".sst").unwrap(),
                numbers(database, "", ".sst").unwrap()
            );
            assert_eq!(fs::read(&path).unwrap(), bytes);
        }
        opened
    }

    #[test]
    fn a_flush_that_is_torn_anywhere_loses_no_row() {
        for earlier_flushes in 0..2 {
            let [dir, cut] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            drop(open(dir.path()).unwrap());
            let store = open(dir.path()).unwrap();
            for _ in 0..earlier_flushes {
                put(&store, "earlier");
                store.flush().unwrap();
            }
            put(&store, "key");
            copy(dir.path(), cut.path());
            store.flush().unwrap();
            drop(store);
            // The flush has written its files and records, and deleted nothing yet.
            copy(dir.path(), cut.path());
            let ((path, synced), (_, whole)) = (manifest(cut.path()), manifest(dir.path()));
            fs::write(path, &whole).unwrap();
            let sectors = (0..whole.len()).step_by(SECTOR).filter(|it| *it > synced.len());
            for offset in sectors.chain([synced.len()]) {
                assert!(open_zeroed(cut.path(), offset, "key").unwrap(), "at {offset}");
            }
        }
    }

    #[test]
    fn a_torn_manifest_is_read_without_a_change_and_repaired_by_a_writer() {
        for last_byte in [0, 9] {
            let dir = tempfile::tempdir().unwrap();
            put(&open(dir.path()).unwrap(), "key");
            let (path, mut bytes) = manifest(dir.path());
            // A checksum, a length of 2,048, and the type of an unfragmented record.
            bytes.extend([9, 9, 9, 9, 0, 8, 1]);
            let end = bytes.len() + 2048;
            bytes.resize(bytes.len().next_multiple_of(SECTOR), 9);
            bytes.extend([0; SECTOR]);
            bytes.resize(end, last_byte);
            fs::write(&path, &bytes).unwrap();
            let reader = RocksStore::open_read_only(dir.path(), &TABLES, &RocksSettings::default());
            assert!(has(&reader.unwrap(), "key"));
            assert_eq!(crate::column_families(dir.path()).unwrap().len(), TABLES.len() + 1);
            assert_eq!(fs::read(&path).unwrap(), bytes);
            assert!(has(&open(dir.path()).unwrap(), "key"));
            assert_eq!(
                fs::read(path.with_extension("torn")).ok(),
                (last_byte > 0).then_some(bytes)
            );
        }
    }

    #[test]
    fn lost_records_never_lose_a_row_silently() {
        for last_event in ["creation", "flush", "recovery"] {
            let dir = tempfile::tempdir().unwrap();
            let store = open(dir.path()).unwrap();
            put(&store, "key");
            if last_event == "flush" {
                store.flush().unwrap();
            }
            drop(store);
            if last_event == "recovery" {
                drop(open(dir.path()).unwrap());
            }
            // Some of these offsets lie in headers.
            for offset in (0..manifest(dir.path()).1.len()).step_by(13) {
                match open_zeroed(dir.path(), offset, "key") {
                    Ok(has_row) => assert!(has_row, "{last_event} at {offset}"),
                    Err(error) => assert!(error.is_lasting(), "at {offset}: {error}"),
                }
            }
        }
    }

    #[test]
    fn the_lost_record_of_a_compaction_is_reported_before_its_output_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path()).unwrap();
        for _ in 0..2 {
            put(&store, "key");
            store.flush().unwrap();
        }
        let before = manifest(dir.path()).1.len();
        store.compact("d").unwrap();
        drop(store);
        let error = open_zeroed(dir.path(), before, "key").unwrap_err();
        assert!(error.to_string().contains("which it lists, has been deleted"), "{error}");
        assert!(open_zeroed(dir.path(), manifest(dir.path()).1.len(), "key").unwrap());
    }

    #[test]
    fn a_torn_manifest_with_other_damage_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        put(&open(dir.path()).unwrap(), "key");
        let (path, mut bytes) = manifest(dir.path());
        assert!(open_zeroed(dir.path(), bytes.len(), "key").unwrap());
        bytes[0] ^= 1;
        fs::write(path, &bytes).unwrap();
        assert!(open_zeroed(dir.path(), bytes.len(), "key").unwrap_err().is_lasting());
    }
}

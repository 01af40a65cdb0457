//! The RocksDB engine behind `ozone-db`, whose files Java Ozone's RocksDB 7.7.3 can read.
//!
//! This is the only crate that links RocksDB. Invariant: every column family is opened with table
//! format version 5. A single open with the defaults of RocksDB 11 would write files that the Java
//! daemons and tools cannot read (`docs/adr/2026-11-21-rocksdb-table-format.md`).
//!
//! A database that rejects writes after an I/O error is reopened: see `recovery.rs`.

mod compaction;
mod full_disk;
mod manifest;
mod recovery;
mod retained_logs;
mod statistics;

use std::collections::BTreeSet;
use std::ops::{Bound, ControlFlow};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use ozone_db::{
    Batch, DbError, Durability, Edit, Range, Store, Updates, UpdatesError, Visitor, WriteObserver,
};
use parking_lot::Mutex;
use rust_rocksdb::checkpoint::Checkpoint;
use rust_rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamily, ColumnFamilyDescriptor, DB,
    DBCompressionType, FlushOptions, Options, ReadOptions, SstFileWriter, WriteBatch, WriteOptions,
};

use crate::manifest::Readable;
pub use crate::manifest::recover_manifest;
use crate::recovery::Opened;
use crate::statistics::Statistics;

/// The newest table format that RocksDB 7.7.3 reads.
const TABLE_FORMAT_VERSION: i32 = 5;
/// Bits per key of the bloom filters, as Ozone's.
const BLOOM_BITS_PER_KEY: f64 = 10.0;

/// The size of a memtable's bloom filter relative to the memtable. It gives about as many bits per
/// key as the SST filters.
const MEMORY_BLOOM_RATIO: f64 = 0.01;

/// Flush and compaction output is written back every this many bytes, as in Java Ozone. Syncing a
/// whole file at once would delay Raft log syncs.
const BYTES_PER_SYNC: u64 = 1 << 20;
/// The readahead for checksum verification, in bytes.
const VERIFY_READAHEAD_BYTES: usize = 2 << 20;
/// A memtable is flushed once a scan skips this many deleted rows in it.
const MARKS_PER_SCAN_MAX: u32 = 10_000;
/// The number of consecutive SST entries over which tombstones are counted.
const MARKS_WINDOW: usize = 4_096;
/// The number of tombstones per window that marks an SST file for compaction, since they slow down
/// listings.
const MARKS_PER_WINDOW_MAX: usize = 2_048;

/// Properties of RocksDB that are shown as metrics, of each table and in sum (`RocksDBStoreMetrics`).
const GAUGES: [&str; 14] = [
    "block-cache-capacity",
    "block-cache-usage",
    "block-cache-pinned-usage",
    "cur-size-active-mem-table",
    "cur-size-all-mem-tables",
    "size-all-mem-tables",
    "num-immutable-mem-table",
    "estimate-num-keys",
    "estimate-table-readers-mem",
    "estimate-pending-compaction-bytes",
    "compaction-pending",
    "mem-table-flush-pending",
    "live-sst-files-size",
    "num-files-at-level0",
];

/// How a database is opened.
#[derive(Clone, Debug)]
pub struct RocksSettings {
    /// Memory for blocks read from disk, in bytes, shared by all tables.
    pub block_cache_bytes: usize,
    /// The memtable size of each table, in bytes.
    pub write_buffer_bytes: usize,
    /// The size of all write-ahead logs, in bytes, above which the tables with rows in the oldest are flushed.
    pub wal_bytes_max: u64,
    /// The size of the flushed write-ahead logs, in bytes, that are kept at most for [`Store::updates_since`]: see `retained_logs.rs`.
    pub retained_wal_bytes_max: u64,
    /// Flush all tables together, so that writes without a log stay consistent with each other.
    pub atomic_flush: bool,
    /// Open files kept at most; -1 keeps all.
    pub open_files_max: i32,
    /// The table and key of the row in which a single writer records its Raft log position with
    /// each batch. If a disk error loses such a batch, the database rejects further writes, which
    /// would make the gap permanent.
    pub progress: Option<(&'static str, &'static [u8])>,
    /// The tables whose lookups usually miss, because each key is checked before its insertion.
    /// Their memtables get a bloom filter.
    pub often_absent: &'static [&'static str],
    /// Whether files are compacted in the background.
    pub compacts: bool,
    /// Whether each write-ahead log takes the space of a whole memtable at once, or all that is left of it on the disk.
    pub preallocates: bool,
}

impl Default for RocksSettings {
    fn default() -> Self {
        Self {
            block_cache_bytes: 64 << 20,
            write_buffer_bytes: 32 << 20,
            wal_bytes_max: 256 << 20,
            retained_wal_bytes_max: 0,
            atomic_flush: false,
            open_files_max: 1024,
            progress: None,
            often_absent: &[],
            compacts: true,
            preallocates: true,
        }
    }
}

/// An open RocksDB database.
pub struct RocksStore {
    opened: Opened,
    path: PathBuf,
    tables: BTreeSet<&'static str>,
    settings: RocksSettings,
    statistics: Arc<Statistics>,
    last_read_failure: Mutex<Option<(Instant, DbError)>>,
    /// When the retained write-ahead logs were last pruned.
    pruned: Mutex<Instant>,
    observer: Option<Arc<dyn WriteObserver>>,
    /// A read-only database opens its files there for as long as it is used.
    readable: Option<Readable>,
}

impl RocksStore {
    /// Opens `path`, creating it and any missing `tables`. Other existing tables are left
    /// unchanged.
    ///
    /// # Errors
    /// The directory cannot be created, is locked by another process, or is corrupt.
    pub fn open(
        path: &Path,
        tables: &[&'static str],
        settings: &RocksSettings,
    ) -> Result<Self, DbError> {
        // RocksDB syncs the directory of a database, but none above it: a power cut could take a new one away.
        ozone_host::Host::default()
            .create_missing_dir_durably(path)
            .map_err(|e| error(path, e.to_string()))?;
        let statistics = Arc::default();
        let db = full_disk::open(path, tables, settings, &statistics)?;
        Ok(Self::new(Opened::new(db), path, tables, settings, statistics))
    }

    /// Opens `path` read-only and changes nothing there, even after a crash. Missing `tables` read
    /// as empty.
    ///
    /// # Errors
    /// The database is missing or corrupt.
    pub fn open_read_only(
        path: &Path,
        tables: &[&'static str],
        settings: &RocksSettings,
    ) -> Result<Self, DbError> {
        let engine = |e: rust_rocksdb::Error| error(path, e.to_string());
        if !path.join("CURRENT").exists() {
            return Err(error(path, "no database found: the file CURRENT is missing".to_owned()));
        }
        let mut options = options(settings);
        options.create_if_missing(false);
        options.create_missing_column_families(false);
        let readable = Readable::of(path)?;
        let families = families(DB::list_cf(&options, readable.path()).map_err(engine)?, settings);
        let db = DB::open_cf_descriptors_read_only(&options, readable.path(), families, false);
        let opened = Opened::read_only(db.map_err(engine)?);
        let mut store = Self::new(opened, path, tables, settings, Arc::default());
        store.readable = Some(readable);
        Ok(store)
    }

    fn new(
        opened: Opened,
        path: &Path,
        tables: &[&'static str],
        settings: &RocksSettings,
        statistics: Arc<Statistics>,
    ) -> Self {
        Self {
            opened,
            path: path.to_owned(),
            tables: tables.iter().copied().collect(),
            settings: settings.clone(),
            statistics,
            last_read_failure: Mutex::default(),
            pruned: Mutex::new(Instant::now()),
            observer: None,
            readable: None,
        }
    }

    /// Reads rows, and remembers a failure of the engine.
    fn read<T>(&self, read: impl FnOnce(&DB) -> Result<T, DbError>) -> Result<T, DbError> {
        let result = self.look(read);
        if let Err(error @ DbError::Engine { .. }) = &result {
            *self.last_read_failure.lock() = Some((Instant::now(), error.clone()));
        }
        result
    }

    /// Returns the database's directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads all files of the database and verifies their block checksums.
    ///
    /// # Errors
    /// A file is corrupt or unreadable.
    pub fn verify(&self) -> Result<(), DbError> {
        let mut read = ReadOptions::default();
        read.fill_cache(false);
        read.set_readahead_size(VERIFY_READAHEAD_BYTES);
        self.look(|db| db.verify_checksum_opt(&read).map_err(|e| self.error(&e)))
    }

    /// Returns a table's column family for reading, or `None` if a read-only database lacks it.
    fn known<'a>(
        &self,
        db: &'a DB,
        name: &'static str,
    ) -> Result<Option<&'a ColumnFamily>, DbError> {
        match db.cf_handle(name) {
            None if self.opened.is_read_only() && self.tables.contains(name) => Ok(None),
            None => Err(DbError::NoTable(name.to_owned())),
            table => Ok(table),
        }
    }

    /// Passes all further writes through `observer`.
    pub fn observe_writes(&mut self, observer: Arc<dyn WriteObserver>) {
        self.observer = Some(observer);
    }

    /// The sequence number of the last write. Each edit has one.
    ///
    /// # Errors
    /// The database could not be reopened after an error.
    pub fn sequence(&self) -> Result<u64, DbError> {
        self.look(|db| Ok(db.latest_sequence_number()))
    }

    fn write_batch(&self, batch: &Batch, durability: Durability) -> Result<(), DbError> {
        if durability == Durability::Memory {
            self.opened.note_unlogged();
        }
        self.prune_logs_if_due();
        self.note_tried(batch);
        // Edits are idempotent, so the batch can safely be retried.
        self.insist(|db| {
            let mut writes = WriteBatch::default();
            for edit in &batch.edits {
                match edit {
                    Edit::Put { table, key, value } => writes.put_cf(known(db, table)?, key, value),
                    Edit::Delete { table, key } => writes.delete_cf(known(db, table)?, key),
                    Edit::DeleteRange { table, from, to } => {
                        writes.delete_range_cf(known(db, table)?, from, to);
                    }
                }
            }
            let mut options = WriteOptions::default();
            match durability {
                Durability::Synced => options.set_sync(true),
                Durability::Logged => {}
                Durability::Memory => options.disable_wal(true),
            }
            db.write_opt(&writes, &options).map_err(|e| self.error(&e))?;
            self.statistics.keys_written.add(writes.len() as u64);
            self.statistics.bytes_written.add(writes.size_in_bytes() as u64);
            self.opened.note_sequence(db.latest_sequence_number());
            Ok(())
        })?;
        self.note_written();
        Ok(())
    }

    /// Returns the oldest sequence number in the write-ahead log.
    fn first_logged(&self, db: &DB) -> Result<Option<u64>, DbError> {
        let mut log = db.get_updates_since(0).map_err(|e| self.error(&e))?;
        let first = log.next().transpose().map_err(|e| self.error(&e))?;
        Ok(first.map(|(number, _)| number))
    }

    fn error(&self, error: &rust_rocksdb::Error) -> DbError {
        self::error(&self.path, error.to_string())
    }
}

impl Store for RocksStore {
    fn get(&self, table: &'static str, key: &[u8]) -> Result<Option<Bytes>, DbError> {
        self.read(|db| {
            let Some(table) = self.known(db, table)? else { return Ok(None) };
            let value = self.statistics.gets.measure(|| db.get_cf(table, key));
            let value = value.map_err(|e| self.error(&e))?;
            if let Some(value) = &value {
                self.statistics.bytes_read.add(value.len() as u64);
            }
            Ok(value.map(Bytes::from))
        })
    }

    fn visit(
        &self,
        table: &'static str,
        range: Range<'_>,
        visitor: Visitor<'_>,
    ) -> Result<(), DbError> {
        self.read(|db| {
            let Some(table) = self.known(db, table)? else { return Ok(()) };
            let mut read = ReadOptions::default();
            if let Bound::Excluded(to) = range.to {
                read.set_iterate_upper_bound(to);
            }
            let mut rows = db.raw_iterator_cf_opt(table, read);
            self.statistics.seeks.measure(|| match range.from {
                Bound::Unbounded => rows.seek_to_first(),
                Bound::Included(key) => rows.seek(key),
                Bound::Excluded(key) => {
                    rows.seek(key);
                    if rows.key() == Some(key) {
                        rows.next();
                    }
                }
            });
            let mut nexts = 0;
            while let Some((key, value)) = rows.item() {
                if let Bound::Included(last) = range.to
                    && key > last
                {
                    break;
                }
                if let ControlFlow::Break(()) = visitor(key, value) {
                    break;
                }
                rows.next();
                nexts += 1;
            }
            self.statistics.nexts.add(nexts);
            rows.status().map_err(|e| self.error(&e))
        })
    }

    fn write(&self, batch: Batch, durability: Durability) -> Result<(), DbError> {
        let write = || self.write_batch(&batch, durability);
        match &self.observer {
            Some(observer) => observer.observe(&batch, &|| write().and_then(|()| self.sequence())),
            None => write(),
        }
    }

    fn flush(&self) -> Result<(), DbError> {
        let unlogged = self.opened.unlogged();
        self.insist(|db| {
            let mut options = FlushOptions::default();
            options.set_wait(true);
            let tables: Vec<&ColumnFamily> =
                self.tables.iter().map(|name| known(db, name)).collect::<Result<_, _>>()?;
            db.flush_cfs_opt(&tables, &options).map_err(|e| self.error(&e))
        })?;
        self.opened.note_flushed(unlogged);
        Ok(())
    }

    fn checkpoint(&self, target: &Path) -> Result<(), DbError> {
        self.look(|db| {
            let checkpoint = Checkpoint::new(db).map_err(|e| self.error(&e))?;
            checkpoint.create_checkpoint(target).map_err(|e| self.error(&e))
        })
    }

    fn compact(&self, table: &'static str) -> Result<(), DbError> {
        self.look(|db| compaction::compact(db, known(db, table)?).map_err(|e| error(&self.path, e)))
    }

    fn export_rows(
        &self,
        table: &'static str,
        range: Range<'_>,
        file: &Path,
    ) -> Result<(), DbError> {
        write_rows(&self.settings, file, |visitor| self.visit(table, range, visitor))
    }

    fn import_rows(&self, table: &'static str, file: &Path) -> Result<(), DbError> {
        if std::fs::metadata(file).is_ok_and(|found| found.len() == 0) {
            return Ok(());
        }
        self.look(|db| {
            let table = known(db, table)?;
            db.ingest_external_file_cf(table, vec![file]).map_err(|e| self.error(&e))
        })
    }

    fn estimated_rows(&self, table: &'static str) -> Result<u64, DbError> {
        self.look(|db| {
            let Some(table) = self.known(db, table)? else { return Ok(0) };
            let rows = db
                .property_int_value_cf(table, "rocksdb.estimate-num-keys")
                .map_err(|e| self.error(&e))?;
            Ok(rows.unwrap_or(0))
        })
    }

    fn updates_since(
        &self,
        sequence: u64,
        count_max: u64,
        bytes_max: u64,
    ) -> Result<Updates, UpdatesError> {
        self.look(|db| {
            let log = db.get_updates_since(sequence).map_err(|e| self.error(&e))?;
            let mut updates = Updates::default();
            if !log.valid() && db.latest_sequence_number() != sequence {
                return Err(UpdatesError::TooOld { wanted: sequence, first: None });
            }
            let mut bytes = 0;
            for batch in log {
                let (number, batch) = batch.map_err(|e| self.error(&e))?;
                // The iterator silently skips batches that are no longer in the log, so check for a
                // gap before the first one.
                if updates.last.is_none() && number > sequence + 1 {
                    let first = self.first_logged(db)?;
                    if first.is_none_or(|first| first > sequence + 1) {
                        return Err(UpdatesError::TooOld { wanted: sequence, first });
                    }
                }
                let data = Bytes::copy_from_slice(batch.data());
                bytes += data.len() as u64;
                updates.batches.push(data);
                updates.last = Some(number);
                if number - sequence >= count_max || bytes >= bytes_max {
                    break;
                }
            }
            updates.latest = db.latest_sequence_number();
            Ok(updates)
        })
    }

    fn last_read_failure(&self) -> Option<(Instant, DbError)> {
        self.last_read_failure.lock().clone()
    }

    fn gauges(&self) -> Vec<(String, u64)> {
        self.look(|db| Ok::<_, DbError>(self.gauges_of(db))).unwrap_or_default()
    }
}

impl RocksStore {
    fn gauges_of(&self, db: &DB) -> Vec<(String, u64)> {
        let mut gauges = Vec::with_capacity((self.tables.len() + 1) * GAUGES.len());
        let mut sums = [0_u64; GAUGES.len()];
        for table in &self.tables {
            let Some(handle) = db.cf_handle(table) else { continue };
            let table = table.to_ascii_lowercase();
            for (gauge, sum) in GAUGES.iter().zip(&mut sums) {
                let property = format!("rocksdb.{gauge}");
                let value = db.property_int_value_cf(handle, property.as_str()).ok().flatten();
                let value = value.unwrap_or(0);
                gauges.push((format!("{table}_{}", gauge.replace('-', "_")), value));
                // All tables share one cache.
                *sum = if gauge.starts_with("block-cache") { value } else { *sum + value };
            }
        }
        let all = GAUGES.iter().zip(sums);
        gauges.extend(all.map(|(gauge, sum)| (gauge.replace('-', "_"), sum)));
        let last = db.latest_sequence_number();
        gauges.push(("last_sequence_number".to_owned(), last));
        gauges.extend(self.statistics.values());
        gauges
    }
}

/// Writes the rows that `source` gives, in the order of their keys, into a file for [`Store::import_rows`] of a
/// database with the same settings.
///
/// # Errors
/// `source` fails, gives a key that is not after the last one, or the file cannot be written.
pub fn write_rows(
    settings: &RocksSettings,
    file: &Path,
    source: impl FnOnce(Visitor<'_>) -> Result<(), DbError>,
) -> Result<(), DbError> {
    let options = family(settings, &table_options(settings));
    let of_file = |e: rust_rocksdb::Error| error(file, e.to_string());
    let mut writer = None;
    let mut failed = None;
    source(&mut |key, value| {
        let written = match &mut writer {
            Some(writer) => SstFileWriter::put(writer, key, value),
            None => {
                let mut first = SstFileWriter::create(&options);
                let opened = first.open(file).and_then(|()| first.put(key, value));
                writer = Some(first);
                opened
            }
        };
        match written {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => {
                failed = Some(error);
                ControlFlow::Break(())
            }
        }
    })?;
    match (failed, writer) {
        (Some(error), _) => Err(of_file(error)),
        (None, Some(mut writer)) => writer.finish().map_err(of_file),
        // RocksDB cannot write an SST file without rows, so create an empty file.
        (None, None) => {
            std::fs::File::create(file).map(drop).map_err(|e| error(file, e.to_string()))
        }
    }
}

/// The column families of the database at `path`, in the order of their creation. Changes nothing there.
///
/// # Errors
/// There is no database, or its manifest is corrupt.
pub fn column_families(path: &Path) -> Result<Vec<String>, DbError> {
    let readable = Readable::of(path)?;
    DB::list_cf(&Options::default(), readable.path()).map_err(|e| error(path, e.to_string()))
}

/// `tables`, and all other column families of the database.
fn family_names(
    path: &Path,
    tables: &[&'static str],
    options: &Options,
) -> Result<BTreeSet<String>, DbError> {
    let engine = |e: rust_rocksdb::Error| error(path, e.to_string());
    let mut names: BTreeSet<String> = tables.iter().map(|name| (*name).to_owned()).collect();
    names.insert("default".to_owned());
    if path.join("CURRENT").exists() {
        names.extend(DB::list_cf(options, path).map_err(engine)?);
    }
    Ok(names)
}

fn families(
    names: impl IntoIterator<Item = String>,
    settings: &RocksSettings,
) -> Vec<ColumnFamilyDescriptor> {
    let table_options = table_options(settings);
    let describe = |name: String| {
        let mut options = family(settings, &table_options);
        if settings.often_absent.contains(&name.as_str()) {
            options.set_memtable_prefix_bloom_ratio(MEMORY_BLOOM_RATIO);
            options.set_memtable_whole_key_filtering(true);
        }
        ColumnFamilyDescriptor::new(name, options)
    };
    names.into_iter().map(describe).collect()
}

/// Returns a table's column family for writing, or an error if it is missing.
fn known<'a>(db: &'a DB, name: &'static str) -> Result<&'a ColumnFamily, DbError> {
    db.cf_handle(name).ok_or_else(|| DbError::NoTable(name.to_owned()))
}

fn options(settings: &RocksSettings) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_atomic_flush(settings.atomic_flush);
    options.set_max_open_files(settings.open_files_max);
    options.set_keep_log_file_num(3);
    options.set_max_log_file_size(8 << 20);
    options.set_max_total_wal_size(settings.wal_bytes_max);
    if settings.retained_wal_bytes_max > 0 {
        // Any lifetime makes RocksDB keep flushed logs. With this one, only `retained_logs.rs` removes them.
        options.set_wal_ttl_seconds(u64::MAX);
    }
    options.set_allow_fallocate(settings.preallocates);
    options.set_bytes_per_sync(BYTES_PER_SYNC);
    options
}

fn table_options(settings: &RocksSettings) -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_format_version(TABLE_FORMAT_VERSION);
    table.set_bloom_filter(BLOOM_BITS_PER_KEY, false);
    table.set_block_cache(&Cache::new_lru_cache(settings.block_cache_bytes));
    // Partition indexes and filters and load them through the block cache. Unpartitioned, they
    // would take 3 GB of memory per billion keys.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_cache_index_and_filter_blocks(true);
    table.set_cache_index_and_filter_blocks_with_high_priority(true);
    table.set_pin_top_level_index_and_filter(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table
}

fn family(settings: &RocksSettings, table: &BlockBasedOptions) -> Options {
    let mut options = Options::default();
    options.set_block_based_table_factory(table);
    options.set_compression_type(DBCompressionType::Snappy);
    options.set_write_buffer_size(settings.write_buffer_bytes);
    options.set_disable_auto_compactions(!settings.compacts);
    options.set_memtable_op_scan_flush_trigger(MARKS_PER_SCAN_MAX);
    options.add_compact_on_deletion_collector_factory(MARKS_WINDOW, MARKS_PER_WINDOW_MAX, 0.0);
    options
}

fn error(path: &Path, message: String) -> DbError {
    DbError::Engine { path: path.display().to_string(), message }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_survive_a_reopen_and_unnamed_tables_are_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.db");
        let settings = RocksSettings::default();
        {
            let store = RocksStore::open(&path, &["a", "b"], &settings).unwrap();
            let mut batch = Batch::default();
            batch.put("a", "k1", "v1");
            batch.put("a", "k2", "v2");
            batch.put("b", "k", "v");
            store.write(batch, Durability::Synced).unwrap();
        }
        let store = RocksStore::open(&path, &["a"], &settings).unwrap();
        let mut keys = Vec::new();
        store
            .visit("a", Range::after(b"k1"), &mut |key, _| {
                keys.push(key.to_vec());
                ControlFlow::Continue(())
            })
            .unwrap();
        assert_eq!(keys, [b"k2"]);
        assert_eq!(store.get("b", b"k").unwrap().as_deref(), Some(&b"v"[..]));
        assert!(matches!(store.get("c", b"k"), Err(DbError::NoTable(_))));
    }

    #[test]
    fn updates_are_what_was_written_after_a_number_until_the_log_forgets_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.db");
        let settings = RocksSettings::default();
        let store = RocksStore::open(&path, &["a"], &settings).unwrap();
        let write = |keys: &[&'static str]| {
            let mut batch = Batch::default();
            keys.iter().for_each(|key| batch.put("a", *key, "v"));
            store.write(batch, Durability::Logged).unwrap();
        };
        write(&["k1"]);
        write(&["k2", "k3"]);
        write(&["k4"]);
        let all = store.updates_since(0, u64::MAX, u64::MAX).unwrap();
        assert_eq!((all.batches.len(), all.last, all.latest), (3, Some(4), 4));
        assert!(all.batches[1].windows(2).any(|bytes| bytes == b"k3"));
        let rest = store.updates_since(1, u64::MAX, u64::MAX).unwrap();
        assert_eq!(rest.batches, all.batches[1..]);
        // In the middle of a batch, which is passed over.
        assert_eq!(store.updates_since(2, u64::MAX, u64::MAX).unwrap().batches, all.batches[2..]);
        assert_eq!(store.updates_since(0, 2, u64::MAX).unwrap().batches, all.batches[..2]);
        assert_eq!(store.updates_since(0, u64::MAX, 1).unwrap().batches, all.batches[..1]);
        let none = store.updates_since(4, u64::MAX, u64::MAX).unwrap();
        assert_eq!((none.batches.len(), none.last, none.latest), (0, None, 4));
        assert!(matches!(store.updates_since(9, 1, 1), Err(UpdatesError::Engine(_))));

        store.flush().unwrap();
        write(&["k5"]);
        let forgotten = store.updates_since(1, u64::MAX, u64::MAX);
        assert!(matches!(forgotten, Err(UpdatesError::TooOld { wanted: 1, .. })), "{forgotten:?}");
        assert_eq!(store.updates_since(4, u64::MAX, u64::MAX).unwrap().last, Some(5));
    }

    #[test]
    fn rows_go_to_another_database_in_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let settings = RocksSettings::default();
        let [one, other] = ["one", "other"]
            .map(|name| RocksStore::open(&dir.path().join(name), &["a", "b"], &settings).unwrap());
        let mut batch = Batch::default();
        (0..1_000_u32).for_each(|n| batch.put("a", n.to_be_bytes().to_vec(), "value"));
        one.write(batch, Durability::Logged).unwrap();
        let (some, none) = (dir.path().join("some"), dir.path().join("none"));
        let (from, to) = (500_u32.to_be_bytes(), 510_u32.to_be_bytes());
        let range = Range { from: Bound::Included(&from), to: Bound::Excluded(&to) };
        one.export_rows("a", range, &some).unwrap();
        one.export_rows("b", Range::ALL, &none).unwrap();
        assert_eq!(std::fs::metadata(&none).unwrap().len(), 0);
        other.import_rows("b", &some).unwrap();
        other.import_rows("b", &none).unwrap();
        let mut rows = 0;
        let count = &mut |_: &[u8], _: &[u8]| {
            rows += 1;
            ControlFlow::Continue(())
        };
        other.visit("b", Range::ALL, count).unwrap();
        assert_eq!(rows, 10);
        std::fs::write(&some, "no rows").unwrap();
        assert!(other.import_rows("a", &some).is_err());
    }

    #[test]
    fn a_corrupt_file_is_found_without_reading_rows() {
        let dir = tempfile::tempdir().unwrap();
        let settings = RocksSettings::default();
        let path = dir.path().join("x.db");
        let store = RocksStore::open(&path, &["a"], &settings).unwrap();
        let mut batch = Batch::default();
        (0..10_000_u32).for_each(|n| batch.put("a", n.to_be_bytes().to_vec(), n.to_string()));
        store.write(batch, Durability::Logged).unwrap();
        store.flush().unwrap();
        store.verify().unwrap();
        drop(store);
        let files = std::fs::read_dir(&path).unwrap().map(|file| file.unwrap().path());
        let file =
            files.filter(|file| file.extension().is_some_and(|it| it == "sst")).max().unwrap();
        let mut bytes = std::fs::read(&file).unwrap();
        bytes[5_000] ^= 1;
        std::fs::write(&file, bytes).unwrap();
        let store = RocksStore::open_read_only(&path, &["a"], &settings).unwrap();
        assert!(store.verify().unwrap_err().is_lasting());
    }

    #[test]
    fn marks_of_removed_rows_go_away_by_themselves_once_a_scan_met_them() {
        const ROWS: u32 = 4 * MARKS_PER_SCAN_MAX;
        let dir = tempfile::tempdir().unwrap();
        let settings = RocksSettings::default();
        let store = RocksStore::open(&dir.path().join("x.db"), &["a"], &settings).unwrap();
        let key = |n: u32| n.to_be_bytes().to_vec();
        let mut batch = Batch::default();
        (0..ROWS).for_each(|n| batch.put("a", key(n), "value"));
        store.write(batch, Durability::Logged).unwrap();
        store.flush().unwrap();
        let mut batch = Batch::default();
        (0..ROWS).for_each(|n| batch.delete("a", key(n)));
        store.write(batch, Durability::Logged).unwrap();
        let scan = || {
            let visit = &mut |_: &[u8], _: &[u8]| ControlFlow::Break(());
            store.visit("a", Range::ALL, visit).unwrap();
        };
        scan();
        // RocksDB notices with one write, begins with the next, and works on in the background.
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
        for _ in 0..2 {
            let mut batch = Batch::default();
            batch.delete("a", key(0));
            store.write(batch, Durability::Logged).unwrap();
        }
        let bytes = || {
            let gauges = store.gauges();
            gauges.into_iter().find(|(name, _)| name == "a_live_sst_files_size").unwrap().1
        };
        while bytes() > 0 {
            assert!(std::time::Instant::now() < deadline, "{} bytes of marks are left", bytes());
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_flush_makes_writes_without_a_log_durable_and_a_checkpoint_opens() {
        let dir = tempfile::tempdir().unwrap();
        let settings = RocksSettings { atomic_flush: true, ..RocksSettings::default() };
        let store = RocksStore::open(&dir.path().join("x.db"), &["a", "b"], &settings).unwrap();
        let mut batch = Batch::default();
        batch.put("a", "k", "v");
        batch.put("b", "gone", "v");
        batch.delete_range("b", "a", "z");
        store.write(batch, Durability::Memory).unwrap();
        store.flush().unwrap();
        let copy = dir.path().join("copy");
        store.checkpoint(&copy).unwrap();
        let copy = RocksStore::open(&copy, &["a", "b"], &settings).unwrap();
        assert_eq!(copy.get("a", b"k").unwrap().as_deref(), Some(&b"v"[..]));
        assert_eq!(copy.get("b", b"gone").unwrap(), None);
    }
}

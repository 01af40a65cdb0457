//! Corrects the position that a Java OM has left in `om.db`.
//!
//! When a Java OM takes a Raft snapshot, as at every stop, it can overwrite `#TRANSACTIONINFO` with
//! the position before its last batch. Replaying that batch could delete a newer key, or leave an
//! open key whose expiry frees the blocks of a committed one.
//!
//! A row names the entry that wrote it last. If that entry is beyond the position, the tables have
//! all entries up to it. At a start, the log tells which rows to look at. A leader's checkpoint comes
//! without a log, so all of its rows are read.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use multiraft::GroupId;
use om_core::{Applied, At, Namespace, TableCache, command, tables};
use om_proto::{BucketInfo, DirectoryInfo, MultipartKeyInfo, VolumeInfo};
use ozone_db::{Batch, DbError, Durability, Range, Store, Visitor};
use ozone_db_rocks::{RocksSettings, RocksStore};
use prost::Message;

use super::{agreed_with_java, served};
use crate::database;
use crate::settings::Settings;

/// The most entries in a batch of a Java OM (`ozone.om.unflushed.transaction.max.count`).
const BATCH_ENTRIES_MAX: u64 = 10_000;
/// The update id of a row that no entry has written, such as the volume of S3.
const NO_ENTRY: u64 = u64::MAX;

/// Moves `flushed`, the position of `store`, to the last entry of the local log whose changes it shows.
pub(super) fn correct_by_log(
    settings: &Settings,
    group: GroupId,
    store: RocksStore,
    flushed: Applied,
) -> anyhow::Result<()> {
    let watched = Arc::new(Watched::new(store));
    let cache = TableCache::new(watched.clone());
    let (mut terms, mut tried) = (BTreeMap::new(), Ok(()));
    let after = Some(flushed.index);
    multiraft::look_behind(&settings.ratis_directory, group, after, &mut |at, entry| {
        terms.insert(at.index, at.term);
        tried = dry_run(&cache, At { term: at.term, index: at.index }, &entry.log_data);
        if tried.is_ok() && at.index - flushed.index < BATCH_ENTRIES_MAX {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    tried?;
    let index = watched.newest();
    drop((cache, watched));
    if let Some(&term) = terms.get(&index) {
        record(&settings.directory, flushed, Applied { term, index })?;
    }
    Ok(())
}

/// Moves `recorded`, the position of the `om.db` in `directory`, to the last entry that a row names, and returns it.
pub(crate) fn correct_by_scan(directory: &Path, recorded: Applied) -> Result<Applied, DbError> {
    let watched = Watched::new(database::look(&database::path(directory))?);
    for (table, _) in UPDATE_IDS {
        watched.visit(table, Range::ALL, &mut |_, _| ControlFlow::Continue(()))?;
    }
    let index = watched.newest();
    drop(watched);
    if !(1..=BATCH_ENTRIES_MAX).contains(&index.saturating_sub(recorded.index)) {
        return Ok(recorded);
    }
    // Keep the recorded term. A term begins with a configuration entry, and Java's snapshot records no position before the last such entry.
    let applied = Applied { index, ..recorded };
    record(directory, recorded, applied)?;
    Ok(applied)
}

/// Reads the rows that an entry would read or change.
fn dry_run(cache: &TableCache, at: At, log_data: &[u8]) -> anyhow::Result<()> {
    let (request, agreed) = served(log_data).map_err(anyhow::Error::msg)?;
    let agreed = agreed.unwrap_or_else(|| agreed_with_java(Default::default()));
    for change in command::apply(request, at, Namespace::new(cache, &agreed))?.changes {
        // Read each changed row as well, since an open key is inserted without a lookup.
        cache.store().get(tables::ALL[change.slot], &change.key)?;
    }
    Ok(())
}

fn record(directory: &Path, recorded: Applied, applied: Applied) -> Result<(), DbError> {
    tracing::warn!(
        recorded = recorded.index,
        applied = applied.index,
        "om.db contains Raft log entries beyond its recorded position; they are not applied again"
    );
    let mut batch = Batch::default();
    batch.put(tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY, applied.to_row());
    database::open_store(directory, RocksSettings::default())?.write(batch, Durability::Synced)
}

/// Reads from a row the index of the entry that last changed it.
type UpdateId = fn(&[u8]) -> Option<u64>;

/// The tables whose rows record that index.
const UPDATE_IDS: [(&str, UpdateId); 10] = [
    ("keyTable", of_key),
    ("openKeyTable", of_key),
    ("fileTable", of_key),
    ("openFileTable", of_key),
    ("deletedDirectoryTable", of_key),
    ("deletedTable", |row| Keys::decode(row).ok()?.keys.iter().filter_map(|it| it.update_id).max()),
    ("directoryTable", |row| Some(DirectoryInfo::decode(row).ok()?.update_id)),
    ("multipartInfoTable", |row| MultipartKeyInfo::decode(row).ok()?.update_id),
    ("bucketTable", |row| BucketInfo::decode(row).ok()?.update_id),
    ("volumeTable", |row| VolumeInfo::decode(row).ok()?.update_id),
];

fn of_key(row: &[u8]) -> Option<u64> {
    Key::decode(row).ok()?.update_id
}

/// A `KeyInfo` without the fields that are slow to decode.
#[derive(Message)]
struct Key {
    #[prost(uint64, optional, tag = "15")]
    update_id: Option<u64>,
}

/// A `RepeatedKeyInfo` without the fields that are slow to decode.
#[derive(Message)]
struct Keys {
    #[prost(message, repeated, tag = "1")]
    keys: Vec<Key>,
}

/// A store that remembers the highest update id among the rows that were read.
struct Watched {
    store: RocksStore,
    newest: AtomicU64,
}

impl Watched {
    fn new(store: RocksStore) -> Self {
        Self { store, newest: AtomicU64::new(0) }
    }

    fn newest(&self) -> u64 {
        self.newest.load(Ordering::Relaxed)
    }

    fn note(&self, table: &str, row: &[u8]) {
        let read = UPDATE_IDS.iter().find(|(name, _)| *name == table);
        if let Some(id) = read.and_then(|(_, read)| read(row)).filter(|id| *id != NO_ENTRY) {
            self.newest.fetch_max(id, Ordering::Relaxed);
        }
    }
}

impl Store for Watched {
    fn get(&self, table: &'static str, key: &[u8]) -> Result<Option<Bytes>, DbError> {
        Ok(self.store.get(table, key)?.inspect(|row| self.note(table, row)))
    }

    fn visit(
        &self,
        table: &'static str,
        range: Range<'_>,
        visitor: Visitor<'_>,
    ) -> Result<(), DbError> {
        self.store.visit(table, range, &mut |key, row| {
            self.note(table, row);
            visitor(key, row)
        })
    }

    fn write(&self, batch: Batch, durability: Durability) -> Result<(), DbError> {
        self.store.write(batch, durability)
    }

    fn flush(&self) -> Result<(), DbError> {
        self.store.flush()
    }

    fn checkpoint(&self, target: &Path) -> Result<(), DbError> {
        self.store.checkpoint(target)
    }

    fn estimated_rows(&self, table: &'static str) -> Result<u64, DbError> {
        self.store.estimated_rows(table)
    }
}

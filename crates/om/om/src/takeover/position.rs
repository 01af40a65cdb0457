//! Corrects the position that a Java OM has left in `om.db`.
//!
//! When a Java OM takes a Raft snapshot, as at every stop, it can overwrite `#TRANSACTIONINFO` with
//! the position before its last batch. Replaying that batch could delete a newer key, or leave an
//! open key whose expiry frees the blocks of a committed one.
//!
//! So the entries behind the position are tried without storing their changes. A row that they read
//! or change names the entry that wrote it last; if that is one of them, the tables have all entries up to it.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use multiraft::GroupId;
use om_core::{Applied, At, Namespace, TableCache, command, tables};
use om_proto::{BucketInfo, DirectoryInfo, KeyInfo, MultipartKeyInfo, VolumeInfo};
use ozone_db::{Batch, DbError, Durability, Range, Store, Visitor};
use ozone_db_rocks::{RocksSettings, RocksStore};
use prost::Message;

use super::{agreed_with_java, served};
use crate::database;
use crate::settings::Settings;

/// The most entries in a batch of a Java OM (`ozone.om.unflushed.transaction.max.count`).
const BATCH_ENTRIES_MAX: usize = 10_000;

/// Moves `flushed`, the position in `om.db`, to the last entry whose changes the tables show.
pub(super) fn correct(settings: &Settings, group: GroupId, flushed: Applied) -> anyhow::Result<()> {
    if is_own(&database::look(&database::path(&settings.directory))?, flushed)? {
        return Ok(());
    }
    let mut entries = BTreeMap::new();
    let after = Some(flushed.index);
    multiraft::look_behind(&settings.ratis_directory, group, after, &mut |at, entry| {
        entries.insert(at.index, (at.term, entry.log_data));
        if entries.len() < BATCH_ENTRIES_MAX {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    if entries.is_empty() {
        return Ok(());
    }
    let store = database::open_store(&settings.directory, RocksSettings::default())?;
    let watched = Arc::new(Watched { store, newest: AtomicU64::new(0) });
    let cache = TableCache::new(watched.clone());
    for (&index, (term, data)) in &entries {
        let (request, agreed) = served(data).map_err(anyhow::Error::msg)?;
        let agreed = agreed.unwrap_or_else(|| agreed_with_java(Default::default()));
        let at = At { term: *term, index };
        for change in command::apply(request, at, Namespace::new(&cache, &agreed))?.changes {
            // An open key is inserted without a lookup.
            watched.get(tables::ALL[change.slot], &change.key)?;
        }
    }
    let index = watched.newest.load(Ordering::Relaxed);
    let Some(&(term, _)) = entries.get(&index) else { return Ok(()) };
    tracing::warn!(
        recorded = flushed.index,
        applied = index,
        "om.db contains Raft log entries beyond its recorded position; they are not applied again"
    );
    let (mut batch, position) = (Batch::default(), Applied { term, index });
    batch.put(tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY, position.to_row());
    Ok(watched.store.write(batch, Durability::Synced)?)
}

/// Whether Ozonide has written the last batch: it stores the digests with each.
fn is_own(store: &dyn Store, flushed: Applied) -> Result<bool, DbError> {
    let row = store.get(tables::ALL[tables::META_SLOT], tables::DIGESTS_KEY)?;
    let digests = row.and_then(|row| serde_json::from_slice::<serde_json::Value>(&row).ok());
    Ok(digests.is_some_and(|it| it["now"]["index"].as_u64() == Some(flushed.index)))
}

/// The index of the entry that last changed a row, if its table records that.
fn update_id(table: &str, row: &[u8]) -> Option<u64> {
    match table {
        "keyTable" | "openKeyTable" | "fileTable" | "openFileTable" => {
            KeyInfo::decode(row).ok()?.update_id
        }
        "directoryTable" => Some(DirectoryInfo::decode(row).ok()?.update_id),
        "multipartInfoTable" => MultipartKeyInfo::decode(row).ok()?.update_id,
        "bucketTable" => BucketInfo::decode(row).ok()?.update_id,
        "volumeTable" => VolumeInfo::decode(row).ok()?.update_id,
        _ => None,
    }
}

/// A store that remembers the highest update id among the rows that were read.
struct Watched {
    store: RocksStore,
    newest: AtomicU64,
}

impl Watched {
    fn note(&self, table: &str, row: &[u8]) {
        self.newest.fetch_max(update_id(table, row).unwrap_or(0), Ordering::Relaxed);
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

//! The snapshots of all buckets in memory, so that a write finds its epoch without a scan.
//!
//! It is derived from `snapshotInfoTable` and `snapshotBucketTable`, and changes together with them.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use hdds_proto::hdds::Uuid;
use om_proto::{SnapshotInfo, SnapshotStatusProto};
use ozone_db::{DbError, Range, Store};
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::namespace::cache::{Applied, Change};
use crate::namespace::gaps::Gaps;
use crate::namespace::history::bucket_rows;
use crate::rows::records::BucketState;
use crate::rows::tables;

/// The in-memory summary of one snapshot.
#[derive(Debug)]
pub(crate) struct Entry {
    /// The snapshot's row key in `snapshotInfoTable`.
    pub row: Bytes,
    pub id: Uuid,
    pub epoch: u64,
    pub is_active: bool,
    pub created: u64,
    /// The previous snapshot of the same bucket.
    pub previous: Option<Uuid>,
    /// The previous snapshot in the chain of all buckets.
    pub global_previous: Option<Uuid>,
}

/// The epochs in which the old values for a snapshot may be recorded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Span {
    /// The epoch of the active snapshot.
    pub active: u64,
    /// The epochs of the deleted snapshots that directly follow the active one.
    pub deleted: Vec<u64>,
}

type Id = (i64, i64);

fn key_of(id: Uuid) -> Id {
    (id.most_sig_bits, id.least_sig_bits)
}

#[derive(Default)]
pub(crate) struct Catalog {
    by_row: FxHashMap<Bytes, Arc<Entry>>,
    by_id: FxHashMap<Id, Arc<Entry>>,
    /// The snapshots of each bucket, oldest first, keyed by `/<volume>/<bucket>/`.
    chains: FxHashMap<Bytes, BTreeMap<(u64, Id), Arc<Entry>>>,
    /// The state of each bucket and its key in `chains`, keyed by the bucket's row prefix.
    states: BTreeMap<Bytes, (BucketState, Bytes)>,
    /// The first error from decoding a row. Changes cannot be recorded without that row.
    failure: Option<DbError>,
}

impl Catalog {
    /// The number of snapshots, including deleted ones.
    pub fn count(&self) -> usize {
        self.by_row.len()
    }

    pub fn by_id(&self, id: Uuid) -> Option<&Arc<Entry>> {
        self.by_id.get(&key_of(id))
    }

    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.by_row.values()
    }

    /// The snapshots of the bucket `/<volume>/<bucket>/`, oldest first.
    pub fn chain(&self, bucket: &[u8]) -> impl DoubleEndedIterator<Item = &Arc<Entry>> + use<'_> {
        self.chains.get(bucket).into_iter().flat_map(BTreeMap::values)
    }

    /// The id of the snapshot that began an epoch of the bucket `/<volume>/<bucket>/`.
    pub fn id_at_epoch(&self, bucket: &[u8], epoch: u64) -> Option<Uuid> {
        let (_, entry) = self.chains.get(bucket)?.range((epoch, (i64::MIN, i64::MIN))..).next()?;
        (entry.epoch == epoch).then_some(entry.id)
    }

    pub fn states(&self) -> impl Iterator<Item = &BucketState> {
        self.states.values().map(|(state, _)| state)
    }

    /// The state of the bucket whose rows begin with `rows`.
    pub fn state(&self, rows: &[u8]) -> Option<&BucketState> {
        self.states.get(rows).map(|(state, _)| state)
    }

    /// Whether the bucket with the row prefix `rows` has snapshots.
    pub fn has_snapshots(&self, rows: &[u8]) -> bool {
        self.states.get(rows).is_some_and(|(_, bucket)| self.chains.contains_key(bucket))
    }

    /// The epochs of a bucket before the log index `before`, newest first, each with whether it is
    /// still read from.
    pub fn epochs(&self, rows: &[u8], before: u64) -> impl Iterator<Item = (u64, bool)> + use<'_> {
        let found = self.states.get(rows);
        let chain = found.and_then(|(_, bucket)| self.chains.get(bucket));
        let older = chain
            .into_iter()
            .flat_map(move |chain| chain.range(..(before, (i64::MIN, i64::MIN))).rev());
        let mut snapshots = older.map(|(_, entry)| (entry.epoch, entry.is_active)).peekable();
        let state = found.map(|(state, _)| state);
        let mut boundary = state
            .filter(|it| it.has_boundary && it.since < before)
            .map(|it| (it.since, it.is_migrating));
        std::iter::from_fn(move || {
            let next = snapshots.peek().map(|(epoch, _)| *epoch);
            let Some((epoch, is_read)) = boundary.take_if(|(epoch, _)| next <= Some(*epoch)) else {
                return snapshots.next();
            };
            // The snapshot whose creation began the migration has the same epoch.
            let same = snapshots.next_if(|(other, _)| *other == epoch);
            Some((epoch, is_read || same.is_some_and(|(_, is_active)| is_active)))
        })
    }

    /// The span of the newest active snapshot before the log index `before`.
    pub fn span(&self, rows: &[u8], before: u64) -> Option<Span> {
        let mut deleted = Vec::new();
        for (epoch, is_active) in self.epochs(rows, before) {
            if is_active {
                return Some(Span { active: epoch, deleted });
            }
            deleted.push(epoch);
        }
        None
    }

    /// The id of the newest snapshot of all buckets.
    pub fn newest(&self) -> Option<Uuid> {
        newest(self.entries(), |entry| entry.global_previous)
    }

    /// The id of the newest snapshot of a bucket.
    pub fn newest_of(&self, bucket: &[u8]) -> Option<Uuid> {
        match self.chain(bucket).next_back()? {
            last if last.epoch > 0 => Some(last.id),
            _ => newest(self.chain(bucket), |entry| entry.previous),
        }
    }

    fn set(&mut self, slot: usize, row: &Bytes, value: Option<Bytes>) {
        let set = match slot == tables::SNAPSHOT.slot {
            true => self.set_snapshot(row, value),
            false => self.set_state(row, value),
        };
        self.failure = self.failure.take().or(set.err());
    }

    fn set_snapshot(&mut self, row: &Bytes, value: Option<Bytes>) -> Result<(), DbError> {
        let bucket = row.slice(..bucket_rows(row).map_or(0, <[u8]>::len));
        if let Some(old) = self.by_row.remove(row) {
            self.by_id.remove(&key_of(old.id));
            let chain = self.chains.entry(bucket.clone()).or_default();
            chain.remove(&(old.epoch, key_of(old.id)));
            if chain.is_empty() {
                self.chains.remove(&bucket);
            }
        }
        let Some(value) = value else { return Ok(()) };
        let info = tables::SNAPSHOT.decode(row, value)?;
        let entry = Arc::new(Entry {
            row: row.clone(),
            id: info.snapshot_id.unwrap_or_default(),
            epoch: epoch_of(&info),
            is_active: is_active(&info),
            created: info.creation_time(),
            previous: info.path_previous_snapshot_id,
            global_previous: info.global_previous_snapshot_id,
        });
        self.chains
            .entry(bucket)
            .or_default()
            .insert((entry.epoch, key_of(entry.id)), entry.clone());
        self.by_id.insert(key_of(entry.id), entry.clone());
        self.by_row.insert(row.clone(), entry);
        Ok(())
    }

    fn set_state(&mut self, rows: &Bytes, value: Option<Bytes>) -> Result<(), DbError> {
        let Some(value) = value else {
            self.states.remove(rows);
            return Ok(());
        };
        // The bucket counts as recorded even if its state row is corrupt.
        self.states.entry(rows.clone()).or_default();
        let state = tables::SNAPSHOT_BUCKET.decode(rows, value)?;
        let bucket = tables::flat_key(&state.volume, &state.bucket, "").into();
        self.states.insert(rows.clone(), (state, bucket));
        Ok(())
    }
}

/// The entry that no other one follows; the latest of them if the chain is broken.
fn newest<'a>(
    entries: impl Iterator<Item = &'a Arc<Entry>>,
    previous: fn(&Entry) -> Option<Uuid>,
) -> Option<Uuid> {
    let entries: Vec<_> = entries.collect();
    let followed: FxHashSet<Id> =
        entries.iter().filter_map(|it| previous(it)).map(key_of).collect();
    let ends = entries.into_iter().filter(|entry| !followed.contains(&key_of(entry.id)));
    ends.max_by_key(|entry| (entry.epoch, entry.created, key_of(entry.id))).map(|entry| entry.id)
}

/// The catalog of a table cache. No table may be read while a guard of it is held.
pub(crate) struct SharedCatalog {
    catalog: RwLock<Catalog>,
    /// Whether there may be snapshots. Most clusters have none, and their writes then skip the
    /// lock.
    is_used: AtomicBool,
    /// The error if a table could not be scanned when the catalog was loaded.
    unreadable: Option<DbError>,
    pub(super) gaps: Gaps,
}

const SLOTS: [usize; 2] = [tables::SNAPSHOT_INFO_SLOT, tables::SNAPSHOT_BUCKET.slot];

impl SharedCatalog {
    pub fn load(store: &dyn Store) -> Self {
        let (mut catalog, mut is_used) = (Catalog::default(), false);
        let loaded = SLOTS.into_iter().try_for_each(|slot| {
            store.visit(tables::ALL[slot], Range::from(b"/"), &mut |row, value| {
                is_used = true;
                catalog.set(
                    slot,
                    &Bytes::copy_from_slice(row),
                    Some(Bytes::copy_from_slice(value)),
                );
                ControlFlow::Continue(())
            })
        });
        let is_used = AtomicBool::new(is_used || loaded.is_err());
        Self {
            catalog: RwLock::new(catalog),
            is_used,
            unreadable: loaded.err(),
            gaps: Gaps::default(),
        }
    }

    /// Whether there may be snapshots, or keys that share blocks.
    pub fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Acquire)
    }

    /// # Errors
    /// The catalog is incomplete, and changes of a bucket depend on it.
    pub fn read(&self) -> Result<RwLockReadGuard<'_, Catalog>, DbError> {
        let catalog = self.catalog.read();
        let corrupt = catalog.failure.as_ref().filter(|_| !catalog.states.is_empty());
        match self.unreadable.as_ref().or(corrupt) {
            Some(error) => Err(error.clone()),
            None => Ok(catalog),
        }
    }

    /// Applies a transaction's changes to the catalog. Returns the write guard if any change
    /// affected it.
    pub fn update(&self, changes: &[Change]) -> Option<RwLockWriteGuard<'_, Catalog>> {
        let mut locked = None;
        for change in changes.iter().filter(|change| SLOTS.contains(&change.slot)) {
            let catalog = locked.get_or_insert_with(|| self.catalog.write());
            catalog.set(change.slot, &change.key, change.value.clone());
            self.is_used.store(true, Ordering::Release);
        }
        locked
    }
}

/// The epoch of a snapshot; 0 if an old release of Java Ozone made it.
pub fn epoch_of(info: &SnapshotInfo) -> u64 {
    info.create_transaction_info.as_deref().and_then(Applied::from_row).map_or(0, |at| at.index)
}

/// Whether a snapshot is not deleted.
pub fn is_active(info: &SnapshotInfo) -> bool {
    info.snapshot_status() == SnapshotStatusProto::SnapshotActive
}

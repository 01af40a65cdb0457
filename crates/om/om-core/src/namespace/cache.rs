//! The table cache: rows that are applied but not yet flushed, layered over the database.
//!
//! ```text
//!  apply ─► current ──rotate──► flushing ──Batch──► Store
//!             ▲                    ▲                  ▲
//!  get, scan ─┴────── newer wins ──┴──────────────────┘
//! ```
//! Each generation keeps only the newest value of a row, so a batch writes a hot row (a bucket's
//! usage) once. Invariants: a row leaves a generation only after the store has it, and readers
//! reference the generations before they read the store, so no reader misses a row during a flush.
//! The changes of one transaction are never spread over two generations.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, ControlFlow};
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use invariant::invariant;
use om_proto::guards::Guards;
use om_proto::inode::property::PREFIX;
use om_proto::{BucketInfo, DirectoryInfo, Type, VolumeInfo};
use ozone_db::digest::Digests;
use ozone_db::{Batch, DbError, Range, Store};
use parking_lot::{Mutex, RwLock};
use rustc_hash::FxHashMap;

use crate::namespace::catalog::SharedCatalog;
use crate::namespace::guards;
use crate::rows::agreed::Agreed;
use crate::rows::attributes;
use crate::rows::group_level::GroupLevel;
use crate::rows::tables;
use crate::rows::tracking::Tracking;

mod compared;
mod derived;
mod disabled_users;
mod known_rows;
mod renewals;
mod resident;
mod restore_peaks;
mod vacancies;
mod version_floors;
use disabled_users::DisabledUsers;
pub(crate) use known_rows::KnownRows;
pub use renewals::Renewals;
pub(crate) use resident::Resident;
pub(crate) use restore_peaks::RestorePeaks;
pub(crate) use vacancies::Vacancies;
pub(crate) use version_floors::VersionFloors;

/// Rows that a scan copies out of a generation at once.
const SCAN_CHUNK_ROWS: usize = 256;
/// A flushed generation stays in memory until the next flush if it has at most this many rows.
const FLUSHED_ROWS_MAX: usize = 20_000;
/// A flushed generation stays in memory until the next flush if it has at most this many bytes.
const FLUSHED_BYTES_MAX: usize = 32 << 20;
/// The most lookup results from the store that are cached per table and generation.
const SEEN_KEYS_MAX: usize = 20_000;
/// The largest row, in bytes, that is cached as a lookup result.
const SEEN_ROW_BYTES_MAX: usize = 1 << 10;

/// The last applied entry of the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Applied {
    /// The Raft term of the entry.
    pub term: u64,
    /// The Raft log index of the entry.
    pub index: u64,
}

impl Applied {
    /// Formats the position as `<term>#<index>`, as `transactionInfoTable` stores it.
    pub fn to_row(self) -> String {
        format!("{}#{}", self.term, self.index)
    }

    /// Parses `<term>#<index>`.
    pub fn from_row(row: &[u8]) -> Option<Self> {
        let (term, index) = std::str::from_utf8(row).ok()?.split_once('#')?;
        Some(Self { term: term.parse().ok()?, index: index.parse().ok()? })
    }

    /// Reads the position of the last flushed transaction from a store.
    ///
    /// # Errors
    /// The store failed, or its transaction info is corrupt.
    pub fn in_store(store: &dyn Store) -> Result<Option<Self>, DbError> {
        let table = tables::TRANSACTION_INFO;
        let Some(row) = store.get(table, tables::TRANSACTION_INFO_KEY)? else {
            return Ok(None);
        };
        Self::from_row(&row).map(Some).ok_or_else(|| DbError::Codec {
            table,
            key: tables::TRANSACTION_INFO_KEY.escape_ascii().to_string(),
            source: ozone_db::CodecError("not of the form <term>#<index>".to_owned()),
        })
    }
}

/// A changed row; `None` removes it.
#[derive(Clone, Debug, Default)]
pub struct Change {
    /// Position of the table in [`tables::ALL`].
    pub slot: usize,
    /// The key of the row.
    pub key: Bytes,
    /// The new value.
    pub value: Option<Bytes>,
    /// The row did not exist before this change.
    pub is_new: bool,
    /// Other OMs do not make this change, so the digests omit it.
    pub is_local: bool,
    /// The decoded value, if the row is a bucket's.
    pub decoded: Option<Arc<BucketInfo>>,
    /// The value before this change, if the transaction had it at hand.
    pub replaced: Option<Option<Bytes>>,
}

impl Change {
    /// A row that is inserted, replaced or (`None`) removed.
    pub fn new(slot: usize, key: impl Into<Bytes>, value: Option<Bytes>) -> Self {
        Self { slot, key: key.into(), value, ..Self::default() }
    }
}

/// A row that is not flushed yet.
#[derive(Clone, Debug)]
struct Row {
    value: Option<Bytes>,
    /// Neither the store nor an older generation has a row of this key.
    is_new: bool,
}

type Rows = BTreeMap<Bytes, Row>;

/// The changes that one flush writes to the store.
#[derive(Default)]
struct Generation {
    tables: [RwLock<Rows>; tables::ALL.len()],
    /// The number of rows. The counter is signed because it is also decremented, but is never
    /// negative.
    rows: AtomicIsize,
    bytes: AtomicIsize,
    applied: Mutex<Option<Applied>>,
    /// The digests of all changes up to the end of this generation; set when a flush begins.
    digests: OnceLock<String>,
    /// The feature level at the end of this generation; set when a flush begins.
    group_level: OnceLock<Option<GroupLevel>>,
    /// Whether [`TableCache::derive`] has been called for this generation.
    was_derived: AtomicBool,
    /// Cached results of store lookups. Most record an absent row, because creating a key looks it
    /// up at least twice; the others are rows prefetched for a batch request.
    seen: [RwLock<FxHashMap<Box<[u8]>, Option<Bytes>>>; tables::ALL.len()],
}

impl Generation {
    fn backlog(&self) -> Backlog {
        let read = |count: &AtomicIsize| count.load(Ordering::Relaxed).max(0).cast_unsigned();
        Backlog { rows: read(&self.rows), bytes: read(&self.bytes) }
    }

    /// Whether the counters agree with the rows. Only for a closed generation.
    fn has_exact_backlog(&self) -> bool {
        let (mut rows, mut bytes) = (0, 0);
        for table in &self.tables {
            for (key, row) in table.read().iter() {
                rows += 1;
                bytes += (key.len() + row.value.as_ref().map_or(0, Bytes::len)).cast_signed();
            }
        }
        (rows, bytes) == (self.rows.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed))
    }

    fn seen(&self, slot: usize, key: &[u8]) -> Option<Option<Bytes>> {
        if !tables::is_often_absent(slot) {
            return None;
        }
        self.seen[slot].read().get(key).cloned()
    }

    fn note(&self, slot: usize, key: &[u8], row: Option<&Bytes>) {
        if !tables::is_often_absent(slot) || row.is_some_and(|row| row.len() > SEEN_ROW_BYTES_MAX) {
            return;
        }
        let mut seen = self.seen[slot].write();
        if seen.len() < SEEN_KEYS_MAX {
            seen.insert(key.into(), row.cloned());
        }
    }
}

#[derive(Default)]
struct Generations {
    current: Arc<Generation>,
    flushing: Option<Arc<Generation>>,
    /// The most recently flushed generation. It is kept because recently written rows are often
    /// read or written again, and memory is faster than the store.
    flushed: Option<Arc<Generation>>,
}

/// The amount of data that is applied but not yet flushed.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Backlog {
    /// Rows, each counted once however often it changed.
    pub rows: usize,
    /// The size of the rows' keys and newest values, in bytes.
    pub bytes: usize,
}

/// What one flush writes.
pub struct Flush {
    /// The changed rows and the transaction info.
    pub batch: Batch,
    /// The last transaction in the batch.
    pub applied: Applied,
}

/// Unflushed rows over a store.
pub struct TableCache {
    store: Arc<dyn Store>,
    generations: RwLock<Generations>,
    /// The last log index that was applied to this cache; 0 before the first.
    last_index: AtomicU64,
    /// Digests of all changes, for comparison with the other members of the Raft group.
    digests: Mutex<Digests>,
    group_level: RwLock<Option<GroupLevel>>,
    /// Decoded volumes (and buckets, below), since every request reads one of each.
    pub(crate) volumes: Resident<VolumeInfo>,
    pub(crate) buckets: Resident<BucketInfo>,
    /// Decoded directories, since each FSO path lookup reads all parent directories.
    pub(crate) directories: Resident<DirectoryInfo>,
    pub(crate) vacancies: Vacancies,
    pub(crate) known_rows: KnownRows,
    pub(crate) version_floors: VersionFloors,
    /// Whether any prefix may have ACLs. Most clusters have none, and then skip the prefix lookups.
    prefixes: AtomicBool,
    /// Whether any bucket may enforce permissions or have directory quotas.
    inode_settings: AtomicBool,
    /// Decoded, since each authorization asks for them.
    guards: RwLock<Guards>,
    pub(crate) disabled_users: DisabledUsers,
    /// The leases of HDFS clients.
    pub renewals: Renewals,
    pub(crate) restore_peaks: RestorePeaks,
    pub(crate) snapshots: SharedCatalog,
    pub(crate) reservations_tracked: Tracking,
    pub(crate) snapshots_tracked: Tracking,
}

impl TableCache {
    /// An empty cache over `store`.
    pub fn new(store: Arc<dyn Store>) -> Self {
        // A table that cannot be read counts as non-empty, so that it is queried each time.
        let has_row = |slot: usize, is_wanted: fn(&[u8]) -> bool| {
            let mut found = false;
            let asked = store.visit(tables::ALL[slot], Range::from(b""), &mut |_, value| {
                found = is_wanted(value);
                if found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            found || asked.is_err()
        };
        // Read errors are ignored here; they recur when a request needs these rows.
        let flushed = Applied::in_store(&*store).ok().flatten().unwrap_or_default();
        let counted = store.get(tables::ALL[tables::META_SLOT], tables::DIGESTS_KEY).ok().flatten();
        let guards = store.get(tables::ALL[tables::META_SLOT], tables::GUARDS_KEY);
        let guards = guards.and_then(|row| guards::decode(row.as_deref()));
        let tracked = |table| Tracking::restore(&*store, table, flushed.index);
        Self {
            digests: Mutex::new(Digests::restore(counted.as_deref(), flushed.index)),
            group_level: RwLock::new(GroupLevel::read(&*store, flushed.index)),
            prefixes: AtomicBool::new(has_row(tables::PREFIX.slot, |_| true)),
            inode_settings: AtomicBool::new(has_row(tables::BUCKET.slot, |bucket| {
                attributes::may_have(bucket, PREFIX)
            })),
            guards: RwLock::new(guards.unwrap_or_else(|_| guards::strictest())),
            disabled_users: DisabledUsers::load(&*store),
            renewals: Renewals::default(),
            restore_peaks: RestorePeaks::default(),
            snapshots: SharedCatalog::load(&*store),
            reservations_tracked: tracked(tables::RESERVED_BLOCK.def.name),
            snapshots_tracked: tracked(tables::SNAPSHOT_BUCKET.def.name),
            store,
            generations: RwLock::default(),
            last_index: AtomicU64::new(0),
            volumes: Resident::default(),
            buckets: Resident::default(),
            directories: Resident::default(),
            vacancies: Vacancies::default(),
            known_rows: KnownRows::default(),
            version_floors: VersionFloors::default(),
        }
    }

    /// Whether any prefix may have ACLs.
    pub(crate) fn has_prefixes(&self) -> bool {
        self.prefixes.load(Ordering::Acquire)
    }

    /// Whether any bucket may enforce permissions or have directory quotas.
    pub fn has_inode_settings(&self) -> bool {
        self.inode_settings.load(Ordering::Acquire)
    }

    /// Whether the users of the S3 volume belong to one account.
    pub fn has_single_account(&self) -> bool {
        self.guards.read().single_account()
    }

    /// Whether the guards name this user as an administrator.
    pub(crate) fn is_stored_admin(&self, user: &str) -> bool {
        !user.is_empty() && self.guards.read().administrator == user
    }

    /// Whether there may be Ozone snapshots.
    pub fn has_snapshots(&self) -> bool {
        self.snapshots.is_used()
    }

    /// The last log index that was applied to this cache, not counting what its store had; 0 before the first.
    pub(crate) fn last_index(&self) -> u64 {
        self.last_index.load(Ordering::Relaxed)
    }

    /// The database under the cache.
    pub fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    /// The digests of all changes applied so far.
    pub fn digests(&self) -> Digests {
        self.digests.lock().clone()
    }

    /// The feature level of the Raft group; `None` until this release has applied an entry.
    pub fn group_level(&self) -> Option<GroupLevel> {
        *self.group_level.read()
    }

    /// Takes the feature level from an entry of `term`, before [`Self::apply`]. Returns the new row if it has changed. A flush
    /// between the two calls is harmless, since a replay of the entry gives the same row.
    pub fn follow_level(&self, term: u64, kind: Type, agreed: &Agreed) -> Option<GroupLevel> {
        let stamped = GroupLevel { level: agreed.level, decision: agreed.decision, term };
        let mut row = self.group_level.write();
        let new = GroupLevel::after(*row, stamped, kind == Type::FinalizeUpgrade);
        let old = row.replace(new).map(|old| GroupLevel { term, ..old });
        (old != Some(new)).then_some(new)
    }

    /// The position of the last flushed transaction.
    ///
    /// # Errors
    /// The store failed, or its transaction info is corrupt.
    pub fn flushed(&self) -> Result<Option<Applied>, DbError> {
        Applied::in_store(&*self.store)
    }

    /// Reads the encoded value of a row from the cache, or else from the store.
    ///
    /// # Errors
    /// The store failed.
    pub fn get(&self, slot: usize, key: &[u8]) -> Result<Option<Bytes>, DbError> {
        self.look_up(slot, key, false)
    }

    /// Like [`Self::get`], but also caches a key or directory row for a read that will follow soon.
    ///
    /// # Errors
    /// The store failed.
    pub fn get_ahead(&self, slot: usize, key: &[u8]) -> Result<Option<Bytes>, DbError> {
        self.look_up(slot, key, true)
    }

    fn look_up(&self, slot: usize, key: &[u8], ahead: bool) -> Result<Option<Bytes>, DbError> {
        let current = {
            let generations = self.generations.read();
            let older = generations.flushing.iter().chain(&generations.flushed);
            for generation in std::iter::once(&generations.current).chain(older) {
                if let Some(row) = generation.tables[slot].read().get(key) {
                    return Ok(row.value.clone());
                }
                if let Some(seen) = generation.seen(slot, key) {
                    return Ok(seen);
                }
            }
            generations.current.clone()
        };
        let found = self.store.get(tables::ALL[slot], key)?;
        if ahead || found.is_none() {
            // The result is cached in the generation that was searched, even if it is no longer
            // current. A row written meanwhile is in that generation or a newer one, and is found
            // first.
            current.note(slot, key, found.as_ref());
        }
        Ok(found)
    }

    /// Visits the rows of a range in key order until `visit` breaks.
    ///
    /// # Errors
    /// The store failed.
    pub fn scan(
        &self,
        slot: usize,
        range: Range<'_>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), DbError> {
        let (current, flushing) = {
            let generations = self.generations.read();
            (generations.current.clone(), generations.flushing.clone())
        };
        let mut newer = Unflushed::new(current, flushing, slot, &range);
        let mut stopped = false;
        self.store.visit(tables::ALL[slot], range, &mut |key, value| {
            // Unflushed rows up to this key come first; one with an equal key replaces the stored
            // row.
            while let Some((unflushed, replacement)) = newer.next_at_most(key) {
                let same = unflushed == key;
                if let Some(value) = replacement
                    && visit(&unflushed, &value).is_break()
                {
                    stopped = true;
                    return ControlFlow::Break(());
                }
                if same {
                    return ControlFlow::Continue(());
                }
            }
            let flow = visit(key, value);
            stopped = flow.is_break();
            flow
        })?;
        while !stopped {
            let Some((key, value)) = newer.next() else { break };
            if let Some(value) = value {
                stopped = visit(&key, &value).is_break();
            }
        }
        Ok(())
    }

    /// Makes the changes of one transaction visible atomically: a reader that has seen one of them
    /// sees all of them from then on.
    pub fn apply(&self, at: Applied, changes: Vec<Change>) {
        let last = self.last_index.swap(at.index, Ordering::Relaxed);
        invariant!(last <= at.index, "the applied index went back from {last} to {}", at.index);
        // Locked until the rows are visible, so that a reader of the catalog finds the rows that go with it.
        let _catalog = self.snapshots.update(&changes);
        let generations = self.generations.read();
        let current = &generations.current;
        {
            let mut digests = self.digests.lock();
            digests.begin(at.index);
            for change in changes.iter().filter(|change| !change.is_local) {
                let replicated =
                    change.value.as_deref().and_then(|row| compared::part(change.slot, row));
                let value = replicated.as_deref().or(change.value.as_deref());
                digests.add(tables::ALL[change.slot], &change.key, value);
            }
        }
        let (mut added, mut grown) = (0_isize, 0_isize);
        let length = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len).cast_signed();
        // The table locks are held until the last change is made. Readers lock one table at a time,
        // so no lock order can deadlock.
        let mut tables: [_; tables::ALL.len()] = std::array::from_fn(|_| None);
        let mut decoded_buckets = Vec::new();
        for Change { slot, key, value, is_new, decoded, .. } in changes {
            let (name, is_put) = (key.clone(), value.is_some());
            if slot == tables::PREFIX.slot {
                self.prefixes.store(true, Ordering::Release);
            }
            if slot == tables::IDENTITY.slot {
                self.disabled_users.update(&key, value.as_deref());
            }
            if slot == tables::META_SLOT && key == tables::GUARDS_KEY {
                let stored = guards::decode(value.as_deref());
                *self.guards.write() = stored.unwrap_or_else(|_| guards::strictest());
            }
            if decoded.as_ref().is_some_and(|bucket| attributes::has_any(&bucket.metadata)) {
                self.inode_settings.store(true, Ordering::Release);
            }
            let rows = tables[slot].get_or_insert_with(|| current.tables[slot].write());
            match rows.entry(key) {
                // The row was created and removed within this generation, so the store needs no
                // tombstone.
                Entry::Occupied(row) if row.get().is_new && value.is_none() => {
                    added -= 1;
                    grown -= name.len().cast_signed() + length(&row.remove().value);
                }
                Entry::Occupied(mut row) => {
                    grown += length(&value) - length(&row.get().value);
                    row.get_mut().value = value;
                }
                Entry::Vacant(row) => {
                    added += 1;
                    grown += name.len().cast_signed() + length(&value);
                    row.insert(Row { value, is_new });
                }
            }
            // The table lock makes readers of this row wait for the new value from here on.
            if is_put {
                self.vacancies.put(slot, &name);
            }
            if is_put && slot == tables::VERSION.slot {
                self.version_floors.put(&name);
            }
            match decoded {
                Some(bucket) => decoded_buckets.push((name, bucket)),
                None if slot == tables::BUCKET.slot => self.buckets.forget(&name),
                None if slot == tables::VOLUME.slot => self.volumes.forget(&name),
                None if slot == tables::DIRECTORY.slot => self.directories.forget(&name),
                None => {}
            }
        }
        // Decoded buckets are visible immediately, so they come last: all other changed rows are
        // now invalidated or locked.
        for (name, bucket) in decoded_buckets {
            self.buckets.replace(&name, bucket);
        }
        drop(tables);
        current.rows.fetch_add(added, Ordering::Relaxed);
        current.bytes.fetch_add(grown, Ordering::Relaxed);
        *current.applied.lock() = Some(at);
    }

    /// The amount of data that waits for a flush or is being flushed.
    pub fn backlog(&self) -> Backlog {
        let generations = self.generations.read();
        let (current, flushing) = (generations.current.backlog(), generations.flushing.as_ref());
        let flushing = flushing.map(|generation| generation.backlog()).unwrap_or_default();
        Backlog { rows: current.rows + flushing.rows, bytes: current.bytes + flushing.bytes }
    }

    /// Whether anything was applied since the last [`Self::begin_flush`].
    pub fn is_dirty(&self) -> bool {
        self.generations.read().current.applied.lock().is_some()
    }

    /// Closes the current generation and returns its rows as a batch; `None` if nothing was
    /// applied. The caller writes the batch and then calls [`Self::finish_flush`], one flush at a
    /// time. An unfinished batch is returned again.
    pub fn begin_flush(&self) -> Option<Flush> {
        let generation = {
            let mut generations = self.generations.write();
            match &generations.flushing {
                Some(unfinished) => unfinished.clone(),
                None => {
                    if generations.current.applied.lock().is_none() {
                        return None;
                    }
                    let closed = std::mem::take(&mut generations.current);
                    // The write lock on the generations keeps apply from changing the digests
                    // meanwhile.
                    closed.digests.get_or_init(|| self.digests.lock().to_text());
                    closed.group_level.get_or_init(|| self.group_level());
                    generations.flushing = Some(closed.clone());
                    closed
                }
            }
        };
        let applied = (*generation.applied.lock())?;
        invariant!(
            generation.has_exact_backlog(),
            "the backlog at {applied:?} differs from its rows"
        );
        let mut batch = Batch::default();
        for (slot, rows) in generation.tables.iter().enumerate() {
            for (key, row) in rows.read().iter() {
                match &row.value {
                    Some(value) => batch.put(tables::ALL[slot], key.clone(), value.clone()),
                    None => batch.delete(tables::ALL[slot], key.clone()),
                }
            }
        }
        if let Some(digests) = generation.digests.get() {
            batch.put(tables::ALL[tables::META_SLOT], tables::DIGESTS_KEY, digests.clone());
        }
        if let Some(Some(level)) = generation.group_level.get() {
            level.put(applied.index, &mut batch);
        }
        self.reservations_tracked.store(tables::RESERVED_BLOCK.def.name, applied.index, &mut batch);
        if self.has_snapshots() {
            let table = tables::SNAPSHOT_BUCKET.def.name;
            self.snapshots_tracked.store(table, applied.index, &mut batch);
        }
        batch.put(tables::TRANSACTION_INFO, tables::TRANSACTION_INFO_KEY, applied.to_row());
        Some(Flush { batch, applied })
    }

    /// Records that the batch from [`Self::begin_flush`] has been written to the store.
    pub fn finish_flush(&self) {
        let mut generations = self.generations.write();
        let written = generations.flushing.take();
        let kept = written.clone().filter(|rows| {
            let Backlog { rows, bytes } = rows.backlog();
            rows <= FLUSHED_ROWS_MAX && bytes <= FLUSHED_BYTES_MAX
        });
        let before = std::mem::replace(&mut generations.flushed, kept);
        drop(generations);
        // Freeing many small allocations is slow, so it happens after the lock is released.
        drop((before, written));
    }
}

/// The unflushed rows of a range in order, newest value per key, copied in chunks.
struct Unflushed {
    newest: Layer,
    older: Option<Layer>,
}

struct Layer {
    generation: Arc<Generation>,
    slot: usize,
    chunk: VecDeque<(Bytes, Option<Bytes>)>,
    from: Bound<Vec<u8>>,
    to: Bound<Vec<u8>>,
    exhausted: bool,
}

impl Unflushed {
    fn new(
        current: Arc<Generation>,
        flushing: Option<Arc<Generation>>,
        slot: usize,
        range: &Range<'_>,
    ) -> Self {
        let layer = |generation| Layer {
            generation,
            slot,
            chunk: VecDeque::new(),
            from: range.from.map(<[u8]>::to_vec),
            to: range.to.map(<[u8]>::to_vec),
            exhausted: false,
        };
        Self { newest: layer(current), older: flushing.map(layer) }
    }

    /// Takes the next row if its key is `limit` or less.
    fn next_at_most(&mut self, limit: &[u8]) -> Option<(Bytes, Option<Bytes>)> {
        let first = self.first_key()?;
        if first.as_ref() > limit {
            return None;
        }
        self.next()
    }

    fn first_key(&mut self) -> Option<Bytes> {
        let newest = self.newest.peek();
        let older = self.older.as_mut().and_then(Layer::peek);
        match (newest, older) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        }
    }

    fn next(&mut self) -> Option<(Bytes, Option<Bytes>)> {
        let newest = self.newest.peek();
        let older = self.older.as_mut().and_then(Layer::peek);
        match (newest, older) {
            (None, None) => None,
            (Some(_), None) => self.newest.chunk.pop_front(),
            (None, Some(_)) => self.older.as_mut()?.chunk.pop_front(),
            (Some(a), Some(b)) => {
                if b < a {
                    return self.older.as_mut()?.chunk.pop_front();
                }
                if a == b {
                    self.older.as_mut()?.chunk.pop_front();
                }
                self.newest.chunk.pop_front()
            }
        }
    }
}

impl Layer {
    fn peek(&mut self) -> Option<Bytes> {
        if self.chunk.is_empty() && !self.exhausted {
            self.refill();
        }
        self.chunk.front().map(|(key, _)| key.clone())
    }

    fn refill(&mut self) {
        if is_empty(&self.from, &self.to) {
            self.exhausted = true;
            return;
        }
        let rows = self.generation.tables[self.slot].read();
        let range = (borrowed(&self.from), borrowed(&self.to));
        self.chunk.extend(
            rows.range::<[u8], _>(range)
                .take(SCAN_CHUNK_ROWS)
                .map(|(key, row)| (key.clone(), row.value.clone())),
        );
        match self.chunk.back() {
            Some((last, _)) if self.chunk.len() == SCAN_CHUNK_ROWS => {
                self.from = Bound::Excluded(last.to_vec());
            }
            _ => self.exhausted = true,
        }
    }
}

fn borrowed(bound: &Bound<Vec<u8>>) -> Bound<&[u8]> {
    match bound {
        Bound::Included(key) => Bound::Included(key),
        Bound::Excluded(key) => Bound::Excluded(key),
        Bound::Unbounded => Bound::Unbounded,
    }
}

/// Whether a range is empty or inverted; `BTreeMap::range` can panic on such a range.
fn is_empty(from: &Bound<Vec<u8>>, to: &Bound<Vec<u8>>) -> bool {
    match (from, to) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Included(a), Bound::Included(b)) => a > b,
        (Bound::Included(a) | Bound::Excluded(a), Bound::Included(b) | Bound::Excluded(b)) => {
            a >= b
        }
    }
}

#[cfg(test)]
mod tests;

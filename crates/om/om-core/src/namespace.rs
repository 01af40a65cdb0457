//! The state as one transaction sees it: rows of the cache, and the edits made so far.
//!
//! This layer finds rows, by their keys or by paths, live or in a snapshot. It does not decide what a request may do to them.

pub mod cache;
pub(crate) mod catalog;
pub(crate) mod derived;
pub(crate) mod gaps;
pub(crate) mod guards;
pub(crate) mod history;
pub(crate) mod inodes;
pub(crate) mod journal;
pub mod layout;
pub(crate) mod snapshot_roots;
pub(crate) mod status;
pub(crate) mod uploads;

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use om_proto::disks::DiskRequest;
use om_proto::{BucketInfo, DirectoryInfo, OzoneAclInfo, Status, VolumeInfo};
use ozone_db::{DbError, Range, prefix_end};
use prost::Message;
use rustc_hash::FxHashMap;

use crate::error::Failure;
use crate::feature_level::FeatureLevel;
use crate::namespace::cache::{Change, Resident, TableCache};
use crate::namespace::history::View;
use crate::namespace::journal::Journal;
use crate::namespace::layout::{Bucket, Layout, Versioning};
use crate::rows::agreed::Agreed;
use crate::rows::tables::{self, Table};

/// Links may lead to links; longer chains count as loops.
const LINK_HOPS_MAX: usize = 64;

/// Above this many edits, a transaction indexes them by row key instead of searching linearly.
/// Purges and batches have thousands.
const EDITS_SEARCHED_MAX: usize = 32;

/// The position of a request in the Raft log.
#[derive(Clone, Copy, Debug)]
pub struct At {
    /// The Raft term of the entry.
    pub term: u64,
    /// The Raft log index of the entry.
    pub index: u64,
}

/// Epoch of object ids made under Ratis (`OmUtils.EPOCH_WHEN_RATIS_ENABLED`).
const EPOCH: u64 = 2;

impl At {
    /// What the object id of the S3 volume is made of, which each member creates outside the log (`OmUtils.getObjectIdFromTxId`).
    pub(crate) const S3_VOLUME: Self = Self { term: 0, index: (1 << 54) - 1 };
    /// Stands in for the position of a request that is still being prepared. No object has one of its ids.
    pub(crate) const UNLOGGED: Self = Self { term: 0, index: 0 };

    /// Id of the `n`th object that this transaction creates.
    pub fn object_id(self, n: u64) -> u64 {
        (EPOCH << 62) | (self.index << 8) | n
    }

    /// The log index at which an object was created; `None` if its id does not encode one.
    pub fn index_of(object_id: u64) -> Option<u64> {
        (object_id >> 62 == EPOCH).then_some((object_id & !(EPOCH << 62)) >> 8)
    }
}

/// Decides whether a request may follow a chain of links.
pub(crate) trait LinkRule: Sync {
    /// `links` begins with the one that the request names, and leads to the bucket `source`.
    fn check(
        &self,
        ns: &Namespace<'_>,
        links: &[Arc<BucketInfo>],
        source: &BucketInfo,
    ) -> Result<(), Failure>;
}

/// One transaction's view of the namespace: the table cache plus its own edits.
pub struct Namespace<'a> {
    cache: &'a TableCache,
    /// The leader's settings that affect which rows apply writes.
    pub agreed: &'a Agreed,
    edits: Vec<Change>,
    /// Position of the last edit of each row, by table; empty while there are few edits.
    last_edits: Vec<FxHashMap<Bytes, usize>>,
    /// Whether reads are prefetches, whose results are cached for apply.
    ahead: bool,
    /// If set, the key tables are read from this snapshot.
    view: Option<View>,
    /// Without one, every link is followed.
    link_rule: Option<&'a dyn LinkRule>,
    /// Set only during apply.
    pub(crate) journal: Option<Journal>,
    /// Set by the end of a lease, and by a batch in the session of a restore, whose quotas the leader has checked.
    pub(crate) is_quota_waived: bool,
    /// Set while a request from a client of block volumes is applied.
    pub(crate) disk_request: Option<DiskRequest>,
    /// The bucket id, name and row of the file whose mode has allowed a lookup, which so need not find it again.
    pub(crate) readable_file: std::cell::OnceCell<(u64, String, Bytes)>,
}

impl<'a> Namespace<'a> {
    /// A view without edits.
    pub fn new(cache: &'a TableCache, agreed: &'a Agreed) -> Self {
        let (edits, last_edits) = (Vec::new(), Vec::new());
        Self {
            cache,
            agreed,
            edits,
            last_edits,
            ahead: false,
            view: None,
            link_rule: None,
            journal: None,
            is_quota_waived: false,
            disk_request: None,
            readable_file: Default::default(),
        }
    }

    /// A view without edits that reads keys and directories from a snapshot. Volumes, buckets and
    /// permissions are the current ones.
    #[must_use]
    pub fn with_view(&self, view: View) -> Self {
        Self { view: Some(view), ..self.without_edits() }
    }

    /// A view without edits that follows only the links that `rule` admits.
    pub(crate) fn with_link_rule<'b>(&'b self, rule: &'b dyn LinkRule) -> Namespace<'b> {
        Namespace { link_rule: Some(rule), ahead: self.ahead, ..self.without_edits() }
    }

    fn without_edits(&self) -> Self {
        let (view, link_rule) = (self.view.clone(), self.link_rule);
        Self { view, link_rule, ..Self::new(self.cache, self.agreed) }
    }

    /// The snapshot that keys and directories are read from, if any.
    pub(crate) fn view(&self) -> Option<&View> {
        self.view.as_ref()
    }

    /// The snapshot view to read this table from; `None` for the live table.
    fn view_of(&self, slot: usize) -> Option<&View> {
        self.view.as_ref().filter(|_| View::covers(slot))
    }

    /// A prefetching view, which caches the rows that apply will read, so that apply need not wait
    /// for the disk. It has no edits.
    pub(crate) fn ahead(&self) -> Self {
        Self { ahead: true, ..self.without_edits() }
    }

    /// Whether all members apply [`FeatureLevel::OBJECT_MODEL`].
    pub fn has_object_model(&self) -> bool {
        self.has_level(FeatureLevel::OBJECT_MODEL)
    }

    /// Whether all members apply the rules of this level.
    pub fn has_level(&self, level: FeatureLevel) -> bool {
        self.agreed.level >= level
    }

    /// The rows before this transaction.
    pub(crate) fn cache(&self) -> &'a TableCache {
        self.cache
    }

    /// The edits so far, in order.
    pub(crate) fn edits(&self) -> &[Change] {
        &self.edits
    }

    /// Takes back the edits of some tables, and returns them.
    pub(crate) fn take_edits(&mut self, slots: &[usize]) -> Vec<Change> {
        self.last_edits.clear();
        self.edits.extract_if(.., |edit| slots.contains(&edit.slot)).collect()
    }

    /// The edits, for [`TableCache::apply`].
    pub fn into_edits(self) -> Vec<Change> {
        self.edits
    }

    /// Reads and decodes a row, including this transaction's edits.
    ///
    /// # Errors
    /// The store failed.
    pub fn get<V: Message + Default>(
        &self,
        table: &Table<V>,
        key: &[u8],
    ) -> Result<Option<V>, DbError> {
        match self.get_bytes(table.slot, key)? {
            Some(value) => table.decode(key, value).map(Some),
            None => Ok(None),
        }
    }

    /// Reads the encoded value of a row, including this transaction's edits.
    ///
    /// # Errors
    /// The store failed.
    pub fn get_bytes(&self, slot: usize, key: &[u8]) -> Result<Option<Bytes>, DbError> {
        if let Some(view) = self.view_of(slot) {
            return view.get(self.cache, slot, key);
        }
        match self.edit_of(slot, key) {
            Some(edit) => Ok(edit.value.clone()),
            None if self.ahead => self.cache.get_ahead(slot, key),
            None => {
                let Some(journal) = &self.journal else { return self.cache.get(slot, key) };
                if let Some(known) = journal.recall(slot, key) {
                    return Ok(known);
                }
                let found = self.cache.get(slot, key)?;
                journal.note_read(slot, key, found.as_ref());
                Ok(found)
            }
        }
    }

    /// The last edit of a row.
    fn edit_of(&self, slot: usize, key: &[u8]) -> Option<&Change> {
        match self.last_edits.get(slot) {
            Some(last) => last.get(key).map(|position| &self.edits[*position]),
            None => self.edits.iter().rev().find(|edit| edit.slot == slot && edit.key == key),
        }
    }

    fn edit(&mut self, mut change: Change) {
        if let Some(journal) = &self.journal {
            change.replaced = match self.edit_of(change.slot, &change.key) {
                Some(earlier) => Some(earlier.value.clone()),
                None if change.is_new => Some(None),
                None => journal.recall(change.slot, &change.key),
            };
        }
        self.edits.push(change);
        let position = self.edits.len() - 1;
        let unknown = if !self.last_edits.is_empty() {
            position
        } else if self.edits.len() > EDITS_SEARCHED_MAX {
            self.last_edits.resize_with(tables::ALL.len(), FxHashMap::default);
            0
        } else {
            return;
        };
        for (position, edit) in self.edits.iter().enumerate().skip(unknown) {
            self.last_edits[edit.slot].insert(edit.key.clone(), position);
        }
    }

    /// Whether a row exists.
    ///
    /// # Errors
    /// The store failed.
    pub fn has<V>(&self, table: &Table<V>, key: &[u8]) -> Result<bool, DbError> {
        self.get_bytes(table.slot, key).map(|row| row.is_some())
    }

    /// Inserts or replaces a row.
    pub fn put<V: Message + Default>(
        &mut self,
        table: &Table<V>,
        key: impl Into<Bytes>,
        value: &V,
    ) {
        let value = Some(Bytes::from(value.encode_to_vec()));
        self.edit(Change::new(table.slot, key, value));
    }

    /// Inserts a row that is known not to exist. If it is removed before it is flushed, the store
    /// gets neither the row nor a tombstone.
    pub fn put_new<V: Message + Default>(
        &mut self,
        table: &Table<V>,
        key: impl Into<Bytes>,
        value: &V,
    ) {
        let value = Some(Bytes::from(value.encode_to_vec()));
        self.edit(Change { is_new: true, ..Change::new(table.slot, key, value) });
    }

    /// Removes a row.
    pub fn remove<V>(&mut self, table: &Table<V>, key: impl Into<Bytes>) {
        self.edit(Change::new(table.slot, key, None));
    }

    /// Inserts, replaces or (`None`) removes a row whose value is raw bytes rather than a protobuf
    /// message.
    pub fn put_bytes(&mut self, slot: usize, key: impl Into<Bytes>, value: Option<Bytes>) {
        self.edit(Change::new(slot, key, value));
    }

    /// Repairs a row that other members may not have. The digests leave the change out.
    pub(crate) fn put_local(&mut self, slot: usize, key: impl Into<Bytes>, value: Option<Bytes>) {
        self.edit(Change { is_local: true, ..Change::new(slot, key, value) });
    }

    /// Visits the rows with `prefix` in key order, from `start` on (inclusive) if that is after the
    /// prefix. Edits of this transaction are not seen.
    ///
    /// # Errors
    /// The store failed.
    pub fn scan_prefix(
        &self,
        slot: usize,
        prefix: &[u8],
        start: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), DbError> {
        let from = start.filter(|start| *start > prefix).unwrap_or(prefix);
        let end = prefix_end(prefix);
        if let Some(view) = self.view_of(slot) {
            return view.scan(self.cache, slot, (from, end.as_deref()), visit);
        }
        let mut range = Range::from(from);
        if let Some(end) = &end {
            range.to = std::ops::Bound::Excluded(end);
        }
        self.cache.scan(slot, range, visit)
    }

    /// Where scans of the version table may begin.
    pub(crate) fn version_floors(&self) -> &crate::namespace::cache::VersionFloors {
        &self.cache.version_floors
    }

    /// Whether any row's key begins with `prefix`.
    ///
    /// # Errors
    /// The store failed.
    pub fn has_prefix(&self, slot: usize, prefix: &[u8]) -> Result<bool, DbError> {
        if self.view.is_none() && self.cache.vacancies.take(slot, prefix) {
            return Ok(false);
        }
        let mut found = false;
        self.scan_prefix(slot, prefix, None, &mut |_, _| {
            found = true;
            ControlFlow::Break(())
        })?;
        Ok(found)
    }

    /// Whether a row's key begins with `prefix` and is longer. Edits of this transaction are seen.
    pub(crate) fn has_row_below(&self, slot: usize, prefix: &[u8]) -> Result<bool, DbError> {
        let is_removed = |row: &[u8]| self.edit_of(slot, row).is_some_and(|it| it.value.is_none());
        let first_from = |start: Option<&[u8]>| {
            let mut first = None;
            self.scan_prefix(slot, prefix, start, &mut |row, _| {
                if row == prefix || is_removed(row) {
                    return ControlFlow::Continue(());
                }
                first = Some(row.to_vec());
                ControlFlow::Break(())
            })?;
            Ok::<_, DbError>(first)
        };
        let mut found = None;
        if let Some(known) = self.cache.known_rows.take(slot, prefix) {
            found = first_from(Some(&known))?;
        }
        if found.is_none() {
            found = first_from(None)?;
        }
        if let Some(row) = found {
            self.cache.known_rows.keep(slot, prefix, row);
            return Ok(true);
        }
        let mut edited = self.edits.iter().filter(|edit| edit.slot == slot).map(|edit| &edit.key);
        Ok(edited
            .any(|row| row.len() > prefix.len() && row.starts_with(prefix) && !is_removed(row)))
    }

    /// All rows with this prefix, with their keys. Only for small tables.
    pub(crate) fn rows_with_prefix<V: Message + Default>(
        &self,
        table: &Table<V>,
        prefix: &str,
    ) -> Result<Vec<(String, V)>, DbError> {
        let mut rows = Vec::new();
        self.scan_prefix(table.slot, prefix.as_bytes(), None, &mut |key, value| {
            let value = table.decode(key, Bytes::copy_from_slice(value));
            rows.push(value.map(|value| (String::from_utf8_lossy(key).into_owned(), value)));
            ControlFlow::Continue(())
        })?;
        rows.into_iter().collect()
    }

    /// Checks during prepare whether a prefix has rows, so that the same check in apply need not
    /// step over tombstones.
    ///
    /// # Errors
    /// The store failed.
    pub fn foresee_prefix(&self, slot: usize, prefix: &[u8]) -> Result<(), DbError> {
        let vacancies = &self.cache.vacancies;
        let look = vacancies.begin(slot, prefix);
        let found = self.has_prefix(slot, prefix);
        vacancies.end(&look, matches!(found, Ok(false)));
        found.map(drop)
    }

    /// The ACLs of the longest prefix of `row` that has some; `row` is `/<volume>/<bucket>/<key>`.
    ///
    /// # Errors
    /// The store failed.
    pub fn prefix_acls(&self, row: &[u8]) -> Result<Option<Vec<OzoneAclInfo>>, DbError> {
        if !self.cache.has_prefixes() {
            return Ok(None);
        }
        let mut end = row.len();
        while let Some(slash) = row[..end].iter().rposition(|byte| *byte == b'/') {
            if let Some(prefix) = self.get(&tables::PREFIX, &row[..=slash])? {
                return Ok(Some(prefix.acls));
            }
            end = slash;
        }
        Ok(None)
    }

    /// Whether there may be Ozone snapshots.
    pub fn has_snapshots(&self) -> bool {
        self.cache.has_snapshots()
    }

    /// Whether a table holds at least `count` rows. They are counted only if the store's estimate says so: that grows with every
    /// overwrite of a row.
    ///
    /// # Errors
    /// The store failed.
    pub fn has_rows<V>(&self, table: &Table<V>, count: u64) -> Result<bool, DbError> {
        let mut found = 0;
        if self.cache.store().estimated_rows(table.def.name)? >= count {
            self.cache.scan(table.slot, Range::ALL, &mut |_, _| {
                found += 1;
                if found < count { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
        }
        Ok(found >= count)
    }

    /// Looks up a volume by name.
    ///
    /// # Errors
    /// VOLUME_NOT_FOUND.
    pub fn volume(&self, volume: &str) -> Result<Arc<VolumeInfo>, Failure> {
        let key = tables::volume_key(volume);
        self.resident(&tables::VOLUME, &self.cache.volumes, &key)?.ok_or_else(|| {
            Failure::new(Status::VolumeNotFound, format!("Volume {volume} is not found"))
        })
    }

    /// Looks up a bucket's row without following links.
    ///
    /// # Errors
    /// VOLUME_NOT_FOUND or BUCKET_NOT_FOUND, with the messages that prepare and reads use.
    pub fn bucket_row(&self, volume: &str, bucket: &str) -> Result<Arc<BucketInfo>, Failure> {
        if let Some(info) = self.resident_bucket(volume, bucket)? {
            return Ok(info);
        }
        if self.has(&tables::VOLUME, &tables::volume_key(volume))? {
            let message = format!("Bucket not found: {volume}/{bucket}");
            return Err(Failure::new(Status::BucketNotFound, message));
        }
        Err(Failure::new(Status::VolumeNotFound, format!("Volume not found: {volume}")))
    }

    /// Looks up a bucket and follows its links. Used by prepare and by reads.
    ///
    /// # Errors
    /// VOLUME_NOT_FOUND, BUCKET_NOT_FOUND, DETECTED_LOOP_IN_BUCKET_LINKS; PERMISSION_DENIED for a redirected link.
    pub fn resolve(&self, volume: &str, bucket: &str) -> Result<Bucket, Failure> {
        let mut info = self.bucket_row(volume, bucket)?;
        if info.source_bucket.is_none() {
            return self.with_ids(info);
        }
        let mut links: Vec<Arc<BucketInfo>> = Vec::new();
        while let (Some(volume), Some(bucket)) = (&info.source_volume, &info.source_bucket) {
            let is_next =
                |it: &Arc<BucketInfo>| (&it.volume_name, &it.bucket_name) == (volume, bucket);
            if is_next(&info) || links.iter().any(is_next) || links.len() >= LINK_HOPS_MAX {
                return Err(Failure::new(
                    Status::DetectedLoopInBucketLinks,
                    "Detected loop in bucket links",
                ));
            }
            let next = self.bucket_row(volume, bucket)?;
            links.push(std::mem::replace(&mut info, next));
        }
        if let Some(rule) = self.link_rule {
            rule.check(self, &links, &info)?;
        }
        self.with_ids(info)
    }

    /// Looks up a bucket without following links. Used by apply, since prepare has resolved them.
    ///
    /// # Errors
    /// VOLUME_NOT_FOUND or BUCKET_NOT_FOUND, with the messages that apply uses.
    pub fn bucket(&self, volume: &str, bucket: &str) -> Result<Bucket, Failure> {
        match self.resident_bucket(volume, bucket)? {
            Some(info) => self.with_ids(info),
            None if self.has(&tables::VOLUME, &tables::volume_key(volume))? => {
                Err(Failure::new(Status::BucketNotFound, "Bucket not found"))
            }
            None => Err(Failure::new(Status::VolumeNotFound, "Volume not found")),
        }
    }

    fn resident_bucket(
        &self,
        volume: &str,
        bucket: &str,
    ) -> Result<Option<Arc<BucketInfo>>, DbError> {
        let key = tables::bucket_key(volume, bucket);
        self.resident(&tables::BUCKET, &self.cache.buckets, &key)
    }

    /// Reads a row through the cache of decoded rows, unless it is edited or read from a snapshot.
    fn resident<V: Message + Default>(
        &self,
        table: &Table<V>,
        rows: &Resident<V>,
        key: &[u8],
    ) -> Result<Option<Arc<V>>, DbError> {
        if self.view_of(table.slot).is_some() || self.edit_of(table.slot, key).is_some() {
            return Ok(self.get(table, key)?.map(Arc::new));
        }
        if let Some(row) = rows.get(key) {
            return Ok(Some(row));
        }
        let version = rows.version();
        let row = self.get(table, key)?.map(Arc::new);
        if let Some(row) = &row {
            rows.keep(version, key, row.clone());
        }
        Ok(row)
    }

    /// Looks up an FSO directory by its row key.
    ///
    /// # Errors
    /// The store failed.
    pub(crate) fn directory(&self, key: &[u8]) -> Result<Option<Arc<DirectoryInfo>>, DbError> {
        let found = self.resident(&tables::DIRECTORY, &self.cache.directories, key)?;
        if let (Some(journal), Some(found)) = (&self.journal, &found) {
            journal.note_directory(found.object_id, key);
        }
        Ok(found)
    }

    /// Object id of a volume.
    fn volume_id(&self, volume: &str) -> Result<u64, Failure> {
        Ok(self.volume(volume)?.object_id.unwrap_or(0))
    }

    fn with_ids(&self, info: Arc<BucketInfo>) -> Result<Bucket, Failure> {
        let layout = Layout::of(&info, self.agreed);
        // Only FSO rows contain the volume id, so other layouts skip the volume lookup.
        let volume_id = match layout {
            Layout::FileSystem => self.volume_id(&info.volume_name)?,
            Layout::ObjectStore | Layout::Legacy { .. } => 0,
        };
        let versioning = match layout {
            Layout::ObjectStore | Layout::Legacy { .. } if self.agreed.versions => {
                Versioning::of(&info)
            }
            _ => Versioning::Off,
        };
        let bucket = Bucket { layout, versioning, volume_id, info };
        if let Some(journal) = &self.journal {
            journal.note_bucket(&bucket);
        }
        Ok(bucket)
    }

    /// Writes a bucket's row back.
    pub fn put_bucket(&mut self, info: &BucketInfo) {
        let key = tables::bucket_key(&info.volume_name, &info.bucket_name);
        self.put(&tables::BUCKET, key, info);
    }

    /// Like [`Self::put_bucket`], but also caches the decoded row. For frequent requests, so that
    /// the next one need not decode it.
    pub fn keep_bucket(&mut self, info: &Arc<BucketInfo>) {
        let key = tables::bucket_key(&info.volume_name, &info.bucket_name);
        let value = Some(Bytes::from(info.encode_to_vec()));
        let decoded = Some(info.clone());
        self.edit(Change { decoded, ..Change::new(tables::BUCKET.slot, key, value) });
    }

    /// Writes a volume's row back.
    pub fn put_volume(&mut self, info: &VolumeInfo) {
        self.put(&tables::VOLUME, tables::volume_key(&info.volume), info);
    }
}

/// Decodes and visits the rows with `prefix`, starting after the row `after` unless that is empty.
pub(crate) fn each_row<V: prost::Message + Default>(
    ns: &Namespace<'_>,
    table: &Table<V>,
    prefix: &[u8],
    after: &[u8],
    mut visit: impl FnMut(String, V) -> ControlFlow<()>,
) -> Result<(), DbError> {
    let mut broken = None;
    let from = [after, &[0]].concat();
    let from = (!after.is_empty()).then_some(from.as_slice());
    ns.scan_prefix(table.slot, prefix, from, &mut |key, value| match table
        .decode(key, bytes::Bytes::copy_from_slice(value))
    {
        Ok(value) => visit(String::from_utf8_lossy(key).into_owned(), value),
        Err(error) => {
            broken = Some(error);
            ControlFlow::Break(())
        }
    })?;
    broken.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use ozone_db::MemoryStore;

    use super::*;

    #[test]
    fn a_transaction_sees_its_last_edit_of_a_row_however_many_there_are() {
        let cache = TableCache::new(Arc::new(MemoryStore::default()));
        let agreed = Agreed::default();
        let mut ns = Namespace::new(&cache, &agreed);
        let row = |n: usize| tables::volume_key(&n.to_string());
        let volume = |volume: &str| VolumeInfo { volume: volume.into(), ..VolumeInfo::default() };
        for n in 0..3 * EDITS_SEARCHED_MAX {
            ns.put(&tables::VOLUME, row(n), &volume("first"));
            // Another table's row of this key is another row.
            ns.remove(&tables::BUCKET, row(n));
            assert_eq!(ns.get(&tables::VOLUME, &row(n)).unwrap().unwrap().volume, "first");
            ns.put(&tables::VOLUME, row(n / 2), &volume("again"));
            assert_eq!(ns.get(&tables::VOLUME, &row(n / 2)).unwrap().unwrap().volume, "again");
            ns.remove(&tables::VOLUME, row(n / 3));
            assert_eq!(ns.get(&tables::VOLUME, &row(n / 3)).unwrap(), None);
            assert_eq!(ns.get(&tables::BUCKET, &row(n)).unwrap(), None);
        }
        let last = 3 * EDITS_SEARCHED_MAX - 1;
        assert_eq!(ns.get(&tables::VOLUME, &row(last)).unwrap().unwrap().volume, "first");
    }
}

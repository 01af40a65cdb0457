//! Turns the old and new values of source rows into edits of the derived tables. Every committed key passes through here.
//!
//! Files are summed per directory first, so a batch reads and writes each directory above them once. A directory of a tree
//! takes its sums along when it is detached from its parent or attached to one. That is all a rename or a recursive delete
//! does, and the later purge of a deleted tree changes only that tree.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;

use bytes::Bytes;
use om_proto::DirectoryInfo;
use om_proto::inode::property::PREFIX;
use ozone_db::{Batch, DbError, Range, Store};
use prost::Message;

use super::rows::{self, MINUS, Node, PLUS, Sums, add};
use super::stamp::Stamp;
use super::{CONTAINER_TABLE, SOURCES, TABLES, USAGE_TABLE};
use crate::namespace::cache::Applied;
use crate::rows::summary::KeySummary;
use crate::rows::{attributes, tables};

/// A row of `directoryTable`.
struct Link {
    bucket: u64,
    parent: u64,
    name: Vec<u8>,
    directory: u64,
}

/// The derived edits of one batch.
pub(crate) struct Derivation<'a> {
    pub(super) stamp: Stamp,
    nodes: Nodes<'a>,
    batch: Batch,
    /// What changes directly in each directory, by bucket id and directory id.
    in_directories: BTreeMap<(u64, u64), Node>,
    /// The changes directly under each prefix of a flat bucket, by `/volume/bucket/prefix/`.
    in_prefixes: BTreeMap<Vec<u8>, Node>,
    detached: Vec<Link>,
    attached: Vec<Link>,
    /// The new row of each file that can be located by its id, if it still has one.
    located: BTreeMap<u64, Option<Vec<u8>>>,
}

impl<'a> Derivation<'a> {
    /// Starts the derived edits of a batch. If the stamp is missing or stale, the batch first
    /// empties the derived tables.
    pub fn begin(store: &'a dyn Store) -> Result<Self, DbError> {
        let (stamp, mut batch) = (Stamp::read(store)?, Batch::default());
        let nodes = Nodes { store: stamp.is_some().then_some(store), changed: HashMap::new() };
        if stamp.is_none() {
            for table in TABLES {
                store.visit(table, Range::ALL, &mut |first, _| {
                    batch.delete_range(table, first.to_vec(), vec![u8::MAX; 9]);
                    ControlFlow::Break(())
                })?;
            }
        }
        Ok(Self {
            stamp: stamp.map_or_else(|| Stamp::initial(store), Ok)?,
            nodes,
            batch,
            in_directories: BTreeMap::new(),
            in_prefixes: BTreeMap::new(),
            detached: Vec::new(),
            attached: Vec::new(),
            located: BTreeMap::new(),
        })
    }

    /// Whether the derived tables already include a source row. The rebuild reads the other rows
    /// later.
    pub fn covers(&self, source: usize, key: &[u8]) -> bool {
        self.stamp.cursor.as_ref().is_none_or(|it| (source, key) <= (it.source, &it.after[..]))
    }

    /// Records the last log entry of the batch in the stamp.
    pub fn advance(&mut self, applied: Applied) {
        self.stamp.applied = applied;
    }

    pub fn change(&mut self, slot: usize, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        let Some(source) = SOURCES.iter().position(|source| *source == slot) else { return };
        add(&mut self.stamp.rows[source], old.is_some().into(), MINUS);
        add(&mut self.stamp.rows[source], new.is_some().into(), PLUS);
        if slot == tables::DIRECTORY.slot {
            self.change_directory(key, old, new);
        } else if slot != tables::VOLUME.slot && slot != tables::BUCKET.slot {
            let [had_id, has_id] = [old, new].map(|value| {
                slot == tables::FILE.slot
                    && value.is_some_and(|bytes| attributes::may_have(bytes, PREFIX))
            });
            let (old, new) = (old.map(KeySummary::or_empty), new.map(KeySummary::or_empty));
            self.locate(key, [old.as_ref().filter(|_| had_id), new.as_ref().filter(|_| has_id)]);
            self.index(slot, key, old.as_ref(), new.as_ref());
            for (file, factor) in [(old, MINUS), (new, PLUS)] {
                match file {
                    Some(file) if slot == tables::KEY.slot => self.count_key(key, &file, factor),
                    Some(file) if slot == tables::FILE.slot => self.count_file(key, &file, factor),
                    _ => {}
                }
            }
        }
    }

    fn locate(&mut self, key: &[u8], files: [Option<&KeySummary>; 2]) {
        let [old, new] = files.map(|file| Some(file?.object_id));
        if let Some(id) = old.filter(|_| old != new) {
            self.located.entry(id).or_default();
        }
        self.located.extend(new.filter(|_| old != new).map(|id| (id, Some(key.to_vec()))));
    }

    fn change_directory(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        let id = |value: Option<&[u8]>| Some(DirectoryInfo::decode(value?).ok()?.object_id);
        let (old, new) = (id(old), id(new));
        if let Some((bucket, parent, name)) = rows::split_path_key(key).filter(|_| old != new) {
            let link = |directory| Link { bucket, parent, name: name.to_vec(), directory };
            self.detached.extend(old.map(link));
            self.attached.extend(new.map(link));
        }
    }

    fn index(
        &mut self,
        slot: usize,
        key: &[u8],
        old: Option<&KeySummary>,
        new: Option<&KeySummary>,
    ) {
        let [old, new] = [old, new].map(|it| it.map(KeySummary::containers).unwrap_or_default());
        for container in old.iter().filter(|id| new.binary_search(id).is_err()) {
            self.batch.delete(CONTAINER_TABLE, rows::container_key(*container, slot, key));
        }
        for container in new.iter().filter(|id| old.binary_search(id).is_err()) {
            let row = rows::container_key(*container, slot, key);
            self.batch.put(CONTAINER_TABLE, row, Bytes::new());
        }
    }

    fn count_file(&mut self, key: &[u8], file: &KeySummary, factor: u64) {
        let Some((bucket, parent, _)) = rows::split_path_key(key) else { return };
        let change = self.in_directories.entry((bucket, parent)).or_default();
        change.sums.add_file(file, factor);
        add(&mut change.direct_bytes, file.size, factor);
    }

    fn count_key(&mut self, key: &[u8], file: &KeySummary, factor: u64) {
        let Some(end) = rows::prefix_ends(key).last() else { return };
        let (prefix, rest) = key.split_at(end);
        let change = self.in_prefixes.entry(prefix.to_vec()).or_default();
        if key.ends_with(b"/") && file.size == 0 {
            add(&mut change.sums.markers, 1, factor);
        } else {
            change.sums.add_file(file, factor);
        }
        if rest.contains(&b'/') {
            add(&mut change.sums.deep_keys, 1, factor);
        } else {
            add(&mut change.direct_bytes, file.size, factor);
        }
    }

    pub fn finish(mut self) -> Result<Batch, DbError> {
        let nodes = &mut self.nodes;
        // All detachments come first; otherwise two renames could temporarily form a cycle.
        for link in self.detached {
            nodes.detach(&link)?;
        }
        for link in self.attached {
            nodes.attach(link)?;
        }
        for ((bucket, directory), change) in self.in_directories {
            let node = nodes.get(rows::tree_key(bucket, directory))?;
            add(&mut node.direct_bytes, change.direct_bytes, PLUS);
            nodes.add_upwards(bucket, directory, &change.sums, PLUS)?;
        }
        for (prefix, change) in self.in_prefixes {
            nodes.add_to_prefixes(&prefix, change)?;
        }
        for (key, node) in self.nodes.changed {
            if node == Node::default() {
                self.batch.delete(USAGE_TABLE, key);
            } else {
                self.batch.put(USAGE_TABLE, key, node.encode_to_vec());
            }
        }
        for (id, row) in self.located {
            match row {
                Some(row) => self.batch.put(USAGE_TABLE, rows::file_key(id), row),
                None => self.batch.delete(USAGE_TABLE, rows::file_key(id)),
            }
        }
        self.stamp.put(&mut self.batch);
        Ok(self.batch)
    }
}

/// Rows of `usageTable` while a batch changes them.
struct Nodes<'a> {
    /// `None` if the batch empties the table.
    store: Option<&'a dyn Store>,
    changed: HashMap<Vec<u8>, Node>,
}

impl Nodes<'_> {
    fn get(&mut self, key: Vec<u8>) -> Result<&mut Node, DbError> {
        Ok(match self.changed.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let stored = self.store.map(|store| Node::read(store, entry.key())).transpose()?;
                entry.insert(stored.unwrap_or_default())
            }
        })
    }

    fn add_upwards(
        &mut self,
        bucket: u64,
        from: u64,
        sums: &Sums,
        factor: u64,
    ) -> Result<(), DbError> {
        let mut next = Some(from);
        while let Some(directory) = next {
            let node = self.get(rows::tree_key(bucket, directory))?;
            node.sums.add(sums, factor);
            next = node.parent;
        }
        Ok(())
    }

    fn detach(&mut self, link: &Link) -> Result<(), DbError> {
        let node = self.get(rows::tree_key(link.bucket, link.directory))?;
        if node.parent != Some(link.parent) || node.name != link.name {
            return Ok(());
        }
        (node.parent, node.name) = (None, Vec::new());
        let sums = Sums { directories: node.sums.directories + 1, ..node.sums.clone() };
        self.add_upwards(link.bucket, link.parent, &sums, MINUS)
    }

    /// Attaches a directory to its parent and adds its sums upwards. A cycle or a second parent,
    /// which only a corrupt database has, is ignored.
    fn attach(&mut self, link: Link) -> Result<(), DbError> {
        let mut next = Some(link.parent);
        while let Some(above) = next {
            if above == link.directory {
                return Ok(());
            }
            next = self.get(rows::tree_key(link.bucket, above))?.parent;
        }
        let node = self.get(rows::tree_key(link.bucket, link.directory))?;
        if node.parent.is_some() {
            return Ok(());
        }
        (node.parent, node.name) = (Some(link.parent), link.name);
        let sums = Sums { directories: node.sums.directories + 1, ..node.sums.clone() };
        self.add_upwards(link.bucket, link.parent, &sums, PLUS)
    }

    fn add_to_prefixes(&mut self, prefix: &[u8], mut change: Node) -> Result<(), DbError> {
        let ends: Vec<usize> = rows::prefix_ends(prefix).collect();
        for (depth, end) in ends.into_iter().enumerate().rev() {
            let node = self.get(rows::prefix_key(depth, &prefix[..end]))?;
            let existed = node.sums.has_keys();
            node.sums.add(&change.sums, PLUS);
            add(&mut node.direct_bytes, std::mem::take(&mut change.direct_bytes), PLUS);
            add(&mut change.sums.directories, existed.into(), MINUS);
            add(&mut change.sums.directories, node.sums.has_keys().into(), PLUS);
        }
        Ok(())
    }
}

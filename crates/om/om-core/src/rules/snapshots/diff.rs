//! The differences between two snapshots, at a cost that follows the changes between them.
//!
//! An object is identified by its object id. A deleted or modified object, and the source of a rename, have their path in the first
//! snapshot; a created one and the target of a rename have that in the second. A deleted directory stands for all that is in it.

mod conversions;
mod directories;
mod order;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use om_proto::diff_report_entry_proto::DiffTypeProto as Kind;
use om_proto::inode::property::GROWTH;
use om_proto::{DiffReportEntryProto, KeyInfo, Status, object};
use ozone_db::DbError;

pub(crate) use conversions::{follow_conversion, note_conversion};
pub(crate) use directories::by_directory;
pub use order::replayable;

use super::{OpenCheckpoint, Snapshot, View};
use crate::error::Failure;
use crate::namespace::history::{self, RowKey};
use crate::namespace::layout::{Bucket, Versioning};
use crate::namespace::{Namespace, each_row};
use crate::rows::{key, replication, tables};
use crate::rules::snapshots::paths::{Candidates, Directories};

/// One entry of a snapshot diff report.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Whether the object was created, deleted, renamed or modified.
    pub kind: Kind,
    /// The object's path, relative to the bucket.
    pub path: String,
    /// The new path, for a rename.
    pub target: Option<String>,
}

impl Entry {
    /// Converts the entry to its protobuf message.
    pub fn to_proto(&self) -> DiffReportEntryProto {
        let (source_path, target_path) = (Some(self.path.clone()), self.target.clone());
        DiffReportEntryProto { diff_type: Some(self.kind.into()), source_path, target_path }
    }

    /// The position of the entry's kind in Java Ozone's report order, from 1.
    pub fn rank(&self) -> u8 {
        match self.kind {
            Kind::Delete => 1,
            Kind::Rename => 2,
            Kind::Create => 3,
            Kind::Modify => 4,
        }
    }
}

/// Two snapshots of a bucket, in either order.
#[derive(Clone, Debug)]
pub struct Pair {
    /// The bucket of both snapshots.
    pub bucket: Bucket,
    /// The snapshot that the diff starts from.
    pub from: Snapshot,
    /// The snapshot that the diff leads to.
    pub to: Snapshot,
}

/// The conditions on which a snapshot diff fails early.
#[derive(Clone, Copy)]
pub struct Limits<'a> {
    /// The most changed keys and directories that a diff may have.
    pub changes_max: usize,
    /// Polled during the comparison; returns true to cancel it.
    pub is_cancelled: &'a dyn Fn() -> bool,
}

impl Limits<'_> {
    fn check(&self, changes: usize) -> Result<ControlFlow<()>, Failure> {
        if (self.is_cancelled)() {
            return Err(Failure::new(Status::InternalError, "The snapshot diff job was cancelled"));
        }
        if changes > self.changes_max {
            let message = format!(
                "Expected diff contains more than max allowed key changes for a snapshot diff job: {} \
                 (ozone.om.snapshot.diff.max.allowed.keys.changed.per.job)",
                self.changes_max
            );
            return Err(Failure::new(Status::InternalError, message));
        }
        Ok(ControlFlow::Continue(()))
    }
}

impl Pair {
    /// Computes the diff in Java Ozone's order: deletions, renames, creations and modifications,
    /// each by object id. Does blocking disk I/O.
    ///
    /// # Errors
    /// A limit was reached, a snapshot was deleted meanwhile, or the store failed.
    pub fn compare(
        &self,
        ns: &Namespace<'_>,
        open: OpenCheckpoint<'_>,
        limits: Limits<'_>,
    ) -> Result<Vec<Entry>, Failure> {
        let views = [self.from.view(open)?, self.to.view(open)?];
        let comparison = Comparison::new(ns, &self.bucket, views, limits)?;
        let entries = comparison.entries(limits)?;
        self.from.check_still_active(ns)?;
        self.to.check_still_active(ns)?;
        Ok(entries)
    }
}

/// A key or directory in one of the snapshots.
struct Object {
    id: u64,
    row: RowKey,
    path: String,
}

/// One of the two compared snapshots, with its known directories.
struct Side<'a> {
    ns: Namespace<'a>,
    directories: Directories,
}

impl Side<'_> {
    /// The object that a row holds in this snapshot; `None` if the row is absent or not reachable
    /// from the root.
    fn object(&self, row: &RowKey, value: Option<Bytes>) -> Result<Option<Object>, DbError> {
        let Some((value, path)) =
            value.and_then(|value| Some((value, self.directories.path_of(row)?)))
        else {
            return Ok(None);
        };
        let id = match row.slot == tables::DIRECTORY.slot {
            true => tables::DIRECTORY.decode(&row.row, value)?.object_id,
            false => tables::KEY.decode(&row.row, value)?.object_id(),
        };
        Ok(Some(Object { id, row: row.clone(), path }))
    }
}

/// The same object in both snapshots, or in one of them.
type Match = (Option<Object>, Option<Object>);

pub(super) struct Comparison<'a> {
    bucket: &'a Bucket,
    from: Side<'a>,
    to: Side<'a>,
    changed: BTreeSet<RowKey>,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(
        ns: &Namespace<'a>,
        bucket: &'a Bucket,
        views: [View; 2],
        limits: Limits<'_>,
    ) -> Result<Self, Failure> {
        let (rows, mut changed, mut candidates) =
            (bucket.rows(), BTreeSet::new(), Candidates::default());
        let [from, to] = views.clone().map(|view| ns.with_view(view));
        if let [View::History(a), View::History(b)] = views {
            let epochs = ns.cache().snapshots.read()?.epochs(&rows, a.max(b)).collect::<Vec<_>>();
            // Newest epoch first, because a concurrent purge moves changes to older epochs.
            for (epoch, _) in epochs.into_iter().take_while(|(epoch, _)| *epoch >= a.min(b)) {
                history::changes(ns, (&rows, epoch), b"", |row, change| {
                    if !change.is_orphan {
                        candidates.add(&rows, &row, &change);
                        changed.insert(row);
                    }
                    limits.check(changed.len())
                })?;
            }
        } else {
            candidates.is_incomplete = true;
            for &slot in history::slots_of(bucket) {
                history::merge([&from, &to], slot, (&rows, b""), &mut |row, old, new| {
                    if old != new {
                        changed.insert(RowKey { slot, row: Bytes::copy_from_slice(row) });
                    }
                    limits.check(changed.len())
                })?;
            }
        }
        let side = |ns| {
            Directories::locate(&ns, bucket, &candidates)
                .map(|directories| Side { ns, directories })
        };
        Ok(Self { bucket, from: side(from)?, to: side(to)?, changed })
    }

    /// Pairs the objects of the changed rows: first within a row, then by id. A key that is renamed while it is being overwritten
    /// leaves two keys with one id.
    fn matches(&self, limits: Limits<'_>) -> Result<Vec<Match>, Failure> {
        let (mut matches, mut arrived) = (Vec::new(), Vec::new());
        let mut left: BTreeMap<u64, Vec<Object>> = BTreeMap::new();
        for row in &self.changed {
            let _ = limits.check(0)?;
            let (old, new) = (
                self.from.ns.get_bytes(row.slot, &row.row)?,
                self.to.ns.get_bytes(row.slot, &row.row)?,
            );
            let is_equal = old == new;
            match (self.from.object(row, old)?, self.to.object(row, new)?) {
                (Some(_), Some(_)) if is_equal => {}
                (Some(old), Some(new)) if old.id == new.id => matches.push((Some(old), Some(new))),
                (old, new) => {
                    if let Some(old) = old {
                        left.entry(old.id).or_default().push(old);
                    }
                    arrived.extend(new);
                }
            }
        }
        let mut created = BTreeMap::new();
        for new in arrived {
            // Keys of the oldest releases have no id.
            match left.get_mut(&new.id).filter(|_| new.id != 0).and_then(Vec::pop) {
                Some(old) => matches.push((Some(old), Some(new))),
                None => drop(created.insert(new.row.clone(), new)),
            }
        }
        for old in left.into_values().flatten() {
            // With versioning, a key that overwrites another has an id of its own.
            let is_versioned = self.bucket.versioning != Versioning::Off;
            let new = is_versioned.then(|| created.remove(&old.row)).flatten();
            matches.push((Some(old), new));
        }
        matches.extend(created.into_values().map(|new| (None, Some(new))));
        Ok(matches)
    }

    /// The id and the first row of every object that is not in that row in the second snapshot.
    pub(super) fn departures(&self, limits: Limits<'_>) -> Result<Vec<(u64, Bytes)>, Failure> {
        let departed =
            |(old, new): Match| old.filter(|old| new.is_none_or(|new| new.row != old.row));
        Ok(self
            .matches(limits)?
            .into_iter()
            .filter_map(departed)
            .map(|old| (old.id, old.row.row))
            .collect())
    }

    fn entries(&self, limits: Limits<'_>) -> Result<Vec<Entry>, Failure> {
        let matches = self.matches(limits)?;
        let known: BTreeSet<RowKey> =
            matches.iter().filter_map(|(_, new)| Some(new.as_ref()?.row.clone())).collect();
        let (mut entries, mut created) = (Vec::new(), Vec::new());
        let mut add = |id: u64, kind, path, target| {
            entries.push((id.cast_signed(), Entry { kind, path, target }))
        };
        for found in matches {
            match found {
                (Some(old), Some(new)) => {
                    let (is_renamed, is_modified) = self.classify(&old, &new)?;
                    if is_renamed {
                        add(old.id, Kind::Rename, old.path.clone(), Some(new.path));
                    }
                    if is_modified {
                        add(old.id, Kind::Modify, old.path, None);
                    }
                }
                (Some(old), None)
                    if old.row.slot == tables::KEY.slot
                        || self.to.directories.has_parent_of(&old.row.row) =>
                {
                    add(old.id, Kind::Delete, old.path, None);
                }
                (None, Some(new)) => created.push(new),
                _ => {}
            }
        }
        // In a reverse diff a deleted directory reappears. Its children's rows have not changed, so
        // they are added here.
        let mut count = 0;
        while let Some(new) = created.pop() {
            count += 1;
            let _ = limits.check(count)?;
            if new.row.slot == tables::DIRECTORY.slot {
                created
                    .extend(self.children(&new)?.into_iter().filter(|it| !known.contains(&it.row)));
            }
            add(new.id, Kind::Create, new.path, None);
        }
        entries.sort_by(|(a, one), (b, other)| {
            (one.rank(), a, &one.path).cmp(&(other.rank(), b, &other.path))
        });
        Ok(entries.into_iter().map(|(_, entry)| entry).collect())
    }

    /// The children of a directory in the second snapshot.
    fn children(&self, parent: &Object) -> Result<Vec<Object>, DbError> {
        let (below, mut found) = (self.bucket.rows_below(parent.id), Vec::new());
        let mut add = |slot, row: String, id| {
            let path = format!("{}/{}", parent.path, row.get(below.len()..).unwrap_or_default());
            found.push(Object { id, row: RowKey { slot, row: row.into() }, path });
            ControlFlow::Continue(())
        };
        let (ns, directories, files) = (&self.to.ns, &tables::DIRECTORY, &tables::FILE);
        each_row(ns, directories, &below, b"", |row, it| add(directories.slot, row, it.object_id))?;
        each_row(ns, files, &below, b"", |row, it| add(files.slot, row, it.object_id()))?;
        Ok(found)
    }

    /// Whether an object whose row differs is reported as renamed, and whether as modified.
    fn classify(&self, old: &Object, new: &Object) -> Result<(bool, bool), DbError> {
        let has_moved = old.row != new.row;
        if old.row.slot == tables::DIRECTORY.slot {
            let attributes = |side: &Side<'_>, object: &Object| {
                side.ns.get(&tables::DIRECTORY, &object.row.row).map(|found| {
                    found.map(|mut directory| {
                        directory
                            .metadata
                            .retain(|pair| om_proto::inode::property::is_reserved(&pair.key));
                        (directory.acls, directory.metadata)
                    })
                })
            };
            return Ok((
                has_moved,
                !has_moved || attributes(&self.from, old)? != attributes(&self.to, new)?,
            ));
        }
        let keys = self.bucket.layout.keys();
        let (before, after) =
            (self.from.ns.get(keys, &old.row.row)?, self.to.ns.get(keys, &new.row.row)?);
        let Some((mut before, after)) = before.zip(after) else { return Ok((has_moved, true)) };
        let is_converted = follow_conversion(&self.from.ns, &mut before, &after)?;
        let is_modified = !has_same_content(&before, &after);
        if is_converted && before.update_id == after.update_id {
            return Ok((has_moved, is_modified));
        }
        // As in Java Ozone, a key that was renamed back, or only got other times, is renamed to itself.
        Ok((has_moved || !is_modified, is_modified))
    }
}

/// Whether two keys are equal apart from their names, ids, modification times and the properties that the Ozone Manager sets.
pub(crate) fn has_same_content(one: &KeyInfo, other: &KeyInfo) -> bool {
    fn metadata(key: &KeyInfo) -> BTreeMap<&str, &str> {
        let pairs = key.metadata.iter().filter(|pair| {
            let is_derived = pair.key == object::ETAG && object::is_derived_etag(pair.value());
            !(crate::rules::versions::is_reserved(&pair.key) || pair.key == GROWTH || is_derived)
        });
        pairs.map(|pair| (pair.key.as_str(), pair.value())).collect()
    }
    fn tags(key: &KeyInfo) -> BTreeMap<&str, &str> {
        key.tags.iter().map(|pair| (pair.key.as_str(), pair.value())).collect()
    }
    let extent = |block: &om_proto::KeyLocation| (key::block_of(block), block.offset, block.length);
    (one.data_size, one.creation_time, &one.acls, one.owner_name())
        == (other.data_size, other.creation_time, &other.acls, other.owner_name())
        && replication::of_stored(one) == replication::of_stored(other)
        && (metadata(one), tags(one)) == (metadata(other), tags(other))
        && key::blocks(one).map(extent).eq(key::blocks(other).map(extent))
}

//! Finds the rows that have no path in the live bucket. Snapshots may still read them, and they may be lost: not queued for deletion either.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use om_proto::KeyInfo;
use om_proto::fsck::{Inconsistency, InconsistencyKind, ReferrerKind};
use om_proto::snapshot::DIRECTORY;
use ozone_db::DbError;

use super::{Reached, Scan, lossy};
use crate::namespace::Namespace;
use crate::namespace::history::{RowKey, View};
use crate::namespace::layout::Bucket;
use crate::rows::tables::{self, parent_of};
use crate::rules::snapshots::paths::{Directories, leaf_of};

/// The maximum number of keys that wait in memory before they are looked up in the snapshots.
const UNNAMED_KEYS_MAX: usize = 50_000;
/// The maximum number of names that the report of a lost tree gives as examples.
const EXAMPLES_MAX: usize = 5;

/// Keys for which a snapshot that can read them is yet to be found.
pub(super) struct Unnamed<'a> {
    ns: &'a Namespace<'a>,
    bucket: &'a Bucket,
    /// Epoch and path of the active snapshots that are not checkpoints, newest first.
    snapshots: Vec<(u64, String)>,
    /// The waiting keys, each with its row and the last epoch at which it may have been in that row.
    keys: Vec<(RowKey, KeyInfo, u64)>,
}

impl<'a> Unnamed<'a> {
    pub fn new(ns: &'a Namespace<'a>, bucket: &'a Bucket) -> Result<Self, DbError> {
        let (catalog, root) = (ns.cache().snapshots.read()?, bucket.flat_row(""));
        let state = catalog.state(&bucket.rows());
        let snapshots = catalog.chain(&root).rev().filter(|snapshot| {
            snapshot.is_active
                && state.is_some_and(|state| !state.is_migrating || snapshot.epoch >= state.since)
        });
        let path =
            |row: &[u8]| format!("{}{DIRECTORY}/{}/", lossy(&root), lossy(&row[root.len()..]));
        let snapshots = snapshots.map(|it| (it.epoch, path(&it.row))).collect();
        Ok(Self { ns, bucket, snapshots, keys: Vec::new() })
    }

    pub fn push(
        &mut self,
        scan: &mut Scan<'_>,
        row: RowKey,
        key: KeyInfo,
        until: u64,
    ) -> Result<(), DbError> {
        if self.snapshots.last().is_some_and(|(oldest, _)| *oldest <= until) {
            self.keys.push((row, key, until));
        }
        if self.keys.len() < UNNAMED_KEYS_MAX { Ok(()) } else { self.report(scan) }
    }

    /// Reports each key under the newest snapshot that can read it, if there is one.
    pub fn report(&mut self, scan: &mut Scan<'_>) -> Result<(), DbError> {
        let mut keys = std::mem::take(&mut self.keys);
        for (epoch, root) in &self.snapshots {
            let (view, mut loaded) = (self.ns.with_view(View::History(*epoch)), None);
            for (row, key, until) in std::mem::take(&mut keys) {
                let mut path = None;
                if *epoch <= until {
                    // A key that was written after this snapshot is in no older one either.
                    if view.get(self.bucket.layout.keys(), &row.row)?.as_ref() != Some(&key) {
                        continue;
                    }
                    let directories = match &mut loaded {
                        Some(directories) => directories,
                        none => none.insert(Directories::all(&view, self.bucket)?),
                    };
                    path = directories.path_of(&row);
                }
                match path {
                    Some(path) => scan.named(
                        ReferrerKind::SnapshotKey,
                        format!("{root}{path}"),
                        String::new(),
                        &key,
                    ),
                    None => keys.push((row, key, until)),
                }
            }
        }
        Ok(())
    }
}

/// The files and directories of a bucket that are below neither its root nor a deleted directory.
#[derive(Default)]
struct Lost {
    directories: usize,
    files: u64,
    bytes: u64,
    examples: Vec<String>,
    /// The parent directories of the lost files.
    parents: Reached,
}

impl Lost {
    fn add(&mut self, row: &[u8], file: &KeyInfo) {
        (self.files, self.bytes) = (self.files + 1, self.bytes.saturating_add(file.data_size));
        self.parents.extend(parent_of(row));
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(lossy(leaf_of(row)));
        }
    }

    fn inconsistency(&self, path: &str) -> Option<Inconsistency> {
        let Self { directories, files, bytes, examples, .. } = self;
        let lost = format!("{directories} directories are cut off from the bucket");
        if *files == 0 {
            return (*directories > 0)
                .then(|| Inconsistency::new(InconsistencyKind::LostDirectories, path, lost));
        }
        let detail =
            format!("{files} files of {bytes} bytes and {lost}, such as {}", examples.join(", "));
        Some(Inconsistency::new(InconsistencyKind::LostTree, path, detail))
    }
}

impl Scan<'_> {
    /// Goes through the rows of an FSO bucket that the walk from its root has not `reached`. Adds the directories of lost files to
    /// `reached`, so that those do not count as deleted.
    pub(super) fn detached(
        &mut self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        reached: &mut Reached,
    ) -> Result<(), DbError> {
        let root = lossy(&bucket.flat_row(""));
        let (deleted, directories) = self.detached_directories(ns, bucket, reached)?;
        let mut lost = Lost { directories, ..Lost::default() };
        let (mut unnamed, mut pushed) = (Unnamed::new(ns, bucket)?, Ok(()));
        ns.scan_prefix(tables::FILE.slot, &bucket.rows(), None, &mut |row, value| {
            if let Some([.., parent]) = parent_of(row).filter(|it| !reached.contains(it))
                && let Some(file) = self.decode(&tables::FILE, row, value)
            {
                self.usage.add_key(&root, &file, false);
                if !deleted.contains(&parent) {
                    lost.add(row, &file);
                    self.unnamed(ReferrerKind::Retained, &file);
                }
                let row = RowKey { slot: tables::FILE.slot, row: row.to_vec().into() };
                pushed = unnamed.push(self, row, file, u64::MAX);
            }
            if pushed.is_ok() { self.flow() } else { ControlFlow::Break(()) }
        })?;
        pushed?;
        if let Some(found) =
            lost.inconsistency(root.trim_end_matches('/')).filter(|_| self.is_complete())
        {
            self.sink.inconsistency(found);
        }
        reached.extend(lost.parents);
        unnamed.report(self)
    }

    /// The ids of the deleted directories and of all below them, and the number of lost directories.
    fn detached_directories(
        &mut self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        reached: &Reached,
    ) -> Result<(HashSet<u64>, usize), DbError> {
        let (mut children, mut count) = (HashMap::<u64, Vec<u64>>::new(), 0);
        self.rows(ns, &tables::DIRECTORY, &bucket.rows(), |_, row, directory| {
            count += 1;
            if let Some([.., parent]) = parent_of(row).filter(|it| !reached.contains(it)) {
                children.entry(parent).or_default().push(directory.object_id);
            }
        })?;
        self.usage.add_directories(bucket, count);
        let mut waiting: Vec<u64> = self.deleted_directories.drain().collect();
        self.rows(ns, &tables::DELETED_DIRECTORY, &bucket.rows(), |_, _, directory| {
            waiting.push(directory.object_id());
        })?;
        let mut deleted = HashSet::new();
        while let Some(id) = waiting.pop() {
            deleted.insert(id);
            waiting.extend(children.remove(&id).unwrap_or_default());
        }
        Ok((deleted, children.values().map(Vec::len).sum()))
    }
}

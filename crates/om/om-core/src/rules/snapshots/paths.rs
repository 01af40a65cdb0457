//! The paths of directories in a snapshot of a tree, without a scan of the tree.
//!
//! Each change has the rows of the directories above it at that time. A directory that had another row at a snapshot has changed in
//! between, so that row is among the changes too. The changes between two snapshots therefore locate all that is above them in both.

use std::ops::ControlFlow;

use bytes::Bytes;
use ozone_db::DbError;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::namespace::Namespace;
use crate::namespace::history::RowKey;
use crate::rows::records::RowChange;
use crate::rows::tables::{self, parent_of};

/// The name at the end of an FSO row key.
pub(crate) fn leaf_of(row: &[u8]) -> &[u8] {
    row.splitn(5, |byte| *byte == b'/').last().unwrap_or(row)
}

/// The rows to look up in order to find the directories above a set of changes.
#[derive(Default)]
pub(crate) struct Candidates {
    rows: FxHashSet<Bytes>,
    /// A change did not know its ancestors, so every directory is a candidate.
    pub is_incomplete: bool,
}

impl Candidates {
    /// Adds the ancestors of a change, and its own row if that is a directory. `rows` is the
    /// bucket's row prefix.
    pub fn add(&mut self, rows: &[u8], row: &RowKey, change: &RowChange) {
        self.is_incomplete |= change.is_unlocated;
        self.rows.extend(change.ancestors.iter().map(|rest| Bytes::from([rows, rest].concat())));
        if row.slot == tables::DIRECTORY.slot {
            self.rows.insert(row.row.clone());
        }
    }
}

/// The directories of one snapshot, as far as they are known.
pub(crate) struct Directories {
    root: u64,
    /// The parent id and name of each directory, by object id.
    by_id: FxHashMap<u64, (u64, String)>,
}

impl Directories {
    /// Looks the candidates up in the snapshot `view`.
    pub fn locate(
        view: &Namespace<'_>,
        bucket: &crate::namespace::layout::Bucket,
        candidates: &Candidates,
    ) -> Result<Self, DbError> {
        if candidates.is_incomplete {
            return Self::all(view, bucket);
        }
        let mut found = Self { root: bucket.id(), by_id: FxHashMap::default() };
        for row in &candidates.rows {
            if let Some(directory) = view.get(&tables::DIRECTORY, row)? {
                found.insert(directory.object_id, row);
            }
        }
        Ok(found)
    }

    /// Loads all directories of the bucket in the snapshot `view`.
    pub fn all(
        view: &Namespace<'_>,
        bucket: &crate::namespace::layout::Bucket,
    ) -> Result<Self, DbError> {
        let mut found = Self { root: bucket.id(), by_id: FxHashMap::default() };
        if bucket.layout.is_tree() {
            crate::namespace::each_row(
                view,
                &tables::DIRECTORY,
                &bucket.rows(),
                b"",
                |row, directory| {
                    found.insert(directory.object_id, row.as_bytes());
                    ControlFlow::Continue(())
                },
            )?;
        }
        Ok(found)
    }

    fn insert(&mut self, id: u64, row: &[u8]) {
        if let Some([.., parent]) = parent_of(row) {
            self.by_id.insert(id, (parent, String::from_utf8_lossy(leaf_of(row)).into_owned()));
        }
    }

    /// The names from a directory up to the root; `None` if it is not below the root.
    fn upwards(&self, mut id: u64) -> Option<Vec<&str>> {
        let mut names = Vec::new();
        while id != self.root {
            let (parent, name) = self.by_id.get(&id).filter(|_| names.len() < self.by_id.len())?;
            names.push(name.as_str());
            id = *parent;
        }
        Some(names)
    }

    /// Whether the snapshot has the directory of a row. Rows below a deleted directory stay for a while.
    pub fn has_parent_of(&self, row: &[u8]) -> bool {
        parent_of(row).is_some_and(|[.., parent]| self.upwards(parent).is_some())
    }

    /// The full name of a row.
    pub fn path_of(&self, row: &RowKey) -> Option<String> {
        if row.slot == tables::KEY.slot {
            let name = &row.row[crate::namespace::history::bucket_rows(&row.row)?.len()..];
            // The key `/` is stored under the empty name.
            return Some(
                String::from_utf8_lossy(if name.is_empty() { b"/" } else { name }).into_owned(),
            );
        }
        let [.., parent] = parent_of(&row.row)?;
        let leaf = String::from_utf8_lossy(leaf_of(&row.row));
        let mut names = self.upwards(parent)?;
        names.reverse();
        names.push(&leaf);
        Some(names.join("/"))
    }
}

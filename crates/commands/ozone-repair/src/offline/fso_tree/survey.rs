//! Classifies the rows of a bucket: reachable from its root, below a deleted directory, or orphaned.
//!
//! Memory holds the ids of the bucket's directories, and the rows and block ids of its orphans.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::ops::ControlFlow;

use anyhow::Context;
use om_core::key::{block_of, blocks};
use om_core::tables::{self, Table};
use ozone_db::{Range, Store};
use prost::Message;

#[derive(Default)]
struct Counts {
    directories: u64,
    files: u64,
    bytes: u64,
}

/// The totals of all buckets.
#[derive(Default)]
pub(super) struct Report {
    reachable: Counts,
    pending: Counts,
    orphaned: Counts,
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { directories, files, bytes } = self;
        write!(f, "\n\tDirectories: {directories}\n\tFiles: {files}\n\tBytes: {bytes}")
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { reachable, pending, orphaned } = self;
        write!(
            f,
            "Reachable:{reachable}\nUnreachable (Pending to delete):{pending}\nUnreferenced (Orphaned):{orphaned}"
        )
    }
}

/// The rows of a bucket's orphans.
#[derive(Default)]
pub(super) struct Orphans {
    pub directories: Vec<String>,
    pub files: Vec<String>,
    /// Why their deletion would take reachable data along.
    pub conflict: Option<String>,
}

/// The tree of one bucket.
#[derive(Clone, Copy)]
pub(super) struct Tree {
    pub volume_id: u64,
    pub bucket_id: u64,
}

impl Tree {
    fn prefix(self) -> Vec<u8> {
        tables::bucket_tree(self.volume_id, self.bucket_id)
    }

    /// The parent's id and the name in `/<volume>/<bucket>/<parent>/<name>`.
    pub fn split(self, row: &str) -> anyhow::Result<(u64, &str)> {
        let parsed = match row.split('/').collect::<Vec<_>>()[..] {
            ["", _, _, parent, name] => {
                parent.parse().ok().map(|id| (i64::cast_unsigned(id), name))
            }
            _ => None,
        };
        parsed.with_context(|| {
            format!("the row {row} of bucket {} is corrupt", self.bucket_id.cast_signed())
        })
    }

    /// Finds the orphans, and adds all rows to the report.
    pub fn survey(self, store: &dyn Store, report: &mut Report) -> anyhow::Result<Orphans> {
        let (prefix, mut orphans) = (&self.prefix(), Orphans::default());
        let (reachable, pending) = self.connected(store)?;
        let class = |row: &str| -> anyhow::Result<_> {
            let (parent, _) = self.split(row)?;
            Ok((reachable.contains(&parent), pending.contains(&parent)))
        };
        // What a kept directory holds must not be deleted, nor the blocks of a kept file.
        let mut orphaned_blocks: HashMap<(i64, i64), usize> = HashMap::new();
        scan(store, &tables::DIRECTORY, prefix, |row, directory| {
            match class(row)? {
                (true, _) => report.reachable.directories += 1,
                (_, true) => report.pending.directories += 1,
                _ => {
                    report.orphaned.directories += 1;
                    orphans.directories.push(row.to_owned());
                    if reachable.contains(&directory.object_id) {
                        orphans.conflict =
                            Some(format!("orphan {row} has the id of a reachable directory"));
                    }
                }
            }
            Ok(())
        })?;
        scan(store, &tables::FILE, prefix, |row, file| {
            let counts = match class(row)? {
                (true, _) => &mut report.reachable,
                (_, true) => &mut report.pending,
                _ => {
                    let position = orphans.files.len();
                    orphaned_blocks.extend(blocks(&file).map(|block| (block_of(block), position)));
                    orphans.files.push(row.to_owned());
                    &mut report.orphaned
                }
            };
            counts.files += 1;
            counts.bytes = counts.bytes.saturating_add(file.data_size);
            Ok(())
        })?;
        if !orphaned_blocks.is_empty() {
            scan(store, &tables::FILE, prefix, |row, file| {
                let shared = blocks(&file).find_map(|block| orphaned_blocks.get(&block_of(block)));
                if let (Some(position), (true, _)) = (shared, class(row)?) {
                    let orphan = &orphans.files[*position];
                    orphans.conflict = Some(format!("orphan {orphan} shares a block with {row}"));
                }
                Ok(())
            })?;
        }
        Ok(orphans)
    }

    /// The ids of the bucket and the directories below it, and those of the deleted directories and the ones below them.
    fn connected(self, store: &dyn Store) -> anyhow::Result<(HashSet<u64>, HashSet<u64>)> {
        let mut children: HashMap<u64, Vec<u64>> = HashMap::new();
        scan(store, &tables::DIRECTORY, &self.prefix(), |row, directory| {
            children.entry(self.split(row)?.0).or_default().push(directory.object_id);
            Ok(())
        })?;
        let mut deleted = Vec::new();
        scan(store, &tables::DELETED_DIRECTORY, &self.prefix(), |_, directory| {
            deleted.extend(directory.object_id);
            Ok(())
        })?;
        let descendants = |mut pending: Vec<u64>| {
            let mut found = HashSet::new();
            while let Some(id) = pending.pop() {
                if found.insert(id) {
                    pending.extend(children.get(&id).into_iter().flatten());
                }
            }
            found
        };
        Ok((descendants(vec![self.bucket_id]), descendants(deleted)))
    }
}

/// Visits the rows that begin with `prefix`. One that cannot be decoded is an error.
pub(super) fn scan<V: Message + Default>(
    store: &dyn Store,
    table: &Table<V>,
    prefix: &[u8],
    mut visit: impl FnMut(&str, V) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut decode = |row: &[u8], value: &[u8]| {
        let value = table.def.decode_value(row, value)?;
        let row = std::str::from_utf8(row)
            .with_context(|| format!("the row {} is corrupt", row.escape_ascii()))?;
        visit(row, value)
    };
    let mut outcome = Ok(());
    store.visit(table.def.name, Range::from(prefix), &mut |row, value| {
        if !row.starts_with(prefix) {
            return ControlFlow::Break(());
        }
        outcome = decode(row, value);
        if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    outcome
}

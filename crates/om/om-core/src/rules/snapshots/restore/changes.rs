//! Finds the differences below a path, at a cost that follows the changes since the snapshot.
//!
//! In a tree, a directory with the same id on both sides can differ only in rows that changed or that are above a change. Any other
//! directory was created, deleted or moved, and is compared child by child.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use om_proto::Status;

use super::{Comparison, Difference, Node, try_scan};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::history::{self, RowKey};
use crate::namespace::layout::Bucket;
use crate::rows::{names, tables};

/// With more changed rows than this, the rows below the path are compared instead.
const CHANGED_ROWS_MAX: usize = 1_000_000;

type Rows = BTreeSet<Vec<u8>>;
type Visitor<'a> = &'a mut dyn FnMut(Difference) -> Result<(), Failure>;

/// The part of a bucket that is restored: a name and all below it.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    /// Empty for the whole bucket.
    pub path: String,
    /// The prefix of the names below the path.
    pub below: String,
}

impl Scope {
    fn new(bucket: &Bucket, path: &str) -> Self {
        let trimmed = path.strip_suffix('/').filter(|it| bucket.layout.is_tree() && !it.is_empty());
        let path = trimmed.unwrap_or(path).to_owned();
        let is_prefix = path.is_empty() || path.ends_with('/');
        Self { below: if is_prefix { path.clone() } else { format!("{path}/") }, path }
    }

    pub fn contains(&self, name: &str) -> bool {
        name == self.path || name.starts_with(&self.below)
    }

    fn flat_rows(&self, bucket: &Bucket) -> Vec<u8> {
        [&bucket.rows(), self.below.as_bytes()].concat()
    }

    fn exists(&self, ns: &Namespace<'_>, bucket: &Bucket) -> Result<bool, Failure> {
        Ok(self.path.is_empty()
            || Node::find(ns, bucket, &self.path)?.is_some()
            || !bucket.layout.is_tree()
                && ns.has_prefix(tables::KEY.slot, &self.flat_rows(bucket))?)
    }
}

/// A directory whose children are to be compared, with its id on each side that has it.
struct Directory {
    prefix: String,
    old: u64,
    live: Option<u64>,
}

impl Comparison<'_> {
    /// Resolves the path of a restore. Unless it `is_literal`, forms such as `/dir` and `./dir` are accepted, provided that neither
    /// the snapshot nor the bucket has that very name.
    pub fn scope(&self, snapshot: &str, path: &str, is_literal: bool) -> Result<Scope, Failure> {
        let relative = om_proto::snapshot::relative_path(path);
        let normalized = Some(names::normalize(path, true))
            .filter(|it| self.bucket.layout.normalizes() && !it.is_empty());
        for spelling in [path, relative].into_iter().chain(normalized.as_deref()) {
            let scope = Scope::new(self.bucket, spelling);
            if scope.exists(self.view, self.bucket)? {
                return Ok(scope);
            }
            if is_literal || scope.exists(self.live, self.bucket)? {
                break;
            }
        }
        let message = format!("Snapshot {snapshot} has no key or directory {path}");
        Err(Failure::new(Status::KeyNotFound, message))
    }

    /// Visits each difference in a scope once, a directory before its children. An extraneous directory of a tree stands for all
    /// that is in it. `epoch` is that of the snapshot.
    pub fn differences(
        &self,
        scope: &Scope,
        epoch: u64,
        visit: Visitor<'_>,
    ) -> Result<(), Failure> {
        if let Some(difference) = self.of_name(&scope.path)? {
            visit(difference)?;
        }
        if self.bucket.layout.is_tree() {
            return self.in_tree(scope, epoch, visit);
        }
        let (prefix, skipped) = (scope.flat_rows(self.bucket), self.bucket.rows().len());
        let mut compare = |row: &[u8]| {
            // The key `/` is stored under the empty name.
            let name = Some(&row[skipped..]).filter(|name| !name.is_empty()).unwrap_or(b"/");
            let found = self.of_name(&String::from_utf8_lossy(name))?;
            found.filter(|it| it.name != scope.path).map_or(Ok(()), &mut *visit)
        };
        if let Some(changed) = self.changed_rows(epoch, Some(&prefix))? {
            return changed.iter().try_for_each(|row| compare(row));
        }
        let sides = [self.view, self.live];
        history::merge(sides, tables::KEY.slot, (&prefix, b""), &mut |row, old, live| {
            if old != live {
                compare(row)?;
            }
            Ok(ControlFlow::Continue(()))
        })
    }

    /// The rows that changed since `epoch` and the directories above them; in a flat bucket, those with `prefix`. `None` if there are
    /// too many, or if a change does not know its directories.
    fn changed_rows(&self, epoch: u64, prefix: Option<&[u8]>) -> Result<Option<Rows>, Failure> {
        let (rows, mut changed, mut is_complete) = (self.bucket.rows(), Rows::new(), true);
        let first = prefix.map(|it| RowKey { slot: tables::KEY.slot, row: it.to_vec().into() });
        let start = first.map(|row| row.relative()).unwrap_or_default();
        let epochs: Vec<_> = self.live.cache().snapshots.read()?.epochs(&rows, u64::MAX).collect();
        // Newest epoch first, because a concurrent purge moves changes to older epochs.
        for (epoch, _) in epochs.into_iter().take_while(|(later, _)| *later >= epoch) {
            history::changes::<Failure>(self.live, (&rows, epoch), &start, |key, change| {
                is_complete &= changed.len() < CHANGED_ROWS_MAX
                    && (!change.is_unlocated || key.slot == tables::KEY.slot);
                if !is_complete || !key.row.starts_with(prefix.unwrap_or_default()) {
                    return Ok(ControlFlow::Break(()));
                }
                if !change.is_orphan {
                    changed.extend(change.ancestors.iter().map(|rest| [&rows[..], rest].concat()));
                    changed.insert(key.row.to_vec());
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(is_complete.then_some(changed))
    }

    fn in_tree(&self, scope: &Scope, epoch: u64, visit: Visitor<'_>) -> Result<(), Failure> {
        let id_in = |ns| match scope.path.as_str() {
            "" => Ok(Some(self.bucket.id())),
            path => Node::find(ns, self.bucket, path).map(|found| found?.directory_id()),
        };
        let (Some(old), live) = (id_in(self.view)?, id_in(self.live)?) else { return Ok(()) };
        let changed = if live.is_some() { self.changed_rows(epoch, None)? } else { None };
        let mut waiting = vec![Directory { prefix: scope.below.clone(), old, live }];
        while let Some(directory) = waiting.pop() {
            self.children(&directory, changed.as_ref(), &mut |leaf| {
                let name = format!("{}{}", directory.prefix, String::from_utf8_lossy(leaf));
                let old = Node::child(self.view, self.bucket, Some(directory.old), &name)?;
                let live = Node::child(self.live, self.bucket, directory.live, &name)?;
                if let Some(old) = old.as_ref().and_then(Node::directory_id) {
                    let live = live.as_ref().and_then(Node::directory_id);
                    waiting.push(Directory { prefix: format!("{name}/"), old, live });
                }
                self.of_nodes(&name, old, live)?.map_or(Ok(()), &mut *visit)
            })?;
        }
        Ok(())
    }

    /// Visits the names in a directory that may differ, or may have differences below them.
    fn children(
        &self,
        directory: &Directory,
        changed: Option<&Rows>,
        visit: &mut dyn FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let old = self.bucket.rows_below(directory.old);
        if let Some(changed) = changed.filter(|_| directory.live == Some(directory.old)) {
            let rows = changed.range(old.clone()..);
            return rows.map_while(|row| row.strip_prefix(&old[..])).try_for_each(visit);
        }
        for &slot in history::slots_of(self.bucket) {
            try_scan(self.view, slot, &old, |row, _| visit(&row[old.len()..]))?;
            let Some(live) = directory.live.map(|id| self.bucket.rows_below(id)) else { continue };
            try_scan(self.live, slot, &live, |row, _| {
                let leaf = &row[live.len()..];
                let row = [&old, leaf].concat();
                let is_old = self.view.has(&tables::FILE, &row)?
                    || self.view.has(&tables::DIRECTORY, &row)?;
                if is_old { Ok(()) } else { visit(leaf) }
            })?;
        }
        Ok(())
    }
}

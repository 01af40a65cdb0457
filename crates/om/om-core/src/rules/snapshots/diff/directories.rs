//! The diff as HDFS reports it, and as `distcp -diff` applies it.
//!
//! The report uses the paths of the earlier state. A directory whose entries differ is reported as modified, followed by those entries. Nothing
//! inside a created or deleted directory is reported.

use std::collections::{BTreeMap, BTreeSet};

use hdds_proto::hdds::KeyValue;
use om_proto::KeyInfo;
use om_proto::inode::Difference;
use om_proto::inode::difference::Kind;
use om_proto::inode::property::{PERMISSION, QUOTA, XATTRS};

use super::{Comparison, Limits, Object, Side, follow_conversion};
use crate::error::Failure;
use crate::namespace::history::{RowKey, View};
use crate::namespace::layout::Bucket;
use crate::namespace::{Namespace, snapshot_roots};
use crate::rows::key::{self, block_of};
use crate::rows::{attributes, names, tables};

/// The maximum number of changes, since the whole report must fit into one response.
const CHANGES_MAX: usize = 500_000;

impl Side<'_> {
    /// Reads an object as a key. For a directory, only the metadata are filled in.
    fn key_of(&self, object: &Object) -> Result<KeyInfo, Failure> {
        let RowKey { slot, row } = &object.row;
        if *slot != tables::DIRECTORY.slot {
            return Ok(self.ns.get(&tables::FILE, row)?.unwrap_or_default());
        }
        let metadata = self.ns.get(&tables::DIRECTORY, row)?.unwrap_or_default().metadata;
        Ok(KeyInfo { metadata, ..KeyInfo::default() })
    }
}

fn is_modified(comparison: &Comparison<'_>, old: &Object, new: &Object) -> Result<bool, Failure> {
    let (mut old, new) = (comparison.from.key_of(old)?, comparison.to.key_of(new)?);
    follow_conversion(&comparison.from.ns, &mut old, &new)?;
    let [before, after] =
        [&old, &new].map(|key| key::blocks(key).map(|it| (block_of(it), it.length)));
    Ok(have_other_attributes(&old.metadata, &new.metadata) || before.ne(after))
}

fn have_other_attributes(old: &[KeyValue], new: &[KeyValue]) -> bool {
    let differs = |name| attributes::get(old, name) != attributes::get(new, name);
    [PERMISSION, XATTRS, QUOTA].into_iter().any(differs)
}

fn is_root_modified(comparison: &Comparison<'_>, bucket: &Bucket) -> Result<bool, Failure> {
    let old = snapshot_roots::of_view(&comparison.from.ns, bucket)?;
    let new = snapshot_roots::of_view(&comparison.to.ns, bucket)?;
    Ok(have_other_attributes(&old.metadata, &new.metadata))
}

/// Compares the directory `top` at two epochs, of which [`u64::MAX`] is the present.
pub(crate) fn by_directory(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    [from, to]: [u64; 2],
    top: &str,
) -> Result<Vec<Difference>, Failure> {
    let limits = Limits { changes_max: CHANGES_MAX, is_cancelled: &|| false };
    let comparison =
        Comparison::new(ns, bucket, [from.min(to), from.max(to)].map(View::History), limits)?;
    let relative = |path: &str| match path.strip_prefix(top)? {
        rest if top.is_empty() || rest.is_empty() => Some(rest.to_owned()),
        rest => rest.strip_prefix('/').map(str::to_owned),
    };
    let inside = |object: Option<Object>| {
        object.and_then(|it| Some(Object { path: relative(&it.path)?, ..it }))
    };
    let matches: Vec<_> = comparison
        .matches(limits)?
        .into_iter()
        .map(|(old, new)| (inside(old), inside(new)))
        .collect();
    let deleted: BTreeSet<&str> = matches
        .iter()
        .filter(|it| it.1.is_none())
        .filter_map(|it| Some(&*it.0.as_ref()?.path))
        .collect();
    let is_reported = |path: &str| {
        !std::iter::successors(names::parent(path), |it| names::parent(it))
            .any(|it| deleted.contains(it))
    };

    let mut modified: BTreeMap<Vec<String>, Vec<(Kind, String, Option<String>)>> = BTreeMap::new();
    let mut add = |path: &str, change: Option<(Kind, String, Option<String>)>| {
        modified.entry(path.split('/').map(str::to_owned).collect()).or_default().extend(change);
    };
    if top.is_empty() && is_root_modified(&comparison, bucket)? {
        add("", None);
    }
    let parent = |path: &str| names::parent(path).unwrap_or_default().to_owned();
    for (old, new) in &matches {
        let has_moved = old
            .as_ref()
            .zip(new.as_ref())
            .is_none_or(|(old, new)| old.row != new.row && !old.path.is_empty());
        let old = old.as_ref().filter(|it| is_reported(&it.path));
        if let Some(old) = old.filter(|_| has_moved) {
            let target = new.as_ref().map(|it| it.path.clone());
            add(
                &parent(&old.path),
                Some((
                    if target.is_some() { Kind::Rename } else { Kind::Delete },
                    old.path.clone(),
                    target,
                )),
            );
        }
        let Some(new) = new else { continue };
        let arrival = comparison.from.directories.path_of(&new.row).and_then(|it| relative(&it));
        if let Some(path) = arrival.filter(|it| has_moved && is_reported(it)) {
            add(&parent(&path), old.is_none().then_some((Kind::Create, path, None)));
        }
        if let Some(old) = old
            && is_modified(&comparison, old, new)?
        {
            add(&old.path, None);
        }
    }
    let changes = modified.into_iter().flat_map(|(path, mut entries)| {
        entries.sort_by(|a, b| (a.0 != Kind::Create, &a.1).cmp(&(b.0 != Kind::Create, &b.1)));
        [(Kind::Modify, path.join("/"), None)].into_iter().chain(entries)
    });
    let directed = changes.map(|change| match change {
        change if from < to => change,
        (Kind::Create, path, _) => (Kind::Delete, path, None),
        (Kind::Delete, path, _) => (Kind::Create, path, None),
        (kind, path, Some(target)) => (kind, target, Some(path)),
        change => change,
    });
    Ok(directed
        .map(|(kind, path, target)| Difference { kind: kind.into(), path, target })
        .collect())
}

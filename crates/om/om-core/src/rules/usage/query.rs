//! Serves usage queries: the size of a path and of its children.
//!
//! The caller needs the permission of the listing that would show the same: `ListKeys` with the path as its prefix. The root and
//! volumes are summed from the buckets that pass this check, and so have no rows of their own.

use std::cmp::Reverse;
use std::ops::{Bound, ControlFlow};

use om_proto::snapshot::DIRECTORY as SNAPSHOTS;
use om_proto::usage::{CHILDREN_MAX, Child, PathKind, Quota, Usage, UsageQuery};
use om_proto::{BucketInfo, DirectoryInfo, Status};
use ozone_db::{DbError, Range, Store, prefix_end};
use prost::Message;

use super::USAGE_TABLE;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::derived::rows::{self, Node, PLUS, PREFIX_BYTES_MAX, PREFIX_DEPTH_MAX, Sums};
use crate::namespace::layout::{Bucket, Leaf};
use crate::rows::summary::KeySummary;
use crate::rows::tables;
use crate::rules::caller::Caller;
use crate::rules::quota;
use crate::rules::rights::needs::{self, Need};
use crate::rules::rights::{self, Right};

/// The most bytes of names that one request examines.
pub(super) const PAGE_BYTES_MAX: usize = 4 << 20;

pub(super) fn usage(
    query: &UsageQuery,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Usage, Failure> {
    let reader = Reader { query, ns, caller, store: &**ns.cache().store() };
    let (mut usage, mut page) = (Usage::default(), Page::new(query));
    let (kind, sums) = match query.parts() {
        ("", ..) => (PathKind::Root, reader.root(&mut usage, &mut page)?),
        (volume, "", _) => (PathKind::Volume, reader.volume(volume, &mut usage, &mut page)?),
        path => reader.in_bucket(path, &mut usage, &mut page)?,
    };
    usage.set_kind(kind);
    (usage.totals, usage.deep_keys) = (sums.totals(), sums.deep_keys);
    usage.distribution = sums.distribution();
    if query.limit > 0 {
        usage.next =
            page.entries.last().filter(|_| page.has_more).map(|(marker, _)| marker.clone());
        usage.children = page.entries.into_iter().map(|(_, child)| child).collect();
        if query.largest_first {
            usage.children.sort_by_key(|child| Reverse(child.totals.bytes));
            usage.children.truncate(query.limit as usize);
        }
    }
    Ok(usage)
}

/// A page of children, sorted by marker. A marker is the child's name, with a trailing slash for a
/// directory of a flat bucket.
struct Page<'a> {
    after: Option<&'a str>,
    capacity: usize,
    bytes: usize,
    entries: Vec<(String, Child)>,
    has_more: bool,
}

impl<'a> Page<'a> {
    fn new(query: &'a UsageQuery) -> Self {
        let examined = if query.largest_first && query.limit > 0 { u32::MAX } else { query.limit };
        let (after, capacity) = (query.start_after.as_deref(), examined.min(CHILDREN_MAX) as usize);
        Self { after, capacity, bytes: 0, entries: Vec::new(), has_more: false }
    }

    /// Where a scan of the rows below `prefix` begins.
    fn start(&self, prefix: &[u8]) -> Vec<u8> {
        [prefix, self.after.unwrap_or_default().as_bytes()].concat()
    }

    /// Adds a child to the page. Returns `Break` if the page is full.
    fn push(&mut self, marker: &[u8], kind: PathKind, sums: &Sums) -> ControlFlow<()> {
        let marker = String::from_utf8_lossy(marker).into_owned();
        let mut child = Child::default();
        marker.trim_end_matches('/').clone_into(&mut child.name);
        child.set_kind(kind);
        child.totals = sums.totals();
        self.push_entry((marker, child))
    }

    fn push_entry(&mut self, entry: (String, Child)) -> ControlFlow<()> {
        if self.after.is_some_and(|after| *entry.0 <= *after) {
            return ControlFlow::Continue(());
        }
        if self.entries.len() == self.capacity || self.bytes > PAGE_BYTES_MAX {
            self.has_more = true;
            return ControlFlow::Break(());
        }
        self.bytes += entry.0.len();
        self.entries.push(entry);
        ControlFlow::Continue(())
    }

    /// Fills the page by merging two sorted pages, up to the last marker that both of them cover.
    fn merge(&mut self, pages: [Page<'_>; 2]) {
        let ends = pages.iter().filter(|page| page.has_more).filter_map(|page| page.entries.last());
        let end = ends.map(|(marker, _)| marker.clone()).min();
        let mut entries: Vec<_> = pages.into_iter().flat_map(|page| page.entries).collect();
        entries.retain(|(marker, _)| end.as_ref().is_none_or(|end| marker <= end));
        entries.sort_by(|a, b| a.0.cmp(&b.0));
        let is_full = entries.into_iter().try_for_each(|entry| self.push_entry(entry)).is_break();
        self.has_more = is_full || end.is_some();
    }
}

struct Reader<'a> {
    query: &'a UsageQuery,
    ns: &'a Namespace<'a>,
    caller: &'a Caller<'a>,
    store: &'a dyn Store,
}

/// Turns a rejection into `None`. A volume or bucket that was deleted meanwhile thus counts as
/// denied.
fn passes<T>(checked: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match checked {
        Ok(value) => Ok(Some(value)),
        Err(Failure::Rejected(_)) => Ok(None),
        Err(failure) => Err(failure),
    }
}

fn file_sums(value: &[u8]) -> Sums {
    let mut sums = Sums::default();
    sums.add_file(&KeySummary::or_empty(value), PLUS);
    sums
}

impl Reader<'_> {
    fn check(&self, need: Need<'_>) -> Result<(), Failure> {
        rights::require(&[need], self.ns, self.caller)
    }

    fn root(&self, usage: &mut Usage, page: &mut Page<'_>) -> Result<Sums, Failure> {
        let (mut total, no_children) = (Sums::default(), UsageQuery::default());
        for (_, info) in self.ns.rows_with_prefix(&tables::VOLUME, "/")? {
            let summed = self.volume(&info.volume, usage, &mut Page::new(&no_children));
            let Some(sums) = passes(summed)? else {
                usage.is_partial = true;
                continue;
            };
            usage.volumes += 1;
            total.add(&sums, PLUS);
            let _ = page.push(info.volume.as_bytes(), PathKind::Volume, &sums);
        }
        usage.quota = None;
        Ok(total)
    }

    fn volume(
        &self,
        volume: &str,
        usage: &mut Usage,
        page: &mut Page<'_>,
    ) -> Result<Sums, Failure> {
        let info = self.ns.volume(volume)?;
        self.check(needs::on_volume(volume, Right::List))?;
        let (mut total, mut quota) = (Sums::default(), Quota::default());
        for (_, bucket) in self.ns.rows_with_prefix(&tables::BUCKET, &format!("/{volume}/"))? {
            let name = &bucket.bucket_name;
            let sums = if bucket.source_bucket.is_some() {
                usage.links += 1;
                Sums::default()
            } else if let Some(node) = passes(self.listed_bucket(volume, name))? {
                quota.used_bytes += self.bucket_quota(&bucket)?.used_bytes;
                node.sums
            } else {
                usage.is_partial = true;
                continue;
            };
            usage.buckets += 1;
            total.add(&sums, PLUS);
            let _ = page.push(name.as_bytes(), PathKind::Bucket, &sums);
        }
        quota.bytes = info.quota_in_bytes.filter(|bytes| bytes.cast_signed() >= 0);
        quota.names = info.quota_in_namespace.and_then(|names| names.try_into().ok());
        quota.used_names = info.used_namespace();
        usage.quota = passes(self.check(needs::on_volume(volume, Right::Read)))?.map(|()| quota);
        Ok(total)
    }

    fn listed_bucket(&self, volume: &str, name: &str) -> Result<Node, Failure> {
        self.check(needs::to_list(volume, name, ""))?;
        let bucket = self.ns.bucket(volume, name)?;
        let key = if bucket.layout.is_tree() {
            rows::tree_key(bucket.id(), bucket.id())
        } else {
            rows::prefix_key(0, &bucket.rows())
        };
        Ok(Node::read(self.store, &key)?)
    }

    fn bucket_quota(&self, info: &BucketInfo) -> Result<Quota, Failure> {
        let (used, mut quota) = (quota::used(self.ns, info)?, Quota::default());
        let unsigned = |number: i64| u64::try_from(number).ok();
        quota.bytes = info.quota_in_bytes.and_then(unsigned);
        quota.names = info.quota_in_namespace.and_then(unsigned);
        quota.used_bytes = unsigned(used.bytes).unwrap_or(0);
        quota.used_names = unsigned(used.names).unwrap_or(0);
        Ok(quota)
    }

    fn in_bucket(
        &self,
        (volume, bucket_name, given): (&str, &str, &str),
        usage: &mut Usage,
        page: &mut Page<'_>,
    ) -> Result<(PathKind, Sums), Failure> {
        let bucket = self.ns.resolve(volume, bucket_name)?;
        let name = if given.is_empty() { String::new() } else { bucket.key_name(given) };
        if name.split('/').next() == Some(SNAPSHOTS) {
            let message = "The Ozone Manager keeps no sizes for paths in snapshots";
            return Err(Failure::new(Status::NotSupportedOperation, message));
        }
        if !given.ends_with('/')
            && let Some(file) = bucket.file_row(self.ns, &name)?
            && passes(self.check(needs::to_list(volume, bucket_name, &name)))?.is_some()
        {
            return Ok((PathKind::Key, file_sums(&file)));
        }
        let is_complete = name.is_empty() || name.ends_with('/');
        let prefix = if is_complete { name } else { name + "/" };
        self.check(needs::to_list(volume, bucket_name, &prefix))?;
        let node = if bucket.layout.is_tree() {
            self.in_tree(&bucket, prefix.trim_end_matches('/'), page)?
        } else {
            self.in_flat(&bucket, &prefix, page)?
        };
        let node = node.ok_or_else(|| {
            Failure::new(Status::KeyNotFound, format!("Path not found: {}", self.query.path))
        })?;
        usage.direct_bytes = node.direct_bytes;
        if !prefix.is_empty() {
            return Ok((PathKind::Directory, node.sums));
        }
        let (volume, name) = bucket.names();
        if passes(self.check(needs::on_bucket(volume, name, Right::Read)))?.is_some() {
            usage.quota = Some(self.bucket_quota(&bucket.info)?);
        }
        Ok((PathKind::Bucket, node.sums))
    }

    fn in_tree(
        &self,
        bucket: &Bucket,
        name: &str,
        page: &mut Page<'_>,
    ) -> Result<Option<Node>, Failure> {
        let id = if name.is_empty() {
            bucket.id()
        } else if let Leaf::Folder(directory) = bucket.leaf(self.ns, name)? {
            directory.object_id()
        } else {
            return Ok(None);
        };
        let node = |id| Node::read(self.store, &rows::tree_key(bucket.id(), id));
        let below = bucket.rows_below(id);
        let start = page.start(&below);
        let (mut directories, mut files) = (Page::new(self.query), Page::new(self.query));
        if self.query.limit > 0 {
            let mut failed = Ok(());
            self.ns.scan_prefix(
                tables::DIRECTORY.slot,
                &below,
                Some(&start),
                &mut |key, value| {
                    let Ok(info) = DirectoryInfo::decode(value) else {
                        return ControlFlow::Continue(());
                    };
                    let marker = &key[below.len()..];
                    push_node(&mut directories, marker, node(info.object_id), &mut failed)
                },
            )?;
            failed?;
        }
        if self.query.limit > 0 && self.query.files {
            self.ns.scan_prefix(tables::FILE.slot, &below, Some(&start), &mut |key, value| {
                files.push(&key[below.len()..], PathKind::Key, &file_sums(value))
            })?;
        }
        page.merge([directories, files]);
        Ok(Some(node(id)?))
    }

    fn in_flat(
        &self,
        bucket: &Bucket,
        prefix: &str,
        page: &mut Page<'_>,
    ) -> Result<Option<Node>, Failure> {
        let depth = prefix.matches('/').count();
        if depth > PREFIX_DEPTH_MAX || prefix.len() > PREFIX_BYTES_MAX {
            let message = format!(
                "The Ozone Manager keeps sizes only for prefixes of up to {PREFIX_DEPTH_MAX} levels and {PREFIX_BYTES_MAX} bytes"
            );
            return Err(Failure::new(Status::NotSupportedOperation, message));
        }
        let below = [&bucket.rows(), prefix.as_bytes()].concat();
        let node = Node::read(self.store, &rows::prefix_key(depth, &below))?;
        if self.query.limit > 0 && self.query.files {
            self.keys_and_prefixes(&below, depth, page)?;
        } else if self.query.limit > 0 {
            let children = rows::prefix_key(depth + 1, &below);
            let (start, end) = (page.start(&children), prefix_end(&children).unwrap_or_default());
            let range = Range { from: Bound::Included(&start), to: Bound::Excluded(&end) };
            let mut failed = Ok(());
            self.store.visit(USAGE_TABLE, range, &mut |key, value| {
                push_node(page, &key[children.len()..], Node::parse(key, value), &mut failed)
            })?;
            failed?;
        }
        Ok((depth == 0 || node.sums.has_keys()).then_some(node))
    }

    /// Scans the keys directly below a prefix, and seeks past each prefix among them.
    fn keys_and_prefixes(
        &self,
        below: &[u8],
        depth: usize,
        page: &mut Page<'_>,
    ) -> Result<(), DbError> {
        let mut next = Some(page.start(below));
        while let Some(start) = next.take() {
            let mut prefix = None;
            self.ns.scan_prefix(tables::KEY.slot, below, Some(&start), &mut |key, value| {
                let name = &key[below.len()..];
                match memchr::memchr(b'/', name) {
                    Some(slash) => {
                        prefix = Some(key[..=below.len() + slash].to_vec());
                        ControlFlow::Break(())
                    }
                    None if name.is_empty() => ControlFlow::Continue(()),
                    None => page.push(name, PathKind::Key, &file_sums(value)),
                }
            })?;
            let Some(prefix) = prefix else { break };
            let sums = Node::read(self.store, &rows::prefix_key(depth + 1, &prefix))?.sums;
            let marker = &prefix[below.len()..];
            if !sums.has_keys() || page.push(marker, PathKind::Directory, &sums).is_continue() {
                next = prefix_end(&prefix);
            }
        }
        Ok(())
    }
}

/// Adds a directory from within a scan, which cannot return an error itself.
fn push_node(
    page: &mut Page<'_>,
    marker: &[u8],
    node: Result<Node, DbError>,
    failed: &mut Result<(), DbError>,
) -> ControlFlow<()> {
    match node {
        Ok(node) => page.push(marker, PathKind::Directory, &node.sums),
        Err(error) => {
            *failed = Err(error);
            ControlFlow::Break(())
        }
    }
}

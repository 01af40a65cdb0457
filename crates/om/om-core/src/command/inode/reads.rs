//! The queries: status, listings, access, attributes, sizes, the path of an id, and snapshot diffs.

use std::ops::ControlFlow;

use om_proto::inode::{
    Access, Diff, Difference, Entry, Location, Permission, Query, Question, Reply, Summary,
    property,
};
use om_proto::open_file::{self, Holder};
use om_proto::{SnapshotInfo, Status, snapshot};

use super::{Call, check_name, existing, leases, rejected, tokens, tree};
use crate::FeatureLevel;
use crate::command::Caller;
use crate::command::file::list;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::derived::rows::{Node, tree_key};
use crate::namespace::derived::{self, locations};
use crate::namespace::history::View;
use crate::namespace::inodes::{Detail, Inode, InodePath};
use crate::namespace::layout::Bucket;
use crate::namespace::snapshot_roots;
use crate::rows::{attributes, key, replication, tables};
use crate::rules::operation;
use crate::rules::quota::directories::quota_of;
use crate::rules::rights::{self, needs};
use crate::rules::snapshots::{self, Snapshot};

/// The number of entries in a page of a listing, as in HDFS's default of `dfs.ls.limit`.
const PAGE_ENTRIES: usize = 1000;
/// The maximum number of children that one query counts. Further directories are returned without a count.
const COUNTED_CHILDREN_MAX: u32 = 100_000;

/// Answers a query. The caller must flush first if [`Query::needs_flush`] says so.
///
/// # Errors
/// See the [module](super).
pub fn read(query: &Query, ns: &Namespace<'_>, caller: &Caller<'_>) -> Result<Reply, Failure> {
    let ns = &ns.with_link_rule(caller);
    // Cancellations and leases hold even if an older member has lowered the level since.
    if !matches!(query.question, Some(Question::IsCancelled(_) | Question::Renew(_))) {
        operation::check_level(ns, FeatureLevel::INTEGRITY, "This call")?;
    }
    let mut reply = Reply::default();
    match &query.question {
        None => {
            return rejected(
                Status::FeatureNotEnabled,
                "This Ozone Manager does not support the requested query",
            );
        }
        Some(Question::Renew(client)) => ns.cache().renewals.renew(caller.user, client, caller.now),
        Some(Question::IsCancelled(token)) => reply.is_cancelled = tokens::is_cancelled(token, ns)?,
        Some(Question::Locate(id)) => reply.location = Some(locate(query, *id, ns, caller)?),
        Some(Question::Writer(id)) => {
            let bucket = tree(ns, &query.volume, &query.bucket)?;
            reply = leases::writer(ns, &bucket, (&query.path, *id), caller.user)?;
        }
        Some(question) => reply = read_path(query, question, ns, caller)?,
    }
    Ok(reply)
}

fn open_snapshot(ns: &Namespace<'_>, bucket: &Bucket, name: &str) -> Result<Snapshot, Failure> {
    match Snapshot::open(ns, bucket, name)? {
        it if it.is_checkpoint => rejected(
            Status::FeatureNotEnabled,
            format!("The snapshot {name} has Java Ozone's format"),
        ),
        it => Ok(it),
    }
}

fn read_path(
    query: &Query,
    question: &Question,
    live: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Reply, Failure> {
    check_name(&query.path)?;
    let bucket = &tree(live, &query.volume, &query.bucket)?;
    let (snapshot, name) = match snapshot::split(&query.path) {
        Some((snapshot, name)) => (Some(open_snapshot(live, bucket, snapshot)?), name),
        None if query.path == snapshot::DIRECTORY => (None, ""),
        None => (None, &*query.path),
    };
    let view = snapshot.as_ref().map(|it| live.with_view(View::History(it.epoch())));
    let ns = view.as_ref().unwrap_or(live);
    let reply = rights::authorize(
        || needs::of_query(query, name, ns, bucket),
        bucket,
        ns,
        caller,
        |may| {
            let call = Call {
                ns,
                bucket,
                user: caller.user,
                may,
                is_raw: query.is_raw,
                leader: Some(caller),
                detail: match question {
                    Question::Status(_) | Question::Access(_) => Detail::Status,
                    _ => Detail::Whole,
                },
            };
            // The top of a snapshot is an entry of the root.
            if snapshot.is_some() && name.is_empty() {
                may.leaf(&call.resolve("")?, Access::EXECUTE)?;
            }
            match question {
                _ if query.path == snapshot::DIRECTORY => call.snapshot_directory(question),
                _ => call.answer(name, question, query.counts_children),
            }
        },
    )?;
    snapshot.iter().try_for_each(|it| it.check_still_active(live))?;
    Ok(reply)
}

/// The status of an inode. One without a mode is shown as `ofs://` shows it.
pub(super) fn entry(inode: &Inode, user: &str) -> Entry {
    let open = Permission {
        mode: if inode.is_directory() { 0o777 } else { 0o666 },
        owner: inode.ozone_owner().unwrap_or(user),
        group: user,
        acl: "",
    };
    let Permission { mode, owner, group, acl } = inode.permission().unwrap_or(open);
    let [owner, group, acl] = [owner, group, acl].map(str::to_owned);
    let mut entry = Entry {
        id: inode.id(),
        is_directory: inode.is_directory(),
        mode,
        owner,
        group,
        acl,
        ..Entry::default()
    };
    match inode {
        Inode::Root(it) => {
            (entry.modification_time, entry.is_root) = (it.modification_time(), true)
        }
        Inode::Directory(it) => entry.modification_time = it.modification_time,
        Inode::File(it) => {
            (entry.modification_time, entry.access_time) = (it.modification_time, it.creation_time);
            (entry.length, entry.replication) =
                (it.data_size, replication::of_stored(it).required_nodes() as u32);
            entry.is_open = open_file::writer(it).is_some() || Holder::of(it).is_some();
            entry.id *= u64::from(attributes::has_any(&it.metadata));
            entry.children = Some(0);
        }
    }
    entry.access_time = inode
        .attribute(property::ACCESS_TIME)
        .and_then(|it| it.parse().ok())
        .unwrap_or(entry.access_time);
    entry
}

impl Call<'_> {
    fn answer(
        &self,
        name: &str,
        question: &Question,
        counts_children: bool,
    ) -> Result<Reply, Failure> {
        let mut reply = Reply::default();
        match question {
            Question::Xattrs(wanted) => reply.xattrs = self.xattrs(name, &wanted.names)?,
            Question::Summary(_) => reply.summary = Some(self.summary(name)?),
            Question::Diff(diff) => reply.differences = self.diff(name, diff)?,
            Question::List(after) => (reply.entries, reply.has_more) = self.list(name, after)?,
            Question::Access(bits) => {
                if bits & om_proto::inode::SUPERUSER != 0 {
                    self.check_superuser()?;
                }
                let path = self.resolve(name)?;
                self.may.leaf(&path, Access::from_bits(*bits))?;
                reply.entries.push(entry(existing(&path)?, self.user));
            }
            _ => {
                let path = if self.may.binds() {
                    self.resolve(name)
                } else {
                    self.reach(name, Status::FileNotFound)
                }?;
                self.may.status(&path)?;
                reply.entries.push(entry(existing(&path)?, self.user));
            }
        }
        let mut left = if counts_children { COUNTED_CHILDREN_MAX } else { 0 };
        for entry in reply.entries.iter_mut().filter(|it| it.is_directory) {
            entry.children = self.count_children(entry.id, &mut left)?;
        }
        Ok(reply)
    }

    fn count_children(&self, directory: u64, left: &mut u32) -> Result<Option<u32>, Failure> {
        let before = *left;
        for slot in [tables::FILE.slot, tables::DIRECTORY.slot].into_iter().filter(|_| before > 0) {
            self.ns.scan_prefix(slot, &self.bucket.rows_below(directory), None, &mut |_, _| {
                *left = left.saturating_sub(1);
                if *left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
        }
        Ok((*left > 0).then_some(before - *left))
    }

    fn list(&self, name: &str, after: &str) -> Result<(Vec<Entry>, bool), Failure> {
        let path = self.resolve(name)?;
        self.may.list(&path)?;
        let (inode, mut entries) = (existing(&path)?, Vec::new());
        if !inode.is_directory() {
            return Ok((vec![entry(inode, self.user)], false));
        }
        let is_complete = list::visit_inodes(
            self.ns,
            self.bucket,
            (inode.id(), after),
            PAGE_ENTRIES,
            |name, child| {
                entries.push(Entry { name, ..entry(&child, self.user) });
            },
        )?;
        Ok((entries, !is_complete))
    }

    /// Answers a query about `.snapshot`, which has no row. Each snapshot appears in it with the attributes of its root.
    fn snapshot_directory(&self, question: &Question) -> Result<Reply, Failure> {
        let path = self.resolve("")?;
        self.may.leaf(&path, Access::EXECUTE)?;
        let root = Entry { is_root: false, ..entry(existing(&path)?, self.user) };
        let mut entries = match question {
            Question::Status(_) | Question::Access(0) => vec![Entry { id: 0, ..root }],
            Question::List(after) => {
                let active = snapshots::of_bucket(self.ns, self.bucket)?
                    .into_iter()
                    .filter(|it| snapshots::is_active(it) && it.name() > after.as_str());
                let describe = |snapshot: SnapshotInfo| {
                    let root =
                        snapshot_roots::of_snapshot(self.ns, self.bucket, snapshot.snapshot_id)?;
                    Ok(Entry {
                        name: snapshot.name().to_owned(),
                        modification_time: snapshot.creation_time(),
                        is_root: false,
                        ..entry(&Inode::Root(root), self.user)
                    })
                };
                active.map(describe).collect::<Result<_, Failure>>()?
            }
            _ => {
                return rejected(
                    Status::FeatureNotEnabled,
                    "The directory .snapshot can only be listed",
                );
            }
        };
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Reply { entries, ..Reply::default() })
    }

    fn summary(&self, name: &str) -> Result<Summary, Failure> {
        let (path, store) = (self.resolve(name)?, &**self.ns.cache().store());
        self.may
            .status(&path)
            .and_then(|()| self.may.subtree(self.ns, &path, Access::READ_EXECUTE))?;
        let (inode, bucket) =
            (existing(&path)?, Some(&self.bucket.info).filter(|_| path.depth == 0));
        let quota = quota_of(inode);
        let mut summary = Summary {
            name_quota: quota.names.or_else(|| bucket?.quota_in_namespace).unwrap_or(-1).max(-1),
            space_quota: quota.bytes.or_else(|| bucket?.quota_in_bytes).unwrap_or(-1).max(-1),
            ..Summary::default()
        };
        (summary.length, summary.replicated_length, summary.files, summary.directories) =
            match inode.file() {
                Some(file) => (file.data_size, key::replicated_size(file), 1, 0),
                None if self.ns.view().is_some() || !derived::is_ready(store)? => {
                    return rejected(
                        Status::FeatureNotEnabled,
                        format!("The size of {path} is not stored"),
                    );
                }
                None => {
                    let sums = Node::read(store, &tree_key(self.bucket.id(), inode.id()))?.sums;
                    (sums.bytes, sums.replicated_bytes, sums.files, sums.directories + 1)
                }
            };
        Ok(summary)
    }

    fn diff(&self, name: &str, diff: &Diff) -> Result<Vec<Difference>, Failure> {
        let [from, to] = [&diff.from, &diff.to].map(|snapshot| {
            (!snapshot.is_empty())
                .then(|| open_snapshot(self.ns, self.bucket, snapshot))
                .transpose()
        });
        let (snapshots, mut ids) = ([from?, to?], Vec::new());
        let epochs = snapshots.each_ref().map(|it| it.as_ref().map_or(u64::MAX, Snapshot::epoch));
        for epoch in epochs {
            let ns = &self.ns.with_view(View::History(epoch));
            let path = Call { ns, ..*self }.resolve(name)?;
            self.may.subtree(ns, &path, Access::READ)?;
            ids.push(path.leaf().filter(|it| it.is_directory()).map(Inode::id));
        }
        if ids[0].is_none() || ids[0] != ids[1] {
            return rejected(
                Status::FileNotFound,
                format!("/{name} is not the same directory in both snapshots"),
            );
        }
        let differences = snapshots::diff::by_directory(self.ns, self.bucket, epochs, name)?;
        snapshots.iter().flatten().try_for_each(|it| it.check_still_active(self.ns))?;
        Ok(differences)
    }
}

/// Finds the path of an object id. It is returned to the file's writer, and to each user who may see its status.
fn locate(
    query: &Query,
    id: u64,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Location, Failure> {
    if !derived::is_ready(&**ns.cache().store())? {
        return rejected(
            Status::MetadataError,
            "Files cannot be found by their ids while the Ozone Manager rebuilds its usage tables",
        );
    }
    let named =
        (!query.bucket.is_empty()).then(|| tree(ns, &query.volume, &query.bucket)).transpose()?;
    let Some((bucket, path)) = locations::find(ns, named, id)? else {
        return rejected(Status::FileNotFound, "File for given inode path does not exist");
    };
    let path = InodePath::resolve(ns, &bucket, &path)?;
    if path.leaf().map(Inode::id) != Some(id) {
        return rejected(Status::AtomicWriteConflict, "The file was moved while it was located");
    }
    let (volume, name) = bucket.names();
    if path.file().and_then(Holder::of).is_none_or(|it| it.user != caller.user) {
        rights::require(&[needs::to_stat(volume, name, &path.name)], ns, caller)?;
    }
    Ok(Location { volume: volume.to_owned(), bucket: name.to_owned(), path: path.name })
}

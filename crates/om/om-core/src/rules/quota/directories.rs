//! The quotas of directories.
//!
//! The leader checks these quotas before it logs a write, against the derived sums plus the writes that it has admitted since the sums were
//! flushed. So setting a quota, and moving or deleting a tree, counts no rows, and apply does not check directory quotas.

use std::collections::BTreeMap;

use hdds_types::ReplicationConfig;
use om_proto::disks::{self, DiskRequest};
use om_proto::extended::Extended;
use om_proto::inode::{Action, Quota, property};
use om_proto::snapshot::Restore;
use om_proto::{KeyArgs, KeyInfo, OmRequest, Status, Type};

use super::{Amount, DISK_RESERVE, limit_for};
use crate::error::Failure;
use crate::namespace::derived::{
    self,
    rows::{Node, tree_key},
};
use crate::namespace::history::View;
use crate::namespace::inodes::{Inode, InodePath};
use crate::namespace::layout::Bucket;
use crate::namespace::{At, Namespace};
use crate::rows::{attributes, key, replication};
use crate::rules::operation::Operation;
use crate::rules::snapshots::Snapshot;
use crate::rules::snapshots::restore::{Comparison, Difference};
use crate::rules::{lease, parts};

/// What a write adds below one directory that has a quota.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Demand {
    /// The object id of the directory.
    pub directory: u64,
    /// The update id of the directory, which changes when its quota is set.
    pub generation: u64,
    /// A directory that a rename moves here, and whose content therefore counts too. Its sums must be flushed.
    pub moved: Option<u64>,
    bucket: u64,
    path: String,
    quota: Quota,
    more: Amount,
}

pub(crate) fn quota_of(inode: &Inode) -> Quota {
    inode.attribute(property::QUOTA).map(Quota::parse).unwrap_or_default()
}

/// Whether a directory of the bucket may have a quota.
pub(crate) fn has_quotas(bucket: &Bucket) -> bool {
    attributes::get(&bucket.info.metadata, property::HAS_QUOTAS).is_some()
}

/// What is below a directory, as of the last flush.
fn flushed_below(ns: &Namespace<'_>, bucket: u64, directory: u64) -> Result<Amount, Failure> {
    let sums = Node::read(&**ns.cache().store(), &tree_key(bucket, directory))?.sums;
    Ok(Amount::new(sums.replicated_bytes, sums.files + sums.directories))
}

impl Demand {
    /// Returns what the write adds, if that fits beside the flushed rows and `unflushed`.
    ///
    /// # Errors
    /// QUOTA_EXCEEDED; the store failed.
    pub fn check(&self, ns: &Namespace<'_>, unflushed: Amount) -> Result<Amount, Failure> {
        let store = &**ns.cache().store();
        let below = |directory| flushed_below(ns, self.bucket, directory);
        let more = self.more + self.moved.map(below).transpose()?.unwrap_or_default();
        let (after, path) = (below(self.directory)? + Amount::NAME + unflushed + more, &self.path);
        let message = match self.quota {
            Quota { names: Some(quota), .. } if more.names > 0 && after.names > quota => {
                format!(
                    "The NameSpace quota (directories and files) of directory {path} is exceeded: quota={quota} file count={}",
                    after.names
                )
            }
            Quota { bytes: Some(quota), .. } if more.bytes > 0 && after.bytes > quota => {
                format!(
                    "The DiskSpace quota of {path} is exceeded: quota = {quota} B but diskspace consumed = {} B",
                    after.bytes
                )
            }
            _ => return Ok(Amount::default().clamped_add(more)),
        };
        if derived::is_ready(store)? {
            Err(Failure::new(Status::QuotaExceeded, message))
        } else {
            Ok(Amount::default())
        }
    }
}

/// What a whole restore, or one of its batches, adds below the directories that have quotas.
pub(crate) struct RestoreDemands<'a> {
    ns: &'a Namespace<'a>,
    bucket: &'a Bucket,
    /// The net demand on each directory, and the amount that is added there before anything is removed.
    by_directory: BTreeMap<u64, (Demand, Amount)>,
}

impl<'a> RestoreDemands<'a> {
    /// An empty sum; `None` if no directory of the bucket has a quota.
    pub fn new(ns: &'a Namespace<'a>, bucket: &'a Bucket) -> Option<Self> {
        has_quotas(bucket).then(|| Self { ns, bucket, by_directory: BTreeMap::new() })
    }

    /// Adds the restore or deletion of one name.
    pub fn add(&mut self, difference: &Difference) -> Result<(), Failure> {
        let [old, live] = [&difference.old, &difference.live].map(|node| match node {
            Some(node) if node.is_directory => Amount::NAME,
            Some(node) => Amount::new(key::replicated_size(&node.info), 1),
            None => Amount::default(),
        });
        let mut more = old - live;
        if let Some(deleted) = difference.extraneous().filter(|it| it.is_directory) {
            more = more - flushed_below(self.ns, self.bucket.id(), deleted.info.object_id())?;
        }
        let path = InodePath::resolve(self.ns, self.bucket, &difference.name)?;
        for demand in of_path(self.bucket, &path, None, Amount::default()) {
            let (sum, added) =
                self.by_directory.entry(demand.directory).or_insert((demand, Amount::default()));
            sum.more += more;
            *added += Amount::default().clamped_add(more);
        }
        Ok(())
    }

    /// Rejects a restore that leaves a directory above a quota, and with more usage than it has now. The sums must be flushed.
    /// Returns the highest usage of each directory on the way.
    pub fn check(self) -> Result<Vec<(u64, Amount)>, Failure> {
        let mut peaks = Vec::new();
        for (id, (demand, added)) in self.by_directory {
            demand.check(self.ns, Amount::default())?;
            peaks.push((id, flushed_below(self.ns, demand.bucket, id)? + Amount::NAME + added));
        }
        Ok(peaks)
    }
}

/// The demands of one batch of a restore. A restore without a session has no plan, so each batch must fit. Its client sends the deletions first.
fn of_restore_batch(restore: &Restore, ns: &Namespace<'_>) -> Result<Vec<Demand>, Failure> {
    let bucket = ns.bucket(&restore.volume, &restore.bucket)?;
    let Some(mut sum) = RestoreDemands::new(ns, &bucket).filter(|_| !restore.deletes) else {
        return Ok(Vec::new());
    };
    let view = ns.with_view(View::History(Snapshot::open(ns, &bucket, &restore.snapshot)?.epoch()));
    let comparison = Comparison { live: ns, view: &view, bucket: &bucket };
    comparison.of_batch(&restore.names)?.iter().try_for_each(|it| sum.add(it))?;
    Ok(sum.by_directory.into_values().map(|(it, _)| it.in_session(restore.session, ns)).collect())
}

/// How a request makes a path grow.
enum Growth<'a> {
    /// The name is created.
    Name,
    /// The name becomes a file of the size in the arguments.
    File(&'a KeyArgs),
    Commit(&'a om_proto::CommitKeyRequest),
    Upload(&'a KeyArgs),
    Block,
    Rename {
        from: &'a str,
        is_exact: bool,
    },
}

fn growth<'a>(operation: &'a Operation, r: &'a OmRequest) -> Option<([&'a str; 3], Growth<'a>)> {
    let of = |args: &'a KeyArgs, growth| {
        Some(([&*args.volume_name, &args.bucket_name, &args.key_name], growth))
    };
    match operation.extended() {
        Some(Extended::Move(it)) => Some((
            [&it.volume, &it.bucket, &it.to],
            Growth::Rename { from: &it.from, is_exact: true },
        )),
        Some(Extended::ChangeInode(it)) => match it.action.as_ref()? {
            Action::MakeDirectory(_) | Action::Create(_) => {
                Some(([&it.volume, &it.bucket, &it.path], Growth::Name))
            }
            Action::Rename(to) => Some((
                [&it.volume, &it.bucket, &to.to],
                Growth::Rename { from: &it.path, is_exact: to.is_exact },
            )),
            _ => None,
        },
        Some(_) => None,
        None => match r.cmd_type() {
            Type::CreateKey => r
                .create_key_request
                .as_ref()
                .and_then(|it| of(&it.key_args, Growth::File(&it.key_args))),
            Type::CreateFile => of(&r.create_file_request.as_ref()?.key_args, Growth::Name),
            Type::CreateDirectory => {
                of(&r.create_directory_request.as_ref()?.key_args, Growth::Name)
            }
            Type::InitiateMultiPartUpload => {
                of(&r.initiate_multi_part_upload_request.as_ref()?.key_args, Growth::Name)
            }
            Type::AllocateBlock => of(&r.allocate_block_request.as_ref()?.key_args, Growth::Block),
            Type::CommitKey => {
                r.commit_key_request.as_ref().and_then(|it| of(&it.key_args, Growth::Commit(it)))
            }
            Type::CompleteMultiPartUpload => r
                .complete_multi_part_upload_request
                .as_ref()
                .and_then(|it| of(&it.key_args, Growth::Upload(&it.key_args))),
            Type::RenameKey => r.rename_key_request.as_ref().map(|rename| {
                let args = &rename.key_args;
                (
                    [&*args.volume_name, &args.bucket_name, &rename.to_key_name],
                    Growth::Rename { from: &args.key_name, is_exact: false },
                )
            }),
            _ => None,
        },
    }
}

/// The demands of a prepared request. The demands of one path are ordered from the innermost directory outwards.
///
/// # Errors
/// The bucket was deleted meanwhile, or the store failed.
pub fn demands(
    operation: &Operation,
    request: &OmRequest,
    ns: &Namespace<'_>,
) -> Result<Vec<Demand>, Failure> {
    if let Some(Extended::Restore(restore)) = operation.extended() {
        return of_restore_batch(restore, ns);
    }
    let growth = ns.cache().has_inode_settings().then(|| growth(operation, request)).flatten();
    let Some(([volume, bucket, name], growth)) = growth else { return Ok(Vec::new()) };
    let bucket = ns.resolve(volume, bucket)?;
    if !has_quotas(&bucket) {
        return Ok(Vec::new());
    }
    let (mut path, mut source) = (InodePath::resolve(ns, &bucket, name)?, None);
    if let Growth::Rename { from, is_exact } = growth {
        source = Some(InodePath::resolve(ns, &bucket, from)?);
        path = if is_exact { path } else { path.into_target_of(from, ns, &bucket)? };
    }
    let (moved, before) =
        (source.as_ref().and_then(InodePath::leaf), path.file().map_or(0, key::replicated_size));
    let size = |args: &KeyArgs| {
        replication::of_key(args, &bucket.info, ns.agreed)
            .map(|it| it.replicated_size(args.data_size()))
    };
    let after = match growth {
        Growth::Name => 0,
        Growth::File(args) => size(args)?,
        Growth::Commit(it)
            if it.recovery()
                || path.file().is_some_and(|file| lease::closes_acknowledged(it, file)) =>
        {
            // This commit must not be rejected, but its size counts against the next write.
            return Ok(of_path(&bucket, &path, None, Amount::new(size(&it.key_args)?, 0))
                .map(Demand::unlimited)
                .collect());
        }
        Growth::Commit(it) => path.open_key(ns, &bucket, it.client_id)?.map_or(0, |open| {
            replication::of_stored(&open).replicated_size(it.key_args.data_size())
        }),
        Growth::Upload(args) => parts::replicated_size(ns, &bucket, args)?,
        Growth::Block => before + 1,
        Growth::Rename { .. } => moved.and_then(Inode::file).map_or(0, key::replicated_size),
    };
    let more = Amount::new(after, path.missing() as u64) - Amount::new(before, 0);
    let disk_request = DiskRequest::of(&request.client_id)
        .filter(|_| name.split('/').next() == Some(disks::DIRECTORY));
    Ok(of_path(&bucket, &path, source.as_ref(), more).map(|it| it.sent_as(disk_request)).collect())
}

/// The demands of converting a key, which must have its full name.
///
/// # Errors
/// The bucket was deleted meanwhile, or the store failed.
pub fn of_conversion(
    key: &KeyInfo,
    target: ReplicationConfig,
    ns: &Namespace<'_>,
) -> Result<Vec<Demand>, Failure> {
    let bucket = ns.bucket(&key.volume_name, &key.bucket_name)?;
    if !has_quotas(&bucket) {
        return Ok(Vec::new());
    }
    let more = Amount::new(target.replicated_size(key.data_size), 0)
        - Amount::new(key::replicated_size(key), 0);
    Ok(of_path(&bucket, &InodePath::resolve(ns, &bucket, &key.key_name)?, None, more).collect())
}

impl Demand {
    fn sent_as(self, request: Option<DiskRequest>) -> Self {
        let names = limit_for(request, self.quota.names, DISK_RESERVE.names);
        let bytes = limit_for(request, self.quota.bytes, DISK_RESERVE.bytes);
        Self { quota: Quota { names, bytes }, ..self }
    }

    /// The batches of a session may exceed a quota as far as a plan has allowed.
    fn in_session(self, session: u64, ns: &Namespace<'_>) -> Self {
        if session == 0 {
            return self;
        }
        // A directory that this restore has created gets all its former content, whatever its quota.
        if At::index_of(self.directory) > Some(session) {
            return self.unlimited();
        }
        let quotas = (self.quota.bytes, self.quota.names);
        let (bytes, names) =
            ns.cache().restore_peaks.limits(self.bucket, Some(self.directory), quotas);
        Self { quota: Quota { names, bytes }, ..self }
    }

    fn unlimited(self) -> Self {
        Self { quota: Quota::default(), ..self }
    }
}

/// The demands of adding `more` at `path`. A rename from `source` adds nothing to the directories above both names.
fn of_path(
    bucket: &Bucket,
    path: &InodePath,
    source: Option<&InodePath>,
    more: Amount,
) -> impl Iterator<Item = Demand> {
    path.ancestors().iter().enumerate().rev().filter_map(move |(position, inode)| {
        let is_common = source
            .and_then(|it| it.ancestors().get(position))
            .is_some_and(|it| it.id() == inode.id());
        let quota = Some(quota_of(inode)).filter(|it| *it != Quota::default() && !is_common)?;
        Some(Demand {
            directory: inode.id(),
            generation: if let Inode::Directory(it) = inode {
                it.update_id
            } else {
                bucket.info.update_id()
            },
            moved: source.and_then(InodePath::leaf).filter(|it| it.is_directory()).map(Inode::id),
            bucket: bucket.id(),
            path: path.text_at(position),
            quota,
            more,
        })
    })
}

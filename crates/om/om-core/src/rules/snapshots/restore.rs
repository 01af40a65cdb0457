//! What a restore has to change: the differences between a snapshot and its bucket, by name.
//!
//! Planning, the leader's checks and apply all use [`Comparison`], so they agree on what has changed and on what is in the way. Names
//! are literal. In a flat bucket, a directory marker is an ordinary key whose name ends in a slash.

mod changes;
mod growth;

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use om_proto::inode::{Access, Permission, property};
use om_proto::object_lock::Lock;
use om_proto::{KeyInfo, Status, open_file};

pub(crate) use growth::Growth;

use super::diff;
use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Leaf, folder_as_key};
use crate::rows::key;
use crate::rows::{attributes, names, tables};
use crate::rules::permissions::{self, Derivation};

/// A key, or a directory of an FSO bucket, under its full name.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub info: KeyInfo,
    pub is_directory: bool,
}

impl Node {
    /// Looks up a name.
    pub fn find(ns: &Namespace<'_>, bucket: &Bucket, name: &str) -> Result<Option<Self>, Failure> {
        if name.is_empty() {
            return Ok(None);
        }
        if !bucket.layout.is_tree() {
            let key = ns.get(&tables::KEY, &bucket.flat_row(name))?;
            return Ok(key.map(|info| Self { info, is_directory: false }));
        }
        Ok(match bucket.leaf(ns, name)? {
            Leaf::File(info) => Some(Self { info, is_directory: false }),
            Leaf::Folder(info) => Some(Self { info, is_directory: true }),
            Leaf::Free | Leaf::BelowFile(_) => None,
        })
    }

    /// Looks up the last component of `name` in the directory with the id `parent`.
    fn child(
        ns: &Namespace<'_>,
        bucket: &Bucket,
        parent: Option<u64>,
        name: &str,
    ) -> Result<Option<Self>, Failure> {
        let Some(parent) = parent else { return Ok(None) };
        let row = tables::path_key(bucket.volume_id, bucket.id(), parent, names::leaf(name));
        if let Some(directory) = ns.get(&tables::DIRECTORY, &row)? {
            let info = folder_as_key(bucket.names(), directory, name, ns.agreed);
            return Ok(Some(Self { info, is_directory: true }));
        }
        Ok(ns.get(&tables::FILE, &row)?.map(|file| Self {
            info: KeyInfo { key_name: name.to_owned(), ..file },
            is_directory: false,
        }))
    }

    /// Whether readers take the length of the key from the datanodes.
    pub fn is_open(&self) -> bool {
        !self.is_directory && open_file::writer(&self.info).is_some()
    }

    fn permission(&self) -> Option<Permission<'_>> {
        attributes::get(&self.info.metadata, property::PERMISSION).map(Permission::parse)
    }

    fn directory_id(&self) -> Option<u64> {
        self.is_directory.then(|| self.info.object_id())
    }
}

/// A name that differs between the snapshot and the bucket.
#[derive(Clone, Debug)]
pub(crate) struct Difference {
    pub name: String,
    /// What the snapshot has.
    pub old: Option<Node>,
    /// What the bucket has.
    pub live: Option<Node>,
}

impl Difference {
    /// The live key or directory, if the snapshot has none of its kind under the name.
    pub fn extraneous(&self) -> Option<&Node> {
        let old = self.old.as_ref().map(|old| old.is_directory);
        self.live.as_ref().filter(|live| old != Some(live.is_directory))
    }
}

/// A bucket and one of its snapshots.
#[derive(Clone, Copy)]
pub(crate) struct Comparison<'a> {
    pub live: &'a Namespace<'a>,
    /// The namespace as the snapshot has it.
    pub view: &'a Namespace<'a>,
    pub bucket: &'a Bucket,
}

impl Comparison<'_> {
    /// How a name differs; `None` if it does not.
    pub fn of_name(&self, name: &str) -> Result<Option<Difference>, Failure> {
        let [old, live] = [self.view, self.live].map(|ns| Node::find(ns, self.bucket, name));
        self.of_nodes(name, old?, live?)
    }

    fn of_nodes(
        &self,
        name: &str,
        mut old: Option<Node>,
        live: Option<Node>,
    ) -> Result<Option<Difference>, Failure> {
        let is_same = match (&mut old, &live) {
            (None, None) => true,
            (Some(old), Some(live)) if old.is_directory == live.is_directory => {
                diff::follow_conversion(self.live, &mut old.info, &live.info)?;
                // A directory keeps its quota, or stays without one.
                if live.is_directory && self.live.has_level(FeatureLevel::INTEGRITY) {
                    let quota = attributes::get(&live.info.metadata, property::QUOTA);
                    attributes::set(&mut old.info.metadata, property::QUOTA, quota.map(Into::into));
                }
                let [one, other] = [&old.info, &live.info].map(|it| as_written(it.clone()));
                // The row of an open file does not tell how long the file is.
                !old.is_open()
                    && !live.is_open()
                    && one.modification_time == other.modification_time
                    && diff::has_same_content(&one, &other)
            }
            _ => false,
        };
        Ok((!is_same).then(|| Difference { name: name.to_owned(), old, live }))
    }

    /// What restoring these names changes, with the directories above them.
    pub fn of_batch(&self, names: &[String]) -> Result<Vec<Difference>, Failure> {
        let (mut differences, mut seen) = (Vec::new(), BTreeSet::new());
        for name in names {
            let Some(own) = self.of_name(name)?.filter(|it| it.old.is_some()) else { continue };
            let all = self.missing_parents(name)?.into_iter().chain([own]);
            differences.extend(all.filter(|it| seen.insert(it.name.clone())));
        }
        Ok(differences)
    }

    /// Returns the difference for a directory that holds both restored and newer files, and so grants only what both its modes grant. If it had
    /// another owner, it goes to `interim_owner`, or stays with the present owner if that is `None`.
    pub fn without_widening(
        &self,
        difference: Difference,
        interim_owner: Option<&str>,
    ) -> Result<Option<Difference>, Failure> {
        let Some(info) = self.narrowed_directory(&difference, interim_owner) else {
            return Ok(Some(difference));
        };
        self.of_nodes(&difference.name, Some(Node { info, is_directory: true }), difference.live)
    }

    /// A directory of the snapshot without the access that the live one denies; `None` unless that changes it.
    pub fn narrowed_directory(
        &self,
        difference: &Difference,
        interim_owner: Option<&str>,
    ) -> Option<KeyInfo> {
        let is_enforced = attributes::is_enforced(&self.bucket.info);
        let pair = difference.old.as_ref().zip(difference.live.as_ref());
        let (old, live) =
            pair.filter(|(old, live)| is_enforced && old.is_directory && live.is_directory)?;
        let mut info = old.info.clone();
        let derivation = Derivation::PartialRestore { interim_owner };
        permissions::derive(self.bucket, &mut info, &live.info, derivation);
        (!diff::has_same_content(&info, &old.info)).then_some(info)
    }

    /// Rejects a restore into a directory that another user has created in place of a private one, because that user would get the restored files.
    pub fn check_same_owner(&self, difference: &Difference) -> Result<(), Failure> {
        let Difference { name, old: Some(old), live: Some(live) } = difference else {
            return Ok(());
        };
        let (then, now) = (old.permission(), live.permission());
        let is_replaced =
            old.directory_id().zip(live.directory_id()).is_some_and(|(old, live)| old != live);
        let owner = now.map_or(live.info.owner_name(), |it| it.owner);
        // Apply cannot look up groups, so the user may be in any.
        let was_open = |mode: &Permission<'_>| mode.allows(owner, |_| None, Access::READ_EXECUTE);
        let Some(then) = then.filter(|it| it.owner != owner && !was_open(it)) else {
            return Ok(());
        };
        if !is_replaced || !attributes::is_enforced(&self.bucket.info) {
            return Ok(());
        }
        let message = format!(
            "Failed to restore into {name}: it was a private directory of {}, and is now another one of {owner}. Rename it, or \
             restore {name} with --delete",
            then.owner
        );
        Err(Failure::new(Status::FileAlreadyExists, message))
    }

    /// [`Self::check_same_owner`] for the directories above a name.
    pub fn check_same_owners_above(&self, name: &str) -> Result<(), Failure> {
        for parent in self.parents(name).filter(|_| attributes::is_enforced(&self.bucket.info)) {
            self.of_name(parent)?.iter().try_for_each(|it| self.check_same_owner(it))?;
        }
        Ok(())
    }

    /// The directories above a name that only the snapshot has, outermost first.
    pub fn missing_parents(&self, name: &str) -> Result<Vec<Difference>, Failure> {
        let (mut missing, is_tree) = (Vec::new(), self.bucket.layout.is_tree());
        for parent in self.parents(name).rev() {
            let name = if is_tree { parent.to_owned() } else { format!("{parent}/") };
            let live = Node::find(self.live, self.bucket, &name)?;
            match &live {
                Some(live) if live.is_directory => break,
                Some(_) if !is_tree => continue,
                _ => {}
            }
            if let old @ Some(_) = Node::find(self.view, self.bucket, &name)? {
                missing.insert(0, Difference { name, old, live });
            }
        }
        Ok(missing)
    }

    fn parents<'n>(&self, name: &'n str) -> impl DoubleEndedIterator<Item = &'n str> + use<'n> {
        let path = name.strip_suffix('/').unwrap_or(name);
        let path = if self.bucket.layout.normalizes() { path } else { "" };
        path.match_indices('/').map(move |(slash, _)| &path[..slash])
    }

    /// Rejects the restore of a name if it is invalid, or if something is in its way that `is_deleted` does not accept.
    pub fn check_restorable(
        &self,
        difference: &Difference,
        is_deleted: impl Fn(&str) -> bool,
    ) -> Result<(), Failure> {
        let name = difference.name.as_str();
        names::check_not_snapshot(name, "create")?;
        crate::rules::versions::check_name(self.bucket, name)?;
        check_whole(difference)?;
        if let Some(live) = difference.extraneous().filter(|_| !is_deleted(name)) {
            return Err(conflict(name, name, live.is_directory));
        }
        if !self.bucket.layout.has_markers() || difference.live.is_some() {
            return Ok(());
        }
        // A rename can put a key below a file or beside a marker of its name. If the snapshot has both, both come back.
        let twin = name.strip_suffix('/').map_or_else(|| format!("{name}/"), str::to_owned);
        for other in self.parents(name).chain([twin.as_str()]).filter(|it| !is_deleted(it)) {
            if Node::find(self.live, self.bucket, other)?.is_some()
                && Node::find(self.view, self.bucket, other)?.is_none()
            {
                return Err(conflict(name, other, other.ends_with('/')));
            }
        }
        Ok(())
    }
}

/// Rejects a key that was stored with missing blocks, unless the bucket has it in that state.
fn check_whole(difference: &Difference) -> Result<(), Failure> {
    let [old, live] = [&difference.old, &difference.live].map(|node| {
        let key = &node.as_ref().filter(|node| !node.is_open())?.info;
        Some((key.data_size, key::length_of(key.latest_blocks())))
    });
    let Some((size, length)) = old.filter(|(size, length)| size != length && old != live) else {
        return Ok(());
    };
    let message = format!(
        "Failed to restore {}: it is corrupt in the snapshot, with the size {size} but blocks of {length} bytes. Restore the other \
         paths separately",
        difference.name
    );
    Err(Failure::new(Status::InvalidSnapshotError, message))
}

fn conflict(name: &str, obstacle: &str, is_directory: bool) -> Failure {
    let (status, kind) = match is_directory {
        true => (Status::NotAFile, "directory"),
        false => (Status::FileAlreadyExists, "file"),
    };
    let obstacle = obstacle.trim_end_matches('/');
    let message = format!(
        "Failed to restore {name}: {obstacle} is a {kind} now. Delete it, or restore {obstacle} with --delete"
    );
    Failure::new(status, message)
}

/// A key without its lease, its growth and its Object Lock, which belong to the version that was written.
pub(crate) fn as_written(mut key: KeyInfo) -> KeyInfo {
    let is_dropped = |name: &str| {
        om_proto::open_file::is_mark(name)
            || name == property::GROWTH
            || Lock::PROPERTIES.contains(&name)
    };
    key.metadata.retain(|pair| !is_dropped(&pair.key));
    key
}

/// Visits the rows with a prefix until `visit` fails.
fn try_scan(
    ns: &Namespace<'_>,
    slot: usize,
    prefix: &[u8],
    mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut visited = Ok(());
    ns.scan_prefix(slot, prefix, None, &mut |row, value| {
        visited = visit(row, value);
        if visited.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    visited
}

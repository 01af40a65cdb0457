//! `fs.protected.directories`: directories of FSO buckets that no user can delete or rename while they have entries.
//!
//! The leader checks its own setting before it logs a request. A directory can gain entries before the log entry is applied. So the log entry
//! names the protected directories that it may remove, and apply checks them again without depending on the setting.

use std::collections::BTreeMap;

use om_proto::extended::Extended;
use om_proto::inode::Action;
use om_proto::{OmRequest, Type};

use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::inodes::{Detail, Inode, InodePath};
use crate::namespace::layout::Bucket;
use crate::rows::names::TRASH;
use crate::rows::schemas::om_log::ProtectedDirectory;
use crate::rules::Rules;
use crate::rules::extension::Extension;
use crate::rules::operation::Operation;
use crate::rules::rights::denied;
use crate::rules::transaction::Transaction;

/// The settings that protect directories.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ProtectedDirectories {
    /// The protected paths, without leading and trailing slashes.
    paths: Vec<String>,
    /// `dfs.protected.subdirectories.enable`.
    pub includes_subdirectories: bool,
    /// The volume and bucket of `ozonide.hdfs.root`, in which the paths are. Without it the OM cannot tell which root the gateways
    /// have, so a path counts in every bucket, and also as `/VOLUME/BUCKET/DIRECTORY`.
    pub root: Option<(String, String)>,
}

impl ProtectedDirectories {
    /// Protects a directory. Returns false unless the path is absolute and has no scheme, which HDFS requires too.
    pub fn add(&mut self, path: &str) -> bool {
        let parts: Vec<&str> = path.split('/').filter(|it| !["", "."].contains(it)).collect();
        let is_valid = path.starts_with('/') && !parts.contains(&"..");
        self.paths.extend((is_valid && !parts.is_empty()).then(|| parts.join("/")));
        is_valid
    }

    /// The protected names in a bucket. The empty one is the bucket itself.
    fn names_in(&self, ns: &Namespace<'_>, bucket: &Bucket) -> Result<Vec<&str>, Failure> {
        let is_this = |volume: &str, name: &str| match ns.resolve(volume, name) {
            Err(Failure::Rejected(_)) => Ok(false),
            found => found.map(|it| it.id() == bucket.id()),
        };
        let mut names: Vec<&str> = self.paths.iter().map(String::as_str).collect();
        if let Some((volume, name)) = &self.root {
            return Ok(if is_this(volume, name)? { names } else { Vec::new() });
        }
        for (volume, rest) in self.paths.iter().filter_map(|it| it.split_once('/')) {
            let (name, inside) = rest.split_once('/').unwrap_or((rest, ""));
            names.extend(is_this(volume, name)?.then_some(inside));
        }
        Ok(names)
    }

    /// Rejects the deletion or rename of any of these names, with all below it.
    pub(crate) fn check<'n>(
        &self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        names: impl IntoIterator<Item = &'n str>,
    ) -> Result<(), Failure> {
        check_empty(&self.concerned(ns, bucket, names)?, ns, bucket)
    }

    /// The directories that must be empty for the deletion or rename of these names.
    fn concerned<'n>(
        &self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        names: impl IntoIterator<Item = &'n str>,
    ) -> Result<Vec<ProtectedDirectory>, Failure> {
        if self.paths.is_empty() || !bucket.layout.is_tree() {
            return Ok(Vec::new());
        }
        let mut denials = BTreeMap::new();
        let protected = self.names_in(ns, bucket)?;
        for name in names {
            let name = bucket.key_name(name);
            let name = name.trim_matches('/');
            // The trash must be emptied even if it is below a protected `/user`.
            let is_trash = name.split('/').any(|it| it == TRASH);
            for &directory in &protected {
                let (kind, guarded) = if directory == name {
                    ("non-empty protected directory", name)
                } else if is_below(directory, name) {
                    ("non-empty protected subdirectory", directory)
                } else if self.includes_subdirectories && is_below(name, directory) && !is_trash {
                    ("subdirectory under protected subdirectory", name)
                } else {
                    continue;
                };
                denials.entry(guarded.to_owned()).or_insert_with(|| {
                    format!("Cannot delete/rename {kind} /{directory} (fs.protected.directories)")
                });
            }
        }
        let (volume, bucket) = bucket.names();
        let directory = |(name, denial)| ProtectedDirectory {
            volume: volume.to_owned(),
            bucket: bucket.to_owned(),
            name,
            denial,
        };
        Ok(denials.into_iter().map(directory).collect())
    }
}

fn find(ns: &Namespace<'_>, bucket: &Bucket, name: &str) -> Result<Option<Inode>, Failure> {
    Ok(InodePath::resolve_with(Detail::Status, ns, bucket, name)?.leaf().cloned())
}

/// The object id of a directory, if it has entries.
fn id_if_filled(ns: &Namespace<'_>, bucket: &Bucket, name: &str) -> Result<Option<u64>, Failure> {
    let Some(inode) = find(ns, bucket, name)? else { return Ok(None) };
    Ok(inode.has_children(ns, bucket)?.then(|| inode.id()))
}

fn check_empty(
    directories: &[ProtectedDirectory],
    ns: &Namespace<'_>,
    bucket: &Bucket,
) -> Result<(), Failure> {
    for directory in directories {
        if id_if_filled(ns, bucket, &directory.name)?.is_some() {
            return denied(directory.denial.clone());
        }
    }
    Ok(())
}

fn is_below(name: &str, directory: &str) -> bool {
    directory.is_empty() || name.strip_prefix(directory).is_some_and(|rest| rest.starts_with('/'))
}

/// Rejects a prepared request that would delete or move a protected directory, and returns those that apply has to check again.
pub(crate) fn check(
    operation: &Operation,
    request: &OmRequest,
    ns: &Namespace<'_>,
    rules: &Rules,
) -> Result<Vec<ProtectedDirectory>, Failure> {
    if rules.protected.paths.is_empty() {
        return Ok(Vec::new());
    }
    // A restore checks its own deletions, since only it knows which of its names are deleted.
    if let Some(Extended::Restore(restore)) = operation.extended() {
        let names = restore.names.iter().map(String::as_str).filter(|name| !name.is_empty());
        return rules.protected.concerned(
            ns,
            &ns.resolve(&restore.volume, &restore.bucket)?,
            names,
        );
    }
    let Some((volume, name, trees)) = removed_trees(operation, request) else {
        return Ok(Vec::new());
    };
    // The deletion of a link leaves its source alone.
    if request.cmd_type() == Type::DeleteBucket
        && !ns.bucket_row(volume, name).is_ok_and(|it| it.source_bucket.is_none())
    {
        return Ok(Vec::new());
    }
    let bucket = ns.resolve(volume, name)?;
    let concerned = rules.protected.concerned(ns, &bucket, trees)?;
    check_empty(&concerned, ns, &bucket)?;
    Ok(concerned)
}

/// Passes the result of [`check`] to [`enforce`].
pub(crate) fn add_to_entry(
    protected_directories: Vec<ProtectedDirectory>,
    request: &mut OmRequest,
    ns: &Namespace<'_>,
) {
    if !protected_directories.is_empty() && ns.has_level(FeatureLevel::ACCOUNT) {
        Extension { protected_directories, ..Extension::default() }.add_to(request);
    }
}

/// Runs the handler of an entry, and rejects it if a protected directory that had entries is no longer in its place.
pub(crate) fn enforce(
    tx: &mut Transaction<'_, '_>,
    apply: impl FnOnce(&mut Transaction<'_, '_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut filled = Vec::new();
    if tx.ns.has_level(FeatureLevel::ACCOUNT) {
        for directory in tx.extension().protected_directories {
            let bucket = match tx.ns.bucket(&directory.volume, &directory.bucket) {
                // The handler reports a missing bucket.
                Err(Failure::Rejected(_)) => continue,
                found => found?,
            };
            if bucket.layout.is_tree()
                && let Some(id) = id_if_filled(tx.ns, &bucket, &directory.name)?
            {
                filled.push((bucket, directory, id));
            }
        }
    }
    apply(tx)?;
    for (bucket, directory, id) in filled {
        if find(tx.ns, &bucket, &directory.name)?.is_none_or(|inode| inode.id() != id) {
            return denied(directory.denial);
        }
    }
    Ok(())
}

/// The volume, the bucket, and the names that a request removes even if they have entries.
fn removed_trees<'a>(
    operation: &'a Operation,
    request: &'a OmRequest,
) -> Option<(&'a str, &'a str, Vec<&'a str>)> {
    let one = |volume: &'a str, bucket: &'a str, name: &'a str| Some((volume, bucket, vec![name]));
    match operation {
        Operation::Ozone(Type::DeleteKey) => {
            let args =
                Some(&request.delete_key_request.as_ref()?.key_args).filter(|it| it.recursive())?;
            one(&args.volume_name, &args.bucket_name, &args.key_name)
        }
        Operation::Ozone(Type::RenameKey) => {
            let args = &request.rename_key_request.as_ref()?.key_args;
            one(&args.volume_name, &args.bucket_name, &args.key_name)
        }
        Operation::Ozone(Type::DeleteKeys) => {
            let args = request.delete_keys_request.as_ref()?.delete_keys.as_ref()?;
            Some((
                &args.volume_name,
                &args.bucket_name,
                args.keys.iter().map(String::as_str).collect(),
            ))
        }
        // Deleting a bucket with entries would fail anyway. But a recursive deletion sends this request first, and learns from the denial that
        // it must not begin.
        Operation::Ozone(Type::DeleteBucket) if request.s3_authentication.is_none() => {
            let body = request.delete_bucket_request.as_ref()?;
            one(&body.volume_name, &body.bucket_name, "")
        }
        _ => match operation.extended()? {
            Extended::Move(it) => one(&it.volume, &it.bucket, &it.from),
            Extended::ChangeInode(it)
                if matches!(it.action, Some(Action::Rename(_) | Action::Delete(_))) =>
            {
                one(&it.volume, &it.bucket, &it.path)
            }
            _ => None,
        },
    }
}

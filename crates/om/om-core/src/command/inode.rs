//! The calls of a NameNode ([`om_proto::inode`]).
//!
//! HDFS interleaves its checks of permissions and of state, and clients see which fails first. So each change has one function with
//! both. The leader runs it for the caller, and apply runs it again without restrictions.
//!
//! A rejection's status stands for one of HDFS's exceptions. FEATURE_NOT_ENABLED means that only Ozone's own requests may serve the call.

mod attributes;
mod content;
mod create;
mod leases;
mod names;
mod reads;
pub(crate) mod tokens;
mod xattrs;

use om_proto::inode::{Action, Change, Stamp, property};
use om_proto::{CreateFileRequest, KeyArgs, KeyInfo, Status};
pub use reads::read;

use crate::command::{Caller, Transaction};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::inodes::{Detail, Inode, InodePath};
use crate::namespace::layout::Bucket;
use crate::rows::attributes::is_enforced;
use crate::rules::rights::{self, ModeCheck, denied, needs};
use crate::rules::{limits, snapshots};

fn rejected<T>(status: Status, message: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::new(status, message))
}

/// The context in which a call is checked.
struct Call<'a> {
    ns: &'a Namespace<'a>,
    bucket: &'a Bucket,
    user: &'a str,
    may: &'a ModeCheck<'a>,
    is_raw: bool,
    /// The caller, with the leader's clock and settings; `None` during apply.
    leader: Option<&'a Caller<'a>>,
    detail: Detail,
}

impl Call<'_> {
    fn reach(&self, name: &str, below_file: Status) -> Result<InodePath, Failure> {
        let path = InodePath::resolve_with(self.detail, self.ns, self.bucket, name)?;
        self.may.traverse(&path)?;
        match path.ancestors().iter().position(|it| !it.is_directory()) {
            Some(position) => {
                rejected(below_file, format!("{} (is not a directory)", path.text_at(position)))
            }
            None => Ok(path),
        }
    }

    /// Resolves a name that should exist. With permissions, HDFS reports a file above it as a denial.
    fn resolve(&self, name: &str) -> Result<InodePath, Failure> {
        self.reach(
            name,
            if is_enforced(&self.bucket.info) {
                Status::PermissionDenied
            } else {
                Status::FileNotFound
            },
        )
    }

    /// Resolves a name that is to be created.
    fn resolve_new(&self, name: &str) -> Result<InodePath, Failure> {
        if let Some(leader) = self.leader {
            limits::check_key_name(name)?;
            if leader.rules.key_characters_checked {
                crate::rows::names::check_key_characters(name)?;
            }
        }
        self.reach(name, Status::NotAFile)
    }

    fn check_superuser(&self) -> Result<(), Failure> {
        match self.may.is_superuser {
            true => Ok(()),
            false => denied(format!(
                "Access denied for user {}. Superuser privilege is required",
                self.user
            )),
        }
    }

    /// Checks a change, and returns the paths that it affects, beginning with that of `name`.
    fn check(&self, name: &str, action: &Action) -> Result<Vec<InodePath>, Failure> {
        if self.is_raw {
            self.check_superuser()?;
        }
        let paths = match action {
            Action::MakeDirectory(it) => vec![self.check_directory(name, it)?],
            Action::Create(it) => vec![self.check_create(name, it)?],
            Action::Append(it) => vec![self.check_append(name, it)?],
            Action::Resume(it) => vec![self.check_resume(name, it)?],
            Action::Truncate(length) => vec![self.check_truncate(name, *length)?],
            Action::Concat(sources) => self.check_concat(name, &sources.names)?,
            Action::Rename(it) => self.check_rename(name, it)?,
            Action::Delete(it) => vec![self.check_delete(name, it)?],
            edit => vec![self.check_edit(name, edit)?],
        };
        for path in &paths {
            check_writable(&path.name)?;
            if path
                .name
                .rsplit('/')
                .take(path.missing())
                .any(|it| it == om_proto::snapshot::DIRECTORY)
            {
                return rejected(Status::InvalidRequest, "\".snapshot\" is a reserved name.");
            }
        }
        Ok(paths)
    }
}

fn existing(path: &InodePath) -> Result<&Inode, Failure> {
    path.leaf()
        .ok_or_else(|| Failure::new(Status::FileNotFound, format!("File does not exist: {path}")))
}

fn existing_file(path: &InodePath) -> Result<&KeyInfo, Failure> {
    existing(path)?
        .file()
        .ok_or_else(|| Failure::new(Status::FileNotFound, format!("Path is not a file: {path}")))
}

fn tree(ns: &Namespace<'_>, volume: &str, name: &str) -> Result<Bucket, Failure> {
    match ns.resolve(volume, name)? {
        bucket if bucket.layout.is_tree() => Ok(bucket),
        _ => rejected(
            Status::FeatureNotEnabled,
            format!("The bucket /{volume}/{name} does not have the layout FILE_SYSTEM_OPTIMIZED"),
        ),
    }
}

/// Whether the path of a change is a file at present. The lookup also caches the rows that the change will read.
pub fn names_file(change: &Change, ns: &Namespace<'_>) -> bool {
    let ns = &ns.ahead();
    tree(ns, &change.volume, &change.bucket).is_ok_and(|bucket| {
        let path = InodePath::resolve_with(Detail::Status, ns, &bucket, &change.path);
        path.is_ok_and(|path| path.file().is_some())
    })
}

/// Rejects a name that is not normalized, or has a colon. Clients normalize their names.
fn check_name(name: &str) -> Result<(), Failure> {
    if !name.is_empty() && (!crate::rows::names::is_normal(name) || name.contains(':')) {
        return rejected(Status::InvalidKeyName, format!("Invalid file name: /{name:.1000}"));
    }
    Ok(())
}

fn check_writable(name: &str) -> Result<(), Failure> {
    crate::rows::names::check_not_snapshot(name, "change").or_else(|_| {
        rejected(Status::InvalidSnapshotError, "Modification on a read-only snapshot is disallowed")
    })
}

fn action_of(change: &Change) -> Result<&Action, Failure> {
    let unknown = || {
        Failure::new(
            Status::FeatureNotEnabled,
            "This Ozone Manager does not support the requested change",
        )
    };
    change.action.as_ref().ok_or_else(unknown)
}

/// Summarizes what most affects the access to each path: how many components are missing, and the permission of the last existing one. Apply
/// rejects a change if this differs from what the leader has checked.
fn fingerprints(paths: &[InodePath]) -> Vec<String> {
    let of = |path: &InodePath| {
        let permission = path.inodes.last().and_then(|it| it.attribute(property::PERMISSION));
        format!("{};{}", path.missing(), permission.unwrap_or_default())
    };
    paths.iter().map(of).collect()
}

/// Checks a change on the leader, and completes it for the log. `file` is the `CreateFileRequest` that comes with a creation.
pub(super) fn prepare(
    change: &mut Change,
    file: &mut Option<Box<CreateFileRequest>>,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let (bucket, action) = (tree(ns, &change.volume, &change.bucket)?, action_of(change)?);
    let others = match action {
        Action::Rename(it) => std::slice::from_ref(&it.to),
        Action::Concat(it) => &it.names,
        _ => &[],
    };
    others
        .iter()
        .chain([&change.path])
        .try_for_each(|name| check_name(name).and(check_writable(name)))?;
    let mut stamp = Stamp { now: caller.now, ..Stamp::default() };
    let needs = || needs::of_change(change, ns, &bucket);
    rights::authorize(needs, &bucket, ns, caller, |may| {
        let call = Call {
            ns,
            bucket: &bucket,
            user: caller.user,
            may,
            is_raw: change.is_raw,
            leader: Some(caller),
            detail: match action {
                Action::Rename(_) | Action::Delete(_) => Detail::Status,
                _ => Detail::Whole,
            },
        };
        let paths = call.check(&change.path, action)?;
        if may.binds() {
            stamp.checked = fingerprints(&paths);
        }
        if let Some(inode) = paths[0].leaf().filter(|it| it.permission().is_none()) {
            stamp.initial_permission = attributes::initial_permission(inode, &bucket, caller);
        }
        Ok(())
    })?;
    match action {
        Action::MakeDirectory(_) => {
            stamp.primary_group = caller.groups.primary(caller.user).unwrap_or_default().to_string()
        }
        Action::Append(_) | Action::Resume(_) => stamp.writer = caller.unique_id,
        _ => {}
    }
    let (volume, name) = bucket.names();
    (change.volume, change.bucket, change.stamp) =
        (volume.to_owned(), name.to_owned(), Some(stamp));
    *file = create::prepare(change, file.take(), &bucket, ns, caller)?;
    Ok(())
}

/// A change while it is applied.
struct Edit<'e, 'a, 'n> {
    tx: &'e mut Transaction<'a, 'n>,
    bucket: Bucket,
    stamp: &'e Stamp,
}

impl Edit<'_, '_, '_> {
    /// The arguments with which the handler of one of Ozone's requests acts on `path`.
    fn args(&self, path: &InodePath) -> KeyArgs {
        KeyArgs {
            volume_name: self.bucket.info.volume_name.clone(),
            bucket_name: self.bucket.info.bucket_name.clone(),
            key_name: path.name.clone(),
            modification_time: Some(self.stamp.now),
            ..KeyArgs::default()
        }
    }
}

pub(super) fn apply(
    change: &Change,
    file: Option<Box<CreateFileRequest>>,
    tx: &mut Transaction<'_, '_>,
) -> Result<(), Failure> {
    let (bucket, action) = (tree(tx.ns, &change.volume, &change.bucket)?, action_of(change)?);
    let Some(stamp) = &change.stamp else {
        return rejected(Status::InvalidRequest, "The change was not prepared");
    };
    let may = &ModeCheck::unrestricted(tx.ns, &bucket);
    let call = Call {
        ns: tx.ns,
        bucket: &bucket,
        user: tx.user,
        may,
        is_raw: change.is_raw,
        leader: None,
        detail: Detail::Whole,
    };
    let mut paths = call.check(&change.path, action)?;
    let (path, mut edit) = (&paths[0], Edit { tx, bucket, stamp });
    if !stamp.checked.is_empty() && stamp.checked != fingerprints(&paths) {
        return conflict(path);
    }
    match action {
        Action::MakeDirectory(it) => edit.make_directory(path, *it),
        Action::Create(it) => edit.create(path, it, *file.unwrap_or_default()),
        Action::Append(it) => edit.append(path, it),
        Action::Resume(it) => edit.resume(path, it),
        Action::Truncate(_) | Action::Concat(_)
            if snapshots::has_checkpoints(edit.tx.ns, &edit.bucket)? =>
        {
            edit.begin_migration()
        }
        Action::Truncate(length) => edit.truncate(path, *length),
        Action::Concat(_) => edit.concat(path, &paths[1..]),
        Action::Rename(_) => edit.rename(paths.swap_remove(0), &paths[0]),
        Action::Delete(_) => edit.unlink(paths.swap_remove(0)),
        other => edit.set_attributes(path, other),
    }
}

/// Rejects a change whose path was changed concurrently, so that the client retries it.
fn conflict<T>(path: &InodePath) -> Result<T, Failure> {
    rejected(Status::AtomicWriteConflict, format!("{path} was changed concurrently"))
}

//! What modes and POSIX ACLs allow along a path, with the checks and messages of the HDFS Permissions Guide.

use std::cell::Cell;
use std::ops::ControlFlow;
use std::sync::Arc;

use om_proto::inode::{Access, Permission, property};
use om_proto::open_file::{self, Holder};
use om_proto::ozone_obj::ObjectType;
use om_proto::{KeyInfo, Status};

use super::Right;
use super::gate::Gate;
use super::needs::{Need, Purpose};
use crate::error::Failure;
use crate::namespace::history::View;
use crate::namespace::inodes::{Detail, Inode, InodePath};
use crate::namespace::layout::Bucket;
use crate::namespace::{Namespace, each_row, uploads};
use crate::rows::names::{moves_into_trash, trash_user};
use crate::rows::{attributes, tables};
use crate::rules::lease;

/// Checks one caller in one bucket. An inode that does not exist passes, and so does one without a mode.
pub(crate) struct ModeCheck<'a> {
    ns: &'a Namespace<'a>,
    bucket: &'a Bucket,
    /// `None` if modes do not apply to the caller.
    gate: Option<&'a Gate<'a>>,
    /// The caller may give files away, set quotas and see trusted attributes.
    pub is_superuser: bool,
    /// Whether Ozone's ACLs must allow the request too, because a check has met an inode without a mode, or a mode from before modes were enforced.
    pub(super) needs_acls: Cell<bool>,
}

pub(crate) fn denied<T>(message: String) -> Result<T, Failure> {
    Err(Failure::new(Status::PermissionDenied, message))
}

impl<'a> ModeCheck<'a> {
    /// Allows everything.
    pub fn unrestricted(ns: &'a Namespace<'a>, bucket: &'a Bucket) -> Self {
        Self { ns, bucket, gate: None, is_superuser: true, needs_acls: Cell::new(false) }
    }

    pub(super) fn new(
        gate: &'a Gate<'a>,
        bucket: &'a Bucket,
        binds: bool,
    ) -> Result<Self, Failure> {
        let is_superuser = gate.is_superuser(bucket)?;
        let check = Self {
            gate: (binds && !is_superuser).then_some(gate),
            is_superuser,
            ..Self::unrestricted(gate.ns, bucket)
        };
        check.note_view(gate.ns);
        Ok(check)
    }

    /// Requires Ozone's ACLs too for a snapshot from before modes were enforced. Its modes may merely reflect a client's umask, and no `chmod`
    /// can change them. The same holds for checkpoints, since Java Ozone never enforces modes.
    fn note_view(&self, ns: &Namespace<'_>) {
        let is_older = ns.view().is_some_and(|view| match view {
            View::History(epoch) => Some(*epoch) < attributes::enforced_since(&self.bucket.info),
            View::Checkpoint(_) => true,
        });
        self.needs_acls.update(|it| it || is_older && self.binds());
    }

    /// Whether any check can fail.
    pub fn binds(&self) -> bool {
        self.gate.is_some()
    }

    /// Otherwise modes only restrict, and there are no rules for inodes without one.
    fn is_enforced(&self) -> bool {
        attributes::is_enforced(&self.bucket.info)
    }

    pub fn may_use_group(&self, group: &str) -> bool {
        self.gate.is_none_or(|gate| gate.membership(group) == Some(true))
    }

    /// Whether this is the root as a snapshot has it.
    fn is_earlier_root(&self, inode: &Inode) -> bool {
        matches!(inode, Inode::Root(root) if !Arc::ptr_eq(root, &self.bucket.info))
    }

    /// For the root of a snapshot, the present root must grant the access too, so that one `chmod` can close a bucket with all its snapshots.
    pub(super) fn inode(
        &self,
        inode: &Inode,
        access: Access,
        path: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        self.permission(inode, access, path)?;
        if self.is_earlier_root(inode) {
            self.permission(&Inode::Root(self.bucket.info.clone()), access, || "/".to_owned())?;
        }
        Ok(())
    }

    fn permission(
        &self,
        inode: &Inode,
        access: Access,
        path: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        let Some(gate) = self.gate else { return Ok(()) };
        let Some(permission) = inode.permission() else {
            self.needs_acls.update(|it| it || access != Access::EXECUTE);
            return Ok(());
        };
        let user = gate.caller.user;
        if permission.allows(user, |group| gate.membership(group), access) {
            return Ok(());
        }
        denied(format!(
            "Permission denied: user={user}, access={}, inode=\"{}\":{}:{}:{}{}",
            access.name(),
            path(),
            permission.owner,
            permission.group,
            if inode.is_directory() { 'd' } else { '-' },
            permission.symbols()
        ))
    }

    fn at(&self, path: &InodePath, position: Option<usize>, access: Access) -> Result<(), Failure> {
        let Some((position, inode)) = position.and_then(|at| Some((at, path.inodes.get(at)?)))
        else {
            return Ok(());
        };
        self.inode(inode, access, || path.text_at(position))
    }

    /// Checks that the caller may traverse the directories above the name. All other checks assume that this one has passed.
    pub fn traverse(&self, path: &InodePath) -> Result<(), Failure> {
        let directories =
            path.ancestors().iter().take_while(|it| self.binds() && it.is_directory());
        directories
            .enumerate()
            .filter(|(_, directory)| {
                let permission = directory.attribute(property::PERMISSION);
                self.is_earlier_root(directory)
                    || !permission.is_none_or(Permission::lets_all_execute)
            })
            .try_for_each(|(position, _)| self.at(path, Some(position), Access::EXECUTE))
    }

    /// Checks that the caller may see the status.
    pub fn status(&self, path: &InodePath) -> Result<(), Failure> {
        self.leaf(path, Access::default())
    }

    pub fn leaf(&self, path: &InodePath, access: Access) -> Result<(), Failure> {
        self.at(path, Some(path.depth), access)
    }

    /// Checks that the caller may list a directory. The listing of a file is only its status.
    pub fn list(&self, path: &InodePath) -> Result<(), Failure> {
        if path.file().is_some() {
            self.status(path)
        } else {
            self.leaf(path, Access::READ_EXECUTE)
        }
    }

    /// Checks that the caller may create the name, with its missing parents.
    pub fn link(&self, path: &InodePath) -> Result<(), Failure> {
        self.at(path, path.ancestors().len().checked_sub(1), Access::WRITE)?;
        // The creator of a trash owns it, and so could read what its user deletes.
        match self.gate.map(|it| it.caller.user).zip(trash_user(&path.name)) {
            Some((user, owner))
                if user != owner && path.ancestors().len() <= 2 && self.is_enforced() =>
            {
                denied(format!(
                    "Permission denied: user={user} may not create the trash of {owner}"
                ))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the caller may remove the name from its directory.
    pub fn unlink(&self, path: &InodePath) -> Result<(), Failure> {
        if let Some((parent, leaf)) = path.parent().zip(path.leaf()) {
            self.sticky(parent, leaf, || path.to_string())?;
        }
        self.status(path)?;
        self.at(path, path.depth.checked_sub(1), Access::WRITE)
    }

    /// Checks that the caller may delete the name with all below it.
    pub fn delete(&self, path: &InodePath) -> Result<(), Failure> {
        self.unlink(path)?;
        self.subtree(self.ns, path, Access::ALL)
    }

    pub fn owner(&self, path: &InodePath) -> Result<(), Failure> {
        self.status(path)?;
        let without_acls = path.leaf().filter(|_| self.gate.is_some_and(|it| !it.checks_acls));
        let owner = path
            .leaf()
            .and_then(Inode::permission)
            .map(|it| it.owner)
            .or(without_acls.and_then(Inode::ozone_owner));
        match self.gate.map(|it| it.caller.user).zip(owner) {
            Some((user, owner)) if user != owner => {
                denied(format!("Permission denied. user={user} is not the owner of inode={path}"))
            }
            _ => Ok(()),
        }
    }

    fn sticky(
        &self,
        parent: &Inode,
        entry: &Inode,
        path: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        let Some((gate, above)) = self.gate.zip(parent.permission()) else { return Ok(()) };
        let (user, own) = (gate.caller.user, entry.permission().unwrap_or_default());
        let owner =
            entry.permission().map(|it| it.owner).or(entry.ozone_owner()).unwrap_or_default();
        if !above.is_sticky() || [above.owner, owner].contains(&user) {
            return Ok(());
        }
        let path = path();
        denied(format!(
            "Permission denied by sticky bit: user={user}, path=\"{path}\":{owner}:{}:{}{}, parent=\"/{}\":{}:{}:d{}",
            own.group,
            if entry.is_directory() { 'd' } else { '-' },
            own.symbols(),
            path[1..].rsplit_once('/').unwrap_or_default().0,
            above.owner,
            above.group,
            above.symbols()
        ))
    }

    /// Checks that every directory from the name down grants `access`. A deletion needs no access to empty directories, but is subject to the
    /// sticky bit.
    pub fn subtree(
        &self,
        ns: &Namespace<'_>,
        path: &InodePath,
        access: Access,
    ) -> Result<(), Failure> {
        self.note_view(ns);
        let top = path.leaf().filter(|it| it.is_directory() && self.binds());
        let (mut left, deletes) =
            (Vec::from_iter(top.map(|it| (it.clone(), path.to_string()))), access == Access::ALL);
        while let Some((directory, name)) = left.pop() {
            let checked = self.inode(&directory, access, || name.clone());
            if checked.is_err() && (!deletes || directory.has_children(ns, self.bucket)?) {
                return checked;
            }
            let is_guarded = deletes && directory.permission().is_some_and(|it| it.is_sticky());
            let below = |child: &str| format!("{}/{child}", name.trim_end_matches('/'));
            for child in directory.subdirectories(ns, self.bucket)? {
                let (name, child) = (below(&child.name), Inode::Directory(child.into()));
                if is_guarded {
                    self.sticky(&directory, &child, || name.clone())?;
                }
                left.push((child, name));
            }
            if is_guarded {
                let mut checked = Ok(());
                each_row(
                    ns,
                    &tables::FILE,
                    &self.bucket.rows_below(directory.id()),
                    b"",
                    |_, file: KeyInfo| {
                        let name = below(&file.key_name);
                        checked = self.sticky(&directory, &Inode::File(file.into()), || name);
                        if checked.is_ok() {
                            ControlFlow::Continue(())
                        } else {
                            ControlFlow::Break(())
                        }
                    },
                )?;
                checked?;
            }
        }
        Ok(())
    }

    /// Checks that the caller began the write with this client id or upload id, because the user who completes a file becomes its owner.
    fn continues_own(
        &self,
        path: &InodePath,
        client: Option<u64>,
        upload: Option<&str>,
    ) -> Result<(), Failure> {
        let has_mode = || path.inodes.last().is_some_and(|it| it.permission().is_some());
        let Some(gate) = self.gate.filter(|_| (client.is_some() || upload.is_some()) && has_mode())
        else {
            return Ok(());
        };
        let open = client.map(|it| path.open_key(self.ns, self.bucket, it)).transpose()?.flatten();
        let upload = match upload.map(|id| uploads::open_key(self.ns, self.bucket, &path.name, id))
        {
            Some(Err(Failure::Rejected(_))) => None,
            found => found.transpose()?,
        };
        let user = gate.caller.user;
        let is_own = |open: &KeyInfo| match Holder::of(open) {
            Some(holder) => holder.user == user,
            // An append or a rewrite does not record its writer, and leaves the file to its owner.
            None if path.file().is_some_and(|file| {
                client.is_some() && open_file::writer(file) == client
                    || file.update_id == open.expected_data_generation
            }) =>
            {
                true
            }
            None => {
                open.owner_name() == user
                    || open.acls.first().is_some_and(|creator| creator.name == user)
            }
        };
        if open.iter().chain(&upload).all(is_own) {
            return Ok(());
        }
        denied(format!("Permission denied: user={user} is not the writer of {path}"))
    }

    /// Checks a permission that a request of Ozone's API needs. Returns whether the modes alone decide it, so that no ACL has to be checked.
    pub(super) fn settles(&self, need: &Need<'_>) -> Result<bool, Failure> {
        let Some(gate) = self.gate else { return Ok(true) };
        let Some(mut name) = need.object.key.as_deref() else {
            return Ok(need.right == Right::Read);
        };
        if need.object.kind == ObjectType::Prefix {
            return Ok(false);
        }
        let mut writer = None;
        if let Some((file, client)) =
            lease::split_row(name).filter(|_| need.purpose == Purpose::OpenKey)
        {
            (name, writer) = (file, Some(client));
        }
        let mut path = InodePath::resolve_with(
            Detail::Status,
            self.ns,
            self.bucket,
            &self.bucket.key_name(name),
        )?;
        if let Some(source) = need.moved_from {
            path = path.into_target_of(source, self.ns, self.bucket)?;
            if moves_into_trash(source, &path.name) {
                self.delete(&InodePath::resolve(
                    self.ns,
                    self.bucket,
                    &self.bucket.key_name(source),
                )?)?;
            }
        }
        // A lease outlasts the permissions with which it was taken.
        let synced = path.file().filter(|it| writer.is_some() && open_file::writer(it) == writer);
        if let Some(file) = synced {
            let owner = path.leaf().and_then(Inode::permission).map(|it| it.owner);
            if Holder::of(file).map(|it| it.user).or(owner) == Some(gate.caller.user) {
                return Ok(true);
            }
        }
        self.traverse(&path)?;
        self.continues_own(&path, writer, need.upload)?;
        let (exists, is_file) = (path.leaf().is_some(), path.file().is_some());
        let has_mode = path.leaf().is_some_and(|it| it.permission().is_some());
        match (need.right, need.purpose) {
            (_, Purpose::Locking) => return Ok(false),
            (Right::List, _) | (_, Purpose::Listing { .. }) => self.list(&path),
            (Right::Read, Purpose::Plain) if is_file => self.leaf(&path, Access::READ),
            (Right::Read | Right::ReadAcl, _) => self.status(&path),
            (_, Purpose::MakingDirectory) if exists => self.status(&path),
            (_, Purpose::Renaming) => self.unlink(&path),
            (Right::Delete, _) => self.delete(&path),
            (Right::WriteAcl, Purpose::Plain) if has_mode || self.is_enforced() => {
                self.owner(&path)
            }
            (Right::WriteAcl, Purpose::Plain) => self.status(&path),
            (Right::Create, _) if need.moved_from.is_some() => self.link(&path),
            (Right::Write | Right::WriteAcl, _) if exists => self.leaf(&path, Access::WRITE),
            _ => self.link(&path).and_then(|()| self.leaf(&path, Access::WRITE)),
        }?;
        if let Some(row) = path.file_row.filter(|_| is_file && need.right == Right::Read) {
            self.ns.readable_file.get_or_init(|| (self.bucket.id(), path.name, row));
        }
        Ok(!self.needs_acls.get())
    }
}

//! The changes that edit one row: mode, owner, times, ACL, extended attributes, quota, and whether a bucket enforces permissions.

use std::sync::Arc;

use om_proto::Status;
use om_proto::inode::acl::is_valid_name;
use om_proto::inode::{Access, Action, Owner, Permission, Quota, property};

use super::{Call, Edit, conflict, existing, rejected, xattrs};
use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::inodes::{Inode, InodePath};
use crate::namespace::layout::Bucket;
use crate::rows::attributes;
use crate::rules::quota::directories::quota_of;
use crate::rules::rights::denied;
use crate::rules::{implicit_directories, inheritance};

/// The permission from which the first edit of an inode without a mode starts. Its Ozone ACL may have kept it private, so a `chown` alone must
/// not make it public.
pub(super) fn initial_permission(inode: &Inode, bucket: &Bucket, caller: &Caller<'_>) -> String {
    let (owner, inherited) =
        (inode.ozone_owner().unwrap_or(caller.user), inheritance::model(inode, bucket).group);
    let (mode, group) = match inode {
        Inode::Root(_) => (0o755, &*caller.rules.supergroup),
        Inode::Directory(_) => (0o700, inherited),
        Inode::File(_) => (0o600, inherited),
    };
    Permission { mode, owner, group, acl: "" }.to_string()
}

impl Call<'_> {
    pub(super) fn check_edit(&self, name: &str, action: &Action) -> Result<InodePath, Failure> {
        match action {
            Action::SetQuota(_) | Action::Enforce(_) => self.check_superuser()?,
            Action::SetXattr(it) => self.check_new_xattr(&it.xattr.clone().unwrap_or_default())?,
            Action::RemoveXattr(name) => self.check_namespace(name)?,
            _ => {}
        }
        let path = self.resolve(name)?;
        let inode = existing(&path)?;
        match action {
            Action::SetOwner(owner) => {
                self.may.owner(&path).and_then(|()| self.check_new_owner(inode, owner))?
            }
            Action::SetTimes(_) => self.may.leaf(&path, Access::WRITE)?,
            Action::SetXattr(_) | Action::RemoveXattr(_)
                if !(inode.is_directory()
                    && inode.permission().is_some_and(|it| it.is_sticky())) =>
            {
                self.may.leaf(&path, Access::WRITE)?;
            }
            Action::SetQuota(_) if !inode.is_directory() => {
                rejected(Status::DirectoryNotFound, format!("`{path}': Is not a directory"))?
            }
            Action::Enforce(_) if path.depth > 0 => {
                rejected(Status::InvalidRequest, "Only a whole bucket can enforce permissions")?
            }
            _ => self.may.owner(&path)?,
        }
        Ok(path)
    }

    fn check_new_owner(&self, inode: &Inode, owner: &Owner) -> Result<(), Failure> {
        let user = self.user;
        if let Some(name) =
            owner.user.iter().chain(&owner.group).find(|it| it.is_empty() || !is_valid_name(it))
        {
            return rejected(
                Status::InvalidRequest,
                format!("Invalid name of a user or group: '{name:.300}'"),
            );
        }
        let present = inode.permission().map(|it| it.owner).or(inode.ozone_owner()).unwrap_or(user);
        if !self.may.is_superuser && owner.user.as_ref().is_some_and(|it| it != present) {
            return denied(format!(
                "User {user} is not a super user (non-super user cannot change owner)."
            ));
        }
        match owner.group.as_ref().filter(|it| !self.may.may_use_group(it)) {
            Some(group) => denied(format!("User {user} does not belong to {group}")),
            None => Ok(()),
        }
    }
}

impl Edit<'_, '_, '_> {
    /// Writes an inode back as a new generation. An implicit directory becomes an explicit one.
    pub(super) fn put_edited(&mut self, mut inode: Inode) {
        let (owner, index) = (inode.permission().map(|it| it.owner.to_owned()), self.tx.at.index);
        match &mut inode {
            Inode::Root(it) => Arc::make_mut(it).update_id = Some(index),
            Inode::Directory(it) => {
                let it = Arc::make_mut(it);
                implicit_directories::unmark(&mut it.metadata);
                (it.owner_name, it.update_id) = (owner.or(it.owner_name.take()), index);
            }
            Inode::File(it) => {
                (it.owner_name, it.update_id) = (owner.or(it.owner_name.take()), Some(index))
            }
        }
        inode.put(self.tx.ns, &self.bucket);
    }

    pub(super) fn set_attributes(
        &mut self,
        path: &InodePath,
        action: &Action,
    ) -> Result<(), Failure> {
        let (old, mut new) = (existing(path)?, existing(path)?.clone());
        let permission =
            match old.attribute(property::PERMISSION).unwrap_or(&self.stamp.initial_permission) {
                "" => return conflict(path),
                text => Permission::parse(text),
            };
        let mut set = |name, value| attributes::set(new.metadata_mut(), name, value);
        match action {
            Action::SetMode(mode) => set(
                property::PERMISSION,
                Some(Permission { mode: mode & 0o1777, ..permission }.to_string()),
            ),
            Action::SetOwner(it) => {
                let (owner, group) = (
                    it.user.as_deref().unwrap_or(permission.owner),
                    it.group.as_deref().unwrap_or(permission.group),
                );
                set(
                    property::PERMISSION,
                    Some(Permission { owner, group, ..permission }.to_string()),
                );
            }
            Action::EditAcl(edit) => match edit.apply(permission, old.is_directory()) {
                Ok(edited) => set(property::PERMISSION, Some(edited)),
                Err(error) => {
                    return rejected(
                        Status::InvalidPathInAclRequest,
                        format!("{error} Path: {path}"),
                    );
                }
            },
            Action::SetXattr(it) => set(property::XATTRS, xattrs::with(old, it)?),
            Action::RemoveXattr(name) => set(property::XATTRS, xattrs::without(old, name)?),
            Action::SetTimes(times) => {
                times
                    .access
                    .into_iter()
                    .for_each(|time| set(property::ACCESS_TIME, Some(time.to_string())));
                if let (Inode::File(file), Some(_)) = (&mut new, times.modification) {
                    crate::rules::object_model::keep_etag(self.tx.ns, file);
                }
                times.modification.into_iter().for_each(|time| new.set_modification_time(time));
            }
            Action::SetQuota(it) => {
                let before = quota_of(old);
                set(
                    property::QUOTA,
                    Quota { names: it.names.or(before.names), bytes: it.bytes.or(before.bytes) }
                        .to_text(),
                );
                let mut root = path.inodes[0].clone();
                let root = if path.depth == 0 { &mut new } else { &mut root };
                attributes::set(root.metadata_mut(), property::HAS_QUOTAS, Some(true.to_string()));
                root.put(self.tx.ns, &self.bucket);
            }
            Action::Enforce(false) => set(property::ENFORCED, None),
            Action::Enforce(true) => {
                let since = attributes::enforced_since(&self.bucket.info);
                set(property::ENFORCED, Some(since.unwrap_or(self.tx.at.index).to_string()));
                set(property::PERMISSION, Some(permission.to_string()));
            }
            _ => return rejected(Status::InvalidRequest, "The change edits no attribute"),
        }
        self.put_edited(new);
        Ok(())
    }
}

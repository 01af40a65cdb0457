//! `rename`, `rename2` and `delete`.

use std::sync::Arc;

use om_proto::inode::{Delete, Rename};
use om_proto::{DeleteKeyRequest, KeyArgs, KeyInfo, RenameKeyRequest, Status, open_file};

use super::{Call, Edit, existing, rejected};
use crate::command::Write;
use crate::error::Failure;
use crate::namespace::inodes::{Inode, InodePath};
use crate::rows::{names, tables};
use crate::rules::snapshots::checkpoints;
use crate::rules::{inheritance, key_table};

impl Call<'_> {
    pub(super) fn check_rename(
        &self,
        name: &str,
        rename: &Rename,
    ) -> Result<Vec<InodePath>, Failure> {
        let (from, mut to) = (self.resolve(name)?, self.resolve_new(&rename.to)?);
        self.may.unlink(&from)?;
        if !rename.is_exact {
            to = to.into_target_of(name, self.ns, self.bucket)?;
            self.may.traverse(&to)?;
        }
        if rename.is_to_trash || names::moves_into_trash(&from.name, &to.name) {
            self.may.delete(&from)?;
        }
        self.may.link(&to)?;
        let Some(source) = from.leaf() else {
            return rejected(Status::FileNotFound, format!("rename source {from} is not found."));
        };
        let failed = |message: String| rejected(Status::KeyRenameError, message);
        match to.leaf() {
            _ if from.depth == 0 => return failed("rename source cannot be the root".to_owned()),
            _ if from.name == to.name && rename.is_exact => {
                return rejected(
                    Status::FileAlreadyExists,
                    format!("The source {from} and destination {to} are the same"),
                );
            }
            _ if from.name == to.name => {}
            _ if to.ancestors().get(from.depth).is_some_and(|it| it.id() == source.id()) => {
                return failed(format!(
                    "Rename destination {to} is a directory or file under source {from}"
                ));
            }
            _ if to.depth == 0 => {
                return failed("rename destination cannot be the root".to_owned());
            }
            Some(target) if target.is_directory() != source.is_directory() => {
                return failed(format!(
                    "Source {from} and destination {to} must both be directories"
                ));
            }
            Some(_) if !(rename.is_exact && rename.overwrites) => {
                return rejected(
                    Status::FileAlreadyExists,
                    format!("rename destination {to} already exists"),
                );
            }
            Some(target) if target.has_children(self.ns, self.bucket)? => {
                return failed(format!("rename destination directory is not empty: {to}"));
            }
            // HDFS does not check this, and so lets a rename replace another user's file in a sticky directory.
            Some(_) => self.may.unlink(&to)?,
            None if to.parent().is_none() => {
                return rejected(
                    Status::FileNotFound,
                    format!("rename destination parent {to} not found."),
                );
            }
            None => {}
        }
        Ok(vec![from, to])
    }

    pub(super) fn check_delete(&self, name: &str, delete: &Delete) -> Result<InodePath, Failure> {
        let path = self.resolve(name)?;
        self.may.delete(&path)?;
        let inode = existing(&path)?;
        if !delete.is_recursive && inode.is_directory() {
            if inode.has_children(self.ns, self.bucket)? {
                return rejected(
                    Status::DirectoryNotEmpty,
                    format!("`{path} is non empty': Directory is not empty"),
                );
            }
            for slot in [tables::FILE.slot, tables::DIRECTORY.slot]
                .into_iter()
                .filter(|_| self.leader.is_some())
            {
                self.ns.foresee_prefix(slot, &self.bucket.rows_below(inode.id()))?;
            }
        }
        if path.depth == 0 {
            return rejected(Status::FileNotFound, "The root cannot be deleted");
        }
        Ok(path)
    }
}

/// Removes the last inode from a path if it is a closed file, and returns it under its full name.
fn take_closed_file(path: &mut InodePath) -> Option<KeyInfo> {
    match path
        .inodes
        .pop_if(|last| last.file().is_some_and(|file| open_file::writer(file).is_none()))?
    {
        Inode::File(file) => Some(KeyInfo { key_name: path.name.clone(), ..*file }),
        _ => None,
    }
}

impl Edit<'_, '_, '_> {
    pub(super) fn rename(&mut self, mut from: InodePath, to: &InodePath) -> Result<(), Failure> {
        if from.name == to.name {
            return Ok(());
        }
        if to.leaf().is_some() {
            self.delete(to)?;
        } else if let Some(parent) = to.parent().filter(|_| names::trash_user(&to.name).is_none())
            && let Some(file) = take_closed_file(&mut from)
        {
            return self.move_file(file, &from, parent, names::leaf(&to.name));
        }
        RenameKeyRequest { key_args: self.args(&from), to_key_name: to.name.clone() }.apply(self.tx)
    }

    /// Writes the rows of a `RenameKey`, without resolving the paths again.
    fn move_file(
        &mut self,
        mut file: KeyInfo,
        from: &InodePath,
        parent: &Inode,
        name: &str,
    ) -> Result<(), Failure> {
        let (row, index) = (self.bucket.row_of(&file), self.tx.at.index);
        checkpoints::note_rename(self.tx.ns, &self.bucket, &file, &row)?;
        (file.parent_id, file.update_id) = (Some(parent.id()), Some(index));
        name.clone_into(&mut file.key_name);
        key_table::move_entry(self.tx.ns, &self.bucket, row, &file, false)?;
        let other = from.parent().filter(|it| it.id() != parent.id());
        for mut directory in other.into_iter().chain([parent]).cloned() {
            directory.set_modification_time(self.stamp.now);
            if let Inode::Directory(it) = &mut directory {
                Arc::make_mut(it).update_id = index;
            }
            directory.put(self.tx.ns, &self.bucket);
        }
        Ok(())
    }

    /// As [`Self::delete`] for the first edit of a transaction, which need not resolve a file again.
    pub(super) fn unlink(&mut self, mut path: InodePath) -> Result<(), Failure> {
        let Some(file) = take_closed_file(&mut path) else { return self.delete(&path) };
        let now = self.stamp.now;
        inheritance::touch(self.tx.ns, &self.bucket, file.parent_id(), &file.metadata, now)?;
        key_table::remove_key(self.tx.ns, &self.bucket, file, (now, self.tx.at)).map(drop)
    }

    pub(super) fn delete(&mut self, path: &InodePath) -> Result<(), Failure> {
        DeleteKeyRequest { key_args: KeyArgs { recursive: Some(true), ..self.args(path) } }
            .apply(self.tx)
    }
}

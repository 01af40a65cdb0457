//! How entries below [`crate::FeatureLevel::INTEGRITY`] decide what to restore. These rules must not change.

use om_proto::{KeyInfo, Status};

use super::restorer::Restorer;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Leaf};
use crate::rules::key_table;
use crate::rules::snapshots::diff::has_same_content;
use crate::rules::snapshots::restore::as_written;

/// Looks up a name. In a flat bucket, a directory marker counts as an ordinary key.
fn leaf(ns: &Namespace<'_>, bucket: &Bucket, name: &str) -> Result<Leaf, Failure> {
    Ok(match bucket.walk(ns, name, false)?.leaf {
        Leaf::Folder(marker) if !bucket.layout.is_tree() && name.ends_with('/') => {
            Leaf::File(marker)
        }
        leaf => leaf,
    })
}

impl Restorer<'_, '_> {
    pub(super) fn delete_by_path(&mut self, name: &str) -> Result<(), Failure> {
        match (leaf(self.ns, &self.bucket, name)?, leaf(&self.view, &self.bucket, name)?) {
            (Leaf::File(_), Leaf::File(_))
            | (Leaf::Folder(_), Leaf::Folder(_))
            | (Leaf::Free | Leaf::BelowFile(_), _) => return Ok(()),
            (Leaf::File(key), _) => key_table::remove_key(self.ns, &self.bucket, key, self.when)?,
            (Leaf::Folder(directory), _) => {
                key_table::delete_folder(self.ns, &self.bucket, directory, self.when)?
            }
        };
        self.done.changed += 1;
        Ok(())
    }

    /// Restores a name, with the directories above it that are missing. Returns false if the transaction has run out of object ids.
    pub(super) fn restore_by_path(&mut self, name: &str) -> Result<bool, Failure> {
        let old = leaf(&self.view, &self.bucket, name)?;
        if matches!(old, Leaf::Free | Leaf::BelowFile(_)) {
            return Ok(true);
        }
        let has_directories = self.bucket.layout.normalizes();
        for (slash, _) in name.match_indices('/').filter(|_| has_directories) {
            let above = &name[..slash];
            if matches!(leaf(self.ns, &self.bucket, above)?, Leaf::Folder(_)) {
                continue;
            }
            let directory = leaf(&self.view, &self.bucket, above)?;
            if !self.restore_leaf(above, directory)? {
                return Ok(false);
            }
        }
        self.restore_leaf(name, old)
    }

    fn restore_leaf(&mut self, name: &str, old: Leaf) -> Result<bool, Failure> {
        if self.is_full() {
            return Ok(false);
        }
        let conflict = |status, what: &str| {
            Err(Failure::new(
                status,
                format!("Failed to restore {name}: {what}. Delete it, or restore with --delete"),
            ))
        };
        match (old, leaf(self.ns, &self.bucket, name)?) {
            (Leaf::Free | Leaf::BelowFile(_), _) => {}
            (_, Leaf::BelowFile(file)) => {
                return conflict(Status::FileAlreadyExists, &format!("{file} is a file now"));
            }
            (Leaf::File(_), Leaf::Folder(_)) => {
                return conflict(Status::NotAFile, "it is a directory now");
            }
            (Leaf::Folder(_), Leaf::File(_)) => {
                return conflict(Status::FileAlreadyExists, "it is a file now");
            }
            (Leaf::Folder(old), Leaf::Folder(live)) if self.bucket.layout.is_tree() => {
                if (&old.acls, &old.metadata, old.owner_name())
                    != (&live.acls, &live.metadata, live.owner_name())
                {
                    let (acls, metadata, owner_name) = (old.acls, old.metadata, old.owner_name);
                    self.update_directory(KeyInfo { acls, metadata, owner_name, ..live });
                }
            }
            (Leaf::Folder(old), Leaf::Free) if self.bucket.layout.is_tree() => {
                self.create_directory(name, &old)?
            }
            (Leaf::File(old) | Leaf::Folder(old), Leaf::File(live) | Leaf::Folder(live)) => {
                if !has_same_content(&as_written(live.clone()), &as_written(old.clone())) {
                    self.put_key(old, Some(live))?;
                }
            }
            (Leaf::File(old) | Leaf::Folder(old), Leaf::Free) => self.put_key(old, None)?,
        }
        Ok(true)
    }
}

//! Implicit directories of a `FILE_SYSTEM_OPTIMIZED` bucket, as `docs/s3/gateway.md` describes them.

use crate::model::{Model, parents};

impl Model {
    /// Creates the missing parents of a name as implicit directories.
    pub fn add_parents(&mut self, name: &'static str, is_s3: bool) {
        for parent in parents(name) {
            if self.directories.insert(parent) {
                self.implicit.insert(parent, is_s3);
            }
        }
    }

    pub fn remove_directory(&mut self, name: &str) {
        self.directories.remove(name);
        self.implicit.remove(name);
        self.anchored_uploads.retain(|upload| parents(upload).next_back() != Some(name));
    }

    /// Whether nothing but implicit directories is below a directory.
    fn has_only_implicit(&self, name: &str) -> bool {
        self.below(name).all(|other| other == name || self.implicit.contains_key(other))
    }

    /// Whether S3 lists a directory as an object.
    pub fn is_directory_object(&self, name: &str) -> bool {
        self.directories.contains(name)
            && !self.implicit.contains_key(name)
            && self.has_only_implicit(name)
    }

    /// Deletes a directory with the implicit ones below it, unless anything else is there or is being uploaded.
    pub fn remove_if_unused(&mut self, name: &str) {
        if self.has_only_implicit(name)
            && !self.anchored_uploads.iter().any(|it| it.starts_with(name))
        {
            self.below(name)
                .collect::<Vec<_>>()
                .into_iter()
                .for_each(|it| self.remove_directory(it));
        }
    }

    /// What S3 does before it writes: an unused implicit directory gives up its name.
    pub fn free_name(&mut self, name: &str) {
        let directory = format!("{name}/");
        if self.implicit.contains_key(directory.as_str()) {
            self.remove_if_unused(&directory);
        }
    }

    /// Deletes the implicit directories above a name that are empty; after an abort, only those that S3 created.
    pub fn prune(&mut self, name: &'static str, is_abort: bool) {
        for parent in parents(name).rev() {
            let is_anchor = |upload: &&'static str| parents(upload).next_back() == Some(parent);
            if !self.implicit.get(parent).is_some_and(|by_s3| *by_s3 || !is_abort)
                || !self.is_empty_directory(parent)
                || self.anchored_uploads.iter().any(is_anchor)
            {
                return;
            }
            self.remove_directory(parent);
        }
    }
}

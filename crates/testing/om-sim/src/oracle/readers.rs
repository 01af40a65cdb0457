//! The second user gains access to a file only through an action that is meant to give it.
//!
//! The oracle does not evaluate modes. It notes which files the user could not read, and forgets that for those which such an action covers.

use super::{Oracle, Restore, Rule, Seen, Tree, Violation, is_within, require};

impl Tree {
    fn may_publish(&mut self, covers: impl Fn(&str) -> bool) {
        let files = self.files.iter_mut().filter(|(name, _)| covers(name));
        files.for_each(|(_, file)| file.is_private = false);
    }

    pub(super) fn check_readers(&self, root: &str, seen: &Seen) -> Result<(), Violation> {
        for (name, file) in &self.files {
            require!(
                !(file.is_private && seen.files[name].is_readable),
                Rule::AccessWidensOnlyOnRequest,
                "the second user can now read {root}/{name}"
            );
        }
        Ok(())
    }

    pub(super) fn note_readers(&mut self, seen: &Seen) {
        for (name, file) in &mut self.files {
            file.is_private = !seen.files[name].is_readable;
        }
    }
}

impl Oracle {
    /// Records that the mode, owner or ACL of a path was set. Only such a change of the bucket's root affects snapshots.
    pub fn change_permission(&mut self, path: &str) {
        self.bucket.live.may_publish(|name| is_within(name, path));
        if path.is_empty() {
            self.may_publish_snapshots();
        }
    }

    /// Records that modes replace Ozone's ACLs, or the reverse. The modes in existing snapshots were never enforced, and so must grant nothing.
    pub fn enforce_modes(&mut self, enforces: bool) {
        if std::mem::replace(&mut self.bucket.enforces_modes, enforces) != enforces {
            self.bucket.live.may_publish(|_| true);
            if !enforces {
                self.may_publish_snapshots();
            }
        }
    }

    fn may_publish_snapshots(&mut self) {
        self.bucket.snapshots.iter_mut().for_each(|(_, tree)| tree.may_publish(|_| true));
    }

    /// Records that a restore may give access to the files that it brings back. At no time may it give access to another file.
    pub(super) fn follow_restored_access(&mut self, restore: &Restore) {
        self.bucket.live.may_publish(|name| {
            is_within(name, &restore.path) && restore.wanted.files.contains_key(name)
        });
    }
}

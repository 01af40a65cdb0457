//! The option `-p` of the copy commands. Owners, modes and ACLs reach a bucket only if it enforces permissions.
//!
//! A copy that is to get its source's mode is created private, and stays so if that fails.

use om_proto::inode::acl::{AclEntry, Class};
use om_proto::inode::acl_edit::Kind;
use om_proto::inode::{
    Access, AclEdit, Action, Location, Names, Owner, Permission, Query, Question, SetXattr,
};
use ozone_client::fs::{FileStatus, OzoneFileSystem};
use tokio::runtime::Handle;

use super::command_error::CommandError;
use super::local;
use super::shell::Item;
use super::walk::Outcome;

const PRIVATE_DIRECTORY: u32 = 0o700;
const PRIVATE_FILE: u32 = 0o600;

/// The attributes that a copy gets from its source.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Preserve {
    times: bool,
    ownership: bool,
    mode: bool,
    acl: bool,
    xattrs: bool,
}

/// A path in a bucket that enforces permissions.
struct Enforced<'a> {
    fs: &'a OzoneFileSystem,
    runtime: &'a Handle,
    path: &'a str,
    location: Location,
}

impl<'a> Enforced<'a> {
    fn of(item: &'a Item) -> Result<Option<Self>, CommandError> {
        let Some((fs, runtime)) = item.system.ozone().zip(item.system.runtime()) else {
            return Ok(None);
        };
        let path = &item.path.path;
        let found = runtime.block_on(fs.tree_path(path, false))?.filter(|it| it.is_enforced);
        Ok(found.map(|it| Self { fs, runtime, path, location: it.location }))
    }

    fn change(&self, action: Action) -> Outcome {
        Ok(self.runtime.block_on(self.fs.change_if_enforced(self.path, action))?)
    }

    fn copy_xattrs(&self, target: &Self) -> Outcome {
        let Location { volume, bucket, path } = &self.location;
        let all = Query::new(volume, bucket, path, Question::Xattrs(Names::default()));
        for xattr in self.runtime.block_on(self.fs.client().read_inode(all))?.xattrs {
            let set = SetXattr { xattr: Some(xattr), may_create: true, may_replace: true };
            target.change(Action::SetXattr(set))?;
        }
        Ok(())
    }
}

impl Preserve {
    /// What `-p` without letters preserves, as in Hadoop.
    pub const WITHOUT_LETTERS: Self =
        Self { times: true, ownership: true, mode: true, acl: false, xattrs: false };

    /// Parses the letters that follow `-p`.
    pub fn parse(letters: &str) -> Result<Self, CommandError> {
        let mut it = if letters.is_empty() { Self::WITHOUT_LETTERS } else { Self::default() };
        for letter in letters.chars() {
            match letter.to_ascii_uppercase() {
                'T' => it.times = true,
                'O' => it.ownership = true,
                'P' => it.mode = true,
                'A' => (it.mode, it.acl) = (true, true),
                'X' => it.xattrs = true,
                _ => return Err(CommandError::Fatal(format!("No attribute for {letter}"))),
            }
        }
        Ok(it)
    }

    /// The mode of a new file until [`Self::apply`]; `None` for the default.
    pub fn file_mode(self) -> Option<u32> {
        self.mode.then_some(PRIVATE_FILE)
    }

    /// As [`Self::file_mode`], for a new directory.
    pub fn directory_mode(self) -> Option<u32> {
        self.mode.then_some(PRIVATE_DIRECTORY)
    }

    /// Removes from an existing target directory the group and other permissions that its source lacks, before the source's entries are copied into it.
    pub fn narrow(self, source: &Item, target: &Item) -> Outcome {
        let Some((status, old)) = source.status.as_ref().zip(target.status.as_ref()) else {
            return Ok(());
        };
        if !self.mode || !(target.system.is_local() || Enforced::of(target)?.is_some()) {
            return Ok(());
        }
        let stored = permission_of(source, status, target)?;
        let source = Permission::parse(&stored);
        let allowed =
            if old.group == source.group { source.mode } else { mode_alone(source, false) };
        let mode = old.mode & (allowed as u16 | !0o077);
        if mode != old.mode {
            target.system.set_mode(&target.path, mode)?;
        }
        Ok(())
    }

    /// Gives a complete copy the attributes of its source.
    pub fn apply(self, source: &Item, target: &Item) -> Outcome {
        let Some(status) = source.status.as_ref().filter(|_| self != Self::default()) else {
            return Ok(());
        };
        if target.system.local_path(&target.path).is_some_and(local::is_special) {
            return Ok(());
        }
        if self.times {
            target.system.set_times(&target.path, status.modification_time, status.access_time)?;
        }
        if !(self.ownership || self.mode || self.xattrs) {
            return Ok(());
        }
        let enforced = Enforced::of(target)?;
        // Extended attributes are set first, because they need write access, which the mode may take away.
        let xattrs = if self.xattrs { copy_xattrs(source, enforced.as_ref()) } else { Ok(()) };
        if enforced.is_some() || self.mode && target.system.is_local() {
            let stored = permission_of(source, status, target)?;
            self.set_permission(Permission::parse(&stored), target, enforced.as_ref())?;
        }
        xattrs
    }

    /// Sets the owner, ACL and mode. The group is set before the mode, whose group bits are meant for it.
    /// The copy gets a mode even if its owner cannot be set.
    fn set_permission(
        self,
        source: Permission<'_>,
        target: &Item,
        enforced: Option<&Enforced<'_>>,
    ) -> Outcome {
        let owned = enforced.filter(|_| self.ownership).map(|it| it.change(set_owner(source)));
        let has_group = !self.ownership
            || matches!(owned, Some(Ok(())))
            || target.system.status(&target.path)?.group == source.group;
        match enforced {
            Some(target) => {
                self.changes(source, has_group).into_iter().try_for_each(|it| target.change(it))?;
            }
            None => target.system.set_mode(&target.path, mode_alone(source, has_group) as u16)?,
        }
        owned.unwrap_or(Ok(()))
    }

    /// Returns the changes that give a copy the mode and ACL of its source, in an order in which no step grants more than the final result.
    fn changes(self, source: Permission<'_>, has_group: bool) -> Vec<Action> {
        let source = match self.acl && has_group {
            true => source,
            false => Permission { mode: mode_alone(source, has_group), acl: "", ..source },
        };
        let edit = |kind: Kind, entries| Action::EditAcl(AclEdit { kind: kind.into(), entries });
        let mut changes = Vec::new();
        if self.acl {
            // The copy may have inherited entries from its new parent.
            changes.push(edit(Kind::RemoveDefault, Vec::new()));
            changes.push(edit(Kind::Replace, all_entries(source)));
        }
        changes.extend(self.mode.then_some(Action::SetMode(source.mode)));
        changes
    }
}

fn copy_xattrs(source: &Item, target: Option<&Enforced<'_>>) -> Outcome {
    if source.system.is_local() {
        return Ok(());
    }
    let text = "Ozone's file systems do not support extended attributes";
    let both = Enforced::of(source)?.zip(target);
    let (source, target) = both.ok_or_else(|| CommandError::Fatal(text.to_owned()))?;
    source.copy_xattrs(target)
}

fn set_owner(source: Permission<'_>) -> Action {
    let [user, group] =
        [source.owner, source.group].map(|it| (!it.is_empty()).then(|| it.to_owned()));
    Action::SetOwner(Owner { user, group })
}

/// Returns the [`Permission`] of a source, as text. A download from a bucket without enforced modes gets the mode that `-ls` shows, as with Hadoop's shell.
fn permission_of(
    source: &Item,
    status: &FileStatus,
    target: &Item,
) -> Result<String, CommandError> {
    let enforced = Enforced::of(source)?;
    if source.system.is_local() || enforced.is_none() && target.system.is_local() {
        let FileStatus { mode, owner, group, .. } = status;
        return Ok(Permission { mode: (*mode).into(), owner, group, acl: "" }.to_string());
    }
    let stored = match enforced {
        Some(it) => it.runtime.block_on(it.fs.stored_permission(it.path))?,
        None => None,
    };
    Ok(stored.unwrap_or_else(|| without_mode(status).to_string()))
}

/// The mode for a copy that lacks the ACL of its source, and perhaps its group. It grants no user more than the source does.
fn mode_alone(source: Permission<'_>, has_group: bool) -> u32 {
    let mask = source.mode >> 3 & 7;
    let (mut group, mut other) = (mask, source.mode & 7);
    for entry in source.entries().filter(|it| !it.is_default) {
        let granted = entry.access.bits() & mask;
        if entry.class == Class::User || entry.name.is_empty() {
            group &= granted;
        }
        if !entry.name.is_empty() {
            other &= granted;
        }
    }
    if !has_group {
        (group, other) = (group & other, group & other);
    }
    source.mode & !0o077 | group << 3 | other
}

/// Returns a private permission for a key without an enforced mode. Such a key is shown as 777 or 666, but its Ozone ACL may keep it private.
fn without_mode(status: &FileStatus) -> Permission<'_> {
    let mode = if status.is_directory { PRIVATE_DIRECTORY } else { PRIVATE_FILE };
    Permission { mode, owner: &status.owner, group: "", acl: "" }
}

/// Returns the entries of an ACL, including the three that the mode represents.
fn all_entries(permission: Permission<'_>) -> Vec<String> {
    let has_mask = permission.entries().any(|it| !it.is_default);
    let middle = if has_mask { Class::Mask } else { Class::Group };
    let of_mode = [(Class::User, 6), (middle, 3), (Class::Other, 0)].map(|(class, shift)| {
        let access = Access::from_bits(permission.mode >> shift);
        AclEntry { is_default: false, class, name: "", access }
    });
    permission.entries().chain(of_mode).map(|it| it.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use om_proto::inode::Creation;

    use super::*;

    const NEW: &str = "755;supergroup;;root";
    const INHERITING: &str = "775;supergroup;user:eve:rwx,group::r-x,default:user::rwx,\
        default:user:eve:rwx,default:group::r-x,default:mask::rwx,default:other::r-x;root";

    /// The stored permissions of a directory after each change for `-p` with these letters, beginning with `target`.
    fn steps(letters: &str, source: Permission<'_>, target: &str, has_group: bool) -> Vec<String> {
        let preserve = Preserve::parse(letters).unwrap();
        let owner = (preserve.ownership && has_group).then(|| set_owner(source));
        let mut steps = vec![target.to_owned()];
        for action in owner.into_iter().chain(preserve.changes(source, has_group)) {
            let old = Permission::parse(steps.last().unwrap());
            let new = match &action {
                Action::EditAcl(edit) => edit.apply(old, true).unwrap(),
                Action::SetMode(mode) => Permission { mode: *mode, ..old }.to_string(),
                Action::SetOwner(Owner { user, group }) => {
                    let owner = user.as_deref().unwrap_or(old.owner);
                    let group = group.as_deref().unwrap_or(old.group);
                    Permission { owner, group, ..old }.to_string()
                }
                other => panic!("{other:?}"),
            };
            steps.push(new);
        }
        steps
    }

    fn copied(letters: &str, source: Permission<'_>, target: &str) -> String {
        steps(letters, source, target, true).pop().unwrap()
    }

    #[test]
    fn the_letters_choose_what_is_preserved() {
        let source = Permission::parse("750;hr;user:bob:r-x,group::---;alice");
        assert_eq!(copied("", Permission { acl: "", ..source }, NEW), "750;hr;;alice");
        assert_eq!(copied("", source, NEW), "700;hr;;alice");
        assert_eq!(copied("t", source, NEW), NEW);
        assert_eq!(copied("o", source, NEW), "755;hr;;alice");
        assert_eq!(copied("p", Permission { acl: "", ..source }, NEW), "750;supergroup;;root");
        assert_eq!(copied("a", source, NEW), "750;supergroup;user:bob:r-x,group::---;root");
        assert!(Preserve::parse("z").is_err());
    }

    #[test]
    fn with_its_acl_a_copy_grants_exactly_what_its_source_does() {
        for source in [
            "700;hr;;alice",
            "1777;hr;;alice",
            "710;hr;user:bob:rwx,group::r--,group:audit:r-x;alice",
            "750;hr;group::---;alice",
            "750;hr;default:user::rwx,default:group::---,default:other::---;alice",
            INHERITING,
        ] {
            for target in [NEW, INHERITING] {
                assert_eq!(copied("topa", Permission::parse(source), target), source);
            }
        }
    }

    #[test]
    fn at_no_step_does_a_copy_grant_more_than_its_source() {
        let creation = Creation { mode: PRIVATE_DIRECTORY, ..Creation::default() };
        let groups: [&[&str]; 5] = [&[], &["hr"], &["supergroup"], &["audit"], &["hr", "audit"]];
        let reads = |text: &str| {
            let users = ["bob", "eve"].into_iter().flat_map(|user| groups.map(|it| (user, it)));
            Vec::from_iter(users.map(|(user, groups)| {
                Permission::parse(text).allows(user, |it| Some(groups.contains(&it)), Access::READ)
            }))
        };
        for source in [
            "750;hr;;alice",
            "705;hr;;alice",
            "750;hr;user:bob:r-x,group::---;alice",
            "755;hr;user:bob:---,group::r-x;alice",
            "755;hr;group::r-x,group:audit:---;alice",
        ] {
            for (letters, parent) in [("", NEW), ("topa", NEW), ("topa", INHERITING)] {
                let new = Permission::parse(parent).of_child("root", creation, true);
                let all = [true, false]
                    .map(|has_group| steps(letters, Permission::parse(source), &new, has_group));
                for step in all.concat() {
                    let is_within =
                        reads(&step).into_iter().zip(reads(source)).all(|(a, b)| !a || b);
                    assert!(is_within, "-p{letters} of {source}: {step}");
                }
            }
        }
    }

    #[test]
    fn the_copy_of_a_key_without_a_mode_is_private() {
        let (owner, group) = ("alice".to_owned(), "caller".to_owned());
        let shown =
            FileStatus { is_directory: true, mode: 0o777, owner, group, ..FileStatus::default() };
        assert_eq!(copied("", without_mode(&shown), NEW), "700;supergroup;;alice");
    }
}

//! The option `-p` of the copy commands. Owners, modes and ACLs reach a bucket only if it enforces permissions.

use om_proto::inode::acl::{AclEntry, Class};
use om_proto::inode::acl_edit::Kind;
use om_proto::inode::{
    Access, AclEdit, Action, Location, Names, Owner, Permission, Query, Question, SetXattr,
};
use ozone_client::fs::{FileStatus, OzoneFileSystem};
use tokio::runtime::Handle;

use super::command_error::CommandError;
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
    pub const USUAL: Self =
        Self { times: true, ownership: true, mode: true, acl: false, xattrs: false };

    /// Parses the letters that follow `-p`.
    pub fn parse(letters: &str) -> Result<Self, CommandError> {
        let mut it = if letters.is_empty() { Self::USUAL } else { Self::default() };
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

    /// Keeps other users out of a new directory until [`Self::apply`] gives it its mode, which a failed copy never does.
    pub fn make_private(self, source: &Item, target: &Item) -> Outcome {
        if self.mode
            && let Some(target) = Enforced::of(target)?
            && (source.system.is_local() || Enforced::of(source)?.is_some())
        {
            target.change(Action::SetMode(PRIVATE_DIRECTORY))?;
        }
        Ok(())
    }

    /// Gives a complete copy the attributes of its source.
    pub fn apply(self, source: &Item, target: &Item) -> Outcome {
        let Some(status) = source.status.as_ref().filter(|_| self != Self::default()) else {
            return Ok(());
        };
        if self.times {
            target.system.set_times(&target.path, status.modification_time, status.access_time)?;
        }
        if self.mode && target.system.is_local() {
            target.system.set_mode(&target.path, status.mode)?;
        }
        if let Some(target) = Enforced::of(target)? {
            if source.system.is_local() {
                let FileStatus { mode, owner, group, .. } = status;
                let permission = Permission { mode: (*mode).into(), owner, group, acl: "" };
                return self.changes(permission).into_iter().try_for_each(|it| target.change(it));
            }
            if let Some(source) = Enforced::of(source)? {
                return self.apply_between(&source, status, &target);
            }
        }
        if self.xattrs && !source.system.is_local() {
            let text = "Ozone's file systems do not support extended attributes";
            return Err(CommandError::Fatal(text.to_owned()));
        }
        Ok(())
    }

    fn apply_between(
        self,
        source: &Enforced<'_>,
        status: &FileStatus,
        target: &Enforced<'_>,
    ) -> Outcome {
        // They need write access, which the mode may take away. A failure must not leave the copy with a wider mode.
        let xattrs = if self.xattrs { source.copy_xattrs(target) } else { Ok(()) };
        let stored = source.runtime.block_on(source.fs.stored_permission(source.path))?;
        let permission = stored.as_deref().map_or_else(|| without_mode(status), Permission::parse);
        self.changes(permission).into_iter().try_for_each(|it| target.change(it)).and(xattrs)
    }

    /// The owner comes last: only a superuser may change it, and the copy must have its mode even if that is denied.
    fn changes(self, source: Permission<'_>) -> Vec<Action> {
        let replace = |entries| Action::EditAcl(AclEdit { kind: Kind::Replace.into(), entries });
        let mut changes = Vec::new();
        if self.acl {
            // The copy may have inherited entries from its new parent.
            changes.push(replace(Vec::new()));
            changes.extend((!source.acl.is_empty()).then(|| replace(all_entries(source))));
        }
        changes.extend(self.mode.then_some(Action::SetMode(source.mode)));
        if self.ownership {
            let [user, group] =
                [source.owner, source.group].map(|it| (!it.is_empty()).then(|| it.to_owned()));
            changes.push(Action::SetOwner(Owner { user, group }));
        }
        changes
    }
}

/// A key without a mode is shown as 777 or 666, but its Ozone ACL may keep it private.
fn without_mode(status: &FileStatus) -> Permission<'_> {
    let mode = if status.is_directory { PRIVATE_DIRECTORY } else { PRIVATE_FILE };
    Permission { mode, owner: &status.owner, group: "", acl: "" }
}

/// The entries of an ACL, with those that the mode stands for.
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
    use super::*;

    const NEW: &str = "755;supergroup;;root";
    const INHERITING: &str = "775;supergroup;user:eve:rwx,group::r-x,default:user::rwx,\
        default:user:eve:rwx,default:group::r-x,default:mask::rwx,default:other::r-x;root";

    /// The stored permission of a directory after the changes for `-p` with these letters.
    fn copied(letters: &str, source: Permission<'_>, target: &str) -> String {
        let changes = Preserve::parse(letters).unwrap().changes(source);
        changes.iter().fold(target.to_owned(), |text, action| {
            let old = Permission::parse(&text);
            match action {
                Action::EditAcl(edit) => edit.apply(old, true).unwrap(),
                Action::SetMode(mode) => Permission { mode: *mode, ..old }.to_string(),
                Action::SetOwner(Owner { user, group }) => {
                    let owner = user.as_deref().unwrap_or(old.owner);
                    let group = group.as_deref().unwrap_or(old.group);
                    Permission { owner, group, ..old }.to_string()
                }
                other => panic!("{other:?}"),
            }
        })
    }

    #[test]
    fn the_letters_choose_what_is_preserved() {
        let source = Permission::parse("750;hr;user:bob:r-x,group::---;alice");
        assert_eq!(copied("", source, NEW), "750;hr;;alice");
        assert_eq!(copied("t", source, NEW), NEW);
        assert_eq!(copied("o", source, NEW), "755;hr;;alice");
        assert_eq!(copied("p", source, NEW), "750;supergroup;;root");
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
    fn the_copy_of_a_key_without_a_mode_is_private() {
        let (owner, group) = ("alice".to_owned(), "caller".to_owned());
        let shown =
            FileStatus { is_directory: true, mode: 0o777, owner, group, ..FileStatus::default() };
        assert_eq!(copied("", without_mode(&shown), NEW), "700;supergroup;;alice");
    }
}

//! The owner, group, mode and ACL of an inode. A permission check parses them for each component of a path, so parsing and checking do not allocate.

use std::fmt;

use crate::acl::{Acl, AclEntry, Class};
use crate::{Creation, Umask};

/// The sticky bit. In a directory that has it, only the owner of the directory or of an entry may delete or rename that entry.
pub const STICKY: u32 = 0o1000;

/// The bit of [`crate::Question::Access`] with which the caller must also be a superuser. An OM that does not know it ignores it.
pub const SUPERUSER: u32 = 0o10;

/// A set of the bits `rwx`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Access(u32);

#[expect(missing_docs, reason = "the names say it")]
impl Access {
    pub const EXECUTE: Self = Self(1);
    pub const WRITE: Self = Self(2);
    pub const READ: Self = Self(4);
    pub const READ_EXECUTE: Self = Self(5);
    pub const ALL: Self = Self(7);
    const SYMBOLS: [&str; 8] = ["---", "--x", "-w-", "-wx", "r--", "r-x", "rw-", "rwx"];

    /// Takes the lowest three bits.
    pub fn from_bits(bits: u32) -> Self {
        Self(bits & 7)
    }

    pub fn bits(self) -> u32 {
        self.0
    }

    pub fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    pub fn symbol(self) -> &'static str {
        Self::SYMBOLS[self.0 as usize]
    }

    pub fn from_symbol(symbol: &str) -> Option<Self> {
        (0..8).map(Self).find(|access| access.symbol() == symbol)
    }

    /// The name in Hadoop's `FsAction`.
    pub fn name(self) -> &'static str {
        ["NONE", "EXECUTE", "WRITE", "WRITE_EXECUTE", "READ", "READ_EXECUTE", "READ_WRITE", "ALL"]
            [self.0 as usize]
    }
}

/// The permission of an inode, stored as `MODE;GROUP;ACL;OWNER`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Permission<'a> {
    /// The permission bits and the sticky bit. If the inode has an access ACL, the group's bits are the ACL's mask.
    pub mode: u32,
    /// The short name of the owner.
    pub owner: &'a str,
    /// The name of the group, which cannot contain a semicolon.
    pub group: &'a str,
    /// The entries that the mode does not show, in their order and separated by commas.
    pub acl: &'a str,
}

impl<'a> Permission<'a> {
    /// Reads the stored form. A corrupt one grants nothing.
    pub fn parse(text: &'a str) -> Self {
        let parse = || {
            let mut fields = text.splitn(4, ';');
            let mode = u32::from_str_radix(fields.next()?, 8).ok()?;
            Some(Self { mode, group: fields.next()?, acl: fields.next()?, owner: fields.next()? })
        };
        parse().unwrap_or_default()
    }

    /// A fast check without parsing: whether a stored form has a common directory mode with all three execute bits, and no ACL.
    pub fn lets_all_execute(text: &str) -> bool {
        let mut fields = text.as_bytes().splitn(4, |byte| *byte == b';');
        let has_bits =
            matches!(fields.next(), Some([b'7', b'1' | b'5' | b'7', b'1' | b'5' | b'7']));
        has_bits && fields.nth(1).is_some_and(<[u8]>::is_empty) && fields.next().is_some()
    }

    /// The entries of [`Self::acl`].
    pub fn entries(&self) -> impl Iterator<Item = AclEntry<'a>> + use<'a> {
        self.acl.split_terminator(',').filter_map(AclEntry::parse)
    }

    /// Whether the mode has the sticky bit.
    pub fn is_sticky(&self) -> bool {
        self.mode & STICKY != 0
    }

    /// Whether a user has this access. The first class that matches decides: the owner, a named user, the groups, the others.
    /// `is_member` returns `None` if the user's groups are unknown, and the access is then granted only if members and non-members both have it.
    pub fn allows(
        &self,
        user: &str,
        is_member: impl Fn(&str) -> Option<bool>,
        wanted: Access,
    ) -> bool {
        let [as_owner, as_group, as_other] =
            [6, 3, 0].map(|shift| Access::from_bits(self.mode >> shift).contains(wanted));
        if user == self.owner {
            return as_owner;
        }
        let mut entries = self.entries().take_while(|entry| !entry.is_default).peekable();
        if entries.peek().is_none() {
            return if as_group == as_other {
                as_other
            } else {
                is_member(self.group) == Some(as_group)
            };
        }
        let mut is_excluded = false;
        for entry in entries {
            let grants = as_group && entry.access.contains(wanted);
            if entry.class == Class::User {
                if entry.name == user {
                    return grants;
                }
                continue;
            }
            match is_member(if entry.name.is_empty() { self.group } else { entry.name }) {
                Some(true) if grants => return true,
                Some(false) => {}
                _ => is_excluded |= !grants,
            }
        }
        as_other && !is_excluded
    }

    /// Returns the stored permission of a file or directory that `owner` creates in this directory.
    pub fn of_child(&self, owner: &str, creation: Creation, is_directory: bool) -> String {
        let plain = Permission { mode: creation.mode & 0o1777, owner, group: self.group, acl: "" };
        let mode = creation.unmasked_mode.unwrap_or(creation.mode);
        match Acl::inherited(self, mode, is_directory) {
            Some(acl) => acl.stored(Permission { mode, ..plain }),
            None => plain.to_string(),
        }
    }

    /// The mode as `ls` shows it.
    pub fn symbols(&self) -> String {
        let mut text =
            [6, 3, 0].map(|shift| Access::from_bits(self.mode >> shift).symbol()).concat();
        if self.is_sticky() {
            text.replace_range(8.., if self.mode & 1 == 0 { "T" } else { "t" });
        }
        text
    }
}

impl fmt::Display for Permission<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:o};{};{};{}", self.mode, self.group, self.acl, self.owner)
    }
}

impl Creation {
    /// The mode for clients that send none, which results from the umask 022.
    pub fn standard(is_directory: bool) -> Self {
        Umask::default().creation(is_directory)
    }

    /// The mode for missing parent directories. It adds `u+wx`, since their owner must be able to create entries in them.
    #[must_use]
    pub fn of_parents(self) -> Self {
        Self { mode: self.mode & 0o777 | 0o300, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reads(permission: &str, user: &str, groups: Option<&[&str]>) -> bool {
        Permission::parse(permission).allows(
            user,
            |group| Some(groups?.contains(&group)),
            Access::READ,
        )
    }

    #[test]
    fn the_first_class_that_matches_decides() {
        assert!(!reads("044;hr;;alice", "alice", Some(&["hr"])));
        assert!(!reads("404;hr;;alice", "bob", Some(&["hr"])));
        assert!(reads("404;hr;;alice", "bob", Some(&[])));
        let acl = "444;hr;user:bob:---,group::---,group:dev:r--;alice";
        assert!(!reads(acl, "bob", Some(&["dev"])) && !reads(acl, "carol", Some(&["hr"])));
        assert!(reads(acl, "carol", Some(&["hr", "dev"])));
    }

    #[test]
    fn the_quick_check_of_a_directory_admits_no_user_that_the_full_one_denies() {
        assert!(Permission::lets_all_execute("755;hr;;alice"));
        for rest in ["hr;;alice", "hr;user:bob:---,group::r-x;alice", "hr;"] {
            let texts = (0..=0o1777).map(|mode| format!("{mode:o};{rest}"));
            for text in texts.filter(|it| Permission::lets_all_execute(it)) {
                let allows =
                    |user| Permission::parse(&text).allows(user, |_| None, Access::EXECUTE);
                assert!(allows("alice") && allows("bob"), "{text}");
            }
        }
    }

    #[test]
    fn the_mask_limits_named_entries() {
        assert!(!reads("604;hr;user:bob:rwx,group::r--;alice", "bob", Some(&[])));
    }

    #[test]
    fn a_failed_group_lookup_lifts_no_exclusion() {
        assert!(!reads("604;hr;;alice", "bob", None) && !reads("640;hr;;alice", "bob", None));
        assert!(!reads("644;hr;group::r--,group:guests:---;alice", "bob", None));
        assert!(reads("644;hr;;alice", "bob", None));
    }

    #[test]
    fn a_default_acl_takes_the_place_of_the_umask() {
        let child =
            |parent| Permission::parse(parent).of_child("bob", Creation::standard(false), false);
        assert_eq!(child("1777;hr;;alice"), "644;hr;;bob");
        let parent = "750;hr;default:user::rwx,default:user:eve:rwx,default:group::r-x,default:mask::rwx,default:other::---;alice";
        assert_eq!(child(parent), "660;hr;user:eve:rwx,group::r-x;bob");
    }
}

//! POSIX ACLs: their text, their edits, and their inheritance.

use std::collections::BTreeMap;
use std::fmt;

use thiserror::Error;

use crate::acl_edit::Kind;
use crate::{Access, AclEdit, Permission, STICKY};

/// The maximum number of entries in the access ACL, and also in the default ACL.
const ENTRIES_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 256;

/// The kind of grantee of an entry, in the order of an ACL and of Hadoop's `AclEntryType`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Class {
    User,
    Group,
    Mask,
    Other,
}

impl Class {
    /// All classes, indexed by their numbers.
    pub const ALL: [Self; 4] = [Self::User, Self::Group, Self::Mask, Self::Other];
    /// The classes for which every ACL has an unnamed entry.
    const REQUIRED: [Self; 3] = [Self::User, Self::Group, Self::Other];

    fn name(self) -> &'static str {
        ["user", "group", "mask", "other"][self as usize]
    }
}

/// One entry of an ACL, such as `default:user:bob:r-x`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AclEntry<'a> {
    /// Whether the entry belongs to the default ACL, which new children inherit and which grants nothing itself.
    pub is_default: bool,
    /// The kind of grantee.
    pub class: Class,
    /// The named user or group; empty for the owner, the inode's group, the mask and the others.
    pub name: &'a str,
    /// The access that the entry grants, before the mask is applied.
    pub access: Access,
}

impl<'a> AclEntry<'a> {
    /// Reads an entry. The access may be missing, as in a removal.
    pub fn parse(text: &'a str) -> Option<Self> {
        let rest = text.strip_prefix("default:");
        let mut fields = rest.unwrap_or(text).splitn(3, ':');
        let (class, name) = (fields.next()?, fields.next().unwrap_or_default());
        let class = Class::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(class))?;
        let access = fields
            .next()
            .filter(|it| !it.is_empty())
            .map_or(Some(Access::default()), Access::from_symbol)?;
        Some(Self { is_default: rest.is_some(), class, name, access })
    }
}

impl fmt::Display for AclEntry<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scope = if self.is_default { "default:" } else { "" };
        write!(f, "{scope}{}:{}:{}", self.class.name(), self.name, self.access.symbol())
    }
}

/// Whether a user or group of this name can be stored.
pub fn is_valid_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX && !name.contains(|c: char| c.is_control() || ",;:".contains(c))
}

/// Why an edit is rejected, in the words that `hdfs dfs -setfacl` prints.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("Invalid ACL: {0}")]
pub struct InvalidAcl(String);

fn invalid<T>(reason: impl Into<String>) -> Result<T, InvalidAcl> {
    Err(InvalidAcl(reason.into()))
}

/// The access ACL or the default ACL.
type Scope<'a> = BTreeMap<(Class, &'a str), Access>;

const MASK: (Class, &str) = (Class::Mask, "");

/// The entries that the three digits of a mode stand for, with their shifts.
fn digits(has_mask: bool) -> [((Class, &'static str), u32); 3] {
    [
        ((Class::User, ""), 6),
        (if has_mask { MASK } else { (Class::Group, "") }, 3),
        ((Class::Other, ""), 0),
    ]
}

/// All ACL entries of an inode, including the three that its mode represents.
#[derive(Default)]
pub(crate) struct Acl<'a> {
    access: Scope<'a>,
    default: Scope<'a>,
}

impl<'a> Acl<'a> {
    /// Adds or replaces an entry, and returns whether it is new.
    fn insert(&mut self, entry: AclEntry<'a>) -> bool {
        let scope = if entry.is_default { &mut self.default } else { &mut self.access };
        scope.insert((entry.class, entry.name), entry.access).is_none()
    }

    fn of(permission: &Permission<'a>) -> Self {
        let mut acl = Self::default();
        for entry in permission.entries() {
            acl.insert(entry);
        }
        for (entry, shift) in digits(!acl.access.is_empty()) {
            acl.access.insert(entry, Access::from_bits(permission.mode >> shift));
        }
        acl
    }

    fn of_edit(edit: &'a AclEdit) -> Result<Self, InvalidAcl> {
        let mut acl = Self::default();
        for text in &edit.entries {
            let Some(entry) = AclEntry::parse(text).filter(|it| is_valid_name(it.name)) else {
                return invalid(format!(
                    "malformed entry {text:.300}. A name has at most {NAME_BYTES_MAX} bytes, without ',', ';' and ':'."
                ));
            };
            let (is_new, is_removal) = (acl.insert(entry), edit.kind() == Kind::Remove);
            if !is_new && !is_removal {
                return invalid("multiple entries with same scope, type and name.");
            }
            if entry.class >= Class::Mask && !entry.name.is_empty() && !is_removal {
                return invalid(format!("this entry type must not have a name: {entry}."));
            }
        }
        Ok(acl)
    }

    /// The ACL of a new child, if its parent has a default ACL.
    pub fn inherited(parent: &Permission<'a>, mode: u32, is_directory: bool) -> Option<Self> {
        let default = parent.entries().any(|it| it.is_default).then(|| Self::of(parent).default)?;
        let mut access = default.clone();
        for (entry, shift) in digits(access.contains_key(&MASK)) {
            access.entry(entry).and_modify(|it| *it = Access::from_bits(it.bits() & mode >> shift));
        }
        Some(Self { access, default: if is_directory { default } else { Scope::new() } })
    }

    /// The stored form of `permission` with this ACL.
    pub fn stored(mut self, permission: Permission<'_>) -> String {
        let mut mode = permission.mode & STICKY;
        for (entry, shift) in digits(self.access.contains_key(&MASK)) {
            mode |= self.access.remove(&entry).unwrap_or_default().bits() << shift;
        }
        let entries = [(false, self.access), (true, self.default)].into_iter().flat_map(
            |(is_default, scope)| {
                scope.into_iter().map(move |((class, name), access)| {
                    AclEntry { is_default, class, name, access }.to_string()
                })
            },
        );
        Permission { mode, acl: &Vec::from_iter(entries).join(","), ..permission }.to_string()
    }
}

/// Edits the access ACL or the default ACL. Required entries that are missing afterwards are taken from `fallback`.
fn edit_scope<'a>(
    scope: &mut Scope<'a>,
    kind: Kind,
    mut named: Scope<'a>,
    fallback: Option<&Scope<'a>>,
) -> Result<(), InvalidAcl> {
    if kind == Kind::Remove {
        named.retain(|entry, _| scope.remove(entry).is_some());
    } else {
        scope.retain(|_, _| kind == Kind::Modify || named.is_empty());
        scope.extend(&named);
    }
    if named.is_empty() {
        return Ok(());
    }
    // A mask alone is no default ACL.
    if fallback.is_some() && scope.keys().all(|entry| *entry == MASK) {
        scope.clear();
        return Ok(());
    }
    for entry in Class::REQUIRED.map(|class| (class, "")) {
        let Some(access) = scope.get(&entry).or_else(|| fallback?.get(&entry)) else {
            return invalid("the user, group and other entries are required.");
        };
        scope.insert(entry, *access);
    }
    let has_names = scope.keys().any(|(_, name)| !name.is_empty());
    match (named.contains_key(&MASK), scope.contains_key(&MASK)) {
        (true, false) if has_names => return invalid("mask is required and cannot be deleted."),
        (false, has_mask) if has_mask || has_names => {
            let masked = scope
                .iter()
                .filter(|((class, name), _)| *class == Class::Group || !name.is_empty());
            scope.insert(MASK, Access::from_bits(masked.fold(0, |all, (_, it)| all | it.bits())));
        }
        _ => {}
    }
    match (scope.len(), if fallback.is_some() { "default" } else { "access" }) {
        (..=ENTRIES_MAX, _) => Ok(()),
        (count, scope) => invalid(format!(
            "ACL has {count} {scope} entries, which exceeds maximum of {ENTRIES_MAX}."
        )),
    }
}

impl AclEdit {
    /// The stored form of `permission` after this edit.
    ///
    /// # Errors
    /// The result would be no valid ACL.
    pub fn apply(
        &self,
        permission: Permission<'_>,
        is_directory: bool,
    ) -> Result<String, InvalidAcl> {
        let (mut acl, named) = (Acl::of(&permission), Acl::of_edit(self)?);
        match self.kind() {
            Kind::RemoveDefault => acl.default.clear(),
            Kind::Replace if self.entries.is_empty() => {
                acl.access.retain(|entry, _| entry.1.is_empty() && *entry != MASK);
                acl.default.clear();
            }
            kind => {
                edit_scope(&mut acl.access, kind, named.access, None)?;
                edit_scope(&mut acl.default, kind, named.default, Some(&acl.access))?;
            }
        }
        if !is_directory && !acl.default.is_empty() {
            return invalid("only directories may have a default ACL.");
        }
        Ok(acl.stored(permission))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edited(before: &str, kind: Kind, entries: &str) -> Result<String, InvalidAcl> {
        let entries = entries.split_terminator(',').map(str::to_owned).collect();
        AclEdit { kind: kind.into(), entries }.apply(Permission::parse(before), true)
    }

    #[test]
    fn the_mask_follows_the_entries_unless_it_is_named() {
        let with_bob = edited("1640;hr;;alice", Kind::Modify, "user:bob:-wx").unwrap();
        assert_eq!(with_bob, "1670;hr;user:bob:-wx,group::r--;alice");
        assert_eq!(
            edited(&with_bob, Kind::Modify, "mask::--x").unwrap(),
            "1610;hr;user:bob:-wx,group::r--;alice"
        );
        assert_eq!(
            edited(&with_bob, Kind::Remove, "user:bob").unwrap(),
            "1640;hr;group::r--;alice"
        );
        assert_eq!(edited(&with_bob, Kind::Replace, "").unwrap(), "1640;hr;;alice");
        assert!(edited(&with_bob, Kind::Remove, "mask::").is_err());
    }

    #[test]
    fn a_default_acl_is_completed_from_the_access_acl() {
        let completed = edited("750;hr;;alice", Kind::Replace, "default:other::r--").unwrap();
        assert_eq!(
            completed,
            "750;hr;default:user::rwx,default:group::r-x,default:other::r--;alice"
        );
    }

    #[test]
    fn a_name_cannot_add_fields_to_the_stored_form() {
        for entry in ["user:a;root:rwx", "user:a:b:rwx", "other:a:rwx", "owner::rwx"] {
            assert!(edited("750;hr;;alice", Kind::Modify, entry).is_err(), "{entry}");
        }
    }
}

//! Checks that no key or directory grants more than its predecessor, unless the transaction has declared that it may.
//!
//! The predecessor of a row is what it overwrites, or the same object under another name or as another version. A new key has none, and
//! costs nothing here. Rows are decoded only if their encoded permissions differ.

use hdds_proto::hdds::KeyValue;
use om_proto::OzoneAclInfo;
use om_proto::inode::{Permission, STICKY, property};
use om_proto::s3::DELETE_MARKER;
use ozone_db::DbError;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use rustc_hash::FxHashMap;
use s3_authz::OBJECT_ACL;

use super::{Violation, text};
use crate::FeatureLevel;
use crate::namespace::Namespace;
use crate::namespace::journal::ChangedRow;
use crate::rows::permissions::Permissions;
use crate::rows::summary::Role;
use crate::rows::tables::{self, Table};
use crate::rows::{acl, attributes};

/// The field numbers of the metadata, the ACL and the owner in a `KeyInfo`.
const KEY_FIELDS: [u32; 3] = [11, 13, 20];
/// The numbers of the same fields in a `DirectoryInfo`.
const DIRECTORY_FIELDS: [u32; 3] = [4, 5, 9];

/// A `KeyInfo` of which only the [`KEY_FIELDS`] are decoded.
#[derive(Message)]
struct Grants {
    #[prost(message, repeated, tag = "11")]
    metadata: Vec<KeyValue>,
    #[prost(message, repeated, tag = "13")]
    acls: Vec<OzoneAclInfo>,
    #[prost(string, optional, tag = "20")]
    owner_name: Option<String>,
}

pub(super) fn check(ns: &Namespace<'_>, changes: &[ChangedRow]) -> Result<(), Violation> {
    let declared = ns.journal.as_ref().map_or(Permissions::NONE, |it| it.may_widen);
    let named = || changes.iter().filter(|it| matches!(it.role, Role::Key | Role::Directory));
    if !ns.has_level(FeatureLevel::ACCOUNT)
        || declared == Permissions::ALL
        || named().all(|it| it.old.is_none())
    {
        return Ok(());
    }
    let mut by_id = None;
    for change in named() {
        let Some(new) = change.new_keys.first() else { continue };
        let mut widened = None;
        if change.old.is_some() && !change.was_removed {
            widened = widened_part(change, change, declared)?;
            if widened.is_none() {
                continue;
            }
        }
        // The keys of a flat bucket can share an id, so one predecessor that grants as much suffices.
        let by_id = by_id.get_or_insert_with(|| by_former_id(named()));
        for former in by_id.get(&new.object_id).into_iter().flatten() {
            widened = widened_part(former, change, declared)?;
            if widened.is_none() {
                break;
            }
        }
        if let Some(part) = widened {
            return Err(Violation::Widened { row: text(&change.row), part });
        }
    }
    Ok(())
}

fn by_former_id<'a>(
    changes: impl Iterator<Item = &'a ChangedRow>,
) -> FxHashMap<u64, Vec<&'a ChangedRow>> {
    let mut found = FxHashMap::<_, Vec<_>>::default();
    for change in changes {
        if let Some(old) = change.old_keys.first() {
            found.entry(old.object_id).or_default().push(change);
        }
    }
    found
}

/// The name of an undeclared part in which the new value of `change` grants more than the old value of `former`.
fn widened_part(
    former: &ChangedRow,
    change: &ChangedRow,
    declared: Permissions,
) -> Result<Option<&'static str>, DbError> {
    let (Some(old), Some(new)) = (&former.old, &change.new) else { return Ok(None) };
    let has_modes = change.is_in_tree()
        && [old, new].iter().any(|it| attributes::may_have(it, property::PERMISSION));
    if !has_modes && declared.contains(Permissions::OF_OBJECT)
        || encoded_grants(former.role, old).eq(encoded_grants(change.role, new))
    {
        return Ok(None);
    }
    let (old, new) = (Grants::of(former, old)?, Grants::of(change, new)?);
    if attributes::get(&new.metadata, DELETE_MARKER).is_some() {
        return Ok(None);
    }
    let [old_mode, new_mode] = [&old, &new].map(|grants| {
        attributes::get(&grants.metadata, property::PERMISSION)
            .filter(|_| has_modes)
            .map(Permission::parse)
    });
    let [old_owner, new_owner] = [(old_mode, &old), (new_mode, &new)]
        .map(|(mode, row)| mode.map_or(row.owner_name(), |it| it.owner));
    let [old_s3_acl, new_s3_acl] = [&old, &new].map(|it| attributes::get(&it.metadata, OBJECT_ACL));
    let parts = [
        (Permissions::OWNER, "owner", old_owner != new_owner),
        (Permissions::MODE, "mode", is_wider_mode(old_mode, new_mode)),
        (Permissions::OZONE_ACL, "Ozone ACL", !new.acls.iter().all(|it| is_granted(it, &old.acls))),
        (Permissions::S3_ACL, "S3 ACL", new_s3_acl.is_some() && new_s3_acl != old_s3_acl),
    ];
    let widened =
        parts.into_iter().find(|(part, _, is_wider)| *is_wider && !declared.contains(*part));
    Ok(widened.map(|(_, name, _)| name))
}

/// The encoded fields of a row that hold its permissions. The row has been decoded before, so it is well formed.
fn encoded_grants(role: Role, mut row: &[u8]) -> impl Iterator<Item = &[u8]> {
    let wanted = if role == Role::Directory { DIRECTORY_FIELDS } else { KEY_FIELDS };
    let fields = std::iter::from_fn(move || {
        let start = Some(row).filter(|it| !it.is_empty())?;
        let (number, wire_type) = decode_key(&mut row).ok()?;
        skip_field(wire_type, number, &mut row, DecodeContext::default()).ok()?;
        Some((number, &start[..start.len() - row.len()]))
    });
    fields.filter_map(move |(number, field)| wanted.contains(&number).then_some(field))
}

impl Grants {
    fn of(change: &ChangedRow, value: &[u8]) -> Result<Self, DbError> {
        if change.role != Role::Directory {
            return Table::new(change.slot).decode_from(&change.row, value);
        }
        let row = tables::DIRECTORY.decode_from(&change.row, value)?;
        Ok(Self { metadata: row.metadata, acls: row.acls, owner_name: row.owner_name })
    }
}

/// Whether the new mode may grant more than the old one. Any change of the group or the POSIX ACL counts, as does gaining or losing a mode,
/// because the users that these admit are unknown here.
fn is_wider_mode(old: Option<Permission<'_>>, new: Option<Permission<'_>>) -> bool {
    let (Some(old), Some(new)) = (old, new) else { return old.is_some() != new.is_some() };
    // The sticky bit takes a right away.
    let granted = |it: Permission<'_>| it.mode ^ STICKY;
    (old.group, old.acl) != (new.group, new.acl) || granted(new) & !granted(old) != 0
}

/// Whether the entries of `acls` for the same grantee have all rights of `entry`.
fn is_granted(entry: &OzoneAclInfo, acls: &[OzoneAclInfo]) -> bool {
    if acls.contains(entry) {
        return true;
    }
    let mut ungranted = vec![entry.clone()];
    acls.iter().for_each(|it| acl::remove(&mut ungranted, it));
    ungranted.is_empty()
}

//! Builds and edits the ACLs of volumes, buckets and keys. The field `rights` is a little-endian
//! bit set, see [`ALL`] and [`READ_LIST`].

use bytes::Bytes;
use om_proto::ozone_acl_info::{OzoneAclScope, OzoneAclType};
use om_proto::{KeyArgs, OzoneAclInfo};

/// The bit set of the ACL right ALL.
pub const ALL: &[u8] = &[0x80];
/// The bit set of READ and LIST, which a creator's primary group gets (`ozone.om.group.rights`).
pub const READ_LIST: &[u8] = &[0x09];

/// The most ACL entries that prepare puts before those of a request: the caller's and its primary
/// group's.
const OWN_MAX: usize = 2;
/// The longest valid bit set of rights, in bytes (`OzoneAcl.fromProtobuf`).
const RIGHTS_BYTES_MAX: usize = 4;

/// The ACL entry that a user gets on an object that they create (`ozone.om.user.rights`).
pub fn of_user(user: &str) -> OzoneAclInfo {
    access(OzoneAclType::User, user, ALL)
}

/// The ACL entry that the creator's primary group gets on a new object.
pub fn of_group(group: &str) -> OzoneAclInfo {
    access(OzoneAclType::Group, group, READ_LIST)
}

fn access(kind: OzoneAclType, name: &str, rights: &'static [u8]) -> OzoneAclInfo {
    OzoneAclInfo {
        r#type: kind.into(),
        name: name.to_owned(),
        rights: Bytes::from_static(rights),
        acl_scope: OzoneAclScope::Access.into(),
    }
}

/// The ACLs of a new key: the creator's entry, those of the request (prepare put the group's
/// first), and the default ACLs of the parent directory or bucket. Entries of the request are not
/// merged with the creator's, even for the same grantee (`OMKeyRequest.getAclsForKey`).
pub fn of_key(user: &str, args: &KeyArgs, parent: &[OzoneAclInfo]) -> Vec<OzoneAclInfo> {
    let mut acls = Vec::with_capacity(args.acls.len() + 1);
    acls.push(of_user(user));
    for acl in &args.acls {
        push_new(&mut acls, acl);
    }
    inherit(&mut acls, parent, OzoneAclScope::Access);
    acls
}

/// The ACLs of a new directory. Inherited ACLs keep the DEFAULT scope and precede those of the
/// request (`OMKeyRequest.getAclsForDir`).
pub fn of_folder(user: &str, args: &KeyArgs, parent: &[OzoneAclInfo]) -> Vec<OzoneAclInfo> {
    let mut acls = Vec::with_capacity(args.acls.len() + 1);
    acls.push(of_user(user));
    let is_own = |acl: &&OzoneAclInfo| **acl == of_user(user) || **acl == of_group(&acl.name);
    let own = args.acls.iter().take_while(is_own).count().min(OWN_MAX);
    for acl in &args.acls[..own] {
        push_new(&mut acls, acl);
    }
    inherit(&mut acls, parent, OzoneAclScope::Default);
    for acl in &args.acls[own..] {
        push_new(&mut acls, acl);
    }
    acls
}

/// Removes the entries that `user` and their primary group got when that user created the key.
pub(crate) fn remove_creator(acls: &mut Vec<OzoneAclInfo>, user: &str) {
    if acls.first() == Some(&of_user(user)) {
        let has_group = acls.get(1).is_some_and(|acl| *acl == of_group(&acl.name));
        acls.drain(..1 + usize::from(has_group));
    }
}

fn push_new(acls: &mut Vec<OzoneAclInfo>, acl: &OzoneAclInfo) {
    if !acls.contains(acl) {
        acls.push(acl.clone());
    }
}

/// Adds an ACL entry, or merges its rights into the existing entry for the same grantee and scope.
pub fn add(acls: &mut Vec<OzoneAclInfo>, acl: OzoneAclInfo) {
    let same = acls.iter_mut().find(|other| {
        other.r#type == acl.r#type && other.name == acl.name && other.acl_scope == acl.acl_scope
    });
    let Some(same) = same else {
        acls.push(acl);
        return;
    };
    if same.rights != acl.rights {
        let mut rights = same.rights.to_vec();
        rights.resize(rights.len().max(acl.rights.len()), 0);
        rights.iter_mut().zip(&acl.rights).for_each(|(mine, theirs)| *mine |= theirs);
        same.rights = rights.into();
    }
}

/// Returns the `IllegalArgumentException` message if the grantee or rights of an ACL are invalid
/// (`OzoneAcl.validateNameAndType`). Java Ozone could not read a row with such an ACL.
pub fn fault(acl: &OzoneAclInfo) -> Option<String> {
    let kind = acl.r#type();
    if acl.rights.len() > RIGHTS_BYTES_MAX {
        return Some(format!("Expected at most 4 bytes but got {}", acl.rights.len()));
    }
    match kind {
        OzoneAclType::User if acl.name.is_empty() => Some("user name is required".to_owned()),
        OzoneAclType::Group if acl.name.is_empty() => Some("group name is required".to_owned()),
        OzoneAclType::World | OzoneAclType::Anonymous
            if !["", "WORLD", "ANONYMOUS"].contains(&acl.name.as_str()) =>
        {
            Some(format!("Expected name {}, but was: {}", kind.as_str_name(), acl.name))
        }
        _ => None,
    }
}

/// Normalizes an ACL to the form that Java Ozone stores: WORLD and ANONYMOUS entries are named
/// after their type, and rights take one byte, or two if the second is not 0.
pub fn settle(acl: &mut OzoneAclInfo) {
    if matches!(acl.r#type(), OzoneAclType::World | OzoneAclType::Anonymous) {
        acl.name = acl.r#type().as_str_name().to_owned();
    }
    acl.rights = match *acl.rights {
        [] => Bytes::from_static(&[0]),
        [_] => return,
        [_, second, ..] => acl.rights.slice(..1 + usize::from(second != 0)),
    };
}

/// Revokes rights from a grantee, and removes the grantee's entry if no rights remain.
pub fn remove(acls: &mut Vec<OzoneAclInfo>, acl: &OzoneAclInfo) {
    acls.retain_mut(|other| {
        let same = other.r#type == acl.r#type
            && other.name == acl.name
            && other.acl_scope == acl.acl_scope;
        if !same {
            return true;
        }
        let mut rights = other.rights.to_vec();
        rights.iter_mut().zip(&acl.rights).for_each(|(mine, theirs)| *mine &= !theirs);
        while rights.len() > 1 && rights.last() == Some(&0) {
            rights.pop();
        }
        let any = rights.iter().any(|byte| *byte != 0);
        other.rights = rights.into();
        any
    });
}

/// Adds the DEFAULT ACLs of a parent to a child's ACLs, with the given scope.
pub fn inherit(acls: &mut Vec<OzoneAclInfo>, parent: &[OzoneAclInfo], scope: OzoneAclScope) {
    for acl in parent.iter().filter(|acl| acl.acl_scope == i32::from(OzoneAclScope::Default)) {
        add(acls, OzoneAclInfo { acl_scope: scope.into(), ..acl.clone() });
    }
}

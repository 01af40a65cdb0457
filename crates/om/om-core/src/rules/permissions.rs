//! The permissions of a key or directory that takes the place of another: its owner, mode, Ozone ACL and S3 ACL.
//!
//! [`derive`] is the only code that combines those of two rows. A move, a conversion and the promotion of a version carry the row over
//! whole, and a restore writes the snapshot's. [`settlement`](super::settlement) rejects any row that grants more than its predecessor,
//! unless the transaction has [declared](declare) that.

use om_proto::KeyInfo;
use om_proto::extended::Extended;
use om_proto::inode::{Action, Permission, STICKY, property};
use om_proto::s3::Property;
use om_proto::{OmRequest, Type};
use s3_authz::OBJECT_ACL;

use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rows::permissions::Permissions;
use crate::rows::{acl, attributes};
use crate::rules::object_model::ObjectOperation;
use crate::rules::operation::Operation;

/// How a row follows from its predecessor.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Derivation<'a> {
    /// A key is opened, or an upload is completed, over another key.
    Replacement(ObjectOperation),
    /// A file appears in place of another, and its writer has named no mode.
    Overwrite { writer: &'a str },
    /// As `Overwrite`, but the file appears under the temporary name from which Hadoop's shell will rename it over its predecessor.
    TemporaryCopy { writer: &'a str },
    /// A writer syncs or closes a file that is visible already.
    Continuation,
    /// Another user writes the S3 object `d/` of a directory without a mode.
    DirectoryObject { writer: &'a str },
    /// A directory is restored from a snapshot while it still holds newer files, so it grants only what both its old and its present mode grant.
    /// If it had another owner, it goes to `interim_owner`, or stays with the present owner if that is `None`.
    PartialRestore { interim_owner: Option<&'a str> },
}

/// Gives `key`, which has the permissions that its writer asked for, those that it takes from `former`. Returns the permissions that it may have
/// gained, which depend on the kind of write and not on its result.
pub(crate) fn derive(
    bucket: &Bucket,
    key: &mut KeyInfo,
    former: &KeyInfo,
    derivation: Derivation<'_>,
) -> Permissions {
    let is_enforced = attributes::is_enforced(&bucket.info);
    match (derivation, mode_of(former)) {
        (Derivation::Replacement(operation), _) => {
            if operation.keeps(Property::Owner) {
                key.owner_name.clone_from(&former.owner_name);
            }
            if operation.keeps(Property::OzoneAcl) {
                key.acls.clone_from(&former.acls);
            }
            Permissions::OF_OBJECT
        }
        // The OM cannot tell a copy onto itself from other data, so every overwrite acts like POSIX's, which keeps the inode.
        (Derivation::Overwrite { .. }, Some(mode)) if is_enforced => {
            set_mode(key, mode);
            key.acls.clone_from(&former.acls);
            keep_metadata(key, former, property::XATTRS);
            Permissions::S3_ACL
        }
        // The owner of an object has rights through S3 here, so it has to be the writer.
        (Derivation::Overwrite { writer }, Some(mode)) => {
            set_mode(key, Permission { owner: writer, ..mode });
            Permissions::OF_OBJECT
        }
        // A key without a mode goes to its writer, who must not gain the extended attributes of another owner.
        (Derivation::Overwrite { .. }, None) => {
            if is_enforced && key.owner_name() == former.owner_name() {
                keep_metadata(key, former, property::XATTRS);
            }
            Permissions::OF_OBJECT
        }
        // The writer may have no right to the file, and so must not create one in its owner's name.
        (Derivation::TemporaryCopy { writer }, mode) => {
            if let Some(mode) = mode {
                set_mode(key, Permission { mode: mode.mode | 0o600, owner: writer, ..mode });
            }
            if is_enforced && mode.map_or(former.owner_name(), |it| it.owner) == writer {
                key.acls.clone_from(&former.acls);
            }
            // The key may replace a temporary file that an earlier copy has left.
            Permissions::ALL
        }
        (Derivation::Continuation, _) => {
            keep_metadata(key, former, OBJECT_ACL);
            Permissions::NONE
        }
        // The Ozone ACL of a directory also governs its content, so the writer gains no entry, and only the bucket's owner removes
        // those that the previous owner got as the creator.
        (Derivation::DirectoryObject { writer }, _) => {
            key.owner_name = Some(writer.to_owned());
            if bucket.info.owner.as_deref() == Some(writer) {
                acl::remove_creator(&mut key.acls, former.owner_name());
            }
            Permissions::OWNER
        }
        (Derivation::PartialRestore { interim_owner }, now) => {
            let (mode, owner) = interim_mode_and_owner(mode_of(key), now, interim_owner);
            if owner.is_some() || now.is_some() {
                key.owner_name = owner.or_else(|| former.owner_name.clone());
            }
            attributes::set(&mut key.metadata, property::PERMISSION, mode);
            Permissions::ALL
        }
    }
}

/// Records that a file with a new id has all permissions of the file that it replaces. A permission that is later revoked from the new file thus
/// stays revoked if a restore brings back the former one.
pub(crate) fn note_origin(key: &mut KeyInfo, former: &KeyInfo) {
    let [mode, former_mode] =
        [&*key, former].map(|it| attributes::get(&it.metadata, property::PERMISSION));
    let has_inherited = key.object_id != former.object_id
        && mode.is_some()
        && (mode, &key.acls) == (former_mode, &former.acls);
    if has_inherited {
        attributes::set_origin(key, attributes::origin(former));
    }
}

fn mode_of(key: &KeyInfo) -> Option<Permission<'_>> {
    attributes::get(&key.metadata, property::PERMISSION).map(Permission::parse)
}

fn set_mode(key: &mut KeyInfo, mode: Permission<'_>) {
    key.owner_name = Some(mode.owner.to_owned());
    attributes::set(&mut key.metadata, property::PERMISSION, Some(mode.to_string()));
}

fn keep_metadata(key: &mut KeyInfo, former: &KeyInfo, name: &str) {
    let kept = attributes::get(&former.metadata, name);
    if attributes::get(&key.metadata, name) != kept {
        attributes::set(&mut key.metadata, name, kept.map(str::to_owned));
    }
}

/// The stored mode of a [`Derivation::PartialRestore`], and the interim owner if the directory goes to that user.
fn interim_mode_and_owner(
    then: Option<Permission<'_>>,
    now: Option<Permission<'_>>,
    interim_owner: Option<&str>,
) -> (Option<String>, Option<String>) {
    let mode = match (then, now) {
        (Some(then), Some(now)) => Some(narrowed(now, then)),
        // Without a mode anyone may pass, but only its ACL lets a user list or change it.
        (Some(then), None) => Some(Permission { mode: then.mode & (STICKY | 0o711), ..then }),
        (None, now) => now,
    };
    let owner =
        interim_owner.filter(|_| then.zip(mode).is_some_and(|(then, it)| then.owner != it.owner));
    let mode = mode.map(|it| Permission { owner: owner.unwrap_or(it.owner), ..it }.to_string());
    (mode, owner.map(str::to_owned))
}

/// The permission of a directory that holds both restored and newer files: `now`, without what `then` denied to users other than the owner.
fn narrowed<'a>(now: Permission<'a>, then: Permission<'_>) -> Permission<'a> {
    let granted = if (now.group, now.acl) == (then.group, then.acl) {
        then.mode & 0o77
    } else if then.entries().all(|entry| entry.is_default) {
        // The group or the ACL has changed, so it is only safe to grant what both the group and the others had.
        (then.mode >> 3 & then.mode & 0o7) * 0o11
    } else {
        0
    };
    Permission { mode: now.mode & (STICKY | 0o700 | granted) | then.mode & STICKY, ..now }
}

/// The permissions that a client explicitly asks to change. The authorizer has checked that it may.
pub(crate) fn requested(operation: &Operation, request: &OmRequest) -> Permissions {
    match operation {
        Operation::Ozone(Type::AddAcl | Type::SetAcl) => Permissions::OZONE_ACL,
        Operation::Ozone(Type::CreateDirectory) if request.s3_authentication.is_some() => {
            Permissions::S3_ACL
        }
        Operation::Ozone(Type::SetKeyProperties) => {
            let mut named = request.set_key_properties_request.iter().flat_map(|it| &it.properties);
            if named.any(|it| it.key == OBJECT_ACL) {
                Permissions::S3_ACL
            } else {
                Permissions::NONE
            }
        }
        _ if matches!(operation.extended(), Some(Extended::Restore(_))) => Permissions::ALL,
        _ => match operation.inode_action() {
            // An inode without a mode gets its first one, and an owner if it has none.
            Some(Action::SetMode(_) | Action::SetOwner(_) | Action::EditAcl(_)) => {
                Permissions::MODE | Permissions::OWNER
            }
            _ => Permissions::NONE,
        },
    }
}

/// Lets the transaction widen these permissions.
pub(crate) fn declare(ns: &mut Namespace<'_>, widened: Permissions) {
    if let Some(journal) = &mut ns.journal {
        journal.may_widen = journal.may_widen | widened;
    }
}

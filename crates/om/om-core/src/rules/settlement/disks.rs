//! Rejects a transaction that would harm a block volume. Unlike the other checks, this one can fail without a bug: handlers leave the protection
//! of disks to it.

use std::ops::ControlFlow;

use om_proto::disks::{DELETING, DIRECTORY, HEADER};
use om_proto::inode::property::PERMISSION;
use om_proto::{BucketInfo, Status};

use super::{Intent, text};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::journal::{ChangedRow, Journal};
use crate::namespace::layout::{Bucket, Versioning, property};
use crate::rows::attributes;
use crate::rows::summary::Role;
use crate::rows::tables::{self, parent_of};
use crate::rules::disks::{DiskKeys, Protection, rejection};
use crate::rules::key_table::COPYING;

/// What an operation may do to the keys of disks.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum DiskAccess {
    #[default]
    None,
    /// The request may be from a server or command of data format 4, which does not mark its requests.
    Unmarked,
    /// The request may add the keys that a restored clone shares with a disk.
    Restore,
    /// A client of block volumes has sent the request, or the operation keeps the content of every visible key.
    Any,
}

pub(super) fn check(
    ns: &Namespace<'_>,
    changes: &[ChangedRow],
    intent: Intent,
) -> Result<(), Failure> {
    let Some(journal) = ns.journal.as_ref().filter(|_| intent.disks != DiskAccess::Any) else {
        return Ok(());
    };
    let before = &Namespace::new(ns.cache(), ns.agreed);
    let named = || changes.iter().filter(|it| it.is_in_tree() || it.slot == tables::KEY.slot);
    for change in named() {
        let Some((bucket, name)) = locate(journal, change) else { continue };
        let disks = DiskKeys { ns: before, bucket: &bucket };
        let is_harmful = match disks.protection(&name)? {
            _ if keeps_content(change)? => false,
            Some(Protection::Full)
                if intent.disks == DiskAccess::Restore && change.old.is_none() =>
            {
                !(change.role == Role::Directory
                    || name.ends_with('/')
                    || disks.may_regain(&name)?)
            }
            Some(Protection::Full) => true,
            // A key-by-key copy of a disk is being written.
            Some(Protection::Partial) if change.old.is_none() || name.ends_with(COPYING) => false,
            Some(Protection::Partial) => {
                intent.disks != DiskAccess::Unmarked
                    || !is_routine(disks, change, &name, named().nth(1).is_none())?
            }
            None => change.role == Role::Directory && disks.is_above_disk(&name)?,
        };
        if is_harmful {
            return Err(rejection(&name));
        }
    }
    check_buckets(ns, before)
}

/// The bucket and the name of a row, if that may be in `.disks`. Every write passes here, and most allocate nothing.
fn locate(journal: &Journal, change: &ChangedRow) -> Option<(Bucket, String)> {
    let (row, accounts) = (&change.row, journal.accounts.borrow());
    let mut buckets = accounts.iter().map(|account| &account.bucket);
    if !change.is_in_tree() {
        let name = row
            .splitn(4, |byte| *byte == b'/')
            .nth(3)
            .filter(|it| it.starts_with(DIRECTORY.as_bytes()))?;
        return Some((buckets.find(|it| it.has_flat_row(row))?.clone(), text(name)));
    }
    let bucket = buckets.find(|it| journal.has_seen_disks.get() && it.has_tree_row(row))?;
    let (mut row, mut names) = (row.clone(), Vec::new());
    while names.len() <= journal.directory_count() {
        names.insert(0, text(row.rsplit(|byte| *byte == b'/').next()?));
        match parent_of(&row)? {
            [_, root, parent] if parent == root => return Some((bucket.clone(), names.join("/"))),
            [_, _, parent] => row = journal.directory_row(parent)?,
        }
    }
    None
}

/// Whether only ACLs, tags or times change, or the attributes of a directory. A directory must not get a mode, though: the mode would replace
/// the ACL that the disk's writers share, and no call removes a mode.
fn keeps_content(change: &ChangedRow) -> Result<bool, Failure> {
    let Some((old, new)) = change.old.clone().zip(change.new.clone()) else { return Ok(false) };
    if change.role == Role::Directory {
        let [old, new] = [old, new].map(|value| tables::DIRECTORY.decode(&change.row, value));
        let [old, new] = [old?, new?]
            .map(|it| (it.object_id, attributes::get(&it.metadata, PERMISSION).is_some()));
        return Ok(old == new);
    }
    let [old, new] = [old, new].map(|value| tables::KEY.decode(&change.row, value));
    let [old, new] = [old?, new?].map(|it| (it.data_size, it.key_location_list, it.metadata));
    Ok(old == new)
}

/// Whether a server or command of data format 4 makes such a change in normal operation. Removing the newest checkpoint counts only for a disk
/// that is being deleted, since a recursive deletion begins with that key.
fn is_routine(
    disks: DiskKeys<'_>,
    change: &ChangedRow,
    name: &str,
    is_alone: bool,
) -> Result<bool, Failure> {
    let is_removed = change.new.is_none();
    Ok(match Vec::from_iter(name.split('/'))[..] {
        _ if change.role == Role::Directory || name.ends_with('/') => false,
        [_, _, HEADER] => is_removed && is_alone,
        [_, _, _, "log", ..] => is_removed,
        [_, disk, id, "checkpoints", leaf] if is_removed => {
            let (siblings, mut has_newer) =
                (&change.row[..change.row.len().saturating_sub(leaf.len())], false);
            disks.ns.scan_prefix(
                change.slot,
                siblings,
                Some(&[&change.row[..], &[0]].concat()),
                &mut |_, _| {
                    has_newer = true;
                    ControlFlow::Break(())
                },
            )?;
            has_newer || disks.file(disk, &format!("{id}/{DELETING}"))?.is_some()
        }
        _ => !is_removed || is_alone,
    })
}

/// The feature of a bucket with which a disk cannot be written.
fn obstacle(ns: &Namespace<'_>, info: &BucketInfo) -> Option<&'static str> {
    let has_gdpr = property(info, "gdprEnabled").is_some_and(|it| it.eq_ignore_ascii_case("true"));
    let has_versions = info.is_version_enabled || Versioning::of(info) == Versioning::On;
    let has_encryption = ns.has_level(crate::FeatureLevel::REVOCATIONS)
        && crate::rules::server_side_encryption::is_required(info);
    (has_versions.then_some("versioning").or(has_gdpr.then_some("GDPR")))
        .or(has_encryption.then_some("default encryption"))
}

fn check_buckets(ns: &Namespace<'_>, before: &Namespace<'_>) -> Result<(), Failure> {
    for edit in ns.edits().iter().filter(|edit| edit.slot == tables::BUCKET.slot) {
        let [old, new] = [before, ns].map(|ns| ns.get(&tables::BUCKET, &edit.key));
        let Some((old, new)) = old?.zip(new?) else { continue };
        let Some(feature) = obstacle(ns, &new).filter(|_| obstacle(ns, &old).is_none()) else {
            continue;
        };
        let (volume, name) = (&old.volume_name, &old.bucket_name);
        if (DiskKeys { ns: before, bucket: &before.bucket(volume, name)? }).exist()? {
            let message = format!(
                "Cannot enable {feature}: the bucket holds block volumes. See `ozone disk list /{volume}/{name}`"
            );
            return Err(Failure::new(Status::InvalidRequest, message));
        }
    }
    Ok(())
}

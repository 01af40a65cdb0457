//! Revocations of the permissions on volumes, buckets, prefixes, directories and keys.

use bytes::Bytes;
use hdds_proto::hdds::KeyValue;
use om_proto::inode::property::{ENFORCED, PERMISSION};
use om_proto::inode::{Permission, STICKY};
use om_proto::{BucketInfo, DirectoryInfo, KeyInfo, OzoneAclInfo, PrefixInfo, VolumeInfo};
use ozone_db::DbError;
use prost::Message;
use s3_authz::{BUCKET_ACL, OBJECT_ACL, OWNERSHIP_CONTROLS, POLICY, PUBLIC_ACCESS_BLOCK};

use super::policies;
use crate::command::volume::{put_user, with_volume, without_volume};
use crate::namespace::layout::key_as_folder;
use crate::rows::attributes;
use crate::rules::rights::Right;
use crate::tables::{
    BUCKET, DELETED, DELETED_DIRECTORY, DIRECTORY, FILE, KEY, OPEN_FILE, OPEN_KEY, PREFIX, Table,
    VERSION, VOLUME,
};
use crate::{At, Failure, Namespace, acl, key};

/// The bit of the right NONE, which voids its entry.
const NONE: u32 = 1 << Right::None as u8;
const ALL: u32 = 1 << Right::All as u8;

/// Whether the rows of a table have permissions. Open keys count, because their commit would bring their permissions back.
pub(super) fn covers(slot: usize) -> bool {
    has_keys(slot)
        || [DIRECTORY.slot, VOLUME.slot, BUCKET.slot, OPEN_KEY.slot, OPEN_FILE.slot].contains(&slot)
}

fn has_keys(slot: usize) -> bool {
    [KEY.slot, FILE.slot, VERSION.slot].contains(&slot)
}

/// The object id of a key or directory, which can move to another row. A file that has inherited its permissions is identified by its origin.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Id {
    Key(u64),
    Directory(u64),
}

pub(super) fn movable_id(
    slot: usize,
    row: &[u8],
    value: Option<Bytes>,
) -> Result<Option<Id>, DbError> {
    Ok(match value {
        Some(it) if slot == DIRECTORY.slot => {
            Some(Id::Directory(DIRECTORY.decode(row, it)?.object_id))
        }
        Some(it) if has_keys(slot) => Some(Id::Key(attributes::origin(&KEY.decode(row, it)?))),
        _ => None,
    })
}

/// The last values of the objects in a row of a deleted table. A batch has only the last value of each row, so a change of
/// permissions just before a deletion shows nowhere else.
pub(super) fn deleted(
    slot: usize,
    row: &[u8],
    value: Option<Bytes>,
) -> Result<Vec<(Id, Bytes)>, DbError> {
    Ok(match value {
        Some(value) if slot == DELETED.slot => {
            let keys = DELETED.decode(row, value)?.key_info;
            keys.iter()
                .map(|key| (Id::Key(attributes::origin(key)), key.encode_to_vec().into()))
                .collect()
        }
        Some(value) if slot == DELETED_DIRECTORY.slot => {
            let directory = key_as_folder(&DELETED_DIRECTORY.decode(row, value)?);
            vec![(Id::Directory(directory.object_id), directory.encode_to_vec().into())]
        }
        _ => Vec::new(),
    })
}

/// An overwrite that has not inherited the ACL. A right that it never granted does not count as revoked by it.
#[derive(Debug)]
pub(super) struct RenewedAcl {
    creation_time: u64,
    /// The restored entries that the overwrite lacked, each with the rights that it gave the grantee instead.
    uninherited: Vec<(OzoneAclInfo, u32)>,
}

/// Adds to a later value the restored ACL entries that it lacks only because of an overwrite. `renewed` is the state from the previous call for
/// this row.
pub(super) fn with_uninherited_acl(
    slot: usize,
    row: &[u8],
    (old, value): (Bytes, Bytes),
    renewed: &mut Option<RenewedAcl>,
) -> Result<Bytes, DbError> {
    if !has_keys(slot) {
        return Ok(value);
    }
    let (old, mut later) = (KEY.decode(row, old)?, KEY.decode(row, value.clone())?);
    let creation_time = later.creation_time;
    // The overwrites that keep the ACL keep the creation time too, or have a new id and name their origin.
    if creation_time == old.creation_time || later.object_id != old.object_id {
        return Ok(value);
    }
    renewed.take_if(|it| it.creation_time != creation_time);
    let renewed = renewed.get_or_insert_with(|| {
        let given = old.acls.into_iter().map(|entry| (rights_of(&later.acls, &entry), entry));
        let lacking = given.filter(|(now, entry)| remaining(entry, *now) != bits(entry));
        RenewedAcl { creation_time, uninherited: lacking.map(|(now, it)| (it, now)).collect() }
    });
    let is_unrevoked = |(entry, given): &&(OzoneAclInfo, u32)| {
        let now = rights_of(&later.acls, entry);
        now & ALL != 0 || now & given == *given
    };
    let entries: Vec<_> =
        renewed.uninherited.iter().filter(is_unrevoked).map(|(it, _)| it.clone()).collect();
    later.acls.extend(entries);
    Ok(later.encode_to_vec().into())
}

/// What a later value says about the permissions of a row. If the value has other data than the restored row, `overwrite` identifies that data.
pub(super) enum Comparison {
    /// The value belongs to another object, or its epoch has not updated the row.
    Unrelated,
    Unrestricted {
        overwrite: Option<u64>,
    },
    Restricted {
        overwrite: Option<u64>,
        name: String,
        value: Bytes,
    },
}

trait Object: Message + Default + Clone + PartialEq {
    fn title(&self) -> String;
    /// Whether `later` is the same object, and was updated at the log index `since` or later.
    fn became(&self, later: &Self, since: u64) -> bool;
    /// Removes the permissions that `later` has revoked. A change of owner counts as a revocation of the old owner's rights.
    fn restrict(&mut self, later: Self);
    /// The id or the creation time of `later`, if it has other data than `self`.
    fn overwrite(&self, _later: &Self) -> Option<u64> {
        None
    }
}

impl Object for VolumeInfo {
    fn title(&self) -> String {
        format!("volume /{}", self.volume)
    }

    fn became(&self, later: &Self, since: u64) -> bool {
        self.object_id == later.object_id && later.update_id() >= since
    }

    fn restrict(&mut self, later: Self) {
        restrict_acls(&mut self.volume_acls, &later.volume_acls);
        self.owner_name = later.owner_name;
    }
}

impl Object for BucketInfo {
    fn title(&self) -> String {
        format!("bucket /{}/{}", self.volume_name, self.bucket_name)
    }

    fn became(&self, later: &Self, since: u64) -> bool {
        self.object_id == later.object_id && later.update_id() >= since
    }

    fn restrict(&mut self, later: Self) {
        restrict_acls(&mut self.acls, &later.acls);
        restrict_properties(&mut self.metadata, &later.metadata);
        self.owner = later.owner;
    }
}

impl Object for PrefixInfo {
    fn title(&self) -> String {
        format!("prefix {}", self.name)
    }

    fn became(&self, _: &Self, _: u64) -> bool {
        true
    }

    fn restrict(&mut self, later: Self) {
        restrict_acls(&mut self.acls, &later.acls);
    }
}

impl Object for DirectoryInfo {
    fn title(&self) -> String {
        format!("directory {} (object {})", self.name, self.object_id)
    }

    fn became(&self, later: &Self, since: u64) -> bool {
        self.object_id == later.object_id && later.update_id >= since
    }

    fn restrict(&mut self, later: Self) {
        restrict_acls(&mut self.acls, &later.acls);
        restrict_properties(&mut self.metadata, &later.metadata);
        self.owner_name = later.owner_name;
    }
}

impl Object for KeyInfo {
    fn title(&self) -> String {
        format!(
            "key {} in /{}/{} (object {})",
            self.key_name,
            self.volume_name,
            self.bucket_name,
            self.object_id()
        )
    }

    fn became(&self, later: &Self, since: u64) -> bool {
        attributes::origin(self) == attributes::origin(later) && later.update_id() >= since
    }

    /// An overwrite may inherit the ACL. One with a new id has also inherited the owner and the mode, but never the S3 ACL.
    fn restrict(&mut self, mut later: Self) {
        restrict_acls(&mut self.acls, &later.acls);
        let has_new_id = self.object_id != later.object_id;
        if has_new_id {
            let own = attributes::get(&self.metadata, OBJECT_ACL).map(str::to_owned);
            attributes::set(&mut later.metadata, OBJECT_ACL, own);
        }
        if has_new_id || self.overwrite(&later).is_none() {
            restrict_properties(&mut self.metadata, &later.metadata);
            self.owner_name = later.owner_name;
        }
    }

    /// The blocks of a file with attributes are not compared, since they are merged and split; an overwrite of such a file has another id. For
    /// other keys, new blocks with the same size and another replication config are a conversion.
    fn overwrite(&self, later: &Self) -> Option<u64> {
        if self.object_id != later.object_id {
            return later.object_id;
        }
        let [first, later_first] =
            [self, later].map(|it| it.latest_blocks().first().map(key::block_of));
        let replication = |it: &Self| (it.factor, it.ec_replication_config.clone());
        let is_converted =
            self.data_size == later.data_size && replication(self) != replication(later);
        let is_edited = attributes::has_any(&self.metadata) || attributes::is_edited(later);
        (first != later_first && !is_converted && !is_edited
            || self.creation_time != later.creation_time)
            .then_some(later.creation_time)
    }
}

pub(super) fn compare(
    slot: usize,
    row: &[u8],
    old: Bytes,
    later: Bytes,
    epoch: u64,
) -> Result<Comparison, DbError> {
    fn of<V: Object>(
        table: &Table<V>,
        (row, old, later, epoch): (&[u8], Bytes, Bytes, u64),
    ) -> Result<Comparison, DbError> {
        let (old, later) = (table.decode(row, old)?, table.decode(row, later)?);
        if !old.became(&later, epoch) {
            return Ok(Comparison::Unrelated);
        }
        let (mut new, overwrite) = (old.clone(), old.overwrite(&later));
        new.restrict(later);
        Ok(match new == old {
            true => Comparison::Unrestricted { overwrite },
            false => Comparison::Restricted {
                overwrite,
                name: old.title(),
                value: new.encode_to_vec().into(),
            },
        })
    }
    let rows = (row, old, later, epoch);
    match slot {
        _ if slot == VOLUME.slot => of(&VOLUME, rows),
        _ if slot == BUCKET.slot => of(&BUCKET, rows),
        _ if slot == PREFIX.slot => of(&PREFIX, rows),
        _ if slot == DIRECTORY.slot => of(&DIRECTORY, rows),
        _ => of(&KEY, rows),
    }
}

/// Removes from a row what its `later` value has revoked, and returns a description of the change. Only for a prefix does the creation or
/// deletion of the row count as a revocation.
pub(super) fn restrict(
    ns: &mut Namespace<'_>,
    slot: usize,
    row: &Bytes,
    later: Option<Bytes>,
    epoch: u64,
) -> Result<Option<String>, Failure> {
    let Some(old) = ns.get_bytes(slot, row)? else {
        return later
            .filter(|_| slot == PREFIX.slot)
            .map_or(Ok(None), |it| add_prefix(ns, row, it));
    };
    let Some(later) = later else {
        ns.put_bytes(slot, row.clone(), None);
        return Ok(Some(format!(
            "the ACLs of prefix {} were removed",
            String::from_utf8_lossy(row)
        )));
    };
    let Comparison::Restricted { name, value, .. } = compare(slot, row, old.clone(), later, epoch)?
    else {
        return Ok(None);
    };
    if slot == VOLUME.slot {
        move_to_owner(
            ns,
            &VOLUME.decode(row, old)?,
            &VOLUME.decode(row, value.clone())?.owner_name,
        )?;
    }
    ns.put_bytes(slot, row.clone(), Some(value));
    Ok(Some(format!("the permissions of {name} were restricted")))
}

/// A prefix without a row grants everything, so its first ACL restricts it.
fn add_prefix(
    ns: &mut Namespace<'_>,
    row: &Bytes,
    later: Bytes,
) -> Result<Option<String>, Failure> {
    let mut slashes = memchr::memchr_iter(b'/', row);
    let Some(bucket) = slashes.nth(2).map(|end| &row[..end]) else { return Ok(None) };
    if ns.get_bytes(BUCKET.slot, bucket)?.is_none() {
        return Ok(None);
    }
    let name = PREFIX.decode(row, later.clone())?.title();
    ns.put_bytes(PREFIX.slot, row.clone(), Some(later));
    Ok(Some(format!("{name} was restricted by its first ACL")))
}

fn move_to_owner(ns: &mut Namespace<'_>, old: &VolumeInfo, owner: &str) -> Result<(), Failure> {
    if old.owner_name != owner {
        let at = At { term: 0, index: old.update_id() };
        let (former, new) = (
            without_volume(ns, &old.owner_name, &old.volume, at)?,
            with_volume(ns, owner, &old.volume, at)?,
        );
        put_user(ns, &old.owner_name, &former);
        put_user(ns, owner, &new);
    }
    Ok(())
}

fn bits(entry: &OzoneAclInfo) -> u32 {
    entry.rights.iter().rev().fold(0, |bits, byte| bits << 8 | u32::from(*byte))
}

/// The rights that a list gives the grantee of an entry, in its scope.
fn rights_of(acls: &[OzoneAclInfo], entry: &OzoneAclInfo) -> u32 {
    let same = acls.iter().filter(|other| {
        (other.r#type, &other.name, other.acl_scope) == (entry.r#type, &entry.name, entry.acl_scope)
    });
    same.map(bits).filter(|it| it & NONE == 0).fold(0, |all, it| all | it)
}

/// What is left of an entry whose grantee now has these rights.
fn remaining(entry: &OzoneAclInfo, now: u32) -> u32 {
    match bits(entry) {
        then if then & NONE != 0 || now & ALL != 0 => then,
        then if then & ALL != 0 => now,
        then => then & now,
    }
}

/// Reduces each grantee's rights to those that both lists give.
fn restrict_acls(acls: &mut Vec<OzoneAclInfo>, later: &[OzoneAclInfo]) {
    acls.retain_mut(|entry| {
        let (then, left) = (bits(entry), remaining(entry, rights_of(later, entry)));
        if left != then {
            entry.rights = left.to_le_bytes().to_vec().into();
            acl::settle(entry);
        }
        left == then || left != 0
    });
}

fn restrict_properties(metadata: &mut Vec<KeyValue>, later: &[KeyValue]) {
    for name in [
        POLICY,
        BUCKET_ACL,
        OBJECT_ACL,
        OWNERSHIP_CONTROLS,
        PUBLIC_ACCESS_BLOCK,
        ENFORCED,
        PERMISSION,
    ] {
        let (then, now) = (attributes::get(metadata, name), attributes::get(later, name));
        let new = match (name, then, now) {
            (POLICY, ..) if !policies::restricts(then, now) => continue,
            (OWNERSHIP_CONTROLS, ..)
                if !now.is_some_and(|it| it.contains("BucketOwnerEnforced")) =>
            {
                continue;
            }
            (BUCKET_ACL | OBJECT_ACL, None | Some("private"), _) => continue,
            (PUBLIC_ACCESS_BLOCK | ENFORCED | PERMISSION, _, None) | (ENFORCED, Some(_), _) => {
                continue;
            }
            (PUBLIC_ACCESS_BLOCK, Some(then), Some(now)) if blocks_no_more(then, now) => continue,
            (PERMISSION, Some(then), Some(now)) => Some(restricted_permission(then, now)),
            (PERMISSION, None, Some(now)) => first_permission(now),
            _ => now.map(str::to_owned),
        };
        if new.as_deref() != then {
            attributes::set(metadata, name, new);
        }
    }
}

/// Whether each option of Block Public Access that is on in `later` is on in `old`.
fn blocks_no_more(old: &str, later: &str) -> bool {
    later
        .split('<')
        .filter(|element| element.ends_with(">true"))
        .all(|element| old.contains(element))
}

fn restricted_permission(old: &str, later: &str) -> String {
    let (old, later) = (Permission::parse(old), Permission::parse(later));
    let mode = (old.mode & later.mode) | ((old.mode | later.mode) & STICKY);
    Permission { mode, ..later }.to_string()
}

/// The mode for an object that had none. A mode replaces the ACL and may admit other users than that did, so only the owner's bits are kept. A
/// mode that denies nothing has revoked nothing.
fn first_permission(later: &str) -> Option<String> {
    let later = Permission::parse(later);
    (later.mode & 0o777 != 0o777)
        .then(|| Permission { mode: later.mode & !0o077, ..later }.to_string())
}

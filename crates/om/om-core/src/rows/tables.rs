//! The schema of `om.db`: every table, its value, and how keys are spelled (`OMDBDefinition`).
//!
//! Keys are text; ids inside keys are **signed** decimals although messages carry them unsigned.

use bytes::{Buf, Bytes};
use om_proto::storage::PersistedUserVolumeInfo;
use om_proto::{
    BucketInfo, DirectoryInfo, ExtendedUserAccessIdInfo, KeyInfo, MultipartKeyInfo, PartKeyInfo,
    PrefixInfo, RepeatedKeyInfo, S3Secret, SnapshotInfo, TenantState, TenantUserPrincipalInfo,
    UserPolicies, VolumeInfo,
};
use ozone_db::{DbError, TableDef, codec};
use prost::Message;

use crate::rows::records::{BlockReferences, BucketState, Reservation, RowChange};

/// A typed table of `om.db`, with its slot in the table cache.
pub struct Table<V> {
    /// The table's name and its key and value codecs.
    pub def: TableDef<Vec<u8>, V>,
    /// Position in [`ALL`].
    pub slot: usize,
}

impl<V: Message + Default> Table<V> {
    pub(crate) const fn new(slot: usize) -> Self {
        Self { def: TableDef::new(ALL[slot], codec::BYTES, codec::proto()), slot }
    }

    /// Decodes a value of this table. `key` is used only in the error.
    ///
    /// # Errors
    /// The bytes are not a valid value.
    pub fn decode(&self, key: &[u8], value: Bytes) -> Result<V, DbError> {
        self.decode_from(key, value)
    }

    pub(crate) fn decode_from(&self, key: &[u8], value: impl Buf) -> Result<V, DbError> {
        V::decode(value).map_err(|error| DbError::Codec {
            table: self.def.name,
            key: key.escape_ascii().to_string(),
            source: codec::CodecError(error.to_string()),
        })
    }
}

/// Every column family of the table cache: first Java Ozone's, then Ozonide's own.
pub const ALL: [&str; 32] = [
    "userTable",
    "volumeTable",
    "bucketTable",
    "keyTable",
    "openKeyTable",
    "fileTable",
    "directoryTable",
    "openFileTable",
    "deletedTable",
    "deletedDirectoryTable",
    "transactionInfoTable",
    "multipartInfoTable",
    "multipartPartsTable",
    "prefixTable",
    "s3SecretTable",
    "dTokenTable",
    "metaTable",
    "tenantStateTable",
    "tenantAccessIdTable",
    "principalToAccessIdsTable",
    "snapshotInfoTable",
    "snapshotRenamedTable",
    "compactionLogTable",
    "s3VersionTable",
    "s3UserPolicyTable",
    "reservedBlockTable",
    "s3PartTable",
    "snapshotRowTable",
    "snapshotChangeTable",
    "snapshotBlockTable",
    "snapshotBucketTable",
    "s3IdentityTable",
];

/// The number of leading entries in [`ALL`] that are Java Ozone's tables.
pub const JAVA_TABLES: usize = 23;

/// `<user>`: the volumes of an owner.
pub static USER: Table<PersistedUserVolumeInfo> = Table::new(0);
/// `/<volume>`: volumes.
pub static VOLUME: Table<VolumeInfo> = Table::new(1);
/// `/<volume>/<bucket>`: buckets and bucket links.
pub static BUCKET: Table<BucketInfo> = Table::new(2);
/// `/<volume>/<bucket>/<key>`: keys of OBJECT_STORE and LEGACY buckets.
pub static KEY: Table<KeyInfo> = Table::new(3);
/// `/<volume>/<bucket>/<key>/<client id>`: open keys of OBJECT_STORE and LEGACY buckets.
pub static OPEN_KEY: Table<KeyInfo> = Table::new(4);
/// `/<volume id>/<bucket id>/<parent id>/<name>`: files of FILE_SYSTEM_OPTIMIZED buckets.
pub static FILE: Table<KeyInfo> = Table::new(5);
/// `/<volume id>/<bucket id>/<parent id>/<name>`: directories of FILE_SYSTEM_OPTIMIZED buckets.
pub static DIRECTORY: Table<DirectoryInfo> = Table::new(6);
/// `/<volume id>/<bucket id>/<parent id>/<name>/<client id>`: open files of FILE_SYSTEM_OPTIMIZED
/// buckets.
pub static OPEN_FILE: Table<KeyInfo> = Table::new(7);
/// `/<volume>/<bucket>/<full key>/<object id>`: blocks to be reclaimed, of all layouts.
pub static DELETED: Table<RepeatedKeyInfo> = Table::new(8);
/// `/<volume id>/<bucket id>/<parent id>/<name>/<object id>`: trees to be reclaimed.
pub static DELETED_DIRECTORY: Table<KeyInfo> = Table::new(9);

/// The table of Raft log positions, each stored as `<term>#<index>`.
pub const TRANSACTION_INFO: &str = ALL[TRANSACTION_INFO_SLOT];
/// Slot of [`TRANSACTION_INFO`].
pub const TRANSACTION_INFO_SLOT: usize = 10;
/// The key in [`TRANSACTION_INFO`] of the last flushed transaction.
pub const TRANSACTION_INFO_KEY: &[u8] = b"#TRANSACTIONINFO";
/// The key in [`TRANSACTION_INFO`] of the transaction that prepared the OM for an upgrade or
/// downgrade. Its term is always 0.
pub const PREPARED_KEY: &[u8] = b"#PREPAREDINFO";
/// `/<volume>/<bucket>/<key>/<upload id>`: uploads under way, of all layouts.
pub static MULTIPART_INFO: Table<MultipartKeyInfo> = Table::new(11);
/// `<upload id>/<part number>`: parts of uploads, in a schema that Java Ozone 2.2.0 does not write yet.
pub static MULTIPART_PARTS: Table<om_proto::MultipartPartInfo> = Table::new(12);
/// `/<volume>/<bucket>/<prefix>/`: ACLs of prefixes (`PersistedPrefixInfo`, which has the same fields).
pub static PREFIX: Table<PrefixInfo> = Table::new(13);
/// `<access id>`: S3 secrets.
pub static S3_SECRET: Table<S3Secret> = Table::new(14);
/// Slot of `dTokenTable`, whose keys are identifiers of tokens and whose values are times.
pub const DELEGATION_TOKEN_SLOT: usize = 15;
/// Slot of `metaTable`, whose values are texts.
pub const META_SLOT: usize = 16;
/// The key in `metaTable` of the epoch that a restore or recovery of the OM began: `NUMBER CAUSE SERVICE`, where the number is its
/// first log index. The service name stays the same after a restore under another id.
pub const EPOCH_KEY: &[u8] = b"#EPOCH";
/// The key in `metaTable` of the group's feature level: `LEVEL IS_HELD SERIAL TERM INDEX`.
pub const FEATURE_LEVEL_KEY: &[u8] = b"#FEATURELEVEL";
/// The key in `metaTable` of the guards of S3 access: a `guards.Guards` in hexadecimal.
pub const GUARDS_KEY: &[u8] = b"#GUARDS";
/// The key in `metaTable` of the layout version that the last finalization set.
pub const LAYOUT_VERSION_KEY: &[u8] = b"#LAYOUTVERSION";
/// The key in `metaTable` of the digests of all changes, which are stored as text like all values
/// there.
pub const DIGESTS_KEY: &[u8] = b"#DIGESTS";
/// `<tenant>`: tenants.
pub static TENANT: Table<TenantState> = Table::new(17);
/// `<tenant>$<user>`: the access ids of tenants.
pub static TENANT_ACCESS_ID: Table<ExtendedUserAccessIdInfo> = Table::new(18);
/// `<user>`: the access ids of a user in all tenants.
pub static TENANT_USER: Table<TenantUserPrincipalInfo> = Table::new(19);
/// The name of the table of snapshots, whose keys are `/<volume>/<bucket>/<snapshot>`.
pub const SNAPSHOT_INFO: &str = ALL[20];
/// Slot of [`SNAPSHOT_INFO`].
pub const SNAPSHOT_INFO_SLOT: usize = 20;
/// `/<volume>/<bucket>/<snapshot>`: the snapshots of all buckets.
pub static SNAPSHOT: Table<SnapshotInfo> = Table::new(SNAPSHOT_INFO_SLOT);
/// Slot of `snapshotRenamedTable`: `/<volume>/<bucket>/<object id>`, whose value is the row's key that the
/// object has in the newest snapshot.
pub const SNAPSHOT_RENAMED_SLOT: usize = 21;

/// Noncurrent versions and delete markers, see [`crate::rules::versions`]. Java Ozone ignores this table.
pub static VERSION: Table<KeyInfo> = Table::new(23);

/// `<access id>`: the policies and groups of S3 users. Only Ozonide has this table.
pub static USER_POLICY: Table<UserPolicies> = Table::new(24);
/// The prefix that precedes a group's name in the rows of [`USER_POLICY`].
pub const GROUP_PREFIX: &str = "\0group/";
/// The prefix that precedes a user's name in the rows of [`IDENTITY`].
pub(crate) const USER_PREFIX: &str = "user/";
/// The prefix of the rows of [`IDENTITY`] that outlast their users.
pub(crate) const REVOCATION_PREFIX: &str = "revocation/";

/// `/<local id>`: blocks that clients hold for small keys, see [`crate::rules::reserved`]. Only Ozonide
/// has this table.
pub static RESERVED_BLOCK: Table<Reservation> = Table::new(25);

/// `<row of the upload> 00 <part number>`: parts that do not fit into the row of their upload, see
/// [`crate::rules::parts`]. Only Ozonide has this table.
pub static PART: Table<PartKeyInfo> = Table::new(26);

/// Slot of `snapshotRowTable`: rows of the key tables as snapshots have them. This and the next three are Ozonide's own, see
/// [`crate::rules::snapshots`].
pub const SNAPSHOT_ROW_SLOT: usize = 27;
/// `<bucket rows><epoch><table><rest of the row>`: the rows that changed after a snapshot.
pub static SNAPSHOT_CHANGE: Table<RowChange> = Table::new(28);
/// `<container id><local id>`: how many rows refer to a block, if more than one does or a snapshot's row does.
pub static SNAPSHOT_BLOCK: Table<BlockReferences> = Table::new(29);
/// `<bucket rows>`: the buckets whose changes are recorded.
pub static SNAPSHOT_BUCKET: Table<BucketState> = Table::new(30);

/// `<kind>/<name>`: additional access keys, roles and providers, see [`crate::rules::identities`]. Only Ozonide has this table.
pub static IDENTITY: Table<om_proto::identity::Record> = Table::new(31);

/// Whether lookups in this table often miss, because new names are looked up before they are
/// created.
pub(crate) fn is_often_absent(slot: usize) -> bool {
    [KEY.slot, FILE.slot, DIRECTORY.slot].contains(&slot)
}

/// The row key of a volume: `/<volume>`.
pub fn volume_key(volume: &str) -> Vec<u8> {
    joined(&[volume])
}

/// The row key of a bucket: `/<volume>/<bucket>`.
pub fn bucket_key(volume: &str, bucket: &str) -> Vec<u8> {
    joined(&[volume, bucket])
}

/// The row key of a key in a flat bucket: `/<volume>/<bucket>/<key>`.
pub fn flat_key(volume: &str, bucket: &str, key: &str) -> Vec<u8> {
    joined(&[volume, bucket, key])
}

/// The row key of an FSO file or directory: `/<volume id>/<bucket id>/<parent id>/<name>`.
pub fn path_key(volume: u64, bucket: u64, parent: u64, name: &str) -> Vec<u8> {
    let mut key = String::with_capacity(66 + name.len());
    let mut digits = itoa::Buffer::new();
    for id in [volume, bucket, parent] {
        key.push('/');
        key.push_str(digits.format(id.cast_signed()));
    }
    key.push('/');
    key.push_str(name);
    key.into_bytes()
}

/// The row prefix of all files and directories of an FSO bucket: `/<volume id>/<bucket id>/`.
pub fn bucket_tree(volume: u64, bucket: u64) -> Vec<u8> {
    let [mut first, mut second] = [itoa::Buffer::new(); 2];
    joined(&[first.format(volume.cast_signed()), second.format(bucket.cast_signed()), ""])
}

/// Appends `/<text>` to a row key, as for the upload id of a multipart upload.
pub fn with_text(key: &[u8], text: &str) -> Vec<u8> {
    let mut row = Vec::with_capacity(key.len() + 1 + text.len());
    row.extend_from_slice(key);
    row.push(b'/');
    row.extend_from_slice(text.as_bytes());
    row
}

/// Appends `/<id>` as a signed decimal to a row key, as for open keys and deleted keys.
pub fn with_id(key: &[u8], id: u64) -> Vec<u8> {
    let mut text = Vec::with_capacity(key.len() + 21);
    text.extend_from_slice(key);
    text.push(b'/');
    text.extend_from_slice(itoa::Buffer::new().format(id.cast_signed()).as_bytes());
    text
}

fn joined(parts: &[&str]) -> Vec<u8> {
    let mut key = Vec::with_capacity(parts.iter().map(|part| part.len() + 1).sum());
    for part in parts {
        key.push(b'/');
        key.extend_from_slice(part.as_bytes());
    }
    key
}

/// The ids in a row of a tree, `/<volume id>/<bucket id>/<parent id>/<name>`.
pub(crate) fn parent_of(row: &[u8]) -> Option<[u64; 3]> {
    let mut parts = row.split(|byte| *byte == b'/').skip(1);
    let mut id = || str::from_utf8(parts.next()?).ok()?.parse().ok().map(i64::cast_unsigned);
    Some([id()?, id()?, id()?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_in_keys_are_signed_decimals() {
        let id = 9_223_372_036_854_776_064;
        let key = path_key(id, id, id, "d1");
        assert!(key.starts_with(b"/-9223372036854775552/-9223372036854775552/"));
        assert_eq!(with_id(b"/v/b/k", 7), b"/v/b/k/7");
        assert_eq!(flat_key("v", "b", "/a//b"), b"/v/b//a//b");
    }

    #[test]
    fn every_typed_table_sits_in_its_slot() {
        assert_eq!(DELETED.def.name, "deletedTable");
        assert_eq!(DELETED_DIRECTORY.def.name, "deletedDirectoryTable");
        assert_eq!(MULTIPART_INFO.def.name, "multipartInfoTable");
        assert_eq!(PREFIX.def.name, "prefixTable");
        assert_eq!(S3_SECRET.def.name, "s3SecretTable");
        assert_eq!(ALL[DELEGATION_TOKEN_SLOT], "dTokenTable");
        assert_eq!(VERSION.def.name, "s3VersionTable");
        assert_eq!(USER_POLICY.def.name, "s3UserPolicyTable");
        assert_eq!(SNAPSHOT_INFO, ALL[SNAPSHOT_INFO_SLOT]);
        assert_eq!(ALL[SNAPSHOT_RENAMED_SLOT], "snapshotRenamedTable");
        assert_eq!((TRANSACTION_INFO, ALL[META_SLOT]), ("transactionInfoTable", "metaTable"));
    }
}

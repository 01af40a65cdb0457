//! The configuration settings that govern the namespace.
//!
//! ```text
//!  Rules    the leader consults them before a request is logged, and for queries
//!  Agreed   apply consults them too: the leader's are in the entry, so that replicas which are configured
//!           otherwise write the same rows
//! ```

use bytes::Bytes;
use hdds_proto::convert;
use hdds_proto::hdds::DefaultReplicationConfig;
use hdds_types::ReplicationConfig;
use om_proto::{BucketLayoutProto, Status};
use prost::Message;

use crate::command::Caller;
use crate::{FeatureLevel, OmError, replication};

/// A list of users and groups, such as the administrators or a blacklist.
#[derive(Clone, Debug, Default)]
pub struct Admins {
    /// Short user names; `*` matches all users.
    pub users: Vec<String>,
    /// The groups whose members are on the list.
    pub groups: Vec<String>,
}

impl Admins {
    /// Whether the caller is on the list, or the list contains `*`.
    pub fn include(&self, caller: &Caller<'_>) -> bool {
        self.users.iter().any(|user| user == "*") || self.lists(caller) == Some(true)
    }

    /// Whether this blacklist applies to the caller. It does if it names groups and the caller's cannot be looked up.
    pub fn blocks(&self, caller: &Caller<'_>) -> bool {
        self.lists(caller) != Some(false)
    }

    /// Whether the caller is listed by name or by a group; `None` if the group lookup failed.
    pub(crate) fn lists(&self, caller: &Caller<'_>) -> Option<bool> {
        if self.users.iter().any(|user| user == caller.user) {
            return Some(true);
        }
        let mut found = self.groups.iter().map(|it| caller.groups.try_include(caller.user, it));
        found.find(|found| *found != Some(false)).unwrap_or(Some(false))
    }
}

/// The prefix of a stored secret that a [`Vault`] has encrypted.
pub const SEALED: &str = "ozonide-sealed:";

/// Encrypts the secrets of S3 users.
pub trait Vault: std::fmt::Debug + Send + Sync {
    /// Encrypts a secret into the text that is stored after [`SEALED`].
    fn seal(&self, access_id: &str, secret: &str) -> Option<String>;

    /// Decrypts a stored secret; `None` if its encryption key is missing.
    fn open(&self, access_id: &str, sealed: &str) -> Option<String>;
}

impl Rules {
    /// Returns the plaintext of a stored S3 secret, decrypting it if necessary.
    ///
    /// # Errors
    /// The secret is encrypted with a key that this OM does not have.
    pub fn open_secret(&self, access_id: &str, stored: String) -> Result<String, OmError> {
        let Some(sealed) = stored.strip_prefix(SEALED) else { return Ok(stored) };
        self.vault.as_ref().and_then(|vault| vault.open(access_id, sealed)).ok_or_else(|| {
            let message = format!(
                "Failed to decrypt the secret of '{access_id}': its key is not in ozonide.om.s3.secret.keys.file. Restore the \
                 key, or set a new secret"
            );
            OmError::new(Status::InternalError, message)
        })
    }

    /// Whether the caller is an Ozone administrator.
    pub fn is_admin(&self, caller: &Caller<'_>) -> bool {
        self.admins.include(caller)
    }

    /// Whether the caller may manage the S3 secrets of all users.
    pub fn is_s3_admin(&self, caller: &Caller<'_>) -> bool {
        self.s3_admins.include(caller)
    }
}

/// The settings that affect apply. The leader puts them into each log entry, so that all members
/// write the same rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Agreed {
    /// `ozone.scm.block.size`, in bytes: what a new block may grow to.
    pub block_bytes: u64,
    /// `ozone.server.default.replication` and its `.type`.
    pub default_replication: ReplicationConfig,
    /// `ozone.default.bucket.layout`.
    pub default_layout: BucketLayoutProto,
    /// `ozone.om.enable.filesystem.paths`: LEGACY buckets treat `/` as a directory separator.
    pub filesystem_paths: bool,
    /// `ozone.om.user.max.volume`.
    pub volumes_per_user_max: usize,
    /// Whether S3 versioning is in effect. It is unset in entries from leaders that lack it, such
    /// as Java Ozone.
    pub versions: bool,
    /// The lowest feature level among the members when the entry was logged.
    pub level: FeatureLevel,
}

impl Default for Agreed {
    fn default() -> Self {
        Self {
            block_bytes: 256 << 20,
            default_replication: ReplicationConfig::DEFAULT,
            default_layout: BucketLayoutProto::FileSystemOptimized,
            filesystem_paths: false,
            volumes_per_user_max: 1024,
            versions: true,
            level: FeatureLevel::CURRENT,
        }
    }
}

impl Agreed {
    /// Encodes the settings for a log entry.
    pub fn stamp(&self) -> Bytes {
        let (kind, factor, ec) = convert::replication_proto(self.default_replication);
        let replication =
            DefaultReplicationConfig { r#type: kind.into(), factor, ec_replication_config: ec };
        let stamp = Stamp {
            block_bytes: self.block_bytes,
            default_replication: Some(replication),
            default_layout: self.default_layout.into(),
            filesystem_paths: self.filesystem_paths,
            volumes_per_user_max: self.volumes_per_user_max as u64,
            versions: self.versions,
            level: self.level.number(),
        };
        stamp.encode_to_vec().into()
    }

    /// Decodes the settings of a log entry; `None` if this release cannot apply them.
    pub fn from_stamp(stamp: &[u8]) -> Option<Self> {
        let stamp = Stamp::decode(stamp).ok()?;
        Some(Self {
            block_bytes: stamp.block_bytes,
            default_replication: replication::of_default(&stamp.default_replication?).ok()??,
            default_layout: BucketLayoutProto::try_from(stamp.default_layout).ok()?,
            filesystem_paths: stamp.filesystem_paths,
            volumes_per_user_max: usize::try_from(stamp.volumes_per_user_max).ok()?,
            versions: stamp.versions,
            level: Some(FeatureLevel::from_number(stamp.level))
                .filter(|level| *level <= FeatureLevel::CURRENT)?,
        })
    }
}

/// [`Agreed`] in a log entry.
#[derive(Clone, PartialEq, Message)]
struct Stamp {
    #[prost(uint64, tag = "1")]
    block_bytes: u64,
    #[prost(message, optional, tag = "2")]
    default_replication: Option<DefaultReplicationConfig>,
    #[prost(int32, tag = "3")]
    default_layout: i32,
    #[prost(bool, tag = "4")]
    filesystem_paths: bool,
    #[prost(uint64, tag = "5")]
    volumes_per_user_max: u64,
    #[prost(bool, tag = "6")]
    versions: bool,
    #[prost(uint32, tag = "7")]
    level: u32,
}

/// Settings that the leader consults.
#[derive(Clone, Debug)]
pub struct Rules {
    /// The settings that apply uses too.
    pub agreed: Agreed,
    /// `ozone.key.preallocation.max.blocks`: the most blocks allocated when a key is opened. A
    /// block that is allocated only when needed goes to disks that are free at that time.
    pub preallocated_blocks_max: u64,
    /// `ozone.om.namespace.s3.strict`: names of volumes and buckets follow S3.
    pub strict_s3_names: bool,
    /// `ozone.om.keyname.character.check.enabled`.
    pub key_characters_checked: bool,
    /// `ozone.om.server.list.max.size`, in rows.
    pub list_rows_max: usize,
    /// `ozone.fs.listing.page.size.max`, in rows.
    pub list_status_rows_max: usize,
    /// `ozone.om.max.buckets`.
    pub buckets_max: u64,
    /// `ozone.s3g.volume.name`.
    pub s3_volume: String,
    /// `ozone.om.multitenancy.enabled`.
    pub tenants: bool,
    /// Encrypts stored S3 secrets with the keys in `ozonide.om.s3.secret.keys.file`.
    pub vault: Option<std::sync::Arc<dyn Vault>>,
    /// `hadoop.security.auth_to_local`, in a secure cluster.
    pub names: Option<std::sync::Arc<dyn crate::rights::UserNames>>,
    /// `ozone.om.volume.listall.allowed`: whether non-administrators may list all volumes when ACLs
    /// are checked.
    pub list_all_volumes: bool,
    /// Who may do everything; `ozone.administrators`, its groups, and the user of the OM.
    pub admins: Admins,
    /// Who may manage the S3 secrets of all users: `ozone.s3.administrators` and its groups, or
    /// else the cluster's administrators.
    pub s3_admins: Admins,
    /// `ozone.readonly.administrators` and groups: who may see everything.
    pub read_only_admins: Admins,
    /// The user of `ozone.recon.kerberos.principal`, who may follow all changes of the database.
    pub recon: Option<String>,
    /// `ozone.blacklist.users` and groups: who may do nothing, administrators too.
    pub blacklist: Admins,
    /// `ozone.read.blacklist.users` and groups: who may see nothing.
    pub read_blacklist: Admins,
    /// Whether authorization is enforced: `ozone.acl.enabled`, in a secure cluster or with
    /// `ozone.test.authorization.enabled`.
    pub acls_enforced: bool,
    /// Whether ACLs are checked: `ozone.acl.authorizer.class` is `OzoneNativeAuthorizer`. The
    /// default class allows every request.
    pub native_authorizer: bool,
    /// Whether `hadoop.security.key.provider.path` names a KMS, so that buckets can be encrypted.
    pub key_provider: bool,
    /// `ozone.fs.hsync.enabled` and `ozone.hbase.enhancements.allowed`: open files may be read up to
    /// their last hsync, and taken over by lease recovery.
    pub hsync: bool,
    /// `ozone.om.lease.soft.limit`, in ms: how long after its last update only the writer may close
    /// an open file.
    pub lease_soft_limit_ms: u64,
    /// `ozone.filesystem.snapshot.enabled`: snapshots may be created.
    pub snapshots_enabled: bool,
    /// `ozone.om.fs.snapshot.max.limit`, of all buckets together.
    pub snapshots_max: usize,
    /// `ozone.om.snapshot.rename.allowed`.
    pub snapshot_rename_allowed: bool,
}

impl Default for Rules {
    fn default() -> Self {
        Self {
            agreed: Agreed::default(),
            preallocated_blocks_max: 1,
            strict_s3_names: true,
            key_characters_checked: false,
            list_rows_max: 1000,
            list_status_rows_max: 5000,
            buckets_max: 100_000,
            s3_volume: "s3v".to_owned(),
            tenants: false,
            vault: None,
            names: None,
            list_all_volumes: true,
            admins: Admins::default(),
            s3_admins: Admins::default(),
            read_only_admins: Admins::default(),
            recon: None,
            blacklist: Admins::default(),
            read_blacklist: Admins::default(),
            acls_enforced: false,
            native_authorizer: false,
            key_provider: false,
            hsync: false,
            lease_soft_limit_ms: 60_000,
            snapshots_enabled: true,
            snapshots_max: 10_000,
            snapshot_rename_allowed: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_agreed_survives_the_log() {
        let agreed = Agreed {
            block_bytes: 5,
            default_replication: ReplicationConfig::parse("EC", "RS-6-3-1024k").unwrap(),
            default_layout: BucketLayoutProto::Legacy,
            filesystem_paths: true,
            volumes_per_user_max: 7,
            versions: false,
            level: FeatureLevel::BASE,
        };
        for agreed in [agreed, Agreed::default()] {
            assert_eq!(Agreed::from_stamp(&agreed.stamp()), Some(agreed));
        }
        assert_eq!(Agreed::from_stamp(b"\xff"), None);
    }

    #[test]
    fn an_entry_without_a_feature_level_has_the_lowest_and_one_of_a_later_level_is_not_applied() {
        let stamp = Stamp::decode(Agreed::default().stamp()).unwrap();
        let read = |level| Agreed::from_stamp(&Stamp { level, ..stamp.clone() }.encode_to_vec());
        assert_eq!(read(0).unwrap().level, FeatureLevel::BASE);
        assert_eq!(read(FeatureLevel::CURRENT.number() + 1), None);
    }
}

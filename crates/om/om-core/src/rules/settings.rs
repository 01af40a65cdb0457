//! The configuration settings that govern the namespace.
//!
//! ```text
//!  Rules    the leader consults them before a request is logged, and for queries
//!  Agreed   apply consults them too: the leader's are in the entry, so that replicas which are configured
//!           otherwise write the same rows
//! ```

use std::sync::{Arc, OnceLock};

use om_proto::Status;

use crate::OmError;
use crate::namespace::cache::TableCache;
use crate::rows::agreed::Agreed;
use crate::rules::caller::Caller;
use crate::rules::rights::Ranger;
use crate::rules::rights::users::short_name;

/// What decides on requests if authorization is enforced.
#[derive(Clone, Debug)]
pub enum Authorizer {
    /// `OzoneAccessAuthorizer` allows every request.
    Permissive,
    /// `OzoneNativeAuthorizer` checks Ozone's ACLs.
    Native,
    /// `RangerOzoneAuthorizer` evaluates the policies of Apache Ranger.
    Ranger(Ranger),
}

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

type Ask = Box<dyn Fn(&dyn Fn(&TableCache) -> bool) -> bool + Send + Sync>;

/// What the tables say about administrators: whom the guards name, and who is disabled. The settings are read before the tables are open.
#[derive(Clone, Default)]
pub struct StoredUsers(Arc<OnceLock<Ask>>);

impl StoredUsers {
    /// Makes this and all its clones pass their questions to `ask`, which puts them to the current tables.
    pub fn connect(
        &self,
        ask: impl Fn(&dyn Fn(&TableCache) -> bool) -> bool + Send + Sync + 'static,
    ) {
        self.0.get_or_init(|| Box::new(ask));
    }

    fn ask(&self, question: impl Fn(&TableCache) -> bool) -> bool {
        self.0.get().is_some_and(|ask| ask(&question))
    }

    fn is_admin(&self, caller: &Caller<'_>) -> bool {
        self.ask(|tables| tables.is_stored_admin(caller.user))
    }
}

impl std::fmt::Debug for StoredUsers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("StoredUsers")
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
    /// Encrypts a secret for the log, if there is a vault.
    ///
    /// # Errors
    /// The secret looks like an encrypted one, or the encryption failed.
    pub fn seal_secret(&self, access_id: &str, secret: &mut String) -> Result<(), OmError> {
        if secret.starts_with(SEALED) {
            return Err(OmError::new(
                Status::InvalidRequest,
                format!("A secret cannot begin with {SEALED}"),
            ));
        }
        if let Some(vault) = &self.vault {
            let failed = || OmError::new(Status::InternalError, "Failed to encrypt the secret");
            *secret = format!("{SEALED}{}", vault.seal(access_id, secret).ok_or_else(failed)?);
        }
        Ok(())
    }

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

    /// Whether the requests for administrators are denied to other users (`OzoneManager.isAdminAuthorizationEnabled`).
    pub fn checks_admins(&self) -> bool {
        self.admins_enforced || self.acls_enforced
    }

    /// Whether the caller may do what is reserved for administrators.
    pub fn has_admin_rights(&self, caller: &Caller<'_>) -> bool {
        !self.checks_admins() || self.is_admin(caller)
    }

    /// Whether modes can deny something in a bucket. They also grant only if the bucket enforces them.
    pub(crate) fn checks_modes(&self, bucket: &crate::namespace::layout::Bucket) -> bool {
        self.modes_restrict && bucket.layout.is_tree()
            || crate::rows::attributes::is_enforced(&bucket.info)
    }

    /// Whether modes can deny something in any bucket.
    pub fn checks_any_modes(&self, tables: &TableCache) -> bool {
        self.modes_restrict || tables.has_inode_settings()
    }

    /// Whether an authorizer checks requests.
    pub(crate) fn has_authorizer(&self) -> bool {
        self.acls_enforced && !matches!(self.authorizer, Authorizer::Permissive)
    }

    /// The settings for Ranger, if it is the authorizer.
    pub fn ranger(&self) -> Option<&Ranger> {
        match &self.authorizer {
            Authorizer::Ranger(ranger) if self.acls_enforced => Some(ranger),
            _ => None,
        }
    }

    /// Whether a user is removed, or disabled under any of their names. `user` is the short name of `principal`.
    pub fn is_disabled(&self, user: &str, principal: &str) -> bool {
        self.stored_users.ask(|tables| self.is_disabled_in(tables, user, principal))
    }

    /// Whether a user is disabled, or their credential of the time `issued` is revoked.
    pub fn is_locked_out(&self, user: &str, principal: &str, issued: Option<u64>) -> bool {
        self.stored_users.ask(|tables| {
            self.is_disabled_in(tables, user, principal)
                || issued.is_some_and(|issued| tables.disabled_users.is_revoked(user, issued))
        })
    }

    pub(crate) fn is_disabled_in(&self, tables: &TableCache, user: &str, principal: &str) -> bool {
        let disabled = &tables.disabled_users;
        disabled.any(user, |name| name == user || short_name(self, name) == user)
            || disabled.any(principal, |name| name == principal)
            || disabled.is_removed(user)
    }

    /// Whether the caller is an Ozone administrator. A disabled user is no administrator of any kind, whatever the settings list.
    pub fn is_admin(&self, caller: &Caller<'_>) -> bool {
        (self.admins.include(caller) || self.stored_users.is_admin(caller))
            && !self.is_disabled(caller.user, caller.principal)
    }

    /// Whether the caller may read everything.
    pub fn is_read_only_admin(&self, caller: &Caller<'_>) -> bool {
        self.read_only_admins.include(caller) && !self.is_disabled(caller.user, caller.principal)
    }

    /// Whether the caller is an administrator of either kind by their name or group, and not only because all users are.
    pub(crate) fn names_admin(&self, caller: &Caller<'_>) -> bool {
        self.stored_users.is_admin(caller) || self.lists_admin(caller)
    }

    /// Whether the settings name the caller as an administrator. Other daemons read those too, and know nothing of revocations.
    pub(crate) fn lists_admin(&self, caller: &Caller<'_>) -> bool {
        [&self.admins, &self.s3_admins].iter().any(|admins| admins.lists(caller) == Some(true))
    }

    /// Whether the caller may manage the S3 secrets of all users.
    pub fn is_s3_admin(&self, caller: &Caller<'_>) -> bool {
        let is_stored = || !self.has_own_s3_admins && self.stored_users.is_admin(caller);
        (self.s3_admins.include(caller) || is_stored())
            && !self.is_disabled(caller.user, caller.principal)
    }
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
    pub vault: Option<Arc<dyn Vault>>,
    /// `hadoop.security.auth_to_local`, in a secure cluster.
    pub names: Option<Arc<dyn crate::rules::rights::UserNames>>,
    /// `ozone.om.volume.listall.allowed`: whether non-administrators may list all volumes when ACLs
    /// are checked.
    pub list_all_volumes: bool,
    /// Who may do everything; `ozone.administrators`, its groups, and the user of the OM.
    pub admins: Admins,
    /// Who may manage the S3 secrets of all users: `ozone.s3.administrators` and its groups, or
    /// else the cluster's administrators.
    pub s3_admins: Admins,
    /// Whether `ozone.s3.administrators` is set.
    pub has_own_s3_admins: bool,
    /// One more of `admins`, and the users who are none.
    pub stored_users: StoredUsers,
    /// `ozone.readonly.administrators` and groups: who may see everything.
    pub read_only_admins: Admins,
    /// The user of `ozone.recon.kerberos.principal`, who may follow all changes of the database.
    pub recon: Option<String>,
    /// `ozone.blacklist.users` and groups: who may do nothing, administrators too.
    pub blacklist: Admins,
    /// `ozone.read.blacklist.users` and groups: who may see nothing.
    pub read_blacklist: Admins,
    /// Whether administrators are checked also without ACLs: in a secure cluster, or with
    /// `ozone.test.authorization.enabled`.
    pub admins_enforced: bool,
    /// `ozone.acl.enabled`.
    pub acls_enforced: bool,
    /// `ozone.acl.authorizer.class`.
    pub authorizer: Authorizer,
    /// Whether `hadoop.security.key.provider.path` names a KMS, so that buckets can be encrypted.
    pub key_provider: bool,
    /// `ozone.om.mpu.part.encryption.iv.enabled`: each part of an upload to an encrypted bucket gets an IV of its own.
    pub part_ivs: bool,
    /// `ozone.fs.hsync.enabled` and `ozone.hbase.enhancements.allowed`: open files may be read up to
    /// their last hsync, and taken over by lease recovery.
    pub hsync: bool,
    /// `ozone.om.lease.soft.limit`, in ms: how long after its last update only the writer may close
    /// an open file.
    pub lease_soft_limit_ms: u64,
    /// `dfs.permissions.superusergroup`: modes do not bind its members.
    pub supergroup: String,
    /// `dfs.permissions.enabled`: modes deny also in the buckets where they grant nothing.
    pub modes_restrict: bool,
    /// `fs.protected.directories`.
    pub protected: super::ProtectedDirectories,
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
            has_own_s3_admins: false,
            stored_users: StoredUsers::default(),
            read_only_admins: Admins::default(),
            recon: None,
            blacklist: Admins::default(),
            read_blacklist: Admins::default(),
            admins_enforced: false,
            acls_enforced: false,
            authorizer: Authorizer::Permissive,
            key_provider: false,
            part_ivs: true,
            hsync: false,
            lease_soft_limit_ms: 60_000,
            supergroup: crate::rules::inheritance::SUPERGROUP.to_owned(),
            modes_restrict: false,
            protected: super::ProtectedDirectories::default(),
            snapshots_enabled: true,
            snapshots_max: 10_000,
            snapshot_rename_allowed: false,
        }
    }
}

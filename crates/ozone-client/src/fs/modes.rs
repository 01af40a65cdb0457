//! The owners, groups and modes of FILE_SYSTEM_OPTIMIZED buckets. Unless a bucket enforces them, `ofs://` shows 777 and 666 as Java's does.

use std::collections::BTreeMap;

use hdds_types::ReplicationConfig;
use om_proto::inode::{Action, Change, Location, Owner, Permission, Umask, property};
use om_proto::{BucketLayoutProto, KeyInfo, Status};
use ozone_config::Configuration;

use super::{FileStatus, FsError, OzoneFileSystem, ResolvedPath};
use crate::{Bucket, ClientError, OzoneClient};

/// A path in a FILE_SYSTEM_OPTIMIZED bucket.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TreePath {
    /// The volume, the bucket and the key name.
    pub location: Location,
    /// The replication config of a new file.
    pub replication: ReplicationConfig,
    /// Whether the bucket enforced permissions a few seconds ago.
    pub is_enforced: bool,
}

impl Bucket {
    /// Whether owners, groups, modes and POSIX ACLs decide who may use its files.
    pub fn enforces_permissions(&self) -> bool {
        self.metadata.contains_key(property::ENFORCED)
    }

    /// The metadata that passes a client's umask to the Ozone Manager, which applies it to new entries only.
    #[doc(hidden)]
    pub fn umask_metadata(&self, umask: Option<Umask>) -> BTreeMap<String, String> {
        let umask = umask.filter(|_| self.enforces_permissions());
        umask.map(|it| (property::UMASK.to_owned(), it.to_string())).into_iter().collect()
    }
}

/// The value of `fs.permissions.umask-mode`, if it is set.
///
/// # Errors
/// The value is malformed.
#[doc(hidden)]
pub fn configured_umask(conf: &Configuration) -> Result<Option<Umask>, ClientError> {
    Ok(conf.typed(Umask::SETTING, None, Umask::FORMS, |it| Umask::parse(it).map(Some))?)
}

impl OzoneClient {
    /// Switches [`Bucket::enforces_permissions`] for a FILE_SYSTEM_OPTIMIZED bucket.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn enforce_permissions(
        &self,
        volume: &str,
        bucket: &str,
        is_enforced: bool,
    ) -> Result<(), ClientError> {
        self.change_inode(&Change::new(volume, bucket, "", Action::Enforce(is_enforced)), None)
            .await
    }
}

/// The stored permission of a key, or of the root, if the bucket enforces it.
pub(super) fn enforced(bucket: &Bucket, key: Option<&KeyInfo>) -> Option<String> {
    bucket.enforces_permissions().then(|| stored(bucket, key)).flatten()
}

fn stored(bucket: &Bucket, key: Option<&KeyInfo>) -> Option<String> {
    match key {
        Some(key) => key.metadata.iter().find(|it| it.key == property::PERMISSION)?.value.clone(),
        None => bucket.metadata.get(property::PERMISSION).cloned(),
    }
}

impl FileStatus {
    pub(super) fn with_permission(self, stored: Option<String>) -> Self {
        match stored.as_deref().map(Permission::parse) {
            Some(it) => Self {
                mode: it.mode as u16,
                owner: it.owner.to_owned(),
                group: it.group.to_owned(),
                ..self
            },
            None => self,
        }
    }
}

impl OzoneFileSystem {
    /// Sets the mode.
    ///
    /// # Errors
    /// See [`FsError`]. Outside FILE_SYSTEM_OPTIMIZED buckets, every mode that takes a right away is unsupported.
    pub async fn set_mode(&self, path: &str, mode: u16) -> Result<(), FsError> {
        self.change_mode(path, |_| mode).await
    }

    /// As [`Self::set_mode`], for a mode that depends on the present one.
    ///
    /// # Errors
    /// The same.
    pub async fn change_mode(
        &self,
        path: &str,
        change: impl FnOnce(u16) -> u16,
    ) -> Result<(), FsError> {
        let stored = self.restricting_permission(path).await?;
        let old = match stored {
            Some(stored) => Permission::parse(&stored).mode as u16,
            None => self.status(path).await?.mode,
        };
        let new = change(old);
        if let Some(TreePath { location, .. }) = self.tree_path(path, false).await? {
            match self.change_at(&location, Action::SetMode(new.into())).await {
                Err(error) if error.status() == Some(Status::NotSupportedOperation) => {}
                stored => return stored,
            }
        }
        self.check_unstored_mode(path, new).await
    }

    /// Sets the owner, the group or both, if the bucket enforces permissions.
    ///
    /// # Errors
    /// See [`FsError`].
    pub async fn set_owner(
        &self,
        path: &str,
        user: Option<String>,
        group: Option<String>,
    ) -> Result<(), FsError> {
        self.change_if_enforced(path, Action::SetOwner(Owner { user, group })).await
    }
}

#[doc(hidden)]
impl OzoneFileSystem {
    pub async fn change_if_enforced(&self, path: &str, action: Action) -> Result<(), FsError> {
        let Some(TreePath { location: at, is_enforced: true, .. }) =
            self.tree_path(path, false).await?
        else {
            return Ok(());
        };
        self.change_at(&at, action).await
    }

    /// Checks a `chmod` of a path that cannot store a mode: it must take no right away.
    pub async fn check_unstored_mode(&self, path: &str, mode: u16) -> Result<(), FsError> {
        let shown = self.status(path).await?.mode;
        if self.settings.expects_modes && shown & !mode != 0 {
            return Err(FsError::Unsupported(format!(
                "mode {mode:o} would not restrict {path}: modes need a bucket with the layout FILE_SYSTEM_OPTIMIZED, and Ozonide's Ozone \
                 Manager. To ignore them, set dfs.permissions.enabled=false"
            )));
        }
        Ok(())
    }

    async fn change_at(&self, at: &Location, action: Action) -> Result<(), FsError> {
        if at.path.is_empty() {
            self.forget_bucket(&at.volume, &at.bucket);
        }
        Ok(self
            .client
            .change_inode(&Change::new(&at.volume, &at.bucket, &at.path, action), None)
            .await?)
    }

    /// The text of a [`Permission`]; `None` if the path has no mode, or its bucket does not enforce permissions.
    pub async fn stored_permission(&self, path: &str) -> Result<Option<String>, FsError> {
        self.permission_if(path, Bucket::enforces_permissions).await
    }

    /// As [`Self::stored_permission`], also in a bucket where modes only restrict.
    pub async fn restricting_permission(&self, path: &str) -> Result<Option<String>, FsError> {
        self.permission_if(path, |_| true).await
    }

    async fn permission_if(
        &self,
        path: &str,
        counts: fn(&Bucket) -> bool,
    ) -> Result<Option<String>, FsError> {
        let ResolvedPath::Key { volume, bucket, key, .. } = self.resolve_path(path)? else {
            return Ok(None);
        };
        if key == om_proto::snapshot::DIRECTORY {
            return Ok(None);
        }
        let bucket = self.bucket(&volume, &bucket).await?;
        let key = self.stored_status(&bucket, &key).await?.key_info;
        Ok(stored(&bucket, key.as_ref()).filter(|_| counts(&bucket)))
    }

    /// Resolves a path in a FILE_SYSTEM_OPTIMIZED bucket. Returns `None` for the root, a volume, and buckets of other layouts.
    pub async fn tree_path(
        &self,
        path: &str,
        creates_bucket: bool,
    ) -> Result<Option<TreePath>, FsError> {
        let ResolvedPath::Key { volume, bucket, key, .. } = self.resolve_path(path)? else {
            return Ok(None);
        };
        let found = match creates_bucket && !key.is_empty() {
            true => self.bucket_or_new(&volume, &bucket).await?,
            false => self.bucket(&volume, &bucket).await?,
        };
        Ok((found.layout == BucketLayoutProto::FileSystemOptimized).then(|| TreePath {
            location: Location { volume, bucket, path: key },
            replication: super::write::replication(&found, self.settings.replication, 0),
            is_enforced: found.enforces_permissions(),
        }))
    }
}

//! Creates directories and files, sets times and replication, recovers leases and computes file
//! checksums.

use hdds_types::{ReplicationConfig, ReplicationFactor};
use om_proto::inode::{Action, Change, Create, Creation};
use om_proto::{BucketLayoutProto, OmRequest, SetTimesRequest, Status, Type};

use super::{FsError, OzoneFileSystem, ResolvedPath};
#[cfg(doc)]
use crate::OzoneClient;
use crate::bucket::NewBucket;
use crate::key::{Condition, FileChecksum, KeyWriter, NewKey, key_args};
use crate::volume::NewVolume;
use crate::{Bucket, ClientError, names};

impl OzoneFileSystem {
    /// Makes a directory with its parents, a bucket or a volume. `false` if the path is the root.
    ///
    /// # Errors
    /// [`FsError::AlreadyExists`] if a file is in the way, or see [`FsError`].
    pub async fn mkdirs(&self, path: &str) -> Result<bool, FsError> {
        self.mkdirs_with_mode(path, None).await
    }

    /// As [`Self::mkdirs`]. If the bucket enforces permissions, new directories have the `mode` from the start.
    #[doc(hidden)]
    pub async fn mkdirs_with_mode(&self, path: &str, mode: Option<u32>) -> Result<bool, FsError> {
        match self.resolve_path(path)? {
            ResolvedPath::Root => Ok(false),
            ResolvedPath::Volume(volume) => {
                self.client.create_volume(&volume, NewVolume::default()).await?;
                Ok(true)
            }
            ResolvedPath::Key { key, .. } if key.is_empty() && !self.is_rooted() => Ok(false),
            ResolvedPath::Key { volume, bucket, key, .. } => {
                let found = self.bucket_or_new(&volume, &bucket).await?;
                if !key.is_empty() {
                    let made = match creation(&found, mode).map(Action::MakeDirectory) {
                        Some(action) => {
                            let change = Change::new(&volume, &bucket, &key, action);
                            Box::pin(self.client.change_inode(&change, None)).await
                        }
                        None => self.create_directory(&found, &key).await,
                    };
                    made.map_err(already_exists)?;
                }
                Ok(true)
            }
        }
    }

    async fn create_directory(&self, bucket: &Bucket, key: &str) -> Result<(), ClientError> {
        let (volume, name, metadata) =
            (&bucket.volume, &bucket.name, bucket.umask_metadata(self.umask));
        match self.client.put_directory(volume, name, key, metadata, Condition::Absent).await {
            Err(error) if error.status() == Some(Status::DirectoryAlreadyExists) => Ok(()),
            made => made,
        }
    }

    /// Returns a bucket. In `ofs`, a missing bucket and its volume are created first.
    pub(super) async fn bucket_or_new(&self, volume: &str, name: &str) -> Result<Bucket, FsError> {
        let error = match self.bucket(volume, name).await {
            Err(error) if self.is_rooted() && error.is_missing() => error,
            other => return other,
        };
        if error.status() == Some(Status::VolumeNotFound) {
            let made = Box::pin(self.client.create_volume(volume, NewVolume::default())).await;
            unless(made, Status::VolumeAlreadyExists)?;
        }
        let new =
            NewBucket { layout: Some(self.settings.new_bucket_layout), ..NewBucket::default() };
        let made = Box::pin(self.client.create_bucket(volume, name, new)).await;
        unless(made, Status::BucketAlreadyExists)?;
        self.bucket(volume, name).await
    }

    /// Opens a new file for writing. `size` is a hint. Replaces a file if `overwrite` is set.
    ///
    /// # Errors
    /// [`FsError::AlreadyExists`], or see [`FsError`].
    pub async fn create(
        &self,
        path: &str,
        size: u64,
        overwrite: bool,
    ) -> Result<KeyWriter, FsError> {
        self.create_with(path, size, overwrite, false, None).await
    }

    /// Creates a file like [`Self::create`], but with RATIS/ONE in place of the configured
    /// replication.
    ///
    /// # Errors
    /// As [`Self::create`].
    pub async fn create_single(
        &self,
        path: &str,
        size: u64,
        overwrite: bool,
    ) -> Result<KeyWriter, FsError> {
        self.create_with(path, size, overwrite, true, None).await
    }

    /// As [`Self::create`] or [`Self::create_single`]. If the bucket enforces permissions, the file has the `mode` from the start.
    #[doc(hidden)]
    pub async fn create_with(
        &self,
        path: &str,
        size: u64,
        overwrite: bool,
        is_single: bool,
        mode: Option<u32>,
    ) -> Result<KeyWriter, FsError> {
        let not_here = || FsError::Io("Cannot create file under root or volume.".to_owned());
        let (volume, bucket, key) = match self.resolve_path(path)? {
            ResolvedPath::Root => return Err(not_here()),
            ResolvedPath::Volume(volume) => {
                names::check_volume(&volume).map_err(ClientError::from)?;
                return Err(not_here());
            }
            ResolvedPath::Key { volume, bucket, key, .. } => (volume, bucket, key),
        };
        if key.is_empty() {
            names::check_bucket(&bucket).map_err(ClientError::from)?;
            return Err(not_here());
        }
        let found = self.bucket_or_new(&volume, &bucket).await?;
        let one = is_single.then_some(ReplicationConfig::Ratis(ReplicationFactor::One));
        let config = replication(&found, one.or(self.settings.replication), size);
        if let creation @ Some(_) = creation(&found, mode) {
            let create = Create { creation, overwrites: overwrite, ..Create::default() };
            let change = Change::new(&volume, &bucket, &key, Action::Create(create));
            let opened = Box::pin(self.client.open_inode(change, config, None)).await;
            let writer = opened.map_err(already_exists)?.writer;
            return Ok(writer.ok_or(ClientError::Malformed("the opened file"))?.expecting(size));
        }
        let metadata = found.umask_metadata(self.umask);
        let new = NewKey { size, replication: Some(config), metadata, ..NewKey::default() };
        // Use the small-key path only in FSO buckets, where a key gets parent directories and the
        // checks of a file.
        if overwrite
            && found.layout == BucketLayoutProto::FileSystemOptimized
            && let Some(writer) = self.client.small_key(&volume, &bucket, &key, &new)?
        {
            return Ok(writer);
        }
        let writer = self.client.create_file(&volume, &bucket, &key, new, true, overwrite).await;
        writer.map_err(|error| match error.status() {
            Some(status @ (Status::FileAlreadyExists | Status::NotAFile)) => {
                let text = FsError::from(error).to_string();
                FsError::AlreadyExists(format!("{}: {text}", status.as_str_name()))
            }
            _ => error.into(),
        })
    }

    /// The modification time of a file that is written now, in milliseconds since 1970. It is the cluster time, or this machine's
    /// with Java Ozone and earlier releases.
    ///
    /// # Errors
    /// See [`FsError`].
    pub async fn current_time(&self) -> Result<i64, FsError> {
        Ok(self.client.om().cluster_time().await?.latest.timestamp_millis())
    }

    /// Sets the modification time, in milliseconds since 1970; negative values leave it.
    ///
    /// # Errors
    /// See [`FsError`].
    pub async fn set_times(
        &self,
        path: &str,
        modification: i64,
        access: i64,
    ) -> Result<(), FsError> {
        let ResolvedPath::Key { volume, bucket, key, .. } = self.resolve_path(path)? else {
            return Err(FsError::NotFound(
                "getBucket: Invalid argument: given bucket string is empty.".to_owned(),
            ));
        };
        self.bucket(&volume, &bucket).await?;
        // A directory of a flat bucket is a key with a trailing slash, if it has one.
        for name in [key.clone(), format!("{key}/")] {
            let set = SetTimesRequest {
                key_args: key_args(&volume, &bucket, &name),
                mtime: modification.cast_unsigned(),
                atime: access.cast_unsigned(),
            };
            let request = OmRequest {
                cmd_type: Type::SetTimes.into(),
                set_times_request: Some(Box::new(set)),
                ..Default::default()
            };
            match self.client.om().submit(request).await {
                Err(ClientError::Om(error))
                    if error.status == Status::KeyNotFound && error.message.is_empty() => {}
                done => return done.map(drop).map_err(FsError::from),
            }
        }
        if self.status(path).await?.is_directory {
            let reason = "the directory has no key of its own that could hold a time";
            return Err(FsError::Io(format!("failed to set the times of {path}: {reason}")));
        }
        Err(FsError::NotFound(format!("{path}: No such file or directory!")))
    }

    /// Closes a file whose writer is gone; `false` if it is closed already. See [`OzoneClient::recover_lease`].
    ///
    /// # Errors
    /// See [`FsError`].
    pub async fn recover_lease(&self, path: &str, force: bool) -> Result<bool, FsError> {
        match self.resolve_path(path)? {
            ResolvedPath::Key { volume, bucket, key, .. } if !key.is_empty() => {
                Ok(self.client.recover_lease(&volume, &bucket, &key, force).await?)
            }
            _ => Err(FsError::Io(format!("{path} is not a file"))),
        }
    }

    /// Rewrites a file with the Ratis replication factor `copies`, keeping its modification time.
    /// Returns `false` if the file already has that factor.
    ///
    /// # Errors
    /// Another client modified the file during the rewrite, or see [`FsError`].
    pub async fn set_copies(&self, path: &str, copies: ReplicationFactor) -> Result<bool, FsError> {
        let (key, length) = self.file(path).await?;
        let wanted = ReplicationConfig::Ratis(copies);
        if key.summary.replication == Some(wanted) {
            return Ok(false);
        }
        let time = key.summary.modification_time;
        let mut writer = self.client.rewrite_key(&key, wanted).await?;
        let mut reader = self.client.verifying().read_with_ciphertext(key, 0, length).await?;
        while let Some(piece) = reader.next().await? {
            writer.write(piece).await?;
        }
        writer.close().await?;
        self.set_times(path, time, -1).await?;
        Ok(true)
    }

    /// Returns the checksum of a file, or `None` for the root, a volume or a bucket.
    ///
    /// # Errors
    /// See [`FsError`].
    pub async fn checksum(&self, path: &str) -> Result<Option<FileChecksum>, FsError> {
        let ResolvedPath::Key { volume, bucket, key, .. } = self.resolve_path(path)? else {
            return Ok(None);
        };
        if key.is_empty() {
            return Ok(None);
        }
        self.bucket(&volume, &bucket).await?;
        let combine = self.settings.checksums;
        let (_, sum) = self.client.key_checksum(&volume, &bucket, &key, combine).await?;
        Ok(Some(sum))
    }
}

/// Chooses a file's replication config (`OzoneClientUtils.resolveClientSideReplicationConfig`): the
/// bucket's erasure coding, otherwise `wanted`, otherwise RATIS/THREE. Small files in an
/// erasure-coded bucket are replicated.
pub(super) fn replication(
    bucket: &Bucket,
    wanted: Option<ReplicationConfig>,
    size: u64,
) -> ReplicationConfig {
    let is_small = (1..=crate::key::SMALL_BYTES_MAX as u64).contains(&size);
    match (bucket.replication, wanted) {
        (Some(ReplicationConfig::Ec(_)), _) if is_small => ReplicationConfig::DEFAULT,
        (Some(ec @ ReplicationConfig::Ec(_)), _) => ec,
        (_, Some(wanted)) => wanted,
        _ => ReplicationConfig::Ratis(ReplicationFactor::Three),
    }
}

/// `None` unless there is a mode, and the bucket enforces it.
fn creation(bucket: &Bucket, mode: Option<u32>) -> Option<Creation> {
    let mode = mode.filter(|_| bucket.enforces_permissions())?;
    Some(Creation { mode, unmasked_mode: None, creates_parents: true })
}

/// Treats the status `fine` as success, for when another client created the volume or bucket first.
fn unless(outcome: Result<(), ClientError>, fine: Status) -> Result<(), FsError> {
    match outcome {
        Err(error) if error.status() == Some(fine) => Ok(()),
        other => Ok(other?),
    }
}

fn already_exists(error: ClientError) -> FsError {
    match error.status() {
        Some(Status::FileAlreadyExists) => FsError::AlreadyExists(FsError::from(error).to_string()),
        _ => error.into(),
    }
}

//! Files and directories: what `ofs://` and `o3fs://` make of volumes, buckets and keys.
//!
//! ```text
//!  path ─► place (root, volume, or a key of a bucket) ─► OzoneFileSystem
//!             │                                            ├─ status, list, mkdirs, create, open
//!             └ `ofs` begins at the volumes,               ├─ rename, delete: of a tree in one request,
//!               `o3fs` in one bucket                       │    or key by key (layout LEGACY)
//!                                                          └─ summary, checksum, glob, trash
//! ```
//! Semantics, texts of errors included, are those of `BasicRootedOzoneFileSystem` and
//! `BasicOzoneFileSystem`. Paths are absolute within the file system and have no trailing slash.

mod error;
mod exclusive;
pub mod glob;
mod handle;
mod listing;
mod modes;
mod pattern;
mod resolved_path;
mod settings;
mod trash;
mod trees;
mod write;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hdds_types::{Ec, ReplicationConfig};
use om_proto::inode::Umask;
use om_proto::s3::{VERSIONING, VERSIONS_ON};
use om_proto::{BasicKeyInfo, BucketLayoutProto, KeyArgs, KeyInfo};
use ozone_config::Configuration;
use parking_lot::Mutex;

pub use error::FsError;
pub use exclusive::CreateOptions;
pub use handle::{FileHandle, FileReader, FileWriter};
pub use listing::{Page, Summary};
#[doc(hidden)]
pub use modes::TreePath;
#[doc(hidden)]
pub use modes::configured_umask;
pub use resolved_path::ResolvedPath;
pub use settings::FsSettings;
pub use trash::{Expunged, Trash};

use crate::key::{KeyReader, key_args};
use crate::{Bucket, ClientError, OmAddress, OzoneClient, user};

/// Permission bits of everything that Ozone shows as a directory.
const DIRECTORY_MODE: u16 = 0o777;
/// Permission bits of files.
const FILE_MODE: u16 = 0o666;
/// A change of a bucket's layout or replication config takes effect after this time at the latest.
const BUCKET_CACHE_TTL: Duration = Duration::from_secs(10);
const BUCKETS_CACHED_MAX: usize = 1024;
/// Ends the message of the [`FsError::Illegal`] for a path in an OBJECT_STORE bucket.
pub const NOT_A_FILE_SYSTEM: &str = "has layout: OBJECT_STORE, which does not support file system \
                                     semantics. Bucket Layout must be FILE_SYSTEM_OPTIMIZED or LEGACY.";

/// A file or directory as listings show it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FileStatus {
    /// Absolute path in the file system.
    pub path: String,
    /// Whether the entry is a directory rather than a file.
    pub is_directory: bool,
    /// The file's length, in bytes.
    pub length: u64,
    /// The disk space that the file consumes, in bytes.
    pub disk_consumed: u64,
    /// The number of datanodes that hold each block: the replication factor, or data plus parity
    /// for EC.
    pub replication: u32,
    /// The size of a full block, in bytes.
    pub block_size: u64,
    /// The modification time, in milliseconds since 1970.
    pub modification_time: i64,
    /// The access time, in milliseconds since 1970. Ozone stores none, so a key reports its
    /// modification time.
    pub access_time: i64,
    /// The POSIX permission bits: 0777 for directories and 0666 for files.
    pub mode: u16,
    /// The owner's user name; empty if there is no owner.
    pub owner: String,
    /// Group; empty if there is none.
    pub group: String,
    /// Whether the file is erasure coded.
    pub is_erasure_coded: bool,
    /// The erasure coding parameters, if the file is erasure coded.
    pub erasure_coding: Option<Ec>,
}

/// Which part of a cluster a file system shows.
#[derive(Clone, PartialEq, Eq, Debug)]
enum View {
    /// `ofs`: all volumes.
    Cluster,
    /// `o3fs`: one bucket.
    Bucket { volume: String, bucket: String },
}

/// One cluster, or one bucket of it, as a file system.
pub struct OzoneFileSystem {
    client: OzoneClient,
    view: View,
    settings: FsSettings,
    /// `fs.permissions.umask-mode`, if it is set. Otherwise the Ozone Manager's applies.
    umask: Option<Umask>,
    /// Whether consumed space includes all replicas. Only `o3fs` counts a single replica.
    counts_replicas: bool,
    /// The cache of buckets by volume and name, with the time of each lookup.
    buckets: Arc<Mutex<BucketCache>>,
}

type BucketCache = HashMap<(String, String), (Bucket, Instant)>;

impl OzoneFileSystem {
    /// The file system of `ofs://ADDRESS/`. Connects on first use.
    ///
    /// # Errors
    /// The configuration names no such Ozone Manager, or holds a malformed value.
    pub fn rooted(conf: &Configuration, address: &OmAddress) -> Result<Self, FsError> {
        let client = OzoneClient::new(conf, address)?;
        Self::new(conf, client, View::Cluster)
    }

    /// The file system of `o3fs://BUCKET.VOLUME.ADDRESS/`.
    ///
    /// # Errors
    /// The bucket does not exist or has the OBJECT_STORE layout.
    pub async fn in_bucket(
        conf: &Configuration,
        address: &OmAddress,
        volume: &str,
        bucket: &str,
    ) -> Result<Self, FsError> {
        let client = OzoneClient::new(conf, address)?;
        let view = View::Bucket { volume: volume.to_owned(), bucket: bucket.to_owned() };
        let found = Self::new(conf, client, view)?;
        found.client.volume(volume).await?;
        found.bucket(volume, bucket).await?;
        Ok(found)
    }

    /// The file system of a client, such as one of [`OzoneClient::for_proxy_user`]: all volumes, or the `root` volume and bucket.
    /// It sends no request.
    pub fn with_client(
        client: OzoneClient,
        settings: FsSettings,
        root: Option<(&str, &str)>,
    ) -> Self {
        let view = root.map_or(View::Cluster, |(volume, bucket)| View::Bucket {
            volume: volume.to_owned(),
            bucket: bucket.to_owned(),
        });
        Self { client, view, settings, umask: None, counts_replicas: true, buckets: Arc::default() }
    }

    fn new(conf: &Configuration, client: OzoneClient, view: View) -> Result<Self, FsError> {
        let settings = FsSettings::load(conf).map_err(ClientError::from)?;
        let counts_replicas = view == View::Cluster;
        let umask = configured_umask(conf)?;
        Ok(Self { client, view, settings, umask, counts_replicas, buckets: Arc::default() })
    }

    /// Returns this file system for one job of several steps; see [`OzoneClient::for_job`].
    #[must_use]
    pub fn for_job(&self) -> Self {
        self.through(self.client.for_job())
    }

    /// Returns this file system for a gateway's client; see [`OzoneClient::for_client_at`].
    #[must_use]
    pub fn for_client_at(&self, address: std::net::IpAddr) -> Self {
        self.through(self.client.clone().for_client_at(Some(address)))
    }

    fn through(&self, client: OzoneClient) -> Self {
        Self {
            client,
            view: self.view.clone(),
            settings: self.settings.clone(),
            umask: self.umask,
            counts_replicas: self.counts_replicas,
            buckets: Arc::clone(&self.buckets),
        }
    }

    /// Returns the Ozone client on which this file system is built.
    pub fn client(&self) -> &OzoneClient {
        &self.client
    }

    /// Returns the settings of this file system.
    pub fn settings(&self) -> &FsSettings {
        &self.settings
    }

    /// Whether this is an `ofs` file system, whose root contains the volumes.
    pub fn is_rooted(&self) -> bool {
        self.view == View::Cluster
    }

    /// Resolves a path to the root, a volume, or a key in a bucket.
    ///
    /// # Errors
    /// The path is relative, or has a component that is `.` or `..` or contains a colon.
    pub fn resolve_path(&self, path: &str) -> Result<ResolvedPath, FsError> {
        resolved_path::check(path)?;
        Ok(match &self.view {
            View::Cluster => ResolvedPath::rooted(path, &self.settings, self.client.user()),
            View::Bucket { volume, bucket } => ResolvedPath::Key {
                volume: volume.clone(),
                bucket: bucket.clone(),
                key: path.trim_start_matches('/').to_owned(),
                prefix: String::new(),
            },
        })
    }

    /// Looks up a bucket through the cache, and checks that it supports file system semantics.
    ///
    /// # Errors
    /// The bucket does not exist or has the OBJECT_STORE layout.
    pub(crate) async fn bucket(&self, volume: &str, name: &str) -> Result<Bucket, FsError> {
        let id = (volume.to_owned(), name.to_owned());
        if let Some((known, since)) = self.buckets.lock().get(&id)
            && since.elapsed() < BUCKET_CACHE_TTL
        {
            return Ok(known.clone());
        }
        let bucket = Box::pin(self.client.bucket(volume, name)).await?;
        let bucket = Box::pin(self.client.with_source_layout(bucket)).await?;
        if bucket.layout == BucketLayoutProto::ObjectStore {
            return Err(FsError::Illegal(format!("Bucket: {name} {NOT_A_FILE_SYSTEM}")));
        }
        let mut buckets = self.buckets.lock();
        if buckets.len() >= BUCKETS_CACHED_MAX {
            buckets.clear();
        }
        buckets.insert(id, (bucket.clone(), Instant::now()));
        Ok(bucket)
    }

    fn forget_bucket(&self, volume: &str, name: &str) {
        self.buckets.lock().remove(&(volume.to_owned(), name.to_owned()));
    }

    /// Returns the status of the file or directory at `path`.
    ///
    /// # Errors
    /// [`FsError::NotFound`], or see [`FsError`].
    pub async fn status(&self, path: &str) -> Result<FileStatus, FsError> {
        match self.resolve_path(path)? {
            ResolvedPath::Root => Ok(self.root_status()),
            ResolvedPath::Volume(volume) => {
                let found = self.client.volume(&volume).await;
                let found = found.map_err(|e| FsError::from(e).missing(path))?;
                Ok(directory_of(format!("/{volume}"), &found.owner, found.creation_time))
            }
            ResolvedPath::Key { volume, bucket, key, .. } => {
                let status = async {
                    let found = self.bucket(&volume, &bucket).await?;
                    if key == om_proto::snapshot::DIRECTORY {
                        return Ok(directory_of(
                            String::new(),
                            found.owner.as_deref().unwrap_or_default(),
                            found.creation_time,
                        ));
                    }
                    self.key_status(&found, &key).await
                };
                let found = status.await.map_err(|error: FsError| error.missing(path))?;
                Ok(FileStatus { path: path.to_owned(), ..found })
            }
        }
    }

    /// Whether `path` is a bucket link.
    ///
    /// # Errors
    /// See [`FsError`].
    pub async fn is_link(&self, path: &str) -> Result<bool, FsError> {
        match self.resolve_path(path)? {
            ResolvedPath::Key { volume, bucket, key, .. } if key.is_empty() && self.is_rooted() => {
                Ok(self.bucket(&volume, &bucket).await?.is_link())
            }
            _ => Ok(false),
        }
    }

    /// Whether the bucket of a path keeps a version of each file that is replaced or deleted.
    ///
    /// # Errors
    /// See [`FsError`].
    pub async fn keeps_versions(&self, path: &str) -> Result<bool, FsError> {
        let ResolvedPath::Key { volume, bucket, .. } = self.resolve_path(path)? else {
            return Ok(false);
        };
        let bucket = self.bucket(&volume, &bucket).await?;
        Ok(bucket.metadata.get(VERSIONING).is_some_and(|status| status == VERSIONS_ON))
    }

    /// Whether a file or directory exists at `path`.
    ///
    /// # Errors
    /// See [`FsError`].
    pub async fn exists(&self, path: &str) -> Result<bool, FsError> {
        match self.status(path).await {
            Ok(_) => Ok(true),
            Err(FsError::NotFound(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn root_status(&self) -> FileStatus {
        FileStatus {
            path: "/".to_owned(),
            is_directory: true,
            modification_time: now(),
            mode: DIRECTORY_MODE,
            ..FileStatus::default()
        }
    }

    async fn stored_status(
        &self,
        bucket: &Bucket,
        key: &str,
    ) -> Result<om_proto::OzoneFileStatusProto, ClientError> {
        let args = KeyArgs {
            sort_datanodes: Some(self.client.settings().topology_aware_read),
            latest_version_location: Some(true),
            ..key_args(&bucket.volume, &bucket.name, key)
        };
        self.client.file_status(args).await?.ok_or(ClientError::Malformed("the status of the file"))
    }

    async fn key_status(&self, bucket: &Bucket, key: &str) -> Result<FileStatus, FsError> {
        let status = self.stored_status(bucket, key).await?;
        let is_directory = status.is_directory.unwrap_or_default();
        let block_size = status.block_size.unwrap_or_default();
        let permission = modes::enforced(bucket, status.key_info.as_ref());
        let Some(info) = status.key_info else {
            // The OM returns no key info for the root of a bucket. The Java client shows a
            // replication of 1 there.
            let shown = self.shown(BasicKeyInfo::default(), is_directory, block_size);
            return Ok(FileStatus { replication: 1, ..shown.with_permission(permission) });
        };
        Ok(self.shown(basic(info), is_directory, block_size).with_permission(permission))
    }

    fn shown(&self, info: BasicKeyInfo, is_directory: bool, block_size: u64) -> FileStatus {
        let ec = info.ec_replication_config.as_ref();
        let replication =
            info.r#type.and_then(|kind| hdds_proto::convert::replication(kind, info.factor, ec));
        let length = info.data_size.unwrap_or_default();
        let time = info.modification_time.unwrap_or_default().cast_signed();
        let user = self.client.user();
        let copies = replication.filter(|_| self.counts_replicas);
        FileStatus {
            path: String::new(),
            is_directory,
            length,
            disk_consumed: copies.map_or(length, |kind| kind.replicated_size(length)),
            replication: replication
                .and_then(|kind| kind.required_nodes().try_into().ok())
                .unwrap_or_default(),
            block_size,
            modification_time: time,
            access_time: time,
            mode: if is_directory { DIRECTORY_MODE } else { FILE_MODE },
            owner: info.owner_name.filter(|o| !o.is_empty()).unwrap_or_else(|| user.to_owned()),
            group: user.to_owned(),
            is_erasure_coded: ec.is_some(),
            erasure_coding: match replication {
                Some(ReplicationConfig::Ec(ec)) => Some(ec),
                _ => None,
            },
        }
    }

    /// A reader of a file.
    ///
    /// # Errors
    /// [`FsError::NotFound`], or see [`FsError`].
    pub async fn open(&self, path: &str) -> Result<KeyReader, FsError> {
        let key = self.file(path).await?;
        Ok(self.client.read(key.0, 0, key.1).await?)
    }

    /// A reader of a part of a file, from `offset`.
    ///
    /// # Errors
    /// See [`Self::open`].
    pub async fn open_at(
        &self,
        path: &str,
        offset: u64,
        length: u64,
    ) -> Result<KeyReader, FsError> {
        let key = self.file(path).await?;
        Ok(self.client.read(key.0, offset, length).await?)
    }

    async fn file(&self, path: &str) -> Result<(crate::key::Key, u64), FsError> {
        let (found, _) = self.file_with_id(path).await?;
        let length = found.summary.data_size;
        Ok((found, length))
    }

    async fn file_with_id(&self, path: &str) -> Result<(crate::key::Key, u64), FsError> {
        let ResolvedPath::Key { volume, bucket, key, .. } = self.resolve_path(path)? else {
            return Err(FsError::NotFound(
                "getBucket: Invalid argument: given bucket string is empty.".to_owned(),
            ));
        };
        self.bucket(&volume, &bucket).await?;
        let found = self.client.key_with_id(&volume, &bucket, &key).await;
        let (found, id) = found.map_err(|e| FsError::from(e).missing_with_status())?;
        if !found.summary.is_file {
            return Err(FsError::NotFound(format!("NOT_A_FILE: {key} is not a file.")));
        }
        Ok((found, id))
    }
}

fn basic(info: KeyInfo) -> BasicKeyInfo {
    BasicKeyInfo {
        key_name: Some(info.key_name),
        data_size: Some(info.data_size),
        modification_time: Some(info.modification_time),
        r#type: Some(info.r#type),
        factor: info.factor,
        ec_replication_config: info.ec_replication_config,
        owner_name: info.owner_name,
        ..Default::default()
    }
}

/// Builds the directory status of a volume or bucket. Its time is truncated to whole seconds.
fn directory_of(path: String, owner: &str, creation_time: i64) -> FileStatus {
    FileStatus {
        path,
        is_directory: true,
        modification_time: creation_time.div_euclid(1000) * 1000,
        mode: DIRECTORY_MODE,
        owner: owner.to_owned(),
        group: user::primary_group(owner).unwrap_or_default(),
        ..FileStatus::default()
    }
}

fn now() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

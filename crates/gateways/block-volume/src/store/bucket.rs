//! The [`Store`] of a bucket in a cluster.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use hdds_client::BlockError;
use hdds_client::reserve::is_out_of_space;
use hdds_proto::datanode::Result as Code;
use hdds_types::ReplicationConfig;
use om_proto::disks::{self, DiskRequest};
use om_proto::{BucketLayoutProto, GarbageCondition, Status};
use ozone_client::key::listing::Query;
use ozone_client::key::{self, Extent, Key, NewKey, gdpr};
use ozone_client::om::Job;
use ozone_client::{Bucket, ClientError, OzoneClient};
use quick_cache::sync::Cache;
use tokio::time::Instant;

use super::{Condition, Identity, KeyStatus, Listing, Object, Put, Store};
use crate::error::{DiskError, Result};
use crate::format;

/// The most keys whose block locations are cached.
const LOCATIONS_MAX: usize = 16_384;
/// Tokens expire, replicas move, and a conversion replaces the blocks, so locations are looked up again after this time.
const LOCATION_LIFETIME: Duration = Duration::from_secs(60);
const LIST_PAGE: u32 = 1_000;
const DELETE_BATCH: usize = 1_000;
/// The most bucket links that are followed to the bucket that holds the keys.
const LINKS_MAX: usize = 64;
/// The property that holds the note of a key, in hexadecimal.
const NOTE: &str = "disk-note";

/// A bucket, accessed with the permissions of one user.
pub struct BucketStore {
    client: OzoneClient,
    /// The bucket that holds the keys. It is never a link, because a link could be changed to another bucket.
    bucket: Bucket,
    locations: Cache<String, Arc<LogKey>>,
}

struct LogKey {
    key: Key,
    identity: Identity,
    looked_up: Instant,
}

/// Whether a datanode has the block's container, but not its data.
fn is_lost(error: &BlockError) -> bool {
    match error {
        BlockError::NoReplica { last, .. } => is_lost(last),
        BlockError::Refused { code, .. } => {
            matches!(code, Code::NoSuchBlock | Code::UnableToFindChunk)
        }
        other => matches!(other, BlockError::Corrupt { .. }),
    }
}

/// Whether SCM or a datanode has rejected a block for lack of space.
fn is_full(error: &ClientError) -> bool {
    match error {
        ClientError::Om(error) => is_out_of_space(&error.message),
        ClientError::Block(BlockError::Refused { code, .. }) => *code == Code::DiskOutOfSpace,
        _ => false,
    }
}

fn read_error(key: &str, error: ClientError) -> DiskError {
    let message = || format!("failed to read key {key}: {error}");
    match &error {
        ClientError::Block(block) if !is_lost(block) => DiskError::Unavailable(message()),
        ClientError::Block(_) | ClientError::Io(_) | ClientError::Invalid(_) => {
            DiskError::Corrupt(message())
        }
        _ => error_of(key, error),
    }
}

fn status_of(key: &Key) -> KeyStatus {
    let note = key.metadata.get(NOTE).map(|text| hex::decode(text).unwrap_or_default().into());
    let mark = disks::mark(&key.summary.volume, &key.summary.bucket);
    KeyStatus {
        generation: key.generation,
        note,
        mark: key
            .metadata
            .get(disks::HOME)
            .filter(|_| key.metadata.get(disks::MARK) == Some(&mark))
            .cloned(),
    }
}

fn error_of(key: &str, error: ClientError) -> DiskError {
    match error.status() {
        Some(
            Status::KeyNotFound
            | Status::FileNotFound
            | Status::DirectoryNotFound
            | Status::BucketNotFound
            | Status::VolumeNotFound,
        ) => DiskError::NotFound(format!("key {key}")),
        Some(Status::KeyAlreadyExists | Status::AtomicWriteConflict) => {
            DiskError::AlreadyExists(format!("key {key}"))
        }
        Some(Status::QuotaExceeded) => DiskError::QuotaExceeded(error.to_string()),
        Some(Status::PermissionDenied | Status::AccessDenied) => {
            DiskError::Denied(error.to_string())
        }
        _ if is_full(&error) => DiskError::OutOfSpace(error.to_string()),
        _ => DiskError::Store(error.to_string()),
    }
}

impl BucketStore {
    /// Looks the bucket up.
    ///
    /// # Errors
    /// The bucket does not exist, or the user may not read it.
    pub async fn open(client: OzoneClient, volume: &str, bucket: &str) -> Result<Self> {
        let client = client.for_disks(DiskRequest::WithinQuota);
        let mut names = (volume.to_owned(), bucket.to_owned());
        for _ in 0..LINKS_MAX {
            match Self::find(&client, &names.0, &names.1).await? {
                Bucket { source: Some(source), .. } => names = source,
                bucket => return Ok(Self { client, bucket, locations: Cache::new(LOCATIONS_MAX) }),
            }
        }
        Err(DiskError::Invalid("the bucket links form a loop".to_owned()))
    }

    /// `VOLUME/BUCKET` of the bucket that holds the keys.
    pub fn path(&self) -> String {
        format!("{}/{}", self.bucket.volume, self.bucket.name)
    }

    async fn find(client: &OzoneClient, volume: &str, bucket: &str) -> Result<Bucket> {
        client.bucket(volume, bucket).await.map_err(|error| match error.status() {
            Some(Status::VolumeNotFound) => DiskError::NotFound(format!("volume /{volume}")),
            Some(Status::BucketNotFound) => {
                DiskError::NotFound(format!("bucket /{volume}/{bucket}"))
            }
            Some(Status::InvalidVolumeName | Status::InvalidBucketName) => {
                DiskError::Invalid(error.to_string())
            }
            _ => error_of("", error),
        })
    }

    async fn look_up(&self, client: &OzoneClient, key: &str) -> Result<Key> {
        let found = client.stored_key(&self.bucket.volume, &self.bucket.name, key, false).await;
        found.map_err(|error| error_of(key, error))
    }

    async fn read_range(&self, key: Key, range: Range<u64>) -> Result<Bytes> {
        let name = key.summary.name.clone();
        let read = async {
            let mut reader = self.client.read(key, range.start, range.end - range.start).await?;
            let first = reader.next().await?.unwrap_or_default();
            if first.len() as u64 == reader.length() {
                return Ok(first);
            }
            let mut all = BytesMut::with_capacity(usize::try_from(reader.length()).unwrap_or(0));
            all.extend_from_slice(&first);
            while let Some(piece) = reader.next().await? {
                all.extend_from_slice(&piece);
            }
            Ok(all.freeze())
        };
        Box::pin(read).await.map_err(|error| read_error(&name, error))
    }

    async fn read_current(&self, key: &str, bytes_max: u64) -> Result<Object> {
        loop {
            let found = self.look_up(&self.client, key).await?;
            let (generation, size) = (found.generation, found.summary.data_size);
            let read = self.read_range(found, 0..size.min(bytes_max)).await;
            // The blocks of a key that was replaced meanwhile may be gone.
            if read.is_ok() || self.status(key).await?.generation == generation {
                return read.map(|data| Object { generation, data });
            }
        }
    }

    async fn look_up_log_key(&self, name: &str) -> Result<Arc<LogKey>> {
        let mut key = self.look_up(&self.client, name).await?;
        let writer = match status_of(&key).writer() {
            None => format::writer_of(
                &self.read_range(key.clone(), 0..format::WRITER_END as u64).await?,
            ),
            noted => noted,
        };
        let identity = Identity { writer, bytes: key.summary.data_size };
        // The note is dropped from the cached key, because each read clones the key.
        key.metadata.remove(NOTE);
        Ok(Arc::new(LogKey { key, identity, looked_up: Instant::now() }))
    }

    async fn put_as(
        &self,
        key: &str,
        put: Put,
        replication: Option<ReplicationConfig>,
    ) -> Result<()> {
        let Bucket { volume, name, .. } = &self.bucket;
        let Put { pieces, condition, note, reserve, mark } = put;
        let mut metadata =
            BTreeMap::from_iter(note.map(|note| (NOTE.to_owned(), hex::encode(note))));
        if let Some(home) = mark {
            metadata.extend([
                (disks::MARK.to_owned(), disks::mark(volume, name)),
                (disks::HOME.to_owned(), home),
            ]);
        }
        let with_reserve = reserve.map(|it| self.client.for_disks_with_reserve(it));
        let client = with_reserve.as_ref().unwrap_or(&self.client);
        let size = pieces.iter().map(|piece| piece.len() as u64).sum();
        let on_key = match condition {
            Condition::None => key::Condition::None,
            Condition::Absent => key::Condition::Absent,
            Condition::Generation(generation) => key::Condition::Generation(generation),
        };
        let put = async {
            let (new, tags) =
                (NewKey { size, replication, metadata, ..NewKey::default() }, BTreeMap::new());
            let mut writer = client.create_key_if(volume, name, key, new, tags, on_key).await?;
            for piece in pieces {
                writer.write(piece).await?;
            }
            writer.close().await
        };
        Box::pin(put).await.map_err(|error| match (error_of(key, error), condition) {
            (DiskError::NotFound(key), Condition::Generation(_)) => DiskError::AlreadyExists(key),
            // The open key has expired.
            (error @ DiskError::NotFound(_), _) => DiskError::Store(error.to_string()),
            (error, _) => error,
        })
    }

    async fn delete_if(&self, keys: &[String], condition: Option<GarbageCondition>) -> Result<()> {
        let Bucket { volume, name, .. } = &self.bucket;
        for batch in keys.chunks(DELETE_BATCH) {
            let deleted =
                self.client.delete_keys_if(volume, name, batch.to_vec(), condition.clone()).await;
            deleted.map_err(|error| error_of(&batch[0], error))?;
        }
        Ok(())
    }

    async fn read_cached(&self, key: &str, identity: Identity, range: Range<u64>) -> Result<Bytes> {
        self.locations.remove_if(key, |it| it.looked_up.elapsed() > LOCATION_LIFETIME);
        let look_up = async { Box::pin(self.look_up_log_key(key)).await };
        let found = self.locations.get_or_insert_async(key, look_up).await?;
        identity.check(key, found.identity)?;
        if range.is_empty() {
            Ok(Bytes::new())
        } else {
            self.read_range(found.key.clone(), range).await
        }
    }
}

/// Why a bucket with these properties cannot hold a disk.
fn unsuitable(properties: &BTreeMap<String, String>) -> Option<&'static str> {
    if properties.get(gdpr::FLAG).is_some_and(|flag| flag.eq_ignore_ascii_case("true")) {
        return Some("it enforces GDPR, which rules out range reads");
    }
    let versioning = properties.get(om_proto::s3::VERSIONING)?;
    (versioning == om_proto::s3::VERSIONS_ON)
        .then_some("it has versioning, which would keep all overwritten data")
}

#[async_trait]
impl Store for BucketStore {
    async fn put(&self, key: &str, put: Put) -> Result<()> {
        let again = put.reserve.map(|_| put.clone());
        match (self.put_as(key, put, None).await, again) {
            // The bucket may have erasure coding, and only replicated blocks get the reserve.
            (Err(DiskError::OutOfSpace(_)), Some(put)) => {
                self.put_as(key, put, Some(ReplicationConfig::DEFAULT)).await
            }
            (stored, _) => stored,
        }
    }

    async fn get(&self, key: &str) -> Result<Object> {
        self.read_current(key, u64::MAX).await
    }

    async fn status(&self, key: &str) -> Result<KeyStatus> {
        Ok(status_of(&self.look_up(&self.client.for_extent(Extent::Nothing), key).await?))
    }

    async fn read_start(&self, key: &str, bytes: u64) -> Result<Bytes> {
        Ok(self.read_current(key, bytes).await?.data)
    }

    async fn read(&self, key: &str, identity: Identity, range: Range<u64>) -> Result<Bytes> {
        if let Ok(data) = self.read_cached(key, identity, range.clone()).await {
            return Ok(data);
        }
        self.locations.remove(key);
        self.read_cached(key, identity, range).await
    }

    async fn list(&self, directory: &str, after: &str) -> Result<Listing> {
        let mut listing = Listing::default();
        let mut marker =
            if after.is_empty() { String::new() } else { format!("{directory}{after}") };
        loop {
            let query = Query::new(directory, "/", LIST_PAGE).after(&marker, "");
            let page = Box::pin(self.client.object_listing(&self.bucket, query)).await;
            let page = page.map_err(|error| error_of(directory, error))?;
            let child = |name: &str| {
                let child = name.strip_prefix(directory)?.trim_end_matches('/');
                (!child.is_empty()).then(|| child.to_owned())
            };
            let keys = page.items.iter().map(|key| &key.summary);
            listing.keys.extend(keys.filter_map(|key| Some((child(&key.name)?, key.data_size))));
            listing.directories.extend(page.common_prefixes.iter().filter_map(|name| child(name)));
            match page.next_marker {
                Some(next) => marker = next,
                None => return Ok(listing),
            }
        }
    }

    async fn rename(&self, from: &str, to: &str) -> Result<()> {
        let Bucket { volume, name, layout, .. } = &self.bucket;
        if let Some((parent, _)) =
            to.rsplit_once('/').filter(|_| *layout == BucketLayoutProto::FileSystemOptimized)
        {
            match self.client.create_directory(volume, name, parent).await {
                Err(error) if error.status() == Some(Status::DirectoryAlreadyExists) => {}
                created => created.map_err(|error| error_of(parent, error))?,
            }
        }
        self.client.rename_key(volume, name, from, to).await.map_err(|error| error_of(from, error))
    }

    async fn delete(&self, keys: Vec<String>) -> Result<()> {
        self.delete_if(&keys, None).await
    }

    async fn delete_garbage(&self, keys: Vec<String>, condition: GarbageCondition) -> Result<()> {
        self.delete_if(&keys, Some(condition)).await
    }

    async fn remove_directory(&self, directory: &str, is_recursive: bool) -> Result<()> {
        let Bucket { volume, name, layout, .. } = &self.bucket;
        let key = match layout {
            BucketLayoutProto::ObjectStore => return Ok(()),
            BucketLayoutProto::FileSystemOptimized => directory.trim_end_matches('/'),
            BucketLayoutProto::Legacy => directory,
        };
        match self.client.delete_key(volume, name, key, is_recursive).await {
            Err(error) if error.status() == Some(Status::DirectoryNotEmpty) => Ok(()),
            deleted => {
                crate::error::optional(deleted.map_err(|error| error_of(key, error))).map(drop)
            }
        }
    }

    fn job(&self) -> Option<Arc<Job>> {
        self.client.job()
    }

    async fn check_suitable(&self) -> Result<()> {
        let Bucket { volume, name, .. } = &self.bucket;
        unsuitable(&Self::find(&self.client, volume, name).await?.metadata).map_or(
            Ok(()),
            |reason| {
                Err(DiskError::Invalid(format!(
                    "bucket /{volume}/{name} cannot hold disks: {reason}"
                )))
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(name: &str, value: &str) -> Option<&'static str> {
        unsuitable(&BTreeMap::from([(name.to_owned(), value.to_owned())]))
    }

    #[test]
    fn buckets_that_would_keep_or_hide_the_log_are_unsuitable() {
        assert!(reason(gdpr::FLAG, "true").unwrap().contains("GDPR"));
        assert!(reason(om_proto::s3::VERSIONING, "Enabled").unwrap().contains("versioning"));
        assert_eq!(reason("owner", "alice"), None);
    }
}

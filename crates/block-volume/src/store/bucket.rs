//! The [`Store`] of a bucket in a cluster.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use om_proto::{BucketLayoutProto, Status};
use ozone_client::key::listing::Query;
use ozone_client::key::{self, Extent, Key, NewKey, gdpr};
use ozone_client::{Bucket, ClientError, OzoneClient};
use quick_cache::sync::Cache;

use super::{Condition, Listing, Object, Store};
use crate::error::{DiskError, Result};

/// Keys whose block locations are cached.
const LOCATIONS_MAX: usize = 16_384;
/// Tokens expire, replicas move, and a conversion replaces the blocks, so locations are looked up again after this time.
const LOCATION_LIFETIME: Duration = Duration::from_secs(60);
const LIST_PAGE: u32 = 1_000;
const DELETE_BATCH: usize = 1_000;
/// Links that are followed to the bucket that holds the keys.
const LINKS_MAX: usize = 64;

/// A bucket, with the rights of one user.
pub struct BucketStore {
    client: OzoneClient,
    bucket: Bucket,
    locations: Cache<String, Arc<(Instant, Key)>>,
}

fn error_of(key: &str, error: ClientError) -> DiskError {
    match error.status() {
        Some(Status::KeyNotFound | Status::FileNotFound | Status::DirectoryNotFound) => {
            DiskError::NotFound(format!("key {key}"))
        }
        Some(Status::KeyAlreadyExists | Status::AtomicWriteConflict) => {
            DiskError::AlreadyExists(format!("key {key}"))
        }
        Some(Status::QuotaExceeded) => DiskError::QuotaExceeded(error.to_string()),
        Some(Status::PermissionDenied | Status::AccessDenied) => {
            DiskError::Denied(error.to_string())
        }
        _ => DiskError::Store(error.to_string()),
    }
}

impl BucketStore {
    /// Looks the bucket up.
    ///
    /// # Errors
    /// It does not exist, or the user may not read it.
    pub async fn open(client: OzoneClient, volume: &str, bucket: &str) -> Result<Self> {
        let found = async { client.with_source_layout(client.bucket(volume, bucket).await?).await };
        let bucket = found.await.map_err(|error| match error.status() {
            Some(Status::VolumeNotFound) => DiskError::NotFound(format!("volume /{volume}")),
            Some(Status::BucketNotFound) => {
                DiskError::NotFound(format!("bucket /{volume}/{bucket}"))
            }
            Some(Status::InvalidVolumeName | Status::InvalidBucketName) => {
                DiskError::Invalid(error.to_string())
            }
            _ => error_of("", error),
        })?;
        Ok(Self { client, bucket, locations: Cache::new(LOCATIONS_MAX) })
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
        Box::pin(read).await.map_err(|error| error_of(&name, error))
    }

    /// The bucket that holds the keys, as it is now.
    async fn source_bucket(&self) -> Result<Bucket> {
        let mut names = (self.bucket.volume.clone(), self.bucket.name.clone());
        for _ in 0..LINKS_MAX {
            let found = self.client.bucket(&names.0, &names.1).await;
            match found.map_err(|error| error_of("", error))? {
                Bucket { source: Some(source), .. } => names = source,
                bucket => return Ok(bucket),
            }
        }
        Err(DiskError::Invalid("the bucket links form a loop".to_owned()))
    }
}

/// Why a bucket with these properties cannot hold keys of a disk below `directory`.
fn unsuitable(properties: &BTreeMap<String, String>, directory: &str) -> Option<String> {
    if properties.get(gdpr::FLAG).is_some_and(|flag| flag.eq_ignore_ascii_case("true")) {
        return Some("it enforces GDPR, which rules out range reads".to_owned());
    }
    if properties.get(om_proto::s3::VERSIONING).is_some_and(|it| it == om_proto::s3::VERSIONS_ON) {
        return Some("it has versioning, which would keep all overwritten data".to_owned());
    }
    let text = properties.get(s3_lifecycle::PROPERTY).filter(|text| !text.is_empty())?;
    let Ok(rules) = s3_lifecycle::Rules::read(text, s3_lifecycle::DAY) else {
        return Some("its lifecycle rules cannot be read".to_owned());
    };
    let expiring = rules.rules.into_iter().find(|rule| {
        let overlaps = directory.starts_with(&rule.prefix) || rule.prefix.starts_with(directory);
        overlaps && rule.tags.is_empty() && rule.expires_after_days.or(rule.expires_from).is_some()
    })?;
    Some(format!("its lifecycle rule {:?} would expire the keys below {directory}", expiring.id))
}

#[async_trait]
impl Store for BucketStore {
    async fn put(&self, key: &str, pieces: Vec<Bytes>, condition: Condition) -> Result<()> {
        let Bucket { volume, name, .. } = &self.bucket;
        let size = pieces.iter().map(|piece| piece.len() as u64).sum();
        let on_key = match condition {
            Condition::None => key::Condition::None,
            Condition::Absent => key::Condition::Absent,
            Condition::Generation(generation) => key::Condition::Generation(generation),
        };
        let put = async {
            let (new, tags) = (NewKey { size, ..NewKey::default() }, BTreeMap::new());
            let mut writer =
                self.client.create_key_if(volume, name, key, new, tags, on_key).await?;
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

    async fn get(&self, key: &str) -> Result<Object> {
        let found = self.look_up(&self.client, key).await?;
        let (generation, size) = (found.generation, found.summary.data_size);
        Ok(Object { generation, data: self.read_range(found, 0..size).await? })
    }

    async fn generation(&self, key: &str) -> Result<u64> {
        Ok(self.look_up(&self.client.for_extent(Extent::Nothing), key).await?.generation)
    }

    async fn read(&self, key: &str, range: Range<u64>) -> Result<Bytes> {
        self.locations.remove_if(key, |entry| entry.0.elapsed() > LOCATION_LIFETIME);
        let look_up = async {
            let found = self.look_up(&self.client, key).await;
            found.map(|found| Arc::new((Instant::now(), found)))
        };
        let entry = self.locations.get_or_insert_async(key, look_up).await?;
        let read = self.read_range(entry.1.clone(), range.clone()).await;
        if read.is_ok() {
            return read;
        }
        self.locations.remove(key);
        self.read_range(self.look_up(&self.client, key).await?, range).await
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

    async fn delete(&self, keys: Vec<String>) -> Result<()> {
        let Bucket { volume, name, .. } = &self.bucket;
        for batch in keys.chunks(DELETE_BATCH) {
            let deleted = self.client.delete_keys(volume, name, batch.to_vec()).await;
            deleted.map_err(|error| error_of(&batch[0], error))?;
        }
        Ok(())
    }

    async fn remove_directory(&self, directory: &str) -> Result<()> {
        let Bucket { volume, name, layout, .. } = &self.bucket;
        let key = match layout {
            BucketLayoutProto::ObjectStore => return Ok(()),
            BucketLayoutProto::FileSystemOptimized => directory.trim_end_matches('/'),
            BucketLayoutProto::Legacy => directory,
        };
        match self.client.delete_key(volume, name, key, false).await {
            Err(error) if error.status() == Some(Status::DirectoryNotEmpty) => Ok(()),
            deleted => {
                crate::error::optional(deleted.map_err(|error| error_of(key, error))).map(drop)
            }
        }
    }

    async fn check_suitable(&self, directory: &str) -> Result<()> {
        let Bucket { volume, name, metadata, .. } = self.source_bucket().await?;
        unsuitable(&metadata, directory).map_or(Ok(()), |reason| {
            Err(DiskError::Invalid(format!("bucket /{volume}/{name} cannot hold disks: {reason}")))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(name: &str, value: &str) -> Option<String> {
        unsuitable(&BTreeMap::from([(name.to_owned(), value.to_owned())]), ".disks/a/")
    }

    #[test]
    fn buckets_that_would_keep_or_hide_the_log_are_unsuitable() {
        assert!(reason(gdpr::FLAG, "true").unwrap().contains("GDPR"));
        assert!(reason(om_proto::s3::VERSIONING, "Enabled").unwrap().contains("versioning"));
        assert_eq!(reason("owner", "alice"), None);
    }

    #[test]
    fn only_lifecycle_rules_that_would_expire_keys_of_the_disk_are_unsuitable() {
        for (rule, is_suitable) in [
            (r#""expires-after-days":9"#, false),
            (r#""prefix":".disks/a/1","expires-from":9"#, false),
            (r#""prefix":"logs/","expires-after-days":9"#, true),
            (r#""tags":{"a":"b"},"expires-after-days":9"#, true),
            (r#""transitions-after-days":9"#, true),
        ] {
            let found = reason(s3_lifecycle::PROPERTY, &format!(r#"[{{"id":"r",{rule}}}]"#));
            assert_eq!(found.is_none(), is_suitable, "{rule}: {found:?}");
        }
    }
}

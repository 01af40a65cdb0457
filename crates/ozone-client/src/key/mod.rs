//! Key types, and the requests that look up, list, rename and delete keys.

mod abort;
mod append;
mod checksum;
mod committed;
mod encryption;
mod extent;
pub mod gdpr;
mod inodes;
mod lease;
pub mod listing;
pub mod many;
mod markers;
mod moved;
mod open_key;
mod parts;
mod reader;
mod replace;
mod retries;
mod small;
mod sync_watch;
mod tags;
mod tree;
mod upcoming;
pub mod upload;
pub mod versions;
mod writer;

use std::collections::BTreeMap;

use compile_once::compile_once;
use hdds_client::BlockLocation;
use hdds_proto::convert;
use hdds_types::ReplicationConfig;
use om_proto::{
    BasicKeyInfo, BucketLayoutProto, DeleteKeyArgs, DeleteKeyRequest, DeleteKeysRequest,
    GetFileStatusRequest, GetKeyInfoRequest, KeyArgs, KeyInfo, KeyLocationList, ListKeysRequest,
    ListStatusRequest, OmRequest, OzoneFileStatusProtoLight, RenameKeyRequest, Status, Type,
};

pub use checksum::{Combine, FileChecksum};
pub use encryption::Encryption;
pub use extent::Extent;
#[doc(hidden)]
pub use inodes::OpenedFile;
pub use parts::KeyPart;
use parts::parts;
pub use reader::KeyReader;
pub(crate) use reader::Relocations;
pub(crate) use small::BlocksAhead;
pub use small::{BUFFERED_BYTES_MAX, SMALL_BYTES_MAX};
pub(crate) use writer::ABSENT;
pub use writer::{Condition, KeyWriter, NewKey, SHORT_CHUNK_BYTES};

use crate::volume::metadata;
use crate::{Bucket, ClientError, OmError, OzoneClient, names, paging};

/// A key as listings describe it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeySummary {
    /// The volume that contains the key.
    pub volume: String,
    /// The bucket that contains the key.
    pub bucket: String,
    /// The key's full name within its bucket.
    pub name: String,
    /// The user who owns the key.
    pub owner: Option<String>,
    /// The key's size, in bytes.
    pub data_size: u64,
    /// The creation time, in milliseconds since 1970.
    pub creation_time: i64,
    /// The modification time, in milliseconds since 1970.
    pub modification_time: i64,
    /// Replication; `None` if the server names none that is known.
    pub replication: Option<ReplicationConfig>,
    /// Whether the entry is a file rather than a directory.
    pub is_file: bool,
    /// The S3 ETag, if the key has one.
    pub etag: Option<String>,
}

/// A key with its metadata and block locations.
#[derive(Clone, PartialEq, Debug)]
pub struct Key {
    /// The attributes that listings also return.
    pub summary: KeySummary,
    /// Custom key-value metadata.
    pub metadata: BTreeMap<String, String>,
    /// The key's S3 object tags.
    pub tags: BTreeMap<String, String>,
    /// Blocks of the newest version, in order.
    pub locations: Vec<BlockLocation>,
    /// The id of the update that wrote the key (`updateID`). Atomic rewrites use it to detect
    /// concurrent changes.
    pub generation: u64,
    /// The encryption parameters of a key in an encrypted bucket.
    pub encryption: Option<Encryption>,
}

impl KeySummary {
    fn from_basic(volume: &str, bucket: &str, info: BasicKeyInfo) -> Self {
        let replication = info.r#type.and_then(|kind| {
            convert::replication(kind, info.factor, info.ec_replication_config.as_ref())
        });
        let name = info.key_name.unwrap_or_default();
        Self {
            volume: volume.to_owned(),
            bucket: bucket.to_owned(),
            owner: info.owner_name.filter(|owner| !owner.is_empty()),
            data_size: info.data_size.unwrap_or_default(),
            creation_time: info.creation_time.unwrap_or_default().cast_signed(),
            modification_time: info.modification_time.unwrap_or_default().cast_signed(),
            replication,
            is_file: is_file(info.is_file, &name),
            etag: info.e_tag.filter(|etag| !etag.is_empty()),
            name,
        }
    }
}

impl Key {
    fn from_wire(info: KeyInfo) -> Self {
        let newest = info.key_location_list.last();
        let locations = newest.map(|list| &list.key_locations[..]).unwrap_or_default();
        let encryption = info.file_encryption_info.map(|file| {
            let ivs = locations.iter().map(|block| block.part_iv.clone().unwrap_or_default());
            Encryption::new(file, part_starts(newest), ivs.collect())
        });
        let mut metadata = metadata(info.metadata);
        let omitted = extent::omitted_blocks(&mut metadata);
        let locations = omitted.into_iter().chain(locations.iter().map(location)).collect();
        Self {
            summary: KeySummary {
                volume: info.volume_name,
                bucket: info.bucket_name,
                owner: info.owner_name.filter(|owner| !owner.is_empty()),
                data_size: info.data_size,
                creation_time: info.creation_time.cast_signed(),
                modification_time: info.modification_time.cast_signed(),
                replication: convert::replication(
                    info.r#type,
                    info.factor,
                    info.ec_replication_config.as_ref(),
                ),
                is_file: is_file(info.is_file, &info.key_name),
                etag: metadata.get(om_proto::object::ETAG).cloned(),
                name: info.key_name,
            },
            metadata,
            tags: crate::volume::metadata(info.tags),
            locations,
            generation: info.update_id.unwrap_or_default(),
            encryption,
        }
    }
}

/// Whether a listed key is a file. Ozone Managers before 2.2 do not report this, so a trailing
/// slash then marks a directory.
fn is_file(reported: Option<bool>, name: &str) -> bool {
    reported.unwrap_or_else(|| !name.ends_with('/'))
}

/// Returns, for each block, the byte offset in the key at which its multipart part begins; 0 for a
/// key without parts.
fn part_starts(newest: Option<&KeyLocationList>) -> Vec<u64> {
    let Some(list) = newest else { return Vec::new() };
    let is_multipart = list.is_multipart_key.unwrap_or_default();
    let (mut at, mut start, mut part) = (0, 0, None);
    let starts = list.key_locations.iter().map(|block| {
        if is_multipart && part != block.part_number {
            (part, start) = (block.part_number, at);
        }
        at += block.length;
        start
    });
    starts.collect()
}

fn location(wire: &om_proto::KeyLocation) -> BlockLocation {
    BlockLocation::from_wire(
        &wire.block_id,
        wire.offset,
        wire.length,
        wire.token.as_ref(),
        wire.pipeline.as_ref(),
    )
}

/// Builds the `KeyArgs` that identify a key, the basis of every key request.
pub(crate) fn key_args(volume: &str, bucket: &str, key: &str) -> KeyArgs {
    KeyArgs {
        volume_name: volume.to_owned(),
        bucket_name: bucket.to_owned(),
        key_name: key.to_owned(),
        ..Default::default()
    }
}

impl OzoneClient {
    /// Looks up a key with its block locations. `refresh` makes the OM refetch the locations from
    /// SCM. For a file that is open after an hsync, datanodes are queried so that the size includes
    /// all synced data.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn key(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        refresh: bool,
    ) -> Result<Key, ClientError> {
        self.key_info(volume, bucket, key, None, refresh).await.map(Key::from_wire)
    }

    /// As [`Self::key`], with its object id.
    pub(crate) async fn key_with_id(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
    ) -> Result<(Key, u64), ClientError> {
        let info = self.key_info(volume, bucket, key, None, false).await?;
        let id = info.object_id();
        Ok((Key::from_wire(info), id))
    }

    /// As [`Self::key`], from the Ozone Manager alone: a file that is open after an hsync may be longer.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn stored_key(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        refresh: bool,
    ) -> Result<Key, ClientError> {
        self.stored_key_info(volume, bucket, key, None, refresh).await.map(Key::from_wire)
    }

    #[compile_once]
    async fn stored_key_info(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        version_id: Option<String>,
        refresh: bool,
    ) -> Result<KeyInfo, ClientError> {
        names::check_volume(volume)?;
        names::check_bucket(bucket)?;
        let extent = if refresh { Extent::Whole } else { self.extent };
        let args = KeyArgs {
            sort_datanodes: Some(self.settings.topology_aware_read && extent != Extent::Nothing),
            key_locations: extent.to_wire().into_iter().collect(),
            latest_version_location: Some(true),
            head_op: Some(extent == Extent::Nothing),
            force_update_container_cache_from_scm: Some(refresh),
            version_id,
            knows_encryption: Some(true),
            ..key_args(volume, bucket, key)
        };
        let get = GetKeyInfoRequest { key_args: args, assume_s3_context: Some(false) };
        let request = OmRequest {
            cmd_type: Type::GetKeyInfo.into(),
            get_key_info_request: Some(Box::new(get)),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        let mut info = response
            .get_key_info_response
            .take()
            .and_then(|found| found.key_info)
            .ok_or(ClientError::Malformed("keyInfo"))?;
        om_proto::open_file::reveal_writer(&mut info);
        Ok(info)
    }

    /// One page of the keys of a bucket in the order of their names, those after `start`; and
    /// whether there are more. A bucket with directories is listed with all that is below them.
    ///
    /// # Errors
    /// See [`ClientError`].
    #[compile_once]
    pub async fn list_keys(
        &self,
        bucket: &Bucket,
        prefix: &str,
        start: Option<&str>,
        count_max: u32,
    ) -> Result<(Vec<KeySummary>, bool), ClientError> {
        if bucket.layout == BucketLayoutProto::FileSystemOptimized {
            return tree::page(self, bucket, prefix, start, count_max).await;
        }
        let request = |start: Option<String>, count: u32| OmRequest {
            cmd_type: Type::ListKeysLight.into(),
            list_keys_request: Some(Box::new(ListKeysRequest {
                volume_name: bucket.volume.clone(),
                bucket_name: bucket.name.clone(),
                start_key: start,
                prefix: Some(prefix.to_owned()),
                count: Some(i32::try_from(count).unwrap_or(i32::MAX)),
            })),
            ..Default::default()
        };
        let start = start.filter(|start| !start.is_empty());
        let mut from = start.map(str::to_owned);
        loop {
            let mut response =
                self.om.submit_page(count_max, |count| request(from.clone(), count)).await?;
            let found = response.list_keys_light_response.take().unwrap_or_default();
            // If the server omits the truncation flag, assume that more keys may follow.
            let truncated = found.is_truncated.unwrap_or(true);
            let rows = found.basic_key_info.len();
            let keys = found.basic_key_info.into_iter();
            let keys: Vec<KeySummary> = keys
                .map(|info| KeySummary::from_basic(&bucket.volume, &bucket.name, info))
                .filter(|key| start != Some(key.name.as_str()))
                .collect();
            if truncated && keys.is_empty() && rows > 0 && from.as_deref() == start {
                // The page held only the start key, so continue with the next possible name.
                from = start.map(|start| format!("{start}\u{1}"));
                continue;
            }
            // The server may flag a page as truncated although nothing follows, so an empty page
            // ends the listing.
            let more = truncated && !keys.is_empty();
            return Ok((keys, more));
        }
    }

    /// The direct children of a directory (of a bucket that has them), with full names.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_directory(
        &self,
        bucket: &Bucket,
        directory: &str,
    ) -> Result<Vec<KeySummary>, ClientError> {
        let mut children: Vec<KeySummary> = Vec::new();
        loop {
            let start = children.last().map(|last| paging::behind(&last.name)).unwrap_or_default();
            let piece =
                self.directory_piece(bucket, directory, &start, self.settings.list_page).await?;
            let before = children.len();
            let last = children.last().map(|last| last.name.clone());
            // Listing a file returns the file itself regardless of the start key, so skip the
            // repeat.
            children.extend(piece.into_iter().filter(|child| Some(&child.name) != last.as_ref()));
            if children.len() == before {
                return Ok(children);
            }
        }
    }

    /// At most `rows` children of a directory, from the full name `start` on.
    async fn directory_piece(
        &self,
        bucket: &Bucket,
        directory: &str,
        start: &str,
        rows: u32,
    ) -> Result<Vec<KeySummary>, ClientError> {
        let request = |rows: u32| OmRequest {
            cmd_type: Type::ListStatusLight.into(),
            list_status_request: Some(Box::new(ListStatusRequest {
                key_args: key_args(&bucket.volume, &bucket.name, directory),
                recursive: false,
                start_key: start.to_owned(),
                num_entries: rows.into(),
                allow_partial_prefix: Some(false),
            })),
            ..Default::default()
        };
        let mut response = self.om.submit_page(rows, request).await?;
        let statuses =
            response.list_status_light_response.take().map(|r| r.statuses).unwrap_or_default();
        Ok(statuses.into_iter().filter_map(|status| child(bucket, status)).collect())
    }

    /// Renames a key within its bucket.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn rename_key(
        &self,
        volume: &str,
        bucket: &str,
        from: &str,
        to: &str,
    ) -> Result<(), ClientError> {
        names::check_volume(volume)?;
        names::check_bucket(bucket)?;
        names::check_new_key(to)?;
        let rename = RenameKeyRequest {
            key_args: KeyArgs { data_size: Some(0), ..key_args(volume, bucket, from) },
            to_key_name: to.to_owned(),
        };
        let request = OmRequest {
            cmd_type: Type::RenameKey.into(),
            rename_key_request: Some(Box::new(rename)),
            ..Default::default()
        };
        self.om.submit(request).await.map(drop)
    }

    /// Deletes a key, or an empty directory.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn delete_key(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        recursive: bool,
    ) -> Result<(), ClientError> {
        names::check_volume(volume)?;
        names::check_bucket(bucket)?;
        let args = KeyArgs { recursive: Some(recursive), ..key_args(volume, bucket, key) };
        let request = OmRequest {
            cmd_type: Type::DeleteKey.into(),
            delete_key_request: Some(Box::new(DeleteKeyRequest { key_args: args })),
            ..Default::default()
        };
        self.om.submit(request).await.map(drop)
    }

    /// Deletes many keys; those that do not exist are no error.
    ///
    /// # Errors
    /// Some could not be deleted, or see [`ClientError`].
    pub async fn delete_keys(
        &self,
        volume: &str,
        bucket: &str,
        keys: Vec<String>,
    ) -> Result<(), ClientError> {
        self.delete_keys_if(volume, bucket, keys, None).await
    }

    /// As [`Self::delete_keys`], for the garbage of a block volume. Java's and earlier Ozone Managers ignore the condition.
    ///
    /// # Errors
    /// ATOMIC_WRITE_CONFLICT if the condition does not hold, or as [`Self::delete_keys`].
    #[compile_once]
    pub async fn delete_keys_if(
        &self,
        volume: &str,
        bucket: &str,
        keys: Vec<String>,
        garbage_condition: Option<om_proto::GarbageCondition>,
    ) -> Result<(), ClientError> {
        let delete =
            DeleteKeyArgs { volume_name: volume.to_owned(), bucket_name: bucket.to_owned(), keys };
        let request = OmRequest {
            cmd_type: Type::DeleteKeys.into(),
            delete_keys_request: Some(Box::new(DeleteKeysRequest {
                delete_keys: Some(delete),
                garbage_condition,
                ..DeleteKeysRequest::default()
            })),
            ..Default::default()
        };
        let mut response = self.om.exchange(request).await?;
        if response.status == i32::from(Status::Ok) {
            return Ok(());
        }
        let status = Status::try_from(response.status).unwrap_or(Status::InternalError);
        let answer = response.delete_keys_response.take().map(|body| *body).unwrap_or_default();
        let errors = answer.errors;
        if errors.is_empty() && status == Status::PartialDelete {
            let left = answer.un_deleted_keys.map(|left| left.keys).unwrap_or_default();
            return self.expect_missing(volume, bucket, left).await;
        }
        let other = errors
            .iter()
            .find(|error| error.error_code.as_deref() != Some(Status::KeyNotFound.as_str_name()));
        match other {
            None if status == Status::PartialDelete => Ok(()),
            Some(error) => {
                let text = format!(
                    "{}: {}",
                    error.key.as_deref().unwrap_or_default(),
                    error.error_msg.as_deref().unwrap_or_default()
                );
                Err(OmError::new(status, text).into())
            }
            None => Err(OmError::new(status, response.message.unwrap_or_default()).into()),
        }
    }

    /// Checks that none of `keys` still exists after a partial delete. Ozone Managers before 2.0
    /// list undeleted keys without reasons, so a missing key looks like a failure.
    async fn expect_missing(
        &self,
        volume: &str,
        bucket: &str,
        keys: Vec<String>,
    ) -> Result<(), ClientError> {
        for key in keys {
            match self.stored_key(volume, bucket, &key, false).await {
                Err(error)
                    if matches!(
                        error.status(),
                        Some(Status::KeyNotFound | Status::FileNotFound)
                    ) => {}
                Err(error) => return Err(error),
                Ok(_) => {
                    let text = format!("{key}: the Ozone Manager failed to delete the key");
                    return Err(OmError::new(Status::PartialDelete, text).into());
                }
            }
        }
        Ok(())
    }

    /// Whether a path is a directory (of a bucket that has them).
    ///
    /// # Errors
    /// `FILE_NOT_FOUND`, or see [`ClientError`].
    #[compile_once]
    pub async fn is_directory(
        &self,
        volume: &str,
        bucket: &str,
        path: &str,
    ) -> Result<bool, ClientError> {
        let status = self.file_status(key_args(volume, bucket, path)).await?;
        Ok(status.is_some_and(|it| it.is_directory()))
    }

    pub(crate) async fn file_status(
        &self,
        key_args: KeyArgs,
    ) -> Result<Option<om_proto::OzoneFileStatusProto>, ClientError> {
        let get = GetFileStatusRequest { key_args };
        let request = OmRequest {
            cmd_type: Type::GetFileStatus.into(),
            get_file_status_request: Some(Box::new(get)),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        Ok(response.get_file_status_response.take().map(|found| found.status))
    }

    /// Makes a directory and its parents.
    ///
    /// # Errors
    /// See [`ClientError`]; one that exists is no error.
    pub async fn create_directory(
        &self,
        volume: &str,
        bucket: &str,
        path: &str,
    ) -> Result<(), ClientError> {
        match self.create_new_directory(volume, bucket, path).await {
            Err(ClientError::Om(OmError { status: Status::DirectoryAlreadyExists, .. })) => Ok(()),
            other => other,
        }
    }
}

fn child(bucket: &Bucket, status: OzoneFileStatusProtoLight) -> Option<KeySummary> {
    let is_directory = status.is_directory.unwrap_or_default();
    let info = status.basic_key_info?;
    let mut child = KeySummary::from_basic(&bucket.volume, &bucket.name, info);
    child.is_file = !is_directory;
    Some(child)
}

/// Whether names below a directory can begin with `prefix`.
fn may_hold(directory: &str, prefix: &str) -> bool {
    let inside = format!("{directory}/");
    inside.starts_with(prefix) || prefix.starts_with(&inside)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_of_an_upload_begins_where_the_blocks_before_it_end() {
        let block = |part, length| om_proto::KeyLocation {
            length,
            part_number: Some(part),
            ..Default::default()
        };
        let list = |is_multipart_key| KeyLocationList {
            key_locations: vec![block(1, 10), block(1, 5), block(3, 7), block(4, 1)],
            is_multipart_key: Some(is_multipart_key),
            ..Default::default()
        };
        assert_eq!(part_starts(Some(&list(true))), [0, 0, 15, 22]);
        assert_eq!(part_starts(Some(&list(false))), [0; 4]);
        assert!(part_starts(None).is_empty());
    }

    #[test]
    fn only_directories_that_can_hold_the_prefix_are_walked() {
        assert!(may_hold("a/b", "a/"));
        assert!(may_hold("a", "a/b/c"));
        assert!(may_hold("a", ""));
        assert!(!may_hold("b", "a/"));
        assert!(!may_hold("ab", "a/"));
    }
}

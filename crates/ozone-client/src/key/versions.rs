//! S3 object versioning, which only Ozonide's Ozone Managers support.

use std::collections::{BTreeMap, BTreeSet};

use hdds_proto::hdds::KeyValue;
use om_proto::listing::set_delimiter;
use om_proto::s3::{DELETE_MARKER, NULL_VERSION, VERSION_ID, VERSION_POSITION};
use om_proto::{
    DeleteKeyArgs, DeleteKeyRequest, DeleteKeysRequest, DeleteVersionsRequest, KeyArgs, KeyInfo,
    KeyVersion, ListVersionsRequest, OmRequest, SetKeyPropertiesRequest, Status, Type,
};

use super::listing::Query;
use super::{Key, KeyPart, key_args, parts};
use crate::bucket::pairs;
use crate::om::status_error;
use crate::{ClientError, OmError, OzoneClient};

/// A version of a key, as listings describe it.
#[derive(Clone, PartialEq, Debug)]
pub struct Version {
    /// The version id; `null` if versioning was not enabled when the version was written.
    pub id: String,
    /// Whether this version is a delete marker, which has no data.
    pub is_marker: bool,
    /// The key's attributes, without block locations.
    pub key: Key,
}

impl Version {
    fn from_wire(info: KeyInfo) -> Self {
        let key = Key::from_wire(info);
        let id = key.metadata.get(VERSION_ID).map_or(NULL_VERSION, String::as_str).to_owned();
        Self { id, is_marker: key.metadata.contains_key(DELETE_MARKER), key }
    }

    /// The version id marker with which a listing continues after this version, even if it has been deleted. For
    /// the version `null` that is its position among the others, not its id.
    pub fn marker(&self) -> &str {
        if self.id != NULL_VERSION {
            return &self.id;
        }
        self.key.metadata.get(VERSION_POSITION).map_or(OLDEST_POSITION, String::as_str)
    }
}

/// The position of a version that was written before its bucket kept versions.
const OLDEST_POSITION: &str = "0000000000000000";

/// The outcome of [`OzoneClient::delete_batch`].
#[derive(Clone, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DeletedBatch {
    /// The ids of the delete markers that were added, by key.
    pub markers: BTreeMap<String, String>,
    /// Keys that were not deleted, and may exist.
    pub failed: BTreeSet<String>,
}

/// The changes to apply to the metadata and tags of a key or version.
#[derive(Clone, Default, Debug)]
pub struct Changes {
    /// The metadata entries to set. An entry with the value `None` is removed.
    pub properties: BTreeMap<String, Option<String>>,
    /// The complete new set of tags, or `None` to keep the current tags.
    pub tags: Option<BTreeMap<String, String>>,
    /// Whether to bypass Object Lock retention in governance mode, which needs permission.
    pub bypass_governance: bool,
}

/// The maximum number of versions that one request can delete.
const VERSIONS_MAX: u32 = 1000;

impl OzoneClient {
    /// Returns one version of a key with its multipart parts. An empty `id` selects the latest
    /// version, even if it is a delete marker.
    ///
    /// # Errors
    /// `KEY_NOT_FOUND`, or see [`ClientError`].
    pub async fn key_version(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        id: &str,
    ) -> Result<(Version, Vec<KeyPart>), ClientError> {
        let info = self.key_info(volume, bucket, key, Some(id.to_owned()), false).await?;
        let parts = parts(&info);
        let version = Version::from_wire(info);
        // A Java Ozone Manager ignores the version id and returns the only version.
        if !id.is_empty() && version.id != id {
            return Err(
                OmError::new(Status::KeyNotFound, format!("{key} has no version {id}")).into()
            );
        }
        Ok((version, parts))
    }

    /// Lists one page of the versions of keys that begin with `prefix`, by name and newest first,
    /// and returns whether more follow. `after` is a key name and version marker; an empty version
    /// marker skips all versions of that key.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_versions(
        &self,
        volume: &str,
        bucket: &str,
        prefix: &str,
        after: (&str, &str),
        count_max: u32,
    ) -> Result<(Vec<Version>, bool), ClientError> {
        let query = Query::new(prefix, "", count_max).after(after.0, after.1);
        self.versions_page(volume, bucket, query).await
    }

    /// As [`Self::list_versions`]; of a common prefix, the Ozone Manager may return only the first version.
    pub(super) async fn versions_page(
        &self,
        volume: &str,
        bucket: &str,
        query: Query<'_>,
    ) -> Result<(Vec<Version>, bool), ClientError> {
        let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let request = |count: u32| {
            let mut request = OmRequest {
                cmd_type: Type::ListVersions.into(),
                list_versions_request: Some(Box::new(ListVersionsRequest {
                    volume_name: volume.to_owned(),
                    bucket_name: bucket.to_owned(),
                    prefix: text(query.prefix),
                    key_marker: text(query.marker),
                    version_marker: text(query.id_marker),
                    count: Some(count),
                })),
                ..Default::default()
            };
            set_delimiter(&mut request, query.delimiter);
            request
        };
        let mut response = self.om.submit_page(query.count_max, request).await?;
        let found = response.list_versions_response.take().unwrap_or_default();
        let versions = found.versions.into_iter().map(Version::from_wire);
        Ok((versions.collect(), found.is_truncated.unwrap_or_default()))
    }

    /// Permanently deletes versions. Returns, for each, whether it was a delete marker, or the
    /// error that prevented its deletion. A missing version is not an error.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn delete_versions(
        &self,
        volume: &str,
        bucket: &str,
        versions: Vec<(String, String)>,
        bypass_governance: bool,
    ) -> Result<Vec<Result<bool, OmError>>, ClientError> {
        let version = |(key, version_id): (String, String)| KeyVersion { key, version_id };
        let request = OmRequest {
            cmd_type: Type::DeleteVersions.into(),
            delete_versions_request: Some(Box::new(DeleteVersionsRequest {
                volume_name: volume.to_owned(),
                bucket_name: bucket.to_owned(),
                versions: versions.into_iter().map(version).collect(),
                bypass_governance: Some(bypass_governance),
                ..Default::default()
            })),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        let deleted =
            response.delete_versions_response.take().unwrap_or_default().deleted.into_iter();
        let outcomes = deleted.map(|deleted| match deleted.refusal {
            None => Ok(deleted.is_marker.unwrap_or_default()),
            Some(status) => {
                let status = Status::try_from(status).unwrap_or(Status::InternalError);
                Err(OmError::new(status, deleted.message.unwrap_or_default()))
            }
        });
        Ok(outcomes.collect())
    }

    /// Permanently deletes all versions of all keys in a bucket.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if some versions are locked, in which case the rest are deleted; or see
    /// [`ClientError`].
    pub async fn delete_all_versions(&self, volume: &str, bucket: &str) -> Result<(), ClientError> {
        let (mut name, mut id, mut locked) = (String::new(), String::new(), None);
        let job = self.for_job();
        loop {
            let page = job.list_versions(volume, bucket, "", (&name, &id), VERSIONS_MAX).await?;
            let (versions, more) = page;
            if let Some(last) = versions.last() {
                (name, id) = (last.key.summary.name.clone(), last.marker().to_owned());
                let wanted =
                    versions.into_iter().map(|version| (version.key.summary.name, version.id));
                let wanted = wanted.collect();
                let outcomes = job.delete_versions(volume, bucket, wanted, false).await?;
                locked = locked.or(outcomes.into_iter().find_map(Result::err));
            }
            if !more {
                return locked.map_or(Ok(()), |error| Err(error.into()));
            }
        }
    }

    /// Deletes a key with S3 semantics. In a bucket with versioning, this adds a delete marker and
    /// returns its id, even if the key did not exist.
    ///
    /// # Errors
    /// `KEY_NOT_FOUND` where no versions are kept, or see [`ClientError`].
    pub async fn delete_object(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
    ) -> Result<Option<String>, ClientError> {
        self.delete_marking(KeyArgs { leave_marker: Some(true), ..key_args(volume, bucket, key) })
            .await
    }

    /// Deletes a key like [`Self::delete_object`], but only if it exists and matches `etag`, if
    /// given. Java Ozone Managers do not compare the ETag.
    ///
    /// # Errors
    /// `KEY_NOT_FOUND`, `ETAG_MISMATCH`, `ETAG_NOT_AVAILABLE`, or see [`ClientError`].
    pub async fn delete_object_if(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        etag: Option<&str>,
    ) -> Result<Option<String>, ClientError> {
        let delete_if_etag = etag.map(str::to_owned);
        self.delete_marking(KeyArgs { delete_if_etag, ..key_args(volume, bucket, key) }).await
    }

    async fn delete_marking(&self, args: KeyArgs) -> Result<Option<String>, ClientError> {
        let args = KeyArgs { recursive: Some(false), ..args };
        let request = OmRequest {
            cmd_type: Type::DeleteKey.into(),
            delete_key_request: Some(Box::new(DeleteKeyRequest { key_args: args })),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        let marker = response.delete_key_response.take().and_then(|deleted| deleted.marker);
        Ok(marker.map(|marker| marker.version_id))
    }

    /// As [`Self::delete_object`] for many keys: the ids of the delete markers, by key. In a FILE_SYSTEM_OPTIMIZED
    /// bucket, the name of a directory deletes everything below it.
    ///
    /// # Errors
    /// Some could not be deleted or were not there, or see [`ClientError`].
    pub async fn delete_objects(
        &self,
        volume: &str,
        bucket: &str,
        keys: Vec<String>,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        let mut response = self.om.submit(batch_request(volume, bucket, keys)).await?;
        let markers = response.delete_keys_response.take().map(|deleted| deleted.markers);
        let markers = markers.unwrap_or_default().into_iter();
        Ok(markers.map(|marker| (marker.key, marker.version_id)).collect())
    }

    /// As [`Self::delete_objects`], but succeeds for some keys if it fails for others. A missing key is no failure.
    ///
    /// # Errors
    /// The request as a whole failed, see [`ClientError`].
    pub async fn delete_batch(
        &self,
        volume: &str,
        bucket: &str,
        keys: Vec<String>,
    ) -> Result<DeletedBatch, ClientError> {
        let mut response = self.om.exchange(batch_request(volume, bucket, keys)).await?;
        if ![Status::Ok, Status::PartialDelete].map(i32::from).contains(&response.status) {
            return Err(status_error(response.status, response.message));
        }
        let deleted = *response.delete_keys_response.take().unwrap_or_default();
        let mut failed = BTreeSet::from_iter(deleted.un_deleted_keys.unwrap_or_default().keys);
        for error in &deleted.errors {
            if error.error_code() == Status::KeyNotFound.as_str_name() {
                failed.remove(error.key());
            }
        }
        let markers = deleted.markers.into_iter().map(|marker| (marker.key, marker.version_id));
        Ok(DeletedBatch { markers: markers.collect(), failed })
    }

    /// Changes the metadata or tags of an existing key, or of its version `id` if that is not
    /// empty. Returns the id of the changed version.
    ///
    /// # Errors
    /// `KEY_NOT_FOUND`, `PERMISSION_DENIED` if the change would weaken an Object Lock, or see
    /// [`ClientError`].
    pub async fn change_key(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        id: &str,
        changes: Changes,
    ) -> Result<String, ClientError> {
        let replaces_tags = changes.tags.is_some();
        let properties = changes.properties.into_iter();
        let request = OmRequest {
            cmd_type: Type::SetKeyProperties.into(),
            set_key_properties_request: Some(Box::new(SetKeyPropertiesRequest {
                key_args: KeyArgs {
                    version_id: Some(id.to_owned()),
                    tags: pairs(changes.tags.unwrap_or_default()),
                    ..key_args(volume, bucket, key)
                },
                properties: properties.map(|(key, value)| KeyValue { key, value }).collect(),
                replaces_tags: Some(replaces_tags),
                bypass_governance: Some(changes.bypass_governance),
            })),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        let changed =
            response.set_key_properties_response.take().and_then(|changed| changed.version_id);
        changed.ok_or(ClientError::Malformed("the version that was changed"))
    }

    /// Whether the Ozone Managers can keep versions at all.
    pub async fn knows_versions(&self, volume: &str, bucket: &str) -> bool {
        self.delete_versions(volume, bucket, Vec::new(), false).await.is_ok()
    }
}

fn batch_request(volume: &str, bucket: &str, keys: Vec<String>) -> OmRequest {
    let delete =
        DeleteKeyArgs { volume_name: volume.to_owned(), bucket_name: bucket.to_owned(), keys };
    OmRequest {
        cmd_type: Type::DeleteKeys.into(),
        delete_keys_request: Some(Box::new(DeleteKeysRequest {
            delete_keys: Some(delete),
            leave_markers: Some(true),
            ..DeleteKeysRequest::default()
        })),
        ..Default::default()
    }
}

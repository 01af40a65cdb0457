//! Versions of keys, in buckets that keep them for S3. Only our Ozone Managers do.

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
    /// Its id; `null` where none were kept when it was written.
    pub id: String,
    /// It says when the key was deleted, and has no data.
    pub is_marker: bool,
    /// The key, without the places of its data.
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

/// What a key or one of its versions shall become.
#[derive(Clone, Default, Debug)]
pub struct Changes {
    /// Free properties; those without a value go.
    pub properties: BTreeMap<String, Option<String>>,
    /// All its tags, if they change.
    pub tags: Option<BTreeMap<String, String>>,
    /// Also what an administrator must allow.
    pub bypass_governance: bool,
}

/// Versions that one request can delete.
const VERSIONS_MAX: u32 = 1000;

impl OzoneClient {
    /// One version of a key, with the parts in which it was uploaded. The newest, be it a mark of deletion, if `id` is empty.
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
        // An Ozone Manager of Java knows nothing of versions, and shows the only one.
        if !id.is_empty() && version.id != id {
            return Err(
                OmError::new(Status::KeyNotFound, format!("{key} has no version {id}")).into()
            );
        }
        Ok((version, parts))
    }

    /// One page of all versions of the keys that begin with `prefix`, by name and the newest first: those behind a version,
    /// or behind all of a key where that is empty. And whether there are more.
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
        let response = self.om.submit_page(query.count_max, request).await?;
        let found = response.list_versions_response.unwrap_or_default();
        let versions = found.versions.into_iter().map(Version::from_wire);
        Ok((versions.collect(), found.is_truncated.unwrap_or_default()))
    }

    /// Deletes versions for good: for each whether it was a mark of deletion, or why it stays. One that is not there is no
    /// error.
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
        let response = self.om.submit(request).await?;
        let deleted = response.delete_versions_response.unwrap_or_default().deleted.into_iter();
        let outcomes = deleted.map(|deleted| match deleted.refusal {
            None => Ok(deleted.is_marker.unwrap_or_default()),
            Some(status) => {
                let status = Status::try_from(status).unwrap_or(Status::InternalError);
                Err(OmError::new(status, deleted.message.unwrap_or_default()))
            }
        });
        Ok(outcomes.collect())
    }

    /// Deletes all versions of all keys for good.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`: some are locked, and the others gone. Or see [`ClientError`].
    pub async fn delete_all_versions(&self, volume: &str, bucket: &str) -> Result<(), ClientError> {
        let (mut name, mut id, mut locked) = (String::new(), String::new(), None);
        loop {
            let page = self.list_versions(volume, bucket, "", (&name, &id), VERSIONS_MAX).await?;
            let (versions, more) = page;
            if let Some(last) = versions.last() {
                (name, id) = (last.key.summary.name.clone(), last.marker().to_owned());
                let wanted =
                    versions.into_iter().map(|version| (version.key.summary.name, version.id));
                let wanted = wanted.collect();
                let outcomes = self.delete_versions(volume, bucket, wanted, false).await?;
                locked = locked.or(outcomes.into_iter().find_map(Result::err));
            }
            if !more {
                return locked.map_or(Ok(()), |error| Err(error.into()));
            }
        }
    }

    /// Deletes a key as S3 does: where the bucket keeps versions, a mark stays, whose id is returned, even if the key was
    /// not there.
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

    /// As [`Self::delete_object`], if the key is there and has `etag`, where one is given. Ozone Managers of Java do not
    /// compare it.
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
        let response = self.om.submit(request).await?;
        let marker = response.delete_key_response.and_then(|deleted| deleted.marker);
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
        let response = self.om.submit(batch_request(volume, bucket, keys)).await?;
        let markers = response.delete_keys_response.map(|deleted| deleted.markers);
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
        let response = self.om.exchange(batch_request(volume, bucket, keys)).await?;
        if ![Status::Ok, Status::PartialDelete].map(i32::from).contains(&response.status) {
            return Err(status_error(response.status, response.message));
        }
        let deleted = *response.delete_keys_response.unwrap_or_default();
        let mut failed = BTreeSet::from_iter(deleted.un_deleted_keys.unwrap_or_default().keys);
        for error in &deleted.errors {
            if error.error_code() == Status::KeyNotFound.as_str_name() {
                failed.remove(error.key());
            }
        }
        let markers = deleted.markers.into_iter().map(|marker| (marker.key, marker.version_id));
        Ok(DeletedBatch { markers: markers.collect(), failed })
    }

    /// Changes properties or tags of a key that is there, or of one of its versions if `id` is not empty; returns which one
    /// it was.
    ///
    /// # Errors
    /// `KEY_NOT_FOUND`, `PERMISSION_DENIED` for a lock that would be weaker, or see [`ClientError`].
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
        let response = self.om.submit(request).await?;
        let changed = response.set_key_properties_response.and_then(|changed| changed.version_id);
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

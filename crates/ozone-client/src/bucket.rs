//! Bucket types, and the requests that create, list, change and delete buckets.

use std::collections::BTreeMap;

use compile_once::compile_once;
use hdds_proto::convert;
use hdds_proto::hdds::{KeyValue, StorageTypeProto};
use hdds_types::ReplicationConfig;
use om_proto::ozone_acl_info::{OzoneAclScope, OzoneAclType};
use om_proto::{
    BucketArgs, BucketEncryptionInfoProto, BucketInfo, BucketLayoutProto, CreateBucketRequest,
    DeleteBucketRequest, InfoBucketRequest, ListBucketsRequest, OmRequest,
    SetBucketPropertyRequest, Type,
};

use crate::volume::{check_quotas, metadata};
use crate::{Acl, ClientError, OzoneClient, QUOTA_OLD, QUOTA_RESET, names, replication};

/// The READ and WRITE permissions that all users get on a bucket link. The source bucket's ACL
/// decides the actual access.
const LINK_RIGHTS: u16 = 0b11;

/// A bucket as the Ozone Manager describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bucket {
    /// The volume that contains the bucket.
    pub volume: String,
    /// The bucket's name, unique within its volume.
    pub name: String,
    /// The storage type of the bucket, such as DISK or SSD.
    pub storage_type: StorageTypeProto,
    /// Whether the bucket keeps old versions of keys.
    pub versioning: bool,
    /// The creation time, in milliseconds since 1970.
    pub creation_time: i64,
    /// The modification time, in milliseconds since 1970.
    pub modification_time: i64,
    /// Custom key-value metadata.
    pub metadata: BTreeMap<String, String>,
    /// The tags that Java Ozone 2.3 has stored. Ozonide keeps its own in the metadata.
    pub tags: BTreeMap<String, String>,
    /// The name of the KMS key, if the bucket is encrypted.
    pub encryption_key: Option<String>,
    /// The source volume and bucket, if this bucket is a link.
    pub source: Option<(String, String)>,
    /// The replicated bytes used, including data that awaits deletion.
    pub used_bytes: i64,
    /// The number of keys and directories, including those that await deletion.
    pub used_namespace: i64,
    /// Bytes that await deletion.
    pub pending_delete_bytes: i64,
    /// Keys that await deletion.
    pub pending_delete_namespace: i64,
    /// The space quota in bytes; [`QUOTA_RESET`] for none.
    pub quota_in_bytes: i64,
    /// The quota on the number of keys; [`QUOTA_RESET`] for none.
    pub quota_in_namespace: i64,
    /// The bucket layout: FILE_SYSTEM_OPTIMIZED, OBJECT_STORE or LEGACY.
    pub layout: BucketLayoutProto,
    /// The user who owns the bucket.
    pub owner: Option<String>,
    /// The default replication config for keys that specify none.
    pub replication: Option<ReplicationConfig>,
}

/// The properties of a bucket to create.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewBucket {
    /// The bucket layout; the server's default if `None`.
    pub layout: Option<BucketLayoutProto>,
    /// The bucket's owner; the client's user if `None`.
    pub owner: Option<String>,
    /// The space quota in bytes; [`QUOTA_RESET`] for none.
    pub quota_in_bytes: i64,
    /// The quota on the number of keys; [`QUOTA_RESET`] for none.
    pub quota_in_namespace: i64,
    /// The default replication config for keys that specify none.
    pub replication: Option<ReplicationConfig>,
    /// The source volume and bucket, if the new bucket is a link.
    pub source: Option<(String, String)>,
    /// The name of the KMS key, if the new bucket is encrypted.
    pub encryption_key: Option<String>,
    /// Custom key-value metadata.
    pub metadata: BTreeMap<String, String>,
}

impl Default for NewBucket {
    fn default() -> Self {
        Self {
            layout: None,
            owner: None,
            quota_in_bytes: QUOTA_RESET,
            quota_in_namespace: QUOTA_RESET,
            replication: None,
            source: None,
            encryption_key: None,
            metadata: BTreeMap::new(),
        }
    }
}

impl Bucket {
    /// Whether this bucket is a link to another bucket.
    pub fn is_link(&self) -> bool {
        self.source.is_some()
    }

    fn from_wire(info: BucketInfo) -> Self {
        let count = |value: Option<u64>| value.unwrap_or_default().cast_signed();
        let pending_bytes = count(info.snapshot_used_bytes);
        let pending_namespace = count(info.snapshot_used_namespace);
        let replication = info.default_replication_config.as_ref().and_then(|found| {
            convert::replication(found.r#type, found.factor, found.ec_replication_config.as_ref())
        });
        Self {
            volume: info.volume_name,
            name: info.bucket_name,
            storage_type: StorageTypeProto::try_from(info.storage_type)
                .unwrap_or(StorageTypeProto::Disk),
            versioning: info.is_version_enabled,
            creation_time: count(info.creation_time),
            modification_time: count(info.modification_time),
            metadata: metadata(info.metadata),
            tags: metadata(info.tags),
            encryption_key: info.beinfo.map(|key| key.key_name),
            source: info.source_volume.zip(info.source_bucket),
            used_bytes: count(info.used_bytes) + pending_bytes,
            used_namespace: count(info.used_namespace) + pending_namespace,
            pending_delete_bytes: pending_bytes,
            pending_delete_namespace: pending_namespace,
            quota_in_bytes: info.quota_in_bytes.unwrap_or(QUOTA_OLD),
            quota_in_namespace: info.quota_in_namespace.unwrap_or(QUOTA_OLD),
            layout: info
                .bucket_layout
                .and_then(|layout| BucketLayoutProto::try_from(layout).ok())
                .unwrap_or(BucketLayoutProto::Legacy),
            owner: info.owner,
            replication,
        }
    }
}

impl OzoneClient {
    /// Creates a bucket or a bucket link in `volume`.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn create_bucket(
        &self,
        volume: &str,
        name: &str,
        new: NewBucket,
    ) -> Result<(), ClientError> {
        names::check_volume(volume)?;
        names::check_bucket(name)?;
        check_quotas(new.quota_in_bytes, new.quota_in_namespace)?;
        let (source_volume, source_bucket) = new.source.unzip();
        let link_acl = source_bucket.is_some().then(|| Acl {
            kind: OzoneAclType::World,
            name: "WORLD".to_owned(),
            rights: LINK_RIGHTS,
            scope: OzoneAclScope::Access,
        });
        let info = BucketInfo {
            volume_name: volume.to_owned(),
            bucket_name: name.to_owned(),
            acls: link_acl.iter().map(Acl::to_wire).collect(),
            is_version_enabled: false,
            storage_type: StorageTypeProto::Disk.into(),
            metadata: pairs(new.metadata),
            beinfo: new
                .encryption_key
                .map(|key_name| BucketEncryptionInfoProto { key_name, ..Default::default() }),
            source_volume,
            source_bucket,
            quota_in_bytes: Some(new.quota_in_bytes),
            quota_in_namespace: Some(new.quota_in_namespace),
            bucket_layout: new.layout.map(Into::into),
            owner: Some(new.owner.unwrap_or_else(|| self.user.to_string())),
            default_replication_config: new.replication.map(replication::to_default),
            ..Default::default()
        };
        let request = OmRequest {
            cmd_type: Type::CreateBucket.into(),
            create_bucket_request: Some(Box::new(CreateBucketRequest { bucket_info: info })),
            ..Default::default()
        };
        self.om.submit(request).await.map(drop)
    }

    /// Looks up a bucket by name.
    ///
    /// # Errors
    /// See [`ClientError`].
    #[compile_once]
    pub async fn bucket(&self, volume: &str, name: &str) -> Result<Bucket, ClientError> {
        names::check_volume(volume)?;
        names::check_bucket(name)?;
        let info =
            InfoBucketRequest { volume_name: volume.to_owned(), bucket_name: name.to_owned() };
        let request = OmRequest {
            cmd_type: Type::InfoBucket.into(),
            info_bucket_request: Some(Box::new(info)),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        response
            .info_bucket_response
            .take()
            .and_then(|found| found.bucket_info)
            .map(Bucket::from_wire)
            .ok_or(ClientError::Malformed("bucketInfo"))
    }

    /// Fails if the deletion of a bucket that has entries is denied, as it is if one of them is a protected directory. A recursive
    /// deletion calls this first, so that it does not stop half way.
    #[doc(hidden)]
    pub async fn check_bucket_deletion(&self, volume: &str, name: &str) -> Result<(), ClientError> {
        match Box::pin(self.delete_bucket(volume, name)).await {
            Err(error) if error.status() != Some(om_proto::Status::PermissionDenied) => Ok(()),
            other => other,
        }
    }

    /// One page of a volume's buckets, those after `start`.
    ///
    /// # Errors
    /// See [`ClientError`].
    #[compile_once]
    pub async fn list_buckets(
        &self,
        volume: &str,
        prefix: Option<&str>,
        start: Option<&str>,
        count_max: u32,
        with_snapshot: bool,
    ) -> Result<Vec<Bucket>, ClientError> {
        let list = ListBucketsRequest {
            volume_name: volume.to_owned(),
            start_key: start.map(str::to_owned),
            prefix: prefix.map(str::to_owned),
            count: Some(i32::try_from(count_max).unwrap_or(i32::MAX)),
            has_snapshot: Some(with_snapshot),
        };
        let request = OmRequest {
            cmd_type: Type::ListBuckets.into(),
            list_buckets_request: Some(Box::new(list)),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        let found = response.list_buckets_response.take().map(|found| found.bucket_info);
        Ok(found.unwrap_or_default().into_iter().map(Bucket::from_wire).collect())
    }

    /// Changes the owner of a bucket. Returns `false` if `owner` already owned it.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn set_bucket_owner(
        &self,
        volume: &str,
        name: &str,
        owner: &str,
    ) -> Result<bool, ClientError> {
        let args = BucketArgs { owner_name: Some(owner.to_owned()), ..args(volume, name) };
        self.set_bucket(args).await
    }

    /// Sets the space and namespace quotas of a bucket. [`QUOTA_RESET`] removes a quota.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn set_bucket_quota(
        &self,
        volume: &str,
        name: &str,
        bytes: i64,
        namespace: i64,
    ) -> Result<(), ClientError> {
        check_quotas(bytes, namespace)?;
        let args = BucketArgs {
            quota_in_bytes: Some(bytes.cast_unsigned()),
            quota_in_namespace: Some(namespace.cast_unsigned()),
            ..args(volume, name)
        };
        self.set_bucket(args).await.map(drop)
    }

    /// Sets the default replication config for new keys of a bucket.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn set_bucket_replication(
        &self,
        volume: &str,
        name: &str,
        replication: ReplicationConfig,
    ) -> Result<(), ClientError> {
        let args = BucketArgs {
            default_replication_config: Some(replication::to_default(replication)),
            ..args(volume, name)
        };
        self.set_bucket(args).await.map(drop)
    }

    /// Sets the KMS key that encrypts new keys of a bucket; existing keys are unchanged. As in Java
    /// Ozone, `None` changes nothing.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn set_bucket_encryption_key(
        &self,
        volume: &str,
        name: &str,
        key_name: Option<String>,
    ) -> Result<(), ClientError> {
        let bek_info =
            key_name.map(|key_name| BucketEncryptionInfoProto { key_name, ..Default::default() });
        self.set_bucket(BucketArgs { bek_info, ..args(volume, name) }).await.map(drop)
    }

    /// Adds or replaces the given metadata entries of a bucket, and keeps the other entries.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn set_bucket_metadata(
        &self,
        volume: &str,
        name: &str,
        changed: BTreeMap<String, String>,
    ) -> Result<(), ClientError> {
        let args = BucketArgs { metadata: pairs(changed), ..args(volume, name) };
        self.set_bucket(args).await.map(drop)
    }

    async fn set_bucket(&self, args: BucketArgs) -> Result<bool, ClientError> {
        names::check_volume(&args.volume_name)?;
        names::check_bucket(&args.bucket_name)?;
        let set = SetBucketPropertyRequest { bucket_args: Some(args), ..Default::default() };
        let request = OmRequest {
            cmd_type: Type::SetBucketProperty.into(),
            set_bucket_property_request: Some(Box::new(set)),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        Ok(response
            .set_bucket_property_response
            .take()
            .and_then(|set| set.response)
            .unwrap_or_default())
    }

    /// Deletes an empty bucket.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn delete_bucket(&self, volume: &str, name: &str) -> Result<(), ClientError> {
        names::check_volume(volume)?;
        names::check_bucket(name)?;
        let delete =
            DeleteBucketRequest { volume_name: volume.to_owned(), bucket_name: name.to_owned() };
        let request = OmRequest {
            cmd_type: Type::DeleteBucket.into(),
            delete_bucket_request: Some(Box::new(delete)),
            ..Default::default()
        };
        self.om.submit(request).await.map(drop)
    }
}

fn args(volume: &str, name: &str) -> BucketArgs {
    BucketArgs {
        volume_name: volume.to_owned(),
        bucket_name: name.to_owned(),
        ..Default::default()
    }
}

pub(crate) fn pairs(metadata: BTreeMap<String, String>) -> Vec<KeyValue> {
    metadata.into_iter().map(|(key, value)| KeyValue { key, value: Some(value) }).collect()
}

//! What changes for the gateway if the OM authorizes with Ranger.

use http::Uri;
use om_proto::ozone_obj::{ObjectType, StoreType};
use om_proto::{BucketLayoutProto, Status};
use ozone_client::acl::AclObject;
use ozone_client::{ClientError, OzoneClient};
use s3s::S3Result;

use crate::authn::caller::Caller;
use crate::authz::admission::query;
use crate::authz::decision::Requester;
use crate::http::errors;
use crate::http::operation::Operation;
use crate::invocation::RequestHead;
use crate::resource::Resource;
use crate::service::Service;

/// The user whose Ranger policies apply to an anonymous request.
const ANONYMOUS: &str = "anonymous";

impl Requester {
    /// The user whose Ranger policies apply to this requester.
    pub(super) fn in_ranger(&self) -> Caller {
        self.caller
            .clone()
            .unwrap_or_else(|| Caller { address: self.address, ..Caller::new(ANONYMOUS) })
    }
}

impl Service {
    /// The user that a request runs as once S3 has granted it. That is its `grantor`, except with Ranger, where it would bypass a deny for
    /// the requester.
    pub(crate) fn acting_for(&self, requester: &Requester, grantor: Caller) -> Caller {
        if self.guards.uses_ranger() { requester.in_ranger() } else { grantor }
    }

    /// Makes the lookups of the volume, the bucket, a directory or an ACL that Java's gateway makes for some operations, although this
    /// gateway does not need them. Ranger policies are written against Java's behaviour, so a user who may not read these objects is denied
    /// here too.
    pub(super) async fn look_up_as_java(
        &self,
        operation: Operation,
        request: &RequestHead,
        resources: &[Resource],
    ) -> S3Result<()> {
        let (client, volume) = (self.client(request)?, self.volume());
        let found = match (operation, resources.first()) {
            (Operation::ListBuckets | Operation::DeleteObject, _) => {
                client.volume(volume).await.map(drop)
            }
            (
                Operation::DeleteObjects
                | Operation::GetObjectTagging
                | Operation::PutObjectTagging
                | Operation::DeleteObjectTagging
                | Operation::CreateMultipartUpload
                | Operation::UploadPart
                | Operation::UploadPartCopy
                | Operation::CompleteMultipartUpload,
                Some(resource),
            ) => client.bucket(volume, &resource.bucket).await.map(drop),
            (Operation::ListObjects | Operation::ListObjectsV2, Some(resource)) => {
                read_listed_directory(&client, volume, &resource.bucket, &request.uri).await
            }
            (
                Operation::GetBucketAcl | Operation::GetBucketPolicy | Operation::GetObjectAcl,
                Some(resource),
            ) => read_acl(&client, volume, resource).await,
            _ => Ok(()),
        };
        found.map_err(errors::of)
    }
}

/// Checks the permission to read an ACL. S3's ACLs and policies are stored as properties, which READ alone would show.
async fn read_acl(
    client: &OzoneClient,
    volume: &str,
    Resource { bucket, key }: &Resource,
) -> Result<(), ClientError> {
    let (kind, path) = match key.as_str() {
        "" => (ObjectType::Bucket, format!("/{volume}/{bucket}")),
        key => (ObjectType::Key, format!("/{volume}/{bucket}/{key}")),
    };
    let error = client.acls(&AclObject { kind, store: StoreType::Ozone, path }).await.err();
    // A missing key is not an error here: it may still have versions, and the handler reports it.
    error
        .filter(|error| error.status().is_none_or(|status| status == Status::PermissionDenied))
        .map_or(Ok(()), Err)
}

/// Checks the permissions of a listing in Java's gateway. That lists with `ListStatus`, which needs READ on the prefix in a bucket with
/// directories, and on the directory of the listed keys if the delimiter is `/`.
async fn read_listed_directory(
    client: &OzoneClient,
    volume: &str,
    bucket: &str,
    uri: &Uri,
) -> Result<(), ClientError> {
    let parameter = |name: &str| query(uri).find(|it| it.0 == name).unwrap_or_default().1;
    let prefix = parameter("prefix");
    if prefix.is_empty() {
        return Ok(());
    }
    // Only a denial counts: a directory is seldom a key, and the listing itself reports other errors.
    let denial = async |key: &str| {
        let error = client.stored_key(volume, bucket, key, false).await.err();
        error.filter(|error| error.status() == Some(Status::PermissionDenied))
    };
    let info = client.bucket(volume, bucket).await?;
    if info.layout == BucketLayoutProto::FileSystemOptimized {
        denial(&prefix).await.map_or(Ok(()), Err)?;
    }
    let directory = match prefix.rsplit_once('/').filter(|_| parameter("delimiter") == "/") {
        Some((_, "")) if info.layout != BucketLayoutProto::FileSystemOptimized => &prefix,
        Some((parent, name)) if !parent.is_empty() && !name.is_empty() => parent,
        _ => return Ok(()),
    };
    match denial(directory).await {
        Some(denial) if !client.list_keys(&info, &prefix, None, 1).await?.0.is_empty() => {
            Err(denial)
        }
        _ => Ok(()),
    }
}

//! What changes for the gateway if the OM authorizes with Ranger.

use s3s::S3Result;

use crate::authn::caller::Caller;
use crate::authz::decision::Requester;
use crate::http::errors;
use crate::http::operation::Operation;
use crate::invocation::RequestHead;
use crate::resource::Resource;
use crate::service::Service;

/// The user that Ranger is asked about for an anonymous request.
const ANONYMOUS: &str = "anonymous";

impl Service {
    /// The user as whom a request that S3 has granted runs: its `grantor`, unless that would pass a deny of Ranger.
    pub(crate) fn acting_for(&self, requester: &Requester, grantor: Caller) -> Caller {
        if !self.guards.uses_ranger() {
            return grantor;
        }
        requester.caller.clone().unwrap_or_else(|| Caller::new(ANONYMOUS))
    }

    /// Java's gateway looks up the volume or the bucket for some operations that need no such request here. Policies are written
    /// against that, so a user who may not read them is denied these operations here too.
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
            _ => Ok(()),
        };
        found.map_err(errors::of)
    }
}

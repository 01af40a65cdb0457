//! `GetAcl`: returns the ACLs of a volume, bucket, key or prefix.

use om_proto::ozone_obj::ObjectType;
use om_proto::{GetAclRequest, GetAclResponse, OmResponse, OzoneObj, Status};

use super::{For, Owner};
use crate::command::{Caller, Read};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rules::rights;

pub(crate) fn read(
    request: &GetAclRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    let acls = match bucket_of(&request.obj) {
        Some((volume, bucket)) => match ns.bucket_row(volume, bucket) {
            Ok(info) => info.acls.clone(),
            Err(Failure::Rejected(error)) if error.status == Status::BucketNotFound => {
                let message = format!("Bucket {bucket} is not found");
                return Err(Failure::new(Status::BucketNotFound, message));
            }
            Err(failure) => return Err(failure),
        },
        None => match Owner::find(ns, &request.obj, For::Reading)? {
            // A prefix without a row has no ACLs, not even inherited ones.
            Owner::Prefix(info) if info.object_id.is_none() => Vec::new(),
            owner => owner.acls().to_vec(),
        },
    };
    let verdicts = rights::explain(request, ns, caller)?;
    reply.get_acl_response = Some(Box::new(GetAclResponse { acls, verdicts }));
    Ok(Read::Reply)
}

/// The volume and bucket, if the object is a bucket. A link returns its own ACLs
/// (`BucketManagerImpl.getAcl`); the shell follows it with `--source`.
fn bucket_of(object: &OzoneObj) -> Option<(&str, &str)> {
    let path = object.path.strip_prefix('/').unwrap_or(&object.path);
    let (volume, bucket) = path.split_once('/').filter(|(volume, _)| !volume.is_empty())?;
    let is_bucket = object.res_type() == ObjectType::Bucket;
    (is_bucket && !bucket.is_empty() && !bucket.contains('/')).then_some((volume, bucket))
}

//! Asks the OM to authorize the request that the gateway would send for an action, without running it.

use om_proto::extended::{CheckAccess, Extended};
use om_proto::{
    BucketArgs, CreateKeyRequest, DeleteBucketRequest, DeleteKeyRequest, InfoBucketRequest,
    KeyArgs, ListKeysRequest, ListStatusRequest, LookupKeyRequest, OmRequest,
    SetBucketPropertyRequest, Type,
};
use ozone_client::{ClientError, OzoneClient};
use s3_authz::Action;

use crate::authz::decision::Access;
use crate::authz::target::Target;

/// Returns the OM's verdict, or `None` for an action whose request the OM cannot check in advance.
pub(super) async fn check(
    client: &OzoneClient,
    volume: &str,
    target: &Target,
    access: &Access<'_>,
) -> Option<Result<(), ClientError>> {
    let query = Extended::CheckAccess(CheckAccess::new(
        volume,
        &target.name,
        &request(volume, target, access)?,
    ));
    Some(Box::pin(client.om().submit(query.into_request())).await.map(drop))
}

fn request(volume: &str, target: &Target, access: &Access<'_>) -> Option<OmRequest> {
    let (bucket, prefix) =
        (target.name.as_str(), access.context.get("s3:prefix").and_then(|it| it.first().cloned()));
    let (volume_name, bucket_name) = (volume.to_owned(), bucket.to_owned());
    let key_args = KeyArgs {
        volume_name: volume.to_owned(),
        bucket_name: bucket.to_owned(),
        key_name: access.key.to_owned(),
        ..KeyArgs::default()
    };
    let (mut request, action) = (OmRequest::default(), access.action());
    let kind = match action {
        Action::GetObject
        | Action::GetObjectAttributes
        | Action::GetObjectAcl
        | Action::GetObjectRetention
        | Action::GetObjectLegalHold => {
            request.lookup_key_request = Some(LookupKeyRequest { key_args }.into());
            Type::LookupKey
        }
        Action::PutObject => {
            request.create_key_request =
                Some(CreateKeyRequest { key_args, ..Default::default() }.into());
            Type::CreateKey
        }
        Action::DeleteObject => {
            request.delete_key_request = Some(DeleteKeyRequest { key_args }.into());
            Type::DeleteKey
        }
        Action::ListBucket if target.has_directories() => {
            let directory =
                prefix.as_deref().and_then(|it| it.rsplit_once('/')).map_or("", |it| it.0);
            let key_args = KeyArgs { key_name: directory.to_owned(), ..key_args };
            request.list_status_request =
                Some(ListStatusRequest { key_args, ..Default::default() }.into());
            Type::ListStatusLight
        }
        Action::ListBucket => {
            request.list_keys_request = Some(
                ListKeysRequest { volume_name, bucket_name, prefix, ..Default::default() }.into(),
            );
            Type::ListKeysLight
        }
        Action::DeleteBucket => {
            request.delete_bucket_request =
                Some(DeleteBucketRequest { volume_name, bucket_name }.into());
            Type::DeleteBucket
        }
        _ if !access.key.is_empty() || action.name().starts_with("s3:List") => return None,
        _ if action.name().starts_with("s3:Get") => {
            request.info_bucket_request =
                Some(InfoBucketRequest { volume_name, bucket_name }.into());
            Type::InfoBucket
        }
        _ => {
            let bucket_args = Some(BucketArgs { volume_name, bucket_name, ..Default::default() });
            request.set_bucket_property_request =
                Some(SetBucketPropertyRequest { bucket_args, modification_time: None }.into());
            Type::SetBucketProperty
        }
    };
    Some(OmRequest { cmd_type: kind.into(), ..request })
}

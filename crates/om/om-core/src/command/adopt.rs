//! Completes log entries from a Java Ozone leader, which leaves to each member what an Ozonide
//! leader writes into the entry.

use om_proto::{KeyArgs, OmRequest, Type};

use crate::rows::{acl, key};
use crate::rules::caller::{Groups, acls_of};

/// Strips pipelines and tokens from committed blocks, because clients send them but they are not
/// stored. Adds the ACL entries of the creator and their primary group, as this host knows it, to
/// new volumes, buckets, keys and directories. Every Java Ozone member does both.
pub fn adopt(request: &mut OmRequest, groups: &dyn Groups) {
    if let Some(commit) = &mut request.commit_key_request {
        key::strip_pipelines_and_tokens(&mut commit.key_args);
    }
    let user = request.user_info.as_ref().and_then(|info| info.user_name.clone());
    let Some(user) = user else { return };
    match Type::try_from(request.cmd_type) {
        Ok(Type::CreateVolume) => {
            let Some(create) = &mut request.create_volume_request else { return };
            let info = &mut create.volume_info;
            for right in acls_of(&info.owner_name, groups) {
                acl::add(&mut info.volume_acls, right);
            }
        }
        Ok(Type::CreateBucket) => {
            let Some(create) = &mut request.create_bucket_request else { return };
            for right in acls_of(&user, groups) {
                acl::add(&mut create.bucket_info.acls, right);
            }
        }
        _ => {
            if let Some(args) = new_key(request) {
                args.acls = acls_of(&user, groups).chain(std::mem::take(&mut args.acls)).collect();
            }
        }
    }
}

fn new_key(request: &mut OmRequest) -> Option<&mut KeyArgs> {
    Some(match Type::try_from(request.cmd_type).ok()? {
        Type::CreateKey => &mut request.create_key_request.as_mut()?.key_args,
        Type::CreateFile => &mut request.create_file_request.as_mut()?.key_args,
        Type::CreateDirectory => &mut request.create_directory_request.as_mut()?.key_args,
        Type::InitiateMultiPartUpload => {
            &mut request.initiate_multi_part_upload_request.as_mut()?.key_args
        }
        _ => return None,
    })
}

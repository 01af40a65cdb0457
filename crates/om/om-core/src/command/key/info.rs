//! `GetKeyInfo`: returns a key with its blocks and, in the S3 context, the volume that it is in.

use std::sync::Arc;

use om_proto::fields::{get_key_info_response, om_response};
use om_proto::{GetKeyInfoRequest, GetKeyInfoResponse, OmResponse};

use super::lookup;
use super::stored::ReplyField;
use crate::command::{Caller, Read};
use crate::error::Failure;
use crate::namespace::Namespace;

/// The position of the key in the reply: `OMResponse.getKeyInfoResponse.keyInfo`.
const REPLY_FIELD: ReplyField = ReplyField {
    response: om_response::GET_KEY_INFO_RESPONSE,
    key: get_key_info_response::KEY_INFO,
};

pub(crate) fn read(
    request: &GetKeyInfoRequest,
    whole: &om_proto::OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    let mut response = GetKeyInfoResponse::default();
    if request.assume_s3_context.unwrap_or(false) {
        let mut args = request.key_args.clone();
        (args.volume_name, _) = crate::rules::tenants::s3_home(whole, ns, caller.rules)?;
        crate::rules::rights::check_read(&args, ns, caller)?;
        response.volume_info = Some(Arc::unwrap_or_clone(ns.volume(&args.volume_name)?));
        response.user_principal = Some(caller.user.to_owned());
        response.key_info = Some(lookup::find(&args, ns)?);
    } else if let Some(found) =
        lookup::stored(&request.key_args, ns, REPLY_FIELD, reply, &response)?
    {
        return Ok(Read::Stored(found));
    } else {
        let mut key = lookup::find(&request.key_args, ns)?;
        if let [range] = &request.key_args.key_locations[..] {
            om_proto::object::limit_to_range(&mut key, range);
        }
        response.key_info = Some(key);
    }
    reply.get_key_info_response = Some(Box::new(response));
    Ok(lookup::locate(&request.key_args))
}

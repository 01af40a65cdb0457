//! `LookupFile`: returns a file with its blocks.

use om_proto::fields::{lookup_file_response, om_response};
use om_proto::{LookupFileRequest, LookupFileResponse, OmResponse, Status};

use crate::command::Read;
use crate::command::key::lookup;
use crate::command::key::stored::{ReplyField, StoredKey};
use crate::error::Failure;
use crate::namespace::Namespace;

/// The position of the key in the reply: `OMResponse.lookupFileResponse.keyInfo`.
const REPLY_FIELD: ReplyField =
    ReplyField { response: om_response::LOOKUP_FILE_RESPONSE, key: lookup_file_response::KEY_INFO };

pub(crate) fn read(
    request: &LookupFileRequest,
    ns: &Namespace<'_>,
    reply: &mut OmResponse,
    is_old: bool,
) -> Result<Read, Failure> {
    let args = &request.key_args;
    let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
    let name = bucket.key_name(&args.key_name);
    // The message is Java Ozone's, although this request does not write.
    let not_a_file =
        || Failure::new(Status::NotAFile, format!("Can not write to directory: {name}"));
    if name.is_empty() {
        return Err(not_a_file());
    }
    if !is_old {
        // Flat layouts return `isFile` as stored, which is false after a multipart upload.
        let as_file = bucket.layout.is_tree();
        let (at, response) = ((ns, &bucket, &*name), LookupFileResponse::default());
        if let Some(found) = StoredKey::find(args, at, as_file, REPLY_FIELD, reply, &response)? {
            return Ok(Read::Stored(found));
        }
    }
    let key_info = match crate::namespace::status::find(ns, &bucket, &name)? {
        Some((mut key, false)) => {
            crate::rules::lease::show_to_reader(ns, &bucket, args, &mut key)?;
            Some(key)
        }
        Some((_, true)) => return Err(not_a_file()),
        None => return Err(super::not_found(&bucket, &name)),
    };
    reply.lookup_file_response = Some(Box::new(LookupFileResponse { key_info }));
    Ok(lookup::locate(args))
}

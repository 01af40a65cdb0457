//! `LookupKey`: returns a key with its blocks. Older clients use it instead of `GetKeyInfo`.

use om_proto::fields::{lookup_key_response, om_response};
use om_proto::s3::NULL_VERSION;
use om_proto::{KeyArgs, KeyInfo, LookupKeyRequest, LookupKeyResponse, OmResponse};
use prost::Message;

use super::stored::{ReplyField, StoredKey};
use crate::command::Read;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Leaf, Versioning};
use crate::rules::{implicit_directories, versions};

/// The position of the key in the reply: `OMResponse.lookupKeyResponse.keyInfo`.
const REPLY_FIELD: ReplyField =
    ReplyField { response: om_response::LOOKUP_KEY_RESPONSE, key: lookup_key_response::KEY_INFO };

pub(crate) fn read(
    request: &LookupKeyRequest,
    ns: &Namespace<'_>,
    reply: &mut OmResponse,
    is_old: bool,
) -> Result<Read, Failure> {
    let mut response = LookupKeyResponse::default();
    if !is_old && let Some(found) = stored(&request.key_args, ns, REPLY_FIELD, reply, &response)? {
        return Ok(Read::Stored(found));
    }
    response.key_info = Some(find(&request.key_args, ns)?);
    reply.lookup_key_response = Some(Box::new(response));
    Ok(locate(&request.key_args))
}

/// The fast path of [`find`]: returns the undecoded row if the request is a plain lookup of a file.
pub(crate) fn stored(
    args: &KeyArgs,
    ns: &Namespace<'_>,
    reply_field: ReplyField,
    reply: &OmResponse,
    response: &impl Message,
) -> Result<Option<Box<StoredKey>>, Failure> {
    let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
    let name = bucket.key_name(&args.key_name);
    StoredKey::find(args, (ns, &bucket, &name), true, reply_field, reply, response)
}

/// Whether the reply needs pipelines; a metadata-only lookup (`headOp`) does not.
pub(crate) fn locate(args: &KeyArgs) -> Read {
    if args.head_op.unwrap_or(false) { Read::Reply } else { Read::Locate }
}

/// Looks up the key that the arguments name. An FSO directory is returned with a trailing `/`.
pub(crate) fn find(args: &KeyArgs, ns: &Namespace<'_>) -> Result<KeyInfo, Failure> {
    let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
    // Unlike a file lookup, a key lookup rejects invalid names.
    let name = bucket.new_key_name(&args.key_name)?;
    let is_current =
        |id: &str| id.is_empty() || id == NULL_VERSION && bucket.versioning == Versioning::Off;
    let leaf = match args.version_id.as_deref().filter(|id| !is_current(id)) {
        Some(id) => versions::find(ns, &bucket, &name, id)?.map_or(Leaf::Free, Leaf::File),
        None => bucket.walk(ns, &name, false)?.leaf,
    };
    let mut key = match leaf {
        Leaf::File(mut key) => {
            key.is_file = Some(true);
            crate::rules::lease::show_to_reader(ns, &bucket, args, &mut key)?;
            key
        }
        Leaf::Folder(folder)
            if args.version_id.is_some()
                && implicit_directories::apply_to(ns, &bucket)
                && implicit_directories::is_marked(&folder.metadata) =>
        {
            return Err(super::not_found(&name));
        }
        Leaf::Folder(mut folder) if bucket.layout.is_tree() => {
            bucket.show_folder(&mut folder);
            folder.key_name.push('/');
            folder
        }
        // Ozonide's gateway reads the directory marker of a LEGACY bucket; other clients name no version.
        Leaf::Folder(marker) if args.version_id.is_some() && args.key_name.ends_with('/') => marker,
        Leaf::Free | Leaf::Folder(_) | Leaf::BelowFile(_) => {
            let asks_for_marker = args.version_id.as_deref() == Some("");
            let marker = if asks_for_marker && bucket.versioning != Versioning::Off {
                versions::find(ns, &bucket, &name, "")?
            } else {
                None
            };
            return marker.ok_or_else(|| super::not_found(&name));
        }
    };
    if args.latest_version_location.unwrap_or(false) && key.key_location_list.len() > 1 {
        key.key_location_list.drain(..key.key_location_list.len() - 1);
    }
    om_proto::object::record_encrypted_parts(&mut key);
    if let Some(part) = args.multipart_number.filter(|part| *part > 0) {
        only_part(&mut key, part);
    }
    Ok(key)
}

/// Reduces a multipart key to the blocks and size of one part, for a GET with a part number.
fn only_part(key: &mut KeyInfo, part: u32) {
    if !key.key_location_list.last().is_some_and(|list| list.is_multipart_key.unwrap_or(false)) {
        return;
    }
    for list in &mut key.key_location_list {
        list.key_locations.retain(|block| block.part_number == Some(part.cast_signed()));
    }
    key.data_size = crate::rows::key::blocks(key).map(|block| block.length).sum();
}

//! `GetFileStatus`: returns the status of a file, a directory or the bucket root.

use om_proto::{GetFileStatusRequest, GetFileStatusResponse, OmResponse, OzoneFileStatusProto};

use crate::command::key::lookup;
use crate::command::{Caller, Read};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::status::find;
use crate::rows::attributes;
use crate::rules::rights;

pub(crate) fn read(
    request: &GetFileStatusRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    let args = &request.key_args;
    let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
    let name = bucket.key_name(&args.key_name);
    let status = if name.is_empty() {
        OzoneFileStatusProto { key_info: None, block_size: Some(0), is_directory: Some(true) }
    } else {
        let Some((mut key, is_folder)) = find(ns, &bucket, &name)? else {
            return Err(super::not_found(&bucket, &name));
        };
        attributes::hide_xattrs(&mut key);
        // The blocks in a status get tokens, but modes show the status also to users who may not read the file. Those users get no blocks.
        if !is_folder
            && (attributes::is_enforced(&bucket.info) || attributes::has_any(&key.metadata))
            && rights::check_read(args, ns, caller).is_err()
        {
            key.key_location_list.iter_mut().for_each(|it| it.key_locations.clear());
            key.file_encryption_info = None;
        }
        OzoneFileStatusProto {
            key_info: Some(key),
            block_size: Some(ns.agreed.block_bytes),
            is_directory: Some(is_folder),
        }
    };
    reply.get_file_status_response = Some(Box::new(GetFileStatusResponse { status }));
    // Flat layouts ignore `headOp` and always return pipelines.
    if bucket.layout.is_tree() { Ok(lookup::locate(args)) } else { Ok(Read::Locate) }
}

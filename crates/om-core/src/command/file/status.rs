//! `GetFileStatus`: returns the status of a file, a directory or the bucket root.

use om_proto::{GetFileStatusRequest, GetFileStatusResponse, OmResponse, OzoneFileStatusProto};

use crate::command::Read;
use crate::command::key::lookup;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::status::find;

pub(crate) fn read(
    request: &GetFileStatusRequest,
    ns: &Namespace<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    let args = &request.key_args;
    let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
    let name = bucket.key_name(&args.key_name);
    let status = if name.is_empty() {
        OzoneFileStatusProto { key_info: None, block_size: Some(0), is_directory: Some(true) }
    } else {
        let Some((key, is_folder)) = find(ns, &bucket, &name)? else {
            return Err(super::not_found(&bucket, &name));
        };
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

//! `InitiateMultiPartUpload`: creates an upload and its open key.

use om_proto::{
    KeyArgs, KeyInfo, MultipartInfoInitiateRequest, MultipartInfoInitiateResponse,
    MultipartKeyInfo, Status,
};
use uuid::Builder;

use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Leaf, Walk};
use crate::rows::key::location_list;
use crate::rows::{replication, tables};
use crate::rules::quota::{self, Amount};
use crate::rules::{implicit_directories, object_model};

impl Write for MultipartInfoInitiateRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        let args = &mut self.key_args;
        let bucket = super::prepare(args, ns, caller)?;
        crate::rules::server_side_encryption::check_write(&bucket, &args.key_name, &args.metadata)?;
        crate::rows::names::check_not_snapshot(&args.key_name, "create")?;
        crate::command::key::stamp_new(args, caller);
        args.multipart_upload_id = Some(upload_id(caller));
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let args = self.key_args;
        let bucket = tx.ns.bucket(&args.volume_name, &args.bucket_name)?;
        let walk = walk(tx, &bucket, &args)?;
        let replication = replication::of_key(&args, &bucket.info, tx.ns.agreed)?;
        // Only FSO buckets create the missing parent directories at this point.
        if bucket.layout.is_tree() && !walk.missing.is_empty() {
            let more = Amount { names: walk.missing.len() as i64, ..Amount::default() };
            quota::check(tx.ns, &bucket.info, more, Amount::default())?;
            let metadata = implicit_directories::mark(tx, &bucket);
            walk.put_missing(tx.ns, &bucket, tx.user, &args, &metadata, tx.at)?;
        }
        let upload_id = args.multipart_upload_id.clone().unwrap_or_default();
        let now = args.modification_time.unwrap_or(0);
        let (object_id, parent_id) = (walk.object_id(&bucket, tx.at), walk.parent_id(tx.at));
        let mut key = KeyInfo {
            volume_name: args.volume_name.clone(),
            bucket_name: args.bucket_name.clone(),
            key_name: args.key_name.clone(),
            key_location_list: vec![location_list(0, Vec::new())],
            creation_time: now,
            modification_time: now,
            latest_version: Some(0),
            acls: object_model::new_acls(tx.ns, &bucket, &walk, tx.user, &args)?,
            metadata: args.metadata,
            tags: args.tags,
            file_encryption_info: args.file_encryption_info,
            object_id: Some(object_id),
            update_id: Some(tx.at.index),
            parent_id: Some(parent_id),
            is_file: Some(false),
            owner_name: args.owner_name,
            ..KeyInfo::default()
        };
        key.key_location_list[0].is_multipart_key = Some(true);
        replication::write_to(replication, &mut key);
        let upload = MultipartKeyInfo {
            upload_id: upload_id.clone(),
            creation_time: now,
            r#type: key.r#type,
            factor: key.factor,
            ec_replication_config: key.ec_replication_config.clone(),
            object_id: Some(object_id),
            update_id: Some(tx.at.index),
            parent_id: Some(parent_id),
            schema_version: Some(0),
            ..MultipartKeyInfo::default()
        };
        tx.ns.put(
            bucket.layout.open_keys(),
            super::open_row(&bucket, &key.key_name, &upload),
            &key,
        );
        let row = super::row_of(&bucket, &key.key_name, &upload_id);
        tx.ns.put(&tables::MULTIPART_INFO, row, &upload);
        tx.reply.initiate_multi_part_upload_response =
            Some(Box::new(MultipartInfoInitiateResponse {
                volume_name: args.volume_name,
                bucket_name: args.bucket_name,
                key_name: args.key_name,
                multipart_upload_id: upload_id,
            }));
        Ok(())
    }
}

fn walk(tx: &mut Transaction<'_, '_>, bucket: &Bucket, args: &KeyArgs) -> Result<Walk, Failure> {
    let walk = implicit_directories::walk_to_new_key(
        tx,
        bucket,
        &args.key_name,
        args.modification_time(),
    )?;
    walk.check_depth()?;
    match &walk.leaf {
        Leaf::Folder(_) if bucket.layout.is_tree() => Err(Failure::new(
            Status::NotAFile,
            format!("Can not write to directory: {}", args.key_name),
        )),
        Leaf::BelowFile(_) if bucket.layout.is_tree() => Err(Failure::new(
            Status::NotAFile,
            format!(
                "Can not create file: {} as there is already file in the given path",
                args.key_name
            ),
        )),
        _ => Ok(walk),
    }
}

/// Generates an upload id, `<UUID version 7>-<unique id>`
/// (`OMMultipartUploadUtils.getMultipartUploadId`).
fn upload_id(caller: &Caller<'_>) -> String {
    let random = (caller.random)();
    let mut tail = [0; 10];
    tail.copy_from_slice(&random[..10]);
    let uuid = Builder::from_unix_timestamp_millis(caller.now, &tail).into_uuid();
    format!("{uuid}-{}", caller.unique_id)
}

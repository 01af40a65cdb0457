//! `CreateKey`: creates an open key, which is invisible until it is committed.

use om_proto::{CreateKeyRequest, CreateKeyResponse, KeyLocation, Status};

use super::open;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::layout::Leaf;
use crate::namespace::{Namespace, uploads};
use crate::rules::implicit_directories;

impl Write for CreateKeyRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        let blocks = open::prepare(&mut self.key_args, ns, caller, 0)?;
        self.client_id = Some(caller.unique_id);
        Ok(blocks)
    }

    fn provide(&mut self, blocks: Vec<KeyLocation>) {
        self.key_args.key_locations = blocks;
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let args = self.key_args;
        let client = self.client_id.unwrap_or(0);
        let bucket = tx.ns.bucket(&args.volume_name, &args.bucket_name)?;
        if args.part_iv.is_some() {
            crate::rules::encryption::note_part_iv(tx.ns, &bucket)?;
        }
        let walk = implicit_directories::walk_to_new_key(
            tx,
            &bucket,
            &args.key_name,
            args.modification_time(),
        )?;
        // A failed precondition is reported before a path conflict.
        if !matches!(walk.leaf, Leaf::File(_)) {
            open::check_expectations(&args, None)?;
        }
        match &walk.leaf {
            Leaf::Folder(_) => {
                return Err(Failure::new(
                    Status::NotAFile,
                    format!(
                        "Cannot write to directory. createIntermediateDirs behavior is enabled and \
                         hence / has special interpretation: {}",
                        args.key_name
                    ),
                ));
            }
            Leaf::BelowFile(_) => {
                return Err(Failure::new(
                    Status::NotAFile,
                    format!(
                        "Can not create file: {} as there is already file in the given path",
                        args.key_name
                    ),
                ));
            }
            Leaf::Free | Leaf::File(_) => {}
        }
        let expected = args.data_size.unwrap_or(0);
        let upload_properties = match &args.multipart_upload_id {
            Some(id) if args.tell_upload == Some(true) => {
                uploads::open_key(tx.ns, &bucket, &args.key_name, id)?.metadata
            }
            _ => Vec::new(),
        };
        let key_info = open::apply(args, expected, client, &bucket, walk, tx)?;
        let open_version = key_info.latest_version;
        tx.reply.create_key_response = Some(Box::new(CreateKeyResponse {
            key_info: Some(key_info),
            id: Some(client),
            open_version,
            upload_properties,
        }));
        Ok(())
    }
}

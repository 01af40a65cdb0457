//! `CreateFile`: opens a key like `CreateKey`, with file system checks for overwrites and parent
//! directories.

use om_proto::{CreateFileRequest, CreateFileResponse, KeyLocation, Status};

use crate::command::key::open;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::{Failure, OmError};
use crate::namespace::Namespace;
use crate::namespace::layout::{Leaf, Walk};

impl Write for CreateFileRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        if self.key_args.key_name.is_empty() {
            return Err(Failure::new(Status::NotAFile, "Can not write to directory: "));
        }
        let blocks = open::prepare(&mut self.key_args, ns, caller, 1)?;
        self.client_id = Some(caller.unique_id);
        Ok(blocks)
    }

    fn provide(&mut self, blocks: Vec<KeyLocation>) {
        self.key_args.key_locations = blocks;
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let bucket = tx.ns.bucket(&self.key_args.volume_name, &self.key_args.bucket_name)?;
        let walk = bucket.walk(tx.ns, &self.key_args.key_name, true)?;
        self.check(&walk)?;
        let client = self.client_id.unwrap_or(0);
        // Prepare sets the size to one block if the client does not know it, so that value means
        // unknown.
        let expected = self.key_args.data_size.filter(|size| *size != tx.ns.agreed.block_bytes);
        let expected = expected.unwrap_or(0);
        let key_info = open::apply(self.key_args, expected, client, &bucket, walk, tx)?;
        let open_version = key_info.latest_version;
        tx.reply.create_file_response = Some(Box::new(CreateFileResponse {
            key_info: Some(key_info),
            id: Some(client),
            open_version,
        }));
        Ok(())
    }
}

trait Manners {
    fn check(&self, walk: &Walk) -> Result<(), OmError>;
}

impl Manners for CreateFileRequest {
    fn check(&self, walk: &Walk) -> Result<(), OmError> {
        let name = &walk.name;
        match &walk.leaf {
            Leaf::File(_) if !self.is_overwrite => {
                Err(OmError::new(Status::FileAlreadyExists, format!("File {name} already exists")))
            }
            Leaf::Folder(_) => {
                Err(OmError::new(Status::NotAFile, format!("Can not write to directory: {name}")))
            }
            Leaf::BelowFile(_) => Err(OmError::new(
                Status::NotAFile,
                format!("Can not create file: {name} as there is already file in the given path"),
            )),
            Leaf::Free | Leaf::File(_) if !self.is_recursive && !walk.missing.is_empty() => {
                Err(OmError::new(
                    Status::DirectoryNotFound,
                    format!(
                        "Cannot create file : {name} as one of parent directory is not created"
                    ),
                ))
            }
            Leaf::Free | Leaf::File(_) => Ok(()),
        }
    }
}

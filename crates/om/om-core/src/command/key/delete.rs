//! `DeleteKey`: deletes a key or, in an FSO bucket, a directory with its contents.

use std::ops::ControlFlow;

use om_proto::{DeleteKeyRequest, DeleteKeyResponse, KeyInfo, Status};

use crate::command::snapshot::inside;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::layout::{Bucket, Leaf, Versioning};
use crate::namespace::{Namespace, status};
use crate::rows::{names, tables};
use crate::rules::implicit_directories::{self, Scope};
use crate::rules::inheritance;
use crate::rules::key_table::{delete_folder, put_marker, remove_key};

/// The tables that hold the children of an FSO directory.
const CHILDREN: [usize; 2] = [tables::FILE.slot, tables::DIRECTORY.slot];

impl Write for DeleteKeyRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        names::check_not_snapshot(&self.key_args.key_name, "delete")?;
        let is_from_s3 = self.key_args.leave_marker();
        let names_folder = is_from_s3 && self.key_args.key_name.ends_with('/');
        let bucket = super::prepare_existing(&mut self.key_args, ns, caller)?;
        inside::check_writable(ns, &bucket, &self.key_args.key_name, "delete")?;
        if !bucket.layout.is_tree() {
            return Ok(None);
        }
        let name = &self.key_args.key_name;
        match bucket.walk(ns, name, true)?.leaf {
            Leaf::Free | Leaf::BelowFile(_) => {
                return Err(status::not_in_tree(&bucket, name));
            }
            Leaf::File(_) if names_folder => return Err(status::not_in_tree(&bucket, name)),
            Leaf::Folder(folder) if !self.key_args.recursive.unwrap_or(false) => {
                let below = bucket.rows_below(folder.object_id.unwrap_or(0));
                // Otherwise a PutObject in progress would fail when it commits.
                if is_from_s3 && has_open_file(ns, &below)? {
                    let message = format!("A file in the directory is being written. Key:{name}");
                    return Err(Failure::new(Status::DirectoryNotEmpty, message));
                }
                for slot in CHILDREN {
                    ns.foresee_prefix(slot, &below)?;
                }
            }
            Leaf::Folder(_) | Leaf::File(_) => {}
        }
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let args = &self.key_args;
        let bucket = tx.ns.bucket(&args.volume_name, &args.bucket_name)?;
        let when = (args.modification_time.unwrap_or(0), tx.at);
        let leaf = bucket.walk(tx.ns, &args.key_name, false)?.leaf;
        let existing = match &leaf {
            Leaf::File(found) | Leaf::Folder(found) => Some(found),
            Leaf::Free | Leaf::BelowFile(_) => None,
        };
        super::check_etag(args.delete_if_etag.as_deref(), existing)?;
        if let Some(it) = existing {
            inheritance::touch(tx.ns, &bucket, it.parent_id(), &it.metadata, when.0)?;
        }
        let is_object = tx.is_s3 && implicit_directories::apply_to(tx.ns, &bucket);
        let not_empty = || {
            let message = format!("Directory is not empty. Key:{}", args.key_name);
            Failure::new(Status::DirectoryNotEmpty, message)
        };
        let marker = match leaf {
            Leaf::File(key) => remove_key(tx.ns, &bucket, key, when)?,
            Leaf::Folder(folder) => {
                let has_children = !args.recursive() && has_children(tx.ns, &bucket, &folder)?;
                let is_implicit_marker =
                    !bucket.layout.is_tree() && implicit_directories::is_marked(&folder.metadata);
                if is_object && (has_children || is_implicit_marker) {
                    if !implicit_directories::delete_if_unused(tx.ns, &bucket, folder, when)? {
                        return Err(not_empty());
                    }
                    None
                } else if has_children {
                    return Err(not_empty());
                } else {
                    delete_folder(tx.ns, &bucket, folder, when)?
                }
            }
            Leaf::Free if leaves_marker(&bucket, args.leave_marker) => {
                put_marker(tx.ns, &bucket, &args.key_name, when)?
            }
            Leaf::Free | Leaf::BelowFile(_) => {
                let message = if bucket.layout.is_tree() {
                    format!("Key not found. Key:{}", args.key_name)
                } else {
                    "Key not found".to_owned()
                };
                return Err(Failure::new(Status::KeyNotFound, message));
            }
        };
        if is_object {
            implicit_directories::prune(tx.ns, &bucket, &args.key_name, Scope::All, when)?;
        }
        let response = DeleteKeyResponse { marker, ..DeleteKeyResponse::default() };
        tx.reply.delete_key_response = Some(Box::new(response));
        Ok(())
    }
}

/// Whether deleting a missing key creates a delete marker, as S3 does in a versioned bucket.
pub(crate) fn leaves_marker(bucket: &Bucket, asked: Option<bool>) -> bool {
    bucket.versioning != Versioning::Off && asked.unwrap_or(false)
}

/// Whether a file is being written in the folder whose rows begin with `below`. Multipart uploads, whose rows do
/// not end in a client id, do not count: their completion creates the folder again.
fn has_open_file(ns: &Namespace<'_>, below: &[u8]) -> Result<bool, Failure> {
    let mut found = false;
    ns.scan_prefix(tables::OPEN_FILE.slot, below, None, &mut |row, _| {
        let id = row.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        found = id.iter().skip(1).all(u8::is_ascii_digit);
        if found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(found)
}

fn has_children(ns: &Namespace<'_>, bucket: &Bucket, folder: &KeyInfo) -> Result<bool, Failure> {
    if !bucket.layout.is_tree() {
        return Ok(false);
    }
    let below = bucket.rows_below(folder.object_id.unwrap_or(0));
    for slot in CHILDREN {
        if ns.has_prefix(slot, &below)? {
            return Ok(true);
        }
    }
    Ok(false)
}

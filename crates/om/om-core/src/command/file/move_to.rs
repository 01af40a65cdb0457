//! Renames to an exact name, as POSIX and HDFS's `rename2` do: a `DeleteKey` of the target and a `RenameKey` in one transaction.

use om_proto::extended::Move;
use om_proto::{DeleteKeyRequest, KeyArgs, RenameKeyRequest, Status};

use crate::command::{Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Leaf, Versioning};
use crate::rules::limits;

fn args(request: &Move, name: &str) -> KeyArgs {
    KeyArgs {
        volume_name: request.volume.clone(),
        bucket_name: request.bucket.clone(),
        key_name: name.to_owned(),
        modification_time: Some(request.now),
        ..KeyArgs::default()
    }
}

fn rename(request: &Move) -> RenameKeyRequest {
    RenameKeyRequest { key_args: args(request, &request.from), to_key_name: request.to.clone() }
}

fn delete_target(request: &Move) -> DeleteKeyRequest {
    DeleteKeyRequest { key_args: args(request, &request.to) }
}

/// Validates a move. In the returned request, `overwrites` means that the target
/// exists, so that the caller needs the permission to delete it.
pub(in crate::command) fn prepare(
    request: &Move,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Move, Failure> {
    limits::check_key_name(&request.to)?;
    let mut renaming = rename(request);
    renaming.prepare(ns, caller)?;
    let RenameKeyRequest { key_args, to_key_name } = renaming;
    if to_key_name.is_empty() {
        return Err(Failure::new(Status::InvalidKeyName, "The target of a rename has no name"));
    }
    let (volume, bucket) = (&key_args.volume_name, &key_args.bucket_name);
    let target = ns.bucket(volume, bucket)?.walk(ns, &to_key_name, true)?.leaf;
    let overwrites = request.overwrites && matches!(target, Leaf::File(_) | Leaf::Folder(_));
    if overwrites {
        delete_target(request).prepare(ns, caller)?;
    }
    let mut logged = Move::new(volume, bucket, (&key_args.key_name, &to_key_name), overwrites);
    logged.now = caller.now;
    Ok(logged)
}

pub(in crate::command) fn apply(
    request: &Move,
    tx: &mut Transaction<'_, '_>,
) -> Result<(), Failure> {
    let Move { from, to, .. } = request;
    let bucket = tx.ns.bucket(&request.volume, &request.bucket)?;
    let rejected = |status, reason: &str| {
        Err(Failure::new(status, format!("Failed to rename {from} to {to}: {reason}")))
    };
    let is_directory = |name: &str| {
        bucket.walk(tx.ns, name, true).map(|walk| match walk.leaf {
            Leaf::File(_) => Some(false),
            Leaf::Folder(_) => Some(true),
            Leaf::Free | Leaf::BelowFile(_) => None,
        })
    };
    match (is_directory(from)?, is_directory(to)?) {
        (None, _) => return rejected(Status::KeyNotFound, "the source does not exist"),
        (Some(true), _) if !bucket.layout.is_tree() => {
            let reason = "only the layout FILE_SYSTEM_OPTIMIZED renames a directory atomically";
            return rejected(Status::NotSupportedOperation, reason);
        }
        (Some(_), None) => {}
        (Some(source), Some(target)) if source != target => {
            return rejected(Status::KeyRenameError, "one is a file and the other a directory");
        }
        _ if !request.overwrites || from == to => {
            return rejected(Status::KeyAlreadyExists, "the target exists");
        }
        // A name can have only one new version in a transaction.
        _ if bucket.versioning != Versioning::Off => {
            return rejected(
                Status::NotSupportedOperation,
                "the target exists, and its bucket has versioning",
            );
        }
        _ => delete_target(request).apply(tx)?,
    }
    rename(request).apply(tx)
}

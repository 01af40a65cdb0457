//! `CommitKey`: an open key becomes a key.
//!
//! Blocks of the replaced version, and blocks that were allocated but not used, go to the deleted
//! table. The bucket is charged for the new size, and is credited the old size once that is purged.

use std::collections::HashSet;

use om_proto::{CommitKeyRequest, CommitKeyResponse, KeyArgs, KeyInfo, KeyLocation, Status};

use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::{Failure, OmError};
use crate::key::{self, block_of, location_list, mark};
use crate::key_table::{self, NewKey, Origin};
use crate::layout::{Bucket, Leaf, Walk};
use crate::names;
use crate::namespace::{At, Namespace};
use crate::object_model::Operation;
use crate::{FeatureLevel, tables};

impl Write for CommitKeyRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        let needs_hsync = self.hsync.unwrap_or(false) || self.recovery.unwrap_or(false);
        if needs_hsync && !caller.rules.hsync {
            return Err(Failure::new(
                Status::NotSupportedOperation,
                "Hsync is not enabled. To enable, set ozone.fs.hsync.enabled = true",
            ));
        }
        super::prepare_existing_checked(&mut self.key_args, ns, caller)?;
        key::strip_pipelines_and_tokens(&mut self.key_args);
        // The expected generation is set when the key is opened; a client cannot set it at commit.
        self.key_args.expected_data_generation = None;
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let args = self.key_args;
        let mut bucket = tx.ns.bucket(&args.volume_name, &args.bucket_name)?;
        let walk = bucket.walk(tx.ns, &args.key_name, false)?;
        check_path(tx.ns, &bucket, &walk, &args.key_name)?;
        let row = walk.row(&bucket, tx.at);
        let existing = match walk.leaf {
            Leaf::File(existing) => Some(existing),
            Leaf::Free | Leaf::Folder(_) | Leaf::BelowFile(_) => None,
        };
        let lease = Lease {
            client: self.client_id,
            is_hsync: self.hsync.unwrap_or(false),
            is_recovery: self.recovery.unwrap_or(false),
        };
        let writer = lease.writer(existing.as_ref(), &row)?;
        let open_row = tables::with_id(&row, writer);
        let open = tx.ns.get(bucket.layout.open_keys(), &open_row)?;
        let mut open = lease.check(open, &open_row, &args)?;
        let is_own = existing.as_ref().and_then(key::hsync_client) == Some(writer);
        // The writer's first hsync has already checked the expected generation, and has changed the
        // generation.
        if !(is_own && tx.ns.has_level(FeatureLevel::SNAPSHOTS)) {
            check_generation(open.expected_data_generation, existing.as_ref())?;
        }
        if key::hsync_client(&open) == Some(writer) {
            // The leader closes an expired lease only if the file has not changed since the leader
            // read it.
            check_generation(args.expected_data_generation, existing.as_ref())?;
        }
        let full_name = args.key_name.clone();
        let now = args.modification_time;
        let first_hsync = lease.is_hsync && key::hsync_client(&open) != Some(writer);
        if first_hsync {
            let client = writer.cast_signed().to_string();
            key::set_metadata(&mut open, mark::HSYNC_CLIENT, &client);
        }
        let still_open = first_hsync.then(|| open.clone());
        let is_copy = Operation::is_copy(&open, tx);
        let (mut key, unused) = finish(open, args, tx.at);
        if is_copy {
            Operation::Copy.strip_metadata(&mut key);
        }
        let unused = if lease.is_hsync { None } else { pseudo_key(unused, &key) };
        if !lease.is_hsync {
            let gone = [mark::HSYNC_CLIENT, mark::LEASE_RECOVERY];
            key.metadata.retain(|pair| !gone.contains(&pair.key.as_str()));
            tx.ns.remove(bucket.layout.open_keys(), open_row);
        } else if let Some(mut open) = still_open {
            open.modification_time = now.unwrap_or(open.modification_time);
            tx.ns.put(bucket.layout.open_keys(), open_row, &open);
        }
        let origin = if is_own { Origin::Append } else { Origin::Write };
        let when = (key.modification_time, tx.at);
        let new = NewKey { name: &full_name, row, key, existing, origin, unused };
        let version_id = key_table::put_key(tx.ns, &mut bucket, new, when)?;
        if version_id.is_some() {
            tx.reply.commit_key_response =
                Some(Box::new(CommitKeyResponse { version_id, ..Default::default() }));
        }
        Ok(())
    }
}

/// Rejects a name that has become a directory, or has lost its parent, since the key was opened.
fn check_path(ns: &Namespace<'_>, bucket: &Bucket, walk: &Walk, name: &str) -> Result<(), Failure> {
    let in_the_way = if bucket.layout.has_markers() {
        bucket.has_marker(ns, name)?
    } else {
        matches!(walk.leaf, Leaf::Folder(_) | Leaf::BelowFile(_))
    };
    if in_the_way {
        let message =
            format!("Can not create file: {name} as there is already directory in the given path");
        return Err(Failure::new(Status::NotAFile, message));
    }
    if !has_folder(ns, bucket, walk)? {
        let message = format!("Cannot create file : {name} as parent directory doesn't exist");
        return Err(Failure::new(Status::DirectoryNotFound, message));
    }
    Ok(())
}

/// Whether the parent directory still exists. In a layout with directory markers only the marker
/// counts, since a file of the same name may also exist.
fn has_folder(ns: &Namespace<'_>, bucket: &Bucket, walk: &Walk) -> Result<bool, Failure> {
    match names::parent(&walk.name) {
        Some(parent) if bucket.layout.has_markers() => bucket.has_marker(ns, parent),
        _ => Ok(walk.missing.is_empty()),
    }
}

/// The client that commits, and whether the commit is an hsync or a lease recovery.
struct Lease {
    client: u64,
    is_hsync: bool,
    is_recovery: bool,
}

impl Lease {
    /// The client id of the open key to commit. A lease recovery closes the open key of the last
    /// hsync.
    fn writer(&self, existing: Option<&KeyInfo>, row: &[u8]) -> Result<u64, OmError> {
        let Some(existing) = existing.filter(|_| self.is_recovery) else { return Ok(self.client) };
        key::hsync_client(existing).ok_or_else(|| {
            let row = String::from_utf8_lossy(row);
            let message = format!("Failed to recovery key, as {row} is already closed");
            OmError::new(Status::KeyAlreadyClosed, message)
        })
    }

    /// Returns the open key, or an error if it is missing, deleted, overwritten or under another
    /// client's lease recovery.
    fn check(
        &self,
        open: Option<KeyInfo>,
        open_row: &[u8],
        args: &KeyArgs,
    ) -> Result<KeyInfo, OmError> {
        let row = String::from_utf8_lossy(open_row);
        let Some(open) = open else {
            let action = match (self.is_recovery, self.is_hsync) {
                (true, _) => "recovery",
                (false, true) => "hsync",
                (false, false) => "commit",
            };
            let message =
                format!("Failed to {action} key, as {row} entry is not found in the OpenKey table");
            return Err(OmError::new(Status::KeyNotFound, message));
        };
        if key::is_dead(&open) {
            let message = format!("Open Key {} is already deleted/overwritten", args.key_name);
            return Err(OmError::new(Status::KeyNotFound, message));
        }
        let recovering = key::metadata(&open, mark::LEASE_RECOVERY).is_some();
        if recovering && key::hsync_client(&open).is_some() && !self.is_recovery {
            return Err(OmError::new(
                Status::KeyUnderLeaseRecovery,
                format!(
                    "Cannot commit key {row} with {} metadata while recovery flag is not set in \
                     request",
                    mark::LEASE_RECOVERY
                ),
            ));
        }
        Ok(open)
    }
}

/// The open key with its final size and blocks, and the blocks that were not used.
/// Pipelines that the client sent with them are kept.
///
/// The size is the client's, and blocks that were not allocated for this key are dropped without an error. So no code may
/// assume that the size of a key equals the sum of its blocks.
pub(crate) fn finish(open: KeyInfo, args: KeyArgs, at: At) -> (KeyInfo, Vec<KeyLocation>) {
    let mut key = open;
    key.expected_data_generation = None;
    for pair in args.metadata {
        key.metadata.retain(|old| old.key != pair.key);
        key.metadata.push(pair);
    }
    key.update_id = Some(at.index);
    key.data_size = args.data_size.unwrap_or(0);
    key.modification_time = args.modification_time.unwrap_or(key.modification_time);
    if key.key_location_list.is_empty() {
        key.key_location_list.push(location_list(0, Vec::new()));
    }
    let mut unused = Vec::new();
    if let Some(latest) = key.key_location_list.last_mut() {
        let version = latest.version.unwrap_or(0);
        let allocated = std::mem::take(&mut latest.key_locations);
        if allocated.is_empty() {
            return (key, Vec::new());
        }
        let known: HashSet<(i64, i64)> = allocated.iter().map(block_of).collect();
        latest.key_locations = args
            .key_locations
            .into_iter()
            .filter(|block| known.contains(&block_of(block)))
            .map(|mut block| {
                block.create_version = Some(version);
                block.part_number = Some(block.part_number());
                key::complete(&mut block);
                block
            })
            .collect();
        let used: HashSet<(i64, i64)> = latest.key_locations.iter().map(block_of).collect();
        unused.extend(allocated.into_iter().filter(|block| !used.contains(&block_of(block))));
    }
    (key, unused)
}

/// Wraps unused blocks in a pseudo key, so that they can be reclaimed.
pub(crate) fn pseudo_key(unused: Vec<KeyLocation>, committed: &KeyInfo) -> Option<KeyInfo> {
    if unused.is_empty() || committed.data_size == 0 {
        return None;
    }
    Some(KeyInfo {
        object_id: Some(key::RECLAIM_BLOCKS),
        key_location_list: vec![location_list(0, unused)],
        ..committed.clone()
    })
}

/// Checks that the key still has the generation that an atomic write expects; 0 means that it must
/// not exist.
fn check_generation(expected: Option<u64>, existing: Option<&KeyInfo>) -> Result<(), OmError> {
    let Some(expected) = expected else { return Ok(()) };
    let conflict = |message: String| Err(OmError::new(Status::AtomicWriteConflict, message));
    match (expected, existing) {
        (0, None) => Ok(()),
        (0, Some(_)) => {
            conflict("Atomic create-if-not-exists conflicted with an existing key".to_owned())
        }
        (_, None) => {
            conflict("Atomic rewrite conflicted because the key no longer exists".to_owned())
        }
        (expected, Some(existing)) => {
            let current = existing.update_id.unwrap_or(0);
            if current == expected {
                return Ok(());
            }
            conflict(format!(
                "Cannot commit as current generation ({current}) does not match the expected \
                 generation to rewrite ({expected})"
            ))
        }
    }
}

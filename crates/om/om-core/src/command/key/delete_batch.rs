//! `DeleteKeys`: deletes many keys of a bucket. Keys that are missing, or that the caller may not
//! delete, are reported in the response.

use std::cmp::Reverse;
use std::collections::HashSet;

use om_proto::{DeleteKeyArgs, DeleteKeyError, DeleteKeysRequest, DeleteKeysResponse, Status};

use super::delete::leaves_marker;
use crate::FeatureLevel;
use crate::command::snapshot::inside;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::Leaf;
use crate::rows::attributes::is_enforced;
use crate::rules::disks::DiskKeys;
use crate::rules::inheritance;
use crate::rules::key_table::{delete_folder, put_marker, remove_key};
use crate::rules::rights;

/// The most keys that prepare prefetches. Prefetching shortens the apply of the batch, which blocks
/// all other writes.
const AHEAD_KEYS_MAX: usize = 10_000;

/// Pairs names with their positions in the request and, for FSO, sorts the deepest first. Children
/// are thus found before their directory is deleted, as in `OMKeysDeleteRequest`, which looks up
/// all names first.
fn deepest_first(names: Vec<String>, is_tree: bool) -> Vec<(usize, String)> {
    let mut names: Vec<(usize, String)> = names.into_iter().enumerate().collect();
    if is_tree {
        names.sort_by_cached_key(|(_, name)| {
            Reverse(name.split('/').filter(|part| !part.is_empty()).count())
        });
    }
    names
}

impl Write for DeleteKeysRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        self.denied.clear();
        self.now = Some(caller.now);
        if let Some(args) = &self.delete_keys {
            let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
            self.denied = rights::denied_keys(args, ns, caller)?;
            // Members of an earlier release would ignore it in the log.
            if let Some(condition) =
                self.garbage_condition.take_if(|_| !ns.has_level(FeatureLevel::INTEGRITY))
            {
                DiskKeys { ns, bucket: &bucket }.check_garbage(&condition)?;
            }
            for name in args.keys.iter().take(AHEAD_KEYS_MAX) {
                bucket.walk(ns, &bucket.key_name(name), false)?;
            }
        }
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let args = self.delete_keys.unwrap_or_default();
        let bucket = tx.ns.resolve(&args.volume_name, &args.bucket_name)?;
        if let Some(condition) =
            self.garbage_condition.filter(|_| tx.ns.has_level(FeatureLevel::INTEGRITY))
        {
            DiskKeys { ns: tx.ns, bucket: &bucket }.check_garbage(&condition)?;
        }
        let denied: HashSet<String> = self.denied.into_iter().collect();
        let when = (self.now.unwrap_or(0), tx.at);
        let (mut left, mut markers) = (Vec::new(), Vec::new());
        for (place, name) in deepest_first(args.keys, bucket.layout.is_tree()) {
            let leaf = bucket.walk(tx.ns, &bucket.key_name(&name), false)?.leaf;
            if let Leaf::File(it) | Leaf::Folder(it) = &leaf
                && !denied.contains(&name)
            {
                inheritance::touch(tx.ns, &bucket, it.parent_id(), &it.metadata, when.0)?;
            }
            // Modes also hide whether a name exists.
            let reports_denial =
                matches!(leaf, Leaf::File(_) | Leaf::Folder(_)) || is_enforced(&bucket.info);
            match leaf {
                _ if reports_denial && denied.contains(&name) => {
                    left.push((place, name, "ACCESS_DENIED", "ACL check failed"));
                }
                Leaf::File(key) => markers.extend(remove_key(tx.ns, &bucket, key, when)?),
                Leaf::Folder(folder) => {
                    markers.extend(delete_folder(tx.ns, &bucket, folder, when)?);
                }
                _ if inside::deletion_error(tx.ns, &bucket, &name).is_some() => {
                    let message = "Cannot delete key under path reserved for snapshot: .snapshot/";
                    left.push((place, name, "INVALID_KEY_NAME", message));
                }
                Leaf::Free if leaves_marker(&bucket, self.leave_markers) => {
                    markers.extend(put_marker(tx.ns, &bucket, &name, when)?);
                }
                Leaf::Free | Leaf::BelowFile(_) => {
                    left.push((place, name, "KEY_NOT_FOUND", "Key does not exist"));
                }
            }
        }
        left.sort_unstable_by_key(|(place, ..)| *place);
        let complete = left.is_empty();
        if !complete {
            tx.reply.status = Status::PartialDelete.into();
            tx.reply.success = Some(false);
        }
        let errors = left
            .iter()
            .map(|(_, key, code, message)| DeleteKeyError {
                key: Some(key.clone()),
                error_code: Some((*code).to_owned()),
                error_msg: Some((*message).to_owned()),
            })
            .collect();
        // The response uses the volume and bucket names of the request, which may be those of a
        // link.
        let un_deleted_keys = Some(DeleteKeyArgs {
            volume_name: args.volume_name,
            bucket_name: args.bucket_name,
            keys: left.into_iter().map(|(_, key, ..)| key).collect(),
        });
        let response =
            DeleteKeysResponse { un_deleted_keys, status: Some(complete), errors, markers };
        tx.reply.delete_keys_response = Some(Box::new(response));
        Ok(())
    }
}

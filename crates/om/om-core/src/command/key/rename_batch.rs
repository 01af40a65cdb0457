//! `RenameKeys`: renames many keys of a flat bucket, and reports the keys that cannot be renamed.

use std::collections::BTreeSet;

use om_proto::{RenameKeysMap, RenameKeysRequest, RenameKeysResponse, Status};

use crate::FeatureLevel;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Versioning};
use crate::rows::tables;
use crate::rules::key_table::move_key;
use crate::rules::{lease, rights, versions};

impl Write for RenameKeysRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        let args = &mut self.rename_keys_args;
        let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
        if bucket.layout.is_tree() {
            return Err(Failure::new(
                Status::NotSupportedOperation,
                "Request type RenameKeys not supported with bucket layout FILE_SYSTEM_OPTIMIZED",
            ));
        }
        for pair in &args.rename_keys_map {
            crate::rows::names::check_not_snapshot(&pair.to_key_name, "create")?;
        }
        for pair in args.rename_keys_map.iter().filter(|_| caller.rules.hsync) {
            lease::check_renamable(ns, &bucket, &pair.from_key_name)?;
        }
        // Object Lock is checked here too, because below the object model's feature level apply
        // does not know the time.
        for pair in args.rename_keys_map.iter().filter(|_| bucket.versioning != Versioning::Off) {
            if let Some(key) = ns.get(&tables::KEY, &bucket.flat_row(&pair.from_key_name))? {
                versions::check_unlocked(&key, false, caller.earliest())?;
            }
        }
        let (volume, name) = bucket.names();
        volume.clone_into(&mut args.volume_name);
        name.clone_into(&mut args.bucket_name);
        self.denied = rights::denied_renames(args, ns, caller)?;
        if !ns.has_level(FeatureLevel::INTEGRITY) {
            self.denied.extend(repeating_a_name(&bucket, &args.rename_keys_map));
        }
        Ok(None)
    }

    fn apply(mut self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let args = self.rename_keys_args;
        let bucket = tx.ns.bucket(&args.volume_name, &args.bucket_name)?;
        if tx.ns.has_level(FeatureLevel::INTEGRITY) {
            self.denied.extend(repeating_a_name(&bucket, &args.rename_keys_map));
        }
        let now = tx.extension().now;
        let mut un_renamed_keys: Vec<RenameKeysMap> = Vec::new();
        for (at_pair, pair) in (0..).zip(args.rename_keys_map) {
            let (from, to) = (&pair.from_key_name, &pair.to_key_name);
            let (from_row, to_row) = (bucket.flat_row(from), bucket.flat_row(to));
            let movable = !from.is_empty()
                && !to.is_empty()
                && !self.denied.contains(&at_pair)
                && !tx.ns.has(&tables::KEY, &to_row)?;
            let Some(key) = tx.ns.get(&tables::KEY, &from_row)?.filter(|_| movable) else {
                un_renamed_keys.push(pair);
                continue;
            };
            let when = (now.unwrap_or(key.modification_time), tx.at);
            move_key(tx.ns, &bucket, key, (from, to), when)?;
        }
        let complete = un_renamed_keys.is_empty();
        if !complete {
            tx.reply.status = Status::PartialRename.into();
            tx.reply.success = Some(false);
        }
        let response = RenameKeysResponse { un_renamed_keys, status: Some(complete) };
        tx.reply.rename_keys_response = Some(Box::new(response));
        Ok(())
    }
}

/// The positions of the pairs that would give a name a second version. All versions of a transaction have the same id.
fn repeating_a_name(bucket: &Bucket, pairs: &[RenameKeysMap]) -> Vec<u32> {
    let mut seen = BTreeSet::new();
    let pairs = (0..).zip(pairs).filter(|_| bucket.versioning != Versioning::Off);
    let repeating = pairs.filter(|(_, pair)| {
        [&pair.from_key_name, &pair.to_key_name].map(|name| seen.insert(name)).contains(&false)
    });
    repeating.map(|(position, _)| position).collect()
}

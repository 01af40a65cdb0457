//! `DeleteOpenKeys`: deletes open keys that expired or were aborted. The log order decides a race
//! with a commit: a later commit fails, and a key that was committed earlier is skipped.

use std::collections::{BTreeMap, HashSet};

use om_proto::{BucketLayoutProto, DeleteOpenKeysRequest, KeyInfo, OpenKeyBucket};

use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::key::{self, block_of};
use crate::rows::tables;
use crate::rules::implicit_directories::{self, Scope};
use crate::rules::lease;
use crate::rules::reclaim::{self, DeletedRow, ReclaimReason};

impl Write for DeleteOpenKeysRequest {
    fn prepare(
        &mut self,
        _: &Namespace<'_>,
        _: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let is_tree = self.bucket_layout == Some(BucketLayoutProto::FileSystemOptimized.into());
        self.open_keys_per_bucket.into_iter().try_for_each(|group| delete(tx, is_tree, group))
    }
}

/// The open keys of one name, which share a row of the deleted table.
#[derive(Default)]
struct Writers {
    uncommitted: Vec<KeyInfo>,
    visible: Vec<KeyInfo>,
}

fn delete(
    tx: &mut Transaction<'_, '_>,
    is_tree: bool,
    group: OpenKeyBucket,
) -> Result<(), Failure> {
    let open_keys = if is_tree { &tables::OPEN_FILE } else { &tables::OPEN_KEY };
    let bucket = match tx.ns.bucket(&group.volume_name, &group.bucket_name) {
        Ok(bucket) => Some(bucket),
        Err(Failure::Rejected(_)) => None,
        Err(failure) => return Err(failure),
    };
    let mut by_name: BTreeMap<String, Writers> = BTreeMap::new();
    for row in group.keys.into_iter().map(|open| open.name) {
        let Some(open) = tx.ns.get(open_keys, row.as_bytes())? else { continue };
        let expired = lease::OpenKey { is_tree, row: &row, info: &open };
        // The key's first hsync may have been applied after the leader selected it.
        if expired.is_visible(tx.ns)? {
            continue;
        }
        let visible = if bucket.is_some() { expired.sharing_blocks(tx.ns)? } else { Vec::new() };
        tx.ns.remove(open_keys, row.into_bytes());
        if let Some(bucket) = &bucket {
            let when = (open.modification_time, tx.at);
            implicit_directories::prune(tx.ns, bucket, &open.key_name, Scope::CreatedByS3, when)?;
        }
        let open = uncommitted(open, &visible);
        if !key::is_empty(&open) {
            let writers = by_name.entry(open.key_name.clone()).or_default();
            writers.uncommitted.push(open);
            writers.visible.extend(visible);
        }
    }
    for (name, Writers { uncommitted, visible }) in by_name {
        let id = tx.at.object_id(0);
        let row = match &bucket {
            Some(bucket) => DeletedRow::new(bucket, &name, id),
            None => {
                let name = tables::flat_key(&group.volume_name, &group.bucket_name, &name);
                DeletedRow { name, bucket_id: 0, id }
            }
        };
        let why = ReclaimReason::Uncommitted { visible: &visible };
        reclaim::retire(tx.ns, &row, uncommitted, why, tx.at)?;
    }
    Ok(())
}

/// An open key with only the blocks that are its own. In a bucket with `isVersionEnabled`, all lists but the last
/// are those of the key that it was to replace.
fn uncommitted(mut open: KeyInfo, visible: &[KeyInfo]) -> KeyInfo {
    let earlier = open.key_location_list.len().saturating_sub(1);
    open.key_location_list.drain(..earlier);
    let shared: HashSet<_> = visible.iter().flat_map(key::blocks).map(block_of).collect();
    for list in &mut open.key_location_list {
        list.key_locations.retain(|block| !shared.contains(&block_of(block)));
    }
    // No bucket was charged for these blocks, so their purge must not reduce any usage.
    KeyInfo { object_id: Some(key::RECLAIM_BLOCKS), ..open }
}

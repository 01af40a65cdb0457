//! What is done with the blocks of a key.

use hdds_proto::hdds::KeyValue;
use om_proto::{KeyArgs, KeyInfo, KeyLocation, KeyLocationList};
use ozone_db::DbError;

use crate::layout::Bucket;
use crate::namespace::{At, Namespace};
use crate::replication;
use crate::tables;

/// Object id of pseudo keys that only carry blocks to reclaim (`OBJECT_ID_RECLAIM_BLOCKS`); they
/// count in no bucket.
pub const RECLAIM_BLOCKS: u64 = 0;

/// A version of a key's blocks.
pub fn location_list(version: u64, key_locations: Vec<KeyLocation>) -> KeyLocationList {
    KeyLocationList {
        version: Some(version),
        key_locations,
        file_encryption_info: None,
        is_multipart_key: Some(false),
    }
}

/// A block's place as rows hold it: no pipeline, no token, every field explicit.
pub fn compact(location: &mut KeyLocation) {
    location.pipeline = None;
    location.token = None;
    complete(location);
}

/// Takes out of the blocks that a client commits where they are, and the proof that it may write there.
pub fn strip_pipelines_and_tokens(args: &mut KeyArgs) {
    for block in &mut args.key_locations {
        block.pipeline = None;
        block.token = None;
    }
}

/// Makes every field of a block's place explicit.
pub fn complete(location: &mut KeyLocation) {
    location.create_version.get_or_insert(0);
    location.part_number.get_or_insert(0);
    location.block_id.block_commit_sequence_id.get_or_insert(0);
}

/// Container and local id.
pub fn block_of(location: &KeyLocation) -> (i64, i64) {
    let block = &location.block_id.container_block_id;
    (block.container_id, block.local_id)
}

/// All blocks of all versions.
pub fn blocks(key: &KeyInfo) -> impl Iterator<Item = &KeyLocation> {
    key.key_location_list.iter().flat_map(|list| &list.key_locations)
}

/// Whether there is nothing to reclaim.
pub fn is_empty(key: &KeyInfo) -> bool {
    blocks(key).next().is_none()
}

/// Bytes on all disks for the key's size.
pub fn replicated_size(key: &KeyInfo) -> u64 {
    replication::of_stored(key).replicated_size(key.data_size)
}

/// Bytes on all disks for the key's blocks (`OMKeyRequest.sumBlockLengths`).
pub fn replicated_blocks(key: &KeyInfo) -> u64 {
    let replication = replication::of_stored(key);
    blocks(key).map(|block| replication.replicated_size(block.length)).sum()
}

/// A value of the key's metadata.
pub fn metadata<'a>(key: &'a KeyInfo, name: &str) -> Option<&'a str> {
    key.metadata.iter().find(|pair| pair.key == name).and_then(|pair| pair.value.as_deref())
}

/// Marks in the metadata of open and finished keys, by which leases work (`OzoneConsts`).
pub mod mark {
    /// On both: the client id (signed) of the writer that made the data of an open key visible.
    pub const HSYNC_CLIENT: &str = "hsyncClientId";
    /// On an open key: somebody else is about to close it.
    pub const LEASE_RECOVERY: &str = "leaseRecovery";
    /// On an open key: its visible half was deleted.
    pub const DELETED: &str = "deletedHsyncKey";
    /// On an open key: another writer replaced its visible half.
    pub const OVERWRITTEN: &str = "overwrittenHsyncKey";
    /// All of the above.
    pub const OF_LEASES: [&str; 4] = [HSYNC_CLIENT, LEASE_RECOVERY, DELETED, OVERWRITTEN];
    /// A deleted key that had been committed.
    pub const COUNTED: &str = "CKDEL";
}

/// Sets a value of the key's metadata.
pub fn set_metadata(key: &mut KeyInfo, name: &str, value: &str) {
    key.metadata.retain(|pair| pair.key != name);
    key.metadata.push(KeyValue { key: name.to_owned(), value: Some(value.to_owned()) });
}

/// The writer that still has the key open after an hsync.
pub fn hsync_client(key: &KeyInfo) -> Option<u64> {
    metadata(key, mark::HSYNC_CLIENT)?.parse().ok().map(i64::cast_unsigned)
}

/// Whether an open key takes nothing any more, because its visible half is gone.
pub fn is_dead(open: &KeyInfo) -> bool {
    [mark::DELETED, mark::OVERWRITTEN].iter().any(|mark| metadata(open, mark).is_some())
}

/// Removes from a key the blocks that another one has.
pub(crate) fn remove_shared_blocks(key: &mut KeyInfo, other: &KeyInfo) {
    let shared: std::collections::HashSet<_> = blocks(other).map(block_of).collect();
    for list in &mut key.key_location_list {
        list.key_locations.retain(|block| !shared.contains(&block_of(block)));
    }
}

/// Marks the open key of a writer whose visible half goes away.
///
/// # Errors
/// The store failed.
pub fn mark_writer(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    row: &[u8],
    visible: &KeyInfo,
    mark: &str,
    at: At,
) -> Result<(), DbError> {
    let Some(client) = hsync_client(visible) else { return Ok(()) };
    let row = tables::with_id(row, client);
    if let Some(mut open) = ns.get(bucket.layout.open_keys(), &row)? {
        set_metadata(&mut open, mark, "true");
        open.update_id = Some(at.index);
        if crate::snapshots::state_of(ns, bucket)?.is_some() {
            // A restore may give them to a key again, which the expiry of this open key would not see.
            remove_shared_blocks(&mut open, visible);
        }
        ns.put(bucket.layout.open_keys(), row, &open);
    }
    Ok(())
}

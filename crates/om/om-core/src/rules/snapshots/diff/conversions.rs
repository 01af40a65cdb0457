//! A conversion or a merge gives a key other blocks with the same data, so it is no change to a diff or a restore.

use om_proto::inode::property::CONCATENATED;
use om_proto::{KeyInfo, open_file};
use ozone_db::DbError;

use crate::FeatureLevel;
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rows::key::{self, block_of};
use crate::rows::records::BlockReferences;
use crate::rows::{attributes, replication};
use crate::rules::snapshots;
use crate::rules::snapshots::blocks::{self, Block};

/// The last block and the size identify the data of a key, unless a concat has put other blocks before that one.
fn last_block(key: &KeyInfo) -> Option<Block> {
    key::blocks(key).last().map(block_of)
}

/// Remembers that `new` is the converted copy of `old`, for as long as a snapshot has the old blocks.
pub(crate) fn note_conversion(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    old: &KeyInfo,
    new: &KeyInfo,
) -> Result<(), DbError> {
    if let Some((old, (_, new))) = last_block(old).zip(last_block(new))
        && ns.has_level(FeatureLevel::INTEGRITY)
        && snapshots::state_of(ns, bucket)?.is_some()
    {
        let mut references = blocks::get(ns, old)?.unwrap_or_else(BlockReferences::live);
        references.converted_to = Some(new);
        blocks::put(ns, old, &references);
    }
    Ok(())
}

/// Gives `key` the blocks and replication config of `other` if one is a conversion of the other. Returns whether it did.
pub(crate) fn follow_conversion(
    ns: &Namespace<'_>,
    key: &mut KeyInfo,
    other: &KeyInfo,
) -> Result<bool, DbError> {
    let Some((a, b)) = last_block(key).zip(last_block(other)) else { return Ok(false) };
    let has_same_blocks = key::blocks(key).map(block_of).eq(key::blocks(other).map(block_of));
    if has_same_blocks || key.data_size != other.data_size || open_file::writer(other).is_some() {
        return Ok(false);
    }
    if key::metadata(key, CONCATENATED) != key::metadata(other, CONCATENATED) {
        return Ok(false);
    }
    let leads_to = |from, (_, to): Block| {
        blocks::get(ns, from).map(|found| found.is_some_and(|it| it.converted_to == Some(to)))
    };
    // Only a conversion replaces the blocks of a key and keeps its generation.
    let is_same_write = key.update_id() != 0
        && (key.object_id, key.update_id) == (other.object_id, other.update_id);
    let is_converted = is_same_write
        || attributes::have_same_growth(key, other)
        || leads_to(a, b)?
        || leads_to(b, a)?;
    if is_converted {
        key.key_location_list.clone_from(&other.key_location_list);
        replication::write_to(replication::of_stored(other), key);
    }
    Ok(is_converted)
}

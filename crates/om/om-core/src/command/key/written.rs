//! The blocks that a client reports as written when it commits a key or a part.

use om_proto::{KeyArgs, KeyInfo, KeyLocation, Status};
use rustc_hash::FxHashSet;

use crate::error::OmError;
use crate::namespace::At;
use crate::rows::key::{self, block_of, location_list};

/// Rejects a commit that would leave a hole in the key. An hsync may report blocks beyond its size, which another thread of its
/// client has written.
pub(crate) fn check(open: &KeyInfo, args: &KeyArgs, is_hsync: bool) -> Result<(), OmError> {
    let failed = |cause: String| {
        let message = format!("Failed to commit key {}: {cause}", args.key_name);
        Err(OmError::new(Status::InvalidRequest, message))
    };
    let common = common_prefix(open.latest_blocks(), &args.key_locations);
    let mut allocated: FxHashSet<_> = open.latest_blocks()[common..].iter().map(block_of).collect();
    let mut written =
        args.key_locations[common..].iter().filter(|block| block.length > 0).map(block_of);
    if let Some((container, local)) = written.find(|block| !allocated.remove(block)) {
        if open.latest_blocks().iter().any(|block| block_of(block) == (container, local)) {
            return failed(format!("it lists block {local} of container {container} twice"));
        }
        return failed(format!(
            "block {local} of container {container} is not allocated to it, as happens if the Ozone Manager was restored from a \
             backup meanwhile. Write the data again"
        ));
    }
    let (size, length) = (args.data_size(), key::length_of(&args.key_locations));
    if length < size || length > size && !is_hsync {
        return failed(format!("its size is {size} bytes, but its blocks have {length}"));
    }
    Ok(())
}

/// The number of blocks that were written in the order of their allocation. Usually those are all, and no set has to be built.
fn common_prefix(allocated: &[KeyLocation], written: &[KeyLocation]) -> usize {
    allocated.iter().zip(written).take_while(|(a, b)| block_of(a) == block_of(b)).count()
}

/// The open key with its final size and blocks, and the blocks that were not used.
/// Pipelines that the client sent with them are kept.
///
/// Entries below [`crate::FeatureLevel::INTEGRITY`] may not have passed [`check`]. As in Java Ozone, their unknown blocks are dropped
/// and their size is kept.
pub(crate) fn finish(open: KeyInfo, args: KeyArgs, at: At) -> (KeyInfo, Vec<KeyLocation>) {
    let mut key = open;
    key.expected_data_generation = None;
    let part_iv = key.part_iv.take();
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
        let mut written = args.key_locations;
        if common_prefix(&allocated, &written) < allocated.len().max(written.len()) {
            let known: FxHashSet<_> = allocated.iter().map(block_of).collect();
            written.retain(|block| known.contains(&block_of(block)));
            let used: FxHashSet<_> = written.iter().map(block_of).collect();
            unused.extend(allocated.into_iter().filter(|block| !used.contains(&block_of(block))));
        }
        for block in &mut written {
            block.create_version = Some(version);
            block.part_number = Some(block.part_number());
            block.part_iv.clone_from(&part_iv);
            key::complete(block);
        }
        latest.key_locations = written;
    }
    (key, unused)
}

/// Wraps unused blocks in a pseudo key, so that they can be reclaimed.
pub(crate) fn pseudo_key(unused: Vec<KeyLocation>, committed: &KeyInfo) -> Option<KeyInfo> {
    if unused.is_empty() {
        return None;
    }
    Some(KeyInfo {
        object_id: Some(key::RECLAIM_BLOCKS),
        key_location_list: vec![location_list(0, unused)],
        ..committed.clone()
    })
}

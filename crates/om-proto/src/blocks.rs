//! The blocks of a key, and those with which an open file ends when its writer is fenced.

use crate::{KeyInfo, KeyLocation, KeyLocationList};

impl KeyInfo {
    /// The blocks of the latest version, which hold the key's data.
    pub fn latest_blocks(&self) -> &[KeyLocation] {
        self.key_location_list.last().map_or(&[], |list| &list.key_locations)
    }

    /// The last block, which is the only one that an hsync can have made longer than the key records.
    pub fn last_block_mut(&mut self) -> Option<&mut KeyLocation> {
        self.key_location_list.last_mut()?.key_locations.last_mut()
    }

    /// Replaces the blocks of the latest version.
    pub fn set_latest_blocks(&mut self, key_locations: Vec<KeyLocation>) {
        let list = self.key_location_list.pop().unwrap_or_default();
        self.key_location_list.push(KeyLocationList { key_locations, ..list });
    }
}

/// Returns the blocks of a file with their final lengths. `finalize` extends a block to that length, or returns `None` if it was never written.
///
/// The writer may have started one more block than its last hsync reported. That block counts only if the previous one is full,
/// because after a failure it repeats data of the previous one. The first block of an append never counts before it is reported,
/// although older Ozone Managers offer it.
pub async fn written<E, F: Future<Output = Result<Option<KeyLocation>, E>>>(
    visible: &KeyInfo,
    open: &KeyInfo,
    finalize: impl Fn(KeyLocation) -> F,
) -> Result<Vec<KeyLocation>, E> {
    let mut known = visible.latest_blocks().to_vec();
    let Some(last) = known.last_mut() else { return Ok(known) };
    let id = last.block_id.container_block_id;
    let mut rest =
        open.latest_blocks().iter().skip_while(|it| it.block_id.container_block_id != id);
    // The open key lists a block with its capacity, or with its final length if that is known.
    let listed = rest.next();
    if listed.is_some_and(|block| block.length == last.length) {
        return Ok(known);
    }
    if let Some(finalized) = finalize(last.clone()).await? {
        *last = finalized;
    }
    let next = listed.filter(|block| block.length <= last.length).and_then(|_| rest.next());
    // The Ozone Manager returns pipelines only for the last two blocks of the open key.
    if let Some(next) = next.filter(|next| next.pipeline.is_some()) {
        known.extend(finalize(KeyLocation { length: 0, ..next.clone() }).await?);
    }
    Ok(known)
}

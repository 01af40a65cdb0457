//! The inventory of a replica on the wire, for `ozone admin fsck`: see [`hdds_client::inventory`].

use container_store::{Container, ContainerStore, InventoryBlock, StoreError};
use hdds_client::inventory::{AGE_MS, ARCHIVE, DATA_FILE_SHORT, PENDING_DELETION, UNLISTED};
use hdds_proto::datanode::{BlockData, KeyValue, ListBlockRequestProto};

/// Returns one page of a replica's inventory, encoded as `BlockData` with flags.
pub(super) fn page(
    store: &ContainerStore,
    container: &Container,
    list: &ListBlockRequestProto,
) -> Result<Vec<BlockData>, StoreError> {
    let blocks = store.inventory(container, list.start_local_id, list.count as usize)?;
    Ok(blocks.iter().map(block_data).collect())
}

fn block_data(block: &InventoryBlock) -> BlockData {
    let flags = [
        (block.is_pending_deletion, PENDING_DELETION),
        (block.stored < block.committed, DATA_FILE_SHORT),
        (block.is_unlisted, UNLISTED),
        (block.is_archive, ARCHIVE),
    ];
    let age = block.age.map(|age| age.as_millis().to_string());
    let age = age.map(|age| KeyValue { key: AGE_MS.to_owned(), value: Some(age) });
    BlockData {
        block_id: block.id,
        flags: Some(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum()),
        metadata: age.into_iter().collect(),
        chunks: Vec::new(),
        size: Some(block.stored.cast_signed()),
    }
}

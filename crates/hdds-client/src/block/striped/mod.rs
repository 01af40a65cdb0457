//! Erasure-coded block groups: one block id, and on each datanode of the pipeline one unit of it (see `erasure_code`).
//!
//! * Clients write to every datanode themselves. Data count as written once all datanodes have committed them.
//! * A replica may hold stripes beyond the length that was committed to the OM; readers go by that length alone.

mod checksums;
mod group;
mod lag;
mod reader;
mod writer;

use std::fmt::Display;

use bulk_buffers::{Buffer, Buffers};
use hdds_proto::datanode::BlockData;
use hdds_types::BlockId;

use crate::BlockError;
use crate::command::GROUP_LENGTH;
pub use group::BlockGroup;
pub use reader::StripeReader;
pub(super) use writer::STRIPES_IN_FLIGHT_MAX;
pub use writer::StripeWriter;

/// The data bytes of the whole group, as far as this replica has committed them.
pub fn group_length(block: &BlockData) -> Option<u64> {
    block.metadata.iter().find(|pair| pair.key == GROUP_LENGTH)?.value.as_ref()?.parse().ok()
}

/// A failure of the group as a whole, and not of one datanode.
fn failure(block: BlockId, cause: impl Display) -> BlockError {
    BlockError::Pipeline { pipeline: format!("of block group {block}"), message: cause.to_string() }
}

fn buffer(block: BlockId, bytes: usize) -> Result<Buffer, BlockError> {
    Buffers::shared()
        .take(bytes)
        .map_err(|error| failure(block, format!("failed to allocate memory: {error}")))
}

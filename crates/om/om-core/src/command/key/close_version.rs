//! Closes a version that was deleted or overwritten while it was open, at the length that the leader has got from the datanodes.

use om_proto::{CommitKeyRequest, open_file};

use crate::command::Transaction;
use crate::error::Failure;
use crate::namespace::layout::Bucket;
use crate::rows::key::{self, block_of};
use crate::rows::tables;
use crate::rules::lease::OpenKey;
use crate::rules::versions;

/// Applies a commit if it closes such a version, and returns whether it did.
pub(super) fn apply(
    commit: &CommitKeyRequest,
    bucket: &Bucket,
    tx: &mut Transaction<'_, '_>,
) -> Result<bool, Failure> {
    let args = &commit.key_args;
    // Only the leader's commits have a generation.
    if args.expected_data_generation.is_none() || bucket.layout.is_tree() {
        return Ok(false);
    }
    let open_row = tables::with_id(&bucket.flat_row(&args.key_name), commit.client_id);
    let open = tx.ns.get(&tables::OPEN_KEY, &open_row)?.filter(open_file::is_displaced);
    let Some(mut open) = open else { return Ok(false) };
    let displaced =
        OpenKey { is_tree: false, row: &String::from_utf8_lossy(&open_row), info: &open };
    let Some(mut version) = displaced.unclosed(tx.ns)? else { return Ok(false) };
    if !version.latest_blocks().iter().map(block_of).eq(args.key_locations.iter().map(block_of)) {
        return Ok(false);
    }
    key::extend_last_block(&mut version, args.key_locations.last());
    version.metadata.retain(|pair| !open_file::is_mark(&pair.key));
    // The open key expires with the blocks that are left.
    key::remove_shared_blocks(&mut open, &version);
    tx.ns.put(&tables::OPEN_KEY, open_row, &open);
    versions::put_back(tx.ns, bucket, version).map(|()| true)
}

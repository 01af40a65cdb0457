//! Deletes blocks that were reserved for small keys and that no client can commit any more.
//!
//! Only the leader that reserved a block accepts it, in that term and while [`ReservedBlocks`] holds it. A request
//! that took the block before may still be on its way through the log, so an entry of this service goes behind it first.

use std::time::Instant;

use hdds_client::scm::ScmBlockClient;
use hdds_proto::block::KeyBlocks;
use hdds_proto::hdds::BlockId;
use om_core::reserved::{self, Reservation};
use ozone_reconfig::Rounds;
use tokio_util::sync::CancellationToken;

use super::key_deleting::{self, ReclaimReason};
use super::{Context, Stopped};
use crate::abort::releasing;
use crate::reserved_blocks::ReservedBlocks;

/// Blocks in one request to SCM and one entry of the log, at most.
const BLOCKS_PER_REQUEST_MAX: usize = 5_000;

/// Deletes unused reserved blocks periodically on the leader, until `stop` is cancelled.
pub async fn run(
    context: Context,
    scm: ScmBlockClient,
    held: ReservedBlocks,
    stop: CancellationToken,
) {
    let mut rounds = Rounds::every(context.settings.key_deleting_interval);
    while context.next_round(&mut rounds, &stop).await {
        while !stop.is_cancelled() {
            match delete_some(&context, &scm, held.clone()).await {
                Ok(BLOCKS_PER_REQUEST_MAX) => continue,
                Ok(_) => {}
                Err(Stopped::Scm(error)) if error.is_safe_mode() => {}
                Err(error) => tracing::warn!(%error, "failed to delete unused reserved blocks"),
            }
            break;
        }
    }
}

/// Returns how many reservations have ended.
async fn delete_some(
    context: &Context,
    scm: &ScmBlockClient,
    held: ReservedBlocks,
) -> Result<usize, Stopped> {
    let term = context.raft.term();
    held.expire(term, Instant::now());
    let abandoned = context
        .tables
        .plan(move |ns| reserved::abandoned(ns, |id| held.holds(id), BLOCKS_PER_REQUEST_MAX))
        .await?;
    if abandoned.is_empty() {
        return Ok(0);
    }
    // All entries that were proposed before this one are applied when it returns.
    context.raft.must_write(releasing(Vec::new())).await?;
    if context.raft.term() != term {
        // Another leader may have reserved what was found.
        return Ok(0);
    }
    let local_ids: Vec<i64> = abandoned.iter().map(|found| found.block.local_id).collect();
    let unused = context.tables.plan(move |ns| {
        let unused = |found| reserved::is_unused(ns, &found).map(|is| is.then_some(found));
        abandoned.into_iter().filter_map(|found| unused(found).transpose()).collect()
    });
    let unused: Vec<Reservation> = unused.await?;
    if !unused.is_empty() {
        let blocks = vec![key_blocks(&unused)];
        let rejected =
            key_deleting::delete_blocks(context, scm, blocks, ReclaimReason::Unused).await?;
        rejected.error.map_or(Ok(()), Err)?;
        tracing::info!(blocks = unused.len(), "sent unused reserved blocks to SCM for deletion");
    }
    let count = local_ids.len();
    context.raft.must_write(releasing(local_ids)).await?;
    Ok(count)
}

/// Builds the deletion request for unused blocks. Sizes are zero: most are empty, and no bucket was
/// charged.
fn key_blocks(unused: &[Reservation]) -> KeyBlocks {
    let id = |found: &Reservation| BlockId {
        container_block_id: found.block,
        block_commit_sequence_id: Some(0),
    };
    KeyBlocks {
        key: "reserved blocks".to_owned(),
        blocks: unused.iter().map(id).collect(),
        size: vec![0; unused.len()],
        replicated_size: vec![0; unused.len()],
        size_per_replica: vec![0; unused.len()],
    }
}

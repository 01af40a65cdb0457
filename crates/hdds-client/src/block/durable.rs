//! Syncs a replicated block to disk regardless of `hdds.container.chunk.write.sync`, before the
//! block replaces durable data.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hdds_proto::datanode::Result as Code;
use hdds_proto::hdds::ReplicationType;
use tokio::time::{Instant, sleep, timeout};

use super::writer::MEMBER_SILENCE_MAX;
use super::{BlockLocation, Node};
use crate::command::BlockCommands;
use crate::{BlockError, Datanodes};

/// The pause before a follower that has not applied the block's PutBlock is asked again.
const APPLY_PAUSE: Duration = Duration::from_millis(20);

/// Asks all replicas of a written block to sync it; `location` must carry the block's BCSID. As
/// with a write, a majority must succeed, and the rest are awaited briefly. Java datanodes do not
/// sync on request, and an erasure-coded block group is already synced.
///
/// # Errors
/// Too many replicas failed.
pub async fn sync_block(datanodes: &Datanodes, location: &BlockLocation) -> Result<(), BlockError> {
    let unknown = BlockError::Location { block: location.block, message: "no pipeline" };
    let pipeline = location.pipeline.as_ref().ok_or_else(|| unknown.clone())?;
    if pipeline.kind == ReplicationType::Ec {
        return Ok(());
    }
    let mut syncs: FuturesUnordered<_> =
        pipeline.nodes.iter().map(|node| sync_replica(datanodes, location, node)).collect();
    let (mut synced, mut last_error) = (0, unknown);
    while synced <= pipeline.nodes.len() / 2 {
        match syncs.next().await {
            Some(Ok(())) => synced += 1,
            Some(Err(error)) => last_error = error,
            None => return Err(last_error),
        }
    }
    tokio::select! {
        biased;
        _ = timeout(datanodes.settings().watch_all_wait, syncs.count()) => {}
        () = datanodes.until_silent(&pipeline.nodes, MEMBER_SILENCE_MAX) => {}
    }
    Ok(())
}

async fn sync_replica(
    datanodes: &Datanodes,
    location: &BlockLocation,
    node: &Node,
) -> Result<(), BlockError> {
    let (block, token) = (location.block, location.token.clone());
    let commands = BlockCommands { block, replica_index: 0, node: node.uuid.clone(), token };
    let began = Instant::now();
    loop {
        match datanodes.send(node, commands.sync_block()).await {
            Err(BlockError::Refused {
                code: Code::UnknownBcsid | Code::BcsidMismatch | Code::ContainerNotFound,
                ..
            }) if began.elapsed() < datanodes.settings().read_timeout => sleep(APPLY_PAUSE).await,
            outcome => return outcome.map(drop),
        }
    }
}

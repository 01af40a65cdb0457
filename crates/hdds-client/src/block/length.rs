//! The length of a block that is still being written, which only datanodes know.

mod answers;

use std::time::Duration;

use compile_once::compile_once;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hdds_proto::datanode::{BlockData, Result as Code};
use tokio::time::{Instant, timeout};

use self::answers::{Answers, Length, Wait};
use super::source::NO_REPLICA;
use super::{BlockLocation, Node};
use crate::datanode::command::BlockCommands;
use crate::datanode::{PROBE_AFTER, TICK};
use crate::{BlockError, Datanodes};

/// How long [`Replicas::Reachable`] waits for the remaining replicas once a majority has responded, unless they are silent.
const MINORITY_WAIT: Duration = Duration::from_secs(1);

/// How much of a block is committed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub struct BlockLength {
    /// The committed length, in bytes.
    pub bytes: u64,
    /// The BCSID at this length. A replica that lags rejects a read that names it.
    pub bcsid: u64,
}

impl BlockLength {
    pub(crate) fn of(block: &BlockData) -> Self {
        let ends = block.chunks.iter().map(|chunk| chunk.offset.saturating_add(chunk.len));
        let bcsid = block.block_id.block_commit_sequence_id.unwrap_or(0);
        Self { bytes: ends.max().unwrap_or(0), bcsid }
    }

    /// Raises the `length` and BCSID of an entry in a key's block list to this committed length.
    /// The entry never shrinks.
    pub fn extend(self, length: &mut u64, id: &mut hdds_proto::hdds::BlockId) {
        if self.bytes > *length {
            (*length, id.block_commit_sequence_id) = (self.bytes, Some(self.bcsid));
        }
    }
}

/// Which replicas must respond to a query for a block's length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Replicas {
    /// Every replica of the location must respond. Used when the length becomes final.
    All,
    /// One replica that has the block is enough. Used by readers.
    Reachable,
    /// A majority of the replicas must respond, so that one of them has all acknowledged data.
    Majority,
    /// The first replica that has the block decides. Used if the location lists only complete replicas of a closed container.
    Any,
}

/// The length of the longest replica of a block; `None` if all replicas have no such block, or for [`Replicas::Majority`] most.
///
/// # Errors
/// A replica that is needed does not answer.
#[compile_once]
pub async fn longest_replica(
    datanodes: &Datanodes,
    location: &BlockLocation,
    needed: Replicas,
) -> Result<Option<BlockLength>, BlockError> {
    let block = location.block;
    let nodes = location.pipeline.as_ref().map(|pipeline| &pipeline.nodes[..]).unwrap_or_default();
    if nodes.is_empty() {
        return Err(BlockError::Location { block, message: NO_REPLICA });
    }
    let ask = |node| async move { (node, length_at(datanodes, location, node).await) };
    let mut asked: FuturesUnordered<_> = nodes.iter().map(ask).collect();
    let (began, mut awaited) = (Instant::now(), Vec::from_iter(nodes));
    let (mut answers, mut failure, mut deadline) = (Answers::of(nodes.len()), None, None);
    loop {
        match timeout(TICK, asked.next()).await {
            Ok(Some((node, answer))) => {
                awaited.retain(|other| *other != node);
                answers.add(&answer);
                failure = answer.err().or(failure);
            }
            Ok(None) => break,
            Err(_) if began.elapsed() < PROBE_AFTER => {}
            Err(_) => awaited.iter().for_each(|node| datanodes.probe(node)),
        }
        let is_done = match answers.wait(needed) {
            Wait::No => true,
            Wait::Briefly => {
                Instant::now() >= *deadline.get_or_insert_with(|| Instant::now() + MINORITY_WAIT)
                    || awaited.iter().all(|node| datanodes.is_silent(node))
            }
            Wait::WhileAlive => awaited.iter().all(|it| datanodes.is_lost(it, began.elapsed())),
            Wait::ToTheEnd => false,
        };
        if is_done {
            break;
        }
    }
    if let Length::Known(length) = answers.length(needed) {
        return Ok(length);
    }
    let last = failure.unwrap_or(BlockError::Location { block, message: NO_REPLICA });
    Err(match needed {
        Replicas::Reachable | Replicas::Any => {
            BlockError::NoReplica { block, last: Box::new(last) }
        }
        Replicas::All | Replicas::Majority => last,
    })
}

async fn length_at(
    datanodes: &Datanodes,
    location: &BlockLocation,
    node: &Node,
) -> Result<Option<BlockLength>, BlockError> {
    let commands = BlockCommands {
        // With BCSID 0, a lagging replica returns its current length instead of rejecting the
        // request.
        block: hdds_types::BlockId { bcsid: 0, ..location.block },
        replica_index: 0,
        node: node.uuid.clone(),
        token: location.token.clone(),
    };
    match datanodes.send(node, commands.get_block()).await {
        Ok(answer) => match answer.get_block {
            Some(found) => Ok(Some(BlockLength::of(&found.block_data))),
            None => Err(BlockError::Malformed {
                node: datanodes.address(node),
                message: "the GetBlock response has no block".to_owned(),
            }),
        },
        Err(BlockError::Refused { code: Code::NoSuchBlock | Code::ContainerNotFound, .. }) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

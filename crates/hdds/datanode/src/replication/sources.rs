//! Which blocks an erasure-coded container has, by what its replicas say.
//!
//! An acknowledged block was committed on every replica index. One that a replica lacks is therefore one of these:
//!
//! | the block | how that shows |
//! |---|---|
//! | is deleted | a replica has its deletion pending, or recorded in its checksum tree |
//! | is missing on that replica | the others can decode it |
//! | is an orphan, left by a failed write | they cannot, and a *witness* lacks it: a replica that is healthy and has had blocks |
//! | is undecodable for now | they cannot, and no witness lacks it |
//!
//! An empty replica is no witness, since it may stand in for a lost one. So the orphan of a container's first write counts as
//! undecodable until the OM has it deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context, ensure};
use erasure_code::Layout;
use futures_util::future::join_all;
use hdds_client::block::group_length;
use hdds_client::{BlockError, BlockLocation, Pipeline, inventory};
use hdds_proto::datanode::container_data_proto::State;
use hdds_proto::datanode::{
    BlockData, BlockMerkleTree, ContainerChecksumInfo, ContainerCommandRequestProto as Request,
    ContainerMerkleTree, GetContainerChecksumInfoRequestProto, Result as Code, Type,
};
use hdds_proto::hdds::ReplicationType;
use hdds_types::{BlockId, LocalId, PipelineId};
use prost::Message;

use super::reconstruct::{Reconstruction, Replica};

/// Blocks in one ListBlock response.
const PAGE_BLOCKS: u32 = 1_000;

/// A replica that has listed its blocks.
struct Source<'a> {
    replica: &'a Replica,
    is_witness: bool,
    has_had_blocks: bool,
    /// Whether this source is the replica that is being repaired.
    is_own: bool,
    /// Blocks that were written for another replica index, and are sources for that one.
    foreign: BTreeMap<LocalId, u32>,
}

/// The replicas that a reconstruction reads.
pub(super) struct Sources<'a> {
    task: &'a Reconstruction,
    sources: Vec<Source<'a>>,
    listed: BTreeSet<LocalId>,
    /// Blocks that a replica is about to delete.
    doomed: BTreeSet<LocalId>,
    /// Blocks that a replica has deleted.
    deleted: BTreeSet<LocalId>,
    /// The blocks of the replica that is being repaired, each with whether its row and the length of its file are in order.
    pub own: Option<BTreeMap<LocalId, bool>>,
    /// The error of a source that was skipped but may respond on a retry.
    failure: Option<String>,
}

/// The replicas that have one block.
pub(super) struct Holders {
    /// The block's location, with the length that all these replicas have committed.
    pub location: BlockLocation,
    /// The row of the replica that is being repaired, if it has one for its own index.
    pub own: Option<BlockData>,
    /// Whether the replica being repaired holds this block's cells for another replica index.
    pub is_own_foreign: bool,
    indexes: BTreeSet<u32>,
    /// Whether too few replicas have the block to decode it.
    are_too_few: bool,
    /// Whether no source has a row with data for the block.
    is_gone: bool,
    /// Whether another replica that is a witness, and should have cells of the block, has no row
    /// for it. The next field is the equivalent for the replica being repaired.
    is_denied_by_peer: bool,
    is_denied_by_own: bool,
    /// Whether a replica that should have cells of the block has never had any block.
    is_missed_by_empty: bool,
}

impl Holders {
    /// Whether the block is an orphan that the replicas of these indexes can omit. They still take
    /// it if a duplicate of their index has it, so that the duplicate can be deleted.
    pub fn is_orphan_for(&self, indexes: &[u32]) -> bool {
        self.is_gone
            || self.are_too_few
                && (self.is_denied_by_peer || self.is_denied_by_own)
                && !indexes.iter().any(|index| self.indexes.contains(index))
    }
}

impl<'a> Sources<'a> {
    /// Lists all sources, and the replica `own` that is being repaired, which is a witness if it is CLOSED. One that fails is left out.
    pub async fn list(task: &'a Reconstruction, own: Option<(&'a Replica, bool)>) -> Self {
        let (sources, listed, doomed, deleted) = Default::default();
        let mut this = Self { task, sources, listed, doomed, deleted, own: None, failure: None };
        let healthy = task.sources.iter().map(|it| (it, true, false));
        let others = task.other_sources.iter().map(|it| (it, false, false));
        let own = own.map(|(it, is_closed)| (it, is_closed, true));
        for (replica, is_healthy, is_own) in own.into_iter().chain(healthy).chain(others) {
            if let Err(error) = this.add(replica, is_healthy, is_own).await {
                this.note_failure(replica, &error);
            }
        }
        this
    }

    async fn add(
        &mut self,
        replica: &'a Replica,
        is_healthy: bool,
        is_own: bool,
    ) -> anyhow::Result<()> {
        let (task, node) = (self.task, &replica.node);
        let (mut start, mut foreign, mut own) = (None, BTreeMap::new(), BTreeMap::new());
        loop {
            let (container, token) = (task.container.0.cast_signed(), task.token());
            let request =
                inventory::page(container, &node.uuid, token.as_deref(), start, PAGE_BLOCKS);
            let page = task.datanodes.send(node, request).await?.list_block;
            let mut page = page.context("the ListBlock response has no list")?.block_data;
            page.retain(|block| block.flags() & inventory::UNLISTED == 0);
            // A page begins with the last block of the one before. Java Ozone returns nothing if that is gone.
            ensure!(start.is_none() || !page.is_empty(), "blocks were deleted during the listing");
            for block in &page {
                let local = LocalId(block.block_id.local_id.cast_unsigned());
                let is_doomed = block.flags() & inventory::PENDING_DELETION != 0;
                if is_doomed { &mut self.doomed } else { &mut self.listed }.insert(local);
                let index = block.block_id.replica_index().cast_unsigned();
                let is_foreign = index != 0 && index != replica.index;
                foreign.extend(is_foreign.then_some((local, index)));
                let is_whole = !is_foreign && block.flags() & inventory::DATA_FILE_SHORT == 0;
                own.extend(is_own.then_some((local, is_whole)));
            }
            let last = page.last().map(|block| block.block_id.local_id);
            if std::mem::replace(&mut start, last) == last {
                break;
            }
        }
        let deleted = self.deleted_on(replica).await.unwrap_or_default();
        let has_had_blocks = start.is_some() || !deleted.is_empty();
        self.deleted.extend(deleted);
        // SCM's view may be outdated. Asked after the listing, since a repair marks an empty replica before it writes to it.
        let is_witness = is_healthy
            && has_had_blocks
            && foreign.is_empty()
            && !matches!(task.state_of(replica).await?, Some(State::Unhealthy | State::Recovering));
        self.sources.push(Source { replica, is_witness, has_had_blocks, is_own, foreign });
        if is_own {
            self.own = Some(own);
        }
        Ok(())
    }

    /// Returns the blocks that a replica's checksum tree marks as deleted; `None` if it has no
    /// tree. A deleted block may then be rebuilt, which only costs space.
    async fn deleted_on(&self, replica: &Replica) -> Option<Vec<LocalId>> {
        let container_id = Some(self.task.container.0.cast_signed());
        let part = GetContainerChecksumInfoRequestProto { container_id };
        let envelope = self.task.envelope(Type::GetContainerChecksumInfo, replica);
        let request = Request { get_container_checksum_info: Some(Box::new(part)), ..envelope };
        let response = self.task.datanodes.send(&replica.node, request).await.ok()?;
        let file = response.get_container_checksum_info?.container_checksum_info?;
        let tree = ContainerChecksumInfo::decode(file).ok()?.container_merkle_tree?;
        let deleted = tree.block_merkle_tree.iter().filter(|block| block.deleted());
        Some(deleted.map(|block| LocalId(block.block_id().cast_unsigned())).collect())
    }

    fn note_failure(&mut self, replica: &Replica, error: &anyhow::Error) {
        let (container, index) = (self.task.container, replica.index);
        tracing::warn!(%container, index, "failed to read a source replica: {error:#}");
        let is_lasting = matches!(
            error.downcast_ref(),
            Some(BlockError::Refused {
                code: Code::ContainerNotFound
                    | Code::ContainerUnhealthy
                    | Code::ContainerMetadataError,
                ..
            })
        );
        if !is_lasting {
            self.failure = Some(format!("failed to read replica index {index}: {error:#}"));
        }
    }

    /// Fails if a source was left out that may respond next time.
    pub fn check_reachable(&self) -> anyhow::Result<()> {
        self.failure.clone().map_or(Ok(()), |failure| Err(anyhow::Error::msg(failure)))
    }

    /// The number of replica indexes among the sources, without the replica that is being repaired.
    pub fn indexes(&self) -> usize {
        let peers = self.sources.iter().filter(|source| !source.is_own);
        peers.map(|source| source.replica.index).collect::<BTreeSet<_>>().len()
    }

    /// Whether another replica vouches for the list of blocks.
    pub fn has_witness(&self) -> bool {
        self.sources.iter().any(|source| source.is_witness && !source.is_own)
    }

    /// The blocks that any source has and none has deleted.
    pub fn blocks(&self) -> Vec<BlockId> {
        let is_kept =
            |local: &&LocalId| !self.doomed.contains(local) && !self.deleted.contains(local);
        self.listed.iter().filter(is_kept).map(|local| self.task.block(*local)).collect()
    }

    /// The blocks that the replica which is being repaired still has although others have deleted them, as a checksum tree.
    pub fn missed_deletions(&self) -> ContainerMerkleTree {
        let own = self.own.iter().flat_map(BTreeMap::keys);
        let missed = own.filter(|it| self.deleted.contains(it) && !self.doomed.contains(it));
        let deleted = |local: &LocalId| BlockMerkleTree {
            block_id: Some(local.0.cast_signed()),
            deleted: Some(true),
            ..Default::default()
        };
        ContainerMerkleTree {
            block_merkle_tree: missed.map(deleted).collect(),
            ..Default::default()
        }
    }

    /// Asks every source for its row of a block. One that does not respond is not asked again.
    pub async fn locate(&mut self, block: BlockId) -> Holders {
        let task = self.task;
        let index_on =
            |it: &Source<'_>| it.foreign.get(&block.local).copied().unwrap_or(it.replica.index);
        let ask = |source: &Source<'a>| {
            let mut commands = task.commands(block, source.replica);
            commands.replica_index = index_on(source).cast_signed();
            task.datanodes.send(&source.replica.node, commands.get_block())
        };
        let responses = join_all(self.sources.iter().map(ask)).await;
        let (mut rows, mut lacking, mut failed) = (Vec::new(), Vec::new(), Vec::new());
        for (source, response) in self.sources.iter().zip(responses) {
            match response {
                Ok(found) => rows.extend(found.get_block.map(|it| (source, it.block_data))),
                Err(BlockError::Refused { code: Code::NoSuchBlock, .. }) => lacking.push(source),
                Err(error) => failed.push((source.replica, error)),
            }
        }
        let lengths = rows.iter().filter_map(|(_, row)| group_length(row));
        let length = lengths.filter(|length| *length > 0).min().unwrap_or(0);
        let layout = Layout::new(task.ec).ok();
        let bytes_of = |index: u32| {
            let layout = layout.filter(|it| (1..=it.units()).contains(&(index as usize)))?;
            Some(layout.unit_length(length, index as usize - 1))
        };
        let has_cells = |index: u32| bytes_of(index) > Some(0);
        // Cells of another size mean that SCM has the wrong replication config; decoding them would yield wrong bytes.
        rows.retain(|(source, row)| {
            let cell = u64::from(task.ec.chunk_bytes);
            let chunks = || row.chunks.iter().filter(|chunk| chunk.len > 0);
            chunks().zip(0..).all(|(it, stripe)| it.offset == stripe * cell && it.len <= cell)
                && bytes_of(index_on(source))
                    .is_some_and(|bytes| chunks().map(|it| it.len).sum::<u64>() >= bytes)
        });
        let indexes: BTreeSet<u32> = rows.iter().map(|(source, _)| index_on(source)).collect();
        let needed = (1..=task.ec.data).filter(|index| has_cells(*index)).count();
        let is_denied = |is_own| {
            let mut witnesses = lacking.iter().filter(|it| it.is_witness && it.is_own == is_own);
            witnesses.any(|it| has_cells(it.replica.index))
        };
        let pipeline = Pipeline {
            id: PipelineId(uuid::Uuid::nil()),
            kind: ReplicationType::Ec,
            nodes: rows.iter().map(|(source, _)| source.replica.node.clone()).collect(),
            order: Vec::new(),
            leader: None,
            replica_indexes: rows.iter().map(|(source, _)| index_on(source)).collect(),
        };
        let (token, pipeline) = (task.block_token(block), (length > 0).then(|| Arc::new(pipeline)));
        let own = rows.into_iter().find(|(source, _)| source.is_own);
        let is_own_foreign = own.as_ref().is_some_and(|(it, _)| index_on(it) != it.replica.index);
        let holders = Holders {
            location: BlockLocation { block, offset: 0, length, token, pipeline },
            own: own.filter(|_| !is_own_foreign).map(|(_, row)| row),
            is_own_foreign,
            are_too_few: indexes.iter().filter(|index| has_cells(**index)).count() < needed,
            indexes,
            is_gone: length == 0 && failed.is_empty() && self.failure.is_none(),
            is_denied_by_peer: is_denied(false),
            is_denied_by_own: is_denied(true),
            is_missed_by_empty: lacking
                .iter()
                .any(|it| !it.has_had_blocks && has_cells(it.replica.index)),
        };
        for (replica, error) in failed {
            if matches!(error, BlockError::Unreachable { .. }) {
                self.sources.retain(|source| !std::ptr::eq(source.replica, replica));
            }
            self.note_failure(replica, &error.into());
        }
        holders
    }

    /// Whether a block that failed to decode may be needed by a key. It is located again, since it
    /// may have been deleted or a source may be gone.
    pub async fn is_loss(&mut self, block: BlockId, cause: &BlockError) -> bool {
        let holders = self.locate(block).await;
        let is_orphan = holders.is_gone || holders.is_denied_by_peer;
        if is_orphan {
            tracing::info!(%block, %cause, "skipped an orphan block");
        } else if holders.are_too_few && holders.is_missed_by_empty {
            tracing::warn!(%block, %cause, "failed to decode a block; the replicas that lack it are empty, as after a failed first write");
        } else {
            tracing::error!(%block, %cause, "failed to decode a block");
        }
        !is_orphan
    }
}

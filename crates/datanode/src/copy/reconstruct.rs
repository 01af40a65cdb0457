//! Reconstruction of lost replicas of an erasure-coded container (`ECReconstructionCoordinator`).
//!
//! ```text
//!  list the blocks of all sources ─► create RECOVERING replicas ─► each block, stripe by stripe: decode, verify, write ─► close
//!                                                                   └─ any failure: delete the replicas that were created here
//! ```
//! A replica is reported only once it is closed, so SCM never counts on a partial one. Two stripes are in memory at a time.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use hdds_client::block::group_length;
use hdds_client::command::BlockCommands;
use hdds_client::{
    BlockError, BlockGroup, BlockLocation, CommandStream, Datanodes, Node as Address, Pipeline,
    inventory,
};
use hdds_proto::convert;
use hdds_proto::datanode::container_data_proto::State;
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, ContainerType, CreateContainerRequestProto,
    DeleteContainerRequestProto, Result as Code, Type,
};
use hdds_proto::hdds::{ReconstructEcContainersCommandProto, ReplicationType};
use hdds_types::{BlockId, ContainerId, Ec, LocalId, PipelineId, ReplicationConfig};
use ozone_daemon::pace::Pace;

use crate::node::Node;
use crate::security::Security;

/// Blocks in one ListBlock response.
const PAGE_BLOCKS: u32 = 1_000;

/// A datanode, and the replica index that it has or gets.
struct Replica {
    node: Address,
    index: u32,
}

/// One command of SCM.
pub(super) struct Reconstruction<'a> {
    container: ContainerId,
    ec: Ec,
    sources: Vec<Replica>,
    targets: Vec<Replica>,
    datanodes: Datanodes,
    security: Option<&'a Security>,
    pace: &'a Pace,
}

impl<'a> Reconstruction<'a> {
    pub fn new(
        node: &'a Node,
        command: &ReconstructEcContainersCommandProto,
        pace: &'a Pace,
    ) -> anyhow::Result<Self> {
        let config = Some(&command.ec_replication_config);
        let Some(ReplicationConfig::Ec(ec)) =
            convert::replication(ReplicationType::Ec.into(), None, config)
        else {
            anyhow::bail!("the command has an invalid replication config");
        };
        let replica = |wire, index| Some(Replica { node: Address::from_wire(wire)?, index });
        let sources = command.sources.iter();
        let sources =
            sources.map(|it| replica(&it.datanode_details, it.replica_index.cast_unsigned()));
        let sources: Vec<_> = sources.collect::<Option<_>>().context("a source has no id")?;
        let targets = command.targets.iter().zip(&command.missing_container_indexes[..]);
        let targets = targets.map(|(wire, index)| replica(wire, u32::from(*index)));
        let targets: Vec<_> = targets.collect::<Option<_>>().context("a target has no id")?;
        let indexes: BTreeSet<u32> = sources.iter().chain(&targets).map(|it| it.index).collect();
        ensure!(
            indexes.len() == sources.len() + targets.len()
                && indexes.iter().all(|index| (1..=ec.data + ec.parity).contains(index))
                && sources.len() >= ec.data as usize,
            "the command needs {} sources, and a replica index of its own for each source and target",
            ec.data
        );
        Ok(Self {
            container: ContainerId(command.container_id.cast_unsigned()),
            ec,
            sources,
            targets,
            datanodes: Datanodes::dialled_by(node.settings.peers.clone(), node.dialer()?),
            security: node.security.as_deref(),
            pace,
        })
    }

    /// Counts the bytes that it writes in `written`.
    pub async fn run(&self, written: &mut u64) -> anyhow::Result<()> {
        let mut created = Vec::new();
        let result = self.fill_targets(&mut created, written).await;
        for target in created {
            if let Err(error) = self.discard(target).await {
                tracing::warn!(container = %self.container, %error, "failed to delete a partly reconstructed replica");
            }
        }
        result
    }

    /// Leaves in `unfinished` the replicas that it created and has not closed.
    async fn fill_targets<'t>(
        &'t self,
        unfinished: &mut Vec<&'t Replica>,
        written: &mut u64,
    ) -> anyhow::Result<()> {
        let blocks = self.list_blocks().await?;
        for target in &self.targets {
            let create = CreateContainerRequestProto {
                container_type: Some(ContainerType::KeyValueContainer.into()),
                replica_index: Some(target.index.cast_signed()),
                state: Some(State::Recovering.into()),
                ..Default::default()
            };
            let envelope = self.envelope(Type::CreateContainer, target);
            let request = Request { create_container: Some(Box::new(create)), ..envelope };
            self.datanodes.send(&target.node, request).await?;
            unfinished.push(target);
        }
        for local in blocks {
            let block = BlockId { container: self.container, local, bcsid: 0 };
            self.reconstruct_block(block, written)
                .await
                .with_context(|| format!("block {block}"))?;
        }
        while let Some(target) = unfinished.last() {
            let envelope = self.envelope(Type::CloseContainer, target);
            let request = Request { close_container: Some(Box::default()), ..envelope };
            self.datanodes.send(&target.node, request).await?;
            unfinished.pop();
        }
        Ok(())
    }

    /// Deletes a replica unless it is closed: only the response to the close may have been lost.
    async fn discard(&self, target: &Replica) -> Result<(), BlockError> {
        let envelope = self.envelope(Type::ReadContainer, target);
        let read = Request { read_container: Some(Box::default()), ..envelope };
        let found = self.datanodes.send(&target.node, read).await?.read_container;
        let state = found.and_then(|it| it.container_data).map(|it| it.state());
        if matches!(state, Some(State::Recovering | State::Unhealthy)) {
            let delete = DeleteContainerRequestProto { force_delete: Some(true) };
            let envelope = self.envelope(Type::DeleteContainer, target);
            let request = Request { delete_container: Some(Box::new(delete)), ..envelope };
            self.datanodes.send(&target.node, request).await?;
        }
        Ok(())
    }

    fn token(&self) -> Option<String> {
        self.security.and_then(|security| security.own_container_token(self.container))
    }

    fn envelope(&self, kind: Type, to: &Replica) -> Request {
        let container = self.container.0.cast_signed();
        inventory::command(kind, container, &to.node.uuid, self.token().as_deref())
    }

    fn commands(&self, block: BlockId, to: &Replica) -> BlockCommands {
        let token = self.security.and_then(|security| security.own_token(block));
        let (replica_index, node) = (to.index.cast_signed(), to.node.uuid.clone());
        BlockCommands { block, replica_index, node, token }
    }

    /// The blocks that any source has, except those that one is about to delete.
    async fn list_blocks(&self) -> anyhow::Result<Vec<LocalId>> {
        let (mut blocks, mut deleted) = (BTreeSet::new(), BTreeSet::new());
        let container = self.container.0.cast_signed();
        for Replica { node, .. } in &self.sources {
            let mut start = None;
            loop {
                let token = self.token();
                let request =
                    inventory::page(container, &node.uuid, token.as_deref(), start, PAGE_BLOCKS);
                let page = self.datanodes.send(node, request).await?.list_block;
                let mut page = page.context("the ListBlock response has no list")?.block_data;
                page.retain(|block| block.flags() & inventory::UNLISTED == 0);
                // A page begins with the last block of the one before. Java Ozone returns nothing if that is gone.
                ensure!(
                    start.is_none() || !page.is_empty(),
                    "blocks were deleted during the listing"
                );
                for block in &page {
                    let is_deleted = block.flags() & inventory::PENDING_DELETION != 0;
                    let set = if is_deleted { &mut deleted } else { &mut blocks };
                    set.insert(LocalId(block.block_id.local_id.cast_unsigned()));
                }
                let last = page.last().map(|block| block.block_id.local_id);
                if std::mem::replace(&mut start, last) == last {
                    break;
                }
            }
        }
        Ok(blocks.difference(&deleted).copied().collect())
    }

    /// The sources that have a block, with the length that all of them have committed. An acknowledged block is on every replica, so
    /// one that too few have to decode it was abandoned by its writer, or is being deleted: `None`.
    async fn locate(&self, block: BlockId) -> anyhow::Result<Option<BlockLocation>> {
        let length_at = async |source: &Replica| match self
            .datanodes
            .send(&source.node, self.commands(block, source).get_block())
            .await
        {
            Ok(found) => Ok(found.get_block.and_then(|it| group_length(&it.block_data))),
            Err(BlockError::Refused { code: Code::NoSuchBlock, .. }) => Ok(None),
            Err(error) => Err(error),
        };
        let lengths = try_join_all(self.sources.iter().map(length_at)).await?;
        let holders = || self.sources.iter().zip(&lengths).filter(|(_, it)| it.is_some());
        let Some(length) = lengths.iter().flatten().copied().min() else { return Ok(None) };
        let data_units = length.div_ceil(self.ec.chunk_bytes.into()).min(self.ec.data.into());
        let has_cells = |index: u32| u64::from(index) <= data_units || index > self.ec.data;
        if (holders().filter(|(it, _)| has_cells(it.index)).count() as u64) < data_units {
            return Ok(None);
        }
        let pipeline = Pipeline {
            id: PipelineId(uuid::Uuid::nil()),
            kind: ReplicationType::Ec,
            nodes: holders().map(|(it, _)| it.node.clone()).collect(),
            order: Vec::new(),
            leader: None,
            replica_indexes: holders().map(|(it, _)| it.index).collect(),
        };
        let token = self.security.and_then(|security| security.own_token(block));
        Ok(Some(BlockLocation {
            block,
            offset: 0,
            length,
            token,
            pipeline: Some(Arc::new(pipeline)),
        }))
    }

    async fn reconstruct_block(&self, block: BlockId, written: &mut u64) -> anyhow::Result<()> {
        let Some(location) = self.locate(block).await? else {
            tracing::info!(%block, "skipped an orphan block: too few replicas have committed it");
            return Ok(());
        };
        let group = BlockGroup::new(&self.datanodes, &location, self.ec)?;
        let indexes: Vec<u32> = self.targets.iter().map(|target| target.index).collect();
        let open = |target: &Replica| {
            Ok((self.commands(block, target), self.datanodes.stream(&target.node)?, Vec::new()))
        };
        let mut outputs: Vec<(BlockCommands, CommandStream, Vec<_>)> =
            self.targets.iter().map(open).collect::<Result<_, BlockError>>()?;
        // The cells of one stripe are written while the next is decoded.
        let mut in_flight = Vec::<usize>::new();
        for stripe in 0..group.stripes() {
            let cells = group.reconstruct(stripe, &indexes).await?;
            for at in in_flight.drain(..) {
                outputs[at].1.response().await?;
            }
            for (at, cell) in cells.into_iter().enumerate() {
                let Some((chunk, data)) = cell else { continue };
                self.pace.take(data.len()).await;
                *written += chunk.len;
                let (commands, stream, chunks) = &mut outputs[at];
                stream.send(commands.write_cell(chunk.clone(), data));
                chunks.push(chunk);
                in_flight.push(at);
            }
        }
        for (at, (commands, stream, chunks)) in outputs.iter_mut().enumerate() {
            stream.send(commands.put_group_block(std::mem::take(chunks), location.length, true));
            in_flight.push(at);
        }
        for at in in_flight {
            outputs[at].1.response().await?;
        }
        Ok(())
    }
}

//! Reconstruction of lost replicas of an erasure-coded container (`ECReconstructionCoordinator`).
//!
//! ```text
//!  list the blocks of all sources ─► create RECOVERING replicas ─► each block, stripe by stripe: decode, verify, write ─► close
//!                                     blocks that cannot be decoded: the replica on this datanode stays, as UNHEALTHY ◄─┤
//!                                                         any other failure: delete the replicas that were created here ◄─┘
//! ```
//! A replica is reported only once it is finished, so SCM never counts on a partial one. Two stripes are in memory at a time.
//! `sources` decides which blocks there are, and `repair` rebuilds the cells of a replica that exists.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context, ensure};
use container_store::{Container, ContainerStore, StoreError, planted};
use hdds_client::command::BlockCommands;
use hdds_client::{BlockError, BlockGroup, CommandStream, Datanodes, Node as Address, inventory};
use hdds_proto::convert;
use hdds_proto::datanode::container_data_proto::State;
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, ContainerType, CreateContainerRequestProto,
    DeleteContainerRequestProto, Type,
};
use hdds_proto::hdds::{
    DatanodeDetailsAndReplicaIndexProto, DatanodeDetailsProto, ReconstructEcContainersCommandProto,
    ReplicationType,
};
use hdds_types::{BlockId, ContainerId, Ec, LocalId, ReplicationConfig};
use ozone_daemon::pace::Pace;

use super::sources::Sources;
use crate::security::Security;

/// A datanode, and the replica index that it has or gets.
pub(super) struct Replica {
    pub node: Address,
    pub index: u32,
}

/// The execution of one EC reconstruction command. It reaches other datanodes only through its
/// [`Datanodes`].
pub struct Reconstruction {
    pub(super) container: ContainerId,
    pub(super) ec: Ec,
    /// One source for each replica index that SCM considers healthy.
    pub(super) sources: Vec<Replica>,
    /// Corrupt, incomplete and duplicate replicas.
    pub(super) other_sources: Vec<Replica>,
    targets: Vec<Replica>,
    is_in_place: bool,
    pub(super) verifies_data: bool,
    pub(super) store: Arc<ContainerStore>,
    pub(super) datanodes: Datanodes,
    pub(super) security: Option<Arc<Security>>,
    pub(super) pace: Arc<Pace>,
}

impl Reconstruction {
    /// Prepares a reconstruction from SCM's command, without tokens or a bandwidth limit.
    ///
    /// # Errors
    /// The command is invalid, or `datanodes` would not verify checksums.
    pub fn new(
        command: &ReconstructEcContainersCommandProto,
        store: Arc<ContainerStore>,
        datanodes: Datanodes,
    ) -> anyhow::Result<Self> {
        ensure!(datanodes.settings().verify_checksum, "a reconstruction must verify checksums");
        let config = Some(&command.ec_replication_config);
        let Some(ReplicationConfig::Ec(ec)) =
            convert::replication(ReplicationType::Ec.into(), None, config)
        else {
            anyhow::bail!("the command has an invalid replication config");
        };
        let replica = |wire: &DatanodeDetailsProto, index: u32| {
            let is_valid = (1..=ec.data + ec.parity).contains(&index);
            ensure!(is_valid, "{ec} has no replica index {index}");
            Ok(Replica { node: Address::from_wire(wire).context("a datanode has no id")?, index })
        };
        let read = |list: &[DatanodeDetailsAndReplicaIndexProto]| -> anyhow::Result<Vec<_>> {
            let read = |datanode: &DatanodeDetailsAndReplicaIndexProto| {
                replica(&datanode.datanode_details, datanode.replica_index.cast_unsigned())
            };
            list.iter().map(read).collect()
        };
        let targets = command.targets.iter().zip(&command.missing_container_indexes[..]);
        let targets = targets.map(|(wire, index)| replica(wire, u32::from(*index)));
        let targets: Vec<_> = targets.collect::<anyhow::Result<_>>()?;
        let indexes: BTreeSet<u32> = targets.iter().map(|it| it.index).collect();
        ensure!(indexes.len() == targets.len(), "two targets have the same replica index");
        Ok(Self {
            container: ContainerId(command.container_id.cast_unsigned()),
            ec,
            sources: read(&command.sources)?,
            other_sources: read(&command.other_sources)?,
            targets,
            is_in_place: command.in_place(),
            verifies_data: command.verify_data(),
            store,
            datanodes,
            security: None,
            pace: Arc::new(Pace::new(0)),
        })
    }

    /// Runs the reconstruction or in-place repair, and adds the bytes written to `written`.
    ///
    /// # Errors
    /// A target did not receive all blocks that can be decoded.
    pub async fn run(&self, written: &mut u64) -> anyhow::Result<()> {
        if self.is_in_place {
            let [target] = &self.targets[..] else { anyhow::bail!("a repair has one target") };
            return self.repair(target, written).await;
        }
        let mut created = Vec::new();
        let result = self.fill_targets(&mut created, written).await;
        for target in created {
            if let Err(error) = self.discard(target).await {
                tracing::warn!(container = %self.container, %error, "failed to delete a partly reconstructed replica");
            }
        }
        result
    }

    /// Creates, fills and closes the target replicas. Those that are created but not finished
    /// remain in `unfinished`.
    async fn fill_targets<'t>(
        &'t self,
        unfinished: &mut Vec<&'t Replica>,
        written: &mut u64,
    ) -> anyhow::Result<()> {
        let mut sources = Sources::list(self, None).await;
        if sources.indexes() < self.ec.data as usize {
            sources.check_reachable()?;
            anyhow::bail!("{} needs {} sources, got {}", self.ec, self.ec.data, sources.indexes());
        }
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
        let mut undecodable = Vec::new();
        for block in sources.blocks() {
            let rebuilt = self.reconstruct_block(&mut sources, block, written).await;
            if !rebuilt.with_context(|| format!("block {block}"))? {
                // A source that did not respond may have the missing cells.
                sources.check_reachable()?;
                ensure!(!planted!(OneBlockFailsReconstruction), "failed to decode block {block}");
                undecodable.push(block.local.0.cast_signed());
            }
        }
        if !sources.has_witness() {
            sources.check_reachable()?;
        }
        if !undecodable.is_empty() {
            return self.keep_own_target(unfinished, undecodable).await;
        }
        while let Some(target) = unfinished.last() {
            let envelope = self.envelope(Type::CloseContainer, target);
            let request = Request { close_container: Some(Box::default()), ..envelope };
            self.datanodes.send(&target.node, request).await?;
            unfinished.pop();
        }
        Ok(())
    }

    /// Keeps this datanode's incomplete target as UNHEALTHY, with its undecodable blocks recorded.
    /// No command can record them on another datanode, so SCM has each other target coordinate its
    /// own reconstruction.
    async fn keep_own_target(
        &self,
        unfinished: &mut Vec<&Replica>,
        undecodable: Vec<i64>,
    ) -> anyhow::Result<()> {
        let count = undecodable.len();
        if let Some(own) = unfinished.iter().position(|it| it.node.uuid == self.store.datanode()) {
            let container = self.store.require(self.container)?;
            self.write(&container, move |store, it| store.finish_rebuild(it, &undecodable, false))
                .await?;
            unfinished.remove(own);
        }
        ensure!(unfinished.is_empty(), "failed to decode {count} blocks");
        Ok(())
    }

    /// Runs a step on the write lane of a replica of this datanode, where its deletion runs too.
    pub(super) async fn write(
        &self,
        container: &Arc<Container>,
        step: impl FnOnce(&ContainerStore, &Arc<Container>) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<(), StoreError> {
        let (store, moved) = (self.store.clone(), container.clone());
        let threads = &container.volume().threads;
        threads.write(self.container.0, move || step(&store, &moved)).wait().await
    }

    pub(super) async fn state_of(&self, replica: &Replica) -> Result<Option<State>, BlockError> {
        let envelope = self.envelope(Type::ReadContainer, replica);
        let read = Request { read_container: Some(Box::default()), ..envelope };
        let found = self.datanodes.send(&replica.node, read).await?.read_container;
        Ok(found.and_then(|it| it.container_data).map(|it| it.state()))
    }

    /// Deletes a target that is still RECOVERING. A finished one is kept, since only the response
    /// to its close may have been lost.
    async fn discard(&self, target: &Replica) -> Result<(), BlockError> {
        // SCM knows of an UNHEALTHY replica, and may have repaired others from it or be repairing it.
        if self.state_of(target).await? == Some(State::Recovering) {
            let delete = DeleteContainerRequestProto { force_delete: Some(true) };
            let envelope = self.envelope(Type::DeleteContainer, target);
            let request = Request { delete_container: Some(Box::new(delete)), ..envelope };
            self.datanodes.send(&target.node, request).await?;
        }
        Ok(())
    }

    pub(super) fn token(&self) -> Option<String> {
        self.security.as_ref().and_then(|security| security.own_container_token(self.container))
    }

    pub(super) fn block_token(&self, block: BlockId) -> Option<String> {
        self.security.as_ref().and_then(|security| security.own_token(block))
    }

    pub(super) fn block(&self, local: LocalId) -> BlockId {
        BlockId { container: self.container, local, bcsid: 0 }
    }

    pub(super) fn envelope(&self, kind: Type, to: &Replica) -> Request {
        let container = self.container.0.cast_signed();
        inventory::command(kind, container, &to.node.uuid, self.token().as_deref())
    }

    pub(super) fn commands(&self, block: BlockId, to: &Replica) -> BlockCommands {
        let (replica_index, node) = (to.index.cast_signed(), to.node.uuid.clone());
        BlockCommands { block, replica_index, node, token: self.block_token(block) }
    }

    /// Reconstructs one block on all targets. Returns `false` if it cannot be decoded but may
    /// belong to a key. An error means that a target failed.
    async fn reconstruct_block(
        &self,
        sources: &mut Sources<'_>,
        block: BlockId,
        written: &mut u64,
    ) -> anyhow::Result<bool> {
        let indexes: Vec<u32> = self.targets.iter().map(|target| target.index).collect();
        let holders = sources.locate(block).await;
        if holders.is_orphan_for(&indexes) {
            tracing::info!(%block, "skipped an orphan block: too few replicas have committed it");
            return Ok(true);
        }
        let cause = match BlockGroup::new(&self.datanodes, &holders.location, self.ec) {
            Ok(group) => {
                let length = holders.location.length;
                match self.write_block(&group, (block, length), &indexes, written).await? {
                    None => return Ok(true),
                    Some(cause) => cause,
                }
            }
            Err(cause) => cause,
        };
        Ok(!sources.is_loss(block, &cause).await)
    }

    /// Decodes a block stripe by stripe and writes it to the targets. If a stripe cannot be
    /// decoded, returns the cause and does not commit the block.
    async fn write_block(
        &self,
        group: &BlockGroup,
        (block, length): (BlockId, u64),
        indexes: &[u32],
        written: &mut u64,
    ) -> Result<Option<BlockError>, BlockError> {
        let open = |target: &Replica| {
            Ok((self.commands(block, target), self.datanodes.stream(&target.node)?, Vec::new()))
        };
        let mut outputs: Vec<(BlockCommands, CommandStream, Vec<_>)> =
            self.targets.iter().map(open).collect::<Result<_, BlockError>>()?;
        // The cells of one stripe are written while the next is decoded.
        let mut in_flight = Vec::<usize>::new();
        for stripe in 0..group.stripes() {
            let cells = group.reconstruct(stripe, indexes).await;
            for at in in_flight.drain(..) {
                outputs[at].1.response().await?;
            }
            let Ok(cells) = cells else { return Ok(cells.err()) };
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
            stream.send(commands.put_group_block(std::mem::take(chunks), length, true));
            in_flight.push(at);
        }
        for at in in_flight {
            outputs[at].1.response().await?;
        }
        Ok(None)
    }
}

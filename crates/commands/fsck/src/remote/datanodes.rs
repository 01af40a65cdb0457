//! Asks datanodes what they hold of a container. SCM only says whom to ask.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use hdds_client::block::token;
use hdds_client::scm::{ScmClient, ScmError};
use hdds_client::{BlockError, Datanodes, Node, inventory};
use hdds_proto::common::TokenProto;
use hdds_proto::container::GetContainerTokenRequestProto;
use hdds_proto::datanode::container_data_proto::State;
use hdds_proto::datanode::{BlockData, Result as Code};
use hdds_proto::hdds::{ContainerInfoProto, LifeCycleState, NodeOperationalState};
use hdds_proto::{convert, hdds};
use hdds_types::ContainerId;
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use super::is_class;
use crate::cluster::{Datanode, Holdings, Inventory, Replica, StoredBlock, Unlisted};

/// A datanode that does not answer a probe within this time counts as unreachable.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Datanodes that are probed, or asked for one container, at once.
const DATANODES_AT_ONCE: usize = 128;
/// Blocks in one page of an inventory.
const PAGE_BLOCKS: u32 = 10_000;

pub(super) struct Replicas<'a> {
    datanodes: Datanodes,
    scm: &'a ScmClient,
    needs_tokens: bool,
    /// All datanodes that SCM knew at the last probe, and whether they are decommissioned.
    known: Mutex<FxHashMap<String, (Node, bool)>>,
    /// By UUID, with the error; since the last probe.
    unreachable: Mutex<FxHashMap<String, String>>,
}

/// A datanode to ask.
struct Holder {
    node: Node,
    /// The EC replica index, if SCM has one.
    index: u32,
    /// Whether SCM expects a replica there.
    is_expected: bool,
}

impl<'a> Replicas<'a> {
    pub fn new(datanodes: &Datanodes, scm: &'a ScmClient, needs_tokens: bool) -> Self {
        let (known, unreachable) = (Mutex::default(), Mutex::default());
        Self { datanodes: datanodes.for_task(), scm, needs_tokens, known, unreachable }
    }

    /// All at once, so that datanodes that hang cost one timeout together.
    pub async fn probe(&self) -> Result<Vec<(Datanode, String)>, ScmError> {
        let nodes = self.scm.query_nodes(None, None).await?;
        let nodes = nodes.iter().filter_map(|node| {
            let decommissioned = NodeOperationalState::Decommissioned.into();
            let is_decommissioned = node.node_operational_states.contains(&decommissioned);
            Some((Node::from_wire(&node.node_id)?, is_decommissioned))
        });
        let nodes: Vec<(Node, bool)> = nodes.collect();
        let probes = stream::iter(&nodes).map(|(node, _)| async move {
            // No container has the id 0; a rejection is an answer, too.
            let request = inventory::read_container(0, &node.uuid, None);
            let answer = self.datanodes.exchange(node, request);
            let error = match tokio::time::timeout(PROBE_TIMEOUT, answer).await {
                Ok(Ok(_)) => return None,
                Ok(Err(BlockError::Unreachable { message, .. })) => message,
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("timed out after {PROBE_TIMEOUT:?}"),
            };
            Some((self.name(node), error))
        });
        let silent: Vec<_> = probes.buffer_unordered(DATANODES_AT_ONCE).collect().await;
        let silent: Vec<_> = silent.into_iter().flatten().collect();
        *self.unreachable.lock() =
            silent.iter().map(|(node, error)| (node.uuid.clone(), error.clone())).collect();
        *self.known.lock() = nodes.into_iter().map(|node| (node.0.uuid.clone(), node)).collect();
        Ok(silent)
    }

    pub async fn holdings(&self, container: i64, everywhere: bool) -> Result<Holdings, ScmError> {
        let id = ContainerId(container.cast_unsigned());
        let (info, mut holders) = match self.locate(id).await {
            Err(error) if is_class(&error, "ContainerNotFoundException") => {
                return Ok(Holdings::default());
            }
            located => located?,
        };
        let ec = info.ec_replication_config.as_ref();
        let replication = convert::replication(info.replication_type, info.replication_factor, ec);
        if replication.is_none() {
            return Err(ScmError::Malformed(format!("unknown replication of container {id}")));
        }
        if everywhere {
            for (node, _) in self.known.lock().values() {
                add(&mut holders, Holder { node: node.clone(), index: 0, is_expected: false });
            }
        }
        let token = self.token(id).await?;
        let asked = stream::iter(holders).map(|one| self.replica(one, container, token.as_deref()));
        let replicas: Vec<_> = asked.buffer_unordered(DATANODES_AT_ONCE).collect().await;
        let mut replicas: Vec<_> = replicas.into_iter().flatten().collect();
        replicas.sort_by(|a, b| a.datanode.address.cmp(&b.datanode.address));
        Ok(Holdings { replication, replicas })
    }

    /// The datanodes that reported a replica, and while the container is written, those of its pipeline.
    async fn locate(&self, id: ContainerId) -> Result<(ContainerInfoProto, Vec<Holder>), ScmError> {
        let info = self.scm.get_container(id).await?;
        let mut holders = Vec::new();
        let mut expect = |details: &hdds::DatanodeDetailsProto, index: u32| {
            if let Some(node) = Node::from_wire(details) {
                add(&mut holders, Holder { node, index, is_expected: true });
            }
        };
        for replica in self.scm.get_container_replicas(id).await? {
            expect(&replica.datanode_details, replica.replica_index().try_into().unwrap_or(0));
        }
        let is_written = matches!(info.state(), LifeCycleState::Open | LifeCycleState::Closing);
        let pipeline = info.pipeline_id.as_ref().and_then(convert::pipeline_id);
        if let Some(pipeline) = pipeline.filter(|_| is_written) {
            let pipeline = match self.scm.get_pipeline(pipeline).await {
                Err(error) if is_class(&error, "PipelineNotFoundException") => Default::default(),
                pipeline => pipeline?,
            };
            for (at, member) in pipeline.members.iter().enumerate() {
                expect(member, pipeline.member_replica_indexes.get(at).copied().unwrap_or(0));
            }
        }
        Ok((info, holders))
    }

    async fn token(&self, id: ContainerId) -> Result<Option<String>, ScmError> {
        if !self.needs_tokens {
            return Ok(None);
        }
        let container_id = hdds::ContainerId { id: id.0 };
        let found =
            self.scm.container_token(GetContainerTokenRequestProto { container_id }).await?;
        let found = found.token;
        Ok(Some(token::encode(&TokenProto {
            identifier: found.identifier,
            password: found.password,
            kind: found.kind,
            service: found.service,
        })))
    }

    /// `None` for a datanode that neither has a replica nor should have one.
    async fn replica(
        &self,
        holder: Holder,
        container: i64,
        token: Option<&str>,
    ) -> Option<Replica> {
        let Holder { node, mut index, is_expected } = holder;
        let known_error = self.unreachable.lock().get(&node.uuid).cloned();
        let inventory = match known_error {
            Some(error) => Err(Unlisted::Unreachable(error)),
            None => self.list(&node, container, token, &mut index).await.map_err(unlisted),
        };
        if let Err(Unlisted::Unreachable(error)) = &inventory {
            self.unreachable.lock().insert(node.uuid.clone(), error.clone());
        }
        let is_decommissioned = self.known.lock().get(&node.uuid).is_some_and(|known| known.1);
        let datanode = self.name(&node);
        let is_relevant = is_expected || inventory.is_ok();
        is_relevant.then_some(Replica { datanode, index, is_decommissioned, inventory })
    }

    /// Sets `index` where the blocks have a replica index.
    async fn list(
        &self,
        node: &Node,
        container: i64,
        token: Option<&str>,
        index: &mut u32,
    ) -> Result<Inventory, BlockError> {
        let (mut found, mut start, mut described) = (Inventory::default(), None, None);
        loop {
            let request = inventory::page(container, &node.uuid, token, start, PAGE_BLOCKS);
            let answer = self.datanodes.send(node, request).await?;
            found.is_plain = answer.read_container.is_none();
            described = answer.read_container.or(described);
            let page = answer.list_block.map(|list| list.block_data).unwrap_or_default();
            // The container of an archive may have been adopted as one of keys, which never refer to its blocks.
            let of_keys =
                page.iter().filter(|it| found.is_plain || it.flags() & inventory::ARCHIVE == 0);
            found.blocks.extend(of_keys.map(|block| stored_block(block, found.is_plain)));
            let stored_index = page.iter().find_map(|block| block.block_id.replica_index);
            if let Some(stored @ 1..) = stored_index {
                *index = stored.cast_unsigned();
            }
            // The start is inclusive, and the order is that of the ids as text.
            let is_listed =
                |block: &&BlockData| found.is_plain || block.flags() & inventory::UNLISTED == 0;
            let last = page.last().filter(is_listed).map(|block| block.block_id.local_id);
            let text = |id: Option<i64>| id.map(|id| id.to_string());
            if text(last) <= text(start) {
                break;
            }
            start = last;
        }
        if described.is_none() {
            let request = inventory::read_container(container, &node.uuid, token);
            described = self.datanodes.send(node, request).await?.read_container;
        }
        let state = described.and_then(|read| read.container_data).map(|data| data.state());
        found.is_unhealthy = !matches!(
            state,
            Some(State::Open | State::Closing | State::QuasiClosed | State::Closed)
        );
        // Of a block that was listed twice, the longer entry is the later one.
        found
            .blocks
            .sort_unstable_by_key(|stored| (stored.local_id, std::cmp::Reverse(stored.length)));
        found.blocks.dedup_by_key(|stored| stored.local_id);
        found.blocks.shrink_to_fit();
        Ok(found)
    }

    fn name(&self, node: &Node) -> Datanode {
        Datanode { uuid: node.uuid.clone(), address: self.datanodes.address(node) }
    }
}

fn add(holders: &mut Vec<Holder>, holder: Holder) {
    if holders.iter().all(|known| known.node.uuid != holder.node.uuid) {
        holders.push(holder);
    }
}

fn stored_block(block: &BlockData, is_plain: bool) -> StoredBlock {
    let id = &block.block_id;
    let stored = StoredBlock {
        local_id: id.local_id,
        bcsid: id.block_commit_sequence_id(),
        ..StoredBlock::default()
    };
    if is_plain {
        let length = block.chunks.iter().fold(0_u64, |sum, chunk| sum.saturating_add(chunk.len));
        return StoredBlock { length, ..stored };
    }
    let age = block.metadata.iter().find(|pair| pair.key == inventory::AGE_MS);
    let age_ms: Option<u64> = age.and_then(|pair| pair.value().parse().ok());
    StoredBlock {
        length: block.size().try_into().unwrap_or(0),
        age_seconds: age_ms.and_then(|age| (age / 1000).try_into().ok()),
        is_file_short: block.flags() & inventory::DATA_FILE_SHORT != 0,
        is_pending_deletion: block.flags() & inventory::PENDING_DELETION != 0,
        ..stored
    }
}

fn unlisted(error: BlockError) -> Unlisted {
    match error {
        BlockError::Refused { code: Code::ContainerNotFound | Code::ContainerMissing, .. } => {
            Unlisted::Absent
        }
        BlockError::Refused { code, message, .. } => {
            Unlisted::Failed(format!("{}: {message}", code.as_str_name()))
        }
        BlockError::Unreachable { message, .. } => Unlisted::Unreachable(message),
        error => Unlisted::Failed(error.to_string()),
    }
}

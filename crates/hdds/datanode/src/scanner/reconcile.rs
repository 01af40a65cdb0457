//! Reconciliation: a replica fetches what it lacks from its peers (`reconcileContainer`).
//!
//! ```text
//!  the peer's BCSID ─► both checksum trees ─► blocks and chunks that differ ─► GetBlock, ReadChunk ─► written here
//!  all peers done ─► the replica is scanned ─► its new tree ─► its BCSID raised to that of the peers it lacks nothing of
//! ```
//! A BCSID promises every block up to it, so it rises last: an interrupted reconciliation leaves it where it was.

use std::sync::Arc;

use anyhow::{Context, bail};
use bytes::Bytes;
use container_store::{BlockDiff, Container, ContainerStore, Missing};
use hdds_client::command::BlockCommands;
use hdds_client::{Datanodes, Node as PeerAddress};
use hdds_proto::datanode::read_chunk_response_proto::ResponseData;
use hdds_proto::datanode::{
    ChunkInfo, ContainerChecksumInfo, ContainerCommandRequestProto as Request,
    ContainerCommandResponseProto as Response, ContainerMerkleTree, DatanodeBlockId,
    GetContainerChecksumInfoRequestProto, Result as Code, Type,
};
use hdds_proto::hdds::ReconcileContainerCommandProto;
use hdds_types::{BlockId, ContainerId, LocalId};
use prost::Message;
use tokio::runtime::Handle;

use super::scan::scan;
use crate::node::{Node, Services};

/// Another datanode with a replica.
pub trait Peer {
    /// Returns the peer's address, for log messages.
    fn name(&self) -> String;

    /// Returns a builder of commands for a block on this peer.
    fn commands(&self, block: BlockId) -> BlockCommands;

    /// The token for commands about a whole container, if the cluster needs one.
    fn container_token(&self, _: ContainerId) -> Option<String> {
        None
    }

    /// Sends a command and blocks until the response.
    ///
    /// # Errors
    /// No response came.
    fn exchange(&self, request: Request) -> anyhow::Result<Response>;
}

/// A peer over the network.
struct Remote<'a> {
    node: &'a Node,
    datanodes: &'a Datanodes,
    address: PeerAddress,
}

impl Peer for Remote<'_> {
    fn name(&self) -> String {
        self.datanodes.address(&self.address)
    }

    fn commands(&self, block: BlockId) -> BlockCommands {
        let token = self.node.security.as_ref().and_then(|security| security.own_token(block));
        BlockCommands { block, replica_index: 0, node: self.address.uuid.clone(), token }
    }

    fn container_token(&self, container: ContainerId) -> Option<String> {
        self.node.security.as_ref()?.own_container_token(container)
    }

    fn exchange(&self, request: Request) -> anyhow::Result<Response> {
        let exchange = self.datanodes.exchange(&self.address, request);
        let response = Handle::current().block_on(self.node.stop.run_until_cancelled(exchange));
        Ok(response.context("the datanode is stopping")??)
    }
}

/// Starts a reconciliation on a blocking thread, so that it delays no other SCM command.
pub fn start_reconciliation(
    node: &Arc<Node>,
    services: &Arc<Services>,
    command: ReconcileContainerCommandProto,
) {
    let (node, services) = (node.clone(), services.clone());
    node.tasks.clone().spawn_blocking(move || {
        let id = ContainerId(command.container_id.cast_unsigned());
        let run = || -> anyhow::Result<()> {
            let container = services.store.require(id)?;
            let datanodes = &node.peers()?;
            let peers = command.peers.iter().filter_map(PeerAddress::from_wire);
            let peers = peers.map(|address| Remote { node: &node, datanodes, address });
            let rate = node.settings.scanner.asked_bytes_per_second;
            reconcile(&services.store, &container, peers, || {
                scan(&node, &services, &container, rate)
            })
        };
        match run() {
            Ok(()) => node.scanner.reconciled.inc(),
            Err(error) => {
                tracing::warn!(container = %id, "failed to reconcile container: {error:#}")
            }
        }
    });
}

/// Fetches what each peer has and `container` lacks. `scan` scans the replica, and returns whether it got to the end. Blocks.
///
/// # Errors
/// I/O failed here. The failure of a peer is only logged.
pub fn reconcile(
    store: &ContainerStore,
    container: &Arc<Container>,
    peers: impl Iterator<Item = impl Peer>,
    scan: impl FnOnce() -> bool,
) -> anyhow::Result<()> {
    // Fails for a replica that takes writes.
    store.tree(container)?;
    let mut reached = 0;
    for peer in peers {
        match (Repair { store, container, peer: &peer }).run() {
            Ok(bcsid) => reached = reached.max(bcsid),
            Err(error) => {
                let (container, peer) = (container.id(), peer.name());
                tracing::warn!(%container, peer, "failed to reconcile with a peer: {error:#}");
            }
        }
    }
    // Scan first, because peers assume that this replica's checksum tree covers its BCSID.
    if scan() {
        store.finish_repair(container, reached)?;
    }
    Ok(())
}

/// The repair of a replica from one peer.
struct Repair<'a> {
    store: &'a ContainerStore,
    container: &'a Arc<Container>,
    peer: &'a dyn Peer,
}

impl Repair<'_> {
    /// Fetches what the peer has and this replica lacks. Returns the BCSID up to which nothing is
    /// missing, or 0.
    fn run(&self) -> anyhow::Result<u64> {
        let bcsid = self.peer_bcsid()?;
        let (theirs, own) = (self.peer_tree()?, self.store.tree(self.container)?);
        self.store.accept_deletions_of_peer(self.container, &theirs)?;
        let (mut removed, mut chunks) = (Vec::new(), 0);
        for BlockDiff { local_id, missing } in BlockDiff::between(&own, &theirs) {
            match missing {
                Missing::Removal(sum) => removed.push((local_id, sum)),
                Missing::Block => chunks += self.fetch(local_id, None)?,
                Missing::Chunks(offsets) => chunks += self.fetch(local_id, Some(&offsets))?,
            }
        }
        if !removed.is_empty() {
            self.store.note_removed_elsewhere(self.container, &removed)?;
        }
        if chunks > 0 {
            let (container, peer) = (self.container.id(), self.peer.name());
            tracing::info!(%container, peer, chunks, "repaired chunks from a peer");
        }
        if bcsid == 0 || BlockDiff::is_unrepairable(&own, &theirs) {
            return Ok(0);
        }
        let live = theirs.block_merkle_tree.iter().filter(|block| !block.deleted());
        for block in live {
            self.adopt_block_bcsid(block.block_id())?;
        }
        Ok(bcsid)
    }

    /// Raises a block's BCSID to the peer's. A repeated `PutBlock` changes the BCSID and no
    /// checksum, so the trees do not show that this replica missed it.
    fn adopt_block_bcsid(&self, local_id: i64) -> anyhow::Result<()> {
        let container_id = self.container.id().0.cast_signed();
        let id = DatanodeBlockId { container_id, local_id, ..DatanodeBlockId::default() };
        let own = match self.store.get_block(self.container, &id) {
            Err(error) if error.code == Code::NoSuchBlock => return Ok(()),
            own => own?.block_id.block_commit_sequence_id(),
        };
        let response = self.peer.exchange(self.commands(local_id, own + 1).get_block())?;
        if matches!(response.result(), Code::BcsidMismatch | Code::UnknownBcsid | Code::NoSuchBlock)
        {
            return Ok(());
        }
        let block = successful(response)?.get_block.context("the response has no block")?;
        Ok(self.store.repair_block(self.container, &block.block_data, &[])?)
    }

    fn commands(&self, local_id: i64, bcsid: u64) -> BlockCommands {
        let local = LocalId(local_id.cast_unsigned());
        self.peer.commands(BlockId { container: self.container.id(), local, bcsid })
    }

    /// Returns the peer's BCSID, or 0 if it is not above this replica's. No command returns it, but
    /// `GetBlock` rejects any higher one, which allows a binary search.
    fn peer_bcsid(&self) -> anyhow::Result<u64> {
        let has_reached = |bcsid| {
            let response = self.peer.exchange(self.commands(0, bcsid).get_block())?;
            match response.result() {
                Code::UnknownBcsid => Ok(false),
                Code::NoSuchBlock | Code::BcsidMismatch => Ok(true),
                _ => successful(response).map(|_| true),
            }
        };
        let (own, mut step) = (self.container.committed_bcsid(), 1_u64);
        let mut reached = own;
        while has_reached(reached.saturating_add(step))? {
            anyhow::ensure!(step < 1 << 62, "the peer does not validate the BCSID");
            (reached, step) = (reached + step, step * 2);
        }
        while step > 1 {
            step /= 2;
            reached += if has_reached(reached + step)? { step } else { 0 };
        }
        Ok(if reached > own { reached } else { 0 })
    }

    fn peer_tree(&self) -> anyhow::Result<ContainerMerkleTree> {
        let container_id = Some(self.container.id().0.cast_signed());
        let request = Request {
            cmd_type: Type::GetContainerChecksumInfo.into(),
            get_container_checksum_info: Some(Box::new(GetContainerChecksumInfoRequestProto {
                container_id,
            })),
            get_block: None,
            encoded_token: self.peer.container_token(self.container.id()),
            ..self.commands(0, 0).get_block()
        };
        let response = self.exchange(request)?.get_container_checksum_info;
        let file = response.and_then(|it| it.container_checksum_info).unwrap_or_default();
        let tree = ContainerChecksumInfo::decode(file)?.container_merkle_tree;
        tree.context("the peer has computed no checksums yet")
    }

    /// Fetches the chunks of a block at these offsets, or all. Returns their number.
    fn fetch(&self, local_id: i64, offsets: Option<&[i64]>) -> anyhow::Result<usize> {
        let commands = self.commands(local_id, 0);
        let response = self.exchange(commands.get_block())?.get_block;
        let block = response.context("the response has no block")?.block_data;
        let is_wanted = |info: &&ChunkInfo| {
            offsets.is_none_or(|offsets| offsets.contains(&info.offset.cast_signed()))
        };
        let mut count = 0;
        for info in block.chunks.iter().filter(is_wanted) {
            let response = self.exchange(commands.read_chunk(info.clone()))?.read_chunk;
            let data = match response.context("the response has no chunk")?.response_data {
                Some(ResponseData::Data(data)) => data,
                Some(ResponseData::DataBuffers(pieces)) => Bytes::from(pieces.buffers.concat()),
                None => Bytes::new(),
            };
            self.store.repair_block(self.container, &block, &[(info.clone(), data)])?;
            count += 1;
        }
        Ok(count)
    }

    fn exchange(&self, request: Request) -> anyhow::Result<Response> {
        successful(self.peer.exchange(request)?)
    }
}

fn successful(response: Response) -> anyhow::Result<Response> {
    if response.result() != Code::Success {
        bail!("{}: {}", response.result().as_str_name(), response.message.unwrap_or_default());
    }
    Ok(response)
}

//! The blocks and pipelines that writers see. A block's pool id names its file and lease, and its block id encodes its offset in the file,
//! so any gateway understands it.
//!
//! A client writes to the first node of a pipeline, and continues with the next one after a failure. The gateway forwards no data: the
//! other nodes are a peer gateway, and aliases of both.

use std::net::SocketAddr;

use om_proto::inode::Location;

use crate::blocks::POOL;
use crate::exception::{Class, Result};
use crate::gateway::Shared;
use crate::namespace::Epoch;
use crate::open_file::{FileRef, Holder, OpenFile};
use crate::proto::{Block, BlockGrant, Datanode, LocatedBlock};

const NODES: usize = 3;
/// The prefix of the client name of `hdfs-native`. That client identifies nodes by address and port, so no alias can replace a failed node,
/// and it gives up at the first node that is down.
const NATIVE_CLIENT: &str = "hdfs_native_client-";
/// The size of a pipeline for `hdfs-native`, which asks for a replacement only once fewer than three nodes are left.
/// The nodes alternate between two gateways.
const NATIVE_NODES: usize = 32;

impl Block {
    /// The offset of the block in its file.
    pub fn start(&self) -> u64 {
        self.id.saturating_sub(1)
    }

    /// The length of a file that ends with this block; `None` for a block that was located for a reader.
    pub fn end(&self) -> Option<u64> {
        (self.pool != POOL).then(|| self.start().saturating_add(self.length()))
    }

    pub fn epoch(&self) -> Option<Epoch> {
        self.pool.split('/').nth(4)?.parse().ok()
    }

    /// The file that the block belongs to. The Ozone Manager checks that `holder` has its lease.
    pub fn file(&self, holder: Holder) -> Result<FileRef> {
        let mut parts = self.pool.split('/').skip(1);
        let id = parts.next().and_then(|it| it.parse().ok());
        let id = id.ok_or_else(|| Class::LeaseExpired.with("The block is not being written"))?;
        let leased = parts.next().zip(parts.next()).map(|(volume, bucket)| Location {
            volume: volume.into(),
            bucket: bucket.into(),
            path: String::new(),
        });
        Ok(FileRef { holder, id, path: format!("/.reserved/.inodes/{id}"), leased })
    }
}

/// Returns the same gateway under a new UUID, which no client has seen fail.
fn alias(mut node: Datanode) -> Datanode {
    node.id.uuid += &format!("-{:x}", rand::random::<u32>());
    node
}

/// Fills a pipeline with aliases of its gateways.
fn pipeline_of(gateways: &[Datanode], client: &str) -> Vec<Datanode> {
    let count = if client.starts_with(NATIVE_CLIENT) { NATIVE_NODES } else { NODES };
    let aliases = gateways.iter().cycle().cloned().map(alias);
    gateways.iter().cloned().chain(aliases).take(count).collect()
}

impl Shared {
    /// The node that replaces a failed one: this gateway, or a peer if the `others` are all this gateway.
    pub async fn replacement(&self, others: &[Datanode], client: SocketAddr) -> Result<Datanode> {
        let port = self.blocks.ports.own()?;
        let own = port.datanode_for(client);
        let is_own = |it: &Datanode| (&it.id.ip, it.id.data_port) == (&own.id.ip, own.id.data_port);
        let needs_peer = !others.is_empty() && others.iter().all(is_own);
        let peer = if needs_peer { port.peer_of(&own).await } else { None };
        Ok(alias(peer.unwrap_or(own)))
    }

    /// The block that begins at `start`, on a new pipeline.
    pub async fn new_block(
        &self,
        file: &OpenFile,
        (start, epoch): (u64, Option<Epoch>),
        client: SocketAddr,
        excluded: &[Datanode],
    ) -> Result<LocatedBlock> {
        let FileRef { holder, id, leased, .. } = &file.reference;
        let pool = leased.as_ref().zip(epoch).map_or_else(
            || format!("{POOL}/{id}"),
            |(it, epoch)| format!("{POOL}/{id}/{}/{}/{epoch}", it.volume, it.bucket),
        );
        let port = self.blocks.ports.own()?;
        let mut nodes = vec![port.datanode_for(client)];
        let peer = if file.is_resumable() { port.peer_of(&nodes[0]).await } else { None };
        let is_allowed = |peer: &Datanode| excluded.iter().all(|it| it.id.uuid != peer.id.uuid);
        nodes.extend(peer.filter(is_allowed));
        // In a rolling restart of two gateways, this one stops next. The absent one comes last, so that the client tries it only then.
        if nodes.len() == 1
            && file.is_resumable()
            && !holder.client.starts_with(NATIVE_CLIENT)
            && let Some(absent) = port.absent_peer_of(&nodes[0]).await.filter(is_allowed)
        {
            nodes.extend([alias(nodes[0].clone()), absent]);
        }
        let nodes = pipeline_of(&nodes, &holder.client);
        let block = Block { pool, id: start + 1, generation: 1, length: Some(0) };
        Ok(self.writable(block, holder, nodes, Some(self.instance)))
    }

    /// Returns a block with a token for writing. If `gateway` is set, only that gateway accepts the token.
    pub fn writable(
        &self,
        block: Block,
        holder: &Holder,
        nodes: Vec<Datanode>,
        gateway: Option<u64>,
    ) -> LocatedBlock {
        let (user, client, pool) =
            (Some(holder.user.to_string()), Some(holder.client.clone()), Some(block.pool.clone()));
        let grant = BlockGrant { user, client, pool, gateway, ..BlockGrant::default() };
        let located = self.blocks.located(block.id, (block.start(), 0), nodes, &grant);
        LocatedBlock { block, ..located }
    }
}

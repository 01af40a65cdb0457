//! The blocks and pipelines that writers see. A block's pool names its file and its id its position, so any gateway understands it.
//!
//! A client writes to the first node of a pipeline, and after a failure goes on with the next. The gateway forwards nothing: the
//! other nodes are a peer and aliases of itself.

use std::net::SocketAddr;

use om_proto::inode::Location;

use crate::blocks::POOL;
use crate::exception::{Class, Result};
use crate::gateway::Shared;
use crate::open_file::{FileRef, Holder, OpenFile};
use crate::proto::{Block, BlockGrant, Datanode, LocatedBlock};

const NODES: usize = 3;

impl Block {
    /// Its offset in the file.
    pub fn start(&self) -> u64 {
        self.id.saturating_sub(1)
    }

    /// The length of the file that ends with it; `None` for a block that a reader was given.
    pub fn end(&self) -> Option<u64> {
        (self.pool != POOL).then(|| self.start().saturating_add(self.length()))
    }

    /// The file that it belongs to. The Ozone Manager checks that the holder has it.
    pub fn file(&self, holder: Holder) -> Result<FileRef> {
        let mut parts = self.pool.splitn(4, '/').skip(1);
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

impl Shared {
    /// This gateway under a name that no client has seen fail.
    pub fn alias(&self, client: SocketAddr) -> Datanode {
        let mut node = self.blocks.own_datanode(client);
        node.id.uuid += &format!("-{:x}", rand::random::<u32>());
        node
    }

    /// The block that begins at `start`, on a new pipeline.
    pub async fn new_block(
        &self,
        file: &OpenFile,
        start: u64,
        client: SocketAddr,
        excluded: &[Datanode],
    ) -> LocatedBlock {
        let FileRef { holder, id, leased, .. } = &file.reference;
        let pool = leased.as_ref().map_or_else(
            || format!("{POOL}/{id}"),
            |it| format!("{POOL}/{id}/{}/{}", it.volume, it.bucket),
        );
        let mut nodes = vec![self.blocks.own_datanode(client)];
        let peer =
            if file.is_resumable() { self.blocks.peer_datanode(&nodes[0]).await } else { None };
        nodes.extend(peer.filter(|peer| excluded.iter().all(|it| it.id.uuid != peer.id.uuid)));
        nodes.resize_with(NODES, || self.alias(client));
        self.writable(
            Block { pool, id: start + 1, generation: 1, length: Some(0) },
            holder,
            nodes,
            Some(self.instance),
        )
    }

    /// With a `gateway`, only that one accepts the token.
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

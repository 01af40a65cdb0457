//! The blocks that HDFS clients see. For readers they are equal ranges of a key, and the block token says which.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use ozone_client::fs::FileHandle;
use ozone_daemon::now_ms;
use prost::Message;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::content::{Content, block_id};
use crate::exception::{Class, Result};
use crate::namespace::{Path, file_id_of};
use crate::peers::Peers;
use crate::proto::{
    Advertisement, Block, BlockGrant, BlockHeader, Datanode, LocatedBlock, LocatedBlocks, Token,
    datanode,
};
use crate::routes::Routes;
use crate::settings::Hdfs;
use crate::tokens::{BLOCK_TOKEN_LIFETIME, Purpose};
use crate::users::Users;

pub const POOL: &str = "BP-ozonide";
const DISK: i32 = 1;
/// Block locations of recently opened files that are kept for their readers.
const LOCATIONS_CACHED_MAX: u64 = 50_000;
/// Blocks in one response. Clients ask again for the rest while they read.
const LOCATED_MAX: usize = 100_000;

pub struct Blocks {
    users: Arc<Users>,
    pub peers: Peers,
    data_address: SocketAddr,
    advertised_host: Option<String>,
    routes: Routes,
    is_colocated: bool,
    uses_hostnames: bool,
    /// By user and content id.
    opened: Cache<(String, Bytes), FileHandle, ByBlocks>,
}

#[derive(Clone)]
struct ByBlocks;

impl Weighter<(String, Bytes), FileHandle> for ByBlocks {
    fn weight(&self, _: &(String, Bytes), file: &FileHandle) -> u64 {
        file.key().locations.len() as u64 + 1
    }
}

impl Blocks {
    pub fn located(
        &self,
        id: u64,
        (start, length): (u64, u64),
        datanodes: Vec<Datanode>,
        grant: &BlockGrant,
    ) -> LocatedBlock {
        let tokens = self.users.tokens.as_ref();
        let expiry = tokens.map(|_| now_ms() + BLOCK_TOKEN_LIFETIME.as_millis() as u64);
        let identifier = Bytes::from(BlockGrant { expiry, ..grant.clone() }.encode_to_vec());
        let password =
            tokens.map(|tokens| tokens.password(Purpose::Block, &identifier)).unwrap_or_default();
        LocatedBlock {
            block: Block { pool: POOL.to_owned(), id, generation: 1, length: Some(length) },
            offset: start,
            is_corrupt: false,
            token: Token {
                identifier,
                password,
                kind: "OZONIDE_BLOCK".to_owned(),
                service: String::new(),
            },
            is_cached: vec![false; datanodes.len()],
            storage_types: vec![DISK; datanodes.len()],
            storage_ids: datanodes.iter().map(|node| format!("DS-{}", node.id.uuid)).collect(),
            datanodes,
        }
    }

    /// What the token of an operation on the data port allows.
    pub fn grant(&self, header: &BlockHeader) -> Result<BlockGrant> {
        let token = header.token.clone().unwrap_or_default();
        let is_valid = |grant: &BlockGrant| {
            self.users.tokens.as_ref().is_none_or(|tokens| {
                tokens.is_signed(Purpose::Block, &token) && now_ms() < grant.expiry()
            })
        };
        let grant = BlockGrant::decode(token.identifier.clone()).ok().filter(is_valid);
        grant.ok_or_else(|| Class::InvalidToken.with("The block token is invalid or expired"))
    }

    pub fn new(users: Arc<Users>, data_address: SocketAddr, settings: &Hdfs) -> Self {
        let opened =
            Cache::with_weighter(LOCATIONS_CACHED_MAX as usize / 2, LOCATIONS_CACHED_MAX, ByBlocks);
        Self {
            peers: Peers::new(users.clone(), data_address, settings.advertised_host.clone()),
            users,
            data_address,
            advertised_host: settings.advertised_host.clone(),
            routes: Routes::default(),
            is_colocated: settings.is_colocated,
            uses_hostnames: settings.uses_hostnames,
            opened,
        }
    }

    fn datanode(&self, ip: &str, host: &str) -> Datanode {
        let port = self.data_address.port();
        let id = datanode::Id {
            ip: ip.to_owned(),
            host: host.to_owned(),
            uuid: format!("{ip}-{port}"),
            data_port: port.into(),
            ..datanode::Id::default()
        };
        Datanode { id, rack: "/default-rack".to_owned() }
    }

    /// This gateway, at an address that `client` can reach.
    pub fn own_datanode(&self, client: SocketAddr) -> Datanode {
        let mut ip = self.data_address.ip();
        if ip.is_unspecified() && self.advertised_host.is_none() {
            ip = self.routes.source_for(client.ip()).unwrap_or(ip);
        }
        let host = self.advertised_host.clone().unwrap_or_else(|| ip.to_string());
        self.datanode(&host, &host)
    }

    pub async fn peer_datanode(&self, own: &Datanode) -> Option<Datanode> {
        let Advertisement { host, data_port, .. } = self.peers.successor().await?;
        let host = if host.is_empty() { &own.id.ip } else { &host };
        let mut node = self.datanode(host, host);
        (node.id.uuid, node.id.data_port) = (format!("{host}-{data_port}"), data_port);
        Some(node)
    }

    /// With colocated gateways, those beside the replicas of the byte at `position`, the client's own host first. Then this one.
    fn datanodes(
        &self,
        file: &FileHandle,
        position: u64,
        own: &Datanode,
        client: SocketAddr,
    ) -> Vec<Datanode> {
        let mut end = 0;
        let stored =
            file.key().locations.iter().take_while(|_| self.is_colocated).find(|location| {
                end += location.length;
                position < end
            });
        let pipeline = stored.and_then(|location| location.pipeline.as_deref());
        let mut nodes: Vec<_> = pipeline.into_iter().flat_map(|it| &it.nodes).collect();
        let client = client.ip().to_canonical().to_string();
        // Even if it is reached by name, the client's host is recognized by the address that SCM has seen.
        nodes.sort_by_key(|node| node.ip != client);
        let beside = nodes.into_iter().map(|node| {
            self.datanode(if self.uses_hostnames { &node.host } else { &node.ip }, &node.host)
        });
        let mut datanodes: Vec<Datanode> = Vec::new();
        for node in beside.chain([own.clone()]) {
            if datanodes.iter().all(|known| known.id.ip != node.id.ip) {
                datanodes.push(node);
            }
        }
        datanodes.sort_by_key(|node| node.id.ip != client);
        datanodes
    }

    /// The blocks of a file that overlap a range.
    pub async fn locate(
        &self,
        (user, client): (&str, SocketAddr),
        path: &Path,
        offset: u64,
        length: u64,
    ) -> Result<LocatedBlocks> {
        let file = self.users.namespace(user).open(path).await?;
        let content = Content::of(&file);
        let (content_id, size, own) =
            (content.id(), self.users.view.block_bytes, self.own_datanode(client));
        let peer = if self.is_colocated { None } else { self.peer_datanode(&own).await };
        let block = |index: u64| {
            let range = (index * size, size.min(file.length() - index * size));
            let grant = BlockGrant {
                user: Some(user.to_owned()),
                path: Some(path.text.clone()),
                file_id: Some(file_id_of(file.object_id())),
                content_id: Some(content_id.clone()),
                start: Some(range.0),
                length: Some(range.1),
                ..BlockGrant::default()
            };
            self.located(
                content.block_id(index, range.0),
                range,
                self.datanodes(&file, range.0, &own, client)
                    .into_iter()
                    .chain(peer.clone())
                    .collect(),
                &grant,
            )
        };
        let end = offset.saturating_add(length.max(1)).min(file.length());
        let indexes = if offset < end { offset / size..end.div_ceil(size) } else { 0..0 };
        let blocks = LocatedBlocks {
            file_length: file.length(),
            blocks: indexes.take(LOCATED_MAX).map(block).collect(),
            is_under_construction: file.key().is_hsynced(),
            last: file.length().checked_sub(1).map(|last| block(last / size)),
            // Otherwise the client asks a datanode for the length, which already includes all that was synced.
            is_last_complete: true,
        };
        self.opened.insert((user.to_owned(), content_id), file);
        Ok(blocks)
    }

    /// The blocks of a listed file, for planning splits. Unless gateways are colocated, they need no lookup and cannot be read.
    pub async fn outline(
        &self,
        caller: (&str, SocketAddr),
        path: &Path,
        length: u64,
        own: &Datanode,
    ) -> LocatedBlocks {
        if self.is_colocated
            && let Ok(blocks) = self.locate(caller, path, 0, length).await
        {
            return blocks;
        }
        let size = self.users.view.block_bytes;
        let block = |index: u64| {
            let range = (index * size, size.min(length - index * size));
            self.located(
                block_id(path.text.as_bytes(), index),
                range,
                vec![own.clone()],
                &BlockGrant::default(),
            )
        };
        let blocks: Vec<_> = (0..length.div_ceil(size)).take(LOCATED_MAX).map(block).collect();
        LocatedBlocks {
            file_length: length,
            last: blocks.last().cloned(),
            blocks,
            is_under_construction: false,
            is_last_complete: true,
        }
    }

    /// The file of a block that some gateway has located.
    pub async fn file_of(&self, grant: &BlockGrant) -> Result<FileHandle> {
        let (Some(user), Some(path), Some(wanted)) = (&grant.user, &grant.path, &grant.content_id)
        else {
            return Err(Class::Io.with("The block token is not for a read"));
        };
        let has_block = |file: &FileHandle| {
            grant.start().checked_add(grant.length()).is_some_and(|end| end <= file.length())
        };
        let id = (user.clone(), wanted.clone());
        if let Some(file) = self.opened.get(&id).filter(has_block) {
            return Ok(file);
        }
        let namespace = self.users.namespace(user);
        let open = |text| async {
            let file = Some(namespace.open(&Path { text, is_raw: false }).await?);
            let file = file.filter(|it| Content::of(it).starts_with(wanted) && has_block(it));
            file.ok_or_else(|| {
                Class::Io.with(format!("{path} was replaced while it was being read"))
            })
        };
        let file = match open(path.clone()).await {
            Ok(file) => file,
            Err(error) => {
                open(namespace.path_of(grant.file_id()).await.map_err(|_| error)?).await?
            }
        };
        self.opened.insert(id, file.clone());
        Ok(file)
    }
}

//! Finds the labelled blocks in which OM services archive their namespaces: see [`hdds_types::archive`].

use std::collections::BTreeMap;

use compile_once::compile_once;
use futures_util::{StreamExt, stream};
pub use hdds_proto::archive::Container;
use hdds_proto::archive::{METHOD, Request, Response};
use hdds_proto::datanode::{BlockData, KeyValue, Result as Code};
use hdds_types::archive::{LABEL_KEY, SERVICE_KEY, URGENT};

use crate::scm::{ScmClient, ScmError};
use crate::{BlockError, BlockLength, Datanodes, Node, inventory};

/// The number of blocks in one ListBlock response. Each block comes with its chunk list.
const PAGE_BLOCKS: u32 = 100;
/// The maximum number of datanodes that list one container concurrently.
const DATANODES_AT_ONCE: usize = 32;

/// What marks a block as part of an archive.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Mark {
    /// The id of the OM service.
    pub service: String,
    /// The block's place in the archive.
    pub label: String,
    /// Whether deletions wait for the block, so that it may use the last free space of a disk.
    pub is_urgent: bool,
}

impl Mark {
    /// Creates a mark from its fields.
    pub fn new(service: String, label: String, is_urgent: bool) -> Self {
        Self { service, label, is_urgent }
    }

    pub(crate) fn of_block(&self) -> [KeyValue; 2] {
        [pair(SERVICE_KEY, &self.service), pair(LABEL_KEY, &self.label)]
    }

    pub(crate) fn of_chunk(&self) -> KeyValue {
        pair(SERVICE_KEY, if self.is_urgent { URGENT } else { "" })
    }
}

fn pair(key: &str, value: &str) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(value.to_owned()) }
}

fn value<'a>(block: &'a BlockData, key: &str) -> Option<&'a str> {
    block.metadata.iter().find(|pair| pair.key == key).map(KeyValue::value)
}

/// A datanode that SCM knows.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Registered {
    /// The datanode's identity and addresses.
    pub node: Node,
    /// Whether the datanode sends heartbeats.
    pub is_alive: bool,
    /// Whether the datanode is decommissioned.
    pub is_decommissioned: bool,
}

/// The containers and datanodes that may hold archives, according to SCM.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Locations {
    /// The containers of archives, and those whose owner SCM does not know.
    pub containers: Vec<Container>,
    /// When an administrator last freed the blocks that the recovery windows kept, in milliseconds since 1970.
    pub window_dropped_ms: u64,
    /// The past times for which SCM still has the blocks of all keys; `None` if SCM is of an earlier release.
    pub kept: Option<hdds_proto::recovery::Kept>,
    /// The registered datanodes, by UUID.
    pub datanodes: BTreeMap<String, Registered>,
}

impl Locations {
    /// Fetches all locations from SCM. Returns `None` if SCM is Java Ozone or an earlier release.
    ///
    /// # Errors
    /// See [`ScmError`].
    pub async fn query(scm: &ScmClient) -> Result<Option<Self>, ScmError> {
        let (mut all, mut next) = (Self::default(), Some(0));
        while let Some(start) = next {
            let page = scm.call_extension::<Response>(METHOD, &Request { start }).await?;
            let Some(page) = page else { return Ok(None) };
            (all.window_dropped_ms, all.kept) = (page.window_dropped_ms, page.kept);
            all.containers.extend(page.containers);
            all.datanodes.extend(page.datanodes.into_iter().filter_map(|datanode| {
                let node = Node::from_wire(&datanode.details)?;
                let (is_alive, is_decommissioned) = (datanode.is_alive, datanode.is_decommissioned);
                Some((node.uuid.clone(), Registered { node, is_alive, is_decommissioned }))
            }));
            next = page.next.filter(|next| *next > start);
        }
        Ok(Some(all))
    }

    /// The datanodes to ask for a container.
    pub fn holders(&self, container: &Container) -> Vec<Node> {
        let known = container.datanodes.iter().filter_map(|id| self.datanodes.get(id));
        known.map(|it| it.node.clone()).collect()
    }
}

/// A marked block, as its longest replicas have it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MarkedBlock {
    /// See [`Mark::service`].
    pub service: String,
    /// See [`Mark::label`].
    pub label: String,
    /// The committed length of the block.
    pub length: BlockLength,
    /// The datanodes whose replicas have that length.
    pub nodes: Vec<Node>,
}

/// The marked blocks of a container.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Contents {
    /// The blocks, by local id.
    pub blocks: BTreeMap<u64, MarkedBlock>,
    /// The number of datanodes that responded.
    pub responses: usize,
    /// The UUID and the error of each datanode that failed.
    pub failed: Vec<(String, BlockError)>,
}

impl Contents {
    /// Lists a container on `nodes`. A container of keys is recognized by its first block, and counts as empty.
    #[compile_once]
    pub async fn list(
        datanodes: &Datanodes,
        container: u64,
        nodes: Vec<Node>,
        token: Option<&str>,
    ) -> Self {
        let ask = |node: Node| async move {
            (list_replica(datanodes, container.cast_signed(), &node, token).await, node)
        };
        let mut replicas = stream::iter(nodes).map(ask).buffer_unordered(DATANODES_AT_ONCE);
        let mut contents = Self::default();
        while let Some((listed, node)) = replicas.next().await {
            match listed {
                Ok(blocks) => blocks.into_iter().for_each(|(id, block)| contents.add(id, block)),
                Err(BlockError::Refused { code: Code::ContainerNotFound, .. }) => {}
                Err(error) => {
                    contents.failed.push((node.uuid, error));
                    continue;
                }
            }
            contents.responses += 1;
        }
        contents
    }

    /// The service whose archive the container belongs to.
    pub fn service(&self) -> Option<&str> {
        self.blocks.values().next().map(|block| &*block.service)
    }

    fn add(&mut self, id: u64, block: MarkedBlock) {
        match self.blocks.get_mut(&id) {
            Some(known) if known.length == block.length => known.nodes.extend(block.nodes),
            Some(known) if known.length > block.length => {}
            _ => drop(self.blocks.insert(id, block)),
        }
    }
}

async fn list_replica(
    datanodes: &Datanodes,
    container: i64,
    node: &Node,
    token: Option<&str>,
) -> Result<BTreeMap<u64, MarkedBlock>, BlockError> {
    let (mut blocks, mut start) = (BTreeMap::new(), None);
    loop {
        let count = if start.is_none() { 1 } else { PAGE_BLOCKS };
        let mut request = inventory::page(container, &node.uuid, token, start, count);
        request.read_container = None;
        let page = datanodes.send(node, request).await?.list_block.unwrap_or_default().block_data;
        let known = blocks.len();
        blocks.extend(page.iter().filter_map(|block| {
            let marked = MarkedBlock {
                service: value(block, SERVICE_KEY)?.to_owned(),
                label: value(block, LABEL_KEY)?.to_owned(),
                length: BlockLength::of(block),
                nodes: vec![node.clone()],
            };
            Some((block.block_id.local_id.cast_unsigned(), marked))
        }));
        if blocks.len() == known || page.len() < count as usize {
            return Ok(blocks);
        }
        // The start is inclusive.
        start = page.last().map(|block| block.block_id.local_id);
    }
}

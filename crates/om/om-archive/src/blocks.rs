//! What the archive needs of the block layer.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use bytes::Bytes;
use hdds_client::BlockLocation;
use hdds_proto::recovery::Kept;

use crate::format::{BlockRef, Extent};

/// The blocks of one service's archive.
#[async_trait]
pub trait Blocks: Send + Sync {
    /// Allocates a block, which exists once something is appended. An urgent block may use the last free space of a disk.
    async fn create(&self, is_urgent: bool) -> anyhow::Result<Box<dyn NewBlock>>;

    /// Lists the blocks, including those whose deletion is pending.
    async fn list(&self) -> anyhow::Result<Listing>;

    /// Lists the blocks of another service.
    async fn list_of(&self, service: &str) -> anyhow::Result<Listing>;

    /// Reads the first `bytes` of a block.
    async fn read(&self, block: &Stored, bytes: u64) -> anyhow::Result<Bytes>;

    /// Queues blocks for deletion.
    async fn delete(&self, blocks: &[Extent]) -> anyhow::Result<()>;
}

/// A block that is being written.
#[async_trait]
pub trait NewBlock: Send + Sync {
    /// The block's id.
    fn id(&self) -> BlockRef;

    /// Appends all of `data` or nothing, durably; `label` is the same in every call. After an error the block must be dropped, and
    /// may have the data.
    async fn append(&mut self, label: &str, data: Bytes) -> anyhow::Result<Stored>;
}

/// A block as the datanodes have it.
#[derive(Clone, Debug)]
pub struct Stored {
    /// The block's label, whose authenticity has not been verified.
    pub label: String,
    /// The block's length, and where to read it.
    pub location: BlockLocation,
}

/// The blocks of an archive that the datanodes have, and what SCM reports about the cluster.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// The blocks that were found.
    pub blocks: BTreeMap<BlockRef, Stored>,
    /// The containers that may hold further blocks, each with the reason why it could not be listed.
    pub unlisted: Vec<String>,
    /// An administrator has given up the states before this time.
    pub window_dropped_ms: u64,
    /// The times whose deleted blocks SCM keeps; `None` if SCM is of an earlier release.
    pub kept: Option<Kept>,
    /// The other services that have an archive in the cluster.
    pub other_services: BTreeSet<String>,
    /// The UUIDs of the datanodes that are in use and respond.
    pub datanodes: BTreeSet<String>,
    /// The UUIDs of the decommissioned datanodes.
    pub decommissioned: BTreeSet<String>,
    /// The UUIDs of the datanodes that are being decommissioned. A restore needs them.
    pub decommissioning: BTreeSet<String>,
}

/// An error of [`Blocks::list`].
#[derive(Debug, thiserror::Error)]
#[error("the leading SCM is Java Ozone or an earlier release, which has no archive")]
pub struct Unsupported;

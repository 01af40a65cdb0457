//! What a check asks of a cluster.

use std::time::Duration;

use hdds_types::ReplicationConfig;
use om_proto::fsck::{Inconsistency, Referrer, Scope, ServiceInfo};
use serde::Serialize;

use crate::FsckError;

/// Container and local id.
pub(crate) type BlockKey = (i64, i64);

/// OM, SCM and datanodes.
pub(crate) trait Cluster {
    /// Shows the references of one view of the namespace. After [`FsckError::Interrupted`] a new scan may succeed.
    async fn scan(&self, scope: &Scope, visit: &mut dyn FnMut(Referrer))
    -> Result<View, FsckError>;

    /// SCM's cluster id.
    async fn cluster_id(&self) -> Result<String, FsckError>;

    /// Whether SCM is in safe mode, and so may not know where replicas are.
    async fn is_in_safe_mode(&self) -> Result<bool, FsckError>;

    /// Shows id and owner of each container that is not deleted.
    async fn containers(&self, visit: &mut dyn FnMut(i64, &str)) -> Result<(), FsckError>;

    /// Shows the blocks of SCM's deleted block log; false if this SCM cannot list them.
    async fn pending_deletions(&self, visit: &mut dyn FnMut(BlockKey)) -> Result<bool, FsckError>;

    /// Finds the datanodes that do not answer, and why. They are not asked until the next probe.
    async fn probe(&self) -> Result<Vec<(Datanode, String)>, FsckError>;

    /// Asks the datanodes that SCM names for a container, or all that it knows.
    async fn holdings(&self, container: i64, everywhere: bool) -> Result<Holdings, FsckError>;

    /// Hands blocks, with their lengths, to SCM's block deletion, which rejects them if the OM's `epoch` has been replaced.
    async fn delete(&self, blocks: &[(BlockKey, u64)], epoch: u64) -> Result<(), String>;
}

/// What a scan returns beside the references.
#[derive(Default)]
pub(crate) struct View {
    /// `None` if the OM can only list its current keys.
    pub service: Option<ServiceInfo>,
    /// What the scan left out.
    pub problems: Vec<String>,
    pub inconsistencies: Vec<Inconsistency>,
}

/// A datanode, as reports name it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize)]
pub(crate) struct Datanode {
    pub uuid: String,
    /// Host and port.
    pub address: String,
}

/// The replicas of a container.
#[derive(Default)]
pub(crate) struct Holdings {
    /// `None` if SCM does not know the container.
    pub replication: Option<ReplicationConfig>,
    pub replicas: Vec<Replica>,
}

/// What one datanode has of a container.
#[derive(Clone)]
pub(crate) struct Replica {
    pub datanode: Datanode,
    /// The EC replica index, from 1; otherwise 0.
    pub index: u32,
    /// Its data can be read, but does not count toward the replication.
    pub is_decommissioned: bool,
    pub inventory: Result<Inventory, Unlisted>,
}

/// Why a replica has no inventory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Unlisted {
    /// The datanode does not have the container.
    Absent,
    /// The datanode did not answer.
    Unreachable(String),
    /// The datanode answered with an error.
    Failed(String),
}

/// The blocks of a replica.
#[derive(Clone, Default)]
pub(crate) struct Inventory {
    /// The replica is UNHEALTHY, or in another state in which it does not count.
    pub is_unhealthy: bool,
    /// The datanode listed its block table only: data files, ages and pending deletions are unknown.
    pub is_plain: bool,
    /// Sorted by local id.
    pub blocks: Vec<StoredBlock>,
}

/// A block on a datanode.
#[derive(Clone, Copy, Default)]
pub(crate) struct StoredBlock {
    pub local_id: i64,
    /// Bytes that are committed and in its data file.
    pub length: u64,
    pub bcsid: u64,
    /// The minimum age of the block, in seconds.
    pub age_seconds: Option<u32>,
    /// The data file holds less than is committed.
    pub is_file_short: bool,
    pub is_pending_deletion: bool,
}

impl StoredBlock {
    /// The minimum age of the block.
    pub fn age(&self) -> Option<Duration> {
        self.age_seconds.map(|seconds| Duration::from_secs(seconds.into()))
    }
}

impl Inventory {
    pub fn block(&self, local_id: i64) -> Option<&StoredBlock> {
        let at = self.blocks.binary_search_by_key(&local_id, |stored| stored.local_id).ok()?;
        self.blocks.get(at)
    }
}

impl Holdings {
    /// Those of the replicas that were listed.
    pub fn inventories(&self) -> impl Iterator<Item = &Inventory> {
        self.replicas.iter().filter_map(|replica| replica.inventory.as_ref().ok())
    }
}

//! The health and the operational state of a datanode.

use std::fmt;

/// The key in SCM's `GetVersion` response that says whether datanodes may store small blocks in
/// packs, which Java Ozone cannot read. Java datanodes ignore it.
pub const PACKS_SMALL_BLOCKS: &str = "packsSmallBlocks";

/// The key in SCM's `GetVersion` response for the cluster's metadata layout version, used by a
/// datanode that has lost its own.
pub const CLUSTER_LAYOUT: &str = "metadataLayoutVersion";

/// Health as SCM sees it from heartbeats (`HddsProtos.NodeState`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum NodeHealth {
    /// The datanode sends heartbeats on time.
    Healthy,
    /// The datanode sends heartbeats, but its layout version is older than SCM's, so it gets no new
    /// pipelines.
    HealthyReadonly,
    /// The datanode has sent no heartbeat for the stale interval. SCM closes its pipelines.
    Stale,
    /// The datanode has sent no heartbeat for the dead interval. SCM considers its replicas lost.
    Dead,
}

/// The administrative state of a datanode, as set by the operator
/// (`HddsProtos.NodeOperationalState`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub enum OperationalState {
    /// The datanode is in normal service.
    #[default]
    InService,
    /// The datanode is being removed permanently, and its containers are being replicated to other
    /// datanodes.
    Decommissioning,
    /// Decommissioning has finished, and the datanode can be removed.
    Decommissioned,
    /// The datanode is being prepared for a temporary shutdown.
    EnteringMaintenance,
    /// The datanode may be shut down temporarily, and its replicas still count.
    InMaintenance,
}

impl NodeHealth {
    /// Returns the health state's name on the wire and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "HEALTHY",
            Self::HealthyReadonly => "HEALTHY_READONLY",
            Self::Stale => "STALE",
            Self::Dead => "DEAD",
        }
    }
}

impl OperationalState {
    /// Returns the operational state's name on the wire, in JSON and in `datanode.id`.
    pub fn name(self) -> &'static str {
        match self {
            Self::InService => "IN_SERVICE",
            Self::Decommissioning => "DECOMMISSIONING",
            Self::Decommissioned => "DECOMMISSIONED",
            Self::EnteringMaintenance => "ENTERING_MAINTENANCE",
            Self::InMaintenance => "IN_MAINTENANCE",
        }
    }
}

impl fmt::Display for NodeHealth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for OperationalState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

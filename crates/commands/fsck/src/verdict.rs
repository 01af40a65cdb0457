//! Judges one block by what its replicas hold.

use erasure_code::Layout;
use hdds_types::{Ec, ReplicationConfig};
use serde::Serialize;

use crate::cluster::{Datanode, Holdings, Replica, Unlisted};

/// What readers need of a block.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Need {
    /// Bytes; for erasure coding, those of the whole block group.
    pub length: u64,
    pub bcsid: u64,
}

impl Need {
    /// What satisfies both.
    pub fn and(self, other: Self) -> Self {
        Self { length: self.length.max(other.length), bcsid: self.bcsid.max(other.bcsid) }
    }
}

/// What is wrong with a block or a key, from mild to severe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Status {
    /// It can be read, from fewer healthy replicas than its replication asks for.
    UnderReplicated,
    /// Only replicas that are unhealthy or could not be examined may have it.
    Unverified,
    /// No datanode has it, or too few to decode it.
    Missing,
}

/// Why a replica does not count for a block.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Fault {
    DatanodeUnreachable,
    DatanodeFailed,
    DatanodeDecommissioned,
    ContainerAbsent,
    ReplicaUnhealthy,
    BlockAbsent,
    BlockShort,
    BlockStale,
    DataFileShort,
    PendingDeletion,
}

/// A replica that does not count.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize)]
pub(crate) struct ReplicaFault {
    pub datanode: Datanode,
    pub fault: Fault,
}

/// What is wrong with a block.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Verdict {
    pub status: Status,
    pub healthy_replicas: usize,
    /// 0 if SCM does not know the container.
    pub required_replicas: usize,
    pub faults: Vec<ReplicaFault>,
}

/// `None` if the block is fully replicated.
pub(crate) fn evaluate(holdings: &Holdings, local_id: i64, need: Need) -> Option<Verdict> {
    let Some(replication) = holdings.replication else {
        let (status, faults) = (Status::Missing, Vec::new());
        return Some(Verdict { status, healthy_replicas: 0, required_replicas: 0, faults });
    };
    let (required, enough) = match replication {
        ReplicationConfig::Ec(ec) => {
            let with_cells =
                |last| (1..=last).filter(|index| ec_length(ec, *index, need.length) > 0).count();
            (with_cells(ec.data + ec.parity), with_cells(ec.data))
        }
        _ => (replication.required_nodes(), 1),
    };
    // Each replica with its fault, and with its EC replica index or else its position.
    let examined = holdings.replicas.iter().enumerate().filter_map(|(at, replica)| {
        let (unit, length) = match replication {
            ReplicationConfig::Ec(ec) => {
                (replica.index as usize, ec_length(ec, replica.index, need.length))
            }
            _ => (at, need.length),
        };
        (length > 0).then(|| (unit, replica, fault(replica, local_id, Need { length, ..need })))
    });
    let examined: Vec<_> = examined.collect();
    let count = |counts: fn(Fault) -> bool| {
        let counted = examined.iter().filter(|(.., fault)| fault.is_none_or(counts));
        let mut units: Vec<usize> = counted.map(|(unit, ..)| *unit).collect();
        units.sort_unstable();
        units.dedup();
        units.len()
    };
    let healthy = count(|_| false);
    let status = if healthy >= required {
        return None;
    } else if count(|fault| fault == Fault::DatanodeDecommissioned) >= enough {
        Status::UnderReplicated
    } else if count(Fault::may_have_data) >= enough {
        Status::Unverified
    } else {
        Status::Missing
    };
    let faults = examined.iter().filter_map(|(_, replica, fault)| {
        Some(ReplicaFault { fault: (*fault)?, datanode: replica.datanode.clone() })
    });
    let faults = faults.collect();
    Some(Verdict { status, healthy_replicas: healthy, required_replicas: required, faults })
}

impl Fault {
    fn may_have_data(self) -> bool {
        matches!(
            self,
            Self::DatanodeUnreachable
                | Self::DatanodeFailed
                | Self::DatanodeDecommissioned
                | Self::ReplicaUnhealthy
        )
    }
}

fn fault(replica: &Replica, local_id: i64, need: Need) -> Option<Fault> {
    let inventory = match &replica.inventory {
        Ok(inventory) => inventory,
        Err(Unlisted::Absent) => return Some(Fault::ContainerAbsent),
        Err(Unlisted::Unreachable(_)) => return Some(Fault::DatanodeUnreachable),
        Err(Unlisted::Failed(_)) => return Some(Fault::DatanodeFailed),
    };
    Some(match inventory.block(local_id) {
        None => Fault::BlockAbsent,
        Some(stored) if stored.is_pending_deletion => Fault::PendingDeletion,
        Some(stored) if stored.length < need.length && stored.is_file_short => Fault::DataFileShort,
        Some(stored) if stored.length < need.length => Fault::BlockShort,
        Some(stored) if stored.bcsid < need.bcsid => Fault::BlockStale,
        Some(_) if inventory.is_unhealthy => Fault::ReplicaUnhealthy,
        Some(_) if replica.is_decommissioned => Fault::DatanodeDecommissioned,
        Some(_) => return None,
    })
}

/// Bytes that the replica with this index (from 1) has of a block group; 0 if it does not help to decode.
fn ec_length(ec: Ec, index: u32, group_length: u64) -> u64 {
    match (Layout::new(ec), (index as usize).checked_sub(1)) {
        (Ok(layout), Some(unit)) if unit < layout.decodable_units() => {
            layout.unit_length(group_length, unit)
        }
        _ => 0,
    }
}

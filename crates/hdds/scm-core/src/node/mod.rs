//! Datanode management: registration, health, operational state and command queues.
//!
//! This state is not replicated: every SCM learns it from registrations and heartbeats.

mod decommission;
mod forecast;
mod health;
mod heartbeat;
mod ownership;
pub(crate) mod prompts;
mod queue;
mod recent_blocks;
mod register;
mod space;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use hdds_proto::hdds::{DatanodeDetailsProto, MetadataStorageReportProto, StorageReportProto};
use hdds_types::{ContainerId, DatanodeId, NodeHealth, OperationalState};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::{Millis, convert};

pub use decommission::{DecommissionProgress, HostFailure, HostName, Task};
pub use hdds_types::network::DEFAULT_RACK;
pub use heartbeat::HeartbeatAnswer;
pub(crate) use ownership::Owners;
pub use ownership::{Admission, Caller, Duplicate, Machine, Probe};
pub use queue::{Command, CommandQueue};
pub use recent_blocks::RecentBlocks;
pub use register::Registration;

/// Layout version of this software (`HDDSLayoutFeature`, newest): datanodes must have the same.
pub const LAYOUT_VERSION: u32 = 10;

/// A datanode's index in [`Nodes`]. It is smaller than a UUID, which keeps replica records small.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct NodeIndex(pub u32);

/// A rack's index in [`Nodes`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Rack(pub u32);

/// The write delay from which a datanode counts as stalled. It reports that at once.
const STALLED_DELAY_MS: u64 = 5_000;

/// A registered datanode.
#[derive(Clone, Debug)]
pub struct Node {
    /// The datanode's index in [`Nodes`].
    pub index: NodeIndex,
    /// The datanode's UUID.
    pub id: DatanodeId,
    /// Addresses and ports as registered; network name and location filled in.
    pub details: Arc<DatanodeDetailsProto>,
    /// Whether the datanode has registered with this SCM at more than one address.
    pub(crate) has_moved: bool,
    /// The datanode's health, derived from its heartbeats.
    pub health: NodeHealth,
    /// The operational state that SCM has set for the datanode, such as IN_SERVICE.
    pub operational: OperationalState,
    /// When the operational state expires, in seconds since the epoch; 0 means never.
    pub operational_expiry: i64,
    /// The operational state that the datanode reports as persisted. SCM resends its command until
    /// this equals `operational`.
    pub persisted: OperationalState,
    /// The rack that the datanode is in.
    pub rack: Rack,
    /// The datanode's metadata layout version.
    pub metadata_layout: u32,
    /// When the datanode's last heartbeat arrived.
    pub last_heartbeat: Millis,
    /// Whether the datanode has missed a heartbeat. It gets no new work, long before it is stale.
    pub is_silent: bool,
    /// When the datanode last registered, or ended a silence.
    pub(crate) returned_at: Millis,
    /// When the datanode was last told to register again, until it has done so.
    pub(crate) registration_required_at: Option<Millis>,
    /// Since when the datanode has reported that no replication is queued or running.
    pub(crate) idle_since: Option<Millis>,
    /// Since when the datanode has reported no deletion of a replica, although one is pending.
    pub(crate) not_deleting_since: Option<Millis>,
    /// The latest reports of the datanode's data volumes.
    pub storage: Vec<StorageReportProto>,
    /// The latest reports of the datanode's metadata volumes, which hold its Raft logs.
    pub metadata_storage: Vec<MetadataStorageReportProto>,
    /// The bytes that the datanode has sent for container replication, as last reported.
    pub sent: Option<u64>,
    /// Whether the datanode repairs erasure-coded replicas in place, and reconstructs from corrupt
    /// ones. Java datanodes and earlier releases do not.
    pub repairs_cells: bool,
    /// Whether a container takes only the space that is written. Java datanodes and earlier releases reserve its full size.
    pub has_thin_containers: bool,
    /// The utilization of the datanode's Raft log writers.
    pub logs: LogWork,
    /// The decaying count of blocks recently allocated on the datanode.
    pub recent_blocks: RecentBlocks,
    /// The commands that wait for the datanode's next heartbeat.
    pub queue: CommandQueue,
    /// The containers of which the datanode has a replica.
    pub containers: FxHashSet<ContainerId>,
    /// The containers created on the datanode's pipelines that it has not reported yet, with their
    /// creation times.
    pub pending: BTreeMap<ContainerId, Millis>,
    /// The rack in which the datanode is counted as usable; `None` if it is not counted.
    pub(crate) counted: Option<Rack>,
}

/// The total busy time of a datanode's Raft log writers, from its node reports.
#[derive(Clone, Copy, Default, Debug)]
pub struct LogWork {
    /// The time of the last report and the total busy time in it, in milliseconds.
    last: Option<(Millis, u64)>,
    /// The start of the interval between the last two reports, and the average number of busy
    /// writers in it.
    lately: Option<(Millis, f64)>,
}

impl LogWork {
    /// The minimum interval between two reports for a meaningful utilization sample.
    const APART_MIN: Millis = 1_000;

    fn take(&mut self, worked: u64, now: Millis) {
        if let Some((then, before)) = self.last {
            let time = now.saturating_sub(then);
            if time < Self::APART_MIN {
                return;
            }
            // A restarted datanode counts its busy time from zero.
            let work = worked.checked_sub(before).map(|work| work as f64 / time as f64);
            self.lately = work.map(|work| (then, work));
        }
        self.last = Some((now, worked));
    }
}

impl Node {
    /// Returns the average number of busy Raft log writers; `None` unless the latest sample began
    /// at or after `since`.
    pub fn working_logs(&self, since: Millis) -> Option<f64> {
        self.logs.lately.filter(|(from, _)| *from >= since).map(|(_, working)| working)
    }

    /// Returns the write delay of the datanode's fastest Raft log volume, in milliseconds.
    pub fn log_delay(&self) -> u64 {
        let working = self.metadata_storage.iter().filter(|volume| volume.failed != Some(true));
        working.map(|volume| volume.delay.unwrap_or(0)).min().unwrap_or(0)
    }

    /// Whether the datanode is healthy and in service, so that it can get new pipelines and
    /// containers.
    pub fn is_usable(&self) -> bool {
        self.health == NodeHealth::Healthy && self.operational == OperationalState::InService
    }

    /// Whether its disks complete no writes.
    pub fn is_stalled(&self) -> bool {
        self.log_delay() >= STALLED_DELAY_MS
    }

    /// Whether a write to the datanode would hang: it has missed a heartbeat, or its disks have stalled.
    pub fn is_unresponsive(&self) -> bool {
        self.is_silent || self.is_stalled()
    }

    /// Whether the datanode is usable and has missed no heartbeat.
    pub fn takes_work(&self) -> bool {
        self.is_usable() && !self.is_silent
    }

    /// Whether the datanode sends heartbeats, i.e. is neither stale nor dead.
    pub fn is_alive(&self) -> bool {
        matches!(self.health, NodeHealth::Healthy | NodeHealth::HealthyReadonly)
    }

    /// Returns the number of data volumes that have not failed.
    pub fn healthy_volumes(&self) -> usize {
        self.storage.iter().filter(|volume| volume.failed != Some(true)).count()
    }

    /// Returns the number of Raft log volumes that have not failed.
    pub fn healthy_log_volumes(&self) -> usize {
        self.metadata_storage.iter().filter(|volume| volume.failed != Some(true)).count()
    }

    /// Returns the datanode's network location, which is the path of its rack.
    pub fn location(&self) -> &str {
        self.details.network_location.as_deref().unwrap_or(DEFAULT_RACK)
    }
}

/// All datanodes that have registered, and the ids of the origin datanodes that replicas name.
#[derive(Default)]
pub struct Nodes {
    ids: Vec<DatanodeId>,
    indexes: FxHashMap<DatanodeId, NodeIndex>,
    /// The datanodes by index; `None` for an id that has not registered.
    nodes: Vec<Option<Box<Node>>>,
    registered: usize,
    racks: Vec<Arc<str>>,
    /// The number of healthy, in-service datanodes in each rack; see [`Self::count`].
    usable: Vec<usize>,
}

impl Nodes {
    /// Returns the index of a datanode id, and assigns one if the id is new.
    pub(crate) fn intern(&mut self, id: DatanodeId) -> NodeIndex {
        if let Some(index) = self.indexes.get(&id) {
            return *index;
        }
        let index = NodeIndex(u32::try_from(self.ids.len()).unwrap_or(u32::MAX));
        self.ids.push(id);
        self.nodes.push(None);
        self.indexes.insert(id, index);
        index
    }

    /// Returns the index of a rack, and assigns one if the rack is new.
    pub(crate) fn rack(&mut self, location: &str) -> Rack {
        let known = self.racks.iter().position(|rack| **rack == *location);
        let place = known.unwrap_or_else(|| {
            self.racks.push(location.into());
            self.racks.len() - 1
        });
        Rack(place as u32)
    }

    /// Returns the number of racks that have a healthy, in-service datanode.
    pub fn usable_racks(&self) -> usize {
        self.usable.iter().filter(|count| **count > 0).count()
    }

    /// Returns each rack with its number of healthy, in-service datanodes.
    pub(crate) fn usable_by_rack(&self) -> impl Iterator<Item = (Rack, usize)> {
        (0..).map(Rack).zip(self.usable.iter().copied())
    }

    /// Updates the per-rack counts of usable datanodes. Call it when a datanode registers, or its
    /// health or operational state changes.
    pub(crate) fn count(&mut self, index: NodeIndex) {
        let Some(node) = self.at_mut(index) else { return };
        let rack = node.is_usable().then_some(node.rack);
        let before = std::mem::replace(&mut node.counted, rack);
        self.recount(before, rack);
    }

    /// Recounts all usable datanodes, since their operational states may have changed while another
    /// SCM was the leader.
    pub(crate) fn count_all(&mut self) {
        for at in 0..self.nodes.len() {
            self.count(NodeIndex(at as u32));
        }
    }

    fn recount(&mut self, before: Option<Rack>, now: Option<Rack>) {
        self.usable.resize(self.racks.len(), 0);
        if let Some(count) = before.and_then(|rack| self.usable.get_mut(rack.0 as usize)) {
            *count -= 1;
        }
        if let Some(count) = now.and_then(|rack| self.usable.get_mut(rack.0 as usize)) {
            *count += 1;
        }
    }

    /// Returns the datanode id at an index.
    pub fn id(&self, index: NodeIndex) -> Option<DatanodeId> {
        self.ids.get(index.0 as usize).copied()
    }

    /// Returns the registered datanode with this id.
    pub fn get(&self, id: DatanodeId) -> Option<&Node> {
        self.at(*self.indexes.get(&id)?)
    }

    pub(crate) fn get_mut(&mut self, id: DatanodeId) -> Option<&mut Node> {
        self.at_mut(*self.indexes.get(&id)?)
    }

    /// Returns the registered datanode at this index.
    pub fn at(&self, index: NodeIndex) -> Option<&Node> {
        self.nodes.get(index.0 as usize)?.as_deref()
    }

    pub(crate) fn at_mut(&mut self, index: NodeIndex) -> Option<&mut Node> {
        self.nodes.get_mut(index.0 as usize)?.as_deref_mut()
    }

    /// Registered datanodes, in order of registration.
    pub fn iter(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().flatten().map(|node| &**node)
    }

    /// Returns the number of registered datanodes.
    pub fn len(&self) -> usize {
        self.registered
    }

    /// Whether no datanode is registered.
    pub fn is_empty(&self) -> bool {
        self.registered == 0
    }

    /// Returns the number of healthy, in-service datanodes, which can get new pipelines.
    pub fn usable(&self) -> usize {
        self.usable.iter().sum()
    }

    /// Current details of a datanode, for pipelines that go to clients.
    pub fn details(&self, id: DatanodeId) -> Option<&Arc<DatanodeDetailsProto>> {
        self.get(id).map(|node| &node.details)
    }

    /// A datanode by IP address or host name.
    pub fn by_address(&self, address: &str) -> Option<&Node> {
        self.iter().find(|node| has_address(node, address))
    }

    /// Removes a datanode's registration, so that it must register again.
    pub(crate) fn forget(&mut self, index: NodeIndex) {
        let gone = self.nodes.get_mut(index.0 as usize).and_then(Option::take);
        self.registered -= usize::from(gone.is_some());
        self.recount(gone.and_then(|node| node.counted), None);
    }

    /// Removes the containers for which `is_there` is false from every datanode's container set.
    pub(crate) fn retain_containers(&mut self, is_there: impl Fn(ContainerId) -> bool) {
        for node in self.nodes.iter_mut().flatten() {
            node.containers.retain(|container| is_there(*container));
        }
    }

    pub(crate) fn insert(&mut self, node: Node) {
        if let Some(place) = self.nodes.get_mut(node.index.0 as usize) {
            self.registered += usize::from(place.is_none());
            *place = Some(Box::new(node));
        }
    }
}

fn has_address(node: &Node, address: &str) -> bool {
    node.details.ip_address == address || node.details.host_name == address
}

/// Fills in all three protobuf forms of the datanode's id, as a Java SCM sends them.
pub(crate) fn complete(mut details: DatanodeDetailsProto, id: DatanodeId) -> DatanodeDetailsProto {
    details.uuid = Some(id.to_string());
    details.uuid128 = Some(convert::uuid_proto(id.0));
    details.id = Some(convert::datanode_id_proto(id));
    details
}

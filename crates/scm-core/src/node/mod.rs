//! Datanodes: who they are, how they are, what they are told.
//!
//! Nothing here is replicated: every SCM learns it from registrations and heartbeats.

mod decommission;
mod forecast;
mod health;
mod heartbeat;
mod queue;
mod recent_blocks;
mod register;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use hdds_proto::hdds::{DatanodeDetailsProto, MetadataStorageReportProto, StorageReportProto};
use hdds_types::{ContainerId, DatanodeId, NodeHealth, OperationalState};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::{Millis, Rules, convert};

pub use decommission::{DecommissionProgress, HostFailure, HostName, Task};
pub use hdds_types::network::DEFAULT_RACK;
pub use heartbeat::HeartbeatAnswer;
pub use queue::{Command, CommandQueue};
pub use recent_blocks::RecentBlocks;
pub use register::Registration;

/// Layout version of this software (`HDDSLayoutFeature`, newest): datanodes must have the same.
pub const LAYOUT_VERSION: u32 = 10;

/// A datanode's place in [`Nodes`]; small, so that replicas stay small.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct NodeIndex(pub u32);

/// A rack's place in [`Nodes`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Rack(pub u32);

/// A registered datanode.
#[derive(Clone, Debug)]
pub struct Node {
    /// Its place.
    pub index: NodeIndex,
    /// Id.
    pub id: DatanodeId,
    /// Addresses and ports as registered; network name and location filled in.
    pub details: Arc<DatanodeDetailsProto>,
    /// How it is.
    pub health: NodeHealth,
    /// What it is meant to do.
    pub operational: OperationalState,
    /// When that ends, in seconds since the epoch; 0 = never.
    pub operational_expiry: i64,
    /// What it says itself that it is meant to do: it is told until both agree.
    pub persisted: OperationalState,
    /// Where it stands.
    pub rack: Rack,
    /// Layout of its data.
    pub metadata_layout: u32,
    /// When it was last heard.
    pub last_heartbeat: Millis,
    /// Data volumes.
    pub storage: Vec<StorageReportProto>,
    /// Metadata volumes.
    pub metadata_storage: Vec<MetadataStorageReportProto>,
    /// Bytes of containers that it has sent to others, as it told last.
    pub sent: Option<u64>,
    /// It repairs erasure-coded replicas in place, and reconstructs from corrupt ones. Java datanodes and earlier releases do not.
    pub repairs_cells: bool,
    /// How busy its Raft logs are.
    pub logs: LogWork,
    /// Blocks that it was given lately.
    pub recent_blocks: RecentBlocks,
    /// What to tell it.
    pub queue: CommandQueue,
    /// Containers it holds copies of.
    pub containers: FxHashSet<ContainerId>,
    /// Containers made for it that it has not reported, and since when.
    pub pending: BTreeMap<ContainerId, Millis>,
    /// The rack in which it is counted as usable.
    pub(crate) counted: Option<Rack>,
}

/// How long the writers of a datanode's Raft logs have worked, all together, as far as it tells.
#[derive(Clone, Copy, Default, Debug)]
pub struct LogWork {
    /// When it was last reported, and how much it was then, in milliseconds.
    last: Option<(Millis, u64)>,
    /// Since when, and how many writers worked at a time between the last two reports, on average.
    lately: Option<(Millis, f64)>,
}

impl LogWork {
    /// Two reports that follow at once tell nothing.
    const APART_MIN: Millis = 1_000;

    fn take(&mut self, worked: u64, now: Millis) {
        if let Some((then, before)) = self.last {
            let time = now.saturating_sub(then);
            if time < Self::APART_MIN {
                return;
            }
            // A datanode that was started again counts from zero.
            let work = worked.checked_sub(before).map(|work| work as f64 / time as f64);
            self.lately = work.map(|work| (then, work));
        }
        self.last = Some((now, worked));
    }
}

impl Node {
    /// How many writers of Raft logs work at a time, if that was observed since then.
    pub fn working_logs(&self, since: Millis) -> Option<f64> {
        self.logs.lately.filter(|(from, _)| *from >= since).map(|(_, working)| working)
    }

    /// How long a write waits for the fastest of its Raft logs, in milliseconds.
    pub fn log_delay(&self) -> u64 {
        let working = self.metadata_storage.iter().filter(|volume| volume.failed != Some(true));
        working.map(|volume| volume.delay.unwrap_or(0)).min().unwrap_or(0)
    }

    /// Takes new pipelines and containers.
    pub fn is_usable(&self) -> bool {
        self.health == NodeHealth::Healthy && self.operational == OperationalState::InService
    }

    /// Heartbeats arrive.
    pub fn is_alive(&self) -> bool {
        matches!(self.health, NodeHealth::Healthy | NodeHealth::HealthyReadonly)
    }

    /// Data volumes that work.
    pub fn healthy_volumes(&self) -> usize {
        self.storage.iter().filter(|volume| volume.failed != Some(true)).count()
    }

    /// Volumes for Raft logs that work.
    pub fn healthy_log_volumes(&self) -> usize {
        self.metadata_storage.iter().filter(|volume| volume.failed != Some(true)).count()
    }

    /// Some data volume has more than `bytes` to give, and some metadata volume more than
    /// `metadata_bytes` (`SCMCommonPlacementPolicy.hasEnoughSpace`).
    pub fn has_space(&self, bytes: u64, metadata_bytes: u64) -> bool {
        let data = self.storage.iter().any(|volume| usable_bytes(volume) > bytes);
        let metadata = self.metadata_storage.iter().any(|volume| {
            volume.failed != Some(true) && volume.remaining.unwrap_or(0) > metadata_bytes
        });
        data && metadata
    }

    /// Its disks allow another pipeline: they have free space, and are not too slow.
    pub fn has_disks_for_pipeline(&self, rules: &Rules) -> bool {
        self.has_space(rules.container_bytes, rules.metadata_free_bytes_min)
            && self.log_delay() < rules.log_delay_max_ms
    }

    /// Every data volume has failed or is down to the space that it must keep free.
    pub fn is_full(&self) -> bool {
        let is_full = |volume: &StorageReportProto| {
            volume.failed() || volume.remaining() <= volume.free_space_to_spare()
        };
        !self.storage.is_empty() && self.storage.iter().all(is_full)
    }

    /// Bytes that its data volumes can still take.
    pub fn usable_bytes(&self) -> u64 {
        self.storage.iter().map(usable_bytes).sum()
    }

    /// The most that one of its data volumes can still take.
    pub fn largest_free_bytes(&self) -> u64 {
        self.storage.iter().map(usable_bytes).max().unwrap_or(0)
    }

    /// Bytes of its data volumes that are used, and all that they have.
    pub fn used_and_capacity(&self) -> (u64, u64) {
        let capacity: u64 = self.storage.iter().filter_map(|volume| volume.capacity).sum();
        let remaining: u64 = self.storage.iter().filter_map(|volume| volume.remaining).sum();
        (capacity.saturating_sub(remaining), capacity)
    }

    /// How full its data volumes are, in thousandths.
    pub fn fullness(&self) -> u64 {
        let (used, capacity) = self.used_and_capacity();
        used.saturating_mul(1000).checked_div(capacity).unwrap_or(1000)
    }

    /// Its volumes hold another container of `bytes` besides those that it was given and has not
    /// reported since `forget_before` (`PendingContainerTracker`).
    pub fn has_space_for_container(&self, bytes: u64, forget_before: Millis) -> bool {
        let pending = self.pending.values().filter(|since| **since >= forget_before).count();
        let volumes = self.storage.iter();
        let slots: u64 = volumes.map(|volume| usable_bytes(volume) / bytes.max(1)).sum();
        slots > pending as u64
    }

    /// Rack.
    pub fn location(&self) -> &str {
        self.details.network_location.as_deref().unwrap_or(DEFAULT_RACK)
    }
}

/// All datanodes that ever registered, and origins that replicas name.
#[derive(Default)]
pub struct Nodes {
    ids: Vec<DatanodeId>,
    indexes: FxHashMap<DatanodeId, NodeIndex>,
    /// By place; those that never registered have none.
    nodes: Vec<Option<Box<Node>>>,
    registered: usize,
    racks: Vec<Arc<str>>,
    /// Datanodes that take data, by rack; see [`Self::count`].
    usable: Vec<usize>,
}

impl Nodes {
    /// The place of an id, made if new.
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

    /// The place of a rack, made if new.
    pub(crate) fn rack(&mut self, location: &str) -> Rack {
        let known = self.racks.iter().position(|rack| **rack == *location);
        let place = known.unwrap_or_else(|| {
            self.racks.push(location.into());
            self.racks.len() - 1
        });
        Rack(place as u32)
    }

    /// Racks with datanodes that take data.
    pub fn usable_racks(&self) -> usize {
        self.usable.iter().filter(|count| **count > 0).count()
    }

    /// Each rack with the number of its datanodes that take data.
    pub(crate) fn usable_by_rack(&self) -> impl Iterator<Item = (Rack, usize)> {
        (0..).map(Rack).zip(self.usable.iter().copied())
    }

    /// To be called when a datanode has come, is in another state or has another task.
    pub(crate) fn count(&mut self, index: NodeIndex) {
        let Some(node) = self.at_mut(index) else { return };
        let rack = node.is_usable().then_some(node.rack);
        let before = std::mem::replace(&mut node.counted, rack);
        self.recount(before, rack);
    }

    /// To be called when datanodes were given other tasks while another SCM led.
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

    /// The id of a place.
    pub fn id(&self, index: NodeIndex) -> Option<DatanodeId> {
        self.ids.get(index.0 as usize).copied()
    }

    /// A registered datanode.
    pub fn get(&self, id: DatanodeId) -> Option<&Node> {
        self.at(*self.indexes.get(&id)?)
    }

    pub(crate) fn get_mut(&mut self, id: DatanodeId) -> Option<&mut Node> {
        self.at_mut(*self.indexes.get(&id)?)
    }

    /// A registered datanode by place.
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

    /// How many are registered.
    pub fn len(&self) -> usize {
        self.registered
    }

    /// Whether none is registered.
    pub fn is_empty(&self) -> bool {
        self.registered == 0
    }

    /// How many take new pipelines.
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

    /// It counts as never registered.
    pub(crate) fn forget(&mut self, index: NodeIndex) {
        let gone = self.nodes.get_mut(index.0 as usize).and_then(Option::take);
        self.registered -= usize::from(gone.is_some());
        self.recount(gone.and_then(|node| node.counted), None);
    }

    /// Takes containers that are gone from every datanode.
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

/// Bytes that a data volume can still take; none when it failed.
fn usable_bytes(volume: &StorageReportProto) -> u64 {
    if volume.failed == Some(true) {
        return 0;
    }
    let promised =
        volume.committed.unwrap_or(0).saturating_add(volume.free_space_to_spare.unwrap_or(0));
    volume.remaining.unwrap_or(0).saturating_sub(promised)
}

fn has_address(node: &Node, address: &str) -> bool {
    node.details.ip_address == address || node.details.host_name == address
}

/// Details with every form of the id, as a Java SCM sends them.
pub(crate) fn complete(mut details: DatanodeDetailsProto, id: DatanodeId) -> DatanodeDetailsProto {
    details.uuid = Some(id.to_string());
    details.uuid128 = Some(convert::uuid_proto(id.0));
    details.id = Some(convert::datanode_id_proto(id));
    details
}

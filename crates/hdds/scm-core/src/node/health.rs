//! Tracks datanode health from heartbeats: HEALTHY → STALE → DEAD and back (`NodeStateManager`).

use hdds_types::{ContainerId, ContainerState, DatanodeId, NodeHealth, OperationalState};
use smallvec::SmallVec;

use super::Node;
use crate::{Core, Millis};

/// The maximum replicas of a dead datanode that are removed while SCM's lock is held.
const BURIED_PER_STEP_MAX: usize = 50;
/// The maximum datanodes whose health state changes while SCM's lock is held.
const TURNS_PER_STEP_MAX: usize = 4;

impl NodeTimes {
    /// Returns a datanode's next health state, from the time since its last heartbeat and its
    /// layout version.
    fn next(&self, health: NodeHealth) -> NodeHealth {
        let fresh = self.silent_ms < self.stale_after_ms;
        match health {
            NodeHealth::Healthy | NodeHealth::HealthyReadonly if !fresh => NodeHealth::Stale,
            NodeHealth::Stale if fresh => NodeHealth::HealthyReadonly,
            NodeHealth::Dead if fresh => NodeHealth::HealthyReadonly,
            NodeHealth::Stale if self.silent_ms >= self.dead_after_ms => NodeHealth::Dead,
            NodeHealth::HealthyReadonly if self.layout_fits => NodeHealth::Healthy,
            NodeHealth::Healthy if !self.layout_fits => NodeHealth::HealthyReadonly,
            unchanged => unchanged,
        }
    }
}

struct NodeTimes {
    silent_ms: Millis,
    stale_after_ms: Millis,
    dead_after_ms: Millis,
    layout_fits: bool,
}

impl Core {
    /// Updates the health states of the datanodes; called periodically
    /// (`ozone.scm.heartbeat.thread.interval`). Returns true if more datanodes may need an update.
    pub fn check_nodes(&mut self, now: Millis) -> bool {
        self.check_reports_complete(now);
        let layout = self.ledger.layout_version();
        let has_changed =
            |node: &&Node| self.times_of(node, layout, now).next(node.health) != node.health;
        let changed: SmallVec<[DatanodeId; TURNS_PER_STEP_MAX]> = self
            .nodes
            .iter()
            .filter(has_changed)
            .map(|node| node.id)
            .take(TURNS_PER_STEP_MAX)
            .collect();
        for id in &changed {
            self.check_node(*id, now);
        }
        self.mark_silent_nodes(now) || changed.len() == TURNS_PER_STEP_MAX
    }

    /// Marks datanodes that have missed a heartbeat, and gives their replications to others.
    /// Returns true if there may be more.
    fn mark_silent_nodes(&mut self, now: Millis) -> bool {
        let is_late = |node: &&Node| {
            !node.is_silent && now.saturating_sub(node.last_heartbeat) >= self.rules.silent_after_ms
        };
        let late = self.nodes.iter().filter(is_late).take(TURNS_PER_STEP_MAX);
        let late: SmallVec<[_; TURNS_PER_STEP_MAX]> = late.map(|node| node.index).collect();
        for index in &late {
            if let Some(node) = self.nodes.at_mut(*index) {
                node.is_silent = true;
            }
            self.reassign_replications(*index);
        }
        late.len() == TURNS_PER_STEP_MAX
    }

    fn times_of(&self, node: &Node, layout: u32, now: Millis) -> NodeTimes {
        NodeTimes {
            silent_ms: now.saturating_sub(node.last_heartbeat),
            stale_after_ms: self.rules.stale_after_ms,
            dead_after_ms: self.rules.dead_after_ms,
            layout_fits: node.metadata_layout >= layout,
        }
    }

    /// Removes the next batch of replicas of dead datanodes from SCM's records. Returns true if
    /// more remain.
    pub fn bury_some(&mut self, now: Millis) -> bool {
        let Some((node, mut containers)) = self.burials.pop() else { return false };
        let rest = containers.len().saturating_sub(BURIED_PER_STEP_MAX);
        for container in containers.split_off(rest) {
            let state = self.ledger.container(container).map(|container| container.state);
            if state == Some(ContainerState::Open) {
                self.close_container(container, now);
            }
            self.drop_replica(container, node);
        }
        if !containers.is_empty() {
            self.burials.push((node, containers));
        }
        !self.burials.is_empty()
    }

    /// Credits every datanode with the time `missed`, during which this SCM was suspended or
    /// starved of resources and could not receive heartbeats.
    pub fn forgive_silence(&mut self, missed: Millis, now: Millis) {
        let ids: Vec<DatanodeId> = self.nodes.iter().map(|node| node.id).collect();
        for id in ids {
            if let Some(node) = self.nodes.get_mut(id) {
                node.last_heartbeat = node.last_heartbeat.saturating_add(missed).min(now);
            }
        }
    }

    /// Applies health transitions to one datanode until its state is stable.
    pub(super) fn check_node(&mut self, id: DatanodeId, now: Millis) {
        let layout = self.ledger.layout_version();
        loop {
            let Some(node) = self.nodes.get(id) else { return };
            let next = self.times_of(node, layout, now).next(node.health);
            if next == node.health {
                return;
            }
            let Some(node) = self.nodes.get_mut(id) else { return };
            let resurrected = node.health == NodeHealth::Dead;
            node.health = next;
            let index = node.index;
            self.nodes.count(index);
            if resurrected {
                // The datanode's replicas were removed when it was declared dead. Registering again
                // brings a full report.
                self.require_registration(id, now);
            }
            match next {
                NodeHealth::Stale => self.close_pipelines_of(id, now),
                NodeHealth::Dead => self.bury(id, now),
                NodeHealth::Healthy => self.want_pipelines(),
                NodeHealth::HealthyReadonly => {}
            }
        }
    }

    /// Handles a dead datanode (`DeadNodeHandler`): closes its pipelines and, unless it is in
    /// maintenance, removes its replicas. They stop counting at once, although the removal may take
    /// several steps.
    pub(super) fn bury(&mut self, id: DatanodeId, now: Millis) {
        self.close_pipelines_of(id, now);
        let Some(node) = self.nodes.get_mut(id) else { return };
        node.queue.clear();
        let (index, operational) = (node.index, node.operational);
        let containers: Vec<ContainerId> = node.containers.iter().copied().collect();
        self.replication_loses(index);
        self.deletion.forget_node(id);
        if operational != OperationalState::InMaintenance && !planted!(self, DeadCopiesCount) {
            self.burials.push((index, containers));
            self.bury_some(now);
        }
    }
}

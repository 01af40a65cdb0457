//! Decommissioning and maintenance of datanodes (`NodeDecommissionManager`,
//! `DatanodeAdminMonitorImpl`).
//!
//! ```text
//!  decommission ─► DECOMMISSIONING ─► pipelines removed, containers replicated elsewhere ─► DECOMMISSIONED
//!  maintenance  ─► ENTERING_MAINTENANCE ─► likewise, with fewer replicas ─► IN_MAINTENANCE ─► expiry ─► IN_SERVICE
//! ```
//! Each datanode stores and reports its own operational state, so a new leader or a restarted SCM
//! continues the process.

use std::collections::{BTreeMap, BTreeSet};

use hdds_types::{
    ContainerId, ContainerState, DatanodeId, NodeHealth, OperationalState, ReplicationConfig,
};

use super::{Command, Node, NodeIndex};
use crate::ledger::Container;
use crate::{Core, Millis};

/// The maximum containers of a draining datanode that are checked while SCM's lock is held.
const EXAMINED_PER_STEP_MAX: usize = 500;

/// A host that an operator named in a decommission, maintenance or recommission request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostName {
    /// The host as the operator typed it, including any port.
    pub text: String,
    /// The host name or IP address without the port.
    pub host: String,
    /// Any port of the datanode, which distinguishes several datanodes on one host.
    pub port: Option<u32>,
    /// The IP addresses that the host name resolves to.
    pub addresses: Vec<String>,
}

/// The reason why an admin request was rejected for a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostFailure {
    /// The host as it was named, or `AllHosts`.
    pub host: String,
    /// The error message for the operator.
    pub error: String,
}

/// The way in which an operator takes datanodes out of service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Task {
    /// Remove the datanode permanently.
    Decommission,
    /// Take the datanode out of service temporarily.
    Maintenance {
        /// The end of the maintenance, in seconds since the epoch; 0 means until it is
        /// recommissioned.
        until: i64,
    },
}

/// The progress of a datanode that is being decommissioned or entering maintenance.
#[derive(Clone, Default, Debug)]
pub struct DecommissionProgress {
    /// When SCM began to drain the datanode, by the wall clock.
    pub since_ms: Millis,
    pub(super) began: Millis,
    /// The number of pipelines that the datanode still belongs to.
    pub pipelines: usize,
    /// When the datanode's last pipeline will be removed.
    pub(super) pipelines_go_ms: Millis,
    /// The datanode's containers that do not have enough replicas elsewhere yet.
    pub lacking: BTreeSet<ContainerId>,
    /// The datanode's containers that are not closed yet.
    pub unclosed: BTreeSet<ContainerId>,
    /// The number of containers that no longer need this datanode's replica.
    pub ready: usize,
    /// The bytes of all containers on the datanode, as of the last complete check.
    pub bytes: u64,
    /// The bytes of the containers that no longer need this datanode's replica.
    pub bytes_ready: u64,
    /// The bytes of the datanode's containers that are being replicated.
    pub(super) bytes_coming: u64,
    /// The cluster's total of replicated bytes when the draining began.
    pub(super) sent_before: u64,
    /// The check of the datanode's containers that is in progress, if any.
    round: Option<Round>,
    /// Whether the last check found every container closed and sufficiently replicated elsewhere.
    is_clear: bool,
}

/// One pass over all containers of a draining datanode.
#[derive(Clone, Default, Debug)]
struct Round {
    rest: Vec<ContainerId>,
    seen: ContainerTally,
}

/// The counts that a pass over a draining datanode's containers has gathered so far.
#[derive(Clone, Default, Debug)]
struct ContainerTally {
    lacking: BTreeSet<ContainerId>,
    unclosed: BTreeSet<ContainerId>,
    ready: usize,
    bytes: u64,
    bytes_ready: u64,
    bytes_coming: u64,
}

impl DecommissionProgress {
    /// Whether the datanode holds data and all of it is sufficiently replicated elsewhere.
    pub(super) fn is_ready(&self) -> bool {
        self.bytes > 0 && self.bytes_ready >= self.bytes
    }
}

impl Core {
    /// Returns the datanodes whose decommissioning or maintenance is tracked, each with its
    /// progress.
    pub fn decommissions(&self) -> impl Iterator<Item = (&Node, &DecommissionProgress)> {
        self.leader
            .decommissions
            .iter()
            .filter_map(|(id, progress)| Some((self.nodes.get(*id)?, progress)))
    }

    /// Starts decommissioning or maintenance on the hosts, and returns the failures. An unknown
    /// host, or too few remaining datanodes without `force`, rejects the whole request.
    pub fn dismiss(
        &mut self,
        hosts: &[HostName],
        task: Task,
        force: bool,
        now: Millis,
    ) -> Vec<HostFailure> {
        let (nodes, mut failures) = self.named(hosts);
        if !failures.is_empty() {
            return failures;
        }
        if !force && let Some(error) = self.too_few_without(&nodes, task) {
            return vec![HostFailure { host: "AllHosts".to_owned(), error }];
        }
        for (host, id) in nodes {
            if let Err(error) = self.dismiss_one(id, task, now) {
                failures.push(HostFailure { host, error });
            }
        }
        failures
    }

    fn dismiss_one(&mut self, id: DatanodeId, task: Task, now: Millis) -> Result<(), String> {
        let Some(node) = self.nodes.get(id) else { return Ok(()) };
        let (state, name) = (node.operational, full_name(node));
        use OperationalState as S;
        match (task, state) {
            (Task::Decommission, S::InService) => self.assign(id, S::Decommissioning, 0, now),
            (Task::Decommission, S::Decommissioning | S::Decommissioned) => {}
            (Task::Decommission, _) => {
                return Err(format!("Cannot decommission node {name} in state {state}"));
            }
            (Task::Maintenance { until }, S::InService) => {
                self.assign(id, S::EnteringMaintenance, until, now);
            }
            // The datanode is in maintenance already, so only the end time changes.
            (Task::Maintenance { until }, S::EnteringMaintenance | S::InMaintenance) => {
                self.assign(id, state, until, now);
            }
            (Task::Maintenance { .. }, _) => {
                return Err(format!("Cannot start maintenance on node {name} in state {state}"));
            }
        }
        Ok(())
    }

    /// Takes datanodes back into service.
    pub fn recommission(&mut self, hosts: &[HostName], now: Millis) -> Vec<HostFailure> {
        let (nodes, failures) = self.named(hosts);
        if failures.is_empty() {
            for (_, id) in nodes {
                self.assign(id, OperationalState::InService, 0, now);
            }
        }
        failures
    }

    /// Resolves the hosts that an operator named to datanode ids, and returns the failures
    /// separately.
    fn named(&self, hosts: &[HostName]) -> (Vec<(String, DatanodeId)>, Vec<HostFailure>) {
        let (mut nodes, mut failures) = (Vec::new(), Vec::new());
        for host in hosts {
            match self.find_host(host) {
                Ok(id) => nodes.push((host.text.clone(), id)),
                Err(error) => failures.push(HostFailure { host: host.text.clone(), error }),
            }
        }
        (nodes, failures)
    }

    fn find_host(&self, host: &HostName) -> Result<DatanodeId, String> {
        let is_here = |node: &&Node| {
            node.details.host_name == host.host
                || node.details.ip_address == host.host
                || host.addresses.contains(&node.details.ip_address)
        };
        let has_port = |node: &&Node| {
            host.port.is_none_or(|port| node.details.ports.iter().any(|own| own.value == port))
        };
        let here: Vec<&Node> = self.nodes.iter().filter(is_here).collect();
        let matching: Vec<&Node> = here.iter().copied().filter(has_port).collect();
        let (name, text) = (&host.host, "Please check the");
        match (&here[..], &matching[..]) {
            ([], _) => {
                let address = host.addresses.first().unwrap_or(name);
                Err(format!(
                    "Host {name} ({address}) is not running any datanodes registered with SCM. {text} host name."
                ))
            }
            (_, [only]) => Ok(only.id),
            ([_], []) => Err(format!(
                "Host {name} is running a datanode registered with SCM, but the port number doesn't match. {text} \
                 port number."
            )),
            // A reformatted datanode has a new id and the same ports. The one with the latest
            // heartbeat is the current one.
            (_, [first, others @ ..]) if others.iter().all(|other| same_ports(first, other)) => {
                let last = matching.iter().map(|node| node.last_heartbeat).max();
                let mut newest = matching.iter().filter(|node| Some(node.last_heartbeat) == last);
                match (newest.next(), newest.next()) {
                    (Some(node), None) => Ok(node.id),
                    _ => Err(format!(
                        "Host {name} has multiple datanodes registered with SCM with the same port numbers, but none \
                         have a newest heartbeat."
                    )),
                }
            }
            _ => Err(format!(
                "Host {name} is running multiple datanodes registered with SCM, but no port numbers match. {text} port \
                 number."
            )),
        }
    }

    /// Returns an error message if the datanodes that remain in service would be too few to hold
    /// the required replicas.
    fn too_few_without(&self, nodes: &[(String, DatanodeId)], task: Task) -> Option<String> {
        let least = |replication: ReplicationConfig| match (task, replication) {
            (Task::Decommission, _) => replication.required_nodes(),
            (_, ReplicationConfig::Ec(ec)) => {
                (ec.data + self.rules.maintenance_parts_spare) as usize
            }
            _ => self.rules.maintenance_copies_min.min(replication.required_nodes()),
        };
        let needed = self.ledger.replications().map(least).max().unwrap_or(0);
        let serving = self.nodes.usable();
        let going = nodes.iter().filter_map(|(_, id)| self.nodes.get(*id));
        let going = going.filter(|node| node.is_usable()).count();
        if going == 0 || serving - going >= needed {
            return None;
        }
        let (verb, cannot, after) = match task {
            Task::Decommission => ("decommission", "decommission", "decommission"),
            Task::Maintenance { .. } => {
                ("start maintenance for", "enter maintenance mode", "maintenance")
            }
        };
        let others = self.nodes.len() - serving;
        let needs_them = |container: &&Container| {
            container.state != ContainerState::Deleted
                && least(container.replication) > serving - going
        };
        let mut containers =
            self.ledger.containers_from(ContainerId(0)).filter(needs_them).peekable();
        let cause = match containers.peek().is_some() && containers.all(Container::is_archive) {
            true => {
                "Only the archive of the namespace needs them; see docs/recover/archive.md#turn-it-off. "
            }
            false => "",
        };
        Some(format!(
            "Insufficient nodes. Tried to {verb} {} nodes out of {serving} IN-SERVICE HEALTHY and {others} not \
             IN-SERVICE or not HEALTHY nodes. Cannot {cannot} as a minimum of {needed} IN-SERVICE HEALTHY nodes are \
             required to maintain replication after {after}. {cause}",
            nodes.len()
        ))
    }

    /// Sets a datanode's operational state and sends it the command to persist that state.
    fn assign(&mut self, id: DatanodeId, state: OperationalState, expiry: i64, now: Millis) {
        let Some(node) = self.nodes.get_mut(id) else { return };
        if (node.operational, node.operational_expiry) == (state, expiry) {
            return;
        }
        let (index, before, health) = (node.index, node.operational, node.health);
        (node.operational, node.operational_expiry) = (state, expiry);
        self.note(format!("datanode {id} changed from {before} to {state}"));
        self.send(id, Command::SetOperationalState { state, expiry });
        self.task_has_changed(index);
        if state == OperationalState::InService {
            self.leader.decommissions.remove(&id);
            self.want_pipelines();
            if health == NodeHealth::Dead {
                // The dead datanode's replicas counted only while it was in maintenance.
                self.bury(id, now);
            }
        }
    }

    /// Updates the usable counts and rechecks a datanode's containers after its operational state
    /// has changed, since its replicas now count differently.
    pub(crate) fn task_has_changed(&mut self, node: NodeIndex) {
        self.nodes.count(node);
        self.review_node(node);
    }

    /// Advances the datanodes that are being decommissioned or are in maintenance. Returns true if
    /// more work is ready now.
    pub fn monitor_decommission(&mut self, now: Millis) -> bool {
        if self.leader_term.is_none() {
            return false;
        }
        let absent: Vec<(DatanodeId, OperationalState)> = self
            .nodes
            .iter()
            .filter(|node| node.operational != OperationalState::InService)
            .map(|node| (node.id, node.operational))
            .collect();
        if self.safe_mode.is_active() {
            // Pipelines of out-of-service datanodes do not count towards leaving safe mode, and may
            // use up the pipeline limit.
            for (id, _) in absent {
                self.close_pipelines_of(id, now);
                self.remove_closed_pipelines_of(id, now);
            }
            return false;
        }
        // Handle datanodes that return to service first: a draining datanode must not rely on
        // replicas that are declared lost in the same run.
        let (back, absent): (Vec<_>, Vec<_>) =
            absent.into_iter().partition(|(id, _)| self.is_back(*id, now));
        for (id, _) in back {
            self.assign(id, OperationalState::InService, 0, now);
        }
        let mut is_busy = false;
        for (id, state) in absent {
            if let OperationalState::Decommissioning | OperationalState::EnteringMaintenance = state
            {
                is_busy |= self.follow_one(id, now);
            }
        }
        let stays = |id: &DatanodeId, nodes: &super::Nodes| {
            nodes.get(*id).is_some_and(|node| node.operational != OperationalState::InService)
        };
        let nodes = &self.nodes;
        self.leader.decommissions.retain(|id, _| stays(id, nodes));
        is_busy
    }

    /// Whether a datanode returns to IN_SERVICE: its maintenance has expired, or it died while
    /// draining and is treated like any dead datanode.
    fn is_back(&self, id: DatanodeId, now: Millis) -> bool {
        let Some(node) = self.nodes.get(id) else { return false };
        let until = node.operational_expiry.max(0).cast_unsigned().saturating_mul(1000);
        match node.operational {
            OperationalState::EnteringMaintenance | OperationalState::InMaintenance
                if until > 0 && self.ledger.earliest_wall(now) >= until =>
            {
                true
            }
            OperationalState::Decommissioning | OperationalState::EnteringMaintenance => {
                node.health == NodeHealth::Dead
            }
            _ => false,
        }
    }

    fn follow_one(&mut self, id: DatanodeId, now: Millis) -> bool {
        // The last writable pipelines stay open until their substitute is.
        let began = self.leader.decommissions.get(&id).map_or(now, |progress| progress.began);
        let may_wait = now.saturating_sub(began) < self.rules.silent_after_ms.saturating_mul(2);
        if !(may_wait && self.awaits_substitute(now)) {
            self.close_pipelines_of(id, now);
        }
        self.remove_closed_pipelines_of(id, now);
        let pipelines = self.ledger.pipelines_of(id).count();
        let Some(node) = self.nodes.get(id) else { return false };
        let (state, persisted) = (node.operational, node.persisted);
        let wall = self.ledger.wall(now);
        let mut progress =
            self.leader.decommissions.remove(&id).unwrap_or_else(|| DecommissionProgress {
                since_ms: wall,
                began: now,
                sent_before: self.bytes_sent,
                ..DecommissionProgress::default()
            });
        progress.pipelines = pipelines;
        let closed = self.ledger.pipelines_of(id).map(|pipeline| pipeline.state_entered_ms).max();
        // Closed pipelines are kept while containers still close through them.
        let close_wait = if progress.unclosed.is_empty() { 0 } else { self.rules.close_wait_ms };
        progress.pipelines_go_ms = closed
            .unwrap_or(now)
            .saturating_add(self.rules.pipeline_destroy_timeout_ms.max(close_wait));
        let is_busy = self.check_containers_of(id, &mut progress, now);
        let is_clear = progress.is_clear || planted!(self, GoesWithItsCopies);
        let is_done = is_clear && pipelines == 0 && persisted == state;
        self.leader.decommissions.insert(id, progress);
        if is_done {
            let (next, expiry) = match state {
                OperationalState::Decommissioning => (OperationalState::Decommissioned, 0),
                _ => (
                    OperationalState::InMaintenance,
                    self.nodes.get(id).map_or(0, |node| node.operational_expiry),
                ),
            };
            self.assign(id, next, expiry, now);
        }
        is_busy
    }

    /// Continues or starts the pass over a draining datanode's containers. Returns true if the pass
    /// is not finished.
    fn check_containers_of(
        &self,
        id: DatanodeId,
        progress: &mut DecommissionProgress,
        now: Millis,
    ) -> bool {
        let Some(node) = self.nodes.get(id) else { return false };
        let mut round = progress.round.take().unwrap_or_else(|| Round {
            rest: node.containers.iter().copied().collect(),
            seen: ContainerTally::default(),
        });
        let rest = round.rest.len().saturating_sub(EXAMINED_PER_STEP_MAX);
        for container in round.rest.split_off(rest) {
            if let Some(container) = self.ledger.container(container) {
                self.tally_container(node, container, &mut round.seen, now);
            }
        }
        if !round.rest.is_empty() {
            progress.round = Some(round);
            return true;
        }
        let seen = round.seen;
        progress.is_clear = seen.lacking.is_empty() && seen.unclosed.is_empty();
        (progress.lacking, progress.unclosed) = (seen.lacking, seen.unclosed);
        (progress.ready, progress.bytes, progress.bytes_ready) =
            (seen.ready, seen.bytes, seen.bytes_ready);
        progress.bytes_coming = seen.bytes_coming;
        false
    }

    fn tally_container(
        &self,
        node: &Node,
        container: &Container,
        seen: &mut ContainerTally,
        now: Millis,
    ) {
        match container.state {
            ContainerState::Deleting | ContainerState::Deleted => return,
            ContainerState::Open | ContainerState::Closing => {
                seen.unclosed.insert(container.id);
                seen.bytes += container.used_bytes;
                return;
            }
            ContainerState::QuasiClosed | ContainerState::Closed => {}
        }
        seen.bytes += container.used_bytes;
        if self.can_do_without(node, container, now) {
            seen.ready += 1;
            seen.bytes_ready += container.used_bytes;
        } else {
            if self.is_being_copied(container.id) {
                seen.bytes_coming += container.used_bytes;
            }
            seen.lacking.insert(container.id);
        }
    }

    /// Whether the container is sufficiently replicated without the replica on `node`.
    fn can_do_without(&self, node: &Node, container: &Container, now: Millis) -> bool {
        if !matches!(container.replication, ReplicationConfig::Ec(_)) {
            let is_replicated = !self.examine(container, &[], now).health.lacks_copies()
                || self.is_stale_until_return(container, node.index, now);
            return is_replicated && !self.awaits_close(container, node.index, now);
        }
        // Replica indexes that other datanodes have lost do not block this datanode.
        self.is_index_elsewhere(container, node.index, now)
            || node.operational == OperationalState::EnteringMaintenance
                && !self.examine(container, &[], now).health.lacks_copies()
    }

    /// Removes a draining datanode's closed pipelines as soon as their timeout has passed, without
    /// waiting for the pipeline scrubber.
    fn remove_closed_pipelines_of(&mut self, id: DatanodeId, now: Millis) {
        for pipeline in self.spent_pipelines(self.ledger.pipelines_of(id), now) {
            self.remove_pipeline(pipeline);
        }
    }
}

/// Formats a datanode as Java Ozone does: `id(host/ip)`.
fn full_name(node: &Node) -> String {
    format!("{}({}/{})", node.id, node.details.host_name, node.details.ip_address)
}

fn same_ports(one: &Node, other: &Node) -> bool {
    let ports = |node: &Node| -> BTreeMap<String, u32> {
        node.details.ports.iter().map(|port| (port.name.clone(), port.value)).collect()
    };
    ports(one) == ports(other)
}

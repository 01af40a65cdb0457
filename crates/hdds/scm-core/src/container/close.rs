//! Closes containers (`CloseContainerEventHandler`). SCM stops allocating blocks, waits for writers
//! to finish, and then sends close commands to the datanodes.

use std::cmp::Reverse;

use hdds_types::{ContainerEvent, ContainerId, ContainerState, PipelineId, ReplicationConfig};

use crate::ledger::{Container, ReplicaState};
use crate::node::{Command, NodeIndex};
use crate::{Core, Millis, ReplicatedCall};

/// The maximum containers that get close commands in one run of the service. The rest follow in the
/// next run.
const CLOSES_PER_TURN_MAX: usize = 10_000;

/// The number of resend intervals after which a CLOSING container without any reported replica
/// counts as never created.
const PHANTOM_TURNS: u64 = 5;
/// The time within which every member of an erasure-coded pipeline should have reported the replica
/// that the first write creates.
const FIRST_WRITE_TIMEOUT_MS: Millis = 5 * 60_000;

impl Core {
    /// Containers that have lost a replica, or have a corrupt one, and must close before it can be replaced.
    pub fn degraded_closing_containers(&self) -> usize {
        let closing = self.leader.closing.keys().filter_map(|id| self.ledger.container(*id));
        let is_degraded = |container: &&Container| {
            let intact = container
                .replicas
                .iter()
                .filter(|replica| replica.state != ReplicaState::Unhealthy)
                .count();
            container.state == ContainerState::Closing
                && (1..container.replication.required_nodes()).contains(&intact)
        };
        closing.filter(is_degraded).count()
    }

    /// Starts closing a container, for example because a replica is full, its pipeline failed, or
    /// an operator requested it.
    pub fn close_container(&mut self, id: ContainerId, now: Millis) {
        if self.leader_term.is_none() {
            return;
        }
        let Some(container) = self.ledger.container(id) else { return };
        match container.state {
            ContainerState::Open => {
                let (event, sequence) = (ContainerEvent::Finalize, container.sequence);
                self.propose(ReplicatedCall::UpdateContainerState { id, event, sequence });
            }
            ContainerState::Closing => self.lease(id, now),
            _ => {}
        }
    }

    /// Schedules the close commands of a CLOSING container after a grace period for its writers. One that gets none has its first
    /// commands at once. A repeated request does not extend the period.
    pub(crate) fn lease(&mut self, id: ContainerId, now: Millis) {
        if self.leader.without_grace.remove(&id) {
            self.send_close(id, now);
        }
        self.leader.closing.entry(id).or_insert(now + self.rules.close_wait_ms);
    }

    /// Sends the close commands for a pipeline's CLOSING containers now, and for its open ones as soon as they are CLOSING.
    pub(crate) fn end_grace_periods(&mut self, pipeline: PipelineId, now: Millis) {
        self.leader.without_grace.extend(self.ledger.open_containers(pipeline));
        let closing = self.leader.closing.keys().filter_map(|id| self.ledger.container(*id));
        let own = closing
            .filter(|it| it.state == ContainerState::Closing && it.pipeline == Some(pipeline));
        for id in own.map(|it| it.id).collect::<Vec<_>>() {
            self.send_close(id, now);
        }
    }

    /// Brings the next close commands forward for a CLOSING container of which a datanode reports an open replica.
    pub(super) fn hasten_close(&mut self, id: ContainerId, is_first_report: bool, now: Millis) {
        let Some(deadline) = self.leader.closing.get_mut(&id) else { return };
        if self.ledger.container(id).is_some_and(|container| container.pipeline.is_none()) {
            // SCM does not know the pipeline of an adopted container, so no lease in it can be recovered until it is closed.
            *deadline = now;
        } else if is_first_report {
            // A late write has created the replica, after its datanode had ignored the earlier commands.
            *deadline = (*deadline).min(now + self.rules.close_wait_ms);
        }
    }

    /// Closes surplus containers when `members` get an additional pipeline. Their existing
    /// pipelines close their fullest containers, down to the new limit. Then all containers get
    /// equal traffic, and disks with equally many containers are equally busy.
    ///
    /// Writers get no grace period, as when a container is full: a datanode must see the close
    /// before it chooses disks for the new containers.
    pub(crate) fn close_surplus_containers(&mut self, members: &[NodeIndex], now: Millis) {
        let members = members.iter().filter_map(|member| self.nodes.id(*member));
        let pipelines = members.flat_map(|member| self.ledger.pipelines_of(member));
        let pipelines: Vec<_> =
            pipelines.filter(|it| it.members.len() > 1).map(|it| it.id).collect();
        for pipeline in pipelines {
            let open = self.ledger.open_containers(pipeline);
            let open = open.filter(|id| !self.leader.without_grace.contains(id));
            let mut open: Vec<_> = open.filter_map(|id| self.ledger.container(id)).collect();
            open.sort_by_key(|it| (&it.owner, Reverse(it.used_bytes)));
            let limit = self.open_container_limit(pipeline) as usize;
            let by_owner = open.chunk_by(|one, other| one.owner == other.owner);
            let surplus = by_owner.flat_map(|own| &own[..own.len().saturating_sub(limit)]);
            for id in surplus.map(|it| it.id).collect::<Vec<_>>() {
                self.leader.without_grace.insert(id);
                self.close_container(id, now);
            }
        }
    }

    /// Sends close commands for the CLOSING containers whose grace period has ended, and resends
    /// them until the containers are closed.
    pub fn close_expired_containers(&mut self, now: Millis) {
        if self.leader_term.is_none() || self.safe_mode.is_active() {
            return;
        }
        let due: Vec<ContainerId> = self
            .leader
            .closing
            .iter()
            .filter(|(_, deadline)| **deadline <= now)
            .map(|(id, _)| *id)
            .take(CLOSES_PER_TURN_MAX)
            .collect();
        for id in due {
            let state = self.ledger.container(id).map(|container| container.state);
            if state != Some(ContainerState::Closing) {
                self.leader.closing.remove(&id);
                continue;
            }
            self.leader.closing.insert(id, now + self.rules.close_resend_ms);
            if !self.close_phantom(id, now) {
                self.send_close(id, now);
            }
        }
        // A leader may have died between closing a pipeline and its containers.
        for id in self.ledger.open_containers_without_pipeline() {
            self.close_container(id, now);
        }
        for id in self.incomplete_erasure_coded_containers(now) {
            self.close_container(id, now);
        }
    }

    /// Open erasure-coded containers that a member still lacks, such as after it lost a disk while SCM was down. Nothing else
    /// notices that, and only a closed container is reconstructed.
    fn incomplete_erasure_coded_containers(&self, now: Millis) -> Vec<ContainerId> {
        let pipelines =
            self.ledger.pipelines().filter(|it| matches!(it.replication, ReplicationConfig::Ec(_)));
        let incomplete = pipelines.flat_map(|pipeline| {
            let open =
                self.ledger.open_containers(pipeline.id).filter_map(|id| self.ledger.container(id));
            open.filter(move |container| {
                (1..pipeline.members.len()).contains(&container.replicas.len())
                    && self.time_in_state(container, now) >= FIRST_WRITE_TIMEOUT_MS
            })
        });
        incomplete.map(|container| container.id).collect()
    }

    /// Marks a CLOSING container as CLOSED if no datanode has ever reported it, since no replica
    /// will close (`ClosingContainerHandler`). Returns true if it does so.
    fn close_phantom(&mut self, id: ContainerId, now: Millis) -> bool {
        let Some(container) = self.ledger.container(id) else { return false };
        // The container will be deleted as empty, and a follower may have dropped its reports. Waiting costs no space.
        let age = self.time_led_since(now.saturating_sub(self.time_in_state(container, now)), now);
        let timeout = PHANTOM_TURNS * self.rules.close_resend_ms;
        let was_made = match planted!(self, StaleReplicasCount) {
            true => !container.replicas.is_empty() || container.keys > 0,
            false => container.was_reported(),
        };
        if was_made || age < timeout {
            return false;
        }
        let (event, sequence) = (ContainerEvent::Close, container.sequence);
        self.propose(ReplicatedCall::UpdateContainerState { id, event, sequence });
        true
    }

    /// Sends a close command to the members of the container's pipeline or, if the pipeline is
    /// removed, to the datanodes with open replicas.
    fn send_close(&mut self, id: ContainerId, now: Millis) {
        let Some(container) = self.ledger.container(id) else { return };
        let force = !matches!(container.replication, ReplicationConfig::Ratis(_));
        let pipeline = container.pipeline.unwrap_or(PipelineId(uuid::Uuid::nil()));
        let members = match self.ledger.pipeline(pipeline) {
            Some(pipeline) => pipeline.members.clone(),
            None => {
                let holders = container.replicas.iter().filter(|replica| replica.is_open());
                holders.filter_map(|replica| self.nodes.id(replica.node)).collect()
            }
        };
        for member in members {
            self.send_timely(
                member,
                Command::CloseContainer {
                    container: id,
                    pipeline,
                    force,
                    origin: None,
                    sequence: None,
                },
                now,
            );
        }
    }
}

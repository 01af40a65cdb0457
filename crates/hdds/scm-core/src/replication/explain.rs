//! Explains a container to operators: its state, its replicas, the next steps and what blocks them.

use hdds_types::{ContainerId, ContainerState};

use super::{DeleteReason, Health, Kind, Step};
use crate::ledger::{Container, ReplicaState};
use crate::node::{Node, NodeIndex};
use crate::{Core, Millis};

impl Core {
    /// Describes a container's replicas, health and next steps, one fact per line; `None` if the
    /// container is unknown.
    pub fn explain_container(&self, id: ContainerId, now: Millis) -> Option<Vec<String>> {
        let container = self.ledger.container(id)?;
        let mut lines = vec![format!(
            "Container {id} is {}, {}: {} bytes in {} blocks, sequence id {}",
            container.state,
            container.replication,
            container.used_bytes,
            container.keys,
            container.sequence
        )];
        lines.extend(self.explain_copies(container, now));
        let plan = self.examine(container, &[], now);
        lines.push(match container.state {
            ContainerState::Closing if plan.health == Health::Healthy => {
                "Its replication is checked once it is closed".to_owned()
            }
            _ => format!("It is {}", plan.health.name()),
        });
        lines.extend(plan.obstacle.map(|obstacle| format!("Blocked: {obstacle}")));
        for op in self.replication.pending.of(id) {
            let (node, seconds) = (self.name(op.node), now.saturating_sub(op.since) / 1000);
            let rest = op.until.saturating_sub(now) / 1000;
            let what = match (op.kind, op.source) {
                (Kind::Copy, Some(source))
                    if op.index > 0 && container.replica(source).is_none() =>
                {
                    format!("reconstructing replica index {} on {node}", op.index)
                }
                (Kind::Copy, Some(source)) => {
                    format!("replicating from {} to {node}", self.name(source))
                }
                (Kind::Copy, None) => format!("replicating to {node}"),
                (Kind::Delete, _) => format!("deleting the replica on {node}"),
                (Kind::Reconcile, _) => format!("reconciling the replica on {node}"),
                (Kind::Repair, _) => format!("repairing the replica on {node}"),
                (Kind::Close { .. }, _) => format!("closing the replica on {node}"),
            };
            lines.push(format!("In progress for {seconds} s, times out in {rest} s: {what}"));
        }
        for planned in &plan.steps {
            lines.push(format!(
                "Next: {}, because {}",
                self.explain_step(&planned.step),
                planned.because
            ));
        }
        if plan.steps.iter().any(|planned| !planned.at_once) {
            lines.extend(self.why_not_now(now));
        } else if let Some(rest) = self.close_wait_left(container, now) {
            lines.push(format!("Waiting: SCM sends the next close command in {} s; the first is delayed for writers to finish (ozone.scm.close.container.wait.duration)", rest.div_ceil(1000)));
        } else if plan.health == Health::Healthy && plan.steps.is_empty() {
            let line = match container.state {
                ContainerState::Closing => {
                    "Waiting for the replicas to report that they are closed"
                }
                _ => "No action is needed",
            };
            lines.push(line.to_owned());
        }
        Some(lines)
    }

    /// The time until the datanodes of a CLOSING container get a close command.
    fn close_wait_left(&self, container: &Container, now: Millis) -> Option<Millis> {
        let due = self.leader.closing.get(&container.id)?;
        due.checked_sub(now).filter(|_| container.state == ContainerState::Closing)
    }

    fn explain_copies(&self, container: &Container, now: Millis) -> Vec<String> {
        let copies = self.copies_of(container, now);
        let copy = |copy: &super::examine::AssessedReplica<'_>| {
            let (replica, node) = (copy.replica, copy.node);
            let note = match (copy.good, copy.doomed) {
                (_, true) => ", to be deleted",
                (false, _) if replica.last_sequence() < container.sequence => {
                    ", does not count: it is behind the container's sequence id"
                }
                (false, _) if replica.index > 0 && replica.is_sound() => {
                    ", does not count: it has fewer blocks than the other replica indexes"
                }
                (false, _) => ", does not count",
                _ => "",
            };
            let mut facts = format!("{} blocks", replica.keys);
            if replica.index > 0 {
                facts += &format!(", replica index {}", replica.index);
            }
            if replica.undecodable > 0 {
                facts += &format!(", {} undecodable blocks", replica.undecodable);
            }
            if replica.checksum != 0 {
                facts += &format!(", checksum {:x}", replica.checksum);
            }
            if replica.is_in_doubt() {
                facts += &format!(", in doubt up to sequence id {}", replica.tail);
            }
            if replica.state == ReplicaState::QuasiClosed {
                if replica.log_term > 0 {
                    facts += &format!(", last log term {}", replica.log_term);
                }
                if let Some(origin) = replica.origin.and_then(|origin| self.nodes.id(origin)) {
                    facts += &format!(", origin {origin}");
                }
            }
            format!(
                "  replica on {} in {}, {} {}: {}, sequence id {}, {} bytes in {facts}{note}",
                self.name(node.index),
                node.location(),
                node.operational,
                node.health,
                replica.state.name(),
                replica.sequence,
                replica.used_bytes
            )
        };
        copies.iter().map(copy).collect()
    }

    fn explain_step(&self, step: &Step) -> String {
        match step {
            Step::Advance(event) => format!("apply the lifecycle event {event:?}"),
            Step::Close { node, .. } => format!("close the replica on {}", self.name(*node)),
            Step::ClosePipeline(id) => format!("close pipeline {id}"),
            Step::Restore(state) => format!("restore the container as {state}"),
            Step::Delete(DeleteReason::Empty) => "mark the container DELETING".to_owned(),
            Step::Delete(DeleteReason::NoReplicaLeft) => "mark the container DELETED".to_owned(),
            Step::Delete(
                DeleteReason::Surplus(node)
                | DeleteReason::MakesRoom(node)
                | DeleteReason::ContainerDeleted(node)
                | DeleteReason::ContainerUnknown(node, _),
            ) => format!("delete the replica on {}", self.name(*node)),
            Step::Reconcile(reconciliation) => {
                let targets: Vec<String> =
                    reconciliation.targets.iter().map(|node| self.name(*node)).collect();
                format!("reconcile the replicas on {}", targets.join(" and "))
            }
            Step::Reconstruct(wanted) => {
                let indexes: Vec<String> = wanted.missing.iter().map(u8::to_string).collect();
                format!("reconstruct replica index {}", indexes.join(" and "))
            }
            Step::Repair(repair) => {
                format!("verify and repair the replica on {}", self.name(repair.node))
            }
            Step::Copy(copying) => {
                let sources: Vec<String> =
                    copying.sources.iter().map(|node| self.name(*node)).collect();
                format!("create {} more replica(s) from {}", copying.count, sources.join(" or "))
            }
        }
    }

    /// Returns why the replication manager schedules no replications now; `None` if nothing blocks
    /// it.
    pub(crate) fn why_not_now(&self, now: Millis) -> Option<String> {
        let seconds_until = |time: Millis| time.saturating_sub(now) / 1000;
        let text = if !self.replication.running {
            "the replication manager is stopped; start it with `ozone admin replicationmanager start`".to_owned()
        } else if self.safe_mode.is_active() {
            "SCM is in safe mode".to_owned()
        } else if !self.replicates(now) {
            let rest = seconds_until(self.reports_due());
            format!("replication starts in {rest} s, so that every datanode can report first")
        } else if self.replication.copies_under_way() >= self.copies_max() {
            "replication is throttled by the cluster's in-flight limit".to_owned()
        } else if !self.discards_replicas(now) {
            let rest = seconds_until(self.discards_due());
            format!("this SCM is a new leader, and discards no replica for another {rest} s")
        } else {
            return None;
        };
        Some(format!("Waiting: {text}"))
    }

    fn name(&self, node: NodeIndex) -> String {
        // The id is included because several datanodes may run on one host.
        let name = |node: &Node| format!("{} ({})", node.details.host_name, node.id);
        self.nodes.at(node).map_or_else(|| "an unknown datanode".to_owned(), name)
    }
}

#[cfg(test)]
mod tests {
    use hdds_proto::hdds::container_replica_proto::State;
    use hdds_types::ContainerId;

    use crate::test_world::{World, replica};

    #[test]
    fn a_container_says_where_it_is_and_what_it_waits_for() {
        let mut world = World::ready(3);
        let id = world.container();
        let lines = world.core.explain_container(id, world.now).unwrap();
        assert!(lines[0].starts_with(&format!("Container {id} is OPEN, RATIS/THREE")), "{lines:?}");
        assert!(
            lines[1].contains("replica on dn") && lines.last().unwrap().starts_with("No action")
        );
        assert_eq!(world.core.explain_container(ContainerId(77), world.now), None);
    }

    #[test]
    fn a_closing_container_explains_the_delay_and_then_the_way_out() {
        let mut world = World::ready(3);
        let id = world.container();
        world.core.close_container(id, world.now);
        world.settle();
        let explain = |world: &mut World| {
            for (number, sequence) in [(1, 145), (2, 145), (3, 157)] {
                world.report(number, replica(id.0, State::Open, sequence, 100));
            }
            world.core.explain_container(id, world.now).unwrap().join("\n")
        };
        let text = explain(&mut world);
        assert!(text.contains("close command in 150 s") && !text.contains("No action"), "{text}");
        world.now += 3_600_000;
        let text = explain(&mut world);
        assert!(text.contains("Next: close pipeline"), "{text}");
    }
}

//! Reconciliation on an operator's request: datanodes compare and repair their replicas of a
//! container (`ReconcileContainerEventHandler`).

use hdds_types::{ContainerId, ContainerState, ReplicationConfig};

use crate::Core;
use crate::ledger::Replica;
use crate::node::Command;

/// Why an operator's request to compare the replicas of a container is rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NotComparable {
    /// There is no such container.
    Unknown,
    /// The container's state does not allow the request, for the reason in the message.
    Because(String),
}

impl Core {
    /// Sends each datanode with a replica of the container a reconcile command that lists its
    /// peers.
    ///
    /// # Errors
    /// The container is unknown, not closed, erasure-coded or RATIS/ONE, or has no replicas or an
    /// open one.
    pub fn reconcile_container(&mut self, id: ContainerId) -> Result<(), NotComparable> {
        let container = self.ledger.container(id).ok_or(NotComparable::Unknown)?;
        let (state, replication) = (container.state, container.replication);
        let because = |rest: String| {
            Err(NotComparable::Because(format!("Cannot reconcile container {id} {rest}")))
        };
        if !matches!(state, ContainerState::Closed | ContainerState::QuasiClosed) {
            return because(format!("in state {state}."));
        }
        if matches!(replication, ReplicationConfig::Ec(_)) {
            return because(
                "with replication type EC. Reconciliation is currently only supported for Ratis containers.".to_owned(),
            );
        }
        if replication.required_nodes() < 2 {
            return because(
                "with 1 required nodes. Reconciliation needs several replicas.".to_owned(),
            );
        }
        if container.replicas.is_empty() {
            return because("because no replicas could be found.".to_owned());
        }
        if !container.replicas.iter().all(Replica::is_settled) {
            let states: Vec<&str> =
                container.replicas.iter().map(|replica| replica.state.name()).collect();
            return because(format!("in state {state} with replica states: {}", states.join(", ")));
        }
        let holder = |replica: &Replica| {
            let node = self.nodes.at(replica.node)?;
            Some((node.id, node.details.clone(), replica.is_in_doubt()))
        };
        let holders: Vec<_> = container.replicas.iter().filter_map(holder).collect();
        for (holder, ..) in &holders {
            // The blocks of a replica in doubt would pass for committed.
            let others = holders.iter().filter(|(other, _, in_doubt)| other != holder && !in_doubt);
            let peers = others.map(|(_, details, _)| (**details).clone()).collect();
            self.send(*holder, Command::ReconcileContainer { container: id, peers });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use hdds_proto::hdds::container_replica_proto::State;
    use hdds_types::{ContainerEvent, ContainerId};

    use super::NotComparable;
    use crate::ReplicatedCall;
    use crate::test_world::{World, replica};

    #[test]
    fn each_holder_of_a_closed_container_gets_the_others_as_peers() {
        let mut world = World::ready(3);
        let id = world.container();
        assert_eq!(world.core.reconcile_container(ContainerId(77)), Err(NotComparable::Unknown));
        let rejected = world.core.reconcile_container(id);
        assert!(
            matches!(rejected, Err(NotComparable::Because(text)) if text.contains("in state OPEN"))
        );
        for event in [ContainerEvent::Finalize, ContainerEvent::Close] {
            world.apply(ReplicatedCall::UpdateContainerState { id, event, sequence: 0 });
        }
        (1..=3).for_each(|number| drop(world.report(number, replica(id.0, State::Closed, 0, 100))));
        world.core.reconcile_container(id).unwrap();
        for number in 1..=3 {
            let commands = world.beat_plain(number);
            let sent = commands
                .iter()
                .find_map(|command| command.reconcile_container_command_proto.as_ref());
            assert_eq!(sent.unwrap().peers.len(), 2);
        }
    }
}

//! What goes wrong with erasure-coded containers in particular.

use container_store::NewContainer;
use hdds_types::{ContainerId, ContainerState, ReplicationConfig};

use crate::faults::NODES_MAX;
use crate::world::{NodeEvent, Outage, World};

impl World {
    /// An empty datanode with a new id takes over the address of a lost one, while clients still have pipelines with the old id.
    pub fn replace_at_same_address(&mut self, node: usize) {
        if self.nodes.len() >= NODES_MAX || self.nodes[node].outage.is_some() {
            return;
        }
        tracing::info!(node, by = self.nodes.len(), "FAULT: replaced at the same address");
        self.blow_fuse(node, Outage { cuts_power: true, duration: None, loses_disk: None }, true);
        let (settings, new) = (self.draw_settings(), self.nodes.len());
        self.add_node(settings);
        self.nodes[new].address = self.nodes[node].address;
    }

    fn choose_closed_container(&mut self) -> Option<ContainerId> {
        let containers = self.scms.core().ledger.containers_from(ContainerId(0));
        let closed = containers.filter(|container| {
            container.state == ContainerState::Closed
                && matches!(container.replication, ReplicationConfig::Ec(_))
                && self.oracle.blocks_of(container.id).next().is_some()
        });
        self.random.choose(closed.map(|it| it.id))
    }

    /// Bits flip in two to four replicas of a container. The scanner gets to the first soon, and to the others perhaps.
    pub fn corrupt_several_replicas(&mut self) {
        let Some(id) = self.choose_closed_container() else { return };
        let blocks: Vec<i64> = self.oracle.blocks_of(id).map(|(key, _)| key.1).collect();
        let favourite = *self.random.pick(&blocks);
        let (first, count) = (self.random.below(self.nodes.len()), 2 + self.random.below(3));
        let mut flipped = 0;
        for node in (first..self.nodes.len()).chain(0..first) {
            let replica = self.nodes[node].process.as_ref().and_then(|it| it.store.get(id));
            let Some(replica) = replica.filter(|it| it.state().is_closed()) else { continue };
            let block =
                if self.random.percent(50) { favourite } else { *self.random.pick(&blocks) };
            let path = replica.block_path(block);
            if flipped < count && self.nodes[node].machine.host().exists(&path) {
                self.flip_bit_in(node, &replica, &path);
                if flipped == 0 || self.random.percent(30) {
                    let delay = self.random.within(1..=3_000);
                    self.post(node, delay, NodeEvent::Scan(id));
                }
                flipped += 1;
            }
        }
    }

    /// A datanode has a CLOSED replica without blocks, as earlier releases left one after a rejected write.
    pub fn leave_empty_replica(&mut self, node: usize) {
        let Some(id) = self.choose_closed_container() else { return };
        let store = self.process(node).store.clone();
        if store.get(id).is_some() {
            return;
        }
        // Of a lost index, if there is one.
        let replicas = self.scms.core().ledger.container(id).map(|it| it.replicas.clone());
        let is_lost = |index: &u8| replicas.iter().flatten().all(|it| it.index != *index);
        let index = (1..=5).find(is_lost).map_or(1 + self.random.below(5) as u32, u32::from);
        tracing::info!(node, container = %id, index, "FAULT: an empty replica is left");
        self.oracle.replica_is_empty(node, id);
        self.missed.replica_is_imported(id, node);
        let created = store.create(id, &NewContainer::open("", index));
        // The disk may be full.
        drop(created.and_then(|replica| store.close_container(&replica)));
        drop(store);
        self.follow_up(node);
    }
}

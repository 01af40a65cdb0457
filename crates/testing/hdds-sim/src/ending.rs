//! The end of a run: faults stop, and the cluster has to recover; then everything is deleted.

use std::collections::BTreeSet;

use hdds_types::{ContainerId, ContainerState, OperationalState, ReplicationConfig};
use ratis_core::Millis;
use scm_core::ledger::{Container, ReplicaState};
use scm_core::replication::Health;

use crate::process::Settings;
use crate::world::{World, node_number};

/// Between two looks at the cluster.
const LOOK_MS: Millis = 4_000;
/// Looks until a cluster that has not recovered counts as stuck.
const LOOKS_MAX: usize = 150;
/// Looks after which an operator steps in where SCM asks for one.
const LOOKS_UNTIL_OPERATOR: usize = 15;

/// What is not as it should be yet.
pub type Pending = Result<(), String>;

impl World {
    /// Ends all faults and repairs the machines that can be repaired.
    pub fn end_faults(&mut self) {
        tracing::info!("faults end");
        self.is_turbulent = false;
        // Fuses that are set still blow.
        self.run(5_000);
        for number in 0..self.nodes.len() {
            let node = &mut self.nodes[number];
            (node.isolated_until, node.outage) = ([0; 2], None);
            let mut hardware = node.machine.hardware();
            hardware.fuse = None;
            for disk in &mut hardware.disks {
                (disk.is_full, disk.block_bytes_max, disk.failing_syncs) = (false, None, 0);
                disk.drop_cache(None);
            }
            drop(hardware);
            // As the log of a datanode with a failed volume asks for.
            if node.process.as_ref().is_some_and(|it| it.store.has_failed_volume()) {
                self.restart(number);
            }
            self.start_node(number);
            self.nodes[number].process.iter().for_each(|process| process.scan());
        }
        // A place for each replica, and one to move one to.
        let is_in_service = |node: &&crate::world::Node| {
            let at_scm =
                self.scms.core().nodes.get(node.id).map_or(node.operational, |it| it.operational);
            !node.is_lost && [node.operational, at_scm] == [OperationalState::InService; 2]
        };
        for _ in self.nodes.iter().filter(is_in_service).count()..if self.is_erasure_coded {
            6
        } else {
            4
        } {
            self.add_node(Settings { packs: true, syncs_chunks: true, volumes: 1 });
        }
    }

    /// Runs until `check` holds; if it never does, that is a violation.
    fn wait_until(&mut self, check: fn(&mut Self) -> Pending) {
        let mut pending = Ok(());
        for look in 0..LOOKS_MAX {
            self.run(LOOK_MS);
            if look >= LOOKS_UNTIL_OPERATOR {
                self.operate();
                self.add_requested_datanode();
                self.reclaim();
                // As the OM does when their keys expire. Until then, SCM keeps a corrupt replica that has more blocks than its successor.
                self.delete_blocks(&self.oracle.failed_groups());
            }
            pending = check(self);
            if pending.is_ok() || self.oracle.violation.is_some() {
                return;
            }
        }
        self.oracle.object(format!("stuck: {}", pending.err().unwrap_or_default()));
    }

    /// What the manual asks of an operator where SCM waits for origins that have no replica: their disks are lost, or the
    /// container has no acknowledged block, so that they never had one or were deleted as empty.
    fn operate(&mut self) {
        let (now, mut ids, has_lost) =
            (self.now, self.container_ids(), self.oracle.has_lost_hardware);
        ids.retain(|id| has_lost || self.oracle.blocks_of(*id).next().is_none());
        let closed = &mut self.oracle.closed_by_operator;
        self.scms.lead(now, |core| {
            if has_lost {
                core.force_exit_safe_mode(now);
            }
            // SCM rejects those that are not stuck.
            for id in ids {
                let was_stuck = core
                    .ledger
                    .container(id)
                    .is_some_and(|it| it.state == ContainerState::QuasiClosed);
                if core.declare_origins_lost(id, now).is_ok() && was_stuck {
                    closed.insert(id);
                }
            }
        });
    }

    /// As SCM advises where a lost block keeps every replica of its container in place.
    fn add_requested_datanode(&mut self) {
        let core = self.scms.core();
        let is_requested = self.container_ids().into_iter().any(|id| {
            let explained = core.explain_container(id, self.now).unwrap_or_default();
            self.oracle.blocks_of(id).any(|(_, block)| block.is_excused)
                && explained.iter().any(|line| line.contains("add a datanode to rebuild"))
        });
        if is_requested && self.nodes.len() < 2 * crate::faults::NODES_MAX {
            tracing::info!("an operator adds a datanode");
            self.add_node(Settings { packs: true, syncs_chunks: true, volumes: 1 });
        }
    }

    /// All containers that SCM knows.
    pub fn container_ids(&self) -> Vec<ContainerId> {
        self.scms.core().ledger.containers_from(ContainerId(0)).map(|it| it.id).collect()
    }

    /// Every acknowledged block is readable, and every container is whole or reported as not.
    pub fn verify_recovery(&mut self) {
        self.wait_until(|world| {
            let now = world.now;
            world
                .container_ids()
                .into_iter()
                .for_each(|id| world.scms.lead(now, |it| it.close_container(id, now)));
            let core = world.scms.core();
            core.missing_for_writes().map_or(Ok(()), Err)?;
            core.ledger
                .containers_from(ContainerId(0))
                .try_for_each(|it| world.check_container(it))?;
            let is_whole = |id: &ContainerId| core.replication.health(*id) == Health::Healthy;
            let decommissioning = core.nodes.iter().find(|node| {
                node.operational == OperationalState::Decommissioning
                    && node.is_alive()
                    && node.containers.iter().all(is_whole)
            });
            decommissioning.map_or(Ok(()), |node| {
                Err(format!("the decommissioning of {} does not end", node.id))
            })
        });
    }

    /// The real reader returns every block group that no fault has destroyed.
    pub fn verify_reads(&mut self) {
        let groups: Vec<_> = self.oracle.groups().collect();
        if groups.is_empty() {
            return;
        }
        groups
            .into_iter()
            .for_each(|(key, data, is_excused)| self.read_group(key, data, !is_excused));
        self.wait_until(|world| match world.tasks.of_clients.len() {
            0 => Ok(()),
            count => Err(format!("{count} reads do not end")),
        });
    }

    /// The state of a container, for a violation.
    pub fn describe(&self, container: &Container) -> String {
        let (core, id) = (self.scms.core(), container.id);
        let explained = core.explain_container(id, self.now).unwrap_or_default().join(" ");
        let (state, health, sequence) =
            (container.state, core.replication.health(id), container.sequence);
        format!(
            "container {id} is {state}, {health:?}, at {sequence}: {explained}\n{:?}",
            container.replicas
        )
    }

    fn check_container(&self, container: &Container) -> Pending {
        let (core, id) = (self.scms.core(), container.id);
        let replicas = container.replicas.iter().filter_map(|replica| {
            let node = &self.nodes[node_number(&core.nodes.id(replica.node)?.to_string())];
            let store = &*node.process.as_ref()?.store;
            Some((node.operational, store, store.get(id)?))
        });
        let mut replicas: Vec<_> = replicas.map(|it| (it, true)).collect();
        for (key, block) in self.oracle.blocks_of(id).filter(|(_, block)| !block.is_excused) {
            let mut indexes = BTreeSet::new();
            for ((_, store, replica), has_all) in &mut replicas {
                let has_it = block.is_readable((store, replica), key);
                indexes.extend(has_it.then(|| replica.replica_index()));
                *has_all &= has_it || block.has_corrupt_tail;
            }
            if indexes.len() < block.replicas_needed() {
                return Err(format!("block {key:?} is unreadable; {}", self.describe(container)));
            }
        }
        let whole = replicas.iter().filter(|((operational, ..), has_all)| {
            *has_all && *operational == OperationalState::InService
        });
        let whole = whole.map(|((.., replica), _)| replica);
        let closed = whole.clone().filter(|it| it.state() == container_store::ReplicaState::Closed);
        // Nothing can be repaired from a replica that is corrupt or gone.
        let best = container.replicas.iter().map(|it| it.sequence.max(it.tail)).max().unwrap_or(0);
        let best_term = container.replicas.iter().map(|it| it.log_term).max().unwrap_or(0);
        let has_source = container.replicas.iter().any(|replica| {
            replica.state != ReplicaState::Unhealthy
                && (replica.tail == 0 || replica.log_term == best_term)
                && replica.sequence.max(replica.tail) >= best.max(container.sequence)
        });
        let (is_whole, has_source) = match container.replication {
            ReplicationConfig::Ec(ec) => {
                let indexes = (ec.data + ec.parity) as usize;
                let closed: BTreeSet<_> = closed.map(|it| it.replica_index()).collect();
                let whole: BTreeSet<_> = whole.map(|it| it.replica_index()).collect();
                let (excused, kept): (Vec<_>, Vec<_>) = self
                    .oracle
                    .blocks_of(id)
                    .partition(|(_, it)| it.is_excused || it.has_corrupt_tail);
                // A block that is lost keeps the container unhealthy, but not the others from being rebuilt.
                let can_improve = !kept.is_empty() && (excused.is_empty() || whole.len() < indexes);
                (closed.len() == indexes, can_improve)
            }
            _ => (closed.count() >= 3, has_source),
        };
        let is_settled = match (container.state, core.replication.health(id)) {
            (ContainerState::Deleted, _) => true,
            (ContainerState::Closed, Health::Healthy) => is_whole,
            (_, Health::Healthy) => false,
            _ => !has_source,
        };
        if is_settled { Ok(()) } else { Err(self.describe(container)) }
    }

    /// Once all blocks are deleted, no datanode in service has data, or the log of a pipeline that is gone.
    pub fn verify_deletion(&mut self) {
        self.wait_until(|world| {
            let blocks: Vec<_> = world.oracle.finished_blocks().collect();
            if !world.delete_blocks(&blocks) {
                return Err("SCM takes no deletions".to_owned());
            }
            let (core, in_service) = (world.scms.core(), OperationalState::InService);
            for (number, node) in world
                .nodes
                .iter()
                .enumerate()
                .filter(|(_, it)| !it.is_lost && it.operational == in_service)
            {
                let hardware = node.machine.hardware();
                for (path, _) in hardware.disks.iter().flat_map(|disk| disk.files()) {
                    let names: Vec<_> = path.split('/').collect();
                    let leftover = match names[..] {
                        [.., id, "chunks", _] => id
                            .parse()
                            .ok()
                            .and_then(|id| core.ledger.container(ContainerId(id)))
                            .map(|it| world.describe(it))
                            .or(Some(String::new())),
                        ["", "ratis", group, "current", "raft-meta"] => {
                            let pipeline = group
                                .parse()
                                .ok()
                                .and_then(|id| core.ledger.pipeline(hdds_types::PipelineId(id)));
                            pipeline.is_none().then(String::new)
                        }
                        _ => None,
                    };
                    if let Some(more) = leftover {
                        return Err(format!("dn{number} keeps {path}; {more}"));
                    }
                }
            }
            Ok(())
        });
    }
}

//! Long outages of one datanode, during which writes, deletions and repairs have time limits.
//!
//! Timeouts are a tenth of the defaults, so that waiting for a datanode to become stale or dead exceeds the limits.

use hdds_types::{ContainerId, ContainerState, OperationalState};
use scm_core::ledger::ReplicaState;
use scm_core::node::Task;
use scm_core::{Millis, Rules};

use crate::client::Writer;
use crate::ending::Pending;
use crate::faults::operator_name;
use crate::process::Settings;
use crate::random::Random;
use crate::world::{Event, Outage, World};

pub const SECOND: Millis = 1_000;
/// The longest time without an acknowledged block: two Raft elections, three heartbeats, and the pauses of the clients.
pub const STALL_MAX: Millis = 22 * SECOND;
/// The longest time to close and replicate containers once datanodes for them are available.
const REPAIR_MAX: Millis = 45 * SECOND;
/// The longest time until deleted blocks have left the disks.
pub const DELETION_MAX: Millis = 60 * SECOND;

/// SCM's rules for these runs.
pub fn rules(random: &mut Random) -> Rules {
    Rules {
        stale_after_ms: 30 * SECOND,
        dead_after_ms: 60 * SECOND,
        pipeline_allocated_timeout_ms: 30 * SECOND,
        command_deadline_ms: 36 * SECOND,
        command_timeout_ms: 72 * SECOND,
        ..crate::scm::rules(random)
    }
}

impl World {
    /// One of three datanodes is unreachable or full for a long time. Meanwhile SCM and a second datanode fail and come back.
    pub fn lose_one_of_three(&mut self) {
        self.start_cluster(3);
        let absent = self.random.below(3);
        let is_full = self.random.percent(20);
        if is_full {
            self.set_full(absent, true)
        } else {
            self.silence(absent)
        }
        for _ in 0..3 {
            let duration = self.random.within(25 * SECOND..=40 * SECOND);
            self.keep_writing(duration);
            match self.random.below(4) {
                0 => self.fail_over(),
                1 => {
                    let second = (absent + 1 + self.random.below(2)) % 3;
                    self.cut_power_and_wait(second);
                }
                _ => {}
            }
        }
        self.keep_writing(STALL_MAX + SECOND);
        self.verify_space_returns(absent);

        let containers = self.container_ids();
        if is_full || self.random.percent(70) {
            tracing::info!(absent, "the datanode returns");
            self.nodes[absent].isolated_until = [0; 2];
            self.set_full(absent, false);
            if self.random.percent(50) || is_full {
                self.restart(absent);
            }
        } else {
            self.add_syncing_node();
        }
        self.keep_writing_until(REPAIR_MAX, |world| world.check_replicated(&containers));
    }

    /// A datanode is decommissioned just after another has become unreachable.
    pub fn decommission_beside_silent_node(&mut self) {
        let count = 5 + self.random.below(2);
        self.start_cluster(count);
        let silent = self.random.below(count);
        let leaving = (silent + 1 + self.random.below(count - 1)) % count;
        self.silence(silent);
        let (names, now) = ([operator_name(leaving)], self.now);
        let failures =
            self.scms.lead(now, |core| core.dismiss(&names, Task::Decommission, false, now));
        assert_eq!(failures, []);
        // The replicas of the silent datanode are replaced only when it is dead.
        let has = |node: usize, id: &ContainerId| {
            let node = self.scms.core().nodes.get(self.nodes[node].id);
            node.is_some_and(|node| node.containers.contains(id))
        };
        let mut containers = self.container_ids();
        containers.retain(|id| has(leaving, id) && !has(silent, id));
        self.keep_writing(STALL_MAX + SECOND);
        self.keep_writing_until(REPAIR_MAX - STALL_MAX, |world| {
            world.check_replicated(&containers)
        });
    }

    fn start_cluster(&mut self, count: usize) {
        self.add_nodes_and_writers(count);
        let duration = self.random.within(20 * SECOND..=35 * SECOND);
        self.run(duration);
    }

    /// Prepares a run whose faults follow a script.
    pub fn add_nodes_and_writers(&mut self, count: usize) {
        self.has_random_faults = false;
        (0..count).for_each(|_| self.add_syncing_node());
        for writer in 0..3 {
            self.writers.push(Writer::default());
            self.after(SECOND, Event::Writer(writer));
        }
    }

    fn add_syncing_node(&mut self) {
        let settings = Settings { syncs_chunks: true, ..self.draw_settings() };
        self.add_node(settings);
    }

    fn silence(&mut self, node: usize) {
        tracing::info!(node, "FAULT: falls silent");
        self.nodes[node].isolated_until = [Millis::MAX; 2];
    }

    fn set_full(&mut self, node: usize, is_full: bool) {
        tracing::info!(node, is_full, "FAULT: data disks");
        let mut hardware = self.nodes[node].machine.hardware();
        hardware.disks.iter_mut().skip(1).for_each(|disk| disk.is_full = is_full);
    }

    /// Cuts the power of a datanode, and runs the simulation until it starts again.
    pub fn cut_power_and_wait(&mut self, node: usize) {
        let duration = self.random.within(SECOND..=80 * SECOND);
        self.blow_fuse(
            node,
            Outage { cuts_power: true, duration: Some(duration), loses_disk: None },
            false,
        );
        while self.nodes[node].process.is_some() && self.oracle.violation.is_none() {
            self.run(SECOND / 2);
        }
        self.run(duration);
        // One datanode alone must not acknowledge anything, so this time does not count as a stall.
        self.oracle.progress_at = self.now;
    }

    /// Deletes blocks of closed containers, and waits until the remaining datanodes have removed them.
    fn verify_space_returns(&mut self, absent: usize) {
        let ledger = &self.scms.core().ledger;
        let is_closed =
            |id| ledger.container(id).is_some_and(|it| it.state == ContainerState::Closed);
        // Half of the blocks are kept, so that there is something to replicate later.
        let blocks: Vec<_> =
            self.oracle.finished_blocks().filter(|it| is_closed(it.0)).step_by(2).collect();
        let mut is_accepted = false;
        self.keep_writing_until(DELETION_MAX, |world| {
            is_accepted = is_accepted || world.delete_blocks(&blocks);
            for node in (0..3).filter(|node| *node != absent) {
                let store = &world.process(node).store;
                for (id, local) in &blocks {
                    let stored =
                        store.get(*id).and_then(|it| store.list_blocks(&it, None, usize::MAX).ok());
                    if stored.iter().flatten().any(|it| it.block_id.local_id == *local) {
                        return Err(format!(
                            "dn{node} keeps deleted block {local} of container {id}"
                        ));
                    }
                }
            }
            Ok(())
        });
    }

    /// Checks that each container with acknowledged blocks has three replicas in service: all open, or closed and complete.
    fn check_replicated(&self, containers: &[ContainerId]) -> Pending {
        let core = self.scms.core();
        let used = containers.iter().filter(|id| self.oracle.blocks_of(**id).next().is_some());
        for container in used.filter_map(|id| core.ledger.container(*id)) {
            let complete = container.replicas.iter().filter(|replica| {
                let node = core.nodes.at(replica.node);
                node.is_some_and(|it| it.operational == OperationalState::InService)
                    && (container.state == ContainerState::Open
                        || replica.state == ReplicaState::Closed
                            && replica.sequence == container.sequence)
            });
            if complete.count() < 3 {
                return Err(self.describe(container));
            }
        }
        Ok(())
    }

    fn keep_writing(&mut self, duration: Millis) {
        let end = self.now + duration;
        self.keep_writing_until(Millis::MAX, |world| {
            if world.now >= end { Ok(()) } else { Err(String::new()) }
        });
    }

    /// Runs until `check` holds, which it must within `limit`. Throughout, blocks must keep being acknowledged.
    pub fn keep_writing_until(
        &mut self,
        limit: Millis,
        mut check: impl FnMut(&mut Self) -> Pending,
    ) {
        let began = self.now;
        while self.oracle.violation.is_none()
            && let Err(pending) = check(self)
        {
            if self.now - self.oracle.progress_at > STALL_MAX {
                self.oracle.object(format!(
                    "no replicated block was acknowledged for {STALL_MAX} ms: {pending}"
                ));
            } else if self.now - began > limit {
                self.oracle.object(format!("not done within {limit} ms: {pending}"));
            }
            self.run(SECOND);
        }
    }
}

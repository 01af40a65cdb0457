//! What goes wrong.

use std::path::Path;

use container_store::Container;
use hdds_types::{ContainerId, OperationalState};
use ratis_core::Millis;
use scm_core::node::{HostName, Task};

use crate::disk::Disk;
use crate::heartbeat::host_name;
use crate::process::Settings;
use crate::world::{Event, Outage, World};

const SECOND: Millis = 1_000;
const DAY: Millis = 86_400 * SECOND;
/// Datanodes of a run, lost ones included.
pub const NODES_MAX: usize = 9;

/// A datanode as an operator names it.
pub fn operator_name(node: usize) -> HostName {
    HostName { text: host_name(node), host: host_name(node), port: None, addresses: Vec::new() }
}

impl World {
    /// Settings for a datanode; one in ten does not sync chunks.
    pub fn draw_settings(&mut self) -> Settings {
        let random = &mut self.random;
        Settings {
            packs: random.percent(60),
            syncs_chunks: random.percent(90),
            volumes: 1 + random.below(2),
        }
    }

    /// Injects a fault, and queues the next.
    pub fn inject_fault(&mut self) {
        if !self.is_turbulent {
            return;
        }
        let running = (0..self.nodes.len()).filter(|node| self.nodes[*node].process.is_some());
        if let Some(node) = self.random.choose(running) {
            match self.random.below(if self.is_erasure_coded { 140 } else { 100 }) {
                100..112 => self.replace_at_same_address(node),
                112..135 => self.corrupt_several_replicas(),
                135.. => self.leave_empty_replica(node),
                0..22 => self.interrupt(node, true),
                22..34 => self.cut_power_of_many(),
                34..42 => self.interrupt(node, false),
                42..47 => self.restart(node),
                47..57 => self.isolate(node),
                57..66 => self.fail_syncs(node),
                66..72 => self.fill_disks(node),
                72..77 => self.lose_hardware(node),
                77..80 => self.flip_bit(node),
                80..85 => self.decommission(node),
                85..90 => self.fail_over(),
                90..96 => self.operate_on_container(),
                96..98 => self.write_back(node),
                _ => self.let_days_pass(),
            }
        }
        let pause = self.random.within(200..=12 * SECOND);
        self.after(pause, Event::Fault);
    }

    /// Shorter than SCM's stale interval, or long enough for it to remove pipelines and close containers.
    fn draw_outage(&mut self) -> Millis {
        let longest = *self.random.pick(&[3, 15, 40, 90]) * SECOND;
        self.random.within(longest / 4..=longest)
    }

    /// Stops a datanode within its next few writes to a disk, or in a moment.
    pub fn blow_fuse(&mut self, node: usize, outage: Outage, at_once: bool) {
        if self.nodes[node].outage.is_some() {
            return;
        }
        tracing::info!(node, ?outage, "FAULT: a fuse is set");
        let calls = if at_once { 0 } else { self.random.within(0..=40) as u32 };
        self.nodes[node].outage = Some(outage);
        self.nodes[node].machine.hardware().fuse = Some(calls);
        let delay = if at_once { 0 } else { 4 * SECOND };
        self.after(delay, Event::Stop(node, self.nodes[node].incarnation));
    }

    fn interrupt(&mut self, node: usize, cuts_power: bool) {
        let duration = Some(self.draw_outage());
        self.blow_fuse(node, Outage { cuts_power, duration, loses_disk: None }, false);
    }

    /// Of a pipeline, or of all datanodes; they return together or one by one.
    fn cut_power_of_many(&mut self) {
        let members = |it: &scm_core::ledger::Pipeline| it.members.to_vec();
        let pipeline = self.random.choose(self.scms.core().ledger.pipelines().map(members));
        let pipeline = pipeline.filter(|_| self.random.percent(70));
        let (together, at_once) = (self.draw_outage(), self.random.percent(60));
        for node in 0..self.nodes.len() {
            let is_hit = pipeline.as_ref().is_none_or(|it| it.contains(&self.nodes[node].id));
            if is_hit && self.nodes[node].process.is_some() {
                let duration =
                    Some(if self.random.percent(50) { together } else { self.draw_outage() });
                self.blow_fuse(
                    node,
                    Outage { cuts_power: true, duration, loses_disk: None },
                    at_once,
                );
            }
        }
        if self.random.percent(30) {
            self.fail_over();
        }
    }

    /// A machine that never returns and is replaced, or one that returns with a new disk.
    fn lose_hardware(&mut self, node: usize) {
        let mut outage = Outage { cuts_power: true, duration: None, loses_disk: None };
        if self.nodes.len() < NODES_MAX && self.random.percent(50) {
            let settings = self.draw_settings();
            self.add_node(settings);
        } else {
            outage.duration = Some(self.draw_outage());
            outage.loses_disk = Some(self.random.below(1 + self.nodes[node].settings.volumes));
        }
        self.blow_fuse(node, outage, true);
    }

    /// Ends the process of a datanode as its outage says.
    pub fn stop_node(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        let Some(outage) = node.outage.take() else { return };
        tracing::info!(node = number, ?outage, "FAULT: stops");
        node.machine.kill(node.process.take());
        let mut hardware = node.machine.hardware();
        if outage.cuts_power {
            hardware.disks.iter_mut().for_each(|disk| disk.cut_power(&mut self.random));
            if std::mem::take(&mut node.has_unsynced_chunks) {
                self.oracle.open_replicas_are_lost(number);
            }
        }
        if let Some(disk) = outage.loses_disk {
            hardware.disks[disk] = Disk::default();
        }
        drop(hardware);
        match (outage.duration, outage.loses_disk) {
            (None, _) | (_, Some(1..)) => self.oracle.replicas_are_lost(number),
            (_, Some(0)) => self.oracle.open_replicas_are_lost(number),
            _ => {}
        }
        node.is_lost = outage.duration.is_none();
        self.change_settings(number);
        self.after(outage.duration.unwrap_or(0), Event::Start(number));
        // The next fuse may blow while it recovers.
        if self.is_turbulent && self.has_random_faults && self.random.percent(10) {
            let duration = Some(self.draw_outage());
            self.nodes[number].outage =
                Some(Outage { cuts_power: true, duration, loses_disk: None });
            self.nodes[number].machine.hardware().fuse = Some(self.random.within(0..=120) as u32);
        }
    }

    fn change_settings(&mut self, node: usize) {
        if self.has_random_faults && self.random.percent(40) {
            let volumes = self.nodes[node].settings.volumes;
            self.nodes[node].settings = Settings { volumes, ..self.draw_settings() };
        }
    }

    /// An orderly restart.
    pub fn restart(&mut self, node: usize) {
        tracing::info!(node, "FAULT: restarts");
        let (now, duration) = (self.now, Some(self.random.within(0..=2 * SECOND)));
        self.process(node).stop(now);
        self.nodes[node].outage.get_or_insert(Outage {
            cuts_power: false,
            duration,
            loses_disk: None,
        });
        self.stop_node(node);
    }

    fn isolate(&mut self, node: usize) {
        let until = self.now + self.draw_outage() / 2;
        let from = *self.random.pick(&[[true, false], [true, true], [false, true]]);
        tracing::info!(node, ?from, ms = until - self.now, "FAULT: isolated from [datanodes, SCM]");
        self.nodes[node].isolated_until = from.map(|is_cut| if is_cut { until } else { 0 });
    }

    fn fail_syncs(&mut self, node: usize) {
        let (disk, count) = (self.random.below(3), self.random.within(1..=2) as u32);
        tracing::info!(node, disk, count, "FAULT: syncs fail");
        self.nodes[node].machine.hardware().disks[disk].failing_syncs = count;
        if self.nodes[node].has_unsynced_chunks {
            self.oracle.may_lose_chunks(node);
        }
    }

    /// The kernel writes back, and evicts pages.
    fn write_back(&mut self, node: usize) {
        tracing::info!(node, "FAULT: pages are written back and evicted");
        for disk in &mut self.nodes[node].machine.hardware().disks {
            disk.sync_everything();
            disk.drop_cache(None);
        }
    }

    fn fill_disks(&mut self, node: usize) {
        let (only, duration) = (self.random.below(5), self.draw_outage() / 2);
        tracing::info!(node, only, duration, "FAULT: disks are full");
        for (number, disk) in self.nodes[node].machine.hardware().disks.iter_mut().enumerate() {
            disk.is_full |= only > 2 || only == number;
        }
        self.after(duration, Event::FreeSpace(node));
    }

    fn flip_bit(&mut self, node: usize) {
        let mut closed = self.process(node).store.containers();
        closed.retain(|container| container.state().is_closed());
        let Some(container) = self.random.choose(closed) else { return };
        let chunks = container.dir().join("chunks");
        let machine = self.nodes[node].machine.clone();
        let Some(file) = self.random.choose(machine.host().entries(&chunks)) else { return };
        self.flip_bit_in(node, &container, &file.path);
    }

    /// Flips a bit in a file of a replica.
    pub fn flip_bit_in(&mut self, node: usize, replica: &Container, path: &Path) {
        tracing::info!(node, path = %path.display(), "FAULT: a bit flips");
        self.nodes[node].machine.flip_bit(path, self.random.number() as usize);
        let block = path.file_stem().and_then(|name| name.to_str()?.parse().ok());
        let block = block.filter(|_| replica.replica_index() > 0);
        match block {
            Some(local) => self.oracle.cell_is_corrupt(node, (replica.id(), local)),
            None => self.oracle.replica_is_corrupt(node, replica.id()),
        }
        self.process(node).changed.lock().insert(replica.id());
        self.audit(node);
        block
            .into_iter()
            .for_each(|local| self.oracle.note_corrupt_tail(node, (replica.id(), local)));
    }

    fn decommission(&mut self, node: usize) {
        let (names, now) = ([operator_name(node)], self.now);
        let is_in_service = self.nodes[node].operational == OperationalState::InService;
        tracing::info!(node, is_in_service, "FAULT: decommissioned or recommissioned");
        // SCM may reject it.
        drop(self.scms.lead(now, |core| match is_in_service {
            true => core.dismiss(&names, Task::Decommission, false, now),
            false => core.recommission(&names, now),
        }));
    }

    /// SCM restarts, or another one takes over.
    pub fn fail_over(&mut self) {
        let restarts = self.random.percent(40);
        tracing::info!(restarts, "FAULT: SCM's leader changes");
        self.scms.fail_over(restarts, &mut self.random, self.now);
    }

    /// An operator closes or reconciles containers.
    fn operate_on_container(&mut self) {
        let containers = self.scms.core().ledger.containers_from(ContainerId(0));
        let (ids, now): (Vec<_>, _) =
            (containers.map(|container| container.id).collect(), self.now);
        let closed = self.random.choose(ids.iter().copied());
        tracing::info!(?closed, "FAULT: an operator closes a container and reconciles all");
        self.scms.lead(now, |core| {
            closed.into_iter().for_each(|id| core.close_container(id, now));
            // SCM rejects those that are not closed.
            ids.into_iter().for_each(|id| drop(core.reconcile_container(id)));
        });
    }

    /// Whatever is down stays down for days, in which nothing else happens.
    fn let_days_pass(&mut self) {
        let duration = self.random.within(DAY / 24..=9 * DAY);
        tracing::info!(duration, "FAULT: days pass");
        self.skip(duration);
        let now = self.now;
        self.scms.cores.iter_mut().for_each(|core| core.forgive_silence(duration, now));
    }
}

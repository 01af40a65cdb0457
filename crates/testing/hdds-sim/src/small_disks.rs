//! Disks that the clients fill up. Writes must go on until they are full, stop in time, and resume after deletions.
//!
//! Only block data take space here: blocks have kilobytes, so metadata would be out of all proportion.

use std::io::{self, Read};

use container_store::{ContainerStore, ReplicaState};
use hdds_proto::datanode::KeyValue;
use hdds_types::{ReplicationConfig, archive};
use scm_core::{Millis, Rules};

use crate::client::BLOCK_BYTES_MAX;
use crate::ending::Pending;
use crate::progress::{DELETION_MAX, SECOND, STALL_MAX};
use crate::random::Random;
use crate::world::World;

/// The size of a small disk, most of which other software uses.
pub const CAPACITY_BYTES: u64 = 2 << 20;
/// The free space below which a disk gets no new blocks: 2 %, as the manual states.
const MINIMUM_BYTES: u64 = CAPACITY_BYTES / 50;
/// The free space that blocks must always leave to Raft logs and databases.
const FLOOR_BYTES: u64 = MINIMUM_BYTES / 4;
/// The longest time that the clients take to fill the disks.
const FILLING_MAX: Millis = 900 * SECOND;

/// SCM's rules for these runs.
pub fn rules(random: &mut Random) -> Rules {
    Rules { block_bytes: BLOCK_BYTES_MAX, ..crate::progress::rules(random) }
}

/// The tar archive of a replica. It models a transfer so slow that the target datanode measures its disks during it.
pub struct SlowArchive<'a>(pub &'a [u8], pub &'a ContainerStore);

impl Read for SlowArchive<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        for volume in self.1.volumes() {
            volume.space.forget_measurement();
            volume.usage();
        }
        self.0.read(buffer)
    }
}

impl World {
    /// Fills and empties the smallest possible cluster for the replication config twice, and may inject a fault each time that it is full.
    pub fn fill_small_disks(&mut self) {
        let count = self.replication().required_nodes();
        self.add_nodes_and_writers(count);
        for node in &self.nodes {
            let room = self.random.within(60 << 10..=120 << 10) / node.settings.volumes as u64;
            for disk in &mut node.machine.hardware().disks[1..] {
                disk.block_bytes_max = Some(MINIMUM_BYTES + room);
            }
        }
        self.run(15 * SECOND);
        if !self.is_erasure_coded && self.random.percent(50) {
            // The absent datanode later imports the replicas that it has missed, while the clients fill its disks.
            let (absent, duration) = (self.random.below(count), self.random.within(5..=40));
            self.nodes[absent].isolated_until = [self.now + duration * SECOND; 2];
            self.run(duration * SECOND);
        }
        for _ in 0..2 {
            self.write_until_full();
            if !self.is_erasure_coded && self.random.percent(50) {
                self.exhaust_reserve();
            }
            let (node, duration) = (self.random.below(count), self.random.within(0..=STALL_MAX));
            match self.random.below(3) {
                0 => self.fail_over(),
                1 => self.cut_power_and_wait(node),
                _ => self.run(duration),
            }
            self.delete_until_writable();
        }
    }

    fn replication(&self) -> ReplicationConfig {
        match self.is_erasure_coded {
            true => ReplicationConfig::Ec(crate::striped::EC),
            false => ReplicationConfig::DEFAULT,
        }
    }

    /// The free bytes of each data disk, by datanode.
    fn free_bytes(&self) -> Vec<Vec<u64>> {
        let of_node = |node: &crate::world::Node| {
            let hardware = node.machine.hardware();
            let disks = hardware.disks[1..=node.settings.volumes].iter();
            disks.map(|disk| disk.capacity().available).collect()
        };
        self.nodes.iter().map(of_node).collect()
    }

    /// Fails while SCM reports a lack of space.
    fn check_space(&mut self) -> Pending {
        let free = self.free_bytes();
        if free.iter().flatten().any(|bytes| *bytes < FLOOR_BYTES) {
            self.oracle.object(format!("blocks have overfilled a disk: {free:?} bytes are free"));
        }
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let mut replicas = processes.flat_map(|process| process.store.containers());
        if let Some(replica) = replicas.find(|it| it.state() == ReplicaState::Unhealthy) {
            self.oracle.object(format!("a replica of container {} is unhealthy", replica.id()));
        }
        let shortage = self.scms.core().space_shortage(self.replication(), self.now);
        shortage.map_or(Ok(()), |shortage| Err(format!("{shortage}; {free:?} bytes are free")))
    }

    fn write_until_full(&mut self) {
        self.oracle.progress_at = self.now;
        self.keep_writing_until(FILLING_MAX, |world| {
            let free = world.free_bytes();
            let has_full_node =
                free.iter().any(|disks| disks.iter().all(|it| *it <= MINIMUM_BYTES));
            match world.check_space() {
                Err(_) if has_full_node => Ok(()),
                _ => Err(format!("the disks do not fill up: {free:?} bytes are free")),
            }
        });
    }

    /// Lets the clients write into the reserved space, as block volumes and the checkpoints of an archive do, until that is rejected too.
    fn exhaust_reserve(&mut self) {
        let marks = [("reserve", "most"), ("reserve", "half"), (archive::SERVICE_KEY, "")];
        let (key, value) = *self.random.pick(&marks);
        self.reserve_mark = Some(KeyValue { key: key.to_owned(), value: Some(value.to_owned()) });
        self.run(40 * SECOND);
        self.reserve_mark = None;
    }

    /// Deletes the blocks of most containers, whether these are open or closed.
    fn delete_until_writable(&mut self) {
        let kept = self.random.choose(self.container_ids());
        let blocks = Vec::from_iter(self.oracle.finished_blocks().filter(|it| Some(it.0) != kept));
        let (began, mut is_accepted) = (self.now, false);
        while self.oracle.violation.is_none() {
            is_accepted = is_accepted || self.delete_blocks(&blocks);
            match self.check_space() {
                Ok(()) if is_accepted => return,
                pending if self.now - began > DELETION_MAX => {
                    self.oracle.object(format!("deletions do not let writes resume: {pending:?}"));
                }
                _ => self.run(SECOND),
            }
        }
    }

    /// Checks that a datanode which has just measured its disks does not count less free space than they have.
    pub fn audit_free_space(&mut self, node: usize) {
        let store = self.process(node).store.clone();
        for volume in store.volumes() {
            if let (Some(usage), Ok(real)) = (volume.usage(), store.host().capacity(volume.root()))
                && real.capacity == CAPACITY_BYTES
                && usage.fs_available < real.available
            {
                let (counted, real) = (usage.fs_available, real.available);
                self.oracle.object(format!("dn{node} counts {counted} free bytes, and has {real}"));
            }
        }
    }
}

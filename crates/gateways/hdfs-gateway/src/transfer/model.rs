//! Readers keep their block tokens while files change, replicas move and the Ozone Manager is away.
//!
//! A reader gets only the bytes that its file had when it was opened. It gets all of them, without a pause, wherever [`Reason`] says so.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use tokio::time::Instant;

use super::tests::{block_checksum, checksum_of, open, read_block};
use crate::fake_cluster::{BLOCK_BYTES, FakeCluster, File, Place, World};
use crate::gateway::Shared;
use crate::proto::BlockHeader;

const SEEDS: u64 = 200;
const STEPS: usize = 100;
const NAMES: [&str; 3] = ["a", "b", "c"];
const READERS_MAX: usize = 4;
/// The length of the random pattern that files repeat. It is prime, so that a shift by chunks or blocks shows.
const PATTERN_BYTES: usize = 61;
/// The default of `ozone.client.read.retry.interval`.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Why a read must succeed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Reason {
    /// The replicas are where they were. HDFS's DataNodes ask no NameNode.
    InPlace,
    /// The file still has all its data. HDFS's client finds it by its path, or has found it before a rename.
    Intact,
    /// Nothing but a conversion has changed the file.
    Converted,
    /// The file at the path was truncated after the range, so the client may have to locate it again.
    Truncated,
}

struct Reader {
    name: &'static str,
    gateway: usize,
    blocks: Vec<BlockHeader>,
    /// The file, its bytes and the placement of each stored block, when it was opened.
    file: File,
    data: Vec<u8>,
    placements: BTreeMap<u64, u64>,
}

/// The number of bytes at the beginning of two files that are in the same stored blocks.
fn shared_bytes(one: &File, other: &File) -> usize {
    let mut bytes = 0;
    for (one, other) in one.extents.iter().zip(&other.extents) {
        bytes += if one.0 == other.0 { one.1.min(other.1) } else { 0 };
        if one != other {
            break;
        }
    }
    bytes
}

impl Reader {
    /// Whether the stored blocks that overlap a range are where they were.
    fn is_in_place(&self, world: &World, range: &Range<usize>) -> bool {
        let mut end = 0;
        self.file.extents.iter().all(|(id, length)| {
            end += length;
            let overlaps = end - length < range.end && range.start < end;
            !overlaps || world.blocks.get(id).is_some_and(|it| it.placement == self.placements[id])
        })
    }

    /// Why a read of `block` up to the position `end` must succeed; `None` if it may fail.
    fn reason(&self, world: &World, block: &Range<usize>, end: usize) -> Option<Reason> {
        // A failure in any block makes a gateway change to the converted ones.
        let mut stored = self.file.extents.iter().filter_map(|(id, _)| world.blocks.get(id));
        let needed = if stored.any(|it| it.is_converted) { 0..usize::MAX } else { block.clone() };
        if self.is_in_place(world, &needed) {
            return Some(Reason::InPlace);
        }
        let (name, now) = world.files.iter().find(|(_, it)| it.id == self.file.id)?;
        match shared_bytes(&self.file, now) {
            _ if world.is_om_away => None,
            shared if shared == self.data.len() => Some(Reason::Intact),
            _ if now.generation == self.file.generation => Some(Reason::Converted),
            shared => (name == self.name && end <= shared).then_some(Reason::Truncated),
        }
    }
}

struct Run {
    cluster: FakeCluster,
    place: Place,
    gateways: [Shared; 2],
    readers: Vec<Reader>,
    rng: StdRng,
}

impl Run {
    fn new(seed: u64) -> Self {
        let (cluster, mut rng) = (FakeCluster::default(), StdRng::seed_from_u64(seed));
        let place = if rng.random_bool(0.7) { Place::Colocated } else { Place::Alone };
        let gateways = [(); 2].map(|()| cluster.gateway(place));
        Self { cluster, place, gateways, readers: Vec::new(), rng }
    }

    fn change(&mut self) {
        let (mut world, rng) = (self.cluster.lock(), &mut self.rng);
        let [name, other] = [(); 2].map(|()| *NAMES.choose(rng).unwrap());
        // There are few lengths, so that different files often have the same one.
        let length = *[700, BLOCK_BYTES, 70_000].choose(rng).unwrap();
        let mut pattern = [0; PATTERN_BYTES];
        rng.fill(&mut pattern[..]);
        let mut data = pattern.repeat(length.div_ceil(PATTERN_BYTES));
        data.truncate(length);
        match rng.random_range(0..14) {
            0..3 => world.move_replicas(|| rng.random()),
            3 => world.reclaim(),
            4 => world.is_om_away ^= true,
            _ if world.is_om_away => world.is_om_away = rng.random(),
            _ if !world.files.contains_key(name) => world.create(name, &data),
            5 => world.create(name, &data),
            6 => drop(world.files.remove(name)),
            7 | 8 => world.rename(name, other),
            9 => world.append(name, &data),
            10 | 11 => world.truncate(name, rng.random_range(0..=data.len())),
            12 => world.concat(name, other),
            _ => world.convert(name),
        }
    }

    async fn open(&mut self) {
        let (name, gateway) = (*NAMES.choose(&mut self.rng).unwrap(), self.rng.random_range(0..2));
        let mut reader = {
            let world = self.cluster.lock();
            let file =
                world.files.get(name).filter(|it| !it.extents.is_empty() && !world.is_om_away);
            let Some(file) = file.cloned() else { return };
            let placements =
                file.extents.iter().map(|(id, _)| (*id, world.blocks[id].placement)).collect();
            Reader { name, gateway, blocks: Vec::new(), data: world.data(&file), file, placements }
        };
        reader.blocks = open(&self.gateways[gateway], name).await;
        if self.readers.len() == READERS_MAX {
            self.readers.swap_remove(self.rng.random_range(0..READERS_MAX));
        }
        self.readers.push(reader);
    }

    /// Reads a range of a block, or asks for its checksum.
    async fn read(&mut self) -> Option<Reason> {
        let (reader, rng) = (self.readers.choose(&mut self.rng)?, &mut self.rng);
        let gateway =
            if self.place == Place::Alone { reader.gateway } else { rng.random_range(0..2) };
        let (gateway, index) = (&self.gateways[gateway], rng.random_range(0..reader.blocks.len()));
        let block = index * BLOCK_BYTES..reader.data.len().min((index + 1) * BLOCK_BYTES);
        let (is_checksum, start) = (rng.random_bool(0.2), rng.random_range(0..block.len()));
        let range = if is_checksum {
            0..block.len()
        } else {
            start..rng.random_range(start + 1..=block.len())
        };
        let expected = &reader.data[block.clone()][range.clone()];
        let reason = reader.reason(&self.cluster.lock(), &block, block.start + range.end);
        let began = Instant::now();
        let mut outcome = if is_checksum {
            let found = block_checksum(gateway, &reader.blocks[index]).await;
            found.map(|found| assert_eq!(found, checksum_of(expected), "wrong checksum"))
        } else {
            let (found, outcome) = read_block(gateway, &reader.blocks[index], range.clone()).await;
            assert!(expected.starts_with(&found), "wrong bytes");
            outcome.map(|()| assert_eq!(found.len(), expected.len()))
        };
        if outcome.is_err() && reason == Some(Reason::Truncated) {
            let again = &open(gateway, reader.name).await[index];
            assert_eq!(
                again.block.id, reader.blocks[index].block.id,
                "the client rejects another id"
            );
            let found;
            (found, outcome) = read_block(gateway, again, range).await;
            assert!(found == expected, "wrong bytes after locating the file again: {outcome:?}");
        }
        if reason.is_some() {
            assert!(outcome.is_ok(), "{reason:?}, {:?}: {outcome:?}", self.place);
            assert!(began.elapsed() < RETRY_PAUSE, "{reason:?}: took {:?}", began.elapsed());
        }
        reason
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_gets_no_wrong_bytes_and_succeeds_while_its_data_can_be_found() {
    let mut reasons = BTreeSet::new();
    for seed in seeded::seeds(0..SEEDS) {
        let mut run = Run::new(seed);
        for _ in 0..STEPS {
            match run.rng.random_range(0..10) {
                0..4 => run.change(),
                4 | 5 => run.open().await,
                _ => reasons.extend(run.read().await),
            }
        }
    }
    assert!(seeded::only().is_some() || reasons.len() == 4, "the seeds cover only {reasons:?}");
}

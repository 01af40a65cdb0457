//! The cluster of `tests/bench/run multi-raft` in virtual time, around the real pool: 8 datanodes with 10 disks, and 16 pipelines of different
//! speeds with 5 containers each.

use seeded::Random;

use super::*;
use crate::outstanding::Writer;

const MB: u64 = 1 << 20;
const BLOCK: u64 = 256 * MB;
const DISKS: usize = 80;
const PIPELINES: usize = 16;
const CONTAINERS: usize = 80;
const TICK: Duration = Duration::from_millis(100);
/// Bytes per tick of a disk, and of a writer on an average pipeline.
const DISK_RATE: f64 = 9.0 * MB as f64;
const WRITER_RATE: f64 = 1.8 * MB as f64;
const WARM_TICKS: u32 = 300;
const MEASURED_TICKS: u32 = 900;

struct Cluster {
    random: Random,
    pipelines: Vec<Arc<Known>>,
    speeds: Vec<f64>,
    /// The three disks of each container. Container `c` belongs to pipeline `c % PIPELINES`.
    disks: Vec<[usize; 3]>,
    /// Blocks that SCM has dealt, by pipeline.
    dealt: [usize; PIPELINES],
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let mut places: Vec<Vec<usize>> =
            (0..8).map(|node| (0..30).map(|at| node * 10 + at % 10).collect()).collect();
        let place = |container: usize| {
            [0, 1, 3].map(|offset| {
                let free = &mut places[(container + offset) % 8];
                free.swap_remove(random.index(free.len()))
            })
        };
        let disks = (0..CONTAINERS).map(place).collect();
        let pipeline = |_| {
            let id = convert::pipeline_id_proto(PipelineId::random());
            Known::new(hdds_proto::hdds::Pipeline { id, ..Default::default() }).into()
        };
        Self {
            pipelines: (0..PIPELINES).map(pipeline).collect(),
            speeds: (0..PIPELINES).map(|_| 0.6 + random.index(81) as f64 / 100.0).collect(),
            disks,
            dealt: [0; PIPELINES],
            random,
        }
    }

    /// Allocates a block as SCM does: from a random pipeline, with its containers in round-robin
    /// order.
    fn deal(&mut self) -> Allocated {
        let pipeline = self.random.index(PIPELINES);
        self.dealt[pipeline] += 1;
        let container_id = ((pipeline + self.dealt[pipeline] * PIPELINES) % CONTAINERS) as i64;
        let local_id = self.dealt.iter().sum::<usize>() as i64;
        Allocated {
            container_block_id: Some(ContainerBlockId { container_id, local_id }),
            pipeline: Some(self.pipelines[pipeline].clone()),
        }
    }
}

/// Runs writers of blocks with these lengths. Returns the largest distance of a disk from the mean, as a fraction, and all bytes.
fn run(seed: u64, lengths: &[u64], counts_bytes: bool) -> (f64, f64) {
    let mut cluster = Cluster::new(seed);
    let (pool, mut outstanding, start) = (Pool::default(), Outstanding::new(BLOCK), Instant::now());
    let mut writing: Vec<Option<(ContainerBlockId, f64)>> = vec![None; lengths.len()];
    let (mut writers, mut written) = ([0_u32; DISKS], [0.0; DISKS]);
    for tick in 0..WARM_TICKS + MEASURED_TICKS {
        let now = start + TICK * tick;
        for (at, slot) in writing.iter_mut().enumerate() {
            let bytes = if counts_bytes { lengths[at] } else { 0 };
            let writer = Writer { session: at as Session, bytes };
            while slot.is_none() {
                let (blocks, is_low) =
                    pool.take(1, Demand::Whatever, writer, &mut outstanding, now);
                if is_low {
                    pool.add((0..2 * lengths.len()).map(|_| cluster.deal()).collect(), now);
                }
                let Some(id) = blocks.first().and_then(|it| it.container_block_id) else {
                    continue;
                };
                outstanding.expect_slow(writer.session);
                cluster.disks[id.container_id as usize].iter().for_each(|it| writers[*it] += 1);
                *slot = Some((id, lengths[at] as f64));
            }
            let Some((id, left)) = slot else { continue };
            let container = id.container_id as usize;
            let disks = cluster.disks[container];
            let limit = WRITER_RATE * cluster.speeds[container % PIPELINES];
            let shares = disks.iter().map(|disk| DISK_RATE / f64::from(writers[*disk]));
            let step = shares.fold(limit, f64::min).min(*left);
            *left -= step;
            if tick >= WARM_TICKS {
                disks.iter().for_each(|disk| written[*disk] += step);
            }
            if *left <= 0.0 {
                outstanding.committed(id.local_id, lengths[at], now);
                disks.iter().for_each(|disk| writers[*disk] -= 1);
                *slot = None;
            }
        }
    }
    let total: f64 = written.iter().sum();
    let distances = written.iter().map(|bytes| (bytes * DISKS as f64 / total - 1.0).abs());
    (distances.fold(0.0, f64::max), total)
}

/// Compares with a pool that gets no sizes, and so gives each pipeline equally many writers.
fn assert_even(lengths: &[u64]) {
    let mut distances_before = Vec::new();
    for seed in 0..4 {
        let ((distance, bytes), before) = (run(seed, lengths, true), run(seed, lengths, false));
        let throughput = bytes / before.1;
        println!(
            "seed {seed}: {distance:.2}, by writers {:.2}; throughput {throughput:.2}",
            before.0
        );
        assert!(distance < 0.2 && throughput > 0.9, "seed {seed}");
        distances_before.push(before.0);
    }
    assert!(distances_before.iter().any(|it| *it > 0.25), "the model is too easy");
}

#[test]
fn disks_are_even_under_large_keys() {
    assert_even(&[BLOCK; 90]);
}

#[test]
fn disks_are_even_under_keys_of_mixed_sizes() {
    assert_even(&[[BLOCK; 32], [16 * MB; 32], [40 * MB; 32]].concat());
}

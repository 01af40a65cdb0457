//! Disks with snapshots and clones that come and go.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::{Instant, sleep};

use super::*;

const SEED: u64 = 1;

/// For each block, the round that has written it.
type Content = Vec<u8>;

/// The blocks that a guest writes in each round: `hot` ones from the start, as for the log of a database, and `scattered` ones anywhere.
#[derive(Clone, Copy, Debug)]
struct Load {
    hot: usize,
    scattered: usize,
}

struct Guest {
    bucket: Arc<Bucket>,
    disks: Disks,
    disk: Disk,
    rng: StdRng,
    content: Content,
    /// The names and contents of its snapshots or clones, oldest first.
    kept: VecDeque<(String, Content)>,
}

impl Guest {
    /// Fills a disk in round 1.
    async fn new(size: u64) -> Self {
        println!("seed {SEED}");
        let bucket = Bucket::new(SEED);
        let (disks, blocks) = (Disks::new(bucket.process()), (size / BLOCK) as usize);
        disks.create("vm", size).await.unwrap();
        let (disk, rng) = (open(&bucket, "vm").await.1, StdRng::seed_from_u64(SEED));
        let mut guest =
            Self { bucket, disks, disk, rng, content: vec![0; blocks], kept: VecDeque::new() };
        for start in (0..blocks).step_by(blocks / 4) {
            guest.write(1, start..start + blocks / 4).await;
            guest.disk.flush().await.unwrap();
        }
        guest
    }

    async fn write(&mut self, round: u8, blocks: Range<usize>) {
        let data = vec![round; blocks.len() * BLOCK as usize];
        self.disk.write(blocks.start as u64 * BLOCK, data.into()).await.unwrap();
        self.content[blocks].fill(round);
    }

    async fn work(&mut self, round: u8, load: Load) {
        self.write(round, 0..load.hot).await;
        for _ in 0..load.scattered {
            let at = self.rng.random_range(0..self.content.len());
            self.write(round, at..at + 1).await;
        }
        self.disk.flush().await.unwrap();
    }

    async fn snapshot(&mut self, round: u8) {
        self.disks.snapshot("vm", &round.to_string()).await.unwrap();
        self.kept.push_back((format!("vm@{round}"), self.content.clone()));
    }

    async fn keep_last(&mut self, count: usize) {
        while self.kept.len() > count {
            let (oldest, content) = self.kept.pop_front().unwrap();
            self.verify(&oldest, &content).await;
            self.disks.delete(&name(&oldest), false).await.unwrap();
        }
    }

    async fn verify(&self, volume: &str, content: &Content) {
        let (_, disk) = open(&self.bucket, volume).await;
        let data = disk.read(0, disk.size() as u32).await.unwrap();
        for (at, (found, round)) in data.chunks(BLOCK as usize).zip(content).enumerate() {
            assert!(*found == block(*round), "{volume} has other data in block {at}");
        }
    }

    /// The stored bytes in percent of those that can be read.
    fn percent(&self) -> u64 {
        let versions = |at: usize| {
            let contents = self.kept.iter().map(|it| &it.1).chain([&self.content]);
            BTreeSet::from_iter(contents.map(|content| content[at])).len() as u64
        };
        let stored: u64 = self.bucket.find(".disks/vm/").iter().map(|it| it.1).sum();
        100 * stored / ((0..self.content.len()).map(versions).sum::<u64>() * BLOCK)
    }

    /// Checks that the diff between two of the kept snapshots has the blocks that differ, and no others.
    async fn check_diff(&self, from: usize, to: usize) {
        let [(from, old), (to, new)] = [&self.kept[from], &self.kept[to]];
        let [from, to] = [from, to].map(|it| name(it).snapshot.unwrap());
        let diff = self.disks.diff("vm", Some(&from), &to).await.unwrap();
        let listed = diff.iter().flat_map(|it| it.offset / BLOCK..(it.offset + it.length) / BLOCK);
        let differing = (0..old.len()).filter(|at| old[*at] != new[*at]).map(|at| at as u64);
        assert_eq!(Vec::from_iter(listed), Vec::from_iter(differing), "from {from} to {to}");
    }

    async fn back_up(&self, from: Option<u8>, to: u8) {
        let (mut diff, from) = (Vec::new(), from.map(|it| it.to_string()));
        self.disks.export_diff("vm", from.as_deref(), &to.to_string(), &mut diff).await.unwrap();
        self.disks.import_diff("backup", &mut &diff[..]).await.unwrap();
        if let Some(from) = from {
            self.disks.delete(&name(&format!("backup@{from}")), false).await.unwrap();
        }
    }
}

/// Lets compaction catch up.
async fn rest() {
    sleep(Duration::from_secs(10)).await;
}

#[tokio::test(start_paused = true)]
async fn a_rolling_snapshot_takes_at_most_twice_the_data_and_its_diffs_restore_the_disk() {
    let (mut guest, mut peak) = (Guest::new(16 << 20).await, 0);
    guest.snapshot(1).await;
    guest.back_up(None, 1).await;
    for round in 2..=201 {
        guest.work(round, Load { hot: 512, scattered: 16 }).await;
        guest.snapshot(round).await;
        guest.check_diff(0, 1).await;
        guest.back_up(Some(round - 1), round).await;
        guest.keep_last(1).await;
        peak = peak.max(guest.percent());
        assert!(peak <= 200, "{peak} % in round {round}");
    }
    println!("at most {peak} %");
    guest.verify("backup", &guest.content).await;
    let backup = guest.disks.info("backup").await.unwrap();
    assert!(backup.stored_bytes <= 2 * backup.size, "{backup:?}");
}

const LOADS: [Load; 6] = [
    Load { hot: 64, scattered: 2 },
    Load { hot: 400, scattered: 8 },
    Load { hot: 0, scattered: 16 },
    Load { hot: 0, scattered: 100 },
    Load { hot: 0, scattered: 256 },
    Load { hot: 0, scattered: 800 },
];

/// The highest [`Guest::percent`] after any round.
async fn peak_percent(load: Load, snapshots: usize) -> u64 {
    let (mut guest, mut peak) = (Guest::new(SIZE).await, 0);
    guest.snapshot(1).await;
    for round in 2..40 {
        guest.work(round, load).await;
        rest().await;
        guest.snapshot(round).await;
        guest.check_diff(0, guest.kept.len() - 1).await;
        guest.keep_last(snapshots).await;
        rest().await;
        peak = peak.max(guest.percent());
    }
    println!("{load:?} with {snapshots} snapshots: at most {peak} %");
    peak
}

#[tokio::test(start_paused = true)]
async fn the_last_few_snapshots_take_at_most_twice_their_data_under_any_load() {
    for load in LOADS {
        for snapshots in [1, 2, 7] {
            assert!(peak_percent(load, snapshots).await <= 200);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn snapshots_that_stay_are_not_copied_again_and_again() {
    for load in LOADS {
        assert!(peak_percent(load, usize::MAX).await <= 150);
    }
}

/// Measures how long a guest takes to overwrite its disk many times, during which it has to wait for compaction.
async fn overwrite_time(snapshots: u8) -> Duration {
    let mut guest = Guest::new(SIZE).await;
    for round in 0..snapshots {
        guest.snapshot(round).await;
    }
    let whole = Load { hot: guest.content.len(), scattered: 0 };
    let mut began = Instant::now();
    for round in 2..40 {
        // The first rounds read the maps of the snapshots.
        if round == 10 {
            began = Instant::now();
        }
        guest.work(round, whole).await;
    }
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn writers_do_not_wait_for_one_round_trip_per_snapshot() {
    let (one, many) = (overwrite_time(1).await, overwrite_time(100).await);
    println!("{one:?} with one snapshot, {many:?} with 100");
    assert!(many < 4 * one);
}

#[tokio::test(start_paused = true)]
async fn a_clone_that_is_replaced_in_each_round_takes_at_most_twice_the_data() {
    let mut guest = Guest::new(SIZE).await;
    for round in 2..40 {
        guest.work(round, LOADS[0]).await;
        guest.disks.clone_disk(&name("vm"), &format!("c{round}")).await.unwrap();
        guest.kept.push_back((format!("c{round}"), guest.content.clone()));
        guest.keep_last(1).await;
        assert!(guest.percent() <= 200, "{} % in round {round}", guest.percent());
    }
}

#[tokio::test(start_paused = true)]
async fn a_diff_across_a_rollback_has_the_discarded_writes_and_no_moved_data() {
    let mut guest = Guest::new(SIZE).await;
    guest.snapshot(1).await;
    guest.work(2, Load { hot: guest.content.len(), scattered: 0 }).await;
    guest.snapshot(2).await;
    guest.disks.rollback("vm", "1", true).await.unwrap();
    guest.content.fill(1);
    guest.disk = open(&guest.bucket, "vm").await.1;
    guest.work(3, LOADS[5]).await;
    close(&guest.disk).await;
    guest.disks.rename("vm", "other", false).await.unwrap();
    guest.disks.rename("other", "vm", false).await.unwrap();
    guest.snapshot(3).await;
    for (from, to) in [(0, 2), (2, 0), (1, 2), (2, 1)] {
        guest.check_diff(from, to).await;
    }
    guest.keep_last(1).await;
    assert!(guest.percent() <= 150, "nothing was moved");
}

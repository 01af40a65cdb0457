//! Random writes, trims, flushes, snapshots, diffs, rollbacks, clones, takeovers, crashes, full datanodes and lost checkpoints, against a model of sectors.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::{sleep, timeout};

use super::memory_store::RESERVE_BYTES;
use super::*;
use crate::{RepairOptions, SECTOR_BYTES};

const SECTORS: usize = 512;
const SECTOR: usize = SECTOR_BYTES as usize;
const STEPS: usize = 400;
/// What fenced writers write. It must never be read.
const POISON: u32 = u32::MAX;

/// For each sector, the number of the write that it holds; 0 for zeroes.
type Content = Vec<u32>;

fn bytes_of(version: u32, sectors: Range<usize>) -> Bytes {
    let sector = |at: usize| {
        let stamp = if version == 0 { 0 } else { u64::from(version) << 32 | at as u64 };
        stamp.to_be_bytes().repeat(SECTOR / 8)
    };
    sectors.map(sector).collect::<Vec<_>>().concat().into()
}

/// Takes the disk by a write to its last sector, which the model leaves out.
async fn open_to_write(bucket: &Arc<Bucket>, name: &str) -> (Arc<Process>, Disk) {
    let (process, disk) = open(bucket, name).await;
    disk.zero((SECTORS * SECTOR) as u64, SECTOR_BYTES).await.unwrap();
    (process, disk)
}

async fn read(disk: &Disk, sectors: Range<usize>) -> Content {
    let data =
        disk.read((sectors.start * SECTOR) as u64, (sectors.len() * SECTOR) as u32).await.unwrap();
    let version = |(at, sector): (usize, &[u8])| {
        let version = u32::from_be_bytes(*sector.first_chunk().unwrap());
        assert!(*sector == bytes_of(version, at..at + 1), "sector {at} is torn or misplaced");
        version
    };
    sectors.zip(data.chunks(SECTOR)).map(version).collect()
}

/// What each sector may hold after a crash: its flushed version first, its latest one last.
#[derive(Clone)]
struct History(Vec<Vec<u32>>);

impl History {
    fn of(content: &Content) -> Self {
        Self(content.iter().map(|version| vec![*version]).collect())
    }

    fn latest(&self) -> Content {
        self.0.iter().map(|versions| versions[versions.len() - 1]).collect()
    }

    fn check(&self, what: &str, found: &Content) {
        for (at, (allowed, found)) in self.0.iter().zip(found).enumerate() {
            assert!(
                allowed.contains(found),
                "{what}: sector {at} has {found}, not one of {allowed:?}"
            );
        }
    }
}

struct Subject {
    name: String,
    process: Arc<Process>,
    disk: Disk,
    history: History,
    snapshots: BTreeMap<String, Content>,
}

struct Run {
    rng: StdRng,
    bucket: Arc<Bucket>,
    disks: Disks,
    /// Parents come before their clones.
    subjects: Vec<Subject>,
    /// Writers that were paused, and whose disk was taken over meanwhile.
    zombies: Vec<(Arc<Process>, Disk)>,
    /// The names of the disks that were ever rolled back.
    rolled_back: BTreeSet<String>,
    repaired: BTreeSet<String>,
    version: u32,
}

impl Subject {
    async fn open(bucket: &Arc<Bucket>, name: String, history: &History) -> Self {
        let (process, disk) = open_to_write(bucket, &name).await;
        let found = read(&disk, 0..SECTORS).await;
        history.check(&name, &found);
        Self { name, process, disk, history: History::of(&found), snapshots: BTreeMap::new() }
    }

    async fn write(&mut self, version: u32, sectors: Range<usize>) -> Result<(), DiskError> {
        self.history.0[sectors.clone()].iter_mut().for_each(|versions| versions.push(version));
        let offset = (sectors.start * SECTOR) as u64;
        match version {
            0 => self.disk.zero(offset, (sectors.len() * SECTOR) as u64).await.map(drop),
            _ => self.disk.write(offset, bytes_of(version, sectors)).await.map(drop),
        }
    }

    async fn flush(&mut self) -> Result<(), DiskError> {
        self.disk.flush().await?;
        self.history = History::of(&self.history.latest());
        Ok(())
    }

    /// Continues with a new writer, and returns the old one.
    async fn replace(&mut self, (process, disk): (Arc<Process>, Disk)) -> (Arc<Process>, Disk) {
        let found = read(&disk, 0..SECTORS).await;
        self.history.check(&self.name, &found);
        self.history = History::of(&found);
        (std::mem::replace(&mut self.process, process), std::mem::replace(&mut self.disk, disk))
    }
}

impl Run {
    fn sectors(&mut self) -> Range<usize> {
        let start = self.rng.random_range(0..SECTORS);
        let longest = if self.rng.random_ratio(1, 4) { 128 } else { 8 };
        start..(start + self.rng.random_range(1..=longest)).min(SECTORS)
    }

    async fn step(&mut self) {
        let (at, sectors) = (self.rng.random_range(0..self.subjects.len()), self.sectors());
        self.version += 1;
        let subject = &mut self.subjects[at];
        match self.rng.random_range(0..100) {
            0 => self.lose_checkpoints(at).await,
            1 => self.roll_back(at).await,
            2 => self.fill_datanodes(at, sectors).await,
            3..40 => subject.write(self.version, sectors).await.unwrap(),
            40..44 => subject.write(0, sectors).await.unwrap(),
            44..52 => subject.flush().await.unwrap(),
            // A flush that nothing waits for, so that several batches are in flight.
            52..72 => drop(timeout(Duration::ZERO, subject.disk.flush()).await),
            72..80 => self.compare(at, sectors).await,
            80..85 => sleep(Duration::from_millis(self.rng.random_range(0..1_500))).await,
            85..87 => subject.process.failure_percent.store(self.rng.random_range(0..4), Relaxed),
            87..91 => self.take_over(at).await,
            91..93 => self.wake_zombie(sectors).await,
            93..96 => self.snapshot(at).await,
            96..99 => self.delete_snapshot(at).await,
            _ => self.clone_disk(at).await,
        }
    }

    async fn compare(&self, at: usize, sectors: Range<usize>) {
        let Subject { disk, history, name, .. } = &self.subjects[at];
        let expected = &history.latest()[sectors.clone()];
        assert_eq!(read(disk, sectors.clone()).await, expected, "{name} at {sectors:?}");
        let runs = disk.allocation(
            (sectors.start * SECTOR) as u64,
            (sectors.len() * SECTOR) as u64,
            usize::MAX,
        );
        let sectors_of = |run: crate::Allocation| vec![run.is_hole; run.length as usize / SECTOR];
        let holes: Vec<bool> = runs.unwrap().into_iter().flat_map(sectors_of).collect();
        assert_eq!(holes, expected.iter().map(|version| *version == 0).collect::<Vec<_>>());
    }

    async fn take_over(&mut self, at: usize) {
        let writes: Vec<_> = (0..self.rng.random_range(0..40)).map(|_| self.sectors()).collect();
        let first_version = self.version;
        self.version += writes.len() as u32;
        let (subject, kind) = (&mut self.subjects[at], self.rng.random_range(0..4));
        match kind {
            0 => {
                close(&subject.disk).await;
                subject.history = History::of(&subject.history.latest());
            }
            1 | 2 => drop(subject.process.is_paused.send_replace(true)),
            _ => {}
        }
        // A writer that is alive goes on for as long as it can.
        let name = subject.name.clone();
        let race = async {
            for (version, sectors) in (first_version..).zip(writes).filter(|_| kind == 3) {
                subject.write(version, sectors).await?;
                subject.flush().await?;
            }
            Ok(())
        };
        let (opened, raced) = tokio::join!(biased; open_to_write(&self.bucket, &name), race);
        assert!(matches!(raced, Ok(()) | Err(DiskError::Fenced)), "{raced:?}");
        let old = subject.replace(opened).await;
        self.zombies.extend((kind >= 2).then_some(old));
    }

    /// A repair finds every written sector again. Unless it is exact, holes may have older data, and a rollback may be undone.
    async fn lose_checkpoints(&mut self, at: usize) {
        let subject = &mut self.subjects[at];
        close(&subject.disk).await;
        // Requests of interrupted commands are still in flight.
        sleep(Duration::from_secs(1)).await;
        self.repaired.insert(subject.name.clone());
        self.bucket.corrupt_checkpoints(&subject.name);
        let options = RepairOptions { zero_missing: true, force: true, ..RepairOptions::default() };
        let repair = self.disks.repair(&subject.name, options).await.unwrap();
        assert_eq!((repair.was_corrupt, repair.zeroed_bytes), (true, 0));
        let (opened, mut expected) =
            (open_to_write(&self.bucket, &subject.name).await, subject.history.latest());
        for (expected, found) in expected.iter_mut().zip(read(&opened.1, 0..SECTORS).await) {
            let is_uncertain = *expected == 0 || self.rolled_back.contains(&subject.name);
            if is_uncertain && repair.is_approximate && found != POISON {
                *expected = found;
            }
        }
        subject.history = History::of(&expected);
        subject.replace(opened).await;
    }

    async fn wake_zombie(&mut self, sectors: Range<usize>) {
        if self.zombies.is_empty() {
            return;
        }
        let (process, disk) = self.zombies.remove(0);
        process.is_paused.send_replace(false);
        for _ in 0..2 * crate::WINDOW {
            let data = bytes_of(POISON, sectors.clone());
            let _ = disk.write((sectors.start * SECTOR) as u64, data).await;
            let _ = timeout(Duration::ZERO, disk.flush()).await;
        }
        assert_eq!(disk.flush().await, Err(DiskError::Fenced));
        assert_eq!(disk.read(0, 1).await, Err(DiskError::Fenced));
    }

    async fn read_snapshot(&self, at: usize, snapshot: &str) -> Content {
        let name = format!("{}@{snapshot}", self.subjects[at].name);
        read(&open(&self.bucket, &name).await.1, 0..SECTORS).await
    }

    /// The command may be interrupted at any point. Then it has no later write, or can be repeated.
    async fn snapshot(&mut self, at: usize) {
        let (snapshot, disk) = (format!("s{}", self.version), self.subjects[at].name.clone());
        let wait_limit = Duration::from_millis(self.rng.random_range(0..1_000));
        let mut history = self.subjects[at].history.clone();
        if let Ok(taken) = timeout(wait_limit, self.disks.snapshot(&disk, &snapshot)).await {
            taken.unwrap();
        } else {
            sleep(Duration::from_secs(1)).await;
            self.subjects[at].write(self.version, 0..1).await.unwrap();
            self.subjects[at].flush().await.unwrap();
            if self.disks.find(&name(&format!("{disk}@{snapshot}"))).await.is_err() {
                history = self.subjects[at].history.clone();
                self.disks.snapshot(&disk, &snapshot).await.unwrap();
            }
        }
        let found = self.read_snapshot(at, &snapshot).await;
        history.check(&snapshot, &found);
        for (other, content) in &self.subjects[at].snapshots {
            self.check_diff(&disk, (other, content), (&snapshot, &found)).await;
            self.check_diff(&disk, (&snapshot, &found), (other, content)).await;
        }
        self.subjects[at].snapshots.insert(snapshot, found);
    }

    /// A diff has every sector that differs. It has no others, unless the disk was rolled back or repaired.
    async fn check_diff(&self, disk: &str, from: (&str, &Content), to: (&str, &Content)) {
        let is_rewound = self.rolled_back.contains(disk) || self.repaired.contains(disk);
        let mut listed = vec![false; SECTORS];
        for extent in self.disks.diff(disk, Some(from.0), to.0).await.unwrap() {
            listed[extent.offset as usize / SECTOR..][..extent.length as usize / SECTOR].fill(true);
        }
        for (at, is_listed) in listed.into_iter().enumerate() {
            assert!(
                is_listed == (from.1[at] != to.1[at]) || is_listed && is_rewound,
                "{disk} from {} to {}: sector {at} is listed: {is_listed}",
                from.0,
                to.0
            );
        }
    }

    /// Pending writes, a trim and a takeover go into the reserve.
    async fn fill_datanodes(&mut self, at: usize, sectors: Range<usize>) {
        let (subject, left) =
            (&mut self.subjects[at], RESERVE_BYTES >> self.rng.random_range(0..2));
        self.bucket.keys.lock().reserve_left = Some(left);
        sleep(Duration::from_millis(self.rng.random_range(0..3_000))).await;
        subject.write(0, sectors).await.unwrap();
        subject.flush().await.unwrap();
        if self.rng.random() {
            subject.replace(open_to_write(&self.bucket, &subject.name).await).await;
        }
        sleep(Duration::from_millis(self.rng.random_range(0..3_000))).await;
        self.bucket.keys.lock().reserve_left = None;
    }

    async fn roll_back(&mut self, at: usize) {
        let subject = &mut self.subjects[at];
        let Some((snapshot, content)) = subject.snapshots.first_key_value() else { return };
        close(&subject.disk).await;
        self.disks.rollback(&subject.name, snapshot, false).await.unwrap();
        self.rolled_back.insert(subject.name.clone());
        subject.history = History::of(content);
        subject.replace(open_to_write(&self.bucket, &subject.name).await).await;
    }

    async fn delete_snapshot(&mut self, at: usize) {
        let Some((snapshot, content)) = self.subjects[at].snapshots.pop_first() else { return };
        assert_eq!(self.read_snapshot(at, &snapshot).await, content, "{snapshot}");
        let full_name = name(&format!("{}@{snapshot}", self.subjects[at].name));
        self.disks.delete(&full_name, false).await.unwrap();
    }

    async fn clone_disk(&mut self, at: usize) {
        let (clone, subject) = (format!("c{}", self.version), &self.subjects[at]);
        let (source, history) = match subject.snapshots.first_key_value() {
            Some((snapshot, content)) => {
                (format!("{}@{snapshot}", subject.name), History::of(content))
            }
            None => (subject.name.clone(), subject.history.clone()),
        };
        self.disks.clone_disk(&name(&source), &clone).await.unwrap();
        let subject = Subject::open(&self.bucket, clone, &history).await;
        self.subjects.push(subject);
    }

    async fn finish(mut self) {
        while !self.zombies.is_empty() {
            self.wake_zombie(0..8).await;
        }
        sleep(Duration::from_secs(1)).await;
        while let Some(at) = self.subjects.len().checked_sub(1) {
            while !self.subjects[at].snapshots.is_empty() {
                self.delete_snapshot(at).await;
            }
            let subject = self.subjects.remove(at);
            close(&subject.disk).await;
            let flushed = History::of(&subject.history.latest());
            close(&Subject::open(&self.bucket, subject.name.clone(), &flushed).await.disk).await;
            self.disks.delete(&name(&subject.name), false).await.unwrap();
        }
        assert_eq!(self.bucket.find(""), [], "keys are left");
    }
}

async fn run(seed: u64) {
    let bucket = Bucket::new(seed);
    let disks = Disks::new(bucket.process());
    disks.create("disk", ((SECTORS + 1) * SECTOR) as u64).await.unwrap();
    let first = Subject::open(&bucket, "disk".to_owned(), &History::of(&vec![0; SECTORS])).await;
    let rng = StdRng::seed_from_u64(!seed);
    let mut run = Run {
        rng,
        bucket,
        disks,
        subjects: vec![first],
        zombies: Vec::new(),
        rolled_back: BTreeSet::new(),
        repaired: BTreeSet::new(),
        version: 0,
    };
    for _ in 0..STEPS {
        run.step().await;
    }
    run.finish().await;
}

#[test]
fn what_was_flushed_reads_back_and_a_fenced_writer_changes_nothing() {
    for seed in seeded::seeds(0..30) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(run(seed));
    }
}

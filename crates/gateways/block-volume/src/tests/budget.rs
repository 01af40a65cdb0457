//! Disks that share a memory budget. Each has a bucket of its own, so that it can be stuck alone.

use std::time::Duration;

use ozone_gateway::MemoryBudget;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::memory_store::RESERVE_BYTES;
use super::*;
use crate::{JournalFile, JournalOwner};

const MB: u64 = 1 << 20;
const MINUTE: Duration = Duration::from_secs(60);

struct Writer {
    bucket: Arc<Bucket>,
    disk: Disk,
    _journals: TempDir,
}

fn megabyte(fill: u8) -> Bytes {
    vec![fill; MB as usize].into()
}

impl Writer {
    async fn new(budget: &MemoryBudget) -> Self {
        let (bucket, journals) = (Bucket::new(1), tempfile::tempdir().unwrap());
        Disks::new(bucket.process()).create("vm", 64 * MB).await.unwrap();
        let journal = Some(JournalFile::new(journals.path(), "vm", JournalOwner::default()));
        let options = OpenOptions { journal, budget: Some(budget.clone()), ..Default::default() };
        let disk = try_open(&bucket, "vm", options).await.unwrap();
        disk.zero(0, BLOCK).await.unwrap();
        disk.flush().await.unwrap();
        Self { bucket, disk, _journals: journals }
    }

    /// Writes to full datanodes until a write has to wait, and returns the megabytes that were accepted.
    async fn get_stuck(&self) -> u64 {
        self.bucket.keys.lock().reserve_left = Some(RESERVE_BYTES);
        let mut count = 0;
        while let Ok(written) = timeout(MINUTE, self.disk.write(count * MB, megabyte(1))).await {
            written.unwrap();
            count += 1;
        }
        count
    }
}

#[tokio::test(start_paused = true)]
async fn stuck_disks_share_the_budget_and_stop_neither_other_disks_nor_trims() {
    let (budget, mut stuck) = (MemoryBudget::new(33 * MB, "", Duration::ZERO), Vec::new());
    // A write counts twice, because of the journal. The last disk has only what is guaranteed.
    for expected in [8, 4, 2, 1] {
        let writer = Writer::new(&budget).await;
        assert_eq!(writer.get_stuck().await, expected);
        stuck.push(writer);
    }
    let healthy = Writer::new(&budget).await;
    for at in 0..8 {
        timeout(MINUTE, healthy.disk.write(at * MB, megabyte(2))).await.unwrap().unwrap();
    }
    for Writer { bucket, disk, .. } in stuck.iter().rev() {
        timeout(MINUTE, disk.zero(0, BLOCK)).await.unwrap().unwrap();
        timeout(MINUTE, disk.flush()).await.unwrap().unwrap();
        assert_eq!(read_block(&open(bucket, "vm").await.1, 1).await, Ok(block(1)));
    }
    sleep(MINUTE).await;
    assert_eq!(budget.used_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_disk_is_overwritten_and_compacted_without_any_budget() {
    let writer = Writer::new(&MemoryBudget::new(0, "", Duration::ZERO)).await;
    let work = async {
        // Each round leaves a part of every key alive.
        for round in 1..=4 {
            for at in 0..16 {
                let data = megabyte(round).slice(..(MB / u64::from(round)) as usize);
                writer.disk.write(at * MB, data).await.unwrap();
            }
        }
        close(&writer.disk).await;
    };
    timeout(10 * MINUTE, work).await.unwrap();
    assert!(writer.bucket.bytes() < 26 * MB, "{} of 33 MB are left", writer.bucket.bytes() / MB);
    let (_, reader) = open(&writer.bucket, "vm").await;
    for at in 0..16 {
        let data = reader.read(at * MB, MB as u32).await.unwrap();
        assert_eq!([0, 300_000, 500_000, 1_000_000].map(|offset| data[offset]), [4, 3, 2, 1]);
    }
}

use std::future::{pending, ready};

use futures_util::future::join_all;
use hdds_types::{Ec, EcCodec};
use tokio::time::sleep;

use super::*;

const MB: u64 = 1 << 20;
const REPLICATED: ReplicationConfig = ReplicationConfig::DEFAULT;
const CODED: ReplicationConfig =
    ReplicationConfig::Ec(Ec { codec: EcCodec::Rs, data: 3, parity: 2, chunk_bytes: 1 << 20 });
static PIECE: [u8; 100_000] = [0; 100_000];

struct FakeWriter {
    replication: ReplicationConfig,
    gathered: u64,
    unacknowledged: u64,
    flushes: u32,
}

impl Sink for FakeWriter {
    fn replication(&self) -> ReplicationConfig {
        self.replication
    }

    fn gathered_bytes(&self) -> u64 {
        self.gathered
    }

    fn write(&mut self, data: Bytes) -> impl Future<Output = Result<(), ClientError>> {
        let all = self.gathered + data.len() as u64;
        self.gathered = all % if self.replication == CODED { 3 * MB } else { 4 * MB };
        self.unacknowledged = (self.unacknowledged + all - self.gathered).min(32 * MB);
        ready(Ok(()))
    }

    async fn flush(&mut self) -> Result<(), ClientError> {
        sleep(Duration::from_millis(10)).await;
        (self.unacknowledged, self.flushes) = (0, self.flushes + 1);
        Ok(())
    }

    async fn flush_gathered(&mut self) -> Result<(), ClientError> {
        self.gathered %= if self.replication == CODED { 1 } else { SHORT_CHUNK_BYTES as u64 };
        self.flush().await
    }
}

fn budget(megabytes: u64) -> MemoryBudget {
    MemoryBudget::new(megabytes * MB, "the.setting", Duration::from_secs(5))
}

fn upload(budget: &MemoryBudget, replication: ReplicationConfig) -> Upload<FakeWriter> {
    let writer = FakeWriter { replication, gathered: 0, unacknowledged: 0, flushes: 0 };
    Upload::new(writer, budget, &BlockSettings::default(), 0)
}

/// Sends pieces, and checks that the share covers what the writer holds.
async fn send(upload: &mut Upload<FakeWriter>, pieces: u32, pause_ms: u64) {
    for _ in 0..pieces {
        upload.receive(sleep(Duration::from_millis(pause_ms))).await.unwrap();
        upload.write(Bytes::from_static(&PIECE)).await.unwrap();
        let held = upload.writer.gathered + upload.writer.unacknowledged;
        assert!(held < SHORT_CHUNK_BYTES as u64 || upload.share.covers(held), "{held}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_fast_upload_gets_its_whole_window_and_keeps_one_unit_when_it_stalls() {
    for (replication, unit) in [(REPLICATED, 4 * MB), (CODED, 5 * MB)] {
        let budget = budget(1024);
        let mut upload = upload(&budget, replication);
        send(&mut upload, 2, 1).await;
        assert_eq!(budget.used_bytes(), 0);
        send(&mut upload, 1100, 1).await;
        assert_eq!(budget.used_bytes(), upload.blocks.writer_bytes_max(replication, u64::MAX));
        assert_eq!(upload.writer.flushes, 0);
        send(&mut upload, 10, 1).await;
        upload.receive(sleep(2 * SLOW_UNIT)).await.unwrap();
        assert_eq!(budget.used_bytes(), unit);
        drop(upload);
        assert_eq!(budget.used_bytes(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_and_trickling_uploads_do_not_hold_up_a_fast_one() {
    for replication in [REPLICATED, CODED] {
        let budget = budget(56);
        for number in 0..99 {
            let mut slow = upload(&budget, replication);
            tokio::spawn(async move {
                send(&mut slow, number, 1).await;
                send(&mut slow, number % 2 * 30, 2_000).await;
                slow.receive(pending::<()>()).await
            });
        }
        sleep(Duration::from_secs(20)).await;
        let began = Instant::now();
        send(&mut upload(&budget, replication), 240, 1).await;
        assert!(began.elapsed() < Duration::from_secs(3), "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn uploads_and_copies_that_together_exceed_the_budget_all_finish() {
    let budget = &budget(56);
    let transfers = (0..90).map(|number| async move {
        let mut upload = upload(budget, if number % 2 == 0 { REPLICATED } else { CODED });
        let is_copy = number % 5 == 0;
        let _reader = if is_copy { Some(upload.reserve_for_copy().await.unwrap()) } else { None };
        send(&mut upload, 200, if is_copy { 1 } else { number % 7 * 9 }).await;
    });
    join_all(transfers).await;
    assert_eq!(budget.used_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_unit_that_is_larger_than_the_budget_is_still_written() {
    send(&mut upload(&budget(2), CODED), 100, 1).await;
}

#[tokio::test(start_paused = true)]
async fn without_memory_a_small_upload_passes_and_a_large_one_is_throttled() {
    let budget = budget(8);
    let mut all = budget.share();
    assert!(all.try_grow(8 * MB, 100));
    let mut upload = upload(&budget, REPLICATED);
    send(&mut upload, 2, 1).await;
    let error = upload.write(Bytes::from_static(&PIECE)).await.unwrap_err();
    assert!(error.to_string().contains("memory limit (the.setting)"), "{error}");
    assert!(!budget.has_waiters());
}

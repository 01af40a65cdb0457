//! Bounds the memory that all requests together use for data, regardless of the number and speed of
//! clients.
//!
//! A transfer reserves its share before its first byte, so it never waits for memory while it holds
//! some. Once half of the budget is in use, downloads read ahead less.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use hdds_client::BlockSettings;
use hdds_types::ReplicationConfig;
use ozone_client::key::{KeyReader, SMALL_BYTES_MAX};
use s3s::{S3Error, S3ErrorCode, S3Result};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The configuration key of the gateway's memory limit.
pub const KEY: &str = "ozonide.s3.memory.max";
/// The number of bytes that one semaphore permit represents.
const UNIT: u64 = 1 << 10;
/// How long a transfer waits for memory before it is throttled with `SlowDown`.
const WAIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of bytes that a download fetches at a time when memory is scarce. It holds at most
/// four such pieces.
const NARROW_BYTES: NonZeroU64 = NonZeroU64::new(256 << 10).unwrap();

/// A memory reservation, which is released when dropped. Small objects need none, because the
/// connection limit bounds their memory.
pub type Share = Option<OwnedSemaphorePermit>;

/// A pool of memory from which requests reserve shares. Clones use the same pool.
#[derive(Clone)]
pub struct MemoryBudget {
    free: Arc<Semaphore>,
    units: u32,
}

/// Builds the `SlowDown` error for an exhausted memory budget, which SDKs retry later.
pub fn full() -> S3Error {
    let text =
        format!("request throttled: the gateway has reached its memory limit ({KEY}); retry later");
    S3Error::with_message(S3ErrorCode::SlowDown, text)
}

impl MemoryBudget {
    /// Creates a budget of `bytes` bytes.
    pub fn new(bytes: u64) -> Self {
        let units = u32::try_from(bytes / UNIT).unwrap_or(u32::MAX);
        Self { free: Arc::new(Semaphore::new(units as usize)), units }
    }

    /// Converts bytes to permits. The result is capped at the whole budget, so that a larger
    /// transfer can still run.
    fn units(&self, bytes: u64) -> u32 {
        u32::try_from(bytes.div_ceil(UNIT)).unwrap_or(u32::MAX).min(self.units)
    }

    /// Reserves `bytes` bytes without waiting; `None` if that much memory is not free.
    pub fn try_take(&self, bytes: u64) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.free).try_acquire_many_owned(self.units(bytes)).ok()
    }

    async fn take(&self, bytes: u64) -> S3Result<Share> {
        if bytes <= SMALL_BYTES_MAX as u64 {
            return Ok(None);
        }
        let share = Arc::clone(&self.free).acquire_many_owned(self.units(bytes));
        tokio::time::timeout(WAIT_TIMEOUT, share).await.map(Result::ok).map_err(|_| full())
    }

    /// Reserves the memory for an upload of `length` bytes, which may be unknown.
    pub async fn for_writing(
        &self,
        blocks: &BlockSettings,
        length: Option<i64>,
    ) -> S3Result<Share> {
        self.take(held_by_writer(blocks, length.map_or(u64::MAX, i64::cast_unsigned))).await
    }

    /// Reserves the memory for the reader and the writer of a copy of `length` bytes.
    pub async fn for_copying(&self, blocks: &BlockSettings, length: u64) -> S3Result<Share> {
        self.take(held_by_writer(blocks, length) + held_by_reader(blocks).min(length)).await
    }

    /// Enlarges the share of an upload or a copy by what its replication config needs, which is known only once its key is open.
    pub async fn for_replication(
        &self,
        share: Share,
        blocks: &BlockSettings,
        replication: ReplicationConfig,
        length: Option<i64>,
    ) -> S3Result<Share> {
        let Some(mut share) = share else { return Ok(None) };
        let length = length.map_or(u64::MAX, i64::cast_unsigned);
        let needed = blocks.writer_bytes_max(replication, length);
        let held = share.num_permits() as u64 * UNIT;
        let more = needed.saturating_sub(held_by_writer(blocks, length));
        match self.try_take(more.min(u64::from(self.units) * UNIT - held)) {
            Some(more) => {
                share.merge(more);
                Ok(Some(share))
            }
            None => {
                drop(share);
                self.take(held + more).await
            }
        }
    }

    /// Reserves the memory for a download that has not begun. Reduces the read-ahead of `reader` if
    /// less than half of the budget would remain free.
    pub async fn for_reading(
        &self,
        blocks: &BlockSettings,
        reader: &mut KeyReader,
    ) -> S3Result<Share> {
        let wide = held_by_reader(blocks).min(reader.length());
        if self.free.available_permits() >= self.units as usize / 2 + self.units(wide) as usize {
            return self.take(wide).await;
        }
        reader.narrow(NARROW_BYTES);
        self.take(wide.min(4 * NARROW_BYTES.get())).await
    }
}

/// The most bytes that the writer of a key of `length` bytes buffers under the default replication
/// config.
fn held_by_writer(blocks: &BlockSettings, length: u64) -> u64 {
    blocks.writer_bytes_max(ReplicationConfig::DEFAULT, length)
}

/// The most bytes that a reader buffers: the chunks read ahead, and the chunk that is being sent.
fn held_by_reader(blocks: &BlockSettings) -> u64 {
    ((blocks.read_ahead_chunks + 1) * blocks.chunk_bytes) as u64
}

#[cfg(test)]
mod tests {
    use hdds_types::{Ec, EcCodec};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_upload_waits_for_memory_and_is_throttled_if_none_is_released() {
        let (budget, blocks) = (MemoryBudget::new(40 << 20), BlockSettings::default());
        let first = budget.for_writing(&blocks, None).await.unwrap();
        let rejected = budget.for_writing(&blocks, Some(8 << 20)).await.unwrap_err();
        assert_eq!(*rejected.code(), S3ErrorCode::SlowDown);
        tokio::spawn(async move {
            tokio::time::sleep(WAIT_TIMEOUT / 2).await;
            drop(first);
        });
        let _all = budget.for_copying(&blocks, 1 << 40).await.unwrap();
        assert!(budget.for_writing(&blocks, Some(10_000)).await.is_ok(), "small objects pass");
    }

    #[tokio::test(start_paused = true)]
    async fn an_erasure_coded_upload_is_charged_for_its_stripes_and_parity() {
        let (budget, blocks) = (MemoryBudget::new(64 << 20), BlockSettings::default());
        let upload = async |data, parity, length| {
            let ec = Ec { codec: EcCodec::Rs, data, parity, chunk_bytes: 4 << 20 };
            let share = budget.for_writing(&blocks, length).await?;
            budget.for_replication(share, &blocks, ReplicationConfig::Ec(ec), length).await
        };
        let first = upload(3, 2, Some(12 << 20)).await.unwrap();
        assert_eq!(budget.free.available_permits() as u64 * UNIT, 44 << 20);
        assert_eq!(*upload(10, 4, None).await.unwrap_err().code(), S3ErrorCode::SlowDown);
        drop(first);
        let _all = upload(10, 4, None).await.unwrap();
        assert_eq!(budget.free.available_permits(), 0);
    }
}

//! An upload whose memory follows the speed of its client.
//!
//! A writer gathers a *unit*, which is a chunk or a stripe, and keeps the units that it has sent until they are acknowledged.
//!
//! | Upload | Its share |
//! |---|---|
//! | Has gathered less than [`SHORT_CHUNK_BYTES`] | None; the connection limit bounds this |
//! | Fast, while memory is free | Grows unit by unit to the writer's whole window |
//! | Fast, while other transfers wait | One unit, and then it queues again |
//! | Slow | One unit |
//! | Slow, while memory is scarce | None: the incomplete unit is written out |

#[cfg(test)]
mod tests;

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use hdds_client::BlockSettings;
use hdds_types::ReplicationConfig;
use ozone_client::ClientError;
use ozone_client::key::{KeyWriter, SHORT_CHUNK_BYTES};
use tokio::time::Instant;

use crate::download::NARROW_SHARE_BYTES;
use crate::{MemoryBudget, Share};

/// How often an upload that waits for its client checks the budget. While other transfers wait for memory, a client is slow if a unit takes
/// this long.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// While no transfer waits for memory, a client is slow if a unit takes this long.
const SLOW_UNIT: Duration = Duration::from_secs(1);
/// How long an upload that has begun waits for memory. It is long, because a failure would waste what the upload has written.
const RESUME_TIMEOUT: Duration = Duration::from_secs(50);
/// Windows may fill the budget up to this percentage. The rest is for the first unit of each transfer.
const WINDOW_PERCENT_MAX: u64 = 75;
const SCARCE_PERCENT: u64 = 50;
/// The most incomplete stripes that one upload writes out. Each ends its block group, and each group adds to the key's metadata.
const SHORT_GROUPS_MAX: u32 = 32;

/// Where an [`Upload`] writes. See the methods of [`KeyWriter`].
pub trait Sink: Send {
    /// The replication config, which decides the size of a unit.
    fn replication(&self) -> ReplicationConfig;
    /// The length of the incomplete unit.
    fn gathered_bytes(&self) -> u64;
    /// Appends data.
    fn write(&mut self, data: Bytes) -> impl Future<Output = Result<(), ClientError>> + Send;
    /// Writes out the complete units, which frees their memory.
    fn flush(&mut self) -> impl Future<Output = Result<(), ClientError>> + Send;
    /// Writes out the incomplete unit as well.
    fn flush_gathered(&mut self) -> impl Future<Output = Result<(), ClientError>> + Send;
}

impl Sink for KeyWriter {
    fn replication(&self) -> ReplicationConfig {
        self.replication()
    }

    fn gathered_bytes(&self) -> u64 {
        self.gathered_bytes()
    }

    async fn write(&mut self, data: Bytes) -> Result<(), ClientError> {
        self.write(data).await
    }

    async fn flush(&mut self) -> Result<(), ClientError> {
        self.flush().await
    }

    async fn flush_gathered(&mut self) -> Result<(), ClientError> {
        self.flush_gathered().await
    }
}

/// A writer with its share of the budget.
pub struct Upload<W = KeyWriter> {
    writer: W,
    share: Share,
    blocks: BlockSettings,
    /// The announced length.
    length: u64,
    /// The bytes of data that the writer may still hold.
    held_bytes: u64,
    /// The share that a copy keeps until it ends; see [`Self::reserve_for_copy`].
    pinned_bytes: u64,
    timeout: Duration,
    /// The time spent waiting for the client. `received_bytes` is what the client has sent in that time, which is less than a unit.
    waited: Duration,
    received_bytes: u64,
    short_groups: u32,
}

impl<W: Sink> Upload<W> {
    /// Wraps a writer, without reserving memory yet. `length` is the size with which the key was opened, or 0 if that is unknown.
    pub fn new(writer: W, budget: &MemoryBudget, blocks: &BlockSettings, length: u64) -> Self {
        Self {
            writer,
            share: budget.share(),
            blocks: blocks.clone(),
            length: if length == 0 { u64::MAX } else { length },
            held_bytes: 0,
            pinned_bytes: 0,
            timeout: budget.admission_timeout(),
            waited: Duration::ZERO,
            received_bytes: 0,
            short_groups: 0,
        }
    }

    /// Whether the key is erasure-coded.
    pub fn is_striped(&self) -> bool {
        matches!(self.writer.replication(), ReplicationConfig::Ec(_))
    }

    /// The writer, for everything but data.
    pub fn writer(&mut self) -> &mut W {
        &mut self.writer
    }

    /// Reserves the least that both sides of a copy need, so that neither waits while the other holds memory. Returns the share
    /// for its [`crate::Download`].
    ///
    /// # Errors
    /// The wait for memory timed out.
    pub async fn reserve_for_copy(&mut self) -> Result<Share, ClientError> {
        let unit =
            self.memory_for(self.unit_bytes().max(SHORT_CHUNK_BYTES as u64).min(self.length));
        if unit > 0 {
            self.share.acquire(unit + NARROW_SHARE_BYTES, self.timeout).await?;
        }
        let of_reader = self.share.split_off(NARROW_SHARE_BYTES);
        self.pinned_bytes = self.share.bytes();
        Ok(of_reader)
    }

    /// Appends data.
    ///
    /// # Errors
    /// The write failed, or the wait for memory timed out (`OutOfMemory`).
    pub async fn write(&mut self, mut data: Bytes) -> Result<(), ClientError> {
        while !data.is_empty() {
            let unit = self.unit_bytes();
            let room = unit - self.writer.gathered_bytes() % unit;
            let length = room.min(data.len() as u64);
            let needed = self.memory_for(self.held_bytes + length);
            let gives_way = room == unit && needed > 0 && self.share.budget().has_waiters();
            if gives_way
                || !(self.share.covers(needed) || self.share.try_grow(needed, WINDOW_PERCENT_MAX))
            {
                Box::pin(self.queue_for(length)).await?;
            }
            if needed > 0 {
                self.timeout = self.timeout.max(RESUME_TIMEOUT);
            }
            self.writer.write(data.split_to(length as usize)).await?;
            self.held_bytes += length;
            self.received_bytes += length;
            if self.received_bytes >= unit {
                (self.received_bytes, self.waited) = (0, Duration::ZERO);
            }
        }
        Ok(())
    }

    async fn queue_for(&mut self, more_bytes: u64) -> Result<(), ClientError> {
        self.flush().await?;
        if self.pinned_bytes == 0 {
            self.share.acquire(self.memory_for(self.held_bytes + more_bytes), self.timeout).await?;
        }
        Ok(())
    }

    /// Waits for the client's next data, and releases memory if that takes long.
    ///
    /// # Errors
    /// Writing out the held data failed.
    pub async fn receive<T>(&mut self, next: impl Future<Output = T>) -> Result<T, ClientError> {
        let mut next = pin!(next);
        loop {
            let began = Instant::now();
            let received = match self.holds_memory() {
                true => tokio::time::timeout(CHECK_INTERVAL, &mut next).await.ok(),
                false => Some((&mut next).await),
            };
            self.note_wait(began.elapsed()).await?;
            if let Some(received) = received {
                return Ok(received);
            }
        }
    }

    /// Whether the upload has a share of the budget.
    pub fn holds_memory(&self) -> bool {
        self.share.bytes() > 0
    }

    /// Records time spent waiting for the client, and releases memory if the client is slow.
    ///
    /// # Errors
    /// Writing out the held data failed.
    pub async fn note_wait(&mut self, time: Duration) -> Result<(), ClientError> {
        self.waited += time;
        let is_awaited = self.share.budget().has_waiters();
        if !self.holds_memory() || self.waited < if is_awaited { CHECK_INTERVAL } else { SLOW_UNIT }
        {
            return Ok(());
        }
        self.flush().await?;
        let is_striped = self.is_striped();
        let writes_out = match is_striped {
            true => is_awaited && self.short_groups < SHORT_GROUPS_MAX,
            false => self.share.budget().is_used_above(SCARCE_PERCENT),
        };
        if writes_out && self.holds_memory() {
            self.short_groups += u32::from(is_striped);
            self.writer.flush_gathered().await?;
            self.release_flushed();
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), ClientError> {
        if self.held_bytes > self.writer.gathered_bytes() {
            self.writer.flush().await?;
            self.release_flushed();
        }
        Ok(())
    }

    fn release_flushed(&mut self) {
        self.held_bytes = self.writer.gathered_bytes();
        self.share.shrink(self.memory_for(self.held_bytes).max(self.pinned_bytes));
    }

    fn unit_bytes(&self) -> u64 {
        let bytes = match self.writer.replication() {
            ReplicationConfig::Ec(ec) => u64::from(ec.chunk_bytes) * u64::from(ec.data),
            _ => self.blocks.chunk_bytes as u64,
        };
        bytes.max(1)
    }

    /// The memory that a writer needs to hold `bytes` of data. It allocates whole units.
    fn memory_for(&self, bytes: u64) -> u64 {
        if bytes < SHORT_CHUNK_BYTES as u64 {
            return 0;
        }
        let whole = bytes.next_multiple_of(self.unit_bytes());
        let allocated = if bytes <= self.length { whole.min(self.length) } else { whole };
        self.blocks.writer_bytes_max(self.writer.replication(), allocated)
    }
}

impl Upload {
    /// Makes the data durable and visible, which releases all memory.
    ///
    /// # Errors
    /// See [`KeyWriter::hsync`].
    pub async fn hsync(&mut self) -> Result<(), ClientError> {
        self.writer.hsync().await?;
        self.release_flushed();
        Ok(())
    }

    /// Commits the key, and returns its version id if the bucket has versioning.
    ///
    /// # Errors
    /// See [`KeyWriter::close`].
    pub async fn close(self) -> Result<Option<String>, ClientError> {
        self.writer.close_version().await
    }

    /// Closes a file at the length that it had before the append.
    ///
    /// # Errors
    /// See [`KeyWriter::abort_append`].
    pub async fn abort_append(self) -> Result<(), ClientError> {
        self.writer.abort_append().await
    }
}

//! Reading one block from whichever replica answers.
//!
//! ```text
//!  open: GetBlock ─► list of chunks          next: ReadChunk, ReadChunk, … (several ahead)
//!                                                  └─► checksums verified ─► the range asked for
//!  a small block: GetSmallFile ─► its one chunk with the data
//!  a short range: GetBlock ─► its data with their checksums, from an Ozonide datanode
//! ```
//! A failure of any kind goes on with the next replica, from the chunk that failed.

use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::sync::Arc;

use bytes::Bytes;
use hdds_proto::datanode::ChunkInfo;
use tokio::task::JoinError;
use tokio_util::task::AbortOnDropHandle;

use super::BlockLocation;
use super::source::{Opened, Source};
use crate::{BlockError, Datanodes};

/// Blocks of at most so many bytes are fetched whole, with one request.
const SMALL_BYTES_MAX: u64 = hdds_types::SMALL_BLOCK_BYTES_MAX as u64;
/// Ranges of at most so many bytes are asked for together with their checksums.
const SHORT_BYTES_MAX: u64 = 1 << 20;
/// For a range of a block of more bytes, only its chunks are asked for, and cached.
const CACHED_BYTES_MIN: u64 = 1 << 20;

/// Reads a range of one block, in order.
pub struct BlockReader {
    /// The range, where it came with the first answer.
    at_hand: Bytes,
    source: Arc<Source>,
    chunks: Vec<ChunkInfo>,
    /// Next chunk to ask for.
    next: usize,
    /// First byte that is wanted, and the one after the last.
    from: u64,
    until: u64,
    /// Each chunk has a task, so that several are received and verified while the first is used.
    ahead: VecDeque<AbortOnDropHandle<Result<Bytes, BlockError>>>,
    /// Where memory is short: the longest piece.
    piece_bytes: Option<NonZeroU64>,
}

impl BlockReader {
    /// Asks a replica for the block's chunks, to read `length` bytes from `offset`.
    ///
    /// # Errors
    /// No replica answers.
    pub async fn open(
        datanodes: &Datanodes,
        location: &BlockLocation,
        offset: u64,
        length: u64,
    ) -> Result<Self, BlockError> {
        let source = Arc::new(Source::new(datanodes, location)?);
        let until = offset.saturating_add(length);
        let is_small =
            location.length <= SMALL_BYTES_MAX && (offset, until) == (0, location.length);
        let wanted = |chunk: &ChunkInfo| chunk.offset < until && chunk.offset + chunk.len > offset;
        let caches = length < location.length && location.length > CACHED_BYTES_MIN;
        let opened = match length {
            1..=SHORT_BYTES_MAX if !is_small => source.open_range(offset..until, caches).await?,
            _ if caches => Opened::Chunks(source.chunks_of(offset..until).await?),
            _ => source.open(is_small && length > 0).await?,
        };
        let (at_hand, chunks) = match opened {
            Opened::Whole(data) => (data, Vec::new()),
            Opened::Chunks(chunks) => (Bytes::new(), chunks.into_iter().filter(wanted).collect()),
        };
        Ok(Self {
            at_hand,
            source,
            chunks,
            next: 0,
            from: offset,
            until,
            ahead: VecDeque::new(),
            piece_bytes: None,
        })
    }

    /// From now on reads so many bytes at a time, and nothing ahead.
    pub fn narrow(&mut self, piece_bytes: NonZeroU64) {
        self.piece_bytes = Some(piece_bytes);
    }

    /// The next piece of the range; `None` at its end.
    ///
    /// # Errors
    /// No replica has the next chunk unharmed.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BlockError> {
        if !self.at_hand.is_empty() {
            let length =
                self.piece_bytes.map_or(u64::MAX, u64::from).min(self.at_hand.len() as u64);
            return Ok(Some(self.at_hand.split_to(length as usize)));
        }
        let limit = self.source.datanodes.settings().read_ahead_chunks.max(1);
        while self.ahead.len() < self.piece_bytes.map_or(limit, |_| 1) {
            let Some(chunk) = self.chunks.get(self.next) else { break };
            let from = self.from.max(chunk.offset);
            let end = self.until.min(chunk.offset + chunk.len);
            let until =
                self.piece_bytes.map_or(end, |bytes| end.min(from.saturating_add(bytes.get())));
            let source = Arc::clone(&self.source);
            let chunk = chunk.clone();
            let task = tokio::spawn(async move { source.read(&chunk, from, until).await });
            self.ahead.push_back(AbortOnDropHandle::new(task));
            self.from = until;
            self.next += usize::from(until == end);
        }
        let Some(first) = self.ahead.pop_front() else { return Ok(None) };
        first.await.map_err(task_failed)?.map(Some)
    }
}

pub(super) fn task_failed(error: JoinError) -> BlockError {
    BlockError::Unreachable {
        node: "this process".to_owned(),
        message: format!("the read task failed: {error}"),
    }
}

/// The chunks of a block, from any replica.
///
/// # Errors
/// No replica answers.
pub async fn block_chunks(
    datanodes: &Datanodes,
    location: &BlockLocation,
) -> Result<Vec<ChunkInfo>, BlockError> {
    Source::new(datanodes, location)?.chunks().await
}

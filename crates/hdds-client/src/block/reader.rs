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
use compile_once::compile_once;
use hdds_proto::datanode::ChunkInfo;
use tokio::task::JoinError;
use tokio_util::task::AbortOnDropHandle;

use super::BlockLocation;
use super::source::{Opened, Source};
use crate::{BlockError, Datanodes};

/// The largest block, in bytes, that is fetched whole with one GetSmallFile request.
const SMALL_BYTES_MAX: u64 = hdds_types::SMALL_BLOCK_BYTES_MAX as u64;
/// The longest range, in bytes, whose data already arrive when it is opened.
pub const SHORT_BYTES_MAX: u64 = 1 << 20;
/// A reader of short chunks leaves other readers half of the requests that may be in flight at a datanode.
const REQUESTS_AHEAD_MAX: usize = 16;
/// For a range read of a block above this size in bytes, only the overlapping part of the chunk
/// list is fetched, and it is cached.
const CACHED_BYTES_MIN: u64 = 1 << 20;

/// Reads a range of one block, in order.
pub struct BlockReader {
    /// Data of the range that arrived with the first response and was not returned yet.
    at_hand: Bytes,
    source: Arc<Source>,
    chunks: Vec<ChunkInfo>,
    /// The index in `chunks` of the next chunk to request.
    next: usize,
    /// The block offset of the next byte to request. `until` is the exclusive end of the range.
    from: u64,
    until: u64,
    /// Each chunk has a task, so that several are received and verified while the first is used.
    ahead: VecDeque<AbortOnDropHandle<Result<Bytes, BlockError>>>,
    /// The bytes that those tasks read.
    ahead_bytes: u64,
    /// The maximum bytes per read, if the reader was limited to save memory.
    piece_bytes: Option<NonZeroU64>,
}

impl BlockReader {
    /// Asks a replica for the block's chunks, to read `length` bytes from `offset`.
    ///
    /// # Errors
    /// No replica answers.
    #[compile_once]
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
            ahead_bytes: 0,
            piece_bytes: None,
        })
    }

    /// Limits each further read to `piece_bytes` and disables read-ahead, to save memory.
    pub fn narrow(&mut self, piece_bytes: NonZeroU64) {
        self.piece_bytes = Some(piece_bytes);
    }

    /// Returns the next piece of data, or `None` at the end of the range.
    ///
    /// # Errors
    /// The next chunk is unreadable or corrupt on every replica.
    #[compile_once]
    pub async fn next(&mut self) -> Result<Option<Bytes>, BlockError> {
        if !self.at_hand.is_empty() {
            let length =
                self.piece_bytes.map_or(u64::MAX, u64::from).min(self.at_hand.len() as u64);
            return Ok(Some(self.at_hand.split_to(length as usize)));
        }
        if self.ahead.is_empty() {
            self.request(u64::MAX);
        }
        if self.piece_bytes.is_none() {
            self.read_ahead(self.source.datanodes.settings().read_ahead_bytes());
        }
        let Some(first) = self.ahead.pop_front() else { return Ok(None) };
        let piece = first.await.map_err(task_failed)??;
        self.ahead_bytes -= piece.len() as u64;
        Ok(Some(piece))
    }

    /// Requests the chunks that lie within the next `bytes` of the range.
    pub fn read_ahead(&mut self, bytes: u64) {
        while self.ahead.len() < REQUESTS_AHEAD_MAX
            && self.request(bytes.saturating_sub(self.ahead_bytes))
        {}
    }

    /// Requests the next piece, unless there is none or it is longer than `bytes_max`.
    fn request(&mut self, bytes_max: u64) -> bool {
        let Some(chunk) = self.chunks.get(self.next) else { return false };
        let from = self.from.max(chunk.offset);
        let end = self.until.min(chunk.offset + chunk.len);
        let until = self.piece_bytes.map_or(end, |bytes| end.min(from.saturating_add(bytes.get())));
        if until - from > bytes_max {
            return false;
        }
        let (source, chunk) = (Arc::clone(&self.source), chunk.clone());
        let task = tokio::spawn(async move { source.read(&chunk, from, until).await });
        self.ahead.push_back(AbortOnDropHandle::new(task));
        (self.from, self.ahead_bytes) = (until, self.ahead_bytes + until - from);
        self.next += usize::from(until == end);
        true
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
#[compile_once]
pub async fn block_chunks(
    datanodes: &Datanodes,
    location: &BlockLocation,
) -> Result<Vec<ChunkInfo>, BlockError> {
    Source::new(datanodes, location)?.chunks().await
}

//! Reading one block from whichever replica answers.
//!
//! ```text
//!  open: GetBlock ─► list of chunks          next: ReadChunk, ReadChunk, … (several ahead)
//!                                                  └─► checksums verified ─► the range asked for
//!  a small block: GetSmallFile ─► its one chunk with the data
//! ```
//! A failure of any kind goes on with the next replica, from the chunk that failed.

use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Bytes, BytesMut};
use hdds_proto::datanode::read_chunk_response_proto::ResponseData;
use hdds_proto::datanode::{
    BlockData, ChunkInfo, ContainerCommandRequestProto, ContainerCommandResponseProto,
};
use tokio::task::JoinHandle;

use super::{BlockLocation, Node};
use crate::datanode::command::BlockCommands;
use crate::{BlockError, Datanodes};

/// Said of a block that no datanode has reported.
pub(super) const NO_REPLICA: &str =
    "the container has no known replica; check for dead datanodes with `ozone admin status`";

/// Blocks of at most so many bytes are fetched whole, with one request.
const SMALL_BYTES_MAX: u64 = 64 << 10;
/// For a range of a block of more bytes, only its chunks are asked for, and cached.
const CACHED_BYTES_MIN: u64 = 1 << 20;

/// What a replica answers first.
enum Opened {
    /// All data, verified.
    Whole(Bytes),
    Chunks(Vec<ChunkInfo>),
}

/// Reads a range of one block, in order.
pub struct BlockReader {
    /// The range, where it came with the first answer.
    at_hand: Option<Bytes>,
    source: Arc<Source>,
    chunks: Vec<ChunkInfo>,
    /// Next chunk to ask for.
    next: usize,
    /// First byte that is wanted, and the one after the last.
    from: u64,
    until: u64,
    ahead: VecDeque<Ahead>,
    /// Where memory is short: the longest piece.
    piece_bytes: Option<NonZeroU64>,
}

/// A chunk that is being read by a task of its own, so that receiving and verifying several go on
/// while the first is used. Dropping it ends the task.
struct Ahead(JoinHandle<Result<Bytes, BlockError>>);

impl Drop for Ahead {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The block, and the replicas to read it from.
struct Source {
    datanodes: Datanodes,
    location: BlockLocation,
    nodes: Vec<Node>,
    /// Index into `nodes` of the replica that answered last.
    preferred: AtomicUsize,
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
        let (at_hand, chunks) = if length < location.length && location.length > CACHED_BYTES_MIN {
            let mut chunks = source.chunks_of(offset..until).await?;
            chunks.retain(wanted);
            (None, chunks)
        } else {
            match source.open(is_small && length > 0).await? {
                Opened::Whole(data) => (Some(data), Vec::new()),
                Opened::Chunks(chunks) => (None, chunks.into_iter().filter(wanted).collect()),
            }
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
        if let Some(data) = self.at_hand.take() {
            return Ok(Some(data));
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
            self.ahead.push_back(Ahead(task));
            self.from = until;
            self.next += usize::from(until == end);
        }
        let Some(mut first) = self.ahead.pop_front() else { return Ok(None) };
        match (&mut first.0).await {
            Ok(piece) => piece.map(Some),
            Err(error) => Err(BlockError::Unreachable {
                node: "this process".to_owned(),
                message: format!("the read task failed: {error}"),
            }),
        }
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
    let source = Source::new(datanodes, location)?;
    Ok(source.ask_any(|node| source.block_data_from(node)).await?.chunks)
}

impl Source {
    fn new(datanodes: &Datanodes, location: &BlockLocation) -> Result<Self, BlockError> {
        let wrong = |message| BlockError::Location { block: location.block, message };
        let pipeline = location.pipeline.as_ref().ok_or_else(|| wrong(NO_REPLICA))?;
        let nodes: Vec<Node> = pipeline.read_order().into_iter().cloned().collect();
        if nodes.is_empty() {
            return Err(wrong(NO_REPLICA));
        }
        if pipeline.kind == hdds_proto::hdds::ReplicationType::Ec {
            return Err(wrong("reading erasure coded keys is not supported yet"));
        }
        Ok(Self {
            datanodes: datanodes.clone(),
            location: location.clone(),
            nodes,
            preferred: AtomicUsize::new(0),
        })
    }

    fn commands(&self) -> BlockCommands {
        BlockCommands {
            block: self.location.block,
            replica_index: 0,
            node: self.nodes.first().map(|node| node.uuid.clone()).unwrap_or_default(),
            token: self.location.token.clone(),
        }
    }

    /// The replicas to try, the one that answered last first.
    fn tries(&self) -> Tries<'_> {
        Tries { source: self, first: self.preferred.load(Ordering::Relaxed), step: 0, last: None }
    }

    /// The answer of the first replica that has one.
    async fn ask_any<'a, T, F>(&'a self, ask: impl Fn(&'a Node) -> F) -> Result<T, BlockError>
    where
        F: Future<Output = Result<T, BlockError>>,
    {
        let mut tries = self.tries();
        while let Some((index, node)) = tries.next() {
            match ask(node).await {
                Ok(answer) => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return Ok(answer);
                }
                Err(error) => tries.failed(error)?,
            }
        }
        Err(tries.exhausted())
    }

    async fn open(&self, whole: bool) -> Result<Opened, BlockError> {
        self.ask_any(|node| async move {
            if whole && let Some(data) = self.whole_from(node).await? {
                return Ok(Opened::Whole(data));
            }
            Ok(Opened::Chunks(self.block_data_from(node).await?.chunks))
        })
        .await
    }

    /// At least the chunks that overlap a range.
    async fn chunks_of(&self, range: Range<u64>) -> Result<Vec<ChunkInfo>, BlockError> {
        let (lists, block) = (self.datanodes.chunk_lists(), self.location.block);
        if let Some(chunks) = lists.get(block, &range) {
            return Ok(chunks);
        }
        let request = || self.commands().get_block_range(&range);
        let chunks = self.ask_any(|node| self.ask_for_block(node, request())).await?.chunks;
        lists.insert(block, &chunks);
        Ok(chunks)
    }

    /// `None` where the replica refuses, or the block has several chunks: only the checksums of the last come along.
    async fn whole_from(&self, node: &Node) -> Result<Option<Bytes>, BlockError> {
        let answer = self.datanodes.exchange(node, self.commands().get_small_file()).await?;
        let Some(small) = answer.get_small_file else { return Ok(None) };
        let part = Part { info: small.data.chunk_data, first_piece: 0 };
        if (part.info.offset, part.info.len) != (0, self.location.length) {
            return Ok(None);
        }
        let data = small.data.response_data.map(buffers).unwrap_or_default();
        self.check(node, &part, &data)?;
        Ok(Some(cut(data, 0, part.info.len as usize)))
    }

    async fn block_data_from(&self, node: &Node) -> Result<BlockData, BlockError> {
        self.ask_for_block(node, self.commands().get_block()).await
    }

    async fn ask_for_block(
        &self,
        node: &Node,
        request: ContainerCommandRequestProto,
    ) -> Result<BlockData, BlockError> {
        let answer = self.datanodes.send(node, request).await?;
        let malformed =
            |message: String| BlockError::Malformed { node: self.datanodes.address(node), message };
        let block = answer
            .get_block
            .map(|found| found.block_data)
            .ok_or_else(|| malformed("the GetBlock response has no block".to_owned()))?;
        check_chunks(&block.chunks).map_err(malformed)?;
        Ok(block)
    }

    /// The bytes `from..until` (offsets in the block) of a chunk that covers them.
    async fn read(&self, chunk: &ChunkInfo, from: u64, until: u64) -> Result<Bytes, BlockError> {
        let part = Part::of(chunk, from, until);
        let data = self.ask_any(|node| self.part_from(node, &part)).await;
        // The checksums may be what is corrupt.
        let data =
            data.inspect_err(|_| self.datanodes.chunk_lists().remove(self.location.block))?;
        Ok(cut(data, (from - part.info.offset) as usize, (until - from) as usize))
    }

    async fn part_from(&self, node: &Node, part: &Part) -> Result<Vec<Bytes>, BlockError> {
        let request = self.commands().read_chunk(part.info.clone());
        let answer = self.datanodes.send(node, request).await?;
        let data = data_of(answer).ok_or_else(|| BlockError::Malformed {
            node: self.datanodes.address(node),
            message: "the ReadChunk response has no data".to_owned(),
        })?;
        self.check(node, part, &data)?;
        Ok(data)
    }

    fn check(&self, node: &Node, part: &Part, data: &[Bytes]) -> Result<(), BlockError> {
        let found: u64 = data.iter().map(|buffer| buffer.len() as u64).sum();
        if found != part.info.len {
            let message = format!("requested {} bytes, received {found}", part.info.len);
            return Err(BlockError::Malformed { node: self.datanodes.address(node), message });
        }
        if !self.datanodes.settings().verify_checksum {
            return Ok(());
        }
        let sums = &part.info.checksum_data;
        chunk_checksum::verify_buffers(sums, part.first_piece, data).map_err(|source| {
            BlockError::Corrupt {
                node: self.datanodes.address(node),
                block: self.location.block,
                source,
            }
        })
    }
}

/// Goes through the replicas of one block, once.
struct Tries<'a> {
    source: &'a Source,
    first: usize,
    step: usize,
    last: Option<BlockError>,
}

impl<'a> Tries<'a> {
    fn next(&mut self) -> Option<(usize, &'a Node)> {
        let count = self.source.nodes.len();
        if self.step == count {
            return None;
        }
        let index = (self.first + self.step) % count;
        self.step += 1;
        self.source.nodes.get(index).map(|node| (index, node))
    }

    /// Remembers a failure; a refused token ends the search, since it would be refused everywhere.
    fn failed(&mut self, error: BlockError) -> Result<(), BlockError> {
        if error.is_token_refused() {
            return Err(error);
        }
        tracing::debug!(block = %self.source.location.block, %error, "failed to read a replica; trying the next one");
        self.last = Some(error);
        Ok(())
    }

    fn exhausted(self) -> BlockError {
        let block = self.source.location.block;
        match self.last {
            Some(last) => BlockError::NoReplica { block, last: Box::new(last) },
            None => BlockError::Location { block, message: NO_REPLICA },
        }
    }
}

/// A part of a chunk, widened to whole checksum pieces.
struct Part {
    info: ChunkInfo,
    first_piece: usize,
}

impl Part {
    fn of(chunk: &ChunkInfo, from: u64, until: u64) -> Self {
        let piece = u64::from(chunk.checksum_data.bytes_per_checksum);
        let (begin, end) = (from - chunk.offset, until - chunk.offset);
        let (begin, end, first_piece) = if chunk.checksum_data.checksums.is_empty() || piece == 0 {
            (begin, end, 0)
        } else {
            let begin_piece = begin / piece;
            (begin_piece * piece, (end.div_ceil(piece) * piece).min(chunk.len), begin_piece)
        };
        let info = ChunkInfo { offset: chunk.offset + begin, len: end - begin, ..chunk.clone() };
        Self { info, first_piece: first_piece as usize }
    }
}

/// Refuses a list of chunks with holes or overflowing offsets.
fn check_chunks(chunks: &[ChunkInfo]) -> Result<(), String> {
    let mut at = chunks.first().map_or(0, |chunk| chunk.offset);
    for chunk in chunks {
        if chunk.offset != at || chunk.len > crate::settings::CHUNK_BYTES_MAX {
            return Err(format!(
                "corrupt block metadata: chunk {} is not contiguous with the previous one",
                chunk.chunk_name
            ));
        }
        at = chunk
            .offset
            .checked_add(chunk.len)
            .ok_or("corrupt block metadata: the end offset of a chunk overflows")?;
    }
    Ok(())
}

fn data_of(answer: ContainerCommandResponseProto) -> Option<Vec<Bytes>> {
    answer.read_chunk?.response_data.map(buffers)
}

fn buffers(data: ResponseData) -> Vec<Bytes> {
    match data {
        ResponseData::Data(data) => vec![data],
        ResponseData::DataBuffers(list) => list.buffers,
    }
}

/// `length` bytes from `begin` of the concatenation; without copying when they lie in one buffer.
fn cut(buffers: Vec<Bytes>, begin: usize, length: usize) -> Bytes {
    if let [single] = &buffers[..] {
        return single.slice(begin..begin + length);
    }
    let mut whole = BytesMut::with_capacity(length);
    let (mut skip, mut left) = (begin, length);
    for buffer in buffers {
        let here = buffer.len().saturating_sub(skip).min(left);
        if here > 0 {
            whole.extend_from_slice(&buffer[skip..skip + here]);
        }
        skip = skip.saturating_sub(buffer.len());
        left -= here;
    }
    whole.freeze()
}

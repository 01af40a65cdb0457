//! The requests that read a block from any of its replicas, and the verification of their responses.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hdds_proto::datanode::read_chunk_response_proto::ResponseData;
use hdds_proto::datanode::{
    BlockData, ChecksumData, ChunkInfo, ContainerCommandRequestProto, ContainerCommandResponseProto,
};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::chunk_lists::ReplicaId;
use super::failover::Failover;
use super::{BlockLocation, Node};
use crate::datanode::command::BlockCommands;
use crate::{BlockError, Datanodes};

/// The error message for a block whose container no datanode has reported.
pub(super) const NO_REPLICA: &str =
    "the container has no known replica; check for dead datanodes with `ozone admin status`";

/// How long a reader waits for a datanode to accept the report of a checksum error.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The length of the read that tests whether a datanode is still slow, in bytes.
const TEST_READ_BYTES: u64 = 256 << 10;

/// The result of the first request of a block read: either the data itself, or the list of chunks
/// to fetch.
pub(super) enum Opened {
    /// The data that were asked for, verified.
    Whole(Bytes),
    Chunks(Vec<ChunkInfo>),
}

/// The block, and the replicas to read it from.
pub(super) struct Source {
    pub datanodes: Datanodes,
    location: BlockLocation,
    /// The EC replica index to read; 0 for a replicated block.
    replica_index: u32,
    nodes: Vec<Node>,
    /// Index into `nodes` of the replica that answered last.
    preferred: AtomicUsize,
    /// The datanodes to which a checksum error was reported.
    reported: Mutex<BTreeSet<String>>,
}

impl Source {
    pub fn new(datanodes: &Datanodes, location: &BlockLocation) -> Result<Self, BlockError> {
        let wrong = |message| BlockError::Location { block: location.block, message };
        let pipeline = location.pipeline.as_ref().ok_or_else(|| wrong(NO_REPLICA))?;
        let mut nodes: Vec<Node> = pipeline.read_order().into_iter().cloned().collect();
        nodes.sort_by_key(|node| datanodes.local(node).is_none());
        if nodes.is_empty() {
            return Err(wrong(NO_REPLICA));
        }
        if pipeline.kind == hdds_proto::hdds::ReplicationType::Ec {
            return Err(wrong("it is erasure coded, and must be read as a block group"));
        }
        Ok(Self::of_nodes(datanodes, location, 0, nodes))
    }

    /// Creates a source from the datanodes that hold one replica index of a block group, in SCM's
    /// order. Returns `None` if no datanode has that index.
    pub fn of_index(datanodes: &Datanodes, location: &BlockLocation, index: u32) -> Option<Self> {
        let pipeline = location.pipeline.as_ref()?;
        let members = pipeline.nodes.iter().zip(&pipeline.replica_indexes);
        let nodes: Vec<Node> =
            members.filter(|(_, own)| **own == index).map(|(node, _)| node.clone()).collect();
        (!nodes.is_empty()).then(|| Self::of_nodes(datanodes, location, index, nodes))
    }

    fn of_nodes(
        datanodes: &Datanodes,
        location: &BlockLocation,
        replica_index: u32,
        nodes: Vec<Node>,
    ) -> Self {
        let (datanodes, location) = (datanodes.clone(), location.clone());
        let (preferred, reported) = Default::default();
        Self { datanodes, location, replica_index, nodes, preferred, reported }
    }

    fn commands(&self, node: &Node) -> BlockCommands {
        BlockCommands {
            block: self.location.block,
            replica_index: self.replica_index.cast_signed(),
            node: node.uuid.clone(),
            token: self.location.token.clone(),
        }
    }

    /// All chunks of the block.
    pub async fn chunks(&self) -> Result<Vec<ChunkInfo>, BlockError> {
        Ok(self.ask_any(|node| self.block_data_from(node)).await?.chunks)
    }

    /// The datanode that responded last, or else the first.
    pub fn node(&self) -> &Node {
        &self.nodes[self.preferred.load(Ordering::Relaxed)]
    }

    /// Whether all replicas are on datanodes that are silent or slow.
    pub fn is_avoided(&self) -> bool {
        self.nodes.iter().all(|node| self.datanodes.is_avoided(node))
    }

    /// Avoids a datanode until it reads the beginning of this block in good time.
    pub fn mark_slow(&self, node: &Node) {
        let range = 0..self.location.length.clamp(1, TEST_READ_BYTES);
        self.datanodes.mark_slow(node, self.commands(node).get_block_with_data(&range));
    }

    /// Calls `ask` on one replica after another, and returns the first successful response.
    async fn ask_any<'a, T, F>(&'a self, ask: impl Fn(&'a Node) -> F) -> Result<T, BlockError>
    where
        F: Future<Output = Result<T, BlockError>>,
    {
        let Self { datanodes, nodes, .. } = self;
        let first = self.preferred.load(Ordering::Relaxed);
        let failover = Failover { datanodes, block: self.location.block, nodes, first };
        let served = failover.run(|at| ask(&nodes[at])).await?;
        self.preferred.store(served.by, Ordering::Relaxed);
        datanodes.hedging().record(served.latency);
        if let Some(slow) = served.overtaken {
            self.mark_slow(&nodes[slow]);
        }
        Ok(served.value)
    }

    pub async fn open(&self, whole: bool) -> Result<Opened, BlockError> {
        self.ask_any(|node| async move {
            if whole && let Some(data) = self.whole_from(node).await? {
                return Ok(Opened::Whole(data));
            }
            Ok(Opened::Chunks(self.block_data_from(node).await?.chunks))
        })
        .await
    }

    fn cache_key(&self) -> ReplicaId {
        (self.location.block, self.replica_index)
    }

    /// Returns a chunk list that includes all chunks overlapping `range`, from the cache if
    /// possible.
    pub async fn chunks_of(&self, range: Range<u64>) -> Result<Vec<ChunkInfo>, BlockError> {
        if let Some(chunks) = self.cached(&range) {
            return Ok(chunks);
        }
        let request = |node| self.commands(node).get_block_range(&range);
        let chunks = self.ask_any(|node| self.ask_for_block(node, request(node))).await?.chunks;
        self.cache(&chunks);
        Ok(chunks)
    }

    fn cached(&self, range: &Range<u64>) -> Option<Vec<ChunkInfo>> {
        self.datanodes.chunk_lists().get(self.cache_key(), range)
    }

    fn cache(&self, chunks: &[ChunkInfo]) {
        self.datanodes.chunk_lists().insert(self.cache_key(), chunks);
    }

    /// Reads a short range with one request if the datanode supports that. Otherwise returns the
    /// range's chunk list, which is cached if `caches` is set.
    pub async fn open_range(&self, range: Range<u64>, caches: bool) -> Result<Opened, BlockError> {
        if caches && let Some(chunks) = self.cached(&range) {
            return Ok(Opened::Chunks(chunks));
        }
        let opened = self.ask_any(|node| self.range_from(node, &range)).await?;
        if caches && let Opened::Chunks(chunks) = &opened {
            self.cache(chunks);
        }
        Ok(opened)
    }

    async fn range_from(&self, node: &Node, range: &Range<u64>) -> Result<Opened, BlockError> {
        let request = self.commands(node).get_block_with_data(range);
        let mut answer = self.datanodes.send(node, request).await?;
        let chunks = self.block_of(node, &mut answer)?.chunks;
        let (Some(data), Some(first)) = (data_of(answer), chunks.first()) else {
            return Ok(Opened::Chunks(chunks));
        };
        let (start, length) = (first.offset, chunks.iter().map(|chunk| chunk.len).sum::<u64>());
        let found: usize = data.iter().map(Bytes::len).sum();
        if found as u64 != length || !(start..start + length).contains(&range.start) {
            let message =
                format!("requested {range:?}, received {found} bytes for {start}+{length}");
            return Err(BlockError::Malformed { node: self.datanodes.address(node), message });
        }
        let data = cut(data, 0, found);
        for chunk in &chunks {
            let own = data.slice((chunk.offset - start) as usize..).slice(..chunk.len as usize);
            self.check(node, &Part::whole(chunk), &[own]).await?;
        }
        let end = length.min(range.end - start);
        Ok(Opened::Whole(data.slice((range.start - start) as usize..end as usize)))
    }

    /// Reads the whole block with GetSmallFile. Returns `None` if the replica rejects the request,
    /// or if the block has several chunks, because the response has only the last chunk's
    /// checksums.
    async fn whole_from(&self, node: &Node) -> Result<Option<Bytes>, BlockError> {
        let answer = self.datanodes.exchange(node, self.commands(node).get_small_file()).await?;
        let Some(small) = answer.get_small_file else { return Ok(None) };
        let part = Part::whole(&small.data.chunk_data);
        if (part.offset, part.len) != (0, self.location.length) {
            return Ok(None);
        }
        let data = small.data.response_data.map(buffers).unwrap_or_default();
        self.check(node, &part, &data).await?;
        Ok(Some(cut(data, 0, part.len as usize)))
    }

    async fn block_data_from(&self, node: &Node) -> Result<BlockData, BlockError> {
        self.ask_for_block(node, self.commands(node).get_block()).await
    }

    async fn ask_for_block(
        &self,
        node: &Node,
        request: ContainerCommandRequestProto,
    ) -> Result<BlockData, BlockError> {
        self.block_of(node, &mut self.datanodes.send(node, request).await?)
    }

    fn block_of(
        &self,
        node: &Node,
        answer: &mut ContainerCommandResponseProto,
    ) -> Result<BlockData, BlockError> {
        let malformed =
            |message: String| BlockError::Malformed { node: self.datanodes.address(node), message };
        let block = answer
            .get_block
            .take()
            .map(|found| found.block_data)
            .ok_or_else(|| malformed("the GetBlock response has no block".to_owned()))?;
        check_chunks(&block.chunks).map_err(malformed)?;
        // Checksums cannot detect a replica with the wrong index, because they would match that
        // replica's own cells.
        let (stored, asked) = (block.block_id.replica_index(), self.replica_index.cast_signed());
        if stored > 0 && asked > 0 && stored != asked {
            return Err(malformed(format!("requested replica index {asked}, received {stored}")));
        }
        Ok(block)
    }

    /// The bytes `from..until` (offsets in the block) of a chunk that covers them.
    pub async fn read(
        &self,
        chunk: &ChunkInfo,
        from: u64,
        until: u64,
    ) -> Result<Bytes, BlockError> {
        let part = Part::of(chunk, from, until);
        let data = self.ask_any(|node| self.part_from(node, &part)).await;
        // Evict the cached chunk list, because its checksums may be the corrupt part.
        let data = data.inspect_err(|_| self.datanodes.chunk_lists().remove(self.cache_key()))?;
        Ok(cut(data, (from - part.offset) as usize, (until - from) as usize))
    }

    async fn part_from(&self, node: &Node, part: &Part<'_>) -> Result<Vec<Bytes>, BlockError> {
        let request = self.commands(node).read_chunk(part.without_checksums());
        let answer = self.datanodes.send(node, request).await?;
        let data = data_of(answer).ok_or_else(|| BlockError::Malformed {
            node: self.datanodes.address(node),
            message: "the ReadChunk response has no data".to_owned(),
        })?;
        self.check(node, part, &data).await?;
        Ok(data)
    }

    async fn check(&self, node: &Node, part: &Part<'_>, data: &[Bytes]) -> Result<(), BlockError> {
        let found: u64 = data.iter().map(|buffer| buffer.len() as u64).sum();
        if found != part.len {
            let message = format!("requested {} bytes, received {found}", part.len);
            return Err(BlockError::Malformed { node: self.datanodes.address(node), message });
        }
        if !self.datanodes.settings().verify_checksum {
            return Ok(());
        }
        let sums = &part.chunk.checksum_data;
        let Err(source) = chunk_checksum::verify_buffers(sums, part.first_piece, data) else {
            return Ok(());
        };
        Box::pin(self.report_corrupt(node, part.offset)).await;
        let (node, block) = (self.datanodes.address(node), self.location.block);
        Err(BlockError::Corrupt { node, block, source })
    }

    /// Reports a checksum error so that the datanode verifies the chunk, once per datanode and
    /// block. The report is awaited because a command-line client may exit right after its read.
    async fn report_corrupt(&self, node: &Node, offset: u64) {
        if self.reported.lock().insert(node.uuid.clone()) {
            let request = self.commands(node).report_corrupt(offset);
            // If the report is lost, the next reader or the scanner finds the corruption.
            let _ = timeout(REPORT_TIMEOUT, self.datanodes.exchange(node, request)).await;
        }
    }
}

/// A byte range of a chunk, widened to checksum boundaries so that it can be verified.
struct Part<'a> {
    chunk: &'a ChunkInfo,
    offset: u64,
    len: u64,
    first_piece: usize,
}

impl<'a> Part<'a> {
    fn whole(chunk: &'a ChunkInfo) -> Self {
        Self { chunk, offset: chunk.offset, len: chunk.len, first_piece: 0 }
    }

    fn of(chunk: &'a ChunkInfo, from: u64, until: u64) -> Self {
        let piece = u64::from(chunk.checksum_data.bytes_per_checksum);
        let (begin, end) = (from - chunk.offset, until - chunk.offset);
        let (begin, end, first_piece) = if chunk.checksum_data.checksums.is_empty() || piece == 0 {
            (begin, end, 0)
        } else {
            let begin_piece = begin / piece;
            (begin_piece * piece, (end.div_ceil(piece) * piece).min(chunk.len), begin_piece)
        };
        Self {
            chunk,
            offset: chunk.offset + begin,
            len: end - begin,
            first_piece: first_piece as usize,
        }
    }

    /// Returns the `ChunkInfo` for a ReadChunk request. Checksums are omitted because the datanode
    /// would only echo them.
    fn without_checksums(&self) -> ChunkInfo {
        let ChunkInfo { chunk_name, metadata, checksum_data: sums, .. } = self.chunk;
        let checksum_data = ChecksumData { checksums: Vec::new(), ..*sums };
        let (chunk_name, metadata) = (chunk_name.clone(), metadata.clone());
        ChunkInfo {
            chunk_name,
            offset: self.offset,
            len: self.len,
            metadata,
            checksum_data,
            stripe_checksum: None,
        }
    }
}

/// Rejects a chunk list with gaps, oversized chunks or overflowing offsets.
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

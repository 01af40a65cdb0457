//! Writing one block through a pipeline's Raft group.
//!
//! ```text
//!  data ─► chunk (checksums) ─► WriteChunk ──┐                    ┌─► acknowledged: freed
//!                     every 16 MB: PutBlock ─┴─► Raft, in order ──┴─► failed: returned
//!                     at the end:  PutBlock(eof), watch
//!  the last chunk ────────────────► carries the PutBlock where all datanodes can take it
//! ```
//! Invariants
//! * Answers are taken in the order of the requests, so a PutBlock counts only when every WriteChunk
//!   before it succeeded.
//! * What is written but not acknowledged stays in memory, at most
//!   [`BlockSettings::unacknowledged_bytes_max`](crate::BlockSettings).
//! * After an error nothing more is sent; [`BlockWriter::abandon`] returns what is to be sent to
//!   another block.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use compile_once::compile_once;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hdds_proto::datanode::{
    BlockData, ChecksumData, ChunkInfo, ContainerCommandResponseProto,
    GetCommittedBlockLengthResponseProto, PutBlockRequestProto, Result as Code, Type,
};
use hdds_types::BlockId;
use prost::Message;
use tokio::time::{Instant, timeout};

use super::{BlockLocation, Chunk, Exclude, Pipeline};
use crate::archive::Mark;
use crate::datanode::command::{BlockCommands, ratis_message};
use crate::raft_group::{RaftGroup, RaftGroupError, RaftGroupReply};
use crate::reserve::Reserve;
use crate::{BlockError, Datanodes, WatchLevel};

/// The first datanode version that accepts a PutBlock inside a WriteChunk
/// (`DatanodeVersion.COMBINED_PUTBLOCK_WRITECHUNK_RPC`).
const VERSION_PIGGYBACK: i32 = 2;

/// A write does not wait for the last replica once that has been silent for this long.
pub(super) const MEMBER_SILENCE_MAX: Duration = Duration::from_millis(800);
/// The interval at which a write that is not acknowledged probes the members.
const PROBE_INTERVAL: Duration = Duration::from_millis(300);

/// Writes one replicated block through its pipeline's Raft group.
pub struct BlockWriter {
    commands: BlockCommands,
    pipeline: Arc<Pipeline>,
    raft_group: Arc<dyn RaftGroup>,
    datanodes: Datanodes,
    capacity: u64,
    chunks: Vec<ChunkInfo>,
    /// The data of the last chunk while [`Self::append`] can extend it, for its checksums.
    growing_chunk: Vec<u8>,
    length: u64,
    /// The block length, in bytes, that the last PutBlock sent covers.
    flushed: u64,
    /// The block length, in bytes, that an acknowledged PutBlock has committed.
    acknowledged: u64,
    bcsid: u64,
    /// Chunks that were sent but not yet acknowledged, kept for resending after a failure.
    kept: VecDeque<Bytes>,
    /// Chunks that follow `kept` but were never sent, because the wait for buffer capacity failed
    /// or was cancelled.
    unsent: Vec<Chunk>,
    in_flight: VecDeque<InFlight>,
    last_reply: Option<RaftGroupReply>,
    failed: Vec<String>,
    error: Option<BlockError>,
    mark: Option<Box<Mark>>,
}

/// Whether a PutBlock ends its block.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Commit {
    Interim,
    Last,
}

struct InFlight {
    answer: BoxFuture<'static, Result<RaftGroupReply, RaftGroupError>>,
    kind: Type,
    /// Length of the block that this request commits.
    commits: Option<u64>,
}

/// The result of writing a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The block with its BCSID.
    pub block: BlockId,
    /// The length of the block, in bytes.
    pub length: u64,
    /// The UUIDs of the datanodes that did not commit the block in time.
    pub failed_nodes: Vec<String>,
}

impl BlockWriter {
    /// A writer of the block at `location`, whose length is the capacity.
    ///
    /// # Errors
    /// The location names no pipeline.
    pub fn new(datanodes: &Datanodes, location: &BlockLocation) -> Result<Self, BlockError> {
        let wrong = |message| BlockError::Location { block: location.block, message };
        let pipeline = location.pipeline.clone().ok_or_else(|| wrong("no pipeline"))?;
        let first = pipeline.nodes.first().ok_or_else(|| wrong("the pipeline has no datanodes"))?;
        if pipeline.kind != hdds_proto::hdds::ReplicationType::Ratis {
            return Err(wrong("only RATIS pipelines can be written to"));
        }
        Ok(Self {
            commands: BlockCommands {
                block: location.block,
                replica_index: 0,
                node: first.uuid.clone(),
                token: location.token.clone(),
            },
            raft_group: datanodes.raft_group(&pipeline),
            datanodes: datanodes.clone(),
            capacity: location.length,
            pipeline,
            chunks: Vec::new(),
            growing_chunk: Vec::new(),
            length: 0,
            flushed: 0,
            acknowledged: 0,
            bcsid: 0,
            kept: VecDeque::new(),
            unsent: Vec::new(),
            in_flight: VecDeque::new(),
            last_reply: None,
            failed: Vec::new(),
            error: None,
            mark: None,
        })
    }

    /// Marks the block as part of an archive.
    #[must_use]
    pub fn marked(self, mark: Mark) -> Self {
        Self { mark: Some(Box::new(mark)), ..self }
    }

    /// Replaces the block token, for a block that stays open for longer than a token lives.
    pub fn set_token(&mut self, token: Option<String>) {
        self.commands.token = token;
    }

    /// Returns how many more bytes fit into the block.
    pub fn remaining(&self) -> u64 {
        self.capacity.saturating_sub(self.length)
    }

    /// Bytes written, acknowledged or not.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Writes one chunk, waiting only while too much data is unacknowledged. `last` marks the end
    /// of the block, which saves a round trip if the chunk can carry the PutBlock.
    ///
    /// # Errors
    /// The block failed. [`Self::abandon`] returns this chunk among the unacknowledged ones.
    pub async fn write(&mut self, data: Bytes, last: bool) -> Result<(), BlockError> {
        self.write_chunk(Chunk::from(&*data), last).await
    }

    /// Writes one chunk like [`Self::write`], but without copying the data.
    ///
    /// # Errors
    /// See [`Self::write`].
    #[compile_once]
    pub async fn write_chunk(&mut self, data: Chunk, last: bool) -> Result<(), BlockError> {
        let more = data.len() as u64;
        self.unsent.push(data);
        self.wait_for_capacity(more).await?;
        let data = self.unsent.pop().unwrap_or_default();
        let info = self.describe(self.length, &data);
        self.chunks.push(info.clone());
        self.growing_chunk.clear();
        self.send_chunk(info, data, last.then_some(Commit::Last));
        if self.flushed < self.length
            && self.length - self.flushed >= self.datanodes.settings().flush_bytes
        {
            self.put_block(false);
        }
        Ok(())
    }

    /// Writes `data` and commits all of it at once, like [`Self::sync`]. It extends the chunk of the previous call until that is
    /// full, so that the chunk list grows with the block's length and not with the number of calls. That takes a container with
    /// one file for each block, which is the only kind that Ozonide creates.
    ///
    /// # Errors
    /// The block failed; see [`Self::abandon`].
    #[compile_once]
    pub async fn append(&mut self, mut data: &[u8]) -> Result<Written, BlockError> {
        if let Err(error) = self.check() {
            self.unsent.push(Chunk::from(data));
            return Err(error);
        }
        let chunk_bytes = self.datanodes.settings().chunk_bytes.max(1);
        while !data.is_empty() {
            let (piece, rest) =
                data.split_at(data.len().min(chunk_bytes - self.growing_chunk.len()));
            let shorter = self.chunks.pop_if(|_| !self.growing_chunk.is_empty());
            let info = self.describe(self.length, piece);
            self.growing_chunk.extend_from_slice(piece);
            self.chunks.push(match shorter {
                Some(shorter) => self.describe(shorter.offset, &self.growing_chunk),
                None => info.clone(),
            });
            if self.growing_chunk.len() == chunk_bytes {
                self.growing_chunk.clear();
            }
            self.send_chunk(info, Chunk::from(piece), rest.is_empty().then_some(Commit::Interim));
            data = rest;
        }
        self.sync().await
    }

    /// Sends a WriteChunk, which carries `commit` if all datanodes can take that.
    fn send_chunk(&mut self, info: ChunkInfo, data: Chunk, commit: Option<Commit>) {
        self.length += data.len() as u64;
        let commit = commit.filter(|_| self.can_piggyback()).map(|commit| {
            let mut block_data = self.commands.block_data(self.chunks.clone());
            self.mark_block(&mut block_data);
            PutBlockRequestProto { block_data, eof: Some(commit == Commit::Last) }
        });
        let commits = commit.is_some();
        let header = self.commands.write_chunk(info, commit);
        let (length, message) = (data.len(), data.into_message(&header));
        self.kept.push_back(message.slice(message.len() - length..));
        self.queue(message, Type::WriteChunk, commits);
    }

    /// Commits what is written, waits for all answers and for the replicas.
    ///
    /// # Errors
    /// The block failed; see [`Self::abandon`].
    #[compile_once]
    pub async fn finish(&mut self) -> Result<Written, BlockError> {
        self.finish_on_majority().await?;
        self.watch().await?;
        Ok(self.written())
    }

    /// The first half of [`Self::finish`]: it returns once Raft has committed the block, which settles its BCSID and length.
    /// Pass the commit of the key to [`Self::watch_during`] next.
    ///
    /// # Errors
    /// The block failed; see [`Self::abandon`].
    #[compile_once]
    pub async fn finish_on_majority(&mut self) -> Result<Written, BlockError> {
        self.check()?;
        // As in Ozone, the last PutBlock carries eof even if nothing follows the one before it.
        if self.flushed < self.length || self.in_flight.is_empty() && self.bcsid == 0 {
            self.put_block(true);
        }
        while self.take_answer().await? {}
        Ok(self.written())
    }

    /// Waits for the replicas of a finished block while `commit` runs, and returns its result once both are done. As in
    /// [`Self::abandon`], a failed watch does not undo what Raft has committed.
    pub async fn watch_during<T>(&mut self, commit: impl Future<Output = T>) -> T {
        let (committed, watched) = tokio::join!(biased; commit, self.watch());
        if let Err(error) = watched {
            tracing::debug!(%error, "failed to watch a committed block");
            self.datanodes.forget_raft_group(&self.pipeline);
        }
        committed
    }

    /// Commits the data written so far and waits for the replicas, but leaves the block open for
    /// more writes.
    ///
    /// # Errors
    /// The block failed; see [`Self::abandon`].
    #[compile_once]
    pub async fn sync(&mut self) -> Result<Written, BlockError> {
        self.check()?;
        if self.flushed < self.length {
            self.put_block(false);
        }
        while self.take_answer().await? {}
        self.watch().await?;
        Ok(self.written())
    }

    /// The number of chunks written; every PutBlock lists them all.
    pub fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    /// Abandons the block. Returns its acknowledged part, if any, and the unacknowledged chunks to
    /// resend to another block.
    pub fn abandon(self) -> (Option<Written>, Vec<Bytes>) {
        let written = (self.acknowledged > 0)
            .then(|| Written { length: self.acknowledged, ..self.written() });
        let unsent = self.unsent.iter().map(|chunk| Bytes::copy_from_slice(chunk));
        (written, self.kept.into_iter().chain(unsent).collect())
    }

    /// Returns the container or pipeline that later allocations should exclude after `error`.
    pub fn exclusion(&self, error: &BlockError) -> Exclude {
        match error {
            BlockError::ContainerClosed { container, .. } => Exclude::Container(*container),
            _ => Exclude::Pipeline(self.pipeline.id),
        }
    }

    /// Returns the UUIDs of the unreachable datanodes, if the write failed because the pipeline
    /// lost its quorum.
    pub fn absent_nodes(&self) -> Vec<String> {
        self.raft_group.absent()
    }

    /// The pipeline written to.
    pub fn pipeline(&self) -> &Arc<Pipeline> {
        &self.pipeline
    }

    fn written(&self) -> Written {
        Written {
            block: BlockId { bcsid: self.bcsid, ..self.commands.block },
            length: self.length,
            failed_nodes: self.failed.clone(),
        }
    }

    fn can_piggyback(&self) -> bool {
        self.datanodes.settings().piggyback
            && self.pipeline.nodes.iter().all(|node| node.version >= VERSION_PIGGYBACK)
    }

    fn describe(&self, offset: u64, data: &[u8]) -> ChunkInfo {
        let (algorithm, bytes) =
            (self.datanodes.settings().checksum, self.datanodes.settings().bytes_per_checksum);
        let checksums = chunk_checksum::compute(algorithm, bytes, data);
        let place = (self.chunks.len() as u64, offset);
        let mut info = chunk_info(self.commands.block, place, data.len() as u64, checksums);
        info.metadata.extend(self.mark.as_deref().map(Mark::of_chunk));
        info.metadata.extend(self.datanodes.reserve.map(Reserve::mark));
        info
    }

    fn mark_block(&self, block: &mut BlockData) {
        block.metadata.extend(self.mark.iter().flat_map(|mark| mark.of_block()));
        block.metadata.extend(self.datanodes.reserve.map(Reserve::mark));
    }

    fn put_block(&mut self, eof: bool) {
        let mut header = self.commands.put_block(self.chunks.clone(), eof);
        header.put_block.iter_mut().for_each(|put| self.mark_block(&mut put.block_data));
        self.queue(ratis_message(&header, &[]), Type::PutBlock, true);
    }

    fn queue(&mut self, message: Bytes, kind: Type, commits: bool) {
        let answer = self.raft_group.write(message);
        if commits {
            self.flushed = self.length;
        }
        self.in_flight.push_back(InFlight {
            answer,
            kind,
            commits: commits.then_some(self.length),
        });
    }

    /// Waits until `more` bytes may be written.
    async fn wait_for_capacity(&mut self, more: u64) -> Result<(), BlockError> {
        self.check()?;
        // Process the responses that have already arrived, to free the memory of acknowledged
        // chunks.
        while self.take_answer().now_or_never().transpose()? == Some(true) {}
        while self.length + more - self.acknowledged
            > self.datanodes.settings().unacknowledged_bytes_max
        {
            if !self.take_answer().await? {
                break;
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), BlockError> {
        self.error.clone().map_or(Ok(()), Err)
    }

    /// Waits for the response to the oldest request and processes it. Returns `false` if no request
    /// is in flight.
    async fn take_answer(&mut self) -> Result<bool, BlockError> {
        let Some(oldest) = self.in_flight.front_mut() else { return Ok(false) };
        let limit = self.datanodes.settings().stall_timeout;
        let began = Instant::now();
        let reply = loop {
            if let Ok(reply) = timeout(PROBE_INTERVAL.min(limit), &mut oldest.answer).await {
                break reply;
            }
            if began.elapsed() >= limit {
                let message = format!("write timed out: no acknowledgement within {limit:?}");
                break Err(RaftGroupError::Unusable(message));
            }
            // If the leader is silent, the watch at its successor need not find that out again.
            self.pipeline.nodes.iter().for_each(|node| self.datanodes.probe(node));
        };
        let Some(request) = self.in_flight.pop_front() else { return Ok(false) };
        let outcome = match reply {
            Ok(reply) => self.accept(&request, reply),
            Err(error) => Err(self.raft_group_failed(&error)),
        };
        if let Err(error) = outcome {
            self.error = Some(error.clone());
            return Err(error);
        }
        Ok(true)
    }

    fn accept(&mut self, request: &InFlight, reply: RaftGroupReply) -> Result<(), BlockError> {
        let answer = ContainerCommandResponseProto::decode(reply.message.clone())
            .map_err(|error| self.malformed(format!("failed to decode the response: {error}")))?;
        let code = Code::try_from(answer.result).unwrap_or(Code::ContainerInternalError);
        if code != Code::Success {
            return Err(self.container_error(code, answer.message.unwrap_or_default()));
        }
        if let Some(length) = request.commits {
            let committed = committed(answer, request.kind)
                .ok_or_else(|| self.malformed("the PutBlock response has no block".into()))?;
            self.acknowledge(length, &committed)?;
            self.last_reply = Some(reply);
        }
        Ok(())
    }

    fn acknowledge(
        &mut self,
        length: u64,
        committed: &GetCommittedBlockLengthResponseProto,
    ) -> Result<(), BlockError> {
        let (id, own) = (&committed.block_id, self.commands.wire_id());
        if (id.container_id, id.local_id) != (own.container_id, own.local_id) {
            return Err(self.malformed("the PutBlock response is for another block".into()));
        }
        self.bcsid = id.block_commit_sequence_id.unwrap_or(0);
        while self.acknowledged < length {
            let Some(chunk) = self.kept.pop_front() else { break };
            self.acknowledged += chunk.len() as u64;
        }
        Ok(())
    }

    /// Waits until the last PutBlock is committed at the configured watch level. Falls back to a
    /// majority if a replica does not catch up in time.
    async fn watch(&mut self) -> Result<(), BlockError> {
        let Some(reply) = self.last_reply.take() else { return Ok(()) };
        let index = reply.log_index;
        let level = self.datanodes.settings().watch;
        if has_all(&reply.commits, self.pipeline.nodes.len(), index) {
            return Ok(());
        }
        let watch = self.raft_group.watch(index, level);
        let first = match level {
            WatchLevel::All => tokio::select! {
                biased;
                watched = timeout(self.datanodes.settings().watch_all_wait, watch) => watched.map_err(drop),
                () = self.datanodes.until_silent(&self.pipeline.nodes, MEMBER_SILENCE_MAX) => Err(()),
            },
            WatchLevel::Majority => Ok(watch.await),
        };
        let error = match first {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(RaftGroupError::NotReplicated { commits })) if level == WatchLevel::All => {
                self.failed = behind(&self.pipeline, &commits, index);
                return Ok(());
            }
            Ok(Err(error)) => error,
            Err(()) => RaftGroupError::Unusable("a replica is slow".to_owned()),
        };
        if level == WatchLevel::All {
            tracing::debug!(pipeline = %self.pipeline.id, %error, "watch for ALL_COMMITTED failed; falling back to MAJORITY_COMMITTED");
            if let Ok(commits) = self.raft_group.watch(index, WatchLevel::Majority).await {
                self.failed = behind(&self.pipeline, &commits, index);
                return Ok(());
            }
        }
        let error = self.raft_group_failed(&error);
        self.error = Some(error.clone());
        Err(error)
    }

    fn raft_group_failed(&self, error: &RaftGroupError) -> BlockError {
        BlockError::of_raft_group(error, self.pipeline.id, self.commands.block.container)
    }

    fn container_error(&self, code: Code, message: String) -> BlockError {
        match code {
            _ if is_closed(code) => {
                BlockError::ContainerClosed { container: self.commands.block.container, message }
            }
            _ => BlockError::Refused { node: self.pipeline.id.to_string(), code, message },
        }
    }

    fn malformed(&self, message: String) -> BlockError {
        BlockError::Malformed { node: self.pipeline.id.to_string(), message }
    }
}

/// Builds the `ChunkInfo` of a block's chunk from its number (starting at 0), offset, length and
/// checksums.
pub(super) fn chunk_info(
    block: BlockId,
    (number, offset): (u64, u64),
    len: u64,
    checksum_data: ChecksumData,
) -> ChunkInfo {
    let chunk_name = format!("{}_chunk_{}", block.local, number + 1);
    ChunkInfo {
        chunk_name,
        offset,
        len,
        metadata: Vec::new(),
        checksum_data,
        stripe_checksum: None,
    }
}

/// Whether a write failed because its container is closed.
pub(super) fn is_closed(code: Code) -> bool {
    matches!(code, Code::ClosedContainerIo | Code::ContainerNotOpen | Code::ContainerUnhealthy)
}

/// Extracts the committed block from the response to a PutBlock, or to a WriteChunk that carried
/// one.
fn committed(
    answer: ContainerCommandResponseProto,
    kind: Type,
) -> Option<GetCommittedBlockLengthResponseProto> {
    match kind {
        Type::WriteChunk => answer.write_chunk?.committed_block_length,
        _ => Some(answer.put_block?.committed_block_length),
    }
}

/// Whether the leader already knows that all `count` members have committed `index`.
fn has_all(commits: &[(String, u64)], count: usize, index: u64) -> bool {
    commits.iter().filter(|(_, commit)| *commit >= index).count() >= count
}

/// The members that have not committed `index`.
fn behind(pipeline: &Pipeline, commits: &[(String, u64)], index: u64) -> Vec<String> {
    let has = |uuid: &str| commits.iter().any(|(peer, commit)| peer == uuid && *commit >= index);
    pipeline.nodes.iter().map(|node| node.uuid.clone()).filter(|uuid| !has(uuid)).collect()
}

//! Clients: they allocate blocks, write them in every way that the protocol has, and delete some.

use std::collections::VecDeque;

use bytes::Bytes;
use chunk_checksum::Algorithm;
use datanode::pipeline::message;
use hdds_client::command::BlockCommands;
use hdds_proto::convert;
use hdds_proto::datanode::{
    ChunkInfo, ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response,
    KeyValue, PutBlockRequestProto, PutSmallFileRequestProto, Result as Code, Type,
};
use hdds_types::{BlockId, ContainerId, LocalId, ReplicationConfig};
use multiraft::GroupId;
use prost::Message;
use ratis_core::TermIndex;
use scm_core::block::{AllocatedBlock, Allocation, BlockRequest, DeletedKeyBlock};

use crate::oracle::{BlockKey, Content};
use crate::progress::STALL_MAX;
use crate::random::Random;
use crate::world::{Event, World, node_number};

/// The largest block, in bytes.
pub const BLOCK_BYTES_MAX: u64 = 2_000;

/// A request of a writer.
struct Step {
    message: Bytes,
    /// The length of the block that it commits.
    commits: Option<usize>,
}

/// A block being written through one Raft leader in one term, so that the client's requests stay
/// ordered.
struct Writing {
    block: BlockKey,
    group: GroupId,
    leader: (usize, u64),
    unsent: VecDeque<Step>,
    sent: Vec<(TermIndex, Option<usize>)>,
    /// Turns after the last request until the client gives up.
    turns_left: u32,
}

/// A client.
#[derive(Default)]
pub struct Writer {
    replicated: Option<Writing>,
}

/// The requests that write `data` as a block.
fn plan(
    block: BlockKey,
    data: &[u8],
    mark: Option<&KeyValue>,
    random: &mut Random,
) -> VecDeque<Step> {
    let block = BlockId { container: block.0, local: LocalId(block.1.cast_unsigned()), bcsid: 0 };
    let commands = BlockCommands { block, replica_index: 0, node: String::new(), token: None };
    let chunk_bytes = if random.percent(60) { data.len() } else { data.len().div_ceil(3) };
    let (mut steps, mut chunks, mut end) = (VecDeque::new(), Vec::new(), 0);
    for data_of_chunk in data.chunks(chunk_bytes) {
        let chunk = ChunkInfo {
            chunk_name: format!("{}_chunk_{}", block.local, chunks.len() + 1),
            offset: end as u64,
            len: data_of_chunk.len() as u64,
            checksum_data: chunk_checksum::compute(Algorithm::Crc32c, 512, data_of_chunk),
            metadata: Vec::from_iter(mark.cloned()),
            ..ChunkInfo::default()
        };
        chunks.push(chunk.clone());
        end += data_of_chunk.len();
        let is_last = end == data.len();
        let (is_piggybacked, is_first) = (random.percent(40), chunks.len() == 1);
        // A block may even grow after a PutBlock that ended it.
        let is_ended_early = is_first && random.percent(30);
        let mut block_data = commands.block_data(chunks.clone());
        block_data.metadata.extend(mark.cloned());
        let put = PutBlockRequestProto { block_data, eof: Some(is_last) };
        let mut push = |request: &Request, bulk: &[u8], commits| {
            steps.push_back(Step { message: message::encode(request, bulk), commits });
        };
        // A commit before the end is an hsync.
        let commits = (is_last || random.percent(40)).then_some(end);
        if chunks.len() == 1 && is_last && random.percent(15) {
            let small =
                PutSmallFileRequestProto { block: put, chunk_info: chunk, data: Bytes::new() };
            let request = Request {
                cmd_type: Type::PutSmallFile.into(),
                put_small_file: Some(Box::new(small)),
                get_block: None,
                ..commands.get_block()
            };
            push(&request, data_of_chunk, commits);
        } else if commits.is_some() && is_piggybacked {
            push(&commands.write_chunk(chunk, Some(put)), data_of_chunk, commits);
        } else {
            if is_first && random.percent(15) {
                // Other data, which the chunk then overwrites.
                let draft: Vec<u8> = data_of_chunk.iter().map(|byte| !byte).collect();
                let checksum_data = chunk_checksum::compute(Algorithm::Crc32c, 512, &draft);
                let info = ChunkInfo { checksum_data, ..chunk.clone() };
                push(&commands.write_chunk(info, None), &draft, None);
            }
            // A client that missed a reply repeats its requests.
            for _ in 0..=u8::from(random.percent(15)) {
                push(&commands.write_chunk(chunk.clone(), None), data_of_chunk, None);
                if commits.is_some() {
                    let eof = is_last || is_ended_early;
                    let mut request = commands.put_block(chunks.clone(), eof);
                    if let Some(put) = &mut request.put_block {
                        put.block_data.metadata.extend(mark.cloned());
                    }
                    push(&request, &[], commits);
                }
            }
        }
    }
    if random.percent(8) {
        // The writer vanishes after its first request.
        steps.truncate(1);
    }
    steps
}

impl World {
    /// The turn of a client.
    pub fn write(&mut self, writer: usize) {
        let writing = self.writers[writer].replicated.take();
        let writing = match writing {
            Some(writing) => self.continue_block(writing),
            None if !self.is_turbulent => return,
            None if self.must_replicate(writer) => self.begin_block(),
            None if self.random.percent(12) => {
                let block = self.random.choose(self.oracle.finished_blocks());
                self.delete_blocks(block.as_slice());
                None
            }
            None if self.is_erasure_coded && self.random.percent(15) => {
                if let Some((key, data, _)) = self.random.choose(self.oracle.groups()) {
                    self.read_group(key, data, false);
                }
                None
            }
            None if self.is_erasure_coded && self.random.percent(80) => {
                if self.write_group(writer) {
                    return;
                }
                None
            }
            None => self.begin_block(),
        };
        let longest = match &writing {
            Some(writing) if writing.unsent.is_empty() => 400,
            Some(_) => 20,
            None => 2_500,
        };
        self.writers[writer].replicated = writing;
        let pause = self.random.within(1..=longest);
        self.after(pause, Event::Writer(writer));
    }

    /// Scripted runs limit the time between replicated blocks, so clients that mostly write erasure-coded ones must not leave
    /// those to chance. The first client goes on as before, also while the disks are full.
    fn must_replicate(&self, writer: usize) -> bool {
        self.is_erasure_coded
            && !self.has_random_faults
            && writer > 0
            && self.now - self.oracle.progress_at > STALL_MAX / 2
    }

    /// A new block, if SCM has one now.
    pub fn allocate(&mut self, replication: ReplicationConfig) -> Option<AllocatedBlock> {
        // An archive has containers of its own, also on full datanodes.
        let is_archive = replication == ReplicationConfig::DEFAULT && self.random.percent(10);
        let request = BlockRequest {
            size: if self.reserve_mark.is_some() { 0 } else { BLOCK_BYTES_MAX },
            count: 1,
            replication,
            owner: if is_archive { hdds_types::archive::owner("om") } else { "om".to_owned() },
            excluded_nodes: Vec::new(),
            excluded_containers: Vec::new(),
            excluded_pipelines: Vec::new(),
            client: None,
            client_rack: scm_core::node::DEFAULT_RACK.into(),
        };
        let (mut blocks, now) = (Vec::new(), self.now);
        let allocation =
            self.scms.lead(now, |core| core.allocate_blocks(&request, &mut blocks, now));
        let block = blocks.pop().filter(|_| matches!(allocation, Allocation::Done));
        let key = block.as_ref().map(|it| (it.container, it.local));
        tracing::info!(%replication, ?key, "allocated");
        block
    }

    /// The content of a block.
    pub fn draw_data(&mut self) -> Vec<u8> {
        let len = self.random.within(1..=BLOCK_BYTES_MAX);
        let mut data: Vec<u8> =
            (0..len.div_ceil(8)).flat_map(|_| self.random.number().to_le_bytes()).collect();
        data.truncate(len as usize);
        data
    }

    fn begin_block(&mut self) -> Option<Writing> {
        let allocated = self.allocate(ReplicationConfig::DEFAULT)?;
        let group = convert::pipeline_id(&allocated.pipeline.id)?.0;
        if allocated.pipeline.members.len() < 2 {
            self.oracle.object(format!("pipeline {group} would acknowledge a single replica"));
        }
        // Any member that takes itself for the leader, also one that is cut off from the others.
        let leaders = allocated.pipeline.members.iter().filter_map(|details| {
            let node = node_number(details.uuid());
            let core = &self.nodes[node].process.as_ref()?.members.get(&group)?.core;
            core.check_leader().is_ok().then(|| (node, core.leadership().term))
        });
        let leader = self.random.choose(leaders)?;
        let data = self.draw_data();
        let block = (allocated.container, allocated.local);
        let unsent = plan(block, &data, self.reserve_mark.as_ref(), &mut self.random);
        self.oracle.block_is_allocated(block, Content::Replicated(data));
        for member in &allocated.pipeline.members {
            self.missed.replica_is_written(block.0, node_number(member.uuid()));
        }
        Some(Writing { block, group, leader, unsent, sent: Vec::new(), turns_left: 8 })
    }

    fn continue_block(&mut self, mut writing: Writing) -> Option<Writing> {
        let ((node, term), now) = (writing.leader, self.now);
        let Some(step) = writing.unsent.pop_front() else {
            writing.turns_left -= 1;
            if writing.sent.is_empty() || writing.turns_left == 0 {
                self.oracle.block_is_finished(writing.block);
                return None;
            }
            return Some(writing);
        };
        let member =
            self.nodes[node].process.as_mut().and_then(|it| it.members.get_mut(&writing.group));
        let member = member.filter(|member| member.core.leadership().term == term);
        let Some(member) = member else {
            writing.unsent.clear();
            return Some(writing);
        };
        match member.propose(now, step.message) {
            Some(at) => writing.sent.push((at, step.commits)),
            // The next requests are on their way before the client learns of a rejection.
            None if self.reserve_mark.is_some() && member.core.check_leader().is_ok() => {
                writing.unsent.iter_mut().for_each(|step| step.commits = None);
            }
            None => writing.unsent.clear(),
        }
        self.follow_up(node);
        Some(writing)
    }

    /// A leader has applied an entry.
    pub fn answer(&mut self, node: usize, group: GroupId, at: TermIndex, reply: Option<Bytes>) {
        let mut writings = self.writers.iter_mut().filter_map(|writer| writer.replicated.as_mut());
        let is_waiting = |writing: &&mut Writing| {
            (writing.group, writing.leader.0) == (group, node)
                && writing.sent.first().is_some_and(|sent| sent.0 == at)
        };
        let Some(writing) = writings.find(is_waiting) else { return };
        let (block, (_, commits)) = (writing.block, writing.sent.remove(0));
        let response = reply.and_then(|reply| Response::decode(reply).ok());
        if response.is_none_or(|response| response.result() != Code::Success) {
            writing.unsent.clear();
            return writing.sent.clear();
        }
        if let Some(len) = commits {
            self.acknowledge(block, len, group, at);
        }
    }

    /// Hands blocks to SCM for deletion, as the Ozone Manager does. False if SCM cannot take them now.
    pub fn delete_blocks(&mut self, blocks: &[BlockKey]) -> bool {
        let wire = |&(container, local): &(ContainerId, i64)| DeletedKeyBlock {
            container,
            local,
            sizes: None,
        };
        let (deleted, now): (Vec<_>, _) = (blocks.iter().map(wire).collect(), self.now);
        if deleted.is_empty() {
            return true;
        }
        if self.scms.core().safe_mode.is_active() {
            return false;
        }
        self.scms.commit(now);
        let Some(call) = self.scms.lead(now, |core| core.plan_deletion(&deleted, now)) else {
            return false;
        };
        tracing::info!(?blocks, "deleted");
        blocks.iter().for_each(|block| self.oracle.block_is_deleted(*block));
        self.scms.commit_call(&call, now);
        true
    }
}

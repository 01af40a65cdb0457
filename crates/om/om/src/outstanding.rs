//! Blocks that were handed out to clients and not committed since, by pipeline and by container.
//!
//! A client may end its key without having used a block that was handed out with it, or not get its key
//! at all: all blocks of a session end with it.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::{Duration, Instant};

use hdds_proto::hdds::ContainerBlockId;
use hdds_types::PipelineId;
use smallvec::SmallVec;

use crate::balance::{Accounts, SizeClass};
use crate::blocks::{Allocated, pipeline_of};

/// A block that is not committed for this long is not counted any more: its writer has gone, or
/// writes slowly.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum number of tracked blocks. The oldest are evicted first.
const BLOCKS_MAX: usize = 65_536;

/// A pipeline with a block that was handed out this long ago, and is not committed, is late.
pub(crate) const LATE: Duration = Duration::from_millis(500);
/// Under load, a pipeline is late only once a block has taken this multiple of the average write
/// time.
const LATE_FACTOR: u32 = 4;
/// The approximate number of blocks in the moving average of write times.
const DURATION_SAMPLES: u32 = 16;
/// The maximum number of blocks that a pipeline catches up on after it was slow or unavailable.
const PIPELINE_LAG_BLOCKS_MAX: u64 = 8;
/// The maximum number of blocks that a container catches up on within its pipeline.
const CONTAINER_LAG_BLOCKS_MAX: u64 = 3;

/// The client id that a key was opened with.
pub(crate) type Session = u64;

/// The recipient of a block.
#[derive(Clone, Copy)]
pub(crate) struct Writer {
    pub session: Session,
    /// Expected length of the block; 0 if it is unknown.
    pub bytes: u64,
}

/// Tracks allocated but uncommitted blocks, to measure the load and latency of pipelines.
#[derive(Default)]
pub(crate) struct Outstanding {
    block_bytes: u64,
    /// The uncommitted blocks by local id.
    blocks: HashMap<i64, OpenBlock>,
    /// Local ids of the open blocks.
    sessions: HashMap<Session, SmallVec<[i64; 2]>>,
    /// Allocation times and local ids, oldest first. Committed blocks are removed lazily.
    order: VecDeque<(Instant, i64)>,
    pipelines: HashMap<PipelineId, Load>,
    pipeline_accounts: Accounts<PipelineId>,
    container_accounts: Accounts<i64>,
    accounts_expired: Option<Instant>,
    /// The usual time until a block is committed, by size class.
    durations: [Duration; SizeClass::COUNT],
}

struct OpenBlock {
    pipeline: PipelineId,
    container: i64,
    writer: Writer,
    since: Instant,
    is_slow: bool,
}

#[derive(Default)]
struct Load {
    open: HashSet<i64>,
    /// Allocation times and local ids per size class, oldest first. The first block is uncommitted.
    order: [VecDeque<(Instant, i64)>; SizeClass::COUNT],
}

impl Outstanding {
    pub fn new(block_bytes: u64) -> Self {
        Self { block_bytes, ..Self::default() }
    }

    pub fn class(&self, bytes: u64) -> SizeClass {
        SizeClass::of(bytes, self.block_bytes)
    }

    /// Starts tracking a block that was allocated to `writer`.
    pub fn handed_out(&mut self, block: &Allocated, writer: Writer, now: Instant) {
        let Some(ContainerBlockId { container_id: container, local_id: id }) =
            block.container_block_id
        else {
            return;
        };
        let Some(pipeline) = pipeline_of(block) else { return };
        if self.order.len() >= BLOCKS_MAX
            && let Some((_, oldest)) = self.order.pop_front()
        {
            self.release(oldest);
        }
        let class = self.class(writer.bytes);
        self.blocks
            .insert(id, OpenBlock { pipeline, container, writer, since: now, is_slow: false });
        self.pipeline_accounts.open(pipeline, class, writer.bytes, now);
        self.container_accounts.open(container, class, writer.bytes, now);
        self.sessions.entry(writer.session).or_default().push(id);
        self.order.push_back((now, id));
        let load = self.pipelines.entry(pipeline).or_default();
        load.open.insert(id);
        load.order[class as usize].push_back((now, id));
    }

    /// Records that the block with local id `id` was committed with a length of `bytes`.
    pub fn committed(&mut self, id: i64, bytes: u64, now: Instant) {
        let Some(block) = self.remove(id) else { return };
        if !block.is_slow {
            let class = self.class(block.writer.bytes) as usize;
            // A few blocks that were stuck must not raise the limit much.
            let took = (now - block.since).min(late_after(self.durations[class]));
            self.durations[class] =
                (self.durations[class] * (DURATION_SAMPLES - 1) + took) / DURATION_SAMPLES;
        }
        self.written(&block, bytes.min(self.block_bytes));
    }

    /// Stops tracking a block without counting it as written.
    pub fn release(&mut self, id: i64) {
        self.remove(id);
    }

    fn written(&mut self, block: &OpenBlock, bytes: u64) {
        let class = self.class(bytes);
        self.pipeline_accounts.written(block.pipeline, class, bytes);
        self.container_accounts.written(block.container, class, bytes);
    }

    fn remove(&mut self, id: i64) -> Option<OpenBlock> {
        let block = self.blocks.remove(&id)?;
        let Writer { session, bytes } = block.writer;
        let class = self.class(bytes);
        self.pipeline_accounts.close(block.pipeline, class, bytes);
        self.container_accounts.close(block.container, class, bytes);
        if let Some(blocks) = self.sessions.get_mut(&session) {
            blocks.retain(|other| *other != id);
            if blocks.is_empty() {
                self.sessions.remove(&session);
            }
        }
        if let Some(load) = self.pipelines.get_mut(&block.pipeline) {
            load.open.remove(&id);
            let order = &mut load.order[class as usize];
            while order.pop_front_if(|(_, id)| !load.open.contains(id)).is_some() {}
            if load.open.is_empty() {
                self.pipelines.remove(&block.pipeline);
            }
        }
        Some(block)
    }

    /// The session has ended: none of its blocks will be written any more.
    pub fn ended(&mut self, session: Session) {
        for id in self.sessions.remove(&session).unwrap_or_default() {
            self.release(id);
        }
    }

    /// The session asks for another block. Returns whether that means it has filled those that it has.
    ///
    /// A client repeats its exclude list until the key ends, so for a large key the list is no sign of a new failure.
    pub fn filled(&mut self, session: Session, has_exclude_list: bool) -> bool {
        let is_slow = |id| self.blocks.get(id).is_some_and(|block| block.is_slow);
        if has_exclude_list && !self.sessions.get(&session).into_iter().flatten().any(is_slow) {
            return false;
        }
        let Some(ids) = self.sessions.remove(&session) else { return false };
        for id in ids {
            if let Some(block) = self.remove(id) {
                self.written(&block, self.block_bytes);
            }
        }
        true
    }

    /// The blocks of this session take long to write, so they do not make their pipelines late.
    pub fn expect_slow(&mut self, session: Session) {
        for id in self.sessions.get(&session).into_iter().flatten() {
            let Some(block) = self.blocks.get_mut(id) else { continue };
            block.is_slow = true;
            let Some(load) = self.pipelines.get_mut(&block.pipeline) else { continue };
            for order in &mut load.order {
                order.retain(|(_, other)| other != id && load.open.contains(other));
            }
        }
    }

    /// Returns the number of uncommitted blocks.
    pub fn count(&self) -> usize {
        self.blocks.len()
    }

    /// Returns the number of uncommitted small blocks on a pipeline.
    pub fn load(&self, pipeline: Option<PipelineId>) -> usize {
        pipeline.map_or(0, |id| self.pipeline_accounts.writers(id, SizeClass::Small))
    }

    /// Returns the number of uncommitted small blocks in the container of `block`, which share its
    /// disks.
    pub fn container_load(&self, block: &Allocated) -> usize {
        let id = block.container_block_id.map(|id| id.container_id);
        id.map_or(0, |id| self.container_accounts.writers(id, SizeClass::Small))
    }

    /// Chooses the pipeline for a medium or large block, balancing bytes.
    pub fn choose_pipeline(
        &mut self,
        candidates: &[PipelineId],
        class: SizeClass,
        now: Instant,
    ) -> Option<PipelineId> {
        let lag = PIPELINE_LAG_BLOCKS_MAX.saturating_mul(class.bytes_max(self.block_bytes));
        self.pipeline_accounts.choose(candidates, class, lag, now)
    }

    /// The container for a block that is not small, among those of one pipeline.
    pub fn choose_container(
        &mut self,
        candidates: &[i64],
        class: SizeClass,
        now: Instant,
    ) -> Option<i64> {
        let lag = CONTAINER_LAG_BLOCKS_MAX.saturating_mul(class.bytes_max(self.block_bytes));
        self.container_accounts.choose(candidates, class, lag, now)
    }

    /// Drops blocks older than [`COMMIT_TIMEOUT`], and idle accounts.
    pub fn expire(&mut self, now: Instant) {
        while let Some((since, id)) = self.order.front().copied()
            && (now - since > COMMIT_TIMEOUT || !self.blocks.contains_key(&id))
        {
            self.order.pop_front();
            self.release(id);
        }
        if self.accounts_expired.is_none_or(|then| now - then > COMMIT_TIMEOUT) {
            self.accounts_expired = Some(now);
            self.pipeline_accounts.expire(now);
            self.container_accounts.expire(now);
        }
    }

    /// Whether a block of the pipeline is open for much longer than is usual.
    pub fn is_late(&self, pipeline: Option<PipelineId>, now: Instant) -> bool {
        let load = pipeline.and_then(|id| self.pipelines.get(&id));
        load.is_some_and(|load| {
            load.order.iter().zip(self.durations).any(|(order, usual_duration)| {
                order.front().is_some_and(|(since, _)| now - *since >= late_after(usual_duration))
            })
        })
    }

    /// The pipelines that are late.
    pub fn late(&self, now: Instant) -> Vec<PipelineId> {
        self.pipelines.keys().copied().filter(|id| self.is_late(Some(*id), now)).collect()
    }
}

fn late_after(usual_duration: Duration) -> Duration {
    LATE.max(usual_duration * LATE_FACTOR)
}

#[cfg(test)]
impl Writer {
    pub fn small(session: Session) -> Self {
        Self { session, bytes: 0 }
    }
}

#[cfg(test)]
mod tests {
    use hdds_proto::convert;
    use hdds_proto::hdds::Pipeline;

    use super::*;

    #[test]
    fn a_block_counts_until_it_is_committed_or_too_old() {
        let (pipeline, start) = (PipelineId::random(), Instant::now());
        let block = |local_id| Allocated {
            container_block_id: Some(ContainerBlockId { container_id: 1, local_id }),
            pipeline: Some(
                crate::locations::Known::new(Pipeline {
                    id: convert::pipeline_id_proto(pipeline),
                    ..Pipeline::default()
                })
                .into(),
            ),
        };
        let mut outstanding = Outstanding::default();
        outstanding.handed_out(&block(1), Writer::small(7), start);
        outstanding.handed_out(&block(2), Writer::small(8), start + Duration::from_secs(1));
        assert_eq!(outstanding.load(Some(pipeline)), 2);
        outstanding.release(1);
        outstanding.release(1);
        assert_eq!(outstanding.load(Some(pipeline)), 1);
        let limit = Duration::from_secs(1);
        assert!(!outstanding.is_late(Some(pipeline), start + limit), "the old one is done");
        assert!(outstanding.is_late(Some(pipeline), start + 2 * limit));
        outstanding.expire(start + COMMIT_TIMEOUT + 2 * limit);
        assert_eq!(outstanding.load(Some(pipeline)), 0);
        assert!(outstanding.order.is_empty() && outstanding.pipelines.is_empty());
        assert!(outstanding.blocks.is_empty() && outstanding.sessions.is_empty());
    }

    #[test]
    fn blocks_that_a_key_did_not_use_end_with_its_session() {
        let (pipeline, now) = (PipelineId::random(), Instant::now());
        let mut outstanding = Outstanding::default();
        for (local_id, session) in [(1, 7), (2, 7), (3, 8)] {
            let block = Allocated {
                container_block_id: Some(ContainerBlockId { container_id: 1, local_id }),
                pipeline: Some(
                    crate::locations::Known::new(Pipeline {
                        id: convert::pipeline_id_proto(pipeline),
                        ..Pipeline::default()
                    })
                    .into(),
                ),
            };
            outstanding.handed_out(&block, Writer::small(session), now);
        }
        outstanding.release(1);
        outstanding.ended(7);
        outstanding.ended(7);
        assert_eq!(outstanding.load(Some(pipeline)), 1, "the other key goes on");
        outstanding.ended(8);
        assert!(outstanding.late(now + COMMIT_TIMEOUT).is_empty());
    }
}

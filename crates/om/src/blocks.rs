//! Blocks for new keys, allocated ahead so that a create does not wait for SCM.
//!
//! A pool per replication is filled by as many blocks as were taken in the last [`FRESH`]; older ones
//! are dropped, since their pipeline may be gone. A client that had trouble (an exclude list) never
//! gets a pooled block: SCM chooses anew.
//!
//! Among the pipelines at hand a small key gets the one with the fewest small blocks that were handed out and not
//! committed since. So a pipeline that stands still, because a datanode died or hangs, keeps its share
//! of the clients busy and no more, and this before anybody has noticed; where only such pipelines are
//! at hand, SCM is asked for others ([`Outstanding::is_late`]). Within a pipeline it gets the container with the fewest such blocks.
//! Larger blocks go to the pipeline and container with the fewest bytes ([`crate::balance`]). Among equals, blocks go out in the order in
//! which SCM chose them.
//!
//! A block group needs all its datanodes, so one that a writer has excluded is avoided for other erasure-coded keys too ([`SUSPECT`]).

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use hdds_client::scm::{ScmBlockClient, ScmError};
use hdds_proto::block::AllocateScmBlockRequestProto;
use hdds_proto::convert;
use hdds_proto::hdds::{BlockId, ContainerBlockId, ExcludeListProto};
use hdds_types::{DatanodeId, PipelineId, ReplicationConfig};
use om_core::command::BlocksWanted;
use om_proto::KeyLocation;
use parking_lot::Mutex;

use crate::balance::SizeClass;
use crate::locations::Known;
use crate::outstanding::{Outstanding, Session, Writer};

#[cfg(test)]
mod model;

/// How long a pooled block may wait for a key.
const FRESH: Duration = Duration::from_secs(5);
/// Blocks asked of SCM beyond what is needed now, at least.
const AHEAD_MIN: usize = 4;
/// Blocks asked of SCM beyond what is needed now, at most; also the most that a pipeline has waiting.
const AHEAD_MAX: usize = 256;
/// Blocks of a pipeline whose containers are compared: SCM deals them in turn.
const COMPARED_MAX: usize = 16;
/// When SCM had no other pipeline, it is not asked again for this long.
const NO_OTHER: Duration = Duration::from_secs(1);
/// How long block groups avoid a datanode that a writer has excluded, where SCM has others.
const SUSPECT: Duration = Duration::from_secs(60);
/// Of so many datanodes, the latest are avoided.
const SUSPECTS_MAX: usize = 32;

/// A block as SCM gave it. Its pipeline is most of it, and is shared.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Allocated {
    pub container_block_id: Option<ContainerBlockId>,
    pub pipeline: Option<Arc<Known>>,
}

/// Hands out blocks.
#[derive(Clone)]
pub struct BlockPool {
    scm: ScmBlockClient,
    owner: Arc<str>,
    block_bytes: u64,
    pools: Arc<Mutex<HashMap<ReplicationConfig, Arc<Pool>>>>,
    outstanding: Arc<Mutex<Outstanding>>,
}

#[derive(Default)]
struct Pool {
    state: Mutex<PoolState>,
    /// Held by the one who asks SCM, so that a burst asks once; with the last failure and when it came.
    asking: tokio::sync::Mutex<Option<(Instant, ScmError)>>,
    /// A task is about to ask, or does.
    is_refilled: AtomicBool,
}

#[derive(Default)]
struct PoolState {
    /// By pipeline, oldest first; none is empty.
    blocks: BTreeMap<Option<PipelineId>, VecDeque<(Instant, Allocated)>>,
    taken: VecDeque<(Instant, usize)>,
    no_other_since: Option<Instant>,
    /// Open blocks at the latest take.
    open: usize,
    /// Datanodes by their UUIDs, oldest first.
    suspects: VecDeque<(Instant, String)>,
}

/// How much a taker wants blocks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Demand {
    /// For the first time.
    New,
    /// Again, after somebody else may have asked SCM.
    Again,
    /// After asking SCM: what is there will do.
    Whatever,
}

impl BlockPool {
    /// A pool over SCM; `owner` (the OM's service id) owns the containers.
    pub fn new(scm: ScmBlockClient, owner: &str, block_bytes: u64) -> Self {
        let (pools, outstanding) =
            (Arc::default(), Arc::new(Mutex::new(Outstanding::new(block_bytes))));
        Self { scm, owner: owner.into(), block_bytes, pools, outstanding }
    }

    /// The blocks that a request of this session wants, ready for `om_core::command::provide`.
    ///
    /// # Errors
    /// SCM refuses or does not answer.
    pub async fn take(
        &self,
        wanted: &BlocksWanted,
        session: Session,
    ) -> Result<Vec<KeyLocation>, ScmError> {
        self.take_for(wanted, Writer { session, bytes: 0 }).await
    }

    async fn take_for(
        &self,
        wanted: &BlocksWanted,
        writer: Writer,
    ) -> Result<Vec<KeyLocation>, ScmError> {
        let blocks = if is_empty(&wanted.exclude) {
            self.take_pooled(wanted.replication, wanted.count, writer).await?
        } else {
            let pool = self.pool(wanted.replication);
            if matches!(wanted.replication, ReplicationConfig::Ec(_)) {
                pool.suspect(&wanted.exclude.datanodes, Instant::now());
            }
            pool.drop_excluded(&wanted.exclude);
            let exclude = wanted.exclude.clone();
            let blocks = self.ask(wanted.replication, wanted.count, Some(exclude)).await?;
            let mut outstanding = self.outstanding.lock();
            blocks.iter().for_each(|block| outstanding.handed_out(block, writer, Instant::now()));
            blocks
        };
        let located = blocks.iter().filter_map(|block| {
            let pipeline = block.pipeline.as_ref().map(|known| known.pipeline.clone());
            Some(KeyLocation { pipeline, ..self.location(block)? })
        });
        Ok(located.collect())
    }

    /// As [`Self::take`], for a client. One that asks again without a failure has filled its block.
    pub(crate) async fn take_next(
        &self,
        wanted: &BlocksWanted,
        session: Session,
        key_bytes: u64,
    ) -> Result<Vec<KeyLocation>, ScmError> {
        let has_filled = self.outstanding.lock().filled(session, !is_empty(&wanted.exclude));
        let is_large = has_filled || key_bytes > self.block_bytes;
        // A key of unknown size is opened with the size of one block.
        let bytes = if is_large { self.block_bytes } else { key_bytes % self.block_bytes.max(1) };
        let blocks = self.take_for(wanted, Writer { session, bytes }).await?;
        if is_large {
            self.outstanding.lock().expect_slow(session);
        }
        Ok(blocks)
    }

    /// A block for a key that is yet to come, with its pipeline apart.
    pub(crate) async fn take_ahead(
        &self,
        replication: ReplicationConfig,
    ) -> Option<(KeyLocation, Arc<Known>)> {
        let block =
            self.take_pooled(replication, 1, Writer { session: 0, bytes: 0 }).await.ok()?.pop()?;
        let location = self.location(&block)?;
        // It waits with the client: that says nothing of its pipeline.
        self.release(std::slice::from_ref(&location));
        Some((location, block.pipeline?))
    }

    /// A client commits these blocks: they are written.
    pub fn committed(&self, blocks: &[KeyLocation]) {
        let (mut outstanding, now) = (self.outstanding.lock(), Instant::now());
        for block in blocks {
            outstanding.committed(block.block_id.container_block_id.local_id, block.length, now);
        }
    }

    /// These blocks no longer count as load of their pipelines.
    pub(crate) fn release(&self, blocks: &[KeyLocation]) {
        let mut outstanding = self.outstanding.lock();
        let ids = blocks.iter().map(|block| block.block_id.container_block_id.local_id);
        ids.for_each(|id| outstanding.release(id));
    }

    /// The session has committed its key, or did not get it.
    pub fn ended(&self, session: Session) {
        self.outstanding.lock().ended(session);
    }

    async fn take_pooled(
        &self,
        replication: ReplicationConfig,
        count: usize,
        writer: Writer,
    ) -> Result<Vec<Allocated>, ScmError> {
        let pool = self.pool(replication);
        let take = |count, demand| {
            let mut outstanding = self.outstanding.lock();
            pool.take(count, demand, writer, &mut outstanding, Instant::now())
        };
        let (mut blocks, mut running_low) = take(count, Demand::New);
        if blocks.len() < count {
            let waits_since = Instant::now();
            let mut failure = pool.asking.lock().await;
            let (more, _) = take(count - blocks.len(), Demand::Again);
            blocks.extend(more);
            if blocks.len() < count {
                // Requests that queued behind a failure share it, instead of each waiting for SCM in turn.
                if let Some((_, error)) = failure.as_ref().filter(|(at, _)| *at > waits_since) {
                    return Err(error.clone());
                }
                let fetched = self.fetch(replication, count - blocks.len() + pool.ahead(), &pool);
                fetched
                    .await
                    .inspect_err(|error| *failure = Some((Instant::now(), error.clone())))?;
                let (more, _) = take(count - blocks.len(), Demand::Whatever);
                blocks.extend(more);
            }
            running_low = false;
        }
        if running_low {
            self.refill(replication, pool);
        }
        Ok(blocks)
    }

    /// Asks for more in the background, unless somebody does already.
    fn refill(&self, replication: ReplicationConfig, pool: Arc<Pool>) {
        if pool.is_refilled.swap(true, Ordering::AcqRel) {
            return;
        }
        let this = self.clone();
        tokio::spawn(async move {
            // The next create asks itself and reports what is wrong.
            if let Ok(_asking) = pool.asking.try_lock()
                && let Err(error) = this.fetch(replication, pool.ahead(), &pool).await
            {
                tracing::debug!(%error, %replication, "failed to preallocate blocks");
            }
            pool.is_refilled.store(false, Ordering::Release);
        });
    }

    /// Puts more on the shelf: of pipelines that are not late and have no suspect, if SCM has any.
    async fn fetch(
        &self,
        replication: ReplicationConfig,
        count: usize,
        pool: &Pool,
    ) -> Result<(), ScmError> {
        let now = Instant::now();
        while let Some(suspects) = pool.suspects(now) {
            match self.ask(replication, count, Some(suspects.clone())).await {
                Ok(blocks) if blocks.iter().any(|block| !is_excluded(block, &suspects)) => {
                    pool.add(blocks, Instant::now());
                    return Ok(());
                }
                // Too few datanodes are left; the oldest suspect is the most likely to have recovered.
                Ok(_) => drop(pool.state.lock().suspects.pop_front()),
                Err(_) => pool.state.lock().suspects.clear(),
            }
        }
        let late = self.outstanding.lock().late(now);
        if !late.is_empty() && pool.may_have_other(now) {
            let exclude = ExcludeListProto {
                pipeline_ids: late.iter().copied().map(convert::pipeline_id_proto).collect(),
                ..ExcludeListProto::default()
            };
            match self.ask(replication, count, Some(exclude)).await {
                Ok(blocks) if !blocks.is_empty() => {
                    // SCM gives an excluded pipeline rather than none.
                    let is_other = |block| pipeline_of(block).is_none_or(|id| !late.contains(&id));
                    if !blocks.iter().any(is_other) {
                        pool.state.lock().no_other_since = Some(now);
                    }
                    pool.add(blocks, Instant::now());
                    return Ok(());
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(%error, %replication, "failed to allocate blocks on another pipeline")
                }
            }
            pool.state.lock().no_other_since = Some(now);
        }
        let blocks = self.ask(replication, count, None).await?;
        pool.add(blocks, Instant::now());
        Ok(())
    }

    async fn ask(
        &self,
        replication: ReplicationConfig,
        count: usize,
        exclude: Option<ExcludeListProto>,
    ) -> Result<Vec<Allocated>, ScmError> {
        let (kind, factor, ec) = convert::replication_proto(replication);
        let request = AllocateScmBlockRequestProto {
            size: self.block_bytes,
            num_blocks: u32::try_from(count).unwrap_or(u32::MAX),
            r#type: kind.into(),
            factor,
            owner: self.owner.to_string(),
            exclude_list: Some(exclude.unwrap_or_default()),
            ec_replication_config: ec,
            client: None,
        };
        // Boxed: writes that find their block at hand do not pay for its size.
        let blocks = Box::pin(self.scm.allocate_sharing(request, Known::new)).await?.into_iter();
        Ok(blocks
            .map(|(container_block_id, pipeline)| Allocated { container_block_id, pipeline })
            .collect())
    }

    fn pool(&self, replication: ReplicationConfig) -> Arc<Pool> {
        self.pools.lock().entry(replication).or_default().clone()
    }

    fn location(&self, block: &Allocated) -> Option<KeyLocation> {
        Some(KeyLocation {
            block_id: BlockId {
                container_block_id: block.container_block_id?,
                block_commit_sequence_id: Some(0),
            },
            offset: 0,
            length: self.block_bytes,
            create_version: Some(0),
            token: None,
            pipeline: None,
            part_number: Some(0),
        })
    }
}

impl Pool {
    /// Up to `count` fresh blocks, and whether more should be fetched in the background. Fewer, although
    /// there are some, when all at hand are of late pipelines and SCM may have another.
    fn take(
        &self,
        count: usize,
        demand: Demand,
        writer: Writer,
        outstanding: &mut Outstanding,
        now: Instant,
    ) -> (Vec<Allocated>, bool) {
        outstanding.expire(now);
        let mut state = self.state.lock();
        state.drop_stale(now);
        state.open = outstanding.count();
        if demand == Demand::New {
            state.taken.push_back((now, count));
        }
        let may_have_other = state.may_have_other(now);
        let mut blocks = Vec::with_capacity(count);
        while blocks.len() < count {
            let burden = |pipeline: Option<PipelineId>| {
                (outstanding.is_late(pipeline, now), outstanding.load(pipeline))
            };
            let next = state.blocks.iter().filter_map(|(pipeline, queue)| {
                let order = queue.front()?.1.container_block_id.as_ref().map(|id| id.local_id);
                Some((burden(*pipeline), order, *pipeline))
            });
            let Some(((is_late, _), _, best)) = next.min() else { break };
            if is_late && may_have_other && demand != Demand::Whatever {
                break;
            }
            let by_bytes = match outstanding.class(writer.bytes) {
                SizeClass::Small => None,
                class => state.pop_by_bytes(class, outstanding, now),
            };
            let Some((_, block)) = by_bytes.or_else(|| state.pop(best, outstanding)) else { break };
            outstanding.handed_out(&block, writer, now);
            blocks.push(block);
        }
        drop(state);
        let ahead = self.ahead();
        let state = self.state.lock();
        let pipelines = state.blocks.len().max(1);
        let low = state.blocks.values().any(|queue| queue.len() < ahead / 2 / pipelines);
        (blocks, low || state.blocks.is_empty())
    }

    fn add(&self, blocks: Vec<Allocated>, now: Instant) {
        let mut state = self.state.lock();
        for block in blocks {
            let queue = state.blocks.entry(pipeline_of(&block)).or_default();
            if queue.len() < AHEAD_MAX {
                queue.push_back((now, block));
            }
        }
    }

    /// How many blocks to keep: as many as were taken lately, and enough for a choice of containers.
    fn ahead(&self) -> usize {
        let now = Instant::now();
        let mut state = self.state.lock();
        while state.taken.front().is_some_and(|(since, _)| now - *since > FRESH) {
            state.taken.pop_front();
        }
        if state.taken.len() >= AHEAD_MAX {
            return AHEAD_MAX;
        }
        let taken: usize = state.taken.iter().map(|(_, count)| count).sum();
        taken.max(2 * state.open).clamp(AHEAD_MIN, AHEAD_MAX)
    }

    fn suspect(&self, datanodes: &[String], now: Instant) {
        let suspects = &mut self.state.lock().suspects;
        let ids = datanodes.iter().filter(|id| id.parse::<DatanodeId>().is_ok());
        for id in ids.take(SUSPECTS_MAX) {
            suspects.retain(|(_, other)| other != id);
            suspects.push_back((now, id.clone()));
        }
        suspects.drain(..suspects.len().saturating_sub(SUSPECTS_MAX));
    }

    fn may_have_other(&self, now: Instant) -> bool {
        self.state.lock().may_have_other(now)
    }

    /// The datanodes that SCM should avoid, if any.
    fn suspects(&self, now: Instant) -> Option<ExcludeListProto> {
        let mut state = self.state.lock();
        state.suspects.retain(|(since, _)| now - *since < SUSPECT);
        let datanodes: Vec<_> = state.suspects.iter().map(|(_, id)| id.clone()).collect();
        (!datanodes.is_empty()).then(|| ExcludeListProto { datanodes, ..Default::default() })
    }

    fn drop_excluded(&self, exclude: &ExcludeListProto) {
        let mut state = self.state.lock();
        for queue in state.blocks.values_mut() {
            queue.retain(|(_, block)| !is_excluded(block, exclude));
        }
        state.blocks.retain(|_, queue| !queue.is_empty());
    }
}

impl PoolState {
    fn drop_stale(&mut self, now: Instant) {
        for queue in self.blocks.values_mut() {
            while queue.front().is_some_and(|(since, _)| now - *since > FRESH) {
                queue.pop_front();
            }
        }
        self.blocks.retain(|_, queue| !queue.is_empty());
    }

    fn pop(
        &mut self,
        pipeline: Option<PipelineId>,
        outstanding: &Outstanding,
    ) -> Option<(Instant, Allocated)> {
        let queue = self.blocks.get(&pipeline)?;
        let compared = 0..queue.len().min(COMPARED_MAX);
        let at = compared.min_by_key(|at| outstanding.container_load(&queue[*at].1))?;
        self.remove(pipeline, at)
    }

    /// A block of the pipeline and container with the fewest bytes; `None` if all pipelines are late.
    fn pop_by_bytes(
        &mut self,
        class: SizeClass,
        outstanding: &mut Outstanding,
        now: Instant,
    ) -> Option<(Instant, Allocated)> {
        let oldest = |(pipeline, queue): (&Option<PipelineId>, &VecDeque<(Instant, Allocated)>)| {
            Some((queue.front()?.1.container_block_id?.local_id, (*pipeline)?))
        };
        let mut dealt: Vec<_> = self.blocks.iter().filter_map(oldest).collect();
        dealt.retain(|(_, pipeline)| !outstanding.is_late(Some(*pipeline), now));
        dealt.sort_unstable();
        let pipelines: Vec<_> = dealt.into_iter().map(|(_, pipeline)| pipeline).collect();
        let pipeline = Some(outstanding.choose_pipeline(&pipelines, class, now)?);

        let queue = self.blocks.get(&pipeline)?;
        let container_of = |block: &Allocated| block.container_block_id.map(|id| id.container_id);
        let mut containers = Vec::new();
        for container in queue.iter().filter_map(|(_, block)| container_of(block)) {
            if !containers.contains(&container) {
                containers.push(container);
            }
        }
        let container = outstanding.choose_container(&containers, class, now);
        let at = queue.iter().position(|(_, block)| container_of(block) == container)?;
        self.remove(pipeline, at)
    }

    fn remove(&mut self, pipeline: Option<PipelineId>, at: usize) -> Option<(Instant, Allocated)> {
        let queue = self.blocks.get_mut(&pipeline)?;
        let block = queue.remove(at);
        if queue.is_empty() {
            self.blocks.remove(&pipeline);
        }
        block
    }

    fn may_have_other(&self, now: Instant) -> bool {
        self.no_other_since.is_none_or(|since| now - since > NO_OTHER)
    }
}

/// The pipeline of a block.
pub(crate) fn pipeline_of(block: &Allocated) -> Option<PipelineId> {
    convert::pipeline_id(&block.pipeline.as_ref()?.pipeline.id)
}

fn is_excluded(block: &Allocated, exclude: &ExcludeListProto) -> bool {
    let container = block.container_block_id.as_ref().map(|id| id.container_id);
    let pipeline = block.pipeline.as_ref().map(|known| &known.pipeline);
    let id = pipeline.and_then(|pipeline| convert::pipeline_id(&pipeline.id));
    let of_excluded_node = || {
        pipeline.is_some_and(|pipeline| {
            pipeline.members.iter().any(|node| {
                convert::datanode_id(node)
                    .is_some_and(|id| exclude.datanodes.contains(&id.to_string()))
            })
        })
    };
    container.is_some_and(|id| exclude.container_ids.contains(&id))
        || exclude.pipeline_ids.iter().any(|other| convert::pipeline_id(other) == id)
        || of_excluded_node()
}

fn is_empty(exclude: &ExcludeListProto) -> bool {
    exclude.datanodes.is_empty()
        && exclude.container_ids.is_empty()
        && exclude.pipeline_ids.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outstanding::LATE;

    fn block(container: i64) -> Allocated {
        Allocated {
            container_block_id: Some(ContainerBlockId { container_id: container, local_id: 1 }),
            pipeline: None,
        }
    }

    fn block_of(pipeline: PipelineId, local_id: i64) -> Allocated {
        let id = convert::pipeline_id_proto(pipeline);
        Allocated {
            container_block_id: Some(ContainerBlockId { container_id: 1, local_id }),
            pipeline: Some(
                Known::new(hdds_proto::hdds::Pipeline { id, ..Default::default() }).into(),
            ),
        }
    }

    fn take(pool: &Pool, count: usize) -> Vec<Allocated> {
        pool.take(count, Demand::New, Writer::small(1), &mut Outstanding::default(), Instant::now())
            .0
    }

    #[test]
    fn a_pipeline_that_stands_still_gets_its_share_and_no_more() {
        let (pool, mut outstanding) = (Pool::default(), Outstanding::default());
        let (stuck, sound) = (PipelineId::random(), PipelineId::random());
        let now = Instant::now();
        let blocks = |pipeline, from| (from..from + 100).map(move |id| block_of(pipeline, id));
        pool.add(blocks(stuck, 0).chain(blocks(sound, 100)).collect(), now);
        // Four writers; those with a block of the sound pipeline finish and come again.
        let mut stuck_writers = 0;
        for _ in 0..50 {
            let (blocks, _) =
                pool.take(4 - stuck_writers, Demand::New, Writer::small(1), &mut outstanding, now);
            for block in blocks {
                if pipeline_of(&block) == Some(stuck) {
                    stuck_writers += 1;
                } else {
                    outstanding.release(block.container_block_id.unwrap().local_id);
                }
            }
        }
        assert_eq!(stuck_writers, 2);
    }

    #[test]
    fn writers_are_spread_over_the_containers_of_a_pipeline() {
        let (pool, mut outstanding) = (Pool::default(), Outstanding::default());
        let (pipeline, now) = (PipelineId::random(), Instant::now());
        let block = |local_id| Allocated {
            container_block_id: Some(ContainerBlockId { container_id: local_id % 3, local_id }),
            ..block_of(pipeline, 0)
        };
        pool.add((0..12).map(block).collect(), now);
        assert_eq!(
            pool.take(3, Demand::New, Writer::small(1), &mut outstanding, now).0,
            [0, 1, 2].map(block)
        );
        outstanding.release(2);
        assert_eq!(
            pool.take(1, Demand::New, Writer::small(2), &mut outstanding, now).0,
            [block(5)]
        );
    }

    #[test]
    fn the_block_of_a_large_key_does_not_make_its_pipeline_late() {
        let (mut outstanding, then) = (Outstanding::default(), Instant::now());
        let pipeline = PipelineId::random();
        outstanding.handed_out(&block_of(pipeline, 1), Writer::small(7), then);
        outstanding.expect_slow(7);
        assert_eq!(outstanding.load(Some(pipeline)), 1);
        assert_eq!(outstanding.late(then + LATE), []);
        outstanding.handed_out(&block_of(pipeline, 2), Writer::small(8), then);
        assert_eq!(outstanding.late(then + LATE), [pipeline]);
    }

    #[test]
    fn a_large_key_stays_large_after_a_failure() {
        let (mut outstanding, now) = (Outstanding::default(), Instant::now());
        let pipeline = PipelineId::random();
        outstanding.handed_out(&block_of(pipeline, 1), Writer::small(7), now);
        outstanding.expect_slow(7);
        outstanding.handed_out(&block_of(pipeline, 2), Writer::small(8), now);
        assert!(outstanding.filled(7, true));
        assert!(!outstanding.filled(8, true));
        assert_eq!(outstanding.load(Some(pipeline)), 1, "the small block that failed stays open");
    }

    #[test]
    fn a_pipeline_is_not_late_where_all_blocks_take_as_long() {
        let (mut outstanding, mut now) = (Outstanding::default(), Instant::now());
        let pipeline = PipelineId::random();
        for id in 0..50 {
            outstanding.handed_out(&block_of(pipeline, id), Writer::small(1), now);
            now += 2 * LATE;
            outstanding.committed(id, 0, now);
        }
        outstanding.handed_out(&block_of(pipeline, 50), Writer::small(1), now);
        assert_eq!(outstanding.late(now + 4 * LATE), []);
        assert_eq!(outstanding.late(now + 8 * LATE), [pipeline]);
    }

    #[test]
    fn idle_pipelines_get_blocks_as_scm_has_dealt_them() {
        let pool = Pool::default();
        let pipelines = [(); 3].map(|()| PipelineId::random());
        let dealt: Vec<_> = (0..30).map(|id| block_of(pipelines[id % 3], id as i64)).collect();
        pool.add(dealt.clone(), Instant::now());
        assert_eq!((0..30).flat_map(|_| take(&pool, 1)).collect::<Vec<_>>(), dealt);
    }

    #[test]
    fn where_only_a_late_pipeline_is_at_hand_scm_is_asked_first() {
        let (pool, mut outstanding) = (Pool::default(), Outstanding::default());
        let (stuck, then) = (PipelineId::random(), Instant::now());
        pool.add((0..9).map(|id| block_of(stuck, id)).collect(), then);
        assert_eq!(pool.take(1, Demand::New, Writer::small(1), &mut outstanding, then).0.len(), 1);
        let later = then + LATE;
        assert_eq!(outstanding.late(later), [stuck]);
        assert!(pool.take(1, Demand::New, Writer::small(1), &mut outstanding, later).0.is_empty());
        pool.state.lock().no_other_since = Some(later);
        assert_eq!(
            pool.take(1, Demand::New, Writer::small(1), &mut outstanding, later).0.len(),
            1,
            "better than nothing"
        );
    }

    #[test]
    fn what_a_client_excludes_leaves_the_pool() {
        let pool = Pool::default();
        pool.add(vec![block(1), block(2), block(1)], Instant::now());
        pool.drop_excluded(&ExcludeListProto {
            container_ids: vec![1],
            ..ExcludeListProto::default()
        });
        assert_eq!(take(&pool, 5), [block(2)]);
    }

    #[test]
    fn a_datanode_that_a_writer_excluded_is_avoided_for_a_while() {
        let (pool, then) = (Pool::default(), Instant::now());
        let hung = DatanodeId::random().to_string();
        pool.suspect(&[hung.clone(), "no UUID".to_owned(), hung.clone()], then);
        assert_eq!(pool.suspects(then + SUSPECT / 2).unwrap().datanodes, [hung]);
        assert_eq!(pool.suspects(then + SUSPECT), None);
    }

    #[test]
    fn the_pool_keeps_as_many_blocks_as_were_taken_lately() {
        let pool = Pool::default();
        assert_eq!(pool.ahead(), AHEAD_MIN);
        for _ in 0..100 {
            take(&pool, 1);
        }
        assert_eq!(pool.ahead(), 100);
        take(&pool, 1_000);
        assert_eq!(pool.ahead(), AHEAD_MAX);
    }
}

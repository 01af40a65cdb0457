//! Preallocates blocks for new keys, so that a create does not wait for SCM.
//!
//! Each replication config has a pool, refilled with as many blocks as were taken in the last
//! [`FRESH`]. Older blocks are dropped, since their pipeline may be closed. A client that sends an
//! exclude list always gets new blocks from SCM.
//!
//! A small key gets the pipeline, and then the container, with the fewest uncommitted small blocks.
//! A pipeline that stalls on a dead or hung datanode therefore blocks only its share of the
//! clients, even before the failure is detected. If all pooled pipelines are late
//! ([`Outstanding::is_late`]), the pool asks SCM for others. Larger blocks go to the pipeline and
//! container with the fewest bytes ([`crate::balance`]). Ties follow SCM's allocation order.
//!
//! An EC block group needs all its datanodes, so a datanode that one writer has excluded is avoided
//! for other erasure-coded keys too ([`SUSPECT`]).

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
use ozone_daemon::tasks;
use parking_lot::Mutex;

use crate::balance::SizeClass;
use crate::locations::Known;
use crate::new_blocks::{Pipelines, add_pipelines};
use crate::outstanding::{Outstanding, Session, Writer};

#[cfg(test)]
mod model;

/// How long a pooled block may wait for a key.
const FRESH: Duration = Duration::from_secs(5);
/// The minimum number of blocks to request from SCM beyond the current need.
const AHEAD_MIN: usize = 4;
/// The maximum number of blocks to request beyond the current need, and to pool per pipeline.
const AHEAD_MAX: usize = 256;
/// How many pooled blocks of a pipeline are compared to find the least loaded container. SCM
/// allocates containers round-robin.
const COMPARED_MAX: usize = 16;
/// How long the pool stops asking for other pipelines after SCM had only late ones.
const NO_OTHER: Duration = Duration::from_secs(1);
/// How long block groups avoid a datanode that a writer has excluded, where SCM has others.
const SUSPECT: Duration = Duration::from_secs(60);
/// The maximum number of suspect datanodes to avoid. The most recently excluded are kept.
const SUSPECTS_MAX: usize = 32;

/// A block allocated by SCM. The pipeline, which is most of its size, is shared between blocks.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Allocated {
    pub container_block_id: Option<ContainerBlockId>,
    pub pipeline: Option<Arc<Known>>,
}

/// A cache of blocks preallocated from SCM, with one pool per replication config.
#[derive(Clone)]
pub struct BlockPool {
    scm: ScmBlockClient,
    owner: Arc<str>,
    block_bytes: u64,
    pools: Arc<Mutex<HashMap<ReplicationConfig, Arc<Pool>>>>,
    outstanding: Arc<Mutex<Outstanding>>,
    /// The datanodes that do not respond to this OM's probes.
    silent: Arc<Mutex<ExcludeListProto>>,
}

#[derive(Default)]
struct Pool {
    state: Mutex<PoolState>,
    /// Held while calling SCM, so that a burst of requests makes one call. Holds the last error and
    /// its time.
    asking: tokio::sync::Mutex<Option<(Instant, ScmError)>>,
    /// Whether a background refill is scheduled or running.
    is_refilled: AtomicBool,
}

#[derive(Default)]
struct PoolState {
    /// Pooled blocks by pipeline, oldest first. No queue is empty.
    blocks: BTreeMap<Option<PipelineId>, VecDeque<(Instant, Allocated)>>,
    taken: VecDeque<(Instant, usize)>,
    no_other_since: Option<Instant>,
    /// The number of uncommitted blocks when the pool was last used.
    open: usize,
    /// UUIDs of datanodes that EC writers have excluded, oldest first.
    suspects: VecDeque<(Instant, String)>,
}

/// Which attempt of a request is taking blocks from the pool.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Demand {
    /// The first attempt, which counts towards the measured demand.
    New,
    /// The second attempt, after another request may have refilled the pool.
    Again,
    /// The last attempt, after calling SCM. It accepts blocks of late pipelines too.
    Whatever,
}

impl BlockPool {
    /// A pool over SCM; `owner` (the OM's service id) owns the containers.
    pub fn new(scm: ScmBlockClient, owner: &str, block_bytes: u64) -> Self {
        let (pools, outstanding) =
            (Arc::default(), Arc::new(Mutex::new(Outstanding::new(block_bytes))));
        Self { scm, owner: owner.into(), block_bytes, pools, outstanding, silent: Arc::default() }
    }

    /// Takes blocks for a session, in the form that `om_core::command::provide` needs.
    ///
    /// # Errors
    /// SCM rejects the allocation or is unreachable.
    pub async fn take(
        &self,
        wanted: &BlocksWanted,
        session: Session,
    ) -> Result<Vec<KeyLocation>, ScmError> {
        let (mut blocks, pipelines) = self.take_for(wanted, Writer { session, bytes: 0 }).await?;
        add_pipelines(&mut blocks, &pipelines);
        Ok(blocks)
    }

    async fn take_for(
        &self,
        wanted: &BlocksWanted,
        writer: Writer,
    ) -> Result<(Vec<KeyLocation>, Pipelines), ScmError> {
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
        Ok(self.locations(blocks))
    }

    /// Takes blocks on datanodes that may be full; see [`hdds_client::reserve`].
    pub(crate) async fn take_from_reserve(
        &self,
        wanted: &BlocksWanted,
    ) -> Result<(Vec<KeyLocation>, Pipelines), ScmError> {
        let (sizeless, exclude) = (Self { block_bytes: 0, ..self.clone() }, wanted.exclude.clone());
        Ok(self.locations(sizeless.ask(wanted.replication, wanted.count, Some(exclude)).await?))
    }

    fn locations(&self, blocks: Vec<Allocated>) -> (Vec<KeyLocation>, Pipelines) {
        let locations = blocks.iter().filter_map(|block| self.location(block)).collect();
        let pipelines = blocks
            .into_iter()
            .filter_map(|block| Some((block.container_block_id?.container_id, block.pipeline?)));
        (locations, pipelines.collect())
    }

    /// Like [`Self::take`], for a client, and with the pipelines apart. A further request without a failure means that the client
    /// has filled its previous block.
    pub(crate) async fn take_next(
        &self,
        wanted: &BlocksWanted,
        session: Session,
        key_bytes: u64,
    ) -> Result<(Vec<KeyLocation>, Pipelines), ScmError> {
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

    /// Takes a block to reserve for a future key, and returns its location and pipeline separately.
    pub(crate) async fn take_ahead(
        &self,
        replication: ReplicationConfig,
    ) -> Option<(KeyLocation, Arc<Known>)> {
        let block =
            self.take_pooled(replication, 1, Writer { session: 0, bytes: 0 }).await.ok()?.pop()?;
        let location = self.location(&block)?;
        // The client may hold the block idle, so it must not count as load on its pipeline.
        self.release(std::slice::from_ref(&location));
        Some((location, block.pipeline?))
    }

    /// Records that a client has committed `blocks`, with their actual lengths.
    pub fn committed(&self, blocks: &[KeyLocation]) {
        let (mut outstanding, now) = (self.outstanding.lock(), Instant::now());
        for block in blocks {
            outstanding.committed(block.block_id.container_block_id.local_id, block.length, now);
        }
    }

    /// Avoids these datanodes where SCM has others. SCM needs most of a minute to notice them, and a Java client that writes to
    /// a silent leader waits for minutes.
    pub(crate) fn set_silent<'a>(&self, ids: impl Iterator<Item = &'a DatanodeId>) {
        let datanodes = ids.take(SUSPECTS_MAX).map(ToString::to_string).collect();
        let silent = ExcludeListProto { datanodes, ..Default::default() };
        if std::mem::replace(&mut *self.silent.lock(), silent.clone()) != silent {
            self.pools.lock().values().for_each(|pool| pool.drop_excluded(&silent));
        }
    }

    /// Whether any block was requested since the start.
    pub(crate) fn was_used(&self) -> bool {
        !self.pools.lock().is_empty()
    }

    /// Stops counting `blocks` as load on their pipelines.
    pub(crate) fn release(&self, blocks: &[KeyLocation]) {
        let mut outstanding = self.outstanding.lock();
        let ids = blocks.iter().map(|block| block.block_id.container_block_id.local_id);
        ids.for_each(|id| outstanding.release(id));
    }

    /// Releases the blocks of a session whose key was committed or could not be opened.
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

    /// Refills the pool in the background, unless a refill is already running.
    fn refill(&self, replication: ReplicationConfig, pool: Arc<Pool>) {
        if pool.is_refilled.swap(true, Ordering::AcqRel) {
            return;
        }
        let this = self.clone();
        tasks::spawn(async move {
            // A failure is only logged: the next create calls SCM itself and reports the error.
            if let Ok(_asking) = pool.asking.try_lock()
                && let Err(error) = this.fetch(replication, pool.ahead(), &pool).await
            {
                tracing::debug!(%error, %replication, "failed to preallocate blocks");
            }
            pool.is_refilled.store(false, Ordering::Release);
        });
    }

    /// Adds blocks from SCM to the pool, avoiding late pipelines and suspect datanodes if possible.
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
        // Java's SCM treats exclusions as a preference only for replicated blocks.
        let is_replicated = !matches!(replication, ReplicationConfig::Ec(_));
        let silent = is_replicated.then(|| self.silent.lock().clone());
        let blocks = self.ask(replication, count, silent).await?;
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
        // Boxed, to keep the future small for writes that find a pooled block.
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
            part_iv: None,
        })
    }
}

impl Pool {
    /// Returns up to `count` fresh blocks, and whether the pool needs a refill. Blocks of late
    /// pipelines are withheld while SCM may have another pipeline.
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

    /// Returns the target pool size: the recent demand, and enough for a choice of containers.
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

//! Holds reads back while acknowledged blocks may be only in a Raft log.
//!
//! A follower applies an entry after the writer has its reply. After a power cut, all members apply the end of their logs again,
//! once the pipeline has a leader or is drained. Until then a replica would deny a block, return other bytes for it, or report an
//! hsynced one as shorter than it is, and a majority of replicas could agree on that.

use std::sync::OnceLock;
use std::time::Duration;

use container_store::{Code, ReplicaState, StoreError, planted};
use hdds_proto::datanode::{ContainerCommandRequestProto as Request, DatanodeBlockId, Type};
use hdds_types::ContainerId;
use multiraft::{GroupId, LogProgress};
use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};
use tokio::time::{Instant, sleep};

use super::scans::checksum_error;
use super::{Dispatcher, container_id};

const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The longest time that one read waits for the backlog.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Failed reads wait for a replay only during this period after the start. If the replay takes longer, the pipeline probably lacks a majority.
const REPLAY_PERIOD: Duration = Duration::from_mins(1);

/// Returns the progress of a pipeline's log, or `None` if its Raft group does not run.
type ProgressOf = dyn Fn(GroupId) -> Option<LogProgress> + Send + Sync;

/// Tracks the entries that the Raft logs have and the replicas lack.
#[derive(Default)]
pub(crate) struct Backlog {
    /// The source of the logs' progress, and the end of [`REPLAY_PERIOD`].
    progress: OnceLock<(Box<ProgressOf>, Instant)>,
    /// The containers to which a log entry failed to apply, each with the entry's pipeline.
    failed: Mutex<FxHashMap<ContainerId, GroupId>>,
    /// Pipelines whose Raft group has failed here, while their other members can answer.
    stopped: Mutex<FxHashSet<GroupId>>,
}

impl Backlog {
    /// Records that an entry failed to apply. A full disk on a sole member is ignored, except in a replay: such a member acknowledges an
    /// entry only after applying it, so its replica lacks no acknowledged data.
    pub(crate) fn add_failure(&self, pipeline: GroupId, container: ContainerId, code: Code) {
        let progress = self.progress.get().and_then(|(progress, _)| progress(pipeline));
        let is_unacknowledged = progress.is_some_and(|it| it.is_alone && it.is_replayed);
        if code != Code::DiskOutOfSpace || !is_unacknowledged {
            self.failed.lock().insert(container, pipeline);
        }
    }

    /// Records that a pipeline's Raft group has failed here, so that reads stop waiting for it. If the group has no other member, they keep
    /// waiting: SCM removes such a pipeline at once, and no other replica has the data.
    pub(crate) fn add_stopped_group(&self, pipeline: GroupId) {
        let progress = self.progress.get().and_then(|(progress, _)| progress(pipeline));
        if progress.is_some_and(|it| !it.is_alone) {
            self.stopped.lock().insert(pipeline);
        }
    }

    pub(crate) fn remove_pipeline(&self, pipeline: GroupId) {
        self.stopped.lock().remove(&pipeline);
        self.failed.lock().retain(|_, it| *it != pipeline);
    }
}

impl Dispatcher {
    /// Holds reads back from now on. `progress` returns `None` for a pipeline whose Raft group does not run.
    pub fn follow_logs(
        &self,
        progress: impl Fn(GroupId) -> Option<LogProgress> + Send + Sync + 'static,
    ) {
        self.backlog.progress.get_or_init(|| (Box::new(progress), Instant::now() + REPLAY_PERIOD));
    }

    /// Whether a replica may lack acknowledged data that a log has. `is_applied` returns whether the log of a pipeline is applied far enough.
    pub fn has_backlog(
        &self,
        id: ContainerId,
        mut is_applied: impl FnMut(GroupId) -> bool,
    ) -> bool {
        use ReplicaState::{Closing, Open, Unhealthy};
        let mut lags = |pipeline: &str| {
            pipeline.parse().is_ok_and(|group| !is_applied(group) && self.store.has_log(pipeline))
        };
        let lags = match self.store.get(id) {
            // The entry that creates the container may be in any of the logs.
            None => self.store.logs().iter().any(|pipeline| lags(pipeline)),
            Some(replica) if matches!(replica.state(), Open | Closing | Unhealthy) => {
                lags(replica.origin_pipeline())
            }
            Some(_) => return false,
        };
        (lags || self.backlog.failed.lock().contains_key(&id)) && !planted!(BacklogIsIgnored)
    }

    /// Runs a command. A query for a length first waits for the backlog. Any other read that fails during a replay is repeated after the replay.
    pub(super) async fn run_past_backlog<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        request: &Request,
        run: impl Fn() -> F,
    ) -> Result<T, StoreError> {
        let (Some((progress, replay_end)), Some(id)) =
            (self.backlog.progress.get(), container_of_block_read(request))
        else {
            return run().await;
        };
        let is_replayed = |group| progress(group).is_some_and(|it| it.is_replayed);
        let now = Instant::now();
        if asks_for_length(request) {
            // Wait only for the entries that were acknowledged when the query came. Entries that a new leader truncates never were.
            let mut ends = FxHashMap::default();
            let is_applied = |group| {
                progress(group).is_some_and(|log| {
                    let end = *ends.entry(group).or_insert(log.acknowledged);
                    log.has_applied(end.min(log.acknowledged))
                })
            };
            if !Box::pin(self.await_backlog(id, now + WAIT_MAX, is_applied)).await {
                let message = "the length is unknown until this datanode has applied its Raft log";
                return Err(StoreError::new(Code::UnknownBcsid, message));
            }
        } else if self.has_backlog(id, is_replayed) {
            if !Box::pin(self.awaits_its_data(id, request)).await
                && let Ok(done) = run().await
            {
                return Ok(done);
            }
            let deadline = (now + WAIT_MAX).min(*replay_end);
            if !Box::pin(self.await_backlog(id, deadline, is_replayed)).await
                && Box::pin(self.awaits_its_data(id, request)).await
            {
                let message =
                    "the block is incomplete until this datanode has applied its Raft log";
                return Err(StoreError::new(Code::UnknownBcsid, message));
            }
        }
        run().await
    }

    /// Whether the block of a read has a row, but data that fail its checksums. A power cut can leave that state, since a small block is
    /// synced only in the Raft log.
    async fn awaits_its_data(&self, id: ContainerId, request: &Request) -> bool {
        let (Some(container), Some(block)) = (self.store.get(id), block_of_read(request)) else {
            return false;
        };
        let (store, found) = (self.store.clone(), container.clone());
        let verify = move || checksum_error(&store, &found, &block, 0).map_or(Ok(()), Err);
        let verified = container.volume().threads.read(verify).wait().await;
        verified.is_err_and(|error| error.code == Code::ChecksumMismatch)
    }

    /// Returns whether the backlog has ended in time.
    async fn await_backlog(
        &self,
        id: ContainerId,
        deadline: Instant,
        mut is_applied: impl FnMut(GroupId) -> bool,
    ) -> bool {
        while self.has_backlog(id, &mut is_applied) {
            // Only the removal of the pipeline retries a failed entry, or applies the log of a failed group.
            let may_end =
                |group| !self.backlog.stopped.lock().contains(&group) || is_applied(group);
            if Instant::now() >= deadline || self.has_backlog(id, may_end) {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }
}

fn container_of_block_read(request: &Request) -> Option<ContainerId> {
    use Type::{GetBlock, GetCommittedBlockLength, GetSmallFile, ReadBlock, ReadChunk};
    let kind = request.cmd_type();
    matches!(kind, GetBlock | GetCommittedBlockLength | GetSmallFile | ReadBlock | ReadChunk)
        .then(|| container_id(request).ok())?
}

fn block_of_read(request: &Request) -> Option<DatanodeBlockId> {
    let chunk = request.read_chunk.as_ref().map(|it| it.block_id);
    let small = request.get_small_file.as_ref().map(|it| it.block.block_id);
    let whole = request.get_block.as_ref().map(|it| it.block_id);
    whole.or(chunk).or(small).or(request.read_block.as_ref().map(|it| it.block_id))
}

/// Whether a request asks for the length of a block. A GetBlock without a BCSID does, since the replica then returns whatever it has.
/// Erasure-coded blocks are exempt: they have neither a BCSID nor a Raft log.
fn asks_for_length(request: &Request) -> bool {
    let block = request.get_block.as_ref().map(|it| &it.block_id);
    request.cmd_type() == Type::GetCommittedBlockLength
        || block.is_some_and(|it| it.block_commit_sequence_id() == 0 && it.replica_index() == 0)
}

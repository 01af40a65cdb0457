//! Replaces runs of a file's blocks: merges those of appends, trims or splits the one that a truncate cuts, and converts the files of a concat.
//!
//! Only a request starts a task, so a new leader has none until the next append.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Shared, try_join_all};
use om_core::conversion::{Run, Task};
use om_core::{Failure, OmError};
use om_proto::Status;
use om_proto::inode::Change;
use ozone_daemon::tasks;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tokio_util::sync::CancellationToken;

use super::RETRY_PAUSE;
use super::converter::{Conversion, Converter, Failed, KEYS_MAX};
use super::turn::{JobPace, Turn};
use crate::service::Stopped;

/// With this many tasks running, no merge is started; a later commit offers it again.
const TASKS_MAX: usize = 10_000;
/// How long one attempt of a request waits for its tasks. The tasks keep running after that.
const ATTEMPT_TIME: Duration = Duration::from_secs(10);

/// Resolves to the error of a task, if it has one.
type Outcome = Shared<oneshot::Receiver<Option<OmError>>>;

pub(crate) struct Replacer {
    converter: Arc<Converter>,
    /// The permits of these tasks. They are separate from those of the conversions, which may take hours for one key.
    permits: Semaphore,
    running: Mutex<HashMap<Task, Outcome>>,
    stop: CancellationToken,
}

impl Replacer {
    pub fn new(converter: Arc<Converter>, stop: CancellationToken) -> Self {
        Self { converter, permits: Semaphore::new(KEYS_MAX), running: Mutex::default(), stop }
    }

    /// Starts a merge if the file needs one.
    pub fn offer(self: &Arc<Self>, merge: Task) {
        let has_room = {
            let running = self.running.lock();
            running.len() < TASKS_MAX && !running.contains_key(&merge)
        };
        let is_due = || self.next_run(&merge).is_ok_and(|it| it.is_some());
        if has_room && self.converter.context.may_work() && is_due() {
            drop(self.start(merge));
        }
    }

    /// Replaces the blocks that are in the way of a prepared change. If there are none, the change can be logged, and this returns the task
    /// for [`Self::trim`], if any.
    ///
    /// # Errors
    /// ATOMIC_WRITE_CONFLICT: blocks were or still are being replaced, and the client must send the change
    /// again. Any other status: the replacement has failed.
    pub async fn make_way(self: &Arc<Self>, change: &Change) -> Result<Option<Task>, OmError> {
        let tables = &self.converter.context.tables;
        let due = tables.look(|ns| Task::before(change, ns)).map_err(Failure::into_error)?;
        if due.is_empty() {
            return tables.look(|ns| Task::behind(change, ns)).map_err(Failure::into_error);
        }
        let outcomes = due
            .into_iter()
            .map(|task| self.start(task).map(|outcome| outcome.ok().flatten().map_or(Ok(()), Err)));
        if let Ok(Err(error)) = tokio::time::timeout(ATTEMPT_TIME, try_join_all(outcomes)).await {
            return Err(error);
        }
        let message = format!("Blocks of {} are being rewritten; retry", change.path);
        Err(OmError::new(Status::AtomicWriteConflict, message))
    }

    /// Frees what an applied truncate has cut from a block. The truncate's client waits for that, because an append would get in the way.
    /// The truncate succeeds even if the trim fails, as it must in a full cluster.
    pub async fn trim(self: &Arc<Self>, task: Task) {
        if self.converter.context.may_work() {
            drop(tokio::time::timeout(ATTEMPT_TIME, self.start(task)).await);
        }
    }

    fn start(self: &Arc<Self>, task: Task) -> Outcome {
        let mut running = self.running.lock();
        let started = running.entry(task).or_insert_with_key(|task| {
            let (sender, receiver) = oneshot::channel();
            let performed = self.clone().perform(task.clone(), sender);
            tasks::spawn(self.stop.clone().run_until_cancelled_owned(performed));
            receiver.shared()
        });
        started.clone()
    }

    async fn perform(self: Arc<Self>, task: Task, outcome: oneshot::Sender<Option<OmError>>) {
        let Err(error) = self.reach_goal(&task).await else {
            self.running.lock().remove(&task);
            return drop(outcome.send(None));
        };
        let Task { volume, bucket, name: key, goal, .. } = &task;
        tracing::warn!(volume, bucket, key, ?goal, %error, "failed to rewrite blocks of a file");
        self.converter.context.metrics.conversions.run_failures.inc();
        drop(outcome.send(Some(match error {
            // Gateways tell the kind of quota from the message.
            Failed::Quota(message) => OmError::new(Status::QuotaExceeded, message),
            _ => OmError::new(Status::InternalError, format!("Failed to rewrite {key}: {error}")),
        })));
        tokio::time::sleep(RETRY_PAUSE).await;
        self.running.lock().remove(&task);
    }

    async fn reach_goal(&self, task: &Task) -> Result<(), Failed> {
        let context = &self.converter.context;
        loop {
            let Some(Run { target, .. }) = self.next_run(task)? else { return Ok(()) };
            let (bucket, pace) = ((&*task.volume, &*task.bucket), JobPace::new(0, target));
            let conversion = Conversion { bucket, target, job: 0, pace };
            let mut turn = Turn::new(&self.permits, &conversion.pace);
            turn.wait(u64::MAX).await;
            // Plan the run again, since the file may have grown while the task waited for its turn.
            let run = self.next_run(task)?.filter(|it| it.target == target);
            let Some(run) = run.filter(|_| context.raft.accepts_writes()) else { return Ok(()) };
            let step = |slot, blocks| run.step(slot, blocks);
            if !self.converter.rewrite(&conversion, &run.key, run.boundary, turn, step).await? {
                return Ok(());
            }
            context.metrics.conversions.runs.inc();
            context.metrics.conversions.run_bytes.add(run.key.data_size);
        }
    }

    fn next_run(&self, task: &Task) -> Result<Option<Run>, Stopped> {
        match self.converter.context.tables.look(|ns| task.next_run(ns)) {
            Err(Failure::Rejected(_)) => Ok(None),
            run => Ok(run?),
        }
    }
}

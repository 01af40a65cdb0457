//! The core behind one lock, and the driver that replicates the calls that the core proposes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use cluster_clock::ClusterClock;
use ozone_daemon::tasks;
use parking_lot::Mutex;
use scm_core::log::Answer;
use scm_core::{Core, Millis, ReplicatedCall};
use tokio::sync::{Notify, Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::availability::Availability;
use crate::clock::Clock;
use crate::replicate::{Replicator, SubmitError};

/// The maximum number of replicated calls in flight. Further calls wait in the queue, which holds
/// each proposal once.
const CALLS_UNDER_WAY_MAX: usize = 1_024;

/// SCM's in-memory state behind one lock, shared by RPC handlers, services and the state machine.
pub struct Shared {
    core: Mutex<Core>,
    is_in_safe_mode: AtomicBool,
    clock: Clock,
    /// What the probes of the datanodes have found.
    pub availability: Mutex<Arc<Availability>>,
    /// Notified when the core has datanodes to prompt.
    pub prompts: Notify,
    changed: watch::Sender<u64>,
    calls: mpsc::UnboundedSender<ReplicatedCall>,
}

impl Shared {
    /// Wraps `core`, and also returns the queue of its proposed calls, for [`drive`].
    pub fn new(core: Core, clock: Clock) -> (Arc<Self>, mpsc::UnboundedReceiver<ReplicatedCall>) {
        // The channel is bounded in practice: the core does not repeat a proposal until it is
        // settled.
        let (calls, queue) = mpsc::unbounded_channel();
        let shared = Self {
            is_in_safe_mode: core.safe_mode.is_active().into(),
            core: Mutex::new(core),
            clock,
            availability: Mutex::default(),
            prompts: Notify::new(),
            changed: watch::Sender::new(0),
            calls,
        };
        (Arc::new(shared), queue)
    }

    /// Runs `act` under the core lock, so `act` must not block. Then queues the proposed calls for
    /// the driver, and wakes waiters if the state changed.
    pub fn with<R>(&self, act: impl FnOnce(&mut Core, Millis) -> R) -> R {
        let now = self.clock.now();
        let mut core = self.core.lock();
        self.clock.set_wall(&mut core.ledger);
        let result = act(&mut core, now);
        self.publish(core, now);
        result
    }

    /// Passes on what a step of the core has produced, and releases the lock.
    fn publish(&self, mut core: parking_lot::MutexGuard<'_, Core>, now: Millis) {
        let is_in_safe_mode = core.safe_mode.is_active();
        let left_safe_mode =
            self.is_in_safe_mode.swap(is_in_safe_mode, Relaxed) && !is_in_safe_mode;
        let calls = core.take_calls(now);
        let (notes, errors) = (core.take_notes(), core.take_errors());
        let mark = core.activity.wrapping_add(core.ledger.version);
        for call in calls {
            // Sending fails only during shutdown.
            let _ = self.calls.send(call);
        }
        if core.has_datanodes_to_prompt() {
            self.prompts.notify_one();
        }
        drop(core);
        for note in notes {
            tracing::warn!("{note}");
        }
        for error in errors {
            tracing::error!("{error}");
        }
        if left_safe_mode {
            tracing::info!("left safe mode");
        }
        self.changed.send_if_modified(|seen| std::mem::replace(seen, mark) != mark);
    }

    /// Whether SCM is in safe mode, for callers that must not wait for the core lock.
    pub fn is_in_safe_mode(&self) -> bool {
        self.is_in_safe_mode.load(Relaxed)
    }

    /// The source of the time of day.
    pub fn clock(&self) -> &ClusterClock {
        &self.clock.cluster
    }

    /// Applies a committed call. Only the state machine does this.
    pub fn apply<R>(&self, act: impl FnOnce(&mut Core, Millis) -> R) -> R {
        self.with(act)
    }

    /// Runs `look` with read-only access under the core lock.
    pub fn read<R>(&self, look: impl FnOnce(&Core) -> R) -> R {
        look(&self.core.lock())
    }

    /// Subscribes to state changes. Subscribe before reading the state, so that no change is
    /// missed.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Replicates one call, waits for its result, and reports the outcome to the core.
    ///
    /// # Errors
    /// See [`SubmitError`].
    pub async fn submit(
        &self,
        replicator: &dyn Replicator,
        call: ReplicatedCall,
    ) -> Result<Answer, SubmitError> {
        let answer = replicator.submit(&call).await;
        let applied = !matches!(answer, Err(_) | Ok(Answer::Boolean(false)));
        match &answer {
            Err(error) => tracing::warn!(%call, %error, "failed to apply a replicated request"),
            Ok(_) if call.is_notable() => tracing::info!(%call, "committed"),
            Ok(_) => tracing::debug!(%call, "committed"),
        }
        self.with(|core, now| core.settled(&call, applied, now));
        answer
    }
}

/// Replicates the calls that the core proposes until `stop`, and then waits for those in flight.
pub async fn drive(
    shared: Arc<Shared>,
    replicator: Arc<dyn Replicator>,
    mut calls: mpsc::UnboundedReceiver<ReplicatedCall>,
    stop: CancellationToken,
) {
    let slots = Arc::new(Semaphore::new(CALLS_UNDER_WAY_MAX));
    let tasks = TaskTracker::new();
    loop {
        let call = tokio::select! {
            () = stop.cancelled() => break,
            call = calls.recv() => call,
        };
        let Some(call) = call else { break };
        let Ok(slot) = Arc::clone(&slots).acquire_owned().await else { break };
        let (shared, replicator) = (Arc::clone(&shared), Arc::clone(&replicator));
        tasks::spawn_tracked(&tasks, async move {
            // `submit` logs errors and reports the outcome to the core.
            let _ = shared.submit(&*replicator, call).await;
            drop(slot);
        });
    }
    tasks.close();
    tasks.wait().await;
}

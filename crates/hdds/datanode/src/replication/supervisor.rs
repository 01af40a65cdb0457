//! The queue of replications and reconstructions (`ReplicationSupervisor`): the urgent ones first, a few at a time.

mod workers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use hdds_proto::hdds::{
    CommandStatus, ReconstructEcContainersCommandProto, ReplicateContainerCommandProto,
    ReplicationCommandPriority, command_status, scm_command_proto,
};
use hdds_types::ContainerId;
use invariant::invariant;
use ozone_daemon::pace::Pace;
use ozone_metrics::{Counter, Records, Timer};
use parking_lot::Mutex;
use rustc_hash::FxHashSet;

use super::ReplicationSettings;

/// The way in which a command creates new replicas.
#[derive(Clone, Debug)]
pub enum Task {
    /// Copies an existing replica to or from another datanode.
    Replicate(Box<ReplicateContainerCommandProto>),
    /// Decodes lost replicas from the other replicas of an erasure-coded container.
    Reconstruct(Box<ReconstructEcContainersCommandProto>),
}

/// A replication or reconstruction command from SCM, with its deadline and term.
#[derive(Clone, Debug)]
pub struct ReplicationCommand {
    /// The replication or reconstruction that SCM requested.
    pub command: Task,
    /// When the command expires, in milliseconds since 1970.
    pub deadline: Option<i64>,
    /// The Raft term of the SCM leader that sent the command.
    pub term: Option<i64>,
}

/// The container and target datanodes of a command, by which duplicates are detected.
type Aim = (ContainerId, Vec<Option<String>>);

impl ReplicationCommand {
    fn container(&self) -> ContainerId {
        ContainerId(match &self.command {
            Task::Replicate(command) => command.container_id.cast_unsigned(),
            Task::Reconstruct(command) => command.container_id.cast_unsigned(),
        })
    }

    fn aim(&self) -> Aim {
        let targets = match &self.command {
            Task::Replicate(command) => command.target.as_slice(),
            Task::Reconstruct(command) => &command.targets,
        };
        (self.container(), targets.iter().map(|target| target.uuid.clone()).collect())
    }

    /// Whether the command has normal priority. Low-priority balancing waits for commands that
    /// replace lost replicas.
    fn is_urgent(&self) -> bool {
        !matches!(&self.command, Task::Replicate(it) if it.priority() == ReplicationCommandPriority::Low)
    }
}

impl Task {
    /// Returns the status to report when the command ends. A new replica needs none, since it
    /// appears in a container report. Without one, SCM would wait for a failure or an in-place
    /// repair to time out.
    pub fn status(&self, has_succeeded: bool) -> Option<CommandStatus> {
        let (cmd_id, kind, is_in_place) = match self {
            Self::Replicate(it) => {
                (it.cmd_id, scm_command_proto::Type::ReplicateContainerCommand, false)
            }
            Self::Reconstruct(it) => {
                (it.cmd_id, scm_command_proto::Type::ReconstructEcContainersCommand, it.in_place())
            }
        };
        let status = match has_succeeded {
            true => is_in_place.then_some(command_status::Status::Executed)?,
            false => command_status::Status::Failed,
        };
        let (status, r#type) = (status.into(), kind.into());
        Some(CommandStatus { cmd_id, status, r#type, ..CommandStatus::default() })
    }
}

/// Counters and timers of replication and reconstruction commands.
#[derive(Default)]
pub struct ReplicationMetrics {
    requested: Counter,
    skipped: Counter,
    late: Counter,
    failed: Counter,
    /// The duration of successful commands.
    done: Timer,
    bytes: Counter,
    failed_bytes: Counter,
    failed_ms: Counter,
    queued_ms: Counter,
}

/// Queues replication and reconstruction commands, and runs them on a limited number of workers.
pub struct ReplicationSupervisor {
    settings: ReplicationSettings,
    state: Mutex<State>,
    running: AtomicUsize,
    /// `hdds.datanode.replication.streams.limit`, which is reconfigurable.
    streams_max: AtomicUsize,
    pace: Arc<Pace>,
    /// The outcomes and durations of the commands.
    pub metrics: ReplicationMetrics,
}

#[derive(Default)]
struct State {
    /// Queued commands, ordered by priority and then by arrival.
    waiting: BTreeMap<(bool, u64), (ReplicationCommand, Instant)>,
    /// All queued and running commands, to detect duplicates.
    known: FxHashSet<Aim>,
    /// The number of queued and running commands of normal priority, which is reported to SCM.
    urgent: u32,
    next: u64,
}

impl State {
    fn finish(&mut self, job: &ReplicationCommand) {
        let was_known = self.known.remove(&job.aim());
        invariant!(was_known, "a command is known until it ends");
        self.urgent -= u32::from(job.is_urgent());
        self.check();
    }

    fn check(&self) {
        invariant!(
            self.waiting.values().all(|(job, _)| self.known.contains(&job.aim())),
            "every waiting command is known"
        );
        invariant!(self.urgent as usize <= self.known.len(), "every urgent command is known");
    }
}

impl ReplicationSupervisor {
    /// Creates a supervisor with an empty queue and no workers.
    pub fn new(settings: ReplicationSettings) -> Self {
        let pace = Arc::new(Pace::new(settings.bytes_per_second));
        let (state, running) = (Mutex::default(), AtomicUsize::new(0));
        let streams_max = AtomicUsize::new(settings.streams_max);
        Self { settings, state, running, streams_max, pace, metrics: ReplicationMetrics::default() }
    }

    /// Returns the bytes sent since startup, including downloads by other datanodes.
    pub fn sent(&self) -> u64 {
        self.pace.sent()
    }

    /// Returns the rate limiter that all outgoing replication traffic shares.
    pub(super) fn pace(&self) -> Arc<Pace> {
        self.pace.clone()
    }

    /// Returns the number of queued and running commands of normal priority, for the heartbeat.
    pub fn count(&self) -> u32 {
        self.state.lock().urgent
    }

    /// Replications that have not begun.
    pub fn queued(&self) -> usize {
        self.state.lock().waiting.len()
    }

    /// `ReplicationSupervisorMetrics` and `MeasuredReplicator`, whose times are totals in milliseconds.
    pub fn collect(&self, records: &mut Records) {
        let waiting = self.queued();
        let metrics = &self.metrics;
        let mut record = records.record("ReplicationSupervisorMetrics");
        record.gauge("NumInFlightReplications", self.running.load(Ordering::Relaxed) + waiting);
        record.gauge("NumQueuedReplications", waiting);
        record.gauge("MaxReplicationStreams", self.streams_max.load(Ordering::Relaxed));
        record.counter("NumRequestedReplications", metrics.requested.get());
        record.counter("NumSuccessReplications", metrics.done.summary().count);
        record.counter("NumFailureReplications", metrics.failed.get());
        record.counter("NumTimeoutReplications", metrics.late.get());
        record.counter("NumSkippedReplications", metrics.skipped.get());
        record.counter("TransferredBytes", metrics.bytes.get());
        record.timer_ms("SuccessTime", &metrics.done);
        let done = metrics.done.summary();
        let mut replicator = records.record("MeasuredReplicator");
        replicator.counter("Success", done.count);
        replicator.counter("SuccessTime", done.sum.as_millis() as u64);
        replicator.counter("TransferredBytes", metrics.bytes.get());
        replicator.counter("Failure", metrics.failed.get());
        replicator.counter("FailureTime", metrics.failed_ms.get());
        replicator.counter("FailureBytes", metrics.failed_bytes.get());
        replicator.counter("QueueTime", metrics.queued_ms.get());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(container_id: i64) -> ReplicationCommand {
        let command = ReplicateContainerCommandProto { container_id, ..Default::default() };
        ReplicationCommand { command: Task::Replicate(command.into()), deadline: None, term: None }
    }

    fn two_known(urgent: u32) -> State {
        State {
            known: [job(1).aim(), job(2).aim()].into_iter().collect(),
            urgent,
            ..State::default()
        }
    }

    #[test]
    #[should_panic(expected = "known until it ends")]
    fn finishing_an_unknown_command_breaks_an_invariant() {
        two_known(2).finish(&job(3));
    }

    #[test]
    #[should_panic(expected = "every waiting command")]
    fn finishing_a_waiting_command_breaks_an_invariant() {
        let mut state = two_known(2);
        state.waiting.insert((false, 0), (job(1), Instant::now()));
        state.finish(&job(1));
    }

    #[test]
    #[should_panic(expected = "every urgent command")]
    fn counting_an_urgent_command_twice_breaks_an_invariant() {
        two_known(3).finish(&job(1));
    }
}

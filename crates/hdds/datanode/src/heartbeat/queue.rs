//! The queue of SCM's commands between the endpoints and the executor, and its counts for the heartbeat.

use std::collections::BTreeMap;
use std::sync::Arc;

use hdds_proto::hdds::{CommandQueueReportProto, ScmCommandProto, scm_command_proto::Type};
use invariant::invariant;
use ozone_metrics::Counter;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::services::Services;

/// The command types that SCM throttles per datanode. A Java SCM logs a warning whenever a
/// heartbeat omits their counts.
const THROTTLED: [Type; 4] = [
    Type::DeleteBlocksCommand,
    Type::DeleteContainerCommand,
    Type::ReplicateContainerCommand,
    Type::ReconstructEcContainersCommand,
];

/// A command from SCM, with the services that execute it.
pub struct QueuedCommand {
    /// The command as SCM sent it.
    pub command: ScmCommandProto,
    /// The store, dispatcher and Raft groups on which the command acts.
    pub services: Arc<Services>,
}

/// The queue of SCM commands, bounded by `hdds.datanode.command.queue.limit`.
pub struct Commands {
    /// Counts the commands that were dropped because their deadline had passed.
    pub late: Counter,
    sender: mpsc::Sender<QueuedCommand>,
    waiting: Arc<Mutex<BTreeMap<i32, u32>>>,
}

/// The consumer of the SCM command queue, which executes the commands in order.
pub struct Executor {
    pub(super) receiver: mpsc::Receiver<QueuedCommand>,
    pub(super) waiting: Arc<Mutex<BTreeMap<i32, u32>>>,
}

impl Commands {
    /// Creates a queue of at most `queue_limit` commands, and its executor.
    pub fn new(queue_limit: usize) -> (Self, Executor) {
        let (sender, receiver) = mpsc::channel(queue_limit.max(1));
        let waiting = Arc::<Mutex<BTreeMap<i32, u32>>>::default();
        (
            Self { late: Counter::default(), sender, waiting: waiting.clone() },
            Executor { receiver, waiting },
        )
    }

    /// Queues a command, or drops it if the queue is full; SCM resends the commands that it still
    /// needs.
    pub fn add(&self, queued: QueuedCommand) {
        let kind = queued.command.command_type;
        *self.waiting.lock().entry(kind).or_default() += 1;
        if self.sender.try_send(queued).is_err() {
            done(&self.waiting, kind);
            tracing::warn!(kind, "the SCM command queue is full; dropped a command");
        }
    }

    /// Returns the number of queued commands by type. `replication` counts those that have moved to
    /// the replication supervisor's queue.
    pub fn queue_report(&self, replication: u32) -> CommandQueueReportProto {
        let mut counts = self.waiting.lock().clone();
        for kind in THROTTLED {
            counts.entry(kind.into()).or_default();
        }
        *counts.entry(Type::ReplicateContainerCommand.into()).or_default() += replication;
        let (command, count) = counts.into_iter().unzip();
        CommandQueueReportProto { command, count }
    }
}

pub(super) fn done(waiting: &Mutex<BTreeMap<i32, u32>>, kind: i32) {
    let mut waiting = waiting.lock();
    invariant!(waiting.contains_key(&kind), "a command is counted before it is done");
    if let Some(count) = waiting.get_mut(&kind) {
        *count -= 1;
        if *count == 0 {
            waiting.remove(&kind);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queued_commands_are_reported_once_for_each_kind_that_scm_throttles() {
        let (commands, _) = Commands::new(9);
        commands.waiting.lock().insert(Type::ReplicateContainerCommand.into(), 2);
        let report = commands.queue_report(3);
        let counts: Vec<_> = report.command().zip(report.count.iter().copied()).collect();
        let expected = [
            (Type::DeleteBlocksCommand, 0),
            (Type::DeleteContainerCommand, 0),
            (Type::ReplicateContainerCommand, 5),
            (Type::ReconstructEcContainersCommand, 0),
        ];
        assert_eq!(counts, expected);
    }

    #[test]
    #[should_panic(expected = "counted before it is done")]
    fn finishing_a_command_that_was_not_queued_breaks_an_invariant() {
        done(&Mutex::default(), Type::DeleteBlocksCommand.into());
    }
}

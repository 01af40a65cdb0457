//! The reports and actions queued for the next heartbeat to each SCM (`StateContext`).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use hdds_proto::convert;
use hdds_proto::hdds::{
    ClosePipelineInfo, CommandStatus, ContainerAction, ContainerReplicaProto, PipelineAction,
    close_pipeline_info, container_action, pipeline_action,
};
use hdds_types::{ContainerId, PipelineId};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Maximum replica changes queued for an unreachable endpoint. Beyond it, a full container report
/// replaces them.
const CHANGES_MAX: usize = 10_000;
/// Maximum queued actions and command statuses, of each kind. The oldest are dropped first.
const ACTIONS_MAX: usize = 10_000;

/// The reports and actions queued for one endpoint's next heartbeat.
#[derive(Default, Debug)]
pub struct Mail {
    /// Containers that changed, oldest first.
    pub changes: VecDeque<ContainerReplicaProto>,
    /// The results of SCM commands that were executed.
    pub statuses: VecDeque<CommandStatus>,
    /// Requests that SCM close a container.
    pub container_actions: VecDeque<ContainerAction>,
    /// Requests that SCM close a pipeline.
    pub pipeline_actions: VecDeque<PipelineAction>,
    /// The pipeline report is due now.
    pub pipelines_due: bool,
    /// The node report is due now.
    pub node_due: bool,
    /// The full container report is due now.
    pub containers_due: bool,
}

/// One endpoint's queued reports and actions, with a signal for urgent ones.
#[derive(Default)]
pub struct Mailbox {
    mail: Mutex<Mail>,
    arrived: Notify,
}

impl Mailbox {
    /// Waits until an item is queued that needs an immediate heartbeat.
    pub async fn urgent(&self) {
        self.arrived.notified().await;
    }

    /// Takes the queued items for one heartbeat. Container and pipeline actions beyond the given
    /// limits stay queued.
    pub fn take(&self, container_actions_max: usize, pipeline_actions_max: usize) -> Mail {
        let mut mail = self.mail.lock();
        let mut taken = std::mem::take(&mut *mail);
        let rest = taken.container_actions.len().min(container_actions_max);
        mail.container_actions = taken.container_actions.split_off(rest);
        let rest = taken.pipeline_actions.len().min(pipeline_actions_max);
        mail.pipeline_actions = taken.pipeline_actions.split_off(rest);
        taken
    }

    /// Requeues the items of a failed heartbeat, ahead of newer ones.
    pub fn put_back(&self, undelivered: Mail) {
        let mut mail = self.mail.lock();
        let newer = std::mem::replace(&mut *mail, undelivered);
        mail.changes.extend(newer.changes);
        mail.statuses.extend(newer.statuses);
        mail.container_actions.extend(newer.container_actions);
        mail.pipeline_actions.extend(newer.pipeline_actions);
        mail.pipelines_due |= newer.pipelines_due;
        mail.node_due |= newer.node_due;
        mail.containers_due |= newer.containers_due;
        mail.bound();
    }

    /// Drops the queued replica changes, which a full container report supersedes.
    pub fn clear_changes(&self) {
        self.mail.lock().changes.clear();
    }

    fn add(&self, urgent: bool, edit: impl FnOnce(&mut Mail)) {
        {
            let mut mail = self.mail.lock();
            edit(&mut mail);
            mail.bound();
        }
        if urgent {
            self.arrived.notify_one();
        }
    }
}

impl Mail {
    /// Returns `false` if an action for this pipeline is already queued.
    fn add_pipeline_action(&mut self, action: &PipelineAction) -> bool {
        let pipeline =
            |action: &PipelineAction| action.close_pipeline.clone().map(|close| close.pipeline_id);
        let is_new = self.pipeline_actions.iter().all(|known| pipeline(known) != pipeline(action));
        self.pipeline_actions.extend(is_new.then(|| action.clone()));
        is_new
    }

    fn bound(&mut self) {
        if self.changes.len() > CHANGES_MAX {
            self.changes.clear();
            self.containers_due = true;
        }
        let cut = |len: usize| len.saturating_sub(ACTIONS_MAX);
        self.statuses.drain(..cut(self.statuses.len()));
        self.container_actions.drain(..cut(self.container_actions.len()));
        self.pipeline_actions.drain(..cut(self.pipeline_actions.len()));
    }
}

/// Queues reports and actions in the mailboxes of all SCMs and Recon.
pub struct Outbox {
    mailboxes: Vec<Arc<Mailbox>>,
    /// The requests for [`Self::repeat_close_requests`].
    containers_to_close: Mutex<BTreeMap<ContainerId, ContainerAction>>,
    pipelines_to_close: Mutex<BTreeMap<PipelineId, PipelineAction>>,
}

impl Outbox {
    /// Creates one empty mailbox per endpoint.
    pub fn new(endpoints: usize) -> Self {
        let mailboxes = (0..endpoints).map(|_| Arc::default()).collect();
        Self {
            mailboxes,
            containers_to_close: Mutex::default(),
            pipelines_to_close: Mutex::default(),
        }
    }

    /// The mailboxes, in the order of the endpoints.
    pub fn mailboxes(&self) -> &[Arc<Mailbox>] {
        &self.mailboxes
    }

    /// Reports a created, changed or removed replica in an immediate heartbeat.
    pub fn container_changed(&self, replica: &ContainerReplicaProto) {
        self.each(true, |mail| mail.changes.push_back(replica.clone()));
    }

    /// Asks SCM to close a container, in an immediate heartbeat. A node report is included, since
    /// the cause may be a full disk.
    pub fn close_container(&self, id: ContainerId, reason: container_action::Reason) {
        let action = ContainerAction {
            container_id: id.0.cast_signed(),
            action: container_action::Action::Close.into(),
            reason: Some(reason.into()),
        };
        self.each(true, |mail| {
            mail.container_actions.push_back(action);
            mail.node_due = true;
        });
        self.containers_to_close.lock().insert(id, action);
    }

    /// Asks SCM to close a pipeline, in an immediate heartbeat, unless that is already queued. The
    /// accompanying node report keeps SCM from placing the next pipeline on a full disk.
    pub fn close_pipeline(
        &self,
        id: PipelineId,
        reason: close_pipeline_info::Reason,
        detail: String,
    ) {
        let action = PipelineAction {
            action: pipeline_action::Action::Close.into(),
            close_pipeline: Some(ClosePipelineInfo {
                pipeline_id: convert::pipeline_id_proto(id),
                reason: Some(reason.into()),
                detailed_reason: Some(detail),
            }),
        };
        self.each(true, |mail| {
            let is_new = mail.add_pipeline_action(&action);
            mail.node_due |= is_new;
        });
        self.pipelines_to_close.lock().insert(id, action);
    }

    /// Queues the requests again whose container is still open, or whose pipeline still exists. SCM's followers ignore a request,
    /// and its leader may step down before it commits one, as when it shares the full disk of this datanode.
    pub fn repeat_close_requests(
        &self,
        is_open: impl Fn(ContainerId) -> bool,
        exists: impl Fn(PipelineId) -> bool,
    ) {
        // Copied, because callers request a close while they hold locks that `is_open` may need.
        let mut containers = self.containers_to_close.lock().clone();
        for (id, _) in containers.extract_if(.., |id, _| !is_open(*id)) {
            self.containers_to_close.lock().remove(&id);
        }
        let mut pipelines = self.pipelines_to_close.lock().clone();
        for (id, _) in pipelines.extract_if(.., |id, _| !exists(*id)) {
            self.pipelines_to_close.lock().remove(&id);
        }
        self.each(false, |mail| {
            // Otherwise this SCM has not even received the last ones.
            if mail.container_actions.is_empty() {
                mail.container_actions.extend(containers.values());
            }
            for action in pipelines.values() {
                mail.add_pipeline_action(action);
            }
        });
    }

    /// Queues a command's status for the next heartbeat.
    pub fn command_done(&self, status: &CommandStatus) {
        self.each(false, |mail| mail.statuses.push_back(status.clone()));
    }

    /// Triggers an immediate pipeline report, after a pipeline was added, removed or changed its
    /// leader.
    pub fn report_pipelines_now(&self) {
        self.each(true, |mail| mail.pipelines_due = true);
    }

    /// Triggers an immediate node report, after a change of the volumes.
    pub fn report_node_now(&self) {
        self.each(true, |mail| mail.node_due = true);
    }

    fn each(&self, urgent: bool, edit: impl Fn(&mut Mail)) {
        for mailbox in &self.mailboxes {
            mailbox.add(urgent, &edit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undelivered_mail_goes_back_in_front_and_actions_are_dosed() {
        let outbox = Outbox::new(1);
        let mailbox = &outbox.mailboxes()[0];
        for id in 1..=5 {
            outbox.close_container(ContainerId(id), container_action::Reason::ContainerFull);
        }
        let replica = |id| ContainerReplicaProto { container_id: id, ..Default::default() };
        outbox.container_changed(&replica(1));
        let taken = mailbox.take(3, 3);
        assert_eq!((taken.container_actions.len(), taken.changes.len()), (3, 1));
        outbox.container_changed(&replica(2));
        mailbox.put_back(taken);
        let all = mailbox.take(100, 100);
        let ids: Vec<i64> =
            all.container_actions.iter().map(|action| action.container_id).collect();
        assert_eq!(ids, [1, 2, 3, 4, 5]);
        let changed: Vec<i64> = all.changes.iter().map(|replica| replica.container_id).collect();
        assert_eq!(changed, [1, 2]);
    }

    #[test]
    fn close_requests_are_repeated_until_they_have_had_their_effect() {
        let outbox = Outbox::new(1);
        let sent = || {
            let mail = outbox.mailboxes()[0].take(10, 10);
            (mail.container_actions.len(), mail.pipeline_actions.len())
        };
        let reason = close_pipeline_info::Reason::StatemachineTransactionFailed;
        outbox.close_pipeline(PipelineId::random(), reason, "the disk is full".to_owned());
        outbox.close_container(ContainerId(1), container_action::Reason::ContainerFull);
        for _ in 0..2 {
            outbox.repeat_close_requests(|_| true, |_| true);
            assert_eq!(sent(), (1, 1));
        }
        outbox.repeat_close_requests(|_| false, |_| true);
        assert_eq!(sent(), (0, 1));
        outbox.repeat_close_requests(|_| true, |_| false);
        assert_eq!(sent(), (0, 0));
    }

    #[test]
    fn a_pipeline_is_complained_about_once_and_floods_become_a_full_report() {
        let outbox = Outbox::new(2);
        let reason = close_pipeline_info::Reason::PipelineFailed;
        let id = PipelineId::random();
        outbox.close_pipeline(id, reason, "one".to_owned());
        outbox.close_pipeline(id, reason, "two".to_owned());
        for id in 0..=CHANGES_MAX {
            let replica = ContainerReplicaProto { container_id: id as i64, ..Default::default() };
            outbox.container_changed(&replica);
        }
        for mailbox in outbox.mailboxes() {
            let mail = mailbox.take(10, 10);
            assert_eq!((mail.pipeline_actions.len(), mail.changes.len()), (1, 0));
            assert!(mail.containers_due);
        }
    }
}

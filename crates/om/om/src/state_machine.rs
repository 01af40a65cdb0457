//! The namespace as a Raft state machine.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use multiraft::{
    Committed, Context, GroupId, KnownReply, PeerId, StateMachine, StateMachineError,
    StateMachines, TermIndex, Transaction,
};
use om_core::command::{Effect, Outcome};
use om_core::namespace::At;
use om_core::snapshots::checkpoints::CheckpointEffect;
use om_core::{Agreed, Applied, Namespace, TableCache, command};
use om_proto::{OmRequest, Type};
use ozone_db::DbError;
use tokio::sync::watch;

use crate::current::CurrentTables;
use crate::double_buffer::DoubleBuffer;
use crate::ha::install::Installer;
use crate::prefetch::Prefetcher;
use crate::takeover;
use crate::upgrade::Upgrade;
use crate::users::{Groups, RetryingGroups};

/// Applies the log to the table cache.
pub struct OmStateMachine {
    tables: CurrentTables,
    /// This OM's configured settings, used for log entries that carry none.
    agreed: Agreed,
    groups: RetryingGroups,
    buffer: Arc<DoubleBuffer>,
    upgrade: Arc<Upgrade>,
    installer: Arc<Installer>,
    prefetcher: Arc<Prefetcher>,
    node: String,
    /// Set when this OM is removed from the Raft group.
    left: watch::Sender<bool>,
}

impl OmStateMachine {
    /// The state machine of this node.
    pub fn new(
        agreed: Agreed,
        groups: Arc<Groups>,
        buffer: Arc<DoubleBuffer>,
        installer: Arc<Installer>,
        node: String,
    ) -> Self {
        let (tables, upgrade) = (installer.tables.clone(), installer.upgrade.clone());
        let left = watch::Sender::new(false);
        Self {
            prefetcher: Prefetcher::new(tables.clone(), agreed, installer.cache_bytes),
            tables,
            agreed,
            groups: RetryingGroups(groups),
            buffer,
            upgrade,
            installer,
            node,
            left,
        }
    }

    /// Completes when this OM has been removed from the Raft group.
    pub async fn removal(&self) {
        // The wait cannot fail, because `self` owns the sender.
        let _ = self.left.subscribe().wait_for(|left| *left).await;
    }

    fn apply_one(&self, tables: &TableCache, committed: Committed) -> Result<Bytes, DbError> {
        let at = At { term: committed.at.term, index: committed.at.index };
        let (client, call) = (committed.entry.client_id.clone(), committed.entry.call_id);
        let parsed = committed.context.and_then(|context| context.downcast::<OmRequest>().ok());
        let (request, agreed) = match parsed {
            // This process proposed the entry, so the request is already decoded.
            Some(request) => {
                let stamped = request.agreed.as_deref().and_then(Agreed::from_stamp);
                (request, stamped.unwrap_or(self.agreed))
            }
            None => match takeover::served(&committed.entry.log_data) {
                Ok((request, Some(agreed))) => (request, agreed),
                Ok((mut request, None)) => {
                    command::adopt(&mut request, &self.groups);
                    (request, takeover::agreed_with_java(self.agreed))
                }
                Err(what) => self.stop_before(committed.at, &what),
            },
        };
        if let Some(row) = tables.follow_level(at.term, request.cmd_type(), &agreed) {
            tracing::info!(level = %row.level, is_held = row.decision.is_held, "OM feature level changed");
            self.upgrade.finalization.hold.follow(row);
        }
        // Opening a key twice is harmless, and the responses are long.
        let is_kept = !matches!(request.cmd_type(), Type::CreateKey | Type::CreateFile);
        let Outcome { mut reply, changes, effect } = self.run(tables, request, at, &agreed)?;
        reply.leader_om_node_id = Some(self.node.clone());
        let applied = Applied { term: at.term, index: at.index };
        if let Some(effect @ (Effect::Prepare | Effect::CancelPrepare | Effect::Finalize(_))) =
            effect
        {
            // The reply is not persisted: a retry after a restart must run the request again.
            tables.apply(applied, changes);
            self.upgrade.carry_out(&effect, applied, &self.buffer, &mut reply);
            return Ok(Bytes::from(reply.encoded()));
        }
        let reply = Bytes::from(reply.encoded());
        let apply = || {
            if is_kept {
                self.buffer.replies().add(&client, call, at.index, &reply);
            }
            tables.apply(applied, changes);
        };
        match &effect {
            Some(Effect::Checkpoints(effect)) => {
                self.change_checkpoints(effect, tables, applied, apply)?
            }
            _ => apply(),
        }
        Ok(reply)
    }

    /// Carries out an entry's effect on snapshots in Java Ozone's format; `apply` stores its rows.
    fn change_checkpoints(
        &self,
        effect: &CheckpointEffect,
        tables: &TableCache,
        at: Applied,
        apply: impl FnOnce(),
    ) -> Result<(), DbError> {
        let checkpoints = &self.installer.checkpoints;
        checkpoints.before_rows(effect, tables, &self.buffer).map_err(|error| DbError::Engine {
            path: crate::snapshots::FOLDER.to_owned(),
            message: format!("{error:#}"),
        })?;
        if let Some(recording) = &self.installer.recording
            && matches!(effect, CheckpointEffect::Create { .. } | CheckpointEffect::Edit(_))
        {
            recording.recorder.interrupt("a snapshot in Java Ozone's format has changed");
        }
        apply();
        if let Err(error) = checkpoints.after_rows(effect, at, &self.buffer) {
            tracing::warn!(
                error = format!("{error:#}"),
                ?effect,
                "failed to remove the checkpoints of snapshots"
            );
        }
        if let Some(recording) = &self.installer.recording
            && matches!(effect, CheckpointEffect::Purge(_) | CheckpointEffect::Migrated(_))
        {
            recording.recorder.note_removed_files();
        }
        Ok(())
    }

    /// Flushes the entries before `at` and aborts, so that an OM that supports the entry finds the
    /// tables as they were when it was logged.
    fn stop_before(&self, at: TermIndex, what: &str) -> ! {
        let flushed = self.buffer.flush_all();
        let stop_message = takeover::stop_message(at, what);
        tracing::error!(
            ?flushed,
            "{stop_message}; this Ozone Manager stops. {}",
            takeover::WAY_OUT
        );
        std::process::abort();
    }

    fn run(
        &self,
        tables: &TableCache,
        request: Box<OmRequest>,
        at: At,
        agreed: &Agreed,
    ) -> Result<Outcome, DbError> {
        let carried = request.trace_id.clone();
        let _traced = hadoop_rpc::trace::enter(carried.as_deref(), "apply");
        tracing::debug!(index = at.index, kind = request.cmd_type, "applying");
        command::apply(request, at, Namespace::new(tables, agreed))
    }
}

impl StateMachine for OmStateMachine {
    /// Validates an entry before it is logged. The OM's own requests carry their parsed form.
    /// Others come from Raft clients, and are rejected unless they can be applied.
    fn prepare(
        &self,
        message: Bytes,
        context: Option<Context>,
    ) -> Result<Transaction, StateMachineError> {
        if context.is_none() {
            takeover::served(&message).map_err(|what| StateMachineError {
                class: "java.io.IOException".to_owned(),
                message: format!("rejected an unsupported Raft log entry: {what}"),
            })?;
        }
        Ok(Transaction { log: message, bulk: None, context })
    }

    fn durable(&self) -> Option<TermIndex> {
        let flushed = self.tables.get().flushed().ok().flatten()?;
        Some(TermIndex { term: flushed.term, index: flushed.index })
    }

    fn known_replies(&self) -> Vec<KnownReply> {
        self.buffer.replies().load(&**self.tables.get().store()).unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to load the retry cache; a write that is retried across this restart may be applied twice");
            Vec::new()
        })
    }

    fn apply(&self, entries: Vec<Committed>) -> Vec<Result<Bytes, StateMachineError>> {
        let mut last_applied = self.installer.last_applied.lock();
        let tables = self.tables.get();
        let replies = entries
            .into_iter()
            .map(|entry| {
                let at = entry.at;
                if *last_applied >= Some(at) {
                    // An installed Raft snapshot already contains the entry, and no client waits
                    // for the reply.
                    return Ok(Bytes::new());
                }
                let reply = self.apply_one(&tables, entry).unwrap_or_else(|error| stop(at, &error));
                *last_applied = Some(at);
                Ok(reply)
            })
            .collect();
        drop((last_applied, tables));
        self.buffer.applied();
        replies
    }

    fn may_block(&self, log_data: &[u8]) -> bool {
        RetryingGroups::may_block(log_data)
    }

    fn received(&self, log_data: &mut dyn Iterator<Item = &Bytes>) {
        self.prefetcher.begin(log_data);
    }

    fn advance(&self, at: TermIndex) {
        let mut last_applied = self.installer.last_applied.lock();
        if *last_applied < Some(at) {
            let applied = Applied { term: at.term, index: at.index };
            self.tables.get().apply(applied, Vec::new());
            *last_applied = Some(at);
        }
        drop(last_applied);
        self.buffer.applied();
    }

    fn failed(&self, reason: &str) {
        tracing::error!(reason, "the Raft group failed; this Ozone Manager stops");
        std::process::abort();
    }

    fn diverged(&self, reason: &str) {
        // What this member has archived stays valid: it was committed, and the others have lost it.
        crate::ha::agreement::note_divergence(&self.installer.directory, reason);
        std::process::abort();
    }

    fn left(&self) {
        tracing::info!("this Ozone Manager was removed from its Raft group");
        let reason = "it was decommissioned, or another member was restored or recovered";
        if let Err(error) = ozone_daemon::removed::note(&self.installer.directory, "om", reason) {
            tracing::error!(%error, "failed to record that this member was removed");
        }
        self.left.send_replace(true);
    }

    fn take_snapshot(&self) -> Result<Option<TermIndex>, StateMachineError> {
        match self.buffer.flush_all() {
            Ok(flushed) => Ok(flushed.map(|at| TermIndex { term: at.term, index: at.index })),
            Err(error) => Err(StateMachineError {
                class: "java.io.IOException".to_owned(),
                message: error.to_string(),
            }),
        }
    }

    fn install_snapshot(
        &self,
        leader: PeerId,
        _: TermIndex,
    ) -> BoxFuture<'static, Result<TermIndex, StateMachineError>> {
        let installer = self.installer.clone();
        Box::pin(async move {
            installer.install(&leader.to_string()).await.map_err(|error| StateMachineError {
                class: "java.io.IOException".to_owned(),
                message: format!("{error:#}"),
            })
        })
    }

    /// The rows of a snapshot are those that were flushed when it began.
    fn snapshots_beside_apply(&self) -> bool {
        true
    }
}

/// Aborts the process after a failed apply, because continuing would diverge from the other OMs.
fn stop(at: TermIndex, error: &DbError) -> ! {
    tracing::error!(%at, %error, "failed to apply a Raft log entry; this Ozone Manager stops. Check the disk of om.db; if om.db is corrupt, see \
     docs/recover/recovery.md");
    std::process::abort();
}

/// Provides the state machine of the OM's only Raft group, which is opened at startup.
pub struct OneGroup {
    /// The id of the Raft group.
    pub group: GroupId,
    /// The state machine of the Raft group.
    pub machine: Arc<OmStateMachine>,
}

impl StateMachines for OneGroup {
    fn owns(&self, group: GroupId, _: &Path) -> bool {
        group == self.group
    }

    fn open(&self, _: GroupId, _: &Path) -> Result<Arc<dyn StateMachine>, StateMachineError> {
        Ok(self.machine.clone())
    }
}

//! The state machine of SCM's Raft group (`SCMStateMachine`, `SCMHADBTransactionBuffer`).
//!
//! Applied calls change the in-memory ledger at once. Their rows collect in one batch, which is
//! flushed with its log index after a number of entries, periodically, and at shutdown. A restart
//! replays unflushed calls from the Raft log.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hdds_security::SecretKey;
use multiraft::{
    Committed, Context, GroupId, PeerId, StateMachine, StateMachineError, StateMachines, TermIndex,
    Transaction,
};
use ozone_db::digest::Digests;
use ozone_db::{Batch, DbError, Durability, MemoryStore, Store};
use ozone_transport::Dialer;
use parking_lot::{Mutex, RwLock};
use scm_core::log::Answer;
use scm_core::{ReplicatedCall, tables};
use tokio::sync::watch;

use crate::ha::{HaManager, install};
use crate::rpc::class;
use crate::security::Secrets;
use crate::settings::ScmSettings;
use crate::shared::Shared;
use crate::{database, storage};

/// SCM's Raft state machine, which applies replicated calls and owns `scm.db`.
pub struct Machine {
    shared: Arc<Shared>,
    store: RwLock<Arc<dyn Store>>,
    /// The handles needed to install the leader's checkpoint. Set while this SCM runs.
    ha: Mutex<Option<(HaManager, Weak<Self>)>>,
    pending: Mutex<Pending>,
    /// Held while a batch is written, so that batches go in order.
    writing: Mutex<()>,
    group: GroupId,
    version_file: PathBuf,
    /// The secret keys that sign tokens.
    secrets: Secrets,
    /// Opens connections to other SCMs, with TLS if it is enabled.
    dialer: OnceLock<Dialer>,
    failure: watch::Sender<Option<String>>,
    /// Set when this SCM is removed from the Raft group.
    left: watch::Sender<bool>,
}

#[derive(Default)]
struct Pending {
    batch: Batch,
    /// The last log position applied to the in-memory ledger.
    applied: Option<TermIndex>,
    /// The last log position flushed to `scm.db`.
    durable: Option<TermIndex>,
    /// Digests of all applied changes, which are compared with the other SCMs to detect divergence.
    digests: Digests,
    /// The reason for a fatal error, such as an entry that cannot be applied. Once set, nothing
    /// more is flushed.
    broken: Option<String>,
    /// The error of the last flush, if it failed.
    trouble: Option<String>,
}

impl Machine {
    /// Creates the state machine over `store`, from which the ledger in `shared` was loaded.
    ///
    /// # Errors
    /// The tables cannot be read.
    pub fn open(
        shared: Arc<Shared>,
        store: Arc<dyn Store>,
        group: GroupId,
        version_file: PathBuf,
        secrets: Secrets,
    ) -> Result<Self, DbError> {
        let durable = tables::transaction_info(&*store)?;
        let durable = durable.map(|(term, index)| TermIndex { term, index });
        let digests = counted(&*store, durable);
        let pending = Pending { applied: durable, durable, digests, ..Pending::default() };
        let (pending, writing) = (Mutex::new(pending), Mutex::new(()));
        let (failure, left) = (watch::Sender::new(None), watch::Sender::new(false));
        let (store, ha) = (RwLock::new(store), Mutex::new(None));
        Ok(Self {
            shared,
            store,
            ha,
            pending,
            writing,
            group,
            version_file,
            secrets,
            dialer: OnceLock::new(),
            failure,
            left,
        })
    }

    /// Returns the current database. Callers must not keep it, because a snapshot installation
    /// replaces it.
    pub fn store(&self) -> Arc<dyn Store> {
        Arc::clone(&self.store.read())
    }

    /// Sets the dialer for connections to other SCMs. The default uses no TLS.
    pub fn dial_by(&self, dialer: Dialer) {
        let _ = self.dialer.set(dialer);
    }

    /// Returns the dialer for connections to other SCMs.
    pub fn dialer(&self) -> Dialer {
        self.dialer.get().cloned().unwrap_or_default()
    }

    /// Gives the state machine its Raft group handle, which snapshot installation needs.
    pub fn enter(self: &Arc<Self>, ha: HaManager) {
        *self.ha.lock() = Some((ha, Arc::downgrade(self)));
    }

    /// Drops the Raft group handle, to break the reference cycle with the state machine.
    pub fn leave(&self) {
        *self.ha.lock() = None;
    }

    /// Completes when this SCM has been removed from the Raft group.
    pub async fn removal(&self) {
        // The wait cannot fail, because `self` owns the sender.
        let _ = self.left.subscribe().wait_for(|left| *left).await;
    }

    /// Returns the directory that contains `scm.db`.
    pub fn directory(&self) -> &Path {
        // The version file is `scm/current/VERSION` in that directory.
        self.version_file.ancestors().nth(3).unwrap_or(Path::new("."))
    }

    /// The path of `scm.db`.
    pub fn database(&self) -> PathBuf {
        ScmSettings::database(self.directory())
    }

    /// Replaces `scm.db` with the checkpoint at `new`, unless the local state is at least as new.
    /// Returns the resulting log position.
    ///
    /// # Errors
    /// The checkpoint is unusable, and nothing has changed. If neither database can be opened, this
    /// SCM stops.
    pub fn exchange(&self, new: &Path) -> anyhow::Result<TermIndex> {
        let now = self.shared.with(|_, now| now);
        let (mut ledger, at) = install::inspect(new, now)?;
        let _writing = self.writing.lock();
        if let Some(own) = self.pending.lock().applied.filter(|own| *own >= at) {
            return Ok(own);
        }
        // Raise the layout version first: after a power failure, no log entry would raise it for an
        // installed checkpoint.
        let layout =
            tables::META.get(&database::look(new)?, &tables::LAYOUT_VERSION_KEY.to_owned())?;
        let layout = layout.and_then(|text| text.parse().ok()).unwrap_or(0);
        storage::raise_layout(&self.version_file, layout)?;
        let own = self.database();
        let old = std::mem::replace(&mut *self.store.write(), Arc::new(MemoryStore::default()));
        ozone_daemon::install::replace(
            old,
            (&own, new),
            || Ok(database::open(&own)?),
            |store| *self.store.write() = store,
            |error| self.stop(format!("failed to replace scm.db: {error:#}")),
        )?;
        self.shared.with(|core, now| {
            ledger.set_layout_version(layout.max(core.ledger.layout_version()));
            core.take_over(ledger, rand::random(), now);
            let digests = counted(&*self.store(), Some(at));
            *self.pending.lock() =
                Pending { applied: Some(at), durable: Some(at), digests, ..Pending::default() };
        });
        Ok(at)
    }

    /// Returns the digests of the changes applied so far.
    pub fn digests(&self) -> Digests {
        self.pending.lock().digests.clone()
    }

    /// Records a fatal error, after which nothing is applied or flushed.
    pub fn stop(&self, reason: String) {
        tracing::error!(reason, "fatal error; SCM is shutting down");
        self.pending.lock().broken.get_or_insert_with(|| reason.clone());
        self.failure.send_replace(Some(reason));
    }

    /// Returns a receiver that gets the reason for a fatal error.
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.failure.subscribe()
    }

    /// Applies one encoded call.
    fn apply_one(&self, at: TermIndex, entry: &[u8]) -> Result<Bytes, StateMachineError> {
        let call =
            ReplicatedCall::decode(entry).map_err(|error| self.stop_at(at, &error.to_string()))?;
        let answer = self.shared.apply(|core, now| {
            let mut pending = self.pending.lock();
            if let Some(text) = &pending.broken {
                return Err(failure("java.lang.IllegalStateException", text.clone()));
            }
            if pending.applied >= Some(at) {
                // An installed checkpoint already contains the entry.
                return Ok(Answer::Void);
            }
            if let Some(text) = core.ledger.obstacle(&call) {
                drop(pending);
                return Err(self.stop_at(at, &text));
            }
            pending.applied = Some(at);
            let before = pending.batch.edits.len();
            let applied = core.apply(&call, now, &mut pending.batch);
            let Pending { batch, digests, .. } = &mut *pending;
            digests.begin(at.index);
            for edit in &batch.edits[before..] {
                digests.add_edit(&tables::agreed(edit));
            }
            applied.map_err(|rejection| {
                tracing::info!(%at, refusal = %rejection, "replicated request rejected");
                failure(rejection.class, rejection.message)
            })
        })?;
        match call {
            ReplicatedCall::FinalizeLayoutFeature(version) => self.note_layout(at, version)?,
            ReplicatedCall::UpdateKeys(keys) => {
                let keys = keys.iter().map(SecretKey::from_proto).collect::<Result<_, _>>();
                let kept =
                    keys.map_err(std::io::Error::other).and_then(|keys| self.secrets.keep(keys));
                kept.map_err(|error| {
                    self.stop_at(at, &format!("failed to update the secret keys: {error}"))
                })?;
            }
            _ => {}
        }
        Ok(answer.encode())
    }

    /// Records a fatal error for the entry at `at`. Later entries depend on it, so nothing more is
    /// applied or flushed.
    fn stop_at(&self, at: TermIndex, reason: &str) -> StateMachineError {
        let text = format!("log entry {at}: {reason}");
        tracing::error!(%at, reason, "failed to apply a Raft log entry; SCM is shutting down");
        self.pending.lock().broken.get_or_insert(text.clone());
        self.failure.send_replace(Some(text.clone()));
        failure("java.lang.IllegalArgumentException", text)
    }

    /// Records a finalized layout version in `VERSION`, which is authoritative. The table row only
    /// informs other SCMs.
    fn note_layout(&self, at: TermIndex, version: i32) -> Result<(), StateMachineError> {
        let version = u32::try_from(version).unwrap_or_default();
        storage::raise_layout(&self.version_file, version)
            .map_err(|error| self.stop_at(at, &format!("{error:#}")))
    }

    /// Writes what has been applied to the tables.
    ///
    /// # Errors
    /// The tables cannot be written; the rows are kept for the next try.
    pub fn flush(&self) -> Result<Option<TermIndex>, StateMachineError> {
        let _writing = self.writing.lock();
        let (mut batch, applied, digests) = {
            let mut pending = self.pending.lock();
            if let Some(text) = &pending.broken {
                return Err(failure("java.lang.IllegalStateException", text.clone()));
            }
            if pending.applied == pending.durable {
                return Ok(pending.durable);
            }
            (std::mem::take(&mut pending.batch), pending.applied, pending.digests.to_text())
        };
        let Some(at) = applied else { return Ok(None) };
        let rows = batch.clone();
        tables::put_transaction_info(&mut batch, at.term, at.index);
        tables::META.put(&mut batch, &tables::DIGESTS_KEY.to_owned(), &digests);
        let written = self.store().write(batch, Durability::Synced);
        let mut pending = self.pending.lock();
        match written {
            Ok(()) => {
                pending.durable = Some(at);
                if pending.trouble.take().is_some() {
                    tracing::info!("scm.db is writable again");
                }
                Ok(Some(at))
            }
            Err(error) => {
                let mut rows = rows;
                rows.append(std::mem::take(&mut pending.batch));
                pending.batch = rows;
                let text = error.to_string();
                if error.is_lasting() {
                    let reason = format!(
                        "{text}; restart this SCM to replay the Raft log. If that fails, restore scm.db from a backup"
                    );
                    tracing::error!(reason, "failed to write scm.db; SCM is shutting down");
                    pending.broken.get_or_insert_with(|| reason.clone());
                    self.failure.send_replace(Some(reason));
                    return Err(failure("java.io.IOException", text));
                }
                if pending.trouble.replace(text.clone()).is_none() {
                    tracing::error!(
                        %error,
                        "failed to write scm.db; SCM rejects changes until a retry succeeds. Committed changes are safe in the Raft log. Check the disk and its free space"
                    );
                }
                Err(failure("java.io.IOException", text))
            }
        }
    }

    /// Whether the last flush to `scm.db` failed.
    pub fn is_in_trouble(&self) -> bool {
        self.pending.lock().trouble.is_some()
    }
}

impl StateMachine for Machine {
    fn durable(&self) -> Option<TermIndex> {
        self.pending.lock().durable
    }

    /// Rejects changes while `scm.db` cannot be written, because they would accumulate in memory.
    fn prepare(
        &self,
        message: Bytes,
        context: Option<Context>,
    ) -> Result<Transaction, StateMachineError> {
        if let Some(text) = &self.pending.lock().trouble {
            let message = format!("SCM temporarily cannot write scm.db: {text}");
            return Err(failure(class::RETRY_HERE, message));
        }
        Ok(Transaction { log: message, bulk: None, context })
    }

    fn apply(&self, entries: Vec<Committed>) -> Vec<Result<Bytes, StateMachineError>> {
        entries
            .into_iter()
            .map(|committed| self.apply_one(committed.at, &committed.entry.log_data))
            .collect()
    }

    fn advance(&self, at: TermIndex) {
        let mut pending = self.pending.lock();
        if pending.applied < Some(at) {
            pending.applied = Some(at);
            pending.digests.begin(at.index);
        }
    }

    fn install_snapshot(
        &self,
        leader: PeerId,
        _: TermIndex,
    ) -> BoxFuture<'static, Result<TermIndex, StateMachineError>> {
        let known = self.ha.lock().clone();
        let known = known.and_then(|(ha, machine)| Some((ha, machine.upgrade()?)));
        Box::pin(async move {
            let installed = match known {
                Some((ha, machine)) => install::install(machine, ha, leader).await,
                None => Err(anyhow::anyhow!("this SCM is starting or stopping")),
            };
            installed.map_err(|error| failure("java.io.IOException", format!("{error:#}")))
        })
    }

    fn campaign_delay(&self) -> Duration {
        /// This exceeds the spread of the election timeouts, so an SCM that has left safe mode campaigns first.
        const SAFE_MODE_DELAY: Duration = Duration::from_millis(500);
        if self.shared.is_in_safe_mode() { SAFE_MODE_DELAY } else { Duration::ZERO }
    }

    fn left(&self) {
        tracing::info!("this SCM was removed from its Raft group");
        let reason = "it was decommissioned, or another member was restored or recovered";
        if let Err(error) = ozone_daemon::removed::note(self.directory(), "scm", reason) {
            tracing::error!(%error, "failed to record that this member was removed");
        }
        self.left.send_replace(true);
    }

    fn diverged(&self, reason: &str) {
        if let Err(error) = ozone_daemon::diverged::note(self.directory(), "scm", reason) {
            tracing::error!(%error, "failed to record that scm.db has diverged; reset this SCM before restarting it");
        }
        self.stop(format!("scm.db has diverged from the majority: {reason}"));
    }

    fn failed(&self, reason: &str) {
        tracing::error!(reason, "the Raft log of this SCM failed");
        self.failure.send_replace(Some(reason.to_owned()));
    }

    fn take_snapshot(&self) -> Result<Option<TermIndex>, StateMachineError> {
        self.flush()
    }
}

/// Loads the stored digests of a database that is flushed up to `at`.
fn counted(store: &dyn Store, at: Option<TermIndex>) -> Digests {
    // Without stored digests, counting restarts at `at`.
    let text = tables::META.get(store, &tables::DIGESTS_KEY.to_owned()).ok().flatten();
    Digests::restore(text.as_deref().map(str::as_bytes), at.map_or(0, |at| at.index))
}

fn failure(class: &str, message: String) -> StateMachineError {
    StateMachineError { class: class.to_owned(), message }
}

/// Provides the state machine of SCM's only Raft group to the Raft engine.
pub struct Machines(pub Arc<Machine>);

impl StateMachines for Machines {
    fn owns(&self, group: GroupId, _: &Path) -> bool {
        group == self.0.group
    }

    fn open(
        &self,
        group: GroupId,
        _directory: &Path,
    ) -> Result<Arc<dyn StateMachine>, StateMachineError> {
        if group == self.0.group {
            let machine: Arc<dyn StateMachine> = self.0.clone();
            return Ok(machine);
        }
        Err(failure(
            "java.lang.IllegalArgumentException",
            format!("Raft group {group} does not match this SCM's group {}", self.0.group),
        ))
    }
}

//! The session of an open disk, which holds its right to read and write.
//!
//! ```text
//!  open ─► reader: follows the log ─► first write: claim, fence ─► writer ─► last client gone: release ─► compacts ─► closed
//!    └─► the control key names a journal that is here ─► claim, fence, replay ─┘
//! ```
//! While the control key names a journal, a client with the token is served only together with that journal: nothing else proves
//! that none of its acknowledged writes is lost. An idle writer gives that proof in advance, by marking its journal as idle.

use std::sync::Arc;
use std::time::Duration;

use ozone_client::om::Job;
use ozone_gateway::MemoryBudget;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::log::Log;
use super::retry::{Retry, through_outages};
use super::state::{JournalUse, Role, State};
use super::{OpenOptions, maintenance};
use crate::batch::Change;
use crate::control::{self, ControlKey};
use crate::error::{DiskError, Result};
use crate::format::{Checkpoint, Control, Event, JournalPosition};
use crate::journal::Journal;
use crate::layout::Directory;
use crate::pins::Pinned;
use crate::replay::{Replay, log_went_back};
use crate::takeover;

/// How often a session checks that it may go on.
pub const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A server that has not renewed a withdrawn claim after this time counts as dead.
pub const CLAIM_TIMEOUT: Duration = Duration::from_secs(5);
/// A journal is suspended after this time without a write. The write that follows waits for the cluster.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// A client exits without waiting until its server has stored its writes, so the next client waits for that. Without a token it waits only
/// briefly, because it may be a reader. With a token it waits longer, because it would be rejected otherwise.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(1);
const HANDOVER_TIMEOUT_WITH_TOKEN: Duration = CLAIM_TIMEOUT;
const HANDOVER_PAUSE: Duration = Duration::from_millis(25);

pub struct Session {
    pub log: Arc<Log>,
    pub is_read_only: bool,
    /// Follows [`Control::reconnects`].
    pub reconnects: watch::Sender<u64>,
    options: OpenOptions,
    /// Whether the session continues an existing journal, whose writes are obsolete once another writer has had the disk.
    is_recovery: bool,
    /// The snapshot, if the session reads one. The lock also serializes all use of the control key.
    turn: Mutex<Option<Pinned>>,
    /// Stops compaction.
    maintenance: CancellationToken,
}

fn journal_elsewhere(disk: &str) -> DiskError {
    DiskError::Denied(format!(
        "disk {disk} is in use through another server or user, or acknowledged writes were lost with its server's journal. \
         Restart its client with a new name from `ozone disk attach --force`"
    ))
}

/// Removes the idle journal of a dead server from the control key, unless the key differs from `seen`.
async fn forget_journal(directory: &Directory, seen: Control) -> Result<()> {
    let forgotten = Control { journal: None, is_journal_idle: false, ..seen };
    let forget = |key: ControlKey| Ok(if key.control == seen { forgotten } else { key.control });
    control::update(directory, forget).await.map(drop)
}

impl OpenOptions {
    fn may_write(&self, control: &Control) -> bool {
        control.token == self.token.map(|it| it.0)
            && (self.token.is_some() || self.is_command || !control.requires_token)
    }

    /// Returns the control key, once it names no journal other than `own`. On a timeout, a client with a token gets an error instead.
    async fn await_handover(&self, directory: &Directory, own: Option<u64>) -> Result<ControlKey> {
        let (mut is_withdrawn, mut is_renewed) = (false, false);
        let mut deadline =
            Instant::now() + self.token.map_or(HANDOVER_TIMEOUT, |_| HANDOVER_TIMEOUT_WITH_TOKEN);
        loop {
            let key = control::read(directory).await?;
            if key.control.journal.or(own) == own || !self.may_write(&key.control) {
                return Ok(key);
            }
            if let Some(token) = self.token.filter(|_| key.control.is_journal_idle) {
                if !std::mem::replace(&mut is_withdrawn, true) {
                    control::withdraw_claim(directory, token).await?;
                    deadline = Instant::now() + CLAIM_TIMEOUT;
                } else if key.control.is_in_use {
                    // The journal's server has renewed its claim, so it is alive, even if another client withdraws the claim again.
                    is_renewed = true;
                } else if !is_renewed && Instant::now() >= deadline {
                    forget_journal(directory, key.control).await?;
                    continue;
                }
            }
            if Instant::now() >= deadline {
                return self.token.map_or(Ok(key), |_| Err(journal_elsewhere(&directory.name)));
            }
            sleep(HANDOVER_PAUSE).await;
        }
    }
}

impl Session {
    /// Returns the session, and the entries of its journal that [`Self::recover`] has to write.
    pub async fn open(
        directory: Directory,
        options: OpenOptions,
    ) -> Result<(Self, Option<Vec<(u64, Change)>>)> {
        let found = options.journal.as_ref().map_or(Ok(None), |file| file.open());
        let (mut journal, mut entries) = found
            .map_err(|error| DiskError::Store(format!("failed to open the journal: {error}")))?
            .unzip();
        let key = options.await_handover(&directory, journal.as_ref().map(|it| it.id)).await?;
        key.check_exists(&directory)?;
        let is_read_only = !options.may_write(&key.control);
        journal.take_if(|_| is_read_only || key.is_blank).into_iter().for_each(Journal::remove);
        options.token.map_or(Ok(()), |token| key.check_token(&directory.name, token))?;
        let image = Replay::load(&directory, &key.control).await?.into_image()?;
        let is_current = |journal: &Journal| key.control.journal == Some(journal.id);
        if journal.as_ref().is_some_and(|journal| {
            journal.is_ahead_of(&image.head)
                || is_current(journal) && !journal.continues(&image.head)
        }) {
            return Err(log_went_back());
        }
        journal.take_if(|it| !is_current(it)).into_iter().for_each(Journal::remove);
        entries.take_if(|_| journal.is_none());
        let memory = options.budget.as_ref().map(MemoryBudget::share);
        let mut state = State { size: image.head.size, image, journal, memory, ..State::default() };
        state.observe(&key, None)?;
        let session = Self::new(directory, state, options, None);
        session.reconnects.send_replace(key.control.reconnects);
        Ok((Self { is_read_only, ..session }, entries))
    }

    pub fn of_snapshot(directory: Directory, snapshot: Pinned) -> Result<Self> {
        let image = snapshot.to_image(&directory)?;
        let state = State { size: image.head.size, image, ..State::default() };
        let snapshot = Pinned { image: Checkpoint::default(), ..snapshot };
        Ok(Self::new(directory, state, OpenOptions::default(), Some(snapshot)))
    }

    fn new(
        directory: Directory,
        state: State,
        options: OpenOptions,
        snapshot: Option<Pinned>,
    ) -> Self {
        Self {
            is_read_only: true,
            is_recovery: state.journal.is_some(),
            log: Log::new(directory, state, Arc::clone(&options.metrics)),
            reconnects: watch::Sender::new(0),
            options,
            turn: Mutex::new(snapshot),
            maintenance: CancellationToken::new(),
        }
    }

    /// Takes the disk, and writes the entries of the journal that the log lacks.
    pub async fn recover(self: &Arc<Self>, mut entries: Vec<(u64, Change)>) -> Result<()> {
        self.become_writer().await?;
        let journal = {
            let mut state = self.log.lock()?;
            // This frees the entries that the dead process has stored without noting it.
            state.commit()?;
            let Some(journal) = &state.journal else { return Ok(()) };
            // Entries are filtered only after the fence, because a put of the dead process may have taken effect until then.
            entries
                .retain(|(position, _)| *position > journal.committed_position(&state.image.head));
            if entries.iter().any(|(_, change)| change.range().end > state.size) {
                return Err(log_went_back());
            }
            journal.id
        };
        tracing::info!(
            disk = self.log.directory.name,
            writes = entries.len(),
            "recovering a disk from its journal"
        );
        for (position, change) in entries {
            let add = |state: &mut State| {
                state.open.add(change);
                state.journaled = Some(JournalPosition { journal, position });
            };
            // The entry is in memory already, so waiting for memory would free none.
            self.log.append(0, add).await?;
        }
        Ok(())
    }

    pub async fn watch(self: Arc<Self>) {
        loop {
            let _ = timeout(POLL_INTERVAL, self.log.journal_demand.notified()).await;
            if let Err(error) = self.refresh(false).await {
                tracing::debug!(%error, "failed to check the control key of a disk");
            } else if let Err(error) = self.retry_journal().await {
                tracing::debug!(%error, "failed to start the journal of a disk");
            } else if let Err(error) = self.suspend_or_resume_journal().await {
                tracing::debug!(%error, "failed to suspend or resume the journal of a disk");
            }
        }
    }

    /// Resumes the disk's job after each restore of the OM that has left the log complete. After any other restore, the disk fails.
    pub async fn follow_epochs(self: Arc<Self>, job: Arc<Job>) -> Result<()> {
        loop {
            let (epoch, mut retry) = (job.interrupted().await, Retry::default());
            // A command always fails, because it also relies on checks that it made before it opened the disk.
            if self.options.is_command {
                let text = "the Ozone Manager was restored or recovered since this operation began. Run it again";
                self.log.fail(DiskError::Invalid(text.to_owned()));
            }
            // A reader needs no check here: it checks the log when it takes the disk.
            let has_written = self.log.lock()?.role >= Role::Writer;
            while has_written && let Err(error) = self.log.check_records(None).await {
                drop(self.log.lock()?);
                retry.pause(&self.log.directory, "check a disk after a restore", &error).await;
            }
            job.resume_in(epoch);
        }
    }

    /// Fails if a new client with the token must not be served here.
    pub async fn admit(&self) -> Result<()> {
        if self.log.lock()?.role == Role::Reader && !self.is_read_only {
            self.options.await_handover(&self.log.directory, None).await?;
        }
        self.refresh(true).await
    }

    /// Checks that the session may continue. A writer renews its claim, and records the end of its log in the control key. A reader catches
    /// up with that recorded end or, if `is_exact` is set, with every flush so far.
    pub async fn refresh(&self, is_exact: bool) -> Result<()> {
        let (mut turn, directory) = (self.turn.lock().await, &self.log.directory);
        let refreshed = async {
            if let Some(snapshot) = &mut *turn {
                return snapshot
                    .still_exists(directory)
                    .await?
                    .then_some(())
                    .ok_or(DiskError::Fenced);
            }
            let (role, next) = self.log.lock().map(|state| (state.role, state.image.head.next))?;
            if role >= Role::Writer {
                let record_end = |key: ControlKey| {
                    Ok(Control {
                        log_end: next,
                        is_in_use: role == Role::Writer,
                        ..key.of_writer(self.log.writer)?
                    })
                };
                return self.update_control(record_end).await.map(drop);
            }
            let control = self.update_control(|key| Ok(key.control)).await?;
            // A server of data format 4 does not record the end of its log.
            let is_unrecorded = directory.is_legacy() && control.writer == 0;
            if is_exact || is_unrecorded || control.log_end > next {
                self.adopt(self.catch_up().await?)
            } else {
                Ok(())
            }
        };
        self.fail_if_final(refreshed.await)
    }

    fn fail_if_final(&self, result: Result<()>) -> Result<()> {
        if let Err(error @ (DiskError::Fenced | DiskError::Corrupt(_))) = &result {
            self.log.fail(error.clone());
        }
        result
    }

    async fn update_control(
        &self,
        change: impl Fn(ControlKey) -> Result<Control>,
    ) -> Result<Control> {
        let known = self.log.lock()?.control_generation;
        let checked = |key: ControlKey| {
            self.log.lock()?.observe(&key, known)?;
            let reconnects = key.control.reconnects;
            self.reconnects.send_if_modified(|it| std::mem::replace(it, reconnects) != reconnects);
            // A reader without a token may continue reading when the disk is attached.
            let is_revoked = self.options.token.is_some() && !self.options.may_write(&key.control);
            if is_revoked { Err(DiskError::Fenced) } else { change(key) }
        };
        control::update(&self.log.directory, checked).await
    }

    async fn catch_up(&self) -> Result<Replay> {
        let head = self.log.lock()?.image.head;
        let mut replay = Replay::after(head);
        replay.catch_up(&self.log.directory).await?;
        if replay.head.history == head.history { Ok(replay) } else { Err(DiskError::Fenced) }
    }

    fn adopt(&self, replay: Replay) -> Result<()> {
        let mut state = self.log.lock()?;
        if replay.head.history != state.image.head.history {
            return Err(DiskError::Fenced);
        }
        (state.size, state.checkpointed) =
            (state.size.max(replay.head.size), (replay.checkpoint, 0));
        replay.apply_to(&mut state.image)
    }

    /// Takes the disk, unless this session already has it. The takeover continues if the caller is cancelled.
    pub async fn become_writer(self: &Arc<Self>) -> Result<()> {
        match &mut self.log.lock()?.role {
            Role::Writer => return Ok(()),
            Role::Released => return Err(DiskError::Closed),
            role => *role = Role::Candidate,
        }
        let this = Arc::clone(self);
        let taking = self.log.spawn(async move {
            let _turn = this.turn.lock().await;
            this.fail_if_final(
                through_outages(&this.log.directory, "take a disk", || this.take()).await,
            )
        });
        let taken = taking.await.ok().flatten();
        self.log.lock().and(taken.unwrap_or(Err(DiskError::Closed)))
    }

    async fn take(&self) -> Result<()> {
        let Log { directory, writer, .. } = &*self.log;
        if self.log.lock()?.role != Role::Candidate {
            return Ok(());
        }
        directory.store.check_suitable().await?;
        // Load before claiming, so that a disk that cannot be loaded is left unchanged.
        self.update_control(|key| Ok(key.control)).await?;
        let (mut replay, journal) = (self.catch_up().await?, self.create_journal()?);
        let claim = |ControlKey { control, .. }| match control.journal {
            _ if !self.options.may_write(&control) => Err(DiskError::Fenced),
            other if other != journal && self.is_recovery => Err(DiskError::Fenced),
            other @ Some(_) if other != journal && control.token.is_some() => {
                Err(DiskError::Fenced)
            }
            _ => Ok(Control {
                writer: *writer,
                is_in_use: true,
                expects_client: false,
                journal,
                is_journal_idle: false,
                ..control
            }),
        };
        self.update_control(claim).await?;
        let is_over_quota = takeover::fence(directory, *writer, &mut replay).await?;
        self.adopt(replay)?;
        self.log.update(|state| {
            (state.role, state.quota.is_exceeded) = (Role::Writer, is_over_quota)
        })?;
        self.log.spawn(Arc::clone(&self.log).seal_periodically());
        self.log.spawn(
            self.maintenance
                .clone()
                .run_until_cancelled_owned(maintenance::run(Arc::clone(&self.log))),
        );
        Ok(())
    }

    /// Returns the id of the session's journal, if it can have one.
    fn create_journal(&self) -> Result<Option<u64>> {
        let mut state = self.log.lock()?;
        if let Some(file) = self.options.journal.as_ref().filter(|_| state.journal.is_none()) {
            let disk = &self.log.directory.name;
            let report = |error: &_| tracing::warn!(disk, %error, "failed to create a journal; each write waits for the cluster");
            state.journal = file.create().inspect_err(report).ok();
        }
        Ok(state.journal.as_ref().map(|journal| journal.id))
    }

    /// Gives a writer a new journal if its creation has failed before, or its file was removed.
    /// The control key must name the journal before the journal takes a write.
    async fn retry_journal(&self) -> Result<()> {
        let _turn = self.turn.lock().await;
        let is_missing = self.log.lock().map(|mut state| {
            // Until the log has all of a removed journal, the control key must show that it is needed.
            state.journal.take_if(|journal| journal.detect_removal() && journal.is_empty());
            state.role == Role::Writer && state.journal.is_none()
        })?;
        let Some(file) = self.options.journal.as_ref().filter(|_| is_missing) else {
            return Ok(());
        };
        let journal = file.create().map_err(|error| DiskError::Store(error.to_string()))?;
        let name = |key: ControlKey| {
            Ok(Control { journal: Some(journal.id), ..key.of_writer(self.log.writer)? })
        };
        if let Err(error) =
            through_outages(&self.log.directory, "start a journal", || self.update_control(name))
                .await
        {
            journal.remove();
            return Err(error);
        }
        self.log.update(|state| state.journal = Some(journal))
    }

    /// Records in the control key whether the journal is idle, so that the token of an idle client outlives the journal.
    async fn suspend_or_resume_journal(&self) -> Result<()> {
        let _turn = self.turn.lock().await;
        let (journal, is_journal_idle) = {
            let mut state = self.log.lock()?;
            if state.role != Role::Writer || self.options.token.is_none() {
                return Ok(());
            }
            let Some(journal) = state.journal.as_ref().map(|it| it.id) else { return Ok(()) };
            let is_quiet =
                state.last_write.get_or_insert_with(Instant::now).elapsed() >= IDLE_TIMEOUT;
            let is_empty = state.journal.as_ref().is_some_and(Journal::is_empty);
            state.journal_use = match state.journal_use {
                JournalUse::Active if is_quiet && is_empty => JournalUse::Suspending,
                JournalUse::Suspended if !is_quiet => JournalUse::Resuming,
                JournalUse::Active | JournalUse::Suspended => return Ok(()),
                unfinished => unfinished,
            };
            (Some(journal), state.journal_use == JournalUse::Suspending)
        };
        let record = |key: ControlKey| {
            let own = key.of_writer(self.log.writer)?;
            Ok(Control { journal, is_journal_idle, is_in_use: true, ..own })
        };
        self.update_control(record).await?;
        self.log.lock()?.journal_use =
            if is_journal_idle { JournalUse::Suspended } else { JournalUse::Active };
        Ok(())
    }

    pub fn awaits_writer(&self) -> bool {
        let is_unwritten = self.log.lock().is_ok_and(|state| state.last_write.is_none());
        self.is_recovery && self.options.token.is_none() && is_unwritten
    }

    /// Stores all writes, and records that the disk has no client. Returns whether the session was its writer.
    pub async fn release(&self, may_return: bool) -> Result<bool> {
        if self.log.lock()?.role == Role::Reader {
            return Ok(false);
        }
        let turn = self.turn.lock().await;
        let was_writer = self.log.lock()?.role == Role::Writer;
        self.maintenance.cancel();
        self.log.update(|state| self.log.allow_reserve(state))?;
        self.log.flush().await?;
        let next = self.log.update(|state| {
            state.role = Role::Released;
            state.image.head.next
        })?;
        let released = |key: ControlKey| {
            let own = key.of_writer(self.log.writer);
            Ok(own.map_or(key.control, |own| Control {
                is_in_use: false,
                expects_client: may_return && !own.requires_token,
                journal: None,
                is_journal_idle: false,
                log_end: next.max(own.log_end),
                ..own
            }))
        };
        let updated = through_outages(&self.log.directory, "release a disk", || {
            self.update_control(released)
        })
        .await;
        drop(turn);
        self.fail_if_final(updated.map(drop)).map(|()| was_writer)
    }

    /// Compacts a released disk until that is done or `hurry` is cancelled, and ends its log.
    pub async fn finish(&self, hurry: &CancellationToken) -> Result<()> {
        hurry.run_until_cancelled(Box::pin(maintenance::finish(&self.log))).await;
        self.log.append(0, |state| state.open.event = Some(Event::Close)).await?;
        self.log.flush().await
    }
}

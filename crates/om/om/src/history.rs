//! Keeps this Ozone Manager within its epoch: it deletes nothing on its own during a hold, and stops when it is superseded.
//!
//! SCM is the authority, and the leader announces its epoch there every few seconds. Until SCM has responded, the original
//! history counts as current and any later one as on hold.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures_util::future::join;
use hdds_client::addresses::{self, ScmPort};
use hdds_client::scm::{ScmClient, ScmClientSettings, ScmError};
use hdds_proto::recovery::{
    Cause, Command, Describe, Epoch, METHOD, Request, Response, Retain, Standing,
};
use om_core::epoch;
use ozone_config::Configuration;
use ozone_daemon::tasks;
use ozone_daemon::{durable, removed};
use ozone_db::{DbError, Store};
use ozone_http::diagnosis::{Finding, Kind};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::archive::Origin;
use crate::current::CurrentTables;
use crate::protection_record::ProtectionRecord;
use crate::raft_handle::RaftHandle;
use crate::service::Stopped;
use crate::settings::Settings;
use crate::users;

const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(5);
/// The delay before the epoch is announced again after a failure, or while this OM is not the
/// leader.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a follower, which announces nothing, asks SCM for the protections of backups.
const FOLLOWER_INTERVAL: Duration = Duration::from_secs(60);
/// The retry interval for an SCM that lacks the recovery method, since it logs every such call.
const UNSUPPORTED_INTERVAL: Duration = Duration::from_secs(600);
/// The file that records the epoch whose deletion hold was released locally, for an SCM without the
/// recovery method.
const RELEASED_FILE: &str = "om-released-epoch";

/// SCM's last response to the announcement of this OM's epoch.
#[derive(Clone, Default)]
pub(crate) struct Announced {
    epoch: u64,
    pub is_on_hold: bool,
    /// The last log index of the newest backup, if one was ever begun.
    pub backup_index: Option<u64>,
    /// For how long SCM keeps deleted blocks for this service's archive.
    window_ms: u64,
    /// An administrator has given up the states before this time.
    window_dropped_ms: u64,
    /// When the last protection of a backup expires.
    protected_until_ms: u64,
    origin: Origin,
    /// Containers whose replication config SCM needs.
    pub undescribed: Vec<u64>,
    /// When SCM was last found to lack the recovery method.
    unsupported: Option<Instant>,
}

/// Tracks this OM's epoch with SCM, which decides whether deletions are on hold or the OM is
/// superseded.
pub(crate) struct History {
    settings: Arc<Settings>,
    tables: CurrentTables,
    /// An SCM client that tries each SCM once, without retries.
    scm: ScmClient,
    announced: Mutex<Option<Announced>>,
    pub protections: ProtectionRecord,
    /// Whether this OM was restored with `--inspect`, and so rejects writes.
    pub is_read_only: bool,
    /// Cancelled by [`Self::stop`].
    pub superseded: CancellationToken,
}

impl History {
    pub fn new(
        conf: &Configuration,
        settings: Arc<Settings>,
        tables: CurrentTables,
        cluster_id: &str,
    ) -> anyhow::Result<Self> {
        let scms = addresses::scm_nodes(conf)?;
        let scms = scms.iter().map(|node| node.require(ScmPort::Client));
        let once = ScmClientSettings {
            retry_timeout: Duration::ZERO,
            retries_min: 0,
            ..ScmClientSettings::read(conf)?
        };
        let scm = ScmClient::of_nodes(
            scms.collect::<Result<_, _>>()?,
            once,
            conf,
            &users::process_user(),
        )?;
        scm.expect_cluster(cluster_id);
        let cause = epoch::read(&**tables.get().store(), &settings.service)?.cause();
        let (announced, superseded) = Default::default();
        let is_read_only = cause == Cause::Inspection;
        let protections = ProtectionRecord::read(&settings.directory);
        Ok(Self { settings, tables, scm, announced, protections, is_read_only, superseded })
    }

    pub fn epoch(&self) -> Result<Epoch, DbError> {
        let tables = self.tables.get();
        let store: &dyn Store = &**tables.store();
        epoch::read(store, &self.settings.service)
    }

    /// Whether lifecycle rules, trash, expiry, conversions and block deletion must wait.
    pub fn is_on_hold(&self) -> bool {
        let Ok(epoch) = self.epoch() else { return true };
        let announced = self.announced.lock();
        let known = announced.as_ref().filter(|it| it.epoch == epoch.number);
        known.map_or(epoch.number != 0, |it| it.is_on_hold)
    }

    /// Whether the last announcement found a hold, which only an administrator ends. Does no I/O.
    pub fn awaits_release(&self) -> bool {
        self.announced.lock().as_ref().is_some_and(|it| it.is_on_hold)
    }

    /// Whether SCM's last response was that this epoch is the current one, without a hold. Does no I/O.
    pub fn is_confirmed(&self) -> bool {
        self.announced.lock().as_ref().is_some_and(|it| !it.is_on_hold)
    }

    /// The beginning of the epoch that was last announced. Does no I/O.
    pub fn origin(&self) -> Origin {
        self.announced.lock().as_ref().map(|it| it.origin.clone()).unwrap_or_default()
    }

    /// The service's retention time, by SCM's last response.
    pub fn retention_ms(&self) -> u64 {
        self.announced.lock().as_ref().map_or(0, |it| it.window_ms)
    }

    /// When the last protection of a backup expires, by SCM's last response; 0 if there is none.
    pub fn protected_until_ms(&self) -> u64 {
        self.announced.lock().as_ref().map_or(0, |it| it.protected_until_ms)
    }

    /// The time before which an administrator has given up all states, by SCM's last response.
    pub fn window_dropped_ms(&self) -> u64 {
        self.announced.lock().as_ref().map_or(0, |it| it.window_dropped_ms)
    }

    /// Tells SCM the retention time, if its last response had another. A trial restore, which is on hold, must not shorten it.
    pub async fn state_window(&self) -> Result<(), Stopped> {
        let window_ms = self.settings.archive.window_ms();
        let is_stale = self.announced.lock().as_ref().map_or(
            window_ms > 0 && !self.is_read_only,
            |announced| {
                announced.unsupported.is_none()
                    && (announced.window_ms < window_ms
                        || announced.window_ms > window_ms && !announced.is_on_hold)
            },
        );
        if is_stale {
            self.send(Command::Retain(Retain {
                service: Some(self.settings.service.clone()),
                window_ms,
            }))
            .await?;
        }
        Ok(())
    }

    /// Whether SCM's last response listed containers that need a description.
    pub fn has_undescribed_containers(&self) -> bool {
        self.announced.lock().as_ref().is_some_and(|it| !it.undescribed.is_empty())
    }

    /// Returns the diagnosis finding for read-only mode, or for a deletion hold that SCM does not
    /// know.
    pub fn finding(&self) -> Option<Finding> {
        let is_unknown_to_scm = self
            .announced
            .lock()
            .as_ref()
            .is_some_and(|it| it.unsupported.is_some() && it.is_on_hold);
        let kind = if self.is_read_only { Kind::ReadOnly } else { Kind::OnHold };
        (self.is_read_only || is_unknown_to_scm).then(|| Finding::new(kind, ""))
    }

    /// Sends a recovery command to SCM. Returns `None` if SCM lacks the method.
    pub async fn send(&self, command: Command) -> Result<Option<Response>, ScmError> {
        self.scm.call_extension(METHOD, &Request::from(command)).await
    }

    /// Announces this OM's epoch to SCM, and records whether it is current, on hold or superseded.
    pub async fn announce(&self) -> Result<Announced, Stopped> {
        let epoch = self.epoch()?;
        let origin = Origin::read(&**self.tables.get().store())?;
        let mut announced =
            Announced { epoch: epoch.number, origin, is_on_hold: true, ..Default::default() };
        if self.is_read_only {
            return Ok(announced);
        }
        let unsupported = self.announced.lock().as_ref().and_then(|it| it.unsupported);
        let unsupported = unsupported.filter(|since| since.elapsed() < UNSUPPORTED_INTERVAL);
        let response = match unsupported {
            Some(_) => None,
            None => {
                let sent = self.send(Command::Announce(epoch.clone()));
                let last = "timed out".to_owned();
                let timeout = |_| ScmError::Unavailable { tries: 1, last };
                tokio::time::timeout(ANNOUNCE_TIMEOUT, sent).await.map_err(timeout)??
            }
        };
        match response {
            Some(response) => {
                let service = response.state.service(&epoch.service);
                announced.backup_index =
                    service.and_then(|it| Some(it.newest_backup.as_ref()?.om_index));
                announced.window_ms =
                    response.state.service(&self.settings.service).map_or(0, |it| it.window_ms);
                announced.window_dropped_ms = response.state.window_dropped_ms;
                let backups = response.state.protections.iter().filter(|it| it.is_backup());
                announced.protected_until_ms = backups.map(|it| it.until_ms).max().unwrap_or(0);
                self.protections.update(&response.state).await;
                announced.is_on_hold = response.standing() != Standing::Current;
                if response.standing() == Standing::Superseded {
                    let Epoch { number, service, .. } = &epoch;
                    self.stop(format!(
                        "its epoch {number} of {service} was replaced by a restore or recovery"
                    ))
                    .await;
                } else {
                    announced.undescribed = response.undescribed_containers;
                }
            }
            None => {
                announced.unsupported = unsupported.or(Some(Instant::now()));
                announced.is_on_hold = epoch.number != 0 && !self.was_released(&epoch).await;
            }
        }
        let before = self.announced.lock().replace(announced.clone());
        match (before.is_some_and(|it| it.is_on_hold), announced.is_on_hold) {
            (false, true) => {
                tracing::warn!("deletions are on hold until `ozone admin recovery release`")
            }
            (true, false) => tracing::info!("the hold on deletions was released"),
            _ => {}
        }
        Ok(announced)
    }

    /// Announces the epoch even to an SCM that lacked the recovery method, since it may have been
    /// replaced.
    pub async fn announce_now(&self) -> Result<Announced, Stopped> {
        self.announced.lock().iter_mut().for_each(|it| it.unsupported = None);
        self.announce().await
    }

    fn released_file(&self) -> PathBuf {
        self.settings.directory.join(RELEASED_FILE)
    }

    async fn was_released(&self, epoch: &Epoch) -> bool {
        let path = self.released_file();
        let text = tasks::spawn_blocking(move || std::fs::read_to_string(path)).await;
        matches!(text, Ok(Ok(text)) if text.trim().parse() == Ok(epoch.number))
    }

    /// Ends the hold on this member, for an SCM that keeps no holds.
    pub async fn release_locally(&self) -> anyhow::Result<()> {
        let (path, text) = (self.released_file(), format!("{}\n", self.epoch()?.number));
        let written = tasks::spawn_blocking(move || durable::replace(&path, text.as_bytes()));
        written.await?.with_context(|| format!("failed to write {RELEASED_FILE}"))
    }

    /// Stops this OM, whose state is not the latest of its service, and keeps it from starting until it is restored.
    pub async fn stop(&self, reason: String) {
        tracing::error!("this Ozone Manager stops: {reason}");
        let directory = self.settings.directory.clone();
        let noted = tasks::spawn_blocking(move || removed::note(&directory, "om", &reason));
        if let Ok(Err(error)) = noted.await {
            tracing::error!(%error, "failed to record that this member was removed");
        }
        self.superseded.cancel();
    }

    /// Keeps former members from electing a leader among themselves. An SCM that is down does not prevent a start.
    ///
    /// # Errors
    /// The epoch is superseded.
    pub async fn check_at_start(&self) -> anyhow::Result<()> {
        // An empty member has no epoch yet.
        if self.tables.get().flushed()?.is_some()
            && let Err(error) = self.announce().await
        {
            tracing::debug!(%error, "failed to announce the epoch");
        }
        removed::check(&self.settings.directory, "om")
    }

    /// Announces the epoch to SCM periodically while this OM leads, until `stop` is cancelled.
    pub async fn watch(self: Arc<Self>, raft: Arc<RaftHandle>, stop: CancellationToken) {
        let watching = async {
            loop {
                let is_answered = raft.check_leader().is_ok()
                    && self.announce().await.is_ok()
                    && self.state_window().await.is_ok();
                let interval = if is_answered { ANNOUNCE_INTERVAL } else { RETRY_INTERVAL };
                aligned_timers::tick(interval).await;
            }
        };
        stop.run_until_cancelled(join(watching, self.follow_protections(&raft))).await;
    }

    /// Keeps the record of the protections current while this OM does not lead, since the release after a loss of SCM asks all members.
    async fn follow_protections(&self, raft: &RaftHandle) {
        loop {
            aligned_timers::tick(FOLLOWER_INTERVAL).await;
            if raft.check_leader().is_err() && !self.update_protections().await {
                aligned_timers::tick(UNSUPPORTED_INTERVAL).await;
            }
        }
    }

    /// Updates the record of the protections, if SCM responds. Returns false if SCM lacks the method.
    pub async fn update_protections(&self) -> bool {
        if self.is_read_only {
            return true;
        }
        // An empty description changes nothing, and unlike a query it needs no administrator and no scan of the deletion queue.
        let sent = self.send(Command::Describe(Describe::default()));
        match tokio::time::timeout(ANNOUNCE_TIMEOUT, sent).await {
            Ok(Ok(Some(response))) => self.protections.update(&response.state).await,
            Ok(Ok(None)) => return false,
            _ => {}
        }
        true
    }
}

//! The Ozone Manager's side of the archive, whose format and rules are in [`om_archive`].
//!
//! | file | job |
//! |---|---|
//! | `settings` | what the operator sets |
//! | `member` | what is archived of this OM |
//! | `leader` | how a follower learns what the leader has archived |
//! | `tokens` | access to the blocks in a secure cluster |
//! | `admin` | the requests of administrators |
//! | `report` | what `status` and the metrics show |
//! | `origin` | which state a restore has taken |
//! | `stale` | stops a leader whose state is older than the archive |
//! | `fetch` | the archive as a stopped OM's commands read it |

mod admin;
pub(crate) mod fetch;
mod leader;
mod member;
mod origin;
mod report;
pub(crate) mod revoked;
mod settings;
mod stale;
pub(crate) mod survey;
mod tokens;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join3;
use hdds_client::scm::{ScmClient, ScmError};
use hdds_proto::recovery::{Command, Retain, Sender};
use om_archive::{Archiver, Hdds, HddsSettings, Reader, Status, Unsupported};
use ozone_config::Configuration;
use ozone_daemon::tasks;
use ozone_http::diagnosis::NoArchive;
use prost::Message;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

pub(crate) use leader::ARCHIVED_INDEX;
pub(crate) use member::Recording;
pub(crate) use origin::Origin;
pub(crate) use settings::{ArchiveSettings, DEFAULT_MARK, archives_by_default};

use crate::database;
use crate::ha::change::Membership;
use crate::ids::now_ms;
use crate::parts::Opened;
use crate::service::Stopped;
use leader::LeaderClient;
use member::OwnMember;
use tokens::ArchiveTokens;

/// How long a round of deletions waits for the archive.
const DELETION_WAIT: Duration = Duration::from_secs(10);
/// How long a stopping process waits for the archive.
const EXIT_WAIT: Duration = Duration::from_secs(2);
/// The pause before a disabled archive is marked again after a failure.
const MARK_PAUSE: Duration = Duration::from_secs(2);
/// How often the leader checks whether a disabled archive has expired, unless an administrator has given up states.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(3_600);
/// How often a member that has work for the leader checks whether it leads.
const LEADER_INTERVAL: Duration = Duration::from_secs(5);

/// The archive of this OM's service. It can be examined even if this OM does not write to it.
pub(crate) struct Archive {
    pub blocks: Hdds,
    reader: Reader,
    member: Arc<OwnMember>,
    archiver: Option<Archiver>,
    /// This lock keeps the mark of a disabled archive from being written after the archive was deleted.
    marking: tokio::sync::Mutex<()>,
}

impl Archive {
    pub fn new(
        conf: &Configuration,
        opened: &Opened<'_>,
        membership: Arc<Membership>,
        scm: ScmClient,
    ) -> anyhow::Result<Self> {
        let (settings, history) = (&opened.settings, opened.history.clone());
        let tokens = opened.security.as_ref().map(|security| {
            ArchiveTokens::new(
                security.secrets.clone(),
                &security.settings,
                opened.settings.clock.clone(),
            )
        });
        let blocks = Hdds::new(HddsSettings {
            service: settings.service.clone(),
            replication: settings.archive.replication,
            scm,
            scm_blocks: opened.scm_blocks.clone(),
            datanodes: opened.datanodes.clone(),
            tokens: tokens.map(|it| Arc::new(it) as _),
            sender: Arc::new(move || Ok(Sender { epoch: Some(history.epoch()?) }.encode_to_vec())),
            is_thorough: false,
        });
        let reader = reader(conf, &settings.service, &blocks)?;
        let member = Arc::new(OwnMember {
            settings: settings.clone(),
            raft: opened.raft.clone(),
            history: opened.history.clone(),
            upgrade: opened.storage.installer.upgrade.clone(),
            tables: membership.tables.clone(),
            leader: LeaderClient::new(membership)?,
        });
        let recording =
            opened.storage.installer.recording.as_ref().filter(|_| !opened.history.is_read_only);
        let archiver = recording.map(|recording| {
            Archiver::new(
                reader.clone(),
                recording.recorder.clone(),
                member.clone(),
                settings.archive.policy,
            )
        });
        Ok(Self { blocks, reader, member, archiver, marking: Default::default() })
    }

    /// Archives until `stop` is cancelled, and briefly afterwards for the last changes.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        let Some(archiver) = &self.archiver else {
            if let Some(NoArchive { cause, advice: Some(advice), .. }) = self.absence() {
                tracing::warn!("the namespace is not archived: {cause}; {advice}");
            }
            let marking = async {
                while let Err(error) = self.mark_disabled().await {
                    tracing::debug!(
                        "failed to mark the archive as disabled; will retry: {error:#}"
                    );
                    tokio::time::sleep(MARK_PAUSE).await;
                }
                if self.member.settings.archive.is_decided {
                    self.expire_disabled().await;
                }
            };
            stop.run_until_cancelled(marking).await;
            return;
        };
        let stopping = async {
            stop.cancelled().await;
            // Changes that are not archived in time stay in the journal.
            if archiver.status().is_restorable {
                drop(self.catch_up(archiver, EXIT_WAIT).await);
            }
        };
        tokio::select! {
            _ = join3(archiver.run(), self.retire_former_service(archiver), self.stop_if_stale(archiver)) => {}
            () = stopping => {}
        }
    }

    /// Returns after a pause, once this OM leads and there is no hold.
    async fn next_turn(&self) {
        loop {
            aligned_timers::tick(LEADER_INTERVAL).await;
            if self.member.raft.check_leader().is_ok() && self.member.history.is_confirmed() {
                return;
            }
        }
    }

    /// Ends the retention time of another service, and returns whether it had one. What SCM has kept so far stays until it expires.
    async fn end_retention(&self, service: &str) -> Result<bool, ScmError> {
        let retain =
            |service| self.member.history.send(Command::Retain(Retain { service, window_ms: 0 }));
        let state = retain(None).await?.unwrap_or_default().state;
        let has_retention = state.service(service).is_some_and(|it| it.window_ms > 0);
        if has_retention {
            retain(Some(service.to_owned())).await?;
        }
        Ok(has_retention)
    }

    /// Ends the retention time that SCM has under the service's former id, once SCM has a retention time under the present id.
    async fn retire_former_service(&self, archiver: &Archiver) {
        let (former, history) = (archiver.former_service().await, &self.member.history);
        loop {
            self.next_turn().await;
            if history.state_window().await.is_ok() && self.end_retention(&former).await.is_ok() {
                return;
            }
        }
    }

    /// Returns when nothing is left of an archive that the operator has turned off.
    async fn expire_disabled(&self) {
        let (member, mut checked) = (&self.member, None::<(Instant, u64)>);
        loop {
            self.next_turn().await;
            let dropped_ms = member.history.window_dropped_ms();
            if checked.is_some_and(|(at, ms)| at.elapsed() < EXPIRY_INTERVAL && ms == dropped_ms) {
                continue;
            }
            let now_ms = member.settings.clock.now().earliest_ms();
            match self.reader.expire_disabled(&member.raft.peer_ids(), now_ms).await {
                Ok(true) => return,
                Ok(false) => checked = Some((Instant::now(), dropped_ms.min(now_ms))),
                Err(error) if error.is::<Unsupported>() => return,
                Err(error) => {
                    tracing::debug!("failed to expire the archive; will retry: {error:#}")
                }
            }
        }
    }

    /// Returns once the archive has everything that is applied, so that a restore cannot bring back a key whose blocks are freed
    /// next, and once SCM knows the retention time.
    pub async fn before_freeing(&self) -> Result<(), Stopped> {
        self.member.history.state_window().await?;
        let Some(archiver) = &self.archiver else { return Ok(()) };
        self.catch_up(archiver, DELETION_WAIT).await
    }

    async fn catch_up(&self, archiver: &Archiver, patience: Duration) -> Result<(), Stopped> {
        let tables = self.member.tables.clone();
        let flush =
            move || tables.buffer.write_applied().and_then(|()| tables.current.get().flushed());
        let waiting = async {
            let applied = tasks::spawn_blocking(flush).await??.ok_or(Stopped::NotArchived)?;
            archiver.await_archived(applied.index).await;
            Ok(())
        };
        timeout(patience, waiting).await.unwrap_or(Err(Stopped::NotArchived))
    }

    /// `None` if this OM does not archive.
    fn status(&self) -> Option<Status> {
        self.archiver.as_ref().map(Archiver::status).filter(|status| !status.is_dormant)
    }

    /// The response to [`ARCHIVED_INDEX`].
    pub fn archived_index(&self) -> u64 {
        self.archiver.as_ref().and_then(Archiver::restorable_index).unwrap_or(0)
    }

    pub fn is_enabled(&self) -> bool {
        self.status().is_some()
    }

    /// Whether a restore would take the state of an earlier epoch or stream, whose keys may refer to other blocks.
    pub fn lacks_checkpoint(&self) -> bool {
        self.status().is_some_and(|it| !it.is_restorable && !it.is_suspended)
    }

    /// If this OM has archived before, records that it no longer does.
    async fn mark_disabled(&self) -> anyhow::Result<()> {
        let _marking = self.marking.lock().await;
        let database = database::path(&self.member.settings.directory);
        self.reader.mark_disabled(&database, now_ms()).await
    }

    /// Keeps this member's stream from being restored.
    pub async fn mark_diverged(&self) {
        let Some(archiver) = &self.archiver else { return };
        let marked = timeout(EXIT_WAIT, archiver.mark_diverged()).await;
        if let Err(error) = marked.map_err(anyhow::Error::from).flatten() {
            tracing::error!("failed to mark this member's archive as diverged: {error:#}");
        }
    }
}

fn reader(conf: &Configuration, service: &str, blocks: &Hdds) -> anyhow::Result<Reader> {
    let keys = settings::keys(conf)?;
    Ok(Reader {
        service: service.to_owned(),
        blocks: Arc::new(blocks.clone()),
        keys: Arc::new(keys),
    })
}

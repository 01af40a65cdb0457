//! Builds an `om.db` from the archive, with an Ozone Manager's configuration and credentials but without its process.

use std::fs::{self, File};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use futures_util::future::LocalBoxFuture;
use hdds_client::scm::{ScmBlockClient, ScmClient};
use hdds_client::security::{ScmSecurityClient, SecretKeySource, SecuritySettings, Service};
use hdds_client::{BlockSettings, Datanodes};
use hdds_proto::recovery::{Command, METHOD, Request, RequestHold, Response, Retain};
use om_archive::{Fetched, Hdds, HddsSettings, Progress, Reader, Target, Wanted};
use om_core::{Agreed, tables};
use om_proto::fsck::Referrer;
use ozone_config::Configuration;
use ozone_daemon::recovery::lock_private_directory;
use ozone_daemon::tasks;
use ozone_db_rocks::{RocksSettings, RocksStore};
use ozone_transport::{Credentials, Dialer, Peers};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::tokens::ArchiveTokens;
use crate::ids::now_ms;
use crate::reference_scan::scan_all;
use crate::settings::Settings;
use crate::{database, users};

/// The directory for the download, beside `om.db`.
const FOLDER: &str = "om.db.from-archive";
/// A new SCM has no secret key before it leads.
const SECRET_KEY_WAIT: Duration = Duration::from_secs(30);
/// The size of RocksDB's cache and of each write buffer. A replay reads no row, and its memory must not grow with the namespace.
const BUFFER_BYTES: usize = 8 << 20;
/// The extension of the retention time that allows for a download, and for the operator to start the restored OM.
const WINDOW_EXTENSION_MS: u64 = 7 * 86_400_000;

/// What to fetch from the archive.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ArchiveQuery {
    /// The cluster that SCM must belong to.
    pub cluster_id: Option<String>,
    /// The OM service, if it is not the configured one.
    pub service: Option<String>,
    /// Whether to use the cluster's only archive if the configured service has none.
    pub accepts_any_service: bool,
    /// Selects the last state up to this time, in milliseconds since 1970.
    pub at_ms: Option<u64>,
    /// Restricts the choice to this epoch.
    pub epoch: Option<u64>,
    /// Restricts the choice to this stream.
    pub stream: Option<u64>,
    /// Whether to go on although the archive may be incomplete.
    pub force: bool,
    /// How long to wait for datanodes to register.
    pub patience: Duration,
    /// Where to download, if not beside `om.db`.
    pub directory: Option<PathBuf>,
    /// Whether to tell a rebuilt SCM which containers belong to the archive, so that the members which join next write an archive too.
    pub describes_containers: bool,
    /// Whether SCM must hold deletions, because the state will replace that of the stopped service and needs its blocks until then.
    pub holds_deletions: bool,
    /// Whether to only choose the state, without downloading it.
    pub is_dry_run: bool,
    /// Whether a failure removes the download. A test may run as another user, whose directory would make a later restore fail.
    pub is_temporary: bool,
}

/// The download directory, which is locked while this value lives.
struct Folder {
    path: PathBuf,
    is_temporary: bool,
    _lock: File,
}

impl Folder {
    fn lock(path: &Path, is_temporary: bool) -> anyhow::Result<Self> {
        let lock = lock_private_directory(path, "lock")?;
        let _lock = lock.context("another command is downloading the archive")?;
        Ok(Self { path: path.to_owned(), is_temporary, _lock })
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if self.is_temporary {
            drop(fs::remove_dir_all(&self.path));
        }
    }
}

/// A state from the archive, on this machine. Its downloads stay for another attempt until it is [removed](Self::remove).
pub struct Archived {
    pub(crate) fetched: Fetched,
    /// `None` in a dry run.
    folder: Option<Folder>,
}

impl Archived {
    /// Downloads and verifies a state. This does blocking disk I/O, so the runtime must have no other work on this thread.
    ///
    /// # Errors
    /// The archive is missing, incomplete or forged; or SCM or the disk failed.
    pub fn fetch<'a>(
        conf: &'a Configuration,
        query: &'a ArchiveQuery,
        report: &'a dyn Fn(Progress<'_>),
    ) -> LocalBoxFuture<'a, anyhow::Result<Self>> {
        // The future is boxed so that it is compiled in this crate, and not in its unoptimized caller.
        Box::pin(fetch(conf, query, report))
    }

    /// Lines for the operator: the defects of the archive, and up to which moment the state goes.
    pub fn description(&self) -> Vec<String> {
        let Fetched { writer, end, warnings, .. } = &self.fetched;
        let seconds = now_ms().saturating_sub(end.time_ms) / 1_000;
        let reached = format!(
            "The state has all changes up to {} ({} h {} min {} s ago): log entry {} of {} in epoch {} of {}",
            om_archive::utc(end.time_ms),
            seconds / 3_600,
            seconds / 60 % 60,
            seconds % 60,
            end.index,
            writer.node,
            writer.epoch,
            writer.service
        );
        warnings.iter().map(|warning| format!("Warning: {warning}")).chain([reached]).collect()
    }

    /// Visits every block reference, and returns the read errors. Does blocking I/O.
    ///
    /// # Errors
    /// The database cannot be opened.
    pub fn scan(&self, visit: &mut dyn FnMut(Referrer)) -> anyhow::Result<Vec<String>> {
        let directory = &self.fetched.directory;
        scan_all(&database::path(directory), directory, &Agreed::default(), &mut |referrer| {
            visit(referrer);
            ControlFlow::Continue(())
        })
    }

    /// Removes what was downloaded and not put to use.
    ///
    /// # Errors
    /// The disk failed.
    pub fn remove(self) -> anyhow::Result<()> {
        let Some(mut folder) = self.folder else { return Ok(()) };
        // Once the directory is gone, another command may create it.
        folder.is_temporary = false;
        fs::remove_dir_all(&folder.path)
            .with_context(|| format!("failed to remove {}", folder.path.display()))
    }
}

/// Access to the archive that a query names.
pub(super) struct Connection {
    pub scm: ScmClient,
    pub reader: Reader,
    pub cluster_id: String,
    own: Hdds,
    _renewal: Option<AbortOnDropHandle<()>>,
}

impl Connection {
    pub async fn open(conf: &Configuration, query: &ArchiveQuery) -> anyhow::Result<Self> {
        let settings = Settings::read(conf)?;
        let (access, renewal) = connect(conf, &settings).await?;
        let cluster_id = access.scm.get_scm_info().await.context("failed to reach SCM")?.cluster_id;
        let bare = |id: &str| id.trim().trim_start_matches("CID-").to_ascii_lowercase();
        ensure!(
            query.cluster_id.as_ref().is_none_or(|wanted| bare(wanted) == bare(&cluster_id)),
            "the running SCM belongs to another cluster, {cluster_id}. If it was initialized by mistake, stop it and repeat this command"
        );
        let mut service = query.service.clone().unwrap_or_else(|| settings.service.clone());
        let (scm, mut own) = (access.scm.clone(), Hdds::new(access));
        if query.service.is_none() && query.accepts_any_service {
            let mut listing = om_archive::Blocks::list(&own).await?;
            if listing.blocks.is_empty() && listing.other_services.len() == 1 {
                service = listing.other_services.pop_first().unwrap_or(service);
            }
        }
        own = own.of_service(&service);
        Ok(Self {
            scm,
            reader: super::reader(conf, &service, &own)?,
            cluster_id,
            own,
            _renewal: renewal,
        })
    }
}

async fn fetch(
    conf: &Configuration,
    query: &ArchiveQuery,
    report: &dyn Fn(Progress<'_>),
) -> anyhow::Result<Archived> {
    let settings = Settings::read(conf)?;
    if let Some(at_ms) = query.at_ms.filter(|at_ms| *at_ms > now_ms()) {
        bail!("--at {} is in the future; check its time zone", om_archive::utc(at_ms));
    }
    let folder = query.directory.as_ref().unwrap_or(&settings.directory).join(FOLDER);
    let lock = (!query.is_dry_run).then(|| Folder::lock(&folder, query.is_temporary)).transpose();
    let lock = lock.with_context(|| format!("failed to use {}", folder.display()))?;
    let Connection { scm, own, reader, cluster_id, _renewal } =
        Connection::open(conf, query).await?;
    let ArchiveQuery { at_ms, epoch, stream, force, patience, .. } = *query;
    let absent_max = settings.archive.replication.required_nodes() / 2;
    let limits = RocksSettings {
        block_cache_bytes: BUFFER_BYTES,
        write_buffer_bytes: BUFFER_BYTES,
        ..RocksSettings::default()
    };
    let target = Target {
        directory: lock.as_ref().map(|_| &*folder),
        open: &|directory| Ok(Arc::new(database::open_store(directory, limits.clone())?)),
        tables: &tables::ALL,
        patience,
        report,
    };
    let wanted = || Wanted { at_ms, epoch, stream, now_ms: now_ms(), absent_max, force };
    if query.holds_deletions && at_ms.is_some() && !query.is_dry_run {
        // Check the time with a dry run first, so that a rejected time leaves no hold behind.
        reader.fetch(&wanted(), &Target { directory: None, ..target }).await?;
        hold_deletions(&scm, &reader.service).await.context("failed to hold the deletions")?;
    }
    let fetched = reader.fetch(&wanted(), &target).await?;
    ensure!(
        fetched.cluster_id == cluster_id,
        "the archive is of the cluster {}, but SCM of {cluster_id}",
        fetched.cluster_id
    );
    if lock.is_some() {
        RocksStore::open_read_only(&database::path(&fetched.directory), &tables::ALL, &limits)?
            .verify()
            .context("the archived om.db is corrupt")?;
    }
    if query.describes_containers {
        own.describe_containers().await?;
    }
    Ok(Archived { fetched, folder: lock })
}

/// Keeps the state from expiring before the restored OM starts. An SCM of an earlier release gets a longer retention time
/// instead, which an OM resets once it is not on hold.
pub(super) async fn hold_deletions(scm: &ScmClient, service: &str) -> anyhow::Result<()> {
    let send = async |command| scm.call_extension::<Response>(METHOD, &Request { command }).await;
    let Response { state, kept, .. } =
        send(Some(Command::Hold(RequestHold {}))).await?.unwrap_or_default();
    if let Some(known) = state.service(service).filter(|it| kept.is_none() && it.window_ms > 0) {
        let (service, window_ms) =
            (Some(service.to_owned()), known.window_ms.saturating_add(WINDOW_EXTENSION_MS));
        send(Some(Command::Retain(Retain { service, window_ms }))).await?;
    }
    Ok(())
}

/// Connects to SCM. In a secure cluster, also returns the task that keeps the secret key for tokens up to date.
async fn connect(
    conf: &Configuration,
    settings: &Settings,
) -> anyhow::Result<(HddsSettings, Option<AbortOnDropHandle<()>>)> {
    let mut conf = SecuritySettings::logged_in(conf, Service::OzoneManager, &settings.rpc.host)?;
    conf.set("hdds.scmclient.max.retry.timeout", "30s");
    let (mut dialer, mut tokens, mut renewal) = (Dialer::default(), None, None);
    if let Some(security) = SecuritySettings::read(&conf)? {
        let scm = ScmSecurityClient::from_conf(&conf, Service::OzoneManager)?;
        let (secrets, began) = (SecretKeySource::new(scm.clone(), &security), Instant::now());
        while let Err(error) = secrets.refetch().await {
            ensure!(
                began.elapsed() < SECRET_KEY_WAIT,
                "failed to get the key for block tokens from SCM: {error}"
            );
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        if security.tls {
            let credentials = Credentials::default();
            credentials.set_roots(scm.roots().await?);
            dialer = Dialer::secure(credentials.client(Peers::Anybody)?);
        }
        renewal = Some(AbortOnDropHandle::new(tasks::spawn(
            secrets.clone().run(CancellationToken::new()),
        )));
        tokens = Some(Arc::new(ArchiveTokens::new(secrets, &security, Default::default())) as _);
    }
    let access = HddsSettings {
        service: settings.service.clone(),
        replication: settings.archive.replication,
        scm: ScmClient::from_conf(&conf, &users::process_user())?,
        scm_blocks: ScmBlockClient::from_conf(&conf, &users::process_user())?,
        datanodes: Datanodes::dialled_by(BlockSettings::load(&conf)?, dialer),
        tokens,
        sender: Arc::new(|| bail!("a restore deletes nothing")),
        is_thorough: true,
    };
    Ok((access, renewal))
}

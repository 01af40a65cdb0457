//! Starting and stopping an SCM.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures_util::future::BoxFuture;
use hadoop_auth::Login;
use hadoop_rpc::server::{Protocol, RpcServer, ServerSettings};
use hdds_client::scm::ScmBlockClient;
use hdds_client::security::{SecuritySettings, Service as Daemon};
use hdds_types::network::DEFAULT_RACK;
use multiraft::{GroupId, Leadership, MultiRaft, Role};
use ozone_config::Configuration;
use ozone_daemon::audit::AuditLog;
use ozone_daemon::racks::ClientRacks;
use ozone_daemon::{diverged, durable, permissions, recovery};
use ozone_db::Store;
use ozone_http::suspension::Suspension;
use ozone_http::{HttpServer, PageClient, digests};
use ozone_reconfig::Interval;
use ozone_transport::{Credentials, Dialer, Peers};
use scm_core::ledger::load::local_id_start;
use scm_core::{Core, Identity, Ledger, Millis, tables};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::authorization::RULES;
use crate::clock::Clock;
use crate::ha::checkpoint::{self, Checkpoints};
use crate::ha::{HaManager, agreement, change};
use crate::machine::{Machine, Machines};
use crate::replicate::RaftReplicator;
use crate::rpc::{
    self, BlockProtocol, DatanodeProtocol, LocationProtocol, Service, audit, finalize,
};
use crate::security::{self, RootOrigin, Secrets, Security};
use crate::settings::ScmSettings;
use crate::shared::{Shared, drive};
use crate::{database, http, log_check, restore};
use crate::{reconfig, services, storage};

/// Ports open at the latest after this, even when the ring has no leader yet; callers are then told so.
const LEADER_WAIT: Duration = Duration::from_secs(10);

const LOCATION: &str = "org.apache.hadoop.hdds.scm.protocol.StorageContainerLocationProtocol";
const DATANODE: &str = "org.apache.hadoop.ozone.protocol.StorageContainerDatanodeProtocol";
const BLOCK: &str = "org.apache.hadoop.hdds.scm.protocol.ScmBlockLocationProtocol";

/// A running SCM.
pub struct Scm {
    identity: Identity,
    pub(crate) shared: Arc<Shared>,
    machine: Arc<Machine>,
    ha: HaManager,
    client: RpcServer,
    datanode: RpcServer,
    block: RpcServer,
    /// In a secure cluster.
    certificates: Option<RpcServer>,
    http: HttpServer,
    pages: http::Pages,
    /// Services first, the driver after them.
    stop_services: CancellationToken,
    stop_driver: CancellationToken,
    tasks: TaskTracker,
    driver: tokio::task::JoinHandle<()>,
}

impl Scm {
    /// Starts an SCM that was initialized; returns when its ports are listening.
    ///
    /// # Errors
    /// Not initialized, a setting is malformed, the database or a port cannot be opened.
    pub fn start(conf: &Configuration) -> BoxFuture<'_, anyhow::Result<Self>> {
        // Boxed: compiled here once, and not again in every crate that awaits it.
        Box::pin(Self::open(conf))
    }

    async fn open(conf: &Configuration) -> anyhow::Result<Self> {
        let settings = ScmSettings::read(conf)?;
        let conf = &SecuritySettings::logged_in(conf, Daemon::Scm, &settings.host)?;
        let (base, version) = storage::require(conf)?;
        let identity = Identity { cluster_id: version.cluster_id, scm_id: version.scm_id };
        let group = storage::raft_group(&identity.cluster_id)?;
        let clock = Clock::start();

        let opening = Opening {
            database: ScmSettings::database(&base),
            ratis: settings.ratis_directory.clone(),
            group,
            layout: version.layout_version,
            clock,
        };
        diverged::check(&base, "scm")?;
        ozone_daemon::removed::check(&base, "scm")?;
        recovery::check(&base, "scm")?;
        database::recover(&opening.database)?;
        let is_first = version.first_scm == identity.scm_id;
        let founds_group = is_first && !(version.has_run && opening.has_lost_log(&settings)?);
        let opened = tokio::task::spawn_blocking(move || opening.open()).await?;
        let (store, ledger) = opened.context("failed to load the state of SCM from disk")?;
        let voters = restore::voters(&settings.ratis_directory, group);
        let origin =
            RootOrigin::read(&*store, &ledger, &identity.scm_id, &version.first_scm, &voters)?;
        let seed = rand::random();
        let rules = settings.rules.clone();
        let core = Core::new(identity.clone(), rules, ledger, seed, clock.now());
        let (shared, calls) = Shared::new(core, clock);
        let version_file = version.directory;
        if settings.members.len() > 1 {
            digests::identify_program();
        }
        let secrets = Secrets::open(conf)?;
        let (file, keys) = (version_file.clone(), secrets.clone());
        let machine = Machine::open(Arc::clone(&shared), store, group, file, keys)?;
        let machine = Arc::new(machine);

        let security = Security::open(conf, &settings, &identity, origin, &version_file).await?;
        let tls = security.as_ref().and_then(|security| security.tls());
        if let Some(tls) = &tls {
            machine.dial_by(Dialer::secure(tls.client(Peers::Daemons)?));
        }
        let for_scms = tls.as_ref().map(|tls| tls.server(Peers::Daemons)).transpose()?;
        let raft =
            join_raft_group(&settings, &identity, group, tls.clone(), &machine, founds_group)
                .await?;
        let mode = permissions::mode(conf, "ozone.scm.db.dirs.permissions")?;
        permissions::restrict(&settings.ratis_directory, mode);
        storage::record_ha_enabled(&version_file, &identity.scm_id)?;
        let (own, members) = (settings.own.clone(), settings.members.clone());
        let ha = HaManager::new(raft.clone(), group, &identity.scm_id, own, members);
        machine.enter(ha.clone());
        let (ratis, ..) = raft.addresses();
        let replicator = Arc::new(RaftReplicator::new(raft.clone(), group));
        let (stop_services, stop_driver) = (CancellationToken::new(), CancellationToken::new());
        let driving = drive(Arc::clone(&shared), replicator.clone(), calls, stop_driver.clone());
        let driver = tokio::spawn(driving);
        let tasks = TaskTracker::new();
        let checkpoints =
            Checkpoints { machine: machine.clone(), cluster_id: identity.cluster_id.clone() };
        let is_alone = settings.members.len() == 1;
        let stop = stop_services.clone();
        tasks.spawn(checkpoint::serve(checkpoints, settings.grpc, for_scms, is_alone, stop).await?);
        if !founds_group {
            let client = ScmBlockClient::from_conf(conf, &storage::process_user())?;
            client.expect_cluster(&identity.cluster_id);
            let (own, cluster) = (settings.own.clone(), identity.cluster_id.clone());
            tasks.spawn(ha.clone().join(own, cluster, client, stop_services.clone()));
        }
        let ready = follow_leadership(
            &raft,
            group,
            &shared,
            settings.suspension.clone(),
            &tasks,
            &stop_services,
        )?;
        wait_for_leader(ready).await;

        let service = Service {
            shared: Arc::clone(&shared),
            replicator,
            host: settings.host.clone(),
            ha: ha.clone(),
            calls: Arc::default(),
            pipeline_wait: settings.pipeline_wait,
            racks: Arc::new(ClientRacks::new(settings.racks.clone(), DEFAULT_RACK)),
            samples_max: Arc::new(settings.samples_max.into()),
            pages: Arc::default(),
            secrets,
            security: security.clone(),
            recovery: Arc::default(),
        };
        if shared.read(|core| core.ledger.finalizing && core.leader_term.is_some()) {
            let service = service.clone();
            tasks.spawn(async move {
                if let Err(error) = finalize::run(&service).await {
                    tracing::warn!(%error, "failed to finalize the upgrade; run the finalization again");
                }
            });
        }
        let (calls, pages) = (service.calls.clone(), service.pages.clone());
        let audit = AuditLog::open(conf, "scm", "SCMAudit", &settings.host)?;
        let location = audit::of_locations(LocationProtocol(service.clone()), audit.as_ref());
        let location = Arc::new(rpc::WithOwnMethods(location, service.clone()));
        let server_security =
            SecuritySettings::server_security(conf, Daemon::Scm, &settings.host, &RULES, None)?;
        let limits = ServerSettings { security: server_security, ..ServerSettings::read(conf)? };
        let certificates = match security {
            Some(security) => {
                let (service, conf) = (service.clone(), conf.clone());
                tasks.spawn(security::run(
                    service.clone(),
                    security.clone(),
                    conf,
                    stop_services.clone(),
                ));
                tasks.spawn(security::renew(
                    service.clone(),
                    security.clone(),
                    stop_services.clone(),
                ));
                let protocols = rpc::security::protocols(&service, &security, &machine);
                Some(RpcServer::start(settings.security, limits.clone(), protocols).await?)
            }
            None => None,
        };
        let safe_mode_log_interval = Interval::new(settings.safe_mode_log_interval);
        let handler = reconfig::Handler {
            service: service.clone(),
            http: settings.http.clone(),
            safe_mode_log_interval: safe_mode_log_interval.clone(),
        };
        let reconfig = Arc::new(ozone_reconfig::Server::new(handler, conf));
        let protocols: Protocols = vec![(LOCATION, location), (ozone_reconfig::PROTOCOL, reconfig)];
        let client = listen(settings.client, limits.clone(), protocols).await?;
        let block = audit::of_blocks(BlockProtocol(service.clone()), audit.as_ref());
        let block = listen(settings.block, limits.clone(), vec![(BLOCK, block)]).await?;
        let datanode = Arc::new(DatanodeProtocol(service));
        let datanode = listen(settings.datanode, limits, vec![(DATANODE, datanode)]).await?;
        let ports = http::Ports { client: client.address(), datanode: datanode.address(), ratis };
        let about = http::About::new(&settings, base, ports, &shared, &raft, group);
        let sources = http::Sources {
            calls,
            pages: pages.clone(),
            machine: machine.clone(),
            audit,
            tls,
            rpc: [
                Box::new(client.source("StorageContainerLocationProtocolService")),
                Box::new(datanode.source("StorageContainerDatanodeProtocolService")),
                Box::new(block.source("ScmBlockLocationProtocolService")),
            ],
        };
        let http = http::start(&settings, about, sources, conf).await?;
        services::start(
            &settings,
            safe_mode_log_interval,
            &shared,
            &machine,
            &tasks,
            &stop_services,
        );
        tasks.spawn(ha.clone().give_way_without_disk(machine.clone(), stop_services.clone()));
        let login = settings.http.guard.is_some().then(|| Login::shared(conf)).transpose()?;
        let page_client = PageClient::read(conf, login)?.of_cluster(&identity.cluster_id);
        let (own, members) = (settings.own.clone(), settings.members.clone());
        tasks.spawn(agreement::watch(
            machine.clone(),
            page_client,
            own,
            members,
            settings.suspension.clone(),
            stop_services.clone(),
        ));
        tracing::info!(
            scm = %identity.scm_id,
            cluster = %identity.cluster_id,
            clients = %client.address(),
            datanodes = %datanode.address(),
            om = %block.address(),
            ratis = %ratis,
            http = ?http.address(),
            "SCM started"
        );
        Ok(Self {
            identity,
            shared,
            machine,
            ha,
            client,
            datanode,
            block,
            certificates,
            http,
            pages,
            stop_services,
            stop_driver,
            tasks,
            driver,
        })
    }

    /// Port of clients and admins (9860).
    pub fn rpc_address(&self) -> SocketAddr {
        self.client.address()
    }

    /// Port of datanodes (9861).
    pub fn datanode_address(&self) -> SocketAddr {
        self.datanode.address()
    }

    /// Port of OMs (9863).
    pub fn block_address(&self) -> SocketAddr {
        self.block.address()
    }

    /// HTTP port (9876); `None` when it is switched off.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http.address()
    }

    /// Port of the Raft ring (9894).
    pub fn ratis_address(&self) -> SocketAddr {
        self.ha.raft().addresses().0
    }

    /// `CID-<uuid>`.
    pub fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    /// UUID of this SCM.
    pub fn scm_id(&self) -> &str {
        &self.identity.scm_id
    }

    /// What is still missing before keys can be written, in words; `None` when they can. Cheap.
    pub fn missing(&self) -> Option<String> {
        self.shared.read(Core::missing_for_writes)
    }

    /// Ends when this SCM cannot go on (its log cannot be written, or holds what this software does not
    /// understand), with the reason: shut it down then.
    pub async fn failed(&self) -> String {
        let mut failure = self.machine.failure();
        let reason = failure.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        reason.unwrap_or_else(|| "the state machine has stopped".to_owned())
    }

    /// Sums over the changes of its tables.
    #[cfg(test)]
    pub(crate) fn digests(&self) -> ozone_db::digest::Digests {
        self.machine.digests()
    }

    /// The ring that it takes part in.
    #[cfg(test)]
    pub(crate) fn ha(&self) -> &HaManager {
        &self.ha
    }

    /// Ends when the others have let this SCM go: shut it down then.
    pub async fn removed(&self) {
        self.machine.removal().await;
    }

    /// Stops: takes no more calls, finishes those under way, writes the tables, closes the log.
    ///
    /// # Errors
    /// The tables could not be written; the log still has everything.
    pub fn shutdown(self) -> BoxFuture<'static, anyhow::Result<()>> {
        Box::pin(self.close())
    }

    async fn close(self) -> anyhow::Result<()> {
        self.stop_services.cancel();
        tokio::join!(self.client.shutdown(), self.datanode.shutdown(), self.block.shutdown());
        if let Some(certificates) = self.certificates {
            certificates.shutdown().await;
        }
        self.http.shutdown().await;
        *self.pages.lock() = None;
        self.tasks.close();
        self.tasks.wait().await;
        self.stop_driver.cancel();
        self.driver.await.context("the SCM background task failed")?;
        self.ha.raft().shutdown().await;
        let machine = self.machine;
        machine.leave();
        tokio::task::spawn_blocking(move || machine.flush())
            .await?
            .context("failed to flush scm.db at shutdown; the next start replays the Raft log")?;
        tracing::info!(scm = %self.identity.scm_id, "SCM stopped");
        Ok(())
    }
}

/// What is on the disk, before anything is changed there.
struct Opening {
    database: PathBuf,
    ratis: PathBuf,
    group: GroupId,
    layout: u32,
    clock: Clock,
}

impl Opening {
    /// Of an SCM that has run before: whether it must get the log from its peers instead of founding the group again.
    ///
    /// # Errors
    /// It has neither peers, nor a log, nor tables.
    fn has_lost_log(&self, settings: &ScmSettings) -> anyhow::Result<bool> {
        let is_lost = !self.ratis.join(self.group.to_string()).exists();
        let is_alone = settings.members.len() == 1;
        anyhow::ensure!(
            !(is_lost && is_alone) || self.database.exists(),
            "this SCM has run before, but {} and its Raft log are missing. Mount its disk, or run `ozone repair restore \
             DIR --scm` (docs/recovery.md)",
            self.database.display()
        );
        Ok(is_lost && !is_alone)
    }

    /// The database, and what it holds, once it is sure that this version can go on with it.
    fn open(self) -> anyhow::Result<(Arc<dyn Store>, Ledger)> {
        let now = self.clock.now();
        let mut ledger = self.look(now)?;
        let store = database::open(&self.database)?;
        ledger.start_sequences(&*store, local_id_start(now))?;
        Ok((store, ledger))
    }

    /// What the tables hold. Nothing is changed, so that another version can still go on here.
    fn look(&self, now: Millis) -> anyhow::Result<Ledger> {
        let (mut ledger, mut durable) = (Ledger::default(), None);
        if self.database.join("CURRENT").exists() {
            let store = database::look(&self.database)?;
            ledger = Ledger::load(&store, now).context("failed to read scm.db")?;
            durable = tables::transaction_info(&store)?.map(|(_, index)| index);
        }
        ledger.set_layout_version(self.layout);
        log_check::check(&self.ratis, self.group, durable, &|call| ledger.obstacle(call))?;
        log_kept_rows(&ledger);
        Ok(ledger)
    }
}

/// Names the rows that are left as they are.
fn log_kept_rows(ledger: &Ledger) {
    for id in &ledger.kept.containers {
        tracing::warn!(container = %id, "unsupported container record; the container cannot be read, and its record and replicas are kept");
    }
    for id in &ledger.kept.pipelines {
        tracing::warn!(pipeline = %id, "unsupported pipeline record in scm.db; it is kept unchanged");
    }
}

/// Starts the engine. The first SCM begins a ring alone; any other learns from the leader who is in it.
async fn join_raft_group(
    settings: &ScmSettings,
    identity: &Identity,
    group: GroupId,
    tls: Option<Credentials>,
    machine: &Arc<Machine>,
    founds_group: bool,
) -> anyhow::Result<MultiRaft> {
    let log = &settings.ratis_directory;
    durable::create_directory(log)
        .with_context(|| format!("failed to create {}", log.display()))?;
    let machines = Arc::new(Machines(Arc::clone(machine)));
    let raft = MultiRaft::start(settings.raft(&identity.scm_id, tls), machines).await?;
    if !raft.groups().contains(&group) {
        let (ratis, ..) = raft.addresses();
        let address = format!("{}:{}", settings.host, ratis.port());
        let peers = founds_group.then(|| change::peer(&identity.scm_id, &address));
        let peers = peers.into_iter().collect();
        raft.add_group(group, peers).await.context("failed to create the SCM Raft group")?;
    }
    Ok(raft)
}

type Protocols = Vec<(&'static str, Arc<dyn Protocol>)>;

pub(crate) async fn listen(
    address: SocketAddr,
    limits: ServerSettings,
    protocols: Protocols,
) -> anyhow::Result<RpcServer> {
    let name = protocols.first().map_or("", |(name, _)| *name);
    RpcServer::start(address, limits, protocols)
        .await
        .with_context(|| format!("cannot listen on {address} for {name}"))
}

/// Tells the core when this SCM leads. The result turns true once a ready leader is known.
fn follow_leadership(
    raft: &MultiRaft,
    group: GroupId,
    shared: &Arc<Shared>,
    suspension: Suspension,
    tasks: &TaskTracker,
    stop: &CancellationToken,
) -> anyhow::Result<watch::Receiver<bool>> {
    let mut leadership = raft.leadership(group).context("the SCM Raft group has stopped")?;
    let (ready, result) = watch::channel(false);
    let (shared, stop) = (Arc::clone(shared), stop.clone());
    tasks.spawn(async move {
        let mut leading = None;
        loop {
            let now = leadership.borrow_and_update().clone();
            let is_suspended = suspension.check().is_err();
            take_role(&shared, &now, is_suspended, &mut leading);
            let follows = now.role == Role::Follower && now.leader.is_some();
            if follows {
                // Each SCM counts for itself who is there, and leaves safe mode by itself.
                shared.with(|core, now| core.machine_is_ready(now));
            }
            ready.send_replace(follows || leading.is_some());
            tokio::select! {
                () = stop.cancelled() => return,
                () = suspension.changed_from(is_suspended) => {}
                changed = leadership.changed() => if changed.is_err() { return },
            }
        }
    });
    Ok(result)
}

/// A suspended SCM acts as a follower: it serves no client and sends no command to datanodes.
fn take_role(shared: &Shared, now: &Leadership, is_suspended: bool, leading: &mut Option<u64>) {
    let term = (now.role == Role::Leader { ready: true } && !is_suspended).then_some(now.term);
    if term == *leading {
        return;
    }
    *leading = term;
    match term {
        Some(term) => {
            tracing::info!(term, "this SCM is the leader");
            shared.with(|core, now| {
                core.become_leader(term, now);
                core.machine_is_ready(now);
            });
        }
        None => {
            tracing::info!(term = now.term, "this SCM is not the leader");
            shared.with(|core, _| core.become_follower());
        }
    }
}

async fn wait_for_leader(mut ready: watch::Receiver<bool>) {
    let known = tokio::time::timeout(LEADER_WAIT, ready.wait_for(|known| *known)).await;
    if known.is_err() {
        tracing::warn!("the SCM Raft group has no leader yet; clients will retry");
    }
}

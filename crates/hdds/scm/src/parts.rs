//! The parts of a running SCM, and how they are put together. [`crate::Scm::start`] takes these steps in order:
//!
//! ```text
//!  State::load          the tables, the core and the state machine
//!  Parts::join          the Raft engine, the driver and checkpoints
//!  Parts::await_leader  membership and leadership
//!  Parts::listen        the RPC servers
//!  Parts::serve_http    pages and metrics
//!  Parts::run           background services
//! ```

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use hadoop_auth::Login;
use hadoop_rpc::server::{Protocol, RpcServer, ServerSettings};
use hdds_client::scm::ScmBlockClient;
use hdds_client::security::{SecuritySettings, Service as Daemon};
use hdds_types::network::DEFAULT_RACK;
use multiraft::{GroupId, MultiRaft};
use ozone_config::Configuration;
use ozone_daemon::audit::AuditLog;
use ozone_daemon::racks::ClientRacks;
use ozone_daemon::tasks;
use ozone_daemon::{durable, permissions};
use ozone_http::{HttpServer, PageClient};
use ozone_reconfig::Interval;
use ozone_transport::{Credentials, Dialer, Peers};
use scm_core::Identity;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::authorization::RULES;
use crate::ha::checkpoint::{self, Checkpoints};
use crate::ha::{HaManager, agreement, change};
use crate::leadership::{follow_leadership, wait_for_leader};
use crate::machine::{Machine, Machines};
use crate::replicate::RaftReplicator;
use crate::rpc::{
    self, BlockProtocol, DatanodeProtocol, LocationProtocol, Service, audit, finalize,
};
use crate::security::{self, Security};
use crate::settings::ScmSettings;
use crate::shared::drive;
use crate::state::{Proposals, State};
use crate::{clock, http, reconfig, services, storage};

const LOCATION: &str = "org.apache.hadoop.hdds.scm.protocol.StorageContainerLocationProtocol";
const DATANODE: &str = "org.apache.hadoop.ozone.protocol.StorageContainerDatanodeProtocol";
const BLOCK: &str = "org.apache.hadoop.hdds.scm.protocol.ScmBlockLocationProtocol";

/// An SCM that has started its Raft engine.
pub(crate) struct Parts<'a> {
    conf: &'a Configuration,
    settings: &'a ScmSettings,
    pub state: State,
    /// What the RPC handlers work with.
    pub service: Service,
    tls: Option<Credentials>,
    raft: MultiRaft,
    /// The safe mode log interval, shared between the logging task and the reconfiguration handler.
    safe_mode_log_interval: Interval,
    pub tasks: TaskTracker,
    pub stop_services: CancellationToken,
    pub driver: JoinHandle<()>,
    pub stop_driver: CancellationToken,
}

/// The RPC servers.
pub(crate) struct Servers {
    pub client: RpcServer,
    pub datanode: RpcServer,
    pub block: RpcServer,
    /// The server of the security port, which exists only in a secure cluster.
    pub certificates: Option<RpcServer>,
    audit: Option<Arc<AuditLog>>,
}

impl<'a> Parts<'a> {
    /// Starts the Raft engine, the driver that replicates `proposals`, and the server of checkpoints.
    pub async fn join(
        conf: &'a Configuration,
        settings: &'a ScmSettings,
        state: State,
        security: Option<Arc<Security>>,
        proposals: Proposals,
    ) -> anyhow::Result<Self> {
        let State { identity, shared, machine, .. } = &state;
        let group = state.group;
        let tls = security.as_ref().and_then(|security| security.tls());
        if let Some(tls) = &tls {
            machine.dial_by(Dialer::secure(tls.client(Peers::Members)?));
        }
        let for_scms = tls.as_ref().map(|tls| tls.server(Peers::Members)).transpose()?;
        let raft =
            join_raft_group(settings, identity, group, tls.clone(), machine, state.founds_group)
                .await?;
        let mode = permissions::mode(conf, "ozone.scm.db.dirs.permissions")?;
        permissions::restrict(&settings.ratis_directory, mode);
        storage::record_ha_enabled(&state.version_file, &identity.scm_id)?;
        let (own, members) = (settings.own.clone(), settings.members.clone());
        let ha = HaManager::new(raft.clone(), group, &identity.scm_id, own, members);
        machine.enter(ha.clone());

        let replicator = Arc::new(RaftReplicator::new(raft.clone(), group));
        let (stop_services, stop_driver) = (CancellationToken::new(), CancellationToken::new());
        let driving = drive(Arc::clone(shared), replicator.clone(), proposals, stop_driver.clone());
        let driver = tasks::spawn(driving);
        let tasks = TaskTracker::new();
        let checkpoints =
            Checkpoints { machine: machine.clone(), cluster_id: identity.cluster_id.clone() };
        let is_alone = settings.members.len() == 1;
        let stop = stop_services.clone();
        tasks::spawn_tracked(
            &tasks,
            checkpoint::serve(
                checkpoints,
                (settings.grpc, &settings.audience),
                for_scms,
                is_alone,
                stop,
            )
            .await?,
        );

        let service = Service {
            shared: Arc::clone(shared),
            replicator,
            host: settings.host.clone(),
            ha,
            calls: Arc::default(),
            pipeline_wait: settings.pipeline_wait,
            racks: Arc::new(ClientRacks::new(settings.racks.clone(), DEFAULT_RACK)),
            samples_max: Arc::new(settings.samples_max.into()),
            pages: Arc::default(),
            secrets: state.secrets.clone(),
            security,
            recovery: Arc::default(),
        };
        Ok(Self {
            conf,
            settings,
            state,
            service,
            tls,
            raft,
            safe_mode_log_interval: Interval::new(settings.safe_mode_log_interval),
            tasks,
            stop_services,
            driver,
            stop_driver,
        })
    }

    /// Asks to join the Raft group unless this SCM creates it, and waits a limited time for a
    /// leader.
    pub async fn await_leader(&self) -> anyhow::Result<()> {
        let Self { settings, state, tasks, stop_services: stop, .. } = self;
        if !state.founds_group {
            let client = ScmBlockClient::from_conf(self.conf, &storage::process_user())?;
            client.expect_cluster(&state.identity.cluster_id);
            let (own, cluster) = (settings.own.clone(), state.identity.cluster_id.clone());
            tasks::spawn_tracked(
                tasks,
                self.service.ha.clone().join(own, cluster, client, stop.clone()),
            );
        }
        let suspension = settings.suspension.clone();
        let ready =
            follow_leadership(&self.raft, state.group, &state.shared, suspension, tasks, stop)?;
        wait_for_leader(ready).await;
        Ok(())
    }

    /// On the leader, continues a finalization that a restart has interrupted.
    pub fn resume_finalization(&self) {
        if self.state.shared.read(|core| core.ledger.finalizing && core.leader_term.is_some()) {
            let service = self.service.clone();
            tasks::spawn_tracked(&self.tasks, async move {
                if let Err(error) = finalize::run(&service).await {
                    tracing::warn!(%error, "failed to finalize the upgrade; run the finalization again");
                }
            });
        }
    }

    /// Opens the RPC ports.
    pub async fn listen(&self) -> anyhow::Result<Servers> {
        let (conf, settings, service) = (self.conf, self.settings, &self.service);
        let audit = AuditLog::open(conf, "scm", "SCMAudit", &settings.host)?;
        let location = audit::of_locations(LocationProtocol(service.clone()), audit.as_ref());
        let location = Arc::new(rpc::WithOwnMethods(location, service.clone()));
        let server_security =
            SecuritySettings::server_security(conf, Daemon::Scm, &settings.host, &RULES, None)?;
        let limits = ServerSettings { security: server_security, ..ServerSettings::read(conf)? };
        let certificates = self.serve_certificates(&limits).await?;
        let handler = reconfig::Handler {
            service: service.clone(),
            http: settings.http.clone(),
            safe_mode_log_interval: self.safe_mode_log_interval.clone(),
        };
        let reconfig = Arc::new(ozone_reconfig::Server::new(handler, conf));
        let protocols: Protocols = vec![(LOCATION, location), (ozone_reconfig::PROTOCOL, reconfig)];
        let client = listen(settings.client, limits.clone(), protocols).await?;
        let block = audit::of_blocks(BlockProtocol(service.clone()), audit.as_ref());
        let block = listen(settings.block, limits.clone(), vec![(BLOCK, block)]).await?;
        let datanode = Arc::new(DatanodeProtocol(service.clone()));
        let datanode = listen(settings.datanode, limits, vec![(DATANODE, datanode)]).await?;
        Ok(Servers { client, datanode, block, certificates, audit })
    }

    /// In a secure cluster, starts the rotation of keys and of the root certificate, and opens the security port.
    async fn serve_certificates(
        &self,
        limits: &ServerSettings,
    ) -> anyhow::Result<Option<RpcServer>> {
        let Self { service, tasks, stop_services: stop, .. } = self;
        let Some(security) = &service.security else { return Ok(None) };
        let conf = self.conf.clone();
        tasks::spawn_tracked(
            tasks,
            security::run(service.clone(), security.clone(), conf, stop.clone()),
        );
        tasks::spawn_tracked(
            tasks,
            security::renew(service.clone(), security.clone(), stop.clone()),
        );
        let protocols = rpc::security::protocols(service, security, &self.state.machine);
        Ok(Some(RpcServer::start(self.settings.security, limits.clone(), protocols).await?))
    }

    /// Opens the HTTP port.
    pub async fn serve_http(&self, servers: &Servers) -> anyhow::Result<HttpServer> {
        let (settings, state, raft) = (self.settings, &self.state, &self.raft);
        let Servers { client, datanode, block, audit, .. } = servers;
        let (ratis, ..) = raft.addresses();
        let ports = http::Ports { client: client.address(), datanode: datanode.address(), ratis };
        let base = state.base.clone();
        let about = http::About::new(settings, base, ports, &state.shared, raft, state.group);
        let sources = http::Sources {
            calls: self.service.calls.clone(),
            pages: self.service.pages.clone(),
            machine: state.machine.clone(),
            audit: audit.clone(),
            tls: self.tls.clone(),
            rpc: [
                Box::new(client.source("StorageContainerLocationProtocolService")),
                Box::new(datanode.source("StorageContainerDatanodeProtocolService")),
                Box::new(block.source("ScmBlockLocationProtocolService")),
            ],
        };
        http::start(settings, about, sources, self.conf).await
    }

    fn compare_clocks(&self, pages: PageClient) {
        let (ha, shared) = (self.service.ha.clone(), self.state.shared.clone());
        let comparing = self.settings.clock.clone().run(pages.clone(), move || {
            let scms = clock::scms(ha.others().iter(), &pages);
            [scms, shared.read(|core| clock::datanodes(core, &pages))].concat()
        });
        tasks::spawn_tracked(
            &self.tasks,
            self.stop_services.clone().run_until_cancelled_owned(comparing),
        );
    }

    /// Starts the background services.
    pub fn run(&self) -> anyhow::Result<()> {
        let (conf, settings, tasks, stop) =
            (self.conf, self.settings, &self.tasks, &self.stop_services);
        let State { identity, shared, machine, .. } = &self.state;
        let interval = self.safe_mode_log_interval.clone();
        services::start(settings, interval, shared, machine, tasks, stop);
        let clock = self.service.security.as_ref().map(|_| settings.clock.clone());
        tasks::spawn_tracked(
            tasks,
            self.service.ha.clone().give_way_while_unfit(machine.clone(), clock, stop.clone()),
        );
        let login = settings.http.guard.is_some().then(|| Login::shared(conf)).transpose()?;
        let page_client = PageClient::read(conf, login)?.of_cluster(&identity.cluster_id);
        self.compare_clocks(page_client.clone());
        let prompts = crate::prompts::send(shared.clone(), page_client.anonymous());
        tasks::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(prompts));
        let following = self.service.ha.clone().follow_members(conf.clone());
        tasks::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(following));
        let (raft, group) = (self.raft.clone(), self.state.group);
        let has_followers = move || raft.info(group).is_some_and(|it| it.peers.len() > 1);
        let leaving = agreement::leave_former_group(
            machine.clone(),
            has_followers,
            settings.suspension.clone(),
        );
        tasks::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(leaving));
        tasks::spawn_tracked(
            tasks,
            agreement::watch(
                machine.clone(),
                self.service.ha.clone(),
                page_client,
                settings.suspension.clone(),
                stop.clone(),
            ),
        );
        Ok(())
    }
}

/// Starts the Raft engine. The first SCM creates a group of one; the others learn the members from
/// the leader.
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

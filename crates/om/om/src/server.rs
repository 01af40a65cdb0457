//! Starts and stops an Ozone Manager.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use hadoop_auth::Login;
use hadoop_rpc::sasl::TokenPasswords;
use hadoop_rpc::server::{LocalServer, Protocol, RpcServer, ServerSettings};
use hdds_client::scm::ScmBlockClient;
use hdds_client::security::{SecuritySettings, Service as Daemon};
use hdds_client::{BlockSettings, Datanodes};
use ozone_config::Configuration;
use ozone_daemon::tasks;
use ozone_http::{HttpServer, PageClient, Ports, digests};
use ozone_transport::{Credentials, Dialer, Peers};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::admin::{self, OmAdminProtocol, OmInterServiceProtocol};
use crate::archive::ArchiveSettings;
use crate::grpc::GrpcServer;
use crate::ha::change::Bootstrapper;
use crate::ha::{agreement, empty, feature_level, rival};
use crate::history::History;
use crate::parts::{Opened, Service};
use crate::raft_handle::{NOT_LEADER, RaftHandle};
use crate::reference_scan::ReferenceScans;
use crate::rpc::{self, OzoneManagerProtocol};
use crate::security::{self, Security};
use crate::service::{
    container_descriptions, conversion, directory_deleting, expired_leases, key_deleting,
    lifecycle, open_key_cleanup, reserved_block_cleanup, snapshots, token_removal, trash,
    upload_cleanup,
};
use crate::settings::Settings;
use crate::state_machine::OmStateMachine;
use crate::storage::{self, Storage};
use crate::{clock, cluster, encryption, http, init, reconfig, users};

/// How long a shutdown waits for the background services to finish their round.
const SERVICES_STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a shutdown waits for other threads to release the database.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// The mode in which an Ozone Manager starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Start {
    /// Start as an existing member of the service.
    #[default]
    Member,
    /// As a new member that asks to join a running service.
    Bootstrap {
        /// Skips the check that the other OMs have this one in their configuration.
        force: bool,
    },
    /// Empty, in a service that has existed before: it serves and votes once a leader has brought it up to date.
    Replacement,
}

/// A running Ozone Manager.
pub struct Om {
    service: Arc<Service>,
    machine: Arc<OmStateMachine>,
    rpc: RpcServer,
    grpc: Option<GrpcServer>,
    http: HttpServer,
    stop: CancellationToken,
    background: Vec<JoinHandle<()>>,
    /// Stops after the last write.
    archiving: (DropGuard, JoinHandle<()>),
    /// Stops after the last request.
    ranger: Option<ranger_plugin::Running>,
}

/// An OM that takes part in its Raft group, and has no ports for clients yet.
struct Started<'a> {
    settings: Arc<Settings>,
    cluster_id: &'a str,
    storage: Storage,
    raft: Arc<RaftHandle>,
    history: Arc<History>,
    security: Option<Arc<Security>>,
}

impl Om {
    /// Opens `om.db`, joins the Raft group and listens. Returns when the port is open and, in a
    /// group of one, this OM leads.
    ///
    /// # Errors
    /// `--init` was not run, a directory or port cannot be used, or `om.db` is corrupt.
    pub fn start(conf: &Configuration) -> BoxFuture<'_, anyhow::Result<Self>> {
        Self::start_as(conf, Start::Member)
    }

    /// As [`Self::start`]; a newcomer is a member when this returns.
    ///
    /// # Errors
    /// See [`Self::start`]; or the service does not take it in.
    pub fn start_as(conf: &Configuration, start: Start) -> BoxFuture<'_, anyhow::Result<Self>> {
        // Boxed: compiled here once, and not again in every crate that awaits it.
        Box::pin(Self::open(conf, start))
    }

    async fn open(conf: &Configuration, start: Start) -> anyhow::Result<Self> {
        let mut settings = Settings::read(conf)?;
        let conf = &SecuritySettings::logged_in(conf, Daemon::OzoneManager, &settings.rpc.host)?;
        let version = initialize(conf, &settings, start).await?;
        // Read the archive's settings again: their default is in the `VERSION` file, which may just have been written.
        settings.archive = ArchiveSettings::read(
            conf,
            &settings.directory,
            settings.rules.agreed.default_replication,
        )?;
        let settings = Arc::new(settings);
        let cluster_id = version.cluster_id.as_str();
        cluster::check_scms(conf, cluster_id).await?;
        storage::recover(&settings)?;
        let address = settings.rpc.resolve().await.context("ozone.om.address")?;
        settings.audience.unless(hadoop_auth::is_proven(conf)?).check(address)?;
        ozone_transport::follow_host(&settings.rpc.host, address.ip());
        let pages = member_client(conf, &settings)?.of_cluster(cluster_id);
        let peers = clock::peers(conf, &settings, &pages)?;
        settings.clock.start(settings.directory.join(clock::FILE), &pages, &peers).await;
        let http_ports = Ports::open(&settings.http_server).await?.for_peers()?;
        let security = Security::open(conf, &settings, &version).await?.map(Arc::new);
        let tls = security.as_deref().and_then(Security::tls).cloned();
        let storage = Storage::open(&settings, &version, pages.clone())?;
        let history =
            History::new(conf, settings.clone(), storage.installer.tables.clone(), cluster_id);
        let history = Arc::new(history?);
        history.check_at_start().await?;
        // Before it can become the leader, since this may wait for Ranger Admin.
        let ranger = OptionFuture::from(settings.ranger.as_ref().map(|it| it.start(conf)))
            .await
            .transpose()?;
        let raft = storage.start_raft(&settings, cluster_id, address, tls, start);
        let raft = Arc::new(raft.await?);
        let stop = CancellationToken::new();
        let opened = Started { settings, cluster_id, storage, raft, history, security };
        let started = Self::serve(conf, start, &opened, (address, http_ports), &pages, &stop).await;
        if started.is_err() {
            // Otherwise the Raft group would keep writing to a directory that its caller considers closed.
            stop.cancel();
            opened.raft.server.shutdown().await;
        }
        started.map(|om| Self { ranger, ..om })
    }

    /// Opens the ports and starts the background services.
    async fn serve(
        conf: &Configuration,
        start: Start,
        Started { settings, cluster_id, storage, raft, history, security }: &Started<'_>,
        (address, http_ports): (SocketAddr, Ports),
        pages: &PageClient,
        stop: &CancellationToken,
    ) -> anyhow::Result<Self> {
        rival::reject(settings, raft, history, pages).await?;
        let tls = security.as_deref().and_then(Security::tls);
        let scm_blocks = ScmBlockClient::from_conf(conf, &users::process_user())?;
        scm_blocks.expect_cluster(cluster_id);
        let datanodes = datanode_client(conf, tls)?;
        let opened = Opened {
            settings: settings.clone(),
            cluster_id,
            storage,
            raft: raft.clone(),
            security: security.clone(),
            scm_blocks: scm_blocks.clone(),
            history: history.clone(),
            datanodes: datanodes.clone(),
            http_ports: &http_ports,
        };
        let service = Arc::new(Service::new(conf, &opened)?);
        if raft.check_leader().is_ok() && raft.other_members().is_empty() {
            // The background services of a single OM write from their first round.
            feature_level::review::settle(&service.membership).await;
        }

        let rpc = serve_rpc(conf, &service, address).await?;
        let grpc = serve_grpc(&service, rpc.address(), tls, stop).await?;
        let http = http::serve(http_ports, &service, &rpc, conf);
        let pool = service.blocks.pool.clone();
        let locations = service.locations.clone().watch(datanodes.clone(), pool, stop.clone());
        let mut background = spawn_leader_services(&service, scm_blocks, datanodes, stop);
        background.push(tasks::spawn(locations));
        background.push(spawn_clock(conf, &service, pages, stop)?);
        background.extend(spawn_member_services(&service, stop));
        match start {
            Start::Member => {}
            Start::Bootstrap { .. } => Bootstrapper::of(conf, settings)?.join(pages).await?,
            Start::Replacement => {
                let rejoin = empty::rejoin(service.membership.clone(), stop.clone());
                background.push(tasks::spawn(rejoin));
            }
        }
        let stop_archive = CancellationToken::new();
        let archiving = (
            stop_archive.clone().drop_guard(),
            tasks::spawn(service.archive.clone().run(stop_archive)),
        );
        let (machine, stop) = (storage.machine.clone(), stop.clone());
        Ok(Self { service, machine, rpc, grpc, http, stop, background, archiving, ranger: None })
    }

    /// The ids of its service and of this member.
    pub fn identity(&self) -> (&str, &str) {
        (&self.service.settings.service, &self.service.settings.node)
    }

    /// Its RPC server, for a client in this process.
    pub fn local(&self) -> LocalServer {
        self.rpc.local()
    }

    /// Returns a function that gives the reason while clients must turn to another member.
    pub fn standby_reason(&self) -> Box<dyn Fn() -> Option<String> + Send + Sync> {
        let raft = self.service.raft.clone();
        Box::new(move || {
            let error = raft.check_leader().err();
            error.filter(|error| error.class == NOT_LEADER).map(|error| error.message)
        })
    }

    /// Ends when this Ozone Manager was removed from its service, or its state was superseded: shut it down then.
    pub async fn removed(&self) {
        self.service.history.superseded.run_until_cancelled(self.machine.removal()).await;
    }

    /// Returns the bound address of the client RPC server.
    pub fn rpc_address(&self) -> SocketAddr {
        self.rpc.address()
    }

    /// Where S3 gateways call over gRPC; `None` when that is switched off, or its usual port taken.
    pub fn grpc_address(&self) -> Option<SocketAddr> {
        self.grpc.as_ref().map(|grpc| grpc.address)
    }

    /// Where the HTTP port listens; `None` when it is switched off.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http.address()
    }

    /// Lets calls in service finish, writes what is applied, closes log and database.
    ///
    /// # Errors
    /// RocksDB could not write.
    pub fn shutdown(self) -> BoxFuture<'static, anyhow::Result<()>> {
        let store = self.service.tables.current.get().store().clone();
        Box::pin(async move {
            self.close().await?;
            // A thread that has finished its work may still hold the database, and with it the lock that the next start needs.
            let deadline = tokio::time::Instant::now() + RELEASE_TIMEOUT;
            while Arc::strong_count(&store) > 1 && tokio::time::Instant::now() < deadline {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            Ok(())
        })
    }

    async fn close(self) -> anyhow::Result<()> {
        self.stop.cancel();
        self.rpc.shutdown().await;
        if let Some(grpc) = self.grpc {
            grpc.ended().await;
        }
        self.http.shutdown().await;
        OptionFuture::from(self.ranger.map(ranger_plugin::Running::stop)).await;
        // A background service may be blocked on an unreachable SCM.
        let deadline = tokio::time::Instant::now() + SERVICES_STOP_TIMEOUT;
        for mut task in self.background {
            if tokio::time::timeout_at(deadline, &mut task).await.is_err() {
                task.abort();
                let _ = task.await;
            }
        }
        self.service.raft.server.shutdown().await;
        drop(self.archiving.0);
        self.archiving.1.await?;
        let tables = self.service.tables.clone();
        let (buffer, tables) = (tables.buffer.clone(), tables.current.get());
        let settings = self.service.settings.clone();
        let stop = move || {
            buffer.stop().and_then(|()| om_core::parts::export(&**tables.store()))?;
            if let Some(data) = crate::upgrade::java_guard::lift(&settings, &tables)? {
                tracing::info!(
                    "Java Ozone must not start on this directory (docs/deploy/migrate.md). {data}"
                );
            }
            Ok(())
        };
        tasks::spawn_blocking(stop).await?
    }
}

/// The `VERSION` file. It is written first for a node that bootstraps, and again if a crash has torn it.
async fn initialize(
    conf: &Configuration,
    settings: &Settings,
    start: Start,
) -> anyhow::Result<init::Version> {
    if let Start::Bootstrap { force } = start {
        let bootstrapper = Bootstrapper::of(conf, settings)?;
        crate::recovery::reset_if_removed(settings)?;
        if !force {
            bootstrapper.check().await?;
        }
        init::init(conf).await?;
    }
    if init::is_torn(settings)? {
        init::init(conf).await.context("failed to rebuild the corrupt om/current/VERSION")?;
    }
    init::read_version(settings)?.with_context(|| {
        format!(
            "{} is not initialized; run `ozone om --init` in a new cluster. If the directory was lost, run `ozone repair restore --om` \
             (docs/recover/recovery.md)",
            settings.directory.display()
        )
    })
}

/// The client for the HTTP endpoints of the other members.
fn member_client(conf: &Configuration, settings: &Settings) -> anyhow::Result<PageClient> {
    if settings.members.len() > 1 {
        digests::identify_program();
    }
    let login = settings.http_server.guard.is_some().then(|| Login::shared(conf)).transpose()?;
    PageClient::read(conf, login)
}

fn datanode_client(conf: &Configuration, tls: Option<&Credentials>) -> anyhow::Result<Datanodes> {
    let tls = tls.map(|credentials| credentials.client(Peers::Daemons)).transpose()?;
    let dialer = tls.map(Dialer::secure).unwrap_or_default();
    Ok(Datanodes::dialled_by(BlockSettings::load(conf)?, dialer))
}

/// Listens for Hadoop RPC.
async fn serve_rpc(
    conf: &Configuration,
    service: &Arc<Service>,
    address: SocketAddr,
) -> anyhow::Result<RpcServer> {
    let host = &service.settings.rpc.host;
    let tokens = service.access.secured.as_ref().map(|secured| &secured.tokens);
    let passwords = tokens.map(|tokens| tokens.clone() as Arc<dyn TokenPasswords>);
    let security = SecuritySettings::server_security(
        conf,
        Daemon::OzoneManager,
        host,
        &security::RULES,
        passwords,
    )?;
    let settings = ServerSettings { security, ..ServerSettings::read(conf)? };
    let rpc = RpcServer::start(address, settings, protocols(conf, service))
        .await
        .with_context(|| format!("failed to listen on {address}"))?;
    let port = *service.service_list.rpc_port.get_or_init(|| rpc.address().port());
    if let Some(tokens) = tokens {
        tokens.listens_on(format!("{host}:{port}"));
    }
    Ok(rpc)
}

fn protocols(
    conf: &Configuration,
    service: &Arc<Service>,
) -> Vec<(&'static str, Arc<dyn Protocol>)> {
    let reconfig = ozone_reconfig::Server::new(reconfig::Handler(service.access.clone()), conf);
    let administrators = OmAdminProtocol {
        membership: service.membership.clone(),
        access: service.access.clone(),
        compactions: crate::compaction::Compactions::new(service.context().tables.current.clone()),
        context: service.context(),
        cluster_id: service.cluster_id.clone(),
        scans: ReferenceScans::new(service.context(), service.access.clone()),
    };
    let members = OmInterServiceProtocol {
        membership: service.membership.clone(),
        archive: service.archive.clone(),
        access: service.access.clone(),
        tables: service.tables.clone(),
    };
    vec![
        (rpc::PROTOCOL, Arc::new(OzoneManagerProtocol(service.clone()))),
        (admin::ADMIN, Arc::new(administrators)),
        (admin::INTER_SERVICE, Arc::new(members)),
        (admin::RECONFIGURE, Arc::new(reconfig)),
    ]
}

/// Listens for S3 gateways that call over gRPC, unless that is switched off.
async fn serve_grpc(
    service: &Arc<Service>,
    rpc: SocketAddr,
    tls: Option<&Credentials>,
    stop: &CancellationToken,
) -> anyhow::Result<Option<GrpcServer>> {
    let Some(settings) = service.settings.grpc else { return Ok(None) };
    let tls = tls.map(|credentials| credentials.server(Peers::Anybody)).transpose()?;
    // A gateway does not log in on this port. Without gateways, a secure cluster answers only `ServiceList` there.
    let audience = service
        .settings
        .audience
        .unless(service.access.secured.is_some() && !settings.serves_gateways);
    let protocol = OzoneManagerProtocol(service.clone());
    GrpcServer::start(settings, (rpc, audience), tls, protocol, stop.clone()).await
}

/// Starts the services that work only while this OM leads.
fn spawn_leader_services(
    service: &Service,
    scm: ScmBlockClient,
    datanodes: Datanodes,
    stop: &CancellationToken,
) -> Vec<JoinHandle<()>> {
    let (context, stop) = (|| service.context(), || stop.clone());
    let converter = Arc::new(conversion::Converter::new(service, datanodes));
    service.replacer.get_or_init(|| Arc::new(conversion::Replacer::new(converter.clone(), stop())));
    let reserved = service.blocks.reserved.clone();
    let signals = || service.snapshot_signals.clone();
    let mut tasks = vec![
        tasks::spawn(key_deleting::run(context(), scm.clone(), stop())),
        tasks::spawn(directory_deleting::run(context(), stop())),
        tasks::spawn(open_key_cleanup::run(context(), service.preparer.lengths.clone(), stop())),
        tasks::spawn(expired_leases::close_abandoned(
            context(),
            service.preparer.lengths.clone(),
            stop(),
        )),
        tasks::spawn(reserved_block_cleanup::run(context(), scm, reserved, stop())),
        tasks::spawn(upload_cleanup::run(context(), stop())),
        tasks::spawn(lifecycle::run(context(), stop())),
        tasks::spawn(conversion::run(converter, service.conversions_changed.clone(), stop())),
        tasks::spawn(trash::run(context(), service.preparer.clone(), stop())),
        tasks::spawn(snapshots::purge(context(), signals(), stop())),
        tasks::spawn(snapshots::follow_schedules(
            context(),
            service.preparer.clone(),
            signals(),
            stop(),
        )),
        tasks::spawn(service.history.clone().watch(service.raft.clone(), stop())),
        tasks::spawn(container_descriptions::run(context(), stop())),
        tasks::spawn(snapshots::update_sizes(context(), stop())),
    ];
    if let Some(secured) = &service.access.secured {
        let interval = secured.security.removal_interval;
        tasks.push(tasks::spawn(token_removal::run(context(), interval, stop())));
    }
    tasks
}

/// Starts to compare this machine's clock with those of the other daemons.
fn spawn_clock(
    conf: &Configuration,
    service: &Service,
    pages: &PageClient,
    stop: &CancellationToken,
) -> anyhow::Result<JoinHandle<()>> {
    let (scms, membership) = (clock::scms(conf, pages)?, service.membership.clone());
    let comparing = service.settings.clock.clone().run(pages.clone(), move || {
        let oms =
            clock::other_oms(&membership.members(), &membership.settings.node, &membership.pages);
        [oms, scms.clone()].concat()
    });
    Ok(tasks::spawn(stop.clone().run_until_cancelled_owned(comparing).map(|_| ())))
}

/// Starts the services that work on every member.
fn spawn_member_services(service: &Service, stop: &CancellationToken) -> Vec<JoinHandle<()>> {
    let Service { membership, tables, raft, .. } = service;
    let mut tasks = vec![
        tasks::spawn(feature_level::review::watch(membership.clone(), stop.clone())),
        tasks::spawn(agreement::watch(
            membership.clone(),
            tables.clone(),
            service.archive.clone(),
            stop.clone(),
        )),
        tasks::spawn(raft.clone().give_way_while_unfit(
            tables.current.clone(),
            service.settings.ranger.clone(),
            service.credentials_clock().cloned(),
            stop.clone(),
        )),
    ];
    if let Some(provider) = service.preparer.key_provider.clone() {
        tasks.push(tasks::spawn(encryption::warm_up(provider, tables.clone(), stop.clone())));
    }
    if let Some(secured) = &service.access.secured {
        tasks.extend(secured.security.run(&service.settings.directory, stop));
    }
    tasks
}

//! Starts and stops an Ozone Manager.

use std::net::SocketAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, bail};
use futures_util::future::BoxFuture;
use hadoop_auth::{Login, NameRules};
use hadoop_rpc::name_uuid_from_bytes;
use hadoop_rpc::sasl::TokenPasswords;
use hadoop_rpc::server::{Protocol, RpcServer, ServerSettings};
use hdds_client::addresses::{self, HostPort, ScmPort};
use hdds_client::scm::{ScmBlockClient, ScmClient};
use hdds_client::security::{SecuritySettings, Service as Daemon};
use hdds_client::{BlockSettings, Datanodes};
use hdds_types::network::{DEFAULT_RACK, Schema};
use multiraft::{GroupId, Leadership, MultiRaft, PeerId, RaftSettings, Role, TermIndex};
use om_core::{TableCache, command, parts, tables};
use ozone_config::Configuration;
use ozone_daemon::audit::AuditLog;
use ozone_daemon::racks::{ClientRacks, Racks};
use ozone_daemon::{durable, outvoted};
use ozone_http::{HttpServer, PageClient, Ports, digests};
use ozone_transport::{Credentials, Dialer, Peers};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::abort::Writers;
use crate::admin::{self, OmAdminProtocol, OmInterServiceProtocol, ReconfigureProtocol};
use crate::blocks::BlockPool;
use crate::current::CurrentTables;
use crate::database;
use crate::double_buffer::DoubleBuffer;
use crate::encryption::{self, KeyProvider};
use crate::grpc::GrpcServer;
use crate::http;
use crate::identity;
use crate::ids::{UniqueIds, now_ms};
use crate::init;
use crate::locations::Locations;
use crate::metrics::OmMetrics;
use crate::quota_repair::Repair;
use crate::reserved_blocks::ReservedBlocks;
use crate::ring::change::Newcomer;
use crate::ring::feature_level::{self, FeatureLevels};
use crate::ring::install::Installer;
use crate::ring::{Member, agreement};
use crate::rpc::{self, OzoneManagerProtocol};
use crate::security::{self, Security, Tokens};
use crate::service;
use crate::settings::Settings;
use crate::snapshots::Snapshots;
use crate::state_machine::{OmStateMachine, OneGroup};
use crate::takeover;
use crate::upgrade::Upgrade;
use crate::users::{self, Groups};

/// How an Ozone Manager begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Start {
    /// As a member of its service.
    #[default]
    Member,
    /// New to a service that runs: it asks to be taken in.
    Newcomer {
        /// Does not ask first whether the others have it in their configuration.
        force: bool,
    },
}

/// How long a start waits until the only member of the ring leads it.
const LEADER_WAIT: Duration = Duration::from_secs(30);

/// How long writes of several clients may wait for each other, to share a sync of the log.
const GATHER_MAX: Duration = Duration::from_millis(1);

/// What requests work with.
pub(crate) struct Service {
    pub settings: Settings,
    /// Where the settings come from.
    pub conf: Configuration,
    pub tables: CurrentTables,
    pub buffer: Arc<DoubleBuffer>,
    pub upgrade: Arc<Upgrade>,
    pub raft: MultiRaft,
    pub group: GroupId,
    pub leadership: watch::Receiver<Leadership>,
    pub blocks: BlockPool,
    /// Handed out before their keys.
    pub reserved: ReservedBlocks,
    pub writers: Writers,
    /// For the length of an hsynced file.
    pub datanodes: Datanodes,
    pub locations: Locations,
    /// Where clients are, seen from datanodes.
    pub racks: ClientRacks,
    pub network: Arc<Schema>,
    /// For encrypted buckets, if one is configured.
    pub key_provider: Option<KeyProvider>,
    pub scm_blocks: ScmBlockClient,
    pub scm: ScmClient,
    pub repair: Repair,
    pub snapshots: Snapshots,
    pub scm_addresses: Vec<HostPort>,
    pub groups: Arc<Groups>,
    pub ids: UniqueIds,
    /// The settings and the feature level that this OM stamps on its entries.
    pub levels: FeatureLevels,
    /// Client id of the OM's own writes in the log.
    pub own_client: [u8; 16],
    pub own_client_name: String,
    pub own_calls: AtomicU64,
    pub metrics: OmMetrics,
    /// Who did what, if wanted.
    pub audit: Option<Arc<AuditLog>>,
    /// In a secure cluster.
    pub security: Option<Secured>,
    /// Ports that are open, for clients and for HTTP.
    pub rpc_port: OnceLock<u16>,
    pub http_port: u16,
    /// Of HTTPS.
    pub https_port: u16,
    /// Asks the pages of the others.
    pub pages: PageClient,
    /// Those of them that are known to be ours.
    pub ours: digests::Ours,
    /// In milliseconds since 1970.
    pub started_ms: u64,
}

/// What only a secure cluster has.
pub(crate) struct Secured {
    pub security: Arc<Security>,
    pub tokens: Arc<Tokens>,
}

impl Service {
    /// The port of clients.
    pub(crate) fn rpc_port(&self) -> u16 {
        self.rpc_port.get().copied().unwrap_or(self.settings.rpc.port)
    }

    /// The current Raft term.
    pub(crate) fn term(&self) -> u64 {
        self.leadership.borrow().term
    }

    /// RPC address of a peer, for "not the leader" messages.
    pub(crate) fn address_of(&self, peer: &PeerId) -> String {
        let info = self.raft.info(self.group);
        let peers = info.map(|info| info.peers).unwrap_or_default();
        let found = peers.into_iter().find(|other| other.id == peer.to_string().as_bytes());
        found.map(|peer| peer.address).unwrap_or_default()
    }
}

/// Node ids of the members of the Raft group.
pub(crate) fn peer_ids(raft: &MultiRaft, group: GroupId) -> Vec<String> {
    let peers = raft.info(group).map(|info| info.peers).unwrap_or_default();
    peers.iter().map(|peer| String::from_utf8_lossy(&peer.id).into_owned()).collect()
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
}

impl Om {
    /// Opens `om.db`, joins the ring and listens. Returns when the port is open and, in a ring of
    /// one, leadership is taken.
    ///
    /// # Errors
    /// `--init` was not run, a directory or port cannot be used, or `om.db` is damaged.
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
        let settings = Settings::read(conf)?;
        let host = settings.rpc.host.clone();
        let conf = &SecuritySettings::logged_in(conf, Daemon::OzoneManager, &host)?;
        if start != Start::Member {
            let newcomer = newcomer(conf, &settings)?;
            if start == (Start::Newcomer { force: false }) {
                newcomer.check().await?;
            }
            init::init(conf).await?;
        }
        if init::is_torn(&settings)? {
            init::init(conf)
                .await
                .context("om/current/VERSION is damaged; it can be written anew")?;
        }
        let Some(version) = init::read_version(&settings)? else {
            bail!("{} is not initialized; run `ozone om --init`", settings.directory.display());
        };
        let group = Uuid::from_bytes(name_uuid_from_bytes(settings.service.as_bytes()));
        outvoted::check(&settings.directory, "om")?;
        database::recover(&settings.directory)?;
        keep_log(&settings, group)?;
        takeover::check(&settings, group)?;
        let address = settings.rpc.resolve().await.context("ozone.om.address")?;
        let http_ports = Ports::open(&settings.http_server).await?;
        let http_port =
            http_ports.plain_address().map_or(settings.http.port, |address| address.port());
        let https_port =
            http_ports.secure_address().map_or(settings.https.port, |address| address.port());
        if settings.members.len() > 1 {
            digests::identify_program();
        }
        let security = Security::open(conf, &settings, &version).await?.map(Arc::new);
        let login =
            settings.http_server.guard.is_some().then(|| Login::shared(conf)).transpose()?;
        let pages = PageClient::read(conf, login)?;
        let state = State::open(&settings, &version, pages)?;
        let machine = Arc::new(OmStateMachine::new(
            settings.rules.agreed,
            state.groups.clone(),
            state.buffer.clone(),
            state.installer.clone(),
            settings.node.clone(),
        ));
        let tls = security.as_ref().filter(|security| security.settings.tls);
        let tls = tls.map(|security| security.credentials.clone());
        let raft =
            start_raft(&settings, address, tls.clone(), machine.clone(), group, start).await?;
        let leadership = raft.leadership(group).context("the OM's Raft group is not open")?;
        if start == Start::Member && settings.members.len() == 1 {
            await_leader(leadership.clone()).await?;
        }

        let secured = match security {
            None => None,
            Some(security) => {
                let secrets = security.secrets.known().clone();
                let names = NameRules::read(conf)?;
                let tables = state.installer.tables.clone();
                let tokens = Arc::new(Tokens::new(tables, secrets, names, &settings.service));
                Some(Secured { security, tokens })
            }
        };
        let service = service(conf, settings, state, raft, group, leadership, tls.as_ref())?;
        let service = Arc::new(Service { http_port, https_port, security: secured, ..service });
        let tokens = service.security.as_ref().map(|secured| secured.tokens.clone());
        let tokens = tokens.map(|tokens| tokens as Arc<dyn TokenPasswords>);
        let door =
            SecuritySettings::door(conf, Daemon::OzoneManager, &host, &security::RULES, tokens)?;
        let limits = ServerSettings { security: door, ..ServerSettings::read(conf)? };
        let rpc = RpcServer::start(address, limits, protocols(&service))
            .await
            .with_context(|| format!("listening on {address}"))?;
        let _ = service.rpc_port.set(rpc.address().port());
        if let Some(secured) = &service.security {
            secured.tokens.listens_on(format!("{host}:{}", rpc.address().port()));
        }
        let stop = CancellationToken::new();
        let grpc = match service.settings.grpc {
            Some(settings) => {
                let protocol = OzoneManagerProtocol(service.clone());
                {
                    let tls = service.security.as_ref().map(|secured| &secured.security);
                    let tls = tls.filter(|security| security.settings.tls);
                    let tls = tls.map(|security| security.credentials.server(Peers::Anybody));
                    let (tls, stop) = (tls.transpose()?, stop.clone());
                    GrpcServer::start(settings, rpc.address(), tls, protocol, stop).await?
                }
            }
            None => None,
        };
        let http = http::serve(http_ports, &service, &rpc, conf);
        let mut background = vec![
            tokio::spawn(service::key_deleting::run(service.clone(), stop.clone())),
            tokio::spawn(service::directory_deleting::run(service.clone(), stop.clone())),
            tokio::spawn(service::open_key_cleanup::run(service.clone(), stop.clone())),
            tokio::spawn(service::reserved_block_cleanup::run(service.clone(), stop.clone())),
            tokio::spawn(service::upload_cleanup::run(service.clone(), stop.clone())),
            tokio::spawn(service::lifecycle::run(service.clone(), stop.clone())),
            tokio::spawn(service::token_removal::run(service.clone(), stop.clone())),
            tokio::spawn(service::trash::run(service.clone(), stop.clone())),
            tokio::spawn(encryption::warm_up(service.clone(), stop.clone())),
            tokio::spawn(feature_level::watch(service.clone(), stop.clone())),
            tokio::spawn(agreement::watch(service.clone(), stop.clone())),
            tokio::spawn(service.clone().give_way_without_disk(stop.clone())),
        ];
        if let Some(secured) = &service.security {
            background.extend(secured.security.run(&service.settings.directory, &stop));
        }
        if start != Start::Member {
            newcomer(conf, &service.settings)?.join().await?;
        }
        Ok(Self { service, machine, rpc, grpc, http, stop, background })
    }

    /// Ends when the others have let this Ozone Manager go: shut it down then.
    pub async fn removed(&self) {
        self.machine.removal().await;
    }

    /// Where clients call.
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
        Box::pin(self.close())
    }

    async fn close(self) -> anyhow::Result<()> {
        self.stop.cancel();
        self.rpc.shutdown().await;
        if let Some(grpc) = self.grpc {
            grpc.ended().await;
        }
        self.http.shutdown().await;
        for task in self.background {
            let _ = task.await;
        }
        self.service.raft.shutdown().await;
        let (buffer, tables) = (self.service.buffer.clone(), self.service.tables.get());
        let stop = move || buffer.stop().and_then(|()| parts::export(&**tables.store()));
        tokio::task::spawn_blocking(stop).await??;
        Ok(())
    }
}

fn protocols(service: &Arc<Service>) -> Vec<(&'static str, Arc<dyn Protocol>)> {
    vec![
        (rpc::PROTOCOL, Arc::new(OzoneManagerProtocol(service.clone()))),
        (admin::ADMIN, Arc::new(OmAdminProtocol(service.clone(), Arc::default()))),
        (admin::INTER_SERVICE, Arc::new(OmInterServiceProtocol(service.clone()))),
        (admin::RECONFIGURE, Arc::new(ReconfigureProtocol)),
    ]
}

/// What is open before there is a service.
struct State {
    groups: Arc<Groups>,
    buffer: Arc<DoubleBuffer>,
    installer: Arc<Installer>,
}

impl State {
    fn open(
        settings: &Settings,
        version: &init::Version,
        pages: PageClient,
    ) -> anyhow::Result<Self> {
        let tables = CurrentTables::new(database::open(&settings.directory)?);
        create_s3_volume(&tables.get(), settings)?;
        let upgrade = Upgrade::restore(settings, version, &**tables.get().store())?;
        let buffer = Arc::new(DoubleBuffer::start(tables.clone())?);
        let place = tables.get().flushed()?.map(|at| TermIndex::new(at.term, at.index));
        let installer = Arc::new(Installer {
            tables,
            upgrade: Arc::new(upgrade),
            members: settings.members.clone(),
            directory: settings.directory.clone(),
            pages,
            place: Mutex::new(place),
        });
        let groups = Arc::new(Groups::new(settings.groups));
        Ok(Self { groups, buffer, installer })
    }
}

fn newcomer<'a>(conf: &'a Configuration, settings: &'a Settings) -> anyhow::Result<Newcomer<'a>> {
    let (own, others): (Vec<&Member>, Vec<&Member>) =
        settings.members.iter().partition(|member| member.node == settings.node);
    let own = own.into_iter().next().context("the service does not list this node")?;
    Ok(Newcomer { conf, user: users::process_user(), own, others })
}

/// An Ozone Manager that ran alone, without a service, gets one when others join it. Its log goes on under the
/// new name.
fn keep_log(settings: &Settings, group: GroupId) -> anyhow::Result<()> {
    let lone = Uuid::from_bytes(name_uuid_from_bytes(identity::SERVICE_DEFAULT.as_bytes()));
    let (old, new) = (
        settings.ratis_directory.join(lone.to_string()),
        settings.ratis_directory.join(group.to_string()),
    );
    if old.exists() && !new.exists() {
        tracing::info!(
            service = settings.service,
            "the log of this Ozone Manager goes on in its service"
        );
        durable::rename(&old, &new).with_context(|| format!("renaming {}", old.display()))?;
    }
    Ok(())
}

fn service(
    conf: &Configuration,
    settings: Settings,
    state: State,
    raft: MultiRaft,
    group: GroupId,
    leadership: watch::Receiver<Leadership>,
    tls: Option<&Credentials>,
) -> anyhow::Result<Service> {
    let user = users::process_user();
    let scm_blocks = ScmBlockClient::from_conf(conf, &user)?;
    let scm = ScmClient::from_conf(conf, &user)?;
    let scm_addresses = addresses::scm_nodes(conf)?
        .iter()
        .map(|node| node.require(ScmPort::Client))
        .collect::<Result<_, _>>()?;
    let tls = tls.map(|credentials| credentials.client(Peers::Daemons)).transpose()?;
    let dialer = tls.map(Dialer::secure).unwrap_or_default();
    let snapshots = Snapshots::new(&settings.directory);
    let own_client = *Uuid::new_v4().as_bytes();
    Ok(Service {
        reserved: ReservedBlocks::default(),
        writers: Writers::default(),
        datanodes: Datanodes::dialled_by(BlockSettings::load(conf)?, dialer),
        blocks: BlockPool::new(
            scm_blocks.clone(),
            &settings.service,
            settings.rules.agreed.block_bytes,
        ),
        locations: Locations::new(
            scm.clone(),
            settings.location_cache_entries,
            settings.location_cache_ttl,
        ),
        racks: ClientRacks::new(Racks::read(conf)?, DEFAULT_RACK),
        network: Arc::new(Schema { costs: ozone_daemon::topology_schema::costs(conf)? }),
        key_provider: KeyProvider::new(&settings.encryption),
        own_client_name: format!("om-{}", Uuid::from_bytes(own_client)),
        levels: FeatureLevels::restore(&settings, peer_ids(&raft, group)),
        own_client,
        own_calls: AtomicU64::new(1),
        metrics: OmMetrics::default(),
        audit: AuditLog::open(conf, "om", "OMAudit", &settings.rpc.host)?,
        security: None,
        rpc_port: OnceLock::new(),
        http_port: settings.http.port,
        https_port: settings.https.port,
        started_ms: now_ms(),
        pages: state.installer.pages.clone(),
        ours: digests::Ours::default(),
        groups: state.groups,
        ids: UniqueIds::default(),
        settings,
        conf: conf.clone(),
        tables: state.installer.tables.clone(),
        buffer: state.buffer,
        upgrade: state.installer.upgrade.clone(),
        raft,
        group,
        leadership,
        scm_blocks,
        scm,
        repair: Repair::default(),
        snapshots,
        scm_addresses,
    })
}

async fn start_raft(
    settings: &Settings,
    rpc: SocketAddr,
    tls: Option<Credentials>,
    machine: Arc<OmStateMachine>,
    group: GroupId,
    start: Start,
) -> anyhow::Result<MultiRaft> {
    let log = &settings.ratis_directory;
    durable::create_directory(log).with_context(|| format!("creating {}", log.display()))?;
    let id = PeerId::from(settings.node.as_str());
    let raft_settings = RaftSettings {
        server_address: SocketAddr::new(rpc.ip(), settings.ratis_port),
        own_thread: true,
        tls,
        gather_max: GATHER_MAX,
        ..RaftSettings::new(id, vec![settings.ratis_directory.clone()])
    };
    let raft_settings = settings.raft.apply(raft_settings);
    let raft = MultiRaft::start(raft_settings, Arc::new(OneGroup { group, machine })).await?;
    if raft.info(group).is_none() {
        // A newcomer learns from the leader who is in the ring.
        let peers = match start {
            Start::Member => settings.members.iter().map(Member::peer).collect(),
            Start::Newcomer { .. } => Vec::new(),
        };
        // One that is there and could not be opened is tried again, and says why.
        raft.add_group(group, peers).await.with_context(|| {
            format!(
                "the Raft log in {} cannot be used with {}; if that was lost or is an old copy, put the newest \
                 copy there",
                settings.ratis_directory.display(),
                settings.directory.join("om.db").display()
            )
        })?;
    }
    Ok(raft)
}

/// Leadership of a ring of one comes at once; a larger ring elects while the port is open already, and tells
/// callers so.
async fn await_leader(mut leadership: watch::Receiver<Leadership>) -> anyhow::Result<()> {
    let ready = leadership.wait_for(|now| now.role == Role::Leader { ready: true });
    match tokio::time::timeout(LEADER_WAIT, ready).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_)) => bail!("the OM's Raft group closed while it started; see the log"),
        Err(_) => bail!("the OM's Raft group has no leader after {LEADER_WAIT:?}"),
    }
}

/// The volume of S3 buckets is made outside the log, equal on all OMs.
fn create_s3_volume(cache: &TableCache, settings: &Settings) -> anyhow::Result<()> {
    let user: Arc<str> = users::process_user().into();
    let group = users::primary_group(&user);
    let changes =
        command::volume::s3_volume_rows(cache, &settings.rules, &user, group.as_deref(), now_ms())?;
    if changes.is_empty() {
        return Ok(());
    }
    let mut batch = ozone_db::Batch::default();
    for change in changes {
        if let Some(value) = change.value {
            batch.put(tables::ALL[change.slot], change.key, value);
        }
    }
    cache.store().write(batch, ozone_db::Durability::Synced)?;
    Ok(())
}

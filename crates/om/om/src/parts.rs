//! The parts of a running Ozone Manager, and how they are put together.
//!
//! ```text
//!  RaftHandle      who leads; entries into the log          Tables          reads of the namespace
//!  BlockAllocator  blocks that are not committed yet        AccessControl   callers, administrators, tokens
//!  Membership      the other OMs                            Preparer        a write before it is logged
//! ```
//! Only the handlers of client requests get all of them. Background services, the administrators' protocols and the
//! HTTP endpoints get the parts that they use.

use std::sync::{Arc, OnceLock};

use hadoop_auth::NameRules;
use hdds_client::addresses::{self, ScmPort};
use hdds_client::scm::{ScmBlockClient, ScmClient};
use ozone_config::Configuration;
use ozone_daemon::audit::AuditLog;
use ozone_http::{Ports, digests};

use crate::allocator::BlockAllocator;
use crate::archive::Archive;
use crate::encryption::KeyProvider;
use crate::ha::change::Membership;
use crate::history::History;
use crate::ids::UniqueIds;
use crate::locations::{Locations, Topology};
use crate::metrics::OmMetrics;
use crate::prepare::Preparer;
use crate::quota_repair::QuotaRepair;
use crate::raft_handle::RaftHandle;
use crate::security::{AccessControl, Secured, Security, Tokens};
use crate::service::Context;
use crate::service_list::ServiceList;
use crate::settings::Settings;
use crate::snapshots::DiffJobs;
use crate::storage::Storage;
use crate::synced_lengths::SyncedLengths;
use crate::tables::Tables;
use crate::upgrade::Upgrade;
use crate::users;

/// The components that the handlers of client requests use.
pub(crate) struct Service {
    pub settings: Arc<Settings>,
    pub raft: Arc<RaftHandle>,
    pub tables: Arc<Tables>,
    pub blocks: Arc<BlockAllocator>,
    pub access: Arc<AccessControl>,
    pub membership: Arc<Membership>,
    pub preparer: Arc<Preparer>,
    pub upgrade: Arc<Upgrade>,
    pub service_list: Arc<ServiceList>,
    pub quota_repair: Arc<QuotaRepair>,
    /// Notified when a conversion job is started or cancelled.
    pub conversions_changed: Arc<tokio::sync::Notify>,
    /// Set with the leader's services.
    pub replacer: OnceLock<Arc<crate::service::conversion::Replacer>>,
    pub snapshot_signals: Arc<crate::service::snapshots::Signals>,
    pub diff_jobs: DiffJobs,
    pub locations: Arc<Locations>,
    pub topology: Topology,
    pub scm: ScmClient,
    pub scm_blocks: ScmBlockClient,
    pub cluster_id: String,
    pub metrics: Arc<OmMetrics>,
    pub history: Arc<History>,
    pub archive: Arc<Archive>,
    pub audit: Option<Arc<AuditLog>>,
    pub gateways: crate::gateways::GatewayRegistry,
    pub guards: crate::provisional_guard::ProvisionalGuard,
}

/// The resources that startup opens before it builds the [`Service`].
pub(crate) struct Opened<'a> {
    pub settings: Arc<Settings>,
    pub cluster_id: &'a str,
    pub storage: &'a Storage,
    pub raft: Arc<RaftHandle>,
    pub security: Option<Arc<Security>>,
    pub scm_blocks: ScmBlockClient,
    pub history: Arc<History>,
    pub datanodes: hdds_client::Datanodes,
    pub http_ports: &'a Ports,
}

impl Service {
    /// # Errors
    /// A setting is malformed, or the audit log cannot be opened.
    pub fn new(conf: &Configuration, opened: &Opened<'_>) -> anyhow::Result<Self> {
        let (settings, raft) = (&opened.settings, &opened.raft);
        let (tables, access) = (opened.tables(), opened.access_control(conf)?);
        let (membership, metrics) =
            (opened.membership(conf, tables.clone()), Arc::new(OmMetrics::default()));
        let blocks = Arc::new(BlockAllocator::new(settings, opened.scm_blocks.clone()));
        let upgrade = opened.storage.installer.upgrade.clone();
        let scm = ScmClient::from_conf(conf, &users::process_user())?;
        scm.expect_cluster(opened.cluster_id);
        let (entries_max, ttl) = (settings.location_cache_entries, settings.location_cache_ttl);
        let locations = Arc::new(Locations::new(scm.clone(), entries_max, ttl));
        let archive = Arc::new(Archive::new(conf, opened, membership.clone(), scm.clone())?);
        Ok(Self {
            preparer: Arc::new(Preparer {
                settings: settings.clone(),
                tables: tables.clone(),
                upgrade: upgrade.clone(),
                membership: membership.clone(),
                access: access.clone(),
                blocks: blocks.clone(),
                lengths: Arc::new(SyncedLengths {
                    locations: locations.clone(),
                    datanodes: opened.datanodes.clone(),
                    security: access.secured.as_ref().map(|it| it.security.clone()),
                }),
                raft: raft.clone(),
                quotas: Arc::default(),
                key_provider: KeyProvider::new(conf, &settings.encryption).map(Arc::new),
            }),
            quota_repair: Arc::new(QuotaRepair::new(Context {
                settings: settings.clone(),
                raft: raft.clone(),
                tables: tables.clone(),
                metrics: metrics.clone(),
                history: opened.history.clone(),
                archive: archive.clone(),
            })),
            archive,
            service_list: opened.service_list(conf, membership.clone())?,
            locations,
            conversions_changed: Arc::default(),
            replacer: OnceLock::new(),
            snapshot_signals: Arc::default(),
            diff_jobs: DiffJobs::new(settings.snapshot_diff, tables.clone()),
            topology: Topology::read(conf)?,
            gateways: Default::default(),
            guards: crate::provisional_guard::ProvisionalGuard::open(&settings.directory)?,
            audit: AuditLog::open(conf, "om", "OMAudit", &settings.rpc.host)?,
            settings: settings.clone(),
            raft: raft.clone(),
            tables,
            blocks,
            access,
            membership,
            upgrade,
            scm,
            scm_blocks: opened.scm_blocks.clone(),
            cluster_id: opened.cluster_id.to_owned(),
            metrics,
            history: opened.history.clone(),
        })
    }

    /// The parts that every background service gets.
    pub fn context(&self) -> Context {
        Context {
            settings: self.settings.clone(),
            raft: self.raft.clone(),
            tables: self.tables.clone(),
            metrics: self.metrics.clone(),
            history: self.history.clone(),
            archive: self.archive.clone(),
        }
    }
}

impl Opened<'_> {
    fn tables(&self) -> Arc<Tables> {
        Arc::new(Tables {
            current: self.storage.installer.tables.clone(),
            buffer: self.storage.buffer.clone(),
            checkpoints: self.storage.installer.checkpoints.clone(),
            levels: self.raft.levels.clone(),
            directory: self.settings.directory.clone(),
        })
    }

    fn access_control(&self, conf: &Configuration) -> anyhow::Result<Arc<AccessControl>> {
        let secure = |security: Arc<Security>| -> anyhow::Result<Secured> {
            let (secrets, names) = (security.secrets.clone(), NameRules::read(conf)?);
            let tables = self.storage.installer.tables.clone();
            let tokens =
                Arc::new(Tokens::new(tables, self.raft.clone(), secrets, names, &self.settings));
            Ok(Secured { security, tokens })
        };
        self.storage.installer.tables.connect(&self.settings.rules);
        Ok(Arc::new(AccessControl {
            settings: self.settings.clone(),
            groups: self.storage.groups.clone(),
            ids: UniqueIds::default(),
            secured: self.security.clone().map(secure).transpose()?,
        }))
    }

    fn membership(&self, conf: &Configuration, tables: Arc<Tables>) -> Arc<Membership> {
        Arc::new(Membership {
            settings: self.settings.clone(),
            conf: conf.clone(),
            raft: self.raft.clone(),
            tables,
            pages: self.storage.installer.pages.clone(),
            ours: digests::OzonideMembers::default(),
            changing: tokio::sync::Mutex::default(),
            reloaded: Default::default(),
        })
    }

    fn service_list(
        &self,
        conf: &Configuration,
        membership: Arc<Membership>,
    ) -> anyhow::Result<Arc<ServiceList>> {
        let (settings, ports) = (&self.settings, self.http_ports);
        let scms = addresses::scm_nodes(conf)?;
        let scm_addresses = scms.iter().map(|node| node.require(ScmPort::Client));
        Ok(Arc::new(ServiceList {
            settings: settings.clone(),
            raft: self.raft.clone(),
            membership,
            scm_addresses: scm_addresses.collect::<Result<_, _>>()?,
            rpc_port: OnceLock::new(),
            http_port: ports.plain_address().map_or(settings.http.port, |open| open.port()),
            https_port: ports.secure_address().map_or(settings.https.port, |open| open.port()),
        }))
    }
}

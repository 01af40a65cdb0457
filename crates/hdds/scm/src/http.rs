//! SCM's HTTP port: `StorageContainerManagerInfo`, metrics.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use hdds_types::ContainerState;
use multiraft::{GroupId, MultiRaft};
use ozone_config::Configuration;
use ozone_http::health::{self, Condition, Probe, Readiness};
use ozone_http::suspension::Suspension;
use ozone_http::{Bean, Daemon, HttpServer, checkpoint, digests, rivals};
use ozone_metrics::Records;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::ha::checkpoint::HttpCheckpoints;
use crate::machine::Machine;
use crate::rpc::Calls;
use crate::settings::ScmSettings;
use crate::shared::Shared;

/// Every state of a container.
pub const CONTAINER_STATES: [ContainerState; 6] = [
    ContainerState::Open,
    ContainerState::Closing,
    ContainerState::QuasiClosed,
    ContainerState::Closed,
    ContainerState::Deleting,
    ContainerState::Deleted,
];

/// The bound addresses that SCM's JMX bean reports.
#[derive(Clone, Copy)]
pub struct Ports {
    /// The RPC address for clients and administrators.
    pub client: SocketAddr,
    /// The RPC address for datanodes.
    pub datanode: SocketAddr,
    /// The Raft address.
    pub ratis: SocketAddr,
}

/// The HTTP server's beans and metrics, shared with the `GetMetrics` RPC. They keep `scm.db` open,
/// so a shutdown clears the value.
pub type Pages = Arc<Mutex<Option<Daemon>>>;

/// The server state from which the HTTP endpoints build their responses.
#[derive(Clone)]
pub struct About {
    host: String,
    ports: Ports,
    directory: PathBuf,
    ratis_directory: PathBuf,
    started_ms: u64,
    pub suspension: Suspension,
    /// SCM's in-memory state.
    pub shared: Arc<Shared>,
    /// The Raft engine.
    pub raft: MultiRaft,
    /// The id of SCM's Raft group.
    pub group: GroupId,
}

impl About {
    /// Collects the state of a newly started server, and records the current time as its start
    /// time.
    pub fn new(
        settings: &ScmSettings,
        directory: PathBuf,
        ports: Ports,
        shared: &Arc<Shared>,
        raft: &MultiRaft,
        group: GroupId,
    ) -> Self {
        Self {
            host: settings.host.clone(),
            ports,
            directory,
            suspension: settings.suspension.clone(),
            ratis_directory: settings.ratis_directory.clone(),
            started_ms: settings.clock.now().latest_ms(),
            shared: Arc::clone(shared),
            raft: raft.clone(),
            group,
        }
    }
}

/// The components from which SCM's metrics are collected.
pub struct Sources {
    /// The RPC counters, by request type.
    pub calls: Arc<Calls>,
    /// Receives the beans and metrics once the HTTP server has built them.
    pub pages: Pages,
    /// The state machine, which owns `scm.db`.
    pub machine: Arc<Machine>,
    /// The audit log, if there is one.
    pub audit: Option<Arc<ozone_daemon::audit::AuditLog>>,
    /// SCM's certificates, if TLS is enabled.
    pub tls: Option<ozone_transport::Credentials>,
    /// The metric collectors of the client, datanode and block RPC servers.
    pub rpc: [Box<dyn Fn(&mut Records) + Send + Sync>; 3],
}

/// Starts SCM's HTTP server.
///
/// # Errors
/// The port is taken.
pub async fn start(
    settings: &ScmSettings,
    about: About,
    sources: Sources,
    conf: &Configuration,
) -> anyhow::Result<HttpServer> {
    let registry = ozone_http::registry("StorageContainerManager", &about.host);
    let (machine, pages) = (Arc::clone(&sources.machine), Arc::clone(&sources.pages));
    let tls = sources.tls.clone();
    let cluster_id = about.shared.read(|core| core.identity.cluster_id.clone());
    crate::metrics::register(&registry, &about, sources);
    crate::availability::start(&about.shared, &registry, conf)?;
    let database = ozone_daemon::directories::metadata_directory(conf, crate::storage::DB_DIRS)?;
    let disks = [database, settings.ratis_directory.clone()];
    let readiness = readiness(about.clone(), machine.clone());
    let diagnosis = crate::diagnosis::routes(about.clone(), readiness.clone(), disks.clone(), tls);
    let readiness = health::with_disks(readiness, disks);
    let checkpoints = HttpCheckpoints { machine: machine.clone(), shared: about.shared.clone() };
    let (raft, group) = (about.raft.clone(), about.group);
    let daemon = Daemon {
        readiness,
        title: "Storage Container Manager",
        conf: Arc::new(conf.clone()),
        registry,
        beans: Arc::new(move || vec![info(&about), nodes(&about), decommission(&about)]),
    };
    *pages.lock() = Some(daemon.clone());
    let servers = hdds_client::addresses::server_hosts(conf);
    let routes = digests::page(move || machine.digests())
        .merge(rivals::page(move || crate::ha::agreement::as_leader(&raft, group)))
        .merge(settings.http.only_from(move || servers.clone(), checkpoint::routes(checkpoints)));
    let routes = ozone_http::cluster::only_for(&cluster_id, routes.merge(diagnosis));
    let ports = ozone_http::Ports::open(&settings.http).await?.for_peers()?;
    Ok(HttpServer::serve(
        ports,
        &settings.http,
        daemon,
        routes.merge(settings.clock.relaying_routes()),
    ))
}

fn readiness(about: About, machine: Arc<Machine>) -> Probe {
    health::probe(move || {
        let Some(info) = about.raft.info(about.group) else {
            return Err("its Raft group has stopped".to_owned()).into();
        };
        let (id, in_safe_mode) =
            about.shared.read(|core| (core.identity.scm_id.clone(), core.safe_mode.is_active()));
        let state = match about.suspension.check().and_then(|()| info.readiness(&id)) {
            _ if machine.is_in_trouble() => Err("scm.db cannot be written".to_owned()),
            Ok(_) if in_safe_mode => Err("in safe mode".to_owned()),
            state => state,
        };
        let condition = (in_safe_mode && !machine.is_in_trouble()).then_some(Condition::SafeMode);
        Readiness::from(state)
            .of_member(info.applied, info.without_leader)
            .in_group_of(info.peers.len())
            .with(condition)
            .with(about.suspension.condition())
    })
}

fn pairs(pairs: impl IntoIterator<Item = (String, Value)>) -> Value {
    pairs.into_iter().map(|(key, value)| json!({ "key": key, "value": value })).collect()
}

/// `StorageContainerManagerInfo` (`SCMMXBean`).
fn info(about: &About) -> Bean {
    let (identity, safe_mode, rules, counts) = about.shared.read(|core| {
        let rules = core.safe_mode_rules();
        let counts = CONTAINER_STATES.map(|state| (state, core.ledger.container_count(state)));
        (core.identity.clone(), core.safe_mode.is_active(), rules, counts)
    });
    let raft = about.raft.info(about.group);
    let leader = raft.as_ref().and_then(|info| info.leadership.leader.clone());
    let roles: Vec<Value> = raft
        .iter()
        .flat_map(|info| &info.peers)
        .map(|peer| {
            let id = String::from_utf8_lossy(&peer.id).into_owned();
            let (host, port) = peer.address.rsplit_once(':').unwrap_or((&peer.address, ""));
            let leads = leader.as_ref().is_some_and(|leader| leader.to_string() == id);
            json!([host, id, port, if leads { "LEADER" } else { "FOLLOWER" }])
        })
        .collect();
    let rules = rules
        .into_iter()
        .map(|rule| (rule.name.to_owned(), json!([rule.text, rule.holds.to_string()])));
    let counts = counts.into_iter().map(|(state, count)| (state.name().to_owned(), json!(count)));
    let attributes = [
        ("Hostname", json!(about.host)),
        ("InSafeMode", json!(safe_mode)),
        ("ContainerStateCount", pairs(counts)),
        ("SafeModeRuleStatus", pairs(rules)),
        ("ScmId", json!(identity.scm_id)),
        ("ClusterId", json!(identity.cluster_id)),
        ("ScmRatisRoles", json!(roles)),
        ("PrimordialNode", Value::Null),
        ("RatisLogDirectory", json!(about.ratis_directory.display().to_string())),
        ("RocksDbDirectory", json!(about.directory.display().to_string())),
        ("ClientRpcPort", json!(about.ports.client.port().to_string())),
        ("DatanodeRpcPort", json!(about.ports.datanode.port().to_string())),
        ("RatisPort", json!(about.ports.ratis.port().to_string())),
        ("Namespace", Value::Null),
        ("Version", json!(ozone_http::version())),
        ("SoftwareVersion", json!(ozone_http::OZONE_VERSION)),
        ("StartedTimeInMillis", json!(about.started_ms)),
    ];
    let name = "Hadoop:service=StorageContainerManager,name=StorageContainerManagerInfo,component=ServerRuntime";
    Bean {
        name: name.to_owned(),
        modeler: "org.apache.hadoop.hdds.scm.server.StorageContainerManager",
        attributes: attributes.into_iter().map(|(key, value)| (key.to_owned(), value)).collect(),
    }
}

/// `SCMNodeManagerInfo`: nodes by state and their space, as the SCM page of Ozone shows them.
fn nodes(about: &About) -> Bean {
    let rows = about.shared.read(|core| {
        let row = |node: &scm_core::node::Node| {
            let sum = |of: fn(&hdds_proto::hdds::StorageReportProto) -> Option<u64>| {
                node.storage.iter().filter_map(of).sum::<u64>()
            };
            (
                node.details.host_name.clone(),
                node.health.name(),
                node.operational.name(),
                [sum(|r| r.capacity), sum(|r| r.scm_used), sum(|r| r.remaining)],
            )
        };
        core.nodes.iter().map(row).collect::<Vec<_>>()
    });
    let mut counts = serde_json::Map::new();
    for operational in [
        "IN_SERVICE",
        "DECOMMISSIONING",
        "DECOMMISSIONED",
        "ENTERING_MAINTENANCE",
        "IN_MAINTENANCE",
    ] {
        let of = |health: &str| {
            rows.iter().filter(|row| row.2 == operational && row.1 == health).count()
        };
        let healths =
            ["HEALTHY", "STALE", "DEAD"].map(|health| (health.to_owned(), json!(of(health))));
        counts.insert(operational.to_owned(), pairs(healths));
    }
    let total = |n: usize| rows.iter().filter_map(|row| row.3.get(n)).sum::<u64>();
    let status = rows.iter().map(|(host, health, operational, [capacity, used, remaining])| {
        let facts = [
            ("OPSTATE", json!(operational)),
            ("COMSTATE", json!(health)),
            ("CAPACITY", json!(capacity)),
            ("USEDSPACE", json!(used)),
            ("REMAINING", json!(remaining)),
        ];
        (host.clone(), pairs(facts.map(|(key, value)| (key.to_owned(), value))))
    });
    let info = [("DiskCapacity", total(0)), ("DiskUsed", total(1)), ("DiskRemaining", total(2))];
    let attributes = [
        ("NodeCount".to_owned(), Value::Object(counts)),
        ("NodeInfo".to_owned(), pairs(info.map(|(key, value)| (key.to_owned(), json!(value))))),
        ("NodeStatusInfo".to_owned(), pairs(status)),
    ];
    Bean {
        name: "Hadoop:service=SCMNodeManager,name=SCMNodeManagerInfo".to_owned(),
        modeler: "org.apache.hadoop.hdds.scm.node.SCMNodeManager",
        attributes: attributes.into_iter().collect(),
    }
}

/// Builds the `NodeDecommissionMetrics` bean, from which Java Ozone's command reads decommissioning
/// progress. It has one key per datanode and count.
fn decommission(about: &About) -> Bean {
    let rows = about.shared.read(|core| {
        let row =
            |(node, progress): (&scm_core::node::Node, &scm_core::node::DecommissionProgress)| {
                let figures = [
                    progress.pipelines,
                    progress.lacking.len(),
                    progress.unclosed.len(),
                    progress.ready,
                ];
                (node.details.host_name.clone(), figures, progress.since_ms)
            };
        core.decommissions().map(row).collect::<Vec<_>>()
    });
    let total = |figure: usize| rows.iter().map(|(_, figures, _)| figures[figure]).sum::<usize>();
    let mut attributes = serde_json::Map::new();
    let mut add = |key: String, value: Value| attributes.insert(key, value);
    add("DecommissioningMaintenanceNodesTotal".to_owned(), json!(rows.len()));
    add("RecommissionNodesTotal".to_owned(), json!(0));
    let totals = [
        ("PipelinesWaitingToClose", "PipelinesWaitingToCloseDN"),
        ("ContainersUnderReplicated", "UnderReplicatedDN"),
        ("ContainersUnClosed", "UnclosedContainersDN"),
        ("ContainersSufficientlyReplicated", "SufficientlyReplicatedDN"),
    ];
    for (figure, (name, of_node)) in totals.into_iter().enumerate() {
        add(format!("{name}Total"), json!(total(figure)));
        for (number, (_, figures, _)) in (1..).zip(&rows) {
            add(format!("{of_node}.{number}"), json!(figures[figure]));
        }
    }
    for (number, (host, _, since)) in (1..).zip(&rows) {
        add(format!("tag.datanode.{number}"), json!(host));
        add(format!("StartTimeDN.{number}"), json!(since));
    }
    Bean {
        name: "Hadoop:service=StorageContainerManager,name=NodeDecommissionMetrics".to_owned(),
        modeler: "NodeDecommissionMetrics",
        attributes,
    }
}

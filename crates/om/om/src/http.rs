//! The OM's HTTP port: `OzoneManagerInfo`, `/serviceList`, metrics.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hadoop_rpc::server::RpcServer;
use hdds_client::addresses::{HostPort, server_hosts};
use hdds_security::certificate;
use om_proto::ServiceInfo;
use ozone_config::Configuration;
use ozone_daemon::tasks;
use ozone_http::axum::{response::IntoResponse, routing::get};
use ozone_http::diagnosis::{self, Check, Finding, Kind, Observation};
use ozone_http::health::{self, Condition, Probe, Readiness};
use ozone_http::{Bean, Callers, Daemon, HttpServer, Pages, Ports, checkpoint, digests, rivals};
use serde_json::{Map, Value, json};

use crate::ha::checkpoint::Checkpoints;
use crate::ha::feature_level;
use crate::ids::now_ms;
use crate::parts::Service;
use crate::service_list::ServiceList;

const RECHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// Starts the OM's HTTP server, with its metrics, health checks and checkpoint endpoint.
pub(crate) fn serve(
    ports: Ports,
    service: &Service,
    rpc: &RpcServer,
    conf: &Configuration,
) -> HttpServer {
    let registry = ozone_http::registry("OzoneManager", &service.settings.rpc.host);
    crate::metrics::register(&registry, &service.context(), service.audit.clone());
    let buffer = Arc::clone(&service.tables.buffer);
    registry.register(move |records| buffer.collect(records));
    let archive = service.archive.clone();
    registry.register(move |records| archive.collect(records));
    let suspension = service.raft.suspension.clone();
    registry.register(move |records| suspension.collect(records));
    if let Some(ranger) = service.settings.ranger.clone() {
        registry.register(move |records| ranger.collect(records));
    }
    registry.register(rpc.source("OzoneManagerService"));
    let (seen, started_ms) = (service.service_list.clone(), now_ms());
    let daemon = Daemon {
        title: "Ozone Manager",
        conf: Arc::new(conf.clone()),
        registry,
        beans: Arc::new(move || vec![info(&seen, started_ms)]),
        readiness: health::with_disks(readiness(service), disks(service)),
    };
    let settings = service.settings.http_server.clone();
    if let Some(guard) = &settings.guard {
        let rules = service.settings.rules.clone();
        guard.exclude(move |it| rules.is_locked_out(&it.name, &it.principal, it.key_issued_ms));
    }
    let own = ozone_http::cluster::only_for(&service.cluster_id, own_routes(service, conf));
    HttpServer::serve(ports, &settings, daemon, own.merge(cluster_clock::routes()))
}

fn disks(service: &Service) -> [PathBuf; 2] {
    [service.settings.directory.clone(), service.settings.ratis_directory.clone()]
}

fn diagnosis(service: &Service) -> Pages {
    let scms = service.service_list.scm_addresses.iter();
    let scms = scms.map(|scm| Check::Connection(scm.to_string()));
    let checks: Vec<Check> = scms.chain(disks(service).map(Check::Directory)).collect();
    let (readiness, raft) = (readiness(service), service.raft.server.clone());
    let (metrics, history) = (service.metrics.clone(), service.history.clone());
    let (scm, scm_blocks) = (service.scm.clone(), service.scm_blocks.clone());
    let (cluster_id, access) = (service.cluster_id.clone(), service.access.clone());
    let (member, archive) = (service.raft.clone(), service.archive.clone());
    let (clock, ranger) = (service.settings.clock.clone(), service.settings.ranger.clone());
    diagnosis::routes(move || {
        let mut findings = metrics.conversions.findings();
        if member.accepts_writes() {
            findings.extend_from_slice(&metrics.overdue_schedules.lock());
        }
        findings.extend(history.finding());
        findings.extend(clock.finding());
        findings.extend(feature_level::lowering::finding(&member.levels));
        findings.extend(ranger.iter().flat_map(|it| it.findings()));
        let mismatches = [scm.cluster_mismatches(), scm_blocks.cluster_mismatches()].concat();
        if !mismatches.is_empty() {
            // Only a call to SCM clears a cluster id mismatch, and an idle OM makes none.
            let (scm, scm_blocks) = (scm.clone(), scm_blocks.clone());
            let calls = async move { tokio::join!(scm.get_scm_info(), scm_blocks.get_scm_info()) };
            tasks::spawn(tokio::time::timeout(RECHECK_TIMEOUT, calls));
        }
        for (scm, error) in mismatches {
            findings.push(Finding::new(Kind::OtherCluster, scm.to_string()).because(error));
        }
        let tls = access.secured.as_ref().and_then(|secured| secured.security.tls());
        let invalid = tls.and_then(|tls| certificate::why_invalid(&tls.own_chain(), now_ms()));
        findings.extend(invalid.map(|why| Finding::new(Kind::CertificateInvalid, "").because(why)));
        let (cluster_id, no_archive) = (Some(cluster_id.clone()), archive.absence());
        let archive = archive.state();
        let (readiness, raft, checks) = (readiness(), raft.clone(), checks.clone());
        async move {
            let mut seen = Observation::new(&readiness.await, checks);
            seen.findings.extend(findings);
            (seen.cluster_id, seen.archive, seen.no_archive) = (cluster_id, archive, no_archive);
            for follower in raft.silent_followers().await {
                seen.unreachable(follower.id, follower.silence);
            }
            seen
        }
    })
}

fn readiness(service: &Service) -> Probe {
    let (raft, buffer) = (service.raft.clone(), service.tables.buffer.clone());
    let (node, upgrade) = (service.settings.node.clone(), service.upgrade.clone());
    let security = service.access.secured.as_ref().map(|it| it.security.clone());
    let ranger = service.settings.ranger.clone();
    health::probe(move || {
        let Some(info) = raft.server.info(raft.group) else {
            return Err("its Raft group has stopped".to_owned()).into();
        };
        let database = buffer.check().map_err(|_| "om.db cannot be written".to_owned());
        let log = raft.server.check_log_space();
        let database = database.and(log.map_err(|_| "the disk of its Raft log is full".to_owned()));
        let state = raft.suspension.check().and(database).and_then(|()| info.readiness(&node));
        let state = state.and_then(|role| match &security {
            Some(security) if security.lacks_signing_key() => {
                Err("waiting for SCM to send the key for block tokens".to_owned())
            }
            _ if ranger.as_ref().is_some_and(|it| !it.has_policies()) => {
                Err("waiting for policies from Ranger Admin".to_owned())
            }
            _ => Ok(role),
        });
        let condition = upgrade.finalization.is_required().then_some(Condition::NotFinalized);
        Readiness::from(state)
            .of_member(info.applied, info.without_leader)
            .in_group_of(info.peers.len())
            .with(condition)
            .with(raft.suspension.condition())
    })
}

fn own_routes(service: &Service, conf: &Configuration) -> Pages {
    let seen = service.service_list.clone();
    let page = move || {
        let list: Vec<Value> = seen.services().iter().map(as_value).collect();
        let text = serde_json::to_string_pretty(&list).unwrap_or_default();
        let kind = [("content-type", "application/json; charset=utf8")];
        std::future::ready((kind, text).into_response())
    };
    let (tables, raft) = (service.tables.current.clone(), service.raft.clone());
    Pages::one("/serviceList", Callers::Users, get(page))
        .merge(checkpoints(service, conf))
        .merge(diagnosis(service))
        .merge(feature_level::probe::routes(service.raft.clone()))
        .merge(rivals::page(move || raft.as_leader()))
        .merge(digests::page(move || tables.get().digests()))
}

fn checkpoints(service: &Service, conf: &Configuration) -> Pages {
    let (servers, raft) = (server_hosts(conf), service.raft.clone());
    // A member that has joined since the start is not in this configuration.
    let hosts = move || {
        let members = raft.server.info(raft.group).into_iter().flat_map(|info| info.peers);
        let members = members.filter_map(|peer| Some(HostPort::split(&peer.address)?.0));
        members.chain(servers.iter().cloned()).collect()
    };
    let source = Checkpoints { raft: service.raft.clone(), tables: service.tables.clone() };
    service.settings.http_server.only_from(hosts, checkpoint::routes(source))
}

fn as_value(info: &ServiceInfo) -> Value {
    let node = hdds_proto::hdds::NodeType::try_from(info.node_type);
    let mut ports = Map::new();
    for port in &info.service_ports {
        if let Ok(kind) = om_proto::service_port::Type::try_from(port.r#type) {
            ports.insert(kind.as_str_name().to_owned(), json!(port.value));
        }
    }
    let node = node.map_or("", |node| node.as_str_name());
    json!({ "nodeType": node, "hostname": info.hostname, "ports": ports })
}

/// `OzoneManagerInfo` (`OMMXBean`).
fn info(list: &ServiceList, started_ms: u64) -> Bean {
    let (settings, raft) = (&list.settings, &list.raft);
    let info = raft.server.info(raft.group);
    let leader = info.as_ref().and_then(|info| info.leadership.leader.clone());
    let roles: Vec<Value> = info
        .iter()
        .flat_map(|info| &info.peers)
        .map(|peer| {
            let id = String::from_utf8_lossy(&peer.id).into_owned();
            let (host, port) = peer.address.rsplit_once(':').unwrap_or((&peer.address, ""));
            let leads = leader.as_ref().is_some_and(|leader| leader.to_string() == id);
            let ready = if leads { "LEADER_AND_READY" } else { "NOT_LEADER" };
            json!([host, id, port, if leads { "LEADER" } else { "FOLLOWER" }, ready])
        })
        .collect();
    let attributes = [
        ("Hostname", json!(settings.rpc.host)),
        ("RpcPort", json!(list.rpc_port().to_string())),
        ("RatisRoles", json!(roles)),
        ("RatisLogDirectory", json!(settings.ratis_directory.display().to_string())),
        ("RocksDbDirectory", json!(settings.directory.display().to_string())),
        ("Namespace", json!(settings.service)),
        ("Version", json!(ozone_http::version())),
        ("SoftwareVersion", json!(ozone_http::OZONE_VERSION)),
        ("FeatureLevel", json!(raft.levels.agreed().level.number())),
        ("StartedTimeInMillis", json!(started_ms)),
    ];
    Bean {
        name: "Hadoop:service=OzoneManager,name=OzoneManagerInfo,component=ServerRuntime"
            .to_owned(),
        modeler: "org.apache.hadoop.ozone.om.OzoneManager",
        attributes: attributes.into_iter().map(|(key, value)| (key.to_owned(), value)).collect(),
    }
}

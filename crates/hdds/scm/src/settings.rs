//! SCM's keys of `ozone-site.xml`.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use cluster_clock::ClusterClock;
use hdds_client::BlockSettings;
use hdds_client::addresses::{self, HostPort, SCM_LONE_SERVICE, ScmNode, ScmPort};
use hdds_types::network::Schema;
use multiraft::{PeerId, RaftSettings};
use ozone_config::{Configuration, Unit};
use ozone_daemon::directories::{Component, metadata_directory, ratis_directory};
use ozone_daemon::racks::Racks;
use ozone_daemon::topology_schema;
use ozone_http::suspension::Suspension;
use ozone_http::{AuthKeys, HttpKeys, HttpSettings};
use ozone_transport::{Audience, Credentials};
use scm_core::balancer::{self, Balancing};
use scm_core::pipeline::PipelineLimit;
use scm_core::{Rules, UnknownContainer};

use crate::ha::Member;

const RATIS_PORT: u16 = 9894;
const GRPC_PORT: u16 = 9895;
/// Default port of `ozone.scm.http-address`.
const HTTP_PORT: u16 = 9876;

/// The settings that SCM reads at startup.
#[derive(Clone, Debug)]
pub struct ScmSettings {
    /// `ozonide.ha.suspend.on.divergence`, and whether that has happened.
    pub suspension: Suspension,
    /// The time of day. Every component reads it here, and not from this machine.
    pub clock: ClusterClock,
    /// The host name under which this SCM is reached.
    pub host: String,
    /// The configured addresses of this SCM.
    pub own: Member,
    /// All SCMs of the service, this one among them.
    pub members: Vec<Member>,
    /// Listener of clients and admins (9860).
    pub client: SocketAddr,
    /// Listener of datanodes (9861).
    pub datanode: SocketAddr,
    /// Listener of OMs (9863).
    pub block: SocketAddr,
    /// The listen address for certificate and secret key requests in a secure cluster (9961).
    pub security: SocketAddr,
    /// HTTP port (`ozone.scm.http-address`, 9876).
    pub http: HttpSettings,
    /// The Raft listen address (`ozone.scm.ratis.port`, 9894).
    pub ratis: SocketAddr,
    /// The listen address for checkpoint downloads by other SCMs (`ozone.scm.grpc.port`, 9895).
    pub grpc: SocketAddr,
    /// `ozonide.trusted.networks`: who may use the ports that do not authenticate their clients.
    pub audience: Audience,
    /// The directory of the Raft log (`ozone.scm.ha.ratis.storage.dir`).
    pub ratis_directory: PathBuf,
    /// Applied calls after which the tables are written (`ozone.scm.ha.ratis.snapshot.threshold`).
    pub snapshot_after_entries: u64,
    /// Entries kept before the snapshot; `None` keeps all (`ozone.scm.ha.ratis.log.purge.*`).
    pub purge_gap: Option<u64>,
    /// Size of a log segment in bytes (`ozone.scm.ha.ratis.segment.size`).
    pub segment_bytes: u64,
    /// Log space filled ahead of use in bytes (`ozone.scm.ha.ratis.segment.preallocated.size`).
    pub segment_preallocated_bytes: u64,
    /// Shortest election timeout (`ozone.scm.ha.ratis.leader.election.timeout`).
    pub election_timeout: Duration,
    /// The heartbeat interval that lets Ozonide members fail over sooner. `None` if the election
    /// timeout is set explicitly.
    pub promised_heartbeat: Option<Duration>,
    /// The timeout of Raft requests (`ozone.scm.ha.ratis.request.timeout`).
    pub request_timeout: Duration,
    /// The lifetime of retry cache entries (`ozone.scm.ha.ratis.server.retry.cache.timeout`).
    pub retry_cache: Duration,
    /// The Raft slowness timeout (`ozone.scm.ha.ratis.server.failure.timeout.duration`).
    pub failure_timeout: Duration,
    /// Longest time rows wait in memory (`ozone.scm.ha.dbtransactionbuffer.flush.interval`).
    pub flush_interval: Duration,
    /// The interval of datanode health checks (`ozone.scm.heartbeat.thread.interval`).
    pub health_interval: Duration,
    /// The interval of the pipeline creator (`ozone.scm.pipeline.creation.interval`).
    pub creation_interval: Duration,
    /// The interval of the pipeline scrubber (`ozone.scm.pipeline.scrub.interval`).
    pub scrub_interval: Duration,
    /// How often unmet safe mode rules are logged (`hdds.scm.safemode.log.interval`).
    pub safe_mode_log_interval: Duration,
    /// The interval of the block deleting service (`hdds.scm.block.deleting.service.interval`).
    pub deletion_interval: Duration,
    /// Longest wait of an allocation for a pipeline (`hdds.pipeline.report.interval`).
    pub pipeline_wait: Duration,
    /// The mapping from hosts to racks (`net.topology.*`).
    pub racks: Racks,
    /// The number of sample containers per state in the replication manager's report
    /// (`hdds.scm.replication.container.sample.limit`).
    pub samples_max: usize,
    /// The limits and timeouts that `scm-core` applies.
    pub rules: Rules,
}

impl ScmSettings {
    /// Reads SCM's settings from the configuration.
    ///
    /// # Errors
    /// A value is malformed, or no address of this SCM is configured.
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let members = members(conf)?;
        let own = own_member(conf, &members)?;
        let node = own.node.clone();
        let host = node.require(ScmPort::Client)?.host;
        let client_bind = bind_host(conf, &node, "ozone.scm.client.bind.host", &host)?;
        let purge = conf.boolean("ozone.scm.ha.ratis.log.purge.enabled", false)?;
        let purge_gap = conf.integer("ozone.scm.ha.ratis.log.purge.gap", 1_000_000)?;
        let duration =
            |key: &str, seconds: u64, unit| conf.duration(key, Duration::from_secs(seconds), unit);
        use Unit::{Milliseconds, Seconds};
        Ok(Self {
            client: listener(conf, &node, ScmPort::Client, "ozone.scm.client.bind.host")?,
            datanode: listener(conf, &node, ScmPort::Datanode, "ozone.scm.datanode.bind.host")?,
            block: listener(conf, &node, ScmPort::BlockClient, "ozone.scm.block.client.bind.host")?,
            security: listener(
                conf,
                &node,
                ScmPort::Security,
                "ozone.scm.security.service.bind.host",
            )?,
            host,
            audience: Audience::trusted(conf.trusted_networks()?),
            suspension: Suspension::read(conf)?,
            clock: ClusterClock::default(),
            http: http(conf, &node)?,
            ratis: SocketAddr::new(client_bind, own.ratis.port),
            grpc: SocketAddr::new(client_bind, own.grpc.port),
            own,
            members,
            ratis_directory: raft_directory(conf)?,
            snapshot_after_entries: conf.integer("ozone.scm.ha.ratis.snapshot.threshold", 1000)?,
            purge_gap: purge.then_some(purge_gap),
            segment_bytes: conf.size("ozone.scm.ha.ratis.segment.size", 64 << 20)?,
            segment_preallocated_bytes: conf
                .size("ozone.scm.ha.ratis.segment.preallocated.size", 4 << 20)?,
            election_timeout: duration(
                "ozone.scm.ha.ratis.leader.election.timeout",
                5,
                Milliseconds,
            )?,
            promised_heartbeat: (!conf.is_set("ozone.scm.ha.ratis.leader.election.timeout"))
                .then_some(RaftSettings::HEARTBEAT),
            request_timeout: duration("ozone.scm.ha.ratis.request.timeout", 30, Milliseconds)?,
            retry_cache: duration(
                "ozone.scm.ha.ratis.server.retry.cache.timeout",
                60,
                Milliseconds,
            )?,
            failure_timeout: duration(
                "ozone.scm.ha.ratis.server.failure.timeout.duration",
                120,
                Milliseconds,
            )?,
            flush_interval: duration(
                "ozone.scm.ha.dbtransactionbuffer.flush.interval",
                60,
                Milliseconds,
            )?,
            health_interval: duration("ozone.scm.heartbeat.thread.interval", 3, Milliseconds)?,
            creation_interval: duration("ozone.scm.pipeline.creation.interval", 120, Milliseconds)?,
            scrub_interval: duration("ozone.scm.pipeline.scrub.interval", 300, Milliseconds)?,
            safe_mode_log_interval: safe_mode_log_interval(conf)?,
            deletion_interval: duration("hdds.scm.block.deleting.service.interval", 60, Seconds)?,
            pipeline_wait: duration("hdds.pipeline.report.interval", 60, Milliseconds)?,
            racks: Racks::read(conf)?,
            samples_max: samples_max(conf)?,
            rules: Rules {
                network: Schema { costs: topology_schema::costs(conf)? },
                ..rules(conf)?
            },
        })
    }

    /// The engine's settings for this SCM's Raft group.
    pub fn raft(&self, scm_id: &str, tls: Option<Credentials>) -> RaftSettings {
        let id = PeerId(scm_id.into());
        let defaults = RaftSettings::new(id, vec![self.ratis_directory.clone()]);
        RaftSettings {
            server_address: self.ratis,
            tls,
            trusted: self.audience.clone(),
            election_timeout_min: self.election_timeout,
            election_timeout_max: self.election_timeout + Duration::from_millis(200),
            promised_heartbeat: self.promised_heartbeat,
            lease: RaftSettings::LEASE,
            request_timeout: self.request_timeout,
            retry_cache_expiry: self.retry_cache,
            slowness_timeout: self.failure_timeout,
            segment_bytes_max: self.segment_bytes,
            segment_preallocated_bytes: self.segment_preallocated_bytes,
            snapshot_after_entries: Some(self.snapshot_after_entries),
            purge_gap: self.purge_gap,
            purge_up_to_snapshot: true,
            waits_for_space: true,
            ..defaults
        }
    }

    /// Returns the path of `scm.db` in the metadata directory `base`.
    pub fn database(base: &Path) -> PathBuf {
        base.join("scm.db")
    }
}

/// Returns the directory of the Raft log, which may not exist yet.
///
/// # Errors
/// No directory is set, or one cannot be read.
pub fn raft_directory(conf: &Configuration) -> anyhow::Result<PathBuf> {
    match conf.get("ozone.scm.ha.ratis.storage.dir")? {
        Some(directory) => Ok(PathBuf::from(directory)),
        None => ratis_directory(&metadata_directory(conf, "ozone.metadata.dirs")?, Component::Scm),
    }
}

pub(crate) fn safe_mode_log_interval(conf: &Configuration) -> anyhow::Result<Duration> {
    Ok(conf.duration(
        "hdds.scm.safemode.log.interval",
        Duration::from_secs(60),
        Unit::Milliseconds,
    )?)
}

pub(crate) fn samples_max(conf: &Configuration) -> anyhow::Result<usize> {
    Ok(conf.integer("hdds.scm.replication.container.sample.limit", 100)?)
}

/// Reads all settings of `scm-core` except the network topology.
pub(crate) fn rules(conf: &Configuration) -> anyhow::Result<Rules> {
    let mut rules = Rules::default();
    node_and_container_rules(conf, &mut rules)?;
    replication_rules(conf, &mut rules)?;
    pipeline_rules(conf, &mut rules)?;
    safe_mode_rules(conf, &mut rules)?;
    deletion_rules(conf, &mut rules)?;
    Ok(rules)
}

/// Overwrites `value` with the duration at `key` in milliseconds, if the key is set.
fn millis(conf: &Configuration, key: &str, value: &mut u64) -> anyhow::Result<()> {
    let default = Duration::from_millis(*value);
    *value = conf.duration(key, default, Unit::Milliseconds)?.as_millis() as u64;
    Ok(())
}

fn node_and_container_rules(conf: &Configuration, rules: &mut Rules) -> anyhow::Result<()> {
    millis(conf, "ozone.scm.stale.node.interval", &mut rules.stale_after_ms)?;
    millis(conf, "ozone.scm.dead.node.interval", &mut rules.dead_after_ms)?;
    let mut heartbeat_ms: u64 = 30_000;
    millis(conf, "hdds.heartbeat.interval", &mut heartbeat_ms)?;
    // With frequent heartbeats, a short pause under load must not count as silence.
    let pause_ms = (rules.stale_after_ms / 2).min(10_000);
    rules.silent_after_ms = heartbeat_ms.saturating_add(heartbeat_ms / 2).max(pause_ms);
    rules.datanodes_by_name = conf.boolean("hdds.datanode.use.datanode.hostname", false)?;
    rules.degraded_pipelines =
        conf.boolean("ozonide.scm.pipeline.degraded.enabled", rules.degraded_pipelines)?;
    millis(conf, "ozone.scm.close.container.wait.duration", &mut rules.close_wait_ms)?;
    millis(conf, "hdds.scm.replication.thread.interval", &mut rules.close_resend_ms)?;
    rules.examine_every_ms = rules.close_resend_ms;
    rules.container_bytes = conf.size("ozone.scm.container.size", rules.container_bytes)?;
    rules.block_bytes = conf.size("ozone.scm.block.size", rules.block_bytes)?;
    let mut timeout = 2 * rules.command_deadline_ms;
    millis(conf, "hdds.scm.replication.event.timeout", &mut timeout)?;
    let mut offset = rules.command_deadline_ms;
    millis(conf, "hdds.scm.replication.event.timeout.datanode.offset", &mut offset)?;
    if offset >= timeout {
        bail!(
            "hdds.scm.replication.event.timeout.datanode.offset ({offset} ms) must be less than \
             hdds.scm.replication.event.timeout ({timeout} ms)"
        );
    }
    rules.command_deadline_ms = timeout - offset;
    rules.command_timeout_ms = timeout;
    // Pending containers are tracked for two roll intervals.
    let mut window = rules.pending_container_ms / 2;
    millis(conf, "ozone.scm.pending.container.roll.interval", &mut window)?;
    rules.pending_container_ms = 2 * window;
    let accepted = "an EC config such as rs-3-2-1024k";
    rules.adopted_ec = conf.typed("ozonide.scm.adopt.ec.replication", None, accepted, |text| {
        match hdds_types::ReplicationConfig::parse("EC", text) {
            Ok(hdds_types::ReplicationConfig::Ec(ec)) => Some(Some(ec)),
            _ => None,
        }
    })?;
    rules.unknown_container = conf.typed(
        "hdds.scm.unknown-container.action",
        rules.unknown_container,
        "WARN or DELETE",
        |text| match text.to_ascii_uppercase().as_str() {
            "WARN" => Some(UnknownContainer::Warn),
            "DELETE" => Some(UnknownContainer::Delete),
            _ => None,
        },
    )?;
    let accepted = "a positive number";
    rules.id_batch =
        conf.typed("ozone.scm.sequence.id.batch.size", rules.id_batch, accepted, |text| {
            text.parse().ok().filter(|size| *size > 0)
        })?;
    Ok(())
}

fn replication_rules(conf: &Configuration, rules: &mut Rules) -> anyhow::Result<()> {
    rules.push_copies = conf.boolean("hdds.scm.replication.push", rules.push_copies)?;
    rules.balancing = balancing(conf)?;
    rules.copies_per_node_max =
        conf.integer("hdds.scm.replication.datanode.replication.limit", rules.copies_per_node_max)?;
    rules.deletions_per_node_max = conf.integer(
        "hdds.scm.replication.datanode.delete.container.limit",
        rules.deletions_per_node_max,
    )?;
    rules.copies_under_way_share = conf.typed(
        "hdds.scm.replication.inflight.limit.factor",
        rules.copies_under_way_share,
        "a non-negative number, e.g. 0.75; 0 for no limit",
        |text| {
            let share = text.parse().ok().filter(|share: &f64| *share >= 0.0)?;
            Some(if share > 0.0 { share } else { f64::INFINITY })
        },
    )?;
    rules.maintenance_copies_min = conf.integer(
        "hdds.scm.replication.maintenance.replica.minimum",
        rules.maintenance_copies_min,
    )?;
    rules.maintenance_parts_spare = conf.integer(
        "hdds.scm.replication.maintenance.remaining.redundancy",
        rules.maintenance_parts_spare,
    )?;
    rules.stuck_best_copies = conf.integer(
        "hdds.scm.replication.quasi.closed.stuck.best.origin.copies",
        rules.stuck_best_copies,
    )?;
    rules.stuck_other_copies = conf.integer(
        "hdds.scm.replication.quasi.closed.stuck.other.origin.copies",
        rules.stuck_other_copies,
    )?;
    Ok(())
}

/// Reads the container balancer's defaults (`hdds.container.balancer.*`), which a start request can
/// override.
fn balancing(conf: &Configuration) -> anyhow::Result<Balancing> {
    let defaults = Balancing::default();
    let size = |key, default| conf.size(key, default);
    let time = |key, default: u64| -> anyhow::Result<u64> {
        let mut value = default;
        millis(conf, key, &mut value)?;
        Ok(value)
    };
    let iterations = conf.integer("hdds.container.balancer.iterations", 10_i32)?;
    let ids = |key| -> anyhow::Result<_> { Ok(balancer::containers(&conf.list(key)?)) };
    Ok(Balancing {
        threshold: conf
            .float("hdds.container.balancer.utilization.threshold", defaults.threshold)?,
        iterations: u32::try_from(iterations).ok(),
        nodes_percent_max: conf.integer(
            "hdds.container.balancer.datanodes.involved.max.percentage.per.iteration",
            defaults.nodes_percent_max,
        )?,
        bytes_max: size(
            "hdds.container.balancer.size.moved.max.per.iteration",
            defaults.bytes_max,
        )?,
        entering_bytes_max: size(
            "hdds.container.balancer.size.entering.target.max",
            defaults.entering_bytes_max,
        )?,
        leaving_bytes_max: size(
            "hdds.container.balancer.size.leaving.source.max",
            defaults.leaving_bytes_max,
        )?,
        pause_ms: time("hdds.container.balancer.balancing.iteration.interval", defaults.pause_ms)?,
        move_timeout_ms: time("hdds.container.balancer.move.timeout", defaults.move_timeout_ms)?,
        copy_timeout_ms: time(
            "hdds.container.balancer.move.replication.timeout",
            defaults.copy_timeout_ms,
        )?,
        near: conf.boolean("hdds.container.balancer.move.networkTopology.enable", defaults.near)?,
        only_containers: ids("hdds.container.balancer.include.containers")?,
        other_containers: ids("hdds.container.balancer.exclude.containers")?,
        only_nodes: conf.list("hdds.container.balancer.include.datanodes")?,
        other_nodes: conf.list("hdds.container.balancer.exclude.datanodes")?,
    })
}

fn pipeline_rules(conf: &Configuration, rules: &mut Rules) -> anyhow::Result<()> {
    millis(conf, "ozone.scm.pipeline.allocated.timeout", &mut rules.pipeline_allocated_timeout_ms)?;
    millis(conf, "ozone.scm.pipeline.destroy.timeout", &mut rules.pipeline_destroy_timeout_ms)?;
    rules.containers_per_owner =
        conf.integer("ozone.scm.pipeline.owner.container.count", rules.containers_per_owner)?;
    rules.ec_pipelines_min =
        conf.integer("ozone.scm.ec.pipeline.minimum", rules.ec_pipelines_min)?;
    rules.ec_pipelines_per_volume =
        conf.float("ozone.scm.ec.pipeline.per.volume.factor", rules.ec_pipelines_per_volume)?;
    rules.pipeline_limit = pipeline_limit(conf)?;
    rules.log_delay_max_ms = BlockSettings::load(conf)?.slow_write().as_millis() as u64;
    rules.pipelines_max = conf.integer("ozone.scm.ratis.pipeline.limit", rules.pipelines_max)?;
    rules.auto_factor_one =
        conf.boolean("ozone.scm.pipeline.creation.auto.factor.one", rules.auto_factor_one)?;
    let key = "ozone.scm.datanode.ratis.volume.free-space.min";
    rules.metadata_free_bytes_min =
        conf.is_set(key).then_some(conf.size(key, hdds_types::space::LOG_FREE_BYTES)?);
    Ok(())
}

fn pipeline_limit(conf: &Configuration) -> anyhow::Result<PipelineLimit> {
    const PER_NODE: &str = "ozone.scm.datanode.pipeline.limit";
    const PER_DISK: &str = "ozone.scm.pipeline.per.metadata.disk";
    let (per_node, per_disk) = (conf.integer(PER_NODE, 0)?, conf.integer(PER_DISK, 0)?);
    Ok(match (conf.is_set(PER_NODE), per_node) {
        (false, _) => PipelineLimit::Usual,
        (true, 0) if conf.is_set(PER_DISK) => PipelineLimit::PerLogDisk(per_disk),
        (true, 0) => PipelineLimit::Automatic,
        (true, limit) => PipelineLimit::Fixed(limit),
    })
}

fn safe_mode_rules(conf: &Configuration, rules: &mut Rules) -> anyhow::Result<()> {
    rules.safe_mode = conf.boolean("hdds.scm.safemode.enabled", rules.safe_mode)?;
    rules.pipelines_in_safe_mode =
        conf.boolean("hdds.scm.safemode.pipeline.creation", rules.pipelines_in_safe_mode)?;
    rules.safe_mode_datanodes_min =
        conf.integer("hdds.scm.safemode.min.datanode", rules.safe_mode_datanodes_min)?;
    rules.safe_mode_containers =
        fraction(conf, "hdds.scm.safemode.threshold.pct", rules.safe_mode_containers)?;
    rules.safe_mode_healthy_pipelines = fraction(
        conf,
        "hdds.scm.safemode.healthy.pipeline.pct",
        rules.safe_mode_healthy_pipelines,
    )?;
    rules.safe_mode_reported_pipelines = fraction(
        conf,
        "hdds.scm.safemode.atleast.one.node.reported.pipeline.pct",
        rules.safe_mode_reported_pipelines,
    )?;
    let key = "hdds.scm.wait.time.after.safemode.exit";
    rules.wait_ends_with_reports = !conf.is_set(key);
    millis(conf, key, &mut rules.wait_after_safe_mode_ms)
}

fn deletion_rules(conf: &Configuration, rules: &mut Rules) -> anyhow::Result<()> {
    rules.deletion_blocks_max =
        conf.integer("hdds.scm.block.deletion.per-interval.max", rules.deletion_blocks_max)?;
    rules.deletion_queue_max =
        conf.integer("hdds.datanode.block.delete.queue.limit", rules.deletion_queue_max)?;
    rules.deletion_spread =
        conf.integer("ozone.scm.block.deletion.per.dn.distribution.factor", rules.deletion_spread)?;
    rules.close_deleted_share =
        fraction(conf, "ozonide.scm.container.close.deleted.share", rules.close_deleted_share)?;
    rules.deletion_acks_max =
        conf.integer("hdds.scm.block.deletion.txn.dn.commit.map.limit", rules.deletion_acks_max)?;
    Ok(())
}

fn fraction(conf: &Configuration, key: &str, default: f64) -> anyhow::Result<f64> {
    let parse = |text: &str| text.parse().ok().filter(|share: &f64| (0.0..=1.0).contains(share));
    Ok(conf.typed(key, default, "a fraction from 0.0 to 1.0", parse)?)
}

/// Every SCM of the configuration.
pub(crate) fn members(conf: &Configuration) -> anyhow::Result<Vec<Member>> {
    let member = |node: ScmNode| {
        let host = node.require(ScmPort::Client)?.host;
        let address = |key: &str, port: u16| -> anyhow::Result<HostPort> {
            let general = conf.integer(key, port)?;
            let port = conf.integer(&own_key(&node, key), general)?;
            Ok(HostPort { host: host.clone(), port })
        };
        Ok(Member {
            http: pages(conf, &node, &host, "ozone.scm.http-address", HTTP_PORT)?,
            https: pages(conf, &node, &host, "ozone.scm.https-address", HTTP_PORT + 1)?,
            ratis: address("ozone.scm.ratis.port", RATIS_PORT)?,
            grpc: address("ozone.scm.grpc.port", GRPC_PORT)?,
            node,
        })
    };
    addresses::scm_nodes(conf)?.into_iter().map(member).collect()
}

/// Reads an SCM's HTTP or HTTPS address. A missing or wildcard host defaults to the host of its RPC
/// ports.
fn pages(
    conf: &Configuration,
    node: &ScmNode,
    host: &str,
    key: &str,
    port: u16,
) -> anyhow::Result<HostPort> {
    let text = conf.get(&own_key(node, key))?.or(conf.get(key)?).unwrap_or_default();
    let mut pages =
        HostPort::parse(&text, port).unwrap_or_else(|| HostPort { host: String::new(), port });
    if ["", "0.0.0.0"].contains(&pages.host.as_str()) {
        host.clone_into(&mut pages.host);
    }
    Ok(pages)
}

/// The SCM that this process is: the one that `ozone.scm.node.id` names or, where that does not decide it, the
/// only one whose address belongs to this machine (`SCMHANodeDetails.loadSCMHAConfig`).
fn own_member(conf: &Configuration, members: &[Member]) -> anyhow::Result<Member> {
    let known = conf.get("ozone.scm.node.id")?;
    let is_known = |member: &&Member| known.as_ref().is_none_or(|id| *id == member.node.node);
    let mut own: Vec<&Member> = members.iter().filter(is_known).collect();
    if own.len() > 1 {
        own.retain(|member| addresses::is_local(&member.ratis));
    }
    match own[..] {
        [own] => Ok(own.clone()),
        [] => bail!(
            "no entry of ozone.scm.nodes matches this host: set ozone.scm.node.id, or correct ozone.scm.address.<service>.<node>"
        ),
        _ => {
            let names: Vec<_> = own.iter().map(|member| member.node.node.as_str()).collect();
            bail!(
                "the addresses of several nodes of ozone.scm.nodes belong to this machine ({}); set \
                 ozone.scm.node.id to the one of this SCM",
                names.join(", ")
            )
        }
    }
}

/// Returns `key.<service>.<node>` for an SCM in an HA service, and `key` for a standalone SCM.
fn own_key(node: &ScmNode, key: &str) -> String {
    if node.service == SCM_LONE_SERVICE {
        return key.to_owned();
    }
    addresses::suffixed(key, &node.service, &node.node)
}

/// Reads the HTTP server's settings, preferring `key.<service>.<node>` over each plain key.
fn http(conf: &Configuration, node: &ScmNode) -> anyhow::Result<HttpSettings> {
    let own = |key: &str| {
        let own = own_key(node, key);
        if conf.is_set(&own) { own } else { key.to_owned() }
    };
    let keys = HttpKeys {
        address: own("ozone.scm.http-address"),
        bind_host: own("ozone.scm.http-bind-host"),
        https_address: own("ozone.scm.https-address"),
        https_bind_host: own("ozone.scm.https-bind-host"),
        enabled: "ozone.scm.http.enabled",
        port: HTTP_PORT,
        auth: Some(AuthKeys {
            kind: "hdds.scm.http.auth.type",
            principal: "hdds.scm.http.auth.kerberos.principal",
            keytab: "hdds.scm.http.auth.kerberos.keytab",
            daemon: "hdds.scm.kerberos.principal",
        }),
    };
    HttpSettings::read(conf, &keys)
}

/// The address of the bind host `key`, for a port whose own address names `host`.
fn bind_host(
    conf: &Configuration,
    node: &ScmNode,
    key: &str,
    host: &str,
) -> anyhow::Result<IpAddr> {
    let general = conf.get(key)?;
    let own = conf.get(&own_key(node, key))?;
    match own.or(general) {
        None => address_of(ozone_transport::default_bind_host(host)),
        Some(text) => address_of(&text).with_context(|| {
            format!("{key}: cannot listen on {text:?}; use an address of this machine")
        }),
    }
}

/// An IP address, or that of a host name; IPv4 where there are both, as Java prefers it.
fn address_of(host: &str) -> anyhow::Result<IpAddr> {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    if let Ok(address) = bare.parse() {
        return Ok(address);
    }
    let found: Vec<IpAddr> = (host, 0).to_socket_addrs()?.map(|address| address.ip()).collect();
    let first = found.iter().find(|address| address.is_ipv4()).or(found.first());
    let address = *first.context("failed to resolve the host name")?;
    ozone_transport::follow_host(host, address);
    Ok(address)
}

fn listener(
    conf: &Configuration,
    node: &ScmNode,
    port: ScmPort,
    bind_key: &str,
) -> anyhow::Result<SocketAddr> {
    let HostPort { host, port } = node.require(port)?;
    Ok(SocketAddr::new(bind_host(conf, node, bind_key, &host)?, port))
}

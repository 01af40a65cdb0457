//! Settings of the datanode.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use container_store::StoreSettings;
use hdds_client::BlockSettings;
use hdds_client::addresses::{HostPort, recon_address_for_datanodes, scm_addresses_for_datanodes};
use hdds_client::scm::ScmClientSettings;
use multiraft::{PeerId, RaftSettings};
use ozone_config::{Configuration, Unit};
use ozone_daemon::directories::{metadata_directory, security_directory};
use ozone_daemon::{location, permissions};
use ozone_http::{AuthKeys, HttpKeys, HttpSettings};
use ozone_transport::Audience;

use crate::disk_balancer::BalancerSettings;
use crate::identity::Identity;
use crate::raft_logs;
use crate::replication::{Compression, ReplicationSettings, STREAMS_LIMIT, STREAMS_LIMIT_DEFAULT};
use crate::scanner::ScannerSettings;

/// Where the listeners open; 0 lets the system choose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ports {
    /// `hdds.container.ipc.port`, 9859 (0 with `hdds.container.ipc.random.port`): container
    /// commands of clients.
    pub standalone: u16,
    /// `hdds.container.ratis.ipc.port`, 9858 (0 with `hdds.container.ratis.ipc.random.port`, as the
    /// next two): Raft clients.
    pub ratis: u16,
    /// `hdds.container.ratis.admin.port`, 9857: the port for creating and removing Raft groups.
    pub ratis_admin: u16,
    /// `hdds.container.ratis.server.port`, 9856: Raft peers.
    pub ratis_server: u16,
    /// `hdds.container.ratis.datastream.port`, 9855 (0 with `….random.port`), with `….enabled`: Ratis streaming.
    pub streams: Option<u16>,
}

/// The settings of a datanode. Keys and defaults are Java Ozone's unless noted.
#[derive(Clone, Debug)]
pub struct DatanodeSettings {
    /// `ozone.metadata.dirs`: the datanode's metadata directory.
    pub metadata: PathBuf,
    /// `hdds.metadata.dir`, else the metadata directory: where keys and certificates are stored.
    pub security_directory: PathBuf,
    /// `ozone.scm.datanode.id.dir`, else the metadata directory: where `datanode.id` lives.
    pub id_dir: PathBuf,
    /// `hdds.datanode.hostname`, else the system's: how others reach this node.
    pub host_name: String,
    /// `hdds.datanode.use.datanode.hostname`, false: peers use names instead of addresses.
    pub use_host_names: bool,
    /// `ozonide.datanode.rack`: the network location that it states itself.
    pub rack: Option<String>,
    /// `hdds.datanode.data.dir.permissions`, 700: of the directories with containers, block tables and Raft logs.
    pub data_mode: u32,
    /// `ozonide.datanode.bind.host`, 0.0.0.0: address or name that all ports listen on, the HTTP port included.
    pub bind_address: IpAddr,
    /// `hdds.datanode.client.bind.host`: where the RPC port for operators listens, if that is not [`Self::bind_address`].
    pub client_bind_address: IpAddr,
    /// `ozonide.trusted.networks`: who may use the ports that do not authenticate their clients.
    pub audience: Audience,
    /// The ports of the container and Raft services.
    pub ports: Ports,
    /// `hdds.datanode.http-address`, port 9882.
    pub http: HttpSettings,
    /// The addresses of the SCMs, from `ozone.scm.*`.
    pub scms: Vec<HostPort>,
    /// The address of Recon, if one is configured.
    pub recon: Option<HostPort>,
    /// The settings of the RPC clients for SCM, such as timeouts.
    pub scm_client: ScmClientSettings,
    /// The settings of the volumes and the container store.
    pub store: StoreSettings,
    /// The settings of replication and reconstruction between datanodes.
    pub replication: ReplicationSettings,
    /// The scanner's settings, from `hdds.container.scrub.*`.
    pub scanner: ScannerSettings,
    /// `hdds.datanode.disk.balancer.*`.
    pub disk_balancer: BalancerSettings,
    /// The client settings for reading blocks from other datanodes.
    pub peers: BlockSettings,
    /// `hdds.heartbeat.interval`, 30 s.
    pub heartbeat_interval: Duration,
    /// `hdds.heartbeat.initial-interval`, 2 s: the retry interval of registrations and heartbeats.
    pub heartbeat_initial_interval: Duration,
    /// `hdds.heartbeat.recon.interval`, 60 s.
    pub recon_interval: Duration,
    /// `hdds.node.report.interval`, 60 s.
    pub node_report_interval: Duration,
    /// `ozone.scm.datanode.ratis.volume.free-space.min`, if set: with less free space for Raft logs,
    /// SCM creates no pipeline here.
    pub log_free_bytes_min: Option<u64>,
    /// `hdds.container.report.interval`, 60 min.
    pub container_report_interval: Duration,
    /// `hdds.pipeline.report.interval`, 60 s.
    pub pipeline_report_interval: Duration,
    /// `hdds.container.action.max.limit`, 20: container actions in one heartbeat.
    pub container_actions_max: usize,
    /// `hdds.pipeline.action.max.limit`, 20: pipeline actions in one heartbeat.
    pub pipeline_actions_max: usize,
    /// `hdds.datanode.command.queue.limit`, 5000: commands of SCM that wait.
    pub commands_max: usize,
    /// `hdds.container.close.threshold`, 0.9: part of its size at which a container is closed.
    pub close_threshold: f64,
    /// `hdds.datanode.block.deleting.service.interval`, 60 s.
    pub block_deleting_interval: Duration,
    /// `hdds.datanode.periodic.disk.check.interval.minutes`, 60 min.
    pub disk_check_interval: Duration,
    /// `hdds.datanode.du.refresh.period`, 1 h.
    pub usage_refresh_interval: Duration,
    /// `hdds.datanode.metadata.rocksdb.cache.size`, 1 GB. Java Ozone shares it among all volumes;
    /// here each volume has its own cache of at most 64 MiB.
    pub database_cache_bytes: u64,
    /// Log directories: `hdds.container.ratis.datanode.storage.dir`, else see `raft_logs.rs`.
    pub ratis_storage: Vec<PathBuf>,
    /// Whether the Raft log directories were configured explicitly, in which case they may be
    /// separate disks.
    pub(crate) has_log_volumes: bool,
    /// `ozonide.datanode.small.blocks.packed`: whether new containers store small blocks in packs,
    /// which Java Ozone cannot read. If unset, SCM enables packs in a cluster that was created with
    /// Ozonide.
    pub packs_small_blocks: Option<bool>,
    raft: Tuning,
}

/// `hdds.ratis.*` and `hdds.container.ratis.*`.
#[derive(Clone, Debug)]
struct Tuning {
    election_timeout_min: Duration,
    /// [`PIPELINE_HEARTBEAT`], unless the election timeout is configured.
    promised_heartbeat: Option<Duration>,
    request_timeout: Duration,
    watch_timeout: Duration,
    /// `hdds.container.ratis.watch.silence.timeout`, 1 s; not in Java Ozone. Once a follower has
    /// not responded for this long and the other replicas have the entry, clients that watch for
    /// all replicas get NotReplicated, as after the watch timeout. 0 waits for the watch timeout.
    watch_silence_timeout: Duration,
    retry_cache_expiry: Duration,
    slowness_timeout: Duration,
    segment_bytes_max: u64,
    segment_preallocated_bytes: u64,
    append_bytes_max: u64,
    append_entries_max: usize,
    pending_requests_max: usize,
    pending_bytes_max: u64,
    snapshot_after_entries: u64,
    purge_gap: u64,
    delete_removed_groups: bool,
}

const LOG_FREE_MIN: &str = "ozone.scm.datanode.ratis.volume.free-space.min";
const PACKED: &str = "ozonide.datanode.small.blocks.packed";
/// Size limit of a pipeline's Raft log in bytes. It is low because the log holds the data of small
/// blocks.
const LOG_BYTES_MAX: u64 = 32 << 20;
/// How long the leader delays sending a new commit index to an idle follower, which saves a message
/// per small block. Until then, readers of the block are sent to another replica.
const COMMIT_NEWS_DELAY: Duration = Duration::from_millis(10);
/// The heartbeat interval of an idle pipeline. Followers replace a silent leader after five intervals.
pub(crate) const PIPELINE_HEARTBEAT: Duration = Duration::from_millis(200);
/// A pipeline's leader whose log is this slow hands over. The creation of a container would hold all writers up for six such writes.
const SLOW_LEADER_WRITE: Duration = Duration::from_millis(250);
/// The difference between the minimum and maximum election timeout.
const ELECTION_TIMEOUT_SPREAD: Duration = Duration::from_millis(200);
/// What a message may hold beside its payload, in bytes.
const MESSAGE_HEADROOM_BYTES: usize = 1 << 20;
/// Largest part of the block cache that one disk's database takes, in bytes.
const DATABASE_CACHE_BYTES_MAX: u64 = 64 << 20;

impl DatanodeSettings {
    /// Reads the keys named above.
    ///
    /// # Errors
    /// A value is malformed, or one without a default is missing.
    pub fn load(conf: &Configuration) -> anyhow::Result<Self> {
        let metadata = metadata_directory(conf, "ozone.metadata.dirs")?;
        let ms = |key, default| conf.duration(key, default, Unit::Milliseconds);
        let seconds = Duration::from_secs;
        let mut ratis_storage: Vec<PathBuf> = conf
            .list("hdds.container.ratis.datanode.storage.dir")?
            .iter()
            .map(|entry| location::directory(entry))
            .collect();
        let mut store = StoreSettings::load(conf, metadata.clone())?;
        let has_log_volumes = !ratis_storage.is_empty();
        let disks: Vec<PathBuf> = store.volumes.iter().map(|disk| disk.root.clone()).collect();
        if !has_log_volumes {
            ratis_storage = raft_logs::directories(&metadata, &disks)?;
        }
        store.has_logs_in_metadata = ratis_storage.iter().any(|log| {
            log.starts_with(&metadata) && !disks.iter().any(|disk| log.starts_with(disk))
        });
        Ok(Self {
            security_directory: security_directory(conf, &metadata)?,
            id_dir: match conf.get("ozone.scm.datanode.id.dir")? {
                Some(dir) => location::directory(&dir),
                None => metadata.clone(),
            },
            host_name: match conf.get("hdds.datanode.hostname")? {
                Some(name) => name,
                None => ozone_daemon::host_name(),
            },
            data_mode: permissions::mode(conf, "hdds.datanode.data.dir.permissions")?,
            rack: rack(conf)?,
            use_host_names: conf.boolean("hdds.datanode.use.datanode.hostname", false)?,
            bind_address: bind_address(conf, &[BIND_HOST])?,
            client_bind_address: bind_address(
                conf,
                &["hdds.datanode.client.bind.host", BIND_HOST],
            )?,
            audience: Audience::trusted(conf.trusted_networks()?),
            ports: ports(conf)?,
            http: http(conf)?,
            scms: scm_addresses_for_datanodes(conf)?,
            recon: recon_address_for_datanodes(conf)?,
            scm_client: ScmClientSettings::read(conf)?,
            store,
            replication: replication(conf)?,
            scanner: ScannerSettings::load(conf)?,
            disk_balancer: BalancerSettings::load(conf, &metadata)?,
            peers: peers(conf)?,
            heartbeat_interval: ms("hdds.heartbeat.interval", seconds(30))?,
            heartbeat_initial_interval: ms("hdds.heartbeat.initial-interval", seconds(2))?,
            recon_interval: ms("hdds.heartbeat.recon.interval", seconds(60))?,
            node_report_interval: ms("hdds.node.report.interval", seconds(60))?,
            log_free_bytes_min: conf
                .is_set(LOG_FREE_MIN)
                .then_some(conf.size(LOG_FREE_MIN, hdds_types::space::LOG_FREE_BYTES)?),
            container_report_interval: ms("hdds.container.report.interval", seconds(3600))?,
            pipeline_report_interval: ms("hdds.pipeline.report.interval", seconds(60))?,
            container_actions_max: conf.integer("hdds.container.action.max.limit", 20)?,
            pipeline_actions_max: conf.integer("hdds.pipeline.action.max.limit", 20)?,
            commands_max: conf.integer("hdds.datanode.command.queue.limit", 5000)?,
            close_threshold: close_threshold(conf)?,
            block_deleting_interval: ms(
                "hdds.datanode.block.deleting.service.interval",
                seconds(60),
            )?,
            disk_check_interval: conf.duration(
                "hdds.datanode.periodic.disk.check.interval.minutes",
                seconds(3600),
                Unit::Minutes,
            )?,
            usage_refresh_interval: ms("hdds.datanode.du.refresh.period", seconds(3600))?,
            database_cache_bytes: conf
                .size("hdds.datanode.metadata.rocksdb.cache.size", 1 << 30)?
                .min(DATABASE_CACHE_BYTES_MAX),
            ratis_storage,
            has_log_volumes,
            packs_small_blocks: match conf.get(PACKED)? {
                None => None,
                Some(_) => Some(conf.boolean(PACKED, false)?),
            },
            raft: tuning(conf)?,
            metadata,
        })
    }

    /// Directories of `hdds.datanode.dir`.
    pub fn disks(&self) -> Vec<PathBuf> {
        self.store.volumes.iter().map(|volume| volume.root.clone()).collect()
    }

    /// Settings of the Raft engine; the ports are those of [`Self::ports`].
    pub fn raft(&self, identity: &Identity) -> RaftSettings {
        let on = |port: u16| SocketAddr::from((self.bind_address, port));
        let own = |port: u16| (!identity.shares_raft_port()).then(|| on(port));
        let tuning = &self.raft;
        let append_bytes_max = usize::try_from(tuning.append_bytes_max).unwrap_or(usize::MAX);
        let id = PeerId(identity.id.to_string().into());
        RaftSettings {
            // The members of older pipelines know one port for everything.
            server_address: own(self.ports.ratis_server).unwrap_or_else(|| on(self.ports.ratis)),
            client_address: own(self.ports.ratis),
            admin_address: own(self.ports.ratis_admin),
            election_timeout_min: tuning.election_timeout_min,
            election_timeout_max: tuning.election_timeout_min + ELECTION_TIMEOUT_SPREAD,
            promised_heartbeat: tuning.promised_heartbeat,
            slow_write: Some(SLOW_LEADER_WRITE),
            request_timeout: tuning.request_timeout,
            watch_timeout: tuning.watch_timeout,
            watch_silence_timeout: Some(tuning.watch_silence_timeout).filter(|t| !t.is_zero()),
            retry_cache_expiry: tuning.retry_cache_expiry,
            slowness_timeout: tuning.slowness_timeout,
            segment_bytes_max: tuning.segment_bytes_max,
            segment_preallocated_bytes: tuning.segment_preallocated_bytes,
            append_bytes_max,
            append_entries_max: tuning.append_entries_max,
            pending_requests_max: tuning.pending_requests_max,
            pending_bytes_max: usize::try_from(tuning.pending_bytes_max).unwrap_or(usize::MAX),
            snapshot_after_entries: Some(tuning.snapshot_after_entries),
            new_log_free_bytes_min: hdds_types::space::log_free_bytes_min,
            log_bytes_max: Some(LOG_BYTES_MAX),
            purge_gap: Some(tuning.purge_gap),
            purge_up_to_snapshot: false,
            message_bytes_max: append_bytes_max
                .max(32 << 20)
                .saturating_add(MESSAGE_HEADROOM_BYTES),
            delete_removed_groups: tuning.delete_removed_groups,
            commit_news_delay: COMMIT_NEWS_DELAY,
            ..RaftSettings::new(id, self.ratis_storage.clone())
        }
    }
}

/// Reads the client settings for other datanodes. Checksums are always verified, because the data
/// gets new checksums or replaces a replica.
fn peers(conf: &Configuration) -> Result<BlockSettings, ozone_config::ConfigError> {
    let mut settings = BlockSettings::load(conf)?;
    settings.verify_checksum = true;
    Ok(settings)
}

fn replication(conf: &Configuration) -> anyhow::Result<ReplicationSettings> {
    const PORT: &str = "hdds.datanode.replication.port";
    let compression = conf.typed(
        "hdds.container.replication.compression",
        Compression::None,
        Compression::NAMES,
        Compression::from_name,
    )?;
    Ok(ReplicationSettings {
        port: conf.integer(PORT, 9886)?,
        insists_on_port: conf.is_set(PORT),
        streams_max: conf.integer(STREAMS_LIMIT, STREAMS_LIMIT_DEFAULT)?,
        out_of_service_factor: conf
            .float("hdds.datanode.replication.outofservice.limit.factor", 2.0)?,
        queue_limit: conf.integer("hdds.datanode.replication.queue.limit", 4096)?,
        bytes_per_second: conf.size("ozonide.datanode.replication.bandwidth", 0)?,
        compression,
        recovering_timeout: conf.duration(
            "ozone.recovering.container.timeout",
            Duration::from_secs(20 * 60),
            Unit::Milliseconds,
        )?,
        scrub_interval: conf.duration(
            "hdds.datanode.recovering.container.scrubbing.service.interval",
            Duration::from_secs(60),
            Unit::Milliseconds,
        )?,
    })
}

fn tuning(conf: &Configuration) -> anyhow::Result<Tuning> {
    let ms =
        |key, default: u64| conf.duration(key, Duration::from_secs(default), Unit::Milliseconds);
    Ok(Tuning {
        election_timeout_min: ms("hdds.ratis.leader.election.minimum.timeout.duration", 5)?,
        promised_heartbeat: (!conf.is_set("hdds.ratis.leader.election.minimum.timeout.duration"))
            .then_some(PIPELINE_HEARTBEAT),
        request_timeout: ms("hdds.ratis.raft.server.rpc.request.timeout", 60)?,
        watch_timeout: ms("hdds.ratis.raft.server.watch.timeout", 30)?,
        watch_silence_timeout: ms("hdds.container.ratis.watch.silence.timeout", 1)?,
        retry_cache_expiry: ms("hdds.ratis.server.retry-cache.timeout.duration", 600)?,
        slowness_timeout: ms("hdds.ratis.raft.server.rpc.slowness.timeout", 300)?,
        segment_bytes_max: conf.size("hdds.container.ratis.segment.size", 64 << 20)?,
        segment_preallocated_bytes: conf
            .size("hdds.container.ratis.segment.preallocated.size", 4 << 20)?,
        append_bytes_max: conf
            .size("hdds.container.ratis.log.appender.queue.byte-limit", 32 << 20)?,
        append_entries_max: conf
            .integer("hdds.container.ratis.log.appender.queue.num-elements", 1024)?,
        pending_requests_max: conf.integer("hdds.ratis.raft.server.write.element-limit", 1024)?,
        pending_bytes_max: conf.size("hdds.container.ratis.leader.pending.bytes.limit", 1 << 30)?,
        snapshot_after_entries: conf.integer("hdds.ratis.snapshot.threshold", 100_000)?,
        purge_gap: conf.integer("hdds.container.ratis.log.purge.gap", 1_000_000)?,
        delete_removed_groups: conf
            .boolean("hdds.ratis.raft.server.delete.ratis.log.directory", true)?,
    })
}

fn rack(conf: &Configuration) -> anyhow::Result<Option<String>> {
    const KEY: &str = "ozonide.datanode.rack";
    let Some(text) = conf.get(KEY)?.filter(|it| !it.trim().is_empty()) else { return Ok(None) };
    let path = text.trim().trim_matches('/');
    if path.split('/').any(|name| name.is_empty() || name.contains(char::is_whitespace)) {
        return Err(conf.malformed(KEY, &text, "a network location, e.g. /rack1").into());
    }
    Ok(Some(format!("/{path}")))
}

/// The key of the address on which all ports listen.
const BIND_HOST: &str = "ozonide.datanode.bind.host";

/// The address in the first of these keys that names one. The default is all interfaces, unless the datanode and its SCMs have loopback addresses.
fn bind_address(conf: &Configuration, keys: &[&str]) -> anyhow::Result<IpAddr> {
    for key in keys {
        let Some(host) = conf.get(key)?.filter(|host| host != "0.0.0.0") else { continue };
        let found = (host.as_str(), 0).to_socket_addrs().ok().and_then(|mut found| found.next());
        let accepted = "an address of this machine or a name of one, e.g. 127.0.0.1";
        return found
            .map(|address| address.ip())
            .inspect(|ip| ozone_transport::follow_host(&host, *ip))
            .ok_or_else(|| conf.malformed(key, &host, accepted).into());
    }
    let is_local = |host: &str| matches!(host, "localhost" | "127.0.0.1");
    let is_alone = conf.get("hdds.datanode.hostname")?.is_some_and(|host| is_local(&host))
        && scm_addresses_for_datanodes(conf)
            .is_ok_and(|scms| scms.iter().all(|scm| is_local(&scm.host)));
    Ok(IpAddr::V4(if is_alone { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED }))
}

fn http(conf: &Configuration) -> anyhow::Result<HttpSettings> {
    let keys = HttpKeys {
        address: "hdds.datanode.http-address".to_owned(),
        bind_host: "hdds.datanode.http-bind-host".to_owned(),
        https_address: "hdds.datanode.https-address".to_owned(),
        https_bind_host: "hdds.datanode.https-bind-host".to_owned(),
        enabled: "hdds.datanode.http.enabled",
        port: 9882,
        auth: Some(AuthKeys {
            kind: "hdds.datanode.http.auth.type",
            principal: "hdds.datanode.http.auth.kerberos.principal",
            keytab: "hdds.datanode.http.auth.kerberos.keytab",
            daemon: "hdds.datanode.kerberos.principal",
        }),
    };
    let mut conf = conf.clone();
    if let Some(host) = conf.get(BIND_HOST)?.filter(|host| !host.is_empty()) {
        conf.set(&keys.bind_host, &*host);
        conf.set(&keys.https_bind_host, host);
    }
    HttpSettings::read(&conf, &keys)
}

fn ports(conf: &Configuration) -> anyhow::Result<Ports> {
    let random = conf.boolean("hdds.container.ipc.random.port", false)?;
    let ratis_random = conf.boolean("hdds.container.ratis.ipc.random.port", false)?;
    let port = |key, default, random: bool| {
        if random { Ok(0) } else { conf.integer::<u16>(key, default) }
    };
    let streams_random = conf.boolean("hdds.container.ratis.datastream.random.port", false)?;
    let streams = port("hdds.container.ratis.datastream.port", 9855, streams_random)?;
    Ok(Ports {
        streams: conf.boolean("hdds.container.ratis.datastream.enabled", false)?.then_some(streams),
        standalone: port("hdds.container.ipc.port", 9859, random)?,
        ratis: port("hdds.container.ratis.ipc.port", 9858, ratis_random)?,
        ratis_admin: port("hdds.container.ratis.admin.port", 9857, ratis_random)?,
        ratis_server: port("hdds.container.ratis.server.port", 9856, ratis_random)?,
    })
}

/// Parses `hdds.container.close.threshold`, allowing the trailing `f` of a Java float.
fn close_threshold(conf: &Configuration) -> anyhow::Result<f64> {
    const KEY: &str = "hdds.container.close.threshold";
    let accepted = "a fraction between 0 and 1, e.g. 0.9";
    let parse = |text: &str| {
        let number: f64 = text.trim_end_matches(['f', 'F']).parse().ok()?;
        (0.0..=1.0).contains(&number).then_some(number)
    };
    Ok(conf.typed(KEY, 0.9, accepted, parse)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conf(dir: &std::path::Path, more: &[(&str, &str)]) -> Configuration {
        let mut conf = Configuration::default();
        conf.set("ozone.metadata.dirs", dir.join("meta").display().to_string());
        conf.set("hdds.datanode.dir", dir.join("data").display().to_string());
        conf.set("ozone.scm.names", "127.0.0.1");
        more.iter().for_each(|(key, value)| conf.set(*key, *value));
        conf
    }

    #[test]
    fn one_setting_binds_every_port() {
        let dir = tempfile::tempdir().unwrap();
        let identity = |version| {
            let text = include_str!("../../../../golden/datanode/datanode.id");
            Identity { initial_version: version, ..Identity::parse(text).unwrap() }
        };
        let settings = DatanodeSettings::load(&conf(dir.path(), &[])).unwrap();
        assert_eq!(settings.bind_address.to_string(), "0.0.0.0");
        let own =
            conf(dir.path(), &[(BIND_HOST, "localhost"), ("hdds.datanode.http-address", "h:1")]);
        let settings = DatanodeSettings::load(&own).unwrap();
        let raft = settings.raft(&identity(3));
        let all = [Some(raft.server_address), raft.client_address, raft.admin_address];
        assert!(settings.bind_address.is_loopback());
        assert!(all.iter().all(|address| address.unwrap().ip().is_loopback()), "{all:?}");
        assert_eq!(settings.http.plain.as_ref().unwrap().address, "localhost:1");
        let error = DatanodeSettings::load(&conf(dir.path(), &[(BIND_HOST, "no such host")]));
        assert!(error.unwrap_err().to_string().contains(BIND_HOST));

        // Pipelines of a datanode from before the ports were apart reach it by one.
        let raft = settings.raft(&identity(0));
        assert_eq!((raft.server_address.port(), raft.client_address), (9858, None));
    }
}

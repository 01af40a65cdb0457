//! Settings of the Ozone Manager, under Ozone's keys.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use cluster_clock::ClusterClock;
use hadoop_auth::{Method, NameRules, ServicePrincipal};
use hdds_client::addresses::{self, HostPort, suffixed};
use hdds_client::security::Service as Daemon;
use hdds_types::ReplicationConfig;
use om_core::rules::{Admins, ProtectedDirectories};
use om_core::{Agreed, Rules};
use om_proto::BucketLayoutProto;
use om_proto::inode::Umask;
use ozone_config::{Configuration, Unit};
use ozone_daemon::directories::{Component, metadata_directory, ratis_directory};
use ozone_http::suspension::Suspension;
use ozone_http::{AuthKeys, HttpKeys, HttpSettings};
use ozone_transport::Audience;

use crate::archive::ArchiveSettings;
use crate::authorizer::Authorization;
use crate::database::CACHE_BYTES_SMALL;
use crate::encryption;
use crate::grpc::GrpcSettings;
use crate::ha::{self, Member, Tuning};
use crate::identity;
use crate::reconfig::Live;
use crate::service::trash::Schedule;
use crate::snapshots::DiffSettings;
use crate::users::Groups;

/// What an Ozone Manager needs to know before it starts.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The id of this OM's service (`identity::find`).
    pub service: String,
    /// This OM's node id within its service.
    pub node: String,
    /// All Ozone Managers of the service, this one among them.
    pub(crate) members: Vec<Member>,
    /// Set if Ranger authorizes requests. The rules refer to it too.
    pub(crate) ranger: Option<Arc<ranger_plugin::Plugin>>,
    /// `ozone.om.address[.<service>.<node>]`, default port 9862: where clients call.
    pub rpc: HostPort,
    /// The settings of the gRPC port, or `None` if it is disabled.
    pub grpc: Option<GrpcSettings>,
    /// The user of `ozone.s3g.kerberos.principal`, who may forward S3 signatures.
    pub s3_gateway: Option<String>,
    /// `ozonide.trusted.networks`: who may use the ports that do not authenticate their clients.
    pub audience: Audience,
    /// `ozonide.ha.suspend.on.divergence`, and whether that has happened.
    pub suspension: Suspension,
    /// The time of day. Every component reads it here, and not from this machine.
    pub clock: ClusterClock,
    /// The mapping from users to groups.
    pub groups: Arc<Groups>,
    /// `ozone.om.http-address[.<service>.<node>]`, default port 9874.
    pub http: HostPort,
    /// The settings of the HTTP server.
    pub http_server: HttpSettings,
    /// `ozone.om.https-address[.<service>.<node>]`, default port 9875.
    pub https: HostPort,
    /// `ozone.om.ratis.port[.<service>.<node>]`, default 9872.
    pub ratis_port: u16,
    /// `ozone.om.db.dirs`, else `ozone.metadata.dirs`: holds `om/current/VERSION` and `om.db`.
    pub directory: PathBuf,
    /// `ozonide.om.db.cache.size`, a quarter of the memory: RocksDB's block cache.
    pub database_cache_bytes: usize,
    /// `ozone.metadata.dirs`, else the database directory: holds the prepare marker.
    pub metadata_directory: PathBuf,
    /// `ozone.om.ratis.storage.dir`, else `om.ratis` in the metadata directory.
    pub ratis_directory: PathBuf,
    /// The permissions of the Raft directory, from `ozone.om.db.dirs.permissions`.
    pub directory_mode: u32,
    /// The settings of the Raft log and of elections.
    pub(crate) raft: Tuning,
    /// The KMS settings for encrypted buckets.
    pub encryption: encryption::Settings,
    /// The rules of the namespace at the start. Requests are authorized by [`Self::current_rules`].
    pub rules: Rules,
    /// The reconfigurable properties.
    pub(crate) live: Arc<Live>,
    /// `ozone.om.container.location.cache.size`, 100,000 containers.
    pub location_cache_entries: usize,
    /// `ozone.om.container.location.cache.ttl`, 360 min.
    pub location_cache_ttl: Duration,
    /// `ozone.block.deleting.service.interval`, 60 s.
    pub key_deleting_interval: Duration,
    /// `ozone.path.deleting.limit.per.task`, 20,000 rows.
    pub directory_deleting_limit: usize,
    /// `ozone.om.open.key.cleanup.service.interval`, 24 h.
    pub open_key_cleanup_interval: Duration,
    /// `ozone.om.open.key.expire.threshold`, 7 d.
    pub open_key_expiry: Duration,
    /// `ozone.om.open.key.cleanup.limit.per.task`, 1,000 keys.
    pub open_key_cleanup_limit: usize,
    /// `ozone.om.lease.hard.limit`, 7 d: after that an open file with an hsync is closed with all that was synced.
    pub lease_hard_limit: Duration,
    /// `ozone.om.open.mpu.cleanup.service.interval`, 24 h.
    pub upload_cleanup_interval: Duration,
    /// `ozone.om.open.mpu.expire.threshold`, 30 d.
    pub upload_expiry: Duration,
    /// `ozone.om.open.mpu.parts.cleanup.limit.per.task`, 1,000 parts.
    pub upload_cleanup_parts_limit: usize,
    /// `ozonide.s3.lifecycle.day`, 24 h.
    pub lifecycle_day: Duration,
    /// `ozonide.om.conversion.bandwidth`, 100 MB: bytes per second that all conversions together copy; 0 for no limit.
    pub conversion_bandwidth: u64,
    /// `ozonide.om.conversion.grace.period`, 1 h: the old blocks of a converted key stay readable for so long.
    pub conversion_grace_period: Duration,
    /// `ozone.snapshot.deleting.service.interval`, 30 s: failed work on snapshots is retried, and their sizes are updated.
    pub snapshot_deleting_interval: Duration,
    /// The settings of snapshot diff jobs.
    pub(crate) snapshot_diff: DiffSettings,
    /// `ozonide.om.archive.*`.
    pub(crate) archive: ArchiveSettings,
    /// When checkpoints of the trash are made and deleted; `None` where there is no trash.
    pub trash: Option<Schedule>,
}

fn database_cache_bytes(conf: &Configuration) -> anyhow::Result<usize> {
    const KEY: &str = "ozonide.om.db.cache.size";
    let default = ozone_daemon::memory::limit().map_or(CACHE_BYTES_SMALL as u64, |all| all / 4);
    let bytes = conf.size(KEY, default)?;
    anyhow::ensure!(bytes >= 1 << 20, conf.malformed(KEY, &format!("{bytes}B"), "1MB or more"));
    Ok(usize::try_from(bytes).unwrap_or(usize::MAX))
}

impl Settings {
    /// The rules of the namespace, with the reconfigured properties.
    pub fn current_rules(&self) -> &Rules {
        self.live.rules().unwrap_or(&self.rules)
    }

    /// Reads the OM's settings from the configuration.
    ///
    /// # Errors
    /// A value is malformed, or this node's id cannot be determined.
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let (service, node) = identity::find(conf, addresses::is_local)?;
        let own = |key: &str| own_key(conf, key, &service, &node);
        let address = |key: &str, port: u16| -> anyhow::Result<HostPort> {
            let key = own(key);
            let text = conf.string(&key, "0.0.0.0")?;
            HostPort::parse(&text, port)
                .with_context(|| conf.malformed(&key, &text, "host:port").to_string())
        };
        let (rpc, http, https) = (
            address("ozone.om.address", addresses::OM_PORT)?,
            address("ozone.om.http-address", 9874)?,
            address("ozone.om.https-address", 9875)?,
        );
        let ratis_port = conf.integer(&own("ozone.om.ratis.port"), ha::RATIS_PORT)?;
        let only = Member {
            node: node.clone(),
            rpc: rpc.clone(),
            http: http.clone(),
            https: https.clone(),
            ratis_port,
            is_listener: false,
        };
        let members = ha::change::listed(conf, &service, &only)?;
        let encryption = encryption::Settings::read(conf)?;
        let directory = metadata_directory(conf, "ozone.om.db.dirs")?;
        let metadata_directory = match "ozone.metadata.dirs" {
            key if conf.is_set(key) => metadata_directory(conf, key)?,
            _ => directory.clone(),
        };
        let ratis_directory = match conf.get("ozone.om.ratis.storage.dir")? {
            Some(path) => PathBuf::from(path),
            None => ratis_directory(&metadata_directory, Component::OzoneManager)?,
        };
        let seconds =
            |key: &str, default: u64, unit| conf.duration(key, Duration::from_secs(default), unit);
        let authorization = Authorization::read(conf)?;
        let rules = rules(conf, &authorization, encryption.address.is_some())?;
        let archive = ArchiveSettings::read(conf, &directory, rules.agreed.default_replication)?;
        Ok(Self {
            rpc,
            members,
            database_cache_bytes: database_cache_bytes(conf)?,
            grpc: GrpcSettings::read(conf, own)?,
            s3_gateway: user_of(conf, Daemon::S3Gateway)?,
            audience: Audience::trusted(conf.trusted_networks()?),
            suspension: Suspension::read(conf)?,
            clock: ClusterClock::default(),
            groups: Arc::new(Groups::read(conf)?),
            http,
            http_server: HttpSettings::read(
                conf,
                &HttpKeys {
                    address: own("ozone.om.http-address"),
                    bind_host: own("ozone.om.http-bind-host"),
                    https_address: own("ozone.om.https-address"),
                    https_bind_host: own("ozone.om.https-bind-host"),
                    enabled: "ozone.om.http.enabled",
                    port: 9874,
                    auth: Some(AuthKeys {
                        kind: "ozone.om.http.auth.type",
                        principal: "ozone.om.http.auth.kerberos.principal",
                        keytab: "ozone.om.http.auth.kerberos.keytab",
                        daemon: "ozone.om.kerberos.principal",
                    }),
                },
            )?,
            https,
            ratis_port,
            directory,
            metadata_directory,
            ratis_directory,
            directory_mode: ozone_daemon::permissions::mode(conf, "ozone.om.db.dirs.permissions")?,
            raft: Tuning::read(conf)?,
            rules,
            ranger: authorization.ranger,
            encryption,
            location_cache_entries: conf
                .integer("ozone.om.container.location.cache.size", 100_000)?,
            location_cache_ttl: seconds(
                "ozone.om.container.location.cache.ttl",
                360 * 60,
                Unit::Minutes,
            )?,
            key_deleting_interval: seconds(
                "ozone.block.deleting.service.interval",
                60,
                Unit::Milliseconds,
            )?,
            live: Arc::new(Live::read(conf)?),
            directory_deleting_limit: conf.integer("ozone.path.deleting.limit.per.task", 20_000)?,
            open_key_cleanup_interval: seconds(
                "ozone.om.open.key.cleanup.service.interval",
                24 * 3600,
                Unit::Milliseconds,
            )?,
            open_key_expiry: seconds(
                "ozone.om.open.key.expire.threshold",
                7 * 24 * 3600,
                Unit::Milliseconds,
            )?,
            open_key_cleanup_limit: conf
                .integer("ozone.om.open.key.cleanup.limit.per.task", 1_000)?,
            lease_hard_limit: seconds(
                "ozone.om.lease.hard.limit",
                7 * 24 * 3600,
                Unit::Milliseconds,
            )?,
            upload_cleanup_interval: seconds(
                "ozone.om.open.mpu.cleanup.service.interval",
                24 * 3600,
                Unit::Milliseconds,
            )?,
            upload_expiry: seconds(
                "ozone.om.open.mpu.expire.threshold",
                30 * 24 * 3600,
                Unit::Milliseconds,
            )?,
            upload_cleanup_parts_limit: conf
                .integer("ozone.om.open.mpu.parts.cleanup.limit.per.task", 1_000)?,
            lifecycle_day: seconds("ozonide.s3.lifecycle.day", 24 * 3600, Unit::Milliseconds)?,
            conversion_bandwidth: conf.size("ozonide.om.conversion.bandwidth", 100 << 20)?,
            conversion_grace_period: seconds(
                "ozonide.om.conversion.grace.period",
                3600,
                Unit::Milliseconds,
            )?,
            snapshot_deleting_interval: seconds(
                "ozone.snapshot.deleting.service.interval",
                30,
                Unit::Milliseconds,
            )?
            .max(Duration::from_millis(100)),
            snapshot_diff: DiffSettings::read(conf)?,
            archive,
            trash: Schedule::read(conf)?,
            service,
            node,
        })
    }
}

/// `key.<service>.<node>` where that is written, else `key`.
fn own_key(conf: &Configuration, key: &str, service: &str, node: &str) -> String {
    let own = suffixed(key, service, node);
    if conf.is_set(&own) { own } else { key.to_owned() }
}

/// The short name of a daemon's principal, in a secure cluster. The default principals belong to no realm, and so to no user.
fn user_of(conf: &Configuration, daemon: Daemon) -> anyhow::Result<Option<String>> {
    let principal = ServicePrincipal::exact(conf, daemon.keys().0)?;
    let is_named = conf.is_set(daemon.keys().0) || hadoop_auth::method(conf)? == Method::Keys;
    let (Some(principal), true) = (principal, is_named && hadoop_auth::is_proven(conf)?) else {
        return Ok(None);
    };
    Ok(Some(NameRules::read(conf)?.short(&principal.on("any")?)?))
}

/// Reads administrators from the keys `users` and `groups`, and adds the OM's own user.
fn admins(conf: &Configuration, users: &str, groups: &str) -> anyhow::Result<Admins> {
    let Admins { mut users, groups } = named(conf, users, groups)?;
    users.push(crate::users::process_user());
    // In a secure cluster, the OM calls its peers under the short name of its principal.
    users.extend(user_of(conf, Daemon::OzoneManager)?);
    Ok(Admins { users, groups })
}

/// Reads the S3 administrators, who manage S3 secrets. The default is the cluster's administrators.
fn s3_admins(conf: &Configuration) -> anyhow::Result<Admins> {
    let is_named = |key| conf.list(key).map(|names| !names.is_empty());
    let has_users = is_named("ozone.s3.administrators")?;
    let has_groups = has_users || is_named("ozone.s3.administrators.groups")?;
    let users = if has_users { "ozone.s3.administrators" } else { "ozone.administrators" };
    let groups = match has_groups {
        true => "ozone.s3.administrators.groups",
        false => "ozone.administrators.groups",
    };
    admins(conf, users, groups)
}

/// Reads a list of users and a list of groups from the keys `users` and `groups`.
fn named(conf: &Configuration, users: &str, groups: &str) -> anyhow::Result<Admins> {
    Ok(Admins { users: conf.list(users)?, groups: conf.list(groups)? })
}

/// Reads the duration at `key`, in milliseconds.
fn milliseconds(conf: &Configuration, key: &str, default_seconds: u64) -> anyhow::Result<u64> {
    let default = Duration::from_secs(default_seconds);
    let duration = conf.duration(key, default, Unit::Milliseconds)?;
    Ok(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

fn rules(
    conf: &Configuration,
    authorization: &Authorization,
    key_provider: bool,
) -> anyhow::Result<Rules> {
    let default = Rules::default();
    let kind = conf.string("ozone.server.default.replication.type", "RATIS")?;
    let key = "ozone.server.default.replication";
    let text = conf.string(key, "THREE")?;
    let default_replication = ReplicationConfig::parse(&kind, &text).map_err(|error| {
        conf.malformed(key, &text, &format!("a valid replication config ({error})"))
    })?;
    let agreed = Agreed {
        block_bytes: conf.size("ozone.scm.block.size", default.agreed.block_bytes)?,
        default_replication,
        default_layout: conf.typed(
            "ozone.default.bucket.layout",
            default.agreed.default_layout,
            "FILE_SYSTEM_OPTIMIZED, OBJECT_STORE or LEGACY",
            BucketLayoutProto::from_str_name,
        )?,
        filesystem_paths: conf
            .boolean("ozone.om.enable.filesystem.paths", default.agreed.filesystem_paths)?,
        volumes_per_user_max: conf
            .integer("ozone.om.user.max.volume", default.agreed.volumes_per_user_max)?,
        umask: conf.typed(Umask::SETTING, default.agreed.umask, Umask::FORMS, Umask::parse)?,
        ..default.agreed
    };
    let rules = Rules {
        agreed,
        preallocated_blocks_max: conf
            .integer("ozone.key.preallocation.max.blocks", default.preallocated_blocks_max)?,
        snapshots_enabled: conf
            .boolean("ozone.filesystem.snapshot.enabled", default.snapshots_enabled)?,
        snapshots_max: conf.integer("ozone.om.fs.snapshot.max.limit", default.snapshots_max)?,
        snapshot_rename_allowed: conf
            .boolean("ozone.om.snapshot.rename.allowed", default.snapshot_rename_allowed)?,
        strict_s3_names: conf.boolean("ozone.om.namespace.s3.strict", default.strict_s3_names)?,
        key_characters_checked: conf
            .boolean("ozone.om.keyname.character.check.enabled", default.key_characters_checked)?,

        list_status_rows_max: conf
            .integer("ozone.fs.listing.page.size.max", default.list_status_rows_max)?,
        buckets_max: conf.integer("ozone.om.max.buckets", default.buckets_max)?,
        s3_volume: conf.string("ozone.s3g.volume.name", &default.s3_volume)?,
        tenants: conf.boolean("ozone.om.multitenancy.enabled", default.tenants)?,
        vault: crate::vault::load(conf)?,
        names: crate::user_names::load(conf)?,
        recon: conf
            .get("ozone.recon.kerberos.principal")?
            .and_then(|principal| principal.split(['/', '@']).next().map(str::to_owned)),
        admins_enforced: authorization.checks_admins,
        acls_enforced: authorization.is_enforced,
        authorizer: authorization.authorizer.clone(),
        key_provider,
        part_ivs: conf.boolean("ozone.om.mpu.part.encryption.iv.enabled", default.part_ivs)?,
        hsync: conf.boolean("ozone.fs.hsync.enabled", default.hsync)?
            && conf.boolean("ozone.hbase.enhancements.allowed", false)?,
        lease_soft_limit_ms: milliseconds(conf, "ozone.om.lease.soft.limit", 60)?,
        supergroup: supergroup(conf, &default.supergroup)?,
        modes_restrict: conf.boolean("dfs.permissions.enabled", true)?,
        protected: protected_directories(conf)?,
        ..default
    };
    with_reconfigurable_rules(conf, rules)
}

fn protected_directories(conf: &Configuration) -> anyhow::Result<ProtectedDirectories> {
    let (key, mut protected) = ("fs.protected.directories", ProtectedDirectories::default());
    // A NameNode starts with such a path too, so a shared site file may have one.
    for path in conf.list(key)?.into_iter().filter(|path| !protected.add(path)) {
        tracing::warn!(
            "{key} does not protect {path}: a path must be absolute, and have no scheme"
        );
    }
    protected.includes_subdirectories =
        conf.boolean("dfs.protected.subdirectories.enable", false)?;
    let root = conf.string("ozonide.hdfs.root", "/")?;
    let root = root.trim_matches('/').split_once('/');
    protected.root = root.map(|(volume, bucket)| (volume.to_owned(), bucket.to_owned()));
    Ok(protected)
}

fn supergroup(conf: &Configuration, default: &str) -> anyhow::Result<String> {
    let group = conf.string("dfs.permissions.superusergroup", default)?;
    anyhow::ensure!(
        om_proto::inode::acl::is_valid_name(&group),
        "dfs.permissions.superusergroup must name one group, got '{group}'"
    );
    Ok(group)
}

/// Returns `rules` with the reconfigurable properties read from `conf`.
pub(crate) fn with_reconfigurable_rules(
    conf: &Configuration,
    rules: Rules,
) -> anyhow::Result<Rules> {
    let default = Rules::default();
    Ok(Rules {
        list_rows_max: conf.integer("ozone.om.server.list.max.size", default.list_rows_max)?,
        list_all_volumes: conf
            .boolean("ozone.om.volume.listall.allowed", default.list_all_volumes)?,
        admins: admins(conf, "ozone.administrators", "ozone.administrators.groups")?,
        s3_admins: s3_admins(conf)?,
        has_own_s3_admins: !conf.list("ozone.s3.administrators")?.is_empty(),
        read_only_admins: named(
            conf,
            "ozone.readonly.administrators",
            "ozone.readonly.administrators.groups",
        )?,
        blacklist: named(conf, "ozone.blacklist.users", "ozone.blacklist.groups")?,
        read_blacklist: named(conf, "ozone.read.blacklist.users", "ozone.read.blacklist.groups")?,
        ..rules
    })
}

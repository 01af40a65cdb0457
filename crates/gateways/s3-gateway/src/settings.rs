//! The configuration settings of the S3 gateway.

use hdds_client::security::SecuritySettings;
use hdds_types::ReplicationConfig;
use om_proto::BucketLayoutProto;
use ozone_client::replication::of_file_systems;
use ozone_config::Configuration;
use ozone_gateway::BudgetSetting;
use ozone_http::{AuthKeys, HttpKeys, HttpSettings};

use crate::http::rate_limit;

/// The gateway's settings, mostly from the keys `ozone.s3g.*` and `ozonide.s3.*`.
pub struct Settings {
    /// The S3 port: `ozone.s3g.http-address`, default port 9878.
    pub http: HttpSettings,
    /// The admin HTTP port: `ozone.s3g.webadmin.http-address`, default port 19878.
    pub pages: HttpSettings,
    /// The volume that holds S3 buckets: `ozone.s3g.volume.name`, default `s3v`.
    pub volume: String,
    /// The domains for virtual-hosted style requests: `ozone.s3g.domain.name`.
    pub domains: Vec<String>,
    /// The domains whose subdomains serve buckets as static websites: `ozonide.s3.website.domains`.
    pub sites: Vec<String>,
    /// The layout of new buckets: `ozone.s3g.default.bucket.layout`, default OBJECT_STORE.
    pub layout: BucketLayoutProto,
    /// Whether LEGACY buckets have directories: `ozone.om.enable.filesystem.paths`, default false.
    pub filesystem_paths: bool,
    /// The maximum number of keys in a listing page: `ozone.s3g.list.max.keys.limit`, default 1000.
    pub list_max: u32,
    /// Whether the cluster is secure, so that signatures are verified even without access control.
    pub is_secure: bool,
    /// Whether all users are those of S3, because neither Kerberos nor Ozone's ACLs are enabled.
    pub has_only_s3_users: bool,
    /// The replication config of objects that are written without a storage class; `None` uses the
    /// bucket's default.
    pub replication: Option<ReplicationConfig>,
    /// Whether `ozone.server.default.replication.type` is EC.
    pub defaults_to_ec: bool,
    /// Whether the OM enforces Ozone's ACLs.
    pub ozone_acls: bool,
    /// The memory budget for object data and buffered request bodies: `ozonide.s3.memory.max`.
    pub memory_bytes: u64,
    /// The allowed requests per second from one IP address: `ozonide.s3.requests.per.second`,
    /// default 0 (unlimited).
    pub rate: u64,
}

impl Settings {
    /// Reads the gateway's settings from the configuration.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        const LAYOUT: &str = "ozone.s3g.default.bucket.layout";
        let keys = HttpKeys {
            address: "ozone.s3g.http-address".to_owned(),
            bind_host: "ozone.s3g.http-bind-host".to_owned(),
            https_address: "ozone.s3g.https-address".to_owned(),
            https_bind_host: "ozone.s3g.https-bind-host".to_owned(),
            enabled: "ozone.s3g.http.enabled",
            port: 9878,
            auth: None,
        };
        let pages = HttpKeys {
            address: "ozone.s3g.webadmin.http-address".to_owned(),
            bind_host: "ozone.s3g.webadmin.http-bind-host".to_owned(),
            https_address: "ozone.s3g.webadmin.https-address".to_owned(),
            https_bind_host: "ozone.s3g.webadmin.https-bind-host".to_owned(),
            enabled: "ozone.s3g.webadmin.http.enabled",
            port: 19878,
            auth: Some(AuthKeys {
                kind: "ozone.s3g.http.auth.type",
                principal: "ozone.s3g.http.auth.kerberos.principal",
                keytab: "ozone.s3g.http.auth.kerberos.keytab",
                daemon: "ozone.s3g.kerberos.principal",
            }),
        };
        let volume = conf.get("ozone.s3g.volume.name")?.filter(|name| !name.is_empty());
        let layout = conf.get(LAYOUT)?.filter(|name| !name.trim().is_empty());
        let layout = match layout.as_deref().map(str::trim) {
            None => BucketLayoutProto::ObjectStore,
            Some(name) => BucketLayoutProto::from_str_name(name).ok_or_else(|| {
                conf.malformed(LAYOUT, name, "OBJECT_STORE, FILE_SYSTEM_OPTIMIZED or LEGACY")
            })?,
        };
        let is_secure = SecuritySettings::read(conf)?.is_some();
        Ok(Self {
            memory_bytes: BudgetSetting::S3.read(conf)?,
            rate: conf.integer(rate_limit::KEY, 0)?,
            http: HttpSettings::read(conf, &keys)?,
            pages: HttpSettings::read(conf, &pages)?,
            volume: volume.unwrap_or_else(|| "s3v".to_owned()),
            domains: conf.list("ozone.s3g.domain.name")?,
            sites: conf.list("ozonide.s3.website.domains")?,
            layout,
            filesystem_paths: conf.boolean("ozone.om.enable.filesystem.paths", false)?,
            list_max: conf.integer("ozone.s3g.list.max.keys.limit", 1000)?,
            is_secure,
            has_only_s3_users: !is_secure && !conf.boolean("ozone.acl.enabled", false)?,
            replication: of_file_systems(conf)?,
            defaults_to_ec: conf.string("ozone.server.default.replication.type", "RATIS")? == "EC",
            ozone_acls: conf.boolean("ozone.acl.enabled", false)?
                && (conf.boolean("ozone.security.enabled", false)?
                    || conf.boolean("ozone.test.authorization.enabled", false)?),
        })
    }
}

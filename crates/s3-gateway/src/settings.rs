//! What operators set.

use hdds_client::security::SecuritySettings;
use hdds_types::ReplicationConfig;
use om_proto::BucketLayoutProto;
use ozone_client::replication::of_file_systems;
use ozone_config::Configuration;
use ozone_http::{AuthKeys, HttpKeys, HttpSettings};

use crate::http::memory_budget;
use crate::http::rate_limit;

/// The least memory that a gateway can be given: the longest document fits into its eighth.
const MEMORY_BYTES_MIN: u64 = 64 << 20;

/// `ozone.s3g.*`.
pub struct Settings {
    /// `ozone.s3g.http-address`, port 9878.
    pub http: HttpSettings,
    /// `ozone.s3g.webadmin.http-address`, port 19878.
    pub pages: HttpSettings,
    /// `ozone.s3g.volume.name`, `s3v`: where buckets are.
    pub volume: String,
    /// `ozone.s3g.domain.name`: below them buckets are hosts.
    pub domains: Vec<String>,
    /// `ozonide.s3.website.domains`: below them buckets are web sites.
    pub sites: Vec<String>,
    /// `ozone.s3g.default.bucket.layout`, OBJECT_STORE.
    pub layout: BucketLayoutProto,
    /// `ozone.om.enable.filesystem.paths`, false: LEGACY buckets have directories.
    pub filesystem_paths: bool,
    /// `ozone.s3g.list.max.keys.limit`, 1000.
    pub list_max: u32,
    /// `ozonide.s3.access.control`: signatures are checked, and S3's own rules hold.
    pub access_control: bool,
    /// Signatures are checked: with access control, and in a secure cluster, where the rights of Ozone hold.
    pub signatures: bool,
    /// Every user has an S3 secret under their name: there is access control, and neither Kerberos nor Ozone's ACLs.
    pub knows_all_users: bool,
    /// How objects are replicated that ask for nothing; `None`: as their bucket says.
    pub replication: Option<ReplicationConfig>,
    /// `ozone.server.default.replication.type` is EC.
    pub defaults_to_ec: bool,
    /// The Ozone Manager asks its own ACLs.
    pub ozone_acls: bool,
    /// Of `ozonide.s3.memory.max`, 4 GB: for the data of objects, and an eighth for documents.
    pub data_bytes: u64,
    pub document_bytes: u64,
    /// `ozonide.s3.requests.per.second`, 0: from one address.
    pub rate: u64,
}

impl Settings {
    /// Reads the keys named above.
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
        let access_control = conf.boolean("ozonide.s3.access.control", false)?;
        let memory = conf.size(memory_budget::KEY, 4 << 30)?;
        if memory < MEMORY_BYTES_MIN {
            return Err(conf
                .malformed(memory_budget::KEY, &format!("{memory}B"), "64MB or more")
                .into());
        }
        Ok(Self {
            data_bytes: memory - memory / 8,
            document_bytes: memory / 8,
            rate: conf.integer(rate_limit::KEY, 0)?,
            http: HttpSettings::read(conf, &keys)?,
            pages: HttpSettings::read(conf, &pages)?,
            volume: volume.unwrap_or_else(|| "s3v".to_owned()),
            domains: conf.list("ozone.s3g.domain.name")?,
            sites: conf.list("ozonide.s3.website.domains")?,
            layout,
            filesystem_paths: conf.boolean("ozone.om.enable.filesystem.paths", false)?,
            list_max: conf.integer("ozone.s3g.list.max.keys.limit", 1000)?,
            access_control,
            knows_all_users: access_control
                && SecuritySettings::read(conf)?.is_none()
                && !conf.boolean("ozone.acl.enabled", false)?,
            signatures: access_control || SecuritySettings::read(conf)?.is_some(),
            replication: of_file_systems(conf)?,
            defaults_to_ec: conf.string("ozone.server.default.replication.type", "RATIS")? == "EC",
            ozone_acls: conf.boolean("ozone.acl.enabled", false)?
                && (conf.boolean("ozone.security.enabled", false)?
                    || conf.boolean("ozone.test.authorization.enabled", false)?),
        })
    }
}

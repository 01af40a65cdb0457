//! The settings of `ozone hdfs` and `ozone httpfs`.

use std::time::Duration;

use anyhow::{Context, ensure};
use om_proto::inode::Umask;
use ozone_client::fs::FsSettings;
use ozone_config::{Configuration, Unit};
use ozone_http::{AuthKeys, HttpKeys, HttpSettings};

pub const ADDRESS: &str = "ozonide.hdfs.address";
pub const DATA_ADDRESS: &str = "ozonide.hdfs.data-address";
pub const DATANODE_RPC_ADDRESS: &str = "ozonide.hdfs.datanode.rpc-address";
pub const EMBEDDED: &str = "ozonide.hdfs.embedded";
pub const PRINCIPAL: &str = "ozonide.hdfs.kerberos.principal";
pub const KEYTAB: &str = "ozonide.hdfs.kerberos.keytab.file";
pub const HTTPFS_PRINCIPAL: &str = "httpfs.hadoop.authentication.kerberos.principal";
pub const HTTPFS_KEYTAB: &str = "httpfs.hadoop.authentication.kerberos.keytab";
const HTTPFS_AUTH: AuthKeys = AuthKeys {
    kind: "httpfs.authentication.type",
    principal: "httpfs.authentication.kerberos.principal",
    keytab: "httpfs.authentication.kerberos.keytab",
    daemon: HTTPFS_PRINCIPAL,
};
const ROOT: &str = "ozonide.hdfs.root";
const BLOCK_SIZE: &str = "ozonide.hdfs.block-size";
const ACCESS_MODE: &str = "httpfs.access.mode";

/// What both gateways show of the cluster.
pub struct View {
    /// The volume and bucket that `/` stands for.
    pub root: Option<(String, String)>,
    pub block_bytes: u64,
    pub fs: FsSettings,
    pub lease_hard_limit: Duration,
    /// For WebHDFS requests that name no mode.
    pub umask: Umask,
}

impl View {
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let root = conf.string(ROOT, "/")?;
        let root = match root.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>()[..] {
            [] => None,
            [volume, bucket] => Some((volume.to_owned(), bucket.to_owned())),
            _ => anyhow::bail!("{ROOT} must be / or /VOLUME/BUCKET, got '{root}'"),
        };
        let text = conf.string(BLOCK_SIZE, "128MB")?;
        let block_bytes =
            ozone_config::parse_size(&text).filter(|bytes| *bytes > 0 && bytes % (1 << 20) == 0);
        let block_bytes = block_bytes
            .with_context(|| format!("{BLOCK_SIZE} must be a multiple of 1MB, got '{text}'"))?;
        Ok(Self {
            root,
            lease_hard_limit: conf.duration(
                "ozonide.hdfs.lease.hard-limit",
                Duration::from_mins(20),
                Unit::Seconds,
            )?,
            block_bytes,
            umask: conf.typed(Umask::SETTING, Umask::default(), Umask::FORMS, Umask::parse)?,
            fs: FsSettings::load(conf)?,
        })
    }
}

pub struct Hdfs {
    pub address: String,
    pub data_address: String,
    /// Replaces `address` in a datanode.
    pub datanode_rpc_address: String,
    pub advertised_host: Option<String>,
    /// A gateway runs beside every datanode, with the same data port.
    pub is_colocated: bool,
    /// Datanodes, and so the gateways beside them, are reached by host name.
    pub uses_hostnames: bool,
    pub connections_max: usize,
    pub http: HttpSettings,
}

/// Completes a host with the default port, and a bare port with all interfaces.
fn with_port(address: String, port: u16) -> String {
    let has_port = address.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'));
    match address.parse::<u16>() {
        Ok(port) => format!("0.0.0.0:{port}"),
        Err(_) if has_port => address,
        Err(_) => format!("{address}:{port}"),
    }
}

impl Hdfs {
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let bind_host =
            |own: &str, hadoop: &str| if conf.is_set(own) { own } else { hadoop }.to_owned();
        let rpc_host = conf.string("dfs.namenode.rpc-bind-host", "0.0.0.0")?;
        // Other machines have no use for the data port of a gateway whose RPC port is on loopback.
        let data_host = ozone_transport::default_bind_host(&rpc_host);
        // The bind host narrows an address that names no interface.
        let rpc_address = |key: &str, port| {
            let address = with_port(conf.string(key, "0.0.0.0")?, port);
            let narrowed =
                address.strip_prefix("0.0.0.0:").map(|port| format!("{rpc_host}:{port}"));
            anyhow::Ok(narrowed.unwrap_or(address))
        };
        let keys = HttpKeys {
            address: "ozonide.hdfs.http-address".to_owned(),
            bind_host: bind_host("ozonide.hdfs.http-bind-host", "dfs.namenode.http-bind-host"),
            https_address: "ozonide.hdfs.https-address".to_owned(),
            https_bind_host: bind_host(
                "ozonide.hdfs.https-bind-host",
                "dfs.namenode.https-bind-host",
            ),
            enabled: "ozonide.hdfs.http.enabled",
            port: 19870,
            auth: Some(AuthKeys {
                kind: "ozonide.hdfs.http.auth.type",
                principal: "ozonide.hdfs.http.auth.kerberos.principal",
                keytab: "ozonide.hdfs.http.auth.kerberos.keytab",
                daemon: PRINCIPAL,
            }),
        };
        Ok(Self {
            address: rpc_address(ADDRESS, 8020)?,
            data_address: with_port(conf.string(DATA_ADDRESS, data_host)?, 9866),
            datanode_rpc_address: rpc_address(DATANODE_RPC_ADDRESS, 9867)?,
            advertised_host: conf
                .get("ozonide.hdfs.advertised-host")?
                .filter(|host| !host.is_empty()),
            is_colocated: conf.boolean("ozonide.hdfs.colocated", false)?,
            uses_hostnames: conf.boolean("hdds.datanode.use.datanode.hostname", false)?,
            connections_max: conf.integer("ozonide.hdfs.connections.max", 4_096)?,
            http: HttpSettings::read(conf, &keys)?,
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AccessMode {
    ReadWrite,
    ReadOnly,
    /// Of the reads, only the status of a path and listings.
    WriteOnly,
}

pub struct HttpFs {
    pub http: HttpSettings,
    pub access: AccessMode,
}

/// The configuration with `httpfs-site.xml` below it, and HttpFS's own keys translated to the common ones.
pub fn with_httpfs_site(conf: &Configuration) -> anyhow::Result<Configuration> {
    let (site, mut merged) = (conf.of_file("httpfs-site.xml")?.unwrap_or_default(), conf.clone());
    for (key, value) in
        site.written().chain(conf.written().filter(|(key, _)| key.starts_with("httpfs.")))
    {
        match key.strip_prefix("httpfs.proxyuser.") {
            Some(rule) => merged.set(format!("hadoop.proxyuser.{rule}"), value),
            None if key.starts_with("hadoop.http.authentication.") => {
                merged.set(key, value);
                merged.set(key.replacen("hadoop.http", "httpfs", 1), value);
            }
            None if key.starts_with("httpfs.") => merged.set(key, value),
            None => {}
        }
    }
    let address = format!("0.0.0.0:{}", merged.integer("httpfs.http.port", 14_000_u16)?);
    if merged.string(HTTPFS_AUTH.kind, "simple")?.eq_ignore_ascii_case("kerberos") {
        merged.set("ozone.security.http.kerberos.enabled", "true");
    }
    let has_tls = merged.boolean("httpfs.ssl.enabled", false)?;
    if has_tls {
        merged.set("ozone.http.policy", "HTTPS_ONLY");
    }
    let key = if has_tls { "ozonide.httpfs.https-address" } else { "ozonide.httpfs.http-address" };
    if !merged.is_set(key) {
        merged.set(key, address);
    }
    Ok(merged)
}

impl HttpFs {
    pub fn read(conf: &Configuration, is_secure: bool) -> anyhow::Result<Self> {
        let keys = HttpKeys {
            address: "ozonide.httpfs.http-address".to_owned(),
            bind_host: "httpfs.http.hostname".to_owned(),
            https_address: "ozonide.httpfs.https-address".to_owned(),
            https_bind_host: "httpfs.http.hostname".to_owned(),
            enabled: "ozonide.httpfs.http.enabled",
            port: 14_000,
            auth: Some(HTTPFS_AUTH),
        };
        let (kind, expected) = (HTTPFS_AUTH.kind, if is_secure { "kerberos" } else { "simple" });
        ensure!(
            conf.string(kind, "simple")?.eq_ignore_ascii_case(expected),
            "{kind} must be {expected}, since ozone.security.enabled is {is_secure}"
        );
        let access = match conf.string(ACCESS_MODE, "read-write")?.to_ascii_lowercase().as_str() {
            "read-write" => AccessMode::ReadWrite,
            "read-only" => AccessMode::ReadOnly,
            "write-only" => AccessMode::WriteOnly,
            other => anyhow::bail!(
                "{ACCESS_MODE} must be read-write, read-only or write-only, got '{other}'"
            ),
        };
        Ok(Self { http: HttpSettings::read(conf, &keys)?, access })
    }
}

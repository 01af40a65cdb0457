//! The settings of `ozone nbd`.

use std::path::PathBuf;

use anyhow::ensure;
use hadoop_auth::{LOGIN_KEYTAB, LOGIN_PRINCIPAL, Method};
use ozone_config::Configuration;
use ozone_gateway::BudgetSetting;
use ozone_http::{AuthKeys, HttpKeys, HttpSettings};

pub const ADDRESS: &str = "ozonide.nbd.address";
pub const TLS_DIRECTORY: &str = "ozonide.nbd.tls.dir";
pub const MEMORY: &str = BudgetSetting::NBD.key;
/// The budget in simulations, which must not depend on the machine.
pub const MEMORY_BYTES: u64 = 1 << 30;
pub const JOURNAL_DIRECTORY: &str = "ozonide.nbd.journal.dir";
const PRINCIPAL: &str = "ozonide.nbd.kerberos.principal";
const PORT: u16 = 10809;

pub struct Settings {
    /// `host:port`.
    pub address: String,
    pub tls_directory: Option<PathBuf>,
    pub connections_max: usize,
    pub memory_bytes: u64,
    pub journal_directory: String,
    pub http: HttpSettings,
}

impl Settings {
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let tls_directory =
            conf.get(TLS_DIRECTORY)?.filter(|path| !path.is_empty()).map(PathBuf::from);
        ensure!(
            tls_directory.is_some() || !conf.boolean("ozone.security.enabled", false)?,
            "{TLS_DIRECTORY} must be set in a secure cluster, where NBD requires TLS with client certificates"
        );
        let address = conf.string(ADDRESS, "127.0.0.1")?;
        let has_port = address.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'));
        let keys = HttpKeys {
            address: "ozonide.nbd.http-address".to_owned(),
            bind_host: "ozonide.nbd.http-bind-host".to_owned(),
            https_address: "ozonide.nbd.https-address".to_owned(),
            https_bind_host: "ozonide.nbd.https-bind-host".to_owned(),
            enabled: "ozonide.nbd.http.enabled",
            port: 19809,
            auth: Some(AuthKeys {
                kind: "ozonide.nbd.http.auth.type",
                principal: "ozonide.nbd.http.auth.kerberos.principal",
                keytab: "ozonide.nbd.http.auth.kerberos.keytab",
                daemon: PRINCIPAL,
            }),
        };
        Ok(Self {
            address: if has_port { address } else { format!("{address}:{PORT}") },
            tls_directory,
            connections_max: conf.integer("ozonide.nbd.connections.max", 1_024)?,
            memory_bytes: BudgetSetting::NBD.read(conf)?,
            journal_directory: conf.string(JOURNAL_DIRECTORY, "")?,
            http: HttpSettings::read(conf, &keys)?,
        })
    }
}

/// The configuration with which the server's clients log in as the server.
pub fn logged_in(conf: &Configuration, host: &str) -> anyhow::Result<Configuration> {
    let (mut conf, method) = (conf.clone(), hadoop_auth::method(conf)?);
    if method != Method::Claim {
        let principal = match method {
            Method::Keys => format!("nbd/_HOST@{}", hadoop_auth::keys::REALM),
            _ => conf.string(PRINCIPAL, "nbd/_HOST@REALM")?,
        };
        conf.set(LOGIN_PRINCIPAL, principal.replace("_HOST", &host.to_lowercase()));
    }
    if method == Method::Kerberos {
        let keytab =
            conf.string("ozonide.nbd.kerberos.keytab.file", "/etc/security/keytabs/nbd.keytab")?;
        conf.set(LOGIN_KEYTAB, keytab);
    }
    Ok(conf)
}

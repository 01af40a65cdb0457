//! Where the port opens, and what it may tell.

use std::sync::Arc;

use anyhow::Context;
use ozone_config::{Configuration, default_of};
use parking_lot::RwLock;
use tokio::net::{TcpListener, lookup_host};

use crate::Guard;
use crate::https::{Https, Policy};

/// Names of the keys of one daemon; those of a node in a ring are resolved by the daemon.
#[derive(Clone, Debug)]
pub struct HttpKeys {
    /// E.g. `ozone.om.http-address`.
    pub address: String,
    /// E.g. `ozone.om.http-bind-host`.
    pub bind_host: String,
    /// E.g. `ozone.om.https-address`.
    pub https_address: String,
    /// E.g. `ozone.om.https-bind-host`.
    pub https_bind_host: String,
    /// E.g. `ozone.om.http.enabled`.
    pub enabled: &'static str,
    /// Port where none is written. That of HTTPS is the next one.
    pub port: u16,
    /// `None` for a port that is no operator's.
    pub auth: Option<AuthKeys>,
}

/// Names of the keys that say how somebody proves who asks.
#[derive(Clone, Copy, Debug)]
pub struct AuthKeys {
    /// E.g. `ozone.om.http.auth.type`.
    pub kind: &'static str,
    /// E.g. `ozone.om.http.auth.kerberos.principal`.
    pub principal: &'static str,
    /// E.g. `ozone.om.http.auth.kerberos.keytab`.
    pub keytab: &'static str,
    /// Who the daemon itself is, e.g. `ozone.om.kerberos.principal`.
    pub daemon: &'static str,
}

/// What the ports of the pages need to know.
#[derive(Clone, Debug)]
pub struct HttpSettings {
    /// Where HTTP opens; `None` when it is switched off.
    pub plain: Option<BindAddress>,
    /// Where HTTPS opens, and what it shows.
    pub secure: Option<(BindAddress, Https)>,
    /// `hdds.prometheus.endpoint.enabled`, true.
    pub prometheus: bool,
    /// `hdds.prometheus.endpoint.token`: what `Authorization: Bearer` must hold; none is asked for when
    /// it is not set.
    pub prometheus_token: Option<String>,
    /// Asks for tickets in a secure cluster.
    pub guard: Option<Arc<Guard>>,
    /// What `/conf` shows after a reconfiguration. Clones share it.
    pub(crate) reconfigured: Arc<RwLock<Option<Arc<Configuration>>>>,
}

/// Where a port opens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BindAddress {
    /// `host:port`.
    pub address: String,
    /// The key that names it, for errors.
    pub key: String,
}

impl HttpSettings {
    /// Reads them (`BaseHttpServer`). The host of the address is what others call this daemon by, a load
    /// balancer perhaps: the port opens on every interface unless the bind host says otherwise. HTTPS that is asked
    /// for without a key does not open, and HTTP not in its stead.
    ///
    /// # Errors
    /// A value is malformed, or the key for HTTPS cannot be read.
    pub fn read(conf: &Configuration, keys: &HttpKeys) -> anyhow::Result<Self> {
        let policy = Policy::read(conf)?;
        let enabled = conf.boolean(keys.enabled, true)?;
        let https = match policy {
            Policy::Http => None,
            _ if !enabled => None,
            Policy::Https | Policy::Both => Https::of_server(conf)?,
        };
        if enabled && policy != Policy::Http && https.is_none() {
            tracing::warn!(
                ?policy,
                "failed to enable HTTPS: ssl-server.xml must set ssl.server.keystore.location"
            );
        }
        let text = conf.string(&keys.address, "")?;
        let plain = bind_address(conf, &keys.address, &keys.bind_host, keys.port)?;
        let secure =
            || bind_address(conf, &keys.https_address, &keys.https_bind_host, keys.port + 1);
        let guard = match keys.auth {
            Some(auth) => Guard::read(conf, auth, &own_host(&text))?.map(Arc::new),
            None => None,
        };
        let token_key = "hdds.prometheus.endpoint.token";
        debug_assert!(default_of(token_key).is_some());
        Ok(Self {
            plain: (enabled && policy != Policy::Https).then_some(plain),
            secure: https.map(|https| anyhow::Ok((secure()?, https))).transpose()?,
            prometheus: conf.boolean("hdds.prometheus.endpoint.enabled", true)?,
            prometheus_token: conf.get(token_key)?,
            guard,
            reconfigured: Arc::default(),
        })
    }

    /// After a reconfiguration: `/conf` shows `conf`, and the pages for administrators admit those that it names.
    pub fn reconfigure(&self, conf: &Configuration) {
        if let Some(guard) = &self.guard {
            guard.reload_admins(conf);
        }
        *self.reconfigured.write() = Some(Arc::new(conf.clone()));
    }
}

impl BindAddress {
    /// Opens it.
    ///
    /// # Errors
    /// The port is taken, or the host has no address.
    pub(crate) async fn listen(&self) -> anyhow::Result<TcpListener> {
        let Self { address, key } = self;
        let found = lookup_host(address).await.ok().and_then(|mut found| found.next());
        let found = found.with_context(|| format!("{key}: failed to resolve {address}"))?;
        TcpListener::bind(found)
            .await
            .with_context(|| format!("failed to listen on {found} ({key}); is the port in use?"))
    }
}

fn bind_address(
    conf: &Configuration,
    key: &str,
    bind_key: &str,
    port: u16,
) -> anyhow::Result<BindAddress> {
    let text = conf.string(key, "")?;
    let malformed = || conf.malformed(key, &text, "host:port, e.g. 0.0.0.0:9874");
    let (host, port) = match text.rsplit_once(':') {
        None => (text.as_str(), port),
        Some((host, port)) => (host, port.parse().ok().with_context(malformed)?),
    };
    let host = match conf.get(bind_key)? {
        Some(bind) => bind,
        // Blanks are written there: Java takes the address then.
        None if conf.is_set(bind_key) && !host.is_empty() => host.to_owned(),
        None => "0.0.0.0".to_owned(),
    };
    Ok(BindAddress { address: format!("{host}:{port}"), key: key.to_owned() })
}

/// The host of an address, or this one's name where that says nothing.
fn own_host(address: &str) -> String {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    match host {
        "" | "0.0.0.0" | "::" => ozone_daemon::host_name(),
        host => host.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::keys;

    #[test]
    fn the_port_opens_on_the_bind_host_and_else_on_every_interface() {
        let mut conf = Configuration::default();
        let read = |conf: &Configuration| {
            HttpSettings::read(conf, &keys())
                .unwrap()
                .plain
                .map(|bind_address| bind_address.address)
        };
        assert_eq!(read(&conf).as_deref(), Some("0.0.0.0:0"));
        conf.set("ozone.om.http-address", "om.example:1234");
        assert_eq!(read(&conf).as_deref(), Some("0.0.0.0:1234"));
        conf.set("ozone.om.http-bind-host", "127.0.0.1");
        assert_eq!(read(&conf).as_deref(), Some("127.0.0.1:1234"));
        conf.set("ozone.om.http.enabled", "false");
        assert_eq!(read(&conf), None);
    }

    #[test]
    fn plain_text_is_not_served_when_only_https_is_wanted() {
        let mut conf = Configuration::default();
        conf.set("ozone.http.policy", "HTTPS_ONLY");
        assert_eq!(HttpSettings::read(&conf, &keys()).unwrap().plain, None);
        conf.set("ozone.http.policy", "FTP");
        assert!(HttpSettings::read(&conf, &keys()).is_err());
    }
}

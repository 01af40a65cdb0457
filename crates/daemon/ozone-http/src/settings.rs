//! The bind addresses and access settings of a daemon's HTTP server.

use std::net::ToSocketAddrs;
use std::sync::Arc;

use anyhow::Context;
use axum::Router;
use axum::middleware::from_fn_with_state;
use ozone_config::{Configuration, default_of};
use ozone_transport::Audience;
use parking_lot::RwLock;
use tokio::net::{TcpListener, lookup_host};

use crate::Guard;
use crate::cross_site::{self, TrustedHosts};
use crate::https::{Https, Policy};

/// The names of one daemon's HTTP settings. The daemon resolves the per-node keys of an HA service
/// itself.
#[derive(Clone, Debug)]
pub struct HttpKeys {
    /// The key of the HTTP address, e.g. `ozone.om.http-address`.
    pub address: String,
    /// The key of the HTTP bind host, e.g. `ozone.om.http-bind-host`.
    pub bind_host: String,
    /// The key of the HTTPS address, e.g. `ozone.om.https-address`.
    pub https_address: String,
    /// The key of the HTTPS bind host, e.g. `ozone.om.https-bind-host`.
    pub https_bind_host: String,
    /// The key that enables the server, e.g. `ozone.om.http.enabled`.
    pub enabled: &'static str,
    /// The default HTTP port. The default HTTPS port is one higher.
    pub port: u16,
    /// The keys of the authentication settings; `None` for a port without operator endpoints.
    pub auth: Option<AuthKeys>,
}

/// The names of one daemon's HTTP authentication settings.
#[derive(Clone, Copy, Debug)]
pub struct AuthKeys {
    /// The key of the authentication type, e.g. `ozone.om.http.auth.type`.
    pub kind: &'static str,
    /// The key of the HTTP principal, e.g. `ozone.om.http.auth.kerberos.principal`.
    pub principal: &'static str,
    /// The key of the HTTP keytab, e.g. `ozone.om.http.auth.kerberos.keytab`.
    pub keytab: &'static str,
    /// The key of the daemon's own principal, e.g. `ozone.om.kerberos.principal`.
    pub daemon: &'static str,
}

/// The settings of a daemon's HTTP and HTTPS ports.
#[derive(Clone, Debug)]
pub struct HttpSettings {
    /// Where HTTP opens; `None` when it is switched off.
    pub plain: Option<BindAddress>,
    /// The HTTPS bind address and certificates; `None` if HTTPS is disabled.
    pub secure: Option<(BindAddress, Https)>,
    /// Whether `/prom` is served (`hdds.prometheus.endpoint.enabled`, default true).
    pub prometheus: bool,
    /// `hdds.prometheus.endpoint.token`: what `Authorization: Bearer` must hold; none is asked for when
    /// it is not set.
    pub prometheus_token: Option<String>,
    /// Authenticates requests in a secure cluster.
    pub guard: Option<Arc<Guard>>,
    /// Who may use the pages for which there is no guard.
    pub audience: Audience,
    /// `ozone.security.enabled`.
    pub is_secure: bool,
    /// The host names under which browsers may use the ports.
    pub hosts: Arc<TrustedHosts>,
    /// Whether the HTTP port, or else the HTTPS port, listens only on loopback.
    pub is_loopback: bool,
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
    /// Reads the settings as `BaseHttpServer` does. The address may name a load balancer, so the
    /// server binds all interfaces unless a bind host is set or the address is loopback. If HTTPS is requested without a key,
    /// it stays closed and HTTP does not replace it.
    ///
    /// # Errors
    /// A value is malformed, or the HTTPS key cannot be read.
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
        let plain = (enabled && policy != Policy::Https).then_some(plain);
        let secure = https.map(|https| anyhow::Ok((secure()?, https))).transpose()?;
        let first = plain.as_ref().or(secure.as_ref().map(|(address, _)| address));
        Ok(Self {
            is_loopback: first.is_some_and(BindAddress::is_loopback),
            hosts: Arc::new(TrustedHosts::read(conf)?),
            plain,
            secure,
            prometheus: conf.boolean("hdds.prometheus.endpoint.enabled", true)?,
            prometheus_token: conf.get(token_key)?,
            guard,
            audience: Audience::trusted(conf.trusted_networks()?),
            is_secure: conf.boolean("ozone.security.enabled", false)?,
            reconfigured: Arc::default(),
        })
    }

    /// Puts the checks of [`cross_site`] in front of `routes`. The names of a port on other interfaces are unknown, and a port
    /// with authentication gets no credentials under a foreign name, so these accept every `Host`.
    pub fn reject_other_sites(&self, routes: Router) -> Router {
        let hosts = || Arc::clone(&self.hosts);
        let routes = routes.layer(from_fn_with_state(hosts(), cross_site::reject_forgery));
        match self.is_loopback && self.guard.is_none() {
            true => routes.layer(from_fn_with_state(hosts(), cross_site::reject_rebinding)),
            false => routes,
        }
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
    fn is_loopback(&self) -> bool {
        let found = self.address.to_socket_addrs().ok().and_then(|mut found| found.next());
        found.is_some_and(|address| address.ip().is_loopback())
    }

    /// Resolves the address and binds a listener to it.
    ///
    /// # Errors
    /// The port is in use, or the host does not resolve.
    pub(crate) async fn listen(&self) -> anyhow::Result<TcpListener> {
        let Self { address, key } = self;
        let found = lookup_host(address).await.ok().and_then(|mut found| found.next());
        let found = found.with_context(|| format!("{key}: failed to resolve {address}"))?;
        ozone_transport::follow_host(address, found.ip());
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
        // If the bind host is set but blank, Java uses the host of the address.
        None if conf.is_set(bind_key) && !host.is_empty() => host.to_owned(),
        None => ozone_transport::default_bind_host(host).to_owned(),
    };
    Ok(BindAddress { address: format!("{host}:{port}"), key: key.to_owned() })
}

/// Returns the host of `address`, or this machine's name if it is empty or a wildcard.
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
        conf.set("ozone.om.http-address", "localhost:1234");
        assert_eq!(read(&conf).as_deref(), Some("localhost:1234"));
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

//! Loads HTTPS keys and trust from Java Ozone's key store files, and reloads them when they change.

#[cfg(test)]
mod tests;
#[cfg(test)]
mod verification_tests;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::Context;
use hadoop_keystore::Store;
use ozone_config::Configuration;
use ozone_transport::rustls::{DEFAULT_VERSIONS, ServerConfig, version};
use ozone_transport::{Credentials, Peers};

/// How often files are looked at: a certificate may be renewed every few weeks.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// The protocols that a daemon's web server offers (`ozone.http.policy`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Policy {
    /// `HTTP_ONLY`: only the HTTP port is opened.
    Http,
    /// `HTTPS_ONLY`: only the HTTPS port is opened.
    Https,
    /// `HTTP_AND_HTTPS`: both ports are opened.
    Both,
}

impl Policy {
    /// Reads `ozone.http.policy`, which defaults to `HTTP_ONLY`.
    ///
    /// # Errors
    /// The value is not a known policy.
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let accepted = "HTTP_ONLY, HTTPS_ONLY or HTTP_AND_HTTPS";
        Ok(conf.typed("ozone.http.policy", Self::Http, accepted, |text| match text {
            "HTTP_ONLY" => Some(Self::Http),
            "HTTPS_ONLY" => Some(Self::Https),
            "HTTP_AND_HTTPS" => Some(Self::Both),
            _ => None,
        })?)
    }
}

/// The certificate of an HTTPS port and, if client authentication is required, its trust store.
#[derive(Clone, Debug)]
pub struct Https {
    credentials: Credentials,
    own: Store,
    trusted: Option<Store>,
    allows_tls12: bool,
}

/// Whether the enabled protocols include TLS 1.2. TLS 1.3 is always accepted.
fn allows_tls12(conf: &Configuration) -> anyhow::Result<bool> {
    for key in ["ozone.ssl.enabled.protocols", "hadoop.ssl.enabled.protocols"] {
        let enabled = conf.list(key)?;
        if !enabled.is_empty() {
            let has = |version| enabled.iter().any(|it| it == version);
            anyhow::ensure!(
                has("TLSv1.2") || has("TLSv1.3"),
                "{key} must include TLSv1.2 or TLSv1.3, got {}",
                enabled.join(",")
            );
            return Ok(has("TLSv1.2"));
        }
    }
    Ok(true)
}

impl Https {
    /// Loads the server's key and trust stores from `ssl-server.xml`. Returns `None` if no key
    /// store is configured.
    ///
    /// # Errors
    /// A file cannot be read, or holds no key.
    pub fn of_server(conf: &Configuration) -> anyhow::Result<Option<Self>> {
        let file = conf.string("ozone.https.server.keystore.resource", "ssl-server.xml")?;
        let Some(stores) = conf.of_file(&file)? else { return Ok(None) };
        let Some(own) = Store::read(conf, &stores, "ssl.server.keystore")? else { return Ok(None) };
        let trusted = match conf.boolean("ozone.https.client.need-auth", false)? {
            false => None,
            true => Some(Store::read(conf, &stores, "ssl.server.truststore")?.with_context(|| {
                format!("ozone.https.client.need-auth is true; {file} must set ssl.server.truststore.location")
            })?),
        };
        let allows_tls12 = allows_tls12(conf)?;
        let https = Self { credentials: Credentials::default(), own, trusted, allows_tls12 };
        https.load()?;
        Ok(Some(https))
    }

    fn load(&self) -> anyhow::Result<()> {
        let own = self.own.open()?;
        let path = self.own.name();
        let (chain, key) = own.own.with_context(|| format!("{path} contains no private key"))?;
        let shown = self.credentials.set_own(chain, key);
        shown.with_context(|| format!("the key in {path} cannot be used for TLS"))?;
        if let Some(trusted) = &self.trusted {
            self.credentials.set_trust_store(trusted.certificates()?);
        }
        Ok(())
    }

    /// Builds the TLS server configuration for HTTP/1.1.
    ///
    /// # Errors
    /// The crypto provider of this build lacks a required feature, which is a bug.
    pub(crate) fn server(&self) -> anyhow::Result<Arc<ServerConfig>> {
        let peers = if self.trusted.is_some() { Peers::Daemons } else { Peers::Anybody };
        let only_tls13 = [&version::TLS13];
        let versions = if self.allows_tls12 { DEFAULT_VERSIONS } else { &only_tls13 };
        let mut config =
            ServerConfig::clone(&*self.credentials.server_with_versions(peers, versions)?);
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Arc::new(config))
    }

    fn changed(&self) -> Option<SystemTime> {
        let trusted = self.trusted.as_ref().and_then(Store::changed);
        self.own.changed().max(trusted)
    }

    /// Polls the key and trust store files, and reloads them when they change.
    pub(crate) async fn follow(self) {
        let mut seen = self.changed();
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            let changed = self.changed();
            if changed == seen {
                continue;
            }
            let this = self.clone();
            match tokio::task::spawn_blocking(move || this.load()).await {
                Ok(Ok(())) => {
                    tracing::info!(keystore = self.own.name(), "reloaded the HTTPS certificates");
                    seen = changed;
                }
                // The file may be partly written, so retry at the next interval.
                Ok(Err(error)) => {
                    tracing::warn!(
                        "failed to reload the HTTPS certificates; keeping the old ones: {error:#}"
                    )
                }
                Err(_) => return,
            }
        }
    }
}

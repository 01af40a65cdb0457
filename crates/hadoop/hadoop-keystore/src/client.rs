//! TLS settings of clients.

use ozone_config::Configuration;
use ozone_transport::rustls::ClientConfig;
use ozone_transport::rustls::pki_types::CertificateDer;
use ozone_transport::rustls::pki_types::pem::PemObject;
use ozone_transport::{Credentials, Peers};

use crate::Store;

/// For connections to HTTPS ports, from `ssl-client.xml`.
///
/// # Errors
/// A file cannot be read, or holds no certificate.
pub fn https_client(conf: &Configuration) -> anyhow::Result<ClientConfig> {
    let file = conf.string("ozone.https.client.keystore.resource", "ssl-client.xml")?;
    let stores = conf.of_file(&file)?.unwrap_or_default();
    let trusted = Store::read(conf, &stores, "ssl.client.truststore")?;
    let own = Store::read(conf, &stores, "ssl.client.keystore")?;
    tls_client(trusted.as_ref(), own.as_ref())
}

/// Trusts the certificates of `trusted`, else those of the machine, and presents the certificate of `own`.
///
/// # Errors
/// A file cannot be read, or holds no certificate.
pub fn tls_client(trusted: Option<&Store>, own: Option<&Store>) -> anyhow::Result<ClientConfig> {
    let credentials = Credentials::default();
    let mut config = config_of(&credentials)?;
    credentials.set_trust_store(match trusted {
        Some(trusted) => trusted.certificates()?,
        None => system_roots(),
    });
    if let Some(own) = own
        && let Some((chain, key)) = own.open()?.own
    {
        credentials.set_own(chain, key)?;
        let mutual = credentials.client(Peers::Daemons)?;
        config.client_auth_cert_resolver = mutual.client_auth_cert_resolver.clone();
    }
    Ok(config)
}

/// Trusts only the certificates in this PEM text.
///
/// # Errors
/// It holds no certificate.
pub fn tls_trusting(pem: &str) -> anyhow::Result<ClientConfig> {
    let certificates =
        CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    let certificates = certificates
        .map_err(|error| anyhow::anyhow!("failed to parse the certificates: {error}"))?;
    anyhow::ensure!(!certificates.is_empty(), "there is no certificate in PEM");
    let credentials = Credentials::default();
    let config = config_of(&credentials)?;
    credentials.set_trust_store(certificates);
    Ok(config)
}

/// For a client that makes plain connections only; it reads no file.
///
/// # Errors
/// The cryptography of this build lacks something: a defect.
pub fn tls_without_trust() -> anyhow::Result<ClientConfig> {
    config_of(&Credentials::default())
}

fn config_of(credentials: &Credentials) -> anyhow::Result<ClientConfig> {
    let mut config = ClientConfig::clone(&*credentials.client(Peers::Anybody)?);
    config.alpn_protocols.clear();
    Ok(config)
}

fn system_roots() -> Vec<CertificateDer<'static>> {
    let found = rustls_native_certs::load_native_certs();
    if let Some(error) = found.errors.first() {
        tracing::debug!(%error, "failed to load some certificates of the system trust store");
    }
    found.certs
}

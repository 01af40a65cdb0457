//! Certificates of a cluster: who signs them, how a daemon asks for one, and where it keeps it.
//!
//! ```text
//!  root (first SCM) ─► SCM, one each ─► Ozone Manager, datanode, Recon
//! ```
//! Names, extensions and files are those of Java Ozone, so that either can take over what the other made.

mod authority;
mod key_pair;
mod request;
mod store;

use std::net::IpAddr;

use ozone_transport::rustls::pki_types::CertificateDer;
use rcgen::SanType;
use thiserror::Error;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

pub use authority::{Authority, Role};
pub use key_pair::KeyPair;
pub use request::{Subject, own_names, request};
pub use store::{Files, Store};

/// A certificate or key that cannot be made, read or stored.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0}")]
pub struct CertificateError(pub(crate) String);

impl CertificateError {
    fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }
}

impl From<rcgen::Error> for CertificateError {
    fn from(error: rcgen::Error) -> Self {
        Self(format!("certificate: {error}"))
    }
}

impl From<ozone_transport::rustls::Error> for CertificateError {
    fn from(error: ozone_transport::rustls::Error) -> Self {
        Self(format!("certificate: {error}"))
    }
}

/// What is asked of a certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct About {
    /// Its number, decimal.
    pub serial: String,
    /// Since when it counts, in seconds since 1970.
    pub begins: i64,
    /// Until when.
    pub ends: i64,
    /// Who it is, as text.
    pub subject: String,
    /// Who signed it, as text.
    pub issuer: String,
    /// Name of the host or daemon.
    pub common_name: String,
}

/// Reads a certificate.
///
/// # Errors
/// It is none.
pub fn about(certificate: &CertificateDer<'_>) -> Result<About, CertificateError> {
    let parsed = X509Certificate::from_der(certificate);
    let (_, parsed) = parsed.map_err(|error| CertificateError::new(error.to_string()))?;
    let mut names = parsed.subject().iter_common_name();
    Ok(About {
        serial: parsed.serial.to_string(),
        begins: parsed.validity().not_before.timestamp(),
        ends: parsed.validity().not_after.timestamp(),
        subject: parsed.subject().to_string(),
        issuer: parsed.issuer().to_string(),
        common_name: names
            .next()
            .and_then(|name| name.as_str().ok())
            .unwrap_or_default()
            .to_owned(),
    })
}

/// Whether a certificate is valid for every name and IPv4 address that `host` has now. IPv6 addresses are left out: they
/// change all the time.
pub fn names_host(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return false };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return false };
    let names = &names.value.general_names;
    own_names(host).iter().all(|name| match name {
        SanType::DnsName(name) if name.as_str() != "localhost" => {
            names.contains(&GeneralName::DNSName(name.as_str()))
        }
        SanType::IpAddress(IpAddr::V4(address)) if !address.is_loopback() => {
            names.contains(&GeneralName::IPAddress(&address.octets()))
        }
        _ => true,
    })
}

/// When the first of these certificates ends, in milliseconds since 1970; 0 if there is none, or one cannot be read.
pub fn first_end(certificates: &[CertificateDer<'_>]) -> u64 {
    let seconds = certificates.iter().map(|one| about(one).map_or(0, |about| about.ends)).min();
    u64::try_from(seconds.unwrap_or(0)).unwrap_or(0).saturating_mul(1000)
}

/// Why peers reject this chain at a time in milliseconds since 1970, if one of its certificates is not valid then.
pub fn why_invalid(chain: &[CertificateDer<'_>], now_ms: u64) -> Option<String> {
    let now = i64::try_from(now_ms / 1000).unwrap_or(i64::MAX);
    chain.iter().find_map(|certificate| {
        let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
        let (serial, validity) = (&parsed.serial, parsed.validity());
        if now < validity.not_before.timestamp() {
            return Some(format!(
                "certificate {serial} is not valid before {}",
                validity.not_before
            ));
        }
        (now > validity.not_after.timestamp())
            .then(|| format!("certificate {serial} expired on {}", validity.not_after))
    })
}

/// The cluster that the subject of a certificate names. That of an external root CA names none.
pub fn cluster_id(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let organization = parsed.subject().iter_organization().next()?.as_str().ok()?;
    organization.starts_with("CID-").then(|| organization.to_owned())
}

/// As text: one PEM block each, an empty line between them, as Java writes chains.
pub fn to_pem(certificates: &[CertificateDer<'_>]) -> String {
    use base64::Engine as _;
    let blocks: Vec<String> = certificates
        .iter()
        .map(|certificate| {
            let body = base64::engine::general_purpose::STANDARD.encode(certificate);
            let lines: Vec<&str> =
                (0..body.len()).step_by(64).map(|at| &body[at..body.len().min(at + 64)]).collect();
            let body = lines.join("\n");
            format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n")
        })
        .collect();
    blocks.join("\n")
}

/// The certificates in a text.
///
/// # Errors
/// A block of it is none.
pub fn from_pem(text: &str) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    Ok(ozone_transport::certificates(text)?)
}

#[cfg(test)]
mod tests;

//! The cluster's X.509 certificates: certificate authorities, signing requests and storage on disk.
//!
//! ```text
//!  root (first SCM) ─► SCM, one each ─► Ozone Manager, datanode, Recon
//! ```
//! Names, extensions and files match Java Ozone's, so each implementation can use the other's
//! certificates.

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

/// The error when a certificate or key cannot be created, read or stored.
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

/// The fields of a parsed certificate that daemons use.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct About {
    /// The certificate's serial number, in decimal.
    pub serial: String,
    /// The start of the validity period, in seconds since 1970.
    pub begins: i64,
    /// The end of the validity period, in seconds since 1970.
    pub ends: i64,
    /// The distinguished name of the certificate's subject.
    pub subject: String,
    /// The distinguished name of the CA that signed the certificate.
    pub issuer: String,
    /// The subject's common name, which identifies the host or daemon.
    pub common_name: String,
}

/// Parses a DER certificate and returns its serial number, validity period and names.
///
/// # Errors
/// The bytes are not an X.509 certificate.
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

/// Returns the earliest expiry of the certificates, in milliseconds since 1970; 0 if the list is
/// empty or a certificate cannot be parsed.
pub fn first_end(certificates: &[CertificateDer<'_>]) -> u64 {
    let seconds = certificates.iter().map(|one| about(one).map_or(0, |about| about.ends)).min();
    u64::try_from(seconds.unwrap_or(0)).unwrap_or(0).saturating_mul(1000)
}

/// Returns why peers would reject the chain at `now_ms` (milliseconds since 1970): a certificate
/// has expired or is not valid yet. `None` if all are valid.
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

/// Returns the cluster id in the certificate's subject; `None` if it has none, as with an external
/// root CA.
pub fn cluster_id(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let organization = parsed.subject().iter_organization().next()?.as_str().ok()?;
    organization.starts_with("CID-").then(|| organization.to_owned())
}

/// Encodes a certificate chain as Java Ozone does: one PEM block per certificate, separated by
/// empty lines.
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

/// Parses all certificates in a PEM text.
///
/// # Errors
/// A PEM block is malformed.
pub fn from_pem(text: &str) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    Ok(ozone_transport::certificates(text)?)
}

#[cfg(test)]
mod tests;

//! Certificate signing requests (CSRs), which daemons send to SCM.

use std::net::IpAddr;

use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyUsagePurpose, SanType};

use super::{CertificateError, KeyPair};

/// The identity of the daemon that requests a certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subject {
    /// The subject's common name, in the form `<user>@<host>`.
    pub common_name: String,
    /// The id of the signing SCM. A datanode does not know it; `None` is sent as `null`.
    pub scm_id: Option<String>,
    /// The cluster id. A datanode does not know it; `None` is sent as `null`.
    pub cluster_id: Option<String>,
}

/// The X.509 key usages in the certificate of every daemon.
pub(super) const DAEMON_USES: [KeyUsagePurpose; 4] = [
    KeyUsagePurpose::DigitalSignature,
    KeyUsagePurpose::KeyEncipherment,
    KeyUsagePurpose::DataEncipherment,
    KeyUsagePurpose::KeyAgreement,
];

pub(super) fn name(subject: &Subject) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    let text = |text: Option<&str>| DnValue::Utf8String(text.unwrap_or("null").to_owned());
    name.push(DnType::CommonName, text(Some(&subject.common_name)));
    name.push(DnType::OrganizationalUnitName, text(subject.scm_id.as_deref()));
    name.push(DnType::OrganizationName, text(subject.cluster_id.as_deref()));
    name
}

/// Builds a certificate signing request in PEM for the given addresses and host names. `signs`
/// requests a CA certificate, for an SCM.
///
/// # Errors
/// A name is not valid in a certificate.
pub fn request(
    key: &KeyPair,
    subject: &Subject,
    names: &[SanType],
    signs: bool,
) -> Result<String, CertificateError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = name(subject);
    params.subject_alt_names = names.to_vec();
    params.key_usages = DAEMON_USES.to_vec();
    if signs {
        params.key_usages.extend([KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign]);
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    }
    Ok(params.serialize_request(key.signer())?.pem()?)
}

/// Returns the subject alternative names of this machine: `host`, `localhost` and every interface
/// address. Unlike in Java Ozone, 127.0.0.1 is included, so that TLS works in a single-machine
/// cluster.
pub fn own_names(host: &str) -> Vec<SanType> {
    let mut addresses: Vec<IpAddr> = Vec::new();
    for interface in nix::ifaddrs::getifaddrs().into_iter().flatten() {
        let Some(address) = interface.address else { continue };
        let v4 = address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
        let v6 = address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip()));
        addresses.extend(v4.or(v6).filter(|address| !address.is_unspecified()));
    }
    let mut names: Vec<SanType> = Vec::new();
    if let Ok(address) = host.parse::<IpAddr>() {
        addresses.insert(0, address);
    } else if let Ok(name) = host.to_owned().try_into() {
        names.push(SanType::DnsName(name));
    }
    if host != "localhost"
        && let Ok(name) = "localhost".to_owned().try_into()
    {
        names.push(SanType::DnsName(name));
    }
    for address in addresses {
        let name = SanType::IpAddress(address);
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

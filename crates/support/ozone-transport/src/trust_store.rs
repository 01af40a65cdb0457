//! Verifies certificates that SCM did not issue: those of LDAP servers, the KMS, and both ends of HTTPS.
//!
//! Path validation is that of rustls. It does not look at key usages, nor at the dates and constraints of a trust anchor, so it
//! is only given certificates that pass those checks. As in Java, a certificate that is itself in the store needs no path.

use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, Error, RootCertStore};
use x509_parser::prelude::{GeneralName, KeyUsage, X509Certificate};

use crate::chain::{check_time, parse};

/// The certificates that an operator or the system trusts.
pub(crate) struct TrustStore<'a> {
    pub trusted: &'a [CertificateDer<'static>],
    pub provider: &'a Arc<CryptoProvider>,
}

/// The certificate chain that a TLS peer presents, and the time at which to validate it.
pub(crate) struct Presented<'a> {
    pub end: &'a CertificateDer<'a>,
    pub intermediates: &'a [CertificateDer<'a>],
    pub now: UnixTime,
}

impl TrustStore<'_> {
    pub fn verify_server(&self, peer: &Presented<'_>, name: &ServerName<'_>) -> Result<(), Error> {
        let or_common_name = |verified: Result<(), Error>| match verified {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if has_common_name(&parse(peer.end)?, name) => Ok(()),
            verified => verified,
        };
        if self.pins(peer)? {
            return or_common_name(verify_server_name(
                &ParsedCertificate::try_from(peer.end)?,
                name,
            ));
        }
        self.with_each_anchor(peer, |roots, intermediates| {
            // Name constraints are not applied to a common name.
            let is_constrained = roots.roots.iter().any(|root| root.name_constraints.is_some())
                || intermediates.iter().any(|der| {
                    !parse(der).is_ok_and(|issuer| matches!(issuer.name_constraints(), Ok(None)))
                });
            let verifier =
                WebPkiServerVerifier::builder_with_provider(roots.into(), self.provider.clone());
            let verifier = verifier.build().map_err(|error| Error::General(error.to_string()))?;
            // The name is checked last, so an error about it means that the path is valid.
            let verified =
                verifier.verify_server_cert(peer.end, intermediates, name, &[], peer.now).map(drop);
            if is_constrained { verified } else { or_common_name(verified) }
        })
    }

    pub fn verify_client(&self, peer: &Presented<'_>) -> Result<(), Error> {
        if self.pins(peer)? {
            return Ok(());
        }
        self.with_each_anchor(peer, |roots, intermediates| {
            let verifier =
                WebPkiClientVerifier::builder_with_provider(roots.into(), self.provider.clone());
            let verifier = verifier.build().map_err(|error| Error::General(error.to_string()))?;
            verifier.verify_client_cert(peer.end, intermediates, peer.now).map(drop)
        })
    }

    /// Whether the peer's own certificate is in the store; an error if it is, and is not valid now.
    fn pins(&self, peer: &Presented<'_>) -> Result<bool, Error> {
        if !self.trusted.iter().any(|trusted| **trusted == **peer.end) {
            return Ok(false);
        }
        check_time(&parse(peer.end)?, peer.now).map(|()| true)
    }

    /// Calls `verify` with each CA of the store that the peer's chain names, until one succeeds.
    fn with_each_anchor(
        &self,
        peer: &Presented<'_>,
        verify: impl Fn(RootCertStore, &[CertificateDer<'_>]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let end = parse(peer.end)?;
        if !permits(&end, KeyUsage::digital_signature) {
            return Err(CertificateError::InvalidPurpose.into());
        }
        let (mut intermediates, mut issuers) = (Vec::new(), vec![end.issuer().as_raw().to_vec()]);
        for der in peer.intermediates {
            if let Some(issuer) = parse(der).ok().filter(may_sign) {
                issuers.push(issuer.issuer().as_raw().to_vec());
                intermediates.push(der.clone());
            }
        }
        let mut result = Err(CertificateError::UnknownIssuer.into());
        for der in self.trusted {
            let Some(anchor) = parse(der).ok().filter(may_sign) else { continue };
            if !issuers.iter().any(|issuer| issuer == anchor.subject().as_raw()) {
                continue;
            }
            let constraints = anchor.basic_constraints().ok().flatten();
            let depth = constraints.and_then(|it| it.value.path_len_constraint);
            let depth = depth.map_or(usize::MAX, |depth| depth as usize).min(intermediates.len());
            let mut roots = RootCertStore::empty();
            result = check_time(&anchor, peer.now)
                .and_then(|()| roots.add(der.clone()))
                .and_then(|()| verify(roots, &intermediates[..depth]));
            if result.is_ok() {
                break;
            }
        }
        result
    }
}

fn may_sign(certificate: &X509Certificate<'_>) -> bool {
    certificate.is_ca() && permits(certificate, KeyUsage::key_cert_sign)
}

/// A certificate without the extension permits every usage.
fn permits(certificate: &X509Certificate<'_>, usage: fn(&KeyUsage) -> bool) -> bool {
    certificate.key_usage().is_ok_and(|found| found.is_none_or(|found| usage(found.value)))
}

/// Whether a certificate has no alternative name for a host, and names this one as its subject (RFC 6125, section 6.4.4).
fn has_common_name(certificate: &X509Certificate<'_>, name: &ServerName<'_>) -> bool {
    let is_address = matches!(name, ServerName::IpAddress(_));
    let Ok(alternatives) = certificate.subject_alternative_name() else { return false };
    if alternatives.iter().flat_map(|it| &it.value.general_names).any(|alternative| {
        matches!(alternative, GeneralName::DNSName(_))
            || is_address && matches!(alternative, GeneralName::IPAddress(_))
    }) {
        return false;
    }
    let common = certificate.subject().iter_common_name().last();
    let Some(common) = common.and_then(|it| it.as_str().ok()) else { return false };
    let host = name.to_str();
    match (common.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, own))) => {
            !is_address && domain.contains('.') && domain.eq_ignore_ascii_case(own)
        }
        _ => common.eq_ignore_ascii_case(&host),
    }
}

//! Whether a certificate is one of the cluster's.
//!
//! Java's SCM shows the certificate with which it signs others, where the usual rules want one that cannot sign. So the way to
//! a root is walked here: each certificate is valid now and signed by the next, which may sign. Certificates of other
//! issuers are for [`crate::trust_store`].

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};
use x509_parser::prelude::{FromDer, X509Certificate};

/// Certificates from the end to a root, at most.
const LENGTH_MAX: usize = 8;

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    let parsed = X509Certificate::from_der(der);
    parsed.map(|(_, found)| found).map_err(|_| CertificateError::BadEncoding.into())
}

pub(crate) fn check_time(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let (now, validity) = (now.as_secs().cast_signed(), certificate.validity());
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > validity.not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    Ok(())
}

fn is_signed_by(certificate: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    certificate.issuer().as_raw() == issuer.subject().as_raw()
        && issuer.is_ca()
        && certificate.verify_signature(Some(issuer.public_key())).is_ok()
}

/// Walks from `end` over `between` to one of `roots`, or finds it among them.
///
/// # Errors
/// There is no such way, or a certificate on it is not valid now.
pub(crate) fn check(
    end: &[u8],
    between: &[CertificateDer<'_>],
    roots: &[CertificateDer<'_>],
    now: UnixTime,
) -> Result<(), Error> {
    let mut at = parse(end)?;
    if roots.iter().any(|root| **root == *end) {
        return check_time(&at, now);
    }
    for _ in 0..LENGTH_MAX {
        check_time(&at, now)?;
        for root in roots.iter().filter_map(|root| parse(root).ok()) {
            if is_signed_by(&at, &root) {
                return check_time(&root, now);
            }
        }
        let signers = between.iter().filter_map(|candidate| parse(candidate).ok());
        let Some(next) = signers.into_iter().find(|signer| is_signed_by(&at, signer)) else {
            break;
        };
        at = next;
    }
    Err(CertificateError::UnknownIssuer.into())
}

//! Verifies certificate chains issued by the cluster's SCM.
//!
//! Java's SCM presents its CA certificate as an end-entity certificate, which standard validation
//! rejects. This module therefore builds the path itself: each certificate must be currently valid
//! and signed by the next, which must be a CA. [`crate::trust_store`] handles other issuers.

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The most certificates in a path from the end entity to a root.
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

/// The role of a certificate's holder: `None` for an SCM, which alone gets a CA certificate, and otherwise the user in `USER@HOST`.
fn role(der: &[u8]) -> Result<Option<String>, Error> {
    let certificate = parse(der)?;
    let name = certificate.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
    let user = name.unwrap_or_default().split('@').next().unwrap_or_default();
    Ok((!certificate.is_ca()).then(|| user.to_owned()))
}

/// Checks that a peer's certificate is of the same kind of daemon as the own one.
///
/// # Errors
/// It is of another kind.
pub(crate) fn check_role(peer: &[u8], own: &[u8]) -> Result<(), Error> {
    if role(peer)? == role(own)? { Ok(()) } else { Err(CertificateError::InvalidPurpose.into()) }
}

/// Checks that `end` is one of `roots`, or chains to one through the intermediates in `between`.
///
/// # Errors
/// No such path exists, or a certificate on it is outside its validity period.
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

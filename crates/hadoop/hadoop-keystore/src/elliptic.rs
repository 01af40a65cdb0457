//! Java writes private keys of elliptic curves without the public half, which the library for TLS asks for.

use ozone_transport::rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use x509_parser::asn1_rs::{Any, FromDer, Integer, OctetString, Sequence, Tag, ToDer};
use x509_parser::prelude::X509Certificate;

/// What stands in front of the public half.
const PUBLIC: Tag = Tag(1);

/// With the public half from its certificate, the first of `chain`, where that is missing.
pub fn completed(
    key: PrivateKeyDer<'static>,
    chain: &[CertificateDer<'_>],
) -> PrivateKeyDer<'static> {
    let found = match (&key, chain.first()) {
        (PrivateKeyDer::Pkcs8(found), Some(own)) => complete(found.secret_pkcs8_der(), own),
        _ => None,
    };
    found.map_or(key, |found| PrivatePkcs8KeyDer::from(found).into())
}

/// `None` for a key that is complete, or of another kind.
fn complete(key: &[u8], own: &[u8]) -> Option<Vec<u8>> {
    let (_, whole) = Sequence::from_der(key).ok()?;
    let (rest, version) = Integer::from_der(&whole.content).ok()?;
    let (rest, algorithm) = Any::from_der(rest).ok()?;
    let (_, inner) = OctetString::from_der(rest).ok()?;
    let (_, inner) = Sequence::from_der(inner.as_ref()).ok()?;
    let (rest, kind) = Integer::from_der(&inner.content).ok()?;
    // Keys of RSA have a number here.
    let (mut rest, secret) = OctetString::from_der(rest).ok()?;
    while let Ok((after, part)) = Any::from_der(rest) {
        if part.tag() == PUBLIC {
            return None;
        }
        rest = after;
    }
    let (_, certificate) = X509Certificate::from_der(own).ok()?;
    let public = certificate.public_key().subject_public_key.to_der_vec().ok()?;
    let parts = [kind.to_der_vec().ok()?, secret.to_der_vec().ok()?, wrapped(0xA1, &public)];
    let inner = wrapped(0x04, &wrapped(0x30, &parts.concat()));
    let parts = [version.to_der_vec().ok()?, algorithm.to_der_vec().ok()?, inner];
    Some(wrapped(0x30, &parts.concat()))
}

fn wrapped(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length = &length[length.iter().take_while(|byte| **byte == 0).count()..];
    let mut whole = vec![tag];
    if content.len() > 127 {
        whole.push(0x80 | length.len() as u8);
    }
    whole.extend(length);
    whole.extend(content);
    whole
}

//! The format in which Java kept keys before PKCS 12, and still reads them.

use anyhow::{Context, bail, ensure};
use ozone_transport::rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use sha1::{Digest, Sha1};
use x509_parser::asn1_rs::{Any, FromDer, OctetString, Sequence};

use super::store::Contents;

const MAGIC: [u8; 4] = [0xFE, 0xED, 0xFE, 0xED];
const DIGEST_BYTES: usize = 20;
/// Goes into the sum over the whole file, after the password.
const WHITENER: &[u8] = b"Mighty Aphrodite";

pub fn is_store(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

/// Parses a JKS keystore, including its first private key.
///
/// # Errors
/// The keystore is corrupt, or the password is wrong.
pub fn read(bytes: &[u8], password: &str, key_password: &str) -> anyhow::Result<Contents> {
    let mut rest = Rest(verified(bytes, password)?);
    rest.take(MAGIC.len())?;
    let version = rest.number()?;
    let mut found = Contents::default();
    for _ in 0..rest.number()? {
        let kind = rest.number()?;
        let name = rest.short()?;
        rest.take(8)?;
        match kind {
            1 => {
                let hidden = rest.long()?;
                let chain = (0..rest.number()?).map(|_| certificate(&mut rest, version));
                let chain = chain.collect::<anyhow::Result<Vec<_>>>()?;
                if found.own.is_none() {
                    let name = String::from_utf8_lossy(name);
                    let key =
                        reveal(hidden, key_password).with_context(|| format!("key {name}"))?;
                    found.own = Some((chain, PrivatePkcs8KeyDer::from(key).into()));
                }
            }
            2 => found.trusted.push(certificate(&mut rest, version)?),
            other => bail!("it has an entry of the unknown kind {other}"),
        }
    }
    Ok(found)
}

/// A store without the digest at its end. Without a password that is not checked, as in Java: trust stores are often read so.
///
/// # Errors
/// The store is corrupt, or the password is wrong.
pub fn verified<'a>(bytes: &'a [u8], password: &str) -> anyhow::Result<&'a [u8]> {
    let end = bytes.len().checked_sub(DIGEST_BYTES).context("the file is truncated")?;
    let (body, digest) = bytes.split_at(end);
    let expected = Sha1::new().chain_update(letters(password)).chain_update(WHITENER);
    ensure!(
        password.is_empty() || expected.chain_update(body).finalize()[..] == *digest,
        "the file is corrupt, or the password is incorrect"
    );
    Ok(body)
}

/// As passwords go into sums: two bytes a letter.
fn letters(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

pub fn certificate(rest: &mut Rest<'_>, version: u32) -> anyhow::Result<CertificateDer<'static>> {
    if version > 1 {
        rest.short()?;
    }
    Ok(rest.long()?.to_vec().into())
}

/// A key is mixed with sums over the password, each made of the one before.
fn reveal(hidden: &[u8], password: &str) -> anyhow::Result<Vec<u8>> {
    let (_, whole) = Sequence::from_der(hidden).context("the file is corrupt")?;
    let (rest, _) = Any::from_der(&whole.content).context("the file is corrupt")?;
    let (_, data) = OctetString::from_der(rest).context("the file is corrupt")?;
    let data = data.as_ref();
    ensure!(data.len() >= 2 * DIGEST_BYTES, "the file is corrupt");
    let (salt, data) = data.split_at(DIGEST_BYTES);
    let (data, sum) = data.split_at(data.len() - DIGEST_BYTES);
    let password = letters(password);
    let (mut key, mut last) = (Vec::with_capacity(data.len()), salt.to_vec());
    for part in data.chunks(DIGEST_BYTES) {
        last = Sha1::new().chain_update(&password).chain_update(&last).finalize().to_vec();
        key.extend(part.iter().zip(&last).map(|(byte, mask)| byte ^ mask));
    }
    let expected = Sha1::new().chain_update(&password).chain_update(&key).finalize();
    ensure!(
        expected[..] == *sum,
        "the key password is incorrect; check ssl.server.keystore.keypassword or ssl.client.keystore.keypassword"
    );
    Ok(key)
}

/// What has not been read yet.
pub struct Rest<'a>(pub &'a [u8]);

impl<'a> Rest<'a> {
    pub fn take(&mut self, count: usize) -> anyhow::Result<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count).context("the file is truncated")?;
        self.0 = rest;
        Ok(taken)
    }

    pub fn number(&mut self) -> anyhow::Result<u32> {
        Ok(self.take(4)?.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)))
    }

    /// With its length in front, in two bytes.
    pub fn short(&mut self) -> anyhow::Result<&'a [u8]> {
        let count = self.take(2)?.iter().fold(0, |count, byte| count << 8 | usize::from(*byte));
        self.take(count)
    }

    /// With its length in front, in four bytes.
    pub fn long(&mut self) -> anyhow::Result<&'a [u8]> {
        let count = self.number()? as usize;
        self.take(count)
    }
}

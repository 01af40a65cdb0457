//! Secret keys of a JCEKS file, in which Hadoop keeps credentials.
//!
//! The layout is that of JKS with a third kind of entry: a serialized `SealedObject`, which holds a serialized `SecretKeySpec`
//! encrypted with `PBEWithMD5AndTripleDES`.

use anyhow::{Context, anyhow, bail, ensure};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeDecrypt, KeyIvInit};
use md5::{Digest, Md5};
use x509_parser::asn1_rs::{FromDer, OctetString, Sequence};

use crate::jks::{self, Rest};
use crate::serialized::{self, Value};

pub const MAGIC: [u8; 4] = [0xCE; 4];
/// Java's own limit.
const ITERATIONS_MAX: u32 = 5_000_000;
const KEY_BYTES: usize = 24;

/// The secret key with this alias, if there is one.
///
/// # Errors
/// The file is corrupt, or the password is wrong.
pub fn secret(bytes: &[u8], password: &str, alias: &str) -> anyhow::Result<Option<Vec<u8>>> {
    ensure!(bytes.starts_with(&MAGIC), "it is not a JCEKS file");
    let mut rest = Rest(jks::verified(bytes, password)?);
    rest.take(MAGIC.len())?;
    let (version, alias) = (rest.number()?, alias.to_lowercase());
    for _ in 0..rest.number()? {
        let (kind, name) = (rest.number()?, rest.short()?);
        // The time of creation.
        rest.take(8)?;
        match kind {
            1 => {
                rest.long()?;
                for _ in 0..rest.number()? {
                    jks::certificate(&mut rest, version)?;
                }
            }
            2 => drop(jks::certificate(&mut rest, version)?),
            3 => {
                let sealed = serialized::read(&mut rest)?;
                if name == alias.as_bytes() {
                    return unseal(&sealed, password).map(Some);
                }
            }
            other => bail!("it has an entry of the unknown kind {other}"),
        }
    }
    Ok(None)
}

fn unseal(sealed: &Value<'_>, password: &str) -> anyhow::Result<Vec<u8>> {
    let algorithm = String::from_utf8_lossy(sealed.field("sealAlg")?);
    ensure!(algorithm == "PBEWithMD5AndTripleDES", "the algorithm {algorithm} is not supported");
    let (salt, iterations) =
        parameters(sealed.field("encodedParams")?).context("an entry has invalid parameters")?;
    let derived = derive(password, salt, iterations);
    let (key, iv) = derived.split_at(KEY_BYTES);
    let cipher = cbc::Decryptor::<des::TdesEde3>::new_from_slices(key, iv);
    let plain = cipher
        .map_err(|error| anyhow!("{error}"))?
        .decrypt_padded_vec::<Pkcs7>(sealed.field("encryptedContent")?)
        .map_err(|_| anyhow!("the password of an entry differs from the store's password"))?;
    Ok(serialized::read(&mut Rest(&plain))?.field("key")?.to_vec())
}

/// Salt and iteration count.
fn parameters(encoded: &[u8]) -> Option<([u8; 8], u32)> {
    let (_, sequence) = Sequence::from_der(encoded).ok()?;
    let (rest, salt) = OctetString::from_der(&sequence.content).ok()?;
    let (_, iterations) = u32::from_der(rest).ok()?;
    let salt = <[u8; 8]>::try_from(&salt.as_cow()[..]).ok()?;
    (1..=ITERATIONS_MAX).contains(&iterations).then_some((salt, iterations))
}

/// Key and IV: each half of the salt is hashed with the password, repeatedly.
fn derive(password: &str, mut salt: [u8; 8], iterations: u32) -> Vec<u8> {
    if salt[..4] == salt[4..] {
        salt[..4].reverse();
    }
    let hash = |bytes: &[u8]| Md5::new().chain_update(bytes).chain_update(password).finalize();
    let stretch = |half: &[u8]| (1..iterations).fold(hash(half), |last, _| hash(&last)).to_vec();
    salt.chunks(4).flat_map(stretch).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORE: &[u8] = include_bytes!("../../../../golden/credentials/protected.jceks");

    #[test]
    fn a_truncated_or_altered_entry_never_panics() {
        let start = STORE.windows(2).position(|pair| pair == [0xAC, 0xED]).unwrap();
        let entry = &STORE[start..STORE.len() - 20];
        assert!(serialized::read(&mut Rest(entry)).unwrap().field("sealAlg").is_ok());
        for at in 0..entry.len() {
            assert!(serialized::read(&mut Rest(&entry[..at])).is_err(), "{at}");
            for byte in [0, 0x71, 0x72, 0x73, 0xFF] {
                let mut altered = entry.to_vec();
                altered[at] = byte;
                let _ = serialized::read(&mut Rest(&altered));
            }
        }
        let nested = [&entry[..4], &[0x73; 100_000][..]].concat();
        assert!(serialized::read(&mut Rest(&nested)).is_err());
    }
}

//! A symmetric key that tokens are signed with (`ManagedSecretKey`).

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, SecondsFormat, Utc};
use hdds_proto::hdds::Uuid as UuidProto;
use hdds_proto::security::symmetric::ManagedSecretKey;
use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;
use thiserror::Error;
use uuid::Uuid;

/// The length of a generated secret key, in bytes.
const KEY_BYTES: usize = 32;

/// The error for a secret key that cannot be used, such as one with an unsupported algorithm.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0}")]
pub struct SecretKeyError(String);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Algorithm {
    Sha1,
    Sha256,
    Sha384,
    Sha512,
}

impl Algorithm {
    const ALL: [Self; 4] = [Self::Sha1, Self::Sha256, Self::Sha384, Self::Sha512];

    fn name(self) -> &'static str {
        match self {
            Self::Sha1 => "HmacSHA1",
            Self::Sha256 => "HmacSHA256",
            Self::Sha384 => "HmacSHA384",
            Self::Sha512 => "HmacSHA512",
        }
    }

    fn named(name: &str) -> Result<Self, SecretKeyError> {
        let found = Self::ALL.into_iter().find(|one| one.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| {
            SecretKeyError(format!("unsupported secret key algorithm {name}; use HmacSHA256"))
        })
    }
}

/// An HMAC key that signs tokens, with its validity period.
#[derive(Clone)]
pub struct SecretKey {
    /// The id by which tokens refer to this key.
    pub id: Uuid,
    /// The key's creation time, in milliseconds since 1970.
    pub created_ms: u64,
    /// The key's expiry time, in milliseconds since 1970. Tokens signed with it are rejected from
    /// then on.
    pub expires_ms: u64,
    algorithm: Algorithm,
    bytes: Vec<u8>,
}

impl std::fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SecretKey({}, {} to {} ms)", self.id, self.created_ms, self.expires_ms)
    }
}

impl PartialEq for SecretKey {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && self.bytes == other.bytes && self.expires_ms == other.expires_ms
    }
}

impl SecretKey {
    /// Generates a random key for `algorithm`, e.g. `HmacSHA256`, that is valid for `life_ms`.
    ///
    /// # Errors
    /// The algorithm is not supported.
    pub fn generate(algorithm: &str, now_ms: u64, life_ms: u64) -> Result<Self, SecretKeyError> {
        Ok(Self {
            id: Uuid::new_v4(),
            created_ms: now_ms,
            expires_ms: now_ms + life_ms,
            algorithm: Algorithm::named(algorithm)?,
            bytes: rand::random::<[u8; KEY_BYTES]>().to_vec(),
        })
    }

    /// Whether the key has expired at `now_ms`.
    pub fn is_expired(&self, now_ms: u64) -> bool {
        now_ms >= self.expires_ms
    }

    /// Returns the HMAC of `data` under this key.
    pub fn sign(&self, data: &[u8]) -> Vec<u8> {
        fn with<M: Mac + KeyInit>(key: &[u8], data: &[u8]) -> Vec<u8> {
            let Ok(mut mac) = <M as KeyInit>::new_from_slice(key) else {
                unreachable!("a key of any length will do")
            };
            mac.update(data);
            mac.finalize().into_bytes().to_vec()
        }
        let sign = match self.algorithm {
            Algorithm::Sha1 => with::<Hmac<sha1::Sha1>>,
            Algorithm::Sha256 => with::<Hmac<sha2::Sha256>>,
            Algorithm::Sha384 => with::<Hmac<sha2::Sha384>>,
            Algorithm::Sha512 => with::<Hmac<sha2::Sha512>>,
        };
        sign(&self.bytes, data)
    }

    /// Whether `signature` is this key's HMAC of `data`. The comparison takes constant time, to
    /// prevent timing attacks.
    pub fn verify(&self, data: &[u8], signature: &[u8]) -> bool {
        self.sign(data).ct_eq(signature).into()
    }

    /// Converts the key to the protobuf message that daemons exchange.
    pub fn to_proto(&self) -> ManagedSecretKey {
        let (most, least) = self.id.as_u64_pair();
        ManagedSecretKey {
            id: UuidProto {
                most_sig_bits: most.cast_signed(),
                least_sig_bits: least.cast_signed(),
            },
            creation_time: self.created_ms,
            expiry_time: self.expires_ms,
            algorithm: self.algorithm.name().to_owned(),
            encoded: self.bytes.clone().into(),
        }
    }

    /// Converts a protobuf message from another daemon to a key.
    ///
    /// # Errors
    /// The key's algorithm is not supported.
    pub fn from_proto(key: &ManagedSecretKey) -> Result<Self, SecretKeyError> {
        Ok(Self {
            id: id_of(&key.id),
            created_ms: key.creation_time,
            expires_ms: key.expiry_time,
            algorithm: Algorithm::named(&key.algorithm)?,
            bytes: key.encoded.to_vec(),
        })
    }
}

/// Converts a protobuf UUID to a [`Uuid`].
pub(crate) fn id_of(id: &UuidProto) -> Uuid {
    Uuid::from_u64_pair(id.most_sig_bits.cast_unsigned(), id.least_sig_bits.cast_unsigned())
}

/// The JSON form of a secret key in `secret_keys.json`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    id: Uuid,
    creation_time: String,
    expiry_time: String,
    algorithm: String,
    encoded: String,
}

/// Reads SCM's secret key file. Returns an empty list if the file does not exist.
///
/// # Errors
/// The file cannot be read or is corrupt.
pub fn read_file(path: &Path) -> io::Result<Vec<SecretKey>> {
    let text = match fs::read(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let bad = |error: String| io::Error::other(format!("{}: {error}", path.display()));
    let stored: Vec<Stored> =
        serde_json::from_slice(&text).map_err(|error| bad(error.to_string()))?;
    let time = |text: &str| {
        let time = DateTime::parse_from_rfc3339(text).map_err(|error| bad(error.to_string()))?;
        Ok::<_, io::Error>(time.timestamp_millis().cast_unsigned())
    };
    let keys = stored.into_iter().map(|key| {
        Ok(SecretKey {
            id: key.id,
            created_ms: time(&key.creation_time)?,
            expires_ms: time(&key.expiry_time)?,
            algorithm: Algorithm::named(&key.algorithm).map_err(|error| bad(error.to_string()))?,
            bytes: STANDARD.decode(&key.encoded).map_err(|error| bad(error.to_string()))?,
        })
    });
    keys.collect()
}

/// Writes SCM's secret key file atomically, readable only by its owner.
///
/// # Errors
/// The file cannot be written.
pub fn write_file(path: &Path, keys: &[SecretKey]) -> io::Result<()> {
    let time = |ms: u64| {
        let time = DateTime::<Utc>::from_timestamp_millis(ms.cast_signed()).unwrap_or_default();
        time.to_rfc3339_opts(SecondsFormat::Millis, true)
    };
    let stored: Vec<Stored> = keys
        .iter()
        .map(|key| Stored {
            id: key.id,
            creation_time: time(key.created_ms),
            expiry_time: time(key.expires_ms),
            algorithm: key.algorithm.name().to_owned(),
            encoded: STANDARD.encode(&key.bytes),
        })
        .collect();
    write_private(path, &serde_json::to_vec(&stored)?)
}

/// Atomically and durably writes a file that only its owner may read.
pub(crate) fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(Path::new("."));
    let new = path.with_extension("new");
    let _ = fs::remove_file(&new);
    let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&new)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    fs::File::open(folder)?.sync_all()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The secret key file of a secure Java Ozone cluster.
    pub(crate) const JAVA: &str = r#"[{"id":"f4c9bf94-7d87-4602-bc2b-02d142502907","creationTime":"2026-12-17T14:50:52.274Z","expiryTime":"2026-12-26T14:50:52.274Z","algorithm":"HmacSHA256","encoded":"5Tr8UQ2q3s1/BZ1Q/abrRx8m2OcTcrDLKwrGNn/A9gs="}]"#;

    #[test]
    fn the_file_is_javas_byte_for_byte() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret_keys.json");
        assert!(read_file(&path).unwrap().is_empty());
        fs::write(&path, JAVA).unwrap();
        let keys = read_file(&path).unwrap();
        write_file(&path, &keys).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), JAVA);
        assert_eq!(SecretKey::from_proto(&keys[0].to_proto()).unwrap(), keys[0]);
        fs::write(&path, &JAVA[..50]).unwrap();
        assert!(read_file(&path).unwrap_err().to_string().contains("secret_keys.json"));
    }

    #[test]
    fn a_delegation_token_of_java_has_the_password_that_we_compute() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret_keys.json");
        fs::write(&path, JAVA).unwrap();
        let key = read_file(&path).unwrap().remove(0);
        let identifier = hex::decode(concat!(
            "08011a10616c696365404f5a4f4e452e544553542205616c6963652a0030a5c2a0a4a83438a5cad2c4aa344002",
            "48017a126f6d53657276696365496444656661756c74",
            "82012466346339626639342d376438372d343630322d626332622d303264313432353032393037"
        ));
        let identifier = identifier.unwrap();
        let password = "2be6ebbfc8376cead70b00dbd23b1be67ec50ed74af4971a46bc7a39423fb3b8";
        assert_eq!(hex::encode(key.sign(&identifier)), password);
        assert!(key.verify(&identifier, &hex::decode(password).unwrap()));
        assert!(!key.verify(&identifier[1..], &hex::decode(password).unwrap()));
    }
}

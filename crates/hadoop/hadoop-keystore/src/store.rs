//! A file with keys and certificates: PEM, PKCS 12 or Java's own format, whatever it is called.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, bail, ensure};
use ozone_config::Configuration;
use ozone_transport::rustls::pki_types::pem::PemObject;
use ozone_transport::rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};

use crate::{elliptic, jceks, jks, password};

/// Stores hold a few certificates; a root store has some hundred.
const BYTES_MAX: u64 = 64 << 20;

/// A private key with its certificate first, and those that vouch for it.
pub type Own = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// What a store holds.
#[derive(Default)]
pub struct Contents {
    pub own: Option<Own>,
    pub trusted: Vec<CertificateDer<'static>>,
}

/// Where a store is, and what opens it.
#[derive(Clone)]
pub struct Store {
    /// PEM may be in several files: certificates here, the key there.
    paths: Vec<PathBuf>,
    password: String,
    key_password: String,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Store").field(&self.paths).finish()
    }
}

impl Store {
    /// One file, whose key has the password of the store.
    pub fn new(path: PathBuf, password: String) -> Self {
        Self { paths: vec![path], key_password: password.clone(), password }
    }

    /// `<prefix>.location`, `.password` and `.keypassword` of `file`, such as `ssl-server.xml`; `None` without a location.
    ///
    /// # Errors
    /// A value refers to itself, or a credential provider cannot be read.
    pub fn read(
        site: &Configuration,
        file: &Configuration,
        prefix: &str,
    ) -> anyhow::Result<Option<Self>> {
        let paths: Vec<PathBuf> =
            file.list(&format!("{prefix}.location"))?.into_iter().map(PathBuf::from).collect();
        if paths.is_empty() {
            return Ok(None);
        }
        let is_pem = paths.iter().all(|path| read_file(path).is_ok_and(|bytes| is_pem(&bytes)));
        let of_store = match password(site, file, &format!("{prefix}.password")) {
            // PEM has no password, so a provider that cannot be read does not matter.
            Err(_) if is_pem => String::new(),
            found => found?.unwrap_or_default(),
        };
        // Most keys have the password of their store; if this one has not, `open` reports it.
        let of_key = password(site, file, &format!("{prefix}.keypassword")).ok().flatten();
        let key_password = of_key.unwrap_or_else(|| of_store.clone());
        Ok(Some(Self { paths, password: of_store, key_password }))
    }

    /// Its files, for messages.
    pub fn name(&self) -> String {
        let names: Vec<_> = self.paths.iter().map(|path| path.display().to_string()).collect();
        names.join(", ")
    }

    /// When a file changed last.
    pub fn changed(&self) -> Option<SystemTime> {
        let times = self.paths.iter().map(|path| fs::metadata(path)?.modified());
        times.filter_map(Result::ok).max()
    }

    /// Reads it.
    ///
    /// # Errors
    /// A file is missing, of an unknown format, or its password another one.
    pub fn open(&self) -> anyhow::Result<Contents> {
        let mut whole = Vec::new();
        for path in &self.paths {
            let bytes = read_file(path).with_context(|| format!("reading {}", path.display()))?;
            if !is_pem(&bytes) {
                let hint = match self.password.is_empty() {
                    true => " (no password is set, in clear text or in a credential provider)",
                    false => "",
                };
                let read = self.binary(&bytes);
                let mut found =
                    read.with_context(|| format!("failed to open {}{hint}", path.display()))?;
                found.own = found.own.map(|(chain, key)| {
                    let key = elliptic::completed(key, &chain);
                    (chain, key)
                });
                return Ok(found);
            }
            whole.extend(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes));
            whole.push(b'\n');
        }
        pem(&whole).with_context(|| format!("failed to read {}", self.name()))
    }

    /// The trusted certificates. As in Java, a key entry adds its own certificate, but not those of its issuers.
    ///
    /// # Errors
    /// See [`Self::open`]; or it holds no certificate.
    pub fn certificates(&self) -> anyhow::Result<Vec<CertificateDer<'static>>> {
        let mut found = self.open()?;
        found.trusted.extend(found.own.and_then(|(chain, _)| chain.into_iter().next()));
        ensure!(!found.trusted.is_empty(), "{} contains no trusted certificate", self.name());
        Ok(found.trusted)
    }

    fn binary(&self, bytes: &[u8]) -> anyhow::Result<Contents> {
        if jks::is_store(bytes) {
            return jks::read(bytes, &self.password, &self.key_password);
        }
        if bytes.starts_with(&jceks::MAGIC) {
            bail!(
                "JCEKS is not supported; convert it: keytool -importkeystore -deststoretype PKCS12 …"
            );
        }
        let store = KeyStore::from_pkcs12(bytes, &self.password, Pkcs12ImportPolicy::Strict);
        let store =
            store.context("it is not a PEM, PKCS 12 or JKS file, or the password is incorrect")?;
        let mut found = Contents::default();
        for (_, entry) in store.entries() {
            match entry {
                KeyStoreEntry::PrivateKeyChain(chain) if found.own.is_none() => {
                    let certificates = chain.certs().iter();
                    let certificates = certificates.map(|one| one.as_der().to_vec().into());
                    let key = PrivatePkcs8KeyDer::from(chain.key().as_der().to_vec());
                    found.own = Some((certificates.collect(), key.into()));
                }
                KeyStoreEntry::Certificate(one) => found.trusted.push(one.as_der().to_vec().into()),
                _ => {}
            }
        }
        Ok(found)
    }
}

/// Reads a store of any format.
pub(crate) fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if fs::File::open(path)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
        return Err(io::Error::other("it is too large for a key store"));
    }
    Ok(bytes)
}

fn is_pem(bytes: &[u8]) -> bool {
    bytes.windows(11).any(|part| part == b"-----BEGIN ")
}

fn pem(bytes: &[u8]) -> anyhow::Result<Contents> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(bytes).collect();
    let certificates = certificates.context("a certificate is corrupt")?;
    let text = String::from_utf8_lossy(bytes);
    if text.contains("ENCRYPTED") {
        bail!("its private key is encrypted; decrypt it: openssl pkey -in … -out …");
    }
    if !text.contains("PRIVATE KEY-----") {
        return Ok(Contents { own: None, trusted: certificates });
    }
    let key = PrivateKeyDer::from_pem_slice(bytes).context("its private key is corrupt")?;
    ensure!(
        !certificates.is_empty(),
        "it has a key and no certificate; name both files, with a comma between them"
    );
    Ok(Contents { own: Some((certificates, key)), trusted: Vec::new() })
}

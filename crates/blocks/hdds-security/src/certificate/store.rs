//! Keys and certificates of a daemon on disk.
//!
//! ```text
//!  keys/private.pem  keys/public.pem
//!  certs/<serial>.crt: own, its signers, the root    certs/CA-<serial>.crt: signers    certs/ROOTCA-<serial>.crt
//! ```

use std::fs;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use ozone_config::{ConfigError, Configuration};
use ozone_transport::Credentials;
use ozone_transport::rustls::pki_types::CertificateDer;

use super::{CertificateError, KeyPair, about, from_pem, to_pem};
use crate::secret_key::write_private;

/// The configured names of the key and certificate directories and files (`hdds.key.dir.name` and
/// related settings).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Files {
    keys: String,
    certificates: String,
    private: String,
    public: String,
}

impl Files {
    /// Reads the directory and file names from the configuration.
    ///
    /// # Errors
    /// A configuration value refers to itself.
    pub fn read(conf: &Configuration) -> Result<Self, ConfigError> {
        Ok(Self {
            keys: conf.string("hdds.key.dir.name", "keys")?,
            certificates: conf.string("hdds.x509.dir.name", "certs")?,
            private: conf.string("hdds.priv.key.file.name", "private.pem")?,
            public: conf.string("hdds.public.key.file.name", "public.pem")?,
        })
    }
}

/// The directory with one daemon's keys and certificates, e.g. `<metadata>/om`.
#[derive(Clone, Debug)]
pub struct Store {
    folder: PathBuf,
    files: Files,
}

impl Store {
    /// Creates a store for `folder` without accessing the disk.
    pub fn new(folder: &Path, files: Files) -> Self {
        Self { folder: folder.to_owned(), files }
    }

    fn key_path(&self) -> PathBuf {
        self.folder.join(&self.files.keys).join(&self.files.private)
    }

    fn certificate_path(&self, name: &str) -> PathBuf {
        self.folder.join(&self.files.certificates).join(format!("{name}.crt"))
    }

    /// Loads the daemon's key pair; `None` if the key file does not exist.
    ///
    /// # Errors
    /// The file cannot be read or is not an RSA key.
    pub fn key(&self) -> Result<Option<KeyPair>, CertificateError> {
        let path = self.key_path();
        match fs::read_to_string(&path) {
            Ok(pem) => KeyPair::from_pem(&pem).map(Some).map_err(|error| at(&path, &error)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(at(&path, &error)),
        }
    }

    /// Loads the daemon's key pair, or generates and stores one of length `bits`. Generation is
    /// CPU-bound, so do not call this on an async thread.
    ///
    /// # Errors
    /// The key cannot be read, generated or written.
    pub fn key_or_new(&self, bits: usize) -> Result<KeyPair, CertificateError> {
        if let Some(key) = self.key()? {
            return Ok(key);
        }
        let key = KeyPair::generate(bits)?;
        let private = self.key_path();
        let folder = self.make(&self.files.keys)?;
        write_private(&folder.join(&self.files.public), key.public_pem()?.as_bytes())
            .and_then(|()| write_private(&private, key.private_pem().as_bytes()))
            .map_err(|error| at(&private, &error))?;
        Ok(key)
    }

    fn make(&self, name: &str) -> Result<PathBuf, CertificateError> {
        let folder = self.folder.join(name);
        let created = folder.ancestors().take_while(|path| !path.exists()).count();
        // The new directories must survive a power cut, too.
        let parents = folder.ancestors().skip(1).take(created);
        let mut parents = parents.map(|parent| Path::new(".").join(parent));
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(&folder);
        made.and_then(|()| fs::set_permissions(&folder, fs::Permissions::from_mode(0o700)))
            .and_then(|()| parents.try_for_each(|parent| fs::File::open(parent)?.sync_all()))
            .map_err(|error| at(&folder, &error))?;
        Ok(folder)
    }

    /// Loads the chain of the certificate with this serial number, with the root last; `None` if it
    /// is not stored.
    ///
    /// # Errors
    /// The file cannot be read or is corrupt.
    pub fn chain(
        &self,
        serial: &str,
    ) -> Result<Option<Vec<CertificateDer<'static>>>, CertificateError> {
        self.read(&self.certificate_path(serial))
    }

    fn read(&self, path: &Path) -> Result<Option<Vec<CertificateDer<'static>>>, CertificateError> {
        match fs::read_to_string(path) {
            Ok(text) if text.trim().is_empty() => Ok(None),
            Ok(text) => from_pem(&text).map(Some).map_err(|error| at(path, &error)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(at(path, &error)),
        }
    }

    /// Stores a chain that has the daemon's certificate first and the root last. Returns the serial
    /// number of the daemon's certificate.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn keep(&self, chain: &[CertificateDer<'static>]) -> Result<String, CertificateError> {
        let [own, signers @ ..] = chain else {
            return Err(CertificateError::new("the certificate chain is empty"));
        };
        let serial = about(own)?.serial;
        self.make(&self.files.certificates)?;
        self.write(&serial, chain)?;
        if let Some(signer) = signers.first() {
            self.write(&format!("CA-{}", about(signer)?.serial), signers)?;
        }
        if let Some(root) = signers.last() {
            self.write(&format!("ROOTCA-{}", about(root)?.serial), std::slice::from_ref(root))?;
        }
        Ok(serial)
    }

    /// Stores an additional trusted root certificate, unless it is stored already.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn keep_root(&self, root: &CertificateDer<'static>) -> Result<(), CertificateError> {
        let name = format!("ROOTCA-{}", about(root)?.serial);
        if self.chain(&name).ok().flatten().is_some_and(|kept| kept.contains(root)) {
            return Ok(());
        }
        self.write(&name, std::slice::from_ref(root))
    }

    /// Writes a certificate chain to `<name>.crt` in the certificate directory.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn write(&self, name: &str, chain: &[CertificateDer<'_>]) -> Result<(), CertificateError> {
        self.make(&self.files.certificates)?;
        let path = self.certificate_path(name);
        write_private(&path, to_pem(chain).as_bytes()).map_err(|error| at(&path, &error))
    }

    /// Loads all stored root certificates.
    ///
    /// # Errors
    /// A file cannot be read or is corrupt.
    pub fn roots(&self) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
        let folder = self.folder.join(&self.files.certificates);
        let mut roots = Vec::new();
        for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with("ROOTCA-") {
                roots.extend(self.read(&entry.path())?.unwrap_or_default());
            }
        }
        Ok(roots)
    }

    /// Installs a key and its certificate chain in the TLS credentials. `roots` are trusted in
    /// addition to the root of the chain.
    ///
    /// # Errors
    /// The key does not match the certificate.
    pub fn show(
        credentials: &Credentials,
        key: &KeyPair,
        chain: &[CertificateDer<'static>],
        roots: &[CertificateDer<'static>],
    ) -> Result<(), CertificateError> {
        credentials.set_own(chain.to_vec(), key.to_tls())?;
        let mut trusted: Vec<_> = chain.last().cloned().into_iter().collect();
        trusted.extend(roots.iter().filter(|root| chain.last() != Some(root)).cloned());
        credentials.set_roots(trusted);
        Ok(())
    }
}

fn at(path: &Path, error: &dyn std::fmt::Display) -> CertificateError {
    CertificateError::new(format!("{}: {error}", path.display()))
}

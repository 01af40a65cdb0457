//! Creates, loads and replaces SCM's CA keys and trusted root certificates.
//!
//! ```text
//!  scm/ca       the key of the first root, on the SCM that created the cluster
//!  scm/sub-ca   the key with which this SCM signs for Ozone Managers and datanodes
//! ```

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail};
use cluster_clock::ClusterClock;
use hdds_client::addresses::ScmPort;
use hdds_client::security::{ScmSecurityClient, SecuritySettings, Service as Daemon};
use hdds_proto::hdds::ScmNodeDetailsProto;
use hdds_security::certificate::{
    Authority, Files, KeyPair, Role, Store, Subject, about, first_end, own_names, request,
};
use ozone_config::Configuration;
use ozone_daemon::discard::{Reason, discard};
use ozone_daemon::exchange::{Exchanged, exchange, recover, sync_directory};
use ozone_daemon::properties;
use ozone_transport::Credentials;
use ozone_transport::rustls::pki_types::CertificateDer;
use parking_lot::RwLock;
use scm_core::Identity;

use super::{PAUSE, RootOrigin, folder};
use crate::settings::ScmSettings;

/// The `VERSION` key that holds the serial number of this SCM's certificate.
const SERIAL: &str = "scmCertSerialId";
const ROOT: &str = "ca";
/// A second file name for SCM's own certificate, under which Java Ozone also looks for it.
const CERTIFICATE: &str = "certificate";
const IN_USE: &str = "sub-ca";
/// The directory of the next sub-CA key during a rotation. Java Ozone also treats this name as
/// incomplete.
const NEXT: &str = "sub-ca-next-progress";

/// A certificate chain: the leaf first, followed by its issuers.
pub type Chain = Vec<CertificateDer<'static>>;

/// Returns a certificate's serial number, or 0 if it does not fit a `u64`, as with an external
/// issuer.
pub fn serial(certificate: &CertificateDer<'_>) -> u64 {
    about(certificate).ok().and_then(|about| about.serial.parse().ok()).unwrap_or(0)
}

/// The certificate authorities with which this SCM currently signs.
pub struct Keys {
    /// This SCM's sub-CA, which signs the certificates of other daemons.
    pub own: Authority,
    /// The root CA, which signs for SCMs. Only the SCM that created it has it.
    pub root: Option<Arc<Authority>>,
}

/// This SCM's identity, key directories and peers, as needed to obtain certificates.
pub(super) struct Own {
    pub settings: SecuritySettings,
    pub details: ScmNodeDetailsProto,
    pub clock: ClusterClock,
    /// The other SCMs, each with its address.
    pub others: Vec<(String, ScmSecurityClient)>,
    /// A client that fails over to the current SCM leader.
    pub leader: ScmSecurityClient,
    folder: PathBuf,
    files: Files,
    version_file: PathBuf,
    /// A setting that names a file of an external root CA.
    external_root: Option<String>,
}

/// One SCM's signing keys, trusted roots and TLS credentials.
pub struct Signers {
    pub(super) own: Own,
    /// The TLS credentials for connections between SCMs.
    pub credentials: Credentials,
    keys: RwLock<Arc<Keys>>,
    roots: RwLock<Chain>,
}

impl Signers {
    /// Loads SCM's keys and certificates, or obtains them from the root CA, which a new cluster
    /// creates first.
    pub(super) async fn open(own: Own, origin: &RootOrigin) -> anyhow::Result<Self> {
        recover(&own.folder.join(IN_USE), || {
            own.store(IN_USE).key()?.context("the private key is missing")
        })?;
        let has_root = origin.is_first
            || own.store(ROOT).key()?.is_some()
            || origin.stands_in && own.store(IN_USE).chain(CERTIFICATE)?.is_none();
        let root = has_root.then(|| own.first_root(origin)).transpose()?;
        let authority = own.sub(root.as_ref(), origin.root_serial + 1).await?;
        let root =
            root.filter(|root| root.chain().last() == authority.chain().last()).map(Arc::new);
        let mut roots = own.store(IN_USE).roots()?;
        roots.extend(authority.chain().last().cloned());
        let keys = RwLock::new(Arc::new(Keys { own: authority, root }));
        let signers =
            Self { own, credentials: Credentials::default(), keys, roots: RwLock::default() };
        signers.trust(&roots)?;
        signers.note_serial()?;
        Ok(signers)
    }

    /// Returns the current signing keys, which a rotation replaces.
    pub fn keys(&self) -> Arc<Keys> {
        self.keys.read().clone()
    }

    /// Returns the root in use and the older unexpired roots. With `announced`, newer roots are
    /// included too.
    pub fn roots(&self, announced: bool) -> Chain {
        let keys = self.keys();
        let in_use = keys.own.chain().last();
        let newest = if announced { u64::MAX } else { in_use.map_or(0, serial) };
        let now = self.own.clock.now().earliest_ms();
        let mut roots = self.roots.read().clone();
        roots.retain(|root| {
            Some(root) == in_use
                || (serial(root) <= newest && first_end(std::slice::from_ref(root)) > now)
        });
        roots
    }

    /// Adds `more` to the trusted roots on disk, and updates the TLS credentials.
    pub(super) fn trust(&self, more: &[CertificateDer<'static>]) -> anyhow::Result<()> {
        for root in more {
            if !self.roots.read().contains(root) {
                self.own.store(IN_USE).keep_root(root)?;
                self.roots.write().push(root.clone());
            }
        }
        let keys = self.keys();
        Ok(Store::show(&self.credentials, keys.own.key(), keys.own.chain(), &self.roots(true))?)
    }

    /// Generates the next sub-CA key beside the current one. This is CPU-intensive.
    pub(super) fn next_key(&self) -> anyhow::Result<KeyPair> {
        let folder = &self.own.folder;
        discard(&folder.join(NEXT), Reason::Draft, &folder.join(IN_USE))?;
        Ok(self.own.store(NEXT).key_or_new(self.own.settings.key_bits)?)
    }

    /// Switches to signing with the key from [`Self::next_key`], certified by `chain`.
    pub(super) fn replace(
        &self,
        key: KeyPair,
        chain: Chain,
        root: Option<Arc<Authority>>,
    ) -> anyhow::Result<()> {
        let (next, folder) = (self.own.store(NEXT), &self.own.folder);
        self.trust(chain.last().cloned().as_slice())?;
        next.keep(&chain)?;
        next.write(CERTIFICATE, &chain)?;
        self.roots(true).iter().try_for_each(|root| next.keep_root(root))?;
        sync_directory(&folder.join(NEXT))?;
        if let Exchanged::Old((), error) =
            exchange(&folder.join(IN_USE), &folder.join(NEXT), || Ok(()))?
        {
            return Err(error);
        }
        *self.keys.write() = Arc::new(Keys { own: self.own.authority(key, chain), root });
        self.trust(&[])?;
        self.note_serial()
    }

    fn note_serial(&self) -> anyhow::Result<()> {
        let serial =
            about(self.keys().own.chain().first().context("this SCM has no certificate")?)?.serial;
        let mut pairs = properties::read(&self.own.version_file)?.unwrap_or_default();
        if pairs.get(SERIAL) != Some(&serial) {
            pairs.insert(SERIAL.to_owned(), serial);
            properties::write(&self.own.version_file, &pairs)?;
        }
        Ok(())
    }
}

fn external_root(conf: &Configuration) -> Option<String> {
    let is_file = |key: &str| key.starts_with("hdds.x509.rootca.") && key.ends_with(".file");
    let found = conf.written().find(|(key, value)| is_file(key) && !value.trim().is_empty());
    found.map(|(key, _)| key.to_owned())
}

impl Own {
    pub fn read(
        conf: &Configuration,
        settings: SecuritySettings,
        scm: &ScmSettings,
        identity: &Identity,
        version_file: &Path,
    ) -> anyhow::Result<Self> {
        let mut others = Vec::new();
        for other in scm.members.iter().filter(|member| member.node.node != scm.own.node.node) {
            let address = other.node.require(ScmPort::Security)?;
            others.push((
                address.to_string(),
                ScmSecurityClient::of_node(conf, address, Daemon::Scm)?,
            ));
        }
        let details = ScmNodeDetailsProto {
            scm_node_id: identity.scm_id.clone(),
            cluster_id: identity.cluster_id.clone(),
            host_name: scm.host.clone(),
        };
        Ok(Self {
            settings,
            details,
            clock: scm.clock.clone(),
            others,
            leader: ScmSecurityClient::from_conf(conf, Daemon::Scm)?,
            folder: folder(conf)?,
            files: Files::read(conf)?,
            version_file: version_file.to_owned(),
            external_root: external_root(conf),
        })
    }

    fn store(&self, name: &str) -> Store {
        Store::new(&self.folder.join(name), self.files.clone())
    }

    fn authority(&self, key: KeyPair, chain: Chain) -> Authority {
        Authority::new(key, chain, &self.details.scm_node_id, &self.details.cluster_id)
    }

    /// Creates a self-signed root CA from `key`. Fails if an external root CA is configured.
    pub fn root(&self, key: KeyPair, serial: u64) -> anyhow::Result<Authority> {
        if let Some(setting) = &self.external_root {
            anyhow::bail!(
                "{setting} is set, but an external root CA is not supported; remove the \
                 hdds.x509.rootca.*.file settings to let SCM create a self-signed root"
            );
        }
        let ScmNodeDetailsProto { scm_node_id, cluster_id, host_name } = &self.details;
        let (host, names, life) =
            (ozone_daemon::host_name(), own_names(host_name), self.settings.authority_life);
        Ok(Authority::root((key, serial), &host, &names, scm_node_id, cluster_id, life)?)
    }

    /// Builds the certificate signing request for a sub-CA with `key`.
    pub fn request(&self, key: &KeyPair) -> anyhow::Result<String> {
        let ScmNodeDetailsProto { scm_node_id, cluster_id, host_name } = self.details.clone();
        let subject = Subject {
            common_name: format!("scm-sub@{host_name}"),
            scm_id: Some(scm_node_id),
            cluster_id: Some(cluster_id),
        };
        Ok(request(key, &subject, &own_names(&host_name), true)?)
    }

    /// Signs a sub-CA certificate for `key` with the local `root`.
    pub fn sign(&self, root: &Authority, key: &KeyPair, serial: u64) -> anyhow::Result<Chain> {
        let SecuritySettings { key_bits, authority_life, .. } = self.settings;
        Ok(root.sign(&self.request(key)?, serial, Role::Scm, key_bits, authority_life)?)
    }

    fn first_root(&self, origin: &RootOrigin) -> anyhow::Result<Authority> {
        let store = self.store(ROOT);
        // The key of `sub-ca` is made after the root is complete, and before the root signs anything.
        let is_unused = self.store(IN_USE).key()?.is_none();
        match (store.key()?, store.chain(CERTIFICATE)?) {
            (Some(key), Some(chain)) => Ok(self.authority(key, chain)),
            // A key without a certificate remains after a power failure during the first start.
            (key, None) if key.is_none() || is_unused => {
                // Keep trusting earlier roots: their keys are lost, but daemons still have
                // certificates from them.
                origin.roots.iter().try_for_each(|root| self.store(IN_USE).keep_root(root))?;
                let root =
                    self.root(store.key_or_new(self.settings.key_bits)?, origin.root_serial)?;
                store.write(CERTIFICATE, root.chain())?;
                tracing::info!("created the root CA certificate");
                Ok(root)
            }
            (key, _) => bail!(
                "{} lacks the {} of the root CA: restore it from a backup",
                self.folder.join(ROOT).display(),
                if key.is_some() { "certificate" } else { "private key" }
            ),
        }
    }

    /// Loads this SCM's sub-CA, or has a new one signed by the local root or the leader.
    async fn sub(&self, root: Option<&Authority>, serial: u64) -> anyhow::Result<Authority> {
        let store = self.store(IN_USE);
        let key = store.key_or_new(self.settings.key_bits)?;
        let pairs = properties::read(&self.version_file)?.unwrap_or_default();
        // After a crash in the middle of a replacement, `VERSION` names the certificate from before.
        for name in pairs.get(SERIAL).into_iter().flat_map(|serial| [serial, CERTIFICATE]) {
            if let Some(chain) = store.chain(name)? {
                return Ok(self.authority(key, chain));
            }
        }
        let chain = match root {
            Some(root) => self.sign(root, &key, serial)?,
            None => self.ask_leader(self.request(&key)?).await?,
        };
        store.keep(&chain)?;
        store.write(CERTIFICATE, &chain)?;
        Ok(self.authority(key, chain))
    }

    async fn ask_leader(&self, csr: String) -> anyhow::Result<Chain> {
        anyhow::ensure!(
            !self.others.is_empty(),
            "no other SCM is available to sign the certificate of this one"
        );
        loop {
            match self.leader.for_scm(self.details.clone(), csr.clone()).await {
                Ok(chain) => return Ok(chain),
                Err(error) => {
                    tracing::warn!(%error, "failed to get a certificate from another SCM; retrying")
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

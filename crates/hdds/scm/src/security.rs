//! SCM's role in a secure cluster: it signs certificates, and generates the secret keys that sign
//! tokens.
//!
//! The secret keys in `scm/keys` are replicated to all SCMs through the Raft log.

mod root_origin;
mod root_rotation;
mod signers;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hadoop_auth::NameRules;
use hadoop_groups::Administrators;
use hdds_client::security::{ScmSecurityClient, SecuritySettings, Service as Daemon};
use hdds_proto::common::TokenProto;
use hdds_security::{SecretKey, SecretKeys, read_secret_keys, token, write_secret_keys};
use hdds_types::ContainerId;
use ozone_config::Configuration;
use ozone_daemon::directories;
use ozone_transport::Credentials;
use parking_lot::Mutex;
use scm_core::Identity;
use tokio_util::sync::CancellationToken;

use crate::authorization::Principals;
use crate::rpc::Service;
use crate::settings::ScmSettings;
pub use root_origin::RootOrigin;
use signers::{Own, Signers, serial};

/// The pause before a failed certificate or secret key operation is retried.
const PAUSE: Duration = Duration::from_secs(2);

/// The cluster's secret keys, as replicated through the Raft log. Clones share the keys.
#[derive(Clone, Default)]
pub struct Secrets {
    keys: SecretKeys,
    path: PathBuf,
    /// Serializes writes of the key file, since keys arrive both from the log and directly from the
    /// leader.
    writing: Arc<Mutex<()>>,
}

impl Secrets {
    /// Loads the secret keys from their file.
    ///
    /// # Errors
    /// The file is corrupt.
    pub fn open(conf: &Configuration) -> anyhow::Result<Self> {
        let name = conf.string("hdds.secret.key.file.name", "secret_keys.json")?;
        let path = folder(conf)?.join(conf.string("hdds.key.dir.name", "keys")?).join(name);
        let keys = SecretKeys::default();
        keys.replace(read_secret_keys(&path)?);
        Ok(Self { keys, path, writing: Arc::default() })
    }

    /// Returns the current set of secret keys.
    pub fn known(&self) -> &SecretKeys {
        &self.keys
    }

    /// Replaces all secret keys with `keys`, and persists them.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn keep(&self, keys: Vec<SecretKey>) -> std::io::Result<()> {
        let _writing = self.writing.lock();
        self.write(keys)
    }

    /// Stores keys fetched from the leader, unless the Raft log has delivered keys meanwhile.
    ///
    /// # Errors
    /// See [`Self::keep`].
    fn begin_with(&self, keys: Vec<SecretKey>) -> std::io::Result<()> {
        let _writing = self.writing.lock();
        if self.keys.current().is_some() {
            return Ok(());
        }
        self.write(keys)
    }

    fn write(&self, keys: Vec<SecretKey>) -> std::io::Result<()> {
        if let Some(folder) = self.path.parent() {
            ozone_daemon::durable::create_directory(folder)?;
        }
        write_secret_keys(&self.path, &keys)?;
        self.keys.replace(keys);
        Ok(())
    }
}

/// Returns the directory of SCM's keys and certificates.
pub(crate) fn folder(conf: &Configuration) -> anyhow::Result<PathBuf> {
    let metadata = directories::metadata_directory(conf, "ozone.metadata.dirs")?;
    Ok(directories::security_directory(conf, &metadata)?.join("scm"))
}

/// An SCM's authorization and certificate authority state. It exists only in a secure cluster.
pub struct Security {
    pub settings: SecuritySettings,
    pub principals: Principals,
    pub admins: Administrators,
    /// SCM's full principal name, which is the owner of its container tokens.
    principal: String,
    pub signers: Signers,
    rotates_root: bool,
}

impl Security {
    /// Loads SCM's keys and certificates, or obtains them from the root CA, which a new cluster
    /// creates first. Returns `None` if security is disabled.
    pub async fn open(
        conf: &Configuration,
        scm: &ScmSettings,
        identity: &Identity,
        origin: RootOrigin,
        version_file: &Path,
    ) -> anyhow::Result<Option<Arc<Self>>> {
        let Some(settings) = SecuritySettings::read(conf)? else { return Ok(None) };
        let own = Own::read(conf, settings.clone(), scm, identity, version_file)?;
        let signers = Signers::open(own, &origin).await?;
        let (principal, _) = SecuritySettings::principal(conf, Daemon::Scm, &scm.host)?;
        let admins = Administrators::read(conf, &NameRules::read(conf)?.short(&principal)?)?;
        Ok(Some(Arc::new(Self {
            principals: Principals::read(conf)?,
            admins,
            principal,
            signers,
            rotates_root: root_rotation::is_enabled(conf)?,
            settings,
        })))
    }

    /// Whether the user with this short name is an SCM administrator.
    pub async fn is_admin(&self, user: &str) -> bool {
        self.admins.is_admin(user).await
    }

    /// Issues a container token for a daemon or administrator. The token is empty if container
    /// tokens are disabled.
    pub fn container_token(&self, secrets: &Secrets, id: ContainerId) -> TokenProto {
        let key = secrets.known().current().filter(|_| self.settings.container_tokens);
        let Some(key) = key else { return TokenProto::default() };
        let until =
            self.signers.own.clock.now().latest_ms() + self.settings.token_life.as_millis() as u64;
        token::for_container(&key, &self.principal, id, until)
    }

    /// Returns the TLS credentials for connections between SCMs, if TLS is enabled.
    pub fn tls(&self) -> Option<Credentials> {
        self.settings.tls.then(|| self.signers.credentials.clone())
    }
}

/// Rotates the root CA certificate before it expires, until `stop`.
pub async fn renew(service: Service, security: Arc<Security>, stop: CancellationToken) {
    stop.run_until_cancelled(root_rotation::run(&service, &security)).await;
}

/// Maintains the secret keys until `stop`. The leader rotates them and stores its initial
/// certificates. A follower that has no keys, as after a snapshot installation, fetches them.
pub async fn run(
    service: Service,
    security: Arc<Security>,
    conf: Configuration,
    stop: CancellationToken,
) {
    let missing = Mutex::new(true);
    loop {
        let leads = service.shared.read(|core| core.leader_term.is_some());
        let step = async {
            if leads {
                turn(&service, &security, &missing).await
            } else {
                follow(&service, &conf).await
            }
        };
        let Some(done) = stop.run_until_cancelled(step).await else { return };
        let wait = match done {
            Ok(()) => security.settings.secret_check.min(security.settings.secret_rotation / 4),
            Err(error) => {
                tracing::debug!(
                    error = format!("{error:#}"),
                    "failed to initialize or rotate the secret keys; retrying"
                );
                PAUSE
            }
        };
        // A new leader checks the keys at once.
        let changed = async {
            while service.shared.read(|core| core.leader_term.is_some()) == leads {
                aligned_timers::tick(PAUSE / 4).await;
            }
        };
        tokio::select! {
            () = stop.cancelled() => return,
            () = service.shared.clock().sleep(wait.max(Duration::from_millis(100))) => {}
            () = changed => {}
        }
    }
}

async fn turn(service: &Service, security: &Security, missing: &Mutex<bool>) -> anyhow::Result<()> {
    if *missing.lock() {
        let keys = security.signers.keys();
        for authority in std::iter::once(&keys.own).chain(keys.root.as_deref()) {
            let Some(certificate) = authority.chain().first() else { continue };
            service
                .note_certificate(serial(certificate), certificate, hdds_proto::hdds::NodeType::Scm)
                .await?;
        }
        *missing.lock() = false;
    }
    rotate(service, security, false).await.map(drop)
}

/// Generates a new secret key if rotation is due or `anyway` is set. Returns whether it did.
pub async fn rotate(service: &Service, security: &Security, anyway: bool) -> anyhow::Result<bool> {
    let time = service.shared.clock().now();
    let now = time.latest_ms();
    let settings = &security.settings;
    let known = service.secrets.known().all();
    let newest = known.first().map(|key| key.created_ms);
    if !settings.key_rotation().is_due(newest, now) && !anyway {
        return Ok(false);
    }
    let life = settings.secret_life.as_millis() as u64;
    let new = SecretKey::generate(&settings.secret_algorithm, now, life)?;
    let mut keys = vec![new.to_proto()];
    for key in known.iter().filter(|key| !key.is_expired(time.earliest_ms())) {
        // SCMs sign with the key created last, so backdate older keys from a clock that was ahead.
        let mut kept = SecretKey::clone(key);
        kept.created_ms = kept.created_ms.min(now.saturating_sub(1));
        keys.push(kept.to_proto());
    }
    let call = scm_core::ReplicatedCall::UpdateKeys(keys);
    service.submit(call).await.map_err(|error| anyhow::anyhow!("{error}"))?;
    tracing::info!(key = %new.id, "rotated the secret key that signs tokens");
    Ok(true)
}

async fn follow(service: &Service, conf: &Configuration) -> anyhow::Result<()> {
    if service.secrets.known().current().is_some() {
        return Ok(());
    }
    let keys = ScmSecurityClient::from_conf(conf, Daemon::Scm)?.all_secret_keys().await?;
    service.secrets.begin_with(keys)?;
    Ok(())
}

/// Encodes a number as Java's `BigInteger` does: minimal big-endian two's complement.
pub fn big_integer(number: u64) -> Vec<u8> {
    let bytes = number.to_be_bytes();
    let skip = bytes.iter().take(7).take_while(|byte| **byte == 0).count();
    let mut bytes = bytes[skip..].to_vec();
    if bytes[0] & 0x80 != 0 {
        bytes.insert(0, 0);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_as_java_writes_them() {
        for (number, bytes) in [
            (0, &[0][..]),
            (1, &[1]),
            (127, &[127]),
            (128, &[0, 128]),
            (256, &[1, 0]),
            (40_000, &[0, 156, 64]),
        ] {
            assert_eq!(big_integer(number), bytes);
        }
    }
}

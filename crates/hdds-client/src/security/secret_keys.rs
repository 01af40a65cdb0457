//! The token secret keys of a daemon other than SCM. The current key is fetched in advance, and
//! other keys when a token refers to them.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hdds_security::rotation::KeyRotation;
use hdds_security::{SecretKey, SecretKeys};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{ScmSecurityClient, SecurityError, SecuritySettings};

/// The initial retry pause while SCM has no secret key yet. It doubles up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Without any key, an OM cannot issue tokens. SCM denies the first one for as long as DNS has the OM's former address.
const FIRST_KEY_PAUSE_MAX: Duration = Duration::from_secs(1);
const FIRST_KEY_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the current time in milliseconds since 1970.
pub(super) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// A cache of token secret keys that is filled from SCM. Clones share the cache.
#[derive(Clone)]
pub struct SecretKeySource {
    keys: SecretKeys,
    scm: ScmSecurityClient,
    rotation: KeyRotation,
}

impl std::fmt::Debug for SecretKeySource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.keys.fmt(f)
    }
}

impl SecretKeySource {
    /// Creates an empty cache without contacting SCM.
    pub fn new(scm: ScmSecurityClient, settings: &SecuritySettings) -> Self {
        Self { keys: SecretKeys::default(), scm, rotation: settings.key_rotation() }
    }

    /// Returns the secret keys that have been fetched so far.
    pub fn known(&self) -> &SecretKeys {
        &self.keys
    }

    /// Returns the current secret key. After a start, it waits up to `timeout` for [`Self::run`] to fetch the first one.
    pub async fn current_within(&self, timeout: Duration) -> Option<Arc<SecretKey>> {
        let mut waited = Duration::ZERO;
        loop {
            let key = self.keys.current();
            if key.is_some() || waited >= timeout {
                return key;
            }
            tokio::time::sleep(FIRST_KEY_CHECK_INTERVAL).await;
            waited += FIRST_KEY_CHECK_INTERVAL;
        }
    }

    /// Returns the secret key with this id, fetching it from SCM if it is not cached.
    ///
    /// # Errors
    /// SCM does not answer.
    pub async fn get(&self, id: Uuid) -> Result<Option<Arc<SecretKey>>, SecurityError> {
        if let Some(key) = self.keys.get(id) {
            return Ok(Some(key));
        }
        let key = self.scm.secret_key(id).await?;
        Ok(key.map(|key| self.keys.add(key, now_ms())))
    }

    /// Fetches the current secret key from SCM and returns its id.
    ///
    /// # Errors
    /// SCM does not answer, or has none yet.
    pub async fn refetch(&self) -> Result<Uuid, SecurityError> {
        let key = self.scm.current_secret_key().await?;
        Ok(self.keys.add(key, now_ms()).id)
    }

    /// Fetches the current key and its successors, until `stop`. The first may take a while: a new SCM has none before it leads.
    pub async fn run(self, stop: CancellationToken) {
        let mut pause = PAUSE_MIN;
        loop {
            let wait = match self.scm.current_secret_key().await {
                Ok(key) => {
                    let key = self.keys.add(key, now_ms());
                    pause = PAUSE_MIN;
                    self.rotation.next_look(key.created_ms, now_ms())
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to fetch the current secret key for tokens; retrying");
                    let has_key = self.keys.current().is_some();
                    pause = (pause * 2).min(if has_key { PAUSE_MAX } else { FIRST_KEY_PAUSE_MAX });
                    pause
                }
            };
            if stop.run_until_cancelled(tokio::time::sleep(wait)).await.is_none() {
                return;
            }
        }
    }
}

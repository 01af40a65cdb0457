//! The secret keys of delegation tokens.
//!
//! An OM fetches only the current key by itself. A token outlives several rotations, and another member may have signed it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use hdds_client::security::SecretKeySource;
use hdds_security::SecretKey;
use ozone_daemon::tasks;
use parking_lot::Mutex;
use uuid::Uuid;

/// How long the OM remembers that SCM lacks a key. It then asks again, since a restore of SCM can bring the key back.
const MISSING_TTL: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(PartialEq, Eq)]
enum Fetch {
    Running,
    Missing,
}

#[derive(Clone)]
pub(super) struct TokenKeys {
    source: SecretKeySource,
    fetches: Arc<Mutex<HashMap<Uuid, Fetch>>>,
}

impl TokenKeys {
    pub fn new(source: SecretKeySource) -> Self {
        Self { source, fetches: Arc::default() }
    }

    pub fn get(&self, id: Uuid) -> Option<Arc<SecretKey>> {
        self.source.known().get(id)
    }

    /// Asks SCM for a key that is not cached, and returns whether its answer is outstanding.
    /// Only the id in a stored token may be passed, so that no client can put load on SCM.
    pub fn request(&self, id: Uuid) -> bool {
        if self.get(id).is_some() {
            return false;
        }
        let mut fetches = self.fetches.lock();
        let fetch = fetches.entry(id).or_insert_with(|| {
            tasks::spawn(self.clone().fetch(id));
            Fetch::Running
        });
        *fetch == Fetch::Running
    }

    async fn fetch(self, id: Uuid) {
        match self.source.get(id).await {
            Ok(Some(_)) => {}
            Ok(None) => {
                self.fetches.lock().insert(id, Fetch::Missing);
                tokio::time::sleep(MISSING_TTL).await;
            }
            Err(error) => {
                tracing::warn!(%error, key = %id, "failed to fetch the secret key of a delegation token");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
        self.fetches.lock().remove(&id);
    }
}

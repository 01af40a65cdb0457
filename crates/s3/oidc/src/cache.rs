//! Caches the signing keys of a provider, and fetches them again when they are old or none of them verifies a token.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Map, Value};
use tokio::time::Instant;

use crate::TokenError;
use crate::keys::KeySet;

/// How long a key that the provider has withdrawn stays valid, while the provider responds.
pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The shortest time between two fetches, which limits the requests that forged tokens can cause.
/// A token that is signed with a new key waits for the next fetch instead of failing.
pub(crate) const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
struct Fetched {
    keys: Option<Arc<KeySet>>,
    /// When the last fetch began, and why it failed, if it did.
    attempted: Option<Instant>,
    failure: Option<String>,
}

#[derive(Default)]
pub(crate) struct KeyCache {
    last: Mutex<Fetched>,
    fetching: tokio::sync::Mutex<()>,
}

impl KeyCache {
    /// Verifies a token like [`KeySet::verify`], and calls `fetch` if the cached keys are old or none of them has signed it.
    pub async fn verify<F>(
        &self,
        token: &str,
        fetch: impl FnOnce() -> F,
    ) -> Result<Option<Map<String, Value>>, TokenError>
    where
        F: Future<Output = anyhow::Result<KeySet>>,
    {
        let (asked, known) = (Instant::now(), self.last.lock().clone());
        jsonwebtoken::decode_header(token)?;
        let claims = known.keys.map(|keys| keys.verify(token)).transpose()?.flatten();
        let is_fresh = known.attempted.is_some_and(|at| asked < at + REFRESH_INTERVAL);
        // While one request refreshes the keys, the others use the old ones.
        let _turn = match (claims, self.fetching.try_lock()) {
            (Some(claims), turn) if is_fresh || turn.is_err() => return Ok(Some(claims)),
            (_, Ok(turn)) => turn,
            (_, Err(_)) => self.fetching.lock().await,
        };
        let attempted = self.last.lock().attempted;
        if attempted.is_none_or(|at| at <= asked) {
            tokio::time::sleep_until(attempted.map_or(asked, |at| at + FETCH_INTERVAL_MIN)).await;
            self.refresh(fetch()).await;
        }
        let Fetched { keys, failure, .. } = self.last.lock().clone();
        match (keys.map(|keys| keys.verify(token)).transpose()?.flatten(), failure) {
            (None, Some(failure)) => Err(TokenError::Unreachable(failure)),
            (claims, _) => Ok(claims),
        }
    }

    async fn refresh(&self, fetch: impl Future<Output = anyhow::Result<KeySet>>) {
        // The attempt is recorded first, so that a client cannot bypass the rate limit by disconnecting, which cancels this future.
        {
            let mut last = self.last.lock();
            (last.attempted, last.failure) =
                (Some(Instant::now()), Some("the request was cancelled".to_owned()));
        }
        let (fetched, mut last) = (fetch.await, self.last.lock());
        match fetched {
            Ok(keys) => (last.keys, last.failure) = (Some(Arc::new(keys)), None),
            Err(error) => {
                tracing::warn!("failed to get the keys of an OpenID Connect provider: {error:#}");
                last.failure = Some(format!("{error:#}"));
            }
        }
    }
}

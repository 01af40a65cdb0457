//! `/health/live` and `/health/ready`, for load balancers and orchestrators. They need no authentication.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::routing::get;
use futures_util::future::BoxFuture;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use ozone_daemon::directories;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::page::typed;
use crate::{Callers, PageClient, Pages};

const READY: &str = "/health/ready";
/// The route at which SCM asks a datanode for an early heartbeat. It needs no authentication, so that SCM gives no credential away.
pub const HEARTBEAT_PROMPT_PATH: &str = "/heartbeat";
const JSON: &str = "application/json";
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// Whether a daemon does its work, and why or why not.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Readiness {
    /// Whether the daemon is ready. The HTTP status is 200 if so, otherwise 503.
    pub ready: bool,
    /// A human-readable explanation of the state.
    pub reason: String,
    /// How long the daemon has not been ready, in seconds, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_seconds: Option<u64>,
    /// For a member of a Raft group, the index of the last entry that it has applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied_index: Option<u64>,
    /// For a member of a Raft group, the number of members in the group, including listeners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_size: Option<usize>,
    /// Machine-readable states that may need an operator's attention.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

/// A state of a daemon that an operator may have to end.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[non_exhaustive]
pub enum Condition {
    /// SCM allocates no blocks.
    SafeMode,
    /// An upgrade waits for its finalization.
    NotFinalized,
    /// The disk of the daemon's database or Raft log is full or nearly full.
    DiskFull,
    /// The member is suspended because its database differs from another's and no majority agrees.
    Diverged,
    /// The member is suspended because another one leads a Raft group of its own.
    Rival,
    /// A condition from a later release.
    #[serde(other)]
    Unknown,
}

/// Determines the readiness of a daemon. It must be cheap, because the endpoint is unauthenticated.
pub type Probe = Arc<dyn Fn() -> BoxFuture<'static, Readiness> + Send + Sync>;

/// A probe that does not wait.
pub fn probe(check: impl Fn() -> Readiness + Send + Sync + 'static) -> Probe {
    Arc::new(move || Box::pin(std::future::ready(check())))
}

/// A probe that asks another daemon. Probes need no authentication, so they share one request for a second.
pub fn shared_probe<F>(check: impl Fn() -> F + Send + Sync + 'static) -> Probe
where
    F: Future<Output = Result<String, String>> + Send,
{
    let shared = Arc::new((check, tokio::sync::Mutex::new(None::<(Instant, Readiness)>)));
    Arc::new(move || {
        let shared = Arc::clone(&shared);
        Box::pin(async move {
            let mut last = shared.1.lock().await;
            match &*last {
                Some((at, readiness)) if at.elapsed() < Duration::from_secs(1) => readiness.clone(),
                _ => {
                    let readiness = Readiness::from(shared.0().await);
                    last.insert((Instant::now(), readiness)).1.clone()
                }
            }
        })
    })
}

/// Adds [`Condition::DiskFull`] to what `probe` finds, for the disks of these directories.
pub fn with_disks(probe: Probe, directories: [PathBuf; 2]) -> Probe {
    Arc::new(move || {
        let (readiness, directories) = (probe(), directories.clone());
        Box::pin(async move {
            let check = move || directories.iter().any(|it| directories::is_nearly_full(it));
            let is_full = tokio::task::spawn_blocking(check).await.unwrap_or(false);
            readiness.await.with(is_full.then_some(Condition::DiskFull))
        })
    })
}

impl From<Result<String, String>> for Readiness {
    fn from(state: Result<String, String>) -> Self {
        let ready = state.is_ok();
        let (Ok(reason) | Err(reason)) = state;
        Self {
            ready,
            reason,
            for_seconds: None,
            applied_index: None,
            group_size: None,
            conditions: Vec::new(),
        }
    }
}

impl Readiness {
    /// Adds a Raft member's applied index and the time for which it has had no leader.
    #[must_use]
    pub fn of_member(self, applied_index: Option<u64>, without_leader: Option<Duration>) -> Self {
        Self { applied_index, for_seconds: without_leader.map(|time| time.as_secs()), ..self }
    }

    /// Adds the size of a member's Raft group.
    #[must_use]
    pub fn in_group_of(self, members: usize) -> Self {
        Self { group_size: Some(members), ..self }
    }

    /// Adds a condition.
    #[must_use]
    pub fn with(mut self, condition: Option<Condition>) -> Self {
        self.conditions.extend(condition);
        self
    }

    /// Fetches the readiness of the daemon at `address`. Returns `None` on a timeout or if the
    /// endpoint is missing.
    pub async fn fetch(client: &PageClient, address: &str, timeout: Duration) -> Option<Self> {
        let client = client.anonymous();
        let fetched = async {
            let response = client.send(address, READY, Request::default()).await.ok()?;
            let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
            serde_json::from_slice(&body.ok()?.to_bytes()).ok()
        };
        tokio::time::timeout(timeout, fetched).await.ok().flatten()
    }
}

pub(crate) fn routes(probe: Probe) -> Pages {
    let live = async || typed(StatusCode::OK, JSON, "{\"live\":true}\n");
    let ready = move || {
        let readiness = probe();
        async move {
            let readiness = match ozone_daemon::stop::has_begun() {
                true => Err("shutting down".to_owned()).into(),
                false => readiness.await,
            };
            let status =
                if readiness.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            typed(status, JSON, serde_json::to_string(&readiness).unwrap_or_default() + "\n")
        }
    };
    Pages::one("/health/live", Callers::Anonymous, get(live)).merge(Pages::one(
        READY,
        Callers::Anonymous,
        get(ready),
    ))
}

//! Replaces a secret key that has aged while the machine was asleep or paused.
//!
//! The timer of the regular fetch does not count that time, so the OM would sign tokens with an expired key for up to a day.

use std::time::Duration;

use cluster_clock::ClusterClock;
use hdds_client::security::SecretKeySource;
use hdds_security::rotation::KeyRotation;
use tokio_util::sync::CancellationToken;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Fetches SCM's current key whenever the regular fetch is late, until `stop`.
pub(super) async fn watch(
    secrets: SecretKeySource,
    rotation: KeyRotation,
    clock: ClusterClock,
    stop: CancellationToken,
) {
    // SCM's rotation and the regular fetch each take up to one check interval.
    let age_max = rotation.interval.saturating_add(rotation.check.saturating_mul(2));
    let time_left = || {
        let age_ms = clock.now().latest_ms().saturating_sub(secrets.known().current()?.created_ms);
        Some(age_max.saturating_sub(Duration::from_millis(age_ms)))
    };
    let next_check = || clock.sleep(time_left().unwrap_or_default().max(RETRY_INTERVAL));
    while stop.run_until_cancelled(next_check()).await.is_some() {
        if time_left() == Some(Duration::ZERO)
            && let Some(Err(error)) = stop.run_until_cancelled(Box::pin(secrets.refetch())).await
        {
            tracing::debug!(%error, "failed to replace an overdue secret key; will retry");
        }
    }
}

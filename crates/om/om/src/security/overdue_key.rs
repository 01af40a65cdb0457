//! Replaces a secret key that has aged while the machine was asleep or paused.
//!
//! The timer of the regular fetch does not count that time, so the OM would sign tokens with an expired key for up to a day.

use std::time::Duration;

use cluster_clock::ClusterClock;
use hdds_client::security::SecretKeySource;
use hdds_security::rotation::KeyRotation;
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(1);

/// Fetches SCM's current key whenever the regular fetch is late, until `stop`.
pub(super) async fn watch(
    secrets: SecretKeySource,
    rotation: KeyRotation,
    clock: ClusterClock,
    stop: CancellationToken,
) {
    // SCM's rotation and the regular fetch each take up to one check interval.
    let age_max = rotation.interval.saturating_add(rotation.check.saturating_mul(2));
    while stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
        let Some(key) = secrets.known().current() else { continue };
        let age = Duration::from_millis(clock.now().latest_ms().saturating_sub(key.created_ms));
        if age > age_max
            && let Some(Err(error)) = stop.run_until_cancelled(Box::pin(secrets.refetch())).await
        {
            tracing::debug!(%error, "failed to replace an overdue secret key; will retry");
        }
    }
}

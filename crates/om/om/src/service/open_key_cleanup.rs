//! Deletes expired open keys, which were never committed (`OpenKeyCleanupService`).

use std::sync::Arc;
use std::time::{Duration, Instant};

use om_core::{deletion, lease};
use om_proto::{OmRequest, Type};
use ozone_reconfig::Rounds;
use tokio_util::sync::CancellationToken;

use super::expired_leases;
use super::{Context, Stopped};
use crate::synced_lengths::SyncedLengths;

/// Cleans up expired open keys and leases on the leader, until `stop` is cancelled.
pub async fn run(context: Context, lengths: Arc<SyncedLengths>, stop: CancellationToken) {
    let mut rounds = Rounds::every(context.settings.open_key_cleanup_interval);
    rounds.hasten();
    while context.next_round(&mut rounds, &stop).await {
        let begun = Instant::now();
        // Datanodes that do not answer must not hold up a shutdown.
        let Some(outcome) = stop.run_until_cancelled(round(&context, &lengths)).await else {
            return;
        };
        context.metrics.open_keys.last_round_ms.set(begun.elapsed().as_millis() as i64);
        match outcome {
            Ok(0) => continue,
            Ok(keys) => tracing::info!(keys, "deleted expired open keys"),
            Err(error) => tracing::warn!(%error, "failed to delete expired open keys; will retry"),
        }
        // The round has failed, or may have reached its limit.
        rounds.hasten();
    }
}

async fn round(context: &Context, lengths: &SyncedLengths) -> Result<usize, Stopped> {
    let (before, limit) = limits(context, context.settings.open_key_expiry);
    let plans =
        context.tables.plan(move |ns| deletion::expired_open_keys(ns, before, limit)).await?;
    let metrics = &context.metrics.open_keys;
    let mut expired = 0;
    for plan in plans {
        let keys = plan.open_keys_per_bucket.iter().map(|bucket| bucket.keys.len()).sum::<usize>();
        expired += keys;
        metrics.requests.inc();
        metrics.submitted.add(keys as u64);
        let written = context
            .raft
            .must_write(OmRequest {
                cmd_type: Type::DeleteOpenKeys.into(),
                delete_open_keys_request: Some(Box::new(plan)),
                ..OmRequest::default()
            })
            .await;
        if let Err(error) = written {
            metrics.fails.inc();
            return Err(error);
        }
        metrics.deleted.add(keys as u64);
    }
    let (before, limit) = limits(context, context.settings.lease_hard_limit);
    let files = context.tables.plan(move |ns| lease::expired(ns, before, limit)).await?;
    let closed = expired_leases::close(context, lengths, files).await;
    metrics.hsync_cleaned.add(closed as u64);
    expired += closed;
    metrics.cleaned.add(expired as u64);
    Ok(expired)
}

/// Returns the expiry cutoff for `age` (ms since 1970) and the maximum number of keys per round.
fn limits(context: &Context, age: Duration) -> (u64, usize) {
    let age = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
    (context.now().earliest_ms().saturating_sub(age), context.settings.open_key_cleanup_limit)
}

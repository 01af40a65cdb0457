//! Aborts multipart uploads that were begun long ago and never completed
//! (`MultipartUploadCleanupService`).

use om_core::deletion;
use om_proto::{OmRequest, Type};
use ozone_reconfig::Rounds;
use tokio_util::sync::CancellationToken;

use super::{Context, Stopped};

/// Aborts expired multipart uploads periodically on the leader, until `stop` is cancelled.
pub async fn run(context: Context, stop: CancellationToken) {
    let mut rounds = Rounds::every(context.settings.upload_cleanup_interval);
    rounds.hasten();
    while context.next_round(&mut rounds, &stop).await {
        match round(&context).await {
            Ok(0) => continue,
            Ok(uploads) => tracing::info!(uploads, "aborted expired multipart uploads"),
            Err(error) => {
                tracing::warn!(%error, "failed to abort expired multipart uploads; will retry")
            }
        }
        // The round has failed, or may have reached its limit.
        rounds.hasten();
    }
}

async fn round(context: &Context) -> Result<usize, Stopped> {
    let settings = &context.settings;
    let age = u64::try_from(settings.upload_expiry.as_millis()).unwrap_or(u64::MAX);
    let (before, limit) =
        (context.now().earliest_ms().saturating_sub(age), settings.upload_cleanup_parts_limit);
    let plan = context.tables.plan(move |ns| deletion::expired_uploads(ns, before, limit)).await?;
    let Some(plan) = plan else { return Ok(0) };
    let metrics = &context.metrics.uploads;
    metrics.requests.inc();
    metrics.submitted.add(plan.uploads as u64);
    let written = context
        .raft
        .must_write(OmRequest {
            cmd_type: Type::AbortExpiredMultiPartUploads.into(),
            multipart_uploads_expired_abort_request: Some(Box::new(plan.request)),
            ..OmRequest::default()
        })
        .await;
    match written {
        Ok(()) => {
            metrics.aborted.add(plan.uploads as u64);
            metrics.parts.add(plan.parts as u64);
            Ok(plan.uploads)
        }
        Err(error) => {
            metrics.fails.inc();
            Err(error)
        }
    }
}

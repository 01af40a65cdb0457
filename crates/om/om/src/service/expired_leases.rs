//! Closes hsynced files whose lease has passed the hard limit, with all data that was synced.
//!
//! The length of the last block comes from the datanodes. A file stays open for as long as that is uncertain.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_clock::{Now, PauseDetector};
use futures_util::{StreamExt, stream};
use om_core::lease::{self, ExpiredLease};
use om_core::replication;
use om_proto::{OmRequest, Type};
use tokio_util::sync::CancellationToken;

use super::{Context, Stopped};
use crate::synced_lengths::{CONCURRENT_FILES, SyncedLengths};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// After a longer pause of the OM, all leases are renewed. Clients renew after half of the soft limit, so
/// their leases survive a pause only up to the other half.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Closes the files of HDFS clients that no longer renew their leases, until `stop` is cancelled.
pub async fn close_abandoned(
    context: Context,
    lengths: Arc<SyncedLengths>,
    stop: CancellationToken,
) {
    let round = async |now: Now| {
        let tables = context.tables.current.get();
        tables.renewals.lead(context.raft.term(), now.latest_ms());
        tables.renewals.note_doubt(now.latest_ms(), now.doubt_ms());
        let now = now.earliest_ms();
        if !tables.renewals.is_search_due(now) {
            return Ok(0);
        }
        drop(tables);
        let files = context.tables.plan(move |ns| lease::abandoned(ns, now)).await?;
        Ok::<_, Stopped>(close(&context, &lengths, files).await)
    };
    let (mut pauses, mut busy) = (PauseDetector::new(context.now().earliest_ms()), Duration::ZERO);
    while stop.run_until_cancelled(aligned_timers::tick(CHECK_INTERVAL)).await.is_some() {
        let (begun, now) = (Instant::now(), context.now());
        let expected = CHECK_INTERVAL + std::mem::take(&mut busy);
        if pauses.check(expected, now.earliest_ms()).total() > PAUSE_MAX {
            context.tables.current.get().renewals.renew_all(context.now().latest_ms());
        }
        if !context.may_work() {
            continue;
        }
        match stop.run_until_cancelled(round(now)).await {
            None | Some(Ok(0)) => {}
            Some(Ok(files)) => tracing::info!(
                files,
                "closed files whose HDFS clients have stopped renewing their leases"
            ),
            Some(Err(error)) => tracing::warn!(%error, "failed to find expired leases; will retry"),
        }
        busy = begun.elapsed();
    }
}

/// Closes the files, and returns how many were closed.
pub(super) async fn close(
    context: &Context,
    lengths: &SyncedLengths,
    files: Vec<ExpiredLease>,
) -> usize {
    let closed = stream::iter(files).map(|file| async move {
        let key = &file.visible;
        let key = format!("/{}/{}/{}", key.volume_name, key.bucket_name, key.key_name);
        let closed = close_file(context, lengths, file).await;
        if let Err(error) = &closed {
            tracing::warn!(key, "failed to close a file whose lease expired: {error:#}");
        }
        usize::from(closed.is_ok())
    });
    closed.buffer_unordered(CONCURRENT_FILES).collect::<Vec<_>>().await.into_iter().sum()
}

async fn close_file(
    context: &Context,
    lengths: &SyncedLengths,
    file: ExpiredLease,
) -> anyhow::Result<()> {
    let mut last = file.last_block().cloned();
    if let Some(block) = &mut last {
        let replicas = replication::of_stored(&file.visible).required_nodes();
        lengths.finalize(block, replicas).await?;
    }
    let request = OmRequest {
        cmd_type: Type::CommitKey.into(),
        commit_key_request: Some(Box::new(file.commit(last))),
        ..OmRequest::default()
    };
    Ok(context.raft.must_write(request).await?)
}

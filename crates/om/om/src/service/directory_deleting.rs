//! Purges deleted directory trees, level by level (`DirectoryDeletingService`).

use std::time::{Duration, Instant};

use om_core::deletion::TreeWalk;
use om_proto::{OmRequest, Type};
use ozone_reconfig::Rounds;
use tokio_util::sync::CancellationToken;

use super::deleting_metrics::DirectoryRound;
use super::{Context, Stopped};

/// The maximum number of rows that one log entry moves. Each takes about 10 µs to apply, which
/// delays concurrent writes.
const ROWS_PER_REQUEST_MAX: usize = 500;
/// Longest pause after a request; it lasts as long as the request took, so that writers get their share.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Purges deleted directories periodically on the leader, until `stop` is cancelled.
pub async fn run(context: Context, stop: CancellationToken) {
    let mut walk = TreeWalk::default();
    let mut rounds = Rounds::new(context.settings.live.directory_deleting_interval.clone());
    while context.next_round(&mut rounds, &stop).await {
        context.metrics.deleting.directories_begin();
        match round(&context, &mut walk, &stop).await {
            Ok(0) => {}
            Ok(rows) => tracing::info!(rows, "purged deleted directories"),
            Err(error) => {
                tracing::warn!(%error, "failed to purge deleted directories; will retry");
                walk = TreeWalk::default();
            }
        }
    }
}

async fn round(
    context: &Context,
    walk: &mut TreeWalk,
    stop: &CancellationToken,
) -> Result<usize, Stopped> {
    let mut left = context.settings.directory_deleting_limit;
    let (mut moved, mut whole) = (0, DirectoryRound::default());
    while left > 0 && !stop.is_cancelled() {
        let begun = Instant::now();
        let (limit, mut ahead) = (left.min(ROWS_PER_REQUEST_MAX), walk.clone());
        let looked = context.tables.plan(move |ns| ahead.next(ns, limit).map(|plan| (ahead, plan)));
        let (ahead, plan) = looked.await?;
        *walk = ahead;
        let Some(plan) = plan else { break };
        let parts = [
            plan.deleted_path.iter().filter(|path| path.deleted_dir.is_some()).count(),
            plan.deleted_path.iter().map(|path| path.mark_deleted_sub_dirs.len()).sum(),
            plan.deleted_path.iter().map(|path| path.deleted_sub_files.len()).sum(),
        ];
        let rows: usize = parts.iter().sum();
        context
            .raft
            .must_write(OmRequest {
                cmd_type: Type::PurgeDirectories.into(),
                purge_directories_request: Some(Box::new(plan)),
                ..OmRequest::default()
            })
            .await?;
        let [purged, directories, files] = parts.map(|count| count as u64);
        context.metrics.deleting.directories_gone(DirectoryRound { purged, directories, files });
        whole.purged += purged;
        whole.directories += directories;
        whole.files += files;
        moved += rows;
        left = left.saturating_sub(rows.max(1));
        tokio::time::sleep(begun.elapsed().min(PAUSE_MAX)).await;
    }
    context.metrics.deleting.directories_end(whole);
    Ok(moved)
}

//! Gives an SCM that has lost a part of its history the replication config and the owner of containers, from the keys in them.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::time::Duration;

use hdds_proto::recovery::{Command, Describe, Description};
use om_proto::fsck::Referrer;
use ozone_daemon::tasks;
use tokio_util::sync::CancellationToken;

use super::Context;
use crate::reference_scan::scan_all;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failure. It is long because each attempt scans the whole namespace.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
const CONTAINERS_PER_REQUEST_MAX: usize = 2_000;

/// Describes unknown containers to SCM on the leader, until `stop` is cancelled.
pub async fn run(context: Context, stop: CancellationToken) {
    let working = async {
        loop {
            aligned_timers::tick(LOOK_INTERVAL).await;
            if context.raft.check_leader().is_ok()
                && context.history.has_undescribed_containers()
                && let Err(error) = round(&context, stop.clone()).await
            {
                tracing::warn!("failed to describe containers to SCM; will retry: {error:#}");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    };
    stop.run_until_cancelled(working).await;
}

async fn round(context: &Context, stop: CancellationToken) -> anyhow::Result<()> {
    tracing::info!("scanning the namespace for containers that SCM does not know");
    let tables = context.tables.clone();
    let scanning = tasks::spawn_blocking(move || {
        let (checkpoint, mut configs) = (tables.checkpoint()?, HashMap::<u64, String>::new());
        let mut visit = |referrer: Referrer| {
            for block in referrer.blocks.iter().filter(|_| !referrer.replication.is_empty()) {
                let id = block.container.cast_unsigned();
                configs.entry(id).or_insert_with(|| referrer.replication.clone());
            }
            if stop.is_cancelled() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        scan_all(checkpoint.path(), &tables.directory, &tables.agreed(), &mut visit)?;
        anyhow::Ok(configs)
    });
    // The archive need not wait for the scan. A failure is repeated below, without wasting the scan.
    if let Err(error) = context.archive.blocks.describe_containers().await {
        tracing::debug!("failed to describe the archive's containers: {error:#}");
    }
    let configs = scanning.await??;
    // The scan has covered the containers that were reported meanwhile too.
    let ids = context.history.announce().await?.undescribed;
    for ids in ids.chunks(CONTAINERS_PER_REQUEST_MAX) {
        let describe = |id: &u64| Description {
            container: *id,
            replication: configs.get(id).cloned().unwrap_or_default(),
        };
        let (owner, containers) =
            (context.settings.service.clone(), ids.iter().map(describe).collect());
        let describe = Describe { owner, containers, adopts_unreferenced: false };
        context.history.send(Command::Describe(describe)).await?;
    }
    tracing::info!(containers = ids.len(), "described containers to SCM");
    context.history.announce().await?;
    context.archive.blocks.describe_containers().await
}

//! The periodic services of a datanode: block deletion, volume checks and space measurement.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use container_store::Container;
use futures_util::future::OptionFuture;
use hdds_proto::hdds::close_pipeline_info::Reason;
use hdds_types::PipelineId;
use ozone_daemon::stop;
use ozone_daemon::tasks;
use ozone_reconfig::Rounds;
use parking_lot::Mutex;

use crate::heartbeat::capacity::{Capacity, Thresholds};
use crate::heartbeat::reports;
use crate::node::{Node, Services};
use crate::replication::Scrubber;

/// The error with which a datanode stops when all its volumes have failed.
pub(crate) const NO_DISK_LEFT: &str =
    "every volume of hdds.datanode.dir has failed: repair a disk and restart the datanode";

/// Interval of the checks for failed volumes and slow Raft logs.
const LOSS_INTERVAL: Duration = Duration::from_secs(1);

/// How often free space is compared with the thresholds of SCM.
const CAPACITY_INTERVAL: Duration = Duration::from_secs(1);

/// A datanode that keeps restarting must delete blocks too, so the first round waits only for the replay of the Raft logs.
const FIRST_DELETION_DELAY: Duration = Duration::from_secs(10);

/// Per-container databases that stay unused for this long are closed.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

/// Interval at which the removal of a pipeline is retried if its Raft log had to be kept.
const REMOVAL_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Interval at which Raft logs are purged whatever their size. They hold small blocks, which must not outlive their deletion for long.
const LOG_PURGE_INTERVAL: Duration = Duration::from_secs(3_600);

/// Interval at which requests to close a container or pipeline are queued again, for the next heartbeat.
const CLOSE_REQUEST_INTERVAL: Duration = Duration::from_secs(10);

/// Starts all periodic services. They stop when the datanode does.
pub fn start(node: &Arc<Node>, services: &Arc<Services>) {
    let settings = node.settings.clone();
    tasks::spawn_tracked(&node.tasks, crate::stalled_disks::watch(node.clone(), services.clone()));
    let testing_logs = crate::failed_logs::watch(node.clone());
    tasks::spawn_tracked(&node.tasks, node.stop.clone().run_until_cancelled_owned(testing_logs));
    tasks::spawn_tracked(&node.tasks, delete_blocks(node.clone(), services.clone()));
    every(node, services, settings.block_deleting_interval, |node, services| {
        let files = services.store.sweep(&|| !node.stop.is_cancelled());
        if files > 0 {
            tracing::info!(files, "small blocks packed");
        }
    });
    every(node, services, settings.disk_check_interval, |node, services| {
        if let Some(lost) = services.store.check_volumes() {
            report_volume_failure(node, services, &lost);
        }
    });
    let has_failure =
        |services: &Services| services.store.volumes().iter().any(|it| it.is_failed());
    every_if(node, services, LOSS_INTERVAL, has_failure, |node, services| {
        if let Some(lost) = services.store.drop_lost() {
            report_volume_failure(node, services, &lost);
        }
    });
    let has_suspect =
        |services: &Services| services.store.volumes().iter().any(|it| it.is_check_requested());
    every_if(node, services, LOSS_INTERVAL, has_suspect, |_, services| {
        services.store.check_suspect_volumes()
    });
    every(node, services, CAPACITY_INTERVAL, |_, services| {
        for volume in services.store.volumes().iter().filter(|volume| !volume.is_failed()) {
            volume.check_presence();
            volume.manage_inode_reserve();
            volume.fill_space_reserve();
        }
        services.dispatcher.leave_full_volumes();
    });
    every(node, services, REMOVAL_RETRY_INTERVAL, |_, services| {
        tokio::runtime::Handle::current().block_on(services.raft.resume_removals());
    });
    every(node, services, LOG_PURGE_INTERVAL, purge_logs);
    every(node, services, CLOSE_REQUEST_INTERVAL, |_, services| {
        services.dispatcher.repeat_close_requests();
    });
    let slow = settings.peers.slow_write();
    every_if(node, services, LOSS_INTERVAL, is_writing_logs, move |node, services| {
        leave_slow_logs(node, services, slow)
    });
    report_capacity_changes(node, services);
    crate::address::watch(node, services);
    let scrubber = Mutex::new(Scrubber::new(settings.replication.recovering_timeout));
    every(node, services, settings.replication.scrub_interval, move |_, services| {
        scrubber.lock().run(&services.store, Instant::now());
    });
    every(node, services, IDLE_INTERVAL, |_, services| services.store.close_idle_databases());
    every(node, services, settings.usage_refresh_interval, |_, services| {
        services.store.volumes().iter().for_each(|volume| volume.measure_used());
    });
}

/// The block deleting service, whose interval and limit are reconfigurable.
async fn delete_blocks(node: Arc<Node>, services: Arc<Services>) {
    let mut rounds = Rounds::new(node.block_deleting_interval.clone());
    rounds.hasten_to(FIRST_DELETION_DELAY);
    while node.stop.run_until_cancelled(rounds.wait(|| true)).await.is_some() {
        let (limit, services) =
            (node.block_deleting_limit.load(Ordering::Relaxed), services.clone());
        let ran = tasks::spawn_blocking(move || {
            let round = services
                .store
                .delete_blocks_up_to(limit, &|container| may_delete(&services, container));
            services.dispatcher.metrics.deleted(round.blocks as u64, round.bytes);
            if round.blocks > 0 {
                tracing::info!(blocks = round.blocks, bytes = round.bytes, "blocks removed");
            }
        });
        if let Some(Err(error)) = node.stalls.unless_hung(ran).await {
            tracing::error!(%error, "block deletion failed");
        }
    }
}

fn purge_logs(node: &Node, services: &Services) {
    for group in services.raft.groups() {
        let purge = node.stop.run_until_cancelled(services.raft.purge(group));
        if let Some(Err(error)) = tokio::runtime::Handle::current().block_on(purge) {
            tracing::warn!(%group, %error, "failed to purge a Raft log");
        }
    }
}

/// Sends a node report as soon as a disk fills up or has free space again.
fn report_capacity_changes(node: &Arc<Node>, services: &Arc<Services>) {
    let settings = &node.settings;
    let thresholds = Thresholds {
        container_bytes: settings.store.container_bytes_max,
        log_free_bytes_min: settings.log_free_bytes_min,
        log_delay_max_ms: settings.peers.slow_write().as_millis() as u64,
    };
    let reported = Mutex::new(None);
    every(node, services, CAPACITY_INTERVAL, move |node, services| {
        let capacity = Capacity::of(&reports::node_report(node, services), thresholds);
        if reported.lock().replace(capacity.clone()) != Some(capacity) {
            node.outbox.report_node_now();
        }
    });
}

/// Handles a volume failure that lost the replicas in `lost`: sends a node report and asks SCM to
/// close the pipelines that wrote to the volume. Stops the datanode if no volume is left
/// (`MutableVolumeSet.hasEnoughVolumes`).
fn report_volume_failure(node: &Node, services: &Services, lost: &[Arc<Container>]) {
    node.stalls.abandon_hung_jobs();
    node.outbox.report_node_now();
    let open = lost.iter().filter(|container| container.state().takes_writes());
    let pipelines: BTreeSet<&str> = open.map(|container| container.origin_pipeline()).collect();
    tracing::error!(
        containers = lost.len(),
        pipelines = pipelines.len(),
        "containers on a failed volume are reported as lost"
    );
    for id in pipelines.iter().filter_map(|id| id.parse().ok()) {
        let detail = "a volume with containers of the pipeline failed".to_owned();
        node.outbox.close_pipeline(PipelineId(id), Reason::PipelineFailed, detail);
    }
    if services.store.volumes().iter().all(|volume| volume.is_failed()) {
        stop::give_up(NO_DISK_LEFT);
    }
}

fn is_writing_logs(Services { raft, .. }: &Services) -> bool {
    raft.groups()
        .into_iter()
        .filter_map(|id| raft.workload(id))
        .any(|it| !it.without_progress.is_zero())
}

/// Asks SCM to close pipelines whose writes have waited `slow` for the Raft log, before their
/// clients time out.
fn leave_slow_logs(node: &Node, services: &Services, slow: Duration) {
    for group in services.raft.groups() {
        let wait =
            services.raft.workload(group).map_or(Duration::ZERO, |work| work.without_progress);
        if wait < slow {
            continue;
        }
        node.outbox.report_node_now();
        let detail =
            format!("writes have waited {} s for the disk of the Raft log", wait.as_secs());
        node.outbox.close_pipeline(PipelineId(group), Reason::PipelineFailed, detail);
    }
}

/// Runs `job` on a blocking thread every `interval` until shutdown. A slow run delays the next.
pub(crate) fn every(
    node: &Arc<Node>,
    services: &Arc<Services>,
    interval: Duration,
    job: impl Fn(&Node, &Services) + Send + Sync + 'static,
) {
    every_if(node, services, interval, |_| true, job);
}

/// Like [`every`], but after the first run it wakes no thread unless `has_work`, which must not block.
pub(crate) fn every_if(
    node: &Arc<Node>,
    services: &Arc<Services>,
    interval: Duration,
    has_work: fn(&Services) -> bool,
    job: impl Fn(&Node, &Services) + Send + Sync + 'static,
) {
    let (node, services, job) = (node.clone(), services.clone(), Arc::new(job));
    let stop = node.stop.clone();
    let tasks = node.tasks.clone();
    tasks::spawn_tracked(&tasks, async move {
        let interval = interval.max(Duration::from_millis(1));
        let mut running = None;
        for round in 0..u64::MAX {
            let period = if round == 0 { Rounds::hastened(interval) } else { interval };
            stop.run_until_cancelled(aligned_timers::tick(period)).await;
            // The last run is awaited only now, so that its end does not wake the runtime.
            if let Some(Some(Err(error))) = OptionFuture::from(running.take()).await {
                tracing::error!(%error, "a background job failed");
            }
            if stop.is_cancelled() {
                return;
            }
            if round == 0 || has_work(&services) {
                let (held, services, job) = (node.clone(), services.clone(), job.clone());
                let run = tasks::spawn_blocking(move || job(&held, &services));
                running = Some(node.stalls.unless_hung(run));
            }
        }
    });
}

fn may_delete(services: &Services, container: &Container) -> bool {
    let info = container.origin_pipeline().parse().ok().and_then(|group| services.raft.info(group));
    let members = info.as_ref().map_or(0, |info| info.peers.len());
    services.dispatcher.may_delete_blocks(
        container,
        info.as_ref().map(|info| &*info.commits),
        members,
    )
}

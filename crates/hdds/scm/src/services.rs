//! SCM's periodic background tasks. Each step takes the core lock once and does a bounded amount of
//! work.

use std::sync::Arc;
use std::time::Duration;

use cluster_clock::PauseDetector;
use hdds_types::ReplicationConfig;
use ozone_daemon::tasks;
use ozone_reconfig::{Interval, Rounds};
use scm_core::{Core, Millis};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::machine::Machine;
use crate::settings::ScmSettings;
use crate::shared::Shared;

/// How often SCM checks for containers whose wait before closing has expired.
const CLOSE_INTERVAL: Duration = Duration::from_secs(1);
/// How often SCM follows up on overdue pipelines.
const PIPELINE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the replication manager, decommission monitor and balancer run.
const REPLICATION_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a failed flush of `scm.db` is retried.
const FLUSH_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The lower bound on task intervals, because an interval of zero would spin.
const INTERVAL_MIN: Duration = Duration::from_millis(10);

/// Starts all services; they end with `stop`.
pub fn start(
    settings: &ScmSettings,
    safe_mode_log_interval: Interval,
    shared: &Arc<Shared>,
    machine: &Arc<Machine>,
    tasks: &TaskTracker,
    stop: &CancellationToken,
) {
    let every = |interval: Duration, turn: fn(&mut Core, Millis)| {
        tasks::spawn_tracked(tasks, repeat(Arc::clone(shared), interval, stop.clone(), turn));
    };
    let in_steps = |interval: Duration, step: fn(&mut Core, Millis) -> bool| {
        tasks::spawn_tracked(
            tasks,
            repeat_in_steps(Arc::clone(shared), interval, stop.clone(), step),
        );
    };
    let when =
        |may_work: fn(&Core, Millis) -> bool, interval: Duration, turn: fn(&mut Core, Millis)| {
            tasks::spawn_tracked(
                tasks,
                repeat_when(may_work, Arc::clone(shared), interval, stop.clone(), turn),
            );
        };
    in_steps(REPLICATION_INTERVAL, Core::replicate);
    in_steps(REPLICATION_INTERVAL, Core::monitor_decommission);
    in_steps(REPLICATION_INTERVAL, Core::bury_some);
    in_steps(REPLICATION_INTERVAL, Core::balance);
    tasks::spawn_tracked(
        tasks,
        check_nodes(Arc::clone(shared), settings.health_interval, stop.clone()),
    );
    every(settings.creation_interval, Core::tend_pipelines);
    every(PIPELINE_INTERVAL, Core::push_pipelines);
    every(PIPELINE_INTERVAL, Core::remove_spent_ratis_pipelines);
    when(Core::is_informed_leader, settings.scrub_interval, Core::scrub_pipelines);
    when(Core::deletes_blocks, settings.deletion_interval, Core::delete_blocks);
    every(CLOSE_INTERVAL, Core::close_expired_containers);
    tasks::spawn_tracked(
        tasks,
        log_safe_mode(Arc::clone(shared), safe_mode_log_interval, stop.clone()),
    );
    tasks::spawn_tracked(tasks, flush(Arc::clone(machine), settings.flush_interval, stop.clone()));
}

async fn repeat(
    shared: Arc<Shared>,
    every: Duration,
    stop: CancellationToken,
    turn: fn(&mut Core, Millis),
) {
    shared.with(turn);
    while !stopped(&stop, every).await {
        shared.with(turn);
    }
}

/// Repeats a turn that is too rare to be missed: one that is due waits until this SCM `may_work`.
async fn repeat_when(
    may_work: fn(&Core, Millis) -> bool,
    shared: Arc<Shared>,
    every: Duration,
    stop: CancellationToken,
    turn: fn(&mut Core, Millis),
) {
    let mut rounds = Rounds::every(every.max(INTERVAL_MIN));
    let may_work = || shared.with(|core, now| may_work(core, now));
    while stop.run_until_cancelled(rounds.wait(may_work)).await.is_some() {
        shared.with(turn);
    }
}

/// At each interval, repeats `step` while it has more work, releasing the core lock between steps.
async fn repeat_in_steps(
    shared: Arc<Shared>,
    every: Duration,
    stop: CancellationToken,
    step: fn(&mut Core, Millis) -> bool,
) {
    while !stopped(&stop, every).await {
        while shared.with(step) && !stop.is_cancelled() {
            tokio::task::yield_now().await;
        }
    }
}

/// Periodically logs the unmet exit rules while SCM is in safe mode (`SCMSafeModeManager`).
async fn log_safe_mode(shared: Arc<Shared>, interval: Interval, stop: CancellationToken) {
    while stop.run_until_cancelled(interval.sleep()).await.is_some() {
        if let Some(missing) = shared.read(missing_to_leave_safe_mode) {
            let shortage =
                shared.with(|core, now| core.datanode_shortage(ReplicationConfig::DEFAULT, now));
            tracing::warn!(
                missing,
                cause = shortage.map(|it| it.message),
                "still in safe mode: writes are rejected until the exit rules are met"
            );
        }
    }
}

/// Describes the unmet safe mode exit rules, or returns `None` outside safe mode.
pub(crate) fn missing_to_leave_safe_mode(core: &Core) -> Option<String> {
    core.safe_mode.is_active().then(|| {
        let open = core.safe_mode_rules().into_iter().filter(|rule| !rule.holds);
        open.map(|rule| format!("{}: {}", rule.name, rule.text)).collect::<Vec<_>>().join("; ")
    })
}

/// Flushes `scm.db` periodically, and retries sooner after a failure.
async fn flush(machine: Arc<Machine>, every: Duration, stop: CancellationToken) {
    let mut ticks = interval(every.max(INTERVAL_MIN));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = ticks.tick() => {}
            () = aligned_timers::tick(FLUSH_RETRY_INTERVAL) => if !machine.is_in_trouble() { continue },
        }
        let machine = Arc::clone(&machine);
        match tasks::spawn_blocking(move || machine.flush()).await {
            Ok(Ok(_)) => {}
            // `Machine::flush` has already logged the first failure as an error.
            Ok(Err(error)) => tracing::debug!(%error, "failed to flush scm.db"),
            Err(error) => tracing::error!(%error, "the task that flushes scm.db failed"),
        }
    }
}

/// Checks datanode health periodically. A pause of this process delays heartbeats too, so it does
/// not count towards their timeouts.
async fn check_nodes(shared: Arc<Shared>, every: Duration, stop: CancellationToken) {
    let cluster_ms = || shared.clock().now().latest_ms();
    let mut pauses = PauseDetector::new(cluster_ms());
    while !stopped(&stop, every).await {
        // Heartbeats are timed by the monotonic clock, which lacks the other part of a pause.
        let late = pauses.check(every, cluster_ms()).stopped;
        let mut has_more = shared.with(|core, now| {
            if !late.is_zero() {
                core.forgive_silence(late.as_millis() as Millis, now);
            }
            core.check_nodes(now)
        });
        while has_more {
            tokio::task::yield_now().await;
            has_more = shared.with(Core::check_nodes);
        }
        if !late.is_zero() {
            let seconds = late.as_secs();
            tracing::warn!(
                seconds,
                "detected a pause of the SCM process; it does not count towards datanode heartbeat timeouts"
            );
        }
    }
}

/// Waits for the next tick. Returns true if `stop` was cancelled instead.
async fn stopped(stop: &CancellationToken, every: Duration) -> bool {
    stop.run_until_cancelled(aligned_timers::tick(every.max(INTERVAL_MIN))).await.is_none()
}

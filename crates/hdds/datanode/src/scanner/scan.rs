//! Schedules the periodic and on-demand scans of replicas.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use container_store::{Container, ReplicaState, Scanned, StoreError, Volume};

use super::ScannerMetrics;
use crate::background::{every, every_if};
use crate::node::{Node, Services};
use crate::throttle::DiskThrottle;

/// The shortest and longest interval of the search for replicas that are due for a data scan.
const LOOK: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));
/// Interval of the search for newly closed replicas and for those with a failed read.
const ERRANDS: Duration = Duration::from_secs(5);
/// Interval at which readers' corruption reports and operators' scan requests are processed.
const REQUESTS: Duration = Duration::from_secs(1);

/// Starts the scanner's periodic jobs. They stop when the datanode does.
pub fn start(node: &Arc<Node>, services: &Arc<Services>) {
    let settings = node.settings.scanner.clone();
    every(node, services, ERRANDS, |node, services| {
        for container in services.store.containers() {
            if is_settled(&container)
                && container.data_checksum().is_none()
                && !node.stop.is_cancelled()
            {
                let planted = services.store.plant_tree(&container).map(|_| Scanned::Sound);
                log_result(&container, &planted);
            }
        }
    });
    let has_work = |services: &Services| services.dispatcher.has_scan_work();
    let is_verified = AtomicBool::new(false);
    every_if(node, services, REQUESTS, has_work, move |node, services| {
        if !is_verified.swap(true, Ordering::Relaxed) {
            verify_replica_indexes(node, services);
        }
        let rate = node.settings.scanner.asked_bytes_per_second;
        services.dispatcher.run_requested_scans(|container, progress| {
            scan_with_progress(node, services, container, rate, progress)
        });
    });
    if !settings.is_on {
        return;
    }
    every_if(node, services, REQUESTS, has_work, |_, services| {
        services.dispatcher.verify_reported_chunks()
    });
    let gap = settings.gap;
    every(node, services, ERRANDS, move |node, services| {
        let rate = node.settings.scanner.asked_bytes_per_second;
        for container in services.store.take_suspects() {
            if is_settled(&container) && age(&container) >= gap {
                scan(node, services, &container, rate);
            }
        }
    });
    if settings.data {
        let look = (settings.data_interval / 10).clamp(LOOK.0, LOOK.1);
        for volume in services.store.volumes() {
            let volume = volume.clone();
            every(node, services, look, move |node, services| scan_due(node, services, &volume));
        }
    }
    if settings.metadata {
        every(node, services, settings.metadata_interval, |node, services| {
            for container in services.store.containers() {
                if node.stop.is_cancelled() {
                    return;
                }
                if container.state() != ReplicaState::Unhealthy {
                    log_result(&container, &services.store.scan_metadata(&container));
                }
            }
        });
    }
}

/// Checks the replica index of EC replicas once after startup, since an earlier release may have
/// stored cells under the wrong one.
fn verify_replica_indexes(node: &Node, services: &Services) {
    for container in services.store.containers().iter().take_while(|_| !node.stop.is_cancelled()) {
        log_result(
            container,
            &services.store.verify_replica_index(container).map(|()| Scanned::Sound),
        );
    }
}

/// Whether a replica is on disk and CLOSED or QUASI_CLOSED, and so can be scanned.
fn is_settled(container: &Container) -> bool {
    container.is_on_disk()
        && matches!(container.state(), ReplicaState::Closed | ReplicaState::QuasiClosed)
}

/// Returns the time since a replica's last data scan.
fn age(container: &Container) -> Duration {
    let last = UNIX_EPOCH + Duration::from_millis(container.last_scan());
    // A scan that a wrong clock has dated in the future must not delay the next until then.
    SystemTime::now().duration_since(last).unwrap_or_else(|ahead| ahead.duration())
}

/// Scans the replicas of a volume that are due, least recently scanned first.
fn scan_due(node: &Node, services: &Services, volume: &Arc<Volume>) {
    let interval = node.settings.scanner.data_interval;
    let mut due = services.store.containers();
    due.retain(|container| {
        Arc::ptr_eq(container.volume(), volume)
            && is_settled(container)
            && age(container) >= interval
    });
    due.sort_by_key(|container| container.last_scan());
    for container in due {
        if volume.is_failed() || node.stop.is_cancelled() {
            return;
        }
        scan(node, services, &container, node.settings.scanner.bytes_per_second);
    }
}

/// Scans a replica's data at `rate` bytes per second; 0 means no limit. Returns whether the scan
/// completed.
pub fn scan(node: &Node, services: &Services, container: &Arc<Container>, rate: u64) -> bool {
    let scanned = scan_with_progress(node, services, container, rate, &|_| ());
    matches!(scanned, Ok(Scanned::Sound | Scanned::Corrupt(_)))
}

fn scan_with_progress(
    node: &Node,
    services: &Services,
    container: &Arc<Container>,
    rate: u64,
    progress: &dyn Fn(u64),
) -> Result<Scanned, StoreError> {
    let pace = DiskThrottle::new(rate);
    let scanned = services.store.scan_data(container, &|bytes| {
        let goes_on = pace.wait(bytes, || !node.stop.is_cancelled());
        progress(bytes);
        goes_on
    });
    let ScannerMetrics { scanned: count, bytes, unhealthy, .. } = &node.scanner;
    count.inc();
    bytes.add(pace.bytes());
    if matches!(scanned, Ok(Scanned::Corrupt(_))) {
        unhealthy.inc();
    }
    log_result(container, &scanned);
    scanned
}

fn log_result(container: &Container, scanned: &Result<Scanned, StoreError>) {
    let container = container.id();
    match scanned {
        Ok(Scanned::Sound | Scanned::Stopped) => {}
        Ok(Scanned::Corrupt(what)) => {
            tracing::error!(%container, what, "the scanner found a corrupt container")
        }
        Err(error) => tracing::warn!(%container, %error, "failed to scan container"),
    }
}

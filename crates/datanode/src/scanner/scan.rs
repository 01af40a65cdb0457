//! When which container is read.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use container_store::{Container, ReplicaState, Scanned, StoreError, Volume};

use super::ScannerMetrics;
use crate::background::every;
use crate::node::{Node, Services};
use crate::throttle::DiskThrottle;

/// How often it is looked for containers that are due, at most and at least.
const LOOK: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));
/// How often containers are looked for that were closed, or could not be read.
const ERRANDS: Duration = Duration::from_secs(5);
/// How often the reports of readers and the requests of operators are looked at.
const REQUESTS: Duration = Duration::from_secs(1);

/// Starts all of it; it ends with the node.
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
    let is_verified = AtomicBool::new(false);
    every(node, services, REQUESTS, move |node, services| {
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
    every(node, services, REQUESTS, |_, services| services.dispatcher.verify_reported_chunks());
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

/// Once after a start: an earlier release may have stored cells under another replica index.
fn verify_replica_indexes(node: &Node, services: &Services) {
    for container in services.store.containers().iter().take_while(|_| !node.stop.is_cancelled()) {
        log_result(
            container,
            &services.store.verify_replica_index(container).map(|()| Scanned::Sound),
        );
    }
}

/// It takes no writes, and is good as far as anybody knows.
fn is_settled(container: &Container) -> bool {
    container.is_on_disk()
        && matches!(container.state(), ReplicaState::Closed | ReplicaState::QuasiClosed)
}

/// How long ago it was read.
fn age(container: &Container) -> Duration {
    let last = UNIX_EPOCH + Duration::from_millis(container.last_scan());
    // A scan that a wrong clock has dated in the future must not delay the next until then.
    SystemTime::now().duration_since(last).unwrap_or_else(|ahead| ahead.duration())
}

/// The containers of a disk that are due, the longest unread first.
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

/// Reads a container at so many bytes a second; 0 is without limit. Returns whether it got to the end.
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

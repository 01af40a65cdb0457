//! Registers the metrics of all parts of a datanode.

use std::sync::Arc;

use ozone_metrics::{Records, Registry};

use crate::node::{Node, Services};

/// Registers all metric sources of a datanode with `registry`.
pub fn register(registry: &Registry, node: &Arc<Node>) {
    if let Some(audit) = node.audit.clone() {
        registry.register(move |records| audit.collect(records));
    }
    let seen = Arc::clone(node);
    registry.register(move |records| {
        let mut heartbeats = records.record("HeartbeatMetrics");
        heartbeats.timer_ms("Heartbeat", &seen.heartbeats.took);
        heartbeats.counter("HeartbeatFailures", seen.heartbeats.failures.get());
        heartbeats.counter("LateCommands", seen.commands.late.get());
        let Some(services) = seen.services() else { return };
        let failures = services.store.volumes().iter().map(|it| it.failed_deletions()).sum();
        services.dispatcher.metrics.collect(records, services.store.deletion_backlog(), failures);
        seen.replication.collect(records);
        seen.scanner.collect(records);
        seen.disk_balancer.collect(records);
        volumes(records, &seen, &services);
        services.raft.collect(records);
    });
}

fn volumes(records: &mut Records, node: &Node, services: &Services) {
    let uuid = node.identity.lock().id.to_string();
    for report in services.store.storage_reports() {
        let path = &report.storage_location;
        let mut volume = records.record(&format!("VolumeInfoMetrics-{path}"));
        volume.context("ozone").tag("datanodeUuid", &uuid).tag("storageDirectory", path);
        volume.tag("volumeState", if report.failed() { "FAILED" } else { "NORMAL" });
        volume.gauge("OzoneCapacity", report.capacity.unwrap_or(0));
        volume.gauge("OzoneUsed", report.scm_used.unwrap_or(0));
        volume.gauge("OzoneAvailable", report.remaining.unwrap_or(0));
        volume.gauge("Committed", report.committed.unwrap_or(0));
    }
    for volume in services.store.volumes() {
        let path = volume.root().display();
        let name = format!("VolumeIOStats-{path}");
        let mut record = records.record_as("VolumeIOStats", &name);
        volume.collect(record.tag("storageDirectory", path));
    }
}

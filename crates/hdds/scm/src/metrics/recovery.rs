//! Metrics of backups, and of block deletions deferred by a hold or a protected backup.

use hdds_proto::recovery::Response;
use ozone_metrics::{Kind, Records};

pub fn collect(recovery: &Response, records: &mut Records) {
    let mut record = records.record("SCMRecoveryMetrics");
    record.gauge("DeletionHolds", recovery.state.holds.len());
    record.gauge(
        "ProtectedBackups",
        recovery.state.protections.iter().filter(|it| it.is_backup()).count(),
    );
    record.gauge("ProtectedBlocks", recovery.protected_blocks);
    record.gauge("ProtectedBytes", recovery.protected_bytes);
    for service in &recovery.state.services {
        let Some(backup) = service.newest_backup.as_ref().filter(|it| it.taken_ms > 0) else {
            continue;
        };
        let seconds = recovery.now_ms.saturating_sub(backup.taken_ms) / 1_000;
        let label = ("service", &*service.id);
        record.labelled("NewestBackupAgeSeconds", Kind::Gauge, label, seconds as f64);
    }
}

//! The OM's metrics, under Java Ozone's names.

use std::ops::ControlFlow;
use std::sync::Arc;

use multiraft::Role;
use om_core::tables;
use om_proto::Type;
use ozone_daemon::audit::AuditLog;
use ozone_metrics::{CallTable, Counter, Gauge, Rate, Record, Records, Registry};

use crate::service::Context;
use crate::service::conversion::ConversionMetrics;
use crate::service::deleting_metrics::DeletingMetrics;
use crate::write_metrics::WriteMetrics;

/// The metrics of one OM.
pub(crate) struct OmMetrics {
    /// Requests by type.
    pub calls: Arc<CallTable>,
    /// The time to prepare a write on the leader (`PreExecuteLatencyNs`).
    pub prepare: Rate,
    /// The time from proposing a write to its response (`SubmitToRatisLatencyNs`).
    pub submit: Rate,
    pub writes: WriteMetrics,
    pub deleting: DeletingMetrics,
    pub open_keys: OpenKeyMetrics,
    pub uploads: UploadMetrics,
    pub trash: TrashMetrics,
    pub conversions: ConversionMetrics,
    /// The snapshot schedules that failed in their last round.
    pub overdue_schedules: parking_lot::Mutex<Vec<ozone_http::diagnosis::Finding>>,
}

/// Clean-up of keys that stayed open (`numOpenKey…` of `OMMetrics`), as the leader sees it.
#[derive(Default)]
pub(crate) struct OpenKeyMetrics {
    pub requests: Counter,
    pub submitted: Counter,
    pub deleted: Counter,
    pub cleaned: Counter,
    pub hsync_cleaned: Counter,
    pub last_round_ms: Gauge,
    pub fails: Counter,
}

impl OpenKeyMetrics {
    fn collect(&self, om: &mut Record<'_>) {
        om.counter("NumOpenKeyDeleteRequests", self.requests.get());
        om.counter("NumOpenKeyDeleteRequestFails", self.fails.get());
        om.counter("NumOpenKeysSubmittedForDeletion", self.submitted.get());
        om.counter("NumOpenKeysDeleted", self.deleted.get());
        om.counter("NumOpenKeysCleaned", self.cleaned.get());
        om.counter("NumOpenKeysHSyncCleaned", self.hsync_cleaned.get());
    }
}

/// Clean-up of multipart uploads (`numExpiredMPU…` of `OMMetrics`), as the leader sees it.
#[derive(Default)]
pub(crate) struct UploadMetrics {
    pub requests: Counter,
    pub submitted: Counter,
    pub aborted: Counter,
    pub parts: Counter,
    pub fails: Counter,
}

impl UploadMetrics {
    fn collect(&self, om: &mut Record<'_>) {
        om.counter("NumExpiredMPUAbortRequests", self.requests.get());
        om.counter("NumExpiredMPUAbortRequestFails", self.fails.get());
        om.counter("NumExpiredMPUSubmittedForAbort", self.submitted.get());
        om.counter("NumExpiredMPUAborted", self.aborted.get());
        om.counter("NumExpiredMPUPartsAborted", self.parts.get());
    }
}

/// What the trash emptier did (`numTrash…` of `OMMetrics`).
#[derive(Default)]
pub(crate) struct TrashMetrics {
    pub active_cycles: Counter,
    pub roots_enqueued: Counter,
    pub roots_processed: Counter,
    pub list_status: Counter,
    pub renames: Counter,
    pub deletes: Counter,
    pub atomic_renames: Counter,
    pub atomic_deletes: Counter,
    pub files_renames: Counter,
    pub files_deletes: Counter,
    pub write_requests: Counter,
    pub fails: Counter,
}

impl TrashMetrics {
    fn collect(&self, om: &mut Record<'_>) {
        om.counter("NumTrashActiveCycles", self.active_cycles.get());
        om.counter("NumTrashRootsEnqueued", self.roots_enqueued.get());
        om.counter("NumTrashRootsProcessed", self.roots_processed.get());
        om.counter("NumTrashListStatus", self.list_status.get());
        om.counter("NumTrashRenames", self.renames.get());
        om.counter("NumTrashDeletes", self.deletes.get());
        om.counter("NumTrashAtomicDirRenames", self.atomic_renames.get());
        om.counter("NumTrashAtomicDirDeletes", self.atomic_deletes.get());
        om.counter("NumTrashFilesRenames", self.files_renames.get());
        om.counter("NumTrashFilesDeletes", self.files_deletes.get());
        om.counter("NumTrashWriteRequests", self.write_requests.get());
        om.counter("NumTrashFails", self.fails.get());
    }
}

impl Default for OmMetrics {
    fn default() -> Self {
        let calls = om_core::Operation::calls().map(|(number, name)| (number, name.to_owned()));
        Self {
            calls: CallTable::new("OmClientProtocol", calls),
            prepare: Rate::default(),
            submit: Rate::default(),
            writes: WriteMetrics::default(),
            deleting: DeletingMetrics::default(),
            open_keys: OpenKeyMetrics::default(),
            uploads: UploadMetrics::default(),
            trash: TrashMetrics::default(),
            conversions: ConversionMetrics::default(),
            overdue_schedules: parking_lot::Mutex::default(),
        }
    }
}

/// Registers the OM's metric collectors, except those of the RPC server and the double buffer.
pub(crate) fn register(registry: &Registry, context: &Context, audit: Option<Arc<AuditLog>>) {
    let seen = context.clone();
    registry.register(move |records| seen.collect(records));
    if let Some(audit) = audit {
        registry.register(move |records| audit.collect(records));
    }
    let raft = context.raft.server.clone();
    registry.register(move |records| raft.collect(records));
    let tables = context.tables.current.clone();
    registry.register(move |records| {
        let mut rocks = records.plain("rocksdb_om_db", bean("Rocksdb_om.db"));
        for (name, value) in tables.get().store().gauges() {
            rocks.gauge(&name, value);
        }
    });
}

fn bean(name: &str) -> String {
    format!("Hadoop:service=OzoneManager,name={name}")
}

/// Names of `OMMetrics` and the requests that each counts.
const OPERATIONS: [(&str, &[Type]); 37] = [
    ("VolumeCreates", &[Type::CreateVolume]),
    ("VolumeUpdates", &[Type::SetVolumeProperty]),
    ("VolumeInfos", &[Type::InfoVolume]),
    ("VolumeCheckAccesses", &[Type::CheckVolumeAccess]),
    ("VolumeDeletes", &[Type::DeleteVolume]),
    ("VolumeLists", &[Type::ListVolume]),
    ("BucketCreates", &[Type::CreateBucket]),
    ("BucketInfos", &[Type::InfoBucket]),
    ("BucketUpdates", &[Type::SetBucketProperty]),
    ("BucketDeletes", &[Type::DeleteBucket]),
    ("BucketLists", &[Type::ListBuckets]),
    ("KeyAllocate", &[Type::CreateKey]),
    ("KeyLookup", &[Type::LookupKey, Type::GetKeyInfo]),
    ("KeyRenames", &[Type::RenameKey, Type::RenameKeys]),
    ("KeyDeletes", &[Type::DeleteKey, Type::DeleteKeys]),
    ("KeyLists", &[Type::ListKeys, Type::ListKeysLight]),
    ("KeyCommits", &[Type::CommitKey]),
    ("BlockAllocations", &[Type::AllocateBlock]),
    ("GetServiceLists", &[Type::ServiceList]),
    ("GetFileStatus", &[Type::GetFileStatus]),
    ("CreateDirectory", &[Type::CreateDirectory]),
    ("CreateFile", &[Type::CreateFile]),
    ("LookupFile", &[Type::LookupFile]),
    ("ListStatus", &[Type::ListStatus, Type::ListStatusLight]),
    ("AddAcl", &[Type::AddAcl]),
    ("SetAcl", &[Type::SetAcl]),
    ("GetAcl", &[Type::GetAcl]),
    ("RemoveAcl", &[Type::RemoveAcl]),
    ("SetTime", &[Type::SetTimes]),
    ("InitiateMultipartUploads", &[Type::InitiateMultiPartUpload]),
    ("CommitMultipartUploadParts", &[Type::CommitMultiPartUpload]),
    ("CompleteMultipartUploads", &[Type::CompleteMultiPartUpload]),
    ("AbortMultipartUploads", &[Type::AbortMultiPartUpload]),
    ("ListMultipartUploadParts", &[Type::ListMultiPartUploadParts]),
    ("ListMultipartUploads", &[Type::ListMultipartUploads]),
    ("GetObjectTagging", &[Type::GetObjectTagging]),
    ("PutObjectTagging", &[Type::PutObjectTagging]),
];

/// Latency names of `OMPerformanceMetrics`, with the request types that each measures.
const LATENCIES: [(&str, &[Type]); 6] = [
    ("CreateKeySuccessLatencyNs", &[Type::CreateKey]),
    ("GetKeyInfoLatencyNs", &[Type::GetKeyInfo]),
    ("LookupLatencyNs", &[Type::LookupKey]),
    ("ListKeysLatencyNs", &[Type::ListKeys, Type::ListKeysLight]),
    ("DeleteKeySuccessLatencyNs", &[Type::DeleteKey, Type::DeleteKeys]),
    ("S3VolumeContextLatencyNs", &[Type::GetS3VolumeContext]),
];

/// The maximum number of buckets with per-bucket metrics.
const BUCKETS_SHOWN_MAX: usize = 1_000;

/// Each `Num…Ops` metric with the name prefix of the operations it sums. The other operations
/// belong to the file system.
const GROUPS: [(&str, &str); 3] =
    [("NumVolumeOps", "Volume"), ("NumBucketOps", "Bucket"), ("NumKeyOps", "Key")];

impl Context {
    fn collect(&self, records: &mut Records) {
        let leads = matches!(self.raft.leadership.borrow().role, Role::Leader { .. });
        let mut ha = records.record("OMHAMetrics");
        ha.tag("nodeId", &self.settings.node).gauge("OzoneManagerHALeaderState", leads);
        self.metrics.calls.collect(records);
        self.operations(&mut records.record("OMMetrics"));
        let mut performance = records.record("OMPerformanceMetrics");
        performance.rate_ns("PreExecuteLatencyNs", &self.metrics.prepare);
        performance.rate_ns("SubmitToRatisLatencyNs", &self.metrics.submit);
        performance.rate_ns("DeleteKeyFailureLatencyNs", &self.metrics.writes.failed_deletes);
        performance
            .gauge("OpenKeyCleanupServiceLatencyMs", self.metrics.open_keys.last_round_ms.get());
        self.metrics.deleting.collect_latencies(&mut performance);
        for (name, kinds) in LATENCIES {
            let (mut count, mut nanos) = (0, 0);
            for kind in kinds {
                count += self.metrics.calls.calls((*kind).into());
                nanos += self.metrics.calls.nanos((*kind).into());
            }
            performance.counter(&format!("{name}NumOps"), count);
            performance.gauge(&format!("{name}AvgTime"), nanos.checked_div(count).unwrap_or(0));
        }
        self.buckets(records);
        self.metrics.deleting.collect(records);
    }

    /// Adds the usage and quota metrics of the first [`BUCKETS_SHOWN_MAX`] buckets.
    fn buckets(&self, records: &mut Records) {
        let mut left = BUCKETS_SHOWN_MAX;
        let mut visit = |row: &[u8], value: &[u8]| {
            if let Ok(bucket) = tables::BUCKET.decode(row, value.to_vec().into()) {
                let mut record = records.record("BucketUtilizationMetrics");
                record.context("Bucket metrics");
                record.tag("volumeName", &bucket.volume_name);
                record.tag("bucketName", &bucket.bucket_name);
                let used = bucket.used_bytes();
                let quota = bucket.quota_in_bytes();
                let free = if quota > 0 { quota.saturating_sub_unsigned(used) } else { -1 };
                record.gauge("BucketUsedBytes", used).gauge("BucketQuotaBytes", quota);
                record.gauge("BucketSnapshotUsedBytes", bucket.snapshot_used_bytes());
                record.gauge("BucketAvailableBytes", free);
                record.gauge("BucketQuotaNamespace", bucket.quota_in_namespace());
            }
            left -= 1;
            if left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        let scanned =
            self.tables.look(|ns| ns.scan_prefix(tables::BUCKET.slot, b"", None, &mut visit));
        if let Err(error) = scanned {
            tracing::debug!(%error, "failed to read buckets for metrics");
        }
    }

    fn operations(&self, om: &mut Record<'_>) {
        om.context("dfs");
        let calls = &self.metrics.calls;
        let mut sums = [0; GROUPS.len()];
        for (name, kinds) in OPERATIONS {
            let number = |of: fn(&CallTable, i32) -> u64| -> u64 {
                kinds.iter().map(|kind| of(calls, (*kind).into())).sum()
            };
            let all = number(CallTable::calls);
            om.counter(&format!("Num{name}"), all);
            // As Ozone spells it: NumVolumeCreateFails beside NumVolumeCreates.
            let one = name.strip_suffix('s').filter(|one| !one.ends_with("Statu")).unwrap_or(name);
            om.counter(&format!("Num{one}Fails"), number(CallTable::failures));
            for (sum, (_, prefix)) in sums.iter_mut().zip(GROUPS) {
                *sum += if name.starts_with(prefix) { all } else { 0 };
            }
        }
        for ((name, _), sum) in GROUPS.into_iter().zip(sums) {
            om.counter(name, sum);
        }
        self.metrics.writes.collect(om);
        self.metrics.open_keys.collect(om);
        self.metrics.uploads.collect(om);
        self.metrics.trash.collect(om);
        self.metrics.conversions.collect(om);
        // Flushed rows. Only while the usage tables are rebuilt are they estimated, and then overwrites count too.
        let current = self.tables.current.get();
        let rows = |slot: usize| {
            let counted = om_core::usage::row_count(&**current.store(), slot).ok().flatten();
            counted.or_else(|| current.store().estimated_rows(tables::ALL[slot]).ok()).unwrap_or(0)
        };
        om.gauge("NumVolumes", rows(tables::VOLUME.slot));
        om.gauge("NumBuckets", rows(tables::BUCKET.slot));
        om.gauge("NumDirs", rows(tables::DIRECTORY.slot));
        om.gauge("NumFiles", rows(tables::FILE.slot));
        om.gauge("NumKeys", rows(tables::KEY.slot) + rows(tables::FILE.slot));
    }
}

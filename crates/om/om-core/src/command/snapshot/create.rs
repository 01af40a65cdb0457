//! `CreateSnapshot`: writes the snapshot's row, which begins a new epoch of the bucket.

use chrono::DateTime;
use hdds_proto::convert;
use hdds_types::ReplicationConfig;
use om_proto::{
    CreateSnapshotRequest, CreateSnapshotResponse, SnapshotInfo, SnapshotStatusProto, Status,
};

use super::{bucket_to_manage, real_names};
use crate::FeatureLevel;
use crate::command::{BlocksWanted, Caller, Transaction, Write};
use crate::error::Failure;
use crate::namespace::cache::Applied;
use crate::namespace::layout::Bucket;
use crate::namespace::{Namespace, snapshot_roots};
use crate::rows::{replication, tables};
use crate::rules::snapshots::{self, checkpoints, migration, open_files};

/// The name of a snapshot that is created without one, in UTC.
const DEFAULT_NAME: &str = "s%Y%m%d-%H%M%S%.3f";

impl Write for CreateSnapshotRequest {
    fn prepare(
        &mut self,
        ns: &Namespace<'_>,
        caller: &Caller<'_>,
    ) -> Result<Option<BlocksWanted>, Failure> {
        if !caller.rules.snapshots_enabled {
            let message = "Snapshots are disabled: ozone.filesystem.snapshot.enabled is false";
            return Err(Failure::new(Status::FeatureNotEnabled, message));
        }
        if self.snapshot_name().trim().is_empty() {
            let now = DateTime::from_timestamp_millis(caller.now.cast_signed()).unwrap_or_default();
            self.snapshot_name = Some(now.format(DEFAULT_NAME).to_string());
        }
        let bucket =
            bucket_to_manage((self.volume_name(), self.bucket_name()), "create", ns, caller)?;
        let (count, limit) = (ns.cache().snapshots.read()?.count(), caller.rules.snapshots_max);
        // The OM follows schedules as an administrator.
        let may_rotate = caller.rules.has_admin_rights(caller);
        let new = (&*bucket.info, self.snapshot_name());
        if count >= limit
            && !(may_rotate && snapshots::schedule::is_rotation(ns, new, caller.now, limit)?)
        {
            let message = format!(
                "Snapshot limit of {limit} reached. Cannot create more snapshots. Current snapshots: {count}. Delete some, or raise \
                 ozone.om.fs.snapshot.max.limit"
            );
            return Err(Failure::new(Status::TooManySnapshots, message));
        }
        let random = (caller.random)().first_chunk().copied().unwrap_or_default();
        (self.volume_name, self.bucket_name) = real_names(&bucket);
        self.snapshot_id =
            Some(convert::uuid_proto(uuid::Builder::from_random_bytes(random).into_uuid()));
        self.creation_time = Some(caller.now);
        Ok(None)
    }

    fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let bucket = tx.ns.bucket(self.volume_name(), self.bucket_name())?;
        let row = bucket.flat_row(self.snapshot_name());
        if tx.ns.has(&tables::SNAPSHOT, &row)? {
            return Err(Failure::new(Status::FileAlreadyExists, "Snapshot already exists"));
        }
        let info = new_row(self, &bucket, tx)?;
        let newest = tx.ns.cache().snapshots.read()?.epochs(&bucket.rows(), u64::MAX).next();
        if let Some((epoch, _)) = newest.filter(|(epoch, _)| *epoch >= tx.at.index) {
            let message = format!(
                "Failed to create a snapshot: the log index was set back before {epoch}, that of the newest one"
            );
            return Err(Failure::new(Status::InvalidSnapshotError, message));
        }
        if tx.ns.has_level(FeatureLevel::SNAPSHOTS)
            || snapshots::state_of(tx.ns, &bucket)?.is_some()
        {
            migration::begin(tx, &bucket)?;
        } else {
            checkpoints::create(tx, &bucket, &info)?;
        }
        if tx.ns.has_level(FeatureLevel::INTEGRITY)
            && let Some(measured) = tx.extension().open_files
        {
            open_files::record(tx.ns, &bucket, tx.at.index, &measured)?;
        }
        // The root comes first, because a reader takes no lock and must find it once it has found the snapshot.
        if let Some(id) = info.snapshot_id {
            snapshot_roots::record(tx.ns, &bucket, id, info.creation_time());
        }
        tx.ns.put(&tables::SNAPSHOT, row, &info);
        tx.reply.create_snapshot_response =
            Some(Box::new(CreateSnapshotResponse { snapshot_info: Some(info) }));
        Ok(())
    }
}

fn new_row(
    request: CreateSnapshotRequest,
    bucket: &Bucket,
    tx: &Transaction<'_, '_>,
) -> Result<SnapshotInfo, Failure> {
    let default = bucket
        .info
        .default_replication_config
        .as_ref()
        .and_then(|it| replication::of_default(it).ok().flatten());
    let used = bucket.info.used_bytes();
    // An estimate, as in Java Ozone: keys may have other replication configs than their bucket.
    let referenced = match default.unwrap_or(tx.ns.agreed.default_replication) {
        config @ ReplicationConfig::Ec(ec) => {
            u128::from(used) * u128::from(ec.data) / config.required_nodes() as u128
        }
        config => u128::from(used) / config.required_nodes() as u128,
    };
    let at = bytes::Bytes::from(Applied { term: tx.at.term, index: tx.at.index }.to_row());
    let catalog = tx.ns.cache().snapshots.read()?;
    Ok(SnapshotInfo {
        snapshot_id: request.snapshot_id,
        snapshot_path: Some(format!("{}/{}", request.volume_name(), request.bucket_name())),
        name: request.snapshot_name,
        volume_name: request.volume_name,
        bucket_name: request.bucket_name,
        snapshot_status: Some(SnapshotStatusProto::SnapshotActive.into()),
        creation_time: request.creation_time,
        deletion_time: Some(u64::MAX),
        path_previous_snapshot_id: catalog.newest_of(&bucket.flat_row("")),
        global_previous_snapshot_id: catalog.newest(),
        deep_clean: Some(false),
        sst_filtered: Some(false),
        deep_cleaned_deleted_dir: Some(false),
        referenced_size: referenced.try_into().ok(),
        referenced_replicated_size: Some(used),
        exclusive_size: Some(0),
        exclusive_replicated_size: Some(0),
        exclusive_size_delta_from_dir_deep_cleaning: Some(0),
        exclusive_replicated_size_delta_from_dir_deep_cleaning: Some(0),
        last_transaction_info: Some(at.clone()),
        create_transaction_info: Some(at),
        ..SnapshotInfo::default()
    })
}

//! Determines which snapshots to create and delete according to the snapshot schedules of buckets.

use std::ops::ControlFlow;

use chrono::{DateTime, NaiveDateTime};
use hdds_proto::hdds::KeyValue;
use memchr::memmem::Finder;
use om_proto::snapshot::{SCHEDULE_PROPERTY, Schedule};
use om_proto::{BucketInfo, CreateSnapshotRequest, DeleteSnapshotRequest, OmRequest, Status, Type};
use ozone_db::DbError;
use prost::Message;

use crate::error::OmError;
use crate::namespace::Namespace;
use crate::rows::tables;

/// The name of a scheduled snapshot, in UTC. Retention applies to all snapshots with such a name.
const NAME: &str = "scheduled-%Y%m%d-%H%M%S";

/// Rejects a schedule among the properties of a bucket that is malformed, or retains more than `snapshots_max` snapshots.
pub(crate) fn check(properties: &[KeyValue], snapshots_max: usize) -> Result<(), OmError> {
    let texts = properties.iter().filter(|pair| pair.key == SCHEDULE_PROPERTY).map(KeyValue::value);
    for text in texts.filter(|text| !text.is_empty()) {
        let message = match Schedule::parse(text) {
            Some(Schedule { keep, .. }) if keep as usize <= snapshots_max => continue,
            Some(Schedule { keep, .. }) => format!(
                "A snapshot schedule can keep at most {snapshots_max} snapshots, got {keep}: ozone.om.fs.snapshot.max.limit \
                 applies to all buckets together"
            ),
            None => format!(
                "{SCHEDULE_PROPERTY} must be JSON with everySeconds and keep, both at least 1"
            ),
        };
        return Err(OmError::new(Status::InvalidRequest, message));
    }
    Ok(())
}

/// Whether a new snapshot is the one that its bucket's schedule is due to take, and will replace an older one. It then needs no
/// free slot among the `snapshots_max`, unless as many deleted snapshots of the bucket await their purge.
pub(crate) fn is_rotation(
    ns: &Namespace<'_>,
    (bucket, name): (&BucketInfo, &str),
    now: u64,
    snapshots_max: usize,
) -> Result<bool, DbError> {
    let Some(scheduled) = Scheduled::of(bucket) else { return Ok(false) };
    let prefix = tables::flat_key(&bucket.volume_name, &bucket.bucket_name, "");
    let deleted = ns.cache().snapshots.read()?.chain(&prefix).filter(|it| !it.is_active).count();
    Ok(deleted < snapshots_max
        && NaiveDateTime::parse_from_str(name, NAME).is_ok()
        && scheduled.taken(ns)?.len() >= scheduled.schedule.keep as usize
        && scheduled.creation(ns, now)?.is_some())
}

/// A bucket with a schedule.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scheduled {
    /// The name of the volume.
    pub volume: String,
    /// The name of the bucket.
    pub bucket: String,
    schedule: Schedule,
}

/// All buckets with a schedule.
///
/// # Errors
/// The store failed.
pub fn buckets(ns: &Namespace<'_>) -> Result<Vec<Scheduled>, DbError> {
    let (mut found, named) = (Vec::new(), Finder::new(SCHEDULE_PROPERTY));
    ns.scan_prefix(tables::BUCKET.slot, b"/", None, &mut |_, value| {
        let info = named.find(value).and_then(|_| BucketInfo::decode(value).ok());
        found.extend(info.as_ref().and_then(Scheduled::of));
        ControlFlow::Continue(())
    })?;
    Ok(found)
}

impl Scheduled {
    fn of(info: &BucketInfo) -> Option<Self> {
        let property = info.metadata.iter().find(|pair| pair.key == SCHEDULE_PROPERTY)?;
        let schedule =
            Schedule::parse(property.value()).filter(|_| info.source_bucket.is_none())?;
        Some(Self { volume: info.volume_name.clone(), bucket: info.bucket_name.clone(), schedule })
    }

    fn interval_ms(&self) -> u64 {
        self.schedule.every_seconds.saturating_mul(1000)
    }

    /// When the interval after `now` begins, in milliseconds since 1970. Intervals begin at multiples of their length.
    pub fn next_interval(&self, now: u64) -> u64 {
        (now / self.interval_ms() + 1).saturating_mul(self.interval_ms())
    }

    /// The names and creation times of the bucket's active scheduled snapshots, oldest first.
    fn taken(&self, ns: &Namespace<'_>) -> Result<Vec<(String, u64)>, DbError> {
        let prefix = tables::flat_key(&self.volume, &self.bucket, "");
        let catalog = ns.cache().snapshots.read()?;
        let taken = catalog.chain(&prefix).filter(|entry| entry.is_active).filter_map(|entry| {
            let name = str::from_utf8(&entry.row[prefix.len()..]).ok()?;
            NaiveDateTime::parse_from_str(name, NAME).ok().map(|_| (name.to_owned(), entry.created))
        });
        Ok(taken.collect())
    }

    /// The request that creates the snapshot of the current interval; `None` if it exists.
    ///
    /// # Errors
    /// The store failed.
    pub fn creation(&self, ns: &Namespace<'_>, now: u64) -> Result<Option<OmRequest>, DbError> {
        let begun = now - now % self.interval_ms();
        let is_taken = self
            .taken(ns)?
            .last()
            .is_some_and(|(_, created)| (begun..self.next_interval(now)).contains(created));
        let time = DateTime::from_timestamp_millis(now.cast_signed()).filter(|_| !is_taken);
        Ok(time.map(|time| OmRequest {
            cmd_type: Type::CreateSnapshot.into(),
            create_snapshot_request: Some(Box::new(CreateSnapshotRequest {
                volume_name: Some(self.volume.clone()),
                bucket_name: Some(self.bucket.clone()),
                snapshot_name: Some(time.format(NAME).to_string()),
                ..CreateSnapshotRequest::default()
            })),
            ..OmRequest::default()
        }))
    }

    /// The deletions of the oldest snapshots beyond the retention, except those that are being restored.
    ///
    /// # Errors
    /// The store failed.
    pub fn deletions(&self, ns: &Namespace<'_>, now: u64) -> Result<Vec<OmRequest>, DbError> {
        let taken = self.taken(ns)?;
        let excess = taken.len().saturating_sub(self.schedule.keep as usize);
        let request = |(name, _)| OmRequest {
            cmd_type: Type::DeleteSnapshot.into(),
            delete_snapshot_request: Some(Box::new(DeleteSnapshotRequest {
                volume_name: Some(self.volume.clone()),
                bucket_name: Some(self.bucket.clone()),
                snapshot_name: Some(name),
                deletion_time: None,
            })),
            ..OmRequest::default()
        };
        let is_pinned =
            |name: &str| super::pins::is_pinned(ns, (&self.volume, &self.bucket), name, now);
        Ok(taken
            .into_iter()
            .take(excess)
            .filter(|(name, _)| !is_pinned(name))
            .map(request)
            .collect())
    }
}

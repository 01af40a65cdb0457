//! Snapshots of buckets. Their keys are read like any others, under `.snapshot/<name>/`.

mod diff;
mod restore;

use std::collections::BTreeMap;

use compile_once::compile_once;
use om_proto::snapshot::SCHEDULE_PROPERTY;
use om_proto::{
    CreateSnapshotRequest, DeleteSnapshotRequest, ListSnapshotRequest, OmRequest,
    RenameSnapshotRequest, SnapshotInfo, SnapshotInfoRequest, SnapshotStatusProto, Type,
};

pub use diff::{DiffEntry, DiffJob, DiffKind, DiffPage, JobStatus, SnapshotPair};
pub use om_proto::snapshot::Schedule;
pub use restore::{Extraneous, RestoreSummary};

use crate::{Bucket, ClientError, OzoneClient};

/// A read-only, point-in-time image of a bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Snapshot {
    /// The volume of the snapshot's bucket.
    pub volume: String,
    /// The bucket of which this is a snapshot; never a link.
    pub bucket: String,
    /// The snapshot's name, unique within its bucket.
    pub name: String,
    /// The snapshot's UUID, which a rename does not change.
    pub id: String,
    /// The creation time, in milliseconds since 1970.
    pub creation_time: i64,
    /// False if the snapshot is deleted but not purged yet.
    pub is_active: bool,
    /// The estimated size of the snapshot's keys, in bytes.
    pub referenced_size: u64,
    /// The bucket's replicated usage when the snapshot was created, in bytes.
    pub referenced_replicated_size: u64,
    /// The data bytes that deleting the snapshot would free.
    pub exclusive_size: u64,
    /// The disk bytes, including replication, that deleting the snapshot would free.
    pub exclusive_replicated_size: u64,
    /// [`OzoneClient::snapshot`] found too many changes to compute the exclusive sizes. They are those last computed in the
    /// background, as always in a listing.
    pub is_size_outdated: bool,
}

impl Snapshot {
    fn from_wire(info: Option<SnapshotInfo>) -> Result<Self, ClientError> {
        let info = info.ok_or(ClientError::Malformed("snapshotInfo"))?;
        Ok(Self {
            id: info
                .snapshot_id
                .as_ref()
                .map(hdds_proto::convert::uuid)
                .unwrap_or_default()
                .to_string(),
            creation_time: info.creation_time().cast_signed(),
            is_active: info.snapshot_status() == SnapshotStatusProto::SnapshotActive,
            referenced_size: info.referenced_size(),
            referenced_replicated_size: info.referenced_replicated_size(),
            exclusive_size: info
                .exclusive_size()
                .saturating_add(info.exclusive_size_delta_from_dir_deep_cleaning()),
            exclusive_replicated_size: info
                .exclusive_replicated_size()
                .saturating_add(info.exclusive_replicated_size_delta_from_dir_deep_cleaning()),
            is_size_outdated: false,
            volume: info.volume_name.unwrap_or_default(),
            bucket: info.bucket_name.unwrap_or_default(),
            name: info.name.unwrap_or_default(),
        })
    }
}

impl Bucket {
    /// Returns the bucket's snapshot schedule, if it has one.
    pub fn snapshot_schedule(&self) -> Option<Schedule> {
        Schedule::parse(self.metadata.get(SCHEDULE_PROPERTY)?)
    }
}

fn request(kind: Type) -> OmRequest {
    OmRequest { cmd_type: kind.into(), ..OmRequest::default() }
}

fn some(text: &str) -> Option<String> {
    Some(text.to_owned())
}

impl OzoneClient {
    /// Creates a snapshot. Without a name, the Ozone Manager names it after the time.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn create_snapshot(
        &self,
        volume: &str,
        bucket: &str,
        name: Option<&str>,
    ) -> Result<Snapshot, ClientError> {
        let (volume_name, bucket_name, snapshot_name) =
            (some(volume), some(bucket), name.and_then(some));
        let body =
            CreateSnapshotRequest { volume_name, bucket_name, snapshot_name, ..Default::default() };
        let mut response = self
            .om
            .submit(OmRequest {
                create_snapshot_request: Some(Box::new(body)),
                ..request(Type::CreateSnapshot)
            })
            .await?;
        Snapshot::from_wire(
            response.create_snapshot_response.take().and_then(|it| it.snapshot_info),
        )
    }

    /// Deletes a snapshot. Its space is reclaimed in the background.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn delete_snapshot(
        &self,
        volume: &str,
        bucket: &str,
        name: &str,
    ) -> Result<(), ClientError> {
        let body = DeleteSnapshotRequest {
            volume_name: some(volume),
            bucket_name: some(bucket),
            snapshot_name: some(name),
            deletion_time: None,
        };
        self.om
            .submit(OmRequest {
                delete_snapshot_request: Some(Box::new(body)),
                ..request(Type::DeleteSnapshot)
            })
            .await
            .map(drop)
    }

    /// Renames a snapshot, if `ozone.om.snapshot.rename.allowed` is set.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn rename_snapshot(
        &self,
        volume: &str,
        bucket: &str,
        old: &str,
        new: &str,
    ) -> Result<(), ClientError> {
        let body = RenameSnapshotRequest {
            volume_name: some(volume),
            bucket_name: some(bucket),
            snapshot_old_name: some(old),
            snapshot_new_name: some(new),
            rename_time: None,
        };
        self.om
            .submit(OmRequest {
                rename_snapshot_request: Some(Box::new(body)),
                ..request(Type::RenameSnapshot)
            })
            .await
            .map(drop)
    }

    /// Looks up a snapshot by name.
    ///
    /// # Errors
    /// See [`ClientError`].
    #[compile_once]
    pub async fn snapshot(
        &self,
        volume: &str,
        bucket: &str,
        name: &str,
    ) -> Result<Snapshot, ClientError> {
        let body = SnapshotInfoRequest {
            volume_name: some(volume),
            bucket_name: some(bucket),
            snapshot_name: some(name),
        };
        let mut response = self
            .om
            .submit(OmRequest {
                snapshot_info_request: Some(Box::new(body)),
                ..request(Type::GetSnapshotInfo)
            })
            .await?;
        let is_size_outdated = response.message() == om_proto::snapshot::SIZE_OUTDATED;
        let info = response.snapshot_info_response.take().and_then(|it| it.snapshot_info);
        Ok(Snapshot { is_size_outdated, ..Snapshot::from_wire(info)? })
    }

    /// The snapshots of a bucket whose names have a prefix and come after `start`, by name, at most `limit`. Deleted ones that are not
    /// purged yet are included.
    ///
    /// # Errors
    /// See [`ClientError`].
    #[compile_once]
    pub async fn list_snapshots(
        &self,
        volume: &str,
        bucket: &str,
        prefix: &str,
        start: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Snapshot>, ClientError> {
        let (mut found, mut start) = (Vec::new(), start.and_then(some));
        while found.len() < limit {
            let body = ListSnapshotRequest {
                volume_name: some(volume),
                bucket_name: some(bucket),
                prefix: some(prefix),
                prev_snapshot: start.clone(),
                max_list_result: Some(
                    u32::try_from(limit - found.len())
                        .unwrap_or(u32::MAX)
                        .min(self.settings.list_page),
                ),
            };
            let mut response = self
                .om
                .submit(OmRequest {
                    list_snapshot_request: Some(Box::new(body)),
                    ..request(Type::ListSnapshot)
                })
                .await?;
            let page = response.list_snapshot_response.take().unwrap_or_default();
            for info in page.snapshot_info {
                found.push(Snapshot::from_wire(Some(info))?);
            }
            if page.last_snapshot <= start {
                break;
            }
            start = page.last_snapshot;
        }
        Ok(found)
    }

    /// Sets the snapshot schedule of a bucket, or removes it. Its snapshots stay when it is removed.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn set_snapshot_schedule(
        &self,
        volume: &str,
        bucket: &str,
        schedule: Option<Schedule>,
    ) -> Result<(), ClientError> {
        let value = schedule.map(Schedule::to_text).unwrap_or_default();
        self.set_bucket_metadata(
            volume,
            bucket,
            BTreeMap::from([(SCHEDULE_PROPERTY.to_owned(), value)]),
        )
        .await
    }
}

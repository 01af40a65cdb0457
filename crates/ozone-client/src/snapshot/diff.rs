//! The differences between two snapshots, which the Ozone Manager computes in a job.

use std::time::Duration;

use om_proto::{
    CancelSnapshotDiffRequest, ListSnapshotDiffJobRequest, OmRequest, SnapshotDiffRequest,
    SubmitSnapshotDiffRequest, Type,
};

pub use om_proto::diff_report_entry_proto::DiffTypeProto as DiffKind;
pub use om_proto::snapshot_diff_response::JobStatusProto as JobStatus;

use super::{request, some};
use crate::{ClientError, OzoneClient};

/// Two snapshots of a bucket, in either order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SnapshotPair<'a> {
    /// The volume that contains the bucket.
    pub volume: &'a str,
    /// The bucket to which both snapshots belong.
    pub bucket: &'a str,
    /// The name of the snapshot that the diff starts from.
    pub from: &'a str,
    /// The name of the snapshot that `from` is compared with.
    pub to: &'a str,
}

impl<'a> SnapshotPair<'a> {
    /// Identifies the diff from snapshot `from` to snapshot `to` of a bucket.
    pub fn new(volume: &'a str, bucket: &'a str, from: &'a str, to: &'a str) -> Self {
        Self { volume, bucket, from, to }
    }
}

macro_rules! body {
    ($message:ident, $pair:ident $(, $field:ident: $value:expr)*) => {
        Some(Box::new({
            let mut body = $message::default();
            (body.volume_name, body.bucket_name) = (some($pair.volume), some($pair.bucket));
            (body.from_snapshot, body.to_snapshot) = (some($pair.from), some($pair.to));
            $(body.$field = $value;)*
            body
        }))
    };
}

/// One change in a snapshot diff report.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DiffEntry {
    /// Whether the path was created, modified, renamed or deleted.
    pub kind: DiffKind,
    /// Relative to the bucket: in the second snapshot for a creation, otherwise in the first.
    pub path: String,
    /// The new path of a rename.
    pub target: Option<String>,
}

/// The state of a job, and a page of its report if it is done.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DiffPage {
    /// The status of the diff job.
    pub status: JobStatus,
    /// The changes on this page of the report.
    pub entries: Vec<DiffEntry>,
    /// The token for requesting the next page, if there is one.
    pub next_token: Option<String>,
    /// How long to wait before polling the job again.
    pub wait: Duration,
    /// Why the job failed.
    pub reason: Option<String>,
}

/// A snapshot diff job, as listed by the Ozone Manager.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DiffJob {
    /// The volume that contains the bucket.
    pub volume: String,
    /// The bucket to which both snapshots belong.
    pub bucket: String,
    /// The name of the snapshot that the diff starts from.
    pub from: String,
    /// The name of the snapshot that `from` is compared with.
    pub to: String,
    /// The status of the diff job.
    pub status: JobStatus,
}

impl OzoneClient {
    /// Starts the job of a pair, unless it is in progress or done. Returns the Ozone Manager's message.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn submit_snapshot_diff(
        &self,
        pair: SnapshotPair<'_>,
    ) -> Result<String, ClientError> {
        let submit_snapshot_diff_request = body!(SubmitSnapshotDiffRequest, pair);
        let mut response = self
            .om
            .submit(OmRequest { submit_snapshot_diff_request, ..request(Type::SubmitSnapshotDiff) })
            .await?;
        Ok(response
            .submit_snapshot_diff_response
            .take()
            .and_then(|it| it.response)
            .unwrap_or_default())
    }

    /// Returns a page of a submitted diff job's report: the first page, or the one that `token`
    /// names.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn snapshot_diff(
        &self,
        pair: SnapshotPair<'_>,
        token: Option<&str>,
        page_size: u32,
    ) -> Result<DiffPage, ClientError> {
        let snapshot_diff_request = body!(SnapshotDiffRequest, pair, token: token.and_then(some), page_size: Some(page_size));
        let mut response = self
            .om
            .submit(OmRequest { snapshot_diff_request, ..request(Type::SnapshotDiff) })
            .await?;
        let response = *response
            .snapshot_diff_response
            .take()
            .ok_or(ClientError::Malformed("snapshotDiffResponse"))?;
        let (status, wait) = (
            response.job_status(),
            Duration::from_millis(response.wait_time_in_ms().try_into().unwrap_or(0)),
        );
        let report = response.snapshot_diff_report.unwrap_or_default();
        let entries = report.diff_list.into_iter().map(|entry| DiffEntry {
            kind: entry.diff_type(),
            path: entry.source_path.unwrap_or_default(),
            target: entry.target_path,
        });
        let next_token = report.token.filter(|token| !token.is_empty());
        Ok(DiffPage {
            status,
            entries: entries.collect(),
            next_token,
            wait,
            reason: response.reason,
        })
    }

    /// Cancels the job of a pair. Returns the Ozone Manager's message.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn cancel_snapshot_diff(
        &self,
        pair: SnapshotPair<'_>,
    ) -> Result<String, ClientError> {
        let cancel_snapshot_diff_request = body!(CancelSnapshotDiffRequest, pair);
        let mut response = self
            .om
            .submit(OmRequest { cancel_snapshot_diff_request, ..request(Type::CancelSnapshotDiff) })
            .await?;
        Ok(response
            .cancel_snapshot_diff_response
            .take()
            .and_then(|it| it.reason)
            .unwrap_or_default())
    }

    /// Lists the snapshot diff jobs of a bucket, optionally only those with the named status.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_snapshot_diff_jobs(
        &self,
        volume: &str,
        bucket: &str,
        status: Option<&str>,
    ) -> Result<Vec<DiffJob>, ClientError> {
        let (mut jobs, mut start) = (Vec::new(), None);
        loop {
            let body = ListSnapshotDiffJobRequest {
                volume_name: volume.to_owned(),
                bucket_name: bucket.to_owned(),
                job_status: some(status.unwrap_or_default()),
                list_all: Some(status.is_none()),
                prev_snapshot_diff_job: start.clone(),
                max_list_result: Some(self.settings.list_page),
            };
            let list_snapshot_diff_job_request = Some(Box::new(body));
            let mut response = self
                .om
                .submit(OmRequest {
                    list_snapshot_diff_job_request,
                    ..request(Type::ListSnapshotDiffJobs)
                })
                .await?;
            let page = response.list_snapshot_diff_job_response.take().unwrap_or_default();
            jobs.extend(page.snapshot_diff_job.into_iter().map(|job| DiffJob {
                status: job.status(),
                volume: job.volume.unwrap_or_default(),
                bucket: job.bucket.unwrap_or_default(),
                from: job.from_snapshot.unwrap_or_default(),
                to: job.to_snapshot.unwrap_or_default(),
            }));
            if page.last_snapshot_diff_job <= start {
                return Ok(jobs);
            }
            start = page.last_snapshot_diff_job;
        }
    }
}

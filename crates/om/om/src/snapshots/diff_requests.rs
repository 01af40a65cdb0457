//! `SubmitSnapshotDiff`, `SnapshotDiff`, `CancelSnapshotDiff` and `ListSnapshotDiffJobs`.
//!
//! A request waits a moment for its job, so that most clients get the report at once and do not sleep.

use std::time::Duration;

use hadoop_rpc::server::CallContext;
use om_core::command::{self, snapshot::diff};
use om_core::snapshots::diff::{Entry, Pair};
use om_core::{Failure, OmError};
use om_proto::snapshot_diff_response::JobStatusProto as JobStatus;
use om_proto::{
    CancelSnapshotDiffResponse, ListSnapshotDiffJobRequest, ListSnapshotDiffJobResponse, OmRequest,
    OmResponse, SnapshotDiffJobProto, SnapshotDiffReportProto, SnapshotDiffRequest,
    SnapshotDiffResponse, Status, SubmitSnapshotDiffResponse, Type,
};

use super::diff_jobs::{DiffJobs, State};
use crate::parts::Service;

/// How long a request waits for its job.
const JOB_WAIT: Duration = Duration::from_secs(2);
/// The retry delay returned to a client whose job is in progress, in milliseconds.
const RETRY_MS: i64 = 500;
/// Digits of the position in a token, after one for the kind of its entry.
const TOKEN_DIGITS: usize = 20;

macro_rules! pair_of {
    ($service:expr, $caller:expr, $body:expr) => {{
        let (bucket, snapshots) = (
            ($body.volume_name(), $body.bucket_name()),
            ($body.from_snapshot(), $body.to_snapshot()),
        );
        $service
            .tables
            .look(|ns| diff::pair(bucket, snapshots, ns, &$caller))
            .map_err(Failure::into_error)?
    }};
}

fn body<T>(body: Option<&T>) -> Result<&T, OmError> {
    body.ok_or_else(|| {
        OmError::new(Status::InvalidRequest, "The snapshot diff request has no body")
    })
}

impl Service {
    pub(crate) async fn snapshot_diff(
        &self,
        context: &CallContext,
        request: &OmRequest,
    ) -> Result<Box<OmResponse>, OmError> {
        let caller = self.access.sender(request, context);
        let (jobs, mut reply) = (&self.diff_jobs, command::reply_to(request));
        match request.cmd_type() {
            Type::SubmitSnapshotDiff => {
                let body = body(request.submit_snapshot_diff_request.as_deref())?;
                let response = Some(submit(jobs, pair_of!(self, caller, body)).await);
                reply.submit_snapshot_diff_response =
                    Some(Box::new(SubmitSnapshotDiffResponse { response }));
            }
            Type::CancelSnapshotDiff => {
                let body = body(request.cancel_snapshot_diff_request.as_deref())?;
                let reason = Some(cancel(jobs, &pair_of!(self, caller, body)).to_owned());
                reply.cancel_snapshot_diff_response =
                    Some(Box::new(CancelSnapshotDiffResponse { reason }));
            }
            Type::ListSnapshotDiffJobs => {
                let body = body(request.list_snapshot_diff_job_request.as_deref())?;
                let bucket = self.tables.look(|ns| {
                    diff::listed_bucket((&body.volume_name, &body.bucket_name), ns, &caller)
                });
                let listed = list(jobs, bucket.map_err(Failure::into_error)?.names(), body)?;
                reply.list_snapshot_diff_job_response = Some(Box::new(listed));
            }
            _ => {
                let body = body(request.snapshot_diff_request.as_deref())?;
                reply.snapshot_diff_response =
                    Some(Box::new(report(jobs, pair_of!(self, caller, body), body).await?));
            }
        }
        Ok(reply)
    }
}

fn status_of(state: &State) -> JobStatus {
    match state {
        State::InProgress => JobStatus::InProgress,
        State::Done(_) => JobStatus::Done,
        State::Failed(_) => JobStatus::Failed,
        State::Cancelled => JobStatus::Cancelled,
        State::Rejected => JobStatus::Rejected,
    }
}

fn reason_of(state: &State) -> Option<String> {
    match state {
        State::Failed(reason) => Some(reason.clone()),
        _ => None,
    }
}

/// Submits a diff job, and returns the status text in Java Ozone's wording, which scripts match.
async fn submit(jobs: &DiffJobs, pair: Pair) -> String {
    if pair.from.id() == pair.to.id() {
        return "Cannot submit diff between same snapshots.".to_owned();
    }
    let (job, previous) = jobs.submit(pair);
    job.wait(JOB_WAIT).await;
    let wait = jobs.settings.wait.as_millis();
    let mut text = String::new();
    if let Some(state) = &previous {
        let reason =
            reason_of(state).map(|reason| format!(", reason: {reason}")).unwrap_or_default();
        text = format!(
            "Previous snapshot diff attempt found. Status: {}{reason}.\n",
            status_of(state).as_str_name()
        );
    }
    text + &match previous {
        Some(State::Done(_)) => "Please get the report using --get-report option.\n".to_owned(),
        Some(State::InProgress) => {
            format!("Please get the report using --get-report option in {wait} ms.\n")
        }
        _ => format!(
            "Submitting a new job. Please retry after {wait} ms using --get-report option to get the report.\n"
        ),
    }
}

fn cancel(jobs: &DiffJobs, pair: &Pair) -> &'static str {
    let Some(job) = jobs.find(pair) else {
        return "Snapshot diff job doesn't exist for given parameters.";
    };
    if job.cancel() {
        return "Snapshot diff job has been cancelled.";
    }
    match job.state() {
        State::Done(_) => "Snapshot diff job has already completed.",
        State::Failed(_) => "Snapshot diff job has been failed.",
        State::Cancelled | State::InProgress => "Snapshot diff job has been cancelled already.",
        State::Rejected => "Snapshot diff job is not in cancellable state.Current status: REJECTED",
    }
}

fn list(
    jobs: &DiffJobs,
    bucket: (&str, &str),
    request: &ListSnapshotDiffJobRequest,
) -> Result<ListSnapshotDiffJobResponse, OmError> {
    let invalid = || {
        OmError::new(Status::InternalError, format!("Invalid job status: {}", request.job_status()))
    };
    let wanted = match request.list_all() {
        true => None,
        false => Some(
            JobStatus::from_str_name(&request.job_status().to_uppercase()).ok_or_else(invalid)?,
        ),
    };
    let mut found = jobs.of_bucket(bucket, request.prev_snapshot_diff_job());
    found.retain(|(_, job)| wanted.is_none_or(|wanted| wanted == status_of(&job.state())));
    let count = request
        .max_list_result
        .filter(|count| *count > 0)
        .map_or(usize::MAX, |count| count as usize);
    let last_snapshot_diff_job = (found.len() > count).then(|| found[count - 1].0.clone());
    let listed = found.into_iter().take(count).map(|(key, job)| {
        let state = job.state();
        SnapshotDiffJobProto {
            creation_time: Some(job.created),
            job_id: Some(key),
            status: Some(status_of(&state).into()),
            volume: Some(bucket.0.to_owned()),
            bucket: Some(bucket.1.to_owned()),
            from_snapshot: job.pair.from.info.name.clone(),
            to_snapshot: job.pair.to.info.name.clone(),
            message: reason_of(&state),
            total_diff_entries: Some(match &state {
                State::Done(report) => report.replayable().len() as u64,
                _ => 0,
            }),
            ..SnapshotDiffJobProto::default()
        }
    });
    Ok(ListSnapshotDiffJobResponse { snapshot_diff_job: listed.collect(), last_snapshot_diff_job })
}

/// The file systems and older clients send both deprecated flags. Their request starts the job, and they get the entries as Java Ozone
/// orders them: DistCp has its own order, and its own temporary names.
#[expect(deprecated, reason = "the flags tell the two kinds of clients apart")]
async fn report(
    jobs: &DiffJobs,
    pair: Pair,
    request: &SnapshotDiffRequest,
) -> Result<SnapshotDiffResponse, OmError> {
    let starts_job = request.force_full_diff.is_some() && request.disable_native_diff.is_some();
    let mut page = SnapshotDiffReportProto {
        volume_name: request.volume_name.clone(),
        bucket_name: request.bucket_name.clone(),
        from_snapshot: request.from_snapshot.clone(),
        to_snapshot: request.to_snapshot.clone(),
        ..SnapshotDiffReportProto::default()
    };
    let response = |page, status: JobStatus, wait_ms, reason| SnapshotDiffResponse {
        snapshot_diff_report: Some(page),
        job_status: Some(status.into()),
        wait_time_in_ms: Some(wait_ms),
        reason,
        sub_status: None,
    };
    if pair.from.id() == pair.to.id() {
        return Ok(response(page, JobStatus::Done, 0, None));
    }
    let Some(job) = (if starts_job { Some(jobs.submit(pair).0) } else { jobs.find(&pair) }) else {
        return Ok(response(
            page,
            JobStatus::NotFound,
            jobs.settings.wait.as_millis().try_into().unwrap_or(i64::MAX),
            None,
        ));
    };
    let state = job.wait(JOB_WAIT).await;
    let wait_ms = match &state {
        State::Done(report) => {
            let size =
                Some(request.page_size() as usize).filter(|size| *size > 0).unwrap_or(usize::MAX);
            let entries = if starts_job { &report.entries } else { report.replayable() };
            fill(&mut page, entries, request.token(), size.min(jobs.settings.page_max))?;
            0
        }
        // Return an error, because a client that starts the job by this request would retry
        // forever.
        State::Failed(reason) if starts_job => {
            return Err(OmError::new(Status::InternalError, reason));
        }
        State::Failed(_) | State::Cancelled => 0,
        State::InProgress | State::Rejected => RETRY_MS,
    };
    Ok(response(page, status_of(&state), wait_ms, reason_of(&state)))
}

fn fill(
    page: &mut SnapshotDiffReportProto,
    entries: &[Entry],
    token: &str,
    size: usize,
) -> Result<(), OmError> {
    let start = position(token.trim(), entries.len())
        .map_err(|message| OmError::new(Status::InternalError, message))?;
    let end = start.saturating_add(size).min(entries.len());
    page.diff_list = entries[start..end].iter().map(Entry::to_proto).collect();
    page.token = entries.get(end).map(|next| format!("{}{end:0TOKEN_DIGITS$}", next.rank()));
    Ok(())
}

/// Returns the entry index at which the page of a continuation token begins.
fn position(token: &str, count: usize) -> Result<usize, String> {
    if token.is_empty() {
        return Ok(0);
    }
    let digits =
        token.strip_prefix(['1', '2', '3', '4']).filter(|digits| digits.len() == TOKEN_DIGITS);
    match digits.and_then(|digits| digits.parse().ok()) {
        Some(position) if position < count => Ok(position),
        Some(position) => Err(format!(
            "Index (given: {position}) should be a number >= 0 and < totalDiffEntries: {count}."
        )),
        None => Err(
            "Passed token is invalid. Use the token of the previous page, or none for the first."
                .to_owned(),
        ),
    }
}

#[cfg(test)]
mod tests {
    use om_proto::diff_report_entry_proto::DiffTypeProto;

    use super::*;

    #[test]
    fn tokens_lead_through_all_entries_and_others_are_rejected() {
        let entries: Vec<_> = (0..5)
            .map(|n| Entry { kind: DiffTypeProto::Create, path: n.to_string(), target: None })
            .collect();
        let (mut page, mut paths) = (SnapshotDiffReportProto::default(), String::new());
        for expected in [Some("300000000000000000002"), Some("300000000000000000004"), None] {
            let token = page.token().to_owned();
            fill(&mut page, &entries, &token, 2).unwrap();
            paths.extend(page.diff_list.iter().map(|entry| entry.source_path()));
            assert_eq!(page.token.as_deref(), expected);
        }
        assert_eq!(paths, "01234");
        for token in ["9", "x", "ü", "300000000000000000005", "399999999999999999999"] {
            assert!(fill(&mut page, &entries, token, 2).is_err(), "{token}");
        }
    }
}

//! `ozone sh snapshot diff` and `listDiff`.

use clap::Args;
use ozone_cli::address::Address;
use ozone_cli::failure::Failure;
use ozone_client::OzoneClient;
use ozone_client::snapshot::{DiffEntry, DiffKind, DiffPage, JobStatus, SnapshotPair};
use serde_json::{Value, json};

use super::super::Session;
use super::super::bucket::AddressArg;

/// Options of `diff`.
#[derive(Args, Debug)]
pub struct DiffArgs {
    #[command(flatten)]
    pub(super) at: AddressArg,
    /// The first snapshot
    #[arg(value_name = "fromSnapshot")]
    from: String,
    /// The second snapshot
    #[arg(value_name = "toSnapshot")]
    to: String,
    /// Print a page of the report of a submitted job
    #[arg(short = 'r', long)]
    get_report: bool,
    /// Continue at the token that the previous page printed
    #[arg(short, long, value_name = "token")]
    token: Option<String>,
    /// Entries of a page
    #[arg(short, long, value_name = "pageSize", default_value_t = 1000)]
    page_size: u32,
    /// Cancel the job
    #[arg(short, long, conflicts_with = "get_report")]
    cancel: bool,
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
    /// Accepted for compatibility
    #[arg(long, alias = "ffd", hide = true)]
    force_full_diff: bool,
    /// Accepted for compatibility
    #[arg(long, alias = "dnld", hide = true)]
    disable_native_libs_diff: bool,
}

/// Options of `listDiff`.
#[derive(Args, Debug)]
pub struct ListArgs {
    #[command(flatten)]
    pub(super) at: AddressArg,
    /// List the jobs with this status: in_progress, done, failed, rejected or cancelled
    #[arg(long, value_name = "jobStatus", default_value = "in_progress")]
    job_status: String,
    /// List the jobs with any status
    #[arg(long)]
    all_status: bool,
    /// Maximum number of results
    #[arg(short, long, value_name = "limit", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..), conflicts_with = "all")]
    length: u32,
    /// List all results
    #[arg(short, long)]
    all: bool,
    /// Start the listing after the job that compares these snapshots
    #[arg(short, long, value_name = "from:to")]
    start: Option<String>,
}

pub(super) async fn run(
    session: &Session,
    client: &OzoneClient,
    address: &Address,
    args: &DiffArgs,
) -> Result<(), Failure> {
    let pair = SnapshotPair::new(&address.volume, &address.bucket, &args.from, &args.to);
    if args.cancel {
        return session.print(&client.cancel_snapshot_diff(pair).await?);
    }
    if !args.get_report {
        return session.print(&client.submit_snapshot_diff(pair).await?);
    }
    let page = client.snapshot_diff(pair, args.token.as_deref(), args.page_size).await?;
    if args.json {
        session.print_json(&to_json(pair, &page))
    } else {
        session.print(&to_text(pair, &page))
    }
}

fn label(entry: &DiffEntry) -> &'static str {
    match entry.kind {
        DiffKind::Create => "+",
        DiffKind::Modify => "M",
        DiffKind::Delete => "-",
        DiffKind::Rename => "R",
    }
}

fn to_text(pair: SnapshotPair<'_>, page: &DiffPage) -> String {
    let (status, wait) = (page.status.as_str_name(), page.wait.as_millis());
    match page.status {
        JobStatus::Done => {}
        JobStatus::NotFound => {
            return "No snapshot diff job found. Job may not have been submitted or was removed during cleanup.\nSubmit a new snapshot \
                    diff job without using the --get-report option.\n"
                .to_owned();
        }
        JobStatus::Failed => {
            let reason = page.reason.as_deref().unwrap_or("no reason was given");
            return format!(
                "Snapshot diff job is FAILED due to '{reason}'. Please submit it again.\n"
            );
        }
        JobStatus::Cancelled => return "Snapshot diff job has been CANCELLED.\n".to_owned(),
        JobStatus::Queued | JobStatus::InProgress | JobStatus::Rejected => {
            return format!("Snapshot diff job is {status}. Please retry after {wait} ms.\n");
        }
    }
    let mut text =
        format!("Difference between snapshot: {} and snapshot: {}\n", pair.from, pair.to);
    for entry in &page.entries {
        let target =
            entry.target.as_ref().map(|target| format!(" -> ./{target}")).unwrap_or_default();
        text += &format!("{}\t./{}{target}\n", label(entry), entry.path);
    }
    if let Some(token) = &page.next_token {
        text += &format!("Next token: {token}");
    }
    text
}

fn to_json(pair: SnapshotPair<'_>, page: &DiffPage) -> Value {
    let entries = page.entries.iter().map(|entry| {
        let mut value =
            json!({"diffType": label(entry), "sourcePath": format!("./{}", entry.path)});
        if let Some(target) = &entry.target {
            value["targetPath"] = format!("./{target}").into();
        }
        value
    });
    let mut report = json!({
        "volumeName": pair.volume,
        "bucketName": pair.bucket,
        "fromSnapshot": pair.from,
        "toSnapshot": pair.to,
        "diffList": entries.collect::<Value>(),
    });
    if let Some(token) = &page.next_token {
        report["nextToken"] = token.as_str().into();
    }
    let mut value = json!({"snapshotDiffReport": report, "jobStatus": page.status.as_str_name()});
    if !page.wait.is_zero() {
        value["waitTimeInMs"] = u64::try_from(page.wait.as_millis()).unwrap_or(u64::MAX).into();
    }
    if let Some(reason) = page.reason.as_deref().filter(|reason| !reason.is_empty()) {
        value["reason"] = reason.into();
    }
    value
}

pub(super) async fn list(
    session: &Session,
    client: &OzoneClient,
    address: &Address,
    args: &ListArgs,
) -> Result<(), Failure> {
    let status = Some(args.job_status.as_str()).filter(|_| !args.all_status);
    let jobs = client.list_snapshot_diff_jobs(&address.volume, &address.bucket, status).await?;
    let mut jobs = jobs.iter();
    if let Some(start) = &args.start {
        let found = jobs.find(|job| start.split_once(':') == Some((&job.from, &job.to)));
        found.ok_or_else(|| {
            Failure::new(format!("No listed job compares the snapshots {start}."))
        })?;
    }
    let listed = jobs.take(if args.all { usize::MAX } else { args.length as usize }).map(|job| {
        json!({
            "volumeName": job.volume,
            "bucketName": job.bucket,
            "fromSnapshot": job.from,
            "toSnapshot": job.to,
            "jobStatus": job.status.as_str_name(),
        })
    });
    session.print_json(&listed.collect())
}

//! `ozone sh bucket convert`: starts, shows and cancels the conversion of a bucket's keys, which the Ozone Manager runs.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use om_proto::conversion::{Count, Job, PROPERTY};
use ozone_cli::address::Kind;
use ozone_cli::failure::Failure;
use ozone_cli::json::instant;
use ozone_client::{Bucket, OzoneClient};
use serde_json::json;

use super::Session;
use super::bucket::{self, AddressArg};
use super::options::ReplicationOptions;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Options of `convert`.
#[derive(Args, Debug)]
pub struct ConvertArgs {
    #[command(flatten)]
    at: AddressArg,
    #[command(flatten)]
    replication: ReplicationOptions,
    /// Convert only keys whose names have this prefix
    #[arg(short, long, value_name = "prefix", allow_hyphen_values = true)]
    prefix: Option<String>,
    /// Copy at most so many bytes per second, e.g. 20MB; ozonide.om.conversion.bandwidth applies too
    #[arg(long, value_name = "size", value_parser = bandwidth)]
    bandwidth: Option<u64>,
    /// Print the progress until the conversion has finished
    #[arg(short, long)]
    wait: bool,
    /// Show the latest conversion instead of starting one
    #[arg(long, conflicts_with_all = ["kind", "replication", "prefix", "bandwidth"])]
    status: bool,
    /// Stop the conversion; converted keys stay converted
    #[arg(long, conflicts_with_all = ["kind", "replication", "prefix", "bandwidth", "wait", "status", "json"])]
    cancel: bool,
    /// Print the progress as JSON
    #[arg(long)]
    json: bool,
}

fn bandwidth(text: &str) -> Result<u64, String> {
    let size = ozone_config::parse_size(text.trim().trim_end_matches("/s"));
    size.ok_or_else(|| "expected a size such as 20MB".to_owned())
}

fn job_of(bucket: &Bucket) -> Option<Job> {
    Job::parse(bucket.metadata.get(PROPERTY)?)
}

fn path(bucket: &Bucket) -> String {
    format!("/{}/{}", bucket.volume, bucket.name)
}

pub(super) fn run(session: &Session, args: &ConvertArgs) -> Result<(), Failure> {
    args.replication.check()?;
    let address = session.address(&args.at.address, Kind::Bucket, 0)?;
    let client = session.client(&address)?;
    session.block_on(async {
        let bucket = bucket::find(&client, &address).await?;
        let path = path(&bucket);
        if let Some((volume, source)) = &bucket.source {
            return Err(Failure::new(format!(
                "{path} is a link; convert its source /{volume}/{source}"
            )));
        }
        let job = job_of(&bucket);
        if args.cancel {
            let job = job.filter(|job| job.finished.is_none());
            let job =
                job.ok_or_else(|| Failure::new(format!("No conversion of {path} is running")))?;
            set(&client, &bucket, String::new()).await?;
            return session
                .print(&format!("Cancelled the conversion after {}", text(job.converted)));
        }
        let job = match args.status {
            true => job.ok_or_else(|| Failure::new(format!("Bucket {path} has no conversion")))?,
            false => start(session, &client, &bucket, args).await?,
        };
        follow(session, &client, &bucket, job, args).await
    })
}

async fn set(client: &OzoneClient, bucket: &Bucket, job: String) -> Result<(), Failure> {
    let changed = BTreeMap::from([(PROPERTY.to_owned(), job)]);
    Ok(client.set_bucket_metadata(&bucket.volume, &bucket.name, changed).await?)
}

async fn current(client: &OzoneClient, bucket: &Bucket) -> Result<Job, Failure> {
    let job = job_of(&client.bucket(&bucket.volume, &bucket.name).await?);
    job.ok_or_else(|| Failure::new(format!("The conversion of {} was cancelled", path(bucket))))
}

/// Repeating the command of a running job goes on with that job.
async fn start(
    session: &Session,
    client: &OzoneClient,
    bucket: &Bucket,
    args: &ConvertArgs,
) -> Result<Job, Failure> {
    let path = path(bucket);
    let target = args.replication.given(session)?.or(bucket.replication).ok_or_else(|| {
        Failure::new(format!(
            "Bucket {path} has no replication config; name the target, e.g. --type EC --replication rs-3-2-1024k"
        ))
    })?;
    if target.required_nodes() == 1 {
        eprintln!("Warning: {target} keeps one replica; the loss of one disk loses converted keys");
    }
    let prefix = args.prefix.clone().unwrap_or_default();
    let job = Job::new(target, prefix, args.bandwidth.unwrap_or(0));
    if let Some(running) = job_of(bucket).filter(|job| job.started > 0 && job.finished.is_none()) {
        if (&running.replication, &running.prefix) != (&job.replication, &job.prefix) {
            let message = format!(
                "Another conversion of {path} is running; see --status, or stop it with --cancel"
            );
            return Err(Failure::new(message));
        }
        if args.bandwidth.is_none_or(|bandwidth| bandwidth == running.bandwidth) {
            return Ok(running);
        }
    }
    set(client, bucket, job.to_text()).await?;
    if let Ok(job) = current(client, bucket).await
        && job.started > 0
    {
        return Ok(job);
    }
    set(client, bucket, String::new()).await?;
    Err(Failure::new("This Ozone Manager does not support conversions; use `ozone sh key rewrite`"))
}

async fn follow(
    session: &Session,
    client: &OzoneClient,
    bucket: &Bucket,
    mut job: Job,
    args: &ConvertArgs,
) -> Result<(), Failure> {
    let mut shown = None;
    while args.wait && job.finished.is_none() {
        if !args.json && shown.as_ref() != Some(&job) {
            session.print(&progress(bucket, &job))?;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        shown = Some(std::mem::replace(&mut job, current(client, bucket).await?));
    }
    match args.json {
        true => session.print_json(&to_json(&job))?,
        false => session.print(&progress(bucket, &job))?,
    }
    match left_out(&job) {
        0 => Ok(()),
        keys => Err(Failure::new(format!(
            "{keys} keys were not converted; the Ozone Manager's log names those that failed. Remove the cause, then run the command again"
        ))),
    }
}

/// Keys that a finished job has not converted.
fn left_out(job: &Job) -> u64 {
    job.finished.and(job.total).map_or(0, |total| total.keys.saturating_sub(job.converted.keys))
}

fn state(job: &Job) -> &'static str {
    match job {
        _ if left_out(job) > 0 => "INCOMPLETE",
        Job { finished: Some(_), .. } => "FINISHED",
        Job { error: Some(_), .. } => "WAITING",
        Job { total: None, .. } => "COUNTING",
        _ => "RUNNING",
    }
}

fn text(count: Count) -> String {
    format!("{} keys ({:.1} MB)", count.keys, count.bytes as f64 / f64::from(1 << 20))
}

fn progress(bucket: &Bucket, job: &Job) -> String {
    let mut line = format!("{} {}/{} to {}", state(job), path(bucket), job.prefix, job.replication);
    if let Some(total) = job.total {
        line += &format!(": converted {} of {}", text(job.converted), text(total));
    }
    if job.prefix.starts_with('/') && job.total.is_some_and(|total| total.keys == 0) {
        line += "; key names usually have no leading slash";
    }
    if let Some(error) = &job.error {
        line += &format!("; {error}");
    }
    line
}

fn to_json(job: &Job) -> serde_json::Value {
    let time = |ms: u64| instant(ms.cast_signed());
    json!({
        "state": state(job),
        "replication": job.replication,
        "prefix": job.prefix,
        "bandwidth": job.bandwidth,
        "startTime": time(job.started),
        "finishTime": job.finished.map(time),
        "converted": job.converted,
        "total": job.total,
        "error": job.error,
    })
}

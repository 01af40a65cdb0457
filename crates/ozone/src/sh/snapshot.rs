//! `ozone sh snapshot`.

mod diff;

use std::time::Duration;

use clap::{Args, Subcommand};
use ozone_cli::address::{Address, Kind};
use ozone_cli::failure::Failure;
use ozone_cli::output::stderr_line;
use ozone_client::OzoneClient;
use ozone_client::snapshot::{Extraneous, Schedule, Snapshot};
use serde_json::{Value, json};

use super::Session;
use super::bucket::{self, AddressArg};
use super::options::ListOptions;

/// The units in which an interval is printed, in seconds.
const UNITS: [(&str, u64); 4] = [("d", 86_400), ("h", 3600), ("m", 60), ("s", 1)];

/// `ozone sh snapshot`.
#[derive(Args, Debug)]
pub struct SnapshotArgs {
    /// What to do.
    #[command(subcommand)]
    pub command: SnapshotCommand,
}

/// Its commands.
#[derive(Subcommand, Debug)]
pub enum SnapshotCommand {
    /// Create a snapshot of a bucket
    Create {
        #[command(flatten)]
        at: AddressArg,
        /// Its name; the default is the time
        #[arg(value_name = "snapshotName")]
        name: Option<String>,
    },
    /// Delete a snapshot
    Delete(Named),
    /// Rename a snapshot; requires ozone.om.snapshot.rename.allowed
    Rename {
        #[command(flatten)]
        snapshot: Named,
        /// Its new name
        #[arg(value_name = "snapshotNewName")]
        new: String,
    },
    /// Describe a snapshot; exclusiveSize is what deleting it would free
    Info(Named),
    /// List the snapshots of a bucket
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        at: AddressArg,
        #[command(flatten)]
        list: ListOptions,
    },
    /// Compare two snapshots: submit the job, then print its report with --get-report
    #[command(visible_alias = "snapshotDiff")]
    Diff(diff::DiffArgs),
    /// List the diff jobs of a bucket
    #[command(name = "listDiff", visible_alias = "lsDiff", aliases = ["listDiffJob", "lsDiffJob"])]
    ListDiff(diff::ListArgs),
    /// Restore a key, a directory or the whole bucket from a snapshot, without copying data
    Restore(RestoreArgs),
    /// Show or set the schedule by which the Ozone Manager takes snapshots of a bucket
    Schedule(ScheduleArgs),
}

/// A snapshot.
#[derive(Args, Debug)]
pub struct Named {
    #[command(flatten)]
    at: AddressArg,
    /// Name of the snapshot
    #[arg(value_name = "snapshotName")]
    name: String,
}

/// Options of `restore`.
#[derive(Args, Debug)]
pub struct RestoreArgs {
    #[command(flatten)]
    snapshot: Named,
    /// A key or directory, relative to the bucket; the default is the whole bucket
    #[arg(value_name = "path")]
    path: Option<String>,
    /// Also delete what the snapshot does not have
    #[arg(long)]
    delete: bool,
}

/// Options of `schedule`.
#[derive(Args, Debug)]
pub struct ScheduleArgs {
    #[command(flatten)]
    at: AddressArg,
    /// The interval, e.g. 15m, 1h or 7d
    #[arg(long, value_name = "duration", value_parser = interval, requires = "keep")]
    every: Option<Duration>,
    /// How many scheduled snapshots to retain; older ones are deleted
    #[arg(long, value_name = "count", value_parser = clap::value_parser!(u32).range(1..), requires = "every")]
    keep: Option<u32>,
    /// Remove the schedule; its snapshots stay
    #[arg(long, conflicts_with_all = ["every", "keep"])]
    clear: bool,
}

fn interval(text: &str) -> Result<Duration, String> {
    let text: String = text.split_whitespace().collect();
    if text.ends_with('M') {
        return Err("M may mean months or minutes; write 30d or 1min".to_owned());
    }
    let text = text.to_lowercase();
    let seconds =
        [("w", 7 * 86_400), ("min", 60)].iter().chain(&UNITS).find_map(|(unit, seconds)| {
            text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(*seconds)
        });
    let interval = seconds.filter(|seconds| *seconds > 0).map(Duration::from_secs);
    interval.ok_or_else(|| {
        "expected a whole number of at least 1 with the unit s, m, min, h, d or w, such as 15m"
            .to_owned()
    })
}

/// Runs a command of `ozone sh snapshot`.
///
/// # Errors
/// What to print, and the exit code.
pub fn run(session: &Session, command: &SnapshotCommand) -> Result<(), Failure> {
    use SnapshotCommand as Command;
    let at = match command {
        Command::Create { at, .. }
        | Command::List { at, .. }
        | Command::Schedule(ScheduleArgs { at, .. }) => at,
        Command::Delete(snapshot)
        | Command::Info(snapshot)
        | Command::Rename { snapshot, .. }
        | Command::Restore(RestoreArgs { snapshot, .. }) => &snapshot.at,
        Command::Diff(args) => &args.at,
        Command::ListDiff(args) => &args.at,
    };
    let address = session.address(&at.address, Kind::Bucket, 0)?;
    let client = session.client(&address)?;
    session.block_on(execute(session, &client, &address, command)).map_err(
        |failure| match failure {
            // Its second line is the cause.
            Failure::Failed { line, .. } if line.starts_with("INVALID_SNAPSHOT_ERROR") => {
                stderr_line!("{line}");
                Failure::Said
            }
            other => other,
        },
    )
}

fn warn_of_gdpr(bucket: &ozone_client::Bucket) {
    if ozone_client::key::gdpr::is_on(&bucket.metadata) {
        stderr_line!(
            "Warning: /{}/{} enforces GDPR, but a deleted key stays readable until every snapshot that has it is deleted",
            bucket.volume,
            bucket.name
        );
    }
}

async fn execute(
    session: &Session,
    client: &OzoneClient,
    address: &Address,
    command: &SnapshotCommand,
) -> Result<(), Failure> {
    let Address { volume, bucket, .. } = address;
    let if_verbose = |what: String| {
        if session.verbose {
            session.print(&format!("{what} under '{volume}/{bucket}'."))
        } else {
            Ok(())
        }
    };
    match command {
        SnapshotCommand::Create { name, .. } => {
            let created = client.create_snapshot(volume, bucket, name.as_deref()).await?;
            // The snapshot exists, so a failed lookup must not fail the command.
            if let Ok(found) = client.bucket(&created.volume, &created.bucket).await {
                warn_of_gdpr(&found);
            }
            if_verbose(format!("Created snapshot '{}'", created.name))
        }
        SnapshotCommand::Delete(Named { name, .. }) => {
            client.delete_snapshot(volume, bucket, name).await?;
            if_verbose(format!("Deleted snapshot '{name}'"))
        }
        SnapshotCommand::Rename { snapshot: Named { name, .. }, new } => {
            client.rename_snapshot(volume, bucket, name, new).await?;
            if_verbose(format!("Renamed snapshot '{name}' to '{new}'"))
        }
        SnapshotCommand::Info(Named { name, .. }) => {
            let snapshot = client.snapshot(volume, bucket, name).await?;
            if snapshot.is_size_outdated {
                stderr_line!(
                    "Warning: exclusiveSize may be outdated; with this many changes, it is updated in the background"
                );
            }
            session.print_json(&to_json(&snapshot))
        }
        SnapshotCommand::List { list, .. } => {
            let (limit, prefix) = (list.limit()?, list.prefix.as_deref().unwrap_or_default());
            let found =
                client.list_snapshots(volume, bucket, prefix, list.start.as_deref(), limit).await?;
            session.print_json(&found.iter().map(to_json).collect())?;
            if session.verbose {
                stderr_line!("Found : {} snapshots for o3://{volume}/{bucket}", found.len());
            }
            Ok(())
        }
        SnapshotCommand::Diff(args) => diff::run(session, client, address, args).await,
        SnapshotCommand::ListDiff(args) => diff::list(session, client, address, args).await,
        SnapshotCommand::Restore(args) => restore(session, client, address, args).await,
        SnapshotCommand::Schedule(args) => schedule(session, client, address, args).await,
    }
}

fn to_json(snapshot: &Snapshot) -> Value {
    json!({
        "volumeName": snapshot.volume,
        "bucketName": snapshot.bucket,
        "name": snapshot.name,
        "creationTime": snapshot.creation_time,
        "snapshotStatus": if snapshot.is_active { "SNAPSHOT_ACTIVE" } else { "SNAPSHOT_DELETED" },
        "snapshotId": snapshot.id,
        "snapshotPath": format!("{}/{}", snapshot.volume, snapshot.bucket),
        "checkpointDir": format!("-{}", snapshot.id),
        "referencedSize": snapshot.referenced_size,
        "referencedReplicatedSize": snapshot.referenced_replicated_size,
        "exclusiveSize": snapshot.exclusive_size,
        "exclusiveReplicatedSize": snapshot.exclusive_replicated_size,
    })
}

async fn restore(
    session: &Session,
    client: &OzoneClient,
    address: &Address,
    args: &RestoreArgs,
) -> Result<(), Failure> {
    let extraneous = if args.delete { Extraneous::Delete } else { Extraneous::Keep };
    let path = args.path.as_deref().unwrap_or_default();
    let done = client
        .restore_snapshot(&address.volume, &address.bucket, &args.snapshot.name, path, extraneous)
        .await?;
    let deleted = if args.delete { format!(", deleted {}", done.deleted) } else { String::new() };
    session.print(&format!(
        "Restored {} keys and directories ({} bytes){deleted}",
        done.restored, done.bytes
    ))
}

async fn schedule(
    session: &Session,
    client: &OzoneClient,
    address: &Address,
    args: &ScheduleArgs,
) -> Result<(), Failure> {
    let found = bucket::find(client, address).await?;
    let path = format!("/{}/{}", found.volume, found.name);
    if let Some((volume, source)) = &found.source {
        return Err(Failure::new(format!("{path} is a link; use its source /{volume}/{source}")));
    }
    let mut schedule = found.snapshot_schedule();
    if args.clear || args.every.is_some() {
        schedule = args.every.zip(args.keep).map(|(every, keep)| Schedule::new(every, keep));
        client.set_snapshot_schedule(&found.volume, &found.name, schedule).await?;
        if schedule.is_some() {
            warn_of_gdpr(&found);
        }
    }
    let Some(Schedule { every_seconds, keep, .. }) = schedule else {
        return session.print(&format!("{path} has no snapshot schedule"));
    };
    let (unit, seconds) =
        UNITS.into_iter().find(|(_, seconds)| every_seconds % seconds == 0).unwrap_or(("s", 1));
    session.print(&format!(
        "{path}: a snapshot every {}{unit}, the newest {keep} are retained",
        every_seconds / seconds
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_needs_a_unit_and_at_least_a_second() {
        for (text, seconds) in [
            ("1h", 3600),
            (" 15 m ", 900),
            ("30min", 1800),
            ("1w", 604_800),
            ("7d", 604_800),
            ("1s", 1),
        ] {
            assert_eq!(interval(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        for text in ["", "60", "1M", "0s", "-1h", "500ms", "1.5h", "h", "999999999999999999d"] {
            assert!(interval(text).is_err(), "{text}");
        }
    }
}

//! `ozone disk`: block volumes, which `ozone nbd` serves.

use std::sync::Arc;

use block_volume::{BucketStore, DiskError, DiskInfo, Disks, VolumeName};
use chrono::{DateTime, SecondsFormat};
use clap::{Args, Subcommand};
use ozone_cli::address::Address;
use ozone_cli::{Failure, GlobalArgs, Session};
use serde_json::{Value, json};

const DISK: &str = "/VOLUME/BUCKET/NAME";
const DISK_OR_SNAPSHOT: &str = "/VOLUME/BUCKET/NAME[@SNAPSHOT]";

/// Options of `ozone disk`.
#[derive(Args, Debug)]
pub struct DiskArgs {
    #[command(subcommand)]
    command: DiskCommand,
}

#[derive(Subcommand, Debug)]
enum DiskCommand {
    /// Create an empty disk. It takes space only for what is written to it
    Create {
        #[arg(value_name = DISK)]
        disk: String,
        /// Its size, such as 10GB; units are binary
        #[arg(long, value_parser = size)]
        size: u64,
    },
    /// Describe the disks of a bucket
    #[command(visible_alias = "ls")]
    List {
        #[arg(value_name = "/VOLUME/BUCKET")]
        bucket: String,
    },
    /// Describe a disk, with its snapshots and clones
    Info {
        #[arg(value_name = DISK)]
        disk: String,
    },
    /// Change the size of a disk that is not in use
    Resize {
        #[arg(value_name = DISK)]
        disk: String,
        /// Its new size, such as 20GB
        #[arg(long, value_parser = size)]
        size: u64,
        /// Allow a smaller size, which discards the data behind it
        #[arg(long)]
        shrink: bool,
        /// Take the disk away from its server if it is in use
        #[arg(long)]
        force: bool,
    },
    /// Delete a snapshot, or a disk that has no snapshots and clones
    Delete {
        #[arg(value_name = DISK_OR_SNAPSHOT)]
        disk: String,
        /// Delete the disk even if it is in use or corrupt
        #[arg(long)]
        force: bool,
    },
    /// Take a read-only snapshot of a disk, also while it is in use
    Snapshot {
        #[arg(value_name = DISK_OR_SNAPSHOT)]
        disk: String,
        /// The snapshot's name, unless the path has it [default: the time]
        name: Option<String>,
    },
    /// Create a disk that shares the data of a disk or snapshot
    Clone {
        #[arg(value_name = DISK_OR_SNAPSHOT)]
        source: String,
        /// The new disk, in the same bucket: its name or its path
        target: String,
    },
}

fn size(text: &str) -> Result<u64, &'static str> {
    // `GiB` is what other disk tools print.
    let text = text.trim().to_ascii_lowercase().replace("ib", "b");
    ozone_config::parse_size(&text).ok_or("a size is a number with a unit, such as 512MB or 10GB")
}

fn failure(error: DiskError) -> Failure {
    Failure::new(error.to_string())
}

fn parse(text: &str, names_disk: bool) -> Result<Address, Failure> {
    let mut address = Address::parse(text).map_err(Failure::usage)?;
    address.key.truncate(address.key.trim_end_matches('/').len());
    if address.bucket.is_empty() || address.key.is_empty() == names_disk {
        let expected = if names_disk { DISK } else { "/VOLUME/BUCKET" };
        return Err(Failure::usage(format!("The path must be {expected}, got '{text}'")));
    }
    Ok(address)
}

async fn disks_of(session: &Session, address: &Address) -> Result<Disks, Failure> {
    let store = BucketStore::open(session.client(address)?, &address.volume, &address.bucket).await;
    Ok(Disks::new(Arc::new(store.map_err(failure)?)))
}

/// The bucket of a path, and the disk or snapshot in it.
async fn locate(session: &Session, path: &str) -> Result<(Address, Disks, VolumeName), Failure> {
    let address = parse(path, true)?;
    let name = address.key.parse().map_err(failure)?;
    let disks = disks_of(session, &address).await?;
    Ok((address, disks, name))
}

fn disk_name(name: VolumeName) -> Result<String, Failure> {
    match name.snapshot {
        None => Ok(name.disk),
        Some(_) => {
            Err(Failure::usage(format!("'{name}' names a snapshot, and this command takes a disk")))
        }
    }
}

fn time(milliseconds: i64) -> String {
    let time = DateTime::from_timestamp_millis(milliseconds).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

fn describe(address: &Address, info: &DiskInfo) -> Value {
    let snapshots = info.snapshots.iter().map(|snapshot| {
        json!({ "name": snapshot.name, "size": snapshot.size, "creationTime": time(snapshot.creation_time) })
    });
    json!({
        "volumeName": address.volume,
        "bucketName": address.bucket,
        "name": info.name,
        "size": info.size,
        "allocatedBytes": info.allocated_bytes,
        "storedBytes": info.stored_bytes,
        "extents": info.extents,
        "inUse": info.is_in_use,
        "creationTime": time(info.creation_time),
        "parent": info.parent,
        "snapshots": snapshots.collect::<Vec<_>>(),
        "clones": info.clones,
    })
}

/// A disk that cannot be described is listed with the reason.
async fn list(session: &Session, bucket: &str) -> Result<(), Failure> {
    let address = parse(bucket, false)?;
    let disks = disks_of(session, &address).await?;
    let mut rows = Vec::new();
    for name in disks.list().await.map_err(failure)? {
        rows.push(match disks.info(&name).await {
            Ok(info) => describe(&address, &info),
            Err(error) => json!({ "name": name, "error": error.to_string() }),
        });
    }
    session.print_json(&rows.into())
}

async fn snapshot(session: &Session, path: &str, given: Option<String>) -> Result<(), Failure> {
    let (address, disks, name) = locate(session, path).await?;
    if name.snapshot.is_some() && given.is_some() {
        return Err(Failure::usage("The snapshot's name is given twice"));
    }
    let now = || chrono::Utc::now().format("s%Y%m%d-%H%M%S%.3f").to_string();
    let snapshot = name.snapshot.or(given).unwrap_or_else(now);
    disks.snapshot(&name.disk, &snapshot).await.map_err(failure)?;
    session.print(&format!("/{}/{}/{}@{snapshot}", address.volume, address.bucket, name.disk))
}

async fn clone(session: &Session, source: &str, target: &str) -> Result<(), Failure> {
    let (address, disks, source) = locate(session, source).await?;
    let target = match target.contains('/').then(|| parse(target, true)).transpose()? {
        None => target.to_owned(),
        Some(other) if (&other.volume, &other.bucket) == (&address.volume, &address.bucket) => {
            other.key
        }
        Some(_) => return Err(Failure::new("a clone must be in the bucket of its source")),
    };
    disks.clone_disk(&source, &target).await.map_err(failure)
}

async fn execute(session: &Session, command: DiskCommand) -> Result<(), Failure> {
    match command {
        DiskCommand::Create { disk, size } => {
            let (_, disks, name) = locate(session, &disk).await?;
            disks.create(&disk_name(name)?, size).await.map_err(failure)
        }
        DiskCommand::List { bucket } => list(session, &bucket).await,
        DiskCommand::Info { disk } => {
            let (address, disks, name) = locate(session, &disk).await?;
            let info = disks.info(&disk_name(name)?).await.map_err(failure)?;
            session.print_json(&describe(&address, &info))
        }
        DiskCommand::Resize { disk, size, shrink, force } => {
            let (_, disks, name) = locate(session, &disk).await?;
            disks.resize(&disk_name(name)?, size, shrink, force).await.map_err(failure)
        }
        DiskCommand::Delete { disk, force } => {
            let (_, disks, name) = locate(session, &disk).await?;
            disks.delete(&name, force).await.map_err(failure)
        }
        DiskCommand::Snapshot { disk, name } => snapshot(session, &disk, name).await,
        DiskCommand::Clone { source, target } => clone(session, &source, &target).await,
    }
}

/// Runs `ozone disk`.
///
/// # Errors
/// The command failed.
pub fn run(global: &GlobalArgs, args: DiskArgs) -> Result<(), Failure> {
    let session = Session::new(global.configuration()?, global.verbose);
    session.block_on_transfer(Box::pin(execute(&session, args.command)))
}

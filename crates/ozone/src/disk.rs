//! `ozone disk`: block volumes, which `ozone nbd` serves.

mod args;
mod diff;
mod partial_file;

use std::sync::Arc;

use block_volume::{
    BucketStore, DiskError, DiskInfo, Disks, RepairOptions, ResizeOptions, VolumeName,
};
use chrono::{DateTime, SecondsFormat};
use ozone_cli::address::Address;
use ozone_cli::{Failure, GlobalArgs, Session};
use serde_json::{Value, json};

pub use self::args::DiskArgs;
use self::args::{DISK, DiskCommand, EXPORT, SNAPSHOT};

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
    if address.key.contains(':') {
        return Err(Failure::usage(format!(
            "The path must be {DISK} without a token, got '{path}'"
        )));
    }
    let name = address.key.parse().map_err(failure)?;
    let disks = disks_of(session, &address).await?;
    Ok((address, disks, name))
}

async fn locate_disk(session: &Session, path: &str) -> Result<(Address, Disks, String), Failure> {
    let (address, disks, name) = locate(session, path).await?;
    match name.snapshot {
        None => Ok((address, disks, name.disk)),
        Some(_) => {
            Err(Failure::usage(format!("'{name}' names a snapshot, and this command takes a disk")))
        }
    }
}

/// The snapshot that the path or a further argument names.
fn snapshot_name(name: &VolumeName, given: Option<String>) -> Result<String, Failure> {
    match (name.snapshot.clone(), given) {
        (Some(_), Some(_)) => Err(Failure::usage("The snapshot's name is given twice")),
        (in_path, given) => in_path
            .or(given)
            .ok_or_else(|| Failure::usage(format!("The path must be {SNAPSHOT}, got '{name}'"))),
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
        "attached": info.is_attached,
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
    let now = || chrono::Utc::now().format("s%Y%m%d-%H%M%S%.3f").to_string();
    let snapshot = snapshot_name(&name, given.or_else(|| name.snapshot.is_none().then(now)))?;
    disks.snapshot(&name.disk, &snapshot).await.map_err(failure)?;
    session.print(&format!("/{}/{}/{}@{snapshot}", address.volume, address.bucket, name.disk))
}

/// The name of a new disk beside `source`, from that name or its path.
fn target_name(source: &Address, target: String, what: &str) -> Result<String, Failure> {
    match target.contains('/').then(|| parse(&target, true)).transpose()? {
        None => Ok(target),
        Some(other) if (&other.volume, &other.bucket) == (&source.volume, &source.bucket) => {
            Ok(other.key)
        }
        Some(_) => Err(Failure::new(format!("{what} must be in the bucket of its source"))),
    }
}

async fn detach(session: &Session, export: &str) -> Result<(), Failure> {
    let Some((disk, token)) =
        export.trim().rsplit_once(':').filter(|(_, token)| !token.contains('/'))
    else {
        return Err(Failure::usage(format!(
            "The export name must be {EXPORT}, got '{export}'. If it is lost, `attach --force` prints a new one"
        )));
    };
    let (_, disks, name) = locate_disk(session, disk).await?;
    disks.detach(&name, token.parse().map_err(failure)?).await.map_err(failure)
}

async fn repair(session: &Session, disk: &str, options: RepairOptions) -> Result<(), Failure> {
    let (_, disks, name) = locate_disk(session, disk).await?;
    let it = Box::pin(disks.repair(&name, options)).await.map_err(failure)?;
    session.print_json(&json!({
        "corrupt": it.was_corrupt,
        "repaired": it.was_corrupt && !options.dry_run,
        "discardedBytes": it.discarded_bytes,
        "zeroedBytes": it.zeroed_bytes,
        "approximate": it.is_approximate,
    }))
}

async fn execute(session: &Session, command: DiskCommand) -> Result<(), Failure> {
    match command {
        DiskCommand::Create { disk, size } => {
            let (_, disks, name) = locate_disk(session, &disk).await?;
            disks.create(&name, size).await.map_err(failure)
        }
        DiskCommand::List { bucket } => list(session, &bucket).await,
        DiskCommand::Info { disk } => {
            let (address, disks, name) = locate_disk(session, &disk).await?;
            session.print_json(&describe(&address, &disks.info(&name).await.map_err(failure)?))
        }
        DiskCommand::Attach { disk, force } => {
            let (address, disks, name) = locate_disk(session, &disk).await?;
            let token = disks.attach(&name, force).await.map_err(failure)?;
            session.print(&format!("/{}/{}/{name}:{token}", address.volume, address.bucket))
        }
        DiskCommand::Detach { export } => detach(session, &export).await,
        DiskCommand::Resize { disk, size, shrink, force, reconnect } => {
            let ((_, disks, name), mut options) =
                (locate_disk(session, &disk).await?, ResizeOptions::default());
            (options.shrink, options.force, options.reconnect) = (shrink, force, reconnect);
            disks.resize(&name, size, options).await.map_err(failure)
        }
        DiskCommand::Delete { disk, force } => {
            let (_, disks, name) = locate(session, &disk).await?;
            disks.delete(&name, force).await.map_err(failure)
        }
        DiskCommand::Snapshot { disk, name } => snapshot(session, &disk, name).await,
        DiskCommand::Clone { source, target } => {
            let (address, disks, source) = locate(session, &source).await?;
            disks
                .clone_disk(&source, &target_name(&address, target, "a clone")?)
                .await
                .map_err(failure)
        }
        DiskCommand::Flatten { disk } => {
            let (_, disks, name) = locate_disk(session, &disk).await?;
            disks.flatten(&name).await.map_err(failure)
        }
        DiskCommand::Rollback { disk, name: given, force } => {
            let (_, disks, name) = locate(session, &disk).await?;
            disks.rollback(&name.disk, &snapshot_name(&name, given)?, force).await.map_err(failure)
        }
        DiskCommand::Rename { disk, target, force } => {
            let (address, disks, name) = locate_disk(session, &disk).await?;
            disks
                .rename(&name, &target_name(&address, target, "a renamed disk")?, force)
                .await
                .map_err(failure)
        }
        DiskCommand::Diff(args) => diff::list(session, &args).await,
        DiskCommand::ExportDiff { diff, file } => diff::export(session, &diff, &file).await,
        DiskCommand::ImportDiff { file, disk } => diff::import(session, &file, &disk).await,
        DiskCommand::Repair { disk, dry_run, zero_missing, include_unavailable, force } => {
            let mut options = RepairOptions::default();
            (options.dry_run, options.zero_missing) = (dry_run, zero_missing);
            (options.include_unavailable, options.force) = (include_unavailable, force);
            repair(session, &disk, options).await
        }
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

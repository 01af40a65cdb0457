//! `ozone disk diff`, `export-diff` and `import-diff`.

use std::fs::File;
use std::io::{self, BufReader, BufWriter};
use std::path::Path;

use block_volume::Disks;
use ozone_cli::{Failure, Session};
use serde_json::json;

use super::args::DiffArgs;
use super::partial_file::PartialFile;
use super::{failure, locate, locate_disk, snapshot_name};

fn is_standard_stream(file: &Path) -> bool {
    file.as_os_str() == "-"
}

/// Returns the disks of the bucket, the disk's name, and the earlier and later snapshot. `--from` may be a snapshot's name or its path.
async fn resolve<'a>(
    session: &Session,
    args: &'a DiffArgs,
) -> Result<(Disks, String, Option<&'a str>, String), Failure> {
    let (_, disks, name) = locate(session, &args.snapshot).await?;
    let to = snapshot_name(&name, None)?;
    let from = match args.from.as_deref().map(|from| from.split_once('@').unwrap_or(("", from))) {
        Some((disk, _))
            if !disk.is_empty()
                && disk != name.disk
                && !args.snapshot.starts_with(&format!("{disk}@")) =>
        {
            return Err(Failure::usage(format!(
                "--from must name a snapshot of {}, got one of '{disk}'",
                name.disk
            )));
        }
        from => from.map(|(_, snapshot)| snapshot),
    };
    Ok((disks, name.disk, from, to))
}

pub async fn list(session: &Session, args: &DiffArgs) -> Result<(), Failure> {
    let (disks, name, from, to) = resolve(session, args).await?;
    let extents = disks.diff(&name, from, &to).await.map_err(failure)?.into_iter();
    session.print_json(
        &extents
            .map(|it| json!({ "offset": it.offset, "length": it.length, "zero": it.is_hole }))
            .collect(),
    )
}

pub async fn export(session: &Session, args: &DiffArgs, path: &Path) -> Result<(), Failure> {
    let (disks, name, from, to) = resolve(session, args).await?;
    if is_standard_stream(path) {
        return disks
            .export_diff(&name, from, &to, &mut BufWriter::new(io::stdout()))
            .await
            .map_err(failure);
    }
    let failed = |error| Failure::new(format!("failed to write {}: {error}", path.display()));
    let output = PartialFile::create(path).map_err(failed)?;
    disks
        .export_diff(&name, from, &to, &mut BufWriter::new(&output.file))
        .await
        .map_err(failure)?;
    output.finish().map_err(failed)
}

pub async fn import(session: &Session, path: &Path, disk: &str) -> Result<(), Failure> {
    let (_, disks, name) = locate_disk(session, disk).await?;
    if is_standard_stream(path) {
        return disks.import_diff(&name, &mut io::stdin()).await.map_err(failure);
    }
    let file = File::open(path)
        .map_err(|error| Failure::new(format!("failed to read {}: {error}", path.display())))?;
    disks.import_diff(&name, &mut BufReader::new(file)).await.map_err(failure)
}

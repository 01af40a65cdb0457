//! `ozone debug om prefix` (`PrefixParser`).

use std::ops::Bound;

use clap::Args;
use om_core::tables::{self, BUCKET, DIRECTORY, FILE, VOLUME};
use om_proto::{BucketInfo, BucketLayoutProto, DirectoryInfo, KeyInfo, VolumeInfo};
use ozone_cli::{Failure, output};
use ozone_db::Range;

use crate::database::Database;

/// Links that are followed; more of them are taken for a loop.
const LINKS_MAX: usize = 64;

#[derive(Args, Debug)]
pub(super) struct PrefixArgs {
    /// The volume
    #[arg(long, value_name = "volume")]
    volume: String,
    /// The bucket
    #[arg(long, value_name = "bucket")]
    bucket: String,
    /// A directory in the bucket
    #[arg(long, value_name = "filePath")]
    path: String,
}

pub(super) fn run(database: &Database, args: &PrefixArgs) -> Result<(), Failure> {
    let (volume_id, bucket) = resolve(database, args)?;
    if bucket.bucket_layout() != BucketLayoutProto::FileSystemOptimized {
        let layout = bucket.bucket_layout().as_str_name();
        return Err(Failure::new(format!(
            "Error: the bucket layout must be FILE_SYSTEM_OPTIMIZED, got {layout}"
        )));
    }
    let (mut path, mut parent) = (String::new(), bucket.object_id());
    print(
        "BUCKET",
        "/",
        &tables::bucket_key(&bucket.volume_name, &bucket.bucket_name),
        parent,
        None,
    )?;
    let key = |parent, name: &str| tables::path_key(volume_id, bucket.object_id(), parent, name);
    for name in args.path.split('/').filter(|name| !name.is_empty()) {
        let row = key(parent, name);
        let Some(directory) = database.get::<DirectoryInfo>(DIRECTORY.def.name, &row)? else {
            let level = if path.is_empty() { "/" } else { &path };
            output::line(&format!(
                "Given path contains a non-existent directory at:{path}/{name}"
            ))?;
            output::line(&format!("Dumping files and dirs at level:{level}\n"))?;
            break;
        };
        path = format!("{path}/{name}");
        print("INTERMEDIATE_DIRECTORY", &path, &row, directory.object_id, Some(parent))?;
        parent = directory.object_id;
    }
    let from = key(parent, "");
    let to = ozone_db::prefix_end(&from);
    let range = || Range {
        from: Bound::Included(&from[..]),
        to: to.as_deref().map_or(Bound::Unbounded, Bound::Excluded),
    };
    let child = |kind, row: &[u8], id| {
        let name = String::from_utf8_lossy(row.get(from.len()..).unwrap_or_default());
        print(kind, &format!("{path}/{name}"), row, id, Some(parent))
    };
    database.each(DIRECTORY.def.name, range(), |row, found: DirectoryInfo| {
        child("DIRECTORY", row, found.object_id)
    })?;
    database
        .each(FILE.def.name, range(), |row, found: KeyInfo| child("FILE", row, found.object_id()))
}

/// The bucket behind all links, and the object id of its volume.
fn resolve(database: &Database, args: &PrefixArgs) -> Result<(u64, BucketInfo), Failure> {
    let (mut volume, mut bucket) = (args.volume.clone(), args.bucket.clone());
    for _ in 0..LINKS_MAX {
        let owner = database.get::<VolumeInfo>(VOLUME.def.name, &tables::volume_key(&volume))?;
        let owner = owner.ok_or_else(|| Failure::new(format!("Invalid Volume:{volume}")))?;
        let found =
            database.get::<BucketInfo>(BUCKET.def.name, &tables::bucket_key(&volume, &bucket))?;
        let found = found.ok_or_else(|| Failure::new(format!("Invalid Bucket:{bucket}")))?;
        let Some(source) = found.source_volume.clone().zip(found.source_bucket.clone()) else {
            return Ok((owner.object_id(), found));
        };
        (volume, bucket) = source;
    }
    Err(Failure::new(format!("Error: the links of bucket {} form a loop", args.bucket)))
}

fn print(kind: &str, path: &str, row: &[u8], id: u64, parent: Option<u64>) -> Result<(), Failure> {
    let (row, id) = (String::from_utf8_lossy(row), id.cast_signed());
    let parent = parent.map(|id| format!("Parent object Id: {}\n", id.cast_signed()));
    let parent = parent.unwrap_or_default();
    output::line(&format!("Type:{kind}\nPath: {path}\nDB Path: {row}\nObject Id: {id}\n{parent}"))
}

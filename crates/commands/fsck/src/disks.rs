//! Checks that the block volumes have all their keys. The blocks of those keys are checked like any others.

use std::sync::Arc;

use block_volume::{BucketStore, DiskError, Disks, Problem};
use futures_util::{StreamExt, stream};
use om_proto::disks::{DIRECTORY, HEADER, is_name};
use ozone_client::OzoneClient;

use crate::inconsistency::NamespaceFinding;
use crate::report::Report;

const DISKS_AT_ONCE: usize = 4;

/// The volume, bucket and name of a disk.
pub(crate) type DiskPath = [String; 3];

/// Returns the disk whose header is the key at `path`, or `None` for any other key.
pub(crate) fn of_header(path: &str) -> Option<DiskPath> {
    match Vec::from_iter(path.strip_suffix(HEADER)?.split('/'))[..] {
        ["", volume, bucket, DIRECTORY, name, ""] if is_name(name) => {
            Some([volume, bucket, name].map(str::to_owned))
        }
        _ => None,
    }
}

async fn problems(
    client: &OzoneClient,
    [volume, bucket, name]: &DiskPath,
) -> Result<Vec<Problem>, DiskError> {
    Disks::new(Arc::new(BucketStore::open(client.clone(), volume, bucket).await?)).check(name).await
}

fn finding(disk: &str, problem: Problem) -> NamespaceFinding {
    let path = problem.snapshot.map_or_else(|| disk.to_owned(), |it| format!("{disk}@{it}"));
    let verb = if problem.is_repairable { "repair" } else { "delete" };
    let repair = format!("run `ozone disk {verb} {path}`");
    NamespaceFinding {
        kind: "CORRUPT_DISK",
        path,
        detail: problem.detail,
        data_missing: problem.is_data_missing,
        repair,
    }
}

/// Adds the findings for the disks that the scan of the namespace has seen.
pub(crate) async fn check(client: &OzoneClient, report: &mut Report) {
    let disks = std::mem::take(&mut report.disks);
    let check = |disk: DiskPath| async move {
        (format!("/{}", disk.join("/")), problems(client, &disk).await)
    };
    let mut results = stream::iter(disks).map(check).buffered(DISKS_AT_ONCE);
    while let Some((disk, result)) = results.next().await {
        match result {
            Ok(problems) => {
                report.inconsistencies.extend(problems.into_iter().map(|it| finding(&disk, it)))
            }
            Err(DiskError::NotFound(_)) => {}
            Err(error) => report.problems.push(format!("failed to check disk {disk}: {error}")),
        }
    }
    report.conclude();
}

//! Disks on a simulated bucket, in virtual time.

mod disks;
mod memory_store;
mod model;

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use self::memory_store::{Bucket, Process};
use crate::{Disk, Disks, VolumeName};

fn name(text: &str) -> VolumeName {
    text.parse().unwrap()
}

/// Opens a disk or snapshot from a process of its own.
async fn open(bucket: &Arc<Bucket>, text: &str) -> (Arc<Process>, Disk) {
    let process = bucket.process();
    let disk = Disks::new(process.clone()).open(&name(text), Arc::default()).await;
    (process, disk.unwrap_or_else(|error| panic!("{text}: {error}")))
}

async fn close(disk: &Disk) {
    disk.close(&CancellationToken::new()).await.unwrap();
}

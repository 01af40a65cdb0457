//! Disks on a simulated bucket, in virtual time.

mod budget;
mod disks;
mod integrity;
mod memory_store;
mod model;
mod rolling;
mod space;

use std::sync::Arc;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use self::memory_store::{Bucket, Process};
use crate::{Disk, DiskError, Disks, OpenOptions, ResizeOptions, VolumeName};

const SIZE: u64 = 2 << 20;
const BLOCK: u64 = 4096;

async fn with_disk() -> (Arc<Bucket>, Disks) {
    let bucket = Bucket::new(1);
    let disks = Disks::new(bucket.process());
    disks.create("vm", SIZE).await.unwrap();
    (bucket, disks)
}

fn block(fill: u8) -> Bytes {
    vec![fill; BLOCK as usize].into()
}

async fn write_flushed(disk: &Disk, index: u64, fill: u8) {
    disk.write(index * BLOCK, block(fill)).await.unwrap();
    disk.flush().await.unwrap();
}

async fn read_block(disk: &Disk, index: u64) -> Result<Bytes, DiskError> {
    disk.read(index * BLOCK, BLOCK as u32).await
}

fn message<T>(result: Result<T, DiskError>) -> String {
    result.err().expect("it fails").to_string()
}

fn resizing(shrink: bool, force: bool) -> ResizeOptions {
    ResizeOptions { shrink, force, reconnect: false }
}

async fn try_open(
    bucket: &Arc<Bucket>,
    text: &str,
    options: OpenOptions,
) -> Result<Disk, DiskError> {
    Disks::new(bucket.process()).find(&name(text)).await?.open(options).await
}

fn name(text: &str) -> VolumeName {
    text.parse().unwrap()
}

/// Opens a disk or snapshot from a process of its own.
async fn open(bucket: &Arc<Bucket>, text: &str) -> (Arc<Process>, Disk) {
    let process = bucket.process();
    let disk = Disks::new(process.clone())
        .find(&name(text))
        .await
        .unwrap()
        .open(OpenOptions::default())
        .await;
    (process, disk.unwrap_or_else(|error| panic!("{text}: {error}")))
}

async fn close(disk: &Disk) {
    disk.close(&CancellationToken::new(), false).await.unwrap();
}

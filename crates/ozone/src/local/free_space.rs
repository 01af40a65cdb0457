//! Checks that the disk has enough free space for a local cluster before anything is written.
//! Otherwise startup would never finish.

use anyhow::{Context, bail};
use ozone_config::Configuration;

use crate::local::directory::Directory;
use crate::local::site::MIN_FREE_BYTES;

/// A new cluster needs room for the Raft log of a pipeline, and what datanodes leave free. One that exists is started all the same: its objects can
/// be read, and deleted to make room.
///
/// # Errors
/// There is too little room for a new cluster.
pub fn check(directory: &Directory, conf: &Configuration) -> anyhow::Result<()> {
    let path = directory.path();
    let disk = rustix::fs::statvfs(path)
        .with_context(|| format!("failed to get the free space of {}", path.display()))?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    let log_bytes =
        hdds_types::space::log_free_bytes_min(disk.f_blocks.saturating_mul(disk.f_frsize));
    let needed =
        conf.size("ozone.scm.datanode.ratis.volume.free-space.min", log_bytes)? + MIN_FREE_BYTES;
    if free > needed {
        return Ok(());
    }
    let found = format!(
        "the disk of {} has {} MB free, and the cluster needs {} MB",
        path.display(),
        free >> 20,
        needed >> 20
    );
    if directory.is_new() {
        bail!("{found}; free up space, or choose a directory on another disk with --data-dir");
    }
    eprintln!("Note: {found}. Existing objects can be read and deleted; writes may fail.");
    Ok(())
}

//! The directory of a server's journals.

use std::fs::{self, DirBuilder};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use anyhow::Context;
use nix::unistd::geteuid;

use crate::settings::JOURNAL_DIRECTORY;

/// The value of the setting that turns journals off.
const NONE: &str = "none";

fn create(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Creates the default directory, in `/dev/shm`. A journal must outlive only the process, and in memory it neither waits for a disk nor
/// leaves decrypted data on one.
fn in_shared_memory() -> io::Result<PathBuf> {
    let path = PathBuf::from(format!("/dev/shm/ozone-nbd-{}", geteuid()));
    create(&path)?;
    // Any user could have created this name first, so its owner and mode are checked.
    let found = fs::symlink_metadata(&path)?;
    if !found.is_dir() || found.uid() != geteuid().as_raw() || found.mode() & 0o022 != 0 {
        return Err(io::Error::other(format!("other users can write to {}", path.display())));
    }
    Ok(path)
}

/// Creates the journal directory of the server at `address`. Each server of a machine has its own. Returns `None` if there are no journals.
pub fn prepare(setting: &str, address: SocketAddr) -> anyhow::Result<Option<PathBuf>> {
    let root = match setting {
        NONE => None,
        "" => in_shared_memory()
            .inspect_err(|error| tracing::warn!(%error, "failed to create a directory for journals, so writes will be slow; set {JOURNAL_DIRECTORY}"))
            .ok(),
        path => Some(PathBuf::from(path)),
    };
    let Some(path) = root.map(|root| root.join(address.to_string())) else { return Ok(None) };
    create(&path)
        .with_context(|| format!("failed to create {} ({JOURNAL_DIRECTORY})", path.display()))?;
    Ok(Some(path))
}

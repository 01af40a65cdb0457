//! Backups of `om.db` and `scm.db`, taken from the leaders of a running cluster.
//!
//! ```text
//!  DIR/backup.json           which files make up the backup, with their checksums
//!      om/SOURCE/FILE        as the leader at SOURCE names them; they never change
//!      scm/SOURCE/FILE
//! ```
//! A backup downloads the files that DIR lacks, verifies both databases, replaces `backup.json` in one step, and then removes
//! the files that only the previous one needed. So DIR always holds one complete backup, or none yet.
//!
//! The OM comes first: every container that its keys refer to is then in SCM's tables. Restoring is in `om::recovery` and
//! `scm::recovery`.

mod manifest;
mod take;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};
use ozone_daemon::recovery::Backup;

use manifest::Manifest;
pub use take::{Sources, Taken, take};

/// Whose database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Daemon {
    /// `om.db`.
    OzoneManager,
    /// `scm.db`.
    Scm,
}

impl Daemon {
    /// `om` or `scm`.
    pub fn name(self) -> &'static str {
        match self {
            Self::OzoneManager => "om",
            Self::Scm => "scm",
        }
    }
}

/// One daemon's part of the backup in `directory`, after its checksums have been verified.
///
/// # Errors
/// There is no backup, or a file is missing or corrupt.
pub fn open(directory: &Path, daemon: Daemon) -> anyhow::Result<Backup> {
    let manifest = Manifest::read(directory)?.with_context(|| no_backup(directory))?;
    let mut files = std::collections::BTreeMap::new();
    for (relative_path, file) in manifest.files(daemon) {
        let path = directory.join(&file.path);
        ensure!(
            file.is_intact(directory, 0)?,
            "the backup is corrupt: {} is missing or has changed",
            path.display()
        );
        files.insert(relative_path.clone(), path);
    }
    let Manifest { cluster_id, taken_millis: taken_ms, om_service, .. } = manifest;
    Ok(Backup { cluster_id, taken_ms, om_service, files })
}

/// The backups in `directory` and its subdirectories, as a schedule makes them. They are not verified, and list no files.
pub fn find(directory: &Path) -> Vec<(PathBuf, Backup)> {
    let below = directory.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let read = |path: PathBuf| {
        let Manifest { cluster_id, taken_millis: taken_ms, om_service, .. } =
            Manifest::read(&path).ok()??;
        Some((path, Backup { cluster_id, taken_ms, om_service, files: Default::default() }))
    };
    read(directory.to_owned()).map_or_else(|| below.filter_map(read).collect(), |it| vec![it])
}

/// Names the backups in subdirectories, as a schedule makes them.
fn no_backup(directory: &Path) -> String {
    let entries = match directory.read_dir() {
        Ok(entries) => entries.flatten().map(|entry| entry.path()),
        Err(error) => return format!("failed to read {}: {error}", directory.display()),
    };
    let below = entries.filter(|path| path.join(manifest::NAME).exists());
    let mut below: Vec<String> = below.map(|path| path.display().to_string()).collect();
    below.sort();
    match below.is_empty() {
        true => format!("{} holds no complete backup", directory.display()),
        false => format!(
            "{} holds no complete backup, but these do: {}",
            directory.display(),
            below.join(", ")
        ),
    }
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

//! The file `SERVICE-repair-unfinished`, which exists while a repair replaces a daemon's files.
//!
//! ```text
//!  before-TIME     the suffix under which the repair keeps what it replaces
//!  INODE PATH      existed before the repair
//!  - PATH          did not
//! ```
//! Earlier releases wrote only the first line.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};

use super::Repair;
use crate::durable;

const ABSENT: &str = "-";

pub(super) struct Journal {
    path: PathBuf,
    /// The lock on the file distinguishes a running repair from an interrupted one.
    _lock: File,
}

fn path(directory: &Path, service: &str) -> PathBuf {
    directory.join(format!("{service}-repair-unfinished"))
}

fn inode(path: &Path) -> io::Result<String> {
    Ok(if path.try_exists()? { path.metadata()?.ino().to_string() } else { ABSENT.to_owned() })
}

/// Whether the daemon `service` may start in this directory.
///
/// # Errors
/// A repair was interrupted.
pub fn check(directory: &Path, service: &str) -> anyhow::Result<()> {
    ensure!(
        !path(directory, service).try_exists()?,
        "an `ozone repair` of {} was interrupted. Repeat it, or run `ozone repair restore --{service}`",
        directory.display()
    );
    Ok(())
}

impl Journal {
    /// Records the paths that `repair` is about to replace.
    pub fn begin(
        directory: &Path,
        service: &str,
        paths: &[PathBuf],
        repair: &mut Repair<'_>,
    ) -> anyhow::Result<Self> {
        // Choose an unused suffix, so that an undo cannot take what an earlier repair has kept, even if the clock has gone back.
        while paths.iter().any(|path| repair.kept_path(path).exists()) {
            repair.suffix.push('0');
        }
        let mut lines = vec![repair.suffix.clone()];
        for path in paths {
            lines.push(format!("{} {}", inode(path)?, std::path::absolute(path)?.display()));
        }
        let path = path(directory, service);
        durable::replace(&path, lines.join("\n").as_bytes())?;
        Self::lock(path)
    }

    /// Returns the journal of an interrupted repair, if there is one.
    pub fn find(directory: &Path, service: &str) -> anyhow::Result<Option<Self>> {
        let path = path(directory, service);
        path.try_exists()?.then(|| Self::lock(path)).transpose()
    }

    fn lock(path: PathBuf) -> anyhow::Result<Self> {
        let file = File::options().write(true).open(&path)?;
        match file.try_lock() {
            Ok(()) => Ok(Self { path, _lock: file }),
            Err(TryLockError::WouldBlock) => {
                bail!("another `ozone repair` is running: {} is locked", path.display())
            }
            Err(TryLockError::Error(error)) => Err(error.into()),
        }
    }

    /// Puts the former files back, and keeps the unfinished ones under other names. An undo too can be interrupted and repeated. If an
    /// operator has deleted one of the former files, the journal stays, and the state can only be replaced.
    pub fn undo(self) -> anyhow::Result<()> {
        let text = fs::read_to_string(&self.path)?;
        let Some((suffix, entries)) = text.split_once('\n') else { return Ok(()) };
        let mut is_whole = true;
        for entry in entries.lines().rev() {
            let Some((former, path)) = entry.split_once(' ') else {
                bail!("{} is corrupt", self.path.display());
            };
            let path = Path::new(path);
            let kept = path.with_added_extension(suffix);
            let was_moved = kept.try_exists()?;
            if (was_moved || former == ABSENT) && path.try_exists()? {
                let mut number = 1;
                let unfinished = |number| kept.with_added_extension(format!("unfinished{number}"));
                while unfinished(number).try_exists()? {
                    number += 1;
                }
                durable::rename(path, &unfinished(number))?;
            }
            if was_moved {
                durable::rename(&kept, path)?;
            }
            is_whole &= was_moved || inode(path)? == former;
        }
        if is_whole { self.finish() } else { Ok(()) }
    }

    /// Removes the journal, which lets the daemon start.
    pub fn finish(self) -> anyhow::Result<()> {
        Ok(durable::remove(&self.path)?)
    }
}

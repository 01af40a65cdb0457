//! The one place where an Ozone Manager or SCM removes a database, a checkpoint or a directory of keys.
//!
//! Everything that they remove derives from, or was replaced by, a directory that stays in use. [`discard`] checks that
//! this directory is in place. If it is not, the directory to be removed may be the last instance of the state, and is kept.

use std::fs;
use std::io;
use std::path::Path;

/// Why a directory is not needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Reason {
    /// A newer state is durable in its place and was opened.
    Superseded,
    /// A checkpoint of the database in use, which has all its rows.
    Checkpoint,
    /// Received from the leader and not in use: it can be downloaded again.
    Download,
    /// Prepared to replace the directory in use, and never put to use.
    Draft,
}

/// Removes `path` with its contents, if it exists. `in_use` is the directory that makes this safe.
///
/// # Errors
/// `in_use` is missing or empty, or one of the two contains the other: nothing was removed. Or the removal failed.
pub fn discard(path: &Path, reason: Reason, in_use: &Path) -> io::Result<()> {
    if !path.try_exists()? {
        return Ok(());
    }
    if let Some(broken) = broken_invariant(path, in_use)? {
        let (path, in_use) = (path.display(), in_use.display());
        tracing::error!(%path, ?reason, %in_use, broken, "failed to remove a directory safely; it is kept");
        return Err(io::Error::other(format!("{path} is kept, because {in_use} {broken}")));
    }
    tracing::debug!(path = %path.display(), ?reason, "removing a directory");
    fs::remove_dir_all(path)
}

fn broken_invariant(path: &Path, in_use: &Path) -> io::Result<Option<&'static str>> {
    if !in_use.try_exists()? || fs::read_dir(in_use)?.next().is_none() {
        return Ok(Some("is missing or empty"));
    }
    let (path, in_use) = (path.canonicalize()?, in_use.canonicalize()?);
    Ok((in_use.starts_with(&path) || path.starts_with(&in_use)).then_some("overlaps with it"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(directory: &Path) {
        fs::create_dir_all(directory).unwrap();
        fs::write(directory.join("CURRENT"), "").unwrap();
    }

    #[test]
    fn a_checkpoint_is_kept_while_its_database_is_missing_or_empty() {
        let home = tempfile::tempdir().unwrap();
        let (database, checkpoint) = (home.path().join("om.db"), home.path().join("checkpoint"));
        fill(&checkpoint);
        discard(&checkpoint, Reason::Checkpoint, &database).unwrap_err();
        fs::create_dir(&database).unwrap();
        discard(&checkpoint, Reason::Checkpoint, &database).unwrap_err();
        assert!(checkpoint.join("CURRENT").exists());
        fill(&database);
        discard(&checkpoint, Reason::Checkpoint, &database).unwrap();
        assert!(!checkpoint.exists());
        discard(&checkpoint, Reason::Checkpoint, &database).unwrap();
    }

    #[test]
    fn the_directory_in_use_is_never_removed() {
        let home = tempfile::tempdir().unwrap();
        let (target, link) = (home.path().join("disk/om.db"), home.path().join("om.db"));
        fill(&target.join("archive"));
        std::os::unix::fs::symlink(&target, &link).unwrap();
        for path in [&target, &home.path().join("disk"), &target.join("archive")] {
            discard(path, Reason::Superseded, &link).unwrap_err();
        }
        assert!(target.join("archive/CURRENT").exists());
    }
}

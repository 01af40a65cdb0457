//! A marker file that keeps an OM or SCM from starting after its database diverged from the
//! majority, until an operator resets it.
//!
//! It is also the only file with a free text at which earlier releases stop and Java Ozone does not. So with the text [`TOO_OLD`], it keeps
//! only those releases from starting.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::bail;

use crate::durable;

/// The name of the marker file in the database's directory. Earlier releases used it for both
/// daemons, without a prefix.
const FILE: &str = "differs-from-others";

/// Earlier releases print this between their own diagnosis and advice. It is part of the on-disk format.
const TOO_OLD: &str = "its database is intact, but needs a newer release. Start that release; before a downgrade, lower the feature \
                       level with it. Ignore the following advice";

fn marker(directory: &Path, service: &str) -> PathBuf {
    directory.join(format!("{service}-{FILE}"))
}

fn is_for_earlier_releases(path: &Path) -> bool {
    fs::read_to_string(path).is_ok_and(|text| text == TOO_OLD)
}

/// The files that keep the daemon `service` of this release from starting.
pub fn markers(directory: &Path, service: &str) -> Vec<PathBuf> {
    let paths = [marker(directory, service), directory.join(FILE)];
    paths.into_iter().filter(|path| !is_for_earlier_releases(path)).collect()
}

/// Sets whether the daemon `service` of an earlier release fails to start in `directory`. The marker of a real divergence is kept.
///
/// # Errors
/// The directory cannot be written.
pub fn block_earlier_releases(directory: &Path, service: &str, blocks: bool) -> io::Result<()> {
    let path = marker(directory, service);
    match blocks {
        true if !path.try_exists()? => durable::replace(&path, TOO_OLD.as_bytes()),
        false if is_for_earlier_releases(&path) => durable::remove(&path),
        _ => Ok(()),
    }
}

/// Writes the divergence marker, which blocks every later start of `service`.
///
/// # Errors
/// The directory cannot be written.
pub fn note(directory: &Path, service: &str, reason: &str) -> io::Result<()> {
    durable::replace(&marker(directory, service), format!("{reason}\n").as_bytes())
}

/// Checks that no divergence marker exists for the daemon `service`.
///
/// # Errors
/// The member has diverged. The message gives the reason and the remedy.
pub fn check(directory: &Path, service: &str) -> anyhow::Result<()> {
    for path in markers(directory, service) {
        let reason = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            reason => reason?,
        };
        bail!(
            "this member has diverged from the majority: {}. Run `ozone repair restore --{service}`, which keeps its \
             database for analysis, then `ozone {service} --bootstrap`. (To serve these rows all the same, remove {})",
            reason.trim_end(),
            path.display()
        )
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diverged_member_does_not_start_but_the_other_daemon_of_its_directory_does() {
        let directory = tempfile::tempdir().unwrap();
        check(directory.path(), "om").unwrap();
        note(directory.path(), "om", "rows of keyTable differ").unwrap();
        let error = check(directory.path(), "om").unwrap_err().to_string();
        assert!(error.contains("keyTable differ. Run `ozone repair restore --om`"), "{error}");
        check(directory.path(), "scm").unwrap();
    }

    #[test]
    fn blocking_earlier_releases_neither_causes_nor_hides_a_divergence() {
        let directory = tempfile::tempdir().unwrap();
        block_earlier_releases(directory.path(), "om", true).unwrap();
        check(directory.path(), "om").unwrap();
        note(directory.path(), "om", "rows of keyTable differ").unwrap();
        for blocks in [true, false] {
            block_earlier_releases(directory.path(), "om", blocks).unwrap();
            check(directory.path(), "om").unwrap_err();
        }
    }

    #[test]
    fn the_marker_of_an_earlier_release_holds() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(FILE), "rows of keyTable differ").unwrap();
        check(directory.path(), "om").unwrap_err();
    }
}

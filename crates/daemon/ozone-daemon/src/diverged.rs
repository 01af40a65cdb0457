//! A marker file that keeps an OM or SCM from starting after its database diverged from the
//! majority, until an operator resets it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::bail;

use crate::durable;

/// The name of the marker file in the database's directory. Earlier releases used it for both
/// daemons, without a prefix.
const FILE: &str = "differs-from-others";

/// The files that keep the daemon `service` from starting.
pub fn markers(directory: &Path, service: &str) -> [PathBuf; 2] {
    [directory.join(format!("{service}-{FILE}")), directory.join(FILE)]
}

/// Writes the divergence marker, which blocks every later start of `service`.
///
/// # Errors
/// The directory cannot be written.
pub fn note(directory: &Path, service: &str, reason: &str) -> io::Result<()> {
    let [path, _] = markers(directory, service);
    durable::replace(&path, format!("{reason}\n").as_bytes())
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
    fn the_marker_of_an_earlier_release_holds() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(FILE), "rows of keyTable differ").unwrap();
        check(directory.path(), "om").unwrap_err();
    }
}

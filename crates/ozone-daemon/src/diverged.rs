//! A member whose rows differ from those of a majority stays down until an operator has reset it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::bail;

use crate::durable;

/// In the directory of the database. Earlier releases use it for both daemons, without a prefix.
const FILE: &str = "differs-from-others";

/// The files that keep the daemon `service` from starting.
pub fn markers(directory: &Path, service: &str) -> [PathBuf; 2] {
    [directory.join(format!("{service}-{FILE}")), directory.join(FILE)]
}

/// Keeps every later start of `service` from serving these rows.
///
/// # Errors
/// The directory cannot be written.
pub fn note(directory: &Path, service: &str, reason: &str) -> io::Result<()> {
    let [path, _] = markers(directory, service);
    durable::replace(&path, format!("{reason}\n").as_bytes())
}

/// Whether this member may serve; `service` is its command.
///
/// # Errors
/// It has diverged; the text says how, and what to do.
pub fn check(directory: &Path, service: &str) -> anyhow::Result<()> {
    for path in markers(directory, service) {
        let reason = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            reason => reason?,
        };
        bail!(
            "this member has diverged from the majority: {}. Run `ozone repair reset --{service}`, which keeps its \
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
        assert!(error.contains("keyTable differ. Run `ozone repair reset --om`"), "{error}");
        check(directory.path(), "scm").unwrap();
    }

    #[test]
    fn the_marker_of_an_earlier_release_holds() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(FILE), "rows of keyTable differ").unwrap();
        check(directory.path(), "om").unwrap_err();
    }
}

//! A marker file that keeps a member that was removed from its HA service from starting until it is
//! reset. Two removed members could otherwise elect a leader and serve an obsolete history.

use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::bail;

use crate::durable;

/// The file that keeps the daemon `service` from starting.
pub fn marker(directory: &Path, service: &str) -> PathBuf {
    directory.join(format!("{service}-removed"))
}

/// Records the removal.
///
/// # Errors
/// The directory cannot be written.
pub fn note(directory: &Path, service: &str, reason: &str) -> io::Result<()> {
    durable::replace(&marker(directory, service), format!("{reason}\n").as_bytes())
}

/// Checks that no removal marker exists for the daemon `service`.
///
/// # Errors
/// The member was removed. The message gives the reason and the remedy.
pub fn check(directory: &Path, service: &str) -> anyhow::Result<()> {
    let reason = match fs::read_to_string(marker(directory, service)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        reason => reason?,
    };
    bail!(
        "this member is no longer part of its service: {}. To join again, run `ozone repair restore --{service}`, then \
         `ozone {service} --bootstrap`. To make its state that of the service instead, stop all members and run `ozone repair restore --{service} --state 1` here",
        reason.trim_end()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_member_does_not_start_but_the_other_daemon_of_its_directory_does() {
        let directory = tempfile::tempdir().unwrap();
        note(directory.path(), "om", "it was decommissioned").unwrap();
        let error = check(directory.path(), "om").unwrap_err().to_string();
        assert!(
            error.contains("decommissioned. To join again, run `ozone repair restore --om`"),
            "{error}"
        );
        check(directory.path(), "scm").unwrap();
    }
}

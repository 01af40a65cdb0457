//! Limits that the operating system sets to this process.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the soft limit on open files to the hard limit, as the JVM does (`MaxFDLimit`), and
/// returns it. Connections, open blocks and tables soon exhaust the usual 1024.
///
/// # Errors
/// The limit cannot be changed; the old limit stays.
pub fn raise_open_files() -> io::Result<u64> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    }
    Ok(limit.maximum.unwrap_or(u64::MAX))
}

/// [`raise_open_files`] for the start of a daemon, which goes on with the old limit if need be.
pub fn raise() {
    match raise_open_files() {
        Ok(files) => tracing::debug!(files, "open file limit"),
        Err(error) => {
            tracing::warn!(%error, "failed to raise the open file limit; check ulimit -n or LimitNOFILE")
        }
    }
}

/// Returns whether an error means that file descriptors or memory ran out. Such errors are
/// transient and do not indicate a failed disk or peer.
pub fn is_shortage(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::OutOfMemory
        || matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_of_open_files_goes_up_to_the_hard_one() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: maximum.min(Some(512)), maximum }).unwrap();
        assert_eq!(raise_open_files().ok(), maximum);
        assert_eq!(raise_open_files().ok(), maximum);
        assert_eq!(getrlimit(Resource::Nofile).current, maximum);
    }

    #[test]
    fn too_many_open_files_is_a_shortage_and_a_bad_disk_is_none() {
        assert!(is_shortage(&io::Error::from_raw_os_error(libc::EMFILE)));
        assert!(is_shortage(&io::Error::from_raw_os_error(libc::ENOMEM)));
        assert!(!is_shortage(&io::Error::from_raw_os_error(libc::EIO)));
        assert!(!is_shortage(&io::Error::other("odd")));
    }
}

//! Limits that the operating system sets to this process.

use std::io;

/// Raises the soft limit on open files to the hard limit, as the JVM does (`MaxFDLimit`), and
/// returns it. Connections, open blocks and tables soon exhaust the usual 1024.
///
/// # Errors
/// The limit cannot be read or changed; the old limit stays.
pub fn raise_open_files() -> io::Result<u64> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointer is to a live struct of the right type.
    if unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } != 0 {
        return Err(io::Error::last_os_error());
    }
    if limit.rlim_cur < limit.rlim_max {
        limit.rlim_cur = limit.rlim_max;
        // SAFETY: the pointer is to a live struct of the right type.
        if unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) } != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(limit.rlim_cur)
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
        let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
        // SAFETY: the pointer is to a live struct of the right type.
        unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) };
        let lowered = libc::rlimit { rlim_cur: limit.rlim_max.min(512), ..limit };
        // SAFETY: as above.
        assert_eq!(unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const lowered) }, 0);
        assert_eq!(raise_open_files().unwrap(), limit.rlim_max);
        assert_eq!(raise_open_files().unwrap(), limit.rlim_max);
    }

    #[test]
    fn too_many_open_files_is_a_shortage_and_a_bad_disk_is_none() {
        assert!(is_shortage(&io::Error::from_raw_os_error(libc::EMFILE)));
        assert!(is_shortage(&io::Error::from_raw_os_error(libc::ENOMEM)));
        assert!(!is_shortage(&io::Error::from_raw_os_error(libc::EIO)));
        assert!(!is_shortage(&io::Error::other("odd")));
    }
}

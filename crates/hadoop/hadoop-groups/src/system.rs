//! Groups from the operating system's accounts (`JniBasedUnixGroupsMapping`).

use std::ffi::CString;

use nix::errno::Errno;
use nix::unistd::{Group, User, getgrouplist};

use crate::LookupError;

/// Whether this value of `hadoop.security.group.mapping` means the system's accounts.
pub(crate) fn is_class(class: &str) -> bool {
    matches!(
        class.strip_prefix("org.apache.hadoop.security."),
        Some(
            "JniBasedUnixGroupsMappingWithFallback"
                | "JniBasedUnixGroupsMapping"
                | "ShellBasedUnixGroupsMapping"
        )
    )
}

/// Names of all groups of a user, the primary one first; empty for an unknown user. May block on a directory server.
pub(crate) fn groups_of(user: &str) -> Result<Vec<String>, LookupError> {
    // No account has a name with a NUL inside.
    let Ok(name) = CString::new(user) else { return Ok(Vec::new()) };
    let Some(user) = found("getpwnam", User::from_name(user))? else { return Ok(Vec::new()) };
    let all = getgrouplist(&name, user.gid).map_err(|error| failed("getgrouplist", error))?;
    let others = all.into_iter().filter(|id| *id != user.gid);
    let mut names = Vec::new();
    for id in std::iter::once(user.gid).chain(others) {
        names.extend(found("getgrgid", Group::from_gid(id))?.map(|group| group.name));
    }
    Ok(names)
}

/// Separates a failure from the errors with which name services report a missing entry; see getpwnam(3).
fn found<T>(call: &str, result: nix::Result<Option<T>>) -> Result<Option<T>, LookupError> {
    match result {
        Err(Errno::ENOENT | Errno::ESRCH | Errno::EBADF | Errno::EPERM) => Ok(None),
        result => result.map_err(|error| failed(call, error)),
    }
}

/// Other users may be in another name service, such as the local files, so this is no outage.
fn failed(call: &str, error: Errno) -> LookupError {
    LookupError::User(anyhow::anyhow!("{call} failed: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_has_the_groups_that_id_prints_and_an_unknown_user_has_none() {
        let printed = std::process::Command::new("id").args(["-Gn", "root"]).output().unwrap();
        let printed = String::from_utf8(printed.stdout).unwrap();
        assert_eq!(groups_of("root").unwrap(), printed.split_whitespace().collect::<Vec<_>>());
        assert!(["no such user", "a\0b"].iter().all(|user| groups_of(user).unwrap().is_empty()));
    }

    #[test]
    fn a_failing_name_service_does_not_mean_no_groups() {
        assert!(matches!(found::<()>("getpwnam", Err(Errno::ENOENT)), Ok(None)));
        for error in [Errno::EAGAIN, Errno::EIO, Errno::EMFILE, Errno::ERANGE] {
            found::<()>("getpwnam", Err(error)).unwrap_err();
        }
    }
}

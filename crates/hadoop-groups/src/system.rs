//! Groups from the operating system's accounts (`JniBasedUnixGroupsMapping`).

use std::ffi::CString;

use nix::unistd::{Gid, Group, User, getgrouplist};

/// Names of all groups of a user, the primary one first; empty for an unknown user.
pub(crate) fn groups_of(user: &str) -> Vec<String> {
    // No account has a name with a NUL inside.
    let Ok(name) = CString::new(user) else { return Vec::new() };
    let Some(user) = User::from_name(user).ok().flatten() else { return Vec::new() };
    let all = getgrouplist(&name, user.gid).unwrap_or_default();
    let others = all.into_iter().filter(|id| *id != user.gid);
    let name_of = |id: Gid| Group::from_gid(id).ok().flatten().map(|group| group.name);
    std::iter::once(user.gid).chain(others).filter_map(name_of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_has_the_groups_that_id_prints_and_an_unknown_user_has_none() {
        let printed = std::process::Command::new("id").args(["-Gn", "root"]).output().unwrap();
        let printed = String::from_utf8(printed.stdout).unwrap();
        assert_eq!(groups_of("root"), printed.split_whitespace().collect::<Vec<_>>());
        assert!(groups_of("no such user").is_empty() && groups_of("a\0b").is_empty());
    }
}

//! Users of this host.

use std::sync::Arc;

use nix::unistd::{Group, User, geteuid};
use ozone_config::{ConfigError, Configuration};

/// The groups of users, from the configured group mapping.
#[derive(Debug)]
pub struct Groups(hadoop_groups::Groups);

impl Groups {
    /// Without ACLs, a mapping that cannot be used gives way to the system's accounts: site files are often shared.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn read(conf: &Configuration) -> Result<Self, ConfigError> {
        match hadoop_groups::Groups::read(conf) {
            Err(error) if !conf.boolean("ozone.acl.enabled", false)? => {
                tracing::warn!(%error, "failed to set up the group mapping; using the operating system's groups");
                hadoop_groups::Groups::of_system(conf).map(Self)
            }
            read => read.map(Self),
        }
    }
}

impl om_core::command::Groups for Groups {
    fn primary(&self, user: &str) -> Option<Arc<str>> {
        self.0.of(user).first().cloned()
    }

    fn include(&self, user: &str, group: &str) -> bool {
        self.0.of(user).iter().any(|other| **other == *group)
    }
}

/// The user that this process runs as.
pub fn process_user() -> String {
    let id = geteuid();
    User::from_uid(id).ok().flatten().map_or_else(|| id.to_string(), |user| user.name)
}

/// The primary group of a user of this host.
pub(crate) fn primary_group(user: &str) -> Option<String> {
    let user = User::from_name(user).ok().flatten()?;
    Some(Group::from_gid(user.gid).ok().flatten()?.name)
}

#[cfg(test)]
mod tests {
    use om_core::command::Groups as _;

    use super::*;

    fn groups() -> Groups {
        Groups::read(&Configuration::default()).unwrap()
    }

    #[test]
    fn the_user_of_this_process_has_a_primary_group_and_nobody_else_is_made_up() {
        let (groups, user) = (groups(), process_user());
        assert_eq!(groups.primary(&user).as_deref(), primary_group(&user).as_deref());
        assert!(groups.primary(&user).is_some());
        assert_eq!(groups.primary("no such user"), None);
        assert_eq!(groups.primary("a\0b"), None);
    }

    #[test]
    fn a_user_is_in_every_group_that_id_prints_and_in_no_other() {
        let (groups, user) = (groups(), process_user());
        let printed = std::process::Command::new("id").args(["-Gn", &user]).output().unwrap();
        let printed = String::from_utf8(printed.stdout).unwrap();
        assert!(printed.split_whitespace().all(|group| groups.include(&user, group)), "{printed}");
        assert_eq!(groups.0.of(&user).len(), printed.split_whitespace().count());
        assert!(!groups.include(&user, "no such group") && !groups.include("no such user", "root"));
    }
}

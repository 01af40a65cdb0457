//! Looks up users and their groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use nix::unistd::{Group, User, geteuid};
use om_proto::{fields, partial};
use ozone_config::{ConfigError, Configuration};
use parking_lot::Mutex;

/// The groups of users, from the configured group mapping.
#[derive(Debug)]
pub struct Groups(hadoop_groups::Groups);

impl Groups {
    /// Where groups affect no rights, a mapping that cannot be used gives way to the system's accounts: site files are often shared.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn read(conf: &Configuration) -> Result<Self, ConfigError> {
        match hadoop_groups::Groups::read(conf) {
            Err(error) if !conf.groups_affect_rights()? => {
                tracing::warn!(%error, "failed to set up the group mapping; using the operating system's groups");
                hadoop_groups::Groups::of_system(conf).map(Self)
            }
            read => read.map(Self),
        }
    }

    /// Waits for the groups of a user, so that the checks of a request do not block their thread.
    pub(crate) async fn resolve(&self, user: &str) {
        self.0.resolve(user).await;
    }
}

/// The groups of the caller, for a dry run. Other users are recorded, and have none.
pub(crate) struct RecordedUsers<'a> {
    caller: &'a str,
    groups: &'a Groups,
    others: Mutex<BTreeSet<String>>,
}

impl<'a> RecordedUsers<'a> {
    pub fn beside(caller: &'a str, groups: &'a Groups) -> Self {
        Self { caller, groups, others: Mutex::default() }
    }

    pub fn into_others(self) -> BTreeSet<String> {
        self.others.into_inner()
    }
}

impl om_core::command::Groups for RecordedUsers<'_> {
    fn primary(&self, user: &str) -> Option<Arc<str>> {
        if user == self.caller {
            return self.groups.primary(user);
        }
        self.others.lock().insert(user.to_owned());
        None
    }

    fn include(&self, user: &str, group: &str) -> bool {
        self.primary(user).is_some() && self.groups.include(user, group)
    }
}

impl om_core::command::Groups for Groups {
    fn primary(&self, user: &str) -> Option<Arc<str>> {
        self.0.of(user).first().cloned()
    }

    fn include(&self, user: &str, group: &str) -> bool {
        self.try_include(user, group) == Some(true)
    }

    fn try_include(&self, user: &str, group: &str) -> Option<bool> {
        Some(self.0.try_of(user)?.iter().any(|other| **other == *group))
    }

    fn all(&self, user: &str) -> Option<Arc<[Arc<str>]>> {
        self.0.try_of(user)
    }
}

/// The groups with which the entries of a Java leader are applied: it leaves the ACL of the primary group to each member. A
/// lookup is retried as long as the server is unavailable, or this member would store other ACLs than the rest.
pub(crate) struct RetryingGroups(pub Arc<Groups>);

impl RetryingGroups {
    /// Whether applying this log entry may wait for a lookup. The entries of an Ozonide leader are stamped, and never do.
    pub fn may_block(entry: &[u8]) -> bool {
        partial::find_field(entry, fields::om_request::AGREED).is_none()
    }
}

impl om_core::command::Groups for RetryingGroups {
    fn primary(&self, user: &str) -> Option<Arc<str>> {
        let warn = || {
            tracing::error!(
                user,
                "failed to look up groups for a Raft log entry of a Java leader; no entry is applied until the lookup ends"
            )
        };
        self.0.0.wait_for(user, warn).first().cloned()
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
    fn the_user_of_this_process_has_a_primary_group_and_unknown_users_have_none() {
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

    #[test]
    fn only_entries_of_a_java_leader_may_wait_for_a_lookup() {
        let entry = |agreed| {
            prost::Message::encode_to_vec(&om_proto::OmRequest { agreed, ..Default::default() })
        };
        let (java, own) = (entry(None), entry(Some(om_core::Agreed::default().stamp())));
        assert!(RetryingGroups::may_block(&java) && !RetryingGroups::may_block(&own));
    }
}

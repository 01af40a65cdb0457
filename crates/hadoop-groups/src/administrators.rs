//! Who may administer a daemon (`OzoneAdmins`).

use std::sync::Arc;

use ozone_config::{ConfigError, Configuration};
use parking_lot::RwLock;

use crate::Groups;

/// The administrators and read-only administrators of one daemon. Users are given by their short names.
#[derive(Debug)]
pub struct Administrators {
    /// The daemon's own user, which is always an administrator.
    own: String,
    lists: RwLock<Arc<Lists>>,
}

#[derive(Debug)]
struct Lists {
    full: List,
    read_only: List,
    /// Only where a list names a group.
    mapping: Option<Groups>,
}

#[derive(Debug)]
struct List {
    /// `*` stands for every user.
    users: Vec<String>,
    groups: Vec<String>,
}

impl Lists {
    fn read(conf: &Configuration) -> Result<Arc<Self>, ConfigError> {
        let full = List {
            users: conf.list("ozone.administrators")?,
            groups: conf.list("ozone.administrators.groups")?,
        };
        let read_only = List {
            users: conf.list("ozone.readonly.administrators")?,
            groups: conf.list("ozone.readonly.administrators.groups")?,
        };
        let has_groups = !full.groups.is_empty() || !read_only.groups.is_empty();
        let mapping = has_groups.then(|| Groups::read(conf)).transpose()?;
        Ok(Arc::new(Self { full, read_only, mapping }))
    }

    fn has(&self, list: &List, user: &str) -> bool {
        list.users.iter().any(|name| name == "*" || name == user)
            || self.mapping.as_ref().is_some_and(|mapping| mapping.is_in_any(user, &list.groups))
    }
}

impl Administrators {
    /// From `ozone.administrators`, `ozone.readonly.administrators` and their `.groups`; `own` is the daemon's user.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn read(conf: &Configuration, own: &str) -> Result<Self, ConfigError> {
        Ok(Self { own: own.to_owned(), lists: RwLock::new(Lists::read(conf)?) })
    }

    /// Replaces the lists by those of `conf`.
    ///
    /// # Errors
    /// A value is malformed; the lists are then unchanged.
    pub fn reload(&self, conf: &Configuration) -> Result<(), ConfigError> {
        *self.lists.write() = Lists::read(conf)?;
        Ok(())
    }

    /// Whether a user may change the cluster.
    pub fn is_admin(&self, user: &str) -> bool {
        let lists = self.lists.read().clone();
        user == self.own || lists.has(&lists.full, user)
    }

    /// Whether a user may read what administrators may; true of administrators too.
    pub fn is_read_only_admin(&self, user: &str) -> bool {
        let lists = self.lists.read().clone();
        self.is_admin(user) || lists.has(&lists.read_only, user)
    }

    /// Requires an administrator.
    ///
    /// # Errors
    /// The message of the `AccessControlException`.
    pub fn check(&self, user: &str) -> Result<(), String> {
        match self.is_admin(user) {
            true => Ok(()),
            false => {
                Err(format!("Access denied for user {user}. Superuser privilege is required."))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conf(key: &str, value: &str) -> Configuration {
        let mut conf = Configuration::default();
        conf.set(key, value);
        conf
    }

    #[test]
    fn administrators_are_named_as_users_or_groups_and_can_be_replaced() {
        let admins = Administrators::read(&conf("ozone.administrators", "alice"), "scm").unwrap();
        let roles = |user| (admins.is_admin(user), admins.is_read_only_admin(user));
        assert_eq!([roles("alice"), roles("scm")], [(true, true); 2]);
        assert_eq!(roles("root"), (false, false));

        let group = Groups::read(&Configuration::default()).unwrap().of("root")[0].clone();
        admins.reload(&conf("ozone.readonly.administrators.groups", &group)).unwrap();
        assert_eq!([roles("root"), roles("alice")], [(false, true), (false, false)]);
        admins.reload(&conf("ozone.administrators.groups", &group)).unwrap();
        assert_eq!([roles("root"), roles("scm")], [(true, true); 2]);
        assert!(admins.check("alice").unwrap_err().starts_with("Access denied for user alice"));
    }
}

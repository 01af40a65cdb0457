//! Who may administer a daemon (`OzoneAdmins`).

use std::sync::Arc;

use ozone_config::{ConfigError, Configuration};
use parking_lot::RwLock;

use crate::Groups;

/// The administrators and read-only administrators of one daemon. Users are given by their short names.
#[derive(Debug)]
pub struct Administrators {
    /// The daemon's own user, which is always an administrator.
    own: Option<String>,
    lists: RwLock<Arc<Lists>>,
}

#[derive(Debug)]
struct Lists {
    full: List,
    read_only: List,
    /// Only where a list names a group.
    mapping: Option<Groups>,
}

#[derive(Debug, Default)]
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

    /// Whether a user is on one of these lists. Groups are looked up only if no list has the name.
    async fn has(&self, lists: &[&List], user: &str) -> bool {
        if lists.iter().flat_map(|list| &list.users).any(|name| name == "*" || name == user) {
            return true;
        }
        let has_groups = lists.iter().any(|list| !list.groups.is_empty());
        let Some(mapping) = self.mapping.as_ref().filter(|_| has_groups) else { return false };
        let own = mapping.resolve(user).await.unwrap_or_default();
        lists
            .iter()
            .flat_map(|list| &list.groups)
            .any(|group| own.iter().any(|own| **own == **group))
    }
}

impl Administrators {
    /// From `ozone.administrators`, `ozone.readonly.administrators` and their `.groups`; `own` is the daemon's user.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn read(conf: &Configuration, own: &str) -> Result<Self, ConfigError> {
        Ok(Self { own: Some(own.to_owned()), lists: RwLock::new(Lists::read(conf)?) })
    }

    /// From `ozone.s3.administrators` and its `.groups` alone.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn of_s3(conf: &Configuration) -> Result<Self, ConfigError> {
        let users = conf.list("ozone.s3.administrators")?;
        let full = List { users, groups: conf.list("ozone.s3.administrators.groups")? };
        let mapping = (!full.groups.is_empty()).then(|| Groups::read(conf)).transpose()?;
        let lists = Lists { full, read_only: List::default(), mapping };
        Ok(Self { own: None, lists: RwLock::new(Arc::new(lists)) })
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
    pub async fn is_admin(&self, user: &str) -> bool {
        let lists = self.lists.read().clone();
        self.own.as_deref() == Some(user) || lists.has(&[&lists.full], user).await
    }

    /// Whether a user may read what administrators may; true of administrators too.
    pub async fn is_read_only_admin(&self, user: &str) -> bool {
        let lists = self.lists.read().clone();
        self.own.as_deref() == Some(user) || lists.has(&[&lists.full, &lists.read_only], user).await
    }

    /// Requires an administrator.
    ///
    /// # Errors
    /// The message of the `AccessControlException`.
    pub async fn check(&self, user: &str) -> Result<(), String> {
        match self.is_admin(user).await {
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

    #[tokio::test]
    async fn administrators_are_named_as_users_or_groups_and_can_be_replaced() {
        let admins = Administrators::read(&conf("ozone.administrators", "alice"), "scm").unwrap();
        let roles =
            async |user| (admins.is_admin(user).await, admins.is_read_only_admin(user).await);
        assert_eq!([roles("alice").await, roles("scm").await], [(true, true); 2]);
        assert_eq!(roles("root").await, (false, false));

        let group = Groups::read(&Configuration::default()).unwrap().of("root")[0].clone();
        admins.reload(&conf("ozone.readonly.administrators.groups", &group)).unwrap();
        assert_eq!([roles("root").await, roles("alice").await], [(false, true), (false, false)]);
        admins.reload(&conf("ozone.administrators.groups", &group)).unwrap();
        assert_eq!([roles("root").await, roles("scm").await], [(true, true); 2]);
        assert!(
            admins.check("alice").await.unwrap_err().starts_with("Access denied for user alice")
        );
    }

    #[tokio::test]
    async fn s3_administrators_can_be_named_by_group() {
        let mut conf = conf("ozone.s3.administrators.groups", "ops");
        conf.set("hadoop.user.group.static.mapping.overrides", "alice=ops;bob=staff");
        let admins = Administrators::of_s3(&conf).unwrap();
        assert!(admins.is_admin("alice").await && !admins.is_admin("bob").await);
    }
}

//! Users, access keys and roles, and which credentials they make valid.

use std::collections::{BTreeMap, BTreeSet};

use super::Id;
use crate::step::Name;

#[derive(Clone)]
pub struct Key {
    pub user: Name,
    /// Identifies its secret.
    pub secret: Id,
    pub is_disabled: bool,
    pub expires: Option<u64>,
}

#[derive(Clone, Default)]
pub struct Identities {
    pub users: BTreeSet<Name>,
    /// By access key id.
    pub keys: BTreeMap<String, Key>,
    /// The roles, each with the id of its secret.
    pub roles: BTreeMap<Name, Id>,
    pub deleted_roles: BTreeSet<Name>,
    /// The short names of the users who were ever removed, each with whether it is still locked out.
    pub removed: BTreeMap<Name, bool>,
    /// The short names of the users to whom a policy with a Deny applies.
    pub denied: BTreeSet<Name>,
}

/// An access key, or a session of a role that was assumed with one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Credential {
    pub key: String,
    secret: Id,
    pub role: Option<(Name, Id)>,
}

pub fn short_name(user: &str) -> &str {
    user.split('@').next().unwrap_or(user)
}

impl Identities {
    /// The valid credentials.
    pub fn credentials(&self, now: u64) -> BTreeSet<Credential> {
        let roles = self.roles.iter().map(|(name, secret)| Some((*name, *secret))).chain([None]);
        let usable = self
            .keys
            .iter()
            .filter(|(_, key)| !key.is_disabled && key.expires.is_none_or(|end| now < end));
        usable
            .flat_map(|(id, key)| {
                roles.clone().map(|role| Credential { key: id.clone(), secret: key.secret, role })
            })
            .collect()
    }

    /// Removes a user with their keys; a short name stands for all of them. The policies stay as long as the user exists under another name.
    pub fn remove_user(&mut self, user: Name) {
        let stays = |name: &str| name != user && short_name(name) != user;
        self.users.retain(|name| stays(name));
        self.keys.retain(|_, key| stays(key.user));
        if self.users.iter().all(|other| short_name(other) != short_name(user)) {
            self.denied.remove(short_name(user));
            self.removed.insert(short_name(user), true);
        }
    }
}

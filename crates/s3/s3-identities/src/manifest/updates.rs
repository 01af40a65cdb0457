//! What a manifest states about an access key, a provider or a role, and what that makes of the stored one.
//!
//! A field that the manifest omits stays as it is. It gets its default only when its owner is created.

use om_proto::identity::{AccessKey, Provider, Role, RoleChange};

use crate::times;

/// A field that can have no value, which a manifest must then say.
#[derive(Clone, Default, PartialEq, Debug)]
pub(super) enum Removable<T> {
    #[default]
    Omitted,
    Removed,
    Set(T),
}

impl<T: Clone> Removable<T> {
    fn applied_to(&self, stored: Option<T>) -> Option<T> {
        match self {
            Self::Omitted => stored,
            Self::Removed => None,
            Self::Set(value) => Some(value.clone()),
        }
    }
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct KeyUpdate {
    pub id: String,
    pub secret: String,
    pub expires: Removable<u64>,
    pub policy: Removable<String>,
    pub description: Option<String>,
}

impl KeyUpdate {
    /// The result has no secret, so that it compares with what the OM returns.
    pub fn applied_to(&self, stored: AccessKey) -> AccessKey {
        AccessKey {
            expires: self.expires.applied_to(stored.expires),
            policy: self.policy.applied_to(stored.policy),
            description: self.description.clone().unwrap_or(stored.description),
            ..stored
        }
    }
}

#[derive(Clone)]
pub(super) struct ProviderUpdate {
    pub url: String,
    /// These are added to the stored ones.
    pub audiences: Vec<String>,
    pub keys: Removable<String>,
    pub certificates: Removable<String>,
    pub allows_http: Option<bool>,
}

impl ProviderUpdate {
    pub fn applied_to(&self, stored: Provider) -> Provider {
        let added = self.audiences.iter().filter(|id| !stored.client_ids.contains(id));
        Provider {
            url: self.url.clone(),
            client_ids: stored.client_ids.iter().chain(added).cloned().collect(),
            keys: self.keys.applied_to(stored.keys),
            certificates: self.certificates.applied_to(stored.certificates),
            allows_http: self.allows_http.unwrap_or(stored.allows_http),
            ..stored
        }
    }
}

/// The OM gives the omitted fields their defaults.
pub(super) fn new_role(stated: RoleChange) -> Role {
    Role {
        name: stated.name,
        trust_policy: stated.trust_policy.unwrap_or_default(),
        session_seconds_max: stated.session_seconds_max.unwrap_or_default(),
        description: stated.description.unwrap_or_default(),
        policies: stated.policies,
        tags: stated.tags,
        ..Role::default()
    }
}

pub(super) fn is_role_as_stated(role: &Role, stated: &RoleChange) -> bool {
    stated.trust_policy.as_ref().is_none_or(|it| *it == role.trust_policy)
        && stated.session_seconds_max.is_none_or(|it| it == role.session_seconds_max)
        && stated.description.as_ref().is_none_or(|it| *it == role.description)
        && stated.policies.iter().all(|policy| role.policies.contains(policy))
        && stated.tags.iter().all(|tag| role.tags.contains(tag))
}

/// Names the limits of a key that a change may lift, as the end of a line.
pub(super) fn lifted_from_key(old: &AccessKey, new: &AccessKey) -> String {
    let expiry = match (old.expires, new.expires) {
        (Some(_), None) => ", and remove its expiry".to_owned(),
        (Some(old), Some(new)) if old < new => {
            format!(", and postpone its expiry to {}", times::format(new))
        }
        _ => String::new(),
    };
    expiry + &lifted("policy", old.policy.as_deref(), new.policy.as_deref())
}

/// As [`lifted_from_key`], for what a provider's tokens are verified with.
pub(super) fn lifted_from_provider(old: &Provider, new: &Provider) -> String {
    lifted("jwks", old.keys.as_deref(), new.keys.as_deref())
        + &lifted("ca", old.certificates.as_deref(), new.certificates.as_deref())
}

fn lifted(field: &str, old: Option<&str>, new: Option<&str>) -> String {
    match (old, new) {
        (Some(_), None) => format!(", and remove its {field}"),
        (Some(old), Some(new)) if old != new => format!(", and replace its {field}"),
        _ => String::new(),
    }
}

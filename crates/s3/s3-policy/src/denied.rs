//! The users, roles and providers that the Deny statements of a policy name. A misspelled one is denied nothing, so the server that stores
//! the policy checks that they exist.

use std::collections::BTreeSet;

use crate::claims::{self, SESSION_CLAIMS};
use crate::principal::Principals;
use crate::trust::TrustPolicy;
use crate::{INVALID_CONDITION_KEY, INVALID_PRINCIPAL, Policy, PolicyKind, roles};

/// What must exist for the Deny statements of a policy to apply.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct Denied {
    /// The users among the principals of the Deny statements.
    pub users: BTreeSet<String>,
    /// The roles among the principals of the Deny statements.
    pub roles: BTreeSet<String>,
    providers: BTreeSet<String>,
    /// The keys of claims that name an issuer.
    claims: BTreeSet<String>,
    is_of_trust: bool,
}

impl Denied {
    /// Collects the names in a policy. The result is empty if the policy cannot be loaded.
    pub fn by(text: &str, kind: PolicyKind<'_>) -> Self {
        let statements = match kind {
            PolicyKind::Trust => TrustPolicy::read(text).map(|it| it.statements),
            _ => Policy::read(text, !matches!(kind, PolicyKind::Bucket(_))).map(|it| it.statements),
        };
        let mut denied = Self { is_of_trust: kind == PolicyKind::Trust, ..Self::default() };
        for statement in statements.iter().flatten().filter(|it| !it.allows) {
            let keys = statement.keys().filter(|key| claims::has_issuer(key));
            denied.claims.extend(keys.map(str::to_owned));
            let Principals::These(names) = &statement.principals else { continue };
            for name in names.iter().filter(|name| !name.is_empty()) {
                if let Some(role) = name.strip_prefix(roles::PREFIX) {
                    denied.roles.insert(role.split('/').next().unwrap_or(role).to_owned());
                } else if let Some(provider) = name.strip_prefix(roles::PROVIDER_ARN) {
                    denied.providers.insert(provider.to_owned());
                } else {
                    denied.users.insert(name.clone());
                }
            }
        }
        denied
    }

    /// Removes the names that the `former` policy has too, so that a user who has been deleted since does not block other changes of the policy.
    #[must_use]
    pub fn beyond(self, former: &Self) -> Self {
        Self {
            users: &self.users - &former.users,
            roles: &self.roles - &former.roles,
            providers: &self.providers - &former.providers,
            claims: &self.claims - &former.claims,
            ..self
        }
    }

    /// Whether [`Self::check_providers`] has anything to check.
    pub fn names_providers(&self) -> bool {
        !self.providers.is_empty() || !self.claims.is_empty()
    }

    /// Checks the providers and the claims against the names of the `registered` providers.
    ///
    /// # Errors
    /// A provider is not registered, or a condition key is not a claim of a registered provider that this kind of policy can use.
    pub fn check_providers(&self, registered: &[String]) -> Result<(), String> {
        if let Some(name) = self.providers.iter().find(|name| !registered.contains(name)) {
            return Err(format!("{INVALID_PRINCIPAL} provider {name} does not exist"));
        }
        let has_value = |key: &&String| {
            let mut claims = registered.iter().filter_map(|it| claims::claim_of(it, key));
            claims.any(|claim| self.is_of_trust || SESSION_CLAIMS.contains(&claim))
        };
        match self.claims.iter().find(|key| !has_value(key)) {
            None => Ok(()),
            Some(key) => Err(format!(
                "{INVALID_CONDITION_KEY} {key} is no claim that this policy can see of a registered provider"
            )),
        }
    }
}

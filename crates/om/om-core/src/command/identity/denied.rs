//! Rejects Deny statements that could never take effect: one in a trust, role or named policy that names a user, role or provider that does not
//! exist, and one in a named policy that cannot apply to a role that the policy is attached to.

use om_proto::identity::record::Kind;
use om_proto::identity::{Action, Entry, Holder, holder, provider_name};
use s3_policy::{Denied, INVALID_PRINCIPAL, PolicyKind};

use super::invalid;
use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables::IDENTITY;
use crate::rules::identities::{self, PROVIDER, named_policies};

pub(super) fn check(
    action: &Action,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let of_role = |name: &str, trust: Option<&String>, policies: &[Entry]| {
        let old = identities::role(ns, name)?.unwrap_or_default();
        if let Some(trust) = trust {
            let denied = added(trust, &old.trust_policy, PolicyKind::Trust);
            check_principals(&denied, name, ns, caller)?;
            check_providers(&denied, ns)?;
        }
        policies.iter().try_for_each(|policy| {
            let former = old.policies.iter().find(|it| it.name == policy.name);
            let former = former.map_or("", |it| it.value.as_str());
            check_providers(&added(&policy.value, former, PolicyKind::Role), ns)
        })
    };
    let of_named = |name: &str, document: &str| {
        let old = named_policies::get(ns, name)?.unwrap_or_default();
        check_providers(&added(document, old.document(), PolicyKind::Named), ns)?;
        check_holders(name, document, ns)
    };
    match action {
        Action::CreateRole(it) => of_role(&it.name, Some(&it.trust_policy), &it.policies),
        Action::UpdateRole(it) => of_role(&it.name, it.trust_policy.as_ref(), &it.policies),
        Action::CreatePolicy(it) => {
            it.versions.iter().try_for_each(|version| of_named(&it.name, &version.document))
        }
        Action::UpdatePolicy(it) => {
            it.new_version.iter().try_for_each(|version| of_named(&it.name, &version.document))?;
            let policy = named_policies::get(ns, &it.name)?.unwrap_or_default();
            let chosen = it.default_version.and_then(|number| policy.version(number));
            chosen.map_or(Ok(()), |version| check_holders(&it.name, &version.document, ns))
        }
        Action::Attach(it) => match (named_policies::get(ns, &it.policy)?, &it.holder) {
            (Some(policy), Some(holder)) => check_holder(&it.policy, policy.document(), holder),
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}

fn check_holders(name: &str, document: &str, ns: &Namespace<'_>) -> Result<(), Failure> {
    let holders = named_policies::holders(ns)?.remove(name).unwrap_or_default();
    holders.iter().try_for_each(|holder| check_holder(name, document, holder))
}

/// Rejects a policy that is not valid for the role that holds it. A Deny on a condition key that only users have would never apply to a role.
fn check_holder(name: &str, document: &str, holder: &Holder) -> Result<(), Failure> {
    if !matches!(holder.kind, Some(holder::Kind::Role(_))) {
        return Ok(());
    }
    let checked = s3_policy::validate_role_policy(document).map(drop);
    checked.map_err(|error| invalid(format!("Policy {name} cannot hold for {holder}: {error}")))
}

fn added(new: &str, old: &str, kind: PolicyKind<'_>) -> Denied {
    Denied::by(new, kind).beyond(&Denied::by(old, kind))
}

fn check_principals(
    denied: &Denied,
    own_role: &str,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let unknown = |kind: &str, name: &str| {
        Err(invalid(format!("{INVALID_PRINCIPAL} {kind} {name} does not exist")))
    };
    // With Kerberos, a user can have their key under any name that maps to the one in the policy.
    for name in denied.users.iter().filter(|_| caller.rules.names.is_none()) {
        if identities::user(ns, name)?.is_none() {
            return unknown("user", name);
        }
    }
    for name in denied.roles.iter().filter(|name| *name != own_role) {
        if identities::role(ns, name)?.is_none_or(|role| role.name != *name) {
            return unknown("role", name);
        }
    }
    Ok(())
}

fn check_providers(denied: &Denied, ns: &Namespace<'_>) -> Result<(), Failure> {
    if !denied.names_providers() {
        return Ok(());
    }
    let mut registered = Vec::new();
    identities::visit(ns, &IDENTITY, PROVIDER, |_, record| {
        if let Some(Kind::Provider(provider)) = record.kind {
            registered.push(provider_name(&provider.url).to_owned());
        }
    })?;
    denied.check_providers(&registered).map_err(invalid)
}

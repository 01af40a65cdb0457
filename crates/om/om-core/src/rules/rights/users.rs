//! One user has several names: a short name, `bob`, and principals such as `bob@REALM`, each of which can be an access id with policies
//! and groups. They all hold under every name.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use hdds_proto::hdds::KeyValue;
use om_proto::UserPolicies;

use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::{Rules, tenants};

/// The rules of `hadoop.security.auth_to_local`.
pub trait UserNames: std::fmt::Debug + Send + Sync {
    /// The short name of a principal; the principal itself if no rule applies.
    fn short(&self, principal: &str) -> String;
}

/// The short name of the user that a name stands for.
pub(super) fn short_name(rules: &Rules, name: &str) -> String {
    rules.names.as_ref().map_or_else(|| name.to_owned(), |names| names.short(name))
}

/// The policies and groups of a user, by the name that they are stored under: the access id, the short name, and every principal that
/// begins with the short name and maps to it.
pub(super) fn rows(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
    user: &str,
) -> Result<Vec<(String, UserPolicies)>, Failure> {
    let mut names = BTreeSet::from([access_id.to_owned(), user.to_owned()]);
    if let Some(rules) = &rules.names {
        for prefix in [format!("{user}@"), format!("{user}/")] {
            ns.scan_prefix(tables::USER_POLICY.slot, prefix.as_bytes(), None, &mut |name, _| {
                let name = String::from_utf8_lossy(name).into_owned();
                if rules.short(&name) == user {
                    names.insert(name);
                }
                ControlFlow::Continue(())
            })?;
        }
    }
    let mut rows = Vec::new();
    for name in names {
        rows.extend(ns.get(&tables::USER_POLICY, name.as_bytes())?.map(|row| (name, row)));
    }
    Ok(rows)
}

/// The policies that hold for an access id beside its own. Those of groups are named `<group>/<policy>`, those under another name of the
/// user `user:<name>/<policy>`. The access id of a tenant has no other name.
pub(crate) fn inherited_policies(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
) -> Result<Vec<KeyValue>, Failure> {
    let is_of_tenant = tenants::member(ns, rules, access_id)?.is_some();
    let user = if is_of_tenant { access_id.to_owned() } else { short_name(rules, access_id) };
    let mut policies = Vec::new();
    for (name, row) in rows(ns, rules, access_id, &user)? {
        policies.extend(of_groups(ns, &row)?);
        if name != access_id {
            let named =
                |pair: KeyValue| KeyValue { key: format!("user:{name}/{}", pair.key), ..pair };
            policies.extend(row.policies.into_iter().map(named));
        }
    }
    Ok(policies)
}

/// The names of the same user that have policies or groups.
pub(crate) fn names_with_policies(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
) -> Result<Vec<String>, Failure> {
    Ok(rows(ns, rules, access_id, &short_name(rules, access_id))?
        .into_iter()
        .map(|(name, _)| name)
        .collect())
}

/// The own and the inherited policies of an access id.
pub(crate) fn all_policies(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
) -> Result<Vec<KeyValue>, Failure> {
    let mut all = ns.get(&tables::USER_POLICY, access_id.as_bytes())?.unwrap_or_default().policies;
    all.extend(inherited_policies(ns, rules, access_id)?);
    Ok(all)
}

pub(crate) fn group_row(group: &str) -> Vec<u8> {
    format!("{}{group}", tables::GROUP_PREFIX).into_bytes()
}

/// The policies of all groups of a user, each named `<group>/<policy>`.
pub(crate) fn of_groups(ns: &Namespace<'_>, user: &UserPolicies) -> Result<Vec<KeyValue>, Failure> {
    let mut all = Vec::new();
    for group in &user.groups {
        let found = ns.get(&tables::USER_POLICY, &group_row(group))?.unwrap_or_default();
        all.extend(
            found
                .policies
                .into_iter()
                .map(|pair| KeyValue { key: format!("{group}/{}", pair.key), ..pair }),
        );
    }
    Ok(all)
}

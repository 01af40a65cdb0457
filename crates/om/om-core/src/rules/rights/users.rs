//! Collects the policies of a user. One user has several names: a short name, `bob`, and principals such as `bob@REALM`. Each name can be an
//! access id with its own policies and groups, and all of those apply under every name.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use hdds_proto::hdds::KeyValue;
use om_proto::identity::record::Kind;
use om_proto::identity::{DISABLED_POLICY, Entry, User};
use om_proto::{Status, UserPolicies};

use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::caller::Caller;
use crate::rules::identities::{self, USER, named_policies};
use crate::rules::{Rules, tenants};

const DENY_ALL: &str = r#"{"Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#;

/// The rules of `hadoop.security.auth_to_local`.
pub trait UserNames: std::fmt::Debug + Send + Sync {
    /// The short name of a principal; the principal itself if no rule applies.
    fn short(&self, principal: &str) -> String;
}

/// The short name of the user that a name stands for.
pub fn short_name(rules: &Rules, name: &str) -> String {
    rules.names.as_ref().map_or_else(|| name.to_owned(), |names| names.short(name))
}

/// Rejects a caller who is disabled or removed, or whose key file or delegation token is revoked.
pub(crate) fn check_admitted(ns: &Namespace<'_>, caller: &Caller<'_>) -> Result<(), Failure> {
    let (user, revocation) = (caller.user, ns.cache().disabled_users.revocation(caller.user));
    let is_revoked = |issued| ns.cache().disabled_users.is_revoked(user, issued);
    let message = if revocation.is_some_and(|revocation| revocation.is_removed) {
        format!("The user {user} was removed")
    } else if caller.rules.is_disabled_in(ns.cache(), user, caller.principal) {
        format!("The user {user} is disabled")
    } else if caller.issued.is_some_and(is_revoked) {
        format!("This key file or delegation token of {user} was revoked; get a new one")
    } else {
        return Ok(());
    };
    Err(Failure::new(Status::PermissionDenied, message))
}

/// Whether the user of `name` also has access keys or a row under another name.
pub(crate) fn has_other_name(
    ns: &Namespace<'_>,
    rules: &Rules,
    name: &str,
) -> Result<bool, Failure> {
    let user = short_name(rules, name);
    for table in [(tables::S3_SECRET.slot, ""), (tables::IDENTITY.slot, USER)] {
        for other in stored_names(ns, rules, table, name, &user)? {
            if other != name && identities::user(ns, &other)?.is_some() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The names under which a table may have rows of a user, after `prefix`: the access id, the short name, and every principal that
/// begins with the short name and maps to it.
fn stored_names(
    ns: &Namespace<'_>,
    rules: &Rules,
    (slot, prefix): (usize, &str),
    access_id: &str,
    user: &str,
) -> Result<BTreeSet<String>, Failure> {
    let mut names = BTreeSet::from([access_id.to_owned(), user.to_owned()]);
    if let Some(rules) = &rules.names {
        for start in [format!("{prefix}{user}@"), format!("{prefix}{user}/")] {
            ns.scan_prefix(slot, start.as_bytes(), None, &mut |row, _| {
                let name = String::from_utf8_lossy(&row[prefix.len()..]).into_owned();
                if rules.short(&name) == user {
                    names.insert(name);
                }
                ControlFlow::Continue(())
            })?;
        }
    }
    Ok(names)
}

/// The inline policies and the groups of a user, by the name that they are stored under.
pub(super) fn rows(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
    user: &str,
) -> Result<Vec<(String, UserPolicies)>, Failure> {
    let mut rows = Vec::new();
    for name in stored_names(ns, rules, (tables::USER_POLICY.slot, ""), access_id, user)? {
        rows.extend(ns.get(&tables::USER_POLICY, name.as_bytes())?.map(|row| (name, row)));
    }
    Ok(rows)
}

/// The rows of a user in `s3IdentityTable`.
fn records(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
    user: &str,
) -> Result<Vec<User>, Failure> {
    let mut records = Vec::new();
    for name in stored_names(ns, rules, (tables::IDENTITY.slot, USER), access_id, user)? {
        if let Some(Kind::User(record)) = identities::get(ns, USER, &name)? {
            records.push(record);
        }
    }
    Ok(records)
}

/// The short name of an access id. A tenant's access id has no other name.
fn user_of(ns: &Namespace<'_>, rules: &Rules, access_id: &str) -> Result<String, Failure> {
    let is_of_tenant = tenants::member(ns, rules, access_id)?.is_some();
    Ok(if is_of_tenant { access_id.to_owned() } else { short_name(rules, access_id) })
}

/// The rows in `s3IdentityTable` of all names of the user with this access id.
pub(crate) fn all_records(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
) -> Result<Vec<User>, Failure> {
    records(ns, rules, access_id, &user_of(ns, rules, access_id)?)
}

/// Every policy that applies to a user, except the inline ones of `access_id`. Each gets a unique name:
///
/// ```text
///  <group>/<policy>          an inline policy of a group
///  user:<name>/<policy>      an inline policy under another name of the user
///  named:<policy>[/<group>]  an attached policy, once however often it is attached
///  disabled:                 denies a disabled user everything
/// ```
fn inherited(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
    user: &str,
) -> Result<Vec<KeyValue>, Failure> {
    let (mut policies, mut groups) = (Vec::new(), BTreeSet::new());
    let below = |owner: String, inline: Vec<KeyValue>| {
        inline
            .into_iter()
            .map(move |pair| KeyValue { key: format!("{owner}/{}", pair.key), ..pair })
    };
    for (name, row) in rows(ns, rules, access_id, user)? {
        groups.extend(row.groups);
        if name != access_id {
            policies.extend(below(format!("user:{name}"), row.policies));
        }
    }
    let records = records(ns, rules, access_id, user)?;
    if records.iter().any(|record| record.is_disabled) {
        policies
            .push(KeyValue { key: DISABLED_POLICY.to_owned(), value: Some(DENY_ALL.to_owned()) });
    }
    let own = records.into_iter().flat_map(|record| record.attached_policies);
    let mut attached: BTreeMap<_, _> = own.map(|name| (name, None)).collect();
    for group in &groups {
        let inline = ns.get(&tables::USER_POLICY, &group_row(group))?.unwrap_or_default().policies;
        policies.extend(below(group.clone(), inline));
        for name in identities::group(ns, group)?.unwrap_or_default().attached_policies {
            attached.entry(name).or_insert(Some(group.as_str()));
        }
    }
    for (name, group) in attached {
        let Entry { name, value } = named_policies::resolve(ns, &name, group)?;
        policies.push(KeyValue { key: name, value: Some(value) });
    }
    Ok(policies)
}

/// The policies that apply to an access id besides its inline ones.
pub(crate) fn inherited_policies(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
) -> Result<Vec<KeyValue>, Failure> {
    inherited(ns, rules, access_id, &user_of(ns, rules, access_id)?)
}

/// The names of the same user that have policies or groups.
pub(crate) fn names_with_policies(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
) -> Result<Vec<String>, Failure> {
    let user = short_name(rules, access_id);
    let inline = rows(ns, rules, access_id, &user)?.into_iter().map(|(name, _)| name);
    let attached = records(ns, rules, access_id, &user)?
        .into_iter()
        .filter(|it| !it.attached_policies.is_empty());
    Ok(inline.chain(attached.map(|record| record.name)).collect())
}

/// Every policy that applies to an access id.
pub(crate) fn all_policies(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
) -> Result<Vec<KeyValue>, Failure> {
    policies(ns, rules, access_id, &user_of(ns, rules, access_id)?)
}

/// Every policy that applies to an access id whose short name is known.
pub(super) fn policies(
    ns: &Namespace<'_>,
    rules: &Rules,
    access_id: &str,
    user: &str,
) -> Result<Vec<KeyValue>, Failure> {
    let mut all = ns.get(&tables::USER_POLICY, access_id.as_bytes())?.unwrap_or_default().policies;
    all.extend(inherited(ns, rules, access_id, user)?);
    Ok(all)
}

pub(crate) fn group_row(group: &str) -> Vec<u8> {
    format!("{}{group}", tables::GROUP_PREFIX).into_bytes()
}

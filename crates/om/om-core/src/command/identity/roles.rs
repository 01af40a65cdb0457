//! Roles, with their trust policies, permission policies and tags.

use om_proto::Status;
use om_proto::identity::record::Kind;
use om_proto::identity::{self, Entry, ROLE_SESSION_SECONDS, Role, RoleChange};

use super::{invalid, limit_exceeded, retag};
use crate::command::Caller;
use crate::command::server::s3_secret;
use crate::command::server::user_policy::BYTES_MAX;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rules::identities::{self, DELETED_ROLE, ROLE};

/// The name to which the encryption of a role's secret is bound.
pub(super) fn sealed_for(name: &str) -> String {
    s3_policy::roles::principal(&name.to_ascii_lowercase())
}

fn draw_secret(name: &str, caller: &Caller<'_>) -> Result<String, Failure> {
    let mut secret = s3_secret::draw(caller, name).aws_secret;
    caller.rules.seal_secret(&sealed_for(name), &mut secret)?;
    Ok(secret)
}

fn validate(policies: &mut [Entry], tags: &[Entry]) -> Result<(), String> {
    for Entry { name, value } in policies {
        identity::check_policy_name(name)?;
        *value = s3_policy::validate_role_policy(value)
            .map_err(|error| format!("policy {name}: {error}"))?;
    }
    tags.iter().try_for_each(|tag| identity::check_tag(&tag.name, &tag.value))
}

pub(super) fn prepare_new(role: &mut Role, caller: &Caller<'_>) -> Result<(), Failure> {
    role.attached_policies.clear();
    if role.path.is_empty() {
        role.path.push('/');
    }
    if role.session_seconds_max == 0 {
        role.session_seconds_max = *ROLE_SESSION_SECONDS.start();
    }
    identity::check_role_name(&role.name)
        .and(identity::check_path(&role.path))
        .and(identity::check_description(&role.description))
        .and(identity::check_session_seconds(role.session_seconds_max))
        .and(s3_policy::validate_trust_policy(&role.trust_policy).map(drop))
        .and(validate(&mut role.policies, &role.tags))
        .map_err(invalid)?;
    (role.id, role.secret) =
        (identity::id("AROA", (caller.random)()), draw_secret(&role.name, caller)?);
    Ok(())
}

pub(super) fn prepare_change(change: &mut RoleChange, caller: &Caller<'_>) -> Result<(), Failure> {
    change
        .trust_policy
        .as_deref()
        .map(s3_policy::validate_trust_policy)
        .transpose()
        .map_err(invalid)?;
    change.session_seconds_max.map(identity::check_session_seconds).transpose().map_err(invalid)?;
    change.description.as_deref().map(identity::check_description).transpose().map_err(invalid)?;
    validate(&mut change.policies, &change.tags).map_err(invalid)?;
    if let Some(secret) = &mut change.secret {
        *secret = draw_secret(&change.name, caller)?;
    }
    Ok(())
}

pub(super) fn existing(ns: &Namespace<'_>, name: &str) -> Result<Role, Failure> {
    identities::role(ns, name)?
        .ok_or_else(|| Failure::new(Status::KeyNotFound, format!("Role {name} does not exist")))
}

pub(super) fn create(
    new: Role,
    updates: bool,
    now: u64,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    let exists = |what: String| {
        Err(Failure::new(Status::KeyAlreadyExists, format!("{what} already exists")))
    };
    let principal = s3_policy::roles::principal(&new.name);
    if identities::user(ns, &principal)?.is_some() {
        return exists(format!("The user {principal}"));
    }
    let mut role = match identities::role(ns, &new.name)? {
        Some(old) if updates && old.name == new.name => old,
        Some(old) => return exists(format!("Role {}", old.name)),
        None => Role { created: now, policies: Vec::new(), tags: Vec::new(), ..new.clone() },
    };
    (role.trust_policy, role.session_seconds_max, role.description) =
        (new.trust_policy, new.session_seconds_max, new.description);
    store(role, new.policies, new.tags, ns)
}

pub(super) fn update(change: RoleChange, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    let mut role = existing(ns, &change.name)?;
    role.trust_policy = change.trust_policy.unwrap_or(role.trust_policy);
    role.session_seconds_max = change.session_seconds_max.unwrap_or(role.session_seconds_max);
    role.description = change.description.unwrap_or(role.description);
    role.secret = change.secret.unwrap_or(role.secret);
    for name in change.removed_policies {
        let missing = || {
            Failure::new(Status::KeyNotFound, format!("Role {} has no policy {name}", change.name))
        };
        role.policies
            .remove(role.policies.iter().position(|it| it.name == name).ok_or_else(missing)?);
    }
    role.tags
        .retain(|tag| !change.removed_tags.iter().any(|name| name.eq_ignore_ascii_case(&tag.name)));
    store(role, change.policies, change.tags, ns)
}

fn store(
    mut role: Role,
    policies: Vec<Entry>,
    tags: Vec<Entry>,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    for policy in policies {
        role.policies.retain(|old| old.name != policy.name);
        role.policies.push(policy);
    }
    role.policies.sort_by(|a, b| a.name.cmp(&b.name));
    if role.policies.iter().map(|it| it.name.len() + it.value.len()).sum::<usize>() > BYTES_MAX {
        return Err(limit_exceeded(format!(
            "The policies of a role must not exceed {BYTES_MAX} bytes"
        )));
    }
    retag(&mut role.tags, tags, &[], "A role")?;
    identities::put(ns, ROLE, &role.name.clone(), Kind::Role(role));
    Ok(())
}

pub(super) fn delete(name: &str, now: u64, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    existing(ns, name)?;
    identities::remove(ns, ROLE, name);
    identities::put(ns, DELETED_ROLE, name, Kind::DeletedRole(now));
    Ok(())
}

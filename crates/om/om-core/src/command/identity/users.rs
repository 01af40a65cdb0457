//! Creates, changes and deletes users. Their access keys are in `keys.rs`.

use om_proto::Status;
use om_proto::identity::{self, User, UserChange};

use super::{check_tags, invalid, retag};
use crate::FeatureLevel;
use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::identities::{self, KEY};
use crate::rules::{operation, rights};

/// Rejects the name of a new user if it has the prefix under which roles act.
fn check_unreserved(name: &str) -> Result<(), Failure> {
    match name.starts_with(s3_policy::roles::PREFIX) {
        true => Err(invalid(format!(
            "A user name must not begin with {}, got {name}",
            s3_policy::roles::PREFIX
        ))),
        false => Ok(()),
    }
}

/// Rejects a new access key for a name that cannot have one. Only creating the user admits a removed name again.
pub(crate) fn check_key_holder(
    name: &str,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let user = rights::short_name(caller.rules, name);
    if ns.cache().disabled_users.is_removed(&user) {
        let message =
            format!("The user {user} was removed; first run `ozone admin user add {user}`");
        return Err(Failure::new(Status::PermissionDenied, message));
    }
    check_unreserved(name)
}

/// Checks a new user, and returns their short name if a removed user had it.
pub(super) fn prepare(
    new: &User,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<String, Failure> {
    let name = &new.name;
    identity::check_user_name(name).map_err(invalid)?;
    if !new.path.is_empty() {
        identity::check_path(&new.path).map_err(invalid)?;
    }
    check_tags(&new.tags)?;
    check_unreserved(name)?;
    let user = rights::short_name(caller.rules, name);
    let (rules, newcomer) = (caller.rules, &Caller { user: &user, principal: name, ..*caller });
    let reads_all = rules.acls_enforced && rules.read_only_admins.lists(newcomer) == Some(true);
    if !new.inherits
        && (rules.names_admin(newcomer) || reads_all)
        && identities::user(ns, name)?.is_none()
    {
        let message = format!(
            "{name} is the name of an administrator. Choose another name, or run `ozone admin user add --inherit {name}` to give \
             an administrator an access key"
        );
        return Err(Failure::new(Status::PermissionDenied, message));
    }
    if !ns.cache().disabled_users.is_removed(&user) {
        return Ok(String::new());
    }
    operation::check_level(ns, FeatureLevel::REVOCATIONS, "Admitting a removed user")?;
    Ok(user)
}

/// Checks a change of a user, and returns their short name if it revokes their logins.
pub(super) fn prepare_change(change: &UserChange, caller: &Caller<'_>) -> Result<String, Failure> {
    let (name, user) = (&change.name, rights::short_name(caller.rules, &change.name));
    let changed = &Caller { user: &user, principal: name, ..*caller };
    if change.is_disabled == Some(true) {
        if user == caller.user {
            return Err(invalid("Administrators cannot disable themselves"));
        }
        if caller.rules.names_admin(changed) {
            return Err(administrator_is_exempt(name, "disabled"));
        }
    }
    check_tags(&change.tags)?;
    if !change.revokes_logins {
        return Ok(String::new());
    }
    if caller.rules.lists_admin(changed)
        || caller.rules.read_only_admins.lists(changed) == Some(true)
    {
        return Err(invalid(format!(
            "{name} is an administrator, whose key file SCM and the datanodes would still accept. First take the name out of the \
             lists of administrators, or rotate the cluster key"
        )));
    }
    Ok(user)
}

/// Checks the removal of a user, and returns the short name to lock out. There is none while the user has another name.
pub(super) fn prepare_removal(
    name: &str,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<String, Failure> {
    let user = rights::short_name(caller.rules, name);
    if rights::users::has_other_name(ns, caller.rules, name)? {
        return Ok(String::new());
    }
    if user == caller.user {
        return Err(invalid("Administrators cannot remove themselves"));
    }
    if caller.rules.lists_admin(&Caller { user: &user, principal: name, ..*caller }) {
        // The settings admit the name whatever is stored. Without security, its access keys are all that it has.
        return match caller.rules.admins_enforced {
            true => Err(administrator_is_exempt(name, "removed")),
            false => Ok(String::new()),
        };
    }
    Ok(if ns.has_level(FeatureLevel::REVOCATIONS) { user } else { String::new() })
}

/// Whether removing a user lifts no restriction, and ends no administrator's role.
pub(super) fn has_only_keys(name: &str, ns: &Namespace<'_>) -> Result<bool, Failure> {
    let user = identities::user(ns, name)?.unwrap_or_default();
    Ok(!user.outlives_keys()
        && user.path.len() <= 1
        && ns.guards()?.administrator != name
        && !ns.has(&tables::USER_POLICY, name.as_bytes())?)
}

/// The error for locking an administrator out. That could leave the cluster without an administrator, or stop a gateway.
fn administrator_is_exempt(name: &str, verb: &str) -> Failure {
    invalid(format!(
        "{name} is an administrator, and so cannot be {verb}. First take the name out of ozone.administrators and \
         ozone.s3.administrators, or name another user in OZONIDE_ACCESS_KEY"
    ))
}

pub(super) fn create(
    User { name, path, tags, .. }: User,
    updates: bool,
    now: u64,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    identities::check_no_key(ns, &name)?;
    match identities::user(ns, &name)? {
        Some(_) if updates => {}
        Some(_) => {
            return Err(Failure::new(
                Status::S3SecretAlreadyExists,
                format!("User {name} already exists"),
            ));
        }
        None => {
            let mut user = User { name, path, created: now, ..User::default() };
            retag(&mut user.tags, tags, &[], "A user")?;
            identities::put_user(ns, user);
        }
    }
    Ok(())
}

/// With `is_implied`, the user need not have a row.
pub(super) fn update(
    change: UserChange,
    is_implied: bool,
    now: u64,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    let mut user = match identities::user(ns, &change.name)? {
        None if is_implied && change.is_disabled == Some(true) => {
            identities::check_no_key(ns, &change.name)?;
            User { name: change.name.clone(), created: now, ..User::default() }
        }
        None if is_implied && change.revokes_logins => return Ok(()),
        _ => identities::existing_user(ns, &change.name)?,
    };
    if change.is_disabled == Some(true) && ns.guards()?.administrator == change.name {
        return Err(administrator_is_exempt(&change.name, "disabled"));
    }
    user.is_disabled = change.is_disabled.unwrap_or(user.is_disabled);
    retag(&mut user.tags, change.tags, &change.removed_tags, "A user")?;
    if change.ends_sessions {
        user.sessions_ended = now.max(user.sessions_ended.saturating_add(1));
        for key in identities::keys_of(ns, &user)?.iter().filter(|key| key.is_for_login) {
            user.key_ids.retain(|id| *id != key.id);
            identities::remove(ns, KEY, &key.id);
        }
    }
    identities::put_user(ns, user);
    Ok(())
}

/// With `is_implied`, the user need not have a row.
pub(super) fn delete(name: &str, is_implied: bool, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    if !is_implied {
        identities::existing_user(ns, name)?;
    }
    identities::remove_user(ns, name)?;
    if ns.has(&tables::USER_POLICY, name.as_bytes())? {
        ns.remove(&tables::USER_POLICY, name.as_bytes().to_vec());
    }
    Ok(())
}

//! Creates, changes and deletes users. Their access keys are in `keys.rs`.

use om_proto::Status;
use om_proto::identity::{self, User, UserChange};

use super::{check_tags, invalid, retag};
use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::identities::{self, KEY};
use crate::rules::rights;

/// Rejects the name of a new user if it has the prefix under which roles act.
pub(crate) fn check_unreserved(name: &str) -> Result<(), Failure> {
    match name.starts_with(s3_policy::roles::PREFIX) {
        true => Err(invalid(format!(
            "A user name must not begin with {}, got {name}",
            s3_policy::roles::PREFIX
        ))),
        false => Ok(()),
    }
}

pub(super) fn prepare(user: &User) -> Result<(), Failure> {
    identity::check_user_name(&user.name).map_err(invalid)?;
    if !user.path.is_empty() {
        identity::check_path(&user.path).map_err(invalid)?;
    }
    check_tags(&user.tags)?;
    check_unreserved(&user.name)
}

pub(super) fn prepare_change(change: &UserChange, caller: &Caller<'_>) -> Result<(), Failure> {
    if change.is_disabled == Some(true) {
        let user = &rights::users::short_name(caller.rules, &change.name);
        if user == caller.user {
            return Err(invalid("Administrators cannot disable themselves"));
        }
        if caller.rules.names_admin(&Caller { user, principal: &change.name, ..*caller }) {
            return Err(administrator_is_exempt(&change.name));
        }
    }
    check_tags(&change.tags)
}

/// The error for disabling an administrator. That would end the role, and could leave the cluster without an administrator or stop a gateway.
fn administrator_is_exempt(name: &str) -> Failure {
    invalid(format!(
        "{name} is an administrator, and so cannot be disabled. First take the name out of ozone.administrators and \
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

pub(super) fn update(change: UserChange, now: u64, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    let mut user = identities::existing_user(ns, &change.name)?;
    if change.is_disabled == Some(true) && ns.guards()?.administrator == change.name {
        return Err(administrator_is_exempt(&change.name));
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

pub(super) fn delete(name: &str, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    identities::existing_user(ns, name)?;
    identities::remove_user(ns, name)?;
    if ns.has(&tables::USER_POLICY, name.as_bytes())? {
        ns.remove(&tables::USER_POLICY, name.as_bytes().to_vec());
    }
    Ok(())
}

//! The access keys of a user: the one with the user's name, and additional ones.

use om_proto::identity::record::Kind;
use om_proto::identity::{
    self, AccessKey, KeyChange, LIMITING_POLICY_BYTES_MAX, LOGIN_KEY_MS_MAX, SESSION_TEXT_PREFIX,
    User,
};
use om_proto::{S3Secret, Status};
use s3_policy::{AccessRequest, Policy, Verdict};

use super::{invalid, limit_exceeded, users};
use crate::command::Caller;
use crate::command::server::s3_secret;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::identities::{self, KEY};
use crate::rules::{Rules, rights, tenants};

/// The maximum number of additional keys of one user. At this limit, a new key replaces an expired one.
const KEYS_MAX: usize = 100;
/// The maximum number of login keys of one user. At this limit, a further login removes an expired key, or else the oldest.
const LOGIN_KEYS_MAX: usize = 32;

/// Authorizes an action on a user's keys. Users manage their own keys, unless one of their policies denies it. A Deny with a condition on the
/// connection is assumed to apply, unless a gateway, which knows the connection, has evaluated it.
pub(crate) fn authorize(
    action: &str,
    user: &str,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    s3_secret::check_caller(ns, caller, user)?;
    if caller.rules.is_s3_admin(caller) {
        return Ok(());
    }
    check_enabled(user, ns, caller)?;
    let path = identities::user(ns, user)?.map(|it| it.path).filter(|it| !it.is_empty());
    let mut names = rights::users::names_with_policies(ns, caller.rules, user)?;
    names.extend([user, caller.user].map(str::to_owned));
    let arn = |name| format!("arn:aws:iam:::user{}{name}", path.as_deref().unwrap_or("/"));
    let arns: Vec<_> = names.iter().map(arn).collect();
    let mut context = s3_policy::context(Some(caller.user), caller.now.cast_signed());
    s3_policy::set_user_path(&mut context, path.as_deref().unwrap_or_default());
    let context = &context;
    let denies = |policy: Policy| {
        let question =
            |resource| AccessRequest { action, resource, caller: Some(caller.user), context };
        let policy = policy.assuming(&|key| !context.contains_key(key), caller.policies_evaluated);
        arns.iter().any(|arn| policy.evaluate(&question(arn)) == Verdict::Deny)
    };
    let policies = rights::users::all_policies(ns, caller.rules, user)?;
    if policies.iter().any(|it| Policy::read(it.value(), true).map_or(true, denies)) {
        return Err(Failure::new(
            Status::PermissionDenied,
            format!("A policy of {user} denies {action}"),
        ));
    }
    Ok(())
}

fn check_enabled(user: &str, ns: &Namespace<'_>, caller: &Caller<'_>) -> Result<(), Failure> {
    match rights::users::all_records(ns, caller.rules, user)?.iter().find(|it| it.is_disabled) {
        Some(it) => {
            Err(Failure::new(Status::PermissionDenied, format!("The user {} is disabled", it.name)))
        }
        None => Ok(()),
    }
}

/// When the sessions of a user were last ended under any of their names, or 0.
pub(super) fn sessions_ended(records: &[User]) -> u64 {
    records.iter().map(|it| it.sessions_ended).max().unwrap_or_default()
}

/// The secret with which a key signs `text`; `None` if its user is disabled under any name. For the text of a session, the secret includes the
/// time at which the user's sessions were last ended.
pub(crate) fn signing_secret(
    ns: &Namespace<'_>,
    rules: &Rules,
    key: &AccessKey,
    text: Option<&str>,
) -> Result<Option<String>, Failure> {
    let records = rights::users::all_records(ns, rules, &key.user)?;
    let ended = sessions_ended(&records);
    // Ending the sessions has removed the login keys of only one of the user's names, so the older ones of other names are rejected here.
    if records.iter().any(|it| it.is_disabled) || key.is_for_login && key.created < ended {
        return Ok(None);
    }
    // The access id of a tenant has no other name, but belongs to a user all the same.
    if let Some(member) = tenants::member(ns, rules, &key.user)?
        && let principal = member.user_principal()
        && rules.is_disabled_in(ns.cache(), &rights::short_name(rules, principal), principal)
    {
        return Ok(None);
    }
    let is_session = text.is_some_and(|text| text.starts_with(SESSION_TEXT_PREFIX));
    let secret = rules.open_secret(&key.id, key.secret.clone())?;
    Ok(Some(identities::session_secret(secret, if is_session { ended } else { 0 })))
}

pub(super) fn prepare(
    key: &mut AccessKey,
    updates: bool,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    key.last_used = None;
    if key.is_for_login {
        s3_secret::check_caller(ns, caller, &key.user)?;
        check_enabled(&key.user, ns, caller)?;
        key.expires = Some(key.expires.unwrap_or(u64::MAX).min(caller.now + LOGIN_KEY_MS_MAX));
    } else {
        authorize("iam:CreateAccessKey", &key.user, ns, caller)?;
    }
    let is_named = key.id == key.user;
    // A chosen id could take the name of a future user, and an update could lift an expiry or a policy.
    if !is_named && (updates || !identity::is_generated(&key.id)) {
        super::require(
            caller.rules.is_s3_admin(caller),
            caller,
            "choose or replace an access key",
        )?;
    }
    identity::check_user_name(&key.id).map_err(invalid)?;
    identity::check_secret(&key.secret).map_err(invalid)?;
    identity::check_description(&key.description).map_err(invalid)?;
    users::check_key_holder(&key.user, ns, caller)?;
    if is_named && (key.expires.is_some() || key.policy.is_some()) {
        return Err(invalid(
            "The access key with the user's name can have neither an expiry nor a policy",
        ));
    }
    if !updates && key.expires.is_some_and(|expires| expires <= caller.now) {
        return Err(invalid("The expiry of an access key must be in the future"));
    }
    if let Some(policy) = &mut key.policy {
        if s3_policy::document(policy).len() > LIMITING_POLICY_BYTES_MAX {
            return Err(invalid(format!(
                "The policy of an access key must not exceed {LIMITING_POLICY_BYTES_MAX} bytes"
            )));
        }
        *policy = s3_policy::validate_user_policy(policy).map_err(invalid)?;
    }
    Ok(caller.rules.seal_secret(&key.id, &mut key.secret)?)
}

pub(super) fn create(
    mut key: AccessKey,
    updates: bool,
    now: u64,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    identities::check_no_key(ns, &key.user)?;
    let (is_named, old) = (key.id == key.user, identities::key(ns, &key.id)?);
    let is_taken = !is_named && identities::user(ns, &key.id)?.is_some();
    if is_taken || old.as_ref().is_some_and(|old| !updates || old.user != key.user) {
        return Err(Failure::new(
            Status::S3SecretAlreadyExists,
            format!("The access key {} already exists", key.id),
        ));
    }
    if is_named {
        let secret = S3Secret { kerberos_id: key.id.clone(), aws_secret: key.secret };
        ns.put(&tables::S3_SECRET, key.id.into_bytes(), &secret);
        return Ok(());
    }
    // An update must not enable a key that was disabled.
    (key.created, key.is_disabled, key.last_used) = old
        .as_ref()
        .map_or((now, false, None), |old| (old.created, old.is_disabled, old.last_used));
    if old.is_none() {
        let new = || User { name: key.user.clone(), created: now, ..User::default() };
        let mut user = identities::user(ns, &key.user)?.unwrap_or_else(new);
        make_room(&mut user, key.is_for_login, now, ns)?;
        user.key_ids.push(key.id.clone());
        identities::put_user(ns, user);
    }
    identities::put(ns, KEY, &key.id.clone(), Kind::Key(key));
    Ok(())
}

fn make_room(
    user: &mut User,
    is_for_login: bool,
    now: u64,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    let mut alike = identities::keys_of(ns, user)?;
    alike.retain(|key| key.is_for_login == is_for_login);
    if alike.len() < if is_for_login { LOGIN_KEYS_MAX } else { KEYS_MAX } {
        return Ok(());
    }
    let expired = alike.iter().find(|key| key.expires.is_some_and(|expires| expires <= now));
    let full =
        || limit_exceeded(format!("A user can have at most {KEYS_MAX} additional access keys"));
    let removed = expired.or(alike.first().filter(|_| is_for_login)).ok_or_else(full)?;
    user.key_ids.retain(|id| *id != removed.id);
    identities::remove(ns, KEY, &removed.id);
    Ok(())
}

fn existing(
    KeyChange { user, id, .. }: &KeyChange,
    ns: &Namespace<'_>,
) -> Result<(User, AccessKey), Failure> {
    let missing =
        || Failure::new(Status::AccessIdNotFound, format!("{user} has no access key {id}"));
    Ok((
        identities::existing_user(ns, user)?,
        identities::key(ns, id)?.filter(|key| key.user == *user).ok_or_else(missing)?,
    ))
}

pub(super) fn update(change: &KeyChange, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    let ((user, key), is_disabled) = (existing(change, ns)?, change.is_disabled);
    if key.id == user.name {
        identities::put_user(ns, User { is_named_key_disabled: is_disabled, ..user });
    } else {
        identities::put(ns, KEY, &change.id, Kind::Key(AccessKey { is_disabled, ..key }));
    }
    Ok(())
}

/// Records the time at which a key was last used. A key that was deleted meanwhile is ignored.
pub(super) fn record_use(id: &str, now: u64, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    let Some(key) = identities::key(ns, id)? else { return Ok(()) };
    let last_used = key.last_used.max(Some(now));
    if key.id == key.user {
        let user = identities::existing_user(ns, id)?;
        identities::put_user(ns, User { named_key_last_used: last_used, ..user });
    } else {
        identities::put(ns, KEY, id, Kind::Key(AccessKey { last_used, ..key }));
    }
    Ok(())
}

/// Deletes an access key. The user remains, even without any key.
pub(super) fn delete(change: &KeyChange, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    let (mut user, key) = existing(change, ns)?;
    if key.id == user.name {
        (user.is_named_key_disabled, user.named_key_last_used) = (false, None);
        ns.remove(&tables::S3_SECRET, key.id.into_bytes());
    } else {
        user.key_ids.retain(|id| *id != key.id);
        identities::remove(ns, KEY, &key.id);
    }
    identities::put_user(ns, user);
    Ok(())
}

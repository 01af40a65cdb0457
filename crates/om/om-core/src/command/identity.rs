//! `ChangeIdentity` and `ReadIdentity`: users, access keys, groups, named policies, roles and OpenID Connect providers.
//!
//! Clients choose the secrets of access keys, so no response contains one. The leader generates the secrets of roles, which no user can read.

mod denied;
pub mod grants;
mod groups;
mod keys;
mod policies;
mod providers;
mod query;
mod roles;
mod users;

use om_proto::identity::record::Kind;
use om_proto::identity::{self, Action, Change, Entry, Revocation, TAGS_MAX};
use om_proto::{Status, rejections};

use crate::FeatureLevel;
use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::identities;

pub(crate) use keys::{authorize as authorize_own_key, signing_secret};
pub use query::read;
pub(crate) use users::check_key_holder;

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(Status::InvalidRequest, message.into())
}

fn unknown_kind(what: &str) -> Failure {
    invalid(format!("{} {what}", rejections::UNKNOWN_KIND))
}

fn limit_exceeded(message: String) -> Failure {
    Failure::new(Status::QuotaExceeded, message)
}

fn require(is_admin: bool, caller: &Caller<'_>, purpose: &str) -> Result<(), Failure> {
    if is_admin {
        return Ok(());
    }
    let message =
        format!("Only administrators may {purpose}; {} is not an administrator", caller.user);
    Err(Failure::new(Status::PermissionDenied, message))
}

/// Describes a restriction that an OM below [`FeatureLevel::ACCOUNT`] would not enforce, if there is one.
///
/// # Errors
/// The store failed.
pub fn newer_restriction(ns: &Namespace<'_>) -> Result<Option<String>, Failure> {
    let mut disabled = None;
    identities::visit(ns, &tables::IDENTITY, identities::USER, |name, record| {
        if matches!(record.kind, Some(Kind::User(user)) if user.is_disabled) {
            disabled.get_or_insert_with(|| format!("The user {name} is disabled"));
        }
    })?;
    // Any version of a policy may have a Deny.
    let attached =
        identities::named_policies::holders(ns)?.into_iter().find_map(|(policy, holders)| {
            Some(format!("The policy {policy} is attached to {}", holders.first()?))
        });
    Ok(disabled.or(attached))
}

fn check_tags(tags: &[Entry]) -> Result<(), Failure> {
    tags.iter().try_for_each(|tag| identity::check_tag(&tag.name, &tag.value)).map_err(invalid)
}

/// Removes the `removed` tags, and then sets the `added` ones. `what` names their owner in an error message, such as "A role".
fn retag(
    tags: &mut Vec<Entry>,
    added: Vec<Entry>,
    removed: &[String],
    what: &str,
) -> Result<(), Failure> {
    tags.retain(|tag| !removed.iter().any(|name| name.eq_ignore_ascii_case(&tag.name)));
    for tag in added {
        tags.retain(|old| !old.name.eq_ignore_ascii_case(&tag.name));
        tags.push(tag);
    }
    match tags.len() > TAGS_MAX {
        true => Err(limit_exceeded(format!("{what} can have at most {TAGS_MAX} tags"))),
        false => Ok(()),
    }
}

pub(super) fn prepare(
    change: &mut Change,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    (change.now, change.revoked_name) = (caller.now, String::new());
    let (is_admin, is_s3_admin) = (caller.rules.is_admin(caller), caller.rules.is_s3_admin(caller));
    let action = change.action.as_mut().ok_or_else(|| unknown_kind("action"))?;
    match action {
        Action::CreateKey(_) | Action::UpdateKey(_) | Action::DeleteKey(_) => {}
        Action::CreateUser(_) => require(is_s3_admin, caller, "create users")?,
        // Deleting a user removes their Deny statements too.
        Action::DeleteUser(name) => {
            let may = is_s3_admin && (is_admin || users::has_only_keys(name, ns)?);
            require(may, caller, "delete users")?
        }
        Action::UpdateUser(_) => require(is_s3_admin, caller, "change users")?,
        Action::UseKey(_) => require(is_s3_admin, caller, "record the use of access keys")?,
        Action::CreateGroup(_)
        | Action::DeleteGroup(_)
        | Action::CreatePolicy(_)
        | Action::UpdatePolicy(_)
        | Action::DeletePolicy(_)
        | Action::Attach(_)
        | Action::Detach(_) => require(is_admin, caller, "change groups and named policies")?,
        _ => require(is_admin, caller, "change roles and providers")?,
    }
    denied::check(action, ns, caller)?;
    if matches!(action, Action::UpdateUser(_) | Action::DeleteUser(_)) {
        change.creates_user &=
            ns.has_level(FeatureLevel::REVOCATIONS) && caller.rules.checks_admins();
    }
    match action {
        Action::CreateUser(user) => {
            // A gateway sends the request of a delegate (a user who may create users) as its own, and marks it with `creates_user`.
            let is_delegated = change.creates_user && !change.updates;
            user.inherits &= !is_delegated;
            change.revoked_name = users::prepare(user, ns, caller)?;
            match grants::newcomer(change) {
                Some(newcomer) => newcomer.check_spaces(ns, caller.rules),
                None => Ok(()),
            }
        }
        Action::DeleteUser(name) => {
            change.revoked_name = users::prepare_removal(name, ns, caller)?;
            Ok(())
        }
        Action::UpdateUser(update) => {
            change.revoked_name = users::prepare_change(update, caller)?;
            Ok(())
        }
        Action::CreateKey(key) => keys::prepare(key, change.updates, ns, caller),
        Action::UpdateKey(key) => keys::authorize("iam:UpdateAccessKey", &key.user, ns, caller),
        Action::DeleteKey(key) => keys::authorize("iam:DeleteAccessKey", &key.user, ns, caller),
        Action::CreateRole(role) => roles::prepare_new(role, caller),
        Action::UpdateRole(change) => roles::prepare_change(change, caller),
        Action::CreateProvider(provider) => providers::prepare_new(provider, caller),
        Action::UpdateProvider(change) => {
            providers::check_client_ids(&change.client_ids).and(check_tags(&change.tags))
        }
        Action::CreateGroup(group) => groups::prepare(group),
        Action::CreatePolicy(policy) => policies::prepare_new(policy, caller),
        Action::UpdatePolicy(change) => policies::prepare_change(change),
        Action::Attach(attachment) => policies::prepare_attachment(attachment),
        Action::EndSessions(person) => providers::check_subject(&person.subject),
        Action::DeleteRole(_)
        | Action::DeleteProvider(_)
        | Action::DeleteGroup(_)
        | Action::DeletePolicy(_)
        | Action::Detach(_)
        | Action::UseKey(_) => Ok(()),
    }
}

pub(super) fn apply(change: &Change, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    let Change { now, updates, creates_user, revoked_name, action } = change.clone();
    match action.ok_or_else(|| unknown_kind("action"))? {
        Action::CreateUser(user) => {
            users::create(user, updates, now, ns)?;
            Ok(identities::edit_revocation(ns, &revoked_name, |row| row.is_removed = false)?)
        }
        Action::DeleteUser(name) => {
            users::delete(&name, creates_user && !revoked_name.is_empty(), ns)?;
            if !revoked_name.is_empty() {
                [&name, &revoked_name]
                    .iter()
                    .try_for_each(|it| super::tenant::leave_all(ns, it))?;
            }
            let removed = Revocation { is_removed: true, time: now };
            Ok(identities::edit_revocation(ns, &revoked_name, |row| *row = removed)?)
        }
        Action::CreateKey(key) => {
            if !creates_user {
                identities::existing_user(ns, &key.user)?;
            }
            keys::create(key, updates, now, ns)
        }
        Action::UpdateKey(change) => keys::update(&change, ns),
        Action::DeleteKey(change) => keys::delete(&change, ns),
        Action::CreateRole(role) => roles::create(role, updates, now, ns),
        Action::UpdateRole(change) => roles::update(change, ns),
        Action::DeleteRole(name) => roles::delete(&name, now, ns),
        Action::CreateProvider(provider) => providers::create(provider, updates, now, ns),
        Action::UpdateProvider(change) => providers::update(change, ns),
        Action::DeleteProvider(name) => providers::delete(&name, ns),
        Action::EndSessions(person) => providers::end_sessions(&person, now, ns),
        Action::UpdateUser(change) => {
            users::update(change, creates_user, now, ns)?;
            Ok(identities::edit_revocation(ns, &revoked_name, |row| row.time = row.time.max(now))?)
        }
        Action::UseKey(id) => keys::record_use(&id, now, ns),
        Action::CreateGroup(group) => groups::create(group, updates, now, ns),
        Action::DeleteGroup(name) => groups::delete(&name, ns),
        Action::CreatePolicy(policy) => policies::create(policy, updates, now, ns),
        Action::UpdatePolicy(change) => policies::update(change, now, ns),
        Action::DeletePolicy(name) => policies::delete(&name, ns),
        Action::Attach(attachment) => policies::attach(attachment, updates, now, ns),
        Action::Detach(attachment) => policies::detach(attachment, ns),
    }
}

//! `ChangeGuards` and `ReadGuards`: access control, the single account, and the administrator of `OZONIDE_ACCESS_KEY`.

use om_proto::Status;
use om_proto::guards::{Change, Query, Response};

use crate::FeatureLevel;
use crate::command::Caller;
use crate::command::revocations::policies::restricts;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;
use crate::rules::rights::users;
use crate::rules::{Rules, identities};

/// The maximum number of users whose policies are searched for a Deny.
const USERS_SEARCHED_MAX: usize = 1000;

pub(crate) fn prepare(change: &mut Change, caller: &Caller<'_>) -> Result<(), Failure> {
    change.now = caller.now;
    // An S3 administrator may enable guards, because a gateway stores its setting and need not be an Ozone administrator.
    let only_enables = change.access_control != Some(false)
        && change.single_account != Some(false)
        && change.administrator.is_none();
    if !(caller.rules.is_admin(caller) || only_enables && caller.rules.is_s3_admin(caller)) {
        let message = format!(
            "Only administrators may change the guards; {} is not an administrator",
            caller.user
        );
        return Err(Failure::new(Status::PermissionDenied, message));
    }
    let administrator = change.administrator.as_deref().filter(|name| !name.is_empty());
    administrator
        .map_or(Ok(()), om_proto::identity::check_user_name)
        .map_err(|message| Failure::new(Status::InvalidRequest, message))
}

pub(crate) fn apply(change: &Change, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    let old = ns.guards()?;
    let mut new = old.clone();
    new.single_account = change.single_account.or(old.single_account);
    new.access_control = change.access_control.or(old.access_control);
    if new.single_account() {
        if change.access_control == Some(false) {
            let message = "Access control cannot be disabled while the users belong to one account; disable single-account first";
            return Err(Failure::new(Status::InvalidRequest, message));
        }
        new.access_control = Some(true);
    }
    if let Some(administrator) = &change.administrator {
        if identities::user(ns, administrator)?.is_some_and(|user| user.is_disabled) {
            let message = format!(
                "The user {administrator} is disabled, and so cannot become an administrator; name another user, or enable this one first"
            );
            return Err(Failure::new(Status::InvalidRequest, message));
        }
        new.administrator.clone_from(administrator);
    }
    if new != old {
        new.changed = change.now.max(old.changed.saturating_add(1));
        ns.put_guards(&new);
    }
    Ok(())
}

/// Answers a query of any user.
///
/// # Errors
/// The store failed, or the row is corrupt.
pub fn read(query: &Query, ns: &Namespace<'_>, caller: &Caller<'_>) -> Result<Response, Failure> {
    let (guards, mut response) = (ns.guards()?, Response::default());
    if let Some(issued) = query.key_issued {
        let holder = query.key_holder.as_deref().filter(|_| caller.rules.is_s3_admin(caller));
        let name = holder.map(|it| users::short_name(caller.rules, it));
        let (user, principal) =
            name.as_deref().zip(holder).unwrap_or((caller.user, caller.principal));
        users::check_admitted(ns, &Caller { user, principal, issued: Some(issued), ..*caller })?;
    }
    let buckets = format!("/{}/", caller.rules.s3_volume);
    response.level = ns.agreed.level.number();
    response.can_change = ns.has_level(FeatureLevel::ACCOUNT);
    response.is_administrator = caller.rules.is_admin(caller);
    response.uses_ranger = caller.rules.ranger().is_some();
    response.is_new = guards.single_account.is_none()
        && !ns.has_prefix(tables::BUCKET.slot, buckets.as_bytes())?
        && identities::user_names(ns, "", 1)?.is_empty();
    if query.finds_deny && !guards.access_control() {
        response.deny = find_deny(ns, caller.rules, &buckets)?.unwrap_or_default();
    }
    response.guards = Some(guards);
    Ok(response)
}

fn find_deny(ns: &Namespace<'_>, rules: &Rules, buckets: &str) -> Result<Option<String>, Failure> {
    let denies = |policy: &str| restricts(None, Some(policy));
    for user in identities::user_names(ns, "", USERS_SEARCHED_MAX)? {
        if users::all_policies(ns, rules, &user)?.iter().any(|it| denies(it.value())) {
            return Ok(Some(format!("user {user}")));
        }
    }
    let found = ns.rows_with_prefix(&tables::BUCKET, buckets)?.into_iter().find(|(_, bucket)| {
        bucket.metadata.iter().any(|it| it.key == s3_authz::POLICY && denies(it.value()))
    });
    Ok(found.map(|(_, bucket)| format!("bucket {}", bucket.bucket_name)))
}

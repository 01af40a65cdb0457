//! The rows of `s3IdentityTable`: users, access keys, groups, named policies, roles and providers.
//!
//! ```text
//!  user/<name>                the ids of the user's additional keys, the attached policies, and whether the user is disabled
//!  revocation/<short name>    that the user was removed, and up to when their key files and delegation tokens are invalid
//!  key/<id>                   an additional key
//!  group/<name>               its attached policies
//!  policy/<name>              a named policy
//!  role/<name>                in lower case
//!  deleted-role/<name>        keeps `AssumeRole` from taking the name for a made-up one
//!  provider/<issuer>          without the scheme
//!  sessions/<issuer>:<sub>    when that person's sessions were last ended
//! ```
//! A user exists if there is a row for them here, or an access key with their name in `s3SecretTable`. No access key has the name of another user.

pub(crate) mod named_policies;

use std::ops::ControlFlow;

use om_proto::Status;
use om_proto::identity::record::Kind;
use om_proto::identity::{AccessKey, Group, Provider, Record, Revocation, Role, User};
use ozone_db::DbError;
use prost::Message;

use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables::{IDENTITY, REVOCATION_PREFIX, S3_SECRET, Table, USER_PREFIX};

pub(crate) const USER: &str = USER_PREFIX;
pub(crate) const REVOCATION: &str = REVOCATION_PREFIX;
pub(crate) const KEY: &str = "key/";
pub(crate) const GROUP: &str = "group/";
pub(crate) const POLICY: &str = "policy/";
pub(crate) const ROLE: &str = "role/";
pub(crate) const DELETED_ROLE: &str = "deleted-role/";
pub(crate) const PROVIDER: &str = "provider/";
pub(crate) const SESSIONS: &str = "sessions/";

fn row(prefix: &str, name: &str) -> Vec<u8> {
    match prefix {
        ROLE | DELETED_ROLE => format!("{prefix}{}", name.to_ascii_lowercase()).into_bytes(),
        _ => format!("{prefix}{name}").into_bytes(),
    }
}

pub(crate) fn get(ns: &Namespace<'_>, prefix: &str, name: &str) -> Result<Option<Kind>, DbError> {
    Ok(ns.get(&IDENTITY, &row(prefix, name))?.and_then(|record| record.kind))
}

pub(crate) fn put(ns: &mut Namespace<'_>, prefix: &str, name: &str, kind: Kind) {
    ns.put(&IDENTITY, row(prefix, name), &Record { kind: Some(kind) });
}

pub(crate) fn remove(ns: &mut Namespace<'_>, prefix: &str, name: &str) {
    ns.remove(&IDENTITY, row(prefix, name));
}

/// Up to `count` names that follow `prefix` in the rows of a table and come after `after`.
pub(crate) fn names(
    ns: &Namespace<'_>,
    slot: usize,
    prefix: &str,
    after: &str,
    count: usize,
) -> Result<Vec<String>, DbError> {
    let (after, mut names) = (row(prefix, after), Vec::new());
    ns.scan_prefix(slot, prefix.as_bytes(), Some(&after), &mut |row, _| {
        if row != after {
            names.push(String::from_utf8_lossy(&row[prefix.len()..]).into_owned());
        }
        if names.len() < count { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(names)
}

/// Visits every row of a table that begins with `prefix`, with the rest of its key.
pub(crate) fn visit<V: Message + Default>(
    ns: &Namespace<'_>,
    table: &Table<V>,
    prefix: &str,
    mut visit: impl FnMut(&str, V),
) -> Result<(), DbError> {
    let mut outcome = Ok(());
    ns.scan_prefix(table.slot, prefix.as_bytes(), None, &mut |row, value| {
        let name = String::from_utf8_lossy(&row[prefix.len()..]);
        outcome = table.decode_from(row, value).map(|value| visit(&name, value));
        if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    outcome
}

/// A page of the names of all users.
pub(crate) fn user_names(
    ns: &Namespace<'_>,
    after: &str,
    count: usize,
) -> Result<Vec<String>, DbError> {
    let mut all = names(ns, S3_SECRET.slot, "", after, count)?;
    all.extend(names(ns, IDENTITY.slot, USER, after, count)?);
    all.sort_unstable();
    all.dedup();
    all.truncate(count.max(1));
    Ok(all)
}

pub(crate) fn user(ns: &Namespace<'_>, name: &str) -> Result<Option<User>, DbError> {
    if let Some(Kind::User(user)) = get(ns, USER, name)? {
        return Ok(Some(user));
    }
    Ok(ns
        .has(&S3_SECRET, name.as_bytes())?
        .then(|| User { name: name.to_owned(), ..User::default() }))
}

pub(crate) fn existing_user(ns: &Namespace<'_>, name: &str) -> Result<User, Failure> {
    user(ns, name)?.ok_or_else(|| {
        Failure::new(Status::AccessIdNotFound, format!("User {name} does not exist"))
    })
}

pub(crate) fn put_user(ns: &mut Namespace<'_>, user: User) {
    put(ns, USER, &user.name.clone(), Kind::User(user));
}

/// Looks up an access key, which may be a user's named key or an additional one, and may be disabled or expired.
pub(crate) fn key(ns: &Namespace<'_>, id: &str) -> Result<Option<AccessKey>, DbError> {
    let Some(named) = ns.get(&S3_SECRET, id.as_bytes())? else {
        return Ok(if let Some(Kind::Key(key)) = get(ns, KEY, id)? { Some(key) } else { None });
    };
    let User { name, created, is_named_key_disabled: is_disabled, named_key_last_used, .. } =
        user(ns, id)?.unwrap_or_default();
    Ok(Some(AccessKey {
        id: id.to_owned(),
        user: name,
        secret: named.aws_secret,
        created,
        is_disabled,
        last_used: named_key_last_used,
        ..AccessKey::default()
    }))
}

/// The additional keys of a user, the oldest first.
pub(crate) fn keys_of(ns: &Namespace<'_>, user: &User) -> Result<Vec<AccessKey>, DbError> {
    user.key_ids.iter().filter_map(|id| key(ns, id).transpose()).collect()
}

/// Rejects the name of a new user if it is the id of an additional key.
pub(crate) fn check_no_key(ns: &Namespace<'_>, name: &str) -> Result<(), Failure> {
    match get(ns, KEY, name)? {
        Some(_) => Err(Failure::new(
            Status::S3SecretAlreadyExists,
            format!("{name} is an access key of another user"),
        )),
        None => Ok(()),
    }
}

/// Removes all keys of a user, and returns whether there was such a user. Policies and the rights of the stored administrator stay;
/// see [`User::outlives_keys`].
pub(crate) fn revoke_user(ns: &mut Namespace<'_>, name: &str) -> Result<bool, DbError> {
    let Some(user) = user(ns, name)? else { return Ok(false) };
    remove_rows(ns, name)?;
    // The row is kept if it has a path, which a Deny can name. So is that of the stored administrator, whom an operator must be able to see and
    // remove.
    let is_kept = ns.has_level(FeatureLevel::ACCOUNT)
        && (user.path.len() > 1 || ns.guards()?.administrator == name);
    if user.outlives_keys() || is_kept {
        let (key_ids, named_key_last_used) = (Vec::new(), None);
        put_user(ns, User { key_ids, named_key_last_used, is_named_key_disabled: false, ..user });
    }
    Ok(true)
}

/// Removes a user with all keys and attachments. Inline policies and memberships stay.
pub(crate) fn remove_user(ns: &mut Namespace<'_>, name: &str) -> Result<(), DbError> {
    ns.forget_administrator(name)?;
    remove_rows(ns, name)
}

fn remove_rows(ns: &mut Namespace<'_>, name: &str) -> Result<(), DbError> {
    if ns.has(&S3_SECRET, name.as_bytes())? {
        ns.remove(&S3_SECRET, name.as_bytes().to_vec());
    }
    if let Some(Kind::User(user)) = get(ns, USER, name)? {
        user.key_ids.iter().for_each(|id| remove(ns, KEY, id));
        remove(ns, USER, name);
    }
    Ok(())
}

/// Changes the revocation of a short name, unless that is empty.
pub(crate) fn edit_revocation(
    ns: &mut Namespace<'_>,
    name: &str,
    edit: impl FnOnce(&mut Revocation),
) -> Result<(), DbError> {
    if !name.is_empty() {
        let mut revocation = match get(ns, REVOCATION, name)? {
            Some(Kind::Revocation(stored)) => stored,
            _ => Revocation::default(),
        };
        edit(&mut revocation);
        put(ns, REVOCATION, name, Kind::Revocation(revocation));
    }
    Ok(())
}

/// The row of a group. A group can exist without one.
pub(crate) fn group(ns: &Namespace<'_>, name: &str) -> Result<Option<Group>, DbError> {
    Ok(if let Some(Kind::Group(group)) = get(ns, GROUP, name)? { Some(group) } else { None })
}

/// When the sessions of a provider's subject were last ended, or 0.
pub(crate) fn sessions_ended(ns: &Namespace<'_>, origin: &str) -> Result<u64, DbError> {
    Ok(if let Some(Kind::SessionsEnded(time)) = get(ns, SESSIONS, origin)? { time } else { 0 })
}

/// Whether the sessions of any subject of a provider were ever ended.
pub(crate) fn has_ended_sessions(ns: &Namespace<'_>, provider: &str) -> Result<bool, DbError> {
    ns.has_prefix(IDENTITY.slot, &row(SESSIONS, &format!("{provider}:")))
}

/// Returns the key that signs the temporary secrets of a person's sessions. Ending the sessions changes this key, so a session needs neither a
/// row nor a time of issue.
pub(crate) fn session_secret(secret: String, sessions_ended: u64) -> String {
    if sessions_ended == 0 { secret } else { format!("{secret}\n{sessions_ended}") }
}

pub(crate) fn role(ns: &Namespace<'_>, name: &str) -> Result<Option<Role>, DbError> {
    Ok(if let Some(Kind::Role(role)) = get(ns, ROLE, name)? { Some(role) } else { None })
}

pub(crate) fn provider(ns: &Namespace<'_>, name: &str) -> Result<Option<Provider>, DbError> {
    Ok(if let Some(Kind::Provider(provider)) = get(ns, PROVIDER, name)? {
        Some(provider)
    } else {
        None
    })
}

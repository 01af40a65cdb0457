//! The rows of `s3IdentityTable`, and what a user is.
//!
//! ```text
//!  user/<name>            the ids of the user's additional keys
//!  key/<id>               an additional key
//!  role/<name>            in lower case
//!  deleted-role/<name>    keeps `AssumeRole` from taking the name for a made-up one
//!  provider/<issuer>      without the scheme
//! ```
//! A user exists with a row here, or with the key of their own name in `s3SecretTable`. No key has the name of another user.

use std::ops::ControlFlow;

use om_proto::Status;
use om_proto::identity::record::Kind;
use om_proto::identity::{AccessKey, Provider, Record, Role, User};
use ozone_db::DbError;

use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables::{IDENTITY, S3_SECRET};

pub(crate) const USER: &str = "user/";
pub(crate) const KEY: &str = "key/";
pub(crate) const ROLE: &str = "role/";
pub(crate) const DELETED_ROLE: &str = "deleted-role/";
pub(crate) const PROVIDER: &str = "provider/";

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

/// An access key of either kind, in any state.
pub(crate) fn key(ns: &Namespace<'_>, id: &str) -> Result<Option<AccessKey>, DbError> {
    let Some(named) = ns.get(&S3_SECRET, id.as_bytes())? else {
        return Ok(if let Some(Kind::Key(key)) = get(ns, KEY, id)? { Some(key) } else { None });
    };
    let User { name, created, is_named_key_disabled: is_disabled, .. } =
        user(ns, id)?.unwrap_or_default();
    Ok(Some(AccessKey {
        id: id.to_owned(),
        user: name,
        secret: named.aws_secret,
        created,
        is_disabled,
        ..AccessKey::default()
    }))
}

/// The additional keys of a user, the oldest first.
pub(crate) fn keys_of(ns: &Namespace<'_>, user: &User) -> Result<Vec<AccessKey>, DbError> {
    user.key_ids.iter().filter_map(|id| key(ns, id).transpose()).collect()
}

/// Rejects a name for a new user that is an additional key.
pub(crate) fn check_no_key(ns: &Namespace<'_>, name: &str) -> Result<(), Failure> {
    match get(ns, KEY, name)? {
        Some(_) => Err(Failure::new(
            Status::S3SecretAlreadyExists,
            format!("{name} is an access key of another user"),
        )),
        None => Ok(()),
    }
}

/// Removes a user with all keys, and returns whether there was one. Policies stay.
pub(crate) fn revoke_user(ns: &mut Namespace<'_>, name: &str) -> Result<bool, DbError> {
    let existed = user(ns, name)?.is_some();
    if ns.has(&S3_SECRET, name.as_bytes())? {
        ns.remove(&S3_SECRET, name.as_bytes().to_vec());
    }
    if let Some(Kind::User(user)) = get(ns, USER, name)? {
        user.key_ids.iter().for_each(|id| remove(ns, KEY, id));
        remove(ns, USER, name);
    }
    Ok(existed)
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

//! Revocations of users, access keys, groups, roles, providers, policies, sessions and delegation tokens.

use std::collections::BTreeSet;

use bytes::Bytes;
use om_proto::UserPolicies;
use om_proto::identity::record::Kind;
use om_proto::identity::{AccessKey, Group, NamedPolicy, Provider, Record, Revocation, Role, User};
use ozone_db::DbError;
use prost::Message;

use super::policies::{restrict_all, restricts};
use crate::Namespace;
use crate::command::inode::tokens;
use crate::rules::identities::{self, named_policies};
use crate::rules::rights::users::group_row;
use crate::tables::{
    DELEGATION_TOKEN_SLOT, GROUP_PREFIX, IDENTITY, META_SLOT, S3_SECRET, TENANT_ACCESS_ID,
    TENANT_USER, Table, USER_POLICY,
};

pub(super) fn covers_table(slot: usize) -> bool {
    [
        S3_SECRET.slot,
        IDENTITY.slot,
        USER_POLICY.slot,
        TENANT_ACCESS_ID.slot,
        TENANT_USER.slot,
        DELEGATION_TOKEN_SLOT,
        META_SLOT,
    ]
    .contains(&slot)
}

pub(super) fn covers(slot: usize, row: &[u8]) -> bool {
    covers_table(slot)
        && (slot != META_SLOT
            || row.starts_with(tokens::PREFIX.as_bytes())
            || row == crate::tables::GUARDS_KEY)
}

/// The order in which rows are restricted, lowest first. Named policies decide which attachments restrict, and the attachments of groups decide
/// which memberships do.
pub(super) fn stage(slot: usize, row: &[u8]) -> usize {
    let first = [identities::POLICY, identities::GROUP];
    let at =
        first.iter().position(|prefix| slot == IDENTITY.slot && row.starts_with(prefix.as_bytes()));
    at.unwrap_or(first.len())
}

/// Removes from a row what its `later` value has revoked, and returns a description of the change.
pub(super) fn restrict(
    ns: &mut Namespace<'_>,
    slot: usize,
    row: &Bytes,
    later: Option<Bytes>,
) -> Result<Option<String>, DbError> {
    if slot == META_SLOT && row == crate::tables::GUARDS_KEY {
        return super::guards::restrict(ns, later.as_deref());
    }
    let name = String::from_utf8_lossy(row);
    if slot == META_SLOT || slot == DELEGATION_TOKEN_SLOT {
        // One table lists the cancelled tokens, the other the valid ones.
        let is_valid = |value: &Option<Bytes>| value.is_some() == (slot == DELEGATION_TOKEN_SLOT);
        if !is_valid(&ns.get_bytes(slot, row)?) || is_valid(&later) {
            return Ok(None);
        }
        ns.put_bytes(slot, row.clone(), later);
        return Ok(Some("delegation tokens were cancelled or have expired".to_owned()));
    }
    let (subject, verb) = if slot == S3_SECRET.slot {
        (
            format!("access key {name}"),
            edit(ns, &S3_SECRET, row, later, |_, old, later| Ok(old.and(later)))?,
        )
    } else if slot == USER_POLICY.slot {
        let owner = name
            .strip_prefix(GROUP_PREFIX)
            .map_or(format!("user {name}"), |it| format!("group {it}"));
        (
            format!("a policy or membership of {owner}"),
            edit(ns, &USER_POLICY, row, later, user_policies)?,
        )
    } else if slot == IDENTITY.slot {
        let verb = edit(ns, &IDENTITY, row, later, record)?;
        if let Some(origin) = name.strip_prefix(identities::SESSIONS) {
            return Ok(verb.map(|_| format!("the sessions of {origin} were ended")));
        }
        if let Some(user) = name.strip_prefix(identities::REVOCATION) {
            return Ok(verb.map(|_| format!("the logins of user {user} were revoked")));
        }
        if let Some(policy) =
            name.strip_prefix(identities::POLICY).filter(|_| verb == Some("removed"))
        {
            // A later policy of this name must not find holders, whose own rows may have changed in another epoch.
            for holder in named_policies::holders(ns)?.remove(policy).unwrap_or_default() {
                named_policies::detach(ns, policy, &holder)?;
            }
        }
        let prefix = if name.starts_with(identities::KEY) { "access " } else { "" };
        (
            format!("{prefix}{}", name.replacen('/', " ", 1)),
            verb.filter(|_| !name.starts_with(identities::DELETED_ROLE)),
        )
    } else if slot == TENANT_ACCESS_ID.slot {
        let verb = edit(ns, &TENANT_ACCESS_ID, row, later, |_, old, later| {
            Ok(old.zip(later).map(|(mut old, later)| {
                old.is_admin = old.is_admin.map(|it| it && later.is_admin());
                old.is_delegated_admin =
                    old.is_delegated_admin.map(|it| it && later.is_delegated_admin());
                old
            }))
        })?;
        (format!("tenant user {name}"), verb)
    } else {
        // A tenant user keeps the access ids that remain in their own table, which has been restricted before.
        edit(ns, &TENANT_USER, row, later, |ns, old, _| {
            let mut user = old.unwrap_or_default();
            retain(&mut user.access_ids, |id| ns.has(&TENANT_ACCESS_ID, id.as_bytes()))?;
            Ok(Some(user).filter(|it| !it.access_ids.is_empty()))
        })?;
        return Ok(None);
    };
    Ok(verb.map(|verb| format!("{subject} was {verb}")))
}

/// Replaces a row by the result of `merge` for it and its later value. Returns "changed" or "removed", or `None` if the row stays as it is.
fn edit<V: Message + Default + Clone + PartialEq>(
    ns: &mut Namespace<'_>,
    table: &Table<V>,
    row: &Bytes,
    later: Option<Bytes>,
    merge: impl FnOnce(&Namespace<'_>, Option<V>, Option<V>) -> Result<Option<V>, DbError>,
) -> Result<Option<&'static str>, DbError> {
    let (old, later) = (ns.get(table, row)?, later.map(|it| table.decode(row, it)).transpose()?);
    let new = merge(ns, old.clone(), later)?;
    if new == old {
        return Ok(None);
    }
    ns.put_bytes(table.slot, row.clone(), new.as_ref().map(|it| it.encode_to_vec().into()));
    Ok(Some(if new.is_some() { "changed" } else { "removed" }))
}

fn retain(
    names: &mut Vec<String>,
    stays: impl Fn(&String) -> Result<bool, DbError>,
) -> Result<(), DbError> {
    for name in std::mem::take(names) {
        names.extend(stays(&name)?.then_some(name));
    }
    Ok(())
}

/// Restricts the inline policies and memberships of a user or group. The rows of groups have been restricted before those of their members.
fn user_policies(
    ns: &Namespace<'_>,
    old: Option<UserPolicies>,
    later: Option<UserPolicies>,
) -> Result<Option<UserPolicies>, DbError> {
    let (mut old, mut later) = (old.unwrap_or_default(), later.unwrap_or_default());
    restrict_all(&mut old.policies, &later.policies, |it| (&it.key, it.value()));
    retain(&mut later.groups, |group| {
        let policies = ns.get(&USER_POLICY, &group_row(group))?.unwrap_or_default().policies;
        let attached = identities::group(ns, group)?.unwrap_or_default().attached_policies;
        Ok(old.groups.contains(group)
            || policies.iter().any(|it| restricts(None, Some(it.value())))
            || !attachments(ns, &[], &attached)?.is_empty())
    })?;
    old.groups = later.groups;
    Ok(Some(old).filter(|it| *it != UserPolicies::default()))
}

/// Restricts a list of attachments. As with inline policies, a detached policy is removed if it allows something, and a newly attached one is
/// added if it denies something.
fn attachments(
    ns: &Namespace<'_>,
    old: &[String],
    later: &[String],
) -> Result<Vec<String>, DbError> {
    let mut kept = Vec::new();
    for name in old.iter().chain(later).collect::<BTreeSet<_>>() {
        let Some(policy) = named_policies::get(ns, name)? else { continue };
        let [then, now] = [old, later].map(|all| all.contains(name).then(|| policy.document()));
        if (if restricts(then, now) { now } else { then }).is_some() {
            kept.push(name.clone());
        }
    }
    Ok(kept)
}

/// Restricts a row of `s3IdentityTable`. The rows of keys have been restricted before those of their users.
fn record(
    ns: &Namespace<'_>,
    old: Option<Record>,
    later: Option<Record>,
) -> Result<Option<Record>, DbError> {
    let kind = match (old.and_then(|it| it.kind), later.and_then(|it| it.kind)) {
        (Some(Kind::User(old)), Some(Kind::User(later))) => {
            Some(Kind::User(user(ns, old, &later)?))
        }
        (None, Some(Kind::User(later))) => {
            // Without a secret, the user may still log in with Kerberos, under policies and groups.
            let has_secret = ns.has(&S3_SECRET, later.name.as_bytes())?;
            let (name, path) = (later.name.clone(), later.path.clone());
            let plain = User { name, path, created: later.created, ..User::default() };
            let later = match has_secret {
                true => later,
                false => User { is_named_key_disabled: false, sessions_ended: 0, ..later },
            };
            Some(user(ns, plain.clone(), &later)?).filter(|it| *it != plain).map(Kind::User)
        }
        (Some(Kind::Group(old)), Some(Kind::Group(later))) => {
            let attached_policies =
                attachments(ns, &old.attached_policies, &later.attached_policies)?;
            Some(Kind::Group(Group { attached_policies, ..old }))
        }
        (Some(Kind::Group(old)), None) => {
            restricting(attachments(ns, &old.attached_policies, &[])?, old)
        }
        (None, Some(Kind::Group(later))) => {
            restricting(attachments(ns, &[], &later.attached_policies)?, later)
        }
        (Some(Kind::Policy(old)), Some(Kind::Policy(later))) => {
            named_policy(Some(old), Some(later))
        }
        (Some(Kind::Policy(old)), None) => named_policy(Some(old), None),
        (None, Some(Kind::Policy(later))) => named_policy(None, Some(later)),
        (Some(Kind::SessionsEnded(old)), Some(Kind::SessionsEnded(later))) => {
            Some(Kind::SessionsEnded(old.max(later)))
        }
        (Some(ended @ Kind::SessionsEnded(_)), _) | (_, Some(ended @ Kind::SessionsEnded(_))) => {
            Some(ended)
        }
        (Some(Kind::Key(old)), Some(Kind::Key(later))) => {
            (old.user == later.user).then(|| Kind::Key(access_key(old, later)))
        }
        (Some(Kind::Role(old)), Some(Kind::Role(later))) => {
            let attached_policies =
                attachments(ns, &old.attached_policies, &later.attached_policies)?;
            Some(Kind::Role(Role { attached_policies, ..role(old, later) }))
        }
        (Some(Kind::Provider(old)), Some(Kind::Provider(later))) => {
            Some(Kind::Provider(provider(old, later)))
        }
        (Some(Kind::Revocation(old)), Some(Kind::Revocation(later))) => {
            let (is_removed, time) = (old.is_removed || later.is_removed, old.time.max(later.time));
            Some(Kind::Revocation(Revocation { is_removed, time }))
        }
        (Some(revoked @ Kind::Revocation(_)), _) | (_, Some(revoked @ Kind::Revocation(_))) => {
            Some(revoked)
        }
        (Some(deleted @ Kind::DeletedRole(_)), _) | (_, Some(deleted @ Kind::DeletedRole(_))) => {
            Some(deleted)
        }
        _ => None,
    };
    Ok(kind.map(|kind| Record { kind: Some(kind) }))
}

fn user(ns: &Namespace<'_>, mut old: User, later: &User) -> Result<User, DbError> {
    retain(&mut old.key_ids, |id| Ok(identities::key(ns, id)?.is_some()))?;
    Ok(User {
        attached_policies: attachments(ns, &old.attached_policies, &later.attached_policies)?,
        is_named_key_disabled: old.is_named_key_disabled || later.is_named_key_disabled,
        is_disabled: old.is_disabled || later.is_disabled,
        sessions_ended: old.sessions_ended.max(later.sessions_ended),
        ..old
    })
}

/// The row of a group that only one of the two states has. It is kept only if it has attachments that restrict.
fn restricting(attached_policies: Vec<String>, group: Group) -> Option<Kind> {
    (!attached_policies.is_empty()).then_some(Kind::Group(Group { attached_policies, ..group }))
}

fn named_policy(old: Option<NamedPolicy>, later: Option<NamedPolicy>) -> Option<Kind> {
    let [then, now] = [&old, &later].map(|it| it.as_ref().map(NamedPolicy::document));
    (if restricts(then, now) { later } else { old }).map(Kind::Policy)
}

fn access_key(mut old: AccessKey, later: AccessKey) -> AccessKey {
    // A key without a policy is not limited.
    if later.policy.is_some()
        && (old.policy.is_none() || restricts(old.policy.as_deref(), later.policy.as_deref()))
    {
        old.policy = later.policy;
    }
    AccessKey {
        secret: later.secret,
        is_disabled: old.is_disabled || later.is_disabled,
        expires: old.expires.into_iter().chain(later.expires).min(),
        ..old
    }
}

fn role(mut old: Role, later: Role) -> Role {
    restrict_all(&mut old.policies, &later.policies, |it| (&it.name, &it.value));
    if restricts(Some(&old.trust_policy), Some(&later.trust_policy)) {
        old.trust_policy = later.trust_policy;
    }
    let session_seconds_max = old.session_seconds_max.min(later.session_seconds_max);
    Role { id: later.id, secret: later.secret, session_seconds_max, ..old }
}

fn provider(old: Provider, later: Provider) -> Provider {
    // A provider without audiences accepts all.
    let is_wider = later.client_ids.is_empty()
        || !old.client_ids.is_empty()
            && old.client_ids.iter().all(|it| later.client_ids.contains(it));
    Provider {
        client_ids: if is_wider { old.client_ids } else { later.client_ids },
        allows_http: old.allows_http && later.allows_http,
        policy_claim: old.policy_claim.and(later.policy_claim),
        role: old.role.and(later.role),
        tags: old.tags,
        ..later
    }
}

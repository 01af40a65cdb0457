//! `ReadIdentity`: lookups, listings, and signatures by additional keys and roles.

use om_proto::Status;
use om_proto::identity::signer::Kind as Signer;
use om_proto::identity::{
    ATTACHMENTS_MAX, AccessKey, Entry, Query, Response, Role, SECRET_PROBE, Signing, Subject, User,
};
use ozone_db::DbError;
use prost::Message;
use s3_signature::{SigningKey, sign_v2};

use super::{groups, invalid, keys, policies, providers, require, roles};
use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables::IDENTITY;
use crate::rules::identities::{self, DELETED_ROLE, PROVIDER, ROLE, named_policies};
use crate::rules::rights::users;

/// The maximum number of users, groups, policies, roles or providers in a response.
const PAGE_MAX: usize = 100;
/// A page of groups or policies ends with the item that takes it to this size.
const PAGE_BYTES_MAX: usize = 1 << 20;
const SIGNERS_MAX: usize = 8;
/// The maximum number of values of a claim, such as a list of groups. Most of them name no policy.
const CLAIMED_NAMES_MAX: usize = 1000;

/// Answers a query. The response has no secret.
///
/// # Errors
/// The caller may not ask, or what the query names does not exist. An absent role is no error.
pub fn read(query: &Query, ns: &Namespace<'_>, caller: &Caller<'_>) -> Result<Response, Failure> {
    let subject = query.subject.as_ref().ok_or_else(|| super::unknown_kind("subject"))?;
    let is_s3_admin = caller.rules.is_s3_admin(caller);
    match subject {
        Subject::User(name) => keys::authorize("iam:ListAccessKeys", name, ns, caller)?,
        Subject::Signing(_) => require(is_s3_admin, caller, "check signatures")?,
        Subject::UsersAfter(_) | Subject::Key(_) => require(is_s3_admin, caller, "list users")?,
        _ => require(
            is_s3_admin || caller.rules.is_admin(caller),
            caller,
            "read groups, named policies, roles and providers",
        )?,
    }
    let mut response = Response::default();
    match subject {
        Subject::User(name) => {
            let user = identities::existing_user(ns, name)?;
            response.keys.extend(identities::key(ns, name)?);
            response.keys.extend(
                identities::keys_of(ns, &user)?.into_iter().filter(|key| !key.is_for_login),
            );
            response.users.push(user);
        }
        Subject::Key(id) => response.keys.push(
            identities::key(ns, id)?
                .ok_or_else(|| unknown(om_proto::rejections::unknown_access_id(id)))?,
        ),
        Subject::UsersAfter(after) => {
            for name in identities::user_names(ns, after, PAGE_MAX)? {
                let Some(mut user) = identities::user(ns, &name)? else { continue };
                let short = crate::rights::short_name(caller.rules, &name);
                user.is_administrator =
                    caller.rules.names_admin(&Caller { user: &short, principal: &name, ..*caller });
                response.users.push(user);
            }
        }
        Subject::Role(name) => {
            if let Some(role) = identities::role(ns, name)? {
                response.policies = attached(ns, &role)?;
                response.roles.push(role);
            }
            response.is_role_deleted = identities::get(ns, DELETED_ROLE, name)?.is_some();
            response.had_roles = ns.has_prefix(IDENTITY.slot, ROLE.as_bytes())?
                || ns.has_prefix(IDENTITY.slot, DELETED_ROLE.as_bytes())?;
        }
        Subject::RolesAfter(after) => {
            for name in identities::names(ns, IDENTITY.slot, ROLE, after, PAGE_MAX)? {
                response.roles.extend(identities::role(ns, &name)?);
            }
        }
        Subject::Provider(name) => response.providers.push(providers::existing(ns, name)?),
        Subject::ProvidersAfter(after) => {
            for name in identities::names(ns, IDENTITY.slot, PROVIDER, after, PAGE_MAX)? {
                response.providers.extend(identities::provider(ns, &name)?);
            }
        }
        Subject::Group(name) => response.groups.push(groups::existing(ns, name)?),
        Subject::GroupsAfter(after) => {
            response.groups = bounded(groups::page(ns, after, PAGE_MAX)?)
        }
        Subject::Policy(name) => response.named_policies.push(policies::whole(ns, name)?),
        Subject::PoliciesAfter(after) => {
            response.named_policies = bounded(policies::page(ns, after, PAGE_MAX)?)
        }
        Subject::Signing(signing) => sign(signing, ns, caller, &mut response)?,
    }
    response.keys.iter_mut().for_each(|key| key.secret.clear());
    response.roles.iter_mut().for_each(|role| role.secret.clear());
    response.providers.iter_mut().for_each(|provider| provider.id.clear());
    Ok(response)
}

fn bounded<T: Message>(mut page: Vec<T>) -> Vec<T> {
    let mut bytes = 0;
    page.retain(|item| {
        let has_room = bytes < PAGE_BYTES_MAX;
        bytes += item.encoded_len();
        has_room
    });
    page
}

fn attached(ns: &Namespace<'_>, role: &Role) -> Result<Vec<Entry>, DbError> {
    role.attached_policies.iter().map(|name| named_policies::resolve(ns, name, None)).collect()
}

/// Returns the named policies among `names`, with their documents.
fn claimed(ns: &Namespace<'_>, names: &[String]) -> Result<Vec<Entry>, Failure> {
    if names.len() > CLAIMED_NAMES_MAX {
        return Err(invalid(format!("A session can name at most {CLAIMED_NAMES_MAX} policies")));
    }
    let mut found = Vec::new();
    for name in names {
        found.extend(named_policies::get(ns, name)?.map(|it| Entry::new(name, it.document())));
        if found.len() > ATTACHMENTS_MAX {
            return Err(invalid(format!(
                "A session can have at most {ATTACHMENTS_MAX} named policies"
            )));
        }
    }
    Ok(found)
}

fn unknown(message: String) -> Failure {
    Failure::new(Status::AccessIdNotFound, message)
}

fn usable_key(id: &str, ns: &Namespace<'_>, now: u64) -> Result<AccessKey, Failure> {
    match identities::key(ns, id)? {
        None => Err(unknown(om_proto::rejections::unknown_access_id(id))),
        Some(key) if key.is_disabled => Err(unknown(format!("The access key {id} is disabled"))),
        Some(key) if key.expires.is_some_and(|it| it <= now) => {
            Err(unknown(format!("The access key {id} has expired")))
        }
        Some(key) => Ok(key),
    }
}

/// Computes a signature with a chain of signers. The response lists the keys, roles and providers among them in their order, and has the person
/// behind a provider's token as a user.
fn sign(
    signing: &Signing,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    response: &mut Response,
) -> Result<(), Failure> {
    if !(1..=SIGNERS_MAX).contains(&signing.signers.len()) {
        return Err(invalid(format!("A signature needs 1 to {SIGNERS_MAX} signers")));
    }
    response.policies = claimed(ns, &signing.policies)?;
    let mut signature: Option<Vec<u8>> = None;
    for signer in &signing.signers {
        let secret = match signer
            .kind
            .as_ref()
            .ok_or_else(|| invalid("A signer has no known kind"))?
        {
            // The response lacks the key, so no gateway takes this signature for a credential.
            Signer::Key(id)
                if signing.signers.len() == 1 && signing.text.as_deref() == Some(SECRET_PROBE) =>
            {
                let key = identities::key(ns, id)?
                    .ok_or_else(|| unknown(om_proto::rejections::unknown_access_id(id)))?;
                caller.rules.open_secret(id, key.secret)?
            }
            Signer::Key(id) => {
                let key = usable_key(id, ns, caller.now)?;
                if signature.is_none() {
                    let records = users::all_records(ns, caller.rules, &key.user)?;
                    let sessions_ended = keys::sessions_ended(&records);
                    let user = identities::user(ns, &key.user)?;
                    response.users.extend(user.map(|it| User { sessions_ended, ..it }));
                    let policies = users::all_policies(ns, caller.rules, &key.user)?.into_iter();
                    response.policies.extend(
                        policies.map(|it| Entry::new(it.key, it.value.unwrap_or_default())),
                    );
                }
                let secret = keys::signing_secret(ns, caller.rules, &key, signing.text.as_deref())?;
                let cause = if key.is_for_login { "disabled or logged out" } else { "disabled" };
                response.keys.push(key);
                secret
                    .ok_or_else(|| unknown(format!("The user of the access key {id} is {cause}")))?
            }
            Signer::Role(name) => {
                let mut role = identities::role(ns, name)?
                    .ok_or_else(|| unknown(format!("The role {name} was deleted")))?;
                if signature.is_none() {
                    role.policies.extend(attached(ns, &role)?);
                }
                response.roles.push(role.clone());
                caller.rules.open_secret(&roles::sealed_for(name), role.secret)?
            }
            Signer::Provider(name) => {
                let provider = identities::provider(ns, name)?
                    .ok_or_else(|| unknown(format!("The provider {name} was deleted")))?;
                // A gateway of an earlier release does not say whose session this is, so it would accept one that has ended.
                if signing.origin.is_empty() && identities::has_ended_sessions(ns, name)? {
                    return Err(unknown(format!(
                        "Sessions of the provider {name} were ended, which this gateway's release does not support; upgrade it"
                    )));
                }
                response.providers.push(provider.clone());
                let sessions_ended = identities::sessions_ended(ns, &signing.origin)?;
                let name = signing.origin.clone();
                response.users.push(User { name, sessions_ended, ..User::default() });
                identities::session_secret(provider.id, sessions_ended)
            }
        };
        signature = Some(match (signature, &signing.text) {
            (Some(before), _) => sign_v2(&secret, &hex::encode(before)),
            (None, Some(text)) => sign_v2(&secret, text),
            (None, None) => {
                SigningKey::derive(&secret, &signing.day, &signing.region, &signing.service)
                    .into_bytes()
            }
        });
    }
    response.signature = signature.unwrap_or_default().into();
    Ok(())
}

//! The OpenID Connect providers whose tokens the gateways verify. The OM never calls them.

use om_proto::Status;
use om_proto::identity::record::Kind;
use om_proto::identity::{self, Provider, ProviderChange, WebIdentity, provider_name};
use prost::Message;

use super::{check_tags, invalid, limit_exceeded, retag};
use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rules::identities::{self, PROVIDER, SESSIONS};

/// The maximum encoded size of a provider, including its client ids, keys and certificates.
const BYTES_MAX: usize = 64 << 10;
/// The maximum length of a subject, as in OpenID Connect Core, section 2.
const SUBJECT_BYTES_MAX: usize = 255;

pub(super) fn check_client_ids(ids: &[String]) -> Result<(), Failure> {
    ids.iter().try_for_each(|id| identity::check_client_id(id)).map_err(invalid)
}

pub(super) fn prepare_new(provider: &mut Provider, caller: &Caller<'_>) -> Result<(), Failure> {
    identity::check_provider_url(&provider.url, provider.allows_http).map_err(invalid)?;
    provider.id = identity::id("AOPA", (caller.random)());
    provider
        .policy_claim
        .as_deref()
        .map(identity::check_claim_name)
        .transpose()
        .map_err(invalid)?;
    provider.role.as_deref().map(identity::check_role_name).transpose().map_err(invalid)?;
    check_tags(&provider.tags)?;
    check_client_ids(&provider.client_ids)
}

pub(super) fn check_subject(subject: &str) -> Result<(), Failure> {
    match subject.len() {
        1..=SUBJECT_BYTES_MAX => Ok(()),
        count => {
            Err(invalid(format!("A subject must have 1 to {SUBJECT_BYTES_MAX} bytes, got {count}")))
        }
    }
}

pub(super) fn existing(ns: &Namespace<'_>, name: &str) -> Result<Provider, Failure> {
    let missing = || Failure::new(Status::KeyNotFound, format!("Provider {name} does not exist"));
    identities::provider(ns, name)?.ok_or_else(missing)
}

pub(super) fn create(
    mut new: Provider,
    updates: bool,
    now: u64,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    let old = identities::provider(ns, provider_name(&new.url))?;
    let stated =
        std::mem::replace(&mut new.tags, old.iter().flat_map(|it| it.tags.clone()).collect());
    retag(&mut new.tags, stated, &[], "A provider")?;
    match old {
        Some(old) if updates => store(Provider { id: old.id, created: old.created, ..new }, ns),
        Some(old) => Err(Failure::new(
            Status::KeyAlreadyExists,
            format!("Provider {} already exists", old.url),
        )),
        None => store(Provider { created: now, ..new }, ns),
    }
}

pub(super) fn update(change: ProviderChange, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    let mut provider = existing(ns, &change.name)?;
    let had_ids = !provider.client_ids.is_empty();
    provider
        .client_ids
        .retain(|id| !change.removed_client_ids.contains(id) && !change.client_ids.contains(id));
    provider.client_ids.extend(change.client_ids);
    if had_ids && provider.client_ids.is_empty() {
        return Err(invalid(
            "Without its last client id, the provider would accept every audience; delete the provider instead",
        ));
    }
    retag(&mut provider.tags, change.tags, &change.removed_tags, "A provider")?;
    store(provider, ns)
}

/// Ends the sessions of a person. The row that records this is kept for good, because the secrets of later sessions depend on it.
pub(super) fn end_sessions(
    person: &WebIdentity,
    now: u64,
    ns: &mut Namespace<'_>,
) -> Result<(), Failure> {
    existing(ns, &person.provider)?;
    let origin = person.origin();
    let ended = now.max(identities::sessions_ended(ns, &origin)?.saturating_add(1));
    identities::put(ns, SESSIONS, &origin, Kind::SessionsEnded(ended));
    Ok(())
}

fn store(provider: Provider, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    if provider.encoded_len() > BYTES_MAX {
        return Err(limit_exceeded(format!("A provider must not exceed {BYTES_MAX} bytes")));
    }
    let name = provider_name(&provider.url).to_owned();
    identities::put(ns, PROVIDER, &name, Kind::Provider(provider));
    Ok(())
}

pub(super) fn delete(name: &str, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    existing(ns, name)?;
    identities::remove(ns, PROVIDER, name);
    Ok(())
}

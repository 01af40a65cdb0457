//! The parts of a verified token that policies see: its claims as condition keys, and its session tags.

use std::collections::BTreeMap;

use oidc::Claims;
use om_proto::identity::{self, Provider, TAGS_MAX};
use s3_policy::{SESSION_CLAIMS, fits};

use crate::authn::sessions::{LOGIN_CLAIMS, RELEASED_CLAIMS, UNTRUSTED_LOGINS, WITHHELD};

/// The claim with the tags of the session. [`FLAT_TAG`] is the prefix of the claims of providers that cannot nest them.
const TAGS: &str = "https://aws.amazon.com/tags";
const FLAT_TAG: &str = "https://aws.amazon.com/tags/principal_tags/";
const TRANSITIVE: &str = "transitive_tag_keys";

/// The claims of a token by their names in lower case, because condition keys are case-insensitive.
pub(super) struct ClaimKeys {
    pub values: BTreeMap<String, Vec<String>>,
    /// Patterns for the names of the claims whose values are withheld, ambiguous or not strings.
    pub unknown: Vec<String>,
    /// The login claims as the token has them. A false one can only end the sessions of the token's holder, so it needs no proof.
    logins: Vec<(&'static str, String)>,
}

impl ClaimKeys {
    pub fn of(claims: &Claims, provider: &Provider) -> Self {
        let withheld = claims.withheld().into_iter().flat_map(|it| [format!("{it}.*"), it]);
        let mut unknown: Vec<_> = withheld.chain(claims.structured()).collect();
        let (mut values, variants): (BTreeMap<_, _>, BTreeMap<_, _>) =
            claims.texts().into_iter().partition(|(name, _)| name.to_lowercase() == *name);
        values.extend(audience_keys(claims, provider));
        let mut others = BTreeMap::new();
        for (name, texts) in variants.into_iter().map(|(name, it)| (name.to_lowercase(), it)) {
            if values.contains_key(&name) {
                continue;
            }
            // Users can often set claims of their own, so `Groups` must not pass for `groups`.
            if RELEASED_CLAIMS.contains(&&*name) || others.insert(name.clone(), texts).is_some() {
                unknown.push(name);
            }
        }
        values.extend(others);
        let login = |name| Some((name, oidc::texts_of(claims.get(name)?).into_iter().next()?));
        let logins = LOGIN_CLAIMS.into_iter().filter_map(login).collect();
        Self { values, unknown: unknown.iter().map(|it| it.to_lowercase()).collect(), logins }
    }

    /// Marks claims as unknown that the client knows of but cannot prove. That only takes permissions away, so any client may do it.
    pub fn withhold_absent(&mut self, names: &[String]) {
        // Names with wildcards are ignored, because a pattern could hide a claim that the token has.
        let names = names.iter().filter(|it| !it.contains(['*', '?'])).map(|it| it.to_lowercase());
        self.unknown.extend(names.filter(|name| !self.values.contains_key(name)));
    }

    pub fn is_unknown(&self, claim: &str) -> bool {
        self.unknown.iter().any(|pattern| fits(pattern, &claim.to_lowercase()))
    }

    /// The claims that a session keeps, with the names of its unknown ones under [`WITHHELD`], and its [`UNTRUSTED_LOGINS`].
    pub fn for_session(&self) -> BTreeMap<String, Vec<String>> {
        let (unknown, known): (Vec<_>, Vec<_>) =
            SESSION_CLAIMS.map(str::to_owned).into_iter().partition(|it| self.is_unknown(it));
        let kept = self.values.iter().filter(|(name, _)| known.contains(name));
        let logins = self.logins.iter().filter(|(claim, _)| self.is_unknown(claim));
        let logins = logins.map(|(_, value)| value.clone()).collect();
        let added = [(WITHHELD.to_owned(), unknown), (UNTRUSTED_LOGINS.to_owned(), logins)];
        let added = added.into_iter().filter(|(_, values)| !values.is_empty());
        kept.map(|(name, values)| (name.clone(), values.clone())).chain(added).collect()
    }
}

fn nested_tags(claims: &Claims) -> &[serde_json::Value] {
    claims
        .get(TAGS)
        .map(|it| it.as_array().map_or(std::slice::from_ref(it), Vec::as_slice))
        .unwrap_or_default()
}

pub(super) fn transitive_keys(claims: &Claims) -> Vec<String> {
    let nested = nested_tags(claims).iter().filter_map(|it| it.get(TRANSITIVE));
    nested.chain(claims.get(&format!("{TAGS}/{TRANSITIVE}"))).flat_map(oidc::texts_of).collect()
}

pub(super) fn tags_of(claims: &Claims) -> Result<BTreeMap<String, Vec<String>>, String> {
    // Unreadable tags are an error, because a session without its tags would evade the Deny statements on them.
    let is_readable = |claim: &serde_json::Value| {
        claim.is_null()
            || claim.is_object()
                && (claim["principal_tags"].is_object() || claim["principal_tags"].is_null())
    };
    if claims.withheld().iter().any(|name| name.starts_with(TAGS)) {
        return Err(format!("the token must not withhold the claim {TAGS}"));
    }
    if !nested_tags(claims).iter().all(is_readable) {
        return Err(format!("the claim {TAGS} and its principal_tags must be JSON objects"));
    }
    let nested =
        nested_tags(claims).iter().filter_map(|it| it.get("principal_tags")?.as_object()).flatten();
    let flat = claims
        .texts()
        .into_iter()
        .filter_map(|(name, values)| Some((name.strip_prefix(FLAT_TAG)?.to_owned(), values)));
    let tags: BTreeMap<_, _> = nested
        .map(|(name, values)| (name.clone(), oidc::texts_of(values)))
        .chain(flat)
        .filter(|it| !it.1.is_empty())
        .collect();
    if tags.values().map(Vec::len).sum::<usize>() > TAGS_MAX {
        return Err(format!("a token can have at most {TAGS_MAX} tags"));
    }
    tags.iter().try_for_each(|(name, values)| {
        values.iter().try_for_each(|value| identity::check_tag(name, value))
    })?;
    Ok(tags)
}

/// Returns the condition keys for the audience. As at AWS, `aud` is the client that got the token, and only `oaud` is the audience, which
/// that client may have chosen. Policies from Ceph test the audience as `app_id`, so that key has it too, unless the client is a foreign
/// one.
fn audience_keys(claims: &Claims, provider: &Provider) -> [(String, Vec<String>); 3] {
    let (clients, audiences, own) = (claims.clients(), claims.audiences(), &provider.client_ids);
    let is_own = own.is_empty() || clients.iter().any(|client| own.contains(client));
    let applications = clients.iter().chain(audiences.iter().filter(|_| is_own)).cloned().collect();
    [("aud", clients), ("oaud", audiences), ("app_id", applications)]
        .map(|(key, values)| (key.to_owned(), values))
}

//! The condition keys of a token's claims: `ISSUER:CLAIM` and `jwt:CLAIM`. Both the issuer and the claim can contain colons.

use crate::keys::{Context, UNKNOWN};

/// The issuer in a condition key that stands for whichever provider has issued the session's token.
const ANY_ISSUER: &str = "jwt";
/// The claims of a token that its session keeps. Only a trust policy can also use the other claims.
pub const SESSION_CLAIMS: [&str; 20] = [
    "aud",
    "azp",
    "client_id",
    "cognito:groups",
    "email",
    "family_name",
    "given_name",
    "groups",
    "hd",
    "iss",
    "name",
    "nickname",
    "oaud",
    "oid",
    "preferred_username",
    "roles",
    "scope",
    "sub",
    "tid",
    "upn",
];

/// Returns the claim in a key such as `example.com/realm:sub`, as far as that is possible without knowing the provider. Returns `None` for any other key.
pub(crate) fn claim_in(key: &str) -> Option<&str> {
    if ["aws:", "s3:", "sts:", "iam:", "kms:", "ldap:"].iter().any(|it| key.starts_with(it)) {
        return None;
    }
    let (first, rest) = key.split_once(':').filter(|_| !key.ends_with(':'))?;
    if first == ANY_ISSUER {
        return Some(rest);
    }
    let is_last = |claim: &&str| key.strip_suffix(*claim).is_some_and(|it| it.ends_with(':'));
    let kept = SESSION_CLAIMS.into_iter().filter(is_last).max_by_key(|claim| claim.len());
    // Without a dot, a path or a port, the issuer is more likely a misspelled service.
    let is_issuer = first.contains(['.', '/']) || rest.contains(':') || kept.is_some();
    (is_issuer && !rest.starts_with("//")).then_some(kept.unwrap_or(rest))
}

/// Returns the prefixes of the condition keys for a provider's claims. The issuer's final slash is optional, because only some issuers have one.
fn prefixes(provider: &str) -> [String; 3] {
    let issuer = provider.trim_end_matches('/').to_lowercase();
    [format!("{issuer}:"), format!("{issuer}/:"), format!("{ANY_ISSUER}:")]
}

/// The claim that a key stands for in a token of `provider`.
pub(crate) fn claim_of<'a>(provider: &str, key: &'a str) -> Option<&'a str> {
    claim_in(key)?;
    prefixes(provider).iter().find_map(|prefix| key.strip_prefix(prefix.as_str()))
}

/// Whether a condition key names a claim of one particular provider, unlike `jwt:CLAIM`.
pub(crate) fn has_issuer(key: &str) -> bool {
    claim_in(key).is_some() && key.split(':').next() != Some(ANY_ISSUER)
}

/// The condition keys of a claim in a token of `provider`.
pub fn claim_keys(provider: &str, claim: &str) -> [String; 3] {
    prefixes(provider).map(|prefix| prefix + &claim.to_lowercase())
}

/// Adds the claims of a token of `provider`, and marks those as [`UNKNOWN`] whose names match one of the patterns `withheld`.
pub fn add_claims<'a>(
    context: &mut Context,
    provider: &str,
    claims: impl IntoIterator<Item = (&'a String, &'a Vec<String>)>,
    withheld: &[String],
) {
    for (claim, values) in claims {
        // An issuer such as `aws` must not set the keys of a service.
        let keys = claim_keys(provider, claim).into_iter().filter(|key| claim_in(key).is_some());
        context.extend(keys.map(|key| (key, values.clone())));
    }
    let unknown = withheld.iter().flat_map(|claim| claim_keys(provider, claim));
    context.entry(UNKNOWN.to_owned()).or_default().extend(unknown);
}

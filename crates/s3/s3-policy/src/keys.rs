//! Condition keys: the attributes of a request that conditions and policy variables can refer to.

use std::collections::BTreeMap;

use chrono::DateTime;

/// The supported condition keys with fixed names, in lower case. In addition, `s3:x-amz-…` refers
/// to the header of that name.
const KEYS: [&str; 21] = [
    "aws:currenttime",
    "aws:epochtime",
    "aws:referer",
    "aws:securetransport",
    "aws:sourceip",
    "aws:useragent",
    "aws:userid",
    "aws:username",
    "s3:authtype",
    "s3:delimiter",
    "s3:if-match",
    "s3:if-none-match",
    "s3:locationconstraint",
    "s3:max-keys",
    "s3:prefix",
    "s3:requestobjecttagkeys",
    "s3:signatureversion",
    "s3:versionid",
    "aws:principaltype",
    "aws:principalarn",
    "sts:authentication",
];
/// The prefix of the condition keys for the tags that the object already has. The tag key follows
/// it.
pub(crate) const EXISTING_TAG: &str = "s3:existingobjecttag/";
/// The prefix of the condition keys for the tags that the request sets. The tag key follows it.
pub(crate) const REQUEST_TAG: &str = "s3:requestobjecttag/";
/// The prefix of the condition keys that refer to `x-amz-*` request headers.
pub(crate) const HEADER: &str = "s3:x-amz-";
/// The keys with fixed names that can be policy variables.
pub(crate) const VARIABLES: [&str; 12] = [
    "aws:currenttime",
    "aws:epochtime",
    "aws:principaltype",
    "aws:referer",
    "aws:securetransport",
    "aws:sourceip",
    "aws:useragent",
    "aws:userid",
    "aws:username",
    "s3:max-keys",
    "s3:prefix",
    "s3:x-amz-acl",
];

/// The prefix of the condition keys for the tags of a role and its session.
const PRINCIPAL_TAG: &str = "aws:principaltag/";
/// The prefix of the condition keys for the tags that a new session gets.
pub(crate) const SESSION_TAG: &str = "aws:requesttag/";
/// The keys of a session's tags.
pub(crate) const TAG_KEYS: &str = "aws:tagkeys";
/// The prefix of the condition keys for the tags of an existing object, or else of the bucket.
pub(crate) const OBJECT_OR_BUCKET_TAG: &str = "s3:resourcetag/";
const BUCKET_TAG: &str = "s3:buckettag/";
const RESOURCE_TAG: &str = "aws:resourcetag/";
/// Stands for the provider of the session in the key of a claim.
const ANY_ISSUER: &str = "jwt";
/// The claims of a token that its session keeps. A trust policy can use all.
pub const SESSION_CLAIMS: [&str; 7] =
    ["aud", "azp", "email", "groups", "oaud", "preferred_username", "sub"];
/// The key under which the context of a role's request has its [`crate::roles::session_principal`]. No policy can name it.
pub const ROLE_SESSION: &str = "ozonide:session";

/// The kind of policy that a condition key or variable stands in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Place {
    /// A bucket, user or group policy. The OM evaluates these too.
    Shared,
    /// The policy of a role or of its session.
    Role,
    Trust,
}

/// The issuer and the claim of a key such as `example.com/realm:sub`.
pub(crate) fn claim_in(key: &str) -> Option<(&str, &str)> {
    let (issuer, claim) = key.rsplit_once(':').filter(|(_, claim)| !claim.is_empty())?;
    let is_own =
        ["aws:", "s3:", "sts:", "iam:", "kms:", "ldap:"].iter().any(|it| key.starts_with(it));
    let is_issuer =
        issuer == ANY_ISSUER || issuer.contains(['.', '/', ':']) || SESSION_CLAIMS.contains(&claim);
    (is_issuer && !is_own && !issuer.contains("://")).then_some((issuer, claim))
}

/// The claim that a key stands for in a token of `provider`.
pub(crate) fn claim_of<'a>(provider: &str, key: &'a str) -> Option<&'a str> {
    let (issuer, claim) = claim_in(key)?;
    (issuer == ANY_ISSUER || issuer.eq_ignore_ascii_case(provider)).then_some(claim)
}

/// The two condition keys of a claim in a token of `provider`.
pub fn claim_keys(provider: &str, claim: &str) -> [String; 2] {
    [provider, ANY_ISSUER].map(|issuer| format!("{issuer}:{claim}").to_lowercase())
}

fn is_tag(key: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| key.len() > prefix.len() && key.starts_with(prefix))
}

fn is_claim(key: &str, place: Place) -> bool {
    claim_in(key).is_some_and(|(_, claim)| place == Place::Trust || SESSION_CLAIMS.contains(&claim))
}

/// Whether requests have this key for such a policy. `key` must be normalized by [`condition_key`].
pub(crate) fn is_available(key: &str, place: Place) -> bool {
    let is_general = KEYS.contains(&key)
        || [HEADER, EXISTING_TAG, REQUEST_TAG].iter().any(|it| key.starts_with(it));
    is_tag(key, &[PRINCIPAL_TAG])
        || is_claim(key, place)
        || match place {
            Place::Shared => is_general,
            Place::Role => {
                is_general
                    || key == TAG_KEYS
                    || is_tag(key, &[OBJECT_OR_BUCKET_TAG, BUCKET_TAG, RESOURCE_TAG])
            }
            Place::Trust => {
                is_general && !key.starts_with("s3:")
                    || [TAG_KEYS, "sts:externalid", "sts:rolesessionname"].contains(&key)
                    || is_tag(key, &[SESSION_TAG, RESOURCE_TAG, "iam:resourcetag/"])
            }
        }
}

/// Whether any kind of policy can have this key.
pub(crate) fn is_supported(key: &str) -> bool {
    is_available(key, Place::Role) || is_available(key, Place::Trust)
}

/// Whether this key can be a variable in such a policy.
pub(crate) fn is_variable(key: &str, place: Place) -> bool {
    VARIABLES.contains(&key) || is_tag(key, &[PRINCIPAL_TAG]) || is_claim(key, place)
}

/// Whether the value of this key is the name of the caller.
pub(crate) fn is_user_name(key: &str) -> bool {
    matches!(key, "aws:username" | "aws:userid")
}

/// The values of a request's condition keys, by lowercase key name.
pub type Context = BTreeMap<String, Vec<String>>;

/// Normalizes the name of a condition key for a [`Context`]. The name is lowercased, except for the
/// key of an object's tag, which is case-sensitive.
pub fn condition_key(name: &str) -> String {
    let (kind, tag) = name.split_at(name.find('/').unwrap_or(name.len()));
    let kind = kind.to_ascii_lowercase();
    let is_case_sensitive =
        kind.starts_with("s3:") && !["s3:resourcetag", "s3:buckettag"].contains(&&*kind);
    if is_case_sensitive { kind + tag } else { kind + &tag.to_lowercase() }
}

/// Returns the condition keys that every request has: the caller's identity, and the time `now_ms`
/// in milliseconds since 1970.
pub fn context(caller: Option<&str>, now_ms: i64) -> Context {
    let now = DateTime::from_timestamp_millis(now_ms).unwrap_or_default();
    let facts = [
        ("aws:username", caller.map(str::to_owned)),
        ("aws:userid", caller.map(str::to_owned)),
        ("aws:principaltype", Some(caller.map_or("Anonymous", |_| "User").to_owned())),
        ("aws:principalarn", caller.map(|name| format!("arn:aws:iam:::user/{name}"))),
        ("sts:authentication", Some("false".to_owned())),
        ("aws:currenttime", Some(now.to_rfc3339())),
        ("aws:epochtime", Some(now.timestamp().to_string())),
    ];
    facts.into_iter().filter_map(|(name, value)| Some((name.to_owned(), vec![value?]))).collect()
}

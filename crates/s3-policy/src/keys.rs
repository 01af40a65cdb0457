//! Condition keys: the attributes of a request that conditions and policy variables can refer to.

use std::collections::BTreeMap;

use chrono::DateTime;

/// The supported condition keys with fixed names, in lower case. In addition, `s3:x-amz-…` refers
/// to the header of that name.
const KEYS: [&str; 19] = [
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
];
/// The prefix of the condition keys for the tags that the object already has. The tag key follows
/// it.
pub(crate) const EXISTING_TAG: &str = "s3:existingobjecttag/";
/// The prefix of the condition keys for the tags that the request sets. The tag key follows it.
pub(crate) const REQUEST_TAG: &str = "s3:requestobjecttag/";
/// The prefix of the condition keys that refer to `x-amz-*` request headers.
pub(crate) const HEADER: &str = "s3:x-amz-";
/// The keys that can be policy variables. Each has at most one value.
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

/// Whether a condition key is supported. `key` must be normalized by [`condition_key`].
pub(crate) fn is_supported(key: &str) -> bool {
    KEYS.contains(&key) || [HEADER, EXISTING_TAG, REQUEST_TAG].iter().any(|it| key.starts_with(it))
}

/// Whether the value of this key is the name of the caller.
pub(crate) fn is_user_name(key: &str) -> bool {
    matches!(key, "aws:username" | "aws:userid")
}

/// The values of a request's condition keys, by lowercase key name.
pub type Context = BTreeMap<String, Vec<String>>;

/// Normalizes the name of a condition key for a [`Context`]. The name is lowercased, except for a
/// tag key after the slash, which is case-sensitive.
pub fn condition_key(name: &str) -> String {
    let (kind, tag) = name.split_at(name.find('/').unwrap_or(name.len()));
    kind.to_ascii_lowercase() + tag
}

/// Returns the condition keys that every request has: the caller's identity, and the time `now_ms`
/// in milliseconds since 1970.
pub fn context(caller: Option<&str>, now_ms: i64) -> Context {
    let now = DateTime::from_timestamp_millis(now_ms).unwrap_or_default();
    let facts = [
        ("aws:username", caller.map(str::to_owned)),
        ("aws:userid", caller.map(str::to_owned)),
        ("aws:principaltype", Some(caller.map_or("Anonymous", |_| "User").to_owned())),
        ("aws:currenttime", Some(now.to_rfc3339())),
        ("aws:epochtime", Some(now.timestamp().to_string())),
    ];
    facts.into_iter().filter_map(|(name, value)| Some((name.to_owned(), vec![value?]))).collect()
}

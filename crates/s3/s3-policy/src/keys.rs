//! The context of a request: the values of its condition keys. [`crate::key_table`] lists the keys.

use std::collections::BTreeMap;

use chrono::DateTime;

use crate::arns;
use crate::key_table::{Caller, principal_type};

/// The prefix of the condition keys for the tags that the object already has. The tag key follows
/// it.
pub(crate) const EXISTING_TAG: &str = "s3:existingobjecttag/";
/// The prefix of the condition keys for the tags that a new session gets.
pub(crate) const SESSION_TAG: &str = "aws:requesttag/";
/// The condition key that lists the tag keys of a session.
pub(crate) const TAG_KEYS: &str = "aws:tagkeys";
/// The prefix of the condition keys for the tags of an existing object, or else of the bucket.
pub(crate) const OBJECT_OR_BUCKET_TAG: &str = "s3:resourcetag/";
pub(crate) const PRINCIPAL_ARN: &str = "aws:principalarn";
/// The key under which the context of a role's request has its [`crate::roles::session_principal`]. No policy can name it.
pub const ROLE_SESSION: &str = "ozonide:session";
/// The entry of a context that lists patterns of the keys that the request has, but whose values are unknown.
/// A Deny that depends on such a key applies, and an Allow does not. No policy can name this entry.
pub const UNKNOWN: &str = "ozonide:unknown";
/// The values of `s3:TlsVersion` without and with TLS. The gateway accepts nothing below TLS 1.2, and does not see whether a
/// connection has a later version.
pub const TLS_VERSIONS: [&str; 2] = ["0", "1.2"];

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
    let kind = kind.to_lowercase();
    let is_case_sensitive =
        kind.starts_with("s3:") && !["s3:resourcetag", "s3:buckettag"].contains(&&*kind);
    if is_case_sensitive { kind + tag } else { kind + &tag.to_lowercase() }
}

/// Returns the condition keys that every request has: the caller's identity, and the time `now_ms`
/// in milliseconds since 1970.
pub fn context(caller: Option<&str>, now_ms: i64) -> Context {
    let now = DateTime::from_timestamp_millis(now_ms).unwrap_or_default();
    let kind = principal_type(caller.map_or(Caller::Anonymous, |_| Caller::User));
    let facts = [
        ("aws:username", caller.map(str::to_owned)),
        ("aws:userid", caller.map(str::to_owned)),
        ("aws:principaltype", Some(kind.to_owned())),
        (PRINCIPAL_ARN, caller.map(|name| format!("{}{name}", arns::USER))),
        ("sts:authentication", Some("false".to_owned())),
        ("aws:currenttime", Some(now.to_rfc3339())),
        ("aws:epochtime", Some(now.timestamp().to_string())),
    ];
    facts.into_iter().filter_map(|(name, value)| Some((name.to_owned(), vec![value?]))).collect()
}

/// Inserts a user's IAM path into their `aws:PrincipalArn`. `path` is empty, or begins and ends with a slash.
pub fn set_user_path(context: &mut Context, path: &str) {
    for arn in context.get_mut(PRINCIPAL_ARN).into_iter().flatten() {
        if arn.starts_with(arns::USER) {
            arn.insert_str(arns::USER.len(), path.trim_start_matches('/'));
        }
    }
}

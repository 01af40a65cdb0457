//! Temporary credentials (STS `AssumeRole` and `GetSessionToken`), which grant some or all of a
//! user's permissions for a limited time.
//!
//! Sessions are not stored. The session token holds the user, the expiry and the session policy,
//! and the temporary secret is the token's signature under the user's own secret. So a modified
//! token has a different secret, and revoking a user's access key invalidates all their temporary
//! credentials.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chrono::{DateTime, Utc};
use http::request::Parts;
use s3s::{S3Error, S3ErrorCode, S3Result};
use serde::{Deserialize, Serialize};

/// The allowed lifetime of temporary credentials in seconds, as at AWS.
pub const SECONDS: std::ops::RangeInclusive<i64> = 900..=129_600;
/// The prefix of the string that is signed to derive a temporary secret. No request's string to
/// sign begins with it.
const BEGINNING: &str = "ozonide temporary key\n";
const HEADER: &str = "x-amz-security-token";

/// The contents of a session token.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Session {
    /// The user whose permissions the session has.
    pub user: String,
    /// The expiry time, in seconds since 1970.
    pub until: i64,
    /// The session policy, which limits the user's permissions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// A random value that makes each session's token and secret unique.
    pub number: String,
}

fn s3_error(code: S3ErrorCode, text: &str) -> S3Error {
    S3Error::with_message(code, text.to_owned())
}

impl Session {
    /// Encodes the session as the token that clients send with each request.
    pub fn to_token(&self) -> String {
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).unwrap_or_default())
    }

    /// Decodes the session token that a client sent with the access key `user`.
    ///
    /// # Errors
    /// The token is malformed, belongs to another user, or has expired.
    pub fn read(token: &str, user: &str, now: DateTime<Utc>) -> S3Result<Self> {
        let read = URL_SAFE_NO_PAD.decode(token).ok();
        let read: Option<Self> = read.and_then(|text| serde_json::from_slice(&text).ok());
        let session = read.filter(|session| session.user == user);
        let wrong = || {
            s3_error(
                S3ErrorCode::InvalidToken,
                "the session token does not belong to this access key",
            )
        };
        let session = session.ok_or_else(wrong)?;
        if session.until <= now.timestamp() {
            return Err(s3_error(
                S3ErrorCode::ExpiredToken,
                "the temporary credentials have expired",
            ));
        }
        Ok(session)
    }
}

/// Returns the string that the user's secret signs to derive the temporary secret for `token`.
pub fn text_of(token: &str) -> String {
    format!("{BEGINNING}{token}")
}

/// Returns the session token of a request, from its headers or its query.
pub fn token_of(parts: &Parts) -> Option<String> {
    if let Some(token) = parts.headers.get(HEADER) {
        return token.to_str().ok().map(str::to_owned);
    }
    let mut pairs = form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes());
    let found = pairs.find(|(name, _)| name.eq_ignore_ascii_case(HEADER));
    found.map(|(_, token)| token.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_counts_for_its_user_and_its_time() {
        let now = DateTime::from_timestamp(1000, 0).unwrap();
        let session =
            Session { user: "alice".into(), until: 2000, policy: None, number: "7".into() };
        let token = session.to_token();
        assert_eq!(Session::read(&token, "alice", now).unwrap(), session);
        let code = |token: &str, user: &str, now: i64| {
            let now = DateTime::from_timestamp(now, 0).unwrap();
            Session::read(token, user, now).unwrap_err().code().clone()
        };
        assert_eq!(code(&token, "bob", 1000), S3ErrorCode::InvalidToken);
        assert_eq!(code("any", "alice", 1000), S3ErrorCode::InvalidToken);
        assert_eq!(code(&token, "alice", 2000), S3ErrorCode::ExpiredToken);
    }
}

//! Temporary keys (`AssumeRole` and `GetSessionToken` of STS): a user's rights for a while, or fewer of them.
//!
//! Nothing is kept of them. The token says whose key it is, how long it counts and what it may do; the secret is what the user's own
//! secret makes of the token. So a changed token has another secret, and all temporary keys of a user end when his own key is revoked.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chrono::{DateTime, Utc};
use http::request::Parts;
use s3s::{S3Error, S3ErrorCode, S3Result};
use serde::{Deserialize, Serialize};

/// How long a key can count, in seconds, as at AWS.
pub const SECONDS: std::ops::RangeInclusive<i64> = 900..=129_600;
/// What a user's secret signs for a token begins with this, as no request does.
const BEGINNING: &str = "ozonide temporary key\n";
const HEADER: &str = "x-amz-security-token";

/// What a token says.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Session {
    /// Whose rights they are.
    pub user: String,
    /// Seconds since 1970.
    pub until: i64,
    /// What may be done at most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// Makes each key another one.
    pub number: String,
}

fn s3_error(code: S3ErrorCode, text: &str) -> S3Error {
    S3Error::with_message(code, text.to_owned())
}

impl Session {
    /// As clients send it back.
    pub fn to_token(&self) -> String {
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).unwrap_or_default())
    }

    /// What a client has sent.
    ///
    /// # Errors
    /// It is no token, is another user's, or counts no longer.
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

/// What the user's secret signs to make that of the temporary key.
pub fn text_of(token: &str) -> String {
    format!("{BEGINNING}{token}")
}

/// The token of a request, in its head or its URL.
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

//! Temporary credentials, which grant the permissions of a user or a role for a limited time.
//!
//! Sessions are not stored. The token holds the expiry and the session policy, and the temporary secret is the token's signature
//! under the secrets that the session depends on: the access key, or the role and whatever assumed it. So a modified token has a
//! different secret, and revoking any of them ends the session.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chrono::{DateTime, Utc};
use http::request::Parts;
use om_proto::identity::{Signer, signer};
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
    /// The access key that comes with the token. Without a role, it is the key that has asked for the session.
    pub user: String,
    /// The expiry time, in seconds since 1970.
    pub until: i64,
    /// The session policy, which limits the user's permissions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// A random value that makes each session's token and secret unique.
    pub number: String,
    /// Gateways of earlier releases reject a token with this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<RoleSession>,
}

/// Something that a role's session depends on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Source {
    Key(String),
    Role(String),
    Provider(String),
}

/// How a role was assumed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleSession {
    pub name: String,
    /// `RoleSessionName`.
    pub session: String,
    /// What assumed the role, what assumed that, and so on. The last is a key or a provider.
    pub sources: Vec<Source>,
    /// The user, or the provider's subject, at the beginning of that chain. For the audit log.
    pub origin: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, Vec<String>>,
    /// The keys of the tags that pass to the session of the next role.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub transitive: Vec<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub claims: BTreeMap<String, Vec<String>>,
}

impl Source {
    pub fn signer(self) -> Signer {
        let kind = match self {
            Self::Key(id) => signer::Kind::Key(id),
            Self::Role(name) => signer::Kind::Role(name),
            Self::Provider(name) => signer::Kind::Provider(name),
        };
        Signer { kind: Some(kind) }
    }
}

impl RoleSession {
    /// The provider whose token has assumed the role directly.
    pub fn provider(&self) -> Option<&str> {
        if let Some(Source::Provider(name)) = self.sources.first() { Some(name) } else { None }
    }

    pub fn transitive_tags(&self) -> impl Iterator<Item = (&String, &Vec<String>)> {
        self.tags
            .iter()
            .filter(|(name, _)| self.transitive.iter().any(|it| it.eq_ignore_ascii_case(name)))
    }

    /// The role and its sources.
    pub fn chain(&self) -> Vec<Source> {
        [Source::Role(self.name.clone())].into_iter().chain(self.sources.iter().cloned()).collect()
    }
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
        let session = Session {
            user: "alice".into(),
            until: 2000,
            policy: None,
            number: "7".into(),
            role: None,
        };
        let token = session.to_token();
        // As every release writes and reads it.
        assert_eq!(token, URL_SAFE_NO_PAD.encode(r#"{"user":"alice","until":2000,"number":"7"}"#));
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

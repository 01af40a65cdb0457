//! Temporary credentials, which grant the permissions of a user or a role for a limited time.
//!
//! Sessions are not stored. The token holds the expiry and the session policy, and the temporary secret is the token's signature
//! under the secrets that the session depends on: the access key, or the role and whatever assumed it. So a modified token has a
//! different secret, and revoking any of them ends the session.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chrono::{DateTime, Utc};
use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder};
use http::request::Parts;
use om_proto::identity::{SESSION_TEXT_PREFIX, Signer, signer};
use s3_policy::SESSION_CLAIMS;
use s3s::{S3Error, S3ErrorCode, S3Result};
use serde::{Deserialize, Serialize};

/// The allowed lifetime of temporary credentials in seconds, as at AWS.
pub const SECONDS: std::ops::RangeInclusive<i64> = 900..=129_600;
const HEADER: &str = "x-amz-security-token";
/// The largest session, as JSON.
pub const SESSION_BYTES_MAX: usize = 24 << 10;
/// A longer token is compressed, because proxies such as nginx accept only 8 KB in a header or a URL. Earlier releases read only uncompressed tokens.
const PLAIN_TOKEN_BYTES_MAX: usize = 6 << 10;
/// The prefix of a compressed token. No other token begins so, because Base64 has no dot.
const COMPRESSED: &str = "z.";
/// The claims that every release has kept in a session.
pub const RELEASED_CLAIMS: [&str; 7] =
    ["aud", "azp", "email", "groups", "oaud", "preferred_username", "sub"];
/// The claims besides `sub` by which an administrator can name the person whose sessions end.
pub const LOGIN_CLAIMS: [&str; 2] = ["preferred_username", "email"];
/// The entry of [`RoleSession::claims`] with the values of [`LOGIN_CLAIMS`] that policies must not trust, such as an unverified address.
pub const UNTRUSTED_LOGINS: &str = "_logins";
/// The entry of [`RoleSession::claims`] with the names of the claims whose values are unknown.
pub const WITHHELD: &str = "_withheld";

/// The contents of a session token.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Session {
    /// The access key that comes with the token. Without a role, it is the key that has requested the session.
    pub user: String,
    /// The expiry time, in seconds since 1970.
    pub until: i64,
    /// The session policy, which limits the user's permissions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
    /// The named policies that are part of the session policy. Earlier releases reject a token with this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policy_names: Vec<String>,
    /// Makes each session's token and secret unique; see [`Session::new_number`].
    pub number: String,
    /// The role of the session, if it has one. Gateways of earlier releases reject a token with this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<RoleSession>,
}

/// A key, role or provider that a role's session depends on.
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
    /// The `RoleSessionName`.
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
    /// The named policies that the provider's policy claim has added. Earlier releases reject a token with this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policy_names: Vec<String>,
    /// The claim that has named these policies, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy_claim: Option<String>,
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
    /// The provider whose token has assumed the role, or the first role of its chain.
    pub fn provider(&self) -> Option<&str> {
        if let Some(Source::Provider(name)) = self.sources.last() { Some(name) } else { None }
    }

    /// The claims whose values are unknown. A session from an earlier release, which lacks `iss`, has kept only [`RELEASED_CLAIMS`].
    pub fn unknown_claims(&self) -> Vec<String> {
        if let Some(withheld) = self.claims.get(WITHHELD) {
            return withheld.clone();
        }
        if self.claims.is_empty() || self.claims.contains_key("iss") {
            return Vec::new();
        }
        let added = SESSION_CLAIMS.into_iter().filter(|it| !RELEASED_CLAIMS.contains(it));
        added.map(str::to_owned).collect()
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
    /// Returns a session number: the time of issue in seconds since 1970, and a random value.
    /// The time is part of the number because earlier releases would reject a separate field.
    pub fn new_number(now: i64) -> String {
        format!("{now}-{}", uuid::Uuid::new_v4().simple())
    }

    /// When the session was issued; `None` if an earlier release has issued it.
    pub fn issued(&self) -> Option<DateTime<Utc>> {
        DateTime::from_timestamp(self.number.split_once('-')?.0.parse().ok()?, 0)
    }

    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Encodes the session as the token that clients send with each request.
    pub fn to_token(&self) -> String {
        let (json, mut compressed) = (self.to_json(), Vec::new());
        let plain = URL_SAFE_NO_PAD.encode(&json);
        if plain.len() <= PLAIN_TOKEN_BYTES_MAX
            || DeflateEncoder::new(&json[..], Compression::best())
                .read_to_end(&mut compressed)
                .is_err()
        {
            return plain;
        }
        format!("{COMPRESSED}{}", URL_SAFE_NO_PAD.encode(compressed))
    }

    fn decode(token: &str) -> Option<Self> {
        let Some(compressed) = token.strip_prefix(COMPRESSED) else {
            return serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token).ok()?).ok();
        };
        let (compressed, mut json) = (URL_SAFE_NO_PAD.decode(compressed).ok()?, Vec::new());
        let mut decoder = DeflateDecoder::new(&compressed[..]).take(SESSION_BYTES_MAX as u64);
        decoder.read_to_end(&mut json).ok()?;
        serde_json::from_slice(&json).ok()
    }

    /// Decodes the session token that a client sent with the access key `user`.
    ///
    /// # Errors
    /// The token is malformed, belongs to another user, or has expired.
    pub fn read(token: &str, user: &str, now: DateTime<Utc>) -> S3Result<Self> {
        let session = Self::decode(token).filter(|session| session.user == user);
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
    format!("{SESSION_TEXT_PREFIX}{token}")
}

/// The origins that stand for the login names in the `claims` of a session.
pub fn login_origins(provider: &str, claims: &BTreeMap<String, Vec<String>>) -> BTreeSet<String> {
    let names = LOGIN_CLAIMS.into_iter().filter_map(|claim| claims.get(claim)?.first());
    let names = names.chain(claims.get(UNTRUSTED_LOGINS).into_iter().flatten());
    names.map(|name| format!("{provider}:{name}")).collect()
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
            policy_names: Vec::new(),
            number: "7".into(),
            role: None,
        };
        let token = session.to_token();
        // Every release writes and reads this form.
        assert_eq!(token, URL_SAFE_NO_PAD.encode(r#"{"user":"alice","until":2000,"number":"7"}"#));
        assert_eq!(Session::read(&token, "alice", now).unwrap(), session);
        let code = |token: &str, user: &str, now: i64| {
            let now = DateTime::from_timestamp(now, 0).unwrap();
            Session::read(token, user, now).unwrap_err().code().clone()
        };
        assert_eq!(code(&token, "bob", 1000), S3ErrorCode::InvalidToken);
        assert_eq!(code("any", "alice", 1000), S3ErrorCode::InvalidToken);
        assert_eq!(code(&token, "alice", 2000), S3ErrorCode::ExpiredToken);
        assert_eq!(session.issued(), None);

        let with_policy = |bytes| Session { policy: Some("a".repeat(bytes)), ..session.clone() };
        let long = with_policy(PLAIN_TOKEN_BYTES_MAX);
        assert!(long.to_token().starts_with(COMPRESSED));
        assert_eq!(Session::read(&long.to_token(), "alice", now).unwrap(), long);
        let oversized = with_policy(SESSION_BYTES_MAX).to_token();
        assert_eq!(code(&oversized, "alice", 1000), S3ErrorCode::InvalidToken);
    }

    #[test]
    fn a_session_of_an_earlier_release_does_not_know_the_newer_claims() {
        let with = |claim: &str| RoleSession {
            claims: [(claim.to_owned(), vec!["a".to_owned()])].into(),
            ..RoleSession::default()
        };
        assert!(with("sub").unknown_claims().contains(&"roles".to_owned()));
        assert!(with("iss").unknown_claims().is_empty());
        assert!(RoleSession::default().unknown_claims().is_empty());
    }
}

//! OpenID Connect for relying parties.
//!
//! ```text
//!  token ─► issuer_of ─► the caller finds its Issuer ─► keys: given, or discovered and cached ─► Claims
//! ```
//! * Requests go only to a registered issuer and to what its discovery document names, never to a URL in a token.
//! * The key decides the algorithm. Tokens without a signature or with a shared secret are rejected.
//! * While a provider is down, its last keys stay valid.
//!
//! Start reading at [`Issuer::verify`].

mod cache;
mod crypto;
mod endpoint;
mod keys;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use compile_once::compile_once;
use jsonwebtoken::errors::ErrorKind;
use serde_json::{Map, Value};

use crate::cache::KeyCache;
pub use crate::endpoint::{Discovery, Endpoint};
use crate::keys::KeySet;

/// The longest token, as at AWS.
const TOKEN_BYTES_MAX: usize = 20_000;

/// Why a token was not accepted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// It is malformed or forged, or has another audience.
    #[error("{0}")]
    Invalid(String),
    /// Its signature is valid, but it has expired.
    #[error("the token has expired")]
    Expired,
    /// Its key is unknown, and the provider cannot be asked.
    #[error("failed to get the keys of the provider: {0}")]
    Unreachable(String),
}

impl From<jsonwebtoken::errors::Error> for TokenError {
    fn from(error: jsonwebtoken::errors::Error) -> Self {
        Self::Invalid(match error.kind() {
            ErrorKind::ExpiredSignature => return Self::Expired,
            ErrorKind::InvalidSignature => "the signature of the token is wrong".to_owned(),
            ErrorKind::ImmatureSignature => "the token is not valid yet".to_owned(),
            ErrorKind::MissingRequiredClaim(name) => format!("the token has no claim {name}"),
            _ => format!("the token is not a signed JWT: {error}"),
        })
    }
}

/// The claims of a verified token.
#[derive(Clone, Debug)]
pub struct Claims(Map<String, Value>);

impl Claims {
    /// A claim as the token has it.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    /// A claim that is one string; empty if it is not.
    pub fn text(&self, name: &str) -> &str {
        self.get(name).and_then(Value::as_str).unwrap_or_default()
    }

    /// Each claim that is a scalar or a list of them, as texts that are not empty. An address that the provider calls unverified is
    /// left out, because its user could have typed any.
    pub fn texts(&self) -> BTreeMap<String, Vec<String>> {
        let mut all: BTreeMap<_, _> =
            self.0.iter().map(|(name, value)| (name.clone(), texts_of(value))).collect();
        all.retain(|_, values| !values.is_empty());
        if all.get("email_verified").is_some_and(|it| *it != ["true"]) {
            all.remove("email");
        }
        all
    }

    /// Whom the token is for: `aud`. At some providers, whoever requests a token chooses it.
    pub fn audiences(&self) -> Vec<String> {
        self.get("aud").map(texts_of).unwrap_or_default()
    }

    /// The client that the token was issued to: the authorized party `azp`, or else the audiences. It is empty if `azp` is malformed.
    pub fn clients(&self) -> Vec<String> {
        let party = self.get("azp").filter(|it| !it.is_null() && *it != "");
        party.map_or_else(|| self.audiences(), texts_of)
    }
}

/// The scalars of a claim that are not empty.
pub fn texts_of(value: &Value) -> Vec<String> {
    let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    let text = |value: &Value| match value {
        Value::String(text) => Some(text.clone()).filter(|text| !text.is_empty()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        _ => None,
    };
    values.iter().filter_map(text).collect()
}

/// The issuer that a token claims, unverified.
///
/// # Errors
/// It is no JWT, or has no issuer.
pub fn issuer_of(token: &str) -> Result<String, TokenError> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err(TokenError::Invalid(format!(
            "a token must not exceed {TOKEN_BYTES_MAX} bytes"
        )));
    }
    let claims: Value = jsonwebtoken::dangerous::insecure_decode_claims(token)?;
    let issuer = claims.get("iss").and_then(Value::as_str).map(str::to_owned);
    issuer.ok_or_else(|| TokenError::Invalid("the token has no claim iss".to_owned()))
}

/// Checks that a text is a JWK set with a usable key.
///
/// # Errors
/// It is not.
pub fn check_keys(json: &str) -> anyhow::Result<()> {
    KeySet::parse(json.as_bytes()).map(drop)
}

enum Keys {
    Given(KeySet),
    Discovered(KeyCache),
}

/// A provider whose tokens are trusted.
pub struct Issuer {
    endpoint: Endpoint,
    keys: Keys,
}

impl Issuer {
    /// Sends no request. `keys` is a JWK set that replaces the discovery.
    ///
    /// # Errors
    /// The keys are malformed.
    pub fn new(endpoint: Endpoint, keys: Option<&str>) -> anyhow::Result<Self> {
        crypto::install();
        let given = keys.map(|json| KeySet::parse(json.as_bytes())).transpose()?;
        Ok(Self {
            endpoint,
            keys: given.map_or_else(|| Keys::Discovered(KeyCache::default()), Keys::Given),
        })
    }

    /// Where the provider is.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Verifies the signature, the issuer and the times of a token, and that it is for or was issued to one of the `audiences`, if there are any.
    ///
    /// # Errors
    /// See [`TokenError`].
    #[compile_once]
    pub async fn verify(&self, token: &str, audiences: &[String]) -> Result<Claims, TokenError> {
        let claims = match &self.keys {
            Keys::Given(keys) => keys.verify(token)?,
            Keys::Discovered(cache) => cache.verify(token, || self.endpoint.keys()).await?,
        };
        let claims = Claims(claims.ok_or_else(|| {
            TokenError::Invalid("no key of the provider has signed the token".to_owned())
        })?);
        if claims.text("iss") != self.endpoint.issuer() || claims.text("sub").is_empty() {
            return Err(TokenError::Invalid(format!(
                "the token must have a subject, and the issuer {}",
                self.endpoint.issuer()
            )));
        }
        let mut given = [claims.clients(), claims.audiences()].concat();
        given.dedup();
        if !audiences.is_empty() && !given.iter().any(|it| audiences.contains(it)) {
            return Err(TokenError::Invalid(format!(
                "the audience of the token is {given:?}, which is no client id of the provider"
            )));
        }
        Ok(claims)
    }

    /// Verifies the ID token of a login, which must be both for the client and issued to it (OpenID Connect Core 3.1.3.7).
    ///
    /// # Errors
    /// See [`TokenError`].
    #[compile_once]
    pub async fn verify_id_token(
        &self,
        token: &str,
        client_id: &str,
    ) -> Result<Claims, TokenError> {
        let claims = self.verify(token, &[]).await?;
        let (audiences, clients) = (claims.audiences(), claims.clients());
        if clients != [client_id] || !audiences.iter().any(|it| it == client_id) {
            return Err(TokenError::Invalid(format!(
                "the audience and the authorized party of the ID token must be {client_id}, got {audiences:?} and {clients:?}"
            )));
        }
        Ok(claims)
    }
}

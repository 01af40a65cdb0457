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
mod claims;
mod crypto;
mod endpoint;
mod keys;
mod proxy;
#[cfg(test)]
mod tests;

use compile_once::compile_once;
use jsonwebtoken::errors::ErrorKind;
use serde_json::Value;

use crate::cache::KeyCache;
pub use crate::claims::{Claims, texts_of};
pub use crate::endpoint::{Discovery, Endpoint};
use crate::keys::KeySet;

/// The size limit of a token, which is the same as at AWS.
const TOKEN_BYTES_MAX: usize = 20_000;
/// Google documents that its tokens have this issuer with or without the scheme.
const GOOGLE: &str = "https://accounts.google.com";

/// Why a token was not accepted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The token is malformed or forged, or has another audience.
    #[error("{0}")]
    Invalid(String),
    /// The token's signature is valid, but the token has expired.
    #[error("the token has expired")]
    Expired,
    /// The request for the provider's keys, or for its UserInfo, has failed.
    #[error("failed to query the provider: {0}")]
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

/// Returns the issuer that a token claims, without verifying the token.
///
/// # Errors
/// The token is too long, is not a JWT, or has no issuer.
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
/// The text is not a JWK set, or has no supported key for signatures.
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
    /// Creates an issuer without sending any request. If `keys` is given, that JWK set is used instead of discovering the provider's keys.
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

    /// Returns the endpoint for requests to the provider.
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
        let (named, own) = (claims.text("iss"), self.endpoint.issuer());
        let is_own = named == own || own == GOOGLE && own.strip_prefix("https://") == Some(named);
        if !is_own || claims.text("sub").is_empty() {
            return Err(TokenError::Invalid(format!(
                "the token must have a subject, and the issuer {own}"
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

    /// Adds the claims that the provider's UserInfo endpoint returns for an access token, and that the ID token lacks (OpenID Connect
    /// Core 5.3). It adds none if there is no such endpoint, or if given keys replace the discovery.
    ///
    /// # Errors
    /// The provider rejects the access token, describes another subject, or does not respond.
    #[compile_once]
    pub async fn add_user_info(
        &self,
        claims: &mut Claims,
        access_token: &str,
    ) -> Result<(), TokenError> {
        if matches!(self.keys, Keys::Given(_)) {
            return Ok(());
        }
        let Some(more) = self.endpoint.user_info(access_token).await? else { return Ok(()) };
        if more.get("sub") != claims.get("sub") {
            return Err(TokenError::Invalid(
                "the access token has another subject than the ID token".to_owned(),
            ));
        }
        claims.add(more);
        Ok(())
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

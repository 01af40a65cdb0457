//! The signing keys of a provider.

use anyhow::{Context, ensure};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Validation};
use serde_json::{Map, Value};

use crate::TokenError;

/// The tolerated difference between the clocks of provider and verifier. It applies to the start of a token's validity, not to its expiry.
const CLOCK_SKEW_SECONDS: u64 = 60;

struct Key {
    id: Option<String>,
    /// A key that names no algorithm can be used with all algorithms of its family.
    algorithm: Option<Algorithm>,
    key: DecodingKey,
}

pub(crate) struct KeySet(Vec<Key>);

impl Key {
    /// `None` for a key that is for encryption, a shared secret, or of an unknown kind.
    fn parse(json: &Value) -> Option<Self> {
        let jwk: Jwk = serde_json::from_value(json.clone()).ok()?;
        let algorithm =
            json.get("alg").map(|name| serde_json::from_value(name.clone())).transpose().ok()?;
        let key =
            DecodingKey::from_jwk(&jwk).ok().filter(|key| key.family() != AlgorithmFamily::Hmac)?;
        let is_for_signatures =
            jwk.common.public_key_use.is_none_or(|it| it == PublicKeyUse::Signature);
        is_for_signatures.then_some(Self { id: jwk.common.key_id, algorithm, key })
    }
}

impl KeySet {
    pub fn parse(json: &[u8]) -> anyhow::Result<Self> {
        let set: Value = serde_json::from_slice(json).context("the JWK set is not valid JSON")?;
        let keys =
            set.get("keys").and_then(Value::as_array).context("the JWK set has no list of keys")?;
        let keys: Vec<_> = keys.iter().filter_map(Key::parse).collect();
        ensure!(
            !keys.is_empty(),
            "the JWK set has no RSA, P-256, P-384 or Ed25519 key for signatures"
        );
        Ok(Self(keys))
    }

    /// Verifies a token and returns its claims, or `None` if none of these keys has signed it.
    pub fn verify(&self, token: &str) -> Result<Option<Map<String, Value>>, TokenError> {
        let header = jsonwebtoken::decode_header(token)?;
        if AlgorithmFamily::Hmac.algorithms().contains(&header.alg) {
            return Err(TokenError::Invalid(format!(
                "the token is signed with a shared secret ({:?})",
                header.alg
            )));
        }
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["exp", "iss", "sub"]);
        (validation.leeway, validation.reject_tokens_expiring_in_less_than) =
            (CLOCK_SKEW_SECONDS, CLOCK_SKEW_SECONDS);
        (validation.validate_nbf, validation.validate_aud) = (true, false);
        let fits = |key: &&Key| {
            (header.kid.is_none() || key.id == header.kid)
                && key.key.family().algorithms().contains(&header.alg)
                && key.algorithm.is_none_or(|own| own == header.alg)
        };
        for Key { key, .. } in self.0.iter().filter(fits) {
            match jsonwebtoken::decode(token, key, &validation) {
                Err(error) if *error.kind() == ErrorKind::InvalidSignature => {}
                verified => return Ok(Some(verified?.claims)),
            }
        }
        Ok(None)
    }
}

use std::sync::atomic::{AtomicUsize, Ordering};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;
use tokio::time::{Instant, advance};

use super::*;
use crate::cache::{FETCH_INTERVAL_MIN, REFRESH_INTERVAL};

const ISSUER: &str = "https://id.example.com";

fn pair(key: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[key; 32]).unwrap()
}

fn key_set(keys: &[u8]) -> String {
    let jwk = |key: &u8| json!({"kty": "OKP", "crv": "Ed25519", "kid": key.to_string(), "x": URL_SAFE_NO_PAD.encode(pair(*key).public_key())});
    let others =
        [json!({"kty": "oct", "kid": "shared", "k": "c2VjcmV0"}), json!({"kty": "future"})];
    json!({"keys": keys.iter().map(jwk).chain(others).collect::<Vec<_>>()}).to_string()
}

fn unsigned(header: &Value, changes: &Value) -> String {
    let mut claims = json!({"iss": ISSUER, "sub": "bob", "aud": ["ozonide"], "exp": jsonwebtoken::get_current_timestamp() + 600});
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    [header, &claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".")
}

fn token_as(key: u8, id: u8, changes: &Value) -> String {
    let text = unsigned(&json!({"alg": "EdDSA", "kid": id.to_string()}), changes);
    format!("{text}.{}", URL_SAFE_NO_PAD.encode(pair(key).sign(text.as_bytes())))
}

fn token(key: u8) -> String {
    token_as(key, key, &json!({}))
}

fn issuer() -> Issuer {
    Issuer::new(Endpoint::new(ISSUER, None).unwrap(), Some(&key_set(&[1]))).unwrap()
}

async fn verify(token: &str) -> Result<Claims, TokenError> {
    issuer().verify(token, &["ozonide".to_owned()]).await
}

#[tokio::test]
async fn an_id_token_must_be_for_its_client_and_issued_to_it() {
    for (claims, is_valid) in [
        (json!({"aud": "console"}), true),
        (json!({"aud": ["other", "console"], "azp": "console"}), true),
        (json!({"aud": "other", "azp": "console"}), false),
        (json!({"aud": "console", "azp": "other"}), false),
        (json!({"aud": "console", "azp": {}}), false),
        (json!({"aud": ["other", "console"]}), false),
    ] {
        let verified = issuer().verify_id_token(&token_as(1, 1, &claims), "console").await;
        assert_eq!(verified.is_ok(), is_valid, "{claims}");
    }
}

#[tokio::test]
async fn a_token_is_accepted_for_its_audience_or_its_authorized_party() {
    assert_eq!(verify(&token(1)).await.unwrap().text("sub"), "bob");
    assert!(verify(&token_as(1, 1, &json!({"aud": "account", "azp": "ozonide"}))).await.is_ok());
}

#[tokio::test]
async fn forged_foreign_and_unsigned_tokens_are_rejected() {
    let now = jsonwebtoken::get_current_timestamp();
    let shared = unsigned(&json!({"alg": "HS256", "kid": "shared"}), &json!({}));
    let tag = ring::hmac::sign(
        &ring::hmac::Key::new(ring::hmac::HMAC_SHA256, b"secret"),
        shared.as_bytes(),
    );
    let mut tokens = vec![
        token(2),
        token_as(2, 1, &json!({})),
        format!("{}.", unsigned(&json!({"alg": "none"}), &json!({}))),
        format!("{}.", unsigned(&json!({"alg": "EdDSA", "kid": "1"}), &json!({}))),
        format!("{shared}.{}", URL_SAFE_NO_PAD.encode(tag)),
        "a.b".to_owned(),
    ];
    let changes = [
        json!({"iss": "https://other.example.com"}),
        json!({"iss": [ISSUER]}),
        json!({"aud": "other"}),
        json!({"aud": null}),
        json!({"exp": null}),
        json!({"sub": ""}),
        json!({"nbf": now + 600}),
    ];
    tokens.extend(changes.iter().map(|changes| token_as(1, 1, changes)));
    for token in tokens {
        assert!(matches!(verify(&token).await, Err(TokenError::Invalid(_))), "{token}");
    }
    assert!(matches!(
        verify(&token_as(1, 1, &json!({"exp": now - 2}))).await,
        Err(TokenError::Expired)
    ));
}

#[tokio::test]
async fn an_unverified_address_and_empty_values_are_no_claims() {
    let changes = json!({"email": "ann@example.com", "email_verified": false, "name": "", "groups": ["a", "", {}]});
    let texts = verify(&token_as(1, 1, &changes)).await.unwrap().texts();
    assert_eq!(
        (texts.get("email"), texts.get("name"), &texts["groups"][..]),
        (None, None, &["a".to_owned()][..])
    );
}

async fn claims(changes: &Value) -> Claims {
    verify(&token_as(1, 1, changes)).await.unwrap()
}

#[tokio::test]
async fn only_google_may_omit_the_scheme_of_its_issuer() {
    let google = Issuer::new(Endpoint::new(GOOGLE, None).unwrap(), Some(&key_set(&[1]))).unwrap();
    for name in [GOOGLE, "accounts.google.com"] {
        google.verify(&token_as(1, 1, &json!({"iss": name})), &[]).await.unwrap();
    }
    assert!(verify(&token_as(1, 1, &json!({"iss": "id.example.com"}))).await.is_err());
}

#[tokio::test]
async fn a_member_of_an_object_is_a_claim_unless_one_has_its_name() {
    let changes = json!({"a": {"b": {"c": [1, 2]}, "d": "nested"}, "a.d": "flat", "e": [{"f": "x"}, {"f": "y"}], "g": {}});
    let claims = claims(&changes).await;
    let mut texts = claims.texts();
    texts.values_mut().for_each(|values| values.sort());
    assert_eq!(["a.b.c", "a.d", "e.f"].map(|name| texts[name].join(" ")), ["1 2", "flat", "x y"]);
    let mut structured = claims.structured();
    structured.sort();
    assert_eq!(structured, ["a", "a.b", "e"]);
}

#[tokio::test]
async fn an_overage_and_an_unverified_address_are_withheld() {
    for (changes, expected) in [
        (json!({"_claim_names": {"groups": "src1"}}), &["groups"][..]),
        (json!({"hasgroups": true}), &["groups"]),
        (json!({"email": "a@b", "email_verified": "false"}), &["email"]),
        (json!({"_claim_names": {"groups": "src1"}, "groups": ["a"], "email": "a@b"}), &[]),
    ] {
        assert_eq!(claims(&changes).await.withheld(), expected, "{changes}");
    }
}

#[tokio::test]
async fn user_info_adds_only_what_the_token_lacks_about_its_subject() {
    let mut claims = claims(&json!({"name": "Bob", "email_verified": true})).await;
    let more = json!({"name": "Eve", "groups": ["a"], "azp": "x", "email": "a@b", "email_verified": false});
    claims.add(more.as_object().unwrap().clone());
    assert_eq!((claims.text("name"), claims.get("azp")), ("Bob", None));
    assert_eq!(claims.texts()["groups"], ["a"]);
    assert!(claims.is_withheld("email"));
}

#[tokio::test]
async fn the_access_token_hash_is_that_of_the_example_in_the_specification() {
    let bound = claims(&json!({"at_hash": "77QmUPtjPfzWtF2AnpK9RQ"})).await;
    assert_eq!(bound.is_issued_with("jHkWEdUXMU1BwAsC4vtUsZwnNvTIxEl0z9K3vx5KF0Y"), Some(true));
    assert_eq!(bound.is_issued_with("other"), Some(false));
    assert_eq!(claims(&json!({})).await.is_issued_with("other"), None);
}

/// A fake provider that counts its fetches. If it publishes no keys, a fetch fails as if it were down.
#[derive(Default)]
struct Provider {
    cache: KeyCache,
    fetches: AtomicUsize,
}

impl Provider {
    async fn accepts(&self, key: u8, published: &[u8]) -> Result<bool, TokenError> {
        crypto::install();
        let fetch = async || {
            self.fetches.fetch_add(1, Ordering::Relaxed);
            KeySet::parse(key_set(published).as_bytes())
        };
        Ok(self.cache.verify(&token(key), fetch).await?.is_some())
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_key_works_at_once_and_a_withdrawn_one_ends_with_the_next_refresh() {
    let provider = Provider::default();
    assert!(provider.accepts(1, &[1]).await.unwrap());
    assert!(provider.accepts(2, &[1, 2]).await.unwrap());
    assert!(provider.accepts(1, &[2]).await.unwrap());
    advance(REFRESH_INTERVAL).await;
    assert!(!provider.accepts(1, &[2]).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn the_last_keys_stay_valid_while_the_provider_is_down() {
    let provider = Provider::default();
    assert!(matches!(provider.accepts(1, &[]).await, Err(TokenError::Unreachable(_))));
    assert!(provider.accepts(1, &[1]).await.unwrap());
    advance(10 * REFRESH_INTERVAL).await;
    assert!(provider.accepts(1, &[]).await.unwrap());
    assert!(matches!(provider.accepts(2, &[]).await, Err(TokenError::Unreachable(_))));
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_unknown_keys_shares_few_requests() {
    let (provider, began) = (std::sync::Arc::new(Provider::default()), Instant::now());
    let mut flood = tokio::task::JoinSet::new();
    for key in 2..100 {
        let provider = provider.clone();
        flood.spawn(async move { provider.accepts(key, &[1]).await.unwrap() });
    }
    assert!(!flood.join_all().await.contains(&true));
    assert!(provider.fetches.load(Ordering::Relaxed) <= 2 && began.elapsed() <= FETCH_INTERVAL_MIN);
}

//! Verifies request signatures against the S3 secrets that the OM stores. The gateway does not see
//! a user's secret: it requests the SigV4 signing key for one day from the OM, and caches that key
//! briefly.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use chrono::Utc;
use om_proto::Status;
use ozone_client::s3_secret::{Identity, SignFor};
use ozone_client::{ClientError, OzoneClient};
use quick_cache::sync::Cache;
use s3_signature::{Scope, SigningKey, sign_v2};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::authn::sessions::{self, Session};
use crate::authn::signature::{Kind, Signed};
use crate::http::errors;
use s3_authz::Principal;
use s3_policy::Policy;

/// How long a signing key is cached, and so how long a revoked access key keeps working.
const KEPT: Duration = Duration::from_secs(10);
const KEPT_MAX: usize = 10_000;
/// How long the gateway assumes that the OM is a Java one before it probes again. The OM may have
/// been replaced by Ozonide's in the meantime.
const JAVAS_FOR: Duration = Duration::from_secs(60);

/// The identity-based permissions of a user, which apply in addition to bucket policies and ACLs.
#[derive(Clone, Default)]
pub struct OwnPolicies {
    policies: Arc<[Policy]>,
    /// Whether the request was signed with temporary credentials.
    pub is_session: bool,
    /// Whether the user may do everything with the buckets of their tenant.
    pub is_tenant_admin: bool,
    /// The session policy, which limits the permissions of temporary credentials.
    most: Option<Arc<Policy>>,
}

impl OwnPolicies {
    /// Iterates over the user and group policies, followed by the session policy.
    pub fn iter(&self) -> impl Iterator<Item = &Policy> {
        self.policies.iter().chain(self.most.as_deref())
    }

    /// Returns the authorizer's principal for `user` with these policies.
    pub fn principal<'a>(&'a self, user: Option<&'a str>) -> Principal<'a> {
        Principal {
            user,
            policies: &self.policies,
            session_policy: self.most.as_deref(),
            is_tenant_admin: self.is_tenant_admin,
        }
    }
}

/// Parses the user and group policies of a user. If one cannot be parsed, the request is denied.
pub fn read(user: &Identity) -> S3Result<OwnPolicies> {
    let id = &user.name;
    let read = user.policies.iter().chain(&user.group_policies).map(|(name, text)| {
        Policy::read(text, true).map_err(|error| {
            let text = format!("failed to parse policy {name} of {id}: {error}");
            S3Error::with_message(S3ErrorCode::AccessDenied, text)
        })
    });
    let policies = read.collect::<S3Result<Vec<_>>>()?.into();
    Ok(OwnPolicies { policies, ..OwnPolicies::default() })
}

/// The result of a successful signature verification.
pub struct Proven {
    /// The SigV4 signing key, used to verify the signatures of body chunks. `None` if only the OM
    /// can verify signatures.
    pub key: Option<SigningKey>,
    /// The policies of the user who signed the request.
    pub policies: OwnPolicies,
    /// Whether the signature must be forwarded with each OM request, as a Java OM requires.
    pub goes_along: bool,
}

/// Verifies signatures, and caches users' signing keys and policies.
pub struct Keys {
    client: OzoneClient,
    /// When the OM last rejected a signing request as an unknown command, which shows that it is a
    /// Java OM.
    javas: Mutex<Option<Instant>>,
    known: Cache<(String, Scope), (Instant, SigningKey, OwnPolicies)>,
}

impl Keys {
    /// Creates a verifier that gets signing keys from the OM of `client`.
    pub fn new(client: OzoneClient) -> Self {
        Self { client, javas: Mutex::default(), known: Cache::new(KEPT_MAX) }
    }

    async fn ask(&self, id: &str, what: SignFor) -> S3Result<(Vec<u8>, OwnPolicies)> {
        let answer = self.client.s3_identity(id, what).await;
        let (signature, user) = answer.map_err(|error| match error.status() {
            Some(Status::AccessIdNotFound) => {
                let text = "unknown access key; create one with `ozone admin user add` or `ozone s3 getsecret`";
                S3Error::with_message(S3ErrorCode::InvalidAccessKeyId, text)
            }
            None if is_unknown_question(&error) => {
                *self.javas.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
                let text = "a Java Ozone Manager supports only Signature Version 4";
                S3Error::with_message(S3ErrorCode::NotImplemented, text)
            }
            _ => errors::of(error),
        })?;
        Ok((signature, read(&user)?))
    }

    /// Evicts the cached signing keys and policies of a user and their sessions, after the user's
    /// policies have changed.
    pub fn forget(&self, id: &str) {
        let temporary = format!("{id}\0");
        self.known.retain(|(known, _), _| known != id && !known.starts_with(&temporary));
    }

    /// Derives the temporary secret for a session token, and returns it with the user's policies.
    ///
    /// # Errors
    /// The access key is unknown, or the OM request failed.
    pub async fn temporary_secret(&self, id: &str, token: &str) -> S3Result<(String, OwnPolicies)> {
        let text = sessions::text_of(token);
        let (secret, policies) = self.ask(id, SignFor::Text(text)).await?;
        Ok((hex::encode(secret), policies))
    }

    /// Validates a session token, and returns its temporary secret and the policies that apply to
    /// the session.
    async fn session(&self, id: &str, token: &str) -> S3Result<(String, OwnPolicies)> {
        let session = Session::read(token, id, Utc::now())?;
        let (secret, policies) = self.temporary_secret(id, token).await?;
        let most = session.policy.map(|text| Policy::read(&text, true)).transpose();
        let most = most.map_err(|text| S3Error::with_message(S3ErrorCode::AccessDenied, text))?;
        Ok((secret, OwnPolicies { is_session: true, most: most.map(Arc::new), ..policies }))
    }

    async fn temporary_key(
        &self,
        id: &str,
        token: &str,
        scope: &Scope,
    ) -> S3Result<(SigningKey, OwnPolicies)> {
        let (secret, policies) = self.session(id, token).await?;
        Ok((scope.signing_key(&secret), policies))
    }

    async fn signing_key(
        &self,
        id: &str,
        token: Option<&str>,
        scope: &Scope,
    ) -> S3Result<(SigningKey, OwnPolicies)> {
        let name = token.map_or_else(|| id.to_owned(), |token| format!("{id}\0{token}"));
        let cache_key = (name, scope.clone());
        if let Some((since, key, policies)) = self.known.get(&cache_key)
            && since.elapsed() < KEPT
        {
            return Ok((key, policies));
        }
        let (key, policies) = if let Some(token) = token {
            self.temporary_key(id, token, scope).await?
        } else {
            let Scope { day, region, service } = scope.clone();
            let (key, policies) = self.ask(id, SignFor::Scope { day, region, service }).await?;
            (SigningKey::from_bytes(key), policies)
        };
        self.known.insert(cache_key, (Instant::now(), key.clone(), policies.clone()));
        Ok((key, policies))
    }

    fn asks_java(&self) -> bool {
        let since = self.javas.lock().unwrap_or_else(PoisonError::into_inner);
        since.is_some_and(|since| since.elapsed() < JAVAS_FOR)
    }

    /// Verifies a signature by sending it to a Java OM.
    async fn check_by_java(&self, signed: &Signed) -> S3Result<Proven> {
        let client = self.client.for_signed_text(&signed.id, &signed.text, &signed.signature);
        match client.s3_user().await {
            Ok(_) => Ok(Proven { key: None, policies: OwnPolicies::default(), goes_along: true }),
            Err(error) if error.status() == Some(Status::InvalidToken) => Err(wrong_signature()),
            Err(error) => Err(errors::of(error)),
        }
    }

    /// Verifies the signature of a request. `token` is the session token if the request uses
    /// temporary credentials.
    ///
    /// # Errors
    /// `SignatureDoesNotMatch` for a wrong signature, or `InvalidAccessKeyId` for an unknown access
    /// key.
    pub async fn check(&self, signed: &Signed, token: Option<&str>) -> S3Result<Proven> {
        // A Java OM can verify only SigV4 requests, without temporary credentials or POST Object
        // forms.
        let for_java = signed.text.starts_with("AWS4-") && token.is_none();
        if for_java && self.asks_java() {
            return self.check_by_java(signed).await;
        }
        match self.check_here(signed, token).await {
            Err(_) if for_java && self.asks_java() => self.check_by_java(signed).await,
            checked => checked,
        }
    }

    async fn check_here(&self, signed: &Signed, token: Option<&str>) -> S3Result<Proven> {
        let (right, key, policies) = match &signed.kind {
            Kind::V4 { scope, .. } => {
                let (key, policies) = self.signing_key(&signed.id, token, scope).await?;
                (key.sign(&signed.text), Some(key), policies)
            }
            Kind::V2 => {
                let (signature, policies) = match token {
                    Some(token) => {
                        let (secret, policies) = self.session(&signed.id, token).await?;
                        (sign_v2(&secret, &signed.text), policies)
                    }
                    None => self.ask(&signed.id, SignFor::Text(signed.text.clone())).await?,
                };
                (signature, None, policies)
            }
        };
        if signed.is(&right) {
            return Ok(Proven { key, policies, goes_along: false });
        }
        Err(wrong_signature())
    }
}

fn wrong_signature() -> S3Error {
    let text = "check the secret access key and the signing method";
    S3Error::with_message(S3ErrorCode::SignatureDoesNotMatch, text)
}

/// Whether an error is how a Java OM rejects a request type that it does not know.
fn is_unknown_question(error: &ClientError) -> bool {
    matches!(error, ClientError::Rpc(..)) && error.to_string().contains("required fields: cmdType")
}

//! Verifies request signatures against the S3 secrets that the OM stores. The gateway does not see
//! a user's secret: it requests the SigV4 signing key for one day from the OM, and caches that key
//! briefly.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use chrono::Utc;
use futures_util::future::try_join_all;
use om_proto::identity::{Entry, Response, Signing, Subject};
use om_proto::{Status, rejections};
use ozone_client::s3_secret::SignFor;
use ozone_client::{ClientError, OzoneClient};
use quick_cache::sync::Cache;
use s3_identities::{Identities, is_unsupported, times};
use s3_signature::{Scope, SigningKey, sign_v2};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::authn::credential::Credential;
use crate::authn::last_use::LastUses;
use crate::authn::sessions::{self, RoleSession, Session, Source};
use crate::authn::signature::{Kind, Signed};
use crate::http::errors;

/// How long a signing key is cached, and so how long a revoked access key keeps working.
const KEY_LIFETIME: Duration = Duration::from_secs(10);
const KEYS_CACHED_MAX: usize = 10_000;
/// How long the gateway assumes that the OM is a Java one before it probes again. The OM may have
/// been replaced by Ozonide's in the meantime.
const JAVA_OM_LIFETIME: Duration = Duration::from_secs(60);

/// The result of a successful signature verification.
pub struct Proven {
    /// The SigV4 signing key, used to verify the signatures of body chunks. `None` if only the OM
    /// can verify signatures.
    pub key: Option<SigningKey>,
    pub credential: Credential,
    /// Whether the signature must be forwarded with each OM request, as a Java OM requires.
    pub forwards_signature: bool,
}

/// Whether a verification may use the cache. A key that was just revoked must not create another.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Freshness {
    Cached,
    Current,
}

/// Verifies signatures, and caches signing keys and credentials.
pub struct Keys {
    client: OzoneClient,
    /// When the OM last rejected a signing request as an unknown command, which shows that it is a
    /// Java OM.
    java_om_seen: Mutex<Option<Instant>>,
    /// The cached signing keys, each with the end of its validity.
    known: Cache<(String, Scope), (Instant, SigningKey, Credential)>,
    uses: LastUses,
}

fn unknown_key(error: ClientError) -> S3Error {
    let text = match &error {
        ClientError::Om(om)
            if om.status == Status::AccessIdNotFound
                && !rejections::is_unknown_access_id(&om.message) =>
        {
            om.message.clone()
        }
        _ if error.status() == Some(Status::AccessIdNotFound) || is_unsupported(&error) => {
            "unknown access key; create one with `ozone admin user add` or `ozone s3 getsecret`"
                .to_owned()
        }
        _ => return errors::of(error),
    };
    S3Error::with_message(S3ErrorCode::InvalidAccessKeyId, text)
}

impl Keys {
    /// Creates a verifier that gets signing keys from the OM of `client`.
    pub fn new(client: OzoneClient) -> Self {
        let uses = LastUses::new(client.clone());
        Self { client, java_om_seen: Mutex::default(), known: Cache::new(KEYS_CACHED_MAX), uses }
    }

    /// Asks the OM to sign with a long-term access key.
    async fn sign_with_key(&self, id: &str, what: SignFor) -> S3Result<(Vec<u8>, Credential)> {
        let Response { signature, keys, users, policies, .. } = match self
            .sign(vec![Source::Key(id.to_owned())], None, what.clone())
            .await
        {
            Err(error) if is_unsupported(&error) => return self.sign_at_older_om(id, what).await,
            found => found.map_err(unknown_key)?,
        };
        let key =
            keys.first().ok_or_else(|| errors::of(ClientError::Malformed("the access key")))?;
        let mut credential =
            Credential::of_user(&key.user, policies.iter().map(|it| (&it.name, &it.value)))?
                .with_key(key)?;
        credential.path = users
            .first()
            .filter(|user| !user.path.is_empty())
            .map(|user| user.path.as_str().into());
        credential.sessions_ended = users.first().map_or(0, |user| user.sessions_ended);
        Ok((signature.to_vec(), credential))
    }

    /// Signs at an OM without support for further access keys, which knows only the keys whose id is a user name.
    async fn sign_at_older_om(&self, id: &str, what: SignFor) -> S3Result<(Vec<u8>, Credential)> {
        match self.client.s3_identity(id, what).await {
            Ok((signature, user)) => Ok((
                signature,
                Credential::of_user(id, user.policies.iter().chain(&user.group_policies))?,
            )),
            Err(error) if is_unknown_to_java_om(&error) => {
                *self.java_om_seen.lock().unwrap_or_else(PoisonError::into_inner) =
                    Some(Instant::now());
                let text = "a Java Ozone Manager supports only Signature Version 4";
                Err(S3Error::with_message(S3ErrorCode::NotImplemented, text))
            }
            Err(error) => Err(unknown_key(error)),
        }
    }

    /// Asks the OM to sign with the secrets of `sources`. With a `session`, the OM also gets its origin, whose sessions it can end, and
    /// returns its named policies.
    async fn sign(
        &self,
        sources: Vec<Source>,
        session: Option<&RoleSession>,
        what: SignFor,
    ) -> Result<Response, ClientError> {
        let signers = sources.into_iter().map(Source::signer).collect();
        let signing = match what {
            SignFor::Scope { day, region, service } => {
                Signing { signers, day, region, service, ..Signing::default() }
            }
            SignFor::Text(text) => Signing { signers, text: Some(text), ..Signing::default() },
        };
        let (origin, policies) =
            session.map(|it| (it.origin.clone(), it.policy_names.clone())).unwrap_or_default();
        let signing = Signing { origin, policies, ..signing };
        Identities(&self.client).query(Subject::Signing(signing)).await
    }

    /// Returns those of `names` that exist as named policies.
    ///
    /// # Errors
    /// There are too many names, the role was deleted, or the OM request failed.
    pub async fn existing_policies(&self, role: &str, names: Vec<String>) -> S3Result<Vec<String>> {
        let session =
            RoleSession { name: role.to_owned(), policy_names: names, ..RoleSession::default() };
        let found = self.sign(session.chain(), Some(&session), SignFor::Text(String::new())).await;
        Ok(found.map_err(unknown_key)?.policies.into_iter().map(|it| it.name).collect())
    }

    /// When the sessions of any of these `origins` of a provider were last ended, in milliseconds since 1970, or 0.
    ///
    /// # Errors
    /// The provider was deleted, or the OM request failed.
    pub async fn sessions_ended(&self, provider: &str, origins: BTreeSet<String>) -> S3Result<u64> {
        let lookups = origins.into_iter().map(|origin| async move {
            let session = RoleSession { origin, ..RoleSession::default() };
            let sources = vec![Source::Provider(provider.to_owned())];
            self.sign(sources, Some(&session), SignFor::Text(String::new())).await
        });
        let found = try_join_all(lookups).await.map_err(unknown_key)?;
        let users = found.iter().filter_map(|it| it.users.first());
        Ok(users.map(|it| it.sessions_ended).max().unwrap_or(0))
    }

    /// Returns the current documents of the named policies that narrow a session. The session ends when one of them is deleted, because it
    /// may have had a Deny.
    async fn narrowing_policies(&self, session: &Session) -> S3Result<Vec<Entry>> {
        let mut all = Vec::new();
        for name in &session.policy_names {
            let found = Identities(&self.client).policy(name).await.map_err(errors::of)?;
            let policy =
                found.ok_or_else(|| invalid_token(format!("the policy {name} does not exist")))?;
            if session.role.is_none() && policy.versions.iter().any(|it| it.is_only_for_roles) {
                return Err(invalid_token(format!("the policy {name} is valid only for roles")));
            }
            if session.role.is_some() {
                check_fits_role(name, policy.document())?;
            }
            all.push(Entry::new(name, policy.document()));
        }
        Ok(all)
    }

    /// Evicts all cached signing keys and policies, after a change through this gateway.
    pub fn forget(&self) {
        self.known.clear();
    }

    /// Derives the secret of a session whose token is `token`.
    ///
    /// # Errors
    /// Something that the session depends on was revoked, or the OM request failed.
    pub async fn temporary_secret(
        &self,
        session: &Session,
        token: &str,
    ) -> S3Result<(String, Credential)> {
        let mut text = sessions::text_of(token);
        // The OM makes the secret depend on the ending of the subject's sessions. It does not know the subject's login names.
        if let Some((assumed, provider)) =
            session.role.as_ref().and_then(|it| Some((it, it.provider()?)))
        {
            let origins = sessions::login_origins(provider, &assumed.claims);
            match self.sessions_ended(provider, origins).await? {
                0 => {}
                ended => text = format!("{text}\n{ended}"),
            }
        }
        let text = SignFor::Text(text);
        let (secret, credential) = match &session.role {
            None => self.sign_with_key(&session.user, text).await?,
            Some(assumed) => {
                let mut found =
                    self.sign(assumed.chain(), Some(assumed), text).await.map_err(unknown_key)?;
                check_claimed_policies(assumed, &found)?;
                let role = found
                    .roles
                    .first_mut()
                    .ok_or_else(|| errors::of(ClientError::Malformed("the role")))?;
                role.policies.append(&mut found.policies);
                (found.signature.to_vec(), Credential::of_role(role, assumed.clone())?)
            }
        };
        let named = self.narrowing_policies(session).await?;
        Ok((hex::encode(secret), credential.with_session(session, &named)?))
    }

    /// Validates a session token, and returns its temporary secret.
    async fn session(&self, id: &str, token: &str) -> S3Result<(String, Credential)> {
        self.temporary_secret(&Session::read(token, id, Utc::now())?, token).await
    }

    async fn signing_key(
        &self,
        id: &str,
        token: Option<&str>,
        scope: &Scope,
        freshness: Freshness,
    ) -> S3Result<(SigningKey, Credential)> {
        let name = token.map_or_else(|| id.to_owned(), |token| format!("{id}\0{token}"));
        let (cache_key, asked) = ((name, scope.clone()), Instant::now());
        if let Some((end, key, credential)) = self.known.get(&cache_key)
            && asked < end
            && freshness == Freshness::Cached
        {
            return Ok((key, credential));
        }
        let (key, credential) = if let Some(token) = token {
            let (secret, credential) = Box::pin(self.session(id, token)).await?;
            (scope.signing_key(&secret), credential)
        } else {
            let Scope { day, region, service } = scope.clone();
            let (key, credential) =
                Box::pin(self.sign_with_key(id, SignFor::Scope { day, region, service })).await?;
            (SigningKey::from_bytes(key), credential)
        };
        let left = credential.expires.map_or(KEY_LIFETIME, |expires| {
            Duration::from_millis(expires.saturating_sub(times::now()))
        });
        self.known
            .insert(cache_key, (asked + left.min(KEY_LIFETIME), key.clone(), credential.clone()));
        Ok((key, credential))
    }

    fn has_java_om(&self) -> bool {
        let since = self.java_om_seen.lock().unwrap_or_else(PoisonError::into_inner);
        since.is_some_and(|since| since.elapsed() < JAVA_OM_LIFETIME)
    }

    /// Verifies a signature by sending it to a Java OM.
    async fn check_by_java(&self, signed: &Signed) -> S3Result<Proven> {
        let client = self.client.for_signed_text(&signed.id, &signed.text, &signed.signature);
        match client.s3_user().await {
            Ok(_) => Ok(Proven {
                key: None,
                credential: Credential::of_user(&signed.id, std::iter::empty())?,
                forwards_signature: true,
            }),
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
    pub async fn check(
        &self,
        signed: &Signed,
        token: Option<&str>,
        freshness: Freshness,
    ) -> S3Result<Proven> {
        // A Java OM can verify only SigV4 requests, without temporary credentials or POST Object
        // forms.
        let for_java = signed.text.starts_with("AWS4-") && token.is_none();
        if for_java && self.has_java_om() {
            return self.check_by_java(signed).await;
        }
        match self.check_here(signed, token, freshness).await {
            Err(_) if for_java && self.has_java_om() => self.check_by_java(signed).await,
            checked => checked,
        }
    }

    async fn check_here(
        &self,
        signed: &Signed,
        token: Option<&str>,
        freshness: Freshness,
    ) -> S3Result<Proven> {
        let (right, key, credential) = match (&signed.kind, token) {
            (Kind::V4 { scope, .. }, _) => {
                let (key, credential) =
                    self.signing_key(&signed.id, token, scope, freshness).await?;
                (key.sign(&signed.text), Some(key), credential)
            }
            (Kind::V2, Some(token)) => {
                let (secret, credential) = Box::pin(self.session(&signed.id, token)).await?;
                (sign_v2(&secret, &signed.text), None, credential)
            }
            (Kind::V2, None) => {
                let (signature, credential) =
                    Box::pin(self.sign_with_key(&signed.id, SignFor::Text(signed.text.clone())))
                        .await?;
                (signature, None, credential)
            }
        };
        if signed.is(&right) {
            if credential.role.is_none() {
                self.uses.note(&credential.access_key);
            }
            return Ok(Proven { key, credential, forwards_signature: false });
        }
        Err(wrong_signature())
    }
}

fn invalid_token(text: String) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidToken, text)
}

/// Checks the policies that a session has got from a claim. The session ends when one of them is deleted, or when its provider no longer
/// grants them by that claim to its role.
fn check_claimed_policies(session: &RoleSession, found: &Response) -> S3Result<()> {
    let is_granted = found.providers.first().is_some_and(|provider| {
        provider.policy_claim == session.policy_claim
            && provider.role.as_ref().is_some_and(|it| it.eq_ignore_ascii_case(&session.name))
    });
    let is_in_force =
        |name: &&String| is_granted && found.policies.iter().any(|it| it.name == **name);
    match session.policy_names.iter().find(|name| !is_in_force(name)) {
        Some(name) => Err(invalid_token(format!("the session no longer has the policy {name}"))),
        None => found.policies.iter().try_for_each(|it| check_fits_role(&it.name, &it.value)),
    }
}

/// A named policy reaches the session of a role only if it could be attached to that role. Otherwise one of its Deny statements
/// might never apply.
fn check_fits_role(name: &str, document: &str) -> S3Result<()> {
    let checked = s3_policy::validate_role_policy(document).map(drop);
    checked.map_err(|error| {
        invalid_token(format!("the policy {name} cannot hold for a role: {error}"))
    })
}

fn wrong_signature() -> S3Error {
    let text = "check the secret access key and the signing method";
    S3Error::with_message(S3ErrorCode::SignatureDoesNotMatch, text)
}

/// Whether an error is how a Java OM rejects a request type that it does not know.
fn is_unknown_to_java_om(error: &ClientError) -> bool {
    matches!(error, ClientError::Rpc(..)) && rejections::is_unknown_request_type(&error.to_string())
}

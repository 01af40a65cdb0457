//! Single sign-on: OpenID Connect's authorization code flow, whose ID token is exchanged for a session of a role.
//!
//! An attempt is a random secret that the browser keeps. `state`, `nonce` and PKCE's verifier are derived from it, so the console stores
//! nothing for a visitor who has not logged in, and only the browser that began an attempt can complete it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use oidc::{Claims, Endpoint, Issuer, TokenError};
use om_proto::identity;
use ozone_config::{Configuration, Unit, decode_text};
use ozone_http::axum::http::{Request, StatusCode, header};
use s3_identities::times;
use serde::Deserialize;
use sha2::{Digest, Sha256};

use super::sts;
use crate::gateway::{Credentials, Gateway};
use crate::reply::Failure;

const ISSUER: &str = "ozonide.recon.oidc.issuer";
const CLIENT_ID: &str = "ozonide.recon.oidc.client.id";
const ROLES: &str = "ozonide.recon.oidc.roles";
const DURATION: &str = "ozonide.recon.oidc.session.duration";
/// A role's session is renewed so long before its end.
const MARGIN_MS: u64 = 300_000;
/// While the provider does not respond.
const RETRY_MS: u64 = 30_000;

pub struct Provider {
    issuer: Issuer,
    client_id: String,
    client_secret: Option<String>,
    scopes: String,
    /// A visitor gets the first that trusts them.
    roles: Vec<String>,
    session_seconds: u64,
    groups_claim: String,
    administrator_groups: Vec<String>,
    /// The Ozone user as whom their members act; `None` for the console's own.
    pub administrator: Option<String>,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    refresh_token: Option<String>,
}

/// What the page sends when the provider has redirected to it.
#[derive(Deserialize)]
pub struct Callback {
    attempt: String,
    redirect: String,
    state: String,
    code: String,
}

pub struct Session {
    pub name: String,
    pub role: String,
    subject: String,
    is_administrator: AtomicBool,
    grant: tokio::sync::Mutex<Grant>,
}

struct Grant {
    credentials: Arc<Credentials>,
    refresh_token: Option<String>,
    renewal_ms: u64,
}

fn derive(purpose: &str, attempt: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(format!("{purpose}{attempt}")))
}

fn rejected(message: impl Into<String>) -> Failure {
    Failure(StatusCode::FORBIDDEN, message.into())
}

fn form<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

/// `RoleSessionName` allows few characters.
fn session_name(name: &str) -> String {
    let kept = name
        .chars()
        .map(|it| if it.is_ascii_alphanumeric() || "+=,.@-".contains(it) { it } else { '_' });
    format!("{:_<2}", kept.take(64).collect::<String>())
}

impl Provider {
    /// Sends no request, so a provider that is down blocks neither the start nor other logins.
    pub fn read(conf: &Configuration) -> anyhow::Result<Option<Self>> {
        let Some(url) = conf.get(ISSUER)? else { return Ok(None) };
        identity::check_provider_url(&url, conf.boolean("ozonide.recon.oidc.allow.http", false)?)
            .map_err(anyhow::Error::msg)
            .context(ISSUER)?;
        let file = |key: &str| {
            let read = |path: String| {
                let text = std::fs::read(&path).map_err(anyhow::Error::from).and_then(|bytes| {
                    Ok(decode_text(&bytes).map_err(anyhow::Error::msg)?.trim().to_owned())
                });
                text.with_context(|| format!("failed to read {key} {path}"))
            };
            conf.get(key)?.map(read).transpose()
        };
        let (roles, session_seconds) = (
            conf.list(ROLES)?,
            conf.duration(DURATION, Duration::from_hours(1), Unit::Seconds)?.as_secs(),
        );
        ensure!(!roles.is_empty(), "{ISSUER} requires {ROLES}");
        ensure!((900..=43_200).contains(&session_seconds), "{DURATION} must be from 15m to 12h");
        let scopes = conf.string("ozonide.recon.oidc.scopes", "profile,email")?;
        let scopes: Vec<_> = ["openid"]
            .into_iter()
            .chain(scopes.split([',', ' ']).filter(|it| !["", "openid"].contains(it)))
            .collect();
        Ok(Some(Self {
            issuer: Issuer::new(
                Endpoint::new(&url, file("ozonide.recon.oidc.ca.file")?.as_deref())?,
                None,
            )?,
            client_id: conf
                .get(CLIENT_ID)?
                .with_context(|| format!("{ISSUER} requires {CLIENT_ID}"))?,
            client_secret: file("ozonide.recon.oidc.client.secret.file")?,
            scopes: scopes.join(" "),
            roles: roles
                .iter()
                .map(|role| s3_policy::roles::requested_in(role).unwrap_or(role).to_owned())
                .collect(),
            session_seconds,
            groups_claim: conf.string("ozonide.recon.oidc.groups.claim", "groups")?,
            administrator_groups: conf.list("ozonide.recon.oidc.admin.groups")?,
            administrator: conf.get("ozonide.recon.oidc.admin.user")?,
        }))
    }

    /// Where the browser logs in. The provider accepts only a `redirect` that is registered there.
    pub async fn authorization_url(&self, attempt: &str, redirect: &str) -> anyhow::Result<String> {
        let url = self.issuer.endpoint().discover().await?.authorization_endpoint;
        let url = url
            .filter(|url| url.starts_with("https://") || url.starts_with("http://"))
            .context("the provider has no login page")?;
        let query = form([
            ("response_type", "code"),
            ("client_id", &self.client_id),
            ("redirect_uri", redirect),
            ("scope", &self.scopes),
            ("state", &derive("state", attempt)),
            ("nonce", &derive("nonce", attempt)),
            ("code_challenge", &derive("", &derive("verifier", attempt))),
            ("code_challenge_method", "S256"),
        ]);
        Ok(format!("{url}{}{query}", if url.contains('?') { '&' } else { '?' }))
    }

    /// Fails with 403 if the provider rejects the grant.
    async fn tokens(&self, grant: &[(&str, &str)]) -> Result<(Tokens, Claims), Failure> {
        let endpoint = self.issuer.endpoint();
        let found = endpoint.discover().await?;
        let mut request =
            Request::post(found.token_endpoint.context("the provider has no token endpoint")?);
        let (methods, mut pairs) = (found.token_endpoint_auth_methods_supported, grant.to_vec());
        match &self.client_secret {
            Some(secret)
                if methods.is_empty() || methods.iter().any(|it| it == "client_secret_basic") =>
            {
                let both = [&self.client_id, secret]
                    .map(|it| form_urlencoded::byte_serialize(it.as_bytes()).collect::<String>());
                request = request.header(
                    header::AUTHORIZATION,
                    format!("Basic {}", STANDARD.encode(both.join(":"))),
                );
            }
            secret => pairs.extend(
                [("client_id", &*self.client_id)]
                    .into_iter()
                    .chain(secret.as_deref().map(|it| ("client_secret", it))),
            ),
        }
        let request = request
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form(pairs).into());
        let response =
            endpoint.send(request.context("the provider's token endpoint is no URL")?).await?;
        if [StatusCode::BAD_REQUEST, StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN]
            .contains(&response.status())
        {
            let error: serde_json::Value =
                serde_json::from_slice(response.body()).unwrap_or_default();
            let [code, text] =
                ["error", "error_description"].map(|name| error[name].as_str().unwrap_or_default());
            return Err(rejected(format!("the provider rejected the login: {code} {text}")));
        }
        let tokens: Tokens = serde_json::from_slice(response.body()).with_context(|| {
            format!("the provider returned {} without an ID token", response.status())
        })?;
        match self.issuer.verify_id_token(&tokens.id_token, &self.client_id).await {
            Ok(claims) => Ok((tokens, claims)),
            Err(error @ TokenError::Unreachable(_)) => Err(Failure::unavailable(error.to_string())),
            Err(error) => Err(rejected(error.to_string())),
        }
    }

    fn is_administrator(&self, claims: &Claims) -> bool {
        let groups = claims.get(&self.groups_claim).map(oidc::texts_of).unwrap_or_default();
        groups.iter().any(|group| self.administrator_groups.contains(group))
    }

    async fn grant(
        &self,
        gateway: &Gateway,
        role: &str,
        name: &str,
        tokens: &Tokens,
        claims: &Claims,
    ) -> Result<Grant, Failure> {
        let credentials = sts::assume_role(
            gateway,
            role,
            &session_name(name),
            self.session_seconds,
            &tokens.id_token,
        )
        .await?;
        let token_end = claims
            .get("exp")
            .and_then(serde_json::Value::as_u64)
            .unwrap_or_default()
            .saturating_mul(1000);
        let renewal_ms =
            token_end.min(credentials.expires_ms.unwrap_or_default().saturating_sub(MARGIN_MS));
        Ok(Grant {
            credentials: Arc::new(credentials),
            refresh_token: tokens.refresh_token.clone(),
            renewal_ms,
        })
    }

    pub async fn log_in(
        &self,
        gateway: &Gateway,
        Callback { attempt, redirect, state, code }: &Callback,
    ) -> Result<Session, Failure> {
        if *state != derive("state", attempt) {
            return Err(rejected("this login was begun in another window; try again"));
        }
        let verifier = derive("verifier", attempt);
        let grant = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect),
            ("code_verifier", &verifier),
        ];
        let (tokens, claims) = self.tokens(&grant).await?;
        if claims.text("nonce") != derive("nonce", attempt) {
            return Err(rejected("the ID token belongs to another login"));
        }
        let names = ["preferred_username", "email", "sub"].map(|claim| claims.text(claim));
        let (name, mut reasons) = (
            names.into_iter().find(|it| !it.is_empty()).unwrap_or_default().to_owned(),
            Vec::new(),
        );
        for role in &self.roles {
            match self.grant(gateway, role, &name, &tokens, &claims).await {
                Ok(grant) => {
                    let (subject, is_administrator) =
                        (claims.text("sub").to_owned(), self.is_administrator(&claims).into());
                    return Ok(Session {
                        name,
                        role: role.clone(),
                        subject,
                        is_administrator,
                        grant: grant.into(),
                    });
                }
                Err(Failure(StatusCode::FORBIDDEN, reason)) => reasons.push(reason),
                Err(other) => return Err(other),
            }
        }
        Err(rejected(format!("{name} has no role here ({})", reasons.join("; "))))
    }
}

impl Session {
    pub fn is_administrator(&self) -> bool {
        self.is_administrator.load(Ordering::Relaxed)
    }

    /// Asks the provider again whenever its ID token has expired. While it is down, the role's session lasts until its own end.
    /// `None` if the login has ended. It ends with the role's session, because an expired one no longer shows whether the role was revoked.
    pub async fn current(
        &self,
        provider: &Provider,
        gateway: &Gateway,
    ) -> Result<Option<Arc<Credentials>>, Failure> {
        let mut grant = self.grant.lock().await;
        let is_valid = grant.credentials.expires_ms.is_some_and(|end| times::now() < end);
        if !is_valid {
            return Ok(None);
        }
        if grant.renewal_ms <= times::now() {
            let Some(refresh_token) = grant.refresh_token.clone() else { return Ok(None) };
            if sts::identify(gateway, &grant.credentials).await?.is_none() {
                return Ok(None);
            }
            match self.renew(provider, gateway, &refresh_token, &mut grant).await {
                Ok(()) => {}
                Err(Failure(StatusCode::FORBIDDEN, reason)) => {
                    tracing::info!(user = ?self.name, ?reason, "a login by single sign-on has ended");
                    return Ok(None);
                }
                Err(Failure(_, reason)) => {
                    tracing::warn!(user = ?self.name, ?reason, "failed to renew a login by single sign-on");
                    grant.renewal_ms = times::now() + RETRY_MS;
                }
            }
        }
        Ok(Some(Arc::clone(&grant.credentials)))
    }

    async fn renew(
        &self,
        provider: &Provider,
        gateway: &Gateway,
        refresh_token: &str,
        grant: &mut Grant,
    ) -> Result<(), Failure> {
        let (mut tokens, claims) = provider
            .tokens(&[("grant_type", "refresh_token"), ("refresh_token", refresh_token)])
            .await?;
        if claims.text("sub") != self.subject {
            return Err(rejected("the new ID token has another subject"));
        }
        // The provider may accept the old one only once.
        grant.refresh_token =
            Some(tokens.refresh_token.get_or_insert_with(|| refresh_token.to_owned()).clone());
        self.is_administrator.store(provider.is_administrator(&claims), Ordering::Relaxed);
        *grant = provider.grant(gateway, &self.role, &self.name, &tokens, &claims).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_challenge_is_that_of_the_example_of_rfc_7636() {
        assert_eq!(
            derive("", "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"),
            "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM"
        );
    }

    #[test]
    fn every_name_yields_a_valid_session_name() {
        for name in ["a", "Zoë Müller", "auth0|123", &"x".repeat(200)] {
            identity::check_session_name(&session_name(name)).unwrap();
        }
    }
}

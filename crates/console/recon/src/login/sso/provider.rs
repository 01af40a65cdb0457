//! The settings of single sign-on, and what the console sends to the provider. Section numbers are those of OpenID Connect Core.

use std::time::Duration;

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use oidc::{Claims, Discovery, Endpoint, Issuer, TokenError};
use om_proto::identity;
use ozone_config::{Configuration, Unit, decode_text};
use ozone_http::axum::http::{Request, StatusCode, header};
use s3_identities::times;
use serde::Deserialize;
use serde_json::Value;

use super::{derive, rejected};
use crate::reply::Failure;

const ISSUER: &str = "ozonide.recon.oidc.issuer";
const CLIENT_ID: &str = "ozonide.recon.oidc.client.id";
const ROLES: &str = "ozonide.recon.oidc.roles";
const DURATION: &str = "ozonide.recon.oidc.session.duration";
/// Google's issuer. Google rejects the scope `offline_access`, and issues a refresh token only after it has asked for consent.
const GOOGLE: &str = "https://accounts.google.com";

pub struct Provider {
    issuer: Issuer,
    client_id: String,
    client_secret: Option<String>,
    /// The configured scopes; `None` if the console chooses them.
    scopes: Option<String>,
    /// The roles to offer. A visitor begins with the first role that trusts them.
    pub(super) roles: Vec<String>,
    pub(super) session_seconds: u64,
    pub(super) groups_claim: String,
    administrator_groups: Vec<String>,
    /// The Ozone user that members of `administrator_groups` act as; `None` for the console's own user.
    pub administrator: Option<String>,
    ends_own_session: bool,
    after_logout: Option<String>,
}

/// The parameters that the page sends in both steps of a login.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Page {
    redirect: String,
    /// Whether to leave out the advertised scopes, because the provider has rejected an earlier attempt. It can advertise scopes that this
    /// client may not request.
    #[serde(default)]
    has_basic_scopes: bool,
}

#[derive(Deserialize)]
pub(super) struct Tokens {
    /// The ID token. The response to a refresh need not have one (12.2).
    pub id_token: Option<String>,
    pub access_token: Option<String>,
    pub refresh_token: Option<String>,
    /// The granted scopes, if they differ from the requested ones.
    pub scope: Option<String>,
    /// The lifetime of the access token in seconds. Some providers send the number as a string.
    #[serde(default)]
    expires_in: Value,
}

/// What the provider says about a user, in the form that STS takes.
pub(super) struct Proof {
    pub id_token: String,
    /// The access token. It is set only if claims that policies can use come from UserInfo, which STS must then query too.
    pub access_token: Option<String>,
    /// The claims that the ID token lacks, and that UserInfo has or may have. A Deny applies to those that STS does not get either.
    pub withheld: Vec<String>,
    pub claims: Claims,
    pub expires_ms: u64,
}

fn form<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

/// Returns the URL of one of the provider's pages. Only HTTP and HTTPS are accepted, because a browser would execute a `javascript:` URL.
fn page_url<'a>(
    endpoint: Option<&str>,
    query: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Option<String> {
    let url = endpoint.filter(|url| url.starts_with("https://") || url.starts_with("http://"))?;
    Some(format!("{url}{}{}", if url.contains('?') { '&' } else { '?' }, form(query)))
}

fn scope_of(issuer: &str, configured: Option<&str>, advertised: &[String]) -> String {
    let mut scopes = vec!["openid"];
    let named = configured.unwrap_or("profile,email").split([',', ' ']);
    scopes.extend(named.filter(|it| !["", "openid"].contains(it)));
    scopes.retain(|it| issuer != GOOGLE || *it != "offline_access");
    if configured.is_none() && advertised.iter().any(|it| it == "groups") {
        scopes.push("groups");
    }
    scopes.join(" ")
}

/// The parameters that ask Google for a refresh token. Other providers must ignore the unknown `access_type`, but they know `prompt`, so
/// only Google gets that.
fn offline_parameters(issuer: &str) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
    [("access_type", "offline")]
        .into_iter()
        .chain((issuer == GOOGLE).then_some(("prompt", "consent")))
}

fn failure(error: TokenError) -> Failure {
    match error {
        TokenError::Unreachable(_) => Failure::unavailable(error.to_string()),
        _ => rejected(error.to_string()),
    }
}

impl Provider {
    /// Reads the settings. It sends no request, so a provider that is down blocks neither the start nor other logins.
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
        Ok(Some(Self {
            issuer: Issuer::new(
                Endpoint::new(&url, file("ozonide.recon.oidc.ca.file")?.as_deref())?,
                None,
            )?,
            client_id: conf
                .get(CLIENT_ID)?
                .with_context(|| format!("{ISSUER} requires {CLIENT_ID}"))?,
            client_secret: file("ozonide.recon.oidc.client.secret.file")?,
            scopes: conf.get("ozonide.recon.oidc.scopes")?,
            roles: roles
                .iter()
                .map(|role| s3_policy::roles::requested_in(role).unwrap_or(role).to_owned())
                .collect(),
            session_seconds,
            groups_claim: conf.string("ozonide.recon.oidc.groups.claim", "groups")?,
            administrator_groups: conf.list("ozonide.recon.oidc.admin.groups")?,
            administrator: conf.get("ozonide.recon.oidc.admin.user")?,
            ends_own_session: conf.boolean("ozonide.recon.oidc.logout.enabled", true)?,
            after_logout: conf.get("ozonide.recon.oidc.logout.redirect.url")?,
        }))
    }

    fn scope(&self, found: &Discovery, page: &Page) -> String {
        let advertised = if page.has_basic_scopes { &[][..] } else { &found.scopes_supported };
        scope_of(self.issuer.endpoint().issuer(), self.scopes.as_deref(), advertised)
    }

    /// Returns the URL of the provider's login page. The provider accepts only a redirect that is registered there.
    pub async fn authorization_url(&self, attempt: &str, page: &Page) -> anyhow::Result<String> {
        let found = self.issuer.endpoint().discover().await?;
        let query = [
            ("response_type", "code"),
            ("client_id", &self.client_id),
            ("redirect_uri", &page.redirect),
            ("scope", &self.scope(&found, page)),
            ("state", &derive("state", attempt)),
            ("nonce", &derive("nonce", attempt)),
            ("code_challenge", &derive("", &derive("verifier", attempt))),
            ("code_challenge_method", "S256"),
        ];
        let mut query = query.to_vec();
        for pair in offline_parameters(self.issuer.endpoint().issuer()) {
            query.push(pair);
        }
        page_url(found.authorization_endpoint.as_deref(), query)
            .context("the provider has no login page")
    }

    /// Where the browser ends its session at the provider (RP-Initiated Logout, section 2); `None` if there is no such page.
    pub(super) async fn logout_url(&self, id_token: &str) -> anyhow::Result<Option<String>> {
        if !self.ends_own_session {
            return Ok(None);
        }
        let found = self.issuer.endpoint().discover().await?;
        let mut query = vec![("id_token_hint", id_token), ("client_id", &self.client_id)];
        query.extend(self.after_logout.as_deref().map(|url| ("post_logout_redirect_uri", url)));
        Ok(page_url(found.end_session_endpoint.as_deref(), query))
    }

    /// Exchanges the authorization code of a login for tokens. The result's `scope` is always set.
    pub(super) async fn redeem(
        &self,
        attempt: &str,
        page: &Page,
        code: &str,
    ) -> Result<Tokens, Failure> {
        let (found, verifier) =
            (self.issuer.endpoint().discover().await?, derive("verifier", attempt));
        let grant = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &page.redirect),
            ("code_verifier", &verifier),
        ];
        let mut tokens = self.tokens(&found, &grant).await?;
        // Granted scopes without `openid` are ignored, because some providers list only the scopes of the access token.
        tokens.scope.take_if(|granted| !granted.split(' ').any(|it| it == "openid"));
        tokens.scope.get_or_insert_with(|| self.scope(&found, page));
        Ok(tokens)
    }

    /// Redeems a refresh token. The scopes are sent again, because some providers return an ID token only if the refresh names `openid`.
    pub(super) async fn refresh(&self, token: &str, scope: &str) -> Result<Tokens, Failure> {
        let found = self.issuer.endpoint().discover().await?;
        self.tokens(
            &found,
            &[("grant_type", "refresh_token"), ("refresh_token", token), ("scope", scope)],
        )
        .await
    }

    /// Calls the token endpoint. Fails with 403 if the provider rejects the grant.
    async fn tokens(&self, found: &Discovery, grant: &[(&str, &str)]) -> Result<Tokens, Failure> {
        let url = found.token_endpoint.as_deref().context("the provider has no token endpoint")?;
        let mut request = Request::post(url);
        let (methods, mut pairs) = (&found.token_endpoint_auth_methods_supported, grant.to_vec());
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
        let request = request.context("the provider's token endpoint is no URL")?;
        let response = self.issuer.endpoint().send(request).await?;
        let status = response.status();
        if [StatusCode::BAD_REQUEST, StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN]
            .contains(&status)
        {
            let error: Value = serde_json::from_slice(response.body()).unwrap_or_default();
            let [code, text] =
                ["error", "error_description"].map(|name| error[name].as_str().unwrap_or_default());
            return Err(rejected(format!("the provider rejected the login: {code} {text}")));
        }
        let tokens = serde_json::from_slice(response.body()).ok().filter(|_| status.is_success());
        Ok(tokens.with_context(|| format!("the provider returned {status} without tokens"))?)
    }

    /// Verifies an ID token. If it has no groups, UserInfo may have them (5.4).
    ///
    /// Many providers have no groups at all, so a failure of UserInfo counts only with `needs_user_info`.
    pub(super) async fn prove(
        &self,
        id_token: &str,
        tokens: &Tokens,
        needs_user_info: bool,
    ) -> Result<Proof, Failure> {
        let claims =
            self.issuer.verify_id_token(id_token, &self.client_id).await.map_err(failure)?;
        let expires_ms =
            (claims.get("exp").and_then(Value::as_f64).unwrap_or_default() * 1000.0) as u64;
        let (id_token, own) = (id_token.to_owned(), claims.texts());
        let mut proof =
            Proof { id_token, access_token: None, withheld: Vec::new(), claims, expires_ms };
        let lacks_groups = proof.claims.get(&self.groups_claim).is_none();
        let Some(access_token) = tokens.access_token.as_ref().filter(|_| lacks_groups) else {
            return Ok(proof);
        };
        match self.issuer.add_user_info(&mut proof.claims, access_token).await {
            Ok(()) => {
                let all = proof.claims.texts().into_keys().chain(proof.claims.withheld());
                proof.withheld.extend(all.filter(|name| !own.contains_key(name)));
            }
            Err(error) if needs_user_info => return Err(failure(error)),
            Err(error) => {
                tracing::warn!(%error, "failed to get the claims of a user from UserInfo");
                proof.withheld.push(self.groups_claim.clone());
                return Ok(proof);
            }
        }
        let adds_others = proof.claims.get("at_hash").is_some()
            && proof.withheld.iter().any(|name| s3_policy::SESSION_CLAIMS.contains(&name.as_str()));
        if adds_others || proof.claims.get(&self.groups_claim).is_some() {
            proof.access_token = Some(access_token.clone());
            let seconds =
                oidc::texts_of(&tokens.expires_in).first().and_then(|it| it.parse::<u32>().ok());
            let end = seconds.map_or(u64::MAX, |seconds| times::now() + u64::from(seconds) * 1000);
            proof.expires_ms = proof.expires_ms.min(end);
        }
        Ok(proof)
    }

    pub(super) fn groups(&self, claims: &Claims) -> Option<Vec<String>> {
        claims.get(&self.groups_claim).map(oidc::texts_of)
    }

    pub(super) fn is_administrator(&self, claims: &Claims) -> bool {
        self.groups(claims).iter().flatten().any(|it| self.administrator_groups.contains(it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_google_is_asked_for_consent_in_place_of_offline_access() {
        let request = |issuer| {
            let scope = scope_of(issuer, Some("email,offline_access"), &[]);
            format!("{scope}: {}", form(offline_parameters(issuer)))
        };
        assert_eq!(request(GOOGLE), "openid email: access_type=offline&prompt=consent");
        assert_eq!(
            request("https://id.example.com"),
            "openid email offline_access: access_type=offline"
        );
    }
}

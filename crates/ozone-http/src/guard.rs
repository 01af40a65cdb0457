//! Who may see the pages of a daemon in a secure cluster.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hadoop_auth::http::{CookieSigner, Negotiated};
use hadoop_auth::keys::Keys;
use hadoop_auth::{Acceptor, Method, NameRules, ServicePrincipal};
use hadoop_groups::Administrators;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use ozone_config::Configuration;

use crate::settings::AuthKeys;

/// Name of the cookie.
const COOKIE: &str = "hadoop.auth";
/// How long it is good, in milliseconds: 10 hours.
const COOKIE_MS: u64 = 36_000_000;
/// Pages that change something, or hand out everything.
const FOR_ADMINS: [&str; 3] = ["/logLevel", "/dbCheckpoint", "/v2/dbCheckpoint"];

/// Asks for tickets.
#[derive(Debug)]
pub struct Guard {
    proofs: Proofs,
    names: NameRules,
    signer: CookieSigner,
    admins: Administrators,
}

#[derive(Debug)]
enum Proofs {
    Tickets(Acceptor),
    Keys(Arc<Keys>),
}

/// Who asks for a page: an extension of the request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Visitor {
    /// Short name.
    pub name: String,
    /// Full name.
    pub principal: String,
}

impl Guard {
    /// `None` where the pages are open.
    ///
    /// # Errors
    /// The keytab is missing, or lacks the key of the pages.
    pub fn read(conf: &Configuration, keys: AuthKeys, host: &str) -> anyhow::Result<Option<Self>> {
        let kind = conf.string(keys.kind, "simple")?;
        let is_wanted = conf.boolean("ozone.security.http.kerberos.enabled", false)?;
        let AuthKeys { principal, keytab, daemon, .. } = keys;
        if let Some(keys) = Keys::of_conf(conf)? {
            return Self::new(conf, Proofs::Keys(keys), daemon, host).map(Some);
        }
        let is_kerberos = hadoop_auth::method(conf)? == Method::Kerberos;
        if !is_kerberos || !is_wanted || !kind.eq_ignore_ascii_case("kerberos") {
            return Ok(None);
        }
        let named = ServicePrincipal::exact(conf, principal)?;
        let named = named.with_context(|| format!("{principal} is not set"))?;
        let named = (named.to_string() != "*").then(|| named.on(host)).transpose()?;
        let path = conf.get_or_default(keytab)?.with_context(|| format!("{keytab} is not set"))?;
        let acceptor = Acceptor::for_http(named.as_deref(), path.as_ref())?;
        Self::new(conf, Proofs::Tickets(acceptor), daemon, host).map(Some)
    }

    /// `daemon` is the setting of the daemon's own principal.
    fn new(conf: &Configuration, proofs: Proofs, daemon: &str, host: &str) -> anyhow::Result<Self> {
        let secret = conf.get("hadoop.http.authentication.signature.secret.file")?;
        let signer = match secret.map(std::fs::read) {
            Some(Ok(secret)) if !secret.is_empty() => CookieSigner::new(secret),
            _ => CookieSigner::default(),
        };
        let names = NameRules::read(conf)?;
        // The daemon itself: other members of its Raft group fetch its checkpoints.
        let own = match ServicePrincipal::exact(conf, daemon)? {
            Some(daemon) => names.short(&daemon.on(host)?)?,
            None => String::new(),
        };
        let admins = Administrators::read(conf, &own)?;
        Ok(Self { proofs, names, signer, admins })
    }

    pub(crate) fn reload_admins(&self, conf: &Configuration) {
        if let Err(error) = self.admins.reload(conf) {
            tracing::warn!(%error, "failed to reload the administrators of the HTTP port");
        }
    }

    /// Who asks, and what to tell them for the next time.
    fn identify(&self, headers: &HeaderMap) -> Result<(Visitor, HeaderMap), Box<Response>> {
        let acceptor = match &self.proofs {
            Proofs::Tickets(acceptor) => acceptor,
            Proofs::Keys(keys) => return self.of_key(keys, headers),
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let cookies = headers.get_all(header::COOKIE).iter().filter_map(|text| text.to_str().ok());
        let mut cookies = cookies.flat_map(|text| text.split(';')).filter_map(|cookie| {
            self.signer.read(cookie.trim().strip_prefix(COOKIE)?.strip_prefix('=')?, now)
        });
        if let Some((name, principal)) = cookies.next() {
            return Ok((Visitor { name, principal }, HeaderMap::new()));
        }
        let token = headers.get(header::AUTHORIZATION).and_then(|text| text.to_str().ok());
        let token = token.and_then(|text| text.strip_prefix("Negotiate "));
        let Some(token) = token else {
            let mut answer = StatusCode::UNAUTHORIZED.into_response();
            let headers = answer.headers_mut();
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Negotiate"));
            headers.insert(
                header::SET_COOKIE,
                HeaderValue::from_static("hadoop.auth=; Path=/; HttpOnly"),
            );
            return Err(Box::new(answer));
        };
        let refused = |error: hadoop_auth::AuthError| {
            tracing::info!(%error, "HTTP authentication failed");
            Box::new(
                (
                    StatusCode::FORBIDDEN,
                    "authentication failed: the Kerberos ticket was rejected\n",
                )
                    .into_response(),
            )
        };
        let Negotiated { principal, answer } = acceptor.negotiate(token).map_err(refused)?;
        let name = self.names.short(&principal).map_err(refused)?;
        let mut told = HeaderMap::new();
        let cookie = self.signer.sign(&name, &principal, now + COOKIE_MS);
        if let Ok(cookie) = format!("{COOKIE}=\"{cookie}\"; Path=/; HttpOnly").parse() {
            told.insert(header::SET_COOKIE, cookie);
        }
        if let Some(Ok(answer)) = answer.map(|answer| format!("Negotiate {answer}").parse()) {
            told.insert(header::WWW_AUTHENTICATE, answer);
        }
        Ok((Visitor { name, principal }, told))
    }

    /// Who has the key of a name sends a header that is good for minutes.
    fn of_key(
        &self,
        keys: &Keys,
        headers: &HeaderMap,
    ) -> Result<(Visitor, HeaderMap), Box<Response>> {
        let header = headers.get(header::AUTHORIZATION).and_then(|text| text.to_str().ok());
        let principal = header.and_then(|header| keys.sender(header));
        let found = principal.and_then(|name| Some((self.names.short(&name).ok()?, name)));
        let Some((name, principal)) = found else {
            let told = [(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))];
            let text = "authentication required: send the header that `ozone keys header` prints\n";
            return Err(Box::new((StatusCode::UNAUTHORIZED, told, text).into_response()));
        };
        Ok((Visitor { name, principal }, HeaderMap::new()))
    }

    fn is_admin(&self, visitor: &Visitor) -> bool {
        self.admins.is_admin(&visitor.name)
    }
}

/// Lets in who shows a ticket, and to some pages administrators only.
pub async fn check(State(guard): State<Arc<Guard>>, mut request: Request, next: Next) -> Response {
    let (visitor, told) = match guard.identify(request.headers()) {
        Ok(identified) => identified,
        Err(refusal) => return *refusal,
    };
    if FOR_ADMINS.contains(&request.uri().path()) && !guard.is_admin(&visitor) {
        let text = format!("User {} is unauthorized to access this page.\n", visitor.name);
        return (StatusCode::FORBIDDEN, text).into_response();
    }
    request.extensions_mut().insert(visitor);
    let mut response = next.run(request).await;
    response.headers_mut().extend(told);
    response
}

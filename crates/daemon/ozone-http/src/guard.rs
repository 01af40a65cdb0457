//! Authentication and authorization for a daemon's HTTP endpoints in a secure cluster.

use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use hadoop_auth::http::{CookieSigner, Negotiated};
use hadoop_auth::keys::Keys;
use hadoop_auth::{Acceptor, Method, NameRules, ServicePrincipal};
use hadoop_groups::Administrators;
use http::{Extensions, HeaderMap, HeaderValue, StatusCode, Uri, header};
use ozone_config::Configuration;

use crate::settings::AuthKeys;
use crate::{Callers, OverTls};

/// The name of Hadoop's authentication cookie.
const COOKIE: &str = "hadoop.auth";
/// The lifetime of the authentication cookie, in milliseconds: 10 hours.
const COOKIE_MS: u64 = 36_000_000;
const INSTRUMENTATION_FOR_ADMINS: &str = "hadoop.security.instrumentation.requires.admin";
const CONSOLE_PRINCIPAL: &str = "ozone.recon.kerberos.principal";

/// Authenticates HTTP requests by Kerberos or shared key, and restricts admin endpoints.
#[derive(Debug)]
pub struct Guard {
    proofs: Proofs,
    names: NameRules,
    signer: CookieSigner,
    admins: Administrators,
    exclusion: OnceLock<Exclusion>,
    /// The short name with which the console reads the beans.
    console: Option<String>,
    /// The value of [`INSTRUMENTATION_FOR_ADMINS`], if it is set.
    restricts_instrumentation: Option<bool>,
}

/// Recognizes the users who are locked out, whatever the settings list.
struct Exclusion(Box<dyn Fn(&Visitor) -> bool + Send + Sync>);

impl std::fmt::Debug for Exclusion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Exclusion")
    }
}

#[derive(Debug)]
enum Proofs {
    Tickets(Acceptor),
    Keys(Arc<Keys>),
}

/// A request extension that holds the authenticated user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Visitor {
    /// The user's short name.
    pub name: String,
    /// The user's full principal name.
    pub principal: String,
    /// The end of the Kerberos ticket that came with the request, in milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// When the user's key file was issued, if that is their credential. The OM knows whether it is revoked.
    pub key_issued_ms: Option<u64>,
}

impl Guard {
    /// Reads the HTTP authentication settings. Returns `None` if authentication is disabled.
    ///
    /// # Errors
    /// The keytab is missing or lacks the HTTP principal's key, or a setting requests an
    /// unsupported restriction.
    pub fn read(conf: &Configuration, keys: AuthKeys, host: &str) -> anyhow::Result<Option<Self>> {
        let kind = conf.string(keys.kind, "simple")?;
        let is_wanted = conf.boolean("ozone.security.http.kerberos.enabled", false)?;
        let AuthKeys { principal, keytab, daemon, .. } = keys;
        if let Some(keys) = Keys::of_conf(conf)? {
            return Self::new(conf, Proofs::Keys(keys), daemon, host).map(Some);
        }
        let is_kerberos = hadoop_auth::method(conf)? == Method::Kerberos;
        if !is_kerberos || !is_wanted || !kind.eq_ignore_ascii_case("kerberos") {
            let is_custom = is_kerberos && is_wanted && !kind.eq_ignore_ascii_case("simple");
            ensure!(!is_custom, "{} must be kerberos or simple, got {kind}", keys.kind);
            return check_open(conf, keys.kind).map(|()| None);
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
        // The daemon's own user is an administrator, because other members of its Raft group fetch
        // its checkpoints.
        let own = match ServicePrincipal::exact(conf, daemon)? {
            Some(daemon) => names.short(&daemon.on(host)?)?,
            None => String::new(),
        };
        let admins = Administrators::read(conf, &own)?;
        let console = ServicePrincipal::exact(conf, CONSOLE_PRINCIPAL)?.and_then(|console| {
            names.short(&console.on(host).unwrap_or_else(|_| console.to_string())).ok()
        });
        let restricts_instrumentation = conf.boolean(INSTRUMENTATION_FOR_ADMINS, false)?;
        let restricts_instrumentation =
            conf.is_set(INSTRUMENTATION_FOR_ADMINS).then_some(restricts_instrumentation);
        Ok(Self {
            proofs,
            names,
            signer,
            admins,
            exclusion: OnceLock::new(),
            console,
            restricts_instrumentation,
        })
    }

    /// Denies all pages to these users, even if the settings list them as administrators. Only the first call has an effect.
    pub fn exclude(&self, is_excluded: impl Fn(&Visitor) -> bool + Send + Sync + 'static) {
        self.exclusion.get_or_init(|| Exclusion(Box::new(is_excluded)));
    }

    async fn admits(&self, visitor: &Visitor, callers: Callers) -> bool {
        let exclusion = self.exclusion.get();
        if exclusion.is_some_and(|Exclusion(is_excluded)| is_excluded(visitor)) {
            return false;
        }
        match (callers, self.restricts_instrumentation) {
            (Callers::Administrators, _) | (Callers::Operators, Some(true)) => {
                self.admins.is_admin(&visitor.name).await
            }
            (Callers::Operators, None) if exclusion.is_none() => {
                self.console.as_ref() == Some(&visitor.name)
                    || self.admins.is_read_only_admin(&visitor.name).await
            }
            (Callers::Anonymous | Callers::Scrapers | Callers::Users | Callers::Operators, _) => {
                true
            }
        }
    }

    pub(crate) fn reload_admins(&self, conf: &Configuration) {
        if let Err(error) = self.admins.reload(conf) {
            tracing::warn!(%error, "failed to reload the administrators of the HTTP port");
        }
    }

    /// Whether clients authenticate by SPNEGO, and not by a key file.
    pub fn has_kerberos(&self) -> bool {
        matches!(self.proofs, Proofs::Tickets(_))
    }

    /// The authenticated client, and the headers to add to the response. Over TLS, browsers keep the cookie from plain ports.
    ///
    /// # Errors
    /// The response that asks for authentication, or rejects it.
    pub fn identify(
        &self,
        uri: &Uri,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<(Visitor, HeaderMap), Box<Response>> {
        let acceptor = match &self.proofs {
            Proofs::Tickets(acceptor) => acceptor,
            Proofs::Keys(keys) => return self.of_key(keys, uri, headers),
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let cookies = headers.get_all(header::COOKIE).iter().filter_map(|text| text.to_str().ok());
        let mut cookies = cookies.flat_map(|text| text.split(';')).filter_map(|cookie| {
            self.signer.read(cookie.trim().strip_prefix(COOKIE)?.strip_prefix('=')?, now)
        });
        if let Some((name, principal)) = cookies.next() {
            let visitor = Visitor { name, principal, expires_ms: None, key_issued_ms: None };
            return Ok((visitor, HeaderMap::new()));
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
        let rejected = |error: hadoop_auth::AuthError| {
            tracing::info!(%error, "HTTP authentication failed");
            Box::new(
                (
                    StatusCode::FORBIDDEN,
                    "authentication failed: the Kerberos ticket was rejected\n",
                )
                    .into_response(),
            )
        };
        let Negotiated { principal, answer, expires_ms } =
            acceptor.negotiate(token).map_err(rejected)?;
        let name = self.names.short(&principal).map_err(rejected)?;
        let mut response_headers = HeaderMap::new();
        let cookie = self.signer.sign(&name, &principal, now + COOKIE_MS);
        let secure = if extensions.get::<OverTls>().is_some() { "; Secure" } else { "" };
        let cookie =
            cookie.map(|cookie| format!("{COOKIE}=\"{cookie}\"; Path=/{secure}; HttpOnly"));
        if let Some(Ok(cookie)) = cookie.map(|cookie| cookie.parse()) {
            response_headers.insert(header::SET_COOKIE, cookie);
        }
        if let Some(Ok(answer)) = answer.map(|answer| format!("Negotiate {answer}").parse()) {
            response_headers.insert(header::WWW_AUTHENTICATE, answer);
        }
        Ok((Visitor { name, principal, expires_ms, key_issued_ms: None }, response_headers))
    }

    /// Authenticates a request by its short-lived `Authorization` header, derived from a shared
    /// key.
    fn of_key(
        &self,
        keys: &Keys,
        uri: &Uri,
        headers: &HeaderMap,
    ) -> Result<(Visitor, HeaderMap), Box<Response>> {
        let header = headers.get(header::AUTHORIZATION).and_then(|text| text.to_str().ok());
        let page = uri.path_and_query().map_or("", |it| it.as_str());
        let principal = header.and_then(|header| keys.sender(header, page));
        let found =
            principal.and_then(|(name, date)| Some((self.names.short(&name).ok()?, name, date)));
        let Some((name, principal, issued)) = found else {
            let response_headers = [(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))];
            let text = "authentication required: send the header that `ozone keys header` prints\n";
            return Err(Box::new(
                (StatusCode::UNAUTHORIZED, response_headers, text).into_response(),
            ));
        };
        let visitor = Visitor { name, principal, expires_ms: None, key_issued_ms: Some(issued) };
        Ok((visitor, HeaderMap::new()))
    }
}

/// Rejects the settings with which Java Ozone would restrict pages that are open here. `kind` is the daemon's `….auth.type`.
fn check_open(conf: &Configuration, kind: &str) -> anyhow::Result<()> {
    let remedy =
        format!("set ozone.security.http.kerberos.enabled=true and {kind}=kerberos, or remove it");
    let filters = conf.list("ozone.http.filter.initializers")?;
    let key = "hadoop.http.authentication.type";
    ensure!(
        !filters.iter().any(|it| it.ends_with(".AuthenticationFilterInitializer"))
            || conf.string(key, "simple")?.trim().eq_ignore_ascii_case("simple"),
        "{key} is not supported; {remedy}"
    );
    ensure!(
        !conf.boolean(INSTRUMENTATION_FOR_ADMINS, false)?
            || !conf.boolean("hadoop.security.authorization", false)?,
        "{INSTRUMENTATION_FOR_ADMINS} requires HTTP authentication; {remedy}"
    );
    Ok(())
}

/// Middleware that authenticates each request, and admits only these callers.
pub async fn check(
    State((guard, callers)): State<(Arc<Guard>, Callers)>,
    mut request: Request,
    next: Next,
) -> Response {
    let (visitor, response_headers) =
        match guard.identify(request.uri(), request.headers(), request.extensions()) {
            Ok(identified) => identified,
            Err(rejection) => return *rejection,
        };
    if !guard.admits(&visitor, callers).await {
        let text = format!("User {} is unauthorized to access this page.\n", visitor.name);
        return (StatusCode::FORBIDDEN, text).into_response();
    }
    request.extensions_mut().insert(visitor);
    let mut response = next.run(request).await;
    response.headers_mut().extend(response_headers);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: AuthKeys = AuthKeys {
        kind: "ozone.om.http.auth.type",
        principal: "ozone.om.http.auth.kerberos.principal",
        keytab: "ozone.om.http.auth.kerberos.keytab",
        daemon: "ozone.om.kerberos.principal",
    };

    fn conf(entries: &[(&str, &str)]) -> Configuration {
        let mut conf = Configuration::default();
        entries.iter().for_each(|(key, value)| conf.set(*key, *value));
        conf
    }

    #[test]
    fn pages_do_not_stay_open_against_a_setting_that_restricts_them() {
        let filter = "org.apache.hadoop.security.AuthenticationFilterInitializer";
        let kerberos = ("hadoop.security.authentication", "kerberos");
        for pair in [
            [(INSTRUMENTATION_FOR_ADMINS, "true"), ("hadoop.security.authorization", "true")],
            [
                ("hadoop.http.authentication.type", "kerberos"),
                ("ozone.http.filter.initializers", filter),
            ],
            [
                (KEYS.kind, "org.example.JwtHandler"),
                ("ozone.security.http.kerberos.enabled", "true"),
            ],
        ] {
            let read =
                |entries: &[_]| Guard::read(&conf(&[entries, &[kerberos]].concat()), KEYS, "h");
            let error = read(&pair).unwrap_err().to_string();
            assert!(error.starts_with(pair[0].0), "{error}");
            assert!(pair.iter().all(|one| read(&[*one]).unwrap().is_none()), "{pair:?}");
        }
    }

    #[tokio::test]
    async fn a_daemon_that_knows_no_lock_outs_shows_its_instrumentation_only_to_operators() {
        let keytab = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../golden/kerberos/om.keytab");
        for (setting, knows_lock_outs, expected) in [
            (None, false, &["admin", "auditor", "recon"][..]),
            (None, true, &["admin", "auditor", "recon", "ann"]),
            (Some("true"), true, &["admin"]),
            (Some("false"), false, &["admin", "auditor", "recon", "ann", "left"]),
        ] {
            let mut conf = conf(&[
                ("ozone.administrators", "admin"),
                ("ozone.readonly.administrators", "auditor"),
                ("hadoop.security.auth_to_local", "RULE:[2:$1]"),
                (CONSOLE_PRINCIPAL, "recon/_HOST@OZONE.TEST"),
            ]);
            if let Some(value) = setting {
                conf.set(INSTRUMENTATION_FOR_ADMINS, value);
            }
            let acceptor = Acceptor::open("om/127.0.0.1@OZONE.TEST", keytab.as_ref()).unwrap();
            let guard = Guard::new(&conf, Proofs::Tickets(acceptor), "unset", "h").unwrap();
            if knows_lock_outs {
                guard.exclude(|visitor| visitor.name == "left");
            }
            for user in ["admin", "auditor", "recon", "ann", "left"] {
                let (name, principal) = (user.to_owned(), user.to_owned());
                let visitor = Visitor { name, principal, expires_ms: None, key_issued_ms: None };
                let is_admitted = guard.admits(&visitor, Callers::Operators).await;
                assert_eq!(is_admitted, expected.contains(&user), "{user} with {setting:?}");
                assert_eq!(guard.admits(&visitor, Callers::Administrators).await, user == "admin");
            }
        }
    }
}

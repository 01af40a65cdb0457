//! Who a visitor is, and which calls are open to them.
//!
//! A browser cannot compute the header of a key file, so a user exchanges one for a session. Calls that change something are PUT or
//! DELETE, which a browser sends to another site only after a CORS preflight, and the console permits none.

use std::net::IpAddr;
use std::sync::Arc;

use ozone_config::Configuration;
use ozone_http::axum::Router;
use ozone_http::axum::extract::{Request, State};
use ozone_http::axum::http::{HeaderMap, StatusCode, header};
use ozone_http::axum::middleware::Next;
use ozone_http::axum::response::{IntoResponse, Response};
use ozone_http::axum::routing::post;
use ozone_http::{Administrators, Guard};
use serde_json::json;

use crate::objects::Logins;
use crate::reply::{self, Failure};
use crate::sessions::{self, LOGIN_LIFETIME, Sessions};
use crate::settings;

/// What a group of calls is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Daemons, pipelines and containers, as the console's own user sees them.
    Cluster,
    /// Volumes, buckets and keys, as the console's own user sees them.
    Catalog,
    /// Requests in the visitor's name, which the Ozone Manager authorizes.
    Delegated,
}

/// The user behind a request; `None` where anybody may act as the console's own user.
#[derive(Clone)]
pub struct Visitor(pub Option<String>);

pub struct Access {
    /// `None` in a cluster without security.
    guard: Option<Arc<Guard>>,
    administrators: Administrators,
    host_names: Vec<String>,
    /// S3 users must reach the console, although a firewall keeps them from the Ozone Manager.
    has_s3_access_control: bool,
    sessions: Sessions<String>,
    pub s3_logins: Arc<Logins>,
}

impl Access {
    pub fn new(
        conf: &Configuration,
        guard: Option<Arc<Guard>>,
        host: &str,
    ) -> anyhow::Result<Self> {
        let mut host_names = settings::host_names(conf)?;
        host_names.push(host.to_ascii_lowercase());
        Ok(Self {
            guard,
            administrators: settings::administrators(conf)?,
            host_names,
            has_s3_access_control: conf.boolean("ozonide.s3.access.control", false)?,
            sessions: Sessions::new(LOGIN_LIFETIME),
            s3_logins: Arc::new(Sessions::new(LOGIN_LIFETIME)),
        })
    }

    /// Without authentication, a foreign site could read the console by pointing its own DNS name at this address. It cannot own an IP
    /// address or a name without a dot.
    fn check_host(&self, headers: &HeaderMap) -> Result<(), Failure> {
        let host = headers.get(header::HOST).map(|host| String::from_utf8_lossy(host.as_bytes()));
        let host = settings::without_port(host.as_deref().unwrap_or_default()).to_ascii_lowercase();
        let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        if is_address || !host.contains('.') || self.host_names.contains(&host) {
            return Ok(());
        }
        let key = settings::HTTP_ADDRESS;
        let message = format!("access denied for the host name {host}; name it in {key}");
        Err(Failure(StatusCode::FORBIDDEN, message))
    }

    /// The visitor, and the headers to add to the response.
    async fn admit(
        &self,
        scope: Scope,
        headers: &HeaderMap,
    ) -> Result<(Visitor, HeaderMap), Box<Response>> {
        let rejected = |failure: Failure| Box::new(failure.into_response());
        let Some(guard) = &self.guard else {
            let visitor = self.admit_without_security(scope, headers).await;
            return Ok((visitor.map_err(rejected)?, HeaderMap::new()));
        };
        let (user, added) = match self.sessions.get(sessions::token(headers)) {
            Some(user) => (user, HeaderMap::new()),
            None => guard.identify(headers).map(|(visitor, added)| (visitor.name, added))?,
        };
        if scope != Scope::Delegated && !self.administrators.is_read_only_admin(&user).await {
            return Err(rejected(for_administrators(&user)));
        }
        Ok((Visitor(Some(user)), added))
    }

    /// The Ozone Manager of such a cluster believes any name and checks no ACLs, so with S3 access control the console must restrict it.
    async fn admit_without_security(
        &self,
        scope: Scope,
        headers: &HeaderMap,
    ) -> Result<Visitor, Failure> {
        let login = self.s3_logins.get(sessions::token(headers));
        if scope == Scope::Cluster || !self.has_s3_access_control {
            return Ok(Visitor(login.map(|it| it.access_key.clone())));
        }
        let Some(login) = login else {
            let message = "log in with the access key of an administrator";
            return Err(Failure(StatusCode::UNAUTHORIZED, message.to_owned()));
        };
        let user = &login.access_key;
        let is_admin =
            *user == ozone_client::user::current() || self.administrators.is_admin(user).await;
        match login.is_accepted && is_admin {
            true => Ok(Visitor(Some(user.clone()))),
            false => Err(for_administrators(user)),
        }
    }
}

fn for_administrators(user: &str) -> Failure {
    let message = format!("access denied for user {user}: this page is for administrators");
    Failure(StatusCode::FORBIDDEN, message)
}

/// The middleware in front of everything but the assets. A secure cluster needs none, because a foreign site has no credentials.
pub async fn check_host(
    State(access): State<Arc<Access>>,
    request: Request,
    next: Next,
) -> Result<Response, Failure> {
    if access.guard.is_none() {
        access.check_host(request.headers())?;
    }
    Ok(next.run(request).await)
}

/// The middleware in front of the calls of a scope. It adds the [`Visitor`] to the request.
pub async fn check(
    State((access, scope)): State<(Arc<Access>, Scope)>,
    mut request: Request,
    next: Next,
) -> Response {
    let admitted = access.admit(scope, request.headers()).await;
    match admitted {
        Ok((visitor, added)) => {
            request.extensions_mut().insert(visitor);
            (added, next.run(request).await).into_response()
        }
        Err(rejection) => *rejection,
    }
}

pub fn routes(access: Arc<Access>) -> Router {
    Router::new().route("/console/session", post(log_in).delete(log_out)).with_state(access)
}

async fn log_in(State(access): State<Arc<Access>>, headers: HeaderMap) -> Response {
    let Some(guard) = &access.guard else {
        return Failure::bad_request("this cluster has no authentication").into_response();
    };
    let user = match guard.identify(&headers) {
        Ok((visitor, _)) => visitor.name,
        Err(rejection) => return *rejection,
    };
    tracing::info!(%user, "user logged in to the console");
    access.sessions.open(user).map(|token| reply::json(&json!({ "token": token }))).into_response()
}

async fn log_out(State(access): State<Arc<Access>>, headers: HeaderMap) -> StatusCode {
    access.sessions.close(sessions::token(&headers));
    StatusCode::NO_CONTENT
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_console_rejects_host_names_that_a_foreign_site_could_own() {
        let mut conf = Configuration::default();
        conf.set(settings::HTTP_ADDRESS, "Console.example.com:9888");
        let access = Access::new(&conf, None, "node1.example.com").unwrap();
        let admits = |host: &str| {
            let headers = HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]);
            access.check_host(&headers).is_ok()
        };
        for host in ["127.0.0.1:9888", "[::1]:1", "[::1]", "localhost:9888", "recon"] {
            assert!(admits(host), "{host}");
        }
        assert!(admits("console.example.com") && admits("NODE1.example.com:80"));
        for host in ["other.example:9888", "127.0.0.1.other.example", "other."] {
            assert!(!admits(host), "{host}");
        }
    }
}

//! Who may read the cluster's state: any client without security, and otherwise administrators.
//!
//! A browser cannot compute the header of a key file, so an administrator exchanges one for a session.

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

use crate::reply::{self, Failure};
use crate::sessions::{self, LOGIN_LIFETIME, Sessions};
use crate::settings;

pub struct Access {
    /// `None` in a cluster without security.
    guard: Option<Arc<Guard>>,
    administrators: Administrators,
    host_names: Vec<String>,
    sessions: Sessions<()>,
}

impl Access {
    pub fn new(
        conf: &Configuration,
        guard: Option<Arc<Guard>>,
        host: &str,
    ) -> anyhow::Result<Self> {
        let mut host_names = settings::host_names(conf)?;
        host_names.push(host.to_ascii_lowercase());
        let administrators = settings::administrators(conf)?;
        Ok(Self { guard, administrators, host_names, sessions: Sessions::new(LOGIN_LIFETIME) })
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

    /// The administrator that the credentials prove, and the headers to add to the response.
    async fn authenticate(
        &self,
        guard: &Guard,
        headers: &HeaderMap,
    ) -> Result<(String, HeaderMap), Box<Response>> {
        let (visitor, added) = guard.identify(headers)?;
        if !self.administrators.is_read_only_admin(&visitor.name).await {
            let user = visitor.name;
            let message =
                format!("access denied for user {user}: the console is for administrators");
            return Err(Box::new(Failure(StatusCode::FORBIDDEN, message).into_response()));
        }
        Ok((visitor.name, added))
    }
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

/// The middleware in front of everything that returns the cluster's state.
pub async fn check_administrator(
    State(access): State<Arc<Access>>,
    request: Request,
    next: Next,
) -> Response {
    let has_session = access.sessions.get(sessions::token(request.headers())).is_some();
    let Some(guard) = access.guard.as_ref().filter(|_| !has_session) else {
        return next.run(request).await;
    };
    let authenticated = access.authenticate(guard, request.headers()).await;
    match authenticated {
        Ok((_, added)) => (added, next.run(request).await).into_response(),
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
    let user = match access.authenticate(guard, &headers).await {
        Ok((user, _)) => user,
        Err(rejection) => return *rejection,
    };
    tracing::info!(%user, "user logged in to the console");
    access.sessions.open(()).map(|token| reply::json(&json!({ "token": token }))).into_response()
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

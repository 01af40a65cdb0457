//! Who may read the cluster's state: everybody without security, and otherwise administrators.
//!
//! A browser cannot compute the header of a key file, so an administrator exchanges one for a session. Its token travels in a header,
//! not in a cookie: browsers send cookies to every port of a host, and with the requests of other sites.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ozone_config::Configuration;
use ozone_http::axum::Router;
use ozone_http::axum::extract::{Request, State};
use ozone_http::axum::http::{HeaderMap, StatusCode, header};
use ozone_http::axum::middleware::Next;
use ozone_http::axum::response::{IntoResponse, Response};
use ozone_http::axum::routing::post;
use ozone_http::{Administrators, Guard};
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;

use crate::reply::{self, Failure};
use crate::settings;

const SESSION_HEADER: &str = "x-console-session";
/// As long as Hadoop's authentication cookie.
const SESSION_LIFETIME: Duration = Duration::from_hours(10);
const SESSIONS_MAX: usize = 1024;

pub struct Access {
    /// `None` in a cluster without security.
    guard: Option<Arc<Guard>>,
    administrators: Administrators,
    host_names: Vec<String>,
    sessions: Mutex<Sessions>,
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
        Ok(Self { guard, administrators, host_names, sessions: Mutex::default() })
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

/// The token and the end of each session, the oldest first.
#[derive(Default)]
struct Sessions(VecDeque<(Token, Instant)>);

type Token = [u8; 32];

impl Sessions {
    fn open(&mut self, token: Token) {
        if self.0.len() == SESSIONS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((token, Instant::now() + SESSION_LIFETIME));
    }

    fn is_open(&self, token: &Token) -> bool {
        let now = Instant::now();
        self.0.iter().any(|(known, end)| is_equal(known, token) && now < *end)
    }

    fn close(&mut self, token: &Token) {
        self.0.retain(|(known, _)| !is_equal(known, token));
    }
}

/// Takes the same time wherever they differ.
fn is_equal(one: &Token, other: &Token) -> bool {
    one.iter().zip(other).fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
}

fn token_of(headers: &HeaderMap) -> Option<Token> {
    hex::decode(headers.get(SESSION_HEADER)?.as_bytes()).ok()?.try_into().ok()
}

/// The middleware in front of everything that returns the cluster's state.
pub async fn check(State(access): State<Arc<Access>>, request: Request, next: Next) -> Response {
    let headers = request.headers();
    let has_session = token_of(headers).is_some_and(|token| access.sessions.lock().is_open(&token));
    let admitted = match &access.guard {
        None => match access.check_host(headers) {
            Ok(()) => Ok(HeaderMap::new()),
            Err(failure) => Err(Box::new(failure.into_response())),
        },
        Some(_) if has_session => Ok(HeaderMap::new()),
        Some(guard) => access.authenticate(guard, headers).await.map(|(_, added)| added),
    };
    match admitted {
        Ok(added) => (added, next.run(request).await).into_response(),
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
    let mut token = Token::default();
    if let Err(error) = getrandom::fill(&mut token) {
        return Failure::unavailable(format!("failed to create a session: {error}"))
            .into_response();
    }
    access.sessions.lock().open(token);
    tracing::info!(%user, "user logged in to the console");
    reply::json(&json!({ "user": user, "token": hex::encode(token) }))
}

async fn log_out(State(access): State<Arc<Access>>, headers: HeaderMap) -> StatusCode {
    if let Some(token) = token_of(&headers) {
        access.sessions.lock().close(&token);
    }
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

    #[tokio::test(start_paused = true)]
    async fn a_session_ends_by_logout_by_age_and_when_there_are_too_many() {
        let mut sessions = Sessions::default();
        [1, 2, 3].into_iter().for_each(|n| sessions.open([n; 32]));
        sessions.close(&[2; 32]);
        assert_eq!([1, 2, 3, 4].map(|n| sessions.is_open(&[n; 32])), [true, false, true, false]);
        (1..SESSIONS_MAX).for_each(|_| sessions.open([9; 32]));
        assert_eq!([1, 3].map(|n| sessions.is_open(&[n; 32])), [false, true]);
        tokio::time::advance(SESSION_LIFETIME).await;
        assert!(!sessions.is_open(&[3; 32]));
    }
}

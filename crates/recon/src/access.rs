//! Who a visitor is, and which calls are open to them.
//!
//! A browser cannot compute the header of a key file, so a user exchanges one for a session. Calls that change something are PUT or
//! DELETE, which a browser sends to another site only after a CORS preflight, and the console permits none.

use std::sync::Arc;

use ozone_config::Configuration;
use ozone_http::axum::Router;
use ozone_http::axum::extract::{Request, State};
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::http::{HeaderMap, StatusCode};
use ozone_http::axum::middleware::Next;
use ozone_http::axum::response::{IntoResponse, Response};
use ozone_http::axum::routing::post;
use ozone_http::cross_site::TrustedHosts;
use ozone_http::{Administrators, Guard, HttpSettings};
use serde_json::json;

use crate::cluster::Cluster;
use crate::objects::{KeyStatus, Objects};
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

/// The full principal, or the access key, behind a request; `None` where anybody may act as the console's own user.
#[derive(Clone)]
pub struct Visitor(pub Option<String>);

pub struct Access {
    /// `None` in a cluster without security.
    guard: Option<Arc<Guard>>,
    administrators: Administrators,
    hosts: Arc<TrustedHosts>,
    /// S3 users must reach the console, although a firewall keeps them from the Ozone Manager.
    has_s3_access_control: bool,
    sessions: Sessions<ozone_http::Visitor>,
    cluster: Arc<Cluster>,
    objects: Arc<Objects>,
}

impl Access {
    pub fn new(
        conf: &Configuration,
        http: &HttpSettings,
        cluster: Arc<Cluster>,
        objects: Arc<Objects>,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            guard: http.guard.clone(),
            administrators: settings::administrators(conf)?,
            hosts: Arc::clone(&http.hosts),
            has_s3_access_control: conf.boolean("ozonide.s3.access.control", false)?,
            sessions: Sessions::new(LOGIN_LIFETIME),
            cluster,
            objects,
        })
    }

    /// The visitor, and the headers to add to the response.
    async fn admit(
        &self,
        scope: Scope,
        request: &Parts,
    ) -> Result<(Visitor, HeaderMap), Box<Response>> {
        let rejected = |failure: Failure| Box::new(failure.into_response());
        let Some(guard) = &self.guard else {
            let visitor = self.admit_without_security(scope, request).await;
            return Ok((visitor.map_err(rejected)?, HeaderMap::new()));
        };
        let (user, added) = match self.sessions.get(sessions::token(&request.headers)) {
            Some(user) => (user, HeaderMap::new()),
            None => guard.identify(&request.headers)?,
        };
        if scope != Scope::Delegated && !self.administrators.is_read_only_admin(&user.name).await {
            return Err(rejected(for_administrators(&user.name)));
        }
        Ok((Visitor(Some(user.principal)), added))
    }

    /// The Ozone Manager of such a cluster believes any name and checks no ACLs, so with S3 access control the console must restrict it.
    async fn admit_without_security(
        &self,
        scope: Scope,
        request: &Parts,
    ) -> Result<Visitor, Failure> {
        let login = self.objects.credentials(request).ok();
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
        if !is_admin {
            return Err(for_administrators(user));
        }
        // Each request proves the key again. The gateway's cache would give a removed administrator time to create a new one.
        let status = match self.cluster.manager.has_key(&login).await? {
            Some(true) => KeyStatus::Valid,
            Some(false) => KeyStatus::Wrong,
            None => self.objects.verify(request, &login).await?,
        };
        match status {
            KeyStatus::Valid => Ok(Visitor(Some(user.clone()))),
            KeyStatus::Denied => Err(for_administrators(user)),
            KeyStatus::Wrong => Err(self.objects.revoke(request)),
        }
    }
}

fn for_administrators(user: &str) -> Failure {
    let message = format!("access denied for user {user}: this page is for administrators");
    Failure(StatusCode::FORBIDDEN, message)
}

/// The middleware against DNS rebinding, on any interface. A secure cluster needs none, because a foreign site has no credentials.
pub async fn check_host(
    State(access): State<Arc<Access>>,
    request: Request,
    next: Next,
) -> Result<Response, Failure> {
    if access.guard.is_none() {
        access
            .hosts
            .check_host(request.headers())
            .map_err(|text| Failure(StatusCode::FORBIDDEN, text))?;
    }
    Ok(next.run(request).await)
}

/// The middleware in front of the calls of a scope. It adds the [`Visitor`] to the request.
pub async fn check(
    State((access, scope)): State<(Arc<Access>, Scope)>,
    request: Request,
    next: Next,
) -> Response {
    let (mut head, body) = request.into_parts();
    match access.admit(scope, &head).await {
        Ok((visitor, added)) => {
            head.extensions.insert(visitor);
            (added, next.run(Request::from_parts(head, body)).await).into_response()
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
        Ok((visitor, _)) => visitor,
        Err(rejection) => return *rejection,
    };
    tracing::info!(user = %user.name, "user logged in to the console");
    access.sessions.open(user).map(|token| reply::json(&json!({ "token": token }))).into_response()
}

async fn log_out(State(access): State<Arc<Access>>, headers: HeaderMap) -> StatusCode {
    access.sessions.close(sessions::token(&headers));
    StatusCode::NO_CONTENT
}

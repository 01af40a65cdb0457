//! Authorization in the console: which calls and pages are open to a visitor.
//!
//! Calls that change something use PUT or DELETE. That prevents cross-site requests: a browser sends these methods to another site only
//! after a CORS preflight, and the console permits none.

use std::sync::Arc;
use std::time::Duration;

use ozone_config::Configuration;
use ozone_http::axum::extract::{Request, State};
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::http::{HeaderMap, Method, StatusCode};
use ozone_http::axum::middleware::Next;
use ozone_http::axum::response::{IntoResponse, Response};
use ozone_http::cross_site::TrustedHosts;
use ozone_http::strangers::Stranger;
use ozone_http::{Administrators, Guard, HttpSettings};
use serde::Serialize;
use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::login::{Holder, Login, Logins};
use crate::reply::Failure;
use crate::settings;

/// The pages of every daemon that show its settings or change its log.
const INSTRUMENTATION: [&str; 4] = ["/conf", "/jmx", "/logLevel", "/stacks"];
const OPERATOR_PROOF_TIMEOUT: Duration = Duration::from_secs(2);

/// The subject of a group of calls, which decides who may make them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Daemons, pipelines and containers, as the console's own user sees them.
    Cluster,
    /// Volumes, buckets and keys, as the console's own user sees them.
    Catalog,
    /// The console's own settings and log, in a cluster without security.
    Instrumentation,
    /// Requests in the visitor's name, which the Ozone Manager authorizes.
    Delegated,
    /// The visitor's own access keys.
    Own,
}

/// The full principal, or the S3 user, behind a request; `None` for the console's own user.
#[derive(Clone)]
pub struct Visitor(pub Option<String>);

/// Marks a request of [`Scope::Own`].
#[derive(Clone)]
pub struct Own {
    pub is_by_key: bool,
}

/// The pages that a visitor can use.
#[derive(Serialize, Default)]
pub struct Pages {
    cluster: bool,
    data: bool,
    volumes: bool,
    users: bool,
    keys: bool,
}

pub struct Access {
    /// `None` in a cluster without security.
    pub guard: Option<Arc<Guard>>,
    pub logins: Arc<Logins>,
    pub cluster: Arc<Cluster>,
    administrators: Administrators,
    s3_administrators: Administrators,
    hosts: Arc<TrustedHosts>,
    /// Whether a cluster with S3 access control but without security shows its state to a trusted visitor who has not logged in.
    admits_anonymous: bool,
}

impl Access {
    pub fn new(
        conf: &Configuration,
        http: &HttpSettings,
        logins: Arc<Logins>,
        cluster: Arc<Cluster>,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            guard: http.guard.clone(),
            logins,
            cluster,
            administrators: settings::administrators(conf)?,
            s3_administrators: Administrators::of_s3(conf)?,
            hosts: Arc::clone(&http.hosts),
            admits_anonymous: conf.boolean("ozonide.recon.anonymous.enabled", false)?,
        })
    }

    /// Authorizes a request for a scope. Returns the visitor and the headers to add to the response, or else the rejection.
    pub async fn admit(
        &self,
        scope: Scope,
        request: &Parts,
    ) -> Result<(Visitor, HeaderMap), Box<Response>> {
        let rejected = |failure: Failure| Box::new(failure.into_response());
        let login = self.logins.get(&request.headers);
        let is_trusted = request.extensions.get::<Stranger>().is_none();
        if is_trusted && Box::pin(self.is_open(scope, login.is_some())).await.map_err(rejected)? {
            return Ok((Visitor(None), HeaderMap::new()));
        }
        let (visitor, added) = match (&self.guard, login) {
            (None, Some(login)) if scope == Scope::Cluster => {
                (Box::pin(self.admit_operator(request, &login)).await, HeaderMap::new())
            }
            (_, Some(login))
                if self.guard.is_none()
                    || scope == Scope::Own
                    || !matches!(*login, Login::Key(..)) =>
            {
                (Box::pin(self.admit_login(scope, request, &login)).await, HeaderMap::new())
            }
            (Some(guard), _) => {
                let (user, added) =
                    guard.identify(&request.uri, &request.headers, &request.extensions)?;
                (self.admit_principal(scope, &user).await, added)
            }
            (None, _) => (
                Err(Failure(
                    StatusCode::UNAUTHORIZED,
                    "log in with the access key of an administrator".to_owned(),
                )),
                HeaderMap::new(),
            ),
        };
        Ok((visitor.map_err(rejected)?, added))
    }

    /// Whether a scope needs no login. With S3 access control most scopes need one, because S3 users must be able to reach the console even
    /// though a firewall keeps them from the Ozone Manager.
    async fn is_open(&self, scope: Scope, has_login: bool) -> Result<bool, Failure> {
        let guards = &self.cluster.guards;
        Ok(match scope {
            _ if self.guard.is_some() => false,
            // A trusted visitor could ask the daemons too, so a guess will do while no Ozone Manager responds.
            Scope::Cluster => {
                self.admits_anonymous && !has_login || !guards.presumes_access_control().await
            }
            Scope::Instrumentation => !guards.may_have_access_control().await,
            _ => !guards.has_access_control().await?,
        })
    }

    async fn admit_principal(
        &self,
        scope: Scope,
        user: &ozone_http::Visitor,
    ) -> Result<Visitor, Failure> {
        if !matches!(scope, Scope::Cluster | Scope::Catalog) {
            self.cluster.manager.check_key_file(user).await?;
        } else if !self.administrators.is_read_only_admin(&user.name).await {
            return Err(for_administrators(&user.name));
        }
        Ok(Visitor(Some(user.principal.clone())))
    }

    /// Admits a login to the state of a cluster that has S3 access control, but no security.
    async fn admit_operator(&self, request: &Parts, login: &Login) -> Result<Visitor, Failure> {
        if !self.pages_of(Some(login)).await.cluster {
            return Err(for_administrators(login.name()));
        }
        let proof = async {
            match login {
                Login::Key(credentials, holder, _) => {
                    self.logins.prove_key(request, credentials, holder).await.map(drop)
                }
                _ => self.admit_login(Scope::Cluster, request, login).await.map(drop),
            }
        };
        // Verifying the credential again needs the Ozone Manager, whose outage the operator may be examining.
        match timeout(OPERATOR_PROOF_TIMEOUT, proof).await {
            Ok(Err(failure)) if failure.0.is_client_error() => Err(failure),
            _ => Ok(Visitor(None)),
        }
    }

    async fn admit_login(
        &self,
        scope: Scope,
        request: &Parts,
        login: &Login,
    ) -> Result<Visitor, Failure> {
        match login {
            Login::Principal(user, _) => self.admit_principal(scope, user).await,
            Login::Key(credentials, holder @ Holder { user, .. }, _) => {
                if scope != Scope::Own && !self.administers(user).await? {
                    return Err(for_administrators(user));
                }
                if self.logins.prove_key(request, credentials, holder).await?.is_restricted {
                    let message = "access denied: an access key with an expiry or a policy opens only the data";
                    return Err(Failure(StatusCode::FORBIDDEN, message.to_owned()));
                }
                Ok(Visitor(Some(user.clone())))
            }
            Login::SingleSignOn(_) if scope == Scope::Own => Err(Failure(
                StatusCode::FORBIDDEN,
                "a login by single sign-on has no access keys".to_owned(),
            )),
            Login::SingleSignOn(session) => {
                let visitor = self
                    .logins
                    .prove_administrator(request, session)
                    .await?
                    .ok_or_else(|| for_administrators(&session.name))?;
                // The Ozone Manager's audit log shows only the shared user that these administrators act as, so their own name is logged here.
                if request.method != Method::GET {
                    tracing::info!(user = ?session.name, call = %request.uri, "an administrator by single sign-on sent a change");
                }
                Ok(visitor)
            }
        }
    }

    /// Whether an S3 user is an administrator. Without security, the Ozone Manager accepts any user name and checks no ACLs, so the console
    /// must make this check.
    pub async fn administers(&self, user: &str) -> Result<bool, Failure> {
        Ok(user == ozone_client::user::current()
            || self.administrators.is_admin(user).await
            || self.cluster.guards.is_administrator(user).await?)
    }

    pub async fn pages(&self, login: Option<&Login>) -> Pages {
        if self.guard.is_none() && !self.cluster.guards.presumes_access_control().await {
            return Pages { cluster: true, data: true, volumes: true, users: true, keys: false };
        }
        self.pages_of(login).await
    }

    /// The pages of a login in a cluster with security or S3 access control.
    async fn pages_of(&self, login: Option<&Login>) -> Pages {
        let is_open = self.guard.is_none();
        let of_user = |is_admin: bool, keys| Pages {
            cluster: is_admin,
            data: true,
            volumes: is_admin,
            users: is_admin,
            keys,
        };
        match login {
            None => Pages { cluster: is_open && self.admits_anonymous, ..Pages::default() },
            Some(Login::Key(_, Holder { user, is_restricted, is_administrator, .. }, _)) => {
                // The user of a tenant's access key, `TENANT$USER`, is not the principal that may manage the key.
                let has_keys = !is_restricted && !user.contains('$');
                let counts = is_open && !is_restricted;
                let is_admin = counts && *is_administrator;
                let is_operator = counts && self.administrators.is_read_only_admin(user).await;
                Pages { cluster: is_admin || is_operator, ..of_user(is_admin, has_keys) }
            }
            Some(Login::SingleSignOn(session)) => of_user(session.is_administrator(), false),
            Some(Login::Principal(user, _)) => Pages {
                cluster: self.administrators.is_read_only_admin(&user.name).await,
                users: self.s3_administrators.is_admin(&user.name).await,
                ..of_user(true, true)
            },
        }
    }
}

fn for_administrators(user: &str) -> Failure {
    let message = format!("access denied for user {user}: this page is for administrators");
    Failure(StatusCode::FORBIDDEN, message)
}

/// The middleware in front of all calls of a cluster without security. It stops DNS rebinding, and untrusted clients unless they can log in.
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
        if let Some(stranger) = request.extensions().get::<Stranger>().copied()
            && !access.cluster.guards.presumes_access_control().await
        {
            return Err(Failure(StatusCode::FORBIDDEN, stranger.denial()));
        }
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
            if scope == Scope::Own {
                let is_by_key =
                    matches!(access.logins.get(&head.headers).as_deref(), Some(Login::Key(..)));
                head.extensions.insert(Own { is_by_key });
            }
            (added, next.run(Request::from_parts(head, body)).await).into_response()
        }
        Err(rejection) => *rejection,
    }
}

/// The middleware in front of the pages that every daemon has. In a secure cluster they have a guard of their own.
pub async fn check_instrumentation(
    State(access): State<Arc<Access>>,
    request: Request,
    next: Next,
) -> Response {
    if access.guard.is_none() && INSTRUMENTATION.contains(&request.uri().path()) {
        return check(State((access, Scope::Instrumentation)), request, next).await;
    }
    next.run(request).await
}

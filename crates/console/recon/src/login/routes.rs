//! The calls that begin and end a login, and the one that tells the pages who the visitor is.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use ozone_http::axum::Router;
use ozone_http::axum::body::to_bytes;
use ozone_http::axum::extract::{Request, State};
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::http::{HeaderMap, StatusCode, header};
use ozone_http::axum::routing::{get, post, put};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::sso::{Need, Page};
use super::{Login, sts};
use crate::access::Access;
use crate::gateway::Credentials;
use crate::reply::{self, Failure, Reply};
use crate::sessions;

const BODY_TIMEOUT: Duration = Duration::from_secs(15);
const BODY_BYTES_MAX: usize = 16 << 10;

pub fn routes(access: Arc<Access>) -> Router {
    Router::new()
        .route("/console/me", get(me))
        .route("/console/session", post(by_principal).delete(log_out))
        // No form of another site can send a PUT.
        .route("/console/s3/session", put(by_key).delete(log_out))
        .route("/console/sso/attempt", put(begin_sso))
        .route("/console/sso/session", put(by_sso).delete(log_out_at_provider))
        .route("/console/sso/role", put(take_role))
        .route("/console/sso/credentials", put(temporary_keys))
        .with_state(access)
}

async fn read<T: DeserializeOwned>(request: Request, fields: &str) -> Result<(Parts, T), Failure> {
    let (head, body) = request.into_parts();
    let body = tokio::time::timeout(BODY_TIMEOUT, to_bytes(body, BODY_BYTES_MAX))
        .await
        .context("login timed out")?;
    let parsed = serde_json::from_slice(&body.unwrap_or_default());
    Ok((head, parsed.map_err(|_| Failure::bad_request(format!("the body must have {fields}")))?))
}

fn open(access: &Access, login: Login, proof: &str) -> Reply {
    tracing::info!(user = ?login.name(), ?proof, "user logged in to the console");
    let (login, logins) = (Arc::new(login), Arc::clone(&access.logins));
    let token = logins.sessions.open(login.name(), Arc::clone(&login))?;
    // The hidden key is created at once, so that removing the user ends this login. That runs in the background, because the visitor may be
    // logging in to examine an outage of the Ozone Manager.
    tokio::spawn(async move {
        if let Login::Principal(user, key) = &*login {
            drop(key.get_or_try_init(|| logins.create_key(user)).await);
        }
    });
    Ok(reply::json(&json!({ "token": token })))
}

async fn by_principal(State(access): State<Arc<Access>>, mut request: Parts) -> Reply {
    let guard = access
        .guard
        .as_ref()
        .ok_or_else(|| Failure::bad_request("this cluster has no authentication"))?;
    // Hadoop's authentication cookie is ignored, because it outlives the Kerberos ticket.
    request.headers.remove(header::COOKIE);
    match guard.identify(&request.uri, &request.headers, &request.extensions) {
        Ok((user, _)) => open(
            &access,
            Login::Principal(user.clone(), tokio::sync::OnceCell::new()),
            &user.principal,
        ),
        Err(rejection) => Ok(*rejection),
    }
}

async fn by_key(State(access): State<Arc<Access>>, request: Request) -> Reply {
    let (request, credentials) = read::<Credentials>(request, "accessKey and secret").await?;
    let holder = sts::identify(&access.logins.gateway(&request), &credentials).await?;
    let mut holder = holder.ok_or_else(|| {
        Failure(StatusCode::FORBIDDEN, "the access key or the secret is wrong".to_owned())
    })?;
    holder.is_administrator =
        access.guard.is_none() && access.administers(&holder.user).await.unwrap_or_default();
    let proof = format!("access key {}", credentials.access_key);
    let credentials = Arc::new(Credentials { expires_ms: holder.expires_ms, ..credentials });
    open(&access, Login::Key(credentials, holder, tokio::time::Instant::now().into()), &proof)
}

async fn begin_sso(State(access): State<Arc<Access>>, request: Request) -> Reply {
    let ((_, page), attempt) = (read::<Page>(request, "redirect").await?, sessions::new_token()?);
    let url = access.logins.provider()?.authorization_url(&attempt, &page).await?;
    Ok(reply::json(&json!({ "attempt": attempt, "url": url })))
}

async fn by_sso(State(access): State<Arc<Access>>, request: Request) -> Reply {
    let (request, callback) = read(request, "attempt, redirect, state and code").await?;
    let session =
        Box::pin(access.logins.provider()?.log_in(&access.logins.gateway(&request), &callback))
            .await?;
    let proof = format!("single sign-on with the role {}", session.role());
    open(&access, Login::SingleSignOn(session), &proof)
}

async fn take_role(State(access): State<Arc<Access>>, request: Request) -> Reply {
    #[derive(Deserialize)]
    struct Choice {
        role: String,
    }
    let (request, Choice { role }) = read(request, "role").await?;
    let session = access.logins.single_sign_on(&request)?;
    if !session.roles.contains(&role) {
        let message = format!("{} has no role {role} here", session.name);
        return Err(Failure(StatusCode::FORBIDDEN, message));
    }
    access.logins.of_role(&request, &session, Need::Role(role.clone())).await?;
    tracing::info!(user = ?session.name, role, "a user of single sign-on changed their role");
    Ok(reply::json(&json!({})))
}

/// Returns temporary credentials of the visitor's role, for their own tools. Only single sign-on needs this: other logins have access keys.
async fn temporary_keys(State(access): State<Arc<Access>>, request: Parts) -> Reply {
    let session = access.logins.single_sign_on(&request)?;
    let keys = access.logins.of_role(&request, &session, Need::Fresh).await?;
    tracing::info!(user = ?session.name, key = keys.access_key, "a user of single sign-on took temporary keys");
    Ok(reply::json(&json!({
        "accessKey": keys.access_key,
        "secret": keys.secret,
        "sessionToken": keys.session_token,
        "expiresMs": keys.expires_ms,
    })))
}

/// Ends the login, and returns the URL at which the browser ends its session at the provider.
async fn log_out_at_provider(State(access): State<Arc<Access>>, request: Parts) -> Reply {
    let session = access.logins.single_sign_on(&request);
    access.logins.sessions.close(sessions::token(&request.headers));
    Ok(reply::json(&match session?.logout_url().await {
        Ok(url) => json!({ "url": url }),
        Err(error) => json!({ "error": format!("{error:#}") }),
    }))
}

async fn log_out(State(access): State<Arc<Access>>, headers: HeaderMap) -> StatusCode {
    access.logins.sessions.close(sessions::token(&headers));
    StatusCode::NO_CONTENT
}

/// Describes the visitor and their pages. The login is not verified here; the calls of each page do that.
async fn me(State(access): State<Arc<Access>>, headers: HeaderMap) -> Reply {
    let (login, guard) = (access.logins.get(&headers), access.guard.as_ref());
    let (principal, access_key, role) = match login.as_deref() {
        Some(Login::Key(credentials, holder, _)) => {
            (holder.user.clone(), Some(&credentials.access_key), None)
        }
        Some(Login::Principal(user, _)) => (user.principal.clone(), None, None),
        Some(Login::SingleSignOn(session)) => {
            let role = session.role();
            (s3_policy::roles::arn("/", &role), None, Some((role, &session.roles)))
        }
        None => (ozone_client::user::current(), None, None),
    };
    Ok(reply::json(&json!({
        "user": login.as_deref().map(Login::name),
        "principal": principal,
        "accessKey": access_key,
        "role": role.as_ref().map(|(role, _)| role),
        "roles": role.as_ref().map_or(&[][..], |(_, roles)| roles),
        "pages": access.pages(login.as_deref()).await,
        "needsLogin": guard.is_some() || access.cluster.checks_access_keys().await,
        "hasKerberos": guard.is_some_and(|it| it.has_kerberos()),
        "hasKeyFiles": guard.is_some_and(|it| !it.has_kerberos()),
        "hasSingleSignOn": access.logins.provider.is_some(),
    })))
}

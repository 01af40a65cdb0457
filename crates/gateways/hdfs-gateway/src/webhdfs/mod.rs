//! The WebHDFS REST API. The gateway carries all data itself, so a redirect leads back to it.

mod attributes;
mod auth;
mod blocks;
mod call;
mod data;
mod directories;
mod metadata;

use std::sync::Arc;

use hadoop_rpc::proxy_user::ProxyUsers;
use ozone_http::axum::Router;
use ozone_http::axum::extract::{Request, State};
use ozone_http::axum::http::{HeaderMap, Method, StatusCode, header};
use ozone_http::axum::response::{IntoResponse, Response};
use ozone_http::axum::routing::any;
use ozone_http::unread_body::UnreadBody;
use ozone_http::{Guard, Visitor};
use serde_json::{Value, json};

use self::call::PREFIX;
pub use self::call::WebHdfsRequest;
use crate::exception::{Class, Exception, Result};
use crate::memory::Memory;
use crate::settings::AccessMode;
use crate::users::Users;

pub struct Server {
    pub users: Users,
    pub memory: Memory,
    pub proxy_users: ProxyUsers,
    pub access: AccessMode,
    /// Checks SPNEGO in a secure cluster.
    pub guard: Option<Arc<Guard>>,
}

pub fn routes(server: Arc<Server>) -> Router {
    let paths = [PREFIX.to_owned(), format!("{PREFIX}/"), format!("{PREFIX}/{{*path}}")];
    paths
        .iter()
        .fold(Router::new(), |router, path| router.route(path, any(serve)))
        .with_state(server)
}

fn json_response(status: StatusCode, body: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}

fn error_response(error: &Exception) -> Response {
    let class = error.class.java_name();
    let body = json!({"RemoteException": {"exception": class.rsplit('.').next(), "javaClassName": class, "message": error.message}});
    let mut response = json_response(
        StatusCode::from_u16(error.class.http_status()).unwrap_or(StatusCode::FORBIDDEN),
        &body,
    );
    if error.class == Class::Security {
        response
            .headers_mut()
            .insert(header::WWW_AUTHENTICATE, header::HeaderValue::from_static("PseudoAuth"));
    }
    response
}

async fn serve(State(server): State<Arc<Server>>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let (unread, body) = UnreadBody::watch(&head.headers, body);
    let mut response = authenticate_and_respond(server, Request::from_parts(head, body)).await;
    unread.finish(response.headers_mut()).await;
    response
}

async fn authenticate_and_respond(server: Arc<Server>, request: Request) -> Response {
    let has_token = request.uri().query().is_some_and(|query| {
        query.split('&').any(|pair| pair.to_ascii_lowercase().starts_with("delegation="))
    });
    let (visitor, headers) = match server
        .guard
        .as_ref()
        .filter(|_| !has_token)
        .map(|guard| guard.identify(request.uri(), request.headers(), request.extensions()))
    {
        Some(Ok((visitor, headers))) => (Some(visitor), headers),
        Some(Err(challenge)) => return *challenge,
        None => (None, HeaderMap::new()),
    };
    // A task of its own, so that a write is closed even if its client disconnects.
    let mut response =
        match tokio::spawn(async move { server.respond(request, visitor).await }).await {
            Ok(response) => response.unwrap_or_else(|error| error_response(&error)),
            Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        };
    response.headers_mut().extend(headers);
    response
        .headers_mut()
        .insert(header::X_CONTENT_TYPE_OPTIONS, header::HeaderValue::from_static("nosniff"));
    response
        .headers_mut()
        .insert(header::CACHE_CONTROL, header::HeaderValue::from_static("no-cache"));
    response
}

impl Server {
    fn check_access(&self, method: &str, operation: &str) -> Result<()> {
        let is_allowed = match self.access {
            AccessMode::ReadWrite => true,
            AccessMode::ReadOnly => method == "GET",
            AccessMode::WriteOnly => {
                method != "GET"
                    || matches!(operation, "GETFILESTATUS" | "LISTSTATUS" | "LISTSTATUS_BATCH")
            }
        };
        is_allowed.then_some(()).ok_or_else(|| {
            Class::AccessControl.with(format!("httpfs.access.mode does not allow {operation}"))
        })
    }

    async fn respond(&self, request: Request, visitor: Option<Visitor>) -> Result<Response> {
        let (head, body) = request.into_parts();
        // Hadoop's client authenticates with this method.
        if head.method == Method::OPTIONS {
            return Ok(StatusCode::OK.into_response());
        }
        let call = WebHdfsRequest::parse(head.uri.path(), head.uri.query().unwrap_or_default())?;
        let caller = self.caller(&call, &head, visitor).await?;
        let mut namespace = self.users.namespace(&caller.user);
        if let Some(ozone_http::Remote(address)) = head.extensions.get() {
            namespace = namespace.for_client_at(*address);
        }
        namespace.counts_children = call.operation.contains("STATUS");
        let (method, operation) = (head.method.as_str(), call.operation.as_str());
        if !operation.ends_with("DELEGATIONTOKEN") {
            self.check_access(method, operation)?;
        }
        let reply = match (method, operation) {
            ("GET", "GETDELEGATIONTOKEN")
            | ("PUT", "RENEWDELEGATIONTOKEN" | "CANCELDELEGATIONTOKEN") => {
                self.delegate(&caller, &call, &head).await?
            }
            ("GET", "OPEN") => {
                return Box::pin(data::open(&namespace, &self.memory, &call, &head)).await;
            }
            ("PUT", "CREATE") | ("POST", "APPEND") => {
                return Box::pin(data::write(&namespace, self, &call, &head, body)).await;
            }
            ("GET", "LISTSTATUS") => return Box::pin(metadata::list(namespace, call)).await,
            ("GET", _) => Box::pin(metadata::read(&namespace, &call, &head)).await?,
            _ => Box::pin(metadata::change(&namespace, method, &call)).await?,
        };
        Ok(reply.map_or_else(
            || StatusCode::OK.into_response(),
            |body| json_response(StatusCode::OK, &body),
        ))
    }
}

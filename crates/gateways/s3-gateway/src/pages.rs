//! The gateway's admin HTTP server (port 19878). It serves the endpoints that all daemons have, and
//! lets users with a Kerberos ticket create and revoke S3 secrets.

use std::sync::Arc;

use hadoop_auth::NameRules;
use http::{HeaderMap, StatusCode, header};
use om_proto::Status;
use ozone_client::{ClientError, OzoneClient};
use ozone_config::Configuration;
use ozone_http::axum::Extension;
use ozone_http::axum::extract::{Path, State};
use ozone_http::axum::response::{IntoResponse, Response};
use ozone_http::axum::routing::put;
use ozone_http::{Administrators, Bean, Callers, Daemon, HttpServer, Pages, Ports, Visitor};
use s3_identities::{Identities, is_unsupported};
use serde_json::json;

use crate::service::Service;

/// Starts the admin HTTP server. If its port is in use, a warning is logged and the gateway runs
/// without it.
///
/// # Errors
/// A setting is malformed.
pub async fn start(
    conf: &Configuration,
    host: &str,
    service: &Service,
) -> anyhow::Result<HttpServer> {
    let (settings, client) = (&service.settings.pages, service.own_client().clone());
    let Service { metrics, budgets, webhooks, .. } = service.clone();
    let registry = ozone_http::registry("S3Gateway", host);
    registry.register(move |records| {
        metrics.collect(records);
        budgets.collect(records);
        webhooks.collect(records);
    });
    let attributes = [
        ("Version", json!(ozone_http::version())),
        ("SoftwareVersion", json!(ozone_http::OZONE_VERSION)),
    ];
    let bean = Bean {
        name: "Hadoop:service=S3Gateway,name=S3GatewayInfo,component=ServerRuntime".to_owned(),
        modeler: "org.apache.hadoop.ozone.s3.Gateway",
        attributes: attributes.into_iter().map(|(key, value)| (key.to_owned(), value)).collect(),
    };
    let om = client.om().clone();
    let check = move || {
        let om = om.clone();
        async move { om.check_leader().await }
    };
    let daemon = Daemon {
        title: "S3 Gateway",
        conf: Arc::new(conf.clone()),
        registry,
        beans: Arc::new(move || vec![bean.clone()]),
        readiness: ozone_http::health::shared_probe(check),
    };
    let is_open = conf.boolean("ozone.s3g.secret.http.enabled", false)?;
    let secrets = Secrets {
        admins: is_open.then(|| Administrators::of_s3(conf)).transpose()?,
        names: NameRules::read(conf)?,
        client,
    };
    // Several gateways may share a host, so a port conflict here must not prevent serving S3.
    let ports = Ports::open(settings).await.unwrap_or_else(|error| {
        tracing::warn!("failed to open the admin HTTP port; this gateway has no metrics or health endpoints (check ozone.s3g.webadmin.http-address): {error:#}");
        Ports::default()
    });
    Ok(HttpServer::serve(ports, settings, daemon, secrets.routes()))
}

struct Secrets {
    /// The S3 administrators, who may manage other users' secrets; `None` if the endpoint is
    /// disabled.
    admins: Option<Administrators>,
    names: NameRules,
    client: OzoneClient,
}

type Caller = Option<Extension<Visitor>>;

impl Secrets {
    fn routes(self) -> Pages {
        let own = put(async |State(this): State<Arc<Self>>, caller: Caller, headers: HeaderMap| {
            this.make(caller, None, &headers).await
        })
        .delete(async |State(this): State<Arc<Self>>, caller: Caller| {
            this.revoke(caller, None).await
        });
        let of_others = put(
            async |State(this): State<Arc<Self>>,
                   Path(user): Path<String>,
                   caller: Caller,
                   headers: HeaderMap| {
                this.make(caller, Some(user), &headers).await
            },
        )
        .delete(
            async |State(this): State<Arc<Self>>, Path(user): Path<String>, caller: Caller| {
                this.revoke(caller, Some(user)).await
            },
        );
        let this = Arc::new(self);
        Pages::one("/secret", Callers::Users, own.with_state(this.clone())).merge(Pages::one(
            "/secret/{user}",
            Callers::Users,
            of_others.with_state(this),
        ))
    }

    /// Returns the user whose secret the request is for. Only an S3 administrator may name another
    /// user.
    async fn owner(&self, caller: Caller, user: Option<String>) -> Result<String, Box<Response>> {
        let Some(admins) = &self.admins else {
            let text = "S3 Secret endpoint is disabled.";
            return Err(Box::new((StatusCode::BAD_REQUEST, text).into_response()));
        };
        let Some(Extension(caller)) = caller else {
            let text = "access denied: the S3 secret endpoint requires Kerberos authentication; set ozone.security.http.kerberos.enabled and ozone.s3g.http.auth.type\n";
            return Err(Box::new((StatusCode::FORBIDDEN, text).into_response()));
        };
        if let Some(issued) = caller.key_issued_ms {
            let checked = self.client.check_key_file(&caller.principal, issued).await;
            checked.map_err(|error| Box::new(error_page(&error)))?;
        }
        let Some(user) = user else { return Ok(caller.principal) };
        let is_own = user == caller.principal
            || self.names.short(&user).is_ok_and(|name| name == caller.name);
        if is_own || admins.is_admin(&caller.name).await && !self.is_disabled(&caller).await? {
            return Ok(user);
        }
        let text = format!(
            "access denied: {} is not an S3 administrator (ozone.s3.administrators)\n",
            caller.name
        );
        Err(Box::new((StatusCode::FORBIDDEN, text).into_response()))
    }

    /// The OM cannot reject a disabled administrator by itself, because these requests reach it as the gateway's.
    async fn is_disabled(&self, caller: &Visitor) -> Result<bool, Box<Response>> {
        for name in [&caller.name, &caller.principal] {
            match Identities(&self.client).user(name).await {
                Ok((user, _)) if user.is_disabled => return Ok(true),
                Err(error)
                    if error.status() != Some(Status::AccessIdNotFound)
                        && !is_unsupported(&error) =>
                {
                    return Err(Box::new(error_page(&error)));
                }
                _ => {}
            }
        }
        Ok(false)
    }

    async fn make(&self, caller: Caller, user: Option<String>, headers: &HeaderMap) -> Response {
        let user = match self.owner(caller, user).await {
            Ok(user) => user,
            Err(rejection) => return *rejection,
        };
        let made = match self.client.get_s3_secret(&user).await {
            Ok(made) => made,
            Err(error) => return error_page(&error),
        };
        let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
        if accepted.is_some_and(|accepted| accepted.contains("json")) {
            let body = json!({ "awsSecret": made.secret, "awsAccessKey": made.access_id });
            return ([(header::CONTENT_TYPE, "application/json")], body.to_string())
                .into_response();
        }
        let escaped = made.access_id.replace('&', "&amp;").replace('<', "&lt;");
        let body = format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\" standalone=\"yes\"?><S3Secret><awsSecret>{}</awsSecret><awsAccessKey>{escaped}</awsAccessKey></S3Secret>",
            made.secret
        );
        ([(header::CONTENT_TYPE, "application/xml")], body).into_response()
    }

    async fn revoke(&self, caller: Caller, user: Option<String>) -> Response {
        let user = match self.owner(caller, user).await {
            Ok(user) => user,
            Err(rejection) => return *rejection,
        };
        match self.client.revoke_s3_secret(&user).await {
            Ok(()) => StatusCode::OK.into_response(),
            Err(error) => error_page(&error),
        }
    }
}

fn error_page(error: &ClientError) -> Response {
    let code = match error.status() {
        Some(Status::S3SecretAlreadyExists) => StatusCode::BAD_REQUEST,
        Some(Status::S3SecretNotFound) => StatusCode::NOT_FOUND,
        Some(Status::PermissionDenied | Status::UserMismatch) => StatusCode::FORBIDDEN,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    let name =
        error.status().map_or_else(|| error.to_string(), |status| status.as_str_name().to_owned());
    (code, name).into_response()
}

//! `ozone httpfs`: the port of the WebHDFS gateway.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use hadoop_rpc::proxy_user::ProxyUsers;
use ozone_config::Configuration;
use ozone_http::axum::Router;
use ozone_http::{HttpServer, Limits, Ports};

use crate::security::Security;
use crate::settings::{self, View};
use crate::users::Users;
use crate::{pages, webhdfs};

const LIMITS: Limits = Limits {
    connections: 1024,
    idle: Duration::from_secs(60),
    buffer: 256 << 10,
    drain: Duration::from_secs(5),
};

/// A running gateway for `webhdfs://`.
pub struct HttpFs(HttpServer);

impl HttpFs {
    /// Opens port 14000, which also has the web pages.
    ///
    /// # Errors
    /// A setting is wrong, or the port is taken.
    pub async fn start(conf: &Configuration) -> anyhow::Result<Self> {
        let conf = &settings::with_httpfs_site(conf)?;
        let security = Security::read(conf, settings::HTTPFS_PRINCIPAL, settings::HTTPFS_KEYTAB)?;
        let settings = settings::HttpFs::read(conf, security.is_some())?;
        let users = Users::new(conf, View::read(conf)?, security.as_ref())?;
        let daemon = pages::daemon(conf, ("HttpFS", "HttpFS Gateway"), users.client.clone());
        let server = webhdfs::Server {
            users,
            proxy_users: ProxyUsers::from_conf(conf)?,
            access: settings.access,
            guard: settings.http.guard.clone(),
        };
        let files = settings.http.reject_other_sites(webhdfs::routes(Arc::new(server)));
        let router = files.merge(daemon.router(&settings.http, Router::new()));
        let ports =
            Ports::open(&settings.http).await.context("failed to open the port of HttpFS")?;
        Ok(Self(HttpServer::serve_router(ports, router, LIMITS)))
    }

    /// The address for `webhdfs://`.
    pub fn address(&self) -> Option<SocketAddr> {
        self.0.address()
    }

    /// Closes the port and finishes the requests in progress.
    pub async fn shutdown(self) {
        self.0.shutdown().await;
    }
}

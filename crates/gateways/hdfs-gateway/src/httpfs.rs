//! `ozone httpfs`: the port of the WebHDFS gateway.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use hadoop_rpc::proxy_user::ProxyUsers;
use ozone_config::Configuration;
use ozone_gateway::{Heartbeats, Kind};
use ozone_http::{HttpServer, Limits, Pages, Ports};

use crate::host::Host;
use crate::memory::Memory;
use crate::security::Security;
use crate::settings::{self, View};
use crate::users::Users;
use crate::{pages, webhdfs};

const LIMITS: Limits = Limits {
    connections: 4096,
    idle: Duration::from_secs(60),
    buffer: 256 << 10,
    drain: Duration::from_secs(5),
};

/// A running gateway for `webhdfs://`.
pub struct HttpFs {
    server: HttpServer,
    heartbeats: Option<Heartbeats>,
}

impl HttpFs {
    /// Opens port 14000, which also has the web pages.
    ///
    /// # Errors
    /// A setting is wrong, or the port is taken.
    pub async fn start(conf: &Configuration) -> anyhow::Result<Self> {
        let conf = &settings::with_httpfs_site(conf)?;
        let security = Security::read(conf, settings::HTTPFS_PRINCIPAL, settings::HTTPFS_KEYTAB)?;
        let settings = settings::HttpFs::read(conf, security.is_some())?;
        let users = Users::new(conf, View::read(conf)?, security.as_ref(), &Host::Own)?;
        let daemon =
            pages::daemon(conf, ("HttpFS", "HttpFS Gateway"), users.client.clone(), || true);
        let (memory, om) = (Memory::new(conf, users.client.clone())?, users.client.om().clone());
        let counted = memory.clone();
        daemon.registry.register(move |records| counted.collect(records));
        let server = webhdfs::Server {
            memory,
            users,
            proxy_users: ProxyUsers::from_conf(conf)?,
            access: settings.access,
            guard: settings.http.guard.clone(),
        };
        let mut files = settings.http.reject_other_sites(webhdfs::routes(Arc::new(server)));
        if security.is_none() {
            files = ozone_http::strangers::reject(files);
        }
        let router = files.merge(daemon.router(&settings.http, Pages::default()));
        let ports =
            Ports::open(&settings.http).await.context("failed to open the port of HttpFS")?;
        if security.is_none() {
            ports.check_audience()?;
        }
        let address = ports.plain_address().or(ports.secure_address());
        anyhow::ensure!(
            address.is_some() || !conf.boolean("ozonide.httpfs.http.enabled", true)?,
            "no port is enabled: HTTPS is required, but ssl-server.xml has no keystore"
        );
        let heartbeats = address.map(|address| Heartbeats::start(&om, Kind::HttpFs, address));
        Ok(Self {
            server: HttpServer::serve_router(ports, router, LIMITS.of_gateway(conf)?),
            heartbeats,
        })
    }

    /// The address for `webhdfs://`.
    pub fn address(&self) -> Option<SocketAddr> {
        self.server.address()
    }

    /// Closes the port and finishes the requests in progress.
    pub async fn shutdown(self) {
        if let Some(heartbeats) = self.heartbeats {
            heartbeats.stop().await;
        }
        self.server.shutdown().await;
    }
}

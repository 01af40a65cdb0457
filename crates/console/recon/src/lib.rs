//! The web console, `ozone recon`. It is a client of the daemons and has no database.
//!
//! ```text
//!  browser ─► assets (HTML, CSS, ES modules)
//!          └► access ─► views, activity (/console/…) ─┬─► cluster: a cached snapshot ─► cluster-status, inventory (SCM), beans (/jmx)
//!  program ─► access ─► api (/api/v1/…) ──────────────┤            └─► traffic, forecast: histories; survey: all datanodes
//!                                                     └─► manager: the OM, as the console's user
//!  browser ─► access ─► volumes, quota, permissions, users, keys, roles ─► manager: the OM, as the visitor
//!  browser ─► objects (/console/s3/…) ─► relay ─► gateway: S3 requests under the credentials of the login
//!  browser ─► downloads, by ticket ─► gateway, or manager for a file outside S3
//! ```
//! The server builds no markup; the pages in `assets/` turn data into text nodes. The daemons are examined only while
//! requests arrive, apart from one sample of the OM's counters and the used space a minute. Start reading at [`Console::start`].

mod access;
mod activity;
mod api;
mod assets;
mod beans;
mod cache;
mod cluster;
mod downloads;
mod forecast;
mod gateway;
mod guards;
mod inventory;
mod keys;
mod local;
mod login;
mod manager;
mod objects;
mod permissions;
mod quota;
mod relay;
mod reply;
mod report_port;
mod roles;
mod sessions;
mod settings;
mod survey;
mod traffic;
mod users;
mod views;
mod volumes;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use ozone_config::Configuration;
use ozone_gateway::MemoryBudget;
use ozone_http::axum::Router;
use ozone_http::axum::middleware::{from_fn_with_state, map_response};
use ozone_http::health::{self, Readiness};
use ozone_http::{Bean, Daemon, HttpServer, Limits, Ports};
use tokio::task::JoinSet;

use crate::access::{Access, Scope};
use crate::cluster::Cluster;
use crate::login::Logins;

const LIMITS: Limits = Limits {
    // Each upload and download holds one for as long as it takes.
    connections: 4096,
    idle: Duration::from_secs(30),
    buffer: 64 << 10,
    drain: Duration::from_secs(1),
};

/// When the console begins to sample the counters for its charts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Sampling {
    /// The first visitor finds a history.
    FromStart,
    /// The console sends no request until a page is opened.
    FromFirstVisit,
}

/// A running console.
pub struct Console {
    server: HttpServer,
    /// Dropping it ends the sampling.
    sampler: JoinSet<()>,
    report_port: Option<hadoop_rpc::server::RpcServer>,
}

impl Console {
    /// Opens port 9888. The cluster need not be running.
    ///
    /// # Errors
    /// A setting is wrong, the port is taken, or it would serve the network without authentication.
    pub async fn start(conf: &Configuration, sampling: Sampling) -> anyhow::Result<Self> {
        let host = ozone_daemon::host_name();
        let http = settings::http(conf)?;
        let cluster = Arc::new(Cluster::new(settings::logged_in(conf, &host)?)?);
        let logins = Arc::new(Logins::new(conf, &http, &host, Arc::clone(&cluster))?);
        let access = Arc::new(Access::new(conf, &http, Arc::clone(&logins), Arc::clone(&cluster))?);
        let budget = downloads::budget(conf)?;
        let scoped = |scope: Scope, pages: Router<Arc<Cluster>>| {
            api::add_routes(Router::new().nest("/console", pages), scope)
                .with_state(Arc::clone(&cluster))
                .route_layer(from_fn_with_state((Arc::clone(&access), scope), access::check))
        };
        let delegated = volumes::routes()
            .merge(permissions::routes())
            .merge(users::routes())
            .merge(keys::routes())
            .merge(roles::routes())
            .merge(quota::routes());
        let router = scoped(Scope::Cluster, views::routes().merge(activity::routes()))
            .merge(scoped(Scope::Catalog, activity::catalog_routes()))
            .merge(scoped(Scope::Delegated, delegated))
            .merge(scoped(Scope::Own, keys::own_routes()))
            .merge(login::routes(Arc::clone(&access)))
            .merge(quota::volume_route(Arc::clone(&access), Arc::clone(&cluster)))
            .merge(downloads::routes(Arc::clone(&access), Arc::clone(&cluster), budget.clone()))
            .merge(objects::routes(logins))
            .route_layer(from_fn_with_state(Arc::clone(&access), access::check_host))
            .merge(assets::routes())
            .layer(map_response(reply::protect))
            .fallback_service(
                daemon(conf, &host, budget)
                    .router(&http, ozone_http::Pages::default())
                    .layer(from_fn_with_state(access, access::check_instrumentation)),
            );
        let ports = Ports::open(&http).await.context("failed to open the port of the console")?;
        if http.guard.is_none() {
            cluster.guards.excuse(ports.check_audience()).await?;
        }
        let report_port = match ports.plain_address().or(ports.secure_address()) {
            Some(address) => report_port::open(conf, address.ip()).await,
            None => None,
        };
        let mut sampler = JoinSet::new();
        sampler.spawn(async move { cluster.keep_sampling(sampling).await });
        Ok(Self { server: HttpServer::serve_router(ports, router, LIMITS), sampler, report_port })
    }

    /// Where it listens for HTTP; `None` when that is switched off.
    pub fn address(&self) -> Option<SocketAddr> {
        self.server.address()
    }

    /// The address for a browser, with HTTPS if that is open.
    pub fn url(&self) -> Option<String> {
        let secure = self.server.secure_address().map(|address| format!("https://{address}/"));
        secure.or_else(|| Some(format!("http://{}/", self.address()?)))
    }

    /// Closes the port and finishes the requests in progress.
    pub async fn shutdown(mut self) {
        self.sampler.abort_all();
        if let Some(server) = self.report_port {
            server.shutdown().await;
        }
        self.server.shutdown().await;
    }
}

/// The endpoints that every daemon has. The console is ready without the cluster, because it is needed most when that is down.
fn daemon(conf: &Configuration, host: &str, budget: MemoryBudget) -> Daemon {
    let registry = ozone_http::registry("Recon", host);
    registry.register(move |records| budget.collect("data", records));
    let bean = Bean {
        name: "Hadoop:service=Recon,name=ReconInfo,component=ServerRuntime".to_owned(),
        modeler: "Recon",
        attributes: [("Version".to_owned(), ozone_http::version().into())].into_iter().collect(),
    };
    Daemon {
        title: "Console",
        conf: Arc::new(conf.clone()),
        registry,
        beans: Arc::new(move || vec![bean.clone()]),
        readiness: health::probe(|| Readiness::from(Ok("serving".to_owned()))),
    }
}

//! The S3 gateway. An S3 bucket is a bucket of the Ozone volume `s3v`, and an object is a key.
//!
//! ```text
//!  HTTP ─► authentication, chunked bodies ────► adapter and s3s ──────► objects, buckets, uploads, listings
//!                                                                          └─► ozone-client, on behalf of the caller
//! ```
//! * No part of a request is ignored: an unsupported feature is rejected with 501 before anything
//!   is changed (`http/adapter.rs`).
//! * Data is streamed in both directions. An upload is verified against its declared length and
//!   checksums before the object becomes visible.
//! * With access control, signatures are verified, and an access key stands for a user or a role
//!   (`authn/signing_keys.rs`). Without it, as in Java Ozone without security, the access key is the
//!   user's name, and only the trusted networks are served.
//! * All requests are authorized in one place (`authz/admission.rs`).
//!
//! Start reading at [`Gateway`], then `http/server.rs` and `service.rs`.

mod api;
mod audit;
mod authn;
mod authz;
mod http;
mod iam;
mod invocation;
mod metrics;
mod notify;
mod pages;
pub mod parsers;
mod resource;
mod service;
mod settings;
mod sse;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use hdds_client::security::{SecuritySettings, Service as Daemon};
use hdds_client::{Datanodes, Transport};
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::Configuration;
use ozone_daemon::audit::AuditLog;
use ozone_daemon::host_name;
use ozone_gateway::{GuardKeeper, GuardWatch, Heartbeats, Kind};
use ozone_http::{HttpServer, Limits, Ports};

pub use s3_authz::POLICY as BUCKET_POLICY;

pub use crate::api::documents::GatewayRules;
pub use crate::authz::explain;
use crate::http::server::Server;
use crate::notify::webhooks::Webhooks;
use crate::sse::master_keys::KeyProvider;
use metrics::Metrics;
use service::Service;
use settings::Settings;

/// The configuration with which the gateway logs in to the OM.
///
/// # Errors
/// Its principal or key is not configured.
pub fn logged_in(conf: &Configuration) -> anyhow::Result<Configuration> {
    Ok(SecuritySettings::logged_in(conf, Daemon::S3Gateway, &host_name())?)
}

/// The connection limits of the S3 port. S3 clients keep many connections open, and some are slow.
const LIMITS: Limits = Limits {
    connections: 10_000,
    idle: Duration::from_secs(60),
    buffer: 400 << 10,
    drain: Duration::from_secs(10),
};

/// A running gateway.
pub struct Gateway {
    address: SocketAddr,
    secure_address: Option<SocketAddr>,
    server: HttpServer,
    pages: HttpServer,
    webhooks: Arc<Webhooks>,
    heartbeats: Heartbeats,
    guards: GuardKeeper,
    datanodes: Datanodes,
    is_secure: bool,
}

impl Gateway {
    /// Starts the gateway on its S3 port (9878 by default) and its admin port.
    ///
    /// # Errors
    /// A setting is invalid, the S3 port is in use, or `ozone.s3g.http.enabled` is false.
    pub async fn start(conf: &Configuration) -> anyhow::Result<Self> {
        let settings = Settings::read(conf)?;
        let conf = &logged_in(conf)?;
        let ports = Ports::open(&settings.http).await?;
        let secure_address = ports.secure_address();
        let Some(address) = ports.plain_address().or(secure_address) else {
            anyhow::bail!(
                "failed to start the S3 gateway: no port is enabled. Either ozone.s3g.http.enabled is false, or ozone.http.policy requires HTTPS and ssl-server.xml has no keystore"
            );
        };
        let client = OzoneClient::new(conf, &OmAddress::default())?;
        client.om().stay_with_first_cluster();
        client.om().set_pipeline_timeout(http::errors::PIPELINE_TIMEOUT);
        let (guards, is_secure) = (GuardWatch::new(client.clone(), conf)?, settings.is_secure);
        if !is_secure {
            guards.excuse(ports.check_audience()).await?;
        }
        let host = address.ip().to_string();
        let audit = AuditLog::open(conf, "s3g", "S3GAudit", &host)?;
        let metrics = Arc::new(Metrics::new());
        let webhooks = Webhooks::start(conf)?;
        let service = Service::new(
            client,
            settings,
            guards.clone(),
            KeyProvider::load(conf)?,
            audit.clone(),
            metrics,
            webhooks,
        );
        let pages = pages::start(conf, &host_name(), &service).await;
        let pages = pages.context("failed to start the admin HTTP server of the S3 gateway")?;
        let (webhooks, om) = (Arc::clone(&service.webhooks), service.own_client().om().clone());
        let datanodes = service.own_client().datanodes().clone();
        let http_server = Arc::new(Server::new(service, audit)?);
        let server =
            HttpServer::serve_router(ports, http_server.router(), LIMITS.of_gateway(conf)?);
        let heartbeats =
            Heartbeats::advertising(&om, Kind::S3, address, guards.advertisement(is_secure), false);
        Ok(Self {
            address,
            secure_address,
            server,
            pages,
            webhooks,
            heartbeats,
            guards: guards.keep_stored(),
            datanodes,
            is_secure,
        })
    }

    /// Makes it prefer the replicas of the datanode `uuid`, which runs in this process, and read them over `transport`.
    pub fn read_locally(&self, uuid: String, transport: Arc<dyn Transport>) {
        self.datanodes.set_local(uuid, transport);
    }

    /// The address of the S3 port: the HTTP one, or the HTTPS one if only that is open.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address of the S3 port for HTTPS, if it is open.
    pub fn secure_address(&self) -> Option<SocketAddr> {
        self.secure_address
    }

    /// Stores its setting in the cluster now, and then learns the guards.
    ///
    /// # Errors
    /// No Ozone Manager has responded.
    pub async fn exchange_guards(&self) -> Result<(), ozone_client::ClientError> {
        self.guards.watch.store().await;
        self.guards.watch.current().await.map(drop)
    }

    /// Whether the gateway requires access keys that the OM knows, and verifies their signatures.
    pub fn checks_keys(&self) -> bool {
        self.is_secure || self.guards.watch.known().access_control
    }

    /// Stops accepting requests, and waits for those in progress.
    pub async fn shutdown(self) {
        tokio::join!(self.heartbeats.stop(), self.server.shutdown());
        self.webhooks.shutdown().await;
        self.pages.shutdown().await;
    }
}

//! The HTTP port of a daemon: what an operator, a browser and Prometheus ask.
//!
//! ```text
//!  listener (bounded connections, header timeout) ─► axum Router
//!     /  /conf  /jmx  /prom  /logLevel  /stacks      the same on every daemon
//!     /health/live  /health/ready                    likewise, without authentication
//!     + routes of the daemon (/health/diagnosis; OM: /serviceList)
//! ```
//! Paths, parameters, headers and shapes are those of Ozone's `BaseHttpServer` and its servlets, so that
//! dashboards, `ozone daemonlog` and scripts work unchanged. Answers are made off the async runtime where
//! they read files or databases. Start reading at [`HttpServer`], [`Daemon`] and [`Pages`].

pub mod checkpoint;
mod client;
pub mod cluster;
mod conf;
pub mod cross_site;
pub mod diagnosis;
pub mod digests;
mod guard;
pub mod health;
mod https;
mod jmx;
mod log_level;
mod page;
mod pages;
mod prom;
mod query;
mod redact;
pub mod rivals;
mod server;
mod settings;
mod stacks;
pub mod strangers;
pub mod suspension;
#[cfg(test)]
mod tests;
pub mod unread_body;

use std::sync::Arc;

pub use axum;
use axum::Router;
pub use client::{HttpClient, PageClient, http_client, http_client_with};
pub use guard::{Guard, Visitor};
pub use hadoop_groups::Administrators;
pub use https::{Https, Policy};
use ozone_config::Configuration;
use ozone_metrics::Registry;
pub use ozone_transport::Audience;
pub use pages::{Callers, Pages};
pub use server::{HttpServer, Limits, OverTls, Ports, Remote};
pub use settings::{AuthKeys, BindAddress, HttpKeys, HttpSettings};

/// A bean of `/jmx` that is no record of metrics, e.g. `…,name=OzoneManagerInfo,component=ServerRuntime`.
#[derive(Clone, Debug)]
pub struct Bean {
    /// The JMX object name.
    pub name: String,
    /// The class name reported as `modelerType`.
    pub modeler: &'static str,
    /// Attributes in order.
    pub attributes: serde_json::Map<String, serde_json::Value>,
}

/// Makes the daemon's own beans.
pub type Beans = Arc<dyn Fn() -> Vec<Bean> + Send + Sync>;

/// The state of a daemon that its HTTP endpoints expose.
#[derive(Clone)]
pub struct Daemon {
    /// The display name, such as `Ozone Manager`.
    pub title: &'static str,
    /// The configuration shown at `/conf`.
    pub conf: Arc<Configuration>,
    /// The metrics shown at `/prom` and `/jmx`.
    pub registry: Arc<Registry>,
    /// The daemon's JMX beans. The first is also shown on `/`.
    pub beans: Beans,
    /// The probe behind `/health/ready`.
    pub readiness: health::Probe,
}

impl Daemon {
    /// The beans whose names match a pattern, as the page `/jmx` shows them. May read from disk.
    pub fn beans_like(&self, pattern: &str) -> serde_json::Value {
        jmx::query(self, pattern)
    }

    /// The common pages and `own`, each behind the check of its callers.
    pub fn router(self, settings: &HttpSettings, own: Pages) -> Router {
        page::routes(&self)
            .merge(prom::routes(&self, settings))
            .merge(conf::routes(&self, settings))
            .merge(jmx::routes(&self))
            .merge(log_level::routes())
            .merge(stacks::routes())
            .merge(health::routes(self.readiness))
            .merge(own)
            .into_router(settings)
            .layer(axum::middleware::map_response(page::common_headers))
    }
}

/// A registry that knows the process, for a daemon whose beans name `service`.
pub fn registry(service: &str, host: &str) -> Arc<Registry> {
    let registry = Registry::new(service, host);
    let process = ozone_metrics::Process::default();
    registry.register(move |records| process.collect(records));
    registry
}

/// Returns the version that beans report: Ozone's, followed by Ozonide's.
pub fn version() -> String {
    format!("{OZONE_VERSION}, Ozonide {}", env!("CARGO_PKG_VERSION"))
}

/// The version of Apache Ozone that this software is compatible with.
pub const OZONE_VERSION: &str = "2.2.0";

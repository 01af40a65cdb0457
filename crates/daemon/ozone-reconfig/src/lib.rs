//! `ReconfigureProtocol`: a daemon rereads its site files and applies the properties that it can change while it runs.
//!
//! ```text
//!  Client ─► Server ─► reload the files ─► compare ─► Reconfigurable::read ─► Reconfigurable::apply
//!                └─► status: old value, new value and error of each changed property
//! ```
//! Invariant: a property whose new value is rejected keeps its old value; the other properties still change.

mod client;
mod interval;
mod rounds;
mod server;
mod task;

use hadoop_rpc::server::CallContext;
use ozone_config::Configuration;

pub use client::Client;
pub use interval::Interval;
pub use rounds::Rounds;
pub use server::Server;

/// Name of the protocol in RPC headers.
pub const PROTOCOL: &str = "org.apache.hadoop.hdds.protocol.ReconfigureProtocol";

/// A daemon with reconfigurable properties (`ReconfigurationHandler`).
pub trait Reconfigurable: Send + Sync + 'static {
    /// `OM`, `SCM` or `DN`.
    const NAME: &'static str;
    /// The reconfigurable properties.
    const PROPERTIES: &'static [Property];
    /// Their parsed values.
    type Values;

    /// Whether the caller may use the protocol: an administrator, or anybody where callers are not authorized.
    fn allows(&self, context: &CallContext) -> impl Future<Output = bool> + Send;

    /// Parses and validates the properties, without any effect.
    ///
    /// # Errors
    /// A value is malformed, or conflicts with another one.
    fn read(&self, conf: &Configuration) -> anyhow::Result<Self::Values>;

    /// Puts into effect the values that [`Self::read`] returned for `conf`.
    fn apply(&self, values: Self::Values, conf: &Configuration);
}

/// A reconfigurable property.
#[derive(Clone, Copy, Debug)]
pub struct Property {
    key: &'static str,
    is_positive: bool,
}

impl Property {
    /// A property that takes any value that the daemon accepts at its start.
    pub const fn any(key: &'static str) -> Self {
        Self { key, is_positive: false }
    }

    /// A number or duration for which 0 is rejected: it would stall a service, or make it spin.
    pub const fn positive(key: &'static str) -> Self {
        Self { key, is_positive: true }
    }
}

//! What Ozonide adds to the client protocol for gateways: their heartbeats, and the log index of their changes.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use crate::schemas::gateways::Logged;
pub use crate::schemas::gateways::{Gateway, Gateways, Kind, Member, Release};

/// The RPC method that takes a [`Gateway`], and returns [`Gateways`] with the members. Every Ozone Manager serves these methods, whatever its role.
pub const HEARTBEAT: &str = "gatewayHeartbeat";
/// The RPC method that returns [`Gateways`].
pub const LIST: &str = "listGateways";
/// The RPC method that removes the gateways that are not running.
pub const FORGET: &str = "forgetGateways";
/// The time between two heartbeats.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
const SILENCE_MS_MAX: u64 = 15_000;

impl Gateway {
    /// Describes a gateway that listens on `bound`. A wildcard address is replaced by `host`.
    pub fn new(kind: Kind, host: String, bound: SocketAddr) -> Self {
        let address = if bound.ip().is_unspecified() {
            format!("{host}:{}", bound.port())
        } else {
            bound.to_string()
        };
        Self { kind: kind.into(), host, address, ..Self::default() }
    }

    /// The kind, host and address, which identify the gateway across restarts.
    pub fn id(&self) -> (i32, String, String) {
        (self.kind, self.host.clone(), self.address.clone())
    }

    /// Whether the gateway has not stopped, and has sent a heartbeat recently.
    pub fn is_running(&self) -> bool {
        !self.is_stopped && self.silence_ms <= SILENCE_MS_MAX
    }
}

impl Member {
    /// The member `node` at `address`.
    pub fn new(node: String, address: String) -> Self {
        Self { node, address }
    }
}

/// Appends the log index of its request to an encoded `OMResponse`. Clients that do not know the field skip it.
pub fn with_log_index(response: &[u8], index: u64) -> Bytes {
    [response, &Logged { index: Some(index) }.encode_to_vec()].concat().into()
}

/// The log index in an encoded `OMResponse`. Only the logged requests of S3 users have one, and none under Java Ozone.
pub fn log_index(response: &[u8]) -> Option<u64> {
    Logged::decode(response).ok()?.index
}

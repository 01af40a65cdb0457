//! What Ozonide adds to the client protocol for gateways: their heartbeats, and the log index of their changes.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use prost::{Enumeration, Message};

/// The RPC method that takes a [`Gateway`], and returns [`Gateways`] with the members. Every Ozone Manager serves these methods, whatever its role.
pub const HEARTBEAT: &str = "gatewayHeartbeat";
/// The RPC method that returns [`Gateways`].
pub const LIST: &str = "listGateways";
/// The RPC method that removes the gateways that are not running.
pub const FORGET: &str = "forgetGateways";
/// The time between two heartbeats.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
const SILENCE_MS_MAX: u64 = 15_000;

/// The protocol that a gateway serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
#[non_exhaustive]
pub enum Kind {
    /// One of a later release.
    Unknown = 0,
    /// `ozone s3g`.
    S3 = 1,
    /// `ozone hdfs`.
    Hdfs = 2,
    /// `ozone httpfs`.
    HttpFs = 3,
    /// `ozone nbd`.
    Nbd = 4,
}

/// A gateway as an Ozone Manager knows it.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Gateway {
    /// What it serves.
    #[prost(enumeration = "Kind", tag = "1")]
    pub kind: i32,
    /// The name of its machine.
    #[prost(string, tag = "2")]
    pub host: String,
    /// Where it serves clients, as `host:port`.
    #[prost(string, tag = "3")]
    pub address: String,
    /// It was shut down in order.
    #[prost(bool, tag = "4")]
    pub is_stopped: bool,
    /// The time since its last heartbeat.
    #[prost(uint64, tag = "5")]
    pub silence_ms: u64,
    /// What the other gateways of its kind need to know about it.
    #[prost(bytes = "vec", tag = "6")]
    pub advertisement: Vec<u8>,
}

impl Gateway {
    /// One that listens on `bound`.
    pub fn new(kind: Kind, host: String, bound: SocketAddr) -> Self {
        let address = if bound.ip().is_unspecified() {
            format!("{host}:{}", bound.port())
        } else {
            bound.to_string()
        };
        Self { kind: kind.into(), host, address, ..Self::default() }
    }

    /// What stays the same when it restarts.
    pub fn id(&self) -> (i32, String, String) {
        (self.kind, self.host.clone(), self.address.clone())
    }

    /// Whether it sends heartbeats.
    pub fn is_running(&self) -> bool {
        !self.is_stopped && self.silence_ms <= SILENCE_MS_MAX
    }
}

/// The response to [`LIST`] and [`HEARTBEAT`].
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Gateways {
    /// Those that have reported since the Ozone Manager started.
    #[prost(message, repeated, tag = "1")]
    pub gateways: Vec<Gateway>,
    /// The voting Ozone Managers. One may have been added since the gateway read its configuration.
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

/// An Ozone Manager of the service.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Member {
    /// Its node id.
    #[prost(string, tag = "1")]
    pub node: String,
    /// Its RPC port, as `host:port`.
    #[prost(string, tag = "2")]
    pub address: String,
}

impl Member {
    /// The member `node` at `address`.
    pub fn new(node: String, address: String) -> Self {
        Self { node, address }
    }
}

/// A further field of `OMResponse`.
#[derive(Message)]
struct Logged {
    #[prost(uint64, optional, tag = "1900")]
    index: Option<u64>,
}

/// Appends the log index of its request to an encoded `OMResponse`. Clients that do not know the field skip it.
pub fn with_log_index(response: &[u8], index: u64) -> Bytes {
    [response, &Logged { index: Some(index) }.encode_to_vec()].concat().into()
}

/// The log index in an encoded `OMResponse`. Only the logged requests of S3 users have one, and none under Java Ozone.
pub fn log_index(response: &[u8]) -> Option<u64> {
    Logged::decode(response).ok()?.index
}

//! Connections to other servers, one per address and lane.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ozone_transport::{Channel, Dialer};
use parking_lot::Mutex;
use tonic::transport::Endpoint;

use crate::exception::Exception;

/// Bytes that may be in flight on a stream before the receiver has read them.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 16 << 20;
/// The HTTP/2 window of a connection, in bytes. It is large so that one stalled stream cannot block
/// the others.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 512 << 20;
/// How long a connection attempt may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval of HTTP/2 keepalive pings. gRPC-Java permits one ping in 5 minutes and disconnects
/// a client that sends more.
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(330);
/// A probe without an answer for this long ends the connection.
pub(crate) const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// TCP keepalive, which gRPC's ping limit does not affect: idle time, probe interval and probe
/// count.
const PROBE_AFTER: Duration = Duration::from_secs(60);
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
const PROBES_MAX: u32 = 3;

/// What a connection carries. Heartbeats have their own so that bulk entries do not delay them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Lane {
    /// Requests and entries.
    Data,
    /// Heartbeats and votes.
    Heartbeat,
}

/// Connections, opened on first use, shared by all groups. Clones share them.
#[derive(Clone, Default)]
pub struct Channels {
    open: Arc<Mutex<HashMap<(String, Lane), Channel>>>,
    dialer: Dialer,
}

impl Channels {
    /// Creates a pool that connects through `dialer`. The default pool uses no TLS.
    pub fn new(dialer: Dialer) -> Self {
        Self { open: Arc::default(), dialer }
    }

    /// Returns the lazily connected channel to `address` ("host:port").
    ///
    /// # Errors
    /// The address is invalid.
    pub fn get(&self, address: &str, lane: Lane) -> Result<Channel, Exception> {
        let mut open = self.open.lock();
        if let Some(channel) = open.get(&(address.to_owned(), lane)) {
            return Ok(channel.clone());
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|e| Exception::illegal_argument(format!("address {address:?}: {e}")))?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .tcp_keepalive(Some(PROBE_AFTER))
            .tcp_keepalive_interval(Some(PROBE_INTERVAL))
            .tcp_keepalive_retries(Some(PROBES_MAX))
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT);
        let channel = self.dialer.channel(&endpoint);
        open.insert((address.to_owned(), lane), channel.clone());
        Ok(channel)
    }

    /// Forgets the connections to an address; users that hold one keep it.
    pub fn forget(&self, address: &str) {
        self.open.lock().retain(|(at, _), _| at != address);
    }
}

//! Incoming and outgoing gRPC connections, with or without TLS.
//!
//! ```text
//!  TcpListener ─► connections ─► protect ─► tonic's server        Dialer ─► tonic's channel
//!                                   ▲                               ▲
//!                                   └── Credentials: key and trust ─┘   replaced while connections are open
//! ```
//! As in Java Ozone, daemons accept any peer whose certificate chains to a root of the cluster.
//! Clients also verify the server's host name. On a long link, a connection with bulk data becomes a bond of several.

mod accept;
mod addressee;
mod bond;
mod chain;
mod channel;
mod credentials;
mod dial;
mod listener;
mod pieces;
pub mod resolver;
mod server;
mod trust_store;
mod yielding;

pub use accept::{Connection, connections, protect, secured};
pub use addressee::Addressee;
pub use bond::Accepted;
pub use channel::{Channel, forget_details};
pub use credentials::{Credentials, Peers, certificates};
pub use dial::{Dialer, Duplex, Trust};
pub use listener::{BoundAddress, Listener, connections_max, follow_host};
pub use rustls;
pub use server::server;
pub use yielding::FRAME_BYTES_MAX;

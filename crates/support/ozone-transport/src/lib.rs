//! Incoming and outgoing gRPC connections, with or without TLS.
//!
//! ```text
//!  TcpListener ─► connections ─► protect ─► tonic's server        Dialer ─► tonic's channel
//!                                   ▲                               ▲
//!                                   └── Credentials: key and trust ─┘   replaced while connections are open
//! ```
//! Each port has an [`Audience`]. Daemons accept a peer whose certificate chains to a root of the cluster, and has the role that the port is for.
//! Clients also verify the server's host name. On a long link, a connection with bulk data becomes a bond of several.

mod accept;
mod addressee;
mod audience;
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
pub use audience::Audience;
pub use bond::Accepted;
pub use channel::{Channel, forget_details};
pub use credentials::{Credentials, Peers, certificates};
pub use dial::{Dialer, Duplex, Trust};
pub use listener::{BoundAddress, Listener, connections_max, default_bind_host, follow_host};
pub use rustls;
pub use server::server;
pub use yielding::FRAME_BYTES_MAX;

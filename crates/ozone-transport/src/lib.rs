//! Connections of gRPC ports and to them, plain or with TLS.
//!
//! ```text
//!  TcpListener ─► connections ─► protect ─► tonic's server        Dialer ─► tonic's channel
//!                                   ▲                               ▲
//!                                   └── Credentials: key and trust ─┘   replaced while connections are open
//! ```
//! Whoever holds a certificate below a root of the cluster is one of its daemons; that is all that daemons ask of each other,
//! as Java's do. Clients also want the name that they dialled.

mod accept;
mod addressee;
mod chain;
mod channel;
mod credentials;
mod dial;
mod pieces;
mod trust_store;
mod yielding;

pub use accept::{Connection, connections, protect, secured};
pub use addressee::Addressee;
pub use channel::{Channel, forget_details};
pub use credentials::{Credentials, Peers, certificates};
pub use dial::{Dialer, Duplex, Trust};
pub use rustls;
pub use yielding::FRAME_BYTES_MAX;

//! The Ratis gRPC services for clients, peers and administrators, and their listeners.

pub mod admin_service;
mod client_kind;
pub mod client_service;
mod listen;
pub mod peer_service;
mod stream;
mod window;

pub use admin_service::AdminHandler;
pub use client_service::{Answer, ClientHandler, Submitted};
pub use listen::{Access, Addresses, Limits, PEER_USER_TIMEOUT, Services};
pub use peer_service::PeerHandler;

/// `RaftClientRequestProto.message.content`.
const REQUEST_BULK_PATH: crate::frames::BulkPath = &[2, 1];
/// `AppendEntriesRequestProto.entries.stateMachineLogEntry.stateMachineEntry.stateMachineData`.
pub(crate) const APPEND_BULK_PATH: crate::frames::BulkPath = &[4, 3, 2, 1];

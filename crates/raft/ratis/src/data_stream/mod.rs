//! Ratis streaming: bulk data passes from member to member outside the Raft log, over TCP or TLS.
//!
//! ```text
//!  client ─ header, data … data(close) ─► member ─► its successors ─► theirs
//!         ◄─ one reply for each packet, once all of them have written it
//!  client ─ the header once more, as a `forward` request ─► leader ─► an entry of the log
//! ```
//! Many streams share a connection. Packets of one stream are written and acknowledged in order. A
//! rejected packet ends its stream.

pub mod packet;
mod relay;
mod server;

use async_trait::async_trait;
use bytes::Bytes;
use ratis_proto::common::RaftPeerProto;
use uuid::Uuid;

pub use relay::Relay;
pub use server::serve;

use crate::Exception;

/// Provides group membership and a destination for incoming data streams.
#[async_trait]
pub trait StreamHandler: Send + Sync + 'static {
    /// This server's id.
    fn server_id(&self) -> Bytes;

    /// The members of a group; `None` if this server is none of them.
    fn members(&self, group: Uuid) -> Option<Vec<RaftPeerProto>>;

    /// Opens the sink for a new stream, given the message in the stream's header.
    async fn open(&self, group: Uuid, message: Bytes) -> Result<Box<dyn StreamSink>, Exception>;
}

/// Takes the bytes of one stream. One that is dropped before [`Self::close`] was broken off.
#[async_trait]
pub trait StreamSink: Send {
    /// Writes the next bytes; with `sync`, all so far become durable.
    async fn write(&mut self, data: Bytes, sync: bool) -> Result<(), Exception>;

    /// Completes the stream after its last packet.
    async fn close(&mut self) -> Result<(), Exception>;
}

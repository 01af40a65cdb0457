//! Forwards a data stream to the next group member. Each stream has its own connection, so that a
//! slow disk delays no other stream.

use std::io;
use std::time::Duration;

use ozone_transport::{Dialer, Duplex};
use ratis_proto::common::data_stream_packet_header_proto::Type;
use ratis_proto::common::{
    DataStreamPacketHeaderProto as Header, RaftPeerProto, RaftRpcRequestProto,
};
use tokio::io::{BufReader, ReadHalf, WriteHalf};

use super::packet::{self, Packet};
use crate::{Exception, ids};

/// How long a member may take to accept, take a packet, or answer one.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A connection to a member's port for streams.
pub struct Relay {
    pub(super) packets: Packets,
    pub(super) answers: Answers,
}

pub(super) struct Packets(String, WriteHalf<Box<dyn Duplex>>);
pub(super) struct Answers(String, BufReader<ReadHalf<Box<dyn Duplex>>>);

async fn in_time<T>(
    address: &str,
    work: impl Future<Output = io::Result<T>>,
) -> Result<T, Exception> {
    let outcome = tokio::time::timeout(TIMEOUT, work).await;
    let outcome = outcome.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    outcome.map_err(|error| Exception::io(format!("failed to stream to {address}: {error}")))
}

impl Relay {
    /// Connects to the data stream port at `host:port`.
    ///
    /// # Errors
    /// The connection fails or times out.
    pub async fn connect(dialer: &Dialer, address: &str) -> Result<Self, Exception> {
        let (from, to) = tokio::io::split(in_time(address, dialer.stream(address)).await?);
        let answers = Answers(address.to_owned(), BufReader::new(from));
        Ok(Self { packets: Packets(address.to_owned(), to), answers })
    }

    /// Sends a packet and waits until the member has written it.
    ///
    /// # Errors
    /// The packet is rejected, or the reply times out.
    pub async fn exchange(&mut self, packet: &Packet) -> Result<(), Exception> {
        self.packets.send(packet).await?;
        self.answers.expect(&packet.header).await
    }
}

impl Packets {
    pub async fn send(&mut self, packet: &Packet) -> Result<(), Exception> {
        in_time(&self.0, packet.send(&mut self.1)).await
    }
}

impl Answers {
    /// Waits for the acknowledgement that the whole packet `sent` was written.
    pub async fn expect(&mut self, sent: &Header) -> Result<(), Exception> {
        in_time(&self.0, async {
            let (packet, written) = packet::read_answer(&mut self.1).await?;
            let place = |header: &Header| (header.r#type, header.stream_id, header.stream_offset);
            let is_whole = sent.r#type() == Type::StreamHeader || written == sent.data_length;
            if place(&packet) == place(sent) && is_whole {
                return Ok(());
            }
            Err(packet::malformed("the reply does not match the packet"))
        })
        .await
    }
}

/// Returns the members to which `own` forwards a stream: its successors in the client's routing
/// table. Without a table, the first recipient forwards to all others. Only group members are
/// accepted, at their configured addresses.
pub(super) fn successors<'a>(
    request: &RaftRpcRequestProto,
    own: &[u8],
    members: &'a [RaftPeerProto],
) -> Result<Vec<&'a RaftPeerProto>, Exception> {
    let others = members.iter().filter(|member| member.id != own);
    let Some(table) = &request.routing_table else {
        return Ok(others.filter(|_| request.reply_id == own).collect());
    };
    let route =
        table.routes.iter().find(|route| route.peer_id.as_ref().is_some_and(|peer| peer.id == own));
    let named = route.map(|route| route.successors.as_slice()).unwrap_or_default();
    if let Some(unknown_peer) =
        named.iter().find(|peer| others.clone().all(|member| member.id != peer.id))
    {
        let name = ids::peer_text(&unknown_peer.id);
        return Err(Exception::illegal_argument(format!("{name} is not a peer in the group")));
    }
    Ok(others.filter(|member| named.iter().any(|peer| peer.id == member.id)).collect())
}

//! Receives a block.
//!
//! `hflush` has no flag on the wire: the client only waits for its acks. So every ack follows an hsync, and packets that arrive
//! together share one.

use std::io;
use std::time::Duration;

use futures_util::FutureExt;
use prost::Message;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt};

use super::wire::{self, CHECKSUM_ERROR, ERROR, Packet, SUCCESS};
use super::{STALL_TIMEOUT, Socket, reject, within};
use crate::exception::{Class, Exception};
use crate::gateway::Shared;
use crate::leases::{OpenBlock, OpenFile};
use crate::proto::{Checksum, OperationReply, PacketAck, WriteBlock};

/// `BlockConstructionStage.PIPELINE_SETUP_CREATE`.
const CREATE: i32 = 6;
const HEARTBEAT: i64 = -1;
/// Half of the 80 packets that a client leaves unacknowledged, so that it sends during the hsync.
const BATCH_PACKETS_MAX: usize = 40;
/// A packet of this size was sent because it was full, and probably not by a flush.
const FULL_PACKET_BYTES: usize = 60 << 10;
/// How long the hsync waits for the packet that follows a full one.
const LINGER: Duration = Duration::from_millis(20);

struct Receiver<'a> {
    shared: &'a Shared,
    file: &'a OpenFile,
    block: OpenBlock,
    checksum: Checksum,
    /// Sequence numbers.
    unacknowledged: Vec<i64>,
}

pub async fn block(shared: &Shared, socket: &mut Socket, request: WriteBlock) -> io::Result<()> {
    let opened = async {
        if request.stage != CREATE {
            return Err(Class::Unsupported.with("The gateway does not recover write pipelines"));
        }
        let file = shared.leases.by_id(shared.blocks.grant(&request.header.base)?.file_id());
        let file = file.ok_or_else(|| {
            Class::LeaseExpired.with("The file is not open for writing at this gateway")
        })?;
        Ok((file.block(request.header.base.block.id).await?, file))
    };
    let (block, file) = match opened.await {
        Ok(opened) => opened,
        Err(error) => return Err(reject(socket, error).await),
    };
    let reply = OperationReply {
        status: SUCCESS,
        first_bad_link: Some(String::new()),
        ..OperationReply::default()
    };
    wire::send(socket, &reply).await?;
    Receiver { shared, file: &file, block, checksum: request.checksum, unacknowledged: Vec::new() }
        .run(socket)
        .await
}

/// Whether another packet has arrived or, after a full one, arrives soon.
async fn has_more(socket: &mut Socket, is_full: bool) -> bool {
    let next = async { socket.fill_buf().await.is_ok_and(|bytes| !bytes.is_empty()) };
    match is_full {
        true => tokio::time::timeout(LINGER, next).await.unwrap_or(false),
        false => next.now_or_never().unwrap_or(false),
    }
}

impl Receiver<'_> {
    async fn run(mut self, socket: &mut Socket) -> io::Result<()> {
        loop {
            let packet = within(STALL_TIMEOUT, Packet::read(socket)).await?;
            let (header, length) = (packet.header, packet.data.len());
            self.unacknowledged.push(header.sequence);
            if !packet.is_intact(&self.checksum) {
                return Err(self
                    .fail(socket, CHECKSUM_ERROR, Class::Io.with("checksum mismatch in a packet"))
                    .await);
            }
            if header.sequence != HEARTBEAT
                && let Err(error) =
                    self.file.write(self.block, header.offset.cast_unsigned(), packet.data).await
            {
                return Err(self.fail(socket, ERROR, error).await);
            }
            self.shared.bytes_written.add(length as u64);
            let may_wait = !header.is_last && self.unacknowledged.len() < BATCH_PACKETS_MAX;
            if may_wait && has_more(socket, length >= FULL_PACKET_BYTES && !header.syncs()).await {
                continue;
            }
            if let Err(error) = self.file.sync().await {
                return Err(self.fail(socket, ERROR, error).await);
            }
            let acks = self
                .unacknowledged
                .drain(..)
                .map(|sequence| PacketAck { sequence, statuses: vec![SUCCESS] });
            let acks: Vec<u8> = acks.flat_map(|ack| ack.encode_length_delimited_to_vec()).collect();
            within(STALL_TIMEOUT, socket.write_all(&acks)).await?;
            if header.is_last {
                return Ok(());
            }
        }
    }

    /// Fails the oldest packet that has no ack.
    async fn fail(&self, socket: &mut Socket, status: i32, error: Exception) -> io::Error {
        let sequence = self
            .unacknowledged
            .iter()
            .copied()
            .find(|sequence| *sequence != HEARTBEAT)
            .unwrap_or(HEARTBEAT);
        let _ = wire::send(socket, &PacketAck { sequence, statuses: vec![status] }).await;
        io::Error::other(format!("failed to write {}: {error}", self.file.path))
    }
}

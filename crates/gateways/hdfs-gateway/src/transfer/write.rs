//! Receives a block.
//!
//! `hflush` has no flag on the wire: the client only waits for its acks. So every ack follows an hsync, and packets that arrive
//! together share one.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use tokio::io::AsyncWriteExt;

use super::batching::Batching;
use super::wire::{self, CHECKSUM_ERROR, ERROR, Packet, SUCCESS};
use super::{STALL_TIMEOUT, Socket, reject, within};
use crate::exception::{Class, Exception};
use crate::gateway::Shared;
use crate::namespace::Epoch;
use crate::open_file::{Holder, OpenFile};
use crate::proto::{BlockHeader, Checksum, OperationReply, PacketAck, TransferBlock, WriteBlock};

/// `BlockConstructionStage.PIPELINE_CLOSE_RECOVERY`: all data of the block were acknowledged, and no packet follows.
const CLOSE_RECOVERY: i32 = 5;
const HEARTBEAT: i64 = -1;

struct Receiver<'a> {
    shared: &'a Shared,
    file: &'a OpenFile,
    /// The offset of the block in the file.
    start: u64,
    /// The offset in the file at which the last packet ends.
    end: u64,
    epoch: Option<Epoch>,
    /// The number of nodes in the pipeline. An ack has a status for each.
    nodes: usize,
    is_attached: bool,
    checksum: Checksum,
    /// The sequence numbers of the packets that are not acknowledged yet.
    unacknowledged: Vec<i64>,
    batching: Batching,
}

async fn accept(socket: &mut Socket) -> io::Result<()> {
    wire::send(
        socket,
        &OperationReply {
            status: SUCCESS,
            first_bad_link: Some(String::new()),
            ..OperationReply::default()
        },
    )
    .await
}

fn file_of(shared: &Shared, header: &BlockHeader) -> Result<Arc<OpenFile>, Exception> {
    let grant = shared.blocks.grant(header)?;
    if grant.pool.as_ref() != Some(&header.block.pool) {
        return Err(Class::InvalidToken.with("The block token is not for a write of this file"));
    }
    // HBase writes to all nodes of a pipeline at once, so only the first may accept. HBase then asks for a pipeline without this gateway.
    if grant.gateway.is_some_and(|it| it != shared.instance) {
        return Err(
            Class::Io.with("This gateway takes the block only after its first node has failed")
        );
    }
    shared.leases.file(
        shared,
        header
            .block
            .file(Holder { user: grant.user().into(), client: grant.client().to_owned() })?,
    )
}

/// Accepts a request to copy a block to a new node of its pipeline. Nothing is copied, because every gateway can already reach the data.
pub async fn transfer(
    shared: &Shared,
    socket: &mut Socket,
    request: TransferBlock,
) -> io::Result<()> {
    match shared.blocks.grant(&request.header.base) {
        Ok(_) => accept(socket).await,
        Err(error) => Err(reject(socket, error).await),
    }
}

/// Receives a block. The file is resumed only for the first packet, because clients limit their recoveries from failed packets, but not
/// from rejected connections.
pub async fn block(shared: &Shared, socket: &mut Socket, request: WriteBlock) -> io::Result<()> {
    let file = &match file_of(shared, &request.header.base) {
        Ok(file) => file,
        Err(error) => return Err(reject(socket, error).await),
    };
    let _connected = file.connect();
    accept(socket).await?;
    if request.stage == CLOSE_RECOVERY {
        return Ok(());
    }
    let (start, nodes) = (request.header.base.block.start(), request.targets.len() + 1);
    Receiver {
        shared,
        file,
        start,
        end: 0,
        epoch: request.header.base.block.epoch(),
        nodes,
        is_attached: false,
        checksum: request.checksum,
        unacknowledged: Vec::new(),
        batching: Batching::default(),
    }
    .run(socket)
    .await
}

impl Receiver<'_> {
    async fn run(mut self, socket: &mut Socket) -> io::Result<()> {
        let mut updates_length = false;
        loop {
            let packet = within(STALL_TIMEOUT, Packet::read(socket)).await?;
            let (header, length) = (packet.header, packet.data.len());
            self.unacknowledged.push(header.sequence);
            // See `OpenFile::update_length`.
            updates_length |= header.syncs() && !self.file.reference.holder.is_hadoop();
            if !packet.is_intact(&self.checksum) {
                return Err(self
                    .fail(socket, CHECKSUM_ERROR, Class::Io.with("checksum mismatch in a packet"))
                    .await);
            }
            if header.sequence != HEARTBEAT
                && let Err(error) = self.write(header.offset.cast_unsigned(), packet.data).await
            {
                return Err(self.fail(socket, ERROR, error).await);
            }
            // `CreateFlag.SYNC_BLOCK` marks the last packet too, and the close follows that.
            if header.syncs()
                && !header.is_last
                && let Err(error) = self.file.begin_syncing().await
            {
                return Err(self.fail(socket, ERROR, error).await);
            }
            self.shared.bytes_written.add(length as u64);
            let (count, streamed) =
                (self.unacknowledged.len(), if header.syncs() { 0 } else { length });
            if !header.is_last && self.batching.has_more(socket, count, streamed).await {
                continue;
            }
            if self.unacknowledged.iter().any(|it| *it != HEARTBEAT)
                && let Err(error) =
                    self.file.sync(self.epoch, self.end, std::mem::take(&mut updates_length)).await
            {
                return Err(self.fail(socket, ERROR, error).await);
            }
            let acks = self
                .unacknowledged
                .drain(..)
                .map(|sequence| PacketAck { sequence, statuses: vec![SUCCESS; self.nodes] });
            let acks: Vec<u8> = acks.flat_map(|ack| ack.encode_length_delimited_to_vec()).collect();
            within(STALL_TIMEOUT, socket.write_all(&acks)).await?;
            if header.is_last {
                return Ok(());
            }
        }
    }

    async fn write(&mut self, offset: u64, data: Bytes) -> Result<(), Exception> {
        let position = self.start.saturating_add(offset);
        if !std::mem::replace(&mut self.is_attached, true) {
            Box::pin(self.file.attach(self.shared, self.epoch, position)).await?;
        }
        self.end = position.saturating_add(data.len() as u64);
        self.file.write(self.epoch, position, data).await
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
        io::Error::other(format!("failed to write {}: {error}", self.file.reference.path))
    }
}

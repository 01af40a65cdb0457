//! Sends a range of a block, or its checksum.

use std::io;

use bytes::{Bytes, BytesMut};
use tokio::io::AsyncWriteExt;

use super::wire::{self, Packet, SUCCESS};
use super::{IDLE_TIMEOUT, STALL_TIMEOUT, Socket, reject, within};
use crate::checksum::{self, CRC32C};
use crate::exception::{Class, Exception};
use crate::gateway::Shared;
use crate::proto::operation_reply::{BlockChecksum, ReadInfo};
use crate::proto::{Checksum, ChecksumBlock, Empty, OperationReply, ReadBlock};

/// Bytes for each checksum. The server chooses, and larger chunks than HDFS's 512 are cheaper for both sides. A datanode
/// reads as much for one stored checksum.
const CHUNK_BYTES: usize = 16 << 10;
const PACKET_BYTES: usize = 256 << 10;
const COMPOSITE_CRC: i32 = 2;

/// Cuts a stream into packets. All but the last must end at a chunk boundary.
struct Sender<'a> {
    socket: &'a mut Socket,
    sequence: i64,
    offset: u64,
    partial_chunk: BytesMut,
}

impl Sender<'_> {
    async fn packet(&mut self, data: Bytes) -> io::Result<()> {
        let length = data.len() as u64;
        let mut packet = Packet::encode(self.sequence, self.offset, CHUNK_BYTES, data);
        (self.sequence, self.offset) = (self.sequence + 1, self.offset + length);
        within(STALL_TIMEOUT, self.socket.write_all_buf(&mut packet)).await
    }

    async fn send(&mut self, mut data: Bytes) -> io::Result<()> {
        while !data.is_empty() {
            if self.partial_chunk.is_empty() && data.len() >= CHUNK_BYTES {
                self.packet(
                    data.split_to(data.len().min(PACKET_BYTES) / CHUNK_BYTES * CHUNK_BYTES),
                )
                .await?;
                continue;
            }
            self.partial_chunk.extend_from_slice(
                &data.split_to(data.len().min(CHUNK_BYTES - self.partial_chunk.len())),
            );
            if self.partial_chunk.len() == CHUNK_BYTES {
                let chunk = self.partial_chunk.split().freeze();
                self.packet(chunk).await?;
            }
        }
        Ok(())
    }

    async fn finish(mut self) -> io::Result<()> {
        let rest = self.partial_chunk.split().freeze();
        if !rest.is_empty() {
            self.packet(rest).await?;
        }
        self.packet(Bytes::new()).await
    }
}

pub async fn block(shared: &Shared, socket: &mut Socket, request: ReadBlock) -> io::Result<()> {
    let grant = match shared.blocks.grant(&request.header.base) {
        Ok(grant) => grant,
        Err(error) => return Err(reject(socket, error).await),
    };
    let first_offset = request.offset - request.offset % CHUNK_BYTES as u64;
    let opened = async {
        let file = shared.blocks.file_of(&grant, &request.header.base).await?;
        let end = request.offset.checked_add(request.length).filter(|end| *end <= grant.length());
        let end = end.ok_or_else(|| {
            Class::Io.with(format!("The range is outside of a block of {} bytes", grant.length()))
        })?;
        let reader = file.range(grant.start() + first_offset, end - first_offset).await?;
        let mut reader = shared.memory.download(reader).await?;
        // Only a failure before the reply can be explained to the client.
        let first = reader.next().await?;
        shared.blocks.note_move(&grant, &file, &reader).await;
        Ok::<_, Exception>((first, reader, file))
    };
    let (mut piece, mut reader, file) = match opened.await {
        Ok(opened) => opened,
        Err(error) => return Err(reject(socket, error).await),
    };
    let read_info = Some(ReadInfo {
        checksum: Checksum { kind: CRC32C, chunk_bytes: CHUNK_BYTES as u32 },
        first_offset,
    });
    wire::send(socket, &OperationReply { status: SUCCESS, read_info, ..OperationReply::default() })
        .await?;
    let mut sender =
        Sender { socket, sequence: 0, offset: first_offset, partial_chunk: BytesMut::new() };
    while let Some(data) = piece {
        shared.bytes_read.add(data.len() as u64);
        sender.send(data).await?;
        piece = reader.next().await.map_err(|error| {
            io::Error::other(format!("failed to read {}: {error}", grant.path()))
        })?;
    }
    shared.blocks.note_move(&grant, &file, &reader).await;
    drop(reader);
    sender.finish().await?;
    // The client confirms the read when it has consumed it, and may then reuse the connection.
    let confirmed = within(IDLE_TIMEOUT, wire::receive::<Empty>(socket)).await;
    confirmed.map(drop).map_err(|_| io::ErrorKind::UnexpectedEof.into())
}

pub async fn checksum(
    shared: &Shared,
    socket: &mut Socket,
    request: ChecksumBlock,
) -> io::Result<()> {
    let grant = match shared.blocks.grant(&request.header) {
        Ok(grant) => grant,
        Err(error) => return Err(reject(socket, error).await),
    };
    // For the checksum of a file's prefix, the client shortens the block.
    let length = request.header.block.length.unwrap_or(u64::MAX).min(grant.length());
    let computed = async {
        let file = shared.blocks.file_of(&grant, &request.header).await?;
        match request.options.and_then(|options| options.kind) {
            Some(COMPOSITE_CRC) => {
                checksum::composite_crc(&file, grant.start(), length).await.map(Vec::from)
            }
            _ => checksum::md5_of_crcs(&file, grant.start(), length).await.map(Vec::from),
        }
    };
    let value = match computed.await {
        Ok(value) => value.into(),
        Err(error) => return Err(reject(socket, error).await),
    };
    let (chunk_bytes, options) = (checksum::CHUNK_BYTES, request.options);
    let chunks = length.div_ceil(chunk_bytes.into());
    let block_checksum =
        Some(BlockChecksum { chunk_bytes, chunks, value, crc_kind: CRC32C, options });
    wire::send(
        socket,
        &OperationReply { status: SUCCESS, block_checksum, ..OperationReply::default() },
    )
    .await
}

//! Sends a range of a block, or its checksum.

use std::io;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use ozone_client::fs::FileHandle;
use ozone_gateway::Download;
use tokio::io::AsyncWriteExt;

use super::wire::{self, Packet, SUCCESS};
use super::{IDLE_TIMEOUT, STALL_TIMEOUT, Socket, reject, within};
use crate::checksum::{self, BlockSum, CRC32C};
use crate::exception::{Class, Exception, Result};
use crate::gateway::Shared;
use crate::open_file::JAVA_CLIENT;
use crate::proto::operation_reply::{BlockChecksum, ReadInfo};
use crate::proto::{
    BlockGrant, BlockHeader, Checksum, ChecksumBlock, Empty, OperationReply, ReadBlock,
};

/// The bytes per checksum for clients that accept more than HDFS's 512. That is cheaper for both sides, and a datanode reads as much for
/// one stored checksum.
const LARGE_CHUNK_BYTES: usize = 16 << 10;
const PACKET_BYTES: usize = 256 << 10;
const COMPOSITE_CRC: i32 = 2;

/// Returns the bytes per checksum for a client. The protocol lets the server choose, but some clients work only with HDFS's default: the Go
/// client reconnects endlessly if it has to skip more than 8 KB of a block's last chunk.
fn chunk_bytes_for(client: &str) -> usize {
    match client.starts_with(JAVA_CLIENT) {
        true => LARGE_CHUNK_BYTES,
        false => checksum::CHUNK_BYTES as usize,
    }
}

/// Reads a range of a block, and keeps the locations that it has to look up for the next request.
struct BlockReader<'a> {
    shared: &'a Shared,
    grant: &'a BlockGrant,
    header: &'a BlockHeader,
    file: FileHandle,
    download: Download,
    /// The range of the file that is still to be read.
    rest: Range<u64>,
    has_begun: bool,
}

async fn download(shared: &Shared, file: &FileHandle, range: &Range<u64>) -> Result<Download> {
    Ok(shared.memory.download(file.range(range.start, range.end - range.start).await?).await?)
}

impl<'a> BlockReader<'a> {
    /// Opens `range`, which is relative to the block of `grant`. `grant` comes from the token in `header`.
    async fn open(
        shared: &'a Shared,
        grant: &'a BlockGrant,
        header: &'a BlockHeader,
        range: Range<u64>,
    ) -> Result<Self> {
        let file = shared.blocks.file_of(grant, header).await?;
        let rest = grant.start() + range.start..grant.start() + range.end;
        let download = download(shared, &file, &rest).await?;
        Ok(Self { shared, grant, header, file, download, rest, has_begun: false })
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        let piece = match self.download.next().await {
            Ok(piece) => piece,
            Err(error) => Box::pin(self.follow_rename(error.into())).await?,
        };
        self.rest.start += piece.as_ref().map_or(0, Bytes::len) as u64;
        // New locations are also cached after the first piece, because a client that seeks does not read to the end.
        if (!self.has_begun || piece.is_none())
            && let Some(key) = self.download.key_if_moved(self.file.key()).await
        {
            self.shared.blocks.remember(self.grant, self.header, &key);
        }
        self.has_begun = true;
        Ok(piece)
    }

    /// Continues a failed read if the file has been renamed.
    ///
    /// With HDFS, the client would have fetched new locations at its first failure, when the old name may still have been valid. Here it
    /// has seen no failure, so its tokens stay outdated.
    async fn follow_rename(&mut self, error: Exception) -> Result<Option<Bytes>> {
        let found = self.shared.blocks.look_up(self.grant).await.ok();
        let name = &self.file.key().summary.name;
        self.file = found.filter(|it| it.key().summary.name != *name).ok_or(error)?;
        self.shared.blocks.remember(self.grant, self.header, self.file.key());
        self.download = download(self.shared, &self.file, &self.rest).await?;
        Ok(self.download.next().await?)
    }
}

/// Cuts a stream into packets. All but the last must end at a chunk boundary.
struct Sender<'a> {
    socket: &'a mut Socket,
    chunk_bytes: usize,
    sequence: i64,
    offset: u64,
    partial_chunk: BytesMut,
}

impl Sender<'_> {
    async fn packet(&mut self, data: Bytes) -> io::Result<()> {
        let length = data.len() as u64;
        let mut packet = Packet::encode(self.sequence, self.offset, self.chunk_bytes, data);
        (self.sequence, self.offset) = (self.sequence + 1, self.offset + length);
        within(STALL_TIMEOUT, self.socket.write_all_buf(&mut packet)).await
    }

    async fn send(&mut self, mut data: Bytes) -> io::Result<()> {
        let chunk_bytes = self.chunk_bytes;
        while !data.is_empty() {
            if self.partial_chunk.is_empty() && data.len() >= chunk_bytes {
                self.packet(
                    data.split_to(data.len().min(PACKET_BYTES) / chunk_bytes * chunk_bytes),
                )
                .await?;
                continue;
            }
            self.partial_chunk.extend_from_slice(
                &data.split_to(data.len().min(chunk_bytes - self.partial_chunk.len())),
            );
            if self.partial_chunk.len() == chunk_bytes {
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
    let chunk_bytes = chunk_bytes_for(request.header.client());
    let first_offset = request.offset - request.offset % chunk_bytes as u64;
    let opened = async {
        let end = request.offset.checked_add(request.length).filter(|end| *end <= grant.length());
        let end = end.ok_or_else(|| {
            Class::Io.with(format!("The range is outside of a block of {} bytes", grant.length()))
        })?;
        let mut reader =
            BlockReader::open(shared, &grant, &request.header.base, first_offset..end).await?;
        // The first piece is read before the reply, because a later failure cannot be explained to the client.
        Ok::<_, Exception>((reader.next().await?, reader))
    };
    let (mut piece, mut reader) = match opened.await {
        Ok(opened) => opened,
        Err(error) => return Err(reject(socket, error).await),
    };
    let read_info = Some(ReadInfo {
        checksum: Checksum { kind: CRC32C, chunk_bytes: chunk_bytes as u32 },
        first_offset,
    });
    wire::send(socket, &OperationReply { status: SUCCESS, read_info, ..OperationReply::default() })
        .await?;
    let mut sender = Sender {
        socket,
        chunk_bytes,
        sequence: 0,
        offset: first_offset,
        partial_chunk: BytesMut::new(),
    };
    while let Some(data) = piece {
        shared.bytes_read.add(data.len() as u64);
        sender.send(data).await?;
        piece = reader.next().await.map_err(|error| {
            io::Error::other(format!("failed to read {}: {error}", grant.path()))
        })?;
    }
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
        let mut reader = BlockReader::open(shared, &grant, &request.header, 0..length).await?;
        let mut sum = BlockSum::new(request.options.and_then(|it| it.kind) == Some(COMPOSITE_CRC));
        while let Some(piece) = reader.next().await? {
            sum.update(&piece);
        }
        Ok::<_, Exception>(sum.finish())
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

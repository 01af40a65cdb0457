//! A writer and a reader that handle both replicated blocks and erasure-coded block groups.

use std::num::NonZeroU64;

use bytes::Bytes;
use compile_once::compile_once;
use hdds_proto::datanode::ChunkInfo;
use hdds_types::ReplicationConfig;

use super::{
    BlockGroup, BlockLocation, BlockReader, BlockWriter, Exclude, ExcludeList, StripeReader,
    StripeWriter, Written, block_chunks,
};
use crate::{BlockError, BlockSettings, Datanodes};

/// The minimum bytes per checksum that a rewritten block inherits from its source
/// (`OZONE_CLIENT_BYTES_PER_CHECKSUM_MIN_SIZE`).
const BYTES_PER_CHECKSUM_MIN: u32 = 8 << 10;

/// Writes a block or a block group.
#[non_exhaustive]
pub enum Writer {
    /// Writes a replicated block through the pipeline's Raft group.
    Replicated(Box<BlockWriter>),
    /// Writes an erasure-coded block group directly to its datanodes.
    Striped(Box<StripeWriter>),
}

impl Writer {
    /// Creates the replicated or erasure-coded writer, depending on `replication`.
    ///
    /// # Errors
    /// The location has no pipeline of that replication type.
    pub fn new(
        datanodes: &Datanodes,
        location: &BlockLocation,
        replication: ReplicationConfig,
    ) -> Result<Self, BlockError> {
        Ok(match replication {
            ReplicationConfig::Ec(ec) => {
                Self::Striped(StripeWriter::new(datanodes, location, ec)?.into())
            }
            _ => Self::Replicated(BlockWriter::new(datanodes, location)?.into()),
        })
    }

    /// Passes the expected data size to an erasure-coded writer; see [`StripeWriter::expect`].
    #[must_use]
    pub fn expecting(mut self, bytes: u64) -> Self {
        if let Self::Striped(writer) = &mut self {
            writer.expect(bytes);
        }
        self
    }

    /// See [`StripeWriter::leave_lagging`]. A Raft pipeline goes on with a majority instead.
    #[must_use]
    pub fn leaving_lagging(mut self, exclude: &ExcludeList) -> Self {
        if let Self::Striped(writer) = &mut self {
            writer.leave_lagging(exclude);
        }
        self
    }

    /// See [`StripeWriter::lagging_node`].
    pub fn lagging_node(&self) -> Option<String> {
        match self {
            Self::Replicated(_) => None,
            Self::Striped(writer) => writer.lagging_node(),
        }
    }

    /// Returns how many more data bytes fit into the block.
    pub fn remaining(&self) -> u64 {
        match self {
            Self::Replicated(writer) => writer.remaining(),
            Self::Striped(writer) => writer.remaining(),
        }
    }

    /// Appends at most one chunk, and at most [`Self::remaining`] bytes.
    ///
    /// # Errors
    /// The block failed; see [`Self::abandon`].
    #[compile_once]
    pub async fn write(&mut self, data: Bytes) -> Result<(), BlockError> {
        match self {
            Self::Replicated(writer) => writer.write(data, false).await,
            Self::Striped(writer) => writer.write(data).await,
        }
    }

    /// Waits until what was sent is acknowledged, which frees its memory. More may be written afterwards.
    ///
    /// # Errors
    /// The block failed; see [`Self::abandon`].
    #[compile_once]
    pub async fn flush(&mut self) -> Result<(), BlockError> {
        match self {
            Self::Replicated(writer) => writer.sync().await.map(drop),
            Self::Striped(writer) => writer.flush().await,
        }
    }

    /// Waits until everything is durable.
    ///
    /// # Errors
    /// The block failed; see [`Self::abandon`].
    #[compile_once]
    pub async fn finish(&mut self) -> Result<Written, BlockError> {
        match self {
            Self::Replicated(writer) => writer.finish().await,
            Self::Striped(writer) => writer.finish().await,
        }
    }

    /// Whether the block failed because datanodes are unreachable.
    pub fn lacks_members(&self, error: &BlockError) -> bool {
        match self {
            Self::Replicated(writer) => !writer.absent_nodes().is_empty(),
            Self::Striped(_) => matches!(error, BlockError::Unreachable { .. }),
        }
    }

    /// Abandons a failed block. Returns what later allocations must exclude, the acknowledged part
    /// of the block, and the unacknowledged data to resend.
    pub fn abandon(
        self,
        datanodes: &Datanodes,
        error: &BlockError,
    ) -> (Vec<Exclude>, (Option<Written>, Vec<Bytes>)) {
        match self {
            Self::Replicated(writer) => (exclusions(datanodes, &writer, error), writer.abandon()),
            Self::Striped(writer) => (writer.exclusions(), writer.abandon()),
        }
    }
}

/// Returns the container, pipeline or datanodes to exclude from later allocations after a block
/// write failed. Also drops the pipeline's cached Raft client.
pub fn exclusions(datanodes: &Datanodes, block: &BlockWriter, error: &BlockError) -> Vec<Exclude> {
    let absent = block.absent_nodes().into_iter().map(Exclude::Node);
    datanodes.forget_raft_group(block.pipeline());
    [block.exclusion(error)].into_iter().chain(absent).collect()
}

/// Reads a range of a block or a block group.
#[non_exhaustive]
pub enum Reader {
    /// Reads a replicated block from any of its replicas.
    Replicated(BlockReader),
    /// Reads an erasure-coded block group.
    Striped(StripeReader),
}

impl Reader {
    /// Opens a replicated or erasure-coded reader, depending on `replication`, for `length` bytes
    /// from `offset`.
    ///
    /// # Errors
    /// The block has no readable replica.
    #[compile_once]
    pub async fn open(
        datanodes: &Datanodes,
        location: &BlockLocation,
        replication: Option<ReplicationConfig>,
        offset: u64,
        length: u64,
    ) -> Result<Self, BlockError> {
        match replication {
            Some(ReplicationConfig::Ec(ec)) => {
                StripeReader::new(datanodes, location, ec, offset, length).map(Self::Striped)
            }
            _ => BlockReader::open(datanodes, location, offset, length).await.map(Self::Replicated),
        }
    }

    /// Limits each read to `piece_bytes` and disables read-ahead, to save memory.
    pub fn narrow(&mut self, piece_bytes: NonZeroU64) {
        match self {
            Self::Replicated(reader) => reader.narrow(piece_bytes),
            Self::Striped(reader) => reader.narrow(piece_bytes),
        }
    }

    /// Requests up to `bytes` of the range before the first read, while another block is still being read.
    pub fn read_ahead(&mut self, bytes: u64) {
        match self {
            Self::Replicated(reader) => reader.read_ahead(bytes),
            Self::Striped(reader) => reader.read_ahead(bytes),
        }
    }

    /// Returns the next piece of data, or `None` at the end of the range.
    ///
    /// # Errors
    /// Too few replicas are readable.
    #[compile_once]
    pub async fn next(&mut self) -> Result<Option<Bytes>, BlockError> {
        match self {
            Self::Replicated(reader) => reader.next().await,
            Self::Striped(reader) => reader.next().await,
        }
    }
}

/// Returns a handle that shares the connections of `datanodes` and writes with the checksum type
/// and bytes per checksum of the given non-empty block. Used to rewrite that block.
///
/// # Errors
/// Too few replicas are readable.
#[compile_once]
pub async fn checksumming_like(
    datanodes: &Datanodes,
    location: &BlockLocation,
    replication: Option<ReplicationConfig>,
) -> Result<Datanodes, BlockError> {
    let first = match replication {
        Some(ReplicationConfig::Ec(ec)) => {
            Some(BlockGroup::new(datanodes, location, ec)?.first_chunk().await?)
        }
        _ => block_chunks(datanodes, location).await?.into_iter().next(),
    };
    let unusable = |message| BlockError::Location { block: location.block, message };
    let like = first.ok_or_else(|| unusable("it has no chunks"))?.checksum_data;
    let checksum = chunk_checksum::algorithm_of(&like);
    Ok(datanodes.with_settings(BlockSettings {
        checksum: checksum.map_err(|_| unusable("its checksum type is unknown"))?,
        bytes_per_checksum: like.bytes_per_checksum.max(BYTES_PER_CHECKSUM_MIN),
        ..datanodes.settings().clone()
    }))
}

/// Returns the chunks of a block's data with their checksums, in data order.
///
/// # Errors
/// Too few replicas are readable.
#[compile_once]
pub async fn data_chunks(
    datanodes: &Datanodes,
    location: &BlockLocation,
    replication: Option<ReplicationConfig>,
) -> Result<Vec<ChunkInfo>, BlockError> {
    match replication {
        Some(ReplicationConfig::Ec(ec)) => {
            BlockGroup::new(datanodes, location, ec)?.data_chunks().await
        }
        _ => block_chunks(datanodes, location).await,
    }
}

//! Stripe checksums: the checksums of all cells of a stripe, one unit after the other. Each unit that has a cell in every stripe stores
//! them, so they outlive the loss of any cell that can be decoded.

use std::sync::OnceLock;

use bytes::Bytes;
use compile_once::compile_once;
use hdds_proto::datanode::{ChecksumData, ChunkInfo};

use super::{BlockGroup, failure};
use crate::BlockError;
use crate::block::failover::Failover;
use crate::block::writer::chunk_info;

pub(super) fn stripe_checksum(cells: &[ChecksumData]) -> Bytes {
    let checksums = cells.iter().flat_map(|cell| &cell.checksums);
    checksums.flat_map(|checksum| checksum.iter().copied()).collect()
}

/// What the replicas have recorded about a stripe.
struct Recorded {
    /// The chunk of a unit that stores stripe checksums.
    chunk: ChunkInfo,
    /// By unit. `None` if the stripe checksum does not fit the chunk: Java Ozone reconstructs with its own checksum settings.
    cells: Option<Vec<ChecksumData>>,
}

impl BlockGroup {
    /// The data cells in the order of their bytes, as the chunks of a replicated block would describe them.
    ///
    /// # Errors
    /// No replica has usable stripe checksums.
    pub async fn data_chunks(&self) -> Result<Vec<ChunkInfo>, BlockError> {
        let (mut chunks, mut offset) = (Vec::new(), 0);
        for stripe in 0..self.stripes() {
            let unusable =
                || failure(self.block, format!("stripe {stripe} has no valid stripe checksum"));
            let cells = self.recorded(stripe).await?.cells.ok_or_else(unusable)?;
            for (unit, checksums) in cells.into_iter().enumerate().take(self.layout.data()) {
                let length = self.cell_length(stripe, unit);
                if length > 0 {
                    let place = (chunks.len() as u64, offset);
                    chunks.push(chunk_info(self.block, place, length, checksums));
                    offset += length;
                }
            }
        }
        Ok(chunks)
    }

    /// A chunk of the first stripe with the checksum type of the group's writer.
    pub(crate) async fn first_chunk(&self) -> Result<ChunkInfo, BlockError> {
        Ok(self.recorded(0).await?.chunk)
    }

    /// Decodes the cells that the replicas with these indexes (from 1) have in a stripe, and verifies them against the stripe checksum.
    /// Returns a chunk with its data for each index; `None` where the stripe has no such cell.
    ///
    /// # Errors
    /// Too few replicas are readable, or a cell does not match.
    #[compile_once]
    pub async fn reconstruct(
        &self,
        stripe: u64,
        indexes: &[u32],
    ) -> Result<Vec<Option<(ChunkInfo, Bytes)>>, BlockError> {
        let wanted = indexes.iter().map(|index| match (*index as usize).checked_sub(1) {
            Some(unit) if unit < self.layout.units() => {
                Ok((unit, 0..self.cell_length(stripe, unit)))
            }
            _ => Err(failure(self.block, format!("there is no replica index {index}"))),
        });
        let wanted: Vec<_> = wanted.collect::<Result<_, _>>()?;
        let cells = self.read_stripe(stripe, &wanted).await?;
        let recorded = self.recorded(stripe).await?;
        let describe = |((unit, _), cell): ((usize, _), Bytes)| {
            let chunk = (!cell.is_empty()).then(|| self.describe(stripe, unit, &cell, &recorded));
            Ok(chunk.transpose()?.map(|chunk| (chunk, cell)))
        };
        wanted.into_iter().zip(cells).map(describe).collect()
    }

    fn describe(
        &self,
        stripe: u64,
        unit: usize,
        cell: &[u8],
        recorded: &Recorded,
    ) -> Result<ChunkInfo, BlockError> {
        let like = &recorded.chunk.checksum_data;
        let algorithm = chunk_checksum::algorithm_of(like).map_err(|it| failure(self.block, it))?;
        let checksums = chunk_checksum::compute(algorithm, like.bytes_per_checksum, cell);
        if recorded.cells.as_ref().is_some_and(|cells| cells[unit].checksums != checksums.checksums)
        {
            let index = unit + 1;
            let cause = format!(
                "the decoded cell of replica index {index} in stripe {stripe} does not match the stripe checksum; a source replica is corrupt"
            );
            return Err(failure(self.block, cause));
        }
        let place = (stripe, stripe * self.layout.cell_bytes());
        let mut chunk = chunk_info(self.block, place, cell.len() as u64, checksums);
        if self.layout.is_in_every_stripe(unit) {
            chunk.stripe_checksum.clone_from(&recorded.chunk.stripe_checksum);
        }
        Ok(chunk)
    }

    async fn recorded(&self, stripe: u64) -> Result<Recorded, BlockError> {
        let units = self.preferred_units().into_iter();
        let (units, nodes): (Vec<_>, Vec<_>) = units
            .filter(|unit| self.layout.is_in_every_stripe(*unit))
            .filter_map(|unit| Some((unit, self.source(unit).ok()?.node().clone())))
            .unzip();
        let unverified = OnceLock::new();
        let failover =
            Failover { datanodes: &self.datanodes, block: self.block, nodes: &nodes, first: 0 };
        let found = failover.run(|at| self.recorded_by(stripe, units[at], &unverified)).await;
        match (found, unverified.into_inner()) {
            (Ok(served), _) => {
                if let Some(slow) = served.overtaken {
                    self.source(units[slow])?.mark_slow(&nodes[slow]);
                }
                Ok(served.value)
            }
            (Err(_), Some(chunk)) => Ok(Recorded { chunk, cells: None }),
            (Err(BlockError::NoReplica { last, .. }), None) => Err(*last),
            (Err(error), None) => Err(error),
        }
    }

    /// Fails if the unit's stripe checksum does not fit its chunk, and then leaves the chunk in `unverified`.
    async fn recorded_by(
        &self,
        stripe: u64,
        unit: usize,
        unverified: &OnceLock<ChunkInfo>,
    ) -> Result<Recorded, BlockError> {
        let chunk = self.chunk(stripe, unit).await.inspect_err(|_| self.suspect(unit, true))?;
        // With a wrong cell size no stripe checksum fits either, and nothing else would verify the decoded cells.
        if chunk.len > self.layout.cell_bytes() {
            let cause =
                format!("a chunk of {} bytes does not fit the replication config", chunk.len);
            return Err(failure(self.block, cause));
        }
        let Some(cells) = self.split(stripe, unit, chunk) else {
            unverified.get_or_init(|| chunk.clone());
            return Err(failure(self.block, "the stripe checksum does not fit the chunk"));
        };
        Ok(Recorded { chunk: chunk.clone(), cells: Some(cells) })
    }

    /// The checksums of each cell, if those of this unit are among them.
    fn split(&self, stripe: u64, unit: usize, chunk: &ChunkInfo) -> Option<Vec<ChecksumData>> {
        let own = &chunk.checksum_data;
        let width = own.checksums.first().map(Bytes::len).filter(|width| *width > 0)?;
        let all = chunk.stripe_checksum.as_ref().filter(|_| own.bytes_per_checksum > 0)?;
        let mut checksums = all.chunks(width).map(|checksum| all.slice_ref(checksum));
        let mut cells = Vec::new();
        for unit in 0..self.layout.units() {
            let count = self.cell_length(stripe, unit).div_ceil(own.bytes_per_checksum.into());
            let checksums = (0..count).map(|_| checksums.next()).collect::<Option<_>>()?;
            cells.push(ChecksumData { checksums, ..*own });
        }
        (checksums.next().is_none() && cells[unit] == *own).then_some(cells)
    }
}

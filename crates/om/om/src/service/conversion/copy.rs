//! Copies the stored bytes of a key into new blocks. Encrypted data stay encrypted, and each part keeps its checksum type.

use std::time::Duration;

use bytes::BytesMut;
use hdds_client::block::any::{Reader, Writer, checksumming_like};
use hdds_client::block::{Written, sync_block};
use hdds_client::scm::ScmError;
use hdds_client::{BlockError, BlockLocation, Datanodes, Exclude, ExcludeList};
use invariant::invariant;
use om_core::command::BlocksWanted;
use om_core::conversion::Step;
use om_core::{key, replication};
use om_proto::{KeyInfo, KeyLocation};

use super::converter::{Conversion, Converter, Failed};
use super::turn::Turn;
use crate::users::process_user;

/// Blocks in a row that may fail without any data being acknowledged.
const FAILED_BLOCKS_MAX: usize = 5;
const FAILED_BLOCK_PAUSE: Duration = Duration::from_secs(1);
/// Data are gathered into chunks of this size. Each costs a reader a request, and Java's client computes no composite CRC of a block
/// that begins with a short one.
const PIECE_BYTES: usize = 1 << 20;

enum Fault {
    Read(String),
    Write(BlockError),
}

pub(super) struct Copy<'a> {
    converter: &'a Converter,
    conversion: &'a Conversion<'a>,
    key: &'a KeyInfo,
    slot: u32,
    turn: Turn<'a>,
    exclude: ExcludeList,
    copied: Vec<KeyLocation>,
    /// An offset in the key's only part at which a new block ends.
    boundary: Option<u64>,
}

fn located(block: &KeyLocation) -> BlockLocation {
    let (token, pipeline) = (block.token.as_ref(), block.pipeline.as_ref());
    BlockLocation::from_wire(&block.block_id, block.offset, block.length, token, pipeline)
}

fn check_copy(source: &[KeyLocation], copy: &[KeyLocation]) {
    invariant!(key::length_of(copy) == key::length_of(source), "a copy is as long as its source");
}

async fn write_gathered(writer: &mut Writer, gathered: &mut BytesMut) -> Result<(), Fault> {
    if gathered.is_empty() {
        return Ok(());
    }
    writer.write(gathered.split().freeze()).await.map_err(Fault::Write)
}

impl<'a> Copy<'a> {
    pub fn new(
        converter: &'a Converter,
        conversion: &'a Conversion<'a>,
        key: &'a KeyInfo,
        slot: u32,
        turn: Turn<'a>,
    ) -> Self {
        Self {
            converter,
            conversion,
            key,
            slot,
            turn,
            exclude: ExcludeList::default(),
            copied: Vec::new(),
            boundary: None,
        }
    }

    pub fn with_boundary(self, boundary: Option<u64>) -> Self {
        Self { boundary, ..self }
    }

    /// The new blocks, once they are durable. No block spans two parts: clients decrypt and read by part.
    pub async fn run(mut self) -> Result<Vec<KeyLocation>, Failed> {
        let blocks: Vec<KeyLocation> = key::blocks(self.key).cloned().collect();
        for part in blocks.chunk_by(|a, b| a.part_number() == b.part_number()) {
            self.copy_part(part).await?;
        }
        check_copy(&blocks, &self.copied);
        Ok(self.copied)
    }

    async fn copy_part(&mut self, part: &[KeyLocation]) -> Result<(), Failed> {
        let failed = |error| Failed::Cluster(format!("failed to write a block: {error}"));
        let unreadable = |error| Failed::Key(format!("failed to read a block: {error}"));
        let Some(first) = part.iter().find(|block| block.length > 0) else { return Ok(()) };
        let datanodes = &self.checksumming_like(first).await.map_err(unreadable)?;
        let (total, mut done, mut failures) = (key::length_of(part), 0, 0);
        while done < total {
            let size = self.boundary.filter(|boundary| done < *boundary).unwrap_or(total);
            self.turn.wait(size - done).await;
            let mut block = match self.allocate().await {
                // A Java SCM fails rather than allocate an excluded datanode.
                Err(_) if self.exclude.tolerate_lag() => continue,
                allocated => allocated?,
            };
            let writer = Writer::new(datanodes, &located(&block), self.conversion.target);
            let mut writer =
                writer.map_err(failed)?.expecting(size - done).leaving_lagging(&self.exclude);
            let written = match self.fill(&mut writer, part, done, size).await {
                Ok(written) => Some(written),
                Err(Fault::Read(error)) => return Err(unreadable(error)),
                Err(Fault::Write(error)) => {
                    writer.lagging_node().into_iter().for_each(|it| self.exclude.add_lagging(it));
                    let (exclusions, (written, _)) = writer.abandon(datanodes, &error);
                    exclusions.into_iter().for_each(|item| self.exclude.add(item));
                    failures = if written.is_some() { 0 } else { failures + 1 };
                    if failures == FAILED_BLOCKS_MAX {
                        return Err(failed(error));
                    }
                    tokio::time::sleep(FAILED_BLOCK_PAUSE).await;
                    written
                }
            };
            let Some(written) = written else { continue };
            written.failed_nodes.into_iter().for_each(|node| self.exclude.add(Exclude::Node(node)));
            done += written.length;
            block.block_id.block_commit_sequence_id = Some(written.block.bcsid);
            (block.length, block.part_number) = (written.length, part[0].part_number);
            block.part_iv.clone_from(&part[0].part_iv);
            // A paced block may have outlived its token.
            self.converter
                .access
                .let_write(&process_user(), std::slice::from_mut(&mut block))
                .await;
            sync_block(datanodes, &located(&block)).await.map_err(failed)?;
            key::compact(&mut block);
            self.copied.push(block);
        }
        Ok(())
    }

    /// Allocates a block with its pipeline and token, and records it in the Raft log.
    async fn allocate(&self) -> Result<KeyLocation, Failed> {
        let (Converter { pool, access, context, .. }, target) =
            (self.converter, self.conversion.target);
        let failed = |cause: &str| Failed::Cluster(format!("failed to allocate a block: {cause}"));
        let wanted =
            BlocksWanted { count: 1, replication: target, exclude: self.exclude.to_wire() };
        let mut blocks = pool.take(&wanted, 0).await.map_err(|error| match error {
            ScmError::Refused { message, .. } => failed(&message),
            error => failed(&error.to_string()),
        })?;
        // A paced write says nothing about the latency of its pipeline.
        pool.release(&blocks);
        access.let_write(&process_user(), &mut blocks).await;
        let block = blocks.pop().ok_or_else(|| failed("SCM returned none"))?;
        let step =
            Step::allocate(self.key, (self.slot, context.now().latest_ms()), target, block.clone());
        context.raft.must_write(step.into_request()).await?;
        Ok(block)
    }

    /// Returns the current location of a source block, with a block token.
    async fn source(&self, block: &KeyLocation) -> Result<BlockLocation, String> {
        let (Converter { locations, access, .. }, mut block) = (self.converter, block.clone());
        locations.fill_blocks(vec![&mut block], true).await.map_err(|error| error.to_string())?;
        access.let_write(&process_user(), std::slice::from_mut(&mut block)).await;
        Ok(located(&block))
    }

    async fn checksumming_like(&self, block: &KeyLocation) -> Result<Datanodes, String> {
        let (location, stored) = (self.source(block).await?, replication::of_stored(self.key));
        let like = checksumming_like(&self.converter.datanodes, &location, Some(stored));
        like.await.map_err(|error| error.to_string())
    }

    /// Writes as much of a part as fits, from `start` up to `size`.
    async fn fill(
        &mut self,
        writer: &mut Writer,
        part: &[KeyLocation],
        mut start: u64,
        size: u64,
    ) -> Result<Written, Fault> {
        loop {
            let end = start + self.turn.wait(size - start).await.min(writer.remaining());
            self.turn.spend(end - start);
            let (mut at, mut gathered) = (0, BytesMut::new());
            for block in part {
                let (from, until) = (start.max(at), end.min(at + block.length));
                if from < until {
                    self.transfer((writer, &mut gathered), block, from - at, until - from).await?;
                }
                at += block.length;
            }
            write_gathered(writer, &mut gathered).await?;
            if end == size || writer.remaining() == 0 {
                return writer.finish().await.map_err(Fault::Write);
            }
            writer.flush().await.map_err(Fault::Write)?;
            start = end;
        }
    }

    async fn transfer(
        &self,
        (writer, gathered): (&mut Writer, &mut BytesMut),
        block: &KeyLocation,
        offset: u64,
        length: u64,
    ) -> Result<(), Fault> {
        let Converter { datanodes, pace, .. } = self.converter;
        let location = self.source(block).await.map_err(Fault::Read)?;
        let unreadable = |error: BlockError| Fault::Read(error.to_string());
        let stored = Some(replication::of_stored(self.key));
        let reader = Reader::open(datanodes, &location, stored, block.offset + offset, length);
        let (mut reader, mut read) = (reader.await.map_err(unreadable)?, 0);
        while let Some(mut data) = reader.next().await.map_err(unreadable)? {
            read += data.len() as u64;
            while !data.is_empty() {
                let piece = data.split_to(data.len().min(PIECE_BYTES - gathered.len()));
                pace.take(piece.len()).await;
                if piece.len() == PIECE_BYTES {
                    writer.write(piece).await.map_err(Fault::Write)?;
                    continue;
                }
                gathered.extend_from_slice(&piece);
                if gathered.len() == PIECE_BYTES {
                    write_gathered(writer, gathered).await?;
                }
            }
        }
        if read != length {
            let message = format!("block {} has {read} of {length} bytes", location.block);
            return Err(Fault::Read(message));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "as long as its source")]
    fn a_short_copy_breaks_an_invariant() {
        check_copy(&[KeyLocation { length: 1, ..KeyLocation::default() }], &[]);
    }
}

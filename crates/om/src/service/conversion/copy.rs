//! Copies the stored bytes of a key into new blocks. Encrypted data stay encrypted.

use std::time::Duration;

use hdds_client::block::Written;
use hdds_client::block::any::{Reader, Writer};
use hdds_client::scm::ScmError;
use hdds_client::{BlockError, BlockLocation, Exclude, ExcludeList};
use om_core::command::BlocksWanted;
use om_core::conversion::Step;
use om_core::{key, replication};
use om_proto::{KeyInfo, KeyLocation};

use super::converter::{Converter, Failed, Order};
use crate::ids::now_ms;
use crate::users::process_user;

/// Blocks in a row that may fail without any data being acknowledged.
const FAILED_BLOCKS_MAX: usize = 5;
const FAILED_BLOCK_PAUSE: Duration = Duration::from_secs(1);
/// Pieces are written and paced in at most this size.
const PIECE_BYTES_MAX: usize = 1 << 20;

enum Fault {
    Read(String),
    Write(BlockError),
}

pub(super) struct Copy<'a> {
    converter: &'a Converter,
    order: &'a Order<'a>,
    key: &'a KeyInfo,
    slot: u32,
    exclude: ExcludeList,
    copied: Vec<KeyLocation>,
}

fn located(block: &KeyLocation) -> BlockLocation {
    let (token, pipeline) = (block.token.as_ref(), block.pipeline.as_ref());
    BlockLocation::from_wire(&block.block_id, block.offset, block.length, token, pipeline)
}

impl<'a> Copy<'a> {
    pub fn new(
        converter: &'a Converter,
        order: &'a Order<'a>,
        key: &'a KeyInfo,
        slot: u32,
    ) -> Self {
        Self { converter, order, key, slot, exclude: ExcludeList::default(), copied: Vec::new() }
    }

    /// The new blocks, once they are durable. No block spans two parts: clients decrypt and read by part.
    pub async fn run(mut self) -> Result<Vec<KeyLocation>, Failed> {
        let blocks: Vec<KeyLocation> = key::blocks(self.key).cloned().collect();
        for part in blocks.chunk_by(|a, b| a.part_number() == b.part_number()) {
            self.copy_part(part).await?;
        }
        Ok(self.copied)
    }

    async fn copy_part(&mut self, part: &[KeyLocation]) -> Result<(), Failed> {
        let datanodes = &self.converter.datanodes;
        let failed = |error| Failed::Cluster(format!("failed to write a block: {error}"));
        let size: u64 = part.iter().map(|block| block.length).sum();
        let (mut done, mut failures) = (0, 0);
        while done < size {
            let mut block = self.allocate().await?;
            let mut writer =
                Writer::new(datanodes, &located(&block), self.order.target).map_err(failed)?;
            let end = size.min(done + writer.remaining());
            let written = match self.fill(&mut writer, part, done, end).await {
                Ok(written) => Some(written),
                Err(Fault::Read(error)) => {
                    return Err(Failed::Key(format!("failed to read a block: {error}")));
                }
                Err(Fault::Write(error)) => {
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
            key::compact(&mut block);
            self.copied.push(block);
        }
        Ok(())
    }

    /// A new block with its pipeline and token, which the log knows.
    async fn allocate(&self) -> Result<KeyLocation, Failed> {
        let (Converter { pool, access, context, .. }, target) = (self.converter, self.order.target);
        let failed = |cause: &str| Failed::Cluster(format!("failed to allocate a block: {cause}"));
        let wanted =
            BlocksWanted { count: 1, replication: target, exclude: self.exclude.to_wire() };
        let mut blocks = pool.take(&wanted, 0).await.map_err(|error| match error {
            ScmError::Refused { message, .. } => failed(&message),
            error => failed(&error.to_string()),
        })?;
        // A paced write says nothing about the latency of its pipeline.
        pool.committed(&blocks);
        access.let_write(&process_user(), &mut blocks);
        let block = blocks.pop().ok_or_else(|| failed("SCM returned none"))?;
        let step = Step::allocate(self.key, (self.slot, now_ms()), target, block.clone());
        context.raft.must_write(step.into_request()).await?;
        Ok(block)
    }

    /// Writes the bytes from `start` to `end` of a part.
    async fn fill(
        &self,
        writer: &mut Writer,
        part: &[KeyLocation],
        start: u64,
        end: u64,
    ) -> Result<Written, Fault> {
        let mut at = 0;
        for block in part {
            let (from, until) = (start.max(at), end.min(at + block.length));
            if from < until {
                self.transfer(writer, block.clone(), from - at, until - from).await?;
            }
            at += block.length;
        }
        writer.finish().await.map_err(Fault::Write)
    }

    async fn transfer(
        &self,
        writer: &mut Writer,
        mut block: KeyLocation,
        offset: u64,
        length: u64,
    ) -> Result<(), Fault> {
        let Converter { locations, access, datanodes, pace, .. } = self.converter;
        let found = locations.fill_blocks(vec![&mut block], true).await;
        found.map_err(|error| Fault::Read(error.to_string()))?;
        access.let_write(&process_user(), std::slice::from_mut(&mut block));
        let unreadable = |error: BlockError| Fault::Read(error.to_string());
        let (location, stored) = (located(&block), Some(replication::of_stored(self.key)));
        let reader = Reader::open(datanodes, &location, stored, block.offset + offset, length);
        let (mut reader, mut read) = (reader.await.map_err(unreadable)?, 0);
        while let Some(data) = reader.next().await.map_err(unreadable)? {
            read += data.len() as u64;
            for piece in data.chunks(PIECE_BYTES_MAX) {
                self.order.pace.take(piece.len()).await;
                pace.take(piece.len()).await;
                writer.write(data.slice_ref(piece)).await.map_err(Fault::Write)?;
            }
        }
        if read != length {
            let message = format!("block {} has {read} of {length} bytes", location.block);
            return Err(Fault::Read(message));
        }
        Ok(())
    }
}

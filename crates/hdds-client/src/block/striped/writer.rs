//! Writing a block group (`ECKeyOutputStream`).
//!
//! ```text
//!  data ─► stripe ─► parity ─► WriteChunk to each datanode with a cell ─┐
//!          every 16 MB and at the end: PutBlock to all datanodes ───────┴─► all succeeded: acknowledged
//! ```
//! Stripes stay in memory until they are acknowledged. After an error nothing more is sent, and [`StripeWriter::abandon`] returns them.

use std::collections::VecDeque;

use bulk_buffers::Buffer;
use bytes::{Buf, Bytes};
use erasure_code::{Coder, Layout};
use futures_util::FutureExt;
use hdds_proto::datanode::ChunkInfo;
use hdds_types::{BlockId, Ec, PipelineId};

use super::checksums::stripe_checksum;
use super::{buffer, failure};
use crate::block::writer::{chunk_info, is_closed};
use crate::block::{BlockLocation, Exclude, Written};
use crate::command::BlockCommands;
use crate::{BlockError, BlockSettings, CommandStream, Datanodes};

/// Stripes that are on their way to the datanodes at a time.
const STRIPES_IN_FLIGHT_MAX: usize = 4;

/// Writes one block group.
pub struct StripeWriter {
    block: BlockId,
    pipeline: PipelineId,
    layout: Layout,
    coder: Coder,
    settings: BlockSettings,
    units: Vec<Unit>,
    /// Data bytes: that fit, that were sent, that the last PutBlock covers, and that all datanodes have committed.
    capacity: u64,
    sent: u64,
    flushed: u64,
    acknowledged: u64,
    /// The data beyond `acknowledged`: stripes that were sent, the next stripe with its length so far, and the rest.
    kept: VecDeque<Bytes>,
    stripe: Option<(Buffer, usize)>,
    unsent: VecDeque<Bytes>,
    in_flight: VecDeque<InFlight>,
    /// With the unit that caused it.
    error: Option<(BlockError, usize)>,
}

struct Unit {
    commands: BlockCommands,
    stream: CommandStream,
    chunks: Vec<ChunkInfo>,
}

struct InFlight {
    unit: usize,
    /// Set for the last PutBlock of a round: the length that all have committed once it succeeds.
    commits: Option<u64>,
}

impl StripeWriter {
    /// A writer of the group at `location`, whose length is the capacity of one replica.
    ///
    /// # Errors
    /// The pipeline does not fit the replication config.
    pub fn new(
        datanodes: &Datanodes,
        location: &BlockLocation,
        ec: Ec,
    ) -> Result<Self, BlockError> {
        let block = location.block;
        let layout = Layout::new(ec).map_err(|error| failure(block, error))?;
        let pipeline = location.pipeline.as_ref().filter(|it| it.nodes.len() == layout.units());
        let message = "its pipeline does not have one datanode for each replica index";
        let pipeline = pipeline.ok_or(BlockError::Location { block, message })?;
        let units = pipeline.nodes.iter().zip(1..).map(|(node, replica_index)| {
            let (token, stream) = (location.token.clone(), datanodes.stream(node)?);
            let commands = BlockCommands { block, replica_index, node: node.uuid.clone(), token };
            Ok(Unit { commands, stream, chunks: Vec::new() })
        });
        let stripes = (location.length / layout.cell_bytes()).max(1);
        Ok(Self {
            block,
            pipeline: pipeline.id,
            layout,
            coder: Coder::new(layout).map_err(|error| failure(block, error))?,
            settings: datanodes.settings().clone(),
            units: units.collect::<Result<_, BlockError>>()?,
            capacity: stripes.saturating_mul(layout.stripe_bytes()),
            sent: 0,
            flushed: 0,
            acknowledged: 0,
            kept: VecDeque::new(),
            stripe: None,
            unsent: VecDeque::new(),
            in_flight: VecDeque::new(),
            error: None,
        })
    }

    /// Data bytes that still fit.
    pub fn remaining(&self) -> u64 {
        let buffered = self.stripe.as_ref().map_or(0, |(_, length)| *length);
        let unsent: usize = self.unsent.iter().map(Bytes::len).sum();
        self.capacity.saturating_sub(self.sent + (buffered + unsent) as u64)
    }

    /// Appends at most [`Self::remaining`] bytes; waits while too much is unacknowledged.
    ///
    /// # Errors
    /// The group failed. The data are among what [`Self::abandon`] returns.
    pub async fn write(&mut self, data: Bytes) -> Result<(), BlockError> {
        self.unsent.push_back(data);
        self.send_full_stripes().await
    }

    /// Sends the last stripe, and waits until all datanodes have committed everything.
    ///
    /// # Errors
    /// The group failed; see [`Self::abandon`].
    pub async fn finish(&mut self) -> Result<Written, BlockError> {
        self.send_full_stripes().await?;
        self.send_stripe()?;
        if self.flushed < self.sent {
            self.put_block(true).await?;
        }
        while self.take_response().await? {}
        Ok(self.written())
    }

    /// Gives up: what is acknowledged (if anything), and the data that are not.
    pub fn abandon(self) -> (Option<Written>, Vec<Bytes>) {
        let written = (self.acknowledged > 0).then(|| self.written());
        let stripe = self.stripe.map(|(buffer, length)| buffer.freeze().slice(..length));
        let unsent = self.unsent.into_iter().filter(|data| !data.is_empty());
        (written, self.kept.into_iter().chain(stripe).chain(unsent).collect())
    }

    /// What new groups should avoid after a failure.
    pub fn exclusions(&self) -> Vec<Exclude> {
        let node = |unit: &usize| Exclude::Node(self.units[*unit].commands.node.clone());
        match &self.error {
            Some((BlockError::Unreachable { .. }, unit)) => {
                vec![Exclude::Pipeline(self.pipeline), node(unit)]
            }
            Some((BlockError::Refused { code, .. }, unit)) if !is_closed(*code) => {
                vec![Exclude::Container(self.block.container), node(unit)]
            }
            _ => vec![Exclude::Container(self.block.container)],
        }
    }

    fn written(&self) -> Written {
        Written { block: self.block, length: self.acknowledged, failed_nodes: Vec::new() }
    }

    async fn send_full_stripes(&mut self) -> Result<(), BlockError> {
        if let Some((error, _)) = &self.error {
            return Err(error.clone());
        }
        while self.fill_stripe()? {
            // What is acknowledged by now frees its memory for the next stripes.
            while self.take_response().now_or_never().transpose()? == Some(true) {}
            while self.is_window_full() && self.take_response().await? {}
            self.send_stripe()?;
            if self.sent - self.flushed >= self.settings.flush_bytes {
                self.put_block(self.sent >= self.capacity).await?;
            }
        }
        Ok(())
    }

    /// Moves unsent data into the next stripe; true once that is full.
    fn fill_stripe(&mut self) -> Result<bool, BlockError> {
        let full = self.layout.stripe_bytes() as usize;
        loop {
            if self.stripe.as_ref().is_some_and(|(_, length)| *length == full) {
                return Ok(true);
            }
            self.unsent.retain(|data| !data.is_empty());
            let Some(data) = self.unsent.front_mut() else { return Ok(false) };
            let (stripe, length) = match &mut self.stripe {
                Some(stripe) => stripe,
                none => none.insert((buffer(self.block, full)?, 0)),
            };
            let count = data.len().min(full - *length);
            data.copy_to_slice(&mut stripe[*length..][..count]);
            *length += count;
        }
    }

    fn is_window_full(&self) -> bool {
        let unacknowledged = self.sent - self.acknowledged + self.layout.stripe_bytes();
        self.in_flight.len() >= STRIPES_IN_FLIGHT_MAX * self.units.len()
            || unacknowledged > self.settings.unacknowledged_bytes_max
    }

    /// Sends the next stripe, if it has data.
    fn send_stripe(&mut self) -> Result<(), BlockError> {
        let Some((stripe, length)) = self.stripe.take() else { return Ok(()) };
        let data = stripe.freeze().slice(..length);
        self.kept.push_back(data.clone());
        let cells =
            self.encode(&data).inspect_err(|error| self.error = Some((error.clone(), 0)))?;
        let (algorithm, bytes) = (self.settings.checksum, self.settings.bytes_per_checksum);
        let checksums: Vec<_> =
            cells.iter().map(|cell| chunk_checksum::compute(algorithm, bytes, cell)).collect();
        let of_stripe = stripe_checksum(&checksums);
        let number = self.sent / self.layout.stripe_bytes();
        let place = (number, number * self.layout.cell_bytes());
        for (at, (cell, checksums)) in cells.into_iter().zip(checksums).enumerate() {
            if cell.is_empty() {
                continue;
            }
            let mut chunk = chunk_info(self.block, place, cell.len() as u64, checksums);
            chunk.stripe_checksum = self.layout.is_in_every_stripe(at).then(|| of_stripe.clone());
            let unit = &mut self.units[at];
            unit.stream.send(unit.commands.write_cell(chunk.clone(), cell));
            unit.chunks.push(chunk);
            self.in_flight.push_back(InFlight { unit: at, commits: None });
        }
        self.sent += length as u64;
        Ok(())
    }

    /// The cells of all units for the data of one stripe.
    fn encode(&self, data: &Bytes) -> Result<Vec<Bytes>, BlockError> {
        let cell_bytes = (self.layout.cell_bytes() as usize).min(data.len());
        let mut cells: Vec<Bytes> = data.chunks(cell_bytes).map(|it| data.slice_ref(it)).collect();
        cells.resize(self.layout.data(), Bytes::new());
        let mut parity = buffer(self.block, (self.units.len() - cells.len()) * cell_bytes)?;
        let inputs: Vec<&[u8]> = cells.iter().map(AsRef::as_ref).collect();
        let mut outputs: Vec<&mut [u8]> = parity.chunks_mut(cell_bytes).collect();
        self.coder.encode(&inputs, &mut outputs).map_err(|error| failure(self.block, error))?;
        let parity = parity.freeze();
        cells.extend(parity.chunks(cell_bytes).map(|it| parity.slice_ref(it)));
        Ok(cells)
    }

    async fn put_block(&mut self, eof: bool) -> Result<(), BlockError> {
        // A first stripe that some datanodes never got must not be committed on the others: SCM would take the container for lost.
        while self.flushed == 0 && self.take_response().await? {}
        for (at, unit) in self.units.iter().enumerate() {
            unit.stream.send(unit.commands.put_group_block(unit.chunks.clone(), self.sent, eof));
            let commits = (at + 1 == self.units.len()).then_some(self.sent);
            self.in_flight.push_back(InFlight { unit: at, commits });
        }
        self.flushed = self.sent;
        Ok(())
    }

    /// Waits for the oldest response; false if none is outstanding.
    async fn take_response(&mut self) -> Result<bool, BlockError> {
        let Some(&InFlight { unit, commits }) = self.in_flight.front() else { return Ok(false) };
        let response = self.units[unit].stream.response().await;
        response.inspect_err(|error| self.error = Some((error.clone(), unit)))?;
        self.in_flight.pop_front();
        while commits.is_some_and(|length| self.acknowledged < length)
            && let Some(stripe) = self.kept.pop_front()
        {
            self.acknowledged += stripe.len() as u64;
        }
        Ok(true)
    }
}

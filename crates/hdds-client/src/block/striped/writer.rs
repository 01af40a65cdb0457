//! Writing a block group (`ECKeyOutputStream`).
//!
//! ```text
//!  data ─► stripe ─► parity ─► WriteChunk to each datanode with a cell ─┐
//!          every 16 MB and at the end: PutBlock to all datanodes ───────┴─► all succeeded: acknowledged
//! ```
//! Stripes stay in memory until they are acknowledged. After an error nothing more is sent, and [`StripeWriter::abandon`] returns them.

use std::collections::VecDeque;

use bytes::Bytes;
use erasure_code::{Coder, Layout};
use futures_util::FutureExt;
use hdds_proto::datanode::ChunkInfo;
use hdds_types::{BlockId, Ec, PipelineId};
use tokio::time::Instant;

use super::checksums::stripe_checksum;
use super::lag::{Action, Lag, Members, TICK};
use super::{buffer, failure};
use crate::block::chunk::BULK_BYTES_MIN;
use crate::block::writer::{chunk_info, is_closed};
use crate::block::{BlockLocation, Chunk, Exclude, ExcludeList, Node, Written};
use crate::command::BlockCommands;
use crate::{BlockError, CommandStream, Datanodes};

/// Stripes that are on their way to the datanodes at a time.
pub const STRIPES_IN_FLIGHT_MAX: usize = 4;

/// Writes one block group.
pub struct StripeWriter {
    block: BlockId,
    pipeline: PipelineId,
    layout: Layout,
    coder: Coder,
    datanodes: Datanodes,
    units: Vec<Unit>,
    /// Data bytes: that fit, that were sent, that the last PutBlock covers, and that all datanodes have committed.
    capacity: u64,
    sent: u64,
    flushed: u64,
    acknowledged: u64,
    /// Data bytes that the owner has announced.
    expected: u64,
    /// The data beyond `acknowledged`: stripes that were sent, the next stripe, and the rest.
    kept: VecDeque<Bytes>,
    stripe: Chunk,
    unsent: VecDeque<Bytes>,
    in_flight: VecDeque<InFlight>,
    /// With the unit that caused it.
    error: Option<(BlockError, usize)>,
    /// The error is that the unit lagged.
    has_lagged: bool,
}

struct Unit {
    node: Node,
    /// The group fails if this unit lags.
    is_replaceable: bool,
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
            Ok(Unit {
                node: node.clone(),
                is_replaceable: false,
                commands,
                stream,
                chunks: Vec::new(),
            })
        });
        let stripes = (location.length / layout.cell_bytes()).max(1);
        Ok(Self {
            block,
            pipeline: pipeline.id,
            layout,
            coder: Coder::new(layout).map_err(|error| failure(block, error))?,
            datanodes: datanodes.clone(),
            units: units.collect::<Result<_, BlockError>>()?,
            capacity: stripes.saturating_mul(layout.stripe_bytes()),
            sent: 0,
            flushed: 0,
            acknowledged: 0,
            expected: 0,
            kept: VecDeque::new(),
            stripe: Chunk::default(),
            unsent: VecDeque::new(),
            in_flight: VecDeque::new(),
            error: None,
            has_lagged: false,
        })
    }

    /// Announces how many bytes will be written, so that a short stripe does not take the memory of a full one.
    pub fn expect(&mut self, bytes: u64) {
        self.expected = bytes;
    }

    /// Fails the group once a datanode lags far behind the others, instead of waiting for the timeout. The group was allocated with
    /// `exclude`; a datanode that it has in spite of that cannot be replaced, and gets the whole timeout.
    pub fn leave_lagging(&mut self, exclude: &ExcludeList) {
        for unit in &mut self.units {
            unit.is_replaceable = exclude.may_replace(&unit.node.uuid);
        }
    }

    /// The UUID of the datanode whose lag failed the group, for [`ExcludeList::add_lagging`].
    pub fn lagging_node(&self) -> Option<String> {
        let (_, unit) = self.error.as_ref().filter(|_| self.has_lagged)?;
        Some(self.units[*unit].node.uuid.clone())
    }

    /// The length of the incomplete stripe, in bytes.
    pub fn gathered_bytes(&self) -> u64 {
        self.stripe.len() as u64
    }

    /// Data bytes that still fit.
    pub fn remaining(&self) -> u64 {
        let unsent: usize = self.unsent.iter().map(Bytes::len).sum();
        self.capacity.saturating_sub(self.sent + (self.stripe.len() + unsent) as u64)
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

    /// Waits until all datanodes have committed the full stripes, which frees their memory.
    ///
    /// # Errors
    /// The group failed; see [`Self::abandon`].
    pub async fn flush(&mut self) -> Result<(), BlockError> {
        self.send_full_stripes().await?;
        if self.flushed < self.sent {
            self.put_block(self.sent >= self.capacity).await?;
        }
        while self.take_response().await? {}
        Ok(())
    }

    /// Abandons the group. Returns its acknowledged part, if any, and the unacknowledged data.
    pub fn abandon(self) -> (Option<Written>, Vec<Bytes>) {
        let written = (self.acknowledged > 0).then(|| self.written());
        let rest = self.kept.into_iter().chain([self.stripe.into_bytes()]).chain(self.unsent);
        (written, rest.filter(|data| !data.is_empty()).collect())
    }

    /// What new groups should avoid after a failure.
    pub fn exclusions(&self) -> Vec<Exclude> {
        let node = |unit: &usize| Exclude::Node(self.units[*unit].commands.node.clone());
        match &self.error {
            _ if self.has_lagged => Vec::new(),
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
        while self.fill_stripe() {
            // What is acknowledged by now frees its memory for the next stripes.
            while self.take_response().now_or_never().transpose()? == Some(true) {}
            while self.is_window_full() && self.take_response().await? {}
            self.send_stripe()?;
            if self.sent - self.flushed >= self.datanodes.settings().flush_bytes {
                self.put_block(self.sent >= self.capacity).await?;
            }
        }
        Ok(())
    }

    /// Moves unsent data into the next stripe; true once that is full.
    fn fill_stripe(&mut self) -> bool {
        let full = self.layout.stripe_bytes() as usize;
        let announced = self.expected.checked_sub(self.sent).filter(|rest| *rest > 0);
        let announced = announced.map_or(full, |rest| rest.min(full as u64) as usize);
        while self.stripe.len() < full {
            self.unsent.retain(|data| !data.is_empty());
            let Some(data) = self.unsent.front_mut() else { return false };
            let piece = data.split_to(data.len().min(full - self.stripe.len()));
            let length = self.stripe.len() + piece.len();
            let expected = if length <= announced { announced } else { full.min(2 * length) };
            self.stripe.extend(&piece, expected);
        }
        true
    }

    fn is_window_full(&self) -> bool {
        let unacknowledged = self.sent - self.acknowledged + self.layout.stripe_bytes();
        self.in_flight.len() >= STRIPES_IN_FLIGHT_MAX * self.units.len()
            || unacknowledged > self.datanodes.settings().unacknowledged_bytes_max
    }

    /// Sends the next stripe, if it has data.
    fn send_stripe(&mut self) -> Result<(), BlockError> {
        let data = std::mem::take(&mut self.stripe).into_bytes();
        if data.is_empty() {
            return Ok(());
        }
        self.kept.push_back(data.clone());
        let cells =
            self.encode(&data).inspect_err(|error| self.error = Some((error.clone(), 0)))?;
        let settings = self.datanodes.settings();
        let (algorithm, bytes) = (settings.checksum, settings.bytes_per_checksum);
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
        self.sent += data.len() as u64;
        Ok(())
    }

    /// The cells of all units for the data of one stripe.
    fn encode(&self, data: &Bytes) -> Result<Vec<Bytes>, BlockError> {
        let cell_bytes = (self.layout.cell_bytes() as usize).min(data.len());
        let mut cells: Vec<Bytes> = data.chunks(cell_bytes).map(|it| data.slice_ref(it)).collect();
        cells.resize(self.layout.data(), Bytes::new());
        let inputs: Vec<&[u8]> = cells.iter().map(AsRef::as_ref).collect();
        let encode = |parity: &mut [u8]| {
            let mut outputs: Vec<&mut [u8]> = parity.chunks_mut(cell_bytes).collect();
            self.coder.encode(&inputs, &mut outputs).map_err(|error| failure(self.block, error))
        };
        let parity_bytes = (self.units.len() - cells.len()) * cell_bytes;
        let parity = if parity_bytes < BULK_BYTES_MIN {
            let mut parity = vec![0; parity_bytes];
            encode(&mut parity)?;
            Bytes::from(parity)
        } else {
            let mut parity = buffer(self.block, parity_bytes)?;
            encode(&mut parity)?;
            parity.freeze()
        };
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
        let response = self.response(unit).await;
        response.inspect_err(|error| self.error = Some((error.clone(), unit)))?;
        self.in_flight.pop_front();
        while commits.is_some_and(|length| self.acknowledged < length)
            && let Some(stripe) = self.kept.pop_front()
        {
            self.acknowledged += stripe.len() as u64;
        }
        Ok(true)
    }

    /// Waits for the oldest response of a unit, unless the unit lags and can be replaced.
    async fn response(&mut self, at: usize) -> Result<(), BlockError> {
        if !self.units[at].is_replaceable {
            return self.units[at].stream.response().await.map(drop);
        }
        let (mut lag, mut probe) = (Lag::default(), None::<CommandStream>);
        let (began, timeout) = (Instant::now(), self.datanodes.settings().read_timeout);
        let message = loop {
            if let Ok(response) = tokio::time::timeout(TICK, self.units[at].stream.response()).await
            {
                return response.map(drop);
            }
            // Later keys avoid the datanode if it is silent.
            self.datanodes.probe(&self.units[at].node);
            if began.elapsed() >= timeout {
                break format!("timed out after {timeout:?}");
            }
            match lag.tick(self.members(), probe.as_ref().is_some_and(|it| it.arrived() > 0)) {
                Action::Probe if probe.is_none() => {
                    let Unit { node, commands, .. } = &self.units[at];
                    probe.insert(self.datanodes.stream(node)?).send(commands.probe());
                }
                Action::Wait | Action::Probe => {}
                Action::Leave => {
                    self.has_lagged = true;
                    let waited = began.elapsed();
                    break format!("timed out {waited:.1?} behind the rest of its block group");
                }
            }
        };
        Err(BlockError::Unreachable { node: self.datanodes.address(&self.units[at].node), message })
    }

    fn members(&self) -> Members {
        let mut members = Members { done: 0, behind: 0 };
        for (at, unit) in self.units.iter().enumerate() {
            let outstanding = self.in_flight.iter().filter(|it| it.unit == at).count();
            if unit.stream.arrived() < outstanding {
                members.behind += 1;
            } else if self.flushed > 0 || !unit.chunks.is_empty() {
                members.done += 1;
            }
        }
        members
    }
}

//! Reading cells of a block group, from their replicas or by decoding (`ECBlockReconstructedStripeInputStream`).
//!
//! ```text
//!  wanted cells ─► read in parallel ─► all arrived ──────────────────────────────► done
//!                        └─ one fails or is late ─► read further units ─► decode ─┘    whichever comes first
//! ```
//! A unit that failed, or whose datanode is silent or slow, is suspect: stripes decode its cell at once, and read it only if too few others are left.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use compile_once::compile_once;
use erasure_code::{Coder, Layout};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hdds_proto::datanode::ChunkInfo;
use hdds_types::{BlockId, Ec};
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

use super::{buffer, failure};
use crate::block::source::{NO_REPLICA, Source};
use crate::datanode::{PROBE_AFTER, TICK};
use crate::{BlockError, BlockLocation, Datanodes};

/// A unit, and a range within its cell.
pub(super) type Slice = (usize, Range<u64>);

/// The replicas of one block group.
pub struct BlockGroup {
    pub(super) block: BlockId,
    pub(super) layout: Layout,
    /// Data bytes of the group.
    length: u64,
    /// The stripes that will be read.
    stripes: Range<u64>,
    coder: Coder,
    units: Vec<Unit>,
    pub(super) datanodes: Datanodes,
}

struct Unit {
    /// `None` if no datanode is known to have it.
    source: Option<Source>,
    chunks: OnceCell<Vec<ChunkInfo>>,
    is_suspect: AtomicBool,
}

/// What became of the read of a slice.
enum Fetch {
    /// Since when it runs, and when it was found to be late.
    Running(Instant),
    Late(Instant, Instant),
    Done(Bytes),
    Failed,
}

/// The reads for one stripe.
#[derive(Default)]
struct Fetches(Vec<(Slice, Fetch)>);

impl Fetches {
    fn get(&self, slice: &Slice) -> Option<&Fetch> {
        self.0.iter().find(|(own, _)| own == slice).map(|(_, fetch)| fetch)
    }

    /// An empty slice needs no read.
    fn data(&self, slice: &Slice) -> Option<Bytes> {
        match self.get(slice) {
            _ if slice.1.is_empty() => Some(Bytes::new()),
            Some(Fetch::Done(data)) => Some(data.clone()),
            _ => None,
        }
    }

    fn is_new(&self, slice: &Slice) -> bool {
        !slice.1.is_empty() && self.get(slice).is_none()
    }

    /// Starts as many of these as it takes to have `count` of them done or running in time.
    fn start(&mut self, slices: &[Slice], count: usize) {
        let is_expected = |slice: &&Slice| {
            self.data(slice).is_some() || matches!(self.get(slice), Some(Fetch::Running(_)))
        };
        let missing = count.saturating_sub(slices.iter().filter(is_expected).count());
        let new: Vec<Slice> =
            slices.iter().filter(|it| self.is_new(it)).take(missing).cloned().collect();
        self.0.extend(new.into_iter().map(|slice| (slice, Fetch::Running(Instant::now()))));
    }
}

impl BlockGroup {
    /// The group at `location`, whose length is that of all its data. No request is sent yet.
    ///
    /// # Errors
    /// The replication config is not supported, or no replica is known.
    pub fn new(
        datanodes: &Datanodes,
        location: &BlockLocation,
        ec: Ec,
    ) -> Result<Self, BlockError> {
        let block = location.block;
        if location.pipeline.as_ref().is_none_or(|pipeline| pipeline.nodes.is_empty()) {
            return Err(BlockError::Location { block, message: NO_REPLICA });
        }
        let layout = Layout::new(ec).map_err(|error| failure(block, error))?;
        let unit = |index| {
            let source = Source::of_index(datanodes, location, index);
            Unit { is_suspect: source.is_none().into(), source, chunks: OnceCell::new() }
        };
        let length = location.offset.saturating_add(location.length);
        Ok(Self {
            block,
            layout,
            length,
            stripes: 0..layout.stripes(length),
            coder: Coder::new(layout).map_err(|error| failure(block, error))?,
            units: (1..=ec.data + ec.parity).map(unit).collect(),
            datanodes: datanodes.clone(),
        })
    }

    /// The number of stripes.
    pub fn stripes(&self) -> u64 {
        self.layout.stripes(self.length)
    }

    /// Only this range of the data will be read, so only its chunks are asked for. Returns the part of it that exists.
    pub(super) fn limit_to(&mut self, range: Range<u64>) -> Range<u64> {
        let end = range.end.min(self.length);
        self.stripes = range.start / self.layout.stripe_bytes()..self.layout.stripes(end);
        range.start..end
    }

    pub(super) fn cell_length(&self, stripe: u64, unit: usize) -> u64 {
        self.layout.cell_length(self.length, stripe, unit)
    }

    pub(super) fn suspect(&self, unit: usize, is_suspect: bool) {
        self.units[unit].is_suspect.store(is_suspect, Ordering::Relaxed);
    }

    fn is_suspect(&self, unit: usize) -> bool {
        let Unit { is_suspect, source, .. } = &self.units[unit];
        is_suspect.load(Ordering::Relaxed) || source.as_ref().is_some_and(Source::is_avoided)
    }

    /// The units that can be decoded from: data before parity, suspects last.
    pub(super) fn preferred_units(&self) -> Vec<usize> {
        let (suspects, mut units): (Vec<_>, Vec<_>) =
            (0..self.layout.decodable_units()).partition(|unit| self.is_suspect(*unit));
        units.extend(suspects);
        units
    }

    pub(super) fn source(&self, unit: usize) -> Result<&Source, BlockError> {
        let message = "a replica index is on no known datanode; check `ozone admin status`";
        self.units[unit].source.as_ref().ok_or(BlockError::Location { block: self.block, message })
    }

    /// The chunk that is a unit's cell in a stripe.
    pub(super) async fn chunk(&self, stripe: u64, unit: usize) -> Result<&ChunkInfo, BlockError> {
        let (source, cell) = (self.source(unit)?, self.layout.cell_bytes());
        let chunks = self.units[unit].chunks.get_or_try_init(|| async {
            if self.stripes == (0..self.stripes()) {
                return source.chunks().await;
            }
            let end = (self.stripes.end * cell).min(self.layout.unit_length(self.length, unit));
            source.chunks_of(self.stripes.start * cell..end).await
        });
        let chunks = chunks.await?;
        let at = chunks.binary_search_by_key(&(stripe * cell), |chunk| chunk.offset).ok();
        let chunk = at.map(|at| &chunks[at]).filter(|it| it.len >= self.cell_length(stripe, unit));
        let message = "a replica is shorter than the length in the key's metadata requires";
        chunk.ok_or(BlockError::Location { block: self.block, message })
    }

    async fn fetch(&self, stripe: u64, (unit, range): Slice) -> Result<Bytes, BlockError> {
        let chunk = self.chunk(stripe, unit).await?;
        let (from, until) = (chunk.offset + range.start, chunk.offset + range.end);
        self.source(unit)?.read(chunk, from, until).await
    }

    /// The bytes of these slices of a stripe.
    #[compile_once]
    pub(super) async fn read_stripe(
        &self,
        stripe: u64,
        wanted: &[Slice],
    ) -> Result<Vec<Bytes>, BlockError> {
        let ranges = || wanted.iter().map(|(_, range)| range).filter(|range| !range.is_empty());
        let span = ranges().map(|it| it.start).min().unwrap_or(0)
            ..ranges().map(|it| it.end).max().unwrap_or(0);
        let input = |unit| (unit, span.start..span.end.min(self.cell_length(stripe, unit)));
        let inputs: Vec<Slice> = self.preferred_units().into_iter().map(input).collect();
        let needed = self.layout.data();
        let mut is_degraded = wanted.iter().any(|(unit, _)| self.is_suspect(*unit));
        let (mut fetches, mut running, mut last) =
            (Fetches::default(), FuturesUnordered::new(), None::<BlockError>);
        loop {
            if let Some(cells) = wanted.iter().map(|slice| fetches.data(slice)).collect() {
                return Ok(cells);
            }
            let readable = inputs.iter().filter(|slice| fetches.data(slice).is_some()).count();
            if is_degraded && readable >= needed {
                self.mark_overtaken(&fetches);
                return self.decode(wanted, &span, &inputs, &fetches);
            }
            let known = fetches.0.len();
            match is_degraded {
                true => fetches.start(&inputs, needed),
                false => fetches.start(wanted, wanted.len()),
            }
            if running.is_empty() && fetches.0.len() == known {
                // Nothing can be decoded, but the wanted slices may be intact.
                fetches.start(wanted, wanted.len());
            }
            for (at, (slice, _)) in fetches.0.iter().enumerate().skip(known) {
                let fetch = Box::pin(self.fetch(stripe, slice.clone()));
                running.push(async move { (at, fetch.await) });
            }
            match timeout(TICK, running.next()).await {
                Ok(Some((at, result))) => {
                    let ((unit, _), fetch) = &mut fetches.0[at];
                    self.suspect(*unit, result.is_err());
                    is_degraded |= result.is_err();
                    *fetch = result.map_or_else(
                        |error| {
                            tracing::debug!(block = %self.block, stripe, unit, %error, "failed to read a cell; decoding it");
                            // These errors say more than that a datanode is gone.
                            let is_telling = |it: &BlockError| is_corrupt(it) || it.is_token_refused();
                            last = last.take().filter(is_telling).or(Some(error));
                            Fetch::Failed
                        },
                        Fetch::Done,
                    );
                }
                Ok(None) => {
                    let refusal = last.take_if(|it| it.is_token_refused());
                    return Err(refusal.unwrap_or_else(|| self.unreadable(readable, last)));
                }
                Err(_) => is_degraded |= self.find_late(&mut fetches),
            }
        }
    }

    /// Marks the reads that are to be hedged, and returns whether there are any.
    fn find_late(&self, fetches: &mut Fetches) -> bool {
        let mut is_any = false;
        for ((unit, _), fetch) in &mut fetches.0 {
            if let (Fetch::Running(since), Ok(source)) = (&*fetch, self.source(*unit))
                && since.elapsed() >= PROBE_AFTER
                && self.datanodes.should_hedge(source.node(), since.elapsed())
            {
                (*fetch, is_any) = (Fetch::Late(*since, Instant::now()), true);
            }
        }
        is_any
    }

    /// Avoids the datanodes that were far slower than those that replaced them.
    fn mark_overtaken(&self, fetches: &Fetches) {
        for ((unit, _), fetch) in &fetches.0 {
            if let (Fetch::Late(since, hedged), Ok(source)) = (fetch, self.source(*unit))
                && since.elapsed() > 2 * hedged.elapsed()
            {
                source.mark_slow(source.node());
            }
        }
    }

    fn unreadable(&self, readable: usize, last: Option<BlockError>) -> BlockError {
        let (ec, needed) = (self.layout.config(), self.layout.data());
        let last = last.map(|error| format!("; last error: {error}")).unwrap_or_default();
        let cause = format!(
            "insufficient datanodes to read the EC block: {ec} requires {needed} replicas, {readable} are readable{last}"
        );
        failure(self.block, cause)
    }

    /// The wanted slices, given `span` of enough units.
    fn decode(
        &self,
        wanted: &[Slice],
        span: &Range<u64>,
        inputs: &[Slice],
        fetches: &Fetches,
    ) -> Result<Vec<Bytes>, BlockError> {
        let mut cells = vec![None; self.units.len()];
        for slice in inputs {
            cells[slice.0] = fetches.data(slice);
        }
        let is_lost = |slice: &&Slice| cells[slice.0].is_none() && fetches.data(slice).is_none();
        let lost: Vec<usize> = wanted.iter().filter(is_lost).map(|(unit, _)| *unit).collect();
        if !lost.is_empty() {
            let length = (span.end - span.start) as usize;
            let mut decoded = buffer(self.block, lost.len() * length)?;
            let given: Vec<Option<&[u8]>> = cells.iter().map(Option::as_deref).collect();
            let mut out: Vec<&mut [u8]> = decoded.chunks_mut(length).collect();
            self.coder.decode(&given, &lost, &mut out).map_err(|it| failure(self.block, it))?;
            let decoded = decoded.freeze();
            for (unit, cell) in lost.iter().zip(decoded.chunks(length)) {
                cells[*unit] = Some(decoded.slice_ref(cell));
            }
        }
        let data = |slice @ (unit, range): &Slice| {
            fetches.data(slice).or_else(|| {
                let within = (range.start - span.start) as usize..(range.end - span.start) as usize;
                cells[*unit].as_ref().map(|cell| cell.slice(within))
            })
        };
        let all: Option<Vec<Bytes>> = wanted.iter().map(data).collect();
        all.ok_or_else(|| failure(self.block, "a cell was not decoded"))
    }
}

fn is_corrupt(error: &BlockError) -> bool {
    matches!(error, BlockError::NoReplica { last, .. } if matches!(**last, BlockError::Corrupt { .. }))
}

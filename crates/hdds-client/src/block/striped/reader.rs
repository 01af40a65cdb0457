//! Reading a range of a block group in order, several stripes ahead.

use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tokio_util::task::AbortOnDropHandle;

use super::BlockGroup;
use super::group::Slice;
use crate::block::reader::task_failed;
use crate::{BlockError, BlockLocation, Datanodes};

/// Reads a range of one block group.
pub struct StripeReader {
    group: Arc<BlockGroup>,
    /// What has not been asked for yet.
    rest: Range<u64>,
    /// Each stripe has a task.
    ahead: VecDeque<AbortOnDropHandle<Result<Vec<Bytes>, BlockError>>>,
    stripes_ahead_max: usize,
    /// The most that one task reads.
    piece_bytes: u64,
    ready: VecDeque<Bytes>,
}

impl StripeReader {
    /// A reader of `length` data bytes from `offset`.
    ///
    /// # Errors
    /// See [`BlockGroup::new`].
    pub fn new(
        datanodes: &Datanodes,
        location: &BlockLocation,
        ec: hdds_types::Ec,
        offset: u64,
        length: u64,
    ) -> Result<Self, BlockError> {
        let mut group = BlockGroup::new(datanodes, location, ec)?;
        let rest = group.limit_to(offset..offset.saturating_add(length));
        let piece_bytes = group.layout.stripe_bytes();
        Ok(Self {
            group: Arc::new(group),
            rest,
            ahead: VecDeque::new(),
            stripes_ahead_max: (datanodes.settings().read_ahead_bytes() / piece_bytes).max(1)
                as usize,
            piece_bytes,
            ready: VecDeque::new(),
        })
    }

    /// Limits each further read to `piece_bytes` and disables read-ahead, to save memory.
    pub fn narrow(&mut self, piece_bytes: NonZeroU64) {
        (self.piece_bytes, self.stripes_ahead_max) = (piece_bytes.get(), 1);
    }

    /// The next piece of the range; `None` at its end.
    ///
    /// # Errors
    /// Too few replicas are readable.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BlockError> {
        if self.ready.is_empty() {
            while self.ahead.len() < self.stripes_ahead_max && !self.rest.is_empty() {
                self.request();
            }
            if let Some(first) = self.ahead.front_mut() {
                let cells = first.await;
                self.ahead.pop_front();
                self.ready = cells.map_err(task_failed)??.into();
            }
        }
        Ok(self.ready.pop_front())
    }

    /// Requests the stripes that lie within the next `bytes` of the range.
    pub fn read_ahead(&mut self, bytes: u64) {
        let stripes = self.stripes_ahead_max.min((bytes / self.piece_bytes) as usize);
        while self.ahead.len() < stripes && !self.rest.is_empty() {
            self.request();
        }
    }

    fn request(&mut self) {
        let (group, layout) = (Arc::clone(&self.group), self.group.layout);
        let stripe_bytes = layout.stripe_bytes();
        let (stripe, from) = (self.rest.start / stripe_bytes, self.rest.start % stripe_bytes);
        let count =
            (self.rest.end - self.rest.start).min(stripe_bytes - from).min(self.piece_bytes);
        self.rest.start += count;
        let wanted: Vec<Slice> = layout.cells_of(from..from + count).collect();
        let task = tokio::spawn(async move { group.read_stripe(stripe, &wanted).await });
        self.ahead.push_back(AbortOnDropHandle::new(task));
    }
}

//! Opens the next blocks of a key and requests their first data, so that a read does not pause at the end of each block.

use std::collections::VecDeque;

use futures_util::FutureExt;
use hdds_client::block::SHORT_BYTES_MAX;
use hdds_client::block::any::Reader;
use hdds_client::{BlockError, Datanodes};
use tokio_util::task::AbortOnDropHandle;

use super::Key;
use super::reader::Range;

const BLOCKS_MAX: usize = 16;

/// The readers of the first ranges that are still to be read.
#[derive(Default)]
pub(super) struct Upcoming(VecDeque<Opening>);

pub(super) enum Opening {
    Running(AbortOnDropHandle<Result<Reader, BlockError>>),
    /// The opening has ended; `None` if it has failed. The block is then opened again in its turn, when the failure may have passed.
    Done(Option<Reader>),
}

impl Opening {
    /// Returns the reader, or `None` if the caller should open the block itself. An error that the caller has waited for is returned, since
    /// another attempt with the same location would take as long again.
    pub async fn reader(self) -> Option<Result<Reader, BlockError>> {
        match self {
            Self::Running(task) if task.is_finished() => task.await.ok().filter(Result::is_ok),
            Self::Running(task) => task.await.ok(),
            Self::Done(reader) => reader.map(Ok),
        }
    }
}

impl Upcoming {
    /// Fills the reader's window with `ranges`, the first of which begins `distance` bytes ahead. Chunk lists are fetched one
    /// window earlier than data, because they take a round trip of their own.
    pub fn advance<'a>(
        &mut self,
        datanodes: &Datanodes,
        key: &Key,
        ranges: impl Iterator<Item = &'a Range>,
        mut distance: u64,
    ) {
        let window = datanodes.settings().read_ahead_bytes();
        for (index, range) in ranges.take(BLOCKS_MAX).enumerate() {
            let is_due = match range.length {
                ..=SHORT_BYTES_MAX => distance + range.length <= window,
                _ => distance < 2 * window,
            };
            if index == self.0.len() {
                if !is_due {
                    return;
                }
                self.0.push_back(open(datanodes, key, range));
            }
            let opening = &mut self.0[index];
            if let Opening::Running(task) = opening
                && let Some(opened) = task.now_or_never()
            {
                *opening = Opening::Done(opened.ok().and_then(Result::ok));
            }
            if let Opening::Done(Some(reader)) = opening {
                reader.read_ahead(window.saturating_sub(distance));
            }
            distance += range.length;
        }
    }

    /// The reader of the first range, if it was begun.
    pub fn pop(&mut self) -> Option<Opening> {
        self.0.pop_front()
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }
}

fn open(datanodes: &Datanodes, key: &Key, range: &Range) -> Opening {
    let (datanodes, location) = (datanodes.clone(), key.locations[range.block].clone());
    let (replication, Range { offset, length, .. }) = (key.summary.replication, range.clone());
    let opening =
        async move { Reader::open(&datanodes, &location, replication, offset, length).await };
    Opening::Running(AbortOnDropHandle::new(tokio::spawn(opening)))
}

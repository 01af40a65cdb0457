//! Finds the data of a range, and reads them with few requests.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::batch::{Batch, Content};
use crate::error::{DiskError, Result};
use crate::image::{Image, Location, SegmentId, intersect};
use crate::layout::Directory;

/// Two extents of a log key are read with one request if no more than this lies between them.
const GAP_BYTES_MAX: u64 = 32 << 10;
/// Requests to the store that one read has in flight.
const REQUESTS_MAX: usize = 16;

/// The data of a range of the disk, in no particular order. What neither list has is a hole.
#[derive(Default)]
pub struct Sources {
    pub in_memory: Vec<(u64, Bytes)>,
    pub stored: Vec<(Range<u64>, Location)>,
}

/// `pending` are the batches that are not committed, newest first.
pub fn locate<'a>(
    pending: impl Iterator<Item = &'a Batch>,
    image: &Image,
    range: Range<u64>,
) -> Sources {
    let mut sources = Sources::default();
    let mut unresolved = vec![range];
    for batch in pending.filter(|batch| !batch.extents.is_empty()) {
        for range in std::mem::take(&mut unresolved) {
            for (extent, content) in batch.extents.overlapping(&range) {
                if let Content::Data(buffer) = content {
                    let part = intersect(extent, &range);
                    sources.in_memory.push((part.start, batch.slice(*buffer, &part)));
                }
            }
            unresolved.extend(batch.extents.gaps(&range));
        }
    }
    for range in unresolved {
        let extents = image.extents.overlapping(&range);
        sources.stored.extend(extents.map(|(extent, at)| (intersect(extent, &range), *at)));
    }
    sources
}

/// One request to the store.
struct Span {
    segment: SegmentId,
    positions: Range<u64>,
    extents: Vec<(Range<u64>, Location)>,
}

fn spans(mut extents: Vec<(Range<u64>, Location)>, gap_max: u64) -> Vec<Span> {
    extents.sort_unstable_by_key(|(range, at)| (at.segment, at.position(range.start)));
    let mut spans: Vec<Span> = Vec::new();
    for (range, at) in extents {
        let positions = at.position(range.start)..at.position(range.end);
        match spans.last_mut() {
            Some(span)
                if span.segment == at.segment
                    && positions.start.saturating_sub(span.positions.end) <= gap_max =>
            {
                span.positions.end = span.positions.end.max(positions.end);
                span.extents.push((range, at));
            }
            _ => spans.push(Span { segment: at.segment, positions, extents: vec![(range, at)] }),
        }
    }
    spans
}

async fn read_span(directory: &Directory, span: Span) -> Result<Vec<(u64, Bytes)>> {
    let (key, Range { start, end }) = (directory.segment_key(span.segment), span.positions);
    let data = match directory.store.read(&key, start..end).await {
        Ok(data) if data.len() as u64 == end - start => data,
        Ok(_) => return Err(DiskError::Corrupt(format!("key {key} is too short"))),
        Err(DiskError::NotFound(_)) => {
            return Err(DiskError::Corrupt(format!("key {key} is missing")));
        }
        Err(error) => return Err(error),
    };
    let piece = |(range, at): (Range<u64>, Location)| {
        let index = |offset| (at.position(offset) - start) as usize;
        (range.start, data.slice(index(range.start)..index(range.end)))
    };
    Ok(span.extents.into_iter().map(piece).collect())
}

/// Reads extents of one log key with one request. Returns the data with their offsets on the disk.
pub async fn read_segment(
    directory: &Directory,
    extents: Vec<(Range<u64>, Location)>,
) -> Result<Vec<(u64, Bytes)>> {
    match spans(extents, u64::MAX).pop() {
        Some(span) => read_span(directory, span).await,
        None => Ok(Vec::new()),
    }
}

/// The bytes of the range for which `sources` were located.
pub async fn read(directory: &Directory, sources: Sources, range: Range<u64>) -> Result<Bytes> {
    let reads = stream::iter(spans(sources.stored, GAP_BYTES_MAX));
    let mut reads = reads.map(|span| read_span(directory, span)).buffer_unordered(REQUESTS_MAX);
    let (mut pieces, length) = (sources.in_memory, (range.end - range.start) as usize);
    let mut assembled = None;
    loop {
        for (offset, data) in pieces {
            if data.len() == length {
                return Ok(data);
            }
            let buffer = assembled.get_or_insert_with(|| BytesMut::zeroed(length));
            buffer[(offset - range.start) as usize..][..data.len()].copy_from_slice(&data);
        }
        match reads.try_next().await? {
            Some(next) => pieces = next,
            None => return Ok(assembled.unwrap_or_else(|| BytesMut::zeroed(length)).freeze()),
        }
    }
}

//! Finds the data of a range, and reads them with few requests.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::batch::{Batch, Content};
use crate::error::{DiskError, Result};
use crate::image::{Image, Location, SegmentId, intersect};
use crate::layout::Directory;
use crate::store::Identity;

/// Two extents of a log key are read with one request if no more than this lies between them.
const GAP_BYTES_MAX: u64 = 32 << 10;
/// Requests to the store that one read has in flight.
const REQUESTS_MAX: usize = 16;

/// The data of a range of the disk, in no particular order. What neither list has is a hole.
#[derive(Default)]
pub struct Sources {
    pub in_memory: Vec<(u64, Bytes)>,
    pub stored: Vec<StoredExtent>,
}

/// A range of the disk in a log key.
pub struct StoredExtent {
    pub range: Range<u64>,
    pub at: Location,
    pub identity: Identity,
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
        sources.stored.extend(extents.map(|(extent, at)| {
            let identity =
                image.segments.get(&at.segment).map(|it| it.identity).unwrap_or_default();
            StoredExtent { range: intersect(extent, &range), at: *at, identity }
        }));
    }
    sources
}

/// The end of the extent or hole at the start of a range, and whether it is a hole.
pub fn first_run<'a>(
    pending: impl Iterator<Item = &'a Batch>,
    image: &Image,
    mut range: Range<u64>,
) -> (u64, bool) {
    for batch in pending {
        match batch.extents.overlapping(range.clone()).next() {
            Some((extent, _)) if extent.start > range.start => range.end = extent.start,
            Some((extent, content)) => {
                return (extent.end.min(range.end), *content == Content::Hole);
            }
            None => {}
        }
    }
    match image.extents.overlapping(&range).next() {
        Some((extent, _)) if extent.start > range.start => (extent.start, true),
        Some((extent, _)) => (extent.end.min(range.end), false),
        None => (range.end, true),
    }
}

/// Reads a range of a log key, from whichever disk of the lineage has it. An empty range only checks the key's identity.
pub async fn read_key(
    directory: &Directory,
    segment: SegmentId,
    identity: Identity,
    range: Range<u64>,
) -> Result<Bytes> {
    // Flattening copies keys towards the clone before the originals can be deleted, so this order cannot miss one.
    let likely = Some(directory.flat_origin.load(Relaxed)).filter(|it| *it < segment.origin);
    for holder in likely.into_iter().chain((0..=segment.origin).rev()) {
        let key = directory.segment_key(segment, holder);
        match directory.store.read(&key, identity, range.clone()).await {
            Ok(data) if data.len() as u64 == range.end - range.start => {
                if holder < segment.origin {
                    directory.flat_origin.store(holder, Relaxed);
                }
                return Ok(data);
            }
            Ok(_) => return Err(DiskError::Corrupt(format!("key {key} is too short"))),
            Err(DiskError::NotFound(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Err(DiskError::Corrupt(format!(
        "key {} is missing",
        directory.segment_key(segment, segment.origin)
    )))
}

/// One request to the store.
struct Span {
    segment: SegmentId,
    identity: Identity,
    positions: Range<u64>,
    extents: Vec<(Range<u64>, Location)>,
}

fn spans(mut extents: Vec<StoredExtent>, gap_max: u64) -> Vec<Span> {
    extents.sort_unstable_by_key(|it| (it.at.segment, it.at.position(it.range.start)));
    let mut spans: Vec<Span> = Vec::new();
    for StoredExtent { range, at, identity } in extents {
        let positions = at.position(range.start)..at.position(range.end);
        match spans.last_mut() {
            Some(span)
                if span.segment == at.segment
                    && positions.start.saturating_sub(span.positions.end) <= gap_max =>
            {
                span.positions.end = span.positions.end.max(positions.end);
                span.extents.push((range, at));
            }
            _ => spans.push(Span {
                segment: at.segment,
                identity,
                positions,
                extents: vec![(range, at)],
            }),
        }
    }
    spans
}

async fn read_span(directory: &Directory, span: Span) -> Result<Vec<(u64, Bytes)>> {
    let start = span.positions.start;
    let data = read_key(directory, span.segment, span.identity, span.positions).await?;
    let piece = |(range, at): (Range<u64>, Location)| {
        let index = |offset| (at.position(offset) - start) as usize;
        (range.start, data.slice(index(range.start)..index(range.end)))
    };
    Ok(span.extents.into_iter().map(piece).collect())
}

/// Reads extents of one log key with one request. Returns the data with their offsets on the disk.
pub async fn read_segment(
    directory: &Directory,
    extents: Vec<StoredExtent>,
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

//! Objects with `Content-Encoding: gzip`, which a visitor gets decompressed.
//!
//! An archive announces its length before it knows any object's encoding, so it cannot hold the decompressed data. But gzip and zip
//! wrap the same deflate stream, which the archive passes on as a compressed entry.

use std::io::{self, BufRead, Read};
use std::ops::Range;

use flate2::CrcReader;
use flate2::bufread::GzDecoder;
use futures_util::StreamExt;
use ozone_http::axum::body::{Body, Bytes};
use ozone_http::axum::http::HeaderValue;
use tokio::sync::mpsc;

use crate::relay::STALL_TIMEOUT;

/// The size of a gzip trailer, which has the checksum and the length.
const TRAILER_BYTES: u64 = 8;
/// The largest entry that can be passed on compressed. A larger one needs longer zip records than the archive has planned.
const ENTRY_BYTES_MAX: u64 = u32::MAX as u64 - 1;
/// The largest gzip header. Its space is filled with an extra field of the entry, whose length is limited.
const HEADER_BYTES_MAX: u64 = 32 << 10;

/// The deflate stream inside an object.
pub struct Deflated {
    pub range: Range<u64>,
    /// The CRC32 of the decompressed data.
    pub crc: u32,
    pub plain_bytes: u64,
}

/// Whether the visitor gets an object decompressed. An object whose name ends in `.gz` or `.tgz` stays compressed.
pub fn is_decompressed(encoding: Option<&HeaderValue>, path: &str) -> bool {
    encoding.is_some_and(|it| it == "gzip")
        && ![".gz", ".tgz"].iter().any(|end| path.ends_with(end))
}

/// Reads the chunks of a channel, and counts the bytes.
struct Chunks {
    receiver: mpsc::Receiver<Bytes>,
    chunk: Bytes,
    position: u64,
}

impl Read for Chunks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}

impl BufRead for Chunks {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.chunk.is_empty()
            && let Some(next) = self.receiver.blocking_recv()
        {
            self.chunk = next;
        }
        Ok(&self.chunk)
    }

    fn consume(&mut self, count: usize) {
        self.chunk = self.chunk.slice(count..);
        self.position += count as u64;
    }
}

fn locate(chunks: Chunks, stored_bytes: u64) -> Option<Deflated> {
    let decoder = GzDecoder::new(chunks);
    let start = decoder.get_ref().position;
    let mut plain = CrcReader::new(decoder).take(ENTRY_BYTES_MAX + 1);
    let plain_bytes = io::copy(&mut plain, &mut io::sink()).ok()?;
    let (crc, end) = (plain.get_ref().crc().sum(), plain.get_ref().get_ref().get_ref().position);
    let fits = start <= HEADER_BYTES_MAX && plain_bytes.max(stored_bytes) <= ENTRY_BYTES_MAX;
    let range = start..end.checked_sub(TRAILER_BYTES)?;
    (fits && end == stored_bytes).then_some(Deflated { range, crc, plain_bytes })
}

/// Reads a whole object, and locates its deflate stream. Returns `None` unless the object is exactly one valid gzip member of less than 4 GiB.
pub async fn examine(body: Body, stored_bytes: u64) -> anyhow::Result<Option<Deflated>> {
    let (mut stream, (sender, receiver)) = (body.into_data_stream(), mpsc::channel(1));
    let chunks = Chunks { receiver, chunk: Bytes::new(), position: 0 };
    let found = tokio::task::spawn_blocking(move || locate(chunks, stored_bytes));
    while let Some(chunk) = tokio::time::timeout(STALL_TIMEOUT, stream.next()).await? {
        if sender.send(chunk?).await.is_err() {
            break;
        }
    }
    drop(sender);
    Ok(found.await?)
}

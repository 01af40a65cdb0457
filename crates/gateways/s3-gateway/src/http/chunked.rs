//! Decodes `aws-chunked` request bodies, in which checksum trailers can follow the last chunk.
//!
//! ```text
//!  10000;chunk-signature=…\r\n <data> \r\n … 0;chunk-signature=…\r\n x-amz-checksum-crc32:…\r\n \r\n
//! ```
//! Data is passed on as it arrives, so a chunk of any size is never buffered in full.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{Buf, Bytes};
use futures_util::{Stream, StreamExt, stream};

use crate::http::signed_body::ChunkGuard;

/// The maximum length of a chunk header or trailer line, in bytes.
const LINE_BYTES_MAX: usize = 4096;
const TRAILERS_MAX: usize = 32;

/// The trailers of an `aws-chunked` body, as lowercase names and values. They are available once
/// the body has ended.
#[derive(Clone, Default, Debug)]
pub struct Trailers(Arc<Mutex<Vec<(String, String)>>>);

impl Trailers {
    /// Returns all trailers that were received.
    pub fn all(&self) -> Vec<(String, String)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

struct Decoder<S> {
    body: S,
    /// The unconsumed bytes of the piece most recently read from the body.
    buffer: Bytes,
    /// The start of a line that spans several pieces of the body.
    line: Vec<u8>,
    /// The bytes that remain in the current chunk; `None` between chunks.
    left: Option<u64>,
    is_first: bool,
    trailers: Trailers,
    /// Verifies chunk signatures; `None` if the chunks are unsigned or signatures are not checked.
    guard: Option<ChunkGuard>,
}

/// Returns the payload of an `aws-chunked` body as a stream, and stores the body's trailers in
/// `trailers`.
pub fn decode<S, E>(
    body: S,
    trailers: Trailers,
    guard: Option<ChunkGuard>,
) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static
where
    S: Stream<Item = Result<Bytes, E>> + Send + Unpin + 'static,
    E: std::error::Error + Send + Sync + 'static,
{
    let body = body.map(|piece| piece.map_err(io::Error::other)).fuse();
    let (buffer, line) = Default::default();
    let decoder = Decoder { body, buffer, line, left: None, is_first: true, trailers, guard };
    stream::try_unfold(decoder, |mut decoder| async move {
        Ok(decoder.next().await?.map(|data| (data, decoder)))
    })
}

impl<S: Stream<Item = io::Result<Bytes>> + Unpin> Decoder<S> {
    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            match self.left {
                None => {
                    if !self.is_first && !self.line().await?.is_empty() {
                        return Err(malformed("a chunk is longer than its declared size"));
                    }
                    self.is_first = false;
                    let line = self.line().await?;
                    let (size, extension) = line.split_once(';').unwrap_or((&line, ""));
                    let size = u64::from_str_radix(size.trim(), 16)
                        .map_err(|_| malformed("a chunk does not begin with its size"))?;
                    if let Some(guard) = &mut self.guard {
                        guard.begin(extension);
                    }
                    if size == 0 {
                        self.end_chunk()?;
                        self.read_trailers().await?;
                        return Ok(None);
                    }
                    self.left = Some(size);
                }
                Some(left) => {
                    if self.buffer.is_empty() && !self.fill().await? {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                    let there = self.buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
                    let rest = left - there as u64;
                    self.left = (rest > 0).then_some(rest);
                    let data = self.buffer.split_to(there);
                    if let Some(guard) = &mut self.guard {
                        guard.update(&data);
                    }
                    if rest == 0 {
                        self.end_chunk()?;
                    }
                    return Ok(Some(data));
                }
            }
        }
    }

    fn end_chunk(&mut self) -> io::Result<()> {
        self.guard.as_mut().map_or(Ok(()), ChunkGuard::end)
    }

    async fn fill(&mut self) -> io::Result<bool> {
        while let Some(piece) = self.body.next().await {
            let piece = piece?;
            if !piece.is_empty() {
                self.buffer = piece;
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn line(&mut self) -> io::Result<String> {
        loop {
            let bytes_left = LINE_BYTES_MAX + 1 - self.line.len();
            let end = self.buffer.iter().take(bytes_left).position(|byte| *byte == b'\n');
            self.line
                .extend(self.buffer.split_to(end.unwrap_or(self.buffer.len().min(bytes_left))));
            if end.is_some() {
                self.buffer.advance(1);
                let text = String::from_utf8(std::mem::take(&mut self.line))
                    .map_err(|_| malformed("a chunk header or trailer is not valid UTF-8"))?;
                return Ok(text.trim_end_matches('\r').to_owned());
            }
            if self.line.len() > LINE_BYTES_MAX {
                return Err(malformed("a chunk header or trailer is not terminated"));
            }
            if !self.fill().await? {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Reads and verifies the trailers up to the end of the body. Empty lines are skipped, because
    /// clients differ in where they put them.
    async fn read_trailers(&mut self) -> io::Result<()> {
        let mut lines = Vec::new();
        self.read_lines(&mut lines).await?;
        if let Some(guard) = &mut self.guard {
            guard.trailers(&lines)?;
        }
        self.trailers.0.lock().unwrap_or_else(PoisonError::into_inner).append(&mut lines);
        Ok(())
    }

    async fn read_lines(&mut self, lines: &mut Vec<(String, String)>) -> io::Result<()> {
        for _ in 0..TRAILERS_MAX {
            let line = match self.line().await {
                Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
                Err(_) if self.line.is_empty() => return Ok(()),
                Err(_) => String::from_utf8_lossy(&std::mem::take(&mut self.line)).into_owned(),
                Ok(line) => line,
            };
            if line.trim().is_empty() {
                continue;
            }
            let (name, value) =
                line.split_once(':').ok_or_else(|| malformed("data follow the last chunk"))?;
            lines.push((name.trim().to_ascii_lowercase(), value.trim().to_owned()));
        }
        Err(malformed("there are too many trailers"))
    }
}

fn malformed(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the aws-chunked body is malformed: {what}"))
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;

    use super::*;

    async fn decoded(body: &str, piece: usize) -> io::Result<(String, Trailers)> {
        let pieces: Vec<io::Result<Bytes>> =
            body.as_bytes().chunks(piece).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
        let trailers = Trailers::default();
        let data: Vec<Bytes> =
            decode(stream::iter(pieces), trailers.clone(), None).try_collect().await?;
        Ok((String::from_utf8(data.concat()).unwrap(), trailers))
    }

    #[tokio::test]
    async fn chunks_are_data_however_they_are_cut() {
        let body = "5;chunk-signature=ab\r\nhello\r\n6\r\n world\r\n0;chunk-signature=cd\r\nX-Amz-Checksum-Crc32: sum\r\n\r\n";
        for piece in [1, 2, 7, 1000] {
            let (data, trailers) = decoded(body, piece).await.unwrap();
            assert_eq!(data, "hello world");
            assert_eq!(trailers.all(), [("x-amz-checksum-crc32".to_owned(), "sum".to_owned())]);
        }
        assert_eq!(decoded("0\r\n", 9).await.unwrap().0, "");
    }

    #[tokio::test]
    async fn data_are_passed_on_without_a_copy() {
        let body = Bytes::from_static(b"5\r\nhello\r\n0\r\n\r\n");
        let pieces = stream::iter([io::Result::Ok(body.clone())]);
        let data: Vec<Bytes> =
            decode(pieces, Trailers::default(), None).try_collect().await.unwrap();
        assert_eq!(data[0].as_ptr(), body[3..].as_ptr());
    }

    #[tokio::test]
    async fn what_is_cut_short_or_no_chunk_is_an_error() {
        for body in [
            "",
            "5\r\nhel",
            "5\r\nhello\r\n",
            "hello",
            "3\r\nhello\r\n0\r\n\r\n",
            "-1\r\n",
            "0\r\n\r\n5\r\nhello\r\n",
        ] {
            assert!(decoded(body, 3).await.is_err(), "{body:?}");
        }
        assert!(decoded(&"x".repeat(10_000), 100).await.is_err());
    }
}

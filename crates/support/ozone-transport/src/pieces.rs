//! TLS connections that copy data in small pieces.
//!
//! A record starts with five bytes, so what follows them is copied to an odd address. From 4 KB on, `memcpy` of glibc then
//! uses an instruction that AMD's processors carry out at a sixth of their usual speed: that took more time than the encryption.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, BufReader, ReadBuf};

/// The bytes copied per `memcpy`, kept below the 4 KB at which unaligned copies become slow.
const PIECE: usize = 2048;
/// The most pieces per vectored write, roughly what rustls accepts at once.
const PIECES_MAX: usize = 40;

/// Bytes that are read from the socket at once.
const READ_BYTES: usize = 64 << 10;

/// The socket below TLS. rustls alone reads 4 KB at a time, which is five system calls for a record.
pub(crate) fn buffered<S: AsyncRead>(socket: S) -> BufReader<S> {
    BufReader::with_capacity(READ_BYTES, socket)
}

/// A TLS stream that copies plaintext in small pieces, to avoid slow unaligned `memcpy`.
#[derive(Debug)]
pub struct InPieces<T>(pub T);

impl<T: AsyncBufRead + Unpin> AsyncRead for InPieces<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let stream = &mut self.get_mut().0;
        let data = ready!(Pin::new(&mut *stream).poll_fill_buf(cx))?;
        let taken = data.len().min(buffer.remaining());
        data[..taken].chunks(PIECE).for_each(|piece| buffer.put_slice(piece));
        Pin::new(stream).consume(taken);
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for InPieces<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(data)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut pieces = [IoSlice::new(&[]); PIECES_MAX];
        let mut count = 0;
        for (place, piece) in
            pieces.iter_mut().zip(slices.iter().flat_map(|slice| slice.chunks(PIECE)))
        {
            *place = IoSlice::new(piece);
            count += 1;
        }
        Pin::new(&mut self.get_mut().0).poll_write_vectored(cx, &pieces[..count])
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_shutdown(cx)
    }
}

//! Connections that yield to other tasks after reading one frame's worth of bytes.
//!
//! HTTP/2 would otherwise read megabytes from the socket before the first frame is consumed. Each
//! frame would then need its own memory, and would have left the CPU cache by the time it is
//! copied.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The largest HTTP/2 frame to accept: few system calls, and small enough for a second-level cache, in bytes.
pub const FRAME_BYTES_MAX: u32 = 256 << 10;

/// A connection that yields to other tasks after reading [`FRAME_BYTES_MAX`] bytes without a pause.
#[derive(Debug)]
pub struct Yielding<T> {
    pub(crate) stream: T,
    /// The bytes read since a read last returned `Pending`.
    read_bytes: usize,
}

impl<T> Yielding<T> {
    pub(crate) fn new(stream: T) -> Self {
        Self { stream, read_bytes: 0 }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Yielding<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (earlier, before) = (std::mem::take(&mut self.read_bytes), buffer.filled().len());
        if earlier >= FRAME_BYTES_MAX as usize {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        std::task::ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        self.read_bytes = earlier + buffer.filled().len() - before;
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Yielding<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn a_stream_that_always_has_data_is_pending_once_per_frame() {
        let data = vec![7; 3 * FRAME_BYTES_MAX as usize];
        let (mut stream, mut buffer) = (Yielding::new(&data[..]), vec![0; data.len() / 6]);
        let is_ready = [(); 7].map(|()| stream.read(&mut buffer).now_or_never().is_some());
        assert_eq!(is_ready, [true, true, false, true, true, false, true]);
    }
}

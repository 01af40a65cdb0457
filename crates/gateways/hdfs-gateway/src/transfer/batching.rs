//! Decides which packets share an hsync.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::io::{AsyncBufRead, AsyncBufReadExt};

/// The most packets that share an hsync. This is half of the 80 that Hadoop's client leaves unacknowledged, so it keeps sending during the hsync.
const PACKETS_MAX: usize = 40;
/// A packet of this size was sent because it was full, and probably not by a flush.
const FULL_PACKET_BYTES: usize = 60 << 10;
/// How long the hsync waits for the packet that follows a full one.
const LINGER: Duration = Duration::from_millis(20);

#[derive(Default)]
pub struct Batching {
    /// The number of packets after which the client has last stopped, probably to wait for their acks. The Go client's window has about six.
    window: Option<usize>,
}

impl Batching {
    /// Whether another packet follows and should share the hsync. `count` packets are unacknowledged, and the last one has `length` bytes.
    pub async fn has_more(
        &mut self,
        socket: &mut (impl AsyncBufRead + Unpin),
        count: usize,
        length: usize,
    ) -> bool {
        if count >= PACKETS_MAX {
            return false;
        }
        let next = async { socket.fill_buf().await.is_ok_and(|bytes| !bytes.is_empty()) };
        if length < FULL_PACKET_BYTES || self.window == Some(count) {
            let has_more = next.now_or_never().unwrap_or(false);
            self.window.take_if(|window| has_more && *window == count);
            return has_more;
        }
        let waited = tokio::time::timeout(LINGER, next).await;
        // A pause after a single packet indicates a slow writer or a flush, and not a window.
        waited.inspect_err(|_| self.window = Some(count).filter(|it| *it > 1)).unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt, BufReader};
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_with_a_small_window_is_waited_for_once() {
        let (mut client, socket) = tokio::io::duplex(1);
        let (mut socket, mut batching) = (BufReader::new(socket), Batching::default());
        let began = Instant::now();
        for _ in 0..10 {
            assert!(!batching.has_more(&mut socket, 6, FULL_PACKET_BYTES).await);
        }
        assert_eq!(began.elapsed(), LINGER);

        // The client had only paused, so the window is forgotten.
        client.write_all(b"x").await.unwrap();
        assert!(batching.has_more(&mut socket, 6, FULL_PACKET_BYTES).await);
        socket.consume(1);
        assert!(!batching.has_more(&mut socket, 6, FULL_PACKET_BYTES).await);
        assert_eq!(began.elapsed(), 2 * LINGER);
    }
}

//! What all gRPC servers have in common.

use tonic::transport::Server;

/// The most calls of a connection that the client may cancel before the server has begun them. More
/// count as a rapid reset attack, and close the connection with all its other calls.
const CANCELLED_CALLS_MAX: usize = 1_024;

/// Returns the builder of a server whose connections survive a silence or a pause, after which the
/// calls that timed out meanwhile arrive together with their cancellations.
#[must_use]
pub fn server() -> Server {
    Server::builder().http2_max_pending_accept_reset_streams(Some(CANCELLED_CALLS_MAX))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tonic::service::Routes;

    use super::*;

    // The frame types of RFC 9113.
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const PING: u8 = 6;
    const GOAWAY: u8 = 7;
    const END_HEADERS: u8 = 4;
    const CANCEL: u32 = 8;
    /// `POST`, `http` and `/` in HPACK's static table.
    const REQUEST: [u8; 3] = [0x83, 0x86, 0x84];

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        let length = u8::try_from(payload.len()).unwrap();
        [&[0, 0, length, kind, flags][..], &stream.to_be_bytes(), payload].concat()
    }

    /// Whether a ping is answered that arrives behind `calls` cancelled calls.
    async fn survives(mut server: Server, calls: u32) -> bool {
        let mut backlog = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        backlog.extend(frame(SETTINGS, 0, 0, &[]));
        for stream in (0..calls).map(|call| 2 * call + 1) {
            backlog.extend(frame(HEADERS, END_HEADERS, stream, &REQUEST));
            backlog.extend(frame(RST_STREAM, 0, stream, &CANCEL.to_be_bytes()));
        }
        backlog.extend(frame(PING, 0, 0, &[0; 8]));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.write_all(&backlog).await.unwrap();
        let router = server.add_routes(Routes::default());
        tokio::spawn(
            router.serve_with_incoming(crate::connections(crate::Listener::unchecked(listener))),
        );
        let mut header = [0; 9];
        while client.read_exact(&mut header).await.is_ok() {
            if let PING | GOAWAY = header[3] {
                return header[3] == PING;
            }
            client.read_exact(&mut vec![0; header[2].into()]).await.unwrap();
        }
        false
    }

    #[tokio::test]
    async fn a_backlog_of_cancelled_calls_closes_no_connection() {
        assert!(survives(server(), 500).await);
        assert!(!survives(Server::builder(), 500).await, "tonic's default has become sufficient");
    }

    #[tokio::test]
    async fn a_flood_of_cancelled_calls_closes_the_connection() {
        assert!(!survives(server(), 1_100).await);
    }
}

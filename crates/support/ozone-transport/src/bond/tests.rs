use std::net::SocketAddr;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use super::hello::{Hello, Opening};
use super::*;
use crate::dial::Tcp;
use crate::{connections, protect};

const GREETING: [u8; 2000] = [b'P'; 2000];

fn pattern(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at % 251) as u8 ^ (at >> 16) as u8).collect()
}

async fn echo(stream: impl AsyncRead + AsyncWrite) {
    let (mut from, mut to) = tokio::io::split(stream);
    if tokio::io::copy(&mut from, &mut to).await.is_ok() {
        let _ = to.shutdown().await;
    }
}

/// A connection to an echo server, on which the opening is complete.
async fn greeted() -> (Dialed, SocketAddr, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = listener.local_addr().unwrap();
    let incoming = Box::pin(connections(crate::Listener::unchecked(listener)));
    tokio::spawn(protect(incoming, None).for_each_concurrent(None, |it| echo(it.unwrap())));
    let stream = TcpStream::connect(server).await.unwrap();
    let client = stream.local_addr().unwrap();
    let mut dialed = Dialed::new(stream, Tcp::default());
    dialed.write_all(&GREETING).await.unwrap();
    dialed.read_exact(&mut GREETING.clone()).await.unwrap();
    (dialed, client, server)
}

/// Sends and receives at once, as HTTP/2 does.
async fn assert_echoes(dialed: &mut Dialed, data: &[u8]) {
    let (mut from, mut to) = tokio::io::split(dialed);
    let mut echoed = vec![0; data.len()];
    let sending = async {
        for piece in data.chunks(50_001) {
            to.write_all(piece).await.unwrap();
            tokio::task::yield_now().await;
        }
    };
    tokio::join!(sending, from.read_exact(&mut echoed)).1.unwrap();
    assert!(echoed == data);
}

#[tokio::test]
async fn a_stream_keeps_its_bytes_and_its_end_while_it_widens() {
    let (mut dialed, ..) = greeted().await;
    dialed.widen(Duration::ZERO);
    assert_echoes(&mut dialed, &pattern(20 << 20)).await;
    assert!(dialed.is_bonded());
    dialed.write_all(b"last").await.unwrap();
    dialed.shutdown().await.unwrap();
    let mut rest = Vec::new();
    dialed.read_to_end(&mut rest).await.unwrap();
    assert_eq!(rest, b"last");
}

#[tokio::test]
async fn a_short_link_gets_no_subflows() {
    let (mut dialed, ..) = greeted().await;
    dialed.widen(Duration::from_secs(60));
    assert_echoes(&mut dialed, &pattern(4 << 20)).await;
    assert!(!dialed.is_bonded());
}

#[tokio::test]
async fn a_stream_goes_on_alone_if_its_server_knows_no_bonds() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    tokio::spawn(echo(listener.accept().await.unwrap().0));
    tokio::spawn(connections(crate::Listener::unchecked(listener)).for_each(|subflow| async {
        // An HTTP/2 server begins with its settings.
        let _ = subflow.unwrap().write_all(&[0; 30]).await;
    }));
    let mut dialed = Dialed::new(stream, Tcp::default());
    assert_echoes(&mut dialed, &GREETING).await;
    dialed.widen(Duration::ZERO);
    assert_echoes(&mut dialed, &pattern(4 << 20)).await;
    assert!(!dialed.is_bonded());
}

#[tokio::test]
async fn subflows_that_do_not_know_the_opening_are_closed() {
    let (mut dialed, client, server) = greeted().await;
    let mut opening = Opening::default();
    opening.record(&[b'Q'; 2000]);
    for index in 0..SUBFLOWS as u8 {
        let mut subflow = TcpStream::connect(server).await.unwrap();
        subflow
            .write_all(&Hello { client, index, opening: opening.clone() }.encode())
            .await
            .unwrap();
        assert_eq!(subflow.read(&mut [0]).await.unwrap(), 0);
    }
    assert_echoes(&mut dialed, &pattern(1 << 20)).await;
}

#[tokio::test]
async fn a_connection_that_only_begins_like_a_hello_keeps_its_bytes() {
    let (_dialed, _, server) = greeted().await;
    let mut stream = TcpStream::connect(server).await.unwrap();
    stream.write_all(b"OZB").await.unwrap();
    tokio::time::sleep(Duration::from_millis(10)).await;
    stream.write_all(b"ut no more").await.unwrap();
    let mut echoed = [0; 13];
    stream.read_exact(&mut echoed).await.unwrap();
    assert_eq!(&echoed, b"OZBut no more");
}

async fn read(bond: &mut Bond<TcpStream>) -> io::Result<Vec<u8>> {
    let mut bytes = [0; 100];
    let mut buffer = ReadBuf::new(&mut bytes);
    std::future::poll_fn(|cx| bond.poll_read(cx, &mut buffer)).await?;
    Ok(buffer.filled().to_vec())
}

/// A widened bond, and the other ends of its first connection and its subflows.
async fn bonded(switch_at: Option<u64>) -> (Bond<TcpStream>, Vec<TcpStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (mut streams, mut peers) = (Vec::new(), Vec::new());
    for _ in 0..=SUBFLOWS {
        streams.push(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        peers.push(listener.accept().await.unwrap().0);
    }
    let mut bond = Bond::new(streams.remove(0));
    bond.widen(streams, switch_at);
    (bond, peers)
}

#[tokio::test]
async fn the_end_of_the_first_connection_does_not_end_a_stream_whose_header_is_late() {
    let (mut bond, mut peers) = bonded(None).await;
    drop(peers.remove(0));
    bond.first.readable().await.unwrap();
    assert!(read(&mut bond).now_or_never().is_none());
    peers[0].write_all(&[&header(0)[..], b"data"].concat()).await.unwrap();
    assert_eq!(read(&mut bond).await.unwrap(), b"data");
}

#[tokio::test]
async fn a_reset_of_any_subflow_fails_a_waiting_read() {
    let (mut bond, mut peers) = bonded(Some(0)).await;
    SockRef::from(&peers.remove(5)).set_linger(Some(Duration::ZERO)).unwrap();
    assert_eq!(read(&mut bond).await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn the_end_of_another_subflow_has_the_due_connection_probed_but_loses_no_bytes() {
    for (switch_at, due) in [(4, 0), (0, 1)] {
        let (mut bond, mut peers) = bonded(Some(switch_at)).await;
        drop(peers.pop());
        let last = bond.stripes.as_ref().unwrap().subflows.last().unwrap();
        last.stream.readable().await.unwrap();
        assert!(read(&mut bond).now_or_never().is_none());
        let waiting = [&bond.first, &bond.stripes.as_ref().unwrap().subflows[0].stream][due];
        assert_eq!(SockRef::from(waiting).tcp_keepalive_time().unwrap(), PROBE_INTERVAL);
        peers[due].write_all(b"last").await.unwrap();
        assert_eq!(read(&mut bond).await.unwrap(), b"last");
    }
}

#[tokio::test]
async fn an_enlarged_window_stays_large_and_still_delivers_a_single_byte() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut subflow = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    window::enlarge(&subflow).unwrap();
    let (mut peer, _) = listener.accept().await.unwrap();
    assert_eq!(tokio::join!(subflow.read_u8(), peer.write_u8(7)).0.unwrap(), 7);
    let buffer_bytes = socket2::SockRef::from(&subflow).recv_buffer_size().unwrap();
    assert!(buffer_bytes >= window::WINDOW_BYTES as usize, "{buffer_bytes}");
}

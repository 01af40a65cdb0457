//! Finds out which members of a group are there at all.
//!
//! A leader that has lost its followers says nothing until its election timeout, and a follower only that it does not lead.
//! Their ports tell sooner, of whichever make the servers are.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use ratis_proto::common::RaftPeerProto;
use tokio::net::TcpStream;

/// Longer than TCP takes to repeat a first packet that was lost.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Where a member serves clients.
pub(super) fn address(peer: &RaftPeerProto) -> &str {
    if peer.client_address.is_empty() { &peer.address } else { &peer.client_address }
}

/// Ids of the members that take no connection, if the others are no majority. If none takes one, the trouble may be this client's.
pub(super) async fn missed_for_a_majority(peers: Vec<RaftPeerProto>) -> Option<Vec<Bytes>> {
    let members = peers.len();
    let asked = peers.into_iter().map(|peer| async move {
        let connecting = TcpStream::connect(address(&peer));
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        (!matches!(connected, Ok(Ok(_)))).then_some(peer.id)
    });
    let absent: Vec<Bytes> = join_all(asked).await.into_iter().flatten().collect();
    (1..=members / 2).contains(&(members - absent.len())).then_some(absent)
}

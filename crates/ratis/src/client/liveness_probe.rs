//! Detects a lost quorum by opening a TCP connection to each group member.
//!
//! A leader without followers is silent until its election timeout, and a follower only replies
//! NotLeader. Probing the ports is faster and also works with Java servers.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use ratis_proto::common::RaftPeerProto;
use tokio::net::TcpStream;

/// The probe's connect timeout, long enough for TCP to retransmit a lost SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Where a member serves clients.
pub(super) fn address(peer: &RaftPeerProto) -> &str {
    if peer.client_address.is_empty() { &peer.address } else { &peer.client_address }
}

/// Returns the ids of the unreachable members if the rest are no quorum. Returns `None` if all are
/// unreachable, since the fault may then be the client's.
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

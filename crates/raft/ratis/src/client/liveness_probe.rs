//! Detects a lost quorum or an unreachable leader by opening a TCP connection to each group member.
//!
//! A leader without followers is silent until its election timeout, and a follower only replies
//! NotLeader. Probing the ports is faster and also works with Java servers.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use ozone_transport::resolver;
use ratis_proto::common::RaftPeerProto;

/// The probe's connect timeout, long enough for TCP to retransmit a lost SYN.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Where a member serves clients.
pub(super) fn address(peer: &RaftPeerProto) -> &str {
    if peer.client_address.is_empty() { &peer.address } else { &peer.client_address }
}

/// The ids of the members that accepted no connection.
#[derive(Default)]
pub(super) struct Unreachable {
    pub all: Vec<Bytes>,
    /// The members among `all` whose connection timed out.
    pub silent: Vec<Bytes>,
}

/// Probes all members. If none is reachable, the result is empty, since the fault may be the client's.
pub(super) async fn run(peers: Vec<RaftPeerProto>) -> Unreachable {
    let connect = |peer| tokio::time::timeout(CONNECT_TIMEOUT, resolver::connect(address(peer)));
    let attempts: Vec<_> = peers.iter().map(connect).collect();
    let results = join_all(attempts).await;
    let mut found = Unreachable::default();
    for (peer, result) in peers.iter().zip(results).filter(|(_, it)| !matches!(it, Ok(Ok(_)))) {
        found.all.push(peer.id.clone());
        found.silent.extend(result.is_err().then(|| peer.id.clone()));
    }
    if found.all.len() == peers.len() { Unreachable::default() } else { found }
}

//! What a datanode does when its machine gets another IP address.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use multiraft::{GroupInfo, MultiRaft};
use ratis_proto::common::RaftPeerProto;

use crate::background::every;
use crate::node::{Node, Services};

/// Interval of the check that the machine still has its registered IP address, and that its pipelines list that one.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A member that has had no leader for this long, which is longer than an election, announces its address again. Its own log may be the only
/// one with the new address, for example if it recorded the change while it was being deposed as leader.
const LEADERLESS_MAX: Duration = Duration::from_secs(10);

/// Starts to watch the address.
pub(crate) fn watch(node: &Arc<Node>, services: &Arc<Services>) {
    // Only the loss of a local address counts as a change, since behind NAT the registered address is never local.
    let was_local = AtomicBool::new(false);
    every(node, services, CHECK_INTERVAL, move |node, services| {
        let (own, registered) = {
            let identity = node.identity.lock();
            (identity.id.to_string(), identity.ip_address.parse::<IpAddr>())
        };
        let Ok(ip) = registered else { return };
        let is_local = UdpSocket::bind((ip, 0)).is_ok();
        // SCM takes the new address from a heartbeat.
        if was_local.swap(is_local, Ordering::Relaxed) && !is_local {
            node.outbox.report_node_now();
        }
        // SCM must have accepted this datanode first, or a clone would take the place of its original.
        if node.heartbeats.since_success().is_some() {
            tokio::runtime::Handle::current().block_on(rejoin(&services.raft, &own, ip));
        }
    });
}

/// Asks the leaders of this datanode's pipelines to list it at `ip`. SCM closes these pipelines anyway, but their containers close with all
/// replicas only if this member catches up. Also, the next change of an address would leave the pipelines without a majority.
async fn rejoin(raft: &MultiRaft, own: &str, ip: IpAddr) {
    let groups = raft.groups().into_iter().filter_map(|id| raft.info(id));
    let requests = groups.filter_map(|info| {
        let is_lost = info.stopped.is_none() && info.without_leader > Some(LEADERLESS_MAX);
        let moved = peer_at(&info, own, ip).filter(|_| is_lost || has_moved(&info, own, ip))?;
        let pipeline = info.leadership.group;
        Some(async move {
            let announced = raft.announce_address(pipeline, &moved);
            if let Ok(Err(error)) = tokio::time::timeout(CHECK_INTERVAL, announced).await {
                tracing::debug!(%pipeline, %error, "failed to announce the new address to a pipeline");
            }
        })
    });
    join_all(requests).await;
}

/// This datanode's entry among a pipeline's peers, and its IP address there; `None` if the entry has a host name.
fn listed<'a>(info: &'a GroupInfo, own: &str) -> Option<(&'a RaftPeerProto, IpAddr)> {
    let peer = info.peers.iter().find(|peer| peer.id == own.as_bytes())?;
    Some((peer, peer.address.parse::<SocketAddr>().ok()?.ip()))
}

/// Whether a pipeline lists this datanode at another IP address than `ip`.
pub(crate) fn has_moved(info: &GroupInfo, own: &str, ip: IpAddr) -> bool {
    listed(info, own).is_some_and(|(_, listed)| listed != ip)
}

/// This datanode's entry among a pipeline's peers, with all addresses changed to `ip`.
fn peer_at(info: &GroupInfo, own: &str, ip: IpAddr) -> Option<RaftPeerProto> {
    let mut moved = listed(info, own)?.0.clone();
    let RaftPeerProto { address, data_stream_address, client_address, admin_address, .. } =
        &mut moved;
    for address in [address, data_stream_address, client_address, admin_address] {
        if let Ok(former) = address.parse::<SocketAddr>() {
            *address = SocketAddr::new(ip, former.port()).to_string();
        }
    }
    Some(moved)
}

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

/// Starts to watch the address.
pub(crate) fn watch(node: &Arc<Node>, services: &Arc<Services>) {
    // Behind NAT, the address never is local.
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

/// Has the leaders of this datanode's pipelines list it at `ip`. SCM closes these pipelines, but their containers close with all
/// replicas only if this member catches up, and the next change of an address would leave them without a majority.
async fn rejoin(raft: &MultiRaft, own: &str, ip: IpAddr) {
    let groups = raft.groups().into_iter().filter_map(|id| raft.info(id));
    let requests = groups.filter_map(|info| {
        let (pipeline, moved) = (info.leadership.group, moved_peer(&info, own, ip)?);
        Some(async move {
            let announced = raft.announce_address(pipeline, &moved);
            if let Ok(Err(error)) = tokio::time::timeout(CHECK_INTERVAL, announced).await {
                tracing::debug!(%pipeline, %error, "failed to announce the new address to a pipeline");
            }
        })
    });
    join_all(requests).await;
}

/// This datanode as a member at `ip`, if a pipeline lists it at another IP address.
pub(crate) fn moved_peer(info: &GroupInfo, own: &str, ip: IpAddr) -> Option<RaftPeerProto> {
    let listed = info.peers.iter().find(|peer| peer.id == own.as_bytes())?;
    listed.address.parse::<SocketAddr>().ok().filter(|address| address.ip() != ip)?;
    let mut moved = listed.clone();
    let RaftPeerProto { address, data_stream_address, client_address, admin_address, .. } =
        &mut moved;
    for address in [address, data_stream_address, client_address, admin_address] {
        if let Ok(former) = address.parse::<SocketAddr>() {
            *address = SocketAddr::new(ip, former.port()).to_string();
        }
    }
    Some(moved)
}

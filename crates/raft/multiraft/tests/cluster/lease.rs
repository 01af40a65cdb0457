//! Reads under a leader lease.

use std::time::Duration;

use multiraft::RaftSettings;
use uuid::Uuid;

use crate::node::{Node, until};

const GROUP: Uuid = Uuid::from_u128(9);

fn long_lease(settings: &mut RaftSettings) {
    settings.lease = Duration::from_secs(600);
    settings.election_timeout_min = Duration::from_secs(5);
    settings.election_timeout_max = Duration::from_secs(6);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_lease_does_not_read_locally_while_a_follower_has_applied_more() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        nodes.push(Node::start(name, root.path(), long_lease).await);
    }
    let peers: Vec<_> = nodes.iter().map(|node| node.peer(0)).collect();
    for node in &nodes {
        node.raft.add_group(GROUP, peers.clone()).await.unwrap();
    }
    let reader = || nodes.iter().position(|node| node.raft.can_read_locally(GROUP));
    until("a leader holds the lease", || reader().is_some()).await;
    let at = reader().unwrap();
    let (leader, follower) = (&nodes[at], &nodes[(at + 1) % nodes.len()]);
    let applying = leader.machines.seen(GROUP).lock().applying.clone();
    applying.hold(true);

    let read = async {
        until("a follower has applied the write", || follower.applied(GROUP) == ["new"]).await;
        let is_local = leader.raft.can_read_locally(GROUP);
        applying.hold(false);
        assert!(!is_local, "the leader would return older data than the follower");
        leader.raft.read_barrier(GROUP).await.unwrap();
        assert_eq!(leader.applied(GROUP), ["new"]);
    };
    let (written, ()) = tokio::join!(leader.write(GROUP, 1, "new"), read);
    written.unwrap();
    assert!(leader.raft.can_read_locally(GROUP) && !follower.raft.can_read_locally(GROUP));
    for node in nodes {
        node.raft.shutdown().await;
    }
}

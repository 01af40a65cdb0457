//! A group of three members.

use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use multiraft::{RaftError, RaftSettings, Reply};
use ratis_proto::common::{RaftPeerProto, ReplicationLevel};
use uuid::Uuid;

use crate::node::{Node, until};

const GROUP: Uuid = Uuid::from_u128(3);
const NAMES: [&str; 3] = ["a", "b", "c"];

struct Cluster {
    nodes: Vec<Node>,
    calls: u64,
}

impl Cluster {
    async fn start(root: &Path, tune: fn(&mut RaftSettings)) -> Self {
        let mut nodes = Vec::new();
        for name in NAMES {
            nodes.push(Node::start(name, root, tune).await);
        }
        let cluster = Self { nodes, calls: 0 };
        let peers = cluster.peers();
        for node in &cluster.nodes {
            node.raft.add_group(GROUP, peers.clone()).await.unwrap();
        }
        cluster
    }

    fn peers(&self) -> Vec<RaftPeerProto> {
        self.nodes.iter().map(|n| n.peer(0)).collect()
    }

    /// The ready leader's place in the list.
    async fn leader(&self) -> usize {
        let leader = || self.nodes.iter().position(|n| n.leads(GROUP));
        until("somebody leads", || leader().is_some()).await;
        leader().unwrap()
    }

    /// Writes through whoever leads; a repetition keeps its call.
    async fn write(&mut self, message: &str) -> Reply {
        self.calls += 1;
        let call = self.calls;
        for _ in 0..1_000 {
            let at = self.leader().await;
            match self.nodes[at].write(GROUP, call, message).await {
                Ok(reply) => return reply,
                Err(
                    RaftError::NotLeader { .. }
                    | RaftError::LeaderNotReady(_)
                    | RaftError::AlreadyClosed(_)
                    | RaftError::GroupMismatch(_),
                ) => tokio::time::sleep(Duration::from_millis(10)).await,
                Err(error) => panic!("{error}"),
            }
        }
        panic!("no leader took the write");
    }

    async fn agree(&self, expected: &[String]) {
        for node in &self.nodes {
            until(&format!("{} has applied everything", node.name), || {
                node.applied(GROUP) == expected
            })
            .await;
        }
    }

    async fn stop(self) {
        for node in self.nodes {
            node.raft.shutdown().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_member_learns_at_rest_how_far_the_others_are() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(root.path(), |_| {}).await;
    let last = cluster.write("m").await.index;
    for node in &cluster.nodes {
        until(&format!("{} knows that all have committed", node.name), || {
            let commits = node.raft.info(GROUP).unwrap().commits;
            commits.len() == 3 && commits.iter().all(|commit| commit.commit_index >= last)
        })
        .await;
    }
    cluster.stop().await;
}

fn has_logged(node: &Node, message: &str) -> bool {
    let files = std::fs::read_dir(node.directory.join(format!("{GROUP}/current"))).unwrap();
    let mut contents = files.filter_map(|file| std::fs::read(file.ok()?.path()).ok());
    contents.any(|content| String::from_utf8_lossy(&content).contains(message))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quiet_group_empties_its_logs_once_all_have_the_entries_and_goes_on() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(root.path(), |_| {}).await;
    let expected = messages("message", 0..3);
    for (round, message) in expected.iter().enumerate() {
        let absent = (cluster.leader().await + 1) % 3;
        cluster.nodes[absent].raft.shutdown().await;
        let last = cluster.write(message).await.index;
        let leader = cluster.leader().await;
        cluster.nodes[leader].raft.purge(GROUP).await.unwrap();
        cluster.nodes[absent].start_again().await;
        cluster.agree(&expected[..=round]).await;
        for node in &cluster.nodes {
            assert!(has_logged(node, message), "{} has purged too early", node.name);
            let purged = async {
                while has_logged(node, message) {
                    node.raft.purge(GROUP).await.unwrap();
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            let purged = tokio::time::timeout(Duration::from_secs(30), purged).await;
            assert!(purged.is_ok(), "{} keeps entry {last}", node.name);
        }
        if round == 1 {
            join_all(cluster.nodes.iter_mut().map(Node::restart)).await;
        }
    }
    cluster.stop().await;
}

fn messages(prefix: &str, range: std::ops::Range<usize>) -> Vec<String> {
    range.map(|i| format!("{prefix}{i}")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_reach_every_member_in_the_same_order() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(root.path(), |_| {}).await;
    let expected = messages("m", 0..100);
    let mut last = 0;
    for message in &expected {
        last = cluster.write(message).await.index;
    }
    cluster.agree(&expected).await;
    let leader = cluster.leader().await;
    for level in [
        ReplicationLevel::Majority,
        ReplicationLevel::All,
        ReplicationLevel::MajorityCommitted,
        ReplicationLevel::AllCommitted,
    ] {
        let reply = cluster.nodes[leader].raft.watch(GROUP, last, level).await.unwrap();
        assert!(reply.index >= last, "{level:?}");
        if level == ReplicationLevel::AllCommitted {
            assert_eq!(reply.commits.len(), 3);
            assert!(reply.commits.iter().all(|c| c.commit_index >= last));
            assert_eq!(reply.commits[0].server.as_ref().unwrap().id, cluster.nodes[leader].name);
        }
    }
    let follower = (leader + 1) % 3;
    match cluster.nodes[follower].write(GROUP, 999, "x").await {
        Err(RaftError::NotLeader { leader: Some(suggested), peers, .. }) => {
            assert_eq!(suggested.id, cluster.nodes[leader].name);
            assert_eq!(peers.len(), 3);
        }
        other => panic!("{other:?}"),
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bulk_bytes_are_written_on_every_member_but_not_into_the_log() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(root.path(), |_| {}).await;
    let expected = messages("bulk", 0..20);
    for message in &expected {
        cluster.write(message).await;
    }
    cluster.agree(&expected).await;
    for node in &cluster.nodes {
        let seen = node.machines.seen(GROUP);
        assert_eq!(seen.lock().bulk.len(), 20);
        assert!(seen.lock().bulk.values().all(|b| b.len() == 10_000));
    }
    let directories: Vec<_> =
        cluster.nodes.iter().map(|n| n.raft.info(GROUP).unwrap().directory).collect();
    cluster.stop().await;
    for directory in directories {
        let log = std::fs::metadata(directory.join("current/log_inprogress_0")).unwrap();
        assert!(log.len() < 10_000, "{}", log.len());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn when_the_leader_dies_another_takes_over_and_nothing_is_lost_or_doubled() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(root.path(), |_| {}).await;
    let mut expected = Vec::new();
    for round in 0..3 {
        let before = messages(&format!("r{round}-"), 0..20);
        for message in &before {
            cluster.write(message).await;
        }
        expected.extend(before);
        let dead = cluster.leader().await;
        cluster.nodes[dead].raft.shutdown().await;
        // The same request again, at the new leader: answered, not applied again.
        let message = expected.last().unwrap().clone();
        cluster.calls -= 1;
        cluster.write(&message).await;
        let without = messages(&format!("w{round}-"), 0..20);
        for message in &without {
            cluster.write(message).await;
        }
        expected.extend(without);
        cluster.nodes[dead].start_again().await;
        cluster.agree(&expected).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_restart_and_go_on() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(root.path(), |_| {}).await;
    let mut expected = messages("m", 0..30);
    for message in &expected {
        cluster.write(message).await;
    }
    for node in &cluster.nodes {
        node.raft.shutdown().await;
    }
    for node in &mut cluster.nodes {
        node.start_again().await;
    }
    cluster.write("after").await;
    expected.push("after".to_owned());
    cluster.agree(&expected).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_away_catches_up_from_the_log_on_disk() {
    let root = tempfile::tempdir().unwrap();
    let tune = |s: &mut RaftSettings| {
        // Nothing old stays in memory, so old entries and their bulk bytes are read back.
        s.cache_bytes_max = 1;
        s.segment_bytes_max = 3_000;
    };
    let mut cluster = Cluster::start(root.path(), tune).await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.nodes[away].raft.shutdown().await;
    let mut expected = messages("m", 0..100);
    expected.extend(messages("bulk", 0..30));
    for message in &expected {
        cluster.write(message).await;
    }
    cluster.nodes[away].start_again().await;
    cluster.agree(&expected).await;
    assert_eq!(cluster.nodes[away].machines.seen(GROUP).lock().bulk.len(), 30);
    cluster.stop().await;
}

/// Builds with debug assertions panic if an append request finds its entries evicted.
#[tokio::test(flavor = "multi_thread")]
async fn entries_for_a_slow_follower_stay_cached_until_they_are_sent() {
    let root = tempfile::tempdir().unwrap();
    let tune = |s: &mut RaftSettings| {
        s.cache_bytes_max = 1;
        s.append_outstanding_max = 1;
    };
    let cluster = Cluster::start(root.path(), tune).await;
    let leader = &cluster.nodes[cluster.leader().await];
    let writer = async |number: u64| {
        for call in number * 100..(number + 1) * 100 {
            leader.write(GROUP, call, &format!("m{call}")).await.unwrap();
            // Writes that are out of step arrive together with the followers' replies.
            tokio::time::sleep(Duration::from_millis(call * number % 7)).await;
        }
    };
    join_all((1..=32).map(writer)).await;
    cluster.agree(&leader.applied(GROUP)).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_entries_never_come_in_larger_messages_than_a_member_takes() {
    let root = tempfile::tempdir().unwrap();
    let tune = |s: &mut RaftSettings| {
        s.cache_bytes_max = 1;
        // Two entries with bulk bytes fit, a third does not.
        s.append_bytes_max = 25_000;
        s.message_bytes_max = 26_000;
    };
    let mut cluster = Cluster::start(root.path(), tune).await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.nodes[away].raft.shutdown().await;
    let expected = messages("bulk", 0..20);
    for message in &expected {
        cluster.write(message).await;
    }
    cluster.nodes[away].start_again().await;
    cluster.agree(&expected).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_behind_the_purged_log_installs_a_snapshot() {
    let root = tempfile::tempdir().unwrap();
    let tune = |s: &mut RaftSettings| {
        s.cache_bytes_max = 1;
        s.segment_bytes_max = 1_000;
        s.purge_gap = Some(1);
        s.purge_up_to_snapshot = true;
    };
    let mut cluster = Cluster::start(root.path(), tune).await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.nodes[away].raft.shutdown().await;
    for message in messages("m", 0..100) {
        cluster.write(&message).await;
    }
    for node in cluster.nodes.iter().enumerate().filter(|(i, _)| *i != away) {
        node.1.raft.snapshot(GROUP).await.unwrap();
    }
    cluster.nodes[away].start_again().await;
    cluster.write("after").await;
    let seen = cluster.nodes[away].machines.seen(GROUP);
    until("the snapshot is installed", || !seen.lock().installed.is_empty()).await;
    until("it follows again", || {
        cluster.nodes[away].applied(GROUP).last().is_some_and(|m| m == "after")
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_for_all_times_out_while_a_member_is_away() {
    let root = tempfile::tempdir().unwrap();
    let tune = |s: &mut RaftSettings| {
        s.watch_timeout = Duration::from_millis(300);
        s.watch_silence_timeout = None;
    };
    let mut cluster = Cluster::start(root.path(), tune).await;
    cluster.write("a").await;
    let leader = cluster.leader().await;
    cluster.nodes[(leader + 1) % 3].raft.shutdown().await;
    let index = cluster.write("b").await.index;
    let leader = cluster.leader().await;
    let raft = &cluster.nodes[leader].raft;
    raft.watch(GROUP, index, ReplicationLevel::MajorityCommitted).await.unwrap();
    match raft.watch(GROUP, index, ReplicationLevel::AllCommitted).await {
        Err(RaftError::NotReplicated { index: asked, commits, .. }) => {
            assert_eq!((asked, commits.len()), (index, 3));
        }
        other => panic!("{other:?}"),
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_for_all_does_not_wait_for_a_member_whose_port_refuses_connections() {
    let root = tempfile::tempdir().unwrap();
    let tune = |s: &mut RaftSettings| {
        s.watch_timeout = Duration::from_secs(3_600);
        s.watch_silence_timeout = Some(Duration::from_secs(3_600));
    };
    let mut cluster = Cluster::start(root.path(), tune).await;
    cluster.write("a").await;
    let leader = cluster.leader().await;
    cluster.nodes[(leader + 1) % 3].raft.shutdown().await;
    let index = cluster.write("b").await.index;
    let leader = cluster.leader().await;
    let raft = &cluster.nodes[leader].raft;
    match raft.watch(GROUP, index, ReplicationLevel::AllCommitted).await {
        Err(RaftError::NotReplicated { index: asked, commits, .. }) => {
            let have = commits.iter().filter(|info| info.commit_index >= index).count();
            assert_eq!((asked, have), (index, 2), "the client reads who has it from the reply");
        }
        other => panic!("{other:?}"),
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_port_refuses_connections_is_replaced_at_once() {
    let root = tempfile::tempdir().unwrap();
    let tune = |s: &mut RaftSettings| {
        s.election_timeout_min = Duration::from_secs(3_600);
        s.election_timeout_max = Duration::from_secs(3_601);
    };
    let mut cluster = Cluster::start(root.path(), tune).await;
    cluster.write("a").await;
    let leader = cluster.leader().await;
    cluster.nodes[leader].raft.shutdown().await;
    // Nobody waits for an hour.
    cluster.write("b").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_are_asked_to_add_and_remove_a_group() {
    let root = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(root.path(), |_| {}).await;
    let other = Uuid::from_u128(33);
    let peers = cluster.peers();
    let first = &cluster.nodes[0];
    first.raft.add_group(other, peers.clone()).await.unwrap();
    for peer in &peers[1..] {
        first.raft.add_group_on_peer(peer, other, &peers).await.unwrap();
        let again = first.raft.add_group_on_peer(peer, other, &peers).await;
        assert!(matches!(again, Err(RaftError::AlreadyExists(_))));
    }
    until("the new group has a leader", || cluster.nodes.iter().any(|n| n.leads(other))).await;
    for peer in &peers[1..] {
        first.raft.remove_group_on_peer(peer, other).await.unwrap();
        let again = first.raft.remove_group_on_peer(peer, other).await;
        assert!(matches!(again, Err(RaftError::GroupMismatch(_))));
    }
    assert_eq!(cluster.nodes[1].raft.groups(), [GROUP]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_rejects_a_group_of_the_former_node_at_its_address() {
    let root = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(root.path(), |_| {}).await;
    let (other, mut peers) = (Uuid::from_u128(33), cluster.peers());
    peers[1].id = "former".into();
    let added = cluster.nodes[0].raft.add_group_on_peer(&peers[1], other, &peers).await;
    assert!(matches!(added, Err(RaftError::GroupMismatch(_))), "{added:?}");
    assert_eq!(cluster.nodes[1].raft.groups(), [GROUP]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_handed_to_the_member_of_highest_priority() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(root.path(), |_| {}).await;
    cluster.write("a").await;
    let leader = cluster.leader().await;
    let next = (leader + 1) % 3;
    // As `ozone admin om transfer` does: raise the priority, then transfer.
    let mut peers = cluster.peers();
    peers[next].priority = 1;
    let raft = cluster.nodes[leader].raft.clone();
    raft.set_configuration(GROUP, peers, Vec::new()).await.unwrap();
    let to = multiraft::PeerId::from(NAMES[next]);
    // The leader may have yielded to the higher priority by itself.
    let done = raft.transfer_leadership(GROUP, Some(to), Duration::from_secs(10)).await;
    assert!(matches!(done, Ok(()) | Err(RaftError::NotLeader { .. })), "{done:?}");
    cluster.nodes[next].lead(GROUP).await;
    cluster.write("b").await;
    cluster.agree(&["a".to_owned(), "b".to_owned()]).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_keeps_its_majority_while_all_members_move_to_other_addresses_in_turn() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(root.path(), |_| {}).await;
    let expected = messages("m", 0..3);
    for (at, message) in expected.iter().enumerate() {
        let node = &mut cluster.nodes[at];
        node.raft.shutdown().await;
        // The former port stays taken, so that the node cannot get it again.
        let former = TcpListener::bind(node.address);
        node.address.set_port(0);
        node.start_again().await;
        drop(former);
        while !node.raft.info(GROUP).unwrap().peers.contains(&node.peer(0)) {
            let _ = node.raft.announce_address(GROUP, &node.peer(0)).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        cluster.write(message).await;
        cluster.agree(&expected[..=at]).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_has_moved_gets_the_entries_that_were_sent_to_its_former_address() {
    let root = tempfile::tempdir().unwrap();
    // The default timeout, after which the leader repeats the entries anyway, outlasts the test.
    let mut cluster =
        Cluster::start(root.path(), |it| it.request_timeout = Duration::from_secs(60)).await;
    cluster.write("a").await;
    let follower = (cluster.leader().await + 1) % 3;
    cluster.nodes[follower].raft.shutdown().await;
    let former = TcpListener::bind(cluster.nodes[follower].address).unwrap();
    cluster.write("in flight").await;
    let _connections = receive_in_silence(&former, b"in flight").await;
    let node = &mut cluster.nodes[follower];
    node.address.set_port(0);
    node.start_again().await;
    node.raft.announce_address(GROUP, &node.peer(0)).await.unwrap();
    cluster.agree(&["a".to_owned(), "in flight".to_owned()]).await;
    cluster.stop().await;
}

/// Accepts connections without responding, until one has sent `text`. They stay open for as long as the result is kept.
async fn receive_in_silence(listener: &TcpListener, text: &[u8]) -> Vec<(TcpStream, Vec<u8>)> {
    let mut connections = Vec::new();
    listener.set_nonblocking(true).unwrap();
    until("the text has arrived", || {
        connections.extend(listener.accept().map(|(stream, _)| (stream, Vec::new())));
        connections.iter_mut().any(|(stream, received)| {
            stream.set_nonblocking(true).unwrap();
            // The read ends with `WouldBlock`, and keeps what it has received.
            let _ = stream.read_to_end(received);
            received.windows(text.len()).any(|window| window == text)
        })
    })
    .await;
    connections
}

/// That member cannot do a leader's work from now on.
fn make_unfit(node: &Node) {
    let raft = node.raft.clone();
    tokio::spawn(async move { raft.give_way_while(GROUP, || true).await });
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_goes_to_the_only_member_that_can_do_the_work() {
    for distance in [1, 2] {
        let root = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::start(root.path(), |_| {}).await;
        cluster.write("a").await;
        let fit = (cluster.leader().await + distance) % 3;
        (0..3).filter(|at| *at != fit).for_each(|at| make_unfit(&cluster.nodes[at]));
        cluster.nodes[fit].lead(GROUP).await;
        cluster.write("b").await;
        cluster.agree(&["a".to_owned(), "b".to_owned()]).await;
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_cannot_do_the_work_passes_over_a_member_that_is_down() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(root.path(), |_| {}).await;
    cluster.write("a").await;
    let leader = cluster.leader().await;
    cluster.nodes[(leader + 1) % 3].raft.shutdown().await;
    make_unfit(&cluster.nodes[leader]);
    cluster.nodes[(leader + 2) % 3].lead(GROUP).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fourth_member_joins_and_an_old_one_leaves() {
    let root = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(root.path(), |_| {}).await;
    let mut expected = messages("m", 0..50);
    for message in &expected {
        cluster.write(message).await;
    }
    let fourth = Node::start("d", root.path(), |_| {}).await;
    let mut peers = cluster.peers();
    peers.push(fourth.peer(0));
    fourth.raft.add_group(GROUP, peers.clone()).await.unwrap();
    let leader = cluster.leader().await;
    cluster.nodes[leader].raft.set_configuration(GROUP, peers.clone(), Vec::new()).await.unwrap();
    cluster.write("four").await;
    expected.push("four".to_owned());
    until("the new member has everything", || fourth.applied(GROUP) == expected).await;
    // The old leader leaves; somebody among the others takes over.
    let leader = cluster.leader().await;
    let gone = cluster.nodes.remove(leader);
    peers.retain(|p| *p.id != *gone.name.as_bytes());
    gone.raft.set_configuration(GROUP, peers, Vec::new()).await.unwrap();
    gone.raft.shutdown().await;
    cluster.nodes.push(fourth);
    cluster.write("three").await;
    expected.push("three".to_owned());
    cluster.agree(&expected).await;
    let at = cluster.leader().await;
    assert_eq!(cluster.nodes[at].raft.info(GROUP).unwrap().peers.len(), 3);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hundreds_of_groups_share_connections_and_disks() {
    let root = tempfile::tempdir().unwrap();
    let tune = |s: &mut RaftSettings| {
        // As datanodes have it: hundreds of groups cannot beat ten times a second each.
        s.election_timeout_min = Duration::from_secs(5);
        s.election_timeout_max = Duration::from_millis(5_200);
    };
    let cluster = Cluster::start(root.path(), tune).await;
    let peers = cluster.peers();
    let groups: Vec<_> = (1_000..1_205).map(Uuid::from_u128).collect();
    let adding = cluster.nodes.iter().map(|node| {
        let (raft, groups, peers) = (node.raft.clone(), groups.clone(), peers.clone());
        tokio::spawn(async move {
            for group in groups {
                raft.add_group(group, peers.clone()).await.unwrap();
            }
        })
    });
    for added in adding.collect::<Vec<_>>() {
        added.await.unwrap();
    }
    let writes: Vec<_> = groups
        .iter()
        .map(|group| {
            let rafts: Vec<_> = cluster.nodes.iter().map(|n| n.raft.clone()).collect();
            let group = *group;
            tokio::spawn(async move {
                // A busy disk makes hundreds of elections take several rounds.
                for attempt in 0..4_000 {
                    let request = crate::node::request(1, "one");
                    let raft = &rafts[attempt % 3];
                    if raft.write(group, request).await.is_ok() {
                        return;
                    }
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                panic!("{group} took no write");
            })
        })
        .collect();
    for write in writes {
        write.await.unwrap();
    }
    for node in &cluster.nodes {
        until("every group has it everywhere", || {
            groups.iter().all(|g| node.applied(*g) == ["one"])
        })
        .await;
    }
    cluster.stop().await;
}

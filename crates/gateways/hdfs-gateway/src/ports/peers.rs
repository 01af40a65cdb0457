//! Finds a peer: another gateway that clients can fail over to when this one dies in the middle of a block.

use std::sync::Arc;
use std::time::Duration;

use om_proto::gateways::Kind;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::{Instant, timeout};

use crate::proto::{Advertisement, Token};
use crate::tokens::Purpose;
use crate::users::Users;

/// The interval between lookups is this times the number of gateways, so that their total rate does not grow with that number.
const REFRESH_INTERVAL: Duration = Duration::from_millis(500);
/// The interval after a failed lookup, as when the Ozone Manager lacks the method or does not respond.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Peers {
    users: Arc<Users>,
    own: Mutex<Advertisement>,
    /// The last successor that was found, and the time of the next lookup.
    successor: tokio::sync::Mutex<(Option<Advertisement>, Instant)>,
}

impl Peers {
    pub fn new(users: Arc<Users>) -> Self {
        Self { users, own: Mutex::default(), successor: (None, Instant::now()).into() }
    }

    /// Encodes this gateway's advertisement. In a secure cluster it is signed, since clients send data and tokens to a peer.
    pub fn advertise(&self, own: Advertisement) -> Vec<u8> {
        let own = Advertisement { root: root(&self.users), ..own };
        let identifier = own.encode_to_vec();
        *self.own.lock() = own;
        let password = self.users.tokens.as_ref().map(|it| it.password(Purpose::Peer, &identifier));
        Token {
            identifier: identifier.into(),
            password: password.unwrap_or_default(),
            ..Token::default()
        }
        .encode_to_vec()
    }

    /// Returns the next running gateway with the same root, in the order of their addresses. Its host is empty if it runs on this gateway's host.
    pub async fn successor(&self) -> Option<Advertisement> {
        // A call that arrives during a lookup waits for it. A block without a peer would be lost with this gateway.
        let (successor, due) = &mut *self.successor.lock().await;
        if *due <= Instant::now() {
            let found = running(&self.users).await;
            *due = Instant::now() + RETRY_INTERVAL;
            let Some((running, count)) = found else { return successor.clone() };
            let own = self.own.lock().clone();
            let order = |it: &Advertisement| (it.host.clone(), it.data_port);
            // An Ozone Manager forwards a writer's calls only to gateways in datanodes, so the peer of such a gateway must be in a datanode too.
            let suits = |it: &Advertisement| own.datanode.is_none() || it.datanode.is_some();
            let peers = running.into_iter().filter(|it| order(it) != order(&own) && suits(it));
            let mut next = peers.min_by_key(|it| (order(it) < order(&own), order(it)));
            next.iter_mut().filter(|it| it.host == own.host).for_each(|it| it.host.clear());
            (*successor, *due) = (next, Instant::now() + REFRESH_INTERVAL * count.max(1) as u32);
        }
        successor.clone()
    }
}

fn root(users: &Users) -> Option<String> {
    users.view.root.as_ref().map(|(volume, bucket)| format!("/{volume}/{bucket}"))
}

/// The running gateways with a data port and the same root, and the number of all gateways. `None` if the lookup fails.
pub(super) async fn running(users: &Users) -> Option<(Vec<Advertisement>, usize)> {
    let all =
        timeout(LOOKUP_TIMEOUT, Box::pin(users.client.om().list_gateways())).await.ok()?.ok()?;
    let running = all.iter().filter(|it| it.kind() == Kind::Hdfs && it.is_running());
    let (verified, root) = (running.filter_map(|it| verify(users, &it.advertisement)), root(users));
    Some((verified.filter(|it| it.root == root).collect(), all.len()))
}

fn verify(users: &Users, bytes: &[u8]) -> Option<Advertisement> {
    let is_signed =
        |token: &Token| users.tokens.as_ref().is_none_or(|it| it.is_signed(Purpose::Peer, token));
    let token = Token::decode(bytes).ok().filter(is_signed)?;
    Advertisement::decode(token.identifier).ok().filter(|it| it.data_port != 0)
}

#[cfg(test)]
mod tests {
    use om_proto::gateways::Gateway;

    use super::*;
    use crate::fake_cluster::{ADDRESS, FakeCluster};
    use crate::ports::DataPorts;

    /// Registers a running gateway, which is in a datanode if one is named.
    fn start(cluster: &FakeCluster, host: &str, datanode: Option<&str>) -> Peers {
        let (peers, datanode) = (Peers::new(cluster.users()), datanode.map(str::to_owned));
        let mut gateway = Gateway::new(Kind::Hdfs, host.to_owned(), ADDRESS);
        gateway.advertisement = peers.advertise(Advertisement {
            host: host.to_owned(),
            data_port: 1,
            datanode,
            ..Advertisement::default()
        });
        cluster.lock().gateways.push(gateway);
        peers
    }

    #[tokio::test(start_paused = true)]
    async fn the_peer_of_a_datanode_is_the_next_datanode_and_never_a_separate_gateway() {
        let cluster = FakeCluster::default();
        let all = [("a", Some("1")), ("b", None), ("c", Some("2")), ("d", None)];
        let mut successors = Vec::new();
        for peers in all.map(|(host, datanode)| start(&cluster, host, datanode)) {
            successors.push(peers.successor().await.unwrap().host);
        }
        assert_eq!(successors, ["c", "c", "a", "a"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_during_a_lookup_gets_its_result() {
        let cluster = FakeCluster::default();
        let [peers, _other] = ["a", "b"].map(|host| start(&cluster, host, None));
        cluster.lock().latency = Duration::from_millis(1);
        let (first, second) = tokio::join!(peers.successor(), peers.successor());
        assert!(first.is_some() && second == first, "{first:?} and {second:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn advertisements_have_the_bytes_that_the_status_command_reads_and_an_om_is_no_peer() {
        let cluster = FakeCluster::default();
        let mut in_om = Gateway::new(Kind::Hdfs, "om".to_owned(), ADDRESS);
        in_om.advertisement =
            DataPorts::OfDatanodes(Arc::default()).advertisement(ADDRESS).unwrap();
        assert_eq!(in_om.advertisement, b"\n\x06\n\0\x10\0\x40\x01\x12\0\x1a\0\"\0");
        cluster.lock().gateways.push(in_om);
        assert_eq!(start(&cluster, "h", None).successor().await, None);
        start(&cluster, "h", Some("a"));
        let in_datanode = cluster.lock().gateways.pop().unwrap();
        assert_eq!(in_datanode.advertisement, b"\n\x08\n\x01h\x10\x01\"\x01a\x12\0\x1a\0\"\0");
    }
}

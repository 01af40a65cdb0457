//! Finds a peer: another gateway that clients can fail over to when this one dies in the middle of a block.

use std::sync::Arc;
use std::time::Duration;

use om_proto::gateways::{Gateway, Kind};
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
/// For how long a gateway that does not run is expected back, as from a restart.
const ABSENCE_MS_MAX: u64 = 600_000;

/// The next gateways in the order of the addresses.
#[derive(Clone, Default)]
struct Successors {
    running: Option<Advertisement>,
    absent: Option<Advertisement>,
}

/// The gateways with a data port and the same root.
pub(super) struct Listed {
    pub running: Vec<Advertisement>,
    /// Those that have stopped or fallen silent recently.
    absent: Vec<Advertisement>,
    /// The number of all gateways of any kind.
    count: usize,
}

pub struct Peers {
    users: Arc<Users>,
    own: Mutex<Advertisement>,
    /// The result of the last lookup, and the time of the next.
    successors: tokio::sync::Mutex<(Successors, Instant)>,
}

impl Peers {
    pub fn new(users: Arc<Users>) -> Self {
        Self {
            users,
            own: Mutex::default(),
            successors: (Successors::default(), Instant::now()).into(),
        }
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
        self.successors().await.running
    }

    /// Like [`Self::successor`], but never from an earlier lookup, which may have missed a gateway that has just started.
    pub async fn current_successor(&self) -> Option<Advertisement> {
        self.successors.lock().await.1 = Instant::now();
        self.successor().await
    }

    /// Returns the next gateway that does not run now, but is expected back.
    pub async fn absent_successor(&self) -> Option<Advertisement> {
        self.successors().await.absent
    }

    async fn successors(&self) -> Successors {
        // A call that arrives during a lookup waits for it. A block without a peer would be lost with this gateway.
        let (successors, due) = &mut *self.successors.lock().await;
        if *due <= Instant::now() {
            let found = list(&self.users).await;
            *due = Instant::now() + RETRY_INTERVAL;
            let Some(Listed { running, absent, count }) = found else { return successors.clone() };
            *successors =
                Successors { running: self.next_of(running), absent: self.next_of(absent) };
            *due = Instant::now() + REFRESH_INTERVAL * count.max(1) as u32;
        }
        successors.clone()
    }

    fn next_of(&self, gateways: Vec<Advertisement>) -> Option<Advertisement> {
        let own = self.own.lock().clone();
        let order = |it: &Advertisement| (it.host.clone(), it.data_port);
        // An Ozone Manager forwards a writer's calls only to gateways in datanodes, so the peer of such a gateway must be in a datanode too.
        let suits = |it: &Advertisement| own.datanode.is_none() || it.datanode.is_some();
        let peers = gateways.into_iter().filter(|it| order(it) != order(&own) && suits(it));
        let mut next = peers.min_by_key(|it| (order(it) < order(&own), order(it)))?;
        if next.host == own.host {
            next.host.clear();
        }
        Some(next)
    }
}

fn root(users: &Users) -> Option<String> {
    users.view.root.as_ref().map(|(volume, bucket)| format!("/{volume}/{bucket}"))
}

/// Asks the Ozone Manager for the gateways. `None` if the lookup fails.
pub(super) async fn list(users: &Users) -> Option<Listed> {
    let all =
        timeout(LOOKUP_TIMEOUT, Box::pin(users.client.om().list_gateways())).await.ok()?.ok()?;
    let root = root(users);
    let advertised = |is_wanted: fn(&Gateway) -> bool| {
        let wanted = all.iter().filter(|it| it.kind() == Kind::Hdfs && is_wanted(it));
        let verified = wanted.filter_map(|it| verify(users, &it.advertisement));
        verified.filter(|it| it.root == root).collect()
    };
    Some(Listed {
        running: advertised(Gateway::is_running),
        absent: advertised(|it| !it.is_running() && it.silence_ms <= ABSENCE_MS_MAX),
        count: all.len(),
    })
}

fn verify(users: &Users, bytes: &[u8]) -> Option<Advertisement> {
    let is_signed =
        |token: &Token| users.tokens.as_ref().is_none_or(|it| it.is_signed(Purpose::Peer, token));
    let token = Token::decode(bytes).ok().filter(is_signed)?;
    Advertisement::decode(token.identifier).ok().filter(|it| it.data_port != 0)
}

#[cfg(test)]
mod tests {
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
    async fn a_stopped_gateway_is_expected_back_for_a_while() {
        let cluster = FakeCluster::default();
        let [peers, _other] = ["a", "b"].map(|host| start(&cluster, host, None));
        cluster.lock().gateways[1].is_stopped = true;
        assert_eq!(peers.successor().await, None);
        assert_eq!(peers.absent_successor().await.unwrap().host, "b");
        cluster.lock().gateways[1].silence_ms = ABSENCE_MS_MAX + 1;
        assert_eq!(peers.current_successor().await, None);
        assert_eq!(peers.absent_successor().await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn the_current_successor_may_have_started_since_the_last_lookup() {
        let cluster = FakeCluster::default();
        let peers = start(&cluster, "a", None);
        assert_eq!(peers.successor().await, None);
        start(&cluster, "b", None);
        assert_eq!(peers.current_successor().await.unwrap().host, "b");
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

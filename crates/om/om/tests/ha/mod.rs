//! Several Ozone Managers as one service.

mod backup;
mod diverged;
mod feature_level;
mod hold;
mod snapshots;
mod unreadable;

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use hadoop_rpc::client::CallError;
use om::Start;
use om_core::{FeatureLevel, tables};
use ozone_db::digest::Digests;
use ozone_db::{Range, Store};
use ozone_db_rocks::{RocksSettings, RocksStore};
use tempfile::TempDir;
use test_support::reserve_port;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;

/// Nodes of one service, each with a directory and ports of its own.
struct HaCluster {
    scm: FakeScm,
    nodes: Vec<Node>,
    /// For all of them.
    settings: Vec<(String, String)>,
    rpc: RpcClient,
}

struct Node {
    id: String,
    directory: TempDir,
    om: Option<Om>,
}

impl Drop for Node {
    /// An Ozone Manager whose directory disappears aborts the process, and all other tests with it.
    fn drop(&mut self) {
        self.directory.disable_cleanup(self.om.is_some());
    }
}

impl HaCluster {
    /// `count` nodes that are configured; none runs.
    async fn of(count: usize, settings: &[(&str, &str)]) -> Self {
        let scm = FakeScm::start().await;
        let ids: Vec<String> = (1..=count).map(|n| format!("om{n}")).collect();
        let mut all = vec![
            ("ozone.om.service.ids".to_owned(), "ring".to_owned()),
            ("ozone.om.nodes.ring".to_owned(), ids.join(",")),
            ("ozone.om.ratis.minimum.timeout".to_owned(), "400ms".to_owned()),
        ];
        for id in &ids {
            let address = || format!("127.0.0.1:{}", reserve_port());
            all.push((format!("ozone.om.address.ring.{id}"), address()));
            all.push((format!("ozone.om.http-address.ring.{id}"), address()));
            all.push((format!("ozone.om.ratis.port.ring.{id}"), reserve_port().to_string()));
        }
        all.extend(settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        let node = |id| Node { id, directory: tempfile::tempdir().unwrap(), om: None };
        let nodes = ids.into_iter().map(node).collect();
        let rpc = RpcClient::new(ClientSettings::default(), "root");
        Self { scm, nodes, settings: all, rpc }
    }

    fn conf(&self, node: usize) -> Configuration {
        let node = &self.nodes[node];
        let mut conf = conf(node.directory.path(), &self.scm);
        for (key, value) in &self.settings {
            conf.set(key, value.as_str());
        }
        conf.set("ozone.om.node.id", node.id.as_str());
        conf
    }

    async fn start(&mut self, node: usize) {
        let conf = self.conf(node);
        om::init(&conf).await.unwrap();
        self.nodes[node].om = Some(Om::start(&conf).await.unwrap());
    }

    async fn stop(&mut self, node: usize) {
        self.nodes[node].om.take().unwrap().shutdown().await.unwrap();
    }

    async fn ask(&self, node: usize, request: &OmRequest) -> Result<OmResponse, CallError> {
        let address = self.nodes[node].om.as_ref().unwrap().rpc_address();
        let bytes = Bytes::from(request.encode_to_vec());
        let id = self.rpc.next_call();
        let reply = self.rpc.call(address, PROTOCOL, "submitRequest", id, bytes).await?;
        Ok(OmResponse::decode(reply).unwrap())
    }

    /// Has the request answered by whoever leads, and says who that is.
    async fn ok(&self, request: OmRequest) -> (usize, OmResponse) {
        let end = Instant::now() + DEADLINE;
        loop {
            for node in 0..self.nodes.len() {
                if self.nodes[node].om.is_none() {
                    continue;
                }
                match self.ask(node, &request).await {
                    Ok(reply) => {
                        assert_eq!(reply.status(), Status::Ok, "{:?}", reply.message);
                        return (node, reply);
                    }
                    Err(error) => assert!(Instant::now() < end, "nobody leads: {error}"),
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn put(&self, key: &str) -> usize {
        let (_, open) = self.ok(create_key(key, 5)).await;
        let open = open.create_key_response.unwrap();
        let blocks = open.key_info.as_ref().unwrap().key_location_list[0].key_locations.clone();
        let key_locations = blocks
            .into_iter()
            .map(|block| KeyLocation { length: 5, pipeline: None, ..block })
            .collect();
        let key_args = KeyArgs { data_size: Some(5), key_locations, ..args(key) };
        let commit = CommitKeyRequest { key_args, client_id: open.id(), ..Default::default() };
        let request =
            OmRequest { commit_key_request: Some(Box::new(commit)), ..kind(Type::CommitKey) };
        self.ok(request).await.0
    }

    /// A question that any member may answer, once it has what was committed before.
    fn look(key: &str) -> OmRequest {
        let hint = ReadConsistencyHint {
            read_consistency: Some(ReadConsistencyProto::LinearizableAllowFollower.into()),
            local_lease_context: None,
        };
        let look = GetKeyInfoRequest { key_args: args(key), ..Default::default() };
        OmRequest {
            get_key_info_request: Some(Box::new(look)),
            read_consistency_hint: Some(Box::new(hint)),
            ..kind(Type::GetKeyInfo)
        }
    }

    async fn await_key(&self, node: usize, key: &str) {
        let (end, look) = (Instant::now() + DEADLINE, Self::look(key));
        while self.ask(node, &look).await.map(|reply| reply.status()).ok() != Some(Status::Ok) {
            assert!(Instant::now() < end, "{} does not have {key}", self.nodes[node].id);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// What the tables of a stopped node hold, as far as all nodes agree on it.
    fn rows(&self, node: usize) -> BTreeMap<(&'static str, Vec<u8>), Vec<u8>> {
        let path = self.nodes[node].directory.path().join("om.db");
        let store = RocksStore::open_read_only(&path, &tables::ALL, &RocksSettings::default());
        let store = store.unwrap();
        let mut rows = BTreeMap::new();
        for table in tables::ALL {
            store
                .visit(table, Range::ALL, &mut |key, value| {
                    // Each node makes the volume of S3 at its own time, and flushes when it likes.
                    if key != b"/s3v" && !key.starts_with(b"#") {
                        rows.insert((table, key.to_vec()), value.to_vec());
                    }
                    ControlFlow::Continue(())
                })
                .unwrap();
        }
        rows
    }

    async fn page(&self, node: usize, path: &str) -> String {
        let address = self.nodes[node].om.as_ref().unwrap().http_address().unwrap();
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: om\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer.split_once("\r\n\r\n").unwrap().1.to_owned()
    }

    /// What a node shows others of its rows.
    async fn digests(&self, node: usize) -> Digests {
        serde_json::from_str(&self.page(node, "/digests").await).unwrap()
    }

    /// Digests can be compared once both nodes have applied the same entry; the leader appends some of its own.
    async fn assert_same_digests(&self, one: usize, other: usize) {
        let end = Instant::now() + DEADLINE;
        while !self.digests(one).await.compare(&self.digests(other).await).unwrap() {
            assert!(Instant::now() < end, "the nodes never have applied the same entry");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// The feature level of the group, as a node knows it.
    async fn level(&self, node: usize) -> FeatureLevel {
        let page = self.page(node, "/jmx?qry=Hadoop:service=OzoneManager,name=OzoneManagerInfo,*");
        let beans: serde_json::Value = serde_json::from_str(&page.await).unwrap();
        let number = beans["beans"][0]["FeatureLevel"].as_u64().unwrap();
        FeatureLevel::from_number(number.try_into().unwrap())
    }

    async fn await_level(&self, node: usize, level: FeatureLevel) {
        let end = Instant::now() + DEADLINE;
        while self.level(node).await != level {
            assert!(Instant::now() < end, "{} is not at level {level}", self.nodes[node].id);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn roles(&self) -> BTreeMap<String, String> {
        let (_, reply) = self.ok(kind(Type::ServiceList)).await;
        let services = reply.service_list_response.unwrap().service_info;
        let roles = services.into_iter().filter_map(|service| service.om_role);
        roles.map(|role| (role.node_id, role.server_role)).collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_go_on_when_their_leader_stops_and_hold_the_same_rows() {
    let mut cluster = HaCluster::of(3, &[]).await;
    for node in 0..3 {
        cluster.start(node).await;
    }
    cluster.ok(create_volume("vol")).await;
    cluster.ok(create_bucket(BucketLayoutProto::FileSystemOptimized)).await;
    let leader = cluster.put("a/first").await;
    let follower = (leader + 1) % 3;
    let name = cluster.nodes[leader].id.clone();
    assert_eq!(cluster.roles().await[&name], "LEADER");

    let CallError::Remote { class, message, .. } =
        cluster.ask(follower, &create_key("x", 1)).await.unwrap_err()
    else {
        panic!("a follower refuses by an exception")
    };
    assert!(class.ends_with("OMNotLeaderException"), "{class}");
    assert!(message.contains(&format!("Suggested leader is OM:{name}[")), "{message}");

    // Who allows it is answered by any member, with everything that was committed before.
    // (One without a log has no vote that counts.)
    for node in 0..3 {
        cluster.await_key(node, "a/first").await;
    }

    cluster.stop(leader).await;
    let next = cluster.put("a/second").await;
    assert_ne!(next, leader);
    cluster.start(leader).await;
    cluster.put("a/third").await;
    for node in 0..3 {
        cluster.await_key(node, "a/third").await;
    }
    // Also the one that was away has counted every change.
    for node in 1..3 {
        cluster.assert_same_digests(0, node).await;
    }
    for node in 0..3 {
        cluster.stop(node).await;
    }
    let rows = cluster.rows(0);
    assert!(rows.len() > 5);
    assert_eq!(rows, cluster.rows(1));
    assert_eq!(rows, cluster.rows(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_only_we_know_stay_out_of_the_log_until_every_member_was_seen_to_be_ours() {
    let mut cluster = HaCluster::of(3, &[]).await;
    for node in 0..2 {
        cluster.start(node).await;
    }
    cluster.ok(create_volume("vol")).await;
    cluster.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    let (volume_name, bucket_name) = ("vol".to_owned(), "buck".to_owned());
    let delete = om_proto::DeleteVersionsRequest { volume_name, bucket_name, ..Default::default() };
    let change = om_proto::SetKeyPropertiesRequest { key_args: args("key"), ..Default::default() };
    let own = [
        OmRequest { delete_versions_request: Some(Box::new(delete)), ..kind(Type::DeleteVersions) },
        OmRequest {
            set_key_properties_request: Some(Box::new(change)),
            ..kind(Type::SetKeyProperties)
        },
    ];

    let leader = cluster.put("key").await;
    for request in &own {
        let rejected = cluster.ask(leader, request).await.unwrap();
        assert_eq!(rejected.status(), Status::NotSupportedOperation);
        assert!(rejected.message().contains("om3 is unreachable"), "{}", rejected.message());
    }

    cluster.start(2).await;
    assert_eq!(cluster.ok(own[0].clone()).await.0, leader);
    cluster.stop(2).await;
    for request in own {
        cluster.ok(request).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_that_the_log_does_not_reach_any_more_takes_over_the_state_of_the_leader() {
    let settings = [
        ("ozone.om.ratis.snapshot.auto.trigger.threshold", "20"),
        ("ozone.om.ratis.log.purge.gap", "1"),
        ("ozone.om.ratis.segment.size", "4KB"),
        ("ozone.om.ratis.segment.preallocated.size", "4KB"),
    ];
    let mut cluster = HaCluster::of(3, &settings).await;
    for node in 0..3 {
        cluster.start(node).await;
    }
    cluster.ok(create_volume("vol")).await;
    cluster.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    let leader = cluster.put("first").await;
    let behind = (leader + 1) % 3;
    for round in 0..2 {
        cluster.stop(behind).await;
        for key in 0..100 {
            cluster.put(&format!("{round}/{key}")).await;
        }
        cluster.start(behind).await;
        cluster.await_key(behind, &format!("{round}/99")).await;
    }
    let home = cluster.nodes[behind].directory.path();
    assert!(home.join("om.db.origin").exists(), "the log reached it: nothing was installed");
    assert!(!home.join("om.db.replaced").exists() && !home.join("om.db.fetched").exists());
    // It goes on with the log from there, and with the sums of the leader.
    cluster.put("last").await;
    cluster.await_key(behind, "last").await;
    cluster.assert_same_digests(behind, leader).await;
    for node in 0..3 {
        cluster.stop(node).await;
    }
    assert_eq!(cluster.rows(behind), cluster.rows(leader));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_one_becomes_a_service_and_members_come_and_go() {
    let mut cluster = HaCluster::of(3, &[]).await;
    let all = cluster.settings.clone();
    // As it ran before it had a service.
    let lone = conf(cluster.nodes[0].directory.path(), &cluster.scm);
    om::init(&lone).await.unwrap();
    let om = Om::start(&lone).await.unwrap();
    let client = Client::new(om.rpc_address());
    client.ok(create_volume("vol")).await;
    client.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    client.put("old", 5).await;
    om.shutdown().await.unwrap();

    cluster.settings.push(("ozone.om.nodes.ring".to_owned(), "om1".to_owned()));
    cluster.start(0).await;
    cluster.stop(0).await;
    cluster.settings = all;
    cluster.start(0).await;
    cluster.put("alone").await;
    assert_eq!(cluster.level(0).await, FeatureLevel::CURRENT, "the others are only configured");
    for node in 1..3 {
        let new_member = Om::start_as(&cluster.conf(node), Start::Bootstrap { force: true }).await;
        cluster.nodes[node].om = Some(new_member.unwrap());
        cluster.put(&format!("with {node}")).await;
    }
    let transfer =
        hdds_proto::hdds::TransferLeadershipRequestProto { new_leader_id: "om2".to_owned() };
    cluster
        .ok(OmRequest {
            transfer_om_leadership_request: Some(Box::new(transfer)),
            ..kind(Type::TransferLeadership)
        })
        .await;
    assert_eq!(cluster.put("under another").await, 1);
    // The first one may go now.
    let request = DecommissionOmRequest { node_id: "om1".into(), node_address: "127.0.0.1".into() };
    let address = cluster.nodes[1].om.as_ref().unwrap().rpc_address();
    let protocol = "org.apache.hadoop.ozone.om.protocol.OMAdminProtocol";
    let (id, bytes) = (cluster.rpc.next_call(), Bytes::from(request.encode_to_vec()));
    let reply = cluster.rpc.call(address, protocol, "decommission", id, bytes).await.unwrap();
    let reply = DecommissionOmResponse::decode(reply).unwrap();
    assert!(reply.success, "{reply:?}");
    let gone = cluster.nodes[0].om.take().unwrap();
    tokio::time::timeout(DEADLINE, gone.removed()).await.unwrap();
    gone.shutdown().await.unwrap();
    cluster.put("without it").await;
    cluster.stop(1).await;
    cluster.stop(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_that_lost_its_disk_is_taken_in_again() {
    let mut cluster = HaCluster::of(3, &[]).await;
    for node in 0..3 {
        cluster.start(node).await;
    }
    cluster.ok(create_volume("vol")).await;
    cluster.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    let leader = cluster.put("first").await;
    let (lost, other) = ((leader + 1) % 3, (leader + 2) % 3);
    for node in [lost, other] {
        cluster.await_key(node, "first").await;
    }
    cluster.stop(lost).await;
    cluster.nodes[lost].directory = tempfile::tempdir().unwrap();
    let again = Om::start_as(&cluster.conf(lost), Start::Bootstrap { force: false }).await.unwrap();
    cluster.nodes[lost].om = Some(again);
    cluster.await_key(lost, "first").await;
    // It counts as a member: the others alone are a majority without it, and with it if one of them goes.
    cluster.put("second").await;
    cluster.await_key(lost, "second").await;
    cluster.stop(other).await;
    cluster.put("third").await;
    cluster.stop(lost).await;
    cluster.stop(leader).await;
}

#[tokio::test]
async fn a_lone_one_is_the_only_node_of_its_configuration() {
    let (directory, scm) = (tempfile::tempdir().unwrap(), FakeScm::start().await);
    let conf = conf(directory.path(), &scm);
    om::init(&conf).await.unwrap();
    let om = Om::start(&conf).await.unwrap();
    let rpc = RpcClient::new(ClientSettings::default(), "root");
    let protocol = "org.apache.hadoop.ozone.om.protocol.OMAdminProtocol";
    let asked =
        rpc.call(om.rpc_address(), protocol, "getOMConfiguration", rpc.next_call(), Bytes::new());
    let answer = OmConfigurationResponse::decode(asked.await.unwrap()).unwrap();
    assert_eq!((answer.success, answer.nodes_in_memory.len()), (true, 1));
    assert_eq!(answer.nodes_in_new_conf, answer.nodes_in_memory);
    om.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_deletes_the_reserved_blocks_that_no_key_has() {
    use unused_blocks::{deleted, local_id, reserved, reserving_commit, small_commit};

    let expiry = ("ozone.om.open.key.expire.threshold", "1d");
    let mut cluster = HaCluster::of(3, &[expiry, ("ozone.om.ratis.minimum.timeout", "2s")]).await;
    for node in 0..3 {
        cluster.start(node).await;
    }
    cluster.ok(create_volume("vol")).await;
    cluster.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    let (_, opened) = cluster.ok(create_key("first", 5)).await;
    let used = reserved(cluster.ok(reserving_commit("first", opened)).await.1);
    let (leader, reply) = cluster.ok(small_commit("second", None, &used)).await;
    let unused = local_id(&reserved(reply));
    // The vote of a member whose log is still empty would not count.
    for node in 0..3 {
        cluster.await_key(node, "second").await;
    }
    cluster.stop(leader).await;
    wait_until("the deletion of a block", || !deleted(&cluster.scm).is_empty()).await;
    assert_eq!(deleted(&cluster.scm), [unused].into());
    for node in (0..3).filter(|node| *node != leader) {
        cluster.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_are_counted_under_the_names_of_ozones_dashboards() {
    let mut cluster = HaCluster::of(1, &[]).await;
    cluster.start(0).await;
    cluster.ok(create_volume("vol")).await;
    let create = create_bucket(BucketLayoutProto::FileSystemOptimized);
    cluster.ok(create.clone()).await;
    let body = DeleteBucketRequest { volume_name: "vol".into(), bucket_name: "buck".into() };
    cluster
        .ok(OmRequest { delete_bucket_request: Some(Box::new(body)), ..kind(Type::DeleteBucket) })
        .await;
    cluster.ok(create.clone()).await;
    assert_eq!(cluster.ask(0, &create).await.unwrap().status(), Status::BucketAlreadyExists);
    cluster.put("key").await;

    let page = cluster.page(0, "/prom").await;
    let value = |name: &str| {
        let line = page.lines().find(|line| line.starts_with(&format!("{name}{{")))?;
        line.rsplit(' ').next()?.parse::<f64>().ok()
    };
    assert_eq!(value("om_metrics_num_fso_bucket_creates"), Some(2.0));
    assert_eq!(value("om_metrics_num_fso_bucket_deletes"), Some(1.0));
    assert_eq!(value("om_metrics_total_data_committed"), Some(5.0));
    assert_eq!(value("om_metrics_num_key_h_syncs"), Some(0.0));
    for service in ["key_deleting", "directory_deleting", "open_key_cleanup"] {
        assert!(value(&format!("om_performance_metrics_{service}_service_latency_ms")).is_some());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_of_another_cluster_with_the_same_service_id_gets_no_entries() {
    let mut cluster = HaCluster::of(3, &[]).await;
    cluster.start(0).await;
    cluster.start(1).await;
    let own = std::mem::replace(&mut cluster.scm, FakeScm::of_cluster("CID-other", [0, 0]).await);
    cluster.start(2).await;
    let (leader, _) = cluster.ok(create_volume("vol")).await;
    assert_ne!(leader, 2);

    // With the foreign member's vote, these two would be a majority.
    cluster.stop(1 - leader).await;
    let request = create_volume("other");
    let end = Instant::now() + Duration::from_secs(2);
    while Instant::now() < end {
        for node in [leader, 2] {
            let reply =
                tokio::time::timeout(Duration::from_secs(1), cluster.ask(node, &request)).await;
            assert!(!matches!(&reply, Ok(Ok(reply)) if reply.status() == Status::Ok), "{reply:?}");
        }
    }
    cluster.stop(2).await;
    cluster.stop(leader).await;

    cluster.scm = own;
    cluster.start(0).await;
    cluster.start(1).await;
    cluster.ok(create_volume("third")).await;
    cluster.stop(0).await;
    cluster.stop(1).await;
}

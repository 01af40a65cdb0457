//! The feature level of the group rises when all members accept it, and only a command or an older member lowers it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hadoop_rpc::server::{CallContext, Protocol, RpcError, RpcServer, ServerSettings};
use tokio::task::JoinHandle;

use om_proto::extended::Extended;
use om_proto::feature_level::{LOWER_METHOD, LowerRequest, LowerResponse};
use om_proto::inode::{Action, Change};
use om_proto::{BootstrapOmRequest, BootstrapOmResponse};

use super::*;

const ADMIN: &str = "org.apache.hadoop.ozone.om.protocol.OMAdminProtocol";
const NOT_FOUND: &str = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
const UNAUTHORIZED: &str =
    "HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

/// Takes the place of a member's web port. `respond` gets the head of each request.
async fn impersonate(
    address: SocketAddr,
    respond: impl Fn(&str) -> String + Send + 'static,
) -> JoinHandle<()> {
    let listener = tokio::net::TcpListener::bind(address).await.unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut head = [0; 1024];
            if let Ok(length) = stream.read(&mut head).await {
                let response = respond(&String::from_utf8_lossy(&head[..length]));
                let _ = stream.write_all(response.as_bytes()).await;
            }
        }
    })
}

fn web_address(cluster: &HaCluster, node: usize) -> SocketAddr {
    let key = format!("ozone.om.http-address.ring.{}", cluster.nodes[node].id);
    cluster.settings.iter().find(|(name, _)| *name == key).unwrap().1.parse().unwrap()
}

async fn leader_of(cluster: &HaCluster) -> usize {
    let body = om_proto::EchoRpcRequest { read_only: Some(false), ..Default::default() };
    cluster.ok(OmRequest { echo_rpc_request: Some(Box::new(body)), ..kind(Type::EchoRpc) }).await.0
}

async fn lower(cluster: &HaCluster, leader: usize, level: u32) -> Result<(), String> {
    let address = cluster.nodes[leader].om.as_ref().unwrap().rpc_address();
    let (id, bytes) =
        (cluster.rpc.next_call(), Bytes::from(LowerRequest { level }.encode_to_vec()));
    let reply = cluster.rpc.call(address, ADMIN, LOWER_METHOD, id, bytes).await;
    LowerResponse::decode(reply.unwrap()).unwrap().rejection.map_or(Ok(()), Err)
}

async fn finalize(cluster: &HaCluster) {
    let body = om_proto::FinalizeUpgradeRequest { upgrade_client_id: "operator".to_owned() };
    let request =
        OmRequest { finalize_upgrade_request: Some(Box::new(body)), ..kind(Type::FinalizeUpgrade) };
    let status = cluster.ok(request).await.1.finalize_upgrade_response.unwrap().status;
    assert_eq!(status.status().as_str_name(), "STARTING_FINALIZATION");
}

async fn await_readiness(cluster: &HaCluster, node: usize, text: &str) {
    let end = Instant::now() + DEADLINE;
    while !cluster.page(node, "/health/ready").await.contains(text) {
        assert!(Instant::now() < end, "om{} does not report {text}", node + 1);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn stop_all(mut cluster: HaCluster) {
    for node in 0..cluster.nodes.len() {
        if cluster.nodes[node].om.is_some() {
            cluster.stop(node).await;
        }
    }
}

async fn at_the_current_level() -> HaCluster {
    let mut cluster = HaCluster::of(3, &[]).await;
    for node in 0..3 {
        cluster.start(node).await;
    }
    for node in 0..3 {
        cluster.await_level(node, FeatureLevel::CURRENT).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_feature_level_is_the_lowest_of_all_members_and_rises_after_an_upgrade_only_by_finalization()
 {
    upgrade_from(NOT_FOUND, FeatureLevel::BASE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_from_level_2_stays_at_level_2_until_it_is_finalized() {
    let level_2 = "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nConnection: close\r\n\r\n2";
    upgrade_from(level_2, FeatureLevel::OBJECT_MODEL).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_group_serves_its_first_request_at_the_current_level() {
    let mut cluster = HaCluster::of(3, &[]).await;
    for node in 0..3 {
        cluster.start(node).await;
    }
    let (leader, _) = cluster.ok(create_volume("vol")).await;
    assert_eq!(cluster.level(leader).await, FeatureLevel::CURRENT);
}

/// `response` is what the older release answers when it is asked for its level.
async fn upgrade_from(response: &'static str, level: FeatureLevel) {
    let mut cluster = HaCluster::of(3, &[]).await;
    cluster.start(0).await;
    cluster.start(1).await;
    assert_eq!(cluster.level(0).await, FeatureLevel::BASE, "om3 has never reported");

    // The third member starts as an older release.
    let older = impersonate(web_address(&cluster, 2), move |_| response.to_owned()).await;
    for node in 0..2 {
        let end = Instant::now() + DEADLINE;
        while cluster.page(node, "/featureLevel").await != level.to_string() {
            assert!(Instant::now() < end, "om{} does not hold the level", node + 1);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        cluster.await_level(node, level).await;
    }

    // The third member is upgraded. A rollback stays possible, also after a restart, until the operator finalizes.
    older.abort();
    let _ = older.await;
    cluster.start(2).await;
    cluster.stop(0).await;
    cluster.start(0).await;
    for node in 0..3 {
        await_readiness(&cluster, node, "NOT_FINALIZED").await;
        cluster.await_level(node, level).await;
    }
    finalize(&cluster).await;
    for node in 0..3 {
        cluster.await_level(node, FeatureLevel::CURRENT).await;
    }
    stop_all(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reports_of_an_older_release_become_the_row_while_a_member_is_dead() {
    let mut cluster = HaCluster::of(3, &[]).await;
    om::init(&cluster.conf(0)).await.unwrap();
    let file = cluster.nodes[0].directory.path().join("om.feature-levels");
    std::fs::write(&file, r#"{"om2":5,"om3":5}"#).unwrap();
    cluster.start(0).await;
    cluster.start(1).await;
    let leader = leader_of(&cluster).await;
    assert_eq!(cluster.level(leader).await, FeatureLevel::IDENTITIES);

    cluster.stop(0).await;
    cluster.stop(1).await;
    std::fs::remove_file(file).unwrap();
    cluster.start(leader).await;
    assert_eq!(cluster.level(leader).await, FeatureLevel::IDENTITIES);
    stop_all(cluster).await;
}

/// Starts om3 with other ports for these settings than its peers know.
async fn start_elsewhere(cluster: &mut HaCluster, keys: &[&str]) {
    let mut conf = cluster.conf(2);
    for key in keys {
        conf.set(format!("{key}.ring.om3"), format!("127.0.0.1:{}", reserve_port()).as_str());
    }
    cluster.nodes[2].om = Some(Om::start(&conf).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_other_server_at_the_web_address_of_a_member_lowers_the_level() {
    let mut cluster = at_the_current_level().await;
    cluster.stop(2).await;
    for (response, runs) in [(NOT_FOUND, false), (UNAUTHORIZED, false), (NOT_FOUND, true)] {
        if runs {
            start_elsewhere(&mut cluster, &["ozone.om.http-address"]).await;
        }
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = requests.clone();
        let other = impersonate(web_address(&cluster, 2), move |head| {
            counter.fetch_add(head.starts_with("GET /featureLevel ").into(), Ordering::Relaxed);
            response.to_owned()
        })
        .await;
        wait_until("the third probe", || requests.load(Ordering::Relaxed) > 2).await;
        let leader = leader_of(&cluster).await;
        assert_eq!(cluster.level(leader).await, FeatureLevel::CURRENT);
        other.abort();
        let _ = other.await;
    }
    stop_all(cluster).await;
}

/// The administrative protocol of an OM that states no feature level.
struct OlderOm;

#[async_trait::async_trait]
impl Protocol for OlderOm {
    fn methods(&self) -> &'static [&'static str] {
        &["getOMConfiguration"]
    }

    async fn call(&self, _: CallContext, _: &str, _: Bytes) -> Result<Bytes, RpcError> {
        Ok(om_proto::OmConfigurationResponse::default().encode_to_vec().into())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_downgraded_follower_lowers_the_level_until_the_next_finalization() {
    let mut cluster = at_the_current_level().await;
    let address = cluster.nodes[2].om.as_ref().unwrap().rpc_address();
    cluster.stop(2).await;
    let leader = leader_of(&cluster).await;
    // om3 follows the log, and its other addresses respond as Java Ozone does.
    let web = impersonate(web_address(&cluster, 2), |_| NOT_FOUND.to_owned()).await;
    let older: Arc<dyn Protocol> = Arc::new(OlderOm);
    let rpc = RpcServer::start(address, ServerSettings::default(), vec![(ADMIN, older)]).await;
    start_elsewhere(&mut cluster, &["ozone.om.http-address", "ozone.om.address"]).await;
    for node in 0..3 {
        cluster.await_level(node, FeatureLevel::BASE).await;
    }
    cluster.ok(create_volume("vol")).await;

    web.abort();
    let _ = web.await;
    rpc.unwrap().shutdown().await;
    cluster.stop(2).await;
    cluster.start(2).await;
    await_readiness(&cluster, leader, "NOT_FINALIZED").await;
    finalize(&cluster).await;
    cluster.await_level(2, FeatureLevel::CURRENT).await;
    stop_all(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lowered_level_outlasts_a_restore_and_reaches_a_new_member_with_the_raft_snapshot() {
    let (mut cluster, level) = (at_the_current_level().await, FeatureLevel::SNAPSHOTS);
    let leader = leader_of(&cluster).await;
    lower(&cluster, leader, level.number()).await.unwrap();
    for number in [0, level.number() + 1] {
        let error = lower(&cluster, leader, number).await.unwrap_err();
        assert!(error.contains("must be from 1 to 3"), "{error}");
    }
    // The backup has only the row.
    std::fs::remove_file(cluster.nodes[leader].directory.path().join("om.not-finalized.3"))
        .unwrap();
    backup::restore_alone(&mut cluster, leader).await;
    cluster.nodes[1].directory = tempfile::tempdir().unwrap();
    let new = Om::start_as(&cluster.conf(1), Start::Bootstrap { force: true }).await;
    cluster.nodes[1].om = Some(new.unwrap());
    for node in 0..2 {
        await_readiness(&cluster, node, "NOT_FINALIZED").await;
        assert_eq!(cluster.level(node).await, level);
        assert_eq!(cluster.page(node, "/featureLevel").await, "3");
    }

    finalize(&cluster).await;
    cluster.await_level(1, FeatureLevel::CURRENT).await;
    stop_all(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lifecycle_rules_change_while_a_member_is_down() {
    let mut cluster = at_the_current_level().await;
    cluster.ok(create_volume("vol")).await;
    cluster.ok(create_bucket(BucketLayoutProto::ObjectStore)).await;
    cluster.put("key").await;
    for node in 0..3 {
        cluster.await_key(node, "key").await;
    }
    cluster.stop(2).await;
    let none = hdds_proto::hdds::KeyValue {
        key: s3_lifecycle::PROPERTY.to_owned(),
        value: Some(String::new()),
    };
    let mut set = om_proto::SetBucketPropertyRequest::default();
    let args = set.bucket_args.get_or_insert_default();
    (args.volume_name, args.bucket_name, args.metadata) = ("vol".into(), "buck".into(), vec![none]);
    let request = kind(Type::SetBucketProperty);
    cluster.ok(OmRequest { set_bucket_property_request: Some(Box::new(set)), ..request }).await;
    for node in 0..2 {
        cluster.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_member_of_an_unknown_release_joins_while_modes_are_enforced() {
    let mut cluster = HaCluster::of(2, &[]).await;
    cluster.settings.push(("ozone.om.nodes.ring".to_owned(), "om1".to_owned()));
    cluster.start(0).await;
    cluster.stop(0).await;
    cluster.settings.pop();
    cluster.start(0).await;
    cluster.ok(create_volume("vol")).await;
    cluster.ok(create_bucket(BucketLayoutProto::FileSystemOptimized)).await;
    let enforce = Change::new("vol", "buck", "", Action::Enforce(true));
    let enforce = Extended::ChangeInode(enforce).into_request();
    let address = cluster.nodes[0].om.as_ref().unwrap().rpc_address();
    Client::new(address).ok(OmRequest { client_id: "client".into(), ..enforce }).await;

    let request = BootstrapOmRequest { node_id: "om2".into(), ..BootstrapOmRequest::default() };
    let protocol = "org.apache.hadoop.ozone.om.protocol.OMInterServiceProtocol";
    let (id, bytes) = (cluster.rpc.next_call(), Bytes::from(request.encode_to_vec()));
    let reply = cluster.rpc.call(address, protocol, "bootstrap", id, bytes).await.unwrap();
    let reply = BootstrapOmResponse::decode(reply).unwrap();
    assert!(reply.error_msg().contains("enforce modes"), "{reply:?}");
    let error = lower(&cluster, 0, 1).await.unwrap_err();
    assert!(error.contains("enforce modes"), "{error}");
    assert_eq!(cluster.level(0).await, FeatureLevel::CURRENT);

    let current = Om::start_as(&cluster.conf(1), Start::Bootstrap { force: true }).await;
    cluster.nodes[1].om = Some(current.unwrap());
    cluster.stop(0).await;
    cluster.stop(1).await;
}

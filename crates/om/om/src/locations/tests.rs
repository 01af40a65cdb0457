//! Locations against an SCM whose datanodes fail and move.

use futures_util::future::BoxFuture;
use hadoop_rpc::client::{CallError, CallId};
use hdds_client::addresses::HostPort;
use hdds_proto::container::{ScmContainerLocationResponse, scm_container_location_response};
use hdds_proto::convert;
use hdds_proto::hdds::NodeState::{self, Dead, Healthy, Stale};
use hdds_proto::hdds::{self, DatanodeDetailsProto, EcReplicationConfig, LifeCycleState};

use super::*;

/// Responds to every request with its datanodes and its only container.
#[derive(Default)]
struct Scm {
    nodes: Mutex<Vec<hdds::Node>>,
    container: Mutex<ContainerWithPipeline>,
    replicas: Mutex<Vec<hdds::ScmContainerReplicaProto>>,
    is_silent: Mutex<bool>,
}

impl hdds_client::RpcTransport for Scm {
    fn call(
        &self,
        _: &'static str,
        _: CallId,
        _: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        if *self.is_silent.lock() {
            return Box::pin(std::future::pending());
        }
        let mut it = ScmContainerLocationResponse::default();
        it.set_status(scm_container_location_response::Status::Ok);
        it.in_safe_mode_response = Some(Default::default());
        it.node_query_response.get_or_insert_default().datanodes = self.nodes.lock().clone();
        it.get_container_replicas_response.get_or_insert_default().container_replica =
            self.replicas.lock().clone();
        let batch = it.get_exist_container_with_pipelines_in_batch_response.get_or_insert_default();
        batch.container_with_pipelines = vec![self.container.lock().clone()];
        Box::pin(std::future::ready(Ok(it.encode_to_vec().into())))
    }
}

fn datanode(number: usize) -> DatanodeDetailsProto {
    let uuid = Some(format!("00000000-0000-0000-0000-{number:012}"));
    DatanodeDetailsProto { uuid, ip_address: number.to_string(), ..Default::default() }
}

struct Fixture(Arc<Scm>, Locations);

impl Fixture {
    /// Starts with a cached container on datanodes 1 to `replicas`. A container with five replicas is erasure coded.
    async fn new(state: LifeCycleState, replicas: usize) -> Self {
        let mut container = ContainerWithPipeline::default();
        container.container_info.set_state(state);
        container.pipeline.members = (1..=replicas).map(datanode).collect();
        if replicas == 5 {
            let ec = EcReplicationConfig { data: 3, parity: 2, ..Default::default() };
            container.pipeline.ec_replication_config = Some(ec);
            container.pipeline.member_replica_indexes = (1..=5).collect();
        }
        let scm = Arc::new(Scm { container: container.into(), ..Scm::default() });
        let address = HostPort { host: "scm".into(), port: 1 };
        let client = ScmClient::new(vec![address], Default::default(), "om").over(scm.clone());
        let this = Self(scm, Locations::new(client, 10, Duration::from_secs(3600)));
        this.pipeline(false).await;
        this
    }

    async fn set(&self, states: &[NodeState]) {
        let node = |(number, state): (usize, &NodeState)| hdds::Node {
            node_id: datanode(number),
            node_states: vec![(*state).into()],
            ..Default::default()
        };
        *self.0.nodes.lock() = (1..).zip(states).map(node).collect();
        self.1.update().await.unwrap();
    }

    async fn pipeline(&self, refresh: bool) -> Pipeline {
        let mut block = KeyLocation::default();
        self.1.fill_blocks(vec![&mut block], refresh).await.unwrap();
        block.pipeline.unwrap()
    }

    /// The replicas for a lease recovery, given the state, sequence id and origin of each. The container has reached 6.
    async fn complete(&self, replicas: &[(&str, i64, &str)]) -> Option<String> {
        self.0.container.lock().container_info.sequence_id = Some(6);
        self.0.container.lock().pipeline.factor = Some(3);
        let replicas = (1..).zip(replicas).map(|(number, &(state, sequence_id, origin))| {
            hdds::ScmContainerReplicaProto {
                datanode_details: datanode(number),
                state: state.to_owned(),
                place_of_birth: origin.to_owned(),
                sequence_id,
                ..Default::default()
            }
        });
        *self.0.replicas.lock() = replicas.collect();
        let mut block = KeyLocation::default();
        self.1.fill_complete(&mut block).await.ok()?;
        Some(block.pipeline?.members.into_iter().map(|it| it.ip_address).collect())
    }

    /// Ages the cached location, as if nobody had read the container for a while.
    fn idle(&self) {
        self.1.cache.lock().entries.get_mut(&0).unwrap().recheck_at = Instant::now();
    }

    async fn addresses(&self, refresh: bool) -> String {
        self.pipeline(refresh).await.members.into_iter().map(|it| it.ip_address).collect()
    }
}

#[tokio::test]
async fn stale_and_dead_replicas_are_omitted_unless_a_reader_may_need_them() {
    let it = Fixture::new(LifeCycleState::Closed, 3).await;
    it.set(&[Stale, Healthy, Dead]).await;
    assert_eq!([it.addresses(false).await, it.addresses(true).await], ["2", "213"]);
    for states in [[Stale; 3], [Healthy; 3]] {
        it.set(&states).await;
        assert_eq!(it.addresses(false).await, "123");
    }
    for state in [LifeCycleState::Open, LifeCycleState::QuasiClosed] {
        let it = Fixture::new(state, 3).await;
        it.set(&[Dead, Healthy, Healthy]).await;
        assert_eq!(it.addresses(false).await, "231");
    }
}

#[tokio::test]
async fn an_erasure_coded_location_keeps_its_indexes_and_enough_replicas() {
    let it = Fixture::new(LifeCycleState::Closed, 5).await;
    it.set(&[Dead, Healthy, Stale, Healthy, Healthy]).await;
    assert_eq!(it.addresses(false).await, "245");
    assert_eq!(it.pipeline(false).await.member_replica_indexes, [2, 4, 5]);
    it.set(&[Dead, Healthy, Stale, Stale, Healthy]).await;
    assert_eq!(it.pipeline(false).await.member_replica_indexes, [2, 5, 1, 3, 4]);
}

#[tokio::test]
async fn the_first_reader_after_a_reconstruction_gets_the_new_replicas() {
    let it = Fixture::new(LifeCycleState::Closed, 5).await;
    it.set(&[Dead, Healthy, Healthy, Healthy, Dead, Healthy, Healthy]).await;
    it.0.container.lock().pipeline.members = [6, 2, 3, 4, 7].map(datanode).into();
    it.idle();
    assert_eq!(it.1.encoded_known(&[0].into()), None);
    assert_eq!(it.addresses(false).await, "62347");
}

#[tokio::test(start_paused = true)]
async fn a_location_that_lacks_an_index_is_served_while_scm_is_silent() {
    let it = Fixture::new(LifeCycleState::Closed, 5).await;
    it.set(&[Dead, Healthy, Healthy, Healthy, Healthy]).await;
    *it.0.is_silent.lock() = true;
    it.idle();
    let begun = tokio::time::Instant::now();
    assert_eq!([it.addresses(false).await, it.addresses(false).await], ["2345"; 2]);
    assert!(begun.elapsed() < 2 * RECHECK_TIMEOUT, "only the first reader waits");
}

#[tokio::test]
async fn a_cached_location_follows_a_new_address_and_a_new_replica() {
    let it = Fixture::new(LifeCycleState::Closed, 3).await;
    it.set(&[Dead, Healthy, Healthy, Healthy]).await;
    it.0.nodes.lock()[1].node_id.ip_address = "9".into();
    it.1.update().await.unwrap();
    assert_eq!(it.addresses(false).await, "93");
    it.0.container.lock().pipeline.members = [3, 4].map(datanode).into();
    it.1.cache.lock().get(0, Duration::MAX, Instant::now() + cache::DEGRADED_AGE_MAX);
    it.1.update().await.unwrap();
    assert_eq!(it.addresses(false).await, "34");
}

#[tokio::test]
async fn the_first_reader_after_a_datanode_has_left_service_gets_the_new_replica() {
    use hdds::NodeOperationalState::{Decommissioned, InMaintenance};
    for state in [Decommissioned, InMaintenance] {
        let it = Fixture::new(LifeCycleState::Closed, 1).await;
        it.set(&[Healthy; 2]).await;
        it.0.container.lock().pipeline.members = [1, 2].map(datanode).into();
        it.0.nodes.lock()[0].node_operational_states = vec![state.into()];
        it.1.update().await.unwrap();
        assert_eq!(it.addresses(false).await, "12");
    }
}

#[tokio::test]
async fn a_silent_datanode_comes_last_even_if_it_is_nearest() {
    let it = Fixture::new(LifeCycleState::Closed, 3).await;
    it.1.set_silent(convert::datanode_id(&datanode(1)).into_iter().collect());
    assert_eq!(it.addresses(false).await, "231");
    let (mut pipeline, nodes) = (it.pipeline(false).await, it.1.nodes());
    let client = ClientLocation {
        ip: "1".into(),
        rack: DEFAULT_RACK.into(),
        network: Arc::default(),
        nodes,
    };
    order_members(&mut pipeline, &client, [0; 32]);
    assert_eq!(pipeline.member_orders, [0, 1, 2]);
}

#[test]
fn members_are_sorted_from_near_to_far_and_equals_at_random() {
    let member = |ip: &str, rack: &str| DatanodeDetailsProto {
        ip_address: ip.into(),
        network_location: Some(rack.into()),
        ..Default::default()
    };
    let members = ["10.0.0.1 /far", "10.0.0.2 /near", "10.0.0.3 /near", "10.0.0.4 /default-rack"];
    let members = members.map(|text| text.split_once(' ').unwrap());
    let order = |client: &str, draw: [u8; 32]| {
        let (ip, rack) = client.split_once(' ').unwrap_or((client, DEFAULT_RACK));
        let client = ClientLocation {
            ip: ip.into(),
            rack: rack.into(),
            network: Arc::default(),
            nodes: Arc::default(),
        };
        let members = members.iter().map(|(ip, rack)| member(ip, rack)).collect();
        let pipeline = Some(Pipeline { members, ..Default::default() });
        let block = KeyLocation { pipeline, ..Default::default() };
        let list = om_proto::KeyLocationList { key_locations: vec![block], ..Default::default() };
        let mut key = KeyInfo { key_location_list: vec![list], ..Default::default() };
        nearest_first(vec![&mut key], &client, draw);
        key.key_location_list[0].key_locations[0].pipeline.take().unwrap().member_orders
    };
    let mut reversed = [0; 32];
    reversed[..4].copy_from_slice(&[3, 2, 1, 0]);
    assert_eq!(order("10.0.0.3", [0; 32]), [2, 1, 0, 3]);
    assert_eq!(order("10.0.0.3", reversed), [2, 1, 3, 0]);
    assert_eq!(order("10.0.0.1", reversed), [0, 3, 2, 1]);
    // An unknown client is in the default rack.
    assert_eq!(order("10.9.9.9", [0; 32]), [3, 0, 1, 2]);
    assert_eq!(order("10.9.9.9 /near", [0; 32]), [1, 2, 0, 3]);
}

#[tokio::test]
async fn the_length_of_an_hsynced_block_comes_from_complete_replicas_of_a_closed_container() {
    let it = Fixture::new(LifeCycleState::Closed, 3).await;
    let replicas = [("QUASI_CLOSED", 2, "a"), ("CLOSED", 6, "b"), ("CLOSED", 6, "c")];
    assert_eq!(it.complete(&replicas).await.unwrap(), "23");
    it.set(&[Healthy, Stale, Healthy]).await;
    assert_eq!(it.complete(&replicas).await.unwrap(), "3");
    it.set(&[Healthy, Stale, Stale]).await;
    assert_eq!(it.complete(&replicas).await.unwrap(), "23");
    assert_eq!(it.complete(&replicas[..1]).await, None);
    it.0.container.lock().container_info.suppressed = Some(true);
    assert_eq!(it.complete(&replicas[..1]).await.unwrap(), "1");
}

#[tokio::test]
async fn the_length_in_a_quasi_closed_container_needs_a_majority_of_its_origins() {
    let it = Fixture::new(LifeCycleState::QuasiClosed, 3).await;
    assert_eq!(it.complete(&[("QUASI_CLOSED", 2, "a"); 3]).await, None);
    let two = [("QUASI_CLOSED", 2, "a"), ("QUASI_CLOSED", 6, "b")];
    assert_eq!(it.complete(&two).await.unwrap(), "21");
}

#[tokio::test]
async fn readers_of_an_open_file_distrust_a_closed_container_until_its_replicas_were_checked() {
    let it = Fixture::new(LifeCycleState::Closed, 3).await;
    it.set(&[Healthy; 3]).await;
    for (replica, is_doubtful) in [(("QUASI_CLOSED", 2, "a"), true), (("CLOSED", 6, "b"), false)] {
        it.complete(&[replica; 3]).await;
        assert_eq!(it.1.cache.lock().may_be_behind(0), is_doubtful);
    }
}

#[tokio::test]
async fn a_recovery_skips_a_block_of_an_unknown_container_unless_an_hsync_has_reported_data() {
    let it = Fixture::new(LifeCycleState::Closed, 3).await;
    // A letter is a block: `k` in the known container, `u` in another, and `e` in another without data.
    let key = |letters: &str| {
        let block = |(letter, local_id)| {
            let mut block = KeyLocation { length: u64::from(letter != 'e'), ..Default::default() };
            let id = &mut block.block_id.container_block_id;
            (id.container_id, id.local_id) = (i64::from(letter != 'k'), local_id);
            block
        };
        let key_locations = letters.chars().zip(1..).map(block).collect();
        let list = om_proto::KeyLocationList { key_locations, ..Default::default() };
        Some(KeyInfo { key_location_list: vec![list], ..Default::default() })
    };
    let recovery = |(visible, open)| om_proto::RecoverLeaseResponse {
        key_info: key(visible),
        open_key_info: key(open),
        ..Default::default()
    };
    for (before, after) in [
        (("", "u"), ("", "")),
        (("e", "u"), ("", "")),
        (("k", "kku"), ("k", "kk")),
        (("ku", "ku"), ("ku", "ku")),
    ] {
        let mut found = recovery(before);
        it.1.omit_unwritten(&mut found).await;
        assert_eq!(found, recovery(after), "{before:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_length_waits_briefly_for_the_open_replicas_of_a_quasi_closed_container() {
    let it = Fixture::new(LifeCycleState::QuasiClosed, 3).await;
    let replicas = [("QUASI_CLOSED", 4, "a"), ("OPEN", 6, "b"), ("OPEN", 6, "c")];
    assert_eq!(it.complete(&replicas).await, None);
    let close = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        it.0.replicas.lock()[1].state = "QUASI_CLOSED".to_owned();
    };
    assert_eq!(tokio::join!(it.complete(&replicas), close).0.as_deref(), Some("231"));
}

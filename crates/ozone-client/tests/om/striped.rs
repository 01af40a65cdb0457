//! Erasure-coded keys beside a datanode that lags.

use std::time::Duration;

use hdds_proto::datanode::Type as Command;
use hdds_types::{Ec, EcCodec, ReplicationConfig};
use tokio::net::TcpListener;

use super::*;

const RS_3_2: Ec = Ec { codec: EcCodec::Rs, data: 3, parity: 2, chunk_bytes: 64 << 10 };
/// The place of the datanode that lags in the first group.
const LAGGING: usize = 3;

/// A group on the datanodes at these ports; a datanode's UUID is made of its port.
fn group(ports: &[u16]) -> hdds::Pipeline {
    let members = ports.iter().map(|port| hdds::DatanodeDetailsProto {
        uuid: Some(uuid_of(*port)),
        ip_address: "127.0.0.1".to_owned(),
        ports: vec![hdds::Port { name: "STANDALONE".to_owned(), value: (*port).into() }],
        ..Default::default()
    });
    hdds::Pipeline {
        members: members.collect(),
        r#type: Some(hdds::ReplicationType::Ec.into()),
        id: convert::pipeline_id_proto(PipelineId::random()),
        ..Default::default()
    }
}

fn uuid_of(port: u16) -> String {
    format!("00000000-0000-0000-0000-{port:012}")
}

fn ports(cluster: &FakeCluster) -> Vec<u16> {
    cluster.pipeline.nodes.iter().filter_map(|node| node.standalone_port).collect()
}

/// Writes a key of one stripe without retries. The OM opens it with a block in each of `reserved`, and allocates by the excluded
/// datanodes. Returns the exclusions of each allocation, and the number of the block that was committed.
async fn put(
    reserved: Vec<hdds::Pipeline>,
    allocate: impl Fn(&[String]) -> Option<hdds::Pipeline> + Send + Sync + 'static,
) -> (Vec<Vec<String>>, i64) {
    let excluded =
        |it: &OmRequest| Some(it.allocate_block_request.clone()?.exclude_list?.datanodes);
    let (om, server) = om(move |request, nth| {
        let mut response = ok(request.cmd_type());
        if request.cmd_type() == Type::CreateKey {
            let key_locations = (1..).zip(reserved.clone()).map(|(id, it)| block(id, it)).collect();
            let (kind, _, ec) = convert::replication_proto(ReplicationConfig::Ec(RS_3_2));
            let info = KeyInfo {
                r#type: kind.into(),
                ec_replication_config: ec,
                key_location_list: vec![KeyLocationList { key_locations, ..Default::default() }],
                ..Default::default()
            };
            let created =
                CreateKeyResponse { key_info: Some(info), id: Some(SESSION), ..Default::default() };
            response.create_key_response = Some(Box::new(created));
        } else if let Some(excluded) = excluded(request) {
            let key_location = allocate(&excluded).map(|group| block(100 + nth as i64, group));
            if key_location.is_none() {
                response.set_status(Status::InternalError);
            }
            response.allocate_block_response = Some(AllocateBlockResponse { key_location }.into());
        }
        Ok(response)
    })
    .await;
    let mut conf = configuration(&[&server]);
    conf.set("ozone.client.max.retries", "0");
    let client = OzoneClient::new(&conf, &OmAddress::Configured).unwrap();
    let mut writer = client.create_key("vol1", "buck1", "k", NewKey::default()).await.unwrap();
    writer.write(vec![7; 150_000].into()).await.unwrap();
    writer.close().await.unwrap();
    let calls = om.calls.lock();
    let commit = calls.last().unwrap().1.commit_key_request.as_ref().unwrap();
    let [block] = &commit.key_args.key_locations[..] else { panic!("{commit:?}") };
    assert_eq!(block.length, 150_000);
    let allocations = calls.iter().filter_map(|(_, request)| excluded(request)).collect();
    (allocations, block.block_id.container_block_id.local_id)
}

#[tokio::test]
async fn a_hung_datanode_is_left_without_using_up_a_retry() {
    let (cluster, hung) = (FakeCluster::start(5).await, TcpListener::bind("127.0.0.1:0").await);
    let (healthy, hung) = (ports(&cluster), hung.unwrap());
    let mut first = healthy.clone();
    first[LAGGING] = hung.local_addr().unwrap().port();
    let found = put(vec![group(&first), group(&first)], move |_| Some(group(&healthy))).await;
    assert_eq!(found, (vec![vec![uuid_of(first[LAGGING])]], 102));
}

#[tokio::test]
async fn a_busy_datanode_that_responds_to_the_probe_is_waited_for() {
    let cluster = FakeCluster::start(5).await;
    cluster.nodes[LAGGING].delay(Command::WriteChunk, Duration::from_millis(1500));
    assert_eq!(put(vec![group(&ports(&cluster))], |_| None).await, (Vec::new(), 1));
}

#[tokio::test]
async fn a_lagging_datanode_is_waited_for_if_there_is_no_other() {
    let scenario = async |is_java_scm: bool| {
        let cluster = FakeCluster::start(5).await;
        cluster.nodes[LAGGING].delay(Command::WriteChunk, Duration::from_millis(1500));
        cluster.nodes[LAGGING].delay(Command::Echo, Duration::from_secs(60));
        let all = ports(&cluster);
        let reserved = vec![group(&all)];
        let allocate =
            move |excluded: &[String]| (excluded.is_empty() || !is_java_scm).then(|| group(&all));
        put(reserved, allocate).await.0.len()
    };
    // A busy machine may hide the lag.
    assert!(matches!(tokio::join!(scenario(false), scenario(true)), (0 | 1, 0 | 2)));
}

#[tokio::test]
async fn the_oldest_exclusion_is_dropped_if_too_few_datanodes_are_left() {
    let cluster = FakeCluster::start(5).await;
    let hung = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let [old, new] = hung.each_ref().map(|it| it.local_addr().unwrap().port());
    let healthy = ports(&cluster);
    let with = |port| group(&[&healthy[..LAGGING], &[port], &healthy[LAGGING + 1..]].concat());
    let (first, second, last) = (with(old), with(new), group(&healthy));
    let allocate = move |excluded: &[String]| {
        Some(if excluded.contains(&uuid_of(old)) { second.clone() } else { last.clone() })
    };
    let (allocations, _) = put(vec![first], allocate).await;
    assert_eq!(allocations.last().unwrap(), &[uuid_of(new)]);
}

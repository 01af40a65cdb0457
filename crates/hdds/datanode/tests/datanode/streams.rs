//! Blocks that come by Ratis streaming.

use bytes::Bytes;
use container_store::{Code, ReplicaState};
use datanode::pipeline::message;
use hdds_proto::datanode::Type;
use hdds_types::PipelineId;
use ozone_transport::Dialer;
use prost::Message;
use ratis::data_stream::Relay;
use ratis::data_stream::packet::Packet;
use ratis_proto::common::data_stream_packet_header_proto::{Option as WriteOption, Type as Kind};
use ratis_proto::common::{
    ClientMessageEntryProto, DataStreamPacketHeaderProto, RaftClientRequestProto, RaftPeerIdProto,
    RaftPeerProto, RaftRpcRequestProto, RouteProto, RoutingTableProto,
};

use crate::cluster::{Cluster, eventually};
use crate::support::*;

struct RaftGroup {
    cluster: Cluster,
    pipeline: PipelineId,
    members: Vec<RaftPeerProto>,
}

struct Stream {
    relay: Relay,
    header: DataStreamPacketHeaderProto,
}

impl RaftGroup {
    async fn start() -> Self {
        let mut cluster = Cluster::new().await;
        for n in 0..3 {
            let mut conf = cluster.conf(n);
            conf.set("hdds.container.ratis.datastream.enabled", "true");
            conf.set("hdds.container.ratis.datastream.random.port", "true");
            cluster.add(&conf).await;
        }
        let pipeline = PipelineId::random();
        cluster.create_pipeline(pipeline);
        let members = |n: usize| {
            cluster.datanodes[n].node().services()?.raft.info(pipeline.0).map(|info| info.peers)
        };
        eventually("all have the pipeline", || {
            (0..3).all(|n| members(n).is_some_and(|all| all.len() == 3))
        })
        .await;
        let members = members(0).unwrap();
        Self { cluster, pipeline, members }
    }

    /// A stream to the first member, and on from one number to the other.
    async fn open(&self, local_id: i64, hops: &[(usize, usize)]) -> Result<Stream, String> {
        let peer = |n: usize| RaftPeerIdProto {
            id: self.members.get(n).map_or("stranger".into(), |it| it.id.clone()),
        };
        let routes = hops.iter().map(|(from, to)| RouteProto {
            peer_id: Some(peer(*from)),
            successors: vec![peer(*to)],
        });
        let mut init = write_chunk(local_id, 0, b"");
        init.cmd_type = Type::StreamInit.into();
        let request = RaftClientRequestProto {
            rpc_request: Some(RaftRpcRequestProto {
                reply_id: peer(0).id,
                raft_group_id: Some(ratis::ids::group_to(self.pipeline.0)),
                routing_table: (!hops.is_empty())
                    .then(|| RoutingTableProto { routes: routes.collect() }),
                ..Default::default()
            }),
            message: Some(ClientMessageEntryProto { content: message::encode(&init, &[]) }),
            r#type: None,
        };
        let relay =
            Relay::connect(&Dialer::default(), &self.members[0].data_stream_address).await.unwrap();
        let client_id = Bytes::copy_from_slice(uuid::Uuid::new_v4().as_bytes());
        let mut stream = Stream {
            relay,
            header: DataStreamPacketHeaderProto { client_id, ..Default::default() },
        };
        stream.send(&request.encode_to_vec()).await?;
        (stream.header.r#type, stream.header.stream_offset) = (Kind::StreamData.into(), 0);
        Ok(stream)
    }

    fn assert_files(&self, local_id: i64, data: &[u8]) {
        for datanode in &self.cluster.datanodes {
            let container = datanode.node().services().unwrap().store.containers().remove(0);
            assert_eq!(container.state(), ReplicaState::Open);
            assert!(
                std::fs::read(container.dir().join(format!("chunks/{local_id}.block"))).unwrap()
                    == data
            );
        }
    }
}

impl Stream {
    async fn send(&mut self, data: &[u8]) -> Result<(), String> {
        self.header.data_length = data.len() as u64;
        let packet = Packet { header: self.header.clone(), data: Bytes::copy_from_slice(data) };
        self.header.stream_offset += data.len() as u64;
        self.relay.exchange(&packet).await.map_err(|error| error.to_string())
    }

    /// Ends it as that of a block with these data.
    async fn close(mut self, local_id: i64, data: &[u8]) -> Result<(), String> {
        let put = message::encode(&put_block(local_id, vec![chunk(local_id, 0, data)]), &[]);
        self.send(&put).await?;
        self.header.options = vec![WriteOption::Sync.into(), WriteOption::Close.into()];
        self.send(&u32::try_from(put.len()).unwrap().to_be_bytes()).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_streamed_block_reaches_every_member_along_a_chain_or_from_the_first() {
    let group = RaftGroup::start().await;
    let data: Vec<u8> = (0..250_000_u32).map(|at| (at % 253) as u8).collect();
    for (local_id, hops) in [(1, &[(0, 2), (2, 1)][..]), (2, &[])] {
        let mut stream = group.open(local_id, hops).await.unwrap();
        for piece in data.chunks(100_000) {
            stream.send(piece).await.unwrap();
        }
        group.assert_files(local_id, &data);
        stream.close(local_id, &data).await.unwrap();
        let put = put_block(local_id, vec![chunk(local_id, 0, &data)]);
        assert_eq!(group.cluster.write(group.pipeline, put).await.result(), Code::Success);
        let again = group.open(local_id, hops).await.err().unwrap();
        assert!(again.contains("already written"), "{again}");
        group.assert_files(local_id, &data);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_wrong_stream_is_rejected_and_harms_nothing() {
    let mut group = RaftGroup::start().await;
    let rejected = |outcome: Result<(), String>, why: &str| {
        assert!(outcome.as_ref().is_err_and(|reported| reported.contains(why)), "{outcome:?}");
    };
    rejected(group.open(1, &[(0, 7)]).await.map(drop), "not a peer");
    rejected(group.open(2, &[(0, 1), (1, 0)]).await.map(drop), "already open");
    let mut gap = group.open(3, &[]).await.unwrap();
    gap.header.stream_offset = 5;
    rejected(gap.send(b"late").await, "begins at 5");
    rejected(gap.send(b"more").await, "not open");
    let mut lying = group.open(4, &[]).await.unwrap();
    lying.send(b"seven b").await.unwrap();
    rejected(lying.close(4, b"two").await, "does not end with the PutBlock");

    let mut stream = group.open(5, &[(0, 1), (1, 2)]).await.unwrap();
    stream.send(b"sound").await.unwrap();
    group.assert_files(5, b"sound");
    let is_last =
        |it: &datanode::Datanode| it.node().identity.lock().id.to_string() == group.members[2].id;
    let last = group.cluster.datanodes.iter().position(is_last).unwrap();
    group.cluster.datanodes.remove(last).shutdown().await.unwrap();
    rejected(stream.send(b"two of three").await, &group.members[2].data_stream_address);
}

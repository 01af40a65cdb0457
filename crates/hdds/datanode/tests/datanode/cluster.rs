//! Three datanodes, real Raft, real RPC, RocksDB, and an SCM that says what it is told to say.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use chunk_checksum::Algorithm;
use container_store::Code;
use datanode::Datanode;
use datanode::pipeline::message;
use hadoop_rpc::server::{CallContext, Protocol, RpcError, RpcServer, ServerSettings};
use hdds_proto::convert;
use hdds_proto::datanode::xceiver_client_protocol_service_client::XceiverClientProtocolServiceClient;
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response,
    ReadBlockRequestProto, Type,
};
use hdds_proto::hdds::{
    self, CloseContainerCommandProto, ClosePipelineCommandProto, CreatePipelineCommandProto,
    DatanodeDetailsProto, DeleteBlocksCommandProto, DeletedBlocksTransaction, KeyValue,
    ScmCommandProto, ScmDatanodeRequest, ScmDatanodeResponse, ScmHeartbeatRequestProto,
    ScmHeartbeatResponseProto, ScmRegisteredResponseProto, ScmVersionResponseProto,
    container_replica_proto::State, scm_command_proto, scm_registered_response_proto::ErrorCode,
};
use hdds_types::{ContainerId, PipelineId};
use multiraft::{ClientRequest, RaftError};
use ozone_config::Configuration;
use parking_lot::Mutex;
use prost::Message;

use crate::support::*;

const CLUSTER: &str = "CID-11111111-2222-3333-4444-555555555555";
const DEADLINE: Duration = Duration::from_secs(60);

/// What one datanode told SCM.
#[derive(Default)]
pub struct Heard {
    details: DatanodeDetailsProto,
    /// Layout of its data.
    pub layout: u32,
    /// Disks of which its first heartbeat told the space.
    disks_at_first: Option<usize>,
    /// Disks that it gave up.
    pub failed_disks: usize,
    leads: HashMap<String, bool>,
    pub containers: HashMap<i64, State>,
    pub deletions: Vec<(i64, bool)>,
    commands: Vec<ScmCommandProto>,
    /// Pipelines that it asked to close.
    pub closed_pipelines: Vec<String>,
}

#[derive(Default)]
pub struct FakeScm {
    nodes: Mutex<HashMap<String, Heard>>,
    /// It restarts just before it is asked to close a pipeline, and does not know who asks.
    forgets: AtomicBool,
    /// The next heartbeat fails.
    fails: AtomicBool,
}

impl FakeScm {
    fn heartbeat(&self, beat: ScmHeartbeatRequestProto) -> ScmHeartbeatResponseProto {
        let uuid = beat.datanode_details.uuid.clone().unwrap();
        if beat.pipeline_actions.is_some() && self.forgets.swap(false, Ordering::Relaxed) {
            let command_type = scm_command_proto::Type::ReregisterCommand.into();
            let again = ScmCommandProto { command_type, ..ScmCommandProto::default() };
            return ScmHeartbeatResponseProto {
                datanode_uuid: uuid,
                commands: vec![again],
                term: Some(1),
            };
        }
        let mut nodes = self.nodes.lock();
        let heard = nodes.entry(uuid.clone()).or_default();
        heard.details = beat.datanode_details;
        heard.layout = beat.data_node_layout_version.unwrap_or_default().metadata_layout_version;
        let disks = beat.node_report.as_ref().map_or(0, |report| report.storage_report.len());
        heard.disks_at_first.get_or_insert(disks);
        if let Some(report) = beat.node_report {
            heard.failed_disks = report.storage_report.iter().filter(|disk| disk.failed()).count();
        }
        if let Some(report) = beat.pipeline_reports {
            let line = |p: hdds::PipelineReport| (p.pipeline_id.id.unwrap(), p.is_leader);
            heard.leads = report.pipeline_report.into_iter().map(line).collect();
        }
        for replica in beat.incremental_container_report.into_iter().flat_map(|r| r.report) {
            heard.containers.insert(replica.container_id, replica.state());
        }
        for action in beat.pipeline_actions.into_iter().flat_map(|a| a.pipeline_actions) {
            heard
                .closed_pipelines
                .extend(action.close_pipeline.and_then(|close| close.pipeline_id.id));
        }
        for status in beat.command_status_reports.into_iter().flat_map(|r| r.cmd_status) {
            let acks = status.block_deletion_ack.unwrap().results;
            heard.deletions.extend(acks.into_iter().map(|ack| (ack.tx_id, ack.success)));
        }
        let commands = std::mem::take(&mut heard.commands);
        ScmHeartbeatResponseProto { datanode_uuid: uuid, commands, term: Some(1) }
    }

    pub fn send_command(&self, command: &ScmCommandProto) {
        for heard in self.nodes.lock().values_mut() {
            heard.commands.push(ScmCommandProto { term: Some(1), ..command.clone() });
        }
    }

    pub fn all(&self, wanted: impl Fn(&Heard) -> bool) -> bool {
        self.nodes.lock().values().all(wanted)
    }
}

#[async_trait::async_trait]
impl Protocol for FakeScm {
    fn methods(&self) -> &'static [&'static str] {
        &["submitRequest"]
    }

    async fn call(&self, _: CallContext, _: &str, request: Bytes) -> Result<Bytes, RpcError> {
        let request = ScmDatanodeRequest::decode(request).unwrap();
        let mut response = ScmDatanodeResponse {
            cmd_type: request.cmd_type,
            status: hdds::Status::Ok.into(),
            ..ScmDatanodeResponse::default()
        };
        let pair = |key: &str, value: &str| KeyValue {
            key: key.to_owned(),
            value: Some(value.to_owned()),
        };
        if request.get_version_request.is_some() {
            let keys = vec![pair("scmUuid", "scm"), pair("clusterID", CLUSTER)];
            let version = ScmVersionResponseProto { software_version: 1, keys };
            response.get_version_response = Some(Box::new(version));
        }
        if let Some(register) = request.register_request {
            let details = register.extended_datanode_details.datanode_details;
            let uuid = details.uuid.clone().unwrap();
            let heard = Heard { details, ..Heard::default() };
            self.nodes.lock().insert(uuid.clone(), heard);
            response.register_response = Some(Box::new(ScmRegisteredResponseProto {
                error_code: ErrorCode::Success.into(),
                datanode_uuid: uuid.clone(),
                cluster_id: CLUSTER.to_owned(),
                network_name: Some(uuid),
                network_location: Some("/default-rack".to_owned()),
                ..ScmRegisteredResponseProto::default()
            }));
        }
        if let Some(beat) = request.send_heartbeat_request
            && !self.fails.swap(false, Ordering::Relaxed)
        {
            response.send_heartbeat_response = Some(Box::new(self.heartbeat(*beat)));
        }
        Ok(Bytes::from(response.encode_to_vec()))
    }
}

pub struct Cluster {
    pub dir: tempfile::TempDir,
    pub scm: Arc<FakeScm>,
    server: RpcServer,
    pub datanodes: Vec<Datanode>,
}

impl Cluster {
    async fn start(count: usize) -> Self {
        let mut cluster = Self::new().await;
        for n in 0..count {
            cluster.add(&cluster.conf(n)).await;
        }
        cluster
    }

    /// An SCM that waits for datanodes.
    pub async fn new() -> Self {
        ozone_daemon::logging::init("off");
        let scm = Arc::new(FakeScm::default());
        let protocols: Vec<(&'static str, Arc<dyn Protocol>)> = vec![(
            "org.apache.hadoop.ozone.protocol.StorageContainerDatanodeProtocol",
            scm.clone(),
        )];
        let address = "127.0.0.1:0".parse().unwrap();
        let server = RpcServer::start(address, ServerSettings::default(), protocols).await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        Self { dir, scm, server, datanodes: Vec::new() }
    }

    /// Starts one more.
    pub async fn add(&mut self, conf: &Configuration) {
        self.datanodes.push(Datanode::start(conf).await.unwrap());
        let count = self.datanodes.len();
        eventually("the datanode registers", || self.scm.nodes.lock().len() == count).await;
    }

    pub fn conf(&self, n: usize) -> Configuration {
        let mut conf = Configuration::default();
        let port = self.server.address().port();
        let dir = |name: &str| self.dir.path().join(format!("dn{n}/{name}")).display().to_string();
        conf.set("ozone.scm.names", format!("127.0.0.1:{port}"));
        conf.set("ozone.metadata.dirs", dir("meta"));
        conf.set("hdds.datanode.dir", dir("data"));
        conf.set("hdds.datanode.hostname", "127.0.0.1");
        conf.set("hdds.datanode.http-address", "127.0.0.1:0");
        conf.set("hdds.container.ipc.random.port", "true");
        conf.set("hdds.container.ratis.ipc.random.port", "true");
        conf.set("ozone.scm.container.size", "1MB");
        conf.set("hdds.datanode.volume.min.free.space.percent", "0");
        conf.set("hdds.datanode.volume.min.free.space.hard.limit.percent", "0");
        conf.set("hdds.heartbeat.interval", "100ms");
        conf.set("hdds.heartbeat.initial-interval", "20ms");
        conf.set("hdds.datanode.block.deleting.service.interval", "50ms");
        conf.set("hdds.ratis.leader.election.minimum.timeout.duration", "500ms");
        conf
    }

    pub fn create_pipeline(&self, id: PipelineId) {
        self.create_pipeline_led_by(id, None);
    }

    /// The order for a pipeline, new or not; without a name the first datanode should lead.
    fn create_pipeline_led_by(&self, id: PipelineId, leader: Option<&str>) {
        let datanode: Vec<DatanodeDetailsProto> =
            self.scm.nodes.lock().values().map(|heard| heard.details.clone()).collect();
        let priority = match leader {
            None => (0..datanode.len() as i32).rev().collect(),
            Some(_) => datanode.iter().map(|it| i32::from(it.uuid.as_deref() == leader)).collect(),
        };
        self.scm.send_command(&ScmCommandProto {
            command_type: scm_command_proto::Type::CreatePipelineCommand.into(),
            create_pipeline_command_proto: Some(Box::new(CreatePipelineCommandProto {
                pipeline_id: convert::pipeline_id_proto(id),
                r#type: hdds::ReplicationType::Ratis.into(),
                factor: datanode.len() as i32,
                priority,
                datanode,
                cmd_id: 1,
            })),
            ..ScmCommandProto::default()
        });
    }

    /// Through whoever leads.
    pub async fn write(&self, pipeline: PipelineId, mut request: Request) -> Response {
        let bulk = match &mut request.write_chunk {
            Some(write) => write.data.take().unwrap_or_default(),
            None => Bytes::new(),
        };
        let content = message::encode(&request, &bulk);
        let started = Instant::now();
        loop {
            for datanode in &self.datanodes {
                let services = datanode.node().services().unwrap();
                let request = ClientRequest {
                    client: *uuid::Uuid::new_v4().as_bytes(),
                    call: 1,
                    message: content.clone(),
                    context: None,
                };
                match services.raft.write(pipeline.0, request).await {
                    Ok(reply) => return Response::decode(reply.message).unwrap(),
                    Err(
                        RaftError::NotLeader { .. }
                        | RaftError::LeaderNotReady(_)
                        | RaftError::GroupMismatch(_),
                    ) => {}
                    Err(other) => panic!("{other}"),
                }
            }
            assert!(started.elapsed() < DEADLINE, "nobody leads {pipeline}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

pub async fn eventually(what: &str, done: impl Fn() -> bool) {
    let started = Instant::now();
    while !done() {
        assert!(started.elapsed() < DEADLINE, "waited in vain until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Over port 9859, as clients read.
pub async fn send(datanode: &Datanode, request: Request) -> Vec<Response> {
    let address = format!("http://127.0.0.1:{}", datanode.rpc_address().port());
    let mut client = XceiverClientProtocolServiceClient::connect(address)
        .await
        .unwrap()
        .max_decoding_message_size(64 << 20);
    let mut stream = client.send(tokio_stream::once(request)).await.unwrap().into_inner();
    let mut responses = Vec::new();
    while let Some(response) = stream.message().await.unwrap() {
        responses.push(response);
    }
    responses
}

fn data_of(response: &Response) -> Vec<u8> {
    use hdds_proto::datanode::read_chunk_response_proto::ResponseData;
    match response.read_chunk.as_ref().unwrap().response_data.as_ref().unwrap() {
        ResponseData::Data(data) => data.to_vec(),
        ResponseData::DataBuffers(data) => data.buffers.concat(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_heartbeat_is_retried_before_the_next_is_due() {
    let mut cluster = Cluster::new().await;
    cluster.scm.fails.store(true, Ordering::Relaxed);
    let mut conf = cluster.conf(0);
    conf.set("hdds.heartbeat.interval", "1h");
    cluster.add(&conf).await;
    let scm = cluster.scm.clone();
    eventually("a heartbeat arrives", || scm.all(|heard| heard.disks_at_first.is_some())).await;
    assert!(!scm.fails.load(Ordering::Relaxed));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_is_written_through_a_pipeline_is_read_from_every_member() {
    let mut cluster = Cluster::start(3).await;
    let pipeline = PipelineId::random();
    cluster.create_pipeline(pipeline);
    let id = pipeline.to_string();
    let scm = cluster.scm.clone();
    eventually("all members report the pipeline", || {
        scm.all(|heard| heard.leads.contains_key(&id))
    })
    .await;

    let data: Vec<u8> = (0..600_000_u32).map(|i| ((i * 31) >> 3) as u8).collect();
    let halves: Vec<&[u8]> = data.chunks(300_000).collect();
    let mut chunks = Vec::new();
    for (half, offset) in halves.iter().zip([0, 300_000]) {
        let (mut write, mut info) = (write_chunk(1, offset, half), chunk(1, offset, half));
        info.checksum_data = chunk_checksum::compute(Algorithm::Crc32, 16 << 10, half);
        write.write_chunk.as_mut().unwrap().chunk_data = Some(info.clone());
        let response = cluster.write(pipeline, write).await;
        assert_eq!(response.result(), Code::Success, "{:?}", response.message);
        chunks.push(info);
    }
    let response = cluster.write(pipeline, put_block(1, chunks.clone())).await;
    let committed = response.put_block.unwrap().committed_block_length;
    let bcsid = committed.block_id.block_commit_sequence_id.unwrap();
    assert!(bcsid > 0);
    eventually("one member leads", || !scm.all(|heard| !heard.leads[&id])).await;

    let everywhere = |cluster: &Cluster| {
        let container = ContainerId(CONTAINER as u64);
        cluster.datanodes.iter().all(|datanode| {
            let found = datanode.node().services().and_then(|s| s.store.get(container));
            found.is_some_and(|container| container.bcsid() >= bcsid)
        })
    };
    eventually("every member has applied it", || everywhere(&cluster)).await;
    for datanode in &cluster.datanodes {
        let block = &send(datanode, get_block(1, bcsid)).await[0];
        let block = &block.get_block.as_ref().unwrap().block_data;
        assert_eq!(block.size, Some(600_000));
        let mut read = Vec::new();
        for chunk in &block.chunks {
            let response = send(datanode, read_chunk(1, chunk.clone(), Some(1))).await;
            read.extend(data_of(&response[0]));
        }
        assert!(read == data);
        let mut stream = request(Type::ReadBlock);
        stream.read_block = Some(Box::new(ReadBlockRequestProto {
            block_id: block_id(1, bcsid),
            offset: 20_000,
            length: None,
            response_data_size: Some(100_000),
        }));
        let mut at = 16 << 10;
        for response in send(datanode, stream).await {
            let piece = response.read_block.unwrap();
            assert_eq!(piece.offset, at);
            chunk_checksum::verify(&piece.checksum_data, 0, &piece.data).unwrap();
            at += piece.data.len() as u64;
            assert!(piece.data == data[piece.offset as usize..at as usize]);
        }
        assert_eq!(at, 600_000);
    }

    close_and_delete(&cluster, pipeline).await;
    restart_one(&mut cluster).await;
    for datanode in cluster.datanodes {
        datanode.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_pipeline_gets_another_leader_when_scm_wants_one() {
    let cluster = Cluster::start(3).await;
    let (pipeline, scm) = (PipelineId::random(), cluster.scm.clone());
    let id = pipeline.to_string();
    let leader = || {
        let nodes = scm.nodes.lock();
        let leads = nodes.iter().find(|(_, heard)| heard.leads.get(&id) == Some(&true));
        leads.map(|(uuid, _)| uuid.clone())
    };
    cluster.create_pipeline(pipeline);
    eventually("somebody leads", || leader().is_some()).await;
    let first = leader();
    let other = scm.nodes.lock().keys().find(|uuid| Some(*uuid) != first.as_ref()).cloned();
    // A leader that is not ready yet rejects the change. SCM repeats the command too.
    eventually("the other leads", || {
        cluster.create_pipeline_led_by(pipeline, other.as_deref());
        leader() == other
    })
    .await;
}

/// A Java SCM forgets what a registration says of space where another version ran before, and makes no container there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_heartbeat_reports_what_space_there_is() {
    let cluster = Cluster::start(1).await;
    let scm = cluster.scm.clone();
    eventually("a heartbeat came", || {
        let nodes = scm.nodes.lock();
        nodes.values().any(|heard| heard.disks_at_first.is_some())
    })
    .await;
    let reported: Vec<_> = scm.nodes.lock().values().map(|heard| heard.disks_at_first).collect();
    assert_eq!(reported, [Some(1)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_that_cannot_be_made_here_is_given_back_to_scm_at_once() {
    pipeline_is_given_back(Cluster::start(1).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_scm_is_asked_for_is_asked_again_when_scm_wanted_a_registration_first() {
    let cluster = Cluster::start(1).await;
    let scm = cluster.scm.clone();
    scm.forgets.store(true, Ordering::Relaxed);
    pipeline_is_given_back(cluster).await;
    assert!(!scm.forgets.load(Ordering::Relaxed), "SCM never forgot");
}

/// Orders a pipeline that cannot be made, and waits until SCM is asked to close it.
async fn pipeline_is_given_back(cluster: Cluster) {
    let pipeline = PipelineId::random();
    let logs = cluster.dir.path().join("dn0/data/raft-log");
    std::fs::create_dir_all(&logs).unwrap();
    // No directory for the log of this group can be made.
    std::fs::write(logs.join(pipeline.to_string()), b"in the way").unwrap();
    cluster.create_pipeline(pipeline);
    let (scm, id) = (cluster.scm.clone(), pipeline.to_string());
    eventually("SCM is told", || scm.all(|heard| heard.closed_pipelines.contains(&id))).await;
    for datanode in cluster.datanodes {
        datanode.shutdown().await.unwrap();
    }
}

fn close_pipeline(pipeline: PipelineId) -> ScmCommandProto {
    ScmCommandProto {
        command_type: scm_command_proto::Type::ClosePipelineCommand.into(),
        close_pipeline_command_proto: Some(Box::new(ClosePipelineCommandProto {
            pipeline_id: convert::pipeline_id_proto(pipeline),
            cmd_id: 3,
        })),
        ..ScmCommandProto::default()
    }
}

/// Java's SCM closes a pipeline that is reported before it has stored it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_pipeline_is_closed_only_if_scm_repeats_the_command() {
    let cluster = Cluster::start(1).await;
    let (pipeline, next, scm) = (PipelineId::random(), PipelineId::random(), &cluster.scm);
    let is_reported = |id: PipelineId| scm.all(|heard| heard.leads.contains_key(&id.to_string()));
    cluster.create_pipeline(pipeline);
    scm.send_command(&close_pipeline(pipeline));
    cluster.create_pipeline(next);
    eventually("the commands are executed", || is_reported(next)).await;
    assert!(is_reported(pipeline));
    eventually("the pipeline is removed", || {
        scm.send_command(&close_pipeline(pipeline));
        !is_reported(pipeline)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_container_closes_although_its_pipeline_has_no_leader_when_the_command_arrives() {
    let (cluster, pipeline) = (Cluster::start(3).await, PipelineId::random());
    cluster.create_pipeline(pipeline);
    let written = cluster.write(pipeline, put_small_file(1, b"small")).await;
    assert_eq!(written.result(), Code::Success);
    let all = Vec::from_iter(cluster.datanodes.iter().map(|it| it.node().services().unwrap()));
    let id = ContainerId(CONTAINER.cast_unsigned());
    eventually("all have the container", || all.iter().all(|it| it.store.get(id).is_some())).await;
    let mut has_stepped_down = false;
    for services in &all {
        has_stepped_down |=
            services.raft.transfer_leadership(pipeline.0, None, DEADLINE).await.is_ok();
    }
    assert!(has_stepped_down);
    close_container(&cluster.scm, pipeline).await;
}

/// Sends the command once, and waits for its effect.
async fn close_container(scm: &FakeScm, pipeline: PipelineId) {
    scm.send_command(&ScmCommandProto {
        command_type: scm_command_proto::Type::CloseContainerCommand.into(),
        close_container_command_proto: Some(Box::new(CloseContainerCommandProto {
            container_id: CONTAINER,
            pipeline_id: convert::pipeline_id_proto(pipeline),
            cmd_id: 2,
            ..Default::default()
        })),
        ..ScmCommandProto::default()
    });
    eventually("the container is closed everywhere", || {
        scm.all(|heard| heard.containers.get(&CONTAINER) == Some(&State::Closed))
    })
    .await;
}

/// SCM's orders for a container's end: closed through the pipeline, then its blocks removed.
async fn close_and_delete(cluster: &Cluster, pipeline: PipelineId) {
    let scm = &cluster.scm;
    close_container(scm, pipeline).await;
    scm.send_command(&close_pipeline(pipeline));
    eventually("the pipeline is gone", || scm.all(|heard| heard.leads.is_empty())).await;
    scm.send_command(&ScmCommandProto {
        command_type: scm_command_proto::Type::DeleteBlocksCommand.into(),
        delete_blocks_command_proto: Some(Box::new(DeleteBlocksCommandProto {
            deleted_blocks_transactions: vec![
                DeletedBlocksTransaction {
                    tx_id: 7,
                    container_id: CONTAINER,
                    local_id: vec![1],
                    ..DeletedBlocksTransaction::default()
                },
                DeletedBlocksTransaction {
                    tx_id: 8,
                    container_id: 12345,
                    local_id: vec![1],
                    ..DeletedBlocksTransaction::default()
                },
            ],
            cmd_id: 4,
        })),
        ..ScmCommandProto::default()
    });
    eventually("both transactions are answered", || {
        scm.all(|heard| heard.deletions == [(7, true), (8, false)])
    })
    .await;
    eventually("the blocks are gone", || {
        cluster.datanodes.iter().all(|datanode| {
            let services = datanode.node().services().unwrap();
            services.store.get(ContainerId(CONTAINER as u64)).unwrap().bytes_used() == 0
        })
    })
    .await;
    let response = &send(&cluster.datanodes[0], get_block(1, 0)).await[0];
    assert_eq!(response.result(), Code::NoSuchBlock);
}

async fn restart_one(cluster: &mut Cluster) {
    let datanode = cluster.datanodes.remove(0);
    let id = datanode.node().identity.lock().id;
    datanode.shutdown().await.unwrap();
    let again = Datanode::start(&cluster.conf(0)).await.unwrap();
    assert_eq!(again.node().identity.lock().id, id);
    eventually("it serves again", || again.node().services().is_some()).await;
    let services = again.node().services().unwrap();
    let container = services.store.get(ContainerId(CONTAINER as u64)).unwrap();
    assert!(container.state().is_closed());
    cluster.datanodes.insert(0, again);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_datanode_whose_port_was_taken_starts_once_it_is_free() {
    for key in ["hdds.datanode.replication.port", "hdds.datanode.client.port"] {
        let cluster = Cluster::new().await;
        let taken = std::net::TcpListener::bind("0.0.0.0:0").unwrap();
        let mut conf = cluster.conf(0);
        // That setting would make the client port random, too.
        conf.set("hdds.container.ipc.random.port", "false");
        conf.set("hdds.container.ipc.port", "0");
        conf.set(key, taken.local_addr().unwrap().port().to_string());
        let datanode = Datanode::start(&conf).await.unwrap();
        let error = datanode.node().start_services(CLUSTER, None).await.map(drop).unwrap_err();
        assert!(error.to_string().contains(key), "{error:#}");

        drop(taken);
        eventually("the datanode registers", || cluster.scm.nodes.lock().len() == 1).await;
        datanode.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_datanode_that_is_stopped_while_it_starts_releases_its_disks() {
    let cluster = Cluster::new().await;
    let conf = cluster.conf(0);
    let (opening, mut is_opening) = tokio::sync::watch::channel(false);
    let rocks = datanode::node::rocks(1 << 20);
    let open: container_store::OpenDatabase = Arc::new(move |path, tables| {
        opening.send_replace(true);
        rocks(path, tables)
    });
    let settings = datanode::settings::DatanodeSettings::load(&conf).unwrap();
    let datanode = Datanode::start_with(settings, open).await.unwrap();
    is_opening.changed().await.unwrap();
    let node = datanode.node().clone();
    datanode.shutdown().await.unwrap();
    eventually("the start has ended", move || node.services().is_some()).await;

    let again = Datanode::start(&conf).await.unwrap();
    eventually("it serves again", || again.node().services().is_some()).await;
    again.shutdown().await.unwrap();
}

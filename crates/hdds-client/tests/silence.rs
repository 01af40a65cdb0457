//! Reads and writes beside datanodes that are silent, slow or busy, in virtual time.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chunk_checksum::Algorithm;
use futures_util::future::{BoxFuture, join_all};
use hdds_client::block::any::{Reader, data_chunks};
use hdds_client::block::sync_block;
use hdds_client::raft_group::{RaftGroup, RaftGroupError, RaftGroupReply};
use hdds_client::{
    BlockLocation, BlockSettings, BlockWriter, Datanodes, Node, Pipeline, Replicas, Transport,
    WatchLevel, longest_replica,
};
use hdds_proto::datanode::read_chunk_response_proto::ResponseData;
use hdds_proto::datanode::{
    ChunkInfo, ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response,
    Result as Code,
};
use hdds_proto::hdds::ReplicationType;
use hdds_types::{BlockId, ContainerId, Ec, EcCodec, LocalId, PipelineId, ReplicationConfig};
use parking_lot::Mutex;
use prost::Message;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::{Instant, sleep};

const CHUNK: u64 = 1024;
const CHUNKS: u64 = 12;
const SEED: u64 = 7;
const EC: ReplicationConfig =
    ReplicationConfig::Ec(Ec { codec: EcCodec::Rs, data: 3, parity: 2, chunk_bytes: CHUNK as u32 });
const PROMISED: Duration = Duration::from_millis(500);
const AT_ONCE: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, PartialEq)]
enum State {
    Up,
    Silent,
    /// The datanode's port is closed.
    Down,
    /// The datanode responds only to probes.
    DiskHangs,
    /// Latencies are exponential, with a mean of 400 ms.
    Saturated,
    Rejects(Code),
}

/// Datanodes whose every block consists of zeros, which are also their own parity.
struct Wire {
    states: Mutex<[State; 5]>,
    requests: Mutex<[u64; 5]>,
    random: Mutex<StdRng>,
}

impl Wire {
    fn latency(&self, state: State) -> Duration {
        match state {
            State::Saturated => {
                Duration::from_secs_f64(-0.4 * self.random.lock().random_range(1e-9..1.0_f64).ln())
            }
            _ => Duration::from_millis(1),
        }
    }
}

impl Transport for Wire {
    fn exchange(
        &self,
        to: &Node,
        request: Request,
    ) -> BoxFuture<'static, Result<Response, String>> {
        let at: usize = to.uuid.parse().unwrap();
        self.requests.lock()[at] += 1;
        let state = self.states.lock()[at];
        let latency = self.latency(state);
        Box::pin(async move {
            sleep(latency).await;
            match state {
                State::Up | State::Saturated => Ok(respond(&request)),
                State::Rejects(code) => Ok(Response { result: code.into(), ..Default::default() }),
                State::Down => Err("connection refused".to_owned()),
                State::Silent | State::DiskHangs => {
                    sleep(Duration::from_secs(30)).await;
                    Err("timed out".to_owned())
                }
            }
        })
    }

    fn probe(&self, to: &Node) -> BoxFuture<'static, bool> {
        let state = self.states.lock()[to.uuid.parse::<usize>().unwrap()];
        let latency = self.latency(state) / 4;
        Box::pin(async move {
            sleep(latency).await;
            if state == State::Silent { pending().await } else { state != State::Down }
        })
    }
}

fn respond(request: &Request) -> Response {
    let mut response = Response { result: Code::Success.into(), ..Default::default() };
    if request.get_block.is_some() {
        let sums = chunk_checksum::compute(Algorithm::Crc32, CHUNK as u32, &[0; CHUNK as usize]);
        let chunk = |number| ChunkInfo {
            offset: number * CHUNK,
            len: CHUNK,
            stripe_checksum: Some(sums.checksums[0].repeat(5).into()),
            checksum_data: sums.clone(),
            ..Default::default()
        };
        response.get_block.get_or_insert_default().block_data.chunks =
            (0..CHUNKS).map(chunk).collect();
    } else if let Some(read) = &request.read_chunk {
        let data = ResponseData::Data(vec![0; read.chunk_data.len as usize].into());
        response.read_chunk.get_or_insert_default().response_data = Some(data);
    }
    response
}

struct Cluster {
    wire: Arc<Wire>,
    datanodes: Datanodes,
    location: BlockLocation,
    replication: Option<ReplicationConfig>,
}

impl Cluster {
    fn new(replication: Option<ReplicationConfig>) -> Self {
        println!("seed {SEED}");
        let random = StdRng::seed_from_u64(SEED).into();
        let wire =
            Arc::new(Wire { states: [State::Up; 5].into(), requests: [0; 5].into(), random });
        let (kind, count, data) = match replication {
            Some(_) => (ReplicationType::Ec, 5, 3),
            None => (ReplicationType::Ratis, 3, 1),
        };
        let node = |at: usize| Node {
            uuid: at.to_string(),
            ip: format!("dn{at}"),
            host: String::new(),
            standalone_port: None,
            ratis_port: None,
            version: 1,
            in_service: true,
        };
        let pipeline = Some(Arc::new(Pipeline {
            id: PipelineId::random(),
            kind,
            nodes: (0..count).map(node).collect(),
            order: (0..count).collect(),
            leader: None,
            replica_indexes: (1..=count as u32).collect(),
        }));
        let block = BlockId { container: ContainerId(0), local: LocalId(0), bcsid: 0 };
        let length = data * CHUNKS * CHUNK;
        let location = BlockLocation { block, offset: 0, length, token: None, pipeline };
        let datanodes = Datanodes::over(BlockSettings::default(), wire.clone());
        Self { wire, datanodes, location, replication }
    }

    fn both() -> [Self; 2] {
        [None, Some(EC)].map(Self::new)
    }

    fn set(&self, states: &[State]) {
        self.wire.states.lock()[..states.len()].copy_from_slice(states);
    }

    fn take_requests(&self) -> [u64; 5] {
        std::mem::take(&mut self.wire.requests.lock())
    }

    async fn open(&self) -> Reader {
        let Self { datanodes, location, replication, .. } = self;
        Reader::open(datanodes, location, *replication, 0, location.length).await.unwrap()
    }

    async fn read(&self) -> Duration {
        timed(async { assert_eq!(drain(self.open().await).await, self.location.length) }).await
    }
}

async fn drain(mut reader: Reader) -> u64 {
    let mut length = 0;
    while let Some(piece) = reader.next().await.unwrap() {
        length += piece.len() as u64;
    }
    length
}

async fn timed<T>(work: impl Future<Output = T>) -> Duration {
    let began = Instant::now();
    work.await;
    began.elapsed()
}

#[track_caller]
fn within(limit: Duration, took: Duration) {
    assert!(took <= limit, "took {took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_silent_datanode_delays_reads_once_and_is_used_again_after_its_return() {
    for cluster in Cluster::both() {
        cluster.set(&[State::Silent]);
        for took in join_all((0..100).map(|_| cluster.read())).await {
            within(PROMISED, took);
        }
        cluster.take_requests();
        for _ in 0..30 {
            within(AT_ONCE, cluster.read().await);
            sleep(Duration::from_secs(60)).await;
        }
        assert_eq!(cluster.take_requests()[0], 0);
        cluster.set(&[State::Up]);
        sleep(Duration::from_secs(10)).await;
        cluster.read().await;
        assert!(cluster.take_requests()[0] > CHUNKS);
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_leaves_a_datanode_that_falls_silent_within_a_block() {
    for cluster in Cluster::both() {
        let mut reader = cluster.open().await;
        reader.next().await.unwrap();
        cluster.set(&[State::Silent]);
        within(PROMISED, timed(drain(reader)).await);
    }
}

#[tokio::test(start_paused = true)]
async fn a_datanode_whose_disk_hangs_delays_reads_once() {
    for cluster in Cluster::both() {
        cluster.read().await;
        cluster.set(&[State::DiskHangs]);
        for took in join_all((0..100).map(|_| cluster.read())).await {
            within(PROMISED, took);
        }
        for _ in 0..30 {
            within(AT_ONCE, cluster.read().await);
            sleep(Duration::from_secs(3)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_datanode_that_is_remembered_as_silent_serves_a_read_that_needs_it() {
    for others in [State::Down, State::Silent, State::Rejects(Code::NoSuchBlock)] {
        for cluster in Cluster::both() {
            cluster.set(&[State::Silent]);
            cluster.read().await;
            sleep(Duration::from_secs(60)).await;
            cluster.set(&[State::Up, others, others]);
            within(2 * PROMISED, cluster.read().await);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn followers_that_lag_behind_a_silent_leader_are_asked_again() {
    let (cluster, lags) = (Cluster::new(None), State::Rejects(Code::UnknownBcsid));
    cluster.set(&[State::Silent, lags, lags]);
    let elect = async {
        sleep(Duration::from_secs(1)).await;
        cluster.set(&[State::Silent, State::Up]);
    };
    within(Duration::from_secs(1) + PROMISED, tokio::join!(cluster.read(), elect).0);
}

#[tokio::test(start_paused = true)]
async fn an_outdated_location_with_a_silent_datanode_fails_early_with_the_rejection() {
    let (cluster, moved) = (Cluster::new(None), State::Rejects(Code::ContainerNotFound));
    cluster.set(&[moved, moved, State::Silent]);
    let began = Instant::now();
    let error = data_chunks(&cluster.datanodes, &cluster.location, None).await.unwrap_err();
    assert!(error.to_string().contains("CONTAINER_NOT_FOUND"), "{error}");
    within(Duration::from_secs(6), began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn at_most_two_percent_of_the_reads_of_a_saturated_cluster_are_doubled() {
    for cluster in Cluster::both() {
        cluster.read().await;
        let needed = cluster.take_requests().iter().sum::<u64>() * 16 * 25;
        cluster.set(&[State::Saturated; 5]);
        let client = async |_| {
            for _ in 0..25 {
                cluster.read().await;
            }
        };
        join_all((0..16).map(client)).await;
        let sent: u64 = cluster.take_requests().iter().sum();
        assert!(sent * 100 <= needed * 102, "{sent} requests for {needed}");
    }
}

#[tokio::test(start_paused = true)]
async fn checksums_are_read_beside_a_silent_datanode() {
    for it in Cluster::both() {
        it.set(&[State::Silent]);
        let chunks = data_chunks(&it.datanodes, &it.location, it.replication);
        within(PROMISED, timed(async { chunks.await.unwrap() }).await);
    }
}

#[tokio::test(start_paused = true)]
async fn the_length_of_an_open_file_and_a_sync_wait_for_a_silent_datanode_once() {
    let it = Cluster::new(None);
    it.set(&[State::Silent]);
    for (needed, limit) in [(Replicas::Reachable, PROMISED), (Replicas::Majority, AT_ONCE)] {
        let length = longest_replica(&it.datanodes, &it.location, needed);
        within(limit, timed(async { length.await.unwrap().unwrap() }).await);
    }
    longest_replica(&it.datanodes, &it.location, Replicas::All).await.unwrap_err();
    within(AT_ONCE, timed(async { sync_block(&it.datanodes, &it.location).await.unwrap() }).await);
}

/// A leader that waits for its silent follower, as Java Ozone's does.
struct PatientLeader;

impl RaftGroup for PatientLeader {
    fn write(&self, _: Bytes) -> BoxFuture<'static, Result<RaftGroupReply, RaftGroupError>> {
        let response = Response { put_block: Some(Box::default()), ..respond(&Request::default()) };
        let message = response.encode_to_vec().into();
        Box::pin(async { Ok(RaftGroupReply { log_index: 1, message, commits: Vec::new() }) })
    }

    fn watch(
        &self,
        index: u64,
        level: WatchLevel,
    ) -> BoxFuture<'static, Result<Vec<(String, u64)>, RaftGroupError>> {
        let commits = vec![("1".to_owned(), index), ("2".to_owned(), index)];
        Box::pin(
            async move { if level == WatchLevel::All { pending().await } else { Ok(commits) } },
        )
    }
}

#[tokio::test(start_paused = true)]
async fn writes_wait_for_a_silent_follower_once() {
    let it = Cluster::new(None);
    let pipeline = it.location.pipeline.as_ref().unwrap().id;
    it.datanodes.install_raft_group(pipeline, Arc::new(PatientLeader));
    it.set(&[State::Silent]);
    for limit in [3 * PROMISED, AT_ONCE] {
        let (mut writer, began) =
            (BlockWriter::new(&it.datanodes, &it.location).unwrap(), Instant::now());
        writer.write(Bytes::from_static(b"data"), true).await.unwrap();
        assert_eq!(writer.finish().await.unwrap().failed_nodes, ["0"]);
        within(limit, began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn tasks_leave_a_silent_datanode_early_and_use_it_right_after_its_return() {
    let it = Cluster::new(None);
    let node = &it.location.pipeline.as_ref().unwrap().nodes[0];
    let send = async || it.datanodes.for_task().send(node, Request::default()).await;
    it.set(&[State::Silent]);
    for seconds in [6, 2] {
        within(Duration::from_secs(seconds), timed(async { send().await.unwrap_err() }).await);
    }
    it.set(&[State::Up]);
    send().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_rejected_token_fails_a_read_only_if_too_few_datanodes_accept_it() {
    let rejecting = State::Rejects(Code::BlockTokenVerificationFailed);
    for cluster in Cluster::both() {
        cluster.set(&[rejecting; 2]);
        within(AT_ONCE, cluster.read().await);

        cluster.set(&[rejecting, rejecting, State::Down]);
        let Cluster { datanodes, location, replication, .. } = &cluster;
        let error = match Reader::open(datanodes, location, *replication, 0, location.length).await
        {
            Ok(mut reader) => reader.next().await.unwrap_err(),
            Err(error) => error,
        };
        assert!(error.is_token_refused(), "the caller must know to fetch another token: {error}");
    }
}

#[tokio::test]
async fn a_write_goes_on_when_another_writer_forgets_its_raft_group() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let Cluster { datanodes, location, .. } = Cluster::new(None);
    let mut pipeline = Pipeline::clone(&location.pipeline.unwrap());
    for node in &mut pipeline.nodes {
        node.ip = "127.0.0.1".to_owned();
        node.ratis_port = Some(silent.local_addr().unwrap().port());
    }
    let write = datanodes.raft_group(&pipeline).write(Bytes::new());
    datanodes.forget_raft_group(&pipeline);
    let ended = tokio::time::timeout(AT_ONCE, write).await;
    assert!(ended.is_err(), "{ended:?}");
}

//! One hsynced block on datanodes that lag, stop and are replaced, while its container is closed in any way.
//!
//! Whenever a snapshot, a reader or a lease recovery gets a length, that length includes every acknowledged byte. No hsync succeeds after a recovery.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hadoop_rpc::client::{CallError, CallId};
use hdds_client::raft_group::{RaftGroup, RaftGroupError, RaftGroupReply};
use hdds_client::scm::ScmClient;
use hdds_client::{BlockSettings, Node, RpcTransport, Transport, WatchLevel};
use hdds_proto::container::{ScmContainerLocationResponse, scm_container_location_response};
use hdds_proto::convert;
use hdds_proto::datanode::{
    BlockData, ChunkInfo, ContainerCommandRequestProto as Request,
    ContainerCommandResponseProto as Response,
};
use hdds_proto::hdds::LifeCycleState::{Closed, Closing, Open, QuasiClosed};
use hdds_proto::hdds::{self, PipelineState};
use hdds_types::PipelineId;
use parking_lot::Mutex;
use prost::Message;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use uuid::Uuid;

use super::*;

const PIPELINE: PipelineId = PipelineId(Uuid::from_u128(1));
const MEMBERS: usize = 3;
const SEEDS: u64 = if cfg!(debug_assertions) { 2_000 } else { 10_000 };

#[derive(Clone, Copy, Debug)]
struct Replica {
    /// The number of hsyncs that the replica has, which is also its length and its BCSID.
    length: u64,
    state: LifeCycleState,
    origin: usize,
    is_up: bool,
    /// The replica's length and state as SCM knows them; `None` while its datanode is dead.
    reported: Option<(u64, LifeCycleState)>,
}

#[derive(Debug)]
struct World {
    /// The members of the pipeline come first.
    replicas: Vec<Replica>,
    acknowledged: u64,
    state: LifeCycleState,
    has_pipeline: bool,
    /// The Raft log has the block's finalization, or the container's close.
    is_final: bool,
    is_scm_up: bool,
    /// The replica whose datanode neither responds nor refuses.
    silent: Option<usize>,
}

fn datanode(index: usize) -> hdds::DatanodeDetailsProto {
    hdds::DatanodeDetailsProto {
        uuid: Some(Uuid::from_u128(index as u128).to_string()),
        ..Default::default()
    }
}

fn index_of(uuid: &str) -> usize {
    Uuid::parse_str(uuid).unwrap().as_u128() as usize
}

fn pipeline(members: impl Iterator<Item = usize>, is_open: bool) -> hdds::Pipeline {
    let state = if is_open { PipelineState::PipelineOpen } else { PipelineState::PipelineClosed };
    let (id, members) = (convert::pipeline_id_proto(PIPELINE), members.map(datanode).collect());
    hdds::Pipeline { id, members, state: Some(state.into()), factor: Some(3), ..Default::default() }
}

fn response(length: u64) -> Response {
    let mut block = BlockData {
        chunks: vec![ChunkInfo { len: length, ..Default::default() }],
        ..Default::default()
    };
    block.block_id.block_commit_sequence_id = Some(length);
    let mut response = Response::default();
    response.get_block.get_or_insert_default().block_data = block.clone();
    response.finalize_block.get_or_insert_default().block_data = block;
    response
}

impl World {
    fn new() -> Self {
        let member = |origin| Replica {
            length: 1,
            state: Open,
            origin,
            is_up: true,
            reported: Some((1, Open)),
        };
        Self {
            replicas: (0..MEMBERS).map(member).collect(),
            acknowledged: 1,
            state: Open,
            has_pipeline: true,
            is_final: false,
            is_scm_up: true,
            silent: None,
        }
    }

    /// The members that commit the next entry of the Raft log, if they are a majority.
    fn quorum(&mut self) -> Option<Vec<&mut Replica>> {
        let members = Vec::from_iter(
            self.replicas.iter_mut().take(MEMBERS).filter(|it| it.is_up && it.state == Open),
        );
        (members.len() >= 2).then_some(members)
    }

    fn hsync(&mut self) -> bool {
        let (length, is_final) = (self.acknowledged + 1, self.is_final);
        let Some(members) = self.quorum().filter(|_| !is_final) else { return false };
        members.into_iter().for_each(|member| member.length = length);
        self.acknowledged = length;
        true
    }

    fn step(&mut self, rng: &mut StdRng) {
        let (index, length, count) =
            (rng.random_range(0..self.replicas.len()), self.acknowledged, self.replicas.len());
        let replica = &mut self.replicas[index];
        match rng.random_range(0..12) {
            0..3 => replica.is_up ^= true,
            3..6 if replica.is_up => {
                // A member closes without a quorum when it learns that its pipeline is gone.
                if !self.has_pipeline && replica.state == Open && rng.random() {
                    replica.state = QuasiClosed;
                }
                replica.reported = Some((replica.length, replica.state));
                if matches!(self.state, Closing | QuasiClosed) && replica.state != Open {
                    self.state = replica.state;
                }
            }
            3..6 if self.state != Open => replica.reported = None,
            6 | 7 if self.state == Open => self.state = Closing,
            6 | 7 => self.has_pipeline = false,
            8 if self.state == Closing && self.has_pipeline => {
                for member in self.quorum().unwrap_or_default() {
                    (member.length, member.state) = (length, Closed);
                }
            }
            9 | 10 if replica.is_up && replica.state != Open && count < 2 * MEMBERS => {
                let copy = Replica { reported: None, ..*replica };
                self.replicas.push(copy);
            }
            _ => {}
        }
    }
}

#[derive(Clone)]
struct Cluster(Arc<Mutex<World>>);

impl RpcTransport for Cluster {
    fn call(
        &self,
        _: &'static str,
        _: CallId,
        _: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        let (world, mut it) = (self.0.lock(), ScmContainerLocationResponse::default());
        if !world.is_scm_up {
            return Box::pin(std::future::pending());
        }
        it.set_status(scm_container_location_response::Status::Ok);
        it.in_safe_mode_response = Some(Default::default());
        let known = || {
            world
                .replicas
                .iter()
                .enumerate()
                .filter_map(|(index, it)| Some((index, it.origin, it.reported?)))
        };
        let replicas =
            known().map(|(index, origin, (length, state))| hdds::ScmContainerReplicaProto {
                datanode_details: datanode(index),
                state: state.as_str_name().to_owned(),
                place_of_birth: origin.to_string(),
                sequence_id: length.cast_signed(),
                ..Default::default()
            });
        it.get_container_replicas_response.get_or_insert_default().container_replica =
            replicas.collect();
        if world.has_pipeline {
            it.get_pipeline_response.get_or_insert_default().pipeline = pipeline(0..MEMBERS, false);
        }
        let container_info = hdds::ContainerInfoProto {
            state: world.state.into(),
            pipeline_id: Some(convert::pipeline_id_proto(PIPELINE)),
            sequence_id: (world.state == Closed).then_some(world.acknowledged.cast_signed()),
            ..Default::default()
        };
        let pipeline = if world.state == Open {
            pipeline(0..MEMBERS, true)
        } else {
            pipeline(known().map(|it| it.0), false)
        };
        let batch = it.get_exist_container_with_pipelines_in_batch_response.get_or_insert_default();
        batch.container_with_pipelines =
            vec![hdds::ContainerWithPipeline { container_info, pipeline }];
        Box::pin(std::future::ready(Ok(it.encode_to_vec().into())))
    }
}

impl Transport for Cluster {
    fn exchange(
        &self,
        node: &Node,
        request: Request,
    ) -> BoxFuture<'static, Result<Response, String>> {
        let index = index_of(&node.uuid);
        if self.0.lock().silent == Some(index) {
            return Box::pin(std::future::pending());
        }
        let replica = self.0.lock().replicas[index];
        let mut response = response(replica.length);
        let described = response
            .read_container
            .get_or_insert_default()
            .container_data
            .insert(Default::default());
        described.set_state(State::from_str_name(replica.state.as_str_name()).unwrap());
        if request
            .get_block
            .is_some_and(|it| it.block_id.block_commit_sequence_id() > replica.length)
        {
            response.set_result(Code::UnknownBcsid);
        }
        Box::pin(std::future::ready(
            replica.is_up.then_some(response).ok_or_else(|| "down".to_owned()),
        ))
    }
}

/// The only command that the group receives is the finalization.
impl RaftGroup for Cluster {
    fn write(&self, _: Bytes) -> BoxFuture<'static, Result<RaftGroupReply, RaftGroupError>> {
        let mut world = self.0.lock();
        if !world.has_pipeline || world.quorum().is_none() {
            return Box::pin(std::future::pending());
        }
        world.is_final = true;
        let message = response(world.acknowledged).encode_to_vec().into();
        Box::pin(std::future::ready(Ok(RaftGroupReply {
            log_index: 0,
            message,
            commits: Vec::new(),
        })))
    }

    fn watch(
        &self,
        _: u64,
        _: WatchLevel,
    ) -> BoxFuture<'static, Result<Vec<(String, u64)>, RaftGroupError>> {
        Box::pin(std::future::pending())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Asker {
    Snapshot,
    JavaReader,
    ReaderWithoutScm,
    JavaRecovery,
    ExpiredLease,
}

fn clients(world: World) -> (SyncedLengths, Arc<Cluster>) {
    static SETTINGS: LazyLock<BlockSettings> =
        LazyLock::new(|| BlockSettings::load(&ozone_config::Configuration::default()).unwrap());
    let cluster = Arc::new(Cluster(Arc::new(world.into())));
    let address = hdds_client::addresses::HostPort { host: "scm".into(), port: 1 };
    let scm = ScmClient::new(vec![address], Default::default(), "om").over(cluster.clone());
    let datanodes = Datanodes::over(SETTINGS.clone(), cluster.clone());
    datanodes.install_raft_group(PIPELINE, cluster.clone());
    let locations = Arc::new(Locations::new(scm, 1, Duration::ZERO));
    (SyncedLengths { locations, datanodes, security: None }, cluster)
}

/// The location that a reader gets if SCM has stopped since the OM cached it.
async fn read_without_scm(lengths: &SyncedLengths, cluster: &Cluster) -> Option<KeyLocation> {
    let mut block = KeyLocation::default();
    lengths.locations.fill_blocks(vec![&mut block], false).await.ok()?;
    cluster.0.lock().is_scm_up = false;
    lengths.guard_reader(&mut block).await;
    cluster.0.lock().is_scm_up = true;
    Some(block)
}

/// The length that `asker` gets, unless its request fails.
async fn ask(asker: Asker, lengths: &SyncedLengths, cluster: &Cluster) -> Option<u64> {
    let mut block = KeyLocation { length: 1, ..KeyLocation::default() };
    match asker {
        Asker::ExpiredLease => {
            return lengths.finalize(&mut block, MEMBERS).await.ok().map(|()| block.length);
        }
        Asker::Snapshot => {
            let mut file = OpenFile { growing: Some(block), ..OpenFile::default() };
            return lengths.measure(&mut file).await.ok().and(file.growing).map(|it| it.length);
        }
        Asker::ReaderWithoutScm => block = read_without_scm(lengths, cluster).await?,
        Asker::JavaReader | Asker::JavaRecovery => lengths.guard(&mut block).await.ok()?,
    }
    let pipeline = block.pipeline.clone()?;
    if asker == Asker::JavaRecovery
        && pipeline.state() == PipelineState::PipelineOpen
        && let Ok(length) =
            finalize_in_pipeline(&lengths.datanodes, &lengths.authorized(&block).await).await
    {
        return length.map(|it| it.bytes);
    }
    // Any replica may respond first. One that lacks the BCSID rejects the request.
    let (world, bcsid) = (cluster.0.lock(), block.block_id.block_commit_sequence_id());
    let replicas = pipeline.members.iter().map(|member| world.replicas[index_of(member.uuid())]);
    replicas.filter(|it| it.is_up && it.length >= bcsid).map(|it| it.length).min()
}

#[tokio::test(start_paused = true)]
async fn no_length_lacks_an_acknowledged_hsync_and_a_recovery_fences_the_writer() {
    let mut served = BTreeSet::new();
    for seed in 0..SEEDS {
        let ((lengths, cluster), mut rng) = (clients(World::new()), StdRng::seed_from_u64(seed));
        for _ in 0..rng.random_range(0..60) {
            cluster.0.lock().step(&mut rng);
            cluster.0.lock().hsync();
        }
        cluster.0.lock().step(&mut rng);
        for asker in [
            Asker::Snapshot,
            Asker::ReaderWithoutScm,
            Asker::JavaReader,
            *[Asker::JavaRecovery, Asker::ExpiredLease].choose(&mut rng).unwrap(),
        ] {
            let Some(length) = ask(asker, &lengths, &cluster).await else { continue };
            let mut world = cluster.0.lock();
            assert_eq!(length, world.acknowledged, "seed {seed}: {asker:?} in {world:#?}");
            served.insert((asker, world.state));
            if asker >= Asker::JavaRecovery {
                world.replicas.iter_mut().for_each(|replica| replica.is_up = true);
                assert!(!world.hsync(), "seed {seed}: an hsync follows {asker:?} in {world:#?}");
            }
        }
    }
    // Without SCM, only a closed container gives a length.
    assert_eq!(served.len(), 4 * 4 + 1, "some never get a length: {served:?}");
}

#[tokio::test(start_paused = true)]
async fn without_scm_a_reader_soon_gets_the_replicas_that_are_closed_and_complete() {
    for (state, replicas, expected) in [
        (Closed, [(2, Closed, true); 3], &[0, 1, 2][..]),
        (Closed, [(1, QuasiClosed, true), (2, Closed, false), (2, Closed, true)], &[2]),
        (Closed, [(1, Closed, true), (2, Closed, true), (2, QuasiClosed, true)], &[1]),
        (QuasiClosed, [(1, QuasiClosed, true); 3], &[]),
        (Closed, [(1, QuasiClosed, true), (1, QuasiClosed, true), (2, Closed, false)], &[]),
    ] {
        let replicas = replicas.map(|(length, state, is_up)| Replica {
            length,
            state,
            origin: 0,
            is_up,
            reported: Some((length, state)),
        });
        let (lengths, cluster) =
            clients(World { replicas: replicas.into(), acknowledged: 2, state, ..World::new() });
        let began = tokio::time::Instant::now();
        let members = read_without_scm(&lengths, &cluster).await.unwrap().pipeline.unwrap().members;
        let found = BTreeSet::from_iter(members.iter().map(|it| index_of(it.uuid())));
        assert_eq!(Vec::from_iter(found), expected, "{replicas:?}");
        let limit = Duration::from_secs(if expected.is_empty() { 4 } else { 1 });
        assert!(began.elapsed() < limit, "{:?} for {replicas:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_does_not_wait_for_the_silent_one_of_two_closed_replicas() {
    let reported = Some((2, Closed));
    let replica = |origin| Replica { length: 2, state: Closed, origin, is_up: true, reported };
    for silent in [Some(0), Some(1)] {
        let replicas = vec![replica(0), replica(1)];
        let (lengths, cluster) =
            clients(World { replicas, acknowledged: 2, state: Closed, silent, ..World::new() });
        let length = ask(Asker::Snapshot, &lengths, &cluster);
        assert_eq!(tokio::time::timeout(Duration::from_secs(1), length).await, Ok(Some(2)));
    }
}

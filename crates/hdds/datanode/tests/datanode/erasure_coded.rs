//! The replicas of an rs-3-2 container on dispatchers without a network: writes, reconstruction, repair in place and scans.

use std::sync::Arc;

use bytes::Bytes;
use container_store::{Code, Container, NewContainer, PutBlock, ReplicaState};
use datanode::dispatch::Dispatcher;
use datanode::replication::Reconstruction;
use futures_util::future::BoxFuture;
use hdds_client::command::BlockCommands;
use hdds_client::{
    BlockLocation, BlockSettings, Datanodes, Node, Pipeline, StripeReader, StripeWriter, Transport,
    inventory,
};
use hdds_proto::convert;
use hdds_proto::datanode::container_data_proto::State;
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response,
    CreateContainerRequestProto, Type,
};
use hdds_proto::hdds::{
    DatanodeDetailsAndReplicaIndexProto, DatanodeDetailsProto, DeletedBlocksTransaction,
    ReconstructEcContainersCommandProto, ReplicationType,
};
use hdds_types::{BlockId, ContainerId, Ec, EcCodec, LocalId, PipelineId, ReplicationConfig};
use uuid::Uuid;

use crate::support::{CONTAINER, Disks, chunk};

const EC: Ec = Ec { codec: EcCodec::Rs, data: 3, parity: 2, chunk_bytes: 1024 };
const ID: ContainerId = ContainerId(CONTAINER as u64);
/// The length of each block, whose local id is its place here. The first has no cell on indexes 2 and 3.
const SIZES: [usize; 4] = [5, 3072, 7000, 9216];

/// A datanode with its replica index. Datanodes 1 to 5 are written to; 6 and 7 are free.
type Holder = (u32, u32);
const WRITTEN: [Holder; 5] = [(1, 1), (2, 2), (3, 3), (4, 4), (5, 5)];

struct Wire(Vec<Arc<Dispatcher>>);

impl Transport for Wire {
    fn exchange(
        &self,
        to: &Node,
        request: Request,
    ) -> BoxFuture<'static, Result<Response, String>> {
        let dispatcher = self.0.iter().find(|it| it.store.datanode() == to.uuid).unwrap().clone();
        Box::pin(async move { Ok(dispatcher.serve(request).await) })
    }
}

struct Group {
    wire: Arc<Wire>,
    _disks: Vec<Disks>,
}

fn uuid(number: u32) -> String {
    Uuid::from_u128(number.into()).to_string()
}

fn details(number: u32) -> DatanodeDetailsProto {
    DatanodeDetailsProto { uuid: Some(uuid(number)), ..Default::default() }
}

fn content(local: usize) -> Bytes {
    (0..SIZES[local]).map(|at| (at % 251 + local) as u8).collect()
}

fn commands(local: usize, (number, index): Holder) -> BlockCommands {
    let block = BlockId { container: ID, local: LocalId(local as u64), bcsid: 0 };
    BlockCommands { block, replica_index: index.cast_signed(), node: uuid(number), token: None }
}

fn location(local: usize, holders: &[Holder], length: usize) -> BlockLocation {
    let pipeline = Pipeline {
        id: PipelineId(Uuid::nil()),
        kind: ReplicationType::Ec,
        nodes: holders.iter().map(|it| Node::from_wire(&details(it.0)).unwrap()).collect(),
        order: Vec::new(),
        leader: None,
        replica_indexes: holders.iter().map(|it| it.1).collect(),
    };
    let (block, pipeline) = (commands(local, (0, 0)).block, Some(Arc::new(pipeline)));
    BlockLocation { block, offset: 0, length: length as u64, token: None, pipeline }
}

impl Group {
    fn empty() -> Self {
        let disks: Vec<_> = (0..7).map(|_| Disks::new()).collect();
        let started = disks.iter().zip(1..).map(|(it, n)| it.start_as(it.settings(), &uuid(n)));
        Self { wire: Arc::new(Wire(started.collect())), _disks: disks }
    }

    async fn written() -> Self {
        let group = Self::empty();
        for local in 0..SIZES.len() {
            let location = location(local, &WRITTEN, 1 << 20);
            let mut writer = StripeWriter::new(&group.datanodes(), &location, EC).unwrap();
            writer.write(content(local)).await.unwrap();
            writer.finish().await.unwrap();
        }
        (1..=5).for_each(|n| group.on(n).store.close_container(&group.replica(n)).unwrap());
        group
    }

    fn datanodes(&self) -> Datanodes {
        Datanodes::over(BlockSettings::default(), self.wire.clone())
    }

    fn on(&self, number: u32) -> &Arc<Dispatcher> {
        &self.wire.0[number as usize - 1]
    }

    fn replica(&self, number: u32) -> Arc<Container> {
        self.on(number).store.require(ID).unwrap()
    }

    fn file(&self, number: u32, local: usize) -> Option<Vec<u8>> {
        std::fs::read(self.replica(number).block_path(local as i64)).ok()
    }

    fn flip(&self, number: u32, local: usize, offset: usize) {
        let mut data = self.file(number, local).unwrap();
        data[offset] ^= 1;
        std::fs::write(self.replica(number).block_path(local as i64), data).unwrap();
    }

    /// A CLOSED replica as earlier releases left it: with these blocks of the datanode `like`, whatever its index.
    fn plant(&self, (number, index): Holder, like: u32, blocks: &[usize]) {
        let (store, source) = (&self.on(number).store, &self.on(like).store);
        let replica = store.create(ID, &NewContainer::open("", index)).unwrap();
        for local in blocks.iter().copied() {
            let id = commands(local, (like, like)).wire_id();
            let data = source.get_block(&self.replica(like), &id).unwrap();
            if let Some(file) = self.file(like, local) {
                std::fs::write(replica.block_path(id.local_id), file).unwrap();
            }
            store.put_block(&replica, PutBlock { data, eof: true, index: 0 }).unwrap();
        }
        store.close_container(&replica).unwrap();
    }

    async fn read(&self, local: usize, holders: &[Holder]) -> Option<Bytes> {
        let location = location(local, holders, SIZES[local]);
        let mut reader = StripeReader::new(&self.datanodes(), &location, EC, 0, u64::MAX).ok()?;
        let mut data = Vec::new();
        while let Some(piece) = reader.next().await.ok()? {
            data.extend_from_slice(&piece);
        }
        Some(data.into())
    }

    /// In place if the first target has a replica. UNHEALTHY replicas are the other sources.
    async fn rebuild(&self, targets: &[Holder], sources: &[Holder]) -> anyhow::Result<()> {
        self.rebuild_as_scm_sees(targets, sources, |it| self.replica(it).state().is_closed()).await
    }

    async fn rebuild_as_scm_sees(
        &self,
        targets: &[Holder],
        sources: &[Holder],
        is_healthy: impl Fn(u32) -> bool,
    ) -> anyhow::Result<()> {
        let store = self.on(targets[0].0).store.clone();
        let listed = |healthy: bool| {
            let chosen = sources.iter().filter(|it| is_healthy(it.0) == healthy);
            let wire = |(number, index): &Holder| DatanodeDetailsAndReplicaIndexProto {
                datanode_details: details(*number),
                replica_index: index.cast_signed(),
            };
            chosen.map(wire).collect()
        };
        let command = ReconstructEcContainersCommandProto {
            container_id: CONTAINER,
            sources: listed(true),
            other_sources: listed(false),
            targets: targets.iter().map(|it| details(it.0)).collect(),
            missing_container_indexes: targets.iter().map(|it| it.1 as u8).collect(),
            ec_replication_config: convert::replication_proto(ReplicationConfig::Ec(EC)).2.unwrap(),
            in_place: Some(store.get(ID).is_some()),
            ..Default::default()
        };
        Reconstruction::new(&command, store, self.datanodes())?.run(&mut 0).await
    }

    /// The replica on a datanode is CLOSED, and holds what was written to its index.
    fn assert_whole(&self, (number, index): Holder) {
        let replica = self.replica(number);
        assert_eq!((replica.state(), replica.blocks()), (ReplicaState::Closed, SIZES.len() as i64));
        let row = |number: u32, local| {
            let id = commands(local, (number, index)).wire_id();
            self.on(number).store.get_block(&self.replica(number), &id).unwrap()
        };
        (0..SIZES.len()).for_each(|local| assert_eq!(row(number, local), row(index, local)));
        let scanned = self.on(number).store.scan_data(&replica, &|_| true).unwrap();
        assert_eq!(scanned, container_store::Scanned::Sound);
    }
}

#[tokio::test]
async fn a_rejected_write_leaves_nothing_and_cells_go_only_to_their_index() {
    let group = Group::empty();
    let cell = |to, offset, data: &'static [u8]| {
        commands(0, to).write_cell(chunk(0, offset, b"hello"), Bytes::from_static(data))
    };
    let commit = || commands(0, (1, 1)).put_group_block(vec![chunk(0, 0, b"hello")], 5, true);
    let rejected = [
        (cell((7, 1), 0, b"hello"), Code::InvalidArgument),
        (cell((1, 1), 1024, b"hello"), Code::ContainerNotFound),
        (commit(), Code::ContainerNotFound),
        (cell((1, 1), 0, b"jello"), Code::ChecksumMismatch),
        (commit(), Code::UnableToFindChunk),
    ];
    for (request, code) in rejected {
        assert_eq!(group.on(1).serve(request).await.result(), code);
        assert!(group.on(1).store.get(ID).is_none(), "{code:?}");
    }
    let (replica_index, state) = (Some(2), Some(State::Recovering.into()));
    let create = CreateContainerRequestProto { replica_index, state, ..Default::default() };
    let envelope = inventory::command(Type::CreateContainer, CONTAINER, &uuid(1), None);
    let create = Request { create_container: Some(Box::new(create)), ..envelope };
    let held = group.on(1).store.reserve(ID, &NewContainer::open("", 1)).unwrap();
    assert_eq!(group.on(1).serve(create.clone()).await.result(), Code::ContainerExists);
    drop(held);
    group.on(1).store.release(ID);
    assert_eq!(group.on(1).serve(create).await.result(), Code::Success);
    assert_eq!(
        group.on(1).serve(cell((1, 1), 0, b"hello")).await.result(),
        Code::ContainerNotFound
    );
    let replica = group.replica(1);
    assert_eq!((replica.state(), replica.replica_index()), (ReplicaState::Recovering, 2));
    assert_eq!(group.file(1, 0), None);
}

#[tokio::test]
async fn empty_and_partial_replicas_get_their_blocks_but_not_the_deleted_ones() {
    let group = Group::written().await;
    group.plant((6, 1), 1, &[]);
    group.plant((7, 2), 2, &[2]);
    group.rebuild(&[(6, 1)], &[(7, 2), (3, 3), (4, 4), (5, 5)]).await.unwrap();
    group.rebuild(&[(7, 2)], &[(6, 1), (3, 3), (4, 4)]).await.unwrap();
    group.assert_whole((6, 1));
    group.assert_whole((7, 2));

    let local_id = vec![0];
    let deletion = DeletedBlocksTransaction {
        tx_id: 1,
        container_id: CONTAINER,
        local_id,
        ..Default::default()
    };
    group.on(1).store.accept_deletion(&deletion).unwrap();
    group.on(1).store.delete_blocks(&|_| true);
    group.rebuild(&[(1, 1)], &WRITTEN[1..]).await.unwrap();
    group.rebuild(&[(5, 5)], &WRITTEN[..4]).await.unwrap();
    group.on(5).store.delete_blocks(&|_| true);
    assert_eq!([1, 5].map(|number| group.replica(number).blocks()), [3, 3]);
}

#[tokio::test]
async fn cells_under_another_index_are_never_served_as_its_own_and_are_repaired() {
    let group = Group::written().await;
    group.plant((6, 1), 2, &[0, 1, 2, 3]);
    group.plant((7, 2), 1, &[0, 1, 2, 3]);
    assert_eq!(group.read(3, &[(6, 1), (7, 2), (3, 3), (4, 4), (5, 5)]).await, Some(content(3)));
    assert_eq!(group.read(3, &[(6, 1), (7, 2), (3, 3)]).await, None);
    for number in [6, 7] {
        group.on(number).store.verify_replica_index(&group.replica(number)).unwrap();
        assert_eq!(group.replica(number).state(), ReplicaState::Unhealthy);
    }
    // With only two others, the misplaced cells are needed.
    group.rebuild(&[(6, 1)], &[(7, 2), (4, 4), (5, 5)]).await.unwrap();
    group.rebuild(&[(7, 2)], &[(6, 1), (4, 4), (5, 5)]).await.unwrap();
    group.assert_whole((6, 1));
    group.assert_whole((7, 2));
}

#[tokio::test]
async fn a_reader_has_corrupt_replicas_found_and_they_are_repaired_cell_by_cell() {
    let group = Group::written().await;
    let left = [(1, 1), (2, 2), (4, 4), (5, 5)];
    // One block, so that no three replicas have it whole.
    group.flip(1, 3, 10);
    group.flip(2, 3, 2000);
    assert_eq!(group.read(3, &left).await, Some(content(3)));
    // A false report has no consequence.
    group.on(4).serve(commands(3, (4, 4)).report_corrupt(0)).await;
    let state = |(number, _)| {
        group.on(number).verify_reported_chunks();
        group.replica(number).state()
    };
    assert_eq!(state((1, 1)), ReplicaState::Unhealthy);
    assert_eq!(state((2, 2)), ReplicaState::Unhealthy);
    assert_eq!(state((4, 4)), ReplicaState::Closed);
    group.rebuild(&[(6, 3)], &left).await.unwrap();
    group.assert_whole((6, 3));
    group.rebuild(&[(1, 1)], &left[1..]).await.unwrap();
    group.assert_whole((1, 1));
    assert_eq!(group.read(3, &[(1, 1), (4, 4), (6, 3)]).await, Some(content(3)));
}

#[tokio::test]
async fn an_undecodable_block_is_recorded_and_the_rest_is_rebuilt() {
    let group = Group::written().await;
    group.flip(4, 2, 1500);
    group.rebuild(&[(6, 1), (7, 2)], &WRITTEN[2..]).await.unwrap_err();
    assert!(group.on(7).store.get(ID).is_none());
    let replica = group.replica(6);
    let report = container_store::report::replica(&replica).unwrap();
    assert_eq!((replica.state(), replica.blocks()), (ReplicaState::Unhealthy, 3));
    assert_eq!(report.undecodable_blocks, Some(1));
    assert_eq!(replica.descriptor().metadata["undecodableBlocks"], "2");
    assert_eq!(group.file(6, 2), None);
    assert_eq!(group.read(3, &[(6, 1), (3, 3), (5, 5)]).await, Some(content(3)));

    // A datanode returns.
    group.rebuild(&[(6, 1)], &WRITTEN[1..]).await.unwrap();
    group.assert_whole((6, 1));
    assert!(replica.descriptor().metadata.is_empty());
}

#[tokio::test]
async fn the_remains_of_a_reconstruction_are_not_closed_without_other_replicas() {
    let group = Group::written().await;
    group.plant((6, 1), 1, &[0]);
    group.on(6).store.mark_unhealthy(&group.replica(6), "interrupted").unwrap();
    group.rebuild(&[(6, 1)], &[]).await.unwrap_err();
    assert_eq!(group.replica(6).state(), ReplicaState::Unhealthy);
}

#[tokio::test]
async fn a_replica_that_scm_still_takes_for_healthy_does_not_make_orphans_of_the_blocks_it_lacks() {
    let group = Group::written().await;
    group.plant((6, 2), 2, &[]);
    // Two sources decode only the block with a single cell.
    group.rebuild(&[(6, 2)], &[(1, 1), (5, 5)]).await.unwrap();
    assert_eq!((group.replica(6).state(), group.replica(6).blocks()), (ReplicaState::Unhealthy, 1));

    group.rebuild_as_scm_sees(&[(7, 4)], &[(1, 1), (6, 2), (5, 5)], |_| true).await.unwrap();
    let report = container_store::report::replica(&group.replica(7)).unwrap();
    assert_eq!((report.state().as_str_name(), report.undecodable_blocks), ("UNHEALTHY", Some(3)));
}

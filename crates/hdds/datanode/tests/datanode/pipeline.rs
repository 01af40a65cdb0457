//! A pipeline's state machine without Raft: what it logs, and that applying twice is applying once.

use std::sync::Arc;

use bytes::Bytes;
use container_store::{Code, ReplicaState, tables};
use datanode::dispatch::Dispatcher;
use datanode::pipeline::{Pipelines, message};
use hdds_proto::datanode::{
    CloseContainerRequestProto, ContainerCommandRequestProto as Request,
    ContainerCommandResponseProto as Response, Type,
};
use hdds_types::{ContainerId, DatanodeId};
use multiraft::{Committed, StateMachine, StateMachines, TermIndex, Transaction};
use prost::Message;
use ratis_proto::common::{StateMachineEntryProto, StateMachineLogEntryProto};
use uuid::Uuid;

use crate::support::*;

pub const GROUP: Uuid = Uuid::from_u128(0x1234);

pub fn open(disks: &Disks, dn: &Arc<Dispatcher>) -> Arc<dyn StateMachine> {
    let pipelines = Pipelines::new(DatanodeId::random(), dn.clone(), disks.outbox.clone());
    let directory = disks.path().join("sm");
    std::fs::create_dir_all(&directory).unwrap();
    pipelines.open(GROUP, &directory).unwrap()
}

pub fn close() -> Request {
    let mut request = request(Type::CloseContainer);
    request.close_container = Some(Box::new(CloseContainerRequestProto {}));
    request
}

/// As a client sends it: bulk apart.
pub fn to_message(mut request: Request) -> Bytes {
    let mut bulk = Bytes::new();
    if let Some(write) = &mut request.write_chunk {
        bulk = write.data.take().unwrap_or_default();
    }
    if let Some(small) = &mut request.put_small_file {
        bulk = std::mem::take(&mut small.data);
    }
    message::encode(&request, &bulk)
}

pub fn at(index: u64) -> TermIndex {
    TermIndex { term: 1, index }
}

pub fn entry(log: &Bytes) -> StateMachineLogEntryProto {
    StateMachineLogEntryProto { log_data: log.clone(), ..Default::default() }
}

/// Proposes, appends and applies; keeps the log.
pub async fn run(
    machine: &Arc<dyn StateMachine>,
    log: &mut Vec<Bytes>,
    request: Request,
) -> Response {
    let Transaction { log: data, bulk, context } =
        machine.prepare(to_message(request), None).unwrap();
    let index = log.len() as u64;
    let entry = entry(&data);
    if let Some(bulk) = bulk {
        machine.write_bulk(at(index), &entry, bulk).await.unwrap();
    }
    log.push(data);
    let committed = Committed { at: at(index), entry, context };
    let reply = machine.apply(vec![committed]).remove(0).unwrap();
    Response::decode(reply).unwrap()
}

pub fn replay(machine: &Arc<dyn StateMachine>, log: &[Bytes]) -> Vec<Code> {
    let first = machine.durable().map_or(0, |at| at.index + 1);
    let entries = log.iter().zip(0..).skip(first as usize);
    let entries = entries
        .map(|(data, index)| Committed { at: at(index), entry: entry(data), context: None })
        .collect();
    let decode = |reply: Result<Bytes, _>| Response::decode(reply.unwrap()).unwrap().result();
    machine.apply(entries).into_iter().map(decode).collect()
}

#[tokio::test]
async fn log_entries_have_no_bulk_and_no_token_but_their_pipeline() {
    let disks = Disks::new();
    let dn = disks.start();
    let machine = open(&disks, &dn);
    let mut write = write_chunk(1, 0, b"hello");
    write.encoded_token = Some("secret".to_owned());
    let made = machine.prepare(to_message(write), None).unwrap();
    assert_eq!(made.bulk.as_deref(), Some(&b"hello"[..]));
    let logged = Request::decode(made.log).unwrap();
    assert_eq!(logged.encoded_token, None);
    assert_eq!(logged.pipeline_id, Some(GROUP.to_string()));
    assert_eq!(logged.write_chunk.unwrap().data, None);

    let small = machine.prepare(to_message(put_small_file(2, b"small")), None).unwrap();
    assert_eq!(small.bulk, None);
    let logged = Request::decode(small.log).unwrap();
    assert_eq!(logged.put_small_file.unwrap().data, b"small"[..]);

    let empty = machine.prepare(to_message(write_chunk(1, 0, b"")), None);
    assert!(empty.is_err(), "a chunk without bytes");
    assert!(machine.prepare(Bytes::from_static(b"\0\0"), None).is_err());
}

#[tokio::test]
async fn a_write_that_was_corrupted_in_transit_enters_no_log_and_can_be_sent_again() {
    let disks = Disks::new();
    let (dn, mut log) = (disks.start(), Vec::new());
    let machine = open(&disks, &dn);
    let (write, put) = (write_chunk(1, 0, b"hello"), put_block(1, vec![chunk(1, 0, b"hello")]));
    let mut corrupted = write.clone();
    corrupted.write_chunk.as_mut().unwrap().data = Some(Bytes::from_static(b"jello"));
    let rejection = |request| machine.prepare(to_message(request), None).err().unwrap().message;
    assert!(rejection(corrupted).contains("corrupted in transit"));
    assert!(rejection(put.clone()).contains("its chunk at offset 0 was rejected"));

    let logged = machine.prepare(to_message(write.clone()), None).unwrap().log;
    let received = |log_data: &[u8], data: &'static [u8]| {
        let bulk = StateMachineEntryProto { state_machine_data: data.into(), ..Default::default() };
        let entry = entry(&Bytes::copy_from_slice(log_data));
        machine.verify_received(&StateMachineLogEntryProto {
            state_machine_entry: Some(bulk),
            ..entry
        })
    };
    assert!(received(&logged, b"hello").is_ok() && received(&logged, b"jello").is_err());
    let mut moved = Request::decode(logged).unwrap();
    moved.write_chunk.as_mut().unwrap().chunk_data.as_mut().unwrap().offset = 4;
    assert!(received(&moved.encode_to_vec(), b"hello").is_err());

    for request in [write, put] {
        assert_eq!(run(&machine, &mut log, request).await.result(), Code::Success);
    }
}

#[tokio::test]
async fn a_chunk_list_without_a_checksum_must_have_the_chunks_that_were_written() {
    let disks = Disks::new();
    let (dn, mut log) = (disks.start(), Vec::new());
    let machine = open(&disks, &dn);
    let of_java = |request| Request { description_checksum: None, ..request };
    let [first, second] = [chunk(1, 0, b"hello"), chunk(1, 5, b"world")];
    for (offset, data) in [(0, b"hello"), (5, b"world")] {
        run(&machine, &mut log, of_java(write_chunk(1, offset, data))).await;
    }
    for changed in [chunk(1, 5, b"wurld"), chunk(1, 5, b"worl"), chunk(1, 4, b"world")] {
        let put = to_message(of_java(put_block(1, vec![first.clone(), changed])));
        assert!(machine.prepare(put, None).err().unwrap().message.contains("corrupted in transit"));
    }
    for chunks in [vec![first.clone()], vec![first, second]] {
        assert_eq!(
            run(&machine, &mut log, of_java(put_block(1, chunks))).await.result(),
            Code::Success
        );
    }
}

#[tokio::test]
async fn applying_the_log_again_changes_nothing() {
    let disks = Disks::new();
    let mut log = Vec::new();
    {
        let dn = disks.start();
        let machine = open(&disks, &dn);
        for local_id in 1..=3 {
            run(&machine, &mut log, write_chunk(local_id, 0, b"12345")).await;
            let chunks = vec![chunk(local_id, 0, b"12345")];
            let response = run(&machine, &mut log, put_block(local_id, chunks)).await;
            let committed = response.put_block.unwrap().committed_block_length;
            let index = log.len() as u64 - 1;
            assert_eq!(committed.block_id.block_commit_sequence_id, Some(index));
        }
        run(&machine, &mut log, put_small_file(4, b"small")).await;
        assert_eq!(machine.take_snapshot().unwrap(), Some(at(6)));
        let mut write = write_chunk(5, 0, b"with put");
        write.write_chunk.as_mut().unwrap().block = Some(put(5, vec![chunk(5, 0, b"with put")]));
        run(&machine, &mut log, write).await;
    }
    let check = |dn: &Dispatcher| {
        let container = dn.store.get(ContainerId(CONTAINER as u64)).unwrap();
        assert_eq!((container.blocks(), container.bcsid()), (5, 7));
        assert_eq!(container.bytes_used(), 28);
        assert_eq!(container.state(), ReplicaState::Open);
    };
    let dn = disks.start();
    check(&dn);
    let machine = open(&disks, &dn);
    assert_eq!(machine.durable(), Some(at(6)));
    assert_eq!(replay(&machine, &log), [Code::Success]);
    check(&dn);
    // Even from the very beginning.
    std::fs::remove_dir_all(disks.path().join("sm")).unwrap();
    let machine = open(&disks, &dn);
    assert_eq!(machine.durable(), None);
    assert!(replay(&machine, &log).iter().all(|code| *code == Code::Success));
    check(&dn);
    let pipeline_actions = disks.mail().pipeline_actions;
    assert!(pipeline_actions.is_empty(), "{pipeline_actions:?}");
}

#[tokio::test]
async fn writes_to_a_closing_container_are_rejected_before_the_log_and_answered_after_it() {
    let disks = Disks::new();
    let dn = disks.start();
    let machine = open(&disks, &dn);
    let mut log = Vec::new();
    run(&machine, &mut log, write_chunk(1, 0, b"12345")).await;
    let late = machine.prepare(to_message(put_block(1, vec![chunk(1, 0, b"12345")])), None);
    let late = late.unwrap();
    run(&machine, &mut log, close()).await;
    let rejected = machine.prepare(to_message(write_chunk(2, 0, b"x")), None).err().unwrap();
    assert!(rejected.class.ends_with("ContainerNotOpenException"), "{}", rejected.class);
    // It was in the log already when the container closed: an answer, not a failure.
    let entry = entry(&late.log);
    let committed = Committed { at: at(9), entry, context: None };
    let reply = machine.apply(vec![committed]).remove(0).unwrap();
    assert_eq!(Response::decode(reply).unwrap().result(), Code::ClosedContainerIo);
    assert!(disks.mail().pipeline_actions.is_empty());
}

#[tokio::test]
async fn an_entry_that_cannot_be_applied_puts_the_pipeline_in_doubt() {
    let disks = Disks::new();
    let dn = disks.start();
    let machine = open(&disks, &dn);
    let mut log = Vec::new();
    run(&machine, &mut log, write_chunk(1, 0, b"12345")).await;
    // A block whose file was never written here.
    let put = machine.prepare(to_message(put_block(2, vec![chunk(2, 0, b"12345")])), None);
    let committed = Committed { at: at(1), entry: entry(&put.unwrap().log), context: None };
    assert!(machine.apply(vec![committed]).remove(0).is_err());
    assert!(machine.take_snapshot().is_err());
    let container = dn.store.get(ContainerId(CONTAINER as u64)).unwrap();
    assert_eq!(container.state(), ReplicaState::Unhealthy);
    let mail = disks.mail();
    assert_eq!((mail.pipeline_actions.len(), mail.container_actions.len()), (1, 1));
}

#[tokio::test]
async fn bulk_is_read_back_for_a_slow_follower() {
    let disks = Disks::new();
    let dn = disks.start();
    let machine = open(&disks, &dn);
    let mut log = Vec::new();
    run(&machine, &mut log, write_chunk(1, 0, b"hello")).await;
    run(&machine, &mut log, write_chunk(1, 5, b"world")).await;
    let bulk = machine.read_bulk(at(1), &entry(&log[1])).await.unwrap();
    assert_eq!(bulk, b"world"[..]);
    let read = to_message(get_block(1, 0));
    let reply = Response::decode(machine.query(read).await.unwrap()).unwrap();
    assert_eq!(reply.result(), Code::NoSuchBlock);
}

#[tokio::test]
async fn corrupt_bulk_is_not_passed_on_to_a_slow_follower() {
    let disks = Disks::new();
    let dn = disks.start();
    let machine = open(&disks, &dn);
    let mut log = Vec::new();
    run(&machine, &mut log, write_chunk(1, 0, b"hello")).await;
    let container = dn.store.get(ContainerId(CONTAINER as u64)).unwrap();
    std::fs::write(container.dir().join("chunks/1.block"), b"hellp").unwrap();
    let error = machine.read_bulk(at(0), &entry(&log[0])).await.unwrap_err();
    assert!(error.message.contains("checksum"), "{}", error.message);
    assert_eq!(container.state(), ReplicaState::Unhealthy);
    let mail = disks.mail();
    assert_eq!((mail.pipeline_actions.len(), mail.container_actions.len()), (1, 1));
}

#[tokio::test]
async fn a_container_that_is_behind_its_pipelines_snapshot_is_unhealthy() {
    let disks = Disks::new();
    let mut log = Vec::new();
    let id = ContainerId(CONTAINER as u64);
    {
        let dn = disks.start();
        let machine = open(&disks, &dn);
        for local_id in 1..=3 {
            run(&machine, &mut log, put_small_file(local_id, b"12345")).await;
        }
        let at = machine.take_snapshot().unwrap().unwrap();
        assert_eq!(dn.store.get(id).unwrap().bcsid(), at.index);
        // A power cut took the newest rows.
        let mut lost = ozone_db::Batch::default();
        let key = tables::key(id, tables::BCSID);
        lost.put(tables::METADATA, key, tables::counter(at.index as i64 - 1));
        let container = dn.store.get(id).unwrap();
        container.volume().database().write(lost, ozone_db::Durability::Logged).unwrap();
    }
    let dn = disks.start();
    assert_eq!(dn.store.get(id).unwrap().state(), ReplicaState::Open);
    open(&disks, &dn);
    assert_eq!(dn.store.get(id).unwrap().state(), ReplicaState::Unhealthy);
}

/// The message that writes and commits a block.
fn whole_block(local_id: i64, data: &[u8], marks: &[&str]) -> Bytes {
    let mut commit = put(local_id, vec![chunk(local_id, 0, data)]);
    commit.eof = Some(true);
    let mark = |key: &&str| hdds_proto::datanode::KeyValue { key: (*key).to_owned(), value: None };
    commit.block_data.metadata.extend(marks.iter().map(mark));
    let mut request = write_chunk(local_id, 0, data);
    request.write_chunk.as_mut().unwrap().block = Some(commit);
    to_message(request)
}

/// Applies data and commit of a block in one entry, whose index is the block's number.
fn apply_small(machine: &Arc<dyn StateMachine>, local_id: i64, data: &[u8], marks: &[&str]) {
    let made = machine.prepare(whole_block(local_id, data, marks), None).unwrap();
    let bulk =
        StateMachineEntryProto { state_machine_data: made.bulk.unwrap(), ..Default::default() };
    let entry = StateMachineLogEntryProto { state_machine_entry: Some(bulk), ..entry(&made.log) };
    assert!(machine.keeps_bulk(at(local_id.unsigned_abs()), &entry));
    let committed = Committed { at: at(local_id.unsigned_abs()), entry, context: None };
    let reply = machine.apply(vec![committed]).remove(0).unwrap();
    assert_eq!(Response::decode(reply).unwrap().result(), Code::Success);
}

fn assert_stored(dn: &Dispatcher, local_id: i64, data: &[u8]) {
    let container = dn.store.get(ContainerId(CONTAINER.unsigned_abs())).unwrap();
    assert_eq!(dn.store.read_chunk(&container, local_id, 0, data.len() as u64).unwrap(), data);
}

#[test]
fn a_whole_block_may_be_repeated_but_not_replaced_by_other_data() {
    let disks = Disks::new();
    let machine = open(&disks, &disks.start());
    apply_small(&machine, 1, b"first", &[]);
    assert!(machine.prepare(whole_block(1, b"first", &[]), None).is_ok());
    for other in [&b"other"[..], b"longer"] {
        let error = machine.prepare(whole_block(1, other, &[]), None).err().unwrap();
        assert!(error.message.contains("is committed with other data"), "{}", error.message);
    }
}

#[test]
fn a_small_block_with_an_incremental_list_of_chunks_can_be_read() {
    let disks = Disks::new();
    let dn = disks.start();
    dn.store.pack_small_blocks(true);
    apply_small(&open(&disks, &dn), 1, b"as HBase writes", &["incremental"]);
    assert_stored(&dn, 1, b"as HBase writes");
}

#[test]
fn small_blocks_come_back_from_the_log_when_a_power_cut_left_only_their_rows() {
    let blocks: [(i64, &[u8]); 3] = [(1, b"first"), (2, b"second"), (3, b"after the cut")];
    for (packed, left) in [(true, None), (true, Some(18)), (false, None), (false, Some(2))] {
        let disks = Disks::new();
        let write = |blocks: &[(i64, &[u8])]| {
            let dn = disks.start();
            dn.store.pack_small_blocks(packed);
            let machine = open(&disks, &dn);
            blocks.iter().for_each(|(local_id, data)| apply_small(&machine, *local_id, data, &[]));
            dn
        };
        let chunks = write(&blocks[..2]).store.containers()[0].dir().join("chunks");
        for file in std::fs::read_dir(chunks).unwrap() {
            let path = file.unwrap().path();
            match left {
                Some(bytes) => std::fs::write(path, vec![0; bytes]).unwrap(),
                None => std::fs::remove_file(path).unwrap(),
            }
        }
        let dn = write(&blocks);
        blocks.iter().for_each(|(local_id, data)| assert_stored(&dn, *local_id, data));
    }
}

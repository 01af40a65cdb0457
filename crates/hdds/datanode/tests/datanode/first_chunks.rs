//! Short first chunks whose PutBlock comes separately, with a power cut or a snapshot at every point.

use std::sync::Arc;

use bytes::Bytes;
use container_store::Code;
use datanode::dispatch::Dispatcher;
use hdds_proto::datanode::{
    ChunkInfo, ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response,
    FinalizeBlockRequestProto, KeyValue, Type,
};
use hdds_types::{ContainerId, SMALL_BLOCK_BYTES_MAX};
use multiraft::{Committed, StateMachine};
use prost::Message;
use ratis_proto::common::{StateMachineEntryProto, StateMachineLogEntryProto};

use crate::pipeline::{at, entry, open, to_message};
use crate::support::*;

const ID: ContainerId = ContainerId(CONTAINER.unsigned_abs());
const BLOCK: i64 = 7;

/// A member of a pipeline, without Raft.
struct Member {
    dn: Arc<Dispatcher>,
    machine: Arc<dyn StateMachine>,
    /// The entry at index 1 and those after it.
    log: Vec<StateMachineLogEntryProto>,
    applied: usize,
}

impl Member {
    fn start(disks: &Disks, log: Vec<StateMachineLogEntryProto>, packs: bool) -> Self {
        let dn = disks.start();
        dn.store.pack_small_blocks(packs);
        let machine = open(disks, &dn);
        let applied = machine.durable().map_or(0, |at| at.index as usize);
        log.iter().zip(1..).skip(applied).for_each(|(it, index)| machine.recover(at(index), it));
        Self { dn, machine, log, applied }
    }

    async fn append(&mut self, request: Request) {
        let made = self.machine.prepare(to_message(request), None).unwrap();
        let (mut entry, at) = (entry(&made.log), at(self.log.len() as u64 + 1));
        if let Some(bulk) = made.bulk {
            let state_machine_data = bulk.clone();
            entry.state_machine_entry =
                Some(StateMachineEntryProto { state_machine_data, ..Default::default() });
            if !self.machine.keeps_bulk(at, &entry) {
                self.machine.write_bulk(at, &entry, bulk).await.unwrap();
                entry.state_machine_entry = Some(StateMachineEntryProto::default());
            }
        }
        self.log.push(entry);
    }

    /// Applies the entries up to an index as one batch.
    fn apply(&mut self, index: usize) {
        let entries = self.log[..index].iter().cloned().zip(1..).skip(self.applied);
        let entries =
            entries.map(|(entry, index)| Committed { at: at(index), entry, context: None });
        for reply in self.machine.apply(entries.collect()) {
            let response = Response::decode(reply.unwrap()).unwrap();
            assert_eq!(response.result(), Code::Success, "{response:?}");
        }
        self.applied = self.applied.max(index);
    }

    fn files(&self) -> Vec<String> {
        let chunks = self.dn.store.get(ID).unwrap().dir().join("chunks");
        let name = |file: std::fs::DirEntry| file.file_name().into_string().unwrap();
        std::fs::read_dir(chunks).unwrap().map(|file| name(file.unwrap())).collect()
    }

    fn content(&self) -> Vec<u8> {
        let (store, container) = (&self.dn.store, self.dn.store.get(ID).unwrap());
        let block = store.get_block(&container, &block_id(BLOCK, 0)).unwrap();
        let read = |it: &ChunkInfo| store.read_chunk(&container, BLOCK, it.offset, it.len).unwrap();
        block.chunks.iter().flat_map(read).collect()
    }
}

fn write(offset: u64, data: &[u8]) -> Request {
    write_chunk(BLOCK, offset, data)
}

fn commit(eof: bool, chunks: &[(u64, &[u8])]) -> Request {
    let chunks = chunks.iter().map(|(offset, data)| chunk(BLOCK, *offset, data));
    let mut request = put_block(BLOCK, chunks.collect());
    request.put_block.as_mut().unwrap().eof = Some(eof);
    request
}

/// Without this checksum, a chunk list must repeat the chunks that were written.
fn described(request: Request) -> Request {
    Request { description_checksum: chunk_checksum::description_checksum(&request), ..request }
}

fn incremental(eof: bool, chunks: &[(u64, &[u8])]) -> Request {
    let mut request = commit(eof, chunks);
    let mark = KeyValue { key: "incremental".to_owned(), value: None };
    request.put_block.as_mut().unwrap().block_data.metadata.push(mark);
    request
}

/// Requests, and what the block holds after them.
fn writers() -> Vec<(&'static str, Vec<Request>, Vec<u8>)> {
    let (long, both): (_, &[(u64, &[u8])]) =
        (vec![9; SMALL_BLOCK_BYTES_MAX + 1], &[(0, b"one"), (3, b"two")]);
    let (one, two, end) =
        (|| write(0, b"one"), || write(3, b"two"), || commit(true, &[(0, b"one")]));
    let (short, grown) = (|| b"one".to_vec(), || b"onetwo".to_vec());
    vec![
        ("plain", vec![one(), end()], short()),
        ("repeated", vec![one(), end(), one(), end(), end()], short()),
        ("rewritten", vec![write(0, b"old"), commit(true, &[(0, b"old")]), one(), end()], short()),
        (
            "rewritten at length",
            vec![one(), write(0, &long), commit(true, &[(0, &long)])],
            long.clone(),
        ),
        (
            "overlapped",
            vec![one(), write(1, b"ther"), described(commit(true, &[(0, b"other")]))],
            b"other".to_vec(),
        ),
        ("hsynced", vec![one(), commit(false, &both[..1]), two(), commit(true, both)], grown()),
        ("grown after its end", vec![one(), end(), two(), commit(true, both)], grown()),
        (
            "incremental",
            vec![
                one(),
                incremental(true, &both[..1]),
                incremental(true, &[]),
                two(),
                incremental(true, &both[1..]),
            ],
            grown(),
        ),
    ]
}

#[tokio::test]
async fn a_block_is_whole_wherever_a_power_cut_or_a_snapshot_falls() {
    for (name, requests, content) in writers() {
        let points = (1..=requests.len()).flat_map(|point| (0..4).map(move |way| (point, way)));
        for (point, way) in points {
            let (has_snapshot, appends_ahead) = (way & 1 == 1, way & 2 == 2);
            println!("{name}: after entry {point}, snapshot {has_snapshot}, ahead {appends_ahead}");
            let disks = Disks::new();
            let mut member = Member::start(&disks, Vec::new(), true);
            for (request, index) in requests.iter().zip(1..) {
                if index <= point || appends_ahead {
                    member.append(request.clone()).await;
                }
                if !appends_ahead {
                    member.apply(member.log.len());
                }
            }
            member.apply(point);
            if has_snapshot {
                member.machine.take_snapshot().unwrap();
            } else {
                // The rows survive, and the pack does not.
                let pack = member.dn.store.get(ID).unwrap().dir().join("chunks/0.pack");
                if pack.exists() {
                    std::fs::write(pack, []).unwrap();
                }
            }
            let log = std::mem::take(&mut member.log);
            drop(member);

            let mut member = Member::start(&disks, log, point % 2 == 0);
            for request in &requests[member.log.len()..] {
                member.append(request.clone()).await;
            }
            member.apply(1);
            member.machine.take_snapshot().unwrap();
            member.apply(requests.len());
            assert!(member.content() == content);
        }
    }
}

#[tokio::test]
async fn a_block_that_ends_with_its_first_chunk_gets_no_file_unless_packing_is_off() {
    for (packs, file) in [(true, "0.pack"), (false, "7.block")] {
        for (_, requests, content) in writers().into_iter().take(3) {
            let disks = Disks::new();
            let mut member = Member::start(&disks, Vec::new(), packs);
            for request in &requests {
                member.append(request.clone()).await;
            }
            let kept = &member.log[0].state_machine_entry.as_ref().unwrap().state_machine_data;
            assert_eq!(!kept.is_empty(), packs);
            member.apply(requests.len());
            member.machine.take_snapshot().unwrap();
            assert_eq!((member.files(), member.content()), (vec![file.to_owned()], content));
        }
    }
}

#[tokio::test]
async fn a_chunk_without_a_commit_can_be_read_and_is_deleted_with_the_close() {
    let disks = Disks::new();
    let mut member = Member::start(&disks, Vec::new(), true);
    member.append(write(0, b"one")).await;
    member.append(write_chunk(8, 0, b"abandoned")).await;
    member.append(write_chunk(9, 0, b"truncated")).await;
    member.machine.truncate(3);
    member.apply(2);
    assert!(member.files().is_empty());
    let read = member.dn.serve(read_chunk(BLOCK, chunk(BLOCK, 0, b"one"), None)).await;
    assert_eq!(read.result(), Code::Success, "{read:?}");
    member.machine.stopping();
    assert_eq!(member.files().len(), 2, "other versions look for files");

    let (store, container) = (&member.dn.store, member.dn.store.get(ID).unwrap());
    store.close_container(&container).unwrap();
    store.delete_blocks(&|_| true);
    assert_eq!((member.files().len(), container.bytes_used()), (0, 0));
}

#[tokio::test]
async fn a_file_that_a_power_cut_tore_beside_the_pack_is_written_again() {
    let disks = Disks::new();
    let mut member = Member::start(&disks, Vec::new(), true);
    member.append(write(0, b"one")).await;
    member.append(commit(true, &[(0, b"one")])).await;
    member.apply(2);
    // The next chunk had begun the file, and its entry was not logged.
    std::fs::write(member.dn.store.get(ID).unwrap().block_path(BLOCK), [0; 3]).unwrap();
    let log = std::mem::take(&mut member.log);
    drop(member);

    let mut member = Member::start(&disks, log, true);
    member.apply(2);
    member.append(write(3, b"two")).await;
    member.append(commit(true, &[(0, b"one"), (3, b"two")])).await;
    member.apply(4);
    assert_eq!(member.content(), b"onetwo");
}

#[test]
fn finalizing_a_block_of_an_unknown_container_has_a_result_code() {
    let disks = Disks::new();
    let machine = Member::start(&disks, Vec::new(), true).machine;
    let mut finalize = request(Type::FinalizeBlock);
    finalize.finalize_block =
        Some(Box::new(FinalizeBlockRequestProto { block_id: block_id(BLOCK, 0) }));
    let message = to_message(finalize);
    assert!(machine.prepare(message.clone(), None).is_err(), "it must not be logged");
    let reply = Response::decode(machine.reply_to_rejected(message).unwrap()).unwrap();
    assert_eq!(reply.result(), Code::ContainerNotFound);
    assert_eq!(machine.reply_to_rejected(Bytes::from_static(b"\0\0")), None);
}

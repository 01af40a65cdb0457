//! The writes that a full volume still accepts.

use std::sync::Arc;

use container_store::Code;
use datanode::dispatch::Dispatcher;
use hdds_proto::datanode::container_data_proto::State;
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, CreateContainerRequestProto, KeyValue, Type,
};
use hdds_types::archive;

use crate::pipeline::{at, entry, open, run, to_message};
use crate::support::*;

/// Leaves the volume a third of its hard limit.
fn fill(dn: &Dispatcher) {
    let volume = &dn.store.volumes()[0];
    let usage = volume.usage().unwrap();
    volume.space.set_used(usage.capacity - usage.free_hard / 3);
}

fn start(disks: &Disks) -> Arc<Dispatcher> {
    let mut settings = disks.settings();
    settings.min_free_bytes = 30 << 20;
    disks.start_with(settings)
}

#[tokio::test]
async fn a_reconstruction_stops_at_the_hard_limit() {
    let disks = Disks::new();
    let (dn, mut create) = (start(&disks), request(Type::CreateContainer));
    let state = Some(State::Recovering.into());
    create.create_container =
        Some(Box::new(CreateContainerRequestProto { state, ..Default::default() }));
    for request in [create, write_chunk(1, 0, b"x")] {
        assert_eq!(dn.serve(request).await.result(), Code::Success);
    }
    fill(&dn);
    assert_eq!(dn.serve(write_chunk(2, 0, b"x")).await.result(), Code::DiskOutOfSpace);
}

#[tokio::test]
async fn a_checkpoint_of_the_archive_reaches_its_limit_without_failing_the_pipeline() {
    let disks = Disks::new();
    let dn = start(&disks);
    let (machine, mut write) = (open(&disks, &dn), write_chunk(1, 0, &vec![7; 200_000]));
    let chunk = write.write_chunk.as_mut().unwrap().chunk_data.as_mut().unwrap();
    chunk.metadata.push(KeyValue { key: archive::SERVICE_KEY.to_owned(), value: None });
    let admitted = machine.prepare(to_message(write.clone()), None).unwrap();
    fill(&dn);
    machine.write_bulk(at(0), &entry(&admitted.log), admitted.bulk.unwrap()).await.unwrap();
    assert!(machine.prepare(to_message(write), None).is_err());
}

#[tokio::test]
async fn what_follows_a_rejected_chunk_is_rejected_until_that_is_repeated() {
    let disks = Disks::new();
    let dn = start(&disks);
    let (machine, mut log) = (open(&disks, &dn), Vec::new());
    let is_rejected =
        |request: &Request| machine.prepare(to_message(request.clone()), None).is_err();
    let put = put_block(2, vec![chunk(2, 0, b"one"), chunk(2, 3, b"two")]);
    let requests = [write_chunk(2, 0, b"one"), write_chunk(2, 3, b"two"), put];
    run(&machine, &mut log, put_small_file(1, b"x")).await;
    fill(&dn);
    assert!(is_rejected(&requests[0]));
    dn.store.volumes()[0].space.set_used(0);
    assert!(!is_rejected(&write_chunk(3, 0, b"another block")));
    for (sent, request) in requests.iter().enumerate() {
        assert!(requests[sent + 1..].iter().all(is_rejected), "the block would have a hole");
        assert_eq!(run(&machine, &mut log, request.clone()).await.result(), Code::Success);
    }
}

#[tokio::test]
async fn chunks_that_wait_for_the_disk_count_as_written() {
    let disks = Disks::new();
    let dn = start(&disks);
    let volume = &dn.store.volumes()[0];
    let queued = volume.count_queued(volume.usage().unwrap().capacity);
    assert_eq!(dn.serve(write_chunk(1, 0, b"x")).await.result(), Code::DiskOutOfSpace);
    drop(queued);
    assert_eq!(dn.serve(write_chunk(1, 0, b"x")).await.result(), Code::Success);
}

//! Reads of a replica that has not applied all of its Raft log.

use std::sync::Arc;
use std::time::Duration;

use container_store::Code;
use datanode::dispatch::Dispatcher;
use datanode::pipeline::Pipelines;
use hdds_proto::datanode::ContainerCommandRequestProto as Request;
use hdds_types::{ContainerId, DatanodeId};
use multiraft::{LogProgress, StateMachines};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::pipeline::{GROUP, open, run};
use crate::support::*;

/// The progress that the dispatcher sees; `None` while the group does not run.
fn follow(dn: &Dispatcher, first: Option<LogProgress>) -> Arc<Mutex<Option<LogProgress>>> {
    let progress = Arc::new(Mutex::new(first));
    let shown = progress.clone();
    dn.follow_logs(move |_| *shown.lock());
    progress
}

async fn held_back(dn: &Arc<Dispatcher>, request: Request) -> JoinHandle<Code> {
    let dn = dn.clone();
    let read = tokio::spawn(async move { dn.serve(request).await.result() });
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert!(!read.is_finished());
    read
}

#[tokio::test]
async fn before_its_replay_a_replica_serves_what_it_has_but_gives_no_length_and_denies_no_block() {
    let (disks, mut log) = (Disks::new(), Vec::new());
    let dn = disks.start();
    let machine = open(&disks, &dn);
    run(&machine, &mut log, put_small_file(1, b"first")).await;
    run(&machine, &mut log, put_small_file(2, b"second")).await;
    let progress = follow(&dn, Some(LogProgress::new(Some(1), Some(1), 3)));
    assert_eq!(dn.serve(get_block(2, 1)).await.result(), Code::Success);

    let mut reads = Vec::new();
    for request in [get_block(2, 0), committed_length(2), get_block(3, 2)] {
        reads.push(held_back(&dn, request).await);
    }
    run(&machine, &mut log, put_small_file(3, b"third")).await;
    *progress.lock() = Some(LogProgress::new(Some(2), Some(2), 3));
    for read in reads {
        assert_eq!(read.await.unwrap(), Code::Success);
    }
}

#[tokio::test]
async fn before_its_replay_a_replica_holds_back_a_small_block_whose_data_a_power_cut_has_taken() {
    let (disks, mut log) = (Disks::new(), Vec::new());
    let dn = disks.start();
    run(&open(&disks, &dn), &mut log, put_small_file(1, b"first")).await;
    let container = dn.store.get(ContainerId(CONTAINER.cast_unsigned())).unwrap();
    for file in std::fs::read_dir(container.dir().join("chunks")).unwrap().flatten() {
        std::fs::write(file.path(), vec![0; file.metadata().unwrap().len() as usize]).unwrap();
    }
    follow(&dn, Some(LogProgress::new(None, None, 1)));
    let read = || read_chunk(1, chunk(1, 0, b"first"), None);
    let waiting = held_back(&dn, read()).await;

    // The pipeline gets no leader, so the log is never replayed.
    tokio::time::pause();
    tokio::time::advance(Duration::from_mins(2)).await;
    tokio::time::resume();
    assert_eq!(waiting.await.unwrap(), Code::UnknownBcsid);
    assert_eq!(dn.serve(read()).await.result(), Code::UnknownBcsid);
}

#[tokio::test]
async fn a_length_waits_for_the_entries_that_were_committed_before_the_query() {
    let (disks, mut log) = (Disks::new(), Vec::new());
    let dn = disks.start();
    let machine = open(&disks, &dn);
    run(&machine, &mut log, put_small_file(1, b"first")).await;
    let progress = follow(&dn, Some(LogProgress::new(Some(1), Some(0), 0)));
    let length = held_back(&dn, get_block(2, 0)).await;
    run(&machine, &mut log, put_small_file(2, b"second")).await;
    *progress.lock() = Some(LogProgress::new(Some(9), Some(1), 0));
    assert_eq!(length.await.unwrap(), Code::Success);
}

#[tokio::test(start_paused = true)]
async fn a_log_whose_group_does_not_run_gives_no_length_until_it_is_drained() {
    let disks = Disks::new();
    let dn = disks.start();
    let pipelines = Pipelines::new(DatanodeId::random(), dn.clone(), disks.outbox.clone());
    pipelines.found(GROUP, disks.path());
    follow(&dn, None);
    assert_eq!(dn.serve(get_block(1, 0)).await.result(), Code::UnknownBcsid);
    let length = held_back(&dn, get_block(1, 0)).await;
    pipelines.removed(GROUP);
    assert_eq!(length.await.unwrap(), Code::ContainerNotFound);
}

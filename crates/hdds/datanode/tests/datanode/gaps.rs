//! A replica that says it is as far as an entry of its pipeline's log has every block up to there.

use container_store::{Code, ReplicaState};
use datanode::dispatch::Dispatcher;
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, DeleteContainerRequestProto, Type,
};
use hdds_proto::hdds::{CloseContainerCommandProto, DeletedBlocksTransaction};
use hdds_types::ContainerId;
use multiraft::Committed;

use crate::pipeline::{at, close, entry, open, replay, run, to_message};
use crate::support::*;

const ID: ContainerId = ContainerId(CONTAINER.unsigned_abs());

/// Data, which are not in the log, and their commit.
fn large_block(local_id: i64) -> Request {
    let mut write = write_chunk(local_id, 0, b"large");
    let commit = put(local_id, vec![chunk(local_id, 0, b"large")]);
    write.write_chunk.as_mut().unwrap().block = Some(commit);
    write
}

/// What a sound member has in its log after these requests.
async fn log_of(requests: impl IntoIterator<Item = Request>) -> Vec<Committed> {
    let disks = Disks::new();
    let (machine, mut log) = (open(&disks, &disks.start()), Vec::new());
    for request in requests {
        run(&machine, &mut log, request).await;
    }
    let committed = |(data, index)| Committed { at: at(index), entry: entry(data), context: None };
    log.iter().zip(1..).map(committed).collect()
}

async fn delete(dn: &std::sync::Arc<Dispatcher>) {
    let mut delete = request(Type::DeleteContainer);
    let forced = DeleteContainerRequestProto { force_delete: Some(true) };
    delete.delete_container = Some(Box::new(forced));
    assert_eq!(dn.serve(delete).await.result(), Code::Success);
}

fn reach(dn: &Dispatcher) -> Option<(ReplicaState, u64)> {
    dn.store.get(ID).map(|container| (container.state(), container.bcsid()))
}

#[tokio::test]
async fn a_deleted_replica_does_not_come_back_from_the_log() {
    for takes_snapshot in [false, true] {
        let (disks, mut log) = (Disks::new(), Vec::new());
        {
            let dn = disks.start();
            let machine = open(&disks, &dn);
            run(&machine, &mut log, large_block(1)).await;
            if takes_snapshot {
                machine.take_snapshot().unwrap();
            }
            run(&machine, &mut log, put_small_file(2, b"small")).await;
            run(&machine, &mut log, close()).await;
            delete(&dn).await;
        }
        let dn = disks.start();
        replay(&open(&disks, &dn), &log);
        assert_eq!(reach(&dn), None);
        assert_eq!(disks.mail().pipeline_actions, [], "the pipeline goes on");
    }
}

#[tokio::test]
async fn the_replay_of_a_commit_behind_the_close_of_a_corrupt_replica_fails_no_pipeline() {
    let (disks, mut log) = (Disks::new(), Vec::new());
    {
        let dn = disks.start();
        let machine = open(&disks, &dn);
        for request in [large_block(1), large_block(2), close()] {
            run(&machine, &mut log, request).await;
        }
        dn.store.mark_unhealthy(&dn.store.get(ID).unwrap(), "a test").unwrap();
    }
    // The leader has admitted this block before it applied the close.
    log.push(log_of([large_block(3)]).await.remove(0).entry.log_data);
    let dn = disks.start();
    replay(&open(&disks, &dn), &log);
    assert_eq!(reach(&dn), Some((ReplicaState::Unhealthy, 1)));
    assert_eq!(disks.mail().pipeline_actions, [], "the pipeline goes on");
}

#[tokio::test]
async fn an_unhealthy_replica_deletes_no_blocks_that_its_log_may_still_bring() {
    let (disks, mut log) = (Disks::new(), Vec::new());
    let dn = disks.start();
    run(&open(&disks, &dn), &mut log, large_block(1)).await;
    let container = dn.store.get(ID).unwrap();
    dn.store.set_has_log(container.origin_pipeline(), true);
    dn.store.mark_unhealthy(&container, "a test").unwrap();
    let commits = [ratis_proto::common::CommitInfoProto { commit_index: 9, ..Default::default() }];
    assert!(!dn.may_delete_blocks(&container, Some(&commits), 1));
    dn.store.set_has_log(container.origin_pipeline(), false);
    assert!(dn.may_delete_blocks(&container, None, 0));
}

#[tokio::test]
async fn a_follower_deletes_no_blocks_until_it_has_heard_of_every_member() {
    let (disks, mut log) = (Disks::new(), Vec::new());
    let dn = disks.start();
    let machine = open(&disks, &dn);
    run(&machine, &mut log, large_block(1)).await;
    run(&machine, &mut log, close()).await;
    let container = dn.store.get(ID).unwrap();
    let commit = ratis_proto::common::CommitInfoProto { commit_index: 9, ..Default::default() };
    let may_delete =
        |heard| dn.may_delete_blocks(&container, Some(&vec![commit.clone(); heard]), 3);
    assert_eq!([may_delete(2), may_delete(3)], [false, true]);
}

#[tokio::test]
async fn a_slow_follower_that_needs_a_deleted_block_does_not_make_the_replica_unhealthy() {
    let (disks, mut log) = (Disks::new(), Vec::new());
    let dn = disks.start();
    let machine = open(&disks, &dn);
    for request in [large_block(1), large_block(2), close()] {
        run(&machine, &mut log, request).await;
    }
    let deletion = DeletedBlocksTransaction {
        tx_id: 1,
        container_id: CONTAINER,
        local_id: vec![1],
        ..Default::default()
    };
    dn.store.accept_deletion(&deletion).unwrap();
    assert_eq!(dn.store.delete_blocks(&|_| true).blocks, 1);
    let container = dn.store.get(ID).unwrap();

    assert!(machine.read_bulk(at(0), &entry(&log[0])).await.is_err());
    assert_eq!(container.state(), ReplicaState::Closed);
    assert_eq!(disks.mail().pipeline_actions.len(), 1);

    std::fs::write(container.block_path(2), b"wrong").unwrap();
    assert!(machine.read_bulk(at(1), &entry(&log[1])).await.is_err());
    assert_eq!(container.state(), ReplicaState::Unhealthy, "a live block still counts");
}

#[tokio::test]
async fn a_leader_that_has_deleted_what_a_slow_follower_needs_closes_the_pipeline() {
    let (disks, mut log) = (Disks::new(), Vec::new());
    let dn = disks.start();
    let machine = open(&disks, &dn);
    run(&machine, &mut log, large_block(1)).await;
    run(&machine, &mut log, close()).await;
    delete(&dn).await;
    assert!(machine.read_bulk(at(0), &entry(&log[0])).await.is_err());
    assert_eq!(disks.mail().pipeline_actions.len(), 1);
}

#[tokio::test]
async fn a_member_that_would_need_a_snapshot_closes_the_pipeline() {
    let disks = Disks::new();
    let machine = open(&disks, &disks.start());
    assert!(machine.install_snapshot("leader".into(), at(7)).await.is_err());
    assert_eq!(disks.mail().pipeline_actions.len(), 1);
}

#[tokio::test]
async fn a_late_writer_does_not_recreate_a_deleted_replica_on_the_leader() {
    let (disks, mut log) = (Disks::new(), Vec::new());
    let dn = disks.start();
    let machine = open(&disks, &dn);
    run(&machine, &mut log, large_block(1)).await;
    run(&machine, &mut log, close()).await;
    delete(&dn).await;
    let rejected = machine.prepare(to_message(large_block(2)), None).err().expect("a refusal");
    assert!(rejected.class.ends_with("ContainerNotOpenException"), "{}", rejected.class);
    assert_eq!(reach(&dn), None);
}

#[tokio::test]
async fn a_replica_that_vanished_with_its_data_is_not_made_of_the_later_blocks() {
    let log = log_of([large_block(1), put_small_file(2, b"small"), close()]).await;
    let disks = Disks::new();
    let dn = disks.start();
    open(&disks, &dn).apply(log);
    assert_eq!(reach(&dn), None);
    assert_eq!(disks.mail().pipeline_actions.len(), 1);
}

#[tokio::test]
async fn a_replica_that_could_not_take_a_block_takes_no_later_one_until_the_log_is_applied_again() {
    let requests = || [put_small_file(1, b"first"), put_small_file(2, b"second"), close()];
    let disks = Disks::new();
    {
        let dn = disks.start();
        let machine = open(&disks, &dn);
        let mut log = log_of(requests()).await;
        let later = log.split_off(1);
        let dir = dn.store.volumes()[0].container_dir(ID);
        std::fs::create_dir_all(dir.parent().unwrap()).unwrap();
        std::fs::write(&dir, "in the way").unwrap();
        machine.apply(log);
        std::fs::remove_file(dir).unwrap();
        machine.apply(later);
        assert_eq!(reach(&dn), None);
    }
    let dn = disks.start();
    open(&disks, &dn).apply(log_of(requests()).await);
    assert_eq!(reach(&dn), Some((ReplicaState::Closed, 2)));
    assert_eq!(dn.serve(get_block(1, 1)).await.result(), Code::Success);
}

#[tokio::test]
async fn no_block_is_committed_behind_one_that_failed_in_the_same_batch() {
    let (disks, mut written) = (Disks::new(), Vec::new());
    let dn = disks.start();
    let machine = open(&disks, &dn);
    let commit = |local_id| put_block(local_id, vec![chunk(local_id, 0, b"data")]);
    run(&machine, &mut written, write_chunk(2, 0, b"data")).await;
    let log =
        log_of([write_chunk(1, 0, b"data"), write_chunk(2, 0, b"data"), commit(1), commit(2)]);
    // The data of the first block are not here.
    machine.apply(log.await.split_off(2));
    assert_eq!(reach(&dn), Some((ReplicaState::Unhealthy, 0)));
}

#[tokio::test]
async fn a_replica_that_closed_by_itself_is_not_closed_for_good_by_the_log_that_it_missed() {
    let mut log =
        log_of([put_small_file(1, b"first"), put_small_file(2, b"second"), close()]).await;
    let disks = Disks::new();
    let dn = disks.start();
    let machine = open(&disks, &dn);
    let later = log.split_off(1);
    machine.apply(log);
    dn.store.quasi_close(&dn.store.get(ID).unwrap()).unwrap();
    machine.apply(later);
    assert_eq!(reach(&dn), Some((ReplicaState::QuasiClosed, 1)));
}

#[tokio::test]
async fn a_forced_close_is_rejected_by_another_replica_than_the_one_it_names() {
    let disks = Disks::new();
    let dn = disks.start();
    run(&open(&disks, &dn), &mut Vec::new(), large_block(1)).await;
    let container = dn.store.get(ID).unwrap();
    dn.store.quasi_close(&container).unwrap();
    let (origin, bcsid) = (container.origin_node(), container.bcsid());
    for (origin, bcsid, state) in [
        ("another", bcsid, ReplicaState::QuasiClosed),
        (origin, bcsid + 1, ReplicaState::QuasiClosed),
        (origin, bcsid, ReplicaState::Closed),
    ] {
        let command = CloseContainerCommandProto {
            force: Some(true),
            origin_node_id: Some(origin.to_owned()),
            last_sequence_id: Some(bcsid),
            ..Default::default()
        };
        dn.close_replica(&container, &command, false).unwrap();
        assert_eq!(container.state(), state);
    }
}

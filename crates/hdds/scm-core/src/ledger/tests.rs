use hdds_proto::hdds::container_replica_proto::State;
use hdds_types::{ContainerEvent, ContainerId, ContainerState, PipelineState, ReplicationConfig};
use ozone_db::{Batch, MemoryStore};

use super::load::local_id_start;
use super::*;
use crate::test_world::{START, World, node_id, replica};
use crate::{ReplicatedCall, tables};

#[test]
fn local_ids_start_at_the_turn_of_the_year() {
    assert_eq!(local_id_start(START), 1_798_761_600_000 << 16);
    assert_eq!(local_id_start(START), 117_883_640_217_600_000);
}

#[test]
fn a_restart_finds_everything_in_the_tables() {
    let mut world = World::ready(3);
    let container = world.container();
    let open = world.pipelines(ReplicationConfig::DEFAULT, PipelineState::Open);
    let last = world.core.ledger.last_id(sequence::LOCAL_ID);
    let before = world.core.ledger.container(container).unwrap().to_proto();

    let world = world.restart();
    assert!(world.core.safe_mode.is_active());
    assert_eq!(world.pipelines(ReplicationConfig::DEFAULT, PipelineState::Open), open);
    assert_eq!(world.core.ledger.last_id(sequence::LOCAL_ID), last);
    let mut after = world.core.ledger.container(container).unwrap().to_proto();
    // What replicas use is reported anew, not stored.
    (after.used_bytes, after.number_of_keys) = (before.used_bytes, before.number_of_keys);
    assert_eq!(after, before);
    let pipeline = world.core.ledger.container(container).unwrap().pipeline.unwrap();
    assert!(world.core.ledger.open_containers(pipeline).any(|id| id == container));
}

#[test]
fn the_ledger_of_another_scm_takes_no_observation_away() {
    let mut world = World::ready(3);
    let known = world.container();
    world.core.become_follower();
    let ledger = Ledger::load(&world.store, world.now).unwrap();
    world.core.take_over(ledger, 1, world.now);
    assert!(!world.core.safe_mode.is_active());
    assert_eq!(world.core.ledger.container(known).unwrap().replicas.len(), 3);
    world.core.become_leader(2, world.now);
    assert_eq!(world.allocate(1).len(), 1, "pipelines are as open as before");
}

#[test]
fn a_datanode_that_reported_a_container_too_early_is_asked_again() {
    let mut world = World::ready(3);
    let old = Ledger::load(&world.store, world.now).unwrap();
    let new = world.container();
    world.core.ledger = old;
    world.core.become_follower();
    let report = [replica(new.0, State::Open, 1, 10)];
    world.core.take_replicas(node_id(1), &report, world.now);
    let ledger = Ledger::load(&world.store, world.now).unwrap();
    world.core.take_over(ledger, 1, world.now);
    let is_asked = [1, 2].map(|node| world.core.take_commands(node_id(node)).unknown);
    assert_eq!(is_asked, [true, false]);
}

#[test]
fn scms_that_observed_different_things_still_agree_on_their_rows() {
    let mut rows = [0, 7].map(|observed| {
        let mut world = World::ready(3);
        let id = world.container();
        let ledger = &mut world.core.ledger;
        let container = ledger.container_mut(id).unwrap();
        container.used_bytes = observed;
        container.keys = observed;
        container.sequence = observed.cast_signed();
        let pipeline = container.pipeline.unwrap();
        let pipeline = ledger.pipeline_mut(pipeline).unwrap();
        pipeline.leader = (observed == 0).then(|| pipeline.members[0]);
        let id_of_pipeline = pipeline.id;
        let mut batch = Batch::default();
        for call in [
            ReplicatedCall::UpdateContainerState {
                id,
                event: ContainerEvent::Finalize,
                sequence: 5,
            },
            ReplicatedCall::UpdatePipelineState {
                id: id_of_pipeline,
                state: PipelineState::Closed,
            },
        ] {
            ledger.apply(&call, START + observed, &mut batch).unwrap();
        }
        batch.edits
    });
    assert_ne!(rows[0], rows[1]);
    for edit in rows.iter_mut().flatten() {
        *edit = tables::agreed(edit).into_owned();
    }
    assert_eq!(rows[0], rows[1]);
}

#[test]
fn a_batch_of_ids_goes_to_the_caller_that_knows_the_last_one() {
    let mut ledger = Ledger::default();
    let mut batch = Batch::default();
    let call = |expected, last| ReplicatedCall::AllocateBatch {
        name: "localId".to_owned(),
        expected,
        last,
    };
    let mut apply = |call| ledger.apply(&call, START, &mut batch).unwrap();
    assert_eq!(apply(call(0, 1000)), crate::log::Answer::Boolean(true));
    assert_eq!(apply(call(0, 1000)), crate::log::Answer::Boolean(false));
    assert_eq!(apply(call(1000, 2000)), crate::log::Answer::Boolean(true));
    assert_eq!(ledger.last_id("localId"), 2000);
}

#[test]
fn a_new_leader_skips_what_the_old_one_had_in_stock() {
    let mut world = World::ready(3);
    let first = world.allocate(1)[0].local;
    assert_eq!(first, local_id_start(START) + 1);
    world.core.become_leader(2, world.now);
    let next = world.allocate(1)[0].local;
    assert!(next >= local_id_start(START) + 1000, "{next}");
    assert_eq!((next - 1 - local_id_start(START)) % 1000, 0);
}

#[test]
fn a_leader_whose_tables_have_gone_back_in_time_reuses_no_local_id() {
    let [original, restored] = [0, 60_000].map(|later_ms| {
        let mut world = World::ready(3);
        world.allocate(1);
        world.core.ledger.wall_ahead_ms = later_ms;
        world.core.become_leader(2, world.now);
        world.allocate(2_000).iter().map(|block| block.local).collect::<Vec<_>>()
    });
    assert!(original.last() < restored.first(), "{:?} {:?}", original.last(), restored.first());
}

#[test]
fn a_container_that_is_gone_comes_back_only_from_deletion() {
    let mut world = World::ready(3);
    let id = world.container();
    let rejected = ReplicatedCall::RestoreContainer { id, to: ContainerState::Closed };
    let mut batch = Batch::default();
    let ledger = &mut world.core.ledger;
    assert!(ledger.apply(&rejected, START, &mut batch).is_err());
    for event in [
        ContainerEvent::Finalize,
        ContainerEvent::Close,
        ContainerEvent::Delete,
        ContainerEvent::Cleanup,
    ] {
        let call = ReplicatedCall::UpdateContainerState { id, event, sequence: 9 };
        ledger.apply(&call, START, &mut batch).unwrap();
    }
    assert_eq!(ledger.container(id).unwrap().state, ContainerState::Deleted);
    ledger.apply(&rejected, START, &mut batch).unwrap();
    assert_eq!(ledger.container(id).unwrap().state, ContainerState::Closed);
    assert_eq!(ledger.container_count(ContainerState::Closed), 1);
    assert_eq!(ledger.container_count(ContainerState::Deleted), 0);
}

#[test]
fn calls_that_the_state_does_not_allow_are_rejected_alike() {
    let mut world = World::ready(3);
    let open = world.pipelines(ReplicationConfig::DEFAULT, PipelineState::Open)[0];
    let mut batch = Batch::default();
    let ledger = &mut world.core.ledger;
    let error = ledger.apply(&ReplicatedCall::RemovePipeline(open), START, &mut batch).unwrap_err();
    assert!(error.class.ends_with("InvalidPipelineStateException"), "{}", error.class);
    let error = ledger
        .apply(&ReplicatedCall::RemoveContainer(ContainerId(999)), START, &mut batch)
        .unwrap_err();
    assert!(error.class.ends_with("ContainerNotFoundException"), "{}", error.class);
    let missing = ReplicatedCall::UpdateContainerState {
        id: ContainerId(999),
        event: ContainerEvent::Finalize,
        sequence: 0,
    };
    ledger.apply(&missing, START, &mut batch).unwrap();
    assert!(batch.is_empty());
}

#[test]
fn use_is_the_least_while_open_and_the_most_later() {
    let mut world = World::ready(3);
    let id = world.container();
    world.report(1, replica(id.0, State::Open, 5, 300));
    world.report(2, replica(id.0, State::Open, 5, 200));
    assert_eq!(world.core.ledger.container(id).unwrap().used_bytes, 100);
    world.core.close_container(id, world.now);
    world.settle();
    world.report(3, replica(id.0, State::Closing, 5, 250));
    assert_eq!(world.core.ledger.container(id).unwrap().used_bytes, 300);
}

#[test]
fn the_log_position_is_read_as_java_writes_it() {
    let store = MemoryStore::default();
    assert_eq!(tables::transaction_info(&store).unwrap(), None);
    let mut batch = Batch::default();
    tables::put_transaction_info(&mut batch, 3, 42);
    ozone_db::Store::write(&store, batch, ozone_db::Durability::Memory).unwrap();
    assert_eq!(tables::transaction_info(&store).unwrap(), Some((3, 42)));
}

/// A row with a state that no version knows yet, and something in it that none reads.
fn row_of_tomorrow(id: i64) -> Vec<u8> {
    use prost::Message;
    let info = hdds_proto::hdds::ContainerInfoProto {
        container_id: id,
        state: 99,
        owner: "om".to_owned(),
        replication_factor: Some(3),
        replication_type: 1,
        ..Default::default()
    };
    let mut row = info.encode_to_vec();
    prost::encoding::string::encode(77, &"from tomorrow".to_owned(), &mut row);
    row
}

#[test]
fn a_row_that_is_not_understood_stays_and_so_do_its_copies_and_deletions() {
    use ozone_db::{Durability, Store};
    let mut world = World::ready(3);
    let known = world.container();
    let mut batch = Batch::default();
    batch.put("containers", 700_i64.to_be_bytes().to_vec(), row_of_tomorrow(700));
    batch.put("pipelines", vec![7; 16], vec![0x10, 0x63]);
    let waiting = hdds_proto::hdds::DeletedBlocksTransaction {
        tx_id: 1,
        container_id: 700,
        local_id: vec![5],
        ..Default::default()
    };
    tables::DELETED_BLOCKS.put(&mut batch, &1, &waiting);
    world.store.write(batch, Durability::Memory).unwrap();

    let mut world = world.restart();
    assert_eq!(
        world.core.ledger.kept.containers.iter().copied().collect::<Vec<_>>(),
        [ContainerId(700)]
    );
    assert_eq!(world.core.ledger.kept.pipelines.len(), 1);
    world.core.rules.unknown_container = crate::UnknownContainer::Delete;
    world.core.force_exit_safe_mode(world.now);
    for number in 1..=3 {
        world.register(number);
        world.beat_plain(number);
    }
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    for number in 1..=3 {
        let commands = world.report(number, replica(700, State::Closed, 1, 10));
        assert!(
            commands.iter().all(|c| c.delete_container_command_proto.is_none()),
            "{commands:?}"
        );
    }
    world.core.delete_blocks(world.now);
    world.settle();
    assert_eq!(world.core.ledger.deleted.len(), 1, "its deletion must wait");
    let event = ContainerEvent::Finalize;
    let touch = |id| ReplicatedCall::UpdateContainerState { id, event, sequence: 0 };
    assert!(world.core.ledger.obstacle(&touch(ContainerId(700))).is_some());
    assert_eq!(world.core.ledger.obstacle(&touch(known)), None);
    let row = world.store.get("containers", &700_i64.to_be_bytes()).unwrap();
    assert_eq!(row.as_deref(), Some(row_of_tomorrow(700).as_slice()));
    assert!(world.allocate(100).iter().all(|block| block.container != ContainerId(700)));
}

#[test]
fn the_sequences_of_an_old_cluster_begin_behind_all_that_was_given_out() {
    use ozone_db::{Durability, Store};
    let store = MemoryStore::default();
    let mut batch = Batch::default();
    let container = hdds_proto::hdds::ContainerInfoProto {
        container_id: 41,
        state: 4,
        owner: "om".to_owned(),
        delete_transaction_id: Some(900),
        replication_factor: Some(3),
        replication_type: 1,
        ..Default::default()
    };
    tables::CONTAINERS.put(&mut batch, &41, &container);
    let noted = hdds_proto::hdds::DeletedBlocksTransaction { tx_id: 1_200, ..Default::default() };
    tables::DELETED_BLOCKS.put(&mut batch, &0, &noted);
    tables::VALID_CERTIFICATES.put(&mut batch, &vec![1, 4], &b"pem".to_vec());
    store.write(batch, Durability::Memory).unwrap();
    let mut ledger = Ledger::load(&store, START).unwrap();
    ledger.start_sequences(&store, local_id_start(START)).unwrap();
    assert_eq!(ledger.last_id(sequence::CONTAINER_ID), 41);
    assert_eq!(ledger.last_id(sequence::DELETED_TRANSACTION_ID), 1_200);
    assert_eq!(ledger.last_id(sequence::CERTIFICATE_ID), 260);
}

#[test]
fn certificates_of_the_log_get_to_the_tables() {
    let (mut ledger, mut batch) = (Ledger::default(), Batch::default());
    for role in [1, 2] {
        let serial = bytes::Bytes::from(vec![role as u8]);
        let call = ReplicatedCall::StoreCertificate { serial, certificate: "pem".into(), role };
        ledger.apply(&call, START, &mut batch).unwrap();
    }
    let store = MemoryStore::default();
    ozone_db::Store::write(&store, batch, ozone_db::Durability::Memory).unwrap();
    let rows = |table: &ozone_db::TableDef<Vec<u8>, Vec<u8>>| {
        table.rows(&store, ozone_db::Range::ALL).unwrap().len()
    };
    assert_eq!(rows(&tables::VALID_CERTIFICATES), 2);
    assert_eq!(rows(&tables::SCM_CERTIFICATES), 1, "the SCM's is in both");
}

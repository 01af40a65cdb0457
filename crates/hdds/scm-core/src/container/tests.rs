use hdds_proto::hdds::container_replica_proto::State;
use hdds_proto::hdds::scm_command_proto::Type;
use hdds_proto::hdds::{
    ContainerAction, ContainerActionsProto, ContainerReportsProto, ScmCommandProto,
};
use hdds_types::{ContainerEvent, ContainerId, ContainerState};

use crate::rules::UnknownContainer;
use crate::test_world::{World, kinds, node_id, replica};
use crate::{ReplicatedCall, convert};

fn state(world: &World, id: ContainerId) -> ContainerState {
    world.core.ledger.container(id).unwrap().state
}

fn ready_with_container() -> (World, ContainerId) {
    let mut world = World::ready(3);
    let id = world.container();
    for number in 1..=3 {
        world.beat_plain(number);
    }
    (world, id)
}

#[test]
fn a_full_container_closes_once_its_writers_had_their_time() {
    let (mut world, id) = ready_with_container();
    let mut heartbeat = world.heartbeat(1);
    heartbeat.container_actions = Some(ContainerActionsProto {
        container_actions: vec![ContainerAction {
            container_id: id.0.cast_signed(),
            action: 1,
            reason: Some(1),
        }],
    });
    world.beat(&heartbeat);
    assert_eq!(state(&world, id), ContainerState::Closing);
    world.core.close_expired_containers(world.now);
    assert!(world.beat_plain(1).is_empty());

    world.pass(world.core.rules.close_wait_ms);
    world.core.close_expired_containers(world.now);
    for number in 1..=3 {
        let commands = world.beat_plain(number);
        assert_eq!(kinds(&commands), [Type::CloseContainerCommand]);
        let close = commands[0].close_container_command_proto.as_ref().unwrap();
        assert_eq!(close.force, Some(false));
        let pipeline = world.core.ledger.container(id).unwrap().pipeline;
        assert_eq!(convert::pipeline_id(&close.pipeline_id), pipeline);
    }
    world.report(1, replica(id.0, State::Closed, 8, 100));
    assert_eq!(state(&world, id), ContainerState::Closed);
    assert_eq!(world.core.ledger.container(id).unwrap().sequence, 8);
}

#[test]
fn failovers_neither_extend_nor_shorten_the_grace_period() {
    let (mut world, id) = ready_with_container();
    world.core.close_container(id, world.now);
    world.settle();
    for term in 2..=4 {
        world.core.close_expired_containers(world.now);
        assert!(!kinds(&world.beat_plain(1)).contains(&Type::CloseContainerCommand));
        world.pass(world.core.rules.close_wait_ms / 3);
        world.core.become_follower();
        world.core.become_leader(term, world.now);
    }
    world.core.close_expired_containers(world.now);
    assert!(kinds(&world.beat_plain(1)).contains(&Type::CloseContainerCommand));
}

#[test]
fn an_unheard_close_is_sent_again() {
    let (mut world, id) = ready_with_container();
    world.core.close_container(id, world.now);
    world.settle();
    for wait in [world.core.rules.close_wait_ms, world.core.rules.close_resend_ms] {
        world.pass(wait);
        world.core.close_expired_containers(world.now);
        assert_eq!(kinds(&world.beat_plain(1)), [Type::CloseContainerCommand]);
    }
}

#[test]
fn a_replica_that_is_created_after_the_close_command_gets_another_after_a_grace_period() {
    let mut world = World::ready(3);
    let id = world.allocate(1)[0].container;
    world.core.close_container(id, world.now);
    world.settle();
    let is_closed_after_grace = |world: &mut World| {
        world.pass(world.core.rules.close_wait_ms);
        world.core.close_expired_containers(world.now);
        kinds(&world.beat_plain(1)).contains(&Type::CloseContainerCommand)
    };
    assert!(is_closed_after_grace(&mut world));
    world.report(1, replica(id.0, State::Open, 3, 100));
    assert!(is_closed_after_grace(&mut world));
}

#[test]
fn a_copy_that_is_not_open_closes_the_container() {
    let (mut world, id) = ready_with_container();
    world.report(2, replica(id.0, State::Unhealthy, 3, 100));
    assert_eq!(state(&world, id), ContainerState::Closing);
}

#[test]
fn a_closed_copy_that_is_behind_does_not_count() {
    let (mut world, id) = ready_with_container();
    world.core.close_container(id, world.now);
    world.settle();
    world.report(1, replica(id.0, State::Closing, 9, 100));
    world.report(2, replica(id.0, State::Closed, 5, 100));
    assert_eq!(state(&world, id), ContainerState::Closing);
    world.report(3, replica(id.0, State::Closed, 9, 100));
    assert_eq!(state(&world, id), ContainerState::Closed);
}

#[test]
fn the_first_quasi_closed_replica_prompts_the_datanodes_of_the_open_ones() {
    let (mut world, id) = ready_with_container();
    world.report(2, replica(id.0, State::Open, 3, 100));
    world.core.close_container(id, world.now);
    world.settle();
    world.pass(world.core.rules.close_wait_ms);
    world.core.take_datanodes_to_prompt();
    world.core.close_expired_containers(world.now);
    world.report(1, replica(id.0, State::QuasiClosed, 3, 100));
    let prompted = world.core.take_datanodes_to_prompt();
    assert!(prompted.iter().any(|it| it.host_name == "dn2"), "{prompted:?}");
}

#[test]
fn quasi_closed_copies_from_all_origins_close_for_good() {
    let (mut world, id) = ready_with_container();
    world.core.close_container(id, world.now);
    world.settle();
    let quasi = |number, sequence| {
        let mut copy = replica(id.0, State::QuasiClosed, sequence, 100);
        copy.origin_node_id = Some(node_id(number).to_string());
        copy
    };
    assert!(world.report(1, quasi(1, 4)).is_empty());
    assert_eq!(state(&world, id), ContainerState::QuasiClosed);
    assert!(world.report(2, quasi(2, 6)).is_empty());
    world.report(3, quasi(3, 6));
    let commands = world.beat_plain(2);
    assert_eq!(kinds(&commands), [Type::CloseContainerCommand]);
    assert_eq!(commands[0].close_container_command_proto.as_ref().unwrap().force, Some(true));
    assert!(world.beat_plain(1).is_empty(), "the older copy is not the truth");
    world.report(2, replica(id.0, State::Closed, 6, 100));
    assert_eq!(state(&world, id), ContainerState::Closed);
}

#[test]
fn a_copy_that_was_left_open_is_closed_when_it_is_reported() {
    let (mut world, id) = ready_with_container();
    world.core.close_container(id, world.now);
    world.settle();
    let sent = |commands: &[ScmCommandProto]| -> Vec<Option<bool>> {
        let close = commands.iter().filter_map(|c| c.close_container_command_proto.as_ref());
        close.map(|close| close.force).collect()
    };
    assert!(world.report(1, replica(id.0, State::Open, 4, 100)).is_empty());
    world.report(2, replica(id.0, State::Closed, 4, 100));
    assert_eq!(state(&world, id), ContainerState::Closed);
    // Its pipeline may still close it as it should; if there is none, it becomes quasi-closed…
    assert_eq!(sent(&world.report(1, replica(id.0, State::Open, 4, 100))), [Some(false)]);
    // …and is closed for good if it has everything.
    assert_eq!(sent(&world.report(1, replica(id.0, State::QuasiClosed, 4, 100))), [Some(true)]);
    assert!(world.report(1, replica(id.0, State::Closed, 4, 100)).is_empty());
    assert!(world.report(3, replica(id.0, State::QuasiClosed, 3, 100)).is_empty());
}

#[test]
fn a_full_report_drops_what_it_does_not_name() {
    let (mut world, id) = ready_with_container();
    world.full_report(1, &ContainerReportsProto::default());
    assert_eq!(world.core.ledger.container(id).unwrap().replicas.len(), 2);
    world.report(2, replica(id.0, State::Deleted, 0, 0));
    assert_eq!(world.core.ledger.container(id).unwrap().replicas.len(), 1);
}

#[test]
fn copies_of_deleted_containers_are_removed_and_fresher_data_comes_back() {
    let (mut world, id) = ready_with_container();
    (1..=3).for_each(|number| world.full_report(number, &ContainerReportsProto::default()));
    let events = [
        ContainerEvent::Finalize,
        ContainerEvent::Close,
        ContainerEvent::Delete,
        ContainerEvent::Cleanup,
    ];
    for event in events {
        world.apply(ReplicatedCall::UpdateContainerState { id, event, sequence: 10 });
    }
    let mut empty = replica(id.0, State::Closed, 10, 0);
    empty.is_empty = Some(true);
    let commands = world.report(1, empty);
    assert!(!commands[0].delete_container_command_proto.as_ref().unwrap().force);
    assert_eq!(state(&world, id), ContainerState::Deleted);
    world.report(1, replica(id.0, State::Deleted, 10, 0));
    world.report(3, replica(id.0, State::Open, 10, 100));
    assert_eq!(state(&world, id), ContainerState::QuasiClosed);
}

#[test]
fn unknown_containers_are_deleted_only_where_the_operator_says_so() {
    let (mut world, _) = ready_with_container();
    let unknown = || replica(500, State::Closed, 1, 10);
    assert!(world.report(1, unknown()).is_empty());
    world.core.rules.unknown_container = UnknownContainer::Delete;
    assert_eq!(kinds(&world.report(1, unknown())), [Type::DeleteContainerCommand]);
    let beyond = replica(1_000_000, State::Open, 1, 10);
    assert!(world.report(1, beyond).is_empty(), "it may be on its way through the log");
}

#[test]
fn a_closed_container_is_read_through_its_copies() {
    let (mut world, id) = ready_with_container();
    world.core.close_container(id, world.now);
    world.settle();
    for number in 1..=2 {
        world.report(number, replica(id.0, State::Closed, 1, 100));
    }
    let container = world.core.ledger.container(id).unwrap().clone();
    let pipeline = world.core.read_pipeline(&container, world.now);
    assert_eq!(pipeline.members.len(), 3);
    assert_eq!(pipeline.r#type, Some(1));
    assert_ne!(convert::pipeline_id(&pipeline.id), container.pipeline);
}

#[test]
fn no_more_containers_are_made_than_datanodes_have_space_for() {
    let mut world = World::ready(3);
    // 100 GB per datanode hold two containers of 40 GB.
    world.core.rules.container_bytes = 40 << 30;
    world.allocate(40);
    let made = world.core.ledger.containers_total();
    assert_eq!(made, 2);
    for number in 1..=3 {
        assert_eq!(world.core.nodes.get(node_id(number)).unwrap().pending.len(), 2);
        world.report(number, replica(1, State::Open, 0, 1));
        assert_eq!(world.core.nodes.get(node_id(number)).unwrap().pending.len(), 1);
    }
}

#[test]
fn a_container_that_no_datanode_made_closes_in_the_end() {
    let mut world = World::ready(3);
    let id = world.allocate(1)[0].container;
    world.core.close_container(id, world.now);
    world.settle();
    for _ in 0..5 {
        assert_eq!(state(&world, id), ContainerState::Closing);
        world.pass(world.core.rules.close_resend_ms);
        world.core.close_expired_containers(world.now);
        world.settle();
    }
    assert_eq!(state(&world, id), ContainerState::Closed);
}

#[test]
fn an_open_container_whose_pipeline_is_closed_closes_too() {
    let (mut world, id) = ready_with_container();
    let pipeline = world.core.ledger.container(id).unwrap().pipeline.unwrap();
    // As a leader leaves it that dies half way.
    let closed = hdds_types::PipelineState::Closed;
    world.apply(ReplicatedCall::UpdatePipelineState { id: pipeline, state: closed });
    assert_eq!(state(&world, id), ContainerState::Open);
    world.core.close_expired_containers(world.now);
    world.settle();
    assert_eq!(state(&world, id), ContainerState::Closing);
}

#[test]
fn ids_of_containers_that_datanodes_hold_are_not_given_out_again() {
    // As after the loss of scm.db: the tables are new, the datanodes are not.
    let mut world = World::new(crate::Rules::default());
    for number in 1..=3 {
        let held = vec![replica(1, State::Closed, 1, 10), replica(5_000, State::Closed, 1, 10)];
        world.register_with(number, crate::test_world::details(number), held);
    }
    world.open_pipelines();
    let notes = world.core.take_notes();
    assert!(notes.iter().any(|note| note.contains("container 5000")), "{notes:?}");
    let blocks = world.allocate(50);
    assert!(blocks.iter().all(|block| block.container.0 > 5_000), "{:?}", blocks[0].container);
    // What is older than all that this SCM made is not its to delete.
    world.core.rules.unknown_container = UnknownContainer::Delete;
    let commands = world.report(1, replica(1, State::Closed, 1, 10));
    assert!(commands.iter().all(|c| c.delete_container_command_proto.is_none()), "{commands:?}");
}

#[test]
fn an_absurd_container_id_does_not_use_up_the_sequence() {
    let mut world = World::ready(3);
    world.report(1, replica(u64::MAX >> 1, State::Closed, 1, 10));
    assert!(world.allocate(5_000).iter().all(|block| block.container.0 < 1_000));
}

#[test]
fn a_copy_in_a_state_of_newer_datanodes_is_counted_and_left_alone() {
    let (mut world, id) = ready_with_container();
    let mut strange = replica(id.0, State::Open, 3, 100);
    strange.state = 42;
    assert!(world.report(2, strange).is_empty());
    assert_eq!(state(&world, id), ContainerState::Open);
    assert_eq!(world.core.ledger.container(id).unwrap().replicas.len(), 3);
}

#[test]
fn parts_of_a_deleted_erasure_coded_container_stay_while_they_hold_data() {
    let mut world = World::ready(3);
    let info = hdds_proto::hdds::ContainerInfoProto {
        container_id: 900,
        state: hdds_proto::hdds::LifeCycleState::Deleted.into(),
        owner: "om".to_owned(),
        replication_type: hdds_proto::hdds::ReplicationType::Ec.into(),
        ec_replication_config: Some(hdds_proto::hdds::EcReplicationConfig {
            data: 3,
            parity: 2,
            codec: "rs".to_owned(),
            ec_chunk_size: 1 << 20,
        }),
        ..Default::default()
    };
    world.apply(ReplicatedCall::AddContainer(Box::new(info)));
    world.beat_plain(1);
    let mut part = replica(900, State::Closed, 0, 100);
    part.replica_index = Some(2);
    assert!(world.report(1, part).is_empty());
}

#[test]
fn commands_about_a_replica_expire() {
    let (mut world, id) = ready_with_container();
    world.core.close_container(id, world.now);
    world.settle();
    world.pass(world.core.rules.close_wait_ms);
    world.core.ledger.wall_ahead_ms = 3_600_000;
    world.core.close_expired_containers(world.now);
    let commands = world.beat_plain(1);
    let deadline = world.now + 3_600_000 + world.core.rules.command_deadline_ms;
    assert_eq!(commands[0].deadline_ms_since_epoch, Some(deadline.cast_signed()), "in wall time");
}

#[test]
fn reports_that_come_before_the_log_is_applied_are_asked_for_again() {
    let (mut world, id) = ready_with_container();
    world.core.become_follower();
    assert!(world.report(1, replica(id.0 + 900, State::Open, 1, 10)).is_empty());
    assert!(world.report(2, replica(id.0, State::Open, 1, 10)).is_empty());
    world.core.become_leader(2, world.now);
    assert_eq!(kinds(&world.beat_plain(1)), [Type::ReregisterCommand]);
    assert!(world.beat_plain(2).is_empty());
}

#[test]
fn java_s_datanodes_find_the_container_to_close_in_the_id_of_the_command() {
    let mut world = World::ready(3);
    let id = world.container();
    world.core.close_container(id, world.now);
    world.settle();
    world.pass(world.core.rules.close_wait_ms);
    world.core.close_expired_containers(world.now);
    let commands = world.beat_plain(1);
    let close = commands.iter().find_map(|command| command.close_container_command_proto.as_ref());
    assert_eq!(close.unwrap().cmd_id, id.0.cast_signed());
}

#[test]
fn an_open_container_closes_when_a_datanode_has_lost_its_replica() {
    let (mut world, id) = ready_with_container();
    world.full_report(1, &ContainerReportsProto::default());
    world.settle();
    assert_eq!(state(&world, id), ContainerState::Closing);
    let pipeline = world.core.ledger.container(id).unwrap().pipeline.unwrap();
    assert_eq!(
        world.core.ledger.pipeline(pipeline).unwrap().state,
        hdds_types::PipelineState::Closed
    );
}

#[test]
fn an_open_container_whose_replicas_were_lost_while_scm_was_down_is_missing_and_closes() {
    let (mut world, id) = ready_with_container();
    for number in 1..=3 {
        world.report(number, replica(id.0, State::Open, 5, 100));
    }
    let mut world = world.restart();
    world.register(1);
    world.register(2);
    assert_eq!(state(&world, id), ContainerState::Open, "the third member may have it");
    let health = |world: &World| {
        world.core.examine(world.core.ledger.container(id).unwrap(), &[], world.now).health
    };
    assert_eq!(health(&world), crate::replication::Health::Missing);
    world.register(3);
    assert_eq!(state(&world, id), ContainerState::Closing);
    assert_eq!(health(&world), crate::replication::Health::Missing);
}

#[test]
fn time_passes_for_a_container_whose_state_is_dated_in_the_future() {
    let (mut world, id) = ready_with_container();
    world.core.ledger.container_mut(id).unwrap().state_entered_ms = world.now + 400 * 86_400_000;
    let container = world.core.ledger.container(id).unwrap();
    assert!(world.core.time_in_state(container, world.now + 60_000) >= 60_000);
}

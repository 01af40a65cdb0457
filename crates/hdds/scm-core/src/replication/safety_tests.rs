//! Replicas that differ: which are closed, replicated, reconciled and deleted.

use std::collections::BTreeSet;

use hdds_proto::hdds::container_replica_proto::State;
use hdds_proto::hdds::scm_command_proto::Type;
use hdds_proto::hdds::{
    CommandStatus, CommandStatusReportsProto, ContainerInfoProto, ContainerReplicaProto,
    LifeCycleState, ScmCommandProto, command_status,
};
use hdds_types::{ContainerId, ContainerState, OperationalState};

use super::tests::{beat_all, cluster, copies, deletions, host, kill, task_of, turn};
use super::{DeleteReason, Health};
use crate::block::DeletedKeyBlock;
use crate::bugs::Bug;
use crate::node::Task;
use crate::test_world::{World, confirm_deletions, node_id, replica};
use crate::{ReplicatedCall, convert};

const ID: ContainerId = ContainerId(900);
const NO_NODES: [u8; 0] = [];

type SentCommands = Vec<(u8, ScmCommandProto)>;

/// A cluster with one container in this state, of which no replica is reported yet.
fn world(datanodes: usize, state: LifeCycleState, sequence: i64) -> World {
    let mut world = cluster(&vec!["/a"; datanodes]);
    add(&mut world, state, sequence, 0);
    world
}

fn add(world: &mut World, state: LifeCycleState, sequence: i64, delete_transaction: i64) {
    world.apply(ReplicatedCall::AddContainer(Box::new(ContainerInfoProto {
        container_id: ID.0.cast_signed(),
        state: state.into(),
        owner: "om".to_owned(),
        replication_type: hdds_proto::hdds::ReplicationType::Ratis.into(),
        replication_factor: Some(hdds_proto::hdds::ReplicationFactor::Three.into()),
        sequence_id: Some(sequence),
        delete_transaction_id: Some(delete_transaction),
        ..Default::default()
    })));
}

fn of(origin: u8, state: State, sequence: u64) -> ContainerReplicaProto {
    let origin_node_id = Some(node_id(origin).to_string());
    ContainerReplicaProto { origin_node_id, ..replica(ID.0, state, sequence, 100) }
}

fn quasi(origin: u8, sequence: u64) -> ContainerReplicaProto {
    of(origin, State::QuasiClosed, sequence)
}

fn in_doubt(origin: u8, committed: u64, (term, tail): (u64, u64)) -> ContainerReplicaProto {
    let (last_log_term, tail_sequence_id) = (Some(term), Some(tail));
    ContainerReplicaProto { last_log_term, tail_sequence_id, ..quasi(origin, committed) }
}

fn with(blocks: i64, checksum: i64) -> ContainerReplicaProto {
    let (key_count, data_checksum) = (Some(blocks), Some(checksum));
    ContainerReplicaProto { key_count, data_checksum, ..of(1, State::Closed, 9) }
}

/// Datanodes report; returns all commands that follow.
fn report(world: &mut World, replicas: &[(u8, ContainerReplicaProto)]) -> SentCommands {
    let mut sent = SentCommands::new();
    for (number, replica) in replicas {
        let commands = world.report(*number, replica.clone());
        sent.extend(commands.into_iter().map(|command| (*number, command)));
    }
    sent.extend(turn(world));
    sent
}

fn receivers(sent: &SentCommands, is_it: impl Fn(&ScmCommandProto) -> bool) -> Vec<u8> {
    let numbers = sent.iter().filter(|(_, command)| is_it(command)).map(|(number, _)| *number);
    numbers.collect::<BTreeSet<_>>().into_iter().collect()
}

fn forced(sent: &SentCommands) -> Vec<u8> {
    receivers(sent, |command| {
        command.close_container_command_proto.as_ref().is_some_and(|close| close.force())
    })
}

fn reconciling(sent: &SentCommands) -> Vec<u8> {
    receivers(sent, |command| command.reconcile_container_command_proto.is_some())
}

fn state(world: &World) -> (ContainerState, i64) {
    let container = world.core.ledger.container(ID).unwrap();
    (container.state, container.sequence)
}

fn health(world: &World) -> Health {
    world.core.replication.health(ID)
}

fn explanation(world: &World) -> String {
    world.core.explain_container(ID, world.now).unwrap().join("\n")
}

/// Runs the monitor of leaving datanodes until it has nothing more to wait for.
fn finish_decommission(world: &mut World, number: u8, state: OperationalState) {
    let mut heartbeat = world.heartbeat(number);
    let persisted = convert::operational_state_proto(state);
    heartbeat.datanode_details.persisted_op_state = Some(persisted.into());
    for _ in 0..4 {
        while world.core.monitor_decommission(world.now) {}
        world.settle();
        world.pass(world.core.rules.pipeline_destroy_timeout_ms);
        beat_all(world);
        world.beat(&heartbeat);
    }
}

#[test]
fn a_container_that_was_ever_reported_is_missing_and_not_empty_even_after_a_restart() {
    for (bug, expected) in
        [(None, ContainerState::Closing), (Some(Bug::StaleReplicasCount), ContainerState::Closed)]
    {
        let mut world = World::ready(3);
        let id = world.allocate(1)[0].container;
        world.report(1, replica(id.0, State::Open, 0, 0));
        let mut world = world.restart();
        world.core.plant(bug);
        world.core.force_exit_safe_mode(world.now);
        world.core.close_container(id, world.now);
        world.settle();
        for _ in 0..10 {
            world.pass(world.core.rules.close_resend_ms);
            world.core.close_expired_containers(world.now);
            world.settle();
        }
        let container = world.core.ledger.container(id).unwrap();
        assert_eq!(container.state, expected);
        let health = world.core.examine(container, &[], world.now).health;
        assert_eq!(health == Health::Missing, bug.is_none());
    }
}

#[test]
fn the_first_replica_to_return_to_a_container_closed_as_empty_is_not_closed_by_force() {
    let mut planted = world(6, LifeCycleState::Closed, 0);
    planted.core.plant(Some(Bug::StaleReplicasCount));
    assert_eq!(forced(&report(&mut planted, &[(3, quasi(3, 5))])), [3]);

    let mut world = world(6, LifeCycleState::Closed, 0);
    assert_eq!(forced(&report(&mut world, &[(3, quasi(3, 5))])), NO_NODES);
    assert_eq!(health(&world), Health::QuasiClosedStuckUnderReplicated);
    assert_eq!(forced(&report(&mut world, &[(1, quasi(1, 9)), (2, quasi(2, 9))])), [1, 2]);
}

#[test]
fn a_forced_close_names_the_origin_and_the_sequence_id_of_its_replica() {
    let mut world = world(3, LifeCycleState::QuasiClosed, 0);
    let sent = report(&mut world, &[(3, quasi(3, 5)), (2, quasi(2, 7)), (1, quasi(1, 9))]);
    let closes = sent.iter().filter_map(|(_, it)| it.close_container_command_proto.as_ref());
    let named: Vec<_> = closes.map(|it| (it.origin_node_id.clone(), it.last_sequence_id)).collect();
    assert_eq!(named, [(Some(node_id(1).to_string()), Some(9))]);
}

#[test]
fn a_forced_close_does_not_reach_the_replica_that_a_restarted_datanode_has_instead() {
    let mut world = world(3, LifeCycleState::QuasiClosed, 0);
    for (number, replica) in [(3, quasi(3, 5)), (2, quasi(2, 9)), (1, quasi(1, 9))] {
        world.report(number, replica);
    }
    let node = world.core.nodes.get(node_id(2)).unwrap();
    assert_eq!(node.queue.waiting(Type::CloseContainerCommand), 1);
    world.register_with(2, crate::test_world::details(2), vec![in_doubt(3, 5, (1, 9))]);
    let sent: SentCommands = world.beat_plain(2).into_iter().map(|command| (2, command)).collect();
    assert_eq!(forced(&sent), NO_NODES);
}

#[test]
fn closed_replicas_that_are_behind_are_no_source_do_not_count_and_go_first() {
    let mut world = world(6, LifeCycleState::Closed, 5);
    let short = [3, 4, 5].map(|number| (number, of(3, State::Closed, 5)));
    report(&mut world, &short);
    assert_eq!(forced(&report(&mut world, &[(1, quasi(1, 9))])), [1]);
    let sent = report(&mut world, &[(1, of(1, State::Closed, 9))]);
    assert!(matches!(copies(&sent)[..], [(1, 2 | 6), (1, 2 | 6)]), "{:?}", copies(&sent));
    assert_eq!((deletions(&sent), health(&world)), (vec![], Health::UnderReplicated));
    assert!(explanation(&world).contains("behind the container's sequence id"));
    let sent = report(&mut world, &[2, 6].map(|number| (number, of(1, State::Closed, 9))));
    assert_eq!(deletions(&sent), [3, 4, 5]);
    let deletes = sent.iter().filter_map(|(_, it)| it.delete_container_command_proto.as_ref());
    assert!(deletes.map(|delete| delete.kept_sequence_id).all(|kept| kept == Some(9)));
    assert_eq!(state(&world.restart()), (ContainerState::Closed, 9));
}

#[test]
fn a_container_whose_complete_replicas_are_gone_is_not_healthy() {
    let mut world = world(4, LifeCycleState::Closed, 9);
    report(&mut world, &[1, 2, 3].map(|number| (number, of(3, State::Closed, 5))));
    assert_eq!(health(&world), Health::Unhealthy);
}

#[test]
fn the_later_term_wins_against_the_longer_tail() {
    let mut world = world(3, LifeCycleState::Closing, 0);
    assert_eq!(forced(&report(&mut world, &[(1, in_doubt(1, 2, (1, 20)))])), NO_NODES);
    assert_eq!(state(&world), (ContainerState::QuasiClosed, 2));
    assert_eq!(forced(&report(&mut world, &[(2, in_doubt(2, 0, (2, 9)))])), [2]);
    let sent = report(&mut world, &[(2, of(2, State::Closed, 9))]);
    assert_eq!((state(&world), forced(&sent)), ((ContainerState::Closed, 9), vec![]));
    // The same tail is the same content only in the same term.
    let sent = report(&mut world, &[(3, in_doubt(3, 0, (2, 9))), (1, in_doubt(1, 2, (1, 9)))]);
    assert_eq!((forced(&sent), deletions(&sent)), (vec![3], vec![1]));
}

#[test]
fn the_later_term_wins_against_a_tail_of_the_same_length_with_more_known_commits() {
    let mut world = world(3, LifeCycleState::Closing, 0);
    let with_checksum =
        |sum, replica| ContainerReplicaProto { data_checksum: Some(sum), ..replica };
    let replicas = [
        (1, with_checksum(1, in_doubt(1, 1, (1, 7)))),
        (2, with_checksum(2, in_doubt(2, 0, (2, 7)))),
    ];
    assert_eq!(forced(&report(&mut world, &replicas)), [2]);
}

#[test]
fn a_replica_without_a_term_is_no_witness_and_cannot_be_ordered_against_a_tail() {
    let mut world = world(3, LifeCycleState::Closing, 0);
    let replicas = [(1, in_doubt(1, 2, (1, 20))), (2, quasi(2, 7)), (3, quasi(3, 7))];
    let sent = report(&mut world, &replicas);
    assert_eq!((forced(&sent), deletions(&sent)), (vec![], vec![]));
    assert!(reconciling(&sent).contains(&1));
    let commands = sent.iter().filter_map(|(_, it)| it.reconcile_container_command_proto.as_ref());
    assert!(commands.flat_map(|it| &it.peers).all(|peer| peer.host_name != "dn1"));
    assert!(world.core.declare_origins_lost(ID, world.now).is_err());
    assert_eq!(forced(&report(&mut world, &[(1, in_doubt(1, 7, (1, 20)))])), [1]);
}

#[test]
fn a_replica_made_before_its_source_was_reconciled_is_not_closed_with_it() {
    let mut world = world(3, LifeCycleState::QuasiClosed, 26);
    let of_origin = |committed, checksum| ContainerReplicaProto {
        data_checksum: Some(checksum),
        ..in_doubt(1, committed, (1, 26))
    };
    report(&mut world, &[(1, of_origin(26, 7)), (2, of_origin(19, 5))]);
    world.core.declare_origins_lost(ID, world.now).unwrap();
    assert_eq!(forced(&turn(&mut world)), [1]);
    let closed = ContainerReplicaProto { data_checksum: Some(7), ..of(1, State::Closed, 26) };
    assert_eq!(forced(&report(&mut world, &[(1, closed)])), NO_NODES);
}

#[test]
fn a_majority_does_not_win_against_what_is_known_to_be_committed() {
    let mut world = world(3, LifeCycleState::QuasiClosed, 30);
    let sent = report(&mut world, &[(1, in_doubt(1, 2, (1, 20))), (2, in_doubt(2, 2, (1, 20)))]);
    assert_eq!(forced(&sent), NO_NODES);
}

#[test]
fn a_replica_in_doubt_is_never_empty() {
    let mut world = world(3, LifeCycleState::QuasiClosed, 0);
    let empty = |it| ContainerReplicaProto { is_empty: Some(true), key_count: Some(0), ..it };
    report(&mut world, &[(1, empty(in_doubt(1, 0, (1, 20)))), (2, empty(quasi(2, 0)))]);
    assert_eq!(state(&world).0, ContainerState::QuasiClosed);
}

#[test]
fn equal_replicas_of_two_origins_are_one_line_and_hold_up_no_decommissioning() {
    for (bug, expected) in [
        (None, OperationalState::Decommissioned),
        (Some(Bug::WaitsForEveryOrigin), OperationalState::Decommissioning),
    ] {
        let mut world = world(4, LifeCycleState::QuasiClosed, 9);
        world.core.plant(bug);
        assert!(world.core.dismiss(&[host(4)], Task::Decommission, false, world.now).is_empty());
        report(
            &mut world,
            &[(1, quasi(1, 9)), (2, quasi(2, 9)), (3, quasi(1, 9)), (4, quasi(2, 9))],
        );
        finish_decommission(&mut world, 4, OperationalState::Decommissioning);
        assert_eq!(task_of(&world, 4), expected);
        assert_eq!(explanation(&world).contains("Next: create"), bug.is_some());
    }
}

#[test]
fn the_most_complete_line_gets_the_datanodes_and_every_origin_keeps_a_replica() {
    let mut world = world(3, LifeCycleState::QuasiClosed, 9);
    let sent = report(&mut world, &[(1, quasi(1, 9)), (2, quasi(2, 5)), (3, quasi(2, 5))]);
    let [gone @ (2 | 3)] = deletions(&sent)[..] else { panic!("{:?}", deletions(&sent)) };
    assert_eq!(copies(&report(&mut world, &[(gone, of(2, State::Deleted, 5))])), [(1, gone)]);
    let sent = report(&mut world, &[(gone, quasi(1, 9))]);
    assert_eq!((deletions(&sent), health(&world)), (vec![], Health::QuasiClosedStuck));
}

#[test]
fn an_operator_declares_the_missing_origins_lost() {
    let mut world = world(3, LifeCycleState::QuasiClosed, 0);
    assert_eq!(forced(&report(&mut world, &[(1, quasi(1, 9)), (2, quasi(2, 5))])), NO_NODES);
    assert!(explanation(&world).contains("--origins-lost"));
    world.core.declare_origins_lost(ID, world.now).unwrap();
    assert_eq!(forced(&turn(&mut world)), [1]);
    report(&mut world, &[(1, of(1, State::Closed, 9))]);
    assert_eq!(state(&world), (ContainerState::Closed, 9));
}

#[test]
fn a_more_recent_corrupt_replica_prevents_that_only_while_it_has_blocks() {
    let mut world = world(3, LifeCycleState::QuasiClosed, 0);
    let corrupt = of(2, State::Unhealthy, 12);
    report(&mut world, &[(1, quasi(1, 9)), (2, corrupt.clone())]);
    assert!(world.core.declare_origins_lost(ID, world.now).is_err());
    let empty = ContainerReplicaProto {
        key_count: Some(0),
        used: Some(0),
        is_empty: Some(true),
        ..corrupt
    };
    report(&mut world, &[(2, empty)]);
    world.core.declare_origins_lost(ID, world.now).unwrap();
    assert_eq!(forced(&turn(&mut world)), [1]);
}

#[test]
fn one_of_several_equal_stale_replicas_makes_room_for_the_good_one_of_a_decommissioning_datanode() {
    let mut world = world(4, LifeCycleState::Closed, 9);
    assert!(world.core.dismiss(&[host(4)], Task::Decommission, true, world.now).is_empty());
    let mut replicas = vec![(4, of(1, State::Closed, 9))];
    replicas.extend([1, 2, 3].map(|number| (number, quasi(2, 5))));
    let sent = report(&mut world, &replicas);
    let [gone] = deletions(&sent)[..] else { panic!("{:?}", deletions(&sent)) };
    assert_eq!(copies(&report(&mut world, &[(gone, of(2, State::Deleted, 5))])), [(4, gone)]);
}

#[test]
fn replicas_on_decommissioning_datanodes_make_no_corrupt_replica_spare() {
    let mut world = world(4, LifeCycleState::Closed, 9);
    assert!(world.core.dismiss(&[host(4)], Task::Decommission, true, world.now).is_empty());
    let mut replicas = vec![(4, of(1, State::Closed, 9))];
    replicas.extend([1, 2, 3].map(|number| (number, of(1, State::Unhealthy, 9))));
    assert_eq!(deletions(&report(&mut world, &replicas)), NO_NODES);
    assert_eq!(health(&world), Health::UnderReplicated);
}

#[test]
fn a_corrupt_replica_that_is_ahead_is_reconciled_and_kept_until_the_others_caught_up() {
    let mut world = world(4, LifeCycleState::Closed, 5);
    let mut replicas = vec![(4, of(4, State::Unhealthy, 9))];
    replicas.extend([1, 2, 3].map(|number| (number, of(1, State::Closed, 5))));
    let sent = report(&mut world, &replicas);
    assert_eq!((deletions(&sent), reconciling(&sent)), (vec![], vec![1, 2, 3]));
    assert_eq!(health(&world), Health::Unhealthy);
    let sent = report(&mut world, &[1, 2, 3].map(|number| (number, of(1, State::Closed, 9))));
    assert_eq!(deletions(&sent), [4]);
}

#[test]
fn a_datanode_does_not_leave_with_the_only_replica_that_is_ahead() {
    let mut world = world(5, LifeCycleState::Closed, 5);
    let mut replicas = vec![(4, of(4, State::Unhealthy, 9))];
    replicas.extend([1, 2, 3].map(|number| (number, of(1, State::Closed, 5))));
    report(&mut world, &replicas);
    world.core.dismiss(&[host(4)], Task::Decommission, false, world.now);
    assert_eq!(copies(&turn(&mut world)), [(4, 5)]);
    finish_decommission(&mut world, 4, OperationalState::Decommissioning);
    assert_eq!(task_of(&world, 4), OperationalState::Decommissioning);
}

#[test]
fn replicas_with_different_checksums_are_reconciled_less_and_less_often() {
    let mut world = world(4, LifeCycleState::Closed, 9);
    let replicas = [(1, with(8, 1)), (2, with(8, 1)), (3, with(8, 1)), (4, with(10, 2))];
    let sent = report(&mut world, &replicas);
    assert_eq!((deletions(&sent), reconciling(&sent)), (vec![], vec![1, 2, 3, 4]));
    assert_eq!(health(&world), Health::Unhealthy);
    let mut rounds = Vec::new();
    for round in 1..=7 {
        world.pass(world.core.rules.command_timeout_ms);
        rounds.extend((!reconciling(&turn(&mut world)).is_empty()).then_some(round));
    }
    assert_eq!(rounds, [1, 3, 7]);
    let sent = report(&mut world, &[1, 2, 3].map(|number| (number, with(10, 2))));
    assert_eq!(deletions(&sent).len(), 1);
}

#[test]
fn replicas_that_were_closed_in_another_history_are_merged_and_not_replaced() {
    let mut world = world(3, LifeCycleState::Closed, 5);
    let shorter = ContainerReplicaProto { block_commit_sequence_id: Some(5), ..with(4, 1) };
    let longer = ContainerReplicaProto { state: State::QuasiClosed.into(), ..with(8, 2) };
    let sent = report(&mut world, &[(1, longer), (2, shorter.clone()), (3, shorter)]);
    assert_eq!((deletions(&sent), forced(&sent)), (vec![], vec![1]));
    let sent = report(&mut world, &[(1, with(8, 2))]);
    assert_eq!((deletions(&sent), reconciling(&sent)), (vec![], vec![1, 2, 3]));
    report(&mut world, &[1, 2, 3].map(|number| (number, with(12, 3))));
    assert_eq!(health(&world), Health::Healthy);
}

#[test]
fn the_replica_that_missed_deletions_is_the_surplus_or_is_reconciled() {
    for lagging in 1..=4 {
        let mut world = world(4, LifeCycleState::Closed, 9);
        let blocks = |number| if number == lagging { 12 } else { 3 };
        let sent = report(&mut world, &[1, 2, 3, 4].map(|it| (it, with(blocks(it), 1))));
        assert_eq!(deletions(&sent), [lagging]);
    }
    let mut world = world(3, LifeCycleState::Closed, 9);
    let sent = report(&mut world, &[(1, with(3, 1)), (2, with(3, 1)), (3, with(12, 1))]);
    assert!(reconciling(&sent).contains(&3));
}

#[test]
fn replicas_that_report_their_deletions_one_after_the_other_are_not_reconciled() {
    let mut world = world(3, LifeCycleState::Closed, 9);
    report(&mut world, &[1, 2, 3].map(|number| (number, with(12, 1))));
    assert_eq!(reconciling(&report(&mut world, &[(1, with(3, 1))])), NO_NODES);
}

#[test]
fn a_replica_that_is_still_executing_deletions_is_reconciled_only_if_extra_blocks_remain() {
    let mut world = world(3, LifeCycleState::Closed, 9);
    let busy = ContainerReplicaProto { has_pending_deletions: Some(true), ..with(12, 1) };
    let sent = report(&mut world, &[(1, with(3, 1)), (2, with(3, 1)), (3, busy)]);
    assert_eq!(reconciling(&sent), NO_NODES);
    assert!(reconciling(&report(&mut world, &[(3, with(5, 1))])).contains(&3));
}

#[test]
fn replicas_that_missed_different_deletions_are_reconciled_although_their_counts_agree() {
    let mut world = world(3, LifeCycleState::Closed, 9);
    let deleted = |sum| ContainerReplicaProto { deleted_blocks_checksum: Some(sum), ..with(3, 1) };
    assert_eq!(reconciling(&report(&mut world, &[(1, deleted(7)), (2, deleted(7))])), NO_NODES);
    assert_eq!(reconciling(&report(&mut world, &[(3, deleted(8))])), [1, 2, 3]);
}

#[test]
fn a_deleted_container_is_restored_unless_the_replica_only_missed_deletions() {
    let cases = [
        (State::Closed, 9, 0, ContainerState::Deleted),
        (State::Unhealthy, 9, 0, ContainerState::Deleted),
        (State::Closed, 12, 0, ContainerState::Closed),
        (State::QuasiClosed, 12, 0, ContainerState::QuasiClosed),
        (State::Closed, 9, 4, ContainerState::Closed),
    ];
    for (replica_state, sequence, seen, expected) in cases {
        let mut world = cluster(&["/a"; 3]);
        add(&mut world, LifeCycleState::Deleted, 9, 4);
        let mut returning = of(1, replica_state, sequence);
        returning.delete_transaction_id = Some(seen);
        let sent = report(&mut world, &[(1, returning)]);
        assert_eq!(state(&world), (expected, sequence.cast_signed()));
        assert_eq!(deletions(&sent).len(), usize::from(expected == ContainerState::Deleted));
    }
}

#[test]
fn a_deletion_whose_reason_does_not_hold_is_an_error_and_deletes_nothing() {
    let mut world = world(3, LifeCycleState::Closed, 9);
    report(&mut world, &[(1, of(1, State::Closed, 9)), (2, of(2, State::Closed, 5))]);
    let node = world.core.nodes.get(node_id(1)).unwrap().index;
    for reason in [
        DeleteReason::Surplus(node),
        DeleteReason::MakesRoom(node),
        DeleteReason::ContainerDeleted(node),
        DeleteReason::ContainerUnknown(node, 0),
        DeleteReason::Empty,
        DeleteReason::NoReplicaLeft,
    ] {
        world.core.delete(ID, reason, world.now);
        assert_eq!(world.core.take_errors().len(), 1, "{reason:?}");
        assert_eq!(deletions(&turn(&mut world)), NO_NODES);
        assert_eq!(state(&world).0, ContainerState::Closed);
    }
}

#[test]
fn a_failed_replication_is_retried_from_another_source_and_then_with_a_backoff() {
    let fail = |world: &mut World, sent: &SentCommands| {
        let (from, id) = sent
            .iter()
            .find_map(|(from, command)| {
                Some((*from, command.replicate_container_command_proto.as_ref()?.cmd_id))
            })
            .unwrap();
        let status = CommandStatus {
            cmd_id: id,
            status: command_status::Status::Failed.into(),
            r#type: Type::ReplicateContainerCommand.into(),
            ..Default::default()
        };
        let mut heartbeat = world.heartbeat(from);
        heartbeat.command_status_reports =
            vec![CommandStatusReportsProto { cmd_status: vec![status] }];
        world.beat(&heartbeat);
        turn(world)
    };
    let mut world = world(4, LifeCycleState::Closed, 9);
    let first = report(&mut world, &[(1, with(3, 1)), (2, with(3, 1))]);
    let [(source, target)] = copies(&first)[..] else { panic!("one replica is missing") };
    let second = fail(&mut world, &first);
    assert_eq!(copies(&second), [(3 - source, 7 - target)]);
    assert_eq!(copies(&fail(&mut world, &second)), []);
    world.pass(5_000);
    assert!(matches!(copies(&turn(&mut world))[..], [(from, _)] if from == source));
}

#[test]
fn a_stale_replica_holds_up_the_maintenance_of_its_datanode_only_if_it_may_have_other_blocks() {
    for (blocks, expected) in
        [(2, OperationalState::InMaintenance), (4, OperationalState::EnteringMaintenance)]
    {
        let mut world = world(3, LifeCycleState::Closed, 9);
        let task = Task::Maintenance { until: 0 };
        assert!(world.core.dismiss(&[host(3)], task, false, world.now).is_empty());
        let stale = ContainerReplicaProto { key_count: Some(blocks), ..quasi(3, 5) };
        report(&mut world, &[(1, with(3, 1)), (2, with(3, 1)), (3, stale)]);
        // The first pass is spent on waiting for a degraded pipeline.
        for _ in 0..2 {
            finish_decommission(&mut world, 3, OperationalState::EnteringMaintenance);
        }
        assert_eq!(task_of(&world, 3), expected, "with {blocks} blocks");
    }
}

#[test]
fn block_deletion_does_not_wait_for_datanodes_out_of_service() {
    for (task, is_off) in [(Task::Decommission, false), (Task::Maintenance { until: 0 }, true)] {
        let mut world = world(4, LifeCycleState::Closed, 9);
        assert!(world.core.dismiss(&[host(4)], task, false, world.now).is_empty());
        report(&mut world, &[1, 2, 3, 4].map(|number| (number, with(3, 1))));
        if is_off {
            finish_decommission(&mut world, 4, OperationalState::EnteringMaintenance);
            assert_eq!(task_of(&world, 4), OperationalState::InMaintenance);
            kill(&mut world, &[4]);
        }
        let blocks = [DeletedKeyBlock { container: ID, local: 1, sizes: None }];
        let call = (0..5).find_map(|_| {
            world.settle();
            world.core.plan_deletion(&blocks, world.now)
        });
        world.apply(call.unwrap());
        world.core.delete_blocks(world.now);
        let sent = beat_all(&mut world);
        let deleting = receivers(&sent, |command| command.delete_blocks_command_proto.is_some());
        assert_eq!(deleting, if is_off { vec![1, 2, 3] } else { vec![1, 2, 3, 4] });
        deleting.into_iter().for_each(|number| confirm_deletions(&mut world, number, &sent));
        assert_eq!(world.core.ledger.deleted.len(), usize::from(is_off), "kept for its return");
    }
}

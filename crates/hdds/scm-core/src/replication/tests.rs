use hdds_proto::hdds::container_replica_proto::State;
use hdds_proto::hdds::scm_command_proto::Type;
use hdds_proto::hdds::{NodeReportProto, ScmCommandProto};
use hdds_types::{ContainerEvent, ContainerId, ContainerState, OperationalState};

use super::Health;
use crate::block::DeletedKeyBlock;
use crate::node::{HostName, Task};
use crate::test_world::{World, confirm_deletions, details, kinds, node_id, node_report, replica};
use crate::{ReplicatedCall, Rules, convert};

const SEQUENCE: u64 = 7;

/// A cluster of so many datanodes, in racks by number, in which everybody has reported.
pub(super) fn cluster(racks: &[&str]) -> World {
    let mut world = World::new(Rules::default());
    for (at, rack) in racks.iter().enumerate() {
        let number = at as u8 + 1;
        let mut details = details(number);
        details.network_location = Some((*rack).to_owned());
        world.register_with(number, details, Vec::new());
    }
    world.open_pipelines();
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    beat_all(&mut world);
    world
}

pub(super) fn beat_all(world: &mut World) -> Vec<(u8, ScmCommandProto)> {
    let numbers = 1..=world.core.nodes.len() as u8;
    let silent = |world: &World, number| {
        let node = world.core.nodes.get(node_id(number)).unwrap();
        node.health == hdds_types::NodeHealth::Dead
    };
    let beats = numbers.filter(|number| !silent(world, *number)).collect::<Vec<_>>();
    let commands = beats.into_iter().flat_map(|number| {
        let commands = world.beat_plain(number);
        commands.into_iter().map(move |command| (number, command))
    });
    commands.collect()
}

/// A closed container with data and copies on these datanodes.
fn closed(world: &mut World, id: u64, holders: &[u8]) -> ContainerId {
    let info = hdds_proto::hdds::ContainerInfoProto {
        container_id: id as i64,
        state: hdds_proto::hdds::LifeCycleState::Closed.into(),
        owner: "om".to_owned(),
        replication_type: hdds_proto::hdds::ReplicationType::Ratis.into(),
        replication_factor: Some(hdds_proto::hdds::ReplicationFactor::Three.into()),
        sequence_id: Some(SEQUENCE as i64),
        number_of_keys: 10,
        ..Default::default()
    };
    world.apply(ReplicatedCall::AddContainer(Box::new(info)));
    for holder in holders {
        world.report(*holder, replica(id, State::Closed, SEQUENCE, 100));
    }
    ContainerId(id)
}

/// Lets the manager do all that it can now; returns what datanodes are told.
pub(super) fn turn(world: &mut World) -> Vec<(u8, ScmCommandProto)> {
    while world.core.replicate(world.now) {}
    world.settle();
    while world.core.replicate(world.now) {}
    beat_all(world)
}

/// Who is told to send a copy, and to whom.
pub(super) fn copies(commands: &[(u8, ScmCommandProto)]) -> Vec<(u8, u8)> {
    let copy = |(from, command): &(u8, ScmCommandProto)| {
        let copy = command.replicate_container_command_proto.as_ref()?;
        let host = &copy.target.as_ref()?.host_name;
        Some((*from, host.trim_start_matches("dn").parse().unwrap()))
    };
    commands.iter().filter_map(copy).collect()
}

pub(super) fn deletions(commands: &[(u8, ScmCommandProto)]) -> Vec<u8> {
    let deletes = |command: &ScmCommandProto| command.delete_container_command_proto.is_some();
    commands.iter().filter(|(_, command)| deletes(command)).map(|(node, _)| *node).collect()
}

pub(super) fn kill(world: &mut World, numbers: &[u8]) {
    for _ in 0..3 {
        world.pass(world.core.rules.dead_after_ms / 2);
        for number in 1..=world.core.nodes.len() as u8 {
            if !numbers.contains(&number) {
                world.beat_plain(number);
            }
        }
        world.core.check_nodes(world.now);
        world.settle();
    }
}

pub(super) fn host(number: u8) -> HostName {
    let host = format!("dn{number}");
    HostName { text: host.clone(), host, port: None, addresses: Vec::new() }
}

pub(super) fn task_of(world: &World, number: u8) -> OperationalState {
    world.core.nodes.get(node_id(number)).unwrap().operational
}

#[test]
fn a_lost_replica_is_replicated_from_one_that_is_left() {
    let mut world = cluster(&["/a"; 4]);
    let id = closed(&mut world, 900, &[1, 2, 3]);
    assert!(copies(&turn(&mut world)).is_empty());
    kill(&mut world, &[1]);
    let scheduled = copies(&turn(&mut world));
    assert!(matches!(scheduled[..], [(2 | 3, 4)]), "{scheduled:?}");
    assert_eq!(world.core.replication.health(id), Health::UnderReplicated);
    // It is on its way: nothing more is ordered.
    assert!(copies(&turn(&mut world)).is_empty());
    world.report(4, replica(id.0, State::Closed, SEQUENCE, 100));
    assert_eq!(world.core.replication.health(id), Health::Healthy);
    let totals = world.core.replication.totals;
    assert_eq!((totals.replications_sent, totals.copies_made), (1, 1));
}

#[test]
fn a_copy_that_was_made_while_blocks_were_deleted_loses_them_too() {
    let mut world = cluster(&["/a"; 4]);
    let id = closed(&mut world, 900, &[1, 2, 3]);
    let blocks = [DeletedKeyBlock { container: id, local: 1, sizes: None }];
    let call = (0..5).find_map(|_| {
        world.settle();
        world.core.plan_deletion(&blocks, world.now)
    });
    world.apply(call.unwrap());
    world.core.delete_blocks(world.now);
    let commands_sent = beat_all(&mut world);
    let deleting = |commands_sent: &[(u8, ScmCommandProto)]| -> Vec<u8> {
        let deletes = commands_sent.iter().filter(|(_, c)| c.delete_blocks_command_proto.is_some());
        deletes.map(|(number, _)| *number).collect()
    };
    assert_eq!(deleting(&commands_sent), [1, 2, 3]);
    // Datanode 1 dies; another sends its copy, which still has the block, before it deletes it.
    kill(&mut world, &[1]);
    assert_eq!(copies(&turn(&mut world)).len(), 1);
    for number in [2, 3] {
        confirm_deletions(&mut world, number, &commands_sent);
    }
    world.core.delete_blocks(world.now);
    assert_eq!(deleting(&beat_all(&mut world)), [] as [u8; 0], "the copy is on its way");
    assert_eq!(world.core.ledger.deleted.len(), 1);
    world.report(4, replica(id.0, State::Closed, SEQUENCE, 100));
    world.core.delete_blocks(world.now);
    let commands_sent = beat_all(&mut world);
    assert_eq!(deleting(&commands_sent), [4]);
    confirm_deletions(&mut world, 4, &commands_sent);
    assert!(world.core.ledger.deleted.is_empty());
}

#[test]
fn a_replication_that_times_out_is_retried() {
    let mut world = cluster(&["/a"; 4]);
    closed(&mut world, 900, &[1, 2]);
    assert_eq!(copies(&turn(&mut world)).len(), 1);
    world.pass(world.core.rules.command_timeout_ms - 1);
    assert!(copies(&turn(&mut world)).is_empty());
    world.pass(1);
    assert_eq!(copies(&turn(&mut world)).len(), 1);
    assert_eq!(world.core.replication.totals.copies_late, 1);
}

#[test]
fn a_replication_whose_source_is_corrupt_or_gone_is_retried_from_another() {
    for state in [State::Unhealthy, State::Deleted] {
        let mut world = cluster(&["/a"; 6]);
        let id = closed(&mut world, 900, &[1, 2]);
        let [(source, _)] = copies(&turn(&mut world))[..] else { panic!("one is missing") };
        world.report(source, replica(id.0, state, SEQUENCE, 100));
        let scheduled = copies(&turn(&mut world));
        assert_eq!(scheduled.len(), 2, "{state:?}");
        assert!(scheduled.iter().all(|(from, _)| *from == 3 - source), "{state:?}: {scheduled:?}");
    }
}

#[test]
fn every_leader_deletes_the_same_excess_replica() {
    let mut world = cluster(&["/a"; 5]);
    let id = closed(&mut world, 900, &[1, 2, 3, 4]);
    let first = deletions(&turn(&mut world));
    assert_eq!(first.len(), 1);
    world.core.become_follower();
    world.core.become_leader(2, world.now);
    assert!(deletions(&turn(&mut world)).is_empty(), "the last leader's order may be under way");
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    assert_eq!(deletions(&turn(&mut world)), first);
    world.report(first[0], replica(id.0, State::Deleted, SEQUENCE, 0));
    assert!(deletions(&turn(&mut world)).is_empty());
}

#[test]
fn a_copy_on_a_silent_datanode_is_no_reason_to_delete_another() {
    let mut world = cluster(&["/a"; 5]);
    closed(&mut world, 900, &[1, 2, 3, 4]);
    world.pass(world.core.rules.stale_after_ms);
    for number in [2, 3, 4, 5] {
        world.beat_plain(number);
    }
    world.core.check_nodes(world.now);
    assert!(deletions(&turn(&mut world)).is_empty());
}

#[test]
fn a_corrupt_replica_is_deleted_only_after_it_is_replaced() {
    let mut world = cluster(&["/a"; 4]);
    let id = closed(&mut world, 900, &[1, 2, 3]);
    world.report(1, replica(id.0, State::Unhealthy, SEQUENCE, 100));
    let commands = turn(&mut world);
    assert!(matches!(copies(&commands)[..], [(2 | 3, 4)]));
    assert!(deletions(&commands).is_empty());
    world.report(4, replica(id.0, State::Closed, SEQUENCE, 100));
    assert_eq!(deletions(&turn(&mut world)), [1]);
}

#[test]
fn a_corrupt_replica_makes_room_where_no_other_datanode_is_left() {
    let mut world = cluster(&["/a"; 3]);
    let id = closed(&mut world, 900, &[1, 2, 3]);
    world.report(1, replica(id.0, State::Unhealthy, SEQUENCE, 100));
    assert_eq!(deletions(&turn(&mut world)), [1]);
    world.report(1, replica(id.0, State::Deleted, SEQUENCE, 0));
    assert!(matches!(copies(&turn(&mut world))[..], [(2 | 3, 1)]));
}

#[test]
fn the_last_corrupt_replicas_are_kept_in_number() {
    let mut world = cluster(&["/a"; 4]);
    let id = closed(&mut world, 900, &[1]);
    world.report(1, replica(id.0, State::Unhealthy, SEQUENCE, 100));
    let scheduled = copies(&turn(&mut world));
    assert_eq!(scheduled.len(), 2, "{scheduled:?}");
    assert_eq!(world.core.replication.health(id), Health::UnhealthyUnderReplicated);
}

#[test]
fn copies_in_one_rack_are_spread_and_the_surplus_goes_where_two_are() {
    let mut world = cluster(&["/a", "/a", "/a", "/b"]);
    let id = closed(&mut world, 900, &[1, 2, 3]);
    assert!(matches!(copies(&turn(&mut world))[..], [(1..=3, 4)]));
    assert_eq!(world.core.replication.health(id), Health::MisReplicated);
    world.report(4, replica(id.0, State::Closed, SEQUENCE, 100));
    let gone = deletions(&turn(&mut world));
    assert!(matches!(gone[..], [1..=3]), "{gone:?}");
}

#[test]
fn a_lost_rack_is_made_up_for() {
    let mut world = cluster(&["/a", "/a", "/b", "/b", "/c"]);
    closed(&mut world, 900, &[1, 2, 3]);
    kill(&mut world, &[1, 2]);
    let scheduled = copies(&turn(&mut world));
    assert_eq!(scheduled.iter().map(|(from, _)| *from).collect::<Vec<_>>(), [3, 3]);
    let to: Vec<u8> = scheduled.iter().map(|(_, to)| *to).collect();
    assert!(to.contains(&5) && to.contains(&4), "{to:?}");
}

#[test]
fn nothing_is_replicated_before_all_datanodes_had_time_to_report() {
    let mut world = cluster(&["/a"; 4]);
    closed(&mut world, 900, &[1, 2]);
    world.core.become_follower();
    world.core.become_leader(2, world.now);
    assert!(copies(&turn(&mut world)).is_empty());
    world.core.replication.running = false;
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    assert!(copies(&turn(&mut world)).is_empty(), "the operator has switched it off");
    world.core.replication.running = true;
    assert_eq!(copies(&turn(&mut world)).len(), 1);
}

#[test]
fn a_failover_every_minute_delays_only_the_deletion_of_replicas() {
    let mut world = cluster(&["/a"; 5]);
    closed(&mut world, 900, &[1, 2, 3, 4]);
    for term in 2..10 {
        world.core.become_follower();
        world.core.become_leader(term, world.now);
        let id = closed(&mut world, 900 + term, &[1, 2]);
        world.pass(60_000);
        beat_all(&mut world);
        let commands = turn(&mut world);
        assert!(deletions(&commands).is_empty());
        let [(_, target)] = copies(&commands)[..] else { panic!("term {term}: {commands:?}") };
        world.report(target, replica(id.0, State::Closed, SEQUENCE, 100));
    }
    world.pass(world.core.rules.wait_after_safe_mode_ms - 60_000);
    beat_all(&mut world);
    assert_eq!(deletions(&turn(&mut world)).len(), 1);
}

#[test]
fn a_container_without_blocks_is_deleted_with_its_copies() {
    let mut world = cluster(&["/a"; 3]);
    let id = closed(&mut world, 900, &[1, 2, 3]);
    let mut empty = replica(id.0, State::Closed, SEQUENCE, 0);
    empty.is_empty = Some(true);
    for number in 1..=3 {
        assert_eq!(world.core.ledger.container(id).unwrap().state, ContainerState::Closed);
        world.report(number, empty.clone());
        turn(&mut world);
    }
    assert_eq!(world.core.ledger.container(id).unwrap().state, ContainerState::Deleting);
    for number in 1..=3 {
        world.report(number, replica(id.0, State::Deleted, SEQUENCE, 0));
    }
    assert_eq!(world.core.ledger.container(id).unwrap().state, ContainerState::Deleted);
}

#[test]
fn one_datanode_sends_no_more_copies_at_a_time_than_it_may() {
    let mut world = cluster(&["/a"; 4]);
    world.core.rules.copies_per_node_max = 3;
    world.core.rules.copies_under_way_share = 10.0;
    for id in 900..920 {
        closed(&mut world, id, &[1, 2]);
    }
    let scheduled = copies(&turn(&mut world));
    let from = |number| scheduled.iter().filter(|(from, _)| *from == number).count();
    assert_eq!((from(1), from(2)), (3, 3));
    world.report(scheduled[0].1, replica(900, State::Closed, SEQUENCE, 100));
    assert_eq!(copies(&turn(&mut world)).len(), 1, "the next begins when one is done");
}

#[test]
fn containers_with_the_fewest_copies_come_first() {
    let mut world = cluster(&["/a"; 5]);
    world.core.rules.copies_under_way_share = 0.0;
    closed(&mut world, 900, &[1, 2]);
    closed(&mut world, 901, &[3]);
    let commands = turn(&mut world);
    assert_eq!(copies(&commands)[0].0, 3);
}

#[test]
fn a_datanode_is_decommissioned_once_all_it_has_is_elsewhere() {
    let mut world = cluster(&["/a"; 5]);
    let ids: Vec<_> = (900..905).map(|id| closed(&mut world, id, &[1, 2, 3])).collect();
    assert!(world.core.dismiss(&[host(1)], Task::Decommission, false, world.now).is_empty());
    world.settle();
    let mut commands_sent = Vec::new();
    for _ in 0..3 {
        while world.core.monitor_decommission(world.now) {}
        commands_sent.extend(turn(&mut world));
    }
    let states: Vec<_> = commands_sent.iter().map(|(_, command)| command.command_type()).collect();
    assert!(states.contains(&Type::SetNodeOperationalStateCommand));
    let scheduled = copies(&commands_sent);
    assert_eq!(scheduled.len(), ids.len(), "{scheduled:?}");
    assert_eq!(world.core.decommissions().next().unwrap().1.lacking.len(), ids.len());
    // From any that has it, the one that leaves included.
    for (id, (_, to)) in ids.iter().zip(&scheduled) {
        world.report(*to, replica(id.0, State::Closed, SEQUENCE, 100));
    }
    // The order of commands is not that of containers: whoever is short gets its copy now.
    for _ in 0..3 {
        for command in turn(&mut world) {
            let Some(copy) = command.1.replicate_container_command_proto else { continue };
            let to = copy.target.unwrap().host_name.trim_start_matches("dn").parse().unwrap();
            world.report(to, replica(copy.container_id as u64, State::Closed, SEQUENCE, 100));
        }
    }
    // They close once their substitute is open.
    world.open_pipelines();
    while world.core.monitor_decommission(world.now) {}
    world.settle();
    assert_eq!(task_of(&world, 1), OperationalState::Decommissioning, "its pipelines are there");
    world.pass(world.core.rules.pipeline_destroy_timeout_ms);
    let mut heartbeat = world.heartbeat(1);
    let persisted = convert::operational_state_proto(OperationalState::Decommissioning);
    heartbeat.datanode_details.persisted_op_state = Some(persisted.into());
    for _ in 0..3 {
        while world.core.monitor_decommission(world.now) {}
        world.settle();
        world.beat(&heartbeat);
    }
    assert_eq!(task_of(&world, 1), OperationalState::Decommissioned);
}

#[test]
fn the_end_of_a_decommission_is_foretold_by_the_bytes_that_were_sent() {
    let mut world = cluster(&["/a"; 5]);
    for id in 900..905 {
        closed(&mut world, id, &[1, 2, 3]);
    }
    let report_sent = |world: &mut World, sent: u64| {
        let mut heartbeat = world.heartbeat(2);
        heartbeat.node_report =
            Some(NodeReportProto { sent: Some(sent), ..node_report(100 << 30) });
        world.beat(&heartbeat);
    };
    report_sent(&mut world, 1_000_000);
    assert!(world.core.dismiss(&[host(1)], Task::Decommission, false, world.now).is_empty());
    for _ in 0..3 {
        while world.core.monitor_decommission(world.now) {}
        turn(&mut world);
    }
    world.pass(200_000);
    while world.core.monitor_decommission(world.now) {}
    let explained =
        |world: &World| world.core.explain_datanode(node_id(1), world.now).unwrap().join("\n");
    assert!(
        explained(&world).contains("unknown until the first container"),
        "{}",
        explained(&world)
    );
    // All five are on their way, half of their bytes are there.
    report_sent(&mut world, 1_000_250);
    assert!(explained(&world).contains("Estimated time remaining: 200 s"), "{}", explained(&world));
}

#[test]
fn in_maintenance_two_copies_are_enough_and_it_ends_by_itself() {
    let mut world = cluster(&["/a"; 4]);
    let id = closed(&mut world, 900, &[1, 2, 3]);
    let until = (world.now / 1000 + 3600) as i64;
    let task = Task::Maintenance { until };
    assert!(world.core.dismiss(&[host(1)], task, false, world.now).is_empty());
    assert!(copies(&turn(&mut world)).is_empty());
    assert!(world.core.dismiss(&[host(2)], task, false, world.now).is_empty());
    assert_eq!(copies(&turn(&mut world)).len(), 1, "one in service is not enough");
    world.pass(3_600_000);
    beat_all(&mut world);
    world.core.monitor_decommission(world.now);
    assert_eq!(task_of(&world, 1), OperationalState::InService);
    assert!(world.core.ledger.container(id).is_some());
}

#[test]
fn a_datanode_that_dies_while_it_leaves_is_like_any_other() {
    let mut world = cluster(&["/a"; 5]);
    let id = closed(&mut world, 900, &[1, 2, 3]);
    world.core.dismiss(&[host(1)], Task::Decommission, false, world.now);
    kill(&mut world, &[1]);
    world.core.monitor_decommission(world.now);
    assert_eq!(task_of(&world, 1), OperationalState::InService);
    assert_eq!(world.core.ledger.container(id).unwrap().replicas.len(), 2);
}

#[test]
fn hosts_that_cannot_go_are_named_with_the_reason() {
    let mut world = cluster(&["/a"; 3]);
    closed(&mut world, 900, &[1, 2, 3]);
    let now = world.now;
    let failures = world.core.dismiss(&[host(9)], Task::Decommission, false, now);
    assert!(failures[0].error.contains("not running any datanodes"), "{failures:?}");
    let failures = world.core.dismiss(&[host(1)], Task::Decommission, false, now);
    assert_eq!(failures[0].host, "AllHosts");
    assert!(
        failures[0].error.starts_with("Insufficient nodes. Tried to decommission 1 nodes out of 3")
    );
    assert!(world.core.dismiss(&[host(1)], Task::Decommission, true, now).is_empty());
    let maintenance = Task::Maintenance { until: 0 };
    let failures = world.core.dismiss(&[host(1)], maintenance, true, now);
    assert!(failures[0].error.contains("in state DECOMMISSIONING"), "{failures:?}");
    let wrong = HostName { port: Some(1), ..host(2) };
    let failures = world.core.dismiss(&[wrong], Task::Decommission, true, now);
    assert!(failures[0].error.contains("port number doesn't match"), "{failures:?}");
    assert!(world.core.recommission(&[host(1)], now).is_empty());
    assert_eq!(task_of(&world, 1), OperationalState::InService);
}

#[test]
fn what_each_writer_of_a_stuck_container_has_is_kept_by_itself() {
    let mut world = cluster(&["/a"; 7]);
    let id = closed(&mut world, 900, &[]);
    let info = world.core.ledger.container(id).unwrap().to_proto();
    let quasi = |number: u8, origin: u8, sequence| {
        let mut copy = replica(901, State::QuasiClosed, sequence, 100);
        copy.origin_node_id = Some(node_id(origin).to_string());
        (number, copy)
    };
    let info = hdds_proto::hdds::ContainerInfoProto {
        container_id: 901,
        state: hdds_proto::hdds::LifeCycleState::QuasiClosed.into(),
        ..info
    };
    world.apply(ReplicatedCall::AddContainer(Box::new(info)));
    for (number, copy) in [quasi(1, 1, 5), quasi(2, 2, 7)] {
        world.report(number, copy);
    }
    let scheduled = copies(&turn(&mut world));
    let from = |number| scheduled.iter().filter(|(from, _)| *from == number).count();
    assert_eq!((from(1), from(2)), (1, 2), "{scheduled:?}");
    let stuck = ContainerId(901);
    assert_eq!(world.core.replication.health(stuck), Health::QuasiClosedStuckUnderReplicated);
    // The third writer is back: the freshest copy is right.
    let (number, copy) = quasi(3, 3, 6);
    world.report(number, copy);
    assert_eq!(kinds(&world.beat_plain(2)), [Type::CloseContainerCommand]);
}

#[test]
fn the_report_counts_what_is_wrong_and_says_when_all_were_looked_at() {
    let mut world = cluster(&["/a"; 4]);
    assert_eq!(world.core.replication.passed_ms(), None);
    turn(&mut world);
    assert_eq!(world.core.replication.passed_ms(), Some(world.now));
    for id in 900..910 {
        closed(&mut world, id, &[]);
    }
    closed(&mut world, 910, &[1, 2, 3]);
    world.pass(world.core.rules.examine_every_ms);
    turn(&mut world);
    let missing: Vec<u64> =
        world.core.replication.with_health(Health::Missing).map(|id| id.0).collect();
    assert_eq!(missing, (900..910).collect::<Vec<_>>());
    let event = ContainerEvent::Delete;
    world.apply(ReplicatedCall::UpdateContainerState { id: ContainerId(900), event, sequence: 0 });
    world.settle();
    assert_eq!(world.core.replication.with_health(Health::Missing).len(), 9);
}

#[test]
fn a_replica_goes_only_where_there_is_space_for_it() {
    let mut world = cluster(&["/a"; 5]);
    let mut full = world.heartbeat(4);
    full.node_report = Some(node_report(150));
    world.beat(&full);
    closed(&mut world, 900, &[1, 2]);
    let scheduled = copies(&turn(&mut world));
    assert!(matches!(scheduled[..], [(_, 3 | 5)]), "{scheduled:?}");
}

#[test]
fn a_replication_is_retried_early_only_if_its_source_does_not_have_the_command() {
    for (running, retries) in [(0, 1), (1, 0)] {
        let mut world = cluster(&["/a"; 4]);
        closed(&mut world, 900, &[1, 2]);
        let (source, _) = copies(&turn(&mut world))[0];
        let mut heartbeat = world.heartbeat(source);
        heartbeat.command_queue_report = Some(hdds_proto::hdds::CommandQueueReportProto {
            command: vec![Type::ReplicateContainerCommand.into()],
            count: vec![running],
        });
        for _ in 0..3 {
            assert_eq!(copies(&turn(&mut world)), []);
            world.pass(30_000);
            world.beat(&heartbeat);
        }
        assert_eq!(copies(&turn(&mut world)).len(), retries);
    }
}

#[test]
fn a_returned_replica_makes_room_only_after_another_datanode_was_heard() {
    let mut world = cluster(&["/a"; 3]);
    let id = closed(&mut world, 900, &[1, 2, 3]);
    world.pass(1_000);
    world.register(1);
    world.report(1, replica(id.0, State::Unhealthy, SEQUENCE, 100));
    assert!(deletions(&turn(&mut world)).is_empty());
    world.pass(30_000);
    assert_eq!(deletions(&turn(&mut world)), [1]);
}

/// The delete commands of the next five minutes, in which the datanodes report `queued` of them and execute none.
pub(super) fn deletions_sent_while_queued(world: &mut World, queued: u32) -> Vec<u8> {
    let mut commands = Vec::new();
    for _ in 0..10 {
        while world.core.replicate(world.now) {}
        for number in 1..=world.core.nodes.len() as u8 {
            let mut heartbeat = world.heartbeat(number);
            heartbeat.command_queue_report = Some(hdds_proto::hdds::CommandQueueReportProto {
                command: vec![Type::DeleteContainerCommand.into()],
                count: vec![queued],
            });
            commands.extend(world.beat(&heartbeat).into_iter().map(|command| (number, command)));
        }
        world.pass(30_000);
    }
    deletions(&commands)
}

#[test]
fn the_deletion_of_a_stale_replica_is_repeated_once_its_datanode_has_no_such_command() {
    let mut world = cluster(&["/a"; 3]);
    let id = closed(&mut world, 900, &[1, 2]);
    world.report(3, replica(id.0, State::QuasiClosed, SEQUENCE - 1, 100));
    assert_eq!(deletions_sent_while_queued(&mut world, 1), [3]);
    assert_eq!(deletions_sent_while_queued(&mut world, 0), [3, 3]);
}

#[test]
fn the_deletion_of_a_current_replica_stays_pending_until_its_timeout() {
    let mut world = cluster(&["/a"; 4]);
    closed(&mut world, 900, &[1, 2, 3, 4]);
    assert_eq!(deletions_sent_while_queued(&mut world, 0).len(), 1);
}

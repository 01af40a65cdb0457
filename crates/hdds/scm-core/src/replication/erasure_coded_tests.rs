//! Erasure-coded containers, from allocation to repair.

use std::collections::{BTreeMap, BTreeSet};

use hdds_proto::hdds::container_replica_proto::State;
use hdds_proto::hdds::{self, ContainerReplicaProto, ScmCommandProto};
use hdds_types::{ContainerId, ContainerState, OperationalState, PipelineState, ReplicationConfig};

use super::Health;
use super::tests::{
    cluster, copies, deletions, deletions_sent_while_queued, host, kill, task_of, turn,
};
use crate::balancer::Balancing;
use crate::block::{AllocatedBlock, Allocation, BlockRequest};
use crate::node::Task;
use crate::rng::Rng;
use crate::test_world::{World, block_request, node_id, node_report, replica};
use crate::{ReplicatedCall, ScmError, convert};

const ID: ContainerId = ContainerId(900);

fn ec(text: &str) -> ReplicationConfig {
    ReplicationConfig::parse("EC", text).unwrap()
}

fn request() -> BlockRequest {
    BlockRequest { replication: ec("rs-3-2-1024k"), ..block_request(1) }
}

fn allocate(world: &mut World, request: &BlockRequest) -> Result<AllocatedBlock, ScmError> {
    let mut blocks = Vec::new();
    for _ in 0..20 {
        let outcome = world.core.allocate_blocks(request, &mut blocks, world.now);
        world.settle();
        match outcome {
            Allocation::Done => return Ok(blocks.remove(0)),
            Allocation::Wait(_) => {}
            Allocation::Rejected(error) | Allocation::NoPipeline(error) => return Err(error),
        }
    }
    panic!("still waiting");
}

fn number(details: &hdds::DatanodeDetailsProto) -> u8 {
    details.host_name.trim_start_matches("dn").parse().unwrap()
}

fn unit(index: u8, state: State) -> ContainerReplicaProto {
    ContainerReplicaProto { replica_index: Some(index.into()), ..replica(ID.0, state, 0, 100) }
}

/// A cluster with a closed rs-3-2 container whose index n is on datanode n.
fn with_container(racks: &[&str]) -> World {
    let mut world = cluster(racks);
    let (kind, _, config) = convert::replication_proto(request().replication);
    world.apply(ReplicatedCall::AddContainer(Box::new(hdds::ContainerInfoProto {
        container_id: ID.0.cast_signed(),
        state: hdds::LifeCycleState::Closed.into(),
        owner: "om".to_owned(),
        number_of_keys: 10,
        replication_type: kind.into(),
        ec_replication_config: config,
        ..Default::default()
    })));
    for index in 1..=5 {
        world.report(index, unit(index, State::Closed));
    }
    world
}

/// Of each command: its sources, and its targets with their indexes.
fn reconstructions(commands: &[(u8, ScmCommandProto)]) -> Vec<(Vec<u8>, Vec<(u8, u8)>)> {
    let parts = |(_, command): &(u8, ScmCommandProto)| {
        let it = command.reconstruct_ec_containers_command_proto.as_ref()?;
        let targets =
            it.targets.iter().map(number).zip(it.missing_container_indexes.iter().copied());
        Some((
            it.sources.iter().map(|it| number(&it.datanode_details)).collect(),
            targets.collect(),
        ))
    };
    commands.iter().filter_map(parts).collect()
}

#[test]
fn pipelines_are_scattered_over_the_racks_and_have_one_container_each() {
    let racks = ["/a", "/a", "/a", "/a", "/b", "/b", "/b", "/c", "/c"];
    let mut world = cluster(&racks);
    let mut containers = BTreeMap::new();
    for _ in 0..100 {
        let block = allocate(&mut world, &request()).unwrap();
        assert_eq!(block.pipeline.member_replica_indexes, [1, 2, 3, 4, 5]);
        let members: BTreeSet<u8> = block.pipeline.members.iter().map(number).collect();
        let in_rack =
            |rack| members.iter().filter(|it| racks[usize::from(**it) - 1] == rack).count();
        assert!(members.len() == 5 && ["/a", "/b", "/c"].map(in_rack).iter().all(|n| *n <= 2));
        let pipeline = convert::pipeline_id(&block.pipeline.id).unwrap();
        assert_eq!(*containers.entry(pipeline).or_insert(block.container), block.container);
    }
    assert_eq!(containers.len(), world.core.rules.ec_pipelines_min);
    let (pipeline, container) = containers.pop_first().unwrap();
    world.core.close_container(container, world.now);
    world.settle();
    assert_eq!(world.core.ledger.pipeline(pipeline).unwrap().state, PipelineState::Closed);
}

#[test]
fn an_excluded_datanode_is_used_only_if_the_others_are_too_few() {
    for (count, is_used) in [(6, false), (5, true)] {
        let mut world = cluster(&vec!["/a"; count]);
        (0..20).for_each(|_| drop(allocate(&mut world, &request())));
        let avoiding = BlockRequest { excluded_nodes: vec![node_id(1)], ..request() };
        for _ in 0..20 {
            let members = allocate(&mut world, &avoiding).unwrap().pipeline.members;
            assert_eq!(members.iter().any(|member| number(member) == 1), is_used);
        }
    }
}

#[test]
fn an_open_container_whose_blocks_are_deleted_is_closed() {
    let mut world = cluster(&["/a"; 5]);
    let AllocatedBlock { container, local, .. } = allocate(&mut world, &request()).unwrap();
    let blocks = [crate::block::DeletedKeyBlock { container, local, sizes: None }];
    let call = world.core.plan_deletion(&blocks, world.now).or_else(|| {
        world.settle();
        world.core.plan_deletion(&blocks, world.now)
    });
    world.apply(call.unwrap());
    world.core.delete_blocks(world.now);
    world.settle();
    assert_eq!(world.core.ledger.container(container).unwrap().state, ContainerState::Closing);
}

#[test]
fn an_open_container_that_a_member_lacks_is_closed() {
    for (holders, expected) in [(5, ContainerState::Open), (4, ContainerState::Closing)] {
        let mut world = cluster(&["/a"; 5]);
        let id = allocate(&mut world, &request()).unwrap().container;
        for index in 1..=holders {
            let replica = ContainerReplicaProto {
                container_id: id.0.cast_signed(),
                ..unit(index, State::Open)
            };
            world.report(index, replica);
        }
        for (wait, expected) in [(0, ContainerState::Open), (5 * 60_000, expected)] {
            world.pass(wait);
            world.core.close_expired_containers(world.now);
            world.settle();
            assert_eq!(
                world.core.ledger.container(id).unwrap().state,
                expected,
                "{holders} replicas"
            );
        }
    }
}

#[test]
fn too_few_datanodes_are_counted_in_the_error() {
    let mut world = cluster(&["/a"; 5]);
    let wide = BlockRequest { replication: ec("rs-6-3-1024k"), ..request() };
    let error = allocate(&mut world, &wide).unwrap_err();
    assert!(error.message.contains("9 required, 5 of 5 available"), "{error}");
    allocate(&mut world, &request()).unwrap();
    kill(&mut world, &[2]);
    let error = allocate(&mut world, &request()).unwrap_err();
    assert!(
        error.message.contains("5 required, 4 of 5 available, 1 stale or dead (dn2)"),
        "{error}"
    );
}

#[test]
fn one_command_reconstructs_all_lost_indexes() {
    let mut world = with_container(&["/a"; 7]);
    kill(&mut world, &[2, 4]);
    let next = world.core.explain_container(ID, world.now).unwrap().join("\n");
    assert!(next.contains("reconstruct replica index 2 and 4"), "{next}");
    let [(sources, targets)] = &reconstructions(&turn(&mut world))[..] else { panic!() };
    assert_eq!(sources, &[1, 3, 5]);
    assert!(matches!(targets[..], [(6, 2), (7, 4)] | [(7, 2), (6, 4)]), "{targets:?}");
    assert_eq!(reconstructions(&turn(&mut world)), []);
    for (target, index) in targets {
        world.report(*target, unit(*index, State::Closed));
    }
    assert_eq!(world.core.replication.health(ID), Health::Healthy);
}

/// From now on these datanodes repair in place.
fn upgrade(world: &mut World, numbers: impl IntoIterator<Item = u8>) {
    for number in numbers {
        let report = hdds::NodeReportProto { repairs_cells: Some(true), ..node_report(100 << 30) };
        let mut heartbeat = world.heartbeat(number);
        heartbeat.node_report = Some(report);
        world.beat(&heartbeat);
    }
}

/// The datanodes that are told to repair their replicas, each with whether it reads all cells. All report success.
fn repairs(world: &mut World) -> Vec<(u8, bool)> {
    let (mut commands, mut repairs) = (turn(world), Vec::new());
    assert_eq!(deletions(&commands), [] as [u8; 0]);
    commands.sort_by_key(|(number, _)| *number);
    for (number, command) in commands {
        let Some(it) = command.reconstruct_ec_containers_command_proto else { continue };
        assert!(it.in_place(), "{it:?}");
        repairs.push((number, it.verify_data()));
        let status = hdds::CommandStatus {
            cmd_id: it.cmd_id,
            status: hdds::command_status::Status::Executed.into(),
            r#type: command.command_type,
            ..Default::default()
        };
        let mut heartbeat = world.heartbeat(number);
        heartbeat.command_status_reports =
            vec![hdds::CommandStatusReportsProto { cmd_status: vec![status] }];
        world.beat(&heartbeat);
    }
    repairs
}

fn with_blocks(index: u8, blocks: i64) -> ContainerReplicaProto {
    ContainerReplicaProto { key_count: Some(blocks), ..unit(index, State::Closed) }
}

/// Datanode n reports index n with the nth number of blocks.
fn report_blocks(world: &mut World, blocks: [i64; 5]) {
    (1..).zip(blocks).for_each(|(index, it)| drop(world.report(index, with_blocks(index, it))));
}

#[test]
fn a_closed_replica_without_the_blocks_of_its_group_is_repaired_in_place() {
    let mut world = with_container(&["/a"; 5]);
    upgrade(&mut world, 1..=5);
    report_blocks(&mut world, [0, 29, 29, 29, 29]);
    assert_eq!(world.core.replication.health(ID), Health::UnderReplicated);
    assert!(repairs(&mut world).contains(&(1, false)));
    world.report(1, with_blocks(1, 29));
    assert_eq!((repairs(&mut world), world.core.replication.health(ID)), (vec![], Health::Healthy));
}

#[test]
fn an_incomplete_replica_of_a_java_datanode_is_reconstructed_without_it_and_then_deleted() {
    let mut world = with_container(&["/a"; 6]);
    report_blocks(&mut world, [29, 11, 29, 29, 29]);
    assert_eq!(reconstructions(&turn(&mut world)), [(vec![1, 3, 4, 5], vec![(6, 2)])]);
    world.report(6, with_blocks(2, 29));
    assert_eq!(deletions(&turn(&mut world)), [2]);
}

#[test]
fn an_orphan_costs_one_comparison_and_pending_deletions_none() {
    let mut world = with_container(&["/a"; 6]);
    upgrade(&mut world, 1..=6);
    report_blocks(&mut world, [29; 5]);
    for index in 2..=5 {
        let pending = Some(true);
        world.report(
            index,
            ContainerReplicaProto { has_pending_deletions: pending, ..with_blocks(index, 29) },
        );
    }
    world.report(1, with_blocks(1, 20));
    assert_eq!((repairs(&mut world), world.core.replication.health(ID)), (vec![], Health::Healthy));
    report_blocks(&mut world, [20, 20, 21, 20, 20]);
    assert_eq!(repairs(&mut world).len(), 5);
    world.pass(world.core.rules.command_timeout_ms);
    assert_eq!((repairs(&mut world), world.core.replication.health(ID)), (vec![], Health::Healthy));
}

#[test]
fn a_corrupt_replica_is_repaired_in_place_when_no_datanode_is_free() {
    let mut world = with_container(&["/a"; 5]);
    upgrade(&mut world, 1..=5);
    kill(&mut world, &[3]);
    world.report(1, unit(1, State::Unhealthy));
    assert_eq!(repairs(&mut world), [(1, true)]);
    let undecodable_blocks = Some(2);
    world.report(1, ContainerReplicaProto { undecodable_blocks, ..unit(1, State::Unhealthy) });
    assert_eq!(
        (repairs(&mut world), world.core.replication.health(ID)),
        (vec![], Health::Unhealthy)
    );
    let text = world.core.explain_container(ID, world.now).unwrap().join("\n");
    assert!(text.contains("2 undecodable blocks"), "{text}");
}

#[test]
fn a_corrupt_replica_of_a_java_datanode_makes_room_only_beside_verified_redundancy() {
    let mut world = with_container(&["/a"; 5]);
    upgrade(&mut world, 4..=5);
    for index in 1..=2 {
        world.report(index, unit(index, State::Unhealthy));
    }
    assert_eq!(repairs(&mut world), []);
    world.report(2, unit(2, State::Closed));
    assert_eq!(repairs(&mut world), [(4, true), (5, true)]);
    assert_eq!(deletions(&turn(&mut world)), [1]);
}

#[test]
fn corrupt_replicas_are_sources_for_a_datanode_that_can_read_them() {
    let mut world = with_container(&["/a"; 8]);
    upgrade(&mut world, [7]);
    for index in 1..=2 {
        world.report(index, unit(index, State::Unhealthy));
    }
    kill(&mut world, &[3]);
    let commands = turn(&mut world);
    assert_eq!(reconstructions(&commands), [(vec![4, 5], vec![(7, 1)])]);
    let command =
        commands.iter().find_map(|it| it.1.reconstruct_ec_containers_command_proto.as_ref());
    assert_eq!(command.unwrap().other_sources.len(), 2);
}

#[test]
fn a_duplicate_in_a_degraded_container_goes_only_after_its_twin_is_verified() {
    let mut world = with_container(&["/a"; 5]);
    upgrade(&mut world, 1..=5);
    world.report(5, unit(1, State::Unhealthy));
    assert_eq!(repairs(&mut world), [(1, true)]);
    assert_eq!(deletions(&turn(&mut world)), [5]);
}

#[test]
fn the_deletion_of_a_corrupt_duplicate_stays_pending_until_its_timeout() {
    let mut world = with_container(&["/a"; 6]);
    world.report(6, unit(2, State::Unhealthy));
    assert_eq!(deletions_sent_while_queued(&mut world, 0), [6]);
}

#[test]
fn a_replica_that_a_late_writer_recreated_never_replaces_the_complete_one() {
    let mut world = with_container(&["/a"; 6]);
    report_blocks(&mut world, [10; 5]);
    let mut recreated = unit(2, State::Closed);
    recreated.key_count = Some(1);
    world.report(6, recreated);
    assert_eq!(deletions(&turn(&mut world)), [6]);
}

#[test]
fn a_decommissioning_datanode_stays_until_its_index_is_closed_elsewhere() {
    let mut world = with_container(&["/a"; 7]);
    world.report(6, unit(2, State::Unhealthy));
    world.core.dismiss(&[host(2)], Task::Decommission, false, world.now);
    let commands = turn(&mut world);
    assert!(reconstructions(&commands).is_empty() && deletions(&commands).is_empty());
    assert_eq!(copies(&commands), [(2, 7)]);
    let index = |(_, command): &(u8, ScmCommandProto)| {
        command.replicate_container_command_proto.as_ref()?.replica_index
    };
    assert_eq!(commands.iter().find_map(index), Some(2));
    assert_eq!(task_of(&world, 2), OperationalState::Decommissioning);
    world.report(7, unit(2, State::Closed));
    assert_eq!(deletions(&turn(&mut world)), [6]);
}

#[test]
fn a_deleted_container_is_restored_by_a_replica_that_missed_no_deletion() {
    let mut world = with_container(&["/a"; 6]);
    for index in 1..=5 {
        let empty = ContainerReplicaProto {
            key_count: Some(0),
            is_empty: Some(true),
            ..unit(index, State::Closed)
        };
        world.report(index, empty);
    }
    turn(&mut world);
    assert_eq!(world.core.ledger.container(ID).unwrap().state, ContainerState::Deleting);
    assert!(world.report(6, unit(2, State::Closed)).is_empty());
    assert_eq!(world.core.ledger.container(ID).unwrap().state, ContainerState::Closed);
}

#[test]
fn a_replica_that_never_had_a_block_does_not_make_an_offline_container_empty() {
    // These datanodes go offline only after that replica has reported.
    for last in [&[][..], &[3], &[2, 3]] {
        let mut world = with_container(&["/a"; 6]);
        kill(&mut world, &(1..=5).filter(|node| !last.contains(node)).collect::<Vec<_>>());
        let empty = ContainerReplicaProto {
            key_count: Some(0),
            is_empty: Some(true),
            data_checksum: Some(0),
            ..unit(1, State::Closed)
        };
        world.report(6, empty);
        kill(&mut world, last);
        turn(&mut world);
        let state = world.core.ledger.container(ID).unwrap().state;
        assert_eq!(state, ContainerState::Closed, "{last:?}");
    }
}

/// Datanodes execute SCM's commands late or never, while replicas are corrupted and datanodes die, return and leave.
#[test]
fn no_command_destroys_an_index_and_the_container_ends_complete_and_scattered() {
    const RACKS: [&str; 10] = ["/a", "/a", "/a", "/a", "/b", "/b", "/b", "/c", "/c", "/c"];
    for seed in seeded::seeds(0..60) {
        let (mut world, mut rng) = (with_container(&RACKS), Rng::new(seed));
        let mut disks: BTreeMap<u8, (u8, State)> =
            (1..=5).map(|n| (n, (n, State::Closed))).collect();
        let (mut dead, mut queued) = (Vec::<u8>::new(), Vec::new());
        let healthy = |disks: &BTreeMap<u8, (u8, State)>, dead: &[u8]| -> BTreeSet<u8> {
            let able =
                disks.iter().filter(|(node, it)| it.1 == State::Closed && !dead.contains(node));
            able.map(|(_, it)| it.0).collect()
        };
        for round in 0..70 {
            let (has_faults, node) = (round < 40, rng.below(RACKS.len()) as u8 + 1);
            let may_lose = has_faults && healthy(&disks, &dead).len() > 3 && !dead.contains(&node);
            match rng.below(6) {
                0 if may_lose && disks.contains_key(&node) => {
                    let index = disks[&node].0;
                    disks.insert(node, (index, State::Unhealthy));
                    queued.extend(
                        world
                            .report(node, unit(index, State::Unhealthy))
                            .into_iter()
                            .map(|it| (node, it)),
                    );
                }
                1 if may_lose && dead.len() < 2 => {
                    dead.push(node);
                    queued.clear();
                    kill(&mut world, &dead);
                }
                2 if has_faults && round % 10 == 0 => {
                    world.core.dismiss(&[host(node)], Task::Decommission, false, world.now);
                }
                _ if round % 5 == 0 => {
                    if let Some(back) = dead.pop() {
                        world.beat_plain(back);
                        disks
                            .get(&back)
                            .map(|(index, state)| world.report(back, unit(*index, *state)));
                    }
                    world.core.recommission(&[host(node)], world.now);
                }
                _ => {}
            }
            if round == 40 {
                world.core.recommission(&(1..=10).map(host).collect::<Vec<_>>(), world.now);
            }
            queued.extend(turn(&mut world));
            if has_faults && rng.below(3) == 0 {
                continue;
            }
            let (commands, before) = (std::mem::take(&mut queued), healthy(&disks, &dead));
            let mut changes: Vec<(u8, u8, State)> = Vec::new();
            for (sources, targets) in reconstructions(&commands) {
                if sources
                    .iter()
                    .filter(|source| disks.get(source).is_some_and(|disk| disk.1 == State::Closed))
                    .count()
                    >= 3
                {
                    changes.extend(
                        targets.into_iter().map(|(node, index)| (node, index, State::Closed)),
                    );
                }
            }
            let copied = copies(&commands).into_iter();
            changes.extend(
                copied.filter_map(|(from, to)| disks.get(&from).map(|it| (to, it.0, it.1))),
            );
            let deleted = deletions(&commands).into_iter();
            changes.extend(
                deleted.filter_map(|node| disks.get(&node).map(|it| (node, it.0, State::Deleted))),
            );
            for (node, index, state) in changes {
                match state {
                    State::Deleted => drop(disks.remove(&node)),
                    _ => assert_eq!(disks.insert(node, (index, state)), None, "seed {seed}"),
                }
                queued.extend(
                    world.report(node, unit(index, state)).into_iter().map(|it| (node, it)),
                );
            }
            // A fault may hit the twin while a deletion is on its way.
            let after = healthy(&disks, &dead);
            assert!(
                after.len() >= 3 && (has_faults || after.is_superset(&before)),
                "seed {seed}: {disks:?}"
            );
            if queued.is_empty() {
                world.pass(world.core.rules.command_timeout_ms);
            }
        }
        let in_rack = |rack| disks.keys().filter(|it| RACKS[usize::from(**it) - 1] == rack).count();
        assert_eq!((disks.len(), healthy(&disks, &dead).len()), (5, 5), "seed {seed}: {disks:?}");
        assert!(["/a", "/b", "/c"].map(in_rack).iter().all(|n| *n <= 2), "seed {seed}: {disks:?}");
        assert_eq!(world.core.replication.health(ID), Health::Healthy, "seed {seed}");
    }
}

#[test]
fn the_balancer_copies_an_index_before_it_deletes_it_and_crowds_no_rack() {
    const GB: u64 = 1 << 30;
    // Datanode 6 is the emptiest, but its rack has two replicas already.
    let mut world = with_container(&["/a", "/a", "/b", "/b", "/c", "/a", "/c"]);
    for (number, percent) in (1..).zip([50, 50, 95, 50, 50, 5, 10]) {
        let (mut heartbeat, mut report) = (world.heartbeat(number), node_report(100 * GB));
        report.storage_report[0].remaining = Some((100 - percent) * GB);
        heartbeat.node_report = Some(report);
        world.beat(&heartbeat);
    }
    turn(&mut world);
    let rules = Balancing { nodes_percent_max: 100, iterations: Some(1), ..Balancing::default() };
    world.core.start_balancer(rules, world.now).unwrap();
    let balance = |world: &mut World| {
        while world.core.balance(world.now) {}
        let commands = turn(world);
        world.pass(1_000);
        commands
    };
    let commands: Vec<_> = (0..3).flat_map(|_| balance(&mut world)).collect();
    assert_eq!((copies(&commands), deletions(&commands)), (vec![(3, 7)], vec![]));
    world.report(7, unit(3, State::Closed));
    let commands: Vec<_> = (0..3).flat_map(|_| balance(&mut world)).collect();
    assert_eq!((copies(&commands), deletions(&commands)), (vec![], vec![3]));
}

//! When deleted blocks close an open container, with the default sizes and timeouts.

use std::collections::BTreeSet;

use hdds_proto::hdds::container_replica_proto::State;
use hdds_proto::hdds::scm_command_proto::Type;
use hdds_types::{ContainerId, ContainerState};

use super::DeletedKeyBlock;
use super::tests::{blocks_of, deletion};
use crate::test_world::{World, kinds, node_report, replica, thin_node_report};

const MB: u64 = 1 << 20;
const GB: u64 = 1 << 30;
const MINUTE_MS: u64 = 60_000;
const ALL: &[u8] = &[1, 2, 3];

fn cluster(capacity: u64, free_bytes: u64) -> World {
    let mut world = World::ready(3);
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    world.report_disks(ALL, &thin_node_report(capacity, free_bytes));
    world
}

fn large_cluster() -> World {
    cluster(10_000 * GB, 9_000 * GB)
}

fn report(world: &mut World, id: ContainerId, blocks: i64, bytes: u64) {
    let mut report = replica(id.0, State::Open, 1, bytes.cast_signed());
    report.key_count = Some(blocks);
    for number in ALL {
        world.report(*number, report.clone());
    }
}

fn container(world: &mut World, blocks: i64, bytes: u64) -> ContainerId {
    let id = world.allocate(1)[0].container;
    report(world, id, blocks, bytes);
    id
}

/// Writes ten blocks of `bytes` to each open container, and deletes them.
fn write_and_delete(world: &mut World, bytes: u64) -> BTreeSet<ContainerId> {
    let blocks: Vec<_> = (0..4).flat_map(|_| world.allocate(20)).collect();
    let ids: BTreeSet<_> = blocks.iter().map(|block| block.container).collect();
    for id in &ids {
        report(world, *id, 10, 10 * bytes);
        deletion(world, &blocks_of(*id, 10, bytes));
    }
    ids
}

fn abort(world: &mut World, container: ContainerId, count: i64) {
    let block = |local| DeletedKeyBlock { container, local, sizes: None };
    deletion(world, &(0..count).map(block).collect::<Vec<_>>());
}

/// Runs a round of block deletion, and returns whether the container is closing then.
fn closes(world: &mut World, id: ContainerId) -> bool {
    world.core.delete_blocks(world.now);
    world.settle();
    world.core.ledger.container(id).unwrap().state == ContainerState::Closing
}

#[test]
fn an_open_container_closes_once_half_of_its_blocks_are_deleted() {
    let mut world = large_cluster();
    let id = container(&mut world, 100, 1_000);
    deletion(&mut world, &blocks_of(id, 49, 10));
    assert!(!closes(&mut world, id));
    deletion(&mut world, &blocks_of(id, 1, 10));
    world.core.take_notes();
    assert!(closes(&mut world, id));
    let notes = world.core.take_notes();
    assert!(notes[0].contains("to reclaim about 500 bytes: most of it is deleted"), "{notes:?}");
    world.core.delete_blocks(world.now);
    assert!(kinds(&world.beat_plain(1)).contains(&Type::DeleteBlocksCommand));
    assert!(world.allocate(10).iter().all(|block| block.container != id));
}

#[test]
fn an_open_container_closes_once_half_of_its_bytes_are_deleted() {
    for (reported, expected) in [(101 * MB, true), (300 * MB, false)] {
        let mut world = large_cluster();
        let id = container(&mut world, 100, reported);
        deletion(&mut world, &blocks_of(id, 10, 10 * MB));
        assert_eq!(closes(&mut world, id), expected, "{reported} bytes reported");
    }
}

#[test]
fn allocated_blocks_count_only_until_the_next_report() {
    let mut world = large_cluster();
    let id = container(&mut world, 1, 2 * MB);
    world.allocate(400);
    deletion(&mut world, &blocks_of(id, 10, 2 * MB));
    assert!(!closes(&mut world, id));
    report(&mut world, id, 12, 24 * MB);
    assert!(closes(&mut world, id));
}

#[test]
fn aborted_uploads_neither_close_a_container_in_use_nor_keep_a_deleted_one_open() {
    let mut world = large_cluster();
    let id = container(&mut world, 13, 27 * MB);
    abort(&mut world, id, 2);
    deletion(&mut world, &blocks_of(id, 50, 0));
    assert!(!closes(&mut world, id));
    deletion(&mut world, &blocks_of(id, 3, 8 * MB));
    assert!(closes(&mut world, id));
}

#[test]
fn the_allocated_sizes_of_a_java_om_do_not_keep_a_container_open() {
    let mut world = large_cluster();
    let id = container(&mut world, 13, 27 * MB);
    deletion(&mut world, &[blocks_of(id, 2, 256 * MB), blocks_of(id, 3, 8 * MB)].concat());
    assert!(closes(&mut world, id));
}

#[test]
fn a_container_with_nothing_but_aborted_uploads_closes() {
    for committed_blocks in [0, 3] {
        let mut world = large_cluster();
        let id = container(&mut world, committed_blocks, 40 * MB);
        abort(&mut world, id, 3);
        assert!(closes(&mut world, id));
    }
}

#[test]
fn one_deleted_block_closes_a_container_within_a_day_despite_failovers() {
    let mut world = large_cluster();
    let id = container(&mut world, 1_000, GB);
    deletion(&mut world, &blocks_of(id, 1, 10));
    for hour in 1..=24 {
        world.pass(60 * MINUTE_MS);
        world.core.become_leader(1 + hour, world.now);
        assert_eq!(closes(&mut world, id), hour == 24, "after {hour} hours");
    }
}

#[test]
fn a_small_disk_gets_its_space_back_before_it_is_full() {
    let mut world = cluster(10 * GB, 8 * GB);
    let id = container(&mut world, 200, 2 * GB);
    deletion(&mut world, &blocks_of(id, 20, 10 * MB));
    assert!(!closes(&mut world, id));
    world.report_disks(&[2], &thin_node_report(10 * GB, 3 * GB));
    assert!(closes(&mut world, id));
}

#[test]
fn a_full_cluster_closes_a_container_with_few_deleted_blocks_at_once() {
    let mut world = large_cluster();
    let id = container(&mut world, 100, 100 * MB);
    deletion(&mut world, &blocks_of(id, 10, 1 << 10));
    world.report_disks(ALL, &thin_node_report(10 * GB, 0));
    assert!(closes(&mut world, id));
    assert!(kinds(&world.beat_plain(1)).contains(&Type::CloseContainerCommand));
}

#[test]
fn deleting_everything_on_small_disks_stops_no_write() {
    let mut world = cluster(10 * GB, 4 * GB);
    for _ in 0..5 {
        let ids = write_and_delete(&mut world, 30 * MB);
        assert!(ids.iter().all(|id| closes(&mut world, *id)));
        assert!(world.allocate(10).iter().all(|block| !ids.contains(&block.container)));
    }
}

#[test]
fn the_last_container_stays_open_until_java_datanodes_have_space_for_its_successor() {
    let mut world = large_cluster();
    let ids = write_and_delete(&mut world, 30 * MB);
    world.report_disks(ALL, &node_report(4 * GB));
    assert_eq!(ids.iter().filter(|id| closes(&mut world, **id)).count(), 2, "{ids:?}");
    assert_eq!(world.allocate(1).len(), 1);
    world.report_disks(ALL, &node_report(14 * GB));
    assert!(ids.iter().all(|id| closes(&mut world, *id)));
}

#[test]
fn small_gains_close_few_containers_until_the_cluster_is_quiet() {
    let mut world = large_cluster();
    let (mut closed, mut ids) = (0, BTreeSet::new());
    for _ in 0..70 {
        ids = write_and_delete(&mut world, MB);
        world.pass(MINUTE_MS);
        closed += ids.iter().filter(|id| closes(&mut world, **id)).count();
    }
    assert_eq!(closed, 24, "twelve in each hour");
    // A failover neither ends nor restarts the wait.
    world.core.check_reports_complete(world.now);
    world.core.become_follower();
    world.core.become_leader(2, world.now);
    assert!(!ids.iter().any(|id| closes(&mut world, *id)));
    world.pass(MINUTE_MS);
    assert!(ids.iter().all(|id| closes(&mut world, *id)));
}

#[test]
fn a_share_of_zero_keeps_containers_open() {
    let mut world = large_cluster();
    world.core.rules.close_deleted_share = 0.0;
    let ids = write_and_delete(&mut world, 100 * MB);
    assert!(!ids.iter().any(|id| closes(&mut world, *id)));
}

use hdds_proto::hdds::scm_command_proto::Type;
use hdds_types::{ContainerState, PipelineId, PipelineState};

use crate::test_world::{World, kinds, node_id};
use crate::{Core, Millis};

const MINUTE: Millis = 60_000;

/// An SCM of four datanodes after a restart, to which the first `returned` have registered.
fn restarted(returned: u8) -> World {
    let mut world = World::ready(4).restart();
    (1..=returned).for_each(|number| world.register(number));
    world.core.force_exit_safe_mode(world.now);
    world
}

/// Lets a minute pass, in which the datanodes send heartbeats and ignore their commands.
fn pass_minute(world: &mut World) {
    world.pass(MINUTE);
    for number in 1..=world.core.nodes.len() as u8 {
        world.beat_plain(number);
    }
    world.core.check_nodes(world.now);
    world.core.scrub_pipelines(world.now);
    while world.core.replicate(world.now) {}
    world.settle();
}

fn minutes_until(world: &mut World, holds: fn(&Core, Millis) -> bool) -> Option<u64> {
    (1..=30).find(|_| {
        pass_minute(world);
        holds(&world.core, world.now)
    })
}

fn minutes_of_failovers_until_closed(world: &mut World, id: PipelineId) -> Option<u64> {
    (1..=30).find(|minute| {
        world.core.become_follower();
        world.core.become_leader(1 + minute, world.now);
        pass_minute(world);
        world.core.ledger.pipeline(id).unwrap().state == PipelineState::Closed
    })
}

#[test]
fn a_restarted_scm_repairs_and_deletes_blocks_once_all_datanodes_are_back() {
    let mut world = restarted(4);
    world.core.check_nodes(world.now);
    assert!(!world.core.deletes_blocks(world.now), "a datanode without pipelines may follow");
    pass_minute(&mut world);
    assert!(world.core.replicates(world.now) && world.core.deletes_blocks(world.now));
}

#[test]
fn a_restarted_scm_discards_no_replica_for_the_whole_wait() {
    assert_eq!(minutes_until(&mut restarted(4), Core::discards_replicas), Some(5));
}

#[test]
fn a_restarted_scm_waits_in_full_for_a_missing_datanode() {
    let mut world = restarted(3);
    assert!(world.core.waits.expected.contains(&node_id(4)));
    assert_eq!(minutes_until(&mut world, Core::deletes_blocks), Some(5));
}

#[test]
fn a_configured_wait_is_not_cut_short() {
    let mut world = restarted(4);
    world.core.rules.wait_ends_with_reports = false;
    assert_eq!(minutes_until(&mut world, Core::replicates), Some(5));
}

#[test]
fn a_datanode_that_was_dead_is_told_to_register_until_it_does() {
    let mut world = World::ready(3);
    world.pass(world.core.rules.dead_after_ms);
    world.core.check_nodes(world.now);
    let is_told = |world: &mut World| {
        world.pass(MINUTE);
        kinds(&world.beat_plain(1)).contains(&Type::ReregisterCommand)
    };
    assert!(is_told(&mut world));
    assert!(is_told(&mut world), "the first response was lost");
    world.register(1);
    assert!(!is_told(&mut world));
}

#[test]
fn failovers_do_not_keep_a_pipeline_open_whose_member_never_registers() {
    let mut world = restarted(2);
    let id = world.core.ledger.pipelines().find(|it| it.members.len() == 3).unwrap().id;
    assert_eq!(minutes_of_failovers_until_closed(&mut world, id), Some(5));
}

#[test]
fn failovers_do_not_keep_a_pipeline_open_that_fails_to_close_a_container() {
    let mut world = World::ready(3);
    let container = world.container();
    let id = world.core.ledger.container(container).unwrap().pipeline.unwrap();
    world.core.close_container(container, world.now);
    world.settle();
    // The grace period, one repetition of the command and the stale interval take 12.5 minutes.
    assert_eq!(minutes_of_failovers_until_closed(&mut world, id), Some(13));
}

/// A cluster whose waits after the start are over.
fn settled() -> World {
    let mut world = World::ready(3);
    minutes_until(&mut world, Core::discards_replicas).unwrap();
    world
}

fn fail_over(world: &mut World, terms: u64) {
    let term = world.core.leader_term.unwrap() + terms;
    world.core.become_follower();
    world.core.become_leader(term, world.now);
    world.core.continue_waits(world.now);
    world.settle();
}

fn minutes_of_failovers_until(
    world: &mut World,
    terms: u64,
    holds: impl Fn(&Core, Millis) -> bool,
) -> Option<u64> {
    (1..=40).find(|_| {
        fail_over(world, terms);
        pass_minute(world);
        world.core.close_expired_containers(world.now);
        world.settle();
        holds(&world.core, world.now)
    })
}

#[test]
fn a_new_leader_replicates_once_each_datanode_has_responded_to_its_prompt() {
    let mut world = settled();
    fail_over(&mut world, 1);
    assert_eq!(world.core.take_datanodes_to_prompt().len(), 3);
    for number in 1..=3 {
        assert!(!world.core.replicates(world.now));
        world.pass(10);
        world.beat_plain(number);
        world.core.check_nodes(world.now);
    }
    assert!(world.core.replicates(world.now));
}

#[test]
fn only_a_leader_that_may_have_discarded_replicas_restarts_that_wait() {
    let mut world = settled();
    for _ in 0..2 {
        assert_eq!(minutes_of_failovers_until(&mut world, 1, Core::discards_replicas), Some(5));
    }
    let with_unknown_leaders = minutes_of_failovers_until(&mut world, 2, Core::discards_replicas);
    assert_eq!(with_unknown_leaders, None);
}

#[test]
fn failovers_do_not_keep_a_closed_pipeline_whose_container_never_closes() {
    let mut world = settled();
    let container = world.container();
    let id = world.core.ledger.container(container).unwrap().pipeline.unwrap();
    world.core.close_pipeline(id, world.now);
    world.settle();
    let is_removed = |core: &Core, _| core.ledger.pipeline(id).is_none();
    assert_eq!(minutes_of_failovers_until(&mut world, 1, is_removed), Some(4));
}

#[test]
fn failovers_do_not_keep_a_container_that_was_never_written() {
    let mut world = settled();
    let id = world.allocate(1)[0].container;
    world.core.close_container(id, world.now);
    world.settle();
    let is_given_up =
        |core: &Core, _| core.ledger.container(id).unwrap().state != ContainerState::Closing;
    assert_eq!(minutes_of_failovers_until(&mut world, 1, is_given_up), Some(25));
}

use std::collections::BTreeSet;

use hdds_proto::block::Status;
use hdds_proto::hdds::ScmCommandProto;
use hdds_proto::hdds::container_replica_proto::State;
use hdds_proto::hdds::scm_command_proto::Type;
use hdds_types::{ContainerId, PipelineState, ReplicationConfig};

use super::*;
use crate::test_world::{World, block_request, confirm_deletions, kinds, replica};
use crate::{ReplicatedCall, Rules};

#[test]
fn blocks_are_handed_out_without_a_log_entry_each() {
    let mut world = World::ready(3);
    world.allocate(1);
    world.allocate(20);
    let before = world.applied.len();
    let blocks = world.allocate(500);
    assert_eq!(world.applied.len(), before);
    let locals: BTreeSet<i64> = blocks.iter().map(|block| block.local).collect();
    assert_eq!(locals.len(), 500);
    assert!(blocks.iter().all(|block| block.pipeline.members.len() == 3));
    let ports = &blocks[0].pipeline.members[0].ports;
    assert!(ports.iter().all(|port| port.name != "HTTP"), "{ports:?}");
}

#[test]
fn a_datanode_with_fewer_pipelines_gets_as_many_blocks_as_the_others() {
    let pipeline_limit = crate::pipeline::PipelineLimit::Fixed(5);
    let mut world =
        World::new(Rules { pipeline_limit, auto_factor_one: false, ..Rules::default() });
    // All are there before the first pipeline is made.
    world.core.rules.pipeline_limit = crate::pipeline::PipelineLimit::Fixed(0);
    for number in 1..=8 {
        world.register_with(number, crate::test_world::details(number), Vec::new());
    }
    world.core.rules.pipeline_limit = pipeline_limit;
    world.core.tend_pipelines(world.now);
    world.settle();
    world.open_pipelines();
    let mut blocks = std::collections::BTreeMap::<String, u32>::new();
    for block in (0..80).flat_map(|_| world.allocate(100)) {
        for member in block.pipeline.members {
            *blocks.entry(member.ip_address).or_default() += 1;
        }
    }
    assert!(blocks.values().all(|count| count.abs_diff(3_000) < 100), "{blocks:?}");
}

#[test]
fn writers_that_begin_together_get_a_container_for_each_disk() {
    let mut world = World::ready(3);
    for number in 1..=3 {
        let mut report = crate::test_world::node_report(100 << 30);
        report.storage_report = vec![report.storage_report[0].clone(); 10];
        let mut heartbeat = world.heartbeat(number);
        heartbeat.node_report = Some(report);
        world.beat(&heartbeat);
    }
    let used: BTreeSet<ContainerId> =
        world.allocate(90).iter().map(|block| block.container).collect();
    assert!(used.len() >= 10, "{used:?}");
}

#[test]
fn the_next_batch_of_ids_is_fetched_before_the_last_is_used_up() {
    let mut world = World::ready(3);
    world.allocate(1);
    let request = block_request(100);
    for _ in 0..50 {
        let mut blocks = Vec::new();
        let outcome = world.core.allocate_blocks(&request, &mut blocks, world.now);
        assert!(matches!(outcome, Allocation::Done), "{outcome:?}");
        world.settle();
    }
}

#[test]
fn blocks_spread_over_containers_and_skip_full_and_excluded_ones() {
    let mut world = World::ready(3);
    world.allocate(30);
    let used: BTreeSet<ContainerId> =
        world.allocate(60).iter().map(|block| block.container).collect();
    // Two pipelines with 1 + (3 * 1 - 1) / 2 containers each.
    assert_eq!(used.len(), 4, "{used:?}");

    let full = *used.first().unwrap();
    let size = world.core.rules.container_bytes.cast_signed();
    for number in 1..=3 {
        world.report(number, replica(full.0, State::Open, 1, size - 1000));
    }
    assert!(world.allocate(60).iter().all(|block| block.container != full));

    let mut request = block_request(60);
    request.excluded_containers = used.iter().take(2).map(|id| id.0.cast_signed()).collect();
    let mut blocks = Vec::new();
    while !matches!(world.core.allocate_blocks(&request, &mut blocks, world.now), Allocation::Done)
    {
        world.settle();
    }
    let excluded = |block: &AllocatedBlock| {
        request.excluded_containers.contains(&block.container.0.cast_signed())
    };
    assert!(!blocks.iter().any(excluded));
}

#[test]
fn excluded_pipelines_are_avoided_unless_nothing_else_is_there() {
    let mut world = World::ready(3);
    world.allocate(30);
    let open = world.pipelines(ReplicationConfig::DEFAULT, PipelineState::Open);
    let mut request = block_request(20);
    request.excluded_pipelines = vec![open[0]];
    let mut blocks = Vec::new();
    world.core.allocate_blocks(&request, &mut blocks, world.now);
    let used = |block: &AllocatedBlock| crate::convert::pipeline_id(&block.pipeline.id).unwrap();
    assert!(blocks.iter().all(|block| used(block) == open[1]));
    request.excluded_pipelines = open;
    let mut blocks = Vec::new();
    let outcome = world.core.allocate_blocks(&request, &mut blocks, world.now);
    assert!(matches!(outcome, Allocation::Done), "{outcome:?}");
}

#[test]
fn safe_mode_and_oversized_blocks_are_rejected() {
    let mut world = World::new(Rules::default());
    let mut blocks = Vec::new();
    let reject = |world: &mut World, request: &BlockRequest, blocks: &mut Vec<_>| match world
        .core
        .allocate_blocks(request, blocks, world.now)
    {
        Allocation::Rejected(error) | Allocation::NoPipeline(error) => error,
        other => panic!("{other:?}"),
    };
    let error = reject(&mut world, &block_request(1), &mut blocks);
    assert_eq!(error.code, Status::SafeModeException);
    assert_eq!(error.message, "SafeModePrecheck failed for allocateBlock");
    world.core.force_exit_safe_mode(world.now);
    let mut request = block_request(1);
    request.size = world.core.rules.container_bytes + 1;
    assert_eq!(reject(&mut world, &request, &mut blocks).code, Status::InvalidBlockSize);
    let error = reject(&mut world, &block_request(1), &mut blocks);
    assert!(error.message.starts_with("Unable to allocate a container to the block of size: "));
}

#[test]
fn a_missing_pipeline_is_made_and_waited_for() {
    let mut world = World::ready(3);
    let mut request = block_request(1);
    request.replication = ReplicationConfig::DEFAULT;
    for id in world.pipelines(ReplicationConfig::DEFAULT, PipelineState::Open) {
        world.core.close_pipeline(id, world.now);
    }
    world.settle();
    let mut blocks = Vec::new();
    let outcome = world.core.allocate_blocks(&request, &mut blocks, world.now);
    assert!(matches!(outcome, Allocation::Wait(_)), "{outcome:?}");
    world.settle();
    world.open_pipelines();
    assert_eq!(world.allocate(1).len(), 1);
}

pub(super) fn deletion(world: &mut World, blocks: &[DeletedKeyBlock]) {
    for _ in 0..5 {
        if let Some(call) = world.core.plan_deletion(blocks, world.now) {
            return world.apply(call);
        }
        world.settle();
    }
    panic!("no ids");
}

fn acknowledge(world: &mut World, number: u8, commands: &[ScmCommandProto]) {
    let sent: Vec<_> = commands.iter().map(|command| (number, command.clone())).collect();
    confirm_deletions(world, number, &sent);
}

#[test]
fn deleted_blocks_are_forgotten_when_every_copy_has_confirmed() {
    let mut world = World::ready(3);
    let id = world.container();
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    for number in 1..=3 {
        world.beat_plain(number);
    }
    let blocks = [
        DeletedKeyBlock { container: id, local: 1, sizes: Some((10, 30, 10)) },
        DeletedKeyBlock { container: id, local: 2, sizes: Some((10, 30, 10)) },
    ];
    deletion(&mut world, &blocks);
    assert_eq!(world.core.ledger.deleted.len(), 1);
    assert_eq!(world.core.ledger.deleted.summary().total_block_size, Some(20));

    world.core.delete_blocks(world.now);
    assert!(world.beat_plain(1).is_empty(), "the container is still open");
    world.apply(ReplicatedCall::UpdateContainerState {
        id,
        event: hdds_types::ContainerEvent::Finalize,
        sequence: 0,
    });
    world.core.delete_blocks(world.now);
    let commands: Vec<_> = (1..=3).map(|number| world.beat_plain(number)).collect();
    for commands in &commands {
        assert_eq!(kinds(commands), [Type::DeleteBlocksCommand]);
        let delete = commands[0].delete_blocks_command_proto.as_ref().unwrap();
        assert_eq!(delete.deleted_blocks_transactions[0].local_id, [1, 2]);
    }
    world.core.delete_blocks(world.now);
    assert!(world.beat_plain(1).is_empty(), "it is under way");

    for number in 1..=3 {
        world.report(number, replica(id.0, State::Closed, 0, 100));
        world.settle();
    }
    acknowledge(&mut world, 1, &commands[0]);
    acknowledge(&mut world, 2, &commands[1]);
    assert_eq!(world.core.ledger.deleted.len(), 1);
    acknowledge(&mut world, 3, &commands[2]);
    assert!(world.core.ledger.deleted.is_empty());
    assert_eq!(world.core.ledger.deleted.summary().total_block_size, Some(0));
}

/// A transaction for a container that is CLOSED at BCSID 9, and what the three datanodes were told.
fn pending_deletion(world: &mut World) -> (ContainerId, Vec<ScmCommandProto>) {
    let id = world.container();
    world.core.close_container(id, world.now);
    world.settle();
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    for number in 1..=3 {
        world.report(number, replica(id.0, State::Closed, 9, 100));
        world.settle();
    }
    deletion(world, &[DeletedKeyBlock { container: id, local: 1, sizes: None }]);
    world.core.delete_blocks(world.now);
    let commands: Vec<_> = (1..=3).map(|number| world.beat_plain(number)).collect();
    (id, commands.into_iter().next().unwrap())
}

#[test]
fn confirmations_of_stale_replicas_alone_do_not_retire_a_transaction() {
    let mut world = World::ready(3);
    let (id, commands) = pending_deletion(&mut world);
    for number in 1..=3 {
        world.report(number, replica(id.0, State::Deleted, 9, 0));
        world.report(number, replica(id.0, State::QuasiClosed, 4, 50));
    }
    (1..=3).for_each(|number| acknowledge(&mut world, number, &commands));
    world.core.delete_blocks(world.now);
    world.settle();
    assert_eq!(world.core.ledger.deleted.len(), 1);
}

#[test]
fn a_confirmation_does_not_count_for_a_later_replica_on_that_datanode() {
    let mut world = World::ready(3);
    let (id, commands) = pending_deletion(&mut world);
    acknowledge(&mut world, 1, &commands);
    world.report(1, replica(id.0, State::Deleted, 9, 0));
    world.report(1, replica(id.0, State::Closed, 9, 100));
    (2..=3).for_each(|number| acknowledge(&mut world, number, &commands));
    assert_eq!(world.core.ledger.deleted.len(), 1);
    acknowledge(&mut world, 1, &commands);
    assert!(world.core.ledger.deleted.is_empty());
}

#[test]
fn a_datanode_that_restarts_confirms_a_pending_transaction_again() {
    let mut world = World::ready(3);
    let (id, commands) = pending_deletion(&mut world);
    acknowledge(&mut world, 1, &commands);
    world.register_with(
        1,
        crate::test_world::details(1),
        vec![replica(id.0, State::Closed, 9, 100)],
    );
    (2..=3).for_each(|number| acknowledge(&mut world, number, &commands));
    assert_eq!(world.core.ledger.deleted.len(), 1);
    acknowledge(&mut world, 1, &commands);
    assert!(world.core.ledger.deleted.is_empty());
}

#[test]
fn a_replica_that_gains_blocks_confirms_a_pending_transaction_again() {
    let mut world = World::ready(3);
    let (id, commands) = pending_deletion(&mut world);
    acknowledge(&mut world, 1, &commands);
    let mut other = replica(id.0, State::Closed, 9, 100);
    other.key_count = Some(1000);
    world.report(1, other);
    (2..=3).for_each(|number| acknowledge(&mut world, number, &commands));
    assert_eq!(world.core.ledger.deleted.len(), 1);
    acknowledge(&mut world, 1, &commands);
    assert!(world.core.ledger.deleted.is_empty());
}

#[test]
fn a_deletion_without_an_answer_is_sent_again() {
    let mut world = World::ready(3);
    let id = world.container();
    world.core.close_container(id, world.now);
    world.settle();
    deletion(&mut world, &[DeletedKeyBlock { container: id, local: 1, sizes: None }]);
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    for number in 1..=3 {
        world.beat_plain(number);
    }
    for _ in 0..2 {
        world.core.delete_blocks(world.now);
        assert!(kinds(&world.beat_plain(1)).contains(&Type::DeleteBlocksCommand));
        world.pass(world.core.rules.deletion_timeout_ms);
        for number in 1..=3 {
            world.beat_plain(number);
        }
    }
}

#[test]
fn deletions_in_containers_that_are_gone_are_forgotten() {
    let mut world = World::ready(3);
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    let nowhere = DeletedKeyBlock { container: ContainerId(999), local: 1, sizes: None };
    deletion(&mut world, &[nowhere]);
    world.core.delete_blocks(world.now);
    world.settle();
    assert!(world.core.ledger.deleted.is_empty());
}

/// Blocks of one container, of a size each.
pub(super) fn blocks_of(id: ContainerId, count: i64, bytes: u64) -> Vec<DeletedKeyBlock> {
    let sizes = Some((bytes, 3 * bytes, bytes));
    (0..count).map(|local| DeletedKeyBlock { container: id, local, sizes }).collect()
}

#[test]
fn deletions_have_no_sizes_before_the_upgrade_is_final() {
    let mut world = World::ready(3);
    let id = world.container();
    world.core.ledger.set_layout_version(9);
    world.allocate(1);
    deletion(&mut world, &blocks_of(id, 3, 10));
    let Some(ReplicatedCall::AddTransactions { transactions, summary }) = world.applied.last()
    else {
        panic!("{:?}", world.applied.last());
    };
    assert_eq!((transactions[0].total_block_size, summary), (None, &None));
}

#[test]
fn a_transaction_that_has_begun_finishes_at_the_limit_of_confirmations() {
    let mut world = World::ready(3);
    let (_, commands) = pending_deletion(&mut world);
    world.core.rules.deletion_acks_max = 1;
    acknowledge(&mut world, 1, &commands);
    world.core.deletion.forget_node(crate::test_world::node_id(3));
    world.core.delete_blocks(world.now);
    assert_eq!(kinds(&world.beat_plain(3)), [Type::DeleteBlocksCommand]);
}

#[test]
fn deletion_counters_follow_a_transaction_through_a_timeout_and_survive_a_failover() {
    let mut world = World::ready(3);
    let (_, commands) = pending_deletion(&mut world);
    (1..=2).for_each(|number| acknowledge(&mut world, number, &commands));
    world.now += world.core.rules.deletion_timeout_ms;
    world.core.delete_blocks(world.now);
    acknowledge(&mut world, 3, &commands);
    world.core.become_follower();
    let stats = world.core.deletion_stats();
    assert_eq!((stats.created, stats.completed), (1, 1));
    let counts = stats
        .datanodes
        .values()
        .map(|it| (it.blocks_sent, it.commands_timed_out, it.transactions_succeeded));
    assert_eq!(counts.collect::<Vec<_>>(), [(1, 0, 1), (1, 0, 1), (2, 1, 1)]);
}

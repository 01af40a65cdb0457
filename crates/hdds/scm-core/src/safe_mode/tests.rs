use hdds_proto::hdds::container_replica_proto::State;
use hdds_types::{ContainerEvent, PipelineState, ReplicationConfig};

use crate::test_world::{World, details, replica};
use crate::{ReplicatedCall, Rules};

fn holds(world: &World, name: &str) -> bool {
    let rules = world.core.safe_mode_rules();
    rules.iter().find(|rule| rule.name == name).unwrap().holds
}

#[test]
fn a_new_cluster_leaves_safe_mode_with_its_first_pipeline() {
    let mut world = World::new(Rules::default());
    world.register(1);
    world.register(2);
    assert!(!world.core.safe_mode.is_pre_checked());
    world.register(3);
    assert!(world.core.safe_mode.is_pre_checked());
    assert!(holds(&world, "DataNodeSafeModeRule"));
    assert!(!holds(&world, "HealthyPipelineSafeModeRule"));
    assert!(world.core.missing_for_writes().unwrap().contains("safe mode"));
    world.open_pipelines();
    assert!(!world.core.safe_mode.is_active());
    assert_eq!(world.core.missing_for_writes(), None);
}

#[test]
fn one_datanode_is_enough_where_the_operator_says_so() {
    let mut world = World::new(Rules { safe_mode_datanodes_min: 1, ..Rules::default() });
    world.register(1);
    assert!(!world.core.safe_mode.is_active());
    assert!(world.core.missing_for_writes().is_some());
    world.open_pipelines();
    assert_eq!(world.core.missing_for_writes(), None);
}

#[test]
fn after_a_restart_containers_and_pipelines_must_be_reported() {
    let mut world = World::ready(3);
    let id = world.container();
    world.core.close_container(id, world.now);
    world.settle();
    world.report(1, replica(id.0, State::Closed, 0, 100));
    // The row of the close holds the use as of then.
    let mut world = world.restart();
    assert_eq!(world.pipelines(ReplicationConfig::DEFAULT, PipelineState::Open).len(), 2);
    assert!(!holds(&world, "RatisContainerSafeModeRule"));
    assert!(!holds(&world, "OneReplicaPipelineSafeModeRule"));
    let text = &world.core.safe_mode_rules()[0].text;
    assert!(text.starts_with("0.00% of [RATIS] Containers(0 / 1) with at least N"), "{text}");
    let progress: Vec<_> =
        world.core.safe_mode_rules().iter().map(|rule| (rule.count, rule.required)).collect();
    assert_eq!(progress[..3], [(0, 1), (0, 0), (0, 3)]);

    world.register_with(1, details(1), vec![replica(id.0, State::Closed, 0, 100)]);
    assert!(holds(&world, "RatisContainerSafeModeRule"));
    assert!(holds(&world, "OneReplicaPipelineSafeModeRule"));
    assert!(world.core.safe_mode.is_active());
    world.register(2);
    world.register(3);
    assert!(!world.core.safe_mode.is_active(), "{:?}", world.core.safe_mode_rules());
}

#[test]
fn containers_that_are_deleted_meanwhile_are_not_waited_for() {
    let mut world = World::ready(3);
    let id = world.container();
    world.core.close_container(id, world.now);
    world.settle();
    world.report(1, replica(id.0, State::Closed, 0, 100));
    let mut world = world.restart();
    // The log goes on where the tables end, or another SCM leads and deletes it.
    for event in [ContainerEvent::Delete, ContainerEvent::Cleanup] {
        world.apply(ReplicatedCall::UpdateContainerState { id, event, sequence: 0 });
    }
    for number in 1..=3 {
        world.register(number);
    }
    assert!(!world.core.safe_mode.is_active(), "{:?}", world.core.safe_mode_rules());
}

#[test]
fn a_member_that_lost_its_pipelines_does_not_hold_safe_mode_up() {
    let mut world = World::ready(3).restart();
    let old = world.pipelines(ReplicationConfig::DEFAULT, PipelineState::Open);
    world.register(1);
    world.register_without_pipelines(2);
    assert_eq!(world.pipelines(ReplicationConfig::DEFAULT, PipelineState::Closed), old);
    world.register(3);
    assert!(world.core.safe_mode.is_active());
    // Others take their place, and are reported.
    world.open_pipelines();
    assert!(!world.core.safe_mode.is_active(), "{:?}", world.core.safe_mode_rules());
}

#[test]
fn an_operator_can_end_safe_mode() {
    let mut world = World::new(Rules::default());
    assert!(world.core.safe_mode.is_active());
    assert!(world.core.force_exit_safe_mode(world.now));
    assert!(!world.core.safe_mode.is_active());
}

#[test]
fn a_follower_that_installs_the_leaders_tables_in_safe_mode_can_leave_it() {
    let mut world = World::new(Rules::default());
    world.core.become_follower();
    let ledger = crate::Ledger::load(&world.store, world.now).unwrap();
    world.core.take_over(ledger, 1, world.now);
    assert!(holds(&world, "StateMachineReadyRule"));
}

#[test]
fn a_follower_counts_pipelines_that_were_reported_before_it_applied_them() {
    let leader = World::ready(3);
    let mut follower = World::new(Rules::default());
    follower.core.become_follower();
    for number in 1..=3 {
        follower.register(number);
        let mut heartbeat = follower.heartbeat(number);
        heartbeat.pipeline_reports = Some(leader.pipeline_reports(number));
        follower.beat(&heartbeat);
    }
    assert!(follower.core.safe_mode.is_active());
    leader.applied.into_iter().for_each(|call| follower.apply(call));
    assert!(!follower.core.safe_mode.is_active());
}

#[test]
fn a_restarted_scm_prompts_the_datanodes_that_have_not_registered() {
    let mut world = World::ready(3).restart();
    world.pass(1);
    world.register(1);
    world.register(3);
    let prompted = world.core.take_datanodes_to_prompt();
    assert_eq!(Vec::from_iter(prompted.iter().map(|it| &it.host_name)), ["dn2"]);
}

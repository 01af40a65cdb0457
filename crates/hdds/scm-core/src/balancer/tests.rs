use std::ops::RangeInclusive;

use hdds_proto::hdds::container_replica_proto::State;
use hdds_proto::hdds::{ContainerInfoProto, LifeCycleState, ReplicationFactor, ReplicationType};
use hdds_types::ContainerId;

use super::{Balancing, Ending};
use crate::test_world::{World, details, node_id, node_report, replica};
use crate::{ReplicatedCall, Rules};

const GB: u64 = 1 << 30;

impl World {
    /// A closed container with copies of so many bytes on these datanodes.
    fn closed_container(&mut self, id: u64, holders: &[u8], bytes: u64) -> ContainerId {
        let info = ContainerInfoProto {
            container_id: id.cast_signed(),
            state: LifeCycleState::Closed.into(),
            owner: "om".to_owned(),
            replication_type: ReplicationType::Ratis.into(),
            replication_factor: Some(ReplicationFactor::Three.into()),
            number_of_keys: 10,
            ..ContainerInfoProto::default()
        };
        self.apply(ReplicatedCall::AddContainer(Box::new(info)));
        for holder in holders {
            self.report(*holder, replica(id, State::Closed, 0, bytes.cast_signed()));
        }
        ContainerId(id)
    }

    fn fill_disk(&mut self, number: u8, percent: u64) {
        let mut heartbeat = self.heartbeat(number);
        let mut report = node_report(100 * GB);
        report.storage_report[0].remaining = Some((100 - percent) * GB);
        heartbeat.node_report = Some(report);
        self.beat(&heartbeat);
    }

    fn numbers(&self) -> RangeInclusive<u8> {
        1..=u8::try_from(self.core.nodes.len()).unwrap()
    }

    fn holders(&self, id: ContainerId) -> Vec<u8> {
        let container = self.core.ledger.container(id).unwrap();
        let is_there = |number: &u8| {
            let node = self.core.nodes.get(node_id(*number)).unwrap();
            container.replica(node.index).is_some()
        };
        self.numbers().filter(is_there).collect()
    }

    /// The services have their turn, and datanodes do at once what they are told.
    fn turn(&mut self) {
        while self.core.replicate(self.now) {}
        while self.core.balance(self.now) {}
        self.settle();
        for number in self.numbers() {
            for command in self.beat_plain(number) {
                if let Some(copy) = command.replicate_container_command_proto {
                    let host = copy.target.unwrap().host_name;
                    let target: u8 = host.trim_start_matches("dn").parse().unwrap();
                    let id = copy.container_id.cast_unsigned();
                    let bytes = self.core.ledger.container(ContainerId(id)).unwrap().used_bytes;
                    self.report(target, replica(id, State::Closed, 0, bytes.cast_signed()));
                }
                if let Some(deletion) = command.delete_container_command_proto {
                    let id = deletion.container_id.cast_unsigned();
                    self.report(number, replica(id, State::Deleted, 0, 0));
                }
            }
        }
        self.pass(1_000);
    }
}

/// Five datanodes: the first three have all containers, the others none.
fn lopsided() -> (World, Vec<ContainerId>) {
    let mut world = World::new(Rules::default());
    (1..=5).for_each(|number| world.register_with(number, details(number), Vec::new()));
    world.open_pipelines();
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    (1..=3).for_each(|number| world.fill_disk(number, 90));
    (4..=5).for_each(|number| world.fill_disk(number, 10));
    let ids = (901..=912).map(|id| world.closed_container(id, &[1, 2, 3], 4 * GB)).collect();
    world.turn();
    (world, ids)
}

fn rules() -> Balancing {
    Balancing { nodes_percent_max: 100, iterations: Some(1), ..Balancing::default() }
}

#[test]
fn full_datanodes_give_to_empty_ones_and_no_container_loses_a_copy() {
    let (mut world, ids) = lopsided();
    world.core.start_balancer(rules(), world.now).unwrap();
    for _ in 0..200 {
        world.turn();
        for id in &ids {
            assert!(world.holders(*id).len() >= 3, "{id}");
        }
        if world.core.balancer().is_none() {
            break;
        }
    }
    assert!(world.core.balancer().is_none(), "it ends by itself");
    let moved = ids.iter().filter(|id| world.holders(**id).iter().any(|node| *node > 3)).count();
    assert!(moved > 0);
    assert!(ids.iter().all(|id| world.holders(*id).len() == 3));
}

/// The sorted megabytes on four datanodes, after a run that began with all containers on three of them.
fn balanced(container_megabytes: &[u64], iterations: u32) -> Vec<u64> {
    let mut world = World::new(Rules::default());
    (1..=4).for_each(|number| world.register_with(number, details(number), Vec::new()));
    world.open_pipelines();
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    let sizes = (901..).zip(container_megabytes);
    let containers: Vec<_> = sizes
        .map(|(id, size)| (world.closed_container(id, &[1, 2, 3], size << 20), size))
        .collect();
    let report_usage = |world: &mut World| {
        let used = world.numbers().map(|number| {
            let held = containers.iter().filter(|(id, _)| world.holders(*id).contains(&number));
            let megabytes: u64 = held.map(|(_, size)| *size).sum();
            let (mut heartbeat, mut report) = (world.heartbeat(number), node_report(100 * GB));
            report.storage_report[0].remaining = Some(100 * GB - (megabytes << 20));
            heartbeat.node_report = Some(report);
            (heartbeat, megabytes)
        });
        let (heartbeats, mut used): (Vec<_>, Vec<_>) = used.unzip();
        heartbeats.iter().for_each(|heartbeat| drop(world.beat(heartbeat)));
        used.sort_unstable();
        used
    };
    report_usage(&mut world);
    world.turn();
    let (threshold, iterations) = (0.01, Some(iterations));
    let rules = Balancing { threshold, iterations, pause_ms: 5_000, ..Balancing::default() };
    world.core.start_balancer(rules, world.now).unwrap();
    while world.core.balancer().is_some() {
        world.turn();
        report_usage(&mut world);
    }
    report_usage(&mut world)
}

#[test]
fn a_small_cluster_is_balanced_one_source_at_a_time_as_far_as_its_containers_allow() {
    assert_eq!(balanced(&[20; 24], 1), [120, 360, 480, 480]);
    assert_eq!(balanced(&[20; 24], 10), [360; 4]);
    let uneven = balanced(&[147, 377], 10);
    assert!(uneven == [0, 524, 524, 524] || uneven == [147, 377, 524, 524], "{uneven:?}");
}

#[test]
fn limits_hold_and_what_is_excluded_stays() {
    let (mut world, ids) = lopsided();
    let limit = 9 * GB;
    let rules = Balancing {
        leaving_bytes_max: limit,
        other_containers: ids[..6].iter().copied().collect(),
        ..rules()
    };
    world.core.start_balancer(rules, world.now).unwrap();
    while world.core.balance(world.now) {}
    let iteration = &world.core.balancer().unwrap().iterations[0];
    assert!(iteration.scheduled > 0);
    assert!(iteration.leaving.values().all(|bytes| *bytes <= limit), "{iteration:?}");
    while world.core.balancer().is_some() {
        world.turn();
    }
    assert!(ids[..6].iter().all(|id| world.holders(*id) == [1, 2, 3]));
}

#[test]
fn a_balanced_cluster_is_left_alone_and_a_run_outlives_its_leader() {
    let (mut world, _) = lopsided();
    (1..=5).for_each(|number| world.fill_disk(number, 50));
    world.core.start_balancer(rules(), world.now).unwrap();
    let again = world.core.start_balancer(rules(), world.now).unwrap_err();
    assert!(again.contains("already running"), "{again}");
    world.core.balance(world.now);
    assert!(world.core.balancer().is_none());

    (1..=3).for_each(|number| world.fill_disk(number, 90));
    world.core.start_balancer(rules(), world.now).unwrap();
    world.settle();
    world.core.become_follower();
    assert!(world.core.balancer().is_none());
    world.core.become_leader(2, world.now);
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    world.turn();
    assert!(world.core.balancer().is_some());
    world.core.stop_balancer();
    world.settle();
    world.core.become_leader(3, world.now);
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    world.turn();
    assert!(world.core.balancer().is_none());
}

#[test]
fn senseless_rules_are_rejected_with_what_is_wrong() {
    let (mut world, _) = lopsided();
    let cases = [
        (Balancing { threshold: 100.0, ..rules() }, "Threshold"),
        (Balancing { bytes_max: GB, ..rules() }, "size to move"),
        (Balancing { copy_timeout_ms: 1, move_timeout_ms: 1, ..rules() }, "timeout"),
        (Balancing { only_nodes: vec!["nowhere".to_owned()], ..rules() }, "nowhere"),
    ];
    for (wrong, word) in cases {
        let error = world.core.start_balancer(wrong, world.now).unwrap_err();
        assert!(error.contains(word), "{error}");
    }
    assert_eq!(Ending::Balanced.name(), "CAN_NOT_BALANCE_ANY_MORE");
}

#[test]
fn an_iteration_does_not_wait_for_moves_to_a_silent_datanode() {
    let (mut world, _) = lopsided();
    world.core.start_balancer(rules(), world.now).unwrap();
    while world.core.balance(world.now) {}
    assert!(world.core.replication.copies_under_way() > 0);
    world.pass(world.core.rules.silent_after_ms);
    (1..=3).for_each(|number| drop(world.beat_plain(number)));
    while world.core.check_nodes(world.now) {}
    assert_eq!(world.core.replication.copies_under_way(), 0);
    world.core.balance(world.now);
    assert!(world.core.balancer().is_none());
}

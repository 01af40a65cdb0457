mod retention;

use hdds_proto::hdds::container_replica_proto::State as Wire;
use hdds_proto::hdds::scm_command_proto::Type;
use hdds_proto::hdds::{ContainerReplicaProto, DeletedBlocksTransaction};
use hdds_proto::recovery::{
    Backup, BeginBackup, Cancel, Cause, Describe, Description, EndBackup, Epoch, KeptBlocks,
    Retain, Standing, Unprotect,
};
use hdds_types::{ContainerId, ContainerState};
use ozone_db::{Batch, Durability, Store};

use super::*;
use crate::UnknownContainer;
use crate::block::DeletedKeyBlock;
use crate::ledger::sequence;
use crate::test_world::{World, kinds, replica};

const DAY_MS: u64 = 86_400_000;

fn epoch(number: u64, cause: Cause) -> Epoch {
    Epoch { service: "om".to_owned(), number, cause: cause.into() }
}

fn original() -> Epoch {
    epoch(0, Cause::Creation)
}

impl World {
    fn try_command(&mut self, command: Command) -> Result<Response, ScmError> {
        let mut plan = self.core.plan_recovery(&command, self.now)?;
        while plan.must_wait {
            self.now += 1_000;
            plan = self.core.plan_recovery(&command, self.now)?;
        }
        plan.calls.into_iter().for_each(|call| self.apply(call));
        self.settle();
        let response = self.core.recovery_response(Some(&command), self.now);
        Ok(Response { protection: plan.protection, ..response })
    }

    fn command(&mut self, command: Command) -> Response {
        self.try_command(command).unwrap()
    }

    fn standing(&mut self, epoch: &Epoch) -> Standing {
        self.command(Command::Announce(epoch.clone())).standing()
    }

    fn release(&mut self, epoch: &Epoch) {
        self.command(Command::Activate(epoch.clone()));
        self.command(Command::Release(epoch.clone()));
    }

    fn back_up(&mut self, protect_ms: u64) -> Option<u64> {
        let (service, taken_ms) = ("om".to_owned(), self.now);
        let begin = BeginBackup { service: service.clone(), protect_ms, ..BeginBackup::default() };
        let protection = self.command(Command::BeginBackup(begin)).protection;
        let backup = Some(Backup { taken_ms, om_index: 9, ..Backup::default() });
        self.command(Command::EndBackup(EndBackup { service, protection, backup }));
        protection
    }

    fn describe(&mut self, id: ContainerId, replication: &str, adopts_unreferenced: bool) {
        let containers = vec![Description { container: id.0, replication: replication.to_owned() }];
        let describe = Describe { owner: "om".to_owned(), containers, adopts_unreferenced };
        self.command(Command::Describe(describe));
    }

    fn replication_of(&self, id: ContainerId) -> Option<String> {
        Some(self.core.ledger.container(id)?.replication.to_string())
    }
}

/// A cluster with a closed container on three datanodes.
struct Deleting {
    world: World,
    container: ContainerId,
}

impl Deleting {
    fn new() -> Self {
        let mut world = World::ready(3);
        let container = world.container();
        world.core.close_container(container, world.now);
        world.settle();
        (1..=3)
            .for_each(|node| drop(world.report(node, replica(container.0, Wire::Closed, 7, 100))));
        world.core.rules.wait_after_safe_mode_ms = 0;
        Self { world, container }
    }

    fn allocate(&mut self) -> i64 {
        loop {
            match self.world.core.next_id(sequence::LOCAL_ID) {
                Some(id) => return id,
                None => self.world.settle(),
            }
        }
    }

    fn delete(&mut self, local_ids: &[i64]) {
        let (container, sizes) = (self.container, Some((10, 30, 10)));
        let block = |local: &i64| DeletedKeyBlock { container, local: *local, sizes };
        let blocks: Vec<_> = local_ids.iter().map(block).collect();
        loop {
            match self.world.core.plan_deletion(&blocks, self.world.now) {
                Some(call) => return self.world.apply(call),
                None => self.world.settle(),
            }
        }
    }

    /// The blocks that the next round has a datanode delete.
    fn sent(&mut self) -> Vec<i64> {
        self.world.core.delete_blocks(self.world.now);
        (2..=3).for_each(|node| drop(self.world.beat_plain(node)));
        let commands = self.world.beat_plain(1).into_iter();
        let deletions = commands.filter_map(|it| it.delete_blocks_command_proto);
        deletions.flat_map(|it| it.deleted_blocks_transactions).flat_map(|it| it.local_id).collect()
    }

    fn queue(&self) -> Vec<DeletedBlocksTransaction> {
        self.world.core.ledger.deleted.after(0).cloned().collect()
    }
}

#[test]
fn queued_deletions_wait_after_a_restore_and_cancelled_ones_never_run() {
    let (mut it, restored) = (Deleting::new(), epoch(500, Cause::Restore));
    it.delete(&[1, 2, 3]);
    it.delete(&[4]);
    assert_eq!(it.world.standing(&restored), Standing::OnHold);
    assert_eq!(it.sent(), [] as [i64; 0]);

    let kept = it.queue().into_iter().zip([vec![1, 3], vec![4]]);
    let kept = kept.map(|(queued, local_ids)| KeptBlocks { transaction: queued.tx_id, local_ids });
    it.world.command(Command::Cancel(Cancel { transactions: kept.collect() }));
    it.world.release(&restored);
    assert_eq!(it.world.standing(&restored), Standing::Current);
    assert_eq!(it.sent(), [2]);
    let summary = *it.world.core.ledger.deleted.summary();
    assert_eq!((summary.total_block_count, summary.total_block_size), (Some(1), Some(10)));
}

#[test]
fn a_trial_restore_cannot_delete_blocks_or_replace_the_running_service() {
    let (mut world, trial) = (World::ready(3), epoch(500, Cause::Restore));
    assert_eq!(world.standing(&original()), Standing::Current);
    assert_eq!(world.standing(&trial), Standing::OnHold);
    world.core.check_sender(&trial, world.now).unwrap_err();
    world.now += 5_000;
    assert_eq!(world.standing(&original()), Standing::OnHold);
    let error = world.try_command(Command::Activate(trial.clone())).unwrap_err();
    assert!(error.message.contains("still running"), "{error}");

    world.release(&original());
    assert_eq!(world.standing(&trial), Standing::Superseded);
    assert_eq!(world.standing(&original()), Standing::Current);
}

#[test]
fn no_order_of_restores_lets_an_activation_supersede_a_running_epoch() {
    let epochs = [
        original(),
        epoch(500, Cause::Restore),
        epoch(600, Cause::Restore),
        epoch(700, Cause::Restore),
    ];
    for running in &epochs {
        for trial in epochs[1..].iter().filter(|it| *it != running) {
            let mut world = World::ready(3);
            epochs.iter().for_each(|it| _ = world.standing(it));
            world.now += 5_000;
            world.standing(running);
            let error = world.try_command(Command::Activate(trial.clone())).unwrap_err();
            assert!(error.message.contains("still running"), "{error}");
            world.now += 60_000;
            world.release(trial);
            assert_eq!(world.standing(running), Standing::Superseded);
        }
    }
}

#[test]
fn a_release_right_after_a_trial_restore_waits_and_is_rejected_by_the_next_announcement() {
    let (mut world, trial) = (World::ready(3), epoch(500, Cause::Restore));
    world.standing(&original());
    world.now += 1_000;
    world.standing(&trial);
    let plan = world.core.plan_recovery(&Command::Activate(trial.clone()), world.now).unwrap();
    assert!(plan.must_wait && plan.calls.is_empty());
    world.now += 4_000;
    assert_eq!(world.standing(&original()), Standing::OnHold);
    world.try_command(Command::Activate(trial)).unwrap_err();
}

#[test]
fn an_activation_counts_only_the_silence_that_this_leader_has_observed() {
    let waited_ms = |interrupt: fn(World) -> World| {
        let (mut world, restored) = (World::ready(3), epoch(500, Cause::Restore));
        world.standing(&original());
        for _ in 0..6 {
            world.now += 5_000;
            world.standing(&restored);
        }
        let mut world = interrupt(world);
        let start = world.now;
        world.release(&restored);
        assert_eq!(world.standing(&original()), Standing::Superseded);
        world.now - start
    };
    let elected = |mut world: World| {
        world.core.become_leader(2, world.now);
        world
    };
    let paused = |mut world: World| {
        world.now += 60_000;
        world
    };
    assert_eq!(waited_ms(|world| world), 0);
    assert_eq!([waited_ms(World::restart), waited_ms(elected), waited_ms(paused)], [20_000; 3]);
}

#[test]
fn former_members_are_fenced_once_a_survivor_is_recovered_also_after_a_restart() {
    let (mut world, recovered) = (World::ready(3), epoch(500, Cause::Recover));
    assert_eq!(world.standing(&recovered), Standing::OnHold);
    let mut world = world.restart();
    assert_eq!(world.standing(&original()), Standing::Superseded);
    world.core.check_sender(&original(), world.now).unwrap_err();
    world.try_command(Command::Release(original())).unwrap_err();
    world.core.check_sender(&recovered, world.now).unwrap();
}

#[test]
fn another_service_keeps_its_standing() {
    let mut world = World::ready(3);
    world.standing(&epoch(500, Cause::Recover));
    let other = Epoch { service: "other".to_owned(), ..original() };
    assert_eq!(world.standing(&other), Standing::Current);
    world.release(&other);
    assert_eq!(world.core.ledger.recovery(world.now).holds.len(), 1);
}

#[test]
fn a_protection_keeps_the_blocks_of_its_backup_and_no_others_until_it_expires() {
    let mut it = Deleting::new();
    let (gone, saved) = (it.allocate(), it.allocate());
    it.delete(&[gone]);
    it.world.back_up(1_000);
    let later = it.allocate();
    it.delete(&[saved, later]);
    assert_eq!(it.sent(), [gone, later]);
    let response = it.world.core.recovery_response(None, it.world.now);
    assert_eq!((response.protected_blocks, response.protected_bytes), (1, 30));

    it.world.back_up(DAY_MS);
    it.world.now += 1_000;
    assert_eq!(it.sent(), [saved]);
}

#[test]
fn a_protection_can_be_dropped() {
    let mut it = Deleting::new();
    let saved = it.allocate();
    let protection = it.world.back_up(DAY_MS);
    it.delete(&[saved]);
    it.world.try_command(Command::Unprotect(Unprotect { protection: Some(77) })).unwrap_err();
    assert_eq!(it.sent(), [] as [i64; 0]);
    it.world.command(Command::Unprotect(Unprotect { protection }));
    assert_eq!(it.sent(), [saved]);
}

#[test]
fn a_backup_during_a_hold_protects_blocks_that_are_queued_already() {
    let (mut it, restored) = (Deleting::new(), epoch(500, Cause::Restore));
    let saved = it.allocate();
    it.delete(&[saved]);
    it.world.standing(&restored);
    it.world.back_up(DAY_MS);
    it.world.release(&restored);
    assert_eq!(it.sent(), [] as [i64; 0]);
}

#[test]
fn a_failed_backup_leaves_no_trace() {
    let (mut world, service) = (World::ready(3), "om".to_owned());
    let begin = BeginBackup { service: service.clone(), protect_ms: DAY_MS, ..Default::default() };
    let protection = world.command(Command::BeginBackup(begin)).protection;
    let state =
        world.command(Command::EndBackup(EndBackup { service, protection, backup: None })).state;
    assert_eq!((state.protections.len(), &state.services[0].newest_backup), (0, &None));
}

fn restored(datanodes: u8) -> (World, ContainerId) {
    let mut world = World::ready(datanodes);
    world.core.ledger.skip_lost_history(world.now, &mut Batch::default()).unwrap();
    world.core.rules.unknown_container = UnknownContainer::Delete;
    (world, ContainerId(500))
}

fn coded(id: ContainerId, index: i32) -> ContainerReplicaProto {
    ContainerReplicaProto { replica_index: Some(index), ..replica(id.0, Wire::Closed, 0, 10) }
}

#[test]
fn restored_tables_have_a_hold_and_neither_pipelines_nor_open_containers() {
    let mut world = World::ready(3);
    let known = world.container();
    world.core.ledger.skip_lost_history(world.now, &mut Batch::default()).unwrap();
    let ledger = &world.core.ledger;
    assert_eq!(ledger.container(known).unwrap().state, ContainerState::Closing);
    assert_eq!(ledger.pipelines().count(), 0);
    assert!(ledger.last_id(sequence::CONTAINER_ID) > 6_000);
    assert_eq!(world.standing(&original()), Standing::OnHold);
    world.release(&original());
    assert_eq!(world.standing(&original()), Standing::Current);
}

#[test]
fn a_newer_container_is_adopted_whatever_its_id_and_never_deleted_as_unknown() {
    for id in [500, 1 << 40] {
        let (mut world, _) = restored(3);
        let newer = || replica(id, Wire::Closed, 7, 10);
        let mut commands = world.report(1, newer());
        commands.extend(world.beat_plain(1));
        assert!(kinds(&commands).contains(&Type::ReregisterCommand));
        assert!(!kinds(&commands).contains(&Type::DeleteContainerCommand));

        world.report(1, newer());
        let adopted = world.core.ledger.container(ContainerId(id)).unwrap();
        assert_eq!((adopted.state, adopted.sequence), (ContainerState::Closed, 7));
    }
}

#[test]
fn an_adopted_container_gets_the_factor_and_the_owner_of_its_keys_and_closes() {
    let (mut world, id) = restored(1);
    let newer = || ContainerReplicaProto {
        origin_node_id: Some(crate::test_world::node_id(1).to_string()),
        ..replica(id.0, Wire::QuasiClosed, 7, 10)
    };
    world.report(1, newer());
    world.report(1, newer());
    assert_eq!(world.command(Command::Announce(original())).undescribed_containers, [id.0]);
    world.describe(id, "RATIS/ONE", false);
    assert_eq!(world.replication_of(id).unwrap(), "RATIS/ONE");
    assert_eq!(&*world.core.ledger.container(id).unwrap().owner, "om");
    assert!(world.command(Command::Announce(original())).undescribed_containers.is_empty());
    let explained = world.core.explain_container(id, world.now).unwrap().join(" ");
    assert!(!explained.contains("STUCK"), "{explained}");
}

#[test]
fn an_erasure_coded_container_waits_for_a_config_that_fits_its_replicas() {
    let (mut world, id) = restored(3);
    assert!(!kinds(&world.report(1, coded(id, 7))).contains(&Type::DeleteContainerCommand));
    assert_eq!((world.replication_of(id), world.core.unknown_containers()), (None, (1, 0)));
    world.describe(id, "EC/rs-3-2-1024k", false);
    assert_eq!(world.replication_of(id), None);
    world.describe(id, "EC/rs-6-3-512k", false);
    assert_eq!(world.replication_of(id).unwrap(), "EC/rs-6-3-512k");
    assert_eq!(world.core.unknown_containers(), (0, 0));
}

#[test]
fn a_config_from_the_setting_is_corrected_by_the_keys() {
    let (mut world, id) = restored(3);
    world.core.rules.adopted_ec = match hdds_types::ReplicationConfig::parse("EC", "rs-3-2-512k") {
        Ok(hdds_types::ReplicationConfig::Ec(ec)) => Some(ec),
        other => panic!("{other:?}"),
    };
    world.report(1, coded(id, 1));
    assert_eq!(world.replication_of(id), None);
    world.report(2, coded(id, 4));
    assert_eq!(world.replication_of(id).unwrap(), "EC/rs-3-2-512k");
    world.describe(id, "EC/rs-3-2-1024k", false);
    assert_eq!(world.replication_of(id).unwrap(), "EC/rs-3-2-1024k");
}

#[test]
fn a_container_without_keys_is_adopted_only_by_the_release() {
    let (mut world, id) = restored(3);
    world.report(1, coded(id, 7));
    world.describe(id, "", false);
    assert_eq!(world.core.unknown_containers(), (0, 1));
    assert!(world.command(Command::Announce(original())).undescribed_containers.is_empty());
    assert_eq!(world.command(Command::Activate(original())).undescribed_containers, [id.0]);
    world.describe(id, "", true);
    assert_eq!(world.replication_of(id).unwrap(), "EC/rs-6-3-1024k");
}

#[test]
fn an_open_replica_of_an_adopted_container_is_closed_without_a_grace_period() {
    let (mut world, id) = (World::ready(3), ContainerId(7));
    let open = || replica(id.0, Wire::Open, 7, 10);
    world.report(1, open());
    world.describe(id, "RATIS/THREE", false);
    world.report(1, open());
    world.report(1, open());
    world.core.close_expired_containers(world.now);
    assert!(kinds(&world.beat_plain(1)).contains(&Type::CloseContainerCommand));
}

#[test]
fn an_empty_scm_learns_from_the_keys_that_it_has_lost_its_history() {
    let (mut world, id) = (World::ready(3), ContainerId(7));
    world.report(1, replica(id.0, Wire::Closed, 7, 10));
    assert_eq!((world.replication_of(id), world.core.unknown_containers()), (None, (1, 0)));
    world.describe(id, "RATIS/THREE", false);
    assert_eq!(world.replication_of(id).unwrap(), "RATIS/THREE");
    assert_eq!(world.standing(&original()), Standing::OnHold);
    assert!(world.container().0 > 1_000_000, "the id of a container that is yet to be reported");
    world.report(2, replica(3, Wire::Closed, 7, 10));
    assert!(world.replication_of(ContainerId(3)).is_some());
}

#[test]
fn the_keys_never_change_a_container_that_scm_created() {
    let mut world = World::ready(3);
    let known = world.container();
    world.core.ledger.skip_lost_history(world.now, &mut Batch::default()).unwrap();
    world.describe(known, "RATIS/ONE", true);
    assert_eq!(world.replication_of(known).unwrap(), "RATIS/THREE");
}

/// An SCM that has started with its three datanodes, and a closed container that none of them has reported.
fn started_without_a_container(is_restored: bool) -> (World, ContainerId) {
    let Deleting { mut world, container } = Deleting::new();
    if is_restored {
        let mut batch = Batch::default();
        world.core.ledger.skip_lost_history(world.now, &mut batch).unwrap();
        world.store.write(batch, Durability::Memory).unwrap();
    }
    let mut world = world.restart();
    (1..=3).for_each(|node| world.register(node));
    world.open_pipelines();
    (world, container)
}

#[test]
fn the_release_hides_a_container_that_the_lost_history_deleted_and_ends_safe_mode() {
    let (mut world, container) = started_without_a_container(true);
    assert!(world.core.safe_mode.is_active());

    assert_eq!(world.command(Command::Activate(original())).undescribed_containers, [container.0]);
    let owner = world.core.ledger.container(container).unwrap().owner.to_string();
    let containers = vec![Description { container: container.0, replication: String::new() }];
    world.command(Command::Describe(Describe { owner, containers, adopts_unreferenced: true }));
    assert!(!world.core.safe_mode.is_active());
}

#[test]
fn only_a_restored_scm_stops_waiting_for_a_container_once_no_further_datanode_registers() {
    for is_restored in [true, false] {
        let (mut world, _) = started_without_a_container(is_restored);
        world.pass(40_000);
        world.register(4);
        for expected in [true, !is_restored] {
            world.pass(40_000);
            world.beat(&world.heartbeat(1));
            assert_eq!(world.core.safe_mode.is_active(), expected, "restored: {is_restored}");
        }
    }
}

#[test]
fn a_window_keeps_each_deleted_block_for_its_length_and_little_longer() {
    let mut it = Deleting::new();
    it.world.command(Command::Retain(Retain { service: Some("om".to_owned()), window_ms: 10_000 }));
    let (mut deleted, mut freed) = (Vec::new(), 0);
    for _ in 0..30 {
        if let Some(renewal) = it.world.core.window_renewal(it.world.now) {
            it.world.command(renewal);
        }
        deleted.push((it.allocate(), it.world.now));
        it.delete(&[deleted[deleted.len() - 1].0]);
        it.world.now += 700;
        for block in it.sent() {
            let (expected, since) = deleted[freed];
            assert!(block == expected && (10_000..13_000).contains(&(it.world.now - since)));
            freed += 1;
        }
    }
    assert!(freed >= 10, "{freed}");
}

#[test]
fn a_doubtful_jump_of_the_clock_neither_ends_a_window_nor_prolongs_it_after_the_correction() {
    let mut world = World::ready(3);
    world.command(Command::Retain(Retain { service: Some("om".to_owned()), window_ms: DAY_MS }));
    let mut days_kept = |jump_ms: u64| {
        let ledger = &mut world.core.ledger;
        (ledger.wall_ahead_ms, ledger.wall_doubt_ms) = (jump_ms.cast_signed(), jump_ms);
        let renewal = world.core.window_renewal(world.now).unwrap();
        let protections = world.command(renewal).state.protections;
        protections.iter().map(|it| (it.until_ms - world.now) / DAY_MS).collect::<Vec<_>>()
    };
    assert_eq!(days_kept(365 * DAY_MS), [1, 366]);
    assert_eq!(days_kept(0), [1, 1]);
}

#[test]
fn the_release_leaves_an_archive_its_containers_and_still_adopts_the_others() {
    let ((mut world, id), other) = (restored(3), ContainerId(501));
    for container in [id, other] {
        world.report(1, replica(container.0, Wire::Closed, 7, 10));
    }
    let containers = vec![Description { container: id.0, replication: "RATIS/THREE".to_owned() }];
    world.command(Command::Describe(Describe {
        owner: "om#archive".to_owned(),
        containers,
        adopts_unreferenced: false,
    }));
    let owners = [id, other].map(|container| {
        world.describe(container, "", true);
        world.core.ledger.container(container).unwrap().owner.to_string()
    });
    assert_eq!(owners, ["om#archive", "om"]);
}

#[test]
fn the_release_takes_no_container_that_may_be_another_services() {
    for has_archive in [true, false] {
        let ((mut world, id), archive) = (restored(3), ContainerId(501));
        for container in [id, archive] {
            world.report(1, replica(container.0, Wire::Closed, 7, 10));
        }
        world.standing(&original());
        if has_archive {
            let replication = "RATIS/THREE".to_owned();
            world.command(Command::Describe(Describe {
                owner: "second#archive".to_owned(),
                containers: vec![Description { container: archive.0, replication }],
                adopts_unreferenced: false,
            }));
        } else {
            world.standing(&Epoch { service: "second".to_owned(), ..original() });
        }
        world.describe(id, "", true);
        assert_eq!(&*world.core.ledger.container(id).unwrap().owner, "unknown", "{has_archive}");
    }
}

#[test]
fn the_release_takes_no_container_if_a_datanode_remembers_another_service() {
    for (remembered, owner) in [("om", "om"), ("second", "unknown")] {
        let (mut world, id) = restored(3);
        world.core.remember_om_services(vec![remembered.to_owned()]);
        world.report(1, replica(id.0, Wire::Closed, 7, 10));
        world.describe(id, "", true);
        assert_eq!(&*world.core.ledger.container(id).unwrap().owner, owner);
        assert!(world.core.om_services().contains(&remembered.to_owned()));
    }
}

#[test]
fn an_epoch_that_scm_has_lost_does_not_supersede_the_rebuilt_one() {
    for cause in [Cause::Recover, Cause::Restore] {
        for is_released in [false, true] {
            let (mut world, rebuilt) = (restored(3).0, epoch(900, Cause::Restore));
            world.standing(&rebuilt);
            if is_released {
                world.release(&rebuilt);
            }
            let expected = match is_released {
                true => [Standing::Superseded, Standing::Current],
                false => [Standing::OnHold; 2],
            };
            let found = [world.standing(&epoch(500, cause)), world.standing(&rebuilt)];
            assert_eq!(found, expected, "{cause:?}, released: {is_released}");
        }
    }
}

#[test]
fn an_adopted_container_is_not_repaired_before_its_datanodes_have_reported_again() {
    let (mut world, id) = restored(5);
    world.pass(world.core.rules.wait_after_safe_mode_ms);
    (1..=5).for_each(|node| drop(world.report(node, coded(id, node.into()))));
    assert!(world.core.replicates(world.now));
    world.describe(id, "EC/rs-3-2-1024k", false);
    assert!(!world.core.replicates(world.now));
    assert!(world.core.replicates(world.now + world.core.rules.wait_after_safe_mode_ms));
}

/// One service is restored, recovered and released, SCM loses everything, and former members return at any moment.
#[test]
fn no_former_epoch_deposes_the_live_one_or_outlasts_its_release() {
    for seed in 0..200 {
        println!("seed {seed}");
        let (mut rng, mut world) = (crate::rng::Rng::new(seed), World::ready(3));
        let (mut epochs, mut is_released) = (vec![original()], true);
        for step in 1..=30 {
            let live = epochs[epochs.len() - 1].clone();
            match rng.below(6) {
                0 => {
                    let cause = [Cause::Restore, Cause::Recover][rng.below(2)];
                    epochs.push(epoch(step * 1_000, cause));
                    // A restored OM that starts late is a trial restore, which causes a hold.
                    if cause == Cause::Restore {
                        world.standing(&epoch(step * 1_000, cause));
                    }
                    is_released = false;
                }
                1 => (world, is_released) = (restored(3).0, false),
                2 => {
                    world.pass(60_000);
                    world.standing(&live);
                    world.release(&live);
                    is_released = true;
                }
                _ => {
                    let returning = &epochs[rng.below(epochs.len())];
                    let is_fenced = world.standing(returning) == Standing::Superseded;
                    assert!(is_fenced || !is_released || *returning == live, "{returning:?}");
                }
            }
            // After a loss, a former member may be the first to reach SCM.
            if is_released || rng.below(2) == 0 {
                let standing = world.standing(&epochs[epochs.len() - 1]);
                assert_eq!(
                    standing,
                    if is_released { Standing::Current } else { Standing::OnHold }
                );
            }
        }
    }
}

use hdds_proto::claims::Outcome::{Contested, Duplicate as IsDuplicate, Granted, InUse};

use super::*;
use crate::test_world::{World, details, node_id};

const ORIGINAL: &str = "10.0.0.1";
const OTHER: &str = "10.0.0.9";

/// A serving process with the id of datanode 1.
fn process(number: u8, host: &str, ip: &str) -> Caller {
    let machine = Machine { host: host.to_owned(), ip: ip.to_owned(), port: 9859 };
    Caller { id: node_id(1), process: [number; 16], call: (0, 0), machine, stage: Stage::Serving }
}

fn starting(number: u8, host: &str, ip: &str) -> Caller {
    Caller { stage: Stage::Starting, ..process(number, host, ip) }
}

impl World {
    /// The next call of a process, two seconds later, while the ports at the addresses `open` accept connections.
    fn admission(&mut self, caller: &mut Caller, open: &[&str]) -> Admission {
        self.now += 2_000;
        caller.call.0 += 1;
        match self.core.admit_caller(caller, None, self.now) {
            Admission::NeedsProbe(machine) => {
                let probe = Probe { is_open: open.contains(&&*machine.ip), machine };
                self.core.admit_caller(caller, Some(&probe), self.now)
            }
            decided => decided,
        }
    }

    fn outcome(&mut self, caller: &mut Caller, open: &[&str]) -> Outcome {
        match self.admission(caller, open) {
            Admission::Granted(_) => Granted,
            Admission::Rejected(outcome, _) => outcome,
            Admission::NeedsProbe(_) => panic!("one probe must suffice"),
        }
    }

    /// For how many seconds a process is rejected while no other calls.
    fn seconds_rejected(&mut self, caller: &mut Caller, open: &[&str]) -> usize {
        2 * (0..1_000).take_while(|_| self.outcome(caller, open) != Granted).count()
    }

    /// Lets both processes call in turn, until `twin` is known as a duplicate.
    fn expose(&mut self, owner: &mut Caller, twin: &mut Caller, open: &[&str]) {
        for _ in 0..2 {
            assert_ne!(self.outcome(twin, open), Granted);
            assert_eq!(self.outcome(owner, open), Granted);
        }
        assert_eq!(self.outcome(twin, open), IsDuplicate);
    }
}

fn behind_firewall() -> (World, Caller) {
    let (mut world, mut original) = (World::ready(3), process(1, "dn1", ORIGINAL));
    assert_eq!(world.outcome(&mut original, &[]), Granted);
    (world, original)
}

fn reachable() -> (World, Caller) {
    let (mut world, original) = behind_firewall();
    world.core.note_reachable(original.id);
    (world, original)
}

#[test]
fn the_next_owner_learns_the_last_commit_indexes_of_its_predecessor() {
    let (mut world, original) = reachable();
    let commits = |index| vec![LogCommit { pipeline: vec![1; 16], index }];
    world.core.note_log_commits(original.id, commits(5));
    world.core.note_log_commits(original.id, commits(9));
    assert_eq!(world.outcome(&mut starting(2, "clone", OTHER), &[]), Granted);
    assert_eq!(world.core.log_commits(original.id), commits(9));
    assert_eq!(world.core.log_commits(node_id(2)), []);
}

#[test]
fn a_clone_is_rejected_whatever_its_name_and_is_listed_while_it_runs() {
    for host in ["dn1", "clone"] {
        let ((mut world, mut original), mut twin) = (reachable(), starting(2, host, OTHER));
        world.expose(&mut original, &mut twin, &[ORIGINAL]);
        let [listed] = &world.core.duplicate_datanodes(world.now)[..] else { panic!() };
        assert_eq!((&listed.owner, &listed.rejected), (&original.machine, &twin.machine));
        assert_eq!(world.core.duplicate_datanodes(world.now + 45_000), []);
    }
}

#[test]
fn a_duplicate_does_not_profit_from_a_restart_of_the_owner() {
    let ((mut world, mut original), mut twin) = (reachable(), process(2, "clone", OTHER));
    world.expose(&mut original, &mut twin, &[ORIGINAL]);
    assert_eq!(world.outcome(&mut twin, &[]), IsDuplicate);
    assert_eq!(world.outcome(&mut starting(3, "dn1", ORIGINAL), &[ORIGINAL]), Granted);
    assert_eq!(world.seconds_rejected(&mut twin, &[]), 298, "until the owner is stale");
}

#[test]
fn a_restarted_scm_keeps_the_id_for_the_machine_in_its_pipelines() {
    let (world, mut original) = reachable();
    world.restart().expose(&mut original, &mut process(2, "clone", OTHER), &[ORIGINAL]);
}

#[test]
fn a_datanode_that_restarts_elsewhere_is_admitted_at_once() {
    let restarted = reachable().0.restart();
    for (mut world, host) in
        [(reachable().0, "new"), (restarted, "new"), (behind_firewall().0, "dn1")]
    {
        assert_eq!(world.outcome(&mut starting(2, host, OTHER), &[]), Granted);
        assert_eq!(world.core.duplicate_datanodes(world.now), []);
    }
}

#[test]
fn a_late_call_of_a_killed_process_does_not_lock_out_its_successor() {
    let ((mut world, mut killed), mut successor) = (reachable(), process(2, "dn1", ORIGINAL));
    for _ in 0..3 {
        assert_eq!(world.outcome(&mut successor, &[ORIGINAL]), Granted);
        world.outcome(&mut killed, &[ORIGINAL]);
    }
}

#[test]
fn an_open_port_keeps_the_id_only_until_a_heartbeat_is_missed() {
    assert_eq!(reachable().0.seconds_rejected(&mut starting(2, "dn1", OTHER), &[ORIGINAL]), 46);
}

#[test]
fn an_old_address_that_another_datanode_has_got_causes_no_wait() {
    let mut world = reachable().0;
    world.outcome(&mut Caller { id: node_id(2), ..starting(7, "dn2", ORIGINAL) }, &[]);
    assert_eq!(world.outcome(&mut starting(2, "dn1", OTHER), &[ORIGINAL]), Granted);
}

#[test]
fn behind_a_firewall_the_heartbeats_decide() {
    let (mut world, mut original) = behind_firewall();
    world.expose(&mut original, &mut starting(2, "clone", OTHER), &[]);
    assert_eq!(behind_firewall().0.seconds_rejected(&mut starting(2, "new", OTHER), &[]), 44);
}

#[test]
fn twins_that_look_like_a_restart_do_not_displace_each_other_in_turn() {
    for (host, ip) in [("dn1", OTHER), ("behind-the-same-nat", ORIGINAL)] {
        let ((mut world, mut original), mut twin) = (behind_firewall(), process(2, host, ip));
        assert_eq!(world.outcome(&mut twin, &[]), Granted);
        world.expose(&mut twin, &mut original, &[]);
    }
}

#[test]
fn a_process_keeps_its_address_for_as_long_as_that_works() {
    let (mut world, mut original) = reachable();
    OTHER.clone_into(&mut original.machine.ip);
    for (open, address) in [(&[ORIGINAL, OTHER][..], ORIGINAL), (&[OTHER][..], OTHER)] {
        assert_eq!(world.admission(&mut original, open), Admission::Granted(address.to_owned()));
    }
}

#[test]
fn an_address_that_scm_never_reached_is_followed_only_if_peers_dial_addresses() {
    for (by_name, address) in [(true, ORIGINAL), (false, OTHER)] {
        let (mut world, mut original) = behind_firewall();
        world.core.rules.datanodes_by_name = by_name;
        OTHER.clone_into(&mut original.machine.ip);
        assert_eq!(world.admission(&mut original, &[]), Admission::Granted(address.to_owned()));
    }
}

#[test]
fn the_copy_of_a_running_process_is_recognized_by_its_repeated_call_ids() {
    let (mut world, mut original) = reachable();
    let mut twin = original.clone();
    OTHER.clone_into(&mut twin.machine.ip);
    world.outcome(&mut original, &[ORIGINAL]);
    world.expose(&mut original, &mut twin, &[ORIGINAL]);
}

#[test]
fn the_twin_that_the_leader_lets_start_replaces_one_that_only_asked_first() {
    let (mut world, open) = (World::new(Rules::default()), [ORIGINAL, OTHER]);
    let (mut first, mut second) = (starting(1, "a", ORIGINAL), starting(2, "b", OTHER));
    for _ in 0..5 {
        assert_eq!(world.outcome(&mut first, &open), Granted);
        assert_eq!(world.outcome(&mut second, &open), Contested);
    }
    second.stage = Stage::Serving;
    assert_eq!(world.outcome(&mut second, &open), Granted);
    assert_eq!(world.outcome(&mut first, &open), InUse);
}

#[test]
fn a_follower_that_chose_the_other_twin_is_corrected_by_the_pipelines_or_by_a_withdrawal() {
    for (stage, seconds) in [(Stage::Serving, 34), (Stage::Withdrawn, 0)] {
        let ((mut world, mut original), mut twin) = (reachable(), process(2, "clone", OTHER));
        world.core.become_follower();
        assert_eq!(world.outcome(&mut twin, &[]), Granted);
        world.expose(&mut twin, &mut original, &[OTHER]);
        world.outcome(&mut Caller { stage, ..twin }, &[]);
        assert_eq!(world.seconds_rejected(&mut original, &[OTHER]), seconds);
    }
}

#[test]
fn pipelines_that_use_names_stay_open_when_a_member_gets_another_address() {
    let mut world = World::ready(3);
    world.core.rules.datanodes_by_name = true;
    let before: Vec<_> = world.core.ledger.pipelines_of(node_id(1)).map(|it| it.id).collect();
    let moved = DatanodeDetailsProto { ip_address: OTHER.to_owned(), ..details(1) };
    world.core.close_pipelines_with_old_address(node_id(1), &moved, world.now);
    world.settle();
    let is_open = |id: &_| world.core.ledger.pipeline(*id).unwrap().state == PipelineState::Open;
    assert!(!before.is_empty() && before.iter().all(is_open));
}

#[test]
fn a_new_leader_closes_the_pipelines_of_a_datanode_that_moved_during_the_election() {
    let mut world = World::ready(3);
    let before: Vec<_> = world.core.ledger.pipelines_of(node_id(1)).map(|it| it.id).collect();
    assert!(!before.is_empty());
    world.core.become_follower();
    let moved = DatanodeDetailsProto { ip_address: OTHER.to_owned(), ..details(1) };
    world.register_with(1, moved, Vec::new());
    world.core.become_leader(2, world.now);
    world.beat_plain(1);
    let mut kept = before.iter().filter_map(|id| world.core.ledger.pipeline(*id));
    assert!(kept.all(|pipeline| pipeline.state == PipelineState::Closed));
}

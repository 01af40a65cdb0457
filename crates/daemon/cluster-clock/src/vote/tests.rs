use super::*;
use crate::record::Record;

const MINUTE: i64 = 60_000;
const WEEK: i64 = 7 * 86_400_000;
const YEAR: i64 = 365 * 86_400_000;
const RIGHT: i64 = 57 * YEAR;

/// A daemon on the machine `a`. All times are errors: distances from the right time.
#[derive(Clone, Copy, Debug)]
struct Daemon {
    estimate: Estimate,
    local: Local,
}

impl Daemon {
    fn start(reference: i64, basis: Basis, wall: i64) -> Self {
        let local = Local { uptime_ms: 0, wall: Offset(RIGHT + wall) };
        Self { estimate: Estimate::new(Offset(RIGHT + reference), basis, local), local }
    }

    fn bounds(&self) -> (i64, i64) {
        let now = self.estimate.now(self.local);
        let error = |time| Offset::new(time, self.local.uptime_ms).0 - RIGHT;
        (error(now.earliest_ms()), error(now.latest_ms()))
    }

    fn vote(&mut self, wall: i64, others: &[(&str, i64)]) -> (i64, i64) {
        let sample = |(machine, error): &(&str, i64)| Sample {
            machine: (*machine).to_owned(),
            clock: Offset(RIGHT + error),
            uptime: None,
        };
        self.local.wall = Offset(RIGHT + wall);
        self.estimate.vote(self.local, "a", &others.iter().map(sample).collect::<Vec<_>>());
        self.bounds()
    }

    fn restart(&mut self, wall: i64, reboots: bool) {
        let record = Record::new(&self.estimate, "boot", self.local.uptime_ms);
        self.local.wall = Offset(RIGHT + wall);
        self.estimate = record.resume(if reboots { "next boot" } else { "boot" }, self.local);
    }

    fn wait(&mut self, ms: i64) {
        self.local.uptime_ms += ms.cast_unsigned();
    }
}

#[test]
fn a_jump_has_no_effect_before_the_next_vote() {
    let mut daemon = Daemon::start(0, Basis::Local, 0);
    daemon.local.wall = Offset(RIGHT + YEAR);
    assert_eq!(daemon.bounds(), (0, 0));
}

#[test]
fn two_machines_outvote_one_with_more_daemons_also_after_a_reboot_or_a_first_start() {
    for wrong in [YEAR, -YEAR, MINUTE] {
        for (reference, basis) in
            [(0, Basis::Majority), (-WEEK, Basis::Rebooted), (wrong, Basis::Local)]
        {
            let mut daemon = Daemon::start(reference, basis, wrong);
            let others = [("a", wrong), ("a", wrong), ("b", 0), ("c", 0)];
            assert_eq!(daemon.vote(wrong, &others), (0, 0), "{daemon:?}");
            assert_eq!(daemon.estimate.outcome, Outcome::Outvoted);
        }
    }
}

#[test]
fn only_a_clock_that_is_outvoted_by_over_five_minutes_rejects_credentials() {
    for (wall, others, rejects) in [
        (6 * MINUTE, &[("b", 0), ("c", 0)][..], true),
        (-YEAR, &[("b", 0), ("c", 0)], true),
        (4 * MINUTE, &[("b", 0), ("c", 0)], false),
        (0, &[("b", YEAR), ("c", 0)], false),
        (YEAR, &[], false),
    ] {
        let mut daemon = Daemon::start(0, Basis::Local, 0);
        daemon.vote(wall, others);
        assert_eq!(daemon.estimate.rejects_credentials(daemon.local), rejects, "{daemon:?}");
        daemon.local.wall = Offset(RIGHT);
        assert!(!daemon.estimate.rejects_credentials(daemon.local), "after the correction");
    }
}

#[test]
fn of_two_machines_the_one_that_has_not_jumped_is_right() {
    let mut daemon = Daemon::start(0, Basis::Local, 0);
    assert_eq!(daemon.vote(0, &[("b", YEAR)]), (0, YEAR), "they have never agreed");
    daemon.vote(0, &[("b", 0)]);
    assert_eq!(daemon.vote(YEAR, &[("b", 0)]), (0, 0));
    assert_eq!(daemon.vote(0, &[("b", -YEAR)]), (0, 0));
}

#[test]
fn a_machine_that_was_paused_overrules_no_other_until_its_clock_is_corrected() {
    let mut daemon = Daemon::start(-WEEK, Basis::Majority, -WEEK);
    daemon.estimate.note_pause();
    assert_eq!(daemon.vote(-WEEK, &[("b", 0)]), (-WEEK, 0));
    daemon.restart(-WEEK, false);
    assert_eq!(daemon.vote(-WEEK, &[("b", 0)]), (-WEEK, 0));
    assert_eq!(daemon.vote(0, &[("b", 0)]), (0, 0));
    assert_eq!(daemon.vote(0, &[("b", YEAR)]), (0, 0));
}

#[test]
fn the_jump_of_a_lone_machine_stays_in_doubt_until_it_is_undone_or_accepted() {
    for jump in [YEAR, -YEAR, WEEK] {
        let mut daemon = Daemon::start(0, Basis::Local, 0);
        daemon.vote(jump, &[("a", jump)]);
        daemon.wait(2 * YEAR);
        assert_eq!(daemon.vote(jump, &[("a", jump)]), (jump.min(0), jump.max(0)));
        assert_eq!(daemon.estimate.outcome, Outcome::Jumped);
        assert_eq!({ daemon }.vote(0, &[]), (0, 0));
        daemon.estimate.accept();
        assert_eq!(daemon.vote(jump, &[]), (jump, jump));
    }
}

#[test]
fn a_laptop_that_was_off_for_a_week_goes_on_after_ten_minutes() {
    // Without a hardware clock, the machine boots with the time of its shutdown.
    for wall_at_boot in [0, -WEEK] {
        let mut daemon = Daemon::start(-WEEK, Basis::Rebooted, wall_at_boot);
        assert_eq!(daemon.vote(0, &[]), (-WEEK, 0));
        assert_eq!(daemon.estimate.outcome, Outcome::Probation);
        daemon.wait(10 * MINUTE);
        assert_eq!(daemon.vote(0, &[]), (0, 0));
    }
}

#[test]
fn a_reboot_does_not_explain_a_year() {
    let mut daemon = Daemon::start(-MINUTE, Basis::Rebooted, YEAR);
    daemon.wait(WEEK);
    assert_eq!(daemon.vote(YEAR, &[]), (-MINUTE, YEAR));
}

#[test]
fn other_machines_move_an_established_time_only_together_with_this_one() {
    let mut daemon = Daemon::start(0, Basis::Majority, 0);
    assert_eq!(daemon.vote(0, &[("b", YEAR), ("c", YEAR)]), (0, YEAR));
    assert_eq!(daemon.vote(YEAR, &[("b", YEAR), ("c", YEAR)]), (YEAR, YEAR));
}

#[test]
fn other_machines_do_not_move_an_established_time_in_small_steps() {
    for step in [9_000, -9_000] {
        let mut daemon = Daemon::start(0, Basis::Majority, 0);
        for error in (1..1_000).map(|count| count * step) {
            daemon.wait(5_000);
            let (earliest, latest) = daemon.vote(0, &[("b", error), ("c", error)]);
            assert!(earliest < 61 * MINUTE && latest > -61 * MINUTE, "{daemon:?}");
        }
    }
}

#[test]
fn a_machine_with_a_wrong_clock_follows_the_majority_while_its_uptime_drifts() {
    let mut daemon = Daemon::start(0, Basis::Majority, YEAR);
    for drift in 1..30_000 {
        daemon.wait(5_000);
        assert_eq!(daemon.vote(YEAR, &[("b", drift), ("c", drift)]), (drift, drift));
    }
}

#[test]
fn other_machines_do_not_prolong_the_downtime_that_a_clock_shows_after_a_reboot() {
    let mut daemon = Daemon::start(-MINUTE, Basis::Rebooted, 0);
    assert_eq!(daemon.vote(0, &[("b", WEEK), ("c", WEEK)]), (-MINUTE, WEEK));
    assert_eq!(daemon.vote(0, &[("b", 0), ("c", 0)]), (0, 0));
}

#[test]
fn a_clock_that_has_drifted_follows_the_majority() {
    let mut daemon = Daemon::start(MINUTE, Basis::Majority, MINUTE);
    assert_eq!(daemon.vote(MINUTE, &[("b", 0), ("c", 0)]), (0, 0));
}

#[test]
fn the_right_time_stays_within_the_bounds_in_every_short_history_with_one_wrong_clock() {
    fn explore(before: Daemon, steps: u32) {
        for (faulty, wrong) in (0..3).flat_map(|at| [(at, YEAR), (at, -YEAR)]) {
            let error = |machine| if machine == faulty { wrong } else { 0 };
            let others = [("b", error(1)), ("c", error(2))];
            for reachable in [0..0, 0..1, 1..2, 0..2] {
                let mut daemon = before;
                daemon.wait(WEEK);
                let (earliest, latest) = daemon.vote(error(0), &others[reachable]);
                assert!(earliest <= 0 && 0 <= latest, "{before:?} became {daemon:?}");
                if steps > 1 {
                    explore(daemon, steps - 1);
                }
            }
        }
    }
    for basis in [Basis::Local, Basis::Rebooted, Basis::Majority, Basis::Paused] {
        explore(Daemon::start(0, basis, 0), 3);
    }
}

#[test]
fn a_machine_of_several_never_believes_its_own_jump_through_restarts_and_partitions() {
    fn explore(before: Daemon, steps: u32) {
        for wall in [0, 50 * MINUTE, -50 * MINUTE, 3 * WEEK, YEAR] {
            for reboots in [None, Some(false), Some(true)] {
                for reachable in 0..=2 {
                    let mut daemon = before;
                    if let Some(reboots) = reboots {
                        daemon.restart(wall, reboots);
                    }
                    for _ in 0..2 {
                        let (earliest, latest) =
                            daemon.vote(wall, &[("b", 0), ("c", 0)][..reachable]);
                        assert!(earliest <= 0 && 0 <= latest, "{before:?} became {daemon:?}");
                        daemon.wait(11 * MINUTE);
                    }
                    if steps > 1 {
                        explore(daemon, steps - 1);
                    }
                }
            }
        }
    }
    let mut daemon = Daemon::start(0, Basis::Local, 0);
    daemon.vote(0, &[("b", 0), ("c", 0)]);
    explore(daemon, 3);
}

#[test]
fn an_outvoted_clock_dates_nothing_while_the_others_are_briefly_silent() {
    let mut daemon = Daemon::start(0, Basis::Local, 0);
    daemon.vote(YEAR, &[("b", 0), ("c", 0)]);
    daemon.wait(9 * MINUTE);
    assert_eq!(daemon.vote(YEAR, &[]), (0, 0));
    daemon.wait(MINUTE);
    assert_eq!(daemon.vote(YEAR, &[]), (0, YEAR));
    assert_eq!(daemon.estimate.outcome, Outcome::Jumped);
}

#[test]
fn the_likely_time_follows_only_a_plausible_jump_forward() {
    for (wall, expected) in [(0, 0), (YEAR, -WEEK), (-YEAR, -WEEK), (-WEEK - MINUTE, -WEEK)] {
        let daemon = Daemon::start(-WEEK, Basis::Rebooted, wall);
        assert_eq!(daemon.estimate.now(daemon.local).likely_ms().cast_signed() - RIGHT, expected);
    }
}

//! Whole groups in virtual time, under faults, from one seed.
//!
//! ```text
//!   seed ─► plan (size, loss, delays, crash rate …) ─► World: a heap of events in virtual milliseconds
//!              deliver · tick · write · synced · apply · loaded · installed · client · chaos · heal
//!           after every event the checks of `checks.rs` look at what happened
//! ```
//! A failing run names its seed and the last things that happened.

mod chaos;
mod checks;
mod describe;
mod disk;
mod idle;
mod net;
mod node;
mod storage;
mod traffic;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::bugs::Bug;
use world::World;

/// The default number of simulation runs.
const RUNS: u64 = 300;
/// The number of runs within which an injected bug must be detected.
const RUNS_PER_BUG: u64 = 10_000;
/// Lines of the trace that a failure prints.
const TRACE_LINES: usize = 120;

/// Event counts of one or more simulation runs.
#[derive(Debug, Default, Clone, Copy)]
struct Summary {
    events: u64,
    elections: u64,
    applied: u64,
    acknowledged: u64,
    repetitions: u64,
    reads: u64,
    lease_reads: u64,
    changes: u64,
    transfers: u64,
    installs: u64,
    crashes: u64,
    power_cuts: u64,
    disk_errors: u64,
    purges: u64,
}

impl Summary {
    fn add(&mut self, other: Self) {
        self.events += other.events;
        self.elections += other.elections;
        self.applied += other.applied;
        self.acknowledged += other.acknowledged;
        self.repetitions += other.repetitions;
        self.reads += other.reads;
        self.lease_reads += other.lease_reads;
        self.changes += other.changes;
        self.transfers += other.transfers;
        self.installs += other.installs;
        self.crashes += other.crashes;
        self.power_cuts += other.power_cuts;
        self.disk_errors += other.disk_errors;
        self.purges += other.purges;
    }
}

/// The generator of a run. Tests name seeds, so the scrambling must not change.
pub(crate) fn generator(seed: u64) -> seeded::Random {
    seeded::Random::new(seed.wrapping_mul(0x2545_F491_4F6C_DD1D) ^ 0x5851_F42D_4C95_7F2D)
}

/// Runs one simulation. An error describes the violated property.
fn run(seed: u64, bug: Option<Bug>, trace: &mut Option<Vec<String>>) -> Result<Summary, String> {
    invariant::enable();
    let mut world = World::new(seed, bug);
    world.trace = trace.take();
    let outcome = catch_unwind(AssertUnwindSafe(|| world.run()));
    *trace = world.trace.take();
    match outcome {
        Ok(Ok(())) => Ok(world.summary),
        Ok(Err(violation)) => Err(violation),
        Err(panic) => {
            let message = panic
                .downcast_ref::<String>()
                .cloned()
                .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            Err(format!("panic: {}", message.unwrap_or_default()))
        }
    }
}

fn explain(seed: u64, violation: &str) -> String {
    let mut trace = Some(Vec::new());
    let _ = run(seed, None, &mut trace);
    let trace = trace.unwrap_or_default();
    let tail = trace.len().saturating_sub(TRACE_LINES);
    format!(
        "{violation}\n{}\nreplay: SEEDS={seed} cargo test -p ratis-core sim\n",
        trace[tail..].join("\n")
    )
}

#[test]
fn groups_stay_safe_and_recover_under_faults() {
    if let Some(seed) = seeded::only() {
        let mut trace = Some(Vec::new());
        let outcome = run(seed, None, &mut trace);
        println!("{}\n{outcome:?}", trace.unwrap_or_default().join("\n"));
        assert!(outcome.is_ok(), "seed {seed}");
        return;
    }
    let (mut runs, mut total) = (0, Summary::default());
    for seed in seeded::seeds(0..RUNS) {
        runs += 1;
        match run(seed, None, &mut None) {
            Ok(summary) => total.add(summary),
            Err(violation) => panic!("{}", explain(seed, &format!("seed {seed}: {violation}"))),
        }
    }
    println!("{runs} runs: {total:?}");
    assert!(
        total.acknowledged > runs && total.elections > runs && total.lease_reads > runs,
        "the runs do something: {total:?}"
    );
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 0..20 {
        let (mut first, mut second) = (Some(Vec::new()), Some(Vec::new()));
        let _ = run(seed, None, &mut first);
        let _ = run(seed, None, &mut second);
        assert_eq!(first, second, "seed {seed}");
    }
}

/// Runs up to `runs` simulations with an injected bug. Returns the number needed to detect it, and
/// the violation.
fn hunt(bug: Bug, runs: u64) -> Option<(u64, String)> {
    (0..runs).find_map(|seed| {
        run(seed, Some(bug), &mut None).err().map(|violation| (seed + 1, violation))
    })
}

/// Injects the bugs that are detected soonest, so that every test run verifies the checks
/// themselves.
#[test]
fn coarse_planted_bugs_are_found_at_once() {
    for bug in [Bug::VoteNotSaved, Bug::VoteForOldLog, Bug::MinorityWins, Bug::PreviousNotChecked] {
        assert!(hunt(bug, RUNS).is_some(), "{bug:?} was not found in {RUNS} runs");
    }
}

#[test]
fn stale_reads_under_a_lease_are_found() {
    for bug in [Bug::LeaseEndsWhenRefused, Bug::LeaseReadBeforeApply] {
        let (_, violation) = hunt(bug, RUNS).unwrap_or_else(|| panic!("{bug:?} was not found"));
        assert!(violation.starts_with("linearizable reads"), "{bug:?}: {violation}");
    }
}

#[test]
fn a_match_index_that_stays_behind_in_an_idle_group_is_found() {
    let (_, violation) = hunt(Bug::CommitImpliesNoMatch, RUNS).expect("it was not found");
    assert!(violation.starts_with("idle group"), "{violation}");
}

/// Every planted mistake is found; how soon is printed. `RAFT_SIM_BUG=n` looks at one of them.
#[test]
#[ignore = "takes minutes"]
fn planted_bugs_are_found() {
    let only = std::env::var("RAFT_SIM_BUG").ok().map(|at| at.parse::<usize>().unwrap());
    let mut missed = Vec::new();
    for (at, bug) in Bug::ALL.into_iter().enumerate() {
        if only.is_some_and(|only| only != at) {
            continue;
        }
        match hunt(bug, RUNS_PER_BUG) {
            Some((runs, violation)) => println!("{bug:?}: run {runs}: {violation}"),
            None => missed.push(bug),
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}

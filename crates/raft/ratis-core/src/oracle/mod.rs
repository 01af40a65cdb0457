//! Differential test of this crate against the `raft` crate, which serves as the oracle.
//!
//! ```text
//!   script (seed): deliver · drop · double · propose · let time pass · restart · transfer
//!        │                                   ┌─► our member ──► its messages travel on
//!        └─► an input for one member ────────┤                      compare: term, vote, role, leader,
//!                                            └─► its twin     ──►   log, commit, answers, progress
//! ```
//! The twin receives a translation of each input. Its messages are compared and discarded, so both
//! see the same history. It has no clock, so the script makes it campaign or step down with the
//! member.
//!
//! # Differences that are allowed, each counted
//! * [`Difference::PreVoteWhileLed`]: Ratis grants no pre-vote, and repeats no vote of its term, while it has a live leader.
//! * [`Difference::PreVoteInElection`]: nor does a candidate whose election is under way.
//! * [`Difference::PreVoteOfOldTerm`]: Ratis ignores the term of a pre-vote.
//! * [`Difference::VoteBesideSilentLeader`]: once the leader is unresponsive, a voter that has not
//!   voted in the term votes for another candidate of that term, which cannot win a majority.
//! * [`Difference::VoteForLeader`]: a follower still votes for its leader in the leader's term.
//! * [`Difference::EmptyVoter`]: once entries are committed, the vote of a member without a log
//!   does not count.
//! * [`Difference::BeforeCommit`]: entries below the commit index get INCONSISTENCY and the next
//!   index; the oracle acknowledges them.
//! * [`Difference::GoOnAhead`]: a Ratis follower returns its next index even if that is ahead of
//!   the request.
//! * [`Difference::BehindConfirmed`]: a follower that rejects the entry after its match index may
//!   have lost its log, so Ratis goes back further; the oracle never does.
//! * [`Difference::BackFromPreVote`]: a node abandons its pre-vote on a real vote request of its
//!   term, and when it grants the pre-vote of a rival with a lower id.
//! * [`Difference::LateVotes`]: the votes of an election that has timed out count until the term rises.
//! * [`Difference::MatchedByCommit`]: a follower has the entries that it reports as committed.
//! * [`Difference::SteppedDown`]: a leader without a majority steps down after a timeout.
//!
//! Not compared: priorities (different rejection rules), membership changes (effective when
//! appended, not when applied), snapshots (notified, not sent), commits that a vote reply reports, and reads.

mod compare;
mod script;
mod twin;

use std::collections::BTreeMap;

use script::Script;

use crate::bugs::Bug;

/// The default total number of steps, over all scripts.
const STEPS: u64 = 40_000;
/// Steps of one script.
const STEPS_PER_SCRIPT: u64 = 2_000;

/// The known ways in which this crate may differ from the `raft` crate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Difference {
    PreVoteWhileLed,
    PreVoteInElection,
    PreVoteOfOldTerm,
    VoteBesideSilentLeader,
    EmptyVoter,
    BeforeCommit,
    GoOnAhead,
    BehindConfirmed,
    BackFromPreVote,
    LateVotes,
    VoteForLeader,
    SteppedDown,
    MatchedByCommit,
}

#[derive(Default)]
struct Tally {
    steps: u64,
    compared: u64,
    elections: u64,
    truncations: u64,
    rejections: u64,
    commits: u64,
    restarts: u64,
    allowed: BTreeMap<Difference, u64>,
}

fn run(seed: u64, tally: &mut Tally) {
    let mut script = Script::new(seed, None);
    for step in 0..STEPS_PER_SCRIPT {
        if let Err(difference) = script.step() {
            let history = script.history();
            panic!(
                "{history}\nseed {seed}, step {step}: {difference}\n\
                 replay: SEEDS={seed} cargo test -p ratis-core oracle"
            );
        }
    }
    script.add_to(tally);
}

#[test]
fn every_step_is_decided_as_the_oracle_decides_it() {
    let mut tally = Tally::default();
    if let Some(seed) = seeded::only() {
        run(seed, &mut tally);
        return;
    }
    for seed in seeded::seeds(0..STEPS.div_ceil(STEPS_PER_SCRIPT)) {
        run(seed, &mut tally);
    }
    println!(
        "{} steps, {} comparisons: {} elections, {} commits, {} truncations, {} rejections, {} restarts; \
         allowed differences: {:?}",
        tally.steps,
        tally.compared,
        tally.elections,
        tally.commits,
        tally.truncations,
        tally.rejections,
        tally.restarts,
        tally.allowed
    );
    assert!(tally.elections > 20 && tally.truncations > 5 && tally.rejections > 100);
    assert!(tally.commits > 1_000 && tally.restarts > 20);
}

/// Verifies the oracle itself: bugs injected into the member must show up as differences.
#[test]
fn planted_mistakes_differ_from_the_oracle() {
    const SCRIPTS: u64 = 400;
    let differs = |bug: Bug, seed: u64| {
        let mut script = Script::new(seed, Some(bug));
        (0..STEPS_PER_SCRIPT).any(|_| script.step().is_err())
    };
    for bug in [
        Bug::VoteTwice,
        Bug::VoteForOldLog,
        Bug::VoteFromOtherRound,
        Bug::MinorityWins,
        Bug::CommitOldTerm,
        Bug::CommitUnverified,
        Bug::PreviousNotChecked,
    ] {
        let found = (0..SCRIPTS).find(|seed| differs(bug, *seed));
        println!("{bug:?}: script {found:?}");
        assert!(found.is_some(), "{bug:?} was not found in {SCRIPTS} scripts");
    }
}

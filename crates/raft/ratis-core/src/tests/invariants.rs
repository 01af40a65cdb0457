//! Each invariant detects the state that it excludes.

use super::Member;

fn member() -> Member {
    Member::with_log(&["a", "b", "c"], &[1, 2])
}

#[test]
#[should_panic(expected = "exceeds commit index")]
fn applying_an_uncommitted_entry_breaks_an_invariant() {
    member().act(|core, _| core.applied = Some(1));
}

#[test]
#[should_panic(expected = "exceeds durable index")]
fn committing_an_unsynced_entry_breaks_an_invariant() {
    member().act(|core, _| core.commit = Some(2));
}

#[test]
#[should_panic(expected = "exceeds last index")]
fn syncing_beyond_the_log_breaks_an_invariant() {
    member().act(|core, _| core.durable = Some(2));
}

#[test]
#[should_panic(expected = "the term decreases from 2 to 1")]
fn lowering_the_term_breaks_an_invariant() {
    member().act(|core, _| core.hard.term = 1);
}

#[test]
#[should_panic(expected = "the term decreases to 1")]
fn announcing_a_lower_term_breaks_an_invariant() {
    member().act(|core, _| {
        core.hard.term = 1;
        core.announce();
    });
}

#[test]
#[should_panic(expected = "has voted for None")]
fn leading_without_the_own_vote_breaks_an_invariant() {
    member().lead().act(|core, _| core.hard.voted_for = None);
}

#[test]
#[should_panic(expected = "beyond the snapshot")]
fn purging_beyond_the_snapshot_breaks_an_invariant() {
    member().act(|core, _| core.purged(1));
}

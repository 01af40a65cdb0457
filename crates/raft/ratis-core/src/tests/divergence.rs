//! Members whose committed entries contradict the leader's log, as after a restore of the others' disks.

use super::*;

const ABC: [&str; 3] = ["a", "b", "c"];
/// The exchanges of one heartbeat interval, at most.
const ROUNDS_MAX: usize = 20;

/// Member `name`, which has committed a log with these terms.
fn follower(name: &str, terms: &[u64]) -> Member {
    let mut member = Member::with_log(&ABC, terms);
    member.core.settings.id = PeerId::from(name);
    member.core.commit_to(member.core.durable);
    member.settle()
}

/// "a" leads term 3, with a log of these terms before its own first entry.
fn leader(terms: &[u64]) -> Member {
    let mut a = Member::with_log(&ABC, terms);
    a.core.hard.term = 2;
    a.lead()
}

/// Delivers messages for a second. Returns the members that stop, and the followers that the leader reports.
fn run(a: &mut Member, followers: &mut [&mut Member]) -> (Vec<String>, Vec<String>) {
    let (mut stopped, mut reported) = (std::collections::BTreeSet::new(), Vec::new());
    let mut due = a.did.clone();
    for _ in 0..20 {
        due.extend_from_slice(a.flush());
        due.extend_from_slice(a.wait(50));
        for round in 0.. {
            assert!(round < ROUNDS_MAX, "the members keep each other busy: {due:?}");
            if due.is_empty() {
                break;
            }
            for effect in std::mem::take(&mut due) {
                match effect {
                    Effect::Diverged => drop(stopped.insert("a".to_owned())),
                    Effect::FollowerDiverged(id) => reported.push(id.to_string()),
                    Effect::Load { peer, ticket, .. } => due.extend_from_slice(
                        a.act(|core, now| assert!(core.loaded(now, &peer, ticket, 1))),
                    ),
                    Effect::Send(to, Message::Append { mut request, entries }) => {
                        let Some(member) =
                            followers.iter_mut().find(|it| it.core.settings.id == to)
                        else {
                            continue;
                        };
                        request.entries =
                            entries.map(|at| entry(a.core.term_at(at).unwrap(), at)).collect();
                        member.act(|core, now| core.append_request(now, ReplyTo(2), request));
                        if member.did.contains(&Effect::Diverged) {
                            stopped.insert(to.to_string());
                        }
                        let reply = member.append_reply().unwrap_or_else(|| {
                            member.flush();
                            member.append_reply().expect("the entries are durable")
                        });
                        due.extend_from_slice(
                            a.act(|core, now| core.append_reply(now, &to, &reply)),
                        );
                    }
                    _ => {}
                }
            }
        }
    }
    (stopped.into_iter().collect(), reported)
}

/// Logs that contradict `[1, 1, 2, 2]` and its continuation in term 3.
const CONTRADICTING: [&[u64]; 4] =
    [&[1, 1, 1], &[1, 1, 1, 1, 1], &[1, 1, 1, 1, 1, 1, 1], &[1, 1, 2, 2, 3, 3]];

#[test]
fn a_follower_that_contradicts_the_majority_stops() {
    for terms in CONTRADICTING {
        let (mut a, mut b, mut c) =
            (leader(&[1, 1, 2, 2]), follower("b", &[1]), follower("c", terms));
        assert_eq!(
            run(&mut a, &mut [&mut b, &mut c]),
            (vec!["c".into()], vec!["c".into()]),
            "{terms:?}"
        );
        assert_eq!(a.commit(), Some(4));
    }
}

#[test]
fn a_leader_that_contradicts_the_majority_stops() {
    for terms in CONTRADICTING {
        let (mut a, mut b, mut c) =
            (leader(&[1, 1, 2, 2]), follower("b", terms), follower("c", terms));
        assert_eq!(run(&mut a, &mut [&mut b, &mut c]).0, ["a"], "{terms:?}");
    }
}

#[test]
fn nobody_stops_and_nothing_is_committed_until_a_majority_decides() {
    for terms in CONTRADICTING {
        let (mut a, mut c) = (leader(&[1, 1, 2, 2]), follower("c", terms));
        assert_eq!(run(&mut a, &mut [&mut c]), (vec![], vec!["c".into()]), "{terms:?}");
        assert_eq!(a.commit(), None);
    }
}

#[test]
fn the_replacement_of_a_diverged_follower_catches_up() {
    let (mut a, mut b) = (leader(&[1, 1, 2, 2]), follower("b", &[1]));
    run(&mut a, &mut [&mut b, &mut follower("c", &[1, 1, 1])]);
    let mut c = follower("c", &[]);
    assert_eq!(run(&mut a, &mut [&mut b, &mut c]), (vec![], vec![]));
    assert_eq!(c.commit(), Some(4));
}

#[test]
fn an_uncommitted_conflict_is_no_divergence() {
    let (mut a, mut c) = (leader(&[1, 1, 2, 2]), follower("c", &[1, 1]));
    c.append("b", 1, Some(TermIndex::new(1, 1)), (2..9).map(|at| entry(1, at)).collect(), None);
    c.flush();
    assert_eq!(run(&mut a, &mut [&mut c]), (vec![], vec![]));
    assert_eq!(c.commit(), Some(4));
}

#[test]
fn a_deposed_leader_does_not_stop_a_follower_with_a_later_snapshot() {
    let recovered =
        Recovered { snapshot: Some(TermIndex::new(4, 9)), log_start: 10, ..Recovered::default() };
    let (mut a, mut b) = (leader(&[1, 1, 2, 2]), follower("b", &[1]));
    let mut c = Member::with(peers(&ABC), recovered);
    c.core.settings.id = PeerId::from("c");
    assert!(run(&mut a, &mut [&mut b, &mut c]).0.is_empty());
}

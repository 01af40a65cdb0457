//! Leadership transfers from "a" to "b". The election timeout is 100 to 200 ms.

use ratis_proto::common::{
    ReplicationLevel, StartLeaderElectionReplyProto, StartLeaderElectionRequestProto,
};

use super::*;
use crate::types::after;
use crate::{Outcome, ProposeError, TransferFailure};

const TRANSFER: RequestId = RequestId(7);

/// A ready leader whose followers have its log.
fn leader() -> Member {
    let mut a = Member::of(&["a", "b", "c"]).lead();
    a.replicate(&["b", "c"]);
    a.apply();
    a
}

impl Member {
    /// The leader syncs, and these followers take what it has just sent.
    fn replicate(&mut self, followers: &[&str]) {
        let mut sent = self.did.clone();
        sent.extend_from_slice(self.flush());
        let mut did = sent.clone();
        for follower in followers {
            self.did.clone_from(&sent);
            self.takes(follower);
            did.append(&mut self.did);
        }
        self.did = did;
    }

    fn start_transfer(&mut self) {
        let to = Some(PeerId::from("b"));
        self.act(|core, now| core.transfer(now, TRANSFER, to, 60_000).unwrap());
    }

    fn asks_b_to_campaign(&self) -> bool {
        self.did.iter().any(|effect| matches!(effect, Effect::Send(_, Message::StartElection(_))))
    }

    fn failure(&self) -> Option<TransferFailure> {
        self.did.iter().find_map(|effect| match effect {
            Effect::Finished(TRANSFER, Outcome::TransferFailed(failure)) => Some(*failure),
            _ => None,
        })
    }

    fn fail_stream_to_b(&mut self, back_off: u64) {
        self.act(|core, now| core.stream_failed(now, &PeerId::from("b"), None, now + back_off));
    }

    /// "b" answers a request as a follower that has committed the whole log.
    fn answer_as_up_to_date(&mut self, request: &AppendEntriesRequestProto, has_entries: bool) {
        let commit = self.commit();
        let result = if has_entries { AppendResult::Inconsistency } else { AppendResult::Success };
        let call_id = request.server_request.as_ref().unwrap().call_id;
        let reply = AppendEntriesReplyProto {
            server_reply: Some(RaftRpcReplyProto { call_id, ..RaftRpcReplyProto::default() }),
            term: request.leader_term,
            next_index: commit.unwrap() + 1,
            result: result.into(),
            follower_commit: to_wire(commit),
            match_index: to_wire(None),
            is_hearbeat: !has_entries,
            lease_granted: 0,
        };
        self.act(|core, now| core.append_reply(now, &PeerId::from("b"), &reply));
    }
}

#[test]
fn a_target_that_is_down_is_rejected_soon_and_no_write_waits() {
    let mut a = leader();
    a.start_transfer();
    let started = a.now;
    let failure = loop {
        assert_eq!(a.core.check_leader(), Ok(()));
        assert!(!a.appends_to("b").is_empty(), "it is probed");
        a.fail_stream_to_b(1_000);
        if let Some(failure) = a.failure() {
            break failure;
        }
        a.wait(a.core.deadline() - a.now);
    };
    assert_eq!(failure, TransferFailure::Unreachable);
    assert!(a.now - started <= 20, "it took {} ms", a.now - started);
}

#[test]
fn a_target_that_hangs_is_rejected_after_an_election_timeout_and_no_write_waits() {
    let mut a = leader();
    a.start_transfer();
    for _ in 0..20 {
        assert_eq!(a.failure(), None);
        a.propose();
        a.replicate(&["c"]);
        a.wait(10);
    }
    assert_eq!(a.failure(), Some(TransferFailure::Unreachable));
}

#[test]
fn a_restarted_target_is_probed_at_once_although_the_leader_backs_off() {
    let mut a = leader();
    a.fail_stream_to_b(900);
    a.act(|core, now| core.follower_gone(now, &PeerId::from("b")));
    a.start_transfer();
    // The first request meets the old connection.
    a.fail_stream_to_b(900);
    a.wait(2);
    a.takes("b");
    assert!(a.asks_b_to_campaign());
}

#[test]
fn a_target_whose_acknowledgment_was_lost_takes_over_an_idle_group() {
    let mut a = leader();
    let last = a.propose().index;
    a.replicate(&["c"]);
    a.fail_stream_to_b(0);
    // It has committed the entry meanwhile, so it rejects the repetition.
    let (repetition, entries) = a.appends_to("b").remove(0);
    assert!(entries.contains(&last));
    a.answer_as_up_to_date(&repetition, true);
    let (heartbeat, _) = a.appends_to("b").remove(0);
    a.answer_as_up_to_date(&heartbeat, false);
    assert_eq!(a.core.level(ReplicationLevel::All), Some(last), "a watch completes too");

    a.start_transfer();
    a.takes("b");
    assert!(a.asks_b_to_campaign());
}

#[test]
fn a_lagging_target_catches_up_while_writes_go_on() {
    let mut a = leader();
    a.propose();
    let first = a.did.clone();
    a.replicate(&["c"]);
    a.start_transfer();
    a.takes("b");
    a.wait(50);

    // The first round was slow, so there is a second one.
    a.propose();
    let second = a.did.clone();
    a.replicate(&["c"]);
    a.did = first;
    a.takes("b");
    a.propose();
    let third = a.did.clone();

    a.did = second;
    a.takes("b");
    assert_eq!(a.core.check_leader(), Err(ProposeError::SteppingDown));
    assert!(!a.asks_b_to_campaign(), "it lacks the third entry");
    a.did = third;
    a.takes("b");
    assert!(a.asks_b_to_campaign());
}

#[test]
fn writes_pause_for_at_most_an_election_timeout() {
    let mut a = leader();
    a.start_transfer();
    a.takes("b");
    a.wait(99);
    assert_eq!(a.core.check_leader(), Err(ProposeError::SteppingDown));
    a.wait(1);
    assert_eq!(a.failure(), Some(TransferFailure::NotElected));
    assert_eq!(a.core.check_leader(), Ok(()));
}

#[test]
fn writes_resume_at_once_if_the_target_stops_during_the_hand_over() {
    let mut a = leader();
    a.start_transfer();
    a.takes("b");
    a.fail_stream_to_b(10);
    assert_eq!(a.core.check_leader(), Ok(()));
}

#[test]
fn a_leader_that_learns_of_the_election_of_its_successor_does_not_run_against_it() {
    let mut a = leader();
    a.start_transfer();
    a.takes("b");
    assert!(a.asks_b_to_campaign());
    a.wait(50);
    let call_id = a.appends_to("b").remove(0).0.server_request.unwrap().call_id;
    let reply = AppendEntriesReplyProto {
        server_reply: Some(RaftRpcReplyProto { call_id, ..RaftRpcReplyProto::default() }),
        term: 2,
        result: AppendResult::NotLeader.into(),
        ..AppendEntriesReplyProto::default()
    };
    a.act(|core, now| core.append_reply(now, &PeerId::from("b"), &reply));
    assert_eq!(a.core.leadership().term, 2);
    a.wait(50);
    assert!(a.asks().is_empty());
}

#[test]
fn a_target_that_declines_is_asked_again_less_and_less_often() {
    let mut a = leader();
    a.start_transfer();
    let mut asked = 0;
    while a.failure().is_none() {
        a.replicate(&["b", "c"]);
        if a.asks_b_to_campaign() {
            asked += 1;
            let declined = StartLeaderElectionReplyProto::default();
            a.act(|core, now| core.start_election_reply(now, &PeerId::from("b"), &declined));
            a.takes("b");
        }
        assert_eq!(a.core.check_leader(), Ok(()));
        a.wait(25);
    }
    assert_eq!(a.failure(), Some(TransferFailure::Declined));
    assert!((2..=12).contains(&asked), "{asked}");
}

#[test]
fn a_follower_with_a_long_backlog_declines_until_it_has_applied_it() {
    let mut a = Member::with_log(&["a", "b", "c"], &[1; 2_000]);
    let last = Some(TermIndex::new(1, 1_999));
    a.append("b", 1, last, vec![], Some(1_999));
    let request = StartLeaderElectionRequestProto {
        server_request: header("b", 0),
        leader_last_entry: last.map(Into::into),
    };
    a.act(|core, now| core.start_election_request(now, ReplyTo(1), &request));
    assert!(a.asks().is_empty());
    a.apply();
    a.act(|core, now| core.start_election_request(now, ReplyTo(1), &request));
    assert_eq!(a.asks().len(), 2);
}

#[test]
fn no_other_change_begins_during_a_transfer() {
    let mut a = leader();
    a.start_transfer();
    let change = a.core.set_configuration(a.now, RequestId(8), peers(&["a", "c"]), Vec::new());
    let transfer = a.core.transfer(a.now, RequestId(9), Some(PeerId::from("c")), 1_000);
    assert_eq!((change, transfer), (Err(ProposeError::Busy), Err(ProposeError::Busy)));
}

#[test]
fn a_stalled_leader_hands_over_despite_its_priority_and_without_its_disk() {
    let peers = vec![peer("a", 2), peer("b", 1), peer("c", 0)];
    let mut a = Member::with(peers, Recovered::default()).lead();
    a.replicate(&["b", "c"]);
    a.apply();
    a.act(|core, now| core.set_stalled(now, true));
    a.takes("b");
    assert!(a.asks_b_to_campaign());
    let reply = StartLeaderElectionReplyProto { server_reply: granted().server_reply };
    a.act(|core, now| core.start_election_reply(now, &PeerId::from("b"), &reply));
    assert_eq!(a.core.leadership().role, crate::Role::Follower);
    assert!(!a.did.iter().any(|effect| matches!(effect, Effect::SaveVote(_))));
    a.wait(1_000);
    assert!(a.asks().is_empty());
    a.act(|core, now| core.set_stalled(now, false));
    assert_eq!(a.asks().len(), 2);
}

#[test]
fn a_member_that_vetoes_a_candidate_campaigns_at_once() {
    for (priority, asks) in [(1, 2), (0, 0)] {
        let peers = vec![peer("a", priority), peer("b", 0), peer("c", 0)];
        let mut a = Member::with(peers, Recovered::default()).lead();
        a.act(|core, _| core.become_follower(2, None));
        assert!(!a.grants("b", 2, true, None));
        assert_eq!(a.asks().len(), asks, "with priority {priority}");
    }
}

#[test]
fn a_stalled_leader_stays_if_a_follower_is_as_slow() {
    let mut a = leader();
    a.propose();
    a.takes("b");
    a.act(|core, now| core.set_stalled(now, true));
    assert!(a.core.leading().unwrap().transfer.is_none());
}

/// Lets time pass in which only these followers respond. Returns whether a transfer has begun.
fn yields_within(a: &mut Member, time: u64, followers: &[&str]) -> bool {
    (0..time / 10).any(|_| {
        a.wait(10);
        a.replicate(followers);
        a.core.leading().unwrap().transfer.is_some()
    })
}

#[test]
fn leadership_returns_to_a_preferred_member_only_some_time_after_its_return() {
    let peers = vec![peer("a", 0), peer("b", 1), peer("c", 0)];
    let mut a = Member::with(peers, Recovered::default()).lead();
    a.replicate(&["c"]);
    a.apply();
    assert!(!yields_within(&mut a, 150, &["c"]));
    a.fail_stream_to_b(5);
    assert!(!yields_within(&mut a, 190, &["b", "c"]));
    assert!(yields_within(&mut a, 200, &["b", "c"]));
}

#[test]
fn a_watch_does_not_wait_for_a_follower_that_catches_up_after_an_absence() {
    let mut a = leader();
    let index = a.propose().index;
    let (entries, _) = a.appends_to("b").pop().unwrap();
    a.replicate(&["c"]);
    yields_within(&mut a, 150, &["c"]);
    a.wait(60);
    let (heartbeat, _) = a.appends_to("c").pop().unwrap();
    let call_id = heartbeat.server_request.unwrap().call_id;
    let reply = |commit| AppendEntriesReplyProto {
        server_reply: Some(RaftRpcReplyProto { call_id, ..RaftRpcReplyProto::default() }),
        follower_commit: commit,
        is_hearbeat: true,
        ..AppendEntriesReplyProto::default()
    };
    a.act(|core, now| core.append_reply(now, &PeerId::from("c"), &reply(index)));
    a.act(|core, now| core.append_reply(now, &PeerId::from("b"), &reply(0)));
    let settled = |a: &Member| a.core.level_without_silent(ReplicationLevel::All, a.now, 60_000);
    assert_eq!(settled(&a), Some(index));
    a.replied("b", &entries, AppendResult::Success, Some(index), index + 1);
    assert_eq!(settled(&a), None);
}

/// A ready leader with these priorities of "a", "b" and "c", for which a write of 30 ms is slow.
fn timing_leader([a, b, c]: [u32; 3]) -> Member {
    let mut a = Member::with(vec![peer("a", a), peer("b", b), peer("c", c)], Recovered::default());
    a.core.settings.slow_write = Some(30);
    let mut a = a.lead();
    a.replicate(&["b", "c"]);
    a.apply();
    a
}

impl Member {
    /// Proposes an entry that the `slow` members write in 40 ms, and the others at once.
    fn write_slowly_on(&mut self, slow: &[&str]) {
        self.propose();
        let mut sent = self.did.clone();
        for is_slow in [false, true] {
            self.now += if is_slow { 40 } else { 0 };
            for name in ["b", "c", "a"].into_iter().filter(|it| slow.contains(it) == is_slow) {
                self.did.clone_from(&sent);
                match name {
                    "a" => _ = self.flush(),
                    _ => self.takes(name),
                }
                sent.append(&mut self.did);
            }
        }
        self.did = sent;
    }

    fn is_transferring(&self) -> bool {
        self.core.leading().is_some_and(|leading| leading.transfer.is_some())
    }
}

#[test]
fn a_leader_whose_writes_keep_being_far_slower_than_those_of_its_followers_hands_over() {
    let hands_over_after = |writes: &[&[&str]]| {
        let mut a = timing_leader([2, 1, 0]);
        writes.iter().for_each(|slow| a.write_slowly_on(slow));
        a.is_transferring()
    };
    assert!(hands_over_after(&[&["a"], &["a"], &["a"]]));
    assert!(!hands_over_after(&[&["a"], &["a"], &[], &["a"]]));
    assert!(!hands_over_after(&[&["a", "b"][..]; 5]), "a follower is just as slow");
}

#[test]
fn a_leader_yields_to_a_slow_follower_of_higher_priority_only_after_a_fast_write() {
    let mut a = timing_leader([1, 2, 0]);
    a.write_slowly_on(&["b"]);
    a.wait(1);
    assert!(!a.is_transferring());
    a.write_slowly_on(&[]);
    a.wait(1);
    assert!(a.is_transferring());
}

#[test]
fn a_leader_does_not_yield_to_a_follower_that_has_been_slow_since_its_return() {
    let mut a = timing_leader([1, 2, 0]);
    a.now += 150;
    let settled_at = a.now + a.core.settings.election_timeout_max;
    a.write_slowly_on(&[]);
    while a.now < settled_at {
        a.write_slowly_on(&["b"]);
    }
    a.wait(1);
    assert!(!a.is_transferring());
}

#[test]
fn the_delay_before_a_leader_yields_to_a_returned_follower_begins_once_that_has_caught_up() {
    let mut a = timing_leader([1, 2, 0]);
    let (delay, mut backlog) = (a.core.settings.election_timeout_max, Vec::new());
    a.now += 150;
    a.propose();
    let (matched, returned_at) = (a.core.peer(&"b".into()).unwrap().held(), a.now);
    while a.now <= returned_at + delay {
        for (request, entries) in a.appends_to("b") {
            backlog.extend((!entries.is_empty()).then_some((request, entries)));
        }
        a.takes("c");
        a.wait(50);
        let sent = a.did.clone();
        for (heartbeat, _) in a.appends_to("b").iter().filter(|(_, entries)| entries.is_empty()) {
            a.replied("b", heartbeat, AppendResult::Success, None, after(matched));
        }
        a.did = sent;
        assert!(!a.is_transferring(), "at {} ms", a.now - returned_at);
    }
    for (request, entries) in backlog {
        a.replied("b", &request, AppendResult::Success, Some(entries.end - 1), entries.end);
    }
    let caught_up_at = a.now;
    while !a.is_transferring() {
        assert!(a.now <= caught_up_at + 2 * delay, "the leader never yields");
        a.wait(50);
        a.replicate(&["b", "c"]);
    }
    assert!(a.now >= caught_up_at + delay);
}

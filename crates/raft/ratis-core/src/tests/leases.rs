//! Leader leases: who grants them, what a grant forbids, and which reads they serve.

use ratis_proto::common::{ReadIndexRequestProto, StartLeaderElectionRequestProto};

use super::*;

const ABC: [&str; 3] = ["a", "b", "c"];
const LEASE: u32 = 50;
const FIRST: Option<TermIndex> = Some(TermIndex { term: 1, index: 0 });

/// A follower of "b" that has just granted it a lease.
fn follower() -> Member {
    let mut a = Member::with_log(&ABC, &[1]);
    a.core.settings.lease = LEASE.into();
    assert_eq!(request_lease(&mut a, 10 * LEASE), LEASE, "no more than a restart waits for");
    a
}

fn request_lease(a: &mut Member, lease_requested: u32) -> u32 {
    let request = AppendEntriesRequestProto {
        server_request: header("b", 7),
        leader_term: 1,
        previous_log: FIRST.map(Into::into),
        lease_requested,
        ..AppendEntriesRequestProto::default()
    };
    a.act(|core, now| core.append_request(now, ReplyTo(2), request));
    a.append_reply().unwrap().lease_granted
}

/// A ready leader, and a heartbeat that it has just sent to "b".
fn leader() -> (Member, AppendEntriesRequestProto) {
    let mut a = leading::ready();
    a.core.settings.lease = LEASE.into();
    a.wait(50);
    let (heartbeat, _) = a.appends_to("b").remove(0);
    (a, heartbeat)
}

fn grant(a: &mut Member, request: &AppendEntriesRequestProto, lease_granted: u32) {
    let call_id = request.server_request.as_ref().unwrap().call_id;
    let reply = AppendEntriesReplyProto {
        server_reply: Some(RaftRpcReplyProto { call_id, success: true, ..Default::default() }),
        term: 1,
        is_hearbeat: true,
        lease_granted,
        ..AppendEntriesReplyProto::default()
    };
    a.act(|core, now| core.append_reply(now, &PeerId::from("b"), &reply));
}

#[test]
fn a_follower_neither_votes_nor_campaigns_during_its_grant_although_connections_are_refused() {
    let mut a = follower();
    a.act(|core, now| core.leader_gone(now, &PeerId::from("b")));
    a.wait(u64::from(LEASE) - 1);
    assert!(a.asks().is_empty(), "{:?}", a.did);
    assert!(!a.grants("c", 1, true, FIRST) && !a.grants("c", 2, false, FIRST));
    assert_eq!(a.core.leadership().term, 1);
    a.wait(1);
    assert!(!a.asks().is_empty(), "it campaigns as soon as the grant has expired");
    assert!(a.grants("c", 2, false, FIRST));
}

#[test]
fn a_member_that_restarts_does_not_vote_for_the_length_of_a_lease() {
    let settings =
        Settings { lease: LEASE.into(), ..Settings::new(PeerId::from("a"), Bytes::new(), 1) };
    let recovered = Recovered {
        hard_state: HardState { term: 1, ..HardState::default() },
        configuration: conf_entry(None, peers(&ABC)),
        terms: vec![(1, 1)],
        ..Recovered::default()
    };
    let mut a = Member { core: Core::new(settings, recovered, 0), now: 0, did: Vec::new() };
    a.now += u64::from(LEASE) - 1;
    assert!(!a.grants("c", 2, false, FIRST));
    a.now += 1;
    assert!(a.grants("c", 2, false, FIRST));
}

#[test]
fn a_request_to_campaign_is_rejected_during_a_grant() {
    let mut a = follower();
    let request = StartLeaderElectionRequestProto {
        server_request: header("b", 0),
        leader_last_entry: FIRST.map(Into::into),
    };
    a.act(|core, now| core.start_election_request(now, ReplyTo(1), &request));
    assert!(a.asks().is_empty(), "the leader may have given up that transfer");
    a.now += u64::from(LEASE);
    a.act(|core, now| core.start_election_request(now, ReplyTo(1), &request));
    assert!(!a.asks().is_empty());
}

#[test]
fn a_group_without_leases_grants_none() {
    let mut a = Member::with_log(&ABC, &[1]);
    assert_eq!(request_lease(&mut a, LEASE), 0);
    assert!(a.grants("c", 2, false, FIRST));
}

#[test]
fn a_lease_counts_from_the_request_and_only_where_a_majority_granted_it() {
    let (mut a, heartbeat) = leader();
    grant(&mut a, &heartbeat, 0);
    assert_eq!(a.core.lease(), 0, "a follower of Java Ratis grants nothing");

    let (mut a, heartbeat) = leader();
    let sent_at = a.now;
    a.now += 20;
    grant(&mut a, &heartbeat, heartbeat.lease_requested);
    assert_eq!(a.core.lease(), sent_at + 45, "a tenth is left for clock drift");
}

#[test]
fn reads_under_a_lease_get_the_commit_index_without_heartbeats() {
    let (mut a, heartbeat) = leader();
    let forwarded_read_is_answered = |a: &mut Member, call: u64| {
        let request =
            ReadIndexRequestProto { server_request: header("c", call), client_request: None };
        a.act(|core, now| core.read_index_request(now, ReplyTo(call), request));
        a.did.iter().any(|effect| matches!(effect, Effect::Reply(ReplyTo(to), _) if *to == call))
    };
    grant(&mut a, &heartbeat, LEASE);
    assert!(forwarded_read_is_answered(&mut a, 8), "{:?}", a.did);
    a.act(|core, now| core.read(now, RequestId(5)));
    assert!(a.did.contains(&Effect::Read(RequestId(5), Some(0))), "{:?}", a.did);
    a.now += 45;
    assert!(!forwarded_read_is_answered(&mut a, 9));
}

#[test]
fn a_read_does_not_wait_for_the_heartbeat_of_an_earlier_one() {
    let (mut a, heartbeat) = leader();
    grant(&mut a, &heartbeat, 0);
    let mut heartbeats_of_read = |id| {
        a.act(|core, now| core.read(now, RequestId(id)));
        a.appends_to("b").len()
    };
    assert_eq!([1, 2, 3, 4, 5, 6, 7].map(&mut heartbeats_of_read), [1, 1, 1, 1, 1, 0, 0]);
}

#[test]
fn a_renewal_extends_the_lease_before_it_expires() {
    let (mut a, heartbeat) = leader();
    grant(&mut a, &heartbeat, LEASE);
    a.now += 25;
    a.act(|core, now| core.renew_lease(now));
    let (renewal, _) = a.appends_to("b").remove(0);
    grant(&mut a, &renewal, LEASE);
    assert_eq!(a.core.lease(), a.now + 45);
}

#[test]
fn a_transfer_requests_no_more_leases_and_waits_until_the_granted_ones_have_expired() {
    let (mut a, heartbeat) = leader();
    grant(&mut a, &heartbeat, LEASE);
    let asks_to_campaign = |a: &Member| {
        a.did.iter().any(|effect| matches!(effect, Effect::Send(_, Message::StartElection(_))))
    };
    let to = Some(PeerId::from("b"));
    a.act(|core, now| core.transfer(now, RequestId(1), to, 1_000).unwrap());
    a.takes("b");
    a.wait(54);
    assert!(!asks_to_campaign(&a));
    assert_eq!(a.appends_to("b")[0].0.lease_requested, 0);
    assert!(a.core.deadline() <= a.now + 1);
    a.wait(1);
    assert!(asks_to_campaign(&a), "{:?}", a.did);
}

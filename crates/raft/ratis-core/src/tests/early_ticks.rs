//! Heartbeats before their deadline, which is 50 ms after a reply.

use super::*;

/// A leader whose follower has just replied, and has everything.
fn idle_leader() -> Member {
    let mut a = Member::of(&["a", "b"]).lead();
    a.takes("b");
    a.flush();
    a.takes("b");
    a.apply();
    a
}

/// Ticks early after `millis`, and returns the number of requests that the leader sends.
fn tick_early_after(a: &mut Member, millis: u64) -> usize {
    a.now += millis;
    a.act(Core::tick_early);
    a.appends_to("b").len()
}

#[test]
fn with_early_ticks_an_idle_leader_never_reaches_its_deadline() {
    let mut a = idle_leader();
    for _ in 0..10 {
        assert_eq!(tick_early_after(&mut a, 48), 1);
        assert_eq!(a.core.deadline(), a.now + 50, "before the reply");
        a.takes("b");
        assert_eq!(a.core.deadline(), a.now + 50, "after the reply");
    }
    a.wait(50);
    assert_eq!(a.appends_to("b").len(), 1, "the early ticks have stopped");
}

#[test]
fn no_early_heartbeat_follows_a_recent_reply_or_ends_a_back_off() {
    let mut a = idle_leader();
    assert_eq!(tick_early_after(&mut a, 24), 0);
    a.act(|core, now| core.stream_failed(now, &PeerId::from("b"), None, now + 100));
    assert_eq!(tick_early_after(&mut a, 48), 0);
}

#[test]
fn a_leader_that_only_ticks_early_steps_down_without_a_majority() {
    let mut a = idle_leader();
    assert_eq!([48; 5].map(|millis| tick_early_after(&mut a, millis)), [1, 1, 1, 1, 0]);
    assert_eq!(a.core.leadership().role, crate::Role::Follower);
}

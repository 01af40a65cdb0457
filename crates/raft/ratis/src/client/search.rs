//! Leader discovery: selects the member that a client retries next, and the backoff.
//!
//! The backoff is a fraction of the time spent searching. A quick election is therefore noticed
//! quickly, while a leaderless group is polled less and less often.

use std::time::{Duration, Instant};

use crate::client::ClientSettings;

/// The backoff is the elapsed search time divided by this value.
const PAUSE_DIVISOR: u32 = 4;
/// How long leader hints that name an unreachable member are ignored. Followers keep naming a dead
/// leader for a while.
const DOUBT: Duration = Duration::from_millis(500);

/// The reason why a request to a member must be retried.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RetryReason {
    /// The member is unreachable.
    Unreachable,
    /// The member is not the leader. Holds the position of the leader it suggests, if any.
    NotLeader(Option<usize>),
    /// The member is or is becoming the leader, but accepts no requests yet.
    NotReady,
}

/// The state of a leader search, from the first failure until a request succeeds.
pub(super) struct Search {
    began: Instant,
    /// The member that was not reached last, and when.
    unreachable: Option<(usize, Instant)>,
    /// Whether a leader hint was already followed. Only the first skips the backoff, because
    /// members may redirect to each other.
    was_redirected: bool,
}

impl Search {
    pub fn new(now: Instant) -> Self {
        Self { began: now, unreachable: None, was_redirected: false }
    }

    /// Returns the position of the next member to try and the backoff, after a failure at `asked`.
    pub fn next(
        &mut self,
        (asked, members): (usize, usize),
        retry_reason: RetryReason,
        settings: &ClientSettings,
        now: Instant,
    ) -> (usize, Duration) {
        let pause = (now - self.began) / PAUSE_DIVISOR;
        let pause = pause.max(settings.retry_pause_min).min(settings.retry_pause_max);
        if retry_reason == RetryReason::Unreachable {
            self.unreachable = Some((asked, now));
        }
        let doubted = self.unreachable.filter(|(_, at)| now - *at < DOUBT).map(|(who, _)| who);
        match retry_reason {
            RetryReason::NotReady => (asked, pause),
            RetryReason::NotLeader(Some(named)) if named == asked || Some(named) == doubted => {
                (asked, pause)
            }
            RetryReason::NotLeader(Some(named)) => {
                let is_first = !std::mem::replace(&mut self.was_redirected, true);
                (named, if is_first { Duration::ZERO } else { pause })
            }
            RetryReason::Unreachable | RetryReason::NotLeader(None) => {
                let mut others = (1..=members).map(|step| (asked + step) % members);
                (others.find(|other| Some(*other) != doubted).unwrap_or(asked), pause)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When a client that asks the first of three members finds who says nothing against it, and with how many requests.
    fn search(answer: impl Fn(usize, u128) -> Option<RetryReason>) -> (u128, u32) {
        let (began, settings) = (Instant::now(), ClientSettings::default());
        let (mut search, mut now, mut asked, mut requests) = (Search::new(began), began, 0, 1);
        while let Some(retry_reason) = answer(asked, (now - began).as_millis()) {
            let (next, pause) = search.next((asked, 3), retry_reason, &settings, now);
            (asked, now, requests) = (next, now + pause, requests + 1);
        }
        ((now - began).as_millis(), requests)
    }

    #[test]
    fn the_successor_of_a_dead_leader_is_found_soon_after_its_election() {
        for (elected, successor) in (50..450).flat_map(|elected| [(elected, 1), (elected, 2)]) {
            for names_the_dead in [true, false] {
                let (found, _) = search(|asked, now| match asked {
                    0 => Some(RetryReason::Unreachable),
                    _ if now < elected => Some(RetryReason::NotLeader(names_the_dead.then_some(0))),
                    _ => (asked != successor).then_some(RetryReason::NotLeader(Some(successor))),
                });
                assert!(found <= elected + (elected / 4).max(20), "{elected}: {found}");
            }
        }
    }

    #[test]
    fn a_leader_that_was_out_of_reach_for_a_moment_is_found_again() {
        let (found, _) = search(|asked, now| match asked {
            0 => (now < 100).then_some(RetryReason::Unreachable),
            _ => Some(RetryReason::NotLeader(Some(0))),
        });
        assert!(found < 700, "{found}");
    }

    #[test]
    fn members_that_name_each_other_are_asked_ever_less_often() {
        let (_, requests) =
            search(|asked, now| (now < 10_000).then_some(RetryReason::NotLeader(Some(1 - asked))));
        assert!(requests < 35, "{requests}");
    }
}

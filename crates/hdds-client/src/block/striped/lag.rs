//! When a writer stops waiting for a datanode that lags behind the rest of its block group.
//!
//! ```text
//!  another member has responded to everything ─► 0.3 s ─► probe ─┬─ no response: the datanode hangs ─► leave it after 1 s
//!                                                                └─ response: it is busy, or its disk hangs ─► after 5 s
//! ```
//! Both limits grow with the time that the other members took. Time is counted in ticks, so a pause of the client itself counts as one.

use std::time::Duration;

/// The interval between two calls of [`Lag::tick`].
pub(super) const TICK: Duration = Duration::from_millis(100);
const PROBE_TICKS: u32 = 3;
const HUNG_TICKS: u32 = 10;
const SLOW_TICKS: u32 = 50;
/// Ticks added to a limit for each tick that the other members took.
const LAG_FACTOR: u32 = 4;

/// The members of a group that were sent a command.
#[derive(Clone, Copy)]
pub(super) struct Members {
    /// The number of members that have responded to all commands.
    pub done: usize,
    /// The number of the other members.
    pub behind: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Wait,
    Probe,
    Leave,
}

/// The wait for one response.
#[derive(Default)]
pub(super) struct Lag {
    ticks: u32,
    /// Ticks since any member is done, and since most are.
    behind_one: u32,
    behind_most: u32,
}

impl Lag {
    /// `is_alive`: the datanode has responded to the probe.
    pub fn tick(&mut self, members: Members, is_alive: bool) -> Action {
        self.ticks += 1;
        self.behind_one += u32::from(members.done > 0);
        self.behind_most += u32::from(members.done > members.behind);
        let exceeds = |lag: u32, limit: u32| lag >= limit + LAG_FACTOR * (self.ticks - lag);
        if exceeds(self.behind_most, SLOW_TICKS)
            || !is_alive && exceeds(self.behind_one, HUNG_TICKS)
        {
            Action::Leave
        } else if self.behind_one == PROBE_TICKS {
            Action::Probe
        } else {
            Action::Wait
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tick at which a member of five is left, if `done` others finish after `others_ticks`.
    fn left_at(others_ticks: u32, done: usize, responds_to_probe: bool) -> Option<u32> {
        let (mut lag, mut is_alive) = (Lag::default(), false);
        (1..=300).find(|tick| {
            let done = if *tick > others_ticks { done } else { 0 };
            let action = lag.tick(Members { done, behind: 5 - done }, is_alive);
            is_alive |= action == Action::Probe && responds_to_probe;
            action == Action::Leave
        })
    }

    #[test]
    fn a_hung_datanode_is_left_after_a_second_and_a_hung_disk_after_five() {
        assert_eq!(left_at(0, 4, false), Some(10));
        assert_eq!(left_at(0, 1, false), Some(10), "a rack hangs");
        assert_eq!(left_at(0, 4, true), Some(50));
    }

    #[test]
    fn a_busy_cluster_gets_more_time() {
        assert_eq!(left_at(20, 4, false), Some(110));
        assert_eq!(left_at(20, 4, true), Some(150));
        assert_eq!(left_at(0, 2, true), None, "most members are as slow");
        assert_eq!(left_at(0, 0, false), None, "the client's own network may be down");
    }
}

//! The cluster time: the time of day by which OMs and SCMs date, expire and unlock things.
//!
//! ```text
//!  machine   this machine's clock and uptime ─┐
//!  poll      the clocks of other daemons ─────┼─► vote ─► ClusterClock::now ─► Now { earliest, latest }
//!  uptimes   the uptimes of other machines ───┤
//!  record    the time before the restart ─────┘
//! ```
//! The time is an interval, which is a single point unless the clocks leave a doubt. Something new is dated by the interval's end, and
//! something old is judged by its start, so a doubt can only delay an expiry. `docs/reference/clocks.md` lists the uses.
//!
//! Sleep and pauses are detected here and nowhere else: see [`PauseDetector`], [`ClusterClock::sleep`] and [`Now::recorded_ms`].

mod clock;
mod machine;
mod pause;
mod poll;
mod record;
mod uptimes;
mod vote;

pub use clock::ClusterClock;
pub use machine::id as machine_id;
pub use pause::{Pause, PauseDetector};
pub use poll::{Peer, routes};

/// The RPC method of OMs and SCMs that calls [`ClusterClock::accept`]. Its request and response are empty.
pub const ACCEPT_METHOD: &str = "acceptClock";

/// A reading of the cluster time. All values are in milliseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Now {
    earliest_ms: u64,
    likely_ms: u64,
    latest_ms: u64,
}

impl Now {
    /// The time that has certainly come. Use it to delete or unlock something.
    pub fn earliest_ms(self) -> u64 {
        self.earliest_ms
    }

    /// The time that may have come. Use it to date something, and to reject expired credentials.
    pub fn latest_ms(self) -> u64 {
        self.latest_ms
    }

    /// The best guess within the interval.
    pub fn likely_ms(self) -> u64 {
        self.likely_ms
    }

    /// The best guess, plus a jump forward that may be a pause. Use it to date a history that is searched by time: a search detects a date
    /// that was too late, whereas a date that lacks a pause would silently yield a later state.
    pub fn recorded_ms(self) -> u64 {
        let may_be_pause = self.latest_ms.saturating_sub(self.likely_ms) <= vote::DOWNTIME_MS_MAX;
        if may_be_pause { self.latest_ms } else { self.likely_ms }
    }

    /// The time, unless it is in doubt. Use it for work that both deletes and dates.
    pub fn certain_ms(self) -> Option<u64> {
        (self.earliest_ms == self.latest_ms).then_some(self.latest_ms)
    }

    /// The length of the interval.
    pub fn doubt_ms(self) -> u64 {
        self.latest_ms.saturating_sub(self.earliest_ms)
    }
}

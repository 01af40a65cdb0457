//! Decides when a read is hedged, that is, also sent to a second replica.
//!
//! | the datanode | the read is hedged |
//! |---|---|
//! | is silent | at once |
//! | responds to probes | after [`SLOW`], within a budget of 1 % of the reads, and once in [`FREE_INTERVAL`] beyond it |
//! | has lost such a race | after [`KNOWN_SLOW`] |
//! | any | after [`STUCK`] |
//!
//! The delays grow with the average latency, so that hedging does not add to an overload.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{Datanodes, Node};

/// A delay before hedging: its minimum, and its multiple of the average latency. The longer of the two applies.
type Delay = (Duration, u32);

const SLOW: Delay = (Duration::from_millis(350), 4);
const KNOWN_SLOW: Delay = (Duration::from_millis(400), 10);
const STUCK: Delay = (Duration::from_secs(2), 20);
/// The delay that replaces [`STUCK`] until a read has succeeded.
const FIRST_STUCK: Duration = Duration::from_secs(5);
/// The number of successful reads that earn the budget for one hedge.
const READS_PER_HEDGE: u64 = 100;
/// The budget of a new client and the maximum budget, in reads.
const BUDGET_INITIAL: u64 = 2 * READS_PER_HEDGE;
const BUDGET_MAX: u64 = 10 * READS_PER_HEDGE;
/// After this long without a hedge, one hedge is free. Otherwise a client that seldom reads would lack a budget long after the fault that used it up.
const FREE_INTERVAL: Duration = Duration::from_secs(10);
/// The number of reads over which the latency is averaged.
const AVERAGED_READS: u64 = 32;

/// The hedging budget of a connection pool, and the latency of its reads.
pub(crate) struct Hedging {
    budget: AtomicU64,
    last_spent: Mutex<Instant>,
    /// The moving average of the latency; 0 until a read has succeeded.
    latency_us: AtomicU64,
}

impl Default for Hedging {
    fn default() -> Self {
        Self {
            budget: BUDGET_INITIAL.into(),
            last_spent: Instant::now().into(),
            latency_us: 0.into(),
        }
    }
}

impl Hedging {
    /// Records a successful read. A sample that is lost to a concurrent one does not matter.
    pub fn record(&self, latency: Duration) {
        if self.budget.load(Relaxed) < BUDGET_MAX {
            self.budget.fetch_add(1, Relaxed);
        }
        let sample = latency.as_micros() as u64;
        let average = match self.latency_us.load(Relaxed) {
            0 => sample,
            old => (old * (AVERAGED_READS - 1) + sample) / AVERAGED_READS,
        };
        self.latency_us.store(average.max(1), Relaxed);
    }

    /// The latency from which a read is slow.
    pub fn slow_after(&self) -> Duration {
        self.delay(SLOW)
    }

    fn stuck_after(&self) -> Duration {
        if self.latency_us.load(Relaxed) == 0 { FIRST_STUCK } else { self.delay(STUCK) }
    }

    fn delay(&self, (least, factor): Delay) -> Duration {
        least.max(Duration::from_micros(self.latency_us.load(Relaxed)) * factor)
    }

    fn spend(&self) -> bool {
        let mut last_spent = self.last_spent.lock();
        let pay = |left: u64| left.checked_sub(READS_PER_HEDGE);
        let may = last_spent.elapsed() >= FREE_INTERVAL
            || self.budget.fetch_update(Relaxed, Relaxed, pay).is_ok();
        if may {
            *last_spent = Instant::now();
        }
        may
    }
}

impl Datanodes {
    pub(crate) fn hedging(&self) -> &Hedging {
        &self.inner.hedging
    }

    /// Whether a read that has waited this long for `node` is to be hedged now. Call it at every tick, until it returns true.
    pub(crate) fn should_hedge(&self, node: &Node, waited: Duration) -> bool {
        let hedging = self.hedging();
        self.probe(node);
        self.is_silent(node)
            || waited >= hedging.slow_after() && hedging.spend()
            || waited >= hedging.delay(KNOWN_SLOW) && self.is_avoided(node)
            || waited >= hedging.stuck_after()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_without_a_budget_hedges_one_read_after_a_quiet_interval() {
        let hedging = Hedging::default();
        while hedging.spend() {}
        tokio::time::sleep(FREE_INTERVAL).await;
        assert_eq!([hedging.spend(), hedging.spend()], [true, false]);
    }
}

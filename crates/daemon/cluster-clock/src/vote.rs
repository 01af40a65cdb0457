//! Decides the time from the clocks of several machines. This module reads no clock and does no I/O.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Now;
use crate::machine::{Local, Offset};

/// The largest jump that counts as an ordinary correction.
const CORRECTION_MS_MAX: u64 = 3_600_000;
/// The longest time for which a machine is assumed to have been switched off or paused.
pub const DOWNTIME_MS_MAX: u64 = 30 * 86_400_000;
/// How long a plausible jump must last before it is accepted, if no other machine confirms it. NTP can undo it meanwhile.
const PROBATION_MS: u64 = 600_000;
/// The largest clock skew that Kerberos and signed headers tolerate.
const CREDENTIALS_SKEW_MS_MAX: u64 = 300_000;

/// How far one vote moves the time if this machine's clock does not support the majority. It is ten times the drift of a poor oscillator.
const SLEW_MS_MAX: i64 = 5;

/// The clock of one daemon.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sample {
    pub machine: String,
    pub clock: Offset,
    /// The uptime of its machine, which Java Ozone and earlier releases do not report.
    pub uptime: Option<Offset>,
}

/// The evidence for the reference time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Basis {
    /// Only this machine's clock has shown the reference time.
    Local,
    /// The reference time continues from before a reboot, so it lacks the time that the machine was off.
    Rebooted,
    /// A majority has confirmed the reference time since the boot.
    Majority,
    /// A majority had confirmed the reference time, but the machine has been paused since. The time may lack that pause, and breaks no tie.
    Paused,
}

/// How the last vote ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// This machine's clock is right.
    Agreed,
    /// The time is known, and this machine's clock is wrong.
    Outvoted,
    /// This machine's clock has made a plausible jump. A lone machine accepts it if it lasts.
    Probation,
    /// This machine's clock has jumped, and no other machine confirms or contradicts it.
    Jumped,
    /// The machines disagree, and nothing shows which is right.
    Disputed,
}

/// What a daemon knows about the time.
#[derive(Clone, Copy, Debug)]
pub struct Estimate {
    /// The last time that was not in doubt, continued by the uptime.
    pub reference: Offset,
    pub basis: Basis,
    pub outcome: Outcome,
    /// Whether a majority has confirmed the time, also before a reboot. The machine then does not count as lone when it is cut off.
    pub has_peers: bool,
    earliest: Offset,
    likely: Offset,
    latest: Offset,
    /// The uptime up to which this machine's clock stays outvoted if no other machine responds.
    outvoted_until_ms: u64,
    /// This machine's clock at the last vote.
    wall: Offset,
    /// The uptime since which that clock has not jumped.
    steady_since_ms: u64,
}

impl Estimate {
    /// The estimate of a daemon that has not heard from another yet.
    pub fn new(reference: Offset, basis: Basis, local: Local) -> Self {
        let mut estimate = Self {
            reference,
            basis,
            outcome: Outcome::Agreed,
            has_peers: false,
            earliest: reference,
            likely: reference,
            latest: reference,
            outvoted_until_ms: 0,
            wall: local.wall,
            steady_since_ms: local.uptime_ms,
        };
        estimate.vote(local, "", &[]);
        estimate
    }

    /// Reads the time. A jump of this machine's clock has no effect on the result until the next vote.
    pub fn now(&self, local: Local) -> Now {
        let read = |bound: Offset| {
            if bound.agrees(local.wall) { local.wall } else { bound }.at(local.uptime_ms)
        };
        Now {
            earliest_ms: read(self.earliest),
            likely_ms: read(self.likely),
            latest_ms: read(self.latest),
        }
    }

    /// Whether this machine's clock has jumped since the last vote.
    pub fn is_outdated(&self, local: Local) -> bool {
        !self.wall.agrees(local.wall)
    }

    /// Whether this machine's clock is outvoted, and so far off that valid credentials look invalid by it.
    pub fn rejects_credentials(&self, local: Local) -> bool {
        self.outcome == Outcome::Outvoted
            && self.reference.distance_ms(local.wall) > CREDENTIALS_SKEW_MS_MAX
    }

    /// Updates the estimate from the daemons that have responded.
    pub fn vote(&mut self, local: Local, own_machine: &str, others: &[Sample]) {
        if self.is_outdated(local) {
            (self.steady_since_ms, self.outvoted_until_ms) = (local.uptime_ms, 0);
        }
        self.wall = local.wall;
        let has_lasted = local.uptime_ms.saturating_sub(self.steady_since_ms) >= PROBATION_MS;
        let votes = self.one_vote_per_machine(own_machine, others);
        let (leading, count) = self.most_common(&votes);
        let for_reference = count_agreeing(&votes, self.reference);
        let breaks_tie = self.basis == Basis::Majority && for_reference > 0;
        let stays_outvoted = votes.len() == 1 && local.uptime_ms < self.outvoted_until_ms;

        if count >= 2 && 2 * count > votes.len() {
            if let Some(time) = self.follow(leading) {
                (self.basis, self.has_peers) = (Basis::Majority, true);
                self.settle(time);
            } else {
                self.doubt(Outcome::Disputed, &[leading]);
                self.likely = leading;
            }
        } else if for_reference == votes.len() || breaks_tie || stays_outvoted {
            if has_lasted && self.basis == Basis::Rebooted {
                self.basis = Basis::Local;
            }
            self.settle(self.reference);
        } else if count_agreeing(&votes, self.wall) < votes.len() {
            self.doubt(Outcome::Disputed, &votes);
        } else if !self.is_plausible(self.wall) || has_lasted && self.has_peers {
            self.doubt(Outcome::Jumped, &votes);
        } else if has_lasted {
            self.accept();
        } else {
            self.doubt(Outcome::Probation, &votes);
        }
        if votes.len() > 1 {
            let is_outvoted = self.outcome == Outcome::Outvoted;
            self.outvoted_until_ms = if is_outvoted { local.uptime_ms + PROBATION_MS } else { 0 };
        }
    }

    /// Notes that this machine's uptime has stood still.
    pub fn note_pause(&mut self) {
        if self.basis == Basis::Majority {
            self.basis = Basis::Paused;
        }
    }

    /// Takes this machine's clock, as the last vote saw it, for the right one.
    pub fn accept(&mut self) {
        (self.basis, self.has_peers) = (Basis::Local, false);
        self.settle(self.wall);
    }

    fn one_vote_per_machine(&self, own_machine: &str, others: &[Sample]) -> Vec<Offset> {
        let mut machines = BTreeMap::from([(own_machine, vec![self.wall])]);
        for sample in others {
            machines.entry(&sample.machine).or_default().push(sample.clock);
        }
        machines.values().map(|clocks| self.most_common(clocks).0).collect()
    }

    /// The clock that most of `clocks` agree with, and their number. In a tie, the clock closest to the reference wins.
    fn most_common(&self, clocks: &[Offset]) -> (Offset, usize) {
        let counted = clocks.iter().map(|clock| (*clock, count_agreeing(clocks, *clock)));
        let rank = |(clock, count): &(Offset, usize)| {
            (*count, std::cmp::Reverse(clock.distance_ms(self.reference)))
        };
        counted.max_by_key(rank).unwrap_or((self.reference, 0))
    }

    /// Returns the reference that results from the majority's time, or `None` if that time must be doubted. Responses are not
    /// authenticated, so they cannot replace an established time without support from this machine, neither at once nor in small steps.
    fn follow(&self, majority: Offset) -> Option<Offset> {
        // After a reboot, a clock that shows a shorter downtime contradicts the majority, whereas one that has lost its time does not.
        let is_contradicted = self.wall < majority && self.is_downtime(self.wall);
        if self.basis == Basis::Local
            || majority.distance_ms(self.wall) <= CORRECTION_MS_MAX
            || self.is_downtime(majority) && !is_contradicted
        {
            return Some(majority);
        }
        let step = majority.0.saturating_sub(self.reference.0).clamp(-SLEW_MS_MAX, SLEW_MS_MAX);
        majority.agrees(self.reference).then(|| Offset(self.reference.0.saturating_add(step)))
    }

    fn is_plausible(&self, clock: Offset) -> bool {
        clock.distance_ms(self.reference) <= CORRECTION_MS_MAX || self.is_downtime(clock)
    }

    fn is_downtime(&self, clock: Offset) -> bool {
        self.basis == Basis::Rebooted
            && clock > self.reference
            && clock.distance_ms(self.reference) <= DOWNTIME_MS_MAX
    }

    fn settle(&mut self, time: Offset) {
        (self.reference, self.outcome) = match time.agrees(self.wall) {
            true => (self.wall, Outcome::Agreed),
            false => (time, Outcome::Outvoted),
        };
        [self.earliest, self.likely, self.latest] = [self.reference; 3];
    }

    fn doubt(&mut self, outcome: Outcome, clocks: &[Offset]) {
        self.outcome = outcome;
        self.earliest = clocks.iter().copied().fold(self.reference, Offset::min);
        self.latest = clocks.iter().copied().fold(self.reference, Offset::max);
        let plausible = clocks.iter().copied().filter(|clock| self.is_plausible(*clock));
        self.likely = plausible.fold(self.reference, Offset::max);
    }
}

fn count_agreeing(clocks: &[Offset], clock: Offset) -> usize {
    clocks.iter().filter(|other| other.agrees(clock)).count()
}

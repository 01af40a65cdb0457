//! Derives the health of a container from its events. `factor` is the replication factor.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;

use super::event::Event;

/// A container can be stuck only if this many replicas were QUASI_CLOSED.
const STUCK_REPLICAS_MIN: usize = 3;

#[derive(ValueEnum, Clone, Copy, Debug)]
#[value(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum Health {
    UnderReplicated,
    OverReplicated,
    Unhealthy,
    QuasiClosedStuck,
}

pub(super) struct History {
    pub container: i64,
    /// Oldest first.
    pub events: Vec<Event>,
}

impl History {
    /// The number of replicas to report, if the container has this problem.
    pub fn replicas_if(&self, health: Health, factor: usize) -> Option<usize> {
        let count = match health {
            Health::UnderReplicated => Some(self.replicas()).filter(|count| *count < factor),
            Health::OverReplicated => Some(self.replicas()).filter(|count| *count > factor),
            Health::Unhealthy => Some(self.unresolved("UNHEALTHY")),
            Health::QuasiClosedStuck => {
                let ever = self.latest(|state| state == "QUASI_CLOSED").len();
                (ever >= STUCK_REPLICAS_MIN).then(|| self.unresolved("QUASI_CLOSED"))
            }
        };
        count.filter(|count| *count > 0)
    }

    /// The number of OPEN events, if a later one is a datanode's second or exceeds the replication factor.
    pub fn duplicate_opens(&self, factor: usize) -> Option<usize> {
        let opens: Vec<_> = self.events.iter().filter(|event| event.state == "OPEN").collect();
        let (first, mut datanodes) = (opens.first()?, BTreeSet::new());
        let has_duplicate = opens.iter().any(|open| {
            let is_original = datanodes.len() < factor && datanodes.insert(&open.datanode);
            !is_original && open.timestamp > first.timestamp
        });
        has_duplicate.then_some(opens.len())
    }

    /// Completes the sentence "Container N …", in the words of Java's tool.
    pub fn diagnosis(&self, factor: usize) -> &'static str {
        let latest = self.latest(|_| true);
        let of = |state: &'static str| latest.iter().filter(move |event| event.state == state);
        let by_count = |replicas: usize| match replicas.cmp(&factor) {
            Ordering::Less => "is UNDER-REPLICATED",
            Ordering::Equal => "has enough replicas",
            Ordering::Greater => "is OVER-REPLICATED",
        };
        let first_closed = of("CLOSED").map(|event| &event.timestamp).min();
        let unclosed = of("OPEN").chain(of("CLOSING")).chain(of("QUASI_CLOSED"));
        let last_unclosed = unclosed.map(|event| &event.timestamp).max();
        if self.duplicate_opens(factor).is_some() {
            "might have duplicate OPEN state"
        } else if of("CLOSED").map(|event| event.bcsid).collect::<BTreeSet<_>>().len() > 1 {
            "has MISMATCHED REPLICATION as there are multiple CLOSED containers with varying BCSIDs"
        } else if first_closed > last_unclosed {
            by_count(of("CLOSED").count())
        } else if first_closed.is_none() && of("QUASI_CLOSED").count() >= factor {
            "might be QUASI_CLOSED_STUCK"
        } else if of("UNHEALTHY").count() > 0 {
            "has UNHEALTHY replicas"
        } else if (1..latest.len()).contains(&of("OPEN").count()) {
            "might be OPEN_UNHEALTHY"
        } else {
            by_count(self.replicas())
        }
    }

    fn replicas(&self) -> usize {
        self.latest(|_| true).iter().filter(|event| event.state != "DELETED").count()
    }

    /// The number of replicas that were in `state`, and were neither closed nor deleted afterwards.
    fn unresolved(&self, state: &str) -> usize {
        let latest = self.latest(|found| [state, "CLOSED", "DELETED"].contains(&found));
        latest.iter().filter(|event| event.state == state).count()
    }

    /// The latest event of each datanode, among those of some states.
    fn latest(&self, is_included: impl Fn(&str) -> bool) -> Vec<&Event> {
        let mut latest = BTreeMap::new();
        for event in self.events.iter().filter(|event| is_included(&event.state)) {
            latest.insert(&event.datanode, event);
        }
        latest.into_values().collect()
    }
}

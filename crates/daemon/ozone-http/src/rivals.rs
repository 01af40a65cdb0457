//! Suspends a leader if another member of its service leads a Raft group of its own, as after a restore or a rebuild.
//!
//! A repaired member checks for a leader when it starts. That check misses a leader that starts at the
//! same moment, is unreachable then, or returns later.

use std::time::Duration;

use axum::routing::get;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::digests::Other;
use crate::suspension::Suspension;
use crate::{Callers, PageClient, Pages};

const PATH: &str = "/leadership";
const INTERVAL: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: usize = 1_024;
/// The difference of terms that shows a repair. A repair skips twice as many terms, and two leaders of one group are never this far apart.
const TERMS_OF_REPAIR: u64 = 500;

/// A member that leads its Raft group, also if it is suspended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Leader {
    /// The id that the groups of one service have in common.
    group: String,
    term: u64,
    /// The number of members in the leader's group.
    members: usize,
}

impl Leader {
    /// The leader of `members` in `term`.
    pub fn new(group: impl ToString, (term, members): (u64, usize)) -> Self {
        Self { group: group.to_string(), term, members }
    }

    /// Whether its group has no other member.
    pub fn is_alone(&self) -> bool {
        self.members == 1
    }

    /// Why this leader must not serve beside `other`. Former members give way to a repaired member. Two repaired members that are each alone
    /// in their group both stop serving, so that the operator chooses.
    fn conflict(&self, other: &Self) -> Option<&'static str> {
        let follows = |later: &Self, earlier: &Self| {
            later.term.saturating_sub(earlier.term) >= TERMS_OF_REPAIR
        };
        if self.group != other.group {
            None
        } else if self.is_alone() && (other.is_alone() || !follows(self, other)) {
            Some("it was restored or rebuilt, but")
        } else {
            follows(other, self).then_some("its state is from before a restore or rebuild, and")
        }
    }
}

/// Returns the route that describes this member's leadership.
pub fn page(own: impl Fn() -> Option<Leader> + Clone + Send + Sync + 'static) -> Pages {
    let page = move || {
        let kind = [("content-type", "application/json; charset=utf8")];
        std::future::ready((kind, serde_json::to_string(&own()).unwrap_or_default()))
    };
    Pages::one(PATH, Callers::Users, get(page))
}

/// Watches for a rival while this member leads, and returns once it has suspended this member.
pub async fn watch(
    client: &PageClient,
    others: &[Other],
    own: impl Fn() -> Option<Leader>,
    suspension: &Suspension,
) {
    loop {
        if let Some(before) = &own() {
            let asking = others.iter().map(|other| async move {
                let cause = before.conflict(&ask(client, other).await?)?;
                Some(format!("{cause} {} leads another Raft group", other.name))
            });
            let found = join_all(asking).await.into_iter().flatten().next();
            // Check that this member still leads: the other may have joined this group meanwhile, and taken over.
            if let Some(cause) = found.filter(|_| own().as_ref() == Some(before)) {
                return suspension.suspend_for_rival(&cause);
            }
        }
        aligned_timers::tick(INTERVAL).await;
    }
}

async fn ask(client: &PageClient, other: &Other) -> Option<Leader> {
    let response = client.get(&other.address, PATH, RESPONSE_BYTES_MAX);
    serde_json::from_slice(&timeout(RESPONSE_TIMEOUT, response).await.ok()?.ok()?).ok()?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_groups_at_most_one_serves_and_a_failover_suspends_no_leader() {
        for (situation, one, other, serve) in [
            ("a failover", (7, 3), (8, 3), [true, true]),
            ("rebuilt at the same time", (9_000, 1), (9_005, 1), [false, false]),
            ("rebuilt hours apart", (9_000, 1), (20_000, 1), [false, false]),
            ("one of two rebuilt ones has got its peers", (9_000, 2), (9_005, 1), [true, false]),
            ("the former members return", (9_000, 1), (7, 3), [true, false]),
            ("they return after a recovery", (1_005, 2), (20, 5), [true, false]),
        ] {
            assert_eq!(Leader::new("om", one).conflict(&Leader::new("second", other)), None);
            let (one, other) = (Leader::new("om", one), Leader::new("om", other));
            let conflicts = [one.conflict(&other), other.conflict(&one)];
            assert_eq!(conflicts.map(|it| it.is_none()), serve, "{situation}");
        }
    }
}

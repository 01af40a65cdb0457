//! Suspends an OM or SCM whose database differs from another member's, until a majority shows which
//! is correct; and one that has a [rival](crate::rivals), until it is restarted.
//!
//! A suspended member stays in its Raft group and keeps serving its digests, so that a returning
//! member can break the tie.

use ozone_config::{ConfigError, Configuration};
use ozone_metrics::Records;
use tokio::sync::watch;

use crate::health::Condition;

/// The number of consecutive comparisons needed to suspend or resume. A single one may miss a
/// restarting member, or find members at different log entries.
const ROUNDS: u32 = 3;

/// Whether this member is suspended. Clones share the state.
#[derive(Clone, Debug)]
pub struct Suspension {
    is_enabled: bool,
    state: watch::Sender<State>,
}

#[derive(Default, Debug)]
struct State {
    reason: Option<String>,
    /// Whether the reason is a rival, which no comparison of rows resolves.
    has_rival: bool,
    /// The number of consecutive comparisons that favored changing the suspension state.
    rounds: u32,
    /// Members whose rows differed from this one's in the last comparison.
    differing: usize,
}

impl Suspension {
    /// Reads `ozonide.ha.suspend.on.divergence` and starts in the unsuspended state.
    ///
    /// # Errors
    /// The setting is malformed.
    pub fn read(conf: &Configuration) -> Result<Self, ConfigError> {
        let is_enabled = conf.boolean("ozonide.ha.suspend.on.divergence", true)?;
        Ok(Self { is_enabled, state: watch::Sender::default() })
    }

    /// Whether this member may serve.
    ///
    /// # Errors
    /// The reason, and what to do.
    pub fn check(&self) -> Result<(), String> {
        self.state.borrow().reason.clone().map_or(Ok(()), Err)
    }

    /// Returns the `/health/ready` condition to report while suspended.
    pub fn condition(&self) -> Option<Condition> {
        let state = self.state.borrow();
        let condition = if state.has_rival { Condition::Rival } else { Condition::Diverged };
        state.reason.is_some().then_some(condition)
    }

    /// The source of the record `DivergenceMetrics`.
    pub fn collect(&self, records: &mut Records) {
        let state = self.state.borrow();
        let mut record = records.record("DivergenceMetrics");
        record
            .gauge("DifferingMembers", state.differing)
            .gauge("Suspended", state.reason.is_some());
    }

    /// Returns when the state is no longer `is_suspended`.
    pub async fn changed_from(&self, is_suspended: bool) {
        // The sender lives as long as `self`.
        let _ = self.state.subscribe().wait_for(|it| it.reason.is_some() != is_suspended).await;
    }

    pub(crate) fn suspend_for_rival(&self, cause: &str) {
        let reason = format!("suspended: {cause}. See \"Two leaders\" in docs/recover/members.md");
        tracing::error!("this member is {reason}");
        self.state.send_modify(|state| (state.reason, state.has_rival) = (Some(reason), true));
    }

    /// For a member that a majority contradicts. It has to record that before it stops.
    pub(crate) fn suspend_as_outvoted(&self, differences: &str) {
        let reason = format!("suspended: it has diverged from the majority ({differences})");
        self.state.send_modify(|state| state.reason = Some(reason));
    }

    /// Takes the result of a comparison. `has_majority`: the members that do not contradict this one are a majority.
    pub(crate) fn update(&self, differences: &[String], has_majority: bool) {
        self.state.send_if_modified(|state| {
            state.differing = differences.len();
            let should_change = match state.reason {
                Some(_) => has_majority && !state.has_rival,
                None => self.is_enabled && !has_majority && !differences.is_empty(),
            };
            state.rounds = if should_change { state.rounds + 1 } else { 0 };
            if state.rounds < ROUNDS {
                return false;
            }
            state.rounds = 0;
            if state.reason.take().is_some() {
                tracing::info!("a majority no longer contradicts this member; it serves again");
            } else {
                let reason = format!(
                    "suspended: the members have diverged and no majority agrees ({}). Start the members that are down; \
                     if that does not help, see \"Diverged members\" in docs/recover/members.md",
                    differences.join("; ")
                );
                tracing::error!("this member is {reason}");
                state.reason = Some(reason);
            }
            true
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rounds: `d` a difference without a majority, `m` one with a majority, `-` no other member responds.
    fn serves_after(rounds: &str, enabled: &str) -> bool {
        let mut conf = Configuration::default();
        conf.set("ozonide.ha.suspend.on.divergence", enabled);
        let suspension = Suspension::read(&conf).unwrap();
        for round in rounds.chars() {
            let difference = (round != '-').then(|| "keyTable".to_owned());
            suspension.update(difference.as_slice(), round == 'm');
        }
        suspension.check().is_ok()
    }

    #[test]
    fn a_lasting_difference_suspends_and_only_a_lasting_majority_resumes() {
        for rounds in ["-----", "mmmmm", "ddmdd", "dddmmm"] {
            assert!(serves_after(rounds, "true"), "{rounds}");
        }
        for rounds in ["ddd", "ddd-----", "dddmmdmm"] {
            assert!(!serves_after(rounds, "true") && serves_after(rounds, "false"), "{rounds}");
        }
    }
}

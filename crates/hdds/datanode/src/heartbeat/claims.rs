//! Asks the SCMs whether this process may use its datanode id, before it opens a volume or joins a Raft group.
//!
//! A cloned machine has the id of its original. Each SCM decides alone (`scm_core::node`), and [`decide`] combines the verdicts.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hdds_client::scm::ScmDatanodeClient;
use hdds_proto::claims::{Claim, Outcome, Stage, Verdict};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::reports;
use crate::node::Node;
use crate::pipeline::ReportedCommits;

/// How long the other SCMs may take once a follower has responded. They may have to probe the previous owner.
const WAIT_AFTER_FOLLOWER: Duration = Duration::from_secs(2);
/// How long the followers may take once the leader has responded.
const WAIT_AFTER_LEADER: Duration = Duration::from_millis(200);

/// The combined verdict of the SCMs. The strings name the machine that owns the id.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
enum Decision {
    #[default]
    Unanswered,
    Granted,
    Wait(String),
    /// The rejection is final: the owner has kept working under this id, so the data here are outdated.
    Duplicate(String),
}

/// The state of this process's claim to its id.
#[derive(Default)]
pub(crate) struct IdClaim {
    decision: watch::Sender<Decision>,
    repeat: Notify,
    commits: Mutex<ReportedCommits>,
}

impl IdClaim {
    /// Completes when the process may use its id.
    pub async fn granted(&self) {
        if *self.decision.borrow() == Decision::Unanswered {
            self.repeat();
        }
        // The wait cannot fail, since `self` has the sender.
        let _ = self.decision.subscribe().wait_for(|it| *it == Decision::Granted).await;
    }

    /// Asks the SCMs again, because one has become reachable or has rejected a call.
    pub fn repeat(&self) {
        self.repeat.notify_one();
    }

    /// Returns how far the Raft logs of earlier processes with this id went, according to the verdicts so far.
    pub fn reported_commits(&self) -> ReportedCommits {
        self.commits.lock().clone()
    }

    /// Whether the rejection is final.
    pub fn is_duplicate(&self) -> bool {
        matches!(*self.decision.borrow(), Decision::Duplicate(_))
    }

    /// Why the process may not use its id.
    pub fn rejection(&self) -> Option<String> {
        match &*self.decision.borrow() {
            Decision::Unanswered | Decision::Granted => None,
            Decision::Wait(owner) => Some(format!(
                "the id of this datanode is in use by {owner}; waiting for that datanode to stop"
            )),
            Decision::Duplicate(owner) => Some(format!(
                "the id of this datanode is in use by {owner}, so SCM has rejected this one as a duplicate; \
                 see docs/operate/datanodes.md#cloned-machines"
            )),
        }
    }
}

/// Claims the id until the services run, and again whenever an SCM rejects a call. `scms` are clones of the heartbeats' clients.
pub(crate) async fn run(node: Arc<Node>, scms: Vec<ScmDatanodeClient>) {
    let (claim, settings) = (&node.claim, &node.settings);
    let pause = settings.heartbeat_initial_interval.min(settings.heartbeat_interval);
    // Wait until an endpoint reports that its SCM is reachable.
    claim.repeat.notified().await;
    loop {
        let stage = node.services().map_or(Stage::Starting, |_| Stage::Serving);
        let decision = decide(&ask(&node, &scms, stage).await, scms.len());
        if claim.decision.send_replace(decision.clone()) != decision
            && let Some(reason) = claim.rejection()
        {
            tracing::warn!("{reason}");
        }
        match decision {
            Decision::Duplicate(_) => break,
            Decision::Granted if stage == Stage::Serving => claim.repeat.notified().await,
            _ => drop(timeout(pause, claim.repeat.notified()).await),
        }
    }
    // A duplicate keeps running, so that `ozone admin status` names it, and so that no supervisor
    // restarts it at a moment when its claim would succeed.
    loop {
        ask(&node, &scms, Stage::Withdrawn).await;
        if node.services().is_some() {
            // A process that already serves must exit, since nothing else takes it out of its Raft groups.
            return ozone_daemon::stop::give_up(&claim.rejection().unwrap_or_default());
        }
        sleep(pause).await;
    }
}

/// Returns the verdicts of the SCMs that respond in time. The endpoints log why the others do not.
async fn ask(node: &Node, scms: &[ScmDatanodeClient], stage: Stage) -> Vec<Verdict> {
    let claim = Claim { datanode: Some(reports::details(node, None)), stage: stage.into() };
    let mut calls: FuturesUnordered<_> = scms.iter().map(|scm| scm.claim(&claim)).collect();
    // A call may have to connect and to check the cluster id first.
    let call = Some(node.settings.scm_client.heartbeat_timeout).filter(|it| !it.is_zero());
    let mut deadline = Instant::now() + 3 * call.unwrap_or(node.settings.heartbeat_interval);
    let mut verdicts = Vec::new();
    while let Ok(Some(response)) = timeout_at(deadline, calls.next()).await {
        let Ok(verdict) = response else { continue };
        let is_decisive = verdict.is_leader && verdict.outcome() == Outcome::Granted;
        let wait = if is_decisive { WAIT_AFTER_LEADER } else { WAIT_AFTER_FOLLOWER };
        deadline = deadline.min(Instant::now() + wait);
        node.claim.commits.lock().add(&verdict.commits);
        verdicts.push(verdict);
    }
    verdicts
}

/// Combines the verdicts. One SCM that knows a serving owner prevents a start, and the leader chooses among twins that start together. Only
/// a majority of all `scms` can declare a duplicate, so that two twins cannot both give up.
fn decide(verdicts: &[Verdict], scms: usize) -> Decision {
    let with = |outcome| verdicts.iter().filter(move |verdict| verdict.outcome() == outcome);
    if let Some(verdict) = with(Outcome::Duplicate).nth(scms / 2) {
        return Decision::Duplicate(verdict.owner.clone());
    }
    let is_chosen = with(Outcome::Granted).any(|verdict| verdict.is_leader);
    let contests = with(Outcome::Contested).filter(|_| !is_chosen);
    match with(Outcome::Duplicate).chain(with(Outcome::InUse)).chain(contests).next() {
        Some(objection) => Decision::Wait(objection.owner.clone()),
        None if verdicts.is_empty() => Decision::Unanswered,
        None => Decision::Granted,
    }
}

#[cfg(test)]
mod tests {
    use hdds_proto::claims::Outcome::{Contested, Duplicate, Granted, InUse};

    use super::*;

    const WAIT: Decision = Decision::Wait(String::new());

    fn of_three(leader: Option<Outcome>, followers: &[Outcome]) -> Decision {
        let verdict = |outcome: &Outcome, is_leader| Verdict {
            outcome: (*outcome).into(),
            is_leader,
            ..Verdict::default()
        };
        let followers = followers.iter().map(|outcome| verdict(outcome, false));
        decide(&Vec::from_iter(followers.chain(leader.map(|it| verdict(&it, true)))), 3)
    }

    #[test]
    fn one_scm_suffices_for_a_start_unless_another_knows_a_serving_owner() {
        assert_eq!(of_three(None, &[]), Decision::Unanswered);
        assert_eq!(of_three(None, &[Granted]), Decision::Granted);
        assert_eq!(of_three(Some(Granted), &[Granted, InUse]), WAIT);
    }

    #[test]
    fn the_leader_chooses_among_twins_that_start_together() {
        assert_eq!(of_three(Some(Granted), &[Contested, Contested]), Decision::Granted);
        assert_eq!(of_three(Some(Contested), &[Granted, Granted]), WAIT);
        assert_eq!(of_three(None, &[Granted, Contested]), WAIT);
    }

    #[test]
    fn only_a_majority_makes_a_datanode_give_up() {
        assert_eq!(of_three(Some(Duplicate), &[]), WAIT);
        assert_eq!(of_three(Some(Granted), &[Duplicate; 2]), Decision::Duplicate(String::new()));
    }
}

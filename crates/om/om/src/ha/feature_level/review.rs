//! Collects the reports of the members, and changes the feature level by them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hadoop_rpc::server::RpcError;
use om_core::FeatureLevel;
use om_proto::{EchoRpcRequest, OmRequest, Type};
use ozone_daemon::tasks;
use tokio_util::sync::CancellationToken;

use super::rule::{self, Report};
use super::{lowering, probe};
use crate::ha::change::Membership;

/// The pause between reviews while the level may still rise.
const UPGRADE_INTERVAL: Duration = Duration::from_millis(500);
/// The pause at the highest level, where only the leader asks, to detect a member that was downgraded.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// How long the first requests after a failover from an older leader wait for reports.
const FAILOVER_WAIT: Duration = Duration::from_millis(300);
/// The grace period after startup before members with a lower feature level are logged.
const WARNING_DELAY: Duration = Duration::from_secs(60);

type Reports = BTreeMap<String, Report>;

/// Reviews the level until stopped.
pub(crate) async fn watch(membership: Arc<Membership>, stop: CancellationToken) {
    let (raft, levels) = (&membership.raft, &membership.raft.levels);
    let (mut leadership, mut last) = (raft.leadership.clone(), Reports::new());
    let mut warning = Some(Instant::now() + WARNING_DELAY);
    let reviewing = async {
        loop {
            let reports = review(&membership, probe::RESPONSE_TIMEOUT).await;
            last.extend(reports.clone());
            let (level, mut behind) = (levels.current().level, raft.other_members());
            // Replicate a pending change, except on a single OM, which has no member to inform, and at the base level, where Java Ozone is
            // spared an entry that no client has asked for.
            if !behind.is_empty()
                && levels.row().map_or(level, |row| row.level.max(level)) > FeatureLevel::BASE
                && levels.pending(levels.row()).is_some()
                && let Err(error) = replicate(&membership).await
            {
                tracing::debug!(error = error.message, "failed to replicate the feature level");
            }
            let is_low = level < FeatureLevel::CURRENT;
            // Use only fresh reports, since the last report of a member that is down may precede the finalization.
            let accepted = reports.values().map(|it| it.accepted);
            let is_held = accepted.fold(levels.accepted(), Ord::min) < FeatureLevel::CURRENT;
            behind.retain(|node| last.get(node).is_none_or(Report::is_older));
            let hold = &levels.upgrade.finalization.hold;
            hold.set_awaits_finalization(is_low && is_held && behind.is_empty());
            let is_due = warning.take_if(|due| *due <= Instant::now()).is_some();
            if is_due && is_low && !behind.is_empty() {
                tracing::warn!(
                    %level,
                    nodes = ?behind,
                    "OM feature level is below that of this release: these members are older, or their HTTP port is unreachable"
                );
            }
            tokio::select! {
                Ok(()) = leadership.changed() => {}
                () = aligned_timers::tick(if is_low { UPGRADE_INTERVAL } else { IDLE_INTERVAL }) => {}
            }
        }
    };
    stop.run_until_cancelled(reviewing).await;
}

/// Lets a leader determine the level before it serves a request.
pub(crate) async fn settle(membership: &Membership) {
    let levels = &membership.raft.levels;
    // Wait only briefly if an older leader has written the level. That leader is probably the member that does not respond, and its report
    // could only raise the level.
    let follows_older = levels.row().is_some_and(|row| !row.is_decided());
    let timeout = if follows_older { FAILOVER_WAIT } else { probe::RESPONSE_TIMEOUT };
    let may_rise = || {
        let current = levels.current();
        current.level < FeatureLevel::CURRENT && !current.decision.is_held
    };
    // Review twice, since a new group may elect its leader just before the last member opens its web port.
    let first = async || {
        for pause in [Duration::ZERO, UPGRADE_INTERVAL] {
            if may_rise() {
                tokio::time::sleep(pause).await;
                review(membership, timeout).await;
            }
        }
    };
    levels.first_use.get_or_init(first).await;
    if !levels.current().is_decided() {
        review(membership, timeout).await;
    }
}

/// Asks the other members for their reports, acts on the reports, and returns them.
async fn review(membership: &Membership, timeout: Duration) -> Reports {
    let (raft, levels) = (&membership.raft, &membership.raft.levels);
    if levels.row().is_some_and(|row| row.level == FeatureLevel::CURRENT) {
        if raft.check_leader().is_err() {
            return Reports::new();
        }
        // No report can raise the highest level, so the first requests need not wait for a member that hangs.
        decide(membership, &Reports::new()).await;
    }
    let others = raft.other_members();
    let responses = probe::reports_within(membership, &others, timeout).await;
    let reports: Reports =
        responses.iter().filter_map(|(node, it)| Some((node.clone(), (*it)?))).collect();
    if levels.row().is_none() {
        estimate(membership, others, &responses).await;
    }
    if let Err(error) = hold_beside_older(membership, &reports).await {
        tracing::warn!(%error, "failed to record that the upgrade is not finalized");
    }
    lowering::follow_downgrades(membership, responses).await;
    decide(membership, &reports).await;
    reports
}

async fn decide(membership: &Membership, reports: &Reports) {
    let (raft, levels) = (&membership.raft, &membership.raft.levels);
    // The level must not rise while a member joins that was admitted at the present one.
    let _changing = membership.changing.lock().await;
    let term = raft.term();
    if raft.check_leader().is_ok() {
        let own = Report { accepted: levels.accepted(), release: FeatureLevel::CURRENT };
        let others = raft.other_members().into_iter().map(|node| reports.get(&node).copied());
        let current = levels.current();
        let (level, is_held) = rule::next(current, &others.chain([Some(own)]).collect::<Vec<_>>());
        levels.propose(current, term, level, is_held);
    }
}

async fn estimate(
    membership: &Membership,
    others: BTreeSet<String>,
    responses: &BTreeMap<String, Option<Report>>,
) {
    let mut recorded = BTreeMap::new();
    if responses.len() < others.len() {
        let responding = responses.keys().cloned().collect();
        recorded = probe::recorded(membership, &responding).await;
    }
    let mut estimate = membership.raft.levels.estimate.write();
    estimate.others = others;
    for (node, report) in responses {
        estimate.reported.insert(node.clone(), report.unwrap_or(Report::JAVA).accepted);
    }
    estimate.adopt(&recorded);
}

/// Holds the level on this member while another runs an older release. That keeps a rollback possible under an older leader, which cannot
/// hold the level for this release.
async fn hold_beside_older(membership: &Membership, reports: &Reports) -> anyhow::Result<()> {
    let levels = &membership.raft.levels;
    let lowest = reports.values().filter(|it| it.is_older()).map(|it| it.accepted).min();
    let needed = lowest.map(|level| level.max(levels.current().level));
    if let Some(level) = needed.filter(|level| *level < levels.accepted()) {
        let upgrade = levels.upgrade.clone();
        tasks::spawn_blocking(move || upgrade.finalization.hold.hold(level)).await??;
    }
    Ok(())
}

/// Logs an entry whose only effect is to replicate the feature level that it is stamped with.
pub(super) async fn replicate(membership: &Membership) -> Result<(), RpcError> {
    let echo = EchoRpcRequest { read_only: Some(false), ..EchoRpcRequest::default() };
    let request = OmRequest {
        cmd_type: Type::EchoRpc.into(),
        echo_rpc_request: Some(Box::new(echo)),
        ..OmRequest::default()
    };
    membership.raft.write_own(request).await.map(drop)
}

//! Changes the feature level: by the reports of the members, and by an administrator's command.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hadoop_rpc::server::RpcError;
use om_core::FeatureLevel;
use om_proto::{EchoRpcRequest, OmRequest, Type};
use ozone_daemon::tasks;
use tokio_util::sync::CancellationToken;

use super::rule::{self, Report};
use super::{FeatureLevels, probe};
use crate::ha::change::Membership;

/// The pause between reviews while the level may still rise.
const UPGRADE_INTERVAL: Duration = Duration::from_millis(500);
/// The pause at the highest level, where only the leader asks, to detect a member that was downgraded.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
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
            last.extend(review(&membership).await);
            let (level, mut behind) = (levels.current().level, raft.other_members());
            // A single OM has no member to inform, and Java Ozone is spared an entry that no client has asked for.
            if !behind.is_empty()
                && level > FeatureLevel::BASE
                && levels.pending(levels.row()).is_some()
                && let Err(error) = replicate(&membership).await
            {
                tracing::debug!(error = error.message, "failed to replicate the feature level");
            }
            let is_low = level < FeatureLevel::CURRENT;
            let accepted = behind.iter().filter_map(|node| Some(last.get(node)?.accepted));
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
    let may_rise = || {
        let current = levels.current();
        current.level < FeatureLevel::CURRENT && !current.decision.is_held
    };
    // A new group may elect its leader just before the last member opens its web port.
    let first = async || {
        for pause in [Duration::ZERO, UPGRADE_INTERVAL] {
            if may_rise() {
                tokio::time::sleep(pause).await;
                review(membership).await;
            }
        }
    };
    levels.first_use.get_or_init(first).await;
    if !levels.current().is_decided() {
        review(membership).await;
    }
}

/// Asks the other members, acts on their reports, and returns them.
async fn review(membership: &Membership) -> Reports {
    let (raft, levels) = (&membership.raft, &membership.raft.levels);
    if levels.row().is_some_and(|row| row.level == FeatureLevel::CURRENT) {
        if raft.check_leader().is_err() {
            levels.older.write().clear();
            return Reports::new();
        }
        // No report can change the highest level, so the first requests need not wait for a member that hangs.
        decide(membership, &Reports::new()).await;
    }
    let others = raft.other_members();
    let responses = probe::reports(membership, &others).await;
    let reports: Reports =
        responses.iter().filter_map(|(node, it)| Some((node.clone(), (*it)?))).collect();
    if levels.row().is_none() {
        estimate(membership, others, &responses).await;
    }
    if let Err(error) = hold_beside_older(membership, &reports).await {
        tracing::warn!(%error, "failed to record that the upgrade is not finalized");
    }
    note_older(membership, responses).await;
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

/// Keeps the rollback open while an older leader, which cannot hold the level for this release, writes the log.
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

/// Records the followers that cannot apply the level, for which a leader suspends writes.
async fn note_older(membership: &Membership, responses: BTreeMap<String, Option<Report>>) {
    let (raft, levels) = (&membership.raft, &membership.raft.levels);
    let mut older: BTreeMap<_, _> = responses
        .into_iter()
        .map(|(node, report)| (node, report.unwrap_or(Report::JAVA).release))
        .collect();
    older.retain(|_, release| *release < levels.current().level && raft.check_leader().is_ok());
    if !older.is_empty() {
        // Another server may respond at the web address of a dead member.
        for follower in raft.server.silent_followers().await {
            older.remove(&follower.id);
        }
    }
    let was_writing = levels.check_members().is_ok();
    *levels.older.write() = older;
    if was_writing && let Err(reason) = levels.check_members() {
        tracing::error!("writes are suspended: {reason}");
    }
}

/// Checks that a node can apply the entries of the group. Java Ozone and older releases do not state their `release` when they join.
pub(crate) async fn admit(
    membership: &Membership,
    node: &str,
    mut release: Option<FeatureLevel>,
) -> Result<(), String> {
    if release.is_none() {
        let mut responses = probe::reports(membership, &[node.to_owned()].into()).await;
        release = responses.remove(node).flatten().map(|it| it.release);
    }
    let checked = membership.raft.levels.check_member(node, release.unwrap_or(FeatureLevel::BASE));
    checked.map_err(|reason| match release {
        Some(_) => reason,
        None => format!("its web port is unreachable, so it counts as Java Ozone: {reason}"),
    })
}

/// Lowers the level to `number`, and holds it there until the next finalization. The inner error is a rejection.
///
/// # Errors
/// This OM is not the ready leader, or the change was not logged. The client retries.
pub(crate) async fn lower(
    membership: &Membership,
    number: u32,
) -> Result<Result<(), String>, RpcError> {
    let (raft, levels) = (&membership.raft, &membership.raft.levels);
    let _changing = membership.begin_change().await?;
    let term = raft.term();
    raft.check_leader()?;
    let (current, level) = (levels.current(), FeatureLevel::from_number(number));
    if let Err(rejection) = check_lowering(levels, current.level, number) {
        return Ok(Err(rejection));
    }
    levels.propose(current, term, level, level < FeatureLevel::CURRENT);
    replicate(membership).await?;
    let row = levels.row().filter(|row| row.level == level);
    let row = row.ok_or_else(|| RpcError::io("a prepare or finalization ran concurrently"))?;
    levels.upgrade.finalization.hold.set_awaits_finalization(row.decision.is_held);
    Ok(Ok(()))
}

fn check_lowering(levels: &FeatureLevels, from: FeatureLevel, to: u32) -> Result<(), String> {
    let highest = levels.older.read().values().copied().fold(from, Ord::min);
    if !(1..=highest.number()).contains(&to) {
        return Err(format!("The feature level must be from 1 to {highest}, got {to}"));
    }
    let needed = FeatureLevel::INTEGRITY;
    if to < needed.number() && from >= needed && levels.tables.get().has_inode_settings() {
        return Err(format!(
            "Buckets enforce modes or have directory quotas, which need feature level {needed}. Remove those, and restart the \
             Ozone Managers"
        ));
    }
    levels.upgrade.prepared.check(Type::EchoRpc).map_err(|it| it.message.unwrap_or_default())
}

/// Logs an entry that has no effect but its stamp.
async fn replicate(membership: &Membership) -> Result<(), RpcError> {
    let echo = EchoRpcRequest { read_only: Some(false), ..EchoRpcRequest::default() };
    let request = OmRequest {
        cmd_type: Type::EchoRpc.into(),
        echo_rpc_request: Some(Box::new(echo)),
        ..OmRequest::default()
    };
    membership.raft.write_own(request).await.map(drop)
}

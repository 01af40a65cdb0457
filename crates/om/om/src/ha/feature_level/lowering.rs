//! Lowers the feature level. Only an operator causes that: by a command, or by making an older release a member.

use std::collections::BTreeMap;

use hadoop_rpc::server::RpcError;
use om_core::{Agreed, Failure, FeatureLevel, Namespace, command, encryption};
use om_proto::Type;
use ozone_http::diagnosis::{Finding, Kind};

use super::review::replicate;
use super::rule::Report;
use super::{FeatureLevels, probe};
use crate::ha::change::Membership;

/// Lowers the level for each follower whose directory an older release has taken over.
///
/// Any server may respond at a web address. So the member must also follow the log, and respond as an older OM at its RPC port.
pub(super) async fn follow_downgrades(
    membership: &Membership,
    responses: BTreeMap<String, Option<Report>>,
) {
    let (raft, levels) = (&membership.raft, &membership.raft.levels);
    for (node, report) in responses {
        let release = report.unwrap_or(Report::JAVA).release;
        if release >= levels.current().level || raft.check_leader().is_err() {
            levels.unconfirmed.write().remove(&node);
            continue;
        }
        if raft.server.silent_followers().await.iter().any(|it| it.id == node) {
            continue;
        }
        match Box::pin(probe::confirm(membership, &node, release)).await {
            Ok(()) => follow_downgrade(membership, &node, release).await,
            Err(error) if levels.unconfirmed.write().insert(node.clone()) => tracing::warn!(
                node,
                "failed to confirm that an OM supports only feature level {release}, as its web address reports: {error:#}"
            ),
            Err(_) => {}
        }
    }
}

/// Lowers the level for an older follower, or stops that follower if it would lift a restriction as a leader. Java Ozone cannot be stopped.
async fn follow_downgrade(membership: &Membership, node: &str, release: FeatureLevel) {
    let _changing = membership.changing.lock().await;
    match check_unneeded(&membership.raft.levels, release) {
        Err(reason) if release > FeatureLevel::BASE => {
            tracing::warn!(node, "rejected an OM of feature level {release}: {reason}");
            // An older release stops at an entry of a higher level, and does not start again while its log has one.
            if let Err(error) = replicate(membership).await {
                tracing::debug!(error = error.message, "failed to replicate the feature level");
            }
        }
        _ => lower_for(membership, node, release),
    }
}

/// Lowers the level for a node that joins, unless buckets or users need the current level. `release` is `None` for Java Ozone and older
/// releases, which do not state it.
pub(crate) async fn admit(
    membership: &Membership,
    node: &str,
    mut release: Option<FeatureLevel>,
) -> Result<(), String> {
    if release.is_none() {
        let mut responses = probe::reports(membership, &[node.to_owned()].into()).await;
        release = responses.remove(node).flatten().map(|it| it.release);
    }
    let level = release.unwrap_or(FeatureLevel::BASE);
    check_unneeded(&membership.raft.levels, level).map_err(|reason| match release {
        Some(_) => format!("it supports only feature level {level}. {reason}"),
        None => format!("its web port is unreachable, so it counts as Java Ozone. {reason}"),
    })?;
    lower_for(membership, node, level);
    Ok(())
}

/// Lowers the level for `node`. The next review holds it there if `node` is an older member by then, and otherwise raises it again.
fn lower_for(membership: &Membership, node: &str, level: FeatureLevel) {
    let raft = &membership.raft;
    let (term, current) = (raft.term(), raft.levels.current());
    if level < current.level && raft.check_leader().is_ok() {
        tracing::warn!(node, from = %current.level, to = %level, "lowering the OM feature level for an older member");
        raft.levels.propose(current, term, level, current.decision.is_held);
    }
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
    if !(1..=from.number()).contains(&to) {
        return Err(format!("The feature level must be from 1 to {from}, got {to}"));
    }
    check_unneeded(levels, FeatureLevel::from_number(to))?;
    levels.upgrade.prepared.check(Type::EchoRpc).map_err(|it| it.message.unwrap_or_default())
}

/// Reports a restriction that the group's level no longer covers, because Java Ozone is a member or an older release has led.
pub(crate) fn finding(levels: &FeatureLevels) -> Option<Finding> {
    if levels.current().level >= FeatureLevel::ACCOUNT {
        return None;
    }
    let (restriction, _) = account_restriction(levels).ok()??;
    Some(Finding::new(Kind::RestrictionAboveLevel, "").because(restriction))
}

/// A stored restriction that needs [`FeatureLevel::ACCOUNT`], and the way to lift it.
fn account_restriction(levels: &FeatureLevels) -> Result<Option<(String, &'static str)>, Failure> {
    let (cache, agreed) = (levels.tables.get(), Agreed::default());
    if cache.has_single_account() {
        let remedy = "Run `ozone admin guard disable single-account`";
        return Ok(Some(("The S3 users belong to one account".to_owned(), remedy)));
    }
    let found = command::identity::newer_restriction(&Namespace::new(&cache, &agreed))?;
    Ok(found.map(|it| (it, "Remove disabled users, and replace attached policies by inline ones")))
}

/// Rejects a level at which something that is stored would not be enforced.
fn check_unneeded(levels: &FeatureLevels, to: FeatureLevel) -> Result<(), String> {
    let (needed, cache) = (FeatureLevel::REVOCATIONS, levels.tables.get());
    if to < needed
        && let Some(data) =
            encryption::bucket_with_part_ivs(&Namespace::new(&cache, &Agreed::default()))
                .map_err(|error| format!("Failed to read the buckets: {error}"))?
    {
        return Err(format!(
            "{data}, which needs feature level {needed}. Set ozone.om.mpu.part.encryption.iv.enabled=false, copy its keys to a new \
             bucket, and delete it"
        ));
    }
    let needed = FeatureLevel::ACCOUNT;
    // Below that level, users cannot be changed any more, and a return to Java Ozone must be able to go on.
    let is_relevant = levels.current().level >= needed || levels.tables.get().has_single_account();
    if to < needed && is_relevant {
        let found = account_restriction(levels);
        if let Some((restriction, remedy)) =
            found.map_err(|error| format!("Failed to read the users: {error}"))?
        {
            return Err(format!("{restriction}, which needs feature level {needed}. {remedy}"));
        }
    }
    let needed = FeatureLevel::INTEGRITY;
    if to < needed && levels.current().level >= needed && levels.tables.get().has_inode_settings() {
        return Err(format!(
            "Buckets enforce modes or have directory quotas, which need feature level {needed}. Remove those, and restart the \
             Ozone Managers"
        ));
    }
    Ok(())
}

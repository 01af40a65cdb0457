//! Sends the blocks of deleted keys to SCM and purges the keys (`KeyDeletingService`).

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use hdds_client::scm::ScmBlockClient;
use hdds_proto::block::delete_scm_block_result::Result as BlockResult;
use hdds_proto::block::{DeleteKeyBlocksResultProto, KeyBlocks};
use hdds_proto::recovery::Sender;
use om_core::deleted_keys::{Deleted, next_rows, purge};
use om_core::{key, replication};
use om_proto::{KeyInfo, OmRequest, Type};
use ozone_reconfig::Rounds;
use prost::Message;
use tokio_util::sync::CancellationToken;

use super::deleting_metrics::KeyRound;
use super::{Context, Stopped};
use crate::history::Announced;

/// The maximum number of keys per SCM request and log entry. Concurrent writes wait while the entry
/// is applied.
const KEYS_PER_REQUEST_MAX: usize = 1_000;
/// The maximum number of blocks of snapshots that a round goes through to count the keys that snapshots retain.
const COUNTED_BLOCKS_MAX: usize = 200_000;
/// The longest pause after a request. A pause lasts as long as the request took, so that writers get their share of the log.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Purges deleted keys periodically on the leader, until `stop` is cancelled.
pub async fn run(context: Context, scm: ScmBlockClient, stop: CancellationToken) {
    let mut start = Vec::new();
    let mut rounds = Rounds::every(context.settings.key_deleting_interval);
    while context.next_round(&mut rounds, &stop).await {
        context.metrics.deleting.keys_begin();
        match round(&context, &scm, &mut start, &stop).await {
            Ok(0) => {}
            Ok(keys) => tracing::info!(keys, "sent the blocks of deleted keys to SCM for deletion"),
            Err(error) if matches!(&error, Stopped::Scm(scm) if scm.is_safe_mode()) => {}
            Err(error) => tracing::warn!(%error, "failed to purge deleted keys; will retry"),
        }
    }
}

/// Purges keys from the row `start`, and updates `start` for the next round, wrapping at the end of
/// the table.
async fn round(
    context: &Context,
    scm: &ScmBlockClient,
    start: &mut Vec<u8>,
    stop: &CancellationToken,
) -> Result<u64, Stopped> {
    let Announced { is_on_hold: false, backup_index, .. } = context.history.announce().await?
    else {
        return Ok(0);
    };
    let mut left = context.settings.live.key_deleting_limit.load(Ordering::Relaxed);
    let retained =
        context.tables.plan(|ns| om_core::snapshots::retained_keys(ns, COUNTED_BLOCKS_MAX)).await?;
    let mut whole = KeyRound { retained, ..KeyRound::default() };
    let mut next = Some(std::mem::take(start));
    while left > 0
        && !stop.is_cancelled()
        && let Some(from) = next.take()
    {
        let begun = Instant::now();
        let limit = left.min(KEYS_PER_REQUEST_MAX);
        let (now, grace) = (context.now().earliest_ms(), context.settings.conversion_grace_period);
        let found = context
            .tables
            .plan(move |ns| next_rows(ns, &from, limit, now, grace, backup_index))
            .await?;
        next = found.next;
        whole.retained += found.passed as u64;
        if found.rows.is_empty() {
            break;
        }
        left = left.saturating_sub(found.rows.len());
        whole.reclaimed += found.rows.len() as u64;
        let bytes = reclaim(context, scm, found.rows).await?;
        whole.reclaimed_bytes += bytes;
        tokio::time::sleep(begun.elapsed().min(PAUSE_MAX)).await;
    }
    *start = next.unwrap_or_default();
    context.metrics.deleting.keys_end(whole);
    Ok(whole.reclaimed)
}

/// Sends the blocks of `rows` to SCM and purges the rows that it accepted. Returns their replicated
/// size in bytes.
async fn reclaim(
    context: &Context,
    scm: &ScmBlockClient,
    mut rows: Vec<Deleted>,
) -> Result<u64, Stopped> {
    let block_bytes = context.settings.rules.agreed.block_bytes;
    let keys: Vec<KeyBlocks> =
        rows.iter().map(|row| key_blocks(&row.row, &row.info.key_info, block_bytes)).collect();
    let with_blocks: Vec<KeyBlocks> =
        keys.into_iter().filter(|key| !key.blocks.is_empty()).collect();
    let rejected = delete_blocks(context, scm, with_blocks, ReclaimReason::InDeletedTable).await?;
    rows.retain(|deleted| !rejected.keys.contains(&deleted.row));
    let mut bytes = 0;
    if !rows.is_empty() {
        let count = rows.len() as u64;
        context.metrics.deleting.keys_taken(count);
        let purge = purge(rows);
        bytes = purge.bucket_purge_keys_size.iter().filter_map(|size| size.purged_bytes).sum();
        let request = OmRequest {
            cmd_type: Type::PurgeKeys.into(),
            purge_keys_request: Some(Box::new(purge)),
            ..OmRequest::default()
        };
        context.raft.must_write(request).await?;
        context.metrics.deleting.keys_gone(count);
    }
    rejected.error.map_or(Ok(bytes), Err)
}

/// Why blocks may be deleted.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReclaimReason {
    /// `om_core` has moved the blocks to the deleted table, and no snapshot needs them.
    InDeletedTable,
    /// The blocks were reserved for small keys, and no request can commit them any more.
    Unused,
}

/// The keys whose blocks SCM did not accept, and why.
#[derive(Default)]
pub(super) struct Rejected {
    keys: HashSet<String>,
    pub error: Option<Stopped>,
}

/// The one place where this Ozone Manager has SCM delete the blocks of keys.
pub(super) async fn delete_blocks(
    context: &Context,
    scm: &ScmBlockClient,
    blocks: Vec<KeyBlocks>,
    why: ReclaimReason,
) -> Result<Rejected, Stopped> {
    if blocks.is_empty() {
        return Ok(Rejected::default());
    }
    context.archive.before_freeing().await?;
    tracing::debug!(keys = blocks.len(), ?why, "deleting blocks");
    let mut keys: HashSet<String> = blocks.iter().map(|key| key.key.clone()).collect();
    let sender = Sender { epoch: Some(context.history.epoch()?) }.encode_to_vec();
    let results = scm.delete_key_blocks_with(blocks, &sender).await?;
    let error = retain_rejected(&mut keys, &results);
    Ok(Rejected { keys, error })
}

/// Leaves in `asked` the keys for which SCM did not accept every block. Purging those keys would
/// leak the blocks.
fn retain_rejected(
    asked: &mut HashSet<String>,
    results: &[DeleteKeyBlocksResultProto],
) -> Option<Stopped> {
    let mut reason = "no response";
    for key in results {
        let failed = key.block_results.iter().find(|block| block.result() != BlockResult::Success);
        match failed {
            None => drop(asked.remove(&key.object_key)),
            Some(block) => reason = block.result().as_str_name(),
        }
    }
    (!asked.is_empty()).then_some(Stopped::NotTaken { keys: asked.len(), reason })
}

/// Lists the blocks of the keys in a row. An uncommitted block still has the `block_bytes` that were allocated, however little was
/// written. Such blocks come last and get no size, which Java's SCM also takes for unknown.
fn key_blocks(row: &str, keys: &[KeyInfo], block_bytes: u64) -> KeyBlocks {
    let mut request = KeyBlocks { key: row.to_owned(), ..KeyBlocks::default() };
    let mut uncommitted = Vec::new();
    for key in keys {
        let config = replication::of_stored(key);
        for block in key::blocks(key) {
            if key.object_id == Some(key::RECLAIM_BLOCKS)
                && block.block_id.block_commit_sequence_id() == 0
                && block.length == block_bytes
            {
                uncommitted.push(block.block_id);
                continue;
            }
            request.blocks.push(block.block_id);
            request.size.push(block.length);
            request.replicated_size.push(config.replicated_size(block.length));
            request.size_per_replica.push(per_replica(config, block.length));
        }
    }
    request.blocks.extend(uncommitted);
    request
}

/// What one node keeps of a block (`QuotaUtil.getSizePerReplica`).
fn per_replica(config: hdds_types::ReplicationConfig, length: u64) -> u64 {
    match config {
        hdds_types::ReplicationConfig::Ec(ec) => length.div_ceil(u64::from(ec.data)),
        _ => length,
    }
}

#[cfg(test)]
mod tests {
    use hdds_proto::block::DeleteScmBlockResult;

    use super::*;

    #[test]
    fn the_blocks_of_an_aborted_write_have_no_size() {
        const BLOCK_BYTES: u64 = 256 << 20;
        let key = |object_id, local_id, length| {
            let mut block = om_proto::KeyLocation { length, ..Default::default() };
            block.block_id.container_block_id.local_id = local_id;
            let list =
                om_proto::KeyLocationList { key_locations: vec![block], ..Default::default() };
            KeyInfo {
                object_id: Some(object_id),
                key_location_list: vec![list],
                ..Default::default()
            }
        };
        let aborted = key(key::RECLAIM_BLOCKS, 1, BLOCK_BYTES);
        let (deleted, discarded_part) = (key(7, 2, BLOCK_BYTES), key(key::RECLAIM_BLOCKS, 3, 500));
        let request = key_blocks("row", &[aborted, deleted, discarded_part], BLOCK_BYTES);
        let ids: Vec<_> = request.blocks.iter().map(|id| id.container_block_id.local_id).collect();
        assert_eq!((ids, request.size), (vec![2, 3, 1], vec![BLOCK_BYTES, 500]));
    }

    #[test]
    fn keys_that_scm_does_not_take_are_kept() {
        let result = |key: &str, results: &[BlockResult]| DeleteKeyBlocksResultProto {
            object_key: key.to_owned(),
            block_results: results
                .iter()
                .map(|result| DeleteScmBlockResult {
                    result: (*result).into(),
                    ..DeleteScmBlockResult::default()
                })
                .collect(),
        };
        let mut asked: HashSet<String> = ["a", "b", "c"].map(str::to_owned).into();
        let half = [BlockResult::Success, BlockResult::SafeMode];
        let stopped = retain_rejected(&mut asked, &[result("a", &half[..1]), result("b", &half)]);
        assert_eq!(asked, HashSet::from(["b".to_owned(), "c".to_owned()]));
        assert!(stopped.unwrap().to_string().contains("2 keys: safeMode"));
        assert!(retain_rejected(&mut HashSet::new(), &[]).is_none());
    }
}

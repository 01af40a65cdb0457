//! Sends the blocks of deleted keys to SCM and purges the keys (`KeyDeletingService`).

use std::collections::{BTreeMap, HashSet};
use std::ops::ControlFlow;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use hdds_client::scm::ScmBlockClient;
use hdds_proto::block::delete_scm_block_result::Result as BlockResult;
use hdds_proto::block::{DeleteKeyBlocksResultProto, KeyBlocks};
use hdds_proto::recovery::Sender;
use om_core::snapshots::checkpoints::Needed;
use om_core::{Namespace, conversion, key, replication, tables};
use om_proto::{
    BucketNameInfo, BucketPurgeKeysSize, DeletedKeys, KeyInfo, OmRequest, PurgeKeysRequest,
    RepeatedKeyInfo, Type,
};
use ozone_db::DbError;
use prost::Message;
use tokio_util::sync::CancellationToken;

use super::deleting_metrics::KeyRound;
use super::{Context, Stopped};
use crate::history::Announced;
use crate::ids::now_ms;

/// Blocks handed to SCM in one request at most.
const BLOCKS_PER_REQUEST_MAX: usize = 20_000;
/// The maximum number of keys per SCM request and log entry. Concurrent writes wait while the entry
/// is applied.
const KEYS_PER_REQUEST_MAX: usize = 1_000;
/// The most blocks of snapshots that a round goes through to count the keys that they retain.
const COUNTED_BLOCKS_MAX: usize = 200_000;
/// Longest pause after a request; it lasts as long as the request took, so that writers get their share.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The maximum number of retained rows that one scan skips. The next round continues after them.
const NEEDED_ROWS_MAX: usize = 200_000;

/// A row of the deleted table.
struct Deleted {
    row: String,
    info: RepeatedKeyInfo,
}

/// Purges deleted keys periodically on the leader, until `stop` is cancelled.
pub async fn run(context: Context, scm: ScmBlockClient, stop: CancellationToken) {
    let mut start = Vec::new();
    while context.next_round(context.settings.key_deleting_interval, &stop).await {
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
        let grace = context.settings.conversion_grace_period;
        let found =
            context.tables.plan(move |ns| next_rows(ns, &from, limit, grace, backup_index)).await?;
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

/// Rows to reclaim, and where to look for further ones, if there may be any.
struct Found {
    rows: Vec<Deleted>,
    next: Option<Vec<u8>>,
    /// The number of rows that are still needed.
    passed: usize,
}

/// The next rows that no snapshot needs, up to the limit of one request. The old blocks of a converted key stay for its readers,
/// and until the newest backup has the new ones.
fn next_rows(
    ns: &Namespace<'_>,
    start: &[u8],
    limit: usize,
    grace: Duration,
    backup_index: Option<u64>,
) -> Result<Found, DbError> {
    let now = now_ms();
    let (mut rows, mut next) = (Vec::new(), None);
    let (mut blocks, mut passed) = (0, 0);
    let mut needed = Needed::default();
    let mut broken = None;
    ns.scan_prefix(tables::DELETED.slot, b"", Some(start), &mut |row, value| {
        let decoded = tables::DELETED.decode(row, value.to_vec().into()).and_then(|info| {
            // A row is purged as a whole, so it stays if any of its keys is still needed.
            let mut stays = false;
            for key in &info.key_info {
                stays |= conversion::is_in_grace_period(key, now, grace)
                    || backup_index
                        .is_some_and(|index| conversion::is_needed_by_backup(key, index))
                    || needed.has(ns, key)?;
            }
            Ok((info, stays))
        });
        match (decoded, String::from_utf8(row.to_vec())) {
            (Ok((_, true)), _) => passed += 1,
            (Ok((info, false)), Ok(row)) => {
                blocks += info.key_info.iter().map(|key| blocks_of(key).count()).sum::<usize>();
                rows.push(Deleted { row, info });
            }
            (Err(error), _) => {
                broken = Some(error);
                return ControlFlow::Break(());
            }
            (_, Err(_)) => {}
        }
        if rows.len() >= limit || blocks >= BLOCKS_PER_REQUEST_MAX || passed >= NEEDED_ROWS_MAX {
            next = Some([row, &[0]].concat());
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    })?;
    broken.map_or(Ok(Found { rows, next, passed }), Err)
}

/// Sends the blocks of `rows` to SCM and purges the rows that it accepted. Returns their replicated
/// size in bytes.
async fn reclaim(
    context: &Context,
    scm: &ScmBlockClient,
    mut rows: Vec<Deleted>,
) -> Result<u64, Stopped> {
    let keys: Vec<KeyBlocks> = rows.iter().map(key_blocks).collect();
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

/// The one place where this Ozone Manager has SCM delete blocks.
pub(super) async fn delete_blocks(
    context: &Context,
    scm: &ScmBlockClient,
    blocks: Vec<KeyBlocks>,
    why: ReclaimReason,
) -> Result<Rejected, Stopped> {
    if blocks.is_empty() {
        return Ok(Rejected::default());
    }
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

fn blocks_of(key: &KeyInfo) -> impl Iterator<Item = &om_proto::KeyLocation> {
    key.key_location_list.iter().flat_map(|list| &list.key_locations)
}

fn key_blocks(deleted: &Deleted) -> KeyBlocks {
    let mut request = KeyBlocks { key: deleted.row.clone(), ..KeyBlocks::default() };
    for key in &deleted.info.key_info {
        let config = replication::of_stored(key);
        for block in blocks_of(key) {
            let replicated = config.replicated_size(block.length);
            request.blocks.push(block.block_id);
            request.size.push(block.length);
            request.replicated_size.push(replicated);
            request.size_per_replica.push(per_replica(config, block.length));
        }
    }
    request
}

/// What one node keeps of a block (`QuotaUtil.getSizePerReplica`).
fn per_replica(config: hdds_types::ReplicationConfig, length: u64) -> u64 {
    match config {
        hdds_types::ReplicationConfig::Ec(ec) => length.div_ceil(u64::from(ec.data)),
        _ => length,
    }
}

fn purge(rows: Vec<Deleted>) -> PurgeKeysRequest {
    let mut sizes: BTreeMap<(String, String, Option<u64>), BucketPurgeKeysSize> = BTreeMap::new();
    let mut keys = Vec::with_capacity(rows.len());
    for deleted in rows {
        keys.push(deleted.row);
        for key in &deleted.info.key_info {
            if key.object_id == Some(key::RECLAIM_BLOCKS) {
                continue;
            }
            let bucket_id = deleted.info.bucket_id;
            let name = (key.volume_name.clone(), key.bucket_name.clone(), bucket_id);
            let size = sizes.entry(name).or_insert_with(|| BucketPurgeKeysSize {
                bucket_name_info: Some(BucketNameInfo {
                    bucket_id,
                    volume_name: Some(key.volume_name.clone()),
                    bucket_name: Some(key.bucket_name.clone()),
                    volume_id: None,
                }),
                ..BucketPurgeKeysSize::default()
            });
            *size.purged_bytes.get_or_insert(0) += key::replicated_blocks(key);
            *size.purged_namespace.get_or_insert(0) += 1;
        }
    }
    PurgeKeysRequest {
        deleted_keys: vec![DeletedKeys { keys, ..DeletedKeys::default() }],
        bucket_purge_keys_size: sizes.into_values().collect(),
        ..PurgeKeysRequest::default()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use hdds_proto::block::DeleteScmBlockResult;
    use om_core::cache::{Applied, Change};
    use om_core::{Agreed, At, TableCache};
    use om_proto::SnapshotInfo;
    use ozone_db::{Batch, Durability, MemoryStore, Store};

    use super::*;

    /// A deleted key that was created at `index`.
    fn deleted(bucket: &str, index: u64) -> (Vec<u8>, RepeatedKeyInfo) {
        let object_id = At { term: 1, index }.object_id(0);
        let key = KeyInfo {
            volume_name: "vol".into(),
            bucket_name: bucket.into(),
            key_name: format!("key{index}"),
            object_id: Some(object_id),
            ..KeyInfo::default()
        };
        let row = tables::flat_key("vol", bucket, &format!("{}/{object_id}", key.key_name));
        (row, RepeatedKeyInfo { key_info: vec![key], bucket_id: None })
    }

    fn snapshot(bucket: &str, made: Option<&'static str>) -> (Vec<u8>, SnapshotInfo) {
        let create_transaction_info = made.map(|made| made.as_bytes().into());
        let info = SnapshotInfo { create_transaction_info, ..SnapshotInfo::default() };
        (tables::flat_key("vol", bucket, "snap"), info)
    }

    #[test]
    fn keys_that_a_snapshot_may_have_are_not_reclaimed() {
        let store = MemoryStore::default();
        let mut batch = Batch::default();
        for (row, info) in [snapshot("snapped", Some("2#50")), snapshot("older", None)] {
            batch.put(tables::SNAPSHOT.def.name, row, info.encode_to_vec());
        }
        store.write(batch, Durability::Memory).unwrap();
        let cache = TableCache::new(Arc::new(store));
        let rows =
            [("free", 10), ("older", 90), ("snapped", 40), ("snapped", 60)].map(|(bucket, at)| {
                let (row, info) = deleted(bucket, at);
                Change::new(tables::DELETED.slot, row, Some(info.encode_to_vec().into()))
            });
        cache.apply(Applied { term: 2, index: 100 }, rows.into());
        let agreed = Agreed::default();
        let ns = Namespace::new(&cache, &agreed);
        let found = next_rows(&ns, b"", 10, Duration::ZERO, None).unwrap();
        let names: Vec<_> =
            found.rows.iter().map(|row| row.info.key_info[0].key_name.as_str()).collect();
        assert_eq!(names, ["key10", "key60"]);
        assert_eq!((found.next, found.passed), (None, 2));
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

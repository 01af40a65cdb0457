//! Plans the work of the key deleting service: which rows of the deleted table may be reclaimed.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use om_proto::{
    BucketNameInfo, BucketPurgeKeysSize, DeletedKeys, PurgeKeysRequest, RepeatedKeyInfo,
};
use ozone_db::DbError;

use crate::namespace::Namespace;
use crate::rows::{key, tables};
use crate::rules::conversion;
use crate::rules::snapshots::checkpoints::Needed;

/// The number of blocks at which a request to SCM is full.
const BLOCKS_PER_REQUEST_MAX: usize = 20_000;

/// The maximum number of retained rows that one scan skips. The next round continues after them.
const NEEDED_ROWS_MAX: usize = 200_000;

/// A row of the deleted table.
pub struct Deleted {
    /// The key of the row.
    pub row: String,
    /// The deleted keys.
    pub info: RepeatedKeyInfo,
}

/// Rows to reclaim, and where to look for further ones, if there may be any.
pub struct Found {
    /// The rows, in order.
    pub rows: Vec<Deleted>,
    /// The row at which the next scan starts.
    pub next: Option<Vec<u8>>,
    /// The number of rows that are still needed.
    pub passed: usize,
}

/// The next rows that no snapshot needs, up to the limit of one request. The old blocks of a converted key stay for its readers,
/// and until the newest backup has the new ones.
///
/// # Errors
/// The store failed.
pub fn next_rows(
    ns: &Namespace<'_>,
    start: &[u8],
    limit: usize,
    now: u64,
    grace: Duration,
    backup_index: Option<u64>,
) -> Result<Found, DbError> {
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
                blocks += info.key_info.iter().map(|key| key::blocks(key).count()).sum::<usize>();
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

/// The request that removes rows whose blocks SCM has accepted.
pub fn purge(rows: Vec<Deleted>) -> PurgeKeysRequest {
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

    use om_proto::{KeyInfo, SnapshotInfo};
    use ozone_db::{Batch, Durability, MemoryStore, Store};
    use prost::Message;

    use super::*;
    use crate::At;
    use crate::namespace::cache::TableCache;
    use crate::namespace::cache::{Applied, Change};
    use crate::rows::agreed::Agreed;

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
        let found = next_rows(&ns, b"", 10, 0, Duration::ZERO, None).unwrap();
        let names: Vec<_> =
            found.rows.iter().map(|row| row.info.key_info[0].key_name.as_str()).collect();
        assert_eq!(names, ["key10", "key60"]);
        assert_eq!((found.next, found.passed), (None, 2));
    }
}

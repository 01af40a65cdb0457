//! The attributes that a bucket's root directory had when a snapshot was created.
//!
//! They are part of the bucket's row, whose old values are not recorded. So each snapshot has a copy in `metaTable`, under its id. A
//! snapshot from below [`FeatureLevel::ACCOUNT`] has none, and shows the present attributes.

use std::sync::Arc;

use hdds_proto::hdds::Uuid;
use om_proto::inode::property;
use om_proto::{BucketInfo, DirectoryInfo};
use ozone_db::{CodecError, DbError};
use prost::Message;

use crate::FeatureLevel;
use crate::namespace::Namespace;
use crate::namespace::history::View;
use crate::namespace::layout::Bucket;
use crate::rows::tables::{self, META_SLOT};

fn row(snapshot: Uuid) -> String {
    format!("#ROOT/{}", hdds_proto::convert::uuid(&snapshot))
}

/// Stores the root of a new snapshot.
pub(crate) fn record(ns: &mut Namespace<'_>, bucket: &Bucket, snapshot: Uuid, created: u64) {
    if !ns.has_level(FeatureLevel::ACCOUNT) || !bucket.layout.is_tree() {
        return;
    }
    let attributes = bucket.info.metadata.iter().filter(|pair| property::is_reserved(&pair.key));
    // As in HDFS, the root of a snapshot has the time of its creation.
    let root = DirectoryInfo {
        metadata: attributes.cloned().collect(),
        modification_time: created,
        ..DirectoryInfo::default()
    };
    ns.put_bytes(META_SLOT, row(snapshot), Some(hex::encode(root.encode_to_vec()).into()));
}

/// Removes the root of a purged snapshot.
pub(crate) fn remove(ns: &mut Namespace<'_>, snapshot: Uuid) -> Result<(), DbError> {
    let row = row(snapshot);
    // Below that level, a member of an earlier release may apply this entry too, and would keep the row.
    if ns.has_level(FeatureLevel::ACCOUNT) && ns.get_bytes(META_SLOT, row.as_bytes())?.is_some() {
        ns.put_bytes(META_SLOT, row, None);
    }
    Ok(())
}

/// Returns the bucket's row with the attributes that its root has in a snapshot.
pub(crate) fn of_snapshot(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    snapshot: Option<Uuid>,
) -> Result<Arc<BucketInfo>, DbError> {
    let Some(row) = snapshot.map(row) else { return Ok(bucket.info.clone()) };
    let Some(text) = ns.get_bytes(META_SLOT, row.as_bytes())? else {
        return Ok(bucket.info.clone());
    };
    let root = hex::decode(text).ok().and_then(|it| DirectoryInfo::decode(&*it).ok());
    let root = root.ok_or_else(|| DbError::Codec {
        table: tables::ALL[META_SLOT],
        key: row,
        source: CodecError("the root of the snapshot is corrupt".to_owned()),
    })?;
    Ok(Arc::new(BucketInfo {
        metadata: root.metadata,
        modification_time: Some(root.modification_time),
        ..BucketInfo::clone(&bucket.info)
    }))
}

/// As [`of_snapshot`], for the snapshot that `ns` reads. For the live tables, it is the bucket's own row.
pub(crate) fn of_view(ns: &Namespace<'_>, bucket: &Bucket) -> Result<Arc<BucketInfo>, DbError> {
    let Some(View::History(epoch)) = ns.view() else { return Ok(bucket.info.clone()) };
    let snapshot = ns.cache().snapshots.read()?.id_at_epoch(&bucket.flat_row(""), *epoch);
    of_snapshot(ns, bucket, snapshot)
}

//! The WebHDFS operations that list special directories: snapshots, snapshottable directories and trash roots.

use serde_json::{Value, json};

use super::metadata::status_json;
use crate::exception::Result;
use crate::namespace::{Namespace, Path, SNAPSHOTS_MAX, join};

pub async fn snapshots(namespace: &Namespace, path: &Path) -> Result<Value> {
    let snapshots = (0..).zip(namespace.snapshots(path).await?).map(|(id, entry)| {
        json!({
            "snapshotID": id, "deletionStatus": "ACTIVE", "dirStatus": status_json(namespace, &entry),
            "fullPath": join(&path.text, &format!(".snapshot/{}", entry.name)),
        })
    });
    Ok(json!({"SnapshotList": Vec::from_iter(snapshots)}))
}

pub async fn snapshottable(namespace: &Namespace) -> Result<Value> {
    let directories = namespace.snapshottable_listing().await?.into_iter().map(|directory| {
        json!({
            "dirStatus": status_json(namespace, &directory.entry), "parentFullPath": directory.parent,
            "snapshotNumber": directory.snapshots, "snapshotQuota": SNAPSHOTS_MAX,
        })
    });
    Ok(json!({"SnapshottableDirectoryList": Vec::from_iter(directories)}))
}

pub async fn trash_roots(namespace: &Namespace, of_all_users: bool) -> Result<Value> {
    let roots = namespace.trash_roots(of_all_users).await?.into_iter().map(|(path, entry)| {
        json!({
            "path": path, "isdir": true, "length": 0, "blocksize": 0, "block_replication": 0, "owner": entry.owner, "group": entry.group,
            "permission": format!("{:o}", entry.mode), "modification_time": entry.modification_time, "access_time": entry.access_time,
        })
    });
    Ok(json!({"Paths": Vec::from_iter(roots)}))
}

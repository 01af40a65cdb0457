//! `SetSnapshotProperty`: stores the snapshot sizes and deep-clean flags that Java Ozone's deleting
//! services log in each run. Clients do not send it.

use std::collections::BTreeMap;

use om_proto::{OmRequest, SetSnapshotPropertyRequest, SnapshotInfo, Status};

use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;

/// Applies all snapshot property updates in a request.
pub(crate) fn apply(request: &mut OmRequest, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    let first = request.set_snapshot_property_request.take().map(|body| *body);
    let others = std::mem::take(&mut request.set_snapshot_property_requests);
    let mut changed: BTreeMap<String, SnapshotInfo> = BTreeMap::new();
    for wanted in first.into_iter().chain(others) {
        let row = wanted.snapshot_key.clone().unwrap_or_default();
        if changed.contains_key(&row) {
            let message = format!("Snapshot with snapshot key: {row} added multiple times");
            return Err(Failure::new(Status::InvalidRequest, message));
        }
        let Some(mut snapshot) = ns.get(&tables::SNAPSHOT, row.as_bytes())? else {
            let message = format!("Snapshot: '{row}' does not exist in snapshot table.");
            return Err(Failure::new(Status::FileNotFound, message));
        };
        change(&mut snapshot, &wanted);
        changed.insert(row, snapshot);
    }
    if changed.is_empty() {
        return Err(Failure::new(Status::FileNotFound, "The request names no snapshot"));
    }
    for (row, snapshot) in changed {
        ns.put(&tables::SNAPSHOT, row.into_bytes(), &snapshot);
    }
    Ok(())
}

fn change(snapshot: &mut SnapshotInfo, wanted: &SetSnapshotPropertyRequest) {
    if wanted.deep_cleaned_deleted_dir.is_some() {
        snapshot.deep_cleaned_deleted_dir = wanted.deep_cleaned_deleted_dir;
    }
    if wanted.deep_cleaned_deleted_key.is_some() {
        snapshot.deep_clean = wanted.deep_cleaned_deleted_key;
    }
    if let Some(size) = &wanted.snapshot_size {
        snapshot.exclusive_size = Some(size.exclusive_size());
        snapshot.exclusive_replicated_size = Some(size.exclusive_replicated_size());
    }
    if let Some(size) = &wanted.snapshot_size_delta_from_dir_deep_cleaning {
        snapshot.exclusive_size_delta_from_dir_deep_cleaning = Some(size.exclusive_size());
        snapshot.exclusive_replicated_size_delta_from_dir_deep_cleaning =
            Some(size.exclusive_replicated_size());
    }
}

//! `ListSnapshot`: the snapshots of a bucket, by name.

use std::ops::ControlFlow;

use om_proto::{ListSnapshotRequest, ListSnapshotResponse, OmResponse};

use super::{Right, bucket_of};
use crate::command::{Caller, Read};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rows::tables;

pub(crate) fn read(
    body: &ListSnapshotRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    let bucket = bucket_of((body.volume_name(), body.bucket_name()), Right::List, ns, caller)?;
    let max = usize::try_from(body.max_list_result()).unwrap_or(0).min(caller.rules.list_rows_max);
    let prefix = bucket.flat_row(body.prefix());
    let after = bucket.flat_row(body.prev_snapshot());
    let (mut listed, mut broken) = (ListSnapshotResponse::default(), None);
    ns.scan_prefix(tables::SNAPSHOT.slot, &prefix, Some(&after), &mut |row, value| {
        if row == after {
            return ControlFlow::Continue(());
        }
        if listed.snapshot_info.len() >= max {
            // Setting `last_snapshot` signals that another page follows.
            listed.last_snapshot = listed.snapshot_info.last().and_then(|last| last.name.clone());
            return ControlFlow::Break(());
        }
        match tables::SNAPSHOT.decode(row, value.to_vec().into()) {
            Ok(snapshot) => listed.snapshot_info.push(snapshot),
            Err(error) => {
                broken = Some(error);
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    })?;
    if let Some(error) = broken {
        return Err(error.into());
    }
    reply.list_snapshot_response = Some(Box::new(listed));
    Ok(Read::Reply)
}

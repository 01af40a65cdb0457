//! `GetSnapshotInfo`: one snapshot by its name, with what deleting it would free now.

use om_proto::{OmResponse, SnapshotInfoRequest, SnapshotInfoResponse};

use super::{Right, bucket_of};
use crate::command::{Caller, Read};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rules::snapshots::{self, purge};

/// The most changes scanned to compute a snapshot's exclusive size. Beyond that, the size stored by
/// the background service is returned, with a message that says so.
const CHANGES_MAX: usize = 20_000;

pub(crate) fn read(
    body: &SnapshotInfoRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    reply: &mut OmResponse,
) -> Result<Read, Failure> {
    let bucket = bucket_of((body.volume_name(), body.bucket_name()), Right::Read, ns, caller)?;
    let mut info = snapshots::find(ns, &bucket, body.snapshot_name())?;
    if snapshots::state_of(ns, &bucket)?.is_some_and(|state| !state.is_migrating) {
        if let Some(size) =
            purge::exclusive_size(ns, &bucket, snapshots::epoch_of(&info), CHANGES_MAX)?
        {
            (info.exclusive_size, info.exclusive_replicated_size) =
                (size.exclusive_size, size.exclusive_replicated_size);
            info.exclusive_size_delta_from_dir_deep_cleaning = Some(0);
            info.exclusive_replicated_size_delta_from_dir_deep_cleaning = Some(0);
        } else {
            reply.message = Some(om_proto::snapshot::SIZE_OUTDATED.to_owned());
        }
    }
    reply.snapshot_info_response =
        Some(Box::new(SnapshotInfoResponse { snapshot_info: Some(info) }));
    Ok(Read::Reply)
}

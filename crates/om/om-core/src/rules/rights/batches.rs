//! Requests with many keys: each key is authorized on its own, and the response names those that were denied.

use om_proto::{DeleteKeyArgs, DeleteKeysRequest, DeleteVersionsRequest, RenameKeysArgs, Status};
use s3_authz::Action;

use super::Right;
use super::gate::Gate;
use super::needs::{Need, Purpose, on_name};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::Leaf;
use crate::rules::caller::Caller;

fn is_denied(gate: &Gate<'_>, need: &Need<'_>) -> Result<bool, Failure> {
    match gate.pass(need) {
        Ok(()) => Ok(false),
        Err(Failure::Rejected(_)) => Ok(true),
        Err(failure) => Err(failure),
    }
}

/// The keys of a batch that the caller may not delete (`OMKeysDeleteRequest`). Absent keys can be among them: they may exist by the
/// time the batch is applied.
///
/// # Errors
/// The bucket does not exist, or the store failed.
pub fn denied_keys(
    args: &DeleteKeyArgs,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Vec<String>, Failure> {
    let Some(gate) = Gate::with_modes(ns, caller) else { return Ok(Vec::new()) };
    let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
    let mut denied = Vec::new();
    for key in args.keys.iter().filter(|_| gate.checks_acls || caller.rules.checks_modes(&bucket)) {
        // A directory is deleted with everything below it.
        let whole = bucket.layout.is_tree()
            && matches!(bucket.walk(ns, &bucket.key_name(key), false)?.leaf, Leaf::Folder(_));
        let need = on_name(&args.volume_name, &args.bucket_name, key, Right::Delete);
        if is_denied(&gate, &Need { whole, purpose: Purpose::Deleting, ..need })? {
            denied.push(key.clone());
        }
    }
    Ok(denied)
}

/// Rejects a prepared batch of S3 in which an absent key is denied. Apply skips denied keys only if they exist, and would leave a
/// delete marker.
pub(super) fn check_markers(
    request: &DeleteKeysRequest,
    ns: &Namespace<'_>,
) -> Result<(), Failure> {
    let Some(args) = request.delete_keys.as_ref().filter(|_| request.leave_markers()) else {
        return Ok(());
    };
    for key in &request.denied {
        let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
        if matches!(bucket.walk(ns, &bucket.key_name(key), false)?.leaf, Leaf::Free) {
            let message = format!("Permission to delete the key {key} is denied");
            return Err(Failure::new(Status::PermissionDenied, message));
        }
    }
    Ok(())
}

/// Positions of the versions that the caller may not delete. The request still names the bucket as the client did.
///
/// # Errors
/// The store failed.
pub fn denied_versions(
    request: &DeleteVersionsRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Vec<u32>, Failure> {
    let Some(gate) = Gate::with_modes(ns, caller) else { return Ok(Vec::new()) };
    let mut denied = Vec::new();
    for (at, version) in (0..).zip(&request.versions) {
        let need = on_name(&request.volume_name, &request.bucket_name, &version.key, Right::Delete);
        let need = Need {
            purpose: Purpose::Deleting,
            version: Some(&version.version_id),
            ..need.with_action(Action::DeleteObjectVersion)
        };
        if is_denied(&gate, &need)?
            || request.bypass_governance()
                && is_denied(&gate, &need.not_denied(Action::BypassGovernanceRetention))?
        {
            denied.push(at);
        }
    }
    Ok(denied)
}

/// Positions of the pairs of a batch that the caller may not rename.
///
/// # Errors
/// The store failed.
pub fn denied_renames(
    args: &RenameKeysArgs,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Vec<u32>, Failure> {
    let Some(gate) = Gate::with_modes(ns, caller) else { return Ok(Vec::new()) };
    let (volume, bucket) = (&args.volume_name, &args.bucket_name);
    let mut denied = Vec::new();
    for (at, pair) in (0..).zip(&args.rename_keys_map) {
        let from = on_name(volume, bucket, &pair.from_key_name, Right::Delete);
        let from = Need { purpose: Purpose::Renaming, ..from };
        let to = on_name(volume, bucket, &pair.to_key_name, Right::Create).name_only();
        let to = Need { moved_from: Some(&pair.from_key_name), ..to };
        if is_denied(&gate, &from)? || is_denied(&gate, &to)? {
            denied.push(at);
        }
    }
    Ok(denied)
}

//! What has to wait until an upgrade is finalized: rows that the older Java Ozone Manager, to which the
//! directory may still go back, could not read (`RequestFeatureValidator`, `OMLayoutFeatureAspect`).

use om_core::OmError;
use om_proto::{BucketLayoutProto, KeyArgs, OmRequest, Status, Type};

/// Layout versions that brought a feature (`OMLayoutFeature`).
const ERASURE_CODING: u32 = 1;
const BUCKET_LAYOUTS: u32 = 2;
const TENANTS: u32 = 3;
const LEASES: u32 = 7;

/// Refuses what a directory of the version `layout` does not know yet. New buckets get the layout that
/// it knows.
///
/// # Errors
/// NOT_SUPPORTED_OPERATION_PRIOR_FINALIZATION.
pub(super) fn check(request: &mut OmRequest, layout: u32) -> Result<(), OmError> {
    if layout < ERASURE_CODING && is_erasure_coded(request) {
        return Err(refusal("Erasure Coded Storage", "an Erasure Coded replication type"));
    }
    if layout < BUCKET_LAYOUTS
        && let Some(create) = &mut request.create_bucket_request
    {
        let legacy = i32::from(BucketLayoutProto::Legacy);
        if *create.bucket_info.bucket_layout.get_or_insert(legacy) != legacy {
            return Err(refusal("Bucket Layout", "a non LEGACY bucket type"));
        }
    }
    if layout < TENANTS && om_core::command::tenant::is_write(request.cmd_type()) {
        return Err(refusal("Multi-Tenancy", "a tenant"));
    }
    if layout < LEASES {
        if let Some(commit) = &request.commit_key_request {
            if commit.hsync() {
                return Err(refusal("hsync", "an hsync field"));
            }
            if commit.recovery() {
                return Err(refusal("HBase", "an recovery field"));
            }
        }
        if request.cmd_type == i32::from(Type::RecoverLease) {
            let message = format!(
                "Operation OMRecoverLeaseRequest.preExecute(..) cannot be invoked before finalization. It \
                 belongs to the layout feature HBASE_SUPPORT, whose layout version is {LEASES}. Current \
                 Layout version is {layout}"
            );
            return Err(OmError::new(Status::NotSupportedOperationPriorFinalization, message));
        }
    }
    Ok(())
}

fn refusal(feature: &str, found: &str) -> OmError {
    let message = format!(
        "Cluster does not have the {feature} support feature finalized yet, but the request contains \
         {found}. Rejecting the request, please finalize the cluster upgrade and then try again."
    );
    OmError::new(Status::NotSupportedOperationPriorFinalization, message)
}

fn is_erasure_coded(request: &OmRequest) -> bool {
    let keys: [Option<&KeyArgs>; 8] = [
        request.create_key_request.as_ref().map(|body| &body.key_args),
        request.create_file_request.as_ref().map(|body| &body.key_args),
        request.create_directory_request.as_ref().map(|body| &body.key_args),
        request.allocate_block_request.as_ref().map(|body| &body.key_args),
        request.commit_key_request.as_ref().map(|body| &body.key_args),
        request.initiate_multi_part_upload_request.as_ref().map(|body| &body.key_args),
        request.commit_multi_part_upload_request.as_ref().map(|body| &body.key_args),
        request.complete_multi_part_upload_request.as_ref().map(|body| &body.key_args),
    ];
    let created = request.create_bucket_request.as_ref();
    let changed = request.set_bucket_property_request.as_ref();
    let buckets = [
        created.and_then(|body| body.bucket_info.default_replication_config.as_ref()),
        changed.and_then(|body| body.bucket_args.as_ref()?.default_replication_config.as_ref()),
    ];
    keys.into_iter().flatten().any(|key| key.ec_replication_config.is_some())
        || buckets.into_iter().flatten().any(|config| config.ec_replication_config.is_some())
}

#[cfg(test)]
mod tests {
    use om_proto::{CommitKeyRequest, CreateBucketRequest};

    use super::*;

    #[test]
    fn before_an_upgrade_is_finalized_nothing_is_written_that_the_old_version_cannot_read() {
        let bucket = |layout: Option<BucketLayoutProto>| {
            let mut create = CreateBucketRequest::default();
            create.bucket_info.bucket_layout = layout.map(i32::from);
            OmRequest { create_bucket_request: Some(Box::new(create)), ..OmRequest::default() }
        };
        let mut tree = bucket(Some(BucketLayoutProto::FileSystemOptimized));
        let refused = check(&mut tree, 1).unwrap_err();
        assert_eq!(refused.status, Status::NotSupportedOperationPriorFinalization);
        check(&mut tree, 2).unwrap();
        let mut any = bucket(None);
        check(&mut any, 2).unwrap();
        assert_eq!(any, bucket(None));
        check(&mut any, 0).unwrap();
        assert_eq!(any, bucket(Some(BucketLayoutProto::Legacy)));

        let commit = CommitKeyRequest { hsync: Some(true), ..CommitKeyRequest::default() };
        let mut hsync =
            OmRequest { commit_key_request: Some(Box::new(commit)), ..OmRequest::default() };
        check(&mut hsync, 6).unwrap_err();
        check(&mut hsync, 7).unwrap();
        let commit = hsync.commit_key_request.as_mut().unwrap();
        (commit.hsync, commit.key_args.ec_replication_config) = (None, Some(Default::default()));
        check(&mut hsync, 0).unwrap_err();
        check(&mut hsync, 1).unwrap();
    }
}

//! What has to wait until an upgrade is finalized: rows that the older Java Ozone Manager, to which the
//! directory may still go back, could not read (`RequestFeatureValidator`, `OMLayoutFeatureAspect`).

use om_core::OmError;
use om_core::request_type::{self, LayoutFeature};
use om_proto::{BucketLayoutProto, OmRequest, Status, Type};

use super::finalization::FEATURES;

/// Rejects requests that need a newer layout version than `layout`. Before bucket layouts are
/// finalized, new buckets default to LEGACY.
///
/// # Errors
/// NOT_SUPPORTED_OPERATION_PRIOR_FINALIZATION.
pub(super) fn check(request: &mut OmRequest, layout: u32) -> Result<(), OmError> {
    let lacks = |feature: LayoutFeature| layout < feature as u32;
    let since = request_type::of(request.cmd_type()).since;
    if lacks(since) {
        return Err(too_new(request.cmd_type(), since, layout));
    }
    if lacks(LayoutFeature::ErasureCoding) && is_erasure_coded(request) {
        return Err(not_finalized("Erasure Coded Storage", "an Erasure Coded replication type"));
    }
    if lacks(LayoutFeature::BucketLayouts)
        && let Some(create) = &mut request.create_bucket_request
    {
        let legacy = i32::from(BucketLayoutProto::Legacy);
        if *create.bucket_info.bucket_layout.get_or_insert(legacy) != legacy {
            return Err(not_finalized("Bucket Layout", "a non LEGACY bucket type"));
        }
    }
    if lacks(LayoutFeature::HBase)
        && let Some(commit) = &request.commit_key_request
    {
        if commit.hsync() {
            return Err(not_finalized("hsync", "an hsync field"));
        }
        if commit.recovery() {
            return Err(not_finalized("HBase", "an recovery field"));
        }
    }
    Ok(())
}

/// Rejects a type of request that `feature` introduced, in the words of Java Ozone.
fn too_new(kind: Type, feature: LayoutFeature, layout: u32) -> OmError {
    if feature == LayoutFeature::MultiTenancy {
        return not_finalized("Multi-Tenancy", "a tenant");
    }
    let (version, kind) = (feature as usize, kind.as_str_name());
    let message = format!(
        "Operation OM{kind}Request.preExecute(..) cannot be invoked before finalization. It belongs to \
         the layout feature {}, whose layout version is {version}. Current Layout version is {layout}",
        FEATURES[version]
    );
    OmError::new(Status::NotSupportedOperationPriorFinalization, message)
}

fn not_finalized(feature: &str, found: &str) -> OmError {
    let message = format!(
        "Cluster does not have the {feature} support feature finalized yet, but the request contains \
         {found}. Rejecting the request, please finalize the cluster upgrade and then try again."
    );
    OmError::new(Status::NotSupportedOperationPriorFinalization, message)
}

fn is_erasure_coded(request: &OmRequest) -> bool {
    let created = request.create_bucket_request.as_ref();
    let changed = request.set_bucket_property_request.as_ref();
    let buckets = [
        created.and_then(|body| body.bucket_info.default_replication_config.as_ref()),
        changed.and_then(|body| body.bucket_args.as_ref()?.default_replication_config.as_ref()),
    ];
    request_type::replicated_keys(request).any(|key| key.ec_replication_config.is_some())
        || buckets.into_iter().flatten().any(|config| config.ec_replication_config.is_some())
}

#[cfg(test)]
mod tests {
    use om_proto::{CommitKeyRequest, CreateBucketRequest};

    use super::*;

    #[test]
    fn a_type_of_request_is_rejected_below_the_layout_version_that_introduced_it() {
        for (kind, since, feature) in
            [(Type::CreateTenant, 3, "Multi-Tenancy"), (Type::RecoverLease, 7, "HBASE_SUPPORT")]
        {
            let mut request = OmRequest { cmd_type: kind.into(), ..OmRequest::default() };
            let error = check(&mut request, since - 1).unwrap_err();
            assert_eq!(error.status, Status::NotSupportedOperationPriorFinalization);
            assert!(error.message.unwrap().contains(feature), "{kind:?}");
            check(&mut request, since).unwrap();
        }
    }

    #[test]
    fn before_an_upgrade_is_finalized_nothing_is_written_that_the_old_version_cannot_read() {
        let bucket = |layout: Option<BucketLayoutProto>| {
            let mut create = CreateBucketRequest::default();
            create.bucket_info.bucket_layout = layout.map(i32::from);
            OmRequest { create_bucket_request: Some(Box::new(create)), ..OmRequest::default() }
        };
        let mut tree = bucket(Some(BucketLayoutProto::FileSystemOptimized));
        let rejected = check(&mut tree, 1).unwrap_err();
        assert_eq!(rejected.status, Status::NotSupportedOperationPriorFinalization);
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

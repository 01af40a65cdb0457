//! Which buckets have keys to convert, and the checks of a new job.

use std::ops::ControlFlow;

use hdds_proto::hdds::KeyValue;
use hdds_types::{EcCodec, ReplicationConfig};
use memchr::memmem::Finder;
use om_proto::conversion::{Job, PROPERTY};
use om_proto::{BucketArgs, BucketInfo, Status};
use prost::Message;
use s3_lifecycle::{DAY, Rules};

use super::Selection;
use crate::error::{Failure, OmError};
use crate::namespace::Namespace;
use crate::rows::{replication, tables};
use crate::rules::lifecycle::{self, LifecycleBucket};

/// A reason to convert keys of a bucket.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Work {
    /// An unfinished conversion job, with its bandwidth limit in bytes per second.
    Job(Selection, u64),
    /// Lifecycle rules with transitions.
    Transitions(LifecycleBucket),
}

/// The latest job of a bucket.
pub fn job_of(info: &BucketInfo) -> Option<Job> {
    Job::parse(info.metadata.iter().find(|pair| pair.key == PROPERTY)?.value())
}

/// Changes the conversion job of a bucket, provided that its start time is `started`.
pub(super) fn update(info: &mut BucketInfo, started: u64, change: impl FnOnce(&mut Job)) {
    let Some(mut job) = job_of(info).filter(|job| job.started == started) else { return };
    change(&mut job);
    info.metadata.retain(|pair| pair.key != PROPERTY);
    info.metadata.push(KeyValue { key: PROPERTY.to_owned(), value: Some(job.to_text()) });
}

fn target(job: &Job) -> Result<ReplicationConfig, OmError> {
    let target = job.target().filter(|target| match target {
        ReplicationConfig::Ec(ec) => ec.codec == EcCodec::Rs,
        ReplicationConfig::Ratis(_) => true,
        ReplicationConfig::StandAlone(_) => false,
    });
    let target = target.ok_or_else(|| {
        let message =
            format!("Cannot convert keys to {}: use RATIS, or EC with rs", job.replication);
        OmError::new(Status::InvalidRequest, message)
    })?;
    replication::check_allowed(target).map(|()| target)
}

/// Checks the job that a request sets, if any, and gives it its start time.
///
/// # Errors
/// INVALID_REQUEST, NOT_SUPPORTED_OPERATION; the store failed.
pub(crate) fn prepare(args: &mut BucketArgs, ns: &Namespace<'_>, now: u64) -> Result<(), Failure> {
    let is_job = |pair: &&mut KeyValue| pair.key == PROPERTY && !pair.value().is_empty();
    for pair in args.metadata.iter_mut().filter(is_job) {
        let malformed = || Failure::new(Status::InvalidRequest, format!("{PROPERTY} is malformed"));
        let given = Job::parse(pair.value()).ok_or_else(malformed)?;
        let mut job = Job::new(target(&given)?, given.prefix, given.bandwidth);
        let bucket = ns.bucket_row(&args.volume_name, &args.bucket_name)?;
        let unsupported = |cause: &str| {
            let message = format!("Cannot convert the keys of {}: {cause}", args.bucket_name);
            Err(Failure::new(Status::NotSupportedOperation, message))
        };
        if !ns.has_object_model() {
            return unsupported(
                "an Ozone Manager runs an older version, or the upgrade is not finalized",
            );
        }
        if bucket.is_version_enabled {
            return unsupported("the bucket has Ozone's block versioning");
        }
        job.started = now.max(job_of(&bucket).map_or(0, |last| last.started.saturating_add(1)));
        pair.value = Some(job.to_text());
    }
    Ok(())
}

/// The unfinished conversion jobs and lifecycle transitions of all buckets.
///
/// # Errors
/// The store failed.
pub fn work(ns: &Namespace<'_>) -> Result<Vec<Work>, Failure> {
    let mut found = Vec::new();
    let named = Finder::new(PROPERTY);
    ns.scan_prefix(tables::BUCKET.slot, b"/", None, &mut |_, value| {
        let info = named.find(value).and_then(|_| BucketInfo::decode(value).ok());
        if let Some(info) = info.filter(|info| info.source_bucket.is_none())
            && let Some(job) = job_of(&info).filter(|job| job.started > 0 && job.finished.is_none())
            && let Ok(target) = target(&job)
        {
            let (volume, bucket) = (info.volume_name, info.bucket_name);
            let (prefix, started) = (job.prefix, job.started);
            found.push(Work::Job(
                Selection { volume, bucket, target, prefix, started },
                job.bandwidth,
            ));
        }
        ControlFlow::Continue(())
    })?;
    let has_transitions = |governed: &LifecycleBucket| {
        Rules::read(&governed.rules, DAY).is_ok_and(|rules| rules.has_transitions())
    };
    found
        .extend(lifecycle::buckets(ns)?.into_iter().filter(has_transitions).map(Work::Transitions));
    Ok(found)
}

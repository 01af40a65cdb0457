//! Expires objects and aborts multipart uploads according to lifecycle rules.
//!
//! Rules count in whole days, so each bucket is scanned once a day, and again when its rules or the
//! leader change.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use om_core::lifecycle::{self, LifecycleBucket};
use om_proto::{DeleteVersionsRequest, ExpiredVersion, OmRequest, Type};
use ozone_reconfig::Rounds;
use s3_lifecycle::Rules;
use tokio_util::sync::CancellationToken;

use super::reconcile::reconcile;
use super::{Context, Stopped};

/// How many times per day the service checks for a new day or changed rules.
const LOOKS_A_DAY: u32 = 1440;
const LOOK_MIN: Duration = Duration::from_millis(500);
/// The maximum number of versions that one request expires.
const BATCH: usize = 1000;

/// How often the rules of all buckets are read.
pub(super) fn look_interval(day: Duration) -> Duration {
    (day / LOOKS_A_DAY).max(LOOK_MIN)
}

/// Applies lifecycle rules on the leader, until `stop` is cancelled.
pub async fn run(context: Context, stop: CancellationToken) {
    let day = context.settings.lifecycle_day;
    let mut scanned = Scanned::default();
    let mut rounds = Rounds::every(look_interval(day));
    while context.next_round(&mut rounds, &stop).await {
        match stop.run_until_cancelled(scan_due(&context, &mut scanned)).await {
            None | Some(Ok(()) | Err(Stopped::TimeInDoubt)) => {}
            Some(Err(error)) => {
                tracing::warn!(%error, "failed to apply lifecycle rules; will retry")
            }
        }
    }
}

/// The buckets that were scanned in one term and on one day, with the rules that they had.
#[derive(Default)]
struct Scanned {
    term_and_day: (u64, u64),
    buckets: HashMap<LifecycleBucket, ()>,
}

/// The same time expires an object and dates its delete marker, so it must be neither late nor early.
fn certain_time(context: &Context) -> Result<u64, Stopped> {
    context.now().certain_ms().ok_or(Stopped::TimeInDoubt)
}

async fn scan_due(context: &Context, scanned: &mut Scanned) -> Result<(), Stopped> {
    let day = u64::try_from(context.settings.lifecycle_day.as_millis()).unwrap_or(u64::MAX).max(1);
    let term_and_day = (context.raft.term(), certain_time(context)? / day);
    if scanned.term_and_day != term_and_day {
        *scanned = Scanned { term_and_day, buckets: HashMap::new() };
    }
    let governed = context.tables.plan(|ns| Ok(lifecycle::buckets(ns))).await??;
    for bucket in reconcile(&mut scanned.buckets, governed).await? {
        match round(context, &bucket, day).await {
            Ok(0) => {}
            Ok(count) => {
                tracing::info!(bucket = %bucket.bucket, count, "lifecycle rules expired objects");
            }
            // The other buckets would fail too.
            Err(error) if matches!(error, Stopped::TimeInDoubt) || !context.may_work() => {
                return Err(error);
            }
            Err(error) => {
                tracing::warn!(bucket = %bucket.bucket, %error, "failed to apply lifecycle rules; will retry");
                tokio::task::yield_now().await;
                continue;
            }
        }
        scanned.buckets.insert(bucket, ());
    }
    Ok(())
}

async fn round(context: &Context, governed: &LifecycleBucket, day: u64) -> Result<usize, Stopped> {
    let rules = Rules::read(&governed.rules, day).map_err(|error| {
        Stopped::Rejected(format!("failed to parse the lifecycle configuration: {error}"))
    })?;
    let rules = Arc::new(rules);
    let condition = governed.condition();
    let (mut count, mut next) = (0, None);
    loop {
        let (rules, governed, now) = (rules.clone(), governed.clone(), certain_time(context)?);
        let look = move |ns: &om_core::Namespace<'_>| {
            Ok(lifecycle::page(ns, &governed, &rules, now, next))
        };
        let page = context.tables.plan(look).await?;
        let page = page.map_err(|failure| Stopped::Rejected(failure.into_error().to_string()))?;
        if let Some(deletes) = page.deletes {
            count += deletes.expired.len();
            for expired in deletes.expired.chunks(BATCH) {
                let agreed = Some(condition.clone());
                context.raft.must_write(OmRequest { agreed, ..request(&deletes, expired) }).await?;
            }
        }
        if let Some(aborts) = page.aborts {
            let uploads = aborts.expired_multipart_uploads_per_bucket.iter();
            count += uploads.map(|bucket| bucket.multipart_uploads.len()).sum::<usize>();
            context
                .raft
                .must_write(OmRequest {
                    cmd_type: Type::AbortExpiredMultiPartUploads.into(),
                    multipart_uploads_expired_abort_request: Some(Box::new(aborts)),
                    ..OmRequest::default()
                })
                .await?;
        }
        next = page.next;
        if next.is_none() {
            return Ok(count);
        }
    }
}

fn request(deletes: &DeleteVersionsRequest, expired: &[ExpiredVersion]) -> OmRequest {
    OmRequest {
        cmd_type: Type::DeleteVersions.into(),
        delete_versions_request: Some(Box::new(DeleteVersionsRequest {
            volume_name: deletes.volume_name.clone(),
            bucket_name: deletes.bucket_name.clone(),
            now: deletes.now,
            expired: expired.to_vec(),
            ..DeleteVersionsRequest::default()
        })),
        ..OmRequest::default()
    }
}

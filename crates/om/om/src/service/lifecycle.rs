//! Expires objects and aborts multipart uploads according to lifecycle rules.
//!
//! Rules count in whole days, so each bucket is scanned once a day, and again when its rules or the
//! leader change.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use om_core::lifecycle::{self, LifecycleBucket};
use om_proto::{DeleteVersionsRequest, ExpiredVersion, OmRequest, Type};
use s3_lifecycle::Rules;
use tokio_util::sync::CancellationToken;

use super::{Context, Stopped};
use crate::ids::now_ms;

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
    let mut done: HashMap<(String, String), (u64, String)> = HashMap::new();
    let mut term = 0;
    while context.next_round(look_interval(day), &stop).await {
        let found = context.tables.plan(|ns| Ok(lifecycle::buckets(ns))).await;
        let buckets = match found {
            Ok(Ok(buckets)) => buckets,
            Ok(Err(failure)) => {
                tracing::warn!(error = %failure.into_error(), "failed to apply lifecycle rules; will retry");
                continue;
            }
            Err(error) => {
                tracing::warn!(%error, "failed to apply lifecycle rules; will retry");
                continue;
            }
        };
        let now_leads = context.raft.term();
        if std::mem::replace(&mut term, now_leads) != now_leads {
            done.clear();
        }
        let day = u64::try_from(day.as_millis()).unwrap_or(u64::MAX).max(1);
        let today = now_ms() / day;
        let names = |governed: &LifecycleBucket| (governed.volume.clone(), governed.bucket.clone());
        let governed: Vec<_> = buckets.iter().map(names).collect();
        done.retain(|name, _| governed.contains(name));
        for bucket in buckets {
            let mark = (today, bucket.rules.clone());
            if done.get(&names(&bucket)) == Some(&mark) || stop.is_cancelled() {
                continue;
            }
            match round(&context, &bucket, day).await {
                Ok(0) => {}
                Ok(count) => {
                    tracing::info!(bucket = %bucket.bucket, count, "lifecycle rules expired objects");
                }
                Err(error) => {
                    tracing::warn!(bucket = %bucket.bucket, %error, "failed to apply lifecycle rules; will retry");
                    continue;
                }
            }
            done.insert(names(&bucket), mark);
        }
    }
}

async fn round(context: &Context, governed: &LifecycleBucket, day: u64) -> Result<usize, Stopped> {
    let rules = Rules::read(&governed.rules, day).map_err(|error| {
        Stopped::Rejected(format!("failed to parse the lifecycle configuration: {error}"))
    })?;
    let rules = Arc::new(rules);
    let condition = governed.condition();
    let (mut count, mut next) = (0, None);
    loop {
        let (rules, governed) = (rules.clone(), governed.clone());
        let look = move |ns: &om_core::Namespace<'_>| {
            Ok(lifecycle::page(ns, &governed, &rules, now_ms(), next))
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

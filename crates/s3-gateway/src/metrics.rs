//! Calls by kind and outcome, under the names of Java's gateway (`S3GatewayMetrics`).

use std::time::Duration;

use ozone_metrics::{Rate, Records};

use crate::http::operation::Operation;

/// What Java calls its calls; others have our names.
const NAMES: [(Operation, &str); 24] = [
    (Operation::ListBuckets, "ListS3Buckets"),
    (Operation::CreateBucket, "CreateBucket"),
    (Operation::HeadBucket, "HeadBucket"),
    (Operation::DeleteBucket, "DeleteBucket"),
    (Operation::ListObjects, "GetBucket"),
    (Operation::ListObjectsV2, "GetBucket"),
    (Operation::GetBucketAcl, "GetAcl"),
    (Operation::PutBucketAcl, "PutAcl"),
    (Operation::ListMultipartUploads, "ListMultipartUploads"),
    (Operation::PutObject, "CreateKey"),
    (Operation::GetObject, "GetKey"),
    (Operation::HeadObject, "HeadKey"),
    (Operation::DeleteObject, "DeleteKey"),
    (Operation::CopyObject, "CopyObject"),
    (Operation::CreateMultipartUpload, "InitMultipartUpload"),
    (Operation::UploadPart, "CreateMultipartKey"),
    (Operation::UploadPartCopy, "CreateMultipartKey"),
    (Operation::CompleteMultipartUpload, "CompleteMultipartUpload"),
    (Operation::AbortMultipartUpload, "AbortMultipartUpload"),
    (Operation::ListParts, "ListParts"),
    (Operation::GetObjectTagging, "GetObjectTagging"),
    (Operation::PutObjectTagging, "PutObjectTagging"),
    (Operation::DeleteObjectTagging, "DeleteObjectTagging"),
    (Operation::PutObjectAcl, "PutObjectAcl"),
];

fn name_of(operation: Operation) -> String {
    let known = NAMES.iter().find(|(known, _)| *known == operation);
    known.map_or_else(|| format!("{operation:?}"), |(_, name)| (*name).to_owned())
}

#[derive(Default)]
struct Outcomes {
    succeeded: Rate,
    failed: Rate,
}

/// Counts of one gateway.
pub struct Metrics {
    /// By operation: where it is counted. Some operations share a name.
    places: Vec<usize>,
    outcomes: Vec<(String, Outcomes)>,
}

impl Metrics {
    /// Of all operations.
    pub fn new() -> Self {
        let mut outcomes: Vec<(String, Outcomes)> = Vec::new();
        let place = |operation: &Operation| {
            let name = name_of(*operation);
            let known = outcomes.iter().position(|(known, _)| *known == name);
            known.unwrap_or_else(|| {
                outcomes.push((name, Outcomes::default()));
                outcomes.len() - 1
            })
        };
        let places = Operation::ALL.iter().map(place).collect();
        Self { places, outcomes }
    }

    /// A call has ended. Data may still be on their way to the client.
    pub fn ended(&self, operation: Operation, took: Duration, has_failed: bool) {
        let (_, outcomes) = &self.outcomes[self.places[operation as usize]];
        let rate = if has_failed { &outcomes.failed } else { &outcomes.succeeded };
        rate.took(took);
    }

    /// For the pages.
    pub fn collect(&self, records: &mut Records) {
        let mut record = records.record("S3GatewayMetrics");
        for (name, Outcomes { succeeded, failed }) in &self.outcomes {
            for (outcome, rate) in [("Success", succeeded), ("Failure", failed)] {
                record.counter(&format!("{name}{outcome}"), rate.count());
                record.rate_ns(&format!("{name}{outcome}LatencyNs"), rate);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_counted_under_the_names_that_dashboards_know() {
        let metrics = Metrics::new();
        metrics.ended(Operation::ListObjects, Duration::from_nanos(10), false);
        metrics.ended(Operation::ListObjectsV2, Duration::from_nanos(30), false);
        metrics.ended(Operation::PutBucketCors, Duration::from_nanos(5), true);
        let mut records = Records::new("S3Gateway", "h");
        metrics.collect(&mut records);
        let text = ozone_metrics::text(records);
        for (name, value) in [
            ("s3_gateway_metrics_get_bucket_success", "2"),
            ("s3_gateway_metrics_get_bucket_success_latency_ns_avg_time", "20"),
            ("s3_gateway_metrics_put_bucket_cors_failure", "1"),
            ("s3_gateway_metrics_put_bucket_cors_success", "0"),
        ] {
            let line = text.lines().find(|line| line.starts_with(&format!("{name}{{")));
            let line = line.unwrap_or_else(|| panic!("{name} is missing:\n{text}"));
            assert_eq!(line.rsplit(' ').next().unwrap().trim_end_matches(".0"), value, "{line}");
        }
    }
}

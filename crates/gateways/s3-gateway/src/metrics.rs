//! Request metrics by operation and outcome, under the names of Java Ozone's gateway
//! (`S3GatewayMetrics`).

use std::time::Duration;

use ozone_metrics::{Counter, Records, Timer};

use crate::http::operation::Operation;

/// Java Ozone's metric names for operations. Other operations use their S3 API name.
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
    succeeded: Timer,
    failed: Timer,
}

/// The metrics of one kind of data transfer: gets, puts or copies.
#[derive(Default)]
pub struct Transfers {
    /// The plaintext bytes transferred. Writes are counted at commit, and reads as they are sent.
    pub bytes: Counter,
    /// The time to look up or open the key, before any data move.
    pub metadata: Timer,
}

/// The request and transfer metrics of one gateway.
pub struct Metrics {
    /// For each operation, its index in `outcomes`. Operations with the same metric name share an
    /// index.
    slots: Vec<usize>,
    outcomes: Vec<(String, Outcomes)>,
    pub gets: Transfers,
    pub puts: Transfers,
    pub copies: Transfers,
    /// The number of objects and common prefixes that listings have returned.
    pub listed_keys: Counter,
}

impl Metrics {
    /// Creates zeroed metrics for all operations.
    pub fn new() -> Self {
        let mut outcomes: Vec<(String, Outcomes)> = Vec::new();
        let slot = |operation: &Operation| {
            let name = name_of(*operation);
            let known = outcomes.iter().position(|(known, _)| *known == name);
            known.unwrap_or_else(|| {
                outcomes.push((name, Outcomes::default()));
                outcomes.len() - 1
            })
        };
        let slots = Operation::ALL.iter().map(slot).collect();
        let (gets, puts, copies, listed_keys) = Default::default();
        Self { slots, outcomes, gets, puts, copies, listed_keys }
    }

    /// Records the latency and outcome of a request whose handler has returned. The response body
    /// may still be streaming.
    pub fn ended(&self, operation: Operation, took: Duration, has_failed: bool) {
        let (_, outcomes) = &self.outcomes[self.slots[operation as usize]];
        let timer = if has_failed { &outcomes.failed } else { &outcomes.succeeded };
        timer.took(took);
    }

    /// Adds the current values to `records`, for the metrics endpoints of the admin HTTP server.
    pub fn collect(&self, records: &mut Records) {
        let mut record = records.record("S3GatewayMetrics");
        for (name, Outcomes { succeeded, failed }) in &self.outcomes {
            for (outcome, timer) in [("Success", succeeded), ("Failure", failed)] {
                let summary = timer.summary();
                record.counter(&format!("{name}{outcome}"), summary.count);
                record.percentiles_ns(&format!("{name}{outcome}LatencyNs"), &summary);
            }
        }
        for (bytes, metadata, transfers) in [
            ("GetKeySuccessLength", "GetKeyMetadataLatencyNs", &self.gets),
            ("PutKeySuccessLength", "PutKeyMetadataLatencyNs", &self.puts),
            ("CopyObjectSuccessLength", "CopyKeyMetadataLatencyNs", &self.copies),
        ] {
            record.counter(bytes, transfers.bytes.get());
            record.percentiles_ns(metadata, &transfers.metadata.summary());
        }
        record.counter("ListKeyCount", self.listed_keys.get());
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

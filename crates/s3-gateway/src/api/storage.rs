//! Storage classes: how the data of an object are replicated, as Java's gateway has them.
//!
//! ```text
//!  STANDARD  three replicas      REDUCED_REDUNDANCY  one      STANDARD_IA  erasure coded
//! ```

use hdds_types::{ReplicationConfig, ReplicationFactor};
use http::HeaderMap;
use s3s::dto::StorageClass;
use s3s::{S3Error, S3ErrorCode, S3Result};

/// Names the erasure coding of `STANDARD_IA`.
const EC_HEADER: &str = "x-amz-meta-storage-config";
const EC_DEFAULT: &str = "rs-3-2-1024k";

/// The replication that a request asks for; else what the gateway is set to, or `None`: the bucket decides.
///
/// # Errors
/// There is no such class or erasure coding.
pub fn of_request(
    headers: &HeaderMap,
    configured: Option<ReplicationConfig>,
) -> S3Result<Option<ReplicationConfig>> {
    let given = headers.get("x-amz-storage-class").map(|class| class.to_str().unwrap_or("?"));
    match given.filter(|class| !class.is_empty()) {
        None => Ok(configured),
        Some(StorageClass::STANDARD) => {
            Ok(Some(ReplicationConfig::Ratis(ReplicationFactor::Three)))
        }
        Some(StorageClass::REDUCED_REDUNDANCY) => {
            Ok(Some(ReplicationConfig::Ratis(ReplicationFactor::One)))
        }
        Some(StorageClass::STANDARD_IA) => {
            let config = headers.get(EC_HEADER).map(|text| text.to_str().unwrap_or("?"));
            let config = config.filter(|text| !text.is_empty()).unwrap_or(EC_DEFAULT);
            ReplicationConfig::parse("EC", config).map(Some).map_err(|error| {
                let text = format!("invalid {EC_HEADER}: {error}");
                S3Error::with_message(S3ErrorCode::InvalidArgument, text)
            })
        }
        Some(other) => {
            let text = format!(
                "the storage class must be STANDARD, STANDARD_IA or REDUCED_REDUNDANCY, got {other}"
            );
            Err(S3Error::with_message(S3ErrorCode::InvalidStorageClass, text))
        }
    }
}

/// The class of an object.
pub fn class(replication: Option<ReplicationConfig>) -> &'static str {
    match replication {
        Some(ReplicationConfig::Ec(_)) => StorageClass::STANDARD_IA,
        Some(
            ReplicationConfig::StandAlone(_) | ReplicationConfig::Ratis(ReplicationFactor::One),
        ) => StorageClass::REDUCED_REDUNDANCY,
        Some(ReplicationConfig::Ratis(ReplicationFactor::Three)) | None => StorageClass::STANDARD,
    }
}

/// The same in the head of an answer, which leaves the usual one out.
pub fn told(replication: Option<ReplicationConfig>) -> Option<StorageClass> {
    let class = class(replication);
    (class != StorageClass::STANDARD).then(|| StorageClass::from_static(class))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn asked(class: &'static str) -> S3Result<Option<ReplicationConfig>> {
        let value = HeaderValue::from_static(class);
        let headers =
            HeaderMap::from_iter([(http::HeaderName::from_static("x-amz-storage-class"), value)]);
        of_request(&headers, None)
    }

    #[test]
    fn an_object_has_the_class_that_it_was_written_with() {
        for name in
            [StorageClass::STANDARD, StorageClass::STANDARD_IA, StorageClass::REDUCED_REDUNDANCY]
        {
            assert_eq!(class(asked(name).unwrap()), name);
        }
        assert_eq!(asked("").unwrap(), None);
        assert_eq!(asked("GLACIER").unwrap_err().code(), &S3ErrorCode::InvalidStorageClass);
    }
}

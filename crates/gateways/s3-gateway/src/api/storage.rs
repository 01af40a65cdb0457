//! Maps S3 storage classes to replication configs, as Java Ozone's gateway does.
//!
//! ```text
//!  STANDARD  three replicas      REDUCED_REDUNDANCY  one      STANDARD_IA  erasure coded
//! ```
//! Some clients send `STANDARD` with every upload, so it selects the default replication config,
//! unless that default is erasure coding.

use hdds_types::{ReplicationConfig, ReplicationFactor};
use http::HeaderMap;
use s3s::dto::StorageClass;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Result};

use crate::service::Service;

/// The request header that selects the EC scheme for the storage class `STANDARD_IA`.
const EC_HEADER: &str = "x-amz-meta-storage-config";
const CLASS_HEADER: &str = "x-amz-storage-class";
const EC_DEFAULT: &str = "rs-3-2-1024k";

impl Service {
    /// Returns the replication config for the request's storage class, or else the gateway's
    /// configured one. `None` leaves the choice to the bucket.
    ///
    /// # Errors
    /// The storage class or the EC scheme is invalid.
    pub(crate) async fn replication_of<T>(
        &self,
        request: &S3Request<T>,
        bucket: &str,
    ) -> S3Result<Option<ReplicationConfig>> {
        let configured = self.settings.replication;
        let mut default = configured;
        if default.is_none() && request.headers.contains_key(CLASS_HEADER) {
            // Ignore a failed lookup: the write itself reports a missing bucket.
            default =
                self.bucket_of_request(request, bucket).await.ok().and_then(|it| it.replication);
        }
        let is_ec = |default| matches!(default, ReplicationConfig::Ec(_));
        of_request(
            &request.headers,
            configured,
            default.map_or(self.settings.defaults_to_ec, is_ec),
        )
    }
}

fn of_request(
    headers: &HeaderMap,
    configured: Option<ReplicationConfig>,
    defaults_to_ec: bool,
) -> S3Result<Option<ReplicationConfig>> {
    let given = headers.get(CLASS_HEADER).map(|class| class.to_str().unwrap_or("?"));
    match given.filter(|class| !class.is_empty()) {
        None => Ok(configured),
        Some(StorageClass::STANDARD) if !defaults_to_ec => Ok(configured),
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

/// Returns the S3 storage class that corresponds to a replication config.
pub fn class(replication: Option<ReplicationConfig>) -> &'static str {
    match replication {
        Some(ReplicationConfig::Ec(_)) => StorageClass::STANDARD_IA,
        Some(
            ReplicationConfig::StandAlone(_) | ReplicationConfig::Ratis(ReplicationFactor::One),
        ) => StorageClass::REDUCED_REDUNDANCY,
        Some(ReplicationConfig::Ratis(ReplicationFactor::Three)) | None => StorageClass::STANDARD,
    }
}

/// Returns the storage class for the `x-amz-storage-class` response header, which is omitted for
/// `STANDARD`.
pub fn response_header(replication: Option<ReplicationConfig>) -> Option<StorageClass> {
    let class = class(replication);
    (class != StorageClass::STANDARD).then(|| StorageClass::from_static(class))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn headers(class: &'static str) -> HeaderMap {
        let value = HeaderValue::from_static(class);
        HeaderMap::from_iter([(http::HeaderName::from_static(CLASS_HEADER), value)])
    }

    fn asked(class: &'static str) -> S3Result<Option<ReplicationConfig>> {
        of_request(&headers(class), None, false)
    }

    #[test]
    fn standard_is_no_class_unless_that_means_erasure_coding() {
        let standard =
            |configured, is_ec| of_request(&headers("STANDARD"), configured, is_ec).unwrap();
        let one = Some(ReplicationConfig::Ratis(ReplicationFactor::One));
        assert_eq!((standard(one, false), standard(None, false)), (one, None));
        assert_eq!(standard(None, true), Some(ReplicationConfig::DEFAULT));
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

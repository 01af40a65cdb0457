//! Object Lock: versions that cannot be deleted before a retention date or during a legal hold. The
//! OM stores and enforces the locks; this module translates between S3 requests and key properties.

use std::collections::BTreeMap;

use chrono::{DateTime, FixedOffset, SecondsFormat, Utc};
use http::{HeaderMap, HeaderValue};
use om_proto::object_lock::{Configuration, LegalHold, Lock, Mode, Period, Retention};
use om_proto::s3::{OBJECT_LOCK, VERSIONING, VERSIONS_ON};
use ozone_client::key::versions::Changes;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::service::{self, Service};

/// The common prefix of the request headers that set Object Lock on a new version.
pub const HEADERS: &str = "x-amz-object-lock-";
/// The only valid value of `ObjectLockEnabled` in a bucket's configuration.
const ENABLED: &str = "Enabled";
/// The longest default retention in days, as at AWS.
const RETENTION_DAYS_MAX: u32 = 36_500;
const RETENTION_YEARS_MAX: u32 = 100;

fn s3_error(code: S3ErrorCode, text: impl Into<String>) -> S3Error {
    S3Error::with_message(code, text.into())
}

fn malformed(text: &str) -> S3Error {
    s3_error(S3ErrorCode::MalformedXML, text)
}

fn parsed(date: &str) -> S3Result<DateTime<FixedOffset>> {
    DateTime::parse_from_rfc3339(date).map_err(|_| {
        s3_error(
            S3ErrorCode::InvalidArgument,
            format!("the retain-until date must be in ISO 8601 format, got {date:?}"),
        )
    })
}

/// Builds a retention that lasts until `date`, which must be in the future.
fn retention(mode: Mode, date: DateTime<FixedOffset>) -> S3Result<Retention> {
    if date < Utc::now() {
        let text = "the retain-until date must be in the future";
        return Err(s3_error(S3ErrorCode::InvalidArgument, text));
    }
    Ok(Retention::new(mode, date.timestamp_millis().cast_unsigned()))
}

fn lock_in(properties: &BTreeMap<String, String>) -> Lock<'_> {
    Lock::read(|name| properties.get(name).map(String::as_str))
}

fn retain_until_date(retention: Retention) -> Option<String> {
    let date = DateTime::from_timestamp_millis(retention.until.try_into().ok()?)?;
    Some(date.to_rfc3339_opts(SecondsFormat::Millis, true))
}

/// Returns the key properties for the retention and legal hold in the headers of a write.
///
/// # Errors
/// The mode, date or legal hold status is invalid, or only one of mode and date is given.
pub fn of_request(headers: &HeaderMap) -> S3Result<BTreeMap<String, String>> {
    let header = |name: &str| headers.get(format!("{HEADERS}{name}"))?.to_str().ok();
    let mut properties = BTreeMap::new();
    match (header("mode").map(Mode::parse), header("retain-until-date")) {
        (None, None) => {}
        (Some(Some(mode)), Some(until)) => {
            for (name, value) in Retention::properties(Some(retention(mode, parsed(until)?)?)) {
                properties.extend(value.map(|value| (name.to_owned(), value)));
            }
        }
        (Some(None), Some(_)) => {
            let text = "x-amz-object-lock-mode must be GOVERNANCE or COMPLIANCE";
            return Err(s3_error(S3ErrorCode::InvalidArgument, text));
        }
        _ => {
            let text = "x-amz-object-lock-mode and x-amz-object-lock-retain-until-date must be sent together";
            return Err(s3_error(S3ErrorCode::InvalidArgument, text));
        }
    }
    if let Some(status) = header("legal-hold") {
        let Some((name, value)) = LegalHold::parse(status).map(LegalHold::property) else {
            let text = "the legal hold status must be ON or OFF";
            return Err(s3_error(S3ErrorCode::InvalidArgument, text));
        };
        properties.insert(name.to_owned(), value);
    }
    Ok(properties)
}

/// Returns the `x-amz-object-lock-*` response headers for a version with these properties.
pub fn headers(properties: &BTreeMap<String, String>) -> HeaderMap {
    let lock = lock_in(properties);
    let values = [
        ("x-amz-object-lock-mode", lock.retention().map(|it| it.mode.as_str().to_owned())),
        ("x-amz-object-lock-retain-until-date", lock.retention().and_then(retain_until_date)),
        ("x-amz-object-lock-legal-hold", lock.legal_hold().map(|it| it.as_str().to_owned())),
    ];
    let mut headers = HeaderMap::new();
    for (name, value) in values {
        if let Some(value) = value.and_then(|value| HeaderValue::try_from(value).ok()) {
            headers.insert(name, value);
        }
    }
    headers
}

/// Validates an Object Lock configuration, and returns the text to store in the bucket property.
pub(super) fn to_text(configuration: &ObjectLockConfiguration) -> S3Result<String> {
    let enabled = configuration.object_lock_enabled.as_ref().map(ObjectLockEnabled::as_str);
    if enabled != Some(ENABLED) {
        return Err(malformed("ObjectLockEnabled must be Enabled"));
    }
    let retention = configuration.rule.as_ref().and_then(|rule| rule.default_retention.as_ref());
    Ok(Configuration::new(retention.map(default_retention).transpose()?).to_string())
}

fn default_retention(retention: &DefaultRetention) -> S3Result<(Mode, Period)> {
    let mode = retention.mode.as_ref().and_then(|mode| Mode::parse(mode.as_str()));
    let mode = mode.ok_or_else(|| malformed("Mode must be GOVERNANCE or COMPLIANCE"))?;
    let within = |name: &str, count: i32, max: u32| {
        u32::try_from(count).ok().filter(|count| (1..=max).contains(count)).ok_or_else(|| {
            let code = S3ErrorCode::Custom("InvalidRetentionPeriod".into());
            let mut error = s3_error(code, format!("{name} must be from 1 to {max}, got {count}"));
            error.set_status_code(http::StatusCode::BAD_REQUEST);
            error
        })
    };
    let period = match (retention.days, retention.years) {
        (Some(days), None) => Period::Days(within("Days", days, RETENTION_DAYS_MAX)?),
        (None, Some(years)) => Period::Years(within("Years", years, RETENTION_YEARS_MAX)?),
        _ => return Err(malformed("DefaultRetention must have either Days or Years")),
    };
    Ok((mode, period))
}

fn from_text(text: &str) -> ObjectLockConfiguration {
    let retention = Configuration::parse(text).and_then(|stored| stored.default_retention);
    let retention = retention.map(|(mode, period)| DefaultRetention {
        mode: Some(ObjectLockRetentionMode::from_static(mode.as_str())),
        days: if let Period::Days(days) = period { days.try_into().ok() } else { None },
        years: if let Period::Years(years) = period { years.try_into().ok() } else { None },
    });
    ObjectLockConfiguration {
        object_lock_enabled: Some(ObjectLockEnabled::from_static(ENABLED)),
        rule: retention.map(|retention| ObjectLockRule { default_retention: Some(retention) }),
    }
}

/// Returns the properties of a bucket that is created with Object Lock, which also enables
/// versioning.
pub fn of_new_bucket() -> [(String, String); 2] {
    [(VERSIONING, VERSIONS_ON.to_owned()), (OBJECT_LOCK, Configuration::default().to_string())]
        .map(|(name, value)| (name.to_owned(), value))
}

fn missing(is_found: bool, what: &str) -> S3Error {
    if is_found {
        let code = S3ErrorCode::Custom("NoSuchObjectLockConfiguration".into());
        let mut error = s3_error(code, format!("the object has no {what}"));
        error.set_status_code(http::StatusCode::NOT_FOUND);
        error
    } else {
        let text = "Object Lock is not enabled on the bucket";
        s3_error(S3ErrorCode::InvalidRequest, text)
    }
}

impl Service {
    /// Adds the retention and legal hold in the request's headers to the properties of a new
    /// version. Fails if they are requested in a bucket without Object Lock.
    pub(crate) async fn lock_of<T>(
        &self,
        request: &S3Request<T>,
        bucket: &str,
        properties: &mut BTreeMap<String, String>,
    ) -> S3Result<()> {
        let mut lock = of_request(&request.headers)?;
        if !lock.is_empty() {
            let bucket = self.find_bucket(request, bucket).await?;
            if !bucket.metadata.contains_key(OBJECT_LOCK) {
                return Err(missing(false, ""));
            }
            properties.append(&mut lock);
        }
        Ok(())
    }

    pub(crate) async fn put_object_lock_configuration(
        &self,
        request: S3Request<PutObjectLockConfigurationInput>,
    ) -> S3Result<S3Response<PutObjectLockConfigurationOutput>> {
        let input = &request.input;
        let configuration = input.object_lock_configuration.as_ref();
        let text =
            to_text(configuration.ok_or_else(|| malformed("ObjectLockConfiguration is missing"))?)?;
        let bucket = self.find_bucket(&request, &input.bucket).await?;
        if bucket.metadata.get(VERSIONING).map(String::as_str) != Some(VERSIONS_ON) {
            let text = "Object Lock requires versioning to be enabled on the bucket";
            return Err(s3_error(S3ErrorCode::InvalidBucketState, text));
        }
        self.configure(&request, &input.bucket, OBJECT_LOCK, text).await?;
        Ok(S3Response::new(PutObjectLockConfigurationOutput::default()))
    }

    pub(crate) async fn get_object_lock_configuration(
        &self,
        request: S3Request<GetObjectLockConfigurationInput>,
    ) -> S3Result<S3Response<GetObjectLockConfigurationOutput>> {
        let bucket = self.find_bucket(&request, &request.input.bucket).await?;
        let text = bucket.metadata.get(OBJECT_LOCK).ok_or_else(|| {
            let text = "Object Lock is not enabled on the bucket";
            s3_error(S3ErrorCode::ObjectLockConfigurationNotFoundError, text)
        })?;
        let object_lock_configuration = Some(from_text(text));
        Ok(S3Response::new(GetObjectLockConfigurationOutput { object_lock_configuration }))
    }

    async fn lock(
        &self,
        client: &ozone_client::OzoneClient,
        (bucket, key, version): (&str, &str, Option<&str>),
        (properties, bypass_governance): (BTreeMap<String, Option<String>>, bool),
    ) -> S3Result<()> {
        let changes = Changes { properties, bypass_governance, ..Changes::default() };
        let id = version.unwrap_or_default();
        let changed = client.change_key(self.volume(), bucket, key, id, changes).await;
        match changed {
            Ok(_) => Ok(()),
            Err(error) => Err(self.failed_change(client, (bucket, key), version, error).await),
        }
    }

    /// Returns the properties of a version, and whether its bucket has Object Lock enabled.
    async fn locked<T>(
        &self,
        request: &S3Request<T>,
        (bucket, key, version): (&str, &str, Option<&str>),
    ) -> S3Result<(BTreeMap<String, String>, bool)> {
        let client = self.client(request)?;
        let found = self.find_properties(&client, (bucket, key), version).await?;
        let has_lock = lock_in(&found.key.metadata) != Lock::default();
        let can =
            has_lock || self.find_bucket(request, bucket).await?.metadata.contains_key(OBJECT_LOCK);
        Ok((found.key.metadata, can))
    }

    pub(crate) async fn put_object_retention(
        &self,
        request: S3Request<PutObjectRetentionInput>,
    ) -> S3Result<S3Response<PutObjectRetentionOutput>> {
        let client = self.client(&request)?;
        let input = request.input;
        let given = input.retention.unwrap_or_default();
        let mode = given.mode.map(|mode| Mode::parse(mode.as_str()));
        let new = match (mode, &given.retain_until_date) {
            (None, None) => None,
            (Some(Some(mode)), Some(until)) => Some(retention(mode, service::date(until)?)?),
            _ => {
                return Err(malformed(
                    "Retention must have a Mode (GOVERNANCE or COMPLIANCE) and a RetainUntilDate",
                ));
            }
        };
        let properties = Retention::properties(new).map(|(name, value)| (name.to_owned(), value));
        let bypass = input.bypass_governance_retention == Some(true);
        let object_path = (&*input.bucket, &*input.key, input.version_id.as_deref());
        self.lock(&client, object_path, (BTreeMap::from(properties), bypass)).await?;
        Ok(S3Response::new(PutObjectRetentionOutput::default()))
    }

    pub(crate) async fn get_object_retention(
        &self,
        request: S3Request<GetObjectRetentionInput>,
    ) -> S3Result<S3Response<GetObjectRetentionOutput>> {
        let input = &request.input;
        let object_path = (&*input.bucket, &*input.key, input.version_id.as_deref());
        let (properties, can) = self.locked(&request, object_path).await?;
        let stored = lock_in(&properties).retention().ok_or_else(|| missing(can, "lock"))?;
        let until = retain_until_date(stored).unwrap_or_default();
        let until = Timestamp::parse(TimestampFormat::DateTime, &until);
        let retention = ObjectLockRetention {
            mode: Some(ObjectLockRetentionMode::from_static(stored.mode.as_str())),
            retain_until_date: Some(until.map_err(S3Error::internal_error)?),
        };
        Ok(S3Response::new(GetObjectRetentionOutput { retention: Some(retention) }))
    }

    pub(crate) async fn put_object_legal_hold(
        &self,
        request: S3Request<PutObjectLegalHoldInput>,
    ) -> S3Result<S3Response<PutObjectLegalHoldOutput>> {
        let client = self.client(&request)?;
        let input = request.input;
        let status = input.legal_hold.and_then(|hold| hold.status);
        let status = status.and_then(|status| LegalHold::parse(status.as_str()));
        let (name, value) =
            status.ok_or_else(|| malformed("the legal hold status must be ON or OFF"))?.property();
        let properties = [(name.to_owned(), Some(value))];
        let object_path = (&*input.bucket, &*input.key, input.version_id.as_deref());
        self.lock(&client, object_path, (BTreeMap::from(properties), false)).await?;
        Ok(S3Response::new(PutObjectLegalHoldOutput::default()))
    }

    pub(crate) async fn get_object_legal_hold(
        &self,
        request: S3Request<GetObjectLegalHoldInput>,
    ) -> S3Result<S3Response<GetObjectLegalHoldOutput>> {
        let input = &request.input;
        let object_path = (&*input.bucket, &*input.key, input.version_id.as_deref());
        let (properties, can) = self.locked(&request, object_path).await?;
        let status = lock_in(&properties).legal_hold().ok_or_else(|| missing(can, "legal hold"))?;
        let legal_hold = ObjectLockLegalHold {
            status: Some(ObjectLockLegalHoldStatus::from_static(status.as_str())),
        };
        Ok(S3Response::new(GetObjectLegalHoldOutput { legal_hold: Some(legal_hold) }))
    }
}

#[cfg(test)]
mod tests {
    use om_proto::s3::{COMPLIANCE, GOVERNANCE};

    use super::*;

    #[test]
    fn a_lock_is_reported_as_it_was_asked_for() {
        let asked = [
            ("x-amz-object-lock-mode", GOVERNANCE),
            ("x-amz-object-lock-retain-until-date", "2130-01-01T00:00:00.000Z"),
            ("x-amz-object-lock-legal-hold", "ON"),
        ];
        let asked = asked.map(|(name, value)| {
            (http::HeaderName::from_static(name), HeaderValue::from_static(value))
        });
        let asked = HeaderMap::from_iter(asked);
        assert_eq!(headers(&of_request(&asked).unwrap()), asked);
        for name in ["x-amz-object-lock-mode", "x-amz-object-lock-retain-until-date"] {
            let mut half = asked.clone();
            half.remove(name);
            assert!(of_request(&half).is_err(), "{name}");
        }
        for (name, wrong) in [
            ("x-amz-object-lock-mode", "governance"),
            ("x-amz-object-lock-retain-until-date", "2020-01-01T00:00:00Z"),
            ("x-amz-object-lock-retain-until-date", "tomorrow"),
            ("x-amz-object-lock-legal-hold", "on"),
        ] {
            let mut other = asked.clone();
            other.insert(name, HeaderValue::from_static(wrong));
            assert!(of_request(&other).is_err(), "{name}: {wrong}");
        }
    }

    #[test]
    fn what_new_versions_get_is_kept_with_the_bucket() {
        let days = |mode: &str, days: i32| ObjectLockConfiguration {
            object_lock_enabled: Some(ObjectLockEnabled::from_static(ENABLED)),
            rule: Some(ObjectLockRule {
                default_retention: Some(DefaultRetention {
                    days: Some(days),
                    mode: Some(ObjectLockRetentionMode::from(mode.to_owned())),
                    years: None,
                }),
            }),
        };
        let text = to_text(&days(COMPLIANCE, 3)).unwrap();
        assert_eq!(text, "Enabled COMPLIANCE 3 Days");
        assert_eq!(from_text(&text), days(COMPLIANCE, 3));
        assert_eq!(from_text(ENABLED).rule, None);
        assert!(to_text(&days("other", 3)).is_err() && to_text(&days(GOVERNANCE, 0)).is_err());
    }
}

//! Rules by which objects of a bucket go when their time has come. The Ozone Manager obeys them: `s3-lifecycle`.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Utc};
use http::StatusCode;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3_lifecycle::{DAY, Object, PROPERTY, Rule, Rules};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::configuration::{missing, to_text};
use crate::service::{self, Service};

/// The property with the rules as they came.
const AS_GIVEN: &str = "s3.lifecycle";
/// What an id in a header keeps.
const AS_IS: AsciiSet = NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
/// As at AWS.
const RULES_MAX: usize = 1000;
const ID_MAX: usize = 255;

fn refusal(code: S3ErrorCode, text: &str) -> S3Error {
    S3Error::with_message(code, text.to_owned())
}

fn invalid(text: &str) -> S3Error {
    refusal(S3ErrorCode::InvalidArgument, text)
}

fn malformed(text: &str) -> S3Error {
    refusal(S3ErrorCode::MalformedXML, text)
}

fn days(days: Option<i32>) -> S3Result<Option<u64>> {
    let days = days.map(|days| u64::try_from(days).ok().filter(|days| *days > 0));
    match days {
        Some(None) => Err(invalid("days are counted from 1")),
        days => Ok(days.flatten()),
    }
}

fn bytes(size: Option<i64>) -> S3Result<Option<u64>> {
    let size = size.map(u64::try_from).transpose();
    size.map_err(|_| invalid("a size has no sign"))
}

fn midnight(date: &Timestamp) -> S3Result<u64> {
    let date = u64::try_from(service::date(date)?.timestamp_millis()).ok();
    date.filter(|date| date.is_multiple_of(DAY))
        .ok_or_else(|| invalid("a date is a midnight in UTC"))
}

/// The same as the Ozone Manager understands it.
fn rule(given: &LifecycleRule) -> S3Result<Rule> {
    let transitions = given.transitions.iter().flatten();
    for date in transitions.filter_map(|transition| transition.date.as_ref()) {
        midnight(date)?;
    }
    let moves = given.transitions.as_ref().is_some_and(|found| !found.is_empty())
        || given.noncurrent_version_transitions.as_ref().is_some_and(|found| !found.is_empty());
    if moves {
        let text = "there is one storage class: rules can end objects, not move them";
        return Err(refusal(S3ErrorCode::NotImplemented, text));
    }
    let filter = given.filter.clone().unwrap_or_default();
    let conditions = [
        given.prefix.is_some(),
        filter.prefix.is_some(),
        filter.tag.is_some(),
        filter.and.is_some(),
        filter.object_size_greater_than.is_some(),
        filter.object_size_less_than.is_some(),
    ];
    if conditions.iter().filter(|is_there| **is_there).count() > 1 {
        return Err(malformed("several conditions of a filter belong into And"));
    }
    let both = filter.and.unwrap_or_default();
    let tags = both.tags.into_iter().flatten().chain(filter.tag);
    let tags = tags.map(|tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default()));
    let tags: BTreeMap<String, String> = tags.collect();
    let expiration = given.expiration.clone().unwrap_or_default();
    let removes_markers = expiration.expired_object_delete_marker == Some(true);
    let ends = [expiration.days.is_some(), expiration.date.is_some(), removes_markers];
    if ends.iter().filter(|is_there| **is_there).count() > 1 {
        return Err(malformed("an expiration has days, a date, or ends marks of deletion"));
    }
    let uploads = given.abort_incomplete_multipart_upload.as_ref();
    let older = given.noncurrent_version_expiration.clone().unwrap_or_default();
    if older.newer_noncurrent_versions.is_some() && older.noncurrent_days.is_none() {
        return Err(invalid(
            "a rule that keeps some older versions says after how many days the others go",
        ));
    }
    let sizes = both.object_size_greater_than.or(filter.object_size_greater_than);
    let rule = Rule {
        id: given.id.clone().unwrap_or_default(),
        prefix: given.prefix.clone().or(filter.prefix).or(both.prefix).unwrap_or_default(),
        tags,
        larger_than: bytes(sizes)?,
        smaller_than: bytes(both.object_size_less_than.or(filter.object_size_less_than))?,
        expires_after_days: days(expiration.days)?,
        expires_from: expiration.date.as_ref().map(midnight).transpose()?,
        removes_markers,
        versions_expire_after_days: days(older.noncurrent_days)?,
        versions_kept: older.newer_noncurrent_versions.and_then(|kept| usize::try_from(kept).ok()),
        uploads_end_after_days: days(uploads.and_then(|uploads| uploads.days_after_initiation))?,
    };
    let is_narrow =
        !rule.tags.is_empty() || rule.larger_than.is_some() || rule.smaller_than.is_some();
    if is_narrow && (rule.uploads_end_after_days.is_some() || rule.removes_markers) {
        return Err(invalid("uploads and marks of deletion have neither tags nor a size"));
    }
    let ends = [rule.expires_after_days, rule.expires_from, rule.versions_expire_after_days];
    let does_something = ends.iter().any(Option::is_some)
        || rule.removes_markers
        || rule.uploads_end_after_days.is_some();
    if !does_something {
        return Err(malformed("a rule says what is done"));
    }
    Ok(rule)
}

/// Checks rules, names those without a name, and tells those that are on as the Ozone Manager understands them.
fn read(configuration: &mut BucketLifecycleConfiguration) -> S3Result<Rules> {
    let rules = &mut configuration.rules;
    if rules.is_empty() || rules.len() > RULES_MAX {
        return Err(malformed("there are 1 to 1000 rules"));
    }
    let mut ids = BTreeSet::new();
    let mut read = Vec::new();
    for given in rules {
        let id = given.id.get_or_insert_with(|| uuid::Uuid::new_v4().to_string()).clone();
        if id.len() > ID_MAX {
            return Err(invalid("the id of a rule has up to 255 characters"));
        }
        if !ids.insert(id) {
            return Err(invalid("each rule has an id of its own"));
        }
        let understood = rule(given)?;
        match given.status.as_str() {
            ExpirationStatus::ENABLED => read.push(understood),
            ExpirationStatus::DISABLED => {}
            _ => return Err(malformed("a rule is Enabled or Disabled")),
        }
    }
    Ok(Rules { rules: read, day: DAY })
}

/// When an object will go, as its header says it.
fn expiration(
    properties: &BTreeMap<String, String>,
    (name, size, tags): (&str, u64, &BTreeMap<String, String>),
    written: i64,
) -> Option<String> {
    let text = properties.get(PROPERTY).filter(|text| !text.is_empty())?;
    let rules = Rules::read(text, DAY).ok()?;
    let tags: Vec<(&str, &str)> =
        tags.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let (end, id) = rules.expiry(Object { name, size, tags: &tags }, written.cast_unsigned())?;
    let end: DateTime<Utc> = DateTime::from_timestamp_millis(end.cast_signed())?;
    let id = utf8_percent_encode(id, &AS_IS);
    Some(format!("expiry-date=\"{}\", rule-id=\"{id}\"", end.format("%a, %d %b %Y %H:%M:%S GMT")))
}

impl Service {
    /// When an object will go, if a rule wants it.
    pub(crate) async fn expiration(
        &self,
        bucket: &str,
        object: (&str, u64, &BTreeMap<String, String>),
        written: i64,
    ) -> Option<String> {
        expiration(&self.bucket_for_all(bucket).await.ok()?.metadata, object, written)
    }

    pub(crate) async fn put_bucket_lifecycle_configuration(
        &self,
        request: S3Request<PutBucketLifecycleConfigurationInput>,
    ) -> S3Result<S3Response<PutBucketLifecycleConfigurationOutput>> {
        let bucket = &request.input.bucket;
        let given = request.input.lifecycle_configuration.clone();
        let mut given = given.ok_or_else(|| malformed("there are no rules"))?;
        let rules = read(&mut given)?;
        let found = self.find_bucket(&request, bucket).await?;
        if found.source.is_some() {
            let text = "the bucket is a link: give the rules to the bucket behind it";
            return Err(refusal(S3ErrorCode::InvalidRequest, text));
        }
        if found.layout == om_proto::BucketLayoutProto::FileSystemOptimized {
            let text = "buckets of the layout FILE_SYSTEM_OPTIMIZED have no lifecycle rules";
            return Err(refusal(S3ErrorCode::NotImplemented, text));
        }
        self.check_versions(&self.client(&request)?, bucket).await?;
        let changed = [(AS_GIVEN, to_text(&given)?), (PROPERTY, rules.to_text())];
        self.configure_all(&request, bucket, &changed).await?;
        Ok(S3Response::new(PutBucketLifecycleConfigurationOutput::default()))
    }

    pub(crate) async fn get_bucket_lifecycle_configuration(
        &self,
        request: S3Request<GetBucketLifecycleConfigurationInput>,
    ) -> S3Result<S3Response<GetBucketLifecycleConfigurationOutput>> {
        let found: Option<BucketLifecycleConfiguration> =
            self.configuration(&request, &request.input.bucket, AS_GIVEN).await?;
        let code = S3ErrorCode::NoSuchLifecycleConfiguration;
        let found = found.ok_or_else(|| missing(code, "lifecycle rules"))?;
        Ok(S3Response::new(GetBucketLifecycleConfigurationOutput {
            rules: Some(found.rules),
            ..GetBucketLifecycleConfigurationOutput::default()
        }))
    }

    pub(crate) async fn delete_bucket_lifecycle(
        &self,
        request: S3Request<DeleteBucketLifecycleInput>,
    ) -> S3Result<S3Response<DeleteBucketLifecycleOutput>> {
        let bucket = &request.input.bucket;
        let nothing = [AS_GIVEN, PROPERTY].map(|name| (name, String::new()));
        self.configure_all(&request, bucket, &nothing).await?;
        let output = DeleteBucketLifecycleOutput::default();
        Ok(S3Response::with_status(output, StatusCode::NO_CONTENT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(rule: LifecycleRule) -> S3Result<Rules> {
        read(&mut BucketLifecycleConfiguration { rules: vec![rule] })
    }

    fn after(days: i32) -> LifecycleRule {
        LifecycleRule {
            expiration: Some(LifecycleExpiration { days: Some(days), ..Default::default() }),
            status: ExpirationStatus::from_static(ExpirationStatus::ENABLED),
            abort_incomplete_multipart_upload: None,
            filter: None,
            id: None,
            noncurrent_version_expiration: None,
            noncurrent_version_transitions: None,
            prefix: None,
            transitions: None,
        }
    }

    #[test]
    fn what_is_off_or_does_nothing_is_no_rule() {
        assert_eq!(given(after(2)).unwrap().rules[0].expires_after_days, Some(2));
        let off = ExpirationStatus::from_static(ExpirationStatus::DISABLED);
        assert_eq!(given(LifecycleRule { status: off, ..after(2) }).unwrap().rules, []);
        assert!(given(after(0)).is_err());
        assert!(given(LifecycleRule { expiration: None, ..after(2) }).is_err());
        let twice = LifecycleRule { id: Some("a".into()), ..after(2) };
        assert!(
            read(&mut BucketLifecycleConfiguration { rules: vec![twice.clone(), twice] }).is_err()
        );
    }

    #[test]
    fn an_end_is_told_with_the_rule_that_wants_it() {
        let rules = given(LifecycleRule { id: Some("old \"logs\"".into()), ..after(1) }).unwrap();
        let metadata = BTreeMap::from([(PROPERTY.to_owned(), rules.to_text())]);
        let written = 1_700_000_000_000;
        let told = expiration(&metadata, ("a", 1, &BTreeMap::new()), written).unwrap();
        let end = "Thu, 16 Nov 2023 00:00:00 GMT";
        assert_eq!(told, format!("expiry-date=\"{end}\", rule-id=\"old%20%22logs%22\""));
        assert_eq!(expiration(&BTreeMap::new(), ("a", 1, &BTreeMap::new()), written), None);
    }
}

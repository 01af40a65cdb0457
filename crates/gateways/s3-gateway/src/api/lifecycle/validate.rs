//! Validates a lifecycle configuration as AWS does, and translates it into the rules that the Ozone Manager applies.
//!
//! A rule deletes data, so nothing in it is ignored or corrected. Stored rules are not validated again.

use std::collections::{BTreeMap, BTreeSet};

use s3_lifecycle::{DAY, Rule, Rules};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::service;

/// The maximum number of rules in a lifecycle configuration. This limit and the four below are
/// AWS's.
const RULES_MAX: usize = 1000;
const ID_CHARS_MAX: usize = 255;
const PREFIX_BYTES_MAX: usize = 1024;
const TAGS_MAX: usize = 10;
const NEWER_VERSIONS_MAX: usize = 100;

fn invalid_argument(text: impl Into<String>) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidArgument, text.into())
}

fn invalid_request(text: impl Into<String>) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidRequest, text.into())
}

pub(super) fn malformed(text: &str) -> S3Error {
    let text = format!(
        "The XML you provided was not well-formed or did not validate against our published schema: {text}"
    );
    S3Error::with_message(S3ErrorCode::MalformedXML, text)
}

fn count(present: &[bool]) -> usize {
    present.iter().filter(|is_present| **is_present).count()
}

fn days(days: i32, name: &str, action: &str) -> S3Result<u64> {
    u64::try_from(days).ok().filter(|days| *days > 0).ok_or_else(|| {
        invalid_argument(format!(
            "'{name}' for {action} action must be a positive integer, got {days}"
        ))
    })
}

fn midnight(date: &Timestamp) -> S3Result<u64> {
    let date = u64::try_from(service::date(date)?.timestamp_millis()).ok();
    date.filter(|date| date.is_multiple_of(DAY))
        .ok_or_else(|| invalid_argument("'Date' must be at midnight GMT"))
}

fn tags(tags: Vec<Tag>) -> S3Result<BTreeMap<String, String>> {
    if tags.iter().any(|tag| tag.key.is_none() || tag.value.is_none()) {
        return Err(malformed("a Tag must have a Key and a Value"));
    }
    if tags.iter().map(|tag| &tag.key).collect::<BTreeSet<_>>().len() < tags.len() {
        return Err(invalid_request("Duplicate Tag Keys are not allowed."));
    }
    // Apply the limits of object tags, because a tag beyond them could match no object.
    crate::api::tags::checked(tags, TAGS_MAX)
}

/// Converts the filter of a lifecycle rule into a [`Rule`] that has no actions yet.
fn filter(given: &LifecycleRule) -> S3Result<Rule> {
    if given.prefix.is_some() && given.filter.is_some() {
        return Err(malformed("a Rule must not have both Prefix and Filter"));
    }
    if given.prefix.is_none() && given.filter.is_none() {
        return Err(malformed("a Rule must have a Filter; an empty one selects all objects"));
    }
    let filter = given.filter.clone().unwrap_or_default();
    let (larger, smaller) = (filter.object_size_greater_than, filter.object_size_less_than);
    let (has_prefix, has_tag, has_and) =
        (filter.prefix.is_some(), filter.tag.is_some(), filter.and.is_some());
    if count(&[has_prefix, has_tag, has_and, larger.is_some(), smaller.is_some()]) > 1 {
        return Err(malformed("several conditions of a Filter must be inside And"));
    }
    let and = filter.and.unwrap_or_default();
    let (larger, smaller) =
        (larger.or(and.object_size_greater_than), smaller.or(and.object_size_less_than));
    let prefix = given.prefix.clone().or(filter.prefix).or(and.prefix);
    let tags = tags(and.tags.into_iter().flatten().chain(filter.tag).collect())?;
    if has_and && prefix.is_none() && tags.is_empty() && larger.or(smaller).is_none() {
        return Err(malformed("And must have conditions"));
    }
    let prefix = prefix.unwrap_or_default();
    if prefix.len() > PREFIX_BYTES_MAX {
        return Err(invalid_request(format!(
            "'Prefix' must have at most {PREFIX_BYTES_MAX} bytes"
        )));
    }
    let size = |size: Option<i64>, name: &str, min: u64| {
        let checked = size.map(|size| {
            let valid = u64::try_from(size).ok().filter(|size| *size >= min);
            valid.ok_or_else(|| {
                invalid_argument(format!("'{name}' must be at least {min}, got {size}"))
            })
        });
        checked.transpose()
    };
    let larger_than = size(larger, "ObjectSizeGreaterThan", 0)?;
    let smaller_than = size(smaller, "ObjectSizeLessThan", 1)?;
    if larger_than.zip(smaller_than).is_some_and(|(larger, smaller)| smaller <= larger) {
        return Err(invalid_request(
            "'ObjectSizeLessThan' must be greater than 'ObjectSizeGreaterThan'",
        ));
    }
    Ok(Rule { prefix, tags, larger_than, smaller_than, ..Rule::default() })
}

fn add_expiration(rule: &mut Rule, given: &LifecycleExpiration) -> S3Result<()> {
    rule.removes_markers = given.expired_object_delete_marker == Some(true);
    // Terraform and others send `false` along with Days.
    let actions = count(&[given.days.is_some(), given.date.is_some(), rule.removes_markers]);
    if actions > 1 || actions == 0 && given.expired_object_delete_marker.is_none() {
        return Err(malformed(
            "Expiration must have one of Days, Date and ExpiredObjectDeleteMarker",
        ));
    }
    rule.expires_after_days = given.days.map(|it| days(it, "Days", "Expiration")).transpose()?;
    rule.expires_from = given.date.as_ref().map(midnight).transpose()?;
    Ok(())
}

fn add_noncurrent_expiration(rule: &mut Rule, given: &NoncurrentVersionExpiration) -> S3Result<()> {
    const ACTION: &str = "NoncurrentVersionExpiration";
    let Some(after) = given.noncurrent_days else {
        let text = "NoncurrentVersionExpiration must have NoncurrentDays";
        let is_empty = given.newer_noncurrent_versions.is_none();
        return Err(if is_empty { malformed(text) } else { invalid_argument(text) });
    };
    rule.versions_expire_after_days = Some(days(after, "NoncurrentDays", ACTION)?);
    rule.versions_kept = newer_versions(given.newer_noncurrent_versions, ACTION)?;
    Ok(())
}

fn newer_versions(given: Option<i32>, action: &str) -> S3Result<Option<usize>> {
    let Some(kept) = given else { return Ok(None) };
    let valid = usize::try_from(kept).ok().filter(|it| (1..=NEWER_VERSIONS_MAX).contains(it));
    valid.map(Some).ok_or_else(|| {
        invalid_argument(format!(
            "'NewerNoncurrentVersions' for {action} action must be between 1 and {NEWER_VERSIONS_MAX}, got {kept}"
        ))
    })
}

/// Returns the transition in `given`, if any. Rejects more than one, and any storage class other
/// than `STANDARD_IA`.
fn only_transition<'a, T>(
    given: Option<&'a [T]>,
    class: impl Fn(&T) -> Option<&TransitionStorageClass>,
    action: &str,
) -> S3Result<Option<&'a T>> {
    let given = given.unwrap_or_default();
    for transition in given {
        let missing = || malformed(&format!("{action} must have a StorageClass"));
        let class = class(transition).ok_or_else(missing)?.as_str();
        if class != TransitionStorageClass::STANDARD_IA {
            let text = format!("transitions to {class} are not supported; use STANDARD_IA");
            return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
        }
    }
    if given.len() > 1 {
        let text =
            format!("'StorageClass' must be different for '{action}' actions in same 'Rule'");
        return Err(invalid_request(text));
    }
    Ok(given.first())
}

/// Accepts any non-negative number of days for a transition. AWS requires 30 days for
/// `STANDARD_IA`, but only for pricing reasons.
fn transition_days(days: i32, name: &str, action: &str) -> S3Result<u64> {
    u64::try_from(days).map_err(|_| {
        invalid_argument(format!("'{name}' in {action} action must be nonnegative, got {days}"))
    })
}

fn add_transition(rule: &mut Rule, given: Option<&[Transition]>) -> S3Result<()> {
    const ACTION: &str = "Transition";
    for date in given.into_iter().flatten().filter_map(|transition| transition.date.as_ref()) {
        rule.transitions_from = Some(midnight(date)?);
    }
    let Some(given) = only_transition(given, |it| it.storage_class.as_ref(), ACTION)? else {
        return Ok(());
    };
    if given.days.is_some() == given.date.is_some() {
        return Err(malformed("Transition must have one of Days and Date"));
    }
    rule.transitions_after_days =
        given.days.map(|days| transition_days(days, "Days", ACTION)).transpose()?;
    Ok(())
}

fn add_noncurrent_transition(
    rule: &mut Rule,
    given: Option<&[NoncurrentVersionTransition]>,
) -> S3Result<()> {
    const ACTION: &str = "NoncurrentVersionTransition";
    let Some(given) = only_transition(given, |it| it.storage_class.as_ref(), ACTION)? else {
        return Ok(());
    };
    let after = given.noncurrent_days;
    let after = after.ok_or_else(|| malformed(&format!("{ACTION} must have NoncurrentDays")))?;
    rule.versions_transition_after_days = Some(transition_days(after, "NoncurrentDays", ACTION)?);
    rule.versions_not_transitioned = newer_versions(given.newer_noncurrent_versions, ACTION)?;
    Ok(())
}

/// Rejects a rule that mixes dates and days, or whose transition does not precede its expiration.
fn check_order(rule: &Rule) -> S3Result<()> {
    let has_days = rule.transitions_after_days.or(rule.expires_after_days).is_some();
    if has_days && rule.transitions_from.or(rule.expires_from).is_some() {
        let text =
            "Found mixed 'Date' and 'Days' based Expiration and Transition actions in a rule";
        return Err(invalid_request(text));
    }
    for (name, transition, expiration) in [
        ("Days", rule.transitions_after_days, rule.expires_after_days),
        ("Date", rule.transitions_from, rule.expires_from),
        ("NoncurrentDays", rule.versions_transition_after_days, rule.versions_expire_after_days),
    ] {
        if transition
            .zip(expiration)
            .is_some_and(|(transition, expiration)| expiration <= transition)
        {
            return Err(invalid_argument(format!(
                "'{name}' in the expiration must be greater than '{name}' in the transition"
            )));
        }
    }
    Ok(())
}

fn rule(given: &LifecycleRule, id: String) -> S3Result<Rule> {
    let mut rule = Rule { id, ..filter(given)? };
    add_transition(&mut rule, given.transitions.as_deref())?;
    add_noncurrent_transition(&mut rule, given.noncurrent_version_transitions.as_deref())?;
    if let Some(expiration) = &given.expiration {
        add_expiration(&mut rule, expiration)?;
    }
    if let Some(expiration) = &given.noncurrent_version_expiration {
        add_noncurrent_expiration(&mut rule, expiration)?;
    }
    if let Some(abort) = &given.abort_incomplete_multipart_upload {
        let after = abort.days_after_initiation;
        let after = after.ok_or_else(|| {
            malformed("AbortIncompleteMultipartUpload must have DaysAfterInitiation")
        })?;
        rule.uploads_end_after_days =
            Some(days(after, "DaysAfterInitiation", "AbortIncompleteMultipartUpload")?);
    }
    check_order(&rule)?;
    if rule.versions_kept.or(rule.versions_not_transitioned).is_some() && given.filter.is_none() {
        return Err(invalid_request(
            "NewerNoncurrentVersions requires a Filter in place of Prefix",
        ));
    }
    let aborts_uploads = rule.uploads_end_after_days.is_some();
    let has_tags_or_size =
        !rule.tags.is_empty() || rule.larger_than.or(rule.smaller_than).is_some();
    if has_tags_or_size && (aborts_uploads || rule.removes_markers) {
        let action = if aborts_uploads {
            "AbortIncompleteMultipartUpload"
        } else {
            "ExpiredObjectDeleteMarker"
        };
        return Err(invalid_request(format!(
            "{action} cannot be specified with Tags or an object size."
        )));
    }
    let expires = rule.expires_after_days.or(rule.expires_from).or(rule.versions_expire_after_days);
    if expires.is_none() && !aborts_uploads && !rule.removes_markers && !rule.has_transition() {
        return Err(malformed("At least one action needs to be specified in a rule"));
    }
    Ok(rule)
}

/// Validates all rules, gives an id to those without one, and returns the enabled ones.
pub(super) fn read(configuration: &mut BucketLifecycleConfiguration) -> S3Result<Rules> {
    let rules = &mut configuration.rules;
    if rules.is_empty() || rules.len() > RULES_MAX {
        return Err(malformed(&format!(
            "there must be 1 to {RULES_MAX} rules, got {}",
            rules.len()
        )));
    }
    let (mut ids, mut enabled) = (BTreeSet::new(), Vec::new());
    for given in rules {
        let id = given.id.take().filter(|id| !id.is_empty());
        let id = given.id.insert(id.unwrap_or_else(|| uuid::Uuid::new_v4().to_string())).clone();
        if id.chars().count() > ID_CHARS_MAX {
            return Err(invalid_argument(format!(
                "ID length should not exceed allowed limit of {ID_CHARS_MAX}"
            )));
        }
        if !ids.insert(id.clone()) {
            return Err(invalid_argument(format!("Rule ID must be unique, got {id} twice")));
        }
        let rule = rule(given, id)?;
        match given.status.as_str() {
            ExpirationStatus::ENABLED => enabled.push(rule),
            ExpirationStatus::DISABLED => {}
            _ => return Err(malformed("Status must be Enabled or Disabled")),
        }
    }
    Ok(Rules { rules: enabled, day: DAY })
}

#[cfg(test)]
mod tests {
    use s3s::xml::{Deserialize, Deserializer};

    use super::*;

    fn read_rule(status: &str, elements: &str) -> S3Result<Vec<Rule>> {
        let xml = format!(
            "<LifecycleConfiguration><Rule><Status>{status}</Status>{elements}</Rule></LifecycleConfiguration>"
        );
        let mut parsed =
            BucketLifecycleConfiguration::deserialize(&mut Deserializer::new(xml.as_bytes()))
                .unwrap();
        read(&mut parsed).map(|rules| rules.rules)
    }

    #[test]
    fn a_rule_has_one_transition_to_standard_ia_before_its_expiration() {
        let to = |class: &str, when: &str| {
            format!("<Transition>{when}<StorageClass>{class}</StorageClass></Transition>")
        };
        let read = |actions: &str| read_rule("Enabled", &format!("<Filter/>{actions}"));
        let (days, date) = ("<Days>3</Days>", "<Date>2020-01-01T00:00:00Z</Date>");
        let good = to("STANDARD_IA", days);
        assert_eq!(read(&good).unwrap()[0].transitions_after_days, Some(3));
        for (actions, code) in [
            (to("GLACIER", days), "NotImplemented"),
            (to("STANDARD_IA", ""), "MalformedXML"),
            (to("STANDARD_IA", &format!("{days}{date}")), "MalformedXML"),
            (to("STANDARD_IA", "<Days>-1</Days>"), "InvalidArgument"),
            (good.repeat(2), "InvalidRequest"),
            (format!("{good}<Expiration>{days}</Expiration>"), "InvalidArgument"),
            (format!("{good}<Expiration>{date}</Expiration>"), "InvalidRequest"),
        ] {
            assert_eq!(read(&actions).unwrap_err().code().as_str(), code, "{actions}");
        }
    }

    #[test]
    fn a_disabled_rule_is_validated_but_not_applied() {
        let after = |days| format!("<Filter/><Expiration><Days>{days}</Days></Expiration>");
        assert_eq!(read_rule("Enabled", &after(2)).unwrap()[0].expires_after_days, Some(2));
        assert_eq!(read_rule("Disabled", &after(2)).unwrap(), []);
        assert!(read_rule("Disabled", &after(0)).is_err());
    }
}
